//! The hash slot of a key, as in Redis Cluster.

pub(crate) use crate::shard::Layout;
pub use crate::shard::SLOT_COUNT;
use crate::shard::SlotSet;

/// A set of hash slots with a constant-time lookup.
pub(in crate::engine) struct SlotBits([u64; SLOT_COUNT as usize / 64]);

impl Default for SlotBits {
    fn default() -> Self {
        Self([0; _])
    }
}

impl SlotBits {
    pub(crate) fn of(slots: &SlotSet) -> Self {
        let mut bits = Self::default();
        slots.iter().for_each(|slot| bits.0[usize::from(slot / 64)] |= 1 << (slot % 64));
        bits
    }

    #[inline]
    pub(crate) fn contains(&self, slot: u16) -> bool {
        self.0[usize::from(slot % SLOT_COUNT / 64)] >> (slot % 64) & 1 != 0
    }
}

/// Selects the keys of some hash slots, in all databases.
pub(in crate::engine) struct SlotFilter {
    bits: SlotBits,
    layout: Layout,
}

impl SlotFilter {
    pub(crate) fn new(slots: &SlotSet, layout: Layout) -> Box<Self> {
        Box::new(Self { bits: SlotBits::of(slots), layout })
    }

    #[inline]
    pub(crate) fn covers(&self, database: u8, key: &[u8]) -> bool {
        self.bits.contains(self.layout.slot(database, key))
    }

    /// Whether no key of this database can be selected.
    pub(crate) fn excludes(&self, database: u8) -> bool {
        self.layout.whole_slot(database).is_some_and(|slot| !self.bits.contains(slot))
    }
}

impl Layout {
    #[inline]
    pub(crate) fn slot(self, database: u8, key: &[u8]) -> u16 {
        self.whole_slot(database).unwrap_or_else(|| key_slot(key))
    }

    /// Like [`Self::whole_slot`], for a database of a file or another server.
    pub(crate) fn imported_whole_slot(self, database: u64) -> Option<u16> {
        self.whole_slot(database.try_into().ok()?)
    }

    pub(crate) fn imported_slot(self, database: u64, key: &[u8]) -> u16 {
        self.imported_whole_slot(database).unwrap_or_else(|| key_slot(key))
    }
}

/// The hash slot of a key. If the key has a hash tag (`{...}`), only the tag is hashed.
#[inline(never)]
pub fn key_slot(key: &[u8]) -> u16 {
    match crc16::<true>(key) {
        Ok(crc) => crc % SLOT_COUNT,
        Err(open) => tagged_slot(key, open),
    }
}

/// `open` is the position of the key's first `{`.
#[inline(never)]
fn tagged_slot(key: &[u8], open: usize) -> u16 {
    // A tag that is only a few bytes long is hashed on the way to its end.
    let mut crc = 0;
    for (len, byte) in key.iter().skip(open + 1).take(SHORT_TAG_BYTES + 1).enumerate() {
        match (len, byte) {
            (0, b'}') => break,
            (_, b'}') => return crc % SLOT_COUNT,
            _ => {
                crc = crc << 8 ^ CRC16[BLOCK_BYTES - 1][usize::from((crc >> 8) as u8 ^ byte)] as u16
            }
        }
    }
    long_tag_slot(key, open)
}

#[inline(never)]
fn long_tag_slot(key: &[u8], open: usize) -> u16 {
    crc16::<false>(tag_at(key, open).unwrap_or(key)).unwrap_or_default() % SLOT_COUNT
}

/// The slot of all keys that a glob pattern can match, if its literal start determines it.
pub(in crate::engine) fn pattern_slot(pattern: &[u8]) -> Option<u16> {
    let Some(end) = pattern.iter().position(|byte| b"*?[\\".contains(byte)) else {
        return Some(key_slot(pattern));
    };
    let start = &pattern[..end];
    tag_at(start, memchr::memchr(b'{', start)?).map(|_| key_slot(start))
}

fn tag_at(key: &[u8], open: usize) -> Option<&[u8]> {
    let rest = key.get(open + 1..)?;
    rest.get(..memchr::memchr(b'}', rest)?).filter(|tag| !tag.is_empty())
}

