//! Answers clients that have waited, and returns the elements of those that are gone.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::blocked::{Served, UNBLOCKED, WaitEnd};
use crate::engine::command::lookup;
use crate::net::ring::{Connection, Ring};

use super::replies::end_if_done;
use super::{Block, Ending, NetRole};
use crate::node::runtime::mailbox::{Source, Undelivered};

impl NetRole {
    /// Answers a waiting client whose wait has ended.
    pub(super) fn serve(&mut self, ring: &mut Ring, connection: Connection, served: Served) {
        self.closing.blocked = self.closing.blocked.saturating_sub(1);
        // An entry from another node may come before the news that the client has left.
        let takes_elements = matches!(served.end, WaitEnd::Elements { .. });
        let is_open = self.owns(connection)
            && ring.output(connection).is_some()
            && !(takes_elements && ring.has_hung_up(connection));
        if let WaitEnd::Elements { index, .. } = served.end
            && !is_open
        {
            self.undelivered.push(Undelivered { session: served.session.number, index });
        }
        let Some(mut client) = self.take(connection) else { return };
        client.session.is_blocked = false;
        client.outstanding -= 1;
        self.shared.clients.blocked.fetch_sub(1, Relaxed);
        match served.end {
            // Nothing was taken for this client. An error would reach its user. A closed
            // connection, as Redis leaves at SHUTDOWN, makes its library connect elsewhere and wait
            // again.
            WaitEnd::Reply(reply) if self.stopping && is_unblocked(&reply) => {
                client.block = Block::None;
                client.ending = Ending::Now;
                end_if_done(ring, &client);
            }
            WaitEnd::Elements { .. } if !is_open => {
                client.block = Block::None;
                client.ending = Ending::Now;
                end_if_done(ring, &client);
            }
            WaitEnd::Reply(reply) | WaitEnd::Elements { reply, .. } => {
                client.block = Block::None;
                self.write(ring, &mut client, &reply);
                self.parse_on(ring, &mut client);
            }
            // All nodes have been told, or are about to be, that this client waits no more.
            WaitEnd::Again(_) if !is_open => {}
            WaitEnd::Again(command) => {
                client.lock = client.lock.map(|_| self.submitted_lock());
                self.gathering.writes.append(&command);
                self.count_step(&mut client, Source::Entry);
            }
        }
        self.put_back(client);
    }

    /// Makes all nodes put elements back that were taken for clients which are gone. If the pass is
    /// given up, the next one tries again.
    pub(super) fn return_undelivered(&mut self) {
        if self.undelivered.is_empty() {
            return;
        }
        let undelivered = std::mem::take(&mut self.undelivered);
        if self.shared.state().refusal().is_some() {
            // The others decide on what a node has taken that is no member any more.
            return;
        }
        let id = lookup(b"raft.return").expect("invariant: it is in the table");
        let numbers = undelivered.iter().flat_map(|it| [it.session, it.index]);
        let numbers: Vec<String> = numbers.map(|number| number.to_string()).collect();
        let numbers = numbers.iter().map(String::as_bytes);
        let words: Vec<&[u8]> = std::iter::once(&b"CLIENTS"[..]).chain(numbers).collect();
        self.gathering.writes.push(id, 0, &words);
        self.gathering.pending.returned.extend(undelivered);
        self.count_quiet_step();
    }
}

/// Whether the reply reports nothing but the end of the wait.
fn is_unblocked(reply: &[u8]) -> bool {
    reply.strip_prefix(b"-").is_some_and(|text| text.starts_with(UNBLOCKED.as_bytes()))
}
