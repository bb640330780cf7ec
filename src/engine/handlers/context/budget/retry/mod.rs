//! Runs a request again with more memory, after it has exceeded its budget and changed nothing.
//!
//! All runs are part of one log entry, so the client sees only the last reply, nothing overtakes
//! the request, and a failover cannot repeat it.
//!
//! A write first gets all the memory that the voters have free. If that is too little in a cache,
//! every node evicts the same keys, and defragments. A command that has said how much it lacks gets
//! that much. Otherwise the memory doubles, up to half the size of the cache. A store has nothing
//! to evict, and the limit on its data stays as it is.

mod cleanup;

use std::collections::BTreeMap;

use super::account::{Account, COMMAND_SHARE};
use super::free::{free_bytes, input_bytes, lendable_bytes};
use super::request_share;
use crate::engine::base::error::CommandError;
use crate::engine::base::work::{Scope, Work};
use crate::engine::command::batch::Command;
use crate::engine::command::{Traits, keys_of, spec};
use crate::engine::handlers::Context;
use crate::engine::handlers::context::dispatch::{evict, propagate};
use crate::engine::keyspace::{Keyspace, Place};
use crate::level::Feature;

/// A cache evicts until this share of its size is free, as a divisor. That holds a value of a
/// quarter, and as much working memory.
const GROWTH_SHARE: usize = 2;

/// Each run may take the whole work limit, so their number bounds how long the entry takes.
const RUNS_MAX: usize = 4;

/// The data shrinks for a request in multiples of its size divided by this.
const STEPS: usize = 256;

/// What a request would have needed to get past the point at which it has failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::engine) enum Lack {
    /// More memory, but only another run shows how much.
    #[default]
    Unknown,
    /// This much more room for one command.
    Bytes(usize),
    /// More than is free, or can be evicted.
    TooMuch,
}

/// What is kept between the runs of one request.
#[derive(Default)]
pub(in crate::engine) struct Retry {
    /// The keys that the request names, by hash. These are not evicted.
    keys: BTreeMap<u64, Place>,
    /// The size of the request, which stays in the log while it runs.
    input_bytes: usize,
    may_evict: bool,
    /// The memory of the last run; 0 for the first run of a script or transaction.
    bytes: usize,
    lack: Lack,
    /// The runs after the first.
    runs: usize,
    /// What earlier runs were charged for, and the next will not be.
    prepaid: usize,
    /// The size of the data before a [`cleanup`].
    cleanup_start: Option<usize>,
}

impl Retry {
    pub(crate) fn of_script(context: &Context<'_>, keys: &[&[u8]], arguments: &[&[u8]]) -> Self {
        let mut retry = Self { may_evict: true, ..Self::default() };
        retry.input_bytes = input_bytes(keys) + input_bytes(arguments);
        keys.iter().for_each(|key| retry.spare(context.keyspace, context.database, key));
        retry
    }

