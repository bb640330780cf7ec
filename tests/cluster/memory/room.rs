//! A full cache evicts for large requests, and small ones do not wait for them.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use crate::client::{Client, Value, encode, encode_line};
use crate::cluster::{Cluster, Layout, Node, check_same_digests, on_both_layouts, on_one_layout};
use crate::memory::pacing::launch_behind;
use crate::permit;
use crate::process::peak_anonymous_memory;
use crate::wait::{self, LONG};
use crate::writers::alongside;

permit::exclusive!(on_both_layouts: a_full_cache_takes_requests_of_a_quarter_of_its_size);

on_both_layouts!(
    a_cache_keeps_its_size_when_its_values_get_smaller,
    a_pipeline_of_short_requests_with_large_results_runs_in_order,
);

on_one_layout!(
    a_low_maxmemory_costs_only_the_keys_that_must_go,
    the_room_of_a_dead_leader_goes_to_the_next_request,
    an_upload_has_room_only_while_it_needs_it_and_makes_progress,
    an_upload_passes_a_slow_one_that_has_room,
    a_small_request_passes_unfinished_uploads,
    a_slow_upload_outlasts_the_stalled_ones,
);

const MB: usize = 1 << 20;

pub(super) fn full_cache(
    nodes: u16,
    layout: Layout,
    options: &str,
    value_bytes: usize,
) -> (Cluster, usize) {
    let options = format!("--memory-limit 256mb --maxmemory-policy allkeys-lrm {options}");
    let cluster = Cluster::start_many(nodes, layout, &options);
    cluster.iter().for_each(Node::wait_for_level);
    let mut client = cluster.client(0);
    client.wait_for("mem_ceiling", &(256 * MB).to_string());
    let bound = client.number("mem_bound");
    fill(&mut client, "old", bound, value_bytes);
    (cluster, bound)
}

fn fill(client: &mut Client, prefix: &str, bytes: usize, len: usize) {
    for batch in 0..bytes.div_ceil(MB) {
        let write = |key| format!("SETRANGE {prefix}:{batch}:{key} {len} x");
        let replies = client.pipeline(&Vec::from_iter((0..MB / len).map(write))).unwrap();
        let error = replies.iter().find(|it| matches!(it, Value::Error(_)));
        assert_eq!(error, None, "{prefix}:{batch}: {}", client.call("INFO memory").text());
    }
}

/// Writes values of 8,000 bytes in one transaction. Returns how many of them are already evicted.
fn store(client: &mut Client, prefix: &str, bytes: usize) -> usize {
    let keys = Vec::from_iter((0..bytes / 8000).map(|key| format!("{prefix}:{key}")));
    client.send_command("MULTI");
    for key in &keys {
        client.send(&encode(&[b"SET", key.as_bytes(), &[b'v'; 8000]])).unwrap();
    }
    client
        .send(&["EXEC", &format!("EXISTS {}", keys.join(" "))].map(encode_line).concat())
        .unwrap();
    let reply = (0..keys.len() + 2).map(|_| client.receive().unwrap()).last().unwrap();
    assert!(matches!(reply, Value::Array(_)), "{reply:?}");
    let Ok(Value::Integer(kept)) = client.receive() else { panic!("no count") };
    keys.len() - kept as usize
}

fn check_peaks(cluster: &Cluster) {
    for node in cluster.iter() {
        assert!((peak_anonymous_memory(node.pid()) as usize) < 256 * MB, "{}", node.log());
    }
}

fn a_full_cache_takes_requests_of_a_quarter_of_its_size(layout: Layout) {
    let (cluster, bound) = full_cache(3, layout, "", 20_000);
    let mut clients = [0, 1, 2].map(|position| cluster.client(position));
    let (value, [first, second, third]) = (vec![b'v'; bound / 4], &mut clients);
    assert_eq!(store(second, "alone", bound / 4), 0);
    fill(first, "more", bound / 2, 20_000);
    thread::scope(|scope| {
        scope.spawn(|| store(first, "new", bound / 4));
        scope.spawn(|| assert_eq!(second.call_argv(&[b"SET", b"string", &value]), Value::ok()));
        assert_eq!(third.call_argv(&[b"RPUSH", b"list", &value]), Value::Integer(1));
    });
    first.wait_for("mem_reserved", "0");
    check_peaks(&cluster);
    check_same_digests(&cluster, &cluster.all());
}

