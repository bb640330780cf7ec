//! Finds the RDB files that some paths stand for, and chooses among backups.

use std::path::{Path, PathBuf};

use super::files::RdbFile;
use crate::backup::cold_start::mistakes::{Mistakes, Undo};
use crate::backup::cold_start::{Choice, File, Inventory, Load, Obstacle, Plan, Source, State};
use crate::backup::folder;
pub(crate) use crate::backup::stamp::{stamp, time};
use crate::cli::job::console::Console;
use crate::cli::job::{Error, Result};
use crate::engine::export::rdb::backup::Manifest;
use crate::numbers::ClusterId;
use crate::shard::SlotSet;

pub(crate) struct Found {
    pub(crate) path: PathBuf,
    /// The digits of its UTC time, down to the millisecond. `None` unless it is a backup.
    pub(crate) stamp: Option<u64>,
    /// 0 if it is not known.
    cluster: ClusterId,
    pub(crate) manifest: Result<Option<Manifest>>,
}

impl Found {
    fn new(path: PathBuf, named_stamp: Option<u64>) -> Self {
        let manifest = RdbFile::open(path.clone()).and_then(|it| it.manifest());
        let own_stamp = manifest.iter().flatten().next().map(|it| stamp(it.time_ms));
        Self { path, stamp: named_stamp.or(own_stamp), cluster: 0, manifest }
    }

    pub(crate) fn manifest(&self) -> Option<&Manifest> {
        self.manifest.as_ref().ok()?.as_ref()
    }

    fn describe(&self) -> File {
        let (name, stamp) = (self.path.display().to_string(), self.stamp.unwrap_or(0));
        let file = File { stamp, cluster: self.cluster, ..File::named(name) };
        match &self.manifest {
            Ok(Some(manifest)) => {
                folder::check_date(file.with_manifest(manifest.clone()), &self.path)
            }
            Ok(None) => file,
            Err(error) => File { state: State::Unreadable, error: error.to_string(), ..file },
        }
    }
}

/// The files that some paths stand for, newest first.
pub(crate) fn find(paths: &[PathBuf]) -> Result<Vec<Found>> {
    let mut all = Vec::new();
    for path in paths {
        let found = match path.is_dir() {
            true => in_folder(path),
            false => path.metadata().map(|_| vec![Found::new(path.clone(), None)]),
        };
        all.extend(found.map_err(|error| Error::Failed(format!("{}: {error}", path.display())))?);
    }
    all.sort_by(|a, b| (b.stamp, &a.path).cmp(&(a.stamp, &b.path)));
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
    let why = || folder::omissions::unreadable_data(folder).unwrap_or("it has no .rdb file".into());
    if all.is_empty() { Err(std::io::Error::other(why())) } else { Ok(all) }
}

/// Takes each slot from the newest backup up to `until`. Other RDB files are all taken.
/// `database` is the only one that will be read, if any.
pub(crate) fn choose(
    console: &Console<'_>,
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
    let (load, is_displacing) = plan(&backups)?;
    if until.is_none() {
        check_order(&backups)?;
        let mut undos = Mistakes::among(&backups.files).undos(database);
        undos.extend(is_displacing.then(|| before_empty_start(all)));
        advise(console, &undos, backups.files[0].stamp)?;
    }
    let open = |(file, slots): (&File, _)| {
        let at = backups.files.iter().position(|it| it == file).expect("invariant: one of them");
        Ok(RdbFile::open(all[at].path.clone())?.only(slots))
    };
    load.files.into_iter().map(open).collect()
}

/// Fails if the backup with the latest date may not be the newest.
fn check_order(backups: &Inventory) -> Result {
    match backups.plan(&Choice::Newest) {
        Plan::Wait(Obstacle::Misdated { newest, rival }) => Err(Error::Failed(format!(
            "the clocks seem to have gone back, so {} may be older than {}, which is of another \
             cluster; run 'mayfly restore' with --at {} for the first, or --at {} for the second",
            newest.files[0].0.name,
            rival.name,
            time(newest.files[0].0.stamp),
            time(rival.stamp)
        ))),
        _ => Ok(()),
    }
}

/// Fails if the newest backup still lacks the keys of an older one.
fn advise(console: &Console<'_>, undos: &[Undo], newest: u64) -> Result {
    let advice = |Undo { what, until, .. }: &Undo| {
        format!(
            "{what}; run 'mayfly restore' with --at {} for the last one before it",
            time(*until)
        )
    };
    let open = Vec::from_iter(undos.iter().filter(|it| it.is_open).map(advice));
    // A database may have been refilled with other keys, which only the operator can know.
    let refilled = undos.iter().find(|it| !it.is_open).map(advice);
    if open.is_empty() {
        if let Some(advice) = refilled {
            console.say(format!("Note: the newest backup follows {advice}."));
        }
        return Ok(());
    }
    Err(Error::Failed(format!(
        "the newest backup follows {}. For the newest one, use --at {}",
        Vec::from_iter(open.into_iter().chain(refilled)).join(". It also follows "),
        time(newest)
    )))
}

/// The last backup before the newest cluster started without the data of the previous one.
fn before_empty_start(all: &[Found]) -> Undo {
    let is_full = |at: &usize| plan(&inventory(&all[*at..])).is_ok_and(|it| !it.1);
    // `--at` cannot separate files of the same millisecond.
    let mut times = (1..all.len()).filter(|at| all[*at].stamp != all[at - 1].stamp);
    Undo {
        what: "a start without most of the earlier keys".to_owned(),
        until: all[times.find(is_full).unwrap_or(0)].stamp.unwrap_or(0),
        is_open: true,
    }
}

fn inventory(all: &[Found]) -> Inventory {
    let files = all.iter().map(Found::describe).collect();
    Inventory { source: Source::Folder, slots: SlotSet::all(), files, ..Inventory::default() }
}

/// What a cold start would load, and whether that has displaced a far larger history. Missing slots
/// are left to the preflight, which knows whether they are wanted.
fn plan(backups: &Inventory) -> Result<(Load<'_>, bool)> {
    match backups.plan(&Choice::Newest) {
        Plan::Load(load) | Plan::Wait(Obstacle::Incomplete(load)) => Ok((load, false)),
        Plan::Wait(Obstacle::Misdated { newest, .. }) => Ok((newest, false)),
        Plan::Wait(Obstacle::Emptier { newest, .. }) => Ok((newest, true)),
        Plan::Wait(Obstacle::Unreadable { file: Some(File { error, .. }), .. }) => {
            Err(Error::Failed(format!("{error}; choose another backup with --list and --at")))
        }
        Plan::Wait(_) => Err(Error::Failed("no backup has any slots; see --list".to_owned())),
        Plan::Empty => Err(Error::Failed("no backup is that old; see --list".to_owned())),
    }
}
