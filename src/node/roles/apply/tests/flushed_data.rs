//! How long a node keeps the tables of flushed databases.

use super::*;
use crate::engine::base::settings::DatabaseSetting;
use crate::engine::export::rdb::FileWriter;
use crate::engine::testing::words;
use crate::node::memory::Bound;

/// A node of 256 MiB. The process may grow by 32 MiB for flushed tables.
fn start() -> Bench {
    Bench::with_ledger(Ledger::with_gauge(256 << 20, || 64 << 20))
}

impl Bench {
    fn run_in(&mut self, database: u8, lines: &[&str]) {
        let mut batch = Batch::default();
        for argv in lines.iter().map(|line| words(line)) {
            let arguments = Vec::from_iter(argv[1..].iter().map(Vec::as_slice));
            batch.push(lookup(&argv[0]).unwrap(), database, &arguments);
        }
        self.send(theirs(self.role.machine.applied_index().0 + 1, &batch));
    }

    /// Adds a key of this many MiB.
    fn grow(&mut self, database: u8, megabytes: usize) {
        let (index, mut batch) = (self.role.machine.applied_index().0 + 1, Batch::default());
        let (key, value) = (index.to_string(), vec![1; (megabytes << 20) - 100]);
        batch.push(id("set"), database, &[key.as_bytes(), &value]);
        self.send(theirs(index, &batch));
    }

    /// The database and key count of each table after this many more minutes, newest first.
    fn tables_after(&mut self, minutes: u64) -> Vec<(u8, usize)> {
        let monotonic_ms = self.role.gate.now_ms + 1 + minutes * 60_000;
        self.role.set_now(Now { monotonic_ms, unix_ms: 0 });
        let all = self.role.shared.ledger.flushed.list();
        all.iter().map(|it| (it.facts.database, it.facts.counts.keys)).collect()
    }
}

#[test]
fn each_flush_is_kept_for_its_own_hour_unless_snapshots_are_off() {
    let mut bench = start();
    bench.run_in(1, &["SET page 1", "FLUSHDB"]);
    assert_eq!(bench.tables_after(0), [(1, 1)]);
    assert_eq!(bench.tables_after(48), [(1, 1)]);
    bench.run_in(0, &["MSET a 1 b 1", "FLUSHALL", "SET c 1", "FLUSHALL"]);
    bench.run_in(0, &["FLUSHALL"]);
    assert_eq!(bench.tables_after(0), [(0, 2), (1, 1)]);
    let kinds =
        Vec::from_iter(bench.role.shared.ledger.flushed.list().iter().map(|it| it.kind().name()));
    assert_eq!(kinds, ["flushall", "flushdb"]);
    assert_eq!(bench.tables_after(59), [(0, 2)]);
    assert_eq!(bench.tables_after(1), []);

    bench.role.settings.shared().set_all(&[("raft.snapshot-interval", "0")]).unwrap();
    bench.run_in(0, &["SET a 1", "FLUSHALL"]);
    assert_eq!(bench.tables_after(0), []);
}

#[test]
fn repeated_flushes_do_not_displace_a_larger_one() {
    let mut bench = start();
    bench.run_in(0, &["MSET a 1 b 1", "FLUSHALL"]);
    (0..10).for_each(|_| bench.run_in(0, &["SET a 1", "FLUSHALL"]));
    assert_eq!(bench.tables_after(0), [(0, 1), (0, 1), (0, 1), (0, 2)]);
}

#[test]
fn new_data_soon_takes_their_place_starting_with_a_cache() {
    let mut bench = start();
    bench.grow(0, 8);
    bench.run_in(0, &["FLUSHDB"]);
    bench.grow(2, 28);
    assert_eq!(bench.tables_after(0), [(0, 1)]);
    bench.grow(2, 8);
    assert_eq!(bench.tables_after(0), [], "the process has grown by an eighth of its limit");

    let mut bench = start();
    bench.run_in(0, &[]);
    let mut settings = bench.role.machine.engine.settings.clone();
    let protected = DatabaseSetting::find("noeviction-databases").unwrap();
    settings.database_rules.set(protected, "0").unwrap();
    bench.role.machine.engine.set_level(Level::HIGHEST);
    bench.role.machine.engine.set_settings(settings);
    for setting in ["maxmemory 32mb", "maxmemory-policy allkeys-lru"] {
        bench.run_in(0, &[&format!("RAFT.SETTING SET {setting}")]);
    }
    (0..2).for_each(|database| bench.grow(database, 15));
    bench.run_in(0, &["FLUSHALL"]);
    bench.grow(1, 3);
    assert_eq!(bench.tables_after(0), [(1, 1), (0, 1)]);
    bench.grow(1, 3);
    assert_eq!(bench.tables_after(0), [(0, 1)], "maxmemory is exceeded by a sixteenth");
    assert_eq!(bench.role.shared.ledger.flushed.list()[0].tables, 2);
}

#[test]
fn a_large_allocation_frees_them_and_aborts_their_download() {
    let mut bench = start();
    bench.grow(0, 1);
    bench.run_in(0, &["FLUSHALL"]);
    let shared = Arc::clone(&bench.role.shared);
    let flush = shared.ledger.flushed.open(2).unwrap();
    let mut writer = FileWriter::of_flush(&mut bench.role.machine.engine, flush);
    assert!(shared.ledger.make_room(100 << 20, Bound::Limit));
    assert_eq!(bench.tables_after(0), [(0, 1)]);
    assert!(shared.ledger.make_room(150 << 20, Bound::Limit));
    assert_eq!(bench.tables_after(0), []);
    assert!(!shared.ledger.flushed.free_some(), "they were freed at once");
    let keyspace = &mut bench.role.machine.engine.keyspace;
    assert!((0..9).all(|_| writer.next_piece(keyspace, 4096).is_some()) && writer.is_aborted());
}
