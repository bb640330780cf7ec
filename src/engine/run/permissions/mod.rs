//! Checks a blocking command against its user's permissions each time it runs, since any amount of
//! time may have passed since its node accepted it.

use super::Engine;
use crate::engine::command::stat_slot;
use crate::engine::handlers::context::dispatch::denial;
use crate::engine::state::acl::CallSite;
use crate::engine::state::blocked::Waiter;

impl Engine {
    /// Unblocks a client with an error and returns true if its command may no longer run.
    pub(super) fn denies_retry(&mut self, number: u64, waiter: &Waiter) -> bool {
        let Some(user) = self.replicated.waiting.users().get(&number) else { return false };
        let (databases, level) = (self.settings().databases(), self.level());
        let site = CallSite { database: waiter.database, databases, level };
        let arguments = waiter.end_and_arguments().1.iter().map(|argument| &**argument);
        let Some((denied, error)) = denial(self.acl(), user, site, waiter.command, arguments)
        else {
            return false;
        };
        self.local.stats.commands[usize::from(stat_slot(waiter.command, None))].rejected += 1;
        self.local.stats.count_error(&error);
        self.replicated.waiting.deny(&mut self.replicated.keyspace, number, denied, &error);
        true
    }
}

#[cfg(test)]
mod tests;
