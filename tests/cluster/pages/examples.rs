//! The manual's pages that have examples rather than procedures. Only their code blocks are run.

use super::page::Page;
use super::shell::Shells;
use super::{ask, start_local, stop};
use crate::wait::{self, LONG};

#[test]
fn the_examples_for_a_local_cluster_can_be_typed() {
    let Some(shells) = Shells::open() else { return };
    let start = Page::read_blocks("src/manual/README.md");
    let local = start_local(&shells, start.command("mayfly local"));
    let status = start.command("mayfly status");
    wait::until_true("all members", LONG, || shells.run(0, status).contains("3 of 3"));

    let guarantees = Page::read_blocks("src/manual/guarantees.md");
    assert_eq!(shells.run(0, guarantees.command("redis-cli -p 5001 set")), "OK");
    assert_eq!(shells.run(0, guarantees.command("redis-cli -p 5003 get")), "green");
    assert_eq!(shells.run(0, guarantees.command("redis-cli -p 5002 config set")), "OK");
    let lease = guarantees.command("redis-cli -p 5002 info");
    wait::until_true("a lease", LONG, || shells.run(0, lease).contains("raft_read_lease:held"));

    let recipes = Page::read_blocks("src/manual/recipes.md");
    let token = shells.run(0, recipes.command("redis-cli -p 5001 LOCK"));
    assert!(token.parse::<u64>().is_ok(), "{token}");
    assert_eq!(shells.run(0, recipes.command("redis-cli -p 5002 UNLOCK")), "1");
    assert_eq!(shells.run(0, recipes.command("redis-cli -p 5001 INCREX")), "1\n1");
    assert_eq!(shells.run(0, recipes.command("redis-cli -p 5001 CL.THROTTLE")), "0\n20\n19\n-1\n1");

    for (port, reply) in [(5001, "OK"), (5002, "1"), (5003, "1\n0")] {
        assert_eq!(shells.run(0, recipes.command(&format!("redis-cli -p {port} BF."))), reply);
    }

    for (port, reply) in [(5001, "OK"), (5002, "[3]"), (5003, r#"["tea"]"#)] {
        assert_eq!(shells.run(0, recipes.command(&format!("redis-cli -p {port} JSON."))), reply);
    }

    let memory = Page::read_blocks("src/manual/memory.md");
    assert!(shells.run(0, memory.command("redis-cli")).contains("mem_pool_clients:"));

    assert_eq!(shells.run(0, start.command("redis-cli")), "PONG");
    assert!(shells.run(0, start.command("mayfly --version")).starts_with("mayfly 0."));
    stop(local);

    let local = start_local(&shells, start.command("mayfly local --port"));
    shells.run_until(0, &ask("127.0.0.1:6379", "SET key value"), "OK");
    stop(local);

    for page in [guarantees, recipes, memory] {
        page.check_complete(&[]);
    }
    start.check_complete(&[
        ("cargo", "it builds for minutes"),
        ("docker", "it needs Docker; tests/deploy runs the image without it"),
        ("sudo", "it changes the machine; tests/deploy installs the package and the unit"),
    ]);
}

#[test]
fn the_page_on_caching_can_be_typed() {
    let Some(shells) = Shells::open() else { return };
    let page = Page::read_blocks("src/manual/cache.md");
    let local = start_local(&shells, page.command("mayfly local"));
    let info = page.command("redis-cli -p 5001 INFO memory");
    wait::until_true("the bound in the page's table", LONG, || {
        let info = shells.run(0, info);
        let bound = info.lines().find_map(|line| line.strip_prefix("mem_bound:"));
        info.contains("maxmemory_policy:allkeys-adaptive")
            && bound.is_some_and(|bytes| bytes.trim().parse::<u64>().unwrap() >> 20 == 268)
    });
    assert_eq!(shells.run(0, page.command("redis-cli -p 5001 SET")), "OK");
    for setting in ["compress", "noeviction", "maxmemory"] {
        assert_eq!(
            shells.run(0, page.command(&format!("redis-cli -p 5001 CONFIG SET {setting}"))),
            "OK"
        );
    }
    let databases = shells.run(0, page.command("redis-cli -p 5001 INFO databases"));
    assert!(databases.contains("maxmemory=52428800,protected=yes"), "{databases}");
    assert_eq!(shells.run(0, page.command("redis-cli -p 5001 SADDEX")), "1");
    let ttl = shells.run(0, page.command("redis-cli -p 5001 STTL"));
    assert!((1..=300).contains(&ttl.parse::<i64>().unwrap()), "{ttl}");
    let keys = shells.run(0, page.command("mayfly status"));
    assert!(keys.contains("SAVABLE") && keys.contains("(all keys)"), "{keys}");
    assert_eq!(shells.run(0, page.command("redis-cli -p 5001 DELMATCH")), "1");
    stop(local);
    page.check_complete(&[]);
}

#[test]
fn the_page_on_monitoring_can_be_typed() {
    let Some(shells) = Shells::open() else { return };
    let page = Page::read_blocks("src/manual/monitoring.md");
    let (node, _lines) = shells.start(0, page.command("mayfly node"));
    let status = page.command("mayfly status");
    wait::until_true("a leader", LONG, || shells.run(0, status).contains("leader"));
    let health = shells.run(0, page.command("redis-cli"));
    assert!(health.contains("health_http_port:25001"), "{health}");
    assert!(health.contains("health_may_restart:no"), "{health}");
    stop(node);
    page.check_complete(&[]);
}

#[test]
fn the_page_on_tuning_can_be_typed() {
    let Some(shells) = Shells::open() else { return };
    let page = Page::read_blocks_of_part("src/manual/deploy.md", "Tune the machine".."");
    let root = env!("CARGO_MANIFEST_DIR");
    let run = |start| shells.run(0, &format!("cd '{root}' && {}", page.command(start)));
    let checked = run("tuning/tune check");
    assert!(checked.contains(" checks: "), "{checked}");
    let plan = run("tuning/tune plan");
    assert!(plan.starts_with("#!/bin/sh"), "{plan}");
    let (peer, _lines) =
        shells.start(1, "mayfly node --bind 10.0.0.2 --protected-mode no --init-now");
    shells.run_until(0, &ask("10.0.0.2:5001", "PING"), "PONG");
    let measured = run("tuning/tune check --peer");
    assert!(measured.contains(" ms away"), "{measured}");
    stop(peer);
    page.check_complete(&[("sudo", "it changes the machine; tests/tuning runs it on a fake root")]);
}

#[test]
fn the_configuration_reference_can_be_typed() {
    let Some(shells) = Shells::open() else { return };
    let page = Page::read_blocks("src/manual/configuration.md");
    let maxmemory = ask("127.0.0.1:5001", "CONFIG GET maxmemory");
    let (node, _lines) = shells.start(0, page.command("mayfly node --port"));
    shells.run_until(0, &maxmemory, "maxmemory\n2147483648");
    stop(node);
    shells.write("mayfly.conf", "init-now yes\n");
    let (node, _lines) = shells.start(0, page.command("mayfly node mayfly.conf"));
    shells.run_until(0, page.command("redis-cli"), "OK");
    shells.run_until(0, &maxmemory, "maxmemory\n4294967296");
    stop(node);
    page.check_complete(&[]);
}
