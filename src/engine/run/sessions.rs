//! Runs the requests of a batch that has [notes](crate::engine::state::sessions::notes).

use super::{Engine, Progress, Quota, Ran};
use crate::base::random::Random;
use crate::engine::base::event::EventClasses;
use crate::engine::base::reply::{Protocol, Reply, ReplyBound};
use crate::engine::command::batch::Command;
use crate::engine::command::lookup;
use crate::engine::command::prefetch::Prefetched;
use crate::engine::keyspace::SessionId;
use crate::engine::state::blocked::WaitEnd;
use crate::engine::state::replicated::Replicated;
use crate::engine::state::sessions::Adoption;
use crate::engine::state::sessions::notes::{Address, Event, Note, Notes, Span, Subject};
use crate::engine::state::sessions::receipts::{Allowance, NOT_RUN, copy_of};
use crate::numbers::{MemberId, Millis};

/// The most memory for receipts, and for sessions, whatever the memory limit.
const BYTES_MAX: usize = 64 << 20;

/// No further request of a span is recorded together with replies of this size.
const RECORD_BYTES: usize = 16 << 10;

/// A reply that is built only for its receipt may have this size before free memory is checked.
const UNCHECKED_BYTES: usize = 1 << 20;

const ONE_REQUEST: Progress = Progress { requests: 1, last: Ran::Replied, skipped: 0 };

/// The notes of the current batch that are still to come, in reverse order.
pub(super) struct Cursor {
    notes: Vec<Note>,
    /// The position of the next request.
    at: u32,
    /// What `Sessions::admit` has returned for the current span.
    admitted: Option<bool>,
}

impl Engine {
    /// Call after [`Engine::begin_batch`], with the batch's preamble.
    #[inline]
    pub(crate) fn set_notes(&mut self, preamble: Option<&[u8]>) {
        self.local.notes = preamble.map(|bytes| {
            let Notes(mut notes) = Notes::decode(bytes);
            notes.reverse();
            Box::new(Cursor { notes, at: 0, admitted: None })
        });
    }

    /// Like [`Engine::run_some`], but stops where a note begins or ends.
    #[inline(never)]
    pub(super) fn run_noted(
        &mut self,
        rest: &mut Prefetched<'_>,
        quota: Quota,
        reply: &mut Reply,
        now_ms: Millis,
        random: &mut Random,
    ) -> Option<Progress> {
        let mut cursor = self.local.notes.take()?;
        let Some(&Note { at, subject }) = cursor.notes.last() else {
            return self.run_some(rest, quota, reply, now_ms, random);
        };
        let count = if let Subject::Span(span) = subject { span.count } else { 1 };
        let end = if cursor.at < at { at } else { at.saturating_add(count) };
        let quota = Quota { requests: quota.requests.min(end.saturating_sub(cursor.at)), ..quota };
        if let (Subject::Span(span), true) = (&subject, cursor.at == at) {
            let (host, quota) = (self.current.origin, self.sessions_quota());
            cursor.admitted = self.sharding.sessions.admit(span, host, quota);
        }
        let progress = match (subject, cursor.admitted) {
            _ if cursor.at < at => self.run_some(rest, quota, reply, now_ms, random)?,
            (Subject::Span(span), Some(true)) if span.is_exact => {
                let first = span.first.saturating_add((cursor.at - at).into());
                let span =
                    Span { first, acknowledges: span.acknowledges && cursor.at == at, ..span };
                self.run_span(&span, rest, quota, reply, (now_ms, random))?
            }
            (Subject::Span(_), Some(_)) => self.run_some(rest, quota, reply, now_ms, random)?,
            (Subject::Span(_), None) => {
                rest.skip_next();
                reply.unbounded(|reply| reply.put(NOT_RUN));
                ONE_REQUEST
            }
            (Subject::Resolve, _) => {
                let progress = self.run_some(rest, quota, reply, now_ms, random)?;
                if let Ran::Waits(session) = progress.last {
                    self.report_ids(session, reply);
                }
                progress
            }
            (Subject::Event(event), _) => {
                rest.skip_next();
                self.run_event(event, reply);
                ONE_REQUEST
            }
        };
        cursor.at += progress.requests;
        cursor.notes.pop_if(|_| cursor.at >= at.saturating_add(count));
        self.local.notes = Some(cursor).filter(|it| !it.notes.is_empty());
        Some(progress)
    }

