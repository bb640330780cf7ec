//! Samples of what shards send each other, and of the state that it leaves.

use mayfly::base::random::Random;
use mayfly::engine::Engine;
use mayfly::engine::base::reply::Reply;
use mayfly::engine::command::batch::Batch;
use mayfly::engine::command::lookup;
use mayfly::numbers::Index;
use mayfly::shard::{
    Details, Enrollment, Health, Incarnation, Node, Progress, Request, SlotSet, View, apply, encode,
};
use mayfly::snapshot::write;

use super::lines::words;
use super::{RECORDED, engine_at};

const JOB: u128 = 1 << 100 | 7;
const NODE: &str = "0123456789012345678901234567890123456789";

/// The shape of the record for the key `b` with a string of five bytes.
const SHAPE: [u32; 8] = [1 << 24, 1, 0, 0, 1, 0, 1, 5];

/// The operations of a unit that follow that record.
const UNIT: [&str; 5] = [
    "PEXPIREAT b 1800000000000",
    "RPUSH {b}list x",
    "TOKEN 1700000000000009",
    "GRANT b owner 1700000000000008 60000",
    "MARK 1700000000000 2 2",
];

/// Two shards, `a` and `b`, with the requests and the state digests so far.
struct Shards {
    engines: [Engine; 2],
    index: u64,
    requests: Vec<Vec<u8>>,
    digests: Vec<u8>,
}

impl Shards {
    /// Runs a command as the next entry of a shard, and returns its reply.
    fn run(&mut self, shard: usize, argv: &[&[u8]]) -> Vec<u8> {
        self.index += 1;
        let (engine, at_ms) = (&mut self.engines[shard], 1_700_000_000_000 + self.index);
        let (mut batch, mut reply) = (Batch::default(), Reply::default());
        batch.push(lookup(argv[0]).unwrap(), 0, &argv[1..]);
        engine.begin_entry(self.index, at_ms);
        engine.delete_garbage(true);
        engine.run_next(&mut batch.commands(), &mut reply, at_ms, &mut Random::new(1));
        assert!(!reply.buffer.starts_with(b"-"), "{}", reply.buffer.escape_ascii());
        self.digests.extend(&engine.digest().to_be_bytes()[..6]);
        reply.buffer
    }

    fn apply(&mut self, shard: usize, request: &Request) {
        self.run(shard, &[b"RAFT.SHARD", b"APPLY", &encode(request)]);
        if !matches!(request, Request::Learn { .. }) {
            self.requests.push(encode(request));
        }
    }

    fn view(&self, shard: usize) -> View {
        self.engines[shard].sharding.shard().unwrap().view().clone()
    }

    fn gossip(&mut self) {
        for (from, to) in [(0, 1), (1, 0)] {
            self.apply(to, &Request::Learn { view: self.view(from), to: Some(to as u128 + 1) });
        }
    }

    fn join(&mut self) {
        for (shard, name) in ["a", "b"].into_iter().enumerate() {
            let how = Enrollment {
                name: name.to_owned(),
                incarnation: Incarnation { number: 9, cluster: shard as u128 + 1 },
                initial_slots: SlotSet::share(shard, 2),
                expected: vec!["a".to_owned()],
                has_seeds: true,
            };
            self.apply(shard, &Request::Enroll(how));
        }
        let (id, address) = (NODE.to_owned(), "host:5001".to_owned());
        let nodes = vec![Node { id, address, peer_port: 15001, health: Health::Loading }];
        self.apply(1, &Request::Describe(Details { nodes, users: 1, functions: 2, settings: 3 }));
        (0..3).for_each(|_| self.gossip());
    }

    /// Starts to move the slot of the key `b`.
    fn start(&mut self, id: u128) {
        let slots = SlotSet::of(3300..=3301);
        self.apply(0, &Request::Migrate { id, target: "b".to_owned(), slots: slots.clone() });
        self.apply(0, &Request::Start { id });
        let view = self.view(0);
        let epoch = view.map.highest_epoch() + 1;
        self.apply(1, &Request::Accept { id, slots, epoch, view, to: 2 });
    }

