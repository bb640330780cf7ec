//! Builds the [`Inventory`] of a file or folder.
//!
//! Only the files that matter are verified. Results are cached until a file changes, so a scan
//! usually costs one `stat` per file.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufReader, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::{list, names, omissions, read_manifest, verify};
use crate::backup::cold_start::{File, Inventory, Placement, SKEW_MS_MAX, Source, State};
use crate::shard::SlotSet;
use crate::sys::text_file;

/// Where `redis-cli --cluster backup` lists the nodes.
const REDIS_NODES: &str = "nodes.json";

struct Cached {
    /// The inode, size and time of the last change.
    version: (u64, u64, i64, i64),
    file: File,
    is_verified: bool,
}

/// Holds the files of the last scan. A process scans only one path.
fn cache() -> MutexGuard<'static, BTreeMap<PathBuf, Cached>> {
    static CACHE: Mutex<BTreeMap<PathBuf, Cached>> = Mutex::new(BTreeMap::new());
    CACHE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reads only the start of each file, so some that are corrupt count as intact.
pub(crate) fn scan(path: &Path, slots: SlotSet) -> Inventory {
    let (source, files, error) = match read(path) {
        Ok((source, files)) => (source, files, String::new()),
        Err(error) if error.kind() == ErrorKind::NotFound || error.raw_os_error().is_none() => {
            (Source::Missing, Vec::new(), error.to_string())
        }
        Err(error) => (Source::Unreadable, Vec::new(), error.to_string()),
    };
    Inventory {
        source,
        path: path.display().to_string(),
        slots,
        files,
        error,
        placement: Placement::default(),
    }
}

/// Verifies the `needed` files, and those that are needed once others have proved corrupt.
pub(crate) fn verified(
    mut inventory: Inventory,
    needed: impl Fn(&Inventory) -> Vec<&File>,
) -> Inventory {
    loop {
        // Files without a manifest need not have a checksum.
        let files = needed(&inventory).into_iter().filter(|it| it.is_intact() && it.time_ms > 0);
        let checked = files.map(|it| (it, inspect(&path_of(&inventory, it), it.clone(), true)));
        let Some((file, result)) =
            { checked }.find(|it| !it.1.as_ref().is_some_and(File::is_intact))
        else {
            return inventory;
        };
        let position = inventory.files.iter().position(|it| it == file);
        let position = position.expect("invariant: it is one of them");
        match result {
            Some(damaged) => inventory.files[position] = damaged,
            None => {
                let Inventory { path, slots, placement, .. } = inventory;
                inventory = Inventory { placement, ..scan(path.as_ref(), slots) };
            }
        }
    }
}

pub(crate) fn path_of(inventory: &Inventory, file: &File) -> PathBuf {
    let path = Path::new(&inventory.path);
    if inventory.source == Source::File { path.into() } else { path.join(&file.name) }
}

fn read(path: &Path) -> io::Result<(Source, Vec<File>)> {
    if !path.metadata()?.is_dir() {
        return Ok((Source::File, vec![inspect_foreign(path)]));
    }
    let mut backups = list(path)?;
    backups.sort_by(|a, b| a.path.cmp(&b.path));
    cache().retain(|known, _| backups.binary_search_by(|it| it.path.cmp(known)).is_ok());
    if backups.is_empty() {
        let files: Vec<_> = export(path)?.into_iter().map(File::named).collect();
        return Ok((if files.is_empty() { Source::Folder } else { Source::Export }, files));
    }
    let files = backups.iter().filter_map(|it| {
        let named = File { stamp: it.stamp, cluster: it.cluster, ..unread(&it.path) };
        inspect(&it.path, named, false).map(|file| check_date(file, &it.path))
    });
    Ok((Source::Folder, files.collect()))
}

/// Notes whether the file at `path` was saved before its date.
pub(crate) fn check_date(file: File, path: &Path) -> File {
    let ms = |it: SystemTime| it.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
    let now = SystemTime::now();
    file.seen_at(ms(omissions::modified(path).unwrap_or(now)), ms(now))
}

