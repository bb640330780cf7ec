//! Routes the requests of `--cluster`. Each client has one link to every node that it uses.
//!
//! A [`Client`] still builds the requests and handles the replies, but its `in_flight` is only a
//! staging area: each request moves from there to the link of its slot, and back with its reply.
//! Requests of one client may therefore overtake each other.
//!
//! A request is resent only if it certainly did not run: after a redirection or LOADING, or if its
//! link never connected.

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use mayfly::net::ring::{Connection, Event, Ring};

use super::{Heard, NEXT_SERVER_WAIT_NS, RECONNECT_WAIT_NS, Redirections, Worker};
use crate::driver::client::Client;
use crate::measure::batch::Batch;
use crate::measure::record::error_code;
use crate::protocol::reply::{Kind, Reply, Scanner};
use crate::protocol::routing::map::{Map, Redirection};
use crate::protocol::routing::{PROMPT_ATTEMPTS, RETRY_WAIT, Topology, request};
use crate::workload::load::Greeting;

/// A request fails after this many attempts, which take about two seconds.
const ATTEMPTS_MAX: u8 = 100;

/// The error of a request that ran out of attempts. `record::is_refusal` knows its code.
const UNREACHABLE: &[u8] = b"UNREACHABLE no node of the cluster accepted the request";

const ASKING: &[u8] = b"*1\r\n$6\r\nASKING\r\n";

pub(super) struct Router<'a> {
    topology: &'a Topology,
    greeting: &'a Greeting,
    map: Arc<Map>,
    version: u64,
    /// By the connection's index in the ring.
    links: Vec<Option<Link>>,
    /// The connection of each client to each node.
    open: HashMap<(usize, SocketAddr), Connection>,
    /// Sorted by time. They count toward their clients' pipeline depth, which bounds them.
    retries: VecDeque<Retry>,
    /// Clients encode into this, but what is sent is the copy in each batch.
    scratch: Vec<u8>,
    pub(super) redirections: Redirections,
}

struct Link {
    client: usize,
    address: SocketAddr,
    is_connected: bool,
    scanner: Scanner,
    greetings_left: u32,
    /// One request each. `None` stands for an ASKING.
    in_flight: VecDeque<Option<Batch>>,
}

struct Retry {
    at_ns: u64,
    client: usize,
    batch: Batch,
    redirection: Option<Redirection>,
}

impl<'a> Router<'a> {
    pub(super) fn new(topology: &'a Topology, greeting: &'a Greeting) -> Self {
        Self {
            topology,
            greeting,
            version: topology.version(),
            map: topology.map(),
            links: Vec::new(),
            open: HashMap::new(),
            retries: VecDeque::new(),
            scratch: Vec::new(),
            redirections: Redirections::default(),
        }
    }

    pub(super) fn connect_to_primaries(&mut self, ring: &mut Ring, client: usize) {
        for address in Arc::clone(&self.map).primaries() {
            self.link_to(ring, client, address);
        }
    }

    pub(super) fn is_connecting(&self) -> bool {
        self.links.iter().flatten().any(|link| !link.is_connected || link.greetings_left > 0)
    }

    pub(super) fn next_retry_ns(&self) -> Option<u64> {
        self.retries.front().map(|retry| retry.at_ns)
    }

    /// Gives the unanswered requests back to their clients, at the end of a run.
    pub(super) fn recall(self, clients: &mut [Client]) -> Redirections {
        for link in self.links.into_iter().flatten() {
            clients[link.client].in_flight.extend(link.in_flight.into_iter().flatten());
        }
        for retry in self.retries {
            clients[retry.client].in_flight.push_back(retry.batch);
        }
        self.redirections
    }

    fn link_to(&mut self, ring: &mut Ring, client: usize, address: SocketAddr) -> Connection {
        if let Some(connection) = self.open.get(&(client, address)) {
            return *connection;
        }
        let connection = ring.connect(address);
        if self.greeting.transport.is_tls()
            && let Some(session) = self.topology.login_at(address).transport.session(address)
        {
            ring.secure(connection, session);
        }
        if let Some(output) = ring.output(connection) {
            output.extend_from_slice(&self.greeting.bytes);
        }
        ring.flush(connection);
        if self.links.len() <= connection.index() {
            self.links.resize_with(connection.index() + 1, || None);
        }
        self.links[connection.index()] = Some(Link {
            client,
            address,
            is_connected: false,
            scanner: Scanner::default(),
            greetings_left: self.greeting.replies,
            in_flight: VecDeque::new(),
        });
        self.open.insert((client, address), connection);
        connection
    }

