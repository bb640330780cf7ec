use super::*;
use crate::engine::testing::{check, check_all, engine};

fn set(name: &str, value: &str) -> Result<String, String> {
    let mut settings = Settings::default();
    settings.set_all([(name, value)].into_iter()).map_err(|error| error.to_string())?;
    Ok(settings.value_of(SettingKey::find(name).unwrap()).to_string())
}

#[test]
fn values_are_read_and_written_as_redis_does() {
    for (name, value, reported) in [
        ("maxmemory", "100mb", "104857600"),
        ("MAXMEMORY", "0", "0"),
        ("maxmemory-policy", "ALLKEYS-LRU", "allkeys-lru"),
        ("default-ttl", "5s", "5000"),
        ("notify-keyspace-events", "KEA", "AKE"),
        ("notify-keyspace-events", "KExem", "xeKEm"),
        ("notify-keyspace-events", "g$lshzxetdKE", "AKE"),
        ("notify-keyspace-events", "AKEn", "AnKE"),
        ("notify-keyspace-events", "gxnE", "gxnE"),
        ("notify-keyspace-events", "", ""),
        ("hash-max-listpack-value", "1kb", "1024"),
        ("Hash-Max-Ziplist-Value", "0", "0"),
        ("list-max-ziplist-size", "-5", "-5"),
        ("zset-max-ziplist-entries", "9223372036854775807", "9223372036854775807"),
    ] {
        assert_eq!(set(name, value).as_deref(), Ok(reported), "{name} {value}");
        assert_eq!(set(name, reported).as_deref(), Ok(reported), "{name} {reported}");
    }
}

#[test]
fn invalid_changes_get_the_errors_of_redis() {
    let failed = |name: &str, why: &str| {
        Err(format!("CONFIG SET failed (possibly related to argument '{name}') - {why}"))
    };
    let int = "argument couldn't be parsed into an integer";
    let policies = "argument(s) must be one of the following: volatile-lru, volatile-lfu, \
                    volatile-random, volatile-ttl, volatile-lrm, allkeys-lru, allkeys-lfu, \
                    allkeys-random, allkeys-lrm, noeviction, volatile-adaptive, allkeys-adaptive";
    let events = "Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.";
    for (name, value, why) in [
        ("maxmemory", "-1", "argument must be a memory value"),
        ("maxmemory", "1%", "argument must be a memory value"),
        ("maxmemory-policy", "foo", policies),
        ("maxmemory-samples", "0", "argument must be between 1 and 64 inclusive"),
        ("lfu-log-factor", "-1", "argument must be between 0 and 2147483647 inclusive"),
        ("lfu-decay-time", "x", int),
        ("notify-keyspace-events", "KEQ", events),
        ("hash-max-ziplist-value", "-1", "argument must be a memory value"),
        ("set-max-intset-entries", "1kb", int),
    ] {
        assert_eq!(set(name, value), failed(name, why), "{name} {value}");
    }
    let unknown = "Unknown option or number of arguments for CONFIG SET - 'timeout'";
    assert_eq!(set("timeout", "1"), Err(unknown.to_owned()), "the node's own");
}

#[test]
fn every_policy_has_its_name() {
    for name in Policy::NAMES {
        let mut settings = Settings::default();
        settings.set_all([("maxmemory-policy", *name)].into_iter()).unwrap();
        let policy = settings.policy();
        assert_eq!(policy.is_volatile(), name.starts_with("volatile"), "{name}");
        assert_eq!(policy.is_lfu(), name.ends_with("lfu"), "{name}");
        assert_eq!(policy.is_adaptive(), name.ends_with("adaptive"), "{name}");
        assert_eq!(policy.is_lrm(), name.ends_with("lrm"), "{name}");
        assert_eq!(Policy::NAMES[policy as usize], *name);
        assert!(Policy::NAMES_IN_ERROR.contains(name), "{name}");
    }
}

#[test]
fn a_second_found_replaces_substitutes() {
    let cases = [
        ("databases", "4", "16"),
        ("maxmemory-policy", "volatile-adaptive", "volatile-lru"),
        ("maxmemory-policy", "allkeys-lrm", "allkeys-lru"),
        ("maxmemory-policy", "volatile-lrm", "volatile-lru"),
        ("notify-keyspace-events", "ocKE", "KE"),
        ("notify-keyspace-events", "Aa", "A"),
        ("notify-keyspace-events", "hSTIV", "h"),
    ];
    for (name, text, substitute) in cases {
        let id = SettingKey::find(name).unwrap();
        let mut engine = engine();
        for text in [substitute, text] {
            check(&mut engine, &format!("RAFT.SETTING FOUND {name} {text}"), "+OK\r\n");
            assert_eq!(engine.settings().value_of(id), id.parse(text).unwrap());
        }
    }
}

