//! A folder of backups, which `mayfly backup` fills and `--load` reads.
//!
//! A backup is named `mayfly-TIME-CLUSTER[-SHARD].rdb`, so two clusters never use the same name. A
//! file with any other name is neither loaded nor deleted.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Seek};
use std::path::{Path, PathBuf};

use crate::engine::base::rdb::crc64;
use crate::engine::export::rdb::backup::{MANIFEST, Manifest};
use crate::engine::export::rdb::file::{Feed, FileReader, Item};
use crate::logging::civil;
use crate::numbers::ClusterId;
use crate::shard::is_valid_name;

const READ_BYTES: usize = 256 << 10;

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

    pub fn verify(&self) -> io::Result<()> {
        match verify(&File::open(&self.path)?)?.shard == self.shard {
            true => Ok(()),
            false => Err(io::Error::other("it belongs to another shard than its name says")),
        }
    }
}

fn names(folder: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(folder)?.map(|it| Ok(it?.file_name().to_string_lossy().into_owned())).collect()
}

/// The backups of all shards, newest first.
pub fn list(folder: &Path) -> io::Result<Vec<Backup>> {
    let mut all: Vec<_> =
        names(folder)?.iter().filter_map(|it| Backup::parse(folder, it)).collect();
    all.sort_by(|a, b| b.cmp(a));
    Ok(all)
}

/// The newest intact backup of a shard, or of an unsharded cluster if `shard` is empty. `None`
/// means that it may start empty. A shard that will own no slots may do so next to the backups of
/// other shards.
pub fn choose(folder: &Path, shard: &str, owns_slots: bool) -> io::Result<Option<Backup>> {
    let all = list(folder)?;
    let refuse = |why: &str| Err(io::Error::other(why));
    if shard.is_empty() && all.first().is_some_and(|newest| !newest.shard.is_empty()) {
        return refuse("its newest backup is of a shard; add --shard, or name a file");
    }
    let own = || all.iter().filter(|it| it.shard == shard);
    for backup in own() {
        match backup.verify() {
            Ok(()) => return Ok(Some(backup.clone())),
            Err(error) => log::warn!("skipping {}: {error}", backup.path.display()),
        }
    }
    if own().next().is_some() {
        refuse("all of its backups are corrupt or unreadable; move them away to start empty")
    } else if owns_slots && names(folder)?.iter().any(|name| name.ends_with(".rdb")) {
        let of = if shard.is_empty() { String::new() } else { format!(" of shard {shard}") };
        refuse(&format!("it has RDB files, but none{of} from 'mayfly backup'; name a file"))
    } else {
        Ok(None)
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
