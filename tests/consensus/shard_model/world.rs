//! Several shards, the threads that migrate between them, and the network.
//!
//! A shard's log is one atomic state. The keys of a slot are one version number, where 0 stands for
//! no keys. A message either arrives at once, or is delayed. A delayed message can arrive any
//! number of times, or never.

use mayfly::shard::{Enrollment, Incarnation, JobId, Refusal, Request, Stage};

use crate::actions::Budget;
use crate::machine::{Entry, Machine, Mask, SLOTS_MAX, Shared, mask_of, set_of, slots_in};
use crate::safety::Truth;

pub const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// An index into [`NAMES`].
pub type Name = usize;

pub type Keys = [u16; SLOTS_MAX];

pub fn name_of(text: &str) -> Name {
    NAMES.iter().position(|name| *name == text).unwrap()
}

/// A running Raft cluster.
#[derive(Clone, Debug, PartialEq, Hash)]
pub struct Life {
    pub name: Name,
    pub machine: Machine,
    pub keys: Keys,
    /// It was taken for lost, so another cluster may start under its name.
    pub is_zombie: bool,
    /// The state of a follower that has fallen behind, from which a forced recovery continues.
    pub lagging: Option<(Machine, Keys)>,
    /// During discovery, the seeds that have not been asked yet.
    pub unasked: Option<&'static [Name]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub enum Step {
    Accept,
    Snapshot,
    Freeze,
    LastUnit,
    Seal,
}

/// The thread that pushes a migration. It goes on until a request is refused, even if its job has
/// been aborted or its shard lost. That covers a deposed leader, and requests that arrive late.
#[derive(Clone, Debug, PartialEq, Hash)]
pub struct Driver {
    pub id: JobId,
    pub source: Name,
    pub target: Name,
    pub slots: Mask,
    /// The source's keys when the job started, and later when it froze.
    pub keys: Keys,
    pub step: Step,
    pub next: Shared<Entry>,
}

impl Driver {
    pub fn recipient(&self) -> Name {
        if self.step == Step::Freeze { self.source } else { self.target }
    }
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub struct Message {
    /// Any cluster of this name may get it, since addresses are reused. `None` is any name.
    pub to: Option<Name>,
    pub entry: Shared<Entry>,
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub struct World {
    /// How many shards divide the slots at the first start, and expect each other.
    pub initial: usize,
    pub slots: usize,
    /// The seeds of each shard. Without them, a shard skips discovery, and fails only while the
    /// initial shards are enough to find all members.
    pub seeds: &'static [&'static [Name]],
    /// How many names have been used.
    pub started: usize,
    pub lives: Vec<Life>,
    pub drivers: Vec<Driver>,
    pub delayed: Vec<Message>,
    pub left: Budget,
    /// The last cluster id, which is also the time.
    pub clusters: u64,
    pub jobs: JobId,
    /// The clock of shard `a` may go back in this run.
    pub has_bad_clock: bool,
    pub has_lost: bool,
    pub truth: [Truth; SLOTS_MAX],
    /// The first property that was violated.
    pub broken: Option<&'static str>,
}

impl World {
    /// The initial shards have enrolled, and have not heard from each other.
    pub fn new(initial: usize, slots: usize, left: Budget) -> Self {
        let mut world = Self {
            initial,
            slots,
            seeds: &[],
            started: initial,
            lives: Vec::new(),
            drivers: Vec::new(),
            delayed: Vec::new(),
            left,
            clusters: 0,
            jobs: 0,
            has_bad_clock: left.bad_clocks > 0,
            has_lost: false,
            truth: Default::default(),
            broken: None,
        };
        (0..initial).for_each(|name| world.enroll(name, false));
        world
    }

    /// The lives that are not zombies, with their positions. No two have the same name.
    pub fn current(&self) -> impl Iterator<Item = (usize, &Life)> {
        self.lives.iter().enumerate().filter(|(_, life)| !life.is_zombie)
    }

