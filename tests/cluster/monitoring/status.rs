//! `mayfly status`, and the INFO health fields that report the same facts.

use std::process::Command;

use serde_json::{Value, json};
use support::cluster::{Cluster, Layout};
use support::permit;
use support::process::{Process, binary, free_ports, run_tool};
use support::scratch::Scratch;
use support::wait::LONG;

use crate::http::{get, poll_until};

/// Runs the command until it exits with this code and prints all of `phrases`. Returns its output.
pub fn await_status(arguments: &str, code: i32, phrases: &[&str]) -> String {
    poll_until(&format!("status {arguments} with {code} and {phrases:?}"), || {
        let mut command = Command::new(binary());
        command.arg("status").args(arguments.split(' ')).env_remove("REDISCLI_AUTH");
        let output = command.output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let has_phrases = phrases.iter().all(|phrase| text.contains(phrase));
        (output.status.code() == Some(code) && has_phrases).then_some(text)
    })
}

#[test]
fn the_exit_code_and_the_advice_follow_the_cluster() {
    let mut cluster = Cluster::start_with(Layout::Folded, "--no-leader-timeout 1000");
    let [first, second, third] =
        [0, 1, 2].map(|at| format!("127.0.0.1:{}", cluster.nodes[at].port));
    await_status(&third, 0, &["OK: ", "3 of 3", &first, &second, "May restart a node: yes"]);
    let (_watch, lines) =
        Process::start_with_lines(&binary(), &format!("status {first} --watch --json"));
    let await_watched = |name: &str, expected: Value| {
        poll_until(name, || {
            let state: Value = serde_json::from_str(&lines.try_iter().last()?).unwrap();
            (state[name] == expected).then_some(())
        });
    };
    await_watched("health", json!("ok"));

    let id = cluster.nodes[0].id();
    cluster.nodes[0].kill();
    let no = format!("no (voter {id} is not connected)");
    await_status(&format!("{first},{third}"), 1, &[&no, &format!("RAFT.NODE REMOVE {id}")]);
    await_status(&first, 3, &["UNKNOWN: ", "connection refused"]);
    await_watched("voters_gone", json!([id]));
    poll_until("the same in INFO", || {
        let info = |name| cluster.nodes[cluster.leader()].info(name);
        let is_reported = info("health_voters_gone")? == format!("{id}={first}")
            && info("health_may_restart")? == no
            && info("health_entries_behind")?.split(',').count() == 3;
        is_reported.then_some(())
    });

    cluster.nodes[1].kill();
    await_status(&third, 2, &["CRITICAL: no leader", "FORCE-RECOVER"]);
}

#[test]
fn a_restart_after_a_change_of_the_users_logs_no_warning_about_them() {
    let folder = Scratch::folder("users");
    let file = folder.write("users.acl", "user default on nopass ~* &* +@all\nuser app on\n");
    let options = format!("--aclfile {file}");
    let mut cluster = Cluster::start_with(Layout::Folded, &options);
    assert_eq!(cluster.client(0).call("ACL SETUSER app +get").text(), "OK");
    assert_eq!(cluster.client(cluster.leader()).call("RAFT.DEBUG COMPACT").text(), "OK");
    cluster.nodes[1].kill();
    cluster.restart(1, &options);
    cluster.wait_until_ready();
    let log = cluster[1].log();
    let line = log.lines().find(|it| it.contains("ACL users")).expect(&log);
    assert!(line.contains(" notice "), "{line}");
}

#[test]
fn the_zone_whose_loss_takes_the_majority_is_named() {
    let zone = |at| format!("--availability-zone west-{}", at / 2 + 1);
    let cluster = Cluster::start_each(3, zone);
    let phrases = ["  ZONE\n", "  west-2\n", "losing west-1 would lose the majority"];
    await_status(&format!("127.0.0.1:{}", cluster[0].port), 0, &phrases);
}

#[test]
fn the_memory_estimate_exceeds_the_limit_only_above_the_recommended_size() {
    let cluster = Cluster::start_many(1, Layout::Folded, "--memory-limit 256mb");
    let mut client = cluster.client(0);
    for (megabytes, fits) in [(120, true), (140, false)] {
        (0..megabytes).for_each(|key| drop(client.call(&format!("SETRANGE {key} 1040000 x"))));
        let needed = client.info("health_memory_needed").unwrap();
        assert_eq!(needed.starts_with(&format!("total={},", 256 << 20)), fits, "{needed}");
    }
}

#[test]
fn the_memory_estimate_grows_and_the_backup_command_works() {
    let cluster = Cluster::start_many(1, Layout::Folded, "");
    let arguments = format!("127.0.0.1:{} --json", cluster.nodes[0].port);
    let ask = || serde_json::from_str::<Value>(&await_status(&arguments, 0, &[])).unwrap();
    let needed = |state: &Value| state["memory_needed_bytes"]["total"].as_u64().unwrap();
    let empty = ask();
    cluster.client(0).call("SETRANGE large 3000000 x");
    let state = ask();
    assert!(needed(&state) > needed(&empty) + 3_000_000);
    cluster.client(0).call("MGET large missing missing missing");
    await_status(arguments.trim_end_matches(" --json"), 0, &["25.0% hits in 4 reads, 0 keys"]);
    assert_eq!(state["restart_obstacle"], "stopping the only voter would lose all data");
    let folder = Scratch::folder("backup");
    let backup = format!("{} && redis-check-rdb mayfly-*.rdb", state["backup"].as_str().unwrap());
    let output = crate::recovery::shell(&folder, None, &backup);
    assert!(output.contains(" 1 keys read"), "{output}");
    await_status(arguments.trim_end_matches(" --json"), 0, &["Cluster age:", "s ago\n"]);
}

#[test]
fn all_members_are_visible_with_tls_and_a_password() {
    let _permit = permit::heavy();
    let folder = Scratch::folder("status-tls");
    let (keys, port, http) = (&folder.0, free_ports(2), free_ports(2));
    assert!(run_tool(&binary(), &format!("certificates --out {keys}")).0);
    let local = format!(
        "local --nodes 2 --port 0 --tls-port {port} --tls-cert-file {keys}/node.crt --tls-key-file \
         {keys}/node.key --tls-ca-cert-file {keys}/ca.crt --tls-cluster yes --requirepass word \
         --http-port {http} --http-password other"
    );
    let (_local, lines) = Process::start_with_lines(&binary(), &local);
    while lines.recv_timeout(LONG).unwrap() != "ready" {}
    let plain = format!("127.0.0.1:{port}");
    let tls = format!(
        "{plain} --tls --cacert {keys}/ca.crt --cert {keys}/client.crt --key {keys}/client.key"
    );
    await_status(&format!("{tls} -a word"), 0, &["2 of 2"]);
    await_status(&format!("{tls} -a wrong"), 3, &["password"]);
    await_status(&plain, 3, &["UNKNOWN"]);
    let body = |path| get(http + 1, path, &["Authorization: Bearer other"]).unwrap().body;
    poll_until("both members", || body("/status").contains(r#""health":"ok""#).then_some(()));
    assert!(body("/metrics").contains("\nmayfly_certificate_expiry_timestamp_seconds "));
}
