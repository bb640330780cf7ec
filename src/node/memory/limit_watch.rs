//! Follows the memory that the node can use, as its limit changes and other processes come and go.
//!
//! The node's own pools and thresholds follow at once. What it reports to the cluster follows other
//! processes only if they stay, because it sizes the cache and the budgets on all nodes.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use super::{Ledger, MemoryLimit, Source, gauge, headroom, limit, process};
use crate::sys;

/// The time between two readings while the node uses up to half of what it can, and beyond that.
const INTERVALS: [Duration; 2] = [Duration::from_millis(500), Duration::from_millis(50)];

/// A change that holds for this long is not a spike.
const LASTING: Duration = Duration::from_secs(30);

/// Other processes never take the limits below this, at which a node can still be administered.
const USABLE_BYTES_MIN: u64 = 64 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limits {
    /// That of the setting, a cgroup or the machine.
    pub(crate) hard: MemoryLimit,
    /// What other processes and the kernel leave of it now.
    pub(crate) usable: u64,
    /// What the cluster may count on.
    pub(crate) planned: u64,
}

impl Limits {
    pub(crate) fn of(hard: MemoryLimit) -> Self {
        Self { hard, usable: hard.bytes, planned: hard.bytes }
    }
}

/// Starts a thread, because reading a cgroup's statistics can block.
pub(crate) fn begin(ledger: Arc<Ledger>) -> io::Result<()> {
    let (first, root, start) = (ledger.limits(), Path::new("/"), Instant::now());
    let mut watch = Watch { limits: first, recent: VecDeque::new() };
    process::follow(&ledger);
    let run = move || {
        loop {
            let found = limit::find(root);
            let is_lower = found.source == Source::ControlGroup && found.bytes < first.hard.bytes;
            let hard =
                if first.hard.source == Source::Setting && !is_lower { first.hard } else { found };
            // What the node allocates or frees meanwhile must not look like another process's.
            let (before, left, after) =
                (gauge::resident(), headroom::read(root), gauge::resident());
            let (old, own) = (watch.limits, before.max(after));
            let new = watch.update(hard, own, left.unwrap_or(u64::MAX), start.elapsed());
            if new.planned != old.planned {
                let [planned, limit] = [new.planned >> 20, hard.bytes >> 20];
                log::warn!(
                    "planning for {planned} MB of memory: the limit is {limit} MB ({}), of which \
                     other processes and the kernel use {} MB",
                    hard.source.name(),
                    (hard.bytes - new.usable) >> 20
                );
            }
            ledger.set_limits(new);
            thread::sleep(INTERVALS[usize::from(own > new.usable / 2)]);
        }
    };
    sys::spawn::<()>("memory-limit", run).map(drop)
}

struct Watch {
    limits: Limits,
    /// The usable memory at each reading, as far back as [`LASTING`].
    recent: VecDeque<(Duration, u64)>,
}

impl Watch {
    fn update(&mut self, hard: MemoryLimit, own: u64, headroom: u64, now: Duration) -> Limits {
        let usable = own.saturating_add(headroom).max(USABLE_BYTES_MIN).min(hard.bytes);
        let Limits { hard: old, mut planned, .. } = self.limits;
        if hard != old {
            planned = if planned == old.bytes { hard.bytes } else { planned.min(hard.bytes) };
            self.recent.clear();
        }
        self.recent.push_back((now, usable));
        let count = self.recent.len();
        self.recent.retain(|(at, _)| now < *at + LASTING);
        if self.recent.len() < count {
            let all = self.recent.iter().map(|it| it.1);
            let (least, most) = (all.clone().fold(usable, u64::min), all.fold(usable, u64::max));
            // The budgets of an empty node leave a quarter of the plan unused.
            let tolerance = planned / if own > most / 2 { 16 } else { 4 };
            if least >= hard.bytes - hard.bytes / 32 {
                planned = hard.bytes;
            } else if least > planned.saturating_add(planned / 16) {
                planned = least;
            } else if most < planned - tolerance {
                planned = most;
            }
        }
        self.limits = Limits { hard, usable, planned };
        self.limits
    }
}

#[test]
fn the_plan_follows_the_limit_at_once_and_other_processes_only_if_they_stay() {
    let limit = |megabytes: u64| MemoryLimit { bytes: megabytes << 20, source: Source::Machine };
    let mut watch = Watch { limits: Limits::of(limit(1000)), recent: VecDeque::new() };
    let mut clock = (0..).map(Duration::from_secs);
    for (seconds, hard, own, headroom, expected) in [
        (60, 1000, 600, 380, (980, 1000)),
        (25, 1000, 600, 0, (600, 1000)),
        (60, 1000, 100, 700, (800, 1000)),
        (1, 1000, 600, 200, (800, 800)),
        (25, 1000, 600, 390, (990, 800)),
        (10, 1000, 600, 390, (990, 1000)),
        (1, 500, 100, 400, (500, 500)),
        (1, 2000, 100, 9000, (2000, 2000)),
    ] {
        for now in clock.by_ref().take(seconds) {
            watch.update(limit(hard), own << 20, headroom << 20, now);
        }
        assert_eq!((watch.limits.usable >> 20, watch.limits.planned >> 20), expected);
    }
}
