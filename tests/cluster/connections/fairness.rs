//! One client's slow requests cannot starve the others.

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use crate::client::{Client, Value, encode};
use crate::cluster::{Cluster, Layout, check_same_digests, on_both_layouts, on_one_layout};
use crate::wait::{self, LONG};

on_both_layouts!(slow_pipelines_take_turns, new_requests_are_refused_while_the_engine_is_stalled,);
on_one_layout!(cheap_pipelines_stay_batched,);

const STEADY: &str = "--raft.election-timeout 3000";

/// Loops for as long as its argument says, and returns the counter `n`.
const SPIN: &str = "for i = 1, tonumber(ARGV[1]) do end return redis.call('GET', 'n')";

fn request(words: &[&str]) -> Vec<u8> {
    encode(&words.iter().map(|word| word.as_bytes()).collect::<Vec<_>>())
}

/// Sends `requests` many times in one piece. Returns the last of the `replies` to each.
fn repeat(client: &mut Client, (requests, replies): (&[u8], usize), times: usize) -> Vec<Value> {
    client.send(&requests.repeat(times)).unwrap();
    let all: Vec<Value> = (0..replies * times).map(|_| client.receive().unwrap()).collect();
    assert!(!all.iter().any(|reply| matches!(reply, Value::Error(_))), "{all:?}");
    all.chunks(replies).map(|chunk| chunk[replies - 1].clone()).collect()
}

/// How often a request must run to take `micros` by the node's statistics.
fn times_for(client: &mut Client, words: &[&str], micros: u64) -> usize {
    // A read waits until the node has run the earlier requests, which must not be counted.
    client.call("DBSIZE");
    let fastest = (0..3).map(|_| {
        assert_eq!(client.call("CONFIG RESETSTAT"), Value::ok());
        repeat(client, (&request(words), 1), 1);
        let stats = client.call("INFO commandstats").text();
        let (_, rest) = stats.split_once(&format!("cmdstat_{}:calls=1,usec=", words[0])).unwrap();
        rest.split(',').next().unwrap().parse::<u64>().unwrap()
    });
    micros.div_ceil(fastest.min().unwrap()) as usize
}

fn slow_pipelines_take_turns(layout: Layout) {
    let cluster = Cluster::start_with(layout, &format!("{STEADY} --busy-reply-threshold 0"));
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let mut other = cluster.client(followers[1]);
    let members: String = (0..5000).map(|number| format!(" m{number}")).collect();
    assert_eq!(other.call(&format!("SADD set{members}")), Value::Integer(5000));
    let (get, multi, exec) = (request(&["GET", "n"]), request(&["MULTI"]), request(&["EXEC"]));
    for (node, words, is_transaction) in [
        (leader, &["eval", SPIN, "0", "1e6"][..], false),
        (followers[0], &["eval", SPIN, "0", "1e6"], true),
        (leader, &["eval_ro", SPIN, "0", "1e6"], false),
        (followers[0], &["zunionstore", "sum", "3", "set", "set", "set"], false),
        (followers[1], &["sort_ro", "set", "ALPHA", "BY", "w*", "LIMIT", "0", "1"], false),
    ] {
        let times = times_for(&mut cluster.client(node), words, 250_000).max(12);
        let (requests, replies) = match is_transaction {
            true => ([&multi[..], &request(words), &exec].concat(), 3),
            false => ([&request(words)[..], &get].concat(), 2),
        };
        // A pooled connection has a history of cheap requests.
        let mut slow = cluster.client(node);
        repeat(&mut slow, (&request(&["EVAL", "return 1", "0"]), 1), 300);
        wait::until_true(&format!("writes between {words:?}"), LONG, || {
            let mut seen = std::thread::scope(|scope| {
                let pipeline = scope.spawn(|| repeat(&mut slow, (&requests, replies), times));
                while !pipeline.is_finished() {
                    assert!(matches!(other.call("INCR n"), Value::Integer(_)));
                }
                pipeline.join().unwrap()
            });
            seen.dedup();
            seen.len() > 4
        });
    }
    check_same_digests(&cluster, &[0, 1, 2]);
}

