//! Test data of every type, and the commands that read it back.

use crate::client::{Client, Value};
use crate::lines::words;

/// The commands that fill a cluster.
const WRITES: &[&str] = &[
    r#"SET string "a value""#,
    "SET expiring 1 PXAT 4102444800000",
    "SETBIT bits 1000 1",
    "RPUSH list a b c 1 2 3",
    "SADD members a b c 1",
    "SADD numbers 1 2 3",
    "HSET hash field value other 2",
    "HSET fields a 1 b 2",
    "HPEXPIREAT fields 4102444800000 FIELDS 1 a",
    "ZADD scores 1 one 2.5 two inf last",
    "PFADD counted a b c d",
    "GEOADD places 13.361389 38.115556 Palermo",
    "XADD stream 1-1 field value",
    "XADD stream 2-0 field other",
    "XADD stream 3-0 field last",
    "XGROUP CREATE stream readers 0",
    "XREADGROUP GROUP readers first COUNT 2 STREAMS stream >",
    "XACK stream readers 1-1",
    "ACL SETUSER alice on >secret ~a* %R~b* &news* +@read -get (+set ~c*)",
    r#"SCRIPT LOAD "return redis.call('GET', KEYS[1])""#,
    concat!(
        r##"FUNCTION LOAD REPLACE "#!lua name=kept\nredis.register_function('kept', "##,
        r#"function(keys) return redis.call('GET', keys[1]) end)""#,
    ),
    "CONFIG SET maxmemory-policy allkeys-lfu hash-max-listpack-entries 64",
    "RAFT.WRITE register",
    "COPY string string DB 3 REPLACE",
];

const READS: &[&str] = &[
    "GET string",
    "PEXPIRETIME expiring",
    "BITCOUNT bits",
    "LRANGE list 0 -1",
    "SMEMBERS members",
    "SMEMBERS numbers",
    "HGETALL hash",
    "HPEXPIRETIME fields FIELDS 2 a b",
    "ZRANGE scores 0 -1 WITHSCORES",
    "PFCOUNT counted",
    "GEOHASH places Palermo",
    "XRANGE stream - +",
    "XPENDING stream readers",
    "XINFO GROUPS stream",
    "ACL LIST",
    "EVALSHA_RO d3c21d0c2b9ca22f82737626a27bcaf5d288f99f 1 string",
    "FUNCTION LIST WITHCODE",
    "FCALL kept 1 string",
    "CONFIG GET maxmemory-policy",
    "CONFIG GET hash-max-listpack-entries",
    "RAFT.READ",
];

/// Number of further keys: enough for a snapshot of many chunks.
const MANY: usize = 5000;

fn call(client: &mut Client, line: &str) -> Value {
    let words = words(line);
    let reply = client.call_argv(&words.iter().map(Vec::as_slice).collect::<Vec<_>>());
    assert!(!matches!(reply, Value::Error(_)), "{line}: {reply:?}");
    reply
}

fn many(command: impl Fn(usize) -> String) -> Vec<String> {
    (0..MANY).map(command).collect()
}

pub fn write(client: &mut Client) {
    for line in WRITES {
        call(client, line);
    }
    let filler = "x".repeat(90);
    let sets = many(|number| format!("SET many:{number} {number}{filler}"));
    assert!(client.pipeline(&sets).unwrap().iter().all(|reply| *reply == Value::ok()));
}

/// The replies to reads of the data that a shard can hold, including errors.
pub fn read_database_0(client: &mut Client) -> Vec<Value> {
    let mut read: Vec<Value> = READS.iter().map(|line| client.call(line)).collect();
    read.extend(client.pipeline(&many(|number| format!("GET many:{number}"))).unwrap());
    read
}

/// The replies to reads of all this data.
pub fn read(client: &mut Client) -> Vec<Value> {
    let mut read = read_database_0(client);
    assert_eq!(read.iter().find(|reply| matches!(reply, Value::Error(_))), None);
    call(client, "SELECT 3");
    read.push(call(client, "GET string"));
    call(client, "SELECT 0");
    read
}

/// DUMP payloads for keys of every type.
pub fn payloads(client: &mut Client) -> Vec<Vec<u8>> {
    let keys = ["string", "list", "members", "numbers", "hash", "scores", "stream", "counted"];
    let mut dump = |key: &str| match call(client, &format!("DUMP {key}")) {
        Value::Bulk(payload) => payload,
        other => panic!("DUMP {key}: {other:?}"),
    };
    keys.iter().map(|key| dump(key)).collect()
}

/// Checks that a node returns the same replies as before.
pub fn check(client: &mut Client, before: &[Value]) {
    let now = read(client);
    assert_eq!(now.len(), before.len());
    for (at, (now, before)) in now.iter().zip(before).enumerate() {
        assert_eq!(now, before, "{}", READS.get(at).unwrap_or(&"one of many keys"));
    }
}

/// Checks that each read returns the same reply as before on one shard, and that both have data.
pub fn check_shards(clients: [Client; 2], before: &[Value]) {
    let [first, second] = clients.map(|mut client| read_database_0(&mut client));
    let is_moved =
        |reply: &&Value| matches!(reply, Value::Error(text) if text.starts_with("MOVED"));
    for shard in [&first, &second] {
        assert!(shard.iter().filter(is_moved).count() > MANY / 3);
    }
    for (at, before) in before.iter().enumerate() {
        let now = if is_moved(&&first[at]) { &second[at] } else { &first[at] };
        assert_eq!(now, before, "{}", READS.get(at).unwrap_or(&"one of many keys"));
    }
}
