//! Reads under leases, with lease clocks that drift and processes that are suspended in mid-pass.
//!
//! A pass reads the lease clock, advances the leases, runs the reads that no unapplied entry
//! affects, and takes the output. A process can be suspended before each of these steps.

use std::mem;
use std::ops::ControlFlow;

use mayfly::raft::Lease;
use mayfly::raft::types::{EntryBody, Index, Millis};

use crate::cluster::{Cluster, Process};
use crate::consensus::Consensus;
use crate::machine::Machine;
use crate::network::Pid;
use crate::rng::Rng;

/// How the processes of a run keep time for leases.
#[derive(Clone, Copy, Debug)]
pub struct Leases {
    /// Half of the lease clocks run this much faster than the others.
    pub drift_percent: u64,
    pub counts_suspensions: bool,
    /// How often the clock is read if there is no other reason.
    pub tick_ms: Millis,
}

impl Leases {
    /// The worst clocks that the specification allows.
    pub const SOUND: Self = Self { drift_percent: 10, counts_suspensions: true, tick_ms: 1 };
}

#[derive(Clone, Copy, Debug, Default)]
pub struct LeaseClock {
    rate_percent: u64,
    /// Makes the clocks round differently, in hundredths of a millisecond.
    offset: u64,
    stopped_ms: Millis,
}

impl LeaseClock {
    pub fn new(leases: Option<Leases>, rng: &mut Rng) -> Self {
        let Some(leases) = leases else { return Self::default() };
        let rate_percent = 100 + leases.drift_percent * rng.below(2);
        Self { rate_percent, offset: rng.below(1_000_000), stopped_ms: 0 }
    }

    fn read(self, now: Millis) -> Millis {
        ((now - self.stopped_ms) * self.rate_percent + self.offset) / 100
    }
}

/// The next step of a pass. `committed` is what was committed when the clock was read.
#[derive(Clone, Copy, Debug)]
enum Step {
    ReadClock,
    Advance { clock_ms: Millis, committed: Index },
    RunReads { lease: Option<Lease>, committed: Index },
    TakeOutput,
}

#[derive(Clone, Copy, Debug)]
pub struct Suspension {
    since_ms: Millis,
    next: Step,
}

impl<C: Consensus, M: Machine> Cluster<C, M> {
    /// Runs or resumes the part of a pass that precedes its output. Breaks if the process is
    /// suspended.
    pub fn use_lease(&mut self, pid: Pid) -> ControlFlow<()> {
        let Some(leases) = self.features.leases else { return ControlFlow::Continue(()) };
        let process = &mut self.processes[pid];
        let is_due = self.now.is_multiple_of(leases.tick_ms)
            || process.raft.awaits_lease_clock()
            || !process.clients.arrived.is_empty();
        let mut next = match process.suspension.take() {
            Some(Suspension { since_ms, next }) => {
                // A suspended machine stops its monotonic clock, but a stopped process does not.
                process.clock.stopped_ms += (self.now - since_ms) * self.rng.below(2);
                if !leases.counts_suspensions {
                    process.lease_clock.stopped_ms += self.now - since_ms;
                }
                next
            }
            None if is_due => Step::ReadClock,
            None => return ControlFlow::Continue(()),
        };
        loop {
            if self.rng.once_in(self.faults.suspend) {
                self.suspend(pid, next);
                return ControlFlow::Break(());
            }
            let Process { raft, lease_clock, lineage, .. } = &mut self.processes[pid];
            let checker = &self.lineages[*lineage].checker;
            next = match next {
                Step::ReadClock => {
                    let clock_ms = lease_clock.read(self.now);
                    Step::Advance { clock_ms, committed: checker.handed_out() }
                }
                Step::Advance { clock_ms, committed } => {
                    let lease = raft.advance_leases(clock_ms);
                    if let Some(lease) = lease {
                        checker.on_lease(raft, lease.through, committed);
                    }
                    Step::RunReads { lease, committed }
                }
                Step::RunReads { lease, committed } => {
                    self.run_arrived_reads(pid, lease, committed);
                    Step::TakeOutput
                }
                Step::TakeOutput => return ControlFlow::Continue(()),
            };
        }
    }

    fn suspend(&mut self, pid: Pid, next: Step) {
        self.stats.suspensions += 1;
        let longest = [10, 80, 400][self.rng.below(3) as usize];
        let process = &mut self.processes[pid];
        process.paused_until_ms = self.now + 1 + self.rng.below(longest);
        process.suspension = Some(Suspension { since_ms: self.now, next });
    }

    /// Runs the reads that the lease allows on the applied state, and asks for a read index for the
    /// others. The replies must be those of the state at `committed`.
    fn run_arrived_reads(&mut self, pid: Pid, lease: Option<Lease>, committed: Index) {
        let Process { raft, machine, clients, watched, lineage, .. } = &mut self.processes[pid];
        for read in mem::take(&mut clients.arrived) {
            let conflicts = |index| match &raft.entry(Index(index)).expect("in the log").body {
                EntryBody::Batch { payload, .. } if !payload.is_empty() => {
                    self.batches.conflicts(M::number_of(payload), &read.ops)
                }
                _ => false,
            };
            let is_clear = |it: &Lease| !(watched.applied.0 + 1..=it.through.0).any(conflicts);
            let Some(lease) = lease.filter(is_clear) else {
                raft.submit_read(0, clients.await_index(0, read));
                continue;
            };
            let mut replies = Vec::new();
            machine.read(&read.ops, lease.at_ms, &mut replies);
            let oracle = &mut self.lineages[*lineage].oracle;
            oracle.on_read(&read.ops, committed, committed, read.floor, &replies);
            self.stats.answered_reads += 1;
            self.stats.lease_reads += 1;
        }
    }
}
