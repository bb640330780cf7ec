//! The handlers of the messages that are off the request path, one for each subject.

use std::io::ErrorKind;

use super::snapshot_loader::SnapshotLoader;
use super::{ApplyRole, dry_run};
use crate::engine::base::reply::Reply;
use crate::node::shared::mail::payloads::migration::Order;
use crate::node::shared::mail::payloads::transfer::{FromReplica, ToReplica};
use crate::node::shared::mail::{
    ApplyRequest, BackgroundNews, ClientChange, ClusterNews, ConnectionOrder, DryRun, RecoveryNews,
    SnapshotOrder,
};
use crate::node::shared::status::state::REMOVED;

impl ApplyRole {
    pub(super) fn on_snapshot_order(&mut self, message: SnapshotOrder) {
        let Self { machine, outbox, background, loader, .. } = self;
        match message {
            SnapshotOrder::Make { number, order } => {
                background.on_snapshot_order(machine, outbox, number, order);
            }
            SnapshotOrder::Begin { transfer } => loader.begin(transfer, &self.shared.ledger),
            SnapshotOrder::Read { transfer, payload } => self.read_snapshot(transfer, &payload),
            SnapshotOrder::Install { transfer, level } => self.install_snapshot(transfer, level),
            SnapshotOrder::DiscardState => self.discard_state(),
            SnapshotOrder::Drop => {
                *loader = SnapshotLoader::Idle;
                *self.shared.apply.snapshot_load() = None;
            }
        }
    }

    pub(super) fn on_cluster_news(&mut self, message: ClusterNews) {
        let Self { machine, outbox, responder, .. } = self;
        let engine = &mut machine.engine;
        match message {
            ClusterNews::Removed => responder.blocked.fail_all(outbox, REMOVED),
            ClusterNews::Silent(members) => self.on_silent(members),
            ClusterNews::Usage(batch) => engine.keyspace.merge_usage(batch.content.reports()),
            // Entries that the old cluster committed beyond this node's log will never arrive, so
            // reads that wait for them run once the new cluster has started.
            ClusterNews::Recovered { index } => {
                responder.queues.iter_mut().for_each(|queue| queue.cap_read_indexes(index));
            }
            ClusterNews::DryRun(_) if self.gate.is_closed() => {
                let failed = DryRun::Failed(ErrorKind::OutOfMemory.into());
                outbox.raft.send(RecoveryNews::DryRun(failed));
            }
            ClusterNews::DryRun(entries) => dry_run::start(machine, outbox, entries),
        }
    }

    pub(super) fn on_request(&mut self, message: ApplyRequest) {
        let Self { machine, outbox, responder, background, .. } = self;
        let engine = &mut machine.engine;
        match message {
            ApplyRequest::Report(request, raft) => self.report(request.client, raft),
            ApplyRequest::Hotkeys(client, protocol, members) => {
                self.hotkeys.request((client, protocol), members)
            }
            ApplyRequest::ResetStats => {
                engine.reset_stats();
                self.shared.apply.defrag.reset();
            }
            ApplyRequest::Digest { client, protocol } => {
                background.digests.request(client, protocol)
            }
            ApplyRequest::Execute { client, protocol, database, words } => {
                outbox.answer(client, responder.run_local(engine, protocol, database, &words));
            }
            ApplyRequest::Pubsub { client, protocol, question } => {
                let mut reply = Reply::new(protocol);
                engine.subscribers.answer(&question, &mut reply);
                outbox.answer(client, reply);
            }
        }
    }

    pub(super) fn on_client_change(&mut self, message: ClientChange) {
        let Self { machine, outbox, responder, background, .. } = self;
        let engine = &mut machine.engine;
        match message {
            ClientChange::Subscriptions(changes) => {
                changes.into_iter().for_each(|change| engine.subscribers.apply(change));
            }
            ClientChange::Replica(client, FromReplica::Asks(_)) if !responder.has_state => {
                outbox
                    .net_of(client)
                    .send(ConnectionOrder::Replica(client.connection, ToReplica::Close));
            }
            ClientChange::Replica(client, message) => {
                background.replicas.on_message(engine, (client, outbox.net_of(client)), message);
            }
            ClientChange::Tracking(change) => engine.track(change),
            ClientChange::TrackedKeysMax(max) => {
                engine.tracking.set_keys_max(max);
                responder.send_invalidations(engine, outbox);
            }
        }
    }

    pub(super) fn on_background_news(&mut self, message: BackgroundNews) {
        let Self { machine, outbox, background, .. } = self;
        let engine = &mut machine.engine;
        match message {
            BackgroundNews::Migration(Order::Begin(it)) => {
                background.migration.begin(engine, *it, outbox)
            }
            BackgroundNews::Migration(Order::Wake) => {}
            BackgroundNews::Compressed => {}
        }
    }
}
