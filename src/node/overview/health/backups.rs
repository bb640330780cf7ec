//! The conditions of scheduled backups, periodic snapshots and the last restore.

use super::{Condition, Health, Warning};
use crate::backup::cold_start::Source;
use crate::backup::cold_start::forecast::overdue_ms;
use crate::base::address::host_and_port;
use crate::node::overview::{Info, Member, Overview, age, part};

/// Long enough for a schedule to be restarted.
const SILENCE_SECONDS_MAX: u64 = 60;

/// It needs the INFO of all voters, so it is not in [`Condition::ALL`], and has no metric.
const FINAL_AT_RISK: Condition =
    Condition { name: "final_backup_at_risk", severity: Health::Warning, blocks_restart: None };

pub(super) fn warnings(overview: &Overview) -> impl Iterator<Item = Warning> {
    let restores = overview.members.iter().filter_map(|it| doubtful_restore(it, overview));
    let checks = [failing, stale, missing, on_one_machine, no_snapshot];
    checks.map(|check| check(overview)).into_iter().flatten().chain(restores)
}

impl Overview {
    pub(crate) fn last_backup(&self) -> Option<String> {
        self.view.number("health_cluster_age_seconds")?;
        let last = self.view.number("health_backup_age_seconds");
        let last = last.map_or("none".to_owned(), |seconds| format!("{} ago", age(seconds)));
        Some(match self.view.number("health_backup_interval_seconds")? {
            0 => last,
            seconds => format!("{last}, scheduled every {}", age(seconds)),
        })
    }
}

fn failing(overview: &Overview) -> Option<Warning> {
    let why = overview.members.iter().find_map(|it| it.text("health_backup_error"))?;
    Some(Condition::BACKUP_FAILING.warning(
        format!("Scheduled backups are failing: {why}."),
        "Remove the cause. The schedule keeps trying, and deletes nothing meanwhile. For a new \
         password, update its --config file or restart it.",
    ))
}

fn stale(overview: &Overview) -> Option<Warning> {
    let view = &overview.view;
    let interval = view.number("health_backup_interval_seconds").filter(|it| *it > 0)?;
    let silences = overview.members.iter().map(|it| it.number("health_backup_silent_seconds"));
    let silence = silences.min().flatten().filter(|it| *it > SILENCE_SECONDS_MAX);
    let fact = match overdue_seconds(view, interval) {
        // A shard without slots is not backed up.
        _ if view.number("shard_slots_owned") == Some(0) => return None,
        Some(seconds) => format!("none has been saved for {}", age(seconds)),
        None => format!("no node has heard from the schedule for {}", age(silence?)),
    };
    let warning = Condition::BACKUP_STALE.warning(
        format!("Backups are scheduled every {}, but {fact}.", age(interval)),
        "Check that the schedule is running, can log in and is as new as the nodes, and read its \
         log. If you have ended it for good, run:",
    );
    Some(warning.run(overview.call(&["REPLCONF", "backup-every", "0"])))
}

/// A schedule that has never reached the cluster cannot report that, so `--load` shows the intent.
fn missing(overview: &Overview) -> Option<Warning> {
    let view = &overview.view;
    let is_unsaved = view.number("health_backups") == Some(0)
        && view.number("health_backup_interval_seconds") == Some(0)
        && view.number("mem_logical") > Some(0);
    let members = overview.members.iter().filter(|_| is_unsaved);
    let loads = members.filter_map(|it| Some((it, it.info()?.inventory()?)));
    let loads: Vec<_> = loads.filter(|it| it.1.source != Source::None).collect();
    let (member, inventory) = loads.first()?;
    // The file of a migration is often deleted, and another node may have the one that was loaded.
    let is_restored = view.number("health_restored_from_time").is_some();
    let is_empty = loads.iter().all(|(_, it)| match it.source {
        Source::Folder => it.files.is_empty(),
        source => source == Source::Missing && !is_restored,
    });
    let is_certain = !is_restored || overview.members.iter().all(|it| it.info().is_some());
    (is_empty && is_certain).then(|| {
        let warning = Condition::BACKUP_MISSING.warning(
            format!(
                "The nodes have --load, but {} has no backup, and no schedule has reached them.",
                inventory.path
            ),
            "A full stop would lose all data. If a schedule is running, read its log, and check \
             its address and login. Otherwise keep this running on each node's machine, with that \
             node's address:",
        );
        let arguments = [&inventory.path, "--every", "15m"];
        let command = overview.tool("backup", overview.address_of(member), &arguments);
        warning.run(command)
    })
}

/// A schedule on a voter's machine stops with that voter, while the others still accept writes.
fn on_one_machine(overview: &Overview) -> Option<Warning> {
    let voters = overview.members.iter().filter(|it| it.votes());
    let voters =
        voters.map(|it| Some((host_and_port(&it.address).0, it.text("health_backup_schedules")?)));
    let voters: Vec<_> = voters.collect::<Option<_>>()?;
    let has = |schedules: &str, kind: &str| part(schedules, kind) != "0";
    let (host, _) = voters.iter().find(|it| has(it.1, "local") && !has(it.1, "remote"))?;
    voters.iter().any(|it| it.0 != *host && !has(it.1, "local")).then(|| {
        FINAL_AT_RISK.warning(
            format!("The final backup depends on one machine: only {host} runs a schedule."),
            "If the machines shut down in turn, writes after that one has stopped are lost. Run \
             a backup schedule on the machine of each voter.",
        )
    })
}

fn overdue_seconds(view: &Info, interval: u64) -> Option<u64> {
    let ages = ["health_backup_age_seconds", "health_cluster_age_seconds"];
    let seconds = ages.into_iter().filter_map(|it| view.number(it)).min()?;
    (seconds > overdue_ms(interval.saturating_mul(1000)) / 1000).then_some(seconds)
}

fn no_snapshot(overview: &Overview) -> Option<Warning> {
    let members = overview.members.iter().filter(|it| it.text("health_snapshot_skipped").is_some());
    let names = members.map(Member::name).collect::<Vec<_>>().join(", ");
    (!names.is_empty()).then(|| {
        Condition::SNAPSHOT_SKIPPED.warning(
            format!("The periodic snapshot does not fit into the free memory of {names}."),
            "It cannot undo deletions. Raise the memory limit, lower maxmemory, or set \
             raft.snapshot-interval to 0 and schedule backups.",
        )
    })
}

fn doubtful_restore(member: &Member, overview: &Overview) -> Option<Warning> {
    // A node records its warnings when it chooses a backup, just before it creates the cluster.
    let why = member.text("raft_dbid").and(member.text("health_restore_warning"))?;
    let warning = Condition::RESTORE_DOUBTFUL.warning(
        format!("The data that this cluster started from may be incomplete: {why}."),
        "Check the data, and then clear this warning:",
    );
    let accept = overview.tool("cold-start", overview.address_of(member), &["--accept"]);
    let restore = overview.subcommand("restore", &["FILE", "--keep-existing"]);
    Some(warning.run(accept).step("To add the missing keys from another backup:", restore))
}
