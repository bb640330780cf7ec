//! PUBLISH reaches the subscribers of all shards. With `plain-clients`, so do other messages.

use std::time::Duration;

use mayfly::base::limits::{SHARD_BACKLOG_BYTES_MAX, SHARD_BACKLOG_MS};
use support::client::{Client, Value};
use support::shards::Shards;
use support::wait::{self, LONG};

/// The payload of the next message.
fn next(subscriber: &mut Client) -> String {
    subscriber.receive().unwrap().elements().last().unwrap().text()
}

fn subscribe(mut client: Client) -> Client {
    client.call("PSUBSCRIBE *");
    client
}

#[test]
fn each_message_arrives_once_and_in_order_while_another_shard_hangs() {
    let shards = Shards::start_with(3, 1, "--notify-keyspace-events KA");
    let [mut near, mut far, mut hung] =
        [0, 1, 2].map(|shard| subscribe(shards.shards[shard].client(0)));
    shards.shards[2].nodes[0].pause();
    let mut client = shards.shards[0].client(0);
    let commands: Vec<_> = (0..500).map(|number| format!("PUBLISH news {number}")).collect();
    client.pipeline(&commands).unwrap();
    client.call(&format!("SET {} v", shards.key_in(0)));
    client.call("CONFIG SET script-max-instructions 1000000");
    let costly = b"redis.call('PUBLISH', 'news', 'rolled back') string.rep('x', 1e9)";
    assert!(client.call_argv(&[b"EVAL", costly, b"0"]).text().contains("Script was stopped"));
    client.call_argv(&[b"EVAL", b"return redis.call('PUBLISH', 'news', 'script')", b"0"]);
    for number in 0..500 {
        assert_eq!([next(&mut near), next(&mut far)], [number.to_string(), number.to_string()]);
    }
    assert_eq!([next(&mut near), next(&mut near)], ["set", "script"]);
    assert_eq!(next(&mut far), "script", "keyspace notifications stay in their shard");

    // An echo of the earlier messages would arrive before this one.
    shards.shards[1].client(0).call("PUBLISH news back");
    assert_eq!([next(&mut near), next(&mut far)], ["back", "back"]);

    // By then, the messages that all shards have received would be gone.
    wait::rest(Duration::from_millis(SHARD_BACKLOG_MS + 1000));
    shards.shards[2].nodes[0].resume();
    let late = (0..502).map(|_| next(&mut hung)).filter_map(|it| it.parse::<u32>().ok());
    assert!(late.eq(0..500));
}

#[test]
fn only_the_subscribers_that_have_missed_messages_are_disconnected() {
    let shards = Shards::start(3, 1);
    let [mut near, mut far, mut hung] =
        [0, 1, 2].map(|shard| subscribe(shards.shards[shard].client(0)));
    let mut client = shards.shards[0].client(0);
    let mut publish = |payload: &str| {
        client.call(&format!("PUBLISH news {payload}"));
        assert!([next(&mut near), next(&mut far)] == [payload, payload]);
    };
    shards.shards[2].nodes[0].pause();
    let large = "v".repeat(SHARD_BACKLOG_BYTES_MAX / 32);
    (0..40).for_each(|_| publish(&large));
    shards.shards[2].nodes[0].resume();
    hung.read_to_end();
    assert_ne!(shards.shards[0].nodes[0].info("shard_publish_dropped").unwrap(), "0");
    publish("later");
}

#[test]
fn a_burst_on_a_follower_waits_for_a_slow_shard_instead_of_dropping_messages() {
    check_burst("PUBLISH busy", 50_000, 1);
}

#[test]
fn a_burst_of_small_scripts_waits_too_although_their_clients_had_published_nothing() {
    for clients in [1, 100] {
        check_burst("EVAL return(redis.call('PUBLISH','busy',ARGV[1])) 0", 3000, clients);
    }
}

