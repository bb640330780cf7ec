//! Retries the commands of blocked clients when one of their keys changes or their timer fires.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::Engine;
use crate::base::limits::BLOCKED_REPLY_UNCHECKED_BYTES;
use crate::base::random::Random;
use crate::engine::base::reply::{Reply, ReplyBound};
use crate::engine::command::batch::Command;
use crate::engine::command::{Awaited, Need, spec};
use crate::engine::handlers::context::dispatch::propagate;
use crate::engine::keyspace::Place;
use crate::engine::state::blocked::{Due, Waiter};
use crate::engine::state::sharding::Route;
use crate::level::Feature;
use crate::numbers::Millis;

impl Engine {
    /// Expires keys and times out blocked clients, earliest first, up to about `limit` of each.
    pub(crate) fn expire_due(&mut self, limit: usize) {
        self.replicated.keyspace.expire_due(limit);
        if self.replicated.keyspace.has_overdue_keys() {
            self.end_awaited_leases();
        }
        if self.sharding.sessions.next_deadline().is_some_and(|it| it <= self.keyspace.clock_ms()) {
            self.expire_sessions();
        }
        if self.replicated.keyspace.has_news() {
            propagate(&mut self.replicated.keyspace, &mut self.subscribers, &mut self.tracking);
        }
        let now_ms = self.replicated.keyspace.clock_ms();
        self.replicated.waiting.handovers.forget_old(now_ms);
        // No blocking command uses random numbers.
        let mut random = Random::new(0);
        for _ in 0..limit {
            match self.replicated.waiting.time_out_next(&mut self.replicated.keyspace, now_ms) {
                None => break,
                Some(Due::Ended) => {}
                Some(Due::Again(number)) => {
                    if let Some(waiter) = self.replicated.waiting.get(number).cloned() {
                        self.retry(number, &waiter, now_ms, &mut random);
                    }
                }
            }
        }
        if self.replicated.keyspace.has_ready() {
            self.unblock_ready(now_ms, &mut random);
        }
    }

    /// Removes the expired locks for which clients wait, while a migration delays all other expiry.
    #[cold]
    fn end_awaited_leases(&mut self) {
        let has_ended = |(database, key): &&Place| {
            self.keyspace.peek(*database, key).is_none() && self.sharding.serves_key(*database, key)
        };
        let ended: Vec<_> = self.waiting.awaited_locks().filter(has_ended).cloned().collect();
        ended.iter().for_each(|(database, key)| self.keyspace.drop_due(*database, key));
        self.keyspace.settle();
    }

    /// Propagates changes that no command has made, and retries the clients that they concern.
    pub(in crate::engine) fn follow_own_changes(&mut self) {
        propagate(&mut self.replicated.keyspace, &mut self.subscribers, &mut self.tracking);
        // No blocking command uses random numbers.
        self.unblock_ready(self.replicated.keyspace.clock_ms(), &mut Random::new(0));
    }

    /// Retries the clients blocked on changed keys, in the order in which they blocked. A retry may
    /// change further keys.
    #[cold]
    pub(super) fn unblock_ready(&mut self, now_ms: Millis, random: &mut Random) {
        while self.replicated.keyspace.has_ready() {
            self.local.stats.feeds += 1;
            for place in self.replicated.keyspace.take_ready() {
                self.unblock_key(&place, now_ms, random);
                self.replicated.locks.review(&mut self.replicated.keyspace, &place);
                self.grant_lock(&place, now_ms, random);
            }
        }
    }

    /// Merges the key's queues by arrival, and drops each once the key has nothing for it. No retry
    /// adds to the key that it is blocked on, so a dropped queue cannot become ready again.
    fn unblock_key(&mut self, place: &Place, now_ms: Millis, random: &mut Random) {
        let firsts = self.waiting.queues_of(place).map(|(queue, first)| Reverse((first, queue)));
        let mut firsts: BinaryHeap<_> = firsts.collect();
        while let Some(Reverse((number, queue))) = firsts.pop() {
            #[cfg(test)]
            {
                self.local.stats.examined_waiters += 1;
            }
            if let Some(waiter) = self.replicated.waiting.get(number) {
                if !self.may_unblock(waiter, &place.1) {
                    continue;
                }
                self.retry(number, &waiter.clone(), now_ms, random);
                if self.speaks_for_queue(number) {
                    continue;
                }
            }
            firsts.extend(self.waiting.next_in(queue, number).map(|next| Reverse((next, queue))));
        }
    }

    /// Whether a retry has left a client blocked, and would do the same for the rest of its queue.
    fn speaks_for_queue(&self, number: u64) -> bool {
        self.level().has(Feature::IndexedWaiters)
            && self.waiting.get(number).is_some_and(|it| matches!(it.need(), Need::Alike(_)))
    }

