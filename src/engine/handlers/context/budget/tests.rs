use support::differential::generate::Generator;
use support::differential::grammar;

use super::growth_bound;
use crate::engine::Engine;
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::base::reply::ReplyBound;
use crate::engine::command::batch::{Batch, Caller};
use crate::engine::command::{lookup, spec};
use crate::engine::handlers::context::node_memory::MemoryHooks;
use crate::engine::state::blocked::WaitEnd;
use crate::engine::testing::{
    advance, apply, check, check_all, engine, exec, flat, run_batch, run_line, run_words,
    transaction, walked, words,
};
use crate::level::Level;
use crate::numbers::MemberId;

const OK: &str = "+OK\r\n";
const SCRIPT_OVER_BUDGET: &str = "-OOM Script was stopped and rolled back";

/// An engine whose only voter has 64 MiB. In its first run, a command may allocate 14 MiB, and a
/// script a third of that.
fn small() -> Engine {
    let mut engine = engine();
    report(&mut engine, 1, 64, false);
    engine
}

fn report(engine: &mut Engine, member: u64, megabytes: u64, is_short: bool) {
    engine.begin_batch(MemberId(member));
    check(engine, &format!("RAFT.SETTING MEMORY {} {}", megabytes << 20, u8::from(is_short)), OK);
}

fn error(error: &CommandError) -> String {
    format!("-{error}\r\n")
}

fn aborted() -> String {
    error(&CommandError::OverBudget.aborting_exec())
}

fn eval(engine: &mut Engine, script: &str) -> String {
    String::from_utf8(run_words(engine, Resp2, &[b"EVAL", script.as_bytes(), b"0"])).unwrap()
}

fn keys(engine: &Engine) -> (u128, usize) {
    assert_eq!(engine.keyspace.memory(), engine.keyspace.recount_memory());
    (engine.keyspace.digest_of_values(), engine.keyspace.memory())
}

#[test]
fn sort_pays_only_for_the_elements_that_its_limit_reaches() {
    let mut engine = engine();
    let fill = "for i = 1, 150000 do redis.call('RPUSH', 'l', i) end
        for i = 1, 300 do redis.call('RPUSH', 'ones', 1) end
        redis.call('SET', 'w1', ('0'):rep(1e5))";
    assert_eq!(eval(&mut engine, fill), "$-1\r\n");
    report(&mut engine, 1, 64, false);
    for (line, expected) in [
        ("SORT l DESC LIMIT 1 2", "149999 149998"),
        ("SORT l ALPHA LIMIT 0 2", "1 10"),
        ("SORT l BY nosort LIMIT 149999 5", "150000"),
        ("SORT ones BY w* ALPHA LIMIT 0 1", "1"),
    ] {
        assert_eq!(flat(&mut engine, line), expected);
        engine.set_level(Level::LOWEST);
        check(&mut engine, line, &error(&CommandError::OverBudget));
        engine.set_level(Level::HIGHEST);
    }
}

#[test]
fn a_command_whose_result_does_not_fit_changes_nothing() {
    let mut engine = engine();
    let fill = "redis.call('SETRANGE', 'big', 15e6, 'x') redis.call('SET', 'w1', ('x'):rep(1e5))
        redis.call('SET', 'text', ('x'):rep(5000))
        for i = 1, 300 do
            local member = i .. ('x'):rep(4e4)
            redis.call('SADD', 'set', member) redis.call('ZADD', 'zset', i, member)
            redis.call('RPUSH', 'ones', 1)
        end
        redis.call('XGROUP', 'CREATE', 'x', 'g', 0, 'MKSTREAM')";
    assert_eq!(eval(&mut engine, fill), "$-1\r\n");
    report(&mut engine, 1, 80, false);
    let before = keys(&engine);
    let long = "c".repeat(1 << 20);
    for line in [
        "SETRANGE k 100000000 x",
        "SETBIT k 2147483648 1",
        "BITFIELD k SET u8 2147483648 1",
        "SETRANGE big 30000000 x",
        "BITOP NOT k big",
        "COPY big k",
        "DUMP set",
        "SUNIONCARD 1 set",
        "SUNIONSTORE k set",
        "SINTERSTORE k set set",
        "SDIFFSTORE k set none",
        "ZUNIONSTORE k 1 zset",
        "ZINTERSTORE k 1 set",
        "ZDIFFSTORE k 1 zset",
        "ZRANGESTORE k zset 0 -1",
        "GEOSEARCHSTORE k zset FROMLONLAT -180 -85 BYRADIUS 100 km",
        "SORT ones GET w* STORE k",
        "SORT_RO ones BY w* ALPHA",
        &format!("SORT_RO ones{}", " GET #".repeat(1000)),
        &format!("XREADGROUP GROUP g {long} STREAMS{}{}", " x".repeat(20), " >".repeat(20)),
        "LCS text text",
        "DEBUG POPULATE 1000000",
    ] {
        let reply = run_line(&mut engine, Resp2, line);
        let name = &line[..line.len().min(30)];
        assert!(reply == error(&CommandError::OverBudget).as_bytes(), "{name}");
    }
    assert_eq!(keys(&engine), before);
    check(&mut engine, "SUNIONCARD 1 set APPROX LIMIT 250", ":250\r\n");
    check(&mut engine, "SETBIT big 7 1", ":0\r\n");
}

