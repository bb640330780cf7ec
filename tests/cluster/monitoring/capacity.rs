//! What all views say when keys, or a small node, take a cache's room.

use support::client::Value;
use support::cluster::{Cluster, Layout};
use support::permit;

use crate::fixtures::start;
use crate::http::poll_until;
use crate::metrics::scrape;
use crate::recovery::follow_advice;
use crate::status::await_status;

fn fill(cluster: &Cluster, count: usize, command: impl Fn(usize) -> String) {
    let replies = cluster.client(0).pipeline(&Vec::from_iter((0..count).map(command))).unwrap();
    assert!(replies.iter().all(|it| !matches!(it, Value::Error(_))), "{replies:?}");
}

#[test]
fn keys_without_a_ttl_warn_once_they_nearly_fill_a_volatile_cache() {
    let (cluster, ports) = start(1, "--maxmemory 2mb --maxmemory-policy volatile-adaptive");
    let address = format!("127.0.0.1:{}", cluster[0].port);
    let value = "v".repeat(500);
    fill(&cluster, 1, |_| "SETRANGE tags 999999 x".to_owned());
    fill(&cluster, 4000, |it| format!("SET item:{it} {value} EX 600"));
    await_status(&format!("{address} --keys"), 0, &["cannot be evicted"]);
    fill(&cluster, 92, |it| format!("SETRANGE tag:{it} 9999 x"));
    fill(&cluster, 1, |_| "SET last v EX 600".to_owned());
    await_status(&address, 1, &["Keys without a TTL fill 9", "volatile-adaptive cannot evict"]);
    let sample = r#"{condition="maxmemory_near",severity="warning"} 1"#;
    poll_until(sample, || scrape(ports[0]).find(sample));
    fill(&cluster, 1, |_| "EXPIRE tags 600".to_owned());
    await_status(&address, 0, &[]);
}

#[test]
fn a_small_voter_that_shrinks_the_cache_is_named() {
    let _permit = permit::heavy();
    let limit = |at| if at == 2 { 128 } else { 512 };
    let cluster = Cluster::start_each(3, |at| {
        format!("--maxmemory-policy allkeys-lru --memory-limit {}mb", limit(at))
    });
    let address = format!("127.0.0.1:{}", cluster[0].port);
    let ceiling = || cluster.client(0).number::<u64>("mem_ceiling");
    poll_until("the small voter's report", || (1..=128 << 20).contains(&ceiling()).then_some(()));
    await_status(&address, 0, &[]);
    let bound: usize = cluster.client(0).number("mem_bound");
    for megabyte in 0..=bound >> 20 {
        fill(&cluster, 10, |it| format!("SETRANGE {megabyte}:{it} 104857 x"));
    }
    let cause = format!("127.0.0.1:{} has only 128M of memory", cluster[2].port);
    let text = await_status(&address, 1, &[&cause, "Restart it with 512M"]);
    follow_advice(&text, "To keep this size");
    await_status(&address, 0, &[]);
}

#[test]
fn a_node_that_is_too_small_to_join_is_not_waited_for() {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_many(1, Layout::Folded, "");
    (0..130).for_each(|key| fill(&cluster, 1, |_| format!("SETRANGE {key} 1040000 x")));
    assert_eq!(cluster.client(0).call("RAFT.DEBUG COMPACT"), Value::ok());
    cluster.add("--layout folded --memory-limit 128mb");
    for node in cluster.iter() {
        let phrases = ["cannot join: the data needs a memory limit of about", "has 128 MB"];
        let text = await_status(&format!("127.0.0.1:{}", node.port), 1, &phrases);
        assert!(!text.contains("Wait for it"), "{text}");
    }
}
