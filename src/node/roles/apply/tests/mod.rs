use std::sync::atomic::Ordering;

use super::pace::Pace;
use crate::config::Settings;
use crate::engine::Engine;
use crate::engine::base::pools::Pools;
use crate::engine::base::reply::Protocol;
use crate::engine::command::batch::Batch;
use crate::engine::command::{CommandId, lookup};
use crate::engine::state::acl::Acl;
use crate::engine::state::pubsub::{Change, Subscriber, Topic};
use crate::level::Level;
use crate::net::ring::{Connection, Ring};
use crate::node::memory::Ledger;
use crate::node::shared::mail::{
    ApplyRequest, ClientChange, ClusterChange, ClusterNews, Completion, Exchange, ForPeers,
    MakingNews, MakingOrder, Observation, Pending, Proposal, Push, SnapshotNews, SnapshotOrder,
    SnapshotProgress, Source, Step, Wants,
};
use crate::numbers::{Index, Ticket};
use crate::raft::types::{Entry, Payload};
use crate::raft::{GiveUpReason, GivenUp};
use crate::snapshot::{self, Reader};

use super::*;
use crate::node::shared::identity::Identity;

mod automatic_snapshots;
mod blocked_clients;
mod flushed_data;

struct Bench {
    role: ApplyRole,
    apply: flume::Sender<ToApply>,
    to_raft: flume::Receiver<ToRaft>,
    to_net: flume::Receiver<ToNet>,
    connection: Connection,
}

fn id(name: &str) -> CommandId {
    lookup(name.as_bytes()).unwrap()
}

impl Bench {
    fn new() -> Self {
        // Under this pressure, the replication pool has 36 MB.
        Self::with_ledger(Ledger::with_gauge(3 << 30, || Pools::of(3 << 30).load_below()))
    }

    fn with_ledger(ledger: Arc<Ledger>) -> Self {
        let (apply, inbox) = flume::unbounded();
        let (raft, to_raft) = flume::unbounded();
        let (net, to_net) = flume::unbounded();
        let text = |text: &str| text.to_owned();
        let mut shared = Shared::new(Identity {
            slot: text("a"),
            client_address: text("a:1"),
            peer_address: text("a:2"),
            layout: text("folded"),
            ..Identity::for_test()
        });
        shared.ledger = ledger;
        let nets = vec![Mailbox::new(net, None)];
        let settings = Arc::new(SharedSettings::new(Settings::default(), None));
        let raft = Mailbox::new(raft, None);
        let role = ApplyRole::new(inbox, nets, raft, Arc::new(shared), settings);
        let connection = Ring::new(8).unwrap().connect("127.0.0.1:1".parse().unwrap());
        Self { role, apply, to_raft, to_net, connection }
    }

    fn send(&mut self, message: impl Into<ToApply>) {
        self.apply.send(message.into()).unwrap();
        while self.role.turn() {}
    }

    /// Sends a pass of one command.
    fn wait(&mut self, ticket: u64, wants: Wants, source: Source, reads: Batch) {
        let step = Step {
            connection: self.connection,
            protocol: Protocol::Resp2,
            source,
            count: 1,
            tracks: false,
            may_stay: false,
        };
        let ticket = Ticket(ticket);
        let steps = vec![step];
        let pending = Pending { ticket, wants, steps, reads, ..Pending::default() };
        self.send(ToApply::Pending(Box::new(pending)));
    }

    fn replies(&self) -> Vec<String> {
        let text = |message| match message {
            ToNet::Replies(replies) => String::from_utf8(replies.bytes).unwrap(),
            ToNet::Aborted(_, reason) => format!("{reason:?}"),
            _ => panic!("not a reply"),
        };
        self.for_clients().map(text).collect()
    }

    /// The messages to the net role, without the notices that follow every snapshot.
    fn for_clients(&self) -> impl Iterator<Item = ToNet> {
        let is_notice = |it: &ToNet| {
            matches!(
                it,
                ToNet::Proposal(Proposal::ReportSubscriptions)
                    | ToNet::Exchange(Exchange::NodeMessagesMissed)
            )
        };
        self.to_net.try_iter().filter(move |message| !is_notice(message))
    }

