//! Queries on the discovery port.

use super::*;
use crate::engine::state::acl::Acl;

impl Fixture {
    /// The reply to a client of the discovery port, or what it waits for.
    pub(super) fn discover(&mut self, line: &str, raft: &RaftReport) -> String {
        let argv: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let mut reply = Reply::new(self.session.protocol);
        let view = NodeView {
            shared: &self.shared,
            settings: &self.settings,
            users: &self.users,
            now_ms: self.now_ms,
            unix_ms: 1_700_000_000_123,
        };
        match run_sentinel(&argv, &self.session, &view, &mut reply) {
            Err(error) => reply.error(&error),
            Ok(SentinelOutcome::Here(Outcome::Replied)) => {}
            Ok(SentinelOutcome::Here(Outcome::Wait(wait @ Wait::Report(_)))) => {
                finish_report(
                    &wait,
                    raft,
                    &EngineReport::default(),
                    &self.session,
                    &view,
                    &mut reply,
                );
            }
            Ok(SentinelOutcome::Here(outcome)) => return format!("{outcome:?}"),
            Ok(SentinelOutcome::Ordinary(command)) => {
                run(command, &argv, &mut self.session, &view, &mut reply);
            }
        }
        shown(&reply)
    }
}

#[test]
fn the_leader_is_found_by_its_name() {
    let mut fixture = Fixture::new();
    let unknown = "-ERR No such master with that name|";
    let fixed = "-ERR this SENTINEL subcommand is not supported: Raft handles failover|";
    let elsewhere = "-ERR this command is not available on the Sentinel port: use the client port|";
    for line in ["COMMAND", "COMMAND INFO", "COMMAND LIST"] {
        assert!(fixture.discover(line, &leader()).starts_with("*15|"), "{line}");
    }
    let cases = [
        ("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", "*2|$8|10.0.0.1|$4|5001|"),
        ("sentinel get-primary-addr-by-name mymaster", "*2|$8|10.0.0.1|$4|5001|"),
        ("SENTINEL GET-MASTER-ADDR-BY-NAME other", "*-1|"),
        ("SENTINEL SENTINELS mymaster", "*0|"),
        ("SENTINEL SENTINELS other", unknown),
        ("SENTINEL MASTER other", unknown),
        ("SENTINEL REPLICAS other", unknown),
        ("SENTINEL FAILOVER other", unknown),
        ("SENTINEL MYID", &format!("$40|{RUN_ID}|")),
        ("SENTINEL MONITOR m 127.0.0.1 1 1", fixed),
        ("SENTINEL SET mymaster quorum 1", fixed),
        ("SENTINEL MASTER", "-ERR wrong number of arguments for 'sentinel|master' command|"),
        ("SENTINEL", "-ERR wrong number of arguments for 'sentinel' command|"),
        ("SENTINEL NOSUCH", "-ERR unknown subcommand 'nosuch'. Try SENTINEL HELP.|"),
        ("ROLE", "*2|$8|sentinel|*1|$8|mymaster|"),
        ("PING", "+PONG|"),
        ("CLIENT SETNAME me", "+OK|"),
        ("CLIENT GETNAME", "$2|me|"),
        ("GET k", "-ERR unknown command 'GET', with args beginning with: 'k' |"),
        ("CLIENT TRACKING ON OPTIN", "+OK|"),
        ("CLIENT NO-EVICT ON", "+OK|"),
        ("CLIENT UNBLOCK 1", ":0|"),
        ("ACL WHOAMI", "$7|default|"),
        ("COMMAND COUNT", ":15|"),
        ("PUBLISH a b", "-ERR Only HELLO messages are accepted by Sentinel instances.|"),
        ("CLIENT PAUSE 1", elsewhere),
        ("ACL SETUSER u", elsewhere),
        ("ACL LOG", elsewhere),
        ("SHUTDOWN", elsewhere),
        ("AUTH x y z", "-ERR syntax error|"),
        ("SUBSCRIBE +switch-master", "*3|$9|subscribe|$14|+switch-master|:1|"),
    ];
    for (line, expected) in cases {
        assert_eq!(fixture.discover(line, &leader()), expected, "{line}");
    }
    let expected = waits_for_handover();
    assert_eq!(fixture.discover("SENTINEL FAILOVER mymaster", &leader()), expected);
}

#[test]
fn failover_needs_permission_and_queries_do_not() {
    let mut fixture = Fixture::new();
    let mut acl = Acl::default();
    acl.set_user(b"u", &[b"on", b"nopass", b"+get"]).unwrap();
    fixture.session.become_user(acl.get(b"u").unwrap());
    fixture.session.face = ListenerKind::Discovery;
    let denied = "-NOPERM User u has no permissions to run the 'failover' command|";
    let found = "*2|$8|10.0.0.1|$4|5001|";
    let cases = [
        ("SENTINEL FAILOVER mymaster", denied),
        ("CLIENT LIST", "-NOPERM User u has no permissions to run the 'client|list' command|"),
        ("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", found),
        ("SUBSCRIBE +switch-master", "*3|$9|subscribe|$14|+switch-master|:1|"),
    ];
    for (line, expected) in cases {
        assert_eq!(fixture.discover(line, &leader()), expected, "{line}");
    }
    assert!(fixture.session.is_allowed_to_listen());
    fixture.session.face = ListenerKind::Data;
    assert!(!fixture.session.is_allowed_to_listen());
    fixture.session.face = ListenerKind::Discovery;
    acl.set_user(b"u", &[b"+failover"]).unwrap();
    fixture.session.become_user(acl.get(b"u").unwrap());
    assert_eq!(fixture.discover("SENTINEL FAILOVER mymaster", &leader()), waits_for_handover());
}

