//! A net role whose other roles are played by the test.

use std::net::{TcpListener, TcpStream};

use super::*;
use crate::config::Settings;
use crate::level::Level;
use crate::net::ring::OwnedRing;
use crate::node::runtime::settings::SharedSettings;
use crate::node::runtime::state::NodeState;
use crate::node::session::ReplyMode;
use crate::node::stats::commandlog::LogKind;

pub(super) struct Bench {
    pub role: NetRole,
    pub ring: OwnedRing,
    to_raft: flume::Receiver<ToRaft>,
    pub to_apply: flume::Receiver<ToApply>,
    pub connection: Connection,
    /// The side of the client, which is never read.
    _client: TcpStream,
}

impl Bench {
    /// With one client, on a node of the newest level.
    pub fn new() -> Self {
        let (net, inbox) = flume::unbounded();
        let (raft, to_raft) = flume::unbounded();
        let (apply, to_apply) = flume::unbounded();
        let text = |text: &str| text.to_owned();
        let shared = Shared::new(text("a"), 1, text("a:1"), text("a:2"), 1, text("folded"));
        shared.set_state(NodeState::Up);
        shared.apply.set_level(Level::HIGHEST);
        let mailboxes = Mailboxes {
            raft: Mailbox::new(raft, None),
            apply: Mailbox::new(apply, None),
            nets: vec![Mailbox::new(net, None)],
        };
        let settings = Live::new(Arc::new(SharedSettings::new(Settings::default(), None)));
        let mut role =
            NetRole::new(0, inbox, mailboxes, Arc::new(shared), settings, Now::default());
        let mut ring = Ring::new(8).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        role.adopt(&mut ring, listener.accept().unwrap().0.into(), Face::Data);
        let connection = role.clients.iter().flatten().next().unwrap().connection;
        Self { role, ring, to_raft, to_apply, connection, _client: client }
    }

    fn client(&mut self) -> &mut Client {
        self.role.clients[self.connection.index()].as_mut().unwrap()
    }

    pub fn receive(&mut self, bytes: &[u8]) {
        self.role.on_received(&mut self.ring, self.connection, bytes);
    }
}

/// SET of a value of `len` bytes.
fn set(len: usize) -> Vec<u8> {
    let mut bytes = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${len}\r\n").into_bytes();
    bytes.resize(bytes.len() + len, b'x');
    bytes.extend_from_slice(b"\r\n");
    bytes
}

#[test]
fn a_skipped_reply_stays_skipped_while_its_command_is_held_back() {
    let mut bench = Bench::new();
    bench.receive(b"CLIENT REPLY SKIP\r\n");
    let bytes = set(3 << 20);
    bytes.chunks(1 << 20).for_each(|part| bench.receive(part));
    assert!(matches!(bench.to_raft.try_recv(), Ok(ToRaft::HandOut { .. })));
    assert_eq!(bench.client().session.replies, ReplyMode::SkipNext);
    bench.role.handed_out(&mut bench.ring, bench.connection);
    assert_eq!((bench.client().outstanding, bench.client().block == Block::None), (1, true));
    assert_eq!(bench.client().session.replies, ReplyMode::Skipping);
}

#[test]
fn long_arguments_count_like_other_input() {
    let mut bench = Bench::new();
    let bytes = set(3 << 20);
    bench.receive(&bytes[..1 << 20]);
    assert!(bench.client().arriving.is_some());
    assert_eq!(bench.client().held_input(), 1 << 20);
    bench.receive(&bytes[1 << 20..]);
    assert!(bench.client().held_input() >= 3 << 20, "the others are handed it");
    bench.role.handed_out(&mut bench.ring, bench.connection);
    assert_eq!(bench.client().held_input(), 0);
    let log = bench.role.shared.observed.log(LogKind::LargeRequest);
    assert!(log.iter().any(|entry| entry.value > 3 << 20), "COMMANDLOG has it");
}

/// The argument was begun when the client was parsed, and its rest comes while it is not.
#[test]
fn a_long_argument_may_be_completed_while_its_client_is_blocked() {
    let mut bench = Bench::new();
    let mut bytes = set(1 << 20);
    bytes.extend_from_slice(b"GET k\r\n");
    bench.client().block = Block::Choked;
    bench.receive(&bytes[..1000]);
    bench.role.unblock(&mut bench.ring, bench.connection, &Block::Choked);
    bench.client().block = Block::Choked;
    bench.receive(&bytes[1000..]);
    bench.role.unblock(&mut bench.ring, bench.connection, &Block::Choked);
    assert_eq!((bench.client().outstanding, bench.client().held_input()), (2, 0));
}

#[test]
fn only_a_transaction_that_writes_is_handed_out() {
    let long = set(3 << 20);
    for (name, is_handed_out) in [(&b"GET"[..], false), (b"DEL", true)] {
        let mut bench = Bench::new();
        let mut bytes = b"MULTI\r\n*2\r\n$3\r\n".to_vec();
        bytes.extend_from_slice(name);
        // The key is what SET has for a value.
        bytes.extend_from_slice(&long[b"*3\r\n$3\r\nSET\r\n$1\r\nk".len()..]);
        bytes.chunks(1 << 20).for_each(|part| bench.receive(part));
        bench.receive(b"EXEC\r\n");
        let asked = bench.to_raft.try_recv();
        assert_eq!(matches!(asked, Ok(ToRaft::HandOut { .. })), is_handed_out);
    }
}
