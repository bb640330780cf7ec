//! A streaming reader for Redis and Valkey RDB files, such as the one sent to a replica. It yields
//! the content as RESTORE payloads and never holds the whole file in memory.
//!
//! ```text
//! "REDIS" and 4 digits, or "VALKEY" and 3: the version
//! opcodes, each with its data; any other byte is the type of a value:
//!   type, key, value
//! the EOF opcode, CRC-64 of everything before it (8 bytes)
//! ```
//!
//! Most values are parsed just to find their end, and copied verbatim with a footer appended. A
//! large one is split into payloads of about [`PART_BYTES`] with the same key: the first for
//! RESTORE, and the others for RAFT.EXTEND. For any input, reading ends at the end of the file or
//! with an error, and buffers at most the hash templates and a few parts or elements.
//!
//! A new encoding always gets a new type or opcode, so a newer version alone is not an error.
//!
//! The key holds a valid value after each part, so snapshots and leader changes need no state for a
//! load in progress. A single element, such as a stream entry or a JSON string, is not split.

mod document;
mod filter;
mod long_string;
mod names;
pub(super) mod stored;
mod stream;
mod templates;
mod value;

use std::sync::Arc;

use super::has_kind;
use crate::engine::base::rdb::{
    self, Bytes, VERSION_EXPIRING, VERSION_MEMBER_TTLS, VERSION_RELEASED_ENTRIES,
    VERSION_TEMPLATES, VERSION_VALKEY, close, crc64, kind, module,
};
use crate::engine::export::stored::Form;
use crate::engine::types::bloom::part::FilterPart;
use crate::engine::types::data_type::{DataType, TypeInfo};
use crate::engine::types::json::part::Splitter;
use crate::engine::types::stream::Stream;
use crate::engine::types::string::CHUNKED_LEN_MIN;
use crate::engine::types::string::compression::Dictionary;
use crate::numbers::Millis;
use document::OpenDocument;
use filter::OpenFilter;
use long_string::LongString;
use stored::StoredValues;
use stream::OpenStream;
use templates::{Cursor, TEMPLATES_BYTES_MAX, Templates};

/// The uncompressed size at which a value is split. Loading a part blocks everything else.
pub(crate) const PART_BYTES: usize = 256 << 10;

/// The size limit for a string or other unsplittable value, including framing. By default, Redis
/// does not allow longer strings.
pub(crate) const WHOLE_BYTES_MAX: usize = 520 << 20;

/// Strings are read in pieces of this size, so that a corrupt length cannot cause a huge
/// allocation.
const PIECE_BYTES: usize = 1 << 20;

/// The first capacity of the buffer for a key and then its value. Most values never outgrow it.
const TAKEN_BYTES_MIN: usize = 256;

/// The auxiliary field in which Mayfly stores member TTLs of the preceding set. Its value is a set
/// of those members, with its type but without a footer.
pub(super) const MEMBER_TTLS: &[u8] = b"mayfly-member-ttls";

/// The auxiliary field that says whether the deadlines of the following keys are absolute (`1`), or
/// relative TTLs (`0`). They start as relative in a backup, and are absolute in any other file.
pub(super) const ABSOLUTE: &[u8] = b"mayfly-absolute";

/// The auxiliary field in which a shard lists the slots that it owns, as in `--shard-slots`.
pub(crate) const SHARD_SLOTS: &[u8] = b"mayfly-shard-slots";

/// The auxiliary field in which a cluster with `plain-clients` lists its spread databases.
pub(crate) const SPREAD_DATABASES: &[u8] = b"mayfly-spread-databases";

/// The first version whose files end with a checksum.
const VERSION_SUMMED: u16 = 5;

/// The source of a file's bytes.
pub trait Feed {
    type Error;

    /// Fills all of `buffer`.
    fn fill(&mut self, buffer: &mut [u8]) -> std::result::Result<(), Self::Error>;
}

