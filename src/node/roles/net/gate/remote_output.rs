//! Holds publishers and producers whose [output](super::output) would fill another node.
//!
//! While a node has little memory beside the unread output of its subscribers or workers, it keeps
//! *offering* the others the room that is left. Each offer replaces the last. The others may use
//! half of it together, since the requests under the last one may still be in flight.
//! An offer lapses unless it is renewed, so a lost node holds nobody.

use crate::node::memory::rule::timers::{SLOW_MS, SURVEY_MS};
use crate::node::roles::net::client::waits::Cause;
use crate::node::roles::net::env::Env;
use crate::node::shared::mail::node_message::OutputRoom;
use crate::numbers::{MemberId, Millis};

#[derive(Default)]
pub(crate) struct RemoteOutput {
    offers: Vec<Offer>,
    /// When this role made its last offer, unless that was unlimited.
    offered_ms: Option<Millis>,
    /// Until when the publishers of other nodes count as held for this one.
    awaited_until_ms: Millis,
}

/// What this role may still submit.
struct Offer {
    from: MemberId,
    left: OutputRoom,
    until_ms: Millis,
}

/// The side of the publishers and producers.
impl RemoteOutput {
    pub(super) fn accept(&mut self, from: MemberId, room: OutputRoom, env: &Env) {
        self.offers.retain(|it| it.from != from);
        if room != OutputRoom::default() {
            let nodes = env.shared.clients.other_members.get().len().max(1);
            let left = room.divided_by(2 * nodes * env.mailboxes.nets.len());
            self.offers.push(Offer { from, left, until_ms: env.now.monotonic_ms + SLOW_MS });
        }
    }

    /// Drops the offers that have lapsed, and returns whether any is left.
    pub(super) fn is_limited(&mut self, env: &Env) -> bool {
        self.offers.retain(|it| env.now.monotonic_ms < it.until_ms);
        !self.offers.is_empty()
    }

    /// A request cannot be split, so it may overdraw the room.
    pub(super) fn has_room(&self, cause: Cause) -> bool {
        self.offers.iter().all(|it| match cause {
            Cause::Subscribers => it.left.for_messages != Some(0),
            Cause::Workers => it.left.for_jobs != Some(0),
            _ => true,
        })
    }

    pub(super) fn spend(&mut self, message_bytes: usize, job_bytes: usize) {
        let less = |room: Option<u32>, bytes: usize| {
            room.map(|it| it.saturating_sub(bytes.try_into().unwrap_or(u32::MAX)))
        };
        for Offer { left, .. } in &mut self.offers {
            left.for_messages = less(left.for_messages, message_bytes);
            left.for_jobs = less(left.for_jobs, job_bytes);
        }
    }
}

/// The side of the subscribers and workers.
impl RemoteOutput {
    /// The offer that is due, given this node's room.
    pub(super) fn offer(&mut self, room: OutputRoom, env: &Env) -> Option<OutputRoom> {
        let (now_ms, is_limited) = (env.now.monotonic_ms, room != OutputRoom::default());
        let is_due = self.offered_ms.map_or(is_limited, |at_ms| now_ms >= at_ms + SURVEY_MS);
        is_due.then(|| {
            self.offered_ms = is_limited.then_some(now_ms);
            room.divided_by(env.mailboxes.nets.len())
        })
    }

    /// Another node has answered an offer with the news that it holds publishers.
    pub(crate) fn on_publishers_held(&mut self, env: &Env) {
        self.awaited_until_ms = env.now.monotonic_ms + 3 * SURVEY_MS;
    }

    pub(super) fn is_awaited(&self, env: &Env) -> bool {
        env.now.monotonic_ms < self.awaited_until_ms
    }
}
