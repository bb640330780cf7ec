//! Records the commands that scripts run (for MONITOR) or are denied (for ACL LOG).
//!
//! Only scripts sent by this node's clients are recorded. The log is node-local and never affects
//! the result of an entry.

use rapidhash::v3::rapidhash_v3;

use super::acl::Denied;
use crate::base::limits::{SCRIPT_DENIALS_MAX, SCRIPT_LINES_BYTES_MAX};
use crate::engine::command::CommandId;

/// Memory overhead per argument.
const ARG_BYTES: usize = size_of::<Vec<u8>>();

/// A command that a script has run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ScriptCall {
    /// The database that is selected after the command.
    pub(crate) database: u8,
    pub(crate) words: Vec<Vec<u8>>,
}

/// The commands that scripts have run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ScriptCalls {
    pub(crate) calls: Vec<ScriptCall>,
    bytes: usize,
    /// The calls were dropped because there were too many.
    pub(crate) are_lost: bool,
}

/// A command that the ACL denied at apply time, `count` times in a row: one that a script called,
/// or a blocking command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptDenial {
    pub(crate) denied: Denied,
    /// The command that the client sent.
    pub command: CommandId,
    pub count: u64,
}

/// Buffers the commands run by, or denied to, the scripts of this node's clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScriptLog {
    /// Whether the current commands come from this node's clients.
    is_own: bool,
    /// Whether a client is running MONITOR on this node.
    notes_calls: bool,
    calls: ScriptCalls,
    /// For each script command, whether or not it made any: the position of its first call.
    starts: Vec<usize>,
    denials: Vec<ScriptDenial>,
    /// The length and hash of the last error that a call of the current script has got.
    call_error: Option<(usize, u64)>,
}

impl ScriptLog {
    /// Starts recording, because the next commands come from this node's clients. Denials are
    /// always recorded; calls only if `notes_calls` is set, for MONITOR.
    pub(crate) fn begin(&mut self, notes_calls: bool) {
        self.is_own = true;
        self.notes_calls = notes_calls;
    }

    /// Stops recording.
    pub(crate) fn end(&mut self) {
        self.is_own = false;
        self.notes_calls = false;
    }

    /// Records that a command such as EVAL begins.
    #[inline]
    pub(in crate::engine) fn note_script(&mut self) {
        self.call_error = None;
        if self.notes_calls {
            self.starts.push(self.calls.calls.len());
        }
    }

    pub(in crate::engine) fn note_call_error(&mut self, text: &str) {
        self.call_error = Some((text.len(), rapidhash_v3(text.as_bytes())));
    }

    /// Whether a script fails with the error of its last failed call, to which it adds a location.
    pub(in crate::engine) fn repeats_call_error(&mut self, text: &str) -> bool {
        let last = self.call_error.take();
        last.is_some_and(|(len, hash)| text.as_bytes().get(..len).map(rapidhash_v3) == Some(hash))
    }

    /// Forgets the scripts after the first `count`, because they will run again.
    pub(in crate::engine) fn rewind(&mut self, count: usize) {
        if let Some(start) = self.starts.drain(count..).next() {
            self.calls.calls.truncate(start);
        }
    }

    /// Records a command that a script has run.
    #[inline]
    pub(in crate::engine) fn note_call(&mut self, database: u8, args: &[&[u8]]) {
        if self.notes_calls {
            self.keep_call(database, args);
        }
    }

    #[cold]
    fn keep_call(&mut self, database: u8, words: &[&[u8]]) {
        let calls = &mut self.calls;
        calls.bytes += words.iter().map(|arg| arg.len() + ARG_BYTES).sum::<usize>();
        calls.are_lost |= calls.bytes > SCRIPT_LINES_BYTES_MAX;
        if calls.are_lost {
            return calls.calls.clear();
        }
        let words = words.iter().map(|arg| arg.to_vec()).collect();
        calls.calls.push(ScriptCall { database, words });
    }

