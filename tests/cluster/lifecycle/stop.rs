//! Graceful shutdown: leadership is transferred, accepted commands are answered, and the process
//! exits in time.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::client::{Client, Value, encode};
use crate::cluster::{Cluster, Layout, on_both_layouts, start_node};
use crate::faults::failover::count_during;
use crate::memory::slow_output::{connect, expect};
use crate::permit;
use crate::process::free_ports;

on_both_layouts!(
    a_leader_that_stops_is_hardly_missed,
    requests_accepted_before_a_stop_are_answered,
    shutdown_ends_when_the_node_does,
    a_leader_stops_even_without_a_successor,
    a_client_that_sends_no_more_gets_all_its_replies,
    a_stop_waits_for_a_worker_that_is_reading_its_job,
);

/// Timeout for both shutdown stages, generous enough for a slow machine.
const STOP: Duration = Duration::from_secs(10);

fn a_leader_that_stops_is_hardly_missed(layout: Layout) {
    let _permit = permit::heavy();
    // The long timeout prevents elections on a slow machine.
    let mut cluster = Cluster::start_with(layout, "--raft.election-timeout 10000");
    let leader = cluster.leader();
    let ports: Vec<u16> =
        cluster.followers().iter().map(|position| cluster.nodes[*position].port).collect();
    count_during(&mut cluster, &ports, |cluster| {
        let term = cluster.nodes[leader].term();
        cluster.nodes[leader].stop();
        // The term shows that leadership was transferred: an election after a timeout would have
        // used at least one more.
        let new_leader = cluster.leader();
        assert_eq!(cluster.nodes[new_leader].term(), term + 1);
    });
}

fn requests_accepted_before_a_stop_are_answered(layout: Layout) {
    const CLIENTS: usize = 4;
    // Few enough that the node receives all of them at once.
    const COUNTS: usize = 40;
    // The node has only a short time to answer all of them.
    let _permit = permit::heavy();
    let mut cluster = Cluster::start(layout);
    let victim = cluster.leader();
    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| cluster.client(victim)).collect();
    // INFO waits for all commands before it, so most requests are received long before they can
    // run.
    let mut requests = Vec::new();
    for _ in 0..COUNTS {
        requests.extend_from_slice(&encode(&[b"INCR", b"counter"]));
        requests.extend_from_slice(&encode(&[b"INFO", b"server"]));
    }
    for client in &mut clients {
        client.send(&requests).unwrap();
    }
    for client in &mut clients {
        assert!(matches!(client.receive().unwrap(), Value::Integer(_)));
    }
    cluster.nodes[victim].signal(Signal::TERM);
    for client in &mut clients {
        for position in 1..2 * COUNTS {
            match (position % 2, client.receive().expect("all replies")) {
                (0, Value::Integer(_)) | (1, Value::Bulk(_)) => {}
                other => panic!("{position}: {other:?}"),
            }
        }
        assert_eq!(client.read_to_end(), b"");
    }
    assert!(cluster.nodes[victim].wait("the node stops").success());
    let survivor = (victim + 1) % cluster.nodes.len();
    let counted = cluster.client(survivor).call("GET counter");
    assert_eq!(counted, Value::bulk(&(CLIENTS * COUNTS).to_string()));
}

fn shutdown_ends_when_the_node_does(layout: Layout) {
    let mut cluster = Cluster::start(layout);
    for victim in [cluster.followers()[0], cluster.leader()] {
        let mut client = cluster.client(victim);
        assert_eq!(
            client.call("SHUTDOWN SAVE").text(),
            "ERR Errors trying to SHUTDOWN. Check logs."
        );
        assert_eq!(client.call("SHUTDOWN ABORT").text(), "ERR No shutdown in progress.");
        client.send_command("SHUTDOWN NOSAVE");
        assert_eq!(client.read_to_end(), b"", "its end is the reply");
        assert!(cluster.nodes[victim].wait("the node stops").success());
        cluster.restart(victim, layout.option());
        cluster.nodes[victim].wait_ready();
    }
}

