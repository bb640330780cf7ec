//! Prints and parses long strings in steps, because a full node has no room for copies of them.

use std::borrow::Cow;
use std::collections::VecDeque;

use super::print::printed;
use crate::engine::base::rdb::Writer;

/// The length from which a string is long, and the size of a step.
pub(super) const LONG_BYTES: usize = 64 << 10;

pub(super) fn write(string: &[u8], out: &mut Writer) {
    out.byte(b'"');
    for step in string.chunks(LONG_BYTES) {
        let quoted = printed(|it| it.string(step));
        out.raw(&quoted[1..quoted.len() - 1]);
    }
    out.byte(b'"');
}

/// The long strings of a text, without their quotes.
#[derive(Default)]
pub(super) struct Literals<'a> {
    /// Each with its number among all strings.
    long: VecDeque<(usize, &'a str)>,
    seen: usize,
}

impl<'a> Literals<'a> {
    /// Also returns the text with empty strings in their place.
    pub(crate) fn extract(text: &'a str) -> (Self, Cow<'a, str>) {
        let (mut found, mut rest) = (Self::default(), String::new());
        if text.len() < LONG_BYTES {
            return (found, text.into());
        }
        let (mut copied, mut count, mut open, mut escaped) = (0, 0, None, None);
        for at in memchr::memchr2_iter(b'"', b'\\', text.as_bytes()) {
            match (text.as_bytes()[at], open) {
                _ if escaped == Some(at) => {}
                (b'\\', _) => escaped = Some(at + 1),
                (_, None) => open = Some(at + 1),
                (_, Some(start)) => {
                    (open, count) = (None, count + 1);
                    if at - start >= LONG_BYTES {
                        found.long.push_back((count, &text[start..at]));
                        rest.push_str(&text[copied..start]);
                        copied = at;
                    }
                }
            }
        }
        (found, if copied == 0 { text.into() } else { (rest + &text[copied..]).into() })
    }

    /// Must be called for each string in turn. Returns its text if that was extracted.
    #[inline]
    pub(crate) fn take(&mut self) -> Option<&'a str> {
        self.seen += 1;
        self.long.pop_front_if(|it| it.0 == self.seen).map(|it| it.1)
    }
}

/// Decodes a literal in steps.
pub(super) fn unescape(mut rest: &str, mut visit: impl FnMut(&[u8])) -> serde_json::Result<()> {
    /// The longest escape: a surrogate pair.
    const ESCAPE_BYTES_MAX: usize = 12;
    while !rest.is_empty() {
        // A step that ends within an escape is invalid.
        let decode = |len| {
            let (step, later) = rest.split_at(rest.floor_char_boundary(len));
            serde_json::from_str::<String>(&format!("\"{step}\"")).map(|it| (it, later))
        };
        let mut decoded = decode(LONG_BYTES);
        for less in 1..ESCAPE_BYTES_MAX {
            decoded = decoded.or_else(|_| decode(LONG_BYTES - less));
        }
        let (string, later) = decoded?;
        visit(string.as_bytes());
        rest = later;
    }
    Ok(())
}

#[test]
fn a_long_string_is_the_same_wherever_its_escapes_are() {
    use super::parse::{parse, parse_stored};
    let print = |it: super::build::Decoded| printed(|out| out.value(it.node.borrow()));
    for escapes in [r#"\ud83d\ude00\\\"é\n"#, r"\ud83dx", r"\x", "\n"] {
        for shift in 0..22 {
            let long = format!("{}{escapes}{:22}", "x".repeat(LONG_BYTES - shift), "");
            let text = format!(r#"{{"\"":"\\","a":1,"{long}":["b","{long}",2],"a":"{long}"}}"#);
            let expected = parse(&text, None, false, &|_| true).ok().map(print);
            assert!(
                parse_stored(&text, &|_| true).ok().map(print) == expected,
                "{escapes} {shift}"
            );
        }
    }
}
