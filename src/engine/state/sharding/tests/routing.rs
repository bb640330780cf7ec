//! Which commands run, and the errors of those that do not.

use super::*;
use crate::engine::command::{keys_of, table};
use crate::engine::run::pending_writes::PendingWrites;
use crate::engine::state::sharding::{Route, route};
use crate::engine::testing::exec;
use crate::numbers::Index;

const DOWN: &str = "-CLUSTERDOWN The cluster is down|";

#[test]
fn commands_run_only_for_one_served_slot() {
    expect(
        &mut Shards::new().a,
        &[
            ("SET b 1", "+OK|"),
            ("MSET b 1 {b}2 2", "+OK|"),
            ("SET a 1", A_IS_ELSEWHERE),
            ("GET a", A_IS_ELSEWHERE),
            ("MGET a {a}2", A_IS_ELSEWHERE),
            ("OBJECT ENCODING a", A_IS_ELSEWHERE),
            ("MEMORY USAGE a", A_IS_ELSEWHERE),
            ("BLPOP a 0", A_IS_ELSEWHERE),
            ("XREAD BLOCK 0 STREAMS a $", A_IS_ELSEWHERE),
            ("WATCH a", A_IS_ELSEWHERE),
            ("SPUBLISH a x", A_IS_ELSEWHERE),
            ("RAFT.DUMP a", A_IS_ELSEWHERE),
            ("EVAL return 1 a", A_IS_ELSEWHERE),
            ("SPUBLISH b x", ":0|"),
            ("PUBLISH a x", ":0|"),
            ("MSET b 1 c 2", CROSS_SLOT),
            ("MSET a 1 b 2", CROSS_SLOT),
            ("WATCH b c", CROSS_SLOT),
            ("SORT b STORE c", CROSS_SLOT),
            ("ZUNIONSTORE b 1 c", CROSS_SLOT),
            ("GEORADIUS b 0 0 1 km STORE c", CROSS_SLOT),
            ("EVAL return 5 a", "-ERR Number of keys can't be greater than number of args|"),
            ("DBSIZE", ":2|"),
        ],
    );
}

#[test]
fn the_route_covers_the_keys_that_acl_checks() {
    let pool =
        ["a", "b", "1", "2", "0", "STORE", "STREAMS", "GROUP", "KEYS", ""].map(str::as_bytes);
    let mut random = Random::new(1);
    for spec in table::all().filter(|it| it.key_specs().iter().all(|it| it.access.is_some())) {
        let id = lookup(spec.name.as_bytes()).unwrap();
        for _ in 0..200 {
            let mut argv = vec![spec.name.as_bytes()];
            let subcommand = spec.subcommands.get(random.below(spec.subcommands.len().max(1)));
            argv.extend(subcommand.map(|it| it.name.as_bytes()));
            argv.extend((0..random.below(9)).map(|_| pool[random.below(pool.len())]));
            if !subcommand.unwrap_or(spec).accepts(argv.len()) {
                continue;
            }
            let keys = Route::of_keys(keys_of(spec, &argv).into_iter().map(|at| argv[at]));
            // With an invalid key count, the command fails wherever it runs.
            assert!(keys == Route::NoKeys || route(id, &argv[1..]) == keys, "{argv:?}");
        }
    }
}

#[test]
fn a_shard_has_only_database_0() {
    let mut shards = Shards::new();
    expect(
        &mut shards.a,
        &[
            ("SET b 1", "+OK|"),
            ("MOVE b 1", "-ERR MOVE is not allowed in cluster mode|"),
            ("SWAPDB 0 0", "-ERR SWAPDB is not allowed in cluster mode|"),
            ("COPY b {b}2 DB 1", "-ERR DB index is out of range|"),
            ("COPY b {b}2 DB 0", ":1|"),
            ("EVAL redis.call('select',1) 0", "-ERR SELECT is not allowed in cluster mode"),
            ("EVAL redis.call('select',0) 0", "$-1|"),
        ],
    );
    for line in ["SET b 1", "EVAL redis.call('set','b',1) 0"] {
        assert!(say_in(&mut shards.a, (1, 1), line).starts_with("-ERR DB index is out of range"));
    }
    for line in ["DEBUG POPULATE 100", "FLUSHDB"] {
        assert_eq!(say_in(&mut shards.a, (1, 1), line), "+OK|");
        assert_eq!((shards.a.keyspace.len(0), shards.a.keyspace.len(1)), (2, 0));
    }
}

