//! Shows arbitrary bytes as text that is safe in a terminal.

/// Keeps printable UTF-8. Everything else gets a backslash escape, including invisible characters
/// and those that change the direction of the text.
pub(crate) fn printable(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    let escape =
        |text: &mut String, bytes: &[u8]| text.extend(bytes.escape_ascii().map(char::from));
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            // `escape_debug` keeps a combining mark only if it has something to combine with.
            let probe = || String::from_iter(text.chars().last().into_iter().chain([character]));
            if !character.is_ascii() && probe().escape_debug().last() == Some(character) {
                text.push(character);
            } else {
                escape(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
        escape(&mut text, chunk.invalid());
    }
    text
}

#[test]
fn only_visible_text_is_kept() {
    for text in ["plain:1", "café", "cafe\u{301}", "用户:7", "हिन्दी", "🦀"] {
        assert_eq!(printable(text.as_bytes()), text);
    }
    assert_eq!(printable(b"a\n\x1b\xff\\"), r"a\n\x1b\xff\\");
    assert_eq!(printable("\u{9b}\u{202e}\u{a0}".as_bytes()), r"\xc2\x9b\xe2\x80\xae\xc2\xa0");
}
