//! Per-request memory budgets. They depend only on replicated state, so all nodes reject the same
//! requests.
//!
//! - A command whose result or working memory can far exceed its arguments is marked `amplifies` in
//!   the command table, and checks its [`Room`] before allocating. Any other command adds at most a
//!   small multiple of its argument size, plus [`COMMAND_GROWTH_BYTES`].
//! - A script or transaction has one [`Budget`] for all its commands, including the undo log, and
//!   is rolled back if it exceeds the budget (`rollback`).
//! - A request that has exceeded its budget may run again with a larger one (`retry`).
//! - Near the memory ceiling, commands that add data are rejected. This limits what a
//!   pipeline can add. A cache evicts instead.
//! - A command without the `denyoom` flag that is about to add data calls
//!   [`Context::check_growth`]. The conformance test finds those that do not.
//!
//! A request must fit beside the present data. If its arguments show that it is large, a cache
//! evicts for it by the policy before it is submitted ([`crate::engine::base::reservations`]), and
//! its budget is then at least the reserved room.
//!
//! The reply to a read exists on one node only, which limits it according to its own free memory
//! ([`crate::engine::base::reply::ReplyBound`]). That to a write has a budget, since nothing could
//! bring back what it contained: pops are checked beforehand, and other requests are rolled back.

pub(in crate::engine) mod account;
mod free;
pub(in crate::engine) mod retry;

pub(in crate::engine) use self::free::input_bytes;
use self::retry::Lack;
use super::database_limit;
use crate::base::limits::{
    COMMAND_GROWTH_BYTES, HEADROOM_BYTES_MIN, REPLY_UNCHECKED_BYTES, REQUEST_HEADROOM_SHARE,
    REQUEST_OVERSHOOT_BYTES_MIN, REQUEST_OVERSHOOT_SHARE, SHORT_REPLY_BYTES,
};
use crate::engine::base::error::CommandError;
use crate::engine::base::pools::{Kind, Pools};
use crate::engine::base::rdb::{Allowance, OVERSIZED_BYTES};
use crate::engine::base::work::steps_of_bytes;
use crate::engine::command::batch::Command;
use crate::engine::command::demand::Demand;
use crate::engine::command::{CommandSpec, Flags, spec, traits};
use crate::engine::handlers::Context;
use crate::engine::keyspace::Keyspace;
use crate::engine::keyspace::Place;
use crate::engine::state::locks::Locks;
use crate::engine::types::string::CHUNKED_LEN_MIN;
use crate::engine::types::value::ValueRef;
use crate::level::{Feature, Level};

/// Bytes that the running command may allocate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room(usize, AllocationHook, Level);

/// Called before a request allocates up to this many bytes, so that the node can take back memory
/// that it has lent. It may take its time, but cannot change a result.
pub(crate) type AllocationHook = fn(usize);

/// Smaller allocations are not worth a call of a hook.
pub(in crate::engine) const HOOKED_BYTES_MIN: usize = 512 << 10;

/// How many times the size of its arguments a command may allocate without checking its room.
pub(super) const ARGUMENT_COPIES: usize = 3;

impl Room {
    pub(crate) const UNLIMITED: Self = Self(usize::MAX, |_| {}, Level::HIGHEST);

    pub(crate) fn bytes(self) -> usize {
        self.0
    }

    /// Checks all that the command is about to allocate. A cache may evict that much for it.
    #[inline]
    pub(crate) fn check(self, bytes: usize) -> Result<(), CommandError> {
        if bytes > self.0 {
            return Err(CommandError::OverBudgetBy(bytes - self.0));
        }
        if bytes >= HOOKED_BYTES_MIN {
            (self.1)(bytes);
        }
        Ok(())
    }

    /// Checks the accounted size of a collection under construction. Its tables grow by doubling,
    /// so it can briefly need twice that size.
    #[inline]
    pub(crate) fn check_growing(self, bytes: usize) -> Result<(), CommandError> {
        self.check(bytes.saturating_mul(2)).map_err(|_| CommandError::OverBudget)
    }