/// With this `maxmemory`, each of the large results needs more than the free memory.
fn a_pipeline_of_short_requests_with_large_results_runs_in_order(layout: Layout) {
    let _permit = permit::whole_machine();
    let script = "redis.call('INCR','runs')return(redis.call('SETRANGE','large',ARGV[1],'x'))";
    let len = 170 * MB / 4;
    let grow = format!("SETRANGE large {len} x");
    // Each gets a new cache, since nothing is evicted for a request while a voter is short of
    // memory, as it may be just after the other.
    for (large, runs) in [(grow, 0), (format!("EVAL {script} 1 runs {len}"), 1)] {
        let (cluster, bound) = full_cache(3, layout, "--maxmemory 170mb", 20_000);
        let mut client = cluster.client(cluster.followers()[0]);
        for node in cluster.iter() {
            node.wait_for("mem_is_short", "no");
            node.wait_for("mem_bound", &bound.to_string());
        }
        let lines = [large, "APPEND large y".into(), "STRLEN large".into(), "DEL large".into()];
        let expected = [len + 1, len + 2, len + 2, 1].map(|it| Value::Integer(it as i64));
        assert_eq!(client.pipeline(&lines).unwrap(), expected, "{}", lines[0]);
        assert!(client.number::<usize>("used_memory") > bound / 2);
        assert_eq!(client.call("INCRBY runs 0"), Value::Integer(runs));
        check_peaks(&cluster);
        check_same_digests(&cluster, &cluster.all());
    }
}

/// Each result exhausts the node's memory until the evicted keys are returned to the system.
#[test]
fn other_writers_wait_for_a_large_result_and_are_not_refused() {
    let _permit = permit::heavy();
    let (cluster, bound) = full_cache(1, Layout::Split, "--maxmemory 170mb", 20_000);
    let (node, is_over, len) = (&cluster[0], AtomicBool::new(false), bound as i64 / 3);
    let write = |mut client: Client| {
        while !is_over.load(Relaxed) {
            assert_eq!(client.call("SET small value"), Value::ok(), "{}", node.log());
        }
    };
    alongside(&is_over, vec![node.client()], write, || {
        let mut client = node.client();
        for round in ["first", "second", "third"] {
            node.wait_for("mem_is_short", "no");
            assert_eq!(client.call(&format!("SETRANGE large {len} x")), Value::Integer(len + 1));
            assert_eq!(client.call("DEL large"), Value::Integer(1));
            fill(&mut client, round, bound / 2, 20_000);
        }
    });
    check_peaks(&cluster);
}

/// A backup would keep the keys that are evicted for a large result, so one of the two must fail.
#[test]
fn large_results_abort_only_the_first_attempt_of_a_backup() {
    let _permit = permit::heavy();
    let (cluster, bound) = full_cache(1, Layout::Split, "--maxmemory 170mb", 20_000);
    let (node, mut client) = (&cluster[0], cluster.client(0));
    let mut grow = || {
        let len = bound as i64 / 3;
        node.wait_for("mem_is_short", "no");
        assert_eq!(client.call(&format!("SETRANGE large {len} x")), Value::Integer(len + 1));
        assert_eq!(client.call("DEL large"), Value::Integer(1));
    };
    grow();
    let mut rounds = 0..;
    let completes = [170, 127].map(|megabytes| {
        // After a shortage, a cache regains its bound only as it fills.
        wait::until_true("a full cache of that size", LONG, || {
            fill(&mut node.client(), &rounds.next().unwrap().to_string(), 4 * MB, 20_000);
            let [bound, used] = ["mem_bound", "used_memory"].map(|it| node.number::<usize>(it));
            bound / MB == megabytes && used + 4 * MB > bound
        });
        let (mut reader, mut file) = (node.client(), vec![0; 100]);
        assert_eq!(reader.call("REPLCONF capa eof rdb-only 1"), Value::ok());
        reader.send_command("SYNC");
        reader.socket().read_exact(&mut file).unwrap();
        grow();
        reader.socket().read_to_end(&mut file).ok();
        file.ends_with(&file.trim_ascii_start()["$EOF:".len()..][..40])
    });
    assert_eq!(completes, [false, true], "{}", node.log());
    check_peaks(&cluster);
}

