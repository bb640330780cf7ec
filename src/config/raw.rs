//! Represents arbitrary bytes as text. Settings are strings without control characters, but a
//! password in a file may contain any byte. Each such byte is mapped to one of the last 256 Unicode
//! code points, which have no assigned meaning.

const FIRST: u32 = 0x10_ff00;

pub(super) fn encode_byte(byte: u8) -> char {
    char::from_u32(FIRST + u32::from(byte)).expect("invariant: Unicode ends 255 behind the first")
}

/// The byte that a character encodes, if any.
pub(super) fn byte_of(c: char) -> Option<u8> {
    u8::try_from(u32::from(c).checked_sub(FIRST)?).ok()
}

/// Encodes bytes as text. [`bytes`] is the inverse.
pub(crate) fn text(bytes: &[u8]) -> String {
    escaped(bytes, char::is_control)
}

/// Like [`text`], with line ends and other control characters left as they are.
pub(super) fn lines(bytes: &[u8]) -> String {
    escaped(bytes, |_| false)
}

fn escaped(bytes: &[u8], is_hidden: fn(char) -> bool) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match is_hidden(c) || byte_of(c).is_some() {
                true => text.extend(c.encode_utf8(&mut [0; 4]).bytes().map(encode_byte)),
                false => text.push(c),
            }
        }
        text.extend(chunk.invalid().iter().copied().map(encode_byte));
    }
    text
}

/// Decodes the text of a setting to bytes.
pub(crate) fn bytes(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    for c in text.chars() {
        match byte_of(c) {
            Some(byte) => bytes.push(byte),
            None => bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    bytes
}

#[test]
fn any_bytes_come_back_and_plain_text_stays() {
    let all: Vec<u8> = (0..=255).collect();
    for given in [&all[..], b"caf\xe9", "\u{10ff41}\u{85}".as_bytes()] {
        assert_eq!(bytes(&text(given)), given);
        assert_eq!(bytes(&lines(given)), given);
        assert!(!text(given).contains(char::is_control));
    }
    assert_eq!(text("caf\u{e9} \\x".as_bytes()), "caf\u{e9} \\x");
}
