use std::sync::atomic::Ordering::Relaxed;

use crate::level::Level;
use crate::node::roles::net::tests::{Fixture, submitted};
use crate::node::shared::status::state::NodeState;
use crate::raft::GiveUpReason::{NeverSent, OutcomeUnknown};
use crate::raft::Now;

impl Fixture {
    /// The first word of each reply since the last call.
    fn codes(&mut self) -> String {
        let output = std::mem::take(self.ring.output(self.connection).unwrap());
        let text = String::from_utf8(output).unwrap();
        text.lines().filter_map(|line| line.split(' ').next()).collect::<Vec<_>>().join(" ")
    }

    fn leaderless(&mut self, clock_ms: Option<u64>) {
        self.role.on_leaderless(&mut self.ring, clock_ms);
    }
}

#[test]
fn every_kind_of_write_waits_in_its_input_for_a_leader() {
    let transaction = "MULTI\r\nINCR n\r\nEXEC";
    for request in ["INCR n", "BLPOP l 0", "WATCH k", "DELMATCH *", "PUBLISH c m", transaction] {
        for is_reset in [false, true] {
            let mut fixture = Fixture::new();
            fixture.leaderless(Some(0));
            fixture.receive(format!("{request}\r\n").as_bytes());
            fixture.leaderless(Some(4999));
            assert!(submitted(&mut fixture).is_empty(), "{request}");
            if is_reset {
                fixture.role.on_closed(fixture.connection);
            }
            fixture.leaderless(None);
            assert_eq!(submitted(&mut fixture).is_empty(), is_reset, "{request}");
        }
    }
}

#[test]
fn a_write_waits_until_the_users_are_known_to_be_current() {
    let transaction = "MULTI\r\nCONFIG SET requirepass x\r\nEXEC";
    for request in ["INCR n", "ACL SETUSER app on", "CONFIG SET requirepass x", transaction] {
        let mut fixture = Fixture::new();
        fixture.role.env.current_until_ms = 0;
        fixture.receive(format!("{request}\r\n").as_bytes());
        for until_ms in [0, 1000] {
            fixture.role.env.shared.raft.current_until_ms.store(until_ms, Relaxed);
            fixture.role.set_now(Now { monotonic_ms: 500, ..Now::default() });
            fixture.role.resume_due(&mut fixture.ring);
            assert_eq!(submitted(&mut fixture).is_empty(), until_ms == 0, "{request}");
        }
    }
}

#[test]
fn a_stopping_node_runs_a_held_write_only_once_its_users_are_current() {
    for is_current in [false, true] {
        let mut fixture = Fixture::new();
        fixture.role.env.current_until_ms = 0;
        fixture.receive(b"INCR n\r\n");
        fixture.role.stop(&mut fixture.ring);
        assert!(submitted(&mut fixture).is_empty());
        let until_ms = if is_current { 2000 } else { 0 };
        fixture.role.env.shared.raft.current_until_ms.store(until_ms, Relaxed);
        fixture.role.set_now(Now { monotonic_ms: 1500, ..Now::default() });
        fixture.role.resume_due(&mut fixture.ring);
        assert_eq!(submitted(&mut fixture).is_empty(), !is_current);
        // A client is closed once it has all its replies.
        assert_eq!(fixture.ring.output(fixture.connection).is_some(), is_current);
    }
}

#[test]
fn a_half_close_keeps_a_held_write_and_a_timeout_drops_it() {
    for (monotonic_ms, runs) in [(1, true), (2000, false)] {
        let mut fixture = Fixture::new();
        fixture.leaderless(Some(0));
        fixture.receive(b"INCR n\r\n");
        fixture.role.set_now(Now { monotonic_ms, ..Now::default() });
        fixture.role.on_ended(&mut fixture.ring, fixture.connection);
        fixture.leaderless(None);
        assert_eq!(submitted(&mut fixture).len(), usize::from(runs));
    }
}

#[test]
fn a_refusal_covers_the_rest_of_the_input_but_not_the_retry() {
    let mut fixture = Fixture::new();
    fixture.leaderless(Some(0));
    fixture.receive(b"MULTI\r\nINCR n\r\nEXEC\r\nPING\r\nGET n\r\nMULTI\r\nINCR");
    fixture.leaderless(Some(5000));
    fixture.leaderless(None);
    assert!(submitted(&mut fixture).is_empty());
    fixture.receive(b" n\r\nEXEC\r\n");
    assert!(submitted(&mut fixture).is_empty());
    let expected = "+OK +QUEUED -CLUSTERDOWN +PONG -CLUSTERDOWN +OK -CLUSTERDOWN -EXECABORT";
    assert_eq!(fixture.codes(), expected);
    fixture.receive(b"INCR n\r\n");
    assert_eq!(submitted(&mut fixture).len(), 1);
}

#[test]
fn a_pipeline_that_began_with_loading_ends_with_it() {
    let mut fixture = Fixture::new();
    fixture.role.env.shared.lifecycle.set_state(NodeState::Joining);
    fixture.receive(b"GET k\r\nINCR");
    assert!(submitted(&mut fixture).is_empty());
    fixture.role.env.shared.lifecycle.set_state(NodeState::Up);
    fixture.receive(b" n\r\nINCR n\r\n");
    assert_eq!(fixture.codes(), "-LOADING -LOADING -LOADING");
}

#[test]
fn an_aborted_command_gets_clusterdown_only_if_no_later_write_can_run() {
    for (reason, is_held, expected) in [
        (NeverSent, true, "-CLUSTERDOWN -CLUSTERDOWN"),
        (NeverSent, false, "-TIMEOUT"),
        (OutcomeUnknown, true, "-TIMEOUT"),
    ] {
        let mut fixture = Fixture::new();
        fixture.receive(b"SET k v\r\n");
        let first = submitted(&mut fixture).remove(0);
        fixture.leaderless(is_held.then_some(0));
        fixture.receive(b"INCR n\r\n");
        fixture.role.on_aborted(&mut fixture.ring, first, reason);
        assert_eq!(fixture.codes(), expected);
    }
}

#[test]
fn only_a_node_that_is_up_to_date_asks_for_an_upgrade() {
    for (state, log_level, code) in [
        (NodeState::Joining, 0, "-LOADING"),
        (NodeState::QuorumLost, 0, "-CLUSTERDOWN"),
        (NodeState::Up, Level::HIGHEST.number(), "-LOADING"),
        (NodeState::Up, Level::LOWEST.number(), "-ERR"),
    ] {
        let mut fixture = Fixture::new();
        let shared = &fixture.role.env.shared;
        shared.lifecycle.set_state(state);
        shared.apply.set_level(Level::LOWEST);
        shared.raft.log_level.store(log_level, Relaxed);
        fixture.receive(b"RAFT.PAUSE END\r\n");
        assert_eq!(fixture.codes(), code, "{state:?}");
    }
}