/// Records for [`check_date`] that a file with a later date already existed at `time_ms`. Nothing
/// else would show that once its date has passed.
pub(crate) fn backdate(path: &Path, time_ms: u64) -> io::Result<()> {
    let time = (UNIX_EPOCH + Duration::from_millis(time_ms)).min(SystemTime::now());
    let time = time - Duration::from_millis(2 * SKEW_MS_MAX);
    fs::File::open(path)?.set_modified(time.min(path.metadata()?.modified()?))
}

fn unread(path: &Path) -> File {
    File::named(path.file_name().unwrap_or_default().display().to_string())
}

/// Inspects a file that need not have a manifest. A pipe is left alone: it can be read only once.
fn inspect_foreign(path: &Path) -> File {
    let file = path.is_file().then(|| inspect(path, unread(path), false)).flatten();
    file.filter(|it| it.state != State::Corrupt || it.time_ms > 0).unwrap_or_else(|| unread(path))
}

/// Completes `file` with its manifest and state. `None` if it has just been deleted.
fn inspect(path: &Path, file: File, verifies: bool) -> Option<File> {
    let damaged =
        |state, error: io::Error| File { state, error: error.to_string(), ..file.clone() };
    let version = match path.metadata() {
        Ok(it) if it.is_file() => (it.ino(), it.len(), it.ctime(), it.ctime_nsec()),
        Ok(_) => return Some(damaged(State::Corrupt, io::Error::other("not a regular file"))),
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => return None,
        Err(error) => return Some(damaged(State::Unreadable, error)),
    };
    let is_valid = |it: &&Cached| it.version == version && (it.is_verified || !verifies);
    if let Some(cached) = cache().get(path).filter(is_valid) {
        return Some(cached.file.clone());
    }
    let read = |it| if verifies { verify(&it) } else { read_manifest(BufReader::new(&it)) };
    let file = match fs::File::open(path).and_then(read) {
        Ok(manifest) => file.with_manifest(manifest),
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        // This may pass without a change of the file, so it is not cached.
        Err(it) if it.raw_os_error().is_some() => return Some(damaged(State::Unreadable, it)),
        Err(error) => damaged(State::Corrupt, error),
    };
    cache().insert(path.into(), Cached { version, file: file.clone(), is_verified: verifies });
    Some(file)
}

/// Whether the folder says which files belong together.
pub(crate) fn lists_its_files(folder: &Path) -> bool {
    folder.join(REDIS_NODES).exists()
}

/// The names of the files that hold the shards of a Redis Cluster.
fn export(folder: &Path) -> io::Result<Vec<String>> {
    let mut names = names(folder)?;
    // macOS adds a hidden companion to each file that it copies.
    names.retain(|name| name.ends_with(".rdb") && !name.starts_with('.'));
    names.sort();
    if lists_its_files(folder) {
        return listed_by_redis(folder, &names);
    }
    if let Some(why) = names.is_empty().then(|| omissions::unreadable_data(folder)).flatten() {
        return Err(io::Error::other(why));
    }
    if names.len() == 1 || names.iter().any(|it| inspect_foreign(&folder.join(it)).time_ms > 0) {
        return Err(io::Error::other(
            "it has only a single RDB file or renamed backups; name a file",
        ));
    }
    Ok(names)
}

fn listed_by_redis(folder: &Path, names: &[String]) -> io::Result<Vec<String>> {
    let invalid = |why: String| io::Error::other(format!("{REDIS_NODES}: {why}"));
    let text = text_file::read_lossy(&folder.join(REDIS_NODES))?;
    let nodes: Vec<serde_json::Value> =
        serde_json::from_str(&text).map_err(|error| invalid(error.to_string()))?;
    let mut files = Vec::new();
    for node in nodes.iter().filter(|it| it["slots"].as_array().is_some_and(|it| !it.is_empty())) {
        let id = node["name"].as_str().ok_or_else(|| invalid("a node has no name".to_owned()))?;
        let own: Vec<_> = names.iter().filter(|it| it.ends_with(&format!("-{id}.rdb"))).collect();
        let [name] = own[..] else {
            return Err(invalid(format!("node {id} has {} RDB files instead of one", own.len())));
        };
        files.push(name.clone());
    }
    if files.is_empty() { Err(invalid("no node has slots".to_owned())) } else { Ok(files) }
}
