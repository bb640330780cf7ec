//! `mayfly import` and `mayfly restore`.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;

use support::client::{Client, Value};
use support::cluster::{Cluster, Layout};
use support::node::Node;
use support::process::{Process, binary, free_ports, peak_anonymous_memory, run_tool};
use support::redis_cluster::RedisCluster;
use support::scratch::Scratch;
use support::shards::Shards;
use support::wait::{self, LONG};
use support::writers::alongside;
use support::{permit, servers};

pub(super) const LIBRARY: &[u8] =
    b"#!lua name=l\nredis.register_function('f', function() return 7 end)";

/// What a managed service hides.
const MANAGED: &str =
    "--rename-command PSYNC a --rename-command CONFIG b --rename-command CLUSTER c";

/// Runs a subcommand, and checks its outcome and a part of its output.
#[track_caller]
pub(super) fn run(cluster: &Cluster, line: &str, succeeds: bool, part: &str) -> String {
    let (success, text) =
        run_tool(&binary(), &format!("{line} -t 30 -p {}", cluster.nodes[0].port));
    assert!(success == succeeds && text.contains(part), "{line}: no '{part}' in {text}");
    text
}

pub(super) fn single(options: &str) -> Cluster {
    let cluster = Cluster::start_many(1, Layout::Folded, options);
    cluster.nodes[0].wait_for("raft_level", &mayfly::level::Level::HIGHEST.to_string());
    cluster
}

/// A server, and the start of the command that imports it.
pub(super) fn redis(options: &str) -> (Node, String) {
    let options = format!("--enable-debug-command yes {options}");
    let server = servers::start(&servers::redis(), free_ports(1), options.trim());
    let import = format!("import 127.0.0.1:{} -y", server.port);
    (server, import)
}

/// Sends commands that are separated by semicolons, and returns their replies likewise.
#[track_caller]
pub(super) fn send(client: &mut Client, commands: &str) -> String {
    let reply = |command| match client.call(command) {
        Value::Error(why) => panic!("{command}: {why}"),
        Value::Integer(number) => number.to_string(),
        Value::Null => "nil".to_owned(),
        Value::Array(_) => "array".to_owned(),
        reply => reply.text(),
    };
    commands.split(';').map(reply).collect::<Vec<_>>().join(";")
}

/// Repeats a command, with a number that is padded to `width` in place of `#`.
fn repeat(client: &mut Client, count: usize, width: usize, command: &str) {
    let all: Vec<_> =
        (1..=count).map(|it| command.replace('#', &format!("{it:x>width$}"))).collect();
    for commands in all.chunks(100) {
        assert!(!client.pipeline(commands).unwrap().iter().any(|it| matches!(it, Value::Error(_))));
    }
}

/// Writes 10 keys of all types, 6 of which take several parts.
fn fill(client: &mut Client) {
    for command in
        ["RPUSH l #", "HSET h # #", "SADD s #", "ZADD z 0.1 #", "XADD x * f #", "APPEND {a}}b #"]
    {
        repeat(client, 600, 1000, command);
    }
    send(client, "XGROUP CREATE x g 0;XREADGROUP GROUP g c COUNT 9 STREAMS x >;EXPIRE l 9999");
    send(client, "SET k v;SET t v EX 9999;PFADD p a b;HSET f a 1;HEXPIRE f 9999 FIELDS 1 a");
    assert_eq!(client.call_argv(&[b"FUNCTION", b"LOAD", LIBRARY]), Value::bulk("l"));
}

