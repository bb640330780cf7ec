//! MULTI, EXEC and WATCH of this role's clients.
//!
//! The queued commands become one unit of the pass, either in the log entry or as a read, and run
//! there as a whole. Commands that the node answers itself (PING, SELECT, CLIENT) are not in it.
//! They run here once the reply to the unit has come, unless EXEC was refused, and their replies
//! are put in their places.
//!
//! # Life of a transaction
//! 1. After MULTI, each command is checked as far as possible without running it, and queued. If
//!    one is refused, EXEC refuses the whole transaction.
//! 2. WATCH goes through the log, so every node knows which sessions a write invalidates
//!    (`engine::keyspace::interest`).
//! 3. EXEC adds the queue to the pass as one unit, whose commands all see their entry's timestamp.
//!    If the session watches keys, every node runs the unit only if none has changed. A read-only
//!    transaction without WATCH is not logged; it runs at a read index.
//! 4. Watches end with EXEC, DISCARD, UNWATCH, RESET or a disconnect, which this role announces
//!    through the log, and when the client's member is removed.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::engine::batch::Called;
use crate::engine::command::{
    CommandId, CommandSpec, NodeCommand, SessionCommand, lookup, stat_slot,
};
use crate::engine::error::CommandError;
use crate::engine::reply::{Reply, first_reply_len};
use crate::limits::HANDED_OUT_BYTES_MIN;
use crate::net::ring::{Connection, Ring};

use super::checks::abort;
use super::parsing::Dispatched;
use super::{Block, Client, NetRole};
use crate::node::commands::{self, Outcome};
use crate::node::memory::with_bounded_reply;
use crate::node::runtime::mailbox::{Ended, HeldLocks, Source};
use crate::node::session::{self, Aside, AsideWork, Session, Transaction};

/// An unanswered EXEC of a transaction that has commands of the node itself.
pub(super) struct Executing {
    /// The node's commands that are yet to run, in order.
    asides: std::vec::IntoIter<Aside>,
    /// The number of commands in all, and of those answered.
    total: u32,
    done: u32,
    /// The engine's replies. Those before `taken` are already copied into `reply`.
    engine: Vec<u8>,
    taken: usize,
    reply: Vec<u8>,
    /// Messages for a subscribed client, sent after the reply.
    pub(super) late: Vec<u8>,
}

impl NetRole {
    /// Queues a command if its client is in a transaction; returns whether the command is done
    /// with.
    pub(super) fn queue(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        id: CommandId,
        spec: &'static CommandSpec,
        words: &[&[u8]],
    ) -> bool {
        let Some(transaction) = &mut client.session.transaction else { return false };
        if session::is_never_queued(spec) {
            return false;
        }
        // The queue takes memory, so Redis refuses any command here, even one that only reads.
        let queued = if self.shared.apply.denies_growth.load(Ordering::Acquire) {
            Err(CommandError::OutOfMemory)
        } else {
            transaction.queue(id, words)
        };
        match queued {
            Ok(()) => self.reply(ring, client, |reply| reply.simple("QUEUED")),
            Err(error) => {
                self.counts().reject(stat_slot(id, words.get(1)), &error.to_string());
                abort(client);
                self.reply(ring, client, |reply| reply.error(&error));
            }
        }
        true
    }

