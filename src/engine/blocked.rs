//! Waiting clients: those of BLPOP and its like, of XREAD and XREADGROUP with BLOCK, and of LOCK
//! with WAIT, while there is nothing to reply with.
//!
//! They are replicated state. A command that finds nothing to reply with leaves a [`Waiter`]
//! behind, on all nodes alike. After each command or transaction that has changed a key, the
//! commands of the clients that wait for it are run again, in the order in which they came: in log
//! order, whatever node they are on. What one of them takes is gone for all nodes; the node that
//! has the client sends the reply. Time-outs follow the clock of the log.
//!
//! A leader that does not hear of a node passes its clients over ([`BlockedClients::pass_over`]). What was
//! taken for clients that certainly did not get it returns ([`super::handover`]).

use std::collections::{BTreeMap, BTreeSet};

use super::batch::{Batch, Caller};
use super::bytes::SmallBytes;
use super::command::{Awaited, CommandId, spec};
use super::handover::{Handover, Handovers, Taken};
use super::keyspace::{Keyspace, Place, SessionId};
use super::reply::{Protocol, Reply};
use crate::limits::WAITING_BYTES_MAX;
use crate::numbers::{MemberId, Millis};

/// A waiting client and its command.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Waiter {
    pub session: SessionId,
    pub protocol: Protocol,
    pub database: u8,
    pub command: CommandId,
    /// The arguments for running it again, without anything that depends on when it came.
    pub arguments: Vec<SmallBytes>,
    /// The client waits for any one of these; each is named once.
    pub keys: Vec<SmallBytes>,
    /// When the wait ends; `Millis::MAX`: never. With [`UNTIL`]: when the command is run again.
    pub deadline_ms: Millis,
}

/// The first argument of a waiting XREADGROUP with CLAIM, which time alone may serve. The end of
/// the wait follows, then the arguments of the client.
pub const UNTIL: &[u8] = b"UNTIL";

/// Reads the argument behind [`UNTIL`].
pub fn end_of_wait(argument: &[u8]) -> Option<Millis> {
    str::from_utf8(argument).ok()?.parse().ok()
}

/// The end of a wait.
#[derive(Debug)]
pub struct Served {
    pub session: SessionId,
    pub end: WaitEnd,
}

/// How a wait ends for the client.
#[derive(Debug)]
pub enum WaitEnd {
    Reply(Vec<u8>),
    /// A reply with elements that return if the client cannot get it. They were taken by the entry
    /// `index`.
    Elements {
        reply: Vec<u8>,
        index: u64,
    },
    /// The client was passed over, since its node was silent, or its elements have returned. If it
    /// is there after all, its node sends this batch, by which it waits anew.
    Again(Batch),
}

/// The outcome of a wait that was due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    Ended,
    /// The command of this waiting client has to be run again: time alone may serve it.
    Again(u64),
}

/// How a wait ends without anything to reply with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unserved {
    TimedOut,
    Unblocked,
}

/// The reply to a client whose wait CLIENT UNBLOCK has ended with an error.
pub const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ERR too many clients wait for keys")]
pub struct TooManyBlocked;

/// Invariant: `by_session`, `by_key`, `by_lock` and `deadlines` tell of the waiters in `waiters`,
/// and of no others; each session has at most one.
#[derive(Debug, Default)]
pub struct BlockedClients {
    /// By the order in which they came.
    waiters: BTreeMap<u64, Waiter>,
    next_number: u64,
    by_session: BTreeMap<SessionId, u64>,
    /// Those that wait for what a key may get.
    by_key: BTreeMap<Place, BTreeSet<u64>>,
    /// Those that wait until a key is gone, and then take it.
    by_lock: BTreeMap<Place, BTreeSet<u64>>,
    deadlines: BTreeSet<(Millis, u64)>,
    bytes: usize,
    group_readers: usize,
    /// What was taken for clients and may have to return.
    pub handovers: Handovers,
    served: Vec<Served>,
    /// The commands whose waits have ended in vain since these were last taken.
    unserved: Vec<(CommandId, Unserved)>,
}

impl Waiter {
    /// Whether it reads for a group, which may go while it waits.
    fn is_of_group(&self) -> bool {
        spec(self.command).awaits == Some(Awaited::Group)
    }

    fn is_for_lock(&self) -> bool {
        spec(self.command).awaits == Some(Awaited::Lock)
    }

