//! `mayfly backup`: downloads a backup as a client, so that nodes still write nothing to disk.
//!
//! 1. `source` ranks the members, and asks one for an RDB file with the users and settings.
//! 2. `store` writes it under a temporary name, syncs it, reads it back, and renames it.
//! 3. Only then are older backups deleted, and the backup is recorded in the cluster for INFO.

mod snapshot;
mod source;
mod store;

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use indicatif::HumanBytes;

use self::source::Cluster;
use self::store::Partial;
use crate::config::BackupCommand;
use crate::signals::Signals;

/// The initial and the maximum backoff after a scheduled backup has failed.
const BACKOFF: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(300);

#[derive(Debug, thiserror::Error)]
enum Error {
    /// Another node may succeed.
    #[error("{0}")]
    Node(String),
    #[error("{0}")]
    Failed(String),
    #[error("cannot write to the folder: {0}")]
    Folder(#[from] io::Error),
}

type Result<T = ()> = std::result::Result<T, Error>;

pub fn run(command: &BackupCommand) -> ExitCode {
    let outcome = Signals::of_stop().and_then(|signals| match command.every {
        Some(interval) => run_schedule(command, interval, &signals).map(|()| true),
        None => Ok(attempt(command, &signals)),
    });
    match outcome.inspect_err(|error| warn(&format!("cannot wait for signals: {error}"))) {
        Ok(true) => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

fn run_schedule(command: &BackupCommand, interval: Duration, signals: &Signals) -> io::Result<()> {
    let mut backoff = BACKOFF;
    while !signals.stop_requested() {
        let mut next = Instant::now() + interval;
        if attempt(command, signals) {
            backoff = BACKOFF;
        } else {
            next = Instant::now() + backoff.min(interval);
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
        while !signals.stop_requested() && Instant::now() < next {
            signals.wait(next.saturating_duration_since(Instant::now()))?;
        }
    }
    Ok(())
}

/// Takes one backup, and returns whether it succeeded.
fn attempt(command: &BackupCommand, signals: &Signals) -> bool {
    let folder = command.folder.display();
    back_up(command, signals)
        .map_err(|it| warn(&format!("backup to {folder} failed: {it}")))
        .is_ok()
}

fn back_up(command: &BackupCommand, signals: &Signals) -> Result {
    // This comes first, because nodes with `--load` wait if the folder is missing.
    let created = store::create_folder(&command.folder);
    let cluster = Cluster::find(command)?;
    if let Some(interval) = command.every {
        // Before anything can fail, so that a schedule that never succeeds raises an alert too.
        cluster.record("backup-every", &interval.as_secs().to_string());
    } else {
        cluster.record("backup", "started");
    }
    created?;
    let mut failures = Vec::new();
    for address in &cluster.sources {
        match save_from(&cluster, address, command, signals) {
            Err(Error::Node(why)) => failures.push(format!("{address}: {why}")),
            outcome => return outcome,
        }
    }
    Err(Error::Failed(failures.join("; ")))
}

fn save_from(
    cluster: &Cluster,
    address: &str,
    command: &BackupCommand,
    signals: &Signals,
) -> Result {
    let mut partial = Partial::create(&command.folder)?;
    let expected_bytes = store::last_size(&command.folder, cluster.id).unwrap_or(cluster.bytes);
    let bytes = match command.snapshot {
        true => snapshot::download(cluster.connect(address)?, &mut partial.file, signals)?,
        false => cluster.download(address, &mut partial.file, expected_bytes, signals)?,
    };
    let (backup, keys) = partial.commit(cluster.id)?;
    say(&format!(
        "Saved {} ({keys} keys, {}) from {address}",
        backup.path.display(),
        HumanBytes(bytes)
    ));
    if let Some(keep) = command.keep
        && let Err(error) = store::rotate(&command.folder, &backup, keep as usize)
    {
        warn(&format!("cannot delete old backups in {}: {error}", command.folder.display()));
    }
    // A snapshot may be old, so it must not clear the alert for a stale backup.
    if !command.snapshot {
        cluster.record("backup", "saved");
    }
    Ok(())
}

/// Backups continue even if nobody reads the output.
fn say(text: &str) {
    let _ = writeln!(io::stdout(), "{text}");
}

fn warn(text: &str) {
    let _ = writeln!(io::stderr(), "mayfly: {text}");
}
