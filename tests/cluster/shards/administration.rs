//! Full, skewed and lost shards, changes to all shards, and shards that share machines.

use std::fs::{self, File};
use std::process::Command;

use rustix::process::Signal;
use support::client::Value;
use support::cluster::Cluster;
use support::process::binary;
use support::scratch::Scratch;
use support::shards::{Shards, slot_of};
use support::wait::{self, LONG};

use super::reshard::{address, check, slots};

const CACHE: &str = "--maxmemory 2mb --maxmemory-policy allkeys-lru";

/// Each shard keeps the keys that it serves, with 16 kB each.
fn fill(shards: &Shards, keys: impl Iterator<Item = String>) {
    let sets: Vec<_> = keys.map(|key| format!("SETRANGE {key} 16000 x")).collect();
    shards.shards.iter().for_each(|it| drop(it.client(0).pipeline(&sets).unwrap()));
}

fn number(shard: &Cluster, field: &str) -> u64 {
    shard.client(0).info(field).unwrap().parse().unwrap()
}

fn await_status(shard: &Cluster, options: &[&str], phrase: &str) {
    wait::until_true(phrase, LONG, || {
        let status =
            Command::new(binary()).args(["status", &address(shard)]).args(options).output();
        String::from_utf8(status.unwrap().stdout).unwrap().contains(phrase)
    });
}

#[test]
fn a_full_cache_evicts_to_make_room_for_slots() {
    let shards = Shards::start_with(2, 1, CACHE);
    let (first, lock) = (&shards.shards[0], shards.key_in(0));
    assert!(matches!(first.client(0).call(&format!("LOCK {lock} me 600000")), Value::Integer(_)));
    // The shard that leaves holds more than the other ever can.
    assert_eq!(shards.shards[1].client(0).call("CONFIG SET maxmemory 3mb"), Value::ok());
    fill(&shards, (0..500).map(|key| format!("k{key}")));
    for (policy, code, phrase) in
        [("volatile", 1, "lacks the memory"), ("allkeys", 0, "will evict")]
    {
        first.client(0).call(&format!("CONFIG SET maxmemory-policy {policy}-lru"));
        check(first, "remove 2 --dry-run", code, &[phrase]);
    }
    check(first, "remove 2 --yes", 0, &["has 1 shard"]);
    wait::until_true("the bound", LONG, || number(first, "used_memory") <= 2 << 20);
    assert!(number(first, "used_memory") > 3 << 19);
    assert_eq!(first.client(0).call(&format!("GET {lock}")), Value::bulk("me"));
    await_status(first, &[], "does not list the current shards");
}

#[test]
fn skew_is_reported_and_rebalanced_by_memory() {
    let shards = Shards::start_with(2, 1, CACHE);
    let tags = (0..).map(|tag| format!("{{{tag}}}")).filter(|tag| slot_of(tag) < 8000).take(4);
    fill(&shards, tags.flat_map(|tag| (0..25).map(move |key| format!("{tag}{key}"))));
    let first = &shards.shards[0];
    await_status(first, &[], "The data is skewed: shard 1");
    check(first, "rebalance --by-memory --yes", 0, &["move 2 slots"]);
    assert!(shards.shards.iter().all(|it| it.client(0).call("DBSIZE") == Value::Integer(50)));
    check(first, "rebalance --by-memory", 0, &["The data is balanced"]);
    await_status(first, &[], "OK: ");
}

