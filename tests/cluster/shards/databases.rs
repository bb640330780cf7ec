//! Whole and spread databases, as each shard has them. Of two shards, the first starts with the
//! whole databases 0 and 3, and the second with 2.

use support::client::{Client, Value};
use support::cluster::{Cluster, Layout};
use support::process::{binary, run_tool};
use support::scratch::Scratch;
use support::shards::Shards;
use support::wait::{self, LONG};

use super::reshard::{address, check};

const OPTIONS: &str = "--plain-clients yes --spread-databases 1";
const KEYS: usize = 20;

fn direct(shard: &Cluster, database: usize) -> Client {
    let mut client = shard.client(0);
    client.call("CLIENT CAPA shard");
    client.wait_for_reply(&format!("SELECT {database}"), &Value::ok());
    client
}

/// Sends a command for each key of four databases to every shard, and counts a reply.
fn count(shards: &[Cluster], command: &str, reply: &Value) -> [usize; 4] {
    let commands = Vec::from_iter((0..KEYS).map(|key| format!("{command} k{key}")));
    std::array::from_fn(|database| {
        let replies =
            shards.iter().flat_map(|it| direct(it, database).pipeline(&commands).unwrap());
        replies.filter(|it| it == reply).count()
    })
}

fn fill(shards: &[Cluster]) {
    assert_eq!(count(shards, "INCR", &Value::Integer(1)), [KEYS; 4]);
}

fn wait_for_keys(shards: &[Cluster], keys: [usize; 4]) {
    wait::until_true("the keys", LONG, || count(shards, "GET", &Value::bulk("1")) == keys);
}

#[track_caller]
fn run(line: &str) {
    let (has_succeeded, output) = run_tool(&binary(), line);
    assert!(has_succeeded, "{line}: {output}");
}

fn status(shard: &Cluster) -> String {
    run_tool(&binary(), &format!("status {}", address(shard))).1
}

#[test]
fn a_cluster_grows_and_shrinks_with_all_its_databases() {
    let all = [(); 2].map(|()| Cluster::start_many(1, Layout::Folded, ""));
    let [a, b] = &all;
    fill(&all[..1]);
    check(a, "enable a --yes", 1, &["or add --plain-clients yes"]);
    check(a, &format!("enable a --yes {OPTIONS}"), 0, &[&format!("--initial-shards a {OPTIONS}")]);
    check(a, &format!("add b={} --yes", address(b)), 0, &["Database 2 moves to shard 'b'"]);
    check(a, "move 1 b --yes", 1, &["not whole"]);
    check(a, "move 3 c --yes", 1, &["no shard 'c'"]);
    check(a, "move 3 b --yes", 0, &["Database 3 is on shard 'b'"]);
    check(a, "rebalance --yes", 0, &["move 1 slot"]);
    wait_for_keys(&all, [KEYS; 4]);
    let status = status(a);
    assert!(status.contains("shard a: 0,4,") && status.contains("shard b: 2,3,"), "{status}");

    let mut client = direct(b, 2);
    let mut transaction = |middle: &str| {
        let commands = ["WATCH x y", "MULTI", "EXISTS k1", middle, "EXISTS k2", "EXEC"];
        client.pipeline(&commands.map(String::from)).unwrap().pop().unwrap()
    };
    assert_eq!(transaction("SELECT 2").elements().len(), 3);
    assert!(transaction("SELECT 3").text().starts_with("CROSSSLOT"));
    check(b, "remove a --yes", 0, &["Database 0 moves"]);
    wait_for_keys(&all[1..], [KEYS; 4]);
}

#[test]
fn a_backup_is_restored_into_any_shards() {
    let (shards, folder) = (Shards::start_with(2, 1, OPTIONS), Scratch::folder("databases"));
    fill(&shards.shards);
    run(&format!("backup {folder} -t 30 -p {}", shards.ports(0)[0]));
    drop(shards);

    let mut shards = Shards::start_with(3, 1, &format!("--load {folder}"));
    wait_for_keys(&shards.shards, [KEYS; 4]);
    // The layout of the running shards outranks the options.
    shards.options += " --spread-databases 2";
    shards.restart_shard(2);
    shards.wait_until_ready();
    wait_for_keys(&shards.shards, [KEYS; 4]);
    drop(shards);

    let other = "--plain-clients yes --spread-databases 2";
    // So does that of the backup.
    let shards = Shards::start_with(2, 1, &format!("{other} --load {folder}"));
    wait_for_keys(&shards.shards, [KEYS; 4]);
    drop(shards);
    let shards = Shards::start_with(2, 1, other);
    run(&format!("restore {folder} --yes -t 30 --address {}", address(&shards.shards[0])));
    wait_for_keys(&shards.shards, [KEYS; 4]);
}

#[test]
fn shards_follow_all_databases_of_a_server_but_never_part_of_one() {
    let (source, shards) =
        ([Cluster::start_many(1, Layout::Folded, "")], Shards::start_with(2, 1, OPTIONS));
    let follow = |shard: &Cluster, source: &Cluster| {
        let command = format!("REPLICAOF 127.0.0.1 {}", source.nodes[0].port);
        assert_eq!(direct(shard, 0).call(&command), Value::ok());
    };
    fill(&source);
    shards.shards.iter().for_each(|shard| follow(shard, &source[0]));
    wait_for_keys(&shards.shards, [KEYS; 4]);
    direct(&source[0], 1).call("FLUSHDB");
    direct(&source[0], 2).call("RENAME k1 k2");
    wait_for_keys(&shards.shards, [KEYS, 0, KEYS - 1, KEYS]);

    let divided = Shards::start(2, 1);
    divided.client().call(&format!("SET {} v", divided.key_in(1)));
    follow(&shards.shards[1], &divided.shards[0]);
    let mut client = direct(&shards.shards[1], 0);
    wait::until_true("a failure", LONG, || {
        client.call("INFO replication").text().contains("but whole here")
    });
}

#[test]
fn a_database_stays_closed_while_a_shard_is_down() {
    let mut shards = Shards::start_with(2, 1, OPTIONS);
    let mut client = direct(&shards.shards[0], 3);
    assert!(!status(&shards.shards[0]).contains("confirm a change"));
    shards.kill_shard(1);
    let reply = client.call("CONFIG SET spread-databases 1,3");
    if reply != Value::ok() {
        // This test was slower than the failure detector.
        return assert!(reply.text().contains("unreachable"), "{reply:?}");
    }
    assert!(client.call("INCR b").text().starts_with("TRYAGAIN"));
    assert_eq!(direct(&shards.shards[0], 1).call("INCR b"), Value::Integer(1));
    wait::until_true("a warning", LONG, || {
        status(&shards.shards[0]).contains("shards 2 confirm a change")
    });
    shards.restart_shard(1);
    client.wait_for_reply("INCR b", &Value::Integer(1));
    direct(&shards.shards[1], 3).wait_for_reply("INCR a", &Value::Integer(1));
}
