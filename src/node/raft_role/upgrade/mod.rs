//! Raises the level of the cluster while this node leads. [`crate::level`] describes the rules.

pub(super) mod cluster_key;
mod fit;

use std::mem::discriminant;
use std::sync::atomic::Ordering::Relaxed;

use self::cluster_key::Distribution;
use self::fit::Fit;
use super::membership::Refusal;
use crate::level::{self, Feature, LEVELS, Level, Obstacle, Party};
use crate::limits::{LEVEL_LOG_DELAY_MS, LEVEL_WAIT_MS};
use crate::net::peer::{Links, PeerReport};
use crate::node::runtime::settings::Live;
use crate::node::runtime::shared::{Shared, random_id};
use crate::numbers::{MemberId, Millis};
use crate::raft::Raft;
use crate::raft::types::{Configuration, Member};

/// The interval between warnings that the data does not fit the next level.
const MEMORY_WARNING_MS: Millis = 60_000;

/// Tracks the members' levels while the cluster is below the highest level of this binary.
#[derive(Default)]
pub(super) struct Upgrade {
    /// The current and recently departed members whose levels are known.
    seen: Vec<Seen>,
    obstacle: Option<Holdup>,
    /// The node name of the last applicant that was refused because of its level.
    refused: String,
    /// This node has bootstrapped the cluster, and nothing has kept it at a lower level on purpose.
    /// Such a cluster is not being upgraded, so any data that it has already loaded is no obstacle.
    is_new_cluster: bool,
    key: Distribution,
}

struct Seen {
    id: MemberId,
    slot: String,
    level: Level,
    /// When the member was last seen in the configuration.
    at_ms: Millis,
}

struct Holdup {
    why: Obstacle,
    next_log_ms: Millis,
}

/// Publishes the last level in the log, and returns it.
pub(super) fn publish_log_level(raft: &Raft, shared: &Shared) -> Level {
    let level = Level::announced(raft.announced(LEVELS));
    shared.raft.log_level.store(level.number(), Relaxed);
    level
}

impl Upgrade {
    pub fn on_bootstrap(&mut self) {
        self.is_new_cluster = true;
    }

    /// On the leader, raises the level if all members support a higher one.
    pub fn tick(
        &mut self,
        raft: &mut Raft,
        links: &Links,
        (shared, live): (&Shared, &Live),
        now_ms: Millis,
    ) {
        let level = publish_log_level(raft, shared);
        if level >= Level::HIGHEST {
            self.obstacle = None;
            self.seen.clear();
            return;
        }
        let others = self.others(raft.configuration(), (raft.id(), &links.report()), now_ms);
        // A new shard has nothing to roll back to, and cannot serve at a lower level.
        let is_new_shard = shared.bus.is_enrolling.load(Relaxed);
        let next = level::next(level, &others, live.holds_level && !is_new_shard);
        self.is_new_cluster &= !matches!(next, Err(Obstacle::Setting | Obstacle::Older(..)));
        let next = match next {
            Ok(Some(next)) if !self.is_new_cluster => {
                Fit::of(shared, live).highest_level(level, next).map(Some)
            }
            next => next,
        };
        let next = match next {
            Ok(Some(next)) if raft.is_leader() => self.await_key(raft, level, next).map(Some),
            next => next,
        };
        if let Ok(Some(next)) = next
            && announce(raft, next)
        {
            log::info!("raising the cluster from level {level} to {next}: all members support it");
        }
        self.record_obstacle(next.err(), level, now_ms);
    }

    /// The highest level up to `next` that locks no member out. The lower ones need not wait.
    fn await_key(&mut self, raft: &mut Raft, now: Level, next: Level) -> Result<Level, Obstacle> {
        let keyless = Level::before(Feature::ClusterKey);
        if now > keyless || next <= keyless {
            return Ok(next);
        }
        match self.key.advance(raft) {
            Ok(()) => Ok(next),
            Err(_) if now < keyless => Ok(keyless),
            Err(obstacle) => Err(obstacle),
        }
    }

    /// Why the level is not being raised, as far as this node knows.
    pub fn held_by(&self) -> Option<String> {
        self.obstacle.as_ref().map(|it| it.why.to_string())
    }

    /// Logs the refusal of an applicant whose binary is too old. It is logged only once, because
    /// the applicant retries several times a second.
    pub fn on_refusal(&mut self, refusal: &Refusal) {
        if let Refusal::Level { slot, text } = refusal
            && self.refused != *slot
        {
            log::warn!("refusing to admit {slot}: {text}");
            self.refused.clone_from(slot);
        }
    }

