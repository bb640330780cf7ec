//! Peer frames: the wire format between nodes.
//!
//! A frame consists of a fixed-size prefix, a header (an rkyv archive), and the payloads of the
//! entries that the header describes, each padded to 16 bytes. Payloads are never copied or decoded
//! in transit: the sender writes them from the buffer they were archived in, and the receiver keeps
//! them in the frame's buffer. The prefix contains a checksum of the header. Each payload has its
//! own checksum, computed once by the originating node and verified by every receiver. The most
//! frequent Raft messages also have a `compact` form.
//!
//! PURE. All input is untrusted: lengths are checked before allocating, and archives are validated
//! before they are read. An invalid frame yields a [`FrameError`] and closes its link.

mod attached;
mod compact;
mod message;
mod usage;

use std::sync::Arc;

use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use crate::base::attachment::{Attachment, AttachmentId};
use crate::base::limits::{
    APPEND_ENTRIES_MAX, FRAME_BYTES_MAX, FRAME_HEADER_BYTES_MAX, HELLO_BYTES_MAX,
};
use crate::engine::command::batch::ArchivedBatch;
use crate::level::Level;
use crate::numbers::{Boot, ClusterId, Index, MemberId, Term};
use crate::raft::message::{Body, Message};
use crate::raft::types::{PAYLOAD_ALIGNMENT, Payload};

pub(crate) use self::attached::PieceHead;
use self::attached::WireAttachment;
pub use self::attached::{AttachmentMessage, encode_attachment};
pub(super) use self::compact::write_head;
use self::message::{WireBody, unwire_body, wire_body};
pub use self::usage::{UsageBatch, encode_usage};

/// The frame format version, sent in every prefix. Nodes reject any other version, so a change
/// would rule out a rolling upgrade. Protocol changes are instead gated on the [`Level`] in the
/// hello's prefix.
pub(crate) const PROTOCOL_VERSION: u32 = 2;

/// Length of the prefix. A multiple of the payload alignment, so that everything after it is
/// aligned.
pub const PREFIX_BYTES: usize = 32;

/// Offset of the Raft group number in the prefix. Only group 0 exists.
const GROUP_AT: usize = 20;

/// Offset of the level in a hello's prefix. This field is zero in other frames.
const LEVEL_AT: usize = PREFIX_BYTES - 4;

/// Length of an archived header, without the data that it points to.
const HEADER_BYTES: usize = 112;

/// The most memory reserved as soon as a frame's length is known, so that a typical frame is copied
/// only once. Larger frames grow as their bytes arrive, unless they are
/// [admitted](FrameReader::admit).
const RESERVED_BYTES_MAX: usize = 4 << 20;

const MAGIC: u32 = u32::from_le_bytes(*b"MfP1");

/// Why a frame was rejected.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum FrameError {
    #[error("not a peer frame")]
    Magic,
    #[error("version {0} of the peer protocol is not supported; expected {PROTOCOL_VERSION}")]
    Version(u32),
    #[error("frame for unknown Raft group {0}; only group 0 exists")]
    Group(u32),
    #[error("unexpected level in a frame that is not a hello")]
    Level,
    #[error("hello of {0} bytes exceeds the limit of {HELLO_BYTES_MAX}")]
    HelloTooLong(usize),
    #[error("append request of {0} entries exceeds the limit of {APPEND_ENTRIES_MAX}")]
    TooManyEntries(usize),
    #[error("header of {0} bytes is over the limit")]
    HeaderTooLong(u32),
    #[error("frame of {0} bytes is over the limit")]
    FrameTooLong(u64),
    #[error("header checksum mismatch")]
    Checksum,
    #[error("the header is not a valid archive")]
    Archive,
    #[error("a payload is out of bounds or has the wrong checksum")]
    Payload,
    #[error("a payload is not a batch of commands")]
    Batch,
    #[error("a batch references {} missing attachment(s)", .0.len())]
    Lacking(Vec<AttachmentId>),
}

/// The first frame that each side of a link sends.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    pub purpose: Purpose,
    /// Fingerprint of the command table. Equal fingerprints mean that both sides use the same
    /// command ids.
    pub commands: u64,
    pub cluster: ClusterId,
    pub slot: String,
    pub boot: Boot,
    pub member: u64,
    /// The member that the sender expects to have reached.
    pub to: u64,
}

