//! The parts of the reports that only a replay has.

use serde_json::{Value, json};

use super::Outcome;
use crate::measure::collect::{Bucket, Totals};
use crate::measure::outage::Outage;
use crate::workload::replay::filter::{UNKNOWN_SCRIPTS, WITHOUT_SETUP};

/// Lines about the commands that have failed, or that were not replayed as recorded.
pub(crate) fn notes(outcome: &Outcome) -> Vec<String> {
    let Some(summary) = outcome.load.replay().and_then(|it| it.summary()) else {
        return Vec::new();
    };
    let errors = summary.first_errors.iter();
    let mut notes = Vec::from_iter(errors.map(|(name, it)| format!("first error of {name}: {it}")));
    if !summary.skipped.is_empty() {
        let counts = summary.skipped.iter().map(|(name, count)| format!("{count} {name}"));
        notes.push(format!("skipped: {}", Vec::from_iter(counts).join(", ")));
    }
    if summary.skipped.contains_key(UNKNOWN_SCRIPTS) {
        let note = "unknown scripts were replaced by the commands that they issued; to measure the \
                    scripts themselves, load them first";
        notes.push(note.to_owned());
    }
    if summary.skipped.keys().any(|name| name.ends_with(WITHOUT_SETUP)) {
        let note = "some keys, groups or functions are older than the recording; to measure their \
                    commands, import the data first";
        notes.push(note.to_owned());
    }
    if summary.first_errors.values().any(|error| error.starts_with("MOVED ")) {
        notes.push("a replay follows no redirects; on shards, set plain-clients yes".to_owned());
    }
    if summary.shifted_deadlines > 0 {
        notes.push(format!("absolute deadlines shifted: {}", summary.shifted_deadlines));
    }
    if summary.cancelled > 0 {
        notes.push(format!("blocking commands cancelled: {}", summary.cancelled));
    }
    notes
}

pub(super) fn add_to_json(mut test: Value, outcome: &Outcome) -> Value {
    if let Some(replay) = outcome.load.replay()
        && let Some(summary) = replay.summary()
    {
        test["load"]["clients"] = json!(summary.connections_max);
        test["replay"] = json!({
            "speed": replay.speed,
            "skipped": summary.skipped,
            "cancelled": summary.cancelled,
            "shifted_deadlines": summary.shifted_deadlines,
            "first_errors": summary.first_errors,
        });
    }
    test
}

/// Whether requests waited or failed for most of a time without successes. Otherwise it was a pause
/// in the recording.
pub(super) fn is_outage(gap: &Outage, totals: &Totals) -> bool {
    let bucket = |ns: u64| (ns / totals.bucket_ns) as usize;
    let after_last = gap.end_ns.map_or(usize::MAX, |it| bucket(it) + 1);
    let buckets = totals.timeline.iter().take(after_last).skip(bucket(gap.start_ns) + 1);
    let has_failures = |it: &&Bucket| it.connect_failures + it.errors.total() > 0;
    let has_waited = match gap.end_ns {
        Some(end_ns) => buckets.clone().any(|it| it.max_us * 1000 > (end_ns - gap.start_ns) / 2),
        None => totals.finishes.iter().any(|it| it.unsent + it.unanswered > 0),
    };
    has_waited || 2 * buckets.clone().filter(has_failures).count() > buckets.count()
}
