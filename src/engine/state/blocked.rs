//! Blocked clients: BLPOP and similar commands, XREAD and XREADGROUP with BLOCK, and LOCK with
//! WAIT.
//!
//! Blocked clients are replicated state. A command that has nothing to return registers a
//! [`Waiter`] on every node. After each command or transaction that changes a key, the commands
//! blocked on that key are retried in log order, regardless of which node their clients are on.
//! Every node removes the popped elements, and the client's node sends the reply. Timeouts use the
//! cluster clock.
//!
//! A key has one [`Queue`] for each thing that its clients need, such as an entry for their
//! consumer group. If the key has nothing for the first client of a queue, it has nothing for the
//! others, so the cost of a write does not depend on how many clients stay blocked. Only the first
//! therefore knows when the next pending entry can be claimed, and it passes that on as it leaves.
//!
//! Each retry first checks the permissions of the client's user. If they have been
//! revoked, the client gets NOPERM and the data is left for the next client.
//!
//! When the leader loses contact with a node, that node's clients are skipped
//! ([`BlockedClients::pass_over`]). Elements popped for a client that definitely did not receive
//! them are put back ([`super::handover`]).

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::acl::Denied;
use super::handover::{Handover, Handovers, Taken};
use super::script_log::ScriptDenial;
use crate::base::limits::WAITING_BYTES_MAX;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::pools::Kind;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::base::skew::Skew;
use crate::engine::command::batch::{Arguments, Batch, Caller};
use crate::engine::command::{Awaited, CommandId, Need, keys_of, spec};
use crate::engine::keyspace::{Keyspace, Place, SessionId};
use crate::level::Feature;
use crate::numbers::{MemberId, Millis};

/// A blocked client and its command.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Waiter {
    pub session: SessionId,
    pub protocol: Protocol,
    pub database: u8,
    pub command: CommandId,
    /// The arguments for retrying the command, normalized so that they do not depend on when it
    /// arrived.
    pub arguments: Vec<SmallBytes>,
    /// The keys that the client is blocked on, without duplicates.
    pub keys: Vec<SmallBytes>,
    /// When the command times out, or `Millis::MAX` for never. With [`UNTIL`], the time of the next
    /// retry.
    pub deadline_ms: Millis,
}

/// Prefixed to the arguments of a blocked XREADGROUP with CLAIM, which can become ready through the
/// passage of time alone. It is followed by the timeout deadline, then the client's arguments.
pub(crate) const UNTIL: &[u8] = b"UNTIL";

/// Parses the deadline that follows [`UNTIL`].
pub(crate) fn end_of_wait(argument: &[u8]) -> Option<Millis> {
    str::from_utf8(argument).ok()?.parse().ok()
}

/// A client that has been unblocked, and the outcome.
#[derive(Debug)]
pub struct Served {
    pub session: SessionId,
    pub end: WaitEnd,
}

/// The outcome of a blocking command.
#[derive(Debug)]
pub enum WaitEnd {
    Reply(Vec<u8>),
    /// A reply whose elements must be put back if it cannot be delivered. Log entry `index` popped
    /// them.
    Elements {
        reply: Vec<u8>,
        index: u64,
    },
    /// The client was skipped because its node was unreachable, or its elements were put back. If
    /// it is still connected, its node proposes this batch to block it again.
    Again(Batch),
    /// The client's user may no longer run the command. Its node adds the denial to ACL LOG.
    Denied {
        reply: Vec<u8>,
        denial: Box<ScriptDenial>,
    },
}

/// What happens when a blocked client's deadline passes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    Ended,
    /// This blocked client's command must be retried, since enough time may have passed for it to
    /// succeed.
    Again(u64),
}

/// Why a client was unblocked without receiving data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unserved {
    TimedOut,
    Unblocked,
}

/// The reply to a client unblocked by CLIENT UNBLOCK with ERROR.
pub(crate) const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ERR too many clients wait for keys")]
pub struct TooManyBlocked;

/// The clients that need the same thing from the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Queue {
    /// The key's id in `by_key`.
    key: u64,
    /// See [`Waiter::need_hash`].
    need: u64,
}