/// What a link is used for. Sending a frame on the wrong kind of link is an error.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Consensus,
    /// Snapshot chunks and their acknowledgements, kept separate so that they do not delay Raft
    /// messages.
    Snapshot,
    /// Keepalives, which the keepalive thread sends for a busy member.
    StandIn,
}

impl Purpose {
    pub fn name(self) -> &'static str {
        match self {
            Self::Consensus => "consensus",
            Self::Snapshot => "snapshot",
            Self::StandIn => "keepalive",
        }
    }
}

/// The reply to a rejected [`Hello`].
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub kind: RefusalKind,
    pub reason: String,
}

#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    Version,
    Commands,
    Cluster,
    /// The sender has connected to itself.
    Itself,
    /// The hello is addressed to a different member.
    Addressee,
    /// The sender is not a known member.
    Unknown,
    /// The sender is a former member whose removal is committed.
    Removed,
    Slot,
    Boot,
    /// Both sides dialed simultaneously, and the other connection wins.
    Crossed,
}

/// The content of a frame.
#[derive(Debug, PartialEq, Eq)]
pub enum Frame {
    /// Includes the highest level that the sender supports.
    Hello(Hello, Level),
    /// The link is closed after this frame.
    Refused(Refusal),
    Raft {
        cluster: ClusterId,
        message: Message,
    },
    /// A Raft message between the two ends of the link ([`encode_direct`]).
    Compact {
        term: Term,
        body: Body,
    },
    Snapshot {
        cluster: ClusterId,
        message: SnapshotMessage,
    },
    Pulse(Ping),
    Finding(Finding),
    Attachment(AttachmentMessage),
    Usage(UsageBatch),
    Addresses(Vec<MemberAddress>),
    /// Sent only if both sides have [`Feature::ClusterKey`](crate::level::Feature::ClusterKey).
    Challenge(Nonce),
    /// The response to a challenge. It is empty if the sender has no cluster key yet.
    Proof(Option<Mac>),
    /// The answer to a hello from a node that has no cluster, on the same condition as a challenge.
    PasswordChallenge(Nonce),
}

/// Random bytes that are used for one handshake.
pub type Nonce = [u8; 32];

/// An HMAC-SHA256.
pub type Mac = [u8; 32];

/// The IP address of the sender, or of a member that it has a link to.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberAddress {
    pub member: u64,
    /// An IPv6 address, or an IPv4 address that is mapped to one.
    pub ip: u128,
}

/// A consistency check result: the digest of one part of a member's state, computed at the same
/// entry on all members.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The announced number that identifies the check and the part.
    pub number: u64,
    pub digest: u64,
}

/// A ping, sent periodically on a Raft link. It also lists the members that the sender can reach.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Ping {
    /// The members that the sender has recently heard from directly.
    pub reaches: Vec<u64>,
    /// Zero padding that makes the frame larger than any packet, to detect paths that drop only
    /// large packets. On an open link, it holds the sender's vitals or pads a bandwidth probe.
    pub filling: Vec<u8>,
}

/// A message that belongs to a snapshot transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotMessage {
    pub from: MemberId,
    pub to: MemberId,
    /// The index of the snapshot's last entry, which identifies the snapshot.
    pub last_index: Index,
    pub body: SnapshotBody,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotBody {
    /// One chunk. Chunk 0 starts a new snapshot, even if another transfer is in progress.
    Chunk { sequence: u64, payload: Payload },
    /// The receiver has read this many chunks.
    Read { chunks: u64 },
    /// The receiver could not read the snapshot, or does not need it.
    Refused,
}

#[derive(Archive, Serialize, Deserialize)]
enum Header {
    Hello(Hello),
    Refused(Refusal),
    Raft { cluster: ClusterId, from: u64, to: u64, term: u64, body: WireBody },
    Snapshot { cluster: ClusterId, from: u64, to: u64, last_index: u64, body: WireSnapshotBody },
    Pulse(Ping),
    Finding(Finding),
    Attachment(WireAttachment),
    Usage(WirePayload),
    Addresses(Vec<MemberAddress>),
    Challenge(Nonce),
    Proof(Option<Mac>),
    PasswordChallenge(Nonce),
}

