//! Replays of MONITOR's output.

use std::fs;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use support::client::Client;

use crate::program::{Folder, start};
use crate::redis::Redis;
use crate::server::serve_commands;

/// Expands entries of the form `SECONDS DATABASE CLIENT COMMAND`, separated by semicolons.
fn recording(entries: &str) -> String {
    let line = |entry: &str| {
        let parts: Vec<_> = entry.split_whitespace().collect();
        let time = 1.7e9 + parts[0].parse::<f64>().unwrap();
        format!("{time:.6} [{} {}] \"{}\"\n", parts[1], parts[2], parts[3..].join("\" \""))
    };
    entries.split_terminator(';').map(line).collect()
}

fn replay(folder: &Folder, file: impl AsRef<[u8]>, options: &str) -> Value {
    fs::write(folder.0.join("m.txt"), file).unwrap();
    folder.run(&format!("--replay m.txt --json a.json {options}"), 0);
    folder.tests("a.json").remove(0)
}

#[test]
fn a_recording_from_redis_rebuilds_its_data() {
    let (folder, redis) = (Folder::new("replay-redis"), Redis::start("--enable-debug-command yes"));
    let [mut monitor, mut client] = [0; 2].map(|_| Client::connect(redis.address.port()));
    let mut text = monitor.call("MONITOR").text() + "\n";
    client.call_argv(&[b"SET", b"] \"\\", &Vec::from_iter(0..=255).repeat(200)]);
    client.call_argv(&[b"SET", b"", b""]);
    let commands = "SELECT 2;EVAL return(redis.call('INCR','n')) 0;MULTI;RPUSH l a b;SELECT 3;\
                    BLPOP l 0;INCR n;EXEC;INCR n;MULTI;INCR n;DISCARD;ECHO the-end";
    commands.split(';').for_each(|command| drop(client.call(command)));
    while !text.ends_with("\"the-end\"\n") {
        text += &(monitor.receive().unwrap().text() + "\n");
    }
    drop(monitor);
    let digest = client.call("DEBUG DIGEST");
    let windows =
        format!("\u{feff}{text}Error: Server closed the connection").replace('\n', "\r\n");
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (file, options) in [(text.into_bytes(), "-P 1 -3"), (utf16, "--speed max --io epoll")] {
        client.call("FLUSHALL");
        let test = replay(&folder, file, &format!("-h {} {options}", redis.address));
        assert_eq!(test["errors"], json!({}));
        assert_eq!(test["replay"]["skipped"], json!({"SELECT": 2, "issued by scripts": 1}));
        assert_eq!(client.call("DEBUG DIGEST"), digest);
    }
}

#[test]
fn clients_keep_their_order_and_database_on_fewer_connections() {
    let (folder, redis, server) = start("replay-order");
    let entries = (0..300).map(|n| format!("0 {0} [::1]:{0} APPEND k {n},;", n / 5 % 10));
    let test = replay(&folder, recording(&String::from_iter(entries)), &server);
    assert_eq!(test["load"]["clients"], 4);
    let client = &mut Client::connect(redis.address.port());
    for database in 0..10 {
        client.call(&format!("SELECT {database}"));
        let numbers = (0..300).filter(|n| n / 5 % 10 == database).map(|n| format!("{n},"));
        assert_eq!(client.call("GET k").text(), String::from_iter(numbers));
    }
    let all = |command| String::from_iter((0..6).map(|it| format!("0 0 c{it} {command};")));
    assert_eq!(replay(&folder, recording(&(all("MULTI") + &all("EXEC"))), &server)["ok"], 12);
}

#[test]
fn errors_are_reported_by_command_and_administration_is_skipped() {
    let (folder, redis, server) = start("replay-errors");
    let file = recording(
        "0 0 a set k v; 0 0 a INCR k; 0 0 a FT.SEARCH i q; 0 99 a SET k wrong; 0 0 a flushall; \
         0 0 a SHUTDOWN; 0 0 a script flush; 0 0 a CLIENT REPLY OFF; 0 0 a SUBSCRIBE x; \
         0 0 a AUTH (redacted); 0 0 a SLOWLOG RESET; 0 0 a script load return",
    );
    let test = replay(&folder, file, &server);
    let row = |it: &Value| json!([it["name"], it["ok"], it["errors"]]);
    assert_eq!(
        Value::from_iter(test["operations"].as_array().unwrap().iter().map(row)),
        json!([["SET", 1, 1], ["FT.SEARCH", 0, 1], ["INCR", 0, 1], ["SCRIPT LOAD", 1, 0]])
    );
    assert_eq!(Client::connect(redis.address.port()).call("GET k").text(), "v");
    let said = folder.run(&format!("{server} --replay m.txt"), 0);
    for part in ["first error of SET: ERR DB index", "skipped: 1 AUTH, 1 CLIENT, 1 FLUSHALL"] {
        assert!(said.contains(part), "{said}");
    }
}

