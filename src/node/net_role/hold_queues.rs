//! The clients that wait their turn, with one queue for each cause.
//!
//! A client is in at most one queue, so `maxclients` bounds them all.

use std::collections::VecDeque;

use crate::net::ring::Connection;

use super::clients::{Client, Hold};

/// Why a client is queued. A cause with deadlines names their clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// This role has too many uncommitted bytes.
    Backpressure,
    /// The next command is a write, and must wait for eviction.
    Eviction,
    /// There is no memory for the rest of its request.
    Credit,
    /// The same for a remote session.
    RemoteCredit,
    /// Too much memory is taken by requests that have been forwarded.
    Forwarding,
    /// There is no memory to merge the replies to the next command.
    Gathering,
    /// CLIENT PAUSE applies to the next command.
    Pause,
    /// The hash slot of the next command is changing owners. Monotonic milliseconds.
    SlotMoving,
    /// The next command is a write, and no leader takes proposals. Raft's request clock.
    NoLeader,
    /// The next command needs the engine, which is running a slow batch.
    SlowBatch,
    /// It has parsed a chunk of its backlog, and lets other clients run before the next.
    Yield,
    /// Its last commands have overrun its time slice. Nanoseconds.
    Overrun,
}

/// Each queue is ordered by deadline, and then by arrival.
#[derive(Default)]
pub(super) struct HoldQueues {
    queues: [VecDeque<(Connection, u64)>; Cause::Overrun as usize + 1],
    /// The queue that the client being resumed has just left.
    pub resuming: Option<Cause>,
}

impl HoldQueues {
    pub fn add(&mut self, client: &mut Client, cause: Cause) {
        self.add_until(client, cause, u64::MAX);
    }

    pub fn add_until(&mut self, client: &mut Client, cause: Cause, deadline: u64) {
        client.hold = Hold::Queued(cause);
        let queue = &mut self.queues[cause as usize];
        queue.insert(queue.partition_point(|it| it.1 <= deadline), (client.connection, deadline));
    }

    pub fn remove(&mut self, cause: Cause, connection: Connection) {
        let queue = &mut self.queues[cause as usize];
        queue.iter().position(|it| it.0 == connection).and_then(|at| queue.remove(at));
    }

    /// The clients in order, each with its deadline.
    #[inline]
    pub fn of(&self, cause: Cause) -> &VecDeque<(Connection, u64)> {
        &self.queues[cause as usize]
    }

    #[inline]
    pub fn has(&self, cause: Cause) -> bool {
        !self.of(cause).is_empty()
    }

    /// Whether the running client must queue behind others, who would starve under a steady load.
    #[inline]
    pub fn has_earlier(&self, cause: Cause) -> bool {
        self.has(cause) && self.resuming != Some(cause)
    }
}
