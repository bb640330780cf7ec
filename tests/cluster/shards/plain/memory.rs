//! The memory that splitting and merging take on the client's node.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use socket2::SockRef;
use support::client::{Value, encode};
use support::permit;
use support::process::peak_anonymous_memory;
use support::shards::Shards;
use support::wait::{self, LONG};

use super::{check, client, next, start};

const MB: usize = 1_000_000;

fn start_small(count: usize, layout: &str) -> Shards {
    start(count, 1, &format!("--memory-limit 256mb --split-transactions yes --layout {layout}"))
}

fn keys(count: usize) -> String {
    Vec::from_iter((0..count).map(|key| key.to_string())).join(" ")
}

fn fill(shards: &Shards, count: usize, len: usize) {
    let it = &mut client(shards, 0);
    (0..count)
        .for_each(|key| check(it, &format!("SETRANGE {key} {} x", len - 1), &len.to_string()));
}

fn string_bytes(reply: &Value) -> usize {
    match reply {
        Value::Bulk(bytes) => bytes.len(),
        Value::Array(items) => items.iter().map(string_bytes).sum(),
        Value::Error(text) => panic!("{text}"),
        _ => 0,
    }
}

fn check_peaks(shards: &Shards) {
    for node in shards.shards.iter().map(|shard| &shard[0]) {
        let peak = peak_anonymous_memory(node.pid()) >> 20;
        assert!(peak < 256, "{peak} MiB: {}", node.log());
    }
}

#[test]
fn a_request_is_refused_only_if_its_parts_or_their_replies_cannot_fit() {
    let _permit = permit::heavy();
    let shards = start_small(3, "split");
    let it = &mut client(&shards, 0);
    let (many, long) = (keys(10_000), "p".repeat(20_000));
    let huge = format!("JSON.MGET {many} {long}");
    check(it, &format!("{huge}; MULTI; SET a 1; {huge}; EXEC; GET a"), "-OOM OK -EXECABORT Null");
    check(it, &format!("JSON.MGET a b {long}; EXISTS {many}"), "[Null Null] 0");

    fill(&shards, 100, 2 * MB);
    for all in [keys(100), format!("1 {} {}", ["0"; 20].join(" "), keys(90))] {
        check(it, &format!("MGET {all}; INCR a; DEL a"), "-OOM 1 1");
    }
    assert_eq!(string_bytes(&it.call(&format!("MGET {}", keys(20)))), 40 * MB);
    check_peaks(&shards);
}

#[test]
fn a_burst_of_large_merged_replies_is_served_in_turn() {
    let _permit = permit::heavy();
    for layout in ["folded", "split"] {
        check_burst(layout, 2000, 100, 40);
        // That is more than the recommended amount of data.
        check_burst(layout, 3200, 200, 20);
        // The replies of the clients that await their turn fill the pool.
        check_burst(layout, 3200, 20, 80);
    }
}

/// The values have 100 kB each.
fn check_burst(layout: &str, values: usize, clients: usize, keys_per_read: usize) {
    let shards = start_small(2, layout);
    fill(&shards, values, MB / 10);
    let read = format!("MGET {}", keys(keys_per_read));
    let transaction = ["MULTI", &read, "INCR n", "EXEC"].map(String::from);
    // A failed transaction keeps no reservation.
    let mut idle = [(); 50].map(|()| client(&shards, 0));
    idle.iter_mut().for_each(|it| check(it, "MULTI; MGET a b; GET; EXEC", "OK -ERR -EXECABORT"));
    thread::scope(|scope| {
        for requests in [&transaction[1..2], &transaction].repeat(clients / 2) {
            let mut it = client(&shards, 0);
            // The last client waits for all the others.
            it.set_timeout(4 * LONG).unwrap();
            scope.spawn(move || {
                let replies = Value::Array(it.pipeline(requests).unwrap());
                assert_eq!(string_bytes(&replies), keys_per_read * MB / 10);
            });
        }
    });
    check(&mut client(&shards, 1), "GET n", &(clients / 2).to_string());
    check_peaks(&shards);
    for log in shards.shards.iter().map(|shard| shard[0].log()) {
        assert!(!log.contains("evicting"), "{log}");
    }
}

#[test]
fn modest_requests_overtake_a_crowd_of_slow_readers() {
    const READERS: usize = 30;
    let _permit = permit::heavy();
    let shards = start_small(2, "split");
    let (it, value) = (&mut client(&shards, 0), "v".repeat(MB / 20));
    fill(&shards, 12, MB);
    let mut run_modest = || {
        check(it, &format!("SET a {value}; SET b {value}"), "OK OK");
        assert_eq!(string_bytes(&it.call("MGET a b")), MB / 10);
        check(it, "MGET c d", "[Null Null]");
    };
    run_modest();
    let reply_bytes = encode(&[&[0; MB][..]; 12]).len();
    let (slow, started) = (Arc::new(()), AtomicUsize::new(0));
    thread::scope(|scope| {
        for _ in 0..READERS {
            let (mut reader, slow, started) = (client(&shards, 0), Arc::downgrade(&slow), &started);
            SockRef::from(reader.socket()).set_recv_buffer_size(64 << 10).unwrap();
            reader.set_timeout(4 * LONG).unwrap();
            reader.send_command(&format!("MGET {}", keys(12)));
            scope.spawn(move || {
                let mut buffer = [0; 16_000];
                for start in (0..reply_bytes).step_by(buffer.len()) {
                    let length = buffer.len().min(reply_bytes - start);
                    reader.socket().read_exact(&mut buffer[..length]).unwrap();
                    started.fetch_add(usize::from(start == 0), Relaxed);
                    if slow.strong_count() > 0 {
                        wait::rest(Duration::from_millis(50));
                    }
                }
            });
        }
        wait::until_true("the first large replies", LONG, || started.load(Relaxed) >= 3);
        for _ in 0..40 {
            run_modest();
            wait::rest(Duration::from_millis(50));
        }
        assert!(started.load(Relaxed) < READERS);
        drop(slow);
    });
    check_peaks(&shards);
}

