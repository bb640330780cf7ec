//! Output that does not fit makes its cause wait: the reader of a reply, a producer or a publisher.

use std::io::{self, Read};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use socket2::SockRef;

use crate::client::{Client, Value, encode, encode_line};
use crate::cluster::{Cluster, Layout, Node, on_both_layouts};
use crate::memory::client_memory::{number, start};
use crate::permit;
use crate::process::{peak_anonymous_memory, raise_open_files};
use crate::wait::{self, LONG};

on_both_layouts!(
    only_the_slow_readers_wait,
    slow_readers_of_transactions_hold_up_only_their_kind,
    a_burst_reaches_every_subscriber,
    a_publisher_waits_for_subscribers_that_read,
    a_producer_waits_for_the_workers_that_it_wakes,
);

const MB: usize = 1_000_000;

/// A node that has about 30 MB for its clients.
fn start_full(layout: Layout) -> Cluster {
    raise_open_files();
    fill(start(layout, ""))
}

pub(super) fn fill(cluster: Cluster) -> Cluster {
    cluster.iter().for_each(Node::wait_for_level);
    let (mut client, value) = (cluster.client(0), vec![b'v'; MB]);
    for key in (0..).take_while(|_| peak_anonymous_memory(cluster[0].pid()) < 175 << 20) {
        assert_eq!(client.call_argv(&[b"SET", format!("{key}").as_bytes(), &value]), Value::ok());
    }
    cluster
}

/// A client whose socket takes little output.
pub fn connect(cluster: &Cluster, command: &str) -> Client {
    let mut client = cluster.client(0);
    SockRef::from(client.socket()).set_recv_buffer_size(64 << 10).unwrap();
    // It takes a series of small replies until a client is expected to get another.
    (0..if command == "LPOP none" { 20 } else { 1 }).for_each(|_| drop(client.call(command)));
    client
}

/// Reads `expected`, at 160 kB/s for as long as `is_slow` says.
pub fn expect(client: &Client, expected: &[u8], is_slow: impl Fn() -> bool) -> io::Result<()> {
    let mut buffer = [0; 16_000];
    for part in expected.chunks(buffer.len()) {
        client.socket().read_exact(&mut buffer[..part.len()])?;
        assert!(buffer[..part.len()] == *part);
        if is_slow() {
            wait::rest(Duration::from_millis(100));
        }
    }
    Ok(())
}

/// Checks the peak of the node's memory, and returns how many clients it has disconnected.
pub(super) fn evicted(cluster: &Cluster) -> usize {
    let peak = peak_anonymous_memory(cluster[0].pid()) >> 20;
    assert!(peak < 256, "{peak} MB: {}", cluster[0].log());
    cluster[0].number("evicted_clients")
}

fn only_the_slow_readers_wait(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = start_full(layout);
    let (mut other, element) = (cluster.client(0), [b'e'; 1000]);
    let list = vec![&element[..]; 2000];
    other.call_argv(&[&[&b"RPUSH"[..], b"list"], &list[..]].concat());
    let (read, reply) = (encode_line("LRANGE list 0 -1"), encode(&list));
    let around =
        |head: &str, body: &[u8], tail: &str| [head.as_bytes(), body, tail.as_bytes()].concat();
    // New connections, those that have had only small replies, pipelines and transactions.
    let ways = [
        ("PING", around("", &read, "DEL none\r\n"), around("", &reply, ":0\r\n")),
        ("GET none", read.clone(), reply.clone()),
        (
            "GET none",
            around("DEL none\r\n", &read, "PING\r\n"),
            around(":0\r\n", &reply, "+PONG\r\n"),
        ),
        (
            "PING",
            around("MULTI\r\n", &read, "EXEC\r\n"),
            around("+OK\r\n+QUEUED\r\n*1\r\n", &reply, ""),
        ),
    ];
    let readers =
        Vec::from_iter(ways.iter().cycle().take(80).map(|it| (connect(&cluster, it.0), it)));
    let (slow, began) = (Arc::new(()), Instant::now());
    thread::scope(|scope| {
        for (mut client, (_, request, reply)) in readers {
            let slow = Arc::downgrade(&slow);
            client.send(request).unwrap();
            scope.spawn(move || expect(&client, reply, || slow.strong_count() > 0).unwrap());
        }
        let is_parked = |client: &mut Client| number(client, "mem_parked_replies") > 20 * MB;
        wait::until_true("parked reads", LONG, || is_parked(&mut other));
        // A client that made no progress would be disconnected in this time.
        while began.elapsed() < Duration::from_secs(4) {
            assert_eq!(other.call("SET k v"), Value::ok());
            assert_eq!(other.call("LRANGE list 0 99").elements().len(), 100);
            assert!(is_parked(&mut other));
            wait::rest(Duration::from_millis(50));
        }
        drop(slow);
    });
    assert_eq!((evicted(&cluster), number(&mut other, "mem_parked_replies")), (0, 0));
    assert_eq!(other.number::<u64>("total_error_replies"), 0);
}

