//! Tests of putting elements back: their position, their order, and which client gets them next.

use crate::base::limits::{HANDED_OVER_BYTES_MAX, HANDED_OVER_MS};
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::Protocol;
use crate::engine::handlers::blocking::tests::{say_in, served};
use crate::engine::keyspace::SessionId;
use crate::engine::testing::{advance, engine, replicate};
use crate::numbers::MemberId;

/// Runs a command as the next log entry for a (member, session) pair. Returns its reply, which is
/// empty if the client blocks.
fn say(engine: &mut Engine, session: (u64, u64), line: &str) -> String {
    engine.begin_entry(engine.keyspace.entry_index() + 1, engine.keyspace.clock_ms());
    say_in(engine, session, 0, Protocol::Resp2, line).unwrap_or_default()
}

/// The elements of a list, or the members and scores of a sorted set.
fn all(engine: &mut Engine, key: &str) -> String {
    let line = match say(engine, (9, 9), &format!("TYPE {key}")).as_str() {
        "+zset|" => format!("ZRANGE {key} 0 -1 WITHSCORES"),
        _ => format!("LRANGE {key} 0 -1"),
    };
    let reply = say(engine, (9, 9), &line);
    let args = reply.split('|').filter(|arg| !arg.is_empty() && !arg.starts_with(['*', '$']));
    args.collect::<Vec<_>>().join(" ")
}

#[test]
fn undelivered_elements_return_to_their_position() {
    let cases = [
        ("BLPOP k 0", "RPUSH k a b c", "a b c"),
        ("BRPOP k 0", "RPUSH k a b c", "a b c"),
        ("BLMPOP 0 1 k LEFT COUNT 2", "RPUSH k a b c", "a b c"),
        ("BLMPOP 0 2 j k RIGHT COUNT 9", "RPUSH k a b c", "a b c"),
        ("BZPOPMIN k 0", "ZADD k 1 a 2.5 b", "a 1 b 2.5"),
        ("BZPOPMAX k 0", "ZADD k 1 a 2.5 b", "a 1 b 2.5"),
        ("BZMPOP 0 1 k MAX COUNT 2", "ZADD k 1 a 2 b 3 c", "a 1 b 2 c 3"),
        // The element is safe in the destination list.
        ("BLMOVE j k LEFT RIGHT 0", "RPUSH j a", "a"),
    ];
    for (wait, push, expected) in cases {
        let mut engine = engine();
        assert_eq!(say(&mut engine, (3, 1), wait), "", "{wait}");
        say(&mut engine, (4, 1), push);
        let index = engine.keyspace.entry_index();
        assert!(served(&mut engine).starts_with("1="), "{wait}");
        say(&mut engine, (3, 0), &format!("RAFT.RETURN CLIENTS 1 {index}"));
        assert_eq!(all(&mut engine, "k"), expected, "{wait}");
        // An element is put back only once.
        assert_eq!(say(&mut engine, (3, 0), &format!("RAFT.RETURN CLIENTS 1 {index}")), ":0|");
        assert_eq!(all(&mut engine, "k"), expected, "{wait}");
    }
}

#[test]
fn the_next_blocked_client_gets_a_returned_element() {
    let mut engine = engine();
    say(&mut engine, (3, 1), "BLPOP l 0");
    say(&mut engine, (4, 2), "BLPOP l 0");
    say(&mut engine, (5, 1), "RPUSH l a");
    assert_eq!(served(&mut engine), "1=*2|$1|l|$1|a|");
    let index = engine.keyspace.entry_index();
    // A different member or a different entry does not match.
    assert_eq!(say(&mut engine, (4, 0), &format!("RAFT.RETURN CLIENTS 1 {index}")), ":0|");
    assert_eq!(say(&mut engine, (3, 0), &format!("RAFT.RETURN CLIENTS 1 {}", index - 1)), ":0|");
    assert_eq!(say(&mut engine, (3, 0), &format!("RAFT.RETURN CLIENTS 1 {index}")), ":1|");
    assert_eq!(served(&mut engine), "1 again 2=*2|$1|l|$1|a|");
}

#[test]
fn elements_return_in_their_order_whenever_they_do() {
    for end in ["BLPOP", "BRPOP"] {
        let push = if end == "BLPOP" { "RPUSH" } else { "LPUSH" };
        let mut engine = engine();
        let mut indexes = Vec::new();
        for session in 1..=5 {
            say(&mut engine, (3, session), &format!("{end} l 0"));
        }
        for element in ["a", "b", "c", "d", "e", "f"] {
            say(&mut engine, (4, 1), &format!("{push} l {element}"));
            indexes.push(engine.keyspace.entry_index());
        }
        for sessions in [&[3][..], &[1, 5], &[2], &[4]] {
            let pairs = sessions.iter().map(|it| format!(" {it} {}", indexes[it - 1]));
            let line = format!("RAFT.RETURN CLIENTS{}", pairs.collect::<String>());
            assert_eq!(say(&mut engine, (3, 0), &line), format!(":{}|", sessions.len()));
        }
        let expected = if end == "BLPOP" { "a b c d e f" } else { "f e d c b a" };
        assert_eq!(all(&mut engine, "l"), expected, "{end}");
    }
}

