//! A valid call of each command, and the state that it needs.

use super::send;
use crate::engine::Engine;
use crate::engine::command::{Argument, CommandSpec, Handler, arguments_of, table};
use crate::engine::export::rdb;
use crate::engine::testing::words;
use crate::engine::types::value::Value;

pub struct Sample {
    pub spec: &'static CommandSpec,
    pub line: String,
    /// The command cannot succeed in a lone engine.
    pub fails: bool,
    setup: Vec<&'static str>,
    name_words: usize,
}

impl Sample {
    /// Runs the setup. A line with `{}` runs once for each round.
    pub fn prepare(&self, engine: &mut Engine, rounds: usize) {
        for line in &self.setup {
            for round in 1..=if line.contains("{}") { rounds } else { 1 } {
                let reply = send(engine, round << 32, &expand(line, round));
                assert!(!reply.starts_with('-'), "{line}: {reply}");
            }
        }
    }

    pub fn command(&self, round: usize) -> Vec<Vec<u8>> {
        expand(&self.line, round)
    }

    pub fn positions(&self) -> impl Iterator<Item = usize> {
        self.name_words..self.command(1).len()
    }
}

fn expand(line: &str, round: usize) -> Vec<Vec<u8>> {
    let library =
        || format!("#!lua name=l{round}\nredis.register_function('f{round}', function() end)");
    let expand = |word: Vec<u8>| match &word[..] {
        b"<dump>" => rdb::dump(Value::string(b"v").view()),
        b"<library>" => library().into_bytes(),
        b"<libraries>" => rdb::dump_libraries([library().as_bytes()].into_iter()),
        _ => word,
    };
    words(&line.replace("{}", &round.to_string())).into_iter().map(expand).collect()
}

/// The commands that create the key `k` for a group of commands.
fn fixture(group: &str) -> &'static [&'static str] {
    match group {
        "hash" => &["HSET k 1 1 2 2"],
        "list" => &["RPUSH k 1 2 3"],
        "set" => &["SADD k 1 2"],
        "sorted-set" | "geo" => &["GEOADD k 1 1 1 2 2 2"],
        "hyperloglog" => &["PFADD k 1"],
        "stream" => &["XADD k 0-1 f v", "XGROUP CREATE k 1 0"],
        _ => &["SET k 1"],
    }
}

/// Appends the required arguments: `k` for a key, and `1` for any other value.
fn derive(arguments: &[Argument], line: &mut String) {
    for argument in arguments.iter().filter(|it| !it.is_optional) {
        line.extend(argument.token.into_iter().flat_map(|token| [" ", token]));
        match argument.kind {
            "pure-token" => {}
            "oneof" => derive(&argument.parts[..1], line),
            "block" => derive(&argument.parts, line),
            "key" => line.push_str(" k"),
            _ => line.push_str(" 1"),
        }
    }
}

fn samples_of(name: &str, spec: &'static CommandSpec) -> Vec<Sample> {
    let mut start = name.replace('|', " ").to_uppercase();
    let sample = |line: &str, setup: &'static str| Sample {
        spec,
        line: line.trim_end_matches(" !").to_owned(),
        fails: line.ends_with(" !"),
        setup: fixture(spec.docs.group)
            .iter()
            .copied()
            .chain(setup.split_terminator(" | "))
            .collect(),
        name_words: name.split('|').count(),
    };
    let lines = include_str!("samples.txt").lines();
    let lines =
        lines.filter(|line| line.strip_prefix(&start).is_some_and(|it| it.starts_with(' ')));
    let parts = lines.map(|line| line.split_once(" | ").unwrap_or((line, "")));
    let mut samples: Vec<_> = parts.map(|(line, setup)| sample(line, setup)).collect();
    if samples.is_empty() {
        derive(arguments_of(name), &mut start);
        samples.push(sample(&start, ""));
    }
    samples
}

pub fn all() -> Vec<Sample> {
    let mut commands = Vec::new();
    for spec in table::all() {
        commands.extend(spec.subcommands.is_empty().then(|| (spec.name.to_owned(), spec)));
        commands
            .extend(spec.subcommands.iter().map(|it| (format!("{}|{}", spec.name, it.name), it)));
    }
    commands.retain(|(_, spec)| !matches!(spec.handler, Handler::Node(_)));
    commands.iter().flat_map(|(name, spec)| samples_of(name, spec)).collect()
}
