//! A full compressed cache through everything that moves its data. Its plain values would need more
//! than twice its size.

use std::ops::Range;
use std::thread;

use support::client::{Client, Value};
use support::cluster::{Cluster, Layout, check_digests, wait_until_applied};
use support::node::Node;
use support::permit;
use support::process::{binary, free_ports, run_tool};
use support::rng::Rng;
use support::scratch::Scratch;
use support::servers;
use support::shards::Shards;
use support::wait::{self, LONG};

const CACHE: &str = "--maxmemory 4mb --maxmemory-policy allkeys-lru --noeviction-databases 1";
const BOUND: u64 = 4 << 20;

const PROTECTED_KEYS: u64 = 100;

/// 2 kB, of which a dictionary has most. Without one, it shrinks only by half.
fn value(number: u64) -> String {
    let digits = |seed, words| {
        let mut rng = Rng::new(seed);
        String::from_iter((0..words).map(|_| format!("{:016x}", rng.next())))
    };
    digits(number % 3, 85) + &digits(number + 3, 40)
}

fn start(count: u16, layout: Layout, options: &str) -> Cluster {
    let cluster = Cluster::start_many(count, layout, &format!("{CACHE} {options}"));
    cluster.iter().for_each(Node::wait_for_level);
    cluster
}

fn enable(client: &mut Client) {
    assert_eq!(client.call("CONFIG SET compress-values yes"), Value::ok());
}

/// Writes as a bulk load does, so that no key is evicted while compression could make room.
fn write(client: &mut Client, keys: Range<u64>) {
    for keys in Vec::from_iter(keys).chunks(100) {
        let sets = Vec::from_iter(keys.iter().map(|key| format!("SET k{key} {}", value(*key))));
        assert!(client.pipeline(&sets).unwrap().iter().all(|reply| *reply == Value::ok()));
        client.wait_for("compression_is_behind", "0");
    }
}

fn protected_client(node: &Node) -> Client {
    let mut client = node.client();
    assert_eq!(client.call("SELECT 1"), Value::ok());
    client
}

/// Writes until the cache is about full. Returns the range of its keys, and how many it holds.
fn fill(node: &Node) -> (Range<u64>, u64) {
    let (mut client, mut end) = (node.client(), 0);
    write(&mut protected_client(node), 0..PROTECTED_KEYS);
    while client.number::<u64>("compressed_stored_bytes") < BOUND * 11 / 16 {
        write(&mut client, end..end + 200);
        end += 200;
    }
    wait_until_swept(&mut client);
    let count = intact_keys(&mut client, 0..end);
    assert!(count * 2000 > 2 * BOUND, "only {count} keys");
    (0..end, count)
}

fn wait_until_swept(client: &mut Client) {
    wait::until_true("all values are compressed", LONG, || {
        let values = client.number::<i64>("compressed_values");
        client.call("DBSIZE") == Value::Integer(values - PROTECTED_KEYS as i64)
    });
}

/// How many of the keys exist. Fails if one has a wrong value.
fn intact_keys(client: &mut Client, keys: Range<u64>) -> u64 {
    let mut count = 0;
    for keys in Vec::from_iter(keys).chunks(500) {
        let gets = Vec::from_iter(keys.iter().map(|key| format!("GET k{key}")));
        for (key, reply) in keys.iter().zip(client.pipeline(&gets).unwrap()) {
            assert!(
                reply == Value::Null || reply == Value::bulk(&value(*key)),
                "k{key}: {reply:?}"
            );
            count += u64::from(reply != Value::Null);
        }
    }
    count
}

#[track_caller]
fn check_brought_back(node: &Node, (keys, count): &(Range<u64>, u64)) {
    let mut client = node.client();
    wait::until_true("the bound", LONG, || client.number::<u64>("used_memory") <= BOUND);
    assert_eq!(intact_keys(&mut client, keys.clone()), *count);
    assert_eq!(intact_keys(&mut protected_client(node), 0..PROTECTED_KEYS), PROTECTED_KEYS);
}

#[track_caller]
fn tool(line: &str, node: &Node) -> String {
    let (succeeded, output) = run_tool(&binary(), &format!("{line} -t 30 -p {}", node.port));
    assert!(succeeded, "{line}: {output}");
    output
}

