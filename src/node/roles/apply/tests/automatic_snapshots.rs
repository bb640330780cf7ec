//! The periodic snapshot without a configured interval, on a clock of minutes.

use std::time::Duration;

use super::*;
use crate::node::memory::Bound;
use crate::node::shared::status::state::NodeState;

/// A node of 256 MiB that has taken a snapshot of entry 1 in minute 3.
fn start() -> Bench {
    let mut bench = Bench::with_ledger(Ledger::with_gauge(256 << 20, || 64 << 20));
    bench.role.shared.lifecycle.set_state(NodeState::Up);
    bench.role.shared.ledger.kept_snapshot.lock().is_automatic = true;
    bench.send(writes(1, 10, b"v"));
    assert_eq!([2, 3].map(|minute| bench.kept_at(minute)), [None, Some(1)]);
    bench
}

fn flush(index: u64, database: u8) -> ToApply {
    let mut batch = Batch::default();
    batch.push(id("flushdb"), database, &[]);
    theirs(index, &batch)
}

impl Bench {
    /// The index of the snapshot.
    fn kept_at(&mut self, minute: u64) -> Option<u64> {
        self.role.set_now(Now { monotonic_ms: minute * 60_000, unix_ms: 0 });
        self.settle();
        let store = self.role.shared.ledger.kept_snapshot.lock();
        assert_eq!(store.skipped, 0);
        store.complete.as_ref().map(|it| it.index.0)
    }
}

#[test]
fn a_flush_does_not_stop_it() {
    let mut bench = start();
    bench.send(flush(2, 0));
    bench.send(writes(3, 20, b"new"));
    assert!(bench.role.shared.ledger.flushed.is_flushed_after(0, 1));
    assert_eq!(bench.kept_at(20), Some(3));
}

#[test]
fn it_takes_a_hundredth_of_the_time() {
    let mut bench = start();
    bench.role.background.periodic.record_piece(Duration::from_secs(60));
    bench.send(writes(2, 10, b"new"));
    assert_eq!([102, 120].map(|minute| bench.kept_at(minute)), [Some(1), Some(2)]);
}

#[test]
fn it_is_kept_only_for_data_of_up_to_an_eighth_of_the_limit() {
    let mut bench = start();
    bench.send(writes(2, 24, &vec![1; 1 << 20]));
    assert_eq!(bench.kept_at(20), Some(2));
    bench.send(writes(3, 33, &vec![1; 1 << 20]));
    assert_eq!(bench.kept_at(1000), None);
}

#[test]
fn it_is_freed_for_a_large_allocation_but_not_for_optional_work() {
    let mut bench = start();
    let ledger = Arc::clone(&bench.role.shared.ledger);
    assert!(ledger.make_room(10 << 20, Bound::Limit));
    assert!(ledger.make_room(100 << 20, Bound::Pool(Pool::Replication)));
    assert_eq!(bench.kept_at(4), Some(1));
    assert!(ledger.make_room(100 << 20, Bound::Limit));
    assert_eq!((bench.kept_at(5), ledger.used(Pool::Replication)), (None, 0));
}
