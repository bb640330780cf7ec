//! Runs the commands of one pass in step order, and divides the replies among its clients.
//!
//! Output backpressure: once a client's replies exceed its soft output limit, its remaining reads
//! are deferred if they allow it ([`Step::may_stay`]). The net role gets them back ([`Undone`]) and
//! resubmits them when the client has caught up. The same happens when its time slice is over,
//! at an FCALL that turns out to need the log, and at a read that is
//! *parked* because the node has no memory for its reply.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;

use super::reclaim;
use super::reply_pacer::{READ_BOUND, REPLY_BOUND};
use crate::base::limits::{CLIENT_OUTPUT_SOFT_BYTES, CLIENT_SLICE_NANOS, SHORT_REPLY_BYTES};
use crate::base::random::Random;
use crate::engine::base::reply::{Reply, ReplyRoom};
use crate::engine::command::batch::Commands;
use crate::engine::command::prefetch::Prefetched;
use crate::engine::keyspace::SessionId;
use crate::engine::state::pubsub::Subscriber;
use crate::engine::state::script_log::ScriptDenial;
use crate::engine::state::timing::Notable;
use crate::engine::{Engine, Quota, Ran};
use crate::net::ring::Connection;
use crate::node::memory::rule::{FREE_BYTES, SMALL_REPLY_BYTES};
use crate::node::memory::{Ledger, gauge, unchecked_reply_bytes};
use crate::node::shared::Shared;
use crate::node::shared::clients::client_pressure::{Grant, SMALL_OUTPUT_BYTES};
use crate::node::shared::mail::{Pending, Replies, Segment, Source, Step, Undone};
use crate::numbers::{Millis, Stream};

/// No further step adds to a buffer of this size. A large reply therefore has most of its buffer to
/// itself, and does not keep the replies to other clients alive.
const PART_BUFFER_BYTES: usize = 512 << 10;

/// The bound on the replies that are in flight without a grant, while there is no room.
const UNGRANTED_BYTES_MAX: usize = 1 << 20;

pub(super) struct Execution<'a> {
    pub(crate) engine: &'a mut Engine,
    pub(crate) reply: Reply,
    pub(crate) segments: Vec<Segment>,
    /// Seeded by the entry, so that all nodes draw the same numbers.
    random: Random,
    now_ms: Millis,
    /// Clients whose last command has blocked, with that command.
    pub(crate) blocked: Vec<(SessionId, Connection, Option<Notable>)>,
    /// Commands that were slow or had large replies.
    pub(crate) notable: Vec<(Connection, Notable)>,
    /// Commands that scripts were denied.
    pub(crate) denials: Vec<(Connection, ScriptDenial)>,
    /// For MONITOR: the client of each script in the engine's log.
    pub(crate) script_clients: Vec<Connection>,
    pub(crate) client_nanos: Vec<(Connection, u64)>,
    /// Deferred reads.
    pub(crate) undone: Vec<Undone>,
    /// The clients whose deferred reads need this much memory.
    pub(crate) parked: Vec<(Connection, usize)>,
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
    pub(crate) fn all(pass: &'a Pending, writes: Option<Commands<'a>>) -> Self {
        let (writes, reads) = (writes.map(Prefetched::new), Prefetched::new(pass.reads.commands()));
        Self { begun: None, steps: pass.steps.iter(), writes, reads, canned: &pass.canned }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.begun.is_none() && self.steps.len() == 0
    }

    #[cold]
    pub(crate) fn can_all_be_parked(&self, pass: &Pending) -> bool {
        (0..self.steps.len() + usize::from(self.begun.is_some())).all(|later| may_park(pass, later))
    }
}

/// Whether the step that precedes the last `later` ones can run in another pass, because its client
/// has submitted nothing that would overtake it.
fn may_park(pass: &Pending, later: usize) -> bool {
    let at = pass.steps.len() - later - 1;
    let Step { connection, may_stay, .. } = pass.steps[at];
    let sealed = pass.parking.as_ref().map_or(&[][..], |it| &it.sealed_steps);
    let is_read = |it: &Step| it.connection == connection && it.source != Source::Entry;
    let last = sealed.get(sealed.partition_point(|it| *it < at));
    may_stay || last.is_some_and(|last| pass.steps[at..=*last].iter().all(is_read))
}