#[test]
fn restore_stops_unpacking_at_the_budget() {
    let mut source = engine();
    eval(&mut source, "for i = 1, 4e5 do redis.call('SADD', 'set', i) end");
    let reply = run_line(&mut source, Resp2, "DUMP set");
    let start = reply.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    let restore: [&[u8]; 4] = [b"RESTORE", b"k", b"0", &reply[start..reply.len() - 2]];
    let refusal = run_words(&mut small(), Resp2, &restore);
    assert_eq!(refusal, error(&CommandError::OverBudget).as_bytes());
    assert_eq!(run_words(&mut source, Resp2, &restore), OK.as_bytes());
}

#[test]
fn a_script_over_its_budget_is_rolled_back_and_cannot_catch_that() {
    let mut engine = small();
    check(&mut engine, "SADD s member", ":1\r\n");
    let before = keys(&engine);
    for body in [
        "local s = ('x'):rep(2e4) while true do redis.pcall('RPUSH', 'l', s) end",
        "for i = 1, 1e9 do pcall(redis.call, 'SET', i, 1) end",
        "for i = 1, 1e9 do redis.call('SET', i, 1) redis.call('DEL', i) end",
        "redis.pcall('SETBIT', 'k', 2^31, 1)",
        "redis.pcall('SRANDMEMBER', 's', -1e6)",
        "local t = {} for i = 1, 7000 do t[i] = ARGV[1] or ('x'):rep(1e5) ARGV[1] = t[i] end
            redis.pcall('RPUSH', 'l', unpack(t))",
    ] {
        let reply = eval(&mut engine, &format!("redis.call('SADD', 's', 'other') {body} return 1"));
        assert!(reply.starts_with(SCRIPT_OVER_BUDGET), "{body}: {reply}");
        assert_eq!(keys(&engine), before, "{body}");
    }
}

#[test]
fn replaced_values_count_while_the_undo_log_keeps_them() {
    let mut engine = small();
    (0..20).for_each(|key| check(&mut engine, &format!("SETRANGE {key} 999999 x"), ":1000000\r\n"));
    let replace = "for i = 0, 19 do redis.call('DEL', i) redis.call('SETRANGE', i, 1e6, 'y') end";
    assert!(eval(&mut engine, replace).starts_with(SCRIPT_OVER_BUDGET));
    assert_eq!(eval(&mut engine, "for i = 0, 19 do redis.call('DEL', i) end"), "$-1\r\n");
    assert_eq!(engine.keyspace.memory(), 0);
}

#[test]
fn a_bulk_load_has_the_budget_of_one_command() {
    for (megabytes, fits) in [(8, true), (16, false)] {
        let mut engine = small();
        let set = |key| [words(&format!("SET {key}")), vec![vec![b'v'; 4000]]].concat();
        let load = transaction(&Vec::from_iter((0..250 * megabytes).map(set)));
        assert_eq!(run_batch(&mut engine, &load, ReplyBound::None) != aborted(), fits);
        assert_eq!(engine.keyspace.len(0), if fits { 250 * megabytes } else { 0 });
    }
}

