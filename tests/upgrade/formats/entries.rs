//! The effect of log entries on the state.

use std::collections::BTreeSet;
use std::fmt::Write;

use mayfly::engine::Engine;
use mayfly::engine::base::reply::{Protocol, Reply};
use mayfly::engine::command::batch::{Batch, Caller};
use mayfly::engine::command::{Flags, Handler, lookup, spec, table};
use mayfly::level::Level;
use mayfly::node::apply_role::StateMachine;
use mayfly::numbers::{Index, MemberId, Seq, Term};
use mayfly::raft::types::{Entry, EntryBody, Payload};
use mayfly::random::Random;

use super::lines::words;
use super::{differ, read};

const FILE: &str = "entries.txt";

/// The default session, for commands that leave per-client state. A line selects another with `@`
/// and its number.
const SESSION: u64 = 1;

/// Digits of a digest in the file.
const DIGITS: usize = 16;

/// Makes a batch of a command, or of several with `|` between them.
fn batch_of(line: &str) -> Batch {
    let words = words(line);
    let client = words[0].strip_prefix(b"@");
    let session = client.map_or(SESSION, |digits| str::from_utf8(digits).unwrap().parse().unwrap());
    let caller = Caller { session, protocol: Protocol::Resp2 };
    let words: Vec<&[u8]> =
        words[usize::from(client.is_some())..].iter().map(Vec::as_slice).collect();
    let mut parts = words.split(|word| *word == b"|");
    let (head, mut batch) = (parts.next().unwrap(), Batch::default());
    let (id, arguments) = (lookup(head[0]).unwrap(), &head[1..]);
    let (mut queued, mut count) = (Batch::default(), 0);
    for part in parts {
        queued.push(lookup(part[0]).unwrap(), 0, &part[1..]);
        count += 1;
    }
    let spec = spec(id);
    if head[0].eq_ignore_ascii_case(b"EXEC") {
        batch.push_transaction(Some(caller), id, &queued, count);
    } else if count > 0 {
        batch.push_unit(id, arguments, &queued, count);
    } else if spec.flags.contains(Flags::BLOCKING) || matches!(spec.handler, Handler::Session(_)) {
        batch.push_for(caller, id, 0, arguments);
    } else {
        batch.push(id, 0, arguments);
    }
    batch
}

/// Applies one line as the entry at `index`, and returns its reply.
fn apply(machine: &mut StateMachine, index: u64, line: &str) -> Reply {
    let (at_ms, payload) =
        (1_700_000_000_000 + 10 * index, Payload::new(batch_of(line).to_archive()));
    let body = EntryBody::Batch { origin: MemberId(1), stream: 0, seq: Seq(index), payload };
    let entry = Entry { index: Index(index), term: Term(1), at_ms, seed: index, body };
    let mut reply = Reply::default();
    machine.apply(&entry, |engine, mut commands| {
        engine.run_next(&mut commands, &mut reply, at_ms, &mut Random::new(entry.seed));
    });
    machine.engine.take_served();
    reply
}

#[test]
fn an_entry_does_what_it_did_on_released_nodes() {
    let mut machine = StateMachine::new(Engine::new(1));
    let (mut made, mut first, mut errors) = (String::new(), None, Vec::new());
    let released = read(FILE);
    for (index, line) in (1..).zip(released.lines()) {
        if line.is_empty() || line.starts_with(['#', '=']) {
            writeln!(made, "{line}").unwrap();
            if let Some(level) = line.strip_prefix("== level ") {
                machine.engine.set_level(Level::from_hello(level.parse().unwrap()));
            }
            continue;
        }
        let (digest, command) = line.split_once(' ').unwrap();
        let reply = apply(&mut machine, index, command);
        if reply.buffer.starts_with(b"-") {
            errors.push(format!("{command}: {}", reply.buffer.escape_ascii()));
        }
        let state = format!("{:032x}", machine.engine.digest());
        writeln!(made, "{} {command}", &state[..DIGITS]).unwrap();
        if state[..DIGITS] != *digest {
            first = first.or(Some(command));
        }
    }
    assert!(errors.is_empty(), "refused:\n{}", errors.join("\n"));
    if let Some(command) = first {
        let what = format!("This entry leaves another state behind than it did: {command}");
        differ(&what, FILE, &made);
    }
}

/// The names of all commands that can be in the log. Subcommands include their parent's name.
fn logged() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for spec in table::all() {
        if spec.subcommands.is_empty() && spec.writes(None) && spec.is_of_engine(None) {
            names.insert(spec.name.to_owned());
        }
        for subcommand in spec.subcommands {
            let name = subcommand.name.as_bytes();
            if spec.writes(Some(&name)) && spec.is_of_engine(Some(&name)) {
                names.insert(format!("{} {}", spec.name, subcommand.name));
            }
        }
    }
    names
}

#[test]
fn every_logged_command_has_an_entry() {
    let text = read(FILE);
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with(['#', '=']));
    let mut missing = logged();
    assert!(missing.len() > 100, "{missing:?}");
    // These leave no state behind.
    missing.remove("debug leak");
    missing.remove("debug crash-in-apply");
    // These need two shards and binary arguments, so `shards.rs` has their entries.
    missing.retain(|name| !name.starts_with("raft.shard ") && !name.starts_with("cluster "));
    for line in lines {
        let words: Vec<String> = line.split(' ').skip(1).map(str::to_ascii_lowercase).collect();
        for at in 0..words.len() {
            missing.remove(&words[at]);
            missing.remove(&words[at..words.len().min(at + 2)].join(" "));
        }
    }
    assert!(missing.is_empty(), "{FILE} has no entry for {missing:?}");
}
