//! `mayfly shard`: enabling sharding, adding and removing shards, and what it refuses.

use std::fs;
use std::process::Command;

use mayfly::shard::{Shard, decode};
use rustix::process::Signal;
use support::client::{Client, Value};
use support::cluster::{Cluster, Layout};
use support::process::{Process, binary};
use support::scratch::Scratch;
use support::shards::Shards;
use support::wait::{self, LONG};

const KEYS: usize = 1000;

pub fn address(cluster: &Cluster) -> String {
    format!("127.0.0.1:{}", cluster.nodes[0].port)
}

/// The arguments of the tool, with the addresses of all nodes of a cluster.
fn arguments(cluster: &Cluster, line: &str) -> String {
    let addresses = cluster.nodes.iter().map(|node| format!(" --address 127.0.0.1:{}", node.port));
    format!("shard {line} --timeout 10{}", addresses.collect::<String>())
}

/// Runs the tool without a terminal, and checks its exit code and parts of its output.
#[track_caller]
pub fn check(cluster: &Cluster, line: &str, code: i32, parts: &[&str]) -> String {
    let output = Command::new(binary()).args(arguments(cluster, line).split(' ')).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    // Columns are padded.
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    parts.iter().for_each(|part| assert!(words.contains(part), "{line}: no '{part}' in {text}"));
    words
}

fn state(client: &mut Client) -> Option<Shard> {
    wait::until("a shard's state", LONG, || match client.call("RAFT.SHARD STATE") {
        Value::Bulk(bytes) => Some(decode(&bytes).unwrap()),
        _ => None,
    })
}

pub fn slots(cluster: &Cluster) -> usize {
    state(&mut cluster.client(0)).unwrap().served().len()
}

/// Sets the keys that this cluster serves. Each value is the key's number.
fn fill(cluster: &Cluster, value_len: usize) {
    let sets: Vec<_> = (0..KEYS).map(|key| format!("SET key:{key} {key:0value_len$}")).collect();
    assert!(cluster.client(0).pipeline(&sets).unwrap().contains(&Value::ok()));
}

/// Checks that each key is served by exactly one of these nodes.
fn check_keys(clients: impl IntoIterator<Item = Client>) {
    let gets: Vec<_> = (0..KEYS).map(|key| format!("GET key:{key}")).collect();
    let replies = clients.into_iter().flat_map(|mut client| client.pipeline(&gets).unwrap());
    let served = replies.filter(|reply| !matches!(reply, Value::Error(_)));
    let mut values: Vec<usize> = served.map(|value| value.text().parse().unwrap()).collect();
    values.sort_unstable();
    assert_eq!(values, (0..KEYS).collect::<Vec<_>>());
}

#[test]
fn enable_reports_what_would_break_and_keeps_the_data() {
    let cluster = Cluster::start(Layout::Folded);
    let (mut client, mut other) = (cluster.client(0), cluster.client(2));
    fill(&cluster, 1);
    for command in ["MGET a b", "MULTI", "DEL a b", "EXEC", "KEYS a", "SELECT 2", "SET a 1"] {
        other.call(command);
    }
    other.call("CLIENT SETNAME sessions");
    check(&cluster, "rebalance", 1, &["is not sharded"]);
    let report =
        ["MGET at least 1 call", "DEL at", "MULTI/EXEC at", "KEYS at", "sessions (database 2)"];
    let text = check(&cluster, "enable a --yes", 1, &report);
    assert!(text.contains("database 2 has 1 key") && !text.contains(" SET "), "{text}");

    assert_eq!(other.call("FLUSHDB"), Value::ok());
    check(&cluster, "enable a --dry-run --yes", 0, &["3 nodes, 1000 keys", "nothing was changed"]);
    check(&cluster, "enable a", 1, &["add --yes"]);
    assert_eq!(state(&mut client), None);

    assert!(client.call("CLUSTER KEYSLOT a").text().contains("cluster support disabled"));
    check(&cluster, "enable a --yes", 0, &["in cluster mode", "--shard a --initial-shards a"]);
    assert_eq!(client.call("GET a"), Value::Null);
    assert_eq!(client.call("CLUSTER KEYSLOT a"), 15495.into());
    assert_eq!(other.call("SUBSCRIBE news").elements().len(), 3);
    assert_eq!(client.call("PUBLISH news x"), 0.into());
    assert_eq!(client.call("CLIENT KILL NAME sessions"), 0.into());
    assert_eq!(slots(&cluster), 16384);
    check_keys([cluster.client(1)]);
    check(&cluster, "enable a", 0, &["already the shard 'a'"]);
    check(&cluster, "enable b --yes", 1, &["already the shard 'a'"]);
    check(&cluster, "remove a --yes", 1, &["at least one shard must remain"]);
}

