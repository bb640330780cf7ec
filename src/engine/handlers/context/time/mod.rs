//! The time that scripts get from TIME.
//!
//! Scripts use it to name things, such as the requests in a rate limiter's window, so successive
//! scripts must see different values although a whole batch has one timestamp. A script gets its
//! entry's time, or one microsecond more than the previous script if that is later. The previous
//! time moves along with a step of the cluster clock.
//!
//! The previous time is replicated state. A read runs on one node and must not change it, so reads
//! count on from it separately.

use crate::engine::base::reply::Reply;
use crate::engine::handlers::Context;

/// The node's part of the script clock. Times are microseconds since the Unix epoch.
#[derive(Default)]
pub(crate) struct ScriptClock {
    /// Supplies the fraction of a millisecond for reads. The node sets it, as the engine is pure.
    pub(crate) wall_clock: Option<fn() -> u64>,
    /// While a batch is applied: the microseconds after its entry's millisecond.
    pub(crate) entry_micros: Option<u16>,
    pub(crate) last_read: u64,
}

impl Context<'_> {
    /// The time for the running script.
    pub(in crate::engine) fn script_time(&self) -> u64 {
        let start = self.now_ms.saturating_mul(1000);
        let clock = &*self.local.script_clock;
        let micros = match (clock.entry_micros, clock.wall_clock) {
            (Some(micros), _) => micros.into(),
            (None, Some(wall_clock)) => wall_clock().saturating_sub(start).min(999),
            (None, None) => 0,
        };
        let last_read = if self.runs_on_all_nodes() { 0 } else { clock.last_read };
        start
            .saturating_add(micros)
            .max(last_read.max(*self.replicated.last_script_time).saturating_add(1))
    }

    /// Makes later scripts see a later time than the one that this script has `seen`.
    ///
    /// Nodes may disagree on whether a script that `may_diverge` has called TIME: one of them can
    /// kill it, for example. In the log, such a script always counts as having called it.
    #[inline]
    pub(in crate::engine) fn advance_script_time(&mut self, seen: Option<u64>, may_diverge: bool) {
        if seen.is_none() && !may_diverge {
            return;
        }
        if self.runs_on_all_nodes() {
            *self.replicated.last_script_time = self.script_time();
        } else if let Some(seen) = seen {
            self.local.script_clock.last_read = seen;
        }
    }

    fn runs_on_all_nodes(&self) -> bool {
        self.local.script_clock.entry_micros.is_some() && !self.keyspace.are_reads_local()
    }
}

/// Writes the reply to TIME.
pub(crate) fn write_time(reply: &mut Reply, unix_micros: u64) {
    reply.array(2);
    for part in [unix_micros / 1_000_000, unix_micros % 1_000_000] {
        reply.bulk(itoa::Buffer::new().format(part).as_bytes());
    }
}

#[cfg(test)]
mod tests;