/// Stores a list of 1 MB. Returns a transaction that reads it and counts in `runs`, and its reply.
fn large_transaction(admin: &mut Client) -> (Vec<u8>, Vec<u8>) {
    let list = vec![&[b'e'; 1000][..]; 1000];
    admin.call_argv(&[&[&b"RPUSH"[..], b"list"], &list[..]].concat());
    let request = ["MULTI", "LRANGE list 0 -1", "LPUSH runs x", "EXEC"].map(encode_line).concat();
    (request, [b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n", &encode(&list)[..]].concat())
}

/// The replies take twice the free memory. If the node paused instead, it would answer the other
/// client only after disconnecting some readers.
fn slow_readers_of_transactions_hold_up_only_their_kind(layout: Layout) {
    const READERS: usize = 100;
    let _permit = permit::heavy();
    let cluster = start_full(layout);
    let mut other = cluster.client(0);
    let (request, reply) = &large_transaction(&mut other);
    let run = |client: &mut Client, is_slow: &dyn Fn() -> bool| {
        expect(client, reply, is_slow).unwrap();
        assert!(matches!(client.receive().unwrap(), Value::Integer(_)));
    };
    let mut readers = [(); READERS].map(|()| connect(&cluster, "PING"));
    for reader in &mut readers {
        reader.send(request).unwrap();
        run(reader, &|| false);
    }
    other.call("DEL runs");
    let slow = Arc::new(());
    thread::scope(|scope| {
        for mut reader in readers {
            let slow = Arc::downgrade(&slow);
            reader.send(request).unwrap();
            scope.spawn(move || run(&mut reader, &|| slow.strong_count() > 0));
        }
        // A pause of this length would end in disconnects.
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(4) {
            assert_eq!(other.call("SET k v"), Value::ok());
            assert_eq!(other.call("GET k"), Value::bulk("v"));
            let script = [&b"EVAL"[..], b"return redis.call('GETDEL', 'k')", b"0"];
            assert_eq!(cluster.client(0).call_argv(&script), Value::bulk("v"));
            wait::rest(Duration::from_millis(50));
        }
        assert_ne!(other.call("LLEN runs"), Value::Integer(READERS as i64));
        drop(slow);
    });
    assert_eq!(other.call("LLEN runs"), Value::Integer(READERS as i64));
    assert_eq!(evicted(&cluster), 0);
}

/// Nothing is known about new connections, and those of a pool have had only small replies. That is
/// checked by order: the node answers while transactions wait, and has disconnected nobody for it.
#[test]
fn slow_readers_of_their_first_large_transaction_do_not_pause_the_node() {
    const READERS: usize = 100;
    let _permit = permit::heavy();
    for first in ["PING", "LPOP none"] {
        let cluster = start_full(Layout::Split);
        let mut other = cluster.client(0);
        let (request, reply) = &large_transaction(&mut other);
        let (readers, slow) = ([(); READERS].map(|()| connect(&cluster, first)), Arc::new(()));
        thread::scope(|scope| {
            for mut reader in readers {
                let slow = Arc::downgrade(&slow);
                reader.send(request).unwrap();
                scope.spawn(move || expect(&reader, reply, || slow.strong_count() > 0).unwrap());
                assert_eq!(other.call("SET k v"), Value::ok());
            }
            assert_ne!(other.call("LLEN runs"), Value::Integer(READERS as i64));
            // A pause of this length would end in disconnects.
            wait::rest(Duration::from_secs(4));
            drop(slow);
        });
        assert_eq!(other.call("LLEN runs"), Value::Integer(READERS as i64));
        assert_eq!(evicted(&cluster), 0);
    }
}

#[test]
fn a_parked_read_is_not_overtaken_and_displaces_only_clients_that_have_stopped_reading() {
    let _permit = permit::heavy();
    let cluster = start_full(Layout::Split);
    let (mut admin, mut reader) = (cluster.client(0), connect(&cluster, "GET none"));
    let (mut idle, mut stalled) = (connect(&cluster, "SUBSCRIBE quiet"), Vec::new());
    admin.call_argv(&[b"RPUSH", b"list", &vec![b'v'; 2 * MB]]);
    while number(&mut admin, "mem_parked_replies") < 10 * MB {
        let mut client = connect(&cluster, "PING");
        client.send_command("LINDEX list 0");
        stalled.push(client);
    }
    reader.send_command("LINDEX list 0");
    admin.call("GET none");
    reader.send_command("DEL list");
    assert_eq!(reader.receive().unwrap().text().len(), 2 * MB);
    assert_eq!(reader.receive().unwrap(), Value::Integer(1));
    assert!(evicted(&cluster) > 0);
    assert_eq!(idle.call("PING").elements()[0], Value::bulk("pong"));
}

#[test]
fn a_steady_crowd_of_smaller_reads_does_not_starve_a_large_one() {
    let _permit = permit::heavy();
    let cluster = start_full(Layout::Split);
    let (mut admin, element) = (cluster.client(0), [b'e'; 1000]);
    let list = vec![&element[..]; 4000];
    admin.call_argv(&[&[&b"RPUSH"[..], b"list"], &list[..]].concat());
    let (reply, waiting) = (&encode(&list[..240]), Arc::new(()));
    thread::scope(|scope| {
        for mut client in [(); 400].map(|()| connect(&cluster, "PING")) {
            let waiting = Arc::downgrade(&waiting);
            scope.spawn(move || {
                while waiting.strong_count() > 0 {
                    client.send_command("LRANGE list 0 239");
                    expect(&client, reply, || waiting.strong_count() > 0).unwrap();
                }
            });
        }
        wait::until_true("parked reads", LONG, || number(&mut admin, "mem_parked_replies") > MB);
        assert_eq!(admin.call("LRANGE list 0 -1").elements().len(), list.len());
        drop(waiting);
    });
    assert_eq!(evicted(&cluster), 0);
}

/// The readers stay slow until the client has been served, and then still have a queue.
#[test]
fn a_client_that_has_once_been_slow_does_not_queue_behind_large_transfers() {
    let _permit = permit::heavy();
    let cluster = start_full(Layout::Split);
    let (mut admin, list) = (cluster.client(0), vec![&[b'e'; 1000][..]; 4000]);
    admin.call_argv(&[&[&b"RPUSH"[..], b"list"], &list[..]].concat());
    let (reply, slow) = (&encode(&list), Arc::new(()));
    thread::scope(|scope| {
        for mut reader in [(); 60].map(|()| connect(&cluster, "PING")) {
            let slow = Arc::downgrade(&slow);
            reader.send_command("LRANGE list 0 -1");
            scope.spawn(move || expect(&reader, reply, || slow.strong_count() > 0).unwrap());
        }
        let is_parked = |client: &mut Client| number(client, "mem_parked_replies") > 100 * MB;
        wait::until_true("parked reads", LONG, || is_parked(&mut admin));
        let (mut client, value) = (cluster.client(0), vec![b'v'; 60_000]);
        let request = encode(&[b"SET", b"page", &value]);
        let (head, tail) = request.split_at(50_000);
        client.send(head).unwrap();
        wait::rest(Duration::from_millis(1500));
        client.send(tail).unwrap();
        assert_eq!(client.receive().unwrap(), Value::ok());
        assert_eq!(client.call("GET page"), Value::Bulk(value));
        assert!(is_parked(&mut admin));
        drop(slow);
    });
    assert_eq!(evicted(&cluster), 0);
}

/// The jobs are never stored, so no limit on the data stops them.
fn a_producer_waits_for_the_workers_that_it_wakes(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = start_full(layout);
    let (mut producer, job) = (cluster.client(0), vec![b'j'; MB]);
    let mut workers = [(); 120].map(|()| connect(&cluster, "PING"));
    workers.iter_mut().for_each(|it| it.send_command("BLPOP jobs 0"));
    producer.wait_for("blocked_clients", "120");
    let (reply, began) = (&encode(&[b"jobs", &job]), Instant::now());
    let is_slow = move || began.elapsed() < Duration::from_secs(2);
    thread::scope(|scope| {
        for worker in workers {
            scope.spawn(move || expect(&worker, reply, is_slow).unwrap());
        }
        for _ in 0..120 {
            assert_eq!(producer.call_argv(&[b"RPUSH", b"jobs", &job]), Value::Integer(1));
        }
    });
    assert_eq!(evicted(&cluster), 0);
}

/// The queue grows while the workers read, and needs the memory of their replies.
#[test]
fn slow_workers_keep_their_jobs_while_the_store_fills_up() {
    const WORKERS: usize = 60;
    let _permit = permit::heavy();
    let cluster = start_full(Layout::Split);
    let (mut producer, job) = (cluster.client(0), vec![b'j'; MB]);
    let (reply, slow) = (&[b"$1000000\r\n", &job[..], b"\r\n"].concat(), Arc::new(()));
    let mut push = |key: &[u8]| producer.call_argv(&[b"RPUSH", key, &job]);
    thread::scope(|scope| {
        for mut worker in [(); WORKERS].map(|()| connect(&cluster, "LPOP none")) {
            if matches!(push(b"jobs"), Value::Error(_)) {
                break;
            }
            let slow = Arc::downgrade(&slow);
            worker.send_command("LPOP jobs");
            scope.spawn(move || expect(&worker, reply, || slow.strong_count() > 0).unwrap());
        }
        let refusal = (0..200).map(|_| push(b"more")).find(|it| matches!(it, Value::Error(_)));
        assert!(format!("{refusal:?}").contains("OOM"), "{refusal:?}");
        drop(slow);
    });
    assert_eq!(evicted(&cluster), 0);
}

fn contains(reply: &Value, job: &[u8]) -> bool {
    match reply {
        Value::Array(parts) => parts.iter().any(|it| contains(it, job)),
        other => matches!(other, Value::Bulk(it) if it == job),
    }
}

/// The last workers are held until the earlier ones count as stalled.
#[test]
fn workers_that_stop_reading_keep_their_jobs_and_do_not_hold_up_the_others() {
    let _permit = permit::heavy();
    let cluster = start_full(Layout::Split);
    let (mut producer, job) = (cluster.client(0), vec![b'j'; MB]);
    let script = "EVAL return(redis.call('LPOP',KEYS[1])) 1 jobs";
    let transaction = "MULTI; LINDEX jobs 0; DEL jobs; EXEC";
    let queued = "MULTI; BLPOP jobs 0; EXEC";
    let kinds = [("LPOP jobs", 0), ("BLPOP jobs 0", 0), (script, 0), (transaction, 3), (queued, 2)];
    let mut workers = Vec::new();
    for (commands, earlier_replies) in kinds.repeat(6) {
        assert_eq!(producer.call_argv(&[b"RPUSH", b"jobs", &job]), Value::Integer(1));
        let mut worker = connect(&cluster, "PING");
        worker.send(&Vec::from_iter(commands.split("; ").flat_map(encode_line))).unwrap();
        producer.wait_for_reply("LLEN jobs", &Value::Integer(0));
        workers.push((worker, earlier_replies));
    }
    for (mut worker, earlier_replies) in workers {
        (0..earlier_replies).for_each(|_| drop(worker.receive()));
        assert!(contains(&worker.receive().unwrap(), &job));
    }
    assert_eq!(evicted(&cluster), 0);
}

#[test]
fn clients_that_stop_reading_are_disconnected_if_their_writes_have_removed_nothing() {
    let _permit = permit::heavy();
    let cluster = start_full(Layout::Split);
    let (request, _) = &large_transaction(&mut cluster.client(0));
    let mut stalled = [(); 60].map(|()| connect(&cluster, "LPOP none"));
    stalled.iter_mut().for_each(|it| it.send(request).unwrap());
    wait::until_true("a disconnect", LONG, || evicted(&cluster) > 0);
}

/// A copy for each subscriber would take 130 MB.
fn a_burst_reaches_every_subscriber(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = start_full(layout);
    let subscribers = [(); 500].map(|()| {
        let mut client = cluster.client(0);
        client.pipeline(&["SUBSCRIBE 0", "SUBSCRIBE 1"].map(String::from)).unwrap();
        client
    });
    let messages = || (0..600).map(|at| format!("{} {at:0400}", at % 2));
    let requests = Vec::from_iter(messages().map(|it| format!("PUBLISH {it}")));
    assert_eq!(cluster.client(0).pipeline(&requests).unwrap(), vec![Value::Integer(500); 600]);
    let expected = Vec::from_iter(messages().flat_map(|it| encode_line(&format!("message {it}"))));
    subscribers.iter().for_each(|client| expect(client, &expected, || false).unwrap());
    assert_eq!(evicted(&cluster), 0);
}

/// Publishes 2 MB to each of 60 subscribers, which share nothing. They read slowly for this long,
/// or until all is published. Returns how many were disconnected.
fn publish_to_each(layout: Layout, slow_time: Duration) -> usize {
    let _permit = permit::heavy();
    let cluster = start_full(layout);
    let subscribers =
        Vec::from_iter((0..60).map(|at| connect(&cluster, &format!("SUBSCRIBE {at}"))));
    let (mut publisher, payload) = (cluster.client(0), &vec![b'p'; MB / 5]);
    let (publishing, began) = (Arc::new(()), Instant::now());
    let readers = Vec::from_iter(subscribers.into_iter().enumerate().map(|(at, client)| {
        let message = encode(&[b"message", at.to_string().as_bytes(), payload]);
        let publishing = Arc::downgrade(&publishing);
        let is_slow = move || began.elapsed() < slow_time && publishing.strong_count() > 0;
        thread::spawn(move || (0..10).try_for_each(|_| expect(&client, &message, &is_slow)))
    }));
    for at in (0..60).cycle().take(600) {
        let reply = publisher.call_argv(&[b"PUBLISH", format!("{at}").as_bytes(), payload]);
        assert!(matches!(reply, Value::Integer(_)), "{reply:?}");
    }
    drop(publishing);
    let failed = readers.into_iter().filter_map(|it| it.join().unwrap().err()).count();
    assert_eq!(failed, evicted(&cluster));
    failed
}

fn a_publisher_waits_for_subscribers_that_read(layout: Layout) {
    assert_eq!(publish_to_each(layout, Duration::from_secs(2)), 0);
}

#[test]
fn subscribers_that_stay_too_slow_are_disconnected_before_memory_runs_out() {
    assert!((1..60).contains(&publish_to_each(Layout::Split, Duration::MAX)));
}
