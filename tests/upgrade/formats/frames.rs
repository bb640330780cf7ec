//! A sample of every message that nodes send each other.

use std::fmt::Write;
use std::sync::Arc;

use mayfly::base::attachment::{Attachment, AttachmentId};
use mayfly::base::random::Random;
use mayfly::engine::Engine;
use mayfly::engine::base::reply::{Protocol, Reply};
use mayfly::engine::command::batch::{Batch, Called, Caller, Sender};
use mayfly::engine::command::{lookup, table};
use mayfly::engine::keyspace::Part;
use mayfly::engine::state::quarantine::Request;
use mayfly::level::{CHECKS, LEVELS, Level};
use mayfly::net::frame::{
    AttachmentMessage, Encoded, Finding, Hello, MemberAddress, Ping, Purpose, Refusal, RefusalKind,
    SnapshotBody, SnapshotMessage, UsageBatch, encode_addresses, encode_attachment,
    encode_challenge, encode_direct, encode_finding, encode_hello, encode_message,
    encode_password_challenge, encode_ping, encode_proof, encode_refused, encode_snapshot,
    encode_usage,
};
use mayfly::raft::message::{Body, Message};
use mayfly::raft::types::{
    Configuration, Entry, EntryBody, Index, Member, MemberId, PAYLOAD_ALIGNMENT, Payload, Round,
    Seq, Term,
};
use mayfly::raft::{SnapshotState, Watermark};
use mayfly::snapshot::{Reader, write, write_consensus};
use rkyv::util::AlignedVec;

use super::lines::words;
use super::{RECORDED, differ, engine_at, level, read};

/// Bytes in a line of the file.
const LINE: usize = 48;

const CLUSTER: u128 = 0x0011_2233_4455_6677_8899_aabb_ccdd_eeff;

/// The name and the bytes of each sample, in the order of the file.
#[derive(Default)]
struct Samples(Vec<(String, Vec<u8>)>);

impl Samples {
    fn frame(&mut self, name: &str, encoded: &Encoded) {
        let mut bytes = encoded.head.clone();
        for payload in &encoded.payloads {
            bytes.extend_from_slice(payload.as_slice());
            bytes.resize(bytes.len().next_multiple_of(PAYLOAD_ALIGNMENT), 0);
        }
        self.0.push((name.to_owned(), bytes));
    }

    /// The chunks that follow the head.
    fn snapshot(&mut self, name: &str, engine: &mut Engine, index: u64) {
        let chunks = write(engine, Index(index));
        let bytes = chunks[1..].iter().flat_map(Payload::as_slice).copied();
        self.0.push((name.to_owned(), bytes.collect()));
    }

    fn payload(&mut self, name: &str, payload: &Payload) {
        self.0.push((name.to_owned(), payload.as_slice().to_vec()));
    }
}

fn batch_of(line: &str) -> Batch {
    let words = words(line);
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let mut batch = Batch::default();
    batch.push(lookup(words[0]).unwrap(), 0, &words[1..]);
    batch
}

/// A batch with commands of every mark.
fn marked_batch() -> Batch {
    let id = |name: &str| lookup(name.as_bytes()).unwrap();
    let mut batch = Batch::default();
    batch.push(id("set"), 0, &[b"key", b"value"]);
    batch.push(id("incr"), 15, &[b"number"]);
    batch.push_unnoticed(id("getdel"), 1, &[b"unnoticed"]);
    let (resp2, resp3) = (Protocol::Resp2, Protocol::Resp3);
    batch.push_for(Caller { session: 1 << 40 | 7, protocol: resp2 }, id("watch"), 0, &[b"key"]);
    let pop = Called::by(b"BLPOP", id("blpop"));
    batch.push_for(Caller { session: 8, protocol: resp3 }, pop, 2, &[b"list", b"0"]);
    let sender = Sender { hides_usage: true, user: Some(b"alice") };
    batch.push_of(sender, Called::by(b"EVAL", id("eval")), 0, &[b"return 1", b"0"]);
    let mut queued = batch_of("set a 1");
    queued.append(&batch_of("rpush b 2 3"));
    let caller = Some(Caller { session: 7, protocol: resp3 });
    batch.push_transaction(caller, id("exec"), &queued, 2);
    batch.push_transaction(None, id("exec"), &queued, 2);
    batch.push_unit(id("raft.import"), &[b"UNIT", b"1"], &queued, 2);
    batch
}

