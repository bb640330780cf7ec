//! Bit operations on strings. As in Redis, bit 0 is the most significant bit of the first byte, and
//! bits beyond the end are 0.

pub(crate) mod commands;

use std::ops::Range;

use crate::sys::vector::vectorized;

/// Whether a bit is set.
pub(crate) fn get(bytes: &[u8], position: u64) -> bool {
    let byte = usize::try_from(position / 8).ok().and_then(|byte| bytes.get(byte));
    byte.is_some_and(|byte| byte & mask(position) != 0)
}

/// Sets a bit and returns its previous value. Precondition: the bit is within `bytes`.
pub(crate) fn set(bytes: &mut [u8], position: u64, on: bool) -> bool {
    let byte = &mut bytes[(position / 8) as usize];
    let was = *byte & mask(position) != 0;
    if on {
        *byte |= mask(position);
    } else {
        *byte &= !mask(position);
    }
    was
}

fn mask(position: u64) -> u8 {
    0x80 >> (position % 8)
}

/// A bit range, split at byte boundaries.
struct Cut {
    /// The index of the first byte, and a mask of its bits that are in the range.
    head: (usize, u8),
    whole: Range<usize>,
    /// The same for the last byte, unless it is also the first.
    tail: Option<(usize, u8)>,
}

impl Cut {
    /// `None` for an empty range.
    fn new(bits: &Range<u64>) -> Option<Self> {
        if bits.is_empty() {
            return None;
        }
        let last = bits.end - 1;
        let (first_byte, last_byte) = ((bits.start / 8) as usize, (last / 8) as usize);
        let (head, tail) = (0xff >> (bits.start % 8), 0xff << (7 - last % 8));
        Some(if first_byte == last_byte {
            Self { head: (first_byte, head & tail), whole: 0..0, tail: None }
        } else {
            Self {
                head: (first_byte, head),
                whole: first_byte + 1..last_byte,
                tail: Some((last_byte, tail)),
            }
        })
    }
}

/// Counts the set bits in a range. Precondition: the range is within `bytes`.
pub(crate) fn count(bytes: &[u8], bits: Range<u64>) -> u64 {
    let Some(cut) = Cut::new(&bits) else { return 0 };
    let edge = |(byte, mask): (usize, u8)| u64::from((bytes[byte] & mask).count_ones());
    let (words, rest) = bytes[cut.whole].as_chunks();
    let rest: u64 = rest.iter().map(|byte| u64::from(byte.count_ones())).sum();
    let whole = vectorized(
        #[inline(always)]
        || {
            let mut sum = 0;
            for word in words {
                sum += u64::from(u64::from_ne_bytes(*word).count_ones());
            }
            sum
        },
    );
    edge(cut.head) + whole + rest + cut.tail.map_or(0, edge)
}

/// Finds the first bit in a range that equals `on`. Precondition: the range is within `bytes`.
pub(crate) fn find(bytes: &[u8], bits: Range<u64>, on: bool) -> Option<u64> {
    let cut = Cut::new(&bits)?;
    // XOR with this, so that we always search for a set bit.
    let flip = if on { 0 } else { 0xff };
    let within = |byte: usize, mask: u8| match (bytes[byte] ^ flip) & mask {
        0 => None,
        found => Some(byte as u64 * 8 + u64::from(found.leading_zeros())),
    };
    within(cut.head.0, cut.head.1)
        .or_else(|| {
            let byte = cut.whole.start + find_other_byte(&bytes[cut.whole], flip)?;
            within(byte, 0xff)
        })
        .or_else(|| cut.tail.and_then(|(byte, mask)| within(byte, mask)))
}

/// The position of the first byte that is not `byte`.
fn find_other_byte(bytes: &[u8], byte: u8) -> Option<usize> {
    let pattern = u64::from_le_bytes([byte; 8]);
    let equal = bytes.chunks_exact(8).take_while(|word| word_of(word) == pattern).count() * 8;
    bytes[equal..].iter().position(|&other| other != byte).map(|position| equal + position)
}

fn word_of(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().expect("invariant: a chunk of eight bytes"))
}

/// A binary bitwise operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    And,
    Or,
    Xor,
}

impl Operation {
    /// Applies the operation in place to `left`. Precondition: `right` is not longer than `left`.
    pub(crate) fn join(self, left: &mut [u8], right: &[u8]) {
        let (shared, rest) = left.split_at_mut(right.len());
        match self {
            Self::And => {
                join_with(shared, right, |left, right| left & right);
                rest.fill(0);
            }
            Self::Or => join_with(shared, right, |left, right| left | right),
            Self::Xor => join_with(shared, right, |left, right| left ^ right),
        }
    }

    /// Like four calls of [`Self::join`], but the cache misses of the sources overlap.
    /// Precondition: all have the same length.
    fn join_four(self, left: &mut [u8], rights: [&[u8]; 4]) {
        match self {
            Self::And => join_four_with(left, rights, |left, right| left & right),
            Self::Or => join_four_with(left, rights, |left, right| left | right),
            Self::Xor => join_four_with(left, rights, |left, right| left ^ right),
        }
    }
}

