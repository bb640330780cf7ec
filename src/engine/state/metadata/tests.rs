use super::*;
use crate::engine::Engine;
use crate::engine::base::pools::Pools;
use crate::engine::testing::{engine, send, words};
use crate::sys::counting::{heap_bytes, take_largest};

const POOLS: Pools = Pools::of(128 << 20);

fn run(engine: &mut Engine, line: &str) -> String {
    send(engine, 1, &words(line))
}

#[track_caller]
fn succeeds(engine: &mut Engine, line: &str) -> String {
    let reply = run(engine, line);
    assert!(!reply.starts_with('-'), "{reply}");
    reply
}

fn small() -> Engine {
    let mut engine = engine();
    succeeds(&mut engine, &format!("RAFT.SETTING MEMORY {} 0", POOLS.limit()));
    engine
}

/// Repeats a command from new sessions, with long fresh names for `{}`. Returns the first error.
fn repeat(engine: &mut Engine, line: &str) -> Option<String> {
    let filler = "n".repeat(20_000);
    let command = |round| words(&line.replace("{}", &format!("{filler}{round}")));
    (2..300).map(|round| send(engine, round, &command(round))).find(|it| it.starts_with('-'))
}

fn eval(engine: &mut Engine, script: &str) -> String {
    send(engine, 1, &["EVAL", script, "0"].map(Vec::from))
}

#[test]
fn each_kind_stops_at_its_quota() {
    let library = "FUNCTION LOAD \"#!lua name={}\\nredis.register_function('{}', function() end)\"";
    let mut engine = small();
    for (kind, line) in [
        (Kind::Locks, "LOCK l{} owner 9999"),
        (Kind::Blocked, "BLPOP {} 0"),
        (Kind::Watches, "WATCH {}"),
        (Kind::Users, "ACL SETUSER {}"),
        (Kind::Scripts, "SCRIPT LOAD --{}"),
        (Kind::Libraries, library),
    ] {
        assert_eq!(repeat(&mut engine, line), Some(format!("-{}\r\n", kind.refusal())));
        assert!(engine.footprint_of(kind) > POOLS.quota(kind) / 10 * 9, "{kind:?}");
    }
    succeeds(&mut engine, &format!("LOCK l{}2 owner 9999", "n".repeat(20_000)));
}

#[test]
fn a_cache_makes_room_for_metadata() {
    let mut engine = small();
    succeeds(&mut engine, "RAFT.SETTING SET maxmemory-policy allkeys-lru");
    repeat(&mut engine, "SCRIPT LOAD --{}");
    assert!(
        engine.keyspace.bound().unwrap().abs_diff(POOLS.cache() as usize - (3 << 20)) < 100_000
    );
    succeeds(&mut engine, "SCRIPT FLUSH");
    succeeds(&mut engine, "SET k v");
    assert_eq!(engine.keyspace.bound(), Some(POOLS.cache() as usize));
}

#[test]
fn users_can_be_revoked_when_nothing_else_fits() {
    let mut engine = small();
    succeeds(&mut engine, "ACL SETUSER app on >secret +@all ~*");
    repeat(&mut engine, "ACL SETUSER {}");
    succeeds(&mut engine, "SET k v");
    succeeds(&mut engine, "RAFT.SETTING SET maxmemory 1");
    assert!(run(&mut engine, "ACL SETUSER app >second").starts_with("-OOM"));
    for rules in ["-flushall -@admin", "resetpass >new", "off", "reset"] {
        succeeds(&mut engine, &format!("ACL SETUSER app {rules}"));
    }
}

#[test]
fn rules_that_cannot_fit_are_not_built() {
    let (mut engine, command) =
        (small(), words(&format!("ACL SETUSER a{}", " ()".repeat(100_000))));
    take_largest();
    assert!(send(&mut engine, 1, &command).starts_with("-OOM"));
    assert!(take_largest() < 4 << 20);
}

#[test]
fn a_stream_can_be_drained_after_a_leak_has_used_up_the_grace() {
    let mut engine = small();
    eval(&mut engine, "for i = 1, 300 do redis.call('XADD', 's', i, 'f', 'v') end");
    succeeds(&mut engine, "XGROUP CREATE s g 0");
    succeeds(&mut engine, "SETRANGE ballast 1000000 x");
    succeeds(&mut engine, "RAFT.SETTING SET maxmemory 1");
    assert!(repeat(&mut engine, "XREADGROUP GROUP g {} STREAMS s 0").unwrap().starts_with("-OOM"));
    assert_eq!(engine.keyspace.memory() / POOLS.grace(), 1);
    let read = "XREADGROUP GROUP g worker STREAMS s >";
    succeeds(&mut engine, read);
    assert!(run(&mut engine, read).starts_with("-OOM"));
    for id in 1..=300 {
        assert_eq!(run(&mut engine, &format!("XACK s g {id}")), ":1\r\n");
        succeeds(&mut engine, read);
    }
}

