//! Compares what a command is charged with what it allocates, on small and on huge values: alone,
//! in a transaction and in a script.
//!
//! A charge that is too low can kill every node. One that is too high refuses requests that fit,
//! and makes nodes pause to reclaim memory that nobody needs.

use std::collections::{BTreeMap, BTreeSet};

use self::Verdict::{TooHigh, TooLow};
use super::copies::VALUES;
use super::samples::{self, COMPACT, LARGE, Sample, filled};
use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, ReplyBound};
use crate::engine::command::batch::{Batch, Caller};
use crate::engine::command::lookup;
use crate::engine::handlers::context::node_memory::MemoryHooks;
use crate::engine::handlers::context::node_memory::tests::Observed;
use crate::engine::keyspace::Deadline;
use crate::engine::script::Runtime;
use crate::engine::testing::{advance, apply, engine, run_batch, send, transaction, words};
use crate::engine::types::string::compression::tests::compress_all;
use crate::engine::types::value::Value;
use crate::level::Level;
use crate::sys::counting::{heap_bytes, take_transient};

/// A charge may be this many times the allocation.
const FACTOR: usize = 4;

/// Both may be off by this much: a chunk of a value, and the fixed costs of a request.
const SLACK_BYTES: usize = 96 << 10;

/// The elements of a huge fixture, and of one with long elements.
const MANY: usize = 6000;
const LONG: usize = 600;

/// A compressed string is short enough to be decoded without a charge.
const COMPRESSED_BYTES: usize = 200_000;

/// Calls that touch all of a value, where the samples of their rows do not.
const THOROUGH: &[&str] = &[
    "bitop XOR new k k",
    "geosearch k FROMLONLAT 0 0 BYRADIUS 20000 km ASC",
    "geosearchstore new k FROMLONLAT 0 0 BYRADIUS 20000 km",
    "getrange k 0 -1",
    "hrandfield k 5000 WITHVALUES",
    "hscan k 0 COUNT 9000",
    "json.get k $..*",
    "json.set k $..* 1",
    "lmovem k new LEFT LEFT COUNT 9000 BULK",
    "lpop k 9000",
    "lrange k 0 0",
    "lrem k 0 an-element-that-is-long-enough-for-a-list-to-need-several-chunks",
    "ltrim k 0 0",
    "setrange k 3000000 x",
    "sort k ALPHA STORE new",
    "sort_ro k ALPHA LIMIT 0 1",
    "spop k 5000",
    "srandmember k 5000",
    "sscan k 0 COUNT 9000",
    "xautoclaim k 1 worker 0 0 COUNT 9000",
    "xgroup DESTROY k 1",
    "xreadgroup GROUP 1 worker STREAMS k >",
    "xtrim k MAXLEN 0",
    "zmove k new MIN COUNT 9000",
    "zpopmin k 5000",
    "zrandmember k 5000 WITHSCORES",
    "zrangestore new k 0 -1",
    "zremrangebyrank k 0 -2",
    "zremrangebyscore k 2 +inf",
    "zscan k 0 COUNT 9000",
];

/// The commands that cannot meet a bound on a type of value, and why.
const EXCEPTIONS: &[(&str, &str, Verdict, &str)] = &[
    ("cluster", "string", TooLow, "SLOT-STATS has a counter for each slot, whatever the data"),
    ("dump", JSON, TooLow, UNTOUCHED),
    ("dump", "set", TooHigh, EXPIRED_MEMBERS),
    ("json.set", JSON, TooHigh, "it pays for copying a replaced value, which frees its block"),
    ("raft.dump", JSON, TooLow, UNTOUCHED),
    ("raft.dump", "set", TooHigh, EXPIRED_MEMBERS),
    ("script", "string", TooLow, "a flush creates a Lua state, which has its own budget"),
    ("zremrangebylex", "zset", TooLow, SAVED_MEMBERS),
    ("zremrangebyrank", "zset", TooLow, SAVED_MEMBERS),
    ("zremrangebyscore", "zset", TooLow, SAVED_MEMBERS),
];

const JSON: &str = "ReJSON-RL";
const EXPIRED_MEMBERS: &str = "a set with member TTLs is copied only if some have expired";
const SAVED_MEMBERS: &str = "its undo step must briefly fit the free memory, not its room";
const UNTOUCHED: &str = "it reserves the document's accounted size, but touches only its text";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    TooLow,
    TooHigh,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Alone,
    Transaction,
    Script,
}

/// A value for the key `k`.
struct Shape {
    name: String,
    value: Value,
    is_compressed: bool,
}

impl Shape {
    fn new(fixture: &str, len: usize, padding: usize) -> Self {
        let engine = filled(&fixture.replace('%', &"x".repeat(padding)), len);
        let value = engine.keyspace.peek(0, b"k").expect("a fixture creates `k`").value.to_value();
        Self { name: format!("{len} x `{fixture:.40}`"), value, is_compressed: false }
    }
}

