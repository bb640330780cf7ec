//! Nodes of different versions must stop a script at the same step, and at the same byte.
//!
//! `scripts_at_limits.txt` has what the last release does at its limits. If this test fails after a
//! change to the prelude, to the setup of a Lua state, to `src/build` or to mlua, that change needs
//! a new level. After adding a case, record it with the release's own binary:
//! `REWRITE=1 cargo test --test upgrade scripts_at_limits`. The other cases must stay as they are.

use std::{env, fs};

use crate::client::{Client, Value};
use crate::cluster::Node;
use crate::process::{binary, free_ports};
use crate::releases;

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/upgrade/scripts_at_limits.txt");

/// The lowest value of `script-max-instructions`, and one that no case reaches.
const STEPS_MIN: u64 = 1_000_000;
const STEPS_AMPLE: u64 = 1_000_000_000;

const MEMORY_LIMIT_BYTES: u64 = 256 << 20;

/// These use up most of a limit in little time, so that the cases need few rounds.
const BURN_STEPS: &str = "local f = function() end for i = 1, 850 do coroutine.create(f) end";
const BURN_MEMORY: &str = "local held = {} for i = 1, 660 do held[i] = {unpack(held, 1, 7000)} end";

struct Case<'a> {
    limit: &'a str,
    form: &'a str,
    code: String,
}

impl<'a> Case<'a> {
    fn parse(lines: &[&'a str]) -> Self {
        let mut lines = lines.iter().filter(|line| !line.starts_with('#'));
        let (limit, form) = lines.next().unwrap().split_once(' ').unwrap();
        Self { limit, form, code: Vec::from_iter(lines.copied()).join("\n") }
    }

    /// Runs the code on a node without data.
    fn run(&self, client: &mut Client, n: u64, steps: u64) -> Value {
        let set_limit = format!("CONFIG SET script-max-instructions {steps}");
        for command in ["FLUSHALL", "SCRIPT FLUSH", "FUNCTION FLUSH", &set_limit] {
            assert_eq!(client.call(command), Value::ok(), "{command}");
        }
        let code = self.code.replace("$n", &n.to_string());
        let code = match self.limit {
            "steps" => {
                format!("local result = (function() {code} end)() {BURN_STEPS} return result")
            }
            "memory" => format!("{BURN_MEMORY} {code}"),
            _ => code,
        };
        let register = |body| format!("redis.register_function('f', function() {body} end)");
        let mut load = |code| {
            client.call_argv(&[b"FUNCTION", b"LOAD", format!("#!lua name=l\n{code}").as_bytes()])
        };
        match self.form {
            "library" => load(format!("{code} {}", register(""))),
            "function" => {
                assert_eq!(load(register(&code)), Value::bulk("l"));
                client.call("FCALL f 0")
            }
            command => client.call_argv(&[command.as_bytes(), code.as_bytes(), b"0"]),
        }
    }

    fn steps(&self) -> u64 {
        if self.limit == "steps" { STEPS_MIN } else { STEPS_AMPLE }
    }

    /// The largest `n` that passes and, for a limit on steps, the steps that `n + 1` needs.
    fn search(&self, client: &mut Client) -> Vec<u64> {
        if !self.code.contains("$n") {
            return vec![0];
        }
        let mut passes = |n, steps| !matches!(self.run(client, n, steps), Value::Error(_));
        let n = last_true(|n| passes(n, self.steps()));
        let lacking =
            (self.limit == "steps").then(|| last_true(|it| !passes(n + 1, STEPS_MIN + it)));
        [n].into_iter().chain(lacking.map(|it| STEPS_MIN + it + 1)).collect()
    }

    /// The lines with the replies on both sides of what [`Self::search`] has found.
    fn results(&self, client: &mut Client, found: &[u64]) -> Vec<String> {
        let mut runs = vec![(found[0], self.steps()), (found[0] + 1, self.steps())];
        if !self.code.contains("$n") {
            runs.pop();
        }
        runs.extend(found[1..].iter().flat_map(|it| [it - 1, *it].map(|it| (found[0] + 1, it))));
        let line = |(n, steps)| format!("> {n} {steps} {}", show(&self.run(client, n, steps)));
        runs.into_iter().map(line).collect()
    }
}

/// A number for which `holds` is true, and false for the next. It is assumed to hold for 0.
fn last_true(mut holds: impl FnMut(u64) -> bool) -> u64 {
    let (mut low, mut high) = (0, 1);
    while holds(high) {
        (low, high) = (high, 16 * high);
    }
    while high - low > 1 {
        let middle = low.midpoint(high);
        *(if holds(middle) { &mut low } else { &mut high }) = middle;
    }
    low
}

fn show(reply: &Value) -> String {
    match reply {
        Value::Error(text) => format!("-{text}"),
        Value::Bulk(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        Value::Array(all) => format!("[{}]", Vec::from_iter(all.iter().map(show)).join(", ")),
        other => other.text(),
    }
}

fn start(program: String) -> Node {
    let options = format!("--layout folded --init --memory-limit {MEMORY_LIMIT_BYTES}");
    let mut node = Node::plan(free_ports(1), &options);
    node.program = program;
    node.start();
    node.wait_ready();
    node.wait_for_level();
    node.wait_for("mem_ceiling", &MEMORY_LIMIT_BYTES.to_string());
    node
}

#[test]
fn scripts_stop_where_the_last_release_stops_them() {
    let records = env::var_os("REWRITE").is_some();
    let node = start(if records { releases::last().expect("its binary") } else { binary() });
    let (mut client, recording) = (node.client(), fs::read_to_string(PATH).unwrap());
    let (header, cases) = recording.split_once("\n\n").unwrap();
    let mut blocks = vec![header.to_owned()];
    for block in cases.split("\n\n") {
        let (recorded, lines): (Vec<_>, Vec<_>) = block.lines().partition(|it| it.starts_with('>'));
        let case = Case::parse(&lines);
        let number = |line: usize, at| recorded.get(line)?.split(' ').nth(at)?.parse().ok();
        let mut found: Vec<u64> = [number(0, 1), number(3, 2)].into_iter().flatten().collect();
        if found.is_empty() {
            assert!(records, "not recorded yet:\n{block}");
            found = case.search(&mut client);
        }
        let results = case.results(&mut client, &found);
        assert!(
            recorded.is_empty() || results == recorded,
            "{block}\nnow:\n{}",
            results.join("\n")
        );
        blocks.push(format!("{}\n{}", lines.join("\n"), results.join("\n")));
    }
    if records {
        fs::write(PATH, blocks.join("\n\n") + "\n").unwrap();
    }
}
