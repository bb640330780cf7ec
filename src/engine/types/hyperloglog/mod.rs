//! HyperLogLog strings, byte-compatible with Redis.
//!
//! A 16-byte header holds the magic, the encoding and the cached estimate, whose highest bit marks
//! it as stale. It is followed by 16384 registers, either of 6 bits each (`dense`) or run-length
//! encoded (`sparse`). The estimator is from Otmar Ertl, "New cardinality estimation algorithms for
//! HyperLogLog sketches" (2017).

pub(crate) mod commands;
mod dense;
mod estimates;
mod sparse;
#[cfg(test)]
mod tests;

use super::murmur::murmur;
pub(in crate::engine) use estimates::Estimates;

/// The first bits of a hash choose one of this many registers.
const REGISTERS: usize = 1 << REGISTER_BITS;
const REGISTER_BITS: u32 = 14;

/// The number of hash bits that are searched for the first set bit.
const RANK_BITS: u32 = 64 - REGISTER_BITS;

const HEADER_BYTES: usize = 16;
const MAGIC: &[u8; 4] = b"HYLL";
const ENCODING_AT: usize = 4;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const ESTIMATE_AT: usize = 8;
const OUT_OF_DATE_AT: usize = 15;
const OUT_OF_DATE: u8 = 0x80;

const HASH_SEED: u64 = 0xadc8_3b19;

/// The registers are inconsistent with the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Corrupted;

/// How many registers have each value.
type Histogram = [u32; 64];

/// An empty HyperLogLog.
pub(crate) fn empty() -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.push(SPARSE);
    bytes.resize(HEADER_BYTES, 0);
    sparse::push_run(&mut bytes, 0, REGISTERS);
    bytes
}

/// Whether a string has a HyperLogLog header and a valid length.
pub(crate) fn is_one(bytes: &[u8]) -> bool {
    bytes.len() >= HEADER_BYTES
        && bytes.starts_with(MAGIC)
        && match bytes[ENCODING_AT] {
            DENSE => bytes.len() == HEADER_BYTES + dense::BYTES,
            SPARSE => true,
            _ => false,
        }
}

/// The number of bytes that [`add`] may have to search, which is 0 for the dense encoding.
pub(crate) fn sparse_len(bytes: &[u8]) -> usize {
    if bytes.get(ENCODING_AT) == Some(&SPARSE) { bytes.len() } else { 0 }
}

/// Adds an element and returns whether a register changed. Precondition: [`is_one`].
pub(crate) fn add(bytes: &mut Vec<u8>, element: &[u8]) -> Result<bool, Corrupted> {
    let (register, value) = observe(element);
    let mut place = sparse::Place::START;
    raise(bytes, register, value, &mut place)
}

/// Marks the cached estimate as stale.
pub(crate) fn invalidate(bytes: &mut [u8]) {
    bytes[OUT_OF_DATE_AT] |= OUT_OF_DATE;
}

/// The cached estimate if it is valid, or else one computed from the registers. Precondition:
/// [`is_one`].
pub(crate) fn estimate(bytes: &[u8]) -> Result<u64, Corrupted> {
    if bytes[OUT_OF_DATE_AT] & OUT_OF_DATE == 0 {
        let cached = bytes[ESTIMATE_AT..HEADER_BYTES].try_into();
        return Ok(u64::from_le_bytes(cached.expect("invariant: eight bytes")));
    }
    if bytes[ENCODING_AT] == DENSE {
        let mut union = Union::default();
        return union.add(bytes).map(|()| union.estimate());
    }
    let mut histogram = [0; 64];
    let count = |_, value: u8, len| histogram[usize::from(value)] += len as u32;
    sparse::for_each_run(&bytes[HEADER_BYTES..], count)?;
    Ok(estimate_of(&histogram))
}

/// The register-wise maximum of several HyperLogLogs.
#[derive(Default)]
pub(crate) struct Union {
    registers: dense::Unpacked,
    has_dense: bool,
}

impl Union {
    /// Precondition: [`is_one`].
    pub(crate) fn add(&mut self, bytes: &[u8]) -> Result<(), Corrupted> {
        if bytes[ENCODING_AT] == SPARSE {
            return for_each_nonzero(bytes, |register, value| {
                self.registers.raise(register, value)
            });
        }
        self.has_dense = true;
        self.registers.merge_from(&bytes[HEADER_BYTES..]);
        Ok(())
    }

