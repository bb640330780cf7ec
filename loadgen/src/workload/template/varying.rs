//! The parts of a request that take more than patching twelve digits: values that differ, and the
//! plain numbers of `__int_MIN_MAX__`, which change the length of their argument.

use std::collections::BTreeSet;
use std::io::Write;
use std::ops::{Range, RangeInclusive};

use fastrand::Rng;
use memchr::memmem;

use super::PLACEHOLDERS;
use crate::protocol::routing::request;
use crate::workload::content::Content;
use crate::workload::keys::{Picker, fnv1a};

/// The maximum length of a placeholder after `__`. Longer text is literal.
const NAME_BYTES_MAX: usize = 64;

/// All positions are offsets into the encoded request.
#[derive(Clone, Debug, Default)]
pub(super) struct Varying {
    content: Content,
    values: Vec<Range<usize>>,
    arguments: Vec<Argument>,
}

/// An argument with plain numbers.
#[derive(Clone, Debug)]
struct Argument {
    /// The digits of `len` in its header.
    header: Range<usize>,
    len: usize,
    numbers: Vec<Number>,
}

#[derive(Clone, Debug)]
struct Number {
    place: Range<usize>,
    range: RangeInclusive<i64>,
    /// Identifies the placeholder, and how often it occurs earlier in the command.
    salt: u64,
}

impl Varying {
    /// `None` if the request has no such parts. Collects the `unknown` placeholders.
    pub fn find(request: &[u8], content: Content, unknown: &mut BTreeSet<String>) -> Option<Self> {
        let (mut found, mut seen) = (Self { content, ..Self::default() }, Vec::new());
        for argument in request::decode(request) {
            let (start, len) = (argument.as_ptr().addr() - request.as_ptr().addr(), argument.len());
            if content.is_blank(argument) {
                found.values.push(start..start + len);
            }
            let mut numbers = Vec::new();
            for (at, name) in placeholders(argument) {
                let Some(range) = range_of(name) else {
                    unknown.insert(name.to_owned());
                    continue;
                };
                let earlier = seen.iter().filter(|it| **it == name).count();
                seen.push(name);
                let salt = fnv1a(format!("{earlier}{name}").as_bytes());
                numbers.push(Number { place: start + at..start + at + name.len(), range, salt });
            }
            if !numbers.is_empty() {
                let header = start - 2 - len.to_string().len()..start - 2;
                found.arguments.push(Argument { header, len, numbers });
            }
        }
        (!found.values.is_empty() || !found.arguments.is_empty()).then_some(found)
    }

    /// Completes the request at `start`, which is the last in `out`. `seed` determines its numbers.
    pub fn apply(&self, out: &mut Vec<u8>, start: usize, seed: u64, picker: &mut Picker) {
        for value in &self.values {
            self.content.overwrite(&mut out[start..][value.clone()], picker.below(u64::MAX));
        }
        // Backwards, so that the offsets that are still needed stay valid.
        for argument in self.arguments.iter().rev() {
            let before = out.len();
            for Number { place, range, salt } in argument.numbers.iter().rev() {
                replace(out, start, place, Rng::with_seed(seed ^ salt).i64(range.clone()));
            }
            let len = argument.len + out.len() - before;
            replace(out, start, &argument.header, len as i64);
        }
    }
}

fn replace(out: &mut Vec<u8>, start: usize, place: &Range<usize>, number: i64) {
    let mut text = std::io::Cursor::new([0; 20]);
    write!(text, "{number}").expect("invariant: an i64 has at most 20 characters");
    let digits = &text.get_ref()[..text.position() as usize];
    out.splice(start + place.start..start + place.end, digits.iter().copied());
}

/// Each `__name__` and its offset, except the placeholders for twelve digits.
fn placeholders(argument: &[u8]) -> Vec<(usize, &str)> {
    let (mut found, mut at) = (Vec::new(), 0);
    while let Some(offset) = memmem::find(&argument[at..], b"__") {
        at += offset;
        let rest = &argument[at..argument.len().min(at + NAME_BYTES_MAX)];
        let name = name_at(rest);
        if is_fixed(rest) {
            at += super::DIGITS;
        } else if let Some(name) = name.filter(|it| !is_fixed(&rest[it.len() - 2..])) {
            found.push((at, name));
            at += name.len();
        } else {
            at += 1;
        }
    }
    found
}

fn is_fixed(text: &[u8]) -> bool {
    PLACEHOLDERS.iter().any(|(name, _)| text.starts_with(name))
}

/// Precondition: `text` starts with `__`.
fn name_at(text: &[u8]) -> Option<&str> {
    let name = &text[..memmem::find(&text[2..], b"__")? + 4];
    let is_word = name.iter().all(|it| it.is_ascii_alphanumeric() || b"_-.".contains(it));
    str::from_utf8(name).ok().filter(|_| is_word && name[2].is_ascii_alphabetic())
}

fn range_of(name: &str) -> Option<RangeInclusive<i64>> {
    let (min, max) = name.strip_prefix("__int_")?.strip_suffix("__")?.split_once('_')?;
    Some(min.parse().ok()?..=max.parse().ok()?).filter(|range| !range.is_empty())
}
