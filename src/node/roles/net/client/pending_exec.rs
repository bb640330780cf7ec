//! Assembles the reply to an EXEC whose transaction mixes engine commands and local commands.

use crate::engine::base::reply::{Reply, first_reply_len};
use crate::engine::command::NodeCommand;
use crate::node::commands::is_subscription;
use crate::node::shared::session::{LocalCommand, LocalWork, Transaction};

pub(crate) struct PendingExec {
    /// The local commands that have not run yet, in order.
    local: std::vec::IntoIter<LocalCommand>,
    local_bytes: usize,
    /// The number of queued commands.
    total: u32,
    /// The position of the next command among them.
    position: u32,
    engine_replies: Vec<u8>,
    /// How much of `engine_replies` has been copied to `reply`.
    engine_offset: usize,
    reply: Vec<u8>,
    /// Push messages that are sent after the reply.
    pub(crate) deferred: Vec<u8>,
    /// The reply must wait until the transaction's subscriptions are counted.
    pub(crate) awaits_report: bool,
    /// No local command shows the subscriptions or waits, so they can all change at the end.
    pub(crate) only_subscribes: bool,
    /// The reply must wait until all nodes enforce the changed users.
    changes_users: bool,
}

impl PendingExec {
    pub(crate) fn new(transaction: &Transaction) -> Self {
        let total = transaction.queued_count() as u32;
        let mut reply = Reply::default();
        reply.array(total as usize);
        Self {
            local: transaction.asides.clone().into_iter(),
            local_bytes: transaction.bytes() - transaction.commands.bytes(),
            total,
            position: 0,
            engine_replies: Vec::new(),
            engine_offset: 0,
            reply: reply.buffer,
            deferred: Vec::new(),
            awaits_report: false,
            changes_users: transaction.changes_users,
            only_subscribes: transaction.asides.iter().all(|it| match it.work {
                LocalWork::Run { command: NodeCommand::Ping | NodeCommand::Echo, .. }
                | LocalWork::Refuse(_) => true,
                LocalWork::Run { command, .. } => is_subscription(command),
            }),
        }
    }

    /// Stores the array with which the engine has replied.
    pub(crate) fn set_engine_replies(&mut self, array: &[u8]) {
        self.engine_replies.extend_from_slice(array);
        let header_end = array.iter().position(|byte| *byte == b'\n');
        self.engine_offset = header_end.map_or(array.len(), |end| end + 1);
    }

    /// Moves to the next command. Returns it if it is local, and otherwise copies the engine's
    /// reply to it.
    pub(crate) fn advance(&mut self) -> Option<LocalCommand> {
        let is_local = self.local.as_slice().first().is_some_and(|it| it.place == self.position);
        self.position += 1;
        if is_local {
            return self.local.next();
        }
        let rest = &self.engine_replies[self.engine_offset..];
        let len = first_reply_len(rest);
        self.reply.extend_from_slice(&rest[..len]);
        self.engine_offset += len;
        None
    }

    /// Whether it is past the engine's reply, and waits for that to a local command.
    pub(crate) fn has_begun(&self) -> bool {
        self.position > 0
    }

    /// Adds the reply to the current local command.
    pub(crate) fn append(&mut self, reply: &[u8]) {
        self.reply.extend_from_slice(reply);
    }

    /// The memory that it takes.
    pub(crate) fn bytes(&self) -> usize {
        self.local_bytes
            + self.engine_replies.capacity()
            + self.reply.capacity()
            + self.deferred.capacity()
    }

    pub(crate) fn reply_bytes(&self) -> usize {
        self.reply.len()
    }

    /// Returns true once, after the last command, if the transaction has changed the users.
    pub(crate) fn take_user_change(&mut self) -> bool {
        self.position == self.total && std::mem::take(&mut self.changes_users)
    }

    /// Makes way for an error that replaces the whole reply.
    pub(crate) fn discard_reply(&mut self) {
        self.reply.clear();
    }

    /// After the last command, returns the whole reply followed by the deferred messages.
    pub(crate) fn take_complete_reply(&mut self) -> Option<Vec<u8>> {
        (self.position == self.total).then(|| {
            self.reply.append(&mut self.deferred);
            std::mem::take(&mut self.reply)
        })
    }
}
