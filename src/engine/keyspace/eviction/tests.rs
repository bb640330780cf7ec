use std::collections::BTreeSet;

use super::*;
use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::batch::{Batch, Caller};
use crate::engine::command::lookup;
use crate::engine::keyspace::Deadline;
use crate::engine::testing::{START_MS, advance, check, engine};
use crate::numbers::MemberId;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

fn cache(policy: &str) -> Engine {
    let mut engine = engine();
    let line = format!("RAFT.SETTING SET maxmemory 1gb maxmemory-policy {policy}");
    check(&mut engine, &line, "+OK\r\n");
    engine
}

fn fill(engine: &mut Engine, database: u8, prefix: &str, count: usize, deadline: Deadline) {
    for number in 0..count {
        let key = format!("{prefix}{number}");
        engine.keyspace.store_string(database, key.as_bytes(), b"v", deadline);
    }
}

/// Evicts `count` keys in each of `rounds` rounds, and returns them.
fn evict(engine: &mut Engine, rounds: usize, count: usize) -> Vec<Victim> {
    let (mut victims, mut random, mut all) = (Victims::default(), Random::new(1), Vec::new());
    for _ in 0..rounds {
        for victim in victims.choose(&engine.keyspace, 5, (usize::MAX, count), &mut random) {
            assert!(engine.keyspace.remove(victim.database, &victim.key), "{victim:?}");
            all.push(victim);
        }
    }
    all
}

fn count_with(victims: &[Victim], prefix: &str) -> usize {
    victims.iter().filter(|victim| victim.key.starts_with(prefix.as_bytes())).count()
}

#[test]
fn sparse_volatile_keys_are_sampled_whatever_their_deadlines() {
    let mut engine = cache("noeviction");
    fill(&mut engine, 0, "kept", 50_000, Deadline::Clear);
    for policy in ["volatile-lru", "volatile-lfu", "volatile-adaptive"] {
        check(&mut engine, &format!("RAFT.SETTING SET maxmemory-policy {policy}"), "+OK\r\n");
        let hot: Vec<_> = (1..=10).map(|days| (format!("hot{days}"), days)).collect();
        for (key, days) in &hot {
            let deadline = Deadline::At(START_MS + days * DAY_MS);
            engine.keyspace.store_string(0, key.as_bytes(), b"v", deadline);
        }
        fill(&mut engine, 0, "cold", 40, Deadline::At(START_MS + DAY_MS / 24));
        advance(&mut engine, 2000);
        for (key, _) in hot.iter().cycle().take(200) {
            assert!(engine.keyspace.entry(0, key.as_bytes()).is_some());
        }
        let victims = evict(&mut engine, 40, 1);
        assert_eq!([victims.len(), count_with(&victims, "cold")], [40; 2], "{policy}");
        assert_eq!(count_with(&evict(&mut engine, 2, 100), "hot"), 10, "{policy}");
        assert_eq!(engine.keyspace.len(0), 50_000, "{policy}");
    }
}

#[test]
fn lrm_evicts_the_least_recently_modified_keys_however_they_are_read() {
    for policy in ["allkeys-lrm", "volatile-lrm"] {
        let mut engine = cache(policy);
        for key in ["expired", "appended", "renamed", "read", "touched"] {
            check(&mut engine, &format!("SET {key} v EX 99999999"), "+OK\r\n");
            advance(&mut engine, 1);
        }
        check(&mut engine, "SET persistent v", "+OK\r\n");
        // The seconds of the LRU clock wrap around in this time.
        advance(&mut engine, ((1 << 20) + 5) * 1000);
        engine.keyspace.set_local_reads(true);
        check(&mut engine, "GET read", "$1\r\nv\r\n");
        check(&mut engine, "TOUCH touched", ":1\r\n");
        engine.keyspace.set_local_reads(false);
        assert!(engine.keyspace.usage_reports().is_empty());
        // CLIENT NO-TOUCH does not hide a modification.
        engine.keyspace.hide_usage(true);
        for (line, reply) in [
            ("EXPIRE expired 99999999", ":1\r\n"),
            ("APPEND appended v", ":2\r\n"),
            ("RENAME renamed new", "+OK\r\n"),
        ] {
            advance(&mut engine, 1);
            check(&mut engine, line, reply);
        }
        for (key, seconds) in
            [("read", 5), ("touched", 5), ("expired", 0), ("appended", 0), ("new", 0)]
        {
            check(&mut engine, &format!("OBJECT IDLETIME {key}"), &format!(":{seconds}\r\n"));
        }
        let mut expected = vec!["read", "touched", "persistent", "expired", "appended", "new"];
        expected.retain(|key| policy == "allkeys-lrm" || *key != "persistent");
        let victims = evict(&mut engine, 7, 1);
        let keys: Vec<_> = victims.iter().map(|it| str::from_utf8(&it.key).unwrap()).collect();
        assert_eq!(keys, expected, "{policy}");
    }
}

