//! Cluster clients and Redis's tools on `mayfly local --shards 3`.
//!
//! All clients run at once. Each works in rounds, which it counts in the key `rounds:<name>`, and
//! follows the key `phase`:
//!
//! | phase | the test | the clients |
//! |---|---|---|
//! | `moving` | migrates every slot | see no error, and each increment runs once |
//! | `moved` | | check that their subscriptions and blocked commands have followed |
//! | `killing` | kills a leader during a migration | may see errors and repeats, but must recover |
//! | `done` | | check that no acknowledged increment is lost, and exit |

use std::sync::mpsc::Receiver;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use redis::cluster::{ClusterClient, ClusterConnection};
use redis::{Commands, RedisResult};
use rustix::process::{Pid, Signal, kill_process};

use crate::client::{Client, Value, try_call};
use crate::process::{Process, binary, free_ports, run_tool};
use crate::scenario::{PASSED, next_line, node_line, python_line};
use crate::wait::{self, LONG};

const NODES: u16 = 9;
const CLIENTS: [&str; 6] =
    ["redis-py", "valkey-glide", "ioredis", "node-redis", "bullmq", "redis-rs"];

/// The initial slots of the three shards.
const RANGES: [(u16, u16); 3] = [(0, 5460), (5461, 10922), (10923, 16383)];

/// Two hash tags for each of these ranges.
const TAGS: [char; 6] = ['b', 'f', 'c', 'g', 'a', 'd'];

struct Stage {
    first: u16,
    /// The supervisor, and its output.
    _local: (Process, Receiver<String>),
    programs: Vec<(Process, Receiver<String>)>,
    redis_rs: Option<JoinHandle<()>>,
}

#[test]
fn cluster_clients_follow_migrations_and_failovers() {
    let _permit = support::permit::heavy();
    let mut stage = Stage::start();
    stage.check_tools();
    stage.start_clients();
    // The first shard is left without slots, and then gets some again.
    for (range, source, target) in [(0, 0, 1), (2, 2, 0), (1, 1, 2)] {
        stage.migrate(RANGES[range], source, target);
        stage.wait_for_rounds();
    }
    stage.enter("moved");
    stage.enter("killing");
    stage.kill_leader_while_migrating(RANGES[0], 1, 2);
    stage.wait_for_rounds();
    stage.finish();
}

impl Stage {
    fn start() -> Self {
        let first = free_ports(NODES);
        let arguments = format!("local --shards 3 --port {first} --respawn --layout folded");
        let (local, lines) = Process::start_with_lines(&binary(), &arguments);
        while next_line(&lines).unwrap_or_else(|| panic!("{}", local.complaints())) != "ready" {}
        Self { first, _local: (local, lines), programs: Vec::new(), redis_rs: None }
    }

    fn ports(&self, shard: u16) -> [u16; 3] {
        [0, 1, 2].map(|node| self.first + 3 * shard + node)
    }

    /// Runs a command on the first node of a shard that can, following one redirect.
    fn call(&self, shard: u16, command: &str) -> Value {
        let call = |port| try_call(port, command);
        let routed = |port| match call(port)? {
            Value::Error(text) if text.starts_with("MOVED") => {
                call(text.rsplit_once(':')?.1.parse().ok()?)
            }
            reply => Some(reply),
        };
        wait::until(command, LONG, || {
            self.ports(shard)
                .into_iter()
                .filter_map(routed)
                .find(|it| !matches!(it, Value::Error(_)))
        })
    }

    fn start_clients(&mut self) {
        self.call(0, "SET phase moving");
        let ports = [0, 1, 2].map(|shard| self.ports(shard)[1].to_string()).join(" ");
        for line in [python_line("sharded.py"), node_line("sharded.mjs")] {
            let (program, arguments) = line.split_once(' ').unwrap();
            self.programs.push(Process::start_with_lines(program, &format!("{arguments} {ports}")));
        }
        let port = self.first;
        self.redis_rs = Some(thread::spawn(move || redis_rs(port)));
        self.wait_for_rounds();
    }

    fn enter(&mut self, phase: &str) {
        self.call(0, &format!("SET phase {phase}"));
        self.wait_for_rounds();
    }

    /// Waits until each client has begun and finished another round.
    fn wait_for_rounds(&mut self) {
        let rounds = |stage: &Self, name| -> u64 {
            stage.call(0, &format!("GET rounds:{name}")).text().parse().unwrap_or(0)
        };
        for (name, before) in CLIENTS.map(|name| (name, rounds(self, name))) {
            wait::until_true(&format!("two rounds of {name}"), 4 * LONG, || {
                for (program, _) in &mut self.programs {
                    assert!(program.is_running(), "{}", program.complaints());
                }
                assert!(!self.redis_rs.as_ref().is_some_and(JoinHandle::is_finished));
                rounds(self, name) >= before + 2
            });
        }
    }

