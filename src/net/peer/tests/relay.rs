//! Tests of partial connectivity.

use super::*;
use crate::base::limits::{LINK_SILENCE_MS, PING_INTERVAL_MS};
use crate::level::Level;
use crate::net::peer::link::MtuCheck;
use crate::net::ring::{Listener, OwnedRing};
use crate::numbers::Seq;

/// The links of several members that share one ring. Every pair is connected unless blocked.
struct Web {
    ring: OwnedRing,
    nodes: Vec<Links>,
    listeners: Vec<Listener>,
    owners: Vec<(Connection, usize)>,
    /// Pairs between which nothing is delivered and no connection opens from now on.
    blocked: Vec<(usize, usize)>,
    messages: Vec<(u64, Message)>,
    now_ms: Millis,
    /// A suspended member, which sends nothing on its own.
    still: Option<usize>,
}

impl Web {
    /// Creates one member per level, with ids starting at 1.
    fn new(levels: &[Level]) -> Self {
        let mut ring = Ring::new(64).unwrap();
        let (mut listeners, mut members) = (Vec::new(), Vec::new());
        for id in 1..=levels.len() as u64 {
            let any = "127.0.0.1:0".parse().unwrap();
            let listener = crate::net::socket::listen_socket(any, 16).unwrap();
            members.push((id, listener.local_addr().unwrap().as_socket().unwrap()));
            listeners.push(ring.listen(listener));
        }
        let node = |(position, level): (usize, &Level)| {
            let (id, address) = members[position];
            let own = Identity { peer_address: address.to_string(), ..identity(id) };
            let mut links = Links::new(own, 20);
            links.level = *level;
            links.set_members(&configuration(&members));
            links
        };
        let nodes = levels.iter().enumerate().map(node).collect();
        let (owners, blocked, messages) = (Vec::new(), Vec::new(), Vec::new());
        Self { ring, nodes, listeners, owners, blocked, messages, now_ms: 0, still: None }
    }

    fn owner(&self, connection: Connection) -> Option<usize> {
        let dialled = self.nodes.iter().position(|links| links.find(connection).is_some());
        let accepted = self.owners.iter().rfind(|(known, _)| *known == connection);
        accepted.map(|(_, at)| *at).or(dialled)
    }

    /// Whether the path to the other end of a connection is blocked. False if that is still
    /// unknown.
    fn is_blocked(&self, at: usize, connection: Connection) -> bool {
        let Some((position, _)) = self.nodes[at].find(connection) else { return false };
        let peer = self.nodes[at].peers[position].id.0 as usize - 1;
        self.blocked.contains(&(at, peer)) || self.blocked.contains(&(peer, at))
    }

    /// Runs one step and advances the members' clocks by 5 ms.
    fn step(&mut self) {
        self.now_ms += 5;
        let mut events = Vec::new();
        let still = self.still;
        for (_, links) in self.nodes.iter_mut().enumerate().filter(|(at, _)| Some(*at) != still) {
            links.tick(&mut self.ring, self.now_ms);
        }
        self.ring
            .pass(|_, event| {
                events.push(match event {
                    Event::Accepted { listener, socket, .. } => Heard::Accepted(listener, socket),
                    Event::Connected { connection } => Heard::Connected(connection),
                    Event::Received { connection, bytes } => {
                        Heard::Received(connection, bytes.to_vec())
                    }
                    Event::Ended { connection } => Heard::Ended(connection),
                    Event::Closed { connection, .. } | Event::ConnectFailed { connection, .. } => {
                        Heard::Closed(connection)
                    }
                    Event::Drained { .. } => return,
                });
            })
            .unwrap();
        events.into_iter().for_each(|event| self.deliver(event));
        for links in &mut self.nodes {
            let id = links.identity.member.0;
            for event in links.take_events() {
                if let LinkEvent::Message(message) = event {
                    self.messages.push((id, message));
                }
            }
        }
        self.ring.wait(Duration::from_millis(1)).unwrap();
    }

    fn deliver(&mut self, event: Heard) {
        let now_ms = self.now_ms;
        match event {
            Heard::Accepted(listener, socket) => {
                let at = self.listeners.iter().position(|known| *known == listener).unwrap();
                let connection = self.nodes[at].on_accepted(&mut self.ring, socket);
                self.owners.push((connection, at));
            }
            Heard::Connected(connection) => {
                let Some(at) = self.owner(connection) else { return };
                // On a blocked path, the connection attempt goes unanswered.
                if !self.is_blocked(at, connection) {
                    self.nodes[at].on_connected(&mut self.ring, connection);
                }
            }
            Heard::Received(connection, bytes) => {
                let Some(at) = self.owner(connection) else { return };
                if !self.is_blocked(at, connection) {
                    self.nodes[at].on_received(&mut self.ring, connection, &bytes, now_ms);
                }
            }
            Heard::Ended(connection) => self.ring.close(connection),
            Heard::Closed(connection) => {
                self.owners.retain(|(known, _)| *known != connection);
                self.nodes.iter_mut().for_each(|links| links.on_closed(connection, now_ms));
            }
        }
    }

