//! Dispatches administrative commands to the components that carry them out, and replies.

use std::sync::Arc;

use super::admin_proxy::Forwarded;
use super::failover::{force_takeover, request_takeover};
use super::member::MemberState;
use super::membership::{self, Started, UNKNOWN_MEMBER};
use super::replica_waits::Wait;
use super::upgrade::cluster_key;
use super::{RaftRole, applied_index};
use crate::net::ring::Ring;
use crate::node::cluster::bootstrap::{Event, discovery};
use crate::node::cluster::recovery::{Attempt, give_way};
use crate::node::sharding::Local;
use crate::node::shared::contact::alone;
use crate::node::shared::mail::admin::{Admin, Awaited};
use crate::node::shared::mail::{AdminCommand, ApplyRequest, FailoverTarget};
use crate::numbers::{Boot, MemberId, Millis};

impl RaftRole {
    /// Handles the commands that need no cluster, and passes the others on.
    pub(super) fn on_admin(&mut self, ring: &mut Ring, admin: Admin, command: AdminCommand) {
        if let (AdminCommand::Admit(applicant, _), Some(member)) = (&command, &self.member) {
            self.recovery.on_applicant(&member.raft, applicant);
        }
        let now_ms = self.now.monotonic_ms;
        match command {
            AdminCommand::Admit(applicant, _) if self.must_stay_alone() => {
                self.refuse_applicant(admin, &applicant.client_address);
            }
            AdminCommand::Admit(..) if self.shared.jobs.importing.is_loading() => {
                self.answers.error(admin, "LOADING the first node is reading the file of --load");
            }
            AdminCommand::ResetStats => {
                self.shared.clients.counters.reset();
                self.shared.observed.reset_counts();
                self.apply.send(ApplyRequest::ResetStats);
                self.answers.ok(admin);
            }
            AdminCommand::WaitReady { timeout_ms, goal } => {
                self.readiness.await_ready(admin, goal, now_ms + timeout_ms, &self.answers);
            }
            AdminCommand::AwaitReplicas { wanted, timeout_ms } => {
                let Some(member) = &self.member else { return self.answers.count(admin, 0) };
                let wait = Wait { admin, wanted, timeout_ms };
                self.replica_waits.add(wait, &member.raft, &self.answers, &self.live, now_ms);
            }
            AdminCommand::LinkShard { address } => {
                let (shared, settings) = (Arc::clone(&self.shared), self.live.to_shared());
                let net = self.answers.mailbox_of(admin);
                Local { shared, settings }.link_shard(address, admin, &net);
            }
            AdminCommand::State => self.reply_with_state(admin),
            AdminCommand::Init { cluster, at_once } => {
                self.on_bootstrap(Event::Init { admin, cluster, at_once });
            }
            AdminCommand::Join { addresses } => self.on_bootstrap(Event::Join { admin, addresses }),
            command => self.on_member_admin(ring, admin, command),
        }
    }

    fn on_member_admin(&mut self, ring: &mut Ring, admin: Admin, command: AdminCommand) {
        let Some(member) = &mut self.member else {
            let refusal = self.shared.lifecycle.state().refusal();
            return self.answers.error(admin, refusal.unwrap_or("NOCLUSTER No Raft Cluster"));
        };
        if let Some(forwarded) = Forwarded::of(&member.raft, &command) {
            return self.forwarder.send(admin, forwarded, &self.answers, &self.live);
        }
        let (Admin { client, protocol }, own) = (admin, member.cluster());
        match command {
            AdminCommand::ForceRecover { cluster, .. } | AdminCommand::MakeWay { cluster, .. }
                if cluster != own =>
            {
                self.answers.error(admin, &format!("ERR this node belongs to cluster {own:032x}"));
            }
            AdminCommand::ForceRecover { cluster, last } => {
                let attempt = Attempt { admin: Some(admin), cluster, last };
                let outcome = self.recovery.start(&mut member.raft, attempt);
                self.on_recovery(ring, outcome);
            }
            AdminCommand::MakeWay { id, last, .. } => {
                let result = give_way(&mut member.raft, id, last);
                self.reply(admin, result);
            }
            AdminCommand::Compact => {
                member.compact_through(applied_index(&self.shared.apply));
                self.answers.ok(admin);
            }
            AdminCommand::Digest => self.apply.send(ApplyRequest::Digest { client, protocol }),
            AdminCommand::Execute { database, words } => {
                self.apply.send(ApplyRequest::Execute { client, protocol, database, words });
            }
            AdminCommand::Failover { target, timeout_ms } => {
                self.fail_over(admin, target.as_ref(), timeout_ms);
            }
            AdminCommand::AbortFailover => match self.failover.abort(&mut member.raft) {
                true => self.answers.ok(admin),
                false => self.answers.error(admin, "ERR No failover in progress."),
            },
            AdminCommand::HandOver if member.raft.is_leader() => self.fail_over(admin, None, None),
            AdminCommand::HandOver | AdminCommand::TakeOver { force: false } => {
                match request_takeover(&member.raft) {
                    Ok(request) => self.forwarder.send(admin, request, &self.answers, &self.live),
                    Err(error) => self.answers.error(admin, &error),
                }
            }
            AdminCommand::TakeOver { force: true } => {
                let result = force_takeover(&mut member.raft);
                self.reply(admin, result);
            }
            AdminCommand::Forget { node } => {
                match membership::member_to_forget(&member.raft, &node) {
                    Ok(id) => self.on_member_admin(ring, admin, AdminCommand::Remove { id }),
                    Err(error) => self.answers.error(admin, &error),
                }
            }
            AdminCommand::Ends { id, boot, asks } => self.on_departure(admin, id, boot, asks),
            command => self.change_members(admin, command),
        }
    }

