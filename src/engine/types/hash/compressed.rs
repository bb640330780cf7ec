//! The compressed form of a hash.
//!
//! The frames hold its *base*: each field and value in order, after its length in LEB128. A read
//! decodes a copy of the whole hash.
//!
//! A full store must still take the writes that drain it, and only the leader can compress. So a
//! change need not expand the hash: it can be stored as a *patch* after the frames, which lists the
//! positions that differ from the base. Each item is a position, and then either the position in
//! the base of the pair that has moved there, or [`LITERAL`] and a pair.

use std::hash::Hasher;

use super::table::PAIR_OVERHEAD_BYTES;
use super::{Builder, Hash, HashEncoding};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::rdb::{Input, RdbError, Writer, kind};
use crate::engine::base::records::{Flow, ItemSink, Malformed, Words};
use crate::engine::base::settings::Settings;
use crate::engine::types::COMPACT_LEN_MAX;
use crate::engine::types::data_type::{CommandSink, DataType};
use crate::engine::types::resume::Position;
use crate::engine::types::string::compression::{Compressed, CompressedRef, ENCODING, Fields};

/// Every command decodes the whole hash, which takes about a millisecond at this length.
const BYTES_MAX: usize = 1 << 20;

const LITERAL: u8 = u8::MAX;
const _: () = assert!(COMPACT_LEN_MAX <= LITERAL as usize);

type Pair<'a> = (&'a [u8], &'a [u8]);

#[derive(Clone, Debug, Default)]
pub struct CompressedHash(pub(in crate::engine) Box<Compressed>);

/// Invariant: the stored bytes are those of a hash.
#[derive(Clone, Copy, Debug)]
pub struct CompressedHashRef<'a>(pub(in crate::engine) CompressedRef<'a>);

fn push_pair(out: &mut Vec<u8>, (field, value): Pair<'_>) {
    for string in [field, value] {
        let mut len = string.len();
        while len >= 0x80 {
            out.push(len as u8 | 0x80);
            len >>= 7;
        }
        out.push(len as u8);
        out.extend_from_slice(string);
    }
}

fn take_pair<'a>(bytes: &mut &'a [u8]) -> Option<Pair<'a>> {
    let mut take_string = || {
        let width = 1 + bytes.iter().take(3).position(|byte| *byte < 0x80)?;
        let digits = bytes.split_off(..width)?.iter().rev();
        bytes.split_off(..digits.fold(0, |len, byte| len << 7 | usize::from(byte & 0x7f)))
    };
    Some((take_string()?, take_string()?))
}

fn pairs_of(mut base: &[u8]) -> Option<Vec<Pair<'_>>> {
    let mut pairs = Vec::with_capacity(16);
    while !base.is_empty() && pairs.len() < COMPACT_LEN_MAX {
        pairs.push(take_pair(&mut base)?);
    }
    base.is_empty().then_some(pairs)
}

impl Hash {
    /// The length of its base, or `None` if it cannot be compressed.
    pub(in crate::engine) fn base_len(&self) -> Option<usize> {
        if !(1..=COMPACT_LEN_MAX).contains(&self.len()) || self.first_deadline() != 0 {
            return None;
        }
        let size = |string: &[u8]| string.len().max(1).ilog2() as usize / 7 + 1 + string.len();
        let len = self.iter().map(|(field, value)| size(field) + size(value)).sum();
        (len <= BYTES_MAX).then_some(len)
    }

    pub(in crate::engine) fn to_base(&self) -> Option<Vec<u8>> {
        let mut base = Vec::with_capacity(self.base_len()?);
        self.iter().for_each(|pair| push_pair(&mut base, pair));
        Some(base)
    }

    /// Precondition: it can be compressed.
    pub(in crate::engine) fn to_fields(&self) -> Fields {
        Fields { len: self.len() as u8, is_table: self.encoding() == HashEncoding::Hashtable }
    }
}

