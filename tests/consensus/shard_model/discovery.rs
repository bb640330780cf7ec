//! What a leader does between an enrollment and its first exchange of views: it asks one seed
//! after another, and then describes the shard. A survivor that calls counts as a seed.

use mayfly::shard::{Details, Request};

use crate::world::{Life, Name, World};

impl Life {
    /// Whether leaders exchange views with this cluster.
    pub fn is_visible(&self) -> bool {
        self.unasked.is_none() || !self.machine.shard.is_discovering()
    }
}

impl World {
    /// `None` if this world leaves discovery out.
    pub fn seeds_of(&self, name: Name) -> Option<&'static [Name]> {
        self.seeds.get(name).copied()
    }

    /// Takes the next step of a cluster's discovery, if any is left.
    pub fn discover(&mut self, at: usize) {
        let Some(unasked) = self.lives[at].unasked else { return };
        let Some((seed, rest)) = unasked.split_first() else {
            self.lives[at].unasked = None;
            return self.request(at, Request::Describe(Details { users: 1, ..Details::default() }));
        };
        if let Some(from) = self.find(*seed) {
            let shard = &self.lives[from].machine.shard;
            if shard.is_informative() {
                self.gossip(from, at);
            } else if *seed >= self.initial && shard.is_discovering() {
                // The survivor is being recovered. By A1, its answer is not too late.
                return;
            }
        }
        self.lives[at].unasked = Some(rest);
    }
}