#[test]
fn a_cut_over_fails_on_a_difference_or_at_a_replica() {
    let ((primary, import), cluster) = (redis(""), single("--replica-read-only no"));
    let folder = Scratch::folder("replica");
    let (replica, from_replica) =
        redis(&format!("--dir {folder} --replicaof 127.0.0.1 {}", primary.port));
    let (there, here) = (&mut primary.client(), &mut cluster.client(0));
    fill(there);
    send(there, "SELECT 3;SET k v");
    wait::until_true("the replica", LONG, || replica.client().call("DBSIZE") == Value::from(10));
    run(&cluster, &format!("{import} --dry-run"), true, "11 keys in 2 databases");
    assert_eq!(there.info("sync_full").unwrap(), "1");
    run(&cluster, &from_replica, true, "is a replica of");
    let advice = format!("with 127.0.0.1:{} as the source", primary.port);
    run(&cluster, &format!("{from_replica} --cut-over"), false, &advice);

    let cut_over = format!("{import} --cut-over");
    for (damage, why) in [
        ("DEL k", "database 0 has 9 keys instead of 10"),
        ("SET k w", "key 'k' in database 0 has another value"),
    ] {
        send(here, damage);
        run(&cluster, &cut_over, false, why);
        assert_eq!(here.info("import_state").unwrap(), "following");
        send(there, "INCR unfenced");
    }
    send(here, "SET k v;SETRANGE {a}}b 599990 y");
    run(&cluster, &format!("{cut_over} --compare all"), false, "has another value");
    // Keys that keep expiring are no difference.
    repeat(there, 2000, 1, "SET brief# v PX #");
    run(&cluster, &format!("{cut_over} --compare all --flush"), true, "12 values: no difference");
    assert!(there.call("SET k v").text().starts_with("NOREPLICAS"));
    assert_eq!(here.info("import_state"), None);
}

#[test]
fn a_source_without_psync_is_scanned_while_it_takes_no_writes() {
    let ((source, import), shards) = (redis(MANAGED), Shards::start(2, 1));
    let (there, first) = (&mut source.client(), &shards.shards[0]);
    fill(there);
    for (unsupported, why, undo) in [
        ("SELECT 1;SET k v", "keys in database 1", "DEL k;SELECT 0"),
        ("ARSET array 0 v", "'array' in database 0 has the unsupported type", "DEL array"),
    ] {
        send(there, unsupported);
        run(first, &import, false, why);
        send(there, undo);
    }
    run(first, &format!("{import} --cut-over"), false, "add --writers-stopped");
    let stop = AtomicBool::new(false);
    let write = |()| {
        let client = &mut source.client();
        while !stop.load(SeqCst) {
            send(client, "SET k v");
        }
    };
    alongside(&stop, [()], write, || _ = run(first, &import, false, "took writes during the copy"));
    run(first, &import, false, "add --flush");
    repeat(there, 2000, 1, "SET brief# v PX #");
    let text = run(first, &format!("{import} --flush --compare all"), true, "10 values: no diff");
    assert!(text.contains("writers must stop") && !text.contains("Warning"), "{text}");
    assert_eq!(shards.client().call("FCALL f 1 k"), Value::from(7));

    let denied = servers::start(&servers::valkey(), free_ports(1), "");
    fill(&mut denied.client());
    send(&mut denied.client(), "ACL SETUSER default -psync");
    let import = format!("import 127.0.0.1:{} -y --flush", denied.port);
    run(first, &import, true, "does not allow PSYNC");
}

#[test]
fn a_redis_cluster_or_its_files_fit_an_unsharded_cluster() {
    let (source, cluster) = (RedisCluster::start(&servers::redis(), 0), single(""));
    let (mut there, folder) = (source.client(), Scratch::folder("export"));
    (0..1500).for_each(|key| assert_eq!(there.call(&format!("SET k{key} v")), Value::ok()));
    let here = &mut cluster.client(0);
    send(here, &format!("REPLICAOF 127.0.0.1 {}", source.nodes[0].port));
    here.wait_for("import_state", "following");
    run(&cluster, "status", false, "only a part of the data");
    send(here, "REPLICAOF NO ONE;FLUSHALL");
    assert_eq!(here.info("import_partial"), None);
    run(&cluster, &format!("import {} -y --cut-over", source.address(0)), true, "has 1500 keys");
    assert!(there.call("SET k v").text().starts_with("NOREPLICAS"));

    let import = format!("import {folder} -y --flush");
    for (position, node) in source.nodes.iter().enumerate() {
        let why = if position == 0 { "no .rdb file" } else { "seems to be missing" };
        run(&cluster, &import, false, why);
        source.cli(&format!("-p {} --rdb {folder}/{position}.rdb", node.port));
    }
    let path = format!("{folder}/2.rdb");
    let [other, intact] = [1, 2].map(|it| fs::read(format!("{folder}/{it}.rdb")).unwrap());
    for (content, why) in [
        (other, "only the files of one export"),
        (intact[..intact.len() - 9].to_vec(), "truncated"),
        ([&intact[..], b"*1\r\n$8\r\nFLUSHALL\r\n"].concat(), "append-only file"),
    ] {
        fs::write(&path, content).unwrap();
        run(&cluster, &import, false, why);
        assert_eq!(send(&mut cluster.client(0), "DBSIZE"), "1500");
    }
    run(&cluster, &format!("{import} --partial"), true, "Warning");
    fs::write(&path, intact).unwrap();
    run(&cluster, &format!("{import} --compare all"), true, "1500 values: no difference");
    run(&cluster, "import s3://bucket/export", false, "URLs are not supported");
}

