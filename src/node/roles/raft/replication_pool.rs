//! Keeps the raft role's part of the replication pool within what the ledger allows: the log,
//! batches in flight, attachments, snapshot chunks and the messages for other shards.
//!
//! As the pool fills up, the log's budget shrinks. What a transfer retains is bounded by `pacing`.
//!
//! A follower drops new entries while the pool is full of unapplied ones, and discards its state
//! if a snapshot does not fit next to it.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use super::applied_index;
use super::compaction::LogBudget;
use super::member::MemberState;
use crate::base::limits::{APPLY_LAG_MAX, SNAPSHOT_WINDOW_BYTES};
use crate::engine::base::pools::Pool::{Clients, Replication};
use crate::net::peer::attachment_store::ArrivalMemory;
use crate::net::ring::Ring;
use crate::node::memory::gauge::Unfilled;
use crate::node::memory::rule::timers::{RETRY_MS_MAX, SURVEY_MS};
use crate::node::memory::{Bound, Charge, Expendable, Ledger};
use crate::node::shared::Shared;
use crate::node::shared::mail::{Mailbox, Queued, SnapshotOrder, ToApply};
use crate::node::shared::status::ApplyStatus;
use crate::raft::Raft;

pub(super) struct ReplicationPool {
    charge: Charge,
    /// The following two are as of the last tick.
    other_bytes: usize,
    log_bytes_max: usize,
}

impl ReplicationPool {
    pub(crate) fn new(ledger: &Arc<Ledger>) -> Self {
        Self { charge: ledger.charge(Replication), other_bytes: 0, log_bytes_max: usize::MAX }
    }

    #[inline]
    pub(crate) fn charge(&mut self, raft: &Raft) {
        self.charge.set(raft.log_bytes() + self.other_bytes);
    }

    /// Whether a follower may add to its unapplied entries. It must ask for each message, because a
    /// tick's worth can be tens of megabytes.
    pub(crate) fn accepts_entries(&mut self, raft: &Raft, ledger: &Ledger) -> bool {
        self.charge(raft);
        // A backlog makes a store short one step before its memory is exhausted. The other step is
        // for the messages that have already arrived.
        let threshold = ledger.pools().shed_above() - 2 * ledger.pools().step();
        ledger.make_room(0, Bound::Process(threshold)) && ledger.room(Replication) > 0
    }

    /// Whether the apply role is so far behind that clients should wait.
    pub(crate) fn apply_lags(&self, raft: &Raft, budget: LogBudget, apply: &ApplyStatus) -> bool {
        let lag = raft.commit_index().0.saturating_sub(applied_index(apply).0);
        if lag == 0 {
            return false;
        }
        // Unapplied entries stay in the log, whatever its budget.
        let lag_bytes = raft.log_bytes() as u64 / raft.log_entries().max(1) * lag;
        lag > APPLY_LAG_MAX || lag_bytes > self.fit(budget).bytes as u64
    }

    /// Lowers the log's budget to what the pool can hold.
    pub(crate) fn fit(&self, budget: LogBudget) -> LogBudget {
        LogBudget { bytes: budget.bytes.min(self.log_bytes_max), ..budget }
    }

    pub(crate) fn tick(&mut self, ring: &Ring, member: &mut MemberState, shared: &Shared) {
        // The next entry may never fit beside the applied ones.
        if member.links.take_shortage() {
            member.compact_through(applied_index(&shared.apply));
        }
        let MemberState { raft, links, outgoing, incoming, .. } = member;
        let (ledger, pools) = (&shared.ledger, shared.ledger.pools());
        if incoming.progress().is_some() {
            // Their entries come only after the snapshot, which needs the memory.
            links.shed_attachments(0);
        } else if shared.apply.waits_for_pools.load(Relaxed) {
            // No budget leaves room for the arguments of later writes, which may never even come.
            // They can be sent again, so they give way before the requests of clients do.
            let excess = ledger.excess(Replication);
            links.shed_attachments(links.early_attachment_bytes().saturating_sub(excess));
        }
        // A link's queue shares its entries with the log until they are compacted.
        self.other_bytes = links.longest_queue_bytes(ring).saturating_sub(raft.log_bytes())
            + links.attachment_bytes()
            + raft.proposed_bytes()
            + outgoing.window_bytes()
            + shared.shards.bus.backlog.bytes();
        self.charge(raft);
        // The apply role may be asleep, or busy with a long entry.
        ledger.make_room(0, Bound::Process(pools.shed_above()));
        self.log_bytes_max = ledger.kept_below(Expendable::Log, raft.log_bytes(), 0);
        links.limit_attachments(ledger.room(Replication), pools.attachments_floor());
        outgoing.is_exhausted = shared.raft.is_memory_exhausted.load(Relaxed);
    }
}

/// Lets attachments and large frames take any memory that is safe: their entry may be committed.
pub(super) struct Arrivals {
    shared: Arc<Shared>,
    unfilled: Unfilled,
    copies: Option<Queued<()>>,
    /// Asks the clients for the memory of the last one that did not fit, with the time of that.
    demand: Option<Queued<Instant>>,
}

impl Arrivals {
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
            unfilled: Unfilled::default(),
            copies: None,
            demand: None,
        }
    }
}

impl ArrivalMemory for Arrivals {
    fn fits(&mut self, bytes: usize) -> bool {
        let Shared { ledger, net, .. } = &*self.shared;
        let fits = ledger.make_room(bytes, Bound::Limit);
        if !fits && ledger.make_room(bytes.saturating_sub(ledger.used(Clients)), Bound::Limit) {
            self.demand = Some(Queued::new(Instant::now(), bytes, &net.pressure.paused_bytes));
        }
        fits
    }

    fn set_copies(&mut self, bytes: usize) {
        self.copies = Some(Queued::new((), bytes, &self.shared.net.pressure.copy_bytes));
    }

    fn set_unfilled(&mut self, bytes: usize) {
        self.unfilled.set(bytes);
        let timeout = Duration::from_millis(RETRY_MS_MAX + SURVEY_MS);
        self.demand.take_if(|it| it.content.elapsed() > timeout);
    }
}

/// Has the apply role free its keys if the rest of the incoming snapshot is unlikely to fit next to
/// them. A snapshot does not state its size, so it is assumed to be as large as the old data.
pub(super) fn make_room_for_snapshot(
    member: &mut MemberState,
    shared: &Shared,
    apply: &Mailbox<ToApply>,
) {
    let Some((state, arrived)) = member.incoming.progress() else { return };
    if !member.raft.has_state() || applied_index(&shared.apply).0 == 0 {
        return;
    }
    let old = shared.apply.footprint.load(Relaxed) as u64;
    // Loaded data is larger than its chunks, so only the start can be compared with the old size.
    let window = SNAPSHOT_WINDOW_BYTES as u64;
    let expected = if arrived < window { old + window } else { window };
    let bound = Bound::Process(shared.ledger.pools().lend_below());
    if !shared.ledger.make_room(expected as usize, bound) && member.raft.discard_state(state) {
        log::warn!(
            "discarding {} MB of outdated data to make room for the snapshot at index {}; this \
             node serves no data until it has loaded a snapshot",
            old >> 20,
            state.last_index
        );
        apply.send(SnapshotOrder::DiscardState);
    }
}
