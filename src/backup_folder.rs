//! A folder of backups, which `mayfly backup` fills and `--load` reads.
//!
//! A backup is named `mayfly-TIME-CLUSTER[-SHARD].rdb`, so two clusters never use the same name. A
//! file with any other name is neither loaded nor deleted.
//!
//! Each file records its slots, and each slot is restored from the newest intact file that has it.
//! So it does not matter which shards wrote the files, or how many there were.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Seek};
use std::path::{Path, PathBuf};

use crate::cold_sort::ColdSort;
use crate::engine::base::rdb::crc64;
use crate::engine::export::rdb::backup::{MANIFEST, Manifest};
use crate::engine::export::rdb::file::{Feed, FileReader, Item};
use crate::logging::civil;
use crate::numbers::ClusterId;
use crate::shard::{SLOT_COUNT, SlotSet, is_valid_name};
use crate::text_file;

const READ_BYTES: usize = 256 << 10;

/// Where `redis-cli --cluster backup` lists the nodes.
const REDIS_NODES: &str = "nodes.json";

/// The stamp of such a backup, which is older than any of ours.
const REDIS_STAMP: u64 = 2;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Backup {
    /// The digits of its UTC time, from the year to the millisecond.
    pub stamp: u64,
    pub cluster: ClusterId,
    /// Empty if the cluster is not sharded.
    pub shard: String,
    pub path: PathBuf,
}

impl Backup {
    pub fn new(folder: &Path, cluster: ClusterId, manifest: &Manifest) -> Option<Self> {
        let Manifest { time_ms: ms, shard, .. } = manifest;
        let (year, month, day) = civil(ms / 86_400_000);
        let (hour, minute, second) = (ms / 3_600_000 % 24, ms / 60_000 % 60, ms / 1000 % 60);
        let time = format!("{year}{month:02}{day:02}T{hour:02}{minute:02}{second:02}");
        let dash = if shard.is_empty() { "" } else { "-" };
        let name = format!("mayfly-{time}.{:03}Z-{cluster:032x}{dash}{shard}.rdb", ms % 1000);
        Self::parse(folder, &name)
    }

    fn parse(folder: &Path, name: &str) -> Option<Self> {
        let mut parts = name.strip_prefix("mayfly-")?.strip_suffix(".rdb")?.splitn(3, '-');
        let (time, cluster, shard) = (parts.next()?, parts.next()?, parts.next());
        let is_time = time.replace(|it: char| it.is_ascii_digit(), "0") == "00000000T000000.000Z";
        (is_time && cluster.len() == 32 && shard.is_none_or(is_valid_name)).then_some(Self {
            stamp: time.replace(['T', '.', 'Z'], "").parse().ok()?,
            cluster: ClusterId::from_str_radix(cluster, 16).ok()?,
            shard: shard.unwrap_or_default().to_owned(),
            path: folder.join(name),
        })
    }

    /// Reads only the start of the file, so it does not show that the file is intact.
    pub fn manifest(&self) -> io::Result<Manifest> {
        read_manifest(BufReader::new(&File::open(&self.path)?))
    }

    pub fn verify(&self) -> io::Result<Manifest> {
        verify(&File::open(&self.path)?)
    }
}

/// The files from which some slots are restored.
#[derive(Debug, Default)]
pub struct Selection {
    /// Each with the slots to take from it. The first also provides functions, users and settings.
    pub files: Vec<(PathBuf, SlotSet)>,
    /// That of the first file.
    pub stamp: u64,
    /// The number of keys in each slot, as far as the folder's other files have them.
    pub other_keys: Vec<(u16, u64)>,
}

fn names(folder: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(folder)?.map(|it| Ok(it?.file_name().to_string_lossy().into_owned())).collect()
}

/// The backups of all shards, newest first.
pub fn list(folder: &Path) -> io::Result<Vec<Backup>> {
    let mut all: Vec<_> =
        names(folder)?.iter().filter_map(|it| Backup::parse(folder, it)).collect();
    all.cold_sort_by(|a, b| b.cmp(a));
    Ok(all)
}

/// Whether the folder has anything that may be a backup.
pub fn has_rdb_files(folder: &Path) -> io::Result<bool> {
    Ok(names(folder)?.iter().any(|name| name.ends_with(".rdb")))
}

