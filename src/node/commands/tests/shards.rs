//! What a node of a shard shows. The formats are those of Redis 8.8.

use super::cluster_mode::node;
use super::*;
use crate::shard::{self, Details, Enrollment, Health, Incarnation, Request, Shard};

fn apply(state: &mut Option<Shard>, request: Request) {
    shard::apply(state, &request).unwrap();
}

/// A shard with these slots. Its nodes have the ids `<name>1`, `<name>2` and so on.
fn shard(name: &str, slots: &str, healths: &[Health]) -> Option<Shard> {
    let enrollment = Enrollment {
        name: name.to_owned(),
        incarnation: Incarnation { number: 1, cluster: name.as_bytes()[0].into() },
        initial_slots: slots.parse().unwrap(),
        expected: Vec::new(),
        has_seeds: false,
    };
    let node = |(health, number): (&Health, u16)| shard::Node {
        id: format!("{name}{number}"),
        address: format!("{name}:{number}"),
        peer_port: 10 + number,
        health: *health,
    };
    let nodes = healths.iter().zip(1..).map(node).collect();
    let mut state = None;
    apply(&mut state, Request::Enroll(enrollment));
    apply(&mut state, Request::Describe(Details { nodes, ..Details::default() }));
    state
}

/// Shard `b`, which knows `a`, the empty shard `c`, and the removed shard `d`.
fn state() -> Option<Shard> {
    let mut own = shard("b", "100-199,300", &[Health::Failed]);
    let healths = [Health::Online, Health::Loading, Health::Online];
    let others = [("a", "0-99,200-299,301-16383", 3), ("c", "", 1), ("d", "", 1)];
    for (name, slots, count) in others {
        let view = shard(name, slots, &healths[..count]).unwrap().view().clone();
        apply(&mut own, Request::Learn { view, to: None });
    }
    apply(&mut own, Request::Remove { name: "d".to_owned() });
    own
}

fn fixture(state: Option<Shard>) -> Fixture {
    let fixture = node("no");
    fixture.shared.shards.own.publish(state.map(Arc::new));
    fixture
}

/// Leaves out the lengths of bulk strings, and abbreviates the ids of the own shard's nodes.
fn ask(fixture: &mut Fixture, line: &str) -> String {
    let reply = fixture.report(line, &leader(), &EngineReport::default());
    let parts: Vec<_> = reply.split_terminator('|').filter(|it| !it.starts_with('$')).collect();
    let ids = [BOOT, 0xb << 124, 0xc << 124, 4].map(info::run_id);
    ids.iter().zip(1..).fold(parts.join(" "), |text, (id, at)| text.replace(id, &format!("b{at}")))
}

#[test]
fn nodes_lists_the_own_shard_from_raft_and_the_others_from_their_records() {
    let mut fixture = fixture(state());
    let expected = "\
        a1 a:1@11 master - 0 0 2 connected 0-99 200-299 301-16383\n\
        a2 a:2@12 slave a1 0 0 2 connected\n\
        a3 a:3@13 slave a1 0 0 2 connected\n\
        b1 10.0.0.1:5001@15001 myself,master - 0 0 2 connected 100-199 300\n\
        b2 10.0.0.2:5001@15001 slave b1 0 0 2 connected\n\
        b3 10.0.0.3:5001@15001 slave,fail b1 0 0 2 disconnected\n\
        b4 10.0.0.4:5001@15001 slave b1 0 0 2 connected\n\
        c1 c:1@11 master - 0 0 0 connected\n";
    assert_eq!(ask(&mut fixture, "CLUSTER NODES"), expected);
    let replicas = "*2 a2 a:2@12 slave a1 0 0 2 connected a3 a:3@13 slave a1 0 0 2 connected";
    assert_eq!(ask(&mut fixture, "CLUSTER REPLICAS a1"), replicas);
    assert_eq!(ask(&mut fixture, "CLUSTER REPLICAS a2"), "-ERR The specified node is not a master");
    assert_eq!(ask(&mut fixture, "CLUSTER REPLICAS d1"), "-ERR Unknown node d1");
}

