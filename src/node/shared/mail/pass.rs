//! A pass on its way through the roles: its commands, the decision on it, and its replies.

use crate::base::limits::REPLIES_KEPT_BYTES;
use crate::engine::base::reply::{Lent, Protocol, Reply};
use crate::engine::command::batch::Batch;
use crate::engine::command::prefetch::Prefetched;
use crate::engine::state::pubsub::{Change, Published};
use crate::engine::state::sessions::notes::Event;
use crate::net::ring::Connection;
use crate::node::shared::clients::client_pressure::Grant;
use crate::node::shared::mail::queued::Queued;
use crate::numbers::{Index, Stream, Ticket};
use crate::raft::{Committed, GivenUp, ReadReady};

/// The commands that one net role has parsed in one pass, in the order in which they must be
/// answered.
#[derive(Default)]
pub(crate) struct Pending {
    pub(crate) stream: Stream,
    pub(crate) ticket: Ticket,
    pub(crate) wants: Wants,
    /// Its clients have no commands in earlier passes, so it may be answered before those.
    pub(crate) is_independent: bool,
    /// The raft role knows nothing of its reads, because a lease probably covers them.
    pub(crate) tries_lease: bool,
    /// Runs of commands to be answered, in order.
    pub(crate) steps: Vec<Step>,
    /// The commands that only read, in the order of their steps.
    pub(crate) reads: Batch,
    /// Replies that the net role has already made, in the order of their steps.
    pub(crate) canned: Vec<u8>,
    /// Closed sessions that this pass reports to all nodes, in [`Source::Quiet`] steps.
    pub(crate) ended: Vec<Ended>,
    /// Undelivered elements that this pass puts back, in [`Source::Quiet`] steps.
    pub(crate) returned: Vec<Undelivered>,
    /// Its events of remote sessions that are logged again if it is aborted.
    pub(crate) session_events: Vec<Event>,
    /// Subscription changes that take effect at its turn, even if it is aborted.
    pub(crate) subscriptions: Vec<Change>,
    /// Some of its commands may be slow, so the apply role fills `client_nanos`.
    pub(crate) may_be_slow: bool,
    /// A node that has forwarded some of its scripts wants their MONITOR lines.
    pub(crate) is_monitored: bool,
    /// The engine time that the steps have taken.
    pub(crate) client_nanos: Vec<(Connection, u64)>,
    /// It only stands in for its pass, more of whose replies follow.
    pub(crate) is_partial: bool,
    /// Counts large replies until the net role has them.
    pub(crate) undelivered: Option<Queued<()>>,
    /// `None` until memory has been too tight to do without it.
    pub(crate) parking: Option<Box<Parking>>,
    /// The pass proposes keys to evict.
    pub(crate) evicts: bool,
    /// The pass has a RAFT.COMPRESS of this node.
    pub(crate) compresses: bool,
    /// The pass proposes imported commands.
    pub(crate) imports: bool,
    /// The pass proposes subscription reports or messages to other nodes.
    pub(crate) has_client_news: bool,
    /// Push messages of some of its clients wait for its replies.
    pub(crate) defers_pushes: bool,
    /// Bytes of the batch, as counted against `uncommitted-bytes-max`.
    pub(crate) bytes: usize,
    /// The part of `bytes` that is writes, other than evictions.
    pub(crate) write_bytes: usize,
    /// What the net role has reserved for the replies to its writes.
    pub(crate) expected_reply_bytes: usize,
    /// The most reply bytes that one client can get from this pass; 0 for no limit. It is the hard
    /// output buffer limit, beyond which the client is disconnected anyway.
    pub(crate) reply_bytes_max: usize,
    /// When the pass was submitted, in nanoseconds; 0 if its writes are not timed.
    pub(crate) submitted: u64,
    /// Reused buffers: the replies, and the segments that divide them among the clients.
    pub(crate) replied: Vec<u8>,
    pub(crate) segments: Vec<Segment>,
}

