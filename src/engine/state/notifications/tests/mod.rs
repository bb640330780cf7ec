//! Tests of the events that commands raise, their order, and the parsing of event classes.

use super::*;
use crate::base::limits::PUBLISHED_BYTES_MAX;
use crate::engine::Engine;
use crate::engine::base::event::UnknownClass;
use crate::engine::base::reply::Protocol;
use crate::engine::state::pubsub::{Change, Subscriber, Topic};
use crate::engine::testing::{self, advance, engine, run_line, run_words_in};

/// Commands, each with the events that Redis 8.8 raises for it with `AKEnm`. A `#` resets the
/// state.
const EVENTS: &str = include_str!("events.txt");

/// The same with `AKEnocS`.
const DETAILS: &str = include_str!("details.txt");

fn everything() -> EventClasses {
    EventClasses::parse(b"AKEnm").unwrap()
}

fn subscribe(engine: &mut Engine, pattern: &str) {
    engine.subscribers.apply(Change {
        subscriber: Subscriber { stream: 0, connection: 1 },
        topic: Topic::Pattern,
        name: pattern.into(),
        subscribes: true,
    });
}

/// An engine with all events enabled.
fn notifying() -> Engine {
    let mut engine = engine();
    engine.keyspace.set_event_classes(everything());
    subscribe(&mut engine, "*");
    engine
}

/// The messages since the last call, each as `channel payload`.
fn messages(engine: &mut Engine) -> Vec<String> {
    let Some(published) = engine.subscribers.take_published(0) else { return Vec::new() };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let messages = published.messages();
    messages.map(|it| format!("{} {}", text(it.channel), text(it.payload))).collect()
}

/// The events since the last call as `event key`, prefixed with the database unless it is 0, and
/// followed by any fields in brackets. Panics unless each was published on both channels, keyspace
/// first.
#[track_caller]
fn events(engine: &mut Engine) -> String {
    let messages = messages(engine);
    let pairs = messages.chunk_by(|_, next| !next.starts_with("__keyspace@")).map(|pair| {
        let (channel, event) = pair[0].split_once(' ').unwrap();
        let (database, key) =
            channel.strip_prefix("__keyspace@").unwrap().split_once("__:").unwrap();
        assert_eq!(pair[1], format!("__keyevent@{database}__:{event} {key}"));
        let prefix = format!("__subkeyspace@{database}__:{key} {event}|");
        let fields = pair[2..].iter().map(|it| format!(" [{}]", it.strip_prefix(&prefix).unwrap()));
        let fields: String = fields.collect();
        match database {
            "0" => format!("{event} {key}{fields}"),
            _ => format!("{database}:{event} {key}{fields}"),
        }
    });
    pairs.collect::<Vec<_>>().join(", ")
}

#[test]
fn each_command_has_the_events_of_redis() {
    check_events(EVENTS, "AKEnm");
}

#[test]
fn overwritten_keys_and_changed_fields_have_the_events_of_redis() {
    check_events(DETAILS, "AKEnocS");
}

fn with_classes(classes: &str) -> Engine {
    let mut engine = notifying();
    engine.keyspace.set_event_classes(EventClasses::parse(classes.as_bytes()).unwrap());
    engine
}