    pub(super) fn run_session(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        (id, command): (CommandId, SessionCommand),
        words: &[&[u8]],
    ) -> Dispatched {
        let queues = client.session.transaction.is_some();
        if matches!(command, SessionCommand::Multi | SessionCommand::Discard) {
            // The engine counts all other commands.
            self.counts().call(stat_slot(id, None), true);
        }
        match (command, queues) {
            (SessionCommand::Multi, false) => {
                let Session { database, user, .. } = &client.session;
                let mut transaction = Transaction::new(*database, Arc::clone(user));
                transaction.databases = self.settings.shared().databases();
                transaction.is_unnoticed = client.session.no_touch;
                client.session.transaction = Some(Box::new(transaction));
                self.reply(ring, client, Reply::ok);
            }
            (SessionCommand::Multi, true) => {
                self.fail(ring, client, id, "ERR MULTI calls can not be nested");
            }
            (SessionCommand::Exec, false) => {
                self.counts().call(stat_slot(id, None), true);
                self.fail(ring, client, id, "ERR EXEC without MULTI");
            }
            (SessionCommand::Exec, true) => return self.execute(ring, client, id),
            (SessionCommand::Discard, false) => {
                self.fail(ring, client, id, "ERR DISCARD without MULTI");
            }
            (SessionCommand::Discard, true) | (SessionCommand::Unwatch, _) => {
                client.session.transaction = None;
                self.reply(ring, client, Reply::ok);
                self.forget_watches(client);
            }
            (SessionCommand::Watch, true) => {
                self.counts().call(stat_slot(id, None), true);
                self.fail(ring, client, id, "ERR WATCH inside MULTI is not allowed");
            }
            (SessionCommand::Watch, false) => {
                let caller = self.caller(client);
                client.session.watches = true;
                let called = Called::by(words[0], id);
                let database = client.session.database;
                self.gathering.writes.push_for(caller, called, database, &words[1..]);
                self.count_step(client, Source::Entry);
            }
            (SessionCommand::Reset, _) => {
                client.session.transaction = None;
                let view = self.view();
                let mut reply = Reply::default();
                commands::reset(&mut client.session, &view, &mut reply);
                self.note_subscriptions(client);
                self.note_tracking(client);
                self.write(ring, client, &reply.buffer);
                // `session.locks` stays set: if this pass is given up, the end of the connection
                // frees the locks.
                if client.session.locks {
                    client.session.watches = false;
                    let session = client.session.id;
                    self.push_reset(Ended { session, insists: false, locks: HeldLocks::End });
                }
                self.forget_watches(client);
            }
        }
        Dispatched::Done
    }

    /// Answers a command that is already counted with an error.
    fn fail(&mut self, ring: &mut Ring, client: &mut Client, id: CommandId, text: &'static str) {
        self.counts().fail(stat_slot(id, None), text);
        self.reply(ring, client, |reply| reply.error(&CommandError::text(text)));
    }

    fn execute(&mut self, ring: &mut Ring, client: &mut Client, exec: CommandId) -> Dispatched {
        let queued = client.session.transaction.as_deref();
        if queued.is_some_and(|queued| !queued.asides.is_empty()) && client.outstanding > 0 {
            self.block(ring, client, Block::Barrier);
            return Dispatched::NotYet;
        }
        if let Some(queued) = queued
            && (queued.writes || client.session.watches)
            && queued.commands.attached_bytes() >= HANDED_OUT_BYTES_MIN
            && !queued.aborted
            && !std::mem::take(&mut client.is_handed_out)
        {
            let attached = queued.commands.attached().to_vec();
            self.hand_out(ring, client, attached);
            return Dispatched::NotYet;
        }
        let queued = client.session.transaction.take();
        let queued = *queued.expect("invariant: EXEC was told apart by it");
        let transaction = self.recheck(client, queued);
        if self.is_monitored && !transaction.aborted {
            self.show_transaction(&client.session, &transaction);
        }
        if transaction.aborted {
            let text = "EXECABORT Transaction discarded because of previous errors.";
            self.counts().call(stat_slot(exec, None), true);
            self.fail(ring, client, exec, text);
            self.forget_watches(client);
            return Dispatched::Done;
        }
        let watches = std::mem::take(&mut client.session.watches);
        let caller = watches.then(|| self.caller(client));
        let is_mixed = !transaction.asides.is_empty();
        if is_mixed {
            client.session.note_queued_caching(&transaction.asides);
        }
        let is_decided = caller.is_none() && transaction.count == 0;
        if is_mixed {
            client.executing = Some(Box::new(Executing::new(&transaction)));
        }
        if is_decided {
            // The transaction has no command for the engine.
            self.counts().call(stat_slot(exec, None), true);
            match is_mixed {
                true => self.go_on(ring, client),
                false => self.reply(ring, client, |reply| reply.array(0)),
            }
            return Dispatched::Done;
        }
        let Transaction { commands, count, writes, changes_users, .. } = transaction;
        if self.holds_commands {
            client.ahead.add(true, self.next_ticket);
        }
        if writes || watches {
            self.gathering.writes.push_transaction(caller, exec, &commands, count);
            self.count_step(client, Source::Entry);
        } else {
            self.gathering.pending.reads.push_transaction(None, exec, &commands, count);
            self.count_step(client, Source::Reads);
        }
        if is_mixed {
            self.block(ring, client, Block::Executing);
        } else if changes_users {
            self.wait_for_users(ring, client);
        }
        Dispatched::Done
    }

