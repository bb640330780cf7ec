//! Runs the requests of a batch. A request is a command, or a whole transaction.

use super::{Engine, Ran};
use crate::base::random::Random;
use crate::engine::base::reply::{Reply, ReplyRoom};
use crate::engine::base::work::Work;
use crate::engine::command::CommandId;
use crate::engine::command::batch::{Command, Commands};
use crate::engine::command::prefetch::Prefetched;
use crate::engine::handlers::Context;
use crate::engine::script::{ScriptFlags, next_function};
use crate::numbers::Millis;

/// The capacity that the scratch buffer for discarded replies keeps between batches.
const DISCARDED_REPLY_BYTES_MAX: usize = 64 << 10;

/// When [`Engine::run_some`] must stop.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quota {
    pub(crate) requests: u32,
    /// No further request runs once the replies exceed this size.
    pub(crate) reply_bytes: usize,
}

impl Quota {
    pub(crate) const fn of(requests: u32) -> Self {
        Self { requests, reply_bytes: usize::MAX }
    }
}

/// What [`Engine::run_some`] has done.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    pub(crate) requests: u32,
    /// The result of the last request that has run. All earlier ones have replied.
    pub(crate) last: Ran,
    /// How many of `requests` were chained to that one, and skipped because it has blocked.
    pub(crate) skipped: u32,
}

impl Engine {
    /// Runs the next request of a batch and appends its reply. Then retries the clients blocked on
    /// keys that it changed. Returns `None` at the end of the batch.
    pub fn run_next(
        &mut self,
        commands: &mut Commands<'_>,
        reply: &mut Reply,
        now_ms: Millis,
        random: &mut Random,
    ) -> Option<Ran> {
        let mut rest = Prefetched::never(std::mem::take(commands));
        let progress = self.run_some(&mut rest, Quota::of(1), reply, now_ms, random);
        *commands = rest.commands;
        progress.map(|progress| progress.last)
    }

    /// Like calling [`Engine::run_next`] at least once, and at most until the quota is used up. The
    /// requests share one [`Context`], which takes about as long to set up as a GET takes to run.
    pub(crate) fn run_some(
        &mut self,
        rest: &mut Prefetched<'_>,
        quota: Quota,
        reply: &mut Reply,
        now_ms: Millis,
        random: &mut Random,
    ) -> Option<Progress> {
        let written_max = reply.written().saturating_add(quota.reply_bytes);
        if rest.commands.remaining_words() == 0 {
            self.replicated.keyspace.settle();
            return None;
        }
        if self.local.notes.is_some() && !self.replicated.keyspace.are_reads_local() {
            return self.run_noted(rest, quota, reply, now_ms, random);
        }
        let mut context = self.context(reply, now_ms, random);
        let mut requests = 0;
        let data_bytes = loop {
            let data_bytes = context.local.memory.measure(context.keyspace, 0);
            rest.look_ahead(context.keyspace);
            context.run_request(&mut rest.commands)?;
            requests += 1;
            if context.request.waits
                || context.keyspace.has_ready()
                || data_bytes > context.keyspace.hard_bound()
                || requests >= quota.requests
                || context.reply.written() > written_max
                || rest.commands.remaining_words() == 0
            {
                break data_bytes;
            }
            context.end_request();
        };
        let waiting = context.session.filter(|_| context.request.waits);
        if self.replicated.keyspace.has_ready() {
            self.unblock_ready(now_ms, random);
        }
        if data_bytes > self.replicated.keyspace.hard_bound() {
            self.local.memory.measure(&mut self.replicated.keyspace, 0);
            self.limit_overshoot(data_bytes);
        }
        let skipped = waiting.map_or(0, |_| rest.commands.skip_chained());
        let last = waiting.map_or(Ran::Replied, Ran::Waits);
        Some(Progress { requests: requests + skipped, last, skipped })
    }

    /// Like [`Engine::run_some`] for reads, but takes them back if their replies exceed `room`
    /// or the free memory. The error is their estimated size. Statistics count the attempt.
    pub(crate) fn try_reads(
        &mut self,
        reads: &mut Prefetched<'_>,
        (quota, room): (Quota, ReplyRoom),
        reply: &mut Reply,
        now_ms: Millis,
        random: &mut Random,
    ) -> Result<Option<Progress>, usize> {
        let (commands, published) = (reads.commands.clone(), self.subscribers.mark());
        let scripts = self.witness.script_count();
        let ran = reply.attempt(room, |it| self.run_some(reads, quota, it, now_ms, random));
        if ran.is_err() {
            *reads = Prefetched::new(commands);
            // A read that misses may have published a `keymiss` event.
            self.subscribers.rewind(&published);
            self.witness.rewind(scripts);
        }
        ran
    }

    /// Whether the next of these reads is an FCALL whose function has been replaced by one that may
    /// write. If so, the function is no longer listed as read-only.
    pub(crate) fn detect_replaced_function(&mut self, reads: &Prefetched<'_>) -> bool {
        let Some(name) = next_function(&reads.commands) else { return false };
        let Some((_, function)) = self.replicated.scripts.libraries.function(name) else {
            return false;
        };
        let may_write = !function.flags.contains(ScriptFlags::NO_WRITES);
        if may_write {
            self.read_only_scripts.note_function(name, function.flags);
        }
        may_write
    }

    /// Runs another node's batch: its replies are discarded, and its lookups do not count as hits
    /// or misses. `reply` is scratch space.
    pub fn apply_batch(
        &mut self,
        commands: Commands<'_>,
        seed: u64,
        at_ms: Millis,
        reply: &mut Reply,
    ) {
        const UNTIL_A_REPLY: Quota = Quota { requests: u32::MAX, reply_bytes: 0 };
        let mut random = Random::new(seed);
        let mut commands = Prefetched::new(commands);
        reply.set_bound(self.discarded_reply_bound());
        let counted = self.replicated.keyspace.count_lookups(false);
        while self.run_some(&mut commands, UNTIL_A_REPLY, reply, at_ms, &mut random).is_some() {
            reply.truncate(0);
        }
        self.replicated.keyspace.count_lookups(counted);
        reply.buffer.shrink_to(DISCARDED_REPLY_BYTES_MAX);
    }
}

impl Context<'_> {
    /// Restores the initial state after a request that has not blocked. The other fields are
    /// restored by whatever changes them, or change only when a blocked command is retried.
    #[inline(always)]
    fn end_request(&mut self) {
        (self.database, self.request.command, self.request.work) =
            (0, CommandId(0), Work::default());
        (self.session, self.request.caller) = (None, None);
    }

    /// Runs the next request, if there is one. Precondition: the keyspace is settled.
    #[inline(always)]
    fn run_request(&mut self, commands: &mut Commands<'_>) -> Option<()> {
        let mut command = Command::blank();
        commands.read_into(&mut command)?;
        match command.group {
            _ if self.rejects(&command, commands) => {}
            None => self.run_timed(&command),
            Some(count) => {
                let ahead = commands.clone().take(count as usize);
                let queued = commands.by_ref().take(count as usize);
                self.run_transaction(&command, count, ahead, queued);
            }
        }
        Some(())
    }
}
