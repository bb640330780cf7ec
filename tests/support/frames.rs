//! Stores a string or hash in the compressed form at once, without waiting for the leader's sweep.

/// The id of the empty dictionary: its XXH3 hash, without the lowest bit.
const EMPTY_DICTIONARY: u64 = 0x2d06_8005_38d3_94c2 >> 1;

/// A zstd frame with one block that holds up to 128 KiB as they are.
fn frame(bytes: &[u8]) -> Vec<u8> {
    let block = ((bytes.len() as u32) << 3 | 1).to_le_bytes();
    [&b"\x28\xb5\x2f\xfd\x00\x40"[..], &block[..3], bytes].concat()
}

/// The arguments that add a hash with these fields and values to the second of the [`commands`].
pub fn hash<'a>(key: &[u8], strings: impl IntoIterator<Item = &'a [u8]>) -> [Vec<u8>; 2] {
    let mut base = Vec::new();
    for string in strings {
        let mut len = string.len();
        while len >= 0x80 {
            base.push(len as u8 | 0x80);
            len >>= 7;
        }
        base.push(len as u8);
        base.extend_from_slice(string);
    }
    [key.to_vec(), base.chunks(16 << 10).flat_map(frame).collect()]
}

/// The commands that compress the keys of database 0 that still have these values. The reply to
/// the second is their number. The first makes the table alternate between its two dictionaries.
pub fn commands<'a>(pairs: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) -> [Vec<Vec<u8>>; 2] {
    let words = |line: &str| Vec::from_iter(line.split(' ').map(|it| it.as_bytes().to_vec()));
    let mut values = words(&format!("RAFT.COMPRESS VALUES 0 {EMPTY_DICTIONARY}"));
    values.extend(pairs.into_iter().flat_map(|(key, value)| [key.to_vec(), frame(value)]));
    [words("RAFT.COMPRESS DICTIONARY 0 0 "), values]
}
