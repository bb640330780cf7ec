//! Takes a client's bytes from the ring to the parser.
//!
//! Whole requests are parsed in the ring's buffer. Only a request that is incomplete or has to wait
//! is copied to the client's input buffer, and the rest of a long argument is received there
//! directly. A client has that buffer only while it is not empty, so usually all clients take turns
//! with the same one, which stays in the CPU cache.
//!
//! What arrives while the client is on hold goes to its backlog, and takes the same path later.

use std::sync::atomic::Ordering::Relaxed;

use crate::attachment::ATTACHED_LEN_MIN;
use crate::limits::CLIENT_INPUT_KEPT_BYTES;
use crate::net::ring::{AHEAD_BYTES_MAX, Ring};

use super::NetRole;
use super::attachments::{self, CRLF_BYTES};
use super::clients::Client;
use super::credit::cause_for;
use super::hold_queues::Cause;
use super::read_ahead;

/// The rest of an argument of at least this length is received directly.
const DIRECT_ARGUMENT_BYTES_MIN: usize = 4 << 10;

/// A client must send this much of a request before memory is reserved for the rest, unless
/// memory is tight and it has been given credit for that.
const RESERVE_AFTER_BYTES: usize = 8 << 10;

impl NetRole {
    pub(super) fn receive(&mut self, ring: &mut Ring, client: &mut Client, bytes: &[u8]) {
        if !client.may_parse() {
            return self.read_ahead.add(ring, client, bytes, &self.env);
        }
        self.consume(ring, client, bytes);
        if !client.is_plain() {
            self.pass.expect_replies(client.window.expected_bytes(), &self.env);
        }
        if !client.input.is_empty() && client.may_parse() {
            self.receive_rest_of_argument(ring, client);
        }
    }

    /// Runs the client's input buffer, and then one chunk of its backlog.
    pub(super) fn continue_input(&mut self, ring: &mut Ring, client: &mut Client) {
        match self.held.resuming {
            Some(Cause::Credit | Cause::RemoteCredit) => {
                self.reserve_for_partial_argument(ring, client)
            }
            _ => self.parse_input(ring, client),
        }
        if client.may_parse()
            && let Some(chunk) = client.backlog.pop()
        {
            self.consume(ring, client, &chunk);
            self.read_ahead.on_consumed(ring, client, &self.env);
            if client.may_parse() && !client.backlog.is_empty() {
                self.held.add(client, Cause::Yield);
            }
        }
    }

    /// Runs the commands that `bytes` completes, and keeps the rest.
    #[inline]
    fn consume(&mut self, ring: &mut Ring, client: &mut Client, mut bytes: &[u8]) {
        if client.partial_argument.is_some() {
            if self.attachments.receive(client, bytes, &self.env) {
                self.parse_input(ring, client);
            }
        } else if client.input.is_empty() {
            bytes = &bytes[self.parse(ring, client, bytes)..];
            if !bytes.is_empty() {
                client.input = std::mem::take(&mut self.scratch.input);
                client.input.extend_from_slice(bytes);
            } else if client.session.transaction.is_none() {
                return;
            }
        } else if self.reserve_input(ring, client, bytes.len()) {
            client.input.extend_from_slice(bytes);
            self.parse_input(ring, client);
        }
        let Self { credit, pool, held, env, .. } = self;
        if client.may_parse() && credit.of(cause_for(client)).admit(client, &pool.window, held, env)
        {
            self.reserve_for_partial_argument(ring, client);
        }
        self.check_request_size(ring, client);
    }

    /// If the client's input ends inside an argument, reserves memory for the rest: a separate
    /// buffer for a large argument, and otherwise room in the input buffer.
    #[inline]
    fn reserve_for_partial_argument(&mut self, ring: &mut Ring, client: &mut Client) {
        let Some(range) = client.parse.cut() else { return };
        if range.len() >= ATTACHED_LEN_MIN {
            let len = attachments::separable_len(client, &self.env);
            if len.is_some_and(|len| self.admit_bytes(ring, client, len)) {
                attachments::separate(client);
            }
        } else if client.input.len() < range.end
            && (client.input.len() >= RESERVE_AFTER_BYTES || self.pool.window.bytes().is_some())
        {
            let missing = range.end + CRLF_BYTES - client.input.len();
            self.reserve_input(ring, client, missing);
        }
    }

    /// Makes room for `bytes` more input. Returns false if the client was disconnected instead.
    fn reserve_input(&mut self, ring: &mut Ring, client: &mut Client, bytes: usize) -> bool {
        let (needed, capacity) = (client.input.len() + bytes, client.input.capacity());
        let fits = needed <= capacity || self.admit_bytes(ring, client, needed.max(2 * capacity));
        if fits {
            client.input.reserve(bytes);
        }
        fits
    }

    fn check_request_size(&self, ring: &mut Ring, client: &mut Client) {
        let bytes = client.input.len() + client.parse.long_bytes() + client.session.queued_bytes();
        if bytes > self.env.settings.client_query_buffer_limit && ring.is_live(client.connection) {
            read_ahead::disconnect(ring, client, &self.env);
        }
    }

    fn receive_rest_of_argument(&mut self, ring: &mut Ring, client: &mut Client) {
        let received = if let Some(partial) = &mut client.partial_argument {
            partial.receive_rest(ring, client.connection)
        } else if let Some(cut) = client.parse.cut()
            && cut.len() >= DIRECT_ARGUMENT_BYTES_MIN
            && let missing @ 1.. = (cut.end + CRLF_BYTES).saturating_sub(client.input.len())
        {
            ring.receive_into(client.connection, &mut client.input, missing, AHEAD_BYTES_MAX)
        } else {
            0
        };
        if received > 0 {
            self.env.shared.clients.input_bytes.fetch_add(received as u64, Relaxed);
            client.session.totals.received_bytes += received as u64;
            // The CRLF of a partial argument is still to come.
            if client.partial_argument.is_none() {
                self.parse_input(ring, client);
                self.check_request_size(ring, client);
            }
        }
    }

    /// Runs the commands in the client's input buffer.
    fn parse_input(&mut self, ring: &mut Ring, client: &mut Client) {
        if client.input.is_empty() || !client.may_parse() {
            return;
        }
        let mut input = std::mem::take(&mut client.input);
        let consumed = self.parse(ring, client, &input);
        input.drain(..consumed);
        if !input.is_empty() {
            if consumed > CLIENT_INPUT_KEPT_BYTES {
                input.shrink_to(2 * input.len());
            }
            client.input = input;
        } else if (self.scratch.input.capacity()..=CLIENT_INPUT_KEPT_BYTES)
            .contains(&input.capacity())
        {
            self.scratch.input = input;
        }
    }
}
