//! The other clients: each sends small commands in a loop and records its longest wait.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::client::Client;

/// The commands of the three clients.
pub const COMMANDS: [&[&str]; 3] = [&["PING"], &["GET", "small"], &["SET", "small", "v"]];

/// Between an answer and the next command.
const PAUSE: Duration = Duration::from_millis(2);

/// Sends `command` until `stop` is set; returns the longest latency. After an error the client
/// retries, and the wait lasts until it succeeds.
pub fn longest_wait(port: u16, command: &[&str], stop: &AtomicBool) -> Duration {
    let (mut client, mut longest) = (None, Duration::ZERO);
    while !stop.load(Ordering::Relaxed) {
        let sent = Instant::now();
        loop {
            let connected = client.take().or_else(|| Client::connect(port).ok());
            client = connected.and_then(|mut it| it.call(command).is_ok().then_some(it));
            if client.is_some() || stop.load(Ordering::Relaxed) {
                break;
            }
            thread::sleep(PAUSE);
        }
        longest = longest.max(sent.elapsed());
        thread::sleep(PAUSE);
    }
    longest
}