fn configuration() -> Configuration {
    let member = |id: u64| Member {
        id: MemberId(id),
        slot: format!("node-{id}.example:6379"),
        boot: u128::from(id) << 70 | 5,
        client_address: format!("127.0.0.{id}:6379"),
        peer_address: format!("127.0.0.{id}:16379"),
        observer: id == 9,
    };
    Configuration {
        voters: vec![MemberId(1), MemberId(2)],
        voters_outgoing: vec![MemberId(1), MemberId(3)],
        learners: vec![MemberId(9)],
        members: [1, 2, 3, 9].map(member).to_vec(),
    }
}

/// Every Raft message.
fn bodies() -> Vec<(&'static str, Body)> {
    let payload = || Payload::new(marked_batch().to_archive());
    let (last_index, last_term) = (Index(300), Term(2));
    let entry = |index, body| Entry { index: Index(index), term: Term(3), at_ms: 5, seed: 6, body };
    let batch =
        EntryBody::Batch { origin: MemberId(2), stream: 1, seq: Seq(9), payload: payload() };
    let entries = vec![
        entry(4, EntryBody::Noop),
        entry(5, batch),
        entry(6, EntryBody::Configuration(Arc::new(configuration()))),
        entry(7, EntryBody::Tick),
    ];
    let (round, term, id) = (Round(8), Term(3), 9);
    vec![
        ("pre-vote request", Body::PreVoteRequest { last_index, last_term }),
        ("pre-vote response", Body::PreVoteResponse { granted: true }),
        ("vote request", Body::VoteRequest { last_index, last_term, transfer: true }),
        ("vote response", Body::VoteResponse { granted: false }),
        (
            "append request, with an entry of each kind",
            Body::AppendRequest {
                prev_index: Index(3),
                prev_term: last_term,
                commit_index: Index(2),
                round,
                entries,
            },
        ),
        ("append accepted", Body::AppendAccepted { match_index: last_index, round }),
        (
            "append rejected",
            Body::AppendRejected {
                prev_index: last_index,
                hint_index: Index(2),
                hint_term: term,
                round,
            },
        ),
        ("forward", Body::Forward { stream: 3, seq: Seq(4), payload: payload() }),
        ("forward expected", Body::ForwardExpected { stream: 3, expected: Seq(4) }),
        ("read index request", Body::ReadIndexRequest { id }),
        ("read index response", Body::ReadIndexResponse { id, index: last_index, at_ms: 77 }),
        ("time-out now", Body::TimeoutNow),
        ("snapshot offer", Body::SnapshotOffer { last_index, last_term }),
        ("snapshot installed", Body::SnapshotInstalled { last_index }),
    ]
}

/// Runs a command as the entry at `index`. `session` is the client to notify if the command leaves
/// per-client state.
fn run(engine: &mut Engine, index: u64, session: Option<u64>, line: &str) {
    let batch = match session {
        None => batch_of(line),
        Some(session) => {
            let words = words(line);
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            let mut batch = Batch::default();
            let caller = Caller { session, protocol: Protocol::Resp3 };
            batch.push_for(caller, lookup(words[0]).unwrap(), 0, &words[1..]);
            batch
        }
    };
    let at_ms = 1_700_000_000_000 + index;
    engine.begin_entry(index, at_ms);
    engine.begin_batch(MemberId(2));
    let (mut reply, mut random) = (Reply::default(), Random::new(index));
    engine.run_next(&mut batch.commands(), &mut reply, at_ms, &mut random);
    assert!(!reply.buffer.starts_with(b"-"), "{line}: {}", reply.buffer.escape_ascii());
}