    /// Nothing is evicted if the request `has_watched` keys, which were checked before it ran.
    pub(crate) fn of_commands<'a>(
        keyspace: &Keyspace,
        commands: impl Iterator<Item = Command<'a>>,
        has_watched: bool,
    ) -> Self {
        let mut retry = Self::default();
        for Command { id, database, arguments, .. } in commands {
            let words = [&[spec(id).name.as_bytes()], &arguments[..]].concat();
            retry.input_bytes += words.iter().map(|it| it.len()).sum::<usize>();
            // Reads with a lease expect evictions only from such commands (`pending_writes`).
            retry.may_evict |= spec(id).may_amplify() && !has_watched;
            if spec(id).accepts(words.len()) && keyspace.has_database(database) {
                let keys = keys_of(spec(id), &words).into_iter();
                keys.for_each(|at| retry.spare(keyspace, database, words[at]));
            }
        }
        retry
    }

    fn spare(&mut self, keyspace: &Keyspace, database: u8, key: &[u8]) {
        self.keys.insert(keyspace.hash(key), (database, key.into()));
    }

    /// Returns whether the script or transaction that has just failed may get another run. If
    /// `is_of_lua`, it was Lua that ran out of memory. Precondition: its checkpoint is still open.
    pub(crate) fn note_failure(&mut self, context: &Context<'_>, is_of_lua: bool) -> bool {
        let (keyspace, checkpoints) = (&*context.keyspace, &context.entry.checkpoints);
        let (Some(pools), Some(budget)) = (keyspace.pools(), checkpoints.budget()) else {
            return false;
        };
        if checkpoints.depth() > 1 || keyspace.ceiling().is_any_voter_leaking() {
            return false;
        }
        if !context.level.has(Feature::Retries) {
            return self.note_cleanup(context, pools, budget.start_bytes);
        }
        let held = (keyspace.memory() + keyspace.undo_bytes()).saturating_sub(budget.start_bytes);
        self.prepaid += keyspace.first_change_bytes();
        self.lack = match checkpoints.lack {
            Lack::TooMuch => Lack::TooMuch,
            // The first run had other limits.
            _ if self.bytes == 0 => Lack::Unknown,
            // No key is evicted for a script that merely hoards values.
            _ if is_of_lua && held < self.bytes / 4 => Lack::TooMuch,
            Lack::Bytes(bytes) => Lack::Bytes(bytes.saturating_mul(COMMAND_SHARE)),
            Lack::Unknown => Lack::Unknown,
        };
        context.retries_writes() && self.lack != Lack::TooMuch
    }

    /// Makes room for the next run of a script or transaction, which has been rolled back. There is
    /// none unless it can get more than `first_bytes`, the largest limit of its first run.
    pub(crate) fn next_account(
        &mut self,
        context: &mut Context<'_>,
        first_bytes: usize,
    ) -> Option<Account> {
        let (keyspace, pools) = (&*context.keyspace, context.keyspace.pools()?);
        if let Some(start_bytes) = self.cleanup_start {
            let account = self.cleanup_account(keyspace, pools, start_bytes);
            return Some(account).filter(|it| it.bytes > first_bytes);
        }
        let size = keyspace.bound().unwrap_or(pools.cache() as usize);
        let bytes_max = listed_bytes(keyspace.memory()).max(size);
        let evictable = (bytes_max > first_bytes).then(|| evictable_bytes(keyspace))?;
        // A full store's budget has the allowance for workers, which must not shrink here.
        let growth_max = match keyspace.can_make_room() {
            true => growth_max(keyspace, evictable).max(request_share(keyspace)),
            false => usize::MAX,
        };
        let bytes = self.make_room(context, evictable, bytes_max)?;
        let (keyspace, start_bytes) = (&*context.keyspace, context.keyspace.memory());
        let lendable =
            lendable_bytes(keyspace, pools, start_bytes).saturating_sub(self.taken(keyspace));
        Some(Account { bytes, lendable, start_bytes, growth_max: Some(growth_max), arguments: 0 })
    }

    fn spared_bytes(&self, keyspace: &Keyspace) -> usize {
        let entries =
            self.keys.values().filter_map(|(database, key)| keyspace.peek(*database, key));
        entries.map(|it| it.footprint()).sum()
    }

    /// The memory that the next run cannot use although the data leaves it free.
    fn taken(&self, keyspace: &Keyspace) -> usize {
        self.prepaid + self.input_bytes + keyspace.reservations().bytes()
    }

    fn free_at(&self, keyspace: &Keyspace, data_bytes: usize) -> usize {
        let free = keyspace.pools().map_or(0, |it| free_bytes(keyspace, it, data_bytes));
        free.saturating_sub(self.taken(keyspace))
    }

    /// What it would have in a full cache without the reservations of later requests.
    fn free_when_full(&self, keyspace: &Keyspace) -> usize {
        let reserved = keyspace.reservations().bytes();
        let full = keyspace.bound().unwrap_or(0).max(keyspace.memory());
        let free = keyspace.pools().map_or(0, |it| free_bytes(keyspace, it, full));
        free.saturating_sub(self.taken(keyspace) - reserved)
    }

    /// The size to which the data must shrink to leave `wanted` bytes free, if it can.
    fn target(&self, keyspace: &Keyspace, evictable: usize, wanted: usize) -> Option<usize> {
        // Eviction does not help if something other than the data has taken a voter's memory.
        if !self.may_evict || keyspace.ceiling().is_any_voter_short() {
            return None;
        }
        let spare = evictable.saturating_sub(self.spared_bytes(keyspace));
        let least = keyspace.memory().saturating_sub(spare).max(keyspace.kept_bytes());
        let mut sizes = (least..=keyspace.memory()).rev().step_by(1 + keyspace.memory() / STEPS);
        sizes.find(|it| self.free_at(keyspace, *it) >= wanted)
    }

    /// Returns the memory for the next run, if that is more than the last one had.
    fn make_room(
        &mut self,
        context: &mut Context<'_>,
        evictable: usize,
        bytes_max: usize,
    ) -> Option<usize> {
        let keyspace = &*context.keyspace;
        let (free, last) = (self.free_at(keyspace, keyspace.memory()), self.bytes);
        self.runs += 1;
        let (least, wanted) = match (self.lack, last + last / 4) {
            (Lack::TooMuch, _) => return None,
            (Lack::Bytes(bytes), next) => (last + bytes, next.max(last + bytes)),
            (Lack::Unknown, next) if free >= next => {
                (last + 1, free.max(self.free_when_full(keyspace)))
            }
            (Lack::Unknown, next) => {
                (next, (2 * last).min(request_bytes_max(keyspace, keyspace.memory())))
            }
        };
        let wanted = wanted.min(bytes_max);
        if wanted < least || self.runs > RUNS_MAX {
            return None;
        }
        if free < wanted
            && let Some(data_bytes) = self.target(keyspace, evictable, wanted)
        {
            self.evict(context, data_bytes);
            context.make_room(0, wanted);
        }
        self.bytes = self.free_at(context.keyspace, context.keyspace.memory()).min(bytes_max);
        (self.bytes >= least).then_some(self.bytes)
    }

    fn evict(&self, context: &mut Context<'_>, data_bytes: usize) {
        let Context { keyspace, local, level, .. } = context;
        // The failed run may have expired keys.
        keyspace.drop_misses();
        propagate(keyspace, local.subscribers, local.tracking);
        // A snapshot would keep the evicted keys until it has sent them.
        if keyspace.pools().is_some_and(|it| keyspace.memory() > data_bytes + it.step() as usize) {
            keyspace.abort_walk();
        }
        let clients = (&mut *local.subscribers, &mut *local.tracking);
        local.stats.forced_evictions +=
            evict(keyspace, clients, (data_bytes, *level), |hash| self.keys.contains_key(&hash));
        local.memory.measure(keyspace, 0);
        local.memory.recheck();
    }
}