    fn read(&mut self, transfer: u64, chunks: &[Payload]) {
        self.send(SnapshotOrder::Begin { transfer });
        for payload in chunks {
            self.send(SnapshotOrder::Read { transfer, payload: payload.clone() });
        }
    }
}

/// The snapshot of another node after entry 9, in which `key` is `theirs`.
fn chunks() -> Vec<Payload> {
    let mut engine = Engine::new(5);
    engine.begin_entry(9, 1_000);
    engine.keyspace.insert(0, b"key", crate::engine::types::value::Value::string(b"theirs"));
    snapshot::write(&mut engine, Index(9))
}

fn get_key() -> Batch {
    let mut reads = Batch::default();
    reads.push(id("get"), 0, &[b"key"]);
    reads
}

#[test]
fn queued_passes_are_answered_after_a_snapshot_is_installed() {
    let mut bench = Bench::new();
    bench.wait(1, Wants::Commit, Source::Entry, Batch::default());
    bench.wait(2, Wants::ReadIndex, Source::Reads, get_key());
    let ready = ReadReady { stream: 0, ticket: Ticket(2), index: Index(8), at_ms: 0 };
    bench.send(ToApply::Run(Box::new(Run { reads: vec![ready], ..Run::default() })));
    bench.read(1, &chunks());
    let last = bench.to_raft.try_iter().last();
    let complete = SnapshotProgress::Complete { last_index: Index(9) };
    let Some(ToRaft::Snapshot(news)) = last else { panic!("no news of the snapshot") };
    assert!(matches!(news, SnapshotNews::Read { transfer: 1, result: Ok(r) } if r == complete));
    assert_eq!(bench.replies(), [""; 0], "nothing is decided yet");
    bench.send(SnapshotOrder::Install { transfer: 1, level: Level::LOWEST });
    let reason = GiveUpReason::OutcomeUnknown;
    let given_up = GivenUp { stream: 0, ticket: Ticket(1), reason };
    bench.send(ToApply::Run(Box::new(Run { given_up: vec![given_up], ..Run::default() })));
    assert_eq!(bench.replies(), ["OutcomeUnknown", "$6\r\ntheirs\r\n"]);
    assert_eq!(bench.role.shared.apply.applied_index.load(Ordering::Acquire), 9);
}

#[test]
fn a_read_never_sees_a_later_write_of_its_client() {
    for is_in_snapshot in [true, false] {
        let mut bench = Bench::new();
        bench.wait(1, Wants::ReadIndex, Source::Reads, get_key());
        bench.wait(2, Wants::Commit, Source::Entry, Batch::default());
        let ready = ReadReady { stream: 0, ticket: Ticket(1), index: Index(1), at_ms: 0 };
        bench.send(ToApply::Run(Box::new(Run { reads: vec![ready], ..Run::default() })));
        let ToApply::Run(mut run) = write(1, "set", &[b"key", b"later"]) else { unreachable!() };
        if is_in_snapshot {
            run.committed.clear();
            bench.read(1, &chunks());
            bench.send(SnapshotOrder::Install { transfer: 1, level: Level::LOWEST });
        }
        let reason = GiveUpReason::OutcomeUnknown;
        run.given_up.push(GivenUp { stream: 0, ticket: Ticket(2), reason });
        bench.send(ToApply::Run(run));
        assert_eq!(bench.replies(), ["OutcomeUnknown"; 2], "in a snapshot: {is_in_snapshot}");
    }
}

