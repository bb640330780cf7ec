//! `mayfly backup`: downloads a backup as a client, so that nodes still write nothing to disk.
//!
//! 1. `source` ranks the members, and asks one for an RDB file with the users and settings.
//! 2. `store` writes it under a temporary name, syncs it, reads it back, and renames it.
//! 3. Only then are older backups deleted, and the backup is recorded in the cluster for INFO.
//!
//! Shards are saved one after the other. A slot that moves meanwhile can be in neither file, so
//! its new owner is saved again until every slot is in some file.

pub(crate) mod flushed;
pub(crate) mod options;
mod schedule;
pub(crate) mod snapshot;
mod source;
mod store;
mod watch;

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use indicatif::HumanBytes;

use self::options::BackupCommand;
use self::source::{Cluster, Entry};
use self::store::Partial;
use crate::engine::export::rdb::backup::Mark;
use crate::node::host::signals::Signals;
use crate::node::shared::shards::bus::is_marked_as_shard;
use crate::shard::SlotSet;

/// For how long the shards are tried again while that saves no further slot, and how often. A
/// handover, or a migration that has aborted a download, is over by then.
const SHARD_RETRY: Duration = Duration::from_secs(5);
const SHARD_PAUSE: Duration = Duration::from_millis(250);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// Another node may succeed.
    #[error("{0}")]
    Node(String),
    /// A server answers, but does not accept the login or the TLS setup.
    #[error("{0}")]
    Rejected(String),
    #[error("{0}")]
    Failed(String),
    #[error("cannot write to the folder: {0}")]
    Folder(#[from] io::Error),
}

type Result<T = ()> = std::result::Result<T, Error>;

