//! The chunk format, and the chunk that holds the Raft state. Keys are stored as
//! [records](crate::engine::export::records).

use std::sync::Arc;

use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use super::usage::UsageSection;
use super::users::{BlockedUsersSection, UsersRecord};
pub(crate) use crate::engine::base::records::CHUNK_BYTES;
use crate::engine::base::records::Malformed;
use crate::engine::export::records::Records;
use crate::numbers::{Index, MemberId, Seq, Term};
use crate::raft::types::Payload;
use crate::raft::wire::WireConfiguration;
use crate::raft::{SnapshotState, Watermark};

use super::handovers::HandoversSection;
use super::hotkeys::HotkeysSection;
use super::import::{ImportRecord, UpstreamsSection};
use super::libraries::LibrariesSection;
use super::locks::LocksSection;
use super::quarantine::QuarantineSection;
use super::safety::SafetySection;
use super::scripts::ScriptsSection;
use super::settings::SettingsRecord;
use super::shard::ShardSection;
use super::subscribers::SubscribersSection;
use super::swaps::SwapsSection;

/// An upper estimate of an archive's size, excluding its columns.
const CHUNK_HEADER_BYTES: usize = 256;

/// The format version. Readers reject any other.
pub(super) const FORMAT: u32 = 8;

/// The sequence number of the Raft state chunk. The engine's chunks follow it.
const CONSENSUS_SEQUENCE: u64 = 0;

/// The sequence number of the engine's first chunk.
pub(super) const ENGINE_SEQUENCE: u64 = 1;

/// Indexes and terms above this are invalid, as in the Raft core.
const NUMBER_MAX: u64 = 1 << 62;

/// Why a snapshot cannot be read.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum SnapshotError {
    #[error("the snapshot is from a cluster below level 8; upgrade that to version 0.8 first")]
    TooOld,
    #[error("a chunk is not a valid archive")]
    Archive,
    #[error("a chunk has format {0}, not {FORMAT}")]
    Format(u32),
    #[error("received chunk {0}, expected chunk {1}")]
    Sequence(u64, u64),
    #[error("unexpected kind of chunk")]
    Kind,
    #[error("a chunk's records are malformed")]
    Shape,
    #[error("a chunk contains an invalid value")]
    Value,
    #[error("the snapshot contains a duplicate key")]
    Twice,
    #[error("the snapshot is truncated or its end marker is misplaced")]
    Incomplete,
    #[error(
        "the data needs a memory limit of about {} MB, but this node has {} MB; restart it with \
         more memory", .needed >> 20, .limit >> 20
    )]
    TooLarge { needed: u64, limit: u64 },
}

impl From<Malformed> for SnapshotError {
    fn from(malformed: Malformed) -> Self {
        match malformed {
            Malformed::Shape => Self::Shape,
            Malformed::Value => Self::Value,
        }
    }
}

#[derive(Archive, Serialize)]
pub(super) struct Chunk {
    pub(crate) format: u32,
    pub(crate) sequence: u64,
    pub(crate) content: Content,
}

#[derive(Archive, Serialize)]
pub(super) enum Content {
    Consensus(Consensus),
    Engine(EngineHead),
    /// Comes after the head and before any records.
    Scripts(ScriptsSection),
    /// Comes after the head and before any records.
    Libraries(LibrariesSection),
    Records(Records),
    End {
        keys: u64,
    },
    /// Comes after the head and before any records.
    Locks(LocksSection),
    Handovers(HandoversSection),
    /// Bytes to prepend to the blob of the next records chunk.
    Blob(Vec<u8>),
    Quarantine(QuarantineSection),
    /// Comes after the head and before any records.
    Safety(SafetySection),
    /// Comes after the head and before any records.
    Swaps(SwapsSection),
    /// Comes after the records, if there are any.
    Usage(UsageSection),
    /// The logical clock of an adaptive eviction policy, if one is set. Comes after the head and
    /// before any records.
    AdaptiveClock(u64),
    /// Comes after the head and before any records.
    Hotkeys(HotkeysSection),
    /// Comes after the head and before any records.
    BlockedUsers(BlockedUsersSection),
    /// Comes after the head and before any records.
    Subscribers(SubscribersSection),
    /// Comes after the head and before any records.
    Shard(ShardSection),
    /// Comes after the head and before any records.
    LastScriptTime(u64),
    /// Comes after the head and before any records.
    InitialHashSeed(u64),
    /// Comes after the head and before any records.
    /// Boxed, because a larger variant would change the layout of all chunks.
    History(Box<crate::engine::state::history::History>),
    /// Comes after the head and before any records.
    Upstreams(Box<UpstreamsSection>),
    /// Comes after the head and before any records.
    Reservations(crate::engine::base::reservations::Reservations),
    /// Comes after the head and before any records.
    Fence(crate::engine::state::import::Fence),
    /// Comes after the head and before any records.
    Lineage(Box<crate::engine::state::history::Lineage>),
    /// Comes after the head and before any records.
    ShardPositions(Vec<u8>),
    /// Comes after the head and before any records.
    Sessions(super::shard::SessionsSection),
    /// Comes after the head and before any records.
    Flushes(crate::engine::state::flushes::Flushes),
    /// Comes after the head and before any records.
    Dictionaries(Box<super::compression::DictionariesSection>),
    /// Comes after the head and before any records.
    CompressionIsBehind,
    /// Comes after the head and before any records. Since level 9.
    ClockSteps(Box<crate::engine::base::steps::Steps>),
    /// Comes after the head and before any records. Since level 9.
    Pause(crate::engine::state::pause::Pause),
    /// Comes after the head and before any records. Since level 9.
    ManyDictionaries(Box<super::compression::ManyDictionaries>),
    /// Comes after the head and before any records. Since level 9.
    CompressionReserve(u64),
    /// Comes after the head and before any records. Since level 9.
    Receipts(super::receipts::ReceiptsSection),
    /// Comes after the records. Since level 9.
    SpilledReceipts(Box<super::receipts::SpilledSection>),
}