#[test]
fn running_clusters_are_added_by_address_and_removed() {
    let [a, b, c] = [(); 3].map(|()| Cluster::start_many(1, Layout::Folded, ""));
    let (at_b, at_c) = (address(&b), address(&c));
    let mut client = a.client(0);
    fill(&a, 1);
    assert_eq!(client.call("ACL SETUSER alice on nopass"), Value::ok());
    check(&a, "enable a --yes", 0, &[]);

    assert_eq!(b.client(0).call("SET mine 1"), Value::ok());
    check(&a, &format!("add b={at_b} --yes"), 1, &["is not empty: it has 1 key"]);
    assert_eq!(b.client(0).call("FLUSHALL"), Value::ok());
    check(&a, &format!("add a={at_b} --yes"), 1, &["there is already a shard 'a'"]);
    check(&a, &format!("add b={} --yes", address(&a)), 1, &["is already the shard 'a'"]);
    check(&a, &format!("add b={at_b} c={at_b} --yes"), 1, &["is the same as"]);
    let add = format!("add b={at_b} c={at_c}");
    check(&a, &format!("{add} --dry-run"), 0, &["move 10922 slots", "a b 5461 323 5462-10922"]);
    assert_eq!(state(&mut b.client(0)), None);

    check(&a, &format!("{add} --yes"), 0, &["has 3 shards"]);
    assert_eq!([&a, &b, &c].map(slots), [5462, 5461, 5461]);
    check_keys([&a, &b, &c].map(|shard| shard.client(0)));
    assert_ne!(c.client(0).call("ACL GETUSER alice"), Value::Null);
    check(&b, &add, 0, &["balanced over 3 shards"]);

    // The shard through which the tool reaches the cluster is the one that leaves.
    check(&a, "remove typo --yes", 1, &["there is no shard 'typo' (shards: a, b, c)"]);
    check(&a, "remove a --dry-run", 0, &["move 5462 slots", "remove shard 'a'"]);
    check(&a, "remove a --yes", 0, &["Removed shard 'a'", "--initial-shards b,c", "SHUTDOWN NOW"]);
    for shard in [&a, &b, &c] {
        assert!(state(&mut shard.client(0)).unwrap().view().shard("a").unwrap().is_removed);
    }
    check(&a, "remove a", 0, &["Nothing to remove"]);
    drop(a);
    assert_eq!([&b, &c].map(slots), [8192, 8192]);
    check(&c, "remove --all-except c later --yes", 0, &["Removed shard 'b'"]);
    check_keys([c.client(0)]);
}

