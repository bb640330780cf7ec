//! Connects a member's snapshot transfers ([`crate::node::cluster::snapshots`]) to consensus, the
//! links and the apply role, which builds and reads the snapshots.

use std::cell::RefCell;
use std::sync::Arc;

use super::member::MemberState;
use crate::level::{LEVELS, Level};
use crate::net::frame::{SnapshotBody, SnapshotMessage};
use crate::net::ring::Ring;
use crate::node::cluster::snapshots::incoming::Arrived;
use crate::node::memory::kept_snapshot::KeptSnapshot;
use crate::node::shared::mail::{Mailbox, MakingNews, SnapshotOrder, SnapshotProgress, ToApply};
use crate::node::shared::stats::report::SnapshotReport;
use crate::numbers::{Index, MemberId, Millis};
use crate::raft::ProgressState;
use crate::raft::types::{Configuration, Payload};
use crate::snapshot::SnapshotError;

/// The last index and the configuration of a snapshot that was just installed.
pub(super) type Installed = (Index, Arc<Configuration>);

impl MemberState {
    /// Orders a snapshot if a responsive member needs one, sends as much as the windows allow, and
    /// lets the apply role build that much more. Returns whether it did anything.
    pub(super) fn send_snapshots(
        &mut self,
        ring: &mut Ring,
        apply: &Mailbox<ToApply>,
        kept_snapshot: &KeptSnapshot,
        election_timeout_ms: Millis,
        now_ms: Millis,
    ) -> bool {
        let Self { raft, links, outgoing, slow_receivers, .. } = self;
        let without_link = RefCell::new(Vec::new());
        let is_ready = |id| {
            let heard_ms = raft.peer_status(id).and_then(|peer| peer.last_heard_ms);
            let is_responsive =
                links.is_open(id) && heard_ms.is_some_and(|ms| ms + election_timeout_ms >= now_ms);
            let is_linked = links.is_snapshot_open(id);
            if is_responsive && !is_linked {
                without_link.borrow_mut().push(id);
            }
            is_responsive && is_linked && !slow_receivers.deferred.contains(&id)
        };
        outgoing.begin_if_wanted(raft, now_ms, is_ready);
        without_link.into_inner().into_iter().for_each(|id| links.open_snapshot(id));
        let mut worked = false;
        while let Some(message) = outgoing.next_message(links.identity().member, now_ms) {
            links.send_snapshot(ring, message);
            worked = true;
        }
        while let Some((number, order)) = self.outgoing.next_order() {
            if !self.serve_from_kept(kept_snapshot, (number, order), now_ms) {
                apply.send(SnapshotOrder::Make { number, order });
            }
            worked = true;
        }
        worked
    }

    /// Aborts the transfers, in either direction, that can no longer complete.
    pub(super) fn abort_stalled_snapshots(
        &mut self,
        ring: &mut Ring,
        apply: &Mailbox<ToApply>,
        now_ms: Millis,
    ) {
        if let Some((from, last_index)) = self.incoming.take_overtaken(self.raft.commit_index()) {
            log::info!("refusing the snapshot from member {from}: the log has overtaken it");
            apply.send(SnapshotOrder::Drop);
            self.refuse_snapshot(ring, from, last_index);
        }
        for id in self.outgoing.take_stalled(now_ms) {
            log::warn!("aborting the snapshot for member {id}: it has stopped reading");
            self.links.close_snapshot(ring, id);
            self.raft.snapshot_failed(id);
        }
        self.look_at_log_again();
    }

    /// Aborts the transfers to and from `id`, whose snapshot link is down.
    pub(super) fn abort_snapshots(&mut self, apply: &Mailbox<ToApply>, id: MemberId) {
        let Self { raft, links, outgoing, incoming, .. } = self;
        // A member that has read its whole snapshot still needs the log, but no snapshot link.
        let is_catching_up = links.is_open(id)
            && raft.peer_status(id).is_some_and(|peer| peer.state != ProgressState::Snapshot);
        if !is_catching_up {
            raft.snapshot_failed(id);
            outgoing.forget(id);
        }
        if incoming.forget(id) {
            apply.send(SnapshotOrder::Drop);
        }
    }

    /// Handles the apply role's progress in building snapshot `number`.
    pub(crate) fn on_making_news(&mut self, number: u64, news: MakingNews, now_ms: Millis) {
        match news {
            MakingNews::Begun { last_index } => {
                let is_leader = self.raft.is_leader();
                let state = is_leader.then(|| self.raft.snapshot_state(last_index)).flatten();
                if let Some(state) = &state {
                    self.snapshot_end = (state.last_index, state.last_term);
                }
                self.outgoing.begun(number, state, now_ms);
            }
            MakingNews::Made { chunks, estimated_bytes, is_complete } => {
                self.outgoing.made(number, chunks, estimated_bytes, is_complete);
            }
            MakingNews::GivenUp => {
                for id in self.outgoing.give_up(number, now_ms) {
                    self.raft.snapshot_failed(id);
                }
            }
        }
    }

