//! The interface through which the simulator drives a Raft implementation.
//!
//! It borrows Mayfly's types for terms, indexes, members, entries and configurations, which every
//! Raft has. Messages are opaque to the simulator. [`Consensus::SUPPORTS`] lists an
//! implementation's features, and scenarios use only those. The invariants use only [`View`],
//! [`Consensus::entry`], [`Consensus::configuration`] and [`Effects`].

use std::borrow::Cow;
use std::fmt::Debug;
use std::sync::Arc;

use mayfly::raft::types::{
    Applicant, ClusterId, Configuration, Entry, Index, Member, MemberId, Millis, Payload, Stream,
    Term, Ticket,
};
use mayfly::raft::{
    Committed, Config, FreshNode, GivenUp, Lease, LogId, Now, ReadReady, SnapshotState,
};

/// Optional features beyond elections, replication and reads.
#[derive(Clone, Copy, Debug)]
pub struct Supports {
    /// Processes can be admitted, replaced and removed. Only then may a process die.
    pub membership: bool,
    /// The log can be compacted, and snapshots installed.
    pub snapshots: bool,
    pub transfer: bool,
    /// Each batch is committed at most once and in the order of its proposal queue, whatever the
    /// network does. A batch that is aborted as never sent is never committed.
    pub exactly_once: bool,
    /// A survivor of a lost quorum can be force-recovered.
    pub recovery: bool,
}

/// How a member enters its cluster.
#[derive(Clone, Debug)]
pub enum Joining<'a> {
    /// One of several initial voters, which get the ids 1 to n in the order of `founders`.
    Founder { cluster: ClusterId, id: MemberId, founders: &'a [FreshNode] },
    /// The only initial voter, which others join. Needs [`Supports::membership`].
    Alone(Member),
    /// Admitted by the entry whose index is the id. Needs [`Supports::membership`].
    Learner(MemberId),
}

/// The state of a member that the checker can see at any moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct View {
    pub id: MemberId,
    pub term: Term,
    pub voted_for: Option<MemberId>,
    pub is_leader: bool,
    pub commit_index: Index,
    /// The last entry that was output as committed, or that a snapshot covers.
    pub handed_out_index: Index,
    /// The first entry of the log; for an empty log, the next index.
    pub first_index: Index,
    pub last_index: Index,
}

/// The results of a pass.
#[derive(Debug)]
pub struct Effects<M> {
    pub messages: Vec<M>,
    /// Committed entries in the order of the log, each once.
    pub committed: Vec<Committed>,
    pub reads: Vec<ReadReady>,
    pub given_up: Vec<GivenUp>,
    /// Peers that need a snapshot to catch up.
    pub snapshots_wanted: Vec<MemberId>,
}

impl<M> Default for Effects<M> {
    fn default() -> Self {
        Self {
            messages: Vec::new(),
            committed: Vec::new(),
            reads: Vec::new(),
            given_up: Vec::new(),
            snapshots_wanted: Vec::new(),
        }
    }
}

/// One member. It has no clock and no network of its own.
pub trait Consensus: Debug + Sized {
    type Message: Clone + Debug;

    const SUPPORTS: Supports;

