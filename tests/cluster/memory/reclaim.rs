//! A request or pipeline that fills the node at once gets the memory that was in other use.

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::memory::client_memory::{queue, start};
use crate::permit;
use crate::process::peak_anonymous_memory;
use crate::wait::{self, LONG};

on_both_layouts!(
    clients_return_what_they_have_borrowed,
    fragmented_pages_are_emptied,
    one_request_gets_the_memory_that_clients_have_borrowed,
    one_request_gets_the_memory_of_fragmented_pages,
    a_read_waits_for_defragmentation_without_pausing_the_node,
);

/// Appends commands that create 300 MB, and sends all in one pipeline.
fn overfill(cluster: &Cluster, client: &mut Client, mut commands: Vec<String>) {
    commands.extend((0..300).map(|key| format!("SETRANGE large:{key} 999999 x")));
    let replies = client.pipeline(&commands).unwrap();
    assert!(replies.contains(&Value::Integer(1_000_000)));
    let peak = peak_anonymous_memory(cluster.nodes[0].pid()) >> 20;
    assert!(peak < 256, "{peak} MB: {}", cluster.nodes[0].log());
}

fn clients_return_what_they_have_borrowed(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = start(layout, "");
    let mut borrowers = [(); 12].map(|()| cluster.client(0));
    assert!(borrowers.iter_mut().all(|client| queue(client, 10)));
    overfill(&cluster, &mut cluster.client(0), Vec::new());
}

fn one_request_gets_the_memory_that_clients_have_borrowed(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = start(layout, "");
    let (mut client, mut borrowers) = (cluster.client(0), [(); 12].map(|()| cluster.client(0)));
    assert!(borrowers.iter_mut().all(|client| queue(client, 10)));
    assert_eq!(client.call("SETRANGE small 1999999 x"), Value::Integer(2_000_000));
    assert_eq!(client.info("evicted_clients").unwrap(), "0");
    assert_eq!(client.call("SETRANGE large 149999999 x"), Value::Integer(150_000_000));
    let peak = peak_anonymous_memory(cluster[0].pid()) >> 20;
    assert!(peak < 256, "{peak} MB: {}", cluster[0].log());
}

const ELEMENT_BYTES: usize = 3000;

/// Fills a node on which no background sweep starts. Returns commands that delete most of its keys,
/// but empty none of its pages.
fn fill(layout: Layout) -> (Cluster, Client, Vec<String>) {
    let cluster = start(layout, "--activedefrag no");
    cluster[0].wait_for_level();
    let (mut client, value) = (cluster.client(0), "v".repeat(ELEMENT_BYTES));
    for first in (0..50_000).step_by(500) {
        let commands = (first..first + 500).map(|key| format!("RPUSH {key} {value}"));
        client.pipeline(&commands.collect::<Vec<_>>()).unwrap();
    }
    let deletions = (0..50_000).filter(|key| key % 6 != 0).map(|key| format!("DEL {key}"));
    (cluster, client, deletions.collect())
}

fn check_survivors(client: &mut Client) {
    for key in (0..50_000).step_by(300) {
        assert_eq!(client.call(&format!("LINDEX {key} 0")).text(), "v".repeat(ELEMENT_BYTES));
    }
}

fn fragmented_pages_are_emptied(layout: Layout) {
    let _permit = permit::heavy();
    let (cluster, mut client, deletions) = fill(layout);
    overfill(&cluster, &mut client, deletions);
    check_survivors(&mut client);
}

fn one_request_gets_the_memory_of_fragmented_pages(layout: Layout) {
    let _permit = permit::heavy();
    let script = |megabytes: usize, then: &str| {
        let source = format!(
            "redis.call('LSET', 0, 0, 'changed') local all, text = {{}}, ('x'):rep(20000)
            for i = 1, {megabytes} * 50 do all[i] = i .. text {then} end
            redis.call('LSET', 0, 0, ('v'):rep({ELEMENT_BYTES})) return #all"
        );
        format!("EVAL {} 0", source.split_whitespace().collect::<Vec<_>>().join("\t"))
    };
    let write = "redis.call('SET', 'large:' .. i, all[i])";
    for (small, large, reply) in [
        ("SETRANGE small 1999999 x".into(), "SETRANGE large 129999999 x".into(), 130_000_000),
        ("SETRANGE text 5499 x".into(), "LCS text text LEN".into(), 5500),
        (script(5, ""), script(80, ""), 4000),
        (script(2, write), script(42, write), 2100),
    ] {
        let (cluster, mut client, mut commands) = fill(layout);
        commands.push(small);
        assert!(
            client.pipeline(&commands).unwrap().iter().all(|it| matches!(it, Value::Integer(_)))
        );
        assert_eq!(client.info("active_defrag_hits").unwrap(), "0");
        assert_eq!(client.call(&large), Value::Integer(reply));
        assert_ne!(client.info("active_defrag_hits").unwrap(), "0");
        let peak = peak_anonymous_memory(cluster[0].pid()) >> 20;
        assert!(peak < 244, "{peak} MB: {large}");
        check_survivors(&mut client);
    }
}

fn a_read_waits_for_defragmentation_without_pausing_the_node(layout: Layout) {
    let _permit = permit::heavy();
    let (cluster, mut client, mut commands) = fill(layout);
    // Reads can be parked only while the node has less than 16 MiB of room for each client.
    let mut idle = [(); 16].map(|()| cluster.client(0));
    idle.iter_mut().for_each(|it| _ = it.call("PING"));
    commands.push("SETRANGE text 5499 x".into());
    client.pipeline(&commands).unwrap();
    // The reads of a client that has been sending pipelines cannot be parked.
    let mut reader = cluster.client(0);
    assert_eq!(reader.call("GETRANGE text -1 -1"), Value::bulk("x"));
    assert_eq!(client.number::<u64>("active_defrag_hits"), 0);
    assert_eq!(reader.call("LCS text text LEN"), Value::Integer(5500));
    // This counts only the sweeps that run between commands.
    let has_swept = || cluster[0].number::<u64>("total_active_defrag_time") > 0;
    wait::until_true("a sweep in the background", LONG, has_swept);
    let peak = peak_anonymous_memory(cluster[0].pid()) >> 20;
    assert!(peak < 244, "{peak} MB");
    check_survivors(&mut client);
}
