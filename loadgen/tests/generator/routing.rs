//! Tests `--cluster` against Redis Cluster, and against a mock cluster that moves its slots, loses
//! a node and corrupts its data on cue.

use std::collections::HashMap;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mayfly::client::{Client, Reply};
use mayfly::engine::base::slot::key_slot;
use mayfly::tls::authority::{self, Order};
use mayfly::tls::{ClientOptions, Dialler};
use serde_json::{Value, json};
use support::wait;

use crate::program::Folder;
use crate::redis::Redis;
use crate::server::serve_commands;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the generator, and returns the results of its tests.
fn run(folder: &Folder, seed: SocketAddr, line: &str, code: i32) -> Vec<Value> {
    folder.run(&format!("-h {seed} --cluster -q --json a.json {line}"), code);
    folder.tests("a.json")
}

fn call(client: &mut Client, line: &str) -> String {
    match client.call(&line.split(' ').collect::<Vec<_>>()).unwrap() {
        Reply::Bulk(text) => String::from_utf8(text).unwrap(),
        Reply::Integer(number) => number.to_string(),
        Reply::Simple(text) => text,
        other => panic!("{line}: {other:?}"),
    }
}

fn start_node(folder: &Folder, options: &str) -> Redis {
    let file = folder.0.file_name().unwrap().display();
    Redis::start(&format!(
        "--cluster-enabled yes --cluster-port BUS --cluster-config-file {file}/PORT.conf {options}"
    ))
}

fn await_cluster(client: &mut Client) {
    let is_up = || call(client, "CLUSTER INFO").contains("cluster_state:ok").then_some(());
    wait::until("a cluster that serves", TIMEOUT, is_up);
}

/// Two primaries, each with half of the slots.
fn start_cluster(folder: &Folder) -> ([Redis; 2], [Client; 2]) {
    let nodes = [(); 2].map(|()| start_node(folder, ""));
    let mut clients = nodes.each_ref().map(|node| Client::connect(node.address, TIMEOUT).unwrap());
    call(&mut clients[0], "CLUSTER ADDSLOTSRANGE 0 8191");
    call(&mut clients[1], "CLUSTER ADDSLOTSRANGE 8192 16383");
    let (port, bus) = (nodes[1].address.port(), nodes[1].bus_port);
    call(&mut clients[0], &format!("CLUSTER MEET 127.0.0.1 {port} {bus}"));
    clients.iter_mut().for_each(await_cluster);
    (nodes, clients)
}

#[test]
fn every_workload_reaches_its_shards_without_a_redirection() {
    let folder = Folder::new("cluster-workloads");
    let (nodes, mut clients) = start_cluster(&folder);
    let run = |line: &str| {
        let mut tests = run(&folder, nodes[0].address, &format!("-c 4 -n 400 {line}"), 0);
        for test in &tests {
            let found = json!([test["ok"], test["errors"], test["redirects"]]);
            assert_eq!(
                found,
                json!([400, {}, {"moved": 0, "ask": 0}]),
                "{line}: {}",
                test["title"]
            );
        }
        tests.pop().unwrap()
    };
    let mut sizes = || clients.each_mut().map(|it| call(it, "DBSIZE").parse::<u32>().unwrap());
    assert_eq!(run("-t get -r 1050 --fill -P 8 --threads 2")["nil"], 0);
    assert!(sizes().iter().all(|keys| *keys > 400));
    // The fill writes the grouped keys, and MSET writes no others.
    run("-r 1050 --fill -t mset");
    assert_eq!(sizes().iter().sum::<u32>(), 2 * 1050);
    run("-r 1050 -P 4");
    run("-r 1050 -3 --io epoll mget {__rand_int__}a {__rand_int__}b");
    run("-t set -r 1050 --rate 4k -P 2");
    for preset in ["ycsb-e", "ycsb-f", "lock"] {
        run(&format!("--preset {preset} -r 100 -P 3"));
    }
    let cache = run("--cache zipf -r 100 -P 2");
    assert!(cache["cache"]["hits"].as_u64() > Some(200), "{}", cache["cache"]);
    run("--history h.edn");
    let before = sizes();
    assert_eq!(run("--verify -P 32")["verified"]["untold"], 0);
    assert_eq!(sizes(), before);
    assert!(folder.run(&format!("-h {} --cluster multi", nodes[0].address), 1).contains("MULTI"));
}

