//! Cold starts and orderly stops, with an operator who follows the advice of `mayfly status`.

use std::os::unix::fs::symlink;
use std::{fs, thread};

use mayfly::base::random::Random;
use rustix::process::Signal;
use support::process::{addresses, refusal, variable};
use support::scratch::Scratch;
use support::shards::Shards;

use super::backup::{Folder, corrupt, cut_power, send};
use crate::client::{Client, Value};
use crate::cluster::Cluster;
use crate::process::{Process, binary, free_ports, run_tool};
use crate::wait::{self, LONG};

fn mayfly(arguments: &str) -> String {
    let (success, output) = run_tool(&binary(), arguments);
    assert!(success, "{arguments}: {output}");
    output
}

fn await_status(port: u16, parts: &[&str]) -> String {
    wait::until(&format!("{parts:?} in the status"), LONG, || {
        let text = run_tool(&binary(), &format!("status -p {port}")).1;
        parts.iter().all(|it| text.contains(it)).then_some(text)
    })
}

/// Runs the command of the warning that contains `text`.
fn follow_advice(port: u16, text: &str) {
    let status = await_status(port, &[text, "    mayfly cold-start"]);
    let mut advice = status.rsplit_once(text).unwrap().1.lines();
    mayfly(advice.find_map(|it| it.strip_prefix("    mayfly ")).expect(&status));
}

/// Nodes with a folder each.
fn start(count: u16, options: &str) -> (Cluster, Vec<Folder>) {
    let folders: Vec<_> = (0..count).map(|_| Folder::new()).collect();
    let mut nodes = Cluster::listed(count, format!("--shutdown-timeout 1 {options}").trim());
    nodes
        .iter_mut()
        .zip(&folders)
        .for_each(|(node, it)| node.options += &format!(" --load {}", it.0));
    nodes.start_all();
    await_status(nodes[0].port, &["OK: ", "would start empty", "Cluster age"]);
    (nodes, folders)
}

/// Returns once the schedule has saved a backup, and is in touch with all nodes.
fn schedule(nodes: &Cluster, folder: &Folder, every: &str) -> Process {
    let saves = || nodes.client(0).number::<i64>("rdb_saves");
    let (before, at) = (saves(), addresses(&nodes.ports()));
    let line = format!("backup {} --every {every} --keep 2 --address {at}", folder.0);
    let process = Process::start(&binary(), &line);
    wait::until_true("a scheduled backup", LONG, || saves() > before);
    process
}

fn stop_all(nodes: &mut Cluster) {
    nodes.iter().for_each(|node| node.signal(Signal::TERM));
    nodes.iter_mut().for_each(|node| assert!(node.wait("its exit").success()));
}

fn counter(nodes: &Cluster) -> i64 {
    nodes.wait_until_ready();
    nodes.client(0).call("INCRBY counter 0").text().parse().unwrap()
}

fn clear(folder: &Folder) {
    folder.files().iter().for_each(|it| fs::remove_file(it).unwrap());
}

/// A link to itself is unreadable even for root.
fn lock(path: &str) {
    fs::rename(path, format!("{path}.locked")).unwrap();
    symlink(path, path).unwrap();
}

#[test]
fn random_histories_lose_no_recoverable_data() {
    let first = variable("MAYFLY_COLD_START_SEED").unwrap_or(1);
    thread::scope(|scope| {
        (first..first + 3).for_each(|seed| _ = scope.spawn(move || history(seed)))
    });
}

/// Gets the data of `file` back in a cold start whose newest backup follows a flush.
fn undo_flush(nodes: &Cluster, file: &str, third: &Folder) {
    let port = nodes[0].port;
    // Unless a third folder has backups, that of `file` counts as a rescue folder.
    if third.files().is_empty() {
        return follow_advice(port, "but an older one has 1");
    }
    await_status(port, &["follows a flush", file.rsplit('/').next().unwrap()]);
    nodes.wait_until_ready();
    mayfly(&format!("restore {file} --keep-existing --yes -t 30 -p {port}"));
    follow_advice(port, "follows a flush");
}

