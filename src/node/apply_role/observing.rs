//! What apply reports of its work: slow or large commands, spikes of latency, and what scripts did.

use super::ApplyRole;
use crate::engine::script_log::{ScriptCall, ScriptDenial};
use crate::engine::timing::Notable;
use crate::limits::EXPIRE_PER_ENTRY_MAX;
use crate::net::ring::Connection;
use crate::node::host::clock::{nanoseconds, unix_seconds};
use crate::node::runtime::mailbox::ToNet;
use crate::node::stats::latency::{COMMAND, EXPIRE_CYCLE, FAST_COMMAND};
use crate::node::stats::monitor::{SCRIPT, write_line};

impl ApplyRole {
    /// Removes what has expired, and records a spike of latency if that took long.
    pub(super) fn expire_due(&mut self) {
        let began = self.shared.observed.watches_spikes().then(nanoseconds);
        self.engine.expire_due(EXPIRE_PER_ENTRY_MAX);
        if let Some(began) = began {
            let nanos = nanoseconds().saturating_sub(began);
            self.shared.observed.note_latency(EXPIRE_CYCLE, nanos, unix_seconds);
        }
    }

    /// Begins to record what scripts of this node's clients do.
    pub(super) fn begin_witness(&mut self) {
        self.engine.witness.begin(self.shared.observed.monitoring.has_monitors());
    }

    /// Ends the recording. The net role gets what was recorded, and the denials with their clients.
    pub(super) fn end_witness(&mut self, stream: usize, denials: Vec<(Connection, ScriptDenial)>) {
        self.engine.witness.end();
        if self.engine.witness.has_news() {
            self.send_script_lines(stream);
        }
        if !denials.is_empty() {
            self.nets[stream].send(ToNet::ScriptDenials(denials));
        }
    }

    #[cold]
    fn send_script_lines(&mut self, stream: usize) {
        let calls = self.engine.witness.take_calls();
        let mut lines = Vec::new();
        for ScriptCall { database, words } in &calls.calls {
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            write_line(&words, *database, &SCRIPT, &mut lines);
        }
        self.nets[stream].send(ToNet::ScriptLines(lines));
    }

    /// Sends commands to the net role, which knows their clients, for its logs.
    pub(super) fn send_notable(&self, stream: usize, notable: Vec<(Connection, Notable)>) {
        if notable.is_empty() {
            return;
        }
        let observed = &self.shared.observed;
        for (_, Notable { nanos, is_fast, .. }) in &notable {
            let event = if *is_fast { FAST_COMMAND } else { COMMAND };
            observed.note_latency(event, *nanos, unix_seconds);
        }
        self.nets[stream].send(ToNet::Notable(notable));
    }
}
