//! One client of a worker thread: its connection, its in-flight requests and its consistency
//! checks.

use std::collections::VecDeque;
use std::net::SocketAddr;

use mayfly::net::ring::Connection;

use crate::measure::batch::{Again, Batch, Purpose};
use crate::measure::history::Registers;
use crate::measure::record::is_refusal;
use crate::measure::verify::{self, Counter};
use crate::protocol::reply::{Kind, Reply, Scanner};
use crate::protocol::routing::map::Redirection;
use crate::workload::cache::Cache;
use crate::workload::keys::Picker;
use crate::workload::load::{Load, Redirects, Rest, Work};
use crate::workload::suite;

/// Maximum redirections per request, as in Redis Cluster clients. Breaks the loop when two servers
/// redirect to each other.
const REDIRECTS_MAX: u8 = 5;

/// Counters per client with `--cluster`, so that even a few clients write to every shard.
const ROUTED_COUNTERS_MIN: usize = 16;

/// Successful requests that are not counted until the WAIT after them is answered.
#[derive(Default)]
pub struct Held {
    pub ok: u32,
    pub nil: u32,
}

/// Per-connection state for consistency checks.
pub enum Role {
    Plain,
    Counter(Box<Own>),
    Registers(Box<Registers>),
}

/// A client's counters.
pub struct Own {
    pub counters: Vec<Counter>,
    /// The INCR and the GET of each counter.
    requests: Vec<[Vec<u8>; 2]>,
    /// With `--cluster`, the counters that have no request in flight. Routed requests can overtake
    /// each other, so two for the same counter would look like a fault.
    idle: Option<Vec<u32>>,
}

impl Own {
    fn new(name: &str, load: &Load) -> Self {
        let count = load.topology.as_ref().map(|_| load.pipeline.max(ROUTED_COUNTERS_MIN) as u32);
        let keys = match count {
            Some(count) => (0..count).map(|number| format!("{name}:{number}")).collect(),
            None => vec![name.to_owned()],
        };
        let requests = |key: &String| {
            ["INCR", "GET"].map(|command| suite::encode(&[command.to_owned(), key.clone()]))
        };
        Self {
            requests: keys.iter().map(requests).collect(),
            counters: keys.into_iter().map(Counter::new).collect(),
            idle: count.map(|count| (0..count).collect()),
        }
    }

    /// Appends a request, which is a read in `reads` percent of the calls.
    fn append(&mut self, output: &mut Vec<u8>, reads: u8, picker: &mut Picker) -> Purpose {
        let take = |idle: &mut Vec<u32>| idle.swap_remove(picker.below(idle.len() as u64) as usize);
        let number = self.idle.as_mut().map_or(0, take);
        let is_read = picker.below(100) < u64::from(reads);
        output.extend_from_slice(&self.requests[number as usize][usize::from(is_read)]);
        if is_read { Purpose::Read(number) } else { Purpose::Increment(number) }
    }

    /// Ends a request with its reply, or with `None` if that will never arrive.
    fn on_end(&mut self, purpose: Purpose, reply: Option<Reply<'_>>) {
        let (Purpose::Increment(number) | Purpose::Read(number)) = purpose else { return };
        if let Some(idle) = &mut self.idle {
            idle.push(number);
        }
        let counter = &mut self.counters[number as usize];
        match (purpose, reply.map(|reply| (reply.kind, reply.head))) {
            (Purpose::Read(_), None | Some((Kind::Error, _))) => {}
            (Purpose::Read(_), Some((_, head))) => {
                counter.on_read(verify::parse(head).unwrap_or(0));
            }
            (_, Some((Kind::Error, head))) if is_refusal(head) => {}
            (_, Some((Kind::Value, head))) => match verify::parse(head) {
                Some(value) => counter.on_increment(value),
                None => counter.on_unknown(1),
            },
            _ => counter.on_unknown(1),
        }
    }
}

/// A client outlives its connections, and its slot in the ring may change.
pub struct Client {
    pub server: usize,
    /// The target of the last redirection. If `None`, the client uses the server at index `server`.
    pub redirected: Option<SocketAddr>,
    /// A pending redirection, followed once all in-flight requests are answered.
    pub leaving_for: Option<SocketAddr>,
    /// Requests to resend to the redirection target.
    pub to_repeat: VecDeque<Batch>,
    /// `None` while waiting to reconnect, and with `--cluster`, where the router has the links.
    pub connection: Option<Connection>,
    pub is_connected: bool,
    pub scanner: Scanner,
    pub greetings_left: u32,
    pub role: Role,
    pub in_flight: VecDeque<Batch>,
    pub held: Held,
    /// Invariant: the sum over `in_flight`, `to_repeat`, `held` and the router, without WAIT.
    pub outstanding: u32,
    /// Whether the client is in the worker's ready queue.
    pub is_queued: bool,
}

