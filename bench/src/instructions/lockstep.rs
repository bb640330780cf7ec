//! Runs the cores of a cluster one at a time, on a simulated clock. `lockstep.c` is their side.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use crate::client::{Client, ClientError};
use crate::error::{Error, Result};
use crate::interrupt;

/// The simulated time from one batch to the next.
const STEP: Duration = Duration::from_micros(100);

/// Longer than a tick, but too short to count as a pause.
const ALIGNING_STEP: Duration = Duration::from_millis(60);

/// After this much real time without its replies, a batch may be waiting for a timer.
const STALL: Duration = Duration::from_millis(500);

pub const START_COUNT: i64 = -1;
pub const WRITE_PROFILE: i64 = -2;

#[derive(Default)]
pub struct Lockstep {
    /// Each with its node's port.
    cores: Vec<(u16, UnixStream)>,
    now: Duration,
}

impl Lockstep {
    pub fn add(&mut self, port: u16, mut core: UnixStream) -> Result<()> {
        core.read_exact(&mut [0]).map_err(|_| Error::Ended(port))?;
        self.cores.push((port, core));
        Ok(())
    }

    /// Gives an order to each core in turn. Returns whether any has worked.
    pub fn order(&mut self, order: i64) -> Result<bool> {
        interrupt::check()?;
        self.cores.iter_mut().try_fold(false, |has_worked, (port, core)| {
            let mut answer = [0];
            let sent = core.write_all(&order.to_ne_bytes());
            sent.and_then(|()| core.read_exact(&mut answer)).map_err(|_| Error::Ended(*port))?;
            Ok(has_worked || answer == [1])
        })
    }

    /// Advances the clock, and runs the cores until all are idle.
    pub fn advance(&mut self, time: Duration) -> Result<()> {
        self.now += time;
        while self.order(self.now.as_nanos() as i64)? {}
        Ok(())
    }

    /// Makes all nodes tick together at a whole millisecond. Otherwise, the phase of their timers
    /// would depend on how many steps the cluster took to start.
    pub fn align_timers(&mut self) -> Result<()> {
        self.now = Duration::from_millis(self.now.as_millis() as u64);
        self.advance(ALIGNING_STEP)
    }

    /// Sends the client's `count` queued requests, and returns the last reply.
    pub fn exchange(&mut self, client: &mut Client, count: u64) -> Result<String> {
        self.exchange_with(client, |it| (0..count).try_fold(String::new(), |_, _| it.receive()))
    }

    /// Sends the client's queued requests, and lets `receive` read the replies.
    pub fn exchange_with<T: Send>(
        &mut self,
        client: &mut Client,
        receive: impl FnOnce(&mut Client) -> Result<T, ClientError> + Send,
    ) -> Result<T> {
        client.send()?;
        self.advance(STEP)?;
        let (sender, outcome) = mpsc::channel();
        thread::scope(|scope| {
            scope.spawn(|| sender.send(receive(client)));
            loop {
                match outcome.recv_timeout(STALL) {
                    Ok(reply) => return Ok(reply?),
                    Err(_) => self.advance(10 * STEP)?,
                }
            }
        })
    }

    pub fn call(&mut self, client: &mut Client, arguments: &[&str]) -> Result<String> {
        client.queue(arguments);
        self.exchange(client, 1)
    }
}