#[test]
fn an_import_that_does_not_fit_the_smallest_voter_fails_once() {
    let _permit = permit::heavy();
    let limit = |it| format!("--memory-limit {}mb", if it == 2 { 128 } else { 1024 });
    let ((source, import), cluster) = (redis(""), Cluster::start_each(3, limit));
    cluster.nodes[0].wait_for("mem_ceiling", &(128 << 20).to_string());
    let (there, here) = (&mut source.client(), &mut cluster.client(0));
    send(there, "DEBUG POPULATE 20000 key 8000");
    run(&cluster, &import, false, "but has room for");
    run(&cluster, &format!("{import} --ignore-size"), false, "does not fit into memory");
    assert_eq!(there.info("sync_full").unwrap(), "1");
    assert_eq!(send(here, "DBSIZE"), "0");
    assert!(peak_anonymous_memory(cluster.nodes[2].pid()) < 128 << 20);
    send(there, "FLUSHALL;DEBUG POPULATE 6000 key 8000");
    run(&cluster, &format!("{import} --cut-over"), true, "have 6000 keys");
}

#[test]
fn a_restore_asks_before_it_changes_a_cluster_that_has_keys() {
    let (cluster, folder) = (single(""), Scratch::folder("backups"));
    let (client, backup) = (&mut cluster.client(0), format!("backup {folder}"));
    let restore = |options: &str, succeeds, part| {
        run(&cluster, format!("restore {folder} {options}").trim(), succeeds, part)
    };
    fill(client);
    send(
        client,
        "SELECT 5;JSON.SET j $ [1];BF.ADD b x;SADD m a b;SEXPIRE m 9999 MEMBERS 1 a;SELECT 0",
    );
    let read = "DBSIZE;GET k;LLEN l;PEXPIRETIME l;PEXPIRETIME t;TTL h;XLEN x;FCALL f 0";
    let before = send(client, read);
    run(&cluster, &backup, true, "13 keys");
    send(client, "FLUSHALL;FUNCTION FLUSH");
    restore("--dry-run", true, "nothing was changed");
    restore("", true, "Restored 13 keys.");
    assert_eq!(send(client, read), before);

    send(client, "SET k new;SET l new;SET other new;DEL t h;SET mayfly-partial-key:1 abandoned");
    assert!(restore("", false, "add --yes").contains("overwrite 11 existing keys"));
    restore("-y --keep-existing", true, "Restored 2 keys, and kept 11");
    restore("-y --match [lq] --match none", true, "Restored 1 key.");
    restore("-y --match none", false, "no key matches");
    assert_eq!(send(client, "GET k;LLEN l;HLEN h;GET other;DBSIZE"), "new;600;600;new;11");
    send(client, "CONFIG SET maxmemory 2mb");
    restore("-y --flush", false, "does not fit");
    assert_eq!(send(client, "DBSIZE;CONFIG SET maxmemory 0"), "11;OK");
    restore("-y --flush", true, "delete 14 existing keys");
    assert_eq!(send(client, read), before);

    send(client, "FLUSHALL");
    let saved = run(&cluster, &backup, true, "Saved ");
    let advice = restore("-y", false, "databases 0, 5 (14 keys, by user default)");
    let time = advice.split("--at ").nth(1).unwrap().split(' ').next().unwrap();
    assert!(restore("--list", true, "KEYS").lines().nth(2).unwrap().contains(time));
    restore("--verify", true, "13 keys");
    fs::write(saved.split(' ').nth(1).unwrap(), "REDIS0011").unwrap();
    restore("--verify", false, "1 of 2 files failed");
    restore("-y", false, "truncated");
    restore(&format!("-y --at {time}"), true, "Restored 13 keys.");
    assert_eq!(send(client, read), before);
}

