//! The handlers of the messages that are off the request path, one for each subject.
//!
//! A node without a cluster ignores the messages that answer something that only a member does.

use std::sync::atomic::Ordering;

use super::RaftRole;
use super::member::MemberState;
use super::silent_members::skip_blocked_clients;
use crate::net::ring::Ring;
use crate::node::cluster::bootstrap::Event;
use crate::node::shared::mail::admin::Admin;
use crate::node::shared::mail::{
    BlockedNews, BootstrapNews, ForPeers, RaftRequest, RecoveryNews, ShutdownStep, SnapshotNews,
};
use crate::snapshot::SnapshotError;

impl RaftRole {
    pub(super) fn on_request(&mut self, ring: &mut Ring, message: RaftRequest) {
        match message {
            RaftRequest::Admin { client, protocol, command } => {
                self.on_admin(ring, Admin { client, protocol }, command);
            }
            RaftRequest::Report(request) => self.report(request),
            RaftRequest::Hotkeys(client, protocol) => self.forward_hotkeys(client, protocol),
        }
    }

    pub(super) fn on_bootstrap_news(&mut self, message: BootstrapNews) {
        match message {
            BootstrapNews::Polled(round) => self.on_bootstrap(Event::Polled(round)),
            BootstrapNews::Found { cluster, founders: nodes, clock_correction_ms } => {
                if self.member.is_none() {
                    self.timekeeper.correct(clock_correction_ms, &self.shared.raft);
                }
                self.on_bootstrap(Event::Agreed { cluster, nodes });
            }
            BootstrapNews::Joined(result) => self.on_bootstrap(Event::Joined(result)),
        }
    }

    pub(super) fn on_snapshot_news(&mut self, ring: &mut Ring, message: SnapshotNews) {
        let Some(member) = &mut self.member else { return };
        let now_ms = self.now.monotonic_ms;
        match message {
            SnapshotNews::Making { number, news } => {
                member.on_making_news(number, news, now_ms);
            }
            SnapshotNews::Read { transfer, result } => {
                self.shared.raft.snapshot_chunks_read.fetch_add(1, Ordering::Relaxed);
                if let Err(error @ SnapshotError::TooLarge { .. }) = &result {
                    self.shared.lifecycle.set_join_refusal(&error.to_string());
                }
                let installed = member.on_chunk_read(ring, &self.apply, transfer, result);
                if let Some((index, configuration)) = installed {
                    self.shared.lifecycle.set_join_refusal("");
                    self.on_configuration(index, &configuration);
                }
            }
        }
    }

    pub(super) fn on_blocked_news(&mut self, message: BlockedNews) {
        let Some(member) = &mut self.member else { return };
        match message {
            BlockedNews::PassOver(ids) => skip_blocked_clients(&mut member.raft, &ids),
            BlockedNews::Waiting(ids) => member.raft.await_receipts(ids),
            BlockedNews::Served(id) => member.raft.tell_commits(|it| it == id),
        }
    }

    pub(super) fn on_data_for_peers(&mut self, ring: &mut Ring, message: ForPeers) {
        match (message, &mut self.member) {
            (ForPeers::HandOut { client, .. }, None) => self.answers.handed_out(client, false),
            (_, None) => {}
            (ForPeers::HandOut { client, attachments }, Some(member)) => {
                self.pacing.large_writes.push(client, &attachments);
                self.pacing.start_large_writes(ring, member, &self.shared);
            }
            (ForPeers::Finding(finding), Some(MemberState { raft, links, .. })) => {
                links.tell_finding(ring, finding);
                self.consistency.on_digest(raft, &self.shared.lifecycle, raft.id(), finding);
            }
            (ForPeers::Usage { batch, dropped }, Some(member)) => {
                member.links.counters.usage_reports_dropped += dropped;
                self.usage.outgoing.push(batch);
            }
        }
    }

    pub(super) fn on_recovery_news(&mut self, ring: &mut Ring, message: RecoveryNews) {
        let Some(member) = &mut self.member else { return };
        let now_ms = self.now.monotonic_ms;
        match message {
            RecoveryNews::Witnesses(news) => {
                let cluster = member.cluster();
                let outcome = self.recovery.on_probe(&mut member.raft, cluster, news, now_ms);
                self.on_recovery(ring, outcome);
            }
            RecoveryNews::DryRun(result) => {
                let outcome = self.recovery.on_dry_run(&mut member.raft, result);
                self.on_recovery(ring, outcome);
            }
        }
    }

    pub(super) fn on_shutdown_step(&mut self, message: ShutdownStep) {
        match message {
            ShutdownStep::Standing(sender) => self.send_standing(&sender),
            ShutdownStep::Stop => self.stop(),
        }
    }
}
