//! Runs EXEC with its queued commands, and rolls them back if they exceed their memory budget.
//! A cache then makes room, and runs them again. In a full store, the budget allows no growth.

use super::is_unit;
use crate::engine::base::error::CommandError;
use crate::engine::base::work::{Scope, Work};
use crate::engine::command::batch::{Caller, Command};
use crate::engine::command::demand::Demand;
use crate::engine::command::{Flags, State, resolve, spec, traits};
use crate::engine::handlers::Context;
use crate::engine::handlers::compress::expands;
use crate::engine::handlers::context::budget::retry::Retry;
use crate::engine::handlers::context::budget::{Budget, growth_bound, input_bytes};
use crate::engine::handlers::context::dispatch::propagate;
use crate::engine::handlers::context::rollback::Failure;
use crate::level::Feature;

impl Context<'_> {
    /// Runs a transaction unless a watched key has changed. Either way, the session's watches are
    /// cleared.
    #[inline(never)]
    pub(super) fn run_transaction<'b>(
        &mut self,
        exec: &Command<'_>,
        count: u32,
        ahead: impl Iterator<Item = Command<'b>> + Clone,
        commands: impl Iterator<Item = Command<'b>>,
    ) {
        if is_unit(exec) {
            return self.run_unit(exec, commands);
        }
        self.count(exec, traits(exec.id));
        let began = self.local.stats.begin_group();
        let session = self.session_of(exec).filter(|it| it.number != Caller::NO_SESSION);
        let has_changed = session.is_some_and(|session| !self.keyspace.unwatch(session));
        // Checking the watched keys may have expired some of them.
        if self.keyspace.has_news() {
            propagate(self.keyspace, self.local.subscribers, self.local.tracking);
        }
        if has_changed {
            self.reply.unbounded(|reply| reply.null_array());
            return commands.for_each(drop);
        }
        let start = self.reply.buffer.len();
        self.reply.unbounded(|reply| reply.array(count as usize));
        self.request.work.scope = Scope::Transaction;
        let measured = exec.caller.filter(|_| self.may_reply_too_much(ahead.clone()));
        let mut budget = self.transaction_budget(ahead.clone());
        let is_draining = self.is_draining(ahead.clone());
        if is_draining {
            budget.forbid_growth();
        }
        if measured.is_none() && self.certainly_fits(ahead.clone(), budget) {
            for command in commands {
                self.run_queued(&command);
                self.local.memory.measure(self.keyspace, 0);
            }
        } else if let Err(error) =
            self.run_with_checkpoint((commands, ahead), measured, budget, session.is_some())
        {
            let is_refused = is_draining && error.is_over_budget();
            let error = self.keyspace.growth_refusal().filter(|_| is_refused).unwrap_or(error);
            self.reply.truncate(start);
            self.fail(exec, &error.aborting_exec());
        }
        self.local.stats.end_group(began, exec);
    }

    /// Whether a full store tries a transaction although it adds data. Redis does not, so a worker
    /// that counts the jobs that it takes can never drain a full queue there.
    pub(super) fn may_drain<'b>(
        &self,
        commands: impl Iterator<Item = Command<'b>> + Clone,
    ) -> bool {
        self.level.has(Feature::Draining)
            && !self.keyspace.can_make_room()
            && commands.clone().next().is_some_and(|it| spec(it.id).removes_data())
            && commands.clone().all(|it| is_undone(&it))
    }

    /// Whether a transaction that has been admitted may add only as much as it removes.
    #[inline]
    fn is_draining<'b>(&self, mut commands: impl Iterator<Item = Command<'b>>) -> bool {
        self.keyspace.rejects_growth() && commands.any(|it| may_grow(&it))
    }

    /// Whether the commands cannot exceed the budget, and so need no undo log. That is the usual
    /// case, and saves a copy of each key.
    fn certainly_fits<'b>(
        &self,
        commands: impl Iterator<Item = Command<'b>> + Clone,
        budget: Budget,
    ) -> bool {
        let has_compressed = self.keyspace.has_compressed_values();
        let growth = commands.clone().try_fold(0, |sum, command| match spec(command.id) {
            spec if spec.may_amplify() => None,
            _ if has_compressed && expands(self.keyspace, &command) => None,
            // SCAN counts towards the work limit, and visits the same keys on all nodes only under
            // an undo log.
            spec if spec.name == "scan" => None,
            spec if spec.is_write() => Some(sum + growth_bound(&command.arguments)),
            _ => Some(sum),
        });
        growth.is_some_and(|bytes| {
            budget.allows(self.keyspace, bytes) || self.fits_like_one_command(commands, budget)
        })
    }

    /// The growth of [simple](Demand::of_simple) commands has a tighter bound. With that, a bulk
    /// load needs no more memory than an MSET.
    #[cold]
    fn fits_like_one_command<'b>(
        &self,
        commands: impl Iterator<Item = Command<'b>>,
        budget: Budget,
    ) -> bool {
        let growth = commands.filter(|it| spec(it.id).is_write()).map(|command| {
            Demand::of_simple(spec(command.id), &command.arguments)
                .map_or_else(|| growth_bound(&command.arguments), |it| it.growth)
        });
        // Only a rollback keeps a transaction within the limit of its database.
        (budget.is_reserved || !self.keyspace.has_database_limits())
            && budget.without_undo(self.keyspace).allows(self.keyspace, growth.sum())
    }

    /// If `measured` names the client, its reply counts towards the budget too.
    #[cold]
    fn run_with_checkpoint<'b>(
        &mut self,
        (commands, again): (
            impl Iterator<Item = Command<'b>>,
            impl Iterator<Item = Command<'b>> + Clone,
        ),
        measured: Option<Caller>,
        budget: Budget,
        has_watched: bool,
    ) -> Result<(), CommandError> {
        let (start, mut retry) = (self.reply.buffer.len(), None);
        self.checkpoint();
        self.entry.checkpoints.budget = budget;
        if again.clone().any(|it| spec(it.id).runs_script()) {
            let sizes = again.clone().map(|it| input_bytes(&it.arguments));
            self.entry.checkpoints.input_bytes = sizes.sum();
        }
        self.run_until_failure(commands, measured);
        while let Some(failure) = self.entry.checkpoints.failure() {
            if failure == Failure::Panic {
                self.roll_back();
                return Err(CommandError::Panic);
            }
            let retry = retry.get_or_insert_with(|| {
                Retry::of_commands(self.keyspace, again.clone(), has_watched)
            });
            let may_retry = self.retries_writes()
                && again.clone().all(|it| is_undone(&it))
                && retry.note_failure(self, false);
            self.roll_back();
            self.reply.truncate(start);
            let account = may_retry.then(|| retry.next_account(self, 0)).flatten();
            let account = account.ok_or(CommandError::OverBudget)?;
            self.request.work = Work::default();
            self.request.work.scope = Scope::Transaction;
            self.checkpoint();
            self.entry.checkpoints.account = Some(account);
            if self.is_draining(again.clone()) {
                self.entry.checkpoints.budget.forbid_growth();
            }
            self.run_until_failure(again.clone(), measured);
        }
        self.commit();
        Ok(())
    }

    /// Takes all commands, and runs those up to the first that fails the transaction.
    fn run_until_failure<'b>(
        &mut self,
        commands: impl Iterator<Item = Command<'b>>,
        measured: Option<Caller>,
    ) {
        for command in commands {
            if self.entry.checkpoints.failure().is_some() {
                continue;
            }
            if let Some(mut account) = self.entry.checkpoints.account {
                account.begin_command(self, command.arguments.len(), 0);
                self.entry.checkpoints.account = Some(account);
            }
            let parts = (spec(command.id), command.database, &command.arguments[..]);
            self.run_undoable(parts, |context| match measured {
                Some(caller) => context.run_measured(&command, caller.protocol),
                None => context.run_queued(&command),
            });
        }
    }

    /// Runs a command of a transaction and appends its reply.
    pub(super) fn run_queued(&mut self, command: &Command<'_>) {
        let outer = (self.database, self.session, self.request.caller, self.request.command);
        self.run_timed(command);
        (self.database, self.session, self.request.caller, self.request.command) = outer;
    }
}

fn may_grow(command: &Command<'_>) -> bool {
    resolve(spec(command.id), &command.arguments)
        .is_ok_and(|it| it.0.flags.contains(Flags::DENYOOM))
}

/// Whether a rollback takes back all that the command has done, so that it may run twice.
fn is_undone(command: &Command<'_>) -> bool {
    let spec = spec(command.id);
    let subcommand = command.arguments.first().and_then(|name| spec.subcommand(name));
    subcommand.unwrap_or(spec).touches != Some(State::Clients)
}
