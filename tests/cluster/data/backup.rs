//! `mayfly backup`, and `--load` with a folder.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use support::scratch::Scratch;

use crate::client::{Client, Value};
use crate::cluster::Cluster;
use crate::process::{Process, binary, free_ports, run_tool};
use crate::wait::{self, LONG};

pub struct Folder(pub Scratch);

impl Folder {
    pub fn new() -> Self {
        Self(Scratch::folder("backups"))
    }

    /// Oldest first.
    pub fn files(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.0).unwrap();
        let mut paths: Vec<_> =
            entries.map(|it| it.unwrap().path().display().to_string()).collect();
        paths.sort();
        paths
    }

    pub fn run(&self, port: u16, options: &str, succeeds: bool) -> String {
        let arguments = format!("backup {} -t 30 -p {port} {options}", self.0);
        let (success, output) = run_tool(&binary(), arguments.trim());
        assert_eq!(success, succeeds, "{output}");
        output
    }

    /// Returns the path of the new backup.
    pub fn save(&self, port: u16, options: &str) -> String {
        self.run(port, options, true).split(' ').nth(1).unwrap().to_owned()
    }
}

pub fn corrupt(path: &str) {
    let mut bytes = fs::read(path).unwrap();
    *bytes.iter_mut().nth_back(10).unwrap() ^= 1;
    fs::write(path, bytes).unwrap();
}

pub fn cut_power(nodes: &mut Cluster) {
    (0..nodes.len()).for_each(|position| nodes[position].kill());
    (0..nodes.len()).for_each(|position| nodes[position].start());
}

pub fn send(client: &mut Client, commands: &[&str]) {
    commands.iter().for_each(|command| assert_eq!(client.call(command), Value::ok(), "{command}"));
}

/// Logs in to a node, once it is a voter at the highest level.
fn log_in(nodes: &Cluster, position: usize, password: &str) -> Client {
    wait::until("a ready node", LONG, || {
        let mut client = nodes.client(position);
        client.call(&format!("AUTH {password}"));
        let is_ready = client.call("RAFT.WAIT_READY 100") == Value::ok();
        (is_ready && client.number::<i64>("health_cluster_age_seconds") >= 0).then_some(client)
    })
}

#[test]
fn a_cluster_with_scheduled_backups_comes_back_from_a_power_cut() {
    let folder = Folder::new();
    let mut nodes = Cluster::listed(3, &format!("--requirepass s3cret --load {}", folder.0));
    let line = format!("backup {} --every 1s --keep 2 -a s3cret -p {}", folder.0, nodes[0].port);
    let mut schedule = Process::start(&binary(), &line);
    (0..3).for_each(|position| nodes[position].start());
    let mut client = log_in(&nodes, 1, "s3cret");
    let user = "ACL SETUSER ann on >hers ~app:* &news +@read -keys (~own +set)";
    // As if the clocks were years ahead until the power cut.
    let future = "RAFT.SETTING BACKUP RESTORED 4000000000000 4000000000000000";
    let settings = "CONFIG SET maxmemory-policy volatile-adaptive";
    let channels = "CONFIG SET acl-pubsub-default allchannels";
    send(&mut client, &["SET app:k kept EX 9999", user, settings, channels, future]);
    assert_eq!(client.call("LOCK first me 60000"), Value::from(4_000_000_000_000_001));
    let questions = ["ACL LIST", "CONFIG GET maxmemory-policy acl-pubsub-default requirepass"];
    let answers = questions.map(|it| client.call(it));
    let saves = client.number::<i64>("rdb_saves");
    wait::until_true("a whole backup", LONG, || client.number::<i64>("rdb_saves") > saves + 1);
    assert_eq!(client.number::<i64>("health_backup_interval_seconds"), 1);
    let old_cluster = client.info("raft_dbid").unwrap();

    schedule.kill();
    cut_power(&mut nodes);
    let mut schedule = Process::start(&binary(), &line);
    for position in 0..3 {
        client = log_in(&nodes, position, "s3cret");
        assert_eq!(questions.map(|it| client.call(it)), answers);
        assert!(client.number::<i64>("health_restored_from_time") >= 4_000_000_000);
    }
    assert_eq!(client.call("LOCK second me 60000"), Value::from(4_000_000_000_000_002));
    wait::until_true("a rotation", LONG, || client.number::<i64>("rdb_saves") >= 3);
    assert!((0..120).contains(&client.number::<i64>("health_backup_age_seconds")));
    send(&mut client, &["AUTH ann hers"]);
    assert_eq!(client.call("GET app:k"), Value::bulk("kept"));
    schedule.stop();
    let files = folder.files().into_iter().filter(|it| it.ends_with(".rdb"));
    assert_eq!(files.map(|it| it.contains(&old_cluster)).collect::<Vec<_>>(), [false, false]);
}

