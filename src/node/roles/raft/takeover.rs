//! Holds a leader's `TimeoutNow` back for a moment, to see whether its transfer is still active.
//!
//! A pass reads the clock before it polls the sockets. If the process is suspended in between, an
//! old message looks new, and acting on it would depose a leader that has aborted the transfer.
//! A later pass knows the real time, and has received what the leader sent next.

use crate::numbers::{Index, Millis};
use crate::raft::Raft;
use crate::raft::message::Message;

#[derive(Default)]
pub(super) struct Takeover {
    held: Option<Held>,
}

struct Held {
    message: Message,
    received_ms: Millis,
    last_index: Index,
}

impl Takeover {
    #[cold]
    pub(crate) fn on_timeout_now(&mut self, raft: &mut Raft, message: Message, now_ms: Millis) {
        // A leader that has removed itself cannot abort, and its link is about to close.
        if !raft.configuration().voters.contains(&message.from) {
            return raft.step(message);
        }
        // A stream of repetitions must not postpone it forever.
        let received_ms = self.held.as_ref().map_or(now_ms, |it| it.received_ms);
        self.held = Some(Held { message, received_ms, last_index: raft.last_log_id().index });
    }

    /// Call it after the messages of a pass.
    #[inline]
    pub(crate) fn poll(&mut self, raft: &mut Raft, now_ms: Millis) {
        // A leader takes no proposals during a transfer, and repeats the message while it lasts.
        if let Some(held) = self.held.take_if(|it| it.received_ms < now_ms)
            && held.last_index == raft.last_log_id().index
        {
            raft.step(held.message);
        }
    }

    /// How long the core may sleep.
    #[inline]
    pub(crate) fn left_ms(&self) -> Option<Millis> {
        self.held.as_ref().map(|_| 1)
    }
}

#[test]
fn only_an_active_transfer_starts_an_election() {
    use crate::raft::message::Body;
    use crate::raft::testing::{append, at, message, noop, voter};

    for (next_pass_ms, next_entries, campaigns) in
        [(1, vec![], true), (0, vec![], false), (80, vec![], false), (1, vec![noop(11, 1)], false)]
    {
        let (mut raft, mut takeover) = (voter(2, &[1, 2, 3]), Takeover::default());
        raft.step(message(1, 2, 1, append((10, 1), 10, vec![])));
        takeover.on_timeout_now(&mut raft, message(1, 2, 1, Body::TimeoutNow), 0);
        raft.set_now(at(next_pass_ms));
        raft.step(message(1, 2, 1, append((10, 1), 10, next_entries)));
        takeover.poll(&mut raft, next_pass_ms);
        assert_eq!(raft.term().0 == 2, campaigns, "after {next_pass_ms} ms");
    }
}