pub(crate) fn run(command: &BackupCommand) -> ExitCode {
    let outcome = Signals::of_stop().and_then(|signals| match command.every {
        Some(interval) => schedule::run(command, interval, &signals),
        None => Ok(report(command, run_once(command, &signals))),
    });
    match outcome.inspect_err(|error| warn(&format!("cannot wait for signals: {error}"))) {
        Ok(true) => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

fn run_once(command: &BackupCommand, signals: &Signals) -> Result {
    if command.last_copy {
        let entry = Entry::find(command)?;
        return save_node(&entry, &entry.address, Mark::LastCopy, command, signals);
    }
    back_up(command, &|| Entry::find(command), &mut SlotSet::all(), signals)
}

/// Prints a failure, and returns whether the backup has succeeded.
fn report(command: &BackupCommand, outcome: Result) -> bool {
    let folder = command.folder.display();
    outcome.map_err(|it| warn(&format!("backup to {folder} failed: {it}"))).is_ok()
}

/// Saves one node's data as it is, which needs no quorum.
fn save_node(
    entry: &Entry,
    address: &str,
    mark: Mark,
    command: &BackupCommand,
    signals: &Signals,
) -> Result {
    store::create_folder(&command.folder)?;
    save_from((&entry.node(address, mark)?, address), command, &SlotSet::all(), signals).map(drop)
}

/// Saves the slots that are `missing`, and takes them out of that set.
fn back_up(
    command: &BackupCommand,
    find: &dyn Fn() -> Result<Entry>,
    missing: &mut SlotSet,
    signals: &Signals,
) -> Result {
    // This comes first, because nodes with `--load` wait if the folder is missing.
    drop(store::create_folder(&command.folder));
    let mut entry = find()?;
    if entry.shards().is_empty() || command.is_of_one_shard() {
        return save(&entry.cluster(command)?, command, &SlotSet::all(), signals).map(drop);
    }
    let mut deadline = Instant::now() + SHARD_RETRY;
    loop {
        let (before, mut failures) = (missing.len(), Vec::new());
        let shards = entry.shards().into_iter().filter(|it| it.slots.overlaps(missing));
        let mut shards: Vec<_> = shards.map(|it| (entry.of_shard(&it), it)).collect();
        // A shard that was once the whole cluster comes first. Its file shows that the others have
        // not replaced that cluster.
        shards.sort_by_key(|it| it.0.as_ref().is_ok_and(|it| is_marked_as_shard(it.id())));
        for (found, shard) in shards {
            if !shard.slots.overlaps(missing) {
                continue;
            }
            let cluster = found.and_then(|it| it.cluster(command));
            match cluster.and_then(|it| save(&it, command, missing, signals)) {
                Ok(saved) => *missing = missing.without(&saved),
                Err(error @ Error::Folder(_)) => return Err(error),
                Err(error) => failures.push(format!("; shard {}: {error}", shard.name)),
            }
        }
        if entry.is_complete_without(missing) {
            return Ok(());
        }
        if missing.len() < before {
            deadline = Instant::now() + SHARD_RETRY;
        } else if Instant::now() >= deadline {
            return Err(Error::Failed(format!(
                "slots {missing} are not saved{}",
                failures.concat()
            )));
        } else {
            signals.wait(SHARD_PAUSE)?;
        }
        source::check(signals)?;
        entry = find()?;
    }
}

/// Saves one cluster or shard, unless it has none of the `wanted` slots. Returns the file's slots.
fn save(
    cluster: &Cluster,
    command: &BackupCommand,
    wanted: &SlotSet,
    signals: &Signals,
) -> Result<SlotSet> {
    if let Some(interval) = command.every {
        // Before anything can fail, so that a schedule that never succeeds raises an alert too.
        cluster.record("backup-every", &interval.as_secs().to_string());
    } else {
        cluster.record("backup", "started");
    }
    store::create_folder(&command.folder)?;
    let mut failures = Vec::new();
    for address in &cluster.sources {
        match save_from((cluster, address), command, wanted, signals) {
            Err(Error::Node(why)) => failures.push(format!("{address}: {why}")),
            outcome => return outcome,
        }
    }
    Err(Error::Failed(failures.join("; ")))
}

fn save_from(
    (cluster, address): (&Cluster, &str),
    command: &BackupCommand,
    wanted: &SlotSet,
    signals: &Signals,
) -> Result<SlotSet> {
    let mut partial = Partial::create(&command.folder)?;
    let expected_bytes = store::last_size(&command.folder, cluster.id).unwrap_or(cluster.bytes);
    let (flush, file) = (cluster.flush.iter().find(|it| it.address == address), &mut partial.file);
    let bytes = match flush {
        Some(flush) => flush.download(cluster.connect(address)?, true, file, signals)?,
        None if command.snapshot => snapshot::download(cluster.connect(address)?, file, signals)?,
        None => cluster.download(address, file, expected_bytes, signals)?,
    };
    let manifest = partial.verify()?;
    if !manifest.slots.overlaps(wanted) {
        return Err(Error::Failed(format!("{address} has none of the slots to be saved")));
    }
    let backup = partial.commit(cluster.id, &manifest)?;
    let (path, keys) = (backup.path.display(), manifest.keys);
    let occasion = match manifest.mark {
        Mark::Final => " as the final backup",
        Mark::LastCopy => " as a last copy, which may lack the latest writes",
        Mark::Snapshot if flush.is_none() => " as of its periodic snapshot",
        Mark::Regular | Mark::Snapshot => {
            &flush.map(|it| format!(" as it was just before {}", it.name())).unwrap_or_default()
        }
    };
    flush.and_then(flushed::KeptFlush::omission).iter().for_each(|why| warn(why));
    say(&format!("Saved {path} ({keys} keys, {}) from {address}{occasion}", HumanBytes(bytes)));
    if let Some(keep) = command.keep
        && manifest.mark == Mark::Regular
        && let Err(error) = store::rotate(&command.folder, &backup, keep, command.every)
    {
        warn(&format!("cannot delete old backups in {}: {error}", command.folder.display()));
    }
    // A snapshot may be old, so it must not clear the alert for a stale backup.
    if !command.snapshot {
        cluster.record("backup", "saved");
    }
    Ok(manifest.slots)
}

/// Backups continue even if nobody reads the output.
fn say(text: &str) {
    let _ = writeln!(io::stdout(), "{text}");
}

fn warn(text: &str) {
    let _ = writeln!(io::stderr(), "mayfly: {text}");
}
