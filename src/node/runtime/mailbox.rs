//! The messages between the roles of a node. They go through flume channels in batches: one message
//! per pass and destination, never one per command.
//!
//! A mailbox is bounded by what may be outstanding: a net role stops parsing when the batches it
//! waits for reach `--uncommitted-bytes-max`, and each batch causes a fixed number of messages.
//! Sending therefore never blocks and never fails while the node lives.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::attachment::Attachment;
use crate::engine::acl::Acl;
use crate::engine::batch::Batch;
use crate::engine::ceiling::MemoryReport;
use crate::engine::keyspace::Victim;
use crate::engine::prefetch::Prefetched;
use crate::engine::pubsub::{Change, Published, Question, Subscriber};
use crate::engine::reply::{Lent, Protocol, Reply};
use crate::engine::script_log::ScriptDenial;
use crate::engine::timing::Notable;
use crate::engine::tracking::{self, Invalidation};
use crate::engine::waiting::Served;
use crate::level::Level;
use crate::limits::REPLIES_KEPT_BYTES;
use crate::net::frame::Finding;
use crate::net::ring::{Connection, Doorbell};
use crate::numbers::{Boot, ClusterId, Index, MemberId, Millis, Stream, Ticket};
use crate::raft::types::{Applicant, Payload};
use crate::raft::{Committed, FreshNode, GivenUp, LogId, ReadReady};
use crate::snapshot::SnapshotError;

use crate::node::runtime::payloads::membership::News;
use crate::node::runtime::payloads::membership::Ready;
use crate::node::runtime::payloads::membership::Standing;
use crate::node::runtime::payloads::transfer::Sent;
use crate::node::runtime::payloads::transfer::Units;
use crate::node::runtime::payloads::transfer::{FromReplica, ToReplica};
use crate::node::stats::monitor::Lines;
use crate::node::stats::report::{EngineReport, RaftReport};

/// A sender to one role. It rings the doorbell of the role's core if the sender is on another one.
pub struct Mailbox<T> {
    sender: flume::Sender<T>,
    doorbell: Option<Doorbell>,
}

impl<T> Clone for Mailbox<T> {
    fn clone(&self) -> Self {
        Self { sender: self.sender.clone(), doorbell: self.doorbell.clone() }
    }
}

impl<T> Mailbox<T> {
    pub fn new(sender: flume::Sender<T>, doorbell: Option<Doorbell>) -> Self {
        Self { sender, doorbell }
    }

    pub fn send(&self, message: T) {
        // The receiver is gone only while the node stops, and then no role waits for the message.
        let _ = self.sender.send(message);
        if let Some(doorbell) = &self.doorbell {
            doorbell.ring();
        }
    }
}

/// A client of a net role. Valid as long as its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientHandle {
    pub stream: Stream,
    pub connection: Connection,
}

/// Messages to the raft role.
pub enum ToRaft {
    /// The writes of a pass, to be committed.
    Submit { stream: Stream, ticket: Ticket, payload: Payload },
    /// The other members are to have these attachments before their batch is submitted; answered by
    /// [`ToNet::HandedOut`].
    HandOut { client: ClientHandle, attachments: Vec<Attachment> },
    /// A pass that has only reads needs a read index.
    Read { stream: Stream, ticket: Ticket },
    /// An administrator's command; answered by [`ToNet::Answer`].
    Admin { client: ClientHandle, protocol: Protocol, command: AdminCommand },
    /// A client asks for a report on the node. The raft role adds its part, and apply answers.
    Report(ReportRequest),
    /// Progress of apply with the snapshot that it was ordered to make.
    SnapshotMaking { number: u64, news: MakingNews },
    /// Apply has read a chunk of a snapshot, or found it damaged.
    SnapshotRead { transfer: u64, result: Result<SnapshotProgress, SnapshotError> },
    /// The end of an attempt to join a cluster.
    Joined(Result<Admission, JoinError>),
    /// The results of asking the other listed nodes.
    Polled(Listed),
    /// The listed nodes found this cluster.
    Found { cluster: ClusterId, founders: Vec<FreshNode> },
    /// The node is told to stop, and the main thread asks for its standing in the cluster.
    Standing(flume::Sender<Standing>),
    /// Progress of a survivor's search for proof that the lost voters are dead.
    Witnesses(News),
    /// Apply has looked at a part of the state, as all members do at that entry.
    Finding(Finding),
    /// Clients wait at these members, which are silent, or have elements that must return.
    PassOver(Vec<MemberId>),
    /// The members whose clients wait or have just been served; sent when they change.
    Waiting(Vec<MemberId>),
    /// A committed entry has ended the wait of a client of this member.
    Served(MemberId),
    /// Wakes the raft role, which has asked for that: apply has survived more entries.
    Survived,
    /// The answer to [`ToApply::DryRun`].
    DryRun(DryRun),
    /// Leave in good order: hand leadership over, then stop.
    Stop,
}

