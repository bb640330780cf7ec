//! Tests of the cluster key: who gets in, and how links survive its introduction.

use super::*;
use crate::net::frame::{Mac, encode_challenge, encode_hello, encode_proof, encode_refused};
use crate::net::peer::key::{Proofs, UNPROVEN};

const KEY: ClusterKey = ClusterKey([1, 2, 3]);
const REQUIRED: KeyState = KeyState::Required(KEY);
const OPTIONAL: KeyState = KeyState::Optional(KEY);
const OTHER: ClusterKey = ClusterKey([1, 2, 4]);

impl Pair {
    fn with_keys(acceptor: KeyState, dialler: KeyState) -> Self {
        let mut pair = Self::usual();
        pair.set_keys(acceptor, dialler);
        pair
    }

    fn set_keys(&mut self, acceptor: KeyState, dialler: KeyState) {
        self.acceptor.set_key(&mut self.ring, acceptor);
        self.dialler.set_key(&mut self.ring, dialler);
    }

    fn exchange_messages(&mut self) {
        self.events.retain(|(_, event)| !is_message(event));
        self.acceptor.send(&mut self.ring, message(1, 9));
        self.dialler.send(&mut self.ring, message(9, 1));
        self.run(|pair| pair.has(1, is_message) && pair.has(9, is_message));
    }
}

fn has_logged(links: &Links, ending: &str) -> bool {
    links.warnings.texts().any(|text| text.ends_with(ending))
}

/// One end of a connection, played by the test.
struct Mock(TcpStream);

impl Mock {
    fn send(&mut self, frames: &[Encoded]) {
        frames.iter().for_each(|frame| self.0.write_all(&frame.head).unwrap());
    }

    fn receive(&mut self, pair: &mut Pair) -> Frame {
        self.0.set_nonblocking(true).unwrap();
        let (mut reader, mut byte, start) = (FrameReader::for_hello(), [0], Instant::now());
        loop {
            assert!(start.elapsed() < TIMEOUT, "no frame");
            if self.0.read(&mut byte).is_ok_and(|count| count == 1) {
                let Some(frame) = reader.read(&mut &byte[..]).unwrap() else { continue };
                return frame::decode(frame).unwrap();
            }
            pair.step();
        }
    }

    /// Dials the acceptor with `hello`, and answers its challenge with what `prove` returns.
    /// Returns the acceptor's proof and answer.
    fn dial(
        pair: &mut Pair,
        hello: &Hello,
        prove: impl FnOnce([u8; 32]) -> Encoded,
    ) -> (Option<Mac>, Frame) {
        let mut mock = Self(TcpStream::connect(pair.address).unwrap());
        mock.send(&[encode_hello(hello, Level::HIGHEST)]);
        let Frame::Challenge(theirs) = mock.receive(pair) else { panic!("no challenge") };
        mock.send(&[encode_challenge([0; 32]), prove(theirs)]);
        let Frame::Proof(proof) = mock.receive(pair) else { panic!("no proof") };
        (proof, mock.receive(pair))
    }

    /// Takes the place of member 1, and returns the hello of the dialer.
    fn accept(pair: &mut Pair) -> (Self, Encoded) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        pair.dialler.set_members(&configuration(&[(1, listener.local_addr().unwrap())]));
        pair.run(|pair| pair.dialler.peers[0].consensus.is_greeted());
        let mut mock = Self(listener.accept().unwrap().0);
        let Frame::Hello(hello, level) = mock.receive(pair) else { panic!("no hello") };
        (mock, encode_hello(&hello, level))
    }
}

#[test]
fn a_link_opens_unless_one_side_requires_a_key_that_the_other_lacks() {
    let (missing, other) = (KeyState::Missing, KeyState::Optional(OTHER));
    for (first, second, opens) in [
        (REQUIRED, REQUIRED, true),
        (REQUIRED, OPTIONAL, true),
        (OPTIONAL, missing, true),
        (OPTIONAL, other, true),
        (REQUIRED, missing, false),
        (REQUIRED, other, false),
        (REQUIRED, KeyState::Required(OTHER), false),
    ] {
        for (acceptor, dialler) in [(first, second), (second, first)] {
            let mut pair = Pair::with_keys(acceptor, dialler);
            pair.run(|pair| pair.is_up(1) && pair.is_up(9) || has_logged(&pair.dialler, UNPROVEN));
            assert_eq!([pair.is_up(1), pair.is_up(9)], [opens; 2], "{acceptor:?}, {dialler:?}");
        }
    }
}

#[test]
fn claiming_an_older_level_does_not_avoid_the_proof() {
    let older = Level::LOWEST;
    let mut pair = Pair::with_keys(REQUIRED, OPTIONAL);
    pair.dialler.level = older;
    pair.run(|pair| has_logged(&pair.acceptor, UNPROVEN));
    let mut pair = Pair::with_keys(OPTIONAL, REQUIRED);
    pair.acceptor.level = older;
    pair.run(|pair| has_logged(&pair.dialler, UNPROVEN));
    assert!(!pair.is_up(9));
}

