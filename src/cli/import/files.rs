//! Reads RDB files and DUMP payloads as a sequence of bounded parts.

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::store::quote;
use crate::cli::job::{Error, Result};
use crate::engine::base::rdb::{FOOTER_BYTES, VERSION_VALKEY, Writer, kind};
use crate::engine::export::rdb::backup::{MANIFEST, Manifest};
use crate::engine::export::rdb::file::{
    Feed, FileError, FileReader, Item, Part, SHARD_SLOTS, SPREAD_DATABASES,
};
use crate::shard::{ByteSet, Layout, SLOT_COUNT, SlotSet};

const READ_BYTES: usize = 256 << 10;

/// Takes a part, and whether it is the last one of its key.
pub(crate) type Visit<'a> = &'a mut dyn FnMut(Part, bool) -> Result;

pub(crate) struct RdbFile {
    /// How messages refer to it.
    pub(crate) name: String,
    content: Content,
    /// The keys of other slots are skipped.
    pub(crate) slots: SlotSet,
}

enum Content {
    /// It stays open, because rotation may delete it between two passes.
    File(File, PathBuf),
    Memory(Vec<u8>),
}

/// What a file has besides keys.
#[derive(Default)]
pub(crate) struct Metadata {
    pub(crate) manifest: Option<Manifest>,
    /// The slots that it covers, if it says so.
    pub(crate) slots: Option<SlotSet>,
    pub(crate) libraries: Vec<Vec<u8>>,
    /// It is the start of an append-only file, whose later commands are not read.
    pub(crate) is_aof: bool,
    /// When it was saved, in Unix seconds.
    pub(crate) created: Option<u32>,
}

impl RdbFile {
    pub(crate) fn open(path: PathBuf) -> Result<Self> {
        let name = path.display().to_string();
        let file = path.metadata().and_then(|it| match it.is_file() {
            true => File::open(&path),
            false => Err(io::Error::other("it is not a regular file")),
        });
        let file = file.map_err(|error| Error::Failed(format!("{name}: {error}")))?;
        Ok(Self { name, content: Content::File(file, path), slots: SlotSet::all() })
    }

    pub(crate) fn in_memory(name: String, bytes: Vec<u8>) -> Self {
        Self { name, content: Content::Memory(bytes), slots: SlotSet::all() }
    }

    pub(crate) fn only(self, slots: SlotSet) -> Self {
        Self { slots, ..self }
    }

    /// Its path, and when it was last modified.
    pub(crate) fn on_disk(&self) -> Option<(&Path, SystemTime)> {
        let Content::File(file, path) = &self.content else { return None };
        Some((path, file.metadata().ok()?.modified().ok()?))
    }

    fn reader(&self) -> Result<FileReader<Input<'_>>> {
        let reader = FileReader::new(Input(match &self.content {
            Content::File(file, _) => {
                io::Seek::rewind(&mut &*file).map_err(|error| self.error(&error))?;
                Box::new(BufReader::with_capacity(READ_BYTES, file))
            }
            Content::Memory(bytes) => Box::new(&bytes[..]),
        }));
        Ok(reader.with_stored_payloads())
    }

    fn error(&self, why: &dyn std::fmt::Display) -> Error {
        Error::Failed(format!("{}: {why}", self.name))
    }

    /// Reads only the start of the file. `None` unless `mayfly backup` has written it.
    pub(crate) fn manifest(&self) -> Result<Option<Manifest>> {
        let mut reader = self.reader()?;
        loop {
            match reader.next_item().map_err(|error| self.error(&error))? {
                Item::Aux { name, value } if name == MANIFEST => {
                    let corrupt = || self.error(&"the manifest is corrupt");
                    return Manifest::decode(&value).map(Some).ok_or_else(corrupt);
                }
                Item::Part(_) | Item::End => return Ok(None),
                Item::Aux { .. } | Item::Library(_) => {}
            }
        }
    }

    /// Reads the whole file.
    pub(crate) fn read(&self, visit: Visit<'_>) -> Result<Metadata> {
        read(self.reader()?, &self.slots, visit)?.map_err(|error| self.error(&error))
    }
}

