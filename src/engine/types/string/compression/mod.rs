//! The compressed form of a string or hash, and its dictionary.
//!
//! The *stored* bytes are a header, zstd frames, possibly padding, and for a hash its
//! [patch](crate::engine::types::hash::compressed). The header has the plain length, and says which
//! of its table's dictionaries the frames need. Every frame is decoded once before it is stored, so
//! reads cannot fail.
//!
//! A string in one frame has the short header, whatever its length. With the [`EXTENDED`] one, each
//! frame holds a *block* of [`BLOCK_BYTES`], so a partial read decodes only its part. Frames are
//! found by their own headers: skipping all of them takes less time than decoding one.

#[cfg(test)]
pub(crate) mod tests;

use std::hash::{Hash, Hasher};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::engine::types::hash::compressed::{CompressedHash, CompressedHashRef};
use crate::engine::types::value::{Value, ValueRef};
use crate::sys::codec::{self, Decoder, Encoder};
use crate::sys::decoded;

use super::StringRef;

/// What OBJECT ENCODING returns.
pub(in crate::engine) const ENCODING: &str = "compressed";

/// The plain lengths that the leader compresses. Shorter values gain a few bytes, and longer ones
/// would take the apply role more than a few milliseconds to decode.
pub(crate) const LENGTHS: RangeInclusive<usize> = 128..=4 << 20;

/// A block takes about 15 µs to decode. Larger ones would save only a few percent more.
pub(crate) const BLOCK_BYTES: usize = 16 << 10;

/// The longest string in one frame. Level 8 has stored all strings that way.
pub(crate) const FRAME_BYTES_MAX: usize = 256 << 10;

/// A value is padded to this fraction of its plain length, as a divisor. That bounds how much
/// larger than the data a backup can be, and how much work it takes to read all of it.
const RATIO_MAX: usize = 16;

/// A frame must save this share of the plain length, as a divisor, to be worth decoding.
const SAVED_SHARE_MIN: usize = 8;

/// What a frame of incompressible bytes adds to them at most.
const FRAME_OVERHEAD_BYTES: usize = 32;

/// The short header, in little-endian order: the low bits of the length, [`EXTENDED`], the slot.
const HEADER_BYTES: usize = 3;
const LEN_BITS: u32 = 19;

/// The dictionaries that a table can have. The slot is in the top bits of the header, reversed,
/// since level 8 has only the highest.
pub(in crate::engine) const SLOTS: usize = 16;
const SLOT_SHIFT: u32 = 20;

/// In the last byte of the short header: one more follows, with the rest of the length and the
/// flags below. For a hash, the number of fields comes after that.
const EXTENDED: u8 = 1 << (LEN_BITS % 8);
const HIGH_LEN: u8 = 0x0f;
const HASH: u8 = 0x10;
const TABLE: u8 = 0x20;
const PATCHED: u8 = 0x40;

const DICTIONARY_BYTES_MAX: usize = 64 << 10;

/// zstd's entropy tables for one dictionary.
const TABLE_BYTES: usize = 28 << 10;

/// How much to train a dictionary on.
pub(crate) const SAMPLE_BYTES: usize = 1 << 20;

/// The working memory of training, most of which is zstd's tables of frequencies.
pub(crate) const TRAINING_BYTES: usize = 12 << 20;

#[derive(Debug)]
pub(crate) struct Dictionary {
    bytes: Box<[u8]>,
    decoder: Decoder,
    id: u64,
}

