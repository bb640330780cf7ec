//! Invalidations for the clients of this node that track keys (CLIENT TRACKING). The engine gathers
//! them as it runs commands. Net roles get them behind the replies that were made before.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::limits::PUBLISHED_BYTES_MAX;
use crate::node::runtime::mailbox::{Invalidations, Queued, ToNet};

use super::ApplyRole;

impl ApplyRole {
    /// Sends the changes made before this pass ahead of its replies, which may hold newer values of
    /// the same keys. Changes that the pass itself makes are sent behind its replies.
    #[inline]
    pub(super) fn begin_pass(&mut self) {
        self.send_invalidations();
    }

    #[inline]
    pub(super) fn send_invalidations(&mut self) {
        if self.engine.tracking.has_invalidations() {
            self.send_some_invalidations();
        }
    }

    #[cold]
    fn send_some_invalidations(&mut self) {
        // Replies to clients that have waited were read before these changes.
        self.send_served();
        let mut by_stream: Vec<Invalidations> = self.nets.iter().map(|_| Vec::new()).collect();
        for (client, invalidation) in self.engine.tracking.take_invalidations() {
            let told = invalidation.target.unwrap_or(client);
            by_stream[usize::from(told.stream)].push((client, invalidation));
        }
        for (stream, invalidations) in by_stream.into_iter().enumerate() {
            if !invalidations.is_empty() {
                self.send_invalidations_to(stream, invalidations);
            }
        }
    }

    /// Tells the clients of a net role that does not keep up to drop all that they have cached.
    fn send_invalidations_to(&mut self, stream: usize, mut invalidations: Invalidations) {
        let bytes_of = |them: &Invalidations| them.iter().map(|(_, it)| it.bytes()).sum::<usize>();
        let queued: &Arc<_> = &self.publishing[stream];
        if queued.load(Ordering::Relaxed) + bytes_of(&invalidations) > PUBLISHED_BYTES_MAX {
            invalidations.iter_mut().for_each(|(_, invalidation)| invalidation.drop_all());
        }
        let bytes = bytes_of(&invalidations);
        let invalidations = Box::new(Queued::new(invalidations, bytes, queued));
        self.nets[stream].send(ToNet::Invalidations(invalidations));
    }
}
