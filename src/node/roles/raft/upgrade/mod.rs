//! Raises the level of the cluster while this node leads. [`crate::level`] describes the rules.

pub(super) mod cluster_key;

use std::sync::atomic::Ordering::Relaxed;

use self::cluster_key::Distribution;
use super::membership::Refusal;
use crate::base::limits::{LEVEL_LOG_DELAY_MS, LEVEL_WAIT_MS};
use crate::level::{self, LEVELS, Level, Obstacle, Party};
use crate::net::peer::{Links, PeerReport};
use crate::node::shared::settings::Live;
use crate::node::shared::status::RaftStatus;
use crate::node::shared::{Shared, random_id};
use crate::numbers::{MemberId, Millis, Seq};
use crate::raft::Raft;
use crate::raft::types::{Configuration, Member};

/// Tracks the members' levels while the cluster is below the highest level of this binary.
#[derive(Default)]
pub(super) struct Upgrade {
    /// The current and recently departed members whose levels are known.
    seen: Vec<Seen>,
    obstacle: Option<Holdup>,
    /// The node name of the last applicant that was refused because of its level.
    refused: String,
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
    /// `None` once it has been logged.
    log_at_ms: Option<Millis>,
}

/// On the first leader of a new cluster, announces its level. Call it between the election and the
/// next output of consensus, which may append batches.
#[inline]
pub(super) fn announce_first_level(raft: &mut Raft) {
    if raft.is_leader() && raft.announced(LEVELS) == Seq(0) {
        // The entry's seed becomes the secret hash seed, so it must be independent of the seeds of
        // other entries, which clients can infer from random replies.
        raft.reseed(random_id() as u64);
        raft.announce(LEVELS, Level::LOWEST.to_announce());
        raft.reseed(random_id() as u64);
    }
}

/// Publishes the last level in the log, and returns it. A log without one counts as the lowest.
pub(super) fn publish_log_level(raft: &Raft, status: &RaftStatus) -> Level {
    let level = Level::announced(raft.announced(LEVELS)).max(Level::LOWEST);
    status.log_level.store(level.number(), Relaxed);
    level
}

impl Upgrade {
    /// On the leader, raises the level if all members support a higher one.
    pub(crate) fn tick(
        &mut self,
        raft: &mut Raft,
        links: &Links,
        (shared, live): (&Shared, &Live),
        now_ms: Millis,
    ) {
        let level = publish_log_level(raft, &shared.raft);
        if level >= Level::HIGHEST {
            self.obstacle = None;
            self.seen.clear();
            return;
        }
        let others = self.others(raft.configuration(), (raft.id(), &links.report()), now_ms);
        let mut next = level::next(level, &others, live.holds_level);
        if matches!(next, Ok(Some(_))) && raft.is_leader() {
            next = self.key.advance(raft).and(next);
        }
        if let Ok(Some(next)) = next
            && raft.announce(LEVELS, next.to_announce())
        {
            log::info!("raising the cluster from level {level} to {next}: all members support it");
        }
        self.record_obstacle(next.err(), level, now_ms);
    }

    /// Why the level is not being raised, as far as this node knows.
    pub(crate) fn held_by(&self) -> Option<String> {
        self.obstacle.as_ref().map(|it| it.why.to_string())
    }

    /// Logs the refusal of an applicant whose binary is too old. It is logged only once, because
    /// the applicant retries several times a second.
    pub(crate) fn on_refusal(&mut self, refusal: &Refusal) {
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
        // Nodes that have just started need a moment to find each other.
        let known = self.obstacle.take().filter(|known| known.why == why);
        let mut log_at_ms = known.map_or(Some(now_ms + LEVEL_LOG_DELAY_MS), |it| it.log_at_ms);
        if log_at_ms.take_if(|at_ms| now_ms >= *at_ms).is_some() {
            log::info!("the cluster stays at level {level} of {}: {why}", Level::HIGHEST);
        }
        self.obstacle = Some(Holdup { why, log_at_ms });
    }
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
        let old = Some(Level::LOWEST);
        let members = [(1, "a"), (2, "b"), (3, "c")];
        let both = [link(2, old), link(3, None)];
        let expected = [Party::Member(MemberId(2), old), Party::Member(MemberId(3), None)];
        assert_eq!(others(&members, &both, 0), expected);
        let former = Party::Former { slot: "b".to_owned(), level: Level::LOWEST };
        assert_eq!(others(&[(1, "a")], &[], LEVEL_WAIT_MS - 1), [former]);
        assert_eq!(others(&[(1, "a")], &[], LEVEL_WAIT_MS), []);
        others(&members, &both, LEVEL_WAIT_MS);
        let new = [Party::Member(MemberId(4), None)];
        assert_eq!(others(&[(1, "a"), (4, "b")], &[], LEVEL_WAIT_MS + 1), new);
    }
}