#[test]
fn maxmemory_bounds_scripts_and_transactions() {
    let lines = ["SET a 1", "SETBIT k1 100000000 1", "SETBIT k2 100000000 1"];
    let script = "for i = 1, 2 do redis.call('SETBIT', i, 1e8, 1) end";
    let mut engine = engine();
    check(&mut engine, "RAFT.SETTING SET maxmemory 1mb", OK);
    assert_eq!(exec(&mut engine, &lines), aborted());
    assert_eq!(engine.keyspace.memory(), 0);
    check(&mut engine, "FLUSHALL", OK);
    assert!(eval(&mut engine, script).starts_with(SCRIPT_OVER_BUDGET));
    check(&mut engine, "FLUSHALL", OK);
    assert_eq!(exec(&mut engine, &lines[..2]), "*2\r\n+OK\r\n:0\r\n", "it may overshoot");
}

#[test]
fn a_pipeline_ends_at_the_ceiling_and_can_clean_up() {
    let mut engine = small();
    let value = vec![b'v'; 1 << 20];
    let mut set =
        |key: usize| run_words(&mut engine, Resp2, &[b"SET", key.to_string().as_bytes(), &value]);
    let stored = (0..100).take_while(|key| set(*key) == OK.as_bytes()).count();
    assert_eq!(stored, 32);
    check(&mut engine, "SET k v", &error(&CommandError::AtCeiling));
    assert!(eval(&mut engine, "redis.call('SET', 'k', 'v')").starts_with(SCRIPT_OVER_BUDGET));
    assert_eq!(eval(&mut engine, "return redis.call('DEL', 0, 1)"), ":2\r\n");
    check(&mut engine, "SET k v", OK);
}

#[test]
fn much_flushed_data_is_freed_before_a_command_that_amplifies() {
    let mut engine = small();
    check_all(&mut engine, &[("SETBIT k 80000000 1", ":0\r\n"), ("FLUSHALL", OK), ("SET k v", OK)]);
    assert!(engine.keyspace.has_condemned());
    check(&mut engine, "SETBIT k 80000000 1", ":0\r\n");
    assert!(!engine.keyspace.has_condemned());
}

#[test]
fn a_voter_that_is_short_of_memory_stops_the_growth_that_eviction_cannot_offset() {
    let (mut engine, refused) = (small(), &*error(&CommandError::AtCeiling));
    check(&mut engine, "SET k v", OK);
    report(&mut engine, 2, 1024, true);
    check_all(
        &mut engine,
        &[
            ("DEL k", ":1\r\n"),
            ("SET k v", refused),
            ("RAFT.SETTING SET maxmemory-policy allkeys-lru", OK),
            ("SET k v", refused),
            ("RAFT.SETTING MEMORY 1000000000 1 5000000", OK),
            ("SET k v", OK),
            ("RAFT.SETTING SET maxmemory-policy noeviction", OK),
            ("SET k v", refused),
            ("RAFT.SETTING SILENT 2", OK),
            ("SET k v", OK),
        ],
    );
}

#[test]
fn data_that_cannot_be_evicted_leaves_room_for_the_process() {
    for (policy, megabytes) in [("noeviction", 72), ("volatile-lru", 38)] {
        let mut engine = engine();
        report(&mut engine, 1, 128, false);
        check(&mut engine, &format!("RAFT.SETTING SET maxmemory-policy {policy}"), OK);
        for key in 0..1000 {
            run_line(&mut engine, Resp2, &format!("SETRANGE {key} 100000 x"));
        }
        assert_eq!(engine.keyspace.memory() >> 20, megabytes, "{policy}");
    }
}

#[test]
fn the_ceiling_follows_the_members() {
    let mut engine = small();
    report(&mut engine, 2, 1024, false);
    assert_eq!(engine.keyspace.ceiling().bytes(), Some(64 << 20));
    engine.keep_members(|member| member == MemberId(2));
    assert_eq!(engine.keyspace.ceiling().bytes(), Some(1 << 30));
}

#[test]
fn a_transaction_over_its_budget_restores_more_than_keys() {
    let mut engine = small();
    check_all(&mut engine, &[("SET k v", OK), ("RAFT.WRITE before", OK)]);
    let script = "EVAL \"redis.call('LOCK', 'l', 'me', 9999) redis.call('RAFT.WRITE', 'x')\" 0";
    let lines = [
        "SCRIPT FLUSH",
        "ACL SETUSER ann on",
        "RAFT.SETTING SET max-ttl 5",
        "DEBUG SET-ACTIVE-EXPIRE 0",
        script,
        "FLUSHALL",
        "SETBIT k 2147483648 1",
        "SET later 1",
    ];
    let before = (keys(&engine), engine.digest_beside_keys());
    assert_eq!(exec(&mut engine, &lines), aborted());
    assert_eq!((keys(&engine), engine.digest_beside_keys()), before);
}

