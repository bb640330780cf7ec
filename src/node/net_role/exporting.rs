//! Clients that have become [replicas](crate::node::export). Apply decides what they are sent, and
//! learns from here how much they have read.

use std::sync::atomic::Ordering::Relaxed;

use super::{Block, Client, NetRole, client_mut};
use crate::engine::command::lookup;
use crate::net::ring::{Connection, Ring};
use crate::node::commands::Wait;
use crate::node::export::refusal;
use crate::node::runtime::mailbox::{ClientHandle, Source, ToApply};
use crate::node::runtime::payloads::transfer::{FromReplica, Request, ToReplica};
use crate::node::session::ReplyMode;
use crate::shared_bytes::SHARED_LEN_MIN;

impl NetRole {
    /// Runs a read for the client, so that this node has applied all acknowledged writes when the
    /// snapshot begins. A file is as fresh as `quorum-reads` says, and so can be taken from a node
    /// without a majority. A replica drops its data for the snapshot, so it always needs one.
    pub(super) fn catch_up_for(&mut self, client: &mut Client, request: &Request) {
        let (batch, source) = match request.only_snapshot {
            true => (&mut self.gathering.pending.reads, Source::Reads),
            false => (&mut self.gathering.writes, Source::Entry),
        };
        batch.push(lookup(b"dbsize").expect("invariant: it is in the table"), 0, &[]);
        let (connection, protocol) = (client.connection, client.session.protocol);
        client.outstanding += self.gathering.step(connection, protocol, source, 1, false);
    }

    /// Hands the client to apply, unless that read has failed.
    pub(super) fn caught_up(&mut self, ring: &mut Ring, connection: Connection, reply: &[u8]) {
        if let Some(error) = reply.strip_prefix(b"-") {
            let error = format!("-{}", refusal(&String::from_utf8_lossy(error)));
            return self.answer(ring, connection, error.as_bytes());
        }
        let Some(client) = client_mut(&mut self.clients, connection) else { return };
        let Block::Suspended(Wait::Sync(request)) = &client.block else { return };
        let asks = FromReplica::Asks(request.clone());
        // A reply would become a part of the stream.
        client.session.replies = ReplyMode::Off;
        client.session.replica.get_or_insert_default().is_fed = true;
        self.tell_of_replica(connection, asks);
        self.answer(ring, connection, &[]);
    }

    pub(super) fn feed(&mut self, ring: &mut Ring, connection: Connection, message: ToReplica) {
        let client = client_mut(&mut self.clients, connection);
        let Some(replica) = client.and_then(|it| it.session.replica.as_mut()) else { return };
        match message {
            ToReplica::Send(bytes) => {
                replica.queued_bytes += bytes.len();
                self.shared.clients.output_bytes.fetch_add(bytes.len() as u64, Relaxed);
                if bytes.len() >= SHARED_LEN_MIN {
                    ring.send_shared(connection, bytes);
                } else if let Some(output) = ring.output(connection) {
                    output.extend_from_slice(&bytes);
                    ring.flush(connection);
                }
            }
            ToReplica::Finish => ring.close_after_flush(connection),
            ToReplica::Close => ring.close(connection),
        }
    }

    #[inline]
    pub(super) fn note_replica_drained(&mut self, connection: Connection) {
        let client = client_mut(&mut self.clients, connection);
        if let Some(replica) = client.and_then(|it| it.session.replica.as_mut()) {
            let bytes = std::mem::take(&mut replica.queued_bytes);
            self.tell_of_replica(connection, FromReplica::Drained(bytes));
        }
    }

    /// Passes on the offset that the client's last command has acknowledged, if any.
    pub(super) fn note_reached(&self, client: &mut Client) {
        if let Some(offset) = client.session.replica.as_mut().and_then(|it| it.reached.take()) {
            self.tell_of_replica(client.connection, FromReplica::Reached(offset));
        }
    }

    pub(super) fn note_replica_closed(&self, client: &Client) {
        if client.session.is_replica() {
            self.tell_of_replica(client.connection, FromReplica::Closed);
        }
    }

    fn tell_of_replica(&self, connection: Connection, message: FromReplica) {
        let client = ClientHandle { stream: self.stream, connection };
        self.mailboxes.apply.send(ToApply::Replica(client, message));
    }
}
