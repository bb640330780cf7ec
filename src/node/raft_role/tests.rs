use super::*;
use crate::config::Settings;
use crate::node::bootstrap::Startup;
use crate::node::runtime::settings::SharedSettings;

/// The raft role of a node that has just created a cluster.
fn role() -> RaftRole {
    let address = || "127.0.0.1:1".to_owned();
    let shared = Shared::new("b".to_owned(), 7, address(), address(), 1, "one core".to_owned());
    let (to_raft, inbox) = flume::unbounded();
    let mut role = RaftRole::new(
        Live::new(Arc::new(SharedSettings::new(Settings::default(), None))),
        inbox,
        Mailbox::new(to_raft, None),
        Mailbox::new(flume::unbounded().0, None),
        vec![Mailbox::new(flume::unbounded().0, None)],
        Arc::new(shared),
        Now::default(),
    );
    role.start(Startup::Create(1));
    role
}

#[test]
fn a_node_that_has_lost_its_quorum_learns_of_its_removal() {
    let mut role = role();
    assert!(role.shared.report(NodeEvent::LostQuorum));
    role.on_configuration(Index(9), &Configuration::default());
    assert_eq!(role.shared.state(), NodeState::Removed);
}

#[test]
fn a_stopping_node_ignores_its_removal() {
    let mut role = role();
    role.stop();
    role.on_configuration(Index(9), &Configuration::default());
    assert_eq!(role.shared.state(), NodeState::Stopping);
}
