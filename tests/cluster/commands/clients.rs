//! The clients of all nodes look like those of one server.

use std::collections::BTreeSet;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, check_same_digests, on_both_layouts, on_one_layout};
use crate::wait::{self, LONG};

on_both_layouts!(
    an_id_reaches_its_client_from_any_node,
    clients_are_listed_in_the_order_in_which_they_connected,
    concurrent_lists_each_get_their_own_clients_once,
    invalidations_reach_a_target_on_another_node,
    subscribers_are_counted_on_all_nodes_once_confirmed,
    messages_never_precede_the_confirmation_of_their_subscription,
    the_cluster_scope_extends_kill_pause_and_monitor,
);
on_one_layout!(
    cluster_clients_can_add_up_the_nodes,
    a_probe_for_a_cluster_fails_and_changes_no_count,
    the_clients_of_an_unreachable_node_are_not_counted_meanwhile,
    subscriptions_that_change_without_a_majority_are_counted_afterwards,
);

/// Starts a cluster, and waits until all nodes have the highest level.
fn start(layout: Layout, options: &str) -> Cluster {
    let cluster = Cluster::start_with(layout, options);
    wait_for_level(&cluster);
    cluster
}

fn wait_for_level(cluster: &Cluster) {
    for node in &cluster.nodes {
        let mut client = node.client();
        client.wait_for_reply("CLIENT UNPAUSE SCOPE CLUSTER", &Value::ok());
    }
}

fn with_id(cluster: &Cluster, position: usize) -> (Client, String) {
    let mut client = cluster.client(position);
    let id = client.call("CLIENT ID").text();
    (client, id)
}

fn subscriber(cluster: &Cluster, position: usize, line: &str) -> Client {
    let mut client = cluster.client(position);
    assert!(matches!(client.call(line), Value::Array(_)), "{line}");
    client
}

fn counted(channel: &str, count: i64) -> Value {
    Value::Array(vec![Value::bulk(channel), count.into()])
}

fn listed(client: &mut Client, filter: &str) -> usize {
    let reply = client.call(format!("CLIENT LIST {filter}").trim_end());
    assert!(matches!(reply, Value::Bulk(_)), "{reply:?}");
    reply.text().lines().count()
}

fn an_id_reaches_its_client_from_any_node(layout: Layout) {
    let cluster = start(layout, "");
    let (mut clients, ids): (Vec<_>, Vec<_>) = (0..30).map(|it| with_id(&cluster, it % 3)).unzip();
    assert_eq!(ids.iter().collect::<BTreeSet<_>>().len(), ids.len());
    let mut admin = cluster.client(1);
    assert_eq!(listed(&mut admin, &format!("ID {}", ids.join(" "))), ids.len());
    for (client, id) in clients.iter_mut().zip(&ids).take(3) {
        client.send_command("BLPOP list 0");
        let unblock = format!("CLIENT UNBLOCK {id}");
        wait::until_true("it is unblocked", LONG, || admin.call(&unblock) == 1.into());
        assert_eq!(client.receive().unwrap(), Value::Null);
        assert_eq!(admin.call(&format!("CLIENT KILL ID {id}")), 1.into());
        assert!(client.read_to_end().is_empty());
    }
    assert_eq!(admin.call("CLIENT KILL ID 1"), 0.into());
    let (_victim, id) = with_id(&cluster, 1);
    let lines = ["KILL", "LIST"].map(|it| format!("CLIENT {it} ID {id}"));
    assert_eq!(admin.pipeline(&lines).unwrap(), [1.into(), Value::bulk("")]);
    clients[3..].iter_mut().for_each(|client| assert_eq!(client.call("PING").text(), "PONG"));
}

/// Equal lists share their requests to the other nodes, and different ones must not.
fn concurrent_lists_each_get_their_own_clients_once(layout: Layout) {
    let cluster = start(layout, "");
    let (_clients, ids): (Vec<_>, Vec<_>) = (0..3).map(|it| with_id(&cluster, it)).unzip();
    let mut admins: Vec<_> = (0..30).map(|it| (cluster.client(0), &ids[it % 3..])).collect();
    for _ in 0..5 {
        for (admin, ids) in &mut admins {
            admin.send_command(&format!("CLIENT LIST ID {}", ids.join(" ")));
        }
        for (admin, ids) in &mut admins {
            let list = admin.receive().unwrap().text();
            let shown: Vec<_> = list.lines().filter_map(|it| it.split(['=', ' ']).nth(1)).collect();
            assert!(
                shown.len() == ids.len() && ids.iter().all(|id| shown.contains(&&**id)),
                "{list}"
            );
        }
    }
}

