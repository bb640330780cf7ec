//! Sends the same random commands to a cluster of three nodes and to a reference, Redis 8.8 or
//! Valkey 9.1: every reply must be the same, and so must all data afterwards. Names and comments
//! here say `redis` for either reference.
//!
//! Run it with `cargo test --test differential -- --nocapture` or `tests/run full`. `excluded.txt`
//! lists the excluded commands, with reasons. In `tests/support/differential`, `grammar.txt` and
//! `words.rs` define the commands, and [`differences`] and [`avoided`] list the known differences,
//! with reasons.
//!
//! `MAYFLY_DIFF_COMMANDS` sets the number of commands, `MAYFLY_DIFF_SEED` the first sequence, and
//! `MAYFLY_DIFF_FAMILY` comma-separated name prefixes that select command families. With
//! `MAYFLY_DIFF_SECONDS`, the run lasts at least that long, and fails if there is an election. A
//! failing sequence is shrunk and printed as redis-cli commands.
//!
//! `MAYFLY_DIFF_MODULES` has the comma-separated paths of modules to load into Redis. A family that
//! needs a module is left out without it.
//!
//! All nodes must have the same digest after each sequence. At the end the logs are compacted, and
//! a node that joins from a snapshot must have that digest too.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod blocked;
mod compressor;
mod docs;
mod forwarded;
mod keyspace;
mod observed;
mod pair;
mod rare;
mod replica;
mod shrink;
mod special;

use std::time::Instant;

use support::differential::{
    avoided, compare, differences, generate, grammar, reference, scripts, wire,
};
use support::{client, cluster, process, wait};

use cluster::{Cluster, Layout, Node};
use generate::{Generator, Step};
use pair::{Difference, Failure, Pair, Ports};
use process::{free_ports, run_tool, variable};
use reference::Reference;
use wait::LONG;
use wire::Connection;

/// Default numbers of commands. An optimised build on two cores runs about 2,000 a second.
const REDIS_COMMANDS: u64 = 150_000;
const VALKEY_COMMANDS: u64 = 100_000;

/// Without pipelines, and with about ten more round trips for each.
const COMPRESSED_COMMANDS: u64 = 8_000;

/// Commands of one sequence: enough that the few keys are used often, and few enough to shrink.
const SEQUENCE: usize = 2_000;

/// Number of sequences between two reports of progress.
const PROGRESS: u64 = 50;

/// The run ends after this many kinds of differences.
const KINDS_MAX: usize = 12;

struct Sides {
    cluster: Cluster,
    /// The shard that the clients connect to, if that is not `cluster`.
    entry: Option<Cluster>,
    _redis: Node,
    ports: Ports,
}

impl Sides {
    fn start(reference: Reference) -> Self {
        // The cluster keeps the permit.
        let _permit = support::permit::heavy();
        Self::around(Cluster::start(Layout::Folded), None, reference)
    }

    fn around(cluster: Cluster, entry: Option<Cluster>, reference: Reference) -> Self {
        let port = free_ports(1);
        let redis =
            support::servers::start(&reference.program(), port, &reference.module_options());
        let mayfly = entry.as_ref().unwrap_or(&cluster).ports();
        Self {
            cluster,
            entry,
            _redis: redis,
            ports: Ports { reference, redis: port, mayfly, compresses: false },
        }
    }

    /// The commands for a seed, without those that cannot be compared.
    fn sequence(&self, generator: &Generator<'_>, seed: u64) -> Vec<Step> {
        let mut steps = generator.sequence(seed, SEQUENCE);
        steps.retain(|step| !avoided::is_avoided(self.ports.reference, step));
        if steps.iter().any(|step| differences::is_among("hello reset", &step.words)) {
            steps.retain(|step| !avoided::needs_resp3(step));
        }
        if self.ports.compresses {
            steps.retain(|step| !differences::is_among("object|encoding", &step.words));
            // Rollbacks end at the first WATCH.
            let mut early = 0..steps.len() / 2;
            steps.retain(|step| {
                early.next().is_none() || !differences::is_among("watch", &step.words)
            });
        }
        if self.entry.is_some() {
            forwarded::keep_comparable(&mut steps);
        }
        steps
    }

    /// Waits until all nodes have the same digest. Returns all digests.
    fn digests(&self) -> Vec<String> {
        let digest = |node: &cluster::Node| node.client().call("RAFT.DEBUG DIGEST").text();
        let deadline = Instant::now() + LONG;
        loop {
            let digests: Vec<String> = self.cluster.nodes.iter().map(digest).collect();
            let are_equal = digests.iter().all(|digest| *digest == digests[0]);
            if are_equal || Instant::now() > deadline {
                return digests;
            }
        }
    }

    /// Runs a sequence on empty servers and compares the resulting data. Returns the number of
    /// known differences and of unblocked commands.
    fn run(&self, steps: &[Step]) -> Result<(u64, u64), Failure> {
        self.run_against(&self.ports, steps)
    }

