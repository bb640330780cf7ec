//! The version, the zone and the health of members, as clients see them.

use super::views::field;
use super::*;

impl Fixture {
    fn view_of(&mut self, line: &str, raft: &RaftReport) -> String {
        self.report(line, raft, &EngineReport::default())
    }

    fn assert_version(&mut self, expected: &str) {
        assert_eq!(field(&self.view_of("INFO server", &leader()), "redis_version"), expected);
        assert!(self.send("HELLO").contains(&format!("|version|$5|{expected}|")));
        assert_eq!(field(&self.discover("INFO", &leader()), "redis_version"), expected);
    }
}

#[test]
fn the_version_can_be_set() {
    let mut fixture = Fixture::new();
    fixture.assert_version("8.8.0");
    fixture.check(&[("CONFIG SET announce-redis-version 6.2.0", "+OK|")]);
    fixture.assert_version("6.2.0");
}

#[test]
fn a_node_reports_its_own_zone() {
    let mut fixture = cluster_mode::node("yes");
    assert!(!fixture.send("HELLO 3").contains("zone"));
    assert_eq!(field(&fixture.view_of("INFO server", &leader()), "availability_zone"), "");
    fixture.check(&[("CONFIG SET availability-zone a", "+OK|")]);
    let hello = fixture.send("HELLO 3");
    assert!(hello.starts_with("%8|") && hello.ends_with("|availability_zone|$1|a|"), "{hello}");
    assert_eq!(field(&fixture.view_of("INFO server", &leader()), "availability_zone"), "a");
    let slots = fixture.view_of("CLUSTER SLOTS", &leader());
    assert!(slots.contains(&format!("|{RUN_ID}|%1|$17|availability-zone|$1|a|*4|")), "{slots}");
    assert!(slots.ends_with("|%0|"), "{slots}");
    let shards = fixture.view_of("CLUSTER SHARDS", &leader());
    assert!(
        shards.contains("|*4|%8|") && shards.contains("|availability-zone|$1|a|%7|"),
        "{shards}"
    );
}

#[test]
fn a_silent_member_has_failed_and_a_relayed_one_has_not() {
    let (mut fixture, mut raft) = (cluster_mode::node("yes"), leader());
    raft.links[0].is_silent = true;
    raft.links[1].via = Some(MemberId(4));
    let slots = fixture.view_of("CLUSTER SLOTS", &raft);
    assert!(!slots.contains("10.0.0.2") && slots.contains("10.0.0.3"), "{slots}");
    let nodes = fixture.view_of("CLUSTER NODES", &raft);
    assert!(nodes.contains(".2:5001@15001 slave,fail ") && nodes.contains(".3:5001@15001 slave "));
}

#[test]
fn an_unreachable_leader_keeps_the_slots_until_it_is_replaced() {
    let (mut fixture, mut raft) = (cluster_mode::node("yes"), follower());
    raft.links[0].state = "disconnected";
    assert!(fixture.view_of("CLUSTER SLOTS", &raft).contains(":16383|*4|$8|10.0.0.1|"));
    assert!(fixture.view_of("CLUSTER NODES", &raft).contains(" master,fail? "));
}
