//! CLIENT MAINT_NOTIFICATIONS, and which clients it makes a stopping node notify.

use super::*;
use crate::config::HostPort;
use crate::node::shared::mail::payloads::moving::Destination;
use crate::node::shared::session::maintenance::Notice;

const ON: &str = "CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type internal-ip";

fn client_of(library: &str) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.send("HELLO 3");
    fixture.check(&[(ON, "+OK|"), (&format!("CLIENT SETINFO LIB-NAME {library}"), "+OK|")]);
    fixture
}

fn at(address: &str) -> HostPort {
    HostPort::parse(address).unwrap()
}

fn nodes(others: &[&str]) -> Destination {
    let others = others.iter().copied().map(at).collect();
    Destination::Nodes { others, advertised_port: 6379, local_port: 5001 }
}

#[test]
fn notifications_need_resp3_and_can_be_turned_off() {
    Fixture::new().check(&[(ON, "-ERR maintenance notifications require RESP3|")]);
    let syntax = "-ERR syntax error|";
    client_of("any").check(&[
        ("client maint_notifications on", "+OK|"),
        ("CLIENT MAINT_NOTIFICATIONS MAYBE", syntax),
        ("CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type", syntax),
        ("CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type other", syntax),
    ]);
    for line in ["CLIENT MAINT_NOTIFICATIONS OFF", "HELLO 2", "RESET"] {
        let mut fixture = client_of("redis-py");
        fixture.send(line);
        assert_eq!(fixture.session.notice(&Destination::Configured), Notice::Never, "{line}");
    }
}

#[test]
fn a_null_endpoint_goes_only_to_clients_that_accept_it() {
    let null = Notice::Moving(None);
    for library in ["redis-py", "redis-py(rq_v3)", "go-redis(,go1.25)", "Lettuce"] {
        assert_eq!(client_of(library).session.notice(&Destination::Configured), null);
    }
    for library in ["node-redis", ""] {
        let mut fixture = client_of(library);
        assert_eq!(fixture.session.notice(&Destination::Configured), Notice::Never);
        fixture.send("CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type none");
        assert_eq!(fixture.session.notice(&nodes(&["b:1"])), null);
    }
}

#[test]
fn clients_are_spread_over_the_nodes_that_they_can_use() {
    let mixed = nodes(&["b:1", "c:6379"]);
    for (library, id, expected) in
        [("node-redis", 0, "b:1"), ("node-redis", 1, "c:6379"), ("redis-py", 0, "c:6379")]
    {
        let mut fixture = client_of(library);
        fixture.session.id = id;
        assert_eq!(fixture.session.notice(&mixed), Notice::Moving(Some(&at(expected))));
    }
    assert_eq!(client_of("redis-py").session.notice(&nodes(&["b:1"])), Notice::Moving(None));
    let mut of_another_port = client_of("node-redis");
    of_another_port.session.local.set_port(5002);
    assert_eq!(of_another_port.session.notice(&mixed), Notice::Never);
}

#[test]
fn node_redis_is_not_made_to_lose_state_silently() {
    let (endpoint, fixed) = (at("b:1"), Destination::Fixed(at("b:1")));
    for line in ["SUBSCRIBE news", "MONITOR", "CLIENT TRACKING ON", "SELECT 1"] {
        for (library, expected) in
            [("node-redis", Notice::Never), ("redis-py", Notice::Moving(Some(&endpoint)))]
        {
            let mut fixture = client_of(library);
            fixture.send(line);
            assert_eq!(fixture.session.notice(&fixed), expected, "{library}: {line}");
        }
    }
    let mut fixture = client_of("node-redis");
    fixture.session.watches = true;
    assert_eq!(fixture.session.notice(&fixed), Notice::Later);
    fixture.session.locks = true;
    assert_eq!(fixture.session.notice(&fixed), Notice::Never);
}