/// Invariant: `users`, `by_session`, `by_key`, `queues`, `by_lock` and `deadlines` index only the
/// entries of `waiters`. Each session has at most one waiter.
#[derive(Debug, Default)]
pub struct BlockedClients {
    /// Keyed by arrival order.
    waiters: BTreeMap<u64, Waiter>,
    /// The name of each waiter's ACL user. One from a cluster before 0.4 has none.
    users: BTreeMap<u64, SmallBytes>,
    next_number: u64,
    by_session: BTreeMap<SessionId, u64>,
    /// The keys for whose data clients are blocked, each with a node-local id.
    by_key: BTreeMap<Place, u64>,
    last_key_id: u64,
    /// The clients that are blocked on those keys.
    queues: BTreeSet<(Queue, u64)>,
    /// Clients blocked until they can acquire a lock, that is, until its key is gone.
    by_lock: BTreeMap<Place, BTreeSet<u64>>,
    deadlines: BTreeSet<(Millis, u64)>,
    bytes: usize,
    group_readers: usize,
    /// Popped elements that may have to be put back.
    pub handovers: Handovers,
    served: Vec<Served>,
    /// How many of those [`Self::newly_served`] has returned.
    seen_served: usize,
    /// Commands unblocked without data since the last [`Self::take_unserved`].
    unserved: Vec<(CommandId, Unserved)>,
}

impl Waiter {
    /// Whether the client reads for a consumer group, which can be deleted while it is blocked.
    fn is_of_group(&self) -> bool {
        spec(self.command).awaits == Some(Awaited::Group)
    }

    fn is_for_lock(&self) -> bool {
        spec(self.command).awaits == Some(Awaited::Lock)
    }

    /// Whether its deadline is the time of a retry. See [`UNTIL`].
    fn is_claiming(&self) -> bool {
        self.end_and_arguments().1.len() < self.arguments.len()
    }

    pub(in crate::engine) fn need(&self) -> Need<'_> {
        let arguments = || self.end_and_arguments().1.iter().map(|it| &**it);
        let find = spec(self.command).need;
        find.and_then(|find| find(&arguments().collect::<Arguments<'_>>())).unwrap_or(Need::Nothing)
    }

    /// Identifies what the client awaits and needs, without a copy of a group's name for each key.
    fn need_hash(&self) -> u64 {
        let awaited = spec(self.command).awaits.map_or(u8::MAX, |it| it as u8).into();
        match self.need() {
            Need::Nothing => awaited,
            Need::Elements(count) => xxh3_64_with_seed(&(count as u64).to_le_bytes(), awaited),
            Need::Undelivered(group) => xxh3_64_with_seed(group, awaited),
            Need::Alike(hash) => hash,
        }
    }

    /// The timeout deadline and the client's original arguments.
    pub(in crate::engine) fn end_and_arguments(&self) -> (Millis, &[SmallBytes]) {
        match &self.arguments[..] {
            // A client cannot forge this prefix: it would get a syntax error.
            [word, end_ms, said @ ..] if self.is_of_group() && **word == *UNTIL => {
                (end_of_wait(end_ms).unwrap_or(self.deadline_ms), said)
            }
            said => (self.deadline_ms, said),
        }
    }

    pub(super) fn follow_step(&mut self, step: Skew) {
        let (end_ms, _) = self.end_and_arguments();
        if !self.is_claiming() {
            self.deadline_ms = step.translate(end_ms);
            return;
        }
        // The next retry depends on the times of deliveries, which do not move.
        self.arguments[1] = SmallBytes::new(step.translate(end_ms).to_string().as_bytes());
        self.deadline_ms = self.deadline_ms.min(step.translate(end_ms));
    }

    /// The arguments that mean the same at any later time, and how many of the last ones are the
    /// ids of an XREAD. `$` is already resolved. A stream had no entries if `+` has blocked on it.
    pub(in crate::engine) fn resolved(&self) -> (Vec<&[u8]>, usize) {
        let (spec, (_, arguments)) = (spec(self.command), self.end_and_arguments());
        let mut argv = vec![spec.name.as_bytes()];
        argv.extend(arguments.iter().map(|it| &**it));
        let ids = if spec.awaits == Some(Awaited::Stream) { keys_of(spec, &argv).len() } else { 0 };
        argv.iter_mut().rev().take(ids).filter(|it| **it == b"+").for_each(|it| *it = b"0-0");
        (argv.split_off(1), ids)
    }

    pub fn bytes(&self) -> usize {
        let of = |args: &[SmallBytes]| {
            args.iter().map(|arg| size_of::<SmallBytes>() + arg.len()).sum::<usize>()
        };
        size_of::<Self>() + of(&self.arguments) + 2 * of(&self.keys)
    }
}

fn user_bytes(name: &[u8]) -> usize {
    size_of::<SmallBytes>() + name.len()
}

/// The footprint of blocked clients with this many accounted bytes. Each of their distinct keys has
/// a third copy here, and a fourth in the keyspace's index.
pub(in crate::engine) fn footprint(clients: usize, keys: usize, bytes: usize) -> usize {
    bytes + bytes / 2 + 192 * clients + 320 * keys
}

impl BlockedClients {
    /// Excludes the handovers.
    pub(crate) fn footprint(&self) -> usize {
        footprint(self.waiters.len(), self.key_count(), self.bytes)
    }

