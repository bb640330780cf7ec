//! The clients of one member, with their outstanding requests.

use std::collections::BTreeMap;

use mayfly::raft::ReadReady;
use mayfly::raft::types::{Index, Stream, Ticket};

use crate::cluster::{Cluster, Process};
use crate::consensus::Consensus;
use crate::machine::Machine;
use crate::oracle::Op;

/// The most batches, and the most reads, that one member's clients have outstanding.
const OUTSTANDING_MAX: usize = 24;
/// Proposal queues per member.
const STREAMS: u64 = 2;

struct PendingBatch {
    number: u64,
    /// The highest index that was acknowledged to any client before this request was submitted.
    floor: Index,
}

pub struct PendingRead {
    pub ops: Vec<Op>,
    pub floor: Index,
}

#[derive(Default)]
pub struct Clients {
    last_ticket: u64,
    batches: BTreeMap<(Stream, Ticket), PendingBatch>,
    reads: BTreeMap<(Stream, Ticket), PendingRead>,
    /// Reads that have yet to be tried under a lease.
    pub arrived: Vec<PendingRead>,
    /// Reads that may run once their index is applied.
    ready: Vec<(ReadReady, PendingRead)>,
}

impl Clients {
    pub fn wait(&self) -> bool {
        !self.batches.is_empty() || self.read_count() > 0
    }

    fn read_count(&self) -> usize {
        self.arrived.len() + self.reads.len() + self.ready.len()
    }

    /// Describes the outstanding requests for a failure message.
    pub fn describe(&self) -> String {
        let batches: Vec<u64> = self.batches.values().map(|batch| batch.number).collect();
        let ready: Vec<u64> = self.ready.iter().map(|(ready, _)| ready.index.0).collect();
        format!("batches {batches:?}, {} reads, ready at {ready:?}", self.reads.len())
    }

    fn next_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }

    /// Records a read that needs a read index.
    pub fn await_index(&mut self, stream: Stream, read: PendingRead) -> Ticket {
        let ticket = self.next_ticket();
        self.reads.insert((stream, ticket), read);
        ticket
    }

    /// Removes a completed batch. Returns its number and floor.
    pub fn end_batch(&mut self, stream: Stream, ticket: Ticket) -> (u64, Index) {
        let ended = self.batches.remove(&(stream, ticket));
        let PendingBatch { number, floor } = ended.expect("EveryCommandEnds: a batch ends once");
        (number, floor)
    }

    pub fn on_ready(&mut self, ready: &ReadReady) {
        let read = self.reads.remove(&(ready.stream, ready.ticket));
        let read = read.expect("EveryCommandEnds: a read is ready once");
        self.ready.push((*ready, read));
    }

    pub fn next_read(&mut self, applied: Index) -> Option<(ReadReady, PendingRead)> {
        let at = self.ready.iter().position(|(ready, _)| ready.index <= applied)?;
        Some(self.ready.remove(at))
    }

    /// Removes an aborted request. Returns the batch's number, or `None` for a read.
    pub fn abort(&mut self, stream: Stream, ticket: Ticket) -> Option<u64> {
        let key = (stream, ticket);
        if let Some(batch) = self.batches.remove(&key) {
            return Some(batch.number);
        }
        self.reads.remove(&key).expect("EveryCommandEnds: a ticket ends once");
        None
    }

    /// After a forced recovery, the effects of entries after `through` are lost, so no request is
    /// required to see them. Reads that wait for a later index run at `recovered`, the start of the
    /// new cluster.
    pub fn accept_loss(&mut self, through: Index, recovered: Index) {
        for (ready, read) in &mut self.ready {
            ready.index = ready.index.min(recovered);
            read.floor = read.floor.min(through);
        }
        let batches = self.batches.values_mut().map(|batch| &mut batch.floor);
        let reads = self.reads.values_mut().chain(&mut self.arrived).map(|read| &mut read.floor);
        batches.chain(reads).for_each(|floor| *floor = (*floor).min(through));
    }

    /// Called when the member dies. Returns the batches whose outcome is unknown.
    pub fn end_all(&mut self) -> Vec<u64> {
        self.arrived.clear();
        self.reads.clear();
        self.ready.clear();
        std::mem::take(&mut self.batches).into_values().map(|batch| batch.number).collect()
    }
}

impl<C: Consensus, M: Machine> Cluster<C, M> {
    /// Submits batches and reads from the clients of every member that is not paused.
    pub fn submit(&mut self) {
        for at in 0..self.alive.len() {
            let pid = self.alive[at];
            if self.processes[pid].paused_until_ms > self.now
                || !self.rng.once_in(self.clients_pause_ms)
            {
                continue;
            }
            for _ in 0..=self.rng.below(2) {
                if self.rng.once_in(3) {
                    self.submit_read(pid);
                } else {
                    self.submit_batch(pid);
                }
            }
        }
    }

    pub fn submit_read(&mut self, pid: usize) {
        let Process { clients, raft, lineage, .. } = &mut self.processes[pid];
        if clients.read_count() >= OUTSTANDING_MAX {
            return;
        }
        let floor = self.lineages[*lineage].oracle.acknowledged();
        let stream = self.rng.below(STREAMS) as Stream;
        let ops = (0..=self.rng.below(2)).map(|_| Op::read(&mut self.rng)).collect();
        let read = PendingRead { ops, floor };
        match self.features.leases {
            Some(_) => clients.arrived.push(read),
            None => raft.submit_read(stream, clients.await_index(stream, read)),
        }
    }

    pub fn submit_batch(&mut self, pid: usize) {
        if self.processes[pid].clients.batches.len() < OUTSTANDING_MAX {
            let stream = self.rng.below(STREAMS) as Stream;
            self.submit_batch_to(pid, stream);
        }
    }

    /// Submits a batch on every proposal queue of every member.
    pub fn submit_everywhere(&mut self) {
        for pid in self.alive.clone() {
            (0..STREAMS).for_each(|stream| self.submit_batch_to(pid, stream as Stream));
        }
    }

    fn submit_batch_to(&mut self, pid: usize, stream: Stream) {
        let Process { clients, raft, lineage, .. } = &mut self.processes[pid];
        let floor = self.lineages[*lineage].oracle.acknowledged();
        let ticket = clients.next_ticket();
        let number = self.batches.next_number();
        let mut ops = vec![Op::Mark(number)];
        for _ in 0..=self.rng.below(3) {
            ops.push(Op::write(&mut self.rng, number));
        }
        let payload = M::encode(&ops);
        self.batches.submit(ops, payload.checksum());
        clients.batches.insert((stream, ticket), PendingBatch { number, floor });
        raft.submit(stream, ticket, payload);
    }
}