fn waits_for_handover() -> String {
    format!("{:?}", Outcome::Wait(Wait::Admin(AdminCommand::HandOver)))
}

#[test]
fn a_follower_reports_the_same_leader() {
    let mut fixture = Fixture::new();
    fixture.now_ms = 10_000;
    for raft in [leader(), follower()] {
        let master = fixture.discover("SENTINEL MASTER mymaster", &raft);
        assert!(master.starts_with("*26|$4|name|$8|mymaster|$2|ip|$8|10.0.0.1|$4|port|$4|5001|"));
        assert!(master.contains("|$5|flags|$6|master|") && master.contains("|$6|quorum|$1|2|"));
        let masters = fixture.discover("SENTINEL MASTERS", &raft);
        assert_eq!(masters, format!("*1|{master}"));
        let quorum = fixture.discover("SENTINEL CKQUORUM mymaster", &raft);
        assert!(quorum.starts_with("+OK 3 usable Sentinels."), "{quorum}");
        let info = fixture.discover("INFO", &raft);
        assert!(info.contains("|redis_mode:sentinel|"), "{info}");
        assert!(info.contains("master0:name=mymaster,status=ok,address=10.0.0.1:5001,slaves=3"));
    }
    let replicas = fixture.discover("SENTINEL REPLICAS mymaster", &leader());
    assert!(replicas.starts_with("*3|*22|$4|name|$13|10.0.0.2:5001|$2|ip|$8|10.0.0.2|"));
    assert_eq!(replicas.matches("|$25|slave,s_down,disconnected|").count(), 1, "{replicas}");
    assert_eq!(replicas.matches("|slave,s_down|").count(), 1, "the learner: {replicas}");
    assert_eq!(fixture.discover("SENTINEL SLAVES mymaster", &leader()), replicas);
    fixture.session.protocol = Protocol::Resp3;
    assert!(fixture.discover("SENTINEL PRIMARY mymaster", &leader()).starts_with("%13|$4|name|"));
}

/// Without a leader, a node queues requests until one is elected.
#[test]
fn without_a_leader_a_node_names_itself() {
    let mut raft = follower();
    raft.status.as_mut().unwrap().leader_id = None;
    let mut fixture = Fixture::new();
    let address = fixture.discover("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", &raft);
    assert_eq!(address, "*2|$8|10.0.0.2|$4|5001|");
    let quorum = fixture.discover("SENTINEL CKQUORUM mymaster", &raft);
    assert_eq!(quorum, "-NOQUORUM a majority of the voters is unreachable|");
}

/// This node rejects all data commands, so it must not return its own address.
#[test]
fn a_joining_node_reports_no_master_until_it_knows_the_leader() {
    let mut fixture = Fixture::new();
    let alone = RaftReport { status: None, ..leader() };
    let unknown = "-ERR No such master with that name|";
    let cases = [
        ("SENTINEL MASTERS", "*0|"),
        ("SENTINEL MASTER mymaster", unknown),
        ("SENTINEL REPLICAS mymaster", unknown),
        ("SENTINEL CKQUORUM mymaster", unknown),
        ("SENTINEL SENTINELS mymaster", "*0|"),
    ];
    for state in [NodeState::Joining, NodeState::Uninitialized, NodeState::Removed] {
        fixture.shared.lifecycle.set_state(state);
        for (line, expected) in cases {
            assert_eq!(fixture.discover(line, &alone), expected, "{line}, {state:?}");
        }
        let address = fixture.discover("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", &alone);
        assert_eq!(address, "*-1|");
        let address = fixture.discover("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", &follower());
        assert_eq!(address == "*2|$8|10.0.0.1|$4|5001|", state == NodeState::Joining, "{address}");
        let info = fixture.discover("INFO", &alone);
        assert!(info.contains("|sentinel_masters:0|") && !info.contains("master0"), "{info}");
    }
}

#[test]
fn discovery_requires_the_password() {
    let mut fixture = Fixture::with_password();
    let refused = "-NOAUTH Authentication required.|";
    for line in ["SENTINEL MASTERS", "INFO", "ROLE", "GET k", "PING", "SUBSCRIBE x"] {
        assert_eq!(fixture.discover(line, &leader()), refused, "{line}");
    }
    assert_eq!(fixture.discover("AUTH pw", &leader()), "+OK|");
    assert!(fixture.discover("SENTINEL MASTERS", &leader()).starts_with("*1|"));
    fixture.session.face = ListenerKind::Discovery;
    let hello = fixture.discover("HELLO 2", &leader());
    assert!(hello.starts_with("*12|") && hello.contains("|$4|mode|$8|sentinel|"), "{hello}");
    assert!(!hello.contains("|role|"), "{hello}");
}

#[test]
fn switch_master_has_both_addresses() {
    let message = switch_message("mymaster", "10.0.0.1:5001", "[::1]:5002");
    assert_eq!(message, "mymaster 10.0.0.1 5001 ::1 5002");
}
