//! `--load`: the node that creates a cluster fills it from a snapshot file.
//!
//! The file goes through the log as an import, so later members get its data like any other. Until
//! all of it is applied, the node serves no client and admits no member. If the file cannot be read
//! to its end, the process exits. So nobody ever sees a part of it.

use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;

use super::propose::{Idle, Proposer, Tend, tell};
use super::session::SessionError;
use super::{LOOK, load};
use crate::engine::import::Import;
use crate::engine::rdb::file::Feed;
use crate::node::runtime::importing::Loading;
use crate::node::runtime::mailbox::ToNet;
use crate::node::runtime::shared::{Ending, Shared};
use crate::node::runtime::state::NodeState;

/// Begins to load the file, on a thread of its own.
///
/// Precondition: this node has just created its cluster, and does not serve yet.
pub fn begin_loading(shared: &Arc<Shared>, path: &str) {
    shared.importing.lock().loading = Loading::UnderWay;
    let (own, own_path) = (Arc::clone(shared), path.to_owned());
    let work = move || run(&own, &own_path);
    if let Err(error) = thread::Builder::new().name("load".to_owned()).spawn(work) {
        shared.end(Ending::NotLoaded(format!("{path}: {error}")));
    }
}

fn run(shared: &Arc<Shared>, path: &str) {
    log::info!("loading {path}");
    while shared.state() == NodeState::Joining {
        match attempt(shared, path) {
            Ok(()) => {
                log::info!("{path} is loaded");
                shared.importing.lock().loading = Loading::Done;
                return;
            }
            // The roles do not run yet, or have given a unit up.
            Err(SessionError::Over) => thread::sleep(LOOK),
            Err(SessionError::Lost(why) | SessionError::Failed(why)) => {
                return shared.end(Ending::NotLoaded(format!("{path}: {why}")));
            }
        }
    }
}

fn attempt(shared: &Arc<Shared>, path: &str) -> Result<(), SessionError> {
    if !shared.apply.has_cluster_settings.load(Ordering::Acquire) {
        return Err(SessionError::Over);
    }
    // The number of databases comes with a second offer, which must be ahead of the keys.
    shared.importing.net.get().ok_or(SessionError::Over)?.send(ToNet::OfferSettings);
    let mut file = OpenFile(BufReader::new(File::open(path).map_err(unreadable)?));
    change(shared, &[b"FOLLOW", b"file", b"0", b"", b""], Import::is_active)?;
    let (mut proposer, _) = Proposer::begin(shared)?;
    load::replace_data(&mut proposer, &mut file)?;
    proposer.settle(&mut Idle)?;
    change(shared, &[b"STOP"], |import| !import.is_active())
}

/// Changes the import, and waits until that is applied.
fn change(
    shared: &Shared,
    words: &[&[u8]],
    is_applied: fn(&Import) -> bool,
) -> Result<(), SessionError> {
    let importing = &shared.importing;
    let mut known = importing.lock();
    let given_up = known.given_up;
    tell(importing.net.get().ok_or(SessionError::Over)?, words);
    while !is_applied(&known.import) {
        if known.given_up != given_up {
            return Err(SessionError::Over);
        }
        known = importing.wait(known, LOOK);
    }
    Ok(())
}

fn unreadable(error: io::Error) -> SessionError {
    SessionError::Failed(match error.kind() {
        ErrorKind::UnexpectedEof => "the file ends before its snapshot does".to_owned(),
        _ => error.to_string(),
    })
}

struct OpenFile(BufReader<File>);

impl Feed for OpenFile {
    type Error = SessionError;

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), SessionError> {
        self.0.read_exact(buffer).map_err(unreadable)
    }
}

/// A file expects no reports.
impl Tend for OpenFile {
    fn tend(&mut self, _: &Import) -> Result<(), SessionError> {
        Ok(())
    }
}