impl<F: Feed> Feed for &mut F {
    type Error = F::Error;

    fn fill(&mut self, buffer: &mut [u8]) -> std::result::Result<(), F::Error> {
        (**self).fill(buffer)
    }
}

/// Why a file cannot be read. Keys are included to the extent that they are valid text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError<E> {
    /// Reading from the feed failed.
    #[error(transparent)]
    Feed(E),
    #[error("this is no snapshot of Redis or Valkey")]
    Magic,
    #[error("RDB version {0} is not supported: neither Redis nor Valkey uses this header")]
    Version(String),
    #[error("the snapshot is damaged")]
    Damaged,
    #[error("the checksum of the snapshot is wrong")]
    Checksum,
    #[error("the snapshot has the unsupported opcode {}", names::describe_opcode(*.0))]
    Opcode(u8),
    #[error("key '{key}' has the unsupported type {}", names::describe_kind(*.kind))]
    Kind { kind: u8, key: String },
    #[error("key '{0}' has a module value from a Redis 4.0 release candidate")]
    ModuleValue(String),
    #[error("the snapshot has data of the unsupported module {}", names::describe_module(.0))]
    Module(String),
    #[error("key '{0}' has a value that is too large for its type or for the free memory")]
    TooLarge(String),
    #[error("key '{key}' has the unsupported module type {}", names::describe_module(.name))]
    ModuleType { key: String, name: String },
    #[error(
        "the hash templates of the snapshot exceed {} MiB or this node's scratch memory",
        TEMPLATES_BYTES_MAX >> 20
    )]
    TemplatesTooLarge,
}

/// An item of an RDB file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// A metadata field that describes the source.
    Aux { name: Vec<u8>, value: Vec<u8> },
    /// The code of a function library.
    Library(Vec<u8>),
    /// A value, or one part of a value.
    Part(Part),
    /// The end of the file. The checksum was correct or absent.
    End,
}

/// A value, or a part of one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// The database number on the source, which may have more databases than this cluster.
    pub database: u64,
    pub key: Vec<u8>,
    /// A payload for RESTORE or, if the part continues a value, for RAFT.EXTEND.
    pub payload: Vec<u8>,
    /// Whether this continues the previous part's value.
    pub goes_on: bool,
    /// When the key expires, as Unix time.
    pub deadline_ms: Option<Millis>,
    /// The deadline ends a TTL or a lease, which keeps its length when the cluster clock steps.
    pub(crate) is_relative: bool,
    pub(crate) idle_seconds: Option<u64>,
    /// The LFU counter.
    pub(crate) use_counter: Option<u8>,
    /// What the payload needs if it has the form [`Form::Stored`].
    pub(crate) dictionary: Option<Arc<Dictionary>>,
}

impl Part {
    /// This part with its stored payload in another form, unless that makes no difference.
    pub(crate) fn in_form(&self, form: Form) -> Option<Self> {
        let payload = form.convert(&self.payload, self.dictionary.as_ref()?)?;
        Some(Self { key: self.key.clone(), payload, dictionary: None, ..*self })
    }
}

pub(crate) mod opcode {
    /// Redis Enterprise: when the next key was last used in RAM.
    pub(crate) const RAM_LRU: u8 = 107;
    /// Redis Enterprise: a hash slot number.
    pub(crate) const SLOT_NUMBER: u8 = 121;
    pub(crate) const HASH_TEMPLATE: u8 = 242;
    pub(crate) const SLOT_INFO: u8 = 244;
    pub(crate) const FUNCTION: u8 = 245;
    pub(crate) const MODULE_AUX: u8 = 247;
    pub(crate) const IDLE: u8 = 248;
    pub(crate) const FREQ: u8 = 249;
    pub(crate) const AUX: u8 = 250;
    pub(crate) const RESIZE_DB: u8 = 251;
    pub(crate) const EXPIRE_TIME_MS: u8 = 252;
    pub(crate) const EXPIRE_TIME: u8 = 253;
    pub(crate) const SELECT_DB: u8 = 254;
    pub(crate) const END: u8 = 255;
    /// The lowest opcode. Smaller bytes are value types.
    pub(crate) const FIRST: u8 = 100;
}

