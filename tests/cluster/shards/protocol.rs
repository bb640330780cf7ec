//! What a client sees from a node of a shard. The replies are those of a Redis 8.8 cluster.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use mayfly::base::limits::SLOT_HOLD_MS_MAX;
use mayfly::shard::{self, Enrollment, Incarnation, Request, Shard, SlotSet, View};
use rustix::process::Signal;
use support::client::{Client, Value};
use support::process::free_ports;
use support::shards::{Shards, slot_of};
use support::wait::{self, LONG};

const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";
const ABORTED: &str = "EXECABORT Transaction discarded because of previous errors.";

fn check(client: &mut Client, cases: &[(&str, &str)]) {
    for (command, expected) in cases {
        assert_eq!(client.call(command).text(), *expected, "{command}");
    }
}

fn confirmation(kind: &str, channel: &str, count: i64) -> Value {
    Value::Array(vec![Value::bulk(kind), Value::bulk(channel), count.into()])
}

#[test]
fn all_nodes_show_the_same_topology_and_a_dead_shard_leaves_it_usable() {
    let mut shards = Shards::start(2, 2);
    let empty = shards.add(1);
    let ports: Vec<u16> = (0..3).flat_map(|shard| shards.ports(shard)).collect();
    let mut clients: Vec<_> = ports.iter().map(|port| shards.connect(*port)).collect();
    let nodes = wait::until("the same topology on all nodes", LONG, || {
        let shown = |client: &mut Client| {
            let nodes = client.call("CLUSTER NODES").text().replace("myself,", "");
            (nodes, client.call("CLUSTER SLOTS"), client.call("CLUSTER INFO").text())
        };
        let all: Vec<_> = clients.iter_mut().map(shown).collect();
        let is_same = |(nodes, slots, info): &(String, Value, String)| {
            (nodes, slots) == (&all[0].0, &all[0].1) && info.contains("cluster_state:ok")
        };
        all.iter().all(is_same).then(|| all[0].0.clone())
    });
    let masters = nodes.lines().filter(|line| line.contains(" master "));
    let slots: Vec<_> = masters.map(|line| line.rsplit(' ').next().unwrap()).collect();
    assert_eq!(slots, ["0-8191", "8192-16383", "connected"], "{nodes}");
    let ids = [0, 1, 2].map(|position| clients[position].call("CLUSTER MYSHARDID"));
    assert!(ids[0] == ids[1] && ids[1] != ids[2], "{ids:?}");

    shards.kill_shard(1);
    let mut client = shards.shards[empty].client(0);
    wait::until_true("the failure", LONG, || {
        let info = client.call("CLUSTER INFO").text();
        info.contains("cluster_state:ok") && info.contains("cluster_slots_fail:8192")
    });
    assert!(client.call("CLUSTER NODES").text().contains("disconnected 8192-16383"));
    assert!(matches!(client.call("CLUSTER SLOTS"), Value::Array(ranges) if ranges.len() == 2));
}