#[test]
fn ask_is_followed_and_each_request_runs_once() {
    let folder = Folder::new("cluster-ask");
    let (nodes, [mut source, mut target]) = start_cluster(&folder);
    let slot = key_slot(b"b");
    let [from, to] = [&mut source, &mut target].map(|client| call(client, "CLUSTER MYID"));
    call(&mut target, &format!("CLUSTER SETSLOT {slot} IMPORTING {from}"));
    call(&mut source, &format!("CLUSTER SETSLOT {slot} MIGRATING {to}"));
    let test = &run(&folder, nodes[0].address, "-c 3 -P 4 -n 100 incr b", 0)[0];
    assert_eq!(json!([test["ok"], test["redirects"]]), json!([100, {"moved": 0, "ask": 100}]));
    call(&mut target, "ASKING");
    assert_eq!(call(&mut target, "GET b"), "100");
}

#[test]
fn discovered_nodes_get_tls_and_the_password() {
    let folder = Folder::new("cluster-tls");
    let order =
        Order { folder: folder.0.join("ca"), hosts: vec![], user: "default".into(), days: 2 };
    authority::write(&order).unwrap();
    let node = start_node(
        &folder,
        "--port 0 --tls-port PORT --tls-cluster yes --tls-auth-clients no --requirepass secret \
         --tls-ca-cert-file cluster-tls/ca/ca.crt --tls-cert-file cluster-tls/ca/node.crt \
         --tls-key-file cluster-tls/ca/node.key \
         --cluster-announce-hostname localhost --cluster-preferred-endpoint-type hostname",
    );
    let cacert = Some(folder.0.join("ca/ca.crt"));
    let dialler = Dialler::load(&ClientOptions { cacert, ..ClientOptions::default() }).unwrap();
    let mut client =
        Client::connect_with(node.address, TIMEOUT, Some(&dialler), "localhost").unwrap();
    call(&mut client, "AUTH secret");
    call(&mut client, "CLUSTER ADDSLOTSRANGE 0 16383");
    await_cluster(&mut client);
    let line = "--tls --cacert ca/ca.crt -a secret -c 2 -n 50 --verify";
    let test = &run(&folder, node.address, line, 0)[0];
    assert_eq!(json!([test["ok"], test["verified"]["untold"]]), json!([50, 0]));
}

/// At this request, all slots move from node 0 to node 1, which the map has not named before.
const MIGRATION: u64 = 1000;

/// Node 1 runs this request and dies without a reply. Node 2 takes over.
const KILL: u64 = 2000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Lost,
    Doubled,
    Stale,
}

#[derive(Default)]
struct Mock {
    nodes: Vec<SocketAddr>,
    /// The first slot and the address of a shard that is down.
    down: Option<(u16, SocketAddr)>,
    /// It affects every counter, after the request with this number.
    fault: Option<(u64, Fault)>,
    /// Node 1 does not die, but replies LOADING from then on.
    restarts: bool,
    requests: u64,
    /// Each counter, and by how much its next read lags.
    counters: HashMap<String, (u64, u64)>,
}

impl Mock {
    /// Returns the address of node 0.
    fn start(mut self) -> SocketAddr {
        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        self.nodes = listeners.iter().map(|it| it.local_addr().unwrap()).collect();
        let (seed, mock) = (self.nodes[0], Arc::new(Mutex::new(self)));
        for (node, listener) in listeners.into_iter().enumerate() {
            let (watched, mock) = (Arc::clone(&mock), Arc::clone(&mock));
            let is_alive = move || !watched.lock().unwrap().is_dead(node);
            serve_commands(listener, is_alive, move |it| mock.lock().unwrap().answer(node, it));
        }
        seed
    }

    fn is_dead(&self, node: usize) -> bool {
        node == 1 && self.requests >= KILL && !self.restarts
    }

