//! How the engine measures, copies and serializes a string. A position is a byte offset.

use std::hash::{Hash as _, Hasher};
use std::ops::ControlFlow::Continue;

use super::{Digits, Repr, StringRef, StringValue};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::rdb::{Bytes, Input, RdbError, STRING_BYTES_MAX, Writer, kind};
use crate::engine::base::records::{CHUNK_BYTES, Flow, ItemSink, Malformed, Words};
use crate::engine::base::settings::Settings;
use crate::engine::types::containers::chunk::Sharing;
use crate::engine::types::containers::page::Buffer;
use crate::engine::types::data_type::DataType;
use crate::engine::types::resume::Position;

/// The record encoding of a string that has been changed in place.
const GROWING: u8 = 1;

impl DataType for StringValue {
    const NAME: &'static str = "string";
    const CODE: u8 = 0;
    const RDB_TYPES: &'static [u8] = &[kind::STRING];

    #[inline]
    fn length(string: StringRef<'_>) -> usize {
        string.len()
    }

    #[inline(always)]
    fn footprint(string: StringRef<'_>) -> usize {
        string.footprint()
    }

    #[inline(always)]
    fn logical_bytes(string: StringRef<'_>) -> usize {
        string.heap_bytes()
    }

    fn digest(string: StringRef<'_>, state: &mut impl Hasher) {
        if string.is_compressed() {
            return Self::digest(StringRef::from_bytes(&string.to_vec()), state);
        }
        (string, string.encoding()).hash(state);
    }

    fn encoding_name(string: StringRef<'_>, _: &Settings) -> &'static str {
        string.encoding()
    }

    fn is_storable(&self) -> bool {
        true
    }

    fn record_encoding(string: StringRef<'_>) -> u8 {
        if string.is_growing() { GROWING } else { 0 }
    }

    fn write_records(string: StringRef<'_>, out: &mut impl ItemSink, next: &mut Position) -> Flow {
        let mut digits = Digits::default();
        while let piece @ [_, ..] = string.range(next.index..next.index + CHUNK_BYTES, &mut digits)
        {
            out.item(&[], &[piece], &[])?;
            next.index += piece.len();
        }
        Continue(())
    }

    fn begin_records(encoding: u8) -> Option<Self> {
        (encoding <= GROWING).then(Self::default)
    }

    fn read_records(&mut self, _: u8, items: u32, words: &mut Words<'_>) -> Result<(), Malformed> {
        // Even a string without pieces must become a growing one.
        self.append(b"");
        (0..items).try_for_each(|_| words.bytes().map(|piece| _ = self.append(piece)))
    }

    fn end_records(&mut self, encoding: u8, _: &[u64], is_complete: bool) -> bool {
        // The pieces were collected in a buffer with spare capacity, which only a growing string
        // keeps.
        if is_complete && encoding != GROWING {
            *self = match std::mem::take(self) {
                Self(Repr::Chunked(chunks)) => Self::from_shared(chunks.into_vec().into()),
                short => Self::from_bytes(short.as_bytes(&mut Digits::default())),
            };
        }
        true
    }

    fn write_rdb_head(_: StringRef<'_>, out: &mut Writer) {
        out.byte(kind::STRING);
    }

    fn write_rdb_items(
        string: StringRef<'_>,
        out: &mut Writer,
        next: &mut Position,
        goal: usize,
    ) -> bool {
        let Some(chunks) = string.chunks() else {
            out.string(string.as_bytes(&mut Digits::default()));
            return true;
        };
        if next.index == 0 {
            out.length(chunks.len() as u64);
        }
        for piece in chunks.pieces(next.index..chunks.len()) {
            out.raw(&piece);
            next.index += piece.len();
            if out.bytes.len() >= goal {
                break;
            }
        }
        next.index == chunks.len()
    }

    fn read_rdb(_: u8, input: &mut Input<'_>) -> Result<Self, RdbError> {
        Ok(Self::from_bytes(&input.string()?))
    }

    /// The length so far, and then the bytes to append.
    fn read_continuation(&mut self, input: &mut Input<'_>) -> Result<(), RdbError> {
        if input.length()? != self.len() as u64 || self.len() + input.unread() > STRING_BYTES_MAX {
            return Err(RdbError::Format);
        }
        self.append(input.take(input.unread())?);
        Ok(())
    }

    fn share(&mut self, sharing: &mut Sharing<'_>) -> Option<Self> {
        let Repr::Chunked(chunks) = &mut self.0 else { return None };
        Some(Self(Repr::Chunked(Box::new(chunks.share(sharing)))))
    }

    fn release_before(&mut self, next: Position) {
        if let Repr::Chunked(chunks) = &mut self.0 {
            chunks.release_before(next.index);
        }
    }

    fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        match &mut self.0 {
            Repr::Integer(_) | Repr::Inline { .. } => {}
            Repr::Heap(bytes) => defrag.slice(bytes),
            Repr::Shared(bytes) => {
                defrag.shared(bytes);
                defrag.boxed_with(bytes, || Vec::new().into());
            }
            Repr::Growing(bytes) => bytes.defragment(defrag),
            Repr::Compressed(compressed) => compressed.defragment(defrag),
            Repr::Chunked(chunks) => return chunks.defragment(cursor, defrag),
        }
        true
    }
}
