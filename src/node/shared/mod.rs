//! State that every thread of a node can read: its [`identity`] and [`lifecycle`], the [`status`]
//! that each role publishes, and the shared parts of features. The command path takes no lock on
//! it. Code that needs only one field of [`Shared`] takes that field.

pub(crate) mod clients;
pub(crate) mod contact;
pub(crate) mod identity;
pub(crate) mod lifecycle;
pub(crate) mod mail;
pub(crate) mod session;
pub(crate) mod settings;
pub(crate) mod shards;
pub(crate) mod stats;
pub(crate) mod status;

use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use self::clients::AllClients;
use self::contact::keepalive::Keepalive;
use self::contact::rejection_log::Refusals;
use self::identity::Identity;
use self::lifecycle::Lifecycle;
use self::shards::Shards;
use self::stats::Observed;
use self::status::full_reports::FullReports;
use self::status::jobs::Jobs;
use self::status::state::{DIVERGED, JOINING, NO_LEADER, NodeState, STALE};
use self::status::{ApplyStatus, NetStatus, RaftStatus};
use crate::level::Level;
use crate::node::host::stalls::CoreLoads;
use crate::node::memory::Ledger;
use crate::sys;

pub(crate) struct Shared {
    pub(crate) identity: Identity,
    pub(crate) lifecycle: Lifecycle,

    // What each role publishes.
    pub(crate) raft: RaftStatus,
    pub(crate) apply: ApplyStatus,
    pub(crate) net: NetStatus,

    // Features.
    pub(crate) clients: AllClients,
    pub(crate) shards: Shards,
    pub(crate) jobs: Jobs,
    pub(crate) keepalive: Keepalive,
    pub(crate) refusals: Refusals,

    // Memory.
    pub(crate) ledger: Arc<Ledger>,

    // Statistics.
    pub(crate) observed: Observed,
    pub(crate) core_loads: CoreLoads,
    pub(crate) full_reports: FullReports,
}

impl Shared {
    pub(crate) fn new(identity: Identity) -> Self {
        Self {
            net: NetStatus::new(identity.boot),
            identity,
            lifecycle: Lifecycle::default(),
            raft: RaftStatus::default(),
            apply: ApplyStatus::default(),
            clients: AllClients::default(),
            shards: Shards::default(),
            jobs: Jobs::default(),
            keepalive: Keepalive::default(),
            refusals: Refusals::default(),
            ledger: Ledger::new(u64::MAX),
            observed: Observed::default(),
            core_loads: CoreLoads::default(),
            full_reports: FullReports::default(),
        }
    }

    /// Whether this node is so close to its memory limit that it refuses commands that add data.
    #[inline]
    pub(crate) fn is_out_of_memory(&self) -> bool {
        self.raft.is_short_of_memory.load(Ordering::Relaxed)
            && (!self.apply.can_make_room.load(Ordering::Relaxed)
                || self.raft.stays_exhausted.load(Ordering::Relaxed))
    }

    /// The error that PING returns instead of PONG, if any. The usual Redis health probes know
    /// these codes: they route no clients to the node, but do not kill it.
    pub(crate) fn ping_refusal(&self) -> Option<&'static str> {
        match self.lifecycle.state() {
            NodeState::Uninitialized | NodeState::Joining
                if !self.raft.waits_for_others.load(Ordering::Relaxed) =>
            {
                Some("LOADING No Raft Cluster (joining now)")
            }
            NodeState::Up if self.raft.is_stale.load(Ordering::Relaxed) => Some(STALE),
            NodeState::Wrong => Some(DIVERGED),
            NodeState::Removed => Some("MASTERDOWN this node has been removed from its cluster"),
            // A survivor of a lost quorum also replies PONG, because a liveness probe must not kill
            // it.
            _ => None,
        }
    }

    /// The level of the cluster at the last applied entry.
    #[inline]
    pub(crate) fn level(&self) -> Level {
        self.apply.level()
    }

    /// The error for `what` if this node is below the level `since`. It blames older nodes only if
    /// this one is up to date, because a joining node starts at the lowest level.
    pub(crate) fn refuse_below(&self, since: Level, what: impl Display) -> Option<String> {
        let (level, state) = (self.level(), self.lifecycle.state());
        match state.refusal() {
            _ if level >= since => None,
            Some(refusal) => Some(refusal.to_owned()),
            None if state == NodeState::QuorumLost => Some(NO_LEADER.to_owned()),
            None if self.raft.log_level.load(Ordering::Relaxed) >= since.number() => {
                Some(JOINING.to_owned())
            }
            None => level.refuse(since, &what.to_string()),
        }
    }
}

/// A random number from the operating system, for an incarnation id or a cluster id.
pub(crate) fn random_id() -> u128 {
    let mut bytes = [0; 16];
    fill_randomly(&mut bytes);
    u128::from_ne_bytes(bytes)
}

/// Fills `bytes` with random bytes from the operating system.
pub(crate) fn fill_randomly(bytes: &mut [u8]) {
    let from_file =
        |bytes: &mut [u8]| File::open("/dev/urandom").and_then(|mut file| file.read_exact(bytes));
    sys::fill_randomly(bytes)
        .or_else(|_| from_file(bytes))
        .expect("invariant: Linux has the call or /dev/urandom");
}
