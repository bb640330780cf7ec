//! Removes expired keys, in order of deadline, database and hash, which is the same on every node.

use super::{Database, Keyspace, fields};
use crate::engine::base::event::EventClasses;
use crate::numbers::Millis;

impl Keyspace {
    /// Removes expired keys in deadline order, then expired fields, up to about `limit` in total.
    /// Returns the number removed.
    pub fn expire_due(&mut self, limit: usize) -> usize {
        self.count_incoming();
        if self.keeps_expired | self.imports {
            return 0;
        }
        if self.expiry_limit_ms() < self.clock_ms {
            return self.expire_up_to_limit(limit);
        }
        let (mut removed, mut hashes) = (0, Vec::new());
        while removed < limit
            && let Some((deadline_ms, database)) = self.earliest()
            && deadline_ms <= self.clock_ms
        {
            self.databases[usize::from(database)].table.first_to_expire(&self.hasher, &mut hashes);
            for hash in &hashes {
                if removed < limit {
                    removed += self.expire_keys(database, deadline_ms, *hash);
                }
            }
        }
        self.expired += removed as u64;
        removed += self.expire_fields_due(limit.saturating_sub(removed));
        self.settle();
        removed
    }

    #[cold]
    fn expire_up_to_limit(&mut self, limit: usize) -> usize {
        let clock_ms = self.clock_ms;
        self.clock_ms = self.expiry_limit_ms();
        let removed = self.expire_due(limit);
        self.clock_ms = clock_ms;
        removed
    }

    /// When the next key or field expires, ignoring those that have expired but are being kept.
    pub fn next_deadline(&self) -> Option<Millis> {
        if self.keeps_expired | self.imports {
            return self.next_hidden();
        }
        let key = self.earliest().map_or(fields::NEVER, |(deadline_ms, ..)| deadline_ms);
        match key.min(self.fields_due_ms) {
            next if next > self.expiry_limit_ms() && next <= self.clock_ms => {
                let pause_end = self.expiry_pause_end_ms().filter(|it| *it != fields::NEVER);
                self.next_hidden().into_iter().chain(pause_end).min()
            }
            next => Some(next).filter(|next| *next != fields::NEVER),
        }
    }

    /// Whether a live key, or one of its fields, has expired by the time `at_ms`.
    pub fn expires_by(&self, database: u8, key: &[u8], at_ms: Millis) -> bool {
        let entry = self.has_database(database).then(|| self.peek(database, key)).flatten();
        let deadlines = entry.map_or([0; 2], |it| [it.deadline_ms, it.value.field_deadline()]);
        deadlines.iter().any(|deadline_ms| (1..=at_ms).contains(deadline_ms))
    }

    /// While expired keys are kept, the time at which the next key or field becomes hidden from
    /// reads. The log clock must advance for that too.
    #[cold]
    fn next_hidden(&self) -> Option<Millis> {
        let next = |database: &Database| database.table.next_deadline_after(self.clock_ms);
        let keys = self.databases.iter().filter_map(next);
        let is_ahead = |ms: &Millis| *ms != fields::NEVER && *ms > self.clock_ms;
        keys.chain(Some(self.fields_due_ms).filter(is_ahead)).min()
    }

    fn earliest(&self) -> Option<(Millis, u8)> {
        let first = |number| self.databases[usize::from(number)].table.first_deadline();
        self.numbers().filter_map(|database| Some((first(database)?, database))).min()
    }

    /// Removes the keys with this deadline and hash. There is only one, unless hashes collide.
    fn expire_keys(&mut self, database: u8, deadline_ms: Millis, hash: u64) -> usize {
        let mut removed = 0;
        loop {
            let table = &self.databases[usize::from(database)].table;
            let found = table.positions_of(hash).find(|position| {
                table.deadline(*position) == deadline_ms && self.hash(table.key(*position)) == hash
            });
            let Some(position) = found else { break };
            self.notify(EventClasses::EXPIRED, "expired", database, table.key(position));
            self.remove_at(database, hash, position);
            removed += 1;
        }
        assert!(removed > 0, "a deadline without its key");
        removed
    }

    /// Removes a key if it has expired, so that commands that do not look at values do not count
    /// it. Does nothing while active expiry is off.
    pub fn drop_due(&mut self, database: u8, key: &[u8]) {
        if self.has_active_expire() {
            let hash = self.hash(key);
            self.live_position(database, hash, key);
        }
    }
}
