//! Opens a worker's connections before the run's clock starts, so that latencies exclude the
//! generator's startup.

use std::io;
use std::time::{Duration, Instant};

use mayfly::net::ring::OwnedRing;

use super::router::Router;
use super::{Control, Worker};
use crate::driver::client::Client;
use crate::workload::load::Connections;

/// After this long without progress, the run starts without the missing connections. It exceeds the
/// kernel's one-second SYN retransmission delay.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// How often to check for a stop request.
const TICK: Duration = Duration::from_millis(50);

impl Worker<'_> {
    /// Connects, waits for the other threads, and lets each connection take its first requests.
    pub(super) fn prepare(&mut self, ring: &mut OwnedRing, control: &Control) -> io::Result<()> {
        // With `-k 0`, connecting is part of the measured load.
        if self.load.connections == Connections::Kept {
            self.connect_all(ring, control)?;
        }
        self.epoch = control.arrive(self.load.threads);
        self.has_started = true;
        // The replies to the greetings are not part of the load.
        self.recorder.traffic.received = 0;
        for (retry_ns, _) in &mut self.waiting {
            *retry_ns = 0;
        }
        let now = self.now_ns();
        for number in 0..self.clients.len() {
            if self.clients[number].is_connected {
                self.take_requests(ring, number, now);
            }
        }
        Ok(())
    }

    /// Tries each connection once, and waits for the replies to its greeting.
    fn connect_all(&mut self, ring: &mut OwnedRing, control: &Control) -> io::Result<()> {
        let is_in_flight = |client: &Client| {
            client.connection.is_some() && (!client.is_connected || client.greetings_left > 0)
        };
        self.reconnect(ring, 0);
        let mut heard = Instant::now();
        while !control.is_stopped()
            && (self.clients.iter().any(is_in_flight)
                || self.router.as_ref().is_some_and(Router::is_connecting))
        {
            match ring.pass(|ring, event| self.on_event(ring, event))? {
                0 if heard.elapsed() >= SILENCE_MAX => break,
                0 => ring.wait(TICK)?,
                _ => heard = Instant::now(),
            }
        }
        Ok(())
    }
}