    /// Like [`Self::check_growing`], for at most `len` members. Only their tables are copied, and
    /// the allocator rounds each member up.
    #[inline]
    pub(crate) fn check_members(self, len: usize, bytes: usize) -> Result<(), CommandError> {
        const TABLE_BYTES: usize = 128;
        let of_members = (bytes + bytes / 4 + len * TABLE_BYTES) / 2;
        self.check_growing(match self.2.has(Feature::ExactCharges) {
            true => bytes.min(of_members),
            false => bytes,
        })
    }

    /// Undoes [`Self::take`] for memory that has been freed.
    pub(crate) fn give_back(&mut self, bytes: usize) {
        self.0 = self.0.saturating_add(bytes);
    }

    /// Collects a data-dependent number of items, and fails if they do not fit.
    pub(crate) fn collect<T>(self, items: impl Iterator<Item = T>) -> Result<Vec<T>, CommandError> {
        let count_max = self.0 / 2 / size_of::<T>();
        self.check_growing(items.size_hint().0.min(count_max) * size_of::<T>())?;
        let items: Vec<T> = items.take(count_max + 1).collect();
        if items.len() <= count_max { Ok(items) } else { Err(CommandError::OverBudget) }
    }

    /// Reserves bytes for the rest of the command.
    #[inline]
    pub(crate) fn take(&mut self, bytes: usize) -> Result<(), CommandError> {
        self.check(bytes).map_err(|_| CommandError::OverBudget)?;
        self.0 -= bytes;
        Ok(())
    }
}

/// The memory limits of one script or transaction, fixed when it starts.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::engine) struct Budget {
    /// Limit on the accounted size of the data.
    data_bytes_max: usize,
    /// Limit on the data plus the undo log.
    held_bytes_max: usize,
    /// How much more data is allowed if the first write is one that can only remove some.
    drain_bytes: usize,
    /// The size of the data at the start.
    pub(super) start_bytes: usize,
    /// An [`account::Account`] sets `held_bytes_max` before each command.
    pub(super) has_account: bool,
    /// The cache has made room for this transaction.
    pub(crate) is_reserved: bool,
}

impl Budget {
    #[inline]
    pub(crate) fn new(keyspace: &Keyspace) -> Self {
        let (ceiling, start) = (keyspace.ceiling(), keyspace.memory());
        let held_bytes_max = start.saturating_add(request_share(keyspace));
        if keyspace.can_make_room() {
            let growth = keyspace.bound().unwrap_or(usize::MAX).max(REQUEST_OVERSHOOT_BYTES_MIN);
            return Self {
                data_bytes_max: start.saturating_add(growth),
                held_bytes_max,
                start_bytes: start,
                ..Self::default()
            };
        }
        let by_maxmemory = keyspace.maxmemory().map_or(usize::MAX, |maxmemory| {
            // Scripts that may run above `maxmemory` share one overshoot.
            maxmemory.saturating_add(overshoot_of(maxmemory)).max(start)
        });
        // Always allow a request that does not grow the data: it may be the one that frees memory.
        let by_ceiling = match ceiling.is_any_voter_short() {
            true => start,
            false => keyspace.full_bytes().max(start),
        };
        let draining = by_ceiling.max(start + drain_allowance(keyspace));
        let [data_bytes_max, draining] = [by_ceiling, draining].map(|it| it.min(by_maxmemory));
        Self {
            data_bytes_max,
            held_bytes_max,
            drain_bytes: draining - data_bytes_max,
            start_bytes: start,
            ..Self::default()
        }
    }

    /// The budget of a request that keeps no undo log, and so can use all of the headroom.
    pub(crate) fn without_undo(self, keyspace: &Keyspace) -> Self {
        let whole = self.start_bytes.saturating_add(headroom(keyspace));
        Self { held_bytes_max: self.held_bytes_max.max(whole), ..self }
    }

    /// From now on, the request may add only as much as it has removed.
    pub(crate) fn forbid_growth(&mut self) {
        (self.data_bytes_max, self.drain_bytes) = (self.start_bytes, 0);
    }

    /// As in Redis, the first write decides whether a request may go on in a full store.
    #[inline]
    pub(crate) fn on_write(&mut self, spec: &CommandSpec, level: Level) {
        let bytes = std::mem::take(&mut self.drain_bytes);
        if bytes > 0 && (!spec.flags.contains(Flags::DENYOOM) || takes_job(spec, level)) {
            self.data_bytes_max += bytes;
        }
    }

