//! The states of all shards, and whether a plan can be made from them.
//!
//! The states are read one after another, and gossip takes time, so most obstacles soon disappear.

use std::collections::BTreeMap;

use super::Layout;
use crate::shard::{self, Phase, Record, Shard, SlotSet};

#[derive(Default)]
pub(crate) struct Picture {
    /// The newest record of each shard in any view, including removed shards.
    records: BTreeMap<String, Record>,
    /// The state of each shard that was queried, or why it could not be read.
    states: BTreeMap<String, Result<Shard, String>>,
}

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub(crate) enum Obstacle {
    #[error("{0}")]
    Down(String),
    #[error("shard '{0}' is still joining; it needs an answer from {1}")]
    Joining(String, String),
    #[error("two clusters run as shard '{0}'; stop the nodes of the older one")]
    Duplicate(String),
    #[error("shard '{0}' has outdated information about shard '{1}'; check their connection")]
    Outdated(String, String),
    #[error("shard '{0}' cannot reach shard '{1}'")]
    Unreachable(String, String),
    #[error("slots {2} are being moved from shard '{0}' to shard '{1}'")]
    Migrating(String, String, SlotSet),
    #[error("shard '{0}' and another shard both claim slots {1}")]
    Contested(String, SlotSet),
    #[error("no shard owns slots {0}; start a shard with --shard-slots {0}")]
    Unowned(SlotSet),
}

impl Picture {
    pub(crate) fn insert(&mut self, name: &str, state: Result<Shard, String>) {
        for record in state.iter().flat_map(|state| &state.view().shards) {
            if self.records.get(&record.name).is_none_or(|known| known.rank() < record.rank()) {
                self.records.insert(record.name.clone(), record.clone());
            }
        }
        self.states.insert(name.to_owned(), state);
    }

    pub(crate) fn record(&self, name: &str) -> Option<&Record> {
        self.records.get(name)
    }

