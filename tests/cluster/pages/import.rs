//! The pages on imports and restores.

use super::page::Page;
use super::shell::Shells;
use super::{ask, move_in, stop};
use crate::wait::{self, LONG};

#[test]
fn the_pages_on_imports_and_restores_can_be_typed() {
    let Some(shells) = Shells::open() else { return };
    let (node, _lines) = shells.start(0, "mayfly node --init-now");
    let here = |command: &str| ask("127.0.0.1:5001", command);
    let check = |command: &str, part: &str| {
        let output = shells.run(0, &format!("{command} --yes -t 30"));
        assert!(output.contains(part), "{command}: {output}");
    };
    let page = Page::read_part("src/manual/import.md", "".."Keep a Redis replica");
    let options = "--protected-mode no --save '' --repl-diskless-sync-delay 0";
    let (redis, _lines) = shells.start(2, &format!("redis-server --bind 10.0.0.3 {options}"));
    shells.run_until(0, &ask("10.0.0.3:6379", "SET cart:1 full"), "OK");
    check(page.command("mayfly import 10.0.0.3:6379 --dry-run"), "nothing was changed");
    check(page.command("mayfly import 10.0.0.3:6379 -p"), "caught up");
    shells.run_until(0, &here(page.command("REPLICAOF NO ONE")), "OK");
    shells.run_until(0, &here("FLUSHALL"), "OK");
    check(page.command("mayfly import 10.0.0.3:6379 --cut-over"), "no difference");
    shells.run_until(0, &here(page.command("RAFT.IMPORT FORGET")), "OK");
    shells.run(0, "mkdir export");
    shells.run(0, &ask("10.0.0.3:6379", "--rdb export/1.rdb"));
    stop(redis);
    shells.run_until(0, &here("FLUSHALL"), "OK");
    check(page.command("mayfly import export"), "Imported 1 key");
    shells.run(0, "mayfly backup backups -t 30");
    let replicaof = page.command("REPLICAOF host port").replace("host port", "10.0.0.3 6379");
    move_in(&shells, &here(&replicaof), "127.0.0.1:5001");
    page.check_complete(&[]);

    let page =
        Page::read_part("src/manual/backup.md", "Undo a FLUSHALL".."Come back after a power cut");
    check(page.command("mayfly restore backups -p"), "Restored 1 key");
    check(page.command("mayfly restore backups --match"), "overwrite 1 existing key");
    for start in ["mayfly restore backups --from-database", "mayfly restore backups --prefix"] {
        check(page.command(start), "Restored 1 key");
    }
    shells.run_until(0, &here("DEL restored:cart:1"), "1");
    shells.run_until(0, &here("-n 9 FLUSHDB"), "OK");
    check(page.command("mayfly restore backups --list"), "backups/mayfly-");
    check(page.command("mayfly restore backups --verify"), "OK");
    let periodic = page.command("redis-cli -p 5001 config set raft.snapshot-interval");
    shells.run_until(0, &periodic.replace("15m", "1s"), "OK");
    let has_snapshot = || shells.run(0, &here("INFO raft")).contains("kept_snapshot_keys:2");
    wait::until_true("a periodic snapshot", LONG, has_snapshot);
    assert!(shells.run(0, page.command("mayfly backup rescue")).starts_with("Saved "));
    shells.run_until(0, periodic, "OK");
    shells.run_until(0, &periodic.replace("15m", "-1"), "OK");
    check(page.command("mayfly restore --snapshot --periodic"), "the periodic snapshot");
    shells.run_until(0, &here("FLUSHALL"), "OK");
    check(page.command("mayfly restore --snapshot --keep-existing"), "Restored 2 keys");
    shells.run_until(0, &here("GET cart:1"), "full");
    shells.run_until(0, &here("FLUSHALL"), "OK");
    check(page.command("mayfly restore backups --keep-existing"), "Restored 1 key");
    stop(node);
    page.check_complete(&[]);
}