    pub fn find(&self, name: Name) -> Option<usize> {
        self.lives.iter().position(|life| life.name == name && !life.is_zombie)
    }

    pub fn initial_owner(&self, slot: usize) -> Name {
        slot % self.initial
    }

    fn enrollment(&mut self, name: Name, number: u64) -> Enrollment {
        self.clusters += 1;
        let slots = (0..self.slots).filter(|slot| self.initial_owner(*slot) == name);
        let expected = if name < self.initial { &NAMES[..self.initial] } else { &[] };
        Enrollment {
            name: NAMES[name].to_owned(),
            incarnation: Incarnation { number, cluster: self.clusters.into() },
            initial_slots: slots.map(|slot| slot as u16).collect(),
            expected: expected.iter().map(|name| (*name).to_owned()).collect(),
            has_seeds: self.started > 1 || name > 0,
        }
    }

    /// Bootstraps an empty cluster.
    pub fn enroll(&mut self, name: Name, is_clock_back: bool) {
        let number = if is_clock_back { 1 } else { (self.clusters + 1) * 1000 };
        let how = self.enrollment(name, number);
        self.add_life(name, how);
    }

    /// Starts the placeholder of a lost shard, from what the cluster `witness` knows. Its clock is
    /// of no help.
    pub fn enroll_placeholder(&mut self, name: Name, witness: usize) {
        self.clusters += 1;
        let lost = self.lives[witness].machine.shard.view().shard(NAMES[name]).unwrap();
        self.add_life(name, Enrollment::placeholder(lost, self.clusters.into(), 0));
    }

    fn add_life(&mut self, name: Name, how: Enrollment) {
        let machine = Machine::enrolled(&Request::Enroll(how));
        let (keys, unasked) = (Keys::default(), self.seeds_of(name));
        let life = Life { name, machine, keys, is_zombie: false, lagging: None, unasked };
        self.lives.insert(self.lives.partition_point(|other| other.name <= name), life);
    }

    pub fn request(&mut self, at: usize, request: Request) {
        let _ = self.apply(at, &request.into());
    }

    /// Applies an entry, and does to the keys what the engine does.
    pub fn apply(&mut self, at: usize, entry: &Shared<Entry>) -> Result<(), Refusal> {
        let (machine, result) = self.lives[at].machine.after(entry);
        let is_fine = !matches!(result, Err(Refusal::Conflict(..) | Refusal::Malformed));
        self.require(is_fine || self.lives[at].is_zombie, "healthy shards accept each other");
        if machine == self.lives[at].machine {
            return result;
        }
        let old = std::mem::replace(&mut self.lives[at].machine, machine);
        let keys = &mut self.lives[at].keys;
        match &**entry {
            Entry::Request(_) => {}
            Entry::Deleted => slots_in(old.garbage).for_each(|slot| keys[slot] = 0),
            Entry::Unit { number, slots, keys: sent, .. } => {
                let is_clean = *number > 0 || slots_in(*slots).all(|slot| keys[slot] == 0);
                slots_in(*slots).for_each(|slot| keys[slot] = sent[slot]);
                self.require(is_clean, "a copy is not mixed with older keys");
            }
        }
        self.observe(at, &old);
        result
    }

    pub fn gossip(&mut self, from: usize, to: usize) {
        let _ = self.apply(to, &self.lives[from].machine.gossip.clone());
    }

    pub fn delete_garbage(&mut self, at: usize) {
        if !self.lives[at].machine.shard.garbage().is_empty() {
            let _ = self.apply(at, &Shared::new(Entry::Deleted));
        }
    }

    pub fn delay(&mut self, to: Option<Name>, entry: Shared<Entry>) {
        let message = Message { to, entry };
        if !self.delayed.contains(&message) {
            self.delayed.push(message);
        }
    }

    pub fn migrate(&mut self, at: usize, target: Name, slots: Mask) {
        self.jobs += 1;
        let (id, target, slots) = (self.jobs, NAMES[target].to_owned(), set_of(slots));
        self.request(at, Request::Migrate { id, target, slots });
        self.start(at);
    }