/// Each hop takes longer than two election timeouts.
#[test]
fn a_transaction_that_blocks_the_links_crosses_each_once_and_causes_no_election() {
    const BYTES: usize = 24 * MB;
    let _permit = permit::heavy();
    let carried = Arc::new(AtomicUsize::new(0));
    let launch = |options: &str| {
        let carried = Arc::clone(&carried);
        let link = move |bytes: &[u8]| {
            carried.fetch_add(bytes.len(), Relaxed);
            wait::rest(Duration::from_nanos(80 * bytes.len() as u64));
        };
        let common = "--memory-limit 512mb --raft.election-timeout 1000";
        let node = launch_behind(link, &format!("{common} {options}"));
        node.wait_ready();
        node
    };
    let leader = launch("--layout split");
    let join = |layout| launch(&format!("--layout {layout} --join 127.0.0.1:{}", leader.port));
    let nodes = [&leader, &join("split"), &join("folded")];
    wait::until_true("three voters", LONG, || leader.voters() == 3);
    nodes.iter().for_each(|node| node.wait_for_level());
    let upheavals = || {
        nodes.map(|node| {
            assert_eq!(node.client().call("DEL nothing"), Value::Integer(0));
            ["raft_current_term", "raft_snapshots_received"].map(|it| node.number::<u64>(it))
        })
    };
    let before = upheavals();
    for node in &nodes[..2] {
        assert_eq!(store(&mut node.client(), "bulk", BYTES), 0);
        assert_eq!(upheavals(), before, "{}", leader.log());
    }
    // A busy machine can make a link slow enough for one retransmission.
    assert!(carried.load(Relaxed) < 6 * BYTES, "{carried:?}");
}

#[test]
fn a_value_that_is_larger_than_the_cache_costs_no_keys() {
    let _permit = permit::heavy();
    let (cluster, bound) = full_cache(1, Layout::Folded, "--client-query-buffer-limit 1gb", 10_000);
    let mut client = cluster.client(0);
    let refusal = client.call_argv(&[b"SET", b"huge", &vec![b'v'; 300 * MB]]).text();
    assert!(refusal.starts_with("OOM the request is too large"), "{refusal}");
    assert!(client.number::<usize>("used_memory") > bound / 10 * 9);
}

fn a_low_maxmemory_costs_only_the_keys_that_must_go(layout: Layout) {
    let _permit = permit::heavy();
    let (cluster, bound) = full_cache(1, layout, "--maxmemory 60mb", 20_000);
    let mut client = cluster.client(0);
    assert_eq!(store(&mut client, "new", bound / 4), 0);
    assert!(client.number::<usize>("used_memory") > bound / 10 * 9);
    assert_eq!(client.call("FLUSHALL"), Value::ok());
    let evicted: usize = client.number("evicted_keys");
    assert_eq!(["a", "b", "c"].map(|prefix| store(&mut client, prefix, bound / 4)), [0; 3]);
    assert_eq!(client.number::<usize>("evicted_keys"), evicted, "there was room");
}

fn the_room_of_a_dead_leader_goes_to_the_next_request(layout: Layout) {
    let _permit = permit::heavy();
    let (mut cluster, bound) = full_cache(3, layout, "", 20_000);
    let (leader, mut client) = (cluster.leader(), cluster.client(cluster.followers()[0]));
    // No net role has this number, so none ends the turn.
    assert_eq!(cluster.client(leader).call("RAFT.SETTING ROOM 63 1 1 1 1"), Value::ok());
    thread::scope(|scope| {
        let writer = scope.spawn(|| store(&mut client, "new", bound / 8));
        let reserved = || cluster[leader].number::<usize>("mem_reserved");
        wait::until_true("a second reservation", LONG, || reserved() > bound / 8);
        assert!(!writer.is_finished());
        cluster[leader].kill();
    });
    client.wait_for("mem_reserved", "0");
}

