//! A node knows its memory limit, warns of settings that do not fit, and refuses writes before it
//! runs out of memory.

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, on_both_layouts, start_node};
use crate::permit;
use mayfly::base::limits::RING_BYTES;

use crate::data::snapshot::check_same_digests;
use crate::process::{anonymous_memory, free_ports};
use crate::wait::{self, LONG};

on_both_layouts!(
    an_empty_node_has_not_touched_its_receive_buffers,
    a_full_node_rejects_commands_that_allocate,
    flushed_memory_is_returned_to_the_system,
);

const MB: u64 = 1 << 20;
const VALUE_BYTES: usize = 50_000;

/// Writes up to `count` values. Returns the first refusal, if there is one.
fn fill(client: &mut Client, prefix: &str, count: usize) -> Option<Value> {
    let value = vec![b'v'; VALUE_BYTES];
    (0..count)
        .map(|number| client.call_argv(&[b"SET", format!("{prefix}{number}").as_bytes(), &value]))
        .find(|reply| *reply != Value::ok())
}

fn an_empty_node_has_not_touched_its_receive_buffers(layout: Layout) {
    let cluster = Cluster::start_many(1, layout, "--memory-limit 250mb");
    let bytes = anonymous_memory(cluster[0].pid());
    assert!(bytes < RING_BYTES + 8 * MB, "{bytes}");
}

fn a_full_node_rejects_commands_that_allocate(layout: Layout) {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_with(layout, "--memory-limit 250mb");
    assert_eq!(cluster[0].number::<u64>("mem_limit"), 250 * MB);
    assert_eq!(cluster.nodes[0].info("mem_limit_source").unwrap(), "memory-limit");
    let mut client = cluster.client(0);
    let refusal = fill(&mut client, "k", 10_000).expect("memory that comes to an end").text();
    assert!(refusal.starts_with("OOM command not allowed"), "{refusal}");
    for position in 0..3 {
        // This peak includes the memory of the binary itself.
        let taken = cluster[position].number::<u64>("used_memory_rss_peak");
        assert!((100 * MB..300 * MB).contains(&taken), "{taken}");
    }
    cluster.check_alive();
    assert_eq!(client.call("STRLEN k0"), Value::Integer(VALUE_BYTES as i64));
    assert_eq!(client.call("FLUSHALL"), Value::ok());
    client.wait_for_reply("SET k v", &Value::ok());

    // The flushed data stays until new keys need its memory.
    assert!(cluster[0].info("flushed_data0").is_some());
    assert_eq!(fill(&mut client, "new", 800), None);
    assert_eq!(cluster[0].info("flushed_data0"), None);
    cluster.check_alive();
}

/// Several writers outrun eviction, first with the derived bound and then with a much lower one.
#[test]
fn a_cache_sizes_itself_and_refuses_no_write() {
    let _permit = permit::heavy();
    let options = "--memory-limit 200mb --maxmemory-policy volatile-ttl --default-ttl 3600000";
    let mut cluster = Cluster::start_with(Layout::Folded, options);
    wait::until_true("a derived bound", LONG, || {
        (25 * MB..100 * MB).contains(&cluster[0].number::<u64>("mem_bound"))
    });
    let mut client = cluster.client(0);
    let token = client.call("LOCK lock first 600000");
    let value = "v".repeat(VALUE_BYTES);
    for maxmemory in ["0", "4mb"] {
        assert_eq!(client.call(&format!("CONFIG SET maxmemory {maxmemory}")), Value::ok());
        std::thread::scope(|scope| {
            for position in 0..3 {
                let (mut client, value) = (cluster.client(position), &value);
                let line = move |key| match key % 20 {
                    0 => format!("SET {maxmemory}:{position}:{key} {value}"),
                    _ => format!("SETRANGE {maxmemory}:{position}:{key} 200000 x"),
                };
                scope.spawn(move || {
                    let replies = client.pipeline(&(0..200).map(line).collect::<Vec<_>>()).unwrap();
                    assert_eq!(replies.iter().find(|it| matches!(it, Value::Error(_))), None);
                });
            }
        });
        wait::until_true("data within the bound", LONG, || {
            cluster[0].number::<u64>("mem_logical") <= cluster[0].number::<u64>("mem_bound")
        });
    }
    assert_eq!(client.call("LOCK lock first 600000"), token);
    assert_eq!(client.info("mem_refuses_writes").unwrap(), "no");
    cluster.check_alive();
    check_same_digests(&cluster, &[0, 1, 2]);
}

fn flushed_memory_is_returned_to_the_system(layout: Layout) {
    let _permit = permit::heavy();
    let cluster = Cluster::start(layout);
    let before = cluster[1].number::<u64>("used_memory_rss");
    // Allowance for the receive buffers of each core: the load touches all of them.
    let buffers = match layout {
        Layout::Folded => RING_BYTES,
        Layout::Split => 3 * RING_BYTES,
    };
    let mut client = cluster.client(1);
    assert_eq!(fill(&mut client, "k", 2000), None);
    assert!(cluster[1].number::<u64>("used_memory_rss") > before + 90 * MB);
    assert_eq!(client.call("FLUSHALL"), Value::ok());
    for position in 0..3 {
        let mut client = cluster.client(position);
        assert_eq!(client.call("DBSIZE"), Value::Integer(0));
        assert!(client.number::<u64>("mem_flushed") > 90 * MB);
        assert_eq!(client.call("MEMORY PURGE"), Value::ok());
        wait::until_true("memory that comes down", LONG, || {
            cluster[position].number::<u64>("used_memory_rss") < before + buffers + 15 * MB
        });
    }
}

#[test]
fn a_start_says_what_does_not_fit() {
    let _permit = permit::light();
    let port = free_ports(1);
    let mut node = start_node(port, "--layout folded --memory-limit 20mb");
    assert!(!node.wait("a node without memory ends").success());
    let text = node.complaints();
    assert!(text.contains("20 MB of memory (memory-limit) is not enough"), "{text}");
    let node = start_node(port, "--layout folded --memory-limit 400mb --maxmemory 1gb");
    wait::until_true("a warning", LONG, || {
        node.complaints().contains("the settings allow this node to use")
    });
    assert!(node.complaints().contains("has only 400 MB (memory-limit): data"));
}
