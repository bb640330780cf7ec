//! Sans-I/O consensus: Raft as described in Ongaro's dissertation, adapted to diskless nodes.
//!
//! This module owns the log, the term, the vote, the configuration, and the pending requests of
//! this node's clients. It treats commands as opaque bytes, reads no clock and has no entropy
//! source. Time comes in through [`Raft::set_now`], randomness through [`Config::seed`] and
//! messages through [`Raft::step`]. All resulting work comes out of [`Raft::take_output`].
//!
//! # The caller's obligations
//! - On each pass of the event loop, call `set_now`, then `tick`, then any number of `step`,
//!   `submit`, `submit_read` and so on, and finally `take_output` if `has_output`. Everything
//!   submitted in one pass is sent as one message per peer, and all its reads share one read round.
//! - Messages may be lost, delayed, duplicated or reordered, but never altered. A message's sender
//!   must be the member that its connection is bound to.
//! - Limit how much is submitted: every request stays in memory until it is committed or aborted.
//! - Call `compact` only on entries that have been delivered as committed, and only as far as a
//!   snapshot is available for lagging peers.
//! - For each peer in `snapshots_wanted`, either have the peer load a snapshot and call
//!   [`Raft::install_snapshot`], or call [`Raft::snapshot_failed`]. Do not compact past the
//!   snapshot until the peer reports it as installed: if that report were lost, the peer would
//!   receive only heartbeats until it reconnects.
//!
//! # Guarantees
//! - Committed entries are delivered exactly once, in order, and are identical on every member.
//!   Entries from this node's clients carry the ticket they were submitted with. Every ticket is
//!   resolved exactly once: by its entry, by a [`ReadReady`], or by being aborted with a reason
//!   ([`GivenUp`]).
//! - A [`ReadReady`] index covers every write that any node acknowledged before the read was
//!   submitted.
//! - So does a [`Lease`], as long as the members' clocks run at about the same rate. Leases are
//!   optional ([`Raft::allow_leases`]), and nothing else depends on clocks for safety.
//! - No peer message, however malformed, causes a panic. Internal invariants are asserted, so a
//!   faulty node stops while the cluster continues.
//!
//! # Volatile identity
//! A restarted process has lost its vote and its log, so it never reuses its old identity. Each
//! incarnation is a new member, whose id is the index of the entry that admitted it.
//!
//! Nodes that bootstrap a cluster together get the first ids and start with identical logs
//! ([`Raft::found`]). A survivor of a forced recovery ([`Raft::force_recover`]) keeps its id and
//! its log, but the caller binds all its links to a new cluster id.
//!
//! # Which members serve clients
//! Only voters and observers serve clients. On a joining process, or a learner awaiting promotion,
//! submitted requests are aborted immediately, and the leader accepts none from it. An observer is
//! a permanent learner. It is never promoted and never counts toward a quorum, so it can be slow or
//! offline without delaying anyone, unless it holds a lease. Like any follower, it gets read
//! indexes from the leader and numbers its batches. A node name belongs to either a voter or an
//! observer until its member is removed.
//!
//! # Specification and terms
//! The [`specification`] covers the state, the messages, the rules for each event, the correctness
//! argument, and the deviations from the dissertation.
//!
//! Some names in this API need translating: a *slot* is a stable node name (not a hash slot), a
//! *boot* is the incarnation id of a process, a *stream* is a queue of proposals from one member,
//! to *found* a cluster is to bootstrap it, a request that is *given up* is aborted, and an entry
//! is *handed out* when it is delivered to the caller as committed.
#![forbid(unsafe_code)]

mod announcement;
mod bootstrap;
mod clock;
mod dead_members;
#[cfg(test)]
mod differential;
mod early_commit;
mod election;
mod evidence;
mod flow;
mod keepalive;
mod lease;
mod log;
mod membership;
pub mod message;
mod origin;
mod output;
mod progress;
mod quorum;
mod read;
mod rear_guard;
mod recovery;
mod replication;
mod request_timeout;
mod role;
mod settled;
#[doc(hidden)]
pub mod slow;
mod snapshot;
pub mod specification;
mod status;
#[cfg(test)]
pub(crate) mod testing;
mod transfer;
pub mod types;
pub(crate) mod wire;

