//! The messages between the roles of a node. They go through flume channels in batches: one message
//! per pass and destination, never one per command.
//!
//! The channels are bounded by backpressure: a net role stops parsing when its batches in flight
//! reach `--uncommitted-bytes-max`, and each batch causes a fixed number of messages. Sending
//! therefore never blocks, and never fails while the node runs.

pub(crate) mod admin;
pub(crate) mod node_message;
pub(crate) mod payloads;
pub(crate) mod queued;
pub(crate) mod sender;
pub(crate) mod survey;

use std::ops::Range;
use std::sync::Arc;

pub(crate) use self::payloads::moving::Move;
pub(crate) use self::sender::Mailbox;
use crate::backup::cold_start::Inventory;
use crate::base::attachment::Attachment;
use crate::base::limits::REPLIES_KEPT_BYTES;
use crate::base::shared_bytes::SharedBytes;
use crate::engine::base::ceiling::MemoryReport;
use crate::engine::base::reply::{Lent, Protocol, Reply};
use crate::engine::command::batch::Batch;
use crate::engine::command::prefetch::Prefetched;
use crate::engine::keyspace::Victim;
use crate::engine::state::acl::Acl;
use crate::engine::state::blocked::Served;
use crate::engine::state::pubsub::{Change, Published, Question, Subscriber};
use crate::engine::state::script_log::ScriptDenial;
use crate::engine::state::sessions::notes::Event;
use crate::engine::state::timing::Notable;
use crate::engine::state::tracking::{self, Invalidation};
use crate::level::Level;
use crate::net::frame::{Finding, UsageBatch};
use crate::net::peer::ClusterKey;
use crate::net::ring::Connection;
use crate::numbers::{Boot, ClusterId, Index, MemberId, Millis, Stream, Ticket};
use crate::raft::Lease;
use crate::raft::types::{Applicant, Entry, Payload};
use crate::raft::{Committed, FreshNode, GiveUpReason, GivenUp, LogId, ReadReady};
use crate::snapshot::SnapshotError;

use crate::node::shared::clients::client_pressure::Grant;
use crate::node::shared::mail::node_message::SurveyId;
use crate::node::shared::mail::payloads::membership::ProbeNews;
use crate::node::shared::mail::payloads::membership::Ready;
use crate::node::shared::mail::payloads::membership::Standing;
use crate::node::shared::mail::payloads::transfer::Sent;
use crate::node::shared::mail::payloads::transfer::Units;
use crate::node::shared::mail::payloads::transfer::{FromReplica, ToReplica};
pub(crate) use crate::node::shared::mail::queued::Queued;
use crate::node::shared::mail::survey::{Response, Survey};
use crate::node::shared::stats::monitor::Lines;
use crate::node::shared::stats::report::{EngineReport, RaftReport};
use crate::shard::Shard;

/// A client of a net role. Valid as long as its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClientHandle {
    pub(crate) stream: Stream,
    pub(crate) connection: Connection,
}

/// Messages to the raft role.
pub(crate) enum ToRaft {
    /// The writes of a pass, to be committed.
    Submit { stream: Stream, ticket: Ticket, payload: Payload },
    /// Pre-replicate these attachments to the other members before their batch is submitted;
    /// answered by [`ToNet::HandedOut`].
    HandOut { client: ClientHandle, attachments: Vec<Attachment> },
    /// A pass that has only reads needs a read lease or a read index.
    Read { stream: Stream, ticket: Ticket },
    /// The reads of this pass conflict with pending writes, so a lease does not cover them.
    ReadIndex { stream: Stream, ticket: Ticket },
    /// An administrator's command; answered by [`ToNet::Answer`].
    Admin { client: ClientHandle, protocol: Protocol, command: AdminCommand },
    /// A client needs a report on the node, as for INFO. The raft role adds its part and forwards
    /// the request to the apply role, which answers.
    Report(ReportRequest),
    /// HOTKEYS GET. The raft role adds the members, and forwards it to the apply role.
    Hotkeys(ClientHandle, Protocol),
    /// The apply role's progress in building a snapshot.
    SnapshotMaking { number: u64, news: MakingNews },
    /// The apply role has read a snapshot chunk, or found it corrupt.
    SnapshotRead { transfer: u64, result: Result<SnapshotProgress, SnapshotError> },
    /// The result of an attempt to join a cluster.
    Joined(Result<Admission, JoinError>),
    /// The results of polling the nodes listed in `--peers`.
    Polled(Listed),
    /// The listed nodes have agreed to bootstrap this cluster.
    Found {
        cluster: ClusterId,
        founders: Vec<FreshNode>,
        /// How far the time of most listed nodes is ahead of this machine's.
        clock_correction_ms: i64,
    },
    /// During shutdown, the main thread asks for this node's view of the cluster.
    Standing(flume::Sender<Standing>),
    /// Progress of the liveness probe that precedes an automatic recovery.
    Witnesses(ProbeNews),
    /// The apply role's digest for a consistency check, which all members compute at the same
    /// entry.
    Finding(Finding),
    /// Reports of this node's reads for the other members, and how many earlier ones were dropped.
    Usage { batch: Queued<UsageBatch>, dropped: u64 },
    /// These unreachable members have blocked clients to skip, or undelivered elements to put back.
    PassOver(Vec<MemberId>),
    /// The members whose clients are blocked or have just been unblocked; sent when that set
    /// changes.
    Waiting(Vec<MemberId>),
    /// A committed entry has unblocked a client of this member.
    Served(MemberId),
    /// The wake-up that the raft role has asked for: the apply role has survived more entries.
    Survived,
    /// The answer to [`ToApply::DryRun`].
    DryRun(DryRun),
    /// Shut down gracefully: transfer leadership, then stop.
    Stop,
}