#[test]
fn a_late_read_index_does_not_revive_an_overtaken_read() {
    let mut bench = Bench::new();
    bench.wait(1, Wants::Commit, Source::Entry, Batch::default());
    bench.wait(2, Wants::ReadIndex, Source::Reads, get_key());
    bench.wait(3, Wants::Commit, Source::Entry, Batch::default());
    bench.read(1, &chunks());
    bench.send(SnapshotOrder::Install { transfer: 1, level: Level::LOWEST });
    let reason = GiveUpReason::OutcomeUnknown;
    let given_up = [1, 3].map(|it| GivenUp { stream: 0, ticket: Ticket(it), reason }).into();
    let reads = vec![ReadReady { stream: 0, ticket: Ticket(2), index: Index(8), at_ms: 0 }];
    bench.send(ToApply::Run(Box::new(Run { given_up, reads, ..Run::default() })));
    assert_eq!(bench.replies(), ["OutcomeUnknown"; 3]);
}

#[test]
fn slow_commands_are_reported_before_their_replies() {
    let mut bench = Bench::new();
    let mut settings = crate::config::Settings::default();
    settings.set("slowlog-log-slower-than", "0").unwrap();
    bench.role.shared.observed.set(&settings.tunables());
    bench.wait(1, Wants::Turn, Source::Reads, get_key());
    let messages: Vec<ToNet> = bench.to_net.try_iter().collect();
    let [ToNet::Observation(Observation::Notable(notable)), ToNet::Replies(_)] = &messages[..]
    else {
        panic!("not a command and its reply")
    };
    assert_eq!(notable.len(), 1);
    assert_eq!(notable[0].0, bench.connection);
    assert_eq!(notable[0].1.words, [b"get".to_vec(), b"key".to_vec()]);
    // Commands of other members' clients are not recorded.
    bench.send(writes(1, 1, b"theirs"));
    assert!(bench.to_net.try_iter().next().is_none());
}

#[test]
fn reads_that_wait_for_entries_lost_with_the_quorum_run_in_the_recovered_cluster() {
    let mut bench = Bench::new();
    bench.send(writes(1, 1, b"kept"));
    let mut reads = Batch::default();
    reads.push(id("get"), 0, &[b"key:0"]);
    bench.wait(1, Wants::ReadIndex, Source::Reads, reads);
    let ready = ReadReady { stream: 0, ticket: Ticket(1), index: Index(9), at_ms: 0 };
    bench.send(ToApply::Run(Box::new(Run { reads: vec![ready], ..Run::default() })));
    bench.send(ClusterNews::Recovered { index: Index(2) });
    assert_eq!(bench.replies(), [""; 0], "the recovered cluster has not started");
    bench.send(tick(2));
    assert_eq!(bench.replies(), ["$4\r\nkept\r\n"]);
}

#[test]
fn a_failed_snapshot_transfer_has_no_effect() {
    let mut bench = Bench::new();
    let chunks = chunks();
    bench.read(1, &chunks[..2]);
    bench.send(SnapshotOrder::Drop);
    bench.send(SnapshotOrder::Read { transfer: 1, payload: chunks[2].clone() });
    assert_eq!(bench.to_raft.try_iter().count(), 2, "the late chunk is ignored");
    bench.read(2, &chunks[1..]);
    let first = bench.to_raft.try_iter().next();
    assert!(matches!(
        first,
        Some(ToRaft::Snapshot(SnapshotNews::Read { transfer: 2, result: Err(_) }))
    ));
    bench.read(3, &chunks);
    bench.send(SnapshotOrder::Install { transfer: 3, level: Level::LOWEST });
    bench.wait(1, Wants::Turn, Source::Reads, get_key());
    assert_eq!(bench.replies(), ["$6\r\ntheirs\r\n"]);
}

fn order(number: u64, order: MakingOrder) -> ToApply {
    ToApply::Snapshot(SnapshotOrder::Make { number, order })
}

fn tick(index: u64) -> ToApply {
    let term = crate::numbers::Term(1);
    let body = EntryBody::Tick;
    let entry = Entry { index: Index(index), term, at_ms: 1_000, seed: 0, body };
    committed(entry)
}

fn committed(entry: Entry) -> ToApply {
    let committed = vec![Committed { entry, ticket: None }];
    ToApply::Run(Box::new(Run { committed, ..Run::default() }))
}

