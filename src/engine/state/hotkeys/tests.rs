use super::*;
use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::batch::Batch;
use crate::engine::command::lookup;
use crate::engine::state::timing::Thresholds;
use crate::engine::testing::{advance, check, check_all, engine, words};

fn timed_engine() -> Engine {
    let mut engine = engine();
    engine.set_stopwatch(|| 0);
    advance(&mut engine, 1);
    engine
}

/// Runs one pass, `later_ms` after the last entry.
fn run(engine: &mut Engine, is_own: bool, later_ms: u64, lines: &[&str]) {
    let mut batch = Batch::default();
    for line in lines {
        let words = words(line);
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        batch.push(lookup(words[0]).unwrap(), 0, &words[1..]);
    }
    let (mut commands, now_ms) = (batch.commands(), engine.keyspace.clock_ms() + later_ms);
    let (mut reply, mut random) = (Reply::default(), Random::new(1));
    engine.begin_timing(is_own, Thresholds::NONE);
    while engine.run_next(&mut commands, &mut reply, now_ms, &mut random).is_some() {}
    engine.end_timing();
}

fn report(engine: &mut Engine) -> Report {
    check(engine, "RAFT.HOTKEYS COLLECT", "+OK\r\n");
    let (session, tracker) = engine.hotkeys();
    tracker.take_report(session.unwrap(), 1).unwrap()
}

fn by_bytes(report: &Report) -> String {
    let keys = report.keys[1].iter();
    keys.map(|(key, bytes)| format!("{}={bytes} ", String::from_utf8_lossy(key))).collect()
}

#[test]
fn a_node_counts_its_own_commands_between_start_and_stop() {
    let mut engine = timed_engine();
    let start = "HOTKEYS START METRICS 1 NET";
    run(&mut engine, true, 0, &["GET early", start, "GET a", "GET nokey", "MSET a 1 bb 2"]);
    run(&mut engine, false, 0, &["SET other v"]);
    run(&mut engine, true, 0, &["HOTKEYS STOP", "GET late"]);
    let report = report(&mut engine);
    assert_eq!(by_bytes(&report), "a=49 nokey=29 bb=24 ");
    assert!(report.keys[0].is_empty() && report.totals.sampled[1] == 102);
    let arguments = report.to_arguments();
    let arguments: Vec<&[u8]> = arguments.iter().map(Vec::as_slice).collect();
    assert_eq!(Report::from_arguments(&arguments), Some(report));
    run(&mut engine, true, 0, &[start, "GET b"]);
    assert_eq!(by_bytes(&self::report(&mut engine)), "b=25 ");
}

#[test]
fn duration_slots_and_sampling_limit_what_is_counted() {
    let mut engine = timed_engine();
    let start = format!("HOTKEYS START METRICS 1 NET DURATION 1 SLOTS 1 {}", key_slot(b"a"));
    run(&mut engine, true, 0, &[&start]);
    run(&mut engine, true, 999, &["GET a", "GET b"]);
    run(&mut engine, true, 1000, &["GET a"]);
    assert_eq!(by_bytes(&report(&mut engine)), "a=25 ");
    let (session, tracker) = engine.hotkeys();
    assert!(!tracker.is_counting(session, 0));
    advance(&mut engine, 1000);
    run(&mut engine, true, 0, &["HOTKEYS START METRICS 1 NET SAMPLE 10"]);
    run(&mut engine, true, 0, &["GET a"; 5000]);
    let Totals { selected, sampled, .. } = report(&mut engine).totals;
    assert!(selected[1] == 5000 * 25 && (400..600).contains(&(sampled[1] / 25)), "{sampled:?}");
}