    fn run_against(&self, ports: &Ports, steps: &[Step]) -> Result<(u64, u64), Failure> {
        let mut pair = Pair::open(ports)?;
        pair.run(steps)?;
        self.compare_data(&pair, steps)
    }

    fn compare_data(&self, pair: &Pair, steps: &[Step]) -> Result<(u64, u64), Failure> {
        let at_end = |failure: Failure| match failure {
            Failure::Differs(mut difference) => {
                difference.step = steps.len();
                Failure::Differs(difference)
            }
            broken => broken,
        };
        if let Some(it) = pair.compressor.as_ref().filter(|_| steps.len() >= SEQUENCE / 2) {
            assert!(
                it.rollbacks > 0 && it.compressed > it.found / 4,
                "{} of {}",
                it.compressed,
                it.found
            );
        }
        let mut probe = pair.probe()?;
        let explained = keyspace::compare_all(&mut probe).map_err(at_end)?;
        let digests = self.digests();
        if digests.iter().any(|digest| *digest != digests[0]) {
            let told = Difference::told("digests", String::new(), digests.join(" "));
            return Err(at_end(told.into()));
        }
        Ok((pair.explained + explained, pair.served))
    }

    /// Shortens a sequence that shows a difference.
    fn shrink(&self, steps: Vec<Step>, found: Difference) -> (Vec<Step>, Difference) {
        shrink::shrink(steps, found, |steps| match self.run(steps) {
            Err(Failure::Differs(difference)) => Some(*difference),
            Err(Failure::Broken(error)) => panic!("while a sequence was made short: {error}"),
            Ok(_) => None,
        })
    }
}

/// DUMP payloads from redis-server for every type, for RESTORE.
fn payloads(redis: u16) -> Vec<Vec<u8>> {
    let long = "x".repeat(70);
    let lines = [
        "SET d:1 12345".to_owned(),
        format!("SET d:2 {long}{long}"),
        "RPUSH d:3 a b 1 2 3".into(),
        "SADD d:4 1 2 3".into(),
        "SADD d:5 a b c".into(),
        "HSET d:6 f1 v1 f2 2".into(),
        format!("HSET d:7 f1 {long}"),
        "ZADD d:8 1 m1 2.5 m2 inf m3".into(),
        format!("ZADD d:9 1 {long} 2 m2"),
        "XADD d:10 3-1 f1 v1".into(),
        "XADD d:10 4-1 f1 v1 f2 v2".into(),
        "XGROUP CREATE d:10 group1 0".into(),
        "XREADGROUP GROUP group1 consumer1 COUNT 1 STREAMS d:10 >".into(),
        "PFADD d:11 a b c d".into(),
        "GEOADD d:12 13.36 38.11 place1".into(),
    ];
    let mut connection = Connection::open(redis).unwrap();
    for line in lines {
        let reply = connection.call(&line.split(' ').collect::<Vec<_>>()).unwrap();
        assert!(!reply.is_error(), "{line}: {reply:?}");
    }
    let dump = |at: u32| connection.call(&["DUMP", &format!("d:{at}")]).unwrap().bytes().to_vec();
    (1..=12).map(dump).collect()
}

/// FUNCTION DUMP payloads from redis-server, for FUNCTION RESTORE: with each library that it
/// accepts, with several, and with none.
fn libraries(redis: u16) -> Vec<Vec<u8>> {
    let mut connection = Connection::open(redis).unwrap();
    let mut call = |words: &[&str]| connection.call(words).unwrap();
    let mut dumps = vec![b"abc".to_vec(), call(&["FUNCTION", "DUMP"]).bytes().to_vec()];
    for text in
        scripts::libraries().iter().filter(|text| !avoided::logs_as_it_loads(text.as_bytes()))
    {
        if call(&["FUNCTION", "LOAD", "REPLACE", text]).is_error() {
            continue;
        }
        dumps.push(call(&["FUNCTION", "DUMP"]).bytes().to_vec());
        if dumps.len() % 3 == 0 {
            call(&["FUNCTION", "FLUSH"]);
        }
    }
    assert!(dumps.len() > 5, "{dumps:?}");
    dumps
}

#[test]
fn a_cluster_answers_as_redis_does_and_its_nodes_agree() {
    compare_with(Sides::start(Reference::Redis), REDIS_COMMANDS);
}

#[test]
fn a_cluster_answers_as_valkey_does_and_its_nodes_agree() {
    compare_with(Sides::start(Reference::Valkey), VALKEY_COMMANDS);
}

#[test]
fn a_cluster_answers_as_redis_does_with_its_values_compressed() {
    let mut sides = Sides::start(Reference::Redis);
    sides.ports.compresses = true;
    compare_with(sides, COMPRESSED_COMMANDS);
}

