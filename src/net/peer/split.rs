//! Splits large append requests into frames of about one batch.
//!
//! A follower allocates one buffer per frame. Frames of up to megabytes would come from many size
//! classes of the allocator, and keep touching memory that is not resident. Small frames reuse the
//! same few blocks, and are still in the CPU cache when their checksums are verified. An entry with
//! a large value also gets a buffer of its own, which the stored value can then share.
//!
//! Consensus is not affected, because the leader could have built the smaller requests itself.

use std::mem;

use crate::base::shared_bytes::STORED_IN_PLACE_LEN_MIN;
use crate::raft::message::{Body, Message};
use crate::raft::types::Entry;

/// Entries share a frame only up to this size, so that a large value has one to itself.
const MERGED_BYTES_MAX: usize = STORED_IN_PLACE_LEN_MIN;

/// A new frame is not worth it for less than this, such as the empty entry before a large one.
const FRAME_BYTES_MIN: usize = 1 << 10;

/// Passes a message to `send`, whole or as consecutive parts.
pub(super) fn split(mut message: Message, mut send: impl FnMut(Message)) {
    let Message { from, to, term, .. } = message;
    if let Body::AppendRequest { prev_index, prev_term, commit_index, round, entries } =
        &mut message.body
        && entries.iter().map(Entry::bytes).sum::<usize>() > MERGED_BYTES_MAX
    {
        let mut bytes = 0;
        for entry in mem::take(entries) {
            if bytes >= FRAME_BYTES_MIN
                && bytes + entry.bytes() > MERGED_BYTES_MAX
                && let Some(last) = entries.last()
            {
                let body = Body::AppendRequest {
                    prev_index: mem::replace(prev_index, last.index),
                    prev_term: mem::replace(prev_term, last.term),
                    commit_index: *commit_index,
                    round: *round,
                    entries: mem::take(entries),
                };
                send(Message { from, to, term, body });
                bytes = 0;
            }
            bytes += entry.bytes();
            entries.push(entry);
        }
    }
    send(message);
}

#[test]
fn the_parts_of_a_request_continue_each_other() {
    use crate::numbers::{Index, MemberId, Round, Seq, Term};
    use crate::raft::types::{EntryBody, Payload};

    // Entry 0 precedes the request.
    let kibibytes = [0, 0, 40, 15, 15, 15, 200, 0, 0];
    let entry = |at: usize| {
        let mut buffer = rkyv::util::AlignedVec::new();
        buffer.resize(kibibytes[at] << 10, 0);
        let (number, payload) = (at as u64, Payload::new(buffer));
        let body = EntryBody::Batch { origin: MemberId(1), stream: 0, seq: Seq(number), payload };
        Entry { index: Index(10 + number), term: Term(number), at_ms: 0, seed: 0, body }
    };
    let request = |(after, through): (usize, usize)| {
        let body = Body::AppendRequest {
            prev_index: entry(after).index,
            prev_term: entry(after).term,
            commit_index: Index(12),
            round: Round(3),
            entries: (after + 1..=through).map(entry).collect(),
        };
        Message { from: MemberId(1), to: MemberId(2), term: Term(9), body }
    };
    let mut parts = Vec::new();
    for whole in [(0, 8), (8, 8)] {
        split(request(whole), |part| parts.push(part));
    }
    assert_eq!(parts, [(0, 2), (2, 4), (4, 5), (5, 6), (6, 8), (8, 8)].map(request));
}