    /// Sends the requests that a client has staged.
    fn send_staged(&mut self, ring: &mut Ring, number: usize, client: &mut Client, now: u64) {
        self.scratch.clear();
        while let Some(batch) = client.in_flight.pop_front() {
            self.send(ring, Retry { at_ns: now, client: number, batch, redirection: None });
        }
    }

    /// Sends a request where it was redirected to, or else where the map says. Requests without a
    /// key are spread over the shards by client.
    fn send(&mut self, ring: &mut Ring, attempt: Retry) {
        let Retry { at_ns, client, batch, redirection } = attempt;
        let again = batch.again.as_ref().expect("invariant: a routed request is kept");
        let named = redirection.and_then(|it| it.to);
        let address = named.unwrap_or_else(|| match request::slot_of(&again.request) {
            Some(slot) => self.map.node_for(slot, again.redirects.into()),
            None => self.map.node_of(client, again.redirects.into()),
        });
        let connection = self.link_to(ring, client, address);
        let (Some(link), Some(output)) =
            (&mut self.links[connection.index()], ring.output(connection))
        else {
            return self.postpone(Retry { at_ns, client, batch, redirection: None });
        };
        if named.is_some() && redirection.is_some_and(|it| it.is_ask) {
            output.extend_from_slice(ASKING);
            link.in_flight.push_back(None);
        }
        output.extend_from_slice(&again.request);
        link.in_flight.push_back(Some(batch));
        ring.flush(connection);
    }

    /// Counts a failed attempt at `retry.at_ns`, and schedules the next one.
    fn postpone(&mut self, mut retry: Retry) {
        let again = retry.batch.again.as_mut().expect("invariant: a routed request is kept");
        again.redirects += 1;
        if again.redirects >= PROMPT_ATTEMPTS {
            retry.at_ns += RETRY_WAIT.as_nanos() as u64;
        }
        let at = self.retries.partition_point(|other| other.at_ns <= retry.at_ns);
        self.retries.insert(at, retry);
    }

    /// Takes a new map, and closes the idle links to nodes that are not its primaries.
    fn adopt_map(&mut self, ring: &mut Ring) {
        let version = self.topology.version();
        if version == self.version {
            return;
        }
        (self.version, self.map) = (version, self.topology.map());
        self.open.retain(|(_, address), connection| {
            let link = &mut self.links[connection.index()];
            let is_idle = link.as_ref().is_some_and(|link| link.in_flight.is_empty());
            let is_unused = is_idle && self.map.primaries().all(|primary| primary != *address);
            if is_unused {
                *link = None;
                ring.close(*connection);
            }
            !is_unused
        });
    }
}

