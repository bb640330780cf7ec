//! Tests that a write looks only at the blocked clients that it can serve, and misses none of them.

use super::{say, served};
use crate::engine::Engine;
use crate::engine::testing::{START_MS, advance, engine, flat};
use crate::level::Level;

/// How many blocked clients a command looks at, and those that it unblocks.
fn examined(engine: &mut Engine, line: &str) -> (u64, String) {
    let before = engine.stats().examined_waiters;
    say(engine, 0, line);
    (engine.stats().examined_waiters - before, served(engine))
}

#[test]
fn a_job_costs_the_same_however_many_workers_wait() {
    for (worker, job) in [
        ("BLPOP q 0", "RPUSH q x"),
        ("BLMOVEM q done LEFT RIGHT 0 EXACTLY 2 BULK", "RPUSH q x y z"),
        ("BZPOPMIN q 0", "ZADD q 1 x"),
        ("XREADGROUP GROUP g c{} COUNT 1 BLOCK 0 STREAMS s >", "XADD s * f v"),
        ("XREADGROUP GROUP g c{} COUNT 1 BLOCK 0 CLAIM 60000 STREAMS s >", "XADD s * f v"),
        ("XREADGROUP GROUP g c{} COUNT 1 BLOCK 0 CLAIM 50 STREAMS s >", "XADD s * f v"),
    ] {
        let [few, many] = [5, 10_000].map(|workers| {
            let mut engine = engine();
            say(&mut engine, 0, "XGROUP CREATE s g $ MKSTREAM");
            say(&mut engine, 0, "XGROUP CREATE other g $ MKSTREAM");
            // Neither a reader of another key nor one of another type may cost a scan.
            let bystanders =
                ["XREADGROUP GROUP g c BLOCK 0 STREAMS other >", "XREAD BLOCK 0 STREAMS q $"];
            for session in 1..=workers + 2 {
                let line = bystanders.get(session as usize - 1).unwrap_or(&worker);
                let line = line.replace("{}", &session.to_string());
                assert_eq!(say(&mut engine, session, &line), None, "{line}");
            }
            examined(&mut engine, job)
        });
        // The served client, and the first of two queues after the push and again after the pop.
        assert!(few == many && few.0 <= 5, "{worker}: {few:?}, {many:?}");
        assert!(few.1.starts_with("3=*") && !few.1.contains(' '), "{worker}: {few:?}");
    }
}

#[test]
fn a_write_that_serves_no_reader_looks_at_one_for_each_id() {
    let mut engine = engine();
    say(&mut engine, 0, "XADD s 1-0 f v");
    for session in 1..=100 {
        let line = format!("XREAD BLOCK 0 STREAMS s {}", if session <= 98 { "9-0" } else { "$" });
        assert_eq!(say(&mut engine, session, &line), None);
    }
    assert_eq!(examined(&mut engine, "EXPIRE s 999"), (2, String::new()));
    assert_eq!(sessions(&examined(&mut engine, "XADD s 2-0 f v").1), ["99", "100"]);
    assert_eq!(sessions(&examined(&mut engine, "XADD s 10-0 f v").1).len(), 98);
}

#[test]
fn each_waiting_reader_claims_in_time() {
    for (idle_ms, backdated_ms) in [(50, 0), (5000, 0), (5000, 3000)] {
        let mut engine = engine();
        say(&mut engine, 0, "XGROUP CREATE s g $ MKSTREAM");
        for session in 1..=5 {
            let line = format!("XREADGROUP GROUP g c COUNT 1 BLOCK 0 CLAIM {idle_ms} STREAMS s >");
            assert_eq!(say(&mut engine, session, &line), None);
        }
        advance(&mut engine, 7);
        for (id, session) in [("1-0", "1"), ("2-0", "2")] {
            assert_eq!(sessions(&examined(&mut engine, &format!("XADD s {id} f v")).1), [session]);
        }
        if backdated_ms > 0 {
            say(&mut engine, 0, &format!("XCLAIM s g other 0 1-0 2-0 IDLE {backdated_ms}"));
        }
        for (millis, expected) in [(idle_ms - backdated_ms - 1, &[][..]), (1, &["3", "4"])] {
            advance(&mut engine, millis);
            engine.expire_due(usize::MAX);
            assert_eq!(sessions(&served(&mut engine)), expected, "{idle_ms}, {backdated_ms}");
        }
    }
}