/// The outcome of applying the rest of the log in a forked copy of this process.
pub(crate) enum DryRun {
    Survived,
    /// The copy crashed at this entry, and in this request if it was running one.
    Crashed(Index, Option<crate::engine::state::quarantine::Request>),
    /// The copy ran out of memory through no fault of a request. These entries remain to be tried.
    Interrupted(Vec<crate::raft::types::Entry>),
    /// Forking or waiting for the copy has failed.
    Failed(std::io::Error),
}

/// The results so far of polling the nodes listed in `--peers`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Listed {
    /// The nodes without a cluster, this one included.
    pub(crate) seen: Vec<FreshNode>,
    /// A listed node belongs to a cluster, or a cluster member has connected to this node.
    pub(crate) sees_cluster: bool,
    /// This node wants to join a cluster, because of its options or because a member has connected
    /// to it.
    pub(crate) is_looking: bool,
    /// No reachable node has data, so this one waits for the others or for an operator.
    pub(crate) waits_for_others: bool,
    /// Why this node is not in a cluster yet, for the operator.
    pub(crate) waiting: String,
    /// Published together with `seen`, so that no node agrees on the list without knowing it.
    pub(crate) file: LoadFile,
    pub(crate) inventory: Option<Arc<Inventory>>,
    /// The error for a pending RAFT.CLUSTER INIT, if it would load the wrong data.
    pub(crate) init_refusal: Option<&'static str>,
}

/// Whether a listed node has a file for `--load`. It is checked only once: if it could change, two
/// nodes might each find that they are the first to have the file. The greatest value is loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LoadFile {
    #[default]
    NotConfigured,
    Missing,
    /// A folder that has not been read yet.
    Folder,
    /// The time stamp of the newest intact backup in a folder.
    Backup(u64),
    Present,
}

/// The raft role's instructions to the apply role for building a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MakingOrder {
    /// Start a snapshot of the current state, aborting any that is in progress. `given_up` counts
    /// the consecutive snapshots that exceeded the copy-on-write limit.
    Begin { given_up: u32 },
    /// Flow control: the chunks of this snapshot may total up to `bytes`.
    Grant { bytes: u64 },
    /// The snapshot is not needed any more.
    End,
}

/// The apply role's progress in building a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum MakingNews {
    /// The snapshot holds the state after `last_index`. No chunk is built before a grant.
    Begun { last_index: Index },
    /// The next chunks.
    Made {
        chunks: Vec<Payload>,
        /// The size of all chunks: an estimate, and exact once they are complete.
        estimated_bytes: usize,
        is_complete: bool,
    },
    /// The snapshot has exceeded the copy-on-write limit and is aborted. No more chunks follow.
    GivenUp,
}

/// The apply role's progress in reading a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotProgress {
    Reading,
    /// The whole snapshot is read, and its state is ready to be installed.
    Complete {
        last_index: Index,
    },
}

