//! Gathers the commands of a pass for the engine, and sends the pass on.
//!
//! A pass is submitted even while an earlier one is in flight. Holding it back would save no
//! wake-ups and would slow down reads.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::batch::{Called, Caller};
use crate::engine::command::{CommandId, CommandSpec, Flags};
use crate::engine::reply::Protocol;
use crate::limits::{BATCH_BYTES_MAX, BATCH_WRITTEN_BYTES_MAX};
use crate::net::ring::Connection;
use crate::raft::types::Payload;

use super::{Block, Client, Gathering, NetRole};
use crate::node::host::clock::nanoseconds;
use crate::node::runtime::mailbox::{Source, Step, ToApply, ToRaft, Wants};

impl NetRole {
    /// Adds a command of the engine to the pass.
    pub(super) fn gather(
        &mut self,
        client: &mut Client,
        id: CommandId,
        spec: &'static CommandSpec,
        words: &[&[u8]],
    ) {
        let database = client.session.database;
        let may_block = spec.flags.contains(Flags::BLOCKING) && spec.may_block(words);
        let is_write = spec.changes(words);
        let source = if is_write || may_block { Source::Entry } else { Source::Reads };
        if may_block {
            let caller = self.caller(client);
            client.session.locks |= spec.may_lock();
            client.lock = spec.may_lock().then(|| self.submitted_lock());
            let called = Called::by(words[0], id);
            self.gathering.writes.push_for(caller, called, database, &words[1..]);
            // The client is still received from, so that its end is noticed.
            client.block = Block::Waiting;
        } else {
            let batch = match is_write {
                true => &mut self.gathering.writes,
                false => &mut self.gathering.pending.reads,
            };
            let called = Called::by(words[0], id);
            batch.push_of(client.session.sender(spec), called, database, &words[1..]);
            if self.holds_commands && spec.gives_data() {
                client.ahead.add(is_write, self.next_ticket);
            }
        }
        self.count_step(client, source);
    }

    /// The client's session, which the engine knows from now on until it ends.
    pub(super) fn caller(&self, client: &mut Client) -> Caller {
        client.session.is_known = true;
        Caller { session: client.session.id, protocol: client.session.protocol }
    }

    /// The last gathered command belongs to this client.
    pub(super) fn count_step(&mut self, client: &mut Client, source: Source) {
        let (connection, protocol) = (client.connection, client.session.protocol);
        let tracks = client.session.tracks_next();
        client.outstanding += self.gathering.step(connection, protocol, source, 1, tracks);
        if source == Source::Reads && client.ahead.may_stay(self.next_ticket) {
            self.gathering.let_stay();
        }
        if self.gathering.writes.bytes() >= BATCH_WRITTEN_BYTES_MAX
            || self.gathering.bytes() >= BATCH_BYTES_MAX
        {
            self.close_pass();
        }
    }

    /// The last gathered command belongs to no client, so its reply is dropped.
    pub(super) fn count_quiet_step(&mut self) {
        self.gathering.step(Connection::NONE, Protocol::Resp2, Source::Quiet, 1, false);
        if self.gathering.bytes() >= BATCH_BYTES_MAX {
            self.close_pass();
        }
    }

    /// Sends the pass on its way; returns whether there was one.
    pub(super) fn close_pass(&mut self) -> bool {
        self.tell_subscriptions();
        let commands = std::mem::take(&mut self.gathering.commands);
        if commands > 0 {
            self.shared.clients.commands.fetch_add(commands, Relaxed);
        }
        if self.gathering.pending.steps.is_empty() {
            return false;
        }
        let spare = self.spare.pop().unwrap_or_default();
        let mut pending = std::mem::replace(&mut self.gathering.pending, spare);
        let ticket = self.next_ticket;
        self.next_ticket = ticket.next();
        pending.stream = self.stream;
        pending.ticket = ticket;
        pending.bytes =
            self.gathering.writes.bytes() + pending.reads.bytes() + pending.canned.len();
        pending.reply_bytes_max = self.settings.client_output_buffer_limit.normal.hard as usize;
        pending.wants = if !self.gathering.writes.is_empty() {
            Wants::Commit
        } else if pending.reads.is_empty() || !self.settings.quorum_reads {
            Wants::Turn
        } else {
            Wants::ReadIndex
        };
        self.outstanding_bytes += pending.bytes;
        let wants = pending.wants;
        let is_timed = self.settings.latency_monitor_threshold_ms > 0 && wants == Wants::Commit
            || self.shared.observed.sampling.is_on() && wants != Wants::Turn;
        pending.submitted = if is_timed { nanoseconds() } else { 0 };
        self.mailboxes.apply.send(ToApply::Pending(Box::new(pending)));
        let stream = self.stream;
        match wants {
            Wants::Commit => {
                let archive = self.gathering.writes.to_archive();
                let attached = self.gathering.writes.take_attached();
                let payload = Payload::new(archive).with_attached(attached);
                self.gathering.writes.clear();
                self.mailboxes.raft.send(ToRaft::Submit { stream, ticket, payload });
            }
            Wants::ReadIndex => self.mailboxes.raft.send(ToRaft::Read { stream, ticket }),
            Wants::Turn => {}
        }
        true
    }
}

impl Gathering {
    /// Adds to the last step, or begins a new one; returns how many steps it began.
    pub(super) fn step(
        &mut self,
        connection: Connection,
        protocol: Protocol,
        source: Source,
        count: u32,
        tracks: bool,
    ) -> u32 {
        if let Some(last) = self.pending.steps.last_mut()
            && (last.connection, last.protocol, last.source) == (connection, protocol, source)
            && last.tracks == tracks
        {
            last.count += count;
            return 0;
        }
        let may_stay = false;
        self.pending.steps.push(Step { connection, protocol, source, count, tracks, may_stay });
        1
    }

    /// Apply may leave the reads of the last step undone.
    pub(super) fn let_stay(&mut self) {
        if let Some(last) = self.pending.steps.last_mut() {
            last.may_stay = true;
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.writes.bytes() + self.pending.reads.bytes() + self.pending.canned.len()
    }
}
