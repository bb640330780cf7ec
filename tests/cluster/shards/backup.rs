//! Backups of all shards, and restores into any number of them.

use std::fs;

use rustix::process::Signal;
use support::client::{Client, Value};
use support::cluster::Cluster;
use support::process::{Process, binary, free_ports, run_tool};
use support::redis_cluster::RedisCluster;
use support::scratch::Scratch;
use support::servers;
use support::shards::{Router, Shards};
use support::wait::{self, LONG};

use super::discovery::wait_for_critical;

const KEYS: usize = 200;

fn fill(client: &mut Router, value: &str) {
    (0..KEYS).for_each(|key| assert_eq!(client.call(&format!("SET k{key} {value}")), Value::ok()));
}

fn count(client: &mut Router, value: &str) -> usize {
    (0..KEYS).filter(|key| client.call(&format!("GET k{key}")) == Value::bulk(value)).count()
}

/// The RDB files whose names end like this, oldest first.
fn files(folder: &Scratch, end: &str) -> Vec<String> {
    let paths = fs::read_dir(folder).unwrap().map(|it| it.unwrap().path().display().to_string());
    let mut paths: Vec<_> = paths.filter(|it| it.ends_with(&format!("{end}.rdb"))).collect();
    paths.sort();
    paths
}

fn back_up(shards: &Shards, folder: &Scratch, options: &str) -> (bool, String) {
    run_tool(&binary(), format!("backup {folder} -t 30 -p {} {options}", shards.ports(0)[0]).trim())
}

fn refusal(folder: &Scratch) -> String {
    let line = format!("node --port {} --init-now --load {folder}", free_ports(1));
    let mut node = Process::start(&binary(), &line);
    assert_eq!(node.wait("its exit").code(), Some(1));
    node.complaints()
}

#[test]
fn a_slot_that_moves_between_two_downloads_is_saved_too() {
    let (shards, folder) = (Shards::start(2, 1), Scratch::folder("backups"));
    let key = shards.key_in(1);
    assert_eq!(shards.client().call(&format!("SET {key} v")), Value::ok());
    // Until the second shard allows SYNC, the schedule retries only that.
    let mut clients = [0, 1].map(|shard| shards.shards[shard].client(0));
    clients[0].call("ACL SETUSER copy on >pw +@all");
    clients[1].call("ACL SETUSER copy on >pw +@all -sync");
    let line = format!("backup {folder} --every 1h --user copy -a pw -p {}", shards.ports(0)[0]);
    let mut schedule = Process::start(&binary(), &line);
    wait::until_true("a failure", LONG, || schedule.complaints().contains("8192-16383 are not"));
    assert_eq!(files(&folder, "").len(), 1);

    shards.migrate(&key, 1, 0);
    clients[1].call("ACL SETUSER copy +sync");
    let saved = || [files(&folder, "-1").len(), files(&folder, "-2").len()];
    wait::until_true("the rest", LONG, || saved() == [2, 1]);
    schedule.stop();
    let restored = Cluster::listed(1, &format!("--layout folded --load {folder}")).started();
    assert_eq!(restored.client(0).call(&format!("GET {key}")), Value::bulk("v"));
}

#[test]
fn a_moved_slot_comes_from_its_new_owner_although_the_old_one_has_later_dates() {
    let (shards, folder) = (Shards::start(2, 1), Scratch::folder("backups"));
    shards.shards.iter().for_each(|it| it.nodes[0].wait_for_level());
    let key = shards.key_in(0);
    let set = |value| assert_eq!(shards.client().call(&format!("SET {key} {value}")), Value::ok());
    // As if the first shard's clocks had been years ahead.
    let future = "RAFT.SETTING BACKUP RESTORED 4000000000000 0";
    assert_eq!(shards.shards[0].client(0).call(future), Value::ok());
    set("old");
    assert!(back_up(&shards, &folder, "").0);
    shards.migrate(&key, 0, 1);
    set("new");
    assert!(back_up(&shards, &folder, "").0);
    set("lost");
    let line = format!("restore {folder} --yes -p {}", shards.ports(0)[0]);
    assert!(run_tool(&binary(), &line).0);
    assert_eq!(shards.client().call(&format!("GET {key}")), Value::bulk("new"));
    drop(shards);

    let shards = Shards::start_with(2, 1, &format!("--load {folder}"));
    assert_eq!(shards.client().call(&format!("GET {key}")), Value::bulk("new"));
}

