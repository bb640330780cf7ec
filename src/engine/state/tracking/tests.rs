//! Tests of which clients receive invalidations for which keys.

use super::*;
use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::batch::{Batch, Caller};
use crate::engine::command::lookup;
use crate::engine::testing::{advance, engine, run_line, words};

const ONE: Subscriber = Subscriber { stream: 0, connection: 1 };
const TWO: Subscriber = Subscriber { stream: 1, connection: 1 };

fn terms(client: Subscriber) -> Terms {
    let session = u64::from(client.stream) * 100 + client.connection;
    Terms { session, is_noloop: false, prefixes: None, adds_prefixes: false, target: None }
}

fn broadcast(client: Subscriber, prefixes: &[&str]) -> Terms {
    let prefixes = prefixes.iter().map(|prefix| prefix.as_bytes().to_vec()).collect();
    Terms { prefixes: Some(prefixes), ..terms(client) }
}

fn track(engine: &mut Engine, client: Subscriber, terms: Option<Terms>) {
    engine.track(Change { client, terms });
}

/// Both clients track what they read.
fn tracking() -> Engine {
    let mut engine = engine();
    [ONE, TWO].into_iter().for_each(|client| track(&mut engine, client, Some(terms(client))));
    engine
}

/// Runs a command for a local client, with its reads tracked.
fn say(engine: &mut Engine, client: Subscriber, line: &str) -> String {
    engine.begin_client(client, true);
    let reply = run_line(engine, Protocol::Resp2, line);
    engine.end_client();
    String::from_utf8(reply).unwrap()
}

/// Runs a command for a client of another node.
fn elsewhere(engine: &mut Engine, line: &str) {
    run_line(engine, Protocol::Resp2, line);
}

/// The keys invalidated for each of the two clients. Those of a prefix are in brackets, and `*`
/// means a full flush.
fn invalidated(engine: &mut Engine) -> [String; 2] {
    let text = |key: &SmallBytes| String::from_utf8(key.to_vec()).unwrap();
    let mut all = engine.tracking.take_invalidations();
    [ONE, TWO].map(|client| {
        let found = all.iter().position(|(known, _)| *known == client);
        let Some(position) = found else { return String::new() };
        let (_, invalidation) = all.swap_remove(position);
        if invalidation.drops_all {
            assert!(invalidation.keys.is_empty() && invalidation.by_prefix.is_empty());
            return "*".to_owned();
        }
        let mut shown: Vec<String> = invalidation.keys.iter().map(text).collect();
        for keys in invalidation.by_prefix {
            let keys: Vec<&str> =
                str::from_utf8(&keys).unwrap().lines().skip(2).step_by(2).collect();
            shown.push(format!("[{}]", keys.join(" ")));
        }
        shown.join(" ")
    })
}

#[track_caller]
fn expect(engine: &mut Engine, one: &str, two: &str) {
    assert_eq!(invalidated(engine), [one, two]);
}

#[test]
fn a_reader_is_notified_once_of_a_change() {
    let mut engine = tracking();
    say(&mut engine, ONE, "GET k");
    say(&mut engine, TWO, "MGET k l k");
    assert_eq!((engine.tracking.key_count(), engine.tracking.item_count()), (2, 3));
    elsewhere(&mut engine, "SET k v");
    expect(&mut engine, "k", "k");
    elsewhere(&mut engine, "SET k w");
    expect(&mut engine, "", "");
    elsewhere(&mut engine, "SET other w");
    say(&mut engine, ONE, "DEL l");
    expect(&mut engine, "", "");
    say(&mut engine, ONE, "SET l v");
    expect(&mut engine, "", "l");
    assert_eq!((engine.tracking.key_count(), engine.tracking.item_count()), (0, 0));
}

