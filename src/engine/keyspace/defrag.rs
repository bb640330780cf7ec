//! Sweeps the keyspace for heap blocks to relocate. See [`crate::engine::base::defrag`].

use super::{Keyspace, table};
use crate::engine::base::defrag::Defrag;

/// How far a sweep has come. It stays valid however the keyspace changes.
#[derive(Debug, Default)]
pub struct DefragCursor {
    database: usize,
    in_table: table::DefragCursor,
}

impl Keyspace {
    /// Continues a sweep until the budget is spent. At the end of the sweep, resets the cursor and
    /// returns true.
    pub fn defragment(&mut self, cursor: &mut DefragCursor, defrag: &mut Defrag<'_>) -> bool {
        while let Some(home) = self.databases.get_mut(cursor.database) {
            if !home.table.defragment(&mut cursor.in_table, defrag) {
                return false;
            }
            *cursor = DefragCursor { database: cursor.database + 1, ..DefragCursor::default() };
        }
        *cursor = DefragCursor::default();
        true
    }
}
