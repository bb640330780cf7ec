//! Checks a blocking command against its user's permissions each time it runs, since any amount of
//! time may have passed since its node accepted it.

use super::{Engine, slot_of};
use crate::engine::base::error::CommandError;
use crate::engine::command::batch::{Arguments, Command};
use crate::engine::command::{CommandId, spec, stat_slot};
use crate::engine::handlers::Context;
use crate::engine::state::acl::Acl;
use crate::engine::state::acl::{CallSite, Denied};
use crate::engine::state::blocked::Waiter;

/// The entry for ACL LOG and the error, if `user` may not run the command.
fn denial<'a>(
    acl: &Acl,
    user: &[u8],
    site: CallSite,
    id: CommandId,
    arguments: impl Iterator<Item = &'a [u8]>,
) -> Option<(Denied, String)> {
    // Until the cluster has users, each node goes by those in its own configuration.
    if !acl.is_seeded() {
        return None;
    }
    let argv: Arguments<'_> = std::iter::once(spec(id).name.as_bytes()).chain(arguments).collect();
    let denial = acl.user_of_script(user).check_at(site, id, &argv).err()?;
    Some((Denied::new(&denial, "toplevel", user), format!("NOPERM {}", denial.text(user))))
}

impl Context<'_> {
    /// Replies with an error and returns true if a command from the log may no longer run.
    pub(super) fn denies_blocking(&mut self, command: &Command<'_>) -> bool {
        let Some(user) = command.sender.user else { return false };
        let (site, arguments) = (self.call_site(command.database), command.arguments.iter());
        let Some((denied, error)) =
            denial(self.replicated.acl, user, site, command.id, arguments.copied())
        else {
            return false;
        };
        // Otherwise, losing this reply would release the client's previous lock.
        if let Some(session) = self.session_of(command) {
            self.replicated.locks.note_answered(session);
        }
        self.local.script_log.note_denial(denied, command.id);
        self.local.stats.commands[slot_of(command)].rejected += 1;
        self.reply_error(&CommandError::Text(error.into()));
        true
    }
}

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