    /// Whether the request stays within its budget after adding `bytes` of data.
    #[inline]
    pub(crate) fn allows(self, keyspace: &Keyspace, bytes: usize) -> bool {
        let data_bytes = keyspace.memory().saturating_add(bytes);
        let held_bytes = data_bytes.saturating_add(keyspace.undo_bytes());
        data_bytes <= self.data_bytes_max
            && (held_bytes <= self.held_bytes_max
                || held_bytes <= self.cleanup_bytes(keyspace, data_bytes))
    }

    /// What a request lacks that is no longer [allowed](Self::allows).
    pub(super) fn lack(self, keyspace: &Keyspace) -> Lack {
        if keyspace.memory() > self.data_bytes_max { Lack::TooMuch } else { Lack::Unknown }
    }

    /// Limit on the data plus the undo log while the data is smaller than at the start. The undo
    /// step of a removed key takes about twice its charge, so this is half of the unused memory.
    fn cleanup_bytes(self, keyspace: &Keyspace, data_bytes: usize) -> usize {
        match data_bytes < self.start_bytes && !self.has_account {
            true => self.start_bytes + unused_bytes(keyspace, self.start_bytes) / 4,
            false => 0,
        }
    }

    fn room(self, keyspace: &Keyspace) -> usize {
        let bytes_max = self.held_bytes_max.max(self.cleanup_bytes(keyspace, keyspace.memory()));
        bytes_max.saturating_sub(keyspace.memory() + keyspace.undo_bytes())
    }
}

/// How far scripts and transactions may take data that cannot be evicted beyond this limit.
#[inline]
pub(super) fn overshoot_of(limit: usize) -> usize {
    (limit / REQUEST_OVERSHOOT_SHARE).max(REQUEST_OVERSHOOT_BYTES_MIN)
}

/// Whether a script that starts with this write counts as a worker, although the command has the
/// `denyoom` flag. Redis refuses it, so a full BullMQ queue never drains there. A plain client is
/// still refused: it would take a job, and then fail at its next write.
#[cold]
pub(in crate::engine) fn takes_job(spec: &CommandSpec, level: Level) -> bool {
    let name = spec.name.strip_prefix('b').unwrap_or(spec.name);
    level.has(Feature::Draining) && matches!(name, "rpoplpush" | "lmove" | "lmovem" | "zmove")
}

/// What a request may add to a full store, so that a worker can note the job that it has taken.
/// While a voter is short of memory, all such requests together must fit into its margin.
#[inline]
fn drain_allowance(keyspace: &Keyspace) -> usize {
    let (full, bytes) = (keyspace.full_bytes(), keyspace.memory());
    let is_about_full = |it: &Pools| {
        bytes + it.margin() as usize * 3 / 4 >= full && bytes <= full.saturating_add(it.grace())
    };
    // The smallest patch can move a compressed hash to a size class that is 64 KiB larger.
    let allowance = |it: Pools| match keyspace.has_stored_forms() {
        true => (it.grace() / 4).max(COMMAND_GROWTH_BYTES),
        false => COMMAND_GROWTH_BYTES,
    };
    keyspace.pools().filter(is_about_full).map_or(0, allowance)
}

/// The memory that the data could still grow into. A script may borrow half of it for Lua, and the
/// rest for undoing its deletions.
#[inline]
pub(in crate::engine) fn unused_bytes(keyspace: &Keyspace, data_bytes: usize) -> usize {
    let ceiling = keyspace.ceiling();
    match ceiling.is_any_voter_short() {
        true => 0,
        false => ceiling.store_bytes().saturating_sub(data_bytes + data_bytes / 16),
    }
}

/// The share of the headroom that a script or transaction may use for its changes. A script gets
/// the same amount again for the arguments and reply of one command.
#[inline]
pub(in crate::engine) fn request_share(keyspace: &Keyspace) -> usize {
    headroom(keyspace) / REQUEST_HEADROOM_SHARE
}

#[inline]
pub(in crate::engine) fn headroom(keyspace: &Keyspace) -> usize {
    let bytes = headroom_at(keyspace, keyspace.memory());
    if keyspace.are_reads_local() { bytes.max(free::read_bytes(keyspace)) } else { bytes }
}

