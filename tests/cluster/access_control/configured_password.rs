//! A node that is configured with a password never serves without one.

use std::fs;

use support::client::{Client, Value, try_call};
use support::cluster::{Cluster, start_node};
use support::process::{addresses, free_ports, refusal};
use support::wait::{self, LONG};

use crate::site::Site;

const FIX: &str = "CONFIG SET requirepass";

fn open_cluster() -> Cluster {
    let cluster = Cluster::listed(3, "--layout folded").spawned();
    cluster.wait_until_ready();
    cluster[0].wait_for_level();
    cluster
}

fn wait_until_protected(port: u16) {
    wait::until_true("the node is ready", LONG, || {
        let commands = ["AUTH pw", "RAFT.WAIT_READY 1000"].map(String::from);
        let replies = Client::try_connect(port).and_then(|mut it| it.pipeline(&commands));
        replies.is_ok_and(|it| it == [Value::ok(), Value::ok()])
    });
    assert!(Client::connect(port).call("GET k").text().starts_with("NOAUTH"));
}

#[test]
fn no_way_of_joining_drops_the_password_and_the_named_command_is_the_fix() {
    let (mut cluster, site) = (open_cluster(), Site::new());
    assert_eq!(cluster.client(0).call("ACL SETUSER reports on >other ~* +get"), Value::ok());
    let (port, all, first) = (cluster[2].port, addresses(&cluster.ports()), cluster[0].port);
    let users = format!("{}/users.acl", site.folder);
    fs::write(&users, "user default on >pw ~* &* +@all\n").unwrap();
    cluster[2].kill();
    for options in [
        format!("--requirepass pw --peers {all} --dry-run"),
        format!("--requirepass pw --peers {all}"),
        format!("--requirepass pw --join 127.0.0.1:{first}"),
        format!("--aclfile {users} --peers {all}"),
        "--requirepass pw --init".to_owned(),
    ] {
        let text = refusal(&format!("node --layout folded --port {port} {options}"));
        assert!(text.contains(FIX) && !text.contains("admitted to"), "{options}: {text}");
    }
    let other = free_ports(1);
    let _waiting = start_node(other, "--layout folded --requirepass pw");
    let mut client = Client::wait_for_port(other);
    assert_eq!(client.call("AUTH pw"), Value::ok());
    assert!(client.call(&format!("RAFT.CLUSTER JOIN 127.0.0.1:{first}")).text().contains(FIX));

    assert_eq!(cluster.client(0).call(&format!("{FIX} pw")), Value::ok());
    cluster[2].options += " --requirepass pw";
    cluster[2].spawn();
    wait_until_protected(port);
}

#[test]
fn a_rolling_restart_adds_a_password_if_the_users_were_never_changed() {
    let mut cluster = open_cluster();
    for node in cluster.iter_mut() {
        node.stop();
        node.options += " --requirepass pw";
        node.spawn();
        wait_until_protected(node.port);
    }
}

#[test]
fn a_node_that_replays_an_open_past_stays_closed_and_an_operator_may_open_it_again() {
    let mut cluster = open_cluster();
    let mut admin = cluster.client(0);
    assert_eq!(admin.call("ACL SETUSER reports on >other"), Value::ok());
    // The new node needs several runs to get past the open users.
    cluster.fill(20);
    assert_eq!(admin.call(&format!("{FIX} pw")), Value::ok());
    cluster.add("--layout split --requirepass pw --observer yes");
    let mut early = Client::wait_for_port(cluster[3].port);
    let mut operator = Client::connect(cluster[3].port);
    assert_eq!(operator.call("AUTH pw"), Value::ok());
    operator.wait_for("raft_state", "up");
    assert!(early.call("GET k").text().starts_with("NOAUTH"));

    assert_eq!(admin.call_argv(&[b"CONFIG", b"SET", b"requirepass", b""]), Value::ok());
    cluster.client(3).wait_for_reply("GET k", &Value::Null);
    assert_eq!(operator.call("SET k v"), Value::ok());
}

#[test]
fn a_node_exits_if_another_one_of_its_bootstrap_brings_open_users() {
    let site = Site::new();
    let users = format!("{}/users.acl", site.folder);
    fs::write(&users, "user reports on >other\n").unwrap();
    let mut cluster = Cluster::plan(3, |position, ports| {
        let own = if position == 2 { "--requirepass pw" } else { &format!("--aclfile {users}") };
        format!("--layout folded --peers {} {own}", addresses(ports))
    })
    .spawned();
    // Either seed may win.
    wait::until_true("the node exits, or all require its password", LONG, || {
        let reply = try_call(cluster[0].port, "GET k");
        !cluster[2].is_running() && cluster[2].log().contains(FIX)
            || reply.is_some_and(|it| it.text().starts_with("NOAUTH"))
    });
}

#[test]
fn a_new_shard_does_not_copy_open_users() {
    let first = free_ports(2);
    let _shard = start_node(first, "--layout folded --init-now --shard a --shard-slots 0-16383");
    let mut client = Client::wait_for_port(first);
    client.wait_for_reply("SET k v", &Value::ok());
    assert_eq!(client.call("ACL SETUSER reports on >other"), Value::ok());
    let shard = format!("--shard b --shard-seeds 127.0.0.1:{first} --requirepass pw");
    for option in ["--dry-run", "--init-now"] {
        let text = refusal(&format!("node --layout folded --port {} {shard} {option}", first + 1));
        assert!(text.contains(FIX), "{text}");
    }
}