    /// Asks for a migration. The request is refused while an earlier one is still running.
    fn request_migration(&self, (first, last): (u16, u16), source: u16, target: u16) {
        let id = self.call(target, "CLUSTER MYID").text();
        let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {first} {last} NODE {id}");
        for port in self.ports(source) {
            _ = Client::try_connect(port).and_then(|mut client| client.try_call(&command));
        }
    }

    /// Repeats the request until the target serves the slots, since an election aborts it.
    fn migrate(&self, range: (u16, u16), source: u16, target: u16) {
        let tag = TAGS[2 * RANGES.iter().position(|it| *it == range).unwrap()];
        wait::until_true("the migration", LONG, || {
            self.request_migration(range, source, target);
            let client = Client::try_connect(self.ports(target)[0]);
            client.and_then(|mut it| it.try_call(&format!("GET {tag}"))).ok() == Some(Value::Null)
        });
    }

    fn kill_leader_while_migrating(&self, range: (u16, u16), source: u16, target: u16) {
        let pid = wait::until("the leader", LONG, || {
            let mut nodes = self.ports(source).into_iter().map(Client::connect);
            nodes.find_map(|mut node| {
                node.info("raft_role").filter(|role| role == "leader")?;
                Pid::from_raw(node.info("process_id")?.parse().ok()?)
            })
        });
        self.request_migration(range, source, target);
        kill_process(pid, Signal::KILL).unwrap();
        self.migrate(range, source, target);
    }

    fn finish(mut self) {
        self.call(0, "SET phase done");
        for (program, lines) in &mut self.programs {
            let lines = std::iter::from_fn(|| next_line(lines)).inspect(|line| println!("{line}"));
            // A library may still log after the verdict.
            assert_eq!(lines.filter(|line| line == PASSED).count(), 1, "{}", program.complaints());
        }
        self.redis_rs.take().unwrap().join().unwrap();
        self.check_tools();
    }

    /// Runs redis-cli and redis-benchmark, of the distribution and of the reference.
    fn check_tools(&self) {
        let (port, address) = (self.first, format!("127.0.0.1:{}", self.first));
        for folder in ["", support::servers::redis().trim_end_matches("redis-server")] {
            let cli = |arguments: &str| run_tool(&format!("{folder}redis-cli"), arguments);
            // Shards take a moment to report a new leader or member to each other.
            wait::until_true("redis-cli --cluster check", LONG, || {
                let (success, printed) = cli(&format!("--cluster check {address}"));
                success && printed.matches("2 additional replica(s)").count() == 3
            });
            for tag in TAGS {
                assert_eq!(cli(&format!("-c -p {port} SET cli:{{{tag}}} {tag}")).1, "OK\n");
            }
            let (success, printed) = cli(&format!("--cluster info {address}"));
            assert!(success && printed.contains(" keys in 3 masters"), "{printed}");
            let (success, printed) = cli(&format!("--cluster call {address} PING"));
            assert!(success && printed.matches(": PONG").count() == NODES.into(), "{printed}");
            let arguments = format!("--cluster -p {port} -q -n 300 -c 6 -t set,get,lpush,mset");
            let (success, printed) = run_tool(&format!("{folder}redis-benchmark"), &arguments);
            assert!(success && printed.matches("requests per second").count() == 4, "{printed}");
        }
    }
}

fn redis_rs(port: u16) {
    let client = ClusterClient::new([format!("redis://127.0.0.1:{port}/")]).unwrap();
    let mut connection = client.get_connection().unwrap();
    let keys = TAGS.map(|tag| format!("redis-rs:{{{tag}}}"));
    let () = connection.mset(&keys.each_ref().map(|key| (key, 0))).unwrap();
    let mut counts = keys.map(|key| (key, 0));
    let phase = |connection: &mut ClusterConnection| -> String {
        wait::until("the phase", LONG, || connection.get("phase").ok())
    };
    while phase(&mut connection) != "done" {
        match count(&mut connection, &mut counts) {
            Ok(true) => {}
            outcome => {
                assert!(["killing", "done"].contains(&&*phase(&mut connection)), "{outcome:?}");
                println!("redis-rs, after the kill: {outcome:?}");
            }
        }
        wait::rest(Duration::from_millis(20));
    }
    for (key, acknowledged) in counts {
        assert!(connection.get::<_, u64>(&key).unwrap() >= acknowledged, "{key}");
    }
}

/// Increments each counter in two ways, and returns whether each ran exactly once. The synchronous
/// cluster client has no transactions, and its pipelines do not follow MOVED.
fn count(connection: &mut ClusterConnection, counts: &mut [(String, u64)]) -> RedisResult<bool> {
    const INCREMENT: &str = "return redis.call('INCR', KEYS[1])";
    let mut is_exact = true;
    for (key, count) in counts {
        let plain: u64 = connection.incr(&*key, 1)?;
        let scripted = redis::cmd("EVAL").arg(INCREMENT).arg(1).arg(&*key).query(connection)?;
        is_exact &= [plain, scripted] == [*count + 1, *count + 2];
        *count = scripted;
    }
    connection.incr::<_, _, u64>("rounds:redis-rs", 1).map(|_| is_exact)
}