impl Worker<'_> {
    /// Sends `count` new requests of a client. Returns their number, as [`Client::send`] does.
    pub(super) fn send_routed(
        &mut self,
        ring: &mut Ring,
        number: usize,
        count: u32,
        times: (u64, u64),
    ) -> Option<u32> {
        let (router, client) = (self.router.as_mut()?, &mut self.clients[number]);
        let sent = self.recorder.count_sent(times.1, &mut router.scratch, |output| {
            client.send(output, count, times, self.load, &mut self.picker)
        });
        router.send_staged(ring, number, client, times.1);
        Some(sent)
    }

    /// Resends the requests whose time has come, by the latest map.
    pub(super) fn resend(&mut self, ring: &mut Ring, now: u64) {
        let Some(router) = &mut self.router else { return };
        router.adopt_map(ring);
        while let Some(router) = &mut self.router
            && let Some(retry) = router.retries.pop_front_if(|retry| retry.at_ns <= now)
        {
            if retry.batch.again.as_ref().is_some_and(|again| again.redirects < ATTEMPTS_MAX) {
                router.send(ring, Retry { at_ns: now, ..retry });
            } else {
                let reply = Reply { kind: Kind::Error, head: UNREACHABLE };
                self.complete(ring, retry.client, retry.batch, reply, now);
                self.take_requests(ring, retry.client, now);
            }
        }
    }

    pub(super) fn on_link_event(&mut self, ring: &mut Ring, event: Event<'_>) {
        match event {
            Event::Received { connection, bytes } => self.on_link_input(ring, connection, bytes),
            Event::Connected { connection } => {
                if let Some(link) = self.link(connection) {
                    link.is_connected = true;
                }
            }
            Event::ConnectFailed { connection, .. } | Event::Closed { connection, .. } => {
                self.on_link_gone(connection);
            }
            Event::Ended { connection } => ring.close(connection),
            Event::Drained { .. } | Event::Accepted { .. } => {}
        }
    }

    /// `None` for a link that was closed because it is unused.
    fn link(&mut self, connection: Connection) -> Option<&mut Link> {
        self.router.as_mut()?.links.get_mut(connection.index())?.as_mut()
    }

    fn on_link_input(&mut self, ring: &mut Ring, connection: Connection, bytes: &[u8]) {
        let now = self.now_ns();
        self.recorder.on_received(now, bytes.len());
        let Some(link) = self.link(connection) else { return };
        let (number, mut scanner) = (link.client, std::mem::take(&mut link.scanner));
        let mut are_expected = true;
        let scanned = scanner.scan(bytes, |reply| {
            are_expected &= self.on_link_reply(ring, connection, reply, now).is_some();
        });
        if let Some(link) = self.link(connection) {
            link.scanner = scanner;
        }
        if scanned.is_err() || !are_expected {
            self.close_for_stray_reply(ring, connection);
        }
        self.take_requests(ring, number, now);
    }

    /// `None` if the reply answers no request.
    fn on_link_reply(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        reply: Reply<'_>,
        now: u64,
    ) -> Option<()> {
        let link = self.link(connection)?;
        let (client, from) = (link.client, link.address);
        let is_greeting = link.greetings_left > 0;
        link.greetings_left -= u32::from(is_greeting);
        let Some(batch) = (if is_greeting { None } else { link.in_flight.pop_front()? }) else {
            self.keep_first_error(reply);
            return Some(());
        };
        let router = self.router.as_mut()?;
        if reply.kind == Kind::Error {
            if let Some(redirection) = Redirection::parse(reply.head, from) {
                let count = u64::from(now >= self.measure_ns);
                if redirection.is_ask {
                    router.redirections.ask += count;
                } else {
                    router.redirections.moved += count;
                    router.topology.refresh(Some(from));
                }
                let redirection = Some(redirection);
                router.postpone(Retry { at_ns: now, client, batch, redirection });
                return Some(());
            }
            let code = error_code(reply.head);
            if ["CLUSTERDOWN", "LOADING"].contains(&code) {
                router.topology.refresh(None);
            }
            // The map may still name a primary that has since been restarted.
            if code == "LOADING" {
                router.postpone(Retry { at_ns: now, client, batch, redirection: None });
                return Some(());
            }
        }
        self.complete(ring, client, batch, reply, now);
        Some(())
    }

    /// Passes a request and its final reply to the client, which may continue the operation.
    fn complete(
        &mut self,
        ring: &mut Ring,
        number: usize,
        mut batch: Batch,
        reply: Reply<'_>,
        now: u64,
    ) {
        let Some(router) = &mut self.router else { return };
        let mut scratch = std::mem::take(&mut router.scratch);
        batch.again = None;
        self.clients[number].in_flight.push_back(batch);
        let before = self.clients[number].outstanding;
        self.on_reply(|_| Some(&mut scratch), number, reply, now, &mut Heard::default());
        let client = &mut self.clients[number];
        self.outstanding -= u64::from(before - client.outstanding);
        if let Some(router) = &mut self.router {
            router.scratch = scratch;
            router.send_staged(ring, number, client, now);
        }
    }

    fn on_link_gone(&mut self, connection: Connection) {
        let now = self.now_ns();
        let Some(router) = &mut self.router else { return };
        let Some(link) = router.links.get_mut(connection.index()).and_then(Option::take) else {
            return;
        };
        let (client, batches) = (link.client, link.in_flight.into_iter().flatten());
        router.open.remove(&(client, link.address));
        router.topology.refresh(None);
        let is_refused = !link.is_connected || link.greetings_left > 0;
        if is_refused {
            self.recorder.on_connect_failure(now);
        }
        if !link.is_connected {
            for batch in batches {
                router.postpone(Retry { at_ns: now, client, batch, redirection: None });
            }
            return;
        }
        self.clients[client].in_flight.extend(batches);
        let lost = self.clients[client].in_flight.len() as u32;
        if lost > 0 {
            let elsewhere = self.clients[client].outstanding - lost;
            self.lose(client, lost.into(), now);
            self.clients[client].outstanding = elsewhere;
            let wait_ns = if is_refused { RECONNECT_WAIT_NS } else { NEXT_SERVER_WAIT_NS };
            self.wake_at(now + wait_ns, client);
        }
    }
}
