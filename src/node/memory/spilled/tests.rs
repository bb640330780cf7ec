use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use super::Ledger;
use crate::base::resp;
use crate::engine::Engine;
use crate::engine::base::pools::Pool;
use crate::engine::base::reply::Reply;
use crate::engine::state::sessions::receipts::{Allowance, History, Spill, copy_of};
use crate::engine::testing::engine;
use crate::level::Level;
use crate::node::memory::Bound;
use crate::numbers::Index;
use crate::snapshot::{Reader, WriteProgress, Writer};

const MIB: usize = 1 << 20;

fn charged(ledger: &Ledger) -> u64 {
    Pool::ALL.iter().map(|it| ledger.used(*it) as u64).sum()
}

#[test]
fn receipts_take_free_memory_and_the_oldest_give_it_back() {
    static LEDGER: LazyLock<Arc<Ledger>> =
        LazyLock::new(|| Ledger::with_gauge(256 << 20, || charged(&LEDGER)));
    let spill = |len| LEDGER.spill(len, &mut || vec![0; len]);
    let mut data = LEDGER.charge(Pool::State);
    data.set(100 * MIB);
    let all = [(); 12].map(|()| spill(10 * MIB).unwrap());
    let first_kept = || all.iter().take_while(|it| it.get().is_none()).count();
    assert_eq!(first_kept(), 2);
    // Neither an oversized one nor a request that fits displaces any.
    assert!(spill(120 * MIB).is_none() && LEDGER.make_room(20 * MIB, Bound::Limit));
    assert_eq!(first_kept(), 2);
    assert!(LEDGER.make_room(50 * MIB, Bound::Limit));
    assert_eq!(first_kept(), 7);
    // They keep their share of the pool, except from a request that would fit without them.
    data.set(200 * MIB);
    LEDGER.receipts.give_way(&LEDGER, 0);
    assert!(!LEDGER.make_room(50 * MIB, Bound::Limit));
    assert_eq!(first_kept(), 11);
    assert!(LEDGER.make_room(40 * MIB, Bound::Limit));
    assert_eq!(first_kept(), 12);
    data.set(240 * MIB);
    drop(spill(MIB).unwrap());
    assert_eq!(LEDGER.used(Pool::Replication), 0);
}

#[test]
fn receipts_of_megabytes_displace_only_each_other() {
    static LEDGER: LazyLock<Arc<Ledger>> =
        LazyLock::new(|| Ledger::with_gauge(256 << 20, || charged(&LEDGER)));
    let spill = |len| LEDGER.spill(len, &mut || vec![0; len]);
    let mut data = LEDGER.charge(Pool::State);
    data.set(180 * MIB);
    let job = spill(100_000).unwrap();
    let large = [(); 20].map(|()| spill(4 * MIB).unwrap());
    assert_eq!([&job, &large[0], &large[19]].map(|it| it.get().is_some()), [true, false, true]);
    // Once only small ones are left, a large one is not kept.
    let jobs = [(); 600].map(|()| spill(100_000).unwrap());
    let kept = || jobs.iter().filter(|it| it.get().is_some()).count();
    let before = kept();
    assert!(large[19].get().is_none() && spill(4 * MIB).is_none() && kept() == before);
}

#[test]
fn an_arriving_receipt_is_charged_at_once_and_readable_when_complete() {
    let ledger = Ledger::with_gauge(256 << 20, || 0);
    let receipt = ledger.spill(MIB, &mut Vec::new).unwrap();
    receipt.append(&vec![0; MIB - 1]);
    receipt.append(b"too long");
    assert!(receipt.get().is_none() && ledger.used(Pool::Replication) > MIB);
    receipt.append(b"!");
    assert_eq!(receipt.get().map(|it| (it.len(), it[MIB - 1])), Some((MIB, b'!')));
}

#[test]
fn no_request_takes_the_last_receipts() {
    static LEDGER: LazyLock<Arc<Ledger>> =
        LazyLock::new(|| Ledger::with_gauge(256 << 20, || charged(&LEDGER)));
    let job = LEDGER.spill(MIB, &mut || vec![0; MIB]).unwrap();
    let free = LEDGER.pools().disconnect_above() as usize;
    assert!(!LEDGER.make_room(free - MIB / 2, Bound::Limit) && job.get().is_some());
}

const SPILL: Spill = |len, build| Ledger::with_gauge(256 << 20, || 0).spill(len, build);

/// Gives sessions 0 and 1 three spilled receipts, of which the second is the largest, and one more.
fn engine_with_receipts() -> Engine {
    let (mut engine, allowance) = (engine(), Allowance { bytes_max: 4096, spill: SPILL });
    for (number, len) in (1..).zip([100_000, 500_000, 100_000, 1]) {
        for name in 0..2 {
            let reply = format!("+{}\r\n", (name + number).to_string().repeat(len));
            let receipts = &mut engine.sharding.sessions.receipts;
            receipts.add((name, number), copy_of(reply.as_bytes()), false, allowance);
        }
    }
    engine
}

fn replies_in(engine: &Engine, name: u64) -> BTreeMap<u64, Vec<u8>> {
    let mut reply = Reply::default();
    engine.sharding.sessions.receipts.write_history(name, 9, &mut reply);
    History::decode(resp::next(&mut &reply.buffer[..]).unwrap().1).unwrap().replies
}

/// Copies an engine with a snapshot, and calls `meanwhile` after each piece.
fn transfer(engine: &mut Engine, spill: Spill, mut meanwhile: impl FnMut(&mut Engine)) -> Engine {
    let index = Index(engine.keyspace.entry_index());
    let (mut writer, mut reader) = (Writer::begin_for_member(engine, index), Reader::new(spill));
    while writer.write_some(engine, 100_000) == WriteProgress::Writing {
        meanwhile(engine);
    }
    writer.take_chunks().iter().for_each(|it| _ = reader.read(it.as_slice()).unwrap());
    reader.finish().unwrap().engine
}

#[test]
fn a_snapshot_has_the_receipts_that_both_nodes_keep() {
    let tight: Spill = |len, build| SPILL(len, build).filter(|_| len < 200_000);
    let all = [1, 2, 3, 4];
    // The receiver lacks memory, or the sender frees a session's receipts after some pieces.
    for (spill, pieces, kept) in [
        (SPILL, usize::MAX, [&all[..], &all]),
        (tight, usize::MAX, [&all[2..], &all[2..]]),
        (SPILL, 2, [&all[2..], &all]),
    ] {
        let (mut sender, mut written) = (engine_with_receipts(), 0);
        let receiver = transfer(&mut sender, spill, |it| {
            written += 1;
            if written == pieces {
                it.sharding.sessions.receipts.remove(0);
            }
        });
        for (name, kept) in (0..).zip(kept) {
            let mut expected = replies_in(&engine_with_receipts(), name);
            expected.retain(|number, _| kept.contains(number));
            assert_eq!(expected.len(), kept.len());
            assert!(replies_in(&receiver, name) == expected, "{kept:?}");
        }
    }
}

#[test]
fn no_receipts_are_sent_to_the_previous_version() {
    let mut sender = engine_with_receipts();
    sender.set_level(Level::LOWEST);
    assert_eq!(transfer(&mut sender, SPILL, |_| {}).sharding.sessions.receipts.bytes(), 0);
}
