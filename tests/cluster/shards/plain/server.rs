//! State that plain clients expect to exist once: scripts, users, settings, clients and tracking.

use mayfly::level::Level;
use support::client::{Client, Value};
use support::cluster::Node;
use support::wait::{self, LONG};

use super::{check, client, next, run, start};

#[test]
fn scripts_functions_and_settings_reach_all_shards() {
    let mut shards = start(3, 1, "");
    let (it, other) = (&mut client(&shards, 0), &mut client(&shards, 1));
    let script = "return(redis.call('INCR',KEYS[1]))";
    let sha = run(it, &format!("SCRIPT LOAD {script}"));
    let call = |key: &str| format!("EVALSHA {sha} 1 {key}");
    check(it, &format!("SCRIPT FLUSH; {}; EVAL {script} 1 a", call("c")), "OK -NOSCRIPT 1");
    check(other, &format!("SCRIPT EXISTS {sha} x; MULTI; {}; EXEC", call("b")), "[1 0] OK [1]");
    check(it, &call("c"), "1");
    let added = shards.add(1);
    shards.migrate("c", 1, added);
    check(it, &call("c"), "2");

    let forged = "redis.call('INCR',KEYS[1])return{err='MOVED\\0321\\32x'}";
    check(it, &format!("EVAL {forged} 1 c; GET c"), "-MOVED 3");

    let library = b"#!lua name=l\nredis.register_function('f', function(keys) return keys[1] end)";
    assert_eq!(it.call_argv(&[b"FUNCTION", b"LOAD", library]), Value::bulk("l"));
    check(other, "FCALL f 1 a; FCALL f 1 b; FUNCTION DELETE l; FCALL f 1 a", "a b OK -ERR");
    check(it, "SCRIPT KILL; CONFIG SET maxmemory-policy allkeys-lru timeout x", "-NOTBUSY -ERR");
    check(other, "CONFIG GET maxmemory-policy", "[maxmemory-policy noeviction]");
    check(it, "CONFIG SET maxmemory-policy allkeys-lru timeout 900", "OK");
    let settings = "CONFIG GET maxmemory-policy; CONFIG GET timeout";
    check(other, settings, "[maxmemory-policy allkeys-lru] [timeout 0]");
}

#[test]
fn a_script_with_undeclared_keys_has_the_same_outcome_on_every_node() {
    let shards = start(2, 1, "--split-transactions yes");
    let script = "EVAL return(redis.call('EXISTS',unpack(ARGV)))";
    let both = format!("{script} 0 a; {script} 0 b");
    let all = format!("{both}; MULTI; {both}; EXEC; MULTI; MGET a b; {both}; EXEC");
    let it = &mut client(&shards, 0);
    check(&mut client(&shards, 1), &all, &run(it, &all));
    let errors = ["0 a", "0 b", "0 a b", "1 a b"].map(|keys| it.call(&format!("{script} {keys}")));
    assert_eq!(errors.iter().filter(|it| it.text().contains("whole database")).count(), 3);
}

#[test]
fn permissions_are_those_of_the_client_and_only_nodes_can_forward() {
    let shards = start(2, 1, "--requirepass secret");
    let (admin, user) = (&mut client(&shards, 1), &mut client(&shards, 0));
    let link = "RAFT.FORWARD LINK 1 0";
    check(user, &format!("GET a; DBSIZE; {link}"), "-NOAUTH -NOAUTH -NOAUTH");
    check(admin, "AUTH secret; ACL SETUSER app on >word ~a ~b +@all -@admin", "OK OK");
    check(user, &format!("AUTH app word; MSET a 1 b 2; DEL a c; {link}"), "OK OK -NOPERM -NOPERM");
    let denial = user.call("EVAL return(redis.call('GET','{a}x')) 1 a").text();
    assert!(denial.contains("ermission"), "{denial}");
    check(admin, &format!("{link}; CLIENT CAPA shard; ACL SETUSER app -get"), "-ERR OK OK");
    check(user, "GET a; GET b", "-NOPERM 2");
}