#[test]
fn the_newest_intact_backup_on_any_node_is_loaded() {
    let folders = [(); 3].map(|()| Folder::new());
    let mut nodes = Cluster::listed(3, "--load");
    nodes.iter_mut().zip(&folders).for_each(|(node, it)| node.options += &format!(" {}", it.0));
    nodes.start_all();
    let files = [(1, "SET k old"), (2, "SET k intact"), (1, "SET k corrupt")].map(|(at, write)| {
        send(&mut nodes.client(0), &[write]);
        folders[at].save(nodes[0].port, "")
    });
    corrupt(&files[2]);
    cut_power(&mut nodes);
    nodes.wait_until_ready();
    assert_eq!(nodes.client(0).call("GET k"), Value::bulk("intact"));
    assert!(nodes[1].log().contains("wrong checksum"), "{}", nodes[1].log());

    files[..2].iter().for_each(|file| corrupt(file));
    cut_power(&mut nodes);
    wait::until_true("a refusal to start empty", LONG, || {
        nodes[0].info("raft_waiting_for").is_some_and(|it| it.contains("no listed node has"))
    });
}

#[test]
fn a_new_cluster_never_costs_the_last_backup_of_an_earlier_one() {
    let (folder, mut nodes) = (Folder::new(), Cluster::listed(1, ""));
    let port = nodes[0].port;
    nodes.start_all();
    send(&mut nodes.client(0), &["SET k precious"]);
    let [_, intact, last] = [(); 3].map(|()| folder.save(port, ""));
    corrupt(&last);
    cut_power(&mut nodes);
    nodes.wait_until_ready();
    assert!(folder.run(port, "--keep 1", false).contains("the cluster is empty, but"));
    assert_eq!((folder.files().len(), nodes.client(0).number::<i64>("rdb_saves")), (3, 0));

    let foreign = format!("{}/dump.rdb", folder.0);
    fs::write(&foreign, "not ours").unwrap();
    fs::write(format!("{}/.mayfly-partial-1", folder.0), "abandoned").unwrap();
    send(&mut nodes.client(0), &["SET k new"]);
    assert!(folder.run(port, "--keep 1", true).contains("of an earlier cluster"));
    let newest = folder.save(port, "--keep 1");
    assert_eq!(folder.files(), [foreign, intact, last, newest]);
}

#[test]
fn a_backup_that_cannot_be_written_changes_nothing() {
    let (folder, mut nodes) = (Folder::new(), Cluster::listed(1, ""));
    nodes.start_all();
    nodes.client(0).call("SETRANGE large 2000000 x");
    let good = folder.save(nodes[0].port, "");
    // Writes beyond this limit fail, as on a full disk.
    let script = r#"trap "" XFSZ; ulimit -f 100; exec "$0" backup "$1" -p "$2" -t 30 --keep 1"#;
    let arguments = ["-c", script, &binary(), &folder.0.0, &nodes[0].port.to_string()];
    let done = Command::new("sh").args(arguments).output().unwrap();
    assert!(String::from_utf8_lossy(&done.stderr).contains("cannot write"), "{done:?}");
    assert_eq!((done.status.code(), folder.files()), (Some(1), vec![good]));
    assert_eq!(nodes.client(0).number::<i64>("rdb_saves"), 1);
}

#[test]
fn users_are_private_and_the_configuration_takes_precedence() {
    let before = "--requirepass s3cret --databases 40 --maxmemory 90mb";
    let (folder, mut nodes) = (Folder::new(), Cluster::listed(1, before));
    let port = nodes[0].port;
    nodes[0].start();
    let mut client = log_in(&nodes, 0, "s3cret");
    send(&mut client, &["SELECT 39", "SET k v", "ACL SETUSER copy on >pw +info +replconf +sync"]);
    send(&mut client, &["CONFIG SET default-ttl 900000"]);
    // More than one piece of the download.
    for number in 0..40 {
        send(&mut client, &[&format!("ACL SETUSER u{number} ~{}", "x".repeat(10_000))]);
    }
    assert!(folder.run(port, "", false).contains("password"));
    assert!(folder.run(port, "--user copy -a pw", false).contains("needs ACL LIST"));
    send(&mut client, &["ACL SETUSER copy +acl|list"]);
    let file = folder.save(port, "--user copy -a pw");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!String::from_utf8_lossy(&fs::read(&file).unwrap()).contains("s3cret"));
    let users = client.call("ACL USERS");

    let config = format!("{}/mayfly.conf", folder.0);
    let lines = "requirepass other\nmaxmemory 80000000\nuser copy on >changed";
    fs::write(&config, format!("port {port}\ninit-now yes\nload {}\n{lines}", folder.0)).unwrap();
    nodes[0].options.clone_from(&config);
    cut_power(&mut nodes);
    let mut client = log_in(&nodes, 0, "other");
    send(&mut client, &["SELECT 39"]);
    assert_eq!((client.call("GET k"), client.call("ACL USERS")), (Value::bulk("v"), users));
    send(&mut client, &["SET new v"]);
    assert_eq!(client.call("TTL k"), Value::from(-1));
    assert!(matches!(client.call("TTL new"), Value::Integer(1..=900)));
    assert_eq!(client.number::<i64>("maxmemory"), 80_000_000);
    for login in ["AUTH s3cret", "AUTH copy pw"] {
        assert!(client.call(login).text().starts_with("WRONGPASS"));
    }
    send(&mut client, &["AUTH copy changed"]);
    let (success, output) =
        run_tool(&binary(), &format!("backup {} -t 30 --config {config}", folder.0));
    assert!(success, "{output}");
}

