//! How clusters become shards and find each other.

use std::time::Duration;

use mayfly::shard::{self, Details, Enrollment, Incarnation, Request, Shard, SlotSet};
use rustix::process::Signal;
use support::client::{Client, Value};
use support::cluster::{Cluster, Layout, Node};
use support::permit;
use support::process::{Process, binary, free_ports, ports, run_tool};
use support::scratch::Scratch;
use support::shards::{Shards, slot_of};
use support::wait::{self, LONG};

/// The keys `a` and `b`, which are in different halves of the slots.
const BACKUP: &[u8] = b"REDIS0010\x00\x01a\x011\x00\x01b\x012\xff\0\0\0\0\0\0\0\0";

fn moved(key: &str, port: u16) -> Value {
    Value::Error(format!("MOVED {} 127.0.0.1:{port}", slot_of(key)))
}

/// How often the node has run a subcommand of RAFT.SHARD.
fn calls(client: &mut Client, subcommand: &str) -> u64 {
    let stats = client.info(&format!("cmdstat_raft.shard|{subcommand}")).unwrap_or_default();
    stats.split(['=', ',']).nth(1).map_or(0, |count| count.parse().unwrap())
}

fn state(client: &mut Client) -> Shard {
    let Value::Bulk(state) = client.call("RAFT.SHARD STATE") else { panic!("no state") };
    shard::decode::<Option<Shard>>(&state).unwrap().unwrap()
}

/// For users, functions and settings: whether the node sees the same digest in shards 1 and 2.
fn agreement(client: &mut Client) -> [bool; 3] {
    let shard = state(client);
    let [a, b]: [&Details; 2] = ["1", "2"].map(|name| &shard.view().shard(name).unwrap().details);
    [a.users == b.users, a.functions == b.functions, a.settings == b.settings]
}

#[test]
fn no_shard_serves_until_all_initial_shards_have_started() {
    let mut shards = Shards::plan(3, 1, "--raft.upgrade hold");
    let key = shards.key_in(0);
    shards.start_next();
    let mut first = shards.connect(shards.ports(0)[0]);
    shards.shards[0].nodes[0].wait_for_log("waiting for a node of another shard");
    assert!(first.call(&format!("SET {key} v")).text().starts_with("LOADING"));
    assert!(first.call("RAFT.WAIT_READY 1").text().contains("has not joined"));

    shards.start_next();
    shards.shards[0].nodes[0].wait_for_log("state is now up");
    assert!(first.call(&format!("SET {key} v")).text().starts_with("CLUSTERDOWN"));
    assert!(first.call("RAFT.WAIT_READY 1").text().contains("has not joined"));

    shards.start_next();
    shards.wait_until_ready();
    assert_eq!(first.call(&format!("SET {key} v")), Value::ok());
    for other in [1, 2] {
        let key = shards.key_in(other);
        assert_eq!(first.call(&format!("GET {key}")), moved(&key, shards.ports(other)[0]));
    }
    assert_eq!(
        first.call("CONFIG GET shard"),
        Value::Array(["shard", "1"].map(Value::bulk).into())
    );

    wait::until_true("probes that append nothing", LONG, || {
        let (probes, entries) = (calls(&mut first, "digest"), calls(&mut first, "apply"));
        wait::until_true("more probes", LONG, || calls(&mut first, "digest") >= probes + 4);
        entries > 0 && calls(&mut first, "apply") == entries
    });
}

#[test]
fn a_new_shard_copies_users_functions_and_settings() {
    let mut shards = Shards::start_with(1, 1, "--requirepass old");
    let mut first = shards.connect(shards.ports(0)[0]);
    let library = b"#!lua name=l\nredis.register_function('f', function() return 7 end)";
    assert_eq!(first.call_argv(&[b"FUNCTION", b"LOAD", library]), Value::bulk("l"));
    for command in [
        "ACL SETUSER app on >p ~app:* &news +get (~other +set)",
        // The setting `requirepass` keeps the old password, which must not lock the new shard out.
        "ACL SETUSER default resetpass >new",
        "CONFIG SET maxmemory-policy allkeys-lru maxmemory 100mb",
    ] {
        assert_eq!(first.call(command), Value::ok(), "{command}");
    }
    shards.options = "--requirepass new --maxmemory 200mb".to_owned();
    let added = shards.add(1);
    let mut second = shards.connect(shards.ports(added)[0]);
    for command in ["ACL LIST", "FUNCTION LIST WITHCODE", "CONFIG GET maxmemory-policy"] {
        assert_eq!(second.call(command), first.call(command), "{command}");
    }
    assert_eq!(second.info("maxmemory").unwrap(), (200 << 20).to_string());
    assert_eq!(second.call("GET k"), moved("k", shards.ports(0)[0]));

    wait::until_true("equal digests", LONG, || agreement(&mut first) == [true; 3]);
    for command in ["ACL DELUSER app", "FUNCTION DELETE l", "CONFIG SET max-ttl 5000"] {
        second.call(command);
    }
    wait::until_true("different digests", LONG, || agreement(&mut first) == [false; 3]);
}

