//! LATENCY: this node's latency spikes by event, and histograms of command execution times.

use std::fmt::Write;

use super::{
    Arguments, NodeView, Outcome, ReportKind, Session, excerpt, failure, help, report, subcommand,
    unknown_subcommand,
};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::command::NodeCommand;
use crate::node::host::clock::unix_seconds;
use crate::node::report::info::statistics;
use crate::node::shared::stats::latency::{
    COMMAND, EVICTION_CYCLE, EXPIRE_CYCLE, Event, FAST_COMMAND, RAFT_COMMIT, SNAPSHOT_INSTALL,
};
use crate::node::shared::stats::report::EngineReport;

pub(crate) fn run(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let (name, arguments) = subcommand(NodeCommand::Latency, argv, session)?;
    match (name, arguments) {
        ("latest", _) => latest(view, reply),
        ("history", [event]) => history(event, view, reply),
        ("graph", [event]) => graph(event, view, reply)?,
        ("doctor", _) => reply.verbatim(&doctor(view)),
        ("reset", []) => reply.count(view.shared.observed.latency().reset_all()),
        ("reset", events) => {
            let mut latency = view.shared.observed.latency();
            reply.count(events.iter().filter(|event| latency.reset(event)).count());
        }
        ("histogram", names) => {
            let names = names.iter().map(|name| String::from_utf8_lossy(name).to_lowercase());
            return Ok(report(ReportKind::LatencyHistogram { names: names.collect() }));
        }
        ("help", _) => help(reply, "LATENCY", HELP),
        _ => return Err(unknown_subcommand(argv)),
    }
    Ok(Outcome::Replied)
}

fn latest(view: &NodeView<'_>, reply: &mut Reply) {
    let latency = view.shared.observed.latency();
    reply.array(latency.events().count());
    for (name, event) in latency.events() {
        let last = event.latest();
        reply.array(4);
        reply.bulk(name.as_bytes());
        reply.integer(last.seconds as i64);
        reply.integer(last.ms as i64);
        reply.integer(event.worst_ms() as i64);
    }
}

fn history(name: &[u8], view: &NodeView<'_>, reply: &mut Reply) {
    let latency = view.shared.observed.latency();
    let Some((_, event)) = latency.event(name) else { return reply.array(0) };
    reply.array(event.samples().len());
    for sample in event.samples() {
        reply.array(2);
        reply.integer(sample.seconds as i64);
        reply.integer(sample.ms as i64);
    }
}

fn graph(name: &[u8], view: &NodeView<'_>, reply: &mut Reply) -> Result<(), CommandError> {
    let latency = view.shared.observed.latency();
    let Some((name, event)) = latency.event(name) else {
        let name = excerpt(name, name.len());
        return Err(failure(format!("ERR No samples available for event '{name}'")));
    };
    reply.verbatim(&event.graph(name, unix_seconds()));
    Ok(())
}

/// LATENCY DOCTOR: points an operator to the likely causes.
fn doctor(view: &NodeView<'_>) -> String {
    let threshold = view.settings.get("latency-monitor-threshold");
    if threshold == "0" {
        return "Latency monitoring is disabled on this node. Enable it with CONFIG SET \
                latency-monitor-threshold <ms>.\n"
            .to_owned();
    }
    let latency = view.shared.observed.latency();
    if latency.events().next().is_none() {
        return format!("No latency spikes of {threshold} ms or more were recorded.\n");
    }
    let mut text = format!("Latency spikes of {threshold} ms or more on this node:\n");
    for (name, event) in latency.events() {
        text.push_str(&diagnosis(name, event));
    }
    text
}

fn diagnosis(name: &str, event: &Event) -> String {
    let mut text = String::new();
    let (count, mean, worst) = (event.samples().len(), event.mean_ms(), event.worst_ms());
    let last = event.latest();
    writeln!(
        text,
        "\n{name}: {count} seconds with a spike, {mean} ms on average, {worst} ms at worst; the \
         last one took {} ms ({} s ago).",
        last.ms,
        unix_seconds().saturating_sub(last.seconds),
    )
    .expect("invariant: writing to memory does not fail");
    let advice = match name {
        COMMAND => {
            "SLOWLOG GET lists the slow commands of this node's clients. Commands that touch many \
             elements, such as KEYS, SORT or large ranges, delay all other commands on all nodes."
        }
        FAST_COMMAND => {
            "Fast commands were slow, so the process was short of CPU time or memory. See \
             src/manual/deploy.md, and check whether the machine is swapping or shared."
        }
        EXPIRE_CYCLE => "Many keys expired at the same time. Add random jitter to their TTLs.",
        EVICTION_CYCLE => {
            "Choosing keys to evict was slow. Lower maxmemory-samples, or check the load on the \
             machine."
        }
        RAFT_COMMIT => {
            "Writes were slow to reach a majority of the voters. Check the network between the \
             nodes, their load, and INFO raft for leader changes."
        }
        SNAPSHOT_INSTALL => "This node fell so far behind that it had to install a snapshot.",
        _ => return text,
    };
    text.push_str(advice);
    text.push('\n');
    text
}

/// LATENCY HISTOGRAM of the named commands, or of all. Naming a container such as CONFIG selects
/// all its subcommands.
pub(crate) fn histogram(
    names: &[String],
    engine: &EngineReport,
    view: &NodeView<'_>,
    reply: &mut Reply,
) {
    let counted = statistics::counted(engine, view);
    let is_asked = |name: &str| {
        let container = name.split('|').next().unwrap_or(name);
        names.is_empty() || names.iter().any(|asked| asked == name || asked == container)
    };
    let found: Vec<_> = counted.timed().filter(|(name, _)| is_asked(name)).collect();
    reply.map(found.len());
    for (name, histogram) in found {
        reply.bulk(name.as_bytes());
        reply.map(2);
        reply.bulk(b"calls");
        reply.integer(histogram.total() as i64);
        reply.bulk(b"histogram_usec");
        let counts = histogram.cumulative();
        reply.map(counts.len());
        for (micros, count) in counts {
            reply.integer(micros as i64);
            reply.integer(count as i64);
        }
    }
}

const HELP: &[&str] = &[
    "DOCTOR",
    "    Analyzes the recorded latency spikes and suggests causes.",
    "GRAPH <event>",
    "    Draws an ASCII graph of an event's latency spikes.",
    "HISTOGRAM [<command> ...]",
    "    Returns a cumulative histogram of each command's latency, in microseconds.",
    "HISTORY <event>",
    "    Lists an event's worst spike in each second, as Unix time and milliseconds.",
    "LATEST",
    "    Lists each event with the time and duration of its latest spike, and its maximum.",
    "RESET [<event> ...]",
    "    Clears the samples of the given events (default: all).",
    "HELP",
    "    Prints this help.",
];