/// The sizes of one run, in bytes.
#[derive(Debug)]
struct Run {
    /// The most that it has allocated at a time, or else what it has added to the data.
    peak: usize,
    /// What it held after a command beyond `charge`.
    uncharged: usize,
    /// The growth of the data and the undo log, and the charge for the reply.
    charge: usize,
    reply: usize,
    needs_more_room: bool,
}

struct Bench<'a> {
    runtime: Option<Runtime>,
    /// Other data, since the charge for an undo log is at most the size of all data.
    ballast: &'a Value,
}

impl Bench<'_> {
    fn engine(&mut self, sample: &Sample, shape: &Shape) -> Engine {
        let mut engine = engine();
        engine.runtime = self.runtime.take().unwrap_or_default();
        send(&mut engine, 0, &words(&format!("RAFT.SETTING MEMORY {} 0", 1 << 30)));
        engine.keyspace.store(0, b"k", shape.value.clone(), Deadline::Clear);
        engine.keyspace.store(2, b"ballast", self.ballast.clone(), Deadline::Clear);
        samples::run_lines(&mut engine, sample.setup, 1).ok();
        if shape.is_compressed {
            compress_all(&mut engine, 0);
        }
        advance(&mut engine, 0);
        engine.keyspace.settle();
        engine
    }

    /// Runs a sample on a node that has `room` to spare.
    fn run(&mut self, (sample, shape, mode): (&Sample, &Shape, Mode), room: usize) -> Run {
        let (mut engine, batch) = (self.engine(sample, shape), request(sample, mode));
        let should_reclaim = |_: &_, _| true;
        engine.set_memory_hooks(MemoryHooks {
            should_reclaim,
            spare_bytes: room,
            ..<_>::default()
        });
        engine.recheck_memory();
        let data_bytes = engine.keyspace.memory();
        engine.local.memory.observed = Observed::new(data_bytes);
        let (start, _) = (heap_bytes(), take_transient());
        // Only the client's node builds the reply, and it checks its free memory for that.
        run_batch(&mut engine, &batch, ReplyBound::Discard);
        let peak = heap_bytes().wrapping_add(take_transient()).wrapping_sub(start);
        engine.keyspace.settle();
        let observed = &engine.local.memory.observed;
        let reply = observed.result_bytes.get();
        let run = Run {
            peak: peak.max(engine.keyspace.memory().saturating_sub(data_bytes)),
            uncharged: observed.uncharged_bytes,
            charge: observed.held_bytes_max - data_bytes + reply,
            reply,
            needs_more_room: observed.has_outgrown_trial.get(),
        };
        self.runtime = Some(engine.runtime);
        run
    }

    /// The length of the sample's reply.
    fn reply_bytes(&mut self, sample: &Sample, shape: &Shape) -> usize {
        let mut engine = self.engine(sample, shape);
        let bytes = send(&mut engine, 1, &samples::expand(&sample.line, 1)).len();
        self.runtime = Some(engine.runtime);
        bytes
    }

    fn judge(&mut self, case: (&Sample, &Shape, Mode)) -> Result<(), (Verdict, String)> {
        let (sample, shape, mode) = case;
        let run = self.run(case, SLACK_BYTES);
        let slack = SLACK_BYTES + if shape.is_compressed { 2 * COMPRESSED_BYTES } else { 0 };
        if run.peak.max(run.charge) <= SLACK_BYTES && !run.needs_more_room {
            return Ok(());
        }
        // A node that was short has run the command several times.
        let Run { peak, uncharged, charge, reply, .. } =
            if run.needs_more_room { self.run(case, usize::MAX) } else { run };
        let fail = |verdict, what: &str| {
            Err((verdict, format!("{what}: allocates {peak}, keeps {uncharged} beyond {charge}")))
        };
        // A reply has spare capacity. Lua's copies of it have their own budget.
        let of_reply = match mode {
            Mode::Alone => 0,
            Mode::Transaction => 2 * reply,
            Mode::Script => 16 * self.reply_bytes(sample, shape),
        };
        let (least, most) = (peak - peak / 8, FACTOR * peak + slack);
        if mode != Mode::Alone && uncharged > charge / 4 + of_reply + slack {
            return fail(TooLow, "the undo log");
        }
        let for_undo = if mode == Mode::Alone { 0 } else { charge };
        let working = least.saturating_sub(for_undo + of_reply + slack);
        if working > 0 && !self.run(case, working).needs_more_room {
            return fail(TooLow, "the room");
        }
        if charge > most {
            return fail(TooHigh, "the undo log or the reply");
        }
        if self.run(case, most).needs_more_room {
            return fail(TooHigh, "the room");
        }
        Ok(())
    }
}