#[test]
fn a_restore_changes_nothing_unless_its_user_may_write_every_key() {
    let (cluster, folder) = (single(""), Scratch::folder("backups"));
    let client = &mut cluster.client(0);
    send(client, "SET a 1;SELECT 1;SET b 2;SELECT 2");
    repeat(client, 600, 1000, "RPUSH large #");
    run(&cluster, &format!("backup {folder}"), true, "3 keys");
    let restore = |rules: &str, options: &str, succeeds, part| {
        send(&mut cluster.client(0), &format!("ACL SETUSER u reset on >pw +@all {rules}"));
        run(&cluster, &format!("restore {folder} --user u -a pw {options}"), succeeds, part);
    };
    let keys = || cluster.client(0).call("INFO keyspace").text().matches("keys=").count();
    for (options, present) in [("-y", 0), ("-y --flush", 1), ("-y --keep-existing", 1)] {
        send(client, if present == 0 { "FLUSHALL" } else { "FLUSHALL;SET other v" });
        for (rules, why) in [
            ("~a", "cannot write key 'b': NOPERM"),
            ("~a %R~*", "cannot write key 'b': NOPERM"),
            ("~a ~b ~large", "cannot write key 'mayfly-partial-key:"),
            ("~* -restore", "cannot write key 'a': NOPERM"),
            ("~* -rename", "'rename' command"),
            ("~* -renamenx", "'renamenx' command"),
            ("~* -raft.extend", "'raft.extend' command"),
            ("~* db=0", "NOPERM"),
        ] {
            restore(rules, options, false, why);
            assert_eq!((keys(), send(client, "DBSIZE")), (present, present.to_string()), "{rules}");
        }
    }
    restore("~a", "-y --match a", true, "Restored 1 key.");
    restore("~a ~b ~large ~mayfly-partial-key:* -acl", "-y", true, "Restored 3 keys.");
    // Only a restricted user pays for the check.
    send(client, "FLUSHALL;CONFIG RESETSTAT");
    restore("~*", "-y --match [ab]", true, "Restored 2 keys.");
    let stats = client.call("INFO commandstats").text();
    assert!(stats.contains("cmdstat_restore:calls=2,"), "{stats}");
}

#[test]
fn a_flushed_database_is_named_and_does_not_stop_the_restore_of_another() {
    let (cluster, folder) = (single(""), Scratch::folder("backups"));
    let client = &mut cluster.client(0);
    for (database, keys) in [(1, 30), (0, 10)] {
        (0..keys).for_each(|key| drop(send(client, &format!("SELECT {database};SET {key} v"))));
    }
    run(&cluster, &format!("backup {folder}"), true, "Saved ");
    send(client, "FLUSHDB");
    run(&cluster, &format!("backup {folder}"), true, "Saved ");
    run(&cluster, &format!("restore {folder} -y"), false, "follows a flush of database 0");
    run(&cluster, &format!("restore {folder} -y --from-database 0"), false, "of database 0");
    run(&cluster, &format!("restore {folder} -y --from-database 1"), true, "Restored 30 keys");
}

#[test]
fn a_restore_names_the_kept_keys_that_differ_and_can_put_them_elsewhere() {
    let (cluster, folder) = (single(""), Scratch::folder("backups"));
    let client = &mut cluster.client(0);
    let restore = |options: &str, succeeds, part| {
        run(&cluster, &format!("restore {folder} -y {options}"), succeeds, part)
    };
    send(client, "SET id 70;SET same v;SET gone v;SELECT 2");
    repeat(client, 600, 1000, "RPUSH jobs[1] #");
    run(&cluster, &format!("backup {folder}"), true, "Saved ");
    assert!(!restore("--keep-existing", true, " ago, at 20").contains("differ"));
    send(client, "FLUSHALL;RPUSH jobs[1] new;SELECT 0;INCR id;SET same v EX 9999");
    for options in ["--keep-existing --dry-run", "--keep-existing"] {
        let text = restore(options, true, "contents of 2 keys");
        assert!(
            text.contains("database 0: 'id'") && text.contains("database 2: 'jobs[1]'"),
            "{text}"
        );
    }
    let text = restore("--keep-existing --from-database 2", true, "contents of 1 key");
    let advice = text.lines().find(|it| it.starts_with("  --")).unwrap();
    restore(&advice.trim().replace('\'', ""), true, "Restored 1 key.");
    restore("--from-database 0 --to-database 9", true, "Restored 3 keys.");
    let read = "GET id;SELECT 9;GET id;DBSIZE;SELECT 2;LLEN jobs[1];LLEN restored:jobs[1]";
    assert_eq!(send(client, read), "1;OK;70;3;OK;1;600");
    for (options, why) in [
        ("--to-database 1", "--from-database"),
        ("--from-database 0 --flush", "cannot be used with"),
        ("--from-database 1", "no keys in database 1"),
        ("--from-database 0 --to-database 16", "only 16 databases"),
    ] {
        restore(options, false, why);
    }
}

