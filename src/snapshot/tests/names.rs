//! Tests that any valid state survives a snapshot at linear size, whatever names it contains, and
//! that the sender holds only a few chunks at a time.

use super::*;
use crate::engine::testing::engine;

/// Command templates that create every kind of state. `K` is a key, `N` any other name, `S` a short
/// unusual string, `#` a number, and `*N` many short items. A suffix gives each type its own keys.
const TEMPLATES: &[&str] = &[
    "SET Ks N",
    "SET Ks N PX 90000",
    "APPEND Ks N",
    "SETRANGE Ks 700000 S",
    "SET Ke S",
    "RPUSH Kl N *N",
    "LPUSH Kl S",
    "SADD Km N *N",
    "SADD Ki # #",
    "SPOP Km",
    "HSET Kh N N",
    "HSET Kh *N *N",
    "HSETEX Kh PX 90000 FIELDS 1 N S",
    "ZADD Kz # N",
    "ZADD Kz *N *N",
    "PFADD Kp N *N",
    "XADD Kx * N N",
    "XADD Kx * *N *N",
    "XADD Kx IDMP N # * f v",
    "XADD Kx MAXLEN 0 IDMP S N * f v",
    "XADD Kx IDMPAUTO N * f #",
    "XSETID Kx # ENTRIESADDED 9000",
    "XGROUP CREATE Kx N 0 MKSTREAM",
    "XGROUP CREATE Kx g 0 MKSTREAM",
    "XGROUP CREATECONSUMER Kx g N",
    "XREADGROUP GROUP g N COUNT 3 STREAMS Kx >",
    "XAUTOCLAIM Kx g N 0 0",
    "RENAME Kl Kl",
    "COPY Kx Kx DB 1 REPLACE",
    "PEXPIRE Kh 90000",
    "WATCH Ks N",
    "BLPOP Kq N 0",
    "RPUSH Kq N",
    "XREAD BLOCK 0 STREAMS Kw $",
    "LOCK Kk N 90000 WAIT 0",
    "LOCK Kk S 90000 ONCLOSE",
    "DEL Kk",
    "RAFT.WRITE N",
    "RAFT.ACL set requirepass N",
    "ACL SETUSER N on >N",
    "ACL SETUSER u ~N",
    "ACL SETUSER u %R~S &S",
    "ACL SETUSER u +select|N",
    "ACL SETUSER u +echo|S +get -@string",
    "ACL SETUSER u (+select|S ~S)",
    "SCRIPT LOAD --[[N]]",
    "FUNCTION LOAD REPLACE #!lua\tname=l\nredis.register_function('f',function()end)--[[S]]",
];

const ODD: [&[u8]; 12] =
    [b"", b" ", b"0 +get", b"0 1", b"\0", b"\r\n", b"\xff\x0b", b"(", b")", b"*", b"-1", b"a|b"];

/// Lengths near the chunk size and near the threshold for splitting an item.
const LONG: [usize; 5] = [70_000, CHUNK_BYTES, 2 * CHUNK_BYTES, 2 * CHUNK_BYTES + 1, 600_000];

/// Generates commands from a small set of names, so that they often hit the same keys.
struct Generator {
    random: Random,
    names: Vec<Vec<u8>>,
}

