//! The redis_exporter metrics that have labels or are not a plain INFO field.

use super::exposition::Exposition;
use super::field;
use crate::engine::CommandStats;
use crate::engine::command::stat_name;
use crate::engine::keyspace::DATABASES_DEFAULT;
use crate::node::report::http::source::Reports;
use crate::node::report::info::{self, Sections};
use crate::node::shared::stats::commandlog::LogKind;
use crate::node::shared::stats::counts::Counted;
use crate::node::shared::stats::report::DatabaseReport;

/// The bucket bounds of LATENCY HISTOGRAM up to one second, in microseconds.
const BOUNDS: [u64; 21] = [
    1, 2, 4, 8, 16, 33, 66, 132, 264, 528, 1056, 2113, 4227, 8454, 16908, 33816, 67633, 135_266,
    270_532, 541_065, 1_082_130,
];

pub(crate) fn write(out: &mut Exposition, reports: &Reports<'_>, info: &Sections) {
    let shared = &reports.source.shared;
    out.family("redis_up", "1 if the node responded in time. If 0, other metrics may be stale.")
        .value(u8::from(reports.is_fresh));
    let names =
        ["role", "redis_version", "redis_mode", "os", "maxmemory_policy", "tcp_port", "run_id"];
    let values = names.map(|name| field(info, name).to_string());
    let labels: Vec<_> = names.into_iter().zip(values.iter().map(String::as_str)).collect();
    out.family("redis_instance_info", "The node as Redis clients see it.").sample(&labels, 1);
    out.family("redis_start_time_seconds", "When the process started, in Unix time.")
        .value(shared.identity.started_unix_ms / 1000);
    let slow = shared.observed.log(LogKind::Slow).len();
    out.family("redis_slowlog_length", "Entries in the slow log.").value(slow);
    databases(out, &reports.engine.databases);
    let counted = info::counted(&reports.engine, &reports.view());
    commands(out, &counted);
    latencies(out, &counted);
    out.family("redis_errors_total", "Error replies by error code.");
    for (code, count) in &counted.errors {
        out.sample(&[("err", code)], count);
    }
}

fn databases(out: &mut Exposition, databases: &[DatabaseReport]) {
    let usual = DATABASES_DEFAULT as u8;
    let mut family = |name, help, value: fn(&DatabaseReport) -> f64| {
        out.family(name, help);
        let further = databases.iter().map(|it| it.number).filter(|number| *number >= usual);
        for number in (0..usual).chain(further) {
            let database = databases.iter().find(|database| database.number == number);
            out.sample(&[("db", &format!("db{number}"))], database.map_or(0.0, value));
        }
    };
    family("redis_db_keys", "Keys in the database.", |it| it.keys as f64);
    family("redis_db_keys_expiring", "Keys with a TTL.", |it| it.volatile as f64);
    family("redis_db_avg_ttl_seconds", "Average TTL of the keys that have one.", |it| {
        it.mean_ttl_ms as f64 / 1e3
    });
}

fn commands(out: &mut Exposition, counted: &Counted) {
    let all = counted.commands.iter().enumerate();
    let called = all.filter(|(_, stats)| stats.calls + stats.rejected + stats.failed > 0);
    let called: Vec<_> = called.map(|(slot, stats)| (stat_name(slot), stats)).collect();
    let mut family = |name, help, value: fn(&CommandStats) -> f64| {
        out.family(name, help);
        called.iter().for_each(|(command, stats)| out.sample(&[("cmd", command)], value(stats)));
    };
    family("redis_commands_total", "Calls, including writes sent to other nodes.", |it| {
        it.calls as f64
    });
    family("redis_commands_duration_seconds_total", "Total execution time.", |it| {
        it.nanos as f64 / 1e9
    });
    family("redis_commands_rejected_calls_total", "Rejected calls.", |it| it.rejected as f64);
    family("redis_commands_failed_calls_total", "Calls that failed.", |it| it.failed as f64);
}

/// Empty buckets are written too, so that histograms can be summed across commands and nodes.
fn latencies(out: &mut Exposition, counted: &Counted) {
    out.family_of(
        "histogram",
        "redis_commands_latencies_usec",
        "Execution time per command, in microseconds.",
    );
    let bounds = BOUNDS.map(|bound| (bound, bound.to_string()));
    for (slot, histogram) in counted.histograms.iter().enumerate() {
        let Some(histogram) = histogram else { continue };
        let (name, steps) = (stat_name(slot), histogram.cumulative());
        let command = ("cmd", name.as_str());
        for (bound, text) in &bounds {
            let within = steps.iter().rfind(|(micros, _)| micros <= bound).map_or(0, |it| it.1);
            out.part("_bucket", &[command, ("le", text)], &within);
        }
        out.part("_bucket", &[command, ("le", "+Inf")], &histogram.total());
        out.part("_sum", &[command], &(counted.commands[slot].nanos / 1000));
        out.part("_count", &[command], &histogram.total());
    }
}

#[test]
fn the_bounds_match_latency_histogram() {
    let mut histogram = crate::engine::base::histogram::Histogram::default();
    (0..BOUNDS.len()).for_each(|power| histogram.record(1000 << power, 1));
    let bounds: Vec<u64> = histogram.cumulative().iter().map(|(micros, _)| *micros).collect();
    assert_eq!(bounds, BOUNDS);
}
