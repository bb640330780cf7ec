//! A worker thread: an I/O ring and its connections.
//!
//! Like a server core, it runs an event loop and sleeps in the ring, without async code. It sends
//! one report per time bucket over a channel.

mod player;
mod prepare;
mod router;
mod wait;

use std::collections::VecDeque;
use std::fs;
use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use mayfly::net::ring::{BufferShape, Connection, Event, Io, OwnedRing, Ring, RingError};

use crate::driver::client::{Client, Role};
use crate::measure::batch::Purpose;
use crate::measure::finish::{Finish, Redirections, Usage};
use crate::measure::record::{CODE_LOST, Latencies, Recorder, Sample, error_code};
use crate::protocol::reply::{Kind, Reply, Scanner};
use crate::workload::cache::Cache;
use crate::workload::keys::Picker;
use crate::workload::load::{Connections, Load, Pace, Redirects, Work};
use crate::workload::schedule::{Backlog, Schedule};
use player::Player;
use router::Router;

/// Submission queue depth. A full queue is submitted to the kernel early.
const RING_DEPTH: u32 = 2048;

/// Receive buffers per thread. They can be small, since long replies are scanned in pieces.
const BUFFERS: BufferShape = BufferShape { count: 512, bytes: 16 * 1024 };

/// Delay between connection attempts. Much shorter than an election, so that recovery is noticed
/// promptly, but long enough that a thousand retrying connections cost little.
const RECONNECT_WAIT_NS: u64 = 20_000_000;

/// Delay after losing an established connection. It is short, since the next server is probably up.
const NEXT_SERVER_WAIT_NS: u64 = 1_000_000;

/// Timeout for the drain at the end of a run, which sends the backlog and waits for replies.
pub(crate) const DRAIN_NS: u64 = 5_000_000_000;

/// Delay before asking again for the lines of a trace that have not been read yet.
const TRACE_WAIT_NS: u64 = 200_000;

/// Starts the threads together, and tells them to stop.
#[derive(Debug, Default)]
pub struct Control {
    stop: AtomicU8,
    /// Threads that have made their connections.
    arrived: AtomicUsize,
    epoch: OnceLock<Instant>,
}

impl Control {
    /// Stops the load after sending the backlog and waiting for replies.
    pub fn stop(&self) {
        self.stop.fetch_max(1, Ordering::Relaxed);
    }

    /// Ends the threads without waiting for replies.
    pub fn abandon(&self) {
        self.stop.fetch_max(2, Ordering::Relaxed);
        // Release the threads that are waiting for one that failed to start.
        self.epoch.get_or_init(Instant::now);
    }

    /// The start of the run's clock. Waits until all threads have made their connections.
    pub fn epoch(&self) -> Instant {
        *self.epoch.wait()
    }

    /// A barrier: the last of `threads` threads to arrive starts the clock.
    fn arrive(&self, threads: usize) -> Instant {
        if self.arrived.fetch_add(1, Ordering::Relaxed) + 1 == threads {
            self.epoch.get_or_init(Instant::now);
        }
        self.epoch()
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed) >= 1
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.stop.load(Ordering::Relaxed) >= 2
    }
}

#[derive(Debug)]
pub enum Message {
    Sample(Sample),
    /// The last message of a thread.
    Finished(Finish),
    /// The last message of a thread that failed.
    Failed(String),
}

impl Usage {
    /// `before` has a time, and what [`scheduled`] returned then.
    pub(crate) fn since(before: Option<(u64, Option<(u64, u64)>)>, now: u64) -> Self {
        let (Some((since, Some(from))), Some(to)) = (before, scheduled()) else {
            return Self::default();
        };
        Self { wall_ns: now - since, cpu_ns: to.0 - from.0, delayed_ns: to.1 - from.1 }
    }
}

/// A running thread, and the channel that returns histograms to it.
pub struct Handle {
    pub thread: JoinHandle<()>,
    pub spares: Sender<Latencies>,
}

/// Starts thread `part` of a load. Its times count from `epoch` while it connects, and then from
/// [`Control::epoch`].
pub fn start(
    load: Arc<Load>,
    part: usize,
    epoch: Instant,
    control: Arc<Control>,
    messages: Sender<(usize, Message)>,
) -> std::io::Result<Handle> {
    let (spares, spare_receiver) = std::sync::mpsc::channel();
    let body = move || {
        let report = Report { part, messages, spares: spare_receiver };
        run(&load, epoch, &control, report);
    };
    let thread = thread::Builder::new().name(format!("load-{part}")).spawn(body)?;
    Ok(Handle { thread, spares })
}

