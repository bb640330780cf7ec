//! Finds data in a folder that reading its RDB files would leave out. `mayfly import` and `--load`
//! share these checks.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How the parts of an append-only file are named since Redis 7, whatever their folder is called.
const AOF_PARTS: [&str; 3] = [".incr.aof", ".base.aof", ".base.rdb"];

/// The extensions of files that may hold data, also if another one follows, as in `dump.rdb.gz`.
const DATA_EXTENSIONS: [&str; 5] = ["rdb", "aof", "tar", "tgz", "zip"];

/// Bounds the search, which a node repeats every second.
const ENTRIES_MAX: usize = 1000;

/// For a folder without RDB files: why it is not empty either, if it has data in another form.
pub(crate) fn unreadable_data(folder: &Path) -> Option<String> {
    let (mut paths, mut next) = (entries(folder).take(ENTRIES_MAX).collect::<Vec<_>>(), 0);
    while let Some(path) = paths.get(next).cloned() {
        next += 1;
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        // File systems keep their snapshots and their trash in hidden folders.
        if name.starts_with('.') {
            continue;
        }
        if name.split('.').skip(1).any(|it| DATA_EXTENSIONS.contains(&it)) && has_data(&path) {
            let path = path.strip_prefix(folder).unwrap_or(&path).display();
            return Some(format!(
                "it has no .rdb file, but has {path}; only uncompressed RDB files directly in the \
                 folder are read"
            ));
        }
        paths.extend(entries(&path).take(ENTRIES_MAX - paths.len()));
    }
    None
}

/// When a dump was saved, given the Unix time in it. Copying changes a file's time, but the time
/// inside has only whole seconds.
pub(crate) fn saved_at(created: Option<u32>, modified: SystemTime) -> SystemTime {
    let at = |seconds| UNIX_EPOCH + Duration::from_millis(u64::from(seconds) * 1000 + 999);
    created.map_or(modified, |it| at(it).min(modified))
}

/// Why a dump may lack its server's latest writes.
pub(crate) fn newer_append_only_file(dump: &Path, saved: SystemTime) -> Option<String> {
    let path = dump.canonicalize().ok()?;
    let mut others = append_only_files(path.parent()?).into_iter().filter(|it| *it != path);
    let newer = others.find(|it| it.is_dir() || modified(it) > Some(saved))?;
    Some(format!(
        "{} may have newer data than {}; start Redis in that folder with appendonly yes, and \
         import from it or run SAVE",
        newer.display(),
        dump.display()
    ))
}

pub(crate) fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().ok()?.modified().ok()
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    folder.read_dir().into_iter().flatten().flatten().map(|it| it.path())
}

fn has_data(path: &Path) -> bool {
    path.metadata().is_ok_and(|it| it.is_file() && it.len() > 0)
}

/// Those that are not empty, and Redis's folder for them if it cannot be read.
fn append_only_files(folder: &Path) -> Vec<PathBuf> {
    let is_one_of = |path: &Path, ends: &[&str]| {
        ends.iter().any(|end| path.to_string_lossy().ends_with(end)) && has_data(path)
    };
    let mut all = Vec::new();
    for path in entries(folder) {
        if path.read_dir().is_ok() {
            all.extend(entries(&path).filter(|it| is_one_of(it, &AOF_PARTS)));
        } else if path.ends_with("appendonlydir") || is_one_of(&path, &[".aof"]) {
            all.push(path);
        }
    }
    all
}

#[test]
fn only_files_that_may_hold_data_keep_a_folder_from_being_empty() {
    let folder = std::env::temp_dir().join(format!("mayfly-omissions-{}", std::process::id()));
    for (name, content, is_found) in [
        ("mayfly-1.rdb.gz", "x", true),
        ("saved/deeper/DUMP.RDB", "x", true),
        ("appendonlydir/appendonly.aof.1.incr.aof", "x", true),
        ("backups.tar.zst", "x", true),
        ("appendonly.aof", "", false),
        ("backup.log.gz", "x", false),
        ("tar", "x", false),
        (".mayfly-partial-1", "x", false),
        (".snapshot/dump.rdb", "x", false),
    ] {
        let path = folder.join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
        std::os::unix::fs::symlink(".", folder.join("loop")).unwrap();
        assert_eq!(unreadable_data(&folder).map(|it| it.contains(name)), is_found.then_some(true));
        std::fs::remove_dir_all(&folder).unwrap();
    }
}