impl Client {
    /// Client `number` of thread `part`.
    pub fn new(load: &Load, part: usize, number: usize) -> Self {
        let overall = part + number * load.threads;
        let role = match &load.work {
            Work::Mix(_) | Work::Cache(_) => Role::Plain,
            Work::Counters { prefix, .. } => {
                Role::Counter(Box::new(Own::new(&format!("{prefix}:{part}:{number}"), load)))
            }
            Work::Registers { prefix } => {
                // Rounded up, so that no two clients of different threads share a process number.
                let clients = load.clients.next_multiple_of(load.threads) as u64;
                let registers = Registers::new(prefix.clone(), overall as u64, clients);
                Role::Registers(Box::new(registers))
            }
        };
        Self {
            server: overall % load.servers.len(),
            redirected: None,
            leaving_for: None,
            to_repeat: VecDeque::new(),
            connection: None,
            is_connected: load.topology.is_some(),
            scanner: Scanner::default(),
            greetings_left: 0,
            role,
            in_flight: VecDeque::with_capacity(load.pipeline.min(1024)),
            held: Held::default(),
            outstanding: 0,
            is_queued: false,
        }
    }

    pub fn address(&self, load: &Load) -> SocketAddr {
        self.redirected.unwrap_or(load.servers[self.server])
    }

    /// Whether it may send another request.
    pub fn has_room(&self, load: &Load) -> bool {
        (self.outstanding as usize) < load.pipeline && self.leaving_for.is_none()
    }

    /// Appends `count` requests to the connection's output and remembers them. Returns their
    /// number, which is lower if a trace has no more.
    #[inline]
    pub fn send(
        &mut self,
        output: &mut Vec<u8>,
        count: u32,
        times: (u64, u64),
        load: &Load,
        picker: &mut Picker,
    ) -> u32 {
        if let Some(cache) = load.cache() {
            return self.look_up(output, count, times, cache, load.redirects);
        }
        self.outstanding += count;
        if load.redirects == Redirects::Counted
            && let Work::Mix(workload) = &load.work
            && workload.append_alike(output, count as usize, picker)
        {
            self.push(times, count, (Purpose::Load, 0), None);
        } else {
            for _ in 0..count {
                let start = output.len();
                let (kind, rest) = self.append(output, times.1, load, picker);
                self.push(times, 1, kind, rest);
                self.keep_last(&output[start..], load.redirects);
            }
        }
        if let Some(wait) = load.wait() {
            output.extend_from_slice(&wait.request);
            self.push(times, 1, (Purpose::Wait, 0), None);
        }
        count
    }

    fn look_up(
        &mut self,
        output: &mut Vec<u8>,
        count: u32,
        times: (u64, u64),
        cache: &Cache,
        redirects: Redirects,
    ) -> u32 {
        for sent in 0..count {
            let Some(access) = cache.next_access() else { return sent };
            let start = output.len();
            cache.append_get(output, &access);
            self.outstanding += 1;
            self.push(times, 1, (Purpose::Lookup, 0), None);
            self.keep_last(&output[start..], redirects);
            if let Some(batch) = self.in_flight.back_mut() {
                batch.access = Some(access);
            }
        }
        count
    }

    /// Appends one request. Returns its purpose and operation, and the commands that follow it.
    fn append(
        &mut self,
        output: &mut Vec<u8>,
        now_ns: u64,
        load: &Load,
        picker: &mut Picker,
    ) -> ((Purpose, u8), Option<Rest>) {
        match (&load.work, &mut self.role) {
            (Work::Mix(workload), _) => {
                let (operation, rest) = workload.begin_named(output, picker);
                ((Purpose::Load, operation), rest)
            }
            (Work::Counters { reads, .. }, Role::Counter(own)) => {
                ((own.append(output, *reads, picker), 0), None)
            }
            (Work::Registers { .. }, Role::Registers(registers)) => {
                registers.invoke(output, now_ns, picker);
                ((Purpose::Register, 0), None)
            }
            _ => unreachable!("invariant: a client has the role of its work"),
        }
    }

