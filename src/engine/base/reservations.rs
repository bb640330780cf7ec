//! The memory that net roles have asked a cache to keep free for large requests.
//!
//! A request needs memory on its own node while it arrives, and on every node while it runs. Any
//! number may arrive at once, but they run one at a time, in the order in which they became
//! complete. So a slow sender holds up no other request, and the room for running is needed once.

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::limits::{MEMBERS_MAX, NET_CORES_MAX};
use crate::numbers::MemberId;

/// No sum of all reservations overflows.
const BYTES_MAX: u64 = 1 << 48;

/// What one net role asks for. The default is nothing.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Reservation {
    /// The buffers of its large requests.
    pub(crate) input: u64,
    /// The role's number for the complete request that is to run next; 0 if there is none.
    pub(crate) request: u64,
    /// What that request adds to the data.
    pub(crate) growth: u64,
    /// What it allocates while it runs.
    pub(crate) working: u64,
}

/// A net role.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Holder {
    pub(crate) member: u64,
    pub(crate) stream: u64,
}

/// Those with a request are in the order of their turns.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Reservations(Vec<(Holder, Reservation)>);

/// How far the cache has come with the request whose turn it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Readiness {
    #[default]
    Evicting,
    Ready,
    /// No more keys will be evicted, and the request may not fit.
    Short,
}

impl Reservations {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.0.len() <= MEMBERS_MAX * NET_CORES_MAX
            && self.0.iter().all(|(holder, it)| {
                holder.stream < NET_CORES_MAX as u64
                    && it.input.max(it.growth).max(it.working) <= BYTES_MAX
            })
    }

    pub(crate) fn of(&self, holder: Holder) -> Reservation {
        self.0.iter().find(|it| it.0 == holder).map(|it| it.1).unwrap_or_default()
    }

    pub(crate) fn has_member(&self, member: MemberId) -> bool {
        self.0.iter().any(|it| it.0.member == member.0)
    }

    /// The one whose request runs next.
    pub(crate) fn first(&self) -> Option<(Holder, Reservation)> {
        self.0.iter().copied().find(|it| it.1.request != 0)
    }

    /// The memory that is reserved now.
    pub(crate) fn bytes(&self) -> usize {
        self.first().map_or(0, |(_, it)| it.input + it.working) as usize + self.waiting_bytes()
    }

    /// The most input that any node holds for later turns.
    pub(crate) fn waiting_bytes(&self) -> usize {
        let first = self.first();
        let of_member = |member: u64| -> u64 {
            let own = self.0.iter().filter(|it| it.0.member == member && Some(**it) != first);
            own.map(|it| it.1.input).sum()
        };
        self.0.iter().map(|it| of_member(it.0.member)).max().unwrap_or(0) as usize
    }

    /// A holder keeps its place for as long as its request stays the same.
    pub(crate) fn set(&mut self, holder: Holder, new: Reservation) {
        self.0.retain(|it| it.0 != holder || it.1.request == new.request);
        match self.0.iter_mut().find(|it| it.0 == holder) {
            Some((_, old)) => *old = new,
            None => self.0.push((holder, new)),
        }
        self.0.retain(|it| it.1 != Reservation::default());
    }

    pub(crate) fn keep_members(&mut self, is_kept: impl Fn(MemberId) -> bool) {
        self.0.retain(|it| is_kept(MemberId(it.0.member)));
    }
}
