use crate::engine::Engine;
use crate::engine::base::rdb::close;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::export::transfer::payload::read_argument;
use crate::engine::testing::{
    check, check_all, check3, engine, exec, replicate, run_line, run_words, take_effects,
};
use crate::engine::types::modules::Module;
use crate::numbers::MemberId;
use crate::sys::counting::{heap_bytes, take_largest};

const OK: &str = "+OK\r\n";

/// What Redis 8.8 returns after `BF.RESERVE k 0.01 4 EXPANSION 3` and `item0` to `item19`.
const REDIS_DUMP: &str = "\
    07813016e5a289bef80402140203020502030204047b14ae47e17a743f020804e9862fb2350e26400240400200\
    0508254ed590c06628460204020c047b14ae47e17a643f0209044af7d49edef028400240c0020005188792e5b7\
    9be5a01e35d088c89cc1a382c08d36001149d085020c0224047b14ae47e17a543f020a04aa677a8b87d32b4002\
    4200020005c338404003000004108001090c000040000000040048200503010001042006200d00022003202002\
    110440201000806022020040414020010024200a0204000e003ded9d6c49abd5d2";
const REDIS_SCANDUMP: [(&str, &str); 4] = [
    (
        "1",
        "14000000000000000300000005000000030000000800000000000000400000000000000004000000000000\
         007b14ae47e17a743fe9862fb2350e2640080000000400000000000000001800000000000000c000000000\
         0000000c000000000000007b14ae47e17a643f4af7d49edef02840090000000c0000000000000000400000\
         0000000000000200000000000004000000000000007b14ae47e17a543faa677a8b87d32b400a0000002400\
         00000000000000",
    ),
    ("9", "254ed590c0662846"),
    ("33", "8792e5b79be5a01e35d088c89cc1a382c08d36001149d085"),
    (
        "97",
        "000004100410041004100c00004000000004004800000001000104000000000400020004000410041104400\
         40000800040000000004041000100010024000000",
    ),
];
/// Its false positives among `other0` to `other999`.
const REDIS_FALSE_POSITIVES: [usize; 15] =
    [19, 21, 217, 295, 340, 436, 453, 684, 858, 878, 952, 969, 978, 990, 997];

