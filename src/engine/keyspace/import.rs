//! Controls whether expired keys are removed. During an import, the source server decides when keys
//! expire: a key that has expired here may have had its TTL extended there, with the update still
//! in flight.

use super::Keyspace;
use super::memory::TtlBounds;
use crate::numbers::Millis;

/// The clock and the client-facing limits, saved while an import unit runs.
pub struct ForClients {
    clock_ms: Millis,
    ttl: TtlBounds,
    is_read_only: bool,
}

impl Keyspace {
    /// Whether expired keys are removed on time. Only tests turn this off.
    pub fn has_active_expire(&self) -> bool {
        !self.keeps_expired
    }

    /// This flag is part of the replicated state.
    pub fn set_active_expire(&mut self, is_active: bool) {
        self.keeps_expired = !is_active;
    }

    /// During an import, expired keys are hidden from reads but removed only when the source
    /// deletes them.
    pub fn set_importing(&mut self, imports: bool) {
        self.imports = imports;
    }

    /// Starts an import unit. Until it ends, nothing expires, TTL limits do not apply, and all
    /// commands may write.
    pub fn begin_unit(&mut self) -> ForClients {
        let is_read_only = self.is_read_only();
        self.set_read_only(false);
        ForClients {
            clock_ms: std::mem::take(&mut self.clock_ms),
            ttl: self.set_ttl_bounds(TtlBounds::default()),
            is_read_only,
        }
    }

    pub fn end_unit(&mut self, for_clients: ForClients) {
        self.clock_ms = for_clients.clock_ms;
        self.set_ttl_bounds(for_clients.ttl);
        self.set_read_only(for_clients.is_read_only);
    }
}
