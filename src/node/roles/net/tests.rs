//! Tests of a net role, with the test standing in for the raft and apply roles.

use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::base::limits::TICK_MS;
use crate::config::Settings;
use crate::engine::base::pools::Pool;
use crate::engine::state::sessions::notes::Address;
use crate::level::Level;
use crate::net::ring::OwnedRing;
use crate::node::memory::Ledger;
use crate::node::shared::mail::{ForPeers, Mailbox, Pending, ToApply, ToRaft};
use crate::node::shared::session::{ListenerKind, ReplyMode};
use crate::node::shared::settings::SharedSettings;
use crate::node::shared::stats::commandlog::LogKind;
use crate::node::shared::status::long_script::{self, Stall};
use crate::node::shared::status::state::NodeState;

use super::client::plain::Numbering;
use super::client::waits::{Cause, Hold};
use super::client::write_replies::Expected;
use super::upstream::protocol::Mode;

use super::*;
use crate::node::shared::identity::Identity;
use crate::node::shared::mail::node_message::OutputRoom;

pub(super) struct Fixture {
    pub(crate) role: NetRole,
    pub(crate) ring: OwnedRing,
    pub(crate) to_raft: flume::Receiver<ToRaft>,
    pub(crate) to_apply: flume::Receiver<ToApply>,
    pub(crate) connection: Connection,
    /// The client's end of the connection, which is never read.
    _client: TcpStream,
}

impl Fixture {
    /// A role with one client, on a node at the highest level.
    pub(crate) fn new() -> Self {
        Self::with(Settings::default())
    }

    pub(crate) fn with(settings: Settings) -> Self {
        Self::with_ledger(settings, Ledger::new(u64::MAX))
    }

    fn with_ledger(settings: Settings, ledger: Arc<Ledger>) -> Self {
        let (net, inbox) = flume::unbounded();
        let (raft, to_raft) = flume::unbounded();
        let (apply, to_apply) = flume::unbounded();
        let text = |text: &str| text.to_owned();
        let mut shared = Shared::new(Identity {
            slot: text("a"),
            client_address: text("a:1"),
            peer_address: text("a:2"),
            layout: text("folded"),
            ..Identity::for_test()
        });
        shared.ledger = ledger;
        shared.lifecycle.set_state(NodeState::Up);
        shared.apply.set_level(Level::HIGHEST);
        let mailboxes = Mailboxes {
            raft: Mailbox::new(raft, None),
            apply: Mailbox::new(apply, None),
            nets: vec![Mailbox::new(net, None)],
        };
        let settings = Live::new(Arc::new(SharedSettings::new(settings, None)));
        let mut role =
            NetRole::new(0, inbox, mailboxes, Arc::new(shared), settings, Now::default());
        role.env.current_until_ms = u64::MAX;
        role.env.shared.raft.current_until_ms.store(u64::MAX, Relaxed);
        let mut ring = Ring::new(8).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        role.adopt(&mut ring, listener.accept().unwrap().0.into(), ListenerKind::Data);
        let connection = role.clients.iter().next().unwrap().connection;
        Self { role, ring, to_raft, to_apply, connection, _client: client }
    }

    pub(crate) fn client(&mut self) -> &mut Client {
        self.role.clients.get_mut(self.connection).unwrap()
    }