/// The channels between a thread and the collector of its reports.
pub(crate) struct Report {
    part: usize,
    messages: Sender<(usize, Message)>,
    spares: Receiver<Latencies>,
}

impl Report {
    /// Sends the buckets that have ended, and takes back their histograms.
    #[inline]
    pub fn roll(&self, recorder: &mut Recorder, now: u64) {
        recorder.roll(now, |sample| self.send(Message::Sample(sample)));
        while let Ok(spare) = self.spares.try_recv() {
            recorder.reuse(spare);
        }
    }

    pub fn send(&self, message: Message) {
        // The receiver lives until all threads have ended.
        let _gone = self.messages.send((self.part, message));
    }
}

fn run(load: &Load, epoch: Instant, control: &Control, report: Report) {
    // Remove the default 50 us timer slack. If this fails, requests are sent slightly late.
    let _refused = rustix::thread::set_current_timer_slack(NonZeroU64::new(1));
    let ring = match ring(load.io) {
        Ok(ring) => ring,
        Err(error) => return report.send(Message::Failed(error.to_string())),
    };
    let finish = match load.replay() {
        Some(replay) => Player::new(replay, load, control.arrive(1)).run(ring, control, &report),
        None => Worker::new(load, epoch, report.part).run(ring, control, &report),
    };
    let message = match finish {
        Ok(finish) => Message::Finished(finish),
        Err(error) => Message::Failed(format!("socket I/O failed in a worker thread: {error}")),
    };
    report.send(message);
}

fn ring(io: Io) -> Result<OwnedRing, RingError> {
    Ring::through(io.choose()?, RING_DEPTH, BUFFERS)
}

struct Worker<'a> {
    load: &'a Load,
    epoch: Instant,
    /// No request is sent before the clock of the run has started.
    has_started: bool,
    /// Only if pipelines end with WAIT.
    replicas_awaited: Option<u64>,
    clients: Vec<Client>,
    /// The client of each slot of the ring.
    owners: Vec<usize>,
    /// Only with `--cluster`.
    router: Option<Router<'a>>,
    picker: Picker,
    recorder: Recorder,
    /// Round-robin queue of clients that can take a request. In a closed loop, only clients that
    /// wait for a trace.
    ready: VecDeque<usize>,
    /// Whether a request could not be sent because the trace had none.
    is_starved: bool,
    /// Clients to be connected, or with `--cluster` to send again, and when.
    waiting: VecDeque<(u64, usize)>,
    backlog: Option<Backlog>,
    /// Requests not sent yet; only in a closed loop.
    left: u64,
    outstanding: u64,
    measure_ns: u64,
    end_ns: u64,
    /// When the worker stopped issuing new requests.
    stopped_ns: Option<u64>,
    first_error: Option<String>,
}

impl<'a> Worker<'a> {
    fn new(load: &'a Load, epoch: Instant, part: usize) -> Self {
        let measure_ns = load.warmup.as_nanos() as u64;
        let end_ns =
            load.duration.map_or(u64::MAX, |duration| measure_ns + duration.as_nanos() as u64);
        let left = load.requests.map_or(u64::MAX, |requests| load.share(requests, part));
        let backlog = match load.pace {
            Pace::AnswerDriven => None,
            Pace::Rate { per_second, arrival } => {
                let schedule = Schedule::new(arrival, per_second, part, load.threads, load.seed);
                Some(Backlog::new(schedule, measure_ns, end_ns, left))
            }
        };
        let count = load.share(load.clients as u64, part) as usize;
        let clients = (0..count).map(|number| Client::new(load, part, number));
        let keys = load.keys;
        Self {
            load,
            epoch,
            has_started: false,
            replicas_awaited: load.wait().map(|wait| wait.replicas.into()),
            clients: clients.collect(),
            owners: Vec::new(),
            router: load.topology.as_deref().map(|it| Router::new(it, &load.greeting)),
            picker: match &load.work {
                Work::Mix(workload) => workload.picker(keys, part, load.threads, load.seed),
                Work::Cache(_) | Work::Counters { .. } | Work::Registers { .. } => {
                    Picker::new(keys.distribution, keys.count, part, load.threads, load.seed)
                }
            },
            recorder: Recorder::new(load.model(), measure_ns, load.bucket.as_nanos() as u64)
                .with_operations(load.operation_names().len()),
            ready: VecDeque::with_capacity(count),
            is_starved: false,
            waiting: (0..count).map(|client| (0, client)).collect(),
            backlog,
            left,
            outstanding: 0,
            measure_ns,
            end_ns,
            stopped_ns: None,
            first_error: None,
        }
    }

