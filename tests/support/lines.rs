//! Parses the command lines in the tables of `tests/upgrade/formats`.

/// Splits a line into arguments. One in double quotes may contain spaces and the escapes `\n`,
/// `\"`, `\\` and `\xHH`.
pub fn words(line: &str) -> Vec<Vec<u8>> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while !rest.is_empty() {
        let word = match rest.strip_prefix('"') {
            Some(quoted) => {
                let (word, behind) = unquote(quoted);
                rest = behind;
                word
            }
            None => {
                let (word, behind) = rest.split_once(' ').unwrap_or((rest, ""));
                rest = behind;
                word.as_bytes().to_vec()
            }
        };
        words.push(word);
        rest = rest.trim_start();
    }
    words
}

/// The argument up to its closing quote, and the rest of the text.
fn unquote(text: &str) -> (Vec<u8>, &str) {
    let mut word = Vec::new();
    let mut at = 0;
    let bytes = text.as_bytes();
    loop {
        match bytes[at] {
            b'"' => return (word, &text[at + 1..]),
            b'\\' if bytes[at + 1] == b'x' => {
                word.push(u8::from_str_radix(&text[at + 2..at + 4], 16).unwrap());
                at += 4;
            }
            b'\\' => {
                word.push(if bytes[at + 1] == b'n' { b'\n' } else { bytes[at + 1] });
                at += 2;
            }
            byte => {
                word.push(byte);
                at += 1;
            }
        }
    }
}
