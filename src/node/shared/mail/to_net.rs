//! Messages to a net role, by subject.

use std::sync::Arc;

use crate::base::shared_bytes::SharedBytes;
use crate::engine::base::ceiling::MemoryReport;
use crate::engine::keyspace::Victim;
use crate::engine::state::acl::Acl;
use crate::engine::state::blocked::Served;
use crate::engine::state::pubsub::{Published, Subscriber};
use crate::engine::state::script_log::ScriptDenial;
use crate::engine::state::timing::Notable;
use crate::engine::state::tracking::Invalidation;
use crate::net::ring::Connection;
use crate::node::shared::mail::node_message::SurveyId;
use crate::node::shared::mail::pass::{Pending, Replies, Undelivered};
use crate::node::shared::mail::payloads::moving::Move;
use crate::node::shared::mail::payloads::transfer::{Sent, ToReplica, Units};
use crate::node::shared::mail::queued::Queued;
use crate::node::shared::mail::survey::{Response, Survey};
use crate::node::shared::stats::monitor::Lines;
use crate::node::shared::stats::report::{EngineReport, RaftReport};
use crate::numbers::{Index, MemberId, Millis};
use crate::raft::GiveUpReason;
use crate::shard::Shard;

/// Messages to a net role.
pub(crate) enum ToNet {
    Replies(Box<Replies>),
    /// Raft has aborted this pass.
    Aborted(Box<Pending>, GiveUpReason),
    Push(Push),
    Unblock(Unblock),
    Observation(Observation),
    Cluster(ClusterChange),
    Proposal(Proposal),
    Completion(Completion),
    Connection(ConnectionOrder),
    Exchange(Exchange),
}

subjects! {
    ToNet:
    Push(Push),
    Unblock(Unblock),
    Observation(Observation),
    Cluster(ClusterChange),
    Proposal(Proposal),
    Completion(Completion),
    Connection(ConnectionOrder),
    Exchange(Exchange),
}

/// Output for many clients at once, which is delivered only as far as there is memory.
pub(crate) enum Push {
    /// Messages for subscribed clients.
    Published(Box<Queued<Published>>),
    /// Invalidations for tracking clients.
    Invalidations(Box<Queued<Invalidations>>),
    /// MONITOR lines for its monitoring clients.
    Monitored(Lines),
    /// An encoded [`NodeMessage`](super::node_message::NodeMessage) from this member.
    FromNode(MemberId, Box<Queued<Arc<[u8]>>>),
}

/// The outcomes of blocking commands.
pub(crate) enum Unblock {
    /// Clients that have been unblocked, each with its outcome.
    Served(Vec<(Connection, Served)>),
    /// A large reply to a blocked client. [`Unblock::Served`] follows, with an empty one.
    SharedReply(Connection, SharedBytes),
    /// Popped elements that this node did not deliver, because it has installed a snapshot.
    Undelivered(Vec<Undelivered>),
}

/// Records for the slow log, the ACL log and MONITOR.
pub(crate) enum Observation {
    /// Commands of its clients that were slow or had large replies.
    Notable(Vec<(Connection, Notable)>),
    /// MONITOR lines for the commands that a client's script has run. Empty if some lines were
    /// dropped.
    ScriptLines(Connection, Vec<u8>),
    /// Each script that has run, with its client and the MONITOR lines of its calls, if any.
    ScriptsRan(Vec<(Connection, Vec<u8>)>),
    /// Commands that scripts of its clients were denied.
    ScriptDenials(Vec<(Connection, ScriptDenial)>),
}

/// A change in the leader, or in the replicated state that net roles keep a copy of.
pub(crate) enum ClusterChange {
    /// No leader takes proposals, and Raft's clock for request timeouts shows this time. It is sent
    /// at each tick, and with `None` once there is a leader again.
    Leaderless(Option<Millis>),
    /// The leader has changed: the client addresses of the old and the new one.
    LeaderMoved { former: String, leader: String },
    /// The cluster's ACL users after a change.
    Users(Arc<Acl>),
    /// The state of the shard after a change. It follows the messages published before it.
    Shard(Arc<Shard>),
}

/// Commands that the node itself puts into the log.
pub(crate) enum Proposal {
    /// Keys to evict, chosen by this node at the applied index `index`.
    Evict { index: Index, victims: Vec<Victim> },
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
    /// The subscriber directory may lack this role's subscriptions.
    ReportSubscriptions,
    /// Propose to drop these unreachable members from the subscriber directory.
    DropSubscribers(Vec<MemberId>),
    /// On the leader: propose to disregard the memory pressure of this unreachable voter.
    WithdrawPressure(MemberId),
}

/// The end of the work that a client has waited for.
pub(crate) enum Completion {
    /// The reply to a command that another role carried out.
    Answer { connection: Connection, reply: Vec<u8> },
    /// The report that a net role needs to answer INFO and the like.
    Report { connection: Connection, raft: Box<RaftReport>, engine: Box<EngineReport> },
    /// MIGRATE has sent its keys to the other server.
    Migrated { connection: Connection, sent: Sent },
    /// All reachable members have this client's attachments, or one has no memory for them.
    HandedOut { connection: Connection, is_refused: bool },
}

/// Connections to adopt, feed, move or close.
pub(crate) enum ConnectionOrder {
    /// A connection for this role that another net role accepted.
    Accepted(socket2::Socket),
    /// A connection from a thread of this node, which needs no credentials.
    OwnThread(socket2::Socket),
    /// Output for a Redis replica, or the instruction to close its connection.
    Replica(Connection, ToReplica),
    Move(Box<Move>),
    Stop,
}

/// What net roles, on this node or others, exchange about their clients.
pub(crate) enum Exchange {
    /// A net role of this node asks about this role's clients.
    Survey { id: SurveyId, survey: Arc<Survey> },
    /// The answer to an [`Exchange::Survey`].
    Surveyed(SurveyId, Box<Response>),
    /// This tracking client's REDIRECT target has disconnected.
    RedirectBroken(Connection),
    /// This node has missed some of those messages.
    NodeMessagesMissed,
}

/// Invalidations, each with its tracking client.
pub(crate) type Invalidations = Vec<(Subscriber, Invalidation)>;
