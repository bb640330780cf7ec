//! Groups key names by patterns such as `user:*:cart`, without knowing how they were built.
//!
//! Names are read from the left, one *token* at a time: a word with the separators before it. A
//! token that many names of a group share continues their pattern. The other names get a wildcard,
//! after any bytes that many of them start with, such as `cache` in `cache8f3k2…` or the tag of a
//! binary key. How often a token repeats thus decides what is an id, more than how it looks.

use std::collections::BTreeMap;

use crate::base::printable::printable;

/// Tokens of this many sampled names are no coincidence.
const REPEATS_MIN: usize = 8;

/// If a group has no more than this many rare tokens, they are names rather than ids.
const RARE_TOKENS_MAX: usize = 8;

/// Random ids that contain separators also repeat words of up to this length, but in more than
/// [`SHORT_TOKENS_MAX`] variants.
const SHORT_WORD_BYTES: usize = 2;
const SHORT_TOKENS_MAX: usize = 64;

/// A longer word that looks like an id is taken for one unless it repeats.
const VERSION_BYTES_MAX: usize = 4;

pub(crate) struct Name<'a> {
    pub(crate) bytes: &'a [u8],
    /// Whether the name continues after `bytes`.
    pub(crate) is_cut: bool,
    /// The memory that it stands for.
    pub(crate) weight: f64,
}

/// For each pattern, the positions of its names. A pattern is printable text without spaces or
/// commas; `*` is its wildcard, and a backslash starts an escape.
pub(crate) type Groups = BTreeMap<String, Vec<usize>>;

/// Names that weigh less than `weight_min` together get no pattern of their own.
pub(crate) fn group(names: &[Name<'_>], weight_min: f64) -> Groups {
    let cursor = |(position, name)| Cursor { position, name, at: 0, is_binary: is_binary(name) };
    let mut grouper = Grouper { weight_min, groups: Groups::new() };
    grouper.split("", false, names.iter().enumerate().map(cursor).collect());
    grouper.groups
}

/// A name, of which the pattern so far covers the bytes before `at`.
#[derive(Clone, Copy)]
struct Cursor<'a> {
    position: usize,
    name: &'a Name<'a>,
    at: usize,
    is_binary: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Token<'a> {
    separators: &'a [u8],
    word: &'a [u8],
}

struct Grouper {
    weight_min: f64,
    groups: Groups,
}

impl Grouper {
    /// Continues a pattern. The recursion ends because each level consumes a byte of each name.
    fn split(&mut self, pattern: &str, ends_in_wildcard: bool, cursors: Vec<Cursor<'_>>) {
        let mut by_token = BTreeMap::<Token<'_>, Vec<Cursor<'_>>>::new();
        for cursor in cursors {
            if cursor.rest().is_empty() {
                let end = if cursor.name.is_cut && !ends_in_wildcard { "*" } else { "" };
                self.groups.entry([pattern, end].concat()).or_default().push(cursor.position);
            } else {
                by_token.entry(cursor.token()).or_default().push(cursor);
            }
        }
        let mut varying = Vec::new();
        for (is_fixed, (token, mut sharing)) in self.are_fixed(&by_token).into_iter().zip(by_token)
        {
            // What follows an id in only one name is probably more of that id.
            if is_fixed && (sharing.len() > 1 || !ends_in_wildcard) {
                sharing
                    .iter_mut()
                    .for_each(|it| it.at += token.separators.len() + token.word.len());
                let text = [pattern, &escaped(token.separators), &escaped(token.word)].concat();
                self.split(&text, false, sharing);
            } else {
                varying.append(&mut sharing);
            }
        }
        match ends_in_wildcard {
            true => self.skip_ids(pattern, varying),
            false => self.split_stems(pattern, varying),
        }
    }