fn join_four_with(left: &mut [u8], [a, b, c, d]: [&[u8]; 4], join: impl Fn(u8, u8) -> u8) {
    vectorized(
        #[inline(always)]
        || {
            let len = left.len();
            let (a, b, c, d) = (&a[..len], &b[..len], &c[..len], &d[..len]);
            for at in 0..len {
                left[at] = join(left[at], join(join(a[at], b[at]), join(c[at], d[at])));
            }
        },
    );
}

/// Combines each byte of `left` with that of `right`, as far as both reach.
fn join_with(left: &mut [u8], right: &[u8], join: impl Fn(u8, u8) -> u8) {
    vectorized(
        #[inline(always)]
        || {
            for (left, right) in left.iter_mut().zip(right) {
                *left = join(*left, *right);
            }
        },
    );
}

/// A BITFIELD type: a big-endian integer that can start at any bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Field {
    signed: bool,
    width: u32,
}

/// What to do with a number that does not fit in its field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Overflow {
    /// Keep the low bits.
    Wrap,
    /// Clamp to the field's range.
    Saturate,
    /// Write nothing.
    Fail,
}

impl Field {
    /// Returns `None` unless `width` is 1 to 64 bits if signed, or 1 to 63 if unsigned, so that
    /// every value fits in an `i64`.
    pub(crate) fn new(signed: bool, width: i64) -> Option<Self> {
        let max = if signed { 64 } else { 63 };
        (1..=max).contains(&width).then_some(Self { signed, width: width as u32 })
    }

    /// In bits.
    pub(crate) fn width(self) -> u32 {
        self.width
    }

    /// The integer whose first bit is at `offset`.
    pub(crate) fn read(self, bytes: &[u8], offset: u64) -> i64 {
        let (covered, shift) = self.place(offset);
        let word = covered.fold(0u128, |word, byte| {
            word << 8 | u128::from(bytes.get(byte).copied().unwrap_or(0))
        });
        self.value_of((word >> shift) as u64)
    }

    /// Writes the low bits of `value` at `offset`. Precondition: the field is within `bytes`.
    pub(crate) fn write(self, bytes: &mut [u8], offset: u64, value: i64) {
        let (covered, shift) = self.place(offset);
        let bytes = &mut bytes[covered];
        let mask = u128::from(self.mask()) << shift;
        let mut word = bytes.iter().fold(0u128, |word, byte| word << 8 | u128::from(*byte));
        word = word & !mask | (value as u128) << shift & mask;
        for byte in bytes.iter_mut().rev() {
            *byte = word as u8;
            word >>= 8;
        }
    }

    /// The value to write for `wanted`, or `None` if it overflows with [`Overflow::Fail`].
    pub(crate) fn fit(self, wanted: i128, overflow: Overflow) -> Option<i64> {
        let (min, max) = match self.signed {
            true => (-1 << (self.width - 1), (1 << (self.width - 1)) - 1),
            false => (0, i128::from(self.mask())),
        };
        if (min..=max).contains(&wanted) {
            return Some(wanted as i64);
        }
        match overflow {
            Overflow::Wrap => Some(self.value_of(wanted as u64)),
            Overflow::Saturate => Some(wanted.clamp(min, max) as i64),
            Overflow::Fail => None,
        }
    }

    /// Widens a number before the overflow check. For an unsigned field, a negative number is
    /// reinterpreted as a very large one.
    pub(crate) fn number(self, given: i64) -> i128 {
        if self.signed { i128::from(given) } else { i128::from(given as u64) }
    }

    /// Whether Redis takes this negative number for too large, because its distance from the
    /// field's maximum overflows. Replication repeats BITFIELD, so the results must be the same.
    pub(crate) fn overflows_upwards(self, given: i64) -> bool {
        self.width < 64 && (self.mask() >> 1).cast_signed().checked_sub(given).is_none()
    }

    fn mask(self) -> u64 {
        u64::MAX >> (64 - self.width)
    }

    /// Interprets the low bits of `word` as a value of this type.
    fn value_of(self, word: u64) -> i64 {
        let unused = 64 - self.width;
        if self.signed { (word << unused) as i64 >> unused } else { (word & self.mask()) as i64 }
    }

