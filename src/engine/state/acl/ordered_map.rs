//! An insertion-ordered map, for a user's patterns, rules and passwords.
//!
//! A user can have as many of these as fit in a request, so lookup, insertion and removal must not
//! take linear time.

use std::collections::BTreeMap;

use crate::engine::base::heap::allocated;

#[derive(Clone, Debug)]
pub(crate) struct OrderedMap<T> {
    /// Maps each key to its insertion rank and its value.
    entries: BTreeMap<Vec<u8>, (u64, T)>,
    next_place: u64,
}

impl<T> Default for OrderedMap<T> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), next_place: 0 }
    }
}

impl<T> OrderedMap<T> {
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// The heap bytes: the first B-tree node, and each entry in a half-full node.
    pub(crate) fn footprint(&self) -> usize {
        let entries: usize = self.entries.keys().map(|key| 80 + allocated(key.len())).sum();
        if entries == 0 { 0 } else { 432 + entries }
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.entries.contains_key(key)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&T> {
        self.entries.get(key).map(|(_, value)| value)
    }

    /// Returns the value for `key`, first appending it with the value `fresh` if it is missing.
    pub(crate) fn get_or_add(&mut self, key: &[u8], fresh: T) -> &mut T {
        if !self.contains(key) {
            self.entries.insert(key.to_vec(), (self.next_place, fresh));
            self.next_place += 1;
        }
        let (_, value) = self.entries.get_mut(key).expect("invariant: it was there or was added");
        value
    }

    /// Removes a key and returns whether it was present.
    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        self.entries.remove(key).is_some()
    }

    /// Removes all keys with the prefix `start`.
    pub(crate) fn remove_beginning_with(&mut self, start: &[u8]) {
        while let Some((key, _)) = self.entries.range(start.to_vec()..).next()
            && key.starts_with(start)
        {
            let key = key.clone();
            self.entries.remove(&key);
        }
    }

    /// All entries, in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &T)> {
        self.entries.iter().map(|(key, (_, value))| (key.as_slice(), value))
    }

    /// All entries, in insertion order.
    pub(crate) fn in_order(&self) -> impl Iterator<Item = (&[u8], &T)> {
        let mut entries: Vec<_> = self.entries.iter().collect();
        entries.sort_by_key(|(_, (place, _))| *place);
        entries.into_iter().map(|(key, (_, value))| (key.as_slice(), value))
    }
}

/// Only the relative order matters, not the ranks themselves.
impl<T: PartialEq> PartialEq for OrderedMap<T> {
    fn eq(&self, other: &Self) -> bool {
        self.entries.len() == other.entries.len() && self.in_order().eq(other.in_order())
    }
}

impl<T: Eq> Eq for OrderedMap<T> {}