#[test]
fn what_the_recording_lacks_causes_no_errors() {
    let (folder, redis, server) = start("replay-lacking");
    let client = &mut Client::connect(redis.address.port());
    let source = |key| format!("return(redis.call('INCR','{key}'))");
    let mut load = |key| client.call(&format!("SCRIPT LOAD {}", source(key))).text();
    let [unknown, recorded] = ["unknown", "recorded"].map(&mut load);
    client.call("SCRIPT FLUSH");
    let loaded = client.call(&format!("SCRIPT LOAD {}", source("loaded"))).text();
    let file = recording(&format!(
        "0 0 lua INCR orphan; 0 0 a INCR visits; 0 0 a EXEC; \
         0 0 a MULTI; 0 0 a EVALSHA {unknown} 0; 0 0 lua INCR unknown; 0 0 a EXEC; \
         0 0 b EVALSHA {unknown} 0; 0 0 lua INCR unknown; 0 0 lua PEXPIREAT unknown 1700000600000; \
         0 0 b EVALSHA {loaded} 0; 0 0 lua INCR loaded; \
         0 0 a SCRIPT LOAD {}; 0 0 c EVALSHA {recorded} 0; 0 0 lua INCR recorded; \
         3000 0 a SET session v EXAT 1700003600; 3000 0 a SET expired v PXAT 1700000001000",
        source("recorded")
    ));
    let test = replay(&folder, file, &format!("{server} --speed max"));
    assert_eq!(test["errors"], json!({}));
    assert_eq!(
        test["replay"]["skipped"],
        json!({"EXEC without MULTI": 1, "calls of unknown scripts": 2, "issued by scripts": 3})
    );
    assert_eq!(test["replay"]["shifted_deadlines"], 2);
    for (key, value) in [("visits", "1"), ("unknown", "2"), ("loaded", "1"), ("recorded", "1")] {
        assert_eq!(client.call(&format!("GET {key}")).text(), value, "{key}");
    }
    for key in ["session", "unknown"] {
        let ttl: i64 = client.call(&format!("TTL {key}")).text().parse().unwrap();
        assert!((300..=601).contains(&ttl), "{key}: {ttl}");
    }
    assert_eq!(client.call("EXISTS orphan expired").text(), "0");
}

#[test]
fn an_unknown_script_gets_its_own_commands_and_none_of_them_blocks() {
    let (folder, redis, server) = start("replay-substitutes");
    let unknown = "a".repeat(40);
    let file = recording(&format!(
        "0 0 a EVALSHA {unknown} 0; 0 0 a GET n; 0 0 lua INCR n; 0 0 lua BLPOP jobs 0; \
         0 0 b EVAL return(redis.call('INCR','n')) 0; 0 0 b GET n; 0 0 lua INCR n; \
         0 0 b RPUSH jobs job"
    ));
    let test = replay(&folder, file, &server);
    assert_eq!(json!([test["errors"], test["replay"]["cancelled"]]), json!([{}, 0]));
    let client = &mut Client::connect(redis.address.port());
    assert_eq!([client.call("GET n").text(), client.call("LLEN jobs").text()], ["2", "1"]);
}

#[test]
fn requests_for_what_is_older_than_the_recording_are_set_apart() {
    let (folder, _redis, server) = start("replay-older");
    let file = recording(
        "0 0 a XREADGROUP GROUP g c STREAMS s >; 0 0 a XGROUP CREATECONSUMER s g c; \
         0 0 a FCALL f 0; 0 0 a RENAME old new; 0 0 a RPUSH l x; 0 0 a LSET l 5 y; 0 0 a INCR l",
    );
    let test = replay(&folder, file, &server);
    assert_eq!(json!([test["ok"], test["errors"]]), json!([1, {"WRONGTYPE": 1}]));
    assert_eq!(test["replay"]["skipped"].as_object().unwrap().len(), 5, "{test}");
    let said = folder.run(&format!("{server} --replay m.txt"), 0);
    for part in ["1 FCALL for missing keys, groups or functions", "import the data first"] {
        assert!(said.contains(part), "{said}");
    }
}

#[test]
fn a_server_that_refuses_scripts_has_its_error_reported() {
    let (folder, redis, server) = start("replay-no-scripts");
    Client::connect(redis.address.port()).call("ACL SETUSER default -@scripting");
    let file = format!("0 0 a EVALSHA {} 0; 0 0 lua INCR n; 0 0 a PING", "a".repeat(40));
    let test = replay(&folder, recording(&file), &server);
    assert_eq!(json!([test["ok"], test["errors"]]), json!([1, {"NOPERM": 1}]));
}

