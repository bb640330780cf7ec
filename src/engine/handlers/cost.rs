//! The cost model: how many steps of work each command takes ([`super::context::work`]).
//!
//! Only work that is out of proportion to the arguments and the reply is listed here. Removing data
//! is free, since each element can be removed only once. Estimates read keys without side effects,
//! and return a small number for a command that is going to fail.

use std::collections::BTreeSet;

use super::{Context, sort};
use crate::engine::base::bytes::is_word;
use crate::engine::base::number::parse_integer;
use crate::engine::base::work::steps_of_bytes;
use crate::engine::types::hyperloglog;
use crate::engine::types::stream::commands as stream;
use crate::engine::types::string::Digits;
use crate::engine::types::value::ValueRef;
use crate::glob;

/// Estimates the steps from the command's arguments. Precondition: the arity has been checked.
type Estimate = fn(&Context<'_>, &[&[u8]]) -> u64;

/// How the work of a command is determined.
#[derive(Clone, Copy)]
pub(in crate::engine) enum Cost {
    /// The work is proportional to the arguments and the reply.
    Plain,
    /// The handler reports the work. Used for searches within one value, which may stop early.
    Metered,
    /// The work is linear in the data, so only repeating the command can exceed the limit.
    Linear(Estimate),
    /// The work is the product of argument count and data size, so even a single command is
    /// checked.
    Product(Estimate),
    /// Like `Product`, but the estimate is only an upper bound. The handler reports the work.
    Bounded(Estimate),
}

impl Cost {
    pub(in crate::engine) fn of(name: &str) -> Self {
        match name {
            "bitcount" | "bitpos" | "hscan" | "linsert" | "lpos" | "lrem" | "sscan"
            | "xpending" | "xautoclaim" | "zrangestore" | "zscan" => Self::Metered,
            "eval" | "eval_ro" | "evalsha" | "evalsha_ro" | "fcall" | "fcall_ro" => Self::Metered,
            "georadius"
            | "georadius_ro"
            | "georadiusbymember"
            | "georadiusbymember_ro"
            | "geosearch"
            | "geosearchstore" => Self::Linear(|_, _| 20),
            "info" => Self::Linear(|_, _| 20),
            "lolwut" => Self::Linear(|_, _| 100),
            "zincrby" => Self::Linear(|_, _| 5),
            "command" => Self::Linear(|_, words| 200 + 4 * bytes_of(words) as u64),
            "memory" => Self::Linear(|context, _| context.settings.databases() as u64 / 16),
            "flushall" | "flushdb" | "swapdb" => Self::Linear(flush),
            "cluster" => Self::Linear(cluster),
            "keys" => Self::Linear(|context, _| key_count(context) / 4),
            "scan" => Self::Linear(scan),
            "randomkey" => Self::Linear(random_key),
            "copy" | "dump" => Self::Linear(|context, words| pass(context, words[0])),
            "restore" => Self::Linear(|_, words| restore(words[2])),
            "digest" => Self::Linear(|context, words| read(context, words[0])),
            "set" | "delex" => Self::Linear(comparison),
            "setrange" => Self::Linear(|context, words| growth(context, words[0], size(words[1]))),
            "setbit" => {
                Self::Linear(|context, words| growth(context, words[0], size(words[1]) / 8))
            }
            "bitfield" => Self::Linear(bitfield),
            "incrbyfloat" | "hincrbyfloat" => Self::Linear(floats),
            "increx" => Self::Linear(increx),
            "lcs" => Self::Linear(lcs),
            "lindex" | "lrange" | "lset" => Self::Linear(list_seek),
            "hgetall" | "hkeys" | "hlen" | "hvals" | "scard" | "smembers" => {
                Self::Linear(expired_fields)
            }
            "hrandfield" | "srandmember" => {
                Self::Linear(|it, words| picks(words) + expired_fields(it, words))
            }
            "xinfo" => Self::Linear(stream::cost::info),
            "xadd" | "xtrim" => Self::Product(stream::cost::trim),
            "xackdel" | "xdelex" => Self::Product(stream::cost::delete),
            "xreadgroup" => Self::Bounded(stream::cost::claim),
            "sort" | "sort_ro" => Self::Product(sort::steps),
            "bitop" => Self::Product(bitop),
            "pfadd" => Self::Bounded(pfadd),
            "pfcount" => Self::Product(pfcount),
            "pfmerge" => Self::Product(|context, words| 1000 + registers(context, words)),
            "function" => Self::Product(function),
            "sunion" | "debug" => Self::Product(union),
            "sunionstore" => Self::Product(|context, words| union(context, &words[1..])),
            "zunion" => Self::Product(|context, words| union(context, counted(words))),
            "zunionstore" => Self::Product(|context, words| union(context, counted(&words[1..]))),
            "sinter" => Self::Bounded(intersection),
            "sinterstore" => Self::Bounded(|context, words| intersection(context, &words[1..])),
            "sintercard" | "zinter" | "zintercard" => {
                Self::Bounded(|context, words| intersection(context, counted(words)))
            }
            "zinterstore" => Self::Bounded(|it, words| intersection(it, counted(&words[1..]))),
            "sdiff" => Self::Product(difference),
            "sdiffstore" => Self::Product(|context, words| difference(context, &words[1..])),
            "zdiff" => Self::Product(|context, words| difference(context, counted(words))),
            "zdiffstore" => Self::Product(|it, words| difference(it, counted(&words[1..]))),
            _ => Self::Plain,
        }
    }

    /// The steps to charge before the command runs.
    #[inline]
    pub fn due_before(self, context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
        match self {
            Self::Plain | Self::Metered => 0,
            Self::Linear(estimate) | Self::Product(estimate) => estimate(context, arguments),
            Self::Bounded(estimate) => match estimate(context, arguments) {
                bound if bound > context.work_left() => bound,
                _ => 0,
            },
        }
    }
}

pub(in crate::engine) fn value<'a>(context: &'a Context<'_>, key: &[u8]) -> Option<ValueRef<'a>> {
    context.keyspace.peek(context.database, key).map(|entry| entry.value)
}

/// The number of elements of a key, and its logical size in bytes.
pub(super) fn measure(context: &Context<'_>, key: &[u8]) -> (u64, usize) {
    let Some(entry) = context.keyspace.peek(context.database, key) else { return (0, 0) };
    match entry.value {
        ValueRef::String(string) => (0, string.len()),
        value => (value.element_count() as u64, entry.bytes()),
    }
}

fn sum(steps: impl Iterator<Item = u64>) -> u64 {
    steps.fold(0, u64::saturating_add)
}

fn bytes_of(words: &[&[u8]]) -> usize {
    words.iter().map(|word| word.len()).sum()
}

/// Parses a count or offset, or returns 0 if the argument is not one.
fn size(word: &[u8]) -> usize {
    parse_integer(word).and_then(|number| usize::try_from(number).ok()).unwrap_or(0)
}

/// The keys of `numkeys key [key ...]`.
fn counted<'a, 'b>(words: &'a [&'b [u8]]) -> &'a [&'b [u8]] {
    words[1..].get(..size(words[0])).unwrap_or_default()
}

