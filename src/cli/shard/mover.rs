//! Runs a plan: queues migrations at their sources, follows them, and retries those that fail.
//!
//! A shard sends one migration at a time and receives one at a time, so moves run in parallel if
//! they share neither end. A move starts as a single migration, because each one scans all keys of
//! its source. Only a cache gets pieces, which it can evict for. A failure halves the size of the
//! next migration, and a success doubles it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::plan::Move;
use super::sizes::Plan;
use crate::cli::job::console::{Console, Wait};
use crate::cli::job::links::Links;
use crate::cli::job::{Error, Result, count, random_id};
use crate::shard::{JobId, Outcome, Progress, Request, Shard, SlotSet};

/// The run stops after this many consecutive failures of one move.
const FAILURES_MAX: u32 = 8;

/// The pause after a move's first failure. It doubles with each further one, up to the maximum.
const BACKOFF: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(8);

/// Part of the reason of a failure that a retry will not fix.
pub(crate) const LACKS_MEMORY: &str = "the target shard lacks the memory";

/// Part of the refusal of a shard that is importing, which only the operator can end.
const IS_IMPORTING: &str = "while this shard imports data";

type States = BTreeMap<String, Shard>;

struct Task {
    /// Its slots are those that have not been moved yet.
    rest: Move,
    job: Option<Job>,
    /// The most slots in the next migration.
    piece: usize,
    failures: u32,
    not_before: Instant,
}

struct Job {
    id: JobId,
    slots: SlotSet,
    started: Instant,
    /// Why the request to queue it failed. If its reply was lost, it may be running all the same.
    error: Option<String>,
}

struct Mover<'a, 'b> {
    console: &'a Console<'a>,
    links: &'a mut Links<'b>,
    tasks: Vec<Task>,
    plan: &'a Plan,
    /// The number of slots in the plan.
    total: usize,
    /// The Raft cluster of each shard when it was first read.
    clusters: BTreeMap<String, u128>,
}

pub(crate) fn run(console: &Console<'_>, links: &mut Links<'_>, plan: &Plan) -> Result {
    let total = plan.slot_count();
    let tasks = plan.moves.iter().cloned().map(Task::new).collect();
    let mut mover = Mover { console, links, tasks, plan, total, clusters: BTreeMap::new() };
    let outcome = mover.run();
    console.end_progress();
    if outcome.is_err() {
        mover.describe_stop();
    }
    outcome
}

pub(crate) fn describe_progress(console: &Console<'_>, moved: usize, total: usize) {
    console.say(format!("Stopped after {moved} of {total} slots. Each slot has one owner."));
}

impl Mover<'_, '_> {
    fn run(&mut self) -> Result {
        let mut wait = Wait::default();
        loop {
            let step = self.step();
            self.console.tolerate(&mut wait, step)?;
            if self.tasks.is_empty() {
                return Ok(());
            }
            self.console.pause()?;
        }
    }

    fn step(&mut self) -> Result {
        let states = self.read_states()?;
        for task in &mut self.tasks {
            task.follow(&states[&task.rest.source], self.console)?;
        }
        self.tasks.retain(|task| !task.rest.slots.is_empty());
        self.show_progress(&states);
        for Task { rest: Move { source, target, .. }, .. } in &self.tasks {
            if !states[source].is_reachable(target) {
                return Err(Error::Pending(format!(
                    "shard '{source}' cannot reach shard '{target}'"
                )));
            }
        }
        for at in 0..self.tasks.len() {
            if self.may_start(&self.tasks[at], &states) {
                self.console.check_signals()?;
                self.tasks[at].start(self.links, self.plan)?;
            }
        }
        Ok(())
    }

    fn read_states(&mut self) -> Result<States> {
        let mut states = States::new();
        for name in self.tasks.iter().flat_map(|task| [&task.rest.source, &task.rest.target]) {
            if states.contains_key(name) {
                continue;
            }
            let state = self.links.state(name)?;
            let cluster = state.view().own().incarnation.cluster;
            if *self.clusters.entry(name.clone()).or_insert(cluster) != cluster {
                return Err(Error::Failed(format!(
                    "shard '{name}' was restarted or recovered, and may have lost data; check it \
                     before you run the command again"
                )));
            }
            states.insert(name.clone(), state);
        }
        Ok(states)
    }

    fn may_start(&self, task: &Task, states: &States) -> bool {
        let Move { source, target, .. } = &task.rest;
        let mut running = self.tasks.iter().filter(|it| it.job.is_some()).map(|it| &it.rest);
        running.all(|it| it.source != *source && it.target != *target)
            && task.not_before <= Instant::now()
            && states[source].outgoing().is_empty()
    }

