//! The operator chooses a mode if applications have used CLUSTER on 0.8, and only then.

use rustix::process::Signal;

use crate::client::{Client, Value};
use crate::cluster::Node;
use crate::fleet::Fleet;
use crate::process::{Process, binary, free_ports, refusal, run_tool};
use crate::releases;

/// The last level whose nodes answer CLUSTER by default.
const GUESSING: usize = 8;

/// Returns whether `--dry-run` accepts these options of the current binary, and its output.
fn dry_run(port: u16, options: &str) -> (bool, String) {
    run_tool(&binary(), &format!("node --port {port} {options} --dry-run"))
}

#[track_caller]
fn check_question(text: &str, evidence: &str) {
    let phrases = [evidence, "--cluster-enabled yes", "--cluster-enabled no"];
    assert!(phrases.iter().all(|it| text.contains(it)) && !text.contains("admitted to"), "{text}");
}

#[test]
fn a_node_asks_for_a_mode_if_any_member_has_answered_an_application() {
    let Some(program) = releases::of_level(GUESSING) else { return };
    let mut fleet = Fleet::start(&program, 3);
    let [asked, replaced] = fleet.cluster.followers()[..] else { panic!() };
    let (port, options) = (fleet.cluster[replaced].port, fleet.cluster[replaced].options.clone());
    let mut client = fleet.cluster.client(asked);
    // Neither the import command's probe nor a refused one counts.
    assert_eq!(client.call("CLUSTER KEYSLOT key"), 12539.into());
    assert_eq!(client.call("CLIENT SETINFO LIB-NAME rueidis"), Value::ok());
    assert!(client.call("CLUSTER SLOTS").text().contains("disabled"));
    let (is_valid, text) = dry_run(port, &options);
    assert!(is_valid && text.contains("accepts this node"), "{text}");

    assert!(fleet.cluster.client(asked).call("CLUSTER INFO").text().contains("cluster_state"));
    let evidence = format!("{} has answered CLUSTER INFO", fleet.cluster[asked].port);
    let (is_valid, text) = dry_run(port, &options);
    assert!(!is_valid);
    check_question(&text, &evidence);
    assert!(dry_run(port, &format!("{options} --cluster-enabled no")).0);
    fleet.cluster[replaced].stop();
    check_question(&refusal(&format!("node --port {port} {options}")), &evidence);

    fleet.cluster[replaced].spawn();
    fleet.cluster[replaced].wait_ready();
    for position in 0..3 {
        fleet.end_and_start(position, Signal::TERM, &format!("{} --cluster-enabled yes", binary()));
        fleet.cluster[position].wait_ready();
        let info = fleet.cluster.client(position).call("CLUSTER INFO").text();
        assert!(info.contains("cluster_state"), "{info}");
        // The evidence may be gone with the old node.
        check_question(&dry_run(port, &options).1, "applications seem to use CLUSTER");
    }
}

#[test]
fn only_shards_with_plain_clients_ask_for_a_mode() {
    let Some(program) = releases::of_level(GUESSING) else { return };
    for plain in ["no", "yes"] {
        let port = free_ports(2);
        let options = |name| {
            format!(
                "--layout folded --shard {name} --initial-shards a,b --plain-clients {plain} \
                 --shard-seeds 127.0.0.1:{port},127.0.0.1:{} --requirepass secret",
                port + 1
            )
        };
        let nodes = [(port, "a"), (port + 1, "b")].map(|(own, name)| {
            let line = format!("node --port {own} --init-now {}", options(name));
            Node::new(own, Process::start(&program, &line))
        });
        let mut clients = nodes.each_ref().map(|node| {
            let mut client = Client::wait_for_port(node.port);
            assert_eq!(client.call("AUTH secret"), Value::ok());
            client.wait_for("shard_count", "2");
            client
        });
        let joining = format!("{} --join 127.0.0.1:{port}", options("a"));
        let (is_valid, text) = dry_run(free_ports(1), &joining);
        assert!(is_valid && text.contains("accepts this node"), "{text}");
        assert!(clients[1].call("CLUSTER NODES").text().contains("myself"));
        let (is_valid, text) = dry_run(free_ports(1), &joining);
        assert_eq!(is_valid, plain == "no", "{text}");
        if !is_valid {
            check_question(&text, "answered CLUSTER NODES");
        }
    }
}
