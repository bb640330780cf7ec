//! The core types: members, configurations, entries and payloads.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use rkyv::util::AlignedVec;

use crate::base::attachment::Attachment;
use crate::base::limits::MEMBERS_MAX;
use crate::base::shared_bytes::SharedBytes;

pub use crate::base::limits::ENTRY_HEADER_BYTES;
pub use crate::numbers::{
    Boot, ClusterId, Index, MemberId, Millis, Round, Seq, Stream, Term, Ticket,
};

/// Alignment of every payload in memory and on the wire, in bytes. An rkyv archive may need this
/// much.
pub const PAYLOAD_ALIGNMENT: usize = 16;

/// The opaque content of an entry: a slice of a shared, 16-byte aligned buffer.
///
/// A payload is built once and sent to every peer from the same buffer. On a follower, it is a
/// slice of the received frame. Cloning only increments a reference count.
#[derive(Clone)]
pub struct Payload {
    buffer: Arc<AlignedVec>,
    start: usize,
    len: usize,
    checksum: u32,
    /// Large arguments that are stored in separate buffers and referenced from the payload.
    attached: Option<Arc<Vec<Attachment>>>,
}

impl Payload {
    /// Wraps all of `buffer` and computes its checksum, which is then reused for the payload's
    /// lifetime.
    pub fn new(buffer: AlignedVec) -> Self {
        let len = buffer.len();
        let checksum = libdeflater::crc32(&buffer);
        Self { buffer: Arc::new(buffer), start: 0, len, checksum, attached: None }
    }

    pub fn empty() -> Self {
        Self::new(AlignedVec::new())
    }

    /// A slice of a received frame. `None` if the slice is out of bounds, is misaligned, or fails
    /// the checksum.
    pub fn from_frame(
        buffer: &Arc<AlignedVec>,
        start: usize,
        len: usize,
        checksum: u32,
    ) -> Option<Self> {
        let bytes = buffer.get(start..start.checked_add(len)?)?;
        if !start.is_multiple_of(PAYLOAD_ALIGNMENT) || libdeflater::crc32(bytes) != checksum {
            return None;
        }
        Some(Self { buffer: Arc::clone(buffer), start, len, checksum, attached: None })
    }

    pub fn as_slice(&self) -> &[u8] {
        &self.buffer[self.start..self.start + self.len]
    }

    /// A shared, zero-copy view of the bytes.
    pub(crate) fn shared(&self) -> SharedBytes {
        SharedBytes::part(&self.buffer, self.start..self.start + self.len)
    }

    /// Wraps a slice of `buffer`, and computes its checksum unless that is known. Panics if the
    /// slice is misaligned.
    pub(crate) fn part(
        buffer: &Arc<AlignedVec>,
        (start, len): (usize, usize),
        checksum: Option<u32>,
    ) -> Self {
        assert!(start.is_multiple_of(PAYLOAD_ALIGNMENT), "the part is aligned");
        let checksum = checksum.unwrap_or_else(|| libdeflater::crc32(&buffer[start..start + len]));
        Self { buffer: Arc::clone(buffer), start, len, checksum, attached: None }
    }

    /// Adds the attachments that the payload references.
    pub(crate) fn with_attached(self, attached: Vec<Attachment>) -> Self {
        let attached = (!attached.is_empty()).then(|| Arc::new(attached));
        Self { attached, ..self }
    }

    pub(crate) fn attached(&self) -> &[Attachment] {
        self.attached.as_ref().map_or(&[], |attached| attached)
    }

    /// The size of the payload including its attachments.
    pub(crate) fn weight(&self) -> usize {
        self.len + self.attached().iter().map(|it| it.buffer.len()).sum::<usize>()
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// How long a slow link takes for it, without the attachments.
    pub(crate) fn transfer_ms(&self) -> Millis {
        self.len as u64 / super::request_timeout::SLOW_LINK_BYTES_PER_MS
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// CRC-32 of the bytes.
    pub fn checksum(&self) -> u32 {
        self.checksum
    }
}

impl PartialEq for Payload {
    fn eq(&self, other: &Self) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl Eq for Payload {}

impl Hash for Payload {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_slice().hash(state);
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Payload({} bytes, crc {:08x})", self.len, self.checksum)
    }
}

/// The cluster's members and their roles. A configuration is active as soon as it is appended
/// (dissertation 4.1), so truncating its entry reverts it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Configuration {
    /// The voters. In a joint configuration, the incoming voters (C_new).
    pub voters: Vec<MemberId>,
    /// The outgoing voters (C_old). Empty unless the configuration is joint.
    pub voters_outgoing: Vec<MemberId>,
    /// Members that receive the log but do not count toward a quorum.
    pub learners: Vec<MemberId>,
    /// A description of each member named above, sorted by id.
    pub members: Vec<Member>,
}

/// A cluster member, as described by its admission entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    pub id: MemberId,
    /// The node name, which stays the same across restarts.
    pub slot: String,
    pub boot: Boot,
    /// The `host:port` for client connections.
    pub client_address: String,
    /// The `host:port` for peer connections.
    pub peer_address: String,
    /// An observer serves clients like a voter, but stays a learner and never counts toward a
    /// quorum.
    pub observer: bool,
}

