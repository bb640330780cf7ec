use std::sync::atomic::Ordering::Relaxed;

use crate::config::Settings;
use crate::engine::keyspace::SessionId;
use crate::engine::state::blocked::{Served, WaitEnd};
use crate::node::roles::net::tests::Fixture;
use crate::node::shared::mail::HeldLocks::{self, End, EndUnanswered, Stay};
use crate::node::shared::mail::{Pending, Replies, Segment, ToApply};
use crate::numbers::MemberId;

const LOCK: &[u8] = b"LOCK l me 60000 WAIT 0\r\n";
const TOKEN: &str = ":7\r\n";
/// Used instead of a reply when the command blocks.
const BLOCKS: &str = "";

impl Fixture {
    /// The pass that the role submits in its next turn.
    fn submitted(&mut self) -> Pending {
        self.role.turn(&mut self.ring);
        let pass = self.to_apply.try_iter().find_map(|message| match message {
            ToApply::Pending(pending) => Some(*pending),
            _ => None,
        });
        pass.expect("a pass")
    }

    /// Answers a pass that has at most one command of the client.
    fn commit(&mut self, pending: Pending, reply: &str) {
        let (connection, waits) = (self.connection, reply == BLOCKS);
        let segment = Segment {
            connection,
            steps: u32::from(!waits),
            len: reply.len(),
            cut: false,
            waits,
            skipped: 0,
            is_forced: false,
            has_popped: false,
            has_fed: false,
        };
        let is_asked = pending.steps.iter().any(|step| step.connection == connection);
        let segments = is_asked.then_some(segment).into_iter().collect();
        let (bytes, lent, undone) = (reply.into(), Vec::new(), Vec::new());
        let replies =
            Replies { given_up: false, bytes, lent, segments, published: None, undone, pending };
        self.role.deliver(&mut self.ring, replies);
    }

    fn call(&mut self, command: &[u8], reply: &str) {
        self.receive(command);
        let pass = self.submitted();
        self.commit(pass, reply);
    }

    fn grant(&mut self) {
        let session = SessionId { member: MemberId(1), number: 1 };
        let end = WaitEnd::Elements { reply: TOKEN.into(), index: 5 };
        self.role.on_unblocked(&mut self.ring, self.connection, Served { session, end });
    }

    fn is_drained(&mut self) -> bool {
        self.role.turn(&mut self.ring);
        self.role.env.shared.net.drained_nets.load(Relaxed) == 1
    }
}

fn locks(pass: &Pending) -> Vec<HeldLocks> {
    pass.ended.iter().map(|ended| ended.locks).collect()
}

#[test]
fn a_stopping_node_frees_no_lock_whose_token_it_sends() {
    let mut fixture = Fixture::new();
    fixture.call(LOCK, BLOCKS);
    fixture.role.stop(&mut fixture.ring);
    assert_eq!(locks(&fixture.submitted()), [Stay]);
    fixture.grant();
    fixture.role.on_closed(fixture.connection);
    assert_eq!(locks(&fixture.submitted()), [End]);
}

#[test]
fn only_a_blocked_lock_command_counts_as_unanswered() {
    for (blocked, expected) in [(LOCK, EndUnanswered), (b"BLPOP queue 0\r\n", End)] {
        let mut fixture = Fixture::new();
        fixture.call(LOCK, TOKEN);
        fixture.call(blocked, BLOCKS);
        fixture.role.on_closed(fixture.connection);
        assert_eq!(locks(&fixture.submitted()), [expected]);
    }
}

#[test]
fn a_lock_command_in_flight_is_settled_by_its_outcome() {
    for (reply, expected) in [
        (TOKEN, EndUnanswered),
        (BLOCKS, EndUnanswered),
        ("$-1\r\n", End),
        ("-OOM command not allowed\r\n", End),
        (":1\r\n-TIMEOUT not committed yet\r\n", End),
    ] {
        let mut fixture = Fixture::new();
        fixture.call(LOCK, TOKEN);
        fixture.receive(LOCK);
        let in_flight = fixture.submitted();
        fixture.role.on_closed(fixture.connection);
        assert_eq!(locks(&fixture.submitted()), [Stay]);
        fixture.commit(in_flight, reply);
        assert_eq!(locks(&fixture.submitted()), [expected], "{reply:?}");
    }
}

#[test]
fn a_stopping_node_waits_until_its_locks_are_released() {
    let mut fixture = Fixture::new();
    fixture.call(b"LOCK l me 60000 ONCLOSE\r\n", TOKEN);
    fixture.role.stop(&mut fixture.ring);
    assert!(!fixture.is_drained());
    fixture.role.on_closed(fixture.connection);
    let release = fixture.submitted();
    assert_eq!(locks(&release), [End]);
    assert!(!fixture.is_drained());
    fixture.commit(release, TOKEN);
    assert!(fixture.is_drained());
}

#[test]
fn a_stopping_node_waits_until_undelivered_elements_have_returned() {
    let mut fixture = Fixture::new();
    fixture.call(b"BLPOP queue 0\r\n", BLOCKS);
    fixture.role.on_closed(fixture.connection);
    fixture.role.stop(&mut fixture.ring);
    let reset = fixture.submitted();
    fixture.commit(reset, TOKEN);
    assert!(!fixture.is_drained(), "apply may still hold an element for the client");
    fixture.grant();
    let returning = fixture.submitted();
    assert_eq!(returning.returned.len(), 1);
    assert!(!fixture.is_drained());
    fixture.commit(returning, TOKEN);
    assert!(fixture.is_drained());
}

#[test]
fn a_leased_read_does_not_overtake_the_release_of_locks_by_reset() {
    const EXISTS: &[u8] = b"EXISTS l\r\n";
    let mut settings = Settings::default();
    settings.set("raft.read-leases", "yes").unwrap();
    let mut fixture = Fixture::with(settings);
    fixture.call(b"LOCK l me 60000 ONCLOSE\r\n", TOKEN);
    fixture.receive(b"RESET\r\n");
    let release = fixture.submitted();
    assert_eq!(locks(&release), [End]);
    fixture.receive(EXISTS);
    let read = fixture.submitted();
    assert!(!read.is_independent);
    fixture.commit(release, "");
    fixture.commit(read, ":0\r\n");
    fixture.receive(EXISTS);
    assert!(fixture.submitted().is_independent);
}
