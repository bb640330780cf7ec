//! What can happen next. The conditions here are the assumptions of the specification.

use mayfly::shard::{Details, Request};

use crate::machine::{Mask, mask_of, slots_in};
use crate::world::{Life, NAMES, Name, World, name_of};

/// How often each kind of event may still happen.
#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub struct Budget {
    pub writes: u8,
    pub migrations: u8,
    /// Leader changes at a source, cancellations, and timeouts at a target.
    pub aborts: u8,
    pub delays: u8,
    pub additions: u8,
    pub removals: u8,
    pub losses: u8,
    pub zombies: u8,
    pub recoveries: u8,
    pub bad_clocks: u8,
    pub descriptions: u8,
    /// Garbage is deleted in a step of its own, rather than at once.
    pub deletes_slowly: bool,
    /// The cluster gets an id at any moment.
    pub creates_id: bool,
}

impl Budget {
    pub const NONE: Self = Self {
        writes: 0,
        migrations: 0,
        aborts: 0,
        delays: 0,
        additions: 0,
        removals: 0,
        losses: 0,
        zombies: 0,
        recoveries: 0,
        bad_clocks: 0,
        descriptions: 0,
        deletes_slowly: false,
        creates_id: false,
    };
}

/// `at`, `from` and `to` are positions in [`World::lives`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Action {
    Gossip { from: usize, to: usize },
    Discover { at: usize },
    DelayView { from: usize },
    DelayRequest { driver: usize },
    Deliver { message: usize, at: usize },
    Write { at: usize, slot: usize },
    Describe { at: usize },
    Identify { at: usize },
    Migrate { at: usize, target: Name, slots: Mask },
    Start { at: usize },
    Drive { driver: usize, at: usize },
    ChangeLeader { at: usize },
    Cancel { at: usize },
    Discard { at: usize },
    Delete { at: usize },
    Add,
    Remove { at: usize, name: Name },
    Lose { at: usize },
    Abandon { at: usize },
    Restart { name: Name, is_clock_back: bool },
    Lag { at: usize },
    Recover { at: usize },
}

impl World {
    pub fn actions(&self, actions: &mut Vec<Action>) {
        for (at, life) in self.lives.iter().enumerate() {
            self.network_actions(at, life, actions);
            self.migration_actions(at, life, actions);
            if !life.is_zombie {
                self.fault_actions(at, life, actions);
            }
        }
        if self.left.delays > 0 {
            actions.extend((0..self.drivers.len()).map(|driver| Action::DelayRequest { driver }));
        }
        if self.left.additions > 0 {
            actions.push(Action::Add);
        }
        for name in (0..self.started).filter(|name| self.find(*name).is_none()) {
            actions.push(Action::Restart { name, is_clock_back: false });
            if name == 0 && self.left.bad_clocks > 0 {
                actions.push(Action::Restart { name, is_clock_back: true });
            }
        }
    }

    fn network_actions(&self, at: usize, life: &Life, actions: &mut Vec<Action>) {
        actions.extend(life.unasked.map(|_| Action::Discover { at }));
        if !life.is_visible() {
            return;
        }
        let senders = (0..self.lives.len()).filter(|it| *it != at && self.lives[*it].is_visible());
        actions.extend(senders.map(|from| Action::Gossip { from, to: at }));
        if self.left.delays > 0 {
            actions.push(Action::DelayView { from: at });
        }
        for (message, delayed) in self.delayed.iter().enumerate() {
            if delayed.to.is_none_or(|name| name == life.name) {
                actions.push(Action::Deliver { message, at });
            }
        }
        let drivers = self.drivers.iter().enumerate().filter(|it| it.1.recipient() == life.name);
        actions.extend(drivers.map(|(driver, _)| Action::Drive { driver, at }));
    }

