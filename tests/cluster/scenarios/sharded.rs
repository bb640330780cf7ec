//! The steady applications on shards, with the same checks as without. Their database is whole, and
//! those of the cache and the scanner are spread.

use support::client::Value;
use support::cluster::check_digests;
use support::shards::Shards;

use super::applications::{CACHED, SCANNED, STORED};
use super::endpoints::{Endpoints, User};
use super::first_seed;
use super::fleet::{NO_LEADER_TIMEOUT, TIMEOUT};
use super::workload::Workload;
use crate::process::{binary, run_tool};
use crate::{permit, wait};

/// Clients use only the first shard's nodes, so nothing that happens excuses an error.
#[test]
fn plain_clients_notice_nothing_that_happens_to_other_shards() {
    let _permit = permit::heavy();
    let options = format!(
        "--plain-clients yes --spread-databases {CACHED},{SCANNED} --layout split \
         --raft.election-timeout 1000 --{NO_LEADER_TIMEOUT} --maxmemory 2mb \
         --maxmemory-policy allkeys-lru --noeviction-databases {STORED},{SCANNED}"
    );
    let mut shards = Shards::start_with(2, 3, &options);
    let endpoints = Endpoints::new(shards.ports(0), None, true);
    let create = format!("ACL SETUSER {}", endpoints.acl_rule(User::Application));
    assert_eq!(shards.connect(endpoints.ports[0]).call(&create), Value::ok());
    let tool = |command: &str| {
        let (is_done, text) =
            run_tool(&binary(), &format!("shard {command} --yes -p {}", endpoints.ports[0]));
        assert!(is_done, "{command}: {text}");
    };
    let workload = Workload::start_steady(&endpoints, first_seed());
    let advance = || {
        let rounds = workload.rounds();
        wait::until_true("all applications advance", TIMEOUT, || {
            workload.has_advanced_since(&rounds)
        });
    };
    for event in ["move", "freeze", "kill", "rolling_restart", "add_shard", "remove_shard"] {
        endpoints.verdict.begin(event);
        let leader = shards.shards[1].leader();
        match event {
            "move" => [1, 2].into_iter().for_each(|to| tool(&format!("move {STORED} {to}"))),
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
            "add_shard" => tool(&format!("add {}", Shards::name(shards.add(1)))),
            _ => tool("remove 2"),
        }
        if event != "remove_shard" {
            shards.wait_until_ready();
        }
        advance();
        workload
            .while_paused(|| check_digests(&shards.ports(usize::from(event != "remove_shard"))));
    }
    workload.finish();
}
