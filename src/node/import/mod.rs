//! REPLICAOF as the import path: the leader follows another server as its replica would, on a
//! thread of its own, and proposes the received commands as writes of the cluster.
//!
//! The source and the position reached are replicated state ([`crate::engine::import`]), and the
//! position changes in the same entry as the data. So the next leader goes on from there, and
//! nothing is applied twice:
//!
//! 1. While there is a source, the leader begins a session with a random number, and waits until
//!    that is applied: from then on, proposals of earlier sessions are refused.
//! 2. It asks the source to go on from the position reached (PSYNC). If the source cannot, its
//!    snapshot is read (`load`), and replaces the keys of all databases and the functions.
//! 3. The commands that follow are parsed (`stream`) and proposed in units (`propose`). Each unit
//!    is a transaction that also sets the position reached. At most
//!    [`crate::limits::IMPORT_WINDOW_BYTES`] of units are under way; beyond that nothing is read
//!    from the source.
//! 4. The source is told the position that is applied, which a majority has: WAIT on the source
//!    waits for that.
//!
//! A session ends with its connection, with leadership, when a unit is given up, and when another
//! source is named. The next one begins after a pause, which grows. A write of the source that
//! fails here ends the import for good.

mod file;
mod forms;
mod link;
mod load;
mod propose;
mod session;
mod stream;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

pub use super::compat::import::*;
use crate::engine::import::Import;
use crate::node::runtime::importing::Loading;
use crate::node::runtime::settings::SharedSettings;
use crate::node::runtime::shared::Shared;

pub use file::begin_loading;

/// How often the thread checks whether this node leads, and whether its session is over.
const LOOK: Duration = Duration::from_millis(100);

/// The first and the longest pause between two sessions.
const PAUSE: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Takes over an import state that was just applied, and starts the import thread if needed.
/// Returns whether the source is another one than before.
pub fn adopt(shared: &Arc<Shared>, settings: &Arc<SharedSettings>, import: &Import) -> bool {
    let importing = &shared.importing;
    let mut known = importing.lock();
    let is_other = known.import.epoch() != import.epoch();
    known.import.clone_from(import);
    known.databases = settings.databases();
    let is_unattended =
        import.is_active() && !known.is_running && known.loading != Loading::UnderWay;
    known.is_running |= is_unattended;
    drop(known);
    importing.news.notify_all();
    if is_unattended {
        let (shared, settings) = (Arc::clone(shared), Arc::clone(settings));
        let attend = move || attend(&shared, &settings);
        if let Err(error) = thread::Builder::new().name("import".to_owned()).spawn(attend) {
            log::error!("cannot start a thread that follows a source: {error}");
            importing.lock().is_running = false;
        }
    }
    is_other
}

/// Sets whether client writes are refused.
pub fn note_read_only(shared: &Shared, is_read_only: bool) {
    shared.importing.refuses_writes.store(is_read_only, Ordering::Relaxed);
}

/// Runs sessions, one after the other, while this node leads and there is a source.
fn attend(shared: &Arc<Shared>, settings: &Arc<SharedSettings>) {
    let mut pause = PAUSE;
    let importing = &shared.importing;
    while let Some(epoch) = wait_for_work(shared) {
        let began = Instant::now();
        let ended = session::run(shared, settings);
        if let Err(error) = &ended {
            log::warn!("import: {error}");
        }
        // A session that lasted is no failed attempt, nor is one that was ended by another.
        if ended.is_ok() || began.elapsed() > PAUSE_MAX {
            pause = PAUSE;
        }
        let until = Instant::now() + pause;
        pause = (pause * 2).min(PAUSE_MAX);
        let mut known = importing.lock();
        while known.import.epoch() == epoch && known.import.is_active() {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            known = importing.wait(known, left);
        }
        if known.import.epoch() != epoch {
            pause = PAUSE;
        }
    }
}

/// Waits until this node has a source to follow; `None` ends the thread.
fn wait_for_work(shared: &Shared) -> Option<u64> {
    let importing = &shared.importing;
    let mut known = importing.lock();
    loop {
        if !known.import.is_active() {
            known.is_running = false;
            return None;
        }
        let has_failed = !known.import.progress().failure.is_empty();
        if !has_failed && shared.raft.leads.load(Ordering::Acquire) {
            return Some(known.import.epoch());
        }
        known = importing.wait(known, LOOK);
    }
}