/// A value that is being read.
enum Open {
    Verbatim(value::Open),
    /// All of it is in the input's buffer.
    Captured,
    String(LongString),
    Stream(OpenStream),
    Document(Box<OpenDocument>),
    Filter(OpenFilter),
    TemplateListpack,
    TemplateArray(Cursor),
}

type Result<T, F> = std::result::Result<T, FileError<<F as Feed>::Error>>;

/// Reads the items of a file one after the other.
pub struct FileReader<F> {
    input: Input<F>,
    /// The version of the file.
    version: u16,
    /// The metadata collected for the next value.
    next: Part,
    /// The remainder of a value that is being split into parts.
    open: Option<Open>,
    templates: Templates,
    /// The metadata of the last value, if it was a plain set.
    last_set: Option<Part>,
    /// Whether the file header, which has the version, has been read.
    is_begun: bool,
    /// See [`ABSOLUTE`].
    is_absolute: bool,
    stored: StoredValues,
}

impl<F: Feed> FileReader<F> {
    pub fn new(feed: F) -> Self {
        Self {
            input: Input {
                feed,
                crc: 0,
                value_crc: None,
                taken: Vec::new(),
                takes: false,
                expansion: 0,
                taken_bytes_max: WHOLE_BYTES_MAX,
            },
            version: VERSION_EXPIRING,
            next: Part::default(),
            open: None,
            templates: Templates::default(),
            last_set: None,
            is_begun: false,
            is_absolute: true,
            stored: StoredValues::default(),
        }
    }

    /// Makes the compressed values of a backup come as [stored payloads](Part::dictionary).
    pub(crate) fn with_stored_payloads(mut self) -> Self {
        self.stored.are_wanted = true;
        self
    }

    /// Lowers the memory limit for hash templates.
    pub(crate) fn limit_templates(&mut self, bytes: usize) {
        self.templates.bytes_max = Some(bytes);
    }

    /// Lowers the size limit for a part, which only an element that cannot be split reaches.
    pub(crate) fn limit_parts(&mut self, bytes: usize) {
        self.input.taken_bytes_max = bytes.min(WHOLE_BYTES_MAX);
    }

    /// The bytes that decompression adds to the last [`Item::Part`].
    pub(crate) fn expansion(&self) -> usize {
        self.input.expansion
    }

    /// Returns the feed. After [`Item::End`], exactly the file's bytes have been consumed from it.
    #[cfg(test)]
    pub(crate) fn into_feed(self) -> F {
        self.input.feed
    }

    /// The feed, for callers that also need to write to it.
    pub(crate) fn feed_mut(&mut self) -> &mut F {
        &mut self.input.feed
    }