/// An entry of another node that sets `count` keys to `value`.
fn writes(index: u64, count: usize, value: &[u8]) -> ToApply {
    let mut batch = Batch::default();
    for number in 0..count {
        batch.push(id("set"), 0, &[format!("key:{number}").as_bytes(), value]);
    }
    theirs(index, &batch)
}

#[test]
fn the_script_evaluator_setting_reaches_the_engine() {
    let mut bench = Bench::new();
    for (value, is_enabled) in [("no", false), ("yes", true)] {
        bench.role.settings.shared().set_all(&[("script-evaluator", value)]).unwrap();
        bench.role.turn();
        assert_eq!(bench.role.machine.engine.runtime.limits.uses_evaluator, is_enabled);
    }
}

/// An entry of another node.
fn theirs(index: u64, batch: &Batch) -> ToApply {
    let term = crate::numbers::Term(1);
    let body = EntryBody::Batch {
        origin: crate::numbers::MemberId(9),
        stream: 0,
        seq: crate::numbers::Seq(index),
        payload: Payload::new(batch.to_archive()),
    };
    committed(Entry { index: Index(index), term, at_ms: 1_000, seed: 0, body })
}

impl Bench {
    /// Runs the role, including background work, until there is nothing left to do.
    fn settle(&mut self) {
        loop {
            // Forgets the load, so that a slow machine does not count as loaded.
            self.role.background.pace = Pace::new();
            if !self.role.turn() && !self.role.use_idle_time() {
                break;
            }
        }
    }

    fn news(&self) -> Vec<(u64, MakingNews)> {
        let news = |message| match message {
            ToRaft::Snapshot(SnapshotNews::Making { number, news }) => (number, news),
            _ => panic!("other news"),
        };
        self.to_raft.try_iter().map(news).collect()
    }
}

#[test]
fn a_deleted_collection_is_freed_without_further_entries() {
    let (mut bench, mut batch) = (Bench::new(), Batch::default());
    (0..200).for_each(|_| batch.push(id("rpush"), 0, &[&b"list"[..]; 1000]));
    bench.send(theirs(1, &batch));
    bench.settle();
    let mut batch = Batch::default();
    batch.push(id("unlink"), 0, &[b"list"]);
    bench.send(theirs(2, &batch));
    let state = |Bench { role, .. }: &Bench| {
        let is_freeing = role.shared.apply.is_freeing.load(Ordering::Relaxed);
        (role.machine.engine.keyspace.condemned_len() > 0, is_freeing)
    };
    assert_eq!(state(&bench), (true, true), "all at once would be a pause");
    bench.settle();
    assert_eq!(state(&bench), (false, false));
}

#[test]
fn flushed_data_is_freed_without_further_entries() {
    let mut bench = Bench::new();
    bench.send(writes(1, 50_000, b"v"));
    let mut batch = Batch::default();
    batch.push(id("flushall"), 0, &[]);
    bench.send(theirs(2, &batch));
    let flushed = Arc::clone(&bench.role.shared.ledger.flushed);
    flushed.release_all();
    assert!((0..10).all(|_| flushed.free_some()), "all at once would be a pause");
    bench.settle();
    assert!(!flushed.free_some());
}