    /// The end of the wait, and the arguments of the client.
    fn end_and_arguments(&self) -> (Millis, &[SmallBytes]) {
        match &self.arguments[..] {
            // A client that begins like this gets a syntax error.
            [word, end_ms, said @ ..] if self.is_of_group() && **word == *UNTIL => {
                (end_of_wait(end_ms).unwrap_or(self.deadline_ms), said)
            }
            said => (self.deadline_ms, said),
        }
    }

    pub fn bytes(&self) -> usize {
        let of = |words: &[SmallBytes]| {
            words.iter().map(|word| size_of::<SmallBytes>() + word.len()).sum::<usize>()
        };
        size_of::<Self>() + of(&self.arguments) + 2 * of(&self.keys)
    }
}

impl BlockedClients {
    /// Adds a waiting client, in the place of what its session waited for before.
    pub fn add(&mut self, keyspace: &mut Keyspace, waiter: Waiter) -> Result<(), TooManyBlocked> {
        self.drop_session(keyspace, waiter.session);
        self.handovers.forget_session(waiter.session);
        self.handovers.forget_returned(waiter.database, &waiter.keys);
        if self.bytes + waiter.bytes() > WAITING_BYTES_MAX {
            return Err(TooManyBlocked);
        }
        let number = self.next_number;
        self.next_number += 1;
        self.put(keyspace, number, waiter);
        Ok(())
    }

    fn put(&mut self, keyspace: &mut Keyspace, number: u64, waiter: Waiter) {
        self.bytes += waiter.bytes();
        self.group_readers += usize::from(waiter.is_of_group());
        self.by_session.insert(waiter.session, number);
        if waiter.deadline_ms != Millis::MAX {
            self.deadlines.insert((waiter.deadline_ms, number));
        }
        let places = if waiter.is_for_lock() { &mut self.by_lock } else { &mut self.by_key };
        for key in &waiter.keys {
            keyspace.begin_waiting(waiter.database, key);
            places.entry((waiter.database, key.clone())).or_default().insert(number);
        }
        self.waiters.insert(number, waiter);
    }

    /// Ends a wait.
    pub fn remove(&mut self, keyspace: &mut Keyspace, number: u64) -> Option<Waiter> {
        let waiter = self.waiters.remove(&number)?;
        self.bytes -= waiter.bytes();
        self.group_readers -= usize::from(waiter.is_of_group());
        self.by_session.remove(&waiter.session);
        self.deadlines.remove(&(waiter.deadline_ms, number));
        let places = if waiter.is_for_lock() { &mut self.by_lock } else { &mut self.by_key };
        for key in &waiter.keys {
            keyspace.end_waiting(waiter.database, key);
            let place = (waiter.database, key.clone());
            if let Some(numbers) = places.get_mut(&place) {
                numbers.remove(&number);
                if numbers.is_empty() {
                    places.remove(&place);
                }
            }
        }
        Some(waiter)
    }

    fn drop_session(&mut self, keyspace: &mut Keyspace, session: SessionId) {
        if let Some(number) = self.by_session.get(&session) {
            self.remove(keyspace, *number);
        }
    }

    /// The number of the first client, from `from` on, that waits for a key.
    pub fn next_of_key(&self, place: &Place, from: u64) -> Option<u64> {
        self.by_key.get(place)?.range(from..).next().copied()
    }

    /// The number of the first client that waits for this lock.
    pub fn next_for_lock(&self, place: &Place) -> Option<u64> {
        self.by_lock.get(place)?.first().copied()
    }

    /// Whether a client waits that has to be told when its key is gone.
    pub fn has_group_readers(&self) -> bool {
        self.group_readers > 0
    }

    pub fn get(&self, number: u64) -> Option<&Waiter> {
        self.waiters.get(&number)
    }

    /// All waiters, in the order in which they came.
    pub fn waiters(&self) -> &BTreeMap<u64, Waiter> {
        &self.waiters
    }

    /// How many keys clients wait for.
    pub fn key_count(&self) -> usize {
        self.by_key.len() + self.by_lock.len()
    }

    pub fn next_number(&self) -> u64 {
        self.next_number
    }

    pub fn is_waiting(&self, session: SessionId) -> bool {
        self.by_session.contains_key(&session)
    }

