//! The placement of roles, as the manual describes it, on four cores with two
//! hardware threads each. CPUs 0 and 1 are siblings.

use std::fs;

use support::client::Value;
use support::cluster::{Cluster, Node};

/// The CPUs that each thread may run on, by the thread's name.
fn affinities(node: &Node) -> Vec<(String, String)> {
    let threads = fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().flatten();
    let statuses = threads.filter_map(|it| fs::read_to_string(it.path().join("status")).ok());
    let affinity = |status: String| {
        let field = |name| status.lines().find_map(|it| it.strip_prefix(name)).unwrap().trim();
        (field("Name:").to_owned(), field("Cpus_allowed_list:").to_owned())
    };
    statuses.map(affinity).collect()
}

/// `cpus` are those of the raft role, the apply role and the net roles.
fn check(options: &str, cpus: &[usize]) {
    let siblings = fs::read_to_string("/sys/devices/system/cpu/cpu7/topology/thread_siblings_list");
    assert_eq!(siblings.unwrap_or_default().trim(), "6-7", "this needs `guest --cpus 8`");
    let cluster = Cluster::start_each(1, |_| options.to_owned());
    let node = &cluster[0];

    let roles = ["raft", "apply"].map(str::to_owned).into_iter();
    let roles = roles.chain((0..).map(|it| format!("net{it}")));
    let layout = Vec::from_iter(cpus.iter().zip(roles).map(|(cpu, it)| format!("cpu {cpu}: {it}")));
    assert_eq!(node.info("layout").unwrap(), layout.join(", "));

    // Several connections for each net role.
    let mut clients = Vec::from_iter((0..24).map(|_| node.client()));
    for (count, client) in (1..).zip(&mut clients) {
        assert_eq!(client.call("INCR n"), Value::Integer(count));
    }
    clients.iter_mut().for_each(|it| assert_eq!(it.call("GET n"), Value::bulk("24")));

    let mut pinned = affinities(node);
    // The kernel places its own workers of an io_uring.
    pinned.retain(|(name, allowed)| allowed != "0-7" && !name.starts_with("iou-"));
    pinned.sort();
    let expected = (0..).zip(cpus).map(|(core, cpu)| (format!("core-{core}"), cpu.to_string()));
    assert_eq!(pinned, Vec::from_iter(expected));
}

#[test]
fn physical_cores_come_first_and_the_siblings_of_raft_and_apply_last() {
    for io in ["uring", "epoll"] {
        check(&format!("--layout split --io {io}"), &[0, 2, 4, 6, 5, 7, 1, 3]);
    }
}

#[test]
fn io_threads_limits_the_net_roles() {
    check("--layout auto --io-threads 2", &[0, 2, 4, 6]);
}

#[test]
fn a_folded_node_says_why() {
    let cluster = Cluster::start_each(1, |_| "--layout auto --cores 2".to_owned());
    let reason = cluster[0].info("health_folded").unwrap();
    assert!(reason.starts_with("cores is below 3; "), "{reason}");
}

#[test]
fn roles_run_on_the_cpus_that_are_named() {
    check("--raft-core 7 --apply-core 1 --net-cores 2-3", &[7, 1, 2, 3]);
}
