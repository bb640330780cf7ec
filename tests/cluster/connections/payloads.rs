//! Commands with very large arguments: other clients are served meanwhile, and all nodes get the
//! same data.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use crate::client::{Value, encode};
use crate::cluster::{Cluster, Layout, Node, check_same_digests, on_both_layouts};
use crate::permit;
use crate::wait::LONG;
use crate::writers::SetOnDrop;

permit::exclusive!(on_both_layouts: long_values_block_no_client);

on_both_layouts!(
    a_partial_payload_from_a_dying_node_is_dropped,
    pipelined_values_of_any_size_arrive_intact,
);

const LEN: usize = 100 << 20;

/// A value whose parts differ.
fn value(len: usize, seed: usize) -> Vec<u8> {
    let pages = (0..len.div_ceil(4096)).map(|page| [(page * 31 + seed) as u8; 4096]);
    let mut bytes = Vec::from_iter(pages).into_flattened();
    bytes.truncate(len);
    bytes
}

fn start(layout: Layout) -> Cluster {
    let cluster = Cluster::start(layout);
    cluster.iter().for_each(Node::wait_for_level);
    cluster
}

/// Compares a value at all nodes, piece by piece.
fn check_value(cluster: &Cluster, key: &str, expected: &[u8]) {
    for node in &cluster.nodes {
        let mut client = node.client();
        assert_eq!(client.call(&format!("STRLEN {key}")), Value::Integer(expected.len() as i64));
        for start in (0..expected.len()).step_by(8 << 20) {
            let end = (start + (8 << 20)).min(expected.len());
            let piece = client.call(&format!("GETRANGE {key} {start} {}", end - 1));
            let is_equal = piece == Value::Bulk(expected[start..end].to_vec());
            assert!(is_equal, "{key} from {start} on at {}", node.port);
        }
    }
}

fn long_values_block_no_client(layout: Layout) {
    let mut cluster = start(layout);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    let terms = |cluster: &Cluster| cluster.nodes.iter().map(|it| it.term()).collect::<Vec<_>>();
    let before = terms(&cluster);
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _end = SetOnDrop(&is_over);
        let others = [leader, follower].map(|node| {
            let (mut client, is_over) = (cluster.client(node), &is_over);
            scope.spawn(move || {
                let mut count = 0;
                while !is_over.load(Ordering::Relaxed) {
                    assert!(matches!(client.call("INCR n"), Value::Integer(_)));
                    count += 1;
                }
                count
            })
        });
        for (node, key) in [(leader, "a"), (follower, "b")] {
            let mut client = cluster.client(node);
            client.set_timeout(2 * LONG).unwrap();
            let long = value(LEN, node);
            let set = [b"SET", key.as_bytes(), &long];
            assert_eq!(client.call_argv(&set), Value::ok());
            // Modify the value in place after it has been shared.
            assert_eq!(client.call(&format!("SETRANGE {key} 3 xyz")).text(), LEN.to_string());
            assert_eq!(client.call("MULTI"), Value::ok());
            for number in 0..20 {
                let (key, part) = (format!("{key}{number}"), &long[number * 1000..][..1_000_000]);
                let queued = client.call_argv(&[b"SET", key.as_bytes(), part]);
                assert_eq!(queued.text(), "QUEUED");
            }
            assert_eq!(client.call("EXEC"), Value::Array(vec![Value::ok(); 20]));
        }
        is_over.store(true, Ordering::Relaxed);
        let counts = others.map(|other| other.join().unwrap());
        assert!(counts.iter().all(|count| *count > 10), "{counts:?}");
    });
    for (node, key) in [(leader, "a"), (follower, "b")] {
        let mut expected = value(LEN, node);
        expected[3..6].copy_from_slice(b"xyz");
        check_value(&cluster, key, &expected);
        let original = value(LEN, node);
        check_value(&cluster, &format!("{key}7"), &original[7000..][..1_000_000]);
    }
    assert_eq!(terms(&cluster), before);
    cluster.check_alive();
    check_same_digests(&cluster, &[0, 1, 2]);
}

/// The sizes are around those at which values take another path from the socket to the keyspace.
fn pipelined_values_of_any_size_arrive_intact(layout: Layout) {
    let cluster = start(layout);
    let sizes = [1, 4, 8, 16, 32, 64, 78, 128, 256].map(|kibibytes| kibibytes << 10);
    let sizes = sizes.iter().flat_map(|len| [len - 1, *len, len + 1]);
    let sizes: Vec<usize> = [1000; 100].into_iter().chain(sizes).collect();
    let value = |key: usize, round: usize| -> Vec<u8> {
        (0..sizes[key]).map(|at| ((at + key) % 251 + round) as u8).collect()
    };
    for (round, node) in [0, 0, 1, 1, 2, 2].into_iter().enumerate() {
        let mut client = cluster.client(node);
        let set = |key: usize| encode(&[b"SET", key.to_string().as_bytes(), &value(key, round)]);
        client.send(&(0..sizes.len()).flat_map(set).collect::<Vec<u8>>()).unwrap();
        sizes.iter().for_each(|_| assert_eq!(client.receive().unwrap(), Value::ok()));
        let mut reader = cluster.client((node + round % 2) % 3);
        for (key, size) in sizes.iter().enumerate() {
            let is_equal = reader.call(&format!("GET {key}")) == Value::Bulk(value(key, round));
            assert!(is_equal, "{size} bytes in round {round}");
        }
    }
    check_same_digests(&cluster, &[0, 1, 2]);
}

/// The sending node dies while the value is in flight and the other nodes are not reading.
fn a_partial_payload_from_a_dying_node_is_dropped(layout: Layout) {
    let _permit = permit::heavy();
    let mut cluster = start(layout);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let (sender, others) = (followers[0], [leader, followers[1]]);
    assert_eq!(cluster.client(sender).call("SET k previous"), Value::ok());
    let mut client = cluster.client(sender);
    others.iter().for_each(|other| cluster.nodes[*other].pause());
    client.send(&encode(&[b"SET", b"k", &value(LEN, 1)])).unwrap();
    cluster.nodes[sender].kill();
    others.iter().for_each(|other| cluster.nodes[*other].resume());
    for other in others {
        assert_eq!(cluster.client(other).call("GET k"), Value::bulk("previous"));
        assert!(matches!(cluster.client(other).call("INCR n"), Value::Integer(_)));
    }
    check_same_digests(&cluster, &others);
}