    /// All nodes whose levels count, except `own`.
    fn others(
        &mut self,
        configuration: &Configuration,
        (own, links): (MemberId, &[PeerReport]),
        now_ms: Millis,
    ) -> Vec<Party> {
        let level = |id| links.iter().find(|link| link.id == id).and_then(|link| link.level);
        let members = || configuration.members.iter().filter(|member| member.id != own);
        for Member { id, slot, .. } in members() {
            match (self.seen.iter_mut().find(|seen| seen.id == *id), level(*id)) {
                (Some(seen), _) => seen.at_ms = now_ms,
                (None, Some(level)) => {
                    self.seen.push(Seen { id: *id, slot: slot.clone(), level, at_ms: now_ms });
                }
                (None, None) => {}
            }
        }
        let has_successor =
            |slot: &String| configuration.members.iter().any(|member| member.slot == *slot);
        let is_member = |id| configuration.member(id).is_some();
        self.seen.retain(|seen| {
            is_member(seen.id)
                || !has_successor(&seen.slot) && now_ms.saturating_sub(seen.at_ms) < LEVEL_WAIT_MS
        });
        let former = self.seen.iter().filter(|seen| !is_member(seen.id));
        let former = former.map(|it| Party::Former { slot: it.slot.clone(), level: it.level });
        members().map(|member| Party::Member(member.id, level(member.id))).chain(former).collect()
    }

    fn record_obstacle(&mut self, why: Option<Obstacle>, level: Level, now_ms: Millis) {
        let Some(why) = why else { return self.obstacle = None };
        let is_memory = matches!(why, Obstacle::Memory { .. });
        // The sizes in a memory obstacle change with every write.
        let is_same = |known: &Holdup| match is_memory {
            true => discriminant(&known.why) == discriminant(&why),
            false => known.why == why,
        };
        // Nodes that have just started need a moment to find each other.
        let known = self.obstacle.take().filter(is_same);
        let mut next_log_ms = known.map_or(now_ms + LEVEL_LOG_DELAY_MS, |known| known.next_log_ms);
        if now_ms >= next_log_ms {
            next_log_ms = if is_memory { now_ms + MEMORY_WARNING_MS } else { Millis::MAX };
            let severity = if is_memory { log::Level::Warn } else { log::Level::Info };
            let highest = Level::HIGHEST;
            log::log!(severity, "the cluster stays at level {level} of {highest}: {why}");
        }
        self.obstacle = Some(Holdup { why, next_log_ms });
    }
}

/// Appends the entry that raises the level. Its seed may become the secret hash seed, so it must be
/// independent of the seeds of other entries, which clients can infer from random replies.
fn announce(raft: &mut Raft, level: Level) -> bool {
    raft.reseed(random_id() as u64);
    let is_appended = raft.announce(LEVELS, level.to_announce());
    raft.reseed(random_id() as u64);
    is_appended
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configuration(members: &[(u64, &str)]) -> Configuration {
        let member = |(id, slot): &(u64, &str)| Member {
            id: MemberId(*id),
            slot: (*slot).to_owned(),
            boot: u128::from(*id),
            client_address: String::new(),
            peer_address: String::new(),
            observer: false,
        };
        Configuration { members: members.iter().map(member).collect(), ..Default::default() }
    }

    fn link(id: u64, level: Option<Level>) -> PeerReport {
        let (id, state) = (MemberId(id), "connected");
        let (connections, errors, connected_at_ms, via) = (1, 0, None, None);
        PeerReport {
            id,
            state,
            connections,
            errors,
            connected_at_ms,
            level,
            via,
            is_silent: false,
            reaches: Default::default(),
        }
    }

    #[test]
    fn a_departed_member_counts_until_it_is_replaced_or_times_out() {
        let mut upgrade = Upgrade::default();
        let own = MemberId(1);
        let mut others = |members: &[(u64, &str)], links: &[PeerReport], now_ms| {
            upgrade.others(&configuration(members), (own, links), now_ms)
        };
        let old = Some(Level::FIRST);
        let members = [(1, "a"), (2, "b"), (3, "c")];
        let both = [link(2, old), link(3, None)];
        let expected = [Party::Member(MemberId(2), old), Party::Member(MemberId(3), None)];
        assert_eq!(others(&members, &both, 0), expected);
        let former = Party::Former { slot: "b".to_owned(), level: Level::FIRST };
        assert_eq!(others(&[(1, "a")], &[], LEVEL_WAIT_MS - 1), [former]);
        assert_eq!(others(&[(1, "a")], &[], LEVEL_WAIT_MS), []);
        others(&members, &both, LEVEL_WAIT_MS);
        let new = [Party::Member(MemberId(4), None)];
        assert_eq!(others(&[(1, "a"), (4, "b")], &[], LEVEL_WAIT_MS + 1), new);
    }
}
