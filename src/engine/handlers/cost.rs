//! Work estimates for generic commands, and those that several types share.

use std::collections::BTreeSet;

use super::Context;
use crate::engine::base::bytes::is_word;
use crate::engine::base::number::parse_integer;
use crate::engine::base::work::steps_of_bytes;
use crate::engine::types::value::ValueRef;

pub(crate) fn value<'a>(context: &'a Context<'_>, key: &[u8]) -> Option<ValueRef<'a>> {
    context.keyspace.peek(context.database, key).map(|entry| entry.value)
}

/// The number of elements of a key, and its logical size in bytes.
pub(crate) fn measure(context: &Context<'_>, key: &[u8]) -> (u64, usize) {
    let Some(entry) = context.keyspace.peek(context.database, key) else { return (0, 0) };
    match entry.value {
        ValueRef::String(string) => (0, string.len()),
        value => (value.element_count() as u64, entry.bytes()),
    }
}

pub(crate) fn sum(steps: impl Iterator<Item = u64>) -> u64 {
    steps.fold(0, u64::saturating_add)
}

pub(crate) fn bytes_of(arguments: &[&[u8]]) -> usize {
    arguments.iter().map(|arg| arg.len()).sum()
}

/// Parses a count or offset, or returns 0 if the argument is not one.
pub(crate) fn size(arg: &[u8]) -> usize {
    parse_integer(arg).and_then(|number| usize::try_from(number).ok()).unwrap_or(0)
}

/// The keys of `numkeys key [key ...]`.
pub(crate) fn counted<'a, 'b>(arguments: &'a [&'b [u8]]) -> &'a [&'b [u8]] {
    arguments[1..].get(..size(arguments[0])).unwrap_or_default()
}

/// The cost of copying or looking up every element of a value.
pub(crate) fn pass(context: &Context<'_>, key: &[u8]) -> u64 {
    let (elements, bytes) = measure(context, key);
    elements + steps_of_bytes(bytes)
}

pub(crate) fn key_count(context: &Context<'_>) -> u64 {
    context.keyspace.len(context.database) as u64
}

/// The cost of hashing the keys of one table segment in order to sort them.
fn segment(context: &Context<'_>) -> u64 {
    let (keys, bytes) = context.keyspace.segment_load(context.database);
    keys as u64 / 6 + steps_of_bytes(bytes) / 8
}

/// RANDOMKEY visits more segments if nearly all keys are hidden.
pub(crate) fn random_key(context: &Context<'_>, _: &[&[u8]]) -> u64 {
    let visible = context.keyspace.visible(context.database).keys as u64;
    let segments = (key_count(context) / 32).checked_div(visible).unwrap_or(0);
    (3 + segments) * segment(context)
}

pub(crate) fn scan(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let count = arguments[1..].chunks_exact(2).rfind(|pair| is_word(pair[0], "COUNT"));
    let count = count.map_or(10, |pair| size(pair[1]) as u64).min(key_count(context));
    // A scan step covers one more segment for every few hundred keys.
    count / 2 + (1 + count / 512) * segment(context)
}

pub(crate) fn cluster(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let scans = ["COUNTKEYSINSLOT", "GETKEYSINSLOT", "SLOT-STATS"];
    if !arguments.first().is_some_and(|arg| scans.iter().any(|name| is_word(arg, name))) {
        return 0;
    }
    1000 + 2 * key_count(context) + context.keyspace.key_bytes(context.database) as u64 / 32
}

/// Visits every database, and every key that a client watches or is blocked on.
pub(crate) fn flush(context: &Context<'_>, _: &[&[u8]]) -> u64 {
    let databases = context.settings.databases().max(16) as u64;
    let watched = context.keyspace.watched_len() as u64;
    databases * (2 + databases / 32) + watched * (8 + databases / 16)
}

/// A collection payload can hold one element per two bytes.
pub(crate) fn restore(payload: &[u8]) -> u64 {
    let is_string = payload.first() == Some(&0);
    payload.len() as u64 / if is_string { 8 } else { 2 }
}

/// Fields and members that have expired but are still stored are skipped one by one.
pub(crate) fn expired_fields(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    if !context.keyspace.has_field_deadlines() {
        return 0;
    }
    match value(context, arguments[0]).and_then(|value| value.expiring_fields()) {
        Some(hash) if hash.at_time(context.keyspace.clock_ms()).hides_some() => {
            2 * hash.len() as u64
        }
        _ => 0,
    }
}

/// With a negative count, each pick scans the compact encoding.
pub(crate) fn picks(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let count = arguments.get(1).and_then(|count| parse_integer(count));
    count.map_or(0, |count| count.clamp(-(1 << 24), 0).unsigned_abs())
        + expired_fields(context, arguments)
}

pub(crate) fn union(context: &Context<'_>, keys: &[&[u8]]) -> u64 {
    sum(keys.iter().map(|key| pass(context, key)))
}

/// Each member of the smallest input is looked up in all others.
pub(crate) fn intersection(context: &Context<'_>, keys: &[&[u8]]) -> u64 {
    let smallest = keys.iter().min_by_key(|key| measure(context, key).0);
    smallest.map_or(0, |key| pass(context, key).saturating_mul(keys.len() as u64))
}

/// Each other input is either merged into one set of members to drop, or searched for each member
/// of the first. Repeated keys are skipped.
pub(crate) fn difference(context: &Context<'_>, keys: &[&[u8]]) -> u64 {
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
pub(crate) fn is_merged(len: usize, first_len: usize) -> bool {
    len < first_len / 8
}
