//! A client's subscriptions, and the commands that it may send while subscribed.

use super::*;
use crate::engine::state::pubsub::Topic;
use crate::node::commands::client_filter::class_of;
use crate::node::shared::mail::survey::ClientClass;
use crate::node::shared::session::subscriptions::SubscriptionChange;

#[test]
fn each_name_is_confirmed_with_the_count_of_its_kind() {
    let mut fixture = Fixture::new();
    fixture.check(&[
        ("UNSUBSCRIBE", "*3|$11|unsubscribe|$-1|:0|"),
        ("SUBSCRIBE a a", "*3|$9|subscribe|$1|a|:1|*3|$9|subscribe|$1|a|:1|"),
        ("PSUBSCRIBE p* a", "*3|$10|psubscribe|$2|p*|:2|*3|$10|psubscribe|$1|a|:3|"),
        ("SSUBSCRIBE a", "*3|$10|ssubscribe|$1|a|:1|"),
        ("UNSUBSCRIBE none", "*3|$11|unsubscribe|$4|none|:3|"),
        ("UNSUBSCRIBE", "*3|$11|unsubscribe|$1|a|:2|"),
        ("UNSUBSCRIBE", "*3|$11|unsubscribe|$-1|:2|"),
        ("PUNSUBSCRIBE", "*3|$12|punsubscribe|$1|a|:1|*3|$12|punsubscribe|$2|p*|:0|"),
        ("SUNSUBSCRIBE b a", "*3|$12|sunsubscribe|$1|b|:1|*3|$12|sunsubscribe|$1|a|:0|"),
    ]);
    assert!(fixture.session.subscriptions.is_empty());
    fixture.session.protocol = Protocol::Resp3;
    fixture.check(&[
        ("SUBSCRIBE a", ">3|$9|subscribe|$1|a|:1|"),
        ("PUNSUBSCRIBE", ">3|$12|punsubscribe|_|:1|"),
    ]);
}

#[test]
fn the_quota_includes_subscriptions_that_a_transaction_has_not_reported_yet() {
    let mut fixture = Fixture::new();
    let room = 3 * crate::node::shared::session::Subscriptions::bytes_of(b"a") / 2;
    let of_others = fixture.shared.ledger.pools().subscriptions() - room;
    fixture.shared.net.subscription_bytes.store(of_others, std::sync::atomic::Ordering::Relaxed);
    fixture.check(&[
        ("SUBSCRIBE a", "*3|$9|subscribe|$1|a|:1|"),
        ("SUBSCRIBE b", "-OOM too many subscriptions for this node's memory|"),
    ]);
}

#[test]
fn each_subscription_change_is_reported_once() {
    let mut fixture = Fixture::new();
    fixture.check(&[("SUBSCRIBE a a", "*3|$9|subscribe|$1|a|:1|*3|$9|subscribe|$1|a|:1|")]);
    fixture.check(&[("UNSUBSCRIBE b", "*3|$11|unsubscribe|$1|b|:1|")]);
    fixture.check(&[("SSUBSCRIBE s", "*3|$10|ssubscribe|$1|s|:1|")]);
    let changes = |fixture: &mut Fixture| {
        let changes = fixture.session.subscriptions.take_changes();
        let line = |it: &SubscriptionChange| (it.topic, it.name.clone(), it.subscribes);
        changes.iter().map(line).collect::<Vec<_>>()
    };
    let (a, s) = ((Topic::Channel, b"a".to_vec()), (Topic::Shard, b"s".to_vec()));
    let (begun, ended) =
        (|(topic, name)| (topic, name, true), |(topic, name)| (topic, name, false));
    assert_eq!(changes(&mut fixture), [begun(a.clone()), begun(s.clone())]);
    assert_eq!(changes(&mut fixture), []);
    let mut reply = Reply::default();
    let view = NodeView {
        shared: &fixture.shared,
        settings: &fixture.settings,
        users: &fixture.users,
        now_ms: fixture.now_ms,
        unix_ms: 0,
    };
    reset(&mut fixture.session, &view, &mut reply);
    assert!(fixture.session.subscriptions.is_empty());
    assert_eq!(changes(&mut fixture), [ended(a), ended(s)]);
}