#[test]
fn a_running_cluster_copies_the_users_when_it_is_enrolled() {
    let (shards, cluster) = (Shards::start(1, 1), Cluster::start_many(1, Layout::Folded, ""));
    let (mut member, mut newcomer) = (shards.shards[0].client(0), cluster.client(0));
    assert_eq!(member.call("ACL SETUSER app on nopass"), Value::ok());
    let id = u128::from_str_radix(&newcomer.info("raft_dbid").unwrap(), 16).unwrap();
    let enrollment = Enrollment {
        name: "2".to_owned(),
        incarnation: Incarnation { number: 1, cluster: id },
        initial_slots: SlotSet::default(),
        expected: Vec::new(),
        has_seeds: true,
    };
    let view = state(&mut member).view().clone();
    for request in [Request::Enroll(enrollment), Request::Learn { view, to: Some(id) }] {
        let reply = newcomer.call_argv(&[b"RAFT.SHARD", b"APPLY", &shard::encode(&request)]);
        assert!(matches!(reply, Value::Bulk(_)), "{reply:?}");
    }
    cluster.nodes[0].wait_ready();
    assert_eq!(newcomer.call("ACL LIST"), member.call("ACL LIST"));
}

#[test]
fn each_shard_keeps_its_part_of_one_backup() {
    let file = Scratch::new("shards.rdb");
    std::fs::write(&file, BACKUP).unwrap();
    let shards = Shards::start_with(2, 2, &format!("--load {file}"));
    for (shard, key, value) in [(0, "b", "2"), (1, "a", "1")] {
        let mut client = shards.shards[shard].client(1);
        assert_eq!(client.call("KEYS *"), Value::Array(vec![Value::bulk(key)]));
        assert_eq!(client.call(&format!("GET {key}")), Value::bulk(value));
    }
}

#[test]
fn a_restore_is_critical_until_some_shard_has_loaded_each_key() {
    let file = Scratch::new("shards.rdb");
    std::fs::write(&file, BACKUP).unwrap();
    let mut shards = Shards::plan(2, 1, "");
    shards.start_next();
    shards.options = format!("--load {file}");
    shards.start_next();
    shards.wait_until_ready();
    let text = "1 keys of the backup are missing: shard 1 owns their slots";
    super::discovery::wait_for_critical(&shards.shards[0].nodes[0], text);

    shards.restart_shard(0);
    shards.wait_until_ready();
    assert_eq!(shards.client().call("GET b"), Value::bulk("2"));
    let is_complete = |it: &Cluster| it.nodes[0].info("shard_restore_missing1").is_none();
    wait::until_true("a complete restore", LONG, || shards.shards.iter().all(is_complete));
}

#[test]
fn a_backup_is_restored_only_into_its_own_slots() {
    let file = Scratch::new("shards.rdb");
    let mut shards = Shards::start(2, 1);
    assert_eq!(shards.client().call("SET a 1"), Value::ok());
    let backup = format!("-p {} --rdb {file}", shards.ports(1)[0]);
    assert!(run_tool("redis-cli", &backup).0);

    let port = free_ports(1);
    let options =
        format!("--layout folded --init-now --load {file} --shard x --initial-shards x,y");
    let mut node = Node::launch(port, &options);
    assert!(!node.wait("a refusal").success());
    for text in ["would own 0-8191 and drop 1 keys", "--shard-slots 8192-16383"] {
        assert!(node.log().contains(text), "{}", node.log());
    }

    // The map of a running cluster outranks the options.
    shards.options = format!("--load {file} --shard-slots 0");
    shards.restart_shard(1);
    shards.wait_until_ready();
    assert_eq!(shards.client().call("GET a"), Value::bulk("1"));
}

#[test]
fn a_second_cluster_waits_while_a_shard_of_its_name_runs() {
    let mut shards = Shards::start(2, 1);
    let key = shards.key_in(1);
    assert_eq!(shards.client().call(&format!("SET {key} v")), Value::ok());
    let twin = shards.start_shard(1, &ports(1));
    twin.nodes[0].wait_for_log("a shard named '2' is already running");
    assert!(twin.client(0).call(&format!("GET {key}")).text().starts_with("LOADING"));
    assert_eq!(shards.client().call(&format!("GET {key}")), Value::bulk("v"));

    shards.shards[1] = twin;
    shards.wait_until_ready();
    assert_eq!(shards.client().call(&format!("GET {key}")), Value::Null);
}

