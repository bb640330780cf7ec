//! Checks P6 in random runs. Three shards store one key of database 0, whose kind keeps changing
//! while slots move, shards fail, and old views arrive. The rules K1 to K6 are private to the
//! crate, and so beyond the reach of `tests/consensus/shard_model`.

use support::rng::Rng;

use super::*;

/// The key's slot while its database is spread, and while it is whole.
const SLOTS: [u16; 2] = [0, 32];

#[derive(Clone)]
struct Life {
    shard: Shard,
    /// The key's version, or 0 if it does not exist.
    value: u64,
}

impl Life {
    fn slot(&self) -> u16 {
        self.shard.layout().whole_slot(0).unwrap_or(SLOTS[0])
    }

    fn occupied(&self) -> ByteSet {
        (self.value > 0).then_some(0).into_iter().collect()
    }

    fn serves(&self) -> bool {
        self.shard.served().contains(self.slot()) && !self.shard.closed_databases().contains(0)
    }

    fn apply(&mut self, request: &Request) -> bool {
        let mut state = Some(self.shard.clone());
        let result = apply_with_keys(&mut state, request, self.occupied());
        self.shard = state.unwrap();
        result.is_ok()
    }

    fn gossip(&self) -> Request {
        Request::Learn { view: self.shard.view.clone(), to: None }
    }

    fn delete_garbage(&mut self) {
        if self.shard.garbage.contains(self.slot()) {
            self.value = 0;
        }
        self.shard.note_deleted(&SlotSet::all());
    }
}

struct World {
    lives: [Life; 3],
    /// The states from which forced recoveries continue.
    lagging: [Life; 3],
    /// Each with its recipient, and for a seal, the value that was copied. They can arrive again.
    messages: Vec<(usize, Request, u64)>,
    /// The last acknowledged write. `None` if a failure may have lost it.
    truth: Option<u64>,
    rng: Rng,
    seed: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let how = [("a", 100, "0"), ("b", 200, "32"), ("c", 300, "")];
        let mut shards = how.map(|(name, number, slots)| start(enrollment(name, number, slots)));
        gossip(&mut shards.each_mut());
        let mut lives = shards.map(|shard| Life { shard, value: 0 });
        lives.iter_mut().for_each(Life::delete_garbage);
        let (lagging, rng) = (lives.clone(), Rng::new(seed));
        Self { lives, lagging, messages: Vec::new(), truth: Some(0), rng, seed }
    }

    fn step(&mut self, time: u64) {
        let at = self.rng.below(3) as usize;
        let other = (at + 1 + self.rng.below(2) as usize) % 3;
        let (view, life) = (self.lives[other].gossip(), &mut self.lives[at]);
        match self.rng.below(100) {
            0..35 => _ = life.apply(&view),
            35..38 => self.messages.push((at, view, 0)),
            38..52 => self.deliver(),
            52..66 if life.serves() => {
                life.value = time * self.rng.below(2);
                self.truth = Some(life.value);
            }
            66..71 => {
                let all = [
                    Layout::default(),
                    Layout::plain(!ByteSet::default()),
                    Layout::plain(ByteSet::default()),
                ];
                let _ = life.shard.propose_layout(*self.rng.pick(&all).unwrap(), life.occupied());
            }
            71..88 => self.migrate(at, other, time.into()),
            88..96 => life.delete_garbage(),
            96..99 => self.lagging[at] = life.clone(),
            99 => self.fail(at, time),
            _ => {}
        }
        self.check();
    }

    fn deliver(&mut self) {
        let skipped = if self.rng.once_in(3) { 0 } else { self.messages.len().saturating_sub(2) };
        let Some((to, request, value)) = self.rng.pick(&self.messages[skipped..]) else { return };
        let life = &mut self.lives[*to];
        let was_sealed = life.shard.view.sealed.is_some();
        if life.apply(request) && *value > 0 && !was_sealed {
            life.value = *value;
        }
    }

    /// Starts a migration, or takes its next step.
    fn migrate(&mut self, at: usize, to: usize, id: JobId) {
        let (target, source) = (self.lives[to].shard.clone(), &mut self.lives[at]);
        let slot = *self.rng.pick(&SLOTS).unwrap();
        match source.shard.sending().cloned() {
            None if source.shard.served().contains(slot) && source.shard.outgoing.is_empty() => {
                self.messages.push((
                    to,
                    source.shard.offer(id, target.name(), &slot.to_string()),
                    0,
                ));
            }
            Some(Outgoing { id, slots, .. }) if target.incoming().is_some_and(|it| it.id == id) => {
                source.apply(&Request::Freeze { id });
                let value = if slots.contains(source.slot()) { source.value } else { 0 };
                self.messages.push((to, Request::Seal { id, units: 0 }, value));
            }
            Some(_) if self.rng.once_in(4) => _ = source.apply(&Request::Cancel),
            _ => {}
        }
    }

    /// Loses a shard or recovers it by force, while the others can answer it (A1).
    fn fail(&mut self, at: usize, time: u64) {
        if !self.lives.iter().all(|it| it.shard.view.has_joined) {
            return;
        }
        let mut life = self.lagging[at].clone();
        let mut how = enrollment(life.shard.name(), 1000 * time, "");
        if self.rng.once_in(2) {
            life = Life { shard: start(how), value: 0 };
            life.apply(&self.lives[(at + 1) % 3].gossip());
        } else {
            how.has_seeds = false;
            life.apply(&Request::Enroll(how));
        }
        self.truth.take_if(|_| life.value > 0 || self.lives[at].value > 0);
        (self.lagging[at], self.lives[at]) = (life.clone(), life);
    }

    /// Returns whether a shard serves the key.
    fn check(&self) -> bool {
        let mut servers = self.lives.iter().filter(|it| it.serves());
        let (Some(server), seed) = (servers.next(), self.seed) else { return false };
        assert!(servers.next().is_none(), "two shards serve the key; seed {seed}");
        assert!(self.truth.is_none_or(|it| it == server.value), "a write is lost; seed {seed}");
        true
    }

    /// Sends views only where a leader would (G4).
    fn settle(&mut self) {
        self.lives.iter_mut().for_each(|it| _ = it.apply(&Request::Cancel));
        for turn in 0..90 {
            let (sender, life) = (self.lives[turn / 3 % 3].clone(), &mut self.lives[turn % 3]);
            let (ours, theirs) = (&life.shard.view, &sender.shard.view);
            if !ours.has_same_roster(theirs)
                || ours.map != theirs.map
                || life.shard.needs_view_of(&theirs.name)
            {
                life.apply(&sender.gossip());
                self.check();
            }
            self.lives[turn % 3].delete_garbage();
        }
        let layout = self.lives[0].shard.layout();
        let agrees =
            |it: &Life| it.shard.layout() == layout && it.shard.closed_databases().is_empty();
        assert!(self.check() && self.lives.iter().all(agrees), "no progress; seed {}", self.seed);
    }
}

#[test]
fn a_key_has_one_owner_while_its_database_changes_kind() {
    for mut world in (0..30).map(World::new) {
        (1..300).for_each(|time| world.step(time));
        world.settle();
    }
}
