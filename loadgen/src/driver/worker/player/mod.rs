//! The event loop of a replay, which hands each request to its client's session when it is due.
//! Its samples go through the usual collector and reports.

mod session;
mod tally;

use std::collections::HashMap;
use std::io;
use std::time::{Duration, Instant};

use mayfly::net::ring::{Connection, Event, OwnedRing, Ring};

use self::session::Session;
use self::tally::{Pending, Tally};
use crate::driver::worker::{Control, DRAIN_NS, Message, Report, scheduled};
use crate::measure::finish::{Finish, Usage};
use crate::measure::record::Recorder;
use crate::workload::load::Load;
use crate::workload::replay::Replay;
use crate::workload::replay::filter::Kind;
use crate::workload::replay::reader::{Chunk, Request};

/// While pending requests take this much memory, later ones stay in the file. Their latency still
/// counts from when they were due.
const PENDING_BYTES_MAX: usize = 32 << 20;

/// Requests per pass, so that a backlog cannot delay the reading of replies.
const BURST_MAX: usize = 256;

/// The interval for reconnects and timeouts.
const TICK_NS: u64 = 10_000_000;

/// The delay before asking the reader again.
const INPUT_WAIT_NS: u64 = 200_000;

/// A replay ends if the servers answer none of its requests for this long.
const SILENCE_MAX: Duration = Duration::from_secs(30);

pub struct Player<'a> {
    replay: &'a Replay,
    load: &'a Load,
    epoch: Instant,
    input: Chunk,
    /// By [`Request::client`].
    sessions: HashMap<u64, Session>,
    /// The client of each connection, by its bits.
    owners: HashMap<u64, u64>,
    next_server: usize,
    tally: Tally,
    /// What is left of `-n`.
    left: u64,
    /// When it stopped taking requests from the file.
    ended_ns: Option<u64>,
    /// When `--duration` was over, or a signal came.
    stopped_ns: Option<u64>,
}

impl<'a> Player<'a> {
    pub fn new(replay: &'a Replay, load: &'a Load, epoch: Instant) -> Self {
        Self {
            replay,
            load,
            epoch,
            input: Chunk::default(),
            sessions: HashMap::new(),
            owners: HashMap::new(),
            next_server: 0,
            tally: Tally::new(Recorder::new(load.model(), nanos(load.warmup), nanos(load.bucket))),
            left: load.requests.unwrap_or(u64::MAX),
            ended_ns: None,
            stopped_ns: None,
        }
    }

    pub fn run(
        mut self,
        mut ring: OwnedRing,
        control: &Control,
        report: &Report,
    ) -> io::Result<Finish> {
        let end_ns = self.load.duration.map_or(u64::MAX, |it| nanos(self.load.warmup + it));
        let (mut before, mut tick_ns) = (None, 0);
        loop {
            let now = self.now_ns();
            report.roll(&mut self.tally.recorder, now);
            if before.is_none() && self.tally.recorder.measures(now) {
                before = Some((now, scheduled()));
            }
            if now >= tick_ns {
                self.tick(&mut ring, now);
                tick_ns = now + TICK_NS;
            }
            let next_ns = self.admit(&mut ring, now.min(end_ns), now).unwrap_or(tick_ns);
            if now >= end_ns || control.is_stopped() {
                self.stopped_ns.get_or_insert(now);
                self.ended_ns.get_or_insert(now);
            }
            self.tally.recorder.on_backlog(now, self.tally.unsent);
            if self.is_done(now) || control.is_abandoned() {
                break;
            }
            if ring.pass(|ring, event| self.on_event(ring, event))? == 0 {
                let wake_ns = next_ns.min(tick_ns).min(self.tally.recorder.bucket_end_ns());
                ring.wait(Duration::from_nanos(wake_ns.saturating_sub(self.now_ns())))?;
            }
        }
        report.send(Message::Sample(self.tally.recorder.finish()));
        let usage = Usage::since(before, self.now_ns());
        Ok(Finish { usage, ..self.finish() })
    }

    fn now_ns(&self) -> u64 {
        nanos(self.epoch.elapsed())
    }

    fn is_done(&mut self, now: u64) -> bool {
        if now > self.tally.progress_ns + nanos(SILENCE_MAX) {
            let failure = format!("the replay was aborted: no reply for {SILENCE_MAX:?}");
            self.tally.summary.failure.get_or_insert(failure);
            self.stopped_ns.get_or_insert(now);
            return true;
        }
        self.ended_ns.is_some() && self.tally.bytes == 0
            || self.stopped_ns.is_some_and(|since| now >= since + DRAIN_NS)
    }

    /// Takes the requests that are due by `until_ns`. Returns when to look again, unless that
    /// depends on the server.
    fn admit(&mut self, ring: &mut Ring, until_ns: u64, now: u64) -> Option<u64> {
        for _ in 0..BURST_MAX {
            if self.ended_ns.is_some() || self.tally.bytes >= PENDING_BYTES_MAX {
                return None;
            }
            if self.input.requests.is_empty() && self.input.end.is_none() {
                self.input = self.replay.reader.take();
            }
            let Some(&Request { offset_us, client, kind, .. }) = self.input.requests.front() else {
                if let Some(end) = self.input.end.take() {
                    (self.ended_ns, self.tally.summary.failure) = (Some(now), end.err());
                }
                return Some(now + INPUT_WAIT_NS);
            };
            let due_ns = self.replay.speed.map_or(now, |it| (offset_us as f64 * 1e3 / it) as u64);
            if kind == Kind::Skipped {
                self.tally.on_skipped(self.input.requests.pop_front()?.name);
            } else if kind == Kind::End && !self.expects_exec(client) {
                // The recording began inside this transaction.
                self.tally.on_skipped(self.input.requests.pop_front()?.name + " without MULTI");
            } else if due_ns > until_ns {
                return Some(due_ns);
            } else if self.sessions.contains_key(&client) || self.add_session(ring, client) {
                let request = self.input.requests.pop_front()?;
                self.enqueue(ring, Pending { request, due_ns, sent_ns: 0 }, now);
            } else {
                return None;
            }
        }
        Some(now)
    }