impl Pending {
    /// Extends the last step or starts a new one. Returns the number of steps started: 0 or 1.
    #[inline]
    pub(crate) fn add_step(
        &mut self,
        connection: Connection,
        protocol: Protocol,
        source: Source,
        count: u32,
        tracks: bool,
    ) -> u32 {
        if let Some(last) = self.steps.last_mut()
            && (last.connection, last.protocol, last.source) == (connection, protocol, source)
            && last.tracks == tracks
        {
            last.count += count;
            return 0;
        }
        let may_stay = false;
        self.steps.push(Step { connection, protocol, source, count, tracks, may_stay });
        1
    }

    /// Lets the apply role defer the reads of the last step ([`Step::may_stay`]).
    #[inline]
    pub(crate) fn allow_deferral(&mut self) {
        if let Some(last) = self.steps.last_mut() {
            last.may_stay = true;
        }
    }

    /// The size of its reads and canned replies.
    #[inline]
    pub(crate) fn own_bytes(&self) -> usize {
        self.reads.bytes() + self.canned.len()
    }

    /// Returns an empty reply that writes into the reused buffer.
    pub(crate) fn reply_room(&mut self) -> Reply {
        Reply::borrowing(std::mem::take(&mut self.replied))
    }

    /// Takes the reply buffers back for reuse, once they have been sent.
    pub(crate) fn keep_room(&mut self, mut bytes: Vec<u8>, mut segments: Vec<Segment>) {
        bytes.clear();
        segments.clear();
        self.segments = segments;
        if bytes.capacity() <= REPLIES_KEPT_BYTES {
            self.replied = bytes;
        }
    }

    /// Empties the vectors and keeps their capacity.
    pub(crate) fn recycle(&mut self) {
        self.steps.clear();
        self.reads.clear();
        self.canned.clear();
        self.ended.clear();
        self.returned.clear();
        self.session_events.clear();
        self.is_independent = false;
        self.expected_reply_bytes = 0;
        (self.may_be_slow, self.is_monitored) = (false, false);
        (self.evicts, self.compresses) = (false, false);
        self.imports = false;
        self.has_client_news = false;
        self.defers_pushes = false;
        if let Some(parking) = &mut self.parking {
            parking.sealed_steps.clear();
            parking.grants.clear();
        }
    }
}

/// What a pass needs for parking the reads whose replies do not fit.
#[derive(Default)]
pub(crate) struct Parking {
    /// The positions of steps whose client submits nothing more until they are answered, ascending.
    pub(crate) sealed_steps: Vec<usize>,
    pub(crate) grants: Vec<Queued<(Connection, Grant)>>,
    /// From the apply role: the clients whose [`Undone`] reads need this much memory.
    pub(crate) parked: Vec<(Connection, usize)>,
}

/// The condition under which a pass may run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Wants {
    /// Its entry is committed.
    #[default]
    Commit,
    /// A read lease covers it, or its read index is confirmed and applied.
    ReadIndex,
    /// All earlier passes of its net role have run.
    Turn,
}

/// `count` consecutive commands of one client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) connection: Connection,
    pub(crate) protocol: Protocol,
    pub(crate) source: Source,
    /// The number of commands, or the number of bytes for canned replies.
    pub(crate) count: u32,
    /// The client tracks the keys that these commands read.
    pub(crate) tracks: bool,
    /// These reads may be deferred ([`Undone`]), because the client's only later commands are reads
    /// in the same pass.
    pub(crate) may_stay: bool,
}

impl Step {
    /// Moves this step's canned replies from the front of `canned` to `reply`.
    pub(crate) fn take_canned(&self, canned: &mut &[u8], reply: &mut Vec<u8>) {
        let (taken, rest) = canned.split_at(self.count as usize);
        reply.extend_from_slice(taken);
        *canned = rest;
    }
}

/// Where the commands of a step are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// In the log entry.
    Entry,
    /// In [`Pending::reads`].
    Reads,
    /// The reply is ready.
    Canned,
    /// In the log entry, and no client gets a reply.
    Quiet,
}

/// A closed session. All nodes drop its watches and blocked commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ended {
    pub(crate) session: u64,
    /// Retry the report if its pass is aborted, because a leftover session would do harm.
    pub(crate) insists: bool,
    pub(crate) locks: HeldLocks,
}

/// What the end of a session does to its locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeldLocks {
    /// Nothing: the session holds no locks, or its connection stays open.
    Stay,
    /// The locks that are bound to the connection are released.
    End,
    /// Like `End`, and also releases the lock that the client requested last, since it never got
    /// the reply.
    EndUnanswered,
}