#[test]
fn a_flush_is_undone_up_to_its_last_write_from_whichever_member_has_it() {
    let (cluster, folder) = (Cluster::listed(2, "").started(), Scratch::folder("backups"));
    cluster[0].wait_for("raft_level", &mayfly::level::Level::HIGHEST.to_string());
    let client = &mut cluster.client(0);
    send(client, "SET job old;CONFIG SET raft.snapshot-interval 1s");
    cluster[0].wait_for("raft_kept_snapshot_keys", "1");
    send(client, "CONFIG SET raft.snapshot-interval 1h;SELECT 1;SET cached v;FLUSHDB;SELECT 0");
    let saved = run(&cluster, &format!("backup {folder} --snapshot"), true, "flush of database 1");
    assert!(saved.contains("(2 keys"), "it has the other databases too: {saved}");
    // The first key is restored in parts.
    send(client, "SETRANGE large 1000000 v;SET job new;LOCK lock ann 99000;HSET h f v");
    send(client, "HEXPIRE h 999 FIELDS 1 f;SELECT 2;SET other v;FLUSHALL;FLUSHALL;SELECT 0");
    assert_eq!(cluster[0].info("raft_kept_snapshot_flushed").unwrap(), "db0");
    send(&mut cluster.client(1), "DBSIZE");
    send(client, "MEMORY PURGE;LOCK lock bob 99000;LOCK large bob 99000");

    let undo = "restore --snapshot -y";
    let printed = run(&cluster, undo, true, "Restored 3 keys, and kept 2 held locks.");
    assert!(printed.contains("before the FLUSHALL"), "{printed}");
    assert_eq!(send(client, "GET job;GET lock;GET large;HGET h f"), "new;bob;bob;v");
    let at = printed.split("--at ").nth(1).and_then(|it| it.split(' ').next()).unwrap();
    run(&cluster, &format!("{undo} --at {at}"), true, "Restored 1 key.");
    run(&cluster, &format!("{undo} --at 2001-01-01"), false, "no node keeps such a flush");
    run(&cluster, &format!("{undo} --periodic"), true, "the periodic snapshot of");
    assert_eq!(send(client, "GET job;SELECT 1;GET cached"), "old;OK;v");

    send(client, "REPLCONF flushed-only 1");
    assert!(client.call("SYNC").text().contains("no longer keeps"));
}

#[test]
fn an_undo_can_be_repeated_and_never_takes_an_older_flush() {
    let cluster = single("");
    let (client, undo) = (&mut cluster.client(0), "restore --snapshot -y");
    send(client, "SET key saved;FLUSHALL");
    let mut printed = String::new();
    for round in 0..6 {
        send(client, &format!("SET key new;SET other {round}"));
        printed = run(&cluster, &format!("{undo} --flush"), true, "Restored 1 key.");
        assert_eq!(send(client, "GET key;DBSIZE"), "saved;1", "{printed}");
    }
    let at = printed.split("--at ").nth(1).and_then(|it| it.split(' ').next()).unwrap();
    run(&cluster, &format!("{undo} --at {at}"), true, "before the FLUSHALL of a restore");
    assert_eq!(send(client, "GET other"), "4");

    // An interrupted undo must not put at risk the databases that were never flushed.
    send(client, "FLUSHALL;SET lease 1;WATCH lease;SELECT 1;SET key saved;FLUSHDB;SET new 1");
    run(&cluster, &format!("{undo} --flush"), true, "Restored 1 key.");
    assert_eq!(send(client, "DBSIZE;SELECT 0;MULTI;GET lease"), "1;OK;OK;QUEUED");
    assert_ne!(client.call("EXEC"), Value::Null, "the other database has been rewritten");

    // The node frees the table of a cache first.
    send(client, "SELECT 1;DEL key;SELECT 0;MEMORY PURGE;FLUSHALL");
    send(client, "CONFIG SET maxmemory 8mb maxmemory-policy allkeys-lru");
    repeat(client, 6000, 1, "SETRANGE a# 1000 x");
    send(client, "FLUSHALL");
    repeat(client, 6000, 1, "SETRANGE b# 1000 x");
    wait::until_true("the table is freed", LONG, || cluster[0].info("flushed_data1").is_none());
    assert!(cluster[0].info("flushed_data0").unwrap().contains("keys=1,"));
    let refusal = "no node keeps the data of the FLUSHALL";
    let printed = run(&cluster, &format!("{undo} --at 2999-01-01"), false, refusal);
    assert!(printed.contains("(1 key)"), "the older flush is offered: {printed}");
    run(&cluster, undo, false, refusal);
    assert_eq!(send(client, "EXISTS key"), "0");
}

