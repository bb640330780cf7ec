//! An ordered map that a snapshot can share: B-trees of bounded size, each for a range of keys.
//!
//! It takes about as much memory as one `BTreeMap`, so [`tree_footprint`] applies. A set is a map
//! whose values are `()`.

use std::borrow::Borrow;
use std::collections::{BTreeMap, VecDeque, btree_map, vec_deque};
use std::hash::{Hash, Hasher};
use std::ops::{Bound, Index, RangeBounds};
use std::{fmt, mem};

use super::capacity::{Lean, release_nodes, tree_footprint};
use super::chunk::{Chunk, HeapBytes, Sharing};
use crate::engine::base::defrag::Defrag;

/// A copy of a part takes about 10 µs, and its root node adds about 2 % to its size.
const PART_LEN_MAX: usize = 512;

/// Adjacent parts with at most this many items in total are merged.
const MERGED_LEN_MAX: usize = PART_LEN_MAX / 2;

#[derive(Clone)]
pub(crate) struct ChunkedMap<K, V>(Form<K, V>);

#[derive(Clone)]
enum Form<K, V> {
    One(Chunk<BTreeMap<K, V>>),
    /// Invariant: at least two parts, none empty, with `len` items in total.
    Many {
        parts: Box<Parts<K, V>>,
        len: usize,
    },
}

type Parts<K, V> = VecDeque<Part<K, V>>;

#[derive(Clone)]
struct Part<K, V> {
    /// The lowest key in `tree`.
    first: K,
    tree: Chunk<BTreeMap<K, V>>,
}

/// The heap bytes of a part whose items own nothing.
pub(crate) fn node_bytes<K, V>(tree: &BTreeMap<K, V>) -> usize {
    tree_footprint(tree.len(), size_of::<(K, V)>())
}

/// The index of the part to which `key` belongs.
#[inline]
fn part_of<K: Borrow<Q>, V, Q: Ord + ?Sized>(parts: &Parts<K, V>, key: &Q) -> usize {
    parts.partition_point(|part| part.first.borrow() <= key).saturating_sub(1)
}

impl<K: Ord + Clone, V: Clone> Part<K, V> {
    fn of(tree: BTreeMap<K, V>) -> Self {
        let first = tree.keys().next().expect("invariant: no part is empty").clone();
        Self { first, tree: Chunk::new(tree) }
    }

    #[cold]
    fn upper_half(tree: &mut BTreeMap<K, V>) -> Self {
        let middle = tree.keys().nth(tree.len() / 2).expect("invariant: it is full").clone();
        Self::of(tree.split_off(&middle))
    }
}

impl<K, V> ChunkedMap<K, V> {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        match &self.0 {
            Form::One(tree) => tree.len(),
            Form::Many { len, .. } => *len,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        let (front, parts) = match &self.0 {
            Form::One(tree) => (tree.iter(), vec_deque::Iter::default()),
            Form::Many { parts, .. } => (btree_map::Iter::default(), parts.iter()),
        };
        Iter { front, parts, back: btree_map::Iter::default(), left: self.len() }
    }

    pub(crate) fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + ExactSizeIterator {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn part_count(&self) -> usize {
        match &self.0 {
            Form::One(_) => 1,
            Form::Many { parts, .. } => parts.len(),
        }
    }

    #[inline]
    fn tree(&self, index: usize) -> &BTreeMap<K, V> {
        match &self.0 {
            Form::One(tree) => tree,
            Form::Many { parts, .. } => &parts[index].tree,
        }
    }

    #[inline]
    fn chunk_mut(&mut self, index: usize) -> &mut Chunk<BTreeMap<K, V>> {
        match &mut self.0 {
            Form::One(tree) => tree,
            Form::Many { parts, .. } => &mut parts[index].tree,
        }
    }

    #[inline]
    fn index_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        match &self.0 {
            Form::One(_) => 0,
            Form::Many { parts, .. } => part_of(parts, key),
        }
    }
}