#[test]
fn a_snapshot_is_written_up_to_its_grant_while_entries_are_applied() {
    let mut bench = Bench::new();
    bench.send(writes(1, 5_000, &[b'v'; 200]));
    let digest = bench.role.machine.engine.digest();
    bench.send(order(7, MakingOrder::Begin { given_up: 0 }));
    bench.settle();
    assert_eq!(bench.news(), [(7, MakingNews::Begun { last_index: Index(1) })]);
    let granted = 600_000;
    bench.send(order(6, MakingOrder::Grant { bytes: 1 << 30 }));
    bench.send(order(7, MakingOrder::Grant { bytes: granted }));
    bench.settle();
    bench.send(writes(2, 5_000, b"later"));
    let mut chunks = Vec::new();
    for (number, news) in bench.news() {
        let MakingNews::Made { chunks: made, estimated_bytes, is_complete: false } = news else {
            panic!("not complete yet");
        };
        assert_eq!(number, 7);
        assert!((1_000_000..1_500_000).contains(&estimated_bytes), "{estimated_bytes}");
        chunks.extend(made);
    }
    let made: usize = chunks.iter().map(Payload::len).sum();
    assert!(made >= granted as usize && made < granted as usize + (400 << 10), "{made}");
    bench.send(order(7, MakingOrder::Grant { bytes: u64::MAX }));
    bench.send(order(6, MakingOrder::End));
    bench.settle();
    let mut is_whole = false;
    for (_, news) in bench.news() {
        let MakingNews::Made { chunks: made, is_complete, .. } = news else { panic!("no chunks") };
        chunks.extend(made);
        is_whole = is_complete;
    }
    assert!(is_whole && bench.role.background.snapshot.is_none());
    let mut reader = Reader::default();
    for chunk in &chunks {
        reader.read(chunk.as_slice()).unwrap();
    }
    let loaded = reader.finish().unwrap();
    assert_eq!((loaded.applied_index, loaded.engine.digest()), (Index(1), digest));
    assert_ne!(bench.role.machine.engine.digest(), digest);
}

#[test]
fn a_cancelled_snapshot_is_dropped() {
    let mut bench = Bench::new();
    bench.send(writes(1, 5_000, &[b'v'; 200]));
    bench.send(order(1, MakingOrder::Begin { given_up: 0 }));
    bench.send(order(1, MakingOrder::Grant { bytes: 300_000 }));
    bench.settle();
    bench.send(writes(2, 5_000, b"later"));
    assert!(bench.role.machine.engine.keyspace.displaced_bytes() > 0);
    bench.send(order(1, MakingOrder::End));
    assert_eq!(bench.role.machine.engine.keyspace.displaced_bytes(), 0);
    bench.news();
    bench.send(order(1, MakingOrder::Grant { bytes: u64::MAX }));
    bench.settle();
    assert_eq!(bench.news(), []);
    // A new snapshot replaces the one in progress.
    bench.send(order(2, MakingOrder::Begin { given_up: 0 }));
    bench.send(tick(3));
    bench.send(order(3, MakingOrder::Begin { given_up: 0 }));
    let begun = |last_index| MakingNews::Begun { last_index: Index(last_index) };
    assert_eq!(bench.news(), [(2, begun(2)), (3, begun(3))]);
}

#[test]
fn a_snapshot_over_its_copy_on_write_limit_is_aborted() {
    let mut bench = Bench::new();
    let keys = 40_000;
    bench.send(writes(1, keys, &[b'v'; 1_000]));
    bench.send(order(1, MakingOrder::Begin { given_up: 0 }));
    bench.send(order(1, MakingOrder::Grant { bytes: 100_000 }));
    bench.settle();
    bench.news();
    // 26 MB are copied, which is within the limit.
    bench.send(writes(2, keys * 6 / 10, b"later"));
    assert_eq!(bench.news(), []);
    assert!(bench.role.machine.engine.keyspace.displaced_bytes() > 20_000_000);
    bench.send(writes(3, keys, b"later"));
    assert_eq!(bench.news(), [(1, MakingNews::GivenUp)]);
    assert_eq!(bench.role.machine.engine.keyspace.displaced_bytes(), 0);
    bench.settle();
    assert_eq!(bench.news(), []);
}

#[test]
fn user_changes_are_sent_once_per_run() {
    let mut bench = Bench::new();
    let mut run = Run::default();
    for index in 1..=300_u64 {
        let name = format!("u{index}");
        let ToApply::Run(one) = write(index, "acl", &[b"setuser", name.as_bytes(), b"on"]) else {
            panic!("not a run")
        };
        run.committed.extend(one.committed);
    }
    bench.send(ToApply::Run(Box::new(run)));
    let reported = |message| match message {
        ToNet::Cluster(ClusterChange::Users(acl)) => Acl::users(&acl).count(),
        _ => panic!("not users"),
    };
    let reported: Vec<usize> = bench.to_net.try_iter().map(reported).collect();
    assert_eq!(reported, [301]);
}