    fn migration_actions(&self, at: usize, life: &Life, actions: &mut Vec<Action>) {
        let (shard, left) = (&life.machine.shard, &self.left);
        if left.writes > 0 && !life.is_zombie {
            actions.extend(slots_in(life.machine.served).map(|slot| Action::Write { at, slot }));
        }
        if left.migrations > 0 {
            let jobs = shard.outgoing().iter();
            let free = jobs.fold(life.machine.served, |free, job| free & !mask_of(&job.slots));
            for target in shard.view().others().map(|record| name_of(&record.name)) {
                let subsets = (1..=free).filter(|slots| slots & !free == 0);
                actions.extend(subsets.map(|slots| Action::Migrate { at, target, slots }));
            }
        }
        let possible = [
            (self.startable(at).is_some(), Action::Start { at }),
            (left.aborts > 0 && shard.sending().is_some(), Action::ChangeLeader { at }),
            (left.aborts > 0 && !shard.outgoing().is_empty(), Action::Cancel { at }),
            (left.aborts > 0 && shard.incoming().is_some(), Action::Discard { at }),
            (!shard.garbage().is_empty(), Action::Delete { at }),
            (left.creates_id && shard.must_create_id(), Action::Identify { at }),
            (left.descriptions > 0, Action::Describe { at }),
        ];
        actions.extend(possible.into_iter().filter(|it| it.0).map(|it| it.1));
    }

    fn fault_actions(&self, at: usize, life: &Life, actions: &mut Vec<Action>) {
        let (left, machine) = (&self.left, &life.machine);
        // Two shards remain, so that each has a seed that answers.
        if left.removals > 0 && self.started > 2 {
            let names = (0..self.started).filter(|name| self.may_remove(life, *name));
            actions.extend(names.map(|name| Action::Remove { at, name }));
        }
        let can_recover = left.recoveries > 0 && !machine.own().is_removed;
        let may_fail = self.has_anchor(life.name);
        let possible = [
            (may_fail && left.losses > 0, Action::Lose { at }),
            (may_fail && left.zombies > 0 && machine.is_member(), Action::Abandon { at }),
            (can_recover && life.lagging.is_none(), Action::Lag { at }),
            (can_recover && may_fail, Action::Recover { at }),
        ];
        actions.extend(possible.into_iter().filter(|it| it.0).map(|it| it.1));
    }

    /// A shard removes itself or one that has stopped. Removing a running one makes it a zombie
    /// until it hears of that, which is harmless if no shard is lost meanwhile.
    fn may_remove(&self, remover: &Life, name: Name) -> bool {
        let Budget { losses, zombies, recoveries, .. } = self.left;
        let loses_none = !self.has_lost && losses + zombies + recoveries == 0;
        let is_known = remover.machine.shard.view().members().any(|it| it.name == NAMES[name]);
        let is_stopped = self.lives.iter().all(|life| life.name != name);
        is_known && (name == remover.name || is_stopped || loses_none)
    }

    /// Whether the next incarnation of a shard will learn of all members. Either it expects them
    /// all and no other incarnation can mislead it, or a shard that it expects is a member.
    fn has_anchor(&self, name: Name) -> bool {
        if !self.seeds.is_empty() {
            // All initial shards may fail, since the seeds of one lead to an added shard.
            return name < self.initial;
        }
        let is_unambiguous = |name: Name| {
            let has_zombie = self.lives.iter().any(|life| life.name == name && life.is_zombie);
            !(has_zombie || self.has_bad_clock && name == 0)
        };
        let mut anchors = (0..self.initial).filter(|it| *it != name && is_unambiguous(*it));
        self.started == self.initial && (0..self.initial).all(is_unambiguous)
            || anchors.any(|it| self.find(it).is_some_and(|at| self.lives[at].machine.is_member()))
    }