/// The answer of a cluster that admits a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Admission {
    pub(crate) cluster: ClusterId,
    pub(crate) member: MemberId,
    /// The members at admission: id and peer address.
    pub(crate) peers: Vec<(MemberId, String)>,
    /// `None` if the cluster's level does not require a key yet.
    pub(crate) key: Option<ClusterKey>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum JoinError {
    #[error("not admitted to a cluster in {rounds} rounds: {reason}")]
    NotAdmitted { rounds: u64, reason: String },
    #[error("failed to connect to cluster for join, please check logs")]
    Unreachable,
    #[error("{0}")]
    Refused(String),
    /// This node's configuration conflicts with the cluster, so it must exit.
    #[error("not joining: {0}")]
    Conflict(String),
}

/// Administrators' commands, named as in RedisRaft.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AdminCommand {
    /// RAFT.CLUSTER INIT `[id]` `[NOW]`. NOW bootstraps even if a running cluster still expects a
    /// member at this address.
    Init { cluster: Option<ClusterId>, at_once: bool },
    /// RAFT.CLUSTER JOIN address...
    Join { addresses: Vec<String> },
    /// RAFT.CLUSTER STATE, with which the nodes listed in `--peers` poll each other.
    State,
    /// RAFT.CLUSTER FORCE-RECOVER cluster last-log-id ACCEPT-DATA-LOSS
    ForceRecover { cluster: ClusterId, last: LogId },
    /// RAFT.CLUSTER MAKE-WAY cluster id last-log-id, sent by a survivor that wants to recover the
    /// cluster.
    MakeWay { cluster: ClusterId, id: MemberId, last: LogId },
    /// RAFT.NODE ENDS id boot `[ASK]`, sent by a node that is shutting down.
    Ends { id: MemberId, boot: Boot, asks: bool },
    /// RAFT.NODE ADD, sent by a process that wants to join, with the highest level that it
    /// supports.
    Admit(Applicant, Level),
    /// RAFT.NODE REMOVE id
    Remove { id: MemberId },
    /// RAFT.TRANSFER_LEADER `[id]`
    Transfer { target: Option<MemberId> },
    /// FAILOVER
    Failover { target: Option<FailoverTarget>, timeout_ms: Option<Millis> },
    /// FAILOVER ABORT
    AbortFailover,
    /// CLUSTER FAILOVER `[FORCE|TAKEOVER]`
    TakeOver { force: bool },
    /// SENTINEL FAILOVER: a leader transfers leadership, and a follower takes it over.
    HandOver,
    /// CLUSTER FORGET id, in lower case
    Forget { node: String },
    /// RAFT.DEBUG EXEC command
    Execute { database: u8, words: Vec<Vec<u8>> },
    /// RAFT.TIMEOUT_NOW
    TimeoutNow,
    /// RAFT.DEBUG COMPACT
    Compact,
    /// CONFIG RESETSTAT
    ResetStats,
    /// RAFT.WAIT_READY timeout `[SERVES|ROLL]`
    WaitReady { timeout_ms: Millis, goal: Ready },
    /// WAIT replicas timeout; a `timeout_ms` of 0 waits forever.
    AwaitReplicas { wanted: usize, timeout_ms: Millis },
    /// RAFT.DEBUG DIGEST
    Digest,
    /// RAFT.SHARDGROUP LINK address
    LinkShard { address: String },
}

/// The client address of the member that FAILOVER should make the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailoverTarget {
    pub(crate) host: String,
    pub(crate) port: i64,
}