#[inline]
fn headroom_at(keyspace: &Keyspace, data_bytes: usize) -> usize {
    match keyspace.can_make_room() {
        _ if keyspace.ceiling().is_any_voter_leaking() => {
            keyspace.pools().map_or(0, |it| it.grace()).max(HEADROOM_BYTES_MIN)
        }
        // The extra headroom relies on evicting afterwards as much as the request has added.
        true if keyspace.is_dense() && keyspace.protected_bytes() <= data_bytes / 2 => {
            keyspace.ceiling().dense_headroom(data_bytes)
        }
        true => keyspace.ceiling().cache_headroom(data_bytes),
        false => keyspace.ceiling().headroom(data_bytes),
    }
}

/// An upper bound on the data added by a command that is not marked `amplifies`.
pub(in crate::engine) fn growth_bound(arguments: &[&[u8]]) -> usize {
    /// More than the fixed cost of any key, element or deadline.
    const BYTES_PER_ARGUMENT: usize = 256;
    let of_argument = |argument: &&[u8]| ARGUMENT_COPIES * argument.len() + BYTES_PER_ARGUMENT;
    COMMAND_GROWTH_BYTES + arguments.iter().map(of_argument).sum::<usize>()
}

impl Context<'_> {
    /// Reserved room is of no use to a transaction with a script, whose undo steps have no bound.
    #[inline]
    pub(in crate::engine) fn transaction_budget<'b>(
        &self,
        commands: impl Iterator<Item = Command<'b>> + Clone,
    ) -> Budget {
        let (budget, end) = (Budget::new(self.keyspace), self.entry.reserved_end);
        if end <= budget.start_bytes || commands.clone().any(|it| spec(it.id).runs_script()) {
            return budget;
        }
        let Demand { in_place, undo, .. } = Demand::of_transaction(commands);
        let held_bytes_max = budget.held_bytes_max.max((end + in_place).saturating_sub(undo));
        Budget { held_bytes_max, is_reserved: true, ..budget }
    }

    /// Checks that the quota has room for a lock. A renewal needs none.
    pub(in crate::engine) fn admit_lock(
        &self,
        place: &Place,
        owner: &[u8],
    ) -> Result<(), CommandError> {
        let locks = &self.replicated.locks;
        let (old, growth) = (locks.footprint(), Locks::growth(place, owner));
        let is_renewal = || locks.grants().get(place).is_some_and(|it| *it.owner == *owner);
        self.check_quota(Kind::Locks, old, old + growth)
            .or_else(|it| is_renewal().then_some(()).ok_or(it))
    }

    /// Checks that the footprint of a kind may change from `old` to `new`.
    pub(in crate::engine) fn check_quota(
        &self,
        kind: Kind,
        old: usize,
        new: usize,
    ) -> Result<(), CommandError> {
        let fits =
            new <= old || new <= self.keyspace.usable_quota(kind) || self.request.is_imported;
        if fits { Ok(()) } else { Err(kind.refusal()) }
    }

    /// Checks that a command without the `denyoom` flag may add data.
    #[inline]
    pub(in crate::engine) fn check_growth(&self) -> Result<(), CommandError> {
        if !self.keyspace.refuses_some() || self.request.is_imported {
            return Ok(());
        }
        if database_limit::is_exhausted(self.keyspace, self.database) {
            return Err(database_limit::refusal(self.database));
        }
        self.keyspace.refusal_beyond_grace().map_or(Ok(()), Err)
    }

    /// Like [`Self::check_growth`], for data from a backup. The last writes take a full store
    /// beyond its limit, and are not the last to be restored, so this allows a sixteenth more.
    pub(in crate::engine) fn check_restored_growth(&self) -> Result<(), CommandError> {
        let (keyspace, Err(refusal)) = (&*self.keyspace, self.check_growth()) else {
            return Ok(());
        };
        let limit = keyspace.full_bytes().min(keyspace.maxmemory().unwrap_or(usize::MAX));
        let extra = keyspace.pools().map_or(0, |it| (limit / 16).min(it.margin() as usize / 3));
        let fits = keyspace.memory().saturating_sub(limit) <= extra
            && !database_limit::is_exhausted(keyspace, self.database)
            && (!keyspace.ceiling().is_any_voter_short() || drain_allowance(keyspace) > 0);
        if fits { Ok(()) } else { Err(refusal) }
    }

    /// The memory that the running command may allocate. It must not change anything before its
    /// last check, and must fail if one does: the node may run it again ([`super::node_memory`]).
    pub(in crate::engine) fn room(&self) -> Room {
        let spec = spec(self.request.command);
        debug_assert!(spec.may_amplify() || !spec.is_write(), "'{}' is not marked", spec.name);
        debug_assert!(traits(self.request.command).may_allocate, "'{}' is brief", spec.name);
        if self.request.is_imported {
            // The import source has already accepted the command, so rejecting it would lose data.
            return Room(self.within_trial(usize::MAX), Room::UNLIMITED.1, self.level);
        }
        self.room_of(self.within_trial(self.room_bytes()))
    }

    #[inline]
    fn room_of(&self, bytes: usize) -> Room {
        Room(bytes, self.local.memory.hooks.before_allocation, self.level)
    }

    #[inline]
    pub(super) fn room_bytes(&self) -> usize {
        let bytes = match self.entry.checkpoints.budget() {
            Some(budget) => budget.room(self.keyspace).max(COMMAND_GROWTH_BYTES),
            None => headroom(self.keyspace)
                .max(self.entry.granted_bytes)
                .max(self.entry.reserved_end.saturating_sub(self.keyspace.memory())),
        };
        bytes.min(self.request.room_max.unwrap_or(usize::MAX))
    }

    /// The memory for decoding a part of a backup. Outside a transaction, this exceeds the headroom
    /// of a nearly full store, which must take back all that it has held.
    pub(in crate::engine) fn room_for_part(
        &self,
        payload: &[u8],
    ) -> Result<Allowance, CommandError> {
        let (Room(room, hook, _), len) = (self.room(), payload.len());
        let mut allowance = Allowance::of(room);
        let Some(pools) = self.keyspace.pools() else { return Ok(allowance) };
        let fits = self.keyspace.memory() + 2 * len <= pools.decode_below() as usize;
        // The decoder would copy a huge element before it checks the size.
        let is_checked = self.level.has(Feature::ExactCharges) && !self.request.is_imported;
        if is_checked && !fits && len > pools.part_floor() {
            return Err(CommandError::OverBudget);
        }
        if self.entry.checkpoints.budget().is_none() {
            allowance.floor = pools.part_floor();
            if len >= OVERSIZED_BYTES / 2 && fits {
                hook(len);
                allowance.verbatim = len;
            }
        }
        Ok(allowance)
    }

    /// The size of a reply that any node can build, for a command that hands over data only once.
    pub(in crate::engine) fn taken_bytes_max(&self) -> Option<usize> {
        self.reply_bytes_max(self.keyspace.memory())
    }

    fn reply_bytes_max(&self, data_bytes: usize) -> Option<usize> {
        let pools = self.keyspace.pools().filter(|_| !self.request.is_imported)?;
        let unused = unused_bytes(self.keyspace, data_bytes);
        // A reply is copied as it grows.
        let of_unused = (unused / 2).saturating_sub(REPLY_UNCHECKED_BYTES).max(unused / 3);
        Some(pools.grace().max(headroom_at(self.keyspace, data_bytes) / 2).max(of_unused))
    }

    /// How much the running script or transaction may still add to its reply. What it has deleted
    /// is not free yet, so this goes by the size of the data at its start.
    pub(in crate::engine) fn result_room(&self) -> usize {
        let checkpoints = &self.entry.checkpoints;
        let budget = checkpoints.budget();
        let held = checkpoints.argument_bytes;
        let data_bytes = budget.map(|it| it.start_bytes.max(self.keyspace.memory()) + held);
        let bytes_max = data_bytes.and_then(|bytes| self.reply_bytes_max(bytes));
        bytes_max.unwrap_or(usize::MAX).saturating_sub(checkpoints.result_bytes)
    }

    /// Leaves less room for the reply of the running script: the request, the log and Lua each have
    /// a copy of its arguments.
    #[cold]
    pub(in crate::engine) fn charge_arguments(&mut self, arguments: &[&[u8]]) {
        if self.level.has(Feature::ExactCharges) {
            let bytes: usize = arguments.iter().map(|it| it.len()).sum();
            self.entry.checkpoints.argument_bytes += ARGUMENT_COPIES * bytes;
        }
    }

    /// Adds to the reply of the running script or transaction. Returns whether that fits.
    #[inline]
    pub(in crate::engine) fn charge_result(&mut self, bytes: usize) -> bool {
        let total = self.entry.checkpoints.result_bytes + bytes;
        let fits = total <= SHORT_REPLY_BYTES || bytes < self.result_room();
        self.entry.checkpoints.result_bytes = total;
        #[cfg(test)]
        self.local.memory.observed.result_bytes.set(total);
        if !fits {
            let lack = self.lack_of_reply(total);
            self.entry.checkpoints.exceed(lack);
        }
        fits
    }

    /// Checks that any node can build the reply to a pop of `count` elements. `size` returns their
    /// number and total length. A single element can always be taken.
    pub(in crate::engine) fn check_pop(
        &self,
        key: &[u8],
        count: usize,
        size: impl FnOnce(ValueRef<'_>) -> Option<(usize, usize)>,
    ) -> Result<(), CommandError> {
        const FRAMING_BYTES: usize = 16;
        let Some(bytes_max) = (count > 1).then(|| self.taken_bytes_max()).flatten() else {
            return Ok(());
        };
        match self.keyspace.peek(self.database, key).and_then(|it| size(it.value)) {
            Some((count @ 2.., bytes)) if bytes + count * FRAMING_BYTES > bytes_max => {
                Err(CommandError::PopTooLarge(bytes + count * FRAMING_BYTES))
            }
            _ => Ok(()),
        }
    }

    /// Checks and charges the undo steps of a change that adds no data, if it may be rolled back.
    pub(in crate::engine) fn reserve_undo(&mut self, bytes: usize) -> Result<(), CommandError> {
        if self.entry.checkpoints.budget().is_some() {
            // Not `room`, since this also serves commands that do not amplify.
            let room = if self.request.is_imported { usize::MAX } else { self.room_bytes() };
            self.room_of(room).check(bytes)?;
            self.keyspace.charge_undo(bytes);
        }
        Ok(())
    }

    /// Checks the undo steps of a removal that frees as much only afterwards. They may take all
    /// free memory for that moment, so that a full store can delete.
    #[cold]
    pub(in crate::engine) fn check_undo_of_removal(
        &self,
        bytes: usize,
    ) -> Result<(), CommandError> {
        let is_checked = self.level.has(Feature::ExactCharges) && !self.request.is_imported;
        match self.entry.checkpoints.budget().filter(|_| is_checked) {
            Some(_) => self.room_of(self.room_bytes().max(self.unspent_bytes())).check(bytes),
            None => Ok(()),
        }
    }

    /// Charges the work and checks the memory for moving elements of this total accounted size.
    /// They are copied twice, while a snapshot or the undo log may keep the originals.
    pub(in crate::engine) fn admit_move(
        &mut self,
        steps: usize,
        bytes: usize,
    ) -> Result<(), CommandError> {
        self.request.work.add(steps as u64 + 2 * steps_of_bytes(bytes));
        self.room().check(2 * bytes)?;
        if self.entry.checkpoints.budget().is_some() {
            self.keyspace.charge_undo_of_move(bytes);
        }
        Ok(())
    }

    /// Checks that there is room to modify the string at `key` in place and extend it to `end(len)`
    /// bytes. Extending a short string, or modifying any for the first time, may reallocate it.
    pub(in crate::engine) fn check_string_change(
        &mut self,
        key: &[u8],
        end: impl FnOnce(usize) -> usize,
    ) -> Result<(), CommandError> {
        let value = self.keyspace.peek(self.database, key).map(|it| it.value);
        let (len, is_growing, copied_bytes) = match value {
            Some(ValueRef::String(it)) if it.is_growing() => (it.len(), true, 0),
            Some(ValueRef::String(it)) => (it.len(), false, it.footprint()),
            Some(_) => return Ok(()),
            None => (0, false, 0),
        };
        let is_chunked = is_growing && len >= CHUNKED_LEN_MIN;
        match end(len).max(len) {
            end if end <= COMMAND_GROWTH_BYTES || (end == len && is_growing) => {}
            end if is_chunked => self.room().check(end - len)?,
            end => self.room().check(end)?,
        }
        // The undo log keeps the original.
        if copied_bytes > 0 && self.level.has(Feature::ExactCharges) {
            self.keyspace.charge_undo(copied_bytes);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
