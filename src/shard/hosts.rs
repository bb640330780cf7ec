//! What the slot map shows about shards that share machines. Nodes count as being on one machine if
//! they announce the same host.

use std::collections::{BTreeMap, BTreeSet};

use super::{Health, Node, Record, Shard, View};
use crate::base::address::host_of;

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: core::net::IpAddr| ip.is_loopback())
}

fn leader_host(record: &Record) -> Option<&str> {
    record.details.nodes.first().map(|leader| host_of(&leader.address))
}

impl View {
    /// How many nodes of all shards share the machine of this shard's node at `address`.
    pub(crate) fn nodes_on_machine(&self, address: &str) -> usize {
        let (host, is_local) = (host_of(address), is_loopback(host_of(address)));
        let is_neighbour = |it: &&Node| {
            let other = host_of(&it.address);
            it.address != address && (other == host || is_local && is_loopback(other))
        };
        // The nodes of one shard belong on different machines, so such a host is a gateway.
        if !is_local && self.own().details.nodes.iter().any(|it| is_neighbour(&it)) {
            return 1;
        }
        let nodes = self.members().flat_map(|it| &it.details.nodes).filter(is_neighbour);
        // A restarted node is listed twice until it has replaced its predecessor.
        1 + nodes.map(|it| &it.address).collect::<BTreeSet<_>>().len()
    }
}

impl Shard {
    /// If the leaders would be spread more evenly with the node at `address` leading this shard:
    /// how many other shards should hand over first. Moving together, they could overshoot.
    pub(crate) fn turn_to_lead(&self, address: &str) -> Option<usize> {
        let shards = || self.view.members().filter(|it| self.is_reachable(&it.name));
        let mut leaders: BTreeMap<&str, usize> = BTreeMap::new();
        shards().filter_map(leader_host).for_each(|host| *leaders.entry(host).or_default() += 1);
        let count = |host: &str| leaders.get(host).copied().unwrap_or(0);
        let is_better = |record: &Record, address: &str| {
            leader_host(record).is_some_and(|host| count(host) > count(host_of(address)) + 1)
        };
        let can_improve = |record: &&Record| {
            let mut nodes = record.details.nodes.iter();
            nodes.any(|it| it.health == Health::Online && is_better(record, &it.address))
        };
        // A change of leader would abort a migration.
        let is_idle = self.view.has_joined && self.outgoing.is_empty() && self.incoming.is_none();
        let turn = shards().filter(can_improve).position(|it| it.name == self.view.name);
        turn.filter(|_| is_idle && is_better(self.view.own(), address))
    }
}

#[test]
fn a_name_that_starts_like_a_loopback_address_is_not_one() {
    assert!(["localhost", "::1", "127.0.0.2"].into_iter().all(is_loopback));
    assert!(!is_loopback("127.nodes.test"));
}
