//! The first chunk of BF.SCANDUMP, which has everything of a filter but its bits. Numbers are
//! little-endian, and these are their sizes:
//!
//! ```text
//! items (8), layers (4), options (4), expansion (4)
//! per layer: bytes (8), bits (8), items (8), error rate (8), bits per item (8), hashes (4),
//!            capacity (8), exponent (1)
//! ```

use super::layer::{Fields, Layer};
use super::{Filter, LAYERS_MAX, Scaling, bytes_of};

const UNROUNDED: u64 = 1;
/// Without it, a filter uses a 32-bit hash. Only RedisBloom 1.0 creates those.
const WIDE_HASH: u64 = 4;
const NONSCALING: u64 = 8;

/// A validated header.
pub(super) struct Header {
    pub(crate) scaling: Scaling,
    pub(crate) layers: Vec<Layer>,
    /// The size of the bits.
    pub(crate) bytes: usize,
}

impl Scaling {
    pub(crate) fn options(self) -> u64 {
        let unrounded = if self.is_rounded { 0 } else { UNROUNDED };
        WIDE_HASH | unrounded | if self.is_fixed { NONSCALING } else { 0 }
    }
}

impl Header {
    /// Validates the numbers that precede the layers, and calls `layer` to read each of those.
    pub(crate) fn read(
        [items, count, options, expansion]: [u64; 4],
        mut layer: impl FnMut() -> Option<Fields>,
    ) -> Option<Self> {
        let (is_fixed, is_rounded) = (options & NONSCALING != 0, options & UNROUNDED == 0);
        let scaling = Scaling { expansion: expansion.try_into().ok()?, is_fixed, is_rounded };
        if scaling.options() != options || count > LAYERS_MAX as u64 {
            return None;
        }
        let layers = (0..count).map(|_| Layer::new(layer()?)).collect::<Option<Vec<_>>>()?;
        let is_sum = layers.iter().map(|layer| layer.items).sum::<u64>() == items;
        Some(Self { scaling, bytes: bytes_of(&layers).filter(|_| is_sum)?, layers })
    }

    pub(crate) fn decode(mut rest: &[u8]) -> Option<Self> {
        let mut next = |len: usize| {
            let bytes = rest.split_off(..len)?;
            Some(bytes.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte)))
        };
        let header = Self::read([next(8)?, next(4)?, next(4)?, next(4)?], || {
            let (bytes, bits, items) = (next(8)?, next(8)?, next(8)?);
            let (error_rate, bits_per_item) = (f64::from_bits(next(8)?), f64::from_bits(next(8)?));
            let (hashes, capacity, exponent) = (next(4)?, next(8)?, next(1)?);
            Some(Fields { capacity, items, error_rate, bits_per_item, bits, hashes, exponent })
                .filter(|fields| fields.bytes() == bytes)
        });
        header.filter(|_| rest.is_empty())
    }
}

pub(super) fn encode(scaling: Scaling, layers: &[Layer]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut put = |number: u64, len: usize| out.extend_from_slice(&number.to_le_bytes()[..len]);
    put(layers.iter().map(|layer| layer.items).sum(), 8);
    for number in [layers.len() as u64, scaling.options(), scaling.expansion.into()] {
        put(number, 4);
    }
    for layer in layers.iter().map(Layer::fields) {
        let (error_rate, bits_per_item) =
            (layer.error_rate.to_bits(), layer.bits_per_item.to_bits());
        for number in [layer.bytes(), layer.bits, layer.items, error_rate, bits_per_item] {
            put(number, 8);
        }
        put(layer.hashes, 4);
        put(layer.capacity, 8);
        put(layer.exponent, 1);
    }
    out
}

impl Filter {
    pub(crate) fn header(&self) -> Vec<u8> {
        encode(self.scaling, &self.layers)
    }
}
