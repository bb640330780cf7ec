//! HOTKEYS: finds the keys that take the most CPU time and network bytes in the whole cluster.
//!
//! Only the [`Session`] is replicated: its options, and when it starts and ends. Each node counts
//! the commands of its own clients in a [`Tracker`], so a write is counted once although every node
//! runs it. A node that joins during a session takes part from then on; one that leaves takes its
//! counts with it.
//!
//! HOTKEYS GET gathers the counts through the log. Its node proposes `RAFT.HOTKEYS COLLECT`, and
//! each node that applies this proposes its [`Report`]. Nothing is exchanged otherwise, and without
//! a session no command does any extra work.

mod report;
mod session;
#[cfg(test)]
mod tests;
pub(crate) mod top;

use std::collections::BTreeMap;

pub(crate) use self::report::Report;
pub(crate) use self::session::Session;
use self::top::TopKeys;
use crate::base::random::Random;
use crate::engine::base::slot::key_slot;
use crate::engine::command::batch::Command;
use crate::engine::command::{keys_of, spec};
use crate::numbers::{MemberId, Millis};

/// Longer keys are counted and shown by this many of their first bytes.
const KEY_BYTES_MAX: usize = 512;

/// Keys per metric in a report. Four times the largest COUNT, so that a key can be among the
/// hottest of the cluster without being so on each node.
const REPORTED_KEYS_MAX: usize = 256;

/// One value for CPU time in nanoseconds, and one for network bytes.
type PerMetric<T> = [T; 2];

/// The sums over commands, whatever their keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Totals {
    all: PerMetric<u64>,
    /// Commands in the selected slots.
    selected: PerMetric<u64>,
    /// Those of them that were sampled.
    sampled: PerMetric<u64>,
}

/// The node-local side of a session.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tracker {
    /// The session that the counts belong to. It changes without a command if a snapshot is loaded.
    session: u64,
    /// The session's DURATION is over. Reads notice that, although they do not advance the clock.
    has_expired: bool,
    totals: Totals,
    top: PerMetric<TopKeys>,
    /// The latest report of each member.
    reports: BTreeMap<MemberId, Report>,
    is_report_due: bool,
    /// The index of the last COLLECT that this node proposed.
    collected_at: Option<u64>,
}

impl Tracker {
    /// Discards the counts of any other session.
    fn follow(&mut self, session: &Session) {
        if self.session != session.id {
            self.clear();
            self.session = session.id;
        }
    }

    pub(in crate::engine) fn clear(&mut self) {
        let Self { is_report_due, collected_at, .. } = *self;
        *self = Self { is_report_due, collected_at, ..Self::default() };
    }

    /// Whether this node's commands must be passed to [`Self::record`].
    #[inline]
    pub(in crate::engine) fn is_counting(&self, session: Option<&Session>, now_ms: Millis) -> bool {
        session.is_some_and(|session| {
            session.is_active(now_ms) && !(self.has_expired && self.session == session.id)
        })
    }

    /// Counts a command of this node's clients. Its cost is divided evenly among its keys.
    pub(in crate::engine) fn record(
        &mut self,
        session: &Session,
        command: &Command<'_>,
        (nanos, reply_bytes): (u64, usize),
        now_ms: Millis,
    ) {
        self.follow(session);
        self.has_expired = !session.is_active(now_ms);
        let spec = spec(command.id);
        // Nodes propose these themselves.
        if self.has_expired || spec.name.starts_with("raft.") {
            return;
        }
        let argv: Vec<&[u8]> = std::iter::once(spec.name.as_bytes())
            .chain(command.arguments.iter().copied())
            .collect();
        let cost = [nanos, (request_bytes(&argv) + reply_bytes) as u64];
        add(&mut self.totals.all, cost);
        let mut keys: Vec<&[u8]> = keys_of(spec, &argv).into_iter().map(|at| argv[at]).collect();
        let key_count = keys.len() as u64;
        keys.retain(|key| session.selects(key_slot(key)));
        if keys.is_empty() {
            return;
        }
        add(&mut self.totals.selected, cost);
        // The running total seeds the draw. Its timing noise keeps it from following the workload.
        let seed = self.totals.all[0] ^ self.totals.all[1].rotate_left(32);
        if Random::new(seed).below_u64(session.sample_ratio) > 0 {
            return;
        }
        add(&mut self.totals.sampled, cost);
        for metric in (0..2).filter(|metric| session.metrics[*metric]) {
            for key in &keys {
                self.top[metric].add(truncated(key), cost[metric] / key_count);
            }
        }
    }

    /// Asks this node for a report. `own_index` is the entry's index if this node proposed it.
    pub(in crate::engine) fn request_report(&mut self, own_index: Option<u64>) {
        self.is_report_due = true;
        self.collected_at = own_index.or(self.collected_at);
    }

    pub(in crate::engine) fn receive(
        &mut self,
        session: &Session,
        member: MemberId,
        report: Report,
    ) {
        self.follow(session);
        if report.session == session.id {
            self.reports.insert(member, report);
        }
    }

    pub(in crate::engine) fn keep_members(&mut self, is_member: impl Fn(MemberId) -> bool) {
        self.reports.retain(|member, _| is_member(*member));
    }

    /// This node's report as of entry `index`, if one has been requested since the last call.
    pub(crate) fn take_report(&mut self, session: &Session, index: u64) -> Option<Report> {
        self.follow(session);
        std::mem::take(&mut self.is_report_due).then(|| Report {
            session: session.id,
            index,
            totals: self.totals,
            process_ms: [0; 2],
            keys: self.top.each_ref().map(|top| top.heaviest(REPORTED_KEYS_MAX)),
        })
    }

    /// The index of this node's COLLECT, if one has been applied since the last call.
    pub(crate) fn take_collected(&mut self) -> Option<u64> {
        self.collected_at.take()
    }

    /// How many of `members` have not reported since entry `index`.
    pub(crate) fn missing(&self, members: &[MemberId], index: u64) -> usize {
        let has_reported = |member| self.reports.get(member).is_some_and(|it| it.index >= index);
        members.iter().filter(|member| !has_reported(*member)).count()
    }

    /// The sum of the latest reports of all members.
    pub(crate) fn sum(&self) -> Report {
        Report::sum(self.reports.values())
    }
}

fn add(sums: &mut PerMetric<u64>, more: PerMetric<u64>) {
    *sums = [0, 1].map(|metric| sums[metric].saturating_add(more[metric]));
}

fn truncated(key: &[u8]) -> &[u8] {
    &key[..key.len().min(KEY_BYTES_MAX)]
}

/// The size of a command in RESP.
fn request_bytes(argv: &[&[u8]]) -> usize {
    let header = |count: usize| count.max(1).ilog10() as usize + 4;
    header(argv.len()) + argv.iter().map(|it| header(it.len()) + it.len() + 2).sum::<usize>()
}