    fn migrate(&mut self) {
        self.start(1);
        self.apply(0, &Request::Abort { id: 1, reason: "why".to_owned() });
        self.apply(1, &Request::Discard { id: 1, reason: "why".to_owned() });
        self.apply(
            0,
            &Request::Migrate { id: 2, target: "b".to_owned(), slots: SlotSet::of(1..=1) },
        );
        self.apply(0, &Request::Cancel);
        self.run(
            0,
            &["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", "1", "2", "NODE", NODE].map(str::as_bytes),
        );
        self.run(0, &[b"CLUSTER", b"CANCELSLOTMIGRATIONS"]);
        self.start(JOB);
        let mut unit = Reply::default();
        let shape = SHAPE.map(u32::to_le_bytes).concat();
        let records = vec![b"RECORDS".to_vec(), shape, b"bowner".to_vec()];
        for operation in [records].into_iter().chain(UNIT.map(words)) {
            unit.array(operation.len());
            operation.iter().for_each(|argument| unit.bulk(argument));
        }
        self.run(1, &[b"RAFT.SHARD", b"UNIT", &encode(&JOB), b"0", &unit.buffer]);
        let progress = encode(&Progress { keys: 1, keys_total: 2, bytes: 3 });
        self.run(0, &[b"RAFT.SHARD", b"PROGRESS", &encode(&JOB), &progress]);
        self.apply(0, &Request::Freeze { id: JOB });
        self.apply(1, &Request::Seal { id: JOB, units: 1 });
    }

    /// The snapshot section with the state of a shard.
    fn section(&mut self, shard: usize) -> Vec<u8> {
        let chunks = write(&mut self.engines[shard], Index(self.index));
        let has_view = |chunk: &&[u8]| chunk.windows(9).any(|it| it == b"host:5001");
        chunks.iter().map(|chunk| chunk.as_slice()).find(has_view).unwrap().to_vec()
    }
}

pub fn samples() -> Vec<(String, Vec<u8>)> {
    let engines = [7, 8].map(|seed| engine_at(RECORDED, seed));
    let mut shards = Shards { engines, index: 0, requests: Vec::new(), digests: Vec::new() };
    // Joining deletes half of these keys, in several steps.
    shards.run(0, &[b"DEBUG", b"POPULATE", b"12000"]);
    shards.run(0, &[b"ACL", b"SETUSER", b"app", b"on", b"+get", b"~app:*"]);
    shards.join();
    shards.migrate();
    let mut samples = vec![("snapshot: a source", shards.section(0))];
    samples.push(("snapshot: a target", shards.section(1)));
    (0..2).for_each(|_| shards.gossip());
    assert_eq!(shards.run(1, &[b"GET", b"b"]), b"$5\r\nowner\r\n");

    let exported = shards.run(0, &[b"RAFT.SHARD", b"EXPORT"]);
    let start = exported.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    let content = &exported[start..exported.len() - 2];
    shards.run(1, &[b"RAFT.SHARD", b"ADOPT", content]);
    shards.run(1, &[b"RAFT.SHARD", b"PUBLISH", b"2", b"1", b"5", b"\x01\0\0\0c\x01\0\0\0m"]);
    shards.apply(0, &Request::Reach { name: "b".to_owned(), is_reachable: false });
    shards.run(0, &[b"RAFT.SHARD", b"RECOVER", b"f"]);
    shards.requests.push(encode(&Request::Remove { name: "b".to_owned() }));
    shards.requests.push(encode(&Request::Learn { view: shards.view(1), to: None }));

    let checksums = shards.requests.iter().flat_map(|it| crc32fast::hash(it).to_be_bytes());
    samples.extend([
        ("checksums of the requests", checksums.collect()),
        (
            "checksum of users, functions and settings",
            crc32fast::hash(content).to_be_bytes().into(),
        ),
        ("the digest of a view", shards.run(1, &[b"RAFT.SHARD", b"DIGEST", b"2"])),
        ("the state digest after each entry", shards.digests),
    ]);
    samples.into_iter().map(|(name, bytes)| (format!("shards: {name}"), bytes)).collect()
}

/// The shard `a` creates an id, and yields its slots to `b`.
pub fn sample_of_a_dispute() -> (String, Vec<u8>) {
    let mut states = [None, None];
    for (state, name) in states.iter_mut().zip(["a", "b"]) {
        let how = Enrollment {
            name: name.to_owned(),
            incarnation: Incarnation { number: 9, cluster: name.as_bytes()[0].into() },
            initial_slots: SlotSet::all(),
            expected: Vec::new(),
            has_seeds: false,
        };
        apply(state, &Request::Enroll(how)).unwrap();
    }
    let [mut a, b] = states;
    let requests =
        [Request::Identify { id: JOB }, b.unwrap().challenge(a.as_ref().unwrap().view())];
    requests.iter().for_each(|request| apply(&mut a, request).unwrap());
    assert_eq!(a.as_ref().unwrap().disputes().len(), 1);
    let encoded = requests.iter().map(encode).chain([encode(&a)]);
    let checksums = encoded.flat_map(|it| crc32fast::hash(&it).to_be_bytes()).collect();
    ("shards: checksums of an id and a dispute".to_owned(), checksums)
}
