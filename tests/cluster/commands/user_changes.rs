//! An acknowledged change to the users holds on every node.

use std::time::{Duration, Instant};

use support::scratch::Scratch;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::permit;
use crate::wait::{self, LONG};

on_both_layouts!(
    every_kind_of_change_holds_on_all_nodes_once_it_is_acknowledged,
    a_node_that_was_suspended_runs_nothing_under_revoked_rights,
);
permit::exclusive!(
    a_change_waits_for_a_short_pause_but_not_for_its_timeout,
    a_dead_leader_delays_a_change_by_one_election_timeout,
);

fn login(cluster: &Cluster, node: usize, credentials: &str) -> Client {
    let mut client = cluster.client(node);
    assert_eq!(client.call(&format!("AUTH {credentials}")), Value::ok());
    client
}

/// Sends commands that are separated by semicolons. None may fail.
fn change(admin: &mut Client, commands: &str) {
    for reply in admin.pipeline(&Vec::from_iter(commands.split(';').map(str::to_owned))).unwrap() {
        assert!(!format!("{reply:?}").contains("Error"), "{commands}: {reply:?}");
    }
}

fn every_kind_of_change_holds_on_all_nodes_once_it_is_acknowledged(layout: Layout) {
    const NODES: [usize; 4] = [0, 1, 2, 3];
    let users = |password: &str| format!("user default on >{password} ~* &* +@all\n");
    let file = Scratch::file("users", "user default on nopass ~* &* +@all\n");
    let options = format!("--aclfile {}", file.display());
    let mut cluster = Cluster::start_with(layout, &options);
    cluster.add(&format!("{options} --observer"));
    Client::wait_for_port(cluster[3].port).wait_for("raft_state", "up");
    let mut admins = NODES.map(|node| cluster.client(node));
    let mut probes = NODES.map(|node| cluster.client(node));
    // These logins are then known to precede the first password.
    admins.iter_mut().chain(&mut probes).for_each(|it| change(it, "SET k v"));
    let ways = [
        "ACL SETUSER default resetpass >#",
        "CONFIG SET requirepass #",
        "ACL LOAD",
        "MULTI;ACL SETUSER default resetpass >#;EXEC",
        "MULTI;PING;CONFIG SET requirepass #;EXEC",
        "MULTI;ACL LOAD;EXEC",
    ];
    for round in 1..=NODES.len() * ways.len() {
        let (old, new) = (format!("p{}", round - 1), format!("p{round}"));
        std::fs::write(&file, users(&new)).unwrap();
        let way = ways[round / NODES.len() % ways.len()];
        change(&mut admins[round % NODES.len()], &way.replace('#', &new));
        probes.iter_mut().for_each(|it| it.send_command(&format!("AUTH {old}")));
        for probe in &mut probes {
            assert!(probe.receive().unwrap().text().starts_with("WRONGPASS"), "{way}");
            assert_eq!(probe.call(&format!("AUTH {new}")), Value::ok(), "{way}");
        }
    }
    for admin in &mut admins {
        change(admin, "ACL SETUSER app on >word ~* +@all");
        let mut apps = NODES.map(|node| login(&cluster, node, "app word"));
        change(admin, "ACL SETUSER app -set");
        apps.iter_mut().for_each(|it| assert!(it.call("SET k w").text().starts_with("NOPERM")));
        assert_eq!(admin.call("ACL DELUSER app"), Value::Integer(1));
        apps.iter_mut().for_each(|it| assert!(it.try_call("PING").is_err()));
    }
}