#[test]
fn a_resp2_subscriber_may_send_only_a_few_commands() {
    let mut fixture = Fixture::new();
    fixture.check(&[("PING", "+PONG|"), ("SSUBSCRIBE a", "*3|$10|ssubscribe|$1|a|:1|")]);
    fixture.check(&[
        ("PING", "*2|$4|pong|$0||"),
        ("PING hello", "*2|$4|pong|$5|hello|"),
        ("PING a b", "-ERR wrong number of arguments for 'ping' command|"),
    ]);
    assert!(fixture.session.only_listens());
    let refusal = |line: &str| {
        let argv: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let refusal = subscriber_refusal(spec(lookup(argv[0]).unwrap()), &argv);
        refusal.map(|error| error.to_string())
    };
    for line in ["PING", "QUIT", "RESET", "SUBSCRIBE a", "PUNSUBSCRIBE", "SSUBSCRIBE a"] {
        assert_eq!(refusal(line), None, "{line}");
    }
    for (line, name) in [
        ("GET k", "get"),
        ("MULTI", "multi"),
        ("PUBLISH a b", "publish"),
        ("HELLO 3", "hello"),
        ("CONFIG GET x", "config|get"),
        ("PUBSUB NUMPAT", "pubsub|numpat"),
    ] {
        let expected = format!(
            "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
             RESET are allowed in this context"
        );
        assert_eq!(refusal(line), Some(expected), "{line}");
    }
    let unknown = "ERR unknown subcommand 'NOPE'. Try CONFIG HELP.";
    assert_eq!(refusal("CONFIG NOPE").as_deref(), Some(unknown));
    fixture.session.protocol = Protocol::Resp3;
    assert!(!fixture.session.only_listens());
    fixture.check(&[("PING", "+PONG|")]);
}

#[test]
fn pubsub_queries_the_apply_role_but_fails_immediately() {
    let mut fixture = super::cluster_mode::node("yes");
    fixture.check(&[
        ("PUBSUB", "-ERR wrong number of arguments for 'pubsub' command|"),
        ("PUBSUB NOPE", "-ERR unknown subcommand 'NOPE'. Try PUBSUB HELP.|"),
        (
            "PUBSUB CHANNELS a b",
            "-ERR unknown subcommand or wrong number of arguments for 'CHANNELS'. \
             Try PUBSUB HELP.|",
        ),
        ("PUBSUB NUMPAT x", "-ERR wrong number of arguments for 'pubsub|numpat' command|"),
    ]);
    for (line, question) in [
        ("PUBSUB NUMPAT", Question::Patterns),
        (
            "pubsub channels a*",
            Question::Channels { topic: Topic::Channel, pattern: Some(b"a*".to_vec()) },
        ),
        ("PUBSUB SHARDCHANNELS", Question::Channels { topic: Topic::Shard, pattern: None }),
        (
            "PUBSUB NUMSUB a b",
            Question::Counts {
                topic: Topic::Channel,
                channels: vec![b"a".to_vec(), b"b".to_vec()],
            },
        ),
        ("PUBSUB SHARDNUMSUB", Question::Counts { topic: Topic::Shard, channels: Vec::new() }),
    ] {
        let argv: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let (outcome, _) = fixture.outcome(&argv);
        assert_eq!(outcome, Outcome::Wait(Wait::Pubsub(question)), "{line}");
    }
}

#[test]
fn client_list_shows_subscriptions_and_tells_classes_apart() {
    let mut fixture = Fixture::new();
    let line = |fixture: &Fixture| {
        let mut out = Vec::new();
        describe(&fixture.session, &Buffers { input: 0, input_free: 0, output: 0 }, 4500, &mut out);
        String::from_utf8(out).unwrap()
    };
    assert_eq!(class_of(&fixture.session), ClientClass::Normal);
    fixture.check(&[("PSUBSCRIBE a", "*3|$10|psubscribe|$1|a|:1|")]);
    fixture.check(&[("SUBSCRIBE b", "*3|$9|subscribe|$1|b|:2|")]);
    let shown = line(&fixture);
    assert!(shown.contains("flags=P ") && shown.contains("sub=1 psub=1 ssub=0 "), "{shown}");
    assert_eq!(class_of(&fixture.session), ClientClass::Pubsub);
}

#[test]
fn a_pattern_that_takes_quadratic_time_is_refused() {
    let mut fixture = Fixture::new();
    let long = "a".repeat(2000);
    for command in ["PSUBSCRIBE a*", "PUBSUB CHANNELS"] {
        let reply = fixture.send(&format!("{command} *?{long}*"));
        assert!(reply.starts_with("-ERR pattern is too complex"), "{reply}");
    }
    assert!(fixture.session.subscriptions.is_empty());
    assert!(fixture.send(&format!("PSUBSCRIBE ?{long}*{long}*?{long}")).ends_with(":1|"));
}