/// A state with a value of every type, users, scripts, a library, settings, a watching client and a
/// blocked one.
fn engine() -> Engine {
    let mut engine = engine_at(RECORDED, 7);
    let text = read("snapshot.txt");
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    for (index, line) in (1..).zip(lines) {
        run(&mut engine, index, None, line);
    }
    run(&mut engine, 1000, Some(3), "WATCH string list");
    run(&mut engine, 1001, Some(4), "BLPOP nothing 60");
    engine
}

fn samples() -> Samples {
    let mut samples = Samples::default();
    let hello = Hello {
        purpose: Purpose::Consensus,
        commands: table::fingerprint(),
        cluster: CLUSTER,
        slot: "node-1.example:6379".to_owned(),
        boot: 1 << 100 | 3,
        member: 5,
        to: 1,
    };
    for purpose in [Purpose::Consensus, Purpose::Snapshot, Purpose::StandIn] {
        let encoded = encode_hello(&Hello { purpose, ..hello.clone() }, level(RECORDED));
        samples.frame(&format!("hello of a {} link", purpose.name()), &encoded);
    }
    use RefusalKind::*;
    for kind in
        [Version, Commands, Cluster, Itself, Addressee, Unknown, Removed, Slot, Boot, Crossed]
    {
        let refusal = Refusal { kind, reason: "expected 1, came 2".to_owned() };
        samples.frame(&format!("refusal: {kind:?}"), &encode_refused(refusal));
    }
    for (name, body) in bodies() {
        let message = Message { from: MemberId(1), to: MemberId(2), term: Term(3), body };
        samples.frame(name, &encode_message(CLUSTER, message));
    }
    let chunk = Payload::new(batch_of("set a 1").to_archive());
    for (name, body) in [
        ("chunk of a snapshot", SnapshotBody::Chunk { sequence: 3, payload: chunk }),
        ("chunks read", SnapshotBody::Read { chunks: 4 }),
        ("snapshot refused", SnapshotBody::Refused),
    ] {
        let (from, to, last_index) = (MemberId(1), MemberId(2), Index(7));
        let message = SnapshotMessage { from, to, last_index, body };
        samples.frame(name, &encode_snapshot(CLUSTER, message));
    }
    let mark = |origin, stream, seq| Watermark { origin: MemberId(origin), stream, seq: Seq(seq) };
    let state = SnapshotState {
        last_index: Index(2000),
        last_term: Term(3),
        last_at_ms: 1_700_000_002_000,
        configuration: Arc::new(configuration()),
        watermarks: vec![mark(1, 0, 70_000), mark(2, 3, 5)],
    };
    samples.payload("snapshot: consensus", &write_consensus(&state));
    for (number, chunk) in write(&mut engine(), Index(2000)).iter().enumerate() {
        samples.payload(&format!("snapshot: chunk {number} of the state"), chunk);
    }
    let mut engine = engine_at(RECORDED, 7);
    run(&mut engine, 1, None, "RAFT.IMPORT FOLLOW 127.0.0.1 6379 user password");
    samples.payload("snapshot: head while a Redis is followed", &write(&mut engine, Index(1))[0]);
    samples_of_links(&mut samples);
    samples_of_compact_frames(&mut samples);
    samples_of_clients(&mut samples);
    samples_of_safety(&mut samples);
    samples_of_linear_snapshots(&mut samples);
    samples_of_usage(&mut samples);
    samples_of_blocked_users(&mut samples);
    samples_of_flushes(&mut samples);
    samples_of_compression(&mut samples);
    samples.0.extend(super::shards::samples());
    samples.0.push(super::shards::sample_of_a_dispute());
    samples_of_heads(&mut samples);
    samples_of_the_cluster_key(&mut samples);
    samples_of_a_pause(&mut samples);
    samples_of_a_chain(&mut samples);
    samples
}