use std::sync::Arc;

use flow::Flow;
use lease::Leases;
use log::Log;
use message::{Body, Message};
use origin::{Origin, Watermarks};
use read::OwnReads;
use rear_guard::RearGuard;
use request_timeout::RequestClock;
use role::Role;
use transfer::Transfer;
use types::{
    Configuration, Entry, EntryBody, Index, Member, MemberId, Millis, Payload, Stream, Term, Ticket,
};

use crate::base::random::Random;

pub use crate::base::limits::MEMBERS_MAX;
pub(crate) use bootstrap::decide_restore;
pub use bootstrap::{
    Alone, Answer, Decision, FreshNode, Listened, OnTotalLoss, decide, decide_alone, seen,
};
pub use clock::LogClock;
pub(crate) use clock::voters::{Aim, ClockReport, Majority, VoterClocks};
pub use election::CampaignError;
pub use evidence::{Doubt, Objection, Witness};
pub(crate) use flow::Allowance;
pub use lease::Lease;
pub use membership::MembershipError;
pub use origin::{GiveUpReason, GivenUp, Watermark};
pub use output::{Committed, Output};
pub use progress::ProgressState;
pub use read::ReadReady;
pub use recovery::{LogId, RecoverError};
pub use role::RoleKind;
pub use snapshot::SnapshotState;
pub use status::{PeerStatus, Status};
pub use transfer::TransferError;

/// Terms, indexes and timestamps above this are rejected as invalid, so that arithmetic on them
/// cannot overflow here or in the state machine.
const NUMBER_MAX: u64 = 1 << 62;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The base election timeout T. Actual timeouts are randomized between T and 2T.
    pub election_timeout_ms: Millis,
    pub heartbeat_interval_ms: Millis,
    /// Maximum size of the entries in one AppendRequest.
    pub append_bytes_max: usize,
    /// Maximum number of unacknowledged AppendRequests per peer.
    pub inflight_messages_max: usize,
    /// Maximum unacknowledged bytes per peer, and maximum forwarded but uncommitted bytes per
    /// proposal queue.
    pub inflight_bytes_max: usize,
    /// Requests are aborted after waiting this long, whether or not there is a leader.
    pub no_leader_timeout_ms: Millis,
    pub seed: u64,
}

/// The caller's clock readings. For [`Raft::set_now`], `unix_ms` is the log time from the caller's
/// [`LogClock`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Now {
    pub monotonic_ms: Millis,
    pub unix_ms: Millis,
}

