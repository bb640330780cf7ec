//! Test helpers that run commands against an engine and check the replies.

use std::ops::ControlFlow;

use super::Engine;
use super::command::lookup;
use super::handlers::context::node_memory::MemoryHooks;
use super::keyspace::{DefragCursor, EntryRef, Keyspace, WalkProgress};
use crate::base::random::Random;
use crate::engine::base::defrag::Defrag;
use crate::engine::base::reply::{Protocol, Reply, ReplyBound};
use crate::engine::command::batch::{Batch, Caller, Command};
use crate::engine::export::transfer::payload::{read_argument, read_count};
use crate::level::Level;
use crate::numbers::MemberId;

/// The initial clock of a test engine. The value is arbitrary.
pub(crate) const START_MS: u64 = 1_700_000_000_000;

/// An empty engine at its first entry.
pub(crate) fn engine() -> Engine {
    let mut engine = Engine::new(1);
    engine.set_level(Level::HIGHEST);
    engine.begin_entry(1, START_MS);
    engine
}

/// The hooks of a node that frees and moves all it can at every opportunity.
pub(crate) fn relocating_hooks() -> MemoryHooks {
    let reclaim = |keyspace: &mut Keyspace, _| {
        while keyspace.free_some() {}
        keyspace.defragment(&mut DefragCursor::default(), &mut Defrag::moving_all(usize::MAX));
    };
    let (on_growth, spare_bytes) = (reclaim, 1);
    MemoryHooks { on_growth, should_reclaim: |_, _| true, reclaim, spare_bytes, ..<_>::default() }
}

/// Runs a command, given as separate arguments, in database 0 and returns its reply.
pub(crate) fn run_words(engine: &mut Engine, protocol: Protocol, args: &[&[u8]]) -> Vec<u8> {
    run_words_in(engine, 0, protocol, args)
}

/// Like [`run_words`], in the given database.
pub(crate) fn run_words_in(
    engine: &mut Engine,
    database: u8,
    protocol: Protocol,
    args: &[&[u8]],
) -> Vec<u8> {
    let id = lookup(args[0]).unwrap_or_else(|| panic!("no command {}", args[0].escape_ascii()));
    let command = Command::new(id, database, args[1..].iter().copied().collect());
    let mut reply = Reply::new(protocol);
    let now_ms = engine.keyspace.clock_ms();
    engine.run(&command, &mut reply, now_ms, &mut Random::new(7));
    reply.buffer
}

/// Runs a command line. Arguments are separated by spaces. A double-quoted argument may contain
/// spaces and the escapes `\r \n \t \0 \" \\ \xHH`.
pub(crate) fn run_line(engine: &mut Engine, protocol: Protocol, line: &str) -> Vec<u8> {
    let words = words(line);
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    run_words(engine, protocol, &words)
}

/// Asserts the RESP2 reply to a command line, as in `check(&mut engine, "SET k v", "+OK\r\n")`.
#[track_caller]
pub(crate) fn check(engine: &mut Engine, line: &str, expected: &str) {
    check_bytes(engine, Protocol::Resp2, line, expected.as_bytes());
}

/// Asserts the RESP3 reply to a command line.
#[track_caller]
pub(crate) fn check3(engine: &mut Engine, line: &str, expected: &str) {
    check_bytes(engine, Protocol::Resp3, line, expected.as_bytes());
}

#[track_caller]
pub(crate) fn check_bytes(engine: &mut Engine, protocol: Protocol, line: &str, expected: &[u8]) {
    let got = run_line(engine, protocol, line);
    assert!(
        got == expected,
        "{line}\n  got      {}\n  expected {}",
        got.escape_ascii(),
        expected.escape_ascii()
    );
}

/// Asserts RESP2 replies to command lines, one after the other on one engine.
#[track_caller]
pub(crate) fn check_all(engine: &mut Engine, cases: &[(&str, &str)]) {
    for (line, expected) in cases {
        check(engine, line, expected);
    }
}

/// The lines of a RESP2 reply, joined by spaces, without the lengths of arrays and strings.
pub(crate) fn flat(engine: &mut Engine, line: &str) -> String {
    let reply = String::from_utf8(run_line(engine, Protocol::Resp2, line)).unwrap();
    let is_shown = |line: &&str| !line.starts_with(['*', '$']) || line.ends_with("-1");
    reply.lines().filter(is_shown).collect::<Vec<_>>().join(" ")
}

/// EXEC with these commands.
pub(crate) fn transaction(commands: &[Vec<Vec<u8>>]) -> Batch {
    let (mut queued, mut batch) = (Batch::default(), Batch::default());
    for command in commands {
        let arguments: Vec<&[u8]> = command[1..].iter().map(Vec::as_slice).collect();
        queued.push(lookup(&command[0]).unwrap(), 0, &arguments);
    }
    let caller = Caller { session: Caller::NO_SESSION, protocol: Protocol::Resp2 };
    batch.push_transaction(Some(caller), lookup(b"exec").unwrap(), &queued, commands.len() as u32);
    batch
}

