use super::*;
use crate::engine::Engine;
use crate::engine::base::reply::Protocol;
use crate::engine::testing::{START_MS, check, engine, run_line};

fn with_policy(policy: &str) -> Engine {
    let mut engine = engine();
    let mut settings = engine.settings().clone();
    settings.set_all([("maxmemory-policy", policy)].into_iter()).unwrap();
    engine.set_settings(settings);
    engine
}

fn write(engine: &mut Engine, line: &str) {
    assert!(!run_line(engine, Protocol::Resp2, line).starts_with(b"-"), "{line}");
}

/// Runs a read on this node only, and returns its reports.
fn read(engine: &mut Engine, line: &str) -> Vec<UsageReport> {
    engine.keyspace.set_local_reads(true);
    write(engine, line);
    engine.keyspace.set_local_reads(false);
    let reports = engine.keyspace.usage_reports().to_vec();
    assert_eq!(engine.keyspace.clear_usage_reports(), 0);
    reports
}

fn counter(engine: &Engine, key: &str) -> u64 {
    let keyspace = &engine.keyspace;
    keyspace.use_counter(keyspace.peek(0, key.as_bytes()).unwrap()).unwrap()
}

#[test]
fn only_local_reads_that_change_the_bits_are_reported() {
    for (policy, expected) in [("allkeys-lru", 2), ("noeviction", 0)] {
        let mut node = with_policy(policy);
        write(&mut node, "MSET a 1 b 2 c 3");
        assert!(read(&mut node, "GET a").is_empty(), "written in the same second");
        node.keyspace.move_usage_clock(START_MS + 5000);
        write(&mut node, "GETEX c");
        assert!(read(&mut node, "EXISTS a b").is_empty());
        assert_eq!(read(&mut node, "MGET a b a missing").len(), expected);
        assert!(read(&mut node, "MGET a b").is_empty());
    }
}

#[test]
fn a_report_reaches_exactly_its_key() {
    let [mut reader, mut other] = ["allkeys-lru"; 2].map(with_policy);
    let mut reports = Vec::new();
    for node in [&mut reader, &mut other] {
        (0..5000).for_each(|key| write(node, &format!("SET {key} v")));
        node.keyspace.move_usage_clock(START_MS + 9000);
    }
    for key in (0..5000).step_by(2) {
        reports.extend(read(&mut reader, &format!("GET {key}")));
    }
    let digest = other.digest();
    other.keyspace.merge_usage(&reports);
    for key in 0..5000 {
        let idle = if key % 2 == 0 { ":0\r\n" } else { ":9\r\n" };
        check(&mut other, &format!("OBJECT IDLETIME {key}"), idle);
    }
    assert_eq!(other.digest(), digest);
    assert!(other.keyspace.usage_reports().is_empty(), "reports are not forwarded");
    other.keyspace.merge_usage(&[[0xff; 12], [0; 12], encode(1, other.keyspace.hash(b"1"), 0)]);
    check(&mut other, "OBJECT IDLETIME 1", ":9\r\n");
}

#[test]
fn a_report_from_a_clock_that_is_ahead_does_not_look_ancient() {
    for (policy, line, expected) in
        [("allkeys-lru", "OBJECT IDLETIME k", ":0\r\n"), ("allkeys-lfu", "OBJECT FREQ k", ":6\r\n")]
    {
        let [mut reader, mut other] = [policy; 2].map(with_policy);
        reader.keyspace.move_usage_clock(START_MS + 60_000);
        write(&mut reader, "SET k v");
        write(&mut other, "SET k v");
        reader.keyspace.move_usage_clock(START_MS + 61_000);
        other.keyspace.merge_usage(&read(&mut reader, "GET k"));
        check(&mut other, line, expected);
    }
}

#[test]
fn late_and_duplicate_reports_leave_a_counter_unchanged() {
    let [mut reader, mut other] = ["allkeys-lfu"; 2].map(with_policy);
    write(&mut reader, "SET k v");
    write(&mut other, "SET k v");
    let reports: Vec<_> = (0..1000).flat_map(|_| read(&mut reader, "GET k")).collect();
    assert!((5..50).contains(&reports.len()), "{}", reports.len());
    other.keyspace.merge_usage(&reports);
    other.keyspace.merge_usage(&reports[..reports.len() / 2]);
    assert_eq!(counter(&other, "k"), counter(&reader, "k"));
}

/// The mean LFU counter of keys that were each written 90 times and read 30 times, with the reads
/// spread over `count` nodes.
fn mean_counter(count: usize) -> f64 {
    const KEYS: usize = 300;
    let mut nodes: Vec<_> = (0..count).map(|_| with_policy("allkeys-lfu")).collect();
    for step in 0..90 * KEYS {
        let (round, key) = (step / KEYS, (step % KEYS).to_string());
        for node in &mut nodes {
            node.begin_entry(2 + step as u64, START_MS);
            write(node, &format!("SET {key} v"));
        }
        if round % 3 == 2 {
            let reports = read(&mut nodes[(round / 3 + step) % count], &format!("GET {key}"));
            nodes.iter().for_each(|node| node.keyspace.merge_usage(&reports));
        }
    }
    let counters = |node| (0..KEYS).map(|key| counter(node, &key.to_string())).collect::<Vec<_>>();
    assert!(nodes.iter().all(|node| counters(node) == counters(&nodes[0])));
    counters(&nodes[0]).iter().sum::<u64>() as f64 / KEYS as f64
}

#[test]
fn merging_does_not_inflate_counters() {
    let (alone, shared) = (mean_counter(1), mean_counter(3));
    assert!((alone - shared).abs() < 0.3, "{alone} on one node, {shared} on three");
}

#[test]
fn pending_reports_are_bounded() {
    let mut node = with_policy("allkeys-lru");
    node.keyspace.set_local_reads(true);
    (0..PENDING_MAX + 7).for_each(|_| node.keyspace.report_usage(0, b"k", (1, 2)));
    assert_eq!(node.keyspace.usage_reports().len(), PENDING_MAX);
    assert_eq!(node.keyspace.clear_usage_reports(), 7);
}