fn samples_of_links(samples: &mut Samples) {
    samples.frame("ping", &encode_ping(Ping { reaches: vec![2, 3], filling: vec![0; 5] }));
    let address = MemberAddress { member: 5, ip: 0xffff_0a00_0002 };
    samples.frame("addresses", &encode_addresses(vec![address]));
    let finding = Finding { number: 0x0102, digest: 1 << 40 };
    samples.frame("finding", &encode_finding(finding));
    let id = AttachmentId(0x0102 << 64 | 0x0304);
    let bytes = Payload::new(batch_of("set a 1").to_archive());
    for (name, message) in [
        ("piece of an attachment", AttachmentMessage::Piece { id, len: 500, at: 256, bytes }),
        ("attachments held", AttachmentMessage::Held { ids: vec![id], by: vec![1, 3] }),
        ("attachments lacking", AttachmentMessage::Lacking { ids: vec![id] }),
    ] {
        samples.frame(name, &encode_attachment(message));
    }
    let mut long = AlignedVec::new();
    long.extend_from_slice(b"a long argument");
    let long = Attachment { id, buffer: long.into() };
    let mut batch = Batch::default();
    batch.offer(vec![long.clone()]);
    batch.push(lookup(b"set").unwrap(), 0, &[b"key", &long.buffer, b"NX"]);
    samples.payload("batch with an attachment", &Payload::new(batch.to_archive()));
    let announcement = |index, stream, number| {
        let (origin, payload) = (MemberId::NONE, Payload::empty());
        let body = EntryBody::Batch { origin, stream, seq: Seq(number), payload };
        Entry { index: Index(index), term: Term(3), at_ms: 5, seed: 6, body }
    };
    let body = Body::AppendRequest {
        prev_index: Index(3),
        prev_term: Term(2),
        commit_index: Index(2),
        round: Round(8),
        entries: vec![announcement(4, LEVELS, 8), announcement(5, CHECKS, 0x0102)],
    };
    let message = Message { from: MemberId(1), to: MemberId(2), term: Term(3), body };
    let name = "append request, with the entry that raises the level and one that checks";
    samples.frame(name, &encode_message(CLUSTER, message));
}

fn samples_of_clients(samples: &mut Samples) {
    let mut locking = engine_at(RECORDED, 7);
    run(&mut locking, 1, Some(3), "LOCK lock ann 60000 ONCLOSE");
    samples.snapshot("snapshot: locks", &mut locking, 1);
    let mut digests = Vec::new();
    for number in [0x0100, 0x0201, 0x0301, 0x0404] {
        digests.extend(engine().digest_of_part(Part::of_number(number)).to_be_bytes());
    }
    samples.0.push(("digests of parts".to_owned(), digests));
    let mut engine = engine_at(RECORDED, 7);
    for (index, session, line) in [
        (1, Some(3), "BLMPOP 0 1 list RIGHT COUNT 2"),
        (2, Some(4), "BZPOPMIN scores 0"),
        (3, Some(5), "BLPOP list 0"),
        (4, None, "RPUSH list a b"),
        (5, None, "RPUSH list c"),
        (6, None, "ZADD scores 1.5 d"),
        (7, None, "RAFT.RETURN MEMBER 2 4"),
    ] {
        run(&mut engine, index, session, line);
    }
    samples.snapshot("snapshot: elements that may have to return", &mut engine, 7);
}

/// Each level's settings are in its snapshot header.
fn samples_of_heads(samples: &mut Samples) {
    for level in RECORDED..=Level::HIGHEST.number() {
        let mut empty = engine_at(level, 7);
        run(&mut empty, 1, None, "DEL nothing");
        samples.payload(&format!("level {level}: snapshot: head"), &write(&mut empty, Index(1))[0]);
    }
}

fn samples_of_compact_frames(samples: &mut Samples) {
    let payload = Payload::new(batch_of("set a 1").to_archive());
    let (stream, seq, term, round) = (1, Seq(300), Term(3), Round(8));
    let entry = |index, body| Entry { index: Index(index), term, at_ms: 1 << 40, seed: 6, body };
    let batch = EntryBody::Batch { origin: MemberId(2), stream, seq, payload: payload.clone() };
    let entries = vec![entry(201, batch), entry(202, EntryBody::Tick)];
    let (prev_index, commit_index) = (Index(200), Index(199));
    for (name, body) in [
        (
            "append",
            Body::AppendRequest { prev_index, prev_term: term, commit_index, round, entries },
        ),
        ("accepted", Body::AppendAccepted { match_index: Index(202), round }),
        ("forward", Body::Forward { stream, seq, payload }),
    ] {
        let message = Message { from: MemberId(1), to: MemberId(2), term, body };
        samples.frame(&format!("compact {name}"), &encode_direct(CLUSTER, message));
    }
}

