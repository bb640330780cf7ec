//! The event loop of one core: a thread, a ring with all its sockets, and the roles placed on it.
//!
//! Each pass dispatches the ring's events to the roles and runs those that have work. All output is
//! submitted with the next system call.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::schedule::{Role, Schedule};
use super::spin::Spinner;
use crate::base::limits::{IDLE_SLEEP_MS, TICK_MS, TURNS_PER_PASS};
use crate::net::ring::{CloseReason, Connection, Event, Failure, Listener, OwnedRing, Ring};
use crate::raft::Now;
use crate::sys;

use crate::node::host::clock::Clock;
use crate::node::host::stalls::StallMeter;
use crate::node::roles::apply::ApplyRole;
use crate::node::roles::net::NetRole;
use crate::node::roles::raft::RaftRole;
use crate::node::shared::Shared;
use crate::node::shared::status::state::NodeState;

/// A core without its apply role. That role is kept outside, because a long script runs passes of
/// the other roles while it holds the apply role.
pub(crate) struct Core {
    pub(crate) ring: OwnedRing,
    pub(crate) clock: Clock,
    /// When the latest pass had received its events.
    pub(crate) now: Now,
    pub(crate) stalls: StallMeter,
    pub(super) schedule: Schedule,
    /// The core has its own CPU and receives work from other cores, so it polls briefly before it
    /// sleeps.
    pub(crate) looks_around: bool,
    pub(crate) shared: Arc<Shared>,
    pub(crate) net: Option<NetRole>,
    pub(crate) raft: Option<RaftRole>,
    /// The last value of
    /// [`memory_returns`](crate::node::shared::status::RaftStatus::memory_returns) that this core
    /// has acted on.
    pub(crate) memory_returns: u64,
    /// The client port; empty on all cores but one.
    pub(crate) client_listeners: Vec<Listener>,
    /// The Sentinel port; on the same core as the client port.
    pub(crate) sentinel_listeners: Vec<Listener>,
    /// The cluster port; on the raft role's core.
    pub(crate) peer_listeners: Vec<Listener>,
}

impl Core {
    /// Runs until the process exits. Nothing here awaits: the core sleeps in its own ring until an
    /// event, a doorbell or the next tick. Parking in glommio instead would cost about a dozen
    /// system calls.
    pub(crate) fn run(self, mut apply: Option<ApplyRole>) {
        let (may_spin, mut spinner) = (self.looks_around, Spinner::default());
        let core = self.share_with(apply.as_ref());
        loop {
            if Self::iterate(&core, apply.as_mut()) {
                spinner.on_work();
            } else if may_spin && spinner.spins(Instant::now()) {
                // Another process may be pinned to the same CPU.
                std::thread::yield_now();
            } else if let Err(error) = core.borrow_mut().sleep() {
                refused_by_kernel(&error);
            }
        }
    }

    /// Lets the engine's hooks run passes of this core.
    pub(super) fn share_with(self, apply: Option<&ApplyRole>) -> Rc<RefCell<Self>> {
        let core = Rc::new(RefCell::new(self));
        if let Some(apply) = apply {
            let core = Rc::clone(&core);
            apply.during_long_scripts(move || _ = Self::pass(&core, None));
        }
        core
    }

    /// Runs a pass and any background work that is due; returns whether there was any work.
    #[inline]
    pub(super) fn iterate(core: &RefCell<Self>, mut apply: Option<&mut ApplyRole>) -> bool {
        let worked = Self::pass(core, apply.as_deref_mut());
        Self::work_in_background(core, apply, !worked) || worked
    }

    fn sleep(&mut self) -> std::io::Result<()> {
        if !self.schedule.try_sleep() {
            return Ok(());
        }
        let longest_ms = self.raft.as_ref().map_or(TICK_MS, RaftRole::sleep_ms_max);
        if longest_ms < TICK_MS {
            self.ring.wake_within(Duration::from_millis(longest_ms))?;
        } else if self.schedule.is_idle()
            && self.shared.lifecycle.state() == NodeState::Up
            && !self.net.as_ref().is_some_and(NetRole::has_waiting_clients)
        {
            return self.sleep_while_idle();
        }
        self.ring.wait(Duration::from_millis(TICK_MS))
    }

