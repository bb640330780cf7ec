//! Runs the search for the biggest keys, the hottest keys and the key prefixes.
//!
//! A task paces the search, and the apply role runs one step each time that it is asked. Only
//! requests keep the search going, so it costs nothing while nobody looks. The prefixes are found
//! afterwards, on another thread.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use super::lock;
use super::prefixes::PrefixTable;
use super::sampling::Slot;
use crate::engine::base::pools::Pool;
use crate::engine::keyspace::Keyspace;
use crate::engine::keyspace::top_keys::{KeySearch, Ranking};
use crate::engine::types::string::compression::TRAINING_BYTES;
use crate::net::ring::Doorbell;
use crate::node::host::tasks::{self, Queue};
use crate::node::memory::{Charge, Ledger};

/// The pause after each step. The search covers nearly a million keys per second, and takes a few
/// percent of the apply role's time.
const STEP_PAUSE: Duration = Duration::from_millis(2);

/// The search is suspended this long after the last request.
const INTEREST: Duration = Duration::from_secs(3);

/// A result is reused for this long before the next search starts.
pub(crate) const RESULT_FRESH: Duration = Duration::from_secs(5);

/// After this long without a request, the result and any suspended search are discarded.
const IDLE_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct KeySearcher {
    current: Slot<KeySearch>,
    state: Mutex<State>,
    requested: Notify,
    node: OnceLock<Node>,
}

struct Node {
    /// Used to wake the core that runs the apply role.
    doorbells: Vec<Doorbell>,
    ledger: Arc<Ledger>,
}

#[derive(Default)]
struct State {
    /// `None` while there is no task.
    requested_at: Option<Instant>,
    result: Option<Arc<Findings>>,
}

/// The result of a complete search.
pub(crate) struct Findings {
    pub(crate) hottest: Ranking,
    pub(crate) biggest: Ranking,
    pub(crate) prefixes: PrefixTable,
    ended_at: Instant,
}

impl Findings {
    pub(crate) fn age_ms(&self) -> u64 {
        self.ended_at.elapsed().as_millis() as u64
    }
}

impl KeySearcher {
    /// No search starts before this is called.
    pub(crate) fn attach(&self, doorbells: Vec<Doorbell>, ledger: Arc<Ledger>) {
        self.node.get_or_init(|| Node { doorbells, ledger });
    }

    /// Runs a step, if one is due. Precondition: called by the apply role.
    #[inline]
    pub(crate) fn offer(&self, keyspace: &Keyspace) {
        self.current.offer(|search| search.step(keyspace));
    }

    /// Starts or prolongs the search, and returns the last result. It waits for no role.
    pub(crate) fn request(self: &Arc<Self>) -> Option<Arc<Findings>> {
        let mut state = lock(&self.state);
        if self.node.get().is_some() && state.requested_at.replace(Instant::now()).is_none() {
            let searcher = Arc::clone(self);
            if let Err(error) = tasks::submit(Queue::Bulk, async move || searcher.run().await) {
                log::debug!("cannot start the key search; the next request retries: {error}");
                state.requested_at = None;
            }
        }
        self.requested.notify_one();
        state.result.clone()
    }

    /// The hottest and the biggest keys that the running search has found so far.
    pub(crate) fn found_so_far(&self) -> [Ranking; 2] {
        let current = self.current.last();
        [current.hottest.clone(), current.biggest.clone()]
    }

    async fn run(&self) {
        let node = self.node.get().expect("invariant: the task starts after `attach`");
        let mut charge = node.ledger.charge(Pool::Scratch);
        loop {
            while self.is_wanted() {
                self.step(node, &mut charge).await;
                tasks::sleep(STEP_PAUSE).await;
            }
            if tasks::timeout(IDLE_MAX, self.requested.notified()).await.is_none() {
                *self.current.last() = KeySearch::default();
                *lock(&self.state) = State::default();
                return;
            }
        }
    }

    fn is_wanted(&self) -> bool {
        let state = lock(&self.state);
        state.requested_at.is_some_and(|at| at.elapsed() < INTEREST)
            && state.result.as_ref().is_none_or(|it| it.ended_at.elapsed() > RESULT_FRESH)
    }

    async fn step(&self, node: &Node, charge: &mut Charge) {
        let filled = self.current.ask();
        node.doorbells.iter().for_each(Doorbell::ring);
        filled.await;
        charge.set(self.current.last().sample.bytes());
        if !self.current.last().is_complete() {
            return;
        }
        let sample = std::mem::take(&mut self.current.last().sample);
        // A node that is short of memory does without the estimate of compression.
        let has_memory = node.ledger.can_spare(TRAINING_BYTES);
        charge.set(sample.bytes() + if has_memory { TRAINING_BYTES } else { 0 });
        let prefixes =
            tasks::unblock("prefixes", move || PrefixTable::of(&sample, has_memory)).await;
        let KeySearch { hottest, biggest, .. } = std::mem::take(&mut *self.current.last());
        charge.set(0);
        match prefixes {
            Ok(prefixes) => {
                let findings = Findings { hottest, biggest, prefixes, ended_at: Instant::now() };
                lock(&self.state).result = Some(Arc::new(findings));
            }
            Err(error) => {
                log::warn!("cannot start a thread to find the key prefixes; retrying: {error}");
                tasks::sleep(RESULT_FRESH).await;
            }
        }
    }
}