    /// Handles the engine's reply to an EXEC that has commands of the node itself.
    pub(super) fn executed(&mut self, ring: &mut Ring, connection: Connection, reply: &[u8]) {
        let Some(mut client) = self.take(connection) else { return };
        client.block = Block::None;
        match (reply, &mut client.executing) {
            // EXEC was refused, or has an unknown outcome, so its other commands do not run.
            ([b'*', b'0'..=b'9', ..], Some(executing)) => {
                executing.engine.extend_from_slice(reply);
                executing.taken = header_len(reply);
                self.go_on(ring, &mut client);
            }
            _ => {
                let executing = client.executing.take();
                self.write(ring, &mut client, reply);
                if let Some(executing) = executing {
                    self.write(ring, &mut client, &executing.late);
                }
            }
        }
        self.parse_on(ring, &mut client);
        self.put_back(client);
    }

    /// Runs the node's commands of a transaction, up to one that waits for another role.
    pub(super) fn go_on(&mut self, ring: &mut Ring, client: &mut Client) {
        while let Some(executing) = &mut client.executing {
            if executing.done == executing.total {
                let (mut reply, late) =
                    (std::mem::take(&mut executing.reply), std::mem::take(&mut executing.late));
                reply.extend_from_slice(&late);
                client.executing = None;
                self.write(ring, client, &reply);
                return;
            }
            let Some(aside) = executing.next() else { continue };
            let mut reply = Reply::new(client.session.protocol);
            let (command, words) = match &aside.work {
                AsideWork::Run { command: NodeCommand::Monitor, .. } => {
                    // The lines of MONITOR would end up inside the reply to EXEC.
                    reply.error_text("ERR MONITOR isn't allowed for DENY BLOCKING client");
                    executing.append(&reply.buffer);
                    continue;
                }
                AsideWork::Run { command, words } => (*command, words),
                AsideWork::Refuse(text) => {
                    reply.error_text(text);
                    executing.append(&reply.buffer);
                    continue;
                }
            };
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            let id = lookup(words[0]).expect("invariant: what is queued was looked up");
            let call = self.begin_call(id, &words);
            let view = self.view();
            let outcome = with_bounded_reply(&mut reply, executing.reply.len(), |reply| {
                commands::run(command, &words, &mut client.session, &view, reply)
            });
            self.end_call(&call, id, &client.session, &words, &reply.buffer);
            let reply = reply.buffer;
            executing.reply.extend_from_slice(&reply);
            self.note_subscriptions(client);
            self.note_tracking(client);
            match outcome {
                Outcome::Wait(wait) => return self.suspend(ring, client, wait),
                Outcome::ThroughLog(words) => {
                    self.submit_quietly(&words);
                    if let Some(executing) = &mut client.executing {
                        executing.append(b"+OK\r\n");
                    }
                }
                Outcome::Replied | Outcome::ReplyAndClose | Outcome::Shutdown => {}
            }
        }
    }

    /// Ends the client's watches on all nodes.
    pub(super) fn forget_watches(&mut self, client: &mut Client) {
        if std::mem::take(&mut client.session.watches) {
            let session = client.session.id;
            self.push_reset(Ended { session, insists: false, locks: HeldLocks::Stay });
        }
    }
}

fn header_len(reply: &[u8]) -> usize {
    reply.iter().position(|byte| *byte == b'\n').map_or(reply.len(), |at| at + 1)
}

impl Executing {
    fn new(transaction: &Transaction) -> Self {
        let total = transaction.queued_count() as u32;
        let mut reply = Reply::default();
        reply.array(total as usize);
        Self {
            asides: transaction.asides.clone().into_iter(),
            total,
            done: 0,
            engine: Vec::new(),
            taken: 0,
            reply: reply.buffer,
            late: Vec::new(),
        }
    }

    /// Returns the next command if the node runs it; else copies the engine's next reply.
    fn next(&mut self) -> Option<Aside> {
        let is_next = self.asides.as_slice().first().is_some_and(|it| it.place == self.done);
        self.done += 1;
        if is_next {
            return self.asides.next();
        }
        let rest = &self.engine[self.taken..];
        let len = first_reply_len(rest);
        self.reply.extend_from_slice(&rest[..len]);
        self.taken += len;
        None
    }

    /// Adds the reply to the command that waited.
    pub(super) fn append(&mut self, reply: &[u8]) {
        self.reply.extend_from_slice(reply);
    }
}
