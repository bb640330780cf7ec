use super::*;
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::ReplyBound;
use crate::engine::command::batch::Batch;
use crate::engine::command::demand::Demand;
use crate::engine::command::lookup;
use crate::engine::keyspace::Victims;
use crate::engine::testing::{advance, apply, check, engine, run_batch, send, transaction, words};
use crate::level::Level;
use crate::numbers::MemberId;

/// Its bound is 38.4 MiB.
fn full_cache(policy: &str) -> Engine {
    let mut engine = engine();
    setting(&mut engine, 1, &format!("MEMORY {} 0", 128 << 20));
    setting(&mut engine, 1, &format!("SET maxmemory-policy {policy}"));
    (0..610).for_each(|key| check(&mut engine, &format!("SETRANGE {key} 65000 x"), ":65001\r\n"));
    evict(&mut engine);
    engine
}

fn setting(engine: &mut Engine, member: u64, arguments: &str) {
    engine.begin_batch(MemberId(member));
    check(engine, &format!("RAFT.SETTING {arguments}"), "+OK\r\n");
}

/// Does what the leader would.
fn evict(engine: &mut Engine) {
    advance(engine, 1);
    let keyspace = &mut engine.keyspace;
    while let Some(shortage) = keyspace.largest_shortage() {
        for it in Victims::default().choose_for(keyspace, 5, (shortage, 99), &mut Random::new(1)) {
            keyspace.evict(it.database, &it.key, u64::MAX);
        }
    }
}

fn run_reserved(engine: &mut Engine, request: &Batch) -> String {
    let demand = Demand::of_transaction(request.commands().skip(1));
    let (input, growth, working) = (request.bytes(), demand.growth, demand.working_bytes());
    setting(engine, 1, &format!("ROOM 0 {input} 1 {growth} {working}"));
    evict(engine);
    let mut batch = Batch::default();
    batch.push(lookup(b"raft.setting").unwrap(), 0, &[b"ROOM", b"0", b"0", b"0", b"0", b"0"]);
    batch.append(request);
    apply(engine, &batch).split_off("+OK\r\n".len())
}

/// Ten megabytes of writes, and then `last`.
fn bulk(command: &str, last: &str) -> Batch {
    let write = |key: usize| {
        [words(&command.replace("{}", &format!("new:{key}"))), vec![vec![b'v'; 4000]]].concat()
    };
    transaction(&Vec::from_iter((0..2500).map(write).chain([words(last)])))
}

#[test]
fn a_transaction_of_a_quarter_of_the_cache_runs_in_its_room() {
    for (command, last) in [("SET {}", "APPEND x y"), ("HSET {} f", "DEL x")] {
        let (mut engine, request) = (full_cache("allkeys-lrm"), bulk(command, last));
        // At this level, a request that exceeds its budget does not run again.
        engine.set_level(Level::LOWEST);
        assert!(apply(&mut engine, &request).starts_with("-EXECABORT"));
        // The second time, it replaces its own keys.
        for level in [Level::LOWEST, Level::LOWEST, Level::HIGHEST] {
            engine.set_level(level);
            assert!(run_reserved(&mut engine, &request).starts_with("*2501"), "{command}, {last}");
            assert!(engine.keyspace.reservations().is_empty() && !engine.keyspace.is_over_target());
        }
        assert_eq!(engine.stats().forced_evictions, 0);
    }
}

#[test]
fn a_report_that_overtakes_a_request_leaves_it_its_room() {
    let (mut engine, bytes) = (full_cache("allkeys-lru"), 7 << 20);
    setting(&mut engine, 1, &format!("ROOM 0 {bytes} 1 {bytes} {bytes}"));
    evict(&mut engine);
    let cap = engine.keyspace.memory() - (4 << 20);
    setting(&mut engine, 2, &format!("MEMORY {} 1 {cap}", 128 << 20));
    assert!(engine.keyspace.reserved_room() < bytes);
    assert!(engine.keyspace.redeemed_room() > bytes);
}

