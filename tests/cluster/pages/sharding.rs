//! The page on sharding.

use super::page::Page;
use super::shell::Shells;
use super::{ask, start_local, start_three, stop};
use crate::process::Process;
use crate::wait::{self, LONG};

/// One key in each of the two initial shards: the slots are 3300 and 15495.
const KEYS: [&str; 2] = ["b", "a"];

fn start_shard(shells: &Shells, page: &Page, port: u16, options: &str) -> Vec<Process> {
    let line = page.command(&format!("mayfly node --bind 10.0.0.1 --port {port}"));
    start_three(shells, &format!("{line} {options}"))
}

fn check_keys(shells: &Shells) {
    for key in KEYS {
        shells.run_until(0, &ask("10.0.0.1:5001", &format!("-c GET {key}")), "safe");
    }
}

/// Runs a `mayfly shard` command without its question.
fn reshard(shells: &Shells, line: &str) {
    let printed = shells.run(0, &format!("{line} --yes && echo succeeded"));
    assert!(printed.ends_with("succeeded"), "$ {line}\n{printed}");
}

#[test]
fn the_page_on_sharding_can_be_typed() {
    let Some(shells) = Shells::open() else { return };
    let page = Page::read_blocks_of_part("src/manual/sharding.md", "".."Plain clients");
    let local = start_local(&shells, page.command("mayfly local"));
    shells.run_until(0, page.command("redis-cli -c"), "OK");
    let status = page.command("mayfly status");
    wait::until_true("all shards", LONG, || shells.run(0, status).contains(":5009"));
    stop(local);

    shells.with_password(|| {
        run_on_several_machines(&shells, &page);
        enable(&shells, &page);
    });
    page.check_complete(&[]);
}

#[test]
fn the_section_on_plain_clients_can_be_typed() {
    let Some(shells) = Shells::open() else { return };
    let page = Page::read_blocks_of_part("src/manual/sharding.md", "Plain clients".."");
    let (node, _lines) = shells.start(0, "mayfly node --init-now");
    for start in ["CONFIG SET plain-clients", "CONFIG SET maxmemory-policy"] {
        shells.run_until(0, &ask("127.0.0.1:5001", page.command(start)), "OK");
    }
    stop(node);
    let local = start_local(&shells, page.command("mayfly local"));
    shells.run_until(0, page.command("redis-cli -p 5001"), "OK");
    shells.run_until(0, page.command("redis-cli -p 5009"), "1\n2\n3");
    stop(local);
    page.check_complete(&[]);
}

fn run_on_several_machines(shells: &Shells, page: &Page) {
    let initial = [5001, 5002].map(|port| start_shard(shells, page, port, ""));
    import(shells, page);
    let saved = shells.run(0, page.command("mayfly backup"));
    assert_eq!(saved.matches("Saved ").count(), 2, "{saved}");
    configure_all(shells, page);
    migrate_by_hand(shells, page);
    let added = start_shard(shells, page, 5003, "");
    for command in ["add", "remove c --address", "rebalance"] {
        reshard(shells, page.command(&format!("mayfly shard {command}")));
        check_keys(shells);
    }
    drop(added);
    reshard(shells, page.command("mayfly shard remove c --accept"));
    drop(initial);

    let restored = [5001, 5002].map(|port| start_shard(shells, page, port, "--load backups"));
    check_keys(shells);
    drop(restored);
}

fn import(shells: &Shells, page: &Page) {
    let options = "--protected-mode no --save '' --repl-diskless-sync-delay 0";
    let (_source, _lines) = shells.start(2, &format!("redis-server --bind 10.0.0.3 {options}"));
    for key in KEYS {
        let set = ask("10.0.0.3:6379", &format!("SET {key} safe"));
        shells.run_until(0, &format!("env -u REDISCLI_AUTH {set}"), "OK");
    }
    for options in ["--address", "--cut-over"] {
        reshard(shells, page.command(&format!("mayfly import 10.0.0.3:6379 {options}")));
        check_keys(shells);
    }
}

fn configure_all(shells: &Shells, page: &Page) {
    let get = |port| ask(&format!("10.0.0.1:{port}"), "CONFIG GET maxmemory-policy");
    reshard(shells, page.command("mayfly shard apply CONFIG"));
    for port in [5001, 5002] {
        wait::until_true("the setting", LONG, || {
            shells.run(0, &get(port)).ends_with("allkeys-lru")
        });
    }
}

fn migrate_by_hand(shells: &Shells, page: &Page) {
    let at_source = |command: &str| ask("10.0.0.1:5001", command);
    let id = shells.run(0, &ask("10.0.0.1:5002", "CLUSTER MYID"));
    let migrate = at_source(&page.command("CLUSTER MIGRATESLOTS").replace("<id>", &id));
    // An election aborts the migration.
    wait::until_true("the slots have moved", LONG, || {
        shells.run(0, &migrate);
        shells.run(0, &at_source(page.command("CLUSTER GETSLOTMIGRATIONS"))).contains("success")
    });
    let cancelled = shells.run(0, &at_source(page.command("CLUSTER CANCELSLOTMIGRATIONS")));
    assert!(cancelled.starts_with("ERR No migrations ongoing"), "{cancelled}");
}

fn enable(shells: &Shells, page: &Page) {
    let node = "mayfly node --bind 10.0.0.1 --requirepass $REDISCLI_AUTH --init-now";
    let (_node, _lines) = shells.start(0, node);
    let across_slots = ask("10.0.0.1:5001", "MSET a safe b safe");
    shells.run_until(0, &across_slots, "OK");
    let line = page.command("mayfly shard enable a --address 10.0.0.1:5001");
    let dry_run = page.command(&format!("{line} --dry-run"));
    wait::until_true("the report", LONG, || shells.run(0, dry_run).contains("MSET"));
    shells.run_until(0, &across_slots, "OK");
    reshard(shells, line);
    assert!(shells.run(0, &across_slots).starts_with("CROSSSLOT"));
    check_keys(shells);
}