fn check_events(table: &str, classes: &str) {
    let (mut engine, mut database, mut differences) = (with_classes(classes), 0, Vec::new());
    for row in table.lines().filter(|row| !row.is_empty()) {
        if row.starts_with('#') {
            (engine, database) = (with_classes(classes), 0);
            continue;
        }
        let (line, expected) = row.split_once(" =>").unwrap();
        if let Some(millis) = line.strip_prefix("@SLEEP ") {
            advance(&mut engine, millis.parse().unwrap());
            engine.expire_due(100);
        } else if let Some(number) = line.strip_prefix("SELECT ") {
            database = number.parse().unwrap();
        } else {
            let words = testing::words(line);
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            run_words_in(&mut engine, database, Protocol::Resp2, &words);
        }
        let reported = events(&mut engine);
        if reported != expected.trim() {
            differences.push(format!("{line}\n  got      {reported}\n  expected{expected}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn members_that_expire_have_events() {
    let cases = [
        ("SADDEX s PX 10 MEMBERS 3 a b c", "new s, sadd s, sexpire s"),
        ("SADDEX s PX 20 MEMBERS 1 b", "sexpire s"),
        ("SADDEX s MEMBERS 1 c", "spersist s"),
        ("SADDEX s MEMBERS 1 c", ""),
        ("SEXPIRE s 1 NX MEMBERS 1 a", ""),
        ("SEXPIRE s 1 MEMBERS 1 c", "sexpire s"),
        ("SMOVE s t c", "srem s, new t, sadd t, sexpire t"),
        ("SPERSIST t MEMBERS 1 c", "spersist t"),
        ("SPERSIST t MEMBERS 1 c", ""),
        ("SEXPIRE t 0 MEMBERS 1 c", "srem t, del t"),
    ];
    let mut engine = notifying();
    for (line, expected) in cases {
        run_line(&mut engine, Protocol::Resp2, line);
        assert_eq!(events(&mut engine), expected, "{line}");
    }
    advance(&mut engine, 10);
    engine.expire_due(10);
    assert_eq!(events(&mut engine), "sexpired s");
    advance(&mut engine, 10);
    run_line(&mut engine, Protocol::Resp2, "SADD s d");
    assert_eq!(events(&mut engine), "sexpired s, del s, new s, sadd s");
}

#[test]
fn fields_that_expire_have_events() {
    let cases = [
        ("HSET h a 1 b 2 c 3 d 4", "new h, hset h"),
        ("HEXPIRE h 100 FIELDS 2 a nothing", "hexpire h"),
        ("HEXPIRE h 100 NX FIELDS 1 a", ""),
        ("HPEXPIRE h 100000 FIELDS 1 nothing", ""),
        ("HEXPIRE gone 100 FIELDS 1 a", ""),
        ("HPEXPIREAT h 1 FIELDS 1 b", "hdel h"),
        ("HPERSIST h FIELDS 2 a c", "hpersist h"),
        ("HPERSIST h FIELDS 1 a", ""),
        ("HGETEX h FIELDS 1 a", ""),
        ("HGETEX h EX 100 FIELDS 1 a", "hexpire h"),
        ("HGETEX h PERSIST FIELDS 1 a", "hpersist h"),
        ("HGETEX h PERSIST FIELDS 1 a", ""),
        ("HGETEX h PXAT 1 FIELDS 1 a", "hdel h"),
        ("HGETDEL h FIELDS 1 nothing", ""),
        ("HGETDEL h FIELDS 1 c", "hdel h"),
        ("HGETDEL h FIELDS 1 d", "hdel h, del h"),
        ("HSETEX h EX 100 FIELDS 1 a 1", "new h, hset h, hexpire h"),
        ("HSETEX h KEEPTTL FIELDS 1 a 2", "hset h"),
        ("HSETEX h FNX FIELDS 1 a 3", ""),
        ("HEXPIREAT h 1 FIELDS 1 a", "hdel h, del h"),
        ("HTTL h FIELDS 1 a", "keymiss h"),
    ];
    let mut engine = notifying();
    for (line, expected) in cases {
        run_line(&mut engine, Protocol::Resp2, line);
        assert_eq!(events(&mut engine), expected, "{line}");
    }
}

#[test]
fn fields_raise_events_on_active_and_lazy_expiry() {
    let mut engine = notifying();
    for line in ["HSET h a 1 b 2", "HPEXPIRE h 10 FIELDS 1 a", "HPEXPIRE h 30 FIELDS 1 b"] {
        run_line(&mut engine, Protocol::Resp2, line);
    }
    events(&mut engine);
    advance(&mut engine, 20);
    engine.expire_due(100);
    assert_eq!(events(&mut engine), "hexpired h");
    advance(&mut engine, 20);
    run_line(&mut engine, Protocol::Resp2, "HSET h c 3");
    assert_eq!(events(&mut engine), "hexpired h, del h, new h, hset h");
}

#[test]
fn a_write_to_an_expired_key_raises_expired_first() {
    let mut engine = notifying();
    run_line(&mut engine, Protocol::Resp2, "SET k v PX 10");
    events(&mut engine);
    advance(&mut engine, 20);
    run_line(&mut engine, Protocol::Resp2, "GET k");
    assert_eq!(events(&mut engine), "keymiss k");
    run_line(&mut engine, Protocol::Resp2, "APPEND k v");
    assert_eq!(events(&mut engine), "expired k, new k, append k");
}

#[test]
fn a_past_deadline_deletes_a_string_or_expires_it_at_once() {
    let mut engine = notifying();
    for (line, expected) in [
        ("SET k v PXAT 1", ""),
        ("SET k v", "new k, set k"),
        ("SET k v EXAT 1 GET", "del k"),
        ("SET k v EXAT 1 XX", ""),
        ("MSETEX 1 k v PXAT 1", "new k, expire k, set k, expired k"),
    ] {
        run_line(&mut engine, Protocol::Resp2, line);
        assert_eq!(events(&mut engine), expected, "{line}");
    }
}

#[test]
fn only_enabled_classes_are_published_on_enabled_channels() {
    let cases = [
        ("", ""),
        ("A", ""),
        ("K$", "__keyspace@0__:k set"),
        ("E$", "__keyevent@0__:set k"),
        ("Eg", "__keyevent@0__:expire k"),
        ("En", "__keyevent@0__:new k"),
        ("Em", "__keyevent@0__:keymiss gone"),
        ("KEd", ""),
    ];
    for (classes, expected) in cases {
        let mut engine = with_classes(classes);
        run_line(&mut engine, Protocol::Resp2, "SET k v EX 100");
        run_line(&mut engine, Protocol::Resp2, "GET gone");
        assert_eq!(messages(&mut engine).join(", "), expected, "{classes}");
    }
}

#[test]
fn each_subkey_channel_has_its_own_flag_and_format() {
    let cases = [
        ("hS", "__subkeyspace@0__:k|1 hset|1:a,3:b,c"),
        ("hT", "__subkeyevent@0__:hset 3:k|1|1:a,3:b,c"),
        ("hI", "__subkeyspaceitem@0__:k|1\na hset; __subkeyspaceitem@0__:k|1\nb,c hset"),
        ("hV", "__subkeyspaceevent@0__:hset|k|1 1:a,3:b,c"),
        ("gsSTIV", ""),
    ];
    for (classes, expected) in cases {
        let mut engine = with_classes(classes);
        for line in ["HSET k|1 a 1 b,c 2", "DEL k|1", "SADDEX s EX 9 MEMBERS 1 a"] {
            run_line(&mut engine, Protocol::Resp2, line);
        }
        assert_eq!(messages(&mut engine).join("; "), expected, "{classes}");
    }
    let mut engine = with_classes("hIV");
    run_line(&mut engine, Protocol::Resp2, r#"HSET "k\n" a 1"#);
    assert_eq!(messages(&mut engine), ["__subkeyspaceevent@0__:hset|k\n 1:a"]);
}

#[test]
fn a_write_names_the_expired_fields_that_it_removes() {
    let mut engine = with_classes("KEhS");
    for line in ["HSETEX h PX 10 FIELDS 2 b 1 a 1", "HSETEX h PX 30 FIELDS 1 c 1"] {
        run_line(&mut engine, Protocol::Resp2, line);
    }
    events(&mut engine);
    for expected in ["hexpired h [1:a,1:b], hset h [1:c]", "hexpired h [1:c], hset h [1:c]"] {
        advance(&mut engine, 20);
        run_line(&mut engine, Protocol::Resp2, "HSETEX h KEEPTTL FIELDS 1 c 2");
        assert_eq!(events(&mut engine), expected);
    }
}

#[test]
fn an_event_with_too_many_fields_disconnects_the_subscribers() {
    let mut engine = with_classes("hI");
    let key = vec![b'k'; PUBLISHED_BYTES_MAX / 64];
    let mut args: Vec<&[u8]> = vec![b"HSET", &key];
    args.resize(2 + 2 * 64, b"f");
    assert_eq!(run_words_in(&mut engine, 0, Protocol::Resp2, &args), b":1\r\n");
    assert!(engine.subscribers.take_published(0).unwrap().is_lost);
}

#[test]
fn a_change_of_type_is_reported_without_the_class_for_overwrites() {
    let mut engine = with_classes("Ec");
    for line in ["RPUSH k a", "SET k v", "SET k w"] {
        run_line(&mut engine, Protocol::Resp2, line);
    }
    assert_eq!(messages(&mut engine), ["__keyevent@0__:type_changed k"]);
}

#[test]
fn events_and_messages_come_in_the_order_of_the_commands() {
    let mut engine = notifying();
    engine.keyspace.set_event_classes(EventClasses::parse(b"EA").unwrap());
    for line in ["SET k v", "PUBLISH c m", "DEL k", "PUBLISH c n"] {
        run_line(&mut engine, Protocol::Resp2, line);
    }
    let expected = ["__keyevent@0__:set k", "c m", "__keyevent@0__:del k", "c n"];
    assert_eq!(messages(&mut engine), expected);
}

#[test]
fn events_that_nobody_subscribes_to_are_not_kept() {
    let mut engine = engine();
    engine.keyspace.set_event_classes(everything());
    run_line(&mut engine, Protocol::Resp2, "SET k v");
    assert!(!engine.keyspace.has_news() && !engine.subscribers.has_published());
}

#[test]
fn the_text_of_classes_is_redis_s() {
    let cases = [
        ("KEA", "AKE"),
        ("KEgxn", "gxnKE"),
        ("", ""),
        ("A", "A"),
        ("Kg", "gK"),
        ("Elshztdmnxe", "lshzxetdnEm"),
        ("KEAm", "AKEm"),
        ("KEAmn", "AnKEm"),
        ("KEg$lshzxetd", "AKE"),
        ("KE$g", "g$KE"),
        ("mn", "nm"),
        ("gg", "g"),
        ("VITScoadmnEK", "danocKEmSTIV"),
        ("KEAoc", "AocKE"),
    ];
    for (given, shown) in cases {
        let classes = EventClasses::parse(given.as_bytes()).unwrap();
        assert_eq!(classes.text(), shown, "{given}");
        assert_eq!(EventClasses::parse(shown.as_bytes()), Ok(classes), "{given}");
    }
    for wrong in ["q", "K E", "KEr", "k"] {
        assert_eq!(EventClasses::parse(wrong.as_bytes()), Err(UnknownClass), "{wrong}");
    }
}