/// Elements of an earlier list had the same bytes and were also put back.
#[test]
fn elements_return_in_their_order_also_if_they_have_done_so_before() {
    let mut engine = engine();
    for _ in 0..2 {
        for session in 1..=3 {
            say(&mut engine, (3, session), "BLPOP l 0");
        }
        let known = engine.keyspace.entry_index();
        for element in ["a", "b", "c", "d"] {
            say(&mut engine, (4, 1), &format!("RPUSH l {element}"));
        }
        for (session, index) in [(2, known + 2), (1, known + 1), (3, known + 3)] {
            let line = format!("RAFT.RETURN CLIENTS {session} {index}");
            assert_eq!(say(&mut engine, (3, 0), &line), ":1|");
        }
        assert_eq!(all(&mut engine, "l"), "a b c d");
        say(&mut engine, (4, 1), "DEL l");
    }
}

/// Elements that are put back go to the next clients, and can be put back from those too.
#[test]
fn elements_return_in_order_from_later_blocked_clients_too() {
    // The sessions whose elements each command puts back.
    let cases: [&[&[u64]]; 4] = [
        &[&[1], &[2], &[3]],
        &[&[2], &[1], &[4], &[3]],
        &[&[1, 2], &[4], &[3]],
        &[&[1, 2], &[3], &[4]],
    ];
    for (end, push) in [("BLPOP", "RPUSH"), ("BRPOP", "LPUSH")] {
        for case in cases {
            let mut engine = engine();
            for session in 1..=4 {
                say(&mut engine, (3, session), &format!("{end} l 0"));
            }
            say(&mut engine, (4, 1), &format!("{push} l a"));
            say(&mut engine, (4, 1), &format!("{push} l b"));
            for sessions in case {
                let session = |number| SessionId { member: MemberId(3), number };
                let index = |it: &u64| engine.waiting().handovers.index_of(session(*it)).unwrap();
                let pairs = sessions.iter().map(|it| format!(" {it} {}", index(it)));
                let line = format!("RAFT.RETURN CLIENTS{}", pairs.collect::<String>());
                assert_eq!(say(&mut engine, (3, 0), &line), format!(":{}|", sessions.len()));
            }
            // The last client may still be blocked, or may have an element.
            for session in [3, 4] {
                let session = SessionId { member: MemberId(3), number: session };
                if let Some(index) = engine.waiting().handovers.index_of(session) {
                    let line = format!("RAFT.RETURN CLIENTS {} {index}", session.number);
                    say(&mut engine, (3, 0), &line);
                }
            }
            let expected = if end == "BLPOP" { "a b" } else { "b a" };
            assert_eq!(all(&mut engine, "l"), expected, "{end} {case:?}");
        }
    }
}

#[test]
fn handovers_that_a_member_missed_return_and_its_clients_block_again() {
    let mut engine = engine();
    for session in 1..=3 {
        say(&mut engine, (3, session), "BLPOP l 0");
    }
    say(&mut engine, (4, 1), "RPUSH l a");
    let known = engine.keyspace.entry_index();
    say(&mut engine, (4, 1), "RPUSH l b");
    served(&mut engine);
    assert_eq!(say(&mut engine, (4, 0), &format!("RAFT.RETURN MEMBER 3 {known}")), ":1|");
    assert_eq!(served(&mut engine), "3 again 2 again");
    assert_eq!(all(&mut engine, "l"), "b");
    assert!(engine.waiting().waiters().is_empty());
}

#[test]
fn a_lock_grant_that_a_member_missed_goes_to_the_next_waiter() {
    let grant = || {
        let mut engine = engine();
        for (client, line) in [
            ((4, 1), "LOCK l ann 60000"),
            ((3, 1), "LOCK l bob 60000 WAIT 0"),
            ((4, 2), "LOCK l bob 60000 WAIT 0"),
            ((4, 1), "UNLOCK l ann"),
        ] {
            say(&mut engine, client, line);
        }
        assert!(served(&mut engine).starts_with("1=:"));
        let index = engine.keyspace.entry_index();
        (engine, index)
    };
    let (mut engine, index) = grant();
    assert_eq!(say(&mut engine, (4, 0), &format!("RAFT.RETURN MEMBER 3 {index}")), ":0|");
    assert_eq!(say(&mut engine, (4, 0), &format!("RAFT.RETURN MEMBER 3 {}", index - 1)), ":1|");
    let ends = served(&mut engine);
    assert!(ends.starts_with("1 again 2=:"), "{ends}");
    assert_eq!(say(&mut engine, (4, 1), "GET l"), "$3|bob|");
    // The owner has reconnected through another node and renewed the lock there.
    let (mut engine, index) = grant();
    assert!(say(&mut engine, (4, 3), "LOCK l bob 60000").starts_with(':'));
    say(&mut engine, (4, 0), &format!("RAFT.RETURN MEMBER 3 {}", index - 1));
    assert_eq!(served(&mut engine), "1 again");
    assert_eq!(say(&mut engine, (4, 1), "GET l"), "$3|bob|");
}