    pub(crate) fn receive(&mut self, bytes: &[u8]) {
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
    let mut fixture = Fixture::new();
    fixture.receive(b"CLIENT REPLY SKIP\r\n");
    let bytes = set(3 << 20);
    bytes.chunks(1 << 20).for_each(|part| fixture.receive(part));
    assert!(matches!(fixture.to_raft.try_recv(), Ok(ToRaft::Peers(ForPeers::HandOut { .. }))));
    assert_eq!(fixture.client().session.replies, ReplyMode::SkipNext);
    fixture.role.on_pre_replicated(&mut fixture.ring, fixture.connection, false);
    assert_eq!((fixture.client().outstanding, *fixture.client().hold() == Hold::None), (1, true));
    assert_eq!(fixture.client().session.replies, ReplyMode::Skipping);
}

#[test]
fn a_remote_session_is_monitored_only_in_the_passes_that_have_its_scripts() {
    let mut fixture = Fixture::new();
    fixture.client().numbering = Some(Box::new(Numbering {
        link: fixture.connection,
        address: Address { link: 1, name: 1, client: 1 },
        mode: Mode { logs_reads: false, is_monitored: true },
        is_acknowledged: false,
        has_script_read: false,
        mixed_pipelines: 0,
        is_logged: false,
        is_ended: false,
        resumed: None,
    }));
    fixture.receive(b"EVAL return 0\r\n");
    let role = &mut fixture.role;
    assert!(role.pass.pending.is_monitored && role.pass.submit(&role.env));
    assert!(!role.pass.pending.is_monitored && !role.env.shared.observed.monitoring.has_monitors());
}

#[test]
fn large_arguments_count_like_other_input() {
    let mut fixture = Fixture::new();
    let bytes = set(3 << 20);
    fixture.receive(&bytes[..1 << 20]);
    assert!(fixture.client().partial_argument.is_some());
    assert_eq!(fixture.client().input_bytes(), 1 << 20);
    fixture.receive(&bytes[1 << 20..]);
    assert!(fixture.client().input_bytes() >= 3 << 20, "it is being pre-replicated");
    fixture.role.on_pre_replicated(&mut fixture.ring, fixture.connection, false);
    assert_eq!(fixture.client().input_bytes(), 0);
    let log = fixture.role.env.shared.observed.log(LogKind::LargeRequest);
    assert!(log.iter().any(|entry| entry.value > 3 << 20), "COMMANDLOG has it");
}

/// The argument starts while the client is being parsed, and the rest arrives while it is on hold.
#[test]
fn a_large_argument_may_be_completed_while_its_client_is_on_hold() {
    let mut fixture = Fixture::new();
    let mut bytes = set(1 << 20);
    bytes.extend_from_slice(b"GET k\r\n");
    fixture.client().await_output();
    fixture.receive(&bytes[..1000]);
    fixture.role.release(&mut fixture.ring, fixture.connection, &Hold::OutputBackpressure);
    fixture.client().await_output();
    fixture.receive(&bytes[1000..]);
    fixture.role.release(&mut fixture.ring, fixture.connection, &Hold::OutputBackpressure);
    assert_eq!(
        *fixture.client().hold(),
        Hold::Queued(Cause::Yield),
        "other clients get their turn"
    );
    while fixture.role.turn(&mut fixture.ring) {}
    assert_eq!((fixture.client().outstanding, fixture.client().input_bytes()), (2, 0));
}

#[test]
fn a_pool_that_is_full_of_small_clients_keeps_them_and_refuses_new_ones() {
    let ledger = Ledger::with_gauge(256 << 20, || 256 << 20);
    let mut others = ledger.charge(crate::engine::base::pools::Pool::Clients);
    let mut fixture = Fixture::with_ledger(Settings::default(), ledger);
    fixture.receive(b"CLIENT SETNAME small\r\n");
    for (monotonic_ms, bytes, is_refused) in [(100, 4 << 20, true), (200, 0, false)] {
        others.set(bytes);
        fixture.role.set_now(Now { monotonic_ms, ..Now::default() });
        fixture.role.turn(&mut fixture.ring);
        let (socket, _peer) = std::os::unix::net::UnixStream::pair().unwrap();
        fixture.role.adopt(&mut fixture.ring, socket.into(), ListenerKind::Data);
        assert_eq!(fixture.role.clients.iter().last().unwrap().is_over_limit, is_refused);
        assert!(fixture.ring.is_live(fixture.connection));
    }
}

#[test]
fn more_clients_are_disconnected_within_a_turn_only_if_the_process_keeps_growing() {
    static IN_USE_MB: AtomicU64 = AtomicU64::new(0);
    let ledger = Ledger::with_gauge(256 << 20, || IN_USE_MB.load(Relaxed) << 20);
    let Fixture { role, ring, .. } = &mut Fixture::with_ledger(Settings::default(), ledger);
    let _peers = [(); 10].map(|()| {
        let (socket, peer) = std::os::unix::net::UnixStream::pair().unwrap();
        role.adopt(ring, socket.into(), ListenerKind::Data);
        ring.send_copy(role.clients.iter().last().unwrap().connection, &vec![0; 3 << 20]);
        peer
    });
    role.env.shared.net.pressure.is_urgent.store(true, Relaxed);
    for (in_use_mb, evicted) in [(220, 0), (236, 3), (236, 3), (239, 7)] {
        IN_USE_MB.store(in_use_mb, Relaxed);
        role.memory().check(ring);
        assert_eq!(role.env.shared.clients.counters.evicted.load(Relaxed), evicted, "{in_use_mb}");
    }
}

/// Arguments that arrive in parts get buffers of their own, so they never fill the input buffer.
#[test]
fn spare_capacity_does_not_exempt_an_upload_from_waiting() {
    static IN_USE_MB: AtomicU64 = AtomicU64::new(0);
    let argument = [&b"$3000000\r\n"[..], &vec![b'v'; 3_000_000], b"\r\n"].concat();
    let (start, rest) = argument.split_at(100);
    for (in_use_mb, hold) in [(100, Hold::None), (241, Hold::Queued(Cause::Credit))] {
        IN_USE_MB.store(100, Relaxed);
        let ledger = Ledger::with_gauge(256 << 20, || IN_USE_MB.load(Relaxed) << 20);
        let mut fixture = Fixture::with_ledger(Settings::default(), ledger);
        fixture.receive(&[b"*9\r\n$4\r\nMSET\r\n", start].concat());
        fixture.client().input.reserve(4 << 20);
        IN_USE_MB.store(in_use_mb, Relaxed);
        fixture.receive(&[rest, start].concat());
        assert_eq!(*fixture.client().hold(), hold);
    }
}

#[test]
fn a_large_request_and_its_copies_count_as_client_memory_while_it_is_submitted() {
    let mut fixture = Fixture::new();
    let request = [&b"*100002\r\n$5\r\nRPUSH\r\n"[..], &b"$4\r\nitem\r\n".repeat(100_001)].concat();
    let ledger = Arc::clone(&fixture.role.env.shared.ledger);
    let mut client = fixture.role.clients.take(fixture.connection).unwrap();
    client.input.clone_from(&request);
    fixture.role.continue_input(&mut fixture.ring, &mut client);
    assert!(ledger.used(Pool::Clients) >= 3 * request.len(), "{ledger}");
    fixture.role.clients.put_back(client);
    fixture.role.memory().update_charge(&fixture.ring);
    assert!(ledger.used(Pool::Clients) < request.len(), "{ledger}");
}

#[test]
fn a_closing_client_that_never_reads_is_dropped() {
    let mut fixture = Fixture::new();
    fixture.receive(b"QUIT\r\n");
    for (monotonic_ms, is_live) in [(0, true), (29_000, true), (30_000, false)] {
        fixture.role.set_now(Now { monotonic_ms, ..Now::default() });
        fixture.role.turn(&mut fixture.ring);
        assert_eq!(fixture.ring.is_live(fixture.connection), is_live);
    }
}

#[test]
fn only_a_transaction_that_writes_is_pre_replicated() {
    let long = set(3 << 20);
    for (name, is_pre_replicated) in [(&b"GET"[..], false), (b"DEL", true)] {
        let mut fixture = Fixture::new();
        let mut bytes = b"MULTI\r\n*2\r\n$3\r\n".to_vec();
        bytes.extend_from_slice(name);
        // Reuse SET's large value as the key.
        bytes.extend_from_slice(&long[b"*3\r\n$3\r\nSET\r\n$1\r\nk".len()..]);
        bytes.chunks(1 << 20).for_each(|part| fixture.receive(part));
        fixture.receive(b"EXEC\r\n");
        let asked = fixture.to_raft.try_recv();
        assert_eq!(matches!(asked, Ok(ToRaft::Peers(ForPeers::HandOut { .. }))), is_pre_replicated);
    }
}

/// The passes that the role has submitted since the last call.
pub(super) fn submitted(fixture: &mut Fixture) -> Vec<Pending> {
    fixture.role.turn(&mut fixture.ring);
    let pass = |message| if let ToApply::Pending(pass) = message { Some(*pass) } else { None };
    fixture.to_apply.try_iter().filter_map(pass).collect()
}

#[test]
fn partial_reads_take_turns_while_values_are_compressed() {
    for (line, is_compressed, is_sliced) in [
        ("GETBIT k 1", true, true),
        ("HGET k f", true, true),
        ("HINCRBY k f 1", true, true),
        ("GETBIT k 1", false, false),
        ("GET k", true, false),
        ("SET k v", true, false),
    ] {
        let mut fixture = Fixture::new();
        fixture.role.env.shared.apply.has_compressed_values.store(is_compressed, Relaxed);
        fixture.role.set_now(Now::default());
        fixture.receive(format!("{line}\r\n").repeat(10).as_bytes());
        assert_eq!(submitted(&mut fixture)[0].may_be_slow, is_sliced, "{line}");
    }
}

fn large_writes(count: usize) -> Vec<u8> {
    format!("SET k {}\r\n", "v".repeat(40_000)).repeat(count).into_bytes()
}

#[test]
fn writes_wait_for_earlier_ones_while_eviction_is_behind() {
    let mut fixture = Fixture::new();
    fixture.role.env.shared.apply.write_room.store(0, Relaxed);
    fixture.role.set_now(Now::default());
    fixture.receive(&large_writes(3));
    let passes = submitted(&mut fixture);
    assert_eq!(fixture.client().session.commands, 2);
    assert_eq!(*fixture.client().hold(), Hold::Queued(Cause::Eviction));
    passes.iter().for_each(|pass| fixture.role.pass.on_answered(pass));
    submitted(&mut fixture);
    assert_eq!(fixture.client().session.commands, 3);
    fixture.receive(&[large_writes(1), b"GET k\r\n".to_vec()].concat());
    assert!(fixture.role.gate.throttle.is_exhausted(&fixture.role.pass));
    assert_eq!(fixture.client().session.commands, 5, "a read is not held");
}

#[test]
fn writes_are_rationed_while_a_voter_is_short_of_memory() {
    let mut fixture = Fixture::new();
    let shared = Arc::clone(&fixture.role.env.shared);
    shared.apply.write_room.store(1 << 30, Relaxed);
    shared.apply.can_make_room.store(true, Relaxed);
    shared.raft.is_short_of_memory.store(true, Relaxed);
    shared.raft.memory_headroom.store(0, Relaxed);
    fixture.role.set_now(Now::default());
    fixture.receive(&large_writes(3));
    for (monotonic_ms, commands) in [(0, 1), (TICK_MS - 1, 1), (TICK_MS, 2), (2 * TICK_MS, 3)] {
        fixture.role.set_now(Now { monotonic_ms, ..Now::default() });
        submitted(&mut fixture);
        assert_eq!(fixture.client().session.commands, commands);
    }
}

#[test]
fn only_bulk_loads_and_the_writers_of_a_filling_store_wait_for_compression() {
    let load = format!("RESTORE k 0 {}\r\n", "v".repeat(3000)).repeat(2);
    let writes = format!("SET k {}\r\n", "v".repeat(3000)).repeat(2);
    for (commands, is_behind, is_store, waits) in [
        (&load, true, false, true),
        (&load, false, false, false),
        (&writes, true, true, true),
        (&writes, true, false, false),
        (&writes, false, true, false),
        (&"EVAL return 0\r\n".to_owned(), true, true, true),
        (
            &"GET k\r\nDEL k\r\nLPOP k\r\nPUBLISH c m\r\nSCRIPT LOAD x\r\n".to_owned(),
            true,
            true,
            false,
        ),
    ] {
        let mut fixture = Fixture::new();
        let shared = Arc::clone(&fixture.role.env.shared);
        shared.apply.plain_room.store(0, Relaxed);
        shared.apply.is_compression_behind.store(is_behind, Relaxed);
        shared.apply.compressing_stores.store(if is_store { 0b01 } else { 0b10 }, Relaxed);
        fixture.role.set_now(Now::default());
        fixture.receive(commands.as_bytes());
        submitted(&mut fixture);
        assert_eq!(*fixture.client().hold() == Hold::Queued(Cause::Compression), waits);
        shared.apply.is_compression_behind.store(false, Relaxed);
        fixture.role.set_now(Now { monotonic_ms: TICK_MS, ..Now::default() });
        submitted(&mut fixture);
        assert_ne!(*fixture.client().hold(), Hold::Queued(Cause::Compression));
    }
}

#[test]
fn a_node_without_a_leader_does_not_wait_for_compression() {
    let mut fixture = Fixture::new();
    let apply = &fixture.role.env.shared.apply;
    apply.plain_room.store(0, Relaxed);
    apply.compressing_stores.store(1, Relaxed);
    apply.is_compression_behind.store(true, Relaxed);
    fixture.role.set_now(Now::default());
    fixture.receive(&set(1));
    submitted(&mut fixture);
    assert_eq!(*fixture.client().hold(), Hold::Queued(Cause::Compression));
    fixture.role.env.leaderless_ms = Some(0);
    submitted(&mut fixture);
    assert_ne!(*fixture.client().hold(), Hold::Queued(Cause::Compression));
}

#[test]
fn only_the_writes_that_wait_for_compression_fill_its_window() {
    for (is_store, last) in [(true, large_writes(1)), (false, b"RESTORE k 0 v\r\n".to_vec())] {
        let mut fixture = Fixture::new();
        fixture.role.env.shared.apply.plain_room.store(0, Relaxed);
        fixture.role.env.shared.apply.compressing_stores.store(is_store.into(), Relaxed);
        fixture.role.set_now(Now::default());
        fixture.receive(&[large_writes(2), last].concat());
        let passes = submitted(&mut fixture);
        assert_eq!(*fixture.client().hold() == Hold::Queued(Cause::Compression), is_store);
        passes.iter().for_each(|pass| fixture.role.pass.on_answered(pass));
        submitted(&mut fixture);
        assert_ne!(*fixture.client().hold(), Hold::Queued(Cause::Compression));
    }
}

#[test]
fn refusals_behind_an_unanswered_command_are_bounded() {
    let mut settings = Settings::default();
    settings.set("uncommitted-bytes-max", "1mb").unwrap();
    let mut fixture = Fixture::with(settings);
    fixture.receive(&set(1));
    fixture.role.env.shared.jobs.long_script.set_stall(Stall::Local, true);
    for _ in 0..50 {
        fixture.receive(&b"INCR n\r\n".repeat(1000));
        fixture.role.turn(&mut fixture.ring);
    }
    assert_eq!(*fixture.client().hold(), Hold::Queued(Cause::Backpressure));
    assert!(fixture.role.pass.in_flight_bytes() < 2 << 20);
}

#[test]
fn a_client_does_not_overtake_those_under_proposal_backpressure() {
    let mut fixture = Fixture::new();
    let (socket, _peer) = std::os::unix::net::UnixStream::pair().unwrap();
    fixture.role.adopt(&mut fixture.ring, socket.into(), ListenerKind::Data);
    let NetRole { clients, waits, env, .. } = &mut fixture.role;
    waits.park(clients.iter_mut().last().unwrap(), Cause::Backpressure.into(), env);
    fixture.receive(&set(1));
    assert_eq!(fixture.client().outstanding, 0);
    fixture.role.resume_queue(&mut fixture.ring, Cause::Backpressure);
    assert_eq!(fixture.client().outstanding, 1);
}

#[test]
fn a_kill_waits_for_a_young_batch_but_not_for_a_series_of_short_ones() {
    let mut fixture = Fixture::new();
    let env = &fixture.role.env;
    let settings = Live::new(Arc::new(SharedSettings::new(Settings::default(), None)));
    long_script::oversee(Arc::clone(&env.shared), settings, || {});
    long_script::between_commands();
    fixture.receive(b"SCRIPT KILL\r\n");
    for (monotonic_ms, is_answered) in [(100, false), (1000, true)] {
        fixture.role.set_now(Now { monotonic_ms, ..Now::default() });
        fixture.role.resume_due(&mut fixture.ring);
        let output = fixture.ring.output(fixture.connection).unwrap();
        assert_eq!(output.starts_with(b"-NOTBUSY"), is_answered);
    }
}

/// A node of 256 MiB that has no memory left for clients.
fn full_node() -> Fixture {
    Fixture::with_ledger(Settings::default(), Ledger::with_gauge(256 << 20, || 239 << 20))
}

/// Sends `request` on a new connection, and returns what holds it.
fn cause_of_hold(fixture: &mut Fixture, expected: Expected, request: &[u8]) -> Option<Cause> {
    let (socket, _peer) = std::os::unix::net::UnixStream::pair().unwrap();
    let Fixture { role, ring, .. } = fixture;
    role.adopt(ring, socket.into(), ListenerKind::Data);
    let client = role.clients.iter_mut().last().unwrap();
    client.window.writes.expected = expected;
    let connection = client.connection;
    role.on_received(ring, connection, request);
    match role.clients.get(connection).unwrap().hold() {
        Hold::Queued(cause) => Some(*cause),
        _ => None,
    }
}

#[test]
fn unread_output_holds_only_the_writes_that_would_add_to_it() {
    let job = format!("RPUSH jobs {}\r\n", "j".repeat(5000));
    let (small, large) = (Expected::Small, Expected::Large(1 << 20));
    let (unknown, subscribers) = (Some(Cause::UnknownReply), Some(Cause::Subscribers));
    for (expected, request, behind_replies, behind_messages) in [
        (large, "SET k v\r\nGET k\r\nRPUSH jobs small\r\nMULTI\r\nLPOP jobs\r\n", None, None),
        (large, "MULTI\r\nINCR n\r\nEXPIRE n 1\r\nEXEC\r\n", None, None),
        (large, "MULTI\r\nHGETALL h\r\nEXEC\r\n", None, None),
        (large, "LOCK l owner 1000 WAIT 1000\r\n", None, None),
        (large, "MULTI\r\nHGETALL h\r\nEXPIRE h 1\r\nEXEC\r\n", Some(Cause::LargeReply), None),
        (Expected::default(), "BLPOP jobs 0\r\n", unknown, None),
        (small, "EVAL return 0\r\n", unknown, None),
        (small, &job, Some(Cause::Workers), None),
        (small, "PUBLISH news x\r\n", None, subscribers),
        (small, "MULTI\r\nPUBLISH news x\r\nSET k v\r\nEXEC\r\n", None, subscribers),
    ] {
        for (replies, pushes, cause) in
            [(0, 0, None), (8, 0, behind_replies), (0, 8, behind_messages)]
        {
            let mut fixture = full_node();
            let shared = &fixture.role.env.shared;
            let mut output = shared.ledger.charge(Pool::Clients);
            output.set(8 << 20);
            shared.clients.counters.blocked.store(1, Relaxed);
            shared.net.pressure.unsent_bytes.store(8 << 20, Relaxed);
            shared.net.pressure.unread_reply_bytes.store(replies << 20, Relaxed);
            shared.net.pressure.unread_push_bytes.store(pushes << 20, Relaxed);
            let found = cause_of_hold(&mut fixture, expected, request.as_bytes());
            assert_eq!(found, cause, "{replies}, {pushes}: {request:.50}");
        }
    }
}

#[test]
fn another_nodes_room_holds_only_the_writes_that_would_fill_it_and_only_until_it_lapses() {
    let mut fixture = Fixture::with_ledger(Settings::default(), Ledger::with_gauge(1 << 30, || 0));
    let job = format!("RPUSH jobs {}\r\n", "j".repeat(5000));
    let mut holds = |room: Option<OutputRoom>, elapsed_ms| {
        let NetRole { gate, clients, pass, waits, env, .. } = &mut fixture.role;
        room.inspect(|room| gate.output.on_offer(MemberId(2), *room, env));
        env.now.monotonic_ms += elapsed_ms;
        assert_eq!(gate.output.update(&fixture.ring, clients, (pass, waits), env), None);
        for cause in [Cause::Subscribers, Cause::Workers] {
            fixture.role.resume_queue(&mut fixture.ring, cause);
        }
        ["SET k v\r\nRPUSH jobs small\r\nLPOP jobs\r\n", "PUBLISH news x\r\n", &job]
            .map(|it| cause_of_hold(&mut fixture, Expected::Small, it.as_bytes()).is_some())
    };
    let room = |for_messages, for_jobs| Some(OutputRoom { for_messages, for_jobs });
    assert_eq!(holds(room(Some(2), Some(12_000)), 0), [false; 3]);
    assert_eq!(holds(None, 0), [false, true, false]);
    assert_eq!(holds(None, 0), [false, true, true]);
    assert_eq!(holds(room(None, Some(0)), 0), [false, false, true]);
    assert_eq!(holds(room(None, None), 0), [false; 3]);
    assert_eq!(holds(room(Some(0), Some(0)), 999), [false, true, true]);
    assert_eq!(holds(None, 1), [false; 3]);
}

#[test]
fn a_burst_of_unknown_replies_takes_several_passes_and_does_not_hold_small_ones() {
    let mut fixture = full_node();
    let mut pop = |expected| cause_of_hold(&mut fixture, expected, b"LPOP jobs\r\n");
    let held = (0..10).filter_map(|_| pop(Expected::default())).count();
    assert_eq!((held, pop(Expected::Small)), (7, None));
    for left in [4, 1, 0] {
        submitted(&mut fixture).iter().for_each(|pass| fixture.role.pass.on_answered(pass));
        fixture.role.resume_queue(&mut fixture.ring, Cause::UnknownReply);
        assert_eq!(fixture.role.waits.of(Cause::UnknownReply).len(), left);
        let NetRole { gate, clients, pass, waits, env, .. } = &mut fixture.role;
        gate.output.update(&fixture.ring, clients, (pass, waits), env);
        assert_eq!(env.shared.net.pressure.paused_bytes.load(Relaxed), 0, "nobody is to blame");
    }
}

#[test]
fn a_new_client_waits_with_those_that_take_large_replies_only_if_it_names_their_key() {
    let ledger = Ledger::with_gauge(256 << 20, || 200 << 20);
    let mut fixture = Fixture::with_ledger(Settings::default(), ledger);
    let new = Expected::default();
    assert_eq!(cause_of_hold(&mut fixture, new, b"LPOP videos\r\n"), None);
    let NetRole { gate, clients, env, .. } = &mut fixture.role;
    gate.output.count_reply(&fixture.ring, clients.iter_mut().last().unwrap(), 24 << 20, env);
    env.shared.net.pressure.unsent_bytes.store(24 << 20, Relaxed);
    for (expected, request, cause) in [
        (new, "BLMPOP 0 1 videos LEFT\r\n", Some(Cause::LargeReply)),
        (Expected::Small, "EVAL return 1 videos\r\n", Some(Cause::LargeReply)),
        (new, "MULTI\r\nINCR n\r\nLPOP videos\r\nEXEC\r\n", Some(Cause::LargeReply)),
        (new, "LPOP mails\r\n", None),
        (Expected::Small, "EVAL return 0\r\n", None),
    ] {
        assert_eq!(cause_of_hold(&mut fixture, expected, request.as_bytes()), cause, "{request}");
    }
}
