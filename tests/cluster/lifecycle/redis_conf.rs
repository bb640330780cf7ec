//! `redis.conf` directives have the same effect on a node as on a redis-server.

use std::fs;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use crate::client::{Client, Value};
use crate::cluster::{Cluster, check_same_digests, start_first, start_node};
use crate::permit;
use crate::process::{Process, binary, free_ports};
use crate::wait::{self, LONG};

fn write(name: &str, content: &[u8]) -> String {
    let path = format!("{}/{name}-{}.conf", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    fs::write(&path, content).unwrap();
    path
}

#[test]
fn renamed_commands_are_unknown_by_their_own_names() {
    let file = write("renames", b"rename-command FLUSHALL \"\"\nrename-command CONFIG secret\n");
    let cluster = Cluster::start_each(2, |position| match position {
        0 => format!("{file} --rename-command INCR up --layout folded"),
        _ => "--layout folded".to_owned(),
    });
    let mut client = cluster.client(0);
    assert_eq!(client.call("UP n"), Value::Integer(1));
    for line in ["FLUSHALL", "RAFT flushall", "config GET port", "INCR n"] {
        assert!(client.call(line).text().starts_with("ERR unknown command"), "{line}");
    }
    assert_eq!(client.call("secret SET timeout 500"), Value::ok());
    let script = "EVAL return(redis.call('flushall')) 0";
    assert!(client.call(script).text().contains("no permissions to run the 'flushall'"));
    for line in ["MULTI", script, "up n", "EVAL return(redis.call('get','n')) 0"] {
        client.call(line);
    }
    let Value::Array(replies) = client.call("EXEC") else { panic!("no replies") };
    assert_eq!(replies[1..], [Value::Integer(2), Value::bulk("2")]);
    assert_eq!(cluster.client(1).call("EVAL return(redis.call('incr','n')) 0"), Value::Integer(3));
    check_same_digests(&cluster, &[0, 1]);
    fs::remove_file(file).unwrap();
}

#[test]
fn a_password_may_have_any_bytes() {
    let _permit = permit::light();
    let file = write("bytes", b"# caf\xe9\nrequirepass \"\\xff\\a\xe9\"\n");
    let served = |port| {
        wait::until("a node that serves", LONG, || {
            let mut client = Client::try_connect(port).ok()?;
            assert_eq!(client.call_argv(&[b"AUTH", b"\xff\x07\xe9"]), Value::ok());
            (client.call("SET k v") == Value::ok()).then_some(client)
        })
    };
    let port = free_ports(2);
    let _first = start_node(port, &file);
    let mut admin = Client::wait_for_port(port);
    assert_eq!(admin.call_argv(&[b"AUTH", b"\xff\x07\xe9"]), Value::ok());
    assert!(admin.call("RAFT.CLUSTER INIT NOW").text().starts_with("OK "));
    assert_eq!(served(port).call("CONFIG REWRITE"), Value::ok());
    let rewritten = fs::read(&file).unwrap();
    assert!(rewritten.starts_with(b"# caf\xe9\nrequirepass \"\\xff\\x07\\xe9\"\n"));
    let _second = start_node(port + 1, &format!("{file} --join 127.0.0.1:{port}"));
    served(port + 1);
    fs::remove_file(file).unwrap();
}

#[test]
fn systemd_is_notified_once_the_node_serves() {
    let _permit = permit::light();
    let port = free_ports(2);
    let name = format!("mayfly-test-manager-{port}");
    let manager = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    manager.set_nonblocking(true).unwrap();
    let options = format!("--supervised systemd --port {port} --join 127.0.0.1:{}", port + 1);
    let _node =
        Process::start("env", &format!("NOTIFY_SOCKET=@{name} {} node {options}", binary()));
    let mut client = Client::wait_for_port(port);
    assert_eq!(client.info("process_supervised").as_deref(), Some("systemd"));
    let mut notice = [0; 256];
    assert!(manager.recv(&mut notice).is_err(), "the node has no cluster yet");
    let _founder = start_first(port + 1, "");
    wait::until_true("the notice", LONG, || {
        manager.recv(&mut notice).is_ok_and(|len| notice[..len].ends_with(b"\nREADY=1\n"))
    });
    assert_eq!(client.call("PING").text(), "PONG");
}

#[test]
fn a_cluster_takes_its_database_count_from_the_first_node() {
    let options = "--databases 256 --enable-debug-command yes";
    let mut cluster = Cluster::start_each(1, |_| options.to_owned());
    let mut client = cluster.client(0);
    client.wait_for_reply("SWAPDB 0 255", &Value::ok());
    for line in ["MULTI", "SELECT 255", "SET k last", "COPY k k DB 16", "EXEC", "WATCH k"] {
        assert!(!matches!(client.call(line), Value::Error(_)), "{line}");
    }
    assert_eq!(client.call("SELECT 256").text(), "ERR DB index is out of range");
    assert!(client.call("CONFIG SET databases 16").text().ends_with("immutable config"));
    // The next member gets a snapshot.
    assert_eq!(client.call("RAFT.DEBUG COMPACT"), Value::ok());
    cluster.add("--layout folded");
    cluster.wait_until_complete();
    check_same_digests(&cluster, &[0, 1]);
    let mut other = cluster.client(1);
    for database in [16, 255] {
        assert_eq!(other.call(&format!("SELECT {database}")), Value::ok());
        assert_eq!(other.call("GET k"), Value::bulk("last"));
    }
    assert_eq!(other.call("FLUSHALL"), Value::ok());
    assert_eq!(client.call("DBSIZE"), Value::Integer(0));
}

#[test]
fn an_acl_file_of_redis_8_seeds_the_users() {
    let file = write("redis8-acl", b"user app on >p ~* +@all -@json -cluster|migration -del\n");
    let options = format!("--aclfile {file} --enable-debug-command yes");
    let mut cluster = Cluster::start_each(1, |_| options.clone());
    let has_rules = |client: &mut Client, rules: &str| match client.call("ACL LIST") {
        Value::Array(users) => users[0].text().ends_with(rules),
        _ => false,
    };
    let mut client = cluster.client(0);
    let all_rules = "+@all -@json -cluster|migration -del";
    wait::until_true("all rules", LONG, || has_rules(&mut client, all_rules));
    assert_eq!(client.call("AUTH app p"), Value::ok());
    // The next member gets a snapshot.
    assert_eq!(client.call("RAFT.DEBUG COMPACT"), Value::ok());
    cluster.add("--layout folded");
    cluster.wait_until_complete();
    assert!(has_rules(&mut cluster.client(1), all_rules));
    check_same_digests(&cluster, &[0, 1]);
    fs::remove_file(file).unwrap();
}
