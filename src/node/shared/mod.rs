//! State that every thread of a node can read: its identity, the [`status`] that each
//! role publishes, and the shared parts of features. The command path takes no lock on it.

pub(crate) mod clients;
pub(crate) mod contact;
pub(crate) mod mail;
pub(crate) mod session;
pub(crate) mod settings;
pub(crate) mod shards;
pub(crate) mod stats;
pub(crate) mod status;

use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use self::clients::pause::Pause;
use self::mail::node_message::OtherMembers;
use self::status::full_reports::FullReports;
use self::status::state::{AtomicState, DIVERGED, JOINING, NO_LEADER, NodeEvent, NodeState, STALE};
use self::status::{ApplyStatus, ClientCounters, ExitRequest, NetStatus, RaftStatus};
use crate::level::Level;
use crate::net::ring::Interface;
use crate::node::host::signals::request_stop;
use crate::node::host::stalls::CoreLoads;
use crate::node::memory::flushed::FlushedData;
use crate::node::memory::{Ledger, Limits, Memory};
use crate::node::shared::stats::Observed;
use crate::numbers::{Boot, Millis};
use crate::raft::FreshNode;
use crate::sys;

use self::clients::profiles::Profiles;
use self::clients::sentinels::Sentinels;
use self::clients::users::OwnUsers;
use self::contact::rejection_log::Refusals;
use self::shards::bus::Bus;
use self::shards::sharding::Sharding;
use self::status::backups::Backups;
use self::status::kept_snapshot::KeptSnapshot;
use self::status::long_script::LongScript;
use crate::node::shared::contact::keepalive::Keepalive;
use crate::node::shared::status::importing::Importing;

pub(crate) struct Shared {
    /// The node name. It is stable across restarts, and identifies the member that this process
    /// replaces.
    pub(crate) slot: String,
    pub(crate) boot: Boot,
    /// This node takes part in its cluster as an observer.
    pub(crate) observer: bool,
    /// Another process has recently used this node's ports, so this one may be its replacement.
    pub(crate) may_succeed: bool,
    /// `host:port` at which clients and peers reach this node.
    pub(crate) client_address: String,
    pub(crate) peer_address: String,
    pub(crate) port: u16,
    /// The `seeds` setting: further addresses at which to ask where the members are.
    pub(crate) seeds: Vec<String>,
    /// One line that says which CPU runs which role.
    pub(crate) layout: String,
    /// Why all roles share one thread, although there are enough CPUs for more.
    pub(crate) fold_reason: Option<String>,
    /// Whether the cores use io_uring or epoll.
    pub(crate) interface: Interface,
    /// Names of the machine's settings that are not as recommended.
    pub(crate) findings: Vec<&'static str>,
    /// The length of the peer list; 0 without one.
    pub(crate) voters_configured: AtomicUsize,
    /// Its next start would [bootstrap alone](contact::alone).
    pub(crate) bootstraps_alone: AtomicBool,
    pub(crate) started: Instant,
    /// `started` as Unix time, by the machine's wall clock.
    pub(crate) started_unix_ms: Millis,
    pub(crate) raft: RaftStatus,
    pub(crate) apply: ApplyStatus,
    pub(crate) full_reports: FullReports,
    pub(crate) net: NetStatus,
    pub(crate) exit: ExitRequest,
    state: AtomicState,
    /// Why the cluster has not admitted this process yet. Written by the join thread and shown by
    /// INFO.
    join_refusal: Mutex<String>,
    /// The client addresses at which this process last asked for admission.
    join_addresses: Mutex<Vec<String>>,
    /// Set before [`Ending::Anew`] if the next process must join through these client addresses.
    pub(crate) rejoins_through: OnceLock<Vec<String>>,
    /// Set when the node stops itself.
    ending: Mutex<Option<Ending>>,
    /// The memory limit of the process.
    pub(crate) memory: Memory,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) clients: ClientCounters,
    pub(crate) observed: Observed,
    pub(crate) pause: Pause,
    pub(crate) other_members: OtherMembers,
    pub(crate) users: OwnUsers,
    pub(crate) importing: Importing,
    pub(crate) sharding: Sharding,
    pub(crate) bus: Bus,
    pub(crate) sentinels: Sentinels,
    pub(crate) profiles: Profiles,
    pub(crate) keepalive: Keepalive,
    pub(crate) core_loads: CoreLoads,
    pub(crate) kept_snapshot: KeptSnapshot,
    pub(crate) flushed: Arc<FlushedData>,
    pub(crate) backups: Backups,
    pub(crate) long_script: LongScript,
    pub(crate) refusals: Refusals,
}

/// What the process does after the node has stopped itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// Restart with the same binary and options, and no state.
    Anew,
    /// Exit, because no cluster has admitted the node, for this reason.
    NotAdmitted(String),
    /// Exit, because the file of `--load` cannot be read, for this reason.
    NotLoaded(String),
}

