//! Keeps a schedule in touch with every node. Its polls tell a node that backups are scheduled and
//! whether they fail, and the replies say when a node needs one at once.
//!
//! Each node has a thread, so that neither a download nor an unreachable node delays the polls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

use super::source::{Entry, call};
use super::{Result, warn};
use crate::client::{Client, Reply};
use crate::net::resolve::Pinned;
use crate::node::shared::random_id;
use crate::node::shared::status::backups::phase;
use crate::sys;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The pause after a node has rejected the poll.
const REJECTED_PAUSE: Duration = Duration::from_secs(5);

/// Further nodes are not watched.
const NODES_MAX: usize = 2048;

pub(crate) struct Watch {
    pub(crate) id: String,
    known: Arc<Mutex<Known>>,
}

#[derive(Default)]
struct Known {
    entry: Option<Arc<Entry>>,
    /// The addresses that the cluster last listed.
    listed: BTreeSet<String>,
    /// Why the last backup has failed.
    failure: String,
    /// Why new connections are rejected. Open ones outlive a password, and can still report that.
    lockout: Option<String>,
    /// The last reply at each address that has a thread: `None` at first, empty after a failure.
    phases: BTreeMap<String, Option<String>>,
}

impl Known {
    fn failure(&self) -> String {
        self.lockout.as_ref().unwrap_or(&self.failure).clone()
    }

    /// Lists these nodes, and starts a thread for each new one. `shared` holds `self`.
    fn add(&mut self, addresses: Vec<String>, shared: &Arc<Mutex<Self>>, id: &str) {
        for address in addresses {
            let is_watched = self.phases.contains_key(&address);
            if !is_watched && self.phases.len() >= NODES_MAX {
                continue;
            }
            self.listed.insert(address.clone());
            if is_watched {
                continue;
            }
            let (shared, id, at) = (Arc::downgrade(shared), id.to_owned(), address.clone());
            match sys::spawn("watch", move || run(&shared, &id, &at)) {
                Ok(_) => drop(self.phases.insert(address, None)),
                Err(error) => warn(&format!("cannot watch {address}: {error}")),
            }
        }
    }
}

impl Watch {
    pub(crate) fn new() -> Self {
        Self { id: (random_id() as u64 >> 1).to_string(), known: Arc::default() }
    }

    /// Watches the nodes that `entry` knows, and briefly waits for their first replies.
    pub(crate) fn follow(&self, entry: Entry, spans_shards: bool) {
        let (mut known, addresses) = (lock(&self.known), entry.nodes(spans_shards));
        known.entry = Some(Arc::new(entry));
        known.listed.clear();
        known.add(addresses, &self.known, &self.id);
        drop(known);
        let deadline = Instant::now() + 2 * POLL_INTERVAL;
        while lock(&self.known).phases.values().any(Option::is_none) && Instant::now() < deadline {
            thread::sleep(POLL_INTERVAL / 50);
        }
    }

    pub(crate) fn entry(&self) -> Option<Arc<Entry>> {
        lock(&self.known).entry.clone()
    }

    pub(crate) fn failure(&self) -> String {
        lock(&self.known).failure()
    }

    pub(crate) fn is_locked_out(&self) -> bool {
        lock(&self.known).lockout.is_some()
    }

    pub(crate) fn set_lockout(&self, lockout: Option<String>) {
        lock(&self.known).lockout = lockout;
    }

    pub(crate) fn set_failure(&self, failure: String) {
        lock(&self.known).failure = failure;
    }

    pub(crate) fn nodes_in(&self, phases: &[&str]) -> Vec<String> {
        let known = lock(&self.known);
        let is_wanted = |it: &Option<String>| it.as_deref().is_some_and(|it| phases.contains(&it));
        known.phases.iter().filter(|it| is_wanted(it.1)).map(|it| it.0.clone()).collect()
    }

    pub(crate) fn are_all_up(&self) -> bool {
        let phases = &lock(&self.known).phases;
        !phases.is_empty() && phases.values().all(|it| it.as_deref() == Some(phase::UP))
    }
}

fn lock(known: &Mutex<Known>) -> MutexGuard<'_, Known> {
    known.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Polls a node until it is neither listed nor reachable.
fn run(known: &Weak<Mutex<Known>>, id: &str, address: &str) {
    let mut connection = None;
    while let Some(known) = known.upgrade() {
        let entry = lock(&known).entry.clone().expect("invariant: it is set before threads start");
        let failure = lock(&known).failure();
        let is_new = connection.is_none();
        connection = connection.or_else(|| connect(&entry, address));
        let phase = connection.as_mut().and_then(|(it, _)| poll(it, id, &failure).ok());
        let is_rejected = phase.is_none() && connection.take().is_some() && is_new;
        // The node may exit before the next discovery, and be the only one that is known.
        if let Some((client, _)) = &mut connection {
            match client.call(&["REPLCONF", "backup-members"]) {
                Ok(Reply::Bulk(text)) => {
                    let text = String::from_utf8_lossy(&text);
                    let members = text.split_whitespace().map(str::to_owned).collect();
                    lock(&known).add(members, &known, id);
                }
                Ok(_) => {}
                Err(_) => connection = None,
            }
        }
        let mut known = lock(&known);
        if phase.is_none() && !known.listed.contains(address) {
            known.phases.remove(address);
            return;
        }
        known.phases.insert(address.to_owned(), Some(phase.unwrap_or_default()));
        drop(known);
        thread::sleep(if is_rejected { REJECTED_PAUSE } else { POLL_INTERVAL });
    }
}

/// A node's name may go before the node does, as when a Helm release is uninstalled. While it
/// answers on this connection, its final backup therefore uses the same IP address.
fn connect(entry: &Entry, address: &str) -> Option<(Client, Pinned)> {
    let (client, _) = entry.visit(address).ok()?;
    let pinned = Pinned::new(address, client.socket().peer_addr().ok()?);
    Some((client, pinned))
}

/// Returns the node's phase.
pub(crate) fn poll(client: &mut Client, id: &str, failure: &str) -> Result<String> {
    Ok(match call(client, &["REPLCONF", "backup-watch", id, failure])? {
        Reply::Simple(phase) => phase,
        _ => String::new(),
    })
}
