//! The safety properties, and the outside observer's knowledge that they need.

use mayfly::shard::{Phase, Stage};

use crate::machine::{Machine, Mask, mask_of, slots_in};
use crate::world::{Life, NAMES, Name, World, name_of};

/// What has really happened to a slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub struct Truth {
    /// The last acknowledged write.
    pub version: u16,
    /// The shard that served the slot last.
    server: Option<Name>,
    /// The shard to which it has handed the slot over since.
    heir: Option<Name>,
    /// One of the two has been lost since that write, or was recovered without it.
    is_lost: bool,
    /// One of the two was recovered with it. It may have forgotten that the slot is its own, so it
    /// depends on the other shards until it serves again.
    is_at_risk: bool,
}

impl World {
    pub fn require(&mut self, holds: bool, property: &'static str) {
        if !holds {
            self.broken.get_or_insert(property);
        }
    }

    pub fn write(&mut self, at: usize, slot: usize) {
        let truth = &mut self.truth[slot];
        (truth.version, truth.is_lost) = (truth.version + 1, false);
        self.lives[at].keys[slot] = truth.version;
    }

    /// Notes that a shard has lost its state, except for the latest keys of the slots `kept`.
    pub fn excuse(&mut self, name: Name, kept: Mask) {
        self.has_lost = true;
        for (slot, truth) in self.truth.iter_mut().enumerate() {
            truth.is_lost |= truth.is_at_risk;
            if [truth.server, truth.heir].contains(&Some(name)) {
                truth.is_at_risk = true;
                truth.is_lost |= kept & (1 << slot) == 0;
            }
        }
    }

    /// Checks the properties after the state of the cluster `at` has changed from `old`.
    pub fn observe(&mut self, at: usize, old: &Machine) {
        self.abandon_outranked();
        let Life { name, machine, keys, is_zombie, .. } = self.lives[at].clone();
        self.require(machine.shard.is_valid(), "every state is valid");
        if is_zombie {
            return;
        }
        self.note_handover(old, &machine);
        let others = self.current().filter(|(other, _)| *other != at);
        let elsewhere = others.fold(0, |mask, (_, life)| mask | life.machine.served);
        self.require(machine.served & elsewhere == 0, "no slot is served by two shards");
        for slot in slots_in(machine.served) {
            let truth = &mut self.truth[slot];
            (truth.server, truth.heir, truth.is_at_risk) = (Some(name), None, false);
            let is_latest = truth.is_lost || keys[slot] == truth.version;
            self.require(is_latest, "a served slot has the last acknowledged write");
        }
        for slot in slots_in(machine.garbage & !old.garbage) {
            let Truth { version, is_lost, .. } = self.truth[slot];
            let keeps = |it: &Life| it.keys[slot] == version && it.machine.garbage >> slot & 1 == 0;
            let is_kept = is_lost || version == 0 || self.current().any(|(_, life)| keeps(life));
            self.require(is_kept, "the owner's keys are not deleted");
        }
        let mut foreign = slots_in(!(machine.served | machine.held | machine.hidden));
        let is_tidy = !machine.shard.view().has_joined || foreign.all(|slot| keys[slot] == 0);
        self.require(is_tidy, "the keys of other shards' slots are hidden");
    }

    fn note_handover(&mut self, old: &Machine, new: &Machine) {
        let Some(id) = old.shard.sending().map(|job| job.id) else { return };
        let mut jobs = new.shard.outgoing().iter();
        let Some(job) = jobs.find(|it| it.id == id && it.stage == Stage::HandedOver) else {
            return;
        };
        let is_alive = self.current().any(|(_, it)| it.machine.cluster == job.incarnation.cluster);
        for slot in slots_in(mask_of(&job.slots)) {
            self.truth[slot].heir = Some(name_of(&job.target));
            self.truth[slot].is_lost |= !is_alive;
        }
    }

    /// If a clock went back, a late message can reveal a dead incarnation with a higher number than
    /// the running one. The running one is then a zombie, and must be started again.
    fn abandon_outranked(&mut self) {
        for at in 0..self.lives.len() {
            let Life { name, machine, is_zombie, .. } = &self.lives[at];
            if *is_zombie || matches!(machine.shard.phase(), Phase::Joining(_)) {
                continue;
            }
            let own = machine.own().incarnation;
            let mut known =
                self.current().filter_map(|(_, it)| it.machine.shard.view().shard(NAMES[*name]));
            let is_superseded = *machine.shard.phase() == Phase::Superseded;
            if known.any(|record| record.incarnation > own) || is_superseded {
                drop(known);
                let is_expected = self.has_bad_clock && *name == 0;
                self.require(is_expected, "the latest incarnation is not superseded");
                self.abandon(at);
            }
        }
    }
}
