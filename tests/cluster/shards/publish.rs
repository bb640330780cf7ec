//! PUBLISH reaches the subscribers of all shards.

use support::client::{Client, Value};
use support::shards::Shards;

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
    let [mut near, mut far] = [0, 1].map(|shard| subscribe(shards.shards[shard].client(0)));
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

    shards.shards[0].nodes[0].wait_for("shard_publish_dropped", "501");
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
