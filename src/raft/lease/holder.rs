//! The holder's side of a lease: asking for it, using it and giving it back.

use super::message::Request;
use crate::raft::Raft;
use crate::raft::types::{Index, Millis};

/// A lease is renewed at least this often within its duration.
const RENEWALS_PER_LEASE: Millis = 4;

/// What a valid lease guarantees to the reads that have arrived so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Lease {
    /// No later entry is committed, and this member's log has all entries up to here. A read may
    /// run before these are applied if none of them affects its result.
    pub through: Index,
    /// An estimate of the leader's log clock, as in [`ReadReady`](crate::raft::ReadReady).
    pub at_ms: Millis,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Holder {
    is_wanted: bool,
    /// The time of the last request. It also identifies the request, so it always increases.
    asked_ms: Option<Millis>,
    /// Grants for requests up to this one are ignored.
    released_ms: Option<Millis>,
    grant: Option<Grant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Grant {
    asked_ms: Millis,
    duration_ms: Millis,
    /// The leader's commit index when it started to wait for this member, or a later one.
    index: Index,
    /// The leader's log clock at some time between the request and `received_ms`.
    at_ms: Millis,
    /// Set by the first reading of the clock after the grant has arrived.
    received_ms: Option<Millis>,
}

impl Holder {
    pub(super) fn on_grant(
        &mut self,
        asked_ms: Millis,
        duration_ms: Millis,
        index: Index,
        at_ms: Millis,
    ) {
        let is_open = self.released_ms < Some(asked_ms) && Some(asked_ms) <= self.asked_ms;
        if is_open && self.grant.is_none_or(|grant| grant.asked_ms < asked_ms) {
            self.grant = Some(Grant { asked_ms, duration_ms, index, at_ms, received_ms: None });
        }
    }
}

impl Raft {
    /// Sets whether this member asks for a lease. Turning this off gives the lease back, so that
    /// no write has to wait for it to expire. Do that before the member stops.
    pub fn want_lease(&mut self, is_wanted: bool) {
        self.dirty |= self.leases.holder.is_wanted != is_wanted;
        self.leases.holder.is_wanted = is_wanted;
    }

    /// Whether this member asks for a lease, and could be given one.
    pub fn wants_lease(&self) -> bool {
        self.leases.holder.is_wanted && self.configuration().may_serve(self.id)
    }

    pub(super) fn renew_lease(&mut self, clock_ms: Millis) {
        // The leader's election timeout may differ from this member's.
        let duration_ms = match self.announced_lease_ms() {
            0 => self.configured_lease_ms(),
            announced_ms => announced_ms,
        };
        let longest_ms = duration_ms / RENEWALS_PER_LEASE;
        let interval_ms = self.config.heartbeat_interval_ms.min(longest_ms).max(1);
        let is_due = self.leases.holder.asked_ms.is_none_or(|ms| clock_ms >= ms + interval_ms);
        if is_due && self.wants_lease() && self.leader_id().is_some() && !self.is_leader_stalled() {
            self.leases.holder.asked_ms = Some(clock_ms);
            self.send_lease_request(Request::Acquire { asked_ms: clock_ms });
        }
    }

    pub(super) fn valid_lease(&mut self, clock_ms: Millis) -> Option<Lease> {
        let through = match self.is_leader() {
            true => self.read_index_for(self.id),
            false => self.commit_index.max(self.verified_index),
        };
        let is_wanted = self.wants_lease();
        let grant = self.leases.holder.grant.as_mut()?;
        let received_ms = *grant.received_ms.get_or_insert(clock_ms);
        let age_ms = clock_ms.saturating_sub(grant.asked_ms);
        let is_valid = is_wanted && age_ms < grant.duration_ms && grant.index <= through;
        let at_ms = grant.at_ms.saturating_add(clock_ms.saturating_sub(received_ms));
        is_valid.then_some(Lease { through, at_ms })
    }

    /// The lease and its end on the lease clock. Until then, it holds for later reads too, provided
    /// that the caller asks again before it sends any message of this member.
    pub(crate) fn lasting_lease(&mut self, clock_ms: Millis) -> Option<(Lease, Millis)> {
        let end_ms = self.leases.holder.grant.map(|it| it.asked_ms + it.duration_ms);
        self.valid_lease(clock_ms).zip(end_ms)
    }

    /// Gives back the lease, including any grant that is still in flight.
    pub(super) fn release_lease(&mut self) {
        let holder = &mut self.leases.holder;
        let Some(asked_ms) = holder.asked_ms else { return };
        holder.grant = None;
        holder.released_ms = Some(asked_ms);
        self.send_lease_request(Request::Release { asked_ms });
    }

    pub(in crate::raft) fn release_unwanted_lease(&mut self) {
        let Holder { asked_ms, released_ms, .. } = self.leases.holder;
        if asked_ms != released_ms && !self.wants_lease() {
            self.release_lease();
        }
    }

    /// A lease relies on `verified_index`, which is valid for one leader only.
    pub(in crate::raft) fn forget_lease(&mut self) {
        self.leases.holder.grant = None;
    }
}
