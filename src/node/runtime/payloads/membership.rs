//! Payloads of the messages about readiness, shutdown and automatic recovery.

use crate::numbers::{Boot, MemberId};
use crate::raft::{LogId, Witness};

/// The goals that a client can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ready {
    /// The node serves its clients.
    Serves,
    /// In a rolling restart, the next node may be stopped.
    Roll,
}

/// The leader's answer to a member that is told to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// The member may end: the cluster goes on without it, or waiting would not help.
    Go,
    /// The member must leave the cluster, which then goes on: no missing voter could still return.
    Leave,
    /// The member must wait: too few of the others hold the data, and more will.
    Wait,
}

impl Permission {
    pub(crate) const ALL: [Self; 3] = [Self::Go, Self::Leave, Self::Wait];

    /// The reply to RAFT.NODE ENDS with ASK.
    pub fn word(self) -> &'static str {
        match self {
            Self::Go => "GO",
            Self::Leave => "LEAVE",
            Self::Wait => "WAIT",
        }
    }
}

/// The standing of a node in its cluster when it is told to stop.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    pub id: MemberId,
    pub boot: Boot,
    /// The leader's answer, if this node leads.
    pub own_permission: Option<Permission>,
    /// The client address of the leader, if another node leads.
    pub leader: Option<String>,
    /// Client addresses of the other voters.
    pub others: Vec<String>,
    /// Other voters to which this node has no link.
    pub missing: Vec<MemberId>,
    /// Whether the other voters to which it has links are a quorum. It can tell no more by itself.
    pub is_dispensable: bool,
    /// Whether enough voters may live, although it hears no leader: they can be suspended.
    pub may_have_leader_again: bool,
}

/// The answers at the address of each voter, in two rounds.
#[derive(Debug)]
pub struct Testimony {
    pub before: Vec<(MemberId, Witness)>,
    pub after: Vec<(MemberId, Witness)>,
    /// A voter that has gone on in a cluster without this node.
    pub gone_on: Option<MemberId>,
    /// For the raft role to answer which survivors must give way, if nothing else stands against
    /// it.
    pub verdict: flume::Sender<Verdict>,
}

#[derive(Debug)]
pub struct Verdict {
    pub last: LogId,
    pub survivors: Vec<MemberId>,
}

/// Progress of the search, for the raft role.
#[derive(Debug)]
pub enum News {
    Heard(Testimony),
    /// All survivors have given way to this node, with this end of its log.
    Clear(LogId),
    /// The search has ended without proof.
    Ended,
}