    fn run_for(&mut self, ms: Millis) {
        let end_ms = self.now_ms + ms;
        self.run("time", |web| web.now_ms > end_ms);
    }

    /// Closes the connections between two members, as a TCP timeout would.
    fn time_out(&mut self, one: usize, other: usize) {
        for (at, id) in [(one, other), (other, one)] {
            let links = &mut self.nodes[at];
            let peer = links.peers.iter().find(|peer| peer.id.0 == id as u64 + 1).unwrap();
            let connection = peer.consensus.connection().unwrap();
            self.ring.close(connection);
            links.on_closed(connection, self.now_ms);
        }
    }

    fn run(&mut self, what: &str, done: impl Fn(&Self) -> bool) {
        let start = Instant::now();
        while !done(self) {
            assert!(start.elapsed() < TIMEOUT, "{what}: {:?}", self.reports());
            self.step();
        }
    }

    fn reports(&self) -> Vec<Vec<PeerReport>> {
        self.nodes.iter().map(Links::report).collect()
    }

    fn is_open(&self, from: u64, to: u64) -> bool {
        self.nodes[from as usize - 1].is_open(MemberId(to))
    }

    fn is_complete(&self) -> bool {
        let ids = 1..=self.nodes.len() as u64;
        ids.clone().all(|from| ids.clone().all(|to| from == to || self.is_open(from, to)))
    }

    /// The member through which `from` reaches `to`.
    fn via(&self, from: u64, to: u64) -> Option<u64> {
        let report = self.nodes[from as usize - 1].report();
        let peer = report.into_iter().find(|peer| peer.id == MemberId(to)).unwrap();
        peer.via.map(|id| id.0)
    }

    fn say(&mut self, from: u64, to: u64) {
        self.nodes[from as usize - 1].send(&mut self.ring, message(from, to));
    }

    fn heard(&self, from: u64, to: u64) -> usize {
        self.messages.iter().filter(|it| **it == (to, message(from, to))).count()
    }
}

enum Heard {
    Accepted(Listener, socket2::Socket),
    Connected(Connection),
    Received(Connection, Vec<u8>),
    Ended(Connection),
    Closed(Connection),
}

#[test]
fn members_use_a_relay_until_their_path_recovers() {
    let mut web = Web::new(&[Level::HIGHEST; 3]);
    web.run("links", Web::is_complete);
    assert_eq!((web.via(1, 3), web.via(3, 1)), (None, None));
    web.blocked = vec![(0, 2)];
    web.run("a detour both ways", |web| (web.via(1, 3), web.via(3, 1)) == (Some(2), Some(2)));
    assert!(!web.is_open(1, 3) && web.is_open(1, 2) && web.is_open(2, 3));
    web.say(1, 3);
    web.say(3, 1);
    web.run("what was said", |web| web.heard(1, 3) == 1 && web.heard(3, 1) == 1);
    assert_eq!(web.nodes[1].counters.relayed_messages, 2);
    assert!(web.messages.iter().all(|(at, _)| *at != 2), "it concerns nobody else");
    // The member that notices first closes the connection, and the other finds it closed.
    let said = |text: &str| text.ends_with("timed out; reconnecting");
    assert!([0, 2].iter().any(|at| web.nodes[*at].warnings.texts().any(said)));
    web.blocked.clear();
    web.run("the path is used again", Web::is_complete);
    assert_eq!((web.via(1, 3), web.via(3, 1)), (None, None));
    web.say(1, 3);
    web.run("what was said", |web| web.heard(1, 3) == 2);
    assert_eq!(web.nodes[1].counters.relayed_messages, 2);
}

#[test]
fn nothing_is_relayed_twice_or_to_an_unreachable_member() {
    // Only the chain 1 - 2 - 3 - 4 remains. A message from 1 to 4 would need two relays.
    let mut web = Web::new(&[Level::HIGHEST; 4]);
    web.run("links", Web::is_complete);
    web.blocked = vec![(0, 2), (0, 3), (1, 3)];
    web.run("detours", |web| web.via(1, 3) == Some(2) && web.via(2, 4) == Some(3));
    // No neighbor of 1 hears from 4, or vice versa, so each assumes that the other may just be
    // suspended.
    web.run_for(2 * LINK_SILENCE_MS);
    assert!(web.is_open(1, 4) && web.is_open(4, 1));
    web.time_out(0, 3);
    assert_eq!(web.via(1, 4), None);
    let dropped = web.nodes[0].counters.dropped_messages;
    web.say(1, 4);
    assert_eq!(web.nodes[0].counters.dropped_messages, dropped + 1);
    // A message that is sent along that route anyway is dropped, and the link stays open.
    let connection = web.nodes[0].peers[0].consensus.open().unwrap();
    send(&mut web.ring, connection, encode_message(CLUSTER, message(1, 4)));
    web.run("it is dropped", |web| web.nodes[1].counters.dropped_messages > 0);
    assert!(web.is_open(1, 2) && web.heard(1, 4) == 0);
}

