//! Glob patterns, as in KEYS, SCAN, PSUBSCRIBE and CONFIG GET.
//!
//! `*` matches any sequence of bytes, `?` any single byte, `[a-c^]` a set, and `[^a]` its
//! complement. `\` escapes the next byte. Only the empty pattern matches the empty string, so
//! callers for which a lone `*` means "everything" must check for that themselves.
//!
//! The stars split a pattern into runs. The first and last runs are anchored. Every other run is
//! matched at its leftmost position, since a later match could only leave less text for the rest.
//! Matching therefore takes linear time, unless a run between two stars contains special characters
//! ([`passes`]).

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use memchr::memmem;
use smallvec::SmallVec;

const SPECIAL: [u8; 4] = *b"*?[\\";

/// Whether `pattern` matches all of `text`.
pub(crate) fn glob_match(pattern: &[u8], text: &[u8]) -> bool {
    match_within(pattern, text, &mut { u64::MAX })
}

/// Like [`glob_match`], but ignores the case of ASCII letters.
pub(crate) fn glob_match_nocase(pattern: &[u8], text: &[u8]) -> bool {
    glob_match(&pattern.to_ascii_lowercase(), &text.to_ascii_lowercase())
}

/// Whether `pattern` contains a special character.
pub(crate) fn is_glob(pattern: &[u8]) -> bool {
    pattern.iter().any(|byte| SPECIAL.contains(byte))
}

/// The entries of `patterns` that may match `text`, in order. After a pattern whose literal prefix
/// differs from `text`, it seeks past all that differ in the same way, so it returns at most five
/// such patterns per byte of `text`, and a few more. Each counts toward the replicated work limit.
pub(crate) fn candidates<'a, K: Borrow<[u8]> + Ord, V>(
    patterns: &'a BTreeMap<K, V>,
    text: &'a [u8],
) -> impl Iterator<Item = (&'a K, &'a V)> {
    let mut rest = Some(patterns.range::<[u8], _>(..));
    std::iter::from_fn(move || {
        let found = rest.as_mut()?.next()?;
        let pattern: &[u8] = found.0.borrow();
        let is_same = |(own, other): &(&u8, &u8)| own == other && !SPECIAL.contains(own);
        let common = pattern.iter().zip(text).take_while(is_same).count();
        if pattern.get(common).is_some_and(|byte| !SPECIAL.contains(byte)) {
            rest = (0..=common).rev().find_map(|at| {
                let possible = SPECIAL.iter().chain(text.get(at));
                let next = possible.filter(|byte| **byte > pattern[at]).min()?;
                let mut start = SmallVec::<[u8; 64]>::from_slice(&text[..at]);
                start.push(*next);
                Some(patterns.range::<[u8], _>((Included(&start[..]), Unbounded)))
            });
        }
        Some(found)
    })
}

/// Whether `outer` certainly matches every key that `inner` selects, where a lone `*` as `inner`
/// also selects the empty key. Recognizes equal patterns, an `inner` without special characters,
/// and an `inner` that begins with all that precedes the final star of `outer`.
pub(crate) fn covers(outer: &[u8], inner: &[u8]) -> bool {
    if !is_glob(inner) {
        return glob_match(outer, inner);
    }
    // A set or an escape could include the star, or extend into the rest of `inner`.
    let is_simple = |prefix: &[u8]| !prefix.iter().any(|byte| matches!(byte, b'[' | b'\\'));
    let begins_inner = |prefix: &[u8]| is_simple(prefix) && inner.starts_with(prefix);
    inner != b"*" && (outer == inner || outer.strip_suffix(b"*").is_some_and(begins_inner))
}

/// The worst-case number of comparisons that `pattern` needs per byte of text.
pub(crate) fn passes(mut pattern: &[u8]) -> usize {
    let (mut most, mut is_first) = (1, true);
    while let (run, Some(rest)) = Run::split(pattern) {
        if !is_first && !run.is_plain {
            most = most.max(run.pattern.len());
        }
        (pattern, is_first) = (rest, false);
    }
    most
}

