//! Lets the writes that are pipelined behind a blocking command share its log entry.
//!
//! Whether the command blocks is known only when its entry is applied. So the writes behind it are
//! *chained* to it: every node skips the rest of the chain once one of its commands has blocked.
//! They stay in the client's input until the pass is answered, and only those that have run are
//! then removed. The others are parsed and checked again when the client is unblocked.

use crate::base::limits::CLIENT_OUTPUT_SOFT_BYTES;
use crate::engine::command::CommandId;

use super::Client;

#[derive(Default)]
pub(crate) struct Chain {
    /// The chained commands in flight, each with the position in the input at which it ends.
    links: Vec<(CommandId, u32)>,
    /// Follows the length of the chains that have run, so that a client that keeps blocking does
    /// not fill the log with skipped commands.
    len_max: u8,
}

impl Chain {
    pub(crate) fn has_room(&self) -> bool {
        self.links.len() < self.len_max.into()
    }

    pub(crate) fn push(&mut self, id: CommandId, end: usize) {
        self.links.push((id, end as u32));
    }
}

impl Client {
    /// Removes the chained commands that have run from the input, and returns their number.
    /// `skipped` is the number of the others if the client has blocked.
    pub(crate) fn end_chain(&mut self, skipped: Option<u8>) -> usize {
        let mut links = std::mem::take(&mut self.chain.links);
        let ran = links.len() - usize::from(skipped.unwrap_or(0));
        links.truncate(ran);
        if let Some(&(id, end)) = links.last() {
            // The input of a disconnected client is gone.
            self.input.drain(..self.input.len().min(end as usize));
            if self.input.is_empty() {
                self.input = Vec::new();
            }
            self.session.last_command = Some(id);
            self.session.commands += ran as u64;
            self.requests += ran as u64;
            self.recount();
        }
        let wanted = match skipped {
            Some(_) => ran,
            None => (2 * ran + 2).max(self.chain.len_max.into()),
        };
        let fitting = CLIENT_OUTPUT_SOFT_BYTES * (ran + 1) / self.window.reply_bytes().max(1);
        self.chain.len_max = wanted.min(fitting.saturating_sub(1)).try_into().unwrap_or(u8::MAX);
        ran
    }
}

#[cfg(test)]
mod tests;
