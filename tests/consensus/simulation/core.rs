//! Adapts Mayfly's Raft to the simulator's interface.

use std::borrow::Cow;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use mayfly::raft::message::{Body, Message};
use mayfly::raft::types::{
    Applicant, Configuration, Entry, Index, MemberId, Millis, Payload, Stream, Ticket,
};
use mayfly::raft::{Config, FreshNode, Lease, LogId, Now, Output, Raft, SnapshotState};

use crate::consensus::{Consensus, Effects, Joining, Supports, View};
use crate::rng::Fold;

/// Timeouts after which a silent voter is considered dead. They differ between members, and the
/// short ones often give false positives.
const SILENCES_MS: [Option<Millis>; 4] = [None, Some(150), Some(600), Some(5_000)];

const LEASE_CHANNEL: Stream = 9;

/// The core, and the output that it fills.
pub struct Core {
    pub raft: Raft,
    output: Output,
}

impl Consensus for Core {
    type Message = Message;

    const SUPPORTS: Supports = Supports {
        membership: true,
        snapshots: true,
        transfer: true,
        exactly_once: true,
        recovery: true,
    };

    fn start(config: Config, joining: Joining<'_>, now: Now) -> Self {
        let silence_ms = SILENCES_MS[(config.seed % SILENCES_MS.len() as u64) as usize];
        let counts_readers = !config.seed.is_multiple_of(7);
        let mut raft = match joining {
            Joining::Founder { cluster, id, founders } => {
                Raft::found(config, cluster, id, founders, now)
            }
            Joining::Alone(member) => Raft::bootstrap(config, member, now),
            Joining::Learner(id) => Raft::join(config, id, now),
        };
        raft.drop_silent_after(silence_ms);
        raft.count_readers(counts_readers);
        Self { raft, output: Output::default() }
    }

    fn set_now(&mut self, now: Now) {
        self.raft.set_now(now);
    }

    fn resume(&mut self, ms: Millis) {
        self.raft.resume(ms);
    }

    fn busy(&self, to: MemberId) -> Option<Message> {
        let (leads, commit_index) = (self.raft.is_leader(), self.raft.commit_index());
        let body = Body::Busy { leads, commit_index };
        Some(Message { from: self.raft.id(), to, term: self.raft.term(), body })
    }

    fn tick(&mut self) {
        self.raft.tick();
    }

    fn step(&mut self, message: Message) {
        self.raft.step(message);
    }

    fn submit(&mut self, stream: Stream, ticket: Ticket, payload: Payload) {
        self.raft.submit(stream, ticket, payload);
    }

    fn submit_read(&mut self, stream: Stream, ticket: Ticket) {
        self.raft.submit_read(stream, ticket);
    }

    fn take_effects(&mut self, effects: &mut Effects<Message>) -> bool {
        if !self.raft.has_output() {
            return false;
        }
        let output = &mut self.output;
        self.raft.take_output_into(output);
        std::mem::swap(&mut effects.messages, &mut output.messages);
        std::mem::swap(&mut effects.committed, &mut output.committed);
        std::mem::swap(&mut effects.reads, &mut output.reads);
        std::mem::swap(&mut effects.given_up, &mut output.given_up);
        std::mem::swap(&mut effects.snapshots_wanted, &mut output.snapshots_wanted);
        true
    }

    fn peer_unreachable(&mut self, id: MemberId) {
        self.raft.peer_unreachable(id);
    }

    fn peer_connected(&mut self, id: MemberId) {
        self.raft.peer_connected(id);
    }

    fn campaign(&mut self) -> bool {
        self.raft.campaign_now().is_ok()
    }

    fn view(&self) -> View {
        View {
            id: self.raft.id(),
            term: self.raft.term(),
            voted_for: self.raft.voted_for(),
            is_leader: self.raft.is_leader(),
            commit_index: self.raft.commit_index(),
            handed_out_index: self.raft.handed_out_index(),
            first_index: self.raft.first_index(),
            last_index: self.raft.last_log_id().index,
        }
    }

    fn entry(&self, index: Index) -> Option<Cow<'_, Entry>> {
        self.raft.entry(index).map(Cow::Borrowed)
    }

    fn last_at_ms(&self) -> Millis {
        self.raft.last_at_ms()
    }

    fn configuration(&self) -> &Arc<Configuration> {
        self.raft.configuration()
    }

    fn receiver(message: &Message) -> MemberId {
        message.to
    }

    fn bytes(message: &Message) -> u64 {
        match &message.body {
            Body::AppendRequest { entries, .. } => entries.iter().map(|it| it.bytes() as u64).sum(),
            Body::Forward { payload, .. } => payload.len() as u64,
            _ => 0,
        }
    }

    fn fingerprint(message: &Message) -> u64 {
        let mut fold = Fold::default();
        message.hash(&mut fold);
        fold.finish()
    }

    fn compact(&mut self, through: Index) {
        self.raft.compact(through);
    }

    fn snapshot(&self, last_index: Index) -> Option<SnapshotState> {
        self.raft.snapshot_state(last_index)
    }

    fn install(&mut self, state: SnapshotState) -> bool {
        self.raft.install_snapshot(state)
    }

    fn discard_state(&mut self, incoming: &SnapshotState) -> bool {
        self.raft.discard_state(incoming)
    }

    fn has_state(&self) -> bool {
        self.raft.has_state()
    }

    fn snapshot_failed(&mut self, id: MemberId) {
        self.raft.snapshot_failed(id);
    }

    fn transfer(&mut self, target: Option<MemberId>) -> bool {
        self.raft.transfer_leadership(target).is_ok()
    }

    fn admit(&mut self, applicant: Applicant) -> Option<Index> {
        self.raft.admit(applicant).ok()
    }

    fn remove(&mut self, id: MemberId) -> bool {
        self.raft.remove(id).is_ok()
    }

    fn note_ending(&mut self, id: MemberId) {
        self.raft.note_ending(id);
    }

    fn tick_entry(&mut self) {
        self.raft.tick_entry();
    }

    fn is_changing(&self) -> bool {
        let status = self.raft.status();
        let configuration = &status.configuration;
        configuration.is_joint()
            || configuration.learners.iter().any(|id| !configuration.is_observer(*id))
            || status.configuration_index > status.commit_index
    }

    fn commit_early(&mut self) {
        self.raft.set_rear_guard(true);
        self.raft.commit_early(true);
    }

    fn set_applied(&mut self, index: Index) {
        self.raft.set_applied(index);
    }

    fn allow_leases(&mut self) {
        self.raft.allow_leases(LEASE_CHANNEL);
    }

    fn want_lease(&mut self, is_wanted: bool) {
        self.raft.want_lease(is_wanted);
    }

    fn awaits_lease_clock(&self) -> bool {
        self.raft.awaits_lease_clock()
    }

    fn advance_leases(&mut self, clock_ms: Millis) -> Option<Lease> {
        self.raft.advance_leases(clock_ms)
    }

    fn set_config(&mut self, config: Config) {
        self.raft.set_config(config);
    }

    fn founders(&self) -> Vec<FreshNode> {
        self.raft.founders()
    }

    fn is_quorum_lost(&self) -> bool {
        self.raft.is_quorum_lost()
    }

    fn last_log_id(&self) -> LogId {
        self.raft.last_log_id()
    }

    fn force_recover(&mut self, last: LogId) -> Option<Index> {
        self.raft.force_recover(last).ok()
    }
}
impl std::fmt::Debug for Core {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.raft.status().peers.fmt(f)
    }
}
