//! Shards that share machines.

use super::*;

/// Three shards, whose nodes are on these hosts. The first node of each leads.
fn placed(hosts: [&str; 3]) -> [Shard; 3] {
    let mut shards = three();
    for (number, (shard, hosts)) in shards.iter_mut().zip(hosts).enumerate() {
        let node = |(at, host)| Node {
            id: String::new(),
            address: format!("{host}:{number}{at}"),
            peer_port: 1,
            health: Health::Online,
        };
        let nodes = hosts.split(' ').enumerate().map(node).collect();
        shard.try_to(Request::Describe(Details { nodes, ..Details::default() })).unwrap();
    }
    gossip(&mut shards.each_mut());
    shards
}

#[test]
fn nodes_share_a_machine_if_they_announce_one_host_that_is_no_gateway() {
    for (hosts, own, expected) in [
        (["x y", "y x", "y z"], "x:00", 2),
        (["x x", "x x", "x x"], "x:00", 1),
        (["[::1] [::1]", "localhost", "127.0.0.2"], "[::1]:00", 4),
    ] {
        assert_eq!(placed(hosts)[0].view.nodes_on_machine(own), expected, "{hosts:?}");
    }
}

#[test]
fn shards_take_turns_until_their_leaders_are_spread() {
    let turns = |hosts, address| placed(hosts).map(|shard| shard.turn_to_lead(address));
    assert_eq!(turns(["x y z"; 3], "y:1"), [0, 1, 2].map(Some));
    assert_eq!(turns(["y x z", "x y z", "x y z"], "y:1"), [None; 3]);
    assert_eq!(turns(["y x z", "x y z", "x y z"], "z:1"), [None, Some(0), Some(1)]);
    assert_eq!(turns(["y x z", "z x y", "x y z"], "z:1"), [None; 3]);
    let [mut a, ..] = placed(["x y z"; 3]);
    a.offer(JOB, "b", "0");
    assert_eq!(a.turn_to_lead("y:1"), None);
}