fn write(index: u64, command: &str, words: &[&[u8]]) -> ToApply {
    let mut batch = Batch::default();
    batch.push(id(command), 0, words);
    theirs(index, &batch)
}

#[test]
fn discarded_keys_are_never_read() {
    let mut bench = Bench::new();
    let read = |bench: &mut Bench, ticket| {
        let mut reads = Batch::default();
        reads.push(id("exists"), 0, &[b"key"]);
        bench.wait(ticket, Wants::Turn, Source::Reads, reads);
        bench.replies()
    };
    bench.send(write(1, "set", &[b"key", b"old"]));
    bench.send(SnapshotOrder::DiscardState);
    assert_eq!(bench.role.machine.engine.keyspace.len(0), 0);
    assert_eq!(read(&mut bench, 1), ["OutcomeUnknown"]);
    bench.read(1, &chunks());
    bench.send(SnapshotOrder::Install { transfer: 1, level: Level::LOWEST });
    assert_eq!(read(&mut bench, 2), [":1\r\n"]);
}

#[test]
fn installing_a_snapshot_cancels_the_one_being_written() {
    let mut bench = Bench::new();
    bench.send(tick(1));
    bench.send(order(1, MakingOrder::Begin { given_up: 0 }));
    bench.send(order(1, MakingOrder::Grant { bytes: u64::MAX }));
    bench.read(1, &chunks());
    bench.to_raft.drain();
    bench.send(SnapshotOrder::Install { transfer: 1, level: Level::LOWEST });
    bench.settle();
    assert_eq!(bench.news(), []);
}

impl Bench {
    fn ask_digest(&mut self) {
        let client = ClientHandle { stream: 0, connection: self.connection };
        let protocol = Protocol::Resp2;
        self.apply.send(ApplyRequest::Digest { client, protocol }.into()).unwrap();
    }

    fn answer(&self) -> Option<String> {
        match self.to_net.try_recv() {
            Ok(ToNet::Completion(Completion::Answer { reply, .. })) => {
                Some(String::from_utf8(reply).unwrap())
            }
            _ => None,
        }
    }

    fn expected_digest(&self) -> Option<String> {
        let (index, digest) =
            (self.role.machine.applied_index(), self.role.machine.engine.digest());
        Some(format!("*2\r\n:{index}\r\n$32\r\n{digest:032x}\r\n"))
    }
}

#[test]
fn a_digest_covers_the_state_at_its_start() {
    let mut bench = Bench::new();
    bench.send(writes(1, 5_000, &[b'v'; 200]));
    let expected = bench.expected_digest();
    bench.ask_digest();
    assert!(bench.role.turn());
    assert!(bench.answer().is_none(), "it takes some pieces");
    bench.apply.send(writes(2, 4_000, b"later")).unwrap();
    bench.ask_digest();
    bench.settle();
    assert_eq!(bench.answer(), expected);
    assert_eq!(bench.answer(), bench.expected_digest());
}

#[test]
fn a_digest_waits_for_the_snapshot_and_is_aborted_when_it_copies_too_much() {
    let mut bench = Bench::new();
    let keys = 40_000;
    bench.send(writes(1, keys, &[b'v'; 1_000]));
    bench.ask_digest();
    assert!(bench.role.turn());
    bench.send(order(1, MakingOrder::Begin { given_up: 0 }));
    bench.settle();
    assert!(bench.answer().is_none(), "the snapshot is not made yet");
    bench.send(order(1, MakingOrder::End));
    bench.settle();
    assert_eq!(bench.answer(), bench.expected_digest());
    bench.ask_digest();
    assert!(bench.role.turn());
    bench.apply.send(writes(2, keys, b"later")).unwrap();
    bench.settle();
    let refusal = "-ERR digest aborted: the data is changing too fast; retry with fewer writes\r\n";
    assert_eq!(bench.answer().as_deref(), Some(refusal));
    assert_eq!(bench.role.machine.engine.keyspace.displaced_bytes(), 0);
}