#[test]
fn commands_that_a_node_handles_itself_are_routed() {
    let shards = Shards::start_with(2, 1, "--cluster-enabled no");
    let mut client = shards.shards[0].client(0);
    // `b` and `f` are in two slots of the first shard, and `a` is in the second.
    let moved = &format!("MOVED {} 127.0.0.1:{}", slot_of("a"), shards.ports(1)[0]);
    let migrate = |keys| format!("MIGRATE 127.0.0.1 {} {keys}", shards.ports(1)[0]);
    assert_eq!(client.info("redis_mode").as_deref(), Some("cluster"));
    assert_eq!(client.info("cluster_enabled").as_deref(), Some("1"));
    #[rustfmt::skip]
    check(&mut client, &[
        ("READONLY", "OK"), ("ASKING", "OK"), ("GET a", moved),
        ("SELECT 1", "ERR SELECT is not allowed in cluster mode"),
        ("SSUBSCRIBE a", moved), ("SSUBSCRIBE b f", CROSS_SLOT), ("SPUBLISH a x", moved),
        ("MEMORY USAGE a", moved), ("OBJECT ENCODING a", moved),
        ("WATCH a", moved), ("WATCH b f", CROSS_SLOT),
        (&migrate("a 0 1000"), moved), (&migrate("b 0 1000"), "NOKEY"),
        (&migrate(" 0 1000 KEYS b f"), CROSS_SLOT),
        ("MULTI", "OK"), ("SET b 1", "QUEUED"), ("SET a 1", moved), ("EXEC", ABORTED),
        ("MULTI", "OK"), ("MSET b 1 f 1", CROSS_SLOT), ("EXEC", ABORTED),
        ("MULTI", "OK"), ("SSUBSCRIBE a", moved), ("EXEC", ABORTED),
        ("MULTI", "OK"), ("SET b 1", "QUEUED"), ("SET f 1", "QUEUED"), ("EXEC", CROSS_SLOT),
        ("EXISTS b", "0"),
    ]);
    assert_eq!(client.call("SUNSUBSCRIBE a"), confirmation("sunsubscribe", "a", 0));
    // The failed SELECT leaves the later commands in database 0.
    check(&mut client, &[("MULTI", "OK"), ("SELECT 1", "QUEUED"), ("INCR b", "QUEUED")]);
    let refusal = Value::Error("ERR SELECT is not allowed in cluster mode".into());
    assert_eq!(client.call("EXEC"), Value::Array(vec![refusal, 1.into()]));
}

#[test]
fn command_tips_send_scripts_functions_and_users_to_all_shards() {
    let shards = Shards::start(1, 1);
    let mut client = shards.shards[0].client(0);
    let cases = [("script|load", "nodes"), ("function|load", "shards"), ("acl|setuser", "nodes")];
    for (name, scope) in cases {
        let Value::Array(all) = client.call(&format!("COMMAND INFO {name}")) else { panic!() };
        let tips = [&format!("request_policy:all_{scope}"), "response_policy:all_succeeded"];
        let tips = Value::Array(tips.map(Value::bulk).to_vec());
        assert!(matches!(&all[0], Value::Array(fields) if fields[7] == tips), "{name}: {all:?}");
    }
}

