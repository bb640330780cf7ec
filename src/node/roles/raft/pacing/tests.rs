use rkyv::util::AlignedVec;

use super::join::bytes_to_go;
use super::pacer::{CAUGHT_UP_BYTES, STUCK_MS};
use super::*;
use crate::base::attachment::{Attachment, AttachmentId};
use crate::base::limits::TICK_MS;
use crate::net::ring::Connection;
use crate::node::shared::mail::ClientHandle;
use crate::node::shared::status::transfers::Transfer;

const MB: usize = 1 << 20;
const SNAPSHOT: usize = 800 * MB;

/// Bytes per tick.
const LINK: usize = MB / 4;

fn memory(room: usize) -> Memory {
    Memory { room, headroom: room, floor: 0 }
}

fn start() -> Transfer {
    Transfer { left: SNAPSHOT, room: usize::MAX, ..Transfer::default() }
}

#[derive(Debug, Default)]
struct Outcome {
    ticks: usize,
    written: usize,
    waits: usize,
    peak: usize,
}

/// Runs a join, while a client offers values of `size` at `percent` of the link. Each write during
/// the snapshot copies `copied` bytes, which are sent first.
fn join(room: usize, size: usize, percent: usize, copied: usize) -> Outcome {
    let (mut pacer, mut it, mut outcome) = (Pacer::default(), start(), Outcome::default());
    let (rate, mut offered) = (LINK * percent / 100, 0);
    while it.left > 0 || it.backlog >= CAUGHT_UP_BYTES {
        it.changes = (it.left == 0).then_some(outcome.written);
        let free = memory(room.saturating_sub(it.backlog + it.copies));
        let allowance = pacer.tick(it, free, TICK_MS).unwrap();
        offered = offered.min(size) + rate;
        let count =
            (offered / size).min(allowance.bytes.div_ceil(size)).min(allowance.bytes_max / size);
        offered -= count * size;
        it.backlog += count * size;
        it.copies = (it.copies + count * copied).min(it.left);
        outcome.written += count * size;
        outcome.waits += usize::from(offered >= size);
        outcome.peak = outcome.peak.max(it.backlog + it.copies);
        outcome.ticks += 1;
        assert!(outcome.ticks < 3 * SNAPSHOT / LINK, "{it:?}");
        let source = if it.left > 0 { &mut it.left } else { &mut it.backlog };
        let sent = LINK.min(*source);
        *source -= sent;
        it.delivered += sent;
        it.copies = it.copies.saturating_sub(sent);
    }
    outcome
}

#[test]
fn a_join_ends_within_its_room_for_any_size_and_rate() {
    for size in [100, 4000, MB, 3 * MB, 60 * MB, 200 * MB] {
        for (percent, copied) in [(40, 0), (150, size / 2), (5000, 0)] {
            let outcome = join(100 * MB, size, percent, copied);
            assert!(outcome.peak <= 100 * MB + copied, "{size}, {percent}: {outcome:?}");
            assert!(outcome.ticks * LINK <= SNAPSHOT + 220 * MB + 2 * size, "{size}: {outcome:?}");
        }
    }
}

#[test]
fn small_writes_that_cause_large_copies_are_paced() {
    for (size, percent, copied) in [(100, 10, 16 << 10), (2000, 5000, 256 << 10)] {
        let outcome = join(100 * MB, size, percent, copied);
        assert!(outcome.waits > 0 && outcome.peak <= 100 * MB, "{outcome:?}");
    }
}

#[test]
fn writers_get_all_of_the_room() {
    for size in [4000, MB, 3 * MB] {
        let Outcome { ticks, written, peak, .. } = join(SNAPSHOT / 6, size, 40, 0);
        assert!(peak > SNAPSHOT / 6 - 4 * MB && written > ticks * LINK / 5, "{peak}, {written}");
    }
}

#[test]
fn writes_that_fit_never_wait() {
    for size in [100, 4000, MB, 3 * MB] {
        assert_eq!(join(100 * MB, size, 12, 0).waits, 0, "{size}");
        assert_eq!(join(SNAPSHOT / 2, size, 45, size).waits, 0, "{size}");
    }
}

