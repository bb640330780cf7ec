//! Node-local command and error counters for INFO.

use std::collections::BTreeMap;

use super::blocked::{UNBLOCKED, Unserved};
use super::timing::{Histograms, Timing};
use crate::engine::command::{CommandId, stat_slot};

/// The limit on distinct error codes. The engine's own codes stay below it.
const ERROR_CODES_MAX: usize = 128;

/// Counters since the node started or since CONFIG RESETSTAT.
#[derive(Clone, Debug, Default)]
pub struct EngineStats {
    /// Indexed by [`stat_slot`].
    pub commands: Vec<CommandStats>,
    /// Latency histograms, indexed like `commands`. Each is allocated on first use.
    pub(crate) histograms: Histograms,
    pub(crate) timing: Timing,
    pub(crate) total_commands: u64,
    /// The calls of commands that may pop data, also within scripts and transactions.
    pub(crate) pops: u64,
    /// The times that a request has published a message, or changed a key that clients block on.
    pub(crate) feeds: u64,
    /// Keyed by error code, the first word of the reply.
    pub errors: BTreeMap<String, u64>,
    pub(crate) total_errors: u64,
    /// Keys evicted as a last resort, regardless of their usage.
    pub(crate) forced_evictions: u64,
    /// The blocked clients that writes have looked at, whether or not they were retried.
    #[cfg(test)]
    pub(crate) examined_waiters: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommandStats {
    pub(crate) calls: u64,
    pub failed: u64,
    /// Rejected before running.
    pub(crate) rejected: u64,
    /// Total run time in nanoseconds.
    pub(crate) nanos: u64,
}

impl EngineStats {
    /// Counts a blocked command that ended without a result.
    #[cold]
    pub(in crate::engine) fn count_unserved(&mut self, command: CommandId, how: Unserved) {
        let stats = &mut self.commands[usize::from(stat_slot(command, None))];
        stats.calls += 1;
        self.total_commands += 1;
        if how == Unserved::Unblocked {
            stats.failed += 1;
            self.count_error(UNBLOCKED);
        }
    }

    /// Counts an error reply by its code.
    pub(crate) fn count_error(&mut self, text: &str) {
        self.total_errors += 1;
        count_error(&mut self.errors, text);
    }
}

/// Counts an error under its code: the text up to the first space or line break. New codes beyond
/// the limit are ignored, and so are very long ones, which a script can return.
pub(crate) fn count_error(errors: &mut BTreeMap<String, u64>, text: &str) {
    const CODE_BYTES_MAX: usize = 256;
    let code = text.split([' ', '\r', '\n']).next().unwrap_or_default();
    if let Some(count) = errors.get_mut(code) {
        *count += 1;
    } else if errors.len() < ERROR_CODES_MAX && code.len() <= CODE_BYTES_MAX {
        errors.insert(code.to_owned(), 1);
    }
}