#[test]
fn enrollment_needs_empty_databases_and_no_import() {
    let (mut engine, request) = (engine(), enrollment("a", "0-16383", false));
    say_in(&mut engine, (1, 5), "SET k v");
    assert!(try_apply(&mut engine, &request).contains("database 5 has keys"));
    expect(&mut engine, &[("FLUSHALL", "+OK|"), ("RAFT.IMPORT FOLLOW host 1 u p", "+OK|")]);
    assert!(try_apply(&mut engine, &request).contains("while it imports data"));
    expect(&mut engine, &[("RAFT.IMPORT STOP", "+OK|"), ("SET k v", "+OK|")]);
    say(&mut engine, "RAFT.SETTING SET maxmemory 1 maxmemory-policy noeviction");
    apply(&mut engine, &request);
    expect(&mut engine, &[("SET k v", "-OOM"), ("CLUSTER COUNTKEYSINSLOT 7629", ":1|")]);
}

#[test]
fn damaged_requests_leave_a_valid_state() {
    let mut shards = Shards::new();
    let request = Request::Learn { view: state(&shards.b).view().clone(), to: None };
    let bytes = shard::encode(&request);
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 1 << (at % 8);
        for payload in [&damaged[..], &bytes[..at]] {
            run_words(&mut shards.a, Protocol::Resp2, &[b"RAFT.SHARD", b"APPLY", payload]);
            assert!(state(&shards.a).is_valid());
        }
    }
    assert_eq!(shards.a.panics.on_this_node, 0);
}

#[test]
fn without_a_node_to_redirect_to_the_cluster_is_down() {
    let mut joining = engine();
    apply(&mut joining, &enrollment("a", "0-100", true));
    expect(&mut joining, &[("GET b", DOWN), ("DBSIZE", ":0|")]);
    let mut alone = engine();
    apply(&mut alone, &enrollment("a", "0-8191", false));
    expect(&mut alone, &[("GET a", "-CLUSTERDOWN Hash slot not served|")]);
    let mut shards = Shards::new();
    apply(&mut shards.a, &Request::Reach { name: "b".to_owned(), is_reachable: false });
    expect(&mut shards.a, &[("GET a", DOWN), ("GET b", "$-1|")]);
}

#[test]
fn a_recovered_shard_serves_only_after_it_has_joined_again() {
    let mut shards = Shards::new();
    expect(&mut shards.a, &[("SET b 1", "+OK|"), ("RAFT.SHARD RECOVER f00", "+OK|")]);
    expect(&mut shards.a, &[("GET b", DOWN)]);
    assert_eq!(
        state(&shards.a).view().own().incarnation,
        Incarnation { number: 2, cluster: 0xf00 }
    );
    shards.gossip();
    expect(&mut shards.a, &[("GET b", DOWN)]);
    apply(&mut shards.a, &Request::Describe(Details { users: 1, ..Details::default() }));
    shards.gossip();
    expect(&mut shards.a, &[("GET b", "$1|1|")]);
}

#[test]
fn a_transaction_has_one_served_slot() {
    let mut shards = Shards::new();
    let mut run = |lines| text(exec(&mut shards.a, lines).as_bytes());
    assert_eq!(run(&["SET b 1", "SET c 1"]), CROSS_SLOT);
    assert_eq!(run(&["DBSIZE", "SET a 1"]), A_IS_ELSEWHERE);
    assert_eq!(run(&["DBSIZE", "SET b 1", "INCR {b}2"]), "*3|:0|+OK|:1|");
}

#[test]
fn sort_patterns_stay_in_the_slot() {
    let mut shards = Shards::new();
    say(&mut shards.a, "RPUSH {b}l 1");
    for options in ["BY {b}w*", "BY {b}w*->f", "BY nosort", "GET #", "GET b", "GET {b}*"] {
        expect(&mut shards.a, &[(&format!("SORT {{b}}l {options}"), "*1|")]);
    }
    for pattern in ["w*", "{c}w*", "w*{b}", "w?{b}*", "{b*}", "{}{b}*"] {
        for option in ["BY", "GET"] {
            let error = format!("-ERR {option} option of SORT denied in Cluster mode when keys");
            expect(&mut shards.a, &[(&format!("SORT_RO {{b}}l {option} {pattern}"), &error)]);
        }
    }
}