#[test]
fn an_option_changes_neither_a_running_cluster_nor_the_name_of_a_shard() {
    let mut cluster = Cluster::start_many(1, Layout::Folded, "");
    cluster.add("--layout folded --shard a --shard-slots 0");
    cluster.wait_until_complete();
    cluster.nodes[1].wait_for_log("this cluster was not bootstrapped as a shard");
    assert_eq!(cluster.client(1).call("MSET a 1 b 2"), Value::ok());

    let mut shard = Cluster::start_many(1, Layout::Folded, "--shard a --initial-shards a");
    shard.add("--layout folded --shard b --initial-shards b");
    shard.add("--layout folded");
    shard.wait_until_complete();
    shard.nodes[1].wait_for_log("started with --shard b, but its cluster is the shard 'a'");
    let port = shard.nodes[0].port;
    let dry_run = format!("node --dry-run --layout folded --port {port} --shard-slots 0 --shard");
    let passes = |name| run_tool(&binary(), &format!("{dry_run} {name}")).0;
    assert!(passes("a") && !passes("b"));
    for node in [1, 2] {
        assert!(shard.client(node).call("MSET a 1 b 2").text().starts_with("CROSSSLOT"));
        assert_eq!(shard.client(node).call("SET a 1"), Value::ok());
    }
}

#[test]
fn redisrafts_shard_groups_are_linked() {
    let _permit = permit::light();
    let group = |slots: &str, init: &str| {
        let port = free_ports(1);
        let options = format!("--layout folded --raft.sharding yes --raft.slot-config {slots}");
        let node = Node::launch(port, &options);
        let mut client = Client::wait_for_port(port);
        assert!(client.call(&format!("RAFT.CLUSTER INIT {init}")).text().starts_with("OK"));
        node.wait_ready();
        node
    };
    let id = "0123456789abcdef0123456789abcdef";
    let (low, high) = (group("0:8191", &format!("{id} NOW")), group("8192:16383", "NOW"));
    let link =
        |from: &Node, port| from.client().call(&format!("RAFT.SHARDGROUP LINK 127.0.0.1:{port}"));
    assert!(low.client().call("GET a").text().starts_with("CLUSTERDOWN"));
    assert_eq!(link(&low, high.port), Value::ok());
    assert_eq!(link(&high, low.port), Value::ok());
    let redirects = |from: &Node, key, to: &Node| {
        let is_moved = || from.client().call(&format!("GET {key}")) == moved(key, to.port);
        wait::until_true("a redirect", LONG, is_moved);
    };
    redirects(&low, "a", &high);
    redirects(&high, "b", &low);

    let nested = |items: Vec<Value>| Value::Array(vec![Value::Array(items)]);
    let address = format!("127.0.0.1:{}", low.port);
    let node = nested(vec![Value::bulk(&low.info("run_id").unwrap()), Value::bulk(&address)]);
    let expected = vec![Value::bulk(id), nested([0, 8191, 1].map(Value::from).into()), node];
    assert_eq!(low.client().call("RAFT.SHARDGROUP GET"), Value::Array(expected));

    for (slots, error) in [("8000:9000", "both claim the slots"), ("0:8191", "is already running")]
    {
        let refusal = link(&group(slots, "NOW"), high.port).text();
        assert!(refusal.contains(error), "{refusal}");
    }
    assert!(link(&low, free_ports(1)).text().starts_with("ERR failed to connect"));
    assert!(low.client().call("RAFT.SHARDGROUP ADD x").text().contains("mayfly shard"));
}

#[test]
fn local_starts_shards_and_respawns_a_lost_one() {
    let _permit = permit::light();
    let first = free_ports(3);
    let arguments = format!("local --shards 3 --nodes 1 --port {first} --http-port 0 --respawn");
    let (mut local, lines) = Process::start_with_lines(&binary(), &arguments);
    let next_line = || lines.recv_timeout(Duration::from_secs(60)).unwrap();
    let pids = [1, 2, 3].map(|number| {
        let line = next_line();
        let pid = line.split(' ').nth(3).unwrap().to_owned();
        let port = first + number - 1;
        assert_eq!(line, format!("node {number} pid {pid} port {port} shard {number}"));
        pid
    });
    assert_eq!(next_line(), "ready");
    let mut client = Client::connect(first);
    assert_eq!(client.call("SET b 1"), Value::ok());
    assert_eq!(client.call("GET c"), moved("c", first + 1));
    assert_eq!(client.call("GET a"), moved("a", first + 2));

    let pid = rustix::process::Pid::from_raw(pids[2].parse().unwrap()).unwrap();
    rustix::process::kill_process(pid, Signal::KILL).unwrap();
    assert!(next_line().ends_with(" shard 3 respawned"));
    let set = || Client::try_connect(first + 2).and_then(|mut it| it.try_call("SET a 1"));
    wait::until_true("the lost shard's slots", LONG, || set().is_ok_and(|it| it == Value::ok()));
    local.stop();
}