fn history(seed: u64) {
    let ((mut nodes, folders), mut random) = (start(3, ""), Random::new(seed));
    let (port, mut steps) =
        (nodes[0].port, vec!["lock", "corrupt", "lose", "replace", "flush", "stop"]);
    for _ in 0..3 {
        let (step, machine) = (steps.swap_remove(random.below(steps.len())), random.below(3));
        println!("seed {seed}: {step} on machine {machine}");
        let [(older, older_file), (mut expected, file)] = [(machine + 1) % 3, machine].map(|at| {
            nodes.client(0).call("INCR counter");
            (counter(&nodes), folders[at].save(port, "--keep 2"))
        });
        await_status(port, &["OK: ", file.rsplit('/').next().unwrap(), "1 keys, fits"]);
        match step {
            "lock" => {
                lock(&file);
                await_status(port, &["A cold start would wait", "Make it readable"]);
                cut_power(&mut nodes);
                nodes.iter().for_each(|node| {
                    let waits = || {
                        node.info("raft_waiting_for")
                            .is_some_and(|it| it.contains("cannot be read"))
                    };
                    wait::until_true("a waiting node", LONG, waits);
                });
                fs::rename(format!("{file}.locked"), &file).unwrap();
                follow_advice(port, "waiting for a cold start");
            }
            "corrupt" => {
                corrupt(&file);
                await_status(port, &["WARNING: ", "wrong checksum"]);
                cut_power(&mut nodes);
                follow_advice(port, "may be incomplete");
                expected = older;
            }
            "lose" => {
                fs::remove_file(file).unwrap();
                await_status(port, &["OK: ", older_file.rsplit('/').next().unwrap()]);
                cut_power(&mut nodes);
                expected = older;
            }
            "replace" => {
                let [other, gone] = [1, 2].map(|it| (machine + it) % 3);
                nodes.iter_mut().for_each(|node| node.kill());
                [machine, other].into_iter().for_each(|at| nodes[at].start());
                let init = nodes.client(other).call("RAFT.CLUSTER INIT").text();
                assert!(init.contains("might not load the right backup"), "{init}");
                follow_advice(nodes[other].port, "no answer from");
                clear(&folders[gone]);
                nodes[gone].start();
            }
            "flush" => {
                send(&mut nodes.client(0), &["FLUSHALL"]);
                (0..2).for_each(|_| _ = folders[(machine + 1) % 3].save(port, "--keep 1"));
                assert!(fs::exists(older_file).unwrap());
                cut_power(&mut nodes);
                undo_flush(&nodes, &file, &folders[(machine + 2) % 3]);
            }
            _ => {
                let _schedule = schedule(&nodes, &folders[machine], "1h");
                expected = nodes.client(0).call("INCR counter").text().parse().unwrap();
                stop_all(&mut nodes);
                nodes.start_all();
                send(&mut nodes.client(0), &["REPLCONF backup-every 0"]);
            }
        }
        assert_eq!(counter(&nodes), expected, "seed {seed}: {step}");
    }
}

#[test]
fn an_orderly_stop_under_load_keeps_every_acknowledged_write() {
    for count in [1, 3] {
        let (mut nodes, folders) = start(count, "");
        let mut schedule = schedule(&nodes, &folders[0], "1h");
        let writers = Vec::from_iter((0..nodes.len()).map(|at| {
            let (mut client, mut last) = (nodes.client(at), 0);
            thread::spawn(move || {
                while let Ok(replies) = client.pipeline(&vec!["INCR counter".to_owned(); 5]) {
                    last =
                        replies.iter().filter_map(|it| it.text().parse().ok()).fold(last, i64::max);
                }
                last
            })
        }));
        wait::until_true("writes", LONG, || counter(&nodes) > 50);
        schedule.signal(Signal::TERM);
        stop_all(&mut nodes);
        assert!(schedule.wait("its exit").success());
        let acknowledged = writers.into_iter().map(|it| it.join().unwrap()).max().unwrap();
        nodes.start_all();
        assert!(counter(&nodes) >= acknowledged, "{}", schedule.complaints());
        await_status(nodes[0].port, &["OK: ", "scheduled every 60m"]);
    }
}

