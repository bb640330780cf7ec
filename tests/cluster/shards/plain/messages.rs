//! Messages on a whole database take the same path as its writes. On a spread one, they wait.

use support::shards::slot_of;
use support::wait::{self, LONG};

use super::{check, client, next, run, start};

#[test]
fn messages_keep_their_order_and_are_pipelined_with_writes() {
    let shards = start(3, 1, "");
    let [mut subscriber, mut near, mut far] = [0, 0, 1].map(|shard| client(&shards, shard));
    check(&mut subscriber, "SUBSCRIBE news", "[subscribe news 1]");
    check(&mut near, "SELECT 2; PUBLISH news 0; PUBLISH news 1", "OK 1 1");
    check(&mut far, "SELECT 2", "OK");
    let ways = [
        "MULTI; SET k v; PUBLISH news #; EXEC",
        "PUBLISH news #",
        "EVAL redis.call('PUBLISH','news',#) 0",
        "MULTI; PUBLISH news #; EXEC",
    ];
    for number in 2..50 {
        let it = if number % 3 == 0 { &mut far } else { &mut near };
        run(it, &ways[number % 4].replace('#', &number.to_string()));
    }
    let entries = || shards.shards[2].nodes[0].number::<u64>("raft_commit_index");
    let before = entries();
    let pairs = (50..250).map(|number| format!("SET k v; PUBLISH news {number}"));
    run(&mut far, &Vec::from_iter(pairs).join("; "));
    assert!(entries() - before < 100);
    (0..250).for_each(|it| assert_eq!(next(&mut subscriber), format!("[message news {it}]")));
}

#[test]
fn a_message_on_a_spread_database_follows_the_writes_before_it() {
    let shards = start(3, 1, "");
    let [mut subscriber, mut publisher] = [0, 0].map(|shard| client(&shards, shard));
    check(&mut subscriber, "SUBSCRIBE news", "[subscribe news 1]");
    let entries = || shards.shards[0].nodes[0].number::<u64>("raft_commit_index");
    let before = entries();
    let pairs = (0..200).map(|number| format!("SET key:{number} v; PUBLISH news {number}"));
    check(&mut publisher, &Vec::from_iter(pairs).join("; "), &["OK 1"; 200].join(" "));
    assert!(entries() - before < 100);
    (0..200).for_each(|it| assert_eq!(next(&mut subscriber), format!("[message news {it}]")));
    let mixed = "SET a 1; PUBLISH news x; PING; GET a; PUBLISH news y; MULTI; PUBLISH news z; EXEC";
    check(&mut publisher, mixed, "OK 1 PONG 1 1 OK [1]");
    for word in ["x", "y", "z"] {
        assert_eq!(next(&mut subscriber), format!("[message news {word}]"));
    }
    check(&mut subscriber, "SSUBSCRIBE b", "[ssubscribe b 1]");
    check(&mut publisher, "SET a 2; PUBLISH news first; SPUBLISH b second", "OK 1 1");
    assert_eq!(next(&mut subscriber), "[message news first]");
    assert_eq!(next(&mut subscriber), "[smessage b second]");
}

#[test]
fn a_message_on_a_spread_database_waits_for_a_slow_shard_and_outlasts_a_dead_one() {
    let mut shards = start(3, 1, "--no-leader-timeout 60s");
    let [mut subscriber, mut publisher, mut other] = [0, 0, 0].map(|shard| client(&shards, shard));
    check(&mut subscriber, "SUBSCRIBE news", "[subscribe news 1]");
    // This opens the link. Without one, later requests would wait too.
    check(&mut publisher, "SET a 0", "OK");
    let pipeline = "SET a 1; PUBLISH news second; SET b 1; PUBLISH news third";
    shards.shards[2].nodes[0].pause();
    std::thread::scope(|scope| {
        scope.spawn(|| check(&mut publisher, pipeline, "OK 1 OK 1"));
        wait::until_true("the later write", LONG, || run(&mut other, "GET b") == "1");
        check(&mut other, "PUBLISH news first", "1");
        shards.shards[2].nodes[0].resume();
    });
    shards.shards[2].nodes[0].kill();
    shards.direct(shards.ports(0)[0]).call("CONFIG SET no-leader-timeout 1s");
    // The first write fails, which takes none of the time that the messages have.
    let replies = run(&mut publisher, pipeline);
    assert!(replies.ends_with(" 1 OK 1") && !replies.starts_with("OK"), "{replies}");
    for word in ["first", "second", "third", "second", "third"] {
        assert_eq!(next(&mut subscriber), format!("[message news {word}]"));
    }
}

