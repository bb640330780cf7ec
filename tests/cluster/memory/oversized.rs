//! A request that does not fit into its node gets an error, and harms no client or node.

use super::budgets::wait_for_ceiling;
use crate::client::{Value, encode};
use crate::cluster::{Cluster, Layout};
use crate::permit;
use crate::process::{anonymous_memory, peak_anonymous_memory};
use crate::wait::{self, LONG};

const MB: u64 = 1 << 20;

/// Three nodes of 256 MiB, with as much data as a store can hold. The second has applied all of it.
fn full_store(layout: Layout) -> Cluster {
    store(layout, 185)
}

pub(super) fn store(layout: Layout, mebibytes: usize) -> Cluster {
    let options = "--memory-limit 256mb --client-query-buffer-limit 1gb";
    let cluster = Cluster::start_with(layout, options);
    wait_for_ceiling(&cluster, 256);
    let mut client = cluster.client(1);
    for batch in 0..mebibytes {
        let fill = Vec::from_iter((0..52).map(|it| format!("SETRANGE {batch}:{it} 20000 x")));
        // Memory can be short for a moment before the store is full.
        wait::until_true("room for the data", LONG, || {
            let replies = client.pipeline(&fill).unwrap();
            replies.iter().all(|it| *it == Value::Integer(20_001)) || batch >= 175
        });
    }
    cluster
}

fn exists(keys: &[&[u8]]) -> Vec<u8> {
    encode(&[&[&b"EXISTS"[..], b"0:0"], keys].concat())
}

#[test]
fn a_full_store_serves_a_read_with_large_arguments() {
    let _permit = permit::whole_machine();
    let (mut cluster, key) = (full_store(Layout::Folded), vec![b'k'; 20_000_000]);
    let mut client = cluster.client(1);
    for keys in [vec![&key[..]], key.chunks(300_000).collect()] {
        client.send(&exists(&keys)).unwrap();
        assert_eq!(client.receive().unwrap(), Value::Integer(1));
    }
    cluster.check_alive();
    assert!(peak_anonymous_memory(cluster[1].pid()) < 256 * MB);
}

#[test]
fn a_request_that_does_not_fit_is_refused_and_keeps_its_connection() {
    let _permit = permit::whole_machine();
    for layout in [Layout::Folded, Layout::Split] {
        let mut cluster = full_store(layout);
        let (mut client, ping) = (cluster.client(1), encode(&[b"PING"]));
        // The first does not fit once it is parsed, and the second not even for parsing.
        for (count, key) in [(800_000, &b"k"[..]), (1_000_000, b"0123456789")] {
            client.send(&[exists(&vec![key; count]), ping.clone()].concat()).unwrap();
            let refusal = client.receive().unwrap().text();
            assert!(refusal.contains("OOM the request is too large"), "{count}: {refusal}");
            assert_eq!(client.receive().unwrap().text(), "PONG");
        }
        client.send(&exists(&vec![&b"k"[..]; 50_000])).unwrap();
        assert_eq!(client.receive().unwrap(), Value::Integer(1));
        assert_eq!(client.info("evicted_clients").unwrap(), "0");
        cluster.check_alive();
        assert!(peak_anonymous_memory(cluster[1].pid()) < 256 * MB);
    }
}

#[test]
fn a_request_that_stops_fitting_as_it_arrives_is_skipped() {
    let _permit = permit::whole_machine();
    // If a part of it were taken for commands, the keys would be gone.
    let text = b"*1\r\n$8\r\nFLUSHALL\r\n".repeat(5_000_000);
    for layout in [Layout::Folded, Layout::Split] {
        let mut cluster = full_store(layout);
        let mut client = cluster.client(1);
        for len in [text.len(), 1_000_000, 65_536, 100] {
            let request = exists(&Vec::from_iter(text.chunks(len)));
            client.send(&[exists(&[]), request, exists(&[])].concat()).unwrap();
            assert_eq!(client.receive().unwrap(), Value::Integer(1));
            let refusal = client.receive().unwrap().text();
            assert!(refusal.contains("OOM the request is too large"), "{len}: {refusal}");
            assert_eq!(client.receive().unwrap(), Value::Integer(1));
        }
        // A full store queues only a transaction that starts by removing data.
        for len in [text.len(), 65_536] {
            assert_eq!(client.call("MULTI"), Value::ok());
            assert_eq!(client.call("DEL 0:0").text(), "QUEUED");
            text.chunks(len).for_each(|it| drop(client.call_argv(&[b"EXISTS", it])));
            assert!(client.call("EXEC").text().starts_with("EXECABORT"), "{len}");
            assert_eq!(client.call("EXISTS 0:0"), Value::Integer(1));
        }
        assert_eq!(client.info("evicted_clients").unwrap(), "0");
        cluster.check_alive();
        assert!(peak_anonymous_memory(cluster[1].pid()) < 256 * MB);
    }
}

#[test]
fn the_arguments_of_a_lost_write_make_way_for_the_next() {
    let _permit = permit::whole_machine();
    let (mut cluster, value) = (store(Layout::Split, 110), vec![b'v'; 85_000_000]);
    let leader = cluster.leader();
    let (origin, late, pid) = ((leader + 1) % 3, (leader + 2) % 3, cluster[leader].pid());
    let (mut client, before) = (cluster.client(origin), anonymous_memory(pid));
    // The origin waits for this member before it proposes the write.
    cluster[late].pause();
    client.send(&encode(&[b"SET", b"lost", &value])).unwrap();
    wait::until_true("the arguments", LONG, || anonymous_memory(pid) > before + 60 * MB);
    cluster.nodes[origin].kill();
    cluster[late].resume();
    let mut next = cluster.client(leader);
    wait::until_true("one of the writes", LONG, || {
        next.call("SETRANGE next 75000000 x");
        // On a busy machine, the first may have entered the log after all.
        next.call("EXISTS lost next") == Value::Integer(1)
    });
    assert!(peak_anonymous_memory(pid) < 256 * MB);
}
