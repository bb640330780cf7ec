//! Runs the commands of one pass in step order, and divides the replies among its clients.
//!
//! Output backpressure: once a client's replies exceed its soft output limit, its remaining reads
//! are deferred if they allow it ([`Step::may_stay`]). The net role gets them back ([`Undone`]) and
//! resubmits them when the client has caught up. The same happens when its time slice is over,
//! and at an FCALL that turns out to need the log.

use std::collections::HashMap;

use super::reply_pacer::REPLY_BOUND;
use crate::engine::base::reply::Reply;
use crate::engine::command::batch::Commands;
use crate::engine::command::prefetch::Prefetched;
use crate::engine::keyspace::SessionId;
use crate::engine::state::pubsub::Subscriber;
use crate::engine::state::script_log::ScriptDenial;
use crate::engine::state::timing::Notable;
use crate::engine::{Engine, Quota, Ran};
use crate::limits::{CLIENT_OUTPUT_SOFT_BYTES, CLIENT_SLICE_NANOS};
use crate::net::ring::Connection;
use crate::node::memory::unchecked_reply_bytes;
use crate::node::runtime::mailbox::{Pending, Replies, Segment, Source, Step, Undone};
use crate::numbers::{Millis, Stream};
use crate::random::Random;

pub(super) struct Execution<'a> {
    pub engine: &'a mut Engine,
    pub reply: Reply,
    pub segments: Vec<Segment>,
    /// Seeded by the entry, so that all nodes draw the same numbers.
    random: Random,
    now_ms: Millis,
    /// Clients whose last command has blocked, with that command.
    pub blocked: Vec<(SessionId, Connection, Option<Notable>)>,
    /// Commands that were slow or had large replies.
    pub notable: Vec<(Connection, Notable)>,
    /// Commands that scripts were denied.
    pub denials: Vec<(Connection, ScriptDenial)>,
    pub client_nanos: Vec<(Connection, u64)>,
    /// Deferred reads.
    pub undone: Vec<Undone>,
    /// Per client: the reply bytes and nanoseconds so far of reads that could have been deferred.
    owed: HashMap<Connection, (usize, u64)>,
    /// The size of the replies at which the current part ends.
    part_bytes: usize,
}

/// The commands of a pass that have not run yet.
pub(super) struct Remaining<'a> {
    /// The rest of a step that the last part has left unfinished.
    begun: Option<Step>,
    steps: std::slice::Iter<'a, Step>,
    writes: Option<Prefetched<'a>>,
    reads: Prefetched<'a>,
    canned: &'a [u8],
}

impl<'a> Remaining<'a> {
    #[inline]
    pub fn all(pass: &'a Pending, writes: Option<Commands<'a>>) -> Self {
        let (writes, reads) = (writes.map(Prefetched::new), Prefetched::new(pass.reads.commands()));
        Self { begun: None, steps: pass.steps.iter(), writes, reads, canned: &pass.canned }
    }

    pub fn is_empty(&self) -> bool {
        self.begun.is_none() && self.steps.len() == 0
    }
}

impl<'a> Execution<'a> {
    #[inline]
    pub fn new(
        engine: &'a mut Engine,
        pending: &mut Pending,
        random: Random,
        now_ms: Millis,
    ) -> Self {
        Self {
            engine,
            reply: pending.reply_room(),
            segments: std::mem::take(&mut pending.segments),
            random,
            now_ms,
            blocked: Vec::new(),
            notable: Vec::new(),
            denials: Vec::new(),
            undone: Vec::new(),
            owed: HashMap::new(),
            part_bytes: 0,
            client_nanos: std::mem::take(&mut pending.client_nanos),
        }
    }