#[test]
fn a_link_from_below_the_lowest_level_is_refused() {
    let shards = start(1, 1, "");
    let it = &mut client(&shards, 0);
    let [name, id] = ["shard_name", "raft_dbid"].map(|field| it.info(field).unwrap());
    let link = format!("RAFT.FORWARD LINK {name} {} 1", id.trim_start_matches('0'));
    let lowest = Level::LOWEST.number();
    for old in [link.clone(), format!("{link} {}", lowest - 1)] {
        assert!(it.call(&old).text().contains("such an old version"), "{old}");
    }
    assert_eq!(
        it.call(&format!("{link} {lowest}")),
        Value::Integer(Level::HIGHEST.number().into())
    );
}

#[test]
fn links_use_the_cluster_secret() {
    let shards = start(2, 1, "--cluster-secret 0123456789abcdef0123456789abcdef");
    let it = &mut client(&shards, 0);
    let value = vec![b'x'; 1 << 20];
    assert_eq!(it.call_argv(&[b"SET", b"a", &value]), Value::ok());
    assert!(it.call("GET a") == Value::Bulk(value));
    assert_eq!(it.call("RAFT.FORWARD LINK 1 0"), it.call("RAFT.SHARD CLOCK 1"));
}

#[test]
fn listings_cover_all_shards_and_show_each_client_once() {
    let shards = start(3, 1, "");
    let mut workers = [0, 1, 2].map(|shard| client(&shards, shard));
    let id = workers[2].call("CLIENT ID").text();
    for worker in &mut workers {
        check(
            worker,
            "CLIENT SETNAME worker; MSET a 1 b 1 c 1; SUBSCRIBE x",
            "OK OK [subscribe x 1]",
        );
    }
    let it = &mut client(&shards, 0);
    check(it, "PUBSUB NUMSUB x y; PUBSUB CHANNELS; EXPIRE a 900", "[x 3 y 0] [x] 1");
    assert_eq!(it.call("CLIENT LIST NAME worker").text().lines().count(), 3);
    assert_eq!(it.call("CLIENT LIST NAME worker SCOPE NODE").text().lines().count(), 1);
    assert!(it.info("db0").unwrap().starts_with("keys=3,expires=1,"));
    check(it, "SYNC", "-ERR");
    check(it, &format!("CLIENT KILL ID {id}"), "1");
    assert_eq!(workers[2].read_to_end(), b"");
    check(it, "CLIENT SETNAME worker; CLIENT KILL NAME worker", "OK 2");
    wait::until_true("only this client's remote sessions", LONG, || {
        it.call("CLIENT LIST LIB-NAME mayfly-forwarded").text().lines().count() == 3
    });
}

#[test]
fn a_pause_covers_all_shards_and_a_new_connection_can_end_it() {
    let shards = start(2, 2, "");
    check(&mut client(&shards, 0), "CLUSTER INFO; CLIENT PAUSE 600000", "-ERR OK");
    let nodes = Vec::from_iter(shards.shards.iter().flat_map(|it| it.iter()));
    let hold = |node: &&Node| {
        let mut writer = node.client();
        writer.send_command("INCR a");
        wait::until_true("the held write", LONG, || {
            shards.direct(node.port).info("blocked_clients").unwrap() == "1"
        });
        writer
    };
    let mut writers = Vec::from_iter(nodes.iter().map(hold));
    check(&mut client(&shards, 1), "SELECT 1; PING; CLIENT UNPAUSE", "OK PONG OK");
    let mut counts = Vec::from_iter(writers.iter_mut().map(next));
    counts.sort();
    assert_eq!(counts, ["1", "2", "3", "4"]);
}

