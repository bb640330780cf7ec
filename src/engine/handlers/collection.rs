//! Random sampling, scanning and events, shared by the hash and set commands.

use std::hash::BuildHasher;

use hashbrown::HashTable;
use smallvec::SmallVec;

use super::Context;
use super::options::negatable;
use crate::base::hashing::SecretState;
use crate::base::random::Random;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::integer;
use crate::engine::base::reply::Reply;

/// Redis's default COUNT for a scan.
pub(crate) const SCAN_COUNT: usize = 10;

/// The maximum number of elements that a negative count may request. Redis has no limit, and can be
/// crashed this way.
const REPEATED_PICKS_MAX: u64 = 1 << 24;

const OUT_OF_RANGE: CommandError = CommandError::text("ERR value is out of range");

/// The number of random elements requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Picks {
    /// This many distinct elements, or all if there are fewer.
    Distinct(usize),
    /// Exactly this many elements, sampled with replacement.
    Repeated(usize),
}

impl Picks {
    /// Parses a count argument. A negative count allows repeats.
    pub(crate) fn parse(argument: &[u8]) -> Result<Self, CommandError> {
        let count = negatable(argument)?;
        if count < 0 && count.unsigned_abs() > REPEATED_PICKS_MAX {
            return Err(OUT_OF_RANGE);
        }
        let picks = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
        Ok(if count < 0 { Self::Repeated(picks) } else { Self::Distinct(picks) })
    }

    /// Like [`Picks::parse`], for commands that return two strings per element.
    pub(crate) fn parse_pairs(argument: &[u8]) -> Result<Self, CommandError> {
        match Self::parse(argument)? {
            Self::Distinct(count) if count as u64 > i64::MAX as u64 / 2 => Err(OUT_OF_RANGE),
            picks => Ok(picks),
        }
    }

    /// The indices of the elements picked out of `len`. Repeated picks are generated lazily, so
    /// every node must consume the whole iterator.
    pub(crate) fn draw(
        self,
        random: &mut Random,
        len: usize,
    ) -> impl ExactSizeIterator<Item = usize> {
        let (count, distinct) = match self {
            Self::Repeated(count) => (count, None),
            Self::Distinct(count) => (count.min(len), Some(draw_distinct(random, count, len))),
        };
        (0..count).map(move |at| {
            distinct.as_ref().map_or_else(|| random.below(len), |all| all[at] as usize)
        })
    }
}

/// No budget covers this list, so it is kept about as small as the shortest reply.
fn draw_distinct(random: &mut Random, count: usize, len: usize) -> Vec<u32> {
    // Rejection sampling is cheap while at least two thirds of the elements remain.
    if count < len / 3 {
        let (mut seen, mut picks) = (HashTable::with_capacity(count), Vec::with_capacity(count));
        let hash = |it: &u32| SecretState.hash_one(it);
        while picks.len() < count {
            let pick = random.below(len) as u32;
            seen.entry(hash(&pick), |it| *it == pick, hash).or_insert_with(|| {
                picks.push(pick);
                pick
            });
        }
        return picks;
    }
    let mut indices: Vec<u32> = (0..len as u32).collect();
    if count < len {
        for position in 0..count {
            indices.swap(position, position + random.below(len - position));
        }
        indices.truncate(count);
    }
    indices
}

/// The options of HSCAN, SSCAN and ZSCAN.
pub(crate) struct ScanOptions<'a> {
    pub(crate) pattern: Option<&'a [u8]>,
    pub(crate) count: usize,
    /// The reply leaves out the values or scores.
    pub(crate) names_only: bool,
}

impl<'a> ScanOptions<'a> {
    /// `names_only` is the command's keyword for that option, if it has one.
    pub(crate) fn parse(
        mut args: &[&'a [u8]],
        names_only: Option<&str>,
    ) -> Result<Self, CommandError> {
        let mut options = Self { pattern: None, count: SCAN_COUNT, names_only: false };
        while let [arg, rest @ ..] = args {
            args = match rest {
                [count, rest @ ..] if is_word(arg, "COUNT") => {
                    options.count = usize::try_from(integer(count)?).unwrap_or(0);
                    if options.count == 0 {
                        return Err(CommandError::Syntax);
                    }
                    rest
                }
                [pattern, rest @ ..] if is_word(arg, "MATCH") => {
                    // `*` matches every member, including the empty one, which no other pattern
                    // matches.
                    options.pattern = Some(*pattern).filter(|pattern| **pattern != *b"*");
                    rest
                }
                _ if names_only.is_some_and(|it| is_word(arg, it)) => {
                    options.names_only = true;
                    rest
                }
                _ => return Err(unknown_scan_option(arg)),
            };
        }
        Ok(options)
    }
}

/// The error for an option that a scan does not have.
pub(crate) fn unknown_scan_option(arg: &[u8]) -> CommandError {
    match is_word(arg, "NOVALUES") {
        true => CommandError::text("ERR NOVALUES option can only be used in HSCAN"),
        false => CommandError::Syntax,
    }
}

/// Parses a cursor: digits with an optional `+`. Redis 7.0 also treats an empty cursor as 0 and
/// wraps a negative one. We reject both, as later versions do.
pub(crate) fn parse_cursor(argument: &[u8]) -> Result<u64, CommandError> {
    let digits = argument.strip_prefix(b"+").unwrap_or(argument);
    let is_number = !digits.is_empty() && digits.iter().all(u8::is_ascii_digit);
    let value = digits.iter().try_fold(0u64, |value, digit| {
        value.checked_mul(10)?.checked_add(u64::from(digit.wrapping_sub(b'0')))
    });
    value.filter(|_| is_number).ok_or(CommandError::text("ERR invalid cursor"))
}

/// Starts the reply to a scan, which `len` strings must follow.
pub(crate) fn begin_scan(reply: &mut Reply, next: u64, len: usize) {
    reply.array(2);
    reply.bulk(itoa::Buffer::new().format(next).as_bytes());
    reply.array(len);
}

/// Which elements of a scan step match. A large COUNT would make a list of the elements themselves
/// several times as large as the reply.
#[derive(Default)]
pub(crate) struct Matches(SmallVec<[bool; 128]>);

impl Matches {
    pub(crate) fn push(&mut self, is_match: bool) {
        self.0.push(is_match);
    }