fn request(sample: &Sample, mode: Mode) -> Batch {
    let command = samples::expand(&sample.line, 1);
    let argv = match mode {
        Mode::Alone => command,
        // With these two, the transaction has an undo log, and its reply is charged.
        Mode::Transaction => {
            return transaction(&[command, words("SRANDMEMBER none"), words("APPEND other x")]);
        }
        Mode::Script => [words("EVAL redis.pcall(unpack(ARGV)) 0"), command].concat(),
    };
    let (mut batch, caller) = (Batch::default(), Caller { session: 1, protocol: Protocol::Resp2 });
    let arguments = Vec::from_iter(argv[1..].iter().map(Vec::as_slice));
    batch.push_for(caller, lookup(&argv[0]).unwrap(), 0, &arguments);
    batch
}

fn all_samples() -> Vec<Sample> {
    let mut all = samples::all();
    for line in THOROUGH {
        let row = all.iter().find(|it| line.split(' ').next() == Some(it.command.name));
        let row = row.unwrap_or_else(|| panic!("no row for `{line}`"));
        let is_sortable =
            |it: &&str| ["RPUSH", "SADD", "ZADD"].iter().any(|add| it.starts_with(add));
        let fixtures = match row.command.name {
            "sort" | "sort_ro" => samples::fixtures().filter(is_sortable).collect(),
            _ => row.fixtures.clone(),
        };
        all.push(Sample { line: (*line).to_owned(), setup: "", fixtures, ..*row });
    }
    all
}

#[test]
fn a_command_is_charged_for_what_it_allocates() {
    let (samples, ballast) = (all_samples(), Value::string(&vec![0; 8 << 20]));
    let mut long = Vec::from_iter(VALUES.map(|(fixture, _)| Shape::new(fixture, LONG, 2000)));
    long.push(Shape::new("SET k %", 1, LONG * 2000));
    long.push(Shape { is_compressed: true, ..Shape::new("SET k %", 1, COMPRESSED_BYTES) });
    let fixtures = BTreeSet::from_iter(samples.iter().flat_map(|it| &it.fixtures));
    let shapes = |fixture: &&str| [COMPACT, MANY].map(|len| Shape::new(fixture, len, 0));
    let shapes = BTreeMap::from_iter(fixtures.into_iter().map(|it| (*it, shapes(it))));

    let mut bench = Bench { runtime: None, ballast: &ballast };
    // The first script creates the Lua state.
    bench.run((&samples[0], &long[0], Mode::Script), usize::MAX);
    let mut failures = BTreeMap::<_, Vec<String>>::new();
    for sample in &samples {
        let own = Vec::from_iter(sample.fixtures.iter().map(|it| &shapes[it]));
        let has_type = |it: &&Shape| {
            own.iter().any(|[small, _]| small.value.type_name() == it.value.type_name())
        };
        let huge = own.iter().map(|[_, huge]| huge).chain(long.iter().filter(has_type));
        let uses_fixture = sample.line.split(' ').any(|it| it == "k");
        for shape in huge.filter(|_| uses_fixture).chain([&own[0][0]]) {
            for mode in [Mode::Alone, Mode::Transaction, Mode::Script] {
                let Err((verdict, why)) = bench.judge((sample, shape, mode)) else { continue };
                let text = format!("`{}` on {}, {mode:?}: {why}", sample.line, shape.name);
                let kind = (sample.command.name, shape.value.type_name(), verdict);
                failures.entry(kind).or_default().push(text);
            }
        }
    }
    let kinds = EXCEPTIONS.iter().map(|&(name, type_name, verdict, _)| (name, type_name, verdict));
    let needless = Vec::from_iter(kinds.filter(|kind| failures.remove(kind).is_none()));
    assert!(failures.is_empty() && needless.is_empty(), "{failures:#?}, needless: {needless:?}");
}

/// Only a node that is short of memory runs trials, so one that left a trace would split the nodes.
#[test]
fn a_command_has_the_same_result_after_its_trials() {
    let mut bench = Bench { runtime: None, ballast: &Value::string(b"") };
    let (mut shapes, mut repeated) = (BTreeMap::new(), 0);
    for sample in &all_samples() {
        for &fixture in &sample.fixtures {
            let shape = &*shapes.entry(fixture).or_insert_with(|| Shape::new(fixture, LARGE, 0));
            for mode in [Mode::Alone, Mode::Transaction, Mode::Script] {
                let mut run = |spare_bytes| {
                    let mut engine = bench.engine(sample, shape);
                    let should_reclaim = |_: &_, _| true;
                    let hooks = MemoryHooks { should_reclaim, spare_bytes, ..<_>::default() };
                    engine.set_memory_hooks(hooks);
                    engine.recheck_memory();
                    let reply = run_batch(&mut engine, &request(sample, mode), ReplyBound::None);
                    let outcome = (reply, engine.digest(), engine.keyspace.memory());
                    let is_repeated = engine.local.memory.observed.has_outgrown_trial.get();
                    bench.runtime = Some(engine.runtime);
                    (outcome, is_repeated)
                };
                let (outcome, is_repeated) = run(1);
                if is_repeated {
                    repeated += 1;
                    let line = &sample.line;
                    assert!(outcome == run(usize::MAX).0, "`{line}` on {}, {mode:?}", shape.name);
                }
            }
        }
    }
    assert!(repeated > 100, "{repeated}");
}