// A header is as large as its largest variant, so adding a larger variant would change the encoding
// of every frame.
const _: () = assert!(size_of::<ArchivedHeader>() == HEADER_BYTES);

#[derive(Archive, Serialize, Deserialize)]
enum WireSnapshotBody {
    Chunk { sequence: u64, payload: WirePayload },
    Read { chunks: u64 },
    Refused,
}

/// Describes one payload. Payloads follow the header in the order in which it lists them.
#[derive(Archive, Serialize, Deserialize)]
struct WirePayload {
    len: u32,
    checksum: u32,
}

/// A frame ready to be sent: the prefix and the header, then each payload, padded to
/// [`PAYLOAD_ALIGNMENT`].
#[derive(Debug)]
pub struct Encoded {
    pub head: Vec<u8>,
    pub payloads: Vec<Payload>,
}

impl Encoded {
    pub fn bytes(&self) -> usize {
        self.head.len() + self.payloads.iter().map(|payload| padded(payload.len())).sum::<usize>()
    }
}

fn padded(len: usize) -> usize {
    len.next_multiple_of(PAYLOAD_ALIGNMENT)
}

/// `level` is the highest level that the sender supports. It goes in the last four bytes of the
/// prefix.
pub fn encode_hello(hello: &Hello, level: Level) -> Encoded {
    let mut encoded = encode(&Header::Hello(hello.clone()), Vec::new());
    encoded.head[LEVEL_AT..PREFIX_BYTES].copy_from_slice(&level.to_hello().to_le_bytes());
    encoded
}

pub fn encode_challenge(nonce: Nonce) -> Encoded {
    encode(&Header::Challenge(nonce), Vec::new())
}

pub fn encode_password_challenge(nonce: Nonce) -> Encoded {
    encode(&Header::PasswordChallenge(nonce), Vec::new())
}

pub fn encode_proof(tag: Option<Mac>) -> Encoded {
    encode(&Header::Proof(tag), Vec::new())
}

pub fn encode_ping(ping: Ping) -> Encoded {
    encode(&Header::Pulse(ping), Vec::new())
}

pub fn encode_finding(finding: Finding) -> Encoded {
    encode(&Header::Finding(finding), Vec::new())
}

pub fn encode_addresses(addresses: Vec<MemberAddress>) -> Encoded {
    encode(&Header::Addresses(addresses), Vec::new())
}

pub fn encode_refused(refusal: Refusal) -> Encoded {
    encode(&Header::Refused(refusal), Vec::new())
}

pub fn encode_message(cluster: ClusterId, message: Message) -> Encoded {
    let mut payloads = Vec::new();
    let header = Header::Raft {
        cluster,
        from: message.from.0,
        to: message.to.0,
        term: message.term.0,
        body: wire_body(message.body, &mut payloads),
    };
    encode(&header, payloads)
}

pub fn encode_snapshot(cluster: ClusterId, message: SnapshotMessage) -> Encoded {
    let mut payloads = Vec::new();
    let header = Header::Snapshot {
        cluster,
        from: message.from.0,
        to: message.to.0,
        last_index: message.last_index.0,
        body: match message.body {
            SnapshotBody::Chunk { sequence, payload } => {
                WireSnapshotBody::Chunk { sequence, payload: wire_payload(payload, &mut payloads) }
            }
            SnapshotBody::Read { chunks } => WireSnapshotBody::Read { chunks },
            SnapshotBody::Refused => WireSnapshotBody::Refused,
        },
    };
    encode(&header, payloads)
}

fn encode(header: &Header, payloads: Vec<Payload>) -> Encoded {
    let archive = rkyv::to_bytes::<rkyv::rancor::Error>(header)
        .expect("invariant: headers hold plain numbers, strings and vectors");
    let payload_bytes: usize = payloads.iter().map(|payload| padded(payload.len())).sum();
    let header_len = u32::try_from(archive.len()).expect("invariant: headers are small");
    let mut head = Vec::with_capacity(PREFIX_BYTES + padded(archive.len()));
    head.extend_from_slice(&MAGIC.to_le_bytes());
    head.extend_from_slice(&header_len.to_le_bytes());
    head.extend_from_slice(&(payload_bytes as u64).to_le_bytes());
    head.extend_from_slice(&libdeflater::crc32(&archive).to_le_bytes());
    // The Raft group number. There is only one group.
    head.extend_from_slice(&0_u32.to_le_bytes());
    head.extend_from_slice(&PROTOCOL_VERSION.to_le_bytes());
    head.resize(PREFIX_BYTES, 0);
    head.extend_from_slice(&archive);
    head.resize(PREFIX_BYTES + padded(archive.len()), 0);
    Encoded { head, payloads }
}

