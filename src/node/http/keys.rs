//! `/keys`: the hottest and the biggest keys.
//!
//! A task paces the search, and the apply role runs one step each time that it is asked. Only
//! requests keep the search going, so it costs nothing while no page is open.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, Notify};

use super::source::Source;
use crate::engine::keyspace::top_keys::{KeySearch, Ranking, TopKey};
use crate::node::overview::Json;
use crate::node::tasks::{self, Queue};

/// The pause after each step. The search covers nearly a million keys per second, and takes a few
/// percent of the apply role's time.
const STEP_PAUSE: Duration = Duration::from_millis(2);

/// The search is suspended this long after the last request.
const INTEREST: Duration = Duration::from_secs(3);

/// A result is reused for this long before the next search starts.
const RESULT_FRESH: Duration = Duration::from_secs(5);

/// After this long without a request, the result and any suspended search are out of date.
const IDLE_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct TopKeys {
    state: Mutex<State>,
    requested: Notify,
}

#[derive(Default)]
struct State {
    requested_at: Option<Instant>,
    /// The last complete search, and when it ended.
    result: Option<(KeySearch, Instant)>,
}

impl TopKeys {
    /// Starts the task that runs the searches. Precondition: called by a task.
    pub fn start(source: Source) -> Arc<Self> {
        let keys = Arc::new(Self::default());
        tasks::spawn(Queue::Bulk, Arc::clone(&keys).run(source));
        keys
    }

    /// The last complete result, or else what the first search has found so far.
    pub async fn request(&self, source: &Source) -> Json {
        let mut state = self.state.lock().await;
        let mut current = source.sampling().keys.last();
        if state.requested_at.replace(Instant::now()).is_some_and(|at| at.elapsed() > IDLE_MAX) {
            (state.result, *current) = (None, KeySearch::default());
        }
        self.requested.notify_one();
        let (search, age_ms) = match &state.result {
            Some((search, at)) => (search, Some(at.elapsed().as_millis() as u64)),
            None => (&*current, None),
        };
        let list = |ranking: &Ranking| Json::array(ranking.keys().map(json));
        Json::object([
            ("age_ms", age_ms.into()),
            ("hottest", list(&search.hottest)),
            ("biggest", list(&search.biggest)),
        ])
    }

    async fn run(self: Arc<Self>, source: Source) {
        loop {
            self.requested.notified().await;
            while self.is_wanted().await {
                source.step_key_search().await;
                let mut state = self.state.lock().await;
                take_if_complete(&source, &mut state);
                drop(state);
                tasks::sleep(STEP_PAUSE).await;
            }
        }
    }

    async fn is_wanted(&self) -> bool {
        let state = self.state.lock().await;
        state.requested_at.is_some_and(|at| at.elapsed() < INTEREST)
            && state.result.as_ref().is_none_or(|(_, at)| at.elapsed() > RESULT_FRESH)
    }
}

fn take_if_complete(source: &Source, state: &mut State) {
    let mut current = source.sampling().keys.last();
    if current.is_complete() {
        state.result = Some((std::mem::take(&mut *current), Instant::now()));
    }
}

fn json(key: &TopKey) -> Json {
    Json::object([
        ("database", u64::from(key.database).into()),
        ("name", key.name.as_str().into()),
        ("type", key.type_name.into()),
        ("bytes", key.bytes.into()),
        ("counter", key.counter.into()),
    ])
}
