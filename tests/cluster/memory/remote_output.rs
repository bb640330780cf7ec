//! Producers and publishers wait for slow readers on other nodes, whose other clients do not.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

use super::slow_output::{connect, evicted, expect, fill};
use crate::client::{Client, Value, encode};
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::permit;
use crate::wait::{self, LONG};

on_both_layouts!(
    a_producer_waits_for_the_workers_of_another_node,
    a_script_waits_for_the_workers_of_another_node,
    a_publisher_waits_for_the_subscribers_of_another_node_until_they_are_disconnected,
    a_script_waits_for_the_subscribers_of_another_node,
);

const READERS: usize = 100;

fn start(layout: Layout) -> Cluster {
    fill(Cluster::start_with(layout, "--memory-limit 256mb"))
}

/// Sends each of the `requests` to the second node, and counts the replies.
fn produce(cluster: &Cluster, requests: impl Iterator<Item = Vec<u8>>, done: &AtomicUsize) {
    let mut client = cluster.client(1);
    for request in requests {
        client.send(&request).unwrap();
        assert!(matches!(client.receive().unwrap(), Value::Integer(_)));
        done.fetch_add(1, Relaxed);
    }
}

/// A client of the first node, whose scripts have woken nobody.
fn bystander(cluster: &Cluster) -> Client {
    let mut client = cluster.client(0);
    assert_eq!(client.call("EVAL return(1) 0"), Value::Integer(1));
    client
}

/// Waits until a series of requests has passed the producer, late in its work. They could not if
/// their node paused for the producer's output.
fn overtake(bystander: &mut Client, done: &AtomicUsize, total: usize) {
    let script = format!("EVAL return(redis.call('SET','k',ARGV[1])) 0 {}", "v".repeat(20_000));
    wait::until_true("a held producer", LONG, || {
        let before = done.load(Relaxed);
        assert!(before < total, "the producer was not held");
        for command in ["SET k v", &script].repeat(5) {
            assert_eq!(bystander.call(command), Value::ok());
        }
        before > total / 5 && done.load(Relaxed) == before
    });
}

fn a_producer_waits_for_the_workers_of_another_node(layout: Layout) {
    feed_slow_workers(layout, &[b"RPUSH", b"jobs"]);
}

fn a_script_waits_for_the_workers_of_another_node(layout: Layout) {
    feed_slow_workers(layout, &[b"EVAL", b"return redis.call('RPUSH', 'jobs', ARGV[1])", b"0"]);
}

/// The job is the last argument of `command`.
fn feed_slow_workers(layout: Layout, command: &[&[u8]]) {
    let _permit = permit::whole_machine();
    let (cluster, job) = (start(layout), vec![b'j'; 1_000_000]);
    let mut other = bystander(&cluster);
    let mut workers = [(); READERS].map(|()| connect(&cluster, "PING"));
    workers.iter_mut().for_each(|it| it.send_command("BLPOP jobs 0"));
    cluster[0].wait_for("blocked_clients", &READERS.to_string());
    let (reply, done, slow) = (&encode(&[b"jobs", &job]), AtomicUsize::new(0), Arc::new(()));
    thread::scope(|scope| {
        for worker in workers {
            let slow = Arc::downgrade(&slow);
            scope.spawn(move || expect(&worker, reply, || slow.strong_count() > 0).unwrap());
        }
        let requests = (0..READERS).map(|_| encode(&[command, &[&job]].concat()));
        scope.spawn(|| produce(&cluster, requests, &done));
        overtake(&mut other, &done, READERS);
        drop(slow);
    });
    assert_eq!(evicted(&cluster), 0);
}

fn a_publisher_waits_for_the_subscribers_of_another_node_until_they_are_disconnected(
    layout: Layout,
) {
    feed_slow_subscribers(layout, &[b"PUBLISH"]);
}

fn a_script_waits_for_the_subscribers_of_another_node(layout: Layout) {
    feed_slow_subscribers(layout, &[b"EVAL", b"return redis.call('PUBLISH', unpack(ARGV))", b"0"]);
}

/// The channel and the message are the last arguments of `command`.
fn feed_slow_subscribers(layout: Layout, command: &[&[u8]]) {
    const SUBSCRIBERS: usize = 20;
    const MESSAGES: usize = 30 * SUBSCRIBERS;
    let _permit = permit::whole_machine();
    let (cluster, payload) = (start(layout), &vec![b'p'; 200_000]);
    let (mut other, done, slow) = (bystander(&cluster), AtomicUsize::new(0), Arc::new(()));
    let message =
        |head: &[&[u8]], at: usize| encode(&[head, &[at.to_string().as_bytes(), payload]].concat());
    thread::scope(|scope| {
        for at in 0..SUBSCRIBERS {
            let (client, slow) =
                (connect(&cluster, &format!("SUBSCRIBE {at}")), Arc::downgrade(&slow));
            let messages = message(&[b"message"], at).repeat(MESSAGES / SUBSCRIBERS);
            // The first keeps up, and must get all its messages.
            scope.spawn(move || match at {
                0 => expect(&client, &messages, || false).unwrap(),
                _ => drop(expect(&client, &messages, || slow.strong_count() > 0)),
            });
        }
        let requests = (0..MESSAGES).map(|at| message(command, at % SUBSCRIBERS));
        let publisher = scope.spawn(|| produce(&cluster, requests, &done));
        overtake(&mut other, &done, MESSAGES);
        publisher.join().unwrap();
        drop(slow);
    });
    assert_ne!(evicted(&cluster), 0);
}