    fn expects_exec(&self, client: u64) -> bool {
        self.sessions.get(&client).is_some_and(|it| it.expects_exec)
    }

    fn enqueue(&mut self, ring: &mut Ring, pending: Pending, now: u64) {
        let session = self.sessions.entry(pending.request.client).or_default();
        self.tally.on_due(&pending.request);
        if matches!(pending.request.kind, Kind::Multi | Kind::End) {
            session.expects_exec = pending.request.kind == Kind::Multi;
        }
        session.queued.push_back(pending);
        session.send(ring, self.load, &mut self.tally, now);
        self.left -= u64::from(self.tally.recorder.measures(now));
        if self.left == 0 {
            self.ended_ns = Some(now);
        }
    }

    /// Returns false if the client has to wait. MONITOR does not show disconnects, so at the limit
    /// the longest idle connection is closed. If all are blocked or in transactions, only later
    /// lines can free one, so the limit is exceeded, up to that on open files.
    fn add_session(&mut self, ring: &mut Ring, client: u64) -> bool {
        if self.sessions.len() >= self.load.clients {
            let idle = self.sessions.iter().filter(|(_, session)| session.is_idle());
            let oldest = idle.min_by_key(|(_, session)| session.active_ns).map(|it| *it.0);
            if let Some(session) = oldest.and_then(|it| self.sessions.remove(&it)) {
                if let Some(connection) = session.connection {
                    self.owners.remove(&connection.to_bits());
                    ring.close(connection);
                }
            } else if self.sessions.values().any(Session::is_busy) {
                return false;
            }
        }
        let session = self.sessions.entry(client).or_default();
        session.server = self.next_server;
        self.next_server += 1;
        self.owners.insert(connect(ring, session, self.load).to_bits(), client);
        let most = &mut self.tally.summary.connections_max;
        *most = self.sessions.len().max(*most);
        true
    }

    fn tick(&mut self, ring: &mut Ring, now: u64) {
        let is_busy = self.sessions.values().any(Session::is_busy);
        if !is_busy {
            self.tally.progress_ns = now;
        }
        // A busy client may yet unblock the others.
        let is_full = self.tally.bytes >= PENDING_BYTES_MAX;
        let end_ns = self.ended_ns.or(is_full.then_some(0)).filter(|_| !is_busy);
        for (client, session) in &mut self.sessions {
            session.cancel_if_overdue(ring, end_ns, &mut self.tally, now);
            if session.connection.is_none() && !session.queued.is_empty() {
                self.owners.insert(connect(ring, session, self.load).to_bits(), *client);
            }
        }
    }

    fn on_event(&mut self, ring: &mut Ring, event: Event<'_>) {
        let connection = match event {
            Event::Received { connection, .. }
            | Event::Connected { connection }
            | Event::ConnectFailed { connection, .. }
            | Event::Closed { connection, .. } => connection.to_bits(),
            Event::Ended { connection } => return ring.close(connection),
            Event::Drained { .. } | Event::Accepted { .. } => return,
        };
        let now = self.now_ns();
        let Some(&client) = self.owners.get(&connection) else { return };
        let Some(session) = self.sessions.get_mut(&client) else { return };
        match event {
            Event::Received { bytes, .. } => {
                self.tally.recorder.on_received(now, bytes.len());
                session.on_received(ring, bytes, &mut self.tally, now);
            }
            Event::Connected { .. } => session.on_connected(ring, self.load),
            _ => {
                // After a failure, the next tick reconnects, so that a dead server is not flooded.
                let is_planned = matches!(event, Event::Closed { .. }) && !session.is_open;
                if matches!(event, Event::ConnectFailed { .. }) {
                    self.tally.recorder.on_connect_failure(now);
                }
                self.owners.remove(&connection);
                session.on_gone(&mut self.tally, now);
                if is_planned && !session.queued.is_empty() {
                    self.owners.insert(connect(ring, session, self.load).to_bits(), client);
                }
            }
        }
        session.send(ring, self.load, &mut self.tally, now);
    }

    fn finish(self) -> Finish {
        let now = self.now_ns();
        let age = |pending: &Pending| now - pending.due_ns;
        let queued = self.sessions.values().flat_map(|it| &it.queued);
        let in_flight = self.sessions.values().flat_map(|it| &it.in_flight);
        let (finish, summary) = self.tally.finish();
        self.replay.summary.get_or_init(|| summary);
        let stopped_ns = self.stopped_ns.or(self.ended_ns);
        Finish {
            unanswered: in_flight.clone().count() as u64,
            unanswered_ns: in_flight.map(age).max().unwrap_or(0),
            unsent_ns: queued.map(age).max().unwrap_or(0),
            stopped_ns: stopped_ns.map(|it| it.saturating_sub(nanos(self.load.warmup))),
            ..finish
        }
    }
}

fn connect(ring: &mut Ring, session: &mut Session, load: &Load) -> Connection {
    let address = load.servers[session.server % load.servers.len()];
    let connection = ring.connect(address);
    if let Some(tls) = load.greeting.transport.session(address) {
        ring.secure(connection, tls);
    }
    *session.connection.insert(connection)
}

fn nanos(time: Duration) -> u64 {
    time.as_nanos() as u64
}
