//! A script that is stopped by a limit is rolled back completely.

use support::differential::generate::Generator;
use support::differential::grammar;

use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::state::pubsub::{Change, Published, Subscriber, Topic};
use crate::engine::testing::{advance, check, engine, run_line, run_words, walked, words};

/// Runs its arguments as commands, each prefixed with its argument count. If given a key, it then
/// exceeds a limit.
const SCRIPT: &str = "local at, replies = 1, {}
    while ARGV[at] do
        local last = at + ARGV[at]
        replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, last))
        at = last + 1
    end
    return KEYS[1] and ('x'):rep(1e12) or replies";

/// Commands that the differential test rarely or never generates.
const FURTHER: &str = "
== others
LOCK s ( 'ann' | 'bob' ) '100000'
UNLOCK s ( 'ann' | 'bob' )
x2 'RAFT.WRITE' val
x2 SWAPDB '0' ( '1' | '2' )
x1 FLUSHDB
MOVE k ( '0' | '1' )
x2 SELECT ( '0' | '1' )
x20 RENAME k k
PEXPIRE k '15'
x30 HPEXPIRE h ( '15' | '900' ) FIELDS #{ field }
x20 SPEXPIRE t ( '0' | '15' | '900' ) MEMBERS #{ member }
x10 SADDEX t [ PX ( '15' | '900' ) ] MEMBERS #{ member }
x5 SPERSIST t MEMBERS #{ member }
XADD x IDMP consumer field '*' field val
XADD x ( ACKED | DELREF ) MAXLEN '95' '*' field val
XNACK x group ( FAIL | SILENT ) IDS #{ id }
XACKDEL x group DELREF IDS #{ id }
XREADGROUP GROUP group consumer COUNT '3' CLAIM '0' STREAMS x '>'
PUBLISH 'news' val
";

/// Creates two keys of each type, with values too large for the undo log to copy.
const FILL: &str = "for k = 1, 2 do
    redis.call('DEL', 's' .. k, 'b' .. k, 'l' .. k, 'h' .. k, 't' .. k, 'z' .. k, 'x' .. k)
    for i = 1, 140 do
        redis.call('APPEND', 's' .. k, 'some text')
        redis.call('APPEND', 'b' .. k, 'some bits')
        redis.call('RPUSH', 'l' .. k, 'v' .. i % 9, ('long'):rep(i % 40))
        redis.call('HSET', 'h' .. k, 'f' .. i, i)
        redis.call('SADD', 't' .. k, 'm' .. i)
        redis.call('ZADD', 'z' .. k, i % 50, 'm' .. i)
        redis.call('XADD', 'x' .. k, math.ceil(i / 4) .. '-*', 'f1', ('long'):rep(i % 3 * 400))
    end
    redis.call('XGROUP', 'CREATE', 'x' .. k, 'group1', 0)
    redis.call('XREADGROUP', 'GROUP', 'group1', 'consumer1', 'COUNT', 30, 'STREAMS', 'x' .. k, '>')
end";

fn run(engine: &mut Engine, commands: &[Vec<Vec<u8>>], is_stopped: bool) -> Vec<u8> {
    let mut all = vec![b"EVAL".to_vec(), SCRIPT.into()];
    all.extend(words(if is_stopped { "1 stop" } else { "0" }));
    for command in commands {
        all.push(command.len().to_string().into_bytes());
        all.extend(command.iter().cloned());
    }
    let reply = run_words(engine, Resp2, &all.iter().map(Vec::as_slice).collect::<Vec<_>>());
    assert_eq!(reply.starts_with(b"-ERR Script was stopped"), is_stopped);
    reply
}

/// The state without the versions of keys.
fn state(engine: &Engine) -> impl PartialEq + std::fmt::Debug + use<> {
    let keyspace = &engine.keyspace;
    assert_eq!(keyspace.memory(), keyspace.recount_memory());
    let counts = [0, 1, 2].map(|it| (keyspace.volatile_len(it), keyspace.expiring_hash_len(it)));
    let values = (keyspace.digest_of_values(), keyspace.memory(), keyspace.next_deadline());
    (values, counts, engine.digest_beside_keys())
}

/// Everything that the engine has output since the last call: snapshot entries, effects and
/// messages.
fn output(engine: &mut Engine) -> (impl PartialEq + use<>, Vec<u8>, Option<Published>) {
    let walked = walked(engine);
    let effects = engine.keyspace.effects().unwrap();
    let recorded: Vec<u8> =
        effects.take().unwrap().parts_with(true, true).collect::<Vec<_>>().concat();
    effects.select_anew();
    (walked, recorded, engine.subscribers.take_published(0))
}

