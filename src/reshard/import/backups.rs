//! `mayfly restore`: lists and verifies backups, and chooses the ones to restore.

use std::path::{Path, PathBuf};

use indicatif::HumanBytes;

use super::super::console::Console;
use super::super::links::Links;
use super::super::{Error, Result, count};
use super::files::RdbFile;
use super::load;
use super::store::Scratch;
use super::target::Target;
use crate::cold_sort::ColdSort;
use crate::cold_start::{Choice, File, Inventory, Load, Obstacle, Plan, Source, State};
use crate::config::{RestoreAction, RestoreTask};
use crate::engine::export::rdb::backup::Manifest;
use crate::level::Level;
use crate::logging::civil;
use crate::numbers::{ClusterId, Millis};
use crate::shard::SlotSet;
use crate::{backup, backup_folder, client};

pub fn run<'a>(console: &'a Console<'a>, links: &'a mut Links<'a>, task: &RestoreTask) -> Result {
    let files = match task.action {
        RestoreAction::List => return list(console, &find(&task.paths)?),
        RestoreAction::Verify => return verify(console, &find(&task.paths)?),
        RestoreAction::Files => Some(choose(&task.paths, task.until)?),
        RestoreAction::Snapshot => None,
    };
    let target = &mut Target::find(console, links)?;
    let files = files.map_or_else(|| snapshots(target), Ok)?;
    load::restore(target, &files, task)
}

struct Found {
    path: PathBuf,
    /// The digits of its UTC time, down to the millisecond. `None` unless it is a backup.
    stamp: Option<u64>,
    /// 0 if it is not known.
    cluster: ClusterId,
    manifest: Result<Option<Manifest>>,
}

impl Found {
    fn new(path: PathBuf, named_stamp: Option<u64>) -> Self {
        let manifest = RdbFile::open(path.clone()).and_then(|it| it.manifest());
        let own_stamp = manifest.iter().flatten().next().map(|it| stamp(it.time_ms));
        Self { path, stamp: named_stamp.or(own_stamp), cluster: 0, manifest }
    }

    fn manifest(&self) -> Option<&Manifest> {
        self.manifest.as_ref().ok()?.as_ref()
    }

    fn describe(&self) -> File {
        let (name, stamp) = (self.path.display().to_string(), self.stamp.unwrap_or(0));
        let file = File { stamp, cluster: self.cluster, ..File::named(name) };
        match &self.manifest {
            Ok(Some(manifest)) => file.with_manifest(manifest.clone()),
            Ok(None) => file,
            Err(error) => File { state: State::Unreadable, error: error.to_string(), ..file },
        }
    }
}

/// The files that some paths stand for, newest first.
fn find(paths: &[PathBuf]) -> Result<Vec<Found>> {
    let mut all = Vec::new();
    for path in paths {
        let found = match path.is_dir() {
            true => in_folder(path),
            false => path.metadata().map(|_| vec![Found::new(path.clone(), None)]),
        };
        all.extend(found.map_err(|error| Error::Failed(format!("{}: {error}", path.display())))?);
    }
    all.cold_sort_by(|a, b| (b.stamp, &a.path).cmp(&(a.stamp, &b.path)));
    Ok(all)
}

/// The folder's backups or, if it has none, its RDB files.
fn in_folder(folder: &Path) -> std::io::Result<Vec<Found>> {
    let backups = backup_folder::list(folder)?.into_iter();
    let mut all: Vec<_> = backups
        .map(|it| Found { cluster: it.cluster, ..Found::new(it.path, Some(it.stamp)) })
        .collect();
    if all.is_empty() {
        for entry in folder.read_dir()? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().to_lowercase();
            // macOS adds a hidden file for each one that it copies.
            if name.ends_with(".rdb") && !name.starts_with('.') {
                all.push(Found::new(entry.path(), None));
            }
        }
    }
    if all.is_empty() { Err(std::io::Error::other("it has no .rdb file")) } else { Ok(all) }
}

/// Takes each slot from the newest backup up to `until`. Other RDB files are all taken.
pub fn choose(paths: &[PathBuf], until: Option<u64>) -> Result<Vec<RdbFile>> {
    let all = find(paths)?;
    if let Some(plain) = all.iter().find(|it| it.stamp.is_none()) {
        if until.is_some() {
            let path = plain.path.display();
            return Err(Error::Failed(format!("--at needs backups, and {path} is not one")));
        }
        return all.into_iter().map(|it| RdbFile::open(it.path)).collect();
    }
    let all = &all[all.partition_point(|it| until.is_some() && it.stamp > until)..];
    let backups = inventory(all);
    let (load, has_lost_keys) = plan(&backups)?;
    if until.is_none() && has_lost_keys {
        let is_full = |at: &usize| plan(&inventory(&all[*at..])).is_ok_and(|it| !it.1);
        let before = (1..all.len()).find(is_full).unwrap_or(0);
        let [before, newest] = [before, 0].map(|at| time(backups.files[at].stamp));
        return Err(Error::Failed(format!(
            "the newest backup has less than half the keys of an earlier one; run 'mayfly restore' \
             with --at {before} for the earlier one, or with --at {newest} for the newest"
        )));
    }
    let open = |(file, slots): (&File, _)| {
        let at = backups.files.iter().position(|it| it == file).expect("invariant: one of them");
        Ok(RdbFile::open(all[at].path.clone())?.only(slots))
    };
    load.files.into_iter().map(open).collect()
}