    /// Blocks a client, replacing any earlier waiter of the same session.
    pub fn add(
        &mut self,
        keyspace: &mut Keyspace,
        waiter: Waiter,
        user: Option<&[u8]>,
    ) -> Result<(), TooManyBlocked> {
        self.drop_session(keyspace, waiter.session);
        self.handovers.forget_session(waiter.session);
        self.handovers.forget_returned(waiter.database, &waiter.keys);
        if self.bytes + waiter.bytes() + user.map_or(0, user_bytes) > WAITING_BYTES_MAX {
            return Err(TooManyBlocked);
        }
        let number = self.next_number;
        self.next_number += 1;
        self.put(keyspace, number, waiter);
        if let Some(user) = user {
            self.put_user(number, user);
        }
        Ok(())
    }

    fn put_user(&mut self, number: u64, user: &[u8]) {
        self.bytes += user_bytes(user);
        self.users.insert(number, SmallBytes::new(user));
    }

    fn put(&mut self, keyspace: &mut Keyspace, number: u64, waiter: Waiter) {
        self.bytes += waiter.bytes();
        self.group_readers += usize::from(waiter.is_of_group());
        self.by_session.insert(waiter.session, number);
        if waiter.deadline_ms != Millis::MAX {
            self.deadlines.insert((waiter.deadline_ms, number));
        }
        let need = waiter.need_hash();
        for key in &waiter.keys {
            keyspace.begin_waiting(waiter.database, key);
            let place = (waiter.database, key.clone());
            if waiter.is_for_lock() {
                self.by_lock.entry(place).or_default().insert(number);
            } else {
                self.last_key_id += 1;
                let key = *self.by_key.entry(place).or_insert(self.last_key_id);
                self.queues.insert((Queue { key, need }, number));
            }
        }
        self.waiters.insert(number, waiter);
    }

    pub fn remove(&mut self, keyspace: &mut Keyspace, number: u64) -> Option<Waiter> {
        let waiter = self.waiters.remove(&number)?;
        self.bytes -= waiter.bytes();
        self.bytes -= self.users.remove(&number).map_or(0, |user| user_bytes(&user));
        self.group_readers -= usize::from(waiter.is_of_group());
        self.by_session.remove(&waiter.session);
        self.deadlines.remove(&(waiter.deadline_ms, number));
        let need = waiter.need_hash();
        let has_timer = waiter.is_claiming() && keyspace.level.has(Feature::IndexedWaiters);
        for key in &waiter.keys {
            keyspace.end_waiting(waiter.database, key);
            let place = (waiter.database, key.clone());
            if waiter.is_for_lock() {
                if let Some(numbers) = self.by_lock.get_mut(&place)
                    && numbers.remove(&number)
                    && numbers.is_empty()
                {
                    self.by_lock.remove(&place);
                }
            } else if let Some(&key) = self.by_key.get(&place) {
                self.queues.remove(&(Queue { key, need }, number));
                if self.first_from(Queue { key, need: 0 }, 0).is_none() {
                    self.by_key.remove(&place);
                } else if has_timer {
                    self.retry_first_by(Queue { key, need }, waiter.deadline_ms);
                }
            }
        }
        Some(waiter)
    }

