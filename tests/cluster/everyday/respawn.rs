//! `mayfly local --respawn` under load: the supervisor restarts the nodes.

use super::load::Load;
use super::{UNDER_LOAD, prefill};
use crate::cluster::{Layout, check_digests, on_both_layouts};
use crate::lifecycle::local;
use crate::permit;
use crate::raft_info::Info;
use crate::wait::{self, LONG};

on_both_layouts!(every_node_of_a_local_cluster_is_replaced_under_load);

fn every_node_of_a_local_cluster_is_replaced_under_load(layout: Layout) {
    let _permit = permit::heavy();
    let mut local = local::start(3, &format!("--respawn {} {UNDER_LOAD}", layout.option()));
    prefill::write(local.ports[0]);
    let load = Load::new("run", local.ports.clone());
    let accounts = load.run_all(|| {
        settle(&load);
        // Two leaders, then all others: none of the first three processes is left.
        for round in 0..5 {
            load.wait_for_answers();
            let victim = if round < 2 { load.leader() } else { round - 2 };
            load.hosts[victim].disturb();
            local::kill_node(&local, load.hosts[victim].port);
            local.wait_for_respawn();
            settle(&load);
        }
    });
    settle(&load);
    load.verify(&accounts);
    local.ports.iter().copied().for_each(prefill::check);
    check_digests(&local.ports);
    local.stop();
}

/// Waits until every node is a voter that has caught up. From then on, clients accept no errors.
fn settle(load: &Load) {
    let count = load.hosts.len();
    wait::until_true("a settled cluster", 3 * LONG, || {
        load.check();
        let infos: Vec<_> = load.hosts.iter().map(|host| Info::of(host.port, LONG)).collect();
        infos.iter().all(|info| info.as_ref().is_some_and(|info| info.is_settled(count)))
            && infos.iter().flatten().any(|info| info.leads() && info.is_followed(count))
    });
    load.settle();
}