fn inventory(all: &[Found]) -> Inventory {
    let files = all.iter().map(Found::describe).collect();
    Inventory { source: Source::Folder, slots: SlotSet::all(), files, ..Inventory::default() }
}

/// What a cold start would load, and whether an earlier backup has far more keys. Missing slots are
/// left to the preflight, which knows whether they are wanted.
fn plan(backups: &Inventory) -> Result<(Load<'_>, bool)> {
    match backups.plan(&Choice::Newest) {
        Plan::Load(load) | Plan::Wait(Obstacle::Incomplete(load)) => {
            let has_lost_keys = !load.fuller.is_empty();
            Ok((load, has_lost_keys))
        }
        Plan::Wait(Obstacle::Emptier { newest, .. }) => Ok((newest, true)),
        Plan::Wait(Obstacle::Unreadable { file: Some(File { error, .. }), .. }) => {
            Err(Error::Failed(format!("{error}; choose another backup with --list and --at")))
        }
        Plan::Wait(_) => Err(Error::Failed("no backup has any slots; see --list".to_owned())),
        Plan::Empty => Err(Error::Failed("no backup is that old; see --list".to_owned())),
    }
}

fn stamp(ms: Millis) -> u64 {
    let (year, month, day) = civil(ms / 86_400_000);
    let (hour, minute, rest) = (ms / 3_600_000 % 24, ms / 60_000 % 60, ms % 60_000);
    format!("{year}{month:02}{day:02}{hour:02}{minute:02}{rest:05}").parse().unwrap_or(0)
}

/// A stamp, as `--at` takes it.
fn time(stamp: u64) -> String {
    let mut text = format!("{stamp:017}Z");
    for (at, separator) in [(14, '.'), (12, ':'), (10, ':'), (8, 'T'), (6, '-'), (4, '-')] {
        text.insert(at, separator);
    }
    text
}

fn list(console: &Console<'_>, all: &[Found]) -> Result {
    let mut rows = vec![["TIME", "KIND", "SHARD", "KEYS", "SIZE", "FILE"].map(str::to_owned)];
    for found in all {
        let row = [
            found.stamp.map(time),
            found.manifest().map(|it| it.mark.name().to_owned()),
            found.manifest().map(|it| it.shard.clone()).filter(|it| !it.is_empty()),
            found.manifest().map(|it| it.keys.to_string()),
            found.path.metadata().ok().map(|it| HumanBytes(it.len()).to_string()),
            Some(match &found.manifest {
                Ok(_) => found.path.display().to_string(),
                Err(error) => error.to_string(),
            }),
        ];
        rows.push(row.map(|cell| cell.unwrap_or_else(|| "-".to_owned())));
    }
    console.table(&rows, 3);
    Ok(())
}

fn verify(console: &Console<'_>, all: &[Found]) -> Result {
    let mut failed = 0;
    for Found { path, .. } in all {
        let name = path.display().to_string();
        match RdbFile::open(path.clone()).and_then(|file| decode(console, &file)) {
            Ok(summary) => console.say(format!("OK      {name}: {summary}")),
            Err(Error::Failed(why)) => {
                let why = why.strip_prefix(&format!("{name}: ")).unwrap_or(&why);
                console.say(format!("FAILED  {name}: {why}"));
                failed += 1;
            }
            Err(error) => return Err(error),
        }
    }
    match failed {
        0 => Ok(()),
        _ => Err(Error::Failed(format!("{failed} of {} failed", count(all.len(), "file")))),
    }
}

/// Decodes every value, even if it has expired since, and describes the result.
fn decode(console: &Console<'_>, file: &RdbFile) -> Result<String> {
    let (mut scratch, mut keys, mut bytes) = (Scratch::new(Level::HIGHEST, 0), 0u64, 0);
    let metadata = file.read(Level::HIGHEST, &mut |part, is_last| {
        let size = scratch.load(&part)?;
        if is_last {
            (keys, bytes) = (keys + 1, bytes + size);
        }
        console.check_signals()
    })?;
    metadata.libraries.iter().try_for_each(|code| scratch.load_library(code).map(drop))?;
    match metadata.is_aof {
        true => Err(Error::Failed(load::AOF.to_owned())),
        false => Ok(format!("{}, {} in memory", count(keys, "key"), HumanBytes(bytes))),
    }
}

/// Downloads a periodic snapshot of each shard: the given node's, or else any member's.
fn snapshots(target: &mut Target<'_>) -> Result<Vec<RdbFile>> {
    let (console, mut all) = (target.console, Vec::new());
    for shard in 0..target.shards().len() {
        let nodes = target.nodes(shard)?;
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