/// Like [`glob_match`], but subtracts its comparisons from `budget`. The result is meaningless if
/// the budget reaches 0. These comparisons count toward the replicated work limit, so changing
/// their number requires a new level.
#[inline]
pub(crate) fn match_within(pattern: &[u8], text: &[u8], budget: &mut u64) -> bool {
    if text.is_empty() || *budget == 0 {
        return pattern.is_empty();
    }
    match strip_run(pattern, text, budget) {
        None => false,
        Some(([], text)) => text.is_empty(),
        Some(([_star, pattern @ ..], text)) => match_after_star(pattern, text, budget),
    }
}

/// Most keys fail before the first star, so callers inline only that part.
#[inline(never)]
fn match_after_star(mut pattern: &[u8], mut text: &[u8], budget: &mut u64) -> bool {
    loop {
        let (run, rest) = Run::split(pattern);
        spend(budget, 1 + run.pattern.len());
        let Some(last) = text.len().checked_sub(run.len) else { return false };
        let Some(rest) = rest else {
            return strip_run(run.pattern, &text[last..], budget).is_some();
        };
        let Some(start) = run.find(text, budget) else { return false };
        (pattern, text) = (rest, &text[start + run.len..]);
    }
}

/// A part of a pattern without a star.
struct Run<'a> {
    pattern: &'a [u8],
    /// How many bytes of text it matches.
    len: usize,
    /// Whether the run has no special characters.
    is_plain: bool,
}

impl<'a> Run<'a> {
    /// Splits off the first run of `pattern`, and returns it with the rest after the next star.
    fn split(pattern: &'a [u8]) -> (Self, Option<&'a [u8]>) {
        let (mut at, mut len, mut is_plain) = (0, 0, true);
        while let Some(byte) = pattern.get(at).filter(|byte| **byte != b'*') {
            is_plain &= !matches!(byte, b'?' | b'[' | b'\\');
            at += one(&pattern[at..], 0).1;
            len += 1;
        }
        (Self { pattern: &pattern[..at], len, is_plain }, pattern.get(at + 1..))
    }

    /// The position of the run's first match. Precondition: `text` is at least as long as the run.
    fn find(&self, text: &[u8], budget: &mut u64) -> Option<usize> {
        if self.is_plain {
            let found = memmem::find(text, self.pattern);
            spend(budget, 4 + found.unwrap_or(text.len()) / 2);
            return found;
        }
        let ends = |start: &usize| {
            strip_run(self.pattern, &text[*start..], budget).is_some() || *budget == 0
        };
        (0..=text.len() - self.len).find(ends)
    }
}

#[inline]
fn spend(budget: &mut u64, comparisons: usize) {
    *budget = budget.saturating_sub(comparisons as u64);
}

/// Matches the first run of `pattern` at the start of `text`, and returns what is left of both.
#[inline(always)]
fn strip_run<'a, 'b>(
    pattern: &'a [u8],
    text: &'b [u8],
    budget: &mut u64,
) -> Option<(&'a [u8], &'b [u8])> {
    let (mut at, mut position, mut fits) = (0, 0, true);
    while fits && pattern.get(at).is_some_and(|byte| *byte != b'*') {
        let byte = text.get(position);
        let (is_match, taken) = byte.map_or((false, 0), |byte| one(&pattern[at..], *byte));
        (at, position, fits) = (at + taken, position + 1, is_match);
    }
    spend(budget, at);
    fits.then(|| (&pattern[at..], &text[position..]))
}

/// Whether the first element of the pattern matches `byte`, and the length of that element.
#[inline]
fn one(pattern: &[u8], byte: u8) -> (bool, usize) {
    match *pattern {
        [] => (false, 0),
        [b'?', ..] => (true, 1),
        [b'[', ..] => set(pattern, byte),
        [b'\\', literal, ..] => (literal == byte, 2),
        [literal, ..] => (literal == byte, 1),
    }
}

