//! What nodes do for themselves depends neither on an ACL user nor on their clients' permissions.

use support::scratch::Scratch;
use support::wait::{self, LONG};

use super::{check, client, next, run, start};

const ADMIN: &str = "ACL SETUSER admin on >word ~* &* +@all; AUTH admin word";

#[test]
fn nodes_with_a_secret_need_no_user() {
    let mut shards = start(2, 1, "--cluster-secret 0123456789abcdef");
    let (it, other) = (&mut client(&shards, 0), &mut client(&shards, 1));
    check(it, &format!("{ADMIN}; ACL SETUSER default off -@all; MSET a 1 b 2"), "OK OK OK OK");
    check(other, "GET b; AUTH admin word; GET b", "-NOPERM OK 2");
    check(&mut client(&shards, 0), "GET a", "-NOAUTH");
    assert_eq!(it.info("shard_login").unwrap(), "configured");
    shards.restart_shard(1);
    wait::until_true("the restarted shard", LONG, || run(it, "SET a 3") == "OK");
}

#[test]
fn without_a_secret_only_a_change_that_cuts_the_links_is_refused() {
    let file = Scratch::file("users", "user default on nopass ~* &* +@all\n");
    let shards = start(2, 1, &format!("--aclfile {}", file.display()));
    let (it, other) = (&mut client(&shards, 0), &mut client(&shards, 1));
    check(it, &format!("ACL LOAD; {ADMIN}"), "OK OK OK");
    std::fs::write(&file, "user default off\n").unwrap();
    for change in
        ["SETUSER default off", "SETUSER default -@admin", "SETUSER default resetpass", "LOAD"]
    {
        let reply = it.call(&format!("ACL {change}")).text();
        assert!(reply.contains("cluster-secret"), "{change}: {reply}");
    }
    check(it, "ACL SETUSER default resetpass >new -flushall", "OK");
    let login = "AUTH admin word; CONFIG SET masteruser admin masterauth word";
    [&mut *it, &mut *other].into_iter().for_each(|it| check(it, login, "OK OK"));
    check(it, "ACL SETUSER default off; ACL DELUSER admin; SET b 1", "OK -ERR OK");
    check(other, "GET b", "1");
}

#[test]
fn a_client_needs_permission_only_for_its_own_commands() {
    let shards = start(2, 1, "");
    let (it, worker) = (&mut client(&shards, 0), &mut client(&shards, 0));
    let sha = run(&mut shards.direct(shards.ports(0)[0]), "SCRIPT LOAD return(7)");
    check(it, "ACL SETUSER app on >word ~* +evalsha +client|unblock; AUTH app word", "OK OK");
    check(it, &format!("EVALSHA {sha} 1 a; SCRIPT SHOW {sha}"), "7 -NOPERM");
    check(it, "SCRIPT LOAD return; CLIENT LIST; INFO keyspace", "-NOPERM -NOPERM -NOPERM");
    let unblock = format!("CLIENT UNBLOCK {} ERROR", run(worker, "CLIENT ID"));
    worker.send_command("BLPOP a 0");
    wait::until_true("a blocked worker", LONG, || run(it, &unblock) == "1");
    assert_eq!(next(worker), "-UNBLOCKED");
}

#[test]
fn a_node_without_a_leader_gives_no_access_to_a_revoked_password() {
    let shards = start(2, 3, "--no-leader-timeout 1500");
    let (mut admin, mut old) = (client(&shards, 1), client(&shards, 0));
    check(&mut admin, "ACL SETUSER app on >old >kept ~* +@all; SET a secret", "OK OK");
    check(&mut old, "AUTH app old; GET a", "OK secret");
    let (entry, subscriber) = (&shards.shards[0], &mut client(&shards, 0));
    check(subscriber, "SUBSCRIBE news", "[subscribe news 1]");
    [1, 2].into_iter().for_each(|node| entry[node].pause());
    check(&mut shards.direct(shards.ports(1)[0]), "ACL SETUSER app <old", "OK");
    entry[0].wait_for("raft_state", "quorum_lost");
    assert!(subscriber.read_to_end().is_empty(), "it would get no messages");
    let [mut revoked, mut kept] = [0; 2].map(|_| client(&shards, 0));
    check(&mut revoked, "AUTH app old; GET a; SET a stolen", "OK -SHARDDOWN -SHARDDOWN");
    check(&mut kept, "AUTH app kept; GET a", "OK secret");

    // A change is acknowledged only with all shards, and then ends no login that preceded it.
    check(&mut admin, "ACL SETUSER app <kept", "-SHARDDOWN");
    [1, 2].into_iter().for_each(|node| entry[node].resume());
    let direct = &mut shards.direct(shards.ports(0)[0]);
    wait::until_true("a leader", LONG, || run(direct, "ACL SETUSER app resetpass") == "OK");
    [&mut old, &mut kept].into_iter().for_each(|it| check(it, "GET a", "secret"));
}

#[test]
fn a_node_that_was_suspended_runs_nothing_for_a_revoked_password() {
    let shards = start(2, 3, "");
    let (entry, admin) = (&shards.shards[0], &mut client(&shards, 1));
    let follower = entry.followers()[0];
    check(admin, "ACL SETUSER app on >old ~* +@all; MSET a secret b secret", "OK OK");
    check(admin, "ACL SETUSER guest on >word +ping", "OK");
    let commands = ["GET a", "GET b", "SET a x", "SET b x", "MSET a x b x", "ACL SETUSER app >old"];
    let mut clients = commands.map(|_| entry.client(follower));
    clients.iter_mut().for_each(|it| check(it, "AUTH guest word", "OK"));
    entry[follower].pause();
    check(admin, "ACL SETUSER app resetpass >new", "OK");
    for (it, command) in clients.iter_mut().zip(commands) {
        it.send(format!("AUTH app old\r\n{command}\r\n").as_bytes()).unwrap();
    }
    entry[follower].resume();
    // The login is either refused, or ended before it has any effect.
    for (it, command) in clients.iter_mut().zip(commands) {
        for reply in std::iter::from_fn(|| it.receive().ok()).take(2).skip(1) {
            assert!(reply.text().starts_with("NOPERM"), "{command}: {reply:?}");
        }
    }
    check(admin, "MGET a b; AUTH app old", "[secret secret] -WRONGPASS");
}
