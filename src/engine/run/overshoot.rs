//! Keeps a log entry from growing a cache beyond its hard bound, by evicting keys on all nodes.
//!
//! An entry only makes up for its own growth. A backlog from before, as after `maxmemory` is
//! lowered, is left to the leader, which evicts by the policy and in small steps.

use super::Engine;
use crate::base::limits::FORCED_EVICTION_BYTES;
use crate::base::random::Random;
use crate::engine::handlers::context::dispatch::evict;

impl Engine {
    /// Ends a batch that [`Engine::begin_batch`] started.
    #[inline]
    pub(crate) fn end_batch(&mut self) {
        self.script_clock.entry_micros = None;
        self.current.reserved_end = 0;
        if self.replicated.keyspace.memory() > self.allowed_bytes() {
            self.evict_overshoot();
        }
    }

    /// Call after a command that started with `before` bytes of data, above the hard bound. Reads
    /// run on one node only, so nothing may happen unless the command has added data.
    #[cold]
    pub(super) fn limit_overshoot(&mut self, before: usize) {
        let tolerated = self.allowed_bytes().saturating_add(FORCED_EVICTION_BYTES);
        if self.replicated.keyspace.memory() > before.max(tolerated) {
            self.evict_overshoot();
        }
    }

    #[inline]
    fn allowed_bytes(&self) -> usize {
        self.replicated.keyspace.hard_bound().max(self.current.start_bytes)
    }

    #[cold]
    fn evict_overshoot(&mut self) {
        let goal = (self.allowed_bytes(), self.level());
        let clients = (&mut self.subscribers, &mut self.tracking);
        self.local.stats.forced_evictions +=
            evict(&mut self.replicated.keyspace, clients, goal, |_| false);
        if self.replicated.keyspace.has_ready() {
            // No blocking command uses random numbers.
            self.unblock_ready(self.replicated.keyspace.clock_ms(), &mut Random::new(0));
        }
    }
}
