//! A request or pipeline that fills the node at once gets the memory that was in other use.

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::memory::client_memory::{queue, start};
use crate::permit;
use crate::process::peak_anonymous_memory;

on_both_layouts!(
    clients_return_what_they_have_borrowed,
    fragmented_pages_are_emptied,
    one_request_gets_the_memory_that_clients_have_borrowed,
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

fn fragmented_pages_are_emptied(layout: Layout) {
    let _permit = permit::heavy();
    // No background sweep starts.
    let cluster = start(layout, "--active-defrag-ignore-bytes 1gb");
    let (mut client, value) = (cluster.client(0), "v".repeat(3000));
    for first in (0..45_000).step_by(500) {
        let commands = (first..first + 500).map(|key| format!("RPUSH {key} {value}"));
        client.pipeline(&commands.collect::<Vec<_>>()).unwrap();
    }
    let deletions = (0..45_000).filter(|key| key % 3 != 0).map(|key| format!("DEL {key}"));
    overfill(&cluster, &mut client, deletions.collect());
    for key in (0..45_000).step_by(300) {
        assert_eq!(client.call(&format!("LINDEX {key} 0")).text(), value);
    }
}