/// One member of one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Raft {
    config: Config,
    id: MemberId,
    now: Now,
    /// The microseconds after `now.unix_ms`, below 1000.
    now_micros: u16,
    rng: Random,
    term: Term,
    voted_for: Option<MemberId>,
    role: Role,
    /// When to start an election. Unused on a leader.
    election_deadline_ms: Millis,
    /// Set from losing the connection to the leader until a new leader is known or the fast retries
    /// run out.
    failover: Option<election::Failover>,
    /// When the last message from the current leader arrived.
    leader_contact_ms: Millis,
    /// When contact with the current leader last resumed after a gap. Delayed messages from before
    /// the gap may still arrive around then.
    contact_regained_ms: Option<Millis>,
    /// When the leader started sending nothing but keepalives.
    leader_busy_since_ms: Option<Millis>,
    /// When this member became leaderless.
    leaderless_ms: Option<Millis>,
    /// The members heard from while leaderless, with the time of each one's last message.
    heard_leaderless: Vec<(MemberId, Millis)>,
    log: Log,
    /// Invariant: within the log, never decreases.
    commit_index: Index,
    /// Invariant: handed_out_index <= commit_index.
    handed_out_index: Index,
    /// Set while the caller has no state: a committed entry that the log lacks.
    discarded_for: Option<LogId>,
    /// The configuration in effect at the start of the log, followed by those in the log, oldest
    /// first. The last one is active. Invariant: not empty, and indexes increase.
    configurations: Vec<(Index, Arc<Configuration>)>,
    /// The last sequence number of every proposal queue, at the start and at the end of the log.
    watermarks_base: Watermarks,
    watermarks: Watermarks,
    origin: Origin,
    own_reads: OwnReads,
    request_clock: RequestClock,
    flow: Flow,
    slow_members: Vec<(MemberId, slow::Slowness)>,
    transfer: Option<Transfer>,
    /// Members that have announced their shutdown.
    shutdown_notices: Vec<dead_members::ShutdownNotice>,
    /// Other survivors of a quorum loss to which this member has yielded recovery.
    yielded_to: Vec<MemberId>,
    /// A voter that is unresponsive for this long counts as dead. `None` disables this.
    drop_silent_after_ms: Option<Millis>,
    /// The announcement channel that counts removals for silence, if they are recorded.
    silent_removals: Option<Stream>,
    /// The log is known to match the current leader's up to this index.
    verified_index: Index,
    /// The acknowledgement waiting to be sent to the current leader.
    unacknowledged: Option<replication::Acknowledgement>,
    /// The highest index that this member has acknowledged to any leader.
    acknowledged_index: Index,
    /// Proposal queues whose origin must be sent a `ForwardExpected` at the end of this pass.
    expected_owed: Vec<(MemberId, Stream)>,
    /// Whether, as leader, this member withholds new commit indexes from unresponsive members.
    withholds_commits: bool,
    /// See [`Raft::count_readers`].
    counts_readers: bool,
    /// See [`Raft::await_receipts`].
    awaited: Vec<MemberId>,
    /// As a follower, this member may act on entries up to this index. See [`Raft::settled_index`].
    settled_index: Index,
    /// A commit index received from the leader that this member has not reached yet, or 0.
    settling: Index,
    /// The first commit index received from a leader, which is this member's catch-up target.
    told_commit_index: Option<Index>,
    rear_guard: RearGuard,
    /// See [`Raft::commit_early`].
    is_early_commit_on: bool,
    leases: Leases,
    /// Whether anything has happened since the last output was taken.
    dirty: bool,
    out: Output,
}

impl Raft {
    /// Creates a single-voter cluster. Entry 1 admits the voter, which becomes leader immediately.
    ///
    /// Precondition: `member.id` is 1.
    pub fn bootstrap(config: Config, member: Member, now: Now) -> Self {
        assert_eq!(member.id, MemberId(1), "entry 1 admits the first member");
        let mut raft = Self::new(config, member.id, now);
        let configuration = Configuration {
            voters: vec![member.id],
            members: vec![member],
            ..Configuration::default()
        };
        raft.term = Term(1);
        raft.voted_for = Some(raft.id);
        raft.append(EntryBody::Configuration(Arc::new(configuration)));
        raft.become_leader();
        raft
    }

    /// Creates a member with an empty log that was admitted as `id`.
    pub fn join(config: Config, id: MemberId, now: Now) -> Self {
        assert!(!id.is_none(), "only an admitted process takes part");
        Self::new(config, id, now)
    }