#[test]
fn a_lost_majority_gets_a_marked_backup_but_a_restart_gets_none() {
    let (mut nodes, folders) = start(3, "--no-leader-timeout 1000");
    let _schedule = schedule(&nodes, &folders[0], "1h");
    send(&mut nodes.client(1), &["CONFIG SET shutdown-timeout 60"]);
    nodes[1].stop();
    assert!(!nodes[1].log().contains("final backup"));
    nodes[1].start();
    nodes.wait_until_ready();
    send(&mut nodes.client(0), &["SET counter 7"]);
    nodes[1..].iter_mut().for_each(|node| node.kill());
    wait::until_true("a last copy", LONG, || {
        let file = nodes[0].info("health_load_file1");
        file.is_some_and(|it| it.contains("keys=1,") && it.contains("mark=last-copy"))
    });
    cut_power(&mut nodes);
    assert_eq!(counter(&nodes), 7);
    follow_advice(nodes[0].port, "saved without a majority");
    await_status(nodes[0].port, &["OK: "]);
}

#[test]
fn a_schedule_that_is_useless_failing_or_dead_is_a_warning() {
    let ((mut nodes, _folders), other) = (start(1, "--shutdown-backup-timeout 3"), Folder::new());
    let (port, mut schedule) = (nodes[0].port, schedule(&nodes, &other, "1s"));
    await_status(port, &["A cold start would start empty, although"]);
    wait::until_true("a file in the folder's place", LONG, || {
        fs::remove_dir_all(&other.0).and_then(|()| fs::write(&other.0, "")).is_ok()
    });
    let status = await_status(port, &["backups are failing", "none has been saved for"]);
    assert_eq!(nodes[0].info("rdb_last_bgsave_status").unwrap(), "err");
    mayfly(status.split_once("for good, run:\n    mayfly ").unwrap().1.lines().next().unwrap());
    nodes[0].signal(Signal::TERM);
    assert_eq!(nodes[0].wait("its exit").code(), Some(1));
    assert!(nodes[0].log().contains("exiting without a final backup"));
    schedule.signal(Signal::TERM);
    assert_eq!(schedule.wait("its exit").code(), Some(1));
    nodes.start_all();
    assert_eq!(nodes[0].info("rdb_last_bgsave_status").unwrap(), "ok");
}

#[test]
fn a_final_backup_is_retried_and_one_copy_is_enough() {
    let ((mut nodes, folders), other) = (start(1, "--shutdown-backup-timeout 600"), Folder::new());
    let [mut repaired, _broken] = [&folders[0], &other].map(|it| schedule(&nodes, it, "1h"));
    for folder in [&folders[0], &other] {
        fs::remove_dir_all(&folder.0).and_then(|()| fs::write(&folder.0, "")).unwrap();
    }
    send(&mut nodes.client(0), &["SET counter 7"]);
    nodes[0].signal(Signal::TERM);
    wait::until_true("retries", LONG, || repaired.complaints().matches("cannot write").count() > 3);
    fs::remove_file(&folders[0].0).unwrap();
    assert!(nodes[0].wait("its exit").success());
    repaired.stop();
    nodes.start_all();
    assert_eq!(counter(&nodes), 7);
}

#[test]
fn a_schedule_saves_the_final_backup_of_members_that_have_just_joined() {
    let options = "--layout folded --shutdown-timeout 0";
    let (mut nodes, folder) = (Cluster::start_each(1, |_| options.to_owned()), Folder::new());
    let mut schedule = schedule(&nodes, &folder, "1h");
    (0..2).for_each(|_| nodes.add(options));
    nodes.wait_until_ready();
    let listed = nodes.client(0).call("REPLCONF backup-members").text();
    assert!(addresses(&nodes.ports()).split(',').all(|it| listed.contains(it)), "{listed}");
    (1..3).for_each(|node| nodes[node].wait_for("health_backup_schedules", "local=1,remote=0"));
    send(&mut nodes.client(0), &["SET late written"]);
    stop_all(&mut nodes);
    schedule.stop();
    assert!(run_tool("grep", &format!("-rq written {}", folder.0)).0);
}