#[test]
fn reads_are_tracked_and_writes_are_not() {
    let cases = [
        ("GET k", true),
        ("STRLEN k", true),
        ("EXISTS k", true),
        ("OBJECT ENCODING k", true),
        ("TTL k", true),
        ("GETRANGE k 0 1", true),
        ("LCS a k", true),
        ("SORT_RO k", true),
        ("ZUNION 2 a k", true),
        ("XREAD STREAMS k 0", true),
        ("HGET k f", true),
        // An error also reveals something about the key.
        ("LRANGE k 0 1", true),
        ("GETSET a v", false),
        ("GETEX k", false),
        ("INCR a", false),
        ("SORT k", false),
        ("DBSIZE", false),
        ("SCAN 0", false),
        ("PUBLISH k m", false),
    ];
    for (line, is_remembered) in cases {
        let mut engine = tracking();
        say(&mut engine, ONE, line);
        invalidated(&mut engine);
        elsewhere(&mut engine, "SET k changed");
        let expected = if is_remembered { "k" } else { "" };
        assert_eq!(invalidated(&mut engine)[0], expected, "{line}");
    }
}

#[test]
fn reads_from_before_broadcast_mode_are_ignored() {
    let mut engine = tracking();
    say(&mut engine, ONE, "GET k");
    track(&mut engine, ONE, None);
    track(&mut engine, ONE, Some(broadcast(ONE, &["a"])));
    elsewhere(&mut engine, "MSET k 1 a1 2");
    expect(&mut engine, "[a1]", "");
}

#[test]
fn a_script_tracks_only_the_keys_that_it_reads() {
    let cases = [
        ("EVAL return(redis.call('get','a')) 2 k l", "a"),
        ("EVAL_RO return(redis.call('get','k')) 2 k l", "k"),
        ("EVAL return(redis.call('dbsize')) 1 k", ""),
        ("EVAL return(redis.call('set','a','v')) 1 k", ""),
        ("EVAL_RO return(redis.call('ping')) 1 k", ""),
        ("EVAL return(1) 1 k", ""),
    ];
    for (line, expected) in cases {
        let mut engine = tracking();
        // Keys read before the script are not attributed to it.
        say(&mut engine, ONE, "GET before");
        say(&mut engine, ONE, line);
        invalidated(&mut engine);
        elsewhere(&mut engine, "MSET a 1 k 2 l 3");
        assert_eq!(invalidated(&mut engine)[0], expected, "{line}");
    }
}

#[test]
fn a_client_that_does_not_ask_for_it_is_not_remembered() {
    let mut engine = tracking();
    engine.begin_client(ONE, false);
    elsewhere(&mut engine, "GET k");
    engine.end_client();
    elsewhere(&mut engine, "GET k");
    elsewhere(&mut engine, "SET k v");
    expect(&mut engine, "", "");
}

#[test]
fn every_change_to_a_key_is_reported() {
    let cases = [
        ("SET k v", "EXPIRE k 100"),
        ("SET k v", "RENAME k l"),
        ("SET l v", "RENAME l k"),
        ("SET l v", "COPY l k"),
        ("SET k v", "MOVE k 1"),
        ("SET k v", "SETBIT k 0 1"),
        ("HSET k f v", "HINCRBY k n 1"),
        ("HSET k f v", "HEXPIRE k 100 FIELDS 1 f"),
        ("SADD k m", "SEXPIRE k 100 MEMBERS 1 m"),
        ("ZADD k 1 a 2 b", "ZPOPMIN k"),
        ("ZADD k 1 a", "ZPOPMIN k"),
        ("SADD k a b", "SPOP k"),
        ("RPUSH k a b", "LMOVE k l LEFT LEFT"),
        ("RPUSH l a b", "LMOVE l k LEFT LEFT"),
        ("XADD k 1-1 f v", "XDEL k 1-1"),
        // These changes do not trigger WATCH.
        ("XADD k 1-1 f v", "XGROUP CREATE k g 0"),
        ("PFADD k a", "PFADD k b"),
    ];
    for (made_by, changed_by) in cases {
        let mut engine = tracking();
        elsewhere(&mut engine, made_by);
        say(&mut engine, ONE, "TYPE k");
        elsewhere(&mut engine, changed_by);
        expect(&mut engine, "k", "");
    }
}

#[test]
fn group_changes_are_reported() {
    let mut engine = tracking();
    for line in ["XADD k 1-1 f v", "XADD k 2-1 f v", "XGROUP CREATE k g 0"] {
        elsewhere(&mut engine, line);
    }
    for line in [
        "XREADGROUP GROUP g c STREAMS k >",
        "XACK k g 1-1",
        "XCLAIM k g d 0 2-1",
        "XAUTOCLAIM k g e 0 0",
        "XGROUP CREATECONSUMER k g f",
        "XGROUP DELCONSUMER k g f",
        "XGROUP SETID k g 0",
        "XGROUP DESTROY k g",
    ] {
        say(&mut engine, ONE, "XINFO GROUPS k");
        elsewhere(&mut engine, line);
        assert_eq!(invalidated(&mut engine)[0], "k", "{line}");
    }
}