#[test]
fn slots_are_in_order_and_list_only_usable_replicas() {
    let (a, b) = ("*4 a :1 a1 *0 *4 a :3 a3 *0", "*4 10.0.0.1 :5001 b1 *0 *4 10.0.0.2 :5001 b2 *0");
    let expected = format!(
        "*5 *4 :0 :99 {a} *4 :100 :199 {b} *4 :200 :299 {a} *4 :300 :300 {b} *4 :301 :16383 {a}"
    );
    assert_eq!(ask(&mut fixture(state()), "CLUSTER SLOTS"), expected);
}

#[test]
fn shards_includes_those_without_slots() {
    let shards = ask(&mut fixture(state()), "CLUSTER SHARDS");
    assert!(
        shards.starts_with("*3 *4 slots *6 :0 :99 :200 :299 :301 :16383 nodes *3 "),
        "{shards}"
    );
    assert!(shards.contains(" slots *4 :100 :199 :300 :300 nodes *4 *14 id b1 "), "{shards}");
    let last = "*4 slots *0 nodes *1 *14 id c1 port :1 ip c endpoint c role master \
                replication-offset :0 health online";
    assert!(shards.ends_with(last), "{shards}");
}

#[test]
fn an_unreachable_shard_keeps_its_slots_and_leaves_the_state_ok() {
    let mut state = state();
    apply(&mut state, Request::Reach { name: "a".to_owned(), is_reachable: false });
    let mut fixture = fixture(state);
    let info = "cluster_state:ok cluster_slots_assigned:16384 cluster_slots_ok:101 \
                cluster_slots_pfail:0 cluster_slots_fail:16283 cluster_known_nodes:8 \
                cluster_size:2 cluster_current_epoch:2 cluster_my_epoch:2 ";
    assert_eq!(ask(&mut fixture, "CLUSTER INFO"), info);
    let nodes = ask(&mut fixture, "CLUSTER NODES");
    assert!(nodes.starts_with("a1 a:1@11 master,fail? - 0 0 2 disconnected 0-99 "), "{nodes}");
    let slots = ask(&mut fixture, "CLUSTER SLOTS");
    assert!(slots.starts_with("*5 *3 :0 :99 *4 a :1 a1 *0 *4 :100 "), "{slots}");
}

#[test]
fn an_incomplete_map_is_not_presented_as_usable() {
    let mut partial = fixture(shard("b", "0-99", &[]));
    assert!(ask(&mut partial, "CLUSTER INFO").starts_with("cluster_state:fail "));
    let (mut empty, mut loading) = (fixture(shard("b", "", &[])), fixture(state()));
    loading.shared.lifecycle.set_state(NodeState::Joining);
    for line in ["CLUSTER SLOTS", "CLUSTER SHARDS"] {
        assert!(ask(&mut empty, line).starts_with("-CLUSTERDOWN "));
        assert!(ask(&mut loading, line).starts_with("-LOADING "));
    }
}

#[test]
fn a_shard_is_in_cluster_mode_whatever_its_settings_and_clients() {
    let mut fixture = fixture(state());
    fixture.check(&[
        ("CONFIG GET cluster-enabled", "*2|$15|cluster-enabled|$3|yes|"),
        ("CONFIG GET databases", "*2|$9|databases|$1|1|"),
        ("SELECT 0", "+OK|"),
        ("SELECT 1", "-ERR SELECT is not allowed in cluster mode|"),
    ]);
    assert!(fixture.send("HELLO").contains("|mode|$7|cluster|"));
    for line in ["CLUSTER MYID", "READONLY", "READWRITE", "ASKING"] {
        assert!(!fixture.send(line).starts_with('-'), "{line}");
    }
    let role = fixture.report("ROLE", &follower(), &EngineReport::default());
    assert!(role.starts_with("*5|$5|slave|"), "{role}");
    for line in ["ADDSLOTS 1", "SETSLOT 1 STABLE", "MEET 10.0.0.9 1", "RESET"] {
        assert!(fixture.send(&format!("CLUSTER {line}")).contains("'mayfly shard "), "{line}");
    }
}
