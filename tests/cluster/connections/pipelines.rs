//! Clients that send a whole pipeline before they read, and clients that disconnect or retry while
//! their commands wait.

use std::time::Duration;

use socket2::SockRef;

use crate::client::{Client, Value, encode};
use crate::cluster::{Cluster, Layout, on_both_layouts, on_one_layout};
use crate::permit;
use crate::process::peak_anonymous_memory;
use crate::wait::{self, LONG};

on_both_layouts!(
    a_pipeline_completes_if_it_is_sent_before_any_reply_is_read,
    a_disconnect_is_noticed_in_every_wait,
    a_pipeline_that_has_arrived_runs_after_its_client_closes,
    nothing_runs_behind_a_refused_command,
);

on_one_layout!(
    a_pipeline_beyond_the_limit_is_disconnected,
    pipelines_share_one_memory_limit,
    an_abandoned_write_does_not_run,
);

const MIB: usize = 1 << 20;
const PAGE: [u8; 10_000] = [b'v'; 10_000];

/// Three commands, whose requests and replies both have about the size of a page.
fn round() -> Vec<u8> {
    [encode(&[b"SET", b"page", &PAGE]), b"GET page\r\nINCR n\r\n".to_vec()].concat()
}

/// A field of CLIENT LIST, or `None` if the client is gone.
fn client_field(admin: &mut Client, id: &str, name: &str) -> Option<usize> {
    let line = admin.call(&format!("CLIENT LIST ID {id}")).text();
    line.split_whitespace().find_map(|it| it.strip_prefix(name)?.strip_prefix('=')?.parse().ok())
}

fn reset(client: Client) {
    SockRef::from(client.socket()).set_linger(Some(Duration::ZERO)).unwrap();
}

fn a_pipeline_completes_if_it_is_sent_before_any_reply_is_read(layout: Layout) {
    const ROUNDS: i64 = 6000;
    let _permit = permit::heavy();
    let cluster = Cluster::start(layout);
    let (mut client, large) = (cluster.client(1), vec![b'x'; 3 * MIB]);
    client.send(&round().repeat(ROUNDS as usize)).unwrap();
    client.send(&encode(&[b"APPEND", b"large", &large])).unwrap();
    client.finish_sending();
    assert_eq!(cluster.client(1).call("SET other v"), Value::ok());
    for count in 1..=ROUNDS {
        for expected in [Value::ok(), Value::Bulk(PAGE.to_vec()), count.into()] {
            assert!(client.receive().unwrap() == expected, "round {count}");
        }
    }
    assert_eq!(client.receive().unwrap(), Value::Integer(large.len() as i64));
    assert_eq!(client.read_to_end(), b"");
}

fn a_pipeline_that_has_arrived_runs_after_its_client_closes(layout: Layout) {
    let cluster = Cluster::start_many(1, layout, "");
    let mut admin = cluster.client(0);
    // Scripts run in several rounds, so replies meet the closed socket in between.
    let script = encode(&[b"EVAL", b"return redis.call('INCR', 'n')", b"0"]);
    // So do commands that could block, but find an element.
    for step in [&script[..], b"BRPOPLPUSH l l 0\r\nINCR n\r\n"] {
        for close in [drop as fn(Client), reset] {
            admin.call("DEL n");
            let mut client = cluster.client(0);
            assert!(matches!(client.call("RPUSH l e"), Value::Integer(_)));
            client.send(&[b"PING\r\n", &step.repeat(100)[..]].concat()).unwrap();
            close(client);
            admin.wait_for_reply("GET n", &Value::bulk("100"));
            admin.wait_for("connected_clients", "1");
        }
    }
}

/// Sends up to 300 MB without reading. Returns whether the node has closed the connection.
fn is_cut_off(mut client: Client) -> bool {
    let request = encode(&[b"ECHO", &PAGE]);
    let error = (0..30_000).find_map(|_| client.send(&request).err());
    error.is_some_and(|error| error.kind() != std::io::ErrorKind::WouldBlock)
}

fn a_pipeline_beyond_the_limit_is_disconnected(layout: Layout) {
    let cluster = Cluster::start_many(1, layout, "--client-query-buffer-limit 4mb");
    let mut blocked = cluster.client(0);
    blocked.send_command("BLPOP l 0");
    assert!(is_cut_off(blocked) && is_cut_off(cluster.client(0)));
    cluster.client(0).wait_for("client_query_buffer_limit_disconnections", "2");
    assert!(cluster.nodes[0].log().contains("client-query-buffer-limit exceeded: 127.0.0.1:"));
}

