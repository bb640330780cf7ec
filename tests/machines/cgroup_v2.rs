//! Bursts under cgroup v2, which charges a node for its socket buffers too.

use std::path::Path;
use std::thread;

use support::cgroup::Cgroup;
use support::cluster::{Cluster, check_same_digests};
use support::process::{binary, run_tool};
use support::scratch::Scratch;

const ROOT: &str = "/sys/fs/cgroup";

#[test]
fn thousands_of_clients_use_a_full_cache_while_a_node_is_replaced() {
    assert!(Path::new(ROOT).join("cgroup.controllers").exists(), "this needs `guest`");
    let (groups, folder) =
        ([(); 3].map(|()| Cgroup::new(ROOT.as_ref(), 256)), Scratch::folder("v2"));
    let mut cluster = Cluster::listed(3, "--layout split --maxmemory-policy allkeys-lru");
    for (node, group) in cluster.nodes.iter_mut().zip(&groups) {
        let script = format!("{}\nexec \"$@\"", group.entry_command());
        node.program = format!("sh {} {}", folder.write(&node.port.to_string(), &script), binary());
    }
    let mut cluster = cluster.started();
    cluster.iter().for_each(|node| assert_eq!(node.number::<u64>("mem_limit"), 256 << 20));
    let (port, replaced) = (cluster[cluster.leader()].port, cluster.followers()[0]);
    let benchmark = |options: &str| {
        let (is_done, text) =
            run_tool("redis-benchmark", &format!("-p {port} -d 50000 --csv {options}"));
        assert!(is_done && !text.contains("Error"), "{options}: {text}");
    };
    benchmark("-t set -r 100000000 -n 2500 -c 4");
    cluster[replaced].kill();
    thread::scope(|scope| {
        scope.spawn(|| benchmark("-t set,get -r 2000 -n 6000 -c 3000"));
        cluster[replaced].start();
    });
    cluster.check_alive();
    cluster.wait_until_complete();
    check_same_digests(&cluster, &cluster.all());
}
