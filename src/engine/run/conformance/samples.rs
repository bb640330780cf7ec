//! Reads the sample calls of the rows, and the fixtures of their families.

use std::collections::BTreeMap;

use crate::engine::Engine;
use crate::engine::command::CommandSpec;
use crate::engine::export::rdb;
use crate::engine::run::families::FAMILIES;
use crate::engine::testing::{engine, send, words};
use crate::engine::types::value::Value;

/// The numbers of elements in a fixture.
pub(crate) const COMPACT: usize = 3;
pub(crate) const LARGE: usize = 160;

pub(crate) struct Sample {
    /// The top-level row, which is `spec` unless that is a subcommand.
    pub(crate) command: &'static CommandSpec,
    pub(crate) spec: &'static CommandSpec,
    pub(crate) line: String,
    /// The arguments of `line` that name the command.
    pub(crate) name_len: usize,
    /// The command cannot succeed in a lone engine.
    pub(crate) fails: bool,
    pub(crate) setup: &'static str,
    /// The sample must succeed with the compact form of the first.
    pub(crate) fixtures: Vec<&'static str>,
}

/// Runs commands that are separated by `|`. One with `{}` runs once for each round.
pub(crate) fn run_lines(engine: &mut Engine, lines: &str, rounds: usize) -> Result<(), String> {
    for line in lines.split_terminator(" | ") {
        for round in 1..=if line.contains("{}") { rounds } else { 1 } {
            let reply = send(engine, round << 32, &expand(line, round));
            if reply.starts_with('-') {
                return Err(format!("{line}: {reply}"));
            }
        }
    }
    Ok(())
}

pub(crate) fn expand(line: &str, round: usize) -> Vec<Vec<u8>> {
    let library = || {
        let read_only = "callback=function() end, flags={'no-writes'}";
        format!(
            "#!lua name=l{round}\nredis.register_function('f{round}', function() end)\n\
             redis.register_function{{function_name='r{round}', {read_only}}}"
        )
    };
    let expand = |argument: Vec<u8>| match &argument[..] {
        b"<dump>" => rdb::dump(Value::string(b"v").view()),
        b"<script>" => b"return 1".to_vec(),
        b"<sha>" => b"e0e1f9fabfc9d4800c877a703b823ac0578ff8db".to_vec(),
        b"<library>" => library().into_bytes(),
        b"<libraries>" => rdb::dump_libraries([library().as_bytes()].into_iter()),
        _ => argument,
    };
    words(&line.replace("{}", &round.to_string())).into_iter().map(expand).collect()
}

pub(crate) fn filled(fixture: &str, len: usize) -> Engine {
    let mut engine = engine();
    run_lines(&mut engine, fixture, len).unwrap();
    engine
}

pub(crate) fn fixtures() -> impl Iterator<Item = &'static str> {
    FAMILIES.iter().flat_map(|family| family.fixtures).copied()
}

/// A short string, and then the last fixture of each data type that has a large form.
pub(crate) fn one_of_each_type() -> Vec<&'static str> {
    let type_of = |it| filled(it, COMPACT).keyspace.peek(0, b"k").unwrap().value.type_name();
    let by_type: BTreeMap<_, _> =
        fixtures().filter(|it| it.contains("{}")).map(|it| (type_of(it), it)).collect();
    ["SET k 1"].into_iter().chain(by_type.into_values()).collect()
}

pub(crate) fn all() -> Vec<Sample> {
    let (mut samples, of_each_type) = (Vec::new(), one_of_each_type());
    for family in FAMILIES {
        let own = if family.fixtures.is_empty() { &of_each_type[..] } else { family.fixtures };
        for command in family.rows() {
            let subcommands =
                command.subcommands.iter().map(|it| (it, vec![command.name, it.name]));
            for (spec, name) in subcommands.chain([(command, vec![command.name])]) {
                samples.extend(spec.samples.iter().map(|text| {
                    let (call, setup) = text.split_once("| ").unwrap_or((text, ""));
                    Sample {
                        command,
                        spec,
                        line: format!("{} {}", name.join(" "), call.trim_end_matches([' ', '!'])),
                        name_len: name.len(),
                        fails: call.trim_end().ends_with('!'),
                        setup,
                        fixtures: own.to_vec(),
                    }
                }));
            }
        }
    }
    samples
}