/// Two clients of the net role subscribe to a channel each.
fn with_subscribers() -> Bench {
    let mut bench = Bench::new();
    let change = |connection, name: &[u8]| Change {
        subscriber: Subscriber { stream: 0, connection },
        topic: Topic::Channel,
        name: name.to_vec(),
        subscribes: true,
    };
    bench.send(ClientChange::Subscriptions(vec![change(1, b"a"), change(2, b"b")]));
    bench
}

/// An entry that publishes `payload` to a channel. With a `ticket`, it is this node's own.
fn publishes(index: u64, channel: &[u8], payload: &[u8], ticket: Option<u64>) -> ToApply {
    let mut batch = Batch::default();
    batch.push(id("publish"), 0, &[channel, payload]);
    let body = EntryBody::Batch {
        origin: crate::numbers::MemberId(9),
        stream: 0,
        seq: crate::numbers::Seq(index),
        payload: Payload::new(batch.to_archive()),
    };
    let term = crate::numbers::Term(1);
    let entry = Entry { index: Index(index), term, at_ms: 1_000, seed: 0, body };
    let committed = Committed { entry, ticket: ticket.map(Ticket) };
    ToApply::Run(Box::new(Run { committed: vec![committed], ..Run::default() }))
}

#[test]
fn a_message_travels_with_the_reply_to_its_publisher() {
    let mut bench = with_subscribers();
    bench.wait(1, Wants::Commit, Source::Entry, Batch::default());
    bench.send(publishes(1, b"a", b"own", Some(1)));
    bench.send(publishes(2, b"none", b"x", None));
    bench.send(publishes(3, b"b", b"of another node", None));
    let payloads = |it: &crate::engine::state::pubsub::Published| {
        let texts =
            it.messages().map(|it| format!("{} {:?}", it.payload.escape_ascii(), it.receivers));
        texts.collect::<String>()
    };
    let shown = bench.to_net.try_iter().map(|message| match message {
        ToNet::Push(Push::Published(it)) => payloads(&it.content),
        ToNet::Replies(it) => {
            String::from_utf8(it.bytes).unwrap() + &payloads(&it.published.unwrap().content)
        }
        _ => panic!("neither message nor reply"),
    });
    let expected = [":1\r\nown [1]", "of another node [2]"];
    assert_eq!(shown.collect::<Vec<_>>(), expected);
}

#[test]
fn entries_wait_for_a_net_role_that_falls_behind_with_its_messages() {
    let mut bench = with_subscribers();
    let payload = vec![b'x'; crate::base::limits::PUBLISHED_BYTES_MAX / 4];
    let lost = |bench: &Bench| {
        let messages: Vec<_> = bench.for_clients().collect();
        let is_lost = |message: &ToNet| match message {
            ToNet::Push(Push::Published(it)) => it.content.is_lost,
            _ => panic!("not a message"),
        };
        messages.iter().map(is_lost).collect::<Vec<_>>()
    };
    for index in 1..=5 {
        bench.send(publishes(index, b"a", &payload, None));
    }
    for index in 1..=5 {
        assert_eq!((bench.role.machine.applied_index(), lost(&bench)), (Index(index), vec![false]));
        while bench.role.turn() {}
    }
    bench.send(publishes(6, b"a", &payload.repeat(5), None));
    assert_eq!(lost(&bench), [true], "it exceeds the limit by itself");
    bench.send(publishes(7, b"b", &payload, None));
    assert_eq!(lost(&bench), [false]);
    bench.read(1, &chunks());
    bench.send(SnapshotOrder::Install { transfer: 1, level: Level::LOWEST });
    assert_eq!(lost(&bench), [true], "the entries in between are unknown");
}

