use std::cell::Cell;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::*;
use crate::base::limits::{HELLO_BYTES_MAX, REFUSED_DIAL_MS_MAX};
use crate::net::frame::{Hello, Purpose, RefusalKind, SnapshotBody, encode_message};
use crate::net::ring::{Event, OwnedRing};
use crate::numbers::{Index, Term};
use crate::raft::message::Body;
use crate::raft::types::{Member, Payload};

mod attachments;
mod echoes;
mod handshake;
mod keepalive;
mod key;
mod names;
mod relay;
mod snapshot;
mod usage;

const CLUSTER: ClusterId = 77;

/// Long enough for any machine. A test that waits this long has failed.
const TIMEOUT: Duration = Duration::from_secs(20);

fn identity(member: u64) -> Identity {
    Identity {
        cluster: CLUSTER,
        member: MemberId(member),
        slot: format!("slot-{member}"),
        boot: u128::from(member),
        peer_address: format!("slot-{member}.example:1"),
    }
}

fn configuration(members: &[(u64, SocketAddr)]) -> Configuration {
    let member = |(id, address): &(u64, SocketAddr)| Member {
        id: MemberId(*id),
        slot: format!("slot-{id}"),
        boot: u128::from(*id),
        client_address: "127.0.0.1:1".to_owned(),
        peer_address: address.to_string(),
        observer: false,
    };
    Configuration { members: members.iter().map(member).collect(), ..Configuration::default() }
}

/// The links of two nodes that share one ring. One listens and the other dials.
struct Pair {
    ring: OwnedRing,
    acceptor: Links,
    dialler: Links,
    address: SocketAddr,
    accepted: Vec<Connection>,
    /// Each event with the member that reported it.
    events: Vec<(u64, LinkEvent)>,
    start: Instant,
    skipped_ms: Cell<Millis>,
}

impl Pair {
    /// Members 1 and 9 of one cluster.
    fn usual() -> Self {
        Self::new(identity(1), identity(9), &[1, 9])
    }

    /// The acceptor knows the members in `known`. The dialer knows 1 and 9, and dials 1 at the
    /// acceptor's address.
    fn new(acceptor: Identity, dialler: Identity, known: &[u64]) -> Self {
        Self::at("127.0.0.1:0".parse().unwrap(), acceptor, dialler, known).unwrap()
    }

    fn at(
        address: SocketAddr,
        acceptor: Identity,
        dialler: Identity,
        known: &[u64],
    ) -> std::io::Result<Self> {
        let mut ring = Ring::new(64).unwrap();
        let listener = crate::net::socket::listen_socket(address, 16)?;
        let address = listener.local_addr()?.as_socket().unwrap();
        ring.listen(listener);
        // The acceptor never dials, since all members have its own address.
        let acceptor = Identity { peer_address: address.to_string(), ..acceptor };
        let (mut acceptor, mut dialler) = (Links::new(acceptor, 20), Links::new(dialler, 20));
        let known: Vec<_> = known.iter().map(|id| (*id, address)).collect();
        acceptor.set_members(&configuration(&known));
        dialler.set_members(&configuration(&[(1, address), (9, address)]));
        Ok(Self {
            ring,
            acceptor,
            dialler,
            address,
            accepted: Vec::new(),
            events: Vec::new(),
            start: Instant::now(),
            skipped_ms: Cell::new(0),
        })
    }

    /// A pair whose Raft link is open.
    fn up() -> Self {
        Self::up_at(Level::HIGHEST)
    }

    fn up_at(level: Level) -> Self {
        let mut pair = Self::usual();
        pair.dialler.level = level;
        pair.run(|pair| pair.is_up(1) && pair.is_up(9));
        pair
    }

    fn now_ms(&self) -> Millis {
        self.start.elapsed().as_millis() as u64 + self.skipped_ms.get()
    }

    /// Advances the clocks of both sides by `ms`.
    fn skip(&self, ms: Millis) {
        self.skipped_ms.set(self.skipped_ms.get() + ms);
    }

    /// Runs both sides until `done`.
    fn run(&mut self, done: impl Fn(&Self) -> bool) {
        let start = Instant::now();
        loop {
            self.step();
            if done(self) {
                return;
            }
            assert!(start.elapsed() < TIMEOUT, "{:?}", self.events);
        }
    }