    pub(crate) fn count(&self) -> usize {
        self.0.iter().filter(|it| **it).count()
    }

    /// A filter for a second pass over the same elements.
    pub(crate) fn into_filter(self) -> impl FnMut() -> bool {
        let mut rest = self.0.into_iter();
        move || rest.next() == Some(true)
    }
}

/// Raises the event for removed elements, and also `del` if they were the last ones.
pub(crate) fn notify_taken(
    context: &Context<'_>,
    class: EventClasses,
    event: &'static str,
    key: &[u8],
) {
    context.notify(class, event, key);
    notify_if_gone(context, key);
}

/// Raises `del` if the key has lost its last element.
pub(crate) fn notify_if_gone(context: &Context<'_>, key: &[u8]) {
    if context.keyspace.peek(context.database, key).is_none() {
        context.notify(EventClasses::GENERIC, "del", key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::testing::{check, check_all, engine};

    #[test]
    fn scans_can_leave_out_values_and_scores() {
        let (names, syntax) = ("*2\r\n$1\r\n0\r\n*1\r\n$1\r\na\r\n", "-ERR syntax error\r\n");
        let only_hscan = "-ERR NOVALUES option can only be used in HSCAN\r\n";
        let mut engine = engine();
        let filled = [("HSET h a 1 b 2", ":2\r\n"), ("ZADD z 1 a 2 b", ":2\r\n")];
        check_all(&mut engine, &filled);
        check(&mut engine, "SADD s a", ":1\r\n");
        let cases = [
            ("HSCAN h 0 NOVALUES MATCH a", names),
            ("ZSCAN z 0 MATCH a noscores COUNT 5", names),
            ("HSCAN h 0 NOSCORES", syntax),
            ("SSCAN s 0 NOSCORES", syntax),
            ("SSCAN s 0 NOVALUES", only_hscan),
            ("ZSCAN z 0 NOVALUES", only_hscan),
        ];
        check_all(&mut engine, &cases);
    }

    #[test]
    fn distinct_picks_are_different_and_in_range() {
        let mut random = Random::new(1);
        for len in 1..60 {
            for count in 0..=len + 1 {
                let picks: Vec<_> = Picks::Distinct(count).draw(&mut random, len).collect();
                let different: std::collections::BTreeSet<_> = picks.iter().collect();
                assert_eq!(picks.len(), count.min(len));
                assert_eq!(different.len(), picks.len());
                assert!(picks.iter().all(|&pick| pick < len));
            }
        }
    }

    #[test]
    fn distinct_picks_reach_every_element() {
        let mut random = Random::new(2);
        let mut seen = std::collections::BTreeSet::new();
        for _ in 0..400 {
            seen.extend(Picks::Distinct(2).draw(&mut random, 12));
            seen.extend(Picks::Distinct(5).draw(&mut random, 12));
        }
        assert_eq!(seen.len(), 12);
    }

    #[test]
    fn counts_are_refused_beyond_their_range() {
        assert_eq!(Picks::parse(b"3"), Ok(Picks::Distinct(3)));
        assert_eq!(Picks::parse(b"-3"), Ok(Picks::Repeated(3)));
        assert_eq!(Picks::parse(b"x"), Err(CommandError::NotInteger));
        assert_eq!(Picks::parse(b"-9223372036854775807"), Err(OUT_OF_RANGE));
        assert!(Picks::parse(b"9223372036854775807").is_ok());
        assert_eq!(Picks::parse_pairs(b"9223372036854775807"), Err(OUT_OF_RANGE));
    }

    #[test]
    fn cursors_are_read_as_redis_reads_them() {
        for (text, cursor) in [("0", 0), ("+7", 7), ("18446744073709551615", u64::MAX)] {
            assert_eq!(parse_cursor(text.as_bytes()), Ok(cursor));
        }
        for text in ["", "-1", "+", "x", " 0", "0 ", "18446744073709551616", "-", "/"] {
            assert!(parse_cursor(text.as_bytes()).is_err(), "{text}");
        }
    }
}
