//! Runs one command: dispatch, error replies, statistics and the propagation of its changes.

use std::borrow::Cow;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::base::work::Scope;
use crate::engine::command::batch::{Arguments, Command};
use crate::engine::command::{
    CommandId, Effect, Handler, Traits, cost, keys_of, resolve, spec, stat_slot, traits,
};
use crate::engine::export::effects::{self, Cause};
use crate::engine::handlers::Context;
use crate::engine::handlers::context::Incident;
use crate::engine::keyspace::{Keyspace, SessionId};
use crate::engine::state::acl::{Acl, CallSite, Denied};
use crate::engine::state::notifications::publish_events;
use crate::engine::state::pubsub::Subscribers;
use crate::engine::state::tracking::Tracking;
use crate::level::{Feature, Level};

/// Propagates the last command's changes: effects for Redis replicas, keyspace notifications, and
/// invalidations for tracking clients.
#[cold]
pub(in crate::engine) fn propagate(
    keyspace: &mut Keyspace,
    subscribers: &mut Subscribers,
    tracking: &mut Tracking,
) {
    effects::record(keyspace, Cause::default());
    publish_events(keyspace, subscribers);
    tracking.invalidate(keyspace.take_changes());
}

/// A key with this share of the cache, as a divisor, is evicted last. It may be the very key that
/// the room is for.
const LARGE_KEY_SHARE: usize = 64;

/// Evicts keys without the leader until the data is within `bytes_max`, and propagates that.
/// Returns their number. `is_spared` takes the hash of a key.
#[cold]
pub(in crate::engine) fn evict(
    keyspace: &mut Keyspace,
    (subscribers, tracking): (&mut Subscribers, &mut Tracking),
    (bytes_max, level): (usize, Level),
    is_spared: impl Fn(u64) -> bool,
) -> u64 {
    let (outer, mut total) = (tracking.begin_for_node(), 0);
    let bound = keyspace.bound().filter(|_| level.has(Feature::Retries));
    for size_max in bound.map(|it| it / LARGE_KEY_SHARE).into_iter().chain([usize::MAX]) {
        let is_spared = |hash, size| size > size_max || is_spared(hash);
        while let count @ 1.. = keyspace.force_evictions(bytes_max, &is_spared) {
            total += count as u64;
            if keyspace.has_news() {
                propagate(keyspace, subscribers, tracking);
            }
        }
    }
    tracking.go_on(outer);
    total
}