    /// Runs commands until none is left or their replies take about `spare_bytes`.
    pub fn run_part(
        &mut self,
        pending: &Pending,
        Remaining { begun, steps, writes, reads, canned }: &mut Remaining<'_>,
        spare_bytes: usize,
        read_random: &mut Random,
    ) {
        let unchecked_bytes = unchecked_reply_bytes();
        self.reply.set_bound_after(REPLY_BOUND, unchecked_bytes);
        self.part_bytes = spare_bytes.max(unchecked_bytes / 2);
        let bytes_max = pending.reply_bytes_max;
        let bytes_max = if bytes_max == 0 { usize::MAX } else { bytes_max };
        let mut timed = self.engine.timed_nanos();
        while self.reply.written() <= self.part_bytes
            && let Some(step) = &begun.take().or_else(|| steps.next().copied())
        {
            if !self.undone.is_empty() && self.defer_if_behind(step, reads, canned) {
                continue;
            }
            let (start, written) = (self.reply.buffer.len(), self.reply.written());
            self.reply.protocol = step.protocol;
            self.reply.begin_client(bytes_max);
            let (mut left, mut waits, deferred) = (0, false, self.undone.len());
            if self.engine.tracking.is_active() {
                self.begin_client(pending.stream, step);
            }
            match step.source {
                Source::Canned => step.take_canned(canned, &mut self.reply.buffer),
                Source::Reads => {
                    self.engine.keyspace.set_local_reads(true);
                    left = self.read(pending, step, reads, read_random);
                    self.engine.keyspace.set_local_reads(false);
                }
                Source::Entry | Source::Quiet => {
                    let commands =
                        writes.as_mut().expect("invariant: a pass with writes is an entry");
                    (left, waits) = self.write(step, commands);
                    if step.source == Source::Quiet {
                        self.reply.truncate(start);
                    }
                }
            }
            if pending.may_be_slow {
                self.engine.end_timing();
                let began = std::mem::replace(&mut timed, self.engine.timed_nanos());
                // A coarse clock may not have advanced, and no time at all means aborted.
                self.client_nanos.push((step.connection, timed.saturating_sub(began).max(1)));
            }
            if self.engine.has_notable() {
                let noted = self.engine.take_notable().into_iter();
                // The node's own commands have no client, so they are not logged.
                if step.source != Source::Quiet {
                    self.notable.extend(noted.map(|notable| (step.connection, notable)));
                }
            }
            if self.engine.witness.has_news() {
                let denials = self.engine.witness.take_denials().into_iter();
                self.denials.extend(denials.map(|denial| (step.connection, denial)));
            }
            let bytes = self.reply.written() - written;
            let cut =
                bytes > bytes_max || (self.reply.is_exhausted() && pending.reply_bytes_max > 0);
            Segment::push(&mut self.segments, step, self.reply.buffer.len() - start, cut, waits);
            if left > 0 || self.undone.len() > deferred {
                *begun = Some(Step { count: left, ..*step }).filter(|_| left > 0);
                // The step has some of its replies, but must not count as answered.
                self.segments.last_mut().expect("invariant: it was just added").steps -= 1;
            }
        }
        self.engine.end_timing();
        if self.engine.tracking.is_active() {
            self.engine.end_client();
        }
    }

    /// The replies to the last part, without deferred reads or published messages.
    #[inline]
    pub fn take_replies(&mut self, mut pending: Pending) -> Box<Replies> {
        pending.client_nanos = std::mem::take(&mut self.client_nanos);
        Box::new(Replies {
            given_up: false,
            lent: self.reply.take_lent(),
            bytes: std::mem::take(&mut self.reply.buffer),
            segments: std::mem::take(&mut self.segments),
            undone: Vec::new(),
            published: None,
            pending,
        })
    }

    /// Runs the writes of a step. Returns how many are left for the next part, and whether its
    /// client is now blocked.
    fn write(&mut self, step: &Step, commands: &mut Prefetched<'_>) -> (u32, bool) {
        let Self { engine, reply, now_ms, random, blocked, part_bytes, .. } = self;
        let (mut left, mut waits) = (step.count, false);
        while left > 0
            && let Some(reply_bytes) = part_bytes.checked_sub(reply.written())
        {
            let quota = Quota { requests: left, reply_bytes };
            let Some(ran) = engine.run_some(commands, quota, reply, *now_ms, random) else {
                return (0, waits);
            };
            left -= ran.requests;
            // A blocking command is its client's last in the pass, since the net role stops parsing
            // there.
            if let Ran::Waits(session) = ran.last {
                blocked.push((session, step.connection, engine.take_blocked_command()));
                waits = true;
            }
        }
        (left, waits)
    }