fn an_upload_has_room_only_while_it_needs_it_and_makes_progress(layout: Layout) {
    let _permit = permit::heavy();
    let request = encode(&[b"SET", b"k", &vec![b'v'; 28 * MB]]);
    let (roomy, _) = full_cache(1, layout, "", 20_000);
    let mut client = roomy.client(0);
    client.send(&request[..27 * MB]).unwrap();
    let received = || roomy[0].number::<usize>("mem_pool_clients");
    wait::until_true("the upload", LONG, || received() >= 27 * MB);
    assert_eq!(roomy.client(0).call("SET small value"), Value::ok());
    assert_eq!(roomy[0].number::<usize>("mem_reserved"), 0);

    let (tight, _) = full_cache(1, layout, "--maxmemory 180mb", 20_000);
    let mut client = tight.client(0);
    client.send(&request[..100]).unwrap();
    wait::until_true("a reservation", LONG, || tight[0].number::<usize>("mem_reserved") > 0);
    tight[0].wait_for("mem_reserved", "0");
}

fn an_upload_passes_a_slow_one_that_has_room(layout: Layout) {
    let _permit = permit::heavy();
    let (cluster, _) = full_cache(1, layout, "--maxmemory 180mb", 20_000);
    let request = encode(&[b"SET", b"k", &vec![b'v'; 28 * MB]]);
    let ([mut slow, mut fast], mut pieces) =
        ([0, 0].map(|it| cluster.client(it)), request.chunks(8000));
    slow.send(pieces.next().unwrap()).unwrap();
    wait::until_true("a reservation", LONG, || cluster[0].number::<usize>("mem_reserved") > 0);
    thread::scope(|scope| {
        let other = scope.spawn(|| fast.send(&request).and_then(|()| fast.receive()).unwrap());
        while !other.is_finished() {
            slow.send(pieces.next().expect("the other upload is still waiting")).unwrap();
            wait::rest(Duration::from_millis(15));
        }
        assert_eq!(other.join().unwrap(), Value::ok());
    });
    pieces.for_each(|piece| slow.send(piece).unwrap());
    assert_eq!(slow.receive().unwrap(), Value::ok());
    check_peaks(&cluster);
}

fn a_small_request_passes_unfinished_uploads(layout: Layout) {
    let _permit = permit::heavy();
    let (cluster, _) = full_cache(1, layout, "", 20_000);
    let announce = |len: usize| {
        let mut client = cluster.client(0);
        client.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${len}\r\nv").as_bytes()).unwrap();
        client
    };
    let _uploads =
        Vec::from_iter([[2 * MB; 100], [30_000; 100]].concat().into_iter().map(announce));
    let mut client = cluster.client(0);
    for _ in 0..20 {
        assert_eq!(client.call_argv(&[b"SET", b"page", &[b'v'; 30_000]]), Value::ok());
    }
    // The uploads do not all fit, so their queue moves only when most have been disconnected.
    assert!(client.number::<usize>("evicted_clients") < 20);
    check_peaks(&cluster);
}

fn a_slow_upload_outlasts_the_stalled_ones(layout: Layout) {
    let _permit = permit::heavy();
    let (cluster, _) = full_cache(1, layout, "", 20_000);
    let request = encode(&[b"SET", b"k", &vec![b'v'; 3 * MB]]);
    let (start, rest) = request.split_at(100);
    let [mut slow, _stalled @ ..] = [(); 100].map(|()| {
        let mut client = cluster.client(0);
        client.send(start).unwrap();
        client
    });
    let (mut admin, mut pieces) = (cluster.client(0), rest.chunks(1500));
    while admin.number::<usize>("evicted_clients") < 60 {
        slow.send(pieces.next().expect("the stalled uploads are still connected")).unwrap();
        wait::rest(Duration::from_millis(15));
    }
    pieces.for_each(|piece| slow.send(piece).unwrap());
    assert_eq!(slow.receive().unwrap(), Value::ok());
}

fn a_cache_keeps_its_size_when_its_values_get_smaller(layout: Layout) {
    let _permit = permit::heavy();
    let options = "--maxmemory 160mb --maxmemory-policy allkeys-random";
    let (cluster, bound) = full_cache(1, layout, options, 100_000);
    let mut client = cluster.client(0);
    for round in 0..16 {
        fill(&mut client, &round.to_string(), 8 * MB, 2000);
        let size: usize = client.number("used_memory");
        assert!(size > bound / 10 * 9, "{size} in round {round}");
    }
    check_peaks(&cluster);
}