#[test]
fn it_survives_a_new_leader_a_replacement_a_flush_and_being_turned_off() {
    let mut cluster = start(3, Layout::Split, "--compress-values yes");
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    let mut client = cluster.client(follower);
    client.wait_for("compression_enabled", "1");
    let (keys, _) = fill(&cluster[follower]);
    let mut protected = protected_client(&cluster[follower]);
    assert_eq!(protected.call("OBJECT ENCODING k0"), Value::bulk("compressed"));

    cluster[leader].kill();
    write(&mut client, keys.end..keys.end + 300);
    wait_until_swept(&mut client);
    cluster.iter().filter(|it| it.port != cluster[leader].port).for_each(|node| {
        assert_eq!(node.client().call("RAFT.DEBUG COMPACT"), Value::ok());
    });
    cluster.restart(leader, "");
    cluster.wait_until_complete();
    check_digests(&cluster.ports());
    wait_until_applied(cluster.iter());
    let sizes = Vec::from_iter(cluster.iter().map(|node| node.number::<u64>("used_memory")));
    assert_eq!(sizes, [sizes[0]; 3]);
    let held = (0..keys.end + 300, intact_keys(&mut cluster.client(leader), 0..keys.end + 300));

    assert_eq!(client.call("FLUSHALL"), Value::ok());
    assert_eq!(client.number::<u64>("compression_dictionary_bytes"), 0);
    tool("restore --snapshot --keep-existing --yes", &cluster[follower]);
    check_brought_back(&cluster[follower], &held);

    assert_eq!(client.call("CONFIG SET compress-values no"), Value::ok());
    check_brought_back(&cluster[leader], &held);
    write(&mut client, 0..3000);
    assert_eq!(client.call("OBJECT ENCODING k2999"), Value::bulk("raw"));
    client.call("DELMATCH *");
    protected.call("DELMATCH *");
    client.wait_for("compression_dictionary_bytes", "0");
    check_digests(&cluster.ports());
}

#[test]
fn a_cold_start_a_restore_and_an_import_bring_it_back() {
    let (source, folder) = (start(1, Layout::Folded, ""), Scratch::folder("backups"));
    enable(&mut source.client(0));
    let held = fill(&source[0]);
    // What was compressed stays so, whatever the setting has become.
    assert_eq!(source.client(0).call("CONFIG SET compress-values no"), Value::ok());
    tool(&format!("backup {folder}"), &source[0]);
    let restarted = Cluster::listed(1, &format!("--layout folded {CACHE} --load {folder}"));
    let restarted = restarted.started();
    restarted[0].wait_for_level();
    check_brought_back(&restarted[0], &held);
    let sizes = |node: &Node| {
        ["used_memory", "compressed_values", "compressed_stored_bytes"]
            .map(|it| node.number::<u64>(it))
    };
    assert_eq!(sizes(&restarted[0]), sizes(&source[0]));
    drop(restarted);

    let names = std::fs::read_dir(&folder.0).unwrap().map(|it| it.unwrap().file_name());
    let name = names.map(|it| it.into_string().unwrap()).find(|it| it.ends_with(".rdb")).unwrap();
    for program in [servers::redis(), servers::valkey()] {
        let options = format!("--dir {folder} --dbfilename {name}");
        let server = servers::start(&program, free_ports(1), &options);
        server.wait_for("loading", "0");
        assert_eq!(intact_keys(&mut server.client(), held.0.clone()), held.1, "{program}");
    }

    let target = start(1, Layout::Folded, "");
    let output = tool(&format!("restore {folder} --yes"), &target[0]);
    assert!(!output.contains("Warning"), "{output}");
    check_brought_back(&target[0], &held);
    assert_eq!(sizes(&target[0]), sizes(&source[0]));

    // The key that brings the dictionary is skipped, since it exists.
    let mut client = target.client(0);
    assert_eq!(client.call("FLUSHALL"), Value::ok());
    let sets =
        Vec::from_iter(held.0.clone().filter(|it| it % 50 != 0).map(|it| format!("SET k{it} new")));
    client.pipeline(&sets).unwrap();
    tool(&format!("restore {folder} --yes --keep-existing"), &target[0]);
    assert_eq!(client.call("GET k100"), Value::bulk(&value(100)));

    // A replica gets plain values.
    enable(&mut client);
    assert_eq!(client.call("FLUSHALL"), Value::ok());
    client.call(&format!("REPLICAOF 127.0.0.1 {}", source[0].port));
    client.wait_for("master_link_status", "up");
    wait::until_true("the bound", LONG, || client.number::<u64>("used_memory") <= BOUND);
    assert_eq!(client.call("REPLICAOF NO ONE"), Value::ok());
    let found = intact_keys(&mut client, held.0.clone());
    assert!(found >= held.1 * 95 / 100, "{found} of {} keys", held.1);
    assert_eq!(intact_keys(&mut protected_client(&target[0]), 0..PROTECTED_KEYS), PROTECTED_KEYS);

    assert_eq!(client.call("CONFIG SET maxmemory 2mb"), Value::ok());
    let output = tool(&format!("restore {folder} --yes --flush --ignore-size"), &target[0]);
    assert!(output.contains("Warning: the cache evicted "), "{output}");
}