#[test]
fn scripts_follow_the_rules_of_redis_cluster() {
    const NOT_LOCAL: &str = "-ERR Script attempted to access a non local key in a cluster node";
    const OTHER: &str = "-ERR Script attempted to access keys that do not hash to the same slot";
    const NO_CLUSTER: &str = "-ERR Can not run script on cluster, 'no-cluster' flag is set.|";
    let cases = [
        ("EVAL redis.call('get','a') 0", NOT_LOCAL),
        ("EVAL redis.call('spublish','a','x') 0", NOT_LOCAL),
        ("EVAL redis.call('get','c') 1 b", "$-1|"),
        (
            "EVAL redis.call('mget','c','b') 1 b",
            "-ERR Command 'mget' in script attempted to access",
        ),
        ("EVAL \"#!lua\\nredis.call('get','c')\" 1 b", OTHER),
        ("EVAL \"#!lua\\nredis.call('get','a')\" 1 b", NOT_LOCAL),
        ("EVAL \"#!lua\\nredis.call('get','c')\" 0", "$-1|"),
        ("EVAL \"#!lua\\nredis.call('get','b') redis.call('get','c')\" 0", OTHER),
        ("EVAL \"#!lua flags=allow-cross-slot-keys\\nredis.call('get','c')\" 1 b", "$-1|"),
        ("EVAL \"#!lua flags=allow-cross-slot-keys\\nreturn\" 2 b c", CROSS_SLOT),
        ("EVAL \"#!lua flags=no-cluster\\nreturn\" 0", NO_CLUSTER),
        ("EVAL \"return redis.call('cluster','keyslot','a')\" 0", ":15495|"),
        ("EVAL \"return redis.call('info','cluster')\" 0", "$30|# Cluster|cluster_enabled:1|"),
        ("FCALL f 1 b", OTHER),
        ("FCALL f 1 c", "$-1|"),
    ];
    let library =
        "#!lua name=l\\nredis.register_function('f',function() redis.call('get','c') end)";
    for uses_evaluator in [false, true] {
        let mut shards = Shards::new();
        shards.a.runtime.set_evaluator(uses_evaluator);
        say(&mut shards.a, &format!("FUNCTION LOAD \"{library}\""));
        expect(&mut shards.a, &cases);
    }
}

#[test]
fn a_pending_request_conflicts_with_every_leased_read() {
    let engine = Shards::new().a;
    let (mut write, mut read) = (Batch::default(), Batch::default());
    let request = shard::encode(&Request::Freeze { id: JOB });
    write.push(lookup(b"raft.shard").unwrap(), 0, &[b"APPLY", &request]);
    read.push(lookup(b"get").unwrap(), 0, &[b"b"]);
    let mut pending = PendingWrites::default();
    assert!(!pending.conflicts_with(&engine, read.commands()));
    pending.add_batch(&engine, Index(engine.keyspace.entry_index() + 1), write.commands());
    assert!(pending.conflicts_with(&engine, read.commands()));
}

/// Runs a subcommand of RAFT.SHARD for the job.
fn for_job(engine: &mut Engine, name: &str, rest: &[&[u8]]) -> String {
    let id = shard::encode(&JOB);
    let argv = [&[b"RAFT.SHARD", name.as_bytes(), &id], rest].concat();
    text(&run_words(engine, Protocol::Resp2, &argv))
}

#[test]
fn a_drained_slot_is_not_redirected_before_the_handover() {
    let mut shards = Shards::new();
    shards.start(SLOT_OF_B);
    assert_eq!(for_job(&mut shards.a, "DRAIN", &[]), "+OK|");
    expect(&mut shards.a, &[("SET b 1", "+OK|")]);
    let counts = [b"3", b"1", b"3", b"3"].map(|nets| {
        for_job(&mut shards.a, "DRAINED", &[nets]);
        state(&shards.a).draining().unwrap().1
    });
    assert_eq!(counts, [0, 1, 1, 2]);
    shards.freeze();
    let script = "EVAL_RO \"return redis.call('GET', 'b')\" 1 b";
    expect(&mut shards.a, &[("GET b", "$1|1|"), (script, "$1|1|"), ("SET a 1", A_IS_ELSEWHERE)]);
    assert!(state(&shards.a).sending().is_some(), "reads do not abort the job");
    expect(&mut shards.a, &[("INCR b", ":2|")]);
    shards.hand_over();
    shards.gossip();
    expect(&mut shards.a, &[("INCR b", ":3|")]);
    expect(&mut shards.b, &[("GET b", "-MOVED 3300 one:7001|")]);
}
