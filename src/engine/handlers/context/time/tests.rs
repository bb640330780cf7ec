use crate::engine::Engine;
use crate::engine::base::reply::Protocol;
use crate::engine::testing::{START_MS, advance, check, engine, run_line};
use crate::numbers::MemberId;

/// The microseconds since the start that a script sees in its second call of TIME.
fn time(engine: &mut Engine, command: &str) -> u64 {
    let script = "redis.call('TIME') local t = redis.call('TIME') return t[1] * 1e6 + t[2]";
    let reply = run_line(engine, Protocol::Resp2, &format!("{command} \"{script}\" 0"));
    str::from_utf8(&reply[1..]).unwrap().trim().parse::<u64>().unwrap() - START_MS * 1000
}

fn begin_batch(engine: &mut Engine, after_ms: u64, micros: u16) {
    advance(engine, after_ms);
    engine.begin_batch_at(MemberId(1), micros);
}

#[test]
fn time_increases_within_and_across_entries() {
    let mut engine = engine();
    begin_batch(&mut engine, 0, 300);
    (300..1500).for_each(|expected| assert_eq!(time(&mut engine, "EVAL"), expected));
    begin_batch(&mut engine, 0, 0);
    assert_eq!(time(&mut engine, "EVAL"), 1500);
    for expected in [1501, 2007] {
        begin_batch(&mut engine, 1, 7);
        assert_eq!(time(&mut engine, "EVAL"), expected);
    }
}

#[test]
fn reads_see_increasing_times_without_changing_the_state() {
    let mut engine = engine();
    engine.script_clock.wall_clock = Some(|| START_MS * 1000 + 500);
    begin_batch(&mut engine, 0, 10);
    assert_eq!(time(&mut engine, "EVAL"), 10);
    let digest = engine.digest();
    engine.keyspace.set_local_reads(true);
    assert_eq!([(); 2].map(|()| time(&mut engine, "EVAL_RO")), [11, 12]);
    engine.keyspace.set_local_reads(false);
    engine.end_batch();
    assert_eq!([(); 2].map(|()| time(&mut engine, "EVAL_RO")), [500, 501]);
    assert_eq!(engine.digest(), digest);
    begin_batch(&mut engine, 0, 10);
    assert_eq!(time(&mut engine, "EVAL"), 11, "the other nodes know nothing of the reads");
}

#[test]
fn only_scripts_that_may_diverge_advance_the_time_without_reading_it() {
    for (line, expected) in [
        ("EVAL return 0", 0),
        ("EVAL_RO return 0", 1),
        ("EVAL redis.call('OBJECT','IDLETIME','k') 0", 1),
    ] {
        let mut engine = engine();
        begin_batch(&mut engine, 0, 0);
        check(&mut engine, line, "$-1\r\n");
        assert_eq!(time(&mut engine, "EVAL"), expected, "{line}");
    }
}
