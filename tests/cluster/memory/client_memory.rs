//! The memory of clients is counted and bounded, and output for many of them is stored once.

use crate::client::{Client, Value, encode};
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::lifecycle::placement::allowed;
use crate::process::{cap_address_space, peak_anonymous_memory, peak_memory};
use crate::wait::{self, LONG};
use crate::{permit, skip};

on_both_layouts!(
    output_for_many_clients_is_stored_once,
    a_stream_entry_for_many_blocked_readers_is_stored_once,
    the_replies_of_many_passes_stay_within_the_limit,
    an_endless_transaction_is_refused_and_the_cache_keeps_its_keys,
);

const MIB: usize = 1 << 20;

/// A field of INFO memory.
pub fn number(client: &mut Client, name: &str) -> usize {
    let text = client.call("INFO memory").text();
    text.lines().find_map(|it| it.strip_prefix(name)?.strip_prefix(':')?.parse().ok()).unwrap()
}

pub fn start(layout: Layout, options: &str) -> Cluster {
    let cluster = Cluster::start_many(1, layout, &format!("--memory-limit 256mb {options}"));
    cap_address_space(cluster.nodes[0].pid());
    cluster
}

/// Opens a transaction, and queues this many MiB. Returns false if the client is disconnected.
pub fn queue(client: &mut Client, mebibytes: usize) -> bool {
    let request = encode(&[b"SET", b"k", &[b'v'; 16_000]]).repeat(64);
    assert_eq!(client.call("MULTI"), Value::ok());
    (0..mebibytes)
        .all(|_| client.send(&request).is_ok() && (0..64).all(|_| client.receive().is_ok()))
}

fn output_for_many_clients_is_stored_once(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = start(layout, "--maxmemory-clients 16mb");
    let connect = |at: usize, line: String| {
        let mut client = cluster.client(0);
        client.call(&format!("HELLO {}", 2 + at % 2));
        client.call(&line);
        client
    };
    let subscribe = |at| match at % 3 {
        0 => connect(at, format!("PSUBSCRIBE [l{at}]arge")),
        _ => connect(at, "SUBSCRIBE large".to_owned()),
    };
    let mut subscribers: Vec<_> = (0..300).map(subscribe).collect();
    let mut readers: Vec<_> = (0..50).map(|at| connect(at, "SUBSCRIBE small".to_owned())).collect();
    let (mut admin, large) = (cluster.client(0), vec![b'x'; MIB]);
    let small: Vec<_> = (0..1000).map(|at| format!("PUBLISH small {at:01000}")).collect();
    admin.pipeline(&small).unwrap();
    let mut monitors: Vec<_> = (0..30).map(|at| connect(at, "MONITOR".to_owned())).collect();
    assert_eq!(admin.call_argv(&[b"PUBLISH", b"large", &large]), Value::Integer(300));
    let payload = |client: &mut Client| match client.receive().unwrap() {
        Value::Array(mut parts) => parts.pop().unwrap(),
        other => panic!("{other:?}"),
    };
    let large = Value::Bulk(large);
    subscribers.iter_mut().for_each(|client| assert!(payload(client) == large));
    monitors.iter_mut().for_each(|client| while client.receive().unwrap().text().len() < MIB {});
    for client in &mut readers[..2] {
        (0..1000).for_each(|at| assert_eq!(payload(client).text(), format!("{at:01000}")));
    }
    assert_eq!(admin.info("evicted_clients").unwrap(), "0");
    drop((subscribers, readers, monitors));
    wait::until_true("the release", LONG, || number(&mut admin, "mem_clients_normal") < MIB / 16);
}

fn a_stream_entry_for_many_blocked_readers_is_stored_once(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = start(layout, "--maxmemory-clients 16mb");
    let (mut admin, mut readers) = (cluster.client(0), [(); 300].map(|()| cluster.client(0)));
    for (at, reader) in readers.iter_mut().enumerate() {
        reader.call(&format!("HELLO {}", 2 + at % 2));
        reader.send(b"INCR before\r\nXREAD BLOCK 0 STREAMS s $\r\nECHO after\r\n").unwrap();
    }
    admin.wait_for("blocked_clients", "300");
    admin.call_argv(&[b"XADD", b"s", b"*", b"field", &vec![b'x'; MIB]]);
    let expected = ["HELLO 2", "HELLO 3"].map(|hello| {
        admin.call(hello);
        admin.call("XREAD STREAMS s 0")
    });
    for (at, reader) in readers.iter_mut().enumerate() {
        assert!(matches!(reader.receive().unwrap(), Value::Integer(_)));
        assert!(reader.receive().unwrap() == expected[at % 2]);
        assert_eq!(reader.receive().unwrap(), Value::bulk("after"));
    }
}

