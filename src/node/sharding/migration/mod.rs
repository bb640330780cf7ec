//! Carries out slot migrations. Two tasks exist while the shard has jobs, and act while this node
//! leads: one sends the queued jobs in turn (`job`), and one discards a copy whose source has gone
//! silent.
//!
//! Only the leader that started a job has its snapshot, so a new leader aborts the job. Once it is
//! handed over, gossip finishes it.
//!
//! Slots that move during a final backup could end up in neither shard's file. A node that waits
//! for one therefore ends all jobs that can still be ended, whether or not it leads.
//!
//! The source's leader sends the keys from the snapshot iterator, and their changes as the effects
//! that Redis replicas get. It then has all net roles hold new commands, waits for their writes in
//! flight, and freezes the slots. The target seals its copy, and the source logs a claim for the
//! target with a higher epoch.

mod job;
mod scripts;
mod units;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, SeqCst};
use std::time::{Duration, Instant};

use super::link::{ShardLink, Target};
use crate::base::limits::MIGRATION_SILENCE_MS;
use crate::node::host::tasks::{self, Queue, timeout};
use crate::node::shared::Shared;
use crate::node::shared::mail::{Mailbox, ToApply};
use crate::node::shared::settings::SharedSettings;
use crate::shard::{JobId, Request, Shard, Stage};

/// How often a task checks whether this node leads, and retries a request.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Giving up on a slow log gains nothing, since the abort has to go through the same log.
const OWN_TIMEOUT: Duration = Duration::from_secs(60);

const LEADER_CHANGED: &str = "the leader of the source shard changed";

const STOPPING: &str = "a shard is stopping, and takes its final backup";

/// Starts the tasks when there is work for them.
pub(crate) struct Duties {
    node: Node,
    is_sending: Arc<AtomicBool>,
    is_watching: Arc<AtomicBool>,
}

#[derive(Clone)]
struct Node {
    shared: Arc<Shared>,
    settings: Arc<SharedSettings>,
    apply: Mailbox<ToApply>,
}

/// The work of one task.
trait Duty: 'static {
    const QUEUE: Queue;

    fn new(node: &Node) -> Self;

    fn is_needed(shard: &Shard) -> bool;

    /// Called on the leader after each change of the state, and at [`POLL_INTERVAL`].
    async fn step(&mut self, node: &Node, shard: &Shard);
}

impl Duties {
    /// `apply` must be usable from any task.
    pub(crate) fn new(
        shared: Arc<Shared>,
        settings: Arc<SharedSettings>,
        apply: Mailbox<ToApply>,
    ) -> Self {
        let (is_sending, is_watching) = Default::default();
        Self { node: Node { shared, settings, apply }, is_sending, is_watching }
    }

    /// Call after the state has been published.
    pub(crate) fn start_if_needed(&self) {
        self.node.start::<Source>(&self.is_sending);
        self.node.start::<Watchdog>(&self.is_watching);
    }
}

impl Node {
    fn link(&self, target: Target) -> ShardLink {
        ShardLink::new(&self.shared, &self.settings, target)
    }

    fn leads(&self) -> bool {
        self.shared.raft.leads.load(Acquire)
    }

    fn is_stopping(&self) -> bool {
        self.shared.clients.pause.refuses_writes()
    }

    fn shard_for<D: Duty>(&self) -> Option<Arc<Shard>> {
        self.shared.shards.own.get().filter(|shard| D::is_needed(shard))
    }

    fn start<D: Duty>(&self, is_running: &Arc<AtomicBool>) {
        if self.shard_for::<D>().is_none() || is_running.swap(true, SeqCst) {
            return;
        }
        let (node, flag) = (self.clone(), Arc::clone(is_running));
        let run = async move || {
            node.run::<D>().await;
            flag.store(false, SeqCst);
            // A job may have been added just now.
            node.start::<D>(&flag);
        };
        if let Err(error) = tasks::submit(D::QUEUE, run) {
            log::error!("cannot start a task for slot migrations: {error}");
            is_running.store(false, SeqCst);
        }
    }

    async fn run<D: Duty>(&self) {
        let (mut duty, sharding) = (None, &self.shared.shards.own);
        loop {
            let seen = sharding.changes();
            let Some(shard) = self.shard_for::<D>() else { return };
            match self.leads() || self.is_stopping() {
                true => duty.get_or_insert_with(|| D::new(self)).step(self, &shard).await,
                false => duty = None,
            }
            timeout(POLL_INTERVAL, sharding.changed(seen)).await;
        }
    }
}

struct Source {
    own: ShardLink,
    /// The last job that failed, and why.
    failure: Option<(JobId, String)>,
}

impl Duty for Source {
    const QUEUE: Queue = Queue::Bulk;

    fn new(node: &Node) -> Self {
        Self { own: node.link(Target::Own).with_timeout(OWN_TIMEOUT), failure: None }
    }

    fn is_needed(shard: &Shard) -> bool {
        shard.outgoing().iter().any(|job| job.stage != Stage::HandedOver)
    }

    async fn step(&mut self, node: &Node, shard: &Shard) {
        if node.is_stopping() {
            for job in shard.outgoing().iter().filter(|job| job.stage != Stage::HandedOver) {
                self.failure = Some((job.id, STOPPING.to_owned()));
                self.abort(job.id).await;
            }
            return;
        }
        if let Some(job) = shard.sending() {
            return self.abort(job.id).await;
        }
        let Some(job) = shard.outgoing().iter().find(|job| job.stage == Stage::Queued) else {
            return;
        };
        if let Err(reason) = job::run(node, &mut self.own, job).await {
            let (slots, target) = (&job.slots, &job.target);
            log::warn!("stopped migrating slots {slots} to shard {target}: {reason}");
            self.failure = Some((job.id, reason));
            self.abort(job.id).await;
        }
    }
}

impl Source {
    /// If this fails, the next step still finds the job and tries again.
    async fn abort(&mut self, id: JobId) {
        let known = self.failure.as_ref().filter(|(failed, _)| *failed == id);
        let reason = known.map_or(LEADER_CHANGED, |(_, reason)| reason).to_owned();
        let _ = self.own.apply(&Request::Abort { id, reason }).await;
    }
}

struct Watchdog {
    own: ShardLink,
    /// The job and its number of units, and since when they have not changed.
    seen: Option<((JobId, u64), Instant)>,
}

impl Duty for Watchdog {
    const QUEUE: Queue = Queue::Control;

    fn new(node: &Node) -> Self {
        Self { own: node.link(Target::Own), seen: None }
    }

    fn is_needed(shard: &Shard) -> bool {
        shard.incoming().is_some() && shard.view().sealed.is_none()
    }

    async fn step(&mut self, node: &Node, shard: &Shard) {
        let Some(job) = shard.incoming() else { return };
        self.seen.take_if(|(position, _)| *position != (job.id, job.units));
        let (_, since) = self.seen.get_or_insert(((job.id, job.units), Instant::now()));
        let reason = match since.elapsed() < Duration::from_millis(MIGRATION_SILENCE_MS) {
            _ if node.is_stopping() => STOPPING.to_owned(),
            true => return,
            false => {
                let seconds = MIGRATION_SILENCE_MS / 1000;
                format!("the source shard has sent nothing for {seconds} seconds")
            }
        };
        if self.own.apply(&Request::Discard { id: job.id, reason: reason.clone() }).await.is_ok() {
            log::warn!("discarded the copy of slots {} from {}: {reason}", job.slots, job.source);
        }
    }
}
