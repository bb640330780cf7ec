//! Chooses keys to evict when the data exceeds its bound or takes reserved memory, or when a
//! database exceeds its own limit.
//!
//! Only the leader chooses, and one of its net roles proposes the choice as a log entry. One
//! proposal is in flight at a time. Writes that outpace it are slowed by the net roles.

use std::sync::atomic::Ordering;

use super::outbox::Outbox;
use super::state_machine::StateMachine;
use crate::base::limits::EVICT_PER_ENTRY_MAX;
use crate::base::random::Random;
use crate::engine::base::settings::SettingKey;
use crate::engine::keyspace::{Shortage, Victims};
use crate::node::host::clock::{nanoseconds, unix_seconds};
use crate::node::shared::mail::Proposal;
use crate::node::shared::stats::latency::EVICTION_CYCLE;

pub(super) struct Eviction {
    victims: Victims,
    random: Random,
    is_in_flight: bool,
}

impl Eviction {
    pub(crate) fn new(seed: u64) -> Self {
        Self { victims: Victims::default(), random: Random::new(seed), is_in_flight: false }
    }

    /// The proposal was applied or aborted.
    pub(crate) fn on_proposal_ended(&mut self) {
        self.is_in_flight = false;
    }

    #[inline]
    pub(crate) fn propose_if_needed(&mut self, machine: &StateMachine, outbox: &Outbox) {
        let keyspace = &machine.engine.keyspace;
        if (keyspace.is_over_target() || keyspace.has_database_limits())
            && !machine.engine.import().is_active()
            && !self.is_in_flight
            && outbox.shared.raft.leads.load(Ordering::Acquire)
            && let Some(shortage) = keyspace.largest_shortage()
        {
            self.propose(shortage, machine, outbox);
        }
    }

    #[cold]
    fn propose(&mut self, shortage: Shortage, machine: &StateMachine, outbox: &Outbox) {
        let keyspace = &machine.engine.keyspace;
        let samples = machine.engine.settings().amount(SettingKey::MaxmemorySamples) as usize;
        let goal = (shortage, EVICT_PER_ENTRY_MAX);
        let start = nanoseconds();
        let victims = self.victims.choose_for(keyspace, samples, goal, &mut self.random);
        let nanos = nanoseconds().saturating_sub(start);
        outbox.shared.observed.note_latency(EVICTION_CYCLE, nanos, unix_seconds);
        if !victims.is_empty() {
            self.is_in_flight = true;
            outbox.nets[0].send(Proposal::Evict { index: machine.applied_index(), victims });
        }
    }
}