/// Finds the newest intact copy of each of these slots. `None` means that the cluster may start
/// empty.
pub fn choose(folder: &Path, wanted: &SlotSet) -> io::Result<Option<Selection>> {
    let all = list(folder)?;
    if !all.is_empty() {
        choose_among(&all, wanted).map(Some)
    } else if folder.join(REDIS_NODES).exists() {
        choose_from_redis(folder, wanted).map(Some)
    } else if has_rdb_files(folder)? {
        Err(io::Error::other(
            "it has RDB files, but none from 'mayfly backup' or 'redis-cli --cluster backup'; name \
             a file",
        ))
    } else {
        log::warn!("{} has no backup to restore", folder.display());
        Ok(None)
    }
}

fn choose_among(all: &[Backup], wanted: &SlotSet) -> io::Result<Selection> {
    let (mut chosen, mut found) = (Selection::default(), SlotSet::default());
    for backup in all {
        let skip = |error| log::warn!("skipping {}: {error}", backup.path.display());
        let Ok(Manifest { slots, slot_keys, .. }) = backup.manifest().map_err(skip) else {
            continue;
        };
        let new = slots.without(&found);
        // A shard without slots still needs the users.
        if new.overlaps(wanted) || wanted.is_empty() && chosen.files.is_empty() {
            let Ok(_) = backup.verify().map_err(skip) else { continue };
            chosen.stamp = chosen.stamp.max(backup.stamp);
            chosen.files.push((backup.path.clone(), new.intersection(wanted)));
        }
        let is_other = |(slot, _): &(u16, u64)| new.contains(*slot) && !wanted.contains(*slot);
        chosen.other_keys.extend(slots.iter().zip(slot_keys).filter(is_other));
        found = found.union(&new);
        if found.len() == usize::from(SLOT_COUNT) {
            break;
        }
    }
    let missing = wanted.without(&found);
    let why = match () {
        () if found.is_empty() => "all of its backups are corrupt or unreadable".to_owned(),
        () if missing.is_empty() => return Ok(chosen),
        () => format!("it has no intact backup of slots {missing}"),
    };
    Err(io::Error::other(format!("{why}; add the missing files, or move all away to start empty")))
}

/// All files are searched for all slots, since slots may have moved while they were written.
fn choose_from_redis(folder: &Path, wanted: &SlotSet) -> io::Result<Selection> {
    let invalid = |why: String| io::Error::other(format!("{REDIS_NODES}: {why}"));
    let text = text_file::read_lossy(&folder.join(REDIS_NODES))?;
    let nodes: Vec<serde_json::Value> =
        serde_json::from_str(&text).map_err(|error| invalid(error.to_string()))?;
    let (names, mut files) = (names(folder)?, Vec::new());
    for node in nodes.iter().filter(|it| it["slots"].as_array().is_some_and(|it| !it.is_empty())) {
        let id = node["name"].as_str().ok_or_else(|| invalid("a node has no name".to_owned()))?;
        let own: Vec<_> = names.iter().filter(|it| it.ends_with(&format!("-{id}.rdb"))).collect();
        let [name] = own[..] else {
            return Err(invalid(format!("node {id} has {} RDB files instead of one", own.len())));
        };
        files.push((folder.join(name), wanted.clone()));
    }
    match files.is_empty() {
        true => Err(invalid("no node has slots".to_owned())),
        false => Ok(Selection { files, stamp: REDIS_STAMP, other_keys: Vec::new() }),
    }
}

/// Checks the checksum of the whole file, in constant memory, and returns its manifest.
pub fn verify(file: &File) -> io::Result<Manifest> {
    let mut reader = BufReader::with_capacity(READ_BYTES, file);
    reader.rewind()?;
    let (mut crc, mut stored) = (0, Vec::new());
    let mut body = (&mut reader).take(file.metadata()?.len().saturating_sub(8));
    while let piece @ [_, ..] = body.fill_buf()? {
        let length = piece.len();
        crc = crc64::update(crc, piece);
        body.consume(length);
    }
    (&mut reader).take(8).read_to_end(&mut stored)?;
    if stored != crc.to_le_bytes() {
        return Err(io::Error::other("wrong checksum; the file is corrupt or truncated"));
    }
    reader.rewind()?;
    read_manifest(reader)
}

fn read_manifest(reader: BufReader<&File>) -> io::Result<Manifest> {
    let mut items = FileReader::new(Source(reader));
    let manifest = loop {
        match items.next_item().map_err(io::Error::other)? {
            Item::Aux { name, value } if name == MANIFEST => break Manifest::decode(&value),
            Item::Aux { .. } | Item::Library(_) => {}
            Item::Part(_) | Item::End => break None,
        }
    };
    manifest.ok_or_else(|| io::Error::other("the file was not written by 'mayfly backup'"))
}

struct Source<'a>(BufReader<&'a File>);

impl Feed for Source<'_> {
    type Error = io::Error;

    fn fill(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact(buffer)
    }
}