    pub(crate) fn on_snapshot_message(
        &mut self,
        ring: &mut Ring,
        apply: &Mailbox<ToApply>,
        message: SnapshotMessage,
        now_ms: Millis,
    ) {
        let SnapshotMessage { from, last_index, body, .. } = message;
        match body {
            SnapshotBody::Chunk { sequence, payload } => {
                self.on_chunk(ring, apply, (from, last_index), sequence, payload);
            }
            SnapshotBody::Read { chunks } => {
                self.outgoing.on_read(from, last_index, chunks, now_ms);
            }
            SnapshotBody::Refused => {
                if self.outgoing.on_refused(from, last_index) {
                    log::warn!(
                        "member {from} refused the snapshot at index {last_index}; see its log"
                    );
                    self.outgoing.back_off(&self.raft, from, now_ms);
                    self.raft.snapshot_failed(from);
                }
            }
        }
    }

    fn on_chunk(
        &mut self,
        ring: &mut Ring,
        apply: &Mailbox<ToApply>,
        origin: (MemberId, Index),
        sequence: u64,
        payload: Payload,
    ) {
        let (from, last_index) = origin;
        match self.incoming.arrived(from, last_index, sequence, payload) {
            // A periodic snapshot can be this old. The leader's next attempt is a fresh one.
            Ok(Arrived::First { .. }) if self.incoming.level() < Some(Level::LOWEST) => {
                log::info!(
                    "refusing the snapshot at index {last_index} from member {from}: it predates \
                     level {}; waiting for a newer one",
                    Level::LOWEST
                );
                self.incoming.abandon();
                apply.send(SnapshotOrder::Drop);
                self.refuse_snapshot(ring, from, last_index);
            }
            Ok(Arrived::First { transfer, is_again }) => {
                if !is_again {
                    log::info!("receiving a snapshot at index {last_index} from member {from}");
                }
                apply.send(SnapshotOrder::Begin { transfer });
                if let Some(message) = self.incoming.acknowledgement(self.id()) {
                    self.links.send_snapshot(ring, message);
                }
            }
            Ok(Arrived::Next { transfer, payload }) => {
                apply.send(SnapshotOrder::Read { transfer, payload });
            }
            Ok(Arrived::Stray) => {}
            Err(error) => {
                log::warn!("refusing the snapshot from member {from}: {error}");
                apply.send(SnapshotOrder::Drop);
                self.refuse_snapshot(ring, from, last_index);
            }
        }
    }

    pub(crate) fn refuse_snapshot(&mut self, ring: &mut Ring, to: MemberId, last_index: Index) {
        let from = self.id();
        let message = SnapshotMessage { from, to, last_index, body: SnapshotBody::Refused };
        self.links.send_snapshot(ring, message);
    }

    /// Handles the apply role's result for a chunk of the incoming snapshot.
    pub(super) fn on_chunk_read(
        &mut self,
        ring: &mut Ring,
        apply: &Mailbox<ToApply>,
        transfer: u64,
        result: Result<SnapshotProgress, SnapshotError>,
    ) -> Option<Installed> {
        match result {
            Ok(progress) => {
                if let Some(message) = self.incoming.read(transfer, self.id()) {
                    self.links.send_snapshot(ring, message);
                }
                let SnapshotProgress::Complete { last_index } = progress else { return None };
                self.install_snapshot(ring, apply, transfer, last_index)
            }
            Err(error) => {
                let (from, state) = self.incoming.take(transfer)?;
                log::warn!("refusing the snapshot from member {from}: {error}");
                self.refuse_snapshot(ring, from, state.last_index);
                None
            }
        }
    }

    /// Installs a snapshot that has been read completely. Consensus installs it first, so that the
    /// apply role gets the snapshot before any later output.
    fn install_snapshot(
        &mut self,
        ring: &mut Ring,
        apply: &Mailbox<ToApply>,
        transfer: u64,
        last_index: Index,
    ) -> Option<Installed> {
        let (from, state) = self.incoming.take(transfer)?;
        let (index, term) = (state.last_index, state.last_term);
        let configuration = Arc::clone(&state.configuration);
        let level = Level::announced(state.announced(LEVELS));
        if last_index != index || !self.raft.install_snapshot(state) {
            apply.send(SnapshotOrder::Drop);
            self.refuse_snapshot(ring, from, index);
            return None;
        }
        log::info!("installed the snapshot at index {index} from member {from}");
        self.incoming.received += 1;
        self.snapshot_end = (index, term);
        apply.send(SnapshotOrder::Install { transfer, level });
        Some((index, configuration))
    }

    pub(crate) fn snapshot_report(&self) -> SnapshotReport {
        let (last_index, last_term) = self.snapshot_end;
        let made = self.outgoing.newest.map(|newest| (newest.last_index, newest.bytes));
        let read = self.incoming.newest;
        SnapshotReport {
            created: self.outgoing.created,
            received: self.incoming.received,
            is_in_progress: self.outgoing.is_busy() || self.incoming.is_busy(),
            last_index,
            last_term,
            last_bytes: made.max(read).map_or(0, |(_, bytes)| bytes),
            made_in_ms: self.outgoing.newest.map(|newest| newest.made_in_ms),
        }
    }

    fn id(&self) -> MemberId {
        self.links.identity().member
    }
}