impl Context<'_> {
    /// Runs a nested command with the current command's clock and randomness, and writes its reply
    /// to `reply`. It counts in the statistics, but cannot block or change session state.
    pub fn call(&mut self, command: &Command<'_>, reply: &mut Reply) {
        std::mem::swap(self.reply, reply);
        let began = self.local.stats.begin_nested();
        let outer = (self.database, self.session, self.request.caller, self.request.command);
        self.run(command);
        (self.database, self.session, self.request.caller, self.request.command) = outer;
        self.local.stats.end_nested(began, command);
        std::mem::swap(self.reply, reply);
    }

    #[inline(always)]
    pub(in crate::engine) fn run_timed(&mut self, command: &Command<'_>) {
        let start = self.reply.written();
        let traits = traits(command.id);
        let alone = self.local.stats.is_timed_alone(command, traits);
        self.run_with(command, traits);
        if self.request.waits {
            self.local.stats.record_blocked(command, alone);
        } else {
            let reply_bytes = self.reply.written() - start;
            self.local.stats.record_command(command, traits, alone, reply_bytes);
            if alone && self.local.stats.timing.counts_keys {
                self.count_keys(command, reply_bytes);
            }
        }
    }

    #[cold]
    fn count_keys(&mut self, command: &Command<'_>, reply_bytes: usize) {
        let Some(session) = self.replicated.hotkeys.as_ref() else { return };
        let timing = &mut self.local.stats.timing;
        timing.hotkeys.record(session, command, (timing.last_nanos, reply_bytes), self.now_ms);
        timing.skip_elapsed();
    }

    #[inline(never)]
    pub(in crate::engine) fn run(&mut self, command: &Command<'_>) {
        self.run_with(command, traits(command.id));
    }

    #[inline(always)]
    fn run_with(&mut self, command: &Command<'_>, traits: &Traits) {
        if command.sender.hides_usage || command.sender.user.is_some() {
            return self.run_as_sender(command);
        }
        self.run_counted(command, traits);
    }

    #[cold]
    fn run_as_sender(&mut self, command: &Command<'_>) {
        if command.caller.is_some() && self.denies_blocking(command) {
            return;
        }
        let hidden = self.keyspace.hide_usage(command.sender.hides_usage);
        let user = command.sender.user.map(|name| self.replicated.acl.user_of_script(name));
        let outer = std::mem::replace(&mut self.request.user, user);
        self.run_counted(command, traits(command.id));
        self.request.user = outer;
        self.keyspace.hide_usage(hidden);
    }

    #[inline(always)]
    fn run_counted(&mut self, command: &Command<'_>, traits: &Traits) {
        let start = self.reply.buffer.len();
        self.count(command, traits);
        // A panic removes the open key, so close the one that an earlier command opened.
        self.keyspace.settle();
        let depth = self.entry.checkpoints.depth();
        let run = AssertUnwindSafe(|| self.run_and_reply(command, traits, start));
        if let Err(panic) = catch_unwind(run) {
            let error = self.recover_from_panic(command, depth, panic);
            self.reply.end_trial();
            self.reply.truncate(start);
            self.fail(command, &error);
        }
        if self.keyspace.has_news() {
            self.propagate(command, start);
        }
    }

    #[inline(always)]
    fn run_and_reply(&mut self, command: &Command<'_>, traits: &Traits, start: usize) {
        let mut result = self.dispatch(command, traits);
        if let Err(error) = result {
            result = self.retry_command((command, traits), start, error);
        }
        match result {
            Ok(()) if self.request.waits => {
                self.reply.truncate(start);
                // A blocked command is counted when it completes.
                self.local.stats.commands[slot_of(command)].calls -= 1;
                self.local.stats.total_commands -= 1;
            }
            Ok(()) if self.reply.has_overflowed() => self.replace_reply(command, start),
            Ok(()) => {}
            Err(error) => {
                self.reply.truncate(start);
                self.fail(command, &error);
            }
        }
    }

    /// Replaces a reply that exceeded its size limit with an error. The command has run.
    #[cold]
    pub(in crate::engine) fn replace_reply(&mut self, command: &Command<'_>, start: usize) {
        self.reply.truncate(start);
        self.fail(command, &CommandError::ReplyTooLarge);
        self.entry.incident = Some(Incident::ReplyTooLarge);
        // Some effects are derived from the reply. Without it, Redis replicas must resynchronize.
        if spec(command.id).is_write() {
            self.keyspace.all_effects().for_each(|effects| effects.lose());
        }
    }

    /// Propagates a command's changes, after those of its nested commands, and tracks the keys that
    /// its client has read.
    #[cold]
    fn propagate(&mut self, command: &Command<'_>, reply_start: usize) {
        let spec = spec(command.id);
        let arguments = &command.arguments;
        // Looking up a key in order to write it is not a key miss.
        if spec.writes(arguments.first()) && !spec.tells_misses {
            self.keyspace.drop_misses();
        }
        self.keyspace.keep_forms();
        if self.keyspace.is_recording() {
            let reply = &self.reply.buffer[reply_start..];
            let cause = Cause { spec: Some(spec), arguments, reply, now_ms: self.now_ms };
            effects::record(self.keyspace, cause);
            if let Some(Effect::Keyless(send)) = cause.effect()
                && !cause.has_failed()
            {
                send(self, arguments);
            }
        }
        propagate(self.keyspace, self.local.subscribers, self.local.tracking);
        if !self.local.tracking.remembers() {
            return;
        }
        // A script's commands track the keys that they read, whichever keys it has declared.
        if !spec.runs_script() && spec.only_reads(arguments.first()) {
            let args: Vec<&[u8]> =
                std::iter::once(spec.name.as_bytes()).chain(arguments.iter().copied()).collect();
            for position in keys_of(spec, &args) {
                self.local.tracking.remember(args[position]);
            }
        }
    }

    pub(in crate::engine) fn session_of(&self, command: &Command<'_>) -> Option<SessionId> {
        let caller = command.caller?;
        Some(SessionId { member: self.entry.origin, number: caller.session })
    }

    #[inline(always)]
    pub(in crate::engine) fn count(&mut self, command: &Command<'_>, traits: &Traits) {
        self.local.stats.commands[usize::from(traits.stat_slot(command.arguments.first()))]
            .calls += 1;
        self.local.stats.total_commands += 1;
        self.local.stats.pops += u64::from(traits.may_pop);
    }

    #[inline(always)]
    fn dispatch(&mut self, command: &Command<'_>, traits: &Traits) -> Result<(), CommandError> {
        let (spec, arguments) = resolve(traits.spec, &command.arguments)?;
        if !self.keyspace.has_database(command.database) {
            return Err(CommandError::DatabaseOutOfRange);
        }
        self.database = command.database;
        self.session = self.session_of(command);
        self.request.caller = command.caller;
        self.request.command = command.id;
        self.keyspace.set_write_lookups(spec.is_write() && !spec.tells_misses);
        if traits.is_heavy || self.request.work.scope == Scope::Transaction {
            self.admit(command)?;
        }
        match spec.handler {
            Handler::Engine(run) if traits.may_allocate && self.local.memory.may_be_short() => {
                self.run_reclaiming((spec, run), arguments)
            }
            Handler::Engine(run) => run(self, arguments),
            Handler::Session(command) => self.run_session(command, arguments),
            Handler::Node(_) => {
                let text = format!("ERR '{}' cannot run here", spec.name);
                Err(CommandError::Text(Cow::Owned(text)))
            }
        }
    }

    #[cold]
    pub(super) fn dispatch_again(
        &mut self,
        command: &Command<'_>,
        traits: &Traits,
    ) -> Result<(), CommandError> {
        self.local.memory.recheck();
        self.dispatch(command, traits)
    }

    /// Checks a command against the work limit. Frees flushed data first if it may allocate a lot.
    #[inline(never)]
    fn admit(&mut self, command: &Command<'_>) -> Result<(), CommandError> {
        if self.keyspace.has_condemned() && spec(command.id).may_amplify() {
            self.keyspace.free_flushed_if_large();
        }
        if self.keyspace.may_use_compression() {
            self.admit_decoding(command)?;
        }
        self.admit_work(cost(command.id), &command.arguments)
    }

    #[cold]
    pub(in crate::engine) fn fail(&mut self, command: &Command<'_>, error: &CommandError) {
        match self.lack_in(error) {
            Some(lack) if spec(command.id).is_write() => self.entry.checkpoints.exceed(lack),
            Some(lack)
                if self.request.work.scope == Scope::Script && self.level.has(Feature::Retries) =>
            {
                self.entry.incident = Some(Incident::OverBudget(lack));
            }
            Some(lack) if self.retries_writes() => self.entry.checkpoints.exceed(lack),
            _ => {}
        }
        self.local.stats.commands[slot_of(command)].failed += 1;
        let (text, is_script) = (error.to_string(), spec(command.id).runs_script());
        // As in Redis, an error counts once, even if it also ends the script that has caused it.
        if !is_script || !self.local.script_log.repeats_call_error(&text) {
            self.local.stats.count_error(&text);
        }
        if !is_script && self.request.work.scope == Scope::Script {
            self.local.script_log.note_call_error(&text);
        }
        self.reply.unbounded(|reply| reply.error_text(&text));
    }

    #[cold]
    pub(in crate::engine) fn reply_error(&mut self, error: &CommandError) {
        let text = error.to_string();
        self.local.stats.count_error(&text);
        self.reply.unbounded(|reply| reply.error_text(&text));
    }

    /// Replies with an error and returns true if a command from the log may no longer run.
    fn denies_blocking(&mut self, command: &Command<'_>) -> bool {
        let Some(user) = command.sender.user else { return false };
        let (site, arguments) = (self.call_site(command.database), command.arguments.iter());
        let Some((denied, error)) =
            denial(self.replicated.acl, user, site, command.id, arguments.copied())
        else {
            return false;
        };
        // Otherwise, losing this reply would release the client's previous lock.
        if let Some(session) = self.session_of(command) {
            self.replicated.locks.note_answered(session);
        }
        self.local.script_log.note_denial(denied, command.id);
        self.local.stats.commands[slot_of(command)].rejected += 1;
        self.reply_error(&CommandError::Text(error.into()));
        true
    }
}

#[inline]
pub(in crate::engine) fn slot_of(command: &Command<'_>) -> usize {
    usize::from(stat_slot(command.id, command.arguments.first()))
}

/// The entry for ACL LOG and the error, if `user` may not run the command.
pub(in crate::engine) fn denial<'a>(
    acl: &Acl,
    user: &[u8],
    site: CallSite,
    id: CommandId,
    arguments: impl Iterator<Item = &'a [u8]>,
) -> Option<(Denied, String)> {
    // Until the cluster has users, each node goes by those in its own configuration.
    if !acl.is_seeded() {
        return None;
    }
    let argv: Arguments<'_> = std::iter::once(spec(id).name.as_bytes()).chain(arguments).collect();
    let denial = acl.user_of_script(user).check_at(site, id, &argv).err()?;
    Some((Denied::new(&denial, "toplevel", user), format!("NOPERM {}", denial.text(user))))
}