    fn moved(&self) -> usize {
        self.total - self.tasks.iter().map(|task| task.rest.slots.len()).sum::<usize>()
    }

    /// A running migration counts in proportion to the keys that its target has received.
    fn show_progress(&self, states: &States) {
        let copied = self.tasks.iter().filter_map(|task| {
            let job = task.job.as_ref()?;
            let Progress { keys, keys_total, .. } =
                states[&task.rest.source].status(job.id)?.progress;
            keys.min(keys_total).saturating_mul(job.slots.len() as u64).checked_div(keys_total)
        });
        let running = self.tasks.iter().filter(|task| task.job.is_some()).count();
        let (moved, total) = (self.moved(), self.total);
        let text =
            format!("{moved} of {total} slots moved, {} running", count(running, "migration"));
        self.console.show_progress(moved as u64 + copied.sum::<u64>(), total as u64, &text);
    }

    fn describe_stop(&self) {
        describe_progress(self.console, self.moved(), self.total);
        for Task { rest: Move { source, target, .. }, job, .. } in &self.tasks {
            if let (Some(_), Some(address)) = (job, self.links.address(source)) {
                self.console.say(format!(
                    "The migration from shard '{source}' to shard '{target}' goes on by itself. To \
                     cancel it:\n  {} CLUSTER CANCELSLOTMIGRATIONS",
                    self.links.call(&address)
                ));
            }
        }
    }
}

impl Task {
    fn new(rest: Move) -> Self {
        Self { piece: rest.slots.len(), rest, job: None, failures: 0, not_before: Instant::now() }
    }

    fn start(&mut self, links: &mut Links<'_>, plan: &Plan) -> Result {
        let (id, target) = (random_id()?, self.rest.target.clone());
        let slots: SlotSet =
            self.rest.slots.iter().take(self.piece.min(plan.piece(&self.rest))).collect();
        let request = Request::Migrate { id, target, slots: slots.clone() };
        let error = links.apply(&self.rest.source, &request).err().map(|it| it.to_string());
        self.job = Some(Job { id, slots, started: Instant::now(), error });
        Ok(())
    }

    /// Updates the task from the state of its source.
    fn follow(&mut self, state: &Shard, console: &Console<'_>) -> Result {
        let Move { source, target, slots } = &mut self.rest;
        if state.outgoing().iter().any(|job| job.slots.overlaps(slots)) {
            return Ok(());
        }
        // The slot map also covers a request that took effect after its reply had timed out.
        let rest = slots.intersection(&state.view().map.slots_of(source));
        let moved = std::mem::replace(slots, rest).len() - slots.len();
        let Some(job) = self.job.take() else { return Ok(()) };
        let route = format!("from shard '{source}' to shard '{target}'");
        let why = match state.history().iter().find(|it| it.id == job.id).map(|it| &it.outcome) {
            Some(Outcome::Cancelled) => {
                return Err(Error::Failed(format!("the migration {route} was cancelled")));
            }
            Some(Outcome::Failed(why)) => why.clone(),
            _ if moved == 0 => job.error.unwrap_or_else(|| "its outcome is unknown".to_owned()),
            _ => {
                let seconds = job.started.elapsed().as_secs_f64();
                console.say(format!("Moved {} {route} in {seconds:.1}s.", count(moved, "slot")));
                (self.piece, self.failures) = (self.piece.max(job.slots.len() * 2), 0);
                return Ok(());
            }
        };
        self.failures += 1;
        if why.contains(IS_IMPORTING) {
            return Err(Error::Failed(format!("cannot move slots {route}: {why}")));
        }
        if why.contains(LACKS_MEMORY) {
            return Err(Error::Failed(format!(
                "cannot move slots {route}: {why}. Give that shard more memory, or add another \
                 one; then run the command again"
            )));
        }
        // A migration that fails after its handover has lost its target.
        if self.failures == FAILURES_MAX || moved > 0 {
            let attempts = count(self.failures, "attempt");
            return Err(Error::Failed(format!("cannot move slots {route} ({attempts}): {why}")));
        }
        console.say(format!("Retrying: the migration {route} failed: {why}"));
        self.piece = job.slots.len().div_ceil(2);
        self.not_before = Instant::now() + BACKOFF_MAX.min(BACKOFF * (1 << (self.failures - 1)));
        Ok(())
    }
}