    /// When the next wait ends.
    pub fn next_deadline(&self) -> Option<Millis> {
        self.deadlines.first().map(|(deadline_ms, _)| *deadline_ms)
    }

    /// Ends the first wait that is due at `clock_ms`, unless its command has to be run again.
    pub fn time_out_next(&mut self, keyspace: &mut Keyspace, clock_ms: Millis) -> Option<Due> {
        let (_, number) = *self.deadlines.first().filter(|(at_ms, _)| *at_ms <= clock_ms)?;
        let (end_ms, _) = self.waiters.get(&number)?.end_and_arguments();
        if end_ms > clock_ms {
            return Some(Due::Again(number));
        }
        self.end(keyspace, number, Unserved::TimedOut);
        Some(Due::Ended)
    }

    /// Sets when the command of a waiting client is run again.
    pub fn put_off(&mut self, number: u64, next_try_ms: Millis) {
        let Some(waiter) = self.waiters.get_mut(&number) else { return };
        self.deadlines.remove(&(waiter.deadline_ms, number));
        waiter.deadline_ms = next_try_ms;
        if next_try_ms != Millis::MAX {
            self.deadlines.insert((next_try_ms, number));
        }
    }

    /// Ends the wait of a session. Returns whether it waited.
    pub fn end_session(
        &mut self,
        keyspace: &mut Keyspace,
        session: SessionId,
        how: Unserved,
    ) -> bool {
        let number = self.by_session.get(&session).copied();
        number.is_some_and(|number| self.end(keyspace, number, how))
    }

    /// Ends the waits of all clients of a member. They begin anew, with their whole time, if the
    /// member is there after all. Returns how many there were.
    pub fn pass_over(&mut self, keyspace: &mut Keyspace, member: MemberId) -> usize {
        let numbers: Vec<u64> = self.of_member(member).map(|(_, number)| *number).collect();
        for number in &numbers {
            if let Some(waiter) = self.remove(keyspace, *number) {
                self.let_wait_again(&waiter);
            }
        }
        numbers.len()
    }

    /// The client begins to wait anew, with its whole time, if it is still there.
    pub fn let_wait_again(&mut self, waiter: &Waiter) {
        let (_, arguments) = waiter.end_and_arguments();
        let arguments: Vec<&[u8]> = arguments.iter().map(|argument| &**argument).collect();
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

    /// Whether a client of the member waits.
    pub fn has_member(&self, member: MemberId) -> bool {
        self.of_member(member).next().is_some()
    }

    /// The members whose clients wait, or have got elements that may have to return, in order.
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

    /// Notes the reply to a waiting client.
    pub fn note_served(&mut self, session: SessionId, reply: Reply) {
        self.served.push(Served { session, end: WaitEnd::Reply(reply.buffer) });
    }

    /// Notes the reply to a waiting client with elements that may have to return.
    pub fn note_handed_over(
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
    }

    /// Tells which commands have waited in vain since the last call.
    #[inline]
    pub fn take_unserved(&mut self, mut report: impl FnMut(CommandId, Unserved)) {
        for (command, how) in self.unserved.drain(..) {
            report(command, how);
        }
    }

    pub fn take_served(&mut self) -> Vec<Served> {
        std::mem::take(&mut self.served)
    }

    /// Drops the waiting clients whose members are not in the cluster.
    pub fn keep_members(&mut self, keyspace: &mut Keyspace, is_member: impl Fn(MemberId) -> bool) {
        let gone = self.waiters.iter().filter(|(_, waiter)| !is_member(waiter.session.member));
        let gone: Vec<u64> = gone.map(|(number, _)| *number).collect();
        for number in gone {
            self.remove(keyspace, number);
        }
    }

    /// Goes on numbering as another node does.
    pub fn set_next_number(&mut self, next_number: u64) {
        self.next_number = next_number;
    }

    /// Adds a waiting client as another node has it. Returns false if that cannot be.
    #[must_use]
    pub fn restore(&mut self, keyspace: &mut Keyspace, number: u64, waiter: Waiter) -> bool {
        let is_new = !self.waiters.contains_key(&number) && !self.is_waiting(waiter.session);
        let is_sound = is_new && number < self.next_number && !waiter.keys.is_empty();
        if is_sound {
            self.put(keyspace, number, waiter);
        }
        is_sound
    }
}
