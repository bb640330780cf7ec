//! Linearizable reads without a log entry (dissertation 6.4): read indexes and read rounds.
//!
//! [`OwnReads`] holds the pending reads of this node's clients, on leaders and followers alike.
//! [`Rounds`] is the leader's side: it collects requests, and one heartbeat round confirms all
//! requests collected before the round began. Round numbers only increase within a term, so a
//! delayed response cannot confirm a later read.

use std::collections::VecDeque;
use std::mem;

use super::lease::is_lease_id;
use super::origin::{GiveUpReason, GivenUp};
use super::types::{Index, MemberId, Millis, Round, Stream, Ticket};

/// Maximum number of unconfirmed rounds. A second round lets reads that arrive during a round trip
/// start immediately; more rounds would only add messages.
const ROUNDS_INFLIGHT_MAX: usize = 2;

/// The read may run as soon as `index` is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadReady {
    pub stream: Stream,
    pub ticket: Ticket,
    pub index: Index,
    /// The leader's clock when it confirmed the read.
    pub at_ms: Millis,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct OwnRead {
    /// The read index request that covers this read.
    request_id: u64,
    stream: Stream,
    ticket: Ticket,
    /// Measured on the [`RequestClock`](super::request_timeout::RequestClock).
    submitted_ms: Millis,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct OwnReads {
    /// Invariant: request ids never decrease along the queue.
    queue: VecDeque<OwnRead>,
    last_request_id: u64,
    /// Confirmed reads whose index is not yet known to be committed, with their submission times.
    confirmed: VecDeque<(ReadReady, Millis)>,
    /// Whether a pending read has yet to be sent to the current leader.
    wanted: bool,
    repeat_at_ms: Millis,
}

impl OwnReads {
    pub(crate) fn pending(&self) -> usize {
        self.queue.len() + self.confirmed.len()
    }

    pub(crate) fn submit(&mut self, stream: Stream, ticket: Ticket, awake_ms: Millis) {
        let request_id = self.last_request_id + 1;
        self.queue.push_back(OwnRead { request_id, stream, ticket, submitted_ms: awake_ms });
        self.wanted = true;
    }

    /// Marks the pending reads for resending, after a leader change or a reconnect.
    pub(crate) fn ask_again(&mut self) {
        self.wanted = !self.queue.is_empty();
    }

    /// Makes the confirmed reads wait for a new read index. Their current one may refer to an
    /// uncommitted entry ([`Raft::commit_early`](super::Raft::commit_early)) that a new leader
    /// drops, so that the log might never reach it.
    pub(crate) fn forget_indexes(&mut self) {
        let request_id = self.queue.front().map_or(self.last_request_id, |read| read.request_id);
        for (ReadReady { stream, ticket, .. }, submitted_ms) in self.confirmed.drain(..).rev() {
            self.queue.push_front(OwnRead { request_id, stream, ticket, submitted_ms });
        }
    }

    /// Marks the request for resending if the response is so late that it or the request must have
    /// been lost. Returns whether it did.
    pub(crate) fn ask_again_if_overdue(&mut self, now: Millis) -> bool {
        if self.queue.is_empty() || self.wanted || now < self.repeat_at_ms {
            return false;
        }
        self.wanted = true;
        true
    }

    /// Returns the id of the request to send now, if any, and schedules a retry for `repeat_at_ms`.
    pub(crate) fn take_request(&mut self, repeat_at_ms: Millis) -> Option<u64> {
        if !mem::take(&mut self.wanted) {
            return None;
        }
        let id = self.queue.back()?.request_id;
        self.last_request_id = id;
        self.repeat_at_ms = repeat_at_ms;
        Some(id)
    }

    /// Handles the leader's response to all requests up to `request_id`.
    pub(crate) fn ready(&mut self, request_id: u64, index: Index, at_ms: Millis) {
        while self.queue.front().is_some_and(|read| read.request_id <= request_id) {
            let OwnRead { stream, ticket, submitted_ms, .. } =
                self.queue.pop_front().expect("invariant: it has a front");
            let ready = ReadReady { stream, ticket, index, at_ms };
            self.confirmed.push_back((ready, submitted_ms));
        }
    }

    /// Removes the reads that can run once `commit_index` is applied. The others stay here, where
    /// they can time out, because the entries they need may never arrive.
    pub(crate) fn take_readable(&mut self, commit_index: Index, reads: &mut Vec<ReadReady>) {
        while self.confirmed.front().is_some_and(|(read, _)| read.index <= commit_index) {
            reads.extend(self.confirmed.pop_front().map(|(read, _)| read));
        }
    }

    /// Caps all read indexes at `last`. After a forced recovery, entries that the old cluster
    /// committed after `last` will never arrive.
    pub(crate) fn cut_off_at(&mut self, last: Index) {
        self.confirmed.iter_mut().for_each(|(read, _)| read.index = read.index.min(last));
    }

    /// Aborts reads that have waited for `timeout`.
    pub(crate) fn abort(&mut self, timeout: Millis, awake_ms: Millis, given_up: &mut Vec<GivenUp>) {
        let is_over = |submitted_ms: Millis| awake_ms.saturating_sub(submitted_ms) >= timeout;
        let reason = GiveUpReason::NeverSent;
        let over = self.confirmed.iter().take_while(|(_, submitted_ms)| is_over(*submitted_ms));
        for (ReadReady { stream, ticket, .. }, _) in self.confirmed.drain(..over.count()) {
            given_up.push(GivenUp { stream, ticket, reason });
        }
        let over = self.queue.iter().take_while(|read| is_over(read.submitted_ms));
        for OwnRead { stream, ticket, .. } in self.queue.drain(..over.count()) {
            given_up.push(GivenUp { stream, ticket, reason });
        }
        self.wanted &= !self.queue.is_empty();
    }
}

/// A member that asked for a read index, the leader itself included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Request {
    pub(crate) reader: MemberId,
    pub(crate) id: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct PendingRound {
    round: Round,
    index: Index,
    requests: Vec<Request>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Rounds {
    current: Round,
    /// At most one read and one lease per reader, since a later request covers the earlier ones.
    gathering: Vec<Request>,
    inflight: VecDeque<PendingRound>,
}

impl Rounds {
    /// The newest round; messages sent from now on carry it.
    pub(crate) fn current(&self) -> Round {
        self.current
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.inflight.is_empty()
    }

    pub(crate) fn unconfirmed(&self) -> usize {
        let asked: usize = self.inflight.iter().map(|pending| pending.requests.len()).sum();
        self.gathering.len() + asked
    }

    pub(crate) fn gather(&mut self, reader: MemberId, id: u64) {
        let is_alike =
            |it: &&mut Request| it.reader == reader && is_lease_id(it.id) == is_lease_id(id);
        match self.gathering.iter_mut().find(is_alike) {
            Some(request) => request.id = request.id.max(id),
            None => self.gathering.push(Request { reader, id }),
        }
    }

    /// Whether requests have been collected, and the in-flight limit allows another round.
    pub(crate) fn can_begin(&self) -> bool {
        !self.gathering.is_empty() && self.inflight.len() < ROUNDS_INFLIGHT_MAX
    }

    /// Starts a round for all collected requests, if it [can](Self::can_begin). `index` must cover
    /// every entry that was committed when they were collected.
    /// Precondition: an entry of this term is committed (dissertation 6.4, step 1).
    pub(crate) fn begin(&mut self, index: Index) -> bool {
        if !self.can_begin() {
            return false;
        }
        self.current = self.current.next();
        let requests = mem::take(&mut self.gathering);
        self.inflight.push_back(PendingRound { round: self.current, index, requests });
        true
    }

    /// Takes the requests of the oldest round, if a quorum has confirmed it.
    pub(crate) fn take_confirmed(&mut self, answered: Round) -> Option<(Index, Vec<Request>)> {
        if self.inflight.front()?.round > answered {
            return None;
        }
        self.inflight.pop_front().map(|pending| (pending.index, pending.requests))
    }
}

#[cfg(test)]
mod tests {
    use super::{OwnReads, ROUNDS_INFLIGHT_MAX, Request, Rounds};
    use crate::raft::types::{Index, MemberId, Round, Ticket};

    #[test]
    fn one_round_confirms_everything_gathered_before_it_and_nothing_after() {
        let mut rounds = Rounds::default();
        rounds.gather(MemberId(2), 5);
        rounds.gather(MemberId(2), 7);
        rounds.gather(MemberId(3), 1);
        assert!(rounds.begin(Index(10)));
        rounds.gather(MemberId(2), 8);
        assert_eq!(rounds.take_confirmed(Round(0)), None);
        let (index, requests) = rounds.take_confirmed(Round(1)).unwrap();
        assert_eq!(index, Index(10));
        let expected =
            [Request { reader: MemberId(2), id: 7 }, Request { reader: MemberId(3), id: 1 }];
        assert_eq!(requests, expected);
        assert_eq!(rounds.take_confirmed(Round(1)), None);
        assert!(rounds.begin(Index(11)));
        assert_eq!(rounds.take_confirmed(Round(1)), None, "a round is never used twice");
        assert!(rounds.take_confirmed(Round(2)).is_some());
    }

    #[test]
    fn rounds_in_flight_are_bounded_and_reads_wait_for_the_next() {
        let mut rounds = Rounds::default();
        for id in 0..10 {
            rounds.gather(MemberId(2), id);
            rounds.begin(Index(1));
        }
        assert_eq!(rounds.current(), Round(ROUNDS_INFLIGHT_MAX as u64));
        rounds.take_confirmed(rounds.current());
        assert!(rounds.begin(Index(2)));
    }

    #[test]
    fn an_answer_releases_only_reads_that_its_request_covers() {
        let mut own = OwnReads::default();
        own.submit(0, Ticket(1), 0);
        own.submit(1, Ticket(2), 0);
        let first = own.take_request(10).unwrap();
        own.submit(0, Ticket(3), 0);
        let mut ready = Vec::new();
        own.ready(first, Index(4), 0);
        own.take_readable(Index(3), &mut ready);
        assert!(ready.is_empty(), "it has yet to learn that the index is committed");
        own.take_readable(Index(4), &mut ready);
        assert_eq!(ready.iter().map(|r| r.ticket.0).collect::<Vec<_>>(), [1, 2]);
        let second = own.take_request(10).unwrap();
        assert!(second > first);
        assert_eq!(own.take_request(10), None);
        assert!(!own.ask_again_if_overdue(9));
        assert!(own.ask_again_if_overdue(10));
        assert_eq!(own.take_request(20), Some(second));
    }

    #[test]
    fn a_read_times_out_whatever_it_waits_for() {
        let mut own = OwnReads::default();
        own.submit(0, Ticket(1), 0);
        let first = own.take_request(10).unwrap();
        own.ready(first, Index(9), 0);
        own.submit(0, Ticket(2), 1);
        let mut given_up = Vec::new();
        own.abort(5, 4, &mut given_up);
        assert!(given_up.is_empty());
        own.abort(5, 5, &mut given_up);
        assert_eq!(given_up.iter().map(|it| it.ticket.0).collect::<Vec<_>>(), [1]);
        own.abort(5, 6, &mut given_up);
        assert_eq!(given_up.iter().map(|it| it.ticket.0).collect::<Vec<_>>(), [1, 2]);
        own.take_readable(Index(9), &mut Vec::new());
        assert_eq!((own.pending(), own.take_request(20)), (0, None));
    }
}
