//! Answers HOTKEYS GET, and reports this node's counts. See [`crate::engine::state::hotkeys`].
//!
//! A node runs one round of collection at a time. Clients that arrive during it share the next.

use super::outbox::Outbox;
use super::state_machine::StateMachine;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::state::hotkeys::Session;
use crate::node::host::process::cpu_seconds;
use crate::node::shared::mail::{ClientHandle, Proposal};
use crate::numbers::{MemberId, Millis};
use crate::raft::Now;

/// How long COLLECT may take to be applied. It covers an election.
const COLLECT_TIMEOUT_MS: Millis = 5000;

/// How long the nodes then have to report. After that, the reply says how many are missing.
const REPORT_TIMEOUT_MS: Millis = 2000;

#[derive(Default)]
pub(super) struct Hotkeys {
    monotonic_ms: Millis,
    /// The clock of the log.
    log_ms: Millis,
    round: Option<Round>,
    /// Clients that wait for the next round, and the members as of the last one's request.
    queued: Vec<(ClientHandle, Protocol)>,
    members: Vec<MemberId>,
    process_time: Option<ProcessTime>,
}

struct Round {
    clients: Vec<(ClientHandle, Protocol)>,
    members: Vec<MemberId>,
    /// The index of its COLLECT, once that is applied.
    index: Option<u64>,
    deadline_ms: Millis,
}

/// The CPU time of this process when a session started and ended.
struct ProcessTime {
    session: u64,
    start_ms: [u64; 2],
    end_ms: Option<[u64; 2]>,
}

impl Hotkeys {
    #[inline]
    pub(crate) fn set_now(&mut self, now: Now, log_ms: Millis) {
        (self.monotonic_ms, self.log_ms) = (now.monotonic_ms, log_ms);
    }

    pub(crate) fn request(&mut self, client: (ClientHandle, Protocol), members: Vec<MemberId>) {
        self.queued.push(client);
        self.members = members;
    }

    #[inline]
    pub(crate) fn turn(&mut self, machine: &mut StateMachine, outbox: &Outbox) {
        let is_asked = self.round.is_some() || !self.queued.is_empty();
        if is_asked || machine.engine.hotkeys().0.is_some() {
            self.advance(machine, outbox);
        }
    }

    #[cold]
    fn advance(&mut self, machine: &mut StateMachine, outbox: &Outbox) {
        let keyspace = &machine.engine.keyspace;
        let now_ms = keyspace.steps.cluster_time(self.log_ms).max(keyspace.clock_ms());
        let applied = machine.applied_index().0;
        let (session, tracker) = machine.engine.hotkeys();
        if let Some(session) = session {
            let time = ProcessTime::follow(&mut self.process_time, session, now_ms);
            if let Some(mut report) = tracker.take_report(session, applied) {
                report.process_ms = time.spent_ms();
                propose(outbox, b"REPORT", report.to_arguments());
            }
        }
        let collected = tracker.take_collected();
        if let Some(round) = &mut self.round {
            if round.index.is_none() && collected.is_some() {
                (round.index, round.deadline_ms) =
                    (collected, self.monotonic_ms + REPORT_TIMEOUT_MS);
            }
            let is_late = self.monotonic_ms >= round.deadline_ms;
            let missing = round.index.map(|index| tracker.missing(&round.members, index));
            match (missing, session) {
                (None, _) if is_late => {
                    round.answer(outbox, |reply| reply.error_text("TIMEOUT no quorum for read"));
                }
                (Some(_), None) => round.answer(outbox, Reply::null),
                (Some(missing), Some(session)) if missing == 0 || is_late => {
                    let sum = tracker.sum();
                    round.answer(outbox, |reply| sum.write(session, now_ms, missing, reply));
                }
                _ => return,
            }
        }
        self.round = (!self.queued.is_empty()).then(|| {
            propose(outbox, b"COLLECT", Vec::new());
            Round {
                clients: std::mem::take(&mut self.queued),
                members: std::mem::take(&mut self.members),
                index: None,
                deadline_ms: self.monotonic_ms + COLLECT_TIMEOUT_MS,
            }
        });
    }
}

impl Round {
    fn answer(&self, outbox: &Outbox, write: impl Fn(&mut Reply)) {
        for &(client, protocol) in &self.clients {
            let mut reply = Reply::new(protocol);
            write(&mut reply);
            outbox.answer(client, reply);
        }
    }
}

impl ProcessTime {
    /// Reads the CPU time if the session has started or ended since the last call.
    fn follow<'a>(known: &'a mut Option<Self>, session: &Session, now_ms: Millis) -> &'a Self {
        known.take_if(|known| known.session != session.id);
        let start = || Self { session: session.id, start_ms: process_ms(), end_ms: None };
        let time = known.get_or_insert_with(start);
        if !session.is_active(now_ms) {
            time.end_ms.get_or_insert_with(process_ms);
        }
        time
    }

    fn spent_ms(&self) -> [u64; 2] {
        let end_ms = self.end_ms.unwrap_or_else(process_ms);
        [0, 1].map(|kind| end_ms[kind].saturating_sub(self.start_ms[kind]))
    }
}

/// User and system time.
fn process_ms() -> [u64; 2] {
    let seconds = cpu_seconds();
    [seconds.user, seconds.system].map(|seconds| (seconds * 1e3).round() as u64)
}

fn propose(outbox: &Outbox, form: &[u8], mut arguments: Vec<Vec<u8>>) {
    arguments.insert(0, form.to_vec());
    outbox.nets[0].send(Proposal::Hotkeys(arguments));
}
