//! Frames captured from the first release. We must still decode them, and must encode exactly the
//! same bytes for such nodes.

use super::*;

/// Member 4, at 127.0.0.1:22102, dials member 1.
const HELLO: &str = "\
    4d665031800000000000000000000000d1ecca110000000002000000000000003132372e302e302e313a323231\
    303200000000000000000000000000000000000000000000000000227235dc9105c56ae51db1ea229287a7aec5\
    21fc24b7152c8f000000c0ffffff0000000000000000897c2be801720fcad4920e3058bfe1da04000000000000\
    00010000000000000000000000000000000000000000000000";

/// Member 4 acknowledges entry 6.
const ACCEPTED: &str = "\
    4d66503170000000000000000000000095956d4000000000020000000000000002000000000000000000000000\
    000000e51db1ea229287a7aec521fc24b7152c0400000000000000010000000000000001000000000000000600\
    000000000000040000000000000000000000000000000000000000000000000000000000000000000000000000\
    000000000000000000";

/// Member 4 forwards a batch: SET a b.
const FORWARD: &str = "\
    4d665031700000003000000000000000c03af78400000000020000000000000002000000000000000000000000\
    000000e51db1ea229287a7aec521fc24b7152c0400000000000000010000000000000001000000000000000700\
    0000000000000100000000000000240000009a34e62b0000000000000000000000000000000000000000000000\
    000000000000000000ba00000002000000010000000100000061620000ecffffff04000000f4ffffff02000000\
    000000000000000000000000";

/// Member 1 replicates that batch.
const APPEND: &str = "\
    4d665031c00000003000000000000000dc6b7ded00000000020000000000000007000000000000000100000000\
    00000072b9368aa2010000f8b5b5989e78a1f40100000000000000040000000000000000000000000000000100\
    000000000000240000009a34e62b000000000000000002000000000000000000000000000000e51db1ea229287\
    a7aec521fc24b7152c010000000000000004000000000000000100000000000000040000000000000006000000\
    0000000001000000000000000600000000000000000000000000000050ffffff010000000000000000000000ba\
    00000002000000010000000100000061620000ecffffff04000000f4ffffff0200000000000000000000000000\
    0000";

fn bytes(hex: &str) -> AlignedVec {
    let digits = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let all: Vec<u8> = (0..hex.len()).step_by(2).map(digits).collect();
    let mut bytes = AlignedVec::new();
    bytes.extend_from_slice(&all);
    bytes
}

#[test]
fn a_hello_of_the_first_release_differs_by_the_level_alone() {
    let Ok(Frame::Hello(hello, level)) = decode(bytes(HELLO)) else { panic!("not a hello") };
    assert_eq!(level, Level::FIRST);
    assert_eq!((&hello.slot[..], hello.member, hello.to), ("127.0.0.1:22102", 4, 1));
    assert_eq!(hello.purpose, Purpose::Consensus);
    let mut said = flatten(&encode_hello(&hello, Level::HIGHEST));
    assert_eq!(said[LEVEL_AT..PREFIX_BYTES], Level::HIGHEST.to_hello().to_le_bytes());
    said[LEVEL_AT..PREFIX_BYTES].fill(0);
    assert_eq!(said, bytes(HELLO)[..]);
}

#[test]
fn messages_are_those_of_the_first_release() {
    for hex in [ACCEPTED, FORWARD, APPEND] {
        let Ok(Frame::Raft { cluster, message }) = decode(bytes(hex)) else { panic!("{hex}") };
        assert_eq!(flatten(&encode_message(cluster, message)), bytes(hex)[..]);
    }
}
