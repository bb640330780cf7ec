//! Imports from Redis or Valkey with REPLICAOF: a thread on the leader follows the source like a
//! replica, and proposes the commands that it receives.
//!
//! The source's address and the replication position are replicated state
//! ([`crate::engine::state::import`]), and the position advances in the same entry as the data. The
//! next leader resumes from there, so nothing is applied twice:
//!
//! 1. The leader starts a session with a random id and waits until that is applied. From then on,
//!    proposals from earlier sessions are rejected.
//! 2. It asks the source to resume from the stored position (PSYNC). If the source cannot, its
//!    snapshot (`load`) replaces all keys and functions.
//! 3. The commands that follow are parsed (`stream`) and proposed in units (`propose`). A unit is a
//!    transaction that also advances the position. While
//!    [`crate::base::limits::IMPORT_WINDOW_BYTES`] are in flight, nothing more is read from the
//!    source.
//! 4. Only applied, and therefore committed, offsets are acknowledged. WAIT on the source thus
//!    waits for a majority of this cluster.
//!
//! A session ends when the connection or the leadership is lost, when a unit is aborted, or when
//! the source changes. The next one starts after an exponential backoff. If a write from the source
//! fails here, or has a result that Redis leaves undefined, the import stops permanently.
//!
//! The cluster's previous data is deleted when the first keys arrive. During an import, clients can
//! read, but cannot write unless `replica-read-only` is off. The source decides when keys expire:
//! an expired key is hidden but kept, because the source may have extended its TTL. Nothing is
//! evicted, and neither `maxmemory` nor the TTL limits apply to imported data.
//!
//! A shard follows every primary that has some of its slots (`supervisor`, `topology`), and skips
//! the keys of other slots. `failover` finds a standalone source's successor under Sentinel.
//!
//! `--load` imports a file the same way, before the node serves clients or admits members.

mod failover;
mod file;
mod json_module;
mod link;
mod load;
mod placement;
pub(crate) mod preflight;
pub(crate) mod probe;
mod propose;
mod rewrite;
pub(crate) mod sample;
mod session;
mod state;
mod stream;
mod supervisor;
pub(crate) mod topology;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use self::session::SessionError;
use crate::engine::state::import::Import;
use crate::node::shared::Shared;
use crate::node::shared::settings::SharedSettings;
use crate::node::shared::status::importing::{Importing, Loading};
use crate::sys;

pub(crate) use file::begin_restore;

/// How often the thread checks whether this node leads, and whether its session is over.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The initial and the maximum backoff between sessions.
const BACKOFF: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// The pause between two sessions.
struct Backoff {
    pause: Duration,
    began: Instant,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { pause: BACKOFF, began: Instant::now() }
    }
}

impl Backoff {
    fn begin(&mut self) {
        self.began = Instant::now();
    }

    /// It is short again after a session that lasted long or was replaced by another.
    fn after(&mut self, ended: &Result<(), SessionError>) -> Duration {
        let is_reset = ended.is_ok() || self.began.elapsed() > BACKOFF_MAX;
        let pause = if is_reset { BACKOFF } else { self.pause };
        self.pause = (pause * 2).min(BACKOFF_MAX);
        pause
    }
}

/// Publishes an import state that was just applied, and starts the import thread if needed. Returns
/// whether the source has changed.
pub(crate) fn adopt(shared: &Arc<Shared>, settings: &Arc<SharedSettings>, import: &Import) -> bool {
    let importing = &shared.jobs.importing;
    let mut known = importing.lock();
    let is_other = known.import.epoch() != import.epoch();
    if is_other || import.progress().is_linked && !known.import.progress().is_linked {
        known.link_error.clear();
    }
    if is_other {
        (known.is_partial, known.standbys) = Default::default();
    }
    known.import.clone_from(import);
    known.databases = settings.databases();
    let is_unattended =
        import.is_active() && !known.is_running && known.loading != Loading::InProgress;
    known.is_running |= is_unattended;
    drop(known);
    importing.news.notify_all();
    if is_unattended {
        let (shared, settings) = (Arc::clone(shared), Arc::clone(settings));
        let run_sessions = move || run_sessions(&shared, &settings);
        if let Err(error) = sys::spawn("import", run_sessions) {
            log::error!("cannot start the import thread: {error}");
            importing.lock().is_running = false;
        }
    }
    is_other
}

/// Sets whether client writes are refused.
pub(crate) fn note_read_only(importing: &Importing, is_read_only: bool) {
    importing.refuses_writes.store(is_read_only, Ordering::Relaxed);
}

/// Runs sessions, one after the other, while this node leads and there is a source.
fn run_sessions(shared: &Arc<Shared>, settings: &Arc<SharedSettings>) {
    let mut backoff = Backoff::default();
    let importing = &shared.jobs.importing;
    while let Some(epoch) = wait_for_work(shared) {
        backoff.begin();
        let ended = session::run(shared, settings);
        if let Err(error) = &ended {
            importing.note_link_error(error.to_string());
        }
        let until = Instant::now() + backoff.after(&ended);
        let mut known = importing.lock();
        while known.import.epoch() == epoch && known.import.is_active() {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            known = importing.wait(known, left);
        }
        if known.import.epoch() != epoch {
            backoff = Backoff::default();
        }
    }
}

/// Waits until this node leads and has a source. `None` means that the thread should exit.
fn wait_for_work(shared: &Shared) -> Option<u64> {
    let importing = &shared.jobs.importing;
    let mut known = importing.lock();
    loop {
        if !known.import.is_active() {
            known.is_running = false;
            return None;
        }
        if known.import.needs_session() && shared.raft.leads.load(Ordering::Acquire) {
            return Some(known.import.epoch());
        }
        known = importing.wait(known, POLL_INTERVAL);
    }
}