#[test]
fn a_run_survives_an_interruption_and_the_death_of_a_leader() {
    let mut shards = Shards::start(1, 3);
    fill(&shards.shards[0], 1);
    check(&shards.shards[0], "add 2 --yes --wait 0.2", 1, &["start its nodes with --shard 2"]);
    let added = shards.add(1);
    // A migration cannot finish while its target takes no writes.
    let mut target = shards.shards[added].client(0);
    check(&shards.shards[0], "add 2 --dry-run", 0, &["1 2 8192"]);
    assert_eq!(target.call("CLIENT PAUSE 600000 WRITE"), Value::ok());
    let start = |source: &Cluster| {
        let tool = Process::start(&binary(), &arguments(source, "add 2 --yes"));
        let mut client = source.client(0);
        wait::until_true("a migration", LONG, || state(&mut client).unwrap().sending().is_some());
        tool
    };

    let mut tool = start(&shards.shards[0]);
    tool.signal(Signal::INT);
    assert_eq!(tool.wait("the interrupted tool").code(), Some(130));
    assert!(tool.complaints().contains("run the same command again"));
    shards.shards[0].client(0).call("CLUSTER CANCELSLOTMIGRATIONS");

    // The first node is the one that the tool talks to.
    let source = &mut shards.shards[0];
    source.make_leader(0);
    let mut tool = start(source);
    source.nodes[0].kill();
    assert_eq!(target.call("CLIENT UNPAUSE"), Value::ok());
    assert!(tool.wait("the tool").success(), "{}", tool.complaints());
    check_keys([source.client(1), target]);
    assert_eq!(slots(&shards.shards[added]), 8192);
}

#[test]
fn moves_between_different_shards_run_at_the_same_time() {
    let mut shards = Shards::start(2, 1);
    let added = [shards.add(1), shards.add(1)];
    let mut targets = added.map(|shard| shards.shards[shard].client(0));
    check(&shards.shards[0], "add 3 4 --dry-run", 0, &["move 8192 slots"]);
    for target in &mut targets {
        assert_eq!(target.call("CLIENT PAUSE 600000 WRITE"), Value::ok());
    }
    let mut tool = Process::start(&binary(), &arguments(&shards.shards[0], "add 3 4 --yes"));
    let mut sources = [0, 1].map(|shard| shards.shards[shard].client(0));
    wait::until_true("two migrations", LONG, || {
        sources.iter_mut().all(|source| state(source).unwrap().sending().is_some())
    });
    for target in &mut targets {
        assert_eq!(target.call("CLIENT UNPAUSE"), Value::ok());
    }
    assert!(tool.wait("the tool").success(), "{}", tool.complaints());
    assert!(shards.shards.iter().all(|shard| slots(shard) == 4096));
}

#[test]
fn a_shard_that_is_down_or_full_stops_the_run() {
    let mut shards = Shards::start(2, 1);
    shards.shards.iter().for_each(|shard| fill(shard, 1024));
    let added = shards.add(1);
    check(&shards.shards[0], "add 3 --dry-run", 0, &[]);
    assert_eq!(shards.shards[added].client(0).call("CONFIG SET maxmemory 20kb"), Value::ok());
    check(&shards.shards[0], "rebalance --dry-run", 1, &["lacks the memory", "room for 20.0 KiB"]);
    let text = check(&shards.shards[0], "rebalance --yes", 1, &["lacks the memory"]);
    assert!(text.contains("Stopped after 0 of 5461 slots"), "{text}");

    shards.kill_shard(added);
    check(&shards.shards[0], "rebalance --yes --wait 0.2", 1, &["shard '3' is down"]);
    check(&shards.shards[0], "remove 3 --yes", 0, &["down and empty", "has 2 shards"]);
    shards.kill_shard(1);
    check(&shards.shards[0], "remove 2 --yes --wait 0.2", 1, &["shard '2' is down"]);
    check(&shards.shards[0], "remove --all-except 1 2", 0, &["Nothing to remove"]);
}

#[test]
fn the_login_comes_from_an_option_or_from_a_configuration_file() {
    let cluster = Cluster::start_many(1, Layout::Folded, "");
    assert_eq!(cluster.client(0).call("CONFIG SET requirepass sesame"), Value::ok());
    check(&cluster, "enable a --yes -a wrong", 1, &["the password is missing or wrong"]);
    check(&cluster, "enable a --yes -a sesame", 0, &[]);
    let file = Scratch::new("reshard");
    fs::write(&file, "requirepass sesame\n").unwrap();
    check(&cluster, &format!("rebalance --config {}", file.display()), 0, &["balanced"]);
}