/// What became of a copy of this process that applied the rest of the log.
pub enum DryRun {
    Survived,
    /// It crashed at this entry; in this request, if in one.
    Crashed(Index, Option<crate::engine::quarantine::Request>),
    /// No copy could be made or watched.
    Failed(std::io::Error),
}

/// The findings, so far, of asking the other nodes of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listed {
    /// The nodes without a cluster, this one included.
    pub seen: Vec<FreshNode>,
    /// Whether one of them is in a cluster, or a member of one has called this node.
    pub sees_cluster: bool,
    /// Whether this node wants to be in a cluster, by its options or because it was called.
    pub is_looking: bool,
    /// As far as can be told no node has data: this one waits for others, or for an administrator.
    pub waits_for_others: bool,
    /// The reason, for the operator, why this node is not in a cluster yet.
    pub waiting: String,
}

/// Orders of the raft role to apply about a snapshot to be made. Each snapshot has a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MakingOrder {
    /// Begin a snapshot of the present state. One that is under way is given up. So many were given
    /// up in a row because too much changed.
    Begin { given_up: u32 },
    /// Up to `bytes` of chunks may be made, counted from the begin of the snapshot.
    Grant { bytes: u64 },
    /// The snapshot is not needed any more.
    End,
}

/// Progress of apply with such a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub enum MakingNews {
    /// The snapshot shows the state after `last_index`. No chunk is made before a grant.
    Begun { last_index: Index },
    /// The next chunks.
    Made {
        chunks: Vec<Payload>,
        /// The size of all chunks: an estimate, and exact once they are complete.
        estimated_bytes: usize,
        is_complete: bool,
    },
    /// Too much has changed since the snapshot was begun. No more chunks follow.
    GivenUp,
}

/// Progress of apply in reading a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotProgress {
    Reading,
    /// The whole snapshot is read, and its state is ready to be installed.
    Complete {
        last_index: Index,
    },
}

/// The answer of a cluster that admits a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admission {
    pub cluster: ClusterId,
    pub member: MemberId,
    /// The members at admission: id and peer address.
    pub peers: Vec<(MemberId, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    #[error("not admitted to a cluster in {rounds} rounds: {reason}")]
    NotAdmitted { rounds: u64, reason: String },
    #[error("failed to connect to cluster for join, please check logs")]
    Unreachable,
    #[error("{0}")]
    Refused(String),
}

/// Administrators' commands, named as in RedisRaft.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminCommand {
    /// RAFT.CLUSTER INIT `[id]` `[NOW]`. With NOW, also if members of a cluster take this node for
    /// one of theirs.
    Init { cluster: Option<ClusterId>, at_once: bool },
    /// RAFT.CLUSTER JOIN address...
    Join { addresses: Vec<String> },
    /// RAFT.CLUSTER STATE, as the nodes of a list ask each other.
    State,
    /// RAFT.CLUSTER FORCE-RECOVER cluster last-log-id ACCEPT-DATA-LOSS
    ForceRecover { cluster: ClusterId, last: LogId },
    /// RAFT.CLUSTER MAKE-WAY cluster id last-log-id, as a survivor asks another.
    MakeWay { cluster: ClusterId, id: MemberId, last: LogId },
    /// RAFT.NODE ENDS id boot `[ASK]`, sent by a node that is told to stop.
    Ends { id: MemberId, boot: Boot, asks: bool },
    /// RAFT.NODE ADD, sent by a process that wants to join, with the highest level that it can do.
    Admit(Applicant, Level),
    /// RAFT.NODE REMOVE id
    Remove { id: MemberId },
    /// RAFT.TRANSFER_LEADER `[id]`
    Transfer { target: Option<MemberId> },
    /// FAILOVER
    Failover { target: Option<FailoverTarget>, timeout_ms: Option<Millis> },
    /// FAILOVER ABORT
    AbortFailover,
    /// CLUSTER FAILOVER, with FORCE or TAKEOVER, or without
    TakeOver { force: bool },
    /// SENTINEL FAILOVER: another member is to lead, or this one if it does not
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
    /// WAIT replicas timeout; a `timeout_ms` of 0 is no limit.
    AwaitReplicas { wanted: usize, timeout_ms: Millis },
    /// RAFT.DEBUG DIGEST
    Digest,
}