/// Elements that were popped for a blocked client that has disconnected. All nodes put them back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Undelivered {
    pub(crate) session: u64,
    /// The entry that unblocked the client.
    pub(crate) index: u64,
}

/// The decisions of consensus in one pass.
#[derive(Default)]
pub(crate) struct Run {
    pub(crate) committed: Vec<Committed>,
    pub(crate) reads: Vec<ReadReady>,
    pub(crate) given_up: Vec<GivenUp>,
    /// Clients that were unblocked by entries up to this index may be sent their elements.
    pub(crate) settled: Index,
}

impl Run {
    pub(crate) fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.reads.is_empty() && self.given_up.is_empty()
    }
}

/// The replies to one [`Pending`], which comes back to have its buffers reused.
pub(crate) struct Replies {
    /// The pass was aborted, so its commands are not known to have run.
    pub(crate) given_up: bool,
    pub(crate) bytes: Vec<u8>,
    /// Large values that are spliced into `bytes` without copying.
    pub(crate) lent: Vec<Lent>,
    pub(crate) segments: Vec<Segment>,
    pub(crate) undone: Vec<Undone>,
    /// The messages that the pass has published to clients of its net role.
    pub(crate) published: Option<Box<Queued<Published>>>,
    pub(crate) pending: Pending,
}

/// A client's last commands in a pass, deferred because its unread replies have reached their
/// limit, its time slice is over, or the next reply does not fit.
pub(crate) struct Undone {
    pub(crate) connection: Connection,
    pub(crate) steps: Vec<Step>,
    /// As in [`Pending`].
    pub(crate) reads: Batch,
    pub(crate) canned: Vec<u8>,
}

impl Undone {
    pub(crate) fn new(connection: Connection) -> Self {
        Self { connection, steps: Vec::new(), reads: Batch::default(), canned: Vec::new() }
    }

    /// Adds the commands of a step, taking them from the front of `reads`.
    pub(crate) fn add_reads(&mut self, step: Step, reads: &mut Prefetched<'_>) {
        reads.move_next(step.count as usize, &mut self.reads);
        self.steps.push(step);
    }

    /// Bytes that it holds.
    pub(crate) fn bytes(&self) -> usize {
        self.reads.bytes() + self.canned.len()
    }
}

/// The part of [`Replies`] that belongs to one client: the next `len` bytes, with the values
/// spliced into them, which answer `steps` of its steps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Segment {
    pub(crate) connection: Connection,
    pub(crate) steps: u32,
    pub(crate) len: usize,
    /// The replies exceeded [`Pending::reply_bytes_max`] and are incomplete.
    pub(crate) cut: bool,
    /// The client is blocked on its last command, which has no reply yet and is not counted in
    /// `steps`.
    pub(crate) waits: bool,
    /// The number of commands that were chained behind that one, and have not run.
    pub(crate) skipped: u8,
    /// It has large replies that could not have been parked.
    pub(crate) is_forced: bool,
    /// Its writes may have removed what they return.
    pub(crate) has_popped: bool,
    /// Its writes may have caused output for subscribers or blocked clients.
    pub(crate) has_fed: bool,
}

impl Segment {
    /// Whether it affects the output that its client's next writes are expected to cause.
    #[inline]
    pub(crate) fn is_notable(&self) -> bool {
        self.is_forced || self.has_popped || self.has_fed
    }

    /// Adds the replies to a step. `waits` has the number of skipped commands if it has blocked.
    #[inline]
    pub(crate) fn push(
        segments: &mut Vec<Self>,
        step: &Step,
        len: usize,
        cut: bool,
        waits: Option<u8>,
    ) {
        let (waits, skipped) = (waits.is_some(), waits.unwrap_or(0));
        let (connection, steps) = (step.connection, u32::from(!waits));
        match segments.last_mut() {
            Some(last) if last.connection == connection => {
                last.steps += steps;
                last.len += len;
                last.cut |= cut;
                last.waits |= waits;
                last.skipped |= skipped;
            }
            _ => segments.push(Self {
                connection,
                steps,
                len,
                cut,
                waits,
                skipped,
                is_forced: false,
                has_popped: false,
                has_fed: false,
            }),
        }
    }
}
