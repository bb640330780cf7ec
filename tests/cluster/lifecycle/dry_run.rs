//! `mayfly node --dry-run` predicts whether a node could start and rejoin its cluster.

use std::process::Command;

use crate::client::Value;
use crate::cluster::{Cluster, Layout};
use crate::process::{binary, free_ports};

const SECRET: &str = "--cluster-secret the-secret-of-this-cluster";

/// The output of a dry run: `Ok` if it passes.
fn dry_run(options: &str) -> Result<String, String> {
    let mut command = Command::new(binary());
    command.args(["node", "--dry-run", "--layout", "folded"]).args(options.split_whitespace());
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

fn check_refused(options: &str, expected: &str) {
    let text = dry_run(options).unwrap_err();
    assert!(text.contains(expected), "{options}: {text}");
}

#[test]
fn without_a_cluster_only_the_configuration_is_checked() {
    let first = free_ports(2);
    let node = format!("--port {first} --join 127.0.0.1:{}", first + 1);
    assert!(dry_run(&node).unwrap().contains("no running cluster"));
    check_refused(&format!("{node} --maxmemory much"), "--maxmemory");
    check_refused(&format!("{node} --memory-limit 10mb"), "is not enough");
    check_refused(&format!("{node} --logfile /proc/none/log"), "cannot log to");
}

#[test]
fn the_running_cluster_must_accept_the_node_and_its_data_must_fit() {
    let cluster = Cluster::start_many(1, Layout::Folded, SECRET);
    let mut client = cluster.client(0);
    assert_eq!(client.call("SETRANGE large 30000000 x"), Value::Integer(30_000_001));
    assert_eq!(client.call("CONFIG SET requirepass old"), Value::ok());
    // The same address as the running node, whose ports the dry run must leave alone.
    let node = format!("--init --port {} {SECRET} --requirepass old", cluster.nodes[0].port);
    assert!(dry_run(&node).unwrap().contains("accepts this node"));
    check_refused(&format!("{node} --cluster-secret the-secret-of-another"), "'OLD NEW'");
    check_refused(&format!("{node} --memory-limit 50mb"), "the cluster holds");
    check_refused(&format!("{node} --requirepass new"), "ACL SETUSER default >NEW");
    check_refused(&format!("{node} --masteruser tools --masterauth x"), "ACL SETUSER tools >NEW");
    let elsewhere = free_ports(1);
    let seeded = format!("{node} --port {elsewhere} --seeds 127.0.0.1:{}", cluster.nodes[0].port);
    assert!(dry_run(&seeded).unwrap().contains("accepts this node"));
    assert_eq!(client.call("ACL SETUSER default >new"), Value::ok());
    assert!(dry_run(&format!("{node} --requirepass new")).unwrap().contains("accepts this node"));
}