    /// Runs requests from `span.first` on, and keeps their replies.
    fn run_span(
        &mut self,
        span: &Span,
        rest: &mut Prefetched<'_>,
        mut quota: Quota,
        reply: &mut Reply,
        (now_ms, random): (Millis, &mut Random),
    ) -> Option<Progress> {
        let (start, written) = (reply.buffer.len(), reply.written());
        let (name, allowance) = (span.address.name, self.receipt_allowance());
        let (is_discarded, protocol) = (reply.is_discarded(), reply.protocol);
        reply.protocol = if span.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
        quota.reply_bytes = quota.reply_bytes.min(RECORD_BYTES);
        if is_discarded {
            self.bound_for_receipt(reply);
            quota.reply_bytes = RECORD_BYTES;
        }
        let progress = self.run_some(rest, quota, reply, now_ms, random);
        if let Some(Progress { requests, last: Ran::Waits(_), .. }) = progress {
            self.keep_served();
            self.sharding
                .sessions
                .set_blocked(name, span.first.saturating_add((requests - 1).into()));
        }
        let replies = (reply.written() - written, |to: &mut _| reply.copy_from(start, to));
        let receipts = &mut self.sharding.sessions.receipts;
        receipts.add((name, span.first), replies, span.acknowledges, allowance);
        reply.protocol = protocol;
        if is_discarded {
            reply.truncate(start);
            reply.set_bound(ReplyBound::Discard);
        }
        progress
    }

    /// Writes a line with the resolved ids of a blocked XREAD.
    fn report_ids(&self, session: SessionId, reply: &mut Reply) {
        let Some(waiter) = self.waiting.waiter_of(session).filter(|_| !reply.is_discarded()) else {
            return;
        };
        let (arguments, ids) = waiter.resolved();
        let line = [b"&", &arguments[arguments.len() - ids..].join(&b' ')[..], b"\r\n"].concat();
        reply.unbounded(|reply| reply.put(&line));
    }

    #[cold]
    fn run_event(&mut self, event: Event, reply: &mut Reply) {
        self.keyspace.settle();
        self.keep_served();
        let (host, now_ms, quota) =
            (self.current.origin, self.keyspace.clock_ms(), self.sessions_quota());
        let sessions = &mut self.sharding.sessions;
        match event {
            Event::Open { link, grace_ms } => sessions.open(link, host, Some(grace_ms), quota),
            Event::Close { link } => sessions.fence(link, true, now_ms),
            Event::End { client, is_agreed } => {
                sessions.end(SessionId { member: host, number: client }, is_agreed);
            }
            Event::Release { client } => {
                sessions.release(SessionId { member: host, number: client })
            }
            Event::Adopt { to, from, number, unanswered, fences, is_repeated } => {
                sessions.open(to.link, host, None, quota);
                if fences {
                    sessions.fence(from, false, now_ms);
                }
                let last = match sessions.adopt(to, host, from, number) {
                    Adoption::Moved { from, last } => {
                        self.hand_over_session(from, to, unanswered);
                        last
                    }
                    Adoption::Absent if !is_repeated => 0,
                    Adoption::Absent | Adoption::Unknown => return reply.unbounded(Reply::null),
                };
                if !reply.is_discarded() {
                    let receipts = &self.sharding.sessions.receipts;
                    reply.unbounded(|reply| receipts.write_history(to.name, last, reply));
                    // The history may have popped data, so its session must not be evicted.
                    self.local.stats.pops += 1;
                }
            }
        }
    }