/// Messages to the apply role.
#[non_exhaustive]
pub(crate) enum ToApply {
    /// One pass of a net role, in ticket order. It always arrives before the raft role's decision
    /// on that ticket.
    Pending(Box<Pending>),
    /// The decisions of consensus in one pass.
    Run(Box<Run>),
    /// The read lease was renewed, or covers more uncommitted entries. `pending` has those that no
    /// earlier message of this term listed. `valid_ms` is on the lease clock, and starts when the
    /// log clock was estimated.
    Lease { lease: Lease, valid_ms: Range<Millis>, pending: Vec<Entry>, is_new_term: bool },
    /// The compression worker has finished its job.
    Compressed,
    /// Reads need a read index again.
    LeaseEnded,
    /// An instruction for building a snapshot for other members.
    MakeSnapshot { number: u64, order: MakingOrder },
    /// From the task that sends a slot migration.
    Migration(payloads::migration::Order),
    /// A snapshot from another member starts. It replaces any that is partly read.
    BeginSnapshot { transfer: u64 },
    /// The next chunk of that snapshot.
    ReadSnapshot { transfer: u64, payload: Payload },
    /// Consensus has accepted the snapshot, so the engine must install it too.
    InstallSnapshot { transfer: u64, level: Level },
    /// The snapshot being received is dropped.
    DropSnapshot,
    /// Free all keys, and serve no reads until a snapshot is installed.
    DiscardState,
    /// This node is the only voter after a forced recovery. The new cluster starts with the entry
    /// at `index`.
    Recovered { index: Index },
    /// Test in a forked copy whether these entries, which follow the last run, can be applied
    /// without a crash.
    DryRun(Vec<Entry>),
    /// This node has been removed, and may never receive the entry that removes it.
    Removed,
    /// On the leader: the members that are unreachable or have left, each with the highest commit
    /// index that it can have learned.
    Silent(Vec<(MemberId, Index)>),
    /// Reports of another member's reads.
    Usage(Queued<UsageBatch>),
    /// Reset the statistics of commands and keys.
    ResetStats,
    /// A client wants the digest of the state.
    Digest { client: ClientHandle, protocol: Protocol },
    /// Run a read on the local state, bypassing consensus, and answer the client.
    Execute { client: ClientHandle, protocol: Protocol, database: u8, words: Vec<Vec<u8>> },
    /// Clients of a net role have changed their subscriptions.
    Subscriptions(Vec<Change>),
    /// An event on a Redis replica's connection.
    Replica(ClientHandle, FromReplica),
    /// A client has turned tracking on or off.
    Tracking(tracking::Change),
    /// The maximum number of keys that are remembered for tracking clients; 0 is no limit.
    TrackedKeysMax(usize),
    /// A client asks about the subscriptions of this node (PUBSUB).
    Pubsub { client: ClientHandle, protocol: Protocol, question: Question },
    /// HOTKEYS GET, which waits for the counts of these members.
    Hotkeys(ClientHandle, Protocol, Vec<MemberId>),
    /// A client's request for a report on the node, with the raft role's part.
    Report(ReportRequest, Box<RaftReport>),
}

/// A client that waits for a report on the node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReportRequest {
    pub(crate) client: ClientHandle,
}

/// The commands that one net role has parsed in one pass, in the order in which they must be
/// answered.
#[derive(Default)]
pub(crate) struct Pending {
    pub(crate) stream: Stream,
    pub(crate) ticket: Ticket,
    pub(crate) wants: Wants,
    /// Its clients have no commands in earlier passes, so it may be answered before those.
    pub(crate) is_independent: bool,
    /// The raft role knows nothing of its reads, because a lease probably covers them.
    pub(crate) tries_lease: bool,
    /// Runs of commands to be answered, in order.
    pub(crate) steps: Vec<Step>,
    /// The commands that only read, in the order of their steps.
    pub(crate) reads: Batch,
    /// Replies that the net role has already made, in the order of their steps.
    pub(crate) canned: Vec<u8>,
    /// Closed sessions that this pass reports to all nodes, in [`Source::Quiet`] steps.
    pub(crate) ended: Vec<Ended>,
    /// Undelivered elements that this pass puts back, in [`Source::Quiet`] steps.
    pub(crate) returned: Vec<Undelivered>,
    /// Its events of remote sessions that are logged again if it is aborted.
    pub(crate) session_events: Vec<Event>,
    /// Subscription changes that take effect at its turn, even if it is aborted.
    pub(crate) subscriptions: Vec<Change>,
    /// Some of its commands may be slow, so the apply role fills `client_nanos`.
    pub(crate) may_be_slow: bool,
    /// A node that has forwarded some of its scripts wants their MONITOR lines.
    pub(crate) is_monitored: bool,
    /// The engine time that the steps have taken.
    pub(crate) client_nanos: Vec<(Connection, u64)>,
    /// It only stands in for its pass, more of whose replies follow.
    pub(crate) is_partial: bool,
    /// Counts large replies until the net role has them.
    pub(crate) undelivered: Option<Queued<()>>,
    /// `None` until memory has been too tight to do without it.
    pub(crate) parking: Option<Box<Parking>>,
    /// The pass proposes keys to evict.
    pub(crate) evicts: bool,
    /// The pass has a RAFT.COMPRESS of this node.
    pub(crate) compresses: bool,
    /// The pass proposes imported commands.
    pub(crate) imports: bool,
    /// The pass proposes subscription reports or messages to other nodes.
    pub(crate) has_client_news: bool,
    /// Push messages of some of its clients wait for its replies.
    pub(crate) defers_pushes: bool,
    /// Bytes of the batch, as counted against `uncommitted-bytes-max`.
    pub(crate) bytes: usize,
    /// The part of `bytes` that is writes, other than evictions.
    pub(crate) write_bytes: usize,
    /// The most reply bytes that one client can get from this pass; 0 for no limit. It is the hard
    /// output buffer limit, beyond which the client is disconnected anyway.
    pub(crate) reply_bytes_max: usize,
    /// When the pass was submitted, in nanoseconds; 0 if its writes are not timed.
    pub(crate) submitted: u64,
    /// Reused buffers: the replies, and the segments that divide them among the clients.
    pub(crate) replied: Vec<u8>,
    pub(crate) segments: Vec<Segment>,
}