#[test]
fn the_oldest_keys_go_first_in_whichever_database_and_segment() {
    let mut engine = cache("allkeys-lru");
    fill(&mut engine, 3, "old", 4000, Deadline::Clear);
    // Less than the resolution of the LRU clock.
    advance(&mut engine, 1);
    for database in [0, 3, 9] {
        fill(&mut engine, database, "new", 2000, Deadline::Clear);
    }
    let victims = evict(&mut engine, 100, 30);
    assert_eq!([victims.len(), count_with(&victims, "old")], [3000; 2]);
}

#[test]
fn random_eviction_treats_all_databases_and_ages_alike() {
    let mut engine = cache("allkeys-random");
    fill(&mut engine, 0, "old", 5000, Deadline::Clear);
    fill(&mut engine, 0, "new", 5000, Deadline::Clear);
    fill(&mut engine, 1, "few", 200, Deadline::Clear);
    let victims = evict(&mut engine, 102, 25);
    let [old, new, few] = ["old", "new", "few"].map(|prefix| count_with(&victims, prefix));
    assert!(old.abs_diff(new) < 150 && (30..=70).contains(&few), "{old}, {new} and {few}");
}

#[test]
fn a_choice_has_no_duplicates_and_reaches_its_goal() {
    for policy in ["allkeys-lru", "volatile-random", "volatile-ttl", "allkeys-adaptive"] {
        let mut engine = cache(policy);
        fill(&mut engine, 0, "key", 3000, Deadline::At(START_MS + DAY_MS));
        let (keyspace, mut victims) = (&engine.keyspace, Victims::default());
        let size = |it: &Victim| keyspace.peek(0, &it.key).unwrap().footprint();
        for bytes in [1, keyspace.memory() / 3, 1 << 40] {
            let chosen = victims.choose(keyspace, 5, (bytes, 4096), &mut Random::new(1));
            let found: usize = chosen.iter().map(size).sum();
            let without_last = found - size(chosen.last().unwrap());
            // The sample is sized for keys like the last victims, so it can fall a little short.
            let goal = bytes.min(keyspace.memory());
            assert!(without_last < goal && found >= goal - goal / 10, "{policy}: {found}");
            assert_eq!(chosen.iter().collect::<BTreeSet<_>>().len(), chosen.len(), "{policy}");
        }
    }
}

#[test]
fn locks_are_skipped_even_if_they_outnumber_the_other_keys() {
    for policy in ["allkeys-lru", "allkeys-random", "volatile-ttl", "volatile-adaptive"] {
        let mut engine = cache(policy);
        for number in 0..2000 {
            let (mut batch, key) = (Batch::default(), format!("lock{number}"));
            let caller = Caller { session: 1, protocol: Protocol::Resp2 };
            batch.push_for(
                caller,
                lookup(b"lock").unwrap(),
                0,
                &[key.as_bytes(), b"ann", b"60000"],
            );
            let mut reply = Reply::new(Protocol::Resp2);
            engine.begin_batch(MemberId(1));
            engine.run_next(&mut batch.commands(), &mut reply, START_MS, &mut Random::new(1));
        }
        assert_eq!(engine.keyspace.lock_count(), 2000);
        advance(&mut engine, 2000);
        fill(&mut engine, 0, "key", 3, Deadline::At(START_MS + DAY_MS));
        let victims = evict(&mut engine, 5, 1);
        assert_eq!([victims.len(), count_with(&victims, "key")], [3; 2], "{policy}");
    }
}
