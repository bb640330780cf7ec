//! A schedule that protects nothing, and a `--load` that would overlook data, do not look healthy.

use std::fs;

use rustix::process::Signal;
use support::scratch::Scratch;

use super::backup::{Folder, send};
use crate::cluster::Cluster;
use crate::process::{Process, binary, free_ports, run_tool};
use crate::wait::{self, LONG};

fn await_status(options: &str, part: &str) -> String {
    wait::until(&format!("'{part}' in the status"), LONG, || {
        Some(run_tool(&binary(), &format!("status {options}")).1).filter(|it| it.contains(part))
    })
}

fn exit_code(mut process: Process) -> Option<i32> {
    process.signal(Signal::TERM);
    process.wait("its exit").code()
}

#[test]
fn a_schedule_that_misses_its_cluster_is_noticed_on_both_sides() {
    let folder = Folder::new();
    let nodes = Cluster::listed(1, &format!("--load {}", folder.0)).started();
    let here = format!("-p {}", nodes[0].port);
    let line = format!("backup {} --every 1h -p {}", folder.0, free_ports(1));
    let astray = Process::start(&binary(), &line);
    assert!(await_status(&here, "Cluster age").starts_with("OK: "));
    send(&mut nodes.client(0), &["SET k v"]);
    let status = await_status(&here, "no schedule has reached them");
    assert_eq!(nodes[0].info("health_conditions").unwrap(), "backup_missing");
    wait::until_true("an attempt", LONG, || astray.complaints().contains("refused"));
    assert_eq!(exit_code(astray), Some(1));

    let advice = status.lines().find_map(|it| it.strip_prefix("    mayfly ")).unwrap();
    let schedule = Process::start(&binary(), advice);
    assert!(await_status(&here, "would load").starts_with("OK: "));
    assert_eq!(exit_code(schedule), Some(0));
}

#[test]
fn a_changed_password_is_reported_before_the_next_backup() {
    let (folder, config) = (Folder::new(), Scratch::new("schedule.conf"));
    let nodes = Cluster::listed(1, &format!("--load {}", folder.0)).started();
    let (port, mut client) = (nodes[0].port, nodes.client(0));
    let configure = |rule| fs::write(&config, format!("port {port}\nuser default on {rule}\n"));
    nodes[0].wait_for_level();
    send(&mut client, &["ACL SETUSER default >old"]);
    configure(">old").unwrap();
    let [stale, updated] = ["--pass old", "-t 30"].map(|login| {
        let line = format!("backup {} --every 1d --config {config} {login}", folder.0);
        Process::start(&binary(), &line)
    });
    wait::until_true("both backups", LONG, || client.number::<i64>("rdb_saves") == 2);
    send(&mut client, &["ACL SETUSER default >new <old"]);
    let here = format!("--config {config} --pass new");
    await_status(&here, "the schedule cannot log in");
    wait::until_true("both complaints", LONG, || {
        [&stale, &updated].iter().all(|it| it.complaints().contains("cannot log in"))
    });
    assert_eq!(exit_code(stale), Some(1));
    configure(">new").unwrap();
    wait::until_true("a new login", LONG, || client.info("health_backup_error").is_none());
    assert_eq!(exit_code(updated), Some(0));
}

#[test]
fn load_waits_at_nested_backups_and_warns_of_a_newer_append_only_file() {
    let folder = Scratch::folder("data");
    fs::create_dir(folder.join("saved")).unwrap();
    // It was saved in the first second of 1970.
    let dump = b"REDIS0010\xfa\x05ctime\x011\x00\x01k\x01v\xff\0\0\0\0\0\0\0\0";
    fs::write(folder.join("saved/dump.rdb"), dump).unwrap();
    folder.write("saved/appendonly.aof", "*1");
    let nodes = Cluster::listed(1, &format!("--load {folder}")).spawned();
    await_status(&format!("-p {}", nodes[0].port), "has no .rdb file, but has saved/");
    assert_eq!(nodes[0].info("raft_serves").unwrap(), "no");

    let nodes = Cluster::listed(1, &format!("--load {folder}/saved/dump.rdb")).started();
    await_status(&format!("-p {}", nodes[0].port), "appendonly.aof may have newer data");
}