#[test]
fn debt_holds_small_batches_only_if_copies_have_caused_it() {
    for (backlog, copies) in [(60 * MB, 0), (100 * MB, 0), (0, 60 * MB)] {
        let mut pacer = Pacer::default();
        pacer.tick(start(), memory(100 * MB), TICK_MS);
        let later = Transfer { delivered: LINK, backlog, copies, ..start() };
        let free = Memory { room: 100 * MB - backlog - copies, ..memory(40 * MB) };
        let allowance = pacer.tick(later, free, TICK_MS).unwrap();
        assert_eq!((allowance.bytes, allowance.small_bytes > 0), (0, copies == 0));
    }
}

#[test]
fn a_receiver_that_stops_or_trickles_is_stuck_until_it_recovers() {
    for (per_tick, next_item, is_stuck) in
        [(0, 0, true), (1000, 0, true), (5000, 0, false), (0, 50 * MB, false)]
    {
        let (mut pacer, mut transfer) = (Pacer::default(), Transfer { next_item, ..start() });
        let mut tick = |bytes| {
            transfer.delivered += bytes;
            pacer.tick(transfer, memory(100 * MB), TICK_MS)
        };
        let stuck_at = (0..1000).find(|_| tick(per_tick).is_none());
        assert_eq!(stuck_at, is_stuck.then_some(STUCK_MS / TICK_MS), "{per_tick}");
        assert!(tick(MB).unwrap().bytes > 0);
    }
}

#[test]
fn the_estimate_includes_the_writes_to_come() {
    let transfer = Transfer { delivered: 400, left: 800, backlog: 100, ..start() };
    assert_eq!([1000, 50].map(|room| bytes_to_go(&transfer, 100, room)), [1200, 1000]);
}

#[test]
fn large_writes_start_in_order_as_credit_and_memory_allow() {
    let client = |stream| ClientHandle { stream, connection: Connection::NONE };
    let mut writes = LargeWrites::default();
    let mut values: Vec<_> = (0..)
        .zip([900, 100, 100, 100])
        .map(|(number, bytes)| {
            let mut buffer = AlignedVec::new();
            buffer.resize(bytes, 0);
            let value = [Attachment { id: AttachmentId(0), buffer: buffer.into() }];
            writes.push(client(number), &value);
            value
        })
        .collect();
    let started = |writes: &mut LargeWrites, bytes: Option<usize>, now_ms| {
        writes.allowance = bytes.map(|bytes| Allowance { bytes, small_bytes: 0, bytes_max: 1000 });
        let mut all = Vec::new();
        writes
            .release(usize::MAX, now_ms, |client, values| all.push((client.stream, values.len())));
        all
    };
    assert_eq!(started(&mut writes, Some(0), 0), []);
    assert_eq!(started(&mut writes, Some(1), 0), [(1, 1)]);
    assert!(writes.on_pre_replicated(client(1), false, 1000));
    assert_eq!(started(&mut writes, Some(1), 1000), []);
    assert_eq!(started(&mut writes, Some(1), 1100), [(2, 1)]);
    values.pop();
    assert_eq!(started(&mut writes, Some(0), 1100), [(3, 0)], "its client has disconnected");
    assert_eq!(started(&mut writes, None, 1100), [(0, 1)]);
}

#[test]
fn large_writes_share_a_window_and_are_offered_again_until_their_timeout() {
    let client = |stream| ClientHandle { stream, connection: Connection::NONE };
    let mut writes = LargeWrites::default();
    let values = [0, 1, 2, 3].map(|number| {
        let mut buffer = AlignedVec::new();
        buffer.resize(100, 0);
        let value = [Attachment { id: AttachmentId(number.into()), buffer: buffer.into() }];
        writes.push(client(number), &value);
        value
    });
    let started = |writes: &mut LargeWrites, now_ms| {
        let mut all = Vec::new();
        writes.release(150, now_ms, |client, _| all.push(client.stream));
        all
    };
    assert_eq!(started(&mut writes, 0), [0, 1]);
    assert!([0, 1].iter().all(|it| writes.on_pre_replicated(client(*it), false, 0)));
    assert!(started(&mut writes, 999).is_empty());
    assert!(writes.on_submitted(&values[0]));
    assert_eq!(started(&mut writes, 999), [2]);
    assert_eq!(started(&mut writes, 1000), [3], "the second waits for something else");
    for now_ms in (1000..5000).step_by(400) {
        assert!(!writes.on_pre_replicated(client(2), true, now_ms));
        assert_eq!(started(&mut writes, now_ms + 400), [2]);
    }
    assert!(writes.on_pre_replicated(client(2), true, 5000));
    assert!(started(&mut writes, 9000).is_empty());
}
