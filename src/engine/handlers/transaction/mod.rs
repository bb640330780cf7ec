//! Transactions. The client's node queues the commands and remembers whether the client watches
//! keys. This module has the replicated part: adding and dropping watches.
//! [`crate::engine::Engine`] runs EXEC with its queued commands.

use super::Context;
use crate::engine::base::error::CommandError;
use crate::engine::base::pools::Kind;
use crate::engine::command::{CommandSpec, Docs, Flags, Forward, Keys, SessionCommand, access};

impl Context<'_> {
    /// Runs the replicated part of a session command.
    pub(in crate::engine) fn run_session(
        &mut self,
        command: SessionCommand,
        arguments: &[&[u8]],
    ) -> Result<(), CommandError> {
        match command {
            SessionCommand::Watch => {
                let session = self.session.ok_or(NOWHERE)?;
                let [old, new] = [&[], arguments].map(|it| self.keyspace.watches_footprint(it));
                self.check_quota(Kind::Watches, old, new)
                    .inspect_err(|_| self.keyspace.fail_watches(session))?;
                for key in arguments {
                    let watched = self.keyspace.watch(session, self.database, key);
                    watched.map_err(|error| CommandError::Text(error.to_string().into()))?;
                }
                self.reply.ok();
            }
            SessionCommand::Unwatch | SessionCommand::Discard => {
                self.unwatch();
                self.reply.ok();
            }
            SessionCommand::Reset => {
                self.unwatch();
                if let Some(session) = self.session {
                    let waiting = &mut self.replicated.waiting;
                    // A remote session may continue elsewhere, so its client must get no error.
                    match self.replicated.sharding.sessions.contains(session) {
                        true => waiting.recall(self.keyspace, session),
                        false => waiting.cancel(self.keyspace, session),
                    };
                }
                self.reply.simple("RESET");
            }
            SessionCommand::Exec => return Err(CommandError::text("ERR EXEC without MULTI")),
            SessionCommand::Multi => return Err(NOWHERE),
        }
        Ok(())
    }

    fn unwatch(&mut self) {
        // Inside a transaction there is no session, and EXEC has already dropped the watches.
        if let Some(session) = self.session {
            self.keyspace.unwatch(session);
        }
    }
}

const NOWHERE: CommandError = CommandError::text("ERR this command needs a connection");

const FLAGS: Flags =
    Flags::of(&[Flags::NOSCRIPT, Flags::LOADING, Flags::STALE, Flags::FAST, Flags::ALLOW_BUSY]);
const EXEC: Flags =
    Flags::of(&[Flags::NOSCRIPT, Flags::LOADING, Flags::STALE, Flags::SKIP_SLOWLOG]);
/// Inside a transaction, the node rejects these two with dedicated errors.
const NO_MULTI: Flags = Flags::of(&[FLAGS, Flags::NO_MULTI]);

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("transactions", since, complexity, summary)
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::session("discard", 1, FLAGS, SessionCommand::Discard,
        docs("2.0.0", "O(N) where N is the number of queued commands.",
            "Discards the queued commands of a transaction."))
        .samples(&[""]).forwards(Forward::Local),
    CommandSpec::session("exec", 1, EXEC, SessionCommand::Exec,
        docs("1.2.0", "That of the queued commands.", "Runs all commands of a transaction."))
        .samples(&["!"]).forwards(Forward::Exec),
    CommandSpec::session("multi", 1, NO_MULTI, SessionCommand::Multi,
        docs("1.2.0", "O(1)", "Begins a transaction."))
        .samples(&["!"]).forwards(Forward::Multi),
    CommandSpec::session("unwatch", 1, FLAGS, SessionCommand::Unwatch,
        docs("2.2.0", "O(1)", "Forgets all watched keys."))
        .samples(&[""]).forwards(Forward::Local),
    CommandSpec::session("watch", -2, NO_MULTI, SessionCommand::Watch,
        docs("2.2.0", "O(1) for every key.",
            "Makes the next transaction fail if these keys change."))
        .keys(Keys::ALL)
        .takes("key:key#0*")
        .uses(access::LOOK).samples(&["k"]),
];

#[cfg(test)]
mod tests;