/// CRC-16/XMODEM, as required by
/// <https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/>. With
/// `STOPS_AT_BRACE`, fails with the position of the first `{` if there is one.
///
/// The CRC of a block is the XOR of one table entry per byte. Leading zeros do not change it, so
/// the incomplete block goes first.
#[inline(always)]
fn crc16<const STOPS_AT_BRACE: bool>(bytes: &[u8]) -> Result<u16, usize> {
    let (mut odd, mut blocks) = bytes.as_rchunks::<BLOCK_BYTES>();
    let mut crc = 0;
    if !odd.is_empty() {
        crc = take::<8>(&mut odd) ^ take::<4>(&mut odd) ^ take::<2>(&mut odd) ^ take::<1>(&mut odd);
    }
    loop {
        if STOPS_AT_BRACE && crc >= BRACE {
            let from_end =
                BLOCK_BYTES * (blocks.len() + 1) - (crc / BRACE).trailing_zeros() as usize;
            return Err(bytes.len() - from_end);
        }
        let Some(block) = blocks.split_off_first() else { return Ok(crc as u16) };
        crc = (sum(&(crc as u16).to_be_bytes(), &CRC16) % BRACE) ^ sum(block, &CRC16);
    }
}

/// The sum of the first `LEN` bytes of the end of a block, or 0 if there are fewer. A constant
/// length needs no loop.
#[inline(always)]
fn take<const LEN: usize>(end: &mut &[u8]) -> u32 {
    let Some((piece, rest)) = end.split_first_chunk::<LEN>() else { return 0 };
    let tables = &CRC16[BLOCK_BYTES - std::mem::replace(end, rest).len()..];
    sum(piece, &tables[..LEN])
}

#[inline(always)]
fn sum<const LEN: usize>(bytes: &[u8; LEN], tables: &[[u32; 256]]) -> u32 {
    (0..LEN).fold(0, |crc, at| crc ^ tables[at][usize::from(bytes[at])])
}

const BLOCK_BYTES: usize = 16;
const SHORT_TAG_BYTES: usize = 4;

/// The lowest of the bits that mark a `{`. There is one for each position in a block.
const BRACE: u32 = 1 << 16;

/// `CRC16[position][byte]` is the CRC of a block with only this byte, and its mark if it is a `{`.
static CRC16: [[u32; 256]; BLOCK_BYTES] = {
    let mut tables = [[0; 256]; BLOCK_BYTES];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = (byte as u16) << 8;
        let mut bit = 0;
        while bit < 8 * BLOCK_BYTES {
            crc = if crc & 0x8000 == 0 { crc << 1 } else { crc << 1 ^ 0x1021 };
            let position = BLOCK_BYTES - 1 - bit / 8;
            let mark = if byte == b'{' as usize { BRACE << position } else { 0 };
            tables[position][byte] = crc as u32 | mark;
            bit += 1;
        }
        byte += 1;
    }
    tables
};

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values come from CLUSTER KEYSLOT on redis-server.
    #[test]
    fn slots_are_those_of_redis() {
        let cases: [(&[u8], u16); 8] = [
            (b"", 0),
            (b"123456789", 12739),
            (b"foo", 12182),
            (b"{foo}bar", 12182),
            (b"a{foo}{bar}", 12182),
            (b"{}foo", 9500),
            (b"{foo", 13308),
            (b"foo}", 15679),
        ];
        for (key, slot) in cases {
            assert_eq!(key_slot(key), slot, "{}", key.escape_ascii());
        }
    }

    #[test]
    fn blocks_give_the_same_slot_as_bits() {
        let by_bits = |bytes: &[u8]| {
            let shift = |crc: u16, _| if crc >> 15 == 0 { crc << 1 } else { crc << 1 ^ 0x1021 };
            let add = |crc, byte: &u8| (0..8).fold(crc ^ u16::from(*byte) << 8, shift);
            bytes.iter().fold(0, add) % SLOT_COUNT
        };
        for len in 0..40u8 {
            // These bytes differ from a brace in one bit.
            let plain: Vec<u8> =
                (0..len).map(|it| [0xfb, b'z', 0, b'|'][it as usize % 4]).collect();
            assert_eq!(key_slot(&plain), by_bits(&plain));
            for (open, close) in (0..plain.len()).flat_map(|end| (0..end).map(move |it| (it, end)))
            {
                let mut key = plain.clone();
                (key[open], key[close]) = (b'{', b'}');
                let hashed = if close == open + 1 { &key[..] } else { &key[open + 1..close] };
                assert_eq!(key_slot(&key), by_bits(hashed), "{}", key.escape_ascii());
                key[close] = b'{';
                assert_eq!(key_slot(&key), by_bits(&key), "{}", key.escape_ascii());
                key.push(b'}');
                assert_eq!(key_slot(&key), by_bits(&key[open + 1..plain.len()]));
            }
        }
    }
}