fn clients_are_listed_in_the_order_in_which_they_connected(layout: Layout) {
    let cluster = Cluster::start(layout);
    let (early, early_ids): (Vec<_>, Vec<_>) = (0..8).map(|_| with_id(&cluster, 0)).unzip();
    let (mut admin, admin_id) = with_id(&cluster, 0);
    // Later connections reuse the table entries of these.
    drop(early);
    let filter = format!("ID {}", early_ids.join(" "));
    wait::until_true("they are closed", LONG, || listed(&mut admin, &filter) == 0);
    let (_late, mut ids): (Vec<_>, Vec<_>) = (0..8).map(|_| with_id(&cluster, 0)).unzip();
    ids.insert(0, admin_id);
    let list = admin.call("CLIENT LIST").text();
    let shown = list.lines().filter_map(|line| line.split(['=', ' ']).nth(1));
    assert_eq!(shown.filter(|id| ids.iter().any(|it| it == id)).collect::<Vec<_>>(), ids);
}

fn invalidations_reach_a_target_on_another_node(layout: Layout) {
    let cluster = start(layout, "");
    let (mut target, id) = with_id(&cluster, 0);
    target.call("SUBSCRIBE __redis__:invalidate");
    let (mut tracker, mut writer) = (cluster.client(1), cluster.client(2));
    tracker.call("HELLO 3");
    let refusal = tracker.call("CLIENT TRACKING ON REDIRECT 1").text();
    assert_eq!(refusal, "ERR The client ID you want redirect to does not exist");
    assert_eq!(tracker.call(&format!("CLIENT TRACKING ON REDIRECT {id}")), Value::ok());
    let invalidation = |keys| {
        Value::Array(vec![Value::bulk("message"), Value::bulk("__redis__:invalidate"), keys])
    };
    tracker.call("GET k");
    writer.call("SET k 1");
    assert_eq!(target.receive().unwrap(), invalidation(Value::Array(vec![Value::bulk("k")])));
    writer.call("FLUSHALL");
    assert_eq!(target.receive().unwrap(), invalidation(Value::Null));
    assert_eq!(writer.call(&format!("CLIENT KILL ID {id}")), 1.into());
    tracker.call("GET k");
    writer.call("SET k 2");
    let broken = vec![Value::bulk("tracking-redir-broken"), Value::Integer(id.parse().unwrap())];
    assert_eq!(tracker.receive().unwrap(), Value::Array(broken));
}

fn subscribers_are_counted_on_all_nodes_once_confirmed(layout: Layout) {
    let mut cluster = start(layout, "");
    let mut subscribers = Vec::new();
    for count in 1..=12 {
        let position = count as usize % 3;
        subscribers.push(subscriber(&cluster, position, "SUBSCRIBE room"));
        let mut other = cluster.client((position + 1) % 3);
        assert_eq!(other.call("PUBSUB NUMSUB room"), counted("room", count));
        assert_eq!(other.call("PUBLISH room x"), count.into());
    }
    let mut pattern = subscriber(&cluster, 0, "PSUBSCRIBE r*");
    let _shard = subscriber(&cluster, 1, "SSUBSCRIBE shard");
    cluster.client(0).call("RAFT.DEBUG COMPACT");
    cluster.add("");
    cluster.wait_until_complete();
    let mut client = cluster.client(3);
    assert_eq!(client.call("PUBSUB CHANNELS"), Value::Array(vec![Value::bulk("room")]));
    assert_eq!(client.call("PUBSUB NUMPAT"), 1.into());
    assert_eq!(client.call("SPUBLISH shard x"), 1.into());
    wait::until_true("all are listed", LONG, || listed(&mut client, "TYPE pubsub") == 14);
    assert_eq!(listed(&mut client, "TYPE pubsub SCOPE NODE"), 0);
    pattern.send_command("PUNSUBSCRIBE");
    // Its node may have applied the last PUBLISH only after it had subscribed.
    while matches!(pattern.receive().unwrap(), Value::Array(it) if it[0].text() == "pmessage") {}
    let script = b"return redis.call('INCRBY', 'count', redis.call('PUBLISH', 'room', 'x'))";
    assert_eq!(client.call_argv(&[b"EVAL", script, b"0"]), 12.into());
    let lines = ["MULTI", "SUBSCRIBE own", "PUBSUB NUMSUB own", "EXEC"].map(str::to_owned);
    let Some(Value::Array(replies)) = client.pipeline(&lines).unwrap().pop() else { panic!() };
    assert_eq!(replies[1], counted("own", 1));
    drop(subscribers);
    let mut client = cluster.client(2);
    wait::until_true("they have left", LONG, || client.call("PUBLISH room x") == 0.into());
    check_same_digests(&cluster, &[0, 1, 2, 3]);
}