    /// The bytes (at most nine) that a field at `offset` spans, and the number of bits after it in
    /// the last one.
    fn place(self, offset: u64) -> (Range<usize>, u64) {
        let end = offset + u64::from(self.width);
        let end_byte = end.div_ceil(8);
        ((offset / 8) as usize..end_byte as usize, end_byte * 8 - end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::random::Random;

    fn bytes(random: &mut Random, len: usize) -> Vec<u8> {
        // The search skips long runs of equal bits.
        (0..len).map(|_| [0, 0, 0, 0xff, 0xff, 0xff, 0x10, 0xef][random.below(8)]).collect()
    }

    #[test]
    fn ranges_are_counted_and_searched_as_bit_by_bit() {
        let mut random = Random::new(1);
        for _ in 0..2_000 {
            let len = random.below(60);
            let bytes = bytes(&mut random, len);
            let ends = [0, 1].map(|_| random.below(len * 8 + 1) as u64);
            let bits = ends[0].min(ends[1])..ends[0].max(ends[1]);
            let set = bits.clone().filter(|&bit| get(&bytes, bit)).count();
            assert_eq!(count(&bytes, bits.clone()), set as u64, "{bits:?} of {bytes:?}");
            for on in [false, true] {
                let found = bits.clone().find(|&bit| get(&bytes, bit) == on);
                assert_eq!(find(&bytes, bits.clone(), on), found, "{bits:?} of {bytes:?}");
            }
        }
    }

    #[test]
    fn all_cpu_levels_give_the_same_bits_at_any_length_and_alignment() {
        let mut random = Random::new(3);
        for len in 0..600 {
            let all = Vec::from_iter((0..2 * len + 64).map(|_| random.next() as u8));
            let (left, right) = all[random.below(64)..][..2 * len].split_at(len);
            let ones: u32 = left.iter().map(|byte| byte.count_ones()).sum();
            crate::sys::vector::at_each_level(|| {
                assert_eq!(count(left, 0..8 * len as u64), u64::from(ones));
                let joined = [Operation::And, Operation::Or, Operation::Xor].map(|operation| {
                    let mut bytes = left.to_vec();
                    operation.join(&mut bytes, right);
                    let rights = [0, 1, 2, 3].map(|start| &all[start..][..len]);
                    let (mut at_once, mut in_turn) = (left.to_vec(), left.to_vec());
                    operation.join_four(&mut at_once, rights);
                    rights.iter().for_each(|right| operation.join(&mut in_turn, right));
                    assert_eq!(at_once, in_turn);
                    bytes
                });
                for (at, (a, b)) in left.iter().zip(right).enumerate() {
                    assert_eq!(joined.each_ref().map(|it| it[at]), [a & b, a | b, a ^ b]);
                }
            });
        }
    }

    #[test]
    fn a_field_is_read_and_written_as_bit_by_bit() {
        let mut random = Random::new(2);
        for _ in 0..2_000 {
            let mut bytes = bytes(&mut random, 20);
            let signed = random.below(2) == 0;
            let field = Field::new(signed, 1 + random.below(63) as i64).unwrap();
            let offset = random.below(80) as u64;
            let value = (random.next() << 1 | random.next()) as i64;
            let mut expected = bytes.clone();
            for bit in 0..u64::from(field.width) {
                let on = value >> bit & 1 == 1;
                set(&mut expected, offset + u64::from(field.width) - 1 - bit, on);
            }
            field.write(&mut bytes, offset, value);
            assert_eq!(bytes, expected, "{field:?} at {offset}");
            assert_eq!(Some(field.read(&bytes, offset)), field.fit(value.into(), Overflow::Wrap));
        }
        let wide = Field::new(true, 64).unwrap();
        let mut bytes = [0; 9];
        for value in [i64::MIN, -1, 0, i64::MAX] {
            wide.write(&mut bytes, 5, value);
            assert_eq!(wide.read(&bytes, 5), value);
        }
        assert_eq!(wide.read(&[0xff], 4), 0xf << 60);
        assert_eq!(wide.read(&[0xff], 4_000), 0);
    }

    #[test]
    fn overflow_follows_the_chosen_mode() {
        let (byte, signed) = (Field::new(false, 8).unwrap(), Field::new(true, 8).unwrap());
        for (field, wanted, wrapped, saturated) in [
            (byte, 255, 255, 255),
            (byte, 256, 0, 255),
            (byte, -1, 255, 0),
            (signed, 127, 127, 127),
            (signed, 128, -128, 127),
            (signed, -129, 127, -128),
        ] {
            assert_eq!(field.fit(wanted, Overflow::Wrap), Some(wrapped));
            assert_eq!(field.fit(wanted, Overflow::Saturate), Some(saturated));
            let fits = wrapped == saturated;
            assert_eq!(field.fit(wanted, Overflow::Fail), fits.then_some(wrapped));
        }
        for (signed, width) in [(true, 0), (true, 65), (false, 64), (false, -1)] {
            assert_eq!(Field::new(signed, width), None);
        }
    }

    #[test]
    fn the_shorter_string_counts_as_zeros_beyond_its_end() {
        for (operation, expected) in [
            (Operation::And, [0b1000, 0, 0]),
            (Operation::Or, [0b1110, 0xff, 0x01]),
            (Operation::Xor, [0b0110, 0xff, 0x01]),
        ] {
            let mut left = [0b1100, 0xff, 0x01];
            operation.join(&mut left, &[0b1010]);
            assert_eq!(left, expected);
        }
    }
}