impl PartialEq for Dictionary {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Eq for Dictionary {}

impl Dictionary {
    /// Returns `None` if it is damaged or too long. It may be empty.
    pub(crate) fn new(bytes: &[u8]) -> Option<Self> {
        let decoder = (bytes.len() <= DICTIONARY_BYTES_MAX).then(|| Decoder::new(bytes))??;
        Some(Self { bytes: bytes.into(), decoder, id: xxh3_64(bytes) >> 1 })
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// A hash of the content, which fits into a signed integer.
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Whether a larger sample would have given a larger dictionary.
    pub(crate) fn is_short(&self) -> bool {
        self.bytes.len() < DICTIONARY_BYTES_MAX / 2
    }

    /// Includes the decoder's copy. It is replicated, so it must not depend on zstd's version.
    pub(crate) fn footprint(&self) -> usize {
        let of_tables = if self.bytes.is_empty() { 0 } else { TABLE_BYTES };
        64 + 2 * allocated(self.bytes.len()) + of_tables
    }
}

/// What the header says about a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) struct Fields {
    pub(crate) len: u8,
    /// It has the `hashtable` encoding.
    pub(crate) is_table: bool,
}

impl Fields {
    fn flags(self) -> u8 {
        HASH | if self.is_table { TABLE } else { 0 }
    }
}

#[derive(Clone, Debug)]
pub(in crate::engine) struct Compressed {
    stored: Box<[u8]>,
    dictionary: Arc<Dictionary>,
}

impl Compressed {
    /// Returns `None` unless `frames` decode to `plain`, which is the base of a hash if it has
    /// `fields`.
    pub(crate) fn of_frames(
        frames: &[u8],
        (plain, fields): (&[u8], Option<Fields>),
        (slot, dictionary): (usize, &Arc<Dictionary>),
    ) -> Option<Self> {
        let len = plain.len();
        let is_short = fields.is_none() && is_one_frame(frames);
        let count = if is_short { 1 } else { len.div_ceil(BLOCK_BYTES) };
        if frames.len() > len + count * FRAME_OVERHEAD_BYTES {
            return None;
        }
        let header = (len % (1 << LEN_BITS)).to_le_bytes();
        let mut header = header[..HEADER_BYTES].to_vec();
        set_slot(&mut header, slot);
        if !is_short {
            header[HEADER_BYTES - 1] |= EXTENDED;
            header.push((len >> LEN_BITS) as u8 & HIGH_LEN | fields.map_or(0, Fields::flags));
            header.extend(fields.map(|it| it.len));
        }
        let end = header.len() + frames.len();
        let mut stored = vec![0; padded(end, len)];
        stored[..header.len()].copy_from_slice(&header);
        stored[header.len()..end].copy_from_slice(frames);
        let view = CompressedRef { stored: &stored, dictionary };
        let is_valid =
            view.len() == len && view.check(|range, block| block == &plain[range]) == Some(end);
        is_valid.then(|| Self { stored: stored.into(), dictionary: Arc::clone(dictionary) })
    }

    /// Validates the stored bytes of another node.
    pub(crate) fn of_stored(
        stored: &[u8],
        dictionaries: &[Option<Arc<Dictionary>>],
    ) -> Option<Self> {
        let dictionary = dictionaries.get(slot_of(stored.get(..HEADER_BYTES)?))?.as_ref()?;
        let view = CompressedRef { stored, dictionary };
        let end = padded(view.check(|_, _| true)?, view.len());
        let is_valid = (stored.len() == end || stored.len() > end && view.is_patched())
            && match view.fields() {
                Some(fields) => {
                    view.flags() & !PATCHED == fields.flags()
                        && CompressedHashRef(view).try_decode().is_some()
                }
                None => view.flags() == 0,
            };
        is_valid.then(|| view.to_owned())
    }

    #[inline]
    pub(crate) fn view(&self) -> CompressedRef<'_> {
        CompressedRef { stored: &self.stored, dictionary: &self.dictionary }
    }

    pub(crate) fn defragment(&mut self, defrag: &mut Defrag<'_>) {
        defrag.slice(&mut self.stored);
    }
}

/// A hash without fields, which no key can hold.
impl Default for Compressed {
    fn default() -> Self {
        let dictionary = Dictionary::new(b"").expect("invariant: it may be empty");
        Self { stored: [0, 0, EXTENDED, HASH, 0].into(), dictionary: Arc::new(dictionary) }
    }
}