    /// For each token, whether it becomes part of a pattern.
    fn are_fixed(&self, by_token: &BTreeMap<Token<'_>, Vec<Cursor<'_>>>) -> Vec<bool> {
        let is_repeated = |token: &Token<'_>, names: usize| {
            names >= REPEATS_MIN
                && (token.word.len() > SHORT_WORD_BYTES || by_token.len() <= SHORT_TOKENS_MAX)
        };
        let (mut rare_tokens, mut total, mut ids) = (0, 0.0, BTreeMap::<&[u8], usize>::new());
        for (token, sharing) in by_token {
            rare_tokens += usize::from(!is_repeated(token, sharing.len()));
            total += weight(sharing);
            if is_id(token.word) {
                *ids.entry(token.separators).or_default() += sharing.len();
            }
        }
        let verdicts = by_token.iter().map(|(token, sharing)| {
            let (weight, repeats) = (weight(sharing), is_repeated(token, sharing.len()));
            let is_large = weight >= self.weight_min || by_token.len() == 1;
            let stands_out = repeats
                || rare_tokens <= RARE_TOKENS_MAX
                || weight * RARE_TOKENS_MAX as f64 >= total;
            // A version looks like an id, but most names have the same one.
            let is_constant = || {
                (repeats || token.word.len() <= VERSION_BYTES_MAX)
                    && 2 * sharing.len() > ids[token.separators]
            };
            is_large && stands_out && (!is_id(token.word) || is_constant())
        });
        verdicts.collect()
    }

    /// Adds the bytes that precede an id to the pattern, and then a wildcard.
    fn split_stems(&mut self, pattern: &str, cursors: Vec<Cursor<'_>>) {
        let all = cursors.len();
        let mut by_byte = BTreeMap::<Option<u8>, Vec<Cursor<'_>>>::new();
        for cursor in cursors {
            // Sequential ids share their first digits, and most scripts their first UTF-8 byte.
            let may_be_stem = |it: &u8| !it.is_ascii_digit() && (it.is_ascii() || cursor.is_binary);
            let byte = cursor.rest().first().copied().filter(may_be_stem);
            by_byte.entry(byte).or_default().push(cursor);
        }
        let mut varying = Vec::new();
        for (byte, mut sharing) in by_byte {
            let is_stem = |byte: &u8| {
                // Well above the share that the byte has in random ids, of which hex has the most.
                let one_in = if byte.is_ascii_alphabetic() { 4 } else { 16 };
                let is_frequent = sharing.len() >= REPEATS_MIN && sharing.len() * one_in >= all;
                is_frequent && weight(&sharing) >= self.weight_min
                    || sharing.len() == all && (all > 1 || is_separator(*byte))
            };
            match byte.filter(is_stem) {
                Some(byte) => {
                    sharing.iter_mut().for_each(|it| it.at += 1);
                    self.split_stems(&[pattern, &escaped(&[byte])].concat(), sharing);
                }
                None => varying.append(&mut sharing),
            }
        }
        let (ended, varying) = varying.into_iter().partition(|it| it.rest().is_empty());
        self.skip_ids(&[pattern, "*"].concat(), varying);
        if !Vec::is_empty(&ended) {
            self.split(pattern, false, ended);
        }
    }

    /// Precondition: the pattern ends in a wildcard.
    fn skip_ids(&mut self, pattern: &str, mut cursors: Vec<Cursor<'_>>) {
        if !cursors.is_empty() {
            cursors.iter_mut().for_each(Cursor::skip_id);
            self.split(pattern, true, cursors);
        }
    }
}

impl<'a> Cursor<'a> {
    fn rest(&self) -> &'a [u8] {
        &self.name.bytes[self.at..]
    }

    fn token(&self) -> Token<'a> {
        let (separators, rest) = split_while(self.rest(), is_separator);
        let (word, _) = split_while(rest, |it| !is_separator(it));
        // As in `user123`. Hex ids can have the same form.
        let (letters, number) = split_while(word, |it| it.is_ascii_alphabetic());
        let is_numbered = letters.len() > SHORT_WORD_BYTES
            && number.iter().all(u8::is_ascii_digit)
            && !letters.iter().all(u8::is_ascii_hexdigit);
        Token { separators, word: if is_numbered { letters } else { word } }
    }

    /// An id may contain separators, as UUIDs and URLs do. It ends at the one that precedes it, at
    /// a colon, or with its hash tag. A binary id may contain anything, so it takes the rest.
    fn skip_id(&mut self) {
        self.at += split_while(self.rest(), is_separator).0.len();
        let opening = self.name.bytes[..self.at].iter().copied().rfind(|it| is_separator(*it));
        let is_inside = |byte| self.is_binary || !(b":}".contains(&byte) || Some(byte) == opening);
        self.at += split_while(self.rest(), is_inside).0.len();
    }
}

fn split_while(bytes: &[u8], holds: impl Fn(u8) -> bool) -> (&[u8], &[u8]) {
    bytes.split_at(bytes.iter().position(|it| !holds(*it)).unwrap_or(bytes.len()))
}

fn weight(cursors: &[Cursor<'_>]) -> f64 {
    cursors.iter().map(|it| it.name.weight).sum()
}

fn is_separator(byte: u8) -> bool {
    byte.is_ascii_punctuation() || byte == b' '
}

/// Words such as `v2` and `i18n` have digits too.
fn is_id(word: &[u8]) -> bool {
    let digits = word.iter().filter(|it| it.is_ascii_digit()).count();
    word.first().is_some_and(u8::is_ascii_digit)
        || digits >= 3
        || digits > 0 && word.len() >= 8
        || !is_text(word, false)
}

fn is_binary(name: &Name<'_>) -> bool {
    !is_text(name.bytes, name.is_cut)
}

/// If `is_cut`, the last character may be incomplete.
fn is_text(bytes: &[u8], is_cut: bool) -> bool {
    !bytes.iter().any(u8::is_ascii_control)
        && str::from_utf8(bytes).err().is_none_or(|it| is_cut && it.error_len().is_none())
}

fn escaped(bytes: &[u8]) -> String {
    printable(bytes).replace('*', r"\*").replace(' ', r"\x20").replace(',', r"\x2c")
}
