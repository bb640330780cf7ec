//! A folder of backups, which `mayfly backup` fills and `--load` reads.
//!
//! A backup is named `mayfly-TIME-CLUSTER[-SHARD].rdb`, so two clusters never use the same name. A
//! file with any other name is never deleted, and is ignored if the folder has backups.

pub(crate) mod omissions;
mod scan;

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Seek};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

pub(crate) use self::scan::{backdate, check_date, lists_its_files, path_of, scan, verified};
use crate::backup::cold_start::Starter;
use crate::base::calendar::timestamp;
use crate::config::ShardOptions;
use crate::config::acl_file::UserLines;
use crate::engine::base::rdb::crc64;
use crate::engine::export::rdb::backup::{
    MANIFEST, Manifest, TAIL_BYTES, USER, read_trailer, split,
};
use crate::engine::export::rdb::file::{Feed, FileError, FileReader, Item, opcode};
use crate::numbers::ClusterId;
use crate::shard::{SlotSet, is_valid_name};

const READ_BYTES: usize = 256 << 10;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Backup {
    /// The digits of its UTC time, from the year to the millisecond.
    pub(crate) stamp: u64,
    pub(crate) cluster: ClusterId,
    /// Empty if the cluster is not sharded.
    pub(crate) shard: String,
    pub(crate) path: PathBuf,
}

impl Backup {
    pub(crate) fn new(folder: &Path, cluster: ClusterId, manifest: &Manifest) -> Option<Self> {
        let Manifest { time_ms: ms, shard, .. } = manifest;
        let time = timestamp(*ms).replace(['-', ':'], "");
        let dash = if shard.is_empty() { "" } else { "-" };
        let name = format!("mayfly-{time}-{cluster:032x}{dash}{shard}.rdb");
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
    pub(crate) fn manifest(&self) -> io::Result<Manifest> {
        read_manifest(BufReader::new(&File::open(&self.path)?))
    }

    pub(crate) fn verify(&self) -> io::Result<Manifest> {
        verify(&File::open(&self.path)?)
    }
}

pub(crate) fn starter(options: &ShardOptions) -> Starter<'_> {
    let ShardOptions { name, initial_shards, initial_slots, .. } = options;
    Starter { name, initial_shards, initial_slots }
}

fn names(folder: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(folder)?.map(|it| Ok(it?.file_name().to_string_lossy().into_owned())).collect()
}

/// The backups of all shards, newest first.
pub(crate) fn list(folder: &Path) -> io::Result<Vec<Backup>> {
    let mut all: Vec<_> =
        names(folder)?.iter().filter_map(|it| Backup::parse(folder, it)).collect();
    all.sort_by(|a, b| b.cmp(a));
    Ok(all)
}

/// Whether the folder has anything that may be a backup.
pub(crate) fn has_rdb_files(folder: &Path) -> io::Result<bool> {
    Ok(names(folder)?.iter().any(|name| name.ends_with(".rdb")))
}

/// The number of keys in each of these slots, according to the newest backup that records it.
pub(crate) fn keys_by_slot(folder: &Path, mut slots: SlotSet) -> Vec<(u16, u64)> {
    let mut keys = Vec::new();
    for backup in list(folder).unwrap_or_default() {
        if slots.is_empty() {
            break;
        }
        let Ok(manifest) = backup.manifest() else { continue };
        keys.extend(
            manifest.slots.iter().zip(manifest.slot_keys).filter(|it| slots.contains(it.0)),
        );
        slots = slots.without(&manifest.slots);
    }
    keys
}

/// The users of a backup, with only the rules that decide who can log in.
pub(crate) fn logins(path: &Path) -> io::Result<UserLines> {
    let (file, mut users) = (File::open(path)?, Vec::new());
    let is_of_login = |rule: &&&[u8]| matches!(**rule, b"on" | b"nopass" | [b'#', ..]);
    read_fields(BufReader::new(&file), |field, value| {
        if let (USER, Some([name, rules @ ..])) = (field, split(value).as_deref()) {
            users.push((
                name.to_vec(),
                rules.iter().filter(is_of_login).map(|it| it.to_vec()).collect(),
            ));
        }
        true
    })?;
    Ok(users)
}

/// Checks the checksum of the whole file, in constant memory, and returns its manifest.
pub(crate) fn verify(file: &File) -> io::Result<Manifest> {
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
    let (file, mut manifest, mut tail) = (*reader.get_ref(), None, [0; TAIL_BYTES]);
    read_fields(reader, |name, value| {
        manifest = (name == MANIFEST).then(|| Manifest::decode(value)).flatten();
        name != MANIFEST
    })?;
    let manifest =
        manifest.ok_or_else(|| io::Error::other("the file was not written by 'mayfly backup'"))?;
    file.read_exact_at(&mut tail, file.metadata()?.len().saturating_sub(TAIL_BYTES as u64))?;
    Ok(Manifest { largest_element: read_trailer(&tail), ..manifest })
}

/// Visits the auxiliary fields before the first key, while `visit` returns true. It reads no key,
/// because a running node has no memory to spare for one.
fn read_fields(
    reader: BufReader<&File>,
    mut visit: impl FnMut(&[u8], &[u8]) -> bool,
) -> io::Result<()> {
    let mut items = FileReader::new(Source(reader));
    loop {
        match items.next_item() {
            Ok(Item::Aux { name, value }) if visit(&name, &value) => {}
            Ok(Item::Library(_)) => {}
            Ok(_) => return Ok(()),
            Err(FileError::Feed(error)) => return Err(error),
            Err(error) => return Err(io::Error::other(error)),
        }
        if !matches!(items.feed_mut().0.fill_buf()?, [opcode::AUX | opcode::FUNCTION, ..]) {
            return Ok(());
        }
    }
}

struct Source<'a>(BufReader<&'a File>);

impl Feed for Source<'_> {
    type Error = io::Error;

    fn fill(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact(buffer)
    }
}
