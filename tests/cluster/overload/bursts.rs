//! Many clients send at once to nodes whose memory is full. All are served, and no node exceeds its
//! limit.

use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};

use super::rig::Rig;
use crate::client::{Client, Value, encode, encode_line};
use crate::cluster::{Layout, Node, on_both_layouts};
use crate::permit;
use crate::process::variable;
use crate::wait::{self, LONG};

on_both_layouts!(only_clients_that_stall_are_disconnected);

permit::exclusive!(
    a_burst_evicts_around_a_protected_database;
    on_both_layouts: a_full_cache_serves_every_burst, a_full_store_delivers_every_job,
);

const MB: usize = 1_000_000;

/// Runs `round` on the leader and a follower in turn. Each layout starts with another one.
fn repeat(rig: &Rig, layout: Layout, round: impl Fn(&Node)) {
    let time = Duration::from_secs(variable("MAYFLY_OVERLOAD_SECONDS").unwrap_or(0));
    let (cluster, began) = (&rig.cluster, Instant::now());
    for turn in layout as usize.. {
        round(&cluster[[cluster.followers()[0], cluster.leader()][turn % 2]]);
        rig.check();
        if began.elapsed() >= time {
            break;
        }
    }
}

/// Each client sends the requests, and then reads their replies. Returns the bytes of all strings
/// in those.
fn burst(node: &Node, clients: usize, requests: &[Vec<u8>]) -> usize {
    paced_burst(node, clients, requests, usize::MAX)
}

/// The clients send `step` bytes four times a second.
fn paced_burst(node: &Node, clients: usize, requests: &[Vec<u8>], step: usize) -> usize {
    let (start, bytes, began) = (Barrier::new(clients), requests.concat(), Instant::now());
    let run = |mut client: Client| {
        start.wait();
        for (number, piece) in bytes.chunks(step).enumerate() {
            if number > 0 {
                wait::rest(Duration::from_millis(250));
            }
            client.send(piece).unwrap();
        }
        requests.iter().map(|_| string_bytes(&client.receive().unwrap())).sum::<usize>()
    };
    let connections: Vec<_> = (0..clients).map(|_| node.client()).collect();
    let received = thread::scope(|scope| {
        let threads = Vec::from_iter(connections.into_iter().map(|it| scope.spawn(|| run(it))));
        threads.into_iter().map(|it| it.join().unwrap()).sum()
    });
    println!("{clients} x {} bytes, {received} back: {:?}", bytes.len(), began.elapsed());
    received
}

fn string_bytes(reply: &Value) -> usize {
    match reply {
        Value::Error(text) => panic!("{text}"),
        Value::Bulk(bytes) => bytes.len(),
        Value::Array(items) => items.iter().map(string_bytes).sum(),
        _ => 0,
    }
}

fn write(command: &str, key: &str, len: usize) -> Vec<u8> {
    encode(&[command.as_bytes(), key.as_bytes(), &vec![b'v'; len]])
}

fn a_full_cache_serves_every_burst(layout: Layout) {
    let rig = Rig::start(layout, 3, "allkeys-lru");
    let sets =
        |count, len| Vec::from_iter((0..count).map(|at| write("SET", &format!("{at}"), len)));
    repeat(&rig, layout, |node| {
        rig.fill_cache();
        // A node with too little CPU reads no faster than this.
        paced_burst(node, 3000, &sets(1, 50_000), 2500);
        for (clients, count, len) in
            [(3000, 50, 100), (3000, 1, 50_000), (500, 100, 4000), (200, 1, MB)]
        {
            burst(node, clients, &sets(count, len));
        }
        let [multi, exec] = ["MULTI", "EXEC"].map(|it| vec![encode_line(it)]);
        burst(node, 200, &[multi, sets(100, 10_000), exec].concat());
        burst(node, 1, &[encode_line("DEL list"), write("RPUSH", "list", MB / 2)]);
        assert_eq!(burst(node, 500, &[encode_line("LRANGE list 0 -1")]), 250 * MB);
        let paint = ["SETBIT canvas 15999999 1", "SETBIT canvas 15999999 0", "GET canvas"];
        assert_eq!(burst(node, 150, &paint.map(encode_line)), 300 * MB);
        burst(node, 10, &sets(1, 20 * MB));
    });
}

fn a_burst_evicts_around_a_protected_database() {
    let rig = Rig::start(Layout::Split, 3, "allkeys-lru");
    let mut client = rig.cluster.client(0);
    for line in ["CONFIG SET noeviction-databases 1", "SELECT 1"] {
        assert_eq!(client.call(line), Value::ok());
    }
    // These become the least recently used keys.
    (0..100).for_each(|key| _ = client.call(&format!("SET {key} 1")));
    let cache = b"redis.call('SETRANGE', redis.call('INCR', 'n'), 2e5, 'x')";
    let [select, pop] = ["SELECT 1", "LPOP jobs"].map(encode_line);
    let requests =
        [encode(&[b"EVAL", cache, b"0"]), select.clone(), write("RPUSH", "jobs", MB / 10)];
    repeat(&rig, Layout::Split, |node| {
        rig.fill_cache();
        burst(node, 300, &requests);
        assert_eq!(burst(node, 300, &[select.clone(), pop.clone()]), 30 * MB);
    });
    assert_eq!(client.call("DBSIZE"), Value::Integer(100));
    assert!(client.number::<u64>("evicted_keys") > 0);
}

fn a_full_store_delivers_every_job(layout: Layout) {
    const JOB_BYTES: usize = 100_000;
    const TAKE: &[u8] = b"local job = redis.call('LPOP', 'jobs') return job";
    let rig = Rig::start(layout, 3, "noeviction");
    let ways = [
        vec![encode_line("RPOP jobs 10")],
        vec![encode_line("LPOP jobs"); 10],
        vec![encode(&[b"EVAL", TAKE, b"0"]); 10],
        ["MULTI", "LRANGE jobs 0 9", "LTRIM jobs 10 -1", "EXEC"].map(encode_line).into(),
    ];
    repeat(&rig, layout, |node| {
        let (mut client, job) = (node.client(), vec![b'j'; JOB_BYTES]);
        for requests in &ways {
            let mut len = 0;
            wait::until_true("a full queue", LONG, || {
                while let Value::Integer(now) = client.call_argv(&[b"RPUSH", b"jobs", &job]) {
                    len = now;
                }
                len >= 600
            });
            assert_eq!(burst(node, 60, requests), 600 * JOB_BYTES);
            assert_eq!(client.call("LLEN jobs"), Value::Integer(len - 600));
        }
    });
}

fn only_clients_that_stall_are_disconnected(layout: Layout) {
    let _permit = permit::heavy();
    let rig = Rig::start(layout, 1, "allkeys-lru");
    let (node, read, upload) =
        (&rig.cluster[0], encode_line("LINDEX list 0"), write("SET", "k", MB));
    rig.fill_cache();
    burst(node, 1, &[write("RPUSH", "list", MB)]);
    let stall = |request: &[u8]| {
        let mut client = node.client();
        client.send(request).unwrap();
        client
    };
    let _stalled: Vec<_> =
        (0..rig.megabytes / 2).map(|_| [stall(&upload[..100]), stall(&read)]).collect();
    assert_eq!(burst(node, 1, &[upload, read]), MB);
    wait::until_true("a disconnect", LONG, || node.number::<u64>("evicted_clients") > 0);
    rig.check_peaks();
}
