//! REPLICAOF: a cluster copies a running redis-server and replicates it exactly, across the loss of
//! leaders and of the source, until it is detached.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use crate::client::{Client, Value, encode};
use crate::cluster::{Cluster, Layout, Node, on_both_layouts, on_one_layout};
use crate::data::snapshot::check_same_digests;
use crate::process::{free_ports, peak_anonymous_memory};
use crate::wait::{self, LONG};
use crate::writers::SetOnDrop;

on_both_layouts!(
    large_values_come_in_parts,
    a_stream_of_writes_is_applied_exactly_once_across_leaders,
    a_leader_that_dies_while_it_reads_the_snapshot_is_replaced,
    a_source_may_come_back_and_may_be_another,
);

on_one_layout!(
    all_that_a_source_has_is_taken_over_and_followed,
    a_command_that_cannot_be_applied_fails_the_import,
);

fn start_source(options: &str) -> Node {
    support::servers::start("redis-server", free_ports(1), options)
}

fn follow(client: &mut Client, source: &Node) {
    assert_eq!(client.call(&format!("REPLICAOF 127.0.0.1 {}", source.port)), Value::ok());
}

fn is_up(client: &mut Client) -> bool {
    client.info("master_link_status").as_deref() == Some("up")
}

/// Waits until this node has applied all writes of the source.
fn wait_until_followed(client: &mut Client, source: &Node) {
    let mut there = source.client();
    wait::until_true("the import to reach its source", LONG, || {
        let (here, there) = (client.info("slave_repl_offset"), there.info("master_repl_offset"));
        let offset = |text: Option<String>| text.and_then(|text| text.parse::<u64>().ok());
        is_up(client) && offset(there).is_some_and(|there| offset(here) >= Some(there))
    });
}

/// The value and the expiry of each key of a database.
fn contents(client: &mut Client, database: usize) -> BTreeMap<String, (String, Value)> {
    client.call(&format!("SELECT {database}"));
    let Value::Array(keys) = client.call("KEYS *") else { panic!("no keys") };
    let mut all = BTreeMap::new();
    for key in keys.iter().map(Value::text) {
        let kind = client.call(&format!("TYPE {key}")).text();
        let line = match kind.as_str() {
            "string" => format!("GET {key}"),
            "list" => format!("LRANGE {key} 0 -1"),
            "set" => format!("SORT_RO {key} ALPHA"),
            "hash" => format!("HGETALL {key}"),
            "zset" => format!("ZRANGE {key} 0 -1 WITHSCORES"),
            "stream" => format!("XRANGE {key} - +"),
            other => panic!("{key} is of type {other}"),
        };
        let mut value = client.call(&line);
        if kind == "hash"
            && let Value::Array(words) = &mut value
        {
            let mut pairs: Vec<Vec<Value>> = words.chunks(2).map(<[Value]>::to_vec).collect();
            pairs.sort_by_key(|pair| pair[0].text());
            *words = pairs.concat();
        }
        let expires = client.call(&format!("PEXPIRETIME {key}"));
        all.insert(key, (format!("{kind} {expires:?}"), value));
    }
    client.call("SELECT 0");
    all
}

fn check_same(client: &mut Client, source: &Node) {
    let mut there = source.client();
    for database in 0..16 {
        let (here, there) = (contents(client, database), contents(&mut there, database));
        for (key, expected) in &there {
            assert_eq!(here.get(key), Some(expected), "{key} of database {database}");
        }
        assert_eq!(here.len(), there.len(), "keys of database {database}");
    }
    let last_error = client.info("import_last_error");
    assert_eq!(client.info("import_errors").as_deref(), Some("0"), "{last_error:?}");
}