#[test]
fn lost_shards_are_abandoned_and_get_no_slots_if_they_return() {
    let mut shards = Shards::start(4, 1);
    let [kept, lost] = [0, 3].map(|shard| shards.key_in(shard));
    fill(&shards, [kept.clone(), lost.clone()].into_iter());
    check(&shards.shards[0], "remove 3 --accept-data-loss --yes", 1, &["is running"]);
    shards.kill_shard(2);
    shards.shards[3].nodes[0].signal(Signal::STOP);
    // A restarted shard waits for the lost ones, which must not be in the way.
    shards.restart_shard(1);
    let remove = |timeout| {
        let address = address(&shards.shards[0]);
        let line =
            format!("shard remove 3 4 --accept-data-loss -y -t {timeout} --address {address}");
        Command::new(binary()).args(line.split(' ')).output().unwrap()
    };
    // Each look at the frozen shard takes a whole timeout. On a busy machine, the others need more.
    let mut output = remove("0.5");
    if output.stderr.ends_with(b"timed out\n") {
        output = remove("5");
    }
    assert!(output.status.success(), "{output:?}");
    assert_eq!([0, 1].map(|at| slots(&shards.shards[at])), [8192; 2]);
    check(&shards.shards[0], "remove 3 4 --accept-data-loss", 0, &["Nothing to remove"]);

    shards.shards[3].nodes[0].signal(Signal::CONT);
    shards.restart_shard(2);
    for (shard, phase) in [(3, "superseded"), (2, "member")] {
        let mut client = shards.connect(shards.ports(shard)[0]);
        wait::until_true(phase, LONG, || client.info("shard_phase").as_deref() == Some(phase));
    }
    assert_eq!(Vec::from_iter(shards.shards.iter().map(slots)), [8192, 8192, 0, 0]);
    let found = [kept, lost].map(|key| shards.client().call(&format!("EXISTS {key}")));
    assert_eq!(found, [1, 0].map(Value::Integer));
}

#[test]
fn a_shard_with_a_survivor_is_not_abandoned() {
    let mut shards = Shards::start_with(1, 1, "--no-leader-timeout 1000");
    let added = shards.add(2);
    shards.shards[added].nodes[0].kill();
    let mut survivor = shards.shards[added].client(1);
    let is_down = || matches!(survivor.call("RAFT.SHARD STATE"), Value::Error(_));
    wait::until_true("the loss of the majority", LONG, is_down);
    check(&shards.shards[0], "remove 2 --accept-data-loss --yes", 1, &["still runs at"]);
}

#[test]
fn an_initial_shard_that_never_starts_is_abandoned() {
    let mut shards = Shards::plan(3, 1, "--cluster-secret 0123456789abcdef");
    (0..2).for_each(|_| shards.start_next());
    check(&shards.shards[0], "remove 3 --accept-data-loss --yes", 0, &["has 2 shards"]);
    assert_eq!(Vec::from_iter(shards.shards.iter().map(slots)), [8192; 2]);
    check(&shards.shards[0], "rebalance --by-memory", 0, &["The data is balanced"]);
}

#[test]
fn an_outdated_list_of_shards_is_reported_until_the_file_is_corrected() {
    let file = Scratch::file("initial-shards", "shard a\ninitial-shards a\n");
    let a = Cluster::plan(1, |_, _| format!("{} --init-now", file.display())).spawned();
    let options =
        format!("--init-now --shard b --initial-shards a,b --shard-seeds {}", address(&a));
    await_status(&a, &[], "OK: 1 of 1 shards");
    let _b = Cluster::plan(1, |_, _| options.clone()).spawned();
    check(&a, "add b --yes", 0, &["--initial-shards a,b"]);
    await_status(&a, &[], "Set it to a,b");
    fs::write(&file, "shard a\ninitial-shards a,b\n").unwrap();
    await_status(&a, &[], "OK: 2 of 2 shards");
}