impl<K: Ord + Clone, V: Clone> ChunkedMap<K, V> {
    pub(crate) fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        self.tree(self.index_of(key)).get_key_value(key)
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.chunk_mut(self.index_of(key)).make_mut().get_mut(key)
    }

    #[inline]
    pub(crate) fn first_key_value(&self) -> Option<(&K, &V)> {
        self.tree(0).first_key_value()
    }

    pub(crate) fn last_key_value(&self) -> Option<(&K, &V)> {
        self.tree(self.part_count() - 1).last_key_value()
    }

    /// Precondition: the bounds are not reversed.
    pub(crate) fn range<R: RangeBounds<K> + Clone>(
        &self,
        range: R,
    ) -> impl Iterator<Item = (&K, &V)> {
        let index = |bound: Bound<&K>, unbounded| match bound {
            Bound::Included(key) | Bound::Excluded(key) => self.index_of(key),
            Bound::Unbounded => unbounded,
        };
        let parts = index(range.start_bound(), 0)..=index(range.end_bound(), self.part_count() - 1);
        parts.flat_map(move |index| self.tree(index).range(range.clone()))
    }

    /// Returns the key's previous value.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        match &mut self.0 {
            Form::One(tree) => {
                let tree = tree.make_mut();
                let previous = tree.insert(key, value);
                if tree.len() > PART_LEN_MAX {
                    let (len, upper) = (tree.len(), Part::upper_half(tree));
                    let parts = Box::new([Part::of(mem::take(tree)), upper].into());
                    self.0 = Form::Many { parts, len };
                }
                previous
            }
            Form::Many { parts, len } => {
                let index = part_of(parts, &key);
                let part = &mut parts[index];
                if index == 0 && key < part.first {
                    part.first = key.clone();
                }
                let tree = part.tree.make_mut();
                let previous = tree.insert(key, value);
                *len += usize::from(previous.is_none());
                if tree.len() > PART_LEN_MAX {
                    let upper = Part::upper_half(tree);
                    parts.make_room(1);
                    parts.insert(index + 1, upper);
                }
                previous
            }
        }
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.remove_entry(key).map(|(_, value)| value)
    }

    pub(crate) fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let index = self.index_of(key);
        let chunk = self.chunk_mut(index);
        if chunk.is_shared() && !chunk.contains_key(key) {
            return None;
        }
        let tree = chunk.make_mut();
        let removed = tree.remove_entry(key)?;
        release_nodes(tree.len(), tree);
        self.settle(index, &removed.0);
        Some(removed)
    }

    /// Restores the invariants after a key has been removed from a part.
    fn settle(&mut self, index: usize, removed: &K) {
        let Form::Many { parts, len } = &mut self.0 else { return };
        *len -= 1;
        let part = &mut parts[index];
        if part.first == *removed {
            match part.tree.keys().next() {
                Some(first) => part.first = first.clone(),
                None => drop(parts.remove(index)),
            }
        }
        let is_sparse =
            |at: &usize| parts[at - 1].tree.len() + parts[*at].tree.len() <= MERGED_LEN_MAX;
        if let Some(at) = (index.max(1)..parts.len().min(index + 2)).find(is_sparse) {
            let upper = parts.remove(at).expect("invariant: found above");
            parts[at - 1].tree.make_mut().extend(upper.tree.into_inner());
        }
        parts.release_spare();
        if parts.len() == 1 {
            self.0 = Form::One(mem::take(&mut parts[0].tree));
        }
    }

    /// See [`super::chunk`]. `heap_bytes` is [`node_bytes`] plus what the items own.
    pub(crate) fn share(
        &mut self,
        sharing: &mut Sharing<'_>,
        heap_bytes: HeapBytes<BTreeMap<K, V>>,
    ) -> Self {
        self.share_with(sharing, |tree, sharing| tree.share(sharing, heap_bytes))
    }

    /// Like [`ChunkedMap::share`], for values that are collections themselves. A write would copy
    /// all values of a shared part. So a part with too many `elements` in its values is copied now,
    /// and the values are shared instead.
    pub(crate) fn share_nested(
        &mut self,
        sharing: &mut Sharing<'_>,
        heap_bytes: HeapBytes<BTreeMap<K, V>>,
        elements: fn(&V) -> usize,
        share: fn(&K, &mut V, &mut Sharing<'_>) -> V,
    ) -> Self {
        self.share_with(sharing, |tree, sharing| {
            if tree.values().map(elements).sum::<usize>() <= 8 * PART_LEN_MAX {
                return tree.share(sharing, heap_bytes);
            }
            sharing.copied(node_bytes(tree));
            let items = tree.make_mut().iter_mut();
            Chunk::new(
                items.map(|(key, value)| (key.clone(), share(key, value, sharing))).collect(),
            )
        })
    }

    fn share_with(
        &mut self,
        sharing: &mut Sharing<'_>,
        share: impl Fn(&mut Chunk<BTreeMap<K, V>>, &mut Sharing<'_>) -> Chunk<BTreeMap<K, V>>,
    ) -> Self {
        match &mut self.0 {
            Form::One(tree) if tree.is_empty() => Self::default(),
            Form::One(tree) => Self(Form::One(share(tree, sharing))),
            Form::Many { parts, len } => {
                sharing.copied(parts.len() * size_of::<Part<K, V>>());
                let parts = parts.iter_mut().map(|Part { first, tree }| Part {
                    first: first.clone(),
                    tree: share(tree, sharing),
                });
                Self(Form::Many { parts: Box::new(parts.collect()), len: *len })
            }
        }
    }

    /// Relocates the nodes of one part, by cloning its items. Precondition: `index` is below
    /// [`ChunkedMap::part_count`].
    pub(crate) fn defragment_part(&mut self, index: usize, defrag: &mut Defrag<'_>) {
        let Some(tree) = self.chunk_mut(index).get_mut() else { return };
        let bytes = node_bytes(tree);
        if tree.keys().any(|key| defrag.should_move(key, bytes)) {
            *tree = tree.clone();
        }
    }
}

impl<K, V> Default for ChunkedMap<K, V> {
    fn default() -> Self {
        Self(Form::One(Chunk::default()))
    }
}

impl<K: Ord + Clone + Borrow<Q>, V: Clone, Q: Ord + ?Sized> Index<&Q> for ChunkedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("invariant: the key is present")
    }
}

/// The same as for a `BTreeMap` or `BTreeSet`, because digests must agree between releases.
impl<K: Hash, V: Hash> Hash for ChunkedMap<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len().hash(state);
        self.iter().for_each(|item| item.hash(state));
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for ChunkedMap<K, V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self.iter()).finish()
    }
}

pub(crate) struct Iter<'a, K, V> {
    front: btree_map::Iter<'a, K, V>,
    parts: vec_deque::Iter<'a, Part<K, V>>,
    back: btree_map::Iter<'a, K, V>,
    left: usize,
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        if self.front.len() == 0 {
            let Some(part) = self.parts.next() else { return self.back.next() };
            self.front = part.tree.iter();
        }
        self.front.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        if self.back.len() == 0 {
            let Some(part) = self.parts.next_back() else { return self.front.next_back() };
            self.back = part.tree.iter();
        }
        self.back.next_back()
    }
}

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}

#[cfg(test)]
mod tests;
