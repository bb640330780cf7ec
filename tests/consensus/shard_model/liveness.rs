//! The liveness property: once the faults stop, the shards settle.

use crate::actions::Action;
use crate::machine::{Mask, fingerprint};
use crate::world::{NAMES, Name, World, name_of};

/// Far more rounds of gossip than any state needs.
const ROUNDS_MAX: usize = 200;

impl World {
    /// Runs without faults until nothing changes, and checks the result. `is_known_to_settle` can
    /// cut that short: it is asked about the fingerprint of each state on the way.
    pub fn settle(&mut self, mut is_known_to_settle: impl FnMut(u64) -> bool) {
        let mut last = None;
        for _ in 0..ROUNDS_MAX {
            let now = fingerprint(&(&self.lives, &self.drivers, &self.truth, self.started));
            if last.replace(now) == Some(now) {
                let Some(name) = self.shard_to_start() else { return self.check_settled() };
                self.find(name).into_iter().for_each(|at| self.stop(at));
                self.enroll(name, false);
            } else if self.broken.is_some() || is_known_to_settle(now) {
                return;
            }
            self.run_round();
        }
        self.require(false, "the shards come to rest");
    }

    /// Each shard does what its leader does. Views are sent only where the bus would send them.
    fn run_round(&mut self) {
        let current: Vec<usize> = self.current().map(|(at, _)| at).collect();
        for &to in &current {
            self.discover(to);
            for &from in current.iter().filter(|from| **from != to) {
                if !self.lives[from].is_visible() || !self.lives[to].is_visible() {
                    continue;
                }
                let (sender, recipient) = (&self.lives[from], &self.lives[to].machine);
                if sender.machine.digest != recipient.digest
                    || recipient.shard.needs_view_of(NAMES[sender.name])
                {
                    self.gossip(from, to);
                }
            }
            self.delete_garbage(to);
            self.start(to);
            if self.left.creates_id {
                self.act(Action::Identify { at: to });
            }
        }
        for driver in (0..self.drivers.len()).rev() {
            if let Some(at) = self.find(self.drivers[driver].recipient()) {
                self.drive(driver, at);
            }
        }
    }

    /// The operator starts each lost shard again. A removed shard is needed only if it was stopped,
    /// or another was lost, before everyone knew that it had no slots.
    fn shard_to_start(&self) -> Option<Name> {
        let witness = self.current().find(|(_, life)| !life.machine.own().is_removed);
        let view = witness.map(|(_, life)| life.machine.shard.view());
        let is_removed = |name: Name| {
            view.and_then(|view| view.shard(NAMES[name])).is_some_and(|it| it.is_removed)
        };
        let lost = (0..self.started).find(|name| self.find(*name).is_none() && !is_removed(*name));
        let owner = |slot: usize| match view.and_then(|view| view.map.claim_on(slot as u16)) {
            Some(claim) => name_of(&claim.owner),
            None => self.initial_owner(slot),
        };
        lost.or_else(|| (0..self.slots).map(owner).find(|name| self.has_lost && is_removed(*name)))
    }

    fn check_settled(&mut self) {
        let remaining = self.current().filter(|(_, life)| !life.machine.own().is_removed);
        let machines: Vec<_> = remaining.map(|(_, life)| life.machine.clone()).collect();
        let served = machines.iter().fold(0, |mask: Mask, machine| mask | machine.served);
        self.require(machines.iter().all(|it| it.is_member()), "every shard joins");
        self.require(served == (1 << self.slots) - 1, "every slot is served");
        self.require(machines.iter().all(|it| it.digest == machines[0].digest), "all views agree");
        for machine in &machines {
            let has_id = machine.shard.view().cluster_id().is_some();
            self.require(has_id == self.left.creates_id, "every shard learns the id");
            let is_idle = machine.shard.outgoing().is_empty() && machine.shard.incoming().is_none();
            self.require(is_idle && machine.hidden == 0, "no job or garbage is left");
        }
        for at in 0..self.lives.len() {
            if self.lives[at].is_zombie {
                machines.iter().for_each(|machine| drop(self.apply(at, &machine.gossip)));
                let is_silent = self.lives[at].machine.served == 0;
                self.require(is_silent, "a zombie stops serving when it hears of its successor");
            }
        }
    }
}