    /// Has the first client of a queue of claiming readers retried at `deadline_ms` or earlier.
    fn retry_first_by(&mut self, queue: Queue, deadline_ms: Millis) {
        if let Some((_, number)) = self.first_from(queue, 0).filter(|it| it.0 == queue)
            && self.get(number).is_some_and(|it| it.is_claiming() && it.deadline_ms > deadline_ms)
        {
            self.put_off(number, deadline_ms);
        }
    }

    fn drop_session(&mut self, keyspace: &mut Keyspace, session: SessionId) {
        if let Some(number) = self.by_session.get(&session) {
            self.remove(keyspace, *number);
        }
    }

    /// The queues of a key, each with the number of its first client.
    pub(crate) fn queues_of(&self, place: &Place) -> impl Iterator<Item = (Queue, u64)> {
        let first =
            self.by_key.get(place).and_then(|&key| self.first_from(Queue { key, need: 0 }, 0));
        std::iter::successors(first, |(queue, _)| self.first_from(*queue, u64::MAX))
    }

    /// The number of the client that follows client `number` in a queue.
    pub(crate) fn next_in(&self, queue: Queue, number: u64) -> Option<u64> {
        self.first_from(queue, number + 1).filter(|it| it.0 == queue).map(|it| it.1)
    }

    /// The first client from this position on, in this queue or a later one of the same key.
    fn first_from(&self, queue: Queue, number: u64) -> Option<(Queue, u64)> {
        self.queues.range((queue, number)..).next().copied().filter(|it| it.0.key == queue.key)
    }

    /// The number of the first client blocked on this lock.
    pub(crate) fn next_for_lock(&self, place: &Place) -> Option<u64> {
        self.by_lock.get(place)?.first().copied()
    }

    /// The locks for which clients wait, in the same order on all nodes.
    pub(in crate::engine) fn awaited_locks(&self) -> impl Iterator<Item = &Place> {
        self.by_lock.keys()
    }

    /// Whether any XREADGROUP is blocked.
    pub(crate) fn has_group_readers(&self) -> bool {
        self.group_readers > 0
    }

    pub fn get(&self, number: u64) -> Option<&Waiter> {
        self.waiters.get(&number)
    }

    /// All waiters, in arrival order.
    pub(crate) fn waiters(&self) -> &BTreeMap<u64, Waiter> {
        &self.waiters
    }

    /// The names of the waiters' ACL users, by the number of the waiter.
    pub(crate) fn users(&self) -> &BTreeMap<u64, SmallBytes> {
        &self.users
    }

    /// The number of keys that clients are blocked on.
    pub(crate) fn key_count(&self) -> usize {
        self.by_key.len() + self.by_lock.len()
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.next_number
    }

    pub(crate) fn is_waiting(&self, session: SessionId) -> bool {
        self.by_session.contains_key(&session)
    }

    /// The earliest deadline of any blocked client.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.deadlines.first().map(|(deadline_ms, _)| *deadline_ms)
    }

    /// Times out the first client whose deadline has passed at `clock_ms`, unless its command must
    /// be retried instead.
    pub(crate) fn time_out_next(
        &mut self,
        keyspace: &mut Keyspace,
        clock_ms: Millis,
    ) -> Option<Due> {
        let (_, number) = *self.deadlines.first().filter(|(at_ms, _)| *at_ms <= clock_ms)?;
        let (end_ms, _) = self.waiters.get(&number)?.end_and_arguments();
        if end_ms > clock_ms {
            return Some(Due::Again(number));
        }
        self.end(keyspace, number, Unserved::TimedOut);
        Some(Due::Ended)
    }

    /// Moves the timeouts along with a step of the clock.
    pub(in crate::engine) fn follow_step(&mut self, step: Skew) {
        for waiter in self.waiters.values_mut() {
            self.bytes -= waiter.bytes();
            waiter.follow_step(step);
            self.bytes += waiter.bytes();
        }
        let all = self.waiters.iter().map(|(number, waiter)| (waiter.deadline_ms, *number));
        self.deadlines = all.filter(|(at_ms, _)| *at_ms != Millis::MAX).collect();
        self.handovers.follow_step(step);
    }

