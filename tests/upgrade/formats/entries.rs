//! The effect of log entries on the state.
//!
//! Each line of a recording has an outcome ([`Log::outcome`]) and a step, which runs on the state
//! that the steps before it have left:
//!
//! | Step | Meaning |
//! |---|---|
//! | `@2 COMMAND` | An entry. `@2` is its client, and `\|` separates commands of a transaction |
//! | `! COMMAND` | An entry that must be refused |
//! | `.repeat N COMMAND` | N entries, in which `{}` counts from 1. With `!`, some must be refused |
//! | `.most N COMMAND` | No entry. The outcome is the highest `{}` below N that is not refused |
//! | `.snapshot` | Writes a snapshot, whose bytes count as the reply, and reads it back |
//! | `.new`, `.bootstrap`, `.load FILE` | Starts again with an empty, new or recorded cluster |

use std::collections::BTreeSet;

use mayfly::engine::base::reply::Protocol;
use mayfly::engine::command::table;

use super::log::Log;
use super::{compare, level, read};

const FILE: &str = "entries.txt";

#[test]
fn an_entry_does_what_it_did_on_released_nodes() {
    replay(FILE);
}

#[test]
fn limits_are_those_of_released_nodes() {
    replay("limits.txt");
}

#[test]
fn a_cluster_that_was_raised_from_lower_levels_behaves_as_on_released_nodes() {
    replay("raised.txt");
}

fn replay(file: &str) {
    let mut log = Log::new();
    compare(file, |heading, expected, step| {
        if let Some(number) = heading.strip_prefix("level ") {
            log.machine.engine.set_level(level(number.parse().unwrap()));
        }
        let (name, rest) = step.split_once(' ').unwrap_or((step, ""));
        let counted = || rest.split_once(' ').map(|(n, line)| (n.parse().unwrap(), line)).unwrap();
        let mut replies = Vec::new();
        match name {
            ".new" => log = Log::new(),
            ".bootstrap" => log = Log::bootstrap(),
            ".load" => log = Log::load(rest),
            ".most" => return most(&mut log, counted(), expected.parse().unwrap()).to_string(),
            ".snapshot" => {
                replies = log.snapshot();
                let mut copy = Log::new();
                copy.restore(&replies);
                assert_eq!(copy.machine.engine.digest(), log.machine.engine.digest());
            }
            ".repeat" => {
                let (count, line) = counted();
                replies = run(&mut log, (1..=count).map(|round| numbered(line, round)));
            }
            _ => replies = run(&mut log, [step.to_owned()]),
        }
        format!("{:016x}", log.outcome(&replies))
    });
}

fn numbered(line: &str, number: u64) -> String {
    line.replace("{}", &number.to_string())
}

/// Applies the lines, and returns their replies.
fn run(log: &mut Log, lines: impl IntoIterator<Item = String>) -> Vec<u8> {
    let (mut replies, mut lacks_refusal) = (Vec::new(), None);
    for (at, line) in lines.into_iter().enumerate() {
        let command = line.strip_prefix("! ");
        let reply = log.apply(command.unwrap_or(&line));
        if reply.starts_with(b"-") {
            assert!(command.is_some(), "{line}: {}", reply.escape_ascii());
            lacks_refusal = None;
        } else if at == 0 && command.is_some() {
            lacks_refusal = Some(line);
        }
        replies.extend(reply);
    }
    assert_eq!(lacks_refusal, None, "not refused");
    replies
}

/// Bisects on copies of the state. Each try is slow, so the expected limit comes first.
fn most(log: &mut Log, (end, line): (u64, &str), expected: u64) -> u64 {
    let (snapshot, mut copy) = (log.snapshot(), Log::new());
    let (mut accepted, mut refused) = (0, end);
    while accepted + 1 < refused {
        let guess = [expected, expected + 1].into_iter().find(|it| accepted < *it && *it < refused);
        let middle = guess.unwrap_or(accepted.midpoint(refused));
        copy.restore(&snapshot);
        match copy.apply(&numbered(line, middle)).starts_with(b"-") {
            true => refused = middle,
            false => accepted = middle,
        }
    }
    assert!(accepted > 0 && refused < end, "no limit between 1 and {end}: {line}");
    accepted
}

/// Runs each call on each fixture of its section: in both protocols, and in a script.
#[test]
fn a_call_has_the_results_that_it_had_on_released_nodes() {
    let (mut log, mut section, mut fixtures) = (Log::new(), String::new(), Vec::new());
    compare("calls.txt", |heading, _, step| {
        if heading != section {
            (section, fixtures) = (heading.to_owned(), Vec::new());
        }
        let mut outcomes = Vec::new();
        if let Some(lines) = step.strip_prefix(".fixture ") {
            for len in [3].into_iter().chain(lines.contains("{}").then_some(160)) {
                log = Log::new();
                for line in lines.split(" | ") {
                    let rounds = 1..=if line.contains("{}") { len } else { 1 };
                    run(&mut log, rounds.map(|round| numbered(line, round)));
                }
                fixtures.push(log.snapshot());
                outcomes.extend(fixtures.last().unwrap());
            }
        } else {
            let mut lines = step.split(" | ");
            let call = lines.next().unwrap();
            let scripted = format!("EVAL \"return {{redis.pcall(unpack(ARGV))}}\" 0 {call}");
            let (resp2, resp3) = (Protocol::Resp2, Protocol::Resp3);
            for fixture in &fixtures {
                for (protocol, call) in [(resp2, call), (resp3, call), (resp2, &scripted)] {
                    log.restore(fixture);
                    log.protocol = protocol;
                    let replies = lines.clone().chain([call]).flat_map(|line| log.apply(line));
                    let replies: Vec<u8> = replies.collect();
                    outcomes.extend(log.outcome(&replies).to_le_bytes());
                }
            }
        }
        format!("{:016x}", log.outcome(&outcomes))
    });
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