/// Writes a key of each type, in its compact and its full encoding, to two databases.
fn fill(client: &mut Client) {
    let words = |count: usize, word: &str| {
        (0..count).map(|number| format!("{word}{number} {number}")).collect::<Vec<_>>().join(" ")
    };
    let small = words(20, "");
    let large = words(700, "element");
    for database in [0, 9] {
        let lines = [
            format!("SELECT {database}"),
            "MSET string hello number 12345 empty 0".to_owned(),
            format!("APPEND long {}", "x".repeat(5000)),
            format!("RPUSH list {small}"),
            format!("RPUSH longlist {large}"),
            format!(
                "SADD integers {}",
                (0..50).map(|it| format!("{it} ")).collect::<String>().trim()
            ),
            format!("SADD set {small} a"),
            format!("SADD largeset {large}"),
            format!("HSET hash {small}"),
            format!("HSET largehash {large}"),
            "ZADD sorted 1 a 2.5 b -inf c inf d".to_owned(),
            format!(
                "ZADD largesorted {}",
                (0..300).map(|it| format!("{it}.25 m{it} ")).collect::<String>().trim()
            ),
            "XADD stream 1-1 a b".to_owned(),
            "XADD stream 1-2 a c d e".to_owned(),
            "XADD stream 5-0 a d".to_owned(),
            "XDEL stream 1-2".to_owned(),
            "XGROUP CREATE stream group 0".to_owned(),
            "XREADGROUP GROUP group me COUNT 1 STREAMS stream >".to_owned(),
            "PFADD hll a b c".to_owned(),
            "GEOADD geo 13.361389 38.115556 Palermo".to_owned(),
            "SETBIT bits 77 1".to_owned(),
            "SET brief v PX 600000".to_owned(),
            "SET past v PX 1".to_owned(),
        ];
        for reply in client.pipeline(&lines).unwrap() {
            assert!(!matches!(reply, Value::Error(_)), "{reply:?}");
        }
    }
    client.call("SELECT 0");
    let library: &[u8] = b"#!lua name=lib\nredis.register_function{function_name='f', \
        callback=function() return 7 end, flags={'no-writes'}}";
    assert_eq!(client.call_argv(&[b"FUNCTION", b"LOAD", library]), Value::bulk("lib"));
}

fn all_that_a_source_has_is_taken_over_and_followed(layout: Layout) {
    let cluster = Cluster::start(layout);
    let source = start_source("--requirepass secret");
    let mut there = Client::connect(source.port);
    assert_eq!(there.call("AUTH secret"), Value::ok());
    fill(&mut there);
    let follower = cluster.followers()[0];
    let mut here = cluster.client(follower);
    assert_eq!(here.call("SET mine v"), Value::ok());
    let own = cluster.nodes[cluster.leader()].port;
    let refused = here.call(&format!("REPLICAOF 127.0.0.1 {own}"));
    assert!(matches!(&refused, Value::Error(text) if text.contains("a node of this cluster")));
    // The password is set only after the first attempts.
    follow(&mut here, &source);
    let already = Value::Simple("OK Already connected to specified master".into());
    assert_eq!(here.call(&format!("REPLICAOF 127.0.0.1 {}", source.port)), already);
    assert_eq!(here.call("CONFIG SET masterauth secret"), Value::ok());
    wait::until_true("the link", LONG, || is_up(&mut here));
    assert_eq!(there.call_argv(&[b"CONFIG", b"SET", b"requirepass", b""]), Value::ok());
    wait_until_followed(&mut here, &source);
    check_same(&mut here, &source);
    assert_eq!(here.call("GET mine"), Value::Null);
    assert_eq!(here.call("FCALL f 0"), Value::Integer(7));
    assert_eq!(here.call("XPENDING stream group"), there.call("XPENDING stream group"));
    check_followed(&cluster, &mut here, &source);
}

/// Checks that the source's writes are replicated until the cluster is detached.
fn check_followed(cluster: &Cluster, here: &mut Client, source: &Node) {
    let mut there = source.client();
    // All nodes follow, and all refuse writes.
    let read_only = "READONLY You can't write against a read only replica.";
    for node in &cluster.nodes {
        let mut client = node.client();
        assert_eq!(client.call("SET k v"), Value::Error(read_only.into()));
        assert_eq!(client.info("master_link_status").as_deref(), Some("up"));
        assert_eq!(client.info("role").as_deref(), Some("master"));
    }
    // Subscribers here get the messages that are published at the source.
    let mut subscriber = cluster.client(cluster.followers()[0]);
    subscriber.call("SUBSCRIBE channel");
    for line in [
        "INCR number",
        "RPOPLPUSH list longlist",
        "SPOP set 3",
        "GEOSEARCHSTORE found geo FROMMEMBER Palermo BYRADIUS 1 km",
        "XREADGROUP GROUP group other STREAMS stream >",
        "XAUTOCLAIM stream group third 0 0",
        "COPY hash hash2",
        "MOVE string 3",
        "SWAPDB 9 10",
        "GETEX brief PX 500000",
        "SET gone v PX 1",
        "EVAL return(redis.call('INCRBYFLOAT','float','0.1')) 0",
        "PUBLISH channel message",
    ] {
        let reply = there.call(line);
        assert!(!matches!(reply, Value::Error(_)), "{line}: {reply:?}");
    }
    let Value::Array(message) = subscriber.receive().unwrap() else { panic!("no message") };
    assert_eq!(message.last(), Some(&Value::bulk("message")));
    there.call("MULTI");
    there.call("INCR number");
    there.call("INCR number");
    there.call("EXEC");
    wait_until_followed(here, source);
    check_same(here, source);
    // WAIT at the source counts this cluster, once a majority has the write.
    there.call("INCR number");
    assert_eq!(there.call("WAIT 1 10000"), Value::Integer(1));
    assert_eq!(here.call("GET number"), there.call("GET number"));
    assert!(there.info("slave0").is_some_and(|it| it.contains("state=online")));
    assert_eq!(here.call("REPLICAOF NO ONE"), Value::ok());
    assert_eq!(here.call("INCR number"), Value::Integer(12350));
    assert_eq!(here.info("master_host"), None);
    check_same_digests(cluster, &[0, 1, 2]);
}