/// The cost of copying or looking up every element of a value.
fn pass(context: &Context<'_>, key: &[u8]) -> u64 {
    let (elements, bytes) = measure(context, key);
    elements + steps_of_bytes(bytes)
}

/// The cost of reading a string, which is cheaper than copying it.
fn read(context: &Context<'_>, key: &[u8]) -> u64 {
    steps_of_bytes(measure(context, key).1) / 4
}

fn key_count(context: &Context<'_>) -> u64 {
    context.keyspace.len(context.database) as u64
}

/// The cost of hashing the keys of one table segment in order to sort them.
fn segment(context: &Context<'_>) -> u64 {
    let (keys, bytes) = context.keyspace.segment_load(context.database);
    keys as u64 / 6 + steps_of_bytes(bytes) / 8
}

/// RANDOMKEY visits more segments if nearly all keys are hidden.
fn random_key(context: &Context<'_>, _: &[&[u8]]) -> u64 {
    let visible = context.keyspace.visible(context.database).keys as u64;
    let segments = (key_count(context) / 32).checked_div(visible).unwrap_or(0);
    (3 + segments) * segment(context)
}

fn scan(context: &Context<'_>, words: &[&[u8]]) -> u64 {
    let count = words[1..].chunks_exact(2).rfind(|pair| is_word(pair[0], "COUNT"));
    let count = count.map_or(10, |pair| size(pair[1]) as u64).min(key_count(context));
    // A scan step covers one more segment for every few hundred keys.
    count / 2 + (1 + count / 512) * segment(context)
}