    /// Schedules the next retry of a blocked client's command.
    pub(crate) fn put_off(&mut self, number: u64, next_try_ms: Millis) {
        let Some(waiter) = self.waiters.get_mut(&number) else { return };
        self.deadlines.remove(&(waiter.deadline_ms, number));
        waiter.deadline_ms = next_try_ms;
        if next_try_ms != Millis::MAX {
            self.deadlines.insert((next_try_ms, number));
        }
    }

    /// Unblocks a session. Returns whether it was blocked.
    pub(crate) fn end_session(
        &mut self,
        keyspace: &mut Keyspace,
        session: SessionId,
        how: Unserved,
    ) -> bool {
        let number = self.by_session.get(&session).copied();
        number.is_some_and(|number| self.end(keyspace, number, how))
    }

    /// Unblocks a session whose client has left. It gets no reply, so the statistics show none.
    pub(in crate::engine) fn cancel(
        &mut self,
        keyspace: &mut Keyspace,
        session: SessionId,
    ) -> bool {
        let was_blocked = self.end_session(keyspace, session, Unserved::Unblocked);
        self.unserved.pop_if(|_| was_blocked).is_some()
    }

    /// Skips all blocked clients of a member and returns their number. If the member is in fact
    /// alive, they block again with their full timeout.
    pub(crate) fn pass_over(&mut self, keyspace: &mut Keyspace, member: MemberId) -> usize {
        let numbers: Vec<u64> = self.of_member(member).map(|(_, number)| *number).collect();
        for number in &numbers {
            if let Some(waiter) = self.remove(keyspace, *number) {
                self.let_wait_again(&waiter);
            }
        }
        numbers.len()
    }

    /// Skips one client in the same way. Returns whether it was blocked.
    pub(in crate::engine) fn recall(
        &mut self,
        keyspace: &mut Keyspace,
        session: SessionId,
    ) -> bool {
        let waiter =
            self.by_session.get(&session).copied().and_then(|it| self.remove(keyspace, it));
        waiter.inspect(|waiter| self.let_wait_again(waiter)).is_some()
    }

    pub(in crate::engine) fn waiter_of(&self, session: SessionId) -> Option<&Waiter> {
        self.waiters.get(self.by_session.get(&session)?)
    }

    /// Asks the client's node to block it again with its full timeout, if it is still connected.
    pub(crate) fn let_wait_again(&mut self, waiter: &Waiter) {
        let (arguments, _) = waiter.resolved();
        let Waiter { session, protocol, database, command, .. } = *waiter;
        let mut batch = Batch::default();
        let caller = Caller { session: session.number, protocol };
        batch.push_for(caller, command, database, &arguments);
        self.served.push(Served { session, end: WaitEnd::Again(batch) });
    }

    fn of_member(&self, member: MemberId) -> impl Iterator<Item = (&SessionId, &u64)> {
        let first = SessionId { member, number: 0 };
        self.by_session.range(first..=SessionId { member, number: u64::MAX })
    }

    /// Whether any client of the member is blocked.
    pub fn has_member(&self, member: MemberId) -> bool {
        self.of_member(member).next().is_some()
    }

    /// The members, in order, that have blocked clients or elements that may have to be put back.
    pub fn members(&self) -> impl Iterator<Item = MemberId> {
        let from = |id: u64| {
            let first = SessionId { member: MemberId(id), number: 0 };
            let waiting = self.by_session.range(first..).next().map(|(session, _)| session.member);
            waiting.into_iter().chain(self.handovers.member_from(first)).min()
        };
        std::iter::successors(from(0), move |last| from(last.0.checked_add(1)?))
    }

    fn end(&mut self, keyspace: &mut Keyspace, number: u64, how: Unserved) -> bool {
        let Some(waiter) = self.remove(keyspace, number) else { return false };
        let mut reply = Reply::new(waiter.protocol);
        match how {
            Unserved::TimedOut if waiter.is_for_lock() => reply.null(),
            Unserved::TimedOut => reply.null_array(),
            Unserved::Unblocked => reply.error_text(UNBLOCKED),
        }
        self.unserved.push((waiter.command, how));
        self.note_served(waiter.session, reply);
        true
    }