#[test]
fn a_stopped_script_in_a_transaction_is_rolled_back_alone() {
    let mut engine = small();
    let stopped = "EVAL \"redis.call('INCR', 'n') return ('x'):rep(1e12)\" 0";
    let reply =
        exec(&mut engine, &["INCR n", stopped, "EVAL \"return redis.call('INCR', 'n')\" 0"]);
    assert!(reply.starts_with("*3\r\n:1\r\n-ERR Script was stopped") && reply.ends_with(":2\r\n"));
}

/// Random commands on keys, every third one inside a script.
fn random_commands(seed: u64, count: usize) -> Vec<Vec<Vec<u8>>> {
    let further = "\n== others\nx3 SWAPDB '0' ( '1' | '2' )\nx1 FLUSHDB\nMOVE k '1'\nRENAME k k\n";
    let mut families = grammar::read(&format!("{}{further}", grammar::TEXT)).unwrap();
    let of_sessions = ["scripts", "functions", "transactions", "users", "connections", "server"];
    families.retain(|family| !of_sessions.contains(&family.name.as_str()));
    let none = [b"none".to_vec()];
    let generator = Generator { families: &families, payloads: &none, libraries: &none };
    let steps = generator.sequence(seed, count).into_iter();
    let commands = steps.filter(|step| step.name() != "OBJECT").map(|step| step.words);
    let is_of_engine = |words: &Vec<Vec<u8>>| {
        let next = words.get(1).map(Vec::as_slice);
        let spec = lookup(&words[0]).map(spec);
        spec.is_some_and(|spec| spec.is_of_engine(next.as_ref()) && !spec.runs_script())
    };
    let script = words("EVAL \"return redis.pcall(unpack(ARGV))\" 0");
    let wrap = |(at, words)| if at % 3 == 0 { [script.clone(), words].concat() } else { words };
    commands.filter(is_of_engine).enumerate().map(wrap).collect()
}

#[test]
fn an_undo_log_changes_nothing_but_the_fate_of_a_transaction_over_its_budget() {
    for seed in 0..12 {
        let (mut logged, mut plain) = (engine(), engine());
        report(&mut logged, 1, 1024, false);
        // Compiling a script draws a random number, and a rollback leaves it in the cache.
        for engine in [&mut logged, &mut plain] {
            run_line(engine, Resp2, "SCRIPT LOAD \"return redis.pcall(unpack(ARGV))\"");
        }
        for commands in random_commands(seed, 900).chunks(150) {
            let before = keys(&logged);
            for engine in [&mut logged, &mut plain] {
                engine.keyspace.begin_walk();
                advance(engine, 20);
            }
            let failing = [commands, &[words("SETRANGE huge 500000000 x")]].concat();
            assert_eq!(run_batch(&mut logged, &transaction(&failing), ReplyBound::None), aborted());
            assert_eq!(keys(&logged).1, before.1, "seed {seed}");
            assert_eq!(keys(&logged), keys(&plain), "seed {seed}");
            run_batch(&mut logged, &transaction(commands), ReplyBound::None);
            // Outside of a transaction, only scripts have an undo log.
            let mut separate = Batch::default();
            for command in commands {
                let arguments: Vec<&[u8]> = command[1..].iter().map(Vec::as_slice).collect();
                separate.push(lookup(&command[0]).unwrap(), 0, &arguments);
            }
            run_batch(&mut plain, &separate, ReplyBound::None);
            assert_eq!(keys(&logged), keys(&plain), "seed {seed}");
            assert!(walked(&mut logged) == walked(&mut plain), "seed {seed}");
        }
    }
}

#[test]
fn a_node_that_tries_commands_with_little_room_gets_the_same_results() {
    let short = MemoryHooks { should_reclaim: |_, _| true, spare_bytes: 1, ..MemoryHooks::NONE };
    let [expected, outcome] = [MemoryHooks::NONE, short].map(|hooks| {
        let mut engine = small();
        engine.set_memory_hooks(hooks);
        let run = |commands: &[_]| apply(&mut engine, &transaction(commands));
        (Vec::from_iter(random_commands(3, 4000).chunks(4).map(run)), engine.digest())
    });
    assert_eq!(expected.0.iter().zip(&outcome.0).find(|(left, right)| left != right), None);
    assert_eq!(outcome.1, expected.1);
}