fn samples_of_usage(samples: &mut Samples) {
    let mut engine = engine_at(RECORDED, 7);
    let mut settings = engine.settings().clone();
    settings.set_all([("maxmemory-policy", "allkeys-lfu")].into_iter()).unwrap();
    engine.set_settings(settings);
    run(&mut engine, 1, None, "SET key value");
    engine.keyspace.set_local_reads(true);
    run(&mut engine, 1, None, "GET key");
    let batch = UsageBatch::new(engine.keyspace.usage_reports());
    samples.frame("usage report", &encode_usage(batch));
    samples.snapshot("snapshot: a key with usage bits, and the usage clock", &mut engine, 1);
}

fn samples_of_blocked_users(samples: &mut Samples) {
    let (mut engine, mut batch) = (engine_at(RECORDED, 7), Batch::default());
    run(&mut engine, 1, None, "ACL SETUSER alice +@all ~* db=2");
    let caller = Caller { session: 8, protocol: Protocol::Resp3 };
    batch.push_blocking((caller, b"alice"), lookup(b"blpop").unwrap().into(), 2, &[b"list", b"0"]);
    let payload = Payload::new(batch.to_archive());
    samples.payload("a blocking command with its user", &payload);
    engine.run_next(&mut batch.commands(), &mut Reply::default(), 1, &mut Random::new(1));
    samples.snapshot("snapshot: blocked users", &mut engine, 1);
}

fn samples_of_safety(samples: &mut Samples) {
    let (mut crashed, batch) = (engine_at(RECORDED, 7), batch_of("set a 1"));
    run(&mut crashed, 1, None, "DEL nothing");
    let mut commands = batch.commands();
    crashed.quarantine.add(Request::of(&commands.next().unwrap(), &commands));
    run(&mut crashed, 2, None, "RAFT.SETTING MEMORY 1073741824 1");
    crashed.write_panics = 3;
    samples.snapshot("snapshot: quarantine, memory reports and panics", &mut crashed, 2);
    crashed.quarantine.pauses_writes = false;
    run(&mut crashed, 3, None, "SWAPDB 0 1");
    run(&mut crashed, 4, None, "HOTKEYS START METRICS 1 NET DURATION 9 SLOTS 2 7 8");
    samples.snapshot("snapshot: swapped databases and a HOTKEYS session", &mut crashed, 4);
}

fn samples_of_linear_snapshots(samples: &mut Samples) {
    let mut engine = engine_at(RECORDED, 7);
    for (index, name) in [(1, "first"), (2, "second")] {
        run(
            &mut engine,
            index,
            None,
            &format!("XADD s IDMP a-long-name-of-a-producer {name} * f v"),
        );
    }
    samples.snapshot("snapshot: a producer", &mut engine, 2);
    run(&mut engine, 3, None, &format!("RPUSH {} a {}", "k".repeat(300_000), "e".repeat(300_000)));
    let chunks = write(&mut engine, Index(3));
    let checksums = chunks[1..].iter().flat_map(|it| crc32fast::hash(it.as_slice()).to_be_bytes());
    let name = "snapshot: checksums of the chunks of a long key and a long element";
    samples.0.push((name.to_owned(), checksums.collect()));
}

fn samples_of_flushes(samples: &mut Samples) {
    let (mut engine, mut batch) = (engine_at(RECORDED, 7), Batch::default());
    run(&mut engine, 1, None, "MSET a 1 b 2");
    run(&mut engine, 2, None, "EXPIRE a 100");
    let sender = Sender { hides_usage: false, user: Some(b"alice") };
    batch.push_of(sender, lookup(b"flushall").unwrap(), 0, &[]);
    let now_ms = engine.keyspace.clock_ms();
    engine.run_next(&mut batch.commands(), &mut Reply::default(), now_ms, &mut Random::new(1));
    samples.snapshot("snapshot: flushes", &mut engine, 2);
}