/// The member that FAILOVER is to make the leader, by its client address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailoverTarget {
    pub host: String,
    pub port: i64,
}

/// Messages to the apply role.
pub enum ToApply {
    /// A pass of a net role, in the order of its tickets. It always arrives before the decision of
    /// the raft role on the ticket.
    Pending(Box<Pending>),
    /// The decisions of consensus in one pass.
    Run(Box<Run>),
    /// An order about a snapshot for other members.
    MakeSnapshot { number: u64, order: MakingOrder },
    /// The snapshot of another member begins; one that was being read is dropped.
    BeginSnapshot { transfer: u64 },
    /// The next chunk of that snapshot.
    ReadSnapshot { transfer: u64, payload: Payload },
    /// Consensus goes on from the snapshot that was read, and so must the engine. With the level of
    /// the cluster at the end of the snapshot.
    InstallSnapshot { transfer: u64, level: Level },
    /// The snapshot being received is dropped.
    DropSnapshot,
    /// This node goes on alone after a forced recovery: its new cluster begins with the entry at
    /// `index`.
    Recovered { index: Index },
    /// Try whether these entries, which follow the last run, can be applied without a crash.
    DryRun(Vec<crate::raft::types::Entry>),
    /// This node has been removed, and may never get the entry that says so.
    Removed,
    /// These members are silent or have left, and this node leads. With the last entry that each
    /// can know to be committed.
    Silent(Vec<(MemberId, Index)>),
    /// Reset the statistics of commands and keys.
    ResetStats,
    /// A client wants the digest of the state.
    Digest { client: ClientHandle, protocol: Protocol },
    /// Run a read on this node's present state, without consensus, and answer the client.
    Execute { client: ClientHandle, protocol: Protocol, database: u8, words: Vec<Vec<u8>> },
    /// Clients of a net role have changed their subscriptions.
    Subscriptions(Vec<Change>),
    /// News of a client that is a replica of Redis's kind.
    Replica(ClientHandle, FromReplica),
    /// A client begins or ceases to track what it reads.
    Tracking(tracking::Change),
    /// The maximum number of keys that are remembered for tracking clients; 0 is no limit.
    TrackedKeysMax(usize),
    /// A client asks about the subscriptions of this node (PUBSUB).
    Pubsub { client: ClientHandle, protocol: Protocol, question: Question },
    /// A client asks for a report on the node; with the part of the raft role.
    Report(ReportRequest, Box<RaftReport>),
}

/// A client that waits for a report on the node.
#[derive(Clone, Copy, Debug)]
pub struct ReportRequest {
    pub client: ClientHandle,
}

/// The commands that one net role took from its clients in one pass and that must be answered in
/// order.
#[derive(Default)]
pub struct Pending {
    pub stream: Stream,
    pub ticket: Ticket,
    pub wants: Wants,
    /// Runs of commands to be answered, in order.
    pub steps: Vec<Step>,
    /// The commands that only read, in the order of their steps.
    pub reads: Batch,
    /// Replies that the net role has already made, in the order of their steps.
    pub canned: Vec<u8>,
    /// Sessions whose end this pass reports to all nodes, in [`Source::Quiet`] steps.
    pub ended: Vec<Ended>,
    /// Elements that this pass returns, in [`Source::Quiet`] steps.
    pub returned: Vec<Undelivered>,
    /// The pass has a choice of keys to evict.
    pub evicts: bool,
    /// The pass has units of an import.
    pub imports: bool,
    /// Bytes of the batch, as counted against `uncommitted-bytes-max`.
    pub bytes: usize,
    /// A client gets no more than this many bytes of replies from this pass: the hard limit of its
    /// output, at which it is closed anyway. 0 is no limit.
    pub reply_bytes_max: usize,
    /// When the pass was submitted, in nanoseconds; 0 if its writes are not timed.
    pub submitted: u64,
    /// Reused buffers for the replies, and for their division among clients.
    pub replied: Vec<u8>,
    pub segments: Vec<Segment>,
}