fn compare_with(mut sides: Sides, commands: u64) {
    let reference = sides.ports.reference;
    let family = std::env::var("MAYFLY_DIFF_FAMILY").unwrap_or_default();
    let mut families = grammar::read(grammar::TEXT).unwrap_or_else(|error| panic!("{error}"));
    let is_wanted = |name: &str| family.split(',').any(|prefix| name.starts_with(prefix));
    families.retain(|each| is_wanted(&each.name) || each.name == "subscriptions");
    families.retain(|family| family.runs_on(sides.ports.redis));
    for family in &mut families {
        family.rules.retain(|rule| rule.only.contains(&reference));
    }
    families.retain(|family| !family.rules.is_empty());
    let payloads = payloads(sides.ports.redis);
    let libraries = libraries(sides.ports.redis);
    let generator = Generator { families: &families, payloads: &payloads, libraries: &libraries };
    let (first, commands) = (
        variable::<u64>("MAYFLY_DIFF_SEED").unwrap_or(1),
        variable::<u64>("MAYFLY_DIFF_COMMANDS").unwrap_or(commands),
    );
    let terms = || sides.cluster.nodes.iter().map(|it| it.info("raft_current_term").unwrap());
    let (seconds, first_terms) =
        (variable::<u64>("MAYFLY_DIFF_SECONDS").unwrap_or(0), Vec::from_iter(terms()));
    let started = Instant::now();
    let (mut sent, mut explained, mut served) = (0, 0, 0);
    let mut found: Vec<String> = Vec::new();
    for seed in first.. {
        if sent >= commands && started.elapsed().as_secs() >= seconds || found.len() >= KINDS_MAX {
            break;
        }
        let steps = sides.sequence(&generator, seed);
        sent += steps.len() as u64;
        if seed.is_multiple_of(PROGRESS) {
            println!("differential: {sent} commands by seed {seed}");
        }
        match sides.run(&steps) {
            Ok((count, waited)) => {
                explained += count;
                served += waited;
            }
            Err(Failure::Broken(error)) => panic!("seed {seed}: {error}"),
            Err(Failure::Differs(difference)) if found.contains(&difference.kind()) => {}
            Err(Failure::Differs(difference)) => {
                let kind = difference.kind();
                let (short, difference) = sides.shrink(steps, *difference);
                println!("seed {seed}:\n{}{difference}\n", shrink::script(&short));
                match (first != 1).then(|| rare::excuse(&sides, &short, &difference)).flatten() {
                    Some(why) => support::skip::report_excused(why, &format!("seed {seed}")),
                    None => found.push(kind),
                }
            }
        }
    }
    println!(
        "differential: {sent} commands, {served} of them served while they waited, {explained} \
         explained differences, {} others, in {:.0?}",
        found.len(),
        started.elapsed()
    );
    println!("differential: terms {first_terms:?}, then {:?}", Vec::from_iter(terms()));
    assert!(seconds == 0 || terms().eq(first_terms), "there was an election");
    assert!(
        found.is_empty(),
        "{} commands answer differently from {reference:?}: {found:?}",
        found.len()
    );
    if sides.ports.compresses {
        a_failover_changes_nothing(&mut sides, &generator);
    }
    a_newcomer_agrees(&mut sides, &generator);
}

/// The leader is killed in the middle of a sequence, whose clients use the other nodes. Its
/// replacement loads a snapshot.
fn a_failover_changes_nothing(sides: &mut Sides, generator: &Generator<'_>) {
    let (steps, leader) = (sides.sequence(generator, 1), sides.cluster.leader());
    let (before, after) = steps.split_at(steps.len() / 3);
    let mut ports = sides.ports.clone();
    ports.mayfly.remove(leader);
    let mut pair = Pair::open(&ports).unwrap();
    pair.run(before).unwrap();
    for node in &sides.cluster.nodes {
        assert_eq!(node.client().call("RAFT.DEBUG COMPACT").text(), "OK");
    }
    sides.cluster[leader].kill();
    sides.cluster.restart(leader, "--layout folded");
    sides.cluster.wait_until_complete();
    pair.run(after).unwrap();
    sides.compare_data(&pair, &steps).unwrap();
}

/// redis-py must return the same for the replies of both sides.
#[test]
fn redis_py_gets_the_same_from_both() {
    let sides = Sides::start(Reference::Redis);
    let python = support::servers::python();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/differential/redis_py.py");
    let ports = [sides.ports.redis].into_iter().chain(sides.ports.mayfly.iter().copied());
    let ports: Vec<String> = ports.map(|port| port.to_string()).collect();
    let (success, printed) = run_tool(&python, &format!("{script} {}", ports.join(" ")));
    assert!(success && printed.contains("the same from both"), "{printed}");
}

/// A node that joins after the logs were compacted has the same digest as the others, and keeps it
/// under further commands.
fn a_newcomer_agrees(sides: &mut Sides, generator: &Generator<'_>) {
    sides.run(&sides.sequence(generator, 0)).unwrap();
    for node in &sides.cluster.nodes {
        assert_eq!(node.client().call("RAFT.DEBUG COMPACT").text(), "OK");
    }
    sides.cluster.add("--layout folded");
    sides.cluster.nodes[3].wait_ready();
    for seed in [0, 1] {
        let digests = sides.digests();
        assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");
        sides.run(&sides.sequence(generator, seed)).unwrap();
    }
}