/// The length in bytes of the frame that begins with `prefix`.
pub(crate) fn frame_bytes(prefix: &[u8; PREFIX_BYTES]) -> Result<usize, FrameError> {
    if compact::is_compact(prefix) {
        return compact::frame_bytes(prefix);
    }
    let word = |at: usize| u32::from_le_bytes(prefix[at..at + 4].try_into().expect("4 bytes"));
    if word(0) != MAGIC {
        return Err(FrameError::Magic);
    }
    if word(24) != PROTOCOL_VERSION {
        return Err(FrameError::Version(word(24)));
    }
    if word(GROUP_AT) != 0 {
        return Err(FrameError::Group(word(GROUP_AT)));
    }
    let header_len = word(4);
    if header_len as usize > FRAME_HEADER_BYTES_MAX {
        return Err(FrameError::HeaderTooLong(header_len));
    }
    let payload_bytes = u64::from(word(8)) | u64::from(word(12)) << 32;
    if payload_bytes > FRAME_BYTES_MAX as u64 {
        return Err(FrameError::FrameTooLong(payload_bytes));
    }
    Ok(PREFIX_BYTES + padded(header_len as usize) + payload_bytes as usize)
}

/// Decodes a complete frame of the length returned by [`frame_bytes`]. Its batches must have no
/// attachments.
pub fn decode(frame: AlignedVec) -> Result<Frame, FrameError> {
    decode_with(frame, &|_| None)
}

/// Like [`decode`], but resolves the batches' attachments through `find`.
pub(crate) fn decode_with(
    frame: AlignedVec,
    find: &dyn Fn(AttachmentId) -> Option<Arc<AlignedVec>>,
) -> Result<Frame, FrameError> {
    let prefix = frame.first_chunk::<PREFIX_BYTES>().ok_or(FrameError::Magic)?;
    if frame_bytes(prefix)? != frame.len() {
        return Err(FrameError::Payload);
    }
    let is_compact = compact::is_compact(prefix);
    let frame = Arc::new(frame);
    let mut payloads = Payloads { frame: &frame, next: 0, find };
    let decoded = match is_compact {
        true => compact::decode(&mut payloads)?,
        false => decode_archived(&mut payloads)?,
    };
    if payloads.next == frame.len() { Ok(decoded) } else { Err(FrameError::Payload) }
}

/// Returns the header at the start of a frame, and the position of the first payload.
fn decode_header(frame: &[u8]) -> Result<(Header, usize), FrameError> {
    let word = |at: usize| u32::from_le_bytes(frame[at..at + 4].try_into().expect("4 bytes"));
    let (header_len, checksum, level) = (word(4) as usize, word(16), word(LEVEL_AT));
    let archive = frame.get(PREFIX_BYTES..PREFIX_BYTES + header_len).ok_or(FrameError::Archive)?;
    if libdeflater::crc32(archive) != checksum {
        return Err(FrameError::Checksum);
    }
    let archived = rkyv::access::<ArchivedHeader, rkyv::rancor::Failure>(archive)
        .map_err(|_| FrameError::Archive)?;
    let header = rkyv::deserialize::<Header, rkyv::rancor::Failure>(archived)
        .map_err(|_| FrameError::Archive)?;
    if level != 0 && !matches!(header, Header::Hello(_)) {
        return Err(FrameError::Level);
    }
    Ok((header, PREFIX_BYTES + padded(header_len)))
}

