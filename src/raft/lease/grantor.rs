//! The leader's side of leases: granting them, and holding back commits for their holders.
//!
//! Before its first grant, the leader commits an announcement of the lease duration, so that every
//! later leader knows how long to wait. Once no lease is left, it announces a duration of 0. A
//! leadership transfer does that first, so its target need not wait. The announcement also says
//! whether followers may hold leases, since they commit nothing early in that case.

use std::mem;

use super::announcement::Announcement;
use super::message::{DURATION_BITS, Response};
use crate::raft::Raft;
use crate::raft::progress::ProgressState;
use crate::raft::role::{Leader, Role};
use crate::raft::types::{EntryBody, Index, MemberId, Millis, Payload};

/// A lease lasts this fraction of the election timeout, so that a leadership transfer can wait for
/// a dead holder before it times out.
const TIMEOUT_SHARE: Millis = 2;

/// The leader waits `1 / DRIFT_SHARE` longer than a lease lasts, in case its clock is faster.
const DRIFT_SHARE: Millis = 8;

/// The leader's clock and the holder's are each rounded to whole milliseconds.
const ROUNDING_MS: Millis = 2;

/// The leader ends leases after this many election timeouts without a request.
const IDLE_TIMEOUTS: Millis = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Grantor {
    /// At most one per member of a configuration.
    records: Vec<Record>,
    inherited: Inherited,
    /// Some member has asked for a lease shortly before this time.
    wanted_until_ms: Millis,
    /// Likewise for the members other than the leader.
    shared_until_ms: Millis,
    /// The entry with which this leader announced the current duration, if it did.
    announced_index: Index,
    /// Something has happened that should not wait for the next tick.
    has_news: bool,
}

/// The leases that earlier leaders may have granted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Inherited {
    #[default]
    Expired,
    /// The clock has not been read since the election.
    Untimed,
    Until(Millis),
}

/// What the leader knows about one member's lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Record {
    id: MemberId,
    /// The last request received or released, on the member's clock.
    asked_ms: Millis,
    is_unanswered: bool,
    /// The end of the log at the previous request. The member keeps up if it has that by now.
    expected_index: Index,
    /// From this time on, the previous request is too old to show that the member keeps up.
    stale_ms: Millis,
    /// Until this time, the member may be using a lease.
    held_until_ms: Option<Millis>,
    is_recalled: bool,
}

/// How long the leader must assume that a lease of this duration lasts.
fn with_margin(duration_ms: Millis) -> Millis {
    duration_ms + duration_ms / DRIFT_SHARE + ROUNDING_MS
}

impl Grantor {
    /// `announced_ms` is the lease duration in the log of the new leader.
    pub(crate) fn new(announced_ms: Millis) -> Self {
        let inherited = if announced_ms > 0 { Inherited::Untimed } else { Inherited::Expired };
        Self { inherited, ..Self::default() }
    }

    pub(super) fn awaits_clock(&self) -> bool {
        self.has_news || self.inherited == Inherited::Untimed
    }

    pub(super) fn on_acquire(&mut self, id: MemberId, asked_ms: Millis) {
        match self.records.iter_mut().find(|record| record.id == id) {
            Some(record) if asked_ms <= record.asked_ms => return,
            Some(record) => (record.asked_ms, record.is_unanswered) = (asked_ms, true),
            None => {
                self.records.push(Record { id, asked_ms, is_unanswered: true, ..Record::default() })
            }
        }
        self.has_news = true;
    }

    pub(super) fn on_release(&mut self, id: MemberId, asked_ms: Millis) {
        let is_covered = |record: &&mut Record| record.id == id && record.asked_ms <= asked_ms;
        if let Some(record) = self.records.iter_mut().find(is_covered) {
            *record = Record { asked_ms, is_unanswered: false, held_until_ms: None, ..*record };
            self.has_news = true;
        }
    }

    fn holders(&self) -> impl Iterator<Item = MemberId> {
        self.records.iter().filter(|record| record.held_until_ms.is_some()).map(|record| record.id)
    }

    /// Returns whether any lease has expired.
    fn expire(&mut self, clock_ms: Millis, announced_ms: Millis) -> bool {
        let before = self.inherited;
        self.inherited = match before {
            Inherited::Untimed => Inherited::Until(clock_ms + with_margin(announced_ms)),
            Inherited::Until(until_ms) if clock_ms < until_ms => before,
            Inherited::Until(_) | Inherited::Expired => Inherited::Expired,
        };
        let mut has_expired = self.inherited == Inherited::Expired && before != self.inherited;
        for record in &mut self.records {
            has_expired |= record.held_until_ms.take_if(|until_ms| clock_ms >= *until_ms).is_some();
        }
        has_expired
    }
}

impl Leader {
    /// The highest index that the leader `own_id` may commit without breaking a lease.
    pub(in crate::raft) fn lease_limit(&self, own_id: MemberId) -> Index {
        if self.grantor.inherited != Inherited::Expired {
            return Index::ZERO;
        }
        let others = self.grantor.holders().filter(|id| *id != own_id);
        others.map(|id| self.match_index(id)).min().unwrap_or(Index(u64::MAX))
    }
}

impl Raft {
    /// The members that this leader must assume to hold a lease, itself included.
    pub fn lease_holders(&self) -> impl Iterator<Item = MemberId> {
        self.grantor().into_iter().flat_map(Grantor::holders)
    }