#[test]
fn a_place_that_has_changed_takes_what_fits() {
    for (meanwhile, expected) in [
        ("RPUSH l x", "a x"),
        ("LPUSH l x", "a x"),
        ("SET l x", ""),
        ("FLUSHALL", ""),
        ("FLUSHDB", ""),
        ("SWAPDB 0 1", ""),
        ("SWAPDB 1 2", "a"),
    ] {
        let mut engine = engine();
        say(&mut engine, (3, 1), "BLPOP l 0");
        say(&mut engine, (4, 1), "RPUSH l a");
        let index = engine.keyspace.entry_index();
        say(&mut engine, (4, 1), meanwhile);
        say(&mut engine, (3, 0), &format!("RAFT.RETURN CLIENTS 1 {index}"));
        if meanwhile == "SET l x" {
            assert_eq!(say(&mut engine, (4, 1), "GET l"), "$1|x|");
            continue;
        }
        assert_eq!(all(&mut engine, "l"), expected, "{meanwhile}");
        if meanwhile == "SWAPDB 0 1" {
            say(&mut engine, (4, 1), meanwhile);
            assert_eq!(all(&mut engine, "l"), "a");
        }
    }
    let mut engine = engine();
    say(&mut engine, (3, 1), "BZPOPMIN z 0");
    say(&mut engine, (4, 1), "ZADD z 1 a");
    let index = engine.keyspace.entry_index();
    say(&mut engine, (4, 1), "ZADD z 7 a");
    say(&mut engine, (3, 0), &format!("RAFT.RETURN CLIENTS 1 {index}"));
    assert_eq!(all(&mut engine, "z"), "a 7");
}

#[test]
fn handovers_are_eventually_forgotten() {
    let mut engine = engine();
    let take = |engine: &mut Engine, element: &str| {
        say(engine, (3, 1), "BLPOP l 0");
        say(engine, (4, 1), &format!("RPUSH l {element}"));
        engine.keyspace.entry_index()
    };
    let back = |engine: &mut Engine, index: u64| {
        say(engine, (3, 0), &format!("RAFT.RETURN CLIENTS 1 {index}"))
    };
    let first = take(&mut engine, "a");
    // A client that blocks again must have received its previous element.
    let second = take(&mut engine, "b");
    assert_eq!(back(&mut engine, first), ":0|");
    assert_eq!(engine.waiting().handovers.all().count(), 1);
    advance(&mut engine, HANDED_OVER_MS);
    engine.expire_due(1);
    assert_eq!(back(&mut engine, second), ":0|");
    assert!(engine.waiting().handovers.is_empty());
    // The size limit.
    let large = "x".repeat(HANDED_OVER_BYTES_MAX);
    let index = take(&mut engine, &large);
    assert_eq!(back(&mut engine, index), ":0|");
}

#[test]
fn a_replica_follows_returns_in_any_order_without_receiving_the_queue() {
    for seed in 0..200 {
        let (mut engine, mut replica, mut random) = (engine(), engine(), Random::new(seed));
        engine.keyspace.record_effects(usize::MAX);
        for session in 0..6 {
            let end = ["LEFT", "RIGHT"][random.below(2)];
            say(&mut engine, (3, session), &format!("BLMPOP 0 1 l {end} COUNT 2"));
        }
        let len = [12, 13, 500][random.below(3)];
        let jobs: String = (0..len).map(|_| format!(" {}", random.below(4))).collect();
        say(&mut engine, (4, 1), &format!("RPUSH l{jobs}"));
        let index = engine.keyspace.entry_index();
        replicate(&mut engine, &mut replica);
        for _ in 0..5 {
            let (one, other) = (random.below(6), random.below(6));
            say(&mut engine, (3, 9), &format!("RAFT.RETURN CLIENTS {one} {index} {other} {index}"));
            assert!(replicate(&mut engine, &mut replica) < 200, "seed {seed}");
            assert_eq!(all(&mut replica, "l"), all(&mut engine, "l"), "seed {seed}");
        }
    }
}
