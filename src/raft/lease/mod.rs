//! Read leases: linearizable reads on any member without a round trip.
//!
//! A lease is a read index that stays valid for a fixed time. During that time, the leader commits
//! nothing that the holder has not acknowledged, so the holder's log contains every committed
//! entry. A new leader commits nothing until the leases of its predecessors have expired.
//!
//! This is the only part of consensus whose safety depends on time. It assumes that the rates of
//! the members' lease clocks differ by at most 10%. The clocks need not be synchronized.
//!
//! # The caller's obligations
//! - Call [`Raft::allow_leases`] on every member, with the same channel, before any member calls
//!   [`Raft::want_lease`].
//! - Call [`Raft::advance_leases`] on every tick, and whenever [`Raft::awaits_lease_clock`]. Its
//!   clock must keep counting while the process or the machine is suspended.

mod announcement;
mod grantor;
mod holder;
mod message;

pub(super) use self::grantor::Grantor;
pub use self::holder::Lease;
pub(super) use self::message::is_lease_id;

use self::announcement::Announcement;
use self::holder::Holder;
use self::message::{Request, Response};
use super::message::Body;
use super::role::Role;
use super::types::{Index, MemberId, Millis, Stream};
use super::{NUMBER_MAX, Raft};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Leases {
    /// The announcement channel for the lease duration. `None` if leases are not allowed.
    channel: Option<Stream>,
    holder: Holder,
}

impl Raft {
    /// Makes this member grant leases when it leads, and respect those of earlier leaders. The
    /// caller must use the announcement channel for nothing else.
    pub fn allow_leases(&mut self, channel: Stream) {
        self.leases.channel = Some(channel);
    }

    /// Whether this member has lease work that cannot wait for the next tick.
    pub fn awaits_lease_clock(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.grantor.awaits_clock())
    }

    /// Grants, expires and renews leases. Returns this member's lease, if it is valid for the reads
    /// that arrived before `clock_ms`.
    ///
    /// `clock_ms` must have been read after the arrival of every message that was passed to
    /// [`Self::step`]. It must be below 2^42.
    pub fn advance_leases(&mut self, clock_ms: Millis) -> Option<Lease> {
        self.renew_lease(clock_ms);
        self.grant_leases(clock_ms);
        self.valid_lease(clock_ms)
    }

    /// The duration of the leases that may exist according to the log, or 0 if none can.
    pub(super) fn announced_lease_ms(&self) -> Millis {
        self.announced_leases().duration_ms
    }

    /// Whether, according to the log, a member other than the leader may hold a lease.
    pub(super) fn may_followers_lease(&self) -> bool {
        let announced = self.announced_leases();
        announced.duration_ms > 0 && !announced.is_leader_only
    }

    fn announced_leases(&self) -> Announcement {
        let seq = self.leases.channel.map(|channel| self.announced(channel));
        seq.map(Announcement::from_seq).unwrap_or_default()
    }

    /// Precondition: [`is_lease_id`].
    pub(super) fn on_lease_request(&mut self, from: MemberId, id: u64) {
        let may_hold = self.leases.channel.is_some() && self.configuration().may_serve(from);
        let Role::Leader(leader) = &mut self.role else { return };
        match Request::from_id(id) {
            Some(Request::Acquire { asked_ms }) if may_hold => {
                leader.grantor.on_acquire(from, asked_ms);
            }
            Some(Request::Release { asked_ms }) => leader.grantor.on_release(from, asked_ms),
            Some(Request::Acquire { .. }) | None => {}
        }
    }

    /// Precondition: [`is_lease_id`], and the response is from the current leader.
    pub(super) fn on_lease_response(&mut self, id: u64, index: Index, at_ms: Millis) {
        match Response::from_id(id) {
            Some(Response::Grant { asked_ms, duration_ms }) if at_ms < NUMBER_MAX => {
                self.leases.holder.on_grant(asked_ms, duration_ms, index, at_ms);
            }
            Some(Response::Recall) => self.release_lease(),
            Some(Response::Grant { .. }) | None => {}
        }
    }

    /// The leader holds a lease by the same rules as any other member.
    fn send_lease_request(&mut self, request: Request) {
        let Some(leader_id) = self.leader_id() else { return };
        self.dirty = true;
        match leader_id == self.id {
            true => self.on_lease_request(self.id, request.to_id()),
            false => self.send(leader_id, Body::ReadIndexRequest { id: request.to_id() }),
        }
    }
}

#[cfg(test)]
mod tests;