    /// Whether this member leads, and the announcement that allows leases is committed.
    pub(in crate::raft) fn may_grant_leases(&self) -> bool {
        self.announced_lease_ms() > 0
            && self.has_committed_own_term()
            && self.grantor().is_some_and(|grantor| grantor.announced_index <= self.commit_index)
    }

    /// Asks for the clock, so that a transfer or a membership change recalls leases immediately.
    pub(in crate::raft) fn review_leases(&mut self) {
        let has_leases = self.announced_lease_ms() > 0;
        if let Role::Leader(leader) = &mut self.role {
            leader.grantor.has_news |= has_leases;
        }
    }

    /// The duration of the leases that this member grants when it leads.
    pub(super) fn configured_lease_ms(&self) -> Millis {
        (self.config.election_timeout_ms / TIMEOUT_SHARE).min((1 << DURATION_BITS) - 1)
    }

    fn grantor(&self) -> Option<&Grantor> {
        match &self.role {
            Role::Leader(leader) => Some(&leader.grantor),
            _ => None,
        }
    }

    pub(super) fn grant_leases(&mut self, clock_ms: Millis) {
        let announced_ms = self.announced_lease_ms();
        let (_, configuration) =
            self.configurations.last().expect("invariant: there is always a configuration");
        let Role::Leader(leader) = &mut self.role else { return };
        let grantor = &mut leader.grantor;
        self.dirty |= grantor.expire(clock_ms, announced_ms);
        grantor.records.retain(|it| it.held_until_ms.is_some() || configuration.may_serve(it.id));
        for record in grantor.records.iter().filter(|record| record.is_unanswered) {
            grantor.wanted_until_ms = clock_ms + IDLE_TIMEOUTS * self.config.election_timeout_ms;
            if record.id != self.id {
                grantor.shared_until_ms = grantor.wanted_until_ms;
            }
        }
        let is_leader_only = clock_ms >= grantor.shared_until_ms;
        let will_lead = self.transfer.is_none() && configuration.voters.contains(&self.id);
        let wanted = match will_lead && clock_ms < grantor.wanted_until_ms {
            true => Announcement { duration_ms: self.configured_lease_ms(), is_leader_only },
            false => Announcement::default(),
        };
        let grants = wanted == self.announced_leases() && self.may_grant_leases();
        for (id, response) in self.decide_leases(clock_ms, grants.then_some(wanted.duration_ms)) {
            self.dirty = true;
            match response {
                Response::Grant { .. } => self.confirm_read(id, response.to_id()),
                Response::Recall => self.send_read_index(id, response.to_id(), Index::ZERO),
            }
        }
        if wanted != self.announced_leases() {
            self.announce_leases(wanted);
        }
        if let Role::Leader(leader) = &mut self.role {
            leader.grantor.has_news = false;
        }
    }

    /// Answers the new requests with leases of `duration_ms`, or recalls all leases if it is
    /// `None`. A refused request gets no response.
    fn decide_leases(
        &mut self,
        clock_ms: Millis,
        duration_ms: Option<Millis>,
    ) -> Vec<(MemberId, Response)> {
        let mut responses = Vec::new();
        let Role::Leader(leader) = &mut self.role else { return responses };
        let Leader { grantor, peers, .. } = &mut **leader;
        for record in &mut grantor.records {
            let is_new = mem::take(&mut record.is_unanswered);
            // A member that returns after a pause would stall commits again while it catches up.
            let expected_index = match clock_ms < record.stale_ms {
                true => record.expected_index,
                false => record.expected_index.max(self.commit_index),
            };
            if is_new {
                record.expected_index = self.log.last_index();
                record.stale_ms = clock_ms + duration_ms.unwrap_or(0);
            }
            let is_slow = self.slow_members.iter().any(|(id, _)| *id == record.id);
            let peer = peers.iter().find(|peer| peer.id == record.id && !is_slow);
            let keeps_up = record.id == self.id
                || peer.is_some_and(|peer| {
                    peer.state == ProgressState::Replicate && peer.match_index >= expected_index
                });
            match duration_ms {
                Some(duration_ms) if is_new && keeps_up => {
                    record.held_until_ms = Some(clock_ms + with_margin(duration_ms));
                    record.is_recalled = false;
                    let grant = Response::Grant { asked_ms: record.asked_ms, duration_ms };
                    responses.push((record.id, grant));
                }
                // A new request shows that an earlier recall may have been lost.
                None if record.held_until_ms.is_some() && (is_new || !record.is_recalled) => {
                    record.is_recalled = true;
                    responses.push((record.id, Response::Recall));
                }
                _ => {}
            }
        }
        responses
    }

    /// Announces future leases, provided that all earlier ones have ended.
    fn announce_leases(&mut self, announcement: Announcement) {
        let Some(stream) = self.leases.channel else { return };
        // A leader commits only after the leases of its predecessors have expired.
        if !self.has_committed_own_term() || self.lease_holders().next().is_some() {
            return;
        }
        let seq = announcement.seq_after(self.announced(stream));
        let (origin, payload) = (MemberId::NONE, Payload::empty());
        let index = self.append(EntryBody::Batch { origin, stream, seq, payload });
        if let Role::Leader(leader) = &mut self.role {
            leader.grantor.announced_index = index;
        }
    }
}