#[test]
fn listings_cover_one_node_in_cluster_mode() {
    let shards = start(2, 1, "--cluster-enabled yes");
    let _workers = [0, 1].map(|shard| {
        let mut worker = client(&shards, shard);
        check(&mut worker, "CLIENT SETNAME worker; SUBSCRIBE x", "OK [subscribe x 1]");
        worker
    });
    let it = &mut client(&shards, 0);
    check(it, "CLUSTER KEYSLOT a; PUBSUB NUMSUB x; PUBLISH x y", "15495 [x 1] 1");
    assert_eq!(it.call("CLIENT LIST NAME worker").text().lines().count(), 1);
    check(it, "CLIENT KILL NAME worker; CLIENT KILL NAME worker SCOPE CLUSTER", "1 1");
}

#[test]
fn tracking_covers_all_shards() {
    let mut shards = start(3, 1, "--layout split");
    let writer = &mut client(&shards, 1);
    let track = |options: &str| {
        let mut it: Client = client(&shards, 0);
        it.call("HELLO 3");
        check(&mut it, &format!("CLIENT TRACKING ON {options}"), "OK");
        it
    };
    let (mut chosen, mut all) = (track("OPTIN"), track("BCAST NOLOOP"));
    check(&mut all, "MSET a 1 b 1", "OK");
    check(&mut chosen, "GET {a}2; CLIENT CACHING YES; MGET a b", "Null OK [1 1]");
    check(&mut chosen, "CLIENT SETNAME resynced; EXISTS {a}3 {b}3", "OK 0");
    let (mut listener, mut redirected) = (client(&shards, 0), client(&shards, 0));
    let id = listener.call("CLIENT ID").text();
    listener.call("SUBSCRIBE __redis__:invalidate");
    check(&mut redirected, &format!("CLIENT TRACKING ON REDIRECT {id}; GET a"), "OK 1");
    for key in ["{a}2", "a", "b"] {
        check(writer, &format!("SET {key} 2"), "OK");
        assert_eq!(next(&mut all), format!("[invalidate [{key}]]"));
        if key != "{a}2" {
            assert_eq!(next(&mut chosen), format!("[invalidate [{key}]]"));
        }
    }
    assert_eq!(next(&mut listener), "[message __redis__:invalidate [a]]");

    shards.add(1);
    assert_eq!(next(&mut all), "[invalidate Null]", "it has missed the new shard's changes");
    shards.kill_shard(2);
    assert_eq!(next(&mut chosen), "[invalidate Null]");
}

#[test]
fn a_changed_password_holds_at_once_on_every_node_of_every_shard() {
    let shards = start(2, 3, "");
    let nodes = || shards.shards.iter().flat_map(|it| (0..3).map(|node| it.client(node)));
    let mut users = Vec::from_iter(nodes());
    for (round, mut admin) in nodes().enumerate() {
        check(&mut admin, &format!("ACL SETUSER app on resetpass >p{}", round + 1), "OK");
        users.iter_mut().for_each(|it| it.send_command(&format!("AUTH app p{round}")));
        for user in &mut users {
            assert_eq!(next(user), "-WRONGPASS");
            check(user, &format!("AUTH app p{}", round + 1), "OK");
        }
    }
}

#[test]
fn an_invalidation_precedes_a_reply_that_arrives_with_it() {
    let shards = start(2, 1, "--no-leader-timeout 60000");
    let (it, owner) = (&mut client(&shards, 0), &mut shards.direct(shards.ports(1)[0]));
    it.call("HELLO 3");
    check(it, "CLIENT TRACKING ON; GET a", "OK Null");
    it.send_command("BLPOP {a}jobs 0");
    shards.shards[0][0].wait_for("blocked_clients", "1");
    shards.shards[0][0].pause();
    check(owner, "SET a 1", "OK");
    let list = owner.call("CLIENT LIST LIB-NAME mayfly-forwarded").text();
    owner.call(&format!("CLIENT UNBLOCK {}", list.split(['=', ' ']).nth(1).unwrap()));
    check(owner, "GET a", "1");
    shards.shards[0][0].resume();
    assert_eq!(next(it), "[invalidate [a]]");
}