fn samples_of_compression(samples: &mut Samples) {
    let (mut engine, mut batch) = (engine_at(RECORDED, 7), Batch::default());
    run(&mut engine, 1, None, "SET k abc");
    for command in support::frames::commands([(&b"k"[..], &b"abc"[..])]) {
        let arguments = Vec::from_iter(command[1..].iter().map(Vec::as_slice));
        batch.push(lookup(b"raft.compress").unwrap(), 0, &arguments);
    }
    let (now_ms, mut commands) = (engine.keyspace.clock_ms(), batch.commands());
    for _ in 0..2 {
        engine.run_next(&mut commands, &mut Reply::default(), now_ms, &mut Random::new(1));
    }
    samples.snapshot("snapshot: dictionaries and a compressed string", &mut engine, 1);
}

fn samples_of_the_cluster_key(samples: &mut Samples) {
    let bytes = std::array::from_fn(|at| at as u8);
    samples.frame("level 9: challenge", &encode_challenge(bytes));
    samples.frame("level 9: proof", &encode_proof(Some(bytes)));
    samples.frame("level 9: proof without a key", &encode_proof(None));
    samples.frame("level 9: password challenge", &encode_password_challenge(bytes));
}

fn samples_of_a_chain(samples: &mut Samples) {
    let (mut batch, caller) = (Batch::default(), Caller { session: 8, protocol: Protocol::Resp2 });
    batch.push_for(caller, lookup(b"blpop").unwrap(), 0, &[b"list", b"0"]);
    batch.push_chained(|batch| batch.append(&batch_of("incr n")));
    samples.payload("level 9: a chained command", &Payload::new(batch.to_archive()));
}

fn samples_of_a_pause(samples: &mut Samples) {
    let mut engine = engine_at(9, 7);
    run(&mut engine, 1, None, "RAFT.PAUSE ALL 1000");
    samples.payload("level 9: snapshot: a pause", &write(&mut engine, Index(1))[1]);
}

fn text(samples: &Samples) -> String {
    let mut text = String::new();
    for (name, bytes) in &samples.0 {
        writeln!(text, "== {name}").unwrap();
        for line in bytes.chunks(LINE) {
            line.iter().for_each(|byte| write!(text, "{byte:02x}").unwrap());
            text.push('\n');
        }
    }
    text
}

#[test]
fn nodes_send_what_released_nodes_read() {
    let made = text(&samples());
    let sections = |text: &str| -> Vec<String> {
        let (_, sections) = text.split_once("== ").unwrap_or_default();
        sections.split("\n== ").map(|section| section.trim_end().to_owned()).collect()
    };
    let (released, now) = (sections(&read("frames.txt")), sections(&made));
    let name = |section: &String| section.lines().next().unwrap_or_default().to_owned();
    let changed: Vec<String> =
        released.iter().filter(|section| !now.contains(section)).map(name).collect();
    if !changed.is_empty() || released.len() != now.len() {
        let what = format!("The bytes between nodes have changed: {}", changed.join("; "));
        differ(&what, "frames.txt", &made);
    }
}

/// Loads the snapshot from the file, and compares it with the state that it was taken from.
#[test]
fn the_snapshot_of_a_released_node_is_read() {
    let (mut reader, released) = (Reader::default(), read("frames.txt"));
    let chunks = released.split("== ").filter(|section| section.contains("of the state\n"));
    for section in chunks {
        let (_, digits) = section.split_once('\n').unwrap();
        let digits: Vec<u8> = digits.bytes().filter(u8::is_ascii_hexdigit).collect();
        let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16);
        let mut bytes = rkyv::util::AlignedVec::<16>::new();
        digits.chunks(2).for_each(|pair| bytes.push(byte(pair).unwrap()));
        reader.read(&bytes).unwrap();
    }
    let loaded = reader.finish().unwrap();
    assert_eq!(loaded.engine.digest(), engine().digest());
}