/// The outer error is that of `visit`.
fn read(
    mut reader: FileReader<Input<'_>>,
    slots: &SlotSet,
    visit: Visit<'_>,
) -> Result<std::result::Result<Metadata, FileError<io::Error>>> {
    let (mut found, mut held, mut layout) = (Metadata::default(), None, Layout::default());
    let skips_slots = slots.len() < SLOT_COUNT.into();
    loop {
        match reader.next_item() {
            Ok(Item::Part(part))
                if skips_slots
                    && !slots.contains(layout.imported_slot(part.database, &part.key)) => {}
            Ok(Item::Part(part)) => {
                let starts_key = !part.goes_on;
                held.replace(part).map_or(Ok(()), |previous| visit(previous, starts_key))?;
            }
            Ok(Item::Library(code)) => found.libraries.push(code),
            Ok(Item::Aux { name, value }) => match &name[..] {
                MANIFEST => found.manifest = Manifest::decode(&value),
                SHARD_SLOTS => found.slots = String::from_utf8_lossy(&value).parse().ok(),
                SPREAD_DATABASES => match ByteSet::parse(&value) {
                    Some(spread) => layout = Layout::plain(spread),
                    None => return Ok(Err(FileError::Damaged)),
                },
                b"ctime" => found.created = String::from_utf8_lossy(&value).parse().ok(),
                b"aof-base" => found.is_aof = value == b"1",
                _ => {}
            },
            Ok(Item::End) => break,
            Err(error) => return Ok(Err(error)),
        }
    }
    held.map_or(Ok(()), |last| visit(last, true))?;
    found.slots = found.slots.or(found.manifest.as_ref().map(|it| it.slots.clone()));
    // Other trailing bytes are harmless: a download may end with its EOF mark.
    let rest = reader.feed_mut().0.fill_buf().map_err(FileError::Feed);
    let has_commands = rest.map(|rest| matches!(rest, [b'*' | b'#', ..]));
    Ok(has_commands.map(|it| Metadata { is_aof: found.is_aof || it, ..found }))
}

/// Splits a part whose payload is a reply to DUMP, by reading it as a file with one key.
pub(crate) fn split(whole: &Part, visit: Visit<'_>) -> Result {
    let failed = |why| Error::Failed(format!("cannot copy key {}: {why}", quote(&whole.key)));
    let Some(([kind, body @ ..], [low, high, ..])) =
        whole.payload.split_last_chunk::<FOOTER_BYTES>()
    else {
        return Err(failed(FileError::Damaged));
    };
    let magic = match u16::from_le_bytes([*low, *high]) {
        version @ VERSION_VALKEY.. => format!("VALKEY{version:03}"),
        version => format!("REDIS{version:04}"),
    };
    let mut head = Writer::default();
    head.raw(magic.as_bytes());
    head.byte(*kind);
    head.string(&whole.key);
    // The EOF opcode, and no checksum.
    let file = io::Cursor::new(head.into_bytes()).chain(body).chain(&b"\xff\0\0\0\0\0\0\0\0"[..]);
    let Part { database, deadline_ms, .. } = *whole;
    let relay = &mut |part, is_last| visit(Part { database, deadline_ms, ..part }, is_last);
    match read(FileReader::new(Input(Box::new(file))), &SlotSet::all(), relay)? {
        // Some encodings occur only in payloads.
        Err(FileError::Kind { .. }) => visit(whole.clone(), true),
        outcome => outcome.map(drop).map_err(failed),
    }
}

/// Whether a part has hash fields or set members with TTLs.
pub(crate) fn has_expiring_elements(part: &Part) -> bool {
    [kind::HASH_METADATA, kind::HASH_LISTPACK_EX, kind::HASH_DEADLINES, kind::SET_METADATA]
        .contains(&part.payload[0])
}

struct Input<'a>(Box<dyn BufRead + 'a>);

impl Feed for Input<'_> {
    type Error = io::Error;

    fn fill(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact(buffer).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => io::Error::other("the file is truncated"),
            _ => error,
        })
    }
}