#[test]
fn mistakes_in_the_options_are_explained() {
    let folder = Folder::new();
    fs::write(format!("{}/twice.conf", folder.0), "init yes\nload a.rdb\nload b.rdb\n").unwrap();
    for (line, why) in [
        ("node @/twice.conf --dry-run", "an earlier line loads 'a.rdb'"),
        ("backup @/dump.rdb", "expected a folder"),
        ("backup 127.0.0.1:5001", "--address"),
        ("backup store://bucket/prod", "not a URL"),
        ("backup @ --every 0", "from 1s"),
        ("backup @ --keep 0", "--keep"),
    ] {
        let line = format!("{} --port {}", line.replace('@', &folder.0.0), free_ports(1));
        let (success, output) = run_tool(&binary(), &line);
        assert!(!success && output.contains(why), "{line}: {output}");
    }
}

#[test]
fn a_periodic_snapshot_and_flushed_data_are_saved_as_backups() {
    let folder = Folder::new();
    let mut nodes = Cluster::listed(3, &format!("--requirepass s3cret --load {}", folder.0));
    (0..3).for_each(|position| nodes[position].start());
    let (mut client, port) = (log_in(&nodes, 1, "s3cret"), nodes[1].port);
    let refusal = |options| folder.run(port, &format!("--snapshot {options}"), false);
    assert!(refusal("-a s3cret").contains("no periodic snapshot"));
    assert!(refusal("--every 1s").contains("cannot be used with"));
    let large = "v".repeat(1 << 20);
    send(&mut client, &[&format!("SET large {large}"), "SET brief 1 EX 9000"]);
    // A script is one chunk, which then takes several requests.
    assert_eq!(client.call(&format!("SCRIPT LOAD --{large}")).text().len(), 40);
    for (user, lacks) in [("ann", "sync"), ("bob", "acl"), ("cat", "config")] {
        send(&mut client, &[&format!("ACL SETUSER {user} on >word +@all -{lacks}")]);
    }
    assert!(refusal("--user ann -a word").contains("needs SYNC"));
    assert!(refusal("--user cat -a word").contains("CONFIG GET"));
    assert!(refusal("--user bob -a word").contains("needs ACL LIST"));
    send(&mut client, &["CONFIG SET raft.snapshot-interval 1"]);
    wait::until_true("a snapshot", LONG, || client.number::<i64>("raft_kept_snapshot_keys") == 2);
    send(&mut client, &["CONFIG SET raft.snapshot-interval 1h", "FLUSHALL"]);
    let index = client.number::<i64>("raft_kept_snapshot_index");
    for bad in ["0 0 0", "-1 0 0", "x", &format!("{index} 999 0"), &format!("{index} 0 9999999")] {
        assert!(client.call(&format!("REPLCONF snapshot {bad}")).text().starts_with("ERR"));
    }
    let other = Folder::new();
    assert!(other.run(port, "--snapshot --periodic -a s3cret", true).contains("(2 keys"));
    assert!(refusal("--user bob -a word").contains("needs ACL LIST"));
    assert!(refusal("--user ann -a word").contains("NOPERM"));
    let saved = folder.run(port, "--snapshot -a s3cret", true);
    assert!(saved.contains("(2 keys") && saved.contains("before the FLUSHALL"), "{saved}");

    // The snapshot outlives the flush by an interval.
    send(&mut client, &["CONFIG SET raft.snapshot-interval 1"]);
    wait::until_true("a new one", LONG, || client.number::<i64>("raft_kept_snapshot_keys") == 0);
    assert!(nodes[1].complaints().contains("for one more interval"));

    cut_power(&mut nodes);
    let mut client = log_in(&nodes, 2, "s3cret");
    assert!(client.call("GET large") == Value::bulk(&large));
    assert!(matches!(client.call("TTL brief"), Value::Integer(1..=9000)));
    send(&mut client, &["AUTH ann word"]);
}

/// A filter above 512 MiB could not be restored otherwise.
#[test]
fn a_bloom_filter_is_restored_in_parts() {
    let folder = Folder::new();
    let mut nodes = Cluster::listed(1, &format!("--requirepass s3cret --load {}", folder.0));
    nodes[0].start();
    let mut client = log_in(&nodes, 0, "s3cret");
    client.call("BF.INSERT seen CAPACITY 500000 ITEMS a b c");
    client.call("EXPIRE seen 9999");
    let questions = ["DUMP seen", "PEXPIRETIME seen"];
    let answers = questions.map(|it| client.call(it));
    folder.save(nodes[0].port, "-a s3cret");
    cut_power(&mut nodes);
    client = log_in(&nodes, 0, "s3cret");
    assert!(questions.map(|it| client.call(it)) == answers);
    assert!(client.call("INFO commandstats").text().contains("cmdstat_raft.extend:calls=2,"));
}
