//! Starts the commands that change the cluster's members or its leader, and turns their failures
//! into error replies.

use crate::level::{LEVELS, Level};
use crate::node::report::info::run_id;
use crate::node::shared::contact::refusal::NodeRefusal;
use crate::node::shared::mail::AdminCommand;
use crate::node::shared::mail::admin::{Awaited, transfer_text};
use crate::numbers::{Index, MemberId};
use crate::raft::types::Configuration;
use crate::raft::{CampaignError, MembershipError, Raft, TransferError};

/// What a command waits for once it has been started.
pub(crate) enum Started {
    Configuration(Index, Awaited),
    Transfer,
    Done,
}

/// Why a command cannot be carried out.
pub(crate) enum Refusal {
    Membership(MembershipError),
    Transfer(TransferError),
    Campaign(CampaignError),
    /// The applicant's binary is too old. Holds its node name and the reason.
    Level {
        slot: String,
        text: String,
    },
}

/// Starts a command that changes the members or the leader.
///
/// Precondition: it is `Admit`, `Remove`, `Transfer` or `TimeoutNow`.
pub(crate) fn start(raft: &mut Raft, command: AdminCommand) -> Result<Started, Refusal> {
    match command {
        AdminCommand::Admit(applicant, theirs) => {
            let level = Level::announced(raft.announced(LEVELS));
            if let Some(text) = level.refuse_member(theirs).filter(|_| raft.is_leader()) {
                return Err(Refusal::Level { slot: applicant.slot, text });
            }
            let boot = applicant.boot;
            let index = raft.admit(applicant).map_err(Refusal::Membership)?;
            Ok(Started::Configuration(index, Awaited::Admitted { boot }))
        }
        AdminCommand::Remove { id } => {
            let index = raft.remove(id).map_err(Refusal::Membership)?;
            Ok(Started::Configuration(index, Awaited::Removed))
        }
        AdminCommand::Transfer { target } => {
            raft.transfer_leadership(target).map_err(Refusal::Transfer)?;
            Ok(Started::Transfer)
        }
        AdminCommand::TimeoutNow => {
            raft.campaign_now().map_err(Refusal::Campaign)?;
            Ok(Started::Done)
        }
        AdminCommand::Init { .. }
        | AdminCommand::Join { .. }
        | AdminCommand::State
        | AdminCommand::MakeWay { .. }
        | AdminCommand::Ends { .. }
        | AdminCommand::ForceRecover { .. }
        | AdminCommand::Compact
        | AdminCommand::Digest
        | AdminCommand::LinkShard { .. }
        | AdminCommand::Failover { .. }
        | AdminCommand::AbortFailover
        | AdminCommand::TakeOver { .. }
        | AdminCommand::HandOver
        | AdminCommand::Forget { .. }
        | AdminCommand::Execute { .. }
        | AdminCommand::ResetStats
        | AdminCommand::AwaitReplicas { .. }
        | AdminCommand::WaitReady { .. } => {
            unreachable!("invariant: the caller handles these commands")
        }
    }
}

/// CLUSTER FORGET: the member that has this id in CLUSTER NODES, or the error reply.
pub(super) fn member_to_forget(raft: &Raft, node: &str) -> Result<MemberId, String> {
    let found = raft.configuration().members.iter().find(|member| run_id(member.boot) == node);
    match found.map(|member| member.id) {
        None => Err(format!("ERR Unknown node {node}")),
        Some(id) if id == raft.id() => {
            Err("ERR I tried hard but I can't forget myself...".to_owned())
        }
        Some(id) if Some(id) == raft.leader_id() => Err("ERR Can't forget my master!".to_owned()),
        Some(id) => Ok(id),
    }
}

/// After an admission, warns about missing voters that the new node does not replace: the next
/// restart may cost the majority.
pub(super) fn warn_of_missing_voters(raft: &Raft) {
    let configuration = raft.configuration();
    let name = |id: &MemberId| configuration.member(*id).map(|member| &member.slot);
    let is_replaced =
        |id: &MemberId| configuration.learners.iter().any(|learner| name(learner) == name(id));
    let mut missing = raft.missing_voters(0);
    // A voter that has announced its exit is replaced by its successor or by the new node.
    missing.retain(|id| !is_replaced(id) && !raft.is_ending(*id));
    if !missing.is_empty() {
        log::warn!(
            "admitting a node while voters {} are unreachable; do not stop another node until it \
             is a voter, and use RAFT.NODE REMOVE for voters that will not return",
            list(&missing)
        );
    }
}