fn observed_engine() -> Engine {
    let mut engine = engine();
    check(&mut engine, "RAFT.SETTING SET notify-keyspace-events KEA", "+OK\r\n");
    run_words(&mut engine, Resp2, &[b"SCRIPT", b"LOAD", SCRIPT.as_bytes()]);
    let (subscriber, name) = (Subscriber { stream: 0, connection: 1 }, b"*".to_vec());
    engine.subscribers.apply(Change { subscriber, topic: Topic::Pattern, name, subscribes: true });
    run_words(&mut engine, Resp2, &[b"EVAL", FILL.as_bytes(), b"0"]);
    engine.keyspace.record_effects(usize::MAX);
    engine
}

#[test]
fn no_later_command_can_tell_that_a_stopped_script_has_run() {
    let mut families = grammar::read(&format!("{}{FURTHER}", grammar::TEXT)).unwrap();
    let of_sessions = ["scripts", "functions", "transactions", "users", "connections", "server"];
    families.retain(|family| !of_sessions.contains(&family.name.as_str()));
    let none = [b"none".to_vec()];
    let generator = Generator { families: &families, payloads: &none, libraries: &none };
    for seed in support::rng::simulation_seeds(0..8) {
        let steps = generator.sequence(seed, 900).into_iter();
        // LRU/LFU data is not part of the state.
        let commands: Vec<_> =
            steps.filter(|step| step.name() != "OBJECT").map(|step| step.words).collect();
        let (mut tried, mut twin) = (observed_engine(), observed_engine());
        for (round, commands) in commands.chunks(300).enumerate() {
            for engine in [&mut tried, &mut twin] {
                engine.keyspace.begin_walk();
                advance(engine, 20);
            }
            for count in [12, commands.len()] {
                run(&mut tried, &commands[..count.min(commands.len())], true);
                // The cache counts the uses of scripts.
                run(&mut twin, &[], false);
                assert_eq!(state(&tried), state(&twin), "seed {seed}, round {round}, {count}");
            }
            let [one, other] = [&mut tried, &mut twin].map(|engine| run(engine, commands, false));
            let same = one.iter().zip(&other).take_while(|(one, other)| one == other).count();
            let before = one[same.saturating_sub(200)..same].escape_ascii();
            assert!(one == other, "seed {seed}, round {round}: replies differ behind {before}");
            assert_eq!(state(&tried), state(&twin), "seed {seed}, round {round}");
            let (one, other) = (output(&mut tried), output(&mut twin));
            assert!(one.0 == other.0, "seed {seed}, round {round}: walk");
            assert!(one.1 == other.1, "seed {seed}, round {round}: effects");
            assert!(one.2 == other.2, "seed {seed}, round {round}: messages");
        }
    }
}

#[test]
fn a_snapshot_gets_the_keys_that_a_script_flushes() {
    let (mut flushed, mut twin) = (observed_engine(), observed_engine());
    let lines = ["DEL l1", "SWAPDB 0 3", "FLUSHALL", "SWAPDB 3 5", "SET k v", "FLUSHALL"];
    let [one, other] =
        [(&mut flushed, &lines.map(words)[..]), (&mut twin, &[])].map(|(it, lines)| {
            it.keyspace.begin_walk();
            advance(it, 1);
            run(it, lines, false);
            it.keyspace.effects().unwrap().take();
            it.subscribers.take_published(0);
            output(it)
        });
    assert!(one == other);
    assert_eq!(flushed.keyspace.memory(), 0);
}

#[test]
fn writes_stay_after_an_error() {
    let mut engine = engine();
    assert_eq!(run_line(&mut engine, Resp2, "EVAL \"redis.call('INCR', 'n') error()\" 0")[0], b'-');
    check(&mut engine, "GET n", "$1\r\n1\r\n");
}

/// Another node may get another reply, and finish the script.
#[test]
fn writes_before_a_node_local_reply_are_kept() {
    let mut engine = engine();
    let script = "redis.call('SET', 'k', 'v') redis.call('OBJECT', 'IDLETIME', 'k')
        return ('x'):rep(1e12)";
    let reply = run_words(&mut engine, Resp2, &[b"EVAL", script.as_bytes(), b"0"]);
    assert!(reply.starts_with(b"-ERR Script was stopped"));
    check(&mut engine, "GET k", "$1\r\nv\r\n");
}