fn decode_archived(payloads: &mut Payloads<'_>) -> Result<Frame, FrameError> {
    let (frame, header) = (payloads.frame, decode_header(payloads.frame)?);
    let level = u32::from_le_bytes(frame[LEVEL_AT..PREFIX_BYTES].try_into().expect("4 bytes"));
    payloads.next = header.1;
    Ok(match header.0 {
        Header::Hello(hello) => Frame::Hello(hello, Level::from_hello(level)),
        Header::Challenge(nonce) => Frame::Challenge(nonce),
        Header::PasswordChallenge(nonce) => Frame::PasswordChallenge(nonce),
        Header::Proof(tag) => Frame::Proof(tag),
        Header::Pulse(ping) => Frame::Pulse(ping),
        Header::Finding(finding) => Frame::Finding(finding),
        Header::Attachment(wire) => Frame::Attachment(attached::unwire(wire, payloads)?),
        Header::Usage(wire) => Frame::Usage(usage::unwire(&wire, payloads)?),
        Header::Addresses(addresses) => Frame::Addresses(addresses),
        Header::Refused(refusal) => Frame::Refused(refusal),
        Header::Raft { cluster, from, to, term, body } => {
            let body = unwire_body(body, payloads)?;
            let message =
                Message { from: MemberId(from), to: MemberId(to), term: Term(term), body };
            Frame::Raft { cluster, message }
        }
        Header::Snapshot { cluster, from, to, last_index, body } => {
            let body = match body {
                WireSnapshotBody::Chunk { sequence, payload } => {
                    SnapshotBody::Chunk { sequence, payload: payloads.take_unread(&payload)? }
                }
                WireSnapshotBody::Read { chunks } => SnapshotBody::Read { chunks },
                WireSnapshotBody::Refused => SnapshotBody::Refused,
            };
            let (from, to) = (MemberId(from), MemberId(to));
            let message = SnapshotMessage { from, to, last_index: Index(last_index), body };
            Frame::Snapshot { cluster, message }
        }
    })
}

/// Reads a frame's payloads in order.
struct Payloads<'a> {
    frame: &'a Arc<AlignedVec>,
    next: usize,
    find: &'a dyn Fn(AttachmentId) -> Option<Arc<AlignedVec>>,
}

impl Payloads<'_> {
    /// Returns the next payload without validating its content. The consumer must do that.
    fn take_unread(&mut self, wire: &WirePayload) -> Result<Payload, FrameError> {
        let len = wire.len as usize;
        let payload = Payload::from_frame(self.frame, self.next, len, wire.checksum)
            .ok_or(FrameError::Payload)?;
        self.next += padded(len);
        Ok(payload)
    }

    /// Returns the next payload after validating it as a batch.
    fn take(&mut self, wire: &WirePayload) -> Result<Payload, FrameError> {
        let payload = self.take_unread(wire)?;
        if payload.is_empty() {
            return Ok(payload);
        }
        let names = ArchivedBatch::read_names(payload.as_slice()).map_err(|_| FrameError::Batch)?;
        if names.is_empty() { Ok(payload) } else { self.attach(payload, names) }
    }

    #[cold]
    fn attach(
        &self,
        payload: Payload,
        names: Vec<(AttachmentId, usize)>,
    ) -> Result<Payload, FrameError> {
        let (mut attached, mut lacking) = (Vec::new(), Vec::new());
        for (id, len) in names {
            match (self.find)(id) {
                Some(buffer) if buffer.len() == len => attached.push(Attachment { id, buffer }),
                Some(_) => return Err(FrameError::Batch),
                None => lacking.push(id),
            }
        }
        match lacking.is_empty() {
            true => Ok(payload.with_attached(attached)),
            false => Err(FrameError::Lacking(lacking)),
        }
    }
}

fn wire_payload(payload: Payload, payloads: &mut Vec<Payload>) -> WirePayload {
    let len = u32::try_from(payload.len()).expect("invariant: batches are bounded");
    let wire = WirePayload { len, checksum: payload.checksum() };
    payloads.push(payload);
    wire
}

impl Frame {
    /// The frame type's name, for error messages.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Hello(..) => "hello",
            Self::Refused(_) => "refusal",
            Self::Challenge(_) => "challenge",
            Self::PasswordChallenge(_) => "password challenge",
            Self::Proof(_) => "proof",
            Self::Raft { .. } => "Raft message",
            Self::Compact { .. } => "compact Raft message",
            Self::Snapshot { .. } => "snapshot message",
            Self::Pulse(_) => "ping",
            Self::Finding(_) => "consistency check",
            Self::Attachment(_) => "attachment message",
            Self::Usage(_) => "usage report",
            Self::Addresses(_) => "address list",
        }
    }
}

