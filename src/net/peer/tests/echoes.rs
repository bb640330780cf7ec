//! Tests of echo suppression. Member 9 forwards batches to member 1, the leader.

use super::*;
use crate::base::limits::FORWARDED_KEPT_MS;
use crate::engine::command::batch::Batch;
use crate::engine::command::lookup;
use crate::net::peer::echoes::{Forwarded, Received};
use crate::numbers::{Round, Seq};
use crate::raft::types::{Entry, EntryBody};

const VALUE_BYTES: usize = 5000;

fn payload(seq: u64) -> Payload {
    let mut batch = Batch::default();
    batch.push(lookup(b"set").unwrap(), 0, &[b"key", &[seq as u8; VALUE_BYTES]]);
    Payload::new(batch.to_archive())
}

fn forward(seq: u64, payload: Payload) -> Message {
    Message { body: Body::Forward { stream: 2, seq: Seq(seq), payload }, ..message(9, 1) }
}

/// A request with an entry for each of these batches of `origin`.
fn append(origin: u64, seqs: &[u64]) -> Message {
    let (origin, term) = (MemberId(origin), Term(2));
    let entry = |seq: &u64| {
        let body = EntryBody::Batch { origin, stream: 2, seq: Seq(*seq), payload: payload(*seq) };
        Entry { index: Index(*seq), term, at_ms: 0, seed: 0, body }
    };
    let body = Body::AppendRequest {
        prev_index: Index::ZERO,
        prev_term: term,
        commit_index: Index::ZERO,
        round: Round(0),
        entries: seqs.iter().map(entry).collect(),
    };
    Message { body, ..message(1, 9) }
}

/// Both ends of a link, without the link.
#[derive(Default)]
struct Ends {
    origin: Forwarded,
    leader: Received,
}

impl Ends {
    fn after(seqs: &[u64]) -> Self {
        let mut ends = Self::default();
        seqs.iter().for_each(|seq| ends.forward(&forward(*seq, payload(*seq))));
        ends
    }

    fn forward(&mut self, message: &Message) {
        self.origin.keep(message, 0);
        self.leader.note(message);
    }

    /// The number of payloads that the request carries, or `None` if the origin drops it.
    fn append(&mut self, sent: &Message) -> Option<usize> {
        let mut message = sent.clone();
        self.leader.suppress(&mut message);
        let payloads = encode_message(CLUSTER, message.clone()).bytes() / VALUE_BYTES;
        self.origin.restore(&mut message).then(|| {
            assert_eq!(message, *sent);
            payloads
        })
    }
}

#[test]
fn only_a_batch_that_the_recipient_has_forwarded_is_an_echo_and_only_once() {
    let mut ends = Ends::after(&[2, 3]);
    assert_eq!(ends.append(&append(5, &[2, 3])), Some(2));
    assert_eq!(ends.append(&append(9, &[1, 2, 3, 4])), Some(2));
    ends.forward(&forward(3, payload(3)));
    assert_eq!(ends.append(&append(9, &[2, 3])), Some(2));
}

#[test]
fn a_lost_or_aborted_batch_is_sent_whole() {
    assert_eq!(Ends::after(&[1, 3, 4]).append(&append(9, &[1, 2, 3, 4])), Some(2));
    let mut ends = Ends::after(&[1, 2]);
    ends.forward(&forward(1, Payload::empty()));
    assert_eq!(ends.append(&append(9, &[1, 2])), Some(1));
}

#[test]
fn an_echo_that_cannot_be_restored_is_dropped_and_then_sent_whole() {
    let losses: [fn(&mut Forwarded); 4] = [
        |origin| origin.expire(FORWARDED_KEPT_MS + 1),
        |origin| origin.keep(&forward(1, Payload::empty()), 0),
        |origin| origin.keep(&forward(1, payload(7)), 0),
        |origin| origin.keep(&Message { to: MemberId(5), ..forward(1, payload(1)) }, 0),
    ];
    for lose in losses {
        let mut ends = Ends::after(&[1]);
        lose(&mut ends.origin);
        assert_eq!([(); 2].map(|()| ends.append(&append(9, &[1]))), [None, Some(1)]);
    }
}

#[test]
fn a_link_carries_echoes() {
    for level in [Level::LOWEST, Level::HIGHEST] {
        let mut pair = Pair::up_at(level);
        pair.dialler.send(&mut pair.ring, forward(1, payload(1)));
        pair.run(|pair| pair.has(1, is_message));
        pair.acceptor.send(&mut pair.ring, append(9, &[1]));
        let connection = pair.acceptor.peers.iter().find_map(|peer| peer.consensus.open());
        assert_eq!(pair.ring.queued_bytes(connection.unwrap()) / VALUE_BYTES, 0);
        let sent = append(9, &[1]);
        pair.run(|pair| pair.has(9, |it| matches!(it, LinkEvent::Message(it) if *it == sent)));
    }
}
