//! The limits because of which this node has recently turned clients away, for INFO health.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::net::ring::descriptors;

/// How long a refusal is reported: long enough for a monitor that polls to see it.
const REPORT_TIME: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct RefusedClients {
    lacks_memory: AtomicBool,
    /// The latest refusals at `maxclients` and for lack of memory.
    latest: Mutex<[Option<Instant>; 2]>,
}

impl RefusedClients {
    /// Notes why a connection is over the limit. It may still turn out to be a node's or a tool's.
    pub(crate) fn note_over_limit(&self, lacks_memory: bool) {
        self.lacks_memory.store(lacks_memory, Relaxed);
    }

    pub(crate) fn note_refusal(&self, now: Instant) {
        let limit = usize::from(self.lacks_memory.load(Relaxed));
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)[limit] = Some(now);
    }

    pub(crate) fn recent_limits(&self, now: Instant) -> Vec<&'static str> {
        let [maxclients, memory] = *self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        let files = descriptors::exhausted_at();
        let all = [("maxclients", maxclients), ("memory", memory), ("open_files", files)];
        let is_recent = |at: Instant| now.saturating_duration_since(at) < REPORT_TIME;
        all.into_iter().filter(|it| it.1.is_some_and(is_recent)).map(|it| it.0).collect()
    }
}

#[test]
fn a_refusal_is_reported_with_its_limit_for_a_minute() {
    let (refused, now) = (RefusedClients::default(), Instant::now());
    refused.note_over_limit(true);
    assert!(refused.recent_limits(now).is_empty());
    refused.note_refusal(now);
    assert_eq!(refused.recent_limits(now + REPORT_TIME / 2), ["memory"]);
    assert!(refused.recent_limits(now + REPORT_TIME).is_empty());
}