    fn step(&mut self) {
        let now_ms = self.now_ms();
        let Self { ring, acceptor, dialler, accepted, events, .. } = self;
        dialler.tick(ring, now_ms);
        acceptor.tick(ring, now_ms);
        dialler.hand_on(ring);
        ring.pass(|ring, event| match event {
            Event::Accepted { socket, .. } => accepted.push(acceptor.on_accepted(ring, socket)),
            Event::Connected { connection } if acceptor.find(connection).is_some() => {
                acceptor.on_connected(ring, connection);
            }
            Event::Connected { connection } => dialler.on_connected(ring, connection),
            Event::Received { connection, bytes } => {
                let links =
                    if accepted.contains(&connection) { &mut *acceptor } else { &mut *dialler };
                links.on_received(ring, connection, bytes, now_ms);
            }
            Event::Ended { connection } => ring.close(connection),
            Event::Closed { connection, .. } | Event::ConnectFailed { connection, .. } => {
                acceptor.on_closed(connection, now_ms);
                dialler.on_closed(connection, now_ms);
            }
            Event::Drained { .. } => {}
        })
        .unwrap();
        let ids = (acceptor.identity.member.0, dialler.identity.member.0);
        events.extend(acceptor.take_events().into_iter().map(|event| (ids.0, event)));
        events.extend(dialler.take_events().into_iter().map(|event| (ids.1, event)));
        ring.wait(Duration::from_millis(1)).unwrap();
    }

    fn has(&self, node: u64, is_it: impl Fn(&LinkEvent) -> bool) -> bool {
        self.events.iter().any(|(at, event)| *at == node && is_it(event))
    }

    fn is_up(&self, node: u64) -> bool {
        self.has(node, |event| matches!(event, LinkEvent::Up(_)))
    }

    fn is_down(&self, node: u64) -> bool {
        self.has(node, |event| matches!(event, LinkEvent::Down(_)))
    }

    fn refusals(&self) -> impl Iterator<Item = &Refusal> {
        self.events.iter().filter_map(|(_, event)| match event {
            LinkEvent::Refused(refusal) => Some(refusal),
            _ => None,
        })
    }

    /// The dialer's connection for `purpose`, which must be open.
    fn connection(&self, purpose: Purpose) -> Connection {
        self.dialler.peers[0].link(purpose).open().unwrap()
    }
}

fn message(from: u64, to: u64) -> Message {
    let body = Body::PreVoteRequest { last_index: Index(1), last_term: Term(1) };
    Message { from: MemberId(from), to: MemberId(to), term: Term(2), body }
}

fn is_message(event: &LinkEvent) -> bool {
    matches!(event, LinkEvent::Message(_))
}

