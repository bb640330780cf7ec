//! What a dashboard sees at a plain client's address.

use super::{check, client, next, run, start};

#[test]
fn info_adds_up_the_shards_except_for_direct_connections() {
    let shards = start(2, 1, "--maxmemory 10mb");
    let (it, direct) = (&mut client(&shards, 0), &mut shards.direct(shards.ports(0)[0]));
    check(it, "SETRANGE a 999999 x; SET b 1; STRLEN a; STRLEN b", "1000000 OK 1000000 1");
    assert!(it.number::<u64>("used_memory") > 1_000_000);
    assert!(direct.number::<u64>("used_memory") < 1_000_000);
    for command in
        ["INFO all", "MULTI; INFO everything; EXEC", "MULTI; PING; INFO all; DEL x; EXEC"]
    {
        let text = run(it, command);
        for line in
            ["maxmemory_human:20.00M\r", "keyspace_hits:2\r", "db0:keys=2,", "strlen:calls=2,"]
        {
            assert_eq!(text.matches(line).count(), 1, "{command}: {line} in {text}");
        }
    }
    assert_eq!(direct.number::<u64>("keyspace_hits"), 1);
    check(it, "CONFIG RESETSTAT", "OK");
    assert_eq!(it.number::<u64>("keyspace_hits"), 0);
}

#[test]
fn logs_and_monitors_show_what_has_run_on_another_shard() {
    let shards = start(2, 1, "--slowlog-log-slower-than 0");
    let [mut it, mut app, mut monitor] = [0; 3].map(|_| client(&shards, 0));
    check(&mut it, "ACL SETUSER app on nopass ~a +@all", "OK");
    check(&mut app, "AUTH app x; SET a 1", "OK OK");
    check(&mut monitor, "MONITOR", "OK");
    check(&mut app, "EVAL return(redis.call('incr','a')) 1 a", "2");
    assert!(next(&mut monitor).contains("\"EVAL\""));
    assert!(next(&mut monitor).ends_with("[0 lua] \"incr\" \"a\""));
    for key in ["a", "b"] {
        let script = format!("EVAL return(redis.call('incr','{key}')) 1 {key}");
        run(&mut it, &format!("MULTI; {script}; DEL {key}; EXEC"));
        run(&mut it, &format!("WATCH {key}; SET {key} 2; MULTI; DECR {key}; EXEC"));
        for name in "MULTI EVAL incr DEL EXEC WATCH SET MULTI EXEC".split(' ') {
            let line = next(&mut monitor);
            assert_eq!(line.split('"').nth(1), Some(name), "{key}: {line}");
        }
    }
    app.call("EVAL return(redis.call('get','{a}secret')) 1 a");
    for (show, reset, entry) in [
        ("SLOWLOG GET -1", "SLOWLOG RESET", "[SET a 1]"),
        ("ACL LOG", "ACL LOG RESET", "{a}secret"),
    ] {
        assert_eq!(run(&mut it, show).matches(entry).count(), 1, "{show}");
        check(&mut it, reset, "OK");
        assert!(!run(&mut it, show).contains(entry), "{reset}");
    }
    assert_eq!(it.call("SLOWLOG GET 1").elements().len(), 1);
    check(&mut it, "SLOWLOG GET x", "-ERR");
}
