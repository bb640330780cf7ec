//! Under load, a leader sends fewer and larger messages to the voters that no quorum waits for.
//!
//! Each message costs a send, a wake-up and an acknowledgement, whatever its size. So requests with
//! entries for such a member are joined into one, for a millisecond or two. Consensus sees only a
//! slower link: the joined request is one that the leader could have made itself. A member whose
//! own clients send commands is never spared, and any other message to it takes the held one along.

use crate::numbers::{Index, MemberId, Millis};
use crate::raft::message::{Body, Message};
use crate::raft::types::Entry;
use crate::raft::{ProgressState, Raft, Status};

/// The longest time for which a request is held, by a clock that counts whole milliseconds.
pub const HELD_MS_MAX: Millis = 1;

/// A request with more is sent at once. These are far below the window of a peer.
const HELD_ENTRIES_MAX: usize = 32;
const HELD_BYTES_MAX: usize = 256 * 1024;

/// Members are spared while a tick has so many requests below this size. With fewer there is
/// nothing to join. Larger ones, as from pipelines, cost by their bytes, so joining them gains
/// nothing.
const LOAD_REQUESTS_MIN: u32 = 40;
const LOAD_REQUEST_BYTES_MAX: usize = 2048;

/// A member is not spared for this long after a command of its clients.
const SERVING_MS: Millis = 100;

#[derive(Default)]
pub struct Sparing {
    spared: Vec<MemberId>,
    /// At most one request for each spared member.
    held: Vec<Message>,
    due_ms: Millis,
    /// Such requests since the last tick.
    requests: u32,
    /// Members whose clients have sent commands lately, each with the time of the last one.
    serving: Vec<(MemberId, Millis)>,
}

impl Sparing {
    /// Chooses the members to spare until the next tick.
    pub fn tick(&mut self, raft: &Raft, now_ms: Millis) {
        self.serving.retain(|(_, heard_ms)| now_ms < heard_ms + SERVING_MS);
        if std::mem::take(&mut self.requests) < LOAD_REQUESTS_MIN {
            return self.spared.clear();
        }
        let Status { peers, configuration, transfer_target, id, .. } = raft.status();
        let voters = &configuration.voters;
        if configuration.is_joint() || transfer_target.is_some() || !voters.contains(&id) {
            return self.spared.clear();
        }
        let following = peers
            .iter()
            .filter(|it| it.state == ProgressState::Replicate && voters.contains(&it.id));
        self.choose(following.map(|peer| (peer.id, peer.match_index)).collect(), voters.len() / 2);
    }

    /// The quorum is made of the voters that are furthest. So one that falls behind a spared voter
    /// changes places with it.
    fn choose(&mut self, mut peers: Vec<(MemberId, Index)>, needed: usize) {
        let serves = |id| self.serving.iter().any(|(serving, _)| *serving == id);
        peers.sort_by_key(|(id, reached)| (*reached, serves(*id), !self.spared.contains(id)));
        let beyond_quorum = peers.iter().rev().skip(needed).map(|(id, _)| *id);
        self.spared = beyond_quorum.filter(|id| !serves(*id)).collect();
    }

    /// Notes a message of another member.
    pub fn hear(&mut self, message: &Message, now_ms: Millis) {
        if matches!(message.body, Body::Forward { .. } | Body::ReadIndexRequest { .. }) {
            self.serving.retain(|(id, _)| *id != message.from);
            self.serving.push((message.from, now_ms));
            self.spared.retain(|id| *id != message.from);
        }
    }

    /// Sends a message now, or holds it. The messages to a member keep their order.
    pub fn offer(&mut self, mut message: Message, now_ms: Millis, mut send: impl FnMut(Message)) {
        let has_entries = !entries(&message).is_empty();
        self.requests += u32::from(has_entries && bytes(&message) < LOAD_REQUEST_BYTES_MAX);
        if self.held.is_empty() {
            self.due_ms = now_ms + HELD_MS_MAX;
        }
        let is_spared = has_entries && self.spared.contains(&message.to) && is_small(&message);
        if let Some(position) = self.held.iter().position(|held| held.to == message.to) {
            let mut held = self.held.swap_remove(position);
            match is_spared && try_join(&mut held, &mut message) {
                true => message = held,
                false => send(held),
            }
        }
        if is_spared && is_small(&message) { self.held.push(message) } else { send(message) }
    }

    /// Sends the requests that have been held for long enough.
    pub fn release(&mut self, now_ms: Millis, send: impl FnMut(Message)) {
        if now_ms >= self.due_ms {
            self.held.drain(..).for_each(send);
        }
    }

    pub fn holds_any(&self) -> bool {
        !self.held.is_empty()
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
fn try_join(held: &mut Message, next: &mut Message) -> bool {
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
    const SPARED: MemberId = MemberId(3);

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

    /// The messages that are sent at once, and those that are sent when their time is over.
    fn sent(offered: impl IntoIterator<Item = Message>) -> [Vec<Message>; 2] {
        let mut sparing = Sparing { spared: vec![SPARED], ..Sparing::default() };
        let (mut at_once, mut later) = (Vec::new(), Vec::new());
        for message in offered {
            sparing.offer(message, 7, |it| at_once.push(it));
        }
        sparing.release(7, |it| at_once.push(it));
        sparing.release(7 + HELD_MS_MAX, |it| later.push(it));
        assert!(!sparing.holds_any());
        [at_once, later]
    }

    #[test]
    fn requests_for_a_spared_member_are_joined_up_to_a_bound() {
        let forty = |to| (1..=40).map(move |index| request(to, 1, index..=index));
        assert_eq!(
            sent(forty(SPARED)),
            [[request(SPARED, 1, 1..=32)], [request(SPARED, 1, 33..=40)]]
        );
        assert_eq!(sent(forty(PROMPT)), [forty(PROMPT).collect(), Vec::new()]);
    }

    #[test]
    fn no_other_message_is_joined_or_overtakes() {
        let first = request(SPARED, 1, 1..=2);
        for next in
            [request(SPARED, 2, 3..=3), request(SPARED, 1, 2..=3), request(SPARED, 1, 4..=4)]
        {
            assert_eq!(sent([first.clone(), next.clone()]), [[first.clone()], [next]]);
        }
        let both = vec![first, request(SPARED, 1, RangeInclusive::new(3, 2))];
        assert_eq!(sent(both.clone()), [both, Vec::new()], "a heartbeat");
    }

    #[test]
    fn neither_the_quorum_nor_a_member_with_clients_is_spared() {
        let mut sparing = Sparing::default();
        for (reached, expected) in [(8, SPARED), (9, SPARED), (10, PROMPT), (8, SPARED)] {
            sparing.choose(vec![(PROMPT, Index(9)), (SPARED, Index(reached))], 1);
            assert_eq!(sparing.spared, [expected], "{reached}");
        }
        let body = Body::ReadIndexRequest { id: 1 };
        sparing.hear(&Message { from: SPARED, to: MemberId(1), term: Term(1), body }, 0);
        assert_eq!(sparing.spared, []);
        for peers in [vec![(PROMPT, Index(9)), (SPARED, Index(8))], vec![(PROMPT, Index(9))]] {
            sparing.choose(peers, 1);
            assert_eq!(sparing.spared, []);
        }
    }
}
