//! How `mayfly call` and the other tools reach a node, and what they say about mistakes.

use support::cluster::{Cluster, Layout};
use support::process::{binary, free_ports, run_tool};
use support::scratch::Scratch;

#[test]
fn a_call_explains_mistakes_without_showing_a_password() {
    let cluster = Cluster::start_many(1, Layout::Folded, "");
    let port = cluster.nodes[0].port;
    let call = |line: &str| run_tool(&binary(), &format!("call -t 30 -p {port} {line}"));
    assert_eq!(call("-a unused DECRBY -key -1"), (true, "1\n".to_owned()));
    call(&format!("RPUSH long{}", " x".repeat(5000)));
    assert_eq!(call("LRANGE long 0 -1").1, "x\n".repeat(5000));
    for (line, succeeds, part) in [
        ("RPUSH list x -p 7", true, "3\nmayfly: warning: -p is sent to the server"),
        ("NOSUCH k -a sesame", false, "-a must come before"),
        (&format!("NOSUCH --pass={}", "sesame".repeat(50)), false, "ERR"),
        (&format!("NOSUCH -u redis://{}@a", "sesame".repeat(50)), false, "ERR"),
        ("EXPIRE k 1 -asesame", false, "ERR"),
        ("ACL SETUSER app -append +nosuch", false, "'+nosuch'"),
        ("--user app -a sesame PING", true, "without a login: WRONGPASS"),
        ("CONFIG SET requirepass sesame", true, "OK"),
        ("-a not-sesame GET k", false, "mayfly: WRONGPASS"),
        ("GET k", false, "mayfly: NOAUTH"),
    ] {
        let (success, text) = call(line);
        assert!(success == succeeds && text.contains(part), "{line}: {text}");
        assert!(!text.contains("sesame"), "{line}: {text}");
    }
}

#[test]
fn peers_replace_a_dead_node_only_for_requests_to_the_whole_cluster() {
    let cluster = Cluster::start_many(1, Layout::Folded, "");
    cluster.nodes[0].wait_for("raft_level", &mayfly::level::Level::HIGHEST.to_string());
    let (live, dead) = (cluster.nodes[0].port, free_ports(1));
    let (file, nodes) = (Scratch::new("peers"), Scratch::new("nodes"));
    std::fs::write(&nodes, format!("a 127.0.0.1:{live}\nb 127.0.0.1:{dead}\n")).unwrap();
    let peers = format!("peers 127.0.0.1:{live},127.0.0.1:{dead}");
    let join = format!("join 127.0.0.1:{live}");
    let listed = format!("cluster-config-file {}", nodes.display());
    let folder = Scratch::new("backups");
    for (port, list, line, part, switches) in [
        (dead, &peers, "call {} INCR n", "1\n", true),
        (dead, &join, "call {} INCR n", "2\n", true),
        (dead, &listed, "status {}", "leader", true),
        (dead, &peers, "shard enable a --dry-run {}", "Plan", true),
        (dead, &peers, &format!("backup {folder} {{}}"), "Saved", true),
        (dead, &peers, &format!("backup {folder} --last-copy {{}}"), "refused", false),
        (dead, &peers, "call {} SHUTDOWN", "refused", false),
        (dead, &peers, "call {} PING", "refused", false),
        (dead, &peers, "cold-start --empty {}", "refused", false),
        (dead, &peers, "status {} -h 127.0.0.1", "UNKNOWN", false),
        (live, &peers, "call {} INCR n", "3\n", false),
    ] {
        std::fs::write(&file, format!("port {port}\n{list}\n")).unwrap();
        let line = line.replace("{}", &format!("-t 30 --config {}", file.display()));
        let (_, text) = run_tool(&binary(), &line);
        assert!(text.contains(part) && text.contains("its peers") == switches, "{line}: {text}");
    }
}