    /// Records requests as sent, merging them into the last batch if they have the same times and
    /// kind.
    fn push(&mut self, times: (u64, u64), count: u32, kind: (Purpose, u8), rest: Option<Rest>) {
        let (purpose, operation) = kind;
        let (due_ns, sent_ns) = times;
        if purpose == Purpose::Load
            && rest.is_none()
            && let Some(last) = self.in_flight.back_mut()
            && (last.purpose, last.operation) == kind
            && (last.rest.is_none(), last.again.is_none()) == (true, true)
            && (last.due_ns, last.sent_ns) == times
        {
            last.left += count;
            return;
        }
        let (access, found_nil, again) = (None, false, None);
        let batch = Batch {
            due_ns,
            sent_ns,
            left: count,
            purpose,
            operation,
            rest,
            access,
            found_nil,
            again,
        };
        self.in_flight.push_back(batch);
    }

    /// Saves the last request if it may have to be resent after a redirection.
    fn keep_last(&mut self, request: &[u8], redirects: Redirects) {
        if redirects == Redirects::Followed
            && let Some(last) = self.in_flight.back_mut()
        {
            last.again = Some(Box::new(Again { request: request.to_vec(), redirects: 0 }));
        }
    }

    /// Passes the reply to the client's consistency check, if it has one.
    #[inline]
    pub fn check(role: &mut Role, purpose: Purpose, reply: Reply<'_>, now_ns: u64) {
        match role {
            Role::Plain => {}
            Role::Counter(own) => own.on_end(purpose, Some(reply)),
            Role::Registers(registers) => registers.on_reply(reply, now_ns),
        }
    }

    /// Queues the oldest request for resending to the server named in `reply`. Returns `false` if
    /// `reply` is not a redirection or cannot be followed.
    pub fn follow(&mut self, reply: &[u8], load: &Load) -> bool {
        let from = self.address(load);
        let Some(batch) = self.in_flight.front_mut() else { return false };
        let Some(again) = &mut batch.again else { return false };
        let Some(Redirection { is_ask: false, to: Some(to) }) = Redirection::parse(reply, from)
        else {
            return false;
        };
        if again.redirects == REDIRECTS_MAX {
            return false;
        }
        again.redirects += 1;
        self.leaving_for = Some(to);
        self.to_repeat.extend(self.in_flight.pop_front());
        true
    }

    /// Sends the redirected requests again.
    pub fn repeat(&mut self, output: &mut Vec<u8>) {
        for batch in self.to_repeat.drain(..) {
            if let Some(again) = &batch.again {
                output.extend_from_slice(&again.request);
            }
            self.in_flight.push_back(batch);
        }
    }

    /// Sends the next command of the operation that just got a reply. Returns `false` if that reply
    /// ends the operation.
    ///
    /// Precondition: the batch is the oldest.
    pub fn go_on(
        &mut self,
        output: &mut Vec<u8>,
        is_nil: bool,
        load: &Load,
        picker: &mut Picker,
    ) -> bool {
        let Some(batch) = self.in_flight.front_mut() else { return false };
        let start = output.len();
        match (&load.work, batch.rest, batch.access.take()) {
            (Work::Mix(workload), Some(rest), _) if workload.goes_on(&rest, is_nil) => {
                batch.rest = workload.go_on(rest, output, picker);
            }
            (Work::Cache(cache), _, Some(access)) if is_nil => cache.append_set(output, &access),
            _ => return false,
        }
        let Some(mut batch) = self.in_flight.pop_front() else { return false };
        if batch.purpose != Purpose::Further {
            (batch.purpose, batch.found_nil) = (Purpose::Further, is_nil);
        }
        batch.again = None;
        self.in_flight.push_back(batch);
        self.keep_last(&output[start..], load.redirects);
        true
    }

    /// Abandons all in-flight requests, whose replies will never arrive.
    pub fn forget(&mut self, now_ns: u64) {
        let batches = self.in_flight.drain(..).chain(self.to_repeat.drain(..));
        match &mut self.role {
            Role::Plain => drop(batches),
            Role::Counter(own) => batches.for_each(|batch| own.on_end(batch.purpose, None)),
            Role::Registers(registers) => registers.on_lost(now_ns),
        }
        self.held = Held::default();
        self.outstanding = 0;
    }
}
