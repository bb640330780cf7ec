//! The dense encoding: 6-bit registers, packed from the lowest bit of the first byte.

use super::{Histogram, REGISTERS};
use crate::sys::vector::vectorized;

const BITS: usize = 6;
const MAX: u32 = (1 << BITS) - 1;

pub(crate) const BYTES: usize = REGISTERS * BITS / 8;

/// Four registers fill three bytes.
const GROUP_BYTES: usize = 3;
const GROUP: usize = 4;
const GROUPS: usize = REGISTERS / GROUP;

/// Raises a register to at least `value`, and returns whether it changed. Precondition: `registers`
/// is [`BYTES`] long.
pub(crate) fn raise(registers: &mut [u8], register: usize, value: u8) -> bool {
    let at = register / GROUP * GROUP_BYTES;
    let shift = register % GROUP * BITS;
    let group = &mut registers[at..at + GROUP_BYTES];
    let word = word_of(group);
    let value = u32::from(value);
    if word >> shift & MAX >= value {
        return false;
    }
    let raised = word & !(MAX << shift) | value << shift;
    group.copy_from_slice(&raised.to_le_bytes()[..GROUP_BYTES]);
    true
}

/// One byte per register, in one plane for each position within a group. Vector instructions can
/// convert to and from that without interleaving the bytes.
pub(crate) struct Unpacked(Box<[[u8; GROUPS]; GROUP]>);

impl Default for Unpacked {
    fn default() -> Self {
        Self(Box::new([[0; GROUPS]; GROUP]))
    }
}

impl Unpacked {
    pub(crate) fn get(&self, register: usize) -> u8 {
        self.0[register % GROUP][register / GROUP]
    }

    pub(crate) fn raise(&mut self, register: usize, value: u8) {
        self.0[register % GROUP][register / GROUP] = value.max(self.get(register));
    }

    /// Raises each register to that of `packed`, which must be [`BYTES`] long.
    pub(crate) fn merge_from(&mut self, packed: &[u8]) {
        vectorized(
            #[inline(always)]
            || merge_from(&mut self.0, packed),
        );
    }

    /// Raises each register of `packed`, which must be [`BYTES`] long.
    pub(crate) fn merge_into(&self, packed: &mut [u8]) {
        vectorized(
            #[inline(always)]
            || merge_into(&self.0, packed),
        );
    }

    pub(crate) fn histogram(&self) -> Histogram {
        // Most registers have the same few values, whose increments would wait for each other.
        let mut parts = [[0; 64]; 8];
        for values in self.0.as_flattened().as_chunks::<8>().0 {
            for (part, value) in parts.iter_mut().zip(values) {
                part[usize::from(value % 64)] += 1;
            }
        }
        std::array::from_fn(|value| parts.iter().map(|part| part[value]).sum())
    }
}

#[inline(always)]
fn merge_from(planes: &mut [[u8; GROUPS]; GROUP], packed: &[u8]) {
    for (at, group) in packed.as_chunks().0[..GROUPS].iter().enumerate() {
        (planes[0][at], planes[1][at], planes[2][at], planes[3][at]) = maxima(planes, at, group);
    }
}

#[inline(always)]
fn merge_into(planes: &[[u8; GROUPS]; GROUP], packed: &mut [u8]) {
    for (at, group) in packed.as_chunks_mut().0[..GROUPS].iter_mut().enumerate() {
        let (a, b, c, d) = maxima(planes, at, group);
        (group[0], group[1], group[2]) = (a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2);
    }
}

/// For each register of a group, the greater of its unpacked and its packed value.
#[inline(always)]
fn maxima(
    planes: &[[u8; GROUPS]; GROUP],
    at: usize,
    &[low, middle, high]: &[u8; GROUP_BYTES],
) -> (u8, u8, u8, u8) {
    (
        planes[0][at].max(low & 63),
        planes[1][at].max((low >> 6 | middle << 2) & 63),
        planes[2][at].max((middle >> 4 | high << 4) & 63),
        planes[3][at].max(high >> 2),
    )
}

fn word_of(group: &[u8]) -> u32 {
    u32::from_le_bytes([group[0], group[1], group[2], 0])
}