impl CompressedHashRef<'_> {
    fn fields(self) -> Fields {
        self.0.fields().expect("invariant: it is a hash")
    }

    pub(in crate::engine) fn decode(self) -> Hash {
        self.try_decode().expect("invariant: a hash is decoded before it is stored")
    }

    /// Precondition: the frames are valid.
    pub(in crate::engine) fn try_decode(self) -> Option<Hash> {
        let (fields, mut patch) = (self.fields(), self.0.patch());
        if self.0.len() > BYTES_MAX {
            return None;
        }
        self.0.read_whole(|base| {
            let base = pairs_of(base)?;
            let positions = 0..usize::from(fields.len);
            let mut pairs = Vec::from_iter(positions.map(|at| base.get(at).copied()));
            while let Some((&[at, source], rest)) = patch.split_first_chunk() {
                patch = rest;
                *pairs.get_mut(usize::from(at))? = Some(match source {
                    LITERAL => take_pair(&mut patch)?,
                    _ => *base.get(usize::from(source))?,
                });
            }
            let mut hash = Hash::with_encoding(match fields.is_table {
                true => HashEncoding::Hashtable,
                false => HashEncoding::Listpack,
            });
            let mut builder = Builder::new(&mut hash);
            let is_new = |it: Option<Pair<'_>>| it.is_some_and(|it| builder.set(it.0, it.1));
            let is_valid = patch.is_empty() && pairs.into_iter().all(is_new);
            drop(builder);
            (is_valid && hash.base_len().is_some() && hash.to_fields() == fields).then_some(hash)
        })
    }

    /// `new` as a patch to this hash's base, or `None` if it cannot be compressed.
    pub(in crate::engine) fn patched_to(self, new: &Hash) -> Option<CompressedHash> {
        new.base_len()?;
        let mut patch = Vec::new();
        self.0.read_whole(|base| {
            let base = pairs_of(base).expect("invariant: a hash is decoded before it is stored");
            for (at, pair) in new.iter().enumerate().filter(|(at, it)| base.get(*at) != Some(it)) {
                let source = base.iter().position(|it| *it == pair);
                patch.extend([at as u8, source.map_or(LITERAL, |it| it as u8)]);
                if source.is_none() {
                    push_pair(&mut patch, pair);
                }
            }
        });
        Some(CompressedHash(Box::new(self.0.with_patch(new.to_fields(), &patch))))
    }
}

impl<'a> From<&'a CompressedHash> for CompressedHashRef<'a> {
    #[inline]
    fn from(hash: &'a CompressedHash) -> Self {
        Self(hash.0.view())
    }
}

impl From<CompressedHashRef<'_>> for CompressedHash {
    fn from(hash: CompressedHashRef<'_>) -> Self {
        Self(Box::new(hash.0.to_owned()))
    }
}

/// It is written as a plain hash, and so never read.
impl DataType for CompressedHash {
    const NAME: &'static str = Hash::NAME;
    const CODE: u8 = Hash::CODE;

    #[inline(never)]
    fn length(hash: CompressedHashRef<'_>) -> usize {
        hash.fields().len.into()
    }

    #[inline(never)]
    fn footprint(hash: CompressedHashRef<'_>) -> usize {
        hash.0.footprint()
    }

    /// At least that of the plain hash, which only decoding would reveal.
    #[inline(never)]
    fn logical_bytes(hash: CompressedHashRef<'_>) -> usize {
        hash.0.len() + hash.0.patch().len() + Self::length(hash) * PAIR_OVERHEAD_BYTES
    }

    fn digest(hash: CompressedHashRef<'_>, state: &mut impl Hasher) {
        Hash::digest(&hash.decode(), state);
    }

    fn encoding_name(_: CompressedHashRef<'_>, _: &Settings) -> &'static str {
        ENCODING
    }

    fn record_encoding(hash: CompressedHashRef<'_>) -> u8 {
        if hash.fields().is_table { super::data_type::TABLE } else { 0 }
    }

    fn write_records(
        hash: CompressedHashRef<'_>,
        out: &mut impl ItemSink,
        next: &mut Position,
    ) -> Flow {
        Hash::write_records(&hash.decode(), out, next)
    }

    fn read_records(&mut self, _: u8, _: u32, _: &mut Words<'_>) -> Result<(), Malformed> {
        Err(Malformed::Value)
    }

    fn write_rdb_head(hash: CompressedHashRef<'_>, out: &mut Writer) {
        out.begin(kind::HASH, Self::length(hash));
    }

    /// Writes all fields, since each call would decode them again.
    fn write_rdb_items(
        hash: CompressedHashRef<'_>,
        out: &mut Writer,
        next: &mut Position,
        _: usize,
    ) -> bool {
        Hash::write_rdb_items(&hash.decode(), out, next, usize::MAX)
    }

    fn read_rdb(_: u8, _: &mut Input<'_>) -> Result<Self, RdbError> {
        Err(RdbError::Format)
    }

    fn write_commands(hash: CompressedHashRef<'_>, out: &mut impl CommandSink) {
        Hash::write_commands(&hash.decode(), out);
    }

    fn defragment(&mut self, _: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        self.0.defragment(defrag);
        true
    }
}
