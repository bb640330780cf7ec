//! Shards that import from Redis Cluster, and the way from there to a restore.

use std::sync::Mutex;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use support::client::Value;
use support::process::{binary, free_ports, run_tool};
use support::redis_cluster::RedisCluster;
use support::scratch::Scratch;
use support::shards::{Router, Shards, slot_of};
use support::wait::{self, LONG};
use support::writers::alongside;
use support::{permit, servers};

use super::reshard::{address, check};

const KEYS: usize = 300;
const LIBRARY: &[u8] = b"#!lua name=l\nredis.register_function('f', function() return 7 end)";

fn fill(client: &mut Router, value: &str) {
    (0..KEYS).for_each(|key| assert_eq!(client.call(&format!("SET k{key} {value}")), Value::ok()));
}

fn values(client: &mut Router) -> Vec<Value> {
    (0..KEYS).map(|key| client.call(&format!("GET k{key}"))).collect()
}

fn key_count(shards: &Shards) -> usize {
    let count = |shard| shards.connect(shards.ports(shard)[0]).call("DBSIZE").text();
    (0..shards.shards.len()).map(|shard| count(shard).parse::<usize>().unwrap()).sum()
}

/// A client that appends consecutive numbers to lists in many slots, so that a lost, repeated or
/// reordered write shows.
struct Load {
    client: Mutex<Router>,
    acknowledged: AtomicUsize,
    stop: AtomicBool,
}

const LISTS: usize = 64;

impl Load {
    fn run(&self) {
        while !self.stop.load(SeqCst) {
            let number = self.acknowledged.load(SeqCst);
            let command = format!("RPUSH log{} {number}", number % LISTS);
            let reply = self.client.lock().unwrap().call(&command);
            match reply {
                Value::Integer(_) => self.acknowledged.store(number + 1, SeqCst),
                other => assert!(other.text().starts_with("NOREPLICAS"), "{other:?}"),
            }
            wait::rest(std::time::Duration::from_millis(1));
        }
    }

    /// Waits for more writes, and returns how many there have been.
    fn progress(&self) -> usize {
        let goal = self.acknowledged.load(SeqCst) + LISTS;
        wait::until_true("more writes", LONG, || self.acknowledged.load(SeqCst) >= goal);
        goal
    }

    fn switch_to(&self, client: Router) {
        *self.client.lock().unwrap() = client;
    }

    /// Checks that each list is a prefix of its writes, with at least those below `count`.
    fn verify(client: &mut Router, count: usize) {
        for list in 0..LISTS {
            let found = client.call(&format!("LRANGE log{list} 0 -1"));
            let found: Vec<usize> =
                found.elements().iter().map(|it| it.text().parse().unwrap()).collect();
            assert_eq!(found, Vec::from_iter((list..).step_by(LISTS).take(found.len())));
            assert!(list + found.len() * LISTS >= count, "log{list} has {found:?} of {count}");
        }
    }
}

#[test]
fn the_journey_from_redis_cluster_to_a_restore_loses_nothing() {
    let _permit = permit::heavy();
    let (source, folder) = (RedisCluster::start(&servers::redis(), 0), Scratch::folder("backups"));
    fill(&mut source.client(), "old");
    for node in &source.nodes {
        assert_eq!(node.client().call_argv(&[b"FUNCTION", b"LOAD", LIBRARY]), Value::bulk("l"));
    }
    let mut shards = Shards::start_with(2, 3, "--requirepass old");
    let (client, mut saved) = (Mutex::new(source.client()), 0);
    let load = Load { client, acknowledged: AtomicUsize::new(0), stop: AtomicBool::new(false) };
    let journey = || {
        let import = format!("import {} -y -a old", source.address(1));
        load.progress();
        check(&shards.shards[0], &import, 0, &["5461-10922", "have caught up"]);
        load.progress();
        check(&shards.shards[0], &format!("{import} --cut-over"), 0, &["have 364 keys"]);
        load.switch_to(shards.client());
        load.progress();

        shards.add(1);
        check(&shards.shards[0], "add 3 -y -a old", 0, &["has 3 shards"]);
        check(&shards.shards[0], "apply ACL SETUSER default >new -y -a old", 0, &[]);
        shards.options = "--requirepass new".to_owned();
        load.switch_to(shards.client());
        check(&shards.shards[0], "apply ACL SETUSER default >new <old -y -a new", 0, &[]);

        saved = load.progress();
        let backup = format!("backup {folder} -t 30 -a new -p {}", shards.ports(2)[0]);
        let (success, output) = run_tool(&binary(), &backup);
        assert!(success && output.matches("Saved ").count() == 3, "{output}");
    };
    alongside(&load.stop, [()], |()| load.run(), journey);
    Load::verify(&mut shards.client(), load.acknowledged.load(SeqCst));
    drop(shards);

    let shards = Shards::start_with(4, 1, &format!("--requirepass new --load {folder}"));
    let mut client = shards.client();
    Load::verify(&mut client, saved);
    assert_eq!(values(&mut client), vec![Value::bulk("old"); KEYS]);
    assert_eq!(key_count(&shards), KEYS + LISTS);
    for shard in 0..4 {
        assert_eq!(client.call(&format!("FCALL f 1 {}", shards.key_in(shard))), Value::from(7));
    }
    let status = format!("status -a new {}", address(&shards.shards[0]));
    wait::until_true("a complete restore", LONG, || {
        run_tool(&binary(), &status).1.starts_with("OK")
    });
}

