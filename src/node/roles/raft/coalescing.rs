//! Append coalescing: under load, the leader sends fewer and larger append requests to the voters
//! that the quorum does not wait for.
//!
//! Each message costs a send, a wake-up and an acknowledgement, whatever its size. So the requests
//! for such a voter are held for about two milliseconds and merged. To consensus this is only a
//! slower link, because the leader could have built the merged request itself. Requests to a member
//! with active clients are never held, and any other message to a member flushes its held request
//! first.
//!
//! Reordering sends, suppressing repeated acknowledgements or keeping only one batch in flight
//! would each change throughput by less than 5 %.

use crate::numbers::{Index, MemberId, Millis};
use crate::raft::message::{Body, Message};
use crate::raft::types::Entry;
use crate::raft::{ProgressState, Raft, Status};

/// The longest that a request is held, measured in whole milliseconds.
pub(crate) const HELD_MS_MAX: Millis = 2;

/// A request of this size is sent immediately. Both limits are far below a peer's window.
const HELD_ENTRIES_MAX: usize = 32;
const HELD_BYTES_MAX: usize = 256 * 1024;

/// Coalescing is active while each tick has this many requests below this size. With fewer, there
/// is nothing to merge. The cost of larger ones, as from pipelines, depends on their bytes, so
/// merging them gains nothing.
const LOAD_REQUESTS_MIN: u32 = 40;
const LOAD_REQUEST_BYTES_MAX: usize = 2048;

/// After a command from one of a member's clients, its requests are not held for this long.
const SERVING_MS: Millis = 100;

#[derive(Default)]
pub(crate) struct Coalescer {
    /// The members whose requests are held.
    delayed: Vec<MemberId>,
    /// At most one request per member.
    held: Vec<Message>,
    due_ms: Millis,
    /// The number of small append requests since the last tick.
    requests: u32,
    /// Members whose clients have recently sent commands, with the time of the latest.
    serving: Vec<(MemberId, Millis)>,
}

impl Coalescer {
    /// Chooses the members whose requests are held until the next tick.
    pub(crate) fn tick(&mut self, raft: &Raft, now_ms: Millis) {
        self.serving.retain(|(_, heard_ms)| now_ms < heard_ms + SERVING_MS);
        if std::mem::take(&mut self.requests) < LOAD_REQUESTS_MIN {
            return self.delayed.clear();
        }
        let Status { peers, configuration, transfer_target, id, .. } = raft.status();
        let voters = &configuration.voters;
        if configuration.is_joint() || transfer_target.is_some() || !voters.contains(&id) {
            return self.delayed.clear();
        }
        let following = peers
            .iter()
            .filter(|it| it.state == ProgressState::Replicate && voters.contains(&it.id));
        self.choose(following.map(|peer| (peer.id, peer.match_index)).collect(), voters.len() / 2);
        // Every commit waits for the holders of read leases.
        self.delayed.retain(|id| raft.lease_holders().all(|holder| holder != *id));
    }

    /// The voters that are furthest ahead form the quorum. If one of them falls behind a delayed
    /// voter, the two swap places.
    fn choose(&mut self, mut peers: Vec<(MemberId, Index)>, needed: usize) {
        let serves = |id| self.serving.iter().any(|(serving, _)| *serving == id);
        peers.sort_by_key(|(id, reached)| (*reached, serves(*id), !self.delayed.contains(id)));
        let beyond_quorum = peers.iter().rev().skip(needed).map(|(id, _)| *id);
        self.delayed = beyond_quorum.filter(|id| !serves(*id)).collect();
    }

    /// Notes whether a received message shows that its sender has active clients.
    pub(crate) fn on_message(&mut self, message: &Message, now_ms: Millis) {
        if matches!(message.body, Body::Forward { .. } | Body::ReadIndexRequest { .. }) {
            self.serving.retain(|(id, _)| *id != message.from);
            self.serving.push((message.from, now_ms));
            self.delayed.retain(|id| *id != message.from);
        }
    }

    /// Sends a message now, or holds it. The messages to a member keep their order.
    pub(crate) fn offer(
        &mut self,
        mut message: Message,
        now_ms: Millis,
        mut send: impl FnMut(Message),
    ) {
        let has_entries = !entries(&message).is_empty();
        self.requests += u32::from(has_entries && bytes(&message) < LOAD_REQUEST_BYTES_MAX);
        if self.held.is_empty() {
            self.due_ms = now_ms + HELD_MS_MAX;
        }
        let is_delayed = has_entries && self.delayed.contains(&message.to) && is_small(&message);
        if let Some(position) = self.held.iter().position(|held| held.to == message.to) {
            let mut held = self.held.swap_remove(position);
            match is_delayed && try_merge(&mut held, &mut message) {
                true => message = held,
                false => send(held),
            }
        }
        if is_delayed && is_small(&message) { self.held.push(message) } else { send(message) }
    }

