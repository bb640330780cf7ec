//! On a full cache of 1 GiB, a new client's requests and replies of 4 MiB pass slow clients of
//! every kind. That is checked by order: those stay slow until it has been served.

use std::io::{Read, Write};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use socket2::SockRef;

use crate::client::{Client, Value, encode, encode_line};
use crate::cluster::{Cluster, Layout, Node};
use crate::permit;
use crate::process::peak_anonymous_memory;
use crate::wait::{self, LONG};
use crate::writers::alongside;

const MIB: usize = 1 << 20;

/// At this rate, the shortest transfer takes longer than a request may.
const STEP_BYTES: usize = 12_000;
const STEP: Duration = Duration::from_millis(125);

fn connect(node: &Node, commands: &str) -> Client {
    let mut client = node.client();
    SockRef::from(client.socket()).set_recv_buffer_size(32 << 10).unwrap();
    client.send(&Vec::from_iter(commands.split_terminator("; ").flat_map(encode_line))).unwrap();
    client
}

fn read(client: &Client) {
    client.socket().read_exact(&mut [0; STEP_BYTES]).unwrap();
}

/// Serves a bystander, after `prepare`, while each of the clients repeats `step`.
fn overtake(node: &Node, clients: Vec<Client>, step: fn(&Client), prepare: impl FnOnce()) {
    let (is_over, value) = (AtomicBool::new(false), vec![b'v'; 4 * MIB]);
    let trickle = |client| {
        while !is_over.load(Relaxed) {
            step(&client);
            wait::rest(STEP);
        }
    };
    alongside(&is_over, clients, trickle, || {
        prepare();
        assert_eq!(node.client().call_argv(&[b"SET", b"page", &value]), Value::ok());
        assert_eq!(node.client().call("LRANGE list 0 3").elements().len(), 4);
    });
    assert_eq!(node.number::<u64>("evicted_clients"), 0, "{}", node.log());
}

#[test]
fn slow_clients_of_every_kind_delay_only_themselves() {
    let _permit = permit::heavy();
    let options = "--memory-limit 1gb --maxmemory-policy allkeys-lrm --maxmemory-samples 64";
    let cluster = Cluster::start_many(1, Layout::Split, options);
    let (node, mut admin) = (&cluster[0], cluster.client(0));
    node.wait_for_level();
    node.wait_for("mem_ceiling", &(1024 * MIB).to_string());
    let mebibytes = |name| node.number::<usize>(name) / MIB;
    let reach = |name, least| wait::until_true(name, LONG, || mebibytes(name) >= least);
    let (bound, mut keys, element) = (mebibytes("mem_bound"), 0.., vec![b'e'; MIB]);
    let mut refill = || {
        reach("mem_bound", bound);
        for key in keys.by_ref().take(bound.saturating_sub(mebibytes("used_memory")) * 5) {
            admin.call(&format!("SETRANGE {key} 220000 x"));
        }
        admin.call("DEL list");
        (0..10).for_each(|_| _ = admin.call_argv(&[b"RPUSH", b"list", &element]));
    };

    refill();
    let download = |key| {
        node.client().call_argv(&[b"SET", format!("file{key}").as_bytes(), &element.repeat(10)]);
        [(); 8].map(|()| connect(node, &format!("GET file{key}")))
    };
    overtake(node, Vec::from_iter((0..4).flat_map(download)), read, || {
        reach("mem_clients_normal", 40);
        let (charged, parked) = (mebibytes("mem_pool_clients"), mebibytes("mem_parked_replies"));
        assert!(charged < 20 && parked == 0, "{}", node.client().call("INFO memory").text());
        node.client().call("DEL file0 file1 file2 file3");
        reach("mem_pool_clients", 40);
        assert_eq!(mebibytes("mem_bound"), bound, "memory is not short");
    });

    refill();
    let announce = |_| {
        let mut client = connect(node, "");
        client.send(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$10000000\r\n").unwrap();
        client
    };
    let write = |it: &Client| it.socket().write_all(&[0; STEP_BYTES]).unwrap();
    overtake(node, Vec::from_iter((0..12).map(announce)), write, || reach("mem_pool_clients", 45));

    refill();
    let subscribers = Vec::from_iter((0..4).map(|it| connect(node, &format!("SUBSCRIBE {it}"))));
    node.wait_for("pubsub_channels", "4");
    overtake(node, subscribers, read, || {
        let mut publisher = node.client();
        for channel in [b"0", b"1", b"2", b"3"].repeat(24) {
            publisher.send(&encode(&[b"PUBLISH", channel, &element])).unwrap();
            assert_eq!(publisher.receive().unwrap(), Value::Integer(1));
        }
    });

    refill();
    let transactions = (0..26).map(|_| connect(node, "MULTI; INCR n; LRANGE list 0 3; EXEC"));
    overtake(node, transactions.collect(), read, || {
        node.client().wait_for_reply("GET n", &Value::bulk("26"));
        wait::until_true("a smaller cache", LONG, || mebibytes("mem_bound") < bound - 50);
        assert!(mebibytes("mem_bound") >= bound / 4 * 3);
        assert_eq!(mebibytes("mem_planned_bound"), bound);
    });
    reach("mem_bound", bound);
    assert!(peak_anonymous_memory(node.pid()) < 1 << 30);
}
