//! The resident memory of a node follows its data down, even if every page has a survivor.

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, on_both_layouts, on_one_layout};
use crate::data::snapshot::check_same_digests;
use crate::permit;
use crate::wait::{self, LONG};

on_both_layouts!(defragmentation_frees_pages_that_purging_cannot,);

on_one_layout!(a_cache_shrinks_to_a_lower_maxmemory_under_load,);

const MB: usize = 1 << 20;

/// The command, the value size and the number of keys, for each kind of page of the allocator.
const SHAPES: [(&str, usize, usize); 3] =
    [("HSET", 4000, 6000), ("SET", 20_000, 1500), ("SET", 100_000, 400)];

/// Writes values that contain their keys, about 400 kB at a time.
fn write(client: &mut Client, (command, size, _): (&str, usize, usize), keys: &[usize]) {
    let field = if command == "HSET" { " field" } else { "" };
    for keys in keys.chunks(400_000 / size) {
        let line = |key| format!("{command} {size}:{key}{field} {key}{}", "v".repeat(size));
        let replies = client.pipeline(&keys.iter().map(line).collect::<Vec<_>>()).unwrap();
        assert!(replies.iter().all(|it| [Value::ok(), Value::Integer(1)].contains(it)));
    }
}

fn defragmentation_frees_pages_that_purging_cannot(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = Cluster::start_with(layout, "--activedefrag no --maxmemory 200mb");
    let mut client = cluster.client(cluster.followers()[0]);
    for shape @ (_, _, count) in SHAPES {
        write(&mut client, shape, &Vec::from_iter(0..count));
    }
    let full = client.number::<usize>("used_memory");
    for (_, size, count) in SHAPES {
        let keys = (0..count).filter(|key| key % 10 != 0).map(|key| format!(" {size}:{key}"));
        let deleted = client.call(&format!("DEL{}", keys.collect::<String>()));
        assert_eq!(deleted, Value::Integer(count as i64 / 10 * 9));
    }
    assert_eq!(client.call("MEMORY PURGE"), Value::ok());
    let (used, before) =
        (client.number::<usize>("used_memory"), client.number::<usize>("used_memory_rss"));
    assert!(
        used < full / 9 && client.number::<usize>("used_memory_peak") == full,
        "{used}, {full}"
    );
    assert!(before > full, "every page is pinned: {before}, {full}");
    assert!(client.number::<f64>("mem_fragmentation_ratio") > 9.0);
    assert_eq!(client.number::<usize>("active_defrag_hits"), 0);

    assert_eq!(client.call("CONFIG SET activedefrag yes"), Value::ok());
    wait::until_true("freed pages", LONG, || {
        client.number::<usize>("used_memory_rss") < before - full / 3 * 2
    });
    wait::until_true("the last sweep", LONG, || {
        client.number::<usize>("active_defrag_running") == 0
    });
    assert!(client.number::<usize>("active_defrag_key_hits") > 400);
    assert_eq!(client.number::<usize>("used_memory"), used);
    // The other nodes have moved nothing.
    check_same_digests(&cluster, &[0, 1, 2]);
}

fn a_cache_shrinks_to_a_lower_maxmemory_under_load(layout: Layout) {
    let _permit = permit::heavy();
    let cluster =
        Cluster::start_with(layout, "--maxmemory 120mb --maxmemory-policy allkeys-random");
    let mut clients = [0, 1, 2].map(|position| cluster.client(position));
    // Mostly the binary, whose size depends on the build.
    let empty = clients[0].number::<usize>("used_memory_rss");
    write(&mut clients[0], SHAPES[1], &Vec::from_iter(0..6000));
    assert_eq!(clients[0].call("CONFIG SET maxmemory 16mb"), Value::ok());
    let mut keys = 6000..;
    wait::until_true("resident memory near maxmemory", LONG, || {
        write(&mut clients[0], SHAPES[1], &Vec::from_iter(keys.by_ref().take(1)));
        clients.iter_mut().all(|client| {
            client.number::<usize>("used_memory_rss") < empty + 16 * MB * 5 / 4 + 24 * MB
        })
    });
}
