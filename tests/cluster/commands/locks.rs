//! Locks, through any node and across the death of nodes.

use rustix::process::Signal;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::commands::elements::check_all_there;

on_both_layouts!(
    blocked_clients_get_the_lock_in_order_through_any_node,
    a_lock_can_end_with_its_connection,
    a_lock_ends_with_its_connection_after_a_reset_without_a_leader,
    tokens_grow_across_the_death_of_nodes,
    a_stopping_node_neither_revokes_a_token_nor_loses_an_element,
);

fn token(reply: &Value) -> i64 {
    match reply {
        Value::Integer(token) => *token,
        other => panic!("no token: {other:?}"),
    }
}

fn blocked_clients_get_the_lock_in_order_through_any_node(layout: Layout) {
    const CLIENTS: usize = 9;
    let cluster = Cluster::start(layout);
    let mut first = cluster.client(0);
    let mut last = token(&first.call("LOCK l first 60000"));
    let mut clients: Vec<Client> = (0..CLIENTS).map(|number| cluster.client(number % 3)).collect();
    for (number, client) in clients.iter_mut().enumerate() {
        client.send_command(&format!("LOCK l {number} 60000 WAIT 0"));
        cluster[number % 3].wait_for("blocked_clients", &(number / 3 + 1).to_string());
    }
    // A client that disconnects is skipped.
    let mut clients: Vec<Option<Client>> = clients.into_iter().map(Some).collect();
    clients[4] = None;
    cluster[1].wait_for("blocked_clients", "2");
    assert_eq!(first.call("UNLOCK l other"), Value::Integer(0));
    assert_eq!(first.call("UNLOCK l first"), Value::Integer(1));
    for (number, client) in clients.iter_mut().enumerate() {
        let Some(client) = client else { continue };
        let next = token(&client.receive().unwrap());
        assert!(next > last, "{next} follows {last}");
        last = next;
        assert_eq!(first.call("GET l"), Value::bulk(&number.to_string()));
        assert_eq!(client.call(&format!("UNLOCK l {number}")), Value::Integer(1));
    }
    // Lease expiry also unblocks a waiting client.
    first.call("LOCK l first 50");
    assert!(token(&first.call("LOCK l second 60000 WAIT 0")) > last);
}

fn a_lock_can_end_with_its_connection(layout: Layout) {
    let mut cluster = Cluster::start(layout);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    for position in [leader, follower] {
        let (mut owner, mut other) = (cluster.client(position), cluster.client(leader));
        owner.call("LOCK bound ann 60000 ONCLOSE");
        owner.call("LOCK free ann 60000");
        // UNWATCH ends the watches of a client and keeps its locks.
        owner.call("WATCH k");
        owner.call("UNWATCH");
        assert_eq!(other.call("LOCK bound bob 60000"), Value::Null);
        other.send_command("LOCK bound bob 60000 WAIT 0");
        cluster[leader].wait_for("blocked_clients", "1");
        drop(owner);
        token(&other.receive().unwrap());
        assert_eq!(other.call("LOCK free bob 60000"), Value::Null);
        assert_eq!(other.call("DEL bound free"), Value::Integer(2));
        assert!(token(&other.call("LOCK bound bob 60000 ONCLOSE")) > 0);
        assert_eq!(other.call("RESET"), Value::Simple("RESET".into()));
        assert_eq!(other.call("EXISTS bound"), Value::Integer(0));
    }
    // A graceful stop closes the node's connections.
    let (mut owner, mut other) = (cluster.client(follower), cluster.client(leader));
    owner.call("LOCK bound ann 600000 ONCLOSE");
    cluster.nodes[follower].signal(Signal::TERM);
    token(&other.call("LOCK bound bob 60000 WAIT 0"));
    assert!(cluster.nodes[follower].wait("the end of the node").success());
}