fn a_node_that_was_suspended_runs_nothing_under_revoked_rights(layout: Layout) {
    let cluster = Cluster::start_with(layout, "--raft.election-timeout 1000");
    let (admin, follower) = (&mut cluster.client(cluster.leader()), cluster.followers()[0]);
    change(admin, "ACL SETUSER app on >old ~* +@all;ACL SETUSER limited on >word ~* +@all");
    change(&mut cluster.client(follower), "SET k secret");
    let [mut writer, mut reader, mut late] =
        [0; 3].map(|_| login(&cluster, follower, "limited word"));
    let mut earlier = login(&cluster, follower, "app old");
    cluster[follower].pause();
    let began = Instant::now();
    change(admin, "MULTI;ACL SETUSER app resetpass >new;ACL SETUSER limited -@all;EXEC");
    let waited = began.elapsed();
    assert!((Duration::from_millis(900)..Duration::from_secs(4)).contains(&waited), "{waited:?}");
    late.send(b"AUTH app old\r\nCONFIG SET requirepass stolen\r\nGET k\r\n").unwrap();
    writer.send_command("SET k stolen");
    reader.send_command("GET k");
    earlier.send_command("APPEND k !");
    cluster[follower].resume();

    assert!(writer.receive().unwrap().text().starts_with("NOPERM"));
    assert!(reader.receive().ok().is_none_or(|it| it.text().starts_with("NOPERM")));
    // As in Redis, a login outlasts its password.
    assert_eq!(earlier.receive().unwrap(), Value::Integer(7));
    // The login is either refused, or ended before it has any effect.
    for reply in std::iter::from_fn(|| late.receive().ok()).take(3).skip(1) {
        assert!(reply.text().starts_with("NOPERM"), "{reply:?}");
    }
    assert_eq!(cluster.client(follower).call("GET k"), Value::bulk("secret!"));
}

fn a_change_waits_for_a_short_pause_but_not_for_its_timeout() {
    let cluster = Cluster::start_with(Layout::Folded, "--raft.election-timeout 3000");
    let (admin, follower) = (&mut cluster.client(cluster.leader()), cluster.followers()[0]);
    let observer = &mut cluster.client(cluster.leader());
    change(admin, "ACL SETUSER app on >old");
    cluster[follower].pause();
    let began = Instant::now();
    admin.send_command("ACL SETUSER app resetpass >new");
    wait::until_true("the leader has it", LONG, || observer.call("AUTH app new") == Value::ok());
    admin.socket().set_nonblocking(true).unwrap();
    assert!(admin.socket().peek(&mut [0]).is_err(), "the follower has not confirmed it");
    admin.socket().set_nonblocking(false).unwrap();
    cluster[follower].resume();
    assert_eq!(admin.receive().unwrap(), Value::ok());
    assert!(began.elapsed() < Duration::from_secs(3));
    login(&cluster, follower, "app new");
}

fn a_dead_leader_delays_a_change_by_one_election_timeout() {
    let mut cluster = Cluster::start_with(Layout::Folded, "--raft.election-timeout 1000");
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let admin = &mut cluster.client(followers[0]);
    cluster.nodes[leader].kill();
    admin.wait_for_reply("SET k v", &Value::ok());
    let began = Instant::now();
    change(admin, "ACL SETUSER app on >word");
    assert!(began.elapsed() < Duration::from_secs(2), "{:?}", began.elapsed());
    followers.into_iter().for_each(|node| _ = login(&cluster, node, "app word"));
}

#[test]
fn a_member_that_is_reachable_but_does_not_confirm_is_named() {
    let options = "--enable-debug-command yes --raft.election-timeout 1000 --no-leader-timeout 500";
    let cluster = Cluster::start_with(Layout::Split, options);
    let (admin, follower) = (&mut cluster.client(cluster.leader()), cluster.followers()[0]);
    let (sleeper, id) = (&mut cluster.client(follower), cluster[follower].info("raft_node_id"));
    sleeper.send_command("DEBUG SLEEP 6");
    let reply = wait::until("the follower sleeps", LONG, || {
        Some(admin.call("ACL SETUSER app on >word")).filter(|it| *it != Value::ok())
    });
    let text = reply.text();
    assert!(text.starts_with("TIMEOUT") && text.contains(&format!(": {};", id.unwrap())), "{text}");
    change(admin, "MULTI;ACL SETUSER other on >word");
    assert_eq!(admin.call("EXEC"), reply);
    assert_eq!(sleeper.receive().unwrap(), Value::ok());
    sleeper.wait_for_reply("AUTH other word", &Value::ok());
}

#[test]
fn a_client_that_deletes_its_own_user_gets_the_reply() {
    let cluster = Cluster::start(Layout::Folded);
    for commands in ["ACL DELUSER app", "MULTI;ACL DELUSER app;EXEC"] {
        change(&mut cluster.client(0), "ACL SETUSER app on >word +@all");
        let mut app = login(&cluster, 1, "app word");
        change(&mut app, commands);
        assert!(app.read_to_end().is_empty());
    }
}
