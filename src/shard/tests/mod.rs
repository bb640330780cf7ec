//! One test for each rule of the specification. `tests/consensus/shard_model` combines them.

mod bounds;
mod discovery;
mod dispute;
mod hosts;
mod identity;
mod layout_model;
mod membership;
mod migration;
mod placeholder;

use super::*;

const JOB: JobId = 7;

fn set(text: &str) -> SlotSet {
    text.parse().unwrap()
}

fn enrollment(name: &str, number: u64, slots: &str) -> Enrollment {
    Enrollment {
        name: name.to_owned(),
        incarnation: Incarnation { number, cluster: number.into() },
        initial_slots: set(slots),
        expected: Vec::new(),
        has_seeds: true,
    }
}

fn start(how: Enrollment) -> Shard {
    let mut state = None;
    apply(&mut state, &Request::Enroll(how)).unwrap();
    state.unwrap()
}

/// An empty cluster that has just enrolled.
fn fresh(name: &str, number: u64) -> Shard {
    start(enrollment(name, number, ""))
}

/// A shard that has joined without any other.
fn alone(name: &str, number: u64, slots: &str) -> Shard {
    start(Enrollment { has_seeds: false, ..enrollment(name, number, slots) })
}

impl Shard {
    fn try_to(&mut self, request: Request) -> Result<(), Refusal> {
        let mut state = Some(self.clone());
        let result = apply(&mut state, &request);
        *self = state.unwrap();
        assert!(self.is_valid());
        result
    }

    fn try_to_hear(&mut self, other: &Self) -> Result<(), Refusal> {
        self.try_to(Request::Learn { view: other.view.clone(), to: None })
    }

    fn hear(&mut self, other: &Self) {
        self.try_to_hear(other).unwrap();
    }

    fn try_to_remove(&mut self, name: &str) -> Result<(), Refusal> {
        self.try_to(Request::Remove { name: name.to_owned() })
    }

    fn try_to_queue(&mut self, id: JobId, target: &str, slots: &str) -> Result<(), Refusal> {
        self.try_to(Request::Migrate { id, target: target.to_owned(), slots: set(slots) })
    }

    fn recover(&mut self) -> Result<(), Refusal> {
        let mut how = Enrollment { has_seeds: false, ..enrollment(self.name(), 0, "") };
        how.incarnation.cluster = self.view.own().incarnation.cluster + 1;
        self.try_to(Request::Enroll(how))
    }

    /// Starts a migration, and returns the request for its target.
    fn offer(&mut self, id: JobId, target: &str, slots: &str) -> Request {
        self.try_to_queue(id, target, slots).unwrap();
        self.try_to(Request::Start { id }).unwrap();
        let Outgoing { slots, epoch, incarnation, .. } = self.sending().unwrap().clone();
        Request::Accept { id, slots, epoch, view: self.view.clone(), to: incarnation.cluster }
    }

    /// Migrates slot 0 until the target has sealed its copy.
    fn copy_to(&mut self, target: &mut Self) {
        target.try_to(self.offer(JOB, &target.view.name, "0")).unwrap();
        self.try_to(Request::Freeze { id: JOB }).unwrap();
        target.try_to(Request::Seal { id: JOB, units: 0 }).unwrap();
    }

    fn hand_over_to(&mut self, target: &mut Self) {
        self.copy_to(target);
        self.hear(target);
    }

    fn owner_of(&self, slot: u16) -> Option<&str> {
        self.view.map.claim_on(slot).map(|claim| claim.owner.as_str())
    }
}

/// Lets the shards hear from each other until they agree.
fn gossip(shards: &mut [&mut Shard]) {
    for _ in 0..4 {
        for from in 0..shards.len() {
            let sender = shards[from].clone();
            shards.iter_mut().for_each(|shard| shard.hear(&sender));
        }
    }
}

/// `a` owns the slots 0 to 9, `b` 10 to 19, and `c` none.
fn three() -> [Shard; 3] {
    let how = [("a", 100, "0-9"), ("b", 200, "10-19"), ("c", 300, "")];
    let mut shards = how.map(|(name, number, slots)| start(enrollment(name, number, slots)));
    gossip(&mut shards.each_mut());
    shards.iter_mut().for_each(|shard| shard.note_deleted(&SlotSet::all()));
    shards
}