fn pipelines_share_one_memory_limit(layout: Layout) {
    let _permit = permit::heavy();
    // Each client may buffer more than the node has.
    let cluster =
        Cluster::start_many(1, layout, "--memory-limit 256mb --client-query-buffer-limit 1gb");
    let clients = [(); 3].map(|()| cluster.client(0));
    let senders = clients.map(|client| std::thread::spawn(|| is_cut_off(client)));
    assert!(senders.into_iter().all(|sender| sender.join().unwrap()));
    let peak = peak_anonymous_memory(cluster.nodes[0].pid()) as usize;
    assert!(peak < 244 * MIB, "took {} MiB", peak / MIB);
    assert!(cluster.nodes[0].log().contains("no memory is left for clients"));
    assert_eq!(cluster.client(0).call("SET k v"), Value::ok());
}

fn a_disconnect_is_noticed_in_every_wait(layout: Layout) {
    let cluster = Cluster::start(layout);
    cluster.nodes[1].wait_ready();
    let mut admin = cluster.client(1);
    admin.call("XGROUP CREATE jobs g $ MKSTREAM");
    for is_paused in [false, true] {
        // The rest of the pipeline fits the node's window, the socket's buffer, or neither.
        for (rounds, close) in [(0, drop as fn(Client)), (0, reset), (4, drop), (1000, drop)] {
            let mut worker = cluster.client(1);
            assert!(matches!(worker.call("LOCK l me 600000 ONCLOSE"), Value::Integer(_)));
            if is_paused {
                assert_eq!(admin.call("CLIENT PAUSE 600000 WRITE"), Value::ok());
            }
            worker.send(b"GET k\r\nXREADGROUP GROUP g dead BLOCK 0 STREAMS jobs >\r\n").unwrap();
            assert_eq!(worker.receive().unwrap(), Value::Null);
            admin.wait_for("blocked_clients", "1");
            worker.send(&round().repeat(rounds)).unwrap();
            close(worker);
            wait::until_true("the lock is free", LONG, || admin.call("EXISTS l") == 0.into());
            admin.wait_for("blocked_clients", "0");
            assert_eq!(admin.call("CLIENT UNPAUSE"), Value::ok());
            admin.call("XADD jobs * job 1");
            assert_ne!(admin.call("XREADGROUP GROUP g live STREAMS jobs >"), Value::Null);
            assert_eq!(admin.call("GET n"), Value::Null);
        }
    }
}

/// Runs `during` while the first node has no leader.
fn without_leader(cluster: &Cluster, during: impl FnOnce()) {
    cluster.nodes[1..].iter().for_each(|node| node.pause());
    cluster.client(0).wait_for("raft_leader_id", "-1");
    during();
    cluster.nodes[1..].iter().for_each(|node| node.resume());
    cluster.nodes[0].wait_ready();
}

fn an_abandoned_write_does_not_run(layout: Layout) {
    let cluster = Cluster::start_with(layout, "--no-leader-timeout 60s");
    let (mut admin, mut patient) = (cluster.client(0), cluster.client(0));
    without_leader(&cluster, || {
        patient.send_command("INCR n");
        for (count, close) in [(1, reset as fn(Client)), (1, drop), (6000, reset), (6000, drop)] {
            let mut client = cluster.client(0);
            let id = client.call("CLIENT ID").text();
            client.send(&b"INCR n\r\n".repeat(count)).unwrap();
            wait::until_true("the write", LONG, || client_field(&mut admin, &id, "qbuf") > Some(0));
            // The client's timeout.
            wait::rest(Duration::from_millis(500));
            close(client);
            wait::until_true("the close", LONG, || client_field(&mut admin, &id, "id").is_none());
        }
    });
    assert_eq!(patient.receive().unwrap(), Value::Integer(1));
    assert_eq!(admin.call("INCR n"), Value::Integer(2));
}

fn nothing_runs_behind_a_refused_command(layout: Layout) {
    // More than the node reads while it waits, so a part stays in the socket.
    const WRITES: usize = 6000;
    let cluster = Cluster::start_with(layout, "--no-leader-timeout 2s");
    let refused = Value::Error("CLUSTERDOWN No raft leader".into());
    let mut clients = [cluster.client(0), cluster.client(0)];
    without_leader(&cluster, || {
        for (client, first) in clients.iter_mut().zip(["GET config\r\n", "SET k v\r\n"]) {
            client.send((first.to_owned() + &"INCR n\r\n".repeat(WRITES)).as_bytes()).unwrap();
        }
        clients.iter_mut().for_each(|client| assert_eq!(client.receive().unwrap(), refused));
    });
    for (client, count) in clients.iter_mut().zip(1..) {
        (0..WRITES).for_each(|_| assert_eq!(client.receive().unwrap(), refused));
        assert_eq!(client.call("INCR n"), Value::Integer(count));
    }
}