    fn refuse_applicant(&mut self, admin: Admin, address: &str) {
        // It asks again several times a second.
        if !std::mem::replace(&mut self.has_refused_applicant, true) {
            log::warn!("refusing {address}: {}", alone::REFUSAL.trim_start_matches("ERR "));
        }
        self.answers.error(admin, alone::REFUSAL);
    }

    fn reply(&self, admin: Admin, result: Result<(), String>) {
        match result {
            Ok(()) => self.answers.ok(admin),
            Err(error) => self.answers.error(admin, &error),
        }
    }

    /// RAFT.CLUSTER STATE.
    fn reply_with_state(&self, admin: Admin) {
        let own = self.shared.identity.fresh_node();
        let (cluster, nodes) = match (&self.member, self.bootstrap.last_round()) {
            (Some(member), _) => (Some(member.cluster()), member.raft.founders()),
            (None, Some(round)) => (None, round.seen.clone()),
            (None, None) => (None, Vec::new()),
        };
        let file = self.bootstrap.last_round().map(|round| round.file).unwrap_or_default();
        let inventory = self.bootstrap.last_round().and_then(|round| round.inventory.as_deref());
        self.answers
            .answer(admin, |it| discovery::write_state(it, &own, cluster, &nodes, file, inventory));
    }

    fn fail_over(
        &mut self,
        admin: Admin,
        target: Option<&FailoverTarget>,
        timeout_ms: Option<Millis>,
    ) {
        let Some(member) = &mut self.member else { return };
        let timeout_ms = timeout_ms.unwrap_or(self.settings.raft.election_timeout_ms);
        let deadline_ms = self.now.monotonic_ms.saturating_add(timeout_ms);
        match self.failover.start(&mut member.raft, &member.links, target, deadline_ms) {
            Ok(()) => self.answers.await_transfer(admin),
            Err(error) => self.answers.error(admin, &error),
        }
    }

    /// RAFT.NODE ENDS: a member announces its exit or, with ASK, asks for permission to exit.
    fn on_departure(&mut self, admin: Admin, id: MemberId, boot: Boot, asks: bool) {
        let Some(member) = &mut self.member else { return };
        if member.raft.configuration().member(id).map(|member| member.boot) != Some(boot) {
            return self.answers.error(admin, UNKNOWN_MEMBER);
        }
        if !asks {
            member.raft.note_ending(id);
            member.links.expect_successor(id);
            return self.answers.ok(admin);
        }
        if !member.raft.is_leader() {
            return self.answers.error(admin, "ERR not leader");
        }
        let (was_ending, now_ms) = (member.raft.is_ending(id), self.now.monotonic_ms);
        let MemberState { raft, links, outgoing, .. } = member;
        let permission = self.departures.decide(raft, links, &outgoing.deliveries(0), id, now_ms);
        if permission.may_exit() && !was_ending {
            log::info!("member {id} is shutting down and may exit");
        }
        self.answers.answer(admin, |reply| reply.simple(permission.word()));
    }

    /// Carries out a command of [`membership::start`].
    fn change_members(&mut self, admin: Admin, command: AdminCommand) {
        let Some(member) = &mut self.member else { return };
        match membership::start(&mut member.raft, command) {
            Ok(Started::Configuration(index, awaited)) => {
                self.answers.await_configuration(admin, index, awaited);
                // An applicant that repeats its request may have been admitted long ago.
                if index <= member.raft.commit_index() {
                    let configuration = Arc::clone(member.raft.configuration());
                    let cluster = (member.cluster(), cluster_key::for_admission(&member.raft));
                    self.answers.configuration_committed(index, &configuration, cluster);
                } else if matches!(awaited, Awaited::Admitted { .. }) {
                    membership::warn_of_missing_voters(&member.raft);
                }
            }
            Ok(Started::Transfer) => self.answers.await_transfer(admin),
            Ok(Started::Done) => self.answers.ok(admin),
            Err(refusal) => {
                self.upgrade.on_refusal(&refusal);
                self.answers.error(admin, &refusal.text(member.raft.configuration()));
            }
        }
    }
}