fn hex(digits: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn items(count: usize) -> String {
    (0..count).map(|number| format!(" item{number}")).collect()
}

fn call(engine: &mut Engine, words: &[&[u8]]) -> String {
    String::from_utf8_lossy(&run_words(engine, Resp2, words)).into_owned()
}

fn text(engine: &mut Engine, line: &str) -> String {
    String::from_utf8(run_line(engine, Resp2, line)).unwrap()
}

fn dump(engine: &mut Engine, key: &str) -> Vec<u8> {
    read_argument(&mut &run_line(engine, Resp2, &format!("DUMP {key}"))[..]).unwrap().to_vec()
}

/// Each cursor and chunk of BF.SCANDUMP.
fn scan_dump(engine: &mut Engine, key: &str) -> Vec<(String, Vec<u8>)> {
    let mut chunks: Vec<(String, Vec<u8>)> = Vec::new();
    loop {
        let cursor = chunks.last().map_or("0", |(cursor, _)| cursor);
        let reply = run_line(engine, Resp2, &format!("BF.SCANDUMP {key} {cursor}"));
        let mut parts = reply.strip_prefix(b"*2\r\n:").unwrap().splitn(2, |byte| *byte == b'\n');
        let cursor = str::from_utf8(parts.next().unwrap()).unwrap().trim_end().to_owned();
        let data = read_argument(&mut parts.next().unwrap()).unwrap().to_vec();
        if cursor == "0" {
            return chunks;
        }
        chunks.push((cursor, data));
    }
}

/// An engine whose only voter has 64 MiB.
fn small() -> Engine {
    let mut engine = engine();
    engine.begin_batch(MemberId(1));
    check(&mut engine, "RAFT.SETTING MEMORY 67108864 0", OK);
    engine
}

#[test]
fn a_filter_has_the_bits_of_redis_however_it_is_made() {
    let (mut engine, chunks) = (engine(), REDIS_SCANDUMP.map(|it| (it.0.to_owned(), hex(it.1))));
    check(&mut engine, "BF.RESERVE built 0.01 4 EXPANSION 3", OK);
    text(&mut engine, &format!("BF.MADD built{}", items(20)));
    assert_eq!(call(&mut engine, &[b"RESTORE", b"restored", b"0", &hex(REDIS_DUMP)]), OK);
    for (cursor, data) in &chunks {
        assert_eq!(call(&mut engine, &[b"BF.LOADCHUNK", b"loaded", cursor.as_bytes(), data]), OK);
    }
    for key in ["built", "restored", "loaded"] {
        assert_eq!(scan_dump(&mut engine, key), chunks, "{key}");
        let is_there =
            |it: &_| text(&mut engine, &format!("BF.EXISTS {key} other{it}")) == ":1\r\n";
        assert_eq!((0..1000).filter(is_there).collect::<Vec<usize>>(), REDIS_FALSE_POSITIVES);
        // Redis compresses the last layer.
        assert_eq!(dump(&mut engine, key)[..140], hex(REDIS_DUMP)[..140]);
    }
    let info = "*10\r\n+Capacity\r\n:52\r\n+Size\r\n:320\r\n+Number of filters\r\n:3\r\n\
                +Number of items inserted\r\n:20\r\n+Expansion rate\r\n:3\r\n";
    check(&mut engine, "BF.INFO built", info);
    check(&mut engine, "TYPE built", "+MBbloom--\r\n");
}

#[test]
fn a_rounded_filter_of_an_old_release_grows_as_in_redis() {
    let header = "00000000000000000100000004000000020000000800000000000000400000000000000000000000\
                  000000009a9999999999a93f4af7d49edef0184005000000050000000000000005";
    let mut engine = engine();
    assert_eq!(call(&mut engine, &[b"BF.LOADCHUNK", b"k", b"1", &hex(header)]), OK);
    let added = text(&mut engine, &format!("BF.MADD k{}", items(30)));
    let known = added.lines().skip(1).enumerate().filter(|(_, reply)| *reply == ":0");
    assert_eq!(known.map(|(at, _)| at).collect::<Vec<_>>(), [4, 19, 20]);
    assert_eq!(scan_dump(&mut engine, "k")[2].1, hex("e78ea5cfcc75f595a7878618d1c1b3f6"));
    let last = "bytes:64 bits:512 hashes:7 hashwidth:64 capacity:56 size:6 ratio:0.0125\r\n";
    assert!(text(&mut engine, "BF.DEBUG k").ends_with(last));
}

#[test]
fn replies_are_those_of_redis() {
    let cases = [
        ("BF.ADD k a", ":1"),
        ("BF.ADD k a", ":0"),
        ("BF.MADD k a b", "*2|:0|:1"),
        ("BF.MEXISTS k b c", "*2|:1|:0"),
        ("BF.CARD k", ":2"),
        ("BF.INFO k size", "*1|:240"),
        ("BF.INFO k nope", "-Invalid information value"),
        ("BF.INFO k size size", "-ERR wrong number of arguments for 'bf.info' command"),
        ("BF.SCANDUMP k 145", "*2|:0|$0|"),
        ("BF.SCANDUMP k x", "-Second argument must be numeric"),
        ("BF.LOADCHUNK k 0 x", "-ERR received bad data"),
        ("BF.LOADCHUNK k 1 x", "-ERR invalid offset - no link found"),
        ("BF.LOADCHUNK k 146 xx", "-ERR invalid chunk - Too big for current filter"),
        ("BF.RESERVE k 0.1 1", "-ERR item exists"),
        ("BF.CARD new", ":0"),
        ("BF.EXISTS new a", ":0"),
        ("BF.INFO new", "-ERR not found"),
        ("BF.INSERT new NOCREATE ITEMS a", "-ERR not found"),
        ("BF.LOADCHUNK new 9 12345678", "-ERR not found"),
        ("BF.LOADCHUNK new 1 x", "-ERR received bad data"),
        ("BF.RESERVE new x 1", "-ERR bad error rate"),
        ("BF.RESERVE new 1 1", "-ERR error rate must be in the range (0.000000, 1.000000)"),
        ("BF.RESERVE new 5e-324 1", "-ERR could not create filter"),
        ("BF.RESERVE new 0.1 0", "-ERR capacity must be in the range [1, 1073741824]"),
        ("BF.RESERVE new 0.1 1 EXPANSION", "-ERR no expansion"),
        ("BF.RESERVE new 0.1 1 EXPANSION -1", "-ERR expansion must be in the range [0, 32768]"),
        ("BF.RESERVE new 0.1 1 EXPANSION 2 NONSCALING", "-Nonscaling filters cannot expand"),
        ("BF.INSERT new ERROR 2 ITEMS a", "-Bad error rate"),
        ("BF.INSERT new CAPACITY 0 ITEMS a", "-Bad capacity"),
        ("BF.INSERT new x ITEMS a", "-Unknown argument received"),
        ("BF.INSERT new CAPACITY 1", "-ERR wrong number of arguments for 'bf.insert' command"),
        ("EXISTS new", ":0"),
        (
            "BF.INSERT one CAPACITY 1 NONSCALING ITEMS a b a",
            "*2|:1|-ERR non scaling filter is full",
        ),
        ("BF.ADD one b", "-ERR non scaling filter is full"),
        ("BF.INFO one EXPANSION", "*1|$-1"),
        ("SET s v", "+OK"),
        ("BF.EXISTS s a", ":0"),
        ("BF.ADD s a", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
    ];
    let mut engine = engine();
    for (line, expected) in cases {
        check(&mut engine, line, &format!("{}\r\n", expected.replace('|', "\r\n")));
    }
    check3(&mut engine, "BF.MADD k a z", "*2\r\n#f\r\n#t\r\n");
    check3(&mut engine, "BF.INFO one EXPANSION", "%1\r\n+Expansion rate\r\n_\r\n");
    for (rate, end) in [
        ("0.9", "hashes:4 hashwidth:64 capacity:1 size:0 ratio:0.125"),
        ("0.0002", "hashes:14 hashwidth:64 capacity:1 size:0 ratio:0.0001"),
        ("0.0001", "hashes:15 hashwidth:64 capacity:1 size:0 ratio:5e-05"),
        ("0.00123456789", "hashes:11 hashwidth:64 capacity:1 size:0 ratio:0.000617284"),
        ("1e-300", "hashes:998 hashwidth:64 capacity:1 size:0 ratio:5e-301"),
    ] {
        check(&mut engine, &format!("BF.RESERVE {rate} {rate} 1"), OK);
        assert!(text(&mut engine, &format!("BF.DEBUG {rate}")).trim_end().ends_with(end), "{rate}");
    }
}

#[test]
fn a_filter_stops_growing_when_its_error_rate_would_be_zero() {
    let mut engine = engine();
    let line = format!("BF.INSERT k ERROR 1e-322 CAPACITY 1 EXPANSION 1 ITEMS{}", items(9));
    let reply = text(&mut engine, &line);
    assert!(reply.starts_with("*9\r\n:1\r\n") && reply.ends_with("inserting into filter\r\n"));
    let payload = dump(&mut engine, "k");
    assert_eq!(call(&mut engine, &[b"RESTORE", b"copy", b"0", &payload]), OK);
}

#[test]
fn sizes_are_checked_before_allocating() {
    let mut engine = small();
    text(&mut engine, "BF.INSERT full CAPACITY 1000 EXPANSION 32768 ITEMS first");
    text(&mut engine, &format!("BF.MADD full{}", items(990)));
    let mut header = hex(&REDIS_SCANDUMP[0].1[..146]);
    header[..12].copy_from_slice(&hex("040000000000000001000000"));
    header[20..36].copy_from_slice(&[100u64 << 20, 800 << 20].map(u64::to_le_bytes).concat());
    let before = engine.keyspace.digest_of_values();
    take_largest();
    for (line, error) in [
        ("BF.RESERVE k 0.01 100000000", "-OOM the request exceeds"),
        ("BF.RESERVE k 1e-300 1073741824", "-OOM the request exceeds"),
        ("BF.INSERT k CAPACITY 100000000 ITEMS a", "-OOM the request exceeds"),
        (&format!("BF.MADD full{}", items(1100)), "-OOM the request exceeds"),
        (
            &format!("BF.INSERT k CAPACITY 1 EXPANSION 1 ITEMS{}", items(2000)),
            "-ERR request exceeds",
        ),
    ] {
        let reply = text(&mut engine, line);
        assert!(reply.starts_with(error), "{line:.50}: {reply:.80}");
    }
    assert!(call(&mut engine, &[b"BF.LOADCHUNK", b"k", b"1", &header]).starts_with("-OOM"));
    assert!(take_largest() < 1 << 20);
    assert_eq!(engine.keyspace.digest_of_values(), before);
    // Items that it has already need no room.
    assert!(text(&mut engine, &format!("BF.MADD full{}", items(990))).starts_with("*990\r\n:0"));
}

#[test]
fn only_memory_and_work_limit_a_filter() {
    // This takes 514 MiB.
    let large = "BF.RESERVE k 0.01 391000000";
    for (gibibytes, line, expected) in [
        (0, large, "-OOM"),
        (4, "BF.RESERVE k 1e-9 1000000000", "-OOM"),
        (64, "BF.RESERVE k 1e-45 1000000000", "-ERR request exceeds the work limit"),
        (4, large, OK),
    ] {
        let mut engine = engine();
        engine.begin_batch(MemberId(1));
        if gibibytes > 0u64 {
            check(&mut engine, &format!("RAFT.SETTING MEMORY {} 0", gibibytes << 30), OK);
        }
        assert!(text(&mut engine, line).starts_with(expected), "{gibibytes} {line}");
        if expected == OK {
            text(&mut engine, &format!("BF.MADD k{}", items(200)));
            assert!(!text(&mut engine, &format!("BF.MEXISTS k{}", items(200))).contains(":0"));
            let tail = run_line(&mut engine, Resp2, &format!("BF.SCANDUMP k {}", (512 << 20) + 1));
            assert!(tail[40..tail.len() - 2].iter().any(|byte| *byte != 0));
        }
    }
}

#[test]
fn a_damaged_payload_or_header_is_refused_or_usable() {
    let (dumped, header) = (hex(REDIS_DUMP), hex(REDIS_SCANDUMP[0].1));
    let (body, mut engine, mut accepted) = (&dumped[..dumped.len() - 10], small(), 0);
    for original in [body, &header] {
        for (at, byte) in (0..original.len()).flat_map(|at| [0, 1, 0x7f, 0xff].map(|it| (at, it))) {
            let mut damaged = original.to_vec();
            damaged[at] = byte;
            let reply = match original == body {
                true => call(&mut engine, &[b"RESTORE", b"k", b"0", &close(damaged, 10)]),
                false => call(&mut engine, &[b"BF.LOADCHUNK", b"k", b"1", &damaged]),
            };
            if reply == OK {
                accepted += 1;
                let added = text(&mut engine, &format!("BF.MADD k{}", items(60)));
                assert!(!added.contains("panicked"), "byte {at} = {byte}");
                // A damaged size may have made it too large for the budget of a RESTORE.
                if engine.keyspace.memory() < 1 << 20 {
                    let payload = dump(&mut engine, "k");
                    assert_eq!(call(&mut engine, &[b"RESTORE", b"copy", b"0", &payload]), OK);
                }
            }
            assert!(!reply.contains("panicked"), "byte {at} = {byte}");
            text(&mut engine, "DEL k copy");
        }
    }
    assert!((100..1200).contains(&accepted), "{accepted}");
}

#[test]
fn payloads_of_other_sketches_are_refused() {
    let cuckoo = "07813016e5a28982140402010242000201020002020214020102420005c31a4400010000e0ff00\
                  e0ff00e0070000c4e00710e0ff00e0ba00010000000e002f62984729bfd54f";
    let (mut engine, refused) = (engine(), "-ERR Bad data format\r\n");
    assert_eq!(call(&mut engine, &[b"RESTORE", b"k", b"0", &hex(cuckoo)]), refused);
    let script = "EVAL \"return redis.pcall('CF.ADD', 'k', 'a').err\" 0";
    assert!(text(&mut engine, script).ends_with("does not support Cuckoo filters\r\n"));
}

#[test]
fn a_large_filter_is_not_copied_for_a_rollback() {
    let mut engine = small();
    check(&mut engine, "BF.RESERVE k 0.01 3000000", OK);
    let (empty, before) = (engine.keyspace.digest_of_values(), heap_bytes());
    assert!(engine.keyspace.memory() > 4_000_000);

    // A copy for the rollback would be gone afterwards, so look while the undo log is open.
    engine.keyspace.begin_undo();
    check(&mut engine, "BF.MADD k a b", "*2\r\n:1\r\n:1\r\n");
    check(&mut engine, "BF.LOADCHUNK k 16389 12345678", OK);
    assert!(heap_bytes().wrapping_sub(before) < 10_000);
    engine.keyspace.undo_changes();
    assert_eq!(engine.keyspace.digest_of_values(), empty);
}

#[test]
fn the_undo_steps_of_a_transaction_count_towards_its_budget() {
    let mut engine = small();
    check(&mut engine, "BF.RESERVE k 1e-200 2000", OK);
    let line = format!("BF.MADD k{}", items(1500));
    assert!(exec(&mut engine, &["SET a 1", &line]).starts_with("-EXECABORT"));
    check_all(&mut engine, &[("BF.CARD k", ":0\r\n"), ("EXISTS a", ":0\r\n")]);
    assert!(text(&mut engine, &line).starts_with("*1500\r\n:1"));
}

#[test]
fn a_replica_gets_a_new_filter_as_a_header_and_no_item_that_fails() {
    let (mut source, mut replica) = (engine(), engine());
    source.keyspace.record_effects(usize::MAX);
    check(&mut source, "BF.RESERVE large 0.01 1000000", OK);
    text(&mut source, "BF.INSERT k CAPACITY 2 NONSCALING ITEMS a");
    assert!(replicate(&mut source, &mut replica) < 300);
    assert_eq!(replica.keyspace.digest_of_values(), source.keyspace.digest_of_values());
    text(&mut source, "BF.MADD k b c d");
    text(&mut source, "BF.ADD k c");
    let sent: Vec<_> = take_effects(&mut source, true).iter().map(|it| it.join(&b' ')).collect();
    assert_eq!(sent, [b"BF.MADD k b"]);
}

#[test]
fn the_keyspace_knows_whether_it_has_a_filter() {
    let mut engine = engine();
    let stopped = |call| format!("EVAL \"redis.call({call}) while true do end\" 0");
    check(&mut engine, "RAFT.SETTING SET script-max-instructions 1000000", OK);
    for (line, has_filter) in [
        ("BF.ADD a 1", true),
        ("RENAME a b", true),
        ("COPY b c DB 1", true),
        ("SET b v", true),
        ("SWAPDB 0 1", true),
        (&stopped("'DEL', 'c'"), true),
        (&stopped("'FLUSHALL'"), true),
        ("SADD set 1", true),
        ("SUNIONSTORE c set", false),
        (&stopped("'BF.ADD', 'a', 1"), false),
        ("BF.ADD a 1", true),
        ("DEL a", false),
        ("BF.ADD a 1", true),
        ("FLUSHDB", false),
    ] {
        text(&mut engine, line);
        assert_eq!(engine.keyspace.modules().contains(Module::Bloom), has_filter, "{line}");
    }
}