#[test]
fn links_follow_a_password_rotation_and_a_lockout_is_reported() {
    let shards = Shards::start_with(2, 1, "--requirepass old");
    let (first, connect) = (&shards.shards[0], |shard| shards.connect(shards.ports(shard)[0]));
    let (mut publisher, mut other, mut subscriber) = (connect(0), connect(1), connect(1));
    subscriber.call("SUBSCRIBE news");
    check(first, "apply ACL SETUSER default >new -y -a old", 0, &["same on 2 shards"]);
    check(first, "apply ACL SETUSER default <old -y -a old", 0, &["use a rotated password"]);
    other.call("CLIENT KILL TYPE normal");
    publisher.call("PUBLISH news hello");
    let expected = Value::Array(["message", "news", "hello"].map(Value::bulk).into());
    assert_eq!(subscriber.receive().unwrap(), expected);
    await_status(first, &["-a", "new"], "OK: ");

    // The nodes cannot learn a password from its hash. This is that of "abc".
    let hash = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    check(
        first,
        &format!("apply ACL SETUSER default #{hash} <new -y -a new"),
        1,
        &["no valid login"],
    );
    await_status(first, &["-a", "abc"], "The ACL rejects the login");
    other.call("CLIENT KILL TYPE normal");
    await_status(first, &["-a", "abc"], "Shard 2 rejects the login of shard 1");
    let text = check(first, "apply CONFIG SET masterauth abc -y -a abc", 0, &["same on 2 nodes"]);
    assert!(!text.contains("abc"), "{text}");
    await_status(first, &["-a", "abc"], "OK: ");
}

#[test]
fn a_change_is_applied_to_all_shards_and_verified() {
    let mut shards = Shards::start(2, 1);
    let (first, mut other) = (&shards.shards[0], shards.shards[1].client(0));
    let code = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";
    let (file, line) =
        (Scratch::file("library", code), "shard apply -y -x FUNCTION LOAD --address");
    // The second run finds one shard that has the library already.
    for _ in 0..2 {
        let mut tool = Command::new(binary());
        tool.args(line.split(' ')).arg(address(first)).stdin(File::open(&file).unwrap());
        assert!(tool.output().unwrap().status.success());
        assert_eq!(other.call("FCALL one 0"), Value::Integer(1));
        assert_eq!(other.call("FUNCTION DELETE lib"), Value::ok());
    }
    other.call("ACL SETUSER ann +get");
    check(first, "apply ACL SETUSER ann on -y", 1, &["ACL GETUSER ann differs"]);
    check(first, "apply ACL SETUSER ann reset on -y", 0, &[]);
    let text = check(first, "apply CONFIG SET maxmemory-policy typo -y", 1, &["CONFIG SET failed"]);
    assert!(!text.contains("cluster mode"), "{text}");
    check(first, "apply CONFIG SET plain-clients yes", 1, &["refuse CLUSTER", "add --yes"]);
    check(first, "apply CONFIG SET plain-clients no", 1, &["in cluster mode at once"]);
    check(first, "apply FLUSHALL -y", 1, &["the command must be"]);
    check(first, "apply ACL DELUSER ann --dry-run", 0, &["nothing was changed"]);
    shards.kill_shard(0);
    check(&shards.shards[1], "apply ACL DELUSER ann -y --wait 0.2", 1, &["shard '1' is down"]);
    assert_ne!(other.call("ACL GETUSER ann"), Value::Null);
}

#[test]
fn shards_on_the_same_hosts_divide_the_memory_and_spread_their_leaders() {
    let mut all: Vec<Cluster> = Vec::new();
    for name in ["a", "b"] {
        let seeds = all
            .first()
            .map_or("--initial-shards a".to_owned(), |it| format!("--shard-seeds {}", address(it)));
        let mut shard = Cluster::plan(2, |at, ports| match at {
            0 => format!("--layout folded --shard {name} {seeds}"),
            _ => format!(
                "--layout folded --shard {name} {seeds} --join 127.0.0.1:{} --announce-address \
                 localhost:{}",
                ports[0], ports[1]
            ),
        });
        shard[0].bootstraps = true;
        all.push(shard.started());
    }
    wait::until_true("a leader on each host", LONG, || all[0].leader() != all[1].leader());
    // The limit of a cgroup is not divided.
    let is_divided = all[0].client(0).info("mem_limit_source").unwrap() == "machine";
    let share = number(&all[0], "mem_limit") / if is_divided { 4 } else { 1 };
    wait::until_true("even shares", LONG, || {
        all.iter().all(|it| number(it, "mem_ceiling") == share)
    });
}