#[test]
fn each_slot_comes_from_the_newest_intact_file_that_has_it() {
    let (shards, folder) = (Shards::start(2, 1), Scratch::folder("backups"));
    for value in ["deleted", "old", "new"] {
        fill(&mut shards.client(), value);
        assert!(back_up(&shards, &folder, "--keep 2").0);
    }
    assert!(back_up(&shards, &folder, "--keep 2 --own-shard").0);
    assert_eq!([files(&folder, "-1").len(), files(&folder, "-2").len()], [2, 2]);
    let in_second: usize = shards.shards[1].client(0).call("DBSIZE").text().parse().unwrap();
    drop(shards);
    let [older, newer] = files(&folder, "-2").try_into().unwrap();
    let bytes = fs::read(&newer).unwrap();
    fs::write(&newer, &bytes[..bytes.len() - 9]).unwrap();

    let shards = Shards::start_with(3, 2, &format!("--load {folder}"));
    let mut client = shards.client();
    assert_eq!(
        [count(&mut client, "old"), count(&mut client, "new")],
        [in_second, KEYS - in_second]
    );
    for shard in &shards.shards {
        // No node has ever held the keys of another shard.
        let calls = format!("calls={},", shard.client(0).call("DBSIZE").text());
        let loader = shard.nodes.iter().find(|node| node.log().contains("is loaded")).unwrap();
        assert!(loader.client().info("cmdstat_restore").unwrap().starts_with(&calls));
    }
    fs::remove_file(older).unwrap();
    assert!(refusal(&folder).contains("no intact backup of slots 8192-16383"));
}

#[test]
fn a_lost_shard_restores_the_slots_that_it_has_now() {
    let folder = Scratch::folder("backups");
    let mut shards = Shards::start_with(2, 1, &format!("--load {folder}"));
    let key = shards.key_in(0);
    assert_eq!(shards.client().call(&format!("SET {key} v")), Value::ok());
    assert_eq!(shards.shards[0].client(0).call("ACL SETUSER ann on >pw"), Value::ok());
    assert!(back_up(&shards, &folder, "").0);
    let added = shards.add(1);
    shards.migrate(&key, 0, added);
    shards.restart_shard(added);
    shards.wait_until_ready();
    assert_eq!(shards.client().call(&format!("GET {key}")), Value::bulk("v"));
    assert!(back_up(&shards, &folder, "").0);

    // The options do not know the added shard, and one shard has no backup.
    (0..3).for_each(|shard| shards.kill_shard(shard));
    shards.shards.pop();
    shards.restart_shard(1);
    shards.options.clear();
    shards.restart_shard(0);
    shards.wait_until_ready();
    wait_for_critical(&shards.shards[1].nodes[0], "1 keys of the backup are missing: shard 1");
    let (success, output) = back_up(&shards, &folder, "--own-shard");
    assert!(!success && output.contains("is empty"), "{output}");

    shards.options = format!("--load {folder}");
    shards.restart_shard(0);
    shards.wait_until_ready();
    assert_eq!(shards.client().call(&format!("GET {key}")), Value::bulk("v"));
}

