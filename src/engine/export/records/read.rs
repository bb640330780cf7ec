//! Builds values from records. All input is untrusted.

use super::{Kind, USED, VERSION_BITS};
use crate::engine::base::records::{Malformed, Words, require};
use crate::engine::types::data_type::TypeInfo;
use crate::engine::types::value::{TYPES, Value};

/// A key's version, and its usage bits if the snapshot has them.
pub(crate) type Stamp = (u64, Option<u64>);

pub(crate) fn read_stamp(words: &mut Words<'_>, flags: u8) -> Result<Stamp, Malformed> {
    let number = words.number()?;
    let (version, bits) = (number & ((1 << VERSION_BITS) - 1), number >> VERSION_BITS);
    Ok(if flags & USED != 0 { (version, Some(bits)) } else { (number, None) })
}

/// A value that is not complete yet.
pub(crate) struct Partial {
    info: &'static TypeInfo,
    value: Value,
    encoding: u8,
    header: Vec<u64>,
}

impl Partial {
    /// Reads the type's header.
    #[inline]
    pub(crate) fn begin(
        Kind { code, encoding }: Kind,
        words: &mut Words<'_>,
    ) -> Result<Self, Malformed> {
        let info = TYPES.iter().find(|it| it.code == code).ok_or(Malformed::Value)?;
        let value = (info.begin_records)(encoding).ok_or(Malformed::Value)?;
        let mut header = value.view().record_header();
        for number in &mut header {
            *number = words.number()?;
        }
        Ok(Self { info, value, encoding, header })
    }

    /// Continues with an incomplete value from [`Partial::end`]. Precondition: no item was read.
    pub(crate) fn resume(&mut self, value: Value) -> Result<(), Malformed> {
        self.value = value;
        require(self.value.view().code() == self.info.code)
    }

    pub(crate) fn read_items(
        &mut self,
        items: u32,
        words: &mut Words<'_>,
    ) -> Result<(), Malformed> {
        self.value.read_records(self.encoding, items, words)
    }

    /// Validates the value. An incomplete one can be stored until the next record arrives.
    pub(crate) fn end(mut self, is_complete: bool) -> Result<Value, Malformed> {
        require(self.value.end_records(self.encoding, &self.header, is_complete))?;
        Ok(self.value)
    }
}