#[test]
fn expiry_is_reported() {
    let mut engine = tracking();
    elsewhere(&mut engine, "SET k v PX 10");
    for line in ["HSET h f v g w", "HPEXPIRE h 10 FIELDS 1 f"] {
        elsewhere(&mut engine, line);
    }
    say(&mut engine, ONE, "GET k");
    say(&mut engine, TWO, "HGETALL h");
    advance(&mut engine, 20);
    engine.expire_due(100);
    expect(&mut engine, "k", "h");
}

#[test]
fn flushing_and_swapping_lets_everybody_drop_all() {
    for line in ["FLUSHALL", "FLUSHDB", "SWAPDB 0 1"] {
        let mut engine = tracking();
        track(&mut engine, TWO, Some(broadcast(TWO, &["p"])));
        say(&mut engine, ONE, "GET k");
        say(&mut engine, ONE, line);
        expect(&mut engine, "*", "*");
        elsewhere(&mut engine, "SET k v");
        expect(&mut engine, "", "");
    }
}

#[test]
fn broadcast_clients_are_notified_by_prefix_regardless_of_reads() {
    let mut engine = engine();
    track(&mut engine, ONE, Some(broadcast(ONE, &["a:", "b:"])));
    track(&mut engine, TWO, Some(broadcast(TWO, &[""])));
    assert_eq!(engine.tracking.prefix_count(), 3);
    say(&mut engine, ONE, "GET c:1");
    assert_eq!(engine.tracking.key_count(), 0);
    elsewhere(&mut engine, "MSET b:1 v a:2 v c:1 v a:1 v a:2 v");
    expect(&mut engine, "[a:1 a:2] [b:1]", "[a:1 a:2 b:1 c:1]");
    track(&mut engine, ONE, Some(broadcast(ONE, &["c:"])));
    elsewhere(&mut engine, "MSET a:1 v c:1 v");
    expect(&mut engine, "[c:1]", "[a:1 c:1]");
    track(&mut engine, TWO, None);
    assert_eq!(engine.tracking.prefix_count(), 1);
    elsewhere(&mut engine, "DEL c:1");
    expect(&mut engine, "[c:1]", "");
}

#[test]
fn noloop_spares_its_own_changes_and_only_those() {
    let mut engine = tracking();
    track(&mut engine, ONE, Some(Terms { is_noloop: true, ..terms(ONE) }));
    track(&mut engine, TWO, Some(Terms { is_noloop: true, ..broadcast(TWO, &["k"]) }));
    say(&mut engine, ONE, "GET k");
    say(&mut engine, ONE, "SET k own");
    expect(&mut engine, "", "[k]");
    // The client's cached copy of its own write is now stale.
    say(&mut engine, TWO, "SET k other");
    expect(&mut engine, "k", "");
    say(&mut engine, ONE, "GET k");
    say(&mut engine, ONE, "SET k own");
    elsewhere(&mut engine, "SET k other");
    expect(&mut engine, "k", "[k]");
    say(&mut engine, ONE, "GET k");
    say(&mut engine, ONE, "FLUSHALL");
    expect(&mut engine, "*", "*");
}

#[test]
fn the_keys_of_a_prefix_are_encoded_once_and_counted_for_each_subscriber() {
    let mut engine = engine();
    for client in (0..100).map(|connection| Subscriber { stream: 0, connection }) {
        track(&mut engine, client, Some(broadcast(client, &["k"])));
    }
    elsewhere(&mut engine, "MSET k1 v k2 v k1 v other v");
    assert_eq!(engine.tracking.bytes(), 100 * 2 * (size_of::<SmallBytes>() + 2));
    let all = engine.tracking.take_invalidations();
    let keys = &all[0].1.by_prefix[0];
    assert_eq!((all.len(), Arc::strong_count(keys)), (100, 100));
    assert_eq!(**keys, *b"*2\r\n$2\r\nk1\r\n$2\r\nk2\r\n");
}