    /// Grants a free lock to the client that has waited longest.
    fn grant_lock(&mut self, place: &Place, now_ms: Millis, random: &mut Random) {
        while let Some(number) = self.replicated.waiting.next_for_lock(place)
            && self.replicated.keyspace.peek(place.0, &place.1).is_none()
            && let Some(waiter) = self.replicated.waiting.get(number).cloned()
        {
            self.retry(number, &waiter, now_ms, random);
        }
    }

    /// Retries the command of a blocked client. The client stays blocked if there is still no
    /// reply.
    fn retry(&mut self, number: u64, waiter: &Waiter, now_ms: Millis, random: &mut Random) {
        if self.denies_retry(number, waiter) || self.redirects_retry(number, waiter) {
            return;
        }
        let outer = self.tracking.begin_for_waiter(waiter.session);
        self.replicated.keyspace.set_always_news(self.tracking.remembers());
        let ready_before = self.replicated.keyspace.ready_len();
        let is_wanted = waiter.session.member == self.local.member
            || matches!(self.local.reply_bound, ReplyBound::None);
        let mut reply = Reply::new(waiter.protocol);
        let spec = spec(waiter.command);
        let is_kept = self.sharding.sessions.contains(waiter.session) && spec.is_write();
        if !is_wanted && is_kept && !self.keyspace.is_recording() {
            self.bound_for_receipt(&mut reply);
        } else if !is_wanted {
            reply.set_bound(self.discarded_reply_bound());
        } else if spec.awaits == Some(Awaited::Stream) || spec.may_amplify() {
            // Stream entries and moved batches can go to any number of clients, whereas a popped
            // element goes to one.
            reply.set_bound_after(self.local.reply_bound, BLOCKED_REPLY_UNCHECKED_BYTES);
        }
        let counted = self.replicated.keyspace.count_lookups(is_wanted);
        let mut context = self.context(&mut reply, now_ms, random);
        context.request.is_retry = true;
        context.request.waiter = Some(waiter.session);
        let arguments = waiter.arguments.iter().map(|argument| &**argument).collect();
        let command = Command::new(waiter.command, waiter.database, arguments);
        let began = context.local.stats.begin_retry();
        context.run(&command);
        let (waits, next_try_ms) = (context.request.waits, context.request.next_try_ms);
        let taken = context.request.taken.take();
        if !waits {
            context.local.stats.end_retry(began, &command, is_wanted.then_some(waiter.session));
        }
        self.replicated.keyspace.count_lookups(counted);
        if !is_wanted && !is_kept {
            reply = Reply::default();
        }
        self.tracking.go_on(outer);
        self.replicated.keyspace.set_always_news(self.tracking.remembers());
        if waits {
            // Keys that this attempt marked as ready would cause an endless retry loop.
            self.replicated.keyspace.truncate_ready(ready_before);
            if let Some(next_try_ms) = next_try_ms {
                self.replicated.waiting.put_off(number, next_try_ms);
            }
        } else {
            let ended = self.replicated.waiting.remove(&mut self.replicated.keyspace, number);
            match ended.zip(taken) {
                Some((ended, taken)) => {
                    self.replicated.waiting.note_handed_over(
                        &self.replicated.keyspace,
                        ended,
                        taken,
                        reply,
                    );
                }
                None => {
                    if let Some(shared) = self.shared_replies.as_mut().filter(|_| is_wanted) {
                        shared.offer(waiter.session, &mut reply.buffer);
                    }
                    self.replicated.waiting.note_served(waiter.session, reply);
                }
            }
            if is_kept {
                self.keep_served();
            }
        }
    }

    /// Unblocks a client with an error and returns true if its slot stays frozen. A lock can still
    /// be released there, for example.
    fn redirects_retry(&mut self, number: u64, waiter: &Waiter) -> bool {
        let (sharding, layout) = (&self.replicated.sharding, self.replicated.sharding.layout);
        let slot = || waiter.keys.first().map(|key| layout.slot(waiter.database, key));
        let route = || slot().map_or(Route::NoKeys, Route::Slot);
        let error = sharding.shard().and_then(|_| sharding.refusal(route(), waiter.database));
        let Some(error) = error else { return false };
        let (mut reply, mut random) = (Reply::default(), Random::new(0));
        let mut context = self.context(&mut reply, self.keyspace.clock_ms(), &mut random);
        if context.admit_late_request(route(), false) {
            return false;
        }
        context.redirect_blocked_client(number, &error);
        true
    }

    /// Whether the key may now hold something for the client.
    fn may_unblock(&self, waiter: &Waiter, key: &[u8]) -> bool {
        let value = self.replicated.keyspace.peek(waiter.database, key).map(|entry| entry.value);
        let is_unmet = || value.is_some_and(|value| waiter.need().is_unmet_by(value));
        spec(waiter.command).awaits.is_some_and(|awaited| awaited.may_be(value))
            && !(self.level().has(Feature::IndexedWaiters) && is_unmet())
    }
}
