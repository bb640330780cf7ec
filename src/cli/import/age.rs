//! When an RDB file was saved, and whether its server has written newer data beside it.

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::backups::{stamp, time};
use super::files::{Metadata, RdbFile};
use crate::backup::folder::omissions::{modified, newer_append_only_file, saved_at};
use crate::node::overview::age;

pub(crate) struct Age {
    path: PathBuf,
    saved: SystemTime,
    modified: SystemTime,
    /// It is neither a backup nor itself an append-only file.
    is_dump: bool,
}

impl Age {
    /// `None` unless the file is on disk.
    pub(crate) fn of(file: &RdbFile, metadata: &Metadata) -> Option<Self> {
        let (path, modified) = file.on_disk()?;
        let saved = match &metadata.manifest {
            Some(manifest) => UNIX_EPOCH.checked_add(Duration::from_millis(manifest.time_ms)),
            None => Some(saved_at(metadata.created, modified)),
        };
        let is_dump = metadata.manifest.is_none() && !metadata.is_aof;
        Some(Self { path: path.to_owned(), saved: saved.unwrap_or(modified), modified, is_dump })
    }

    pub(crate) fn describe(&self) -> String {
        let ms = self.saved.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
        let seconds = self.saved.elapsed().unwrap_or_default().as_secs();
        format!("saved {} ago, at {}", age(seconds), time(stamp(ms)))
    }

    /// Why the file may lack its server's latest writes.
    pub(crate) fn why_outdated(&self) -> Option<String> {
        let name = self.is_dump.then(|| self.path.display())?;
        if modified(&self.path).is_some_and(|it| it != self.modified) {
            return Some(format!(
                "{name} has been saved again meanwhile; stop its server's writers"
            ));
        }
        newer_append_only_file(&self.path, self.saved)
    }
}