/// The reads wait for a quorum, each in its own pass, and are then answered in one go.
fn the_replies_of_many_passes_stay_within_the_limit(layout: Layout) {
    let _permit = permit::heavy();
    let options = "--memory-limit 128mb --raft.election-timeout 10000";
    let cluster = Cluster::start_many(2, layout, options);
    let position = cluster.leader();
    let (leader, follower) = (&cluster.nodes[position], &cluster.nodes[1 - position]);
    let (mut admin, mut readers) = (leader.client(), [(); 80].map(|()| leader.client()));
    admin.pipeline(&vec![format!("RPUSH list {}", "v".repeat(1000)); 3000]).unwrap();
    follower.pause();
    for reader in &mut readers {
        reader.send_command("LRANGE list 0 -1");
        (0..2).for_each(|_| _ = admin.call("PING"));
    }
    follower.resume();
    assert_eq!(admin.call("LLEN list"), Value::Integer(3000));
    let peak = peak_anonymous_memory(leader.pid()) >> 20;
    assert!(peak < 128, "{peak} MB: {}", leader.log());
}

fn an_endless_transaction_is_refused_and_the_cache_keeps_its_keys(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = start(layout, "--maxmemory-policy allkeys-lru --client-query-buffer-limit 1gb");
    let [mut admin, mut modest, mut endless] = [(); 3].map(|()| cluster.client(0));
    // A fuller cache would evict for a transaction of the largest size, and for its copy.
    (0..55).for_each(|key| _ = admin.call(&format!("SETRANGE {key} 1000000 x")));
    assert!(queue(&mut modest, 1));
    endless.call("CLIENT NO-EVICT ON");
    assert!(queue(&mut endless, 300));
    assert!(endless.call("EXEC").text().starts_with("EXECABORT"));
    assert!(matches!(modest.call("EXEC"), Value::Array(_)));
    assert_eq!(admin.call("DBSIZE"), Value::Integer(56));
    assert!(peak_memory(cluster.nodes[0].pid()) < 256 * MIB as u64);
}

#[test]
fn a_transaction_counts_towards_the_query_buffer_limit() {
    let cluster = start(Layout::Folded, "--client-query-buffer-limit 2mb");
    assert!(queue(&mut cluster.client(0), 1) && !queue(&mut cluster.client(0), 3));
    assert_eq!(cluster.nodes[0].info("client_query_buffer_limit_disconnections").unwrap(), "1");
}

/// A few such arguments, received up to the limit, would take all the free memory of a full store.
#[test]
fn an_argument_beyond_the_query_buffer_limit_is_not_awaited() {
    let cluster = start(Layout::Folded, "--client-query-buffer-limit 2mb");
    let mut client = cluster.client(0);
    let fitting = vec![b'x'; 2 * MIB - 100];
    assert_eq!(client.call_argv(&[b"SET", b"k", &fitting]), Value::ok());
    client.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\nx", 2 * MIB).as_bytes()).unwrap();
    assert_eq!(client.read_to_end(), b"");
    assert_eq!(cluster.nodes[0].info("client_query_buffer_limit_disconnections").unwrap(), "1");
}

#[test]
fn the_largest_client_of_all_net_roles_goes_first() {
    let all = allowed("/proc/self".as_ref()).unwrap();
    let [first, second, ..] = all.split([',', '-']).collect::<Vec<_>>()[..] else {
        return skip::report("this process may run on one CPU only");
    };
    let cluster = Cluster::start_each(1, |_| {
        format!("--net-cores {first},{second} --maxmemory-clients 11mb")
    });
    // Connections alternate between the roles.
    let [mut large, mut small] = [(); 2].map(|()| cluster.client(0));
    assert!(queue(&mut large, 7) && queue(&mut small, 3));
    assert_eq!(large.read_to_end(), b"");
    assert!(matches!(small.call("EXEC"), Value::Array(_)));
}

#[test]
fn an_argument_that_cannot_fit_is_not_allocated() {
    let cluster = start(Layout::Folded, "--client-query-buffer-limit 1gb");
    let mut client = cluster.client(0);
    let refusal = client.call_argv(&[b"ECHO", &vec![b'x'; 300_000_000]]).text();
    assert!(refusal.starts_with("OOM the request is too large"), "{refusal:.80}");
    assert!(peak_anonymous_memory(cluster.nodes[0].pid()) < 100 * MIB as u64);
}

#[test]
fn leaked_subscriptions_and_tracked_keys_are_bounded() {
    let cluster = start(Layout::Folded, "");
    let (mut leaking, mut other, name) = (cluster.client(0), cluster.client(0), vec![b'n'; 50_000]);
    let call = |client: &mut Client, command: &str, at: u32| {
        client.call_argv(&[command.as_bytes(), &[&at.to_be_bytes(), &name[..]].concat()])
    };
    let is_refused =
        |reply| matches!(reply, Value::Error(text) if text.starts_with("OOM too many"));
    assert!((0..1000).any(|at| is_refused(call(&mut leaking, "SUBSCRIBE", at))));
    assert!(!is_refused(call(&mut cluster.client(0), "SUBSCRIBE", 0)));
    assert!(number(&mut other, "mem_pool_clients") > 8 * MIB);
    assert_eq!(other.call("CLIENT TRACKING ON"), Value::ok());
    (0..400).for_each(|at| assert_eq!(call(&mut other, "GET", at), Value::Null));
    let tracked: usize = other.number("tracking_total_keys");
    assert!((50..300).contains(&tracked), "{tracked}");
}