/// Listing the smallest keys takes about three times their size.
fn listed_bytes(data_bytes: usize) -> usize {
    3 * data_bytes
}

fn evictable_bytes(keyspace: &Keyspace) -> usize {
    if keyspace.can_make_room() { keyspace.evictable_bytes() } else { 0 }
}

/// The most that a request can get: what is free anyway, or else what a cache evicts for. The
/// latter stays the same while the cache is smaller than planned.
fn request_bytes_max(keyspace: &Keyspace, data_bytes: usize) -> usize {
    let free = keyspace.pools().map_or(0, |it| free_bytes(keyspace, it, data_bytes));
    match keyspace.can_make_room() {
        true => free.max(keyspace.planned_bound().unwrap_or(usize::MAX) / GROWTH_SHARE),
        false => free,
    }
}

/// What a request may add to the data, which must be able to return to its bound.
fn growth_max(keyspace: &Keyspace, evictable: usize) -> usize {
    let bound = match keyspace.can_make_room() {
        true => keyspace.bound().unwrap_or(0),
        false if keyspace.ceiling().is_any_voter_short() => 0,
        false => keyspace.full_bytes(),
    };
    let bytes = keyspace.memory();
    (bound + evictable).saturating_sub(bytes).min(request_bytes_max(keyspace, bytes))
}