    /// `None` closes the connection.
    fn answer(&mut self, node: usize, words: &[String]) -> Option<String> {
        let owner = usize::from(self.requests >= MIGRATION) + usize::from(self.requests >= KILL);
        let range = |first: u16, last: u16, node: SocketAddr| {
            format!("*3\r\n:{first}\r\n:{last}\r\n*2\r\n$9\r\n127.0.0.1\r\n:{}\r\n", node.port())
        };
        let reply = match (&words[0][..], self.down) {
            _ if self.is_dead(node) => return None,
            _ if node == 1 && self.requests >= KILL => "-LOADING\r\n".to_owned(),
            ("CLUSTER", None) => format!("*1\r\n{}", range(0, 16383, self.nodes[owner])),
            ("CLUSTER", Some((first, down))) => {
                let up = range(0, first - 1, self.nodes[owner]);
                format!("*2\r\n{up}{}", range(first, 16383, down))
            }
            ("INCR" | "GET", _) if node == owner => self.count(&words[0], &words[1]),
            ("INCR" | "GET", _) => {
                format!("-MOVED {} {}\r\n", key_slot(words[1].as_bytes()), self.nodes[owner])
            }
            _ => "+OK\r\n".to_owned(),
        };
        Some(reply).filter(|_| !self.is_dead(node))
    }

    fn count(&mut self, command: &str, key: &str) -> String {
        let (value, lag) = self.counters.entry(key.to_owned()).or_default();
        let reply = if command == "INCR" {
            (*value, *lag) = (*value + 1, 0);
            format!(":{value}\r\n")
        } else {
            let text = (*value - std::mem::take(lag)).to_string();
            format!("${}\r\n{text}\r\n", text.len())
        };
        self.requests += 1;
        if let Some((_, fault)) = self.fault.filter(|(at, _)| *at == self.requests) {
            for (value, lag) in self.counters.values_mut().filter(|(value, _)| *value > 0) {
                match fault {
                    Fault::Lost => *value -= 1,
                    Fault::Doubled => *value += 1,
                    Fault::Stale => *lag = 1,
                }
            }
        }
        // A stale last read would count as a loss.
        if self.requests == KILL + 500 {
            self.counters.values_mut().for_each(|(_, lag)| *lag = 0);
        }
        reply
    }
}

const VERIFY: &str = "--verify -c 4 -P 4 -n 3000";

#[test]
fn a_migration_and_a_kill_are_followed_without_a_false_alarm() {
    let folder = Folder::new("cluster-correct");
    for options in ["", "--rate 20k --threads 2", "--io epoll"] {
        let test = &run(&folder, Mock::default().start(), &format!("{VERIFY} {options}"), 0)[0];
        let lost = test["errors"]["connection lost"].as_u64().unwrap();
        assert_eq!(test["ok"], 3000 - lost, "{}", test["errors"]);
        assert!(test["redirects"]["moved"].as_u64() > Some(0));
        assert_eq!(test["verified"]["untold"], 0);
    }
}

#[test]
fn requests_for_a_node_that_is_loading_go_to_its_successor() {
    let seed = Mock { restarts: true, ..Mock::default() }.start();
    let test = &run(&Folder::new("cluster-loading"), seed, VERIFY, 0)[0];
    assert_eq!(json!([test["ok"], test["verified"]["unknown"]]), json!([3000, 0]));
}

#[test]
fn faults_are_detected_across_a_migration_and_a_kill() {
    let folder = Folder::new("cluster-faults");
    for at in [MIGRATION, KILL] {
        for fault in [Fault::Lost, Fault::Doubled, Fault::Stale] {
            let seed = Mock { fault: Some((at, fault)), ..Mock::default() }.start();
            let found = &run(&folder, seed, VERIFY, 1)[0]["verified"];
            let [lost, doubled, stale] =
                ["lost", "doubled", "stale_reads"].map(|it| found[it] != 0);
            let expected = (fault == Fault::Lost, fault == Fault::Doubled);
            assert_eq!((lost, doubled), expected, "{fault:?} at {at}: {found}");
            // The first read of a lost write also counts as stale.
            assert!(lost || stale == (fault == Fault::Stale), "{fault:?} at {at}: {found}");
        }
    }
}

#[test]
fn a_shard_that_is_down_fails_only_its_own_requests() {
    // The port of an outgoing connection refuses connections, and no other test can take it.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let seed = Mock { down: Some((8192, socket.local_addr().unwrap())), ..Mock::default() }.start();
    let line = "-c 2 -P 10 -n 20 -r 20 --key-distribution sequential -t get";
    let test = &run(&Folder::new("cluster-down"), seed, line, 0)[0];
    let up = (0..20).filter(|key| key_slot(format!("key:{key:012}").as_bytes()) < 8192).count();
    assert_eq!(json!([test["ok"], test["errors"]]), json!([up, {"UNREACHABLE": 20 - up}]));
}