#[test]
fn a_command_that_is_not_marked_stays_within_its_growth_bound() {
    let mut engine = engine();
    for command in (0..8).flat_map(|seed| random_commands(seed, 2000)) {
        let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
        let before = engine.keyspace.memory();
        run_words(&mut engine, Resp2, &args);
        let fits = engine.keyspace.memory() <= before + growth_bound(&args[1..]);
        assert!(fits || spec(lookup(args[0]).unwrap()).may_amplify(), "{command:?}");
    }
}

#[test]
fn the_bound_of_replies_does_not_affect_the_state() {
    let bounds = [ReplyBound::None, ReplyBound::Discard, ReplyBound::Bytes(200)];
    let digests = bounds.map(|bound| {
        let mut engine = small();
        for commands in random_commands(7, 3000).chunks(10) {
            run_batch(&mut engine, &transaction(commands), bound);
        }
        engine.digest()
    });
    assert_eq!(digests, [digests[0]; 3]);
}

#[test]
fn a_reply_that_does_not_fit_is_replaced_and_the_others_stay() {
    let mut engine = engine();
    let lines = ["SADD s member", "SRANDMEMBER s -1000000", "INCR n"];
    let batch = transaction(&lines.map(words));
    let expected = format!("*3\r\n:1\r\n{}:1\r\n", error(&CommandError::ReplyTooLarge));
    assert_eq!(run_batch(&mut engine, &batch, ReplyBound::FreeMemory(|_| false)), expected);
    let whole = run_batch(&mut engine, &batch, ReplyBound::FreeMemory(|_| true));
    assert!(whole.len() > 12_000_000 && whole.ends_with("member\r\n:2\r\n"));
    assert_eq!(run_batch(&mut engine, &batch, ReplyBound::Discard), "*3\r\n");
}

#[test]
fn only_the_node_of_a_blocked_client_builds_its_reply() {
    let mut engine = engine();
    engine.set_reply_bound(ReplyBound::FreeMemory(|_| false));
    for member in [1, 2] {
        engine.begin_batch(MemberId(member));
        if member == 1 {
            engine.begin_own_batch();
        }
        let (mut batch, caller) = (Batch::default(), Caller { session: 1, protocol: Resp2 });
        batch.push_for(
            caller,
            lookup(b"xread").unwrap(),
            0,
            &[b"BLOCK", b"0", b"STREAMS", b"x", b"$"],
        );
        assert_eq!(run_batch(&mut engine, &batch, ReplyBound::None), "");
    }
    exec(&mut engine, &[&format!("XADD x * f {}", "v".repeat(100_000))]);
    let replies = engine.take_served().into_iter().map(|served| match served.end {
        WaitEnd::Reply(reply) => String::from_utf8(reply).unwrap(),
        _ => panic!("no reply"),
    });
    assert_eq!(replies.collect::<Vec<_>>(), [error(&CommandError::ReplyTooLarge), String::new()]);
}

#[test]
fn workers_can_drain_a_full_store_but_not_grow_it_without_end() {
    let mut engine = small();
    let fill = |key: u32| run_line(&mut engine, Resp2, &format!("SETRANGE {key} 100000 x"));
    assert!((0..1000).map(fill).any(|reply| reply.starts_with(b"-OOM")));
    let take = "redis.call('LPOP', 'jobs') return redis.call('RPUSH', 'taken', ('x'):rep(10000))";
    for is_short in [false, true] {
        report(&mut engine, 1, 64, is_short);
        assert!(eval(&mut engine, take).starts_with(':'));
    }
    assert!((0..200).any(|_| eval(&mut engine, take).starts_with(SCRIPT_OVER_BUDGET)));
}

