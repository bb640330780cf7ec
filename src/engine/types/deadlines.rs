//! The deadlines of the fields of a large collection, by name and in order of expiry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::capacity::{release_nodes, shared_footprint, tree_footprint};
use crate::engine::defrag::Defrag;
use crate::numbers::Millis;

/// The accounted size of a deadline, excluding the field name.
pub(super) const DEADLINE_OVERHEAD_BYTES: usize = 88;

/// The size of an item in either tree.
const ITEM_BYTES: usize = 24;

/// The nodes of a tree can be relocated only by rebuilding it, which must fit in one step.
const RELOCATED_BYTES_MAX: usize = 128 << 10;

/// Invariant: `order` holds the items of `by_field` with key and value swapped. No deadline is 0.
#[derive(Clone, Debug, Default)]
pub(super) struct FieldDeadlines {
    by_field: BTreeMap<Arc<[u8]>, Millis>,
    order: BTreeSet<(Millis, Arc<[u8]>)>,
    /// The sum of the lengths of the fields.
    payload: usize,
    /// The sum of the sizes of their allocations.
    payload_footprint: usize,
}

impl FieldDeadlines {
    pub fn len(&self) -> usize {
        self.order.len()
    }

    pub fn bytes(&self) -> usize {
        self.payload + self.len() * DEADLINE_OVERHEAD_BYTES
    }

    #[inline]
    pub fn footprint(&self) -> usize {
        self.payload_footprint + 2 * tree_footprint(self.len(), ITEM_BYTES)
    }

    pub fn of(&self, field: &[u8]) -> Option<Millis> {
        self.by_field.get(field).copied()
    }

    #[inline]
    pub fn first(&self) -> Option<Millis> {
        self.order.first().map(|(at_ms, _)| *at_ms)
    }

    pub fn last(&self) -> Option<Millis> {
        self.order.last().map(|(at_ms, _)| *at_ms)
    }

    /// By deadline, then by field.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Millis)> {
        self.order.iter().map(|(at_ms, field)| (&**field, *at_ms))
    }

    pub fn set(&mut self, field: &[u8], at_ms: Millis) {
        self.clear(field);
        let field: Arc<[u8]> = field.into();
        self.payload += field.len();
        self.payload_footprint += shared_footprint(field.len());
        self.by_field.insert(Arc::clone(&field), at_ms);
        self.order.insert((at_ms, field));
    }

    /// Returns whether the field had a deadline.
    pub fn clear(&mut self, field: &[u8]) -> bool {
        let Some((field, at_ms)) = self.by_field.remove_entry(field) else { return false };
        self.payload -= field.len();
        self.payload_footprint -= shared_footprint(field.len());
        self.order.remove(&(at_ms, field));
        release_nodes(self.by_field.len(), &mut self.by_field);
        release_nodes(self.order.len(), &mut self.order);
        true
    }

    /// The first field, if its deadline has passed.
    pub fn first_due(&self, clock_ms: Millis) -> Option<Arc<[u8]>> {
        let (at_ms, field) = self.order.first()?;
        (*at_ms <= clock_ms).then(|| Arc::clone(field))
    }

    /// The number of fields whose deadline has passed.
    pub fn due_len(&self, clock_ms: Millis) -> usize {
        self.order.iter().take_while(|(at_ms, _)| *at_ms <= clock_ms).count()
    }

    /// Rebuilds the trees if any of their blocks should move, unless they are too large.
    pub fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        let bytes = self.footprint();
        if bytes > RELOCATED_BYTES_MAX {
            return;
        }
        let mut items = self.by_field.keys().zip(&self.order);
        let moves = items.any(|(field, item)| {
            defrag.should_move(field, bytes)
                || defrag.should_move(item, bytes)
                || defrag.should_move(field.as_ptr(), bytes)
        });
        if moves {
            let mut moved = Self::default();
            self.iter().for_each(|(field, at_ms)| moved.set(field, at_ms));
            defrag.spend(self.len());
            *self = moved;
        }
    }
}