#[test]
fn messages_keep_their_order_while_their_database_moves() {
    let shards = start(3, 1, "");
    let [mut subscriber, mut publisher] = [0, 1].map(|shard| client(&shards, shard));
    let mut direct = shards.direct(shards.ports(0)[0]);
    direct.call("SELECT 2");
    let slot: u16 = direct.call("GET k").text().split(' ').nth(1).unwrap().parse().unwrap();
    let key = (0..).map(|it: u32| it.to_string()).find(|key| slot_of(key) == slot).unwrap();
    subscriber.call("SUBSCRIBE news");
    publisher.call("SELECT 2");
    let mut count = 0;
    std::thread::scope(|scope| {
        let mover = scope.spawn(|| shards.migrate(&key, 2, 0));
        while !mover.is_finished() {
            publisher.call(&format!("PUBLISH news {count}"));
            count += 1;
        }
    });
    (0..count).for_each(|it| assert_eq!(next(&mut subscriber), format!("[message news {it}]")));
}

#[test]
fn a_message_of_another_shard_precedes_a_later_unsubscribe() {
    let shards = start(3, 1, "");
    let (subscriber, publisher) = (&mut client(&shards, 0), &mut client(&shards, 1));
    for database in [0, 2].repeat(10) {
        check(subscriber, "SUBSCRIBE news", "[subscribe news 1]");
        run(publisher, &format!("SELECT {database}; PUBLISH news last"));
        check(subscriber, "UNSUBSCRIBE", "[message news last]");
        assert_eq!(next(subscriber), "[unsubscribe news 0]");
    }
}

#[test]
fn unsubscribing_disconnects_only_those_who_may_lack_the_messages_of_a_silent_shard() {
    let shards = start(2, 1, "--no-leader-timeout 2000");
    let [mut early, mut late, mut staying] = [0; 3].map(|shard| client(&shards, shard));
    for it in [&mut early, &mut late, &mut staying] {
        check(it, "SUBSCRIBE news", "[subscribe news 1]");
    }
    shards.shards[1][0].pause();
    early.send_command("UNSUBSCRIBE");
    assert!(early.read_to_end().is_empty());
    shards.shards[0][0].wait_for_log("shard '2' is unreachable");
    late.send_command("RESET");
    assert!(late.read_to_end().is_empty());
    let new = &mut client(&shards, 0);
    check(new, "SUBSCRIBE news; UNSUBSCRIBE", "[subscribe news 1] [unsubscribe news 0]");

    let subscriber = &mut client(&shards, 0);
    check(subscriber, "SUBSCRIBE news", "[subscribe news 1]");
    shards.shards[1][0].resume();
    wait::until_true("the shard's return", LONG, || new.call("DBSIZE") == 0.into());
    run(&mut client(&shards, 1), "PUBLISH news back");
    for it in [subscriber, &mut staying] {
        check(it, "UNSUBSCRIBE", "[message news back]");
        assert_eq!(next(it), "[unsubscribe news 0]");
    }
}

#[test]
fn unsubscribing_waits_for_the_failover_of_either_shard() {
    let mut shards = start(2, 3, "--no-leader-timeout 20000");
    let subscriber = &mut shards.shards[0].client(shards.shards[0].followers()[0]);
    for shard in [1, 0] {
        check(subscriber, "SUBSCRIBE news", "[subscribe news 1]");
        run(&mut client(&shards, shard), "PUBLISH news last");
        let leader = shards.shards[shard].leader();
        shards.shards[shard][leader].kill();
        check(subscriber, "UNSUBSCRIBE", "[message news last]");
        assert_eq!(next(subscriber), "[unsubscribe news 0]");
    }
}

#[test]
fn a_script_counts_the_subscribers_of_all_shards() {
    let shards = start(2, 1, "");
    let mut subscribers = [0, 1].map(|shard| client(&shards, shard));
    subscribers.iter_mut().for_each(|it| check(it, "SUBSCRIBE news", "[subscribe news 1]"));
    let script =
        "EVAL return{redis.call('pubsub','numsub','news'),redis.call('pubsub','channels')} 0";
    let it = &mut client(&shards, 0);
    wait::until_true("the counts", LONG, || run(it, script) == "[[news 2] [news]]");
}