fn messages_never_precede_the_confirmation_of_their_subscription(layout: Layout) {
    const ROUNDS: usize = 100;
    let cluster = start(layout, "");
    let (mut client, mut publisher) = (cluster.client(0), cluster.client(0));
    let burst: Vec<String> = (0..20).map(|it| format!("PUBLISH c{} x", it % 2)).collect();
    for _ in 0..ROUNDS {
        burst.iter().for_each(|line| publisher.send_command(line));
        client.send(b"SUBSCRIBE c0\r\nSUBSCRIBE c1\r\nPING\r\nUNSUBSCRIBE c0 c1\r\n").unwrap();
        let (mut subscribed, mut replies) = (BTreeSet::new(), Vec::new());
        while replies.len() < 5 {
            let Value::Array(parts) = client.receive().unwrap() else { panic!("no array") };
            let (kind, channel) = (parts[0].text(), parts[1].text());
            match kind.as_str() {
                "subscribe" => assert!(subscribed.insert(channel)),
                "unsubscribe" => assert!(subscribed.remove(&channel)),
                "message" => assert!(subscribed.contains(&channel), "{channel} after {replies:?}"),
                _ => {}
            }
            replies.extend((kind != "message").then_some(kind));
        }
        assert_eq!(replies, ["subscribe", "subscribe", "pong", "unsubscribe", "unsubscribe"]);
        burst.iter().for_each(|_| assert!(matches!(publisher.receive(), Ok(Value::Integer(_)))));
    }
    // A confirmation is a push message, which CLIENT REPLY does not suppress.
    client.send(b"CLIENT REPLY OFF\r\nSUBSCRIBE quiet\r\n").unwrap();
    let Value::Array(parts) = client.receive().unwrap() else { panic!("no array") };
    assert_eq!(parts[1].text(), "quiet");
}

fn the_cluster_scope_extends_kill_pause_and_monitor(layout: Layout) {
    let cluster = start(layout, "--cluster-enabled yes");
    let mut admin = cluster.client(0);
    assert_eq!(admin.call("ACL SETUSER app on nopass +@all -@admin ~*"), Value::ok());
    let mut apps: Vec<Client> = (0..3).map(|position| cluster.client(position)).collect();
    for app in &mut apps {
        app.wait_for_reply("AUTH app x", &Value::ok());
        for line in ["CLIENT UNPAUSE SCOPE CLUSTER", "MONITOR SCOPE CLUSTER"] {
            assert!(app.call(line).text().starts_with("NOPERM"), "{line}");
        }
    }

    let (mut everywhere, mut here) = (cluster.client(0), cluster.client(0));
    assert_eq!(everywhere.call("MONITOR SCOPE CLUSTER"), Value::ok());
    assert_eq!(here.call("MONITOR"), Value::ok());
    for position in [1, 2, 0] {
        apps[position].call(&format!("GET at{position}"));
        let line = everywhere.receive().unwrap().text();
        assert!(line.ends_with(&format!("\"GET\" \"at{position}\"")), "{line}");
    }
    assert!(here.receive().unwrap().text().ends_with("\"at0\""));

    assert_eq!(admin.call("CLIENT PAUSE 600000 WRITE SCOPE CLUSTER"), Value::ok());
    for (app, node) in apps.iter_mut().zip(&cluster.nodes) {
        app.send_command("INCR n");
        node.wait_for("blocked_clients", "1");
    }
    assert_eq!(admin.call("CLIENT PAUSE 600000 ALL SCOPE CLUSTER"), Value::ok());
    assert_eq!(cluster.client(1).call("CLIENT UNPAUSE SCOPE CLUSTER"), Value::ok());
    let counts: BTreeSet<_> = apps.iter_mut().map(|app| app.receive().unwrap().text()).collect();
    assert_eq!(counts.len(), 3);

    assert_eq!(admin.call("CLIENT KILL USER app"), 1.into());
    assert_eq!(admin.call("CLIENT KILL USER app SCOPE CLUSTER"), 2.into());
    apps.iter_mut().for_each(|app| assert!(app.read_to_end().is_empty()));
}

fn cluster_clients_can_add_up_the_nodes(layout: Layout) {
    let cluster = start(layout, "--cluster-enabled yes");
    let _subscribers = [0, 1, 1].map(|it| subscriber(&cluster, it, "SUBSCRIBE room"));
    for (position, count) in [1, 2, 0].into_iter().enumerate() {
        let mut client = cluster.client(position);
        assert_eq!(client.call("PUBSUB NUMSUB room"), counted("room", count));
        assert_eq!(client.call("PUBLISH room x"), count.into());
        assert_eq!(listed(&mut client, "TYPE pubsub") as i64, count);
        assert_eq!(listed(&mut client, "TYPE pubsub SCOPE CLUSTER"), 3);
        let script = b"return redis.call('PUBLISH', 'room', 'x')";
        assert_eq!(client.call_argv(&[b"EVAL", script, b"0"]), 3.into());
    }
}