fn a_lock_ends_with_its_connection_after_a_reset_without_a_leader(layout: Layout) {
    let mut cluster = Cluster::start_with(layout, "--no-leader-timeout 1s");
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let mut owner = cluster.client(followers[0]);
    token(&owner.call("LOCK bound ann 600000 ONCLOSE"));
    let others = [leader, followers[1]];
    others.iter().for_each(|position| cluster.nodes[*position].pause());
    assert_eq!(owner.call("RESET"), Value::Simple("RESET".into()));
    assert!(matches!(owner.call("SET k v"), Value::Error(_)), "nothing is committed");
    others.iter().for_each(|position| cluster.nodes[*position].resume());
    cluster.wait_until_complete();
    drop(owner);
    token(&cluster.client(followers[1]).call("LOCK bound bob 60000 WAIT 0"));
}

fn tokens_grow_across_the_death_of_nodes(layout: Layout) {
    let mut cluster = Cluster::start(layout);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let mut waiting = cluster.client(followers[1]);
    let mut last = 0;
    // The lease frees the lock of an owner whose node has died.
    for victim in [followers[0], leader] {
        let mut owner = cluster.client(victim);
        let first = token(&owner.call("LOCK l ann 1500 ONCLOSE"));
        assert!(first > last);
        waiting.send_command("LOCK l bob 60000 WAIT 0");
        cluster[followers[1]].wait_for("blocked_clients", "1");
        cluster.nodes[victim].kill();
        last = token(&waiting.receive().unwrap());
        assert!(last > first);
        // The owner keeps its token on the next leader.
        assert_eq!(waiting.call("LOCK l bob 60000"), Value::Integer(last));
        cluster.restart(victim, layout.option());
        cluster.wait_until_complete();
        // The new node gets the locks from a snapshot or the log.
        assert_eq!(cluster.client(victim).call("LOCK l bob 60000"), Value::Integer(last));
        assert_eq!(waiting.call("UNLOCK l bob"), Value::Integer(1));
    }
}

/// Locks and elements are handed to the clients of a node while it stops.
fn a_stopping_node_neither_revokes_a_token_nor_loses_an_element(layout: Layout) {
    const CLIENTS: usize = 300;
    let mut cluster = Cluster::start(layout);
    let (victim, mut other) = (cluster.followers()[0], cluster.client(cluster.leader()));
    let each = |line: fn(usize) -> String| (0..CLIENTS).map(line).collect::<Vec<_>>();
    other.pipeline(&each(|key| format!("LOCK l{key} ann 600000"))).unwrap();
    let block = |line: &String| {
        let mut client = cluster.client(victim);
        client.send_command(line);
        client
    };
    let lockers = each(|key| format!("LOCK l{key} bob 600000 WAIT 0"));
    let lockers: Vec<Client> = lockers.iter().map(block).collect();
    let mut poppers: Vec<Client> = each(|_| "BLPOP jobs 0".into()).iter().map(block).collect();
    cluster[victim].wait_for("blocked_clients", &(2 * CLIENTS).to_string());
    for number in 0..CLIENTS {
        if number == 10 {
            cluster.nodes[victim].signal(Signal::TERM);
        }
        other.pipeline(&[format!("UNLOCK l{number} ann"), format!("RPUSH jobs {number}")]).unwrap();
    }
    assert!(cluster.nodes[victim].wait("the end of the node").success());
    for (key, mut locker) in lockers.into_iter().enumerate() {
        let has_token = matches!(locker.receive(), Ok(Value::Integer(_)));
        let owner = if has_token { Value::bulk("bob") } else { Value::Null };
        assert_eq!(other.call(&format!("GET l{key}")), owner, "l{key}");
    }
    let number = |value: &Value| value.text().parse().unwrap();
    let popped = poppers.iter_mut().filter_map(|popper| match popper.receive() {
        Ok(Value::Array(pair)) => Some(number(&pair[1])),
        _ => None,
    });
    let Value::Array(left) = other.call("LRANGE jobs 0 -1") else { panic!("no list") };
    let left: Vec<usize> = left.iter().map(number).collect();
    check_all_there(CLIENTS, &left, &popped.collect::<Vec<_>>());
}