fn cheap_pipelines_stay_batched(layout: Layout) {
    let cluster = Cluster::start_with(layout, STEADY);
    let mut client = cluster.client(cluster.leader());
    let index = |it: &mut Client| it.number::<u64>("raft_commit_index");
    for words in [&["INCR", "n"][..], &["LTRIM", "list", "0", "9"], &["EVAL", "return 1", "0"]] {
        wait::until_true(&format!("large batches of {words:?}"), LONG, || {
            let before = index(&mut client);
            repeat(&mut client, (&request(words), 1), 1000);
            index(&mut client) - before < 25
        });
    }
}

/// A transaction cannot take turns, and none of its scripts is long enough for Redis's BUSY.
fn new_requests_are_refused_while_the_engine_is_stalled(layout: Layout) {
    let cluster = Cluster::start_with(layout, "--raft.election-timeout 1000");
    let nodes = [cluster.leader(), cluster.followers()[0]];
    let words = ["eval", SPIN, "0", "5e5"];
    let times = times_for(&mut cluster.client(nodes[0]), &words, 1_200_000);
    let set_timeouts = |ms: u32| {
        let command = format!("CONFIG SET busy-reply-threshold {ms} no-leader-timeout {ms}");
        for mut client in nodes.map(|node| cluster.client(node)) {
            client.wait_for_reply(&command, &Value::ok());
        }
    };
    set_timeouts(200);
    // The machine may have been slower while the script was measured.
    let is_refused = |times: usize| {
        let mut slow = cluster.client(nodes[0]);
        slow.set_timeout(4 * LONG).unwrap();
        let queued = [request(&["MULTI"]), request(&words).repeat(times)].concat();
        repeat(&mut slow, (&queued, times + 1), 1);
        let (socket, is_done) = (slow.socket().try_clone().unwrap(), AtomicBool::new(false));
        // Each request has a new connection, because a submitted one waits for the transaction.
        let ask = |node: usize| {
            let mut waiting = Vec::new();
            while !is_done.load(Relaxed) {
                wait::rest(Duration::from_millis(100));
                let client = waiting.push_mut(cluster.client(node));
                client.set_timeout(4 * LONG).unwrap();
                client.send_command(&format!("INCR n{times}"));
                // The reply to this must not overtake that to EXEC.
                (&socket).write_all(&request(&["PING"])).unwrap();
            }
            waiting.iter_mut().map(|it| it.receive().unwrap()).collect::<Vec<_>>()
        };
        slow.send_command("EXEC");
        let replies = std::thread::scope(|scope| {
            let asking = nodes.map(|node| scope.spawn(move || ask(node)));
            let reply = slow.receive();
            is_done.store(true, Relaxed);
            assert!(matches!(reply.unwrap(), Value::Array(all) if all.len() == times));
            asking.map(|thread| thread.join().unwrap())
        });
        let is_busy = |reply: &Value| reply.text().starts_with("BUSY");
        let count = wait::until("the end of the stall", 4 * LONG, || {
            Some(cluster.client(nodes[1]).call(&format!("INCRBY n{times} 0")))
                .filter(|it| !is_busy(it))
        });
        let served: Vec<_> = replies.iter().flatten().filter(|it| !is_busy(it)).collect();
        assert!(served.iter().all(|it| matches!(it, Value::Integer(_))), "{replies:?}");
        assert_eq!(count, Value::Integer(served.len() as i64), "a refused command has run");
        replies.iter().all(|of_node| of_node.iter().any(is_busy))
    };
    assert!([times, 2 * times, 3 * times, 4 * times].into_iter().any(is_refused));
    set_timeouts(30_000);
    wait::until_true("all nodes", 4 * LONG, || {
        (0..3).all(|node| matches!(cluster.client(node).try_call("DBSIZE"), Ok(Value::Integer(_))))
    });
    check_same_digests(&cluster, &[0, 1, 2]);
}