fn cluster(context: &Context<'_>, words: &[&[u8]]) -> u64 {
    let scans = ["COUNTKEYSINSLOT", "GETKEYSINSLOT", "SLOT-STATS"];
    if !words.first().is_some_and(|word| scans.iter().any(|name| is_word(word, name))) {
        return 0;
    }
    1000 + 2 * key_count(context) + context.keyspace.key_bytes(context.database) as u64 / 32
}

/// Visits every database, and every key that a client watches or is blocked on.
fn flush(context: &Context<'_>, _: &[&[u8]]) -> u64 {
    let databases = context.settings.databases().max(16) as u64;
    let watched = context.keyspace.watched_len() as u64;
    databases * (2 + databases / 32) + watched * (8 + databases / 16)
}

/// A collection payload can hold one element per two bytes.
fn restore(payload: &[u8]) -> u64 {
    let is_string = payload.first() == Some(&0);
    payload.len() as u64 / if is_string { 8 } else { 2 }
}

fn comparison(context: &Context<'_>, words: &[&[u8]]) -> u64 {
    let is_of_digest = |word: &&[u8]| is_word(word, "IFDEQ") || is_word(word, "IFDNE");
    if words[1..].iter().any(is_of_digest) { read(context, words[0]) } else { 0 }
}

/// The cost of zero-padding a string up to `offset`.
fn growth(context: &Context<'_>, key: &[u8], offset: usize) -> u64 {
    match offset {
        // Short padding is not worth a lookup, and a string cannot be longer than 512 MiB.
        1024..=crate::engine::types::string::commands::VALUE_LEN_MAX => {
            steps_of_bytes(offset.saturating_sub(measure(context, key).1))
        }
        _ => 0,
    }
}

fn bitfield(context: &Context<'_>, words: &[&[u8]]) -> u64 {
    let writes = words.windows(3).filter(|it| is_word(it[0], "SET") || is_word(it[0], "INCRBY"));
    let offsets = writes.map(|it| match it[2].strip_prefix(b"#") {
        Some(index) => size(index).saturating_mul(size(it[1].get(1..).unwrap_or_default())) / 8,
        None => size(it[2]) / 8,
    });
    growth(context, words[0], offsets.max().unwrap_or(0))
}

/// Converting a long double is quadratic in its digits, including the zeros implied by the
/// exponent.
fn float(text: &[u8]) -> u64 {
    let mark = text.iter().take(6000).rposition(|byte| matches!(byte | 0x20, b'e' | b'p'));
    let exponent = mark.map_or(0, |at| {
        let digits = text[at + 1..].iter().take(6000).filter(|byte| byte.is_ascii_digit());
        digits.fold(0, |sum, digit| (sum * 10 + u64::from(digit - b'0')).min(5000))
    });
    (text.len() as u64 + exponent).min(5000).pow(2) / 2000
}

/// The increment is the last argument. For a hash, the field precedes it.
fn floats(context: &Context<'_>, words: &[&[u8]]) -> u64 {
    let of_old = match value(context, words[0]) {
        Some(ValueRef::String(string)) => float(string.as_bytes(&mut Digits::default())),
        Some(ValueRef::Hash(hash)) => hash.get(words[1]).map_or(0, float),
        _ => 0,
    };
    15 + of_old + float(words[words.len() - 1])
}

fn increx(context: &Context<'_>, words: &[&[u8]]) -> u64 {
    if !words[1..].iter().any(|word| is_word(word, "BYFLOAT")) {
        return 0;
    }
    floats(context, words) + sum(words[1..].iter().map(|word| float(word)))
}

fn lcs(context: &Context<'_>, words: &[&[u8]]) -> u64 {
    let (a, b) = (measure(context, words[0]).1, measure(context, words[1]).1);
    // The command rejects a larger table, but only after copying the strings.
    let cells = (a + 1)
        .saturating_mul(b + 1)
        .min(crate::engine::types::string::commands::VALUE_LEN_MAX / 4);
    cells as u64 / 32 + steps_of_bytes(a + b)
}

/// The cost of seeking to an index: skip whole chunks from the nearer end, then search one chunk.
fn list_seek(context: &Context<'_>, words: &[&[u8]]) -> u64 {
    let index = parse_integer(words[1]).map_or(0, i64::unsigned_abs);
    if index < 64 {
        return 0;
    }
    let (len, bytes) = measure(context, words[0]);
    let distance = index.min(len.saturating_sub(index));
    let chunks = distance.min(bytes as u64 / 8192);
    (distance.min(2048) + chunks) / 32
}

