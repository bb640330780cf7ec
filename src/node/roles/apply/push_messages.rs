//! Forwards pub/sub messages, client-side cache invalidations and messages of other nodes from the
//! engine to the net roles.
//!
//! The engine collects them while it runs commands. They are sent once per run, or earlier if a
//! reply must follow them.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Once};

use super::outbox::Outbox;
use crate::base::limits::PUBLISHED_SEND_BYTES;
use crate::engine::Engine;
use crate::engine::base::pools::{Pool, Pools};
use crate::engine::state::pubsub::Published;
use crate::node::memory::{Charge, Ledger, Stage};
use crate::node::shared::mail::{Exchange, Invalidations, Proposal, Push, Queued, ToNet};
use crate::numbers::Stream;

pub(super) struct PushMessages {
    /// Per net role: the bytes that were sent to it and that it has not processed yet.
    backlog: Vec<Arc<AtomicUsize>>,
    /// A quarter of the limit, which leaves the rest to the messages of one entry.
    backed_up_bytes: usize,
    pools: Pools,
    /// For the messages in flight and the tracked keys.
    charge: Charge,
}

impl PushMessages {
    pub(crate) fn new(net_count: usize, ledger: &Arc<Ledger>) -> Self {
        let backlog = (0..net_count).map(|_| Arc::default()).collect();
        let (pools, charge) = (ledger.pools(), ledger.charge(Pool::Clients));
        Self { backlog, backed_up_bytes: pools.pushes() / 4, pools, charge }
    }

    /// Updates the charge. If memory is exhausted, this invalidates tracked keys.
    #[inline]
    pub(crate) fn account(&mut self, engine: &mut Engine, outbox: &Outbox) {
        let mut bytes = outbox.shared.observed.monitoring.queued_bytes();
        bytes += self.backlog.iter().map(|it| it.load(Ordering::Relaxed)).sum::<usize>();
        if engine.tracking.is_active() {
            let is_exhausted = outbox.shared.ledger.stage_with(0) >= Stage::Exhausted;
            engine.tracking.set_bytes_max(outbox.shared.ledger.pools().tracked_keys(is_exhausted));
            bytes += engine.tracking.bytes();
        }
        self.charge.set(bytes);
    }

    #[inline]
    pub(crate) fn send_published(&self, engine: &mut Engine, outbox: &Outbox) {
        if engine.subscribers.has_published() {
            (0..self.backlog.len()).for_each(|net| self.send_published_to(engine, outbox, net));
        }
    }

    #[inline]
    pub(crate) fn send_published_if_large(&self, engine: &mut Engine, outbox: &Outbox) {
        let subscribers = &engine.subscribers;
        if subscribers.has_published() && subscribers.published_bytes_max() > PUBLISHED_SEND_BYTES {
            self.send_published(engine, outbox);
        }
    }

    #[inline]
    pub(crate) fn send_published_to(&self, engine: &mut Engine, outbox: &Outbox, net: usize) {
        if let Some(published) = self.take_published(engine, net) {
            outbox.nets[net].send(Push::Published(published));
        }
    }

    /// Whether the next entry must wait until a net role has caught up.
    #[inline]
    pub(crate) fn is_backed_up(&self) -> bool {
        self.backlog.iter().any(|it| it.load(Ordering::Relaxed) > self.backed_up_bytes)
    }

    /// If one entry has published more than the queue holds, the messages are dropped. The net role
    /// then disconnects its subscribers, so that they notice the gap.
    #[inline]
    pub(crate) fn take_published(
        &self,
        engine: &mut Engine,
        net: usize,
    ) -> Option<Box<Queued<Published>>> {
        if !engine.subscribers.has_published() {
            return None;
        }
        let mut published = engine.subscribers.take_published(net as Stream)?;
        if self.would_overflow(net, published.bytes()) {
            published = Published::lost();
        }
        let bytes = published.bytes();
        Some(Box::new(Queued::new(published, bytes, &self.backlog[net])))
    }

    /// Empties the engine's inbox.
    #[cold]
    pub(crate) fn send_inbox(&self, engine: &mut Engine, outbox: &Outbox) {
        static OVERFLOW: Once = Once::new();
        for (from, message) in engine.inbox.messages.drain(..) {
            let (bytes, message) = (message.len(), Arc::<[u8]>::from(message));
            for (net, backlog) in self.backlog.iter().enumerate() {
                let queued = || Box::new(Queued::new(Arc::clone(&message), bytes, backlog));
                outbox.nets[net].send(match self.would_overflow(net, bytes) {
                    true => ToNet::from(Exchange::NodeMessagesMissed),
                    false => Push::FromNode(from, queued()).into(),
                });
            }
        }
        if std::mem::take(&mut engine.inbox.was_dropped) {
            outbox.nets.iter().for_each(|net| net.send(Proposal::ReportSubscriptions));
        }
        if std::mem::take(&mut engine.inbox.has_overflowed) {
            OVERFLOW.call_once(|| {
                log::warn!(
                    "too many subscribed channels for the nodes' memory: messages are still \
                     delivered, but the counts of PUBLISH and PUBSUB may be too low"
                );
            });
        }
    }

    #[cold]
    pub(crate) fn send_invalidations(&self, engine: &mut Engine, outbox: &Outbox) {
        let mut by_net: Vec<Invalidations> = self.backlog.iter().map(|_| Vec::new()).collect();
        for (client, invalidation) in engine.tracking.take_invalidations() {
            let receiver = invalidation.target.unwrap_or(client);
            by_net[usize::from(receiver.stream)].push((client, invalidation));
        }
        for (net, invalidations) in by_net.into_iter().enumerate() {
            if !invalidations.is_empty() {
                self.send_invalidations_to(outbox, net, invalidations);
            }
        }
    }

    /// If the net role has fallen behind, its clients are told to flush their whole cache instead.
    fn send_invalidations_to(&self, outbox: &Outbox, net: usize, mut invalidations: Invalidations) {
        let bytes_of = |all: &Invalidations| all.iter().map(|(_, it)| it.bytes()).sum::<usize>();
        if self.would_overflow(net, bytes_of(&invalidations)) {
            invalidations.iter_mut().for_each(|(_, invalidation)| invalidation.drop_all());
        }
        let bytes = bytes_of(&invalidations);
        let queued = Queued::new(invalidations, bytes, &self.backlog[net]);
        outbox.nets[net].send(Push::Invalidations(Box::new(queued)));
    }

    fn would_overflow(&self, net: usize, bytes: usize) -> bool {
        self.backlog[net].load(Ordering::Relaxed) + bytes > self.pools.pushes()
    }
}
