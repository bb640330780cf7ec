//! Answers this node's clients, and orders each reply with the messages that must precede it.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::blocked_clients::LocalBlockedClients;
use super::execution::{Execution, Remaining};
use super::outbox::Outbox;
use super::pass_queue::{Action, PassQueue, Verdict};
use super::push_messages::PushMessages;
use super::reply_pacer::ReplyPacer;
use super::slow_log::send_notable;
use super::state_machine::StateMachine;
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::batch::{Command, Commands};
use crate::engine::command::lookup;
use crate::engine::state::script_log::ScriptCall;
use crate::node::memory::{Ledger, REPLY_BOUND};
use crate::node::shared::clients::client_pressure::SMALL_OUTPUT_BYTES;
use crate::node::shared::mail::{ClientHandle, Observation, Pending, Queued, ToNet, ToRaft};
use crate::node::shared::stats::monitor::{SCRIPT, write_line};
use crate::numbers::{Millis, Stream, Ticket};
use crate::raft::types::Entry;
use crate::raft::{GiveUpReason, GivenUp};

pub(super) struct Responder {
    /// One per net role.
    pub(crate) queues: Vec<PassQueue>,
    pub(crate) blocked: LocalBlockedClients,
    pub(crate) pushes: PushMessages,
    /// False while the keys are discarded. Reads that do not wait for the snapshot then fail.
    pub(crate) has_state: bool,
    /// For random reads such as RANDOMKEY, on which nodes need not agree.
    read_random: Random,
    /// Cleared by [`Responder::take_eviction_ended`].
    eviction_ended: bool,
    /// A RAFT.COMPRESS of this node was applied or aborted. Its proposer clears this.
    pub(crate) compression_ended: bool,
    pacer: ReplyPacer,
}

impl Responder {
    pub(crate) fn new(net_count: usize, seed: u64, ledger: &Arc<Ledger>) -> Self {
        Self {
            queues: (0..net_count).map(|_| PassQueue::default()).collect(),
            blocked: LocalBlockedClients::new(net_count),
            pushes: PushMessages::new(net_count, ledger),
            has_state: true,
            read_random: Random::new(seed),
            eviction_ended: false,
            compression_ended: false,
            pacer: ReplyPacer::default(),
        }
    }

    pub(crate) fn enqueue(
        &mut self,
        machine: &mut StateMachine,
        outbox: &mut Outbox,
        pass: Pending,
    ) {
        let net = usize::from(pass.stream);
        self.queues[net].push(pass);
        self.answer_ready_of(machine, outbox, net);
        // A read that misses may publish a `keymiss` event.
        self.send_pushes(&mut machine.engine, outbox);
    }

    /// Marks passes as aborted. If such a write commits after all, it is applied like another
    /// node's.
    #[cold]
    pub(crate) fn on_aborted(&mut self, given_up: Vec<GivenUp>) {
        for GivenUp { stream, ticket, reason } in given_up {
            self.queues[usize::from(stream)].decide(ticket, Verdict::Aborted(reason));
        }
        for queue in &mut self.queues {
            queue.abort_overtaken_reads(|write| write == Verdict::UNKNOWN);
        }
    }

    /// Answers all queued passes, with errors where they would have to wait.
    #[cold]
    pub(crate) fn abort_all(&mut self, machine: &mut StateMachine, outbox: &mut Outbox) {
        self.queues.iter_mut().for_each(PassQueue::abort_all);
        self.answer_ready(machine, outbox);
    }

    /// Answers the passes of each net role, up to its first undecided one.
    pub(crate) fn answer_ready(&mut self, machine: &mut StateMachine, outbox: &mut Outbox) {
        (0..self.queues.len()).for_each(|net| self.answer_ready_of(machine, outbox, net));
    }

    /// Takes a pass that has bypassed the raft role. `at_ms` is `None` unless the lease covers it.
    pub(crate) fn enqueue_leased(
        &mut self,
        machine: &mut StateMachine,
        outbox: &mut Outbox,
        pass: Pending,
        at_ms: Option<Millis>,
    ) {
        let Pending { stream, ticket, .. } = pass;
        let net = usize::from(stream);
        let Some(at_ms) = at_ms else {
            self.queues[net].push(pass);
            return outbox.raft.send(ToRaft::ReadIndex { stream, ticket });
        };
        outbox.shared.apply.lease_reads.fetch_add(1, Relaxed);
        if pass.is_independent {
            self.answer(&mut machine.engine, outbox, pass, Action::Read { at_ms });
        } else {
            let index = machine.applied_index();
            self.queues[net].push(pass);
            self.queues[net].decide(ticket, Verdict::Readable { index, at_ms });
            self.answer_ready_of(machine, outbox, net);
        }
        self.send_pushes(&mut machine.engine, outbox);
    }

