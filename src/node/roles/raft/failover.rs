//! Leadership transfers: FAILOVER on any member, CLUSTER FAILOVER on the member that is to lead,
//! and the handover of a node that can no longer lead.

use super::admin_proxy::Forwarded;
use super::membership::Refusal;
use crate::net::peer::Links;
use crate::node::report::info::host_and_port;
use crate::node::shared::contact::refusal::NodeRefusal;
use crate::node::shared::mail::FailoverTarget;
use crate::node::shared::mail::admin::transfer_text;
use crate::numbers::{MemberId, Millis};
use crate::raft::{CampaignError, Raft, TransferError};

const IN_PROGRESS: &str = "ERR FAILOVER already in progress.";

/// The FAILOVER command in progress, if any.
#[derive(Default)]
pub(super) struct Failover(Option<Attempt>);

/// The transfer is retried until `deadline_ms`.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    target: Option<MemberId>,
    deadline_ms: Millis,
}

impl Failover {
    /// Starts the transfer, or returns the error reply. A node that knows another leader has
    /// forwarded the command instead.
    pub(crate) fn start(
        &mut self,
        raft: &mut Raft,
        links: &Links,
        target: Option<&FailoverTarget>,
        deadline_ms: Millis,
    ) -> Result<(), String> {
        if !raft.is_leader() {
            return Err(NodeRefusal::NoLeader.to_string());
        }
        if self.0.is_some() {
            return Err(IN_PROGRESS.to_owned());
        }
        if !raft.configuration().voters.iter().any(|id| *id != raft.id()) {
            return Err("ERR FAILOVER requires connected replicas.".to_owned());
        }
        let target = target.map(|target| resolve(raft, links, target)).transpose()?;
        raft.transfer_leadership(target).map_err(|error| match error {
            TransferError::InProgress => IN_PROGRESS.to_owned(),
            error => transfer_text(&error),
        })?;
        self.0 = Some(Attempt { target, deadline_ms });
        Ok(())
    }

    /// Returns whether there was a transfer to abort.
    pub(crate) fn abort(&mut self, raft: &mut Raft) -> bool {
        self.0.take().is_some() && raft.abort_transfer()
    }

    /// Aborts the transfer at the command's deadline, which may be earlier than the transfer's own.
    pub(crate) fn tick(&self, raft: &mut Raft, now_ms: Millis) {
        if self.0.is_some_and(|attempt| attempt.deadline_ms <= now_ms) {
            raft.abort_transfer();
        }
    }

    /// Handles the end of any transfer. Returns the result for the waiting clients, or `None` if
    /// the transfer is being retried.
    pub(crate) fn on_transfer_ended(
        &mut self,
        raft: &mut Raft,
        end: Result<(), TransferError>,
        now_ms: Millis,
    ) -> Option<Result<(), TransferError>> {
        let Some(attempt) = self.0.take() else { return Some(end) };
        let is_expired = attempt.deadline_ms <= now_ms;
        match end {
            Err(TransferError::Aborted) if is_expired => Some(Err(TransferError::TimedOut)),
            Err(TransferError::TimedOut) if !is_expired => {
                let retried = raft.transfer_leadership(attempt.target);
                self.0 = retried.is_ok().then_some(attempt);
                retried.err().map(Err)
            }
            end => Some(end),
        }
    }
}

/// The reachable voter with this client address.
fn resolve(raft: &Raft, links: &Links, target: &FailoverTarget) -> Result<MemberId, &'static str> {
    let configuration = raft.configuration();
    let is_target = |id: &MemberId| {
        let member = configuration.member(*id).filter(|member| member.id != raft.id());
        let address = member.map(|member| host_and_port(&member.client_address));
        address.is_some_and(|(host, port)| host == target.host && i64::from(port) == target.port)
    };
    match configuration.voters.iter().copied().find(is_target) {
        None => Err("ERR FAILOVER target HOST and PORT is not a replica."),
        Some(id) if !links.is_reached(id) => Err("ERR FAILOVER target replica is not online."),
        Some(id) => Ok(id),
    }
}

/// CLUSTER FAILOVER: returns the command that asks the leader to transfer to this member.
pub(super) fn request_takeover(raft: &Raft) -> Result<Forwarded, String> {
    check_takeover(raft)?;
    let command = vec!["RAFT.TRANSFER_LEADER".to_owned(), raft.id().to_string()];
    Forwarded::to_leader(raft, command)
        .ok_or_else(|| "ERR Master is down or failed, please use CLUSTER FAILOVER FORCE".to_owned())
}

/// CLUSTER FAILOVER FORCE or TAKEOVER: starts an election.
pub(super) fn force_takeover(raft: &mut Raft) -> Result<(), String> {
    check_takeover(raft)?;
    raft.campaign_now().map_err(|error| Refusal::Campaign(error).text(raft.configuration()))
}

fn check_takeover(raft: &Raft) -> Result<(), String> {
    if raft.is_leader() {
        return Err("ERR You should send CLUSTER FAILOVER to a replica".to_owned());
    }
    match raft.configuration().is_voter(raft.id()) {
        true => Ok(()),
        false => Err(Refusal::Campaign(CampaignError::NotVoter).text(raft.configuration())),
    }
}

/// Transfers leadership to any voter, if this node leads. Callers retry on their next tick, which
/// may choose another target.
pub(super) fn hand_over(raft: &mut Raft) {
    if raft.is_leader()
        && let Err(error) = raft.transfer_leadership(None)
    {
        log::debug!("cannot transfer leadership: {error}");
    }
}
