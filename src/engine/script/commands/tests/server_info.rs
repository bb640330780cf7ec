//! Tests of the server information that scripts see.

use super::eval;
use crate::engine::testing::{check, check_all, engine};

#[test]
fn scripts_see_only_what_is_the_same_on_all_nodes() {
    let mut engine = engine();
    check(&mut engine, "SET k v", "+OK\r\n");
    check_all(
        &mut engine,
        &[
            ("EVAL \"return #redis.call('INFO', 'server') > 0\" 0", ":1\r\n"),
            ("EVAL \"return redis.call('INFO', 'nosuch')\" 0", "$0\r\n\r\n"),
            ("EVAL \"return redis.call('PUBSUB', 'NUMPAT')\" 0", ":0\r\n"),
            ("EVAL \"return redis.call('PUBSUB', 'CHANNELS')\" 0", "*0\r\n"),
            ("EVAL \"return redis.call('PUBSUB', 'NUMSUB', 'c')\" 0", "*2\r\n$1\r\nc\r\n:0\r\n"),
            ("EVAL \"return redis.call('SLOWLOG', 'LEN')\" 0", ":0\r\n"),
            ("EVAL \"return redis.call('SLOWLOG', 'GET', 5)\" 0", "*0\r\n"),
            ("EVAL \"return redis.call('SLOWLOG', 'RESET')\" 0", "+OK\r\n"),
            ("EVAL \"return redis.call('MEMORY', 'DOCTOR'):find('No trouble')\" 0", ":1\r\n"),
            ("EVAL \"return redis.call('COMMAND', 'INFO', 'SET')[1][2]\" 0", ":-3\r\n"),
            ("EVAL \"return redis.call('COMMAND', 'INFO', 'nosuch')\" 0", "*1\r\n$-1\r\n"),
            ("EVAL \"return redis.call('COMMAND', 'DOCS', 'LPOP')[2][4]\" 0", "$4\r\nlist\r\n"),
            ("EVAL \"return #redis.call('COMMAND') - redis.call('COMMAND', 'COUNT')\" 0", ":0\r\n"),
            ("EVAL \"return redis.call('LASTSAVE')\" 0", ":1700000000\r\n"),
            ("EVAL \"return redis.call('COMMAND', 'COUNT') > 200\" 0", ":1\r\n"),
            ("EVAL \"return redis.call('COMMAND', 'GETKEYS', 'GET', 'a')\" 0", "*1\r\n$1\r\na\r\n"),
            (
                "EVAL \"return redis.pcall('COMMAND', 'GETKEYS', 'PING').err\" 0",
                "$36\r\nERR The command has no key arguments\r\n",
            ),
        ],
    );
    let reported = eval(&mut engine, "return redis.call('INFO')");
    for part in ["redis_version:8.8.0", "maxmemory_policy:noeviction", "role:master"] {
        assert!(reported.contains(part), "{part}: {reported}");
    }
    assert!(reported.ends_with("db0:keys=1,expires=0,avg_ttl=0\\r\\n\\r\\n"), "{reported}");
}

/// A node that joined from a snapshot has the same keys in a different table layout.
#[test]
fn keys_and_cursors_do_not_depend_on_the_past_of_a_node() {
    let pasts = [
        "for i = 1, 60 do redis.call('SET', i, 1) end",
        "for i = 4000, 1, -1 do redis.call('SET', i, 1) end
         for i = 61, 4000 do redis.call('DEL', i) end",
    ];
    let look = "local seen = {redis.call('KEYS', '*')}
        for count = 1, 61 do seen[count + 1] = redis.call('SCAN', 0, 'COUNT', count) end
        return seen";
    let [one, other] = pasts.map(|past| {
        let mut engine = super::engine();
        super::eval(&mut engine, past);
        super::eval(&mut engine, look)
    });
    assert!(one.starts_with(r"*62\r\n*60\r\n"), "{one}");
    assert_eq!(one, other);
}

#[test]
fn no_write_depends_on_the_uses_that_one_node_has_seen() {
    let mut engine = super::engine();
    let idle = "redis.call('SET', 'k', 1) local idle = redis.call('OBJECT', 'IDLETIME', 'k')";
    assert_eq!(super::eval(&mut engine, &format!("{idle} return idle")), r":0\r\n");
    let refused = super::eval(&mut engine, &format!("{idle} redis.call('DEL', 'k')"));
    assert!(refused.starts_with("-ERR Write commands not allowed after non det"), "{refused}");
}
