//! A rolling restart under load: SIGTERM for each node in turn, then SIGKILL for one, each
//! restarted with the same command line. Clients of the other nodes notice nothing, and no write is
//! lost or duplicated.

use rustix::process::Signal;

use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::permit;
use crate::writers::{Nodes, check};

on_both_layouts!(all_nodes_restart_one_after_the_other);

fn all_nodes_restart_one_after_the_other(layout: Layout) {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start(layout);
    let nodes = Nodes::of(&cluster, 6);
    let results = nodes.work_during(|| {
        for (victim, signal) in
            [(0, Signal::TERM), (1, Signal::TERM), (2, Signal::TERM), (1, Signal::KILL)]
        {
            nodes.wait_for_work(&cluster);
            nodes.end(&mut cluster, victim, signal);
            cluster.restart(victim, layout.option());
            cluster.nodes[victim].wait_ready();
        }
    });
    for node in &cluster.nodes {
        assert_eq!((node.voters(), node.info("raft_num_nodes")), (3, Some("3".to_owned())));
        check(&mut node.client(), &results);
    }
}