#[test]
fn a_stop_after_that_of_the_schedule_fails_unless_it_was_ended_for_good() {
    for (command, status) in [("SET late 1", 1), ("REPLCONF backup-every 0", 0)] {
        let (mut nodes, folders) = start(1, "");
        schedule(&nodes, &folders[0], "1h").stop();
        send(&mut nodes.client(0), &[command]);
        nodes[0].signal(Signal::TERM);
        assert_eq!(nodes[0].wait("its exit").code(), Some(status));
        // The backup says that there is a schedule, which nobody has started again.
        nodes.start_all();
        send(&mut nodes.client(0), &[command]);
        nodes[0].signal(Signal::TERM);
        assert_eq!(nodes[0].wait("its exit").code(), Some(status));
    }
}

#[test]
fn a_local_cluster_keeps_its_data_over_nightly_restarts() {
    let _permit = crate::permit::light();
    let (folder, port) = (Folder::new(), free_ports(3));
    let line = format!("backup {} --every 1h --keep 1 -p {port}", folder.0);
    let _schedule = Process::start(&binary(), &line);
    for (day, signal) in [(1, Signal::INT), (2, Signal::TERM), (3, Signal::TERM)] {
        let line = format!("local --port {port} --http-port 0 --load {}", folder.0);
        let (mut local, lines) = Process::start_with_lines(&binary(), &line);
        while lines.recv_timeout(LONG).unwrap() != "ready" {}
        let mut clients = [0, 1, 2].map(|it| Client::connect(port + it));
        assert_eq!(clients[0].info("health_backup_error"), None);
        wait::until_true("a backup", LONG, || clients[0].number::<i64>("rdb_saves") > 0);
        clients
            .iter_mut()
            .for_each(|it| it.wait_for("health_backup_schedules", "local=1,remote=0"));
        await_status(port, &["OK: ", "would load"]);
        assert_eq!(folder.files().len(), 1);
        assert_eq!(clients[0].call("INCR day"), Value::from(day));
        local.signal(signal);
        assert!(local.wait("its exit").success(), "{}", local.complaints());
    }
}

#[test]
fn a_flush_is_noticed_beside_a_cache_but_not_in_it() {
    let (nodes, folders) = start(1, "--maxmemory-policy allkeys-lru --noeviction-databases 0");
    let (port, mut client) = (nodes[0].port, nodes.client(0));
    let restore = format!("restore {} --yes -t 30 -p {port}", folders[0].0);
    for (database, is_routine) in [(1, true), (0, false)] {
        send(&mut client, &["SELECT 0", "SET session 1", "SELECT 1", "MSET a 1 b 2 c 3 d 4"]);
        let full = folders[0].save(port, "--keep 1");
        send(&mut client, &[&format!("SELECT {database}"), "FLUSHDB"]);
        folders[0].save(port, "--keep 1");
        assert_eq!(fs::exists(full).unwrap(), !is_routine);
        assert_eq!(run_tool(&binary(), &restore).0, is_routine);
    }
}

#[test]
fn a_flush_that_the_application_has_hidden_is_undone_as_the_status_says() {
    let (nodes, folders) = start(1, "--raft.snapshot-interval 0");
    let (port, mut client) = (nodes[0].port, nodes.client(0));
    for value in ["old", "new"] {
        send(&mut client, &[&format!("SET order {value}")]);
        folders[0].save(port, "--keep 1");
    }
    send(&mut client, &["ACL SETUSER ann on >pw ~* +@all", "AUTH ann pw", "MULTI"]);
    client.pipeline(&["FLUSHALL", "MSET a 1 b 2", "EXEC"].map(str::to_owned)).unwrap();
    // The first write of each second takes note of that.
    wait::until_true("the refill", LONG, || {
        send(&mut client, &["SET a 1"]);
        client.call("INFO health").text().contains("refilled=yes")
    });
    (0..2).for_each(|_| _ = folders[0].save(port, "--keep 1"));
    let restore = mayfly(&format!("restore {} --dry-run -p {port}", folders[0].0));
    assert!(restore.contains("Note: the newest backup follows a flush of database 0"), "{restore}");
    let advice = "(1 key, by user ann), since refilled; to undo it from the backup";
    let status = await_status(port, &["OK: ", advice]);
    let command = status.lines().find_map(|it| it.trim().strip_prefix("mayfly restore ")).unwrap();
    mayfly(&format!("restore {command} --yes"));
    assert_eq!(client.call("GET order"), Value::bulk("new"));
}

