use super::*;
use crate::base::random::Random;
use crate::engine::Quota;
use crate::engine::base::reply::Reply;
use crate::engine::command::{lookup, table};

fn push(batch: &mut Batch, database: u8, line: &str) {
    let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    batch.push(lookup(args[0]).unwrap(), database, &args[1..]);
}

/// Commands that fill, empty, replace and move the same few keys, whatever their types.
fn churn(random: &mut Random) -> Batch {
    let mut batch = Batch::default();
    push(&mut batch, 5, "setrange ballast 1000000 x");
    for _ in 0..6000 {
        let (key, other) = (random.below(4), random.below(4));
        let mut member = || format!("{:01$}", random.below(300), [3, 30][key % 2]);
        let (one, many) = (member(), (0..200).map(|_| member()).collect::<Vec<_>>().join(" "));
        let scored = format!("1 {}", many.replace(' ', " 2 "));
        let line = match random.below(24) {
            0 | 1 => format!("hset {key} {many}"),
            2 | 3 => format!("sadd {key} {many}"),
            4 | 5 => format!("zadd {key} ch {scored}"),
            6 => format!("hdel {key} {many}"),
            7 => format!("srem {key} {many}"),
            8 => format!("zrem {key} {many}"),
            9 => format!("hincrby {key} {one} 1"),
            10 => format!("hmget {key} {one} {one}"),
            11 => format!("sismember {key} {one}"),
            12 => format!("zincrby {key} 1 {one}"),
            13 => format!("sexpire {key} 100 members 1 {one}"),
            14 => format!("rename {key} {other}"),
            15 => format!("set {key} {one}"),
            16 => format!("rpush {key} {many}"),
            17 => format!("hset {key}"),
            18 => ["hget", "swapdb 0 1", "flushdb", "eval return 0"][other].to_owned(),
            19 => {
                let mut queued = Batch::default();
                push(&mut queued, 0, &format!("del {key}"));
                push(&mut queued, 0, &format!("zscore {other} {one}"));
                batch.push_transaction(None, lookup(b"exec").unwrap(), &queued, 2);
                continue;
            }
            _ => format!("del {key}"),
        };
        push(&mut batch, if random.below(50) == 0 { 200 } else { 0 }, &line);
    }
    batch
}

#[test]
fn looking_ahead_changes_no_reply() {
    let batch = churn(&mut Random::new(1));
    let [mut engine, mut other] = [(); 2].map(|()| crate::engine::testing::engine());
    let mut replies = [Reply::default(), Reply::default()];
    let (mut one, mut random) = (batch.commands(), Random::new(1));
    while engine.run_next(&mut one, &mut replies[0], 1, &mut random).is_some() {}
    let (mut rest, mut random) = (batch.commands(), Random::new(1));
    // The ballast, without which nothing would be prefetched.
    other.run_next(&mut rest, &mut replies[1], 1, &mut random);
    let mut ahead = Prefetched::new(rest);
    while other.run_some(&mut ahead, Quota::of(40), &mut replies[1], 1, &mut random).is_some() {}
    assert!(!other.keyspace.fits_cache() && other.panics.on_this_node == 0);
    assert!(replies[0].buffer == replies[1].buffer);
    assert_eq!(engine.digest(), other.digest());
}

#[test]
fn members_are_counted_from_the_last_argument() {
    for (line, expected) in [
        ("hmget k a b", "a b"),
        ("hset k a 1 b 2", "a b"),
        ("hincrby k a 1", "a"),
        ("zadd k nx 1 a 2 b", "nx a b"),
        ("zincrby k 1 a", "a"),
    ] {
        let args: Vec<&str> = line.split(' ').collect();
        let members = table::named(args[0]).unwrap().members.unwrap();
        let found = (2..args.len()).filter(|at| members.includes(args.len() - 1 - at));
        assert_eq!(found.map(|at| args[at]).collect::<Vec<_>>().join(" "), expected);
    }
}

#[test]
fn a_single_large_key_is_prefetched_while_it_is_written() {
    let (mut engine, mut batch) = (crate::engine::testing::engine(), Batch::default());
    (0..10_000).for_each(|field| push(&mut batch, 0, &format!("hset key {field} value")));
    engine.apply_batch(batch.commands(), 1, 1, &mut Reply::default());
    let (mut rest, mut reply) = (Prefetched::new(batch.commands()), Reply::default());
    let arguments_per_command = rest.commands.remaining_words() / 10_000;
    for runs in 1..4 {
        engine.run_some(&mut rest, Quota::of(WARM_RUN as u32), &mut reply, 1, &mut Random::new(1));
        assert_eq!(rest.cold_arguments, (10_000 - runs * WARM_RUN) * arguments_per_command);
    }
}

#[test]
fn no_hint_changes_what_a_lookup_finds() {
    let (mut engine, mut batch) = (crate::engine::testing::engine(), Batch::default());
    (0..2000).for_each(|key| push(&mut batch, 0, &format!("set {key} {key}")));
    engine.apply_batch(batch.commands(), 1, 1, &mut Reply::default());
    let keyspace = &mut engine.keyspace;
    let keys: Vec<_> = (0..2000).map(|key| key.to_string().into_bytes()).collect();
    let hint_of = |key: &Vec<u8>| keyspace.warm_entries([(0, &key[..])].into_iter())[0].hint;
    let hints: Vec<Hint> = keys.iter().map(hint_of).collect();
    // Each removal moves another key, and leaves a position unused.
    for (at, key) in keys.iter().enumerate() {
        for hint in [hints[at], hints[at * 7 % 2000]] {
            for database in [0, 1] {
                keyspace.set_hint(hint);
                let found = keyspace.peek(database, key).map(|entry| entry.key);
                assert_eq!(found, (database == 0).then_some(&key[..]));
            }
        }
        for exists in [true, false] {
            keyspace.set_hint(hints[at]);
            assert_eq!(keyspace.remove(0, key), exists);
        }
    }
    assert!(keyspace.is_empty(0));
}