#[test]
fn scripts_that_may_exceed_maxmemory_share_one_overshoot() {
    let mut engine = small();
    succeeds(&mut engine, "RAFT.SETTING SET maxmemory 1");
    let line = "EVAL \"#!lua flags=allow-oom\\nredis.call('SETRANGE', KEYS[1], 1e6, 1)\" 1 {}";
    assert!(repeat(&mut engine, line).unwrap().starts_with("-OOM"));
    assert_eq!(engine.keyspace.memory() >> 20, 15);
}

#[test]
fn compiled_scripts_are_bounded_counted_and_can_be_shed() {
    let mut engine = small();
    for round in 0..100 {
        assert_eq!(
            eval(&mut engine, &format!("return #'{round:03}{}'", "x".repeat(199_997))),
            ":200000\r\n"
        );
        assert!(engine.scratch_bytes() < 8 << 20 && engine.state_bytes() < 5 << 20);
    }
    eval(&mut engine, "return 1");
    let (counted, before) = (engine.scratch_bytes(), heap_bytes());
    engine.shed_scratch();
    let freed = before.wrapping_sub(heap_bytes());
    assert!(freed.abs_diff(counted) < counted / 4, "{freed} {counted}");
}

#[test]
fn lua_memory_follows_the_headroom_whatever_a_node_has_cached() {
    let scripts = [
        "local t = {} for i = 1, 1e4 do t[i] = ('x'):rep(1e3) .. i end".to_owned(),
        "local s, t = ('x'):rep(1e5), {} for i = 1, 40 do t[i] = s end cmsgpack.pack(t)".to_owned(),
        format!("return {}1", "0".repeat(5 << 20)),
    ];
    for script in scripts {
        let mut engine = engine();
        assert!(!eval(&mut engine, &script).starts_with('-'));
        succeeds(&mut engine, "RAFT.SETTING MEMORY 30000000 0");
        let reply = eval(&mut engine, &script);
        assert!(reply.contains("too much memory") || reply.contains("too long"), "{reply}");
        engine.shed_scratch();
        assert_eq!(eval(&mut engine, &script), reply);
        let garbage = "for i = 1, 3e4 do local s = ('x'):rep(1e3) .. i end return 1";
        assert_eq!(eval(&mut engine, garbage), ":1\r\n");
    }
}

#[test]
fn a_large_request_leaves_no_large_buffer_behind() {
    let mut engine = engine();
    succeeds(&mut engine, "RAFT.SETTING SET notify-keyspace-events KEA");
    let before = heap_bytes();
    for call in ["'LOCK', i, 'owner', 9999", "'DEL', i"] {
        assert_eq!(
            eval(&mut engine, &format!("for i = 1, 1e4 do redis.call({call}) end")),
            "$-1\r\n"
        );
    }
    succeeds(&mut engine, "FLUSHALL");
    engine.shed_scratch();
    let kept = heap_bytes().wrapping_sub(before);
    assert!(kept < 256 << 10, "{kept}");
}

#[test]
fn the_sources_of_an_import_count() {
    use crate::engine::state::import::{Import, Origin, Reached, Upstream};

    let origin = Origin { slots: Default::default(), nodes: vec!["a".repeat(200); 64] };
    let upstream =
        Upstream { origin, session: 0, units: 0, reached: Reached::default(), is_linked: false };
    let mut engine = Engine::new(1);
    let before = engine.metadata_bytes();
    engine.set_import(Import::default().with_upstreams(vec![upstream.clone()], false));
    assert!(engine.metadata_bytes() - before > 64 * 200);
}

#[test]
fn every_client_of_three_small_nodes_can_block() {
    let blocked = |maxmemory: usize, is_short: u8| {
        let mut engine = engine();
        succeeds(&mut engine, "SET k v");
        succeeds(&mut engine, &format!("RAFT.SETTING SET maxmemory {maxmemory}"));
        succeeds(&mut engine, &format!("RAFT.SETTING MEMORY {} {is_short}", 256 << 20));
        let block = |it| send(&mut engine, it, &words(&format!("BLPOP replies:{it:020} 0")));
        (2..60_000).map(block).take_while(String::is_empty).count()
    };
    for maxmemory in [0, 1] {
        assert!((30_000..50_000).contains(&blocked(maxmemory, 0)));
    }
    assert!((9_900..15_000).contains(&blocked(0, 1)));
}