    /// Answers all passes that precede `ticket`, whose entry is about to be applied.
    pub(crate) fn answer_before(
        &mut self,
        engine: &mut Engine,
        outbox: &mut Outbox,
        (stream, ticket): (Stream, Ticket),
    ) {
        while let Some((pass, action)) = self.queues[usize::from(stream)].pop_before(ticket) {
            self.answer(engine, outbox, pass, action);
        }
    }

    /// Runs an entry that this node proposed, together with the reads of its pass.
    pub(crate) fn run_entry(
        &mut self,
        engine: &mut Engine,
        outbox: &mut Outbox,
        (stream, ticket): (Stream, Ticket),
        entry: &Entry,
        commands: Commands<'_>,
    ) {
        let pass = self.queues[usize::from(stream)].pop_committed(ticket);
        self.eviction_ended |= pass.evicts;
        self.compression_ended |= pass.compresses;
        engine.begin_own_batch();
        let now_ms = engine.keyspace.steps.cluster_time(entry.at_ms);
        self.run_pass(engine, outbox, pass, Some(commands), (entry.seed, now_ms));
    }

    /// Runs a command on this node alone, bypassing the log. It does not change the state, unless a
    /// test wants this node to diverge (RAFT.DEBUG DIVERGE).
    pub(crate) fn run_local(
        &mut self,
        engine: &mut Engine,
        protocol: Protocol,
        database: u8,
        request: &[Vec<u8>],
    ) -> Reply {
        let mut reply = Reply::new(protocol);
        reply.set_bound(REPLY_BOUND);
        let id = lookup(&request[0]).expect("invariant: the net role has found it");
        let arguments = request[1..].iter().map(Vec::as_slice).collect();
        let now_ms = engine.keyspace.clock_ms();
        let command = Command::new(id, database, arguments);
        engine.run(&command, &mut reply, now_ms, &mut self.read_random);
        reply
    }

    /// Whether an eviction proposal was applied or aborted since the last call.
    #[inline]
    pub(crate) fn take_eviction_ended(&mut self) -> bool {
        std::mem::take(&mut self.eviction_ended)
    }

    /// Makes the producers of all nodes wait while the replies to unblocked clients fill memory.
    #[inline]
    pub(crate) fn pace_unblocked(&mut self, outbox: &Outbox) {
        if self.blocked.unpaced_bytes >= SMALL_OUTPUT_BYTES {
            self.pacer.count_forced(std::mem::take(&mut self.blocked.unpaced_bytes));
            self.pacer.wait(&outbox.shared);
        }
    }

    /// Sends all pending pub/sub messages and invalidations.
    #[inline]
    pub(crate) fn send_pushes(&mut self, engine: &mut Engine, outbox: &Outbox) {
        self.pushes.send_published(engine, outbox);
        self.send_invalidations(engine, outbox);
    }

    /// Sends pub/sub messages before the end of the run if many have accumulated.
    #[inline]
    pub(crate) fn send_published_if_large(&self, engine: &mut Engine, outbox: &Outbox) {
        self.pushes.send_published_if_large(engine, outbox);
    }

    #[inline]
    pub(crate) fn send_invalidations(&mut self, engine: &mut Engine, outbox: &Outbox) {
        if engine.tracking.has_invalidations() {
            // The replies to unblocked clients were read before these changes.
            self.blocked.send_replies(outbox);
            self.pushes.send_invalidations(engine, outbox);
        }
    }

    fn answer_ready_of(&mut self, machine: &mut StateMachine, outbox: &mut Outbox, net: usize) {
        while let Some((pass, action)) = self.queues[net].pop_ready(machine.applied_index()) {
            self.answer(&mut machine.engine, outbox, pass, action);
        }
    }

    #[inline]
    fn answer(
        &mut self,
        engine: &mut Engine,
        outbox: &mut Outbox,
        mut pass: Pending,
        action: Action,
    ) {
        match action {
            Action::Read { .. } if !self.has_state => {
                self.answer(engine, outbox, pass, Action::Abort(GiveUpReason::OutcomeUnknown));
            }
            Action::Read { at_ms } => {
                let (seed, keyspace) = (self.read_random.next(), &engine.keyspace);
                let now_ms = keyspace.steps.cluster_time(at_ms).max(keyspace.clock_ms());
                self.run_pass(engine, outbox, pass, None, (seed, now_ms));
            }
            Action::Abort(reason) => {
                self.eviction_ended |= pass.evicts;
                self.compression_ended |= pass.compresses;
                self.pushes.send_published_to(engine, outbox, pass.stream.into());
                change_subscriptions(engine, &mut pass);
                let net = &outbox.nets[usize::from(pass.stream)];
                net.send(ToNet::Aborted(Box::new(pass), reason));
            }
        }
    }

