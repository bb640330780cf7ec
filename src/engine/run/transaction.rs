//! Runs EXEC with its queued commands, and rolls them back if they exceed their memory budget.

use super::is_unit;
use crate::engine::base::error::CommandError;
use crate::engine::base::work::Scope;
use crate::engine::command::batch::{Caller, Command};
use crate::engine::command::demand::Demand;
use crate::engine::command::{spec, traits};
use crate::engine::handlers::Context;
use crate::engine::handlers::compress::may_decompress;
use crate::engine::handlers::context::budget::{Budget, growth_bound};
use crate::engine::handlers::context::dispatch::propagate;
use crate::engine::handlers::context::rollback::Failure;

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
        let budget = self.transaction_budget(ahead.clone());
        if measured.is_none() && self.certainly_fits(ahead, budget) {
            for command in commands {
                self.run_queued(&command);
                self.local.memory.measure(self.keyspace, 0);
            }
        } else if let Err(error) = self.run_with_checkpoint(commands, measured, budget) {
            self.reply.truncate(start);
            self.fail(exec, &error.aborting_exec());
        }
        self.local.stats.end_group(began, exec);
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
            spec if has_compressed && may_decompress(spec) => None,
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
        mut commands: impl Iterator<Item = Command<'b>>,
        measured: Option<Caller>,
        budget: Budget,
    ) -> Result<(), CommandError> {
        self.checkpoint();
        self.entry.checkpoints.budget = budget;
        while self.entry.checkpoints.failure().is_none() {
            let Some(command) = commands.next() else {
                self.commit();
                return Ok(());
            };
            let parts = (spec(command.id), command.database, &command.arguments[..]);
            self.run_undoable(parts, |context| match measured {
                Some(caller) => context.run_measured(&command, caller.protocol),
                None => context.run_queued(&command),
            });
        }
        commands.for_each(drop);
        let error = match self.entry.checkpoints.failure() {
            Some(Failure::Panic) => CommandError::Panic,
            _ => CommandError::OverBudget,
        };
        self.roll_back();
        Err(error)
    }

    /// Runs a command of a transaction and appends its reply.
    pub(super) fn run_queued(&mut self, command: &Command<'_>) {
        let outer = (self.database, self.session, self.request.caller, self.request.command);
        self.run_timed(command);
        (self.database, self.session, self.request.caller, self.request.command) = outer;
    }
}