    fn start(config: Config, joining: Joining<'_>, now: Now) -> Self;

    /// Sets the time. The monotonic clock may drift. Entries are stamped from the wall clock.
    fn set_now(&mut self, now: Now);
    /// Reports that this member was paused for the last `ms`. Called before the queued events are
    /// delivered.
    fn resume(&mut self, _ms: Millis) {}
    /// The keepalive to send to `to` while this member is busy, if the implementation has one.
    fn busy(&self, _to: MemberId) -> Option<Self::Message> {
        None
    }
    /// Does all due work. Called once per pass.
    fn tick(&mut self);
    fn step(&mut self, message: Self::Message);
    /// Submits a batch from this member's clients. It is either committed with its ticket or
    /// aborted.
    fn submit(&mut self, stream: Stream, ticket: Ticket, payload: Payload);
    /// Submits a read from this member's clients. It either gets a read index or is aborted.
    fn submit_read(&mut self, stream: Stream, ticket: Ticket);
    /// Ends the pass and overwrites `effects`. False if there was nothing to do.
    fn take_effects(&mut self, effects: &mut Effects<Self::Message>) -> bool;
    /// Reports that the connection to a peer broke; the next method reports a new one.
    fn peer_unreachable(&mut self, id: MemberId);
    fn peer_connected(&mut self, id: MemberId);
    /// Starts a campaign at once. Returns whether it did.
    fn campaign(&mut self) -> bool;

    fn view(&self) -> View;
    /// The entry at `index`, if the log still has it.
    fn entry(&self, index: Index) -> Option<Cow<'_, Entry>>;
    /// The time of the last entry.
    fn last_at_ms(&self) -> Millis;
    /// The current configuration.
    fn configuration(&self) -> &Arc<Configuration>;

    fn receiver(message: &Self::Message) -> MemberId;
    /// What a message takes of a narrow link.
    fn bytes(_message: &Self::Message) -> u64 {
        0
    }
    /// A hash that is equal for equal messages, and in every run of a seed.
    fn fingerprint(message: &Self::Message) -> u64;

    // Needs `Supports::snapshots`.

    /// Compacts the log up to an applied entry.
    fn compact(&mut self, _through: Index) {}
    /// Raft's metadata for a snapshot at `last_index`, if it is still known.
    fn snapshot(&self, _last_index: Index) -> Option<SnapshotState> {
        None
    }
    /// Installs a completely received snapshot. Returns false if it must not be loaded.
    fn install(&mut self, _state: SnapshotState) -> bool {
        false
    }
    /// Whether the state may be freed to make room for this snapshot.
    fn discard_state(&mut self, _incoming: &SnapshotState) -> bool {
        false
    }
    fn has_state(&self) -> bool {
        true
    }
    /// Reports that the snapshot for `id` could not be sent or loaded.
    fn snapshot_failed(&mut self, _id: MemberId) {}

    // Needs `Supports::transfer`. Returns whether the transfer has begun.
    fn transfer(&mut self, _target: Option<MemberId>) -> bool {
        false
    }

    // Needs `Supports::membership`.

    /// The index that becomes the id of the applicant once its entry is committed; `None` if
    /// refused.
    fn admit(&mut self, _applicant: Applicant) -> Option<Index> {
        None
    }
    /// Returns whether the change has begun.
    fn remove(&mut self, _id: MemberId) -> bool {
        false
    }
    /// Reports that a process is about to exit. The report may be false.
    fn note_ending(&mut self, _id: MemberId) {}
    /// Appends an entry that only moves the clock.
    fn tick_entry(&mut self) {}
    /// Whether a configuration change is in flight or due, as far as this member knows.
    fn is_changing(&self) -> bool {
        false
    }

    // Used only by scenarios with `Features`.

    /// Turns on the rear guard and early commit.
    fn commit_early(&mut self) {}
    fn set_applied(&mut self, _index: Index) {}
    fn allow_leases(&mut self) {}
    fn want_lease(&mut self, _is_wanted: bool) {}
    fn awaits_lease_clock(&self) -> bool {
        false
    }
    fn advance_leases(&mut self, _clock_ms: Millis) -> Option<Lease> {
        None
    }
    fn set_config(&mut self, _config: Config) {}

    // Needs `Supports::recovery`.

    /// The initial voters, as long as no other process has joined.
    fn founders(&self) -> Vec<FreshNode> {
        Vec::new()
    }

    fn is_quorum_lost(&self) -> bool {
        false
    }
    fn last_log_id(&self) -> LogId {
        LogId::default()
    }
    /// Forms a new cluster with this member as its only voter. Returns the index of the new
    /// configuration.
    fn force_recover(&mut self, _last: LogId) -> Option<Index> {
        None
    }
}
