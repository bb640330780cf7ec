//! Removes expired keys, in order of deadline, database and hash, which is the same on every node.
//!
//! During an import, the source server decides when keys expire: a key that has expired here may
//! have had its TTL extended there, with the update still in flight.

use super::memory::TtlBounds;
use crate::engine::base::event::EventClasses;
use crate::engine::keyspace::Keyspace;
use crate::engine::keyspace::databases::NEVER;
use crate::numbers::Millis;

/// The clock and the client-facing limits, saved while an import unit runs.
pub(crate) struct ForClients {
    clock_ms: Millis,
    ttl: TtlBounds,
    is_read_only: bool,
}

impl Keyspace {
    /// Removes expired keys in deadline order, then expired fields, up to about `limit` in total.
    /// Returns the number removed.
    pub(crate) fn expire_due(&mut self, limit: usize) -> usize {
        self.count_incoming();
        if self.keeps_expired | self.imports {
            return 0;
        }
        if self.expiry_limit_ms() < self.clock_ms {
            return self.expire_up_to_limit(limit);
        }
        let (mut removed, mut hashes) = (0, Vec::new());
        while removed < limit
            && let Some((deadline_ms, database)) = self.databases.earliest()
            && deadline_ms <= self.clock_ms
        {
            self.databases[database].table.first_to_expire(&self.hasher, &mut hashes);
            for hash in &hashes {
                if removed < limit {
                    removed += self.expire_keys(database, deadline_ms, *hash);
                }
            }
        }
        self.counters.expired += removed as u64;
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
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        if self.keeps_expired | self.imports {
            return self.databases.next_hidden(self.clock_ms);
        }
        let key = self.databases.earliest().map_or(NEVER, |(deadline_ms, ..)| deadline_ms);
        match key.min(self.databases.fields_due_ms) {
            next if next > self.expiry_limit_ms() && next <= self.clock_ms => {
                let pause_end = self.expiry_pause_end_ms().filter(|it| *it != NEVER);
                self.databases.next_hidden(self.clock_ms).into_iter().chain(pause_end).min()
            }
            next => Some(next).filter(|next| *next != NEVER),
        }
    }

    /// Whether a live key, or one of its fields, has expired by the time `at_ms`.
    pub(crate) fn expires_by(&self, database: u8, key: &[u8], at_ms: Millis) -> bool {
        let entry = self.has_database(database).then(|| self.peek(database, key)).flatten();
        let deadlines = entry.map_or([0; 2], |it| [it.deadline_ms, it.value.field_deadline()]);
        deadlines.iter().any(|deadline_ms| (1..=at_ms).contains(deadline_ms))
    }

    /// Removes the keys with this deadline and hash. There is only one, unless hashes collide.
    fn expire_keys(&mut self, database: u8, deadline_ms: Millis, hash: u64) -> usize {
        let mut removed = 0;
        loop {
            let table = &self.databases[database].table;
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
    pub(crate) fn drop_due(&mut self, database: u8, key: &[u8]) {
        if self.has_active_expire() {
            let hash = self.hash(key);
            self.live_position(database, hash, key);
        }
    }

    /// Whether expired keys are removed on time. Only tests turn this off.
    pub(crate) fn has_active_expire(&self) -> bool {
        !self.keeps_expired
    }

    /// This flag is part of the replicated state.
    pub(crate) fn set_active_expire(&mut self, is_active: bool) {
        self.keeps_expired = !is_active;
    }

    /// During an import, expired keys are hidden from reads but removed only when the source
    /// deletes them.
    pub(crate) fn set_importing(&mut self, imports: bool) {
        self.imports = imports;
    }

    /// Starts an import unit. Until it ends, nothing expires, TTL limits do not apply, and all
    /// commands may write.
    pub(crate) fn begin_unit(&mut self) -> ForClients {
        let is_read_only = self.is_read_only();
        self.set_read_only(false);
        ForClients {
            clock_ms: std::mem::take(&mut self.clock_ms),
            ttl: self.set_ttl_bounds(TtlBounds::default()),
            is_read_only,
        }
    }

    pub(crate) fn end_unit(&mut self, for_clients: ForClients) {
        self.clock_ms = for_clients.clock_ms;
        self.set_ttl_bounds(for_clients.ttl);
        self.set_read_only(for_clients.is_read_only);
    }
}