    fn run_pass(
        &mut self,
        engine: &mut Engine,
        outbox: &mut Outbox,
        mut pass: Pending,
        writes: Option<Commands<'_>>,
        (seed, now_ms): (u64, Millis),
    ) {
        let (stream, net) = (pass.stream, usize::from(pass.stream));
        // Earlier invalidations must precede these replies, which may hold newer values of the same
        // keys. Invalidations and messages that the pass itself causes follow its replies.
        self.send_invalidations(engine, outbox);
        self.pushes.send_published_to(engine, outbox, net);
        if !pass.subscriptions.is_empty() {
            change_subscriptions(engine, &mut pass);
        }
        engine.witness.begin(pass.is_monitored | outbox.shared.observed.monitoring.has_monitors());
        let mut execution = Execution::new(engine, &mut pass, Random::new(seed), now_ms);
        let mut remaining = Remaining::all(&pass, writes);
        let undelivered = loop {
            let undelivered = self.run_part(&mut execution, outbox, &pass, &mut remaining);
            if remaining.is_empty() {
                break undelivered;
            }
            let part = Pending {
                stream,
                ticket: pass.ticket,
                is_partial: true,
                undelivered,
                ..Pending::default()
            };
            outbox.nets[net].send(ToNet::Replies(execution.take_replies(part)));
        };
        // Before the replies, or a client could be refused because of its own finished request.
        outbox.shared.jobs.long_script.end_batch();
        execution.engine.witness.end();
        pass.undelivered = undelivered;
        if !execution.parked.is_empty() {
            pass.parking.get_or_insert_default().parked.append(&mut execution.parked);
        }
        let mut replies = execution.take_replies(pass);
        replies.undone = execution.undone;
        replies.published = self.pushes.take_published(engine, net);
        outbox.nets[net].send(ToNet::Replies(replies));
    }

    /// Runs as much of a pass as there is memory for, and sends all that must precede its replies.
    #[inline]
    fn run_part(
        &mut self,
        execution: &mut Execution<'_>,
        outbox: &mut Outbox,
        pass: &Pending,
        remaining: &mut Remaining<'_>,
    ) -> Option<Queued<()>> {
        let (stream, net, shared) = (pass.stream, usize::from(pass.stream), &outbox.shared);
        if self.pacer.is_due() && !remaining.can_all_be_parked(pass) {
            self.pacer.wait(shared);
        }
        execution.engine.begin_timing(true, shared.observed.thresholds());
        let forced_bytes = execution.run_part(pass, remaining, shared, &mut self.read_random);
        if !execution.script_clients.is_empty() {
            send_script_calls(execution, outbox, net);
        }
        let Execution { engine, reply, blocked, notable, denials, .. } = execution;
        if !notable.is_empty() {
            send_notable(outbox, net, std::mem::take(notable));
        }
        if !denials.is_empty() {
            outbox.nets[net].send(Observation::ScriptDenials(std::mem::take(denials)));
        }
        while let Some((session, connection, command)) = blocked.pop() {
            self.blocked.insert(session, ClientHandle { stream, connection }, command);
        }
        outbox.publish_users(engine);
        outbox.publish_read_only_scripts(engine);
        if engine.has_news_for_node() {
            outbox.publish_news(engine);
        }
        self.pacer.count_forced(forced_bytes);
        self.pacer.count(reply.written(), &outbox.shared.net)
    }
}

#[cold]
fn change_subscriptions(engine: &mut Engine, pass: &mut Pending) {
    std::mem::take(&mut pass.subscriptions).into_iter().for_each(|it| engine.subscribers.apply(it));
}

/// Sends MONITOR lines for the commands that scripts have called.
#[cold]
fn send_script_calls(execution: &mut Execution<'_>, outbox: &Outbox, net: usize) {
    let (all, starts) = execution.engine.witness.take_scripts();
    let mut clients = std::mem::take(&mut execution.script_clients);
    if all.are_lost {
        clients.dedup();
        let report_loss = |it| outbox.nets[net].send(Observation::ScriptLines(it, Vec::new()));
        return clients.into_iter().for_each(report_loss);
    }
    let lines_of = |script: usize| {
        let end = starts.get(script + 1).copied().unwrap_or(all.calls.len());
        let mut lines = Vec::new();
        for ScriptCall { database, words } in &all.calls[starts[script]..end] {
            let arguments: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            write_line(&arguments, *database, &SCRIPT, &mut lines);
        }
        lines
    };
    let scripts = clients.into_iter().zip((0..starts.len()).map(lines_of));
    outbox.nets[net].send(Observation::ScriptsRan(scripts.collect()));
}
