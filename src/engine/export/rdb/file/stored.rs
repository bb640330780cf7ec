//! The stored bytes of compressed values in a backup.
//!
//! The file has every value in its plain form, so that Redis can load it. An auxiliary field before
//! a compressed key adds its stored bytes, and another one precedes the first use of a dictionary.
//! Another tool may edit the keys and keep the fields, so the stored bytes come with a checksum of
//! the plain value, and count only if that matches.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::{Feed, FileReader, Part, Result};
use crate::engine::base::rdb::{FOOTER_BYTES, crc64};
use crate::engine::export::stored::Stored;
use crate::engine::types::string::compression::Dictionary;

/// Its value is a dictionary.
pub(in crate::engine) const DICTIONARY: &[u8] = b"mayfly-dictionary";

/// Its value is the footer of the next value's DUMP payload, its dictionary's id (8 bytes), and its
/// stored bytes.
pub(in crate::engine) const STORED: &[u8] = b"mayfly-stored";

/// Values that need a further dictionary are read as plain ones.
const DICTIONARIES_MAX: usize = 512;

/// A plain value that is this many times as long as the stored bytes is not theirs.
const RATIO_MAX: usize = 64;

#[derive(Default)]
pub(super) struct StoredValues {
    /// The caller takes stored payloads.
    pub(crate) are_wanted: bool,
    dictionaries: BTreeMap<u64, Arc<Dictionary>>,
    /// The field that precedes the next value.
    field: Option<Vec<u8>>,
    /// Plain parts that were read in order to compare them.
    pub(crate) parts: VecDeque<Part>,
}

impl StoredValues {
    /// Precondition: `name` is [`DICTIONARY`] or [`STORED`].
    pub(crate) fn take_field(&mut self, name: &[u8], value: Vec<u8>) {
        if self.are_wanted && name == STORED {
            self.field = Some(value);
        } else if self.are_wanted && self.dictionaries.len() < DICTIONARIES_MAX {
            self.dictionaries.extend(Dictionary::new(&value).map(|it| (it.id(), Arc::new(it))));
        }
    }
}

impl<F: Feed> FileReader<F> {
    /// Reads the first part of a value of this type, or all of it as a stored payload.
    pub(super) fn first_part(&mut self, kind: u8) -> Result<Part, F> {
        let field = self.stored.field.take();
        let found = field.as_deref().and_then(|field| {
            let (footer, rest) = field.split_first_chunk::<FOOTER_BYTES>()?;
            let (id, bytes) = rest.split_first_chunk()?;
            Some((footer, self.stored.dictionaries.get(&u64::from_le_bytes(*id))?.clone(), bytes))
        });
        let Some(([low, high, expected @ ..], dictionary, bytes)) = found else {
            return self.value(kind);
        };
        self.input.value_crc = Some(crc64::update(0, &[kind]));
        let first = self.value(kind)?;
        let mut left = RATIO_MAX * bytes.len();
        while self.open.is_some() && left > 0 {
            let part = self.part(true)?;
            left = left.saturating_sub(part.payload.len());
            self.stored.parts.push_back(part);
        }
        let crc = self.input.value_crc.take().map(|crc| crc64::update(crc, &[*low, *high]));
        if self.open.is_some() || crc != Some(u64::from_le_bytes(*expected)) {
            return Ok(first);
        }
        self.stored.parts.clear();
        let payload = Stored { id: dictionary.id(), dictionary: None, bytes }.encode();
        Ok(Part { payload, dictionary: Some(dictionary), ..first })
    }
}