#[test]
fn subscribers_of_one_prefix_get_only_their_part_of_its_keys() {
    let mut engine = engine();
    let noloop = |client| Some(Terms { is_noloop: true, ..broadcast(client, &[""]) });
    track(&mut engine, ONE, noloop(ONE));
    elsewhere(&mut engine, "SET early v");
    track(&mut engine, TWO, noloop(TWO));
    say(&mut engine, ONE, "MSET one v both v one v");
    say(&mut engine, TWO, "MSET two v both v");
    expect(&mut engine, "[early] [both two]", "[both one]");
    say(&mut engine, ONE, "SET one v");
    expect(&mut engine, "", "[one]");
}

#[test]
fn at_the_limit_keys_are_evicted_and_invalidated() {
    let mut engine = tracking();
    engine.tracking.set_keys_max(2);
    for key in ["a", "b", "c", "d"] {
        say(&mut engine, ONE, &format!("GET {key}"));
    }
    assert_eq!(engine.tracking.key_count(), 2);
    let forgotten = invalidated(&mut engine)[0].clone();
    assert_eq!(forgotten.split(' ').count(), 2, "{forgotten}");
    for key in ["a", "b", "c", "d"] {
        elsewhere(&mut engine, &format!("SET {key} v"));
    }
    let changed = invalidated(&mut engine)[0].clone();
    let mut all: Vec<&str> = forgotten.split(' ').chain(changed.split(' ')).collect();
    all.sort_unstable();
    assert_eq!(all, ["a", "b", "c", "d"], "each is told once");
    engine.tracking.set_keys_max(0);
    for number in 0..100 {
        say(&mut engine, ONE, &format!("GET {number}"));
    }
    assert_eq!(engine.tracking.key_count(), 100);
    engine.tracking.set_keys_max(10);
    assert_eq!(engine.tracking.key_count(), 10);
    assert_eq!(invalidated(&mut engine)[0].split(' ').count(), 90);
}

#[test]
fn too_many_invalidations_become_a_flush() {
    let mut engine = engine();
    track(&mut engine, ONE, Some(broadcast(ONE, &[""])));
    track(&mut engine, TWO, Some(terms(TWO)));
    let key = "x".repeat(INVALIDATED_BYTES_MAX / 16);
    for number in 0..15 {
        elsewhere(&mut engine, &format!("SET {key}{number} v"));
    }
    assert_eq!(invalidated(&mut engine)[0].matches(&key).count(), 15);
    for number in 0..17 {
        elsewhere(&mut engine, &format!("SET {key}{number} v"));
    }
    expect(&mut engine, "*", "*");
    elsewhere(&mut engine, "SET k v");
    expect(&mut engine, "[k]", "");
}

#[test]
fn a_client_that_stops_tracking_gets_nothing_and_costs_nothing() {
    let mut engine = tracking();
    say(&mut engine, ONE, "GET k");
    say(&mut engine, TWO, "GET k");
    track(&mut engine, ONE, None);
    elsewhere(&mut engine, "SET k v");
    expect(&mut engine, "", "k");
    say(&mut engine, TWO, "GET k");
    track(&mut engine, TWO, None);
    assert!(!engine.tracking.is_active());
    assert_eq!((engine.tracking.key_count(), engine.tracking.item_count()), (0, 0));
    elsewhere(&mut engine, "SET k v");
    assert!(!engine.keyspace.has_news() && !engine.tracking.has_invalidations());
}

#[test]
fn a_new_state_flushes_all_caches_and_tracking_continues() {
    let mut engine = tracking();
    say(&mut engine, ONE, "GET k");
    engine.replace_state(crate::engine::testing::engine());
    expect(&mut engine, "*", "*");
    say(&mut engine, ONE, "GET k");
    elsewhere(&mut engine, "SET k v");
    expect(&mut engine, "k", "");
}

#[test]
fn tracking_leaves_no_trace_in_the_state() {
    let (mut plain, mut tracked) = (engine(), tracking());
    for line in ["SET k v", "GET k", "HSET h f v", "XADD x 1-1 f v", "XGROUP CREATE x g 0"] {
        elsewhere(&mut plain, line);
        say(&mut tracked, ONE, line);
    }
    assert_eq!(plain.digest(), tracked.digest());
}