#[test]
fn shards_are_restored_from_their_snapshots_or_into_another_layout() {
    let (shards, folder) = (Shards::start(2, 1), Scratch::folder("backups"));
    let (first, mut client) = (&shards.shards[0], shards.client());
    run(first, "restore --snapshot", false, "no node has a periodic snapshot");
    ["a", "b"].iter().for_each(|key| assert_eq!(client.call(&format!("SET {key} v")), Value::ok()));
    let saved = run(first, &format!("backup {folder}"), true, "Saved ");
    for shard in &shards.shards {
        send(&mut shard.client(0), "CONFIG SET raft.snapshot-interval 1s");
        shard.nodes[0].wait_for("raft_kept_snapshot_keys", "1");
        send(&mut shard.client(0), "CONFIG SET raft.snapshot-interval 1h;FLUSHALL");
    }
    let rescue = Scratch::folder("rescue");
    run(first, &format!("backup {rescue} --snapshot"), true, "this saves only shard");
    run(first, "restore --snapshot --periodic --dry-run", true, "To copy: 2 keys");
    run(first, "restore --snapshot", true, "Restored 2 keys.");
    assert_eq!(["GET a", "GET b"].map(|it| client.call(it).text()), ["v", "v"]);

    run(first, &format!("restore {folder} -y --prefix old:"), true, "Restored 2 keys.");
    assert_eq!(["GET old:a", "GET old:b"].map(|it| client.call(it).text()), ["v", "v"]);

    let (cluster, one) = (single(""), saved.split(' ').nth(1).unwrap());
    run(&cluster, &format!("restore {one}"), false, "no file has slots 8192-16383");
    run(&cluster, &format!("restore {one} --keep-existing"), true, "Warning: no file has");
    run(&cluster, &format!("restore {folder} -y"), true, "Restored 2 keys.");
    assert_eq!(send(&mut cluster.client(0), "GET a;GET b"), "v;v");
}

#[test]
fn a_key_that_fills_the_cluster_is_restored_across_a_failover() {
    let _permit = permit::heavy();
    let mut cluster = Cluster::start_many(3, Layout::Folded, "--maxmemory 16mb");
    let (client, folder) = (&mut cluster.client(1), Scratch::folder("backups"));
    repeat(client, 12_000, 1000, "RPUSH list #");
    run(&cluster, &format!("backup {folder}"), true, "Saved ");
    send(client, "LPOP list");
    let line = format!("restore {folder} -y -t 30 -p {}", cluster.nodes[0].port);
    let mut tool = Process::start(&binary(), &line);
    while tool.is_running() && client.call("KEYS mayfly-partial*").elements().is_empty() {
        wait::rest(std::time::Duration::from_millis(2));
    }
    cluster.nodes[0].kill();
    assert!(tool.wait("the restore").success(), "{}", tool.complaints());
    assert_eq!(send(client, "DBSIZE;LLEN list"), "1;12000");
}

#[test]
fn a_password_from_stdin_is_decoded_like_a_text_file() {
    let shards = Shards::start(1, 1);
    let line = format!("shard apply -x -y -t 30 -p {} ACL SETUSER u reset on", shards.ports(0)[0]);
    let utf16: Vec<u8> = "\u{feff}>pw\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for input in [&b">pw\r\n"[..], b"\xef\xbb\xbf>pw\n", &utf16] {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).stdin(Stdio::piped()).stdout(Stdio::null());
        let mut tool = command.spawn().unwrap();
        tool.stdin.take().unwrap().write_all(input).unwrap();
        assert!(tool.wait().unwrap().success());
        assert_eq!(shards.shards[0].client(0).call("AUTH u pw"), Value::ok());
    }
}

