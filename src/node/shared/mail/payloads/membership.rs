//! Payloads of the messages about readiness, shutdown and automatic recovery.

use crate::numbers::{Boot, MemberId};
use crate::raft::{LogId, Witness};

/// The conditions that RAFT.WAIT_READY can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ready {
    /// The node serves its clients.
    Serves,
    /// In a rolling restart, the next node may be stopped.
    Roll,
}

/// The leader's answer to a member that wants to shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Permission {
    /// The member may exit: the cluster keeps its quorum, or has no other node.
    Go,
    /// The member must leave the cluster so that the others keep a quorum. None of the missing
    /// voters can return.
    Leave,
    /// The member must wait until enough of the others hold the data and reach each other.
    Wait,
    /// Like `Wait`, and a replacement has made progress since the member last asked. Earlier
    /// releases wait after any answer that they do not know, so this needs no level.
    Progress,
}

impl Permission {
    pub(crate) const ALL: [Self; 4] = [Self::Go, Self::Leave, Self::Wait, Self::Progress];

    pub(crate) fn may_exit(self) -> bool {
        matches!(self, Self::Go | Self::Leave)
    }

    /// The reply to RAFT.NODE ENDS with ASK.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Go => "GO",
            Self::Leave => "LEAVE",
            Self::Wait => "WAIT",
            Self::Progress => "PROGRESS",
        }
    }
}

/// A node's view of its cluster, on which it bases a graceful shutdown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    pub(crate) id: MemberId,
    pub(crate) boot: Boot,
    /// The leader's answer, if this node leads.
    pub(crate) own_permission: Option<Permission>,
    /// The client address of the leader, if another node leads.
    pub(crate) leader: Option<String>,
    /// Client addresses of the other voters.
    pub(crate) others: Vec<String>,
    /// Client addresses of the other voters that are connected and not shutting down.
    pub(crate) staying: Vec<String>,
    /// Other voters to which this node has no link.
    pub(crate) missing: Vec<MemberId>,
    /// Describes a link that the other voters lack, if they need this node as their relay.
    pub(crate) missing_link: Option<String>,
}

/// What answered at each voter's address, in two rounds of probing.
#[derive(Debug)]
pub(crate) struct ProbeAnswers {
    pub(crate) before: Vec<(MemberId, Witness)>,
    pub(crate) after: Vec<(MemberId, Witness)>,
    /// A voter that has already recovered the cluster without this node.
    pub(crate) recovered: Option<MemberId>,
    /// Where the raft role sends its verdict, if it decides to recover.
    pub(crate) verdict: flume::Sender<Verdict>,
}

#[derive(Debug)]
pub(crate) struct Verdict {
    pub(crate) last: LogId,
    pub(crate) survivors: Vec<MemberId>,
}

/// Progress of the liveness probe, for the raft role.
#[derive(Debug)]
pub(crate) enum ProbeNews {
    Answers(ProbeAnswers),
    /// All other survivors have yielded to this node, whose log ends here.
    Clear(LogId),
    /// The probe could not confirm that the lost voters are dead.
    Inconclusive,
}
