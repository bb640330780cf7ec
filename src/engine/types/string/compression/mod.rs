//! The compressed form of a string, and its dictionary.
//!
//! The *stored* bytes are a header, one zstd frame, and possibly padding. The header has the plain
//! length, and says which of its table's dictionaries the frame needs. Every frame is decoded
//! once before it is stored, so reads cannot fail.

#[cfg(test)]
pub(crate) mod tests;

use std::hash::{Hash, Hasher};
use std::ops::RangeInclusive;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use crate::engine::base::heap::allocated;
use crate::engine::types::value::Value;
use crate::sys::codec::{self, Decoder, Encoder};
use crate::sys::decoded;

/// The strings that the leader compresses. Shorter ones gain a few bytes, and longer ones would
/// take the apply role a millisecond to decode.
pub(crate) const LENGTHS: RangeInclusive<usize> = 128..=256 << 10;

/// A value is padded to this fraction of its plain length, as a divisor. That bounds how much
/// larger than the data a backup can be, and how much work it takes to read all of it.
const RATIO_MAX: usize = 16;

/// A frame must save this share of the plain length, as a divisor, to be worth decoding.
const SAVED_SHARE_MIN: usize = 8;

/// What a frame of incompressible bytes adds to them at most.
const FRAME_OVERHEAD_BYTES: usize = 32;

const HEADER_BYTES: usize = 3;

/// The dictionaries that a table can have. The slot is in the top bits of the header, reversed,
/// since level 8 has only the highest.
pub(in crate::engine) const SLOTS: usize = 16;
const SLOT_SHIFT: u32 = 20;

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

#[derive(Clone, Debug)]
pub(in crate::engine) struct Compressed {
    pub(super) stored: Box<[u8]>,
    dictionary: Arc<Dictionary>,
}

impl Compressed {
    /// Returns `None` unless `frame` is exactly one frame, and decodes to `plain`.
    pub(crate) fn of_frame(
        frame: &[u8],
        plain: &[u8],
        (slot, dictionary): (usize, &Arc<Dictionary>),
    ) -> Option<Self> {
        let (len, mut decoded) = (plain.len(), Vec::new());
        let is_valid = (1..=*LENGTHS.end()).contains(&len)
            && frame.len() <= len + FRAME_OVERHEAD_BYTES
            && codec::frame_len(frame) == Some(frame.len())
            && dictionary.decoder.decode(frame, len, &mut decoded)
            && decoded == plain;
        is_valid.then(|| {
            let mut stored = vec![0; stored_len(frame.len(), len)];
            stored[..HEADER_BYTES].copy_from_slice(&len.to_le_bytes()[..HEADER_BYTES]);
            set_slot(&mut stored, slot);
            stored[HEADER_BYTES..][..frame.len()].copy_from_slice(frame);
            Self { stored: stored.into(), dictionary: Arc::clone(dictionary) }
        })
    }

    /// Validates the stored bytes of another node.
    pub(crate) fn of_stored(
        stored: &[u8],
        dictionaries: &[Option<Arc<Dictionary>>],
    ) -> Option<Self> {
        let dictionary = dictionaries.get(slot_of(stored.get(..HEADER_BYTES)?))?.as_ref()?;
        let view = CompressedRef { stored, dictionary };
        let (len, frame_len) = (view.len(), codec::frame_len(&stored[HEADER_BYTES..])?);
        let is_valid = (1..=*LENGTHS.end()).contains(&len)
            && stored.len() == stored_len(frame_len, len)
            && view.try_decode(&mut Vec::new());
        is_valid.then(|| view.to_owned())
    }

    #[inline]
    pub(crate) fn view(&self) -> CompressedRef<'_> {
        CompressedRef { stored: &self.stored, dictionary: &self.dictionary }
    }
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
        Some(Self::String(Compressed::of_stored(&stored, &slots)?.into()))
    }
}

/// Invariant: `stored` is valid, and belongs to `dictionary`.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct CompressedRef<'a> {
    pub(crate) stored: &'a [u8],
    pub(crate) dictionary: &'a Arc<Dictionary>,
}

impl CompressedRef<'_> {
    /// The plain length.
    #[inline]
    pub(crate) fn len(self) -> usize {
        let &[low, middle, high, ..] = self.stored else { return 0 };
        u32::from_le_bytes([low, middle, high, 0]) as usize % (1 << SLOT_SHIFT)
    }

    #[inline]
    pub(crate) fn slot(self) -> usize {
        slot_of(self.stored)
    }

    #[inline(never)]
    pub(crate) fn decode(self, out: &mut Vec<u8>) -> &[u8] {
        assert!(self.try_decode(out), "invariant: a frame is decoded before it is stored");
        out
    }

    /// Like [`Self::decode`], for a client's read, which may soon be repeated.
    #[inline]
    pub(crate) fn read(self, read: impl FnOnce(&[u8])) {
        let decode = || {
            let mut plain = Vec::new();
            self.decode(&mut plain);
            plain
        };
        decoded::read((self.dictionary.id, self.stored), decode, read);
    }

    fn try_decode(self, out: &mut Vec<u8>) -> bool {
        let mut frame = &self.stored[HEADER_BYTES..];
        if self.stored.len() <= self.len() / RATIO_MAX {
            frame = &frame[..codec::frame_len(frame).unwrap_or(0)];
        }
        self.dictionary.decoder.decode(frame, self.len(), out)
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

fn stored_len(frame_len: usize, len: usize) -> usize {
    (HEADER_BYTES + frame_len).max(len / RATIO_MAX)
}

/// The stored length of a string with a frame of this length, if it is worth compressing.
pub(crate) fn worthwhile_len(frame_len: usize, len: usize) -> Option<usize> {
    Some(stored_len(frame_len, len)).filter(|stored| *stored <= len - len / SAVED_SHARE_MIN)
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
        let frame = encoder.as_mut().filter(|_| LENGTHS.contains(&sample.len()))?.encode(sample)?;
        worthwhile_len(frame.len(), sample.len())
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
