//! A node that is configured with a password never serves without one.

use std::fs;

use support::client::{Client, Value, try_call};
use support::cluster::{Cluster, start_node};
use support::process::{addresses, binary, free_ports, refusal, run_tool};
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
    let value = "v".repeat(1000);
    let writes: Vec<_> = (0..2000).map(|key| format!("SET {key} {value}")).collect();
    assert!(admin.pipeline(&writes).unwrap().iter().all(|it| *it == Value::ok()));
    assert_eq!(admin.call(&format!("{FIX} pw")), Value::ok());
    cluster.add("--layout split --requirepass pw --observer");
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
        let open = format!("--aclfile {users} --masterauth pw");
        let own = if position == 2 { "--requirepass pw" } else { &open };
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

#[test]
fn a_restart_with_edited_users_is_refused_until_the_cluster_has_the_edit() {
    let site = Site::new();
    let users = format!("{}/users.acl", site.folder);
    let write = |lines: &str| fs::write(&users, lines).unwrap();
    let own = format!("--layout folded --aclfile {users} --cluster-secret 0123456789abcdef");
    write("user app on >old ~* +@all\nuser gone on >old\n");
    let mut cluster = Cluster::listed(3, &format!("{own} --requirepass pw")).spawned();
    cluster.ports().into_iter().for_each(wait_until_protected);
    let mut admin = Client::connect(cluster[0].port);
    assert_eq!(admin.call("AUTH pw"), Value::ok());
    let (port, all) = (cluster[2].port, addresses(&cluster.ports()));
    cluster[2].stop();
    for (lines, password, fix) in [
        ("user app on >old ~* +@all\n", "pw", "ACL DELUSER gone"),
        ("user app on >new ~* +@all\nuser gone on >old\n", "pw", "ACL SETUSER app resetpass"),
        ("user app on >old ~* +get\nuser gone on >old\n", "pw", "ACL SETUSER app reset RULES"),
        ("user app on >old ~* +@all\nuser gone on >old\n", "new", FIX),
    ] {
        write(lines);
        let text =
            refusal(&format!("node --port {port} --peers {all} {own} --requirepass {password}"));
        assert!(text.contains(fix), "{lines}: {text}");
    }

    // A change that only the cluster has must not keep a node from restarting.
    assert_eq!(admin.call("ACL SETUSER app resetpass >rotated"), Value::ok());
    assert_eq!(admin.call("ACL SETUSER added on >pw"), Value::ok());
    write("user app on >old ~* +@all\n");
    let dry_run = format!("node --port {port} --peers {all} {own} --requirepass pw --dry-run");
    assert!(refusal(&dry_run).contains("ACL DELUSER gone"));
    assert_eq!(admin.call("ACL DELUSER gone"), Value::Integer(1));
    // Nor must another way to write the same user.
    write("user app on >old ~* +@all\nuser default on >pw allkeys &* +@all\n");
    cluster[2].spawn();
    wait_until_protected(port);
}

#[test]
fn an_outdated_configuration_rejoins_while_another_member_has_it() {
    let site = Site::new();
    let file = |position: usize| format!("{}/{position}.acl", site.folder);
    (0..3).for_each(|it| fs::write(file(it), "user app on >a\n").unwrap());
    let options = |position, ports: &[u16]| {
        let users = format!("--aclfile {} --requirepass pw", file(position));
        format!("--layout folded --peers {} {users}", addresses(ports))
    };
    let mut cluster = Cluster::plan(3, options).spawned();
    let ports = cluster.ports();
    ports.iter().copied().for_each(wait_until_protected);
    let mut admin = Client::connect(ports[0]);
    assert_eq!(admin.call("AUTH pw"), Value::ok());
    assert_eq!(admin.call("ACL SETUSER new on >n"), Value::ok());
    let mut restart = |position: usize, is_updated: bool| {
        if is_updated {
            fs::write(file(position), "user app on >a\nuser new on >n\n").unwrap();
        }
        cluster[position].stop();
        cluster[position].spawn();
        wait_until_protected(ports[position]);
    };
    restart(0, true);
    restart(2, false);
    restart(1, true);
    // The node's own running process does not vouch for it.
    let text = refusal(&format!("node --port {} {} --dry-run", ports[2], options(2, &ports)));
    let (advice, command) = (text.find("the same users"), text.find("ACL DELUSER new"));
    assert!(advice.is_some() && advice < command, "{text}");
}