fn a_leader_stops_even_without_a_successor(layout: Layout) {
    let mut cluster = Cluster::start_with(layout, "--shutdown-timeout 1");
    let leader = cluster.leader();
    for follower in cluster.followers() {
        cluster.nodes[follower].pause();
    }
    let mut client = cluster.client(leader);
    client.send_command("SET k v");
    let asked = Instant::now();
    cluster.nodes[leader].signal(Signal::TERM);
    let reply = client.receive().expect("what was accepted is answered");
    assert!(matches!(reply, Value::Error(_)), "{reply:?}");
    assert!(cluster.nodes[leader].wait("the node stops").success());
    assert!(asked.elapsed() < STOP, "took {:?}", asked.elapsed());
    drop(cluster);

    let _permit = permit::light();
    for options in ["--init", ""] {
        let port = free_ports(1);
        let mut process = start_node(port, &format!("{options} {}", layout.option()));
        Client::wait_for_port(port);
        process.signal(Signal::TERM);
        assert!(process.wait("a node without others stops").success(), "{options}");
    }
}

/// The client half-closes its connection while replies are pending and its last commands may not
/// have run.
fn a_client_that_sends_no_more_gets_all_its_replies(layout: Layout) {
    let cluster = Cluster::start(layout);
    let mut client = cluster.client(cluster.followers()[0]);
    let mut requests = Vec::new();
    for command in [["INCR", "n"], ["INFO", "server"], ["INCR", "n"], ["ECHO", "end"]] {
        requests.extend_from_slice(&encode(&command.map(str::as_bytes)));
    }
    client.send(&requests).unwrap();
    client.finish_sending();
    assert_eq!(client.receive().unwrap(), Value::Integer(1));
    assert!(client.receive().unwrap().text().contains("redis_version"));
    assert_eq!(client.receive().unwrap(), Value::Integer(2));
    assert_eq!(client.receive().unwrap(), Value::bulk("end"));
    assert_eq!(client.read_to_end(), b"");
}

const WAITING: &str = "waiting for clients to read";

/// Stops a node whose client has yet to read the returned reply, which takes 100 s at a slow pace.
fn stop_during(command: &str, layout: Layout, options: &str) -> (Cluster, Client, Vec<u8>) {
    let (cluster, job) = (Cluster::start_with(layout, options), vec![b'j'; 16_000_000]);
    assert_eq!(cluster.client(0).call_argv(&[b"RPUSH", b"jobs", &job]), Value::Integer(1));
    let mut client = connect(&cluster, "PING");
    client.send_command(command);
    expect(&client, b"*1\r\n", || false).unwrap();
    cluster[0].signal(Signal::TERM);
    (cluster, client, encode(&[&job]).split_off(4))
}

fn a_stop_waits_for_a_worker_that_is_reading_its_job(layout: Layout) {
    let _permit = permit::heavy();
    let (mut cluster, worker, reply) = stop_during("LPOP jobs 1", layout, "");
    let is_slow = AtomicBool::new(true);
    thread::scope(|scope| {
        scope.spawn(|| expect(&worker, &reply, || is_slow.load(Relaxed)).unwrap());
        cluster[0].wait_for_log(WAITING);
        is_slow.store(false, Relaxed);
    });
    assert!(cluster.nodes[0].wait("the node stops").success());
}

#[test]
fn a_stop_does_not_wait_for_a_mere_reader_a_stalled_worker_or_beyond_its_timeout() {
    let _permit = permit::heavy();
    for (command, reads, options) in [
        ("LRANGE jobs 0 0", true, ""),
        ("LPOP jobs 1", false, ""),
        ("LPOP jobs 1", true, "--shutdown-timeout 4"),
    ] {
        let (mut cluster, client, reply) = stop_during(command, Layout::Folded, options);
        let is_slow = AtomicBool::new(true);
        thread::scope(|scope| {
            let read = || expect(&client, &reply, || is_slow.load(Relaxed));
            let reader = reads.then(|| scope.spawn(read));
            assert!(cluster.nodes[0].wait("the node stops").success());
            is_slow.store(false, Relaxed);
            assert!(reader.is_none_or(|it| it.join().unwrap().is_err()), "{command} {options}");
        });
        assert!(command.starts_with("LPOP") || !cluster[0].log().contains(WAITING));
    }
}
