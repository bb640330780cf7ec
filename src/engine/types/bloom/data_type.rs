//! How the engine measures, copies and serializes a Bloom filter. A position is a byte offset.
//!
//! In records, each item is a tag and a string: pieces of the bits, and then the header. With the
//! header last, no record makes its reader allocate more than it contains.

use std::hash::Hasher;
use std::mem;
use std::ops::ControlFlow::Continue;

use smallvec::SmallVec;

use super::header::Header;
use super::layer::Fields;
use super::part::FilterPart;
use super::{BYTES_MAX, Bits, Bloom, Filter, LAYER_BYTES, PAYLOAD_BYTES_MAX};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::rdb::module::{double_field, unsigned_field};
use crate::engine::base::rdb::{Bytes, Input, RdbError, Writer};
use crate::engine::base::records::{Flow, ItemSink, Malformed, Words, require};
use crate::engine::types::containers::chunk::Sharing;
use crate::engine::types::containers::undo_log::UndoLog;
use crate::engine::types::data_type::{CommandSink, DataType};
use crate::engine::types::resume::Position;
use crate::sys::prefetch_all;

const TAG_BITS: u32 = 0;
const TAG_HEADER: u32 = 1;

/// The record encoding of a filter of which a slot migration has delivered only a part.
const INCOMPLETE: u8 = 1;

/// A replica gets a larger filter in chunks of this size, since RESTORE is limited.
const SENT_BYTES_MAX: usize = 1 << 20;

pub(super) const RDB_VERSION: u64 = 4;
/// Versions 2 and 3 have no expansion, which is then 2.
const RDB_VERSION_OLDEST: u64 = 2;

impl DataType for Bloom {
    const NAME: &'static str = "MBbloom--";
    const CODE: u8 = 7;

    /// Work on the whole value depends on its size, not on how many items it has.
    fn length(bloom: &Self) -> usize {
        bloom.0.bits.chunk_count()
    }

    fn footprint(bloom: &Self) -> usize {
        bloom.0.footprint()
    }

    fn digest(bloom: &Self, state: &mut impl Hasher) {
        state.write(&bloom.0.header());
        bloom.0.bits.pieces(0..bloom.0.bits.len()).for_each(|piece| state.write(&piece));
    }

    fn record_encoding(bloom: &Self) -> u8 {
        if bloom.0.layers.is_empty() { INCOMPLETE } else { 0 }
    }

    fn write_records(Self(filter): &Self, out: &mut impl ItemSink, next: &mut Position) -> Flow {
        for piece in filter.bits.pieces(next.index..filter.bits.len()) {
            out.item(&[TAG_BITS], &[&piece], &[])?;
            next.index += piece.len();
        }
        match filter.layers.is_empty() {
            true => Continue(()),
            false => out.item(&[TAG_HEADER], &[&filter.header()], &[]),
        }
    }

    fn begin_records(encoding: u8) -> Option<Self> {
        (encoding <= INCOMPLETE).then(Self::default)
    }

    fn read_records(&mut self, _: u8, items: u32, words: &mut Words<'_>) -> Result<(), Malformed> {
        let filter = &mut *self.0;
        for _ in 0..items {
            require(filter.layers.is_empty())?;
            match (words.word()?, words.bytes()?) {
                (TAG_BITS, piece) if filter.bits.len() + piece.len() <= BYTES_MAX => {
                    filter.bits.append(piece);
                }
                (TAG_HEADER, header) => {
                    let header = Header::decode(header).ok_or(Malformed::Value)?;
                    require(header.bytes == filter.bits.len())?;
                    filter.scaling = header.scaling;
                    filter.layers = SmallVec::from_slice(&header.layers);
                }
                _ => return Err(Malformed::Value),
            }
        }
        Ok(())
    }

    fn end_records(&mut self, encoding: u8, _: &[u64], is_complete: bool) -> bool {
        self.is_storable() && (!is_complete || Self::record_encoding(self) == encoding)
    }

    fn write_rdb_head(Self(filter): &Self, out: &mut Writer) {
        out.begin_module(Self::NAME, RDB_VERSION);
        let (count, scaling) = (filter.layers.len() as u64, filter.scaling);
        for number in [filter.items(), count, scaling.options(), scaling.expansion.into()] {
            out.unsigned_field(number);
        }
    }

    fn write_rdb_items(bloom: &Self, out: &mut Writer, next: &mut Position, goal: usize) -> bool {
        let start = next.index;
        for (layer, span) in bloom.0.spans().filter(|(_, span)| span.end > start) {
            for piece in bloom.0.bits.pieces(next.index..span.end) {
                if next.index > start && out.bytes.len() >= goal {
                    return false;
                }
                if next.index == span.start {
                    write_layer_head(layer.fields(), layer.bytes(), out);
                }
                out.raw(&piece);
                next.index += piece.len();
            }
            out.unsigned_field(layer.items);
        }
        out.end_module();
        true
    }