    /// Sends the requests that have been held for long enough.
    pub(crate) fn release(&mut self, now_ms: Millis, send: impl FnMut(Message)) {
        if now_ms >= self.due_ms {
            self.held.drain(..).for_each(send);
        }
    }

    /// The time until the held requests are due, if there are any.
    pub(crate) fn left_ms(&self, now_ms: Millis) -> Option<Millis> {
        (!self.held.is_empty()).then(|| self.due_ms.saturating_sub(now_ms))
    }
}

fn entries(message: &Message) -> &[Entry] {
    match &message.body {
        Body::AppendRequest { entries, .. } => entries,
        _ => &[],
    }
}

fn bytes(message: &Message) -> usize {
    entries(message).iter().map(Entry::bytes).sum()
}

fn is_small(message: &Message) -> bool {
    entries(message).len() < HELD_ENTRIES_MAX && bytes(message) < HELD_BYTES_MAX
}

/// Moves the content of `next` into `held` if it continues that request; returns whether it did.
fn try_merge(held: &mut Message, next: &mut Message) -> bool {
    let (
        Body::AppendRequest { commit_index, round, entries, .. },
        Body::AppendRequest {
            prev_index,
            commit_index: committed,
            round: asked,
            entries: more,
            ..
        },
    ) = (&mut held.body, &mut next.body)
    else {
        return false;
    };
    // A leader never changes its log within a term.
    let continues =
        held.term == next.term && entries.last().is_some_and(|it| it.index == *prev_index);
    if continues {
        entries.append(more);
        (*commit_index, *round) = (*committed, *asked);
    }
    continues
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use super::*;
    use crate::numbers::{Round, Term};
    use crate::raft::types::EntryBody;

    const PROMPT: MemberId = MemberId(2);
    const DELAYED: MemberId = MemberId(3);

    fn request(to: MemberId, term: u64, indexes: RangeInclusive<u64>) -> Message {
        let (term, last) = (Term(term), *indexes.end());
        let entry =
            |index| Entry { index: Index(index), term, at_ms: 0, seed: 0, body: EntryBody::Tick };
        let body = Body::AppendRequest {
            prev_index: Index(indexes.start() - 1),
            prev_term: term,
            commit_index: Index(last - 1),
            round: Round(last),
            entries: indexes.map(entry).collect(),
        };
        Message { from: MemberId(1), to, term, body }
    }

    /// The messages that are sent at once, and those that are sent after being held.
    fn sent(offered: impl IntoIterator<Item = Message>) -> [Vec<Message>; 2] {
        let mut coalescer = Coalescer { delayed: vec![DELAYED], ..Coalescer::default() };
        let (mut at_once, mut later) = (Vec::new(), Vec::new());
        for message in offered {
            coalescer.offer(message, 7, |it| at_once.push(it));
        }
        coalescer.release(7, |it| at_once.push(it));
        coalescer.release(7 + HELD_MS_MAX, |it| later.push(it));
        assert_eq!(coalescer.left_ms(7), None);
        [at_once, later]
    }

    #[test]
    fn requests_for_a_delayed_member_are_merged_up_to_a_bound() {
        let forty = |to| (1..=40).map(move |index| request(to, 1, index..=index));
        assert_eq!(
            sent(forty(DELAYED)),
            [[request(DELAYED, 1, 1..=32)], [request(DELAYED, 1, 33..=40)]]
        );
        assert_eq!(sent(forty(PROMPT)), [forty(PROMPT).collect(), Vec::new()]);
    }

    #[test]
    fn no_other_message_is_merged_or_overtakes() {
        let first = request(DELAYED, 1, 1..=2);
        for next in
            [request(DELAYED, 2, 3..=3), request(DELAYED, 1, 2..=3), request(DELAYED, 1, 4..=4)]
        {
            assert_eq!(sent([first.clone(), next.clone()]), [[first.clone()], [next]]);
        }
        let both = vec![first, request(DELAYED, 1, RangeInclusive::new(3, 2))];
        assert_eq!(sent(both.clone()), [both, Vec::new()], "a heartbeat");
    }

    #[test]
    fn neither_the_quorum_nor_a_member_with_clients_is_delayed() {
        let mut coalescer = Coalescer::default();
        for (reached, expected) in [(8, DELAYED), (9, DELAYED), (10, PROMPT), (8, DELAYED)] {
            coalescer.choose(vec![(PROMPT, Index(9)), (DELAYED, Index(reached))], 1);
            assert_eq!(coalescer.delayed, [expected], "{reached}");
        }
        let body = Body::ReadIndexRequest { id: 1 };
        coalescer.on_message(&Message { from: DELAYED, to: MemberId(1), term: Term(1), body }, 0);
        assert_eq!(coalescer.delayed, []);
        for peers in [vec![(PROMPT, Index(9)), (DELAYED, Index(8))], vec![(PROMPT, Index(9))]] {
            coalescer.choose(peers, 1);
            assert_eq!(coalescer.delayed, []);
        }
    }
}