impl From<Compressed> for Value {
    fn from(compressed: Compressed) -> Self {
        match compressed.view().fields() {
            Some(_) => Self::CompressedHash(CompressedHash(Box::new(compressed))),
            None => Self::String(compressed.into()),
        }
    }
}

impl<'a> From<CompressedRef<'a>> for ValueRef<'a> {
    #[inline(always)]
    fn from(compressed: CompressedRef<'a>) -> Self {
        match compressed.fields() {
            Some(_) => Self::CompressedHash(CompressedHashRef(compressed)),
            None => Self::String(StringRef::from_compressed(compressed)),
        }
    }
}

pub(in crate::engine) fn is_one_frame(frames: &[u8]) -> bool {
    codec::frame_len(frames) == Some(frames.len())
}

/// Precondition: `stored` has a header.
#[inline]
pub(in crate::engine) fn slot_of(stored: &[u8]) -> usize {
    usize::from(stored[HEADER_BYTES - 1].reverse_bits()) % SLOTS
}

/// Does nothing if `stored` has no header.
fn set_slot(stored: &mut [u8], slot: usize) {
    if let Some(byte) = stored.get_mut(HEADER_BYTES - 1) {
        *byte = (*byte % (1 << (SLOT_SHIFT % 8))) | (slot as u8).reverse_bits();
    }
}

impl Value {
    /// Validates the stored bytes of another table, whose dictionary has this slot here.
    pub(in crate::engine) fn of_foreign(
        stored: &[u8],
        (slot, dictionary): (usize, &Arc<Dictionary>),
    ) -> Option<Self> {
        let (mut stored, mut slots) = (stored.to_vec(), [const { None }; SLOTS]);
        set_slot(&mut stored, slot);
        slots[slot] = Some(Arc::clone(dictionary));
        Compressed::of_stored(&stored, &slots).map(Self::from)
    }
}

/// Invariant: `stored` is valid, and belongs to `dictionary`.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct CompressedRef<'a> {
    pub(crate) stored: &'a [u8],
    pub(crate) dictionary: &'a Arc<Dictionary>,
}

impl<'a> CompressedRef<'a> {
    /// The byte after the short header, if the header has one.
    #[inline(always)]
    fn extension(self) -> Option<u8> {
        let &[_, _, last, extension, ..] = self.stored else { return None };
        (last & EXTENDED != 0).then_some(extension)
    }

    #[inline(always)]
    fn flags(self) -> u8 {
        self.extension().map_or(0, |it| it & !HIGH_LEN)
    }

    /// The length of the string, or of the hash's base.
    #[inline]
    pub(crate) fn len(self) -> usize {
        let &[low, middle, high, ..] = self.stored else { return 0 };
        let low = u32::from_le_bytes([low, middle, high, 0]) as usize % (1 << LEN_BITS);
        low | usize::from(self.extension().unwrap_or(0) & HIGH_LEN) << LEN_BITS
    }

    /// `None` for a string.
    #[inline(always)]
    pub(crate) fn fields(self) -> Option<Fields> {
        let len = *self.stored.get(HEADER_BYTES + 1).filter(|_| self.flags() & HASH != 0)?;
        Some(Fields { len, is_table: self.flags() & TABLE != 0 })
    }

    #[inline]
    pub(crate) fn slot(self) -> usize {
        slot_of(self.stored)
    }

    /// The plain length of each frame but the last.
    pub(crate) fn block_len(self) -> usize {
        if self.extension().is_some() { BLOCK_BYTES } else { FRAME_BYTES_MAX }
    }

    fn header_len(self) -> usize {
        HEADER_BYTES + usize::from(self.extension().is_some()) + self.fields().map_or(0, |_| 1)
    }

    /// Each frame with its range of the plain bytes. A damaged frame is empty.
    fn blocks(self) -> impl Iterator<Item = (Range<usize>, &'a [u8])> {
        let (mut rest, len, step) =
            (&self.stored[self.header_len()..], self.len(), self.block_len());
        (0..len).step_by(step).map(move |start| {
            let frame = codec::frame_len(rest).and_then(|len| rest.split_off(..len));
            (start..len.min(start + step), frame.unwrap_or_default())
        })
    }

