//! Redis's CRC-64: the Jones polynomial 0xad93d23594c935a9, reflected, with an initial value of 0.
//!
//! The `crc` and `crc-fast` crates compute the same checksum, but are slower on the few-byte pieces
//! in which an RDB file is mostly read. 10 bytes take 11 ns here and 38 ns with `crc`, and 16 bytes
//! take three times as long with `crc-fast`.

use crate::sys::vector::fold_crc;

/// The polynomial with its bits reflected.
const POLYNOMIAL: u64 = 0x95ac_9329_ac4b_c9b5;

/// Bytes processed per step. This gives about 1.5 GB/s, compared with 0.4 GB/s byte by byte.
const STEP: usize = 8;

/// `TABLES[i][byte]` is the CRC of `byte` followed by `i` zero bytes.
static TABLES: [[u64; 256]; STEP] = tables();

/// The powers of x that move the halves of a lane ahead by 512 bits. A product of reflected factors
/// is shifted by one bit, which the exponents make up for.
const FOLD_FACTORS: [u64; 2] = [times_x(1 << 63, 512 + 64 - 1), times_x(1 << 63, 512 - 1)];

/// Multiplies by a power of x, modulo the polynomial.
const fn times_x(mut crc: u64, mut exponent: u32) -> u64 {
    while exponent > 0 {
        crc = if crc & 1 == 1 { crc >> 1 ^ POLYNOMIAL } else { crc >> 1 };
        exponent -= 1;
    }
    crc
}

const fn tables() -> [[u64; 256]; STEP] {
    let mut tables = [[0; 256]; STEP];
    let mut byte = 0;
    while byte < 256 {
        tables[0][byte] = times_x(byte as u64, 8);
        byte += 1;
    }
    let mut table = 1;
    while table < STEP {
        let mut byte = 0;
        while byte < 256 {
            let crc = tables[table - 1][byte];
            tables[table][byte] = crc >> 8 ^ tables[0][(crc & 0xff) as usize];
            byte += 1;
        }
        table += 1;
    }
    tables
}

pub(crate) fn checksum(bytes: &[u8]) -> u64 {
    update(0, bytes)
}

/// Extends the checksum `crc` with `bytes`.
pub(crate) fn update(crc: u64, bytes: &[u8]) -> u64 {
    if let (blocks @ [_, _, ..], rest) = bytes.as_chunks()
        && let Some(folded) = fold_crc(crc, blocks, FOLD_FACTORS)
    {
        return by_table(by_table(0, &folded), rest);
    }
    by_table(crc, bytes)
}

fn by_table(mut crc: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<STEP>();
    for word in words {
        let mixed = (crc ^ u64::from_le_bytes(*word)).to_le_bytes();
        // A loop would make unoptimised builds several times slower.
        crc = TABLES[7][mixed[0] as usize]
            ^ TABLES[6][mixed[1] as usize]
            ^ TABLES[5][mixed[2] as usize]
            ^ TABLES[4][mixed[3] as usize]
            ^ TABLES[3][mixed[4] as usize]
            ^ TABLES[2][mixed[5] as usize]
            ^ TABLES[1][mixed[6] as usize]
            ^ TABLES[0][mixed[7] as usize];
    }
    rest.iter().fold(crc, |crc, byte| crc >> 8 ^ TABLES[0][usize::from(crc as u8 ^ byte)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksums_are_those_of_the_catalogue() {
        assert_eq!(checksum(b"123456789"), 0xe9c6_d914_c4b8_d9ca);
        assert_eq!(checksum(b""), 0);
        let mut random = crate::base::random::Random::new(1);
        let bytes = Vec::from_iter((0..600).map(|_| random.next() as u8));
        for len in 0..bytes.len() {
            let slow = |crc: u64, byte: &u8| {
                (0..8).fold(crc ^ u64::from(*byte), |crc, _| (crc >> 1) ^ (POLYNOMIAL * (crc & 1)))
            };
            assert_eq!(checksum(&bytes[..len]), bytes[..len].iter().fold(0, slow));
            assert_eq!(checksum(&bytes[..len]), by_table(0, &bytes[..len]));
            assert_eq!(update(checksum(&bytes[..len]), &bytes[len..]), checksum(&bytes));
        }
    }
}
