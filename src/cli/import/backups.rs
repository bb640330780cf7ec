//! Finds the RDB files that some paths stand for, and chooses among backups.

use std::path::{Path, PathBuf};

use super::files::RdbFile;
use crate::backup::cold_start::loss::Change;
use crate::backup::cold_start::{Choice, File, Inventory, Load, Obstacle, Plan, Source, State};
use crate::backup::folder;
use crate::cli::job::{Error, Result};
use crate::cold_sort::ColdSort;
use crate::engine::export::rdb::backup::Manifest;
use crate::logging::civil;
use crate::numbers::{ClusterId, Millis};
use crate::shard::SlotSet;

pub struct Found {
    pub path: PathBuf,
    /// The digits of its UTC time, down to the millisecond. `None` unless it is a backup.
    pub stamp: Option<u64>,
    /// 0 if it is not known.
    cluster: ClusterId,
    pub manifest: Result<Option<Manifest>>,
}

impl Found {
    fn new(path: PathBuf, named_stamp: Option<u64>) -> Self {
        let manifest = RdbFile::open(path.clone()).and_then(|it| it.manifest());
        let own_stamp = manifest.iter().flatten().next().map(|it| stamp(it.time_ms));
        Self { path, stamp: named_stamp.or(own_stamp), cluster: 0, manifest }
    }

    pub fn manifest(&self) -> Option<&Manifest> {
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
pub fn find(paths: &[PathBuf]) -> Result<Vec<Found>> {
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
    let backups = folder::list(folder)?.into_iter();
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
/// `database` is the only one that will be read, if any.
pub fn choose(
    paths: &[PathBuf],
    until: Option<u64>,
    database: Option<u64>,
) -> Result<Vec<RdbFile>> {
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
    let (load, loss) = plan(&backups, database)?;
    if let Some(place) = loss.filter(|_| until.is_none()).map(|it| it.place()) {
        let before = last_before_loss(all, &load, database);
        let [before, newest] = [before, 0].map(|at| time(backups.files[at].stamp));
        return Err(Error::Failed(format!(
            "the newest backup has less than half the keys of an earlier one{place}; run \
             'mayfly restore' with --at {before} for the earlier one, or with --at {newest} for \
             the newest"
        )));
    }
    let open = |(file, slots): (&File, _)| {
        let at = backups.files.iter().position(|it| it == file).expect("invariant: one of them");
        Ok(RdbFile::open(all[at].path.clone())?.only(slots))
    };
    load.files.into_iter().map(open).collect()
}

/// The position of the newest file that precedes the loss in `newest` on all shards.
fn last_before_loss(all: &[Found], newest: &Load<'_>, database: Option<u64>) -> usize {
    let is_full =
        |at: &usize| plan(&inventory(&all[*at..]), database).is_ok_and(|it| it.1.is_none());
    // `--at` cannot separate files of the same millisecond.
    let mut times = (1..all.len()).filter(|at| all[*at].stamp != all[at - 1].stamp);
    let Some(first) = times.find(is_full) else { return 0 };
    // A shard that has only a cache shows no loss, although its file may follow the same flush.
    let files = inventory(&all[first..]).files;
    let has_lost_keys =
        |old: &File| newest.files.iter().any(|(new, _)| old.loss_in(database, new).is_some());
    let has_halved = |at: &usize| {
        let previous = files[at + 1..].iter().find(|it| it.slots == files[*at].slots);
        previous.is_some_and(|it| it.keys > files[*at].keys.saturating_mul(2))
    };
    let mut uncertain = 0..files.iter().position(has_lost_keys).unwrap_or(0);
    first + uncertain.rfind(has_halved).map_or(0, |at| at + 1)
}

fn inventory(all: &[Found]) -> Inventory {
    let files = all.iter().map(Found::describe).collect();
    Inventory { source: Source::Folder, slots: SlotSet::all(), files, ..Inventory::default() }
}

/// What a cold start would load, and where an earlier backup has far more keys. Missing slots are
/// left to the preflight, which knows whether they are wanted.
fn plan(backups: &Inventory, database: Option<u64>) -> Result<(Load<'_>, Option<Change>)> {
    match backups.plan(&Choice::Newest) {
        Plan::Load(load) | Plan::Wait(Obstacle::Incomplete(load)) => {
            let loss_until = |new| backups.files.iter().find_map(|old| old.loss_in(database, new));
            let mut loaded = load.files.iter().filter(|it| !it.1.is_empty());
            let loss = loaded.find_map(|it| loss_until(it.0));
            Ok((load, loss))
        }
        Plan::Wait(Obstacle::Emptier { newest, .. }) => Ok((newest, Some(Change::default()))),
        Plan::Wait(Obstacle::Unreadable { file: Some(File { error, .. }), .. }) => {
            Err(Error::Failed(format!("{error}; choose another backup with --list and --at")))
        }
        Plan::Wait(_) => Err(Error::Failed("no backup has any slots; see --list".to_owned())),
        Plan::Empty => Err(Error::Failed("no backup is that old; see --list".to_owned())),
    }
}

pub fn stamp(ms: Millis) -> u64 {
    let (year, month, day) = civil(ms / 86_400_000);
    let (hour, minute, rest) = (ms / 3_600_000 % 24, ms / 60_000 % 60, ms % 60_000);
    format!("{year}{month:02}{day:02}{hour:02}{minute:02}{rest:05}").parse().unwrap_or(0)
}

/// A stamp, as `--at` takes it.
pub fn time(stamp: u64) -> String {
    let mut text = format!("{stamp:017}Z");
    for (at, separator) in [(14, '.'), (12, ':'), (10, ':'), (8, 'T'), (6, '-'), (4, '-')] {
        text.insert(at, separator);
    }
    text
}
