//! Commands with keys, and those about all keys.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use support::client::{Client, Value, encode_line};
use support::wait;

use super::{check, client, next, run, start};

#[test]
fn commands_are_forwarded_split_or_refused() {
    let shards = start(3, 1, "--layout split");
    let it = &mut client(&shards, 0);
    check(
        it,
        "INCR a; ECHO x; INCR b; NOPE; INCR c; GET; LLEN a; GET a",
        "1 x 1 -ERR 1 -ERR -WRONGTYPE 1",
    );
    check(it, "MSET a 0 b 2 c 3 a 1; MGET c a d a b; EXISTS a a b d", "OK [3 1 Null 1 2] 3");
    check(it, "MSETEX 2 a 4 b 5 EX 900; PERSIST a; PERSIST b; TOUCH a b", "1 1 1 2");
    for command in ["MSETNX d 1 e 1", "MSETEX 2 a 0 b 0 XX", "RENAME a b", "BLPOP d e 0"] {
        assert!(it.call(command).text().contains("hash tag"), "{command}");
    }
    check(it, "SELECT 1; SET a 9; DBSIZE; RANDOMKEY; FLUSHDB; RANDOMKEY", "OK OK 1 a OK Null");
    check(it, "SELECT 2; MSETNX a 1 b 2; RENAME a c; DELMATCH b; KEYS *", "OK 1 OK 1 [c]");
    check(it, "SELECT 0; KEYS c; DELMATCH [ab]; UNLINK a c; SCAN x", "OK [c] 2 1 -ERR");
    check(it, "HSET a f v; HGETALL a", "1 [f v]");
    it.call("HELLO 3");
    check(it, "HGETALL a; RESET; HGETALL a", "{f v} RESET [f v]");
    it.send_command("CLIENT REPLY SKIP");
    it.send_command("INCR c");
    check(it, "INCR c; FLUSHALL; SELECT 2; DBSIZE", "2 OK OK 0");
    check(it, "SELECT 0; CLIENT CAPA shard; GET a", "OK OK -MOVED");

    // A client that has finished sending still gets all its replies.
    let mut it = client(&shards, 1);
    it.send(&["RPUSH a x", "INCR b", "BLPOP a 0", "PING"].map(encode_line).concat()).unwrap();
    it.finish_sending();
    assert_eq!(it.read_to_end(), b":1\r\n:1\r\n*2\r\n$1\r\na\r\n$1\r\nx\r\n+PONG\r\n");
}

#[test]
fn a_message_never_lands_inside_a_large_reply() {
    let shards = start(2, 1, "");
    let (mut reader, mut writer) = (client(&shards, 0), client(&shards, 0));
    let value = b"\r\n?\r\n>1\r\n-MOVED 15495 x".repeat(400_000);
    assert_eq!(writer.call_argv(&[b"MSET", b"a", &value, b"b", &value]), Value::ok());
    reader.call("HELLO 3");
    reader.call("SUBSCRIBE news");
    reader.send(&["GET a", "MGET b a"].map(encode_line).concat()).unwrap();
    reader.socket().peek(&mut [0]).unwrap();
    check(&mut writer, "PUBLISH news x; EXISTS a b", "1 2");
    let value = Value::Bulk(value);
    assert!(reader.receive().unwrap() == value);
    assert_eq!(next(&mut reader), "[message news x]");
    assert!(reader.receive().unwrap().elements() == [value.clone(), value]);
}

#[test]
fn transactions_are_atomic_or_split_on_request() {
    let shards = start(3, 1, "");
    let (it, other) = (&mut client(&shards, 0), &mut client(&shards, 1));
    check(it, "MULTI; INCR a; PING; SELECT 1; INCR a; EXEC; DBSIZE", "OK [1 PONG OK 1] 1");
    check(it, "SELECT 0; MULTI; INCR a; INCR b; EXEC; MGET a b", "OK OK -CROSSSLOT [1 Null]");
    check(it, "MULTI; INCR a; FLUSHDB; EXEC; MULTI; EXEC", "OK -ERR -EXECABORT OK []");
    check(it, "WATCH a; MULTI; INCR a; EXEC; WATCH a", "OK OK [2] OK");
    check(other, "INCR a", "3");
    check(it, "MULTI; INCR a; EXEC; WATCH a; UNWATCH", "OK Null OK OK");
    check(other, "INCR a; CONFIG SET split-transactions yes", "4 OK");
    check(it, "MULTI; INCR a; EXEC", "OK [5]");

    let split = "MULTI; MSET a 1 b 2; PUBLISH x y; INCR a; PING; MGET b a c; LLEN b; EXEC; GET a";
    check(it, split, "OK [OK 0 2 PONG [2 2 Null] -WRONGTYPE] 2");
    check(it, "WATCH a; MULTI; INCR b; EXEC", "OK OK -CROSSSLOT");
    check(it, "WATCH a b; MULTI; INCR a; EXEC", "-CROSSSLOT OK -CROSSSLOT");
    check(it, "MULTI; INCR c; RENAME a b; EXEC; MGET a b c", "OK -CROSSSLOT -EXECABORT [2 2 Null]");

    check(it, "WATCH a", "OK");
    shards.migrate("a", 2, 1);
    check(other, "INCR a", "3");
    check(
        it,
        "WATCH {a}2; MULTI; INCR a; EXEC; WATCH a; MULTI; INCR a; EXEC",
        "OK OK Null OK OK [4]",
    );
    check(it, "SELECT 2; WATCH a b; MULTI; INCR a; INCR c; DBSIZE; EXEC", "OK OK OK [1 1 2]");
}

