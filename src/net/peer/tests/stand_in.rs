//! Tests of the keepalive link.

use super::*;
use crate::limits::BUSY_MS_MAX;
use crate::net::socket::PEER_USER_TIMEOUT;
use crate::numbers::Term;

const BUSY: Body = Body::Busy { leads: true, commit_index: Index(3) };

fn is_busy(event: &LinkEvent) -> bool {
    let LinkEvent::Message(message) = event else { return false };
    let (from, to) = (MemberId(9), MemberId(1));
    *message == Message { from, to, term: Term(7), body: BUSY }
}

impl Pair {
    /// Two connected members that support keepalives. The returned sockets are the dialer's.
    fn spoken_for(level: Level) -> (Self, Lines) {
        let mut pair = Self::usual();
        let lines = Lines::default();
        pair.dialler.level = level;
        pair.dialler.lend_to(lines.clone());
        pair.acceptor.lend_to(Lines::default());
        pair.run(|pair| pair.is_up(1) && pair.is_up(9));
        (pair, lines)
    }
}

#[test]
fn who_is_busy_is_heard_though_it_sends_nothing() {
    let (mut pair, lines) = Pair::spoken_for(Level::HIGHEST);
    pair.run(|_| lines.count() == 1);
    assert!(!pair.has(1, is_busy));
    std::thread::spawn(move || lines.say(Term(7), &BUSY)).join().unwrap();
    pair.run(|pair| pair.has(1, is_busy));
    assert!(!pair.is_down(1) && !pair.is_down(9));
}

/// The TCP user timeout of the acceptor's Raft link.
fn patience(pair: &mut Pair) -> Option<Duration> {
    let connection = pair.acceptor.peers[0].consensus.open().unwrap();
    pair.ring.lend(connection).unwrap().tcp_user_timeout().unwrap()
}

#[test]
fn the_link_to_who_is_busy_outlives_that() {
    let (mut pair, lines) = Pair::spoken_for(Level::HIGHEST);
    pair.run(|_| lines.count() == 1);
    let longest = PEER_USER_TIMEOUT + Duration::from_millis(BUSY_MS_MAX);
    for expected in [longest, PEER_USER_TIMEOUT] {
        let start = Instant::now();
        while patience(&mut pair) != Some(expected) {
            assert!(start.elapsed() < PATIENCE);
            if expected == longest {
                lines.say(Term(7), &BUSY);
            }
            pair.step();
        }
    }
}

#[test]
fn who_does_not_know_of_stand_ins_is_told_nothing_by_them() {
    let (mut pair, lines) = Pair::spoken_for(Level::FIRST);
    pair.skip(2 * OLDER_DIALS_MS);
    for _ in 0..20 {
        pair.step();
    }
    assert_eq!((pair.accepted.len(), lines.count()), (1, 0));
}

#[test]
fn a_stand_in_falls_silent_with_the_link_of_consensus_and_speaks_again_with_the_next() {
    let (mut pair, lines) = Pair::spoken_for(Level::HIGHEST);
    pair.run(|_| lines.count() == 1);
    let connection = pair.connection(Purpose::Consensus);
    pair.ring.close(connection);
    pair.run(|_| lines.count() == 0);
    pair.run(|_| lines.count() == 1);
    lines.say(Term(7), &BUSY);
    pair.run(|pair| pair.has(1, is_busy));
    pair.dialler.close(&mut pair.ring);
    assert_eq!(lines.count(), 0);
}

#[test]
fn nothing_else_is_said_over_the_link_of_a_stand_in() {
    let (mut pair, lines) = Pair::spoken_for(Level::HIGHEST);
    pair.run(|_| lines.count() == 1);
    let connection = pair.connection(Purpose::StandIn);
    send(&mut pair.ring, connection, encode_message(CLUSTER, message(9, 1)));
    pair.run(|pair| pair.acceptor.complaints.texts().next().is_some());
    let said = pair.acceptor.complaints.texts().next().unwrap();
    assert!(said.ends_with("a message of consensus on a stand-in link"), "{said}");
    assert!(!pair.has(1, is_message) && !pair.is_down(1));
}
