//! Pub/Sub subscribers that run alongside the load, counting messages and measuring delivery
//! latency. Each uses blocking reads on its own thread.

use std::io::{self, BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use mayfly::tls::Stream;

use crate::measure::record::{LATENCY_US_MAX, new_histogram};
use crate::workload::load::Greeting;
use crate::workload::subscription::Subscription;
use crate::workload::suite;
use crate::workload::template::{DIGITS, micros_now, micros_since};

/// How long a server may take to confirm the subscriptions.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval at which a subscriber checks whether the run is over.
const TICK: Duration = Duration::from_millis(50);

/// After the last reply, stop waiting for messages once none has arrived for this long.
const QUIET: Duration = Duration::from_millis(500);

/// Maximum total wait for messages after the last reply.
const DRAIN: Duration = Duration::from_secs(5);

/// The results of all subscribers.
#[derive(Clone, Debug)]
pub struct Deliveries {
    pub subscribers: usize,
    /// Messages received by all subscribers, excluding those sent during the warm-up.
    pub received: u64,
    /// Microseconds from sending to delivery.
    pub latency: Histogram<u64>,
    /// Connections that ended before the run did.
    pub lost: usize,
}

#[derive(Debug, thiserror::Error)]
pub enum SubscribeError {
    #[error("cannot subscribe at {address}: {source}")]
    Connect { address: SocketAddr, source: io::Error },
    #[error("cannot subscribe at {address}: {text}")]
    Refused { address: SocketAddr, text: String },
}

pub struct Subscribers {
    threads: Vec<JoinHandle<(Histogram<u64>, bool)>>,
    is_over: Arc<AtomicBool>,
    /// Messages of all subscribers so far, including those of the warm-up.
    heard: Arc<AtomicUsize>,
}

impl Subscribers {
    /// Spreads the subscribers over the servers, and returns once all subscriptions are confirmed.
    /// Messages sent during `warmup` are not counted.
    pub fn start(
        subscription: &Subscription,
        servers: &[SocketAddr],
        greeting: &Greeting,
        warmup: Duration,
    ) -> Result<Self, SubscribeError> {
        let is_over = Arc::new(AtomicBool::new(false));
        let heard = Arc::new(AtomicUsize::new(0));
        let mut readers = Vec::new();
        for (_, address) in (0..subscription.count).zip(servers.iter().cycle()) {
            let failed = |source| SubscribeError::Connect { address: *address, source };
            let reader = subscribe(*address, greeting, &subscription.channel).map_err(failed)?;
            let refused = |text| SubscribeError::Refused { address: *address, text };
            readers.push(reader.map_err(refused)?);
        }
        let since = Instant::now() + warmup;
        let threads = readers.into_iter().map(|reader| {
            let (is_over, heard) = (Arc::clone(&is_over), Arc::clone(&heard));
            thread::spawn(move || listen(reader, since, &is_over, &heard))
        });
        Ok(Self { threads: threads.collect(), is_over, heard })
    }

    /// Waits for in-flight messages, and returns the results.
    pub fn finish(self) -> Deliveries {
        let deadline = Instant::now() + DRAIN;
        let mut before = usize::MAX;
        while Instant::now() < deadline {
            let now = self.heard.load(Ordering::Relaxed);
            if now == before {
                break;
            }
            before = now;
            thread::sleep(QUIET);
        }
        self.is_over.store(true, Ordering::Relaxed);
        let subscribers = self.threads.len();
        let (mut latency, mut lost) = (new_histogram(), 0);
        for thread in self.threads {
            match thread.join() {
                Ok((histogram, was_lost)) => {
                    latency.add(&histogram).expect("invariant: histograms are of one shape");
                    lost += usize::from(was_lost);
                }
                Err(_) => lost += 1,
            }
        }
        Deliveries { subscribers, received: latency.len(), latency, lost }
    }
}

/// The inner error is the server's refusal.
fn subscribe(
    address: SocketAddr,
    greeting: &Greeting,
    channel: &str,
) -> io::Result<Result<BufReader<Stream>, String>> {
    let mut stream = greeting.transport.stream(address, CONFIRM_TIMEOUT)?;
    stream.write_all(&greeting.bytes)?;
    stream.write_all(&suite::encode(&["SUBSCRIBE".to_owned(), channel.to_owned()]))?;
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    // Skip the replies to the greeting, which may span several lines and include errors.
    loop {
        line.clear();
        if reader.read_line(&mut line)? == 0 {
            return Ok(Err("the connection was closed".to_owned()));
        }
        if let Some(text) = line.strip_prefix('-') {
            return Ok(Err(text.trim_end().to_owned()));
        }
        if line == "subscribe\r\n" {
            break;
        }
    }
    // The length of the channel, the channel, the number of subscriptions.
    for _ in 0..3 {
        line.clear();
        reader.read_line(&mut line)?;
    }
    reader.get_ref().socket().set_read_timeout(Some(TICK))?;
    Ok(Ok(reader))
}

/// Reads messages until the run is over. Also returns whether the connection closed early.
fn listen(
    mut reader: BufReader<Stream>,
    since: Instant,
    is_over: &AtomicBool,
    heard: &AtomicUsize,
) -> (Histogram<u64>, bool) {
    let mut latency = new_histogram();
    let since = micros_since(since);
    let mut line = Vec::new();
    loop {
        match reader.read_until(b'\n', &mut line) {
            Ok(0) => return (latency, true),
            Ok(_) if line.ends_with(b"\n") => {
                if let Some(sent) = stamp(&line) {
                    heard.fetch_add(1, Ordering::Relaxed);
                    if sent >= since {
                        let us = micros_now().saturating_sub(sent).clamp(1, LATENCY_US_MAX);
                        latency.record(us).expect("invariant: within the bounds");
                    }
                }
                line.clear();
            }
            // The rest of the line has not come yet.
            Ok(_) => {}
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock) => {}
            Err(_) => return (latency, true),
        }
        if is_over.load(Ordering::Relaxed) {
            return (latency, false);
        }
    }
}

/// The send time, if the line is a message. Messages start with the digits of `__sent_time_`.
fn stamp(line: &[u8]) -> Option<u64> {
    let digits = line.get(..DIGITS)?;
    let is_number = digits.iter().all(u8::is_ascii_digit);
    is_number.then(|| digits.iter().fold(0, |sum, digit| sum * 10 + u64::from(digit - b'0')))
}