    /// The next item. Must not be called again after the end or an error.
    pub fn next_item(&mut self) -> Result<Item, F> {
        self.input.expansion = 0;
        if !self.is_begun {
            self.begin()?;
        }
        if let Some(part) = self.stored.parts.pop_front() {
            return Ok(Item::Part(part));
        }
        if self.open.is_some() {
            return self.part(true).map(Item::Part);
        }
        loop {
            match self.input.byte()? {
                opcode::SELECT_DB => self.next.database = self.input.length()?,
                opcode::RESIZE_DB => self.input.lengths(2)?,
                opcode::SLOT_INFO => self.input.lengths(3)?,
                opcode::RAM_LRU | opcode::SLOT_NUMBER => self.input.lengths(1)?,
                opcode::HASH_TEMPLATE
                    if (VERSION_TEMPLATES..VERSION_VALKEY).contains(&self.version) =>
                {
                    self.templates.define(&mut self.input)?;
                }
                opcode::EXPIRE_TIME => {
                    let seconds = u32::from_le_bytes(self.input.array()?);
                    self.next.deadline_ms = Some((Millis::from(seconds) * 1000).max(1));
                }
                opcode::EXPIRE_TIME_MS => {
                    let at_ms = i64::from_le_bytes(self.input.array()?);
                    // A time before the epoch has passed anyway.
                    self.next.deadline_ms = Some(at_ms.max(1).unsigned_abs());
                }
                opcode::IDLE => self.next.idle_seconds = Some(self.input.length()?),
                opcode::FREQ => self.next.use_counter = Some(self.input.byte()?),
                opcode::AUX => {
                    let (name, value) = (self.input.text()?, self.input.text()?);
                    if name == MEMBER_TTLS {
                        return self.member_ttls(value).map(Item::Part);
                    }
                    if name == ABSOLUTE {
                        self.is_absolute = value == b"1";
                    } else if name == stored::STORED || name == stored::DICTIONARY {
                        self.stored.take_field(&name, value);
                    } else {
                        self.is_absolute &= name != super::backup::MANIFEST;
                        return Ok(Item::Aux { name, value });
                    }
                }
                opcode::FUNCTION => return Ok(Item::Library(self.input.text()?)),
                opcode::MODULE_AUX => self.skip_module()?,
                opcode::END => return self.end(),
                other @ opcode::FIRST.. => return Err(FileError::Opcode(other)),
                kind => {
                    self.next.key = self.input.text()?;
                    return self.first_part(kind).map(Item::Part);
                }
            }
        }
    }

    fn begin(&mut self) -> Result<(), F> {
        self.is_begun = true;
        let magic: [u8; 9] = self.input.array()?;
        let (digits, is_valkey) = match &magic {
            [b'R', b'E', b'D', b'I', b'S', digits @ ..] => (&digits[..], false),
            [b'V', b'A', b'L', b'K', b'E', b'Y', digits @ ..] => (&digits[..], true),
            _ => return Err(FileError::Magic),
        };
        let text = std::str::from_utf8(digits).map_err(|_| FileError::Magic)?;
        let version: u16 = text.parse().map_err(|_| FileError::Magic)?;
        self.version = match is_valkey {
            true if version >= VERSION_VALKEY => version,
            false if (1..VERSION_VALKEY).contains(&version) => version,
            _ => return Err(FileError::Version(text.to_owned())),
        };
        Ok(())
    }

    /// Skips a module's auxiliary data if it is empty, and fails otherwise. Zeros count as empty,
    /// because an unused module may still save that it has 0 indexes or 0 graphs.
    fn skip_module(&mut self) -> Result<(), F> {
        let id = self.input.length()?;
        // The type of the "when" field, and when the data is to be loaded.
        self.input.lengths(2)?;
        loop {
            match self.input.length()? {
                module::END => return Ok(()),
                module::SIGNED | module::UNSIGNED if self.input.length()? == 0 => {}
                _ => return Err(FileError::Module(module::name(id))),
            }
        }
    }

    fn value(&mut self, kind: u8) -> Result<Part, F> {
        self.next.is_relative = self.next.deadline_ms.is_some() && !self.is_absolute;
        let shown = || String::from_utf8_lossy(&self.next.key).into_owned();
        let unsupported = || FileError::Kind { kind, key: shown() };
        self.open = Some(match kind {
            _ if !has_kind(self.version, kind) => return Err(unsupported()),
            kind::MODULE_PRERELEASE => return Err(FileError::ModuleValue(shown())),
            kind::MODULE => self.open_module()?,
            kind::STRING => {
                self.input.begin_taking(kind);
                // A shorter string would be copied again with each part.
                let long = LongString::begin_above(&mut self.input, CHUNKED_LEN_MIN)?;
                long.map_or(Open::Captured, Open::String)
            }
            _ if Stream::RDB_TYPES.contains(&kind) => Open::Stream(OpenStream::new(kind)),
            kind::HASH_TEMPLATE_LISTPACK_REF => Open::TemplateListpack,
            kind::HASH_TEMPLATE_ARRAY_REF => Open::TemplateArray(Cursor::new(self.input.length()?)),
            _ => {
                let form = value::form_of(kind).ok_or_else(unsupported)?;
                self.input.begin_taking(kind);
                Open::Verbatim(value::Open::begin(kind, form))
            }
        });
        self.part(false)
    }

