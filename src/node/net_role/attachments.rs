//! Large arguments, which become [attachments](crate::attachment).
//!
//! A large argument is received into a buffer of its own. Before a write with megabytes of them
//! enters a pass, the raft role pre-replicates them to the other members, so that only its own
//! client waits for the transfer. For a transaction this happens at EXEC.

use std::ops::Range;

use rkyv::util::AlignedVec;

use crate::attachment::{Attachment, AttachmentId};
use crate::engine::command::{lookup, spec};
use crate::level::Feature;
use crate::limits::{FRAME_BYTES_MAX, PRE_REPLICATION_BYTES_MIN};
use crate::net::ring::{AHEAD_BYTES_MAX, Connection, Ring};
use crate::node::memory::gauge::Unfilled;
use crate::node::runtime::mailbox::ToRaft;

use super::clients::{Client, Hold};
use super::dispatch::Dispatched;
use super::env::Env;
use super::pass::Pass;

pub(super) const CRLF_BYTES: usize = 2;

/// Turns large arguments into attachments with unique ids.
#[derive(Default)]
pub(super) struct Attachments {
    created: u64,
}

/// A large argument that is being received.
pub(super) struct PartialArgument {
    /// Its offset in the client's input.
    start: usize,
    buffer: AlignedVec,
    len: usize,
    unfilled: Unfilled,
    /// How much of the trailing CRLF is still to be skipped. Keeping it would push an argument of a
    /// round size into the allocator's next size class.
    crlf_left: usize,
}

impl PartialArgument {
    /// Bytes received so far.
    pub fn bytes(&self) -> usize {
        self.buffer.len()
    }

    pub fn capacity(&self) -> usize {
        self.len
    }

    /// Receives directly from the socket. Returns the number of bytes.
    pub fn receive_rest(&mut self, ring: &mut Ring, connection: Connection) -> usize {
        let missing = self.len - self.buffer.len();
        let received = ring.receive_into(connection, &mut self.buffer, missing, AHEAD_BYTES_MAX);
        self.unfilled.set(missing - received);
        received
    }

    /// Consumes bytes from the start of `input`. Returns whether the argument is complete.
    fn fill(&mut self, input: &mut &[u8]) -> bool {
        let count = (self.len - self.buffer.len()).min(input.len());
        let (taken, rest) = input.split_at(count);
        self.buffer.extend_from_slice(taken);
        self.unfilled.set(self.len - self.buffer.len());
        let skipped = self.crlf_left.min(rest.len());
        self.crlf_left -= skipped;
        *input = &rest[skipped..];
        self.crlf_left == 0
    }
}

impl Attachments {
    /// Adds `bytes` to the client's partial argument. Returns whether that is complete, in which
    /// case the remaining bytes are in the client's input.
    pub fn receive(&mut self, client: &mut Client, mut bytes: &[u8], env: &Env) -> bool {
        let complete = client.partial_argument.take_if(|partial| partial.fill(&mut bytes));
        let Some(PartialArgument { start, buffer, .. }) = complete else { return false };
        self.created += 1;
        let process = u128::from(env.shared.boot as u64) << 64;
        let number = u64::from(env.stream) << 48 | self.created;
        let id = AttachmentId(process | u128::from(number));
        client.parse.put_long(start, Attachment { id, buffer: buffer.into() });
        client.input.extend_from_slice(bytes);
        true
    }
}

/// The length of the large argument inside which the client's input ends, if that argument may
/// get a buffer of its own.
#[cold]
pub(super) fn separable_len(client: &Client, env: &Env) -> Option<usize> {
    // If the argument is complete, the parser waits for later ones.
    let len = client.parse.cut().filter(|it| client.input.len() < it.end + CRLF_BYTES)?.len();
    let bytes = client.input.len() + client.parse.long_bytes() + len;
    let fits = len <= FRAME_BYTES_MAX && bytes <= env.settings.client_query_buffer_limit;
    (fits && env.shared.level().has(Feature::Attachments)).then_some(len)
}

/// Moves that argument from the input to its own buffer.
#[cold]
pub(super) fn separate(client: &mut Client) {
    let Some(&Range { start, end }) = client.parse.cut() else { return };
    let len = end - start;
    client.parse.take_cut();
    // The kernel commits the buffer's pages only as they are filled.
    let (buffer, unfilled) = (AlignedVec::with_capacity(len), Unfilled::default());
    let mut partial = PartialArgument { start, buffer, len, unfilled, crlf_left: CRLF_BYTES };
    partial.fill(&mut &client.input[start..]);
    client.input.truncate(start);
    client.partial_argument = Some(partial);
}

/// Offers the command's attachments to the batch that it will enter, so that the batch refers to
/// them instead of copying them. Holds the client instead if they must be pre-replicated first.
pub(super) fn offer(client: &mut Client, argv: &[&[u8]], pass: &mut Pass, env: &Env) -> Dispatched {
    let attachments = client.parse.long();
    if let Some(transaction) = &mut client.session.transaction {
        transaction.commands.offer(attachments);
        return Dispatched::Done;
    }
    let is_huge = client.parse.long_bytes() >= PRE_REPLICATION_BYTES_MIN && !client.is_plain();
    let writes = || lookup(argv[0]).is_some_and(|id| spec(id).writes(argv.get(1)));
    if is_huge && !std::mem::take(&mut client.is_pre_replicated) && writes() {
        pre_replicate(client, attachments, env);
        return Dispatched::NotYet;
    }
    pass.writes.offer(attachments);
    Dispatched::Done
}

/// Ends the [`offer`] after the command has been dispatched.
pub(super) fn withdraw(client: &mut Client, pass: &mut Pass) {
    pass.writes.offer(Vec::new());
    if let Some(transaction) = &mut client.session.transaction {
        transaction.commands.offer(Vec::new());
    }
}

/// Pre-replicates the attachments of a transaction, if EXEC needs that. Returns whether it does.
pub(super) fn pre_replicate_transaction(client: &mut Client, env: &Env) -> bool {
    let Some(queued) = &client.session.transaction else { return false };
    let is_needed = (queued.writes || client.session.watches)
        && queued.commands.attached_bytes() >= PRE_REPLICATION_BYTES_MIN
        && !queued.aborted
        && !client.is_plain()
        && !std::mem::take(&mut client.is_pre_replicated);
    if is_needed {
        let attached = queued.commands.attached().to_vec();
        pre_replicate(client, attached, env);
    }
    is_needed
}

/// Holds the client while the raft role sends the attachments to the other members.
fn pre_replicate(client: &mut Client, attachments: Vec<Attachment>, env: &Env) {
    client.hold = Hold::PreReplication;
    env.mailboxes.raft.send(ToRaft::HandOut { client: env.handle(client.connection), attachments });
}
