//! Follows one member from the start of its snapshot until it has caught up with the log.

use super::pacer::{CAUGHT_UP_BYTES, Pacer};
use crate::node::cluster::snapshots::outgoing::Delivery;
use crate::node::shared::status::transfers::{JoinStatus, Transfer};
use crate::numbers::{Index, MemberId, Millis};
use crate::raft::{ProgressState, Raft};

/// For how long writers stay paced for a learner that has caught up, so that it can be promoted.
const PROMOTION_MS: Millis = 2000;

pub(super) struct Join {
    pub(crate) member: MemberId,
    pub(crate) round: u64,
    /// The backlog consists of the entries after `matched`, up to `counted`.
    pub(crate) matched: Index,
    counted: Index,
    /// The size of the entries since the snapshot.
    appended: usize,
    pub(crate) transfer: Transfer,
    pub(crate) pacer: Pacer,
    pub(crate) is_paced: bool,
    pub(crate) paced_ms: Millis,
    began_ms: Millis,
    caught_up_ms: Option<Millis>,
}

impl Join {
    pub(crate) fn new(delivery: &Delivery, now_ms: Millis) -> Self {
        Self {
            member: delivery.peer,
            round: delivery.round,
            matched: delivery.after,
            counted: delivery.after,
            appended: 0,
            transfer: Transfer::default(),
            pacer: Pacer::default(),
            is_paced: true,
            paced_ms: 0,
            began_ms: now_ms,
            caught_up_ms: None,
        }
    }

    /// Updates `transfer`. The backlog may reach `log_bytes` or the size of the snapshot, whichever
    /// is larger.
    pub(crate) fn measure(
        &mut self,
        raft: &Raft,
        delivery: &Delivery,
        copies: usize,
        log_bytes: usize,
    ) {
        let peer = raft.peer_status(self.member);
        let matched = peer.map_or(self.matched, |it| it.match_index.max(self.matched));
        let last = raft.last_log_id().index;
        let added = bytes_between(raft, self.counted, last);
        let acknowledged = bytes_between(raft, self.matched, matched);
        let backlog = (self.transfer.backlog + added).saturating_sub(acknowledged);
        (self.matched, self.counted, self.appended) = (matched, last, self.appended + added);
        let message_bytes = peer.map_or(0, |it| it.inflight_bytes / it.inflight_messages.max(1));
        let is_loading = delivery.left > 0;
        self.transfer = Transfer {
            delivered: delivery.read + self.appended - backlog,
            left: delivery.left,
            backlog,
            copies: if is_loading { copies } else { 0 },
            changes: (!is_loading).then_some(self.appended),
            room: log_bytes.max(delivery.read + delivery.left).saturating_sub(backlog),
            next_item: if is_loading {
                0
            } else {
                message_bytes.max(bytes_between(raft, matched, matched.next()))
            },
        };
    }

    /// Whether the member needs no more help.
    pub(crate) fn check_finished(&mut self, raft: &Raft, now_ms: Millis) -> bool {
        let Some(peer) = raft.peer_status(self.member) else { return true };
        let is_near =
            self.transfer.backlog < CAUGHT_UP_BYTES || self.matched >= raft.commit_index();
        if self.transfer.left > 0 || peer.state == ProgressState::Snapshot || !is_near {
            return false;
        }
        let since_ms = *self.caught_up_ms.get_or_insert(now_ms);
        let configuration = raft.configuration();
        configuration.may_serve(self.member) && !configuration.is_joint()
            || now_ms >= since_ms + PROMOTION_MS
    }

    pub(crate) fn status(&self, room: usize, now_ms: Millis) -> JoinStatus {
        let delivered = self.transfer.delivered as u64;
        let left = bytes_to_go(&self.transfer, self.appended, room);
        let percent = (100 * delivered / (delivered + left).max(1)).min(99);
        let ms_left = || left.saturating_mul(now_ms - self.began_ms) / delivered;
        JoinStatus {
            member: self.member,
            has_snapshot: self.transfer.left == 0,
            percent,
            seconds_left: (percent > 0).then(|| ms_left().div_ceil(1000).max(1)),
            paced_ms: self.paced_ms,
        }
    }
}

/// What the member has yet to receive, if clients keep their rate as far as pacing lets them.
pub(super) fn bytes_to_go(transfer: &Transfer, appended: usize, room: usize) -> u64 {
    let (ratio, left) = (appended as f64 / transfer.delivered.max(1) as f64, transfer.left as f64);
    let backlog = transfer.backlog as f64 + (ratio * left).min(room as f64);
    (left + backlog / (1.0 - ratio.min(0.5))) as u64
}

fn bytes_between(raft: &Raft, after: Index, through: Index) -> usize {
    (after.0 + 1..=through.0).filter_map(|it| raft.entry(Index(it))).map(|it| it.bytes()).sum()
}
