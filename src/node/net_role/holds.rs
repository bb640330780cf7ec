//! Resumes clients on hold.

use std::sync::atomic::Ordering::Relaxed;

use crate::net::ring::{Connection, Ring};
use crate::node::host::clock::nanoseconds;
use crate::node::runtime::long_script::Stall;
use crate::numbers::Millis;

use super::clients::{Client, Hold};
use super::hold_queues::Cause;
use super::{NetRole, read_ahead};

impl NetRole {
    /// Resumes a client if it is on hold for this reason.
    pub(super) fn release(&mut self, ring: &mut Ring, connection: Connection, reason: &Hold) {
        let Some(mut client) = self.clients.take(connection) else { return };
        if client.hold == *reason {
            client.hold = Hold::None;
            self.resume(ring, &mut client);
        }
        self.clients.put_back(client);
        self.check_growth(ring);
    }

    /// Runs the buffered commands of a client whose hold has ended.
    pub(super) fn resume(&mut self, ring: &mut Ring, client: &mut Client) {
        self.buffers.check_output(ring, client, &self.env);
        // The ring reports a closed connection only after its last operation has completed.
        if ring.is_live(client.connection) {
            self.continue_input(ring, client);
            client.close_if_done(ring);
        }
    }

    /// The other members have received the attachments of this client's next command.
    pub(super) fn on_pre_replicated(&mut self, ring: &mut Ring, connection: Connection) {
        let Some(client) = self.clients.get_mut(connection) else { return };
        client.is_pre_replicated = true;
        self.release(ring, connection, &Hold::PreReplication);
    }

    /// Whether a client must wait before its next command is parsed. While the engine refuses
    /// commands, an idle client does not wait, since it may be sending SCRIPT KILL. The refusals of
    /// the others would pile up behind their earlier commands.
    #[inline]
    pub(super) fn is_backpressured(&self, client: &Client) -> bool {
        (self.pass.is_congested(&self.env) || self.held.has_earlier(Cause::Backpressure))
            && (client.outstanding > 0 || !self.env.shared.long_script.is_refusing())
    }

    /// Resumes the clients of a queue in order, until one has to keep waiting. Each gets one turn.
    #[inline]
    pub(super) fn resume_queue(&mut self, ring: &mut Ring, cause: Cause) {
        let mut turns = self.held.of(cause).len();
        while turns > 0 && self.resume_first(ring, cause) {
            turns -= 1;
        }
    }

    #[inline(never)]
    fn resume_first(&mut self, ring: &mut Ring, cause: Cause) -> bool {
        let Some(&(connection, deadline)) = self.held.of(cause).front() else { return false };
        let (env, engine) = (&self.env, &self.env.shared.long_script);
        let is_due = match cause {
            Cause::Backpressure => !self.pass.is_congested(env) || engine.is_refusing(),
            Cause::Eviction => {
                self.throttle.refresh(&self.pass, env);
                !self.throttle.is_exhausted(&self.pass)
            }
            Cause::Forwarding => !self.forwarding.as_ref().is_some_and(|it| it.is_congested(env)),
            Cause::Gathering => {
                self.forwarding.as_ref().is_none_or(|it| it.gathering.has_room(env))
            }
            Cause::Credit | Cause::RemoteCredit => {
                self.credit.of(cause).grant_to_first(connection, &self.clients, env)
            }
            Cause::Pause => !self.pause.is_active() || env.shared.pause.refuses_writes(),
            Cause::SlotMoving => deadline <= env.now.monotonic_ms,
            // Raft's clock stands still while the leader is busy. Resumed clients get BUSY then.
            Cause::NoLeader => !self.outage.is_leaderless() || engine.is_stalled(Stall::Leader),
            Cause::SlowBatch => !engine.is_slow(),
            Cause::Yield => true,
            Cause::Overrun => deadline <= nanoseconds(),
        };
        if is_due {
            if cause == Cause::Pause && self.owns(connection) {
                env.shared.clients.blocked.fetch_sub(1, Relaxed);
            }
            self.held.remove(cause, connection);
            self.held.resuming = Some(cause);
            self.release(ring, connection, &Hold::Queued(cause));
            self.held.resuming = None;
        }
        is_due
    }

    /// Ends the holds whose end no message announces.
    #[inline]
    pub(super) fn resume_due(&mut self, ring: &mut Ring) {
        use Cause::{Overrun, Pause, SlotMoving, SlowBatch, Yield};
        if self.read_ahead.is_check_due(&self.env) {
            self.check_stalled(ring);
        }
        for cause in [Yield, Overrun, Pause, SlowBatch, SlotMoving] {
            self.resume_queue(ring, cause);
        }
        if self.env.shared.long_script.is_refusing() {
            self.resume_queue(ring, Cause::Backpressure);
        }
    }

    #[cold]
    fn check_stalled(&mut self, ring: &mut Ring) {
        for connection in self.read_ahead.check(ring, &mut self.clients, &self.env) {
            let Some(mut client) = self.clients.take(connection) else { continue };
            self.on_hang_up(ring, &mut client);
            read_ahead::read_to_end(ring, &mut client, &self.env);
            self.clients.put_back(client);
        }
    }

    /// Resumes the clients whose slots are no longer held.
    #[cold]
    pub(super) fn resume_settled(&mut self, ring: &mut Ring) {
        for (connection, _) in self.held.of(Cause::SlotMoving).clone() {
            if !self.clients.get(connection).is_some_and(|it| self.sharding.holds(it.awaited_slot))
            {
                self.held.remove(Cause::SlotMoving, connection);
                self.release(ring, connection, &Hold::Queued(Cause::SlotMoving));
            }
        }
    }

    /// Resumes the held clients if there is a leader, and otherwise refuses the overdue ones.
    #[cold]
    pub(super) fn on_leaderless(&mut self, ring: &mut Ring, clock_ms: Option<Millis>) {
        // A stopping node leaves all timeouts to the raft role, which shortens them.
        self.outage.clock_ms = clock_ms.filter(|_| !self.drain.is_stopping());
        self.resume_queue(ring, Cause::NoLeader);
        while let Some(&(connection, deadline)) = self.held.of(Cause::NoLeader).front()
            && Some(deadline) <= self.outage.clock_ms
        {
            self.held.remove(Cause::NoLeader, connection);
            let Some(mut client) = self.clients.take(connection) else { continue };
            client.hold = Hold::Barrier;
            self.refuse_input(ring, &mut client);
            self.clients.put_back(client);
        }
    }

    /// Refuses the rest of the client's input for lack of a leader.
    pub(super) fn refuse_input(&mut self, ring: &mut Ring, client: &mut Client) {
        self.outage.refuse(client, &mut self.held);
        if client.hold == Hold::Barrier && client.outstanding == 0 {
            client.hold = Hold::None;
            self.resume(ring, client);
        }
    }
}