    /// The job that the leader of a shard would start now.
    pub fn startable(&self, at: usize) -> Option<JobId> {
        let shard = &self.lives[at].machine.shard;
        let job = shard.outgoing().iter().find(|job| job.stage == Stage::Queued)?;
        shard.sending().is_none().then_some(job.id)
    }

    pub fn start(&mut self, at: usize) {
        let Some(id) = self.startable(at) else { return };
        self.request(at, Request::Start { id });
        let Life { name, machine, keys, .. } = &self.lives[at];
        let (job, view) = (machine.shard.sending().unwrap(), machine.shard.view().clone());
        let (slots, epoch, to) = (job.slots.clone(), job.epoch, job.incarnation.cluster);
        self.drivers.push(Driver {
            id,
            source: *name,
            target: name_of(&job.target),
            slots: mask_of(&slots),
            keys: *keys,
            step: Step::Accept,
            next: Request::Accept { id, slots, epoch, view, to }.into(),
        });
    }

    /// Sends the next request of a driver to the cluster `at`.
    pub fn drive(&mut self, driver: usize, at: usize) {
        let Driver { id, source, slots, mut keys, step, next, .. } = self.drivers[driver].clone();
        match self.apply(at, &next) {
            Ok(()) => {}
            Err(Refusal::Busy) => return,
            Err(_) => {
                self.drivers.remove(driver);
                for at in 0..self.lives.len() {
                    if self.lives[at].name == source {
                        self.request(at, Request::Abort { id, reason: String::new() });
                    }
                }
                return;
            }
        }
        if step == Step::Freeze {
            keys = self.lives[at].keys;
        }
        let unit = |number| Shared::new(Entry::Unit { id, number, slots, keys });
        let (step, next) = match step {
            Step::Accept => (Step::Snapshot, unit(0)),
            Step::Snapshot => (Step::Freeze, Request::Freeze { id }.into()),
            Step::Freeze => (Step::LastUnit, unit(1)),
            Step::LastUnit => (Step::Seal, Request::Seal { id, units: 2 }.into()),
            Step::Seal => return drop(self.drivers.remove(driver)),
        };
        let driver = &mut self.drivers[driver];
        (driver.keys, driver.step, driver.next) = (keys, step, next);
    }

    /// A cluster is taken for lost, but goes on running.
    pub fn abandon(&mut self, at: usize) {
        self.excuse(self.lives[at].name, 0);
        (self.lives[at].is_zombie, self.lives[at].lagging) = (true, None);
    }

    /// A cluster stops. Its last view is still in flight.
    pub fn stop(&mut self, at: usize) {
        if !self.lives[at].is_zombie {
            self.abandon(at);
        }
        let life = self.lives.remove(at);
        if life.is_visible() {
            self.delay(None, life.machine.gossip.clone());
        }
    }

    /// A forced recovery continues from the lagging follower, if there is one.
    pub fn recover(&mut self, at: usize) {
        let life = &mut self.lives[at];
        let (name, last) = (life.name, life.is_visible().then(|| life.machine.gossip.clone()));
        if let Some((machine, keys)) = life.lagging.take() {
            (life.machine, life.keys) = (machine, keys);
        }
        let Life { machine, keys, .. } = &self.lives[at];
        let is_latest = |slot: &usize| keys[*slot] == self.truth[*slot].version;
        let owned = machine.served | machine.held & !machine.hidden;
        self.excuse(name, slots_in(owned).filter(is_latest).map(|slot| 1 << slot).sum());
        last.into_iter().for_each(|view| self.delay(None, view));
        self.clusters += 1;
        let seeds = self.seeds_of(name);
        self.lives[at].unasked = seeds;
        let mut how = self.lives[at].machine.shard.recovery(self.clusters.into());
        how.has_seeds &= seeds.is_some();
        self.request(at, Request::Enroll(how));
    }
}