    fn new(config: Config, id: MemberId, now: Now) -> Self {
        assert!(config.heartbeat_interval_ms > 0);
        assert!(config.heartbeat_interval_ms < config.election_timeout_ms);
        assert!(config.inflight_messages_max > 0);
        let rng = Random::new(config.seed ^ id.0.rotate_left(32));
        let mut raft = Self {
            id,
            now,
            now_micros: 0,
            rng,
            term: Term(0),
            voted_for: None,
            role: Role::Follower { leader_id: None },
            election_deadline_ms: 0,
            failover: None,
            leader_contact_ms: now.monotonic_ms,
            contact_regained_ms: None,
            leader_busy_since_ms: None,
            leaderless_ms: Some(now.monotonic_ms),
            heard_leaderless: Vec::new(),
            log: Log::after_snapshot(Index::ZERO, Term(0), 0),
            commit_index: Index::ZERO,
            handed_out_index: Index::ZERO,
            discarded_for: None,
            configurations: vec![(Index::ZERO, Arc::new(Configuration::default()))],
            watermarks_base: Watermarks::default(),
            watermarks: Watermarks::default(),
            origin: Origin::default(),
            own_reads: OwnReads::default(),
            request_clock: RequestClock::new(now.monotonic_ms),
            flow: Flow::default(),
            slow_members: Vec::new(),
            transfer: None,
            shutdown_notices: Vec::new(),
            yielded_to: Vec::new(),
            drop_silent_after_ms: None,
            silent_removals: None,
            verified_index: Index::ZERO,
            unacknowledged: None,
            acknowledged_index: Index::ZERO,
            expected_owed: Vec::new(),
            withholds_commits: false,
            counts_readers: false,
            awaited: Vec::new(),
            settled_index: Index::ZERO,
            settling: Index::ZERO,
            told_commit_index: None,
            rear_guard: RearGuard::default(),
            is_early_commit_on: false,
            leases: Leases::default(),
            dirty: false,
            out: Output::default(),
            config,
        };
        raft.reset_election_deadline();
        raft
    }

    /// Sets the current time. Entries are stamped with `now.unix_ms`, which comes from the caller's
    /// [`LogClock`]. A monotonic time that goes backwards is ignored.
    pub fn set_now(&mut self, now: Now) {
        self.now.monotonic_ms = self.now.monotonic_ms.max(now.monotonic_ms);
        self.now.unix_ms = now.unix_ms;
    }

    /// Sets how many microseconds have passed since the time last passed to [`Self::set_now`].
    pub(crate) fn set_micros(&mut self, micros: u64) {
        self.now_micros = micros.min(999) as u16;
    }

    /// Runs the timers that are due at the time last passed to [`Self::set_now`].
    pub fn tick(&mut self) {
        match self.role {
            Role::Leader(_) => self.tick_leader(),
            _ if self.now.monotonic_ms >= self.election_deadline_ms => self.on_election_timeout(),
            _ => {}
        }
        self.tick_transfer();
        self.tick_waiting();
    }

    /// How long an idle caller may put off the next tick. Heartbeats and elections are then on
    /// time, leases are renewed, and [`Self::resume`] does not take the gap for a pause.
    pub(crate) fn tick_delay_ms(&self) -> Millis {
        let due_ms = match &self.role {
            _ if self.awaits_leader() || self.transfer.is_some() => return 0,
            Role::Leader(leader) => leader.heartbeat_ms,
            _ => self.election_deadline_ms,
        };
        due_ms.saturating_sub(self.now.monotonic_ms).min(self.config.election_timeout_ms / 6)
    }

