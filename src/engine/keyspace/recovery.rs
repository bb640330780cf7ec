//! Makes the keyspace consistent again after a panic in the middle of a change.

use super::Keyspace;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::types::value::ValueRef;

impl Keyspace {
    /// Rebuilds the index of field deadlines if the open key is a hash or set. That index is
    /// updated after a change, so an interrupted change leaves it stale.
    pub(in crate::engine) fn relist_open_key(&mut self) {
        let Some((database, position)) = self.account.open_position() else { return };
        let home = &mut self.databases[usize::from(database)];
        if !matches!(home.table.at(position).value, ValueRef::Hash(_) | ValueRef::Set(_)) {
            return;
        }
        home.field_deadlines.clear();
        for entry in home.table.iter().filter(|entry| entry.value.field_deadline() != 0) {
            home.field_deadlines
                .insert((entry.value.field_deadline(), self.hasher.hash(entry.key)));
        }
        self.find_fields_due();
    }

    /// Removes the key that the running command has opened for writing, and returns its name.
    pub(in crate::engine) fn remove_open_key(&mut self) -> Option<SmallBytes> {
        let (database, position) = self.account.open_position()?;
        let key = SmallBytes::new(self.databases[usize::from(database)].table.key(position));
        self.remove_at(database, self.hash(&key), position);
        Some(key)
    }
}
