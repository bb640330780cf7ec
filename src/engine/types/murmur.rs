//! MurmurHash64A by Austin Appleby, with which Redis hashes into HyperLogLogs and Bloom filters.

pub(super) const MULTIPLIER: u64 = 0xc6a4_a793_5bd1_e995;

pub(super) fn murmur(bytes: &[u8], seed: u64) -> u64 {
    const M: u64 = MULTIPLIER;
    const R: u32 = 47;
    let mut hash = seed ^ (bytes.len() as u64).wrapping_mul(M);
    let words = bytes.chunks_exact(8);
    let tail = words.remainder();
    for word in words {
        let word = u64::from_le_bytes(word.try_into().expect("invariant: eight bytes"));
        let word = word.wrapping_mul(M);
        hash = (hash ^ (word ^ word >> R).wrapping_mul(M)).wrapping_mul(M);
    }
    if !tail.is_empty() {
        let mut word = [0; 8];
        word[..tail.len()].copy_from_slice(tail);
        hash = (hash ^ u64::from_le_bytes(word)).wrapping_mul(M);
    }
    hash = (hash ^ hash >> R).wrapping_mul(M);
    hash ^ hash >> R
}