#[test]
fn blocked_clients_and_locks_follow_their_slot_and_end_with_their_connection() {
    let shards = start(3, 1, "");
    let (mut worker, other) = (client(&shards, 0), &mut client(&shards, 1));
    let id = worker.call("CLIENT ID").text();
    let block = |worker: &mut Client| {
        worker.send_command("BLPOP a 0");
        shards.shards[0][0].wait_for("blocked_clients", "1");
    };
    block(&mut worker);
    check(other, &format!("CLIENT UNBLOCK {id} ERROR; CLIENT UNBLOCK 1"), "1 0");
    assert_eq!(next(&mut worker), "-UNBLOCKED");
    block(&mut worker);
    shards.migrate("a", 2, 1);
    check(other, "RPUSH a job", "1");
    assert_eq!(next(&mut worker), "[a job]");

    assert!(matches!(worker.call("LOCK {a}lock me 600000 ONCLOSE"), Value::Integer(_)));
    check(other, "LOCK {a}lock you 1000", "Null");
    block(&mut worker);
    drop(worker);
    assert!(matches!(other.call("LOCK {a}lock you 1000 WAIT 25000"), Value::Integer(_)));
    check(other, "RPUSH a job; LLEN a", "1 1");
}

fn scan(client: &mut Client, mut between: impl FnMut()) -> Vec<String> {
    let (mut cursor, mut keys) = ("0".to_owned(), Vec::new());
    loop {
        let page = client.call(&format!("SCAN {cursor} COUNT 20"));
        keys.extend(page.elements()[1].elements().iter().map(Value::text));
        cursor = page.elements()[0].text();
        if cursor == "0" {
            return keys;
        }
        assert!(cursor.parse::<u64>().unwrap() < 1 << 53);
        between();
    }
}

#[test]
fn no_key_is_missed_and_no_pipeline_reordered_while_slots_move() {
    let _permit = support::permit::heavy();
    let shards = start(3, 1, "");
    let it = &mut client(&shards, 1);
    let pairs: String = (0..50).map(|it| format!(" {{a}}{it} 0 {{b}}{it} 0 {{c}}{it} 0")).collect();
    check(it, &format!("MSET{pairs}"), "OK");
    assert_eq!(scan(it, || {}).len(), 150, "without a move, no key is repeated");
    for (options, expected) in [("COUNT 100000", 150), ("MATCH {?}7 COUNT 100000", 3)] {
        let page = it.call(&format!("SCAN 0 {options}"));
        let [cursor, keys] = page.elements() else { panic!("{page:?}") };
        assert_eq!((&*cursor.text(), keys.elements().len()), ("0", expected), "{options}");
    }
    assert_ne!(it.call("SCAN 0 COUNT 60").elements()[0].text(), "0", "one COUNT for all shards");
    let mut steps = 0;
    let move_behind_the_cursor = || {
        steps += 1;
        if steps == 4 {
            shards.migrate("a", 2, 0);
        }
    };
    assert_eq!(BTreeSet::from_iter(scan(it, move_behind_the_cursor)).len(), 150);

    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        for shard in 0..3 {
            let (mut it, is_done) = (client(&shards, shard), &is_done);
            scope.spawn(move || {
                let step =
                    format!("INCR {{a}}{shard}; INCR {{c}}{shard}; MGET {{a}}{shard} {{c}}{shard}");
                for round in (0..).take_while(|_| !is_done.load(Relaxed)) {
                    let counts =
                        (1..=20).map(|count| format!("{0} {0} [{0} {0}]", 20 * round + count));
                    check(&mut it, &[&*step; 20].join("; "), &Vec::from_iter(counts).join(" "));
                    check(&mut it, "DBSIZE", "150");
                    assert_eq!(it.call("KEYS *").elements().len(), 150);
                    assert_eq!(it.call("SCAN 0 COUNT 100000").elements()[1].elements().len(), 150);
                    if shard == 0 {
                        // A flush may abort the migration, so flushes must become rare.
                        let clear =
                            if u32::is_power_of_two(round) { "FLUSHDB" } else { "DELMATCH *" };
                        let replies = run(
                            &mut it,
                            &format!("SELECT 1; MSET a 1 b 1; {clear}; DBSIZE; SELECT 0"),
                        );
                        assert!(
                            ["OK OK OK 0 OK", "OK OK 2 0 OK"].contains(&&*replies),
                            "{replies}"
                        );
                    }
                }
            });
        }
        let moves = scope.spawn(|| (0..6).for_each(|it| shards.migrate("a", it % 3, (it + 1) % 3)));
        let outcome = moves.join();
        is_done.store(true, Relaxed);
        outcome.unwrap();
    });
}

#[test]
fn a_scan_misses_no_key_when_one_shard_takes_over_all_slots_of_another() {
    let shards = start(2, 1, "");
    let hand_over = |slots: &str, source: usize| {
        let [mut from, mut to] = [source, 1 - source].map(|it| shards.direct(shards.ports(it)[0]));
        let id = to.call("CLUSTER MYID").text();
        wait::until_true("the migration", wait::LONG, || {
            from.call(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slots} NODE {id}"));
            matches!(to.call("EXISTS a"), Value::Integer(_))
        });
    };
    hand_over("8192 16383", 1);
    let pairs: String = (0..300).map(|it| format!(" {it} 0")).collect();
    // Database 0 is spread, and database 2 is whole.
    for (database, owner) in [(0, 0), (2, 1)] {
        let it = &mut client(&shards, 0);
        check(it, &format!("SELECT {database}; MSET{pairs}"), "OK OK");
        let mut steps = 0;
        let keys = scan(it, || {
            steps += 1;
            if steps == 7 {
                hand_over("0 16383", owner);
            }
        });
        assert_eq!(BTreeSet::from_iter(keys).len(), 300, "database {database}");
    }
}
