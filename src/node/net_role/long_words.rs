//! Long arguments of clients, which become attachments.
//!
//! A long argument is received into a buffer of its own. Before a command with many megabytes of
//! them goes into a pass, the raft role hands them to the other members, and only their client
//! waits for that. A transaction does so when it is executed.

use std::ops::Range;

use rkyv::util::AlignedVec;

use super::parsing::Dispatched;
use super::{Block, Client, NetRole};
use crate::attachment::{ATTACHED_LEN_MIN, Attachment, AttachmentId};
use crate::engine::command::{lookup, spec};
use crate::level::Feature;
use crate::limits::{FRAME_BYTES_MAX, HANDED_OUT_BYTES_MIN};
use crate::net::ring::{Connection, Ring};
use crate::node::runtime::mailbox::{ClientHandle, ToRaft};

/// A long argument that is being received.
pub(super) struct Arriving {
    /// Its place in the input.
    start: usize,
    buffer: AlignedVec,
    /// With the line break behind it.
    wanted: usize,
}

/// Length of a line break.
const BREAK_BYTES: usize = 2;

/// A client must send this much of a request before memory is reserved for the rest.
const BEGUN_BYTES: usize = 8 << 10;

impl Arriving {
    /// Takes bytes from the front of `input`; returns whether the argument is complete.
    fn take(&mut self, input: &mut &[u8]) -> bool {
        let count = (self.wanted - self.buffer.len()).min(input.len());
        let (taken, rest) = input.split_at(count);
        self.buffer.extend_from_slice(taken);
        *input = rest;
        self.buffer.len() == self.wanted
    }

    /// Bytes received so far.
    pub fn bytes(&self) -> usize {
        self.buffer.len()
    }
}

impl NetRole {
    /// Receives the rest of a long argument, and parses on behind it.
    pub(super) fn receive_long(&mut self, ring: &mut Ring, client: &mut Client, mut bytes: &[u8]) {
        let is_complete = client.arriving.as_mut().is_none_or(|it| it.take(&mut bytes));
        if let Some(Arriving { start, mut buffer, wanted }) =
            client.arriving.take_if(|_| is_complete)
        {
            buffer.resize(wanted - BREAK_BYTES, 0);
            self.attachments_made += 1;
            let process = u128::from(self.shared.boot as u64) << 64;
            let number = u64::from(self.stream) << 48 | self.attachments_made;
            let id = AttachmentId(process | u128::from(number));
            client.parse.put_long(start, Attachment { id, buffer: buffer.into() });
            client.input.extend_from_slice(bytes);
            self.parse_input(ring, client);
        }
    }

    /// Gives the argument in which the input ends a buffer of its own if it is long, and
    /// else room for its rest.
    #[inline]
    pub(super) fn begin_long(&mut self, client: &mut Client) {
        let Some(place) = client.parse.cut() else { return };
        if place.len() >= ATTACHED_LEN_MIN {
            self.set_apart(client);
        } else if (BEGUN_BYTES..place.end).contains(&client.input.len()) {
            client.input.reserve(place.end + BREAK_BYTES - client.input.len());
        }
    }

    #[cold]
    fn set_apart(&mut self, client: &mut Client) {
        let Some(&Range { start, end }) = client.parse.cut() else { return };
        if client.input.len() >= end + BREAK_BYTES {
            // The rest came while the client was not parsed.
            return;
        }
        let len = end - start;
        let bytes = client.input.len() + client.parse.long_bytes() + len;
        if len > FRAME_BYTES_MAX
            || bytes > self.settings.client_query_buffer_limit
            || !self.shared.level().has(Feature::Attachments)
        {
            return;
        }
        client.parse.take_cut();
        let wanted = len + BREAK_BYTES;
        // The pages of the buffer are taken as they are filled.
        let mut buffer = AlignedVec::with_capacity(wanted);
        buffer.extend_from_slice(&client.input[start..]);
        client.input.truncate(start);
        client.arriving = Some(Arriving { start, buffer, wanted });
    }

    /// [`NetRole::dispatch`] for a command with long arguments, of which `bytes` are the rest.
    #[cold]
    pub(super) fn dispatch_long(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        words: &[&[u8]],
        bytes: usize,
    ) -> Dispatched {
        if self.offer_long(ring, client, words) {
            return Dispatched::NotYet;
        }
        let dispatched = self.dispatch(ring, client, words, bytes + client.parse.long_bytes());
        self.end_offer(client);
        dispatched
    }

    /// Prepares a command with long arguments; returns whether it has to wait until the other
    /// members have them.
    fn offer_long(&mut self, ring: &mut Ring, client: &mut Client, words: &[&[u8]]) -> bool {
        let attachments = client.parse.long();
        if let Some(transaction) = &mut client.session.transaction {
            transaction.commands.offer(attachments);
            return false;
        }
        let is_much = client.parse.long_bytes() >= HANDED_OUT_BYTES_MIN;
        let writes = || lookup(words[0]).is_some_and(|id| spec(id).writes(words.get(1)));
        if is_much && !std::mem::take(&mut client.is_handed_out) && writes() {
            self.hand_out(ring, client, attachments);
            return true;
        }
        self.gathering.writes.offer(attachments);
        false
    }

    /// To be called after the command.
    fn end_offer(&mut self, client: &mut Client) {
        self.gathering.writes.offer(Vec::new());
        if let Some(transaction) = &mut client.session.transaction {
            transaction.commands.offer(Vec::new());
        }
    }

    /// Has the other members receive attachments, while the client waits.
    pub(super) fn hand_out(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        attachments: Vec<Attachment>,
    ) {
        self.block(ring, client, Block::HandingOut);
        let client = ClientHandle { stream: self.stream, connection: client.connection };
        self.mailboxes.raft.send(ToRaft::HandOut { client, attachments });
    }

    /// The other members have the attachments of this client.
    pub(super) fn handed_out(&mut self, ring: &mut Ring, connection: Connection) {
        let Some(mut client) = self.take(connection) else { return };
        client.is_handed_out = true;
        self.put_back(client);
        self.unblock(ring, connection, &Block::HandingOut);
    }
}