#[test]
fn a_transaction_may_add_to_a_full_store_what_it_has_removed() {
    let mut engine = engine();
    report(&mut engine, 1, 256, false);
    let fill = "for i = 1, 20 do redis.call('RPUSH', 'jobs', i .. ('x'):rep(1e6)) end";
    assert_eq!(eval(&mut engine, fill), "$-1\r\n");
    check_all(&mut engine, &[("SET small x", OK), ("RAFT.SETTING SET maxmemory 10mb", OK)]);
    let (before, refusal) = (keys(&engine), error(&CommandError::OutOfMemory.aborting_exec()));
    for refused in [
        ["SET small y", "EXPIRE small 100"],
        ["LPOP nothing", "INCR taken"],
        ["DEL small", "SETRANGE small 1000 x"],
        ["LPOP jobs", "SETRANGE large 2000000 x"],
    ] {
        assert_eq!(exec(&mut engine, &refused), refusal, "{refused:?}");
        assert_eq!(keys(&engine), before);
    }
    for taken in 1..=20 {
        let reply = exec(&mut engine, &["LPOP jobs", "INCR taken"]);
        assert!(
            reply.len() > 1_000_000 && reply.ends_with(&format!(":{taken}\r\n")),
            "{reply:.99}"
        );
    }
}

#[test]
fn a_pop_whose_reply_might_not_fit_removes_nothing() {
    let mut engine = engine();
    let fill = "for i = 1, 100 do
        local it = i .. ('x'):rep(1e5)
        redis.call('RPUSH', 'l', it) redis.call('SADD', 's', it) redis.call('ZADD', 'z', i, it)
        redis.call('HSET', 'h', i, it) redis.call('XADD', 'x', i, 'f', it)
    end";
    assert_eq!(eval(&mut engine, fill), "$-1\r\n");
    check(&mut engine, "XGROUP CREATE x g 0", OK);
    report(&mut engine, 1, 112, false);
    let read = |_| run_line(&mut engine, Resp2, "XREADGROUP GROUP g c NOACK STREAMS x >").len();
    let sizes: Vec<_> = (0..10).map(read).collect();
    assert!(sizes[0] < 7 << 20 && sizes.iter().sum::<usize>() > 10_000_000, "{sizes:?}");
    for (count, start) in [(80, "-OOM"), (10, "*10\r\n$100001")] {
        let fields: Vec<_> = (1..=count).map(|it| it.to_string()).collect();
        let line = format!("HGETDEL h FIELDS {count} {}", fields.join(" "));
        assert!(run_line(&mut engine, Resp2, &line).starts_with(start.as_bytes()));
    }
    for pop in ["RPOP l", "BLMPOP 0 1 l LEFT COUNT", "SPOP s", "ZPOPMAX z", "ZMPOP 1 z MIN COUNT"] {
        let before = keys(&engine);
        assert!(run_line(&mut engine, Resp2, &format!("{pop} 80")).starts_with(b"-OOM"), "{pop}");
        assert_eq!(keys(&engine), before);
        assert!(run_line(&mut engine, Resp2, &format!("{pop} 10")).len() > 1_000_000, "{pop}");
    }
}

#[test]
fn a_move_needs_room_for_its_copies() {
    for (add, moving) in [
        ("'RPUSH', key, element", "LMOVEM {keys} LEFT LEFT COUNT {count} BULK"),
        ("'ZADD', key, 0, element", "ZMOVE {keys} MIN COUNT {count}"),
    ] {
        let mut engine = engine();
        let fill = format!(
            "local function add(key, element) redis.call({add}) end
             for i = 1, 100 do add(0, i .. ('x'):rep(15e4)) add(i, ('y'):rep(300)) end"
        );
        assert_eq!(eval(&mut engine, &fill), "$-1\r\n");
        report(&mut engine, 1, 64, false);
        let line = |from: usize, count| {
            moving.replace("{keys}", &format!("{from} {}", from + 1)).replace("{count}", count)
        };
        let before = keys(&engine);
        check(&mut engine, &line(0, "100"), &error(&CommandError::OverBudget));
        // Each key would keep the elements in its undo log.
        let chain: Vec<_> = (0..100).map(|from| line(from, "2")).collect();
        let chain: Vec<_> = chain.iter().map(String::as_str).collect();
        assert!(exec(&mut engine, &chain) == aborted(), "{moving}");
        assert_eq!(keys(&engine), before);
        assert!(exec(&mut engine, &chain[..2]).starts_with("*2\r\n*2\r\n"), "{moving}");
        assert!(run_line(&mut engine, Resp2, &line(0, "10")).starts_with(b"*10\r\n"), "{moving}");
    }
}

