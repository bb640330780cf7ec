//! What a slot migration ([`crate::engine::export::transfer`]) protects from expiry and eviction.

use super::KeyCounts;
use super::databases::NEVER;
use super::table::Table;
use crate::engine::base::event::{Event, Subkeys};
use crate::engine::base::slot::{SlotBits, key_slot};
use crate::numbers::Millis;
use crate::shard::{Shard, SlotSet, Stage};

/// For how long a sealed copy pauses expiry. A source that has failed must not stop it for good.
const SEALED_PAUSE_MS: Millis = 2000;

/// A copy of another shard's slots, which is not this shard's data yet.
struct Incoming {
    slots: SlotSet,
    bits: SlotBits,
    /// The keys that a cache cannot evict, as of the start of the entry or the last unit.
    counts: KeyCounts,
    /// No key or field with a later deadline is removed. The source may have extended it.
    expires_until_ms: Millis,
}

#[derive(Default)]
pub(super) struct Migration {
    incoming: Option<Box<Incoming>>,
    /// Until when a handover pauses expiry, or 0.
    pub handover_until_ms: Millis,
    is_sealed: bool,
    /// The events of a sealed copy, and their size. Like all events, they are local to the node.
    withheld: (Vec<Event>, usize),
}

impl Migration {
    /// Follows the shard's jobs. No unit can extend a deadline in a sealed copy.
    pub fn follow(&mut self, shard: Option<&Shard>) {
        let until_ms = |shard: &Shard| match shard.sending() {
            Some(job) if job.stage == Stage::Frozen => Some(NEVER),
            _ => {
                Some(shard.status(shard.view().sealed?)?.updated_ms.saturating_add(SEALED_PAUSE_MS))
            }
        };
        self.handover_until_ms = shard.and_then(until_ms).unwrap_or(0);
        self.is_sealed = shard.is_some_and(|shard| shard.view().sealed.is_some());
        self.incoming = shard.and_then(|shard| {
            let job = shard.incoming()?;
            let status = shard.status(job.id).filter(|_| shard.view().sealed.is_none());
            let expires_until_ms = status.map_or(NEVER, |status| status.expires_until_ms);
            let (slots, bits) = (job.slots.clone(), SlotBits::of(&job.slots));
            Some(Box::new(Incoming { slots, bits, counts: KeyCounts::default(), expires_until_ms }))
        });
    }

    /// Keeps an event if it is for the sealed copy. Its source will not report it after a handover.
    pub fn withhold(&mut self, event: Event, bytes_max: usize) {
        let fields = match &event.subkeys {
            Subkeys::Some(fields) => {
                fields.iter().map(|it| size_of_val(it) + it.heap_bytes()).sum()
            }
            Subkeys::None | Subkeys::TooMany => 0,
        };
        let total = self.withheld.1 + size_of::<Event>() + event.key.heap_bytes() + fields;
        if self.is_sealed && self.covers(&event.key) && total <= bytes_max {
            self.withheld.0.push(event);
            self.withheld.1 = total;
        }
    }

    /// Takes the withheld events, once their copy is served or discarded.
    pub fn release_events(&mut self) -> Vec<Event> {
        if self.is_sealed { Vec::new() } else { std::mem::take(&mut self.withheld).0 }
    }

    #[inline]
    pub fn is_receiving(&self) -> bool {
        self.incoming.is_some()
    }

    #[inline]
    pub fn covers(&self, key: &[u8]) -> bool {
        self.incoming.as_ref().is_some_and(|incoming| incoming.bits.contains(key_slot(key)))
    }

    pub fn count(&mut self, table: &Table, evicts: bool) {
        if let Some(incoming) = &mut self.incoming {
            incoming.counts = KeyCounts::default();
            for slot in evicts.then(|| incoming.slots.iter()).into_iter().flatten() {
                let counts = table.slot_counts(slot);
                incoming.counts.keys += counts.keys;
                incoming.counts.volatile += counts.volatile;
            }
        }
    }

    pub fn incoming_counts(&self) -> KeyCounts {
        self.incoming.as_ref().map(|incoming| incoming.counts).unwrap_or_default()
    }

    #[inline]
    pub fn expiry_limit_ms(&self) -> Millis {
        self.incoming.as_ref().map_or(NEVER, |incoming| incoming.expires_until_ms)
    }

    pub fn set_expiry_limit(&mut self, until_ms: Millis) {
        self.incoming.iter_mut().for_each(|incoming| incoming.expires_until_ms = until_ms);
    }
}
