//! `--load`: the node that bootstraps a cluster fills it from an RDB file, or from the newest
//! backup in a folder.
//!
//! The file is imported through the log, so later members receive its data in the usual way. Until
//! all of it is applied, the node serves no client and admits no member, and if the file cannot be
//! read completely or does not fit into memory, the process exits. A partial load is therefore
//! never visible.
//!
//! With a peer list, `raft::decide_restore` chooses the node.

use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;

use super::propose::{Periodic, Proposer, tell};
use super::session::SessionError;
use super::state::Restorer;
use super::{POLL_INTERVAL, load};
use crate::engine::base::pools::Pools;
use crate::engine::export::rdb::file::{Feed, PART_BYTES};
use crate::engine::state::import::Import;
use crate::node::runtime::importing::Loading;
use crate::node::runtime::mailbox::ToNet;
use crate::node::runtime::shared::{Ending, Shared};
use crate::node::runtime::state::NodeState;
use crate::node::sharding::Local;
use crate::node::sharding::restore::Contents;
use crate::snapshot::SnapshotError;
use crate::sys;

/// Starts a thread that loads the file.
///
/// Precondition: this node has just bootstrapped its cluster and is not serving yet.
pub fn begin_loading(shared: &Arc<Shared>, path: &str) {
    begin(shared, path, None);
}

/// Like [`begin_loading`], but also restores users and settings. In a shard, it fails unless the
/// file fits the shard's slots.
pub(crate) fn begin_restore(local: &Local, path: &str) {
    begin(&local.shared, path, Some(local.clone()));
}

fn begin(shared: &Arc<Shared>, path: &str, local: Option<Local>) {
    shared.importing.lock().loading = Loading::InProgress;
    let (own, own_path) = (Arc::clone(shared), path.to_owned());
    let work = move || run(&own, &own_path, local.as_ref());
    if let Err(error) = sys::spawn("load", work) {
        shared.end(Ending::NotLoaded(format!("{path}: {error}")));
    }
}

fn run(shared: &Arc<Shared>, given: &str, local: Option<&Local>) {
    let file = match Path::new(given).is_dir() {
        true => shared.newest_backup(given).map(|newest| newest.map(|it| it.path)),
        false => Ok(Some(PathBuf::from(given))),
    };
    let file = match file {
        Ok(file) => file,
        Err(error) => return shared.end(Ending::NotLoaded(format!("{given}: {error}"))),
    };
    let path = file.as_deref().unwrap_or(Path::new(given)).display();
    log::info!("loading {path}");
    while shared.state() == NodeState::Joining {
        match attempt(shared, file.as_deref(), local) {
            Ok(()) => {
                log::info!("{path} is loaded");
                shared.importing.lock().loading = Loading::Done;
                return;
            }
            // The roles are not running yet, or a proposal was aborted.
            Err(SessionError::Over) => thread::sleep(POLL_INTERVAL),
            Err(SessionError::Lost(why) | SessionError::Failed(why)) => {
                return shared.end(Ending::NotLoaded(format!("{path}: {why}")));
            }
        }
    }
}

fn attempt(
    shared: &Arc<Shared>,
    path: Option<&Path>,
    local: Option<&Local>,
) -> Result<(), SessionError> {
    if !shared.apply.has_cluster_settings.load(Ordering::Acquire) {
        return Err(SessionError::Over);
    }
    // The number of databases is set by a second settings proposal, which must precede the keys.
    shared.importing.net.get().ok_or(SessionError::Over)?.send(ToNet::OfferSettings);
    let Some(path) = path else { return Ok(()) };
    let reader = BufReader::new(File::open(path).map_err(unreadable)?);
    let mut file = OpenFile { reader, read_bytes: 0, shared };
    change(shared, &[b"FOLLOW", b"file", b"0", b"", b""], Import::is_active)?;
    let (mut proposer, _) = Proposer::begin(shared)?;
    let mut contents = Contents::default();
    let mut restorer = local.map(|local| Restorer::new(shared, &local.settings));
    load::replace_data(&mut proposer, &mut file, |item, loader| {
        contents.note(item);
        restorer.as_mut().map_or(Ok(()), |it| it.take(item, loader))
    })?;
    proposer.settle(&mut file)?;
    local.map_or(Ok(()), |local| contents.check(local)).map_err(SessionError::Failed)?;
    change(shared, &[b"STOP"], |import| !import.is_active())
}

/// Proposes a change of the import state and waits until it is applied.
fn change(
    shared: &Shared,
    arguments: &[&[u8]],
    is_applied: fn(&Import) -> bool,
) -> Result<(), SessionError> {
    let importing = &shared.importing;
    let mut known = importing.lock();
    let aborted = known.aborted;
    tell(importing.net.get().ok_or(SessionError::Over)?, arguments);
    while !is_applied(&known.import) {
        if known.aborted != aborted {
            return Err(SessionError::Over);
        }
        known = importing.wait(known, POLL_INTERVAL);
    }
    Ok(())
}

fn unreadable(error: io::Error) -> SessionError {
    SessionError::Failed(match error.kind() {
        ErrorKind::UnexpectedEof => "the file is truncated".to_owned(),
        _ => error.to_string(),
    })
}

struct OpenFile<'a> {
    reader: BufReader<File>,
    read_bytes: u64,
    shared: &'a Shared,
}

impl Feed for OpenFile<'_> {
    type Error = SessionError;

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), SessionError> {
        self.read_bytes += buffer.len() as u64;
        self.reader.read_exact(buffer).map_err(unreadable)
    }
}

impl Periodic for OpenFile<'_> {
    fn periodic(&mut self, _: &Import) -> Result<(), SessionError> {
        Ok(())
    }

    /// Extrapolates from the part that has been applied.
    fn out_of_memory(&self, bytes: u64) -> SessionError {
        let length = self.reader.get_ref().metadata().map_or(0, |it| it.len());
        let applied = self.read_bytes - (self.read_bytes / 2).min(PART_BYTES as u64);
        let ratio =
            self.shared.apply.footprint.load(Ordering::Relaxed) as f64 / applied.max(1) as f64;
        let rest = (length.saturating_sub(applied) as f64 * ratio.max(1.0)) as u64;
        let (needed, limit) = (Pools::limit_for(bytes + rest), self.shared.ledger.pools().limit());
        SessionError::Failed(SnapshotError::TooLarge { needed, limit }.to_string())
    }
}