    /// The shards that have not been removed.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Record> {
        self.records.values().filter(|record| !record.is_removed)
    }

    pub(crate) fn is_member(&self, name: &str) -> bool {
        self.record(name).is_some_and(|record| !record.is_removed)
    }

    /// A member that has not been queried yet.
    pub(crate) fn unread(&self) -> Option<&Record> {
        self.members().find(|record| !self.states.contains_key(&record.name))
    }

    pub(crate) fn state(&self, name: &str) -> Option<&Shard> {
        self.states.get(name)?.as_ref().ok()
    }

    /// The states of the members that have answered.
    pub(crate) fn member_states(&self) -> impl Iterator<Item = &Shard> {
        self.members().filter_map(|record| self.state(&record.name))
    }

    /// The newest layout of the databases.
    pub(crate) fn databases(&self) -> shard::Layout {
        let newest = self.member_states().max_by_key(|it| it.view().layout_rank());
        newest.map(Shard::layout).unwrap_or_default()
    }

    /// Checks that all members have answered, except for those in `spared`.
    pub(crate) fn check_up(&self, spared: &[String]) -> Result<(), Obstacle> {
        let needed = self.members().filter(|it| !spared.contains(&it.name));
        let mut errors = needed.filter_map(|it| self.states.get(&it.name)?.as_ref().err());
        errors.next().map_or(Ok(()), |why| Err(Obstacle::Down(why.clone())))
    }

    /// Checks that no member that has joined still redirects clients to the shard `name`.
    pub(crate) fn check_known_empty(&self, name: &str) -> Result<(), Obstacle> {
        let views = self.member_states().map(Shard::view);
        let mut outdated = views.filter(|it| it.has_joined && !it.map.slots_of(name).is_empty());
        outdated.next().map_or(Ok(()), |it| Err(Obstacle::Outdated(it.name.clone(), name.into())))
    }

    /// Checks that the members know of all removals, including those of the shards `names`.
    pub(crate) fn check_removals_known(&self, names: &[String]) -> Result<(), Obstacle> {
        let is_gone = |name: &String| names.contains(name) || !self.is_member(name);
        for view in self.member_states().map(Shard::view) {
            if let Some(gone) = view.members().find(|record| is_gone(&record.name)) {
                return Err(Obstacle::Outdated(view.name.clone(), gone.name.clone()));
            }
        }
        Ok(())
    }

    /// Checks that no shard with slots is missing from [`Self::members`]. One member that has
    /// joined knows them all.
    pub(crate) fn check_member_list(&self) -> Result<(), Obstacle> {
        match self.member_states().any(|state| *state.phase() == Phase::Member) {
            true => Ok(()),
            false => self.layout(&[]).map(drop),
        }
    }

    /// The slots of each member, by its own account. A shard that is `leaving` may be down, if the
    /// others own all slots.
    pub(crate) fn layout(&self, leaving: &[String]) -> Result<Layout, Obstacle> {
        let (mut layout, mut down) = (Layout::new(), None);
        for Record { name, .. } in self.members() {
            let slots = match self.states.get(name) {
                Some(Ok(state)) => state.view().map.slots_of(name),
                Some(Err(why)) if leaving.contains(name) => {
                    down = Some(Obstacle::Down(why.clone()));
                    SlotSet::default()
                }
                Some(Err(why)) => return Err(Obstacle::Down(why.clone())),
                None => return Err(Obstacle::Down(format!("shard '{name}' was not queried"))),
            };
            layout.insert(name.clone(), slots);
        }
        let is_idle = |name: &String| leaving.contains(name) && layout[name].is_empty();
        for state in self.member_states().filter(|state| !is_idle(&state.view().name)) {
            self.check_member(state, &is_idle)?;
        }
        if let Some(migration) = self.member_states().find_map(migration) {
            return Err(down.unwrap_or(migration));
        }
        let mut owned = SlotSet::default();
        for (name, slots) in &layout {
            if owned.overlaps(slots) {
                return Err(Obstacle::Contested(name.clone(), owned.intersection(slots)));
            }
            owned = owned.union(slots);
        }
        match owned.complement() {
            unowned if unowned.is_empty() => Ok(layout),
            unowned => Err(down.unwrap_or(Obstacle::Unowned(unowned))),
        }
    }

    /// Checks that a shard can exchange slots with all others, except those that are `idle`.
    fn check_member(&self, state: &Shard, idle: &impl Fn(&String) -> bool) -> Result<(), Obstacle> {
        let name = || state.name().to_owned();
        match state.phase() {
            Phase::Member => {}
            Phase::Disputed(all) => {
                let slots = all.iter().flat_map(|it| it.kept.ranges().chain(it.yielded.ranges()));
                return Err(Obstacle::Contested(name(), slots.collect()));
            }
            Phase::Superseded => return Err(Obstacle::Duplicate(name())),
            Phase::Joining(_) => {
                let awaited = state.awaited().first().map(|other| format!("shard '{other}'"));
                let seeds = || "one of its --shard-seeds".to_owned();
                return Err(Obstacle::Joining(name(), awaited.unwrap_or_else(seeds)));
            }
        }
        for other in self.members().filter(|other| !idle(&other.name)) {
            let known = state.view().shard(&other.name).map(|known| known.incarnation);
            if known != Some(other.incarnation) {
                return Err(Obstacle::Outdated(name(), other.name.clone()));
            }
            if !state.is_reachable(&other.name) {
                return Err(Obstacle::Unreachable(name(), other.name.clone()));
            }
        }
        Ok(())
    }
}

fn migration(state: &Shard) -> Option<Obstacle> {
    let name = &state.view().name;
    let outgoing = state.outgoing().first().map(|job| (name, &job.target, &job.slots));
    let (source, target, slots) =
        outgoing.or_else(|| state.incoming().map(|job| (&job.source, name, &job.slots)))?;
    Some(Obstacle::Migrating(source.clone(), target.clone(), slots.clone()))
}
