//! Computes the digest of the whole state for RAFT.DEBUG DIGEST in small pieces, between entries.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use super::outbox::Outbox;
use super::state_machine::StateMachine;
use crate::base::limits::SNAPSHOT_PIECE_BYTES;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::keyspace::{Keyspace, WalkProgress};
use crate::node::shared::mail::ClientHandle;
use crate::numbers::Index;

#[derive(Default)]
pub(super) struct Digests {
    /// The clients that are waiting, oldest first.
    requests: VecDeque<(ClientHandle, Protocol)>,
    /// The index and the partial digest for the first request, once it has started.
    running: Option<(Index, u128)>,
}

impl Digests {
    pub(crate) fn request(&mut self, client: ClientHandle, protocol: Protocol) {
        self.requests.push_back((client, protocol));
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Discards the partial digest. Its request starts over later.
    pub(crate) fn interrupt(&mut self) {
        self.running = None;
    }

    /// Hashes one piece, and replies if it was the last. `spare_bytes` limits copy-on-write.
    /// Precondition: there is a request.
    pub(crate) fn hash_piece(
        &mut self,
        machine: &mut StateMachine,
        outbox: &Outbox,
        spare_bytes: usize,
    ) {
        let (index, digest) = self.running.get_or_insert_with(|| {
            machine.engine.keyspace.begin_walk();
            machine.engine.keyspace.limit_walk(spare_bytes);
            (machine.applied_index(), machine.engine.digest_beside_keys())
        });
        let mut bytes = 0;
        let progress = machine.engine.keyspace.walk_some(|database, entry| {
            *digest = digest.wrapping_add(Keyspace::digest_of(database, entry));
            bytes += entry.bytes();
            if bytes < SNAPSHOT_PIECE_BYTES {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
        if progress == WalkProgress::Complete {
            let (index, digest) = (*index, *digest);
            self.finish(outbox, |reply| {
                reply.array(2);
                reply.count(index.0 as usize);
                reply.bulk(format!("{digest:032x}").as_bytes());
            });
        }
    }

    /// Fails the running request, because clients change the data much faster than it is hashed.
    pub(crate) fn abort(&mut self, keyspace: &mut Keyspace, outbox: &Outbox) {
        if self.running.is_some() {
            keyspace.end_walk();
            let text = "ERR digest aborted: the data is changing too fast; retry with fewer writes";
            self.finish(outbox, |reply| reply.error_text(text));
        }
    }

    fn finish(&mut self, outbox: &Outbox, write: impl FnOnce(&mut Reply)) {
        self.running = None;
        let Some((client, protocol)) = self.requests.pop_front() else { return };
        let mut reply = Reply::new(protocol);
        write(&mut reply);
        outbox.answer(client, reply);
    }
}
