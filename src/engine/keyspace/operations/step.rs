//! Moves the TTLs along with a step of the cluster clock, so that they keep their length.
//!
//! This takes time linear in the number of deadlines. In return, no request converts a time.

use std::mem;

use super::memory::Scope;
use crate::engine::base::skew::Skew;
use crate::engine::base::steps::Direction;
use crate::engine::keyspace::{Change, Keyspace};
use crate::engine::types::value::Value;
use crate::numbers::Millis;

impl Keyspace {
    /// Steps the clock, and returns by how much. No key gets a new version, and no client is told.
    pub(in crate::engine) fn step_clock(&mut self, direction: Direction, total_ms: Millis) -> Skew {
        self.settle();
        let log_ms = self.log_clock_ms();
        let step = self.steps.add(direction, total_ms, log_ms);
        self.clock_ms = self.steps.cluster_time(log_ms);
        self.entry_clock_ms = self.clock_ms;
        let (journal, mut has_moved) = (self.journal.take(), false);
        for database in self.databases.numbers() {
            self.preserve_ttls(database);
            has_moved |= self.databases[database].table.follow_step(step);
            has_moved |= self.move_field_ttls(database, step);
        }
        self.databases.find_fields_due();
        self.journal = journal;
        // Redis replicas have the old times.
        if has_moved && let Some(effects) = self.effects() {
            effects.lose();
        }
        step
    }

    /// Lets a running snapshot keep the keys whose deadlines are about to move.
    fn preserve_ttls(&mut self, database: u8) {
        let mut start = Some(0);
        while let Some(hash) = start
            && self.snapshot_iter.is_some()
            && !self.is_walk_aborted()
        {
            let hashes;
            (hashes, start) = self.databases[database].table.ttls_of_segment(&self.hasher, hash);
            hashes.into_iter().for_each(|hash| self.before_unversioned_change(database, hash));
        }
    }

    fn move_field_ttls(&mut self, database: u8, step: Skew) -> bool {
        let mut has_moved = false;
        // Keys whose hashes collide have several items, but must be visited once.
        let mut done = Vec::new();
        for (_, hash) in mem::take(&mut self.databases[database].field_deadlines) {
            let table = &self.databases[database].table;
            let is_it = |at: &_| {
                table.value(*at).field_deadline() != 0 && self.hash(table.key(*at)) == hash
            };
            let positions: Vec<_> = table.positions_of(hash).filter(is_it).collect();
            if done.contains(&hash) {
                continue;
            }
            done.extend((positions.len() > 1).then_some(hash));
            self.before_unversioned_change(database, hash);
            for position in positions {
                self.open(database, position, Change::Deadline, Scope::Entry);
                let home = &mut self.databases[database];
                let fields = home.table.object_mut(position).and_then(Value::expiring_fields_mut);
                let fields = fields.expect("invariant: it has a field deadline");
                has_moved |= fields.follow_step(step);
                home.field_deadlines.insert((fields.first_deadline(), hash));
                self.settle();
            }
        }
        has_moved
    }
}