/// Fields and members that have expired but are still stored are skipped one by one.
fn expired_fields(context: &Context<'_>, words: &[&[u8]]) -> u64 {
    if !context.keyspace.has_field_deadlines() {
        return 0;
    }
    match value(context, words[0]).and_then(|value| value.expiring_fields()) {
        Some(hash) if hash.at_time(context.keyspace.clock_ms()).hides_some() => {
            2 * hash.len() as u64
        }
        _ => 0,
    }
}

/// With a negative count, each pick scans the compact encoding.
fn picks(words: &[&[u8]]) -> u64 {
    let count = words.get(1).and_then(|count| parse_integer(count));
    count.map_or(0, |count| count.clamp(-(1 << 24), 0).unsigned_abs())
}

fn bitop(context: &Context<'_>, words: &[&[u8]]) -> u64 {
    let lens = || words[2..].iter().map(|key| measure(context, key).1);
    let longest = lens().max().unwrap_or(0);
    // AND clears the part of the result beyond the end of a shorter source.
    let least = if is_word(words[0], "AND") { longest } else { 0 };
    steps_of_bytes(longest) + sum(lens().map(|len| steps_of_bytes(len.max(least)) / 4))
}

/// Each element is looked up by a linear search in a sparse HyperLogLog. PFADD converts one to
/// the dense encoding while it is short, but SET can store any length.
fn pfadd(context: &Context<'_>, words: &[&[u8]]) -> u64 {
    let Some(Some(ValueRef::String(string))) =
        (words.len() > 1000).then(|| value(context, words[0]))
    else {
        return 0;
    };
    match hyperloglog::sparse_len(string.as_bytes(&mut Digits::default())) {
        ..4096 => 0,
        len => (words.len() as u64).saturating_mul(len as u64 / 32),
    }
}

/// The cost of reading HyperLogLog registers.
fn registers(context: &Context<'_>, keys: &[&[u8]]) -> u64 {
    keys.iter().map(|key| 5 + measure(context, key).1 as u64 / 32).sum()
}

fn pfcount(context: &Context<'_>, keys: &[&[u8]]) -> u64 {
    registers(context, keys) + if keys.len() > 1 { 200 } else { 0 }
}

fn function(context: &Context<'_>, words: &[&[u8]]) -> u64 {
    if !is_word(words[0], "LIST") {
        return 0;
    }
    let pattern = words.windows(2).find(|pair| is_word(pair[0], "LIBRARYNAME"));
    let pattern = pattern.map_or(&b""[..], |pair| pair[1]);
    let passes = glob::passes(pattern);
    let names = context.replicated.scripts.libraries.iter().map(|library| library.name.len());
    sum(names.map(|len| len.saturating_mul(passes).saturating_add(pattern.len()) as u64 / 32))
}

fn union(context: &Context<'_>, keys: &[&[u8]]) -> u64 {
    sum(keys.iter().map(|key| pass(context, key)))
}

/// Each member of the smallest input is looked up in all others.
fn intersection(context: &Context<'_>, keys: &[&[u8]]) -> u64 {
    let smallest = keys.iter().min_by_key(|key| measure(context, key).0);
    smallest.map_or(0, |key| pass(context, key).saturating_mul(keys.len() as u64))
}

/// Each other input is either merged into one set of members to drop, or searched for each member
/// of the first. Repeated keys are skipped.
fn difference(context: &Context<'_>, keys: &[&[u8]]) -> u64 {
    let Some((first, others)) = keys.split_first() else { return 0 };
    let (len, of_first) = (measure(context, first).0, pass(context, first));
    let others: BTreeSet<&[u8]> = others.iter().copied().collect();
    let of_other = |key: &[u8]| match is_merged(measure(context, key).0 as usize, len as usize) {
        true => 2 * pass(context, key),
        false => of_first,
    };
    sum(others.into_iter().map(of_other)).saturating_add(2 * of_first)
}

/// Whether a difference merges an input of `len` members, instead of searching it for each member
/// of the first input.
pub(in crate::engine) fn is_merged(len: usize, first_len: usize) -> bool {
    len < first_len / 8
}