fn large_values_come_in_parts(layout: Layout) {
    let cluster = Cluster::start(layout);
    let source = start_source("");
    let mut there = source.client();
    for group in 0..20 {
        // Values that the source cannot compress.
        let item = |number: usize| -> String {
            let seed = (group * 100 + number + 1) as u64;
            let part = |part: u64| (seed * 20 + part).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            (0..20).map(|number| format!("{:016x}", part(number))).collect()
        };
        let items = |each: &dyn Fn(String) -> String| {
            (0..100).map(|number| each(item(number))).collect::<Vec<_>>().join(" ")
        };
        let lines = [
            format!("RPUSH list {}", items(&|item| item)),
            format!("SADD set {}", items(&|item| item)),
            format!("HSET hash {}", items(&|item| format!("{item} {item}"))),
            format!("ZADD sorted {}", items(&|item| format!("0.5 {item}"))),
            format!("XADD stream * {}", items(&|item| item)),
            format!("APPEND string {}", items(&|item| item.repeat(2)).replace(' ', "")),
        ];
        there.pipeline(&lines).unwrap();
    }
    there.call("XGROUP CREATE stream group 0");
    there.call("XREADGROUP GROUP group consumer COUNT 3 STREAMS stream >");
    // An element that is too large for a part, and repeats too rarely to be compressed.
    let noise = (1..4000u64).flat_map(|it| it.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes());
    there.send(&encode(&[b"RPUSH", b"list", &Vec::from_iter(noise).repeat(80)])).unwrap();
    there.receive().unwrap();
    there.call("PEXPIREAT list 4000000000000");
    let mut here = cluster.client(cluster.leader());
    follow(&mut here, &source);
    wait_until_followed(&mut here, &source);
    check_same(&mut here, &source);
    let calls = here.call("INFO commandstats").text();
    assert!(calls.contains("cmdstat_raft.extend:calls="), "{calls}");
    check_same_digests(&cluster, &[0, 1, 2]);
}

/// Writes until stopped. Any duplicated or missing write shows in the data.
fn write_until(stop: &AtomicBool, port: u16) {
    let mut client = Client::connect(port);
    let mut number = 0;
    while !stop.load(Ordering::Relaxed) {
        let mut lines = vec!["MULTI".to_owned()];
        for _ in 0..5 {
            let key = number % 7;
            lines.push(format!("INCR counter{key}"));
            lines.push(format!("LPUSH list{key} {number}"));
            lines.push(format!("XADD stream{key} * n {number}"));
            lines.push(format!("SET brief{key} {number} PX 300"));
            lines.push(format!("GETEX brief{key} PX 900000"));
            number += 1;
        }
        lines.push("EXEC".to_owned());
        lines.push(format!("SELECT {}", number / 5 % 3));
        client.pipeline(&lines).unwrap();
        wait::rest(std::time::Duration::from_millis(5));
    }
}