/// A process that asks to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Applicant {
    /// The node name, which stays the same across restarts.
    pub slot: String,
    pub boot: Boot,
    /// The `host:port` for client connections.
    pub client_address: String,
    /// The `host:port` for peer connections.
    pub peer_address: String,
    /// Whether the process joins as a permanent learner.
    pub observer: bool,
}

impl Applicant {
    /// The member that this process becomes when the entry at `id` admits it.
    pub fn admitted(self, id: MemberId) -> Member {
        let Self { slot, boot, client_address, peer_address, observer } = self;
        Member { id, slot, boot, client_address, peer_address, observer }
    }
}

impl Member {
    /// The approximate size, in memory and on the wire.
    fn bytes(&self) -> usize {
        128 + self.slot.len() + self.client_address.len() + self.peer_address.len()
    }
}

impl Configuration {
    pub fn is_joint(&self) -> bool {
        !self.voters_outgoing.is_empty()
    }

    pub fn is_voter(&self, id: MemberId) -> bool {
        self.voters.contains(&id) || self.voters_outgoing.contains(&id)
    }

    /// Whether the configuration is valid: each list contains only described members, without
    /// duplicates, and there are at most [`MEMBERS_MAX`] members.
    pub(super) fn is_valid(&self) -> bool {
        let are_members = |ids: &[MemberId]| {
            let is_new = |at: usize| !ids[..at].contains(&ids[at]);
            ids.iter().all(|id| self.member(*id).is_some()) && (0..ids.len()).all(is_new)
        };
        self.members.len() <= MEMBERS_MAX
            && self.members.windows(2).all(|pair| pair[0].id < pair[1].id)
            && [&self.voters, &self.voters_outgoing, &self.learners]
                .into_iter()
                .all(|ids| are_members(ids))
    }

    pub fn is_learner(&self, id: MemberId) -> bool {
        self.learners.contains(&id)
    }

    pub fn is_observer(&self, id: MemberId) -> bool {
        self.member(id).is_some_and(|member| member.observer)
    }

    /// Whether `id` may serve clients. A learner awaiting promotion may not.
    pub fn may_serve(&self, id: MemberId) -> bool {
        self.is_voter(id) || self.is_observer(id)
    }

    pub fn member(&self, id: MemberId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }
}

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    pub index: Index,
    pub term: Term,
    /// The leader's log clock when it appended the entry, as Unix time. Never decreases along the
    /// log.
    pub at_ms: Millis,
    /// Seeds the random numbers used while applying this entry. In a batch of commands, the lowest
    /// bits are the microseconds after `at_ms`, for which the released formats have no field.
    pub seed: u64,
    pub body: EntryBody,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum EntryBody {
    /// Appended by a new leader so that it can commit entries from earlier terms (Raft 5.4.2, 8).
    Noop,
    /// The writes that one net role collected in one pass.
    Batch { origin: MemberId, stream: Stream, seq: Seq, payload: Payload },
    /// A membership change.
    Configuration(Arc<Configuration>),
    /// Advances the log clock when keys are due to expire and there are no other writes.
    Tick,
}

impl Entry {
    const MICROS_MASK: u64 = 0x3ff;

    /// The microseconds between `at_ms` and the moment at which a batch of commands was appended.
    pub(crate) fn micros(&self) -> u16 {
        (self.seed & Self::MICROS_MASK).min(999) as u16
    }

    pub(super) fn set_micros(&mut self, micros: u16) {
        self.seed = (self.seed & !Self::MICROS_MASK) | u64::from(micros);
    }

    /// The size that counts against the byte limits of send windows and of the log.
    pub fn bytes(&self) -> usize {
        match &self.body {
            EntryBody::Batch { payload, .. } => ENTRY_HEADER_BYTES + payload.weight(),
            _ => self.header_bytes(),
        }
    }

    /// The part of [`Self::bytes`] that is sent in the frame header: everything except the payload.
    pub fn header_bytes(&self) -> usize {
        match &self.body {
            EntryBody::Configuration(configuration) => {
                ENTRY_HEADER_BYTES + configuration.members.iter().map(Member::bytes).sum::<usize>()
            }
            EntryBody::Batch { .. } | EntryBody::Noop | EntryBody::Tick => ENTRY_HEADER_BYTES,
        }
    }
}