impl<'a> Execution<'a> {
    #[inline]
    pub(crate) fn new(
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
            script_clients: Vec::new(),
            undone: Vec::new(),
            parked: Vec::new(),
            owed: HashMap::new(),
            part_bytes: 0,
            client_nanos: std::mem::take(&mut pending.client_nanos),
        }
    }

    /// Sets the bounds of the next part. Returns the length of the buffer at which it ends.
    #[inline]
    fn begin_part(&mut self, ledger: &Ledger) -> usize {
        let unchecked_bytes = unchecked_reply_bytes();
        self.reply.set_bound_after(REPLY_BOUND, unchecked_bytes);
        // The buffer is copied as it grows, and again for the clients.
        let spare_bytes = ledger.pools().lend_below().saturating_sub(gauge::in_use()) / 4;
        self.part_bytes = (spare_bytes as usize).max(unchecked_bytes / 2);
        PART_BUFFER_BYTES
    }

    /// Runs commands until none is left or their replies should be sent. Returns the size of the
    /// large replies that could not have been parked.
    pub(crate) fn run_part(
        &mut self,
        pending: &Pending,
        Remaining { begun, steps, writes, reads, canned }: &mut Remaining<'_>,
        shared: &Shared,
        read_random: &mut Random,
    ) -> usize {
        let (buffer_bytes, pressure) = (self.begin_part(&shared.ledger), &shared.net.pressure);
        let output_bytes = pressure.output_bytes() + pressure.granted_bytes.load(Relaxed);
        let (free_bytes, mut forced_bytes) = (self.unparked_bytes(pending, output_bytes), 0);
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
            let (mut left, mut waits, deferred) = (0, None, self.undone.len());
            let (pops, feeds) = (self.engine.stats().pops, self.engine.stats().feeds);
            if self.engine.tracking.is_active() {
                self.begin_client(pending.stream, step);
            }
            match step.source {
                Source::Canned => step.take_canned(canned, &mut self.reply.buffer),
                Source::Reads => {
                    self.engine.keyspace.set_local_reads(true);
                    left = match written >= free_bytes && may_park(pending, steps.len()) {
                        true => self.read_or_park(pending, step, reads, read_random, shared),
                        false => self.read(pending, step, reads, read_random, None),
                    };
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
            self.collect_logs(step);
            let bytes = self.reply.written() - written;
            let cut =
                bytes > bytes_max || (self.reply.is_exhausted() && pending.reply_bytes_max > 0);
            Segment::push(&mut self.segments, step, self.reply.buffer.len() - start, cut, waits);
            let segment = self.segments.last_mut().expect("invariant: it was just added");
            segment.has_popped |= self.engine.stats().pops != pops;
            segment.has_fed |= self.engine.stats().feeds != feeds;
            if left > 0 || self.undone.len() > deferred {
                *begun = Some(Step { count: left, ..*step }).filter(|_| left > 0);
                // The step has some of its replies, but must not count as answered.
                segment.steps -= 1;
            }
            if bytes > SMALL_REPLY_BYTES {
                if !may_park(pending, steps.len()) {
                    (forced_bytes, segment.is_forced) = (forced_bytes + bytes, true);
                }
                if self.reply.buffer.len() > buffer_bytes {
                    break;
                }
            }
        }
        self.engine.end_timing();
        if self.engine.tracking.is_active() {
            self.engine.end_client();
        }
        forced_bytes
    }

    /// The size of the replies from which reads may be parked, given the output that is pending.
    #[inline]
    fn unparked_bytes(&self, pending: &Pending, output_bytes: usize) -> usize {
        // Any of these reads could otherwise pause the node for a defragmentation.
        let may_pause = pending.may_be_slow
            && pending.parking.is_some()
            && reclaim::has_unused(&self.engine.keyspace);
        if may_pause { 0 } else { SMALL_OUTPUT_BYTES.saturating_sub(output_bytes) }
    }

    /// Takes what a step has left for the slow log and the ACL log.
    #[inline(always)]
    fn collect_logs(&mut self, step: &Step) {
        if self.engine.has_notable() {
            let noted = self.engine.take_notable().into_iter();
            // The node's own commands have no client, so they are not logged.
            if step.source != Source::Quiet {
                self.notable.extend(noted.map(|notable| (step.connection, notable)));
            }
        }
        if self.engine.witness.has_news() {
            self.script_clients.resize(self.engine.witness.script_count(), step.connection);
            let denials = self.engine.witness.take_denials().into_iter();
            self.denials.extend(denials.map(|denial| (step.connection, denial)));
        }
    }

    /// The replies to the last part, without deferred reads or published messages.
    #[inline]
    pub(crate) fn take_replies(&mut self, mut pending: Pending) -> Box<Replies> {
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

    /// Runs the writes of a step. Returns how many are left for the next part and, if its client is
    /// now blocked, how many were skipped.
    fn write(&mut self, step: &Step, commands: &mut Prefetched<'_>) -> (u32, Option<u8>) {
        let Self { engine, reply, now_ms, random, blocked, part_bytes, .. } = self;
        let (mut left, mut waits) = (step.count, None);
        while left > 0
            && let Some(reply_bytes) = part_bytes.checked_sub(reply.written())
        {
            let quota = Quota { requests: left, reply_bytes };
            let Some(ran) = engine.run_some(commands, quota, reply, *now_ms, random) else {
                return (0, waits);
            };
            left -= ran.requests;
            // Only chained commands follow a blocking one, so this ends the client's last step.
            if let Ran::Waits(session) = ran.last {
                blocked.push((session, step.connection, engine.take_blocked_command()));
                waits = Some(ran.skipped as u8);
            }
        }
        (left, waits)
    }

    /// Like [`Self::read`], within the memory that unread replies leave.
    #[inline(never)]
    fn read_or_park(
        &mut self,
        pending: &Pending,
        step: &Step,
        reads: &mut Prefetched<'_>,
        read_random: &mut Random,
        shared: &Shared,
    ) -> u32 {
        let usage = shared.memory_usage(self.reply.buffer.len());
        let in_flight =
            self.reply.buffer.len() + shared.net.pressure.undelivered_bytes.load(Relaxed);
        let ungranted =
            if in_flight < UNGRANTED_BYTES_MAX { FREE_BYTES } else { SHORT_REPLY_BYTES };
        let pressure = &shared.net.pressure;
        let output_bytes = pressure.output_bytes() + pressure.granted_bytes.load(Relaxed);
        // Without other output, a read is parked only if the node really lacks the memory.
        let limit = match pending.reply_bytes_max {
            _ if self.reply.written() + output_bytes >= SMALL_OUTPUT_BYTES => usage.room(),
            0 => usize::MAX,
            bytes_max => bytes_max,
        };
        let (limit, may_borrow) = (limit.max(ungranted), usage.used <= usage.ceiling());
        let mut grants = pending.parking.iter().flat_map(|it| &it.grants).map(|it| it.content);
        // A grant is for the client's first replies.
        let is_own = |client| client == step.connection && !self.owed.contains_key(&client);
        let granted = match grants.find(|it| is_own(it.0)) {
            Some((_, Grant::Reserved(bytes))) => Some(bytes),
            Some((_, Grant::Final)) => None,
            None => Some(0),
        };
        let room =
            granted.map(|it| ReplyRoom { bytes: limit.max(2 * it), may_borrow, granted_bytes: it });
        let bound = self.reply.swap_bound(READ_BOUND);
        let left = self.read(pending, &Step { may_stay: true, ..*step }, reads, read_random, room);
        self.reply.swap_bound(bound);
        left
    }

    /// Runs the reads of a step until the client exceeds its output limit or its time slice, and
    /// parks those whose replies exceed `room`. Returns how many are left for the next part.
    #[inline(always)]
    fn read(
        &mut self,
        pending: &Pending,
        step: &Step,
        reads: &mut Prefetched<'_>,
        read_random: &mut Random,
        room: Option<ReplyRoom>,
    ) -> u32 {
        let (start, began) = (self.reply.written(), self.engine.timed_nanos());
        let ((owed, nanos), bytes_max) = match (step.may_stay, pending.reply_bytes_max) {
            (true, 0) => (self.owed_to(step.connection), CLIENT_OUTPUT_SOFT_BYTES),
            (true, max) => (self.owed_to(step.connection), max),
            (false, 0) => ((0, 0), usize::MAX),
            (false, max) => ((0, 0), max),
        };
        // The other half is for the reply that crosses this limit.
        let bytes_max = room.map_or(bytes_max, |room| bytes_max.min(room.bytes / 2));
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
            let ran = match room {
                Some(room) => engine.try_reads(reads, (quota, room), reply, *now_ms, read_random),
                None => Ok(engine.run_some(reads, quota, reply, *now_ms, read_random)),
            };
            match ran {
                Ok(ran) => requests -= ran.map_or(requests, |ran| ran.requests),
                Err(bytes) => {
                    // Otherwise the rule would count deleted data as free, and grant it at once.
                    if bytes > CLIENT_OUTPUT_SOFT_BYTES {
                        gauge::measure();
                    }
                    self.parked.push((step.connection, bytes));
                    self.defer(step, requests, reads);
                    return 0;
                }
            }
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
