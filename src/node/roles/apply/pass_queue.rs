//! The unanswered passes of one net role, in ticket order.
//!
//! A pass is answered once it is at the head of its queue and Raft has decided it: its entry is
//! committed, its read index is applied, or it is aborted. Under a read lease, an independent pass
//! need not wait for its turn.

use std::collections::{HashSet, VecDeque};

use crate::node::shared::mail::{Pending, Source, Wants};
use crate::numbers::{Index, Millis, Ticket};
use crate::raft::GiveUpReason;

#[derive(Default)]
pub(super) struct PassQueue(VecDeque<Queued>);

struct Queued {
    pass: Pending,
    verdict: Verdict,
}

/// Raft's decision on a pass.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Undecided,
    Readable { index: Index, at_ms: Millis },
    Aborted(GiveUpReason),
}

impl Verdict {
    pub(crate) const UNKNOWN: Self = Self::Aborted(GiveUpReason::OutcomeUnknown);
}

/// How to answer a pass that has no committed entry.
#[derive(Clone, Copy)]
pub(super) enum Action {
    /// Run its reads at this time, or at the log's clock if that is later.
    Read {
        at_ms: Millis,
    },
    Abort(GiveUpReason),
}

impl PassQueue {
    pub(crate) fn push(&mut self, pass: Pending) {
        self.0.push_back(Queued { pass, verdict: Verdict::Undecided });
    }

    /// Ignores an unknown ticket: reads that ran ahead of a later entry are already answered.
    /// An abort is final, since a read index may still arrive for a read that was overtaken.
    pub(crate) fn decide(&mut self, ticket: Ticket, verdict: Verdict) {
        if let Some(position) = self.position_unless_aborted(ticket) {
            self.0[position].verdict = verdict;
        }
    }

    /// Aborts the reads that precede a write of the same client, if that write may take effect
    /// without waiting for its turn: they could otherwise see it. `may_overtake` tells that from
    /// the write's verdict.
    #[cold]
    pub(crate) fn abort_overtaken_reads(&mut self, may_overtake: impl Fn(Verdict) -> bool) {
        let mut writers = HashSet::new();
        for Queued { pass, verdict } in self.0.iter_mut().rev() {
            let clients = |source| {
                pass.steps.iter().filter(move |it| it.source == source).map(|it| it.connection)
            };
            if pass.wants == Wants::Commit {
                if may_overtake(*verdict) {
                    writers.extend(clients(Source::Entry));
                }
            } else if clients(Source::Reads).any(|client| writers.contains(&client)) {
                *verdict = Verdict::UNKNOWN;
            }
        }
    }

    /// Aborts the passes that wait for an entry or a read index.
    #[cold]
    pub(crate) fn abort_all(&mut self) {
        let waiting = self.0.iter_mut().filter(|queued| queued.pass.wants != Wants::Turn);
        waiting.for_each(|queued| queued.verdict = Verdict::UNKNOWN);
    }

    pub(crate) fn get(&self, ticket: Ticket) -> Option<&Pending> {
        self.position(ticket).map(|position| &self.0[position].pass)
    }

    fn position_unless_aborted(&self, ticket: Ticket) -> Option<usize> {
        self.position(ticket).filter(|at| !matches!(self.0[*at].verdict, Verdict::Aborted(_)))
    }

    fn position(&self, ticket: Ticket) -> Option<usize> {
        self.0.binary_search_by_key(&ticket, |queued| queued.pass.ticket).ok()
    }

    /// Lowers all read indexes to at most `limit`.
    pub(crate) fn cap_read_indexes(&mut self, limit: Index) {
        for queued in &mut self.0 {
            if let Verdict::Readable { index, .. } = &mut queued.verdict {
                *index = limit.min(*index);
            }
        }
    }

    /// The first pass, if it can be answered without an entry.
    #[inline]
    pub(crate) fn pop_ready(&mut self, applied_index: Index) -> Option<(Pending, Action)> {
        let first = self.0.front()?;
        let action = match (first.verdict, first.pass.wants) {
            (Verdict::Aborted(reason), _) => Action::Abort(reason),
            (Verdict::Readable { index, at_ms }, _) if index <= applied_index => {
                Action::Read { at_ms }
            }
            (_, Wants::Turn) => Action::Read { at_ms: 0 },
            _ => return None,
        };
        Some((self.0.pop_front()?.pass, action))
    }

    /// The first pass, if it precedes `committed`, whose entry is about to be applied.
    ///
    /// Its reads need no read index: that entry was appended after they arrived, so the state just
    /// before it includes every write that was acknowledged before they started.
    #[inline]
    pub(crate) fn pop_before(&mut self, committed: Ticket) -> Option<(Pending, Action)> {
        let first = self.0.front().filter(|first| first.pass.ticket < committed)?;
        let action = match first.verdict {
            Verdict::Aborted(reason) => Action::Abort(reason),
            Verdict::Readable { at_ms, .. } => Action::Read { at_ms },
            Verdict::Undecided => {
                assert_ne!(first.pass.wants, Wants::Commit, "proposals commit in order");
                Action::Read { at_ms: 0 }
            }
        };
        Some((self.0.pop_front()?.pass, action))
    }

    /// The pass whose entry is being applied.
    #[inline]
    pub(crate) fn pop_committed(&mut self, ticket: Ticket) -> Pending {
        let first = self.0.pop_front();
        let pass = first.expect("invariant: a pass arrives before its entry").pass;
        assert_eq!(pass.ticket, ticket, "all earlier passes are answered");
        pass
    }
}
