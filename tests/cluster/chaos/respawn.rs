//! `mayfly local --respawn` under load: the supervisor restarts the nodes.

use super::load::Load;
use super::{OPTIONS, check, prefill, swarm};
use crate::client::Client;
use crate::cluster::{Layout, on_both_layouts};
use crate::lifecycle::local;
use crate::permit;
use crate::wait::{self, LONG};

on_both_layouts!(every_node_of_a_local_cluster_is_replaced_under_load);

fn every_node_of_a_local_cluster_is_replaced_under_load(layout: Layout) {
    let _permit = permit::heavy();
    let mut local = local::start(3, &format!("--respawn {} {OPTIONS}", layout.option()));
    prefill(local.ports[0]);
    let load = Load::new("run", local.ports.clone());
    let accounts = load.run_all(|| {
        swarm::settle(&load);
        // Two leaders, then all others: none of the first three processes is left.
        for round in 0..5 {
            load.wait_for_answers(&[0, 1, 2], 5);
            let victim = if round < 2 { leader(&load) } else { round - 2 };
            load.hosts[victim].disturb();
            local::kill_node(&local, load.hosts[victim].port);
            local.wait_for_respawn();
            swarm::settle(&load);
        }
    });
    swarm::settle(&load);
    check(&load, &accounts);
    local.stop();
}

fn leader(load: &Load) -> usize {
    wait::until("a leader", LONG, || {
        load.hosts.iter().position(|host| {
            let mut client = Client::connect(host.port);
            client.info("raft_role").as_deref() == Some("leader")
        })
    })
}