    /// The length of the frames, the padding and the patch.
    pub(crate) fn body_len(self) -> usize {
        self.stored.len() - self.header_len()
    }

    fn frames_end(self) -> usize {
        self.header_len() + self.blocks().map(|(_, frame)| frame.len()).sum::<usize>()
    }

    /// Decodes each block of untrusted bytes. Returns where the frames end, if all are accepted.
    fn check(self, mut accepts: impl FnMut(Range<usize>, &[u8]) -> bool) -> Option<usize> {
        let len_max = if self.extension().is_some() { *LENGTHS.end() } else { FRAME_BYTES_MAX };
        let (len, mut block) = (self.len(), Vec::new());
        let is_valid = (1..=len_max).contains(&len)
            && len / RATIO_MAX <= self.stored.len()
            && self.blocks().all(|(range, frame)| {
                self.dictionary.decoder.decode(frame, range.len(), &mut block)
                    && accepts(range, &block)
            });
        is_valid.then(|| self.frames_end())
    }

    /// Whether the hash has changed since it was compressed.
    pub(crate) fn is_patched(self) -> bool {
        self.flags() & PATCHED != 0
    }

    pub(crate) fn patch(self) -> &'a [u8] {
        if self.is_patched() { &self.stored[padded(self.frames_end(), self.len())..] } else { &[] }
    }

    /// Precondition: it is a hash.
    pub(crate) fn with_patch(self, fields: Fields, patch: &[u8]) -> Compressed {
        let extension = self.stored[HEADER_BYTES] & HIGH_LEN | fields.flags() | PATCHED;
        self.with_parts([extension, fields.len], patch)
    }

    /// A function that takes any later patch of this hash back.
    pub(crate) fn unpatcher(self) -> impl FnOnce(&mut Compressed) + use<> {
        let header_end = [self.stored[HEADER_BYTES], self.stored[HEADER_BYTES + 1]];
        let patch = self.patch().to_vec();
        move |later| *later = later.view().with_parts(header_end, &patch)
    }

    /// Replaces the parts of a hash that change with its patch.
    fn with_parts(self, header_end: [u8; 2], patch: &[u8]) -> Compressed {
        let mut stored = [&self.stored[..self.stored.len() - self.patch().len()], patch].concat();
        stored[HEADER_BYTES..][..header_end.len()].copy_from_slice(&header_end);
        Compressed { stored: stored.into(), dictionary: Arc::clone(self.dictionary) }
    }

    fn decode_frames(self, frames: &[u8], len: usize, out: &mut Vec<u8>) {
        let is_intact = self.dictionary.decoder.decode(frames, len, out);
        assert!(is_intact, "invariant: a frame is decoded before it is stored");
    }

    #[inline(never)]
    pub(crate) fn decode(self, out: &mut Vec<u8>) -> &[u8] {
        self.decode_frames(&self.stored[self.header_len()..self.frames_end()], self.len(), out);
        out
    }

    /// Decodes a block for a client's read, which may soon be repeated.
    #[inline]
    fn read_block<T>(self, frame: &[u8], len: usize, read: impl FnOnce(&[u8]) -> T) -> T {
        let decode = || {
            let mut plain = Vec::new();
            self.decode_frames(frame, len, &mut plain);
            plain
        };
        decoded::read((self.dictionary.id, frame), decode, read)
    }

    /// The part of a range in each of its blocks, which is decoded only when it is reached.
    pub(crate) fn pieces(self, range: Range<usize>) -> impl Iterator<Item = Vec<u8>> {
        let Range { start, end } = range;
        let blocks = self.blocks().take_while(move |(block, _)| block.start.max(start) < end);
        blocks.filter(move |(block, _)| start < block.end).map(move |(block, frame)| {
            let part = start.saturating_sub(block.start)..end.min(block.end) - block.start;
            self.read_block(frame, block.len(), |plain| plain[part].to_vec())
        })
    }

    pub(crate) fn copy(self, range: Range<usize>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(range.len());
        self.pieces(range).for_each(|piece| bytes.extend_from_slice(&piece));
        bytes
    }

    /// Like [`Self::decode`], for a client's read. `read` must not read compressed values.
    #[inline]
    pub(crate) fn read_whole<T>(self, read: impl FnOnce(&[u8]) -> T) -> T {
        match self.blocks().next() {
            Some((block, frame)) if block.end == self.len() => {
                self.read_block(frame, block.len(), read)
            }
            _ => read(&self.copy(0..self.len())),
        }
    }

    #[cold]
    pub(crate) fn to_owned(self) -> Compressed {
        Compressed { stored: self.stored.into(), dictionary: Arc::clone(self.dictionary) }
    }

    /// The heap memory of the owned form.
    #[inline]
    pub(crate) fn footprint(self) -> usize {
        allocated(size_of::<Compressed>()) + allocated(self.stored.len())
    }
}