fn a_stream_of_writes_is_applied_exactly_once_across_leaders(layout: Layout) {
    let mut cluster = Cluster::start(layout);
    let source = start_source("--repl-backlog-size 100mb");
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let _end = SetOnDrop(&stop);
        scope.spawn(|| write_until(&stop, source.port));
        let mut here = cluster.client(cluster.leader());
        follow(&mut here, &source);
        wait::until_true("the link", LONG, || is_up(&mut here));
        let replid = here.info("import_replid");
        for _ in 0..2 {
            let previous = cluster.leader();
            cluster.client(previous).call("RAFT.TRANSFER_LEADER");
            let leader = cluster.leader();
            let mut here = cluster.client(leader);
            let before = here.info("import_commands");
            wait::until_true("the next leader to go on", LONG, || {
                is_up(&mut here) && here.info("import_commands") != before
            });
        }
        let leader = cluster.leader();
        cluster.nodes[leader].kill();
        let next = (leader + 1) % 3;
        let mut here = cluster.client(next);
        let before = here.info("import_commands");
        wait::until_true("a survivor to go on", LONG, || {
            is_up(&mut here) && here.info("import_commands") != before
        });
        cluster.restart(leader, "");
        cluster.wait_until_complete();
        stop.store(true, Ordering::Relaxed);
        assert_eq!(here.info("import_replid"), replid);
    });
    let mut here = cluster.client(cluster.leader());
    wait_until_followed(&mut here, &source);
    check_same(&mut here, &source);
    // There was no second full synchronisation.
    assert!(source.client().info("sync_full").is_some_and(|count| count == "1"));
    assert_eq!(here.call("REPLICAOF NO ONE"), Value::ok());
    check_same_digests(&cluster, &[0, 1, 2]);
}

fn a_leader_that_dies_while_it_reads_the_snapshot_is_replaced(layout: Layout) {
    let mut cluster = Cluster::start(layout);
    let source = start_source("");
    let mut there = source.client();
    for group in 0..500 {
        let pairs: Vec<String> =
            (0..100).map(|number| format!("key{} {group}", group * 100 + number)).collect();
        there.call(&format!("MSET {}", pairs.join(" ")));
    }
    let leader = cluster.leader();
    let mut here = cluster.client((leader + 1) % 3);
    follow(&mut here, &source);
    wait::until_true("the snapshot to be read", LONG, || {
        let commands = here.info("import_commands").and_then(|text| text.parse::<u64>().ok());
        commands > Some(1000)
    });
    cluster.nodes[leader].kill();
    there.call("INCR behind");
    wait_until_followed(&mut here, &source);
    assert_eq!(here.call("DBSIZE"), Value::Integer(50_001));
    assert_eq!(here.call("GET behind"), Value::bulk("1"));
    assert_eq!(here.call("GET key49999"), Value::bulk("499"));
    assert_eq!(here.info("import_errors").as_deref(), Some("0"));
}

fn a_source_may_come_back_and_may_be_another(layout: Layout) {
    let cluster = Cluster::start(layout);
    let mut source = start_source("");
    source.client().call("SET k first");
    let mut here = cluster.client(cluster.leader());
    follow(&mut here, &source);
    wait_until_followed(&mut here, &source);
    source.kill();
    wait::until_true("the loss of the source", LONG, || !is_up(&mut here));
    assert_eq!(here.call("GET k"), Value::bulk("first"));
    assert!(matches!(here.call("SET k v"), Value::Error(_)));
    assert!(here.info("master_link_down_since_seconds").is_some());
    // The source has lost its data.
    source = support::servers::start("redis-server", source.port, "");
    source.client().call("SET other second");
    here.wait_for_reply("GET k", &Value::Null);
    wait_until_followed(&mut here, &source);
    assert_eq!(here.call("GET other"), Value::bulk("second"));
    let another = start_source("");
    another.client().call("SET k third");
    follow(&mut here, &another);
    here.wait_for_reply("GET k", &Value::bulk("third"));
    wait_until_followed(&mut here, &another);
    check_same(&mut here, &another);
    // No server listens there.
    let nobody = free_ports(1);
    assert_eq!(here.call(&format!("REPLICAOF 127.0.0.1 {nobody}")), Value::ok());
    assert_eq!(here.info("master_link_status").as_deref(), Some("down"));
    assert_eq!(here.call("CONFIG SET replica-read-only no"), Value::ok());
    assert_eq!(here.call("SET k own"), Value::ok());
    assert_eq!(here.call("REPLICAOF NO ONE"), Value::ok());
    assert_eq!(here.call("GET k"), Value::bulk("own"));
}