/// Whether a request fits its budget at the previous level, and at this one. The only voter has
/// 64 MiB, so a script or transaction gets about 4 MiB.
fn fits(fill: impl Fn(&mut Engine), request: &[Vec<Vec<u8>>]) -> [bool; 2] {
    [Level::LOWEST, Level::HIGHEST].map(|level| {
        let mut engine = engine();
        engine.set_level(level);
        fill(&mut engine);
        send(&mut engine, 0, &words(&format!("RAFT.SETTING MEMORY {} 0", 64 << 20)));
        let reply = apply(&mut engine, &transaction(request));
        assert!(!reply.contains("-ERR") && !reply.contains("-WRONGTYPE"), "{reply:.200}");
        !reply.contains("OOM")
    })
}

/// Creates the strings `1` to `count`.
fn strings(count: usize, len: usize) -> impl Fn(&mut Engine) {
    move |engine| {
        samples::run_lines(engine, &format!("SET {{}} {}", "x".repeat(len)), count).unwrap()
    }
}

#[test]
fn a_transaction_is_charged_for_the_part_of_a_string_that_it_reads() {
    let compressed = |engine: &mut Engine| {
        strings(1, 60_000)(engine);
        assert_eq!(compress_all(engine, 0), 1);
    };
    for read in ["GETBIT 1 7", "GETRANGE 1 0 3", "BITFIELD_RO 1 GET u8 0"] {
        let request = [vec![words(read); 1500], vec![words("INCR n")]].concat();
        assert_eq!(fits(strings(1, 250_000), &request), [false, true], "{read}");
        assert_eq!(fits(compressed, &request), [false, true], "{read}");
    }
    // GET lends the string, but GETRANGE copies it.
    let take = |read| fits(strings(1, 20_000_000), &[words(read), words("DEL 1")]);
    assert_eq!([take("GET 1"), take("GETRANGE 1 0 -1")], [[true, true], [true, false]]);
}

#[test]
fn the_undo_log_is_charged_once_for_each_string_that_it_keeps() {
    let patches = Vec::from_iter((1..=20).map(|key| words(&format!("SETBIT {key} 7 1"))));
    assert_eq!(fits(strings(20, 1_000_000), &patches), [true, false]);
    assert_eq!(fits(strings(20, 1_000_000), &patches[..2]), [true, true]);
    let replace = ["SET 1 x", "SETRANGE new 2000000 x"].map(words);
    assert_eq!(fits(strings(2, 10_000_000), &replace), [false, true]);
}

#[test]
fn a_union_needs_no_room_for_its_largest_set() {
    let fill = |engine: &mut Engine| {
        samples::run_lines(engine, &format!("SADD tag {{}}{}", "x".repeat(3000)), 1000).unwrap();
        samples::run_lines(engine, &format!("SADD twin {{}}{}", "y".repeat(3000)), 1000).unwrap();
        send(engine, 1, &words("SADD other a b"));
    };
    for (keys, len) in [("tag", 1000), ("other tag none tag", 1002), ("tag twin", 2000)] {
        let script = format!(
            "EVAL \"assert(#redis.call('SUNION', unpack(ARGV)) == {len}) redis.call('DEL', 'tag')\""
        );
        let request = [words(&format!("{script} 0 {keys}"))];
        assert_eq!(fits(fill, &request), [false, len < 2000], "{keys}");
    }
}

#[test]
fn the_undo_step_of_a_range_must_fit_the_free_memory() {
    let mut engine = engine();
    let scores = (0..1000).map(|it| format!(" {{}} {{}}:{it}"));
    samples::run_lines(&mut engine, &format!("ZADD k{}", String::from_iter(scores)), 120).unwrap();
    send(&mut engine, 0, &words(&format!("RAFT.SETTING MEMORY {} 1", 64 << 20)));
    let mut remove = |last| {
        let script = format!("EVAL \"return redis.call('ZREMRANGEBYRANK', 'k', 0, {last})\" 0");
        send(&mut engine, 1, &words(&script))
    };
    assert!(remove(-2).starts_with("-OOM"));
    assert_eq!(remove(29_999), ":30000\r\n");
}