/// Reassembles frames from a byte stream.
pub struct FrameReader {
    /// The partial frame. It grows to the full frame length once the prefix has been read.
    buffer: AlignedVec,
    /// The frame's length in bytes, once the prefix has been read.
    wanted: Option<usize>,
    /// The bytes that are left of a frame that has not been admitted.
    skipped: usize,
    expected: Expected,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    /// The sender is not identified yet. Only the small frames of the handshake are allowed.
    Hello,
    Anything,
}

impl FrameReader {
    /// Creates a reader for a link whose peer has already sent its hello.
    pub fn for_frames() -> Self {
        Self { buffer: AlignedVec::new(), wanted: None, skipped: 0, expected: Expected::Anything }
    }

    /// Creates a reader for a connection that has not sent its hello yet.
    pub fn for_hello() -> Self {
        Self { expected: Expected::Hello, ..Self::for_frames() }
    }

    /// Consumes bytes from `input` until a frame is complete or the input runs out.
    pub fn read(&mut self, input: &mut &[u8]) -> Result<Option<AlignedVec>, FrameError> {
        if self.skipped > 0 {
            let count = self.skipped.min(input.len());
            (self.skipped, *input) = (self.skipped - count, &input[count..]);
        }
        let Some(wanted) = self.fill_prefix(input)? else { return Ok(None) };
        self.take(input, wanted);
        if self.buffer.len() < wanted {
            return Ok(None);
        }
        self.wanted = None;
        Ok(Some(std::mem::take(&mut self.buffer)))
    }

    /// If the partial frame would outgrow its buffer, allocates all of it, or skips it unless that
    /// many bytes `fit`.
    #[inline]
    pub(crate) fn admit(&mut self, fit: impl FnOnce(usize) -> bool) {
        let Some(wanted) = self.wanted.filter(|it| *it > self.buffer.capacity()) else { return };
        let received = std::mem::take(&mut self.buffer);
        if fit(wanted) {
            self.buffer.reserve_exact(wanted);
            self.buffer.extend_from_slice(&received);
        } else {
            (self.wanted, self.skipped) = (None, wanted - received.len());
        }
    }

    /// Whether no part of the next frame has been read.
    pub(crate) fn is_between_frames(&self) -> bool {
        self.wanted.is_none() && self.buffer.is_empty() && self.skipped == 0
    }

    /// The partial frame and the number of bytes that it lacks, once its length is known. The
    /// caller may append up to that many, and then calls [`FrameReader::read`].
    pub(crate) fn partial(&mut self) -> Option<(&mut AlignedVec, usize)> {
        let missing = self.wanted? - self.buffer.len();
        Some((&mut self.buffer, missing))
    }

    fn fill_prefix(&mut self, input: &mut &[u8]) -> Result<Option<usize>, FrameError> {
        if self.wanted.is_none() {
            // A prefix that arrives whole is read in place, so the buffer is allocated only once.
            let whole = input.first_chunk::<PREFIX_BYTES>().filter(|_| self.buffer.is_empty());
            if whole.is_none() {
                self.take(input, PREFIX_BYTES);
            }
            if let Some(prefix) = whole.or(self.buffer.first_chunk()) {
                let wanted = frame_bytes(prefix)?;
                if self.expected == Expected::Hello && wanted > HELLO_BYTES_MAX {
                    return Err(FrameError::HelloTooLong(wanted));
                }
                self.buffer.reserve_exact(wanted.min(RESERVED_BYTES_MAX) - self.buffer.len());
                self.wanted = Some(wanted);
            }
        }
        Ok(self.wanted)
    }

    fn take(&mut self, input: &mut &[u8], wanted: usize) {
        let count = (wanted - self.buffer.len()).min(input.len());
        let (taken, rest) = input.split_at(count);
        self.buffer.extend_from_slice(taken);
        *input = rest;
    }
}

/// Encodes a message for the other end of the link, in a compact frame if it has one.
pub fn encode_direct(cluster: ClusterId, message: Message) -> Encoded {
    let mut head = Vec::new();
    match write_head(&message, &mut head).map(|payloads| payloads.cloned().collect()) {
        Some(payloads) => Encoded { head, payloads },
        None => encode_message(cluster, message),
    }
}

#[cfg(test)]
mod tests;