    fn read_rdb(_: u8, input: &mut Input<'_>) -> Result<Self, RdbError> {
        let version = input.module_version()?;
        if !(RDB_VERSION_OLDEST..=RDB_VERSION).contains(&version) {
            return Err(RdbError::Format);
        }
        let mut next = || input.unsigned_field();
        let head = [next()?, next()?, next()?, if version == RDB_VERSION { next()? } else { 2 }];
        let (mut bits, mut error) = (Bits::default(), RdbError::Format);
        let header =
            Header::read(head, || read_layer(input, &mut bits).map_err(|it| error = it).ok());
        let Header { scaling, layers, .. } = header.ok_or(error)?;
        input.end_module()?;
        let layers = SmallVec::from_slice(&layers);
        Ok(Self(Box::new(Filter { layers, bits, scaling, undo_log: UndoLog::default() })))
    }

    fn read_continuation(&mut self, input: &mut Input<'_>) -> Result<(), RdbError> {
        FilterPart::read(input)?.append_to(self).ok_or(RdbError::Format)
    }

    fn write_commands(bloom: &Self, out: &mut impl CommandSink) {
        let filter = &bloom.0;
        if filter.bits.len() <= SENT_BYTES_MAX {
            return out.restore(Self::rdb_bytes(bloom));
        }
        let mut send = |cursor: usize, data: &[u8]| {
            out.add_all("BF.LOADCHUNK", [cursor.to_string().as_bytes(), data].into_iter());
        };
        send(1, &filter.header());
        for (_, span) in filter.spans() {
            for start in span.clone().step_by(SENT_BYTES_MAX) {
                let end = span.end.min(start + SENT_BYTES_MAX);
                send(end + 1, &filter.bits.copy(start..end));
            }
        }
    }

    fn begin_undo_log(&mut self) -> bool {
        self.0.undo_log = UndoLog::on();
        true
    }

    fn end_undo_log(&mut self) -> UndoLog<Self> {
        mem::take(&mut self.0.undo_log).within(|bloom: &mut Self| &mut *bloom.0)
    }

    fn share(&mut self, sharing: &mut Sharing<'_>) -> Option<Self> {
        let Filter { layers, bits, scaling, .. } = &mut *self.0;
        sharing.copied(size_of::<Filter>() + layers.len() * LAYER_BYTES);
        let (layers, bits, scaling) = (layers.clone(), bits.share(sharing), *scaling);
        Some(Self(Box::new(Filter { layers, bits, scaling, undo_log: UndoLog::default() })))
    }

    fn release_before(&mut self, next: Position) {
        self.0.bits.release_before(next.index);
    }

    fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        if *cursor == 0 {
            defrag.boxed(&mut self.0);
        }
        self.0.bits.defragment(cursor, defrag)
    }

    #[inline]
    fn prefetch(&self) {
        prefetch_all(&*self.0);
    }
}

/// Writes what precedes the `len` bytes of a layer.
pub(super) fn write_layer_head(layer: Fields, len: usize, out: &mut Writer) {
    out.unsigned_field(layer.capacity);
    out.double_field(layer.error_rate);
    out.unsigned_field(layer.hashes);
    out.double_field(layer.bits_per_item);
    out.unsigned_field(layer.bits);
    out.unsigned_field(layer.exponent);
    out.begin_string_field(len);
}

/// Reads the fields that precede the bytes of a layer, which are all but `items`.
pub(in crate::engine) fn read_layer_head<I: Bytes>(input: &mut I) -> Result<Fields, I::Error> {
    let (capacity, error_rate) = (unsigned_field(input)?, double_field(input)?);
    let (hashes, bits_per_item) = (unsigned_field(input)?, double_field(input)?);
    let (bits, exponent) = (unsigned_field(input)?, unsigned_field(input)?);
    Ok(Fields { capacity, items: 0, error_rate, bits_per_item, bits, hashes, exponent })
}

/// Appends the layer's bytes to `all`.
fn read_layer(input: &mut Input<'_>, all: &mut Bits) -> Result<Fields, RdbError> {
    let fields = read_layer_head(input)?;
    let (bytes, items) = (input.string_field()?, input.unsigned_field()?);
    if 8 * bytes.len() as u64 != fields.bits || all.len() + bytes.len() > PAYLOAD_BYTES_MAX {
        return Err(RdbError::Format);
    }
    input.allocate(bytes.len())?;
    all.append(&bytes);
    Ok(Fields { items, ..fields })
}
