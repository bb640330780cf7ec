//! The hash templates of Redis 8.10. A file lists each set of field names once, and its hashes
//! store only a template's id and their values. They are converted to plain hashes here, because a
//! payload must be self-contained.

use std::collections::BTreeMap;

use super::{Feed, FileError, Input, PART_BYTES, Result, WHOLE_BYTES_MAX};
use crate::engine::base::rdb::packed::{Items, Listpack};
use crate::engine::base::rdb::{self, Bytes, RdbError, TEMPLATE_FIELD_BYTES, Writer, kind};

/// The memory limit for all templates of a file, which is enough for over a million field names.
pub(super) const TEMPLATES_BYTES_MAX: usize = 128 << 20;

/// The field names of each template, by id.
#[derive(Default)]
pub(super) struct Templates {
    fields: BTreeMap<u64, Vec<Vec<u8>>>,
    /// The memory that counts towards [`TEMPLATES_BYTES_MAX`].
    pub(crate) bytes: usize,
    /// A lower limit, for a small node.
    pub(crate) bytes_max: Option<usize>,
}

/// A template hash whose values are separate strings, so that it can be split.
pub(super) struct Cursor {
    id: u64,
    fields_read: usize,
}

impl Cursor {
    pub(crate) fn new(id: u64) -> Self {
        Self { id, fields_read: 0 }
    }
}

impl Templates {
    /// Reads the definition of a template: its id, a count, and that many field names.
    pub(crate) fn define<F: Feed>(&mut self, input: &mut Input<F>) -> Result<(), F> {
        let (id, mut fields) = (input.length()?, Vec::new());
        // For the map entry and the list's spare capacity.
        self.bytes += 2 * TEMPLATE_FIELD_BYTES;
        for _ in 0..input.length()? {
            let field = input.text()?;
            self.bytes += TEMPLATE_FIELD_BYTES + field.len();
            if self.bytes > TEMPLATES_BYTES_MAX.min(self.bytes_max.unwrap_or(usize::MAX)) {
                return Err(FileError::TemplatesTooLarge);
            }
            fields.push(field);
        }
        if fields.is_empty() || self.fields.insert(id, fields).is_some() {
            return Err(FileError::Damaged);
        }
        Ok(())
    }

    /// Reads a hash whose values are in a listpack, and returns it as a plain hash.
    pub(crate) fn read_listpack<F: Feed>(&self, input: &mut Input<F>) -> Result<Vec<u8>, F> {
        let body = self.expand(&input.text()?).map_err(|_| FileError::Damaged)?;
        within_limit::<F>(body)
    }

    fn expand(&self, listpack: &[u8]) -> rdb::Result<Vec<u8>> {
        let mut values = Listpack::items(listpack)?;
        let id = u64::try_from(values.item()?.integer()?).ok();
        let fields = id.and_then(|id| self.fields.get(&id)).ok_or(RdbError::Format)?;
        let mut hash = begin_hash(fields.len());
        values.each_with(fields, &mut |field, value| {
            hash.string(field);
            hash.string(value);
            Ok(())
        })?;
        Ok(hash.into_bytes())
    }

    /// Reads the next values at a cursor. Returns them as a plain hash, and whether they are the
    /// last.
    pub(crate) fn read_part<F: Feed>(
        &self,
        input: &mut Input<F>,
        cursor: &mut Cursor,
    ) -> Result<(Vec<u8>, bool), F> {
        let fields = &self.fields.get(&cursor.id).ok_or(FileError::Damaged)?[cursor.fields_read..];
        let (mut values, mut bytes) = (Vec::new(), 0);
        while bytes < PART_BYTES
            && let Some(field) = fields.get(values.len())
        {
            let value = input.text()?;
            bytes += TEMPLATE_FIELD_BYTES + field.len() + value.len();
            values.push(value);
        }
        cursor.fields_read += values.len();
        let mut hash = begin_hash(values.len());
        for (field, value) in fields.iter().zip(&values) {
            hash.string(field);
            hash.string(value);
        }
        Ok((within_limit::<F>(hash.into_bytes())?, values.len() == fields.len()))
    }
}

fn begin_hash(fields: usize) -> Writer {
    let mut hash = Writer::default();
    hash.raw(&[kind::HASH]);
    hash.length(fields as u64);
    hash
}

fn within_limit<F: Feed>(body: Vec<u8>) -> Result<Vec<u8>, F> {
    if body.len() > WHOLE_BYTES_MAX { Err(FileError::TooLarge(String::new())) } else { Ok(body) }
}