#[derive(Archive, Serialize)]
pub(super) struct EngineHead {
    pub(crate) hash_seed: u64,
    pub(crate) clock_ms: u64,
    pub(crate) applied_index: u64,
    pub(crate) register: Vec<u8>,
    pub(crate) has_active_expire: bool,
    pub(crate) watching: Vec<WatchRecord>,
    pub(crate) waiting: Vec<WaitRecord>,
    /// The number to assign to the next blocked client.
    pub(crate) next_wait: u64,
    pub(crate) settings: SettingsRecord,
    pub(crate) users: UsersRecord,
    pub(crate) import: Box<ImportRecord>,
}

/// A blocked client.
#[derive(Archive, Serialize)]
pub(super) struct WaitRecord {
    pub(crate) number: u64,
    pub(crate) member: u64,
    pub(crate) session: u64,
    pub(crate) is_resp3: bool,
    pub(crate) database: u8,
    pub(crate) command: u16,
    pub(crate) arguments: Vec<Vec<u8>>,
    pub(crate) keys: Vec<Vec<u8>>,
    pub(crate) deadline_ms: u64,
}

/// The watched keys of a session.
#[derive(Archive, Serialize)]
pub(super) struct WatchRecord {
    pub(crate) member: u64,
    pub(crate) session: u64,
    pub(crate) dirty: bool,
    /// Database and key.
    pub(crate) keys: Vec<(u8, Vec<u8>)>,
}

#[derive(Archive, Serialize, Deserialize)]
pub(super) struct Consensus {
    last_index: u64,
    last_term: u64,
    last_at_ms: u64,
    configuration: WireConfiguration,
    /// Origin, proposal queue and sequence number.
    watermarks: Vec<(u64, u16, u64)>,
}

/// Serializes a chunk. Returns the content so that its buffers can be reused.
pub(super) fn archive(sequence: u64, content: Content) -> (Payload, Content) {
    let room = match &content {
        Content::Records(records) => records.bytes() + CHUNK_HEADER_BYTES,
        Content::Blob(bytes) => bytes.len() + CHUNK_HEADER_BYTES,
        _ => 0,
    };
    let chunk = Chunk { format: FORMAT, sequence, content };
    let buffer = AlignedVec::with_capacity(room);
    let buffer = rkyv::api::high::to_bytes_in::<_, rkyv::rancor::Error>(&chunk, buffer)
        .expect("invariant: plain numbers, strings and vectors always archive");
    (Payload::new(buffer), chunk.content)
}

/// Validates a chunk's archive and its sequence number.
pub(super) fn access(bytes: &[u8], due: u64) -> Result<&ArchivedContent, SnapshotError> {
    let chunk = rkyv::access::<ArchivedChunk, rkyv::rancor::Failure>(bytes)
        .map_err(|_| SnapshotError::Archive)?;
    let (format, sequence) = (chunk.format.to_native(), chunk.sequence.to_native());
    if format != FORMAT {
        return Err(SnapshotError::Format(format));
    }
    if sequence != due {
        return Err(SnapshotError::Sequence(sequence, due));
    }
    Ok(&chunk.content)
}

/// Whether this chunk, which has `before` chunks of the engine before it, ends its snapshot.
pub(crate) fn is_last_chunk(bytes: &[u8], before: u64) -> Result<bool, SnapshotError> {
    Ok(matches!(access(bytes, ENGINE_SEQUENCE + before)?, ArchivedContent::End { .. }))
}

/// Writes the first chunk of a snapshot.
pub fn write_consensus(state: &SnapshotState) -> Payload {
    let mark = |mark: &Watermark| (mark.origin.0, mark.stream, mark.seq.0);
    let consensus = Consensus {
        last_index: state.last_index.0,
        last_term: state.last_term.0,
        last_at_ms: state.last_at_ms,
        configuration: WireConfiguration::from(&*state.configuration),
        watermarks: state.watermarks.iter().map(mark).collect(),
    };
    archive(CONSENSUS_SEQUENCE, Content::Consensus(consensus)).0
}

/// Reads the first chunk of a snapshot.
pub fn read_consensus(bytes: &[u8]) -> Result<SnapshotState, SnapshotError> {
    let ArchivedContent::Consensus(archived) = access(bytes, CONSENSUS_SEQUENCE)? else {
        return Err(SnapshotError::Kind);
    };
    let consensus = rkyv::deserialize::<Consensus, rkyv::rancor::Failure>(archived)
        .map_err(|_| SnapshotError::Archive)?;
    let numbers = [consensus.last_index, consensus.last_term];
    if !numbers.iter().all(|number| (1..NUMBER_MAX).contains(number)) {
        return Err(SnapshotError::Value);
    }
    let mark = |(origin, stream, seq): (u64, u16, u64)| Watermark {
        origin: MemberId(origin),
        stream,
        seq: Seq(seq),
    };
    Ok(SnapshotState {
        last_index: Index(consensus.last_index),
        last_term: Term(consensus.last_term),
        last_at_ms: consensus.last_at_ms,
        configuration: Arc::new(consensus.configuration.into()),
        watermarks: consensus.watermarks.into_iter().map(mark).collect(),
    })
}