/// Deferrable reads run until their client has 1 MiB of replies. That client's later steps are
/// deferred too, while other clients are answered.
#[test]
fn reads_are_deferred_under_output_backpressure() {
    let mut bench = Bench::new();
    let value = crate::engine::types::value::Value::string(&[b'x'; 600 << 10]);
    bench.role.machine.engine.keyspace.insert(0, b"key", value);
    let mut reads = Batch::default();
    (0..8).for_each(|_| reads.append(&get_key()));
    reads.push(id("exists"), 0, &[b"key"]);
    let other = Connection::from_bits(bench.connection.to_bits() + 1);
    let step = |connection, source, count, may_stay| Step {
        connection,
        protocol: Protocol::Resp2,
        source,
        count,
        tracks: false,
        may_stay,
    };
    let mine = bench.connection;
    let steps = vec![
        step(mine, Source::Reads, 1, true),
        step(other, Source::Reads, 3, false),
        step(mine, Source::Reads, 3, true),
        step(mine, Source::Canned, 5, false),
        step(mine, Source::Reads, 1, true),
        step(other, Source::Reads, 1, false),
    ];
    let canned = b"-no\r\n".to_vec();
    let pending = Pending { wants: Wants::Turn, steps, reads, canned, ..Pending::default() };
    bench.send(ToApply::Pending(Box::new(pending)));
    let Some(ToNet::Replies(replies)) = bench.to_net.try_iter().last() else { panic!("no reply") };
    let segments: Vec<_> = replies.segments.iter().map(|it| (it.connection, it.steps)).collect();
    assert_eq!(segments, [(mine, 1), (other, 1), (mine, 0), (other, 1)]);
    assert_eq!(replies.lent.len(), 5, "long values are not copied");
    assert!(replies.bytes.ends_with(b":1\r\n"));
    let [undone] = &replies.undone[..] else { panic!("one client has to read") };
    let left: Vec<_> = undone.steps.iter().map(|step| (step.source, step.count)).collect();
    assert_eq!(left, [(Source::Reads, 2), (Source::Canned, 5), (Source::Reads, 1)]);
    assert_eq!((undone.reads.commands().count(), &undone.canned[..]), (3, &b"-no\r\n"[..]));
}

/// Each error between reads starts a new step. None of these may run another read.
#[test]
fn reads_in_later_steps_are_deferred_too() {
    let mut bench = Bench::new();
    let value = crate::engine::types::value::Value::string(&[b'x'; 600 << 10]);
    bench.role.machine.engine.keyspace.insert(0, b"key", value);
    let mut reads = Batch::default();
    (0..4).for_each(|_| reads.append(&get_key()));
    let connection = bench.connection;
    let step = |source, count| Step {
        connection,
        protocol: Protocol::Resp2,
        source,
        count,
        tracks: false,
        may_stay: source == Source::Reads,
    };
    let steps = vec![
        step(Source::Reads, 2),
        step(Source::Canned, 5),
        step(Source::Reads, 1),
        step(Source::Canned, 5),
        step(Source::Reads, 1),
    ];
    let canned = b"-no\r\n-no\r\n".to_vec();
    let pending = Pending { wants: Wants::Turn, steps, reads, canned, ..Pending::default() };
    bench.send(ToApply::Pending(Box::new(pending)));
    let Some(ToNet::Replies(replies)) = bench.to_net.try_iter().last() else { panic!("no reply") };
    assert_eq!((replies.lent.len(), replies.segments[0].steps), (2, 2));
    assert_eq!((replies.undone[0].steps.len(), replies.undone[0].reads.commands().count()), (3, 2));
}

#[test]
fn a_member_skips_the_consistency_checks_from_before_its_admission() {
    let mut bench = Bench::new();
    bench.role.shared.raft.member.store(2, Ordering::Relaxed);
    let check = |index| {
        let (origin, payload) = (MemberId(0), Payload::empty());
        let body = EntryBody::Batch { origin, stream: CHECKS, seq: Seq(index), payload };
        committed(Entry { index: Index(index), term: Term(1), at_ms: 1_000, seed: 0, body })
    };
    [check(1), tick(2), check(3)].into_iter().for_each(|it| bench.send(it));
    let checked = bench.to_raft.try_iter().filter_map(|it| match it {
        ToRaft::Peers(ForPeers::Finding(finding)) => Some(finding.number),
        _ => None,
    });
    assert!(checked.eq([3]));
}