#[test]
fn a_rescue_file_on_one_node_is_not_overruled_by_a_newer_empty_backup() {
    let (folder, rescue) = (Folder::new(), Folder::new());
    let mut nodes = Cluster::listed(3, &format!("--load {}", folder.0)).started();
    let port = nodes[0].port;
    await_status(port, &["OK: ", "Cluster age"]);
    send(&mut nodes.client(0), &["SET counter 7"]);
    rescue.save(port, "");
    send(&mut nodes.client(0), &["FLUSHALL"]);
    folder.save(port, "");
    nodes[2].options = nodes[2].options.replace(&folder.0.0, &rescue.0.0);
    cut_power(&mut nodes);
    await_status(port, &["waiting for a cold start: the newest backup has 0 keys"]);
    follow_advice(port, "waiting for a cold start");
    assert_eq!(counter(&nodes), 7);
}

#[test]
fn a_backup_after_an_incomplete_restore_needs_an_operator() {
    let (shards, folder) = (Shards::start(2, 1), Folder::new());
    (0..2).for_each(|it| _ = shards.client().call(&format!("SET {} v", shards.key_in(it))));
    let file = folder.save(shards.ports(0)[0], "");
    drop(shards);
    let nodes = Cluster::listed(1, &format!("--on-total-loss manual --load {}", folder.0));
    let (other, nodes) =
        (folder.files().into_iter().find(|it| *it != file).unwrap(), nodes.spawned());
    let port = nodes[0].port;
    fs::rename(&other, format!("{other}.away")).unwrap();
    await_status(port, &["is incomplete"]);
    mayfly(&format!("cold-start -p {port} {file}"));
    nodes.wait_until_ready();
    fs::rename(format!("{other}.away"), &other).unwrap();
    folder.save(port, "--keep 1");
    await_status(port, &["would wait", "follows a restore without slots"]);
    mayfly(&format!("cold-start -p {port} --accept"));
    folder.save(port, "");
    await_status(port, &["OK: "]);
}

#[test]
fn revoked_logins_are_reported_until_backup_and_configuration_agree() {
    let users = Scratch::file("users.acl", "user app on >old +@all\n");
    let (nodes, folders) = start(1, &format!("--aclfile {users}"));
    let (port, mut client) = (nodes[0].port, nodes.client(0));
    send(&mut client, &["ACL SETUSER former on >pw", "ACL SETUSER kept on >pw"]);
    folders[0].save(port, "");
    send(
        &mut client,
        &["ACL SETUSER app >new <old", "ACL SETUSER former off", "ACL SETUSER kept >more"],
    );
    await_status(port, &["these users: app former."]);
    folders[0].save(port, "");
    await_status(port, &["these users: app."]);
    fs::write(&users, "user app on >new +@all\n").unwrap();
    await_status(port, &["OK: "]);
}

#[test]
fn an_operator_can_choose_any_backup_or_none() {
    let (mut nodes, folders) = start(1, "");
    let port = nodes[0].port;
    let files = [1, 2].map(|_| {
        mayfly(&format!("call -p {port} DECRBY counter -1"));
        folders[0].save(port, "")
    });
    assert!(refusal(&format!("call -p {port} GET")).contains("wrong number"));
    nodes[0].options += " --on-total-loss manual";
    for (choice, expected) in [(files[0].as_str(), 1), ("--empty", 0), ("", 2)] {
        cut_power(&mut nodes);
        assert!(refusal(&format!("cold-start -p {port} typo.rdb")).contains("no such backup"));
        mayfly(format!("cold-start -p {port} {choice}").trim());
        assert_eq!(counter(&nodes), expected);
    }
    lock(&files[1]);
    nodes[0].options = format!("--init --load {}", folders[0].0);
    cut_power(&mut nodes);
    wait::until_true("a refusal", LONG, || nodes[0].log().contains("not bootstrapping"));
    let status = await_status(port, &["cannot be read"]);
    let fallback = status.split("to do without, add ").nth(1).unwrap().split(')').next().unwrap();
    mayfly(&format!("cold-start -p {port} {fallback}"));
    assert_eq!(counter(&nodes), 1);
    assert!(refusal(&format!("cold-start -p {port} --empty")).contains("already in a cluster"));
}