impl Context<'_> {
    /// Whether a request that exceeds its budget may run again.
    pub(in crate::engine) fn retries_writes(&self) -> bool {
        self.level.has(Feature::Retries)
            && self.keyspace.pools().is_some()
            && !self.keyspace.are_reads_local()
            && !self.keyspace.ceiling().is_any_voter_leaking()
    }

    /// What the running command lacks if it needs `missing` bytes more than `room`.
    pub(in crate::engine) fn lack_of(&self, room: usize, missing: usize) -> Lack {
        let (asked, bytes) = (room.saturating_add(missing), self.keyspace.memory());
        let grown =
            self.entry.checkpoints.budget().map_or(0, |it| bytes.saturating_sub(it.start_bytes));
        match asked.saturating_add(grown) {
            total if total > request_bytes_max(self.keyspace, bytes - grown) => Lack::TooMuch,
            // The last of many commands says nothing about the size of the request.
            _ if asked < grown => Lack::Unknown,
            _ => Lack::Bytes(missing),
        }
    }

    /// What a request lacks whose reply has reached this size. A reply is copied as it grows.
    pub(super) fn lack_of_reply(&self, bytes: usize) -> Lack {
        let bytes_max = request_bytes_max(self.keyspace, self.keyspace.memory());
        if bytes.saturating_mul(3) > bytes_max { Lack::TooMuch } else { Lack::Unknown }
    }

    /// What the running command lacks, if `error` says that it has exceeded its room.
    pub(in crate::engine) fn lack_in(&self, error: &CommandError) -> Option<Lack> {
        match error {
            CommandError::OverBudgetBy(bytes) => Some(self.lack_of(self.room_bytes(), *bytes)),
            // Nothing is evicted for a pop of its own, since it does not amplify.
            CommandError::PopTooLarge(bytes)
                if self.request.work.scope == Scope::Script
                    && self.retries_writes()
                    && self.keyspace.can_make_room() =>
            {
                Some(self.lack_of_reply(*bytes))
            }
            _ => error.is_over_budget().then_some(Lack::Unknown),
        }
    }

    /// Runs a failed command again if it is a request of its own, and more memory can help.
    #[cold]
    #[inline(never)]
    pub(in crate::engine) fn retry_command(
        &mut self,
        (command, traits): (&Command<'_>, &Traits),
        reply_start: usize,
        mut error: CommandError,
    ) -> Result<(), CommandError> {
        let is_of_client = self.request.work.scope == Scope::Command
            && !(self.request.is_retry || self.request.is_migrated)
            && traits.spec.is_scriptable();
        let applies = is_of_client && traits.spec.is_write() && self.retries_writes();
        if !applies || self.lack_in(&error).is_none_or(|it| it == Lack::TooMuch) {
            return Err(error);
        }
        let copy =
            Command::new(command.id, command.database, command.arguments.iter().copied().collect());
        let mut retry = Retry::of_commands(self.keyspace, [copy].into_iter(), false);
        let result = loop {
            let Some(lack) = self.lack_in(&error) else { break Err(error) };
            (retry.bytes, retry.lack) = (self.room_bytes(), lack);
            let evictable = evictable_bytes(self.keyspace);
            let bytes_max = growth_max(self.keyspace, evictable);
            let Some(bytes) = retry.make_room(self, evictable, bytes_max) else { break Err(error) };
            (self.entry.granted_bytes, self.request.work) = (bytes, Work::default());
            self.reply.truncate(reply_start);
            match self.dispatch_again(command, traits) {
                Ok(()) => break Ok(()),
                Err(next) => error = next,
            }
        };
        self.entry.granted_bytes = 0;
        result
    }
}

#[cfg(test)]
mod tests;