#[test]
fn extending_a_large_string_needs_room_only_for_the_addition() {
    let mut engine = engine();
    check(&mut engine, "SETRANGE k 20000000 x", ":20000001\r\n");
    report(&mut engine, 1, 64, false);
    check(&mut engine, "APPEND k x", ":20000002\r\n");
}

#[test]
fn a_script_borrows_unused_memory_unless_a_voter_is_short_of_it() {
    let mut engine = engine();
    let fill = "for i = 1, 9000 do redis.call('SET', i, 1) end";
    // This keeps 12 MB alive, and makes as much garbage.
    let trim = "local kept = {} for i = 1, 9000 do
        kept[i % 4000] = i .. ('x'):rep(3000) redis.call('DEL', i, kept[i % 4000])
    end return redis.call('DBSIZE')";
    assert_eq!(eval(&mut engine, fill), "$-1\r\n");
    check(&mut engine, "SETRANGE other 35000000 x", ":35000001\r\n");
    report(&mut engine, 1, 128, true);
    assert!(eval(&mut engine, trim).contains("too much memory"));
    report(&mut engine, 1, 128, false);
    assert_eq!(eval(&mut engine, trim), ":1\r\n");
}

#[test]
fn a_request_whose_reply_might_not_fit_is_rolled_back_on_all_nodes() {
    let mut engine = engine();
    eval(&mut engine, "for i = 1, 300 do redis.call('RPUSH', 'l', i .. ('x'):rep(1e5)) end");
    report(&mut engine, 1, 64, false);
    let before = keys(&engine);
    for lines in [
        &["LRANGE l 0 -1", "DEL l"][..],
        &["RENAME l mine", "LRANGE mine 0 -1", "DEL mine"],
        &["LPOP l"; 100],
        &["EVAL return(redis.call('LPOP','l')) 0"; 100],
    ] {
        let batch = transaction(&Vec::from_iter(lines.iter().map(|line| words(line))));
        for bound in [ReplyBound::None, ReplyBound::Discard, ReplyBound::Bytes(200)] {
            assert!(run_batch(&mut engine, &batch, bound) == aborted(), "{}", lines[0]);
            assert_eq!(keys(&engine), before);
        }
    }
    for element in ["job", "{ok = job}", "{big_number = job}"] {
        let script = |call| {
            format!(
                "local job, all = {call}, {{}} for i = 1, 50 do all[i] = {element} end return all"
            )
        };
        let reply = eval(&mut engine, &script("redis.call('LPOP', 'l')"));
        assert!(reply.starts_with(SCRIPT_OVER_BUDGET) && keys(&engine) == before, "{element}");
        assert!(eval(&mut engine, &script("redis.call('LINDEX', 'l', 0)")).len() > 5_000_000);
    }
    assert!(exec(&mut engine, &["LRANGE l 0 -1", "LLEN l"]).len() > 30_000_000);
    assert!(exec(&mut engine, &["LRANGE l 0 9", "DEL l"]).len() > 1_000_000);
}

/// The node would lack the memory for the reply, and the popped job would be lost.
#[test]
fn the_arguments_of_a_script_leave_less_room_for_its_reply() {
    let mut engine = engine();
    report(&mut engine, 1, 256, false);
    let (job, script) = (vec![b'j'; 30_000_000], b"return redis.call('LPOP', 'l')");
    run_words(&mut engine, Resp2, &[b"RPUSH", b"l", &job]);
    let before = keys(&engine);
    let reply = run_words(&mut engine, Resp2, &[b"EVAL", script, b"0", &job, &job[..20_000_000]]);
    assert!(reply.starts_with(SCRIPT_OVER_BUDGET.as_bytes()) && keys(&engine) == before);
    assert!(run_words(&mut engine, Resp2, &[b"EVAL", script, b"0", b"short"]).len() > job.len());
}