#[test]
fn a_backup_of_redis_cluster_restores_into_other_shards() {
    let (source, folder) = (RedisCluster::start(&servers::redis(), 1), Scratch::folder("backup"));
    fill(&mut source.client(), "v");
    source.cli(&format!("--cluster backup {} {folder}", source.address(0)));
    let shards = Shards::start_with(2, 2, &format!("--load {folder}"));
    assert_eq!(count(&mut shards.client(), "v"), KEYS);

    fs::remove_file(&files(&folder, &source.id(1))[0]).unwrap();
    assert!(refusal(&folder).contains("has 0 RDB files instead of one"));
    fs::write(format!("{folder}/nodes.json"), "[{").unwrap();
    assert!(refusal(&folder).contains("nodes.json: EOF"));
}

#[test]
fn an_orderly_stop_saves_the_slots_that_are_moving() {
    let folder = Scratch::folder("backups");
    let mut shards = Shards::start_with(2, 1, "--shutdown-timeout 0");
    let line = format!("backup {folder} --every 1h -t 30 -p {}", shards.ports(0)[0]);
    let schedule = Process::start(&binary(), &line);
    wait::until_true("the first backups", LONG, || files(&folder, "").len() == 2);
    fill(&mut shards.client(), "v");
    let [mut first, mut second] = [0, 1].map(|it| shards.shards[it].client(0));
    let migrate = |from: &mut Client, to: &mut Client, range| {
        let id = to.call("CLUSTER MYID").text();
        let request = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {range} NODE {id}");
        assert_eq!(from.call(&request), Value::ok());
    };
    migrate(&mut first, &mut second, "0 2000");
    schedule.signal(Signal::STOP);
    shards.shards[1].nodes[0].signal(Signal::TERM);
    shards.shards[1].nodes[0].wait_for_log("for a final backup");
    migrate(&mut second, &mut first, "9000 12000");
    second.wait_for("shard_migrations_running", "0");
    assert_eq!(second.info("shard_migrations_succeeded").unwrap(), "0");
    schedule.signal(Signal::CONT);
    shards.shards[0].nodes[0].signal(Signal::TERM);
    shards.shards.iter_mut().for_each(|it| assert!(it.nodes[0].wait("its exit").success()));
    let restored = Shards::start_with(1, 1, &format!("--load {folder}"));
    assert_eq!(count(&mut restored.client(), "v"), KEYS);
}

#[test]
fn a_cold_start_restores_the_slot_map_from_a_folder_for_each_shard() {
    let folders = [(); 2].map(|()| Scratch::folder("backups"));
    let mut shards = Shards::start(2, 2);
    let key = shards.key_in(0);
    assert_eq!(shards.client().call(&format!("SET {key} v")), Value::ok());
    let save = |shards: &Shards, shard: usize| {
        let line =
            format!("backup {} --own-shard -t 30 -p {}", folders[shard], shards.ports(shard)[0]);
        assert!(run_tool(&binary(), &line).0);
    };
    // The first shard has no seed that leads to the second, and only one has saved the move.
    shards.seeds = vec![shards.ports(0)[1]];
    for saver in [0, 1] {
        (0..2).for_each(|shard| save(&shards, shard));
        shards.migrate(&key, 0, 1);
        save(&shards, saver);
        (0..2).for_each(|shard| shards.kill_shard(shard));
        for (shard, folder) in folders.iter().enumerate() {
            shards.options = format!("--load {folder}");
            shards.restart_shard(shard);
            if shard < saver {
                let advice = format!("compare backups with these shards: {}.", Shards::name(saver));
                wait::until_true("a wait for the newer map", 2 * LONG, || {
                    shards.shards[shard].iter().any(|it| it.log().contains(&advice))
                });
            }
        }
        shards.wait_until_ready();
        assert_eq!(shards.shards[saver].client(0).call(&format!("GET {key}")), Value::bulk("v"));
        let logs: String =
            shards.shards.iter().flat_map(|it| &it.nodes).map(|it| it.log()).collect();
        assert_eq!(logs.contains("may be incomplete"), saver == 0, "{logs}");
        assert!(!logs.contains("no shard has loaded"), "{logs}");
    }
}