/// A configuration, for the log.
pub(super) fn describe(configuration: &Configuration) -> String {
    let mut text = format!("voters {}", list(&configuration.voters));
    if configuration.is_joint() {
        text += &format!(", outgoing {}", list(&configuration.voters_outgoing));
    }
    if !configuration.learners.is_empty() {
        text += &format!(", learners {}", list(&configuration.learners));
    }
    text
}

fn list(ids: &[MemberId]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

impl Refusal {
    /// The error reply, with RedisRaft's text where it has one.
    pub(crate) fn text(&self, configuration: &Configuration) -> String {
        match self {
            Self::Membership(error) => node_refusal(*error, configuration).to_string(),
            Self::Transfer(error) => transfer_text(error),
            Self::Level { text, .. } => format!("ERR {text}"),
            Self::Campaign(error) => format!("ERR failed to start an election: {error}"),
        }
    }
}

fn node_refusal(error: MembershipError, configuration: &Configuration) -> NodeRefusal {
    match error {
        MembershipError::NotLeader { leader } => {
            match leader.and_then(|id| configuration.member(id)) {
                Some(leader) => NodeRefusal::Moved(leader.client_address.clone()),
                None => NodeRefusal::NoLeader,
            }
        }
        MembershipError::ChangeInProgress => NodeRefusal::ChangeInProgress,
        MembershipError::NoEntryOfOwnTerm => NodeRefusal::LeaderNotReady,
        MembershipError::TransferInProgress => NodeRefusal::TransferInProgress,
        MembershipError::SlotAlive { member, free_in_ms } => {
            NodeRefusal::NameInUse { member, free_in_ms }
        }
        MembershipError::UnknownMember => NodeRefusal::Other(UNKNOWN_MEMBER.to_owned()),
        error => NodeRefusal::Other(format!("ERR {error}")),
    }
}

pub(super) const UNKNOWN_MEMBER: &str = "ERR node id does not exist";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::Member;

    fn configuration() -> Configuration {
        let leader = Member {
            id: MemberId(2),
            slot: "b".to_owned(),
            boot: 2,
            client_address: "10.0.0.2:5001".to_owned(),
            peer_address: "10.0.0.2:15001".to_owned(),
            observer: false,
        };
        Configuration { members: vec![leader], ..Configuration::default() }
    }

    #[test]
    fn refusals_have_redisrafts_texts_where_it_has_them() {
        use MembershipError as M;
        use TransferError as T;
        let leader = Some(MemberId(2));
        let cases = [
            (Refusal::Membership(M::NotLeader { leader }), "MOVED 0 10.0.0.2:5001"),
            (Refusal::Membership(M::NotLeader { leader: None }), "CLUSTERDOWN No raft leader"),
            (
                Refusal::Membership(M::NotLeader { leader: Some(MemberId(9)) }),
                "CLUSTERDOWN No raft leader",
            ),
            (Refusal::Membership(M::ChangeInProgress), "ERR one voting change only"),
            (Refusal::Membership(M::TransferInProgress), "ERR leader transfer is in progress"),
            (Refusal::Membership(M::NoEntryOfOwnTerm), "ERR try again"),
            (
                Refusal::Membership(M::SlotAlive { member: MemberId(3), free_in_ms: 1560 }),
                "SLOTALIVE member 3 of this slot is alive; ask again in 1560 ms",
            ),
            (Refusal::Membership(M::UnknownMember), "ERR node id does not exist"),
            (Refusal::Membership(M::LastVoter), "ERR the last voter cannot be removed"),
            (Refusal::Transfer(T::NotLeader { leader }), "ERR not leader"),
            (Refusal::Transfer(T::NotLeader { leader: None }), "ERR not leader"),
            (Refusal::Transfer(T::InProgress), "ERR leader transfer is in progress"),
            (Refusal::Transfer(T::InvalidTarget), "ERR invalid node id"),
            (Refusal::Transfer(T::TimedOut), "ERR transfer timed out"),
            (Refusal::Transfer(T::Aborted), "ERR failover aborted"),
            (
                Refusal::Transfer(T::DifferentLeader { leader: MemberId(1) }),
                "ERR different node elected leader",
            ),
            (
                Refusal::Campaign(CampaignError::NotVoter),
                "ERR failed to start an election: this member is not a voter",
            ),
        ];
        for (refusal, text) in cases {
            assert_eq!(refusal.text(&configuration()), text);
        }
    }
}