#[test]
fn acl_load_keeps_requirepass_unless_the_file_defines_the_default_user() {
    let (site, port) = (Site::new(), free_ports(1));
    let users = format!("{}/users.acl", site.folder);
    fs::write(&users, "user app on >a\n").unwrap();
    let options = format!("--layout folded --init-now --aclfile {users} --requirepass pw");
    let _node = start_node(port, &options);
    wait_until_protected(port);
    let mut admin = Client::connect(port);
    assert_eq!(admin.call("AUTH pw"), Value::ok());
    let at_start = admin.call("ACL LIST");
    assert_eq!(admin.call("ACL LOAD"), Value::ok());
    assert_eq!(admin.call("ACL LIST"), at_start);
    // A revoked password does not come back.
    for password in ["rotated", "two words"] {
        let set = admin.call_argv(&[b"CONFIG", b"SET", b"requirepass", password.as_bytes()]);
        let before = admin.call("ACL LIST");
        assert_eq!([set, admin.call("ACL LOAD")], [Value::ok(), Value::ok()]);
        assert_eq!(admin.call("ACL LIST"), before);
    }
    assert_eq!(admin.call_argv(&[b"CONFIG", b"SET", b"requirepass", b""]), Value::ok());
    assert_eq!(admin.call("ACL LOAD"), Value::ok());
    assert_eq!(admin.call("ACL LIST"), at_start);

    fs::write(&users, "user default on nopass ~* &* +@all\n").unwrap();
    assert_eq!(admin.call("ACL LOAD"), Value::ok());
    assert_eq!(Client::connect(port).call("GET k"), Value::Null);
}

#[test]
fn only_a_marked_certificate_replaces_the_password() {
    let (site, port) = (Site::new(), free_ports(2));
    let _node = site.start(port, "--layout folded --tls-cluster yes --requirepass pw");
    let login = "--no-auth-warning -a pw";
    site.bootstrap(port, login);
    site.expect(port, &format!("{login} SET k hidden"), "OK");
    let files = site.files().replace("--", "\n");
    let get = |more: &str| {
        let (path, head) = (format!("{}/tool.conf", site.folder), "port 0\ntls-cluster yes");
        fs::write(&path, format!("{head}\ntls-port {port}{files}\n{more}\n")).unwrap();
        run_tool(&binary(), &format!("call --config {path} GET k")).1
    };
    assert!(get("tls-cluster-name localhost").contains("NOAUTH"));
    assert!(get("requirepass pw").contains("hidden"));

    let users = format!("{}/users.acl", site.folder);
    fs::write(&users, "user default off\n").unwrap();
    let own = format!("--port 0 --tls-port {} {} --tls-cluster yes", port + 1, site.files());
    let text = refusal(&format!("node {own} --aclfile {users} --join 127.0.0.1:{port}"));
    assert!(text.contains("tls-cluster-name"), "{text}");

    site.expect(port, &format!("{login} CONFIG SET tls-cluster-name localhost"), "OK");
    assert!(get("").contains("hidden"));
    // Like a node of 0.8, this one admits the joining node by its certificate alone.
    let text = refusal(&format!("node {own} --join 127.0.0.1:{port}"));
    assert!(text.contains("tls-cluster-name"), "{text}");
    let _second = site.start(
        port + 1,
        &format!("--tls-cluster yes --tls-cluster-name localhost --join 127.0.0.1:{port}"),
    );
    site.expect(port + 1, &format!("{login} GET k"), "hidden");
}

#[test]
fn a_backup_with_open_users_does_not_remove_the_password() {
    let (site, port) = (Site::new(), free_ports(2));
    let _source = start_node(port, "--layout folded --init-now");
    let mut client = Client::wait_for_port(port);
    client.wait_for_reply("ACL SETUSER reports on >other", &Value::ok());
    let (is_saved, text) = run_tool(&binary(), &format!("backup {}/saved -p {port}", site.folder));
    assert!(is_saved, "{text}");
    let load = format!("--layout folded --init-now --load {}/saved", site.folder);
    let _restored = start_node(port + 1, &format!("{load} --requirepass pw"));
    wait_until_protected(port + 1);
    assert_eq!(Client::connect(port + 1).call("AUTH reports other"), Value::ok());
}