#[test]
fn only_a_redirect_gets_the_hint_about_plain_clients() {
    let answer = |command: &[String]| match &command[0][..] {
        "GET" => Some("-MOVED 7 127.0.0.1:1\r\n".to_owned()),
        "INCR" => Some("-ERR no\r\n".to_owned()),
        _ => Some("+OK\r\n".to_owned()),
    };
    let address = serve_commands(TcpListener::bind("127.0.0.1:0").unwrap(), || true, answer);
    let folder = Folder::new("replay-redirect");
    for (command, has_hint) in [("GET", true), ("INCR", false)] {
        let file = recording(&format!("0 0 a PING; 0 0 a {command} k"));
        fs::write(folder.0.join("m.txt"), file).unwrap();
        let said = folder.run(&format!("-h {address} --replay m.txt"), 0);
        assert_eq!(said.contains("set plain-clients yes"), has_hint, "{said}");
    }
}

#[test]
fn pauses_are_scaled_and_limits_end_a_replay() {
    let (folder, _redis, server) = start("replay-pace");
    let file = recording(&("0 0 a PING;".repeat(200) + "3600 0 a PING; 0 0 a PING; 3600 0 a PING"));
    let test = replay(&folder, &file, &format!("{server} --speed 18000"));
    assert!(test["ok"] == 203 && test["seconds"].as_f64().unwrap() >= 0.4, "{test}");
    let was_slow = test["response_ms"]["max"].as_f64().unwrap() >= 50.0;
    assert!(was_slow || test["outages"] == json!([]), "{test}");
    for (options, count) in [("--speed max", 203), ("-n 7", 7)] {
        assert_eq!(replay(&folder, &file, &format!("{server} {options}"))["ok"], count);
    }
    let file = recording("0 0 a PING; 3600 0 a PING");
    assert_eq!(replay(&folder, file, &format!("{server} --duration 50ms"))["ok"], 1);
}

#[test]
fn a_blocking_command_is_cancelled_only_if_it_holds_up_the_replay() {
    let (folder, _redis, server) = start("replay-blocking");
    let file = recording(
        "0 1 served BLPOP q 0; 0 1 stuck BLPOP none 0; 0 1 stuck INCR n; 0 1 stuck BLPOP none 0; \
         1.3 1 producer RPUSH q job",
    );
    let test = replay(&folder, file, &server);
    assert_eq!(json!([test["ok"], test["replay"]["cancelled"], test["errors"]]), json!([3, 2, {}]));
}

#[test]
fn a_lost_transaction_does_not_run_in_part_and_a_stall_counts_from_the_due_time() {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&seen);
    let answer = move |command: &[String]| {
        match &command[0][..] {
            "INCR" => log.lock().unwrap().push(command[1].clone()),
            "TIME" => support::wait::rest(Duration::from_millis(100)),
            _ => {}
        }
        (command != ["INCR", "fatal"]).then(|| "+OK\r\n".to_owned())
    };
    let address = serve_commands(TcpListener::bind("127.0.0.1:0").unwrap(), || true, answer);
    let commands = ["TIME", "MULTI", "INCR fatal", "INCR inside", "EXEC", "INCR after"];
    let file = recording(&commands.map(|it| format!("0 0 a {it};")).concat());
    let test = replay(&Folder::new("replay-lost"), file, &format!("-h {address} -P 1"));
    assert_eq!(*seen.lock().unwrap(), ["fatal", "after"]);
    assert_eq!(test["errors"], json!({"connection lost": 3}));
    assert!(test["response_ms"]["min"].as_f64().unwrap() >= 99.0, "{test}");
}

#[test]
fn a_file_can_be_larger_than_all_buffers() {
    let (folder, _redis, server) = start("replay-large");
    let file = recording(&format!("0 0 a SET k {}", "x".repeat(1 << 20))).repeat(48);
    let file = recording("0 0 a BLPOP none 0") + &file;
    assert_eq!(replay(&folder, file, &server)["ok"], 48);
    fs::remove_dir_all(folder.0).unwrap();
}

#[test]
fn an_unreadable_line_is_named() {
    let (folder, _redis, server) = start("replay-lines");
    let good = recording("0 0 unix:/run/r.sock PING");
    for (file, expected) in [
        ("OK\n".to_owned(), "m.txt: it contains no commands"),
        ("OK\n\nSET a b\n".to_owned(), "m.txt, line 3: expected TIME"),
        (good.repeat(500) + "1.0 [0 a] \"SET\" \"k", "line 501: a quote is not closed"),
        (good.clone() + r#"1.0 [0 a] "GET" "\xZZ""#, "line 2: a backslash"),
        (good.clone() + r#"1.0 [0 a] "GET" k"#, "line 2: an argument is not in"),
        (good.clone() + r#"NaN [0 a] "PING""#, "line 2: expected TIME"),
    ] {
        fs::write(folder.0.join("m.txt"), file).unwrap();
        let said = folder.run(&format!("{server} --replay m.txt -q"), 1);
        assert!(said.contains(expected), "{expected}: {said}");
    }
}