/// Runs a transaction for the given local client or, with `None`, for a remote one.
fn transaction(engine: &mut Engine, client: Option<Subscriber>, lines: &[&str]) {
    let mut queued = Batch::default();
    for line in lines {
        let words = words(line);
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        queued.push(lookup(words[0]).unwrap(), 0, &words[1..]);
    }
    let mut batch = Batch::default();
    batch.push_transaction(None, lookup(b"exec").unwrap(), &queued, lines.len() as u32);
    if let Some(client) = client {
        engine.begin_client(client, true);
    }
    let now_ms = engine.keyspace.clock_ms();
    let mut reply = Reply::default();
    engine.run_next(&mut batch.commands(), &mut reply, now_ms, &mut Random::new(1));
    engine.end_client();
}

#[test]
fn reads_of_a_transaction_are_remembered_in_their_order_with_its_changes() {
    let mut engine = tracking();
    transaction(&mut engine, Some(ONE), &["GET k", "SET k v", "GET l"]);
    expect(&mut engine, "k", "");
    transaction(&mut engine, Some(ONE), &["SET k v", "GET k"]);
    expect(&mut engine, "", "");
    transaction(&mut engine, None, &["SET k v", "SET l v"]);
    expect(&mut engine, "k l", "");
}

#[test]
fn an_unblocked_client_is_tracked_for_the_keys_it_gets() {
    let mut engine = tracking();
    let here = MemberId(7);
    let wait = |engine: &mut Engine, member: MemberId, client: Subscriber| {
        engine.begin_batch(member);
        let is_here = member == here;
        if is_here {
            engine.begin_own_batch();
            engine.begin_client(client, true);
        }
        let caller = Caller { session: terms(client).session, protocol: Protocol::Resp2 };
        let mut batch = Batch::default();
        let arguments: [&[u8]; 5] = [b"BLOCK", b"0", b"STREAMS", b"k", b"$"];
        batch.push_for(caller, lookup(b"xread").unwrap(), 0, &arguments);
        let now_ms = engine.keyspace.clock_ms();
        let mut reply = Reply::default();
        engine.run_next(&mut batch.commands(), &mut reply, now_ms, &mut Random::new(1));
        engine.end_client();
    };
    wait(&mut engine, here, ONE);
    // A client of another node with the same session number as the second local client.
    wait(&mut engine, MemberId(8), TWO);
    let add = |engine: &mut Engine, id: &str| {
        let mut batch = Batch::default();
        batch.push(lookup(b"xadd").unwrap(), 0, &[b"k", id.as_bytes(), b"f", b"v"]);
        let now_ms = engine.keyspace.clock_ms();
        let mut reply = Reply::default();
        engine.run_next(&mut batch.commands(), &mut reply, now_ms, &mut Random::new(1));
    };
    add(&mut engine, "1-1");
    assert_eq!(engine.take_served().len(), 2);
    // The client read the key when it blocked.
    expect(&mut engine, "k", "");
    add(&mut engine, "2-1");
    expect(&mut engine, "k", "");
    add(&mut engine, "3-1");
    expect(&mut engine, "", "");
}

#[test]
fn prefixes_are_added_or_replaced() {
    let mut engine = engine();
    track(&mut engine, ONE, Some(broadcast(ONE, &["a", "b"])));
    track(&mut engine, ONE, Some(Terms { adds_prefixes: true, ..broadcast(ONE, &["c"]) }));
    assert_eq!(engine.tracking.prefix_count(), 3);
    elsewhere(&mut engine, "MSET a1 v c1 v d1 v");
    expect(&mut engine, "[a1] [c1]", "");
    track(&mut engine, ONE, Some(broadcast(ONE, &["d"])));
    assert_eq!(engine.tracking.prefix_count(), 1);
}

#[test]
fn the_search_for_prefixes_finds_what_a_full_scan_finds() {
    let mut random = Random::new(1);
    let mut text = || (0..random.below(6)).map(|_| random.below(3) as u8).collect::<Vec<u8>>();
    for _ in 0..500 {
        let prefixes: BTreeMap<Vec<u8>, ()> = (0..30).map(|_| (text(), ())).collect();
        let key = text();
        let scanned = prefixes.iter().rev().filter(|(prefix, ())| key.starts_with(prefix));
        assert!(prefixes_of(&prefixes, &key).eq(scanned), "{key:?} in {prefixes:?}");
    }
}