#[test]
fn requests_for_a_slow_shard_do_not_take_the_turns_of_other_shards() {
    let _permit = permit::heavy();
    let shards =
        start(3, 1, "--memory-limit 256mb --split-transactions yes --no-leader-timeout 60000");
    let (it, value) = (&mut client(&shards, 0), "v".repeat(MB / 2));
    check(it, "MSET a 1 b 2 c 3", "OK");
    shards.shards[2][0].pause();
    // Each kind is more than its limit admits.
    let write = format!("SET {{a}}large {value}");
    let mut waiting = Vec::new();
    for (request, reply) in [("MGET c a", "[3 1]"), (&write, "OK")].repeat(90) {
        let mut it = client(&shards, 0);
        it.send_command(request);
        waiting.push((it, reply));
    }
    for _ in 0..20 {
        check(it, "MGET b c; MULTI; GET b; GET c; EXEC", "[2 3] OK [2 3]");
        check(it, &format!("SET {{c}}large {value}; MSET {{b}}large {value} c 3"), "OK OK");
    }
    shards.shards[2][0].resume();
    waiting.iter_mut().for_each(|(it, reply)| assert_eq!(next(it), *reply));
    check_peaks(&shards);
}

/// The node holds the request while its own remote session receives a second copy.
#[test]
fn a_large_request_for_a_full_shard_is_answered() {
    let _permit = permit::heavy();
    let shards = start_small(2, "folded");
    let it = &mut client(&shards, 0);
    for batch in 0..185 {
        let fill = (0..52).map(|key| format!("SETRANGE {{b}}{batch}:{key} 20000 x"));
        it.pipeline(&Vec::from_iter(fill)).unwrap();
    }
    let key = |megabytes| [&b"{b}"[..], &vec![b'k'; megabytes * MB]].concat();
    for megabytes in [4, 12, 14, 16, 25] {
        let reply = it.call_argv(&[b"EXISTS", &key(megabytes)]);
        let is_refused = megabytes > 4 && reply.text().contains("OOM the request is too large");
        assert!(reply == Value::Integer(0) || is_refused, "{megabytes} MB: {reply:?}");
    }
    check(it, "EXISTS {b}0:0", "1");
    check_peaks(&shards);
}

/// Fills two shards, and has six clients of each node send an MSET of this many values to them.
fn flood(options: &str, megabytes: usize, (values, len): (usize, usize)) -> Vec<Value> {
    let mut shards = start(2, 1, &format!("--memory-limit 256mb --layout split {options}"));
    fill(&shards, 2 * megabytes * MB / 20_000, 20_000);
    let value = vec![b'v'; len];
    let requests = ["{a}", "{b}"].map(|tag| {
        let keys = Vec::from_iter((0..values).map(|key| format!("{tag}{key}")));
        let pairs = keys.iter().flat_map(|key| [key.as_bytes(), &value]);
        encode(&Vec::from_iter([&b"MSET"[..]].into_iter().chain(pairs)))
    });
    let replies = thread::scope(|scope| {
        let threads = Vec::from_iter((0..12).map(|at| {
            let (mut client, request) = (client(&shards, at / 6), &requests[at % 2]);
            scope.spawn(move || client.send(request).and_then(|()| client.receive()).unwrap())
        }));
        threads.into_iter().map(|it| it.join().unwrap()).collect()
    });
    shards.shards.iter_mut().for_each(|shard| shard.check_alive());
    check_peaks(&shards);
    replies
}

#[test]
fn full_caches_take_a_flood_of_forwarded_uploads() {
    let _permit = permit::whole_machine();
    for shape in [(400, 64 << 10), (2500, 8000)] {
        let replies = flood("--maxmemory-policy allkeys-lru", 125, shape);
        assert_eq!(replies, [(); 12].map(|()| Value::ok()), "{shape:?}");
    }
}

#[test]
fn stores_run_or_refuse_a_flood_of_forwarded_uploads() {
    let _permit = permit::whole_machine();
    for shape in [(300, 64 << 10), (3200, 8000)] {
        for reply in flood("", 100, shape) {
            assert!(
                reply == Value::ok() || reply.text().starts_with("OOM"),
                "{shape:?}: {reply:?}"
            );
        }
    }
}

#[test]
fn a_read_whose_session_is_always_disconnected_soon_fails() {
    let plain = "--plain-clients yes --spread-databases 0";
    let mut shards = Shards::plan(2, 1, &format!("{plain} --client-query-buffer-limit 1mb"));
    shards.start_next();
    shards.options = plain.to_owned();
    shards.start_next();
    shards.wait_until_ready();
    let it = &mut client(&shards, 1);
    let reply = it.call_argv(&[b"EXISTS", &[&b"{b}"[..], &vec![b'k'; 2 * MB]].concat()]);
    assert!(reply.text().contains("SHARDDOWN"), "{reply:?}");
    check(it, "EXISTS b", "0");
    let log = shards.shards[0][0].log();
    // A new slot map starts the count again.
    assert!((2..=6).contains(&log.matches("client-query-buffer-limit exceeded").count()), "{log}");
}
