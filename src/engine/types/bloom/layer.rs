//! The geometry of one fixed-size filter, and the bits that an item has in it. All of this must
//! match Redis exactly, or an imported filter would give other answers.

use super::BYTES_MAX;
use crate::engine::types::murmur::{MULTIPLIER, murmur};

/// Redis rounds both constants to 15 digits.
#[expect(clippy::approx_constant, reason = "the exact value could give other sizes")]
const LN_2: f64 = 0.693_147_180_559_945;
const LN_2_SQUARED: f64 = 0.480_453_013_918_201;

/// The smallest error rate that a double can hold needs 1,074.
const HASHES_MAX: u64 = 1100;

/// Keeps the sums over all layers far from overflowing.
const COUNT_MAX: u64 = 1 << 48;

/// The two hashes from which all bits of an item are derived.
#[derive(Clone, Copy)]
pub(super) struct ItemHash(u64, u64);

impl ItemHash {
    pub(crate) fn of(item: &[u8]) -> Self {
        let first = murmur(item, MULTIPLIER);
        Self(first, murmur(item, first))
    }
}

/// A layer's numbers as Redis serializes them, which may be invalid.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(in crate::engine) struct Fields {
    pub(crate) capacity: u64,
    pub(crate) items: u64,
    pub(crate) error_rate: f64,
    pub(crate) bits_per_item: f64,
    pub(crate) bits: u64,
    pub(crate) hashes: u64,
    /// Unless it is 0, only the first `1 << exponent` bits are used.
    pub(crate) exponent: u64,
}

impl Fields {
    /// An empty layer. Old versions of RedisBloom round its size up to a power of two.
    pub(crate) fn new(capacity: u64, error_rate: f64, is_rounded: bool) -> Self {
        let bits_per_item = -libm::log(error_rate) / LN_2_SQUARED;
        let needed = capacity as f64 * bits_per_item;
        let (mut bits, mut exponent, mut capacity) = ((needed as u64).max(1), 0, capacity);
        if is_rounded {
            exponent = (bits.ilog2() + 1).min(63).into();
            bits = 1 << exponent;
            let spare_items = libm::trunc(bits as f64 - needed) / bits_per_item;
            capacity = capacity.saturating_add(spare_items as u64);
        }
        let bits = bits.div_ceil(64).saturating_mul(64);
        let hashes = hashes_for(bits_per_item);
        Self { capacity, items: 0, error_rate, bits_per_item, bits, hashes, exponent }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bits / 8
    }
}

fn hashes_for(bits_per_item: f64) -> u64 {
    libm::ceil(LN_2 * bits_per_item) as u64
}

/// A validated layer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layer {
    pub(crate) capacity: u64,
    pub(crate) items: u64,
    pub(crate) error_rate: f64,
    bits_per_item: f64,
    /// The size has 40 bits, because the memory account has no room for a larger struct.
    bytes_low: u32,
    bytes_high: u8,
    pub(crate) hashes: u16,
    exponent: u8,
}

impl Layer {
    pub(crate) fn new(fields: Fields) -> Option<Self> {
        let Fields { capacity, items, error_rate, bits_per_item, bits, hashes, exponent } = fields;
        let is_valid = (1..=COUNT_MAX).contains(&capacity)
            && items <= COUNT_MAX
            && (error_rate > 0.0 && error_rate < 1.0)
            && (1..=HASHES_MAX).contains(&hashes)
            && hashes == hashes_for(bits_per_item)
            && (exponent < 64 && bits >= 1 << exponent && bits.is_multiple_of(8));
        let bytes = Some(fields.bytes()).filter(|it| is_valid && *it <= BYTES_MAX as u64)?;
        let (bytes_low, bytes_high) = (bytes as u32, (bytes >> 32) as u8);
        let (hashes, exponent) = (hashes as u16, exponent as u8);
        Some(Self {
            capacity,
            items,
            error_rate,
            bits_per_item,
            bytes_low,
            bytes_high,
            hashes,
            exponent,
        })
    }

    pub(crate) fn fields(&self) -> Fields {
        let Self { capacity, items, error_rate, bits_per_item, .. } = *self;
        let (bits, hashes) = (8 * self.bytes() as u64, self.hashes.into());
        let exponent = self.exponent.into();
        Fields { capacity, items, error_rate, bits_per_item, bits, hashes, exponent }
    }

    pub(crate) fn bytes(&self) -> usize {
        usize::from(self.bytes_high) << 32 | self.bytes_low as usize
    }

    /// How many more items it takes.
    pub(crate) fn vacancies(&self) -> u64 {
        self.capacity.saturating_sub(self.items)
    }

    /// The bits of an item, in a filter where this layer starts at byte `start`.
    #[inline]
    pub(crate) fn probes(
        &self,
        start: usize,
        hash: ItemHash,
    ) -> impl Iterator<Item = usize> + use<> {
        let bits = if self.exponent > 0 { 1 << self.exponent } else { 8 * self.bytes() as u64 };
        (0..u64::from(self.hashes)).map(move |round| {
            let bit = hash.0.wrapping_add(round.wrapping_mul(hash.1)) % bits;
            8 * start + bit as usize
        })
    }
}

#[test]
fn sizes_and_probes_exceed_32_bits() {
    let fields = Fields::new(1 << 32, 0.001, false);
    let layer = Layer::new(fields).unwrap();
    assert!(layer.bytes() > 1 << 32 && layer.fields() == fields);
    let probes: Vec<_> = layer.probes(1 << 33, ItemHash(fields.bits - 1, 2)).take(2).collect();
    assert_eq!(probes, [(8 << 33) + fields.bits as usize - 1, (8 << 33) + 1]);
}
