//! The execution of one pass: its commands run in the order of its steps, and each client gets the
//! replies to its own.
//!
//! Some reads may be left undone ([`Step::may_stay`]). They are, once their client is owed more
//! than it may leave unread. The net role gets them back ([`Undone`]), and sends them again when
//! the client has read.

use std::collections::HashMap;

use crate::engine::batch::Commands;
use crate::engine::keyspace::SessionId;
use crate::engine::prefetch::Prefetched;
use crate::engine::pubsub::Subscriber;
use crate::engine::random::Random;
use crate::engine::reply::Reply;
use crate::engine::script_log::ScriptDenial;
use crate::engine::timing::Notable;
use crate::engine::{Engine, Ran};
use crate::limits::CLIENT_OUTPUT_SOFT_BYTES;
use crate::net::ring::Connection;
use crate::node::memory::REPLY_BOUND;
use crate::node::runtime::mailbox::{Pending, Segment, Source, Step, Undone};
use crate::numbers::{Millis, Stream};

pub(super) struct Execution<'a> {
    pub engine: &'a mut Engine,
    pub reply: Reply,
    pub segments: Vec<Segment>,
    /// Seeded by the entry, so that all nodes draw the same numbers.
    pub random: Random,
    pub now_ms: Millis,
    /// Clients whose last command waits.
    pub waiters: &'a mut Vec<(SessionId, Connection)>,
    /// Commands that were slow or had large replies.
    pub notable: Vec<(Connection, Notable)>,
    /// Commands that scripts were denied.
    pub denials: Vec<(Connection, ScriptDenial)>,
    /// Of clients that have to read first.
    pub undone: Vec<Undone>,
    /// Bytes of the replies so far to reads that may be left undone, by client.
    pub owed: HashMap<Connection, usize>,
}

impl Execution<'_> {
    pub fn run(
        &mut self,
        pending: &Pending,
        entry: Option<Commands<'_>>,
        read_random: &mut Random,
    ) {
        let mut entry = entry.map(Prefetched::new);
        let mut reads = Prefetched::new(pending.reads.commands());
        let mut canned = &pending.canned[..];
        self.reply.set_bound(REPLY_BOUND);
        let bytes_max = pending.reply_bytes_max;
        let bytes_max = if bytes_max == 0 { usize::MAX } else { bytes_max };
        for step in &pending.steps {
            if !self.undone.is_empty() && self.leave_too(step, &mut reads, &mut canned) {
                continue;
            }
            let (start, written) = (self.reply.buffer.len(), self.reply.written());
            self.reply.protocol = step.protocol;
            self.reply.begin_client(bytes_max);
            let mut waits = false;
            if self.engine.tracking.is_active() {
                self.begin_client(pending.stream, step);
            }
            match step.source {
                Source::Canned => take_canned(&mut canned, step, &mut self.reply.buffer),
                Source::Reads => self.read(pending, step, &mut reads, read_random),
                Source::Entry | Source::Quiet => {
                    let commands =
                        entry.as_mut().expect("invariant: a pass with writes is an entry");
                    let Self { engine, reply, now_ms, random, .. } = self;
                    for _ in 0..step.count {
                        let ran = engine.run_ahead(commands, reply, *now_ms, random);
                        // A waiting command is the last of its client, which is not read from
                        // meanwhile.
                        if let Some(Ran::Waits(session)) = ran {
                            self.waiters.push((session, step.connection));
                            waits = true;
                        }
                    }
                    if step.source == Source::Quiet {
                        reply.truncate(start);
                    }
                }
            }
            if self.engine.has_notable() {
                let noted = self.engine.take_notable().into_iter();
                // Commands of the node itself belong to no client, so no log shows them.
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
            push_segment(&mut self.segments, step, self.reply.buffer.len() - start, cut, waits);
        }
        self.engine.end_timing();
        if self.engine.tracking.is_active() {
            self.engine.end_client();
        }
        self.retract_undone();
    }

    /// Runs the reads of a step, up to the bytes of replies that its client may be owed.
    fn read(
        &mut self,
        pending: &Pending,
        step: &Step,
        reads: &mut Prefetched<'_>,
        read_random: &mut Random,
    ) {
        let start = self.reply.written();
        let (owed, bytes_max) = match (step.may_stay, pending.reply_bytes_max) {
            (true, _) => (self.owed_to(step.connection), CLIENT_OUTPUT_SOFT_BYTES),
            (false, 0) => (0, usize::MAX),
            (false, max) => (0, max),
        };
        for done in 0..step.count {
            if owed + self.reply.written() - start > bytes_max {
                return self.stop(step, step.count - done, reads);
            }
            let Self { engine, reply, now_ms, .. } = self;
            engine.run_ahead(reads, reply, *now_ms, read_random);
        }
        if step.may_stay {
            *self.owed.entry(step.connection).or_default() += self.reply.written() - start;
        }
    }

    /// Bytes of replies that earlier steps have for a client.
    #[cold]
    fn owed_to(&self, connection: Connection) -> usize {
        self.owed.get(&connection).copied().unwrap_or_default()
    }

    /// Leaves the last `count` reads of a step. A client that is closed for its replies needs none.
    #[cold]
    fn stop(&mut self, step: &Step, count: u32, reads: &mut Prefetched<'_>) {
        if step.may_stay {
            let mut undone = Undone::new(step.connection);
            undone.add_reads(Step { count, ..*step }, reads);
            self.undone.push(undone);
        } else {
            (0..count).for_each(|_| reads.skip_next());
        }
    }

    /// Leaves a step undone if an earlier one of the same client is. Returns whether it did.
    #[cold]
    fn leave_too(&mut self, step: &Step, reads: &mut Prefetched<'_>, canned: &mut &[u8]) -> bool {
        let undone = self.undone.iter_mut().find(|undone| undone.connection == step.connection);
        match (undone, step.source) {
            (Some(undone), Source::Reads) => undone.add_reads(*step, reads),
            (Some(undone), Source::Canned) => {
                take_canned(canned, step, &mut undone.canned);
                undone.steps.push(*step);
            }
            // The net role holds the writes of such a client back.
            (_, Source::Entry | Source::Quiet) | (None, _) => return false,
        }
        true
    }

    /// The step at which a client was stopped has some of its replies, and is not answered yet.
    fn retract_undone(&mut self) {
        for undone in &self.undone {
            let of_client = |segment: &&mut Segment| segment.connection == undone.connection;
            let last = self.segments.iter_mut().rev().find(of_client);
            last.expect("invariant: the replies before it are there").steps -= 1;
        }
    }

    #[cold]
    fn begin_client(&mut self, stream: Stream, step: &Step) {
        let client = Subscriber { stream, connection: step.connection.to_bits() };
        let sends = matches!(step.source, Source::Entry | Source::Reads);
        self.engine.begin_client(client, sends && step.tracks);
    }
}

pub(super) fn take_canned(canned: &mut &[u8], step: &Step, reply: &mut Vec<u8>) {
    let (taken, rest) = canned.split_at(step.count as usize);
    reply.extend_from_slice(taken);
    *canned = rest;
}

pub(super) fn push_segment(
    segments: &mut Vec<Segment>,
    step: &Step,
    len: usize,
    cut: bool,
    waits: bool,
) {
    let (connection, steps) = (step.connection, u32::from(!waits));
    match segments.last_mut() {
        Some(last) if last.connection == connection => {
            last.steps += steps;
            last.len += len;
            last.cut |= cut;
            last.waits |= waits;
        }
        _ => segments.push(Segment { connection, steps, len, cut, waits }),
    }
}