#[test]
fn the_sentinel_port_and_maintenance_notifications_name_only_the_own_shard() {
    let mut shards = Shards::start_with(1, 3, "--maint-notifications-endpoint 127.0.0.1:1");
    let sentinel = free_ports(1);
    shards.options = format!("--sentinel-port {sentinel}");
    let other = shards.add(1);
    let address = Client::connect(sentinel).call("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
    let port = Value::bulk(&shards.ports(other)[0].to_string());
    assert_eq!(address, Value::Array(vec![Value::bulk("127.0.0.1"), port]));

    let mut client = shards.shards[0].client(0);
    client.call("HELLO 3");
    assert_eq!(client.call("CLIENT MAINT_NOTIFICATIONS ON"), Value::ok());
    shards.shards[0].nodes[0].signal(Signal::TERM);
    let Value::Array(notice) = client.receive().unwrap() else { panic!("no notification") };
    let is_named = |port: &u16| notice[3].text() == format!("127.0.0.1:{port}");
    assert!(shards.ports(0)[1..].iter().any(is_named), "{notice:?}");
}

#[test]
fn subscribers_of_a_moved_slot_are_unsubscribed_after_its_last_message() {
    let shards = Shards::start(2, 2);
    let mut subscriber = shards.shards[0].client(1);
    assert_eq!(subscriber.call("SSUBSCRIBE b"), confirmation("ssubscribe", "b", 1));
    assert_eq!(subscriber.call("SSUBSCRIBE f"), confirmation("ssubscribe", "f", 2));
    assert_eq!(subscriber.call("SUBSCRIBE b"), confirmation("subscribe", "b", 1));
    let mut publisher = shards.shards[0].client(0);
    let message = |parts: [&str; 3]| Value::Array(parts.map(Value::bulk).to_vec());
    let mut silent = shards.shards[0].client(1);
    silent.send_command("CLIENT REPLY OFF");
    assert_eq!(silent.call("SSUBSCRIBE b"), confirmation("ssubscribe", "b", 1));
    publisher.call("SPUBLISH b last");
    shards.migrate("b", 0, 1);
    assert_eq!(silent.receive().unwrap(), message(["smessage", "b", "last"]));
    assert_eq!(silent.receive().unwrap(), confirmation("sunsubscribe", "b", 0));
    assert_eq!(subscriber.receive().unwrap(), message(["smessage", "b", "last"]));
    assert_eq!(subscriber.receive().unwrap(), confirmation("sunsubscribe", "b", 1));
    assert!(subscriber.call("SSUBSCRIBE b").text().starts_with("MOVED "));
    publisher.call("SPUBLISH f kept");
    assert_eq!(subscriber.receive().unwrap(), message(["smessage", "f", "kept"]));
    publisher.call("PUBLISH b kept");
    assert_eq!(subscriber.receive().unwrap(), message(["message", "b", "kept"]));
}

/// Without holds, the source and the target would redirect to each other during each handover.
#[test]
fn writers_do_not_bounce_between_source_and_target() {
    let _permit = support::permit::heavy();
    let shards = Shards::start(2, 1);
    let (ports, is_done) = ([shards.ports(0)[0], shards.ports(1)[0]], AtomicBool::new(false));
    let moves = AtomicU64::new(0);
    let write = |commands: &[&str]| {
        let commands: Vec<_> = commands.iter().map(|it| it.to_string()).collect();
        let (mut clients, mut at, mut count) = (ports.map(Client::connect), 0, 0);
        while !is_done.load(Relaxed) {
            let (started, before, mut redirects) = (Instant::now(), moves.load(Relaxed), 0);
            let is_moved = |reply: &Value| reply.text().starts_with("MOVED ");
            while clients[at].pipeline(&commands).unwrap().iter().any(is_moved) {
                (at, redirects) = (1 - at, redirects + 1);
            }
            let holds = started.elapsed().as_millis() as u64 / SLOT_HOLD_MS_MAX;
            // A slow writer may meet several migrations, or a hold that times out.
            assert!(redirects <= 3 * (moves.load(Relaxed) - before + 1 + holds), "{redirects}");
            count += 1;
        }
        count
    };
    let writers: [&[&str]; 3] = [
        &["INCR b"],
        &["MULTI", "INCR b", "EXEC"],
        &["EVAL return(redis.call('INCR',KEYS[1])) 1 b"],
    ];
    let total: i64 = thread::scope(|scope| {
        let writers = writers.map(|commands| scope.spawn(|| write(commands)));
        let mover = scope.spawn(|| {
            for source in [0, 1, 0, 1] {
                moves.fetch_add(1, Relaxed);
                shards.migrate("b", source, 1 - source);
            }
        });
        let moved = mover.join();
        is_done.store(true, Relaxed);
        moved.unwrap();
        writers.map(|writer| writer.join().unwrap()).iter().sum()
    });
    assert_eq!(shards.client().call("GET b").text(), total.to_string());
}

/// The test plays the source of a migration, so that it can delay the handover.
pub(super) struct Source {
    state: Option<Shard>,
    target: Client,
}

impl Source {
    const JOB: u128 = 7;

    /// Takes the slots above 8191, and starts to migrate that of `key`.
    pub fn copying(target: Client, key: &str) -> Self {
        let mut source = Self { state: None, target };
        source.apply(Request::Enroll(Enrollment {
            name: "source".to_owned(),
            incarnation: Incarnation { number: 1, cluster: 1 },
            initial_slots: SlotSet::share(1, 2),
            expected: Vec::new(),
            has_seeds: false,
        }));
        let target = source.gossip();
        let (id, slots) = (Self::JOB, SlotSet::from_iter([slot_of(key)]));
        source.apply(Request::Migrate { id, target: target.name.clone(), slots: slots.clone() });
        source.apply(Request::Start { id });
        let state = source.state.as_ref().unwrap();
        let (epoch, view) = (state.sending().unwrap().epoch, state.view().clone());
        let to = target.own().incarnation.cluster;
        source.send(&Request::Accept { id, slots, epoch, view, to });
        source
    }

    /// The target has sealed its copy afterwards, and has not heard of the handover.
    pub fn seal(&mut self) {
        self.apply(Request::Freeze { id: Self::JOB });
        let view = self.send(&Request::Seal { id: Self::JOB, units: 0 });
        self.apply(Request::Learn { view, to: None });
    }

    fn apply(&mut self, request: Request) {
        shard::apply(&mut self.state, &request).unwrap();
    }

    fn send(&mut self, request: &Request) -> View {
        match self.target.call_argv(&[b"RAFT.SHARD", b"APPLY", &shard::encode(request)]) {
            Value::Bulk(view) => shard::decode(&view).unwrap(),
            refusal => panic!("{refusal:?}"),
        }
    }

    fn gossip(&mut self) -> View {
        let view = self.state.as_ref().unwrap().view().clone();
        let view = self.send(&Request::Learn { view, to: None });
        self.apply(Request::Learn { view: view.clone(), to: None });
        view
    }
}

#[test]
fn commands_for_a_moving_slot_wait_for_the_handover_but_not_forever() {
    let mut shards = Shards::plan(1, 1, "--shard-slots 0-8191");
    shards.start_next();
    assert_eq!(shards.connect(shards.ports(0)[0]).call("RAFT.WAIT_READY 25000"), Value::ok());
    let connect = || shards.shards[0].client(0);
    let mut source = Source::copying(connect(), "a");
    source.seal();
    let limit = Duration::from_millis(SLOT_HOLD_MS_MAX);

    // The source has no nodes, so there is no address to redirect to.
    let replies = connect().pipeline(&["GET a", "SET a 1", "INCR b"].map(String::from)).unwrap();
    let down = Value::Error("CLUSTERDOWN The cluster is down".into());
    assert_eq!(replies, [down.clone(), down, 1.into()]);

    let started = Instant::now();
    let cases = [
        ("PING\r\nGET {a}1", Value::Null),
        ("PING\r\nEVAL return(1) 1 a", 1.into()),
        ("PING\r\nSSUBSCRIBE a", confirmation("ssubscribe", "a", 1)),
        ("MULTI\r\nINCR a\r\nEXEC", Value::Array(vec![1.into()])),
    ];
    let held = cases.map(|(commands, expected)| {
        let mut client = connect();
        client.send(format!("{commands}\r\n").as_bytes()).unwrap();
        // The node has parsed the last command by the time it sends the replies before it.
        commands.lines().skip(1).for_each(|_| _ = client.receive().unwrap());
        (client, expected)
    });
    let mut leaving = connect();
    leaving.send(b"PING\r\nGET a\r\n").unwrap();
    leaving.receive().unwrap();
    drop(leaving);
    assert_eq!(connect().call("INCR b"), 2.into());
    source.gossip();
    // On a stalled machine, the holds may have timed out.
    let is_late = started.elapsed() >= limit;
    for (mut client, expected) in held {
        let reply = client.receive().unwrap();
        assert!(reply == expected || is_late, "{reply:?}");
    }
}

#[test]
fn no_command_overtakes_a_redirected_one_when_its_slot_arrives() {
    let mut shards = Shards::plan(1, 1, "--shard-slots 0-8191");
    shards.start_next();
    let connect = || shards.connect(shards.ports(0)[0]);
    let mut client = connect();
    assert_eq!(client.call("RAFT.WAIT_READY 25000"), Value::ok());
    let mut source = Source::copying(connect(), "a");
    assert_eq!(client.call("INCR f"), 1.into());
    client.send(b"INCR a\r\nBLPOP b 0\r\nINCR a\r\nINCR f\r\n").unwrap();
    let refusal = client.receive().unwrap();
    source.seal();
    source.gossip();
    connect().call("RPUSH b x");
    let [_, second, other] = [(); 3].map(|()| client.receive().unwrap());
    assert_eq!([second, other], [refusal, 2.into()]);
    let repeated = client.pipeline(&["INCR a", "INCR a"].map(String::from)).unwrap();
    assert_eq!(repeated, [1.into(), 2.into()]);
}

#[test]
fn no_command_overtakes_a_redirected_one_across_a_whole_migration() {
    let shards = Shards::start_with(2, 1, "");
    let [mut plain, mut queuing, mut other] = [(); 3].map(|()| shards.shards[0].client(0));
    plain.send(b"INCR a\r\nBLPOP b 0\r\nINCR a\r\n").unwrap();
    queuing.send(b"MULTI\r\nINCR a\r\nEXEC\r\nBLPOP b 0\r\nINCR a\r\n").unwrap();
    shards.shards[0][0].wait_for("blocked_clients", "2");
    shards.migrate("a", 1, 0);
    other.call("RPUSH b x y");
    for (client, count) in [(&mut plain, 3), (&mut queuing, 5)] {
        let replies = Vec::from_iter((0..count).map(|_| client.receive().unwrap()));
        assert!(replies[count - 1].text().contains("MOVED "), "{replies:?}");
    }
    assert_eq!([plain.call("INCR a"), queuing.call("INCR a")], [1.into(), 2.into()]);
}

#[test]
fn no_command_overtakes_a_redirect_that_its_client_has_not_read() {
    let shards = Shards::start_with(2, 1, "");
    let [mut writer, mut reader] = [(); 2].map(|()| shards.shards[0].client(0));
    writer.send_command("INCR a");
    writer.socket().peek(&mut [0]).unwrap();
    let (mut sent_at, mut has_paused) = (Instant::now(), false);
    std::thread::scope(|scope| {
        scope.spawn(|| shards.migrate("a", 1, 0));
        support::wait::until_true("the disconnect", support::wait::LONG, || {
            // A client that only reads is not disconnected.
            reader.send_command("GET a");
            has_paused |=
                std::mem::replace(&mut sent_at, Instant::now()).elapsed().as_millis() > 400;
            let clients = shards.shards[0].client(0).call("CLIENT LIST").text();
            has_paused || writer.send(b"INCR a\r\n").is_err() || !clients.contains("cmd=incr")
        });
    });
    assert!(shards.client().call("GET a") == Value::Null || has_paused);
    reader.send_command("PING");
    while reader.receive().unwrap().text() != "PONG" {}
}

#[test]
fn a_client_that_awaits_its_replies_stays_connected_when_its_slot_arrives() {
    let mut shards = Shards::plan(1, 1, "--shard-slots 0-8191");
    shards.start_next();
    let connect = || shards.connect(shards.ports(0)[0]);
    let (mut client, mut queuing) = (connect(), connect());
    assert_eq!(client.call("RAFT.WAIT_READY 25000"), Value::ok());
    let mut source = Source::copying(connect(), "a");
    let refusal = client.call("INCR a");
    // Only the write makes this transaction follow the redirected read.
    let commands = ["GET a", "MULTI", "GET a", "FLUSHALL", "EXEC", "PING"];
    let [.., exec, ping] = commands.map(|it| queuing.call(it));
    assert_eq!((&exec, &ping.text()[..]), (&refusal, "PONG"));
    source.seal();
    source.gossip();
    // This takes several receives.
    let pipeline = vec!["INCR a".to_owned(); 10_000];
    let mut replies = client.pipeline(&pipeline).unwrap();
    if replies.iter().all(|it| *it == refusal) {
        replies = client.pipeline(&pipeline).unwrap();
    }
    assert!(replies.into_iter().eq((1..=10_000).map(Value::from)));
}