/// Runs a batch, and returns its replies.
pub(crate) fn run_batch(engine: &mut Engine, batch: &Batch, bound: ReplyBound) -> String {
    let (mut reply, mut commands) = (Reply::default(), batch.commands());
    reply.set_bound(bound);
    let (now_ms, mut random) = (engine.keyspace.clock_ms(), Random::new(1));
    while engine.run_next(&mut commands, &mut reply, now_ms, &mut random).is_some() {}
    String::from_utf8_lossy(&reply.buffer).into_owned()
}

/// Applies a batch as a node does, and returns its replies.
pub(crate) fn apply(engine: &mut Engine, batch: &Batch) -> String {
    advance(engine, 0);
    engine.begin_batch(MemberId(1));
    let reply = run_batch(engine, batch, ReplyBound::None);
    engine.end_batch();
    engine.take_served();
    reply
}

/// Applies one command of a session.
pub(crate) fn send(engine: &mut Engine, session: usize, args: &[Vec<u8>]) -> String {
    let arguments: Vec<&[u8]> = args[1..].iter().map(Vec::as_slice).collect();
    let caller = Caller { session: session as u64, protocol: Protocol::Resp2 };
    let mut batch = Batch::default();
    batch.push_for(caller, lookup(&args[0]).unwrap(), 0, &arguments);
    apply(engine, &batch)
}

/// Runs command lines as one transaction, and returns its reply.
pub(crate) fn exec(engine: &mut Engine, lines: &[&str]) -> String {
    let commands: Vec<_> = lines.iter().map(|line| words(line)).collect();
    run_batch(engine, &transaction(&commands), ReplyBound::None)
}

/// Runs the snapshot iterator to completion, and returns the database, key and digest of each
/// entry, sorted.
pub(crate) fn walked(engine: &mut Engine) -> Vec<(u8, Vec<u8>, u128)> {
    let mut walked = Vec::new();
    let mut visit = |database, entry: EntryRef<'_>| {
        walked.push((database, entry.key.to_vec(), Keyspace::digest_of_value(entry)));
        ControlFlow::Continue(())
    };
    while engine.keyspace.walk_some(&mut visit) == WalkProgress::Walking {}
    walked.sort_unstable();
    walked
}

/// The commands recorded for Redis replicas, with or without those for field and member TTLs.
pub(crate) fn take_effects(engine: &mut Engine, with_ttls: bool) -> Vec<Vec<Vec<u8>>> {
    let recorded = engine.keyspace.effects().unwrap().take().unwrap();
    let bytes = recorded.parts_with(with_ttls, with_ttls).collect::<Vec<_>>().concat();
    let (mut rest, mut commands) = (&bytes[..], Vec::new());
    while let Some(count) = read_count(&mut rest) {
        commands.push((0..count).map(|_| read_argument(&mut rest).unwrap().to_vec()).collect());
    }
    assert!(rest.is_empty());
    commands
}

/// Runs the recorded effects on a replica, and returns the size of their arguments.
pub(crate) fn replicate(source: &mut Engine, replica: &mut Engine) -> usize {
    let (commands, mut database) = (take_effects(source, true), 0);
    for command in &commands {
        match &command.iter().map(Vec::as_slice).collect::<Vec<_>>()[..] {
            [b"MULTI" | b"EXEC"] => {}
            [b"SELECT", number] => database = str::from_utf8(number).unwrap().parse().unwrap(),
            argv => {
                let reply = run_words_in(replica, database, Protocol::Resp2, argv);
                assert!(reply[0] != b'-', "{}: {}", argv[0].escape_ascii(), reply.escape_ascii());
            }
        }
    }
    commands.iter().flatten().map(Vec::len).sum()
}

/// Advances the engine's clock with a new log entry.
pub(crate) fn advance(engine: &mut Engine, millis: u64) {
    let at_ms = engine.keyspace.log_clock_ms() + millis;
    let index = engine.keyspace.entry_index() + 1;
    engine.begin_entry(index, at_ms);
}

/// Splits a command line into arguments, as [`run_line`] does.
pub(crate) fn words(line: &str) -> Vec<Vec<u8>> {
    let mut words = Vec::new();
    let mut bytes = line.bytes().peekable();
    loop {
        while bytes.next_if_eq(&b' ').is_some() {}
        match bytes.peek() {
            None => return words,
            Some(b'"') => {
                bytes.next();
                words.push(quoted(&mut bytes));
            }
            Some(_) => {
                let mut arg = Vec::new();
                while let Some(byte) = bytes.next_if(|byte| *byte != b' ') {
                    arg.push(byte);
                }
                words.push(arg);
            }
        }
    }
}

fn quoted(bytes: &mut impl Iterator<Item = u8>) -> Vec<u8> {
    let mut arg = Vec::new();
    loop {
        match bytes.next().expect("a quoted word ends with a quote") {
            b'"' => return arg,
            b'\\' => match bytes.next().expect("a backslash escapes something") {
                b'r' => arg.push(b'\r'),
                b'n' => arg.push(b'\n'),
                b't' => arg.push(b'\t'),
                b'0' => arg.push(0),
                b'x' => {
                    let mut digit = || {
                        let digit = bytes.next().expect("two hexadecimal digits");
                        char::from(digit).to_digit(16).expect("a hexadecimal digit") as u8
                    };
                    arg.push(digit() << 4 | digit());
                }
                other => arg.push(other),
            },
            other => arg.push(other),
        }
    }
}
