//! Replies of any size arrive intact, and clients that do not read them use little memory.

use crate::client::{Client, Value, encode};
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::permit;
use crate::process::peak_memory;
use crate::wait::{self, LONG};

on_both_layouts!(
    replies_of_any_size_arrive_whole,
    a_long_pipeline_is_answered_in_order_while_its_client_reads,
    clients_that_never_read_hold_little,
    clients_that_hold_most_are_closed_first,
);

const MIB: usize = 1 << 20;

/// A value of this many MiB, no two parts of which are alike.
fn long(mebibytes: usize) -> Vec<u8> {
    let line =
        |number| format!("{number:08}abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ+-*/");
    String::from_iter((0..mebibytes * MIB / 64).map(line)).into_bytes()
}

fn replies_of_any_size_arrive_whole(layout: Layout) {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start(layout);
    let (mut client, value) = (cluster.client(1), long(70));
    let whole = Value::Bulk(value.clone());
    let get = |client: &mut Client, line: &str| {
        let reply = client.call(line);
        assert!(reply == whole, "{line}: {} bytes", reply.text().len());
    };
    assert_eq!(client.call_argv(&[b"SET", b"v", &value]), Value::ok());
    get(&mut client, "GET v");
    get(&mut client, "GETEX v EX 1000");
    get(&mut client, "SET v - GET");
    assert_eq!(client.call_argv(&[b"SET", b"v", &value]), Value::ok());
    get(&mut client, "GETDEL v");
    assert_eq!(client.call("EXISTS v"), Value::Integer(0));
    // A reply of many smaller elements, which are copied.
    let parts: Vec<Value> = value.chunks(MIB).map(|part| Value::Bulk(part.to_vec())).collect();
    for part in value.chunks(MIB) {
        client.call_argv(&[b"RPUSH", b"l", part]);
    }
    let many = Value::Array(parts);
    assert!(client.call("LRANGE l 0 -1") == many, "LRANGE");
    for line in ["MULTI", "LRANGE l 0 -1", "PING", "LRANGE l 0 0", "INCR n"] {
        client.call(line);
    }
    let Value::Array(replies) = client.call("EXEC") else { panic!("no replies to EXEC") };
    assert!(replies[0] == many && replies[1].text() == "PONG", "EXEC");
    assert_eq!(replies[3], Value::Integer(1));
    cluster.check_alive();
}

fn a_long_pipeline_is_answered_in_order_while_its_client_reads(layout: Layout) {
    const ROUNDS: usize = 60;
    let mut cluster = Cluster::start(layout);
    let mut client = cluster.client(2);
    client.call_argv(&[b"SET", b"long", &long(1)]);
    client.call_argv(&[b"HSET", b"h", b"f", &[b'x'; 300_000]]);
    // Reads that may have to wait for the client, between commands that must not overtake them.
    let lines =
        ["GET long", "HGETALL h", "NOSUCH", "GET n", "INCR n", "HGETALL h", "PING", "GET n"];
    let round: Vec<u8> = lines
        .iter()
        .flat_map(|line| encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()))
        .collect();
    client.send(&round.repeat(ROUNDS)).unwrap();
    for number in 0..ROUNDS {
        let replies: Vec<Value> = lines.iter().map(|_| client.receive().unwrap()).collect();
        assert_eq!(replies[0].text().len(), MIB, "{number}");
        for hash in [&replies[1], &replies[5]] {
            assert!(matches!(hash, Value::Array(pair) if pair[1].text().len() == 300_000));
        }
        assert!(replies[2].text().starts_with("ERR unknown command"), "{number}");
        let counted = |count: usize| match count {
            0 => Value::Null,
            count => Value::bulk(&count.to_string()),
        };
        assert_eq!(replies[3], counted(number));
        assert_eq!(replies[4], Value::Integer(number as i64 + 1));
        assert_eq!((replies[6].text(), &replies[7]), ("PONG".to_owned(), &counted(number + 1)));
    }
    cluster.check_alive();
}

/// Every kind of large reply: one value, many elements, a script's result, and one that the node
/// generates itself.
fn clients_that_never_read_hold_little(layout: Layout) {
    const CLIENTS: usize = 10;
    const COMMANDS: usize = 300;
    let _permit = permit::heavy();
    let mut cluster = Cluster::start(layout);
    let mut other = cluster.client(1);
    other.call_argv(&[b"SET", b"v", &long(2)]);
    for part in long(2).chunks(MIB / 10) {
        other.call_argv(&[b"RPUSH", b"l", part]);
    }
    let lines: [&[&[u8]]; 5] = [
        &[b"GET", b"v"],
        &[b"LRANGE", b"l", b"0", b"-1"],
        &[b"GETEX", b"v", b"PERSIST"],
        &[b"EVAL", b"return redis.call('LRANGE', 'l', 0, -1)", b"0"],
        &[b"COMMAND", b"DOCS"],
    ];
    let pid = cluster.nodes[1].pid();
    let before = peak_memory(pid);
    let mut silent = Vec::new();
    for line in lines {
        for _ in 0..CLIENTS {
            let mut client = cluster.client(1);
            client.send(&encode(line).repeat(COMMANDS)).unwrap();
            silent.push(client);
        }
    }
    let held = |client: &mut Client| {
        let list = client.call("CLIENT LIST SCOPE NODE").text();
        let omem = |line: &str| {
            let field = line.split(' ').find_map(|field| field.strip_prefix("omem="));
            field.unwrap().parse::<usize>().unwrap()
        };
        list.lines().map(omem).collect::<Vec<_>>()
    };
    wait::until_true("output for every client", LONG, || {
        held(&mut other).iter().filter(|bytes| **bytes > 0).count() >= silent.len()
    });
    for _ in 0..50 {
        assert_eq!(other.call("SET other v"), Value::ok());
    }
    // A reply is 2 MiB, and the client may leave one more unread.
    let held = held(&mut other);
    assert!(held.iter().all(|bytes| *bytes < 4 * MIB), "{held:?}");
    let grown = peak_memory(pid).saturating_sub(before) as usize;
    assert!(grown < 6 * silent.len() * MIB, "grew by {} MiB", grown / MIB);
    // A client that eventually reads gets everything.
    for client in silent.iter_mut().step_by(CLIENTS) {
        for _ in 0..COMMANDS / 10 {
            assert!(!matches!(client.receive().unwrap(), Value::Error(_)));
        }
    }
    cluster.check_alive();
}

fn clients_that_hold_most_are_closed_first(layout: Layout) {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start(layout);
    let mut admin = cluster.client(1);
    admin.call_argv(&[b"SET", b"large", &long(40)]);
    admin.call_argv(&[b"SET", b"spared", &long(40)]);
    admin.call_argv(&[b"SET", b"small", &long(20)]);
    assert_eq!(admin.call("CONFIG SET maxmemory-clients 65mb"), Value::ok());
    let ask = |key: &str| {
        let mut client = cluster.client(1);
        client.send_command(&format!("GET {key}"));
        client
    };
    let (mut small, mut spared) = (ask("small"), cluster.client(1));
    assert_eq!(spared.call("CLIENT NO-EVICT ON"), Value::ok());
    spared.send_command("GET spared");
    let mut large = ask("large");
    admin.wait_for("evicted_clients", "1");
    assert!(large.receive().is_err());
    assert_eq!(small.receive().unwrap().text().len(), 20 * MIB);
    assert_eq!(spared.receive().unwrap().text().len(), 40 * MIB);
    cluster.check_alive();
}