impl Pending {
    /// Extends the last step or starts a new one. Returns the number of steps started: 0 or 1.
    #[inline]
    pub(crate) fn add_step(
        &mut self,
        connection: Connection,
        protocol: Protocol,
        source: Source,
        count: u32,
        tracks: bool,
    ) -> u32 {
        if let Some(last) = self.steps.last_mut()
            && (last.connection, last.protocol, last.source) == (connection, protocol, source)
            && last.tracks == tracks
        {
            last.count += count;
            return 0;
        }
        let may_stay = false;
        self.steps.push(Step { connection, protocol, source, count, tracks, may_stay });
        1
    }

    /// Lets the apply role defer the reads of the last step ([`Step::may_stay`]).
    #[inline]
    pub(crate) fn allow_deferral(&mut self) {
        if let Some(last) = self.steps.last_mut() {
            last.may_stay = true;
        }
    }

    /// The size of its reads and canned replies.
    #[inline]
    pub(crate) fn own_bytes(&self) -> usize {
        self.reads.bytes() + self.canned.len()
    }

    /// Returns an empty reply that writes into the reused buffer.
    pub(crate) fn reply_room(&mut self) -> Reply {
        Reply::borrowing(std::mem::take(&mut self.replied))
    }

    /// Takes the reply buffers back for reuse, once they have been sent.
    pub(crate) fn keep_room(&mut self, mut bytes: Vec<u8>, mut segments: Vec<Segment>) {
        bytes.clear();
        segments.clear();
        self.segments = segments;
        if bytes.capacity() <= REPLIES_KEPT_BYTES {
            self.replied = bytes;
        }
    }

    /// Empties the vectors and keeps their capacity.
    pub(crate) fn recycle(&mut self) {
        self.steps.clear();
        self.reads.clear();
        self.canned.clear();
        self.ended.clear();
        self.returned.clear();
        self.session_events.clear();
        self.is_independent = false;
        (self.may_be_slow, self.is_monitored) = (false, false);
        (self.evicts, self.compresses) = (false, false);
        self.imports = false;
        self.has_client_news = false;
        self.defers_pushes = false;
        if let Some(parking) = &mut self.parking {
            parking.sealed_steps.clear();
            parking.grants.clear();
        }
    }
}

/// What a pass needs for parking the reads whose replies do not fit.
#[derive(Default)]
pub(crate) struct Parking {
    /// The positions of steps whose client submits nothing more until they are answered, ascending.
    pub(crate) sealed_steps: Vec<usize>,
    pub(crate) grants: Vec<Queued<(Connection, Grant)>>,
    /// From the apply role: the clients whose [`Undone`] reads need this much memory.
    pub(crate) parked: Vec<(Connection, usize)>,
}

/// The condition under which a pass may run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Wants {
    /// Its entry is committed.
    #[default]
    Commit,
    /// A read lease covers it, or its read index is confirmed and applied.
    ReadIndex,
    /// All earlier passes of its net role have run.
    Turn,
}

/// `count` consecutive commands of one client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) connection: Connection,
    pub(crate) protocol: Protocol,
    pub(crate) source: Source,
    /// The number of commands, or the number of bytes for canned replies.
    pub(crate) count: u32,
    /// The client tracks the keys that these commands read.
    pub(crate) tracks: bool,
    /// These reads may be deferred ([`Undone`]), because the client's only later commands are reads
    /// in the same pass.
    pub(crate) may_stay: bool,
}