    fn open_module(&mut self) -> Result<Open, F> {
        let input = &mut self.input;
        input.begin_taking(kind::MODULE);
        let id = input.length()?;
        let name = module::name(id);
        if TypeInfo::named(&name).is_none() {
            let key = String::from_utf8_lossy(&self.next.key).into_owned();
            return Err(FileError::ModuleType { key, name });
        }
        if FilterPart::splits(id) {
            input.end_taking();
            return OpenFilter::begin(input).map(Open::Filter);
        }
        if let Some(splitter) = Splitter::new(id, PART_BYTES) {
            module::tag(input, module::STRING)?;
            if let Some(encoded) = LongString::begin_above(input, PART_BYTES)? {
                return Ok(Open::Document(Box::new(OpenDocument { encoded, splitter })));
            }
        }
        Ok(Open::Verbatim(value::Open::begin(kind::MODULE, value::Form::Module)))
    }

    /// Turns an auxiliary field with member TTLs into one more part of the last set.
    fn member_ttls(&self, value: Vec<u8>) -> Result<Part, F> {
        let set = self.last_set.clone().filter(|_| value.first() == Some(&kind::SET_METADATA));
        let set = set.ok_or(FileError::Damaged)?;
        Ok(Part { payload: close(value, VERSION_MEMBER_TTLS), goes_on: true, ..set })
    }

    /// Reads the next part of the open value.
    fn part(&mut self, goes_on: bool) -> Result<Part, F> {
        let Self { input, open, templates, next, last_set, version, .. } = self;
        let read = match open.as_mut().expect("invariant: a value is read") {
            Open::Verbatim(value) => {
                value.read_part(input, goes_on).map(|ended| (input.end_taking(), ended))
            }
            Open::Captured => Ok((input.end_taking(), true)),
            Open::String(string) => string.read_part(input),
            Open::Stream(stream) => stream.read_part(input, goes_on),
            Open::Document(document) => document.read_part(input),
            Open::Filter(filter) => filter.read_part(input),
            Open::TemplateListpack => templates.read_listpack(input).map(|body| (body, true)),
            Open::TemplateArray(cursor) => templates.read_part(input, cursor),
        };
        let (mut body, ended) = read.map_err(|error| match error {
            FileError::TooLarge(_) => {
                FileError::TooLarge(String::from_utf8_lossy(&next.key).into_owned())
            }
            error => error,
        })?;
        // Pick the version of Redis 7.4, unless the type requires a newer one.
        let version = match body[0] {
            kind::HASH_DEADLINES => VERSION_VALKEY,
            kind::SET_LISTPACK_EX | kind::SET_METADATA => VERSION_MEMBER_TTLS,
            kind::STREAM_LISTPACKS_4 | kind::STREAM_LISTPACKS_5 => {
                VERSION_RELEASED_ENTRIES.min(*version)
            }
            _ => VERSION_EXPIRING,
        };
        body.reserve_exact(1 + rdb::FOOTER_BYTES);
        if body[0] == kind::CONTINUATION {
            body.push(ended.into());
        }
        let is_set = body[0] == kind::SET;
        let payload = close(body, version);
        if !ended {
            return Ok(Part { payload, goes_on, ..next.clone() });
        }
        (*open, *last_set) = (None, is_set.then(|| next.clone()));
        let following = Part { database: next.database, ..Part::default() };
        Ok(Part { payload, goes_on, ..std::mem::replace(next, following) })
    }

