//! When an RDB file was saved, and whether its server has written newer data beside it.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::backups::{stamp, time};
use super::files::{Metadata, RdbFile};
use crate::node::overview::age;

/// How the parts of an append-only file are named since Redis 7, whatever their folder is called.
const AOF_PARTS: [&str; 3] = [".incr.aof", ".base.aof", ".base.rdb"];

pub struct Age {
    path: PathBuf,
    saved: SystemTime,
    modified: SystemTime,
    /// It is neither a backup nor itself an append-only file.
    is_dump: bool,
}

impl Age {
    /// `None` unless the file is on disk.
    pub fn of(file: &RdbFile, metadata: &Metadata) -> Option<Self> {
        let (path, modified) = file.on_disk()?;
        let at = |ms| UNIX_EPOCH.checked_add(Duration::from_millis(ms));
        let saved = match &metadata.manifest {
            Some(manifest) => at(manifest.time_ms),
            // Copying changes a file's time, but the time inside has only whole seconds.
            None => metadata
                .created
                .and_then(|it| at(u64::from(it) * 1000 + 999))
                .map(|it| it.min(modified)),
        };
        let is_dump = metadata.manifest.is_none() && !metadata.is_aof;
        Some(Self { path: path.to_owned(), saved: saved.unwrap_or(modified), modified, is_dump })
    }

    pub fn describe(&self) -> String {
        let ms = self.saved.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
        let seconds = self.saved.elapsed().unwrap_or_default().as_secs();
        format!("saved {} ago, at {}", age(seconds), time(stamp(ms)))
    }

    /// Why the file may lack its server's latest writes.
    pub fn why_outdated(&self) -> Option<String> {
        let name = self.is_dump.then(|| self.path.display())?;
        if modified(&self.path).is_some_and(|it| it != self.modified) {
            return Some(format!(
                "{name} has been saved again meanwhile; stop its server's writers"
            ));
        }
        let path = self.path.canonicalize().ok()?;
        let mut others = append_only_files(path.parent()?).into_iter().filter(|it| *it != path);
        let newer = others.find(|it| it.is_dir() || modified(it) > Some(self.saved))?;
        Some(format!(
            "{} may have newer data than {name}; start Redis in that folder with appendonly yes, \
             and import from it or run SAVE",
            newer.display()
        ))
    }
}

fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().ok()?.modified().ok()
}

/// Those that are not empty, and Redis's folder for them if it cannot be read.
fn append_only_files(folder: &Path) -> Vec<PathBuf> {
    let has_data = |path: &Path, ends: &[&str]| {
        ends.iter().any(|end| path.to_string_lossy().ends_with(end))
            && path.metadata().is_ok_and(|it| it.is_file() && it.len() > 0)
    };
    let mut all = Vec::new();
    for path in folder.read_dir().into_iter().flatten().flatten().map(|it| it.path()) {
        match path.read_dir() {
            Ok(parts) => all
                .extend(parts.flatten().map(|it| it.path()).filter(|it| has_data(it, &AOF_PARTS))),
            Err(_) if path.ends_with("appendonlydir") || has_data(&path, &[".aof"]) => {
                all.push(path)
            }
            Err(_) => {}
        }
    }
    all
}