#[test]
fn restores_into_a_running_cluster_keep_its_backups_in_order() {
    let (mut nodes, folders) = start(1, "");
    let port = nodes[0].port;
    let files = [1, 3].map(|age| {
        wait::until_true("time to pass", LONG, || {
            nodes.client(0).number::<i64>("health_cluster_age_seconds") >= age
        });
        nodes.client(0).call("INCR counter");
        folders[0].save(port, "")
    });
    for file in files.iter().rev() {
        mayfly(&format!("restore {file} --yes -p {port}"));
        folders[0].save(port, "");
    }
    cut_power(&mut nodes);
    assert_eq!(counter(&nodes), 1);
}

#[test]
fn enabling_and_adding_shards_disturbs_no_backup() {
    let (nodes, folders) = start(1, "");
    mayfly(&format!("shard enable a --yes -p {}", nodes[0].port));
    assert!(folders[0].save(nodes[0].port, "").ends_with("-a.rdb"));

    let folder = Folder::new();
    let mut shards = Shards::start_with(2, 1, &format!("--load {}", folder.0));
    let (key, port) = (shards.key_in(0), shards.ports(0)[0]);
    assert_eq!(shards.client().call(&format!("SET {key} v")), Value::ok());
    let file = folder.save(port, "");
    let added = shards.add(1);
    shards.migrate(&key, 0, added);
    assert!(!folder.run(port, "", true).contains("earlier cluster"));
    let status = await_status(port, &["3 of 3 shards", "-3.rdb"]);
    assert!(!status.contains("missing") && !status.contains("A cold start"), "{status}");

    let partial = Cluster::listed(1, &format!("--load {file}")).started();
    await_status(partial[0].port, &["WARNING: ", "only the slots 0-8191"]);
}

#[test]
fn a_folder_of_plain_files_must_be_one_export_without_commands() {
    let folder = Scratch::folder("export");
    let write = |number, key: &[u8], tail: &[u8]| {
        let bytes = [b"REDIS0010\x00\x01", key, b"\x01v\xff\0\0\0\0\0\0\0\0", tail].concat();
        fs::write(format!("{folder}/shard-{number}.rdb"), bytes).unwrap();
    };
    write(1, b"a", b"");
    write(2, b"b", b"\0\0");
    let nodes = Cluster::listed(1, &format!("--load {folder}")).started();
    await_status(nodes[0].port, &["OK: ", "keys 2"]);
    for (key, tail, why) in [(b"a", "", "same hash slots"), (b"c", "*1\r\n", "append-only file")] {
        write(3, key, tail.as_bytes());
        let line = format!("node --port {} --init-now --load {folder}", free_ports(1));
        assert!(refusal(&line).contains(why));
    }
}

#[test]
fn a_store_that_is_full_of_huge_elements_loads_its_backup() {
    let _permit = crate::permit::heavy();
    let (mut nodes, folders) = start(1, "--memory-limit 256mb");
    for command in ["RPUSH key", "SADD key", "HSET key {}", "ZADD key -{}.5", "XADD key * field"] {
        let mut client = nodes.client(0);
        assert_eq!(client.call("FLUSHALL SYNC"), Value::ok());
        for number in 0..9 {
            let element = number.to_string().repeat(20_000_000);
            let line = format!("{} {element}", command.replace("{}", &number.to_string()));
            wait::until_true(command, LONG, || !matches!(client.call(&line), Value::Error(_)));
        }
        client.call("EXPIRE key 10000");
        let state = ["PEXPIRETIME key", "MEMORY USAGE key"].map(str::to_owned);
        let before = client.pipeline(&state).unwrap();
        mayfly(&format!("backup {} --keep 1 -p {}", folders[0].0, nodes[0].port));
        nodes[0].kill();
        nodes.start_all();
        nodes.wait_until_ready();
        assert_eq!(nodes.client(0).pipeline(&state).unwrap(), before, "{command}");
    }
}