/// The message is the last argument of `command`.
fn check_burst(command: &str, len: usize, clients: usize) {
    let mut shards = Shards::start_with(1, 3, "--memory-limit 128mb");
    shards.add(1);
    let mut subscriber = shards.shards[1].client(0);
    subscriber.call("SUBSCRIBE quiet");
    let follower = shards.shards[0].followers()[0];
    let [mut other, mut counter] = [0; 2].map(|_| shards.shards[0].client(follower));
    let mut publishers = Vec::from_iter((0..clients).map(|_| shards.shards[0].client(follower)));
    let count = format!("EVAL return(redis.call('INCR',KEYS[1])) 1 {}", shards.key_in(0));
    // After a series of small replies, no memory is reserved for a client's next one.
    for (at, client) in (0..).zip(publishers.iter_mut().chain([&mut counter])) {
        (1..=20).for_each(|round| assert_eq!(client.call(&count), (20 * at + round).into()));
    }
    other.call("PUBLISH quiet first");
    assert_eq!(next(&mut subscriber), "first");
    shards.shards[1].nodes[0].pause();
    // That is several times the backlog.
    let commands = &vec![format!("{command} {}", "x".repeat(len)); 20_000_000 / len / clients];
    std::thread::scope(|scope| {
        let start = |mut it: Client| scope.spawn(move || it.pipeline(commands).unwrap());
        let bursts = Vec::from_iter(publishers.into_iter().map(start));
        wait::rest(Duration::from_secs(1));
        // A crowd can fill the whole backlog, which holds all scripts.
        assert!(clients > 1 || counter.call(&count) == 41.into());
        assert!(!matches!(other.call(&format!("SET {} v", shards.key_in(0))), Value::Error(_)));
        assert!(!bursts.iter().all(|it| it.is_finished()));
        shards.shards[1].nodes[0].resume();
    });
    other.call("PUBLISH quiet last");
    assert_eq!(next(&mut subscriber), "last");
}

#[test]
fn a_shard_fetches_the_messages_of_one_that_cannot_send_them() {
    let shards = Shards::start(2, 1);
    let mut publisher = shards.shards[0].client(0);
    let [mut subscriber, mut admin] = [0; 2].map(|_| shards.shards[1].client(0));
    subscriber.call("SUBSCRIBE news");
    for (round, rule) in ["+@all", "-raft.shard|publish", "+@all"].into_iter().enumerate() {
        assert_eq!(admin.call(&format!("ACL SETUSER default {rule}")), Value::ok());
        for number in 3 * round..3 * round + 3 {
            publisher.call(&format!("PUBLISH news {number}"));
            assert_eq!(next(&mut subscriber), number.to_string());
        }
    }
}

#[test]
fn a_failover_on_either_side_neither_loses_nor_repeats_messages() {
    let mut shards = Shards::start(2, 3);
    let leaders = [0, 1].map(|shard| shards.shards[shard].leader());
    let follower = |shard: usize| shards.shards[shard].client((leaders[shard] + 1) % 3);
    let (mut publisher, mut subscriber) = (follower(0), subscribe(follower(1)));
    for round in 0..3 {
        let numbers = round * 50..(round + 1) * 50;
        for number in numbers.clone() {
            let reply = publisher.call(&format!("PUBLISH news {number}"));
            assert!(matches!(reply, Value::Integer(_)), "{reply:?}");
        }
        if let Some(leader) = leaders.get(round) {
            shards.shards[round].nodes[*leader].kill();
        }
        numbers.for_each(|number| assert_eq!(next(&mut subscriber), number.to_string()));
    }
}