#[test]
fn the_room_is_neither_for_scripts_nor_for_later_entries() {
    let mut engine = full_cache("allkeys-lru");
    engine.set_level(Level::LOWEST);
    let reply = run_reserved(&mut engine, &bulk("SET {}", "EVAL return 0"));
    assert!(reply.starts_with("-EXECABORT"));
    let reply = run_batch(&mut engine, &bulk("HSET {} f", "DEL x"), ReplyBound::None);
    assert!(reply.starts_with("-EXECABORT"));
}

#[test]
fn a_large_transaction_with_a_script_runs_again_in_its_room() {
    let mut engine = full_cache("allkeys-lru");
    assert!(run_reserved(&mut engine, &bulk("SET {}", "EVAL return 0")).starts_with("*2501"));
    assert_eq!(engine.stats().forced_evictions, 0);
}

#[test]
fn without_evictable_keys_a_reservation_gives_no_room_and_refuses_no_write() {
    let mut engine = full_cache("volatile-lru");
    check(&mut engine, "DEL 0 1 2 3 4 5 6 7 8 9", ":10\r\n");
    let write_room = engine.keyspace.write_room();
    setting(&mut engine, 1, "ROOM 0 25000000 1 20000000 20000000");
    assert_eq!(
        (engine.keyspace.readiness(), engine.keyspace.reserved_room()),
        (Readiness::Short, 0)
    );
    assert_eq!(engine.keyspace.write_room(), write_room);
    check(&mut engine, "SET k v", "+OK\r\n");
}

#[test]
fn requests_take_turns_and_a_lost_member_gives_up_its_own() {
    let mut engine = full_cache("allkeys-lru");
    let first = |engine: &Engine| engine.keyspace.reservations().first().map(|it| it.0.member);
    for (member, arguments, expected) in [
        (1, "ROOM 0 5 0 0 0", None),
        (2, "ROOM 0 5 1 9000000 0", Some(2)),
        (1, "ROOM 0 5 1 9000000 0", Some(2)),
        (2, "ROOM 0 6 1 9000000 0", Some(2)),
        (2, "ROOM 0 6 2 9000000 0", Some(1)),
        (3, "SILENT 1", Some(2)),
    ] {
        setting(&mut engine, member, arguments);
        assert_eq!(first(&engine), expected, "{member}: {arguments}");
    }
    assert_eq!(engine.keyspace.readiness(), Readiness::Evicting);
    engine.keep_members(|member| member != MemberId(2));
    assert!(engine.keyspace.reservations().is_empty() && !engine.keyspace.is_over_target());
}

#[test]
fn invalid_reservations_are_refused() {
    let mut engine = engine();
    let refuses = |engine: &mut Engine, numbers| {
        send(engine, 1, &words(&format!("RAFT.SETTING ROOM {numbers}"))).starts_with("-ERR")
            && engine.keyspace.reservations().is_empty()
    };
    for numbers in ["0 1", "0 -1 0 0 0", "64 1 0 0 0", "0 1 1 1 9223372036854775807"] {
        assert!(refuses(&mut engine, numbers), "{numbers}");
    }
}

#[test]
fn a_simple_command_adds_no_more_than_its_estimate() {
    for len in (0..80).map(|step| 1.19_f64.powi(step) as usize).chain([4097, 8193, 65_537]) {
        let mut engine = engine();
        let set = [words("SETEX key 100"), vec![vec![b'v'; len]]].concat();
        let request = transaction(&[set]);
        assert_eq!(apply(&mut engine, &request), "*1\r\n+OK\r\n");
        let estimate = Demand::of_transaction(request.commands()).growth;
        assert!(engine.keyspace.memory() <= estimate, "{len}: {}", engine.keyspace.memory());
    }
}

#[test]
fn announcements_leave_more_than_half_of_the_cache() {
    let mut engine = full_cache("allkeys-lru");
    for role in 0..9 {
        setting(&mut engine, 1 + role % 3, &format!("ROOM {role} 30000000 0 0 0"));
        evict(&mut engine);
    }
    assert!(engine.keyspace.memory() > engine.keyspace.bound().unwrap() / 2);
}
