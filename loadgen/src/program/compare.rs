//! `mayfly-loadgen compare`: shows the JSON results of two runs side by side.

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::Parser;
use serde::Serialize;
use serde_json::{Value, json};

use crate::base::terminal::print;
use crate::program::bench::{BenchError, write_file};
use crate::report::html::{self, Head};

/// Each metric's label, its JSON pointer within a test, and its number of decimals.
const FIGURES: [(&str, &str, usize); 8] = [
    ("requests/s", "/rps", 0),
    ("p50 ms", "/response_ms/p50", 3),
    ("p99 ms", "/response_ms/p99", 3),
    ("p99.9 ms", "/response_ms/p99.9", 3),
    ("max ms", "/response_ms/max", 3),
    ("server CPU us/request", "/servers_cpu_us", 2),
    ("bytes sent/s", "/bytes_per_second/sent", 0),
    ("bytes received/s", "/bytes_per_second/received", 0),
];

/// Compare two runs side by side.
///
/// Tests are matched by title. If each run has only one test, the two are compared regardless of
/// title.
#[derive(Debug, Parser)]
#[command(name = "mayfly-loadgen compare", version = mayfly::VERSION)]
pub struct CompareOptions {
    /// Baseline results, written by --json
    first: PathBuf,
    /// Results to compare with the first
    second: PathBuf,
    /// Also write an HTML report that plots both runs
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
pub enum CompareError {
    #[error("cannot read {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error("{0} is not a results file written by mayfly-loadgen --json")]
    Foreign(PathBuf),
    #[error("the two runs have no test in common")]
    NoPair,
    #[error(transparent)]
    Write(#[from] BenchError),
}

/// The name of a figure, its value in each run, and the change.
type Row = [String; 4];

/// One test in both runs.
#[derive(Serialize)]
struct Pair<'a> {
    title: String,
    rows: Vec<Row>,
    tests: [&'a Value; 2],
}

pub fn run(options: &CompareOptions) -> Result<(), CompareError> {
    let runs = [read(&options.first)?, read(&options.second)?];
    let names = [&options.first, &options.second].map(|path| path.display().to_string());
    let (pairs, unpaired) = pairs(&runs);
    if pairs.is_empty() {
        return Err(CompareError::NoPair);
    }
    let note = match unpaired.is_empty() {
        true => String::new(),
        false => format!("In one run only: {}", unpaired.join(", ")),
    };
    if let Some(path) = &options.html {
        let facts = runs.iter().zip(&names).flat_map(|(run, name)| {
            list(&run["environment"]).iter().map(move |fact| {
                json!({"name": format!("{name}: {}", text(&fact["name"])), "value": fact["value"]})
            })
        });
        let facts: Vec<Value> = facts.collect();
        let results = json!({"environment": facts, "tests": [], "runs": names, "pairs": pairs});
        let lead = format!("{}. {note}", names.join(" and "));
        let page = html::page_of(&results, &Head { title: "Two runs side by side", lead: &lead });
        write_file(path, |out| out.write_all(page.as_bytes()))?;
    }
    let tables: Vec<String> = pairs.iter().map(|pair| table(pair, &names)).collect();
    print(format!("{}\n{note}", tables.join("\n")).trim_end());
    Ok(())
}

fn read(path: &Path) -> Result<Value, CompareError> {
    let bytes =
        fs::read(path).map_err(|source| CompareError::Read { path: path.into(), source })?;
    let is_test = |test: &Value| {
        test["title"].is_string()
            && test["rps"].is_number()
            && test["response_ms"]["spectrum"].is_array()
    };
    let is_run = |run: &Value| run["tests"].as_array().is_some_and(|all| all.iter().all(is_test));
    let run = serde_json::from_slice(&bytes).ok().filter(is_run);
    run.ok_or_else(|| CompareError::Foreign(path.into()))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A string from a results file, without terminal control characters.
fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().replace(char::is_control, " ")
}

/// The tests of both runs, and the titles that only one run has.
fn pairs(runs: &[Value; 2]) -> (Vec<Pair<'_>>, Vec<String>) {
    // Two searches try different rates, so compare only their final results.
    let [first, mut second] = runs.each_ref().map(|run| {
        list(&run["tests"]).iter().filter(|test| test["kept"].is_null()).collect::<Vec<_>>()
    });
    let is_single = first.len() == 1 && second.len() == 1;
    let (mut pairs, mut unpaired) = (Vec::new(), Vec::new());
    for test in first {
        match second.iter().position(|other| is_single || other["title"] == test["title"]) {
            Some(at) => pairs.push(pair([test, second.remove(at)])),
            None => unpaired.push(text(&test["title"])),
        }
    }
    unpaired.extend(second.iter().map(|test| text(&test["title"])));
    (pairs, unpaired)
}

fn pair(tests: [&Value; 2]) -> Pair<'_> {
    let at = |both: [&Value; 2], place: &str| both.map(|one| one.pointer(place)?.as_f64());
    let mut rows = Vec::new();
    let objectives = joined(tests.map(|test| text(&test["search"]["objective"])));
    rows.extend(row(&format!("highest rate with {objectives}"), at(tests, "/search/max_rate"), 0));
    let percent = at(tests, "/cache/hit_ratio").map(|ratio| ratio.map(|ratio| ratio * 100.0));
    rows.extend(row("hit ratio %", percent, 2));
    for (name, place, decimals) in FIGURES {
        rows.extend(row(name, at(tests, place), decimals));
    }
    let errors =
        |test: &Value| Some(test["errors"].as_object()?.values().filter_map(Value::as_u64).sum());
    rows.extend(row("errors", tests.map(|test| errors(test).map(|sum: u64| sum as f64)), 0));
    let outage = |test: &Value| {
        let lengths = list(&test["outages"]).iter().filter_map(|it| it["length_s"].as_f64());
        lengths.reduce(f64::max).map(|seconds| seconds * 1e3)
    };
    rows.extend(row("longest outage ms", tests.map(outage), 1));
    for one in list(&tests[0]["operations"]) {
        let mut others = list(&tests[1]["operations"]).iter();
        if let Some(other) = others.find(|other| other["name"] == one["name"]) {
            let name = format!("p99 ms of {}", text(&one["name"]));
            rows.extend(row(&name, at([one, other], "/response_ms/p99"), 3));
        }
    }
    // Show differences in the load settings, since they may explain all the other rows.
    for setting in ["clients", "threads", "pipeline", "rate", "keys"] {
        let values = at(tests, &format!("/load/{setting}"));
        if values[0] != values[1] {
            rows.extend(row(&format!("load: {setting}"), values, 0));
        }
    }
    Pair { title: joined(tests.map(|test| text(&test["title"]))), rows, tests }
}

fn joined([first, second]: [String; 2]) -> String {
    if first == second { first } else { format!("{first} | {second}") }
}

/// `None` if neither run has the figure.
fn row(name: &str, values: [Option<f64>; 2], decimals: usize) -> Option<Row> {
    let change = match values {
        [None, None] => return None,
        [Some(from), Some(to)] if from > 0.0 => format!("{:+.1} %", (to / from - 1.0) * 100.0),
        _ => "-".to_owned(),
    };
    let [first, second] = values.map(|it| it.map_or("-".into(), |it| format!("{it:.decimals$}")));
    Some([name.to_owned(), first, second, change])
}

fn table(pair: &Pair<'_>, names: &[String; 2]) -> String {
    let head = ["", &names[0], &names[1], "change"].map(str::to_owned);
    let rows = || std::iter::once(&head).chain(&pair.rows);
    let width = |column: usize| rows().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let [a, b, c, d] = std::array::from_fn(width);
    let mut table = format!("====== {} ======\n", pair.title);
    for [name, first, second, change] in rows() {
        let _infallible = writeln!(table, "  {name:<a$}  {first:>b$}  {second:>c$}  {change:>d$}");
    }
    table
}