    /// Unblocks a client whose user may no longer run its command.
    pub(crate) fn deny(
        &mut self,
        keyspace: &mut Keyspace,
        number: u64,
        denied: Denied,
        error: &str,
    ) {
        let Some(waiter) = self.remove(keyspace, number) else { return };
        let mut reply = Reply::new(waiter.protocol);
        reply.error_text(error);
        let denial = Box::new(ScriptDenial { denied, command: waiter.command, count: 1 });
        let end = WaitEnd::Denied { reply: reply.buffer, denial };
        self.served.push(Served { session: waiter.session, end });
    }

    /// Unblocks a client with an error, and returns its command.
    pub fn fail(&mut self, keyspace: &mut Keyspace, number: u64, error: &str) -> Option<CommandId> {
        let waiter = self.remove(keyspace, number)?;
        let mut reply = Reply::new(waiter.protocol);
        reply.error_text(error);
        self.note_served(waiter.session, reply);
        Some(waiter.command)
    }

    /// Records the reply to an unblocked client.
    pub(crate) fn note_served(&mut self, session: SessionId, reply: Reply) {
        self.served.push(Served { session, end: WaitEnd::Reply(reply.buffer) });
    }

    /// Records a reply whose elements may have to be put back.
    pub(crate) fn note_handed_over(
        &mut self,
        keyspace: &Keyspace,
        waiter: Waiter,
        taken: Taken,
        reply: Reply,
    ) {
        let (session, index) = (waiter.session, keyspace.entry_index());
        let end = WaitEnd::Elements { reply: reply.buffer, index };
        self.served.push(Served { session, end });
        let at_ms = keyspace.clock_ms();
        self.handovers.hand_over(Handover { index, at_ms, waiter: Some(waiter), taken });
        self.handovers.shrink_to(keyspace.quota(Kind::Handovers));
    }

    /// Reports the commands that were unblocked without data since the last call.
    #[inline]
    pub(crate) fn take_unserved(&mut self, mut report: impl FnMut(CommandId, Unserved)) {
        for (command, how) in self.unserved.drain(..) {
            report(command, how);
        }
    }

    /// The part of [`Self::take_served`] that is new since the last call.
    pub(in crate::engine) fn newly_served(&mut self) -> &mut [Served] {
        let seen = std::mem::replace(&mut self.seen_served, self.served.len());
        &mut self.served[seen..]
    }

    pub fn take_served(&mut self) -> Vec<Served> {
        self.seen_served = 0;
        std::mem::take(&mut self.served)
    }

    /// Drops the blocked clients of members that have left the cluster.
    pub(crate) fn keep_members(
        &mut self,
        keyspace: &mut Keyspace,
        is_member: impl Fn(MemberId) -> bool,
    ) {
        let gone = self.waiters.iter().filter(|(_, waiter)| !is_member(waiter.session.member));
        let gone: Vec<u64> = gone.map(|(number, _)| *number).collect();
        for number in gone {
            self.remove(keyspace, number);
        }
    }

    /// Restores the waiter counter from a snapshot.
    pub(crate) fn set_next_number(&mut self, next_number: u64) {
        self.next_number = next_number;
    }

    /// Restores a blocked client from a snapshot. Returns false if it is invalid or a duplicate.
    #[must_use]
    pub fn restore(&mut self, keyspace: &mut Keyspace, number: u64, waiter: Waiter) -> bool {
        let is_new = !self.waiters.contains_key(&number) && !self.is_waiting(waiter.session);
        let is_sound = is_new && number < self.next_number && !waiter.keys.is_empty();
        if is_sound {
            self.put(keyspace, number, waiter);
        }
        is_sound
    }

    /// Restores the user of a blocked client. Returns false if there is no such client, or it
    /// already has one.
    #[must_use]
    pub(crate) fn restore_user(&mut self, number: u64, user: &[u8]) -> bool {
        let is_valid = self.waiters.contains_key(&number) && !self.users.contains_key(&number);
        if is_valid {
            self.put_user(number, user);
        }
        is_valid
    }
}
