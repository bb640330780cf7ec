//! Resumes clients on hold. The component that has held a client decides when.

use std::sync::atomic::Ordering::Relaxed;

use crate::net::ring::{Connection, Ring};
use crate::numbers::Millis;

use super::clients::{Client, Hold};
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

    /// Whether a client must wait before its next command is parsed. It queues behind those that
    /// already wait, who would otherwise starve under a steady load. While the engine refuses
    /// commands, an idle client does not wait, since it may be sending SCRIPT KILL. The refusals of
    /// the others would pile up behind their earlier commands.
    #[inline]
    pub(super) fn is_backpressured(&self, client: &Client) -> bool {
        (self.pass.is_congested(&self.env) || !self.backpressured.is_empty())
            && (client.outstanding > 0 || !self.env.shared.long_script.is_refusing())
    }

    /// Resumes the clients under proposal backpressure, round-robin, until the limit is reached.
    pub(super) fn resume_backpressured(&mut self, ring: &mut Ring) {
        let mut queue = std::mem::take(&mut self.backpressured).into_iter();
        while !self.pass.is_congested(&self.env)
            && let Some(connection) = queue.next()
        {
            self.release(ring, connection, &Hold::ProposalBackpressure);
        }
        let held_again = std::mem::take(&mut self.backpressured);
        self.backpressured = queue.chain(held_again).collect();
    }

    /// Resumes the clients that CLIENT PAUSE has held, if the pause is over.
    pub(super) fn resume_paused(&mut self, ring: &mut Ring) {
        let Some(connections) = self.pause.take_released() else { return };
        for connection in connections {
            if self.owns(connection) {
                self.env.shared.clients.blocked.fetch_sub(1, Relaxed);
            }
            self.release(ring, connection, &Hold::Paused);
        }
    }

    /// Ends the holds that only time ends.
    #[inline]
    pub(super) fn resume_due(&mut self, ring: &mut Ring) {
        if self.read_ahead.is_check_due(&self.env) {
            self.check_stalled(ring);
        }
        for connection in std::mem::take(&mut self.yielded) {
            self.release(ring, connection, &Hold::Yielded);
        }
        if !self.overruns.is_empty() {
            for connection in self.overruns.take_due() {
                self.release(ring, connection, &Hold::Overrun);
            }
        }
        self.resume_paused(ring);
        self.resume_after_slow_batch(ring);
        while let Some(connection) = self.sharding.next_overdue(&self.env) {
            self.release(ring, connection, &Hold::SlotMoving);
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

    #[inline]
    pub(super) fn resume_throttled(&mut self, ring: &mut Ring) {
        if self.throttle.holds_any() {
            self.throttle.refresh(&self.pass, &self.env);
            while let Some(connection) = self.throttle.next_turn(&self.pass) {
                self.release(ring, connection, &Hold::EvictionBackpressure);
            }
        }
    }

    #[cold]
    pub(super) fn resume_settled(&mut self, ring: &mut Ring) {
        for connection in self.sharding.take_settled() {
            self.release(ring, connection, &Hold::SlotMoving);
        }
    }

    /// Resumes the held clients if there is a leader, and otherwise refuses the overdue ones.
    #[cold]
    pub(super) fn on_leaderless(&mut self, ring: &mut Ring, clock_ms: Option<Millis>) {
        // A stopping node leaves all timeouts to the raft role, which shortens them.
        let clock_ms = clock_ms.filter(|_| !self.drain.is_stopping());
        if let Some(resumed) = self.outage.set_clock(clock_ms, &self.env) {
            return resumed.into_iter().for_each(|it| self.release(ring, it, &Hold::NoLeader));
        }
        while let Some(connection) = self.outage.next_overdue(&self.env) {
            let Some(mut client) = self.clients.take(connection) else { continue };
            client.hold = Hold::Barrier;
            self.refuse_input(ring, &mut client);
            self.clients.put_back(client);
        }
    }

    /// Refuses the rest of the client's input for lack of a leader.
    pub(super) fn refuse_input(&mut self, ring: &mut Ring, client: &mut Client) {
        self.outage.refuse(client);
        if client.hold == Hold::Barrier && client.outstanding == 0 {
            client.hold = Hold::None;
            self.resume(ring, client);
        }
    }
}
