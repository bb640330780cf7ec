//! The state that the roles share with the thread that [imports](crate::node::redis::import) from
//! Redis.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::engine::state::import::Import;
use crate::node::shared::mail::{Mailbox, ToNet};

#[derive(Default)]
pub(crate) struct Importing {
    pub(in crate::node) known: Mutex<Known>,
    /// Notified when `known` changes.
    pub(in crate::node) news: Condvar,
    /// Client writes are refused. Checked on every write.
    pub(in crate::node) refuses_writes: AtomicBool,
    /// The file of `--load` fits only if its strings are compressed, whatever the settings are.
    pub(in crate::node) needs_compression: AtomicBool,
    /// Client addresses of the members: a node must not follow its own cluster.
    members: Mutex<Vec<String>>,
    /// The net role that proposes the imported units.
    pub(in crate::node) net: OnceLock<Mailbox<ToNet>>,
    pub(crate) transfer: Transfer,
    pub(in crate::node) probes: Mutex<Vec<Probe>>,
}

/// The id and the thread of a RAFT.PROBE.
type Probe = (i64, JoinHandle<Result<(), String>>);

#[derive(Default)]
pub(in crate::node) struct Known {
    /// The import as this node has applied it.
    pub(in crate::node) import: Import,
    /// Incremented when proposed units are aborted.
    pub(in crate::node) aborted: u64,
    /// Why this node's last session lost the source. Cleared by a new source or a working link.
    pub(in crate::node) link_error: String,
    /// This node has found that the source has only some of its cluster's slots.
    pub(in crate::node) is_partial: bool,
    pub(in crate::node) standbys: Standbys,
    /// The import thread exists.
    pub(in crate::node) is_running: bool,
    pub(in crate::node) loading: Loading,
    /// How many databases the cluster has.
    pub(in crate::node) databases: usize,
}

/// The servers that may replace a standalone source, as of this node's last connection to it.
#[derive(Clone, Default)]
pub(in crate::node) struct Standbys {
    /// The source's replication id.
    pub(in crate::node) replid: String,
    pub(in crate::node) addresses: Vec<String>,
}

/// The progress of `--load`.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::node) enum Loading {
    #[default]
    No,
    InProgress,
    Done,
}

/// The progress of this node's session, for INFO.
#[derive(Default)]
pub(crate) struct Transfer {
    /// Time of the last input, in milliseconds since the start of the node, plus 1; 0 without any.
    last_io_ms: AtomicU64,
    /// Bytes of the source's snapshot read so far. `total_bytes` is 0 if the source does not
    /// announce the size.
    pub(crate) read_bytes: AtomicU64,
    pub(crate) total_bytes: AtomicU64,
}

impl Transfer {
    pub(in crate::node) fn note_io(&self, started: Instant) {
        let ms = started.elapsed().as_millis() as u64;
        self.last_io_ms.store(ms + 1, Ordering::Relaxed);
    }

    /// Seconds since the last input from the source.
    pub(crate) fn idle_seconds(&self, started: Instant) -> Option<u64> {
        let at_ms = self.last_io_ms.load(Ordering::Relaxed).checked_sub(1)?;
        Some((started.elapsed().as_millis() as u64).saturating_sub(at_ms) / 1000)
    }
}

impl Importing {
    /// Sets the net role that proposes the imported units. The mailbox must be usable from any
    /// thread.
    pub(crate) fn set_net(&self, net: Mailbox<ToNet>) {
        // It fails only if the net role is set already.
        let _ = self.net.set(net);
    }

    /// Whether client writes are refused, as of the last applied entry.
    #[inline]
    pub(crate) fn refuses_writes(&self) -> bool {
        self.refuses_writes.load(Ordering::Relaxed)
    }

    /// Whether the file of `--load` is being read.
    pub(crate) fn is_loading(&self) -> bool {
        self.lock().loading == Loading::InProgress
    }

    /// Whether this node has loaded and applied the whole file of `--load`.
    pub(crate) fn has_loaded(&self) -> bool {
        self.lock().loading == Loading::Done
    }

    /// The import as this node has applied it.
    pub(crate) fn state(&self) -> Import {
        self.lock().import.clone()
    }

    pub(crate) fn link_error(&self) -> String {
        self.lock().link_error.clone()
    }

    /// Records why the source was lost, and logs it unless that is already known.
    pub(in crate::node) fn note_link_error(&self, why: String) {
        if std::mem::replace(&mut self.lock().link_error, why.clone()) != why {
            log::warn!("import: {why}");
        }
    }

    /// Ends the session, because some of its units were aborted.
    pub(crate) fn note_given_up(&self) {
        self.lock().aborted += 1;
        self.news.notify_all();
    }

    /// Sets the client addresses of the cluster's members.
    pub(crate) fn set_members(&self, addresses: Vec<String>) {
        *self.members.lock().unwrap_or_else(PoisonError::into_inner) = addresses;
    }

    pub(crate) fn members(&self) -> Vec<String> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn is_member(&self, address: &str) -> bool {
        let members = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        members.iter().any(|member| member == address)
    }

    pub(in crate::node) fn lock(&self) -> MutexGuard<'_, Known> {
        // No update can stop halfway, so a poisoned lock still guards a valid state.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::node) fn wait<'a>(
        &'a self,
        known: MutexGuard<'a, Known>,
        longest: Duration,
    ) -> MutexGuard<'a, Known> {
        let waited = self.news.wait_timeout(known, longest);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }
}
