//! Tests of the keepalive link.

use super::*;
use crate::base::limits::BUSY_MS_MAX;
use crate::net::socket::PEER_USER_TIMEOUT;
use crate::numbers::Term;

const BUSY: Body = Body::Busy { leads: true, commit_index: Index(3) };

fn is_busy(event: &LinkEvent) -> bool {
    let LinkEvent::Message(message) = event else { return false };
    let (from, to) = (MemberId(9), MemberId(1));
    *message == Message { from, to, term: Term(7), body: BUSY }
}

impl Pair {
    /// Two connected members that send keepalives. The returned sockets are the dialer's.
    fn with_keepalives() -> (Self, KeepaliveSockets) {
        let mut pair = Self::usual();
        let sockets = KeepaliveSockets::default();
        pair.dialler.lend_to(sockets.clone());
        pair.acceptor.lend_to(KeepaliveSockets::default());
        pair.run(|pair| pair.is_up(1) && pair.is_up(9));
        (pair, sockets)
    }
}

#[test]
fn keepalives_arrive_while_the_core_sends_nothing() {
    let (mut pair, sockets) = Pair::with_keepalives();
    pair.run(|_| sockets.count() == 1);
    assert!(!pair.has(1, is_busy));
    std::thread::spawn(move || sockets.say(Term(7), &BUSY)).join().unwrap();
    pair.run(|pair| pair.has(1, is_busy));
    assert!(!pair.is_down(1) && !pair.is_down(9));
}

/// The TCP user timeout of the acceptor's Raft link.
fn user_timeout(pair: &mut Pair) -> Option<Duration> {
    let connection = pair.acceptor.peers[0].consensus.open().unwrap();
    pair.ring.lend(connection).unwrap().tcp_user_timeout().unwrap()
}

#[test]
fn the_link_to_a_busy_member_does_not_time_out() {
    let (mut pair, sockets) = Pair::with_keepalives();
    pair.run(|_| sockets.count() == 1);
    let longest = PEER_USER_TIMEOUT + Duration::from_millis(BUSY_MS_MAX);
    for expected in [longest, PEER_USER_TIMEOUT] {
        let start = Instant::now();
        while user_timeout(&mut pair) != Some(expected) {
            assert!(start.elapsed() < TIMEOUT);
            if expected == longest {
                sockets.say(Term(7), &BUSY);
            }
            pair.step();
        }
    }
}

#[test]
fn the_keepalive_link_closes_and_reopens_with_the_raft_link() {
    let (mut pair, sockets) = Pair::with_keepalives();
    pair.run(|_| sockets.count() == 1);
    let connection = pair.connection(Purpose::Consensus);
    pair.ring.close(connection);
    pair.run(|_| sockets.count() == 0);
    pair.run(|_| sockets.count() == 1);
    sockets.say(Term(7), &BUSY);
    pair.run(|pair| pair.has(1, is_busy));
    pair.dialler.close(&mut pair.ring);
    assert_eq!(sockets.count(), 0);
}

#[test]
fn the_keepalive_link_carries_nothing_else() {
    let (mut pair, sockets) = Pair::with_keepalives();
    pair.run(|_| sockets.count() == 1);
    let connection = pair.connection(Purpose::StandIn);
    send(&mut pair.ring, connection, encode_message(CLUSTER, message(9, 1)));
    pair.run(|pair| pair.acceptor.warnings.texts().next().is_some());
    let said = pair.acceptor.warnings.texts().next().unwrap();
    assert!(said.ends_with("unexpected Raft message on a keepalive link"), "{said}");
    assert!(!pair.has(1, is_message) && !pair.is_down(1));
}