    /// Moves a session's locks. Its entry node makes up for the watches and the blocked command.
    fn hand_over_session(&mut self, from: SessionId, to: Address, unanswered: u64) {
        let (request, allowance) = ((to.name, unanswered), self.receipt_allowance());
        let to = SessionId { member: self.current.origin, number: to.client };
        let is_awaited =
            unanswered > 0 && self.sharding.sessions.blocked_request(to) == Some(request);
        // Unlike a receipt, this works on every node.
        let is_put_back = is_awaited && self.put_back_popped(from);
        let Replicated { keyspace, waiting, locks, sharding, .. } = &mut self.replicated;
        if waiting.recall(keyspace, from) && is_awaited || is_put_back {
            sharding.sessions.receipts.add(request, copy_of(NOT_RUN), true, allowance);
        }
        waiting.handovers.forget_session(from);
        keyspace.drop_watches(from);
        locks.transfer(from, to);
    }

    /// Puts back what was last popped for a blocked client. Returns false if that is not recorded.
    fn put_back_popped(&mut self, session: SessionId) -> bool {
        let Some(index) = self.waiting.handovers.index_of(session) else { return false };
        let [number, index] = [session.number, index].map(|it| it.to_string());
        let arguments = [&b"CLIENTS"[..], number.as_bytes(), index.as_bytes()];
        let id = lookup(b"raft.return").expect("invariant: it is in the table");
        let command = Command::new(id, 0, arguments.into_iter().collect());
        let origin = std::mem::replace(&mut self.current.origin, session.member);
        self.run(&command, &mut Reply::default(), self.keyspace.clock_ms(), &mut Random::new(0));
        self.current.origin = origin;
        self.keyspace.settle();
        self.follow_own_changes();
        self.waiting.handovers.index_of(session).is_none()
    }

    /// Keeps the outcomes of the blocked commands that have ended since the last call.
    #[inline(never)]
    pub(super) fn keep_served(&mut self) {
        let allowance = self.receipt_allowance();
        let Replicated { waiting, sharding, .. } = &mut self.replicated;
        for served in waiting.newly_served() {
            let Some(request) = sharding.sessions.blocked_request(served.session) else { continue };
            let receipts = &mut sharding.sessions.receipts;
            match &mut served.end {
                WaitEnd::Again(_) => receipts.add(request, copy_of(NOT_RUN), false, allowance),
                WaitEnd::Reply(reply)
                | WaitEnd::Elements { reply, .. }
                | WaitEnd::Denied { reply, .. } => {
                    receipts.add(request, copy_of(reply), false, allowance);
                    if served.session.member != self.local.member {
                        *reply = Vec::new();
                    }
                }
            }
        }
    }

    /// Starts the grace period of the sessions whose hosts have left the cluster.
    pub(super) fn detach_sessions(&mut self, is_member: impl Fn(MemberId) -> bool) {
        let Replicated { keyspace, waiting, sharding, .. } = &mut self.replicated;
        sharding.sessions.keep_members(&is_member, keyspace.clock_ms());
        let blocked = waiting.waiters().values().map(|it| it.session);
        let gone = blocked.filter(|it| !is_member(it.member) && sharding.sessions.contains(*it));
        Vec::from_iter(gone).into_iter().for_each(|it| _ = waiting.recall(keyspace, it));
    }

    /// Ends the sessions whose grace period is over.
    #[cold]
    pub(super) fn expire_sessions(&mut self) {
        let Replicated { keyspace, waiting, locks, sharding, .. } = &mut self.replicated;
        for session in sharding.sessions.expire(keyspace.clock_ms()) {
            waiting.recall(keyspace, session);
            keyspace.drop_watches(session);
            for (database, key) in locks.end_session(keyspace, session, true) {
                keyspace.remove(database, &key);
                keyspace.notify(EventClasses::GENERIC, "del", database, &key);
            }
        }
        keyspace.settle();
    }

    fn sessions_quota(&self) -> usize {
        self.keyspace.pools().map_or(BYTES_MAX, |it| it.sessions().min(BYTES_MAX))
    }

    fn receipt_allowance(&self) -> Allowance {
        let bytes_max = self.keyspace.pools().map_or(BYTES_MAX, |it| it.receipts().min(BYTES_MAX));
        Allowance { bytes_max, spill: self.local.memory.hooks.spill }
    }

    /// Bounds a reply that only another node sends.
    pub(super) fn bound_for_receipt(&self, reply: &mut Reply) {
        reply.set_bound_after(self.local.memory.hooks.receipt_bound, UNCHECKED_BYTES);
    }
}