/// Nodes must agree on the form of a value too, since its footprint depends on it.
impl Hash for CompressedRef<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.dictionary.id, self.stored).hash(state);
    }
}

impl PartialEq for CompressedRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        (self.dictionary.id, self.stored) == (other.dictionary.id, other.stored)
    }
}

/// The stored length of a value whose frames end at `end`, without a patch.
fn padded(end: usize, len: usize) -> usize {
    end.max(len / RATIO_MAX)
}

/// About the stored length of a value with frames of this length, if it is worth compressing.
pub(crate) fn worthwhile_len(frames_len: usize, len: usize) -> Option<usize> {
    let stored = padded(HEADER_BYTES + frames_len, len);
    (stored <= len - len / SAVED_SHARE_MIN).then_some(stored)
}

/// The frames of a value, one for each `block_len` bytes.
pub(crate) fn encode(encoder: &mut Encoder, plain: &[u8], block_len: usize) -> Option<Vec<u8>> {
    let mut frames = Vec::new();
    for block in plain.chunks(block_len) {
        frames.extend_from_slice(encoder.encode(block)?);
    }
    Some(frames)
}

/// A dictionary for values like these. It is empty if there are too few.
pub(crate) fn train(samples: &[&[u8]]) -> Vec<u8> {
    const BYTES_MIN: usize = 512;
    let bytes = samples.iter().map(|sample| sample.len()).sum::<usize>() / 8;
    let train = || codec::train(samples, bytes.min(DICTIONARY_BYTES_MAX));
    (bytes >= BYTES_MIN).then(train).flatten().unwrap_or_default()
}

/// The length at which each sample would be stored with this dictionary.
pub(crate) fn measure(dictionary: &[u8], samples: &[&[u8]]) -> Vec<usize> {
    let mut encoder = Encoder::new(dictionary);
    let mut stored = |sample: &[u8]| {
        let encoder = encoder.as_mut().filter(|_| LENGTHS.contains(&sample.len()))?;
        worthwhile_len(encode(encoder, sample, BLOCK_BYTES)?.len(), sample.len())
    };
    samples.iter().map(|sample| stored(sample).unwrap_or(sample.len())).collect()
}

/// The length at which each sample would be stored. Each half is measured with a dictionary from
/// the other, because a dictionary contains pieces of its own samples.
///
/// With [`SAMPLE_BYTES`], it takes about 100 ms and [`TRAINING_BYTES`].
pub(crate) fn estimate(samples: &[impl AsRef<[u8]>]) -> Vec<usize> {
    let half = |first| Vec::from_iter(samples.iter().skip(first).step_by(2).map(AsRef::as_ref));
    let [even, odd] = [0, 1].map(half);
    let halves = [measure(&train(&odd), &even), measure(&train(&even), &odd)];
    (0..samples.len()).map(|at| halves[at % 2][at / 2]).collect()
}