/// Precondition: `pattern` starts with `[`. An unterminated set extends to the end of the pattern.
fn set(pattern: &[u8], byte: u8) -> (bool, usize) {
    let (mut at, inverted) = match pattern.get(1) {
        Some(b'^') => (2, true),
        _ => (1, false),
    };
    let mut found = false;
    loop {
        match pattern[at..] {
            [] => return (found != inverted, at),
            [b']', ..] => return (found != inverted, at + 1),
            [b'\\', literal, ..] => {
                found |= literal == byte;
                at += 2;
            }
            [first, b'-', last, ..] => {
                found |= (first.min(last)..=first.max(last)).contains(&byte);
                at += 3;
            }
            [literal, ..] => {
                found |= literal == byte;
                at += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(pattern: &str, fitting: &[&str], others: &[&str]) {
        for text in fitting {
            assert!(glob_match(pattern.as_bytes(), text.as_bytes()), "{pattern} against {text}");
        }
        for text in others {
            assert!(!glob_match(pattern.as_bytes(), text.as_bytes()), "{pattern} against {text}");
        }
    }

    #[test]
    fn literal_bytes_fit_themselves_only() {
        check("", &[""], &["a"]);
        check("abc", &["abc"], &["", "ab", "abcd", "ABC"]);
    }

    #[test]
    fn a_star_takes_any_run() {
        check("*", &["a", "abc"], &[""]);
        check("**", &["a"], &[""]);
        check("a*", &["a", "abc"], &["", "ba"]);
        check("*a", &["a", "bba"], &["", "ab"]);
        check("a*b*c", &["abc", "aXbYc", "abbcc"], &["ac", "acb", "ab"]);
        check("a**b", &["ab", "axb"], &["a"]);
        check("*ab", &["aab", "abab"], &["aba"]);
    }

    #[test]
    fn a_question_mark_takes_exactly_one_byte() {
        check("h?llo", &["hello", "hallo"], &["hllo", "heello"]);
        check("*?", &["a", "ab"], &[""]);
    }

    #[test]
    fn sets_know_ranges_complements_and_escapes() {
        check("h[ae]llo", &["hello", "hallo"], &["hillo", "hllo"]);
        check("h[^e]llo", &["hallo", "hbllo"], &["hello", "hllo"]);
        check("[a-c]", &["a", "b", "c"], &["d", "-"]);
        check("[c-a]", &["a", "b", "c"], &["d"]);
        check("[\\]]", &["]"], &["\\"]);
        check("[a\\-c]", &["a", "-", "c"], &["b"]);
        check("[]a", &[], &["a", "]a"]);
        check("[^]a", &["]a", "xa"], &["a", "x"]);
        check("[a-]", &["]", "a", "_"], &["-", "b"]);
    }

    #[test]
    fn an_unclosed_set_reaches_to_the_end() {
        check("a[bc", &["ab", "ac"], &["a", "ad", "abc"]);
        check("a[^", &["ax"], &["a"]);
    }

    #[test]
    fn a_backslash_takes_the_next_byte_literally() {
        check("a\\*b", &["a*b"], &["axb", "a\\b"]);
        check("a\\?", &["a?"], &["ab"]);
        check("a\\", &["a\\"], &["a"]);
        check("\\[a]", &["[a]"], &["a"]);
    }

    #[test]
    fn matching_is_case_sensitive_by_default() {
        assert!(glob_match_nocase(b"RAFT.*", b"raft.id"));
        assert!(glob_match_nocase(b"[A-C]x", b"bX"));
        assert!(!glob_match_nocase(b"[^a]", b"A"));
        assert!(!glob_match(b"RAFT.*", b"raft.id"));
    }

    #[test]
    fn non_utf8_bytes_are_matched_too() {
        assert!(glob_match(&[0, b'*', 255], &[0, 1, 2, 255]));
        assert!(glob_match(&[b'[', 128, b'-', 255, b']'], &[200]));
    }

    /// Tries every length for each star.
    fn backtrack(pattern: &[u8], text: &[u8]) -> bool {
        match (pattern, text) {
            ([], _) => text.is_empty(),
            ([b'*', rest @ ..], _) => (0..=text.len()).any(|at| backtrack(rest, &text[at..])),
            (_, []) => false,
            (_, [byte, rest @ ..]) => {
                let (fits, taken) = one(pattern, *byte);
                fits && backtrack(&pattern[taken..], rest)
            }
        }
    }

    #[test]
    fn random_patterns_match_as_with_backtracking() {
        let mut random = crate::base::random::Random::new(1);
        let mut draw = |bytes: &[u8]| -> Vec<u8> {
            (0..=random.below(8)).map(|_| bytes[random.below(bytes.len())]).collect()
        };
        for _ in 0..100_000 {
            let (pattern, text) = (draw(b"aab****?[]^-\\"), draw(b"aaab*]\\"));
            let expected = backtrack(&pattern, &text);
            assert_eq!(glob_match(&pattern, &text), expected, "{pattern:?} against {text:?}");
        }
    }

    #[test]
    fn the_candidates_include_every_match() {
        let mut random = crate::base::random::Random::new(1);
        let mut draw = |bytes: &[u8]| -> Vec<u8> {
            (0..random.below(5)).map(|_| bytes[random.below(bytes.len())]).collect()
        };
        for _ in 0..2000 {
            let patterns: BTreeMap<_, _> = (0..40).map(|_| (draw(b"!0Aaab**?[]\\"), ())).collect();
            let text = draw(b"!0Aaab*\\");
            let matches = |(pattern, ()): &(&Vec<u8>, &())| glob_match(pattern, &text);
            let found = candidates(&patterns, &text).filter(matches);
            assert!(found.eq(patterns.iter().filter(matches)), "{text:?} in {patterns:?}");
        }
    }

    #[test]
    fn patterns_with_other_prefixes_are_skipped() {
        let rooms = (0..10_000).map(|room| (format!("room:{room}:*").into_bytes(), ()));
        let rooms: BTreeMap<_, _> = rooms.collect();
        assert!(candidates(&rooms, b"room:4711:chat").count() <= 15);
        assert_eq!(candidates(&rooms, b"news").count(), 1);
    }

    #[test]
    fn a_covered_pattern_matches_nothing_outside_the_covering_one() {
        for inner in ["app:*", "app:", "app:1", "app:user:*", "app:[ab]?"] {
            assert!(covers(b"app:*", inner.as_bytes()), "{inner}");
        }
        let mut random = crate::base::random::Random::new(1);
        let mut draw = |bytes: &[u8]| -> Vec<u8> {
            (0..random.below(4)).map(|_| bytes[random.below(bytes.len())]).collect()
        };
        let mut checked = 0;
        for _ in 0..100_000 {
            let [prefix, end, other_end] = [(); 3].map(|()| draw(b"aab***?[]^\\"));
            let (outer, inner) = ([&prefix[..], &end].concat(), [prefix, other_end].concat());
            let key = draw(b"aab*]");
            if covers(&outer, &inner) && (inner == b"*" || glob_match(&inner, &key)) {
                assert!(glob_match(&outer, &key), "{outer:?}, {inner:?}, {key:?}");
                checked += 1;
            }
        }
        assert!(checked > 500, "{checked}");
    }

    #[test]
    fn long_patterns_take_linear_time() {
        let (run, text) = ("a".repeat(10_000), "a".repeat(20_000));
        let many = "a*".repeat(5000);
        for pattern in [format!("*{run}b"), format!("*{run}b*"), format!("*?{run}b"), many + "b"] {
            let mut budget = 100_000;
            assert!(!match_within(pattern.as_bytes(), text.as_bytes(), &mut budget));
            assert!(budget > 0 && passes(pattern.as_bytes()) == 1);
        }
    }

    #[test]
    fn a_search_with_wildcards_ends_with_its_budget() {
        let (pattern, text) = (format!("*?{}b*", "a".repeat(1 << 20)), "a".repeat(1 << 21));
        assert_eq!(passes(pattern.as_bytes()), (1 << 20) + 2);
        let mut budget = 1 << 22;
        match_within(pattern.as_bytes(), text.as_bytes(), &mut budget);
        assert_eq!(budget, 0);
    }

    #[test]
    fn only_patterns_with_special_bytes_are_globs() {
        assert!(!is_glob(b"maxclients"));
        for pattern in [&b"*"[..], b"a?", b"[a]", b"\\a"] {
            assert!(is_glob(pattern));
        }
    }
}