/// Whether the other side has closed `stream`. Any bytes received before that are appended to
/// `received`.
fn is_closed(mut stream: &TcpStream, received: &mut Vec<u8>) -> bool {
    stream.set_nonblocking(true).unwrap();
    let mut bytes = [0; 512];
    loop {
        match stream.read(&mut bytes) {
            Ok(0) => return true,
            Ok(count) => received.extend_from_slice(&bytes[..count]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return false,
            Err(_) => return true,
        }
    }
}

#[test]
fn the_newer_member_dials_and_both_can_send() {
    let mut pair = Pair::up();
    pair.acceptor.send(&mut pair.ring, message(1, 9));
    pair.dialler.send(&mut pair.ring, message(9, 1));
    pair.run(|pair| pair.has(1, is_message) && pair.has(9, is_message));
    assert_eq!(pair.acceptor.counters.bad_frames + pair.dialler.counters.bad_frames, 0);
}

#[test]
fn links_work_over_ipv6() {
    let address = "[::1]:0".parse().unwrap();
    // A machine without an IPv6 loopback has nothing to test.
    let Ok(mut pair) = Pair::at(address, identity(1), identity(9), &[1, 9]) else { return };
    pair.run(|pair| pair.is_up(1) && pair.is_up(9));
    pair.dialler.open_snapshot(MemberId(1));
    pair.run(|pair| pair.dialler.is_snapshot_open(MemberId(1)));
    pair.acceptor.send(&mut pair.ring, message(1, 9));
    pair.run(|pair| pair.has(9, is_message));
    assert!(pair.address.is_ipv6());
}

#[test]
fn the_older_member_dials_if_no_connection_arrives() {
    // Here the acceptor is member 9, which would normally dial.
    let mut pair = Pair::new(identity(9), identity(1), &[1, 9]);
    let start_ms = pair.now_ms();
    pair.run(|pair| pair.now_ms() > start_ms + 100);
    assert!(pair.accepted.is_empty());
    pair.skip(OLDER_DIALS_MS);
    pair.run(|pair| pair.is_up(1) && pair.is_up(9));
}

#[test]
fn a_node_that_catches_up_keeps_the_link_to_a_leader_that_its_log_does_not_name_yet() {
    let mut ring = Ring::new(64).unwrap();
    let mut links = Links::new(identity(9), 20);
    let address: SocketAddr = "127.0.0.1:9".parse().unwrap();
    links.introduce(MemberId(5), "127.0.0.1:9");
    let knows = |links: &Links, id: u64| links.report().iter().any(|peer| peer.id == MemberId(id));
    // The log begins with old configurations.
    links.set_members(&configuration(&[(1, address), (2, address)]));
    links.tick(&mut ring, LEAVING_MS + 1);
    assert!(knows(&links, 5) && knows(&links, 1));
    links.set_members(&configuration(&[(2, address), (5, address), (9, address)]));
    links.tick(&mut ring, 3 * LEAVING_MS);
    assert!(knows(&links, 5) && !knows(&links, 1));
    // From now on the log decides which nodes are members.
    links.set_members(&configuration(&[(2, address), (9, address)]));
    links.tick(&mut ring, 5 * LEAVING_MS);
    assert!(!knows(&links, 5));
}

#[test]
fn a_removed_member_is_notified_and_then_dropped() {
    let mut pair = Pair::up();
    let without = configuration(&[(1, pair.address)]);
    pair.acceptor.set_members(&without);
    pair.acceptor.send(&mut pair.ring, message(1, 9));
    pair.run(|pair| pair.has(9, is_message));
    assert!(!pair.is_down(9));
    pair.skip(LEAVING_MS);
    pair.run(|pair| pair.is_down(9));
    // A retry gets the same answer.
    pair.acceptor.set_committed_members(&configuration(&[(1, pair.address), (9, pair.address)]));
    pair.acceptor.set_committed_members(&without);
    pair.run(|pair| pair.refusals().any(|refusal| refusal.kind == RefusalKind::Removed));
}

#[test]
fn a_member_that_stays_after_all_keeps_its_link() {
    let mut pair = Pair::up();
    pair.acceptor.set_members(&configuration(&[(1, pair.address)]));
    pair.acceptor.set_members(&configuration(&[(1, pair.address), (9, pair.address)]));
    pair.skip(2 * LEAVING_MS);
    pair.acceptor.send(&mut pair.ring, message(1, 9));
    pair.run(|pair| pair.has(9, is_message));
    assert!(!pair.is_down(1) && !pair.is_down(9));
}

#[test]
fn an_exited_member_is_dialed_until_its_address_is_reused() {
    let voters = |members: &[u64], address| Configuration {
        voters: members.iter().copied().map(MemberId).collect(),
        ..configuration(&members.iter().map(|id| (*id, address)).collect::<Vec<_>>())
    };
    let other: SocketAddr = "127.0.0.1:9".parse().unwrap();
    // Columns: the remaining members, whether the peer announced its shutdown, whether it
    // disconnected, and the expected result.
    let cases = [
        (&[2, 3, 9][..], false, true, true),
        (&[2, 9], false, true, false),
        (&[2, 3, 9], false, false, false),
        (&[2, 9], true, false, true),
    ];
    for (left, is_ending, was_lost, is_called) in cases {
        let mut pair = Pair::up();
        if is_ending {
            pair.dialler.expect_successor(MemberId(1));
        }
        if was_lost {
            let connection = pair.connection(Purpose::Consensus);
            pair.dialler.on_closed(connection, pair.now_ms());
        }
        pair.dialler.set_members(&voters(left, other));
        pair.skip(2 * LEAVING_MS);
        let calls = |links: &Links| links.peers.iter().any(|peer| peer.id == MemberId(1));
        pair.step();
        assert_eq!(calls(&pair.dialler), is_called, "{left:?}, {is_ending}, {was_lost}");
        // Its replacement joins.
        pair.dialler.set_members(&voters(&[3, 9, 10], pair.address));
        pair.skip(2 * LEAVING_MS);
        pair.step();
        assert!(!calls(&pair.dialler));
    }
}

#[test]
fn an_address_that_leads_back_to_this_node_is_not_dialled() {
    let mut ring = Ring::new(64).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let own = Identity { peer_address: address.to_string(), ..identity(9) };
    let dials = |identity: Identity, ring: &mut Ring| {
        let mut links = Links::new(identity, 20);
        links.set_members(&configuration(&[(1, address), (9, address)]));
        links.tick(ring, 10 * OLDER_DIALS_MS);
        links.peers[0].consensus.is_dialling_out()
    };
    assert!(!dials(own, &mut ring), "its former life had this address");
    assert!(dials(identity(9), &mut ring));
}

#[test]
fn refusals_back_off_exponentially_until_the_link_opens() {
    let mut link = Link::new(Purpose::Consensus, "127.0.0.1:1", 0);
    let mut ring = Ring::new(8).unwrap();
    let connection = ring.connect("127.0.0.1:1".parse().unwrap());
    let mut now_ms = 0;
    let mut pauses = Vec::new();
    for _ in 0..8 {
        link.dial(connection, now_ms);
        link.refused(now_ms, 100);
        let due = (0..).find(|ms| link.is_due(now_ms + ms)).unwrap();
        pauses.push(due);
        now_ms += due;
    }
    let most = REFUSED_DIAL_MS_MAX;
    assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, most, most]);
    link.open_with(connection, now_ms);
    assert!(link.ended(now_ms, 100));
    assert!(link.is_due(now_ms + 100) && !link.is_due(now_ms + 99));
    link.refused(now_ms + 100, 100);
    assert!(link.is_due(now_ms + 200));
}

impl Links {
    fn take_events(&mut self) -> Vec<LinkEvent> {
        std::iter::from_fn(|| self.next_event()).collect()
    }
}
