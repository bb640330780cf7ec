//! Adds backups to a folder and deletes old ones. Several processes may do so at once.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{Error, Result, say, warn};
use crate::backup::cold_start::rotation;
use crate::backup::folder::{Backup, backdate, list, scan, verified, verify};
use crate::engine::export::rdb::backup::Manifest;
use crate::node::shared::random_id;
use crate::numbers::ClusterId;
use crate::shard::SlotSet;

const PARTIAL_PREFIX: &str = ".mayfly-partial-";

pub(crate) fn create_folder(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

pub(crate) fn last_size(folder: &Path, cluster: ClusterId) -> Option<u64> {
    let last = list(folder).ok()?.into_iter().find(|it| it.cluster == cluster)?;
    Some(last.path.metadata().ok()?.len())
}

/// A download in progress. Its file is locked, and is deleted unless it is committed.
pub(crate) struct Partial<'a> {
    pub(crate) file: File,
    path: PathBuf,
    folder: &'a Path,
}

impl<'a> Partial<'a> {
    pub(crate) fn create(folder: &'a Path) -> io::Result<Self> {
        remove_abandoned(folder)?;
        let path = folder.join(format!("{PARTIAL_PREFIX}{:032x}", random_id()));
        let file =
            File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
        // Where locks are unsupported, no process takes the file for abandoned either.
        let _ = file.lock();
        Ok(Self { file, path, folder })
    }

    /// Syncs the file, and reads it back.
    pub(crate) fn verify(&self) -> Result<Manifest> {
        self.file.sync_all()?;
        verify(&self.file).map_err(|error| Error::Node(error.to_string()))
    }

    /// Durably gives the verified file its name.
    pub(crate) fn commit(self, cluster: ClusterId, manifest: &Manifest) -> Result<Backup> {
        let backup = Backup::new(self.folder, cluster, manifest)
            .ok_or_else(|| Error::Node("the file has an invalid time or shard".to_owned()))?;
        check_succession(self.folder, &backup, manifest)?;
        fs::rename(&self.path, &backup.path)?;
        match File::open(self.folder)?.sync_all() {
            // Some network file systems cannot sync a folder.
            Err(error) if error.kind() != ErrorKind::InvalidInput => Err(error.into()),
            _ => Ok(backup),
        }
    }
}

impl Drop for Partial<'_> {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

/// Deletes the downloads of processes that were killed.
fn remove_abandoned(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)?.flatten() {
        // An empty file may be about to be locked.
        if entry.file_name().to_string_lossy().starts_with(PARTIAL_PREFIX)
            && entry.metadata().is_ok_and(|it| it.is_file() && it.len() > 0)
            && File::options().write(true).open(entry.path()).is_ok_and(|it| it.try_lock().is_ok())
        {
            let _ = fs::remove_file(entry.path());
        }
    }
    Ok(())
}

/// Guards the first backup of a cluster that has replaced another without loading its data.
fn check_succession(folder: &Path, new: &Backup, manifest: &Manifest) -> Result {
    let all = list(folder)?;
    if manifest.was_restored || all.iter().any(|it| it.cluster == new.cluster) {
        return Ok(());
    }
    let readable = || all.iter().filter_map(|it| Some((it, it.manifest().ok()?)));
    // A forced recovery changes only the id.
    if readable().any(|(_, it)| it.created_ms > 0 && it.created_ms == manifest.created_ms) {
        return Ok(());
    }
    // An added shard has received its slots from shards that are still there.
    let is_added = all.iter().all(|it| it.shard != new.shard)
        && !new.shard.is_empty()
        && readable().any(|(_, it)| it.sharded_cluster == manifest.sharded_cluster);
    let replaced = || readable().filter(|(_, it)| !is_added && it.slots.overlaps(&manifest.slots));
    for (later, _) in replaced().filter(|(it, _)| it.stamp > new.stamp) {
        if let Err(error) = backdate(&later.path, manifest.time_ms) {
            warn(&format!(
                "{} has a date in the future; move it away: {error}",
                later.path.display()
            ));
        }
    }
    let earlier = replaced().find(|(it, _)| it.verify().is_ok());
    let Some((earlier, Manifest { keys: keys @ 1.., .. })) = earlier else { return Ok(()) };
    let earlier = format!("{} has {keys} keys of an earlier cluster", earlier.path.display());
    if manifest.keys == 0 {
        return Err(Error::Failed(format!(
            "the cluster is empty, but {earlier}; run 'mayfly restore', or use another folder"
        )));
    }
    warn(&format!("{earlier}; that file is kept. 'mayfly status' shows what --load would load"));
    Ok(())
}

/// Deletes the [expired](rotation::expired) backups, once those that must stay have proved intact.
pub(crate) fn rotate(
    folder: &Path,
    new: &Backup,
    keep: u32,
    every: Option<Duration>,
) -> io::Result<()> {
    let interval_ms = every.map(|it| it.as_secs() * 1000);
    let inventory = scan(folder, SlotSet::all());
    if rotation::expired(&inventory, keep, interval_ms).is_empty() {
        return Ok(());
    }
    let inventory = verified(inventory, rotation::protected);
    let expired = rotation::expired(&inventory, keep, interval_ms);
    let paths = expired.into_iter().map(|it| folder.join(&it.name));
    for path in paths.filter(|path| *path != new.path) {
        match fs::remove_file(&path) {
            Ok(()) => say(&format!("Deleted {}", path.display())),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
