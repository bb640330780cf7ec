//! Which clients see a Redis Cluster. The tests send what the real libraries send.

use super::*;
use crate::config::DIRECTIVES;

/// A node with this value of `cluster-enabled`; empty if it is not given.
pub(super) fn node(enabled: &str) -> Fixture {
    let mut settings = Settings::default();
    let index = DIRECTIVES.iter().position(|it| it.name == "cluster-enabled").unwrap();
    if !enabled.is_empty() {
        settings.preset(index, enabled).unwrap();
    }
    Fixture { settings: SharedSettings::new(settings, None), ..Fixture::new() }
}

/// The error for a Redis Cluster command; empty if it is accepted.
pub(super) fn refusal(fixture: &Fixture, line: &str) -> String {
    let argv: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let Handler::Node(command) = spec(lookup(argv[0]).unwrap()).handler else { panic!("{line}") };
    let view = NodeView {
        shared: &fixture.shared,
        settings: &fixture.settings,
        users: &fixture.users,
        now_ms: fixture.now_ms,
        unix_ms: 1_700_000_000_123,
    };
    let refusal = cluster_refusal(command, &argv, &fixture.session, &view);
    refusal.map_or(String::new(), |refusal| refusal.to_string())
}

const DISABLED: &str = "ERR This instance has cluster support disabled";

const CLUSTER_CLIENTS: [(&str, &[&str], &str); 8] = [
    ("redis-py", &["CLIENT SETINFO LIB-NAME redis-py", "CLIENT SETINFO LIB-VER 8"], "SLOTS"),
    ("ioredis", &["CLIENT SETNAME ioredis-cluster(refresher)"], "SLOTS"),
    ("ioredis, ready", &["CLIENT SETINFO LIB-NAME ioredis"], "INFO"),
    ("node-redis", &["HELLO 3", "CLIENT SETINFO LIB-NAME node-redis"], "SLOTS"),
    (
        "redis-rs with a cache",
        &["HELLO 3", "CLIENT TRACKING ON OPTIN", "CLIENT SETINFO LIB-NAME redis-rs"],
        "SLOTS",
    ),
    ("Lettuce", &["HELLO 3", "CLIENT SETINFO lib-name Lettuce"], "NODES"),
    ("valkey-py", &["CLIENT SETINFO LIB-NAME valkey-py"], "SLOTS"),
    ("redis-cli", &["CONFIG GET data*"], "NODES"),
];

const SINGLE_CLIENTS: [(&str, &[&str], &str); 8] = [
    (
        "StackExchange.Redis 1 and 2",
        &["CLIENT SETNAME machine", "CONFIG GET slave-read-only", "CONFIG GET databases"],
        "NODES",
    ),
    ("StackExchange.Redis 3", &["HELLO 3", "CLIENT SETINFO lib-name SE.Redis-Web"], "NODES"),
    ("rueidis", &["HELLO 3", "CLIENT SETINFO LIB-NAME rueidis"], "SLOTS"),
    ("rueidis before it had a name", &["HELLO 3", "CLIENT TRACKING ON OPTIN"], "SLOTS"),
    ("valkey-go", &["HELLO 3", "CLIENT SETINFO LIB-NAME valkey"], "SHARDS"),
    ("RedisInsight", &["CLIENT SETNAME redisinsight-common-658a47c1"], "INFO"),
    (
        "RedisInsight through ioredis",
        &["CLIENT SETNAME ioredis-cluster(refresher):redisinsight-common-658a47c1"],
        "SLOTS",
    ),
    ("RedisInsight through node-redis", &["HELLO 3 SETNAME redisinsight-browser-1"], "SLOTS"),
];

#[test]
fn cluster_clients_see_a_cluster_and_others_a_standalone_server() {
    let clients = CLUSTER_CLIENTS.map(|it| (it, "")).into_iter();
    for ((client, lines, asks), expected) in clients.chain(SINGLE_CLIENTS.map(|it| (it, DISABLED)))
    {
        let question = format!("CLUSTER {asks}");
        for (enabled, expected) in [("", expected), ("yes", ""), ("no", DISABLED)] {
            let mut fixture = node(enabled);
            for line in lines {
                assert!(!fixture.send(line).starts_with('-'), "{client}: {line}");
            }
            assert_eq!(
                refusal(&fixture, &question),
                expected,
                "{client}, cluster-enabled '{enabled}'"
            );
        }
    }
}

#[test]
fn a_denied_config_get_databases_also_counts() {
    let mut fixture = node("");
    note_config(&[b"config", b"get", b"timeout"], &mut fixture.session);
    assert_eq!(refusal(&fixture, "CLUSTER NODES"), "");
    note_config(&[b"config", b"get", b"Databases"], &mut fixture.session);
    assert_eq!(refusal(&fixture, "CLUSTER NODES"), DISABLED);
}

#[test]
fn cluster_commands_are_rejected_as_in_redis() {
    let fixture = node("no");
    for line in ["CLUSTER HELP", "CLUSTER COUNTKEYSINSLOT 1", "READONLY", "READWRITE", "ASKING"] {
        assert_eq!(refusal(&fixture, line), DISABLED, "{line}");
        assert_eq!(refusal(&node(""), line), "", "{line}");
    }
    for line in ["CLUSTER NOSUCH", "CLUSTER KEYSLOT"] {
        assert_eq!(refusal(&fixture, line), "", "{line} has an error of its own");
    }
}

#[test]
fn hello_info_and_role_agree_with_cluster() {
    for (enabled, mode, number) in
        [("", "standalone", 0), ("no", "standalone", 0), ("yes", "cluster", 1)]
    {
        let mut fixture = node(enabled);
        let (leads, follows) = (number == 0, if number == 0 { "master" } else { "slave" });
        let role = if leads { "$6|master" } else { "$7|replica" };
        let hello = fixture.send("HELLO");
        assert!(hello.contains(&format!("|{mode}|$4|role|{role}|")), "{hello}");
        let info = fixture.report("INFO", &follower(), &EngineReport::default());
        for field in [
            format!("|redis_mode:{mode}|"),
            format!("|cluster_enabled:{number}|"),
            format!("|role:{follows}|"),
        ] {
            assert!(info.contains(&field), "{field} {info}");
        }
        assert_eq!(info.contains("|master_host:10.0.0."), !leads, "{info}");
        let reported = fixture.report("ROLE", &follower(), &EngineReport::default());
        assert!(reported.contains(&format!("|{follows}|")), "{reported}");
        let reported = fixture.report("ROLE", &leader(), &EngineReport::default());
        assert!(reported.starts_with("*3|$6|master|"), "{reported}");
        fixture.shared.raft.leads.store(true, std::sync::atomic::Ordering::Relaxed);
        assert!(fixture.send("HELLO").contains("|role|$6|master|"));
    }
}
