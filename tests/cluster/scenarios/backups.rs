//! The events that save the data, or bring it back.

use rustix::process::Signal;
use support::rng::Rng;
use support::scratch::Scratch;

use super::applications::{BALLAST, STORED};
use super::connection::{Connection, number};
use super::endpoints::User;
use super::fleet::Fleet;
use crate::process::{Process, binary, run_tool};

pub fn back_up(fleet: &mut Fleet, rng: &mut Rng) {
    let (folder, marker) = (Scratch::new("backups"), format!("m{:016x}", rng.next()));
    let mut writer = Connection::open(&fleet.endpoints, 0, User::Application, STORED).unwrap();
    writer.call(&format!("SET before-backup {marker}")).unwrap();
    let steps = [
        ("has failed", fleet.tool(&format!("backup {folder}"))),
        ("is damaged", run_tool(&binary(), &format!("restore {folder} --verify"))),
        ("lacks an acknowledged write", run_tool("grep", &format!("-rqF {marker} {folder}"))),
    ];
    if let Some((problem, (_, text))) = steps.iter().find(|(_, (is_done, _))| !is_done) {
        fleet.deviates(&format!("the backup {problem}: {text}"));
    }
}

/// Flushes one database by mistake, and restores it while the applications use the others.
pub fn flush_and_restore(fleet: &mut Fleet, _: &mut Rng) {
    let folder = Scratch::new("backups");
    let keys = || number(&fleet.call(0, "DBSIZE").unwrap()).unwrap();
    let run = |command: String| {
        let (is_done, text) = fleet.tool(&command);
        assert!(is_done, "{command}: {text}");
    };
    run(format!("backup {folder}"));
    let before = keys();
    fleet.call(0, "FLUSHDB").unwrap();
    // Slow clients may have taken the memory that the flush has freed.
    fleet.endpoints.flood.begin();
    run(format!("restore {folder} --from-database {BALLAST} --yes"));
    fleet.endpoints.flood.end();
    // A cache evicts meanwhile. The keys of a store are counted exactly after every event.
    if keys() < before / 2 {
        fleet.deviates(&format!("{} of {before} keys are back", keys()));
    }
}

/// Flushes a small database, and brings back its last write from the memory of a node.
pub fn flush_and_undo(fleet: &mut Fleet, rng: &mut Rng) {
    const SPARE: u8 = 9;
    let marker = format!("m{:016x}", rng.next());
    let mut operator = Connection::open(&fleet.endpoints, 0, User::Operator, SPARE).unwrap();
    operator.pipeline(&[format!("SET last {marker}"), "FLUSHDB".to_owned()]).unwrap();
    let (is_done, text) = fleet.tool("restore --snapshot --keep-existing --yes");
    if !is_done || operator.call("GETDEL last").unwrap().text() != marker {
        fleet.deviates(&format!("the undo has lost a write: {text}"));
    }
}

/// Stops all nodes, and starts them from the final backup. The applications lose nothing.
pub fn stop_and_cold_start(fleet: &mut Fleet, _: &mut Rng) {
    let folder = Scratch::new("backups");
    let command = fleet.with_login(&format!("backup {folder} --every 1h"));
    let _schedule = Process::start(&binary(), &command);
    fleet.wait("the schedule", |it| it.number(0, "health_backup_interval_seconds") > 0);
    fleet.call_all("CONFIG SET shutdown-timeout 1 shutdown-backup-timeout 110");
    fleet.endpoints.full_stop.begin();
    fleet.stop_together(fleet.nodes(), Signal::TERM);
    fleet.backups = Some(folder);
    fleet.nodes().for_each(|node| fleet.launch(node));
    fleet.wait_for_redundancy();
    fleet.endpoints.full_stop.end();
    fleet.call(0, "REPLCONF backup-every 0").unwrap();
    if let Some(warning) = fleet.nodes().find_map(|it| fleet.info(it, "health_restore_warning")) {
        fleet.deviates(&warning);
        fleet.tool("cold-start --accept");
    }
}