    /// Records a denied command. Once the log is full, only repeats of the last denial are counted.
    #[cold]
    pub(in crate::engine) fn note_denial(&mut self, denied: Denied, command: CommandId) {
        if !self.is_own {
            return;
        }
        let is_full = self.denials.len() == SCRIPT_DENIALS_MAX;
        match self.denials.last_mut() {
            Some(last) if last.denied == denied && last.command == command => last.count += 1,
            _ if is_full => {}
            _ => self.denials.push(ScriptDenial { denied, command, count: 1 }),
        }
    }

    /// Whether any scripts or denials are buffered.
    #[inline]
    pub(crate) fn has_news(&self) -> bool {
        !self.denials.is_empty() || !self.starts.is_empty() || self.calls.are_lost
    }

    pub(crate) fn script_count(&self) -> usize {
        self.starts.len()
    }

    #[cfg(test)]
    pub(crate) fn take_calls(&mut self) -> ScriptCalls {
        self.take_scripts().0
    }

    /// The calls, and the position at which those of each script start.
    pub(crate) fn take_scripts(&mut self) -> (ScriptCalls, Vec<usize>) {
        (std::mem::take(&mut self.calls), std::mem::take(&mut self.starts))
    }

    pub(crate) fn take_denials(&mut self) -> Vec<ScriptDenial> {
        std::mem::take(&mut self.denials)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::state::acl::Denial;

    fn denied(key: &[u8]) -> Denied {
        Denied::new(&Denial::Key(key), "lua", b"u")
    }

    #[test]
    fn only_what_is_watched_is_kept() {
        let mut witness = ScriptLog::default();
        let call = |witness: &mut ScriptLog| {
            witness.note_call(0, &[b"get", b"k"]);
            witness.note_denial(denied(b"k"), CommandId(1));
            (witness.take_calls().calls.len(), witness.take_denials().len())
        };
        assert_eq!(call(&mut witness), (0, 0));
        witness.begin(false);
        assert_eq!(call(&mut witness), (0, 1));
        witness.begin(true);
        assert_eq!(call(&mut witness), (1, 1));
        witness.end();
        assert_eq!(call(&mut witness), (0, 0));
        assert!(!witness.has_news());
    }

    #[test]
    fn calls_belong_to_their_script_and_a_repeated_one_is_recorded_once() {
        let mut witness = ScriptLog::default();
        witness.begin(true);
        for calls in [2, 0, 1, 3] {
            witness.note_script();
            (0..calls).for_each(|_| witness.note_call(0, &[b"ping"]));
        }
        witness.rewind(3);
        let (all, starts) = witness.take_scripts();
        assert_eq!((all.calls.len(), starts), (3, vec![0, 2, 2]));
    }

    #[test]
    fn too_many_calls_are_dropped_and_flagged() {
        let mut witness = ScriptLog::default();
        witness.begin(true);
        let value = vec![0; SCRIPT_LINES_BYTES_MAX / 2];
        witness.note_call(0, &[b"set", b"k", &value]);
        assert!(!witness.calls.are_lost);
        witness.note_call(0, &[b"set", b"k", &value]);
        assert!(witness.has_news());
        let calls = witness.take_calls();
        assert!(calls.are_lost && calls.calls.is_empty());
        assert!(!witness.has_news());
        witness.note_call(0, &[b"ping"]);
        assert_eq!(witness.take_calls().calls.len(), 1);
    }

    #[test]
    fn denials_in_a_row_are_counted_and_all_are_bounded() {
        let mut witness = ScriptLog::default();
        witness.begin(false);
        for key in [b"a", b"a", b"b", b"a"] {
            witness.note_denial(denied(key), CommandId(1));
        }
        let counts = |witness: &mut ScriptLog| -> Vec<u64> {
            witness.take_denials().iter().map(|denial| denial.count).collect()
        };
        assert_eq!(counts(&mut witness), [2, 1, 1]);
        for number in 0..2 * SCRIPT_DENIALS_MAX {
            witness.note_denial(denied(number.to_string().as_bytes()), CommandId(1));
        }
        assert_eq!(witness.denials.len(), SCRIPT_DENIALS_MAX);
    }
}