    pub(crate) fn add_element(&mut self, element: &[u8]) {
        let (register, value) = observe(element);
        self.registers.raise(register, value);
    }

    pub(crate) fn estimate(&self) -> u64 {
        estimate_of(&self.registers.histogram())
    }

    /// Merges the union into `target`, which becomes dense if any input was dense. Precondition:
    /// [`is_one`].
    pub(crate) fn store(&self, target: &mut Vec<u8>) -> Result<(), Corrupted> {
        if self.has_dense {
            make_dense(target)?;
        }
        let mut place = sparse::Place::START;
        let values = (0..REGISTERS).map(|register| (register, self.registers.get(register)));
        for (register, value) in values.filter(|(_, value)| *value > 0) {
            if target[ENCODING_AT] == DENSE {
                self.registers.merge_into(&mut target[HEADER_BYTES..]);
                break;
            }
            raise(target, register, value, &mut place)?;
        }
        invalidate(target);
        Ok(())
    }
}

/// An element's register and rank. The rank is the position of the first set bit, counted from 1.
fn observe(element: &[u8]) -> (usize, u8) {
    let hash = murmur(element, HASH_SEED);
    let rest = hash >> REGISTER_BITS | 1 << RANK_BITS;
    ((hash as usize) % REGISTERS, rest.trailing_zeros() as u8 + 1)
}

/// Raises a register to at least `value`, and returns whether it changed. In the sparse encoding,
/// the search starts at `place`, which must be at or before the register and is updated for use
/// with later registers.
fn raise(
    bytes: &mut Vec<u8>,
    register: usize,
    value: u8,
    place: &mut sparse::Place,
) -> Result<bool, Corrupted> {
    if bytes[ENCODING_AT] == SPARSE {
        match sparse::raise(bytes, register, value, place)? {
            sparse::Raised::Same => return Ok(false),
            sparse::Raised::Changed => {
                invalidate(bytes);
                return Ok(true);
            }
            sparse::Raised::NoRoom => make_dense(bytes)?,
        }
    }
    Ok(dense::raise(&mut bytes[HEADER_BYTES..], register, value))
}

fn make_dense(bytes: &mut Vec<u8>) -> Result<(), Corrupted> {
    if bytes[ENCODING_AT] == DENSE {
        return Ok(());
    }
    let mut dense = bytes[..HEADER_BYTES].to_vec();
    dense[ENCODING_AT] = DENSE;
    dense.resize(HEADER_BYTES + dense::BYTES, 0);
    let registers = &mut dense[HEADER_BYTES..];
    for_each_nonzero(bytes, |register, value| _ = dense::raise(registers, register, value))?;
    *bytes = dense;
    Ok(())
}

/// Calls `visit` with each register of a sparse HyperLogLog that is not 0, and its value.
fn for_each_nonzero(bytes: &[u8], mut visit: impl FnMut(usize, u8)) -> Result<(), Corrupted> {
    sparse::for_each_run(&bytes[HEADER_BYTES..], |first, value, len| {
        if value > 0 {
            (first..first + len).for_each(|register| visit(register, value));
        }
    })
}

/// The improved raw estimator from Ertl's paper. Each register value has its own weight, and the
/// two extreme values are weighted by a series.
fn estimate_of(histogram: &Histogram) -> u64 {
    /// 1 / (2 ln 2)
    const ALPHA: f64 = 0.721_347_520_444_481_7;
    let count = REGISTERS as f64;
    let share = |value: u32| f64::from(histogram[value as usize]) / count;
    let mut sum = count * tau(1.0 - share(RANK_BITS + 1));
    for value in (1..=RANK_BITS).rev() {
        sum = (sum + f64::from(histogram[value as usize])) * 0.5;
    }
    sum += count * sigma(share(0));
    (ALPHA * count * count / sum).round() as u64
}

/// The weight of the saturated registers.
fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let mut weight = 1.0;
    let mut sum = 1.0 - x;
    loop {
        x = x.sqrt();
        weight *= 0.5;
        let before = sum;
        sum -= (1.0 - x) * (1.0 - x) * weight;
        if sum == before {
            return sum / 3.0;
        }
    }
}

/// The weight of the registers that are empty.
fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let mut weight = 1.0;
    let mut sum = x;
    loop {
        x *= x;
        let before = sum;
        sum += x * weight;
        weight += weight;
        if sum == before {
            return sum;
        }
    }
}