#[test]
fn a_full_store_is_restored_but_much_more_is_not() {
    let _permit = permit::heavy();
    for options in ["--memory-limit 128mb", "--memory-limit 128mb --maxmemory 20mb"] {
        let (cluster, folder) = (single(options), Scratch::new("full"));
        let (client, mut keys) = (&mut cluster.client(0), 0);
        let fill = |key| format!("SETRANGE {key} {} x", if key % 50 == 0 { 900_000 } else { 100 });
        while let Value::Integer(_) = client.call(&fill(keys)) {
            keys += 1;
        }
        run(&cluster, &format!("backup {folder}"), true, "Saved ");
        let restore = format!("restore {folder} -y --flush");
        run(&cluster, &restore, true, &format!("Restored {keys} keys"));
        let Value::Bulk(dump) = client.call("DUMP 0") else { panic!("no value") };
        let mut add = |key: u8| client.call_argv(&[b"RAFT.RESTORE", &[key], b"0", &dump]);
        assert!((0..8).any(|key| add(key).text().starts_with("OOM")));
    }
}

#[test]
fn replicaof_keeps_the_data_if_the_source_cannot_be_imported() {
    let ((source, _), cluster) = (redis("--databases 20"), single("--memory-limit 128mb"));
    let (there, here) = (&mut source.client(), &mut cluster.client(0));
    let follow = format!("REPLICAOF 127.0.0.1 {}", source.port);
    send(here, "SET old v");
    for (fill, why) in [
        ("DEBUG POPULATE 15000 key 8000", "does not fit"),
        ("FLUSHALL;DEBUG POPULATE 500 key 8000;SELECT 17;SET k v", "database 17"),
    ] {
        send(there, fill);
        send(here, &follow);
        here.wait_for("import_state", "failed");
        assert!(here.info("import_failure").unwrap().contains(why));
        assert_eq!(send(here, "REPLICAOF NO ONE;GET old;DBSIZE"), "OK;v;1");
    }
    send(there, "FLUSHDB");
    send(here, &follow);
    here.wait_for("master_link_status", "up");
    assert_eq!(send(here, "DBSIZE"), "500");
}

#[test]
fn a_full_store_of_huge_elements_comes_back_and_status_knows_when_it_would_not() {
    let _permit = permit::heavy();
    let folder = Scratch::folder("huge");
    let start = |megabytes| {
        let mut nodes =
            Cluster::listed(1, &format!("--memory-limit {megabytes}mb --load {folder}"));
        nodes[0].start();
        nodes.wait_until_ready();
        nodes[0].wait_for_level();
        nodes
    };
    let (small, large) = (start(128), start(1024));
    let client = &mut small.client(0);
    let fill = "v".repeat(14 << 20);
    (0..5).for_each(|it| drop(send(client, &format!("HSETEX h EX 9999 FIELDS 1 {it} {fill}"))));
    run(&small, &format!("backup {folder}"), true, "Saved ");
    run(&small, &format!("restore {folder} -y --flush"), true, "Restored 1 key");
    let status = format!("status 127.0.0.1:{}", small.nodes[0].port);
    let predicts =
        |part| wait::until_true(part, LONG, || run_tool(&binary(), &status).1.contains(part));
    predicts(", fits");
    for nodes in [&small, &start(128)] {
        assert_eq!(send(&mut nodes.client(0), "HLEN h"), "5");
        assert!(peak_anonymous_memory(nodes.nodes[0].pid()) < 128 << 20);
    }

    send(&mut large.client(0), &format!("RPUSH l {}", fill.repeat(4)));
    run(&large, &format!("backup {folder}"), true, "Saved ");
    predicts("does not fit");
    run(&small, &format!("restore {folder} -y --flush"), false, "no room to decode");
}