#[test]
fn reports_are_summed_and_replace_earlier_ones() {
    let mut engine = timed_engine();
    check(&mut engine, "HOTKEYS START METRICS 2 CPU NET COUNT 1 SLOTS 3 9 2 1", "+OK\r\n");
    let id = engine.keyspace.entry_index();
    for (member, session, keys) in [
        (1, id, "1 c 9000 old 99"),
        (1, id, "1 c 2000 a 30 b 20"),
        (2, id, "1 c 1000 b 20"),
        (3, id + 1, "0 stale 99"),
    ] {
        engine.begin_batch(MemberId(member));
        let line = format!("RAFT.HOTKEYS REPORT {session} 7 4000 5 3000 4 0 3 2 1 {keys}");
        check(&mut engine, &line, "+OK\r\n");
    }
    let (Some(session), tracker) = engine.hotkeys() else { panic!("the session has started") };
    let members = [1, 2, 3].map(MemberId);
    assert_eq!((tracker.missing(&members, 7), tracker.missing(&members, 8)), (1, 3));
    let mut reply = Reply::new(Protocol::Resp3);
    tracker.sum().write(session, session.start_ms + 5, 1, &mut reply);
    let text = String::from_utf8(reply.buffer).unwrap();
    let lines: Vec<&str> = text.lines().filter(|line| !line.starts_with('$')).collect();
    let expected = format!(
        "*1 %15 tracking-active :1 sample-ratio :1 selected-slots *2 *2 :1 :2 *1 :9 \
         all-commands-selected-slots-us :6 all-commands-all-slots-us :8 \
         net-bytes-all-commands-selected-slots :8 net-bytes-all-commands-all-slots :10 \
         collection-start-time-unix-ms :{} collection-duration-ms :5 total-cpu-time-user-ms :4 \
         total-cpu-time-sys-ms :2 total-net-bytes :6 missing-nodes :1 by-cpu-time-us *2 c :3 \
         by-net-bytes *2 b :40",
        session.start_ms
    );
    assert_eq!(lines.join(" "), expected);
}

#[test]
fn subcommands_reply_as_in_redis() {
    let mut engine = timed_engine();
    for (options, error) in [
        ("", "METRICS parameter is required"),
        ("METRICS 3 CPU NET CPU", "METRICS count must be > 0 and <= 2"),
        ("METRICS 2 CPU", "METRICS count does not match number of metric types provided"),
        ("METRICS 2 net net", "METRICS NET defined more than once!"),
        ("METRICS 1 RAM", "METRICS no valid metrics passed. Supported: CPU|NET"),
        ("METRICS 1 CPU COUNT 65", "COUNT must be between 1 and 64"),
        ("METRICS 1 CPU COUNT", "syntax error"),
        ("METRICS 1 CPU DURATION 0", "DURATION must be between 1 and 1000000"),
        ("METRICS 1 CPU SAMPLE 0", "SAMPLE ratio must be positive"),
        ("METRICS 1 CPU SLOTS 2 1", "not enough slot numbers provided"),
        ("METRICS 1 CPU SLOTS 1 16384", "Invalid or out of range slot"),
        ("METRICS 1 CPU SLOTS 2 1 1", "duplicate slot number"),
    ] {
        check(&mut engine, &format!("HOTKEYS START {options}"), &format!("-ERR {error}\r\n"));
    }
    check_all(
        &mut engine,
        &[
            ("HOTKEYS STOP", "$-1\r\n"),
            ("HOTKEYS START METRICS 1 CPU", "+OK\r\n"),
            ("HOTKEYS START METRICS 1 CPU", "-ERR hotkey tracking session already in progress\r\n"),
            ("HOTKEYS RESET", "-ERR hotkey tracking session in progress, stop tracking first\r\n"),
            ("RAFT.HOTKEYS REPORT 1 1 0 0 0 0 0 0 0 0 2 a 1", "-ERR syntax error\r\n"),
            ("RAFT.HOTKEYS REPORT 1 1 0 0 0 0 0 0 0 0 0 a", "-ERR syntax error\r\n"),
            ("HOTKEYS STOP", "+OK\r\n"),
            ("HOTKEYS STOP", "$-1\r\n"),
            ("HOTKEYS RESET", "+OK\r\n"),
        ],
    );
    assert!(engine.hotkeys().0.is_none());
}

#[test]
fn a_node_that_restores_a_state_joins_its_session() {
    let (mut engine, mut joined) = (timed_engine(), timed_engine());
    run(&mut joined, true, 0, &["HOTKEYS START METRICS 1 NET", "GET old"]);
    advance(&mut engine, 1);
    check(&mut engine, "HOTKEYS START METRICS 1 NET", "+OK\r\n");
    joined.replace_state(engine);
    run(&mut joined, true, 0, &["GET a"]);
    assert_eq!(by_bytes(&report(&mut joined)), "a=25 ");
}
