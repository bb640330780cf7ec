//! A store that is filled to its limit with compressed data keeps every key through all that moves
//! them. Each node runs in a memory cgroup, or else its peak memory is checked.
//!
//! `MAYFLY_STORE_MEGABYTES` sets the limit of a node. The default is 256.

use std::time::Instant;

use support::cgroup::Cgroup;
use support::client::{Client, Value, encode};
use support::node::Node;
use support::permit;
use support::process::{binary, peak_memory, run_tool, variable};
use support::rng::Rng;
use support::scratch::Scratch;
use support::shards::Shards;
use support::wait::{self, LONG};

const NODES: usize = 3;
const PIPELINE: usize = 200;

/// Sessions, jobs and a few pages, all of which shrink to about a third.
struct Data {
    digits: Vec<u8>,
    /// The numbers of the keys that the store has accepted.
    held: Vec<usize>,
}

impl Data {
    fn new() -> Self {
        let mut rng = Rng::new(1);
        let digits = (0..1 << 18).flat_map(|_| format!("{:016x}", rng.next()).into_bytes());
        Self { digits: digits.collect(), held: Vec::new() }
    }

    fn is_hash(number: usize) -> bool {
        number % 2 == 1
    }

    fn value(&self, number: usize) -> Vec<u8> {
        let len = match number % 1000 {
            0..2 => 200_000,
            2..20 => 20_000,
            _ => 200 + number % 13 * 100,
        };
        let own = &self.digits[number * 7919 % (self.digits.len() - len)..][..len];
        [&self.digits[..200], own, &vec![b' '; len / 2]].concat()
    }

    /// Writes until the store refuses a key, by when it must have compressed nearly all values.
    fn fill(&mut self, client: &mut Client) {
        for first in (0..).step_by(PIPELINE) {
            let write = |number| {
                let (key, value) = (format!("k{number}"), self.value(number));
                match Self::is_hash(number) {
                    true => encode(&[b"HSET", key.as_bytes(), b"name", b"mail", b"data", &value]),
                    false => encode(&[b"SET", key.as_bytes(), &value]),
                }
            };
            client.send(&Vec::from_iter((first..first + PIPELINE).map(write)).concat()).unwrap();
            let before = self.held.len();
            for number in first..first + PIPELINE {
                match client.receive().unwrap() {
                    Value::Error(why) => assert!(why.starts_with("OOM"), "{why}"),
                    _ => self.held.push(number),
                }
            }
            if self.held.len() < before + PIPELINE {
                let plain = self.held.len() - client.number::<usize>("compressed_values");
                assert!(plain < self.held.len() / 25, "{plain} of {} are plain", self.held.len());
                return client.wait_for("compressed_values", &self.held.len().to_string());
            }
        }
    }

    #[track_caller]
    fn check(&self, node: &Node) {
        let mut client = node.client();
        assert_eq!(client.call("DBSIZE").text(), self.held.len().to_string());
        for numbers in self.held.chunks(PIPELINE) {
            let read = |number: &usize| match Self::is_hash(*number) {
                true => format!("HGET k{number} data"),
                false => format!("GET k{number}"),
            };
            let replies = client.pipeline(&Vec::from_iter(numbers.iter().map(read))).unwrap();
            for (number, reply) in numbers.iter().zip(replies) {
                let is_intact = matches!(&reply, Value::Bulk(it) if **it == self.value(*number));
                assert!(is_intact, "k{number}: {:.200}", reply.text());
            }
        }
    }
}

struct Store {
    shards: Shards,
    /// They are removed after the nodes have ended.
    cgroups: Vec<Cgroup>,
    megabytes: u64,
    began: Instant,
}

impl Store {
    fn confine(&mut self, shard: usize, nodes: impl IntoIterator<Item = usize>) {
        for node in nodes {
            let Some(cgroup) = Cgroup::below_own(self.megabytes) else { return };
            cgroup.add(self.shards.shards[shard][node].pid());
            self.cgroups.push(cgroup);
        }
    }

    fn tool(&self, line: &str) {
        let line = format!("{line} -p {}", self.shards.ports(0)[0]);
        let (succeeded, output) = run_tool(&binary(), &line);
        assert!(succeeded, "{line}: {output}");
    }

    /// Waits until a shard has all its nodes, and reads every key from one of them.
    #[track_caller]
    fn check(&mut self, step: &str, data: &Data, (shard, node): (usize, usize)) {
        let cluster = &mut self.shards.shards[shard];
        for node in cluster.iter() {
            wait::until_true("a node with the data", 10 * LONG, || is_ready(node));
        }
        data.check(&cluster[node]);
        cluster.check_alive();
        let peak = cluster.iter().map(|it| peak_memory(it.pid()) >> 20).max().unwrap();
        let [used, plain] = ["used_memory", "compressed_plain_bytes"]
            .map(|it| cluster[node].number::<u64>(it) >> 20);
        let time = self.began.elapsed();
        println!("{step}: {plain} MiB in {used}, with a peak of {peak}, after {time:.0?}");
        assert!(!self.cgroups.is_empty() || peak < self.megabytes, "{step}");
        assert!(used > self.megabytes / 2 && plain > 2 * used, "{step}");
    }
}

fn is_ready(node: &Node) -> bool {
    support::client::try_call(node.port, "RAFT.WAIT_READY 1000") == Some(Value::ok())
}

#[test]
fn it_survives_a_replacement_a_cold_start_a_flush_and_the_removal_of_its_shard() {
    let _permit = permit::whole_machine();
    let megabytes = variable("MAYFLY_STORE_MEGABYTES").unwrap_or(256);
    let options = format!("--memory-limit {megabytes}mb --compress-values yes");
    let shards = Shards::start_with(1, NODES as u16, &options);
    let mut store = Store { shards, cgroups: Vec::new(), megabytes, began: Instant::now() };
    store.confine(0, 0..NODES);
    store.shards.shards[0].iter().for_each(Node::wait_for_level);
    let mut data = Data::new();
    data.fill(&mut store.shards.shards[0].client(0));
    store.check("full", &data, (0, 0));

    let leader = store.shards.shards[0].leader();
    store.shards.restart(0, leader);
    store.confine(0, [leader]);
    store.check("replacement", &data, (0, leader));

    let folder = Scratch::folder("backups");
    store.tool(&format!("backup {folder}"));
    store.shards.options = format!("{options} --load {folder}");
    store.shards.restart_shard(0);
    store.confine(0, 0..NODES);
    store.check("cold start", &data, (0, 1));

    assert_eq!(store.shards.shards[0].client(0).call("FLUSHALL"), Value::ok());
    store.tool("restore --snapshot --keep-existing --yes");
    store.check("undo", &data, (0, 2));

    store.shards.options = options;
    let added = store.shards.add(NODES as u16);
    store.confine(added, 0..NODES);
    store.tool(&format!("shard add {} --yes", Shards::name(added)));
    store.tool(&format!("shard remove {} --yes", Shards::name(0)));
    store.check("removal", &data, (added, 0));
}