impl Step {
    /// Moves this step's canned replies from the front of `canned` to `reply`.
    pub(crate) fn take_canned(&self, canned: &mut &[u8], reply: &mut Vec<u8>) {
        let (taken, rest) = canned.split_at(self.count as usize);
        reply.extend_from_slice(taken);
        *canned = rest;
    }
}

/// Where the commands of a step are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// In the log entry.
    Entry,
    /// In [`Pending::reads`].
    Reads,
    /// The reply is ready.
    Canned,
    /// In the log entry, and no client gets a reply.
    Quiet,
}

/// A closed session. All nodes drop its watches and blocked commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ended {
    pub(crate) session: u64,
    /// Retry the report if its pass is aborted, because a leftover session would do harm.
    pub(crate) insists: bool,
    pub(crate) locks: HeldLocks,
}

/// What the end of a session does to its locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeldLocks {
    /// Nothing: the session holds no locks, or its connection stays open.
    Stay,
    /// The locks that are bound to the connection are released.
    End,
    /// Like `End`, and also releases the lock that the client requested last, since it never got
    /// the reply.
    EndUnanswered,
}

/// Elements that were popped for a blocked client that has disconnected. All nodes put them back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Undelivered {
    pub(crate) session: u64,
    /// The entry that unblocked the client.
    pub(crate) index: u64,
}

/// The decisions of consensus in one pass.
#[derive(Default)]
pub(crate) struct Run {
    pub(crate) committed: Vec<Committed>,
    pub(crate) reads: Vec<ReadReady>,
    pub(crate) given_up: Vec<GivenUp>,
    /// Clients that were unblocked by entries up to this index may be sent their elements.
    pub(crate) settled: Index,
}

impl Run {
    pub(crate) fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.reads.is_empty() && self.given_up.is_empty()
    }
}

/// Messages to a net role.
#[non_exhaustive]
pub(crate) enum ToNet {
    Replies(Box<Replies>),
    /// Raft has aborted this pass.
    Aborted(Box<Pending>, GiveUpReason),
    /// No leader takes proposals, and Raft's clock for request timeouts shows this time. It is sent
    /// at each tick, and with `None` once there is a leader again.
    Leaderless(Option<Millis>),
    /// All reachable members have this client's attachments.
    HandedOut(Connection),
    /// Clients that have been unblocked, each with its outcome.
    Served(Vec<(Connection, Served)>),
    /// A large reply to a blocked client. [`ToNet::Served`] follows, with an empty one.
    SharedReply(Connection, SharedBytes),
    /// Commands of its clients that were slow or had large replies.
    Notable(Vec<(Connection, Notable)>),
    /// MONITOR lines for the commands that a client's script has run. Empty if some lines were
    /// dropped.
    ScriptLines(Connection, Vec<u8>),
    /// Commands that scripts of its clients were denied.
    ScriptDenials(Vec<(Connection, ScriptDenial)>),
    /// MONITOR lines for its monitoring clients.
    Monitored(Lines),
    /// The cluster's ACL users after a change.
    Users(Arc<Acl>),
    /// The state of the shard after a change. It follows the messages published before it.
    Shard(Arc<Shard>),
    /// Messages for subscribed clients.
    Published(Box<Queued<Published>>),
    /// Output for a Redis replica, or the instruction to close its connection.
    Replica(Connection, ToReplica),
    /// Invalidations for tracking clients.
    Invalidations(Box<Queued<Invalidations>>),
    /// This tracking client's REDIRECT target has disconnected.
    RedirectBroken(Connection),
    /// Popped elements that this node did not deliver, because it has installed a snapshot.
    Undelivered(Vec<Undelivered>),
    /// Keys to evict, chosen by this node at the applied index `index`.
    Evict {
        index: Index,
        victims: Vec<Victim>,
    },
    /// A RAFT.COMPRESS.
    Compress(Box<Units>),
    /// Commands read from the source that the cluster follows.
    Import(Box<Units>),
    /// Propose this leader's settings, since the cluster does not seem to have any yet.
    OfferSettings,
    /// Put this voter's memory report into the log.
    ReportMemory(MemoryReport),
    /// Propose RAFT.HOTKEYS with these arguments.
    Hotkeys(Vec<Vec<u8>>),
    /// The reply to a command that another role carried out.
    Answer {
        connection: Connection,
        reply: Vec<u8>,
    },
    /// The report that a net role needs to answer INFO and the like.
    Report {
        connection: Connection,
        raft: Box<RaftReport>,
        engine: Box<EngineReport>,
    },
    /// The leader has changed: the client addresses of the old and the new one.
    LeaderMoved {
        former: String,
        leader: String,
    },
    /// MIGRATE has sent its keys to the other server.
    Migrated {
        connection: Connection,
        sent: Sent,
    },
    /// A connection for this role that another net role accepted.
    Accepted(socket2::Socket),
    /// A connection from a thread of this node, which needs no credentials.
    OwnThread(socket2::Socket),
    /// A net role of this node asks about this role's clients.
    Survey {
        id: SurveyId,
        survey: Arc<Survey>,
    },
    /// The answer to a [`ToNet::Survey`].
    Surveyed(SurveyId, Box<Response>),
    /// An encoded [`NodeMessage`](node_message::NodeMessage) from this member.
    FromNode(MemberId, Box<Queued<Arc<[u8]>>>),
    /// This node has missed some of those messages.
    NodeMessagesMissed,
    /// The subscriber directory may lack this role's subscriptions.
    ReportSubscriptions,
    /// Propose to drop these unreachable members from the subscriber directory.
    DropSubscribers(Vec<MemberId>),
    /// On the leader: propose to disregard the memory pressure of this unreachable voter.
    WithdrawPressure(MemberId),
    Move(Box<Move>),
    Stop,
    /// Each script that has run, with its client and the MONITOR lines of its calls, if any.
    ScriptsRan(Vec<(Connection, Vec<u8>)>),
}