#[test]
fn an_import_survives_failovers_on_both_sides() {
    let mut source = RedisCluster::start(&servers::valkey(), 2);
    let (shards, mut client) = (Shards::start(2, 3), source.client());
    let import = format!("import {} -y", source.address(0));
    fill(&mut client, "1");
    check(&shards.shards[0], &import, 0, &[]);
    assert!(shards.client().call("SET k0 x").text().starts_with("READONLY"));
    check(&shards.shards[0], "remove 2 -y --wait 1", 1, &["while this shard imports data"]);

    // Both shards follow the second primary, which stays connected but silent.
    source.nodes[1].pause();
    assert_eq!(source.nodes[4].client().call("CLUSTER FAILOVER TAKEOVER"), Value::ok());
    source.nodes[0].kill();
    assert_eq!(source.nodes[3].client().call("CLUSTER FAILOVER TAKEOVER"), Value::ok());
    for node in &source.nodes[2..] {
        wait::until_true("the new primaries", LONG, || {
            node.client().call("CLUSTER NODES").text().matches("slave").count() == 0
        });
    }
    let mut client = Router::new(source.nodes[2..].iter().map(|it| it.port).collect(), None);
    shards.shards[0].make_leader(shards.shards[0].followers()[0]);
    fill(&mut client, "2");
    let import = format!("import {} -y", source.address(2));
    check(&shards.shards[0], &import, 0, &["have caught up"]);
    assert_eq!(values(&mut shards.client()), vec![Value::bulk("2"); KEYS]);

    // A flush, or a full resynchronization, concerns only the slots of one primary.
    assert_eq!(source.nodes[4].client().call("FLUSHALL"), Value::ok());
    for command in ["DEBUG CHANGE-REPL-ID", "CLIENT KILL TYPE replica"] {
        assert!(!matches!(source.nodes[3].client().call(command), Value::Error(_)), "{command}");
    }
    check(&shards.shards[0], &format!("{import} --cut-over --writers-stopped"), 0, &["Done."]);
    let expected = values(&mut client);
    assert!(expected.contains(&Value::Null) && expected.contains(&Value::bulk("2")));
    assert_eq!(values(&mut shards.client()), expected);
    fill(&mut client, "3");
    fill(&mut shards.client(), "4");
    check(&shards.shards[0], &format!("{import} --cut-over"), 1, &["an import would replace"]);
}

#[test]
fn slots_that_move_at_the_source_stop_the_import_until_it_is_started_again() {
    let (source, shards) = (RedisCluster::start(&servers::redis(), 0), Shards::start(2, 1));
    let (first, import) = (&shards.shards[0], format!("import {} -y", source.address(0)));
    fill(&mut source.client(), "v");
    check(first, &format!("{import} --dry-run"), 0, &["nothing was changed"]);
    source.nodes[0].client().call_argv(&[b"FUNCTION", b"LOAD", LIBRARY]);
    check(first, &import, 1, &["different function libraries"]);
    source.nodes[0].client().call("FUNCTION FLUSH");
    check(first, &format!("{import} --source-pass wrong"), 1, &["check --source-user"]);
    check(first, &format!("import {} -y", address(first)), 1, &["is a Mayfly node"]);
    assert_eq!(first.nodes[0].info("import_state"), None);
    check(first, &import, 0, &[]);

    // The first shard does not follow the primary that gets these slots.
    let (from, to) = (source.id(0), source.id(2));
    source.cli(&format!(
        "--cluster reshard {} --cluster-from {from} --cluster-to {to} --cluster-slots 100 \
         --cluster-yes",
        source.address(0)
    ));
    first.nodes[0].wait_for("import_state", "failed");
    assert!(first.nodes[0].info("import_failure").unwrap().contains("slots are moving or have"));
    shards.shards[1].nodes[0].wait_for("import_state", "failed");
    check(first, &import, 0, &["into the shards 1, 2", "0-99,10923-16383"]);

    // As if the command had been killed in the middle of a cut-over.
    assert_eq!(first.client(0).call("RAFT.IMPORT COMPLETE"), Value::ok());
    check(first, &format!("{import} --cut-over"), 0, &["was interrupted", "have 300 keys"]);
    assert_eq!(values(&mut shards.client()), vec![Value::bulk("v"); KEYS]);

    assert!(slot_of("b") < 5461 && source.client().call("SET b moved") == Value::ok());
    let migrate = format!("MIGRATE 127.0.0.1 {} b 0 30000", first.nodes[0].port);
    assert_eq!(source.nodes[0].client().call(&migrate), Value::ok());
    assert_eq!(shards.client().call("GET b"), Value::bulk("moved"));
}

#[test]
fn shards_divide_the_keys_of_a_standalone_server() {
    let options = "--requirepass s3cret --user copy on >pw +@all -config|set";
    let source = servers::start(&servers::redis(), free_ports(1), options);
    let (shards, mut client) = (Shards::start(2, 1), source.client());
    client.call("AUTH s3cret");
    let (first, import) = (&shards.shards[0], format!("import 127.0.0.1:{} -y", source.port));
    check(first, &import, 1, &["NOAUTH"]);
    let as_user = format!("{import} --source-user copy --source-pass pw --cut-over");
    check(first, &as_user, 1, &["add --writers-stopped"]);
    assert_eq!(client.call("MSET a 1 b 2"), Value::ok());

    let import = format!("{import} --source-pass s3cret");
    check(first, &import, 0, &[]);
    assert_eq!(
        ["a", "b"].map(|key| shards.client().call(&format!("GET {key}")).text()),
        ["1", "2"]
    );
    assert_eq!(client.call("RENAME a b"), Value::ok());
    first.nodes[0].wait_for("import_state", "failed");
    shards.shards[1].nodes[0].wait_for("import_state", "failed");
    check(first, &format!("{import} --cut-over"), 0, &["have 1 key and", "refuses writes"]);
    assert!(client.call("SET a 1").text().starts_with("NOREPLICAS"));
    assert_eq!(shards.client().call("GET b"), Value::bulk("1"));
}
