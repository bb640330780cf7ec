//! EVALSHA and FCALL of scripts that declare `no-writes`.

use std::thread;

use crate::client::{Client, Value, encode, encode_line};
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::data::backup::send;
use crate::data::snapshot::check_same_digests;
use crate::wait::{self, LONG};

on_both_layouts!(a_function_that_is_replaced_by_a_writer_keeps_its_place_in_the_pipeline,);

const SCRIPT: &[u8] = b"#!lua flags=no-writes\nreturn redis.call(unpack(ARGV))";

/// Loads a function `f` that returns `n`. If it writes, it increments `n` and negates the result.
fn replacement(writes: bool) -> Vec<u8> {
    let (flags, result) = match writes {
        true => ("", "-redis.call('INCR', 'n')"),
        false => ("'no-writes'", "tonumber(redis.call('GET', 'n'))"),
    };
    let code = format!(
        "#!lua name=l\nredis.register_function{{function_name='f', flags={{{flags}}}, \
         callback=function() return {result} end}}"
    );
    encode(&[b"FUNCTION", b"LOAD", b"REPLACE", code.as_bytes()])
}

fn replace(client: &mut Client, writes: bool) {
    client.send(&replacement(writes)).unwrap();
    assert_eq!(client.receive().unwrap().text(), "l");
}

fn pipeline(client: &mut Client, lines: &[&str]) -> Vec<String> {
    let lines: Vec<_> = lines.iter().map(ToString::to_string).collect();
    client.pipeline(&lines).unwrap().iter().map(Value::text).collect()
}

/// The calls of EVALSHA and of FCALL that a node has run.
fn calls(client: &mut Client) -> [u64; 2] {
    client.call("DBSIZE");
    ["cmdstat_evalsha", "cmdstat_fcall"].map(|name| {
        client.info(name).map_or(0, |it| it.split(['=', ',']).nth(1).unwrap().parse().unwrap())
    })
}

#[test]
fn they_run_on_one_node_with_the_usual_replies_and_permissions() {
    let cluster = Cluster::start(Layout::Folded);
    let (mut client, mut other) = (cluster.client(1), cluster.client(0));
    let run = format!("EVALSHA {} 0", other.call_argv(&[b"SCRIPT", b"LOAD", SCRIPT]).text());
    let get = &*format!("{run} GET n");
    replace(&mut other, false);
    send(&mut client, &["ACL SETUSER u on >p ~n +get +publish +evalsha +fcall &*", "AUTH u p"]);
    for _ in 0..10 {
        let n = other.call("INCR n").text();
        assert_eq!(pipeline(&mut client, &[get, "FCALL f 0", "FCALL f 0"]), [&*n; 3]);
    }
    assert!(client.call(&format!("{run} GET secret")).text().contains("ACL failure"));
    assert!(client.call(&format!("{run} PUBLISH a b")).text().contains("read-only scripts"));
    let mut client = cluster.client(1);
    assert_eq!(pipeline(&mut client, &[get, "INCR n", get]), ["10", "11", "11"]);
    assert_eq!((calls(&mut client), calls(&mut other)), ([14, 20], [0, 0]));

    pipeline(&mut client, &["MULTI", get, "FCALL f 0"]);
    assert_eq!(client.call("EXEC").elements(), [Value::bulk("11"), Value::Integer(11)]);
    send(&mut client, &["CONFIG SET raft.quorum-reads no"]);
    assert_eq!(pipeline(&mut client, &[get, "CONFIG SET raft.quorum-reads yes"]), ["11", "OK"]);
    assert_eq!(pipeline(&mut client, &["FCALL f 0", "INCR n", "FCALL f 0"]), ["11", "12", "12"]);
    assert_eq!(calls(&mut other), [2, 2]);

    send(&mut other, &["SCRIPT FLUSH", "FUNCTION FLUSH"]);
    let gone = pipeline(&mut cluster.client(1), &[get, "FCALL f 0"]);
    assert!(gone[0].starts_with("NOSCRIPT") && gone[1] == "ERR Function not found", "{gone:?}");

    // A script that is in use outlasts the 500 that the cache holds.
    client.call_argv(&[b"EVAL", SCRIPT, b"0", b"PING"]);
    for round in 0..3 {
        let others: Vec<_> = (0..200).map(|it| format!("EVAL return({round}.{it}) 0")).collect();
        client.pipeline(&others).unwrap();
        (0..5).for_each(|_| assert_eq!(client.call(get).text(), "12"));
    }
    assert_eq!(calls(&mut other), [5, 2]);
    check_same_digests(&cluster, &cluster.all());
}

fn a_function_that_is_replaced_by_a_writer_keeps_its_place_in_the_pipeline(layout: Layout) {
    let leases = if matches!(layout, Layout::Folded) { "yes" } else { "no" };
    let cluster = Cluster::start_with(layout, &format!("--raft.read-leases {leases}"));
    let (mut client, mut other) = (cluster.client(1), cluster.client(0));
    send(&mut client, &["SET n 1"]);
    replace(&mut client, false);
    let lines = ["GET n", "FCALL f 0", "GET", "GET n", "FCALL f 0", "INCR n", "FCALL f 0"];
    client.send(&[replacement(true), lines.map(encode_line).concat()].concat()).unwrap();
    for expected in ["l", "1", "-2", "ERR wrong number", "2", "-3", "4", "-5"] {
        let reply = client.receive().unwrap().text();
        assert!(reply.starts_with(expected), "{reply} instead of {expected}");
    }

    // Loading `f` leaves the node's knowledge of the spelling `F` outdated.
    replace(&mut client, false);
    assert_eq!(client.call("FCALL F 0").text(), "5");
    replace(&mut other, true);
    assert_eq!(pipeline(&mut cluster.client(1), &["FCALL F 0", "GET n"]), ["-6", "6"]);

    thread::scope(|scope| {
        let loader = scope.spawn(|| (0..150).for_each(|turn| replace(&mut other, turn % 2 == 0)));
        let mut n = 6;
        while !loader.is_finished() {
            let lines = ["FCALL f 0", "GET n", "FCALL F 0", "FCALL f 0", "INCR n"];
            for (reply, line) in pipeline(&mut cluster.client(1), &lines).iter().zip(lines) {
                n += i64::from(reply.starts_with('-') || line == "INCR n");
                assert_eq!(reply.trim_start_matches('-'), n.to_string(), "{line}");
            }
        }
    });
    check_same_digests(&cluster, &cluster.all());
}

#[test]
fn a_call_that_turns_into_a_write_waits_for_a_pause_to_end() {
    let cluster = Cluster::start_many(2, Layout::Folded, "--raft.election-timeout 5000");
    let (mut client, mut admin) = (cluster.client(1), cluster.client(1));
    send(&mut client, &["SET n 1"]);
    replace(&mut client, false);
    cluster[0].pause();
    client.send(&[replacement(true), encode_line("FCALL f 0")].concat()).unwrap();
    wait::until_true("the call", LONG, || {
        admin.call("CLIENT LIST SCOPE NODE").text().contains("cmd=fcall")
    });
    send(&mut admin, &["CLIENT PAUSE 600000 WRITE SCOPE NODE"]);
    cluster[0].resume();
    assert_eq!(client.receive().unwrap().text(), "l");
    (0..5).for_each(|_| assert_eq!(admin.call("GET n").text(), "1"));
    send(&mut admin, &["CLIENT UNPAUSE"]);
    assert_eq!(client.receive().unwrap().text(), "-2");
}
