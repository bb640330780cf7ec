//! Splits a Bloom filter into [`FilterPart`]s. Their numbers are validated when they are loaded.

use super::long_string::LongString;
use super::{Feed, FileError, Input, Result};
use crate::engine::base::rdb::module::{END, STRING, tag, unsigned_field};
use crate::engine::types::bloom::part::{Fields, FilterPart, read_layer_head};

/// A filter that is being read.
pub(super) struct OpenFilter {
    /// Until the first part has taken it.
    scaling: Option<[u64; 2]>,
    /// Including the current one.
    layers_left: u64,
    layer: Fields,
    bits: LongString,
}

impl OpenFilter {
    /// Reads what follows the module id.
    pub(crate) fn begin<F: Feed>(input: &mut Input<F>) -> Result<Self, F> {
        let mut next = || unsigned_field(input);
        let (_items, layers_left, scaling) = (next()?, next()?, Some([next()?, next()?]));
        let (layer, bits) = Default::default();
        Ok(Self { scaling, layers_left, layer, bits })
    }

    /// Returns the body of a payload, and whether it is the last.
    pub(crate) fn read_part<F: Feed>(
        &mut self,
        input: &mut Input<F>,
    ) -> Result<(Vec<u8>, bool), F> {
        if self.bits.is_finished() {
            self.layer = read_layer_head(input)?;
            tag(input, STRING)?;
            self.bits = LongString::begin(input)?;
        }
        let bytes = self.bits.next_piece(input)?.to_vec();
        let mut layer = Fields { bits: 8 * self.bits.offset(), exponent: 0, ..self.layer };
        if self.bits.is_finished() {
            layer = Fields { items: unsigned_field(input)?, ..self.layer };
            self.layers_left = self.layers_left.checked_sub(1).ok_or(FileError::Damaged)?;
        }
        let is_last = self.bits.is_finished() && self.layers_left == 0;
        if is_last {
            tag(input, END)?;
        }
        let part = FilterPart { layer, bytes: bytes.into() };
        Ok((part.encode(self.scaling.take()), is_last))
    }
}
