//! Rolls back a script or transaction that was aborted by a limit or a panic.
//!
//! Keys are restored from the undo log of the keyspace. A [`Checkpoint`] holds the rest of the
//! state, saved just before a command changes it. Checkpoints nest: a script within a transaction
//! can be rolled back alone, or later with the whole transaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::budget::Budget;
use super::budget::account::Account;
use super::budget::retry::Lack;
use super::database_limit;
use crate::engine::base::settings::Settings;
use crate::engine::command::demand::Demand;
use crate::engine::command::{CommandSpec, State};
use crate::engine::handlers::Context;
use crate::engine::keyspace::Place;
use crate::engine::keyspace::effects::EffectsMark;
use crate::engine::state::acl::Acl;
use crate::engine::state::flushes::Flushes;
use crate::engine::state::handover::Handovers;
use crate::engine::state::hotkeys::Session;
use crate::engine::state::locks::Grant;
use crate::engine::state::pubsub::PublishedMark;
use crate::engine::state::replicated::Swaps;
use crate::engine::state::scripts::cache::Scripts;

/// The open checkpoints of the running request. Empty between requests.
#[derive(Default)]
pub(in crate::engine) struct Checkpoints {
    /// Outermost first. There are at most two: one for a transaction and one for a script.
    open: Vec<Checkpoint>,
    pub(crate) budget: Budget,
    /// The part of the request's reply that counts towards its budget.
    pub(super) result_bytes: usize,
    /// See [`Context::charge_arguments`].
    pub(super) argument_bytes: usize,
    /// The size of the transaction, if it has a script.
    pub(crate) input_bytes: usize,
    /// Why the whole request must be rolled back. Cleared with the outermost checkpoint.
    failure: Option<Failure>,
    /// What it has lacked when it last exceeded a limit.
    pub(crate) lack: Lack,
    /// Set while a transaction runs again. Its scripts draw on the same account.
    pub(crate) account: Option<Account>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Failure {
    OverBudget,
    Panic,
}

struct Checkpoint {
    published: PublishedMark,
    effects: Option<Vec<EffectsMark>>,
    last_token: u64,
    /// Boxed, since most requests change only keys.
    saved: Option<Box<Saved>>,
}

#[derive(Default)]
struct Saved {
    grants: BTreeMap<Place, Option<Grant>>,
    handovers: Option<Handovers>,
    swaps: Option<Swaps>,
    flushes: Option<Flushes>,
    register: Option<Vec<u8>>,
    /// Only transactions can change the following.
    scripts: Option<Scripts>,
    administered: Option<Administered>,
}

struct Administered {
    acl: Arc<Acl>,
    settings: Settings,
    has_active_expire: bool,
    hotkeys: Option<Session>,
}

impl Checkpoints {
    pub(crate) fn depth(&self) -> usize {
        self.open.len()
    }

    /// The budget of the request, while it can be rolled back.
    pub(crate) fn budget(&self) -> Option<Budget> {
        (!self.open.is_empty()).then_some(self.budget)
    }

    #[inline]
    pub(crate) fn failure(&self) -> Option<Failure> {
        self.failure
    }

    /// Marks the whole request as failed, if it can be rolled back.
    pub(crate) fn fail(&mut self, failure: Failure) {
        if !self.open.is_empty() {
            self.failure.get_or_insert(failure);
        }
    }

    /// Like [`Self::fail`], for a request that has exceeded its budget.
    pub(crate) fn exceed(&mut self, lack: Lack) {
        if !self.open.is_empty() && self.failure.is_none() {
            (self.failure, self.lack) = (Some(Failure::OverBudget), lack);
        }
    }

    #[inline]
    fn pop(&mut self) -> Checkpoint {
        let checkpoint = self.open.pop().expect("invariant: a checkpoint is open");
        if self.open.is_empty() {
            (self.failure, self.result_bytes, self.argument_bytes) = (None, 0, 0);
            (self.lack, self.account, self.input_bytes) = (Lack::Unknown, None, 0);
        }
        checkpoint
    }
}

impl Saved {
    /// Merges in any state that a later checkpoint saved and this one did not.
    fn absorb(&mut self, later: Self) {
        for (place, grant) in later.grants {
            self.grants.entry(place).or_insert(grant);
        }
        self.handovers = self.handovers.take().or(later.handovers);
        self.swaps = self.swaps.take().or(later.swaps);
        self.flushes = self.flushes.take().or(later.flushes);
        self.register = self.register.take().or(later.register);
    }
}

impl Context<'_> {
    /// Opens a checkpoint, to be closed by [`Context::commit`] or [`Context::roll_back`].
    #[inline]
    pub(in crate::engine) fn checkpoint(&mut self) {
        if self.entry.checkpoints.open.is_empty() {
            self.entry.checkpoints.budget = Budget::new(self.keyspace);
        }
        self.keyspace.begin_undo();
        self.entry.checkpoints.open.push(Checkpoint {
            published: self.local.subscribers.mark(),
            effects: self.keyspace.mark_effects(),
            last_token: self.replicated.locks.last_token(),
            saved: None,
        });
    }

