//! Paces writers so that a join, a backup, a replica's first sync or a slot migration finishes at
//! its first attempt.
//!
//! On each tick, every transfer's `pacer` turns its progress into an allowance, and the leader
//! appends no more than the smallest. Allowances travel in the vitals: a follower's asks the leader
//! to slow down for a backup, and the leader's tells all nodes when to start their `large_writes`.
//!
//! Nobody waits for a receiver that is stuck. Its transfer is aborted once its room is used up.
//!
//! Each byte delivered earns the room that is left, divided by the bytes that are left. While
//! changes are being sent, it earns at most half a byte, so the receiver catches up. Debt is
//! carried forward, so the size of a batch does not matter. A small write can copy a whole chunk,
//! so writes cost what they have caused so far.
//!
//! The leader holds the batches that exceed the credit. Since a net role answers in order, that
//! also delays its other clients, which is why large values wait before they are pre-replicated.

mod join;
mod large_writes;
mod pacer;

use std::sync::atomic::Ordering::Relaxed;

use self::join::Join;
use self::large_writes::LargeWrites;
use self::pacer::{Memory, Pacer};
use super::member::MemberState;
use super::{applied_index, compaction};
use crate::base::limits::IDLE_SLEEP_MS;
use crate::engine::base::pools::Pool::Replication;
use crate::net::ring::Ring;
use crate::node::memory::Bound;
use crate::node::memory::rule::CACHE_SHARE;
use crate::node::shared::Shared;
use crate::node::shared::status::ApplyStatus;
use crate::numbers::Millis;
use crate::raft::Allowance;

/// Once less than this share of the replication pool is free, as a divisor, the entries before a
/// snapshot are dropped. It also stays free while a periodic snapshot is sent, which needs that.
const FREE_SHARE: usize = 4;

/// While writers wait, a full cache evicts until the log has room for this share of the snapshot.
const LOG_SHARE: usize = 4;

/// It evicts at most this share of its size.
const EVICTED_SHARE_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Pacing {
    joins: Vec<Join>,
    exports: [Pacer; 2],
    pub(crate) large_writes: LargeWrites,
    /// How much smaller a cache should be until the joins end.
    evicted_bytes: usize,
    ticked_ms: Millis,
}

impl Pacing {
    /// `log_bytes` is the configured size of the log.
    pub(crate) fn tick(
        &mut self,
        member: &mut MemberState,
        shared: &Shared,
        log_bytes: usize,
        now_ms: Millis,
    ) {
        // No receiver is to blame for a pause of this node.
        let step_ms = (now_ms - std::mem::replace(&mut self.ticked_ms, now_ms)).min(IDLE_SLEEP_MS);
        let mut allowances = Vec::new();
        if member.outgoing.is_waited_for() || !self.joins.is_empty() {
            let delivered = self.follow_joins(member, &shared.apply, log_bytes);
            let memory = self.memory_for_joins(member, shared);
            for join in &mut self.joins {
                let allowance = join.pacer.tick(join.transfer, memory, step_ms);
                let allowance = allowance.filter(|_| member.deserves_pacing(join.member));
                join.is_paced = allowance.is_some();
                allowances.extend(allowance);
            }
            if member.raft.is_overdrawn() {
                self.on_writers_waiting(memory, delivered, step_ms);
            }
            self.abort_hopeless_join(member, shared, memory);
            let status = |it: &Join| it.status(memory.room_for(&it.transfer), now_ms);
            *shared.raft.joins() = self.joins.iter().map(status).collect();
        } else {
            self.evicted_bytes = 0;
        }
        let exports = *shared.apply.exports();
        for (pacer, export) in self.exports.iter_mut().zip(exports) {
            match export {
                Some(it) => allowances.extend(pacer.tick(it, free_memory(shared), step_ms)),
                None => *pacer = Pacer::default(),
            }
        }
        let MemberState { raft, monitor, .. } = member;
        let own = allowances.into_iter().reduce(Allowance::min);
        self.large_writes.allowance = monitor.share_allowance(raft, own);
        raft.limit_appends(self.large_writes.allowance);
        let paced = self.large_writes.allowance.map(|it| it.bytes.max(it.small_bytes));
        shared.raft.paced_bytes.store(paced.unwrap_or(usize::MAX), Relaxed);
    }

    /// Pre-replicates the large writes that need not wait.
    pub(crate) fn start_large_writes(
        &mut self,
        ring: &mut Ring,
        member: &mut MemberState,
        shared: &Shared,
    ) {
        let window = shared.ledger.pools().peer_window();
        self.large_writes.release(window, self.ticked_ms, |client, attachments| {
            member.links.hand_out(ring, (client.stream, client.connection), attachments);
        });
    }

