//! The messages between the roles of a node. They go through flume channels in batches: one message
//! per pass and destination, never one per command.
//!
//! The channels are bounded by backpressure: a net role stops parsing when its batches in flight
//! reach `--uncommitted-bytes-max`, and each batch causes a fixed number of messages. Sending
//! therefore never blocks, and never fails while the node runs.
//!
//! Each receiver has one enum: [`ToRaft`], [`ToApply`] and [`ToNet`]. The messages of the request
//! path are at its top level, so that one match dispatches them. The others are nested by subject,
//! and the role has one handler for each subject. [`Mailbox::send`] takes either kind.

/// Lets the messages of each subject be sent without naming the receiver's enum.
macro_rules! subjects {
    ($receiver:ident: $($variant:ident($subject:ty),)+) => {$(
        impl From<$subject> for $receiver {
            #[inline]
            fn from(message: $subject) -> Self {
                Self::$variant(message)
            }
        }
    )+};
}

pub(crate) mod admin;
pub(crate) mod node_message;
mod pass;
pub(crate) mod payloads;
pub(crate) mod queued;
pub(crate) mod sender;
pub(crate) mod survey;
mod to_apply;
mod to_net;
mod to_raft;

pub(crate) use self::pass::{
    Ended, HeldLocks, Pending, Replies, Run, Segment, Source, Step, Undelivered, Undone, Wants,
};
pub(crate) use self::payloads::admin_command::{AdminCommand, FailoverTarget};
pub(crate) use self::payloads::bootstrap::{Admission, JoinError, Listed, LoadFile};
pub(crate) use self::payloads::moving::Move;
pub(crate) use self::payloads::snapshot::{MakingNews, MakingOrder, SnapshotProgress};
pub(crate) use self::queued::Queued;
pub(crate) use self::sender::Mailbox;
pub(crate) use self::to_apply::{
    ApplyRequest, BackgroundNews, ClientChange, ClusterNews, SnapshotOrder, ToApply,
};
pub(crate) use self::to_net::{
    ClusterChange, Completion, ConnectionOrder, Exchange, Invalidations, Observation, Proposal,
    Push, ToNet, Unblock,
};
pub(crate) use self::to_raft::{
    BlockedNews, BootstrapNews, DryRun, ForPeers, RaftRequest, RecoveryNews, ReportRequest,
    ShutdownStep, SnapshotNews, ToRaft,
};
use crate::net::ring::Connection;
use crate::numbers::Stream;

/// A client of a net role. Valid as long as its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClientHandle {
    pub(crate) stream: Stream,
    pub(crate) connection: Connection,
}
