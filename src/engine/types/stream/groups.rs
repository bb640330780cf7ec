//! The consumer groups of a stream, by name.
//!
//! An operation on one group must not take time proportional to the number of groups. Their total
//! size is therefore maintained incrementally, and only the open group (the one last borrowed
//! mutably) is measured on demand or has an undo log.

use std::collections::{BTreeMap, btree_map};
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::{fmt, mem};

use super::Group;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::engine::types::containers::capacity::{release_nodes, tree_footprint};
use crate::engine::types::containers::chunk::Sharing;
use crate::engine::types::containers::undo_log::UndoLog;

/// The footprint of a name and its group in a tree node. It is the same in all releases.
const ITEM_BYTES: usize = 152;

/// In a stream with large groups, only this many are relocated, which bounds one step.
const RELOCATED_GROUPS_MAX: usize = 32;

#[derive(Clone, Default)]
pub(crate) struct Groups {
    by_name: BTreeMap<SmallBytes, Group>,
    /// The group that [`Groups::get_mut`] returned last. Invariant: it exists.
    open: Option<SmallBytes>,
    /// The accounted size of all names, and of all groups except the open one.
    closed_bytes: usize,
    /// The footprint of the same.
    closed_footprint: usize,
    undo_log: UndoLog<Self>,
}

impl Groups {
    /// The accounted size, which is the same on every node.
    pub(crate) fn bytes(&self) -> usize {
        self.closed_bytes + self.open.as_ref().map_or(0, |name| self.by_name[name].bytes())
    }

    /// The heap bytes, which depend only on the content.
    pub(super) fn footprint(&self) -> usize {
        let open = self.open.as_ref().map_or(0, |name| self.by_name[name].footprint());
        let tree = tree_footprint(self.by_name.len(), ITEM_BYTES);
        tree + self.closed_footprint + open
    }

    /// Rebuilds all groups if any of their blocks should move.
    pub(super) fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        let bytes = self.footprint();
        let moves = self.by_name.iter().any(|(name, group)| {
            defrag.should_move(name, bytes)
                || name.heap_bytes() > 0 && defrag.should_move(name.as_ptr(), bytes)
                || group.blocks().any(|block| defrag.should_move(block, bytes))
        });
        if moves {
            let mut moved = Self::default();
            for (name, group) in &self.by_name {
                defrag.spend(group.pending_len());
                moved.insert(name.clone(), group.rebuilt());
            }
            *self = moved;
        }
    }

    /// Relocates one part of each group's pending entries. Returns whether any has such a part.
    pub(super) fn defragment_part(&mut self, index: usize, defrag: &mut Defrag<'_>) -> bool {
        let groups = self.by_name.values_mut().take(RELOCATED_GROUPS_MAX);
        groups.fold(false, |exists, group| group.defragment_part(index, defrag) | exists)
    }

    /// The size of the tree and the names, which [`Groups::share`] copies.
    pub(super) fn directory_bytes(&self) -> usize {
        let names = self.by_name.keys().map(|name| allocated(name.heap_bytes()));
        tree_footprint(self.by_name.len(), ITEM_BYTES) + names.sum::<usize>()
    }

    pub(super) fn share(&mut self, sharing: &mut Sharing<'_>) -> Self {
        sharing.copied(self.directory_bytes());
        let mut shared = Self::default();
        for (name, group) in &mut self.by_name {
            shared.insert(name.clone(), group.share(sharing));
        }
        shared
    }

    pub(crate) fn get_mut(&mut self, name: &[u8]) -> Option<&mut Group> {
        if self.open.as_deref() == Some(name) {
            return self.by_name.get_mut(name);
        }
        self.close();
        let group = self.by_name.get_mut(name)?;
        self.open = Some(name.into());
        self.closed_bytes -= group.bytes();
        self.closed_footprint -= group.footprint();
        if self.undo_log.is_on() {
            group.undo_log = UndoLog::on();
        }
        Some(group)
    }

    /// Adds a group. Returns false, and changes nothing, if the name is taken.
    pub(crate) fn insert(&mut self, name: SmallBytes, group: Group) -> bool {
        if self.by_name.contains_key(&name) {
            return false;
        }
        self.closed_bytes += name.len() + group.bytes();
        self.closed_footprint += allocated(name.heap_bytes()) + group.footprint();
        self.by_name.insert(name.clone(), group);
        self.undo_log.note(name.len(), move |groups| _ = groups.remove(&name));
        true
    }

    /// Returns whether there was such a group.
    pub(crate) fn remove(&mut self, name: &[u8]) -> bool {
        let Some((name, group)) = self.take(name) else { return false };
        self.undo_log.note(name.len() + group.bytes(), |groups| _ = groups.insert(name, group));
        true
    }

    /// Takes out the group with the highest name. This cannot be undone.
    pub(in crate::engine) fn pop_last(&mut self) -> Option<(SmallBytes, Group)> {
        let name = self.by_name.last_key_value()?.0.clone();
        self.take(&name)
    }

    fn take(&mut self, name: &[u8]) -> Option<(SmallBytes, Group)> {
        self.close();
        let (name, group) = self.by_name.remove_entry(name)?;
        self.closed_bytes -= name.len() + group.bytes();
        self.closed_footprint -= allocated(name.heap_bytes()) + group.footprint();
        release_nodes(self.by_name.len(), &mut self.by_name);
        Some((name, group))
    }

    pub(super) fn begin_undo_log(&mut self) {
        self.close();
        self.undo_log = UndoLog::on();
    }

    pub(super) fn end_undo_log(&mut self) -> UndoLog<Self> {
        self.close();
        mem::take(&mut self.undo_log)
    }

    fn close(&mut self) {
        let Some(name) = self.open.take() else { return };
        let group = self.by_name.get_mut(&name).expect("invariant: the open group exists");
        self.closed_bytes += group.bytes();
        self.closed_footprint += group.footprint();
        self.undo_log.adopt(&mut group.undo_log, move |groups| groups.get_mut(&name));
    }
}

impl Deref for Groups {
    type Target = BTreeMap<SmallBytes, Group>;

    fn deref(&self) -> &Self::Target {
        &self.by_name
    }
}

impl<'a> IntoIterator for &'a Groups {
    type Item = (&'a SmallBytes, &'a Group);
    type IntoIter = btree_map::Iter<'a, SmallBytes, Group>;

    fn into_iter(self) -> Self::IntoIter {
        self.by_name.iter()
    }
}

/// Which group is open is not part of the state.
impl Hash for Groups {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.by_name.hash(state);
    }
}

impl fmt::Debug for Groups {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.by_name.fmt(formatter)
    }
}
