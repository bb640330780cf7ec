//! Reads the files that users write: configuration, ACL files, node lists, secrets and PEM files.
//!
//! Editors and shells save the same text in different ways, and every parser gets the same bytes
//! for all of them. Nodes of different versions must derive the same key from a cluster secret
//! file, so the decoding of a file that is valid today must never change.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// The size limit for a file that is written by hand. A larger one is probably the wrong file.
pub(crate) const BYTES_MAX: u64 = 4 << 20;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Reads a file as UTF-8 with LF line endings and no byte order mark. Invalid UTF-8 is preserved,
/// because comments and passwords may contain any bytes.
///
/// Fails with [`ErrorKind::FileTooLarge`] if the file exceeds `bytes_max`.
pub(crate) fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    read_from(File::open(path)?, bytes_max)
}

/// Like [`read`], for a file that is already open, such as stdin.
pub(crate) fn read_from(file: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    // A device or pipe may report no length, or never end.
    let mut bytes = Vec::new();
    file.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let message = format!("the file is longer than {bytes_max} bytes");
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    Ok(decode(bytes))
}

/// Reads a file of at most 4 MiB as text with LF line endings. Invalid UTF-8 becomes U+FFFD.
pub fn read_lossy(path: &Path) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&read(path, BYTES_MAX)?).into_owned())
}

/// Reads a file of passwords or secrets, one on each line. Blank lines and the whitespace around a
/// secret are dropped, since editors add them unseen. No error quotes the content.
pub(crate) fn read_secrets(path: &Path) -> io::Result<Vec<String>> {
    secrets_of(&read(path, BYTES_MAX)?)
}

fn secrets_of(bytes: &[u8]) -> io::Result<Vec<String>> {
    let secret = |(line, number): (&[u8], usize)| match str::from_utf8(line) {
        // Text has NUL bytes if it is UTF-16 without a byte order mark.
        Ok(text) if !text.contains('\0') => Ok(text.trim().to_owned()),
        _ => {
            let message = format!("line {number} is not UTF-8 text; save the file as UTF-8");
            Err(io::Error::new(ErrorKind::InvalidData, message))
        }
    };
    let lines = bytes.split(|byte| *byte == b'\n').zip(1..).map(secret);
    lines.filter(|line| !line.as_ref().is_ok_and(String::is_empty)).collect()
}

fn decode(bytes: Vec<u8>) -> Vec<u8> {
    let utf8 = match bytes[..] {
        [0xff, 0xfe, ..] => from_utf16(&bytes, u16::from_le_bytes),
        [0xfe, 0xff, ..] => from_utf16(&bytes, u16::from_be_bytes),
        _ => bytes,
    };
    let mut rest = &utf8[..];
    while let Some(after) = rest.strip_prefix(BYTE_ORDER_MARK) {
        rest = after;
    }
    // A CR ends a line even in a file that also has LFs, or a comment could hide the next line.
    let mut text = Vec::with_capacity(rest.len());
    while let [byte, after @ ..] = rest {
        match (byte, after) {
            (b'\r', [b'\n', ..]) => {}
            (b'\r', _) => text.push(b'\n'),
            _ => text.push(*byte),
        }
        rest = after;
    }
    text
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Vec<u8> {
    let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
    String::from_utf16_lossy(&units).into_bytes()
}

/// The ways in which editors save a text.
#[cfg(test)]
pub(crate) fn encodings(text: &str) -> Vec<Vec<u8>> {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    vec![
        text.into(),
        text.replace('\n', "\r").into(),
        text.replacen('\n', "\r", 1).into(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        format!("\u{feff}{windows}").into(),
        windows.into(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_decodes_to_the_same_bytes() {
        for text in ["", "no line ending", "# caf\u{e9} \u{1f980}\nport 1\n\nname a\n"] {
            for bytes in encodings(text) {
                assert_eq!(decode(bytes.clone()), text.as_bytes(), "{bytes:?}");
            }
        }
    }

    #[test]
    fn other_bytes_are_preserved() {
        for bytes in [&b" caf\xe9\t\n"[..], b"a\0b\0", "a\n\u{feff}b".as_bytes()] {
            assert_eq!(decode(bytes.to_vec()), bytes);
        }
    }

    #[test]
    fn secrets_lose_the_whitespace_around_them() {
        for text in ["a b\nc", "a b \t\nc\u{a0}\n", "\n  a b\n\nc\n  \n", "a b\nc\n "] {
            for bytes in encodings(text) {
                assert_eq!(secrets_of(&decode(bytes)).unwrap(), ["a b", "c"], "{text:?}");
            }
        }
        for bytes in [&b"a\ncaf\xe9"[..], b"\na\0b\0"] {
            assert!(secrets_of(bytes).unwrap_err().to_string().starts_with("line 2 is not UTF-8"));
        }
    }

    #[test]
    fn an_endless_file_is_refused() {
        assert_eq!(read(Path::new("/dev/zero"), 9).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }
}
