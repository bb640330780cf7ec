//! A large write needs memory on every node. It waits for that, and is refused if it cannot fit.

use std::sync::Arc;
use std::thread;

use super::client_memory::number;
use super::oversized::store;
use super::room::full_cache;
use super::slow_output::{connect, expect};
use crate::client::{Client, Value, encode};
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::permit;
use crate::process::peak_anonymous_memory;
use crate::wait::{self, LONG};

on_both_layouts!(
    a_flood_through_all_nodes_is_only_slowed_down,
    a_flood_does_not_empty_a_cache,
    uploads_of_many_values_take_turns_in_a_tight_cache,
    scripts_that_run_again_leave_other_uploads_their_memory,
    uploads_of_many_values_take_turns_in_a_store,
    writes_that_fit_only_alone_run_or_are_refused,
    a_write_is_refused_if_the_copy_of_its_argument_does_not_fit,
);

const MB: usize = 1_000_000;

/// Has this many clients of each node send `requests`, and returns the last reply of each.
fn send_everywhere(cluster: &Cluster, clients: usize, requests: &[Vec<u8>]) -> Vec<Value> {
    thread::scope(|scope| {
        let threads = Vec::from_iter([0, 1, 2].repeat(clients).into_iter().map(|node| {
            let mut client = cluster.client(node);
            scope.spawn(move || {
                requests.iter().for_each(|it| client.send(it).unwrap());
                requests.iter().map(|_| client.receive().unwrap()).last().unwrap()
            })
        }));
        threads.into_iter().map(|it| it.join().unwrap()).collect()
    })
}

fn check_unharmed(cluster: &mut Cluster) {
    cluster.check_alive();
    for node in cluster.iter() {
        assert!(peak_anonymous_memory(node.pid()) < 256 << 20, "{}", node.log());
        assert!(!node.log().contains("receiving a snapshot"), "{}", node.log());
    }
}

/// Each entry is larger than what the log keeps for a follower.
fn a_flood_through_all_nodes_is_only_slowed_down(layout: Layout) {
    let _permit = permit::whole_machine();
    let (mut cluster, value) = (store(layout, 100), vec![b'v'; 10 * MB]);
    for command in [&[&b"SET"[..], b"string"][..], &[b"HSET", b"hash", b"field"]].repeat(2) {
        let replies = send_everywhere(&cluster, 10, &[encode(&[command, &[&value]].concat())]);
        assert!(!replies.iter().any(|it| matches!(it, Value::Error(_))), "{replies:?}");
    }
    check_unharmed(&mut cluster);
}

fn a_flood_does_not_empty_a_cache(layout: Layout) {
    let _permit = permit::whole_machine();
    let (mut cluster, _) = full_cache(3, layout, "", 20_000);
    let keys =
        |cluster: &Cluster| cluster.client(0).call("DBSIZE").text().parse::<usize>().unwrap();
    let (before, set) = (keys(&cluster), encode(&[b"SET", b"large", &vec![b'v'; 20 * MB]]));
    assert_eq!(send_everywhere(&cluster, 8, &[set.clone(), set]), [(); 24].map(|()| Value::ok()));
    assert!(keys(&cluster) > before / 4, "{} of {before}", keys(&cluster));
    check_unharmed(&mut cluster);
}

fn mset(values: usize, len: usize) -> Vec<u8> {
    let (keys, value) = (Vec::from_iter((0..values).map(|it| it.to_string())), vec![b'v'; len]);
    let pairs = keys.iter().flat_map(|key| [key.as_bytes(), &value]);
    encode(&Vec::from_iter([&b"MSET"[..]].into_iter().chain(pairs)))
}

fn uploads_of_many_values_take_turns_in_a_tight_cache(layout: Layout) {
    let _permit = permit::whole_machine();
    let (mut cluster, _) = full_cache(3, layout, "--maxmemory 180mb", 20_000);
    assert_eq!(send_everywhere(&cluster, 3, &[mset(640, 64 << 10)]), [(); 9].map(|()| Value::ok()));
    check_unharmed(&mut cluster);
}

fn uploads_of_many_values_take_turns_in_a_store(layout: Layout) {
    let _permit = permit::whole_machine();
    let (mut cluster, request) = (store(layout, 125), [mset(240, 64 << 10)]);
    assert_eq!(send_everywhere(&cluster, 6, &request), [(); 18].map(|()| Value::ok()));
    check_unharmed(&mut cluster);
}