    fn sleep_while_idle(&mut self) -> std::io::Result<()> {
        let planned_ms = self.raft.as_ref().map_or(IDLE_SLEEP_MS, RaftRole::idle_sleep_ms);
        self.ring.wait(Duration::from_millis(planned_ms))?;
        self.stalls.excuse(planned_ms.saturating_sub(TICK_MS));
        Ok(())
    }

    /// Runs one pass; returns whether there was any work.
    fn pass(core: &RefCell<Self>, mut apply: Option<&mut ApplyRole>) -> bool {
        let mut worked = core.borrow_mut().take_events();
        for _ in 0..TURNS_PER_PASS {
            let mut has_progressed = core.borrow_mut().turns();
            if let Some(apply) = &mut apply
                && (core.borrow_mut().schedule.take(Role::Apply) || apply.is_polling())
            {
                apply.set_now(core.borrow().now);
                has_progressed |= apply.turn();
                if apply.has_backlog() {
                    // The replies so far are sent before it continues.
                    core.borrow_mut().schedule.note_activity();
                    return core.borrow_mut().turns() || has_progressed || worked;
                }
            }
            if !has_progressed {
                break;
            }
            worked = true;
        }
        worked
    }

    /// Runs a slice of the apply role's background work; returns whether there was any.
    fn work_in_background(
        core: &RefCell<Self>,
        apply: Option<&mut ApplyRole>,
        has_time: bool,
    ) -> bool {
        let (Some(apply), now) = (apply, core.borrow().now) else { return false };
        let worked = apply.defragment(now) || has_time && apply.use_idle_time();
        if worked {
            core.borrow_mut().schedule.note_activity();
        }
        worked
    }

    /// Hands the events of the ring to the roles; returns whether there were any.
    fn take_events(&mut self) -> bool {
        let mut events = 0;
        let mut owners = Owners {
            net: &mut self.net,
            raft: &mut self.raft,
            shared: &self.shared,
            client_listeners: &self.client_listeners,
            sentinel_listeners: &self.sentinel_listeners,
            peer_listeners: &self.peer_listeners,
            now: self.now,
        };
        // The pass takes its time from when the ring has collected the events. Otherwise, those
        // that arrive during a pause of the process would be dated before that pause.
        let mut has_begun = false;
        let passed = self.ring.pass(|ring, event| {
            let is_first = !std::mem::replace(&mut has_begun, true);
            if is_first {
                owners.begin_pass(self.clock.now(), &mut self.schedule);
            }
            match event {
                // A completed send does not imply more work.
                Event::Drained { .. } => return owners.on_event(ring, event),
                Event::Received { connection, .. } => match owners.client_of(connection) {
                    Some(_) => self.schedule.on_client_event(),
                    None => {
                        // With epoll, these bytes were read just now. Transit times depend on that.
                        if !is_first {
                            owners.now = self.clock.now();
                        }
                        self.schedule.on_peer_event();
                    }
                },
                _ => {
                    self.schedule.on_client_event();
                    self.schedule.on_peer_event();
                }
            }
            events += 1;
            owners.on_event(ring, event);
        });
        if let Err(error) = passed {
            refused_by_kernel(&error);
        }
        if !has_begun {
            owners.begin_pass(self.clock.now(), &mut self.schedule);
        }
        self.now = owners.now;
        // Long sleeps would hide most of the further stalls.
        if self.stalls.on_pass(&self.shared.core_loads, self.now.monotonic_ms) {
            self.schedule.note_activity();
        }
        self.schedule.end_events(events > 0);
        self.stop_listening_if_stopping();
        self.give_memory_back_if_asked();
        events > 0
    }

    /// Returns freed memory to the operating system. Each thread must do this for its own heap.
    fn give_memory_back_if_asked(&mut self) {
        let asked = self.shared.raft.memory_returns.load(Ordering::Relaxed);
        if std::mem::replace(&mut self.memory_returns, asked) != asked {
            sys::give_memory_back();
        }
    }

    /// Closes the listeners during shutdown to free the ports immediately. After the process exits,
    /// the kernel can take a while to tear down a ring and its sockets.
    fn stop_listening_if_stopping(&mut self) {
        if matches!(self.shared.lifecycle.state(), NodeState::Stopped | NodeState::Wrong) {
            let clients = self.client_listeners.drain(..).chain(self.sentinel_listeners.drain(..));
            let listeners = clients.chain(self.peer_listeners.drain(..));
            for listener in listeners {
                self.ring.stop_listening(listener);
            }
        }
    }

