//! The applications on shards, with the same checks as without. Their database is whole, and
//! those of the cache and the scanner are spread.

use support::client::Client;
use support::cluster::check_digests;
use support::scratch::Scratch;
use support::shards::Shards;

use super::applications::{CACHED, SCANNED, STORED};
use super::endpoints::{Endpoints, User};
use super::first_seed;
use super::fleet::{NO_LEADER_TIMEOUT, TIMEOUT};
use super::loads::Load;
use super::workload::Workload;
use crate::process::{binary, run_tool};
use crate::{permit, wait};

permit::exclusive!(a_saturated_shard_only_slows_plain_clients_down);

/// Writes more than the shards can hold, so that the cache evicts.
fn fill(client: &mut Client) {
    let commands = Vec::from_iter((0..2500).map(|key| format!("SETRANGE ballast:{key} 39999 x")));
    assert!(client.pipeline(&commands).unwrap().iter().all(|it| *it == 40_000.into()));
}

#[test]
fn plain_clients_notice_nothing_that_happens_to_other_shards() {
    let _permit = permit::heavy();
    run(&["move", "freeze", "kill", "rolling_restart", "kill_entry", "add_shard", "remove_shard"]);
}

fn a_saturated_shard_only_slows_plain_clients_down() {
    run(&["move", "saturation"]);
}

/// Clients use only the first shard's nodes, so only the failure of their own excuses an error.
fn run(events: &[&'static str]) {
    // A node that is joining knows only the users in its own configuration.
    let rule = Endpoints::new(Vec::new(), None, true).acl_rule(User::Application);
    let folder = Scratch::folder("sharded-scenario");
    let users = folder.write("users.acl", &format!("user {rule}"));
    let options = format!(
        "--plain-clients yes --spread-databases {CACHED},{SCANNED} --split-transactions yes \
         --layout split --memory-limit 256mb --aclfile {users} \
         --raft.election-timeout 1000 --{NO_LEADER_TIMEOUT} --maxmemory 40mb \
         --maxmemory-policy allkeys-lru --noeviction-databases {STORED},{SCANNED}"
    );
    let mut shards = Shards::start_with(2, 3, &options);
    let endpoints = Endpoints::new(shards.ports(0), None, true);
    let tool = |command: &str| {
        let (is_done, text) =
            run_tool(&binary(), &format!("shard {command} --yes -p {}", endpoints.ports[0]));
        assert!(is_done, "{command}: {text}");
    };
    let workload = Workload::start(&endpoints, first_seed());
    let advance = || {
        let rounds = workload.rounds();
        wait::until_true("all applications advance", TIMEOUT, || {
            workload.has_advanced_since(&rounds)
        });
    };
    for &event in events {
        endpoints.verdict.begin(event);
        fill(&mut shards.connect(endpoints.ports[0]));
        workload.start_surges();
        wait::until_true("the surges begin", TIMEOUT, || workload.have_surges_begun());
        let leader = shards.shards[1].leader();
        match event {
            "move" => [1, 2].into_iter().for_each(|to| tool(&format!("move {STORED} {to}"))),
            // The keys of these loads are on the second shard.
            "saturation" => Load::saturate(&endpoints, &[0, 1]),
            "freeze" => {
                shards.shards[1][leader].pause();
                advance();
                shards.shards[1][leader].resume();
            }
            "kill" => shards.restart(1, leader),
            "rolling_restart" => (0..3).for_each(|node| {
                shards.stop(1, node);
                shards.restart(1, node);
                shards.wait_until_ready();
            }),
            "kill_entry" => {
                let node = shards.shards[0].leader();
                endpoints.outages[node].begin();
                shards.restart(0, node);
            }
            "add_shard" => tool(&format!("add {}", Shards::name(shards.add(1)))),
            _ => tool("remove 2"),
        }
        workload.end_event();
        wait::until_true("the surges end", TIMEOUT, || workload.have_surges_ended());
        if event != "remove_shard" {
            shards.wait_until_ready();
        }
        endpoints.outages.iter().for_each(|outage| outage.end());
        advance();
        workload
            .while_paused(|| check_digests(&shards.ports(usize::from(event != "remove_shard"))));
    }
    workload.finish();
}