/// Each exceeds its first budget, and then gets all the memory that the data leaves free.
fn scripts_that_run_again_leave_other_uploads_their_memory(layout: Layout) {
    let _permit = permit::whole_machine();
    let (mut cluster, script) = (store(layout, 115), b"return redis.call('SET', 'k', ARGV[1])");
    let eval = [encode(&[b"EVAL", script, b"0", &vec![b'v'; 10 * MB]])];
    for _ in 0..5 {
        assert_eq!(send_everywhere(&cluster, 2, &eval), [(); 6].map(|()| Value::ok()));
    }
    check_unharmed(&mut cluster);
}

/// A node that is short of memory has all nodes refuse the writes of other clients.
#[test]
fn the_copies_of_a_large_write_do_not_fill_a_store() {
    let _permit = permit::whole_machine();
    let (mut cluster, request) = (store(Layout::Split, 162), mset(80_000, 100));
    let shortages = |it: &Cluster| it[1].log().matches("close to the memory limit").count();
    let (mut client, before) = (cluster.client(1), shortages(&cluster));
    for _ in 0..5 {
        client.send(&request).unwrap();
        assert_eq!(client.receive().unwrap(), Value::ok());
    }
    assert_eq!(shortages(&cluster), before, "{}", cluster[1].log());
    check_unharmed(&mut cluster);
}

fn writes_that_fit_only_alone_run_or_are_refused(layout: Layout) {
    let _permit = permit::whole_machine();
    let (mut cluster, value) = (store(layout, 155), vec![b'v'; 30 * MB]);
    let set = encode(&[b"SET", b"large", &value]);
    for requests in [vec![set.clone()], vec![encode(&[b"MULTI"]), set, encode(&[b"EXEC"])]] {
        for reply in send_everywhere(&cluster, 1, &requests) {
            let text = format!("{reply:?}");
            assert!(["OK", "OOM", "EXECABORT"].iter().any(|it| text.contains(it)), "{text}");
        }
        cluster.client(0).call("DEL large");
    }
    assert_eq!(cluster.client(0).call_argv(&[b"SET", b"large", &value]), Value::ok());
    check_unharmed(&mut cluster);
}

fn a_write_is_refused_if_the_copy_of_its_argument_does_not_fit(layout: Layout) {
    let _permit = permit::whole_machine();
    let (mut cluster, value) = (store(layout, 178), vec![b'v'; 30 * MB]);
    let mut client = cluster.client(1);
    for command in [&[&b"RPUSH"[..], b"k"][..], &[b"XADD", b"k", b"*", b"field"]] {
        let refusal = client.call_argv(&[command, &[&value]].concat()).text();
        assert!(refusal.starts_with("OOM the request is too large"), "{refusal}");
    }
    assert_eq!(client.call_argv(&[b"RPUSH", b"k", &value[..10 * MB]]), Value::Integer(1));
    check_unharmed(&mut cluster);
}

#[test]
fn slow_readers_make_way_for_the_write_of_another_node() {
    let _permit = permit::whole_machine();
    let (mut cluster, list) = (store(Layout::Split, 140), vec![&[b'e'; 1000][..]; 2000]);
    let mut admin = cluster.client(0);
    admin.call_argv(&[&[&b"RPUSH"[..], b"list"], &list[..]].concat());
    let (reply, slow) = (&encode(&list), Arc::new(()));
    thread::scope(|scope| {
        for mut reader in [(); 40].map(|()| connect(&cluster, "PING")) {
            let slow = Arc::downgrade(&slow);
            reader.send_command("LRANGE list 0 -1");
            scope.spawn(move || drop(expect(&reader, reply, || slow.strong_count() > 0)));
        }
        wait::until_true("parked reads", LONG, || number(&mut admin, "mem_parked_replies") > MB);
        let write = [&b"RPUSH"[..], b"large", &vec![b'v'; 32 * MB]];
        assert_eq!(cluster.client(1).call_argv(&write), Value::Integer(1));
        drop(slow);
    });
    check_unharmed(&mut cluster);
}

#[test]
fn uploads_make_way_for_a_snapshot() {
    let _permit = permit::whole_machine();
    let mut cluster = store(Layout::Split, 160);
    cluster.nodes[2].kill();
    (0..2).for_each(|it| cluster[it].pause());
    cluster.nodes[2].spawn();
    let request = encode(&[b"SET", b"k", &vec![b'v'; 10 * MB]]);
    let _uploads = [(); 12].map(|()| {
        let mut client = Client::wait_for_port(cluster[2].port);
        client.send(&request[..9 * MB]).unwrap();
        client
    });
    (0..2).for_each(|it| cluster[it].resume());
    cluster[2].wait_ready();
    assert!(!cluster[2].log().contains("refusing the snapshot"), "{}", cluster[2].log());
}