/// Applications choose their key names by such a probe, and some locks count subscribers.
fn a_probe_for_a_cluster_fails_and_changes_no_count(layout: Layout) {
    let cluster = start(layout, "");
    let disabled = Value::error("ERR This instance has cluster support disabled");
    let mut subscribers = Vec::new();
    for position in 0..3 {
        let mut client = cluster.client(position);
        assert_eq!(client.call("CLIENT SETINFO LIB-NAME redis-py"), Value::ok());
        for line in ["CLUSTER INFO", "CLUSTER SLOTS", "CLUSTER COUNTKEYSINSLOT 1", "READONLY"] {
            assert_eq!(client.call(line), disabled, "{line}");
        }
        let lines = ["MULTI", "CLUSTER INFO", "ASKING", "EXEC"].map(str::to_owned);
        let replies = client.pipeline(&lines).unwrap();
        assert_eq!(replies[3], Value::Array(vec![disabled.clone(); 2]));
        subscribers.push(subscriber(&cluster, position, "SUBSCRIBE lock"));
        assert_eq!(client.call("PUBSUB NUMSUB lock"), counted("lock", position as i64 + 1));
    }
}

fn the_clients_of_an_unreachable_node_are_not_counted_meanwhile(layout: Layout) {
    let mut cluster = start(layout, "");
    let leader = cluster.leader();
    let [paused, other] = cluster.followers()[..] else { panic!("two followers") };
    let _subscribers = [leader, paused, other].map(|it| subscriber(&cluster, it, "SUBSCRIBE room"));
    let mut client = cluster.client(other);
    let mut wait_for = |count: i64| {
        wait::until_true(&format!("{count} subscribers"), LONG, || {
            client.call("PUBSUB NUMSUB room") == counted("room", count)
                && listed(&mut client, "TYPE pubsub") as i64 == count
        });
    };
    cluster.nodes[paused].pause();
    wait_for(2);
    cluster.nodes[paused].resume();
    wait_for(3);
    cluster.nodes[leader].kill();
    wait_for(2);
    // Without a majority, a node still lists its own clients.
    cluster.nodes[paused].kill();
    assert_eq!(listed(&mut client, "TYPE pubsub"), 1);
}

fn subscriptions_that_change_without_a_majority_are_counted_afterwards(layout: Layout) {
    let cluster = start(layout, "");
    let [alone, other] = cluster.followers()[..] else { panic!("two followers") };
    let majority = [&cluster.nodes[cluster.leader()], &cluster.nodes[other]];
    let mut leaving = subscriber(&cluster, alone, "SUBSCRIBE old");
    majority.iter().for_each(|node| node.pause());
    cluster.nodes[alone].wait_for("raft_leader_id", "-1");
    leaving.send_command("UNSUBSCRIBE old");
    // The confirmation comes once the report has timed out.
    let _client = subscriber(&cluster, alone, "SUBSCRIBE new");
    // The majority could have published further messages.
    assert!(leaving.read_to_end().is_empty());
    majority.iter().for_each(|node| node.resume());
    let mut asking = cluster.client(other);
    wait::until_true("the counts are right", LONG, || {
        asking.call("PUBSUB CHANNELS") == Value::Array(vec![Value::bulk("new")])
            && asking.call("PUBSUB NUMSUB new") == counted("new", 1)
    });
}

#[test]
fn client_info_counts_watched_keys_and_traffic() {
    let cluster = Cluster::start_many(1, Layout::Folded, "");
    let mut client = cluster.client(0);
    for request in ["WATCH a b\r\n", "WATCH b c\r\n"] {
        client.send(request.as_bytes()).unwrap();
        assert_eq!(client.receive().unwrap(), Value::ok());
    }
    let line = client.call("CLIENT INFO").text();
    assert!(line.ends_with(" tot-net-in=48 tot-net-out=10 tot-cmds=2\n"), "{line}");
    assert!(line.contains(" watch=3 "), "{line}");
    let fd = line.split(' ').find_map(|field| field.strip_prefix("fd=")).unwrap();
    let file = std::fs::read_link(format!("/proc/{}/fd/{fd}", cluster.nodes[0].pid())).unwrap();
    assert!(file.to_string_lossy().starts_with("socket:"), "{file:?}");
    client.call("UNWATCH");
    assert!(client.call("CLIENT INFO").text().contains(" watch=0 "));
}
