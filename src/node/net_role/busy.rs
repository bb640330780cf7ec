//! Keeps new commands out of the queue behind a slow batch, where they could not be refused.
//!
//! As in Redis, they wait in their connections, and then either run or get `BUSY`.

use crate::engine::command::{CommandSpec, Handler, SessionCommand};
use crate::net::ring::Ring;
use crate::node::session::is_keyword;

use super::clients::{Client, Hold};
use super::{NetRole, admission};

impl NetRole {
    /// Holds the client if its command needs the engine. Returns whether it does.
    #[cold]
    pub(super) fn hold_for_engine(
        &mut self,
        client: &mut Client,
        spec: &'static CommandSpec,
        argv: &[&[u8]],
    ) -> bool {
        let is_held = self.env.shared.long_script.is_slow()
            && (matches!(spec.handler, Handler::Session(SessionCommand::Exec))
                || admission::needs_cluster(spec, argv));
        if is_held {
            client.hold = Hold::SlowBatch;
            self.behind_slow_batch.push(client.connection);
        }
        is_held
    }

    /// Whether clients wait for the end of a batch, which no message announces.
    #[inline]
    pub(crate) fn awaits_engine(&self) -> bool {
        !self.behind_slow_batch.is_empty()
    }

    /// Resumes the clients whose commands can now run or be refused.
    #[inline]
    pub(super) fn resume_after_slow_batch(&mut self, ring: &mut Ring) {
        if self.awaits_engine() && !self.env.shared.long_script.is_slow() {
            for connection in std::mem::take(&mut self.behind_slow_batch) {
                self.release(ring, connection, &Hold::SlowBatch);
            }
        }
        if !self.backpressured.is_empty() && self.env.shared.long_script.is_refusing() {
            for connection in std::mem::take(&mut self.backpressured) {
                self.release(ring, connection, &Hold::ProposalBackpressure);
            }
        }
    }
}

/// Whether the command is SCRIPT KILL or FUNCTION KILL.
#[inline]
pub(super) fn is_kill(spec: &CommandSpec, argv: &[&[u8]]) -> bool {
    argv.len() == 2 && matches!(spec.name, "script" | "function") && is_keyword(argv[1], "KILL")
}