/// At first there is room for a second version of a key, but not also for decoding it.
#[test]
fn a_store_of_huge_elements_is_restored_over_itself() {
    let _permit = permit::heavy();
    let (folder, cluster) = (Scratch::folder("itself"), single("--memory-limit 256mb"));
    let client = &mut cluster.client(0);
    for added in [&[30, 30, 30, 30, 20, 20][..], &[10, 10]] {
        for megabytes in added {
            let (key, value) = (send(client, "DBSIZE"), "v".repeat(megabytes << 20));
            assert_eq!(send(client, &format!("HSET {key} huge {value}")), "1");
        }
        run(&cluster, &format!("backup {folder}"), true, "Saved ");
        assert_eq!(send(client, "HSET 0 newer 1"), "1");
        let restored = format!("Restored {} keys", send(client, "DBSIZE"));
        run(&cluster, &format!("restore {folder} -y"), true, &restored);
        assert_eq!(send(client, "HLEN 0;HSTRLEN 0 huge"), format!("1;{}", 30 << 20));
    }
    assert!(peak_anonymous_memory(cluster.nodes[0].pid()) < 256 << 20);
}

#[test]
fn a_forced_restore_of_an_element_that_does_not_fit_costs_no_node_and_no_key() {
    let _permit = permit::heavy();
    let (folder, cluster) = (Scratch::folder("forced"), single("--memory-limit 256mb"));
    let (client, value) = (&mut cluster.client(0), "v".repeat(30 << 20));
    assert_eq!(send(client, &format!("HSET h huge {value}")), "1");
    run(&cluster, &format!("backup {folder}"), true, "Saved ");
    let mut fill = (0..).map(|key| client.call(&format!("SET {key} {}", &value[..60_000])));
    assert!(fill.find(|it| *it != Value::ok()).unwrap().text().starts_with("OOM"));
    run(&cluster, &format!("restore {folder} -y --ignore-size"), false, "writing 0 keys: the");
    assert_eq!(send(client, "HSTRLEN h huge"), value.len().to_string());
    assert!(peak_anonymous_memory(cluster.nodes[0].pid()) < 256 << 20);
}

#[test]
fn a_part_in_a_transaction_has_only_the_budget_of_that() {
    let cluster = single("--memory-limit 128mb");
    let client = &mut cluster.client(0);
    send(client, &format!("RPUSH l {}", "v".repeat(12 << 20)));
    let Value::Bulk(dump) = client.call("DUMP l") else { panic!("no value") };
    for [name, key] in [[&b"RAFT.EXTEND"[..], b"l"], [b"RAFT.RESTORE", b"m"]] {
        send(client, "MULTI");
        client.call_argv(&[name, key, b"0", &dump]);
        assert!(client.call("EXEC").text().starts_with("EXECABORT"));
        assert_eq!(client.call_argv(&[name, key, b"0", &dump]), Value::ok());
    }
    assert_eq!(send(client, "LLEN l;LLEN m"), "2;1");
}

#[test]
fn tools_take_urls_and_configuration_files() {
    let source = servers::start(&servers::redis(), free_ports(1), "");
    let cluster = single("");
    send(&mut source.client(), "SELECT 2;SET k imported;CONFIG SET requirepass s@sesame");
    send(&mut cluster.client(0), "CONFIG SET requirepass sesame");
    let (port, file) = (cluster.nodes[0].port, Scratch::new("tools"));
    fs::write(&file, format!("port {port}\nrequirepass sesame\n")).unwrap();
    let (url, file) = (format!("redis://default:sesame@127.0.0.1:{port}"), file.display());
    let import = |password| format!("import redis://:{password}@127.0.0.1:{} -y", source.port);
    for (line, succeeds, part) in [
        (format!("{} -t 30 -u {url}", import("not-sesame")), false, "WRONGPASS"),
        (format!("{} -t 30 -u {url} --cut-over", import("s%40sesame")), true, "no difference"),
        (format!("call -t 30 -u {url}/2 GET k"), true, "imported"),
        (format!("call -t 30 -u {url}/99 GET k"), false, "out of range\n"),
        (format!("call -t 30 --config {file} ECHO -p"), true, "-p"),
        (format!("call -t 30 --address {url} GET k -p {port}"), false, "-p must come before"),
        (format!("call -p {port} --config {url} PING"), false, "redis://***@"),
    ] {
        let (success, text) = run_tool(&binary(), &line);
        assert!(success == succeeds && text.contains(part), "{line}: no '{part}' in {text}");
        assert!(!text.contains("sesame"), "{line}: {text}");
    }
    let (_, status) = run_tool(&binary(), &format!("status -t 30 --config {file}"));
    assert!(status.contains(&format!("-p {port} --config {file}")), "{status}");
    assert!(!cluster.nodes[0].log().contains("sesame"));
}