/// The replies to one [`Pending`], which comes back to have its buffers reused.
pub(crate) struct Replies {
    /// The pass was aborted, so its commands are not known to have run.
    pub(crate) given_up: bool,
    pub(crate) bytes: Vec<u8>,
    /// Large values that are spliced into `bytes` without copying.
    pub(crate) lent: Vec<Lent>,
    pub(crate) segments: Vec<Segment>,
    pub(crate) undone: Vec<Undone>,
    /// The messages that the pass has published to clients of its net role.
    pub(crate) published: Option<Box<Queued<Published>>>,
    pub(crate) pending: Pending,
}

/// A client's last commands in a pass, deferred because its unread replies have reached their
/// limit, its time slice is over, or the next reply does not fit.
pub(crate) struct Undone {
    pub(crate) connection: Connection,
    pub(crate) steps: Vec<Step>,
    /// As in [`Pending`].
    pub(crate) reads: Batch,
    pub(crate) canned: Vec<u8>,
}

impl Undone {
    pub(crate) fn new(connection: Connection) -> Self {
        Self { connection, steps: Vec::new(), reads: Batch::default(), canned: Vec::new() }
    }

    /// Adds the commands of a step, taking them from the front of `reads`.
    pub(crate) fn add_reads(&mut self, step: Step, reads: &mut Prefetched<'_>) {
        reads.move_next(step.count as usize, &mut self.reads);
        self.steps.push(step);
    }

    /// Bytes that it holds.
    pub(crate) fn bytes(&self) -> usize {
        self.reads.bytes() + self.canned.len()
    }
}

/// The part of [`Replies`] that belongs to one client: the next `len` bytes, with the values
/// spliced into them, which answer `steps` of its steps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Segment {
    pub(crate) connection: Connection,
    pub(crate) steps: u32,
    pub(crate) len: usize,
    /// The replies exceeded [`Pending::reply_bytes_max`] and are incomplete.
    pub(crate) cut: bool,
    /// The client is blocked on its last command, which has no reply yet and is not counted in
    /// `steps`.
    pub(crate) waits: bool,
}

impl Segment {
    /// Adds the replies to a step.
    #[inline]
    pub(crate) fn push(segments: &mut Vec<Self>, step: &Step, len: usize, cut: bool, waits: bool) {
        let (connection, steps) = (step.connection, u32::from(!waits));
        match segments.last_mut() {
            Some(last) if last.connection == connection => {
                last.steps += steps;
                last.len += len;
                last.cut |= cut;
                last.waits |= waits;
            }
            _ => segments.push(Self { connection, steps, len, cut, waits }),
        }
    }
}

/// Invalidations, each with its tracking client.
pub(crate) type Invalidations = Vec<(Subscriber, Invalidation)>;
