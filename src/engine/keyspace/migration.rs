//! What a slot migration ([`crate::engine::export::transfer`]) protects from expiry and eviction.

use super::KeyCounts;
use super::databases::{Databases, NEVER};
use crate::engine::base::event::{Event, Subkeys};
use crate::engine::base::slot::{Layout, SlotFilter};
use crate::numbers::Millis;
use crate::shard::{Shard, SlotSet, Stage};

/// For how long a sealed copy pauses expiry. A source that has failed must not stop it for good.
const SEALED_PAUSE_MS: Millis = 2000;

/// A copy of another shard's slots, which is not this shard's data yet.
struct Incoming {
    slots: SlotSet,
    filter: Box<SlotFilter>,
    /// Its keys in each database of a cache, as of the start of the entry or the last unit.
    counts: Vec<KeyCounts>,
    /// No key or field with a later deadline is removed. The source may have extended it.
    expires_until_ms: Millis,
}

#[derive(Default)]
pub(super) struct Migration {
    incoming: Option<Box<Incoming>>,
    /// Until when a handover pauses expiry, or 0.
    pub(crate) handover_until_ms: Millis,
    is_sealed: bool,
    /// The events of a sealed copy, and their size. Like all events, they are local to the node.
    withheld: (Vec<Event>, usize),
}

impl Migration {
    /// Follows the shard's jobs. No unit can extend a deadline in a sealed copy.
    pub(crate) fn follow(&mut self, shard: Option<&Shard>) {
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
            let (slots, filter) = (job.slots.clone(), SlotFilter::new(&job.slots, shard.layout()));
            Some(Box::new(Incoming { slots, filter, counts: Vec::new(), expires_until_ms }))
        });
    }

    /// Keeps an event if it is for the sealed copy. Its source will not report it after a handover.
    pub(crate) fn withhold(&mut self, event: Event, bytes_max: usize) {
        let fields = match &event.subkeys {
            Subkeys::Some(fields) => {
                fields.iter().map(|it| size_of_val(it) + it.heap_bytes()).sum()
            }
            Subkeys::None | Subkeys::TooMany => 0,
        };
        let total = self.withheld.1 + size_of::<Event>() + event.key.heap_bytes() + fields;
        if self.is_sealed && self.covers(event.database, &event.key) && total <= bytes_max {
            self.withheld.0.push(event);
            self.withheld.1 = total;
        }
    }

    /// Takes the withheld events, once their copy is served or discarded.
    pub(crate) fn release_events(&mut self) -> Vec<Event> {
        if self.is_sealed { Vec::new() } else { std::mem::take(&mut self.withheld).0 }
    }

    #[inline]
    pub(crate) fn is_receiving(&self) -> bool {
        self.incoming.is_some()
    }

    #[inline]
    pub(crate) fn covers(&self, database: u8, key: &[u8]) -> bool {
        self.incoming.as_ref().is_some_and(|incoming| incoming.filter.covers(database, key))
    }

    pub(crate) fn count(&mut self, databases: &Databases, layout: Layout, evicts: bool) {
        if let Some(Incoming { slots, counts, .. }) = self.incoming.as_deref_mut() {
            let count = |it: u8| databases[it].table.counts_in(slots, layout.whole_slot(it));
            counts.clear();
            counts.extend(databases.numbers().filter(|_| evicts).map(count));
        }
    }

    /// By database. Empty unless a cache is receiving slots.
    pub(crate) fn incoming_counts(&self) -> &[KeyCounts] {
        self.incoming.as_ref().map_or(&[], |incoming| &incoming.counts)
    }

    #[inline]
    pub(crate) fn expiry_limit_ms(&self) -> Millis {
        self.incoming.as_ref().map_or(NEVER, |incoming| incoming.expires_until_ms)
    }

    pub(crate) fn set_expiry_limit(&mut self, until_ms: Millis) {
        self.incoming.iter_mut().for_each(|incoming| incoming.expires_until_ms = until_ms);
    }
}