    /// Handles a message from a peer. Invalid messages are ignored.
    pub fn step(&mut self, message: Message) {
        let Message { from, to, term, body } = message;
        if to != self.id || from == self.id || from.is_none() {
            return;
        }
        // A leader that removed itself sends `TimeoutNow` to its successor after the removal
        // commits.
        let is_final_transfer = matches!(body, Body::TimeoutNow) && self.leader_id() == Some(from);
        if self.is_removed(from) && !is_final_transfer {
            return;
        }
        if term.0 >= NUMBER_MAX {
            return;
        }
        self.dirty = true;
        if self.leaderless_ms.is_some() {
            self.note_heard(from);
        }
        if term > self.term && !self.on_higher_term(from, term, &body) {
            return;
        }
        if term < self.term {
            self.on_lower_term(from, body);
            return;
        }
        match body {
            Body::PreVoteRequest { last_index, last_term } => {
                self.on_pre_vote_request(from, term, last_index, last_term);
            }
            Body::PreVoteResponse { granted } => self.on_pre_vote_response(from, term, granted),
            Body::VoteRequest { last_index, last_term, .. } => {
                self.on_vote_request(from, last_index, last_term);
            }
            Body::VoteResponse { granted } => self.on_vote_response(from, granted),
            Body::AppendRequest { prev_index, prev_term, commit_index, round, entries } => {
                if self.on_leader_contact(from) {
                    self.note_commit_notification(commit_index);
                    self.rear_guard.note_released(commit_index);
                    let previous = (prev_index, prev_term);
                    self.on_append_request(from, previous, commit_index, round, entries);
                }
            }
            Body::AppendAccepted { match_index, round } => {
                self.on_append_accepted(from, match_index, round);
            }
            Body::AppendRejected { prev_index, hint_index, hint_term, round } => {
                self.on_append_rejected(from, prev_index, (hint_index, hint_term), round);
            }
            Body::Forward { stream, seq, payload } => self.on_forward(from, stream, seq, payload),
            Body::ForwardExpected { stream, expected } => {
                if self.on_leader_contact(from) {
                    let pause = self.config.heartbeat_interval_ms;
                    self.origin.expected(stream, expected, pause, self.now.monotonic_ms);
                }
            }
            Body::ReadIndexRequest { id } => self.on_read_index_request(from, id),
            Body::ReadIndexResponse { id, index, at_ms } => {
                if self.on_leader_contact(from) {
                    self.on_read_index_response(id, index, at_ms);
                }
            }
            Body::TimeoutNow => self.on_timeout_now(from),
            Body::Busy { leads, commit_index } => self.on_busy(from, leads, commit_index),
            Body::SnapshotOffer { last_index, .. } => {
                if self.on_leader_contact(from) {
                    self.note_commit_notification(last_index);
                }
            }
            Body::SnapshotInstalled { last_index } => self.on_snapshot_installed(from, last_index),
        }
    }

    /// Reports that the connection to `id` was lost.
    pub fn peer_unreachable(&mut self, id: MemberId) {
        self.note_connection(id, true);
        if let Some(peer) = self.peer_mut(id) {
            peer.unreachable();
            // Flow control may have been holding batches for this peer.
            self.dirty = true;
        }
        if let Role::Leader(leader) = &mut self.role
            && leader.rounds.is_waiting()
        {
            // Read rounds may have been waiting for this peer, so ask all peers to confirm them.
            leader.peers.iter_mut().for_each(|peer| peer.owed = true);
            self.dirty = true;
        }
        if matches!(self.role, Role::Follower { leader_id: Some(leader) } if leader == id) {
            self.dirty = true;
            self.on_leader_lost(id);
        }
    }

    /// Reports a new connection to `id`. Messages in flight on the old connection are lost.
    pub fn peer_connected(&mut self, id: MemberId) {
        self.dirty = true;
        self.note_connection(id, false);
        self.on_reconnected(id);
        if let Some(peer) = self.peer_mut(id) {
            peer.become_probe();
            peer.owed = true;
        }
        if self.leader_id() == Some(id) {
            self.origin.rewind();
            self.own_reads.ask_again();
        }
    }

    /// Submits a batch from this node's clients. It is appended after earlier batches on the
    /// proposal queue `stream`, or aborted immediately if this member [cannot serve
    /// clients](Self::may_serve).
    pub fn submit(&mut self, stream: Stream, ticket: Ticket, payload: Payload) {
        self.dirty = true;
        if !self.may_serve() {
            return self.refuse(stream, ticket);
        }
        self.origin.submit(stream, ticket, payload, self.request_clock.awake_ms);
    }

    /// Requests a read index that covers every write acknowledged before this call. The request is
    /// aborted immediately if this member [cannot serve clients](Self::may_serve).
    pub fn submit_read(&mut self, stream: Stream, ticket: Ticket) {
        self.dirty = true;
        if !self.may_serve() {
            return self.refuse(stream, ticket);
        }
        self.own_reads.submit(stream, ticket, self.request_clock.awake_ms);
    }