#[test]
fn the_arguments_of_a_script_must_fit_beside_its_work() {
    const PUSH: &str = "redis.call('RPUSH', 'l', ARGV[1])";
    let argument = vec![b'j'; 30_000_000];
    for (megabytes, script, runs) in [
        (0, format!("{PUSH} return #redis.call('LPOP', 'l')"), true),
        (50, format!("return {PUSH}"), true),
        (50, format!("{PUSH} return #redis.call('LPOP', 'l')"), false),
        (50, "return #ARGV[1]:rep(2)".to_owned(), false),
        (110, "return #ARGV[1]".to_owned(), true),
        (150, "return #ARGV[1]".to_owned(), false),
    ] {
        let mut engine = engine();
        (0..megabytes)
            .for_each(|key| drop(flat(&mut engine, &format!("SETRANGE {key} 1040000 x"))));
        report(&mut engine, 1, 256, false);
        let before = engine.keyspace.memory();
        let reply = run_words(&mut engine, Resp2, &[b"EVAL", script.as_bytes(), b"0", &argument]);
        let reply = String::from_utf8(reply).unwrap();
        assert!(reply.starts_with(if runs { ":" } else { "-" }), "{megabytes}, {script}: {reply}");
        assert!(runs || reply.contains("memory") && engine.keyspace.memory() == before, "{reply}");
    }
}

#[test]
fn a_script_also_pays_for_many_arguments_and_for_its_transaction() {
    let mut engine = engine();
    (0..185).for_each(|key| drop(flat(&mut engine, &format!("SETRANGE {key} 1040000 x"))));
    report(&mut engine, 1, 256, false);
    let script = |arguments: Vec<Vec<u8>>| [words("EVAL return(1) 0"), arguments].concat();
    for (scripts, count, len, runs) in [
        (1, 10_000, 1, true),
        (1, 400_000, 1, false),
        (10, 1, 400_000, true),
        (70, 1, 400_000, false),
    ] {
        let batch = transaction(&vec![script(vec![vec![b'x'; len]; count]); scripts]);
        let reply = apply(&mut engine, &batch);
        assert_eq!(!reply.contains("OOM"), runs, "{scripts}, {count}: {reply:.200}");
    }
}

#[test]
fn the_undo_steps_of_a_large_value_are_charged() {
    let mut engine = engine();
    eval(&mut engine, "for i = 1, 2000 do redis.call('HSET', 'h', i, ('x'):rep(1e4)) end");
    report(&mut engine, 1, 64, false);
    let count = |key, to| format!("for i = 1, {to} do redis.call('HINCRBY', '{key}', 'n', 1) end");
    assert!(eval(&mut engine, &count("h", 60_000)).starts_with(SCRIPT_OVER_BUDGET));
    assert_eq!(eval(&mut engine, &count("h", 5000)), "$-1\r\n");
    assert_eq!(eval(&mut engine, &count("small", 60_000)), "$-1\r\n");
}

#[test]
fn a_transaction_leaves_no_charge_to_the_next() {
    let mut engine = small();
    exec(&mut engine, &["EVAL return(1) 0"]);
    engine.keyspace.begin_undo();
    assert_eq!(engine.keyspace.undo_bytes(), 0);
}

#[test]
fn a_large_cache_is_dense_and_keeps_its_headroom() {
    let mut engine = engine();
    for (settings, limit, bound, is_dense) in [
        ("maxmemory-policy allkeys-lru", 512, 268, false),
        ("maxmemory 0", 1024, 742, true),
        ("maxmemory 0", 4096, 3276, true),
        ("maxmemory 1048576000", 4096, 1000, false),
        ("maxmemory-policy noeviction", 1400, 1000, true),
        ("maxmemory 1048576000", 1100, 1000, false),
    ] {
        check(&mut engine, &format!("RAFT.SETTING SET {settings}"), OK);
        report(&mut engine, 1, limit, false);
        let keyspace = &engine.keyspace;
        assert_eq!((keyspace.bound().unwrap() >> 20, keyspace.is_dense()), (bound, is_dense));
    }
    report(&mut engine, 1, 1024, false);
    let ceiling = engine.keyspace.ceiling();
    assert_eq!(ceiling.dense_headroom(742 << 20), ceiling.headroom(576 << 20));
}

#[test]
fn a_backlog_of_a_quarter_of_the_memory_can_be_taken_at_once() {
    for lines in [&["LRANGE l 0 -1", "DEL l"][..], &["LPOP l 1000"]] {
        let mut engine = engine();
        eval(
            &mut engine,
            "local v = ('x'):rep(1e6) for _ = 1, 60 do redis.call('RPUSH', 'l', v) end",
        );
        report(&mut engine, 1, 256, false);
        assert!(exec(&mut engine, lines).len() > 60_000_000 && engine.keyspace.is_empty(0));
    }
}