    pub fn act(&mut self, action: Action) {
        self.spend(action);
        match action {
            Action::Gossip { from, to } => self.gossip(from, to),
            Action::Discover { at } => self.discover(at),
            Action::DelayView { from } => self.delay(None, self.lives[from].machine.gossip.clone()),
            Action::DelayRequest { driver } => {
                let driver = &self.drivers[driver];
                self.delay(Some(driver.recipient()), driver.next.clone());
            }
            Action::Deliver { message, at } => {
                let _ = self.apply(at, &self.delayed[message].entry.clone());
            }
            Action::Write { at, slot } => self.write(at, slot),
            Action::Describe { at } => {
                let users = self.left.descriptions.into();
                self.request(at, Request::Describe(Details { users, ..Details::default() }));
            }
            Action::Migrate { at, target, slots } => self.migrate(at, target, slots),
            Action::Start { at } => self.start(at),
            Action::Identify { at } => {
                self.request(at, Request::Identify { id: self.lives[at].machine.cluster });
            }
            Action::Drive { driver, at } => self.drive(driver, at),
            Action::ChangeLeader { at } => {
                let id = self.lives[at].machine.shard.sending().unwrap().id;
                self.request(at, Request::Abort { id, reason: String::new() });
            }
            Action::Cancel { at } => self.request(at, Request::Cancel),
            Action::Discard { at } => {
                let id = self.lives[at].machine.shard.incoming().unwrap().id;
                self.request(at, Request::Discard { id, reason: String::new() });
            }
            Action::Delete { at } => self.delete_garbage(at),
            Action::Add => {
                self.enroll(self.started, false);
                self.started += 1;
            }
            Action::Remove { at, name } => {
                self.request(at, Request::Remove { name: NAMES[name].to_owned() });
                let record = self.lives[at].machine.shard.view().shard(NAMES[name]);
                self.left.removals -= u8::from(record.is_some_and(|record| record.is_removed));
            }
            Action::Lose { at } => self.stop(at),
            Action::Abandon { at } => self.abandon(at),
            Action::Restart { name, is_clock_back } => self.enroll(name, is_clock_back),
            Action::Lag { at } => {
                let life = &mut self.lives[at];
                life.lagging = Some((life.machine.clone(), life.keys));
            }
            Action::Recover { at } => self.recover(at),
        }
        if !self.left.deletes_slowly {
            (0..self.lives.len()).for_each(|at| self.delete_garbage(at));
        }
    }

    fn spend(&mut self, action: Action) {
        let left = &mut self.left;
        *match action {
            Action::DelayView { .. } | Action::DelayRequest { .. } => &mut left.delays,
            Action::Write { .. } => &mut left.writes,
            Action::Describe { .. } => &mut left.descriptions,
            Action::Migrate { .. } => &mut left.migrations,
            Action::ChangeLeader { .. } | Action::Cancel { .. } | Action::Discard { .. } => {
                &mut left.aborts
            }
            Action::Add => &mut left.additions,
            Action::Lose { .. } => &mut left.losses,
            Action::Abandon { .. } => &mut left.zombies,
            Action::Restart { is_clock_back: true, .. } => &mut left.bad_clocks,
            Action::Recover { .. } => &mut left.recoveries,
            _ => return,
        } -= 1;
    }

    /// Replays actions, and describes each with the clusters that it changed.
    pub fn describe(mut self, actions: &[Action]) -> String {
        let mut lines = Vec::new();
        for action in actions {
            let before = self.clone();
            self.act(*action);
            if self != before {
                lines.push(format!("{action:?}"));
                lines.extend(self.changes_since(&before.lives));
            }
        }
        if self.broken.is_none() {
            self.settle(|_| false);
            lines.push("without further faults:".to_owned());
            lines.extend(self.changes_since(&[]));
        }
        lines.join("\n")
    }

    fn changes_since(&self, before: &[Life]) -> impl Iterator<Item = String> {
        let changed = self.lives.iter().filter(|life| !before.contains(life));
        changed.map(|Life { machine, keys, is_zombie, .. }| {
            format!("    {}{machine:?}; keys {keys:?}", if *is_zombie { "zombie " } else { "" })
        })
    }
}