/// Other nodes may be behind, and with the split layout so may the threads of the same node.
#[test]
fn writes_are_accepted_as_soon_as_the_reply_allows_them() {
    let (cluster, nobody) = (Cluster::start(Layout::Split), free_ports(1));
    let (mut here, mut writers) = (cluster.client(0), [0, 1, 2].map(|it| cluster.client(it)));
    let permissions = ["CONFIG SET replica-read-only no", "REPLICAOF NO ONE"].repeat(150);
    let migrate = format!("MIGRATE 127.0.0.1 {nobody} none 0 1000");
    for (round, permission) in permissions.into_iter().enumerate() {
        let writer = &mut writers[round % 3];
        assert_eq!(here.call("CONFIG SET replica-read-only yes"), Value::ok());
        assert!(here.call(&format!("REPLICAOF 127.0.0.1 {nobody}")).text().starts_with("OK"));
        assert!(here.call(&migrate).text().starts_with("READONLY "));
        assert!(writer.call("SET k v").text().starts_with("READONLY "));
        let [_, _, aborted] = ["MULTI", "SET k v", "EXEC"].map(|it| writer.call(it).text());
        assert!(aborted.starts_with("EXECABORT ") && aborted.contains("READONLY "), "{aborted}");
        assert_eq!(here.call(permission), Value::ok());
        match round % 4 {
            0 | 1 => assert_eq!(writer.call("SET k v"), Value::ok()),
            _ => assert_eq!(here.call(&migrate).text(), "NOKEY"),
        }
    }
}

fn a_command_that_cannot_be_applied_fails_the_import(layout: Layout) {
    let cluster = Cluster::start(layout);
    let source = start_source("--databases 20");
    let mut there = source.client();
    there.call("SET k v");
    let mut here = cluster.client(cluster.leader());
    let mut blocked = cluster.client(0);
    blocked.send_command("BLPOP queue 0");
    cluster.nodes[0].wait_for("blocked_clients", "1");
    follow(&mut here, &source);
    let unblocked = blocked.receive().unwrap();
    assert!(unblocked.text().starts_with("UNBLOCKED "), "{unblocked:?}");
    wait_until_followed(&mut here, &source);
    there.call("SELECT 17");
    there.call("SET k v");
    let fails = |here: &mut Client, why: &str| {
        here.wait_for("import_state", "failed");
        let failure = here.info("import_failure").unwrap_or_default();
        assert!(failure.contains(why), "{failure}");
    };
    fails(&mut here, "database 17");
    assert_eq!(here.call("GET k"), Value::bulk("v"));
    // After a new full synchronisation, the unsupported database is found in the snapshot.
    follow(&mut here, &source);
    fails(&mut here, "the source has keys in database 17");
    there.call("FLUSHALL");
    there.call("SELECT 0");
    there.call("SET k w");
    follow(&mut here, &source);
    wait_until_followed(&mut here, &source);
    assert_eq!(here.call("GET k"), Value::bulk("w"));
}

#[test]
fn a_source_that_is_too_large_ends_the_import_and_not_the_node() {
    let _permit = crate::permit::heavy();
    let cluster = Cluster::start_many(1, Layout::Folded, "--memory-limit 160mb");
    let source = start_source("--enable-debug-command yes");
    let mut here = cluster.client(0);
    // Each is 200 MB, which the snapshot compresses to a few.
    let list = "for i = 1, 2000 do redis.call('RPUSH', 'list', ('x'):rep(100000)) end";
    let fills: [&[&[u8]]; 3] = [
        &[b"DEBUG", b"POPULATE", b"50000", b"key", b"4000"],
        &[b"DEBUG", b"POPULATE", b"20", b"key", b"10000000"],
        &[b"EVAL", list.as_bytes(), b"0"],
    ];
    for fill in fills {
        let mut there = source.client();
        assert_eq!(there.call("FLUSHALL"), Value::ok());
        there.send(&encode(fill)).unwrap();
        there.receive().unwrap();
        follow(&mut here, &source);
        wait::until_true("the failure", 2 * LONG, || {
            here.info("import_failure").is_some_and(|why| why.contains("does not fit into memory"))
        });
        assert_eq!(here.call("REPLICAOF NO ONE"), Value::ok());
        assert_eq!(here.call("FLUSHALL"), Value::ok());
    }
    assert!(peak_anonymous_memory(cluster.nodes[0].pid()) < 160 << 20);
}
