//! Samples this node once a second, and publishes the last five minutes as INFO timeline.
//!
//! `timeline_points` has one point per second, separated by `;`. A point is the node's monotonic
//! time in milliseconds followed by the [`COLUMNS`] and the [`CACHE_COLUMNS`]. A latency is `-` if
//! there were no requests.
//! `timeline_eventN` holds the time, scope, tone and text of an event. A node that joins later
//! inherits the events of the older members, so that a rolling restart does not erase them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::events::{self, Observation};
use super::routes::MEMBER_TIMEOUT;
use super::source::Source;
use crate::node::host::process;
use crate::node::host::tasks::sleep;
use crate::node::overview::{Ask, CACHE_COLUMNS, COLUMNS, NodeSurvey, merge_events};
use crate::node::shared::stats::durations::Distribution;
use crate::node::shared::status::state::NodeState;
use crate::numbers::Millis;

const INTERVAL: Duration = Duration::from_secs(1);

/// The oldest points and events are dropped at these limits.
const POINTS_MAX: usize = 300;
const EVENTS_MAX: usize = 50;

/// Cumulative counters. A point is the difference between two readings.
struct Totals {
    at_ms: Millis,
    commands: u64,
    commits: Distribution,
    reads: Distribution,
    cache: [u64; CACHE_COLUMNS.len()],
}

impl Totals {
    fn of(source: &Source) -> Self {
        let engine = source.sampling().engine.last();
        let keyspace = &engine.report.keyspace;
        Self {
            cache: [keyspace.hits, keyspace.misses, keyspace.evicted],
            at_ms: source.clock.now().monotonic_ms,
            commands: source.shared.clients.counters.commands.load(Relaxed),
            commits: source.sampling().commits.read(),
            reads: source.sampling().reads.read(),
        }
    }

    fn point_since(&self, earlier: &Self) -> String {
        // CONFIG RESETSTAT can reset the counts.
        let commands = self.commands.saturating_sub(earlier.commands);
        let values: [_; COLUMNS.len()] = [
            Some(commands * 1000 / (self.at_ms - earlier.at_ms).max(1)),
            self.commits.since(&earlier.commits).quantile(0.99),
            self.reads.since(&earlier.reads).quantile(0.99),
            Some(process::memory().resident),
        ];
        let cache = self.cache.iter().zip(earlier.cache).map(|(now, old)| now.saturating_sub(old));
        let values = values.into_iter().chain(cache.map(Some));
        let values = values.map(|value| value.map_or("-".to_owned(), |it| it.to_string()));
        format!("{} {}", self.at_ms, values.collect::<Vec<_>>().join(" "))
    }
}

/// Runs forever. It also keeps the reports fresh, which `/livez` relies on because it checks their
/// age.
pub(crate) async fn record(source: Source) {
    let (mut points, mut events) = (VecDeque::new(), VecDeque::new());
    let (mut totals, mut latest) = (Totals::of(&source), Observation::at_start());
    let mut has_inherited = false;
    loop {
        sleep(INTERVAL).await;
        source.refresh().await;
        let earlier = std::mem::replace(&mut totals, Totals::of(&source));
        points.push_back(totals.point_since(&earlier));
        points.drain(..points.len().saturating_sub(POINTS_MAX));
        let raft = source.sampling().raft.last().clone();
        let before = std::mem::replace(&mut latest, Observation::of(raft, &source.shared));
        let new_events = events::between(&before, &latest, &source.shared.identity.slot);
        events.extend(new_events.iter().map(|event| format!("{} {event}", totals.at_ms)));
        let older = if has_inherited { Vec::new() } else { latest.older_members() };
        if !older.is_empty() && has_missed_events(&source) {
            has_inherited = true;
            let inherited = inherit(&source, &older).await;
            inherited.into_iter().for_each(|line| events.push_front(line));
        }
        events.drain(..events.len().saturating_sub(EVENTS_MAX));
        let mut fields = vec![("timeline_points".to_owned(), points.make_contiguous().join(";"))];
        let names = (1..).map(|number| format!("timeline_event{number}"));
        fields.extend(names.zip(events.iter().cloned()));
        source.sampling().set_timeline(fields);
    }
}

/// Whether this node serves a cluster that is older than its process.
fn has_missed_events(source: &Source) -> bool {
    let created_ms = source.sampling().engine.last().report.history.created_ms;
    source.shared.lifecycle.state() == NodeState::Up
        && created_ms < source.shared.identity.started_unix_ms
}

/// The events that these members recorded before this node started, newest first.
async fn inherit(source: &Source, addresses: &[String]) -> Vec<String> {
    let survey = NodeSurvey::new(Arc::clone(&source.settings), MEMBER_TIMEOUT);
    let now_ms = source.clock.now().monotonic_ms as i64;
    let answers = survey.of_sections(&["raft", "timeline"]).answers(addresses).await;
    let events = merge_events(answers.values().flatten()).into_iter();
    let lines = events.map(|it| (now_ms.saturating_sub_unsigned(it.age_ms), it.tone, it.text));
    let lines = lines.filter(|(at_ms, ..)| *at_ms < 0);
    lines.map(|(at_ms, tone, text)| format!("{at_ms} cluster {tone} {text}")).collect()
}