    fn turns(&mut self) -> bool {
        let mut worked = false;
        if let Some(net) = &mut self.net
            && (self.schedule.take(Role::Net) || net.is_polling())
        {
            worked |= net.turn(&mut self.ring);
        }
        if let Some(raft) = &mut self.raft
            && (self.schedule.take(Role::Raft) || raft.is_polling())
        {
            worked |= raft.turn(&mut self.ring, self.now);
        }
        worked
    }
}

/// Exits the process: a core cannot serve clients without its ring, and the cluster survives the
/// loss of this node.
fn refused_by_kernel(error: &std::io::Error) -> ! {
    log::error!("socket I/O failed on a core, exiting: {error}");
    crate::logging::abort()
}

/// The roles that get the events of a ring.
struct Owners<'a> {
    net: &'a mut Option<NetRole>,
    raft: &'a mut Option<RaftRole>,
    shared: &'a Shared,
    client_listeners: &'a [Listener],
    sentinel_listeners: &'a [Listener],
    peer_listeners: &'a [Listener],
    now: Now,
}

impl Owners<'_> {
    fn begin_pass(&mut self, now: Now, schedule: &mut Schedule) {
        self.now = now;
        schedule.set_now(now.monotonic_ms);
        if let Some(net) = self.net {
            net.set_now(now);
        }
    }

    fn on_event(&mut self, ring: &mut Ring, event: Event<'_>) {
        let now_ms = self.now.monotonic_ms;
        match event {
            Event::Accepted { listener, socket, .. } => self.on_accepted(ring, listener, socket),
            Event::Received { connection, bytes } => match self.client_of(connection) {
                Some(net) => net.on_received(ring, connection, bytes),
                None => {
                    if let Some(raft) = self.raft {
                        raft.on_peer_received(ring, connection, bytes, now_ms);
                    }
                }
            },
            Event::Ended { connection } => match self.client_of(connection) {
                Some(net) => net.on_ended(ring, connection),
                None => ring.close(connection),
            },
            Event::Drained { connection } => {
                if let Some(net) = self.client_of(connection) {
                    net.on_drained(ring, connection);
                }
            }
            Event::Connected { connection } => match self.raft.as_mut().and_then(RaftRole::links) {
                Some(links) => links.on_connected(ring, connection),
                None => ring.close(connection),
            },
            Event::ConnectFailed { connection, .. } | Event::Closed { connection, .. } => {
                if let Event::Closed { reason: CloseReason::Failed(error), .. } = &event
                    && let Some(failure) = error.get_ref().and_then(|error| error.downcast_ref())
                {
                    self.on_refused(connection, failure);
                }
                match self.client_of(connection) {
                    Some(net) => net.on_closed(connection),
                    None => {
                        if let Some(raft) = self.raft {
                            raft.on_peer_closed(connection, now_ms);
                        }
                    }
                }
            }
        }
    }

    /// Reports a TLS failure on a connection, before the event that closes it.
    fn on_refused(&mut self, connection: Connection, failure: &Failure) {
        self.shared.refusals.log(failure, self.now.monotonic_ms);
        if failure.port.is_some() {
            self.shared.clients.counters.rejected.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(raft) = self.raft {
            raft.on_peer_unproven(connection, failure);
        }
    }

    fn on_accepted(&mut self, ring: &mut Ring, listener: Listener, socket: socket2::Socket) {
        if self.client_listeners.contains(&listener) {
            if let Some(net) = self.net {
                net.on_accepted(ring, socket);
            }
        } else if self.sentinel_listeners.contains(&listener) {
            if let Some(net) = self.net {
                net.on_sentinel_accepted(ring, socket);
            }
        } else if self.peer_listeners.contains(&listener)
            && let Some(raft) = self.raft
        {
            raft.on_peer_accepted(ring, socket, self.now.monotonic_ms);
        }
    }

    fn client_of(&mut self, connection: Connection) -> Option<&mut NetRole> {
        self.net.as_mut().filter(|net| net.owns(connection))
    }
}
