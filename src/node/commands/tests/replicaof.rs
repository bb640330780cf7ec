//! REPLICAOF, and the fields of INFO about it.

use super::*;

#[test]
fn replicaof_goes_through_the_log() {
    let mut fixture = Fixture::new();
    fixture.shared.jobs.importing.set_members(vec!["10.0.0.2:7001".to_owned()]);
    fixture.settings.set_all(&[("masteruser", "u"), ("masterauth", "p")]).unwrap();
    let logged = |argv: &[&str]| {
        let argv: Vec<Vec<u8>> = argv.iter().map(|argument| argument.as_bytes().to_vec()).collect();
        format!("{:?}", Outcome::ThroughLog(argv))
    };
    let member = "-ERR that address is a node of this cluster: REPLICAOF imports from an external \
                  server; use RAFT.CLUSTER JOIN to add a member|";
    fixture.check(&[
        ("REPLICAOF h 6379", &logged(&["raft.import", "FOLLOW", "h", "6379", "u", "p"])),
        ("SLAVEOF ::1 06379", "-ERR Invalid master port|"),
        ("SLAVEOF ::1 6379", &logged(&["raft.import", "FOLLOW", "::1", "6379", "u", "p"])),
        ("REPLICAOF NO ONE", &logged(&["raft.import", "STOP"])),
        ("slaveof no one", &logged(&["raft.import", "STOP"])),
        ("SLAVEOF h 70000", "-ERR Invalid master port|"),
        ("SLAVEOF h x", "-ERR Invalid master port|"),
        ("REPLICAOF 10.0.0.2 7001", member),
        ("REPLICAOF h", "-ERR wrong number of arguments for 'replicaof' command|"),
    ]);
    fixture.shared.lifecycle.set_state(NodeState::Uninitialized);
    fixture.check(&[("REPLICAOF h 1", "-NOCLUSTER No Raft Cluster|")]);
}
