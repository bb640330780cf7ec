//! A TCP relay that delays or narrows the links between nodes, and counts their traffic.
//!
//! A thread for each direction of each connection timestamps what arrives. The delay is the same
//! for all, so one queue keeps them in order, and one thread delivers them.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::stats::Summary;

/// When this many messages are in flight, the relay stops reading until one has been delivered.
const QUEUE_MAX: usize = 4096;

const MESSAGE_BYTES_MAX: usize = 64 << 10;

/// A sleeping thread wakes tens of microseconds late, so the end of each delay is a busy wait.
const SPIN: Duration = Duration::from_micros(120);

/// A narrow link makes up for this much time that its threads have overslept.
const BURST: Duration = Duration::from_millis(10);

const PROBES: usize = 51;

/// Its threads run until the process exits.
#[derive(Clone)]
pub struct Relay {
    queue: SyncSender<Message>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// How long a message is held, in nanoseconds.
    hold: AtomicU64,
    /// The bytes per second that new connections share; 0 for no limit.
    rate: AtomicU64,
    /// When those connections will have transmitted all that they have read.
    busy_until: Mutex<Option<Instant>>,
    bytes: AtomicU64,
    messages: AtomicU64,
}

/// The result of one read. Without bytes, it is the end of the stream.
struct Message {
    due: Instant,
    to: Arc<TcpStream>,
    bytes: Vec<u8>,
}

/// Totals over all links and both directions. Frames that are sent together count as one message.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Traffic {
    pub bytes: u64,
    pub messages: u64,
}

impl Relay {
    /// Starts without a delay.
    pub fn start() -> Self {
        let (queue, due) = mpsc::sync_channel(QUEUE_MAX);
        thread::spawn(move || deliver(&due));
        Self { queue, shared: Arc::default() }
    }

    /// Returns a new loopback port whose connections are relayed to `port`.
    pub fn open(&self, port: u16) -> io::Result<u16> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let own = listener.local_addr()?.port();
        let relay = self.clone();
        thread::spawn(move || {
            for inbound in listener.incoming().map_while(Result::ok) {
                // If nothing listens yet, the connection is closed and the node dials again.
                let _refused = relay.connect(inbound, port);
            }
        });
        Ok(own)
    }

    /// Sets the one-way delay, and returns what it then measures. Passing through the relay takes
    /// time of its own, so messages are held for that much less.
    pub fn set_delay(&self, delay: Duration) -> io::Result<Duration> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let port = self.open(listener.local_addr()?.port())?;
        let mut sender = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        let (mut receiver, _) = listener.accept()?;
        sender.set_nodelay(true)?;
        receiver.set_nonblocking(true)?;
        let mut measure = |hold: Duration| {
            self.shared.hold.store(hold.as_nanos() as u64, Ordering::Relaxed);
            let times = (0..PROBES).map(|_| transit_seconds(&mut sender, &mut receiver));
            let times = Summary::of(times.collect::<io::Result<Vec<_>>>()?);
            io::Result::Ok(Duration::from_secs_f64(times.expect("invariant: has probes").median))
        };
        let overhead = measure(delay)?.saturating_sub(delay);
        measure(delay.saturating_sub(overhead))
    }

    /// Makes the connections that are opened from now on share this bandwidth.
    pub fn limit_new_links(&self, bytes_per_second: u64) {
        self.shared.rate.store(bytes_per_second, Ordering::Relaxed);
    }

    /// Reserves the shared bandwidth for `time`, and returns when that is over.
    fn reserve(&self, time: Duration) -> Instant {
        let mut until = self.shared.busy_until.lock().unwrap_or_else(PoisonError::into_inner);
        let earliest = Instant::now() - BURST;
        let start = until.map_or(earliest, |it| it.max(earliest));
        *until.insert(start + time)
    }

    pub fn traffic(&self) -> Traffic {
        let Shared { bytes, messages, .. } = &*self.shared;
        Traffic { bytes: bytes.load(Ordering::Relaxed), messages: messages.load(Ordering::Relaxed) }
    }

    fn connect(&self, inbound: TcpStream, port: u16) -> io::Result<()> {
        let outbound = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        inbound.set_nodelay(true)?;
        outbound.set_nodelay(true)?;
        let (inbound, outbound) = (Arc::new(inbound), Arc::new(outbound));
        for (from, to) in [(Arc::clone(&inbound), Arc::clone(&outbound)), (outbound, inbound)] {
            let relay = self.clone();
            thread::spawn(move || relay.receive(&from, &to));
        }
        Ok(())
    }

    fn receive(&self, mut from: &TcpStream, to: &Arc<TcpStream>) {
        let mut buffer = vec![0; MESSAGE_BYTES_MAX];
        let rate = self.shared.rate.load(Ordering::Relaxed);
        loop {
            let count = match from.read(&mut buffer) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                outcome => outcome.unwrap_or(0),
            };
            if let Some(nanos) = (count as u64 * 1_000_000_000).checked_div(rate) {
                let end = self.reserve(Duration::from_nanos(nanos));
                thread::sleep(end.saturating_duration_since(Instant::now()));
            }
            let hold = Duration::from_nanos(self.shared.hold.load(Ordering::Relaxed));
            let due = Instant::now() + hold;
            self.shared.bytes.fetch_add(count as u64, Ordering::Relaxed);
            self.shared.messages.fetch_add(u64::from(count > 0), Ordering::Relaxed);
            let message = Message { due, to: Arc::clone(to), bytes: buffer[..count].to_vec() };
            if self.queue.send(message).is_err() || count == 0 {
                return;
            }
        }
    }
}

fn deliver(queue: &Receiver<Message>) {
    // The default slack is 50 µs. If it stays, `set_delay` compensates for it.
    let _refused = rustix::thread::set_current_timer_slack(NonZeroU64::new(1));
    for Message { due, to, bytes } in queue {
        thread::sleep(due.saturating_duration_since(Instant::now() + SPIN));
        while Instant::now() < due {
            std::hint::spin_loop();
        }
        if bytes.is_empty() || (&*to).write_all(&bytes).is_err() {
            let _already_closed = to.shutdown(Shutdown::Both);
        }
    }
}

/// Polls the receiver, since the time to wake it is not part of a link's delay.
fn transit_seconds(sender: &mut TcpStream, receiver: &mut TcpStream) -> io::Result<f64> {
    let sent = Instant::now();
    sender.write_all(&[0])?;
    loop {
        match receiver.read_exact(&mut [0]) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => thread::yield_now(),
            outcome => return outcome.map(|()| sent.elapsed().as_secs_f64()),
        }
    }
}

#[test]
fn bytes_are_held_counted_and_delivered_in_order_before_the_close() {
    let hold = Duration::from_millis(2);
    let server = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let relay = Relay::start();
    relay.shared.hold.store(hold.as_nanos() as u64, Ordering::Relaxed);
    let port = relay.open(server.local_addr().unwrap().port()).unwrap();
    let mut near = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    let (mut far, _) = server.accept().unwrap();
    assert!(transit_seconds(&mut far, &mut near).unwrap() >= hold.as_secs_f64());
    assert_eq!(relay.traffic(), Traffic { bytes: 1, messages: 1 });
    let sent: Vec<u8> = (0..200_000u32).map(|number| (number % 251) as u8).collect();
    let writer = thread::spawn(move || near.write_all(&sent).map(|()| sent));
    let mut received = Vec::new();
    far.read_to_end(&mut received).unwrap();
    assert!(received == writer.join().unwrap().unwrap());
    assert_eq!(relay.traffic().bytes, 200_001);
}