    fn now_ns(&self) -> u64 {
        self.epoch.elapsed().as_nanos() as u64
    }

    fn run(
        mut self,
        mut ring: OwnedRing,
        control: &Control,
        report: &Report,
    ) -> std::io::Result<Finish> {
        self.prepare(&mut ring, control)?;
        let mut before = None;
        loop {
            let now = self.now_ns();
            report.roll(&mut self.recorder, now);
            if before.is_none() && now >= self.measure_ns {
                before = Some((now, scheduled()));
            }
            self.look_for_the_end(now, control);
            if self.is_done(now, control) {
                break;
            }
            self.reconnect(&mut ring, now);
            self.resend(&mut ring, now);
            self.dispatch(&mut ring, now);
            let events = ring.pass(|ring, event| self.on_event(ring, event))?;
            if events == 0 {
                ring.wait(self.sleep(self.now_ns()))?;
            }
        }
        report.send(Message::Sample(self.recorder.finish()));
        Ok(self.finish(before))
    }

    fn look_for_the_end(&mut self, now: u64, control: &Control) {
        if self.load.cache().is_some_and(Cache::has_ended) {
            self.left = 0;
            if let Some(backlog) = &mut self.backlog {
                backlog.close();
            }
        }
        if self.stopped_ns.is_none() && (now >= self.end_ns || control.is_stopped()) {
            self.stopped_ns = Some(now.min(self.end_ns));
            // Count the requests that became due since the last iteration, so that the run does not
            // end without them.
            if let Some(backlog) = &mut self.backlog {
                backlog.arrive(now.min(self.end_ns));
            }
        }
    }

    fn is_done(&self, now: u64, control: &Control) -> bool {
        let backlog = self.backlog.as_ref().map_or(0, Backlog::waiting);
        let drained = self.outstanding == 0 && backlog == 0;
        match self.stopped_ns {
            Some(since) => drained || now >= since + DRAIN_NS || control.is_abandoned(),
            None => drained && self.is_all_sent(),
        }
    }

    fn is_all_sent(&self) -> bool {
        match &self.backlog {
            Some(backlog) => backlog.next_due_ns().is_none(),
            None => self.left == 0,
        }
    }

    /// Time until the next request, bucket boundary, reconnect or the end of the run.
    fn sleep(&self, now: u64) -> Duration {
        let drain = self.stopped_ns.map(|since| since + DRAIN_NS);
        let due = self.backlog.as_ref().filter(|_| !self.ready.is_empty());
        let due = due.and_then(Backlog::next_due_ns).filter(|_| drain.is_none());
        let end = drain.unwrap_or(self.end_ns);
        let retry = self.waiting.front().map(|(at, _)| *at);
        let trace = self.is_starved.then_some(now + TRACE_WAIT_NS);
        let resend = self.router.as_ref().and_then(Router::next_retry_ns);
        let next = [Some(self.recorder.bucket_end_ns()), Some(end), due, retry, resend, trace];
        let next = next.into_iter().flatten().min().expect("invariant: a bucket has an end");
        Duration::from_nanos(next.saturating_sub(now))
    }