impl Generator {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let mut name = |is_long| {
            let odd = ODD[random.below(ODD.len())];
            let len = if is_long { LONG[random.below(LONG.len())] } else { 0 };
            [odd, &vec![b'a' + random.below(26) as u8; len.saturating_sub(odd.len())]].concat()
        };
        let names = [true, false, true, false].map(&mut name).into();
        Self { random, names }
    }

    fn command(&mut self) -> Vec<Vec<u8>> {
        let template = TEMPLATES[self.random.below(TEMPLATES.len())];
        let many = 2 * self.random.below(100) + 2;
        let mut words = Vec::new();
        for word in template.split(' ') {
            match word.as_bytes() {
                b"*N" => words.extend((0..many).map(|_| self.number())),
                b"#" => words.push(self.number()),
                [b'K', suffix] => {
                    words.push([&self.names[self.random.below(2)][..], &[*suffix]].concat());
                }
                // Keywords are all uppercase.
                word if word.len() > 1
                    && word.iter().all(|it| matches!(it, b'A'..=b'Z' | b'.')) =>
                {
                    words.push(word.to_vec());
                }
                word => words.push(self.fill_in(word)),
            }
        }
        words
    }

    fn number(&mut self) -> Vec<u8> {
        self.random.below(100_000).to_string().into_bytes()
    }

    fn fill_in(&mut self, word: &[u8]) -> Vec<u8> {
        let mut filled = Vec::new();
        for byte in word {
            match byte {
                b'N' => filled.extend_from_slice(&self.names[self.random.below(self.names.len())]),
                b'S' => filled.extend_from_slice(ODD[self.random.below(ODD.len())]),
                b'\t' => filled.push(b' '),
                _ => filled.push(*byte),
            }
        }
        filled
    }

    /// Applies an entry. Returns an upper bound on the bytes it added outside the keyspace.
    fn apply(&mut self, engine: &mut Engine) -> usize {
        let (index, words) = (engine.keyspace.entry_index() + 1, self.command());
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let caller = Caller { session: self.random.below(6) as u64, protocol: Protocol::Resp2 };
        let mut batch = Batch::default();
        batch.push_for(caller, lookup(words[0]).unwrap(), 0, &words[1..]);
        engine.begin_entry(index, START_MS + index);
        engine.begin_batch(MemberId(7));
        let mut reply = Reply::default();
        engine.run_next(&mut batch.commands(), &mut reply, START_MS + index, &mut self.random);
        let names = "WATCH BLPOP XREAD LOCK RAFT.WRITE RAFT.ACL ACL SCRIPT FUNCTION";
        let is_keyless = names.split(' ').any(|name| name.as_bytes() == words[0]);
        if is_keyless { words.iter().map(|word| word.len() + 100).sum() } else { 0 }
    }
}

fn bytes_of(chunks: &[Payload]) -> usize {
    chunks.iter().map(Payload::len).sum()
}

/// Writes a snapshot in the smallest possible steps, calling `between` after each. Returns the
/// chunks, and the most key and value bytes that a single step produced.
fn write_in_pieces(
    engine: &mut Engine,
    mut between: impl FnMut(&mut Engine),
) -> (Vec<Payload>, usize) {
    let mut writer = Writer::begin(engine, Index(engine.keyspace.entry_index()));
    let (mut chunks, mut most) = (writer.take_chunks(), 0);
    loop {
        let progress = writer.write_some(engine, 1);
        let made = writer.take_chunks();
        most = most.max(bytes_of(&made));
        chunks.extend(made);
        if progress == WriteProgress::Complete {
            return (chunks, most);
        }
        between(engine);
    }
}

/// Set `PROPTEST_CASES` to run more cases. A failure prints its seed.
fn config() -> ProptestConfig {
    let config = ProptestConfig::default();
    let is_default = config.cases == 256;
    ProptestConfig { cases: if is_default { 6 } else { config.cases }, ..config }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn any_state_survives_at_linear_size(seed: u64, entries in 0..200usize) {
        let mut engine = engine();
        let mut generator = Generator::new(seed);
        let beside_keys: usize = (0..entries).map(|_| generator.apply(&mut engine)).sum();
        let (digest, memory) = (engine.digest(), engine.keyspace.memory());
        let users = Arc::clone(engine.acl());
        let (chunks, most) = write_in_pieces(&mut engine, |engine| _ = generator.apply(engine));
        let loaded = load(&chunks).expect("a snapshot is read as it was written").engine;
        prop_assert_eq!((loaded.digest(), loaded.keyspace.memory()), (digest, memory));
        prop_assert!(*loaded.acl() == users);
        let bytes = bytes_of(&chunks);
            prop_assert!(bytes <= 2 * (memory + beside_keys) + 4096, "{bytes} for {memory}");
            prop_assert!(most <= 8 * CHUNK_BYTES, "{most} bytes in one call");
    }
}

#[test]
fn every_template_is_accepted_with_some_names() {
    let mut accepted = std::collections::BTreeSet::new();
    for seed in 0..40 {
        let (mut engine, mut generator) = (engine(), Generator::new(seed));
        generator.names = vec![b"a".to_vec(), b"b".to_vec()];
        for _ in 0..100 {
            let template = generator.random.clone().below(TEMPLATES.len());
            let errors = engine.stats().total_errors;
            generator.apply(&mut engine);
            if engine.stats().total_errors == errors {
                accepted.insert(TEMPLATES[template]);
            }
        }
    }
    let refused: Vec<_> = TEMPLATES.iter().filter(|it| !accepted.contains(*it)).collect();
    assert!(refused.is_empty(), "{refused:?}");
}

