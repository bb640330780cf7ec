//! The keyspace's part in a slot migration ([`crate::engine::export::transfer`]). A shard has only
//! database 0.

use super::fields::NEVER;
use super::{KeyCounts, Keyspace};
use crate::engine::base::slot::{SlotBits, key_slot};
use crate::engine::types::value::Value;
use crate::level::Feature;
use crate::numbers::Millis;
use crate::shard::{Shard, SlotSet, Stage};

/// For how long a sealed copy pauses expiry. A source that has failed must not stop it for good.
const SEALED_PAUSE_MS: Millis = 2000;

/// A copy of another shard's slots, which is not this shard's data yet.
pub(super) struct Incoming {
    slots: SlotSet,
    bits: SlotBits,
    /// The keys that a cache cannot evict, as of the start of the entry or the last unit.
    counts: KeyCounts,
    /// No key or field with a later deadline is removed. The source may have extended it.
    expires_until_ms: Millis,
}

/// The source's side.
impl Keyspace {
    /// Starts a snapshot iteration over the keys of these slots, and records their effects.
    pub(in crate::engine) fn begin_migration(&mut self, slots: &SlotSet, bytes_max: usize) {
        self.begin_walk();
        self.restrict_walk(slots);
        self.limit_walk(bytes_max);
        self.record_migration(slots, bytes_max);
    }

    /// A time up to which every key or field that expires is already dead.
    pub(in crate::engine) fn expired_until_ms(&self) -> Millis {
        let first = self.databases[0].table.first_deadline().unwrap_or(NEVER);
        let until_ms = first.min(self.fields_due_ms) - 1;
        if self.expiry_pause_end_ms().is_some() { until_ms } else { until_ms.max(self.clock_ms) }
    }
}

/// The target's side.
impl Keyspace {
    /// Follows the shard's jobs. No unit can extend a deadline in a sealed copy.
    pub(in crate::engine) fn protect_incoming(&mut self, shard: Option<&Shard>) {
        let until_ms = |shard: &Shard| match shard.sending() {
            Some(job) if job.stage == Stage::Frozen => Some(NEVER),
            _ => {
                Some(shard.status(shard.view().sealed?)?.updated_ms.saturating_add(SEALED_PAUSE_MS))
            }
        };
        self.handover_until_ms = shard.and_then(until_ms).unwrap_or(0);
        self.incoming = shard.and_then(|shard| {
            let job = shard.incoming()?;
            let status = shard.status(job.id).filter(|_| shard.view().sealed.is_none());
            let expires_until_ms = status.map_or(NEVER, |status| status.expires_until_ms);
            let (slots, bits) = (job.slots.clone(), SlotBits::of(&job.slots));
            Some(Box::new(Incoming { slots, bits, counts: KeyCounts::default(), expires_until_ms }))
        });
        self.count_incoming();
    }

    /// Summing over the slots for each command would take too long.
    #[inline]
    pub(super) fn count_incoming(&mut self) {
        let evicts = self.incoming.is_some() && self.eviction_policy().is_some();
        if let Some(incoming) = &mut self.incoming {
            incoming.counts = KeyCounts::default();
            for slot in evicts.then(|| incoming.slots.iter()).into_iter().flatten() {
                let counts = self.databases[0].table.slot_counts(slot);
                incoming.counts.keys += counts.keys;
                incoming.counts.volatile += counts.volatile;
            }
        }
    }

    pub(super) fn incoming_counts(&self) -> KeyCounts {
        self.incoming.as_ref().map(|incoming| incoming.counts).unwrap_or_default()
    }

    pub(in crate::engine) fn note_unit(&mut self, expires_until_ms: Millis) {
        self.count_incoming();
        if let Some(incoming) = &mut self.incoming {
            incoming.expires_until_ms = expires_until_ms;
        }
    }

    /// Whether the key belongs to a slot that is being received. Such a key is never evicted.
    #[inline]
    pub(in crate::engine) fn is_incoming(&self, key: &[u8]) -> bool {
        self.incoming.as_ref().is_some_and(|incoming| incoming.bits.contains(key_slot(key)))
    }

    /// The latest deadline that may be acted on. Keys expire in order, so it applies to all slots.
    #[inline]
    pub(super) fn expiry_limit_ms(&self) -> Millis {
        if self.expiry_pause_end_ms().is_some() {
            return 0;
        }
        self.incoming.as_ref().map_or(NEVER, |incoming| incoming.expires_until_ms)
    }

    /// Both sides of a handover pause expiry, so that only the one that serves the slots afterwards
    /// removes and reports their keys.
    #[inline]
    pub(super) fn expiry_pause_end_ms(&self) -> Option<Millis> {
        (self.clock_ms < self.handover_until_ms && self.level().has(Feature::MovingExpiry))
            .then_some(self.handover_until_ms)
    }

    /// Whether a migration keeps keys that have expired.
    #[inline]
    pub(in crate::engine) fn has_overdue_keys(&self) -> bool {
        self.expiry_limit_ms() < self.clock_ms
            && self.databases[0].table.first_deadline().is_some_and(|it| it <= self.clock_ms)
    }

    /// How much data can be added without rejecting writes or evicting keys.
    pub(in crate::engine) fn room_for_incoming(&self) -> usize {
        let limit = self.bound().unwrap_or(usize::MAX).min(self.full_bytes());
        if self.ceiling().is_any_voter_short() { 0 } else { limit.saturating_sub(self.memory()) }
    }

    /// Removes a key and returns its value, so that its next part can be appended.
    pub(in crate::engine) fn take_incomplete(&mut self, key: &[u8]) -> Option<Value> {
        let hash = self.hash(key);
        let position = self.databases[0].table.position(hash, key)?;
        self.before_change(0, hash, position);
        Some(self.take_at(0, hash, position).value)
    }
}
