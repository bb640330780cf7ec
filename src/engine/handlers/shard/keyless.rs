//! The rules for commands that change keys without naming them, which routing does not cover.

use crate::engine::base::error::CommandError;
use crate::engine::handlers::Context;
use crate::engine::state::flushes::FlushKind;
use crate::engine::state::handover::{Elements, Taken};
use crate::engine::state::sharding::Route;
use crate::numbers::Millis;
use crate::shard::{self, Outcome, Request, SlotSet, Stage};

/// The error of a command for all keys that would miss those that are moving.
pub(in crate::engine) const SLOTS_MOVED: CommandError =
    CommandError::text("TRYAGAIN slots are moving to or from this shard; repeat the command");

/// For how long a source refuses DELMATCH after a handover. The same command may have passed the
/// target just before the keys arrived there.
const HANDOVER_MARGIN_MS: Millis = 250;

impl Context<'_> {
    /// Whether a DELMATCH that is sent to all shards at once could miss keys that are moving.
    pub(in crate::engine) fn may_miss_moving_keys(&self) -> bool {
        let Some(shard) = self.replicated.sharding.shard() else { return false };
        let matters =
            |slots: &SlotSet| self.replicated.sharding.layout.overlaps(self.database, slots);
        let outgoing = || shard.outgoing().iter().filter(|job| matters(&job.slots));
        let handed_over = outgoing().filter(|job| job.stage == Stage::HandedOver);
        let mut history = shard.history().iter().filter(|job| matters(&job.slots));
        let last =
            history.rfind(|it| it.source == shard.name() && it.outcome == Outcome::Succeeded);
        let gone = handed_over.map(|job| job.id).chain(last.map(|job| job.id));
        let mut statuses = gone.filter_map(|id| shard.status(id));
        outgoing().any(|job| job.stage == Stage::Frozen)
            || statuses.any(|it| self.now_ms.saturating_sub(it.updated_ms) < HANDOVER_MARGIN_MS)
    }

    /// Whether DELMATCH must skip this key. A sealed copy counts as this shard's: its source has
    /// either handed it over, or will abort and keep its own keys.
    pub(in crate::engine) fn is_foreign_key(&self, key: &[u8]) -> bool {
        self.keyspace.is_hidden(self.database, key)
            && !(self.keyspace.is_incoming(self.database, key)
                && self
                    .replicated
                    .sharding
                    .slots
                    .held
                    .contains(self.keyspace.layout().slot(self.database, key)))
    }

    /// Flushes a database, and aborts those of its migrations that can be aborted. A sealed copy
    /// cannot, since its source may have handed the slots over.
    pub(in crate::engine) fn flush(
        &mut self,
        database: u8,
        kind: FlushKind,
    ) -> Result<(), CommandError> {
        self.record_flush(database, kind);
        let layout = self.replicated.sharding.layout;
        let shard = self.replicated.sharding.shard().filter(|_| layout.has(database));
        let Some(shard) = shard.cloned() else {
            self.keyspace.flush(database);
            return Ok(());
        };
        let sealed = shard.incoming().filter(|_| shard.view().sealed.is_some());
        let reason = || "the shard was flushed".to_owned();
        let outgoing = shard.outgoing().iter().filter(|job| job.stage != Stage::HandedOver);
        let outgoing = outgoing.filter(|job| layout.overlaps(database, &job.slots));
        let aborts = outgoing.map(|job| Request::Abort { id: job.id, reason: reason() });
        let incoming = shard
            .incoming()
            .filter(|job| sealed.is_none() && layout.overlaps(database, &job.slots));
        let discard = incoming.map(|job| Request::Discard { id: job.id, reason: reason() });
        aborts.chain(discard).for_each(|request| self.end_migration(&request));
        self.keyspace.flush(database);
        Ok(())
    }

    /// Returns whether elements that a blocked client never received can be put back here. If their
    /// slot has a new owner, they are left for the node to send there. A lock is released by its
    /// lease instead.
    pub(in crate::engine) fn prepare_to_put_back(&mut self, taken: &Taken) -> bool {
        let Some(shard) = self.replicated.sharding.shard().cloned() else { return true };
        let (slot, is_lock) = (
            self.keyspace.layout().slot(taken.place.0, &taken.place.1),
            taken.elements == Elements::Lock,
        );
        let is_ours = shard.view().map.claim_on(slot).is_some_and(|it| it.owner == shard.name());
        let is_open = self.replicated.sharding.open.contains(taken.place.0);
        if !is_ours || !is_open || self.replicated.sharding.slots.hidden.contains(slot) {
            self.replicated.sharding.news.strays.extend((!is_lock).then(|| taken.clone()));
            return false;
        }
        let frozen = shard.sending().filter(|it| it.stage == Stage::Frozen);
        if let Some(job) = frozen.filter(|job| job.slots.contains(slot) && !is_lock) {
            // The target may already have the last unit.
            let reason = "an element was put back for a disconnected client".to_owned();
            self.end_migration(&Request::Abort { id: job.id, reason });
        }
        true
    }

    /// Returns whether a request may run although its slot is frozen. A write aborts the migration
    /// first. A redirect would let the client's later commands overtake it if the job is aborted.
    pub(in crate::engine) fn admit_late_request(&mut self, route: Route, only_reads: bool) -> bool {
        let Some(id) = self.replicated.sharding.drained_job(route) else { return false };
        if !only_reads {
            let reason = "a write arrived after the slots were frozen".to_owned();
            self.end_migration(&Request::Abort { id, reason });
        }
        true
    }

    /// Precondition: the request's job is at a stage at which it can be ended.
    fn end_migration(&mut self, request: &Request) {
        let result = self.change_shard(|state| shard::apply_ignoring_layout(state, request));
        debug_assert_eq!(result, Ok(()));
    }
}
