//! `mayfly status --keys`: how full the cluster is, its latency, and the table by key prefix.

use std::io::{self, IsTerminal, Write};
use std::thread;
use std::time::{Duration, Instant};

use super::table;
use crate::cli::target::Target;
use crate::node::overview::{
    Fact, LATENCY_WINDOW_MS, Overview, PREFIX_SECTIONS, PrefixPoll, Prefixes, Shards, Survey, age,
};
use crate::node::report::info::human;
use crate::node::shared::stats::key_search::RESULT_FRESH;
use crate::node::shared::stats::prefixes::{Family, Totals};

const POLL_PAUSE: Duration = Duration::from_millis(200);

/// After this long, a user at a terminal is told what the command is waiting for.
const SILENCE_MAX: Duration = Duration::from_secs(2);

const HEADINGS: [&str; 10] =
    ["DB", "KEYS", "BYTES", "SHARE", "NO TTL", "IDLE", "SAVED", "SAVABLE", "SKIPPED", "PREFIX"];

pub(crate) struct KeyPoller {
    survey: Survey,
    poll: PrefixPoll,
}

impl KeyPoller {
    pub(crate) fn new(target: &Target) -> Self {
        let survey = Survey::new(target.dial(), target.timeout).of_sections(PREFIX_SECTIONS);
        Self { survey, poll: PrefixPoll::default() }
    }

    /// What the nodes have found by now.
    pub(crate) fn current(&mut self, shards: &Shards) -> Prefixes {
        let sources = shards.prefix_sources();
        let answers = self.survey.ask(&self.poll.addresses(&sources));
        self.poll.read(&sources, &answers)
    }

    /// Waits until each shard has a recent result, or none of its nodes can answer.
    pub(crate) fn complete(&mut self, shards: &Shards) -> Prefixes {
        let (began, mut may_speak) = (Instant::now(), io::stderr().is_terminal());
        loop {
            let prefixes = self.current(shards);
            let age = Duration::from_millis(prefixes.age_ms.unwrap_or(0));
            if !prefixes.is_searching && age <= RESULT_FRESH + began.elapsed() {
                return prefixes;
            }
            if began.elapsed() > SILENCE_MAX && std::mem::take(&mut may_speak) {
                let notice = "Searching the keys, which takes a second or two per million...";
                _ = writeln!(io::stderr(), "{notice}");
            }
            thread::sleep(POLL_PAUSE);
        }
    }
}

pub(crate) fn text(shards: &Shards, prefixes: &Prefixes) -> String {
    let of_each = |lines: fn(&Overview) -> Vec<String>| {
        let all = match shards.own_name() {
            None => lines(&shards.own),
            Some(_) => Vec::from_iter(shards.listed().into_iter().flat_map(|shard| {
                let lines = shard.overview.map(lines).unwrap_or_default();
                lines.into_iter().map(move |line| format!("shard {}: {line}", shard.name))
            })),
        };
        all.join("\n")
    };
    let facts = [
        ("Data", of_each(fullness)),
        ("Latency (p99)", of_each(latency)),
        ("Key prefixes", state(prefixes)),
    ];
    let facts = table::facts(facts.into_iter().map(|(name, text)| Fact { name, text }));
    format!("\n{facts}{}", rows(prefixes))
}

/// A database with its own limit evicts however empty the cluster is, so it gets a line too.
fn fullness(overview: &Overview) -> Vec<String> {
    let of =
        |bytes, bound| format!("{} of {} ({})", human(bytes), human(bound), share(bytes, bound));
    let view = &overview.view;
    let all = view.number("mem_logical").map(|bytes| {
        let used = overview.data_bound().map_or_else(|| human(bytes), |bound| of(bytes, bound));
        let policy = view.text("maxmemory_policy");
        match overview.unevictable_bytes() {
            pinned @ 1.. if policy != "noeviction" => {
                format!("{used}, {policy}; {} cannot be evicted", human(pinned))
            }
            _ => format!("{used}, {policy}"),
        }
    });
    let limited = view.database_stats().filter_map(|(number, it)| {
        Some(format!("database {number}: {}", of(it.bytes as u64, it.limit? as u64)))
    });
    all.into_iter().chain(limited).collect()
}

fn latency(overview: &Overview) -> Vec<String> {
    let Some(p99) = overview.recent_p99() else {
        return vec!["not measured; only nodes with --http-port record it".to_owned()];
    };
    let [writes, reads] = p99.map(|micros| match micros {
        None => "-".to_owned(),
        Some(micros @ ..1_000_000) => format!("{:.2} ms", micros as f64 / 1e3),
        Some(micros) => format!("{:.1} s", micros as f64 / 1e6),
    });
    let seconds = LATENCY_WINDOW_MS / 1000;
    vec![format!("writes {writes}, reads {reads} (the worst of the last {seconds} seconds)")]
}

fn state(prefixes: &Prefixes) -> String {
    let found = prefixes.age_ms.map(|age_ms| match prefixes.table.total() {
        None => "there are no keys".to_owned(),
        Some(_) => {
            let how = if prefixes.table.is_estimate { "estimated" } else { "counted" };
            format!("{how} {} ago; percentages are of bytes", age(age_ms / 1000))
        }
    });
    let searching = prefixes.is_searching.then(|| "still searching".to_owned());
    let problems = prefixes.problems.iter().map(|why| format!("unavailable: {why}"));
    Vec::from_iter(found.into_iter().chain(searching).chain(problems)).join("\n")
}

/// The prefix comes last, so that a long one does not push the numbers off the screen.
fn rows(prefixes: &Prefixes) -> String {
    let Some(total) = prefixes.table.total() else { return String::new() };
    let cells = |database: Option<u8>, name: &str, it: Totals| {
        vec![
            database.map(|number| number.to_string()),
            Some(it.keys.to_string()),
            Some(human(it.bytes)),
            Some(share(it.bytes, total.bytes)),
            Some(share(it.no_ttl_bytes, it.bytes)),
            it.idle_bytes.map(|bytes| share(bytes, it.bytes)),
            Some(human(it.saved_bytes)),
            it.savable_bytes.map(human),
            it.skip_reason().map(|reason| reason.name().to_owned()),
            Some(name.to_owned()),
        ]
    };
    let (families, other) = prefixes.table.families();
    let rows = outline(&families, 0).into_iter().map(|(depth, Family { row, .. })| {
        let name = "  ".repeat(depth) + row.label().unwrap_or(&row.pattern);
        cells(Some(row.database), &name, row.totals)
    });
    let other = other.map(|it| cells(None, "(other prefixes)", it));
    let rows = rows.chain(other).chain([cells(None, "(all keys)", total)]);
    let table = table::columns(&HEADINGS, 0..HEADINGS.len() - 2, rows);
    format!("\n{table}\n{}\n", prefixes.notes().join("\n"))
}

/// Each family with its depth, followed by its parts.
fn outline(families: &[Family], depth: usize) -> Vec<(usize, &Family)> {
    let with_parts = families.iter().map(|it| [vec![(depth, it)], outline(&it.parts, depth + 1)]);
    with_parts.flatten().flatten().collect()
}

fn share(part: u64, whole: u64) -> String {
    format!("{:.0}%", 100.0 * part as f64 / whole.max(1) as f64)
}
