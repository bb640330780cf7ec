//! Read leases. The lease clocks differ in rate by the full 10%. They are unrelated to the clocks
//! of the timeouts, so an election can happen at any moment of a lease.

use mayfly::raft::Config;
use mayfly::raft::types::{Millis, Stream};

use super::{T, World};

pub(super) const CHANNEL: Stream = 9;

impl World {
    /// Occasionally lets real time pass, or changes the settings of `at`.
    pub(super) fn disturb_leases(&mut self, at: usize) {
        if self.rng.once_in(self.style.lease) {
            self.real_ms += [1, 2, 5, 13][self.rng.below(4) as usize];
        }
        if self.rng.once_in(30) {
            let is_wanted = !self.rng.once_in(5);
            self.processes[at].raft.want_lease(is_wanted);
        }
        if self.rng.once_in(150) {
            let election_timeout_ms = if self.rng.once_in(2) { T } else { T / 4 };
            let config = Config { election_timeout_ms, ..self.config() };
            self.processes[at].raft.set_config(config);
        }
    }

    fn lease_clock_ms(&self, at: usize) -> Millis {
        let rate_percent = if at.is_multiple_of(2) { 110 } else { 100 };
        self.real_ms * rate_percent / 100 + 1_000 * at as Millis
    }

    pub(super) fn advance_leases(&mut self, at: usize) {
        if self.style.lease == 0 {
            return;
        }
        let clock_ms = self.lease_clock_ms(at);
        let raft = &mut self.processes[at].raft;
        // In some runs, only the leader asks at first.
        if self.style.apply % 2 == 1 && self.real_ms < T {
            raft.want_lease(raft.is_leader());
        }
        if let Some(lease) = raft.advance_leases(clock_ms) {
            self.laws.on_lease(raft, lease);
        }
    }

    /// Checks the lease that each member would have if a read arrived now.
    pub(super) fn check_leases(&mut self) {
        for at in 0..self.processes.len() {
            if !self.processes[at].raft.wants_lease() {
                continue;
            }
            let mut raft = self.processes[at].raft.clone();
            if let Some(lease) = raft.advance_leases(self.lease_clock_ms(at)) {
                self.laws.on_lease(&raft, lease);
            }
        }
    }
}