    fn refuse(&mut self, stream: Stream, ticket: Ticket) {
        let reason = GiveUpReason::NeverSent;
        self.out.given_up.push(GivenUp { stream, ticket, reason });
    }

    /// Whether this member may serve clients, that is, it believes it is a voter or an observer.
    /// False for a joining process, a learner awaiting promotion, and a removed member.
    pub fn may_serve(&self) -> bool {
        self.possible_configurations().any(|configuration| configuration.may_serve(self.id))
    }

    /// The first commit index received from a leader. The member is catching up until it reaches
    /// this index. `None` if it has not heard from a leader yet.
    pub fn told_commit_index(&self) -> Option<Index> {
        self.told_commit_index
    }

    fn note_commit_notification(&mut self, commit_index: Index) {
        self.told_commit_index.get_or_insert(commit_index);
    }

    /// Appends an entry that only advances the log clock. Does nothing unless this member is the
    /// leader.
    pub fn tick_entry(&mut self) {
        if self.accepts_proposals() {
            self.append(EntryBody::Tick);
        }
    }

    /// Compacts the log up to `through`. Precondition: that entry has been delivered as committed.
    pub fn compact(&mut self, through: Index) {
        assert!(through <= self.handed_out_index, "only what was handed out is compacted");
        if through <= self.log.snapshot_index() {
            return;
        }
        let base = &mut self.watermarks_base;
        self.log.compact(through, |entry| base.note(entry));
        let start = self.configurations.partition_point(|(index, _)| *index <= through);
        self.configurations.drain(..start - 1);
    }

    /// Applies new settings. Running timeouts keep their length, and the new seed is ignored.
    pub fn set_config(&mut self, config: Config) {
        self.config = config;
    }

    /// Reseeds the random number generator. Model checkers use this to merge states that differ
    /// only in the generator's state.
    pub fn reseed(&mut self, seed: u64) {
        self.rng = Random::new(seed);
    }

    pub fn id(&self) -> MemberId {
        self.id
    }

    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// The current term's leader, if known. This may be the member itself.
    pub fn leader_id(&self) -> Option<MemberId> {
        match self.role {
            Role::Leader(_) => Some(self.id),
            Role::Follower { leader_id } => leader_id,
            Role::PreCandidate(_) | Role::Candidate(_) => None,
        }
    }

    pub fn term(&self) -> Term {
        self.term
    }

    pub fn commit_index(&self) -> Index {
        self.commit_index
    }

    /// The active configuration: the latest one in the log, committed or not.
    pub fn configuration(&self) -> &Arc<Configuration> {
        &self.active().1
    }

    /// The entry at `index`, if it is still in the log.
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.log.get(index)
    }

    fn active(&self) -> &(Index, Arc<Configuration>) {
        self.configurations.last().expect("invariant: there is always a configuration")
    }

    /// The index of the entry that contains the active configuration.
    fn configuration_index(&self) -> Index {
        self.active().0
    }

    /// The configurations that may be in effect: the last committed one and all later ones.
    fn possible_configurations(&self) -> impl Iterator<Item = &Configuration> {
        let committed = self.configurations.partition_point(|(at, _)| *at <= self.commit_index);
        let possible = &self.configurations[committed.saturating_sub(1)..];
        possible.iter().map(|(_, configuration)| &**configuration)
    }

    fn is_configuration_committed(&self) -> bool {
        self.configuration_index() <= self.commit_index
    }

    /// Whether `id` is a former member that a committed configuration no longer includes. An id is
    /// the index of its admission entry, so an id below that configuration's index cannot belong to
    /// a future member.
    fn is_removed(&self, id: MemberId) -> bool {
        if self.configuration().member(id).is_some() {
            return false;
        }
        let committed = self.configurations.iter().rfind(|(index, _)| *index <= self.commit_index);
        committed.is_some_and(|(index, configuration)| {
            id.0 <= index.0 && configuration.member(id).is_none()
        })
    }

    fn send(&mut self, to: MemberId, body: Body) {
        self.out.messages.push(Message { from: self.id, to, term: self.term, body });
    }
}
