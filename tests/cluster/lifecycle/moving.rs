//! Maintenance notifications: a stopping node waits for the clients that it has told to move, and
//! for no others. `tests/apps` has the real libraries.

use rustix::process::Signal;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::wait::{self, LONG};

on_both_layouts!(a_node_serves_notified_clients_until_they_have_left);

/// A stop that waits for this long fails the test.
const ENDLESS: &str = "--maint-notifications-timeout 1000s --shutdown-timeout 1000";

const ALL_LIBRARIES: &str = "--maint-notifications-libraries all";

fn client_of(library: &str, cluster: &Cluster, position: usize) -> Client {
    let mut client = cluster.client(position);
    client.call("HELLO 3");
    assert_eq!(client.call("CLIENT MAINT_NOTIFICATIONS ON"), Value::ok());
    assert_eq!(client.call(&format!("CLIENT SETINFO LIB-NAME {library}")), Value::ok());
    client
}

/// The endpoint of a MOVING message.
fn endpoint(message: Value) -> Value {
    let Value::Array(parts) = &message else { panic!("{message:?}") };
    let [name, Value::Integer(_), Value::Integer(1..), endpoint] = &parts[..] else {
        panic!("{message:?}")
    };
    assert_eq!(*name, Value::bulk("MOVING"));
    endpoint.clone()
}

fn a_node_serves_notified_clients_until_they_have_left(layout: Layout) {
    let mut cluster = Cluster::start_with(layout, &format!("{ENDLESS} {ALL_LIBRARIES}"));
    let leader = cluster.leader();
    let connect = |library| client_of(library, &cluster, leader);
    let [mut moving, mut watching, mut subscriber] = ["node-redis"; 3].map(connect);
    let [mut pooled, mut idle, mut idle_go] =
        ["redis-py", "redis-py", "go-redis(,go1.26.3)"].map(connect);
    let mut plain = cluster.client(leader);
    assert_eq!(watching.call("WATCH k"), Value::ok());
    subscriber.call("SUBSCRIBE news");
    cluster.nodes[leader].signal(Signal::TERM);

    let target = endpoint(moving.receive().unwrap()).text();
    assert_ne!(target, format!("127.0.0.1:{}", cluster.nodes[leader].port));
    assert_eq!(moving.call("SET k v"), Value::ok());
    assert_eq!(Client::try_connect_to(target).unwrap().call("GET k"), Value::bulk("v"));
    let port = cluster.nodes[leader].port;
    wait::until_true("a closed port", LONG, || Client::try_connect(port).is_err());
    // The other nodes have other ports, which redis-py would ignore.
    assert_eq!(endpoint(pooled.call("GET k")), Value::Null);
    assert_eq!(pooled.receive().unwrap(), Value::bulk("v"));
    assert_eq!(watching.call("UNWATCH"), Value::ok());
    endpoint(watching.receive().unwrap());
    assert_eq!(plain.call("GET k"), Value::bulk("v"));

    drop((moving, watching, pooled));
    assert!(cluster.nodes[leader].wait("the end of the shutdown").success());
    for client in [&mut subscriber, &mut idle, &mut idle_go, &mut plain] {
        assert_eq!(client.read_to_end(), b"");
    }
}

#[test]
fn only_redis_py_is_notified_by_default() {
    let mut cluster = Cluster::start_with(Layout::Folded, ENDLESS);
    let mut others =
        ["node-redis", "go-redis", "Lettuce", "unknown"].map(|it| client_of(it, &cluster, 0));
    let mut subscriber = client_of("redis-py", &cluster, 0);
    subscriber.call("SUBSCRIBE news");
    cluster.nodes[0].signal(Signal::TERM);

    endpoint(subscriber.receive().unwrap());
    for client in &mut others {
        assert_eq!(client.call("SET k v"), Value::ok());
    }
    drop(subscriber);
    assert!(cluster.nodes[0].wait("the end of the shutdown").success());
    for client in &mut others {
        assert_eq!(client.read_to_end(), b"");
    }
}

#[test]
fn a_notification_waits_for_the_end_of_a_transaction() {
    let mut cluster = Cluster::start_with(Layout::Folded, &format!("{ENDLESS} {ALL_LIBRARIES}"));
    let [mut free, mut watching, mut queuing, mut pooled] =
        ["Lettuce", "Lettuce", "Lettuce", "go-redis"].map(|it| client_of(it, &cluster, 0));
    assert_eq!(watching.call("WATCH balance"), Value::ok());
    assert_eq!(pooled.call("WATCH balance"), Value::ok());
    assert_eq!(queuing.call("MULTI"), Value::ok());
    cluster.nodes[0].signal(Signal::TERM);
    endpoint(free.receive().unwrap());

    assert_eq!(watching.call("MULTI"), Value::ok());
    assert_eq!(pooled.call("MULTI"), Value::ok());
    for client in [&mut watching, &mut queuing, &mut pooled] {
        assert_eq!(client.call("SET k v").text(), "QUEUED");
    }
    let committed = Value::Array(vec![Value::ok()]);
    for client in [&mut watching, &mut queuing] {
        // Like any command in flight, EXEC may be answered after the notification.
        let mut messages = vec![client.call("EXEC"), client.receive().unwrap()];
        messages.retain(|message| *message != committed);
        assert_eq!(messages.len(), 1, "{messages:?}");
        endpoint(messages.remove(0));
    }
    assert_eq!(pooled.call("EXEC"), committed);
    endpoint(pooled.call("GET k"));
    drop((free, watching, queuing, pooled));
    assert!(cluster.nodes[0].wait("the end of the shutdown").success());
}

#[test]
fn the_wait_for_a_client_that_stays_is_bounded() {
    let options = format!("{ENDLESS} --maint-notifications-endpoint balancer:1");
    let mut cluster = Cluster::start_with(Layout::Folded, &options);
    for (position, setting) in
        ["maint-notifications-timeout 1s", "shutdown-timeout 2", ""].into_iter().enumerate()
    {
        let mut client = client_of("node-redis", &cluster, position);
        if !setting.is_empty() {
            assert_eq!(client.call(&format!("CONFIG SET {setting}")), Value::ok());
        }
        cluster.nodes[position].signal(Signal::TERM);
        if setting.is_empty() {
            assert_eq!(endpoint(client.receive().unwrap()), Value::bulk("balancer:1"));
            cluster.nodes[position].signal(Signal::TERM);
        }
        assert!(cluster.nodes[position].wait("the end of the shutdown").success());
        cluster.restart(position, &options);
        cluster.nodes[position].wait_ready();
    }
}

#[test]
fn the_last_node_notifies_nobody() {
    let mut cluster = Cluster::start_many(1, Layout::Folded, &format!("{ENDLESS} {ALL_LIBRARIES}"));
    let mut client = client_of("Lettuce", &cluster, 0);
    cluster.nodes[0].stop();
    assert_eq!(client.read_to_end(), b"");
}