    /// Runs the reads of a step until the client exceeds its output limit or its time slice.
    /// Returns how many are left for the next part.
    fn read(
        &mut self,
        pending: &Pending,
        step: &Step,
        reads: &mut Prefetched<'_>,
        read_random: &mut Random,
    ) -> u32 {
        let (start, began) = (self.reply.written(), self.engine.timed_nanos());
        let ((owed, nanos), bytes_max) = match (step.may_stay, pending.reply_bytes_max) {
            (true, 0) => (self.owed_to(step.connection), CLIENT_OUTPUT_SOFT_BYTES),
            (true, max) => (self.owed_to(step.connection), max),
            (false, 0) => ((0, 0), usize::MAX),
            (false, max) => ((0, 0), max),
        };
        let spent = |engine: &Engine| nanos + engine.timed_nanos().saturating_sub(began);
        let is_sliced = step.may_stay && pending.may_be_slow;
        let mut requests = step.count;
        while requests > 0
            && let Some(part_bytes) = self.part_bytes.checked_sub(self.reply.written())
        {
            let may_run = !is_sliced
                || spent(self.engine) <= CLIENT_SLICE_NANOS
                    && !self.engine.detect_replaced_function(reads);
            let allowed = bytes_max.checked_sub(owed + self.reply.written() - start);
            let Some(reply_bytes) = allowed.filter(|_| may_run).min(Some(part_bytes)) else {
                self.defer(step, requests, reads);
                return 0;
            };
            let Self { engine, reply, now_ms, .. } = self;
            let quota = Quota { requests: if is_sliced { 1 } else { requests }, reply_bytes };
            let ran = engine.run_some(reads, quota, reply, *now_ms, read_random);
            requests -= ran.map_or(requests, |ran| ran.requests);
        }
        if step.may_stay {
            self.owed
                .insert(step.connection, (owed + self.reply.written() - start, spent(self.engine)));
        }
        requests
    }

    /// The reply bytes and nanoseconds of a client's earlier steps.
    #[cold]
    fn owed_to(&self, connection: Connection) -> (usize, u64) {
        self.owed.get(&connection).copied().unwrap_or_default()
    }

    /// Defers the last `count` reads of a step, or skips them if the client will be disconnected.
    #[cold]
    fn defer(&mut self, step: &Step, count: u32, reads: &mut Prefetched<'_>) {
        if step.may_stay {
            let mut undone = Undone::new(step.connection);
            undone.add_reads(Step { count, ..*step }, reads);
            self.undone.push(undone);
        } else {
            (0..count).for_each(|_| reads.skip_next());
        }
    }

    /// Defers a step if an earlier step of the same client was deferred. Returns whether it did.
    #[cold]
    fn defer_if_behind(
        &mut self,
        step: &Step,
        reads: &mut Prefetched<'_>,
        canned: &mut &[u8],
    ) -> bool {
        let undone = self.undone.iter_mut().find(|undone| undone.connection == step.connection);
        match (undone, step.source) {
            (Some(undone), Source::Reads) => undone.add_reads(*step, reads),
            (Some(undone), Source::Canned) => {
                step.take_canned(canned, &mut undone.canned);
                undone.steps.push(*step);
            }
            // The net role holds back such a client's writes.
            (_, Source::Entry | Source::Quiet) | (None, _) => return false,
        }
        true
    }

    #[cold]
    fn begin_client(&mut self, stream: Stream, step: &Step) {
        let client = Subscriber { stream, connection: step.connection.to_bits() };
        let sends = matches!(step.source, Source::Entry | Source::Reads);
        self.engine.begin_client(client, sends && step.tracks);
    }
}