impl Pending {
    /// A reply that is written into the reused buffer.
    pub fn reply_room(&mut self) -> Reply {
        Reply::borrowing(std::mem::take(&mut self.replied))
    }

    /// Takes the buffers of replies back once those are sent.
    pub fn keep_room(&mut self, mut bytes: Vec<u8>, mut segments: Vec<Segment>) {
        bytes.clear();
        segments.clear();
        self.segments = segments;
        if bytes.capacity() <= REPLIES_KEPT_BYTES {
            self.replied = bytes;
        }
    }

    /// Empties the vectors and keeps their capacity.
    pub fn recycle(&mut self) {
        self.steps.clear();
        self.reads.clear();
        self.canned.clear();
        self.ended.clear();
        self.returned.clear();
        self.evicts = false;
        self.imports = false;
    }
}

/// The condition under which a pass may run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wants {
    /// Its entry is committed.
    #[default]
    Commit,
    /// Its read index is confirmed and applied.
    ReadIndex,
    /// It is the first of its queue.
    Turn,
}

/// `count` consecutive commands of one client.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub connection: Connection,
    pub protocol: Protocol,
    pub source: Source,
    /// The number of commands; for canned replies, of bytes.
    pub count: u32,
    /// The client tracks the keys that these commands read.
    pub tracks: bool,
    /// These reads may be left [`Undone`]. The client has no later command but more reads of the
    /// same pass.
    pub may_stay: bool,
}

/// Where the next commands of a pass are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// In the log entry.
    Entry,
    /// In [`Pending::reads`].
    Reads,
    /// The reply is ready.
    Canned,
    /// In the log entry, and no client gets a reply.
    Quiet,
}

/// A session that has ended: all nodes forget its watches and waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ended {
    pub session: u64,
    /// The report is repeated if its pass is given up, because a session that seemed to live on
    /// would do harm.
    pub insists: bool,
    pub locks: HeldLocks,
}

/// What the end of a session does to its locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeldLocks {
    /// It has none, or goes on.
    Stay,
    /// Those end that are bound to the connection.
    End,
    /// And the one that the client asked for last, since it did not get the reply.
    EndUnanswered,
}

/// Elements that were taken for a waiting client which is gone: all nodes put them back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Undelivered {
    pub session: u64,
    /// The entry that served the client.
    pub index: u64,
}

/// The decisions of consensus in one pass.
#[derive(Default)]
pub struct Run {
    pub committed: Vec<Committed>,
    pub reads: Vec<ReadReady>,
    pub given_up: Vec<GivenUp>,
    /// Up to here, replies with elements may go to the clients that have waited for them.
    pub settled: Index,
}

impl Run {
    pub fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.reads.is_empty() && self.given_up.is_empty()
    }
}

/// Messages to a net role.
pub enum ToNet {
    Replies(Box<Replies>),
    /// The other members have the attachments of this client, as far as they can be reached.
    HandedOut(Connection),
    /// Waiting clients whose wait has ended, and how.
    Served(Vec<(Connection, Served)>),
    /// Commands of its clients that were slow or had large replies.
    Notable(Vec<(Connection, Notable)>),
    /// Lines of MONITOR about commands that scripts of its clients have run. Empty if some are
    /// lost.
    ScriptLines(Vec<u8>),
    /// Commands that scripts of its clients were denied.
    ScriptDenials(Vec<(Connection, ScriptDenial)>),
    /// Lines of MONITOR for its clients.
    Monitored(Lines),
    /// The changed users of the cluster.
    Users(Arc<Acl>),
    /// Messages for subscribed clients.
    Published(Box<Queued<Published>>),
    /// Output for a client that is a replica of Redis's kind, or its end.
    Replica(Connection, ToReplica),
    /// Invalidations for tracking clients.
    Invalidations(Box<Queued<Invalidations>>),
    /// This client tracks, and the client to which it has redirected its invalidations is gone.
    RedirectBroken(Connection),
    /// Elements that this node did not hand over, since it has loaded a snapshot.
    Undelivered(Vec<Undelivered>),
    /// Tell all nodes to skip the waiting clients of these members.
    PassOver(Vec<MemberId>),
    /// Keys to evict, as chosen by this node when it had applied the entry `index`.
    Evict {
        index: Index,
        victims: Vec<Victim>,
    },
    /// Commands read from the source that the cluster follows.
    Import(Box<Units>),
    /// This node leads, and the cluster has no settings yet, as far as it knows: propose its own.
    OfferSettings,
    /// Put this voter's memory report into the log.
    ReportMemory(MemoryReport),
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
    /// Another member leads now: the client addresses of the former and the new leader.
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
    /// Another net role asks for the CLIENT LIST lines of this role's clients, or to close some.
    Survey {
        from: Stream,
        id: u64,
        survey: Arc<Survey>,
    },
    /// The answer to a [`ToNet::Survey`].
    Surveyed {
        id: u64,
        lines: Vec<u8>,
        matched: usize,
        /// The client that was asked for.
        found: Option<Subscriber>,
    },
    Stop,
}

