//! `mayfly restore`: writes the keys of a backup, a flush or a periodic snapshot into a running
//! cluster.

mod in_memory;
mod inspect;
mod kept;
pub(crate) mod options;

use self::inspect::{list, verify};
use self::options::{RestoreAction, RestoreTask};
use super::import::backups::{choose, find};
use super::import::cluster::Cluster;
use super::import::files::RdbFile;
use super::import::load::{Keys, Plan};
use super::import::options::Existing;
use super::import::preflight::{self, Way};
use super::import::store::{key_counts, total};
use super::job::console::Console;
use super::job::links::Links;
use super::job::{Error, Job, Result, count};

pub(crate) fn run(job: &Job, task: &RestoreTask) -> Result {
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
    if let Some(files) = files {
        return restore(target, &files, task);
    }
    let mut task = task.clone();
    let files = in_memory::download(target, &mut task)?;
    restore(target, &files, &task)
}

/// `overlap` of the `present` keys are also in the backup.
fn describe_plan(target: &Cluster<'_>, task: &RestoreTask, present: u64, overlap: u64) {
    let console = target.console;
    let [all, existing] = [present, overlap].map(|it| count(it, "existing key"));
    console.say(match task.existing {
        Existing::Flush if task.undone.is_some() => {
            format!("Plan: delete {all}, and then restore. Databases that were not flushed stay.")
        }
        Existing::Flush => format!("Plan: delete {all}, and then restore."),
        Existing::Replace => format!("Plan: restore, and overwrite {existing}. Other keys stay."),
        Existing::Keep => format!("Plan: restore, except for {existing}. Other keys stay."),
    });
    if task.existing == Existing::Replace && overlap > 0 {
        console.say("Locks that are held are not overwritten.");
    } else if task.existing == Existing::Flush && present > 0 {
        console.say("Warning: like FLUSHALL, this releases all locks that are held.");
    }
}

fn restore(target: &mut Cluster<'_>, files: &[RdbFile], task: &RestoreTask) -> Result {
    let (console, selection, databases) = (target.console, &task.selection, target.databases());
    if let Some(number) = selection.to_database.filter(|it| *it >= databases) {
        return Err(Error::Failed(format!(
            "cannot restore into database {number}: the cluster has only {}; choose another, or \
             use --prefix",
            count(databases, "database")
        )));
    }
    let mut keys = Keys::new(target, files, selection.clone())?;
    let is_in_memory = matches!(task.action, RestoreAction::Snapshot);
    let (plan, flushes) =
        (Plan::make(target, &keys, task.existing)?, task.existing == Existing::Flush);
    // The download of a flush has already named the shards that it lacks.
    if !(task.is_partial && task.undone.is_some()) {
        plan.check_complete(target, task.is_partial)?;
    }
    if plan.inventory.keys.is_empty() && plan.existing == 0 && plan.libraries.is_empty() {
        let why = match selection.from_database {
            _ if !selection.patterns.is_empty() => "no key matches".to_owned(),
            Some(number) if is_in_memory => format!("there are no keys in database {number}"),
            Some(number) => format!("there are no keys in database {number}; see --list and --at"),
            None => "there are no keys".to_owned(),
        };
        return Err(Error::Failed(format!("nothing to restore: {why}")));
    }
    let way = if flushes { Way::Replace } else { Way::Merge };
    let deletes_first = preflight::check(target, &plan.inventory, way, task.ignores_size).map_err(
        |error| match error {
            Error::Failed(why) if is_in_memory && task.until.is_some() => Error::Failed(format!(
                "{why}. New writes can free the flushed data, so first save it with 'mayfly \
                 backup rescue --snapshot'"
            )),
            error => error,
        },
    )?;
    // The other databases were read only so that the size check counts them.
    keys.only_databases = task.undone.clone().filter(|_| flushes);
    let mut counts = key_counts(&target.infos()?);
    counts.retain(|number, _| keys.only_databases.as_ref().is_none_or(|it| it.contains(number)));
    let present = total(&counts);
    describe_plan(target, task, present, plan.existing);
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
    let mut existing = if asks { task.existing } else { Existing::Keep };
    if existing == Existing::Flush && is_in_memory {
        let numbers = Vec::from_iter(keys.only_databases.iter().flatten().map(u64::to_string));
        let command = ["FLUSHALL", "RESTORING"].into_iter().chain(numbers.iter().map(|it| &**it));
        target.call_all(&Vec::from_iter(command.map(str::as_bytes)))?;
        existing = Existing::Replace;
    }
    let evicted = target.evicted_keys()?;
    let (written, kept) = plan.run(target, &keys, existing, deletes_first)?;
    let noun = if existing == Existing::Keep { "existing key" } else { "held lock" };
    if existing == Existing::Keep {
        kept::report(target, &keys, selection, &kept)?;
    }
    let kept = kept.count();
    let kept = if kept > 0 { format!(", and kept {}", count(kept, noun)) } else { "".into() };
    // The keys are written, so a node that does not answer now is no reason to fail.
    if let Ok(evicted @ 1..) = target.evicted_keys().map(|now| now.saturating_sub(evicted)) {
        console.say(format!("Warning: the cache evicted {} meanwhile.", count(evicted, "key")));
    }
    console.say(format!("Done. Restored {}{kept}.", count(written, "key")));
    Ok(())
}