    /// By how much a cache should shrink to make room for transfers and their log.
    pub(crate) fn evicted_bytes(&self, apply: &ApplyStatus) -> usize {
        let planned = apply.planned_bound.load(Relaxed);
        match self.ticked_ms < apply.transfer_room_until_ms.load(Relaxed) {
            true => planned / CACHE_SHARE,
            false => self.evicted_bytes.min(planned / EVICTED_SHARE_MAX),
        }
    }

    /// Starts, measures and ends joins. Returns the most that one has received since the last tick.
    fn follow_joins(
        &mut self,
        MemberState { raft, outgoing, .. }: &mut MemberState,
        apply: &ApplyStatus,
        log_bytes: usize,
    ) -> usize {
        let (mut earlier, mut delivered) = (std::mem::take(&mut self.joins), 0);
        let copies = apply.copied_bytes.load(Relaxed);
        for delivery in outgoing.deliveries(apply.footprint.load(Relaxed)) {
            let is_it = |it: &mut Join| (it.member, it.round) == (delivery.peer, delivery.round);
            let known = earlier.extract_if(.., is_it).next();
            let mut join = known.unwrap_or_else(|| Join::new(&delivery, self.ticked_ms));
            let before = join.transfer.delivered;
            join.measure(raft, &delivery, copies, log_bytes.saturating_mul(2));
            delivered = delivered.max(join.transfer.delivered.saturating_sub(before));
            if join.check_finished(raft, self.ticked_ms) {
                outgoing.forget(join.member);
            } else {
                outgoing.release_through(join.member, join.matched);
                self.joins.push(join);
            }
        }
        delivered
    }

    /// The entries that no join needs count as room, and are dropped when that is needed.
    fn memory_for_joins(&self, member: &mut MemberState, shared: &Shared) -> Memory {
        let MemberState { raft, outgoing, .. } = member;
        let free_min = shared.ledger.pools().size(Replication) as usize / FREE_SHARE;
        let is_low = !shared.ledger.make_room(free_min, Bound::Pool(Replication));
        let memory = free_memory(shared);
        let needed = self.joins.iter().map(|it| it.transfer.backlog).max().unwrap_or(0);
        let mut room = memory.room + raft.log_bytes().saturating_sub(needed);
        if is_low || memory.room < free_min {
            compaction::drop_through(raft, outgoing, applied_index(&shared.apply));
        }
        if member.is_sending_kept() {
            room = room.saturating_sub(free_min);
        }
        Memory { room, ..memory }
    }

    fn on_writers_waiting(&mut self, memory: Memory, delivered: usize, step_ms: Millis) {
        let mut is_cramped = false;
        for Join { transfer, paced_ms, .. } in self.joins.iter_mut().filter(|it| it.is_paced) {
            *paced_ms += step_ms;
            let wanted = (transfer.delivered + transfer.left) / LOG_SHARE;
            // Evicting cannot make up for copies, which grow much faster than the log.
            is_cramped |= transfer.left > 0
                && transfer.backlog + memory.room < wanted
                && transfer.copies <= transfer.backlog;
        }
        // Evicted keys stay in memory until they are sent, so evicting faster would free nothing.
        if is_cramped {
            self.evicted_bytes += delivered / LOG_SHARE;
        }
    }

    /// Aborts at most one join, the least advanced, because it may have held up the others.
    fn abort_hopeless_join(&mut self, member: &mut MemberState, shared: &Shared, memory: Memory) {
        let is_hopeless = |it: &&Join| match it.is_paced {
            true => it.transfer.backlog > memory.floor && shared.ledger.must_shed(Replication),
            false => memory.room_for(&it.transfer) == 0,
        };
        let hopeless = self.joins.iter().filter(is_hopeless).min_by_key(|it| it.transfer.delivered);
        let Some(&Join { member: id, is_paced, .. }) = hopeless else { return };
        let reason = match is_paced {
            true => "this node needs the memory; raise its limit if this repeats",
            false => "it reads too slowly, and the log is full; check its network and CPU",
        };
        log::warn!("aborting the snapshot for member {id}: {reason}");
        let MemberState { raft, outgoing, monitor, .. } = member;
        outgoing.forget(id);
        raft.snapshot_failed(id);
        // Each attempt holds up writers until the receiver is found to be stuck.
        if !is_paced && !monitor.is_too_slow(id) {
            outgoing.back_off(raft, id, self.ticked_ms);
        }
        compaction::drop_through(raft, outgoing, applied_index(&shared.apply));
        self.joins.iter_mut().for_each(|it| it.pacer.excuse());
    }
}

fn free_memory(Shared { ledger, .. }: &Shared) -> Memory {
    let (headroom, floor) = (ledger.headroom(), ledger.pools().transfer_floor());
    Memory { room: ledger.room(Replication).min(headroom), headroom, floor }
}

#[cfg(test)]
mod tests;