#[test]
fn a_second_found_keeps_what_a_client_has_chosen() {
    let mut engine = engine();
    for (form, policy) in
        [("FOUND", "volatile-lru"), ("SET", "allkeys-lfu"), ("FOUND", "volatile-adaptive")]
    {
        check(&mut engine, &format!("RAFT.SETTING {form} maxmemory-policy {policy}"), "+OK\r\n");
    }
    assert_eq!(engine.settings().policy(), Policy::AllkeysLfu);
}

#[test]
fn all_changes_of_a_command_are_made_or_none() {
    let mut engine = engine();
    let before = engine.digest();
    check_all(
        &mut engine,
        &[
            (
                "RAFT.SETTING SET maxmemory 5mb maxmemory-samples x",
                "-ERR CONFIG SET failed (possibly related to argument 'maxmemory-samples') - \
                 argument couldn't be parsed into an integer\r\n",
            ),
            (
                "RAFT.SETTING SET maxmemory 5mb MAXMEMORY 6mb",
                "-ERR CONFIG SET failed (possibly related to argument 'MAXMEMORY') - duplicate \
                 parameter\r\n",
            ),
            ("RAFT.SETTING SET maxmemory", "-ERR syntax error\r\n"),
            ("RAFT.SETTING NOPE", "-ERR syntax error\r\n"),
        ],
    );
    assert_eq!(engine.digest(), before);
    assert!(engine.take_settings_change().is_none());
    check(&mut engine, "RAFT.SETTING SET maxmemory 5mb maxmemory-samples 7", "+OK\r\n");
    assert_ne!(engine.digest(), before, "settings are a part of the state");
    let settings = engine.take_settings_change().unwrap();
    let numbers =
        [SettingKey::Maxmemory, SettingKey::MaxmemorySamples].map(|id| settings.number(id));
    assert_eq!(numbers, [5 << 20, 7]);
}

#[test]
fn a_leader_brings_its_settings_to_a_new_cluster_only() {
    let mut engine = engine();
    check(&mut engine, "RAFT.SETTING FOUND maxmemory 5mb", "+OK\r\n");
    assert_eq!(engine.settings().number(SettingKey::Maxmemory), 5 << 20);
    check(&mut engine, "RAFT.SETTING FOUND maxmemory 6mb", "+OK\r\n");
    assert_eq!(engine.settings().number(SettingKey::Maxmemory), 5 << 20);
    check(&mut engine, "RAFT.SETTING SET maxmemory 6mb", "+OK\r\n");
    assert_eq!(engine.settings().number(SettingKey::Maxmemory), 6 << 20);
    let mut other = crate::engine::testing::engine();
    check(&mut other, "RAFT.SETTING SET maxmemory 1mb", "+OK\r\n");
    check(&mut other, "RAFT.SETTING FOUND maxmemory 6mb", "+OK\r\n");
    assert_eq!(other.settings().number(SettingKey::Maxmemory), 1 << 20, "a client was first");
}

#[test]
fn the_number_of_databases_is_set_once_and_hides_no_key() {
    let mut engine = engine();
    let beyond = "-ERR DB index is out of range\r\n";
    check_all(
        &mut engine,
        &[
            ("SET k v", "+OK\r\n"),
            ("COPY k k DB 3", ":1\r\n"),
            ("RAFT.SETTING FOUND databases 3", "+OK\r\n"),
            ("SWAPDB 14 15", "+OK\r\n"),
            ("RAFT.SETTING FOUND databases 4", "+OK\r\n"),
            ("RAFT.SETTING FOUND databases 40", "+OK\r\n"),
            ("RAFT.SETTING SET databases 4", "+OK\r\n"),
            (
                "RAFT.SETTING SET databases 40",
                "-ERR CONFIG SET failed (possibly related to argument 'databases') - can't set \
                 immutable config\r\n",
            ),
            ("MOVE k 4", beyond),
            ("COPY k k DB 4", beyond),
            ("SWAPDB 0 4", beyond),
            ("EVAL \"return redis.pcall('SELECT', 4)\" 0", beyond),
        ],
    );
}
