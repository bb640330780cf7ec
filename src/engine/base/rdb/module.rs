//! The framing of module types: an id, then tagged fields up to [`END`].

pub const END: u64 = 0;
pub const SIGNED: u64 = 1;
pub const UNSIGNED: u64 = 2;
pub const FLOAT: u64 = 3;
pub const DOUBLE: u64 = 4;
pub const STRING: u64 = 5;

const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The type name in an id, which has nine 6-bit characters above a 10-bit version.
pub fn name(id: u64) -> String {
    (0..9).map(|at| char::from(LETTERS[(id >> (58 - 6 * at) & 63) as usize])).collect()
}
