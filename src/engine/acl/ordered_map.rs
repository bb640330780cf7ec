//! Words in the order in which they were given: the patterns, rules and passwords of a user.
//!
//! A user can have as many as fit into a request, so to find, add or remove one must not take a
//! look at all.

use std::collections::BTreeMap;

/// Distinct words, each with a note.
#[derive(Clone, Debug)]
pub struct OrderedMap<T> {
    /// For each word its place in the order, and the note.
    entries: BTreeMap<Vec<u8>, (u64, T)>,
    next_place: u64,
}

impl<T> Default for OrderedMap<T> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), next_place: 0 }
    }
}

impl<T> OrderedMap<T> {
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.entries.contains_key(key)
    }

    pub fn get(&self, key: &[u8]) -> Option<&T> {
        self.entries.get(key).map(|(_, value)| value)
    }

    /// The note of a word, which is added at the end with `fresh` if it is new.
    pub fn get_or_add(&mut self, key: &[u8], fresh: T) -> &mut T {
        if !self.contains(key) {
            self.entries.insert(key.to_vec(), (self.next_place, fresh));
            self.next_place += 1;
        }
        let (_, value) = self.entries.get_mut(key).expect("invariant: it was there or was added");
        value
    }

    /// Removes a word; returns whether it was there.
    pub fn remove(&mut self, key: &[u8]) -> bool {
        self.entries.remove(key).is_some()
    }

    /// Removes all words that begin with `start`.
    pub fn remove_beginning_with(&mut self, start: &[u8]) {
        while let Some((key, _)) = self.entries.range(start.to_vec()..).next()
            && key.starts_with(start)
        {
            let key = key.clone();
            self.entries.remove(&key);
        }
    }

    /// All words, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &T)> {
        self.entries.iter().map(|(key, (_, value))| (key.as_slice(), value))
    }

    /// All words in the order in which they were given.
    pub fn in_order(&self) -> impl Iterator<Item = (&[u8], &T)> {
        let mut entries: Vec<_> = self.entries.iter().collect();
        entries.sort_unstable_by_key(|(_, (place, _))| *place);
        entries.into_iter().map(|(key, (_, value))| (key.as_slice(), value))
    }
}

/// The places themselves do not matter, only the order.
impl<T: PartialEq> PartialEq for OrderedMap<T> {
    fn eq(&self, other: &Self) -> bool {
        self.entries.len() == other.entries.len() && self.in_order().eq(other.in_order())
    }
}

impl<T: Eq> Eq for OrderedMap<T> {}
