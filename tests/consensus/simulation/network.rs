//! The simulated network: events in flight, and links that are cut, slow or narrow.

use std::collections::{BTreeMap, BTreeSet};

use mayfly::raft::Answer;
use mayfly::raft::types::{Boot, Index, MemberId, Millis};

use crate::rng::Rng;

/// A process's index among all processes that have ever run.
pub type Pid = usize;

/// An event to be delivered to a process.
#[derive(Clone)]
pub enum Event<M, K> {
    /// A Raft message on a link of one cluster.
    Frame {
        from: Pid,
        /// The process that has relayed it, if any.
        relay: Option<Pid>,
        lineage: usize,
        message: M,
    },
    /// The connection of `at` to a member broke; the next event reports a new one.
    Unreachable {
        at: Pid,
        peer: MemberId,
    },
    Connected {
        at: Pid,
        peer: MemberId,
    },
    /// Chunk `sequence` of the snapshot up to `last_index`.
    Chunk {
        from: Pid,
        to: Pid,
        last_index: Index,
        sequence: usize,
        chunk: K,
    },
    /// `from` has read this many chunks.
    ChunkRead {
        from: Pid,
        to: Pid,
        last_index: Index,
        count: usize,
    },
    /// `from` refuses that snapshot, or the link is gone.
    SnapshotRefused {
        from: Pid,
        to: Pid,
        last_index: Index,
    },
    /// A discovery request from a process without a cluster. The next variant is the response.
    Ask {
        boot: Boot,
        round: u64,
        node_index: usize,
    },
    Told {
        boot: Boot,
        round: u64,
        node_index: usize,
        answer: Answer,
    },
}

struct Pipe {
    bytes_per_ms: u64,
    /// When its queue will be empty.
    idle_micros: u64,
}

pub struct Network<M, K> {
    events: BTreeMap<Millis, Vec<Event<M, K>>>,
    /// Directions that are cut.
    cut: BTreeSet<(Pid, Pid)>,
    /// Directions with an additional delay.
    slow: BTreeMap<(Pid, Pid), Millis>,
    /// Directions with a limited bandwidth.
    narrow: BTreeMap<(Pid, Pid), Pipe>,
    carried_bytes: BTreeMap<(Pid, Pid), u64>,
}

impl<M, K> Network<M, K> {
    pub fn new() -> Self {
        Self {
            events: BTreeMap::new(),
            cut: BTreeSet::new(),
            slow: BTreeMap::new(),
            narrow: BTreeMap::new(),
            carried_bytes: BTreeMap::new(),
        }
    }

    pub fn schedule(&mut self, at_ms: Millis, event: Event<M, K>) {
        self.events.entry(at_ms).or_default().push(event);
    }

    /// The events up to `now`, in order.
    pub fn take_due(&mut self, now: Millis) -> Option<Vec<Event<M, K>>> {
        let first = self.events.first_entry()?;
        (*first.key() <= now).then(|| first.remove())
    }

    pub fn is_cut(&self, from: Pid, to: Pid) -> bool {
        self.cut.contains(&(from, to))
    }

    pub fn cut(&mut self, from: Pid, to: Pid) {
        self.cut.insert((from, to));
    }

    /// Heals all links. Returns the directions that were cut.
    pub fn heal(&mut self) -> BTreeSet<(Pid, Pid)> {
        std::mem::take(&mut self.cut)
    }

    pub fn slow_down(&mut self, from: Pid, to: Pid, by_ms: Millis) {
        self.slow.insert((from, to), by_ms);
    }

    pub fn end_slowness(&mut self) {
        self.slow.clear();
        self.narrow.clear();
    }

    pub fn narrow(&mut self, from: Pid, to: Pid, bytes_per_ms: u64) {
        self.narrow.insert((from, to), Pipe { bytes_per_ms, idle_micros: 0 });
    }

    /// Sends `bytes`, and returns how much longer they take than on a healthy link.
    pub fn carry(&mut self, from: Pid, to: Pid, bytes: u64, now: Millis) -> Millis {
        let queued_ms = self.narrow.get_mut(&(from, to)).map_or(0, |pipe| {
            *self.carried_bytes.entry((from, to)).or_default() += bytes;
            pipe.idle_micros = pipe.idle_micros.max(now * 1000) + bytes * 1000 / pipe.bytes_per_ms;
            pipe.idle_micros / 1000 - now
        });
        queued_ms + self.slowness(from, to)
    }

    /// The bytes that a link has carried while it was narrow.
    pub fn carried_bytes(&self, from: Pid, to: Pid) -> u64 {
        self.carried_bytes.get(&(from, to)).copied().unwrap_or(0)
    }

    pub fn slowness(&self, from: Pid, to: Pid) -> Millis {
        self.slow.get(&(from, to)).copied().unwrap_or(0)
    }
}

/// Draws the latency of a message.
pub fn delay(rng: &mut Rng, delay_ms: Millis) -> Millis {
    let mut delay = 1 + rng.below(delay_ms);
    // A straggler arrives long after messages that were sent later.
    if delay_ms > 0 && rng.once_in(50) {
        delay += rng.below(10 * delay_ms);
    }
    delay
}