#[test]
fn a_link_has_the_lower_level_and_relays_at_either() {
    let mut web = Web::new(&[Level::HIGHEST, Level::LOWEST, Level::HIGHEST]);
    web.run("links", Web::is_complete);
    let levels = |web: &Web, at: usize| -> Vec<_> {
        web.nodes[at].report().into_iter().map(|peer| peer.level.unwrap()).collect()
    };
    assert_eq!(levels(&web, 0), [Level::LOWEST, Level::HIGHEST]);
    assert_eq!(levels(&web, 1), [Level::LOWEST; 2]);
    web.blocked = vec![(0, 2)];
    web.run("relays", |web| web.via(1, 3) == Some(2) && web.via(3, 1) == Some(2));
    web.say(1, 3);
    web.run("what was said", |web| web.heard(1, 3) == 1);
}

#[test]
fn a_suspended_member_keeps_its_links() {
    let mut web = Web::new(&[Level::HIGHEST; 3]);
    web.run("links", Web::is_complete);
    web.still = Some(1);
    web.run_for(4 * LINK_SILENCE_MS);
    web.still = None;
    web.run_for(PING_INTERVAL_MS);
    assert!(web.is_complete());
    assert!(web.reports().iter().flatten().all(|peer| (peer.connections, peer.errors) == (1, 0)));
}

#[test]
fn a_resumed_member_does_not_time_out_its_peers() {
    let mut pair = Pair::up();
    let since = pair.now_ms();
    // Each step skips past the link timeout while unread input is waiting.
    for _ in 0..5 {
        pair.skip(2 * LINK_SILENCE_MS);
        pair.step();
    }
    assert!(pair.now_ms() > since + 5 * LINK_SILENCE_MS);
    assert!(!pair.is_down(1) && !pair.is_down(9));
    const { assert!(PING_INTERVAL_MS < LINK_SILENCE_MS) };
}

#[test]
fn a_link_opens_when_both_have_got_a_large_frame() {
    let mut link = Link::new(Purpose::Consensus, "127.0.0.1:1", 0);
    let mut ring = Ring::new(8).unwrap();
    let connection = ring.connect("127.0.0.1:1".parse().unwrap());
    link.begin_mtu_check(connection, MtuCheck::Question, 0);
    assert!(!link.is_dialling_out(), "the other side may dial anew");
    assert!(!link.is_overdue(HANDSHAKE_MS_MAX + 1) && link.is_overdue(2 * HANDSHAKE_MS_MAX + 1));
    assert_eq!(link.advance_mtu_check(), Some(MtuCheck::Question));
    assert_eq!(link.advance_mtu_check(), Some(MtuCheck::Receipt));
    link.begin_mtu_check(connection, MtuCheck::Answer, 0);
    assert!(link.is_dialling_out() && link.is_overdue(HANDSHAKE_MS_MAX + 1));
    assert_eq!(link.advance_mtu_check(), Some(MtuCheck::Answer));
    // Each failed MTU check switches between small and normal packets.
    for expected in [true, false, true] {
        link.begin_mtu_check(connection, MtuCheck::Answer, 0);
        link.overdue(0, 20);
        assert_eq!(link.asks_for_small_packets, expected);
    }
    link.open_with(connection, 0);
    assert!(link.ended(0, 20) && !link.asks_for_small_packets);
}

#[test]
fn a_link_of_small_packets_carries_large_messages() {
    let mut pair = Pair::usual();
    pair.dialler.peers[0].consensus.asks_for_small_packets = true;
    pair.run(|pair| pair.is_up(1) && pair.is_up(9));
    let payload = Payload::new(crate::engine::command::batch::Batch::default().to_archive());
    let body = Body::Forward { stream: 0, seq: Seq(1), payload };
    let message = Message { body, ..message(9, 1) };
    for _ in 0..1000 {
        pair.dialler.send(&mut pair.ring, message.clone());
    }
    pair.run(|pair| {
        pair.events.iter().filter(|(at, it)| *at == 1 && is_message(it)).count() == 1000
    });
}