#[test]
fn a_long_key_is_not_repeated_for_each_item() {
    let key = vec![b'k'; 300_000];
    let mut engine = engine();
    let element = vec![b'e'; 4000];
    let words: Vec<&[u8]> = [b"RPUSH", &key[..]].into_iter().chain([&element[..]; 500]).collect();
    run(&mut engine, 0, &words);
    let (bytes, memory) = (bytes_of(&write(&mut engine, Index(1))), engine.keyspace.memory());
    assert!(bytes < memory + CHUNK_BYTES, "{bytes} for {memory} ");
    reloaded(&mut engine, 1);
}

#[test]
fn a_long_producer_is_not_repeated_for_each_entry() {
    let (mut engine, producer) = (engine(), vec![b'p'; 50_000]);
    for name in 0..100 {
        let name = name.to_string();
        run(
            &mut engine,
            0,
            &[b"XADD", b"x", b"IDMP", &producer, name.as_bytes(), b"*", b"f", b"v"],
        );
    }
    assert!(bytes_of(&write(&mut engine, Index(1))) < 2 * producer.len());
    reloaded(&mut engine, 1);
}

/// An engine whose key `k` is a collection of about a dozen chunks, among other keys.
fn with_large_value(line: &str) -> Engine {
    let mut engine = engine();
    for number in 1..=1500 {
        let line = line.replace('#', &number.to_string()).replace('_', &"v".repeat(1000));
        for line in line.split("; ") {
            run_line(&mut engine, 0, line);
        }
        run_line(&mut engine, 0, &format!("SET other{} 1", number % 20));
    }
    engine
}

#[test]
fn a_large_value_is_written_in_parts_as_it_was() {
    let changes = ["GET other1", "PEXPIRE k 9000", "DEL other3 k other7", "FLUSHALL", "SWAPDB 0 1"];
    for line in [
        "RPUSH k #_",
        "SADD k #_",
        "HSET k # _",
        "HSETEX k EX 90 FIELDS 1 # _",
        "ZADD k -# #_",
        "XADD k # f _",
        "XADD k MAXLEN 0 IDMP p# _ * f v",
        "XGROUP CREATE k #_ 0 MKSTREAM",
        "XGROUP CREATE k g 0 MKSTREAM; XADD k # f v; XREADGROUP GROUP g #_ STREAMS k >",
    ] {
        let chunks = write(&mut with_large_value(line), Index(1));
        for change in changes {
            let mut engine = load(&chunks).unwrap().engine;
            engine.set_level(Level::HIGHEST);
            let (digest, mut calls) = (engine.digest(), 0);
            let (chunks, most) = write_in_pieces(&mut engine, |engine| {
                calls += 1;
                // Each other key takes one call, and the large one a dozen.
                if calls % 10 == 0 {
                    engine.begin_entry(calls, START_MS);
                    run_line(engine, 0, change);
                }
            });
            assert!(most < 2 * CHUNK_BYTES, "{line}: {most} bytes in one call");
            assert_eq!(load(&chunks).unwrap().engine.digest(), digest, "{line}, {change}");
        }
    }
}

#[test]
fn pending_entries_of_one_consumer_span_chunks() {
    let mut engine = engine();
    for _ in 0..12_000 {
        run_line(&mut engine, 0, "XADD x * f v");
    }
    run_line(&mut engine, 0, "XGROUP CREATE x g 0");
    run_line(&mut engine, 0, "XREADGROUP GROUP g c STREAMS x >");
    let (chunks, most) = write_in_pieces(&mut engine, |_| {});
    assert!(most < 2 * CHUNK_BYTES, "{most} bytes in one call");
    assert_eq!(load(&chunks).unwrap().engine.digest(), engine.digest());
}

#[test]
fn a_copy_that_does_not_fit_aborts_the_snapshot_and_is_not_made() {
    let mut engine = with_large_value("SETRANGE k 200000 x");
    let mut writer = Writer::begin(&mut engine, Index(1));
    engine.keyspace.limit_walk(100_000);
    engine.begin_entry(2, START_MS);
    run_line(&mut engine, 0, "APPEND other1 x");
    assert!(!engine.keyspace.is_walk_aborted());
    assert_eq!(run_line(&mut engine, 0, "APPEND k more"), b":200005\r\n");
    assert!(engine.keyspace.is_walk_aborted() && engine.keyspace.displaced_bytes() < 1000);
    for _ in 0..100 {
        assert_eq!(writer.write_some(&mut engine, usize::MAX), WriteProgress::Writing);
    }
    reloaded(&mut engine, 2);
}