    fn finish(mut self, before: Option<(u64, Option<(u64, u64)>)>) -> Finish {
        let now = self.now_ns();
        let redirections = self.router.take().map(|router| router.recall(&mut self.clients));
        let owed = |client: &'_ Client| {
            let batches = client.in_flight.iter().chain(&client.to_repeat);
            batches.map(|batch| batch.due_ns).min()
        };
        let oldest = self.clients.iter().filter_map(owed).min();
        let age = |due: Option<u64>| due.map_or(0, |due| now.saturating_sub(due));
        let (mut counters, mut history) = (Vec::new(), Vec::new());
        for mut client in std::mem::take(&mut self.clients) {
            client.forget(now);
            match client.role {
                Role::Plain => {}
                Role::Counter(own) => counters.extend(own.counters),
                Role::Registers(registers) => history.extend(registers.into_entries()),
            }
        }
        let mut finish = Finish {
            counters,
            history,
            redirections: redirections.unwrap_or_default(),
            operations: self.recorder.take_operations(),
            traffic: self.recorder.traffic,
            unanswered: self.outstanding,
            unanswered_ns: age(oldest),
            stopped_ns: self.stopped_ns.map(|at| at.saturating_sub(self.measure_ns)),
            first_error: self.first_error.take(),
            usage: Usage::since(before, now),
            ..Finish::default()
        };
        if let Some(backlog) = &mut self.backlog {
            backlog.arrive(self.stopped_ns.unwrap_or(now));
            finish.unsent = backlog.waiting();
            finish.unsent_ns = age(backlog.oldest_ns());
            finish.due = backlog.arrived();
        }
        finish
    }

    fn reconnect(&mut self, ring: &mut Ring, now: u64) {
        while let Some((at, client)) = self.waiting.front().copied()
            && at <= now
        {
            self.waiting.pop_front();
            let is_owed = self.clients[client].outstanding > 0;
            if self.stopped_ns.is_some() && self.backlog.is_none() && !is_owed {
                continue;
            }
            if let Some(router) = &mut self.router {
                if !self.has_started {
                    router.connect_to_primaries(ring, client);
                }
                self.take_requests(ring, client, now);
                continue;
            }
            let address = self.clients[client].address(self.load);
            let connection = ring.connect(address);
            if let Some(session) = self.load.greeting.transport.session(address) {
                ring.secure(connection, session);
            }
            let slot = connection.index();
            if self.owners.len() <= slot {
                self.owners.resize(slot + 1, usize::MAX);
            }
            self.owners[slot] = client;
            self.clients[client].connection = Some(connection);
        }
    }

    /// Sends what is due, one request to each free connection in turn.
    fn dispatch(&mut self, ring: &mut Ring, now: u64) {
        self.is_starved = false;
        let Some(backlog) = &mut self.backlog else { return self.retry_starved(ring, now) };
        // Requests that were due before the end are still sent, else a stall at the end would hide
        // them.
        backlog.arrive(self.stopped_ns.unwrap_or(now).min(now));
        while let Some(due_ns) = self.backlog.as_ref().and_then(Backlog::oldest_ns) {
            let Some(number) = self.ready.pop_front() else { break };
            let client = &mut self.clients[number];
            client.is_queued = false;
            if !client.is_connected || !client.has_room(self.load) {
                continue;
            }
            let Some(sent) = self.send(ring, number, 1, (due_ns, now)) else { continue };
            let client = &mut self.clients[number];
            if sent == 0 {
                (client.is_queued, self.is_starved) = (true, true);
                self.ready.push_front(number);
                break;
            }
            if let Some(backlog) = &mut self.backlog {
                backlog.depart();
            }
            self.outstanding += 1;
            if client.has_room(self.load) {
                client.is_queued = true;
                self.ready.push_back(number);
            }
        }
        self.recorder.on_backlog(now, self.backlog.as_ref().map_or(0, Backlog::waiting));
    }

    fn retry_starved(&mut self, ring: &mut Ring, now: u64) {
        while !self.is_starved
            && let Some(number) = self.ready.pop_front()
        {
            self.clients[number].is_queued = false;
            if self.clients[number].is_connected {
                self.take_requests(ring, number, now);
            }
        }
    }

    fn on_event(&mut self, ring: &mut Ring, event: Event<'_>) {
        if self.router.is_some() {
            return self.on_link_event(ring, event);
        }
        match event {
            Event::Received { connection, bytes } => self.on_received(ring, connection, bytes),
            Event::Connected { connection } => self.on_connected(ring, connection),
            Event::ConnectFailed { connection, .. } => {
                let now = self.now_ns();
                self.recorder.on_connect_failure(now);
                self.on_gone(connection, now, now + RECONNECT_WAIT_NS);
            }
            Event::Closed { connection, .. } => {
                let now = self.now_ns();
                // A failed handshake ends a connection before its greeting is answered.
                let is_refused = self.clients[self.owners[connection.index()]].greetings_left > 0;
                if is_refused {
                    self.recorder.on_connect_failure(now);
                }
                let wait_ns = if is_refused { RECONNECT_WAIT_NS } else { NEXT_SERVER_WAIT_NS };
                self.on_gone(connection, now, now + wait_ns);
            }
            Event::Ended { connection } => ring.close(connection),
            Event::Drained { .. } | Event::Accepted { .. } => {}
        }
    }

    fn on_connected(&mut self, ring: &mut Ring, connection: Connection) {
        let number = self.owners[connection.index()];
        let client = &mut self.clients[number];
        client.is_connected = true;
        client.scanner = Scanner::default();
        client.greetings_left = self.load.greeting.replies;
        if let Some(output) = ring.output(connection) {
            output.extend_from_slice(&self.load.greeting.bytes);
            client.repeat(output);
        }
        ring.flush(connection);
        let now = self.now_ns();
        self.take_requests(ring, number, now);
    }

    /// Called when a connection has room. In a closed loop it sends the next batch; in an open loop
    /// it joins the ready queue.
    fn take_requests(&mut self, ring: &mut Ring, number: usize, now: u64) {
        if !self.has_started {
            return;
        }
        let client = &mut self.clients[number];
        if self.backlog.is_some() {
            if !client.is_queued && client.has_room(self.load) {
                client.is_queued = true;
                self.ready.push_back(number);
            }
            return;
        }
        if self.stopped_ns.is_some() || client.outstanding > 0 || self.left == 0 {
            return;
        }
        let count = self.left.min(self.load.pipeline as u64);
        let Some(sent) = self.send(ring, number, count as u32, (now, now)) else { return };
        if sent == 0 {
            self.is_starved = true;
            if !std::mem::replace(&mut self.clients[number].is_queued, true) {
                self.ready.push_back(number);
            }
            return;
        }
        let count = u64::from(sent);
        // Requests of the warm-up do not count.
        if now >= self.measure_ns {
            self.left -= count;
        }
        self.outstanding += count;
    }

    /// Sends `count` requests of a client. Returns their number, or `None` without a connection.
    #[inline]
    fn send(
        &mut self,
        ring: &mut Ring,
        number: usize,
        count: u32,
        times: (u64, u64),
    ) -> Option<u32> {
        let client = &mut self.clients[number];
        let Some(connection) = client.connection else {
            return self.send_routed(ring, number, count, times);
        };
        let sent = self.recorder.count_sent(times.1, ring.output(connection)?, |output| {
            client.send(output, count, times, self.load, &mut self.picker)
        });
        ring.flush(connection);
        Some(sent)
    }

    fn on_received(&mut self, ring: &mut Ring, connection: Connection, bytes: &[u8]) {
        let now = self.now_ns();
        self.recorder.on_received(now, bytes.len());
        let number = self.owners[connection.index()];
        let before = self.clients[number].outstanding;
        let mut scanner = std::mem::take(&mut self.clients[number].scanner);
        let mut heard = Heard::default();
        let scanned = scanner.scan(bytes, |reply| {
            self.on_reply(|open| ring.output(open?), number, reply, now, &mut heard);
        });
        let client = &mut self.clients[number];
        client.scanner = scanner;
        if let Some(batch) = client.in_flight.front() {
            self.recorder.on_batch_ok(now, batch, heard.succeeded);
        }
        self.outstanding -= u64::from(before - client.outstanding);
        if heard.has_more_to_send {
            ring.flush(connection);
        }
        let is_left = client.leaving_for.is_some() && client.in_flight.is_empty();
        let is_used_up = client.outstanding == 0 && self.load.connections == Connections::Renewed;
        if scanned.is_err() || heard.strays > 0 {
            self.close_for_stray_reply(ring, connection);
        } else if is_left || is_used_up {
            ring.close(connection);
        } else {
            self.take_requests(ring, number, now);
        }
    }

    fn close_for_stray_reply(&mut self, ring: &mut Ring, connection: Connection) {
        self.first_error.get_or_insert_with(|| "unsolicited reply from the server".to_owned());
        ring.close(connection);
    }

    /// `output` gives the buffer for an operation's next command, given the client's connection.
    #[inline]
    fn on_reply<'o>(
        &mut self,
        output: impl FnOnce(Option<Connection>) -> Option<&'o mut Vec<u8>>,
        number: usize,
        reply: Reply<'_>,
        now: u64,
        heard: &mut Heard,
    ) {
        let client = &mut self.clients[number];
        if client.greetings_left > 0 {
            client.greetings_left -= 1;
            self.keep_first_error(reply);
            return;
        }
        if self.replicas_awaited.is_some() {
            return self.on_reply_with_wait(number, reply, now, heard);
        }
        let is_error = reply.kind == Kind::Error;
        if is_error
            && self.load.redirects == Redirects::Followed
            && client.follow(reply.head, self.load)
        {
            return;
        }
        let Some(batch) = client.in_flight.front_mut() else {
            heard.strays += 1;
            return;
        };
        Client::check(&mut client.role, batch.purpose, reply, now);
        let is_lookup = batch.purpose == Purpose::Lookup;
        if is_lookup && !is_error {
            self.recorder.on_lookup(now, reply.kind != Kind::Nil);
        }
        if (batch.rest.is_some() || is_lookup)
            && !is_error
            && let Some(output) = output(client.connection)
            && self.recorder.count_sent(now, output, |output| {
                client.go_on(output, reply.kind == Kind::Nil, self.load, &mut self.picker)
            })
        {
            heard.has_more_to_send = true;
            return;
        }
        let Some(batch) = client.in_flight.front_mut() else { return };
        match is_error {
            true => {
                self.recorder.on_error(now, error_code(reply.head), 1);
                self.recorder.attribute_errors(now, batch, 1);
            }
            false => {
                heard.succeeded += 1;
                let is_nil = match batch.purpose {
                    Purpose::Further => batch.found_nil,
                    _ => reply.kind == Kind::Nil,
                };
                if is_nil {
                    self.recorder.on_batch_nil(now, batch);
                }
            }
        }
        client.outstanding -= 1;
        batch.left -= 1;
        if batch.left == 0 {
            self.recorder.on_batch_ok(now, batch, heard.succeeded);
            heard.succeeded = 0;
            client.in_flight.pop_front();
        }
        self.keep_first_error(reply);
    }

    fn keep_first_error(&mut self, reply: Reply<'_>) {
        if reply.kind == Kind::Error {
            self.first_error.get_or_insert_with(|| text_of(reply.head));
        }
    }

    /// Handles a closed or failed connection. Its in-flight requests are lost, and the client tries
    /// the next server at `retry_ns`.
    fn on_gone(&mut self, connection: Connection, now: u64, retry_ns: u64) {
        let number = self.owners[connection.index()];
        let client = &mut self.clients[number];
        client.connection = None;
        client.is_connected = false;
        // Follow a redirection only when nothing else is in flight.
        let leaving_for = client.leaving_for.take().filter(|_| client.in_flight.is_empty());
        let lost = if leaving_for.is_some() { 0 } else { u64::from(client.outstanding) };
        let is_renewed = lost == 0 && self.load.connections == Connections::Renewed;
        if let Some(address) = leaving_for {
            client.redirected = Some(address);
        } else {
            self.lose(number, lost, now);
            let client = &mut self.clients[number];
            if !is_renewed {
                // Drop the redirection and return to the configured servers.
                client.redirected = None;
                client.server = (client.server + 1) % self.load.servers.len();
            }
        }
        let retry = if is_renewed || leaving_for.is_some() { now } else { retry_ns };
        self.wake_at(retry, number);
    }

    /// Counts the `count` requests that a client has in flight as lost.
    fn lose(&mut self, number: usize, count: u64, now: u64) {
        let client = &mut self.clients[number];
        self.recorder.on_error(now, CODE_LOST, count);
        for batch in client.in_flight.iter().chain(&client.to_repeat) {
            self.recorder.attribute_errors(now, batch, batch.left.into());
        }
        self.outstanding -= count;
        client.forget(now);
    }

    fn wake_at(&mut self, time_ns: u64, number: usize) {
        let at = self.waiting.partition_point(|(time, _)| *time <= time_ns);
        self.waiting.insert(at, (time_ns, number));
    }
}

/// The results of the replies in one read.
#[derive(Default)]
struct Heard {
    /// Successes in the oldest in-flight batch.
    succeeded: u64,
    /// Replies without a request.
    strays: u64,
    has_more_to_send: bool,
}

/// Converts a server's reply to text for terminals and reports.
pub(crate) fn text_of(head: &[u8]) -> String {
    String::from_utf8_lossy(head).replace(char::is_control, " ")
}

/// Nanoseconds that this thread has run, and has waited for a CPU
/// (<https://docs.kernel.org/scheduler/sched-stats.html>). `None` if the kernel does not report
/// them.
pub(crate) fn scheduled() -> Option<(u64, u64)> {
    let text = fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    let mut numbers = text.split_whitespace().map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}
