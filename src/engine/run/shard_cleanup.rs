//! Deletes the keys of the slots that the shard no longer owns, in steps of a fixed size.
//!
//! Each step is an entry of its own. The leader appends the next one only after it has applied the
//! previous one and paused, so slow nodes delete more slowly instead of falling behind.

use crate::base::limits::SLOT_DELETION_WORK;
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::Reply;
use crate::engine::state::sharding::{Deleted, Deletion};

impl Engine {
    /// Call once per entry. Any entry ends a deletion if no key is left, but only a step deletes.
    #[inline]
    pub fn delete_garbage(&mut self, is_step: bool) {
        if self.sharding.has_garbage() {
            self.delete_some(is_step);
        }
    }

    #[cold]
    fn delete_some(&mut self, is_step: bool) {
        let (garbage, now_ms) = (self.sharding.slots.garbage.clone(), self.keyspace.clock_ms());
        let next_database = |engine: &Self| {
            engine.keyspace.numbers().find(|it| engine.keyspace.counts_in(*it, &garbage).keys > 0)
        };
        if is_step && let Some(database) = next_database(self) {
            let (len, Deletion { cursor, deleted_keys }) =
                (self.keyspace.len(database), self.sharding.deletion);
            let cursor = self.keyspace.delete_slots(database, &garbage, cursor, SLOT_DELETION_WORK);
            let deleted_keys =
                deleted_keys.saturating_add((len - self.keyspace.len(database)) as u64);
            self.sharding.deletion = Deletion { cursor, deleted_keys };
            // This drops the records of deleted locks.
            self.follow_own_changes();
        }
        if next_database(self).is_some() {
            return;
        }
        let keys = std::mem::take(&mut self.sharding.deletion).deleted_keys;
        self.context(&mut Reply::default(), now_ms, &mut Random::new(0))
            .change_shard(|state| state.iter_mut().for_each(|shard| shard.note_deleted(&garbage)));
        self.sharding.news.deleted = (keys > 0).then_some(Deleted { slots: garbage, keys });
    }
}