#[test]
fn its_slots_move_to_a_shard_that_could_not_hold_them_plain() {
    let options = "--maxmemory 8mb --maxmemory-policy allkeys-lru --compress-values yes";
    let mut shards = Shards::start_with(1, 1, options);
    let added = shards.add(1);
    let [mut source, mut target] = [0, added].map(|at| shards.shards[at].client(0));
    let gets = Vec::from_iter((0..9000).map(|key| format!("GET {{tag}}{key}")));
    for keys in Vec::from_iter(0..9000).chunks(100) {
        let sets =
            Vec::from_iter(keys.iter().map(|key| format!("SET {{tag}}{key} {}", value(*key))));
        source.pipeline(&sets).unwrap();
        source.wait_for("compression_is_behind", "0");
    }
    let before = source.pipeline(&gets).unwrap();
    assert!(before.iter().filter(|it| **it != Value::Null).count() > 8000);
    assert_eq!(source.call("CONFIG SET compress-values no"), Value::ok());
    assert_eq!(target.call("CONFIG SET compress-values no"), Value::ok());
    let compressed = source.number::<u64>("compressed_values");
    shards.migrate("{tag}", 0, added);
    assert!(target.pipeline(&gets).unwrap() == before);
    assert!(target.number::<u64>("compressed_values") >= compressed);
    assert!(!shards.shards[0][0].log().contains("lacks the memory"), "it needed several attempts");
}

#[test]
fn concurrent_writers_are_not_refused_by_a_store_that_has_room_for_compressed_values() {
    let _permit = permit::heavy();
    let cluster = Cluster::start_many(3, Layout::Split, "--maxmemory 48mb --compress-values yes");
    cluster.iter().for_each(Node::wait_for_level);
    for (repeats, pipeline) in [(15, 16), (500, 1), (1500, 1)] {
        let value = value(0).repeat(repeats);
        // Twice the limit in all.
        let rounds = (96 << 20) / (12 * pipeline * value.len());
        let write = &|writer: usize| {
            let mut client = cluster.client(writer % 3);
            for round in 0..rounds {
                let set = |at| format!("SET k{writer}-{round}-{at} {value}");
                let replies = client.pipeline(&Vec::from_iter((0..pipeline).map(set))).unwrap();
                assert_eq!(replies, vec![Value::ok(); pipeline], "{repeats}");
            }
        };
        thread::scope(|scope| (0..12).for_each(|it| drop(scope.spawn(move || write(it)))));
        assert_eq!(cluster.client(0).call("FLUSHALL"), Value::ok());
    }
}

#[test]
fn a_full_store_of_hashes_and_long_strings_comes_back_with_every_key() {
    const STORE: &str = "--layout folded --enable-debug-command yes";
    const KEYS: i64 = 1000;
    let source = Cluster::listed(1, &format!("{STORE} --compress-values yes")).started();
    let (folder, mut client) = (Scratch::folder("backups"), source.client(0));
    source[0].wait_for_level();
    let long = value(0).repeat(250);
    assert_eq!(client.call(&format!("SET page {long}")), Value::ok());
    assert_eq!(client.call(&format!("HSET entry age 1 body {long}")), Value::Integer(2));
    let add = |key| format!("HSET k{key} name mail data {}", value(key as u64));
    client.pipeline(&Vec::from_iter((2..KEYS).map(add))).unwrap();
    assert_eq!(client.call("CONFIG SET maxmemory 1"), Value::ok());
    client.wait_for("compressed_values", &KEYS.to_string());
    let limit = client.number::<u64>("used_memory") - 1;
    assert_eq!(client.call(&format!("CONFIG SET maxmemory {limit}")), Value::ok());
    assert!(limit < 3 << 19 && client.call(&add(0)).text().starts_with("OOM"), "{limit}");

    assert_eq!(client.call("CONFIG SET compress-values no"), Value::ok());
    assert_eq!(client.call("HDEL entry age"), Value::Integer(1));
    assert_eq!(client.call("DEL k2 k3"), Value::Integer(2));
    let state = |node: &Node| {
        let digest = node.client().call("DEBUG DIGEST").text();
        (digest, node.number::<i64>("compressed_values"))
    };
    let expected = state(&source[0]);
    assert_eq!((expected.0.len(), expected.1), (40, KEYS - 2), "{expected:?}");
    tool(&format!("backup {folder}"), &source[0]);
    let options = format!("{STORE} --maxmemory {limit} --load {folder}");
    let restarted = Cluster::listed(1, &options).started();
    restarted[0].wait_for_level();
    wait::until_true("the cold start", LONG, || state(&restarted[0]) == expected);

    assert_eq!(client.call("FLUSHALL"), Value::ok());
    tool("restore --snapshot --keep-existing --yes", &source[0]);
    assert_eq!(state(&source[0]), expected);
}
