use crate::engine::Engine;
use crate::engine::base::reply::Protocol;
use crate::engine::state::pubsub::Topic;
use crate::engine::state::pubsub::directory::{Directory, Owner, Row};
use crate::engine::testing::{check, engine, run_line};
use crate::level::Level;
use crate::numbers::MemberId;

/// Runs RAFT.SUBSCRIBERS as this member.
fn report(engine: &mut Engine, member: u64, lines: &[&str]) {
    engine.begin_batch(MemberId(member));
    lines.iter().for_each(|line| check(engine, &format!("RAFT.SUBSCRIBERS {line}"), "+OK\r\n"));
}

fn published(engine: &mut Engine, command: &str) -> String {
    let line = format!("EVAL \"return redis.call('{command}', 'news', 'x')\" 0");
    String::from_utf8(run_line(engine, Protocol::Resp2, &line)).unwrap()
}

#[test]
fn scripts_count_the_subscribers_of_all_members() {
    let mut engine = engine();
    report(&mut engine, 1, &["ADD 0 0 news", "ADD 0 0 news", "ADD 1 0 news", "ADD 0 1 x*"]);
    report(&mut engine, 2, &["ADD 0 0 news", "ADD 0 1 n*", "ADD 0 2 news", "ADD 0 0 other"]);
    assert_eq!(published(&mut engine, "PUBLISH"), ":5\r\n");
    assert_eq!(published(&mut engine, "SPUBLISH"), ":1\r\n");
    let script = "EVAL \"return redis.call('PUBSUB', 'CHANNELS', 'n*')\" 0";
    check(&mut engine, script, "*1\r\n$4\r\nnews\r\n");
    check(&mut engine, "RAFT.PUBSUB NUMSUB news", "*2\r\n$4\r\nnews\r\n:4\r\n");
    check(&mut engine, "RAFT.PUBSUB NUMPAT", ":2\r\n");
    check(&mut engine, "PUBLISH news x", ":0\r\n");
    engine.subscribers.counts_cluster = true;
    check(&mut engine, "PUBLISH news x", ":5\r\n");
}

#[test]
fn only_the_lowest_level_charges_for_patterns_with_other_prefixes() {
    let mut directory = Directory::default();
    let owner = Owner { member: MemberId(1), net: 0 };
    for name in (0..1000).map(|room| format!("room:{room}:*")) {
        directory
            .add(Row { topic: Topic::Pattern, name: name.as_bytes(), owner, count: 1 }, usize::MAX);
    }
    let [lowest, highest] = [Level::LOWEST, Level::HIGHEST].map(|level| {
        let mut budget = u64::MAX;
        assert_eq!(directory.receivers((Topic::Channel, b"room:471:x"), level, &mut budget), 1);
        u64::MAX - budget
    });
    assert!(lowest > 8000 && highest < 500, "{lowest}, {highest}");
}

#[test]
fn every_way_of_leaving_removes_only_the_right_rows() {
    let mut engine = engine();
    for member in 1..=3 {
        report(&mut engine, member, &["ADD 0 0 news", "ADD 1 0 news"]);
    }
    report(&mut engine, 1, &["REMOVE 0 0 news", "REMOVE 0 0 news", "REMOVE 1 1 news"]);
    assert_eq!(published(&mut engine, "PUBLISH"), ":5\r\n");
    report(&mut engine, 2, &["RESET 1"]);
    assert_eq!(published(&mut engine, "PUBLISH"), ":4\r\n");
    engine.inbox.member = MemberId(3);
    report(&mut engine, 1, &["DROP 2"]);
    assert!(!engine.inbox.has_news());
    report(&mut engine, 1, &["DROP 3"]);
    assert!(engine.inbox.was_dropped);
    assert_eq!(published(&mut engine, "PUBLISH"), ":1\r\n");
    engine.keep_members(|member| member != MemberId(1));
    assert!(!engine.directory.has_member(MemberId(1)));
    assert_eq!((engine.directory.digest(), engine.directory.rows().count()), (0, 0));
}

#[test]
fn a_full_directory_still_counts_the_names_that_it_has() {
    let mut directory = Directory::default();
    let owner = Owner { member: MemberId(1), net: 0 };
    let row = |name| Row { topic: Topic::Channel, name, owner, count: 1 };
    assert!(directory.add(row(b"a"), 200) && !directory.add(row(b"b"), 200));
    assert!(directory.add(row(b"a"), 200));
    assert_eq!(directory.rows().collect::<Vec<_>>(), [Row { count: 2, ..row(b"a") }]);
    directory.remove(Row { count: 2, ..row(b"a") });
    assert!(directory.add(row(b"b"), 200));
}

#[test]
fn a_script_pays_for_the_patterns_that_it_matches() {
    let mut engine = engine();
    let lines: Vec<String> = (0..1000).map(|number| format!("ADD 0 1 *{number}")).collect();
    report(&mut engine, 1, &lines.iter().map(String::as_str).collect::<Vec<_>>());
    check(&mut engine, "RAFT.SETTING SET script-max-instructions 1000000", "+OK\r\n");
    let script = "EVAL \"for i = 1, 5000 do redis.call('PUBLISH', 'news', 'x') end\" 0";
    let reply = run_line(&mut engine, Protocol::Resp2, script);
    assert!(reply.starts_with(b"-"), "{}", reply.escape_ascii());
    report(&mut engine, 1, &["RESET 0"]);
    check(&mut engine, script, "$-1\r\n");
}

#[test]
fn only_the_addressed_node_keeps_a_message() {
    let mut engine = engine();
    let before = engine.digest();
    engine.begin_batch(MemberId(1));
    check(&mut engine, "RAFT.SEND early 0 2", "+OK\r\n");
    engine.inbox.member = MemberId(2);
    check(&mut engine, "RAFT.SEND other 3", "+OK\r\n");
    check(&mut engine, "RAFT.SEND mine 3 2", "+OK\r\n");
    assert_eq!(engine.inbox.messages, [(MemberId(1), b"mine".to_vec())]);
    assert_eq!(engine.digest(), before);
    check(&mut engine, "RAFT.SUBSCRIBERS ADD 0 3 news", "-ERR syntax error\r\n");
}

#[test]
fn permission_to_publish_does_not_include_these_commands() {
    let mut engine = engine();
    check(&mut engine, "ACL SETUSER app on allchannels +@pubsub +@read +@write", "+OK\r\n");
    for line in ["RAFT.SEND x 1", "RAFT.SUBSCRIBERS DROP 1", "RAFT.PUBSUB NUMPAT"] {
        let reply = run_line(&mut engine, Protocol::Resp2, &format!("ACL DRYRUN app {line}"));
        assert!(String::from_utf8(reply).unwrap().contains("has no permissions to run"), "{line}");
    }
}