    /// Runs a command within the innermost checkpoint, and charges it to the budget.
    #[inline]
    pub(in crate::engine) fn run_undoable(
        &mut self,
        (spec, database, arguments): (&CommandSpec, u8, &[&[u8]]),
        run: impl FnOnce(&mut Self),
    ) {
        if let Some(state) = spec.touches {
            self.save(state, database, arguments);
        }
        if spec.is_write() {
            self.entry.checkpoints.budget.on_write(spec, self.level);
        }
        let data_bytes = self.keyspace.memory();
        run(self);
        // Skip the first argument: it is a key, and keys are charged when first modified.
        let only_removes = || match spec.name {
            "del" | "unlink" => true,
            // An account charges for each of these arguments itself.
            "zrem" | "srem" | "hdel" => self.entry.checkpoints.budget.has_account,
            _ => false,
        };
        // What these replace is charged with their keys, or else covered by the reserved room.
        let is_prepaid = self.entry.checkpoints.budget.is_reserved
            && Demand::of_simple(spec, arguments).is_some();
        let has_values = spec.is_write() && !is_prepaid && !only_removes();
        let values = if has_values { arguments.get(1..).unwrap_or_default() } else { &[] };
        let written = values.iter().map(|value| value.len()).sum();
        // A script has already charged its own commands.
        let data_bytes = if spec.runs_script() { self.keyspace.memory() } else { data_bytes };
        self.keyspace.end_undone_command(data_bytes, written, self.level);
        let undo_bytes = self.keyspace.undo_bytes();
        self.local.memory.measure(self.keyspace, undo_bytes);
        let (budget, keyspace) = (&self.entry.checkpoints.budget, &*self.keyspace);
        let target = || database_limit::target_of((spec, database, arguments));
        let overfills_database = keyspace.has_database_limits()
            && (keyspace.memory() > data_bytes.max(budget.start_bytes) || target() != database)
            && database_limit::is_exhausted(keyspace, target());
        if !self.request.is_imported && (overfills_database || !budget.allows(keyspace, 0)) {
            let lack = if overfills_database { Lack::TooMuch } else { budget.lack(keyspace) };
            self.entry.checkpoints.exceed(lack);
        }
    }

    /// Saves the state that a command is about to change.
    fn save(&mut self, state: State, database: u8, arguments: &[&[u8]]) {
        let Some(Checkpoint { saved, .. }) = self.entry.checkpoints.open.last_mut() else { return };
        match (state, arguments) {
            (State::Lock, [key, ..]) => {
                let grant = |place: &Place| self.replicated.locks.grants().get(place).cloned();
                let grants = &mut saved.get_or_insert_default().grants;
                grants.entry((database, (*key).into())).or_insert_with_key(grant);
            }
            (State::Databases, _) => {
                let Saved { handovers, swaps, flushes, .. } = &mut **saved.get_or_insert_default();
                swaps.get_or_insert_with(|| self.replicated.swaps.clone());
                flushes.get_or_insert_with(|| self.replicated.flushes.clone());
                handovers.get_or_insert_with(|| self.replicated.waiting.handovers.clone());
            }
            (State::Register, _) => {
                saved.get_or_insert_default().register.get_or_insert_with(|| self.register.clone());
            }
            (State::Scripts, _) => {
                saved
                    .get_or_insert_default()
                    .scripts
                    .get_or_insert_with(|| self.replicated.scripts.clone());
            }
            (State::Administration, _) => {
                saved.get_or_insert_default().administered.get_or_insert_with(|| Administered {
                    acl: Arc::clone(self.replicated.acl),
                    settings: self.settings.clone(),
                    has_active_expire: self.keyspace.has_active_expire(),
                    hotkeys: self.replicated.hotkeys.clone(),
                });
            }
            (State::Lock, []) | (State::Clients, _) => {}
        }
    }

    /// Closes the innermost checkpoint and keeps the changes.
    #[inline]
    pub(in crate::engine) fn commit(&mut self) {
        let saved = self.entry.checkpoints.pop().saved;
        self.keyspace.keep_changes();
        if let (Some(saved), Some(outer)) = (saved, self.entry.checkpoints.open.last_mut()) {
            outer.saved.get_or_insert_default().absorb(*saved);
        }
    }

    /// Closes the innermost checkpoint and restores its state.
    #[cold]
    pub(in crate::engine) fn roll_back(&mut self) {
        let Checkpoint { published, effects: mark, last_token, saved } =
            self.entry.checkpoints.pop();
        let Saved { grants, handovers, swaps, flushes, register, scripts, administered } =
            *saved.unwrap_or_default();
        let (keyspace, locks) = (&mut *self.keyspace, &mut *self.replicated.locks);
        keyspace.undo_changes();
        keyspace.rewind_effects(mark);
        locks.set_last_token(last_token);
        for (place, grant) in grants {
            locks.remove(keyspace, &place);
            let is_sound = grant.is_none_or(|grant| locks.restore(keyspace, place, grant));
            debug_assert!(is_sound);
        }
        self.local.subscribers.rewind(&published);
        if let Some(handovers) = handovers {
            self.replicated.waiting.handovers = handovers;
        }
        if let Some(swaps) = swaps {
            *self.replicated.swaps = swaps;
        }
        if let Some(flushes) = flushes {
            *self.replicated.flushes = flushes;
        }
        if let Some(register) = register {
            *self.register = register;
        }
        if let Some(scripts) = scripts {
            *self.replicated.scripts = scripts;
        }
        if let Some(Administered { acl, settings, has_active_expire, hotkeys }) = administered {
            *self.replicated.hotkeys = hotkeys;
            *self.replicated.acl = acl;
            self.keyspace.set_active_expire(has_active_expire);
            self.put_settings(settings);
        }
    }
}