#[test]
fn only_a_fresh_proof_of_the_right_hello_replaces_a_link_or_adds_a_peer() {
    let mut pair = Pair::with_keys(REQUIRED, REQUIRED);
    pair.run(|pair| pair.is_up(1) && pair.is_up(9));
    let hello = |member, purpose| identity(member).hello(MemberId(1), purpose);
    let proof = |is_dialer, hello: &Hello, challenges| {
        Proofs::new(is_dialer, &encode_hello(hello, Level::HIGHEST), challenges).prove(REQUIRED)
    };
    let refused = Frame::Refused(Refusal { kind: RefusalKind::Unknown, reason: UNPROVEN.into() });
    for member in [9, 50] {
        let (own, other) = (hello(member, Purpose::Consensus), hello(member, Purpose::Snapshot));
        let mut earlier = [0; 32];
        let (theirs, answer) = Mock::dial(&mut pair, &own, |challenge| {
            earlier = challenge;
            encode_proof(None)
        });
        assert_eq!(answer, refused);
        let wrong: [&dyn Fn([u8; 32]) -> Encoded; 5] = [
            &|_| encode_proof(theirs),
            &|_| proof(true, &own, [earlier, [0; 32]]),
            &|challenge| proof(true, &own, [challenge, [1; 32]]),
            &|challenge| proof(true, &other, [challenge, [0; 32]]),
            &|challenge| proof(false, &own, [challenge, [0; 32]]),
        ];
        for prove in wrong {
            assert_eq!(Mock::dial(&mut pair, &own, prove).1, refused);
        }
    }
    assert!(!pair.is_down(1) && pair.acceptor.peers.len() == 1);
    let own = hello(9, Purpose::Consensus);
    let (_, answer) = Mock::dial(&mut pair, &own, |it| proof(true, &own, [it, [0; 32]]));
    assert!(matches!(answer, Frame::Hello(..)) && pair.is_down(1));
}

#[test]
fn a_refusal_counts_only_with_a_proof_that_covers_it() {
    let refusal = |kind| encode_refused(Refusal { kind, reason: "no".to_owned() });
    for signed in [None, Some(RefusalKind::Addressee), Some(RefusalKind::Removed)] {
        let mut pair = Pair::with_keys(REQUIRED, REQUIRED);
        let (mut mock, hello) = Mock::accept(&mut pair);
        if let Some(kind) = signed {
            mock.send(&[encode_challenge([0; 32])]);
            let Frame::Challenge(theirs) = mock.receive(&mut pair) else { panic!("no challenge") };
            let mut proofs = Proofs::new(false, &hello, [[0; 32], theirs]);
            proofs.set_answer(&refusal(kind));
            mock.send(&[proofs.prove(REQUIRED)]);
        }
        mock.send(&[refusal(RefusalKind::Removed)]);
        pair.run(|pair| has_logged(&pair.dialler, "refused this node: no"));
        assert_eq!(pair.refusals().count(), usize::from(signed == Some(RefusalKind::Removed)));
    }
}

#[test]
fn a_member_that_was_removed_before_the_key_existed_learns_of_it() {
    let mut pair = Pair::new(identity(1), identity(9), &[1]);
    pair.set_keys(REQUIRED, KeyState::Missing);
    pair.acceptor.set_committed_members(&configuration(&[(1, pair.address), (12, pair.address)]));
    pair.acceptor.set_removed_for_silence([MemberId(9)].into_iter());
    pair.run(|pair| pair.refusals().any(Refusal::invites_to_rejoin));
}

#[test]
fn links_of_every_kind_stay_open_while_the_key_is_introduced() {
    let mut pair = Pair::usual();
    let sockets = KeepaliveSockets::default();
    pair.acceptor.lend_to(KeepaliveSockets::default());
    pair.dialler.lend_to(sockets.clone());
    pair.run(|pair| pair.is_up(1) && pair.is_up(9) && sockets.count() == 1);
    pair.dialler.open_snapshot(MemberId(1));
    pair.run(|pair| pair.acceptor.is_snapshot_open(MemberId(9)));
    let connections = |pair: &Pair| pair.dialler.peers[0].links().map(Link::open);
    let before = connections(&pair);
    // A new leader replaces the first key.
    pair.set_keys(KeyState::Optional(OTHER), KeyState::Missing);
    pair.set_keys(OPTIONAL, OPTIONAL);
    pair.run(|pair| {
        let mut links =
            [&pair.acceptor, &pair.dialler].into_iter().flat_map(|it| it.peers[0].links());
        links.all(|link| REQUIRED.trusts(link.proofs.as_ref()))
    });
    pair.set_keys(REQUIRED, REQUIRED);
    pair.exchange_messages();
    assert_eq!(connections(&pair), before);
    assert!(sockets.count() == 1 && !pair.is_down(1) && !pair.is_down(9));
}

#[test]
fn an_unproven_link_is_closed_once_the_key_is_required() {
    for level in [Level::LOWEST, Level::HIGHEST] {
        let mut pair = Pair::up_at(level);
        pair.set_keys(OPTIONAL, KeyState::Optional(OTHER));
        pair.exchange_messages();
        pair.acceptor.set_key(&mut pair.ring, REQUIRED);
        assert!(!pair.acceptor.is_open(MemberId(9)));
        pair.run(|pair| pair.is_down(1) && pair.is_down(9));
    }
}

/// Nodes of different releases must sign the same bytes. The values come from Python's `hmac`.
#[test]
fn proofs_do_not_change() {
    let encoded = |bytes: &[u8]| Encoded { head: bytes.to_vec(), payloads: Vec::new() };
    for (is_dialer, expected) in [
        (true, "e6e346c2d2714b0a6f88eaa922089f66e8f46c1d1642188712c327a1d9f81896"),
        (false, "6997d427b8498bc5513b72520930a9791c3e477a1aa70a00e8178f2dba97cf6f"),
    ] {
        let mut proofs = Proofs::new(is_dialer, &encoded(b"hello"), [[1; 32], [2; 32]]);
        proofs.set_answer(&encoded(b"answer"));
        let byte = |at: usize| u8::from_str_radix(&expected[2 * at..][..2], 16).unwrap();
        assert_eq!(proofs.prove(REQUIRED).head, encode_proof(Some(std::array::from_fn(byte))).head);
    }
}