/// A request that concerns all clients of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Survey {
    /// CLIENT LIST: all clients, those with these ids, or those of one class.
    List { ids: Vec<u64>, class: Option<ClientClass> },
    /// Find the client with this id.
    Find { id: u64 },
    /// CLIENT KILL of the clients that match.
    Kill(KillFilter),
}

/// The clients that CLIENT KILL closes. `None` matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KillFilter {
    pub id: Option<u64>,
    pub address: Option<String>,
    pub local_address: Option<String>,
    /// The minimum age of the connection, in seconds.
    pub age_seconds_min: Option<u64>,
    pub class: Option<ClientClass>,
    pub user: Option<Vec<u8>>,
    /// The id of a client that is spared.
    pub except: Option<u64>,
    pub reply: KillReply,
}

/// Redis's classes of clients, as far as there are such clients here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientClass {
    Normal,
    /// Subscribed to something.
    Pubsub,
    /// Fed since SYNC or PSYNC.
    Replica,
}

/// How CLIENT KILL is answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KillReply {
    /// The number of matching clients.
    #[default]
    Count,
    /// The old form, with one address: OK, or an error if no client matches.
    OkOrError,
}

/// The replies to one [`Pending`], which comes back to have its buffers reused.
pub struct Replies {
    /// The pass was given up: its commands did not run, as far as is known.
    pub given_up: bool,
    pub bytes: Vec<u8>,
    /// Long values that belong between these bytes.
    pub lent: Vec<Lent>,
    pub segments: Vec<Segment>,
    pub undone: Vec<Undone>,
    pub pending: Pending,
}

/// The last commands of a client in a pass. They did not run, since the client is owed as much as
/// it may leave unread.
pub struct Undone {
    pub connection: Connection,
    pub steps: Vec<Step>,
    /// As in [`Pending`].
    pub reads: Batch,
    pub canned: Vec<u8>,
}

impl Undone {
    pub fn new(connection: Connection) -> Self {
        Self { connection, steps: Vec::new(), reads: Batch::default(), canned: Vec::new() }
    }

    /// Adds the commands of a step, which are the next of `reads`.
    pub fn add_reads(&mut self, step: Step, reads: &mut Prefetched<'_>) {
        reads.move_next(step.count as usize, &mut self.reads);
        self.steps.push(step);
    }

    /// Bytes that it holds.
    pub fn bytes(&self) -> usize {
        self.reads.bytes() + self.canned.len()
    }
}

/// The next `len` bytes of replies, and what is lent between them, belong to this client and answer
/// `steps` of its steps.
#[derive(Clone, Copy, Debug)]
pub struct Segment {
    pub connection: Connection,
    pub steps: u32,
    pub len: usize,
    /// The replies exceeded [`Pending::reply_bytes_max`] and are incomplete.
    pub cut: bool,
    /// The last command has no reply yet: its client waits, and `steps` does not count it.
    pub waits: bool,
}

/// Invalidations, each with the client that tracks.
pub type Invalidations = Vec<(Subscriber, Invalidation)>;

/// Messages or invalidations on their way from apply to a net role.
pub struct Queued<T> {
    pub content: T,
    bytes: usize,
    /// Bytes of everything on its way to the same role.
    queued: Arc<AtomicUsize>,
}

impl<T> Queued<T> {
    pub fn new(content: T, bytes: usize, queued: &Arc<AtomicUsize>) -> Self {
        queued.fetch_add(bytes, Ordering::Relaxed);
        Self { content, bytes, queued: Arc::clone(queued) }
    }
}

impl<T> Drop for Queued<T> {
    fn drop(&mut self) {
        self.queued.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