#[test]
fn a_leader_that_has_joined_by_snapshot_continues_the_messages_and_changes() {
    let options = "--raft.log-max-cache-size 1mb --raft.append-req-max-size 256kb";
    let mut shards = Shards::start_with(1, 3, &format!("{PLAIN} {options}"));
    shards.add(1);
    let mut subscriber = subscribe(shards.shards[1].client(0));
    let (leader, follower) = (shards.shards[0].leader(), shards.shards[0].followers()[0]);
    let mut client = shards.shards[0].client(leader);
    client.call("PUBLISH news before");
    assert_eq!(client.call("ACL SETUSER app on"), Value::ok());
    (0..20).for_each(|_| _ = client.call_argv(&[b"SET", b"k", &vec![0; 100_000]]));
    shards.restart(0, follower);
    shards.wait_until_ready();
    let node = &shards.shards[0].nodes[follower];
    node.wait_for_log("restored snapshot");
    assert_eq!(node.client().call("RAFT.SHARD STANDING"), client.call("RAFT.SHARD STANDING"));
    wait::until_true("a new leader", LONG, || {
        client.call(&format!("RAFT.TRANSFER_LEADER {}", node.id()));
        shards.shards[0].leader() == follower
    });
    client.call("PUBLISH news after");
    assert_eq!([next(&mut subscriber), next(&mut subscriber)], ["before", "after"]);
    assert_eq!(node.client().call("ACL DELUSER app"), Value::Integer(1));
}

const PLAIN: &str = "--plain-clients yes --spread-databases 0";

#[test]
fn plain_shards_share_notifications_and_shard_channels() {
    let shards = Shards::start_with(2, 1, &format!("{PLAIN} --notify-keyspace-events KA"));
    let client = |shard: usize| shards.shards[shard].client(0);
    let (key, mut subscribers) = (shards.key_in(0), [0, 1].map(|shard| subscribe(client(shard))));
    subscribers.iter_mut().for_each(|it| _ = it.call(&format!("SSUBSCRIBE {key}")));
    let mut expect = |payload| subscribers.iter_mut().for_each(|it| assert_eq!(next(it), payload));
    for owner in [0, 1] {
        client(owner).call(&format!("SET {key} v PX 50"));
        ["set", "expire", "expired"].into_iter().for_each(&mut expect);
        for (shard, payload) in ["first", "second"].into_iter().enumerate() {
            client(shard).call(&format!("SPUBLISH {key} {payload}"));
            expect(payload);
        }
        shards.migrate(&key, 0, 1);
    }
}

#[test]
fn plain_shards_count_the_subscribers_that_they_can_reach() {
    let mut shards = Shards::start_with(3, 1, PLAIN);
    let [mut publisher, near, far, lost] = [0, 0, 1, 2].map(|shard| shards.shards[shard].client(0));
    let [_near, mut far, _lost] = [near, far, lost].map(subscribe);
    // These take several pages.
    let commands: Vec<_> = (0..600).map(|number| format!("SUBSCRIBE {number:01000}")).collect();
    far.pipeline(&commands).unwrap();
    far.call("SSUBSCRIBE news");
    let mut expect =
        |command: &str, count| publisher.wait_for_reply(command, &Value::Integer(count));
    expect("SPUBLISH news x", 1);
    expect(&format!("PUBLISH {:01000} x", 599), 4);
    expect("EVAL return(redis.call('PUBLISH','news','x')) 0", 3);
    drop(far);
    expect("PUBLISH news x", 2);
    shards.kill_shard(2);
    expect("PUBLISH news x", 1);
}

#[test]
fn a_new_plain_shard_gets_users_functions_and_settings_but_keeps_its_own_limits() {
    let options = "--split-transactions yes --maxmemory 9000000 --maxmemory-databases 1:5000000 \
                   --noeviction-databases 2 --databases 20 --maxmemory-policy allkeys-lru";
    let mut shards = Shards::start_with(1, 1, &format!("{PLAIN} {options}"));
    let mut first = shards.shards[0].client(0);
    first.call("ACL SETUSER app on");
    first.call_argv(&[
        b"FUNCTION",
        b"LOAD",
        b"#!lua name=l\nredis.register_function('f', function() end)",
    ]);
    let [mut bare, mut limited] = ["", "--maxmemory 7000000"].map(|options| {
        options.clone_into(&mut shards.options);
        let added = shards.add(1);
        shards.shards[added].client(0)
    });
    for query in ["ACL LIST", "FUNCTION LIST", "CONFIG GET *databases maxmemory* split-* plain-*"] {
        assert_eq!(bare.call(query), first.call(query));
    }
    assert_eq!(bare.call("SELECT 19"), Value::ok());
    assert_eq!(limited.call("CONFIG GET maxmemory").elements()[1].text(), "7000000");
}