#[test]
fn the_next_reader_claims_in_time_if_the_first_has_left() {
    for (first, is_cancelled) in [
        ("BLOCK 1000 CLAIM 5000 STREAMS s >", false),
        ("BLOCK 1000 CLAIM 5000 STREAMS other s > >", false),
        ("BLOCK 0 CLAIM 5000 STREAMS s >", true),
    ] {
        let mut engine = engine();
        say(&mut engine, 0, "XGROUP CREATE s g $ MKSTREAM");
        say(&mut engine, 0, "XGROUP CREATE other g $ MKSTREAM");
        say(&mut engine, 0, "XADD s 1-0 f v");
        say(&mut engine, 0, "XREADGROUP GROUP g owner STREAMS s >");
        let other = "BLOCK 0 CLAIM 5000 STREAMS s >";
        for (session, options) in (1..).zip([first, other, other]) {
            assert_eq!(say(&mut engine, session, &format!("XREADGROUP GROUP g c {options}")), None);
        }
        say(&mut engine, 0, "XCLAIM s g owner 0 1-0 IDLE 3000");
        if is_cancelled {
            assert_eq!(say(&mut engine, 1, "BLPOP elsewhere 0"), None);
        }
        let timed_out = if is_cancelled { &[][..] } else { &["1"] };
        for (millis, expected) in [(1999, timed_out), (1, &["2"]), (4999, &[]), (1, &["3"])] {
            advance(&mut engine, millis);
            engine.expire_due(usize::MAX);
            assert_eq!(sessions(&served(&mut engine)), expected, "{first}, {millis}");
        }
    }
}

fn sessions(served: &str) -> Vec<&str> {
    served.split(' ').filter_map(|it| Some(it.split_once('=')?.0)).collect()
}

#[test]
fn the_queues_of_a_key_are_served_in_the_order_of_arrival() {
    let mut engine = engine();
    let exactly = |count| format!("BLMOVEM q done LEFT RIGHT 0 EXACTLY {count} BULK");
    let pop = || "BLPOP q 0".to_owned();
    for (session, line) in (1..).zip([exactly(9), pop(), exactly(2), exactly(2), pop(), pop()]) {
        say(&mut engine, session, &line);
    }
    assert_eq!(sessions(&examined(&mut engine, "RPUSH q a b c d").1), ["2", "3", "5"]);
    assert_eq!(sessions(&examined(&mut engine, "RPUSH q a b c").1), ["4", "6"]);
    assert_eq!(sessions(&examined(&mut engine, "RPUSH q 1 2 3 4 5 6 7 8 9").1), ["1"]);
    assert_eq!(engine.waiting().key_count(), 0);
}

/// Sessions 1 to 6 alternate between the groups `a` and `b`.
fn two_groups(level: Level) -> Engine {
    let mut engine = Engine::new(1);
    engine.set_level(level);
    engine.begin_entry(1, START_MS);
    for group in ["a", "b"] {
        say(&mut engine, 0, &format!("XGROUP CREATE s {group} $ MKSTREAM"));
    }
    for (session, group) in (1..=6).zip(["a", "b"].into_iter().cycle()) {
        let line = format!("XREADGROUP GROUP {group} c{session} BLOCK 0 STREAMS s >");
        assert_eq!(say(&mut engine, session, &line), None);
    }
    engine
}

#[test]
fn each_group_gets_an_entry_and_all_its_readers_get_an_error() {
    for level in Level::all() {
        let mut engine = two_groups(level);
        assert_eq!(sessions(&examined(&mut engine, "XADD s * f v").1), ["1", "2"]);
        assert_eq!(sessions(&examined(&mut engine, "XGROUP DESTROY s b").1), ["4", "6"]);
        assert_eq!(sessions(&examined(&mut engine, "DEL s").1), ["3", "5"]);
        assert_eq!(engine.waiting().key_count(), 0);
    }
}

#[test]
fn only_the_lowest_level_resets_the_idle_time_of_consumers_that_get_nothing() {
    for (level, idle_ms) in [(Level::LOWEST, 0), (Level::HIGHEST, 70)] {
        let mut engine = two_groups(level);
        advance(&mut engine, 70);
        say(&mut engine, 0, "XADD s * f v");
        let consumers = flat(&mut engine, "XINFO CONSUMERS s a");
        assert!(consumers.contains("c1 pending :1 idle :0 "), "{consumers}");
        assert!(consumers.contains(&format!("c5 pending :0 idle :{idle_ms} ")), "{consumers}");
    }
}