impl Shared {
    pub(crate) fn new(
        slot: String,
        boot: Boot,
        client_address: String,
        peer_address: String,
        port: u16,
        layout: String,
    ) -> Self {
        Self {
            slot,
            boot,
            observer: false,
            may_succeed: false,
            client_address,
            peer_address,
            port,
            seeds: Vec::new(),
            layout,
            fold_reason: None,
            interface: Interface::Uring,
            findings: Vec::new(),
            voters_configured: AtomicUsize::new(0),
            bootstraps_alone: AtomicBool::new(false),
            started: Instant::now(),
            started_unix_ms: SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .map_or(0, |since| since.as_millis() as Millis),
            raft: RaftStatus::default(),
            apply: ApplyStatus::default(),
            full_reports: FullReports::default(),
            net: NetStatus::new(boot),
            exit: ExitRequest::default(),
            state: AtomicState::default(),
            join_refusal: Mutex::default(),
            join_addresses: Mutex::default(),
            rejoins_through: OnceLock::new(),
            ending: Mutex::default(),
            memory: Memory::default(),
            ledger: Ledger::new(u64::MAX),
            clients: ClientCounters::default(),
            pause: Pause::default(),
            other_members: OtherMembers::default(),
            observed: Observed::default(),
            users: OwnUsers::default(),
            importing: Importing::default(),
            sharding: Sharding::default(),
            bus: Bus::default(),
            sentinels: Sentinels::default(),
            profiles: Profiles::default(),
            kept_snapshot: KeptSnapshot::default(),
            flushed: Arc::default(),
            backups: Backups::default(),
            long_script: LongScript::default(),
            core_loads: CoreLoads::default(),
            keepalive: Keepalive::default(),
            refusals: Refusals::default(),
        }
    }

    /// Sets whether this node is an observer.
    pub(crate) fn observing(mut self, observer: bool) -> Self {
        self.observer = observer;
        self
    }

    /// Sets whether another process has recently used this node's ports.
    pub(crate) fn succeeding(mut self, may_succeed: bool) -> Self {
        self.may_succeed = may_succeed;
        self
    }

    pub(crate) fn with_seeds(mut self, seeds: Vec<String>) -> Self {
        self.seeds = seeds;
        self
    }

    /// Sets the users of the configuration.
    pub(crate) fn with_users(mut self, users: OwnUsers) -> Self {
        self.users = users;
        self
    }

    /// Sets whether the cores use io_uring or epoll.
    pub(crate) fn through(mut self, interface: Interface) -> Self {
        self.interface = interface;
        self
    }

    /// Sets the results of the system check, and the memory limit.
    pub(crate) fn on_machine(mut self, findings: Vec<&'static str>, memory: Memory) -> Self {
        (self.findings, self.memory) = (findings, memory);
        self.ledger.set_limits(Limits::of(memory.limit));
        self
    }

    /// Whether this node is so close to its memory limit that it refuses commands that add data.
    #[inline]
    pub(crate) fn is_out_of_memory(&self) -> bool {
        self.raft.is_short_of_memory.load(Ordering::Relaxed)
            && (!self.apply.can_make_room.load(Ordering::Relaxed)
                || self.raft.is_memory_exhausted.load(Ordering::Relaxed))
    }

    /// Why the cluster has not admitted this process yet; empty if it has, or has not answered.
    pub(crate) fn join_refusal(&self) -> String {
        self.join_refusal.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_join_refusal(&self, reason: &str) {
        *self.join_refusal.lock().unwrap_or_else(PoisonError::into_inner) = reason.to_owned();
    }

    pub(crate) fn join_addresses(&self) -> Vec<String> {
        self.join_addresses.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_join_addresses(&self, addresses: &[String]) {
        *self.join_addresses.lock().unwrap_or_else(PoisonError::into_inner) = addresses.to_vec();
    }

    /// The error that PING returns instead of PONG, if any. The usual Redis health probes know
    /// these codes: they route no clients to the node, but do not kill it.
    pub(crate) fn ping_refusal(&self) -> Option<&'static str> {
        match self.state() {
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
        let (level, state) = (self.level(), self.state());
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

    /// Stops the node, and sets what the process does then.
    pub(crate) fn end(&self, ending: Ending) {
        *self.ending.lock().unwrap_or_else(PoisonError::into_inner) = Some(ending);
        if let Err(error) = request_stop() {
            log::error!("cannot stop: {error}");
        }
    }

    /// Whether the node has stopped itself.
    pub(crate) fn is_ending(&self) -> bool {
        self.ending.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Takes what [`Self::end`] has set. A stop request from outside cancels a restart.
    pub(crate) fn take_ending(&self, is_stop_requested: bool) -> Option<Ending> {
        let ending = self.ending.lock().unwrap_or_else(PoisonError::into_inner).take();
        ending.filter(|ending| !is_stop_requested || *ending != Ending::Anew)
    }

    /// This process as it describes itself to the nodes listed in `--peers`.
    pub(crate) fn fresh_node(&self) -> FreshNode {
        FreshNode {
            slot: self.slot.clone(),
            boot: self.boot,
            client_address: self.client_address.clone(),
            peer_address: self.peer_address.clone(),
        }
    }

    #[inline]
    pub(crate) fn state(&self) -> NodeState {
        self.state.get()
    }

    /// Advances the state by [`NodeState::after`]. Returns whether the event changed it.
    pub(crate) fn report(&self, event: NodeEvent) -> bool {
        self.state.update(|state| state.after(event))
    }

    /// Bypasses the transition table, to set up a test. A node uses [`Self::report`].
    #[cfg(test)]
    pub(crate) fn set_state(&self, state: NodeState) {
        self.state.update(|current| if current == NodeState::Wrong { current } else { state });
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

#[test]
fn a_stop_request_overrides_a_restart() {
    let text = String::new;
    let shared = Shared::new(text(), 1, text(), text(), 1, text());
    let refused = Ending::NotAdmitted("too old".to_owned());
    for (ending, is_stop_requested, expected) in [
        (Ending::Anew, false, Some(Ending::Anew)),
        (Ending::Anew, true, None),
        (refused.clone(), true, Some(refused)),
    ] {
        *shared.ending.lock().unwrap() = Some(ending);
        assert_eq!(shared.take_ending(is_stop_requested), expected);
    }
}
