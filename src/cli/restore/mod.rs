//! `mayfly restore`: writes the keys of a backup or a periodic snapshot into a running cluster.

mod inspect;
mod kept;
pub mod options;

use std::collections::BTreeSet;

use self::inspect::{list, verify};
use self::options::{RestoreAction, RestoreTask};
use super::backup;
use super::import::backups::{choose, find, stamp, time};
use super::import::cluster::Cluster;
use super::import::files::RdbFile;
use super::import::load::{Keys, Plan};
use super::import::options::Existing;
use super::import::preflight::{self, Way};
use super::import::store::{key_counts, total};
use super::job::console::Console;
use super::job::links::Links;
use super::job::{Error, Job, Result, count};
use crate::client;
use crate::cold_sort::ColdSort;
use crate::engine::export::rdb::backup::Manifest;
use crate::shard::SlotSet;

pub fn run(job: &Job, task: &RestoreTask) -> Result {
    let console = &Console::new(job)?;
    let links = &mut Links::new(job).named("mayfly-restore");
    let files = match task.action {
        RestoreAction::List => return list(console, &find(&task.paths)?),
        RestoreAction::Verify => return verify(console, &find(&task.paths)?),
        RestoreAction::Files => {
            Some(choose(console, &task.paths, task.until, task.selection.from_database)?)
        }
        RestoreAction::Snapshot => None,
    };
    let target = &mut Cluster::find(console, links)?;
    let mut flushed = BTreeSet::new();
    let files = files.map_or_else(|| snapshots(target, &mut flushed), Ok)?;
    restore(target, &files, task, &flushed)
}

/// `flushed` has the databases that are known to have been flushed since, named as in INFO.
fn restore(
    target: &mut Cluster<'_>,
    files: &[RdbFile],
    task: &RestoreTask,
    flushed: &BTreeSet<String>,
) -> Result {
    let (console, selection, databases) = (target.console, &task.selection, target.databases());
    if let Some(number) = selection.to_database.filter(|it| *it >= databases) {
        return Err(Error::Failed(format!(
            "cannot restore into database {number}: the cluster has only {}; choose another, or \
             use --prefix",
            count(databases, "database")
        )));
    }
    let keys = Keys::new(target, files, selection.clone());
    let (plan, flushes) =
        (Plan::make(target, &keys, task.existing)?, task.existing == Existing::Flush);
    plan.check_complete(target, task.is_partial)?;
    if plan.inventory.keys.is_empty() && plan.existing == 0 && plan.libraries.is_empty() {
        let why = match selection.from_database {
            _ if !selection.patterns.is_empty() => "no key matches".to_owned(),
            Some(number) => format!("there are no keys in database {number}; see --list and --at"),
            None => "there are no keys".to_owned(),
        };
        return Err(Error::Failed(format!("nothing to restore: {why}")));
    }
    let way = if flushes { Way::Replace } else { Way::Merge };
    let has_spare_room = preflight::check(target, &plan.inventory, way, task.ignores_size)?;
    let present = total(&key_counts(&target.infos()?));
    let [all, existing] = [present, plan.existing].map(|it| count(it, "existing key"));
    console.say(match task.existing {
        Existing::Flush => format!("Plan: delete {all}, and then restore."),
        Existing::Replace => format!("Plan: restore, and overwrite {existing}. Other keys stay."),
        Existing::Keep => format!("Plan: restore, except for {existing}. Other keys stay."),
    });
    let has_others = plan.inventory.keys.keys().any(|it| !flushed.contains(&format!("db{it}")));
    if !flushed.is_empty() && selection.from_database.is_none() && has_others {
        console.say(format!(
            "Warning: the snapshot was kept for a flush of {}. Without --from-database, keys that \
             were deleted from other databases come back too.",
            Vec::from_iter(flushed.iter().map(String::as_str)).join(", ")
        ));
    }
    let changes_libraries = task.existing != Existing::Keep && plan.changes_libraries(target)?;
    if changes_libraries {
        console.say("Plan: overwrite the function libraries that have changed since.");
    }
    kept::report(target, &keys, selection, &plan.kept)?;
    let asks = present > 0 || changes_libraries || console.is_dry_run();
    if asks && !console.confirm("Continue?")? {
        return Ok(());
    }
    // Nobody has agreed to overwrite the keys that clients write meanwhile.
    let existing = if asks { task.existing } else { Existing::Keep };
    let (written, kept) = plan.run(target, &keys, existing, !has_spare_room)?;
    kept::report(target, &keys, selection, &kept)?;
    let kept = kept.count();
    let kept =
        if kept > 0 { format!(", and kept {}", count(kept, "existing key")) } else { "".into() };
    console.say(format!("Done. Restored {}{kept}.", count(written, "key")));
    Ok(())
}

/// Downloads a periodic snapshot of each shard: one that was kept because of a flush, or else the
/// given node's, or else any member's.
fn snapshots(target: &mut Cluster<'_>, flushed: &mut BTreeSet<String>) -> Result<Vec<RdbFile>> {
    let (console, mut all) = (target.console, Vec::new());
    for shard in 0..target.shards().len() {
        let mut nodes = target.nodes(shard)?;
        let holder = nodes.iter().position(|address| {
            let info = target.links.connect(address).and_then(|mut it| it.info());
            let names = info.as_ref().map_or("", |it| it.text(backup::snapshot::FLUSHED));
            flushed.extend(names.split_whitespace().map(str::to_owned));
            !names.is_empty()
        });
        nodes.rotate_left(holder.unwrap_or(0));
        let node = target.links.first(&nodes, |it| it.call(&[b"REPLCONF", b"snapshot", b"info"]));
        let Ok((node, _)) = node.map_err(|why| console.say(format!("Warning: {why}"))) else {
            continue;
        };
        let (mut bytes, name) = (Vec::new(), format!("the snapshot of {}", node.address));
        let failed = |why: &dyn std::fmt::Display| Error::Failed(format!("{name}: {why}"));
        let client =
            node.into_client().with_timeout(client::DATA_TIMEOUT).map_err(|it| failed(&it))?;
        let outcome = backup::snapshot::download(client, &mut bytes, console.signals());
        console.check_signals().and(outcome.map_err(|it| failed(&it)))?;
        let mut file = RdbFile::in_memory(name, bytes);
        let Manifest { time_ms, slots, .. } = file.manifest()?.unwrap_or_default();
        file.name += &format!(", as of {}", time(stamp(time_ms)));
        all.push((time_ms, file.only(slots)));
    }
    if all.is_empty() {
        return Err(Error::Failed("no node has a periodic snapshot; restore a backup".to_owned()));
    }
    // A slot that has moved can be in two snapshots.
    all.cold_sort_by(|a, b| b.0.cmp(&a.0));
    let mut taken = SlotSet::default();
    for (_, file) in &mut all {
        file.slots = file.slots.without(&taken);
        taken = taken.union(&file.slots);
    }
    Ok(all.into_iter().map(|(_, file)| file).collect())
}