    fn end(&mut self) -> Result<Item, F> {
        if self.version < VERSION_SUMMED {
            return Ok(Item::End);
        }
        let crc = self.input.crc;
        let stored = u64::from_le_bytes(self.input.array()?);
        // 0 means that the source has checksums disabled.
        if stored != 0 && stored != crc { Err(FileError::Checksum) } else { Ok(Item::End) }
    }
}

/// Reads from a feed, updates the checksum, and captures the bytes of the current value.
struct Input<F> {
    feed: F,
    crc: u64,
    /// That of the current value alone, if it is needed.
    value_crc: Option<u64>,
    /// The bytes of the current value.
    taken: Vec<u8>,
    taken_bytes_max: usize,
    takes: bool,
    /// The bytes that decompression adds to the strings of the current part.
    expansion: usize,
}

impl<F: Feed> Bytes for Input<F> {
    type Error = FileError<F::Error>;
    const DAMAGED: Self::Error = FileError::Damaged;

    fn array<const N: usize>(&mut self) -> Result<[u8; N], F> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        if self.takes {
            self.taken.extend_from_slice(&bytes);
        }
        Ok(bytes)
    }
}

impl<F: Feed> Input<F> {
    fn begin_taking(&mut self, kind: u8) {
        self.taken.clear();
        self.taken.push(kind);
        self.takes = true;
    }

    fn end_taking(&mut self) -> Vec<u8> {
        self.takes = false;
        std::mem::take(&mut self.taken)
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), F> {
        self.feed.fill(buffer).map_err(FileError::Feed)?;
        self.crc = crc64::update(self.crc, buffer);
        self.value_crc = self.value_crc.map(|crc| crc64::update(crc, buffer));
        Ok(())
    }

    /// Skips this many lengths.
    fn lengths(&mut self, count: usize) -> Result<(), F> {
        (0..count).try_for_each(|_| self.length().map(drop))
    }

    /// Reads `len` bytes and appends them to the current value.
    fn take(&mut self, len: u64) -> Result<(), F> {
        let too_large = || FileError::TooLarge(String::new());
        let mut missing = usize::try_from(len).map_err(|_| too_large())?;
        while missing > 0 {
            let (start, piece) = (self.taken.len(), missing.min(PIECE_BYTES));
            if start + piece > self.taken_bytes_max {
                return Err(too_large());
            }
            self.taken.resize(start + piece, 0);
            let mut taken = std::mem::take(&mut self.taken);
            let filled = self.fill(&mut taken[start..]);
            self.taken = taken;
            filled?;
            missing -= piece;
        }
        Ok(())
    }

    /// Reads a string that is part of a value.
    fn string(&mut self) -> Result<(), F> {
        use rdb::form::{INT_8, INT_16, INT_32, LZF};
        match self.length_or_form()? {
            Ok(len) => self.take(len),
            Err(INT_8) => self.take(1),
            Err(INT_16) => self.take(2),
            Err(INT_32) => self.take(4),
            Err(LZF) => {
                let packed = self.length()?;
                let unpacked = self.length()?.min(WHOLE_BYTES_MAX as u64);
                self.expansion += unpacked.saturating_sub(packed) as usize;
                self.take(packed)
            }
            Err(_) => Err(FileError::Damaged),
        }
    }

    /// Reads and decodes a string that is not part of a value.
    fn text(&mut self) -> Result<Vec<u8>, F> {
        self.taken = Vec::with_capacity(TAKEN_BYTES_MIN);
        self.takes = true;
        let read = self.string();
        let mut bytes = self.end_taking();
        self.expansion = 0;
        read?;
        let text = rdb::Input::new(&bytes).string().map(std::borrow::Cow::into_owned);
        if bytes.len() <= TAKEN_BYTES_MIN {
            bytes.clear();
            self.taken = bytes;
        }
        text.map_err(|_| FileError::Damaged)
    }
}

#[cfg(test)]
pub(crate) mod tests;
