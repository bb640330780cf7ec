//! Lists a table's keys in an order that is independent of addresses and of the table's history.

use std::cmp::Ordering;

use super::call::{Call, Result, Table, Text, Value};

/// A key that all nodes order the same way: numbers first, then booleans, then strings.
#[derive(Clone, Copy)]
pub(crate) enum Key<'a> {
    Number(f64),
    Boolean(bool),
    String(Text<'a>),
}

impl<'a> From<Key<'a>> for Value<'a> {
    #[inline(always)]
    fn from(key: Key<'a>) -> Self {
        match key {
            Key::Number(number) => Self::Number(number),
            Key::Boolean(is_true) => Self::Boolean(is_true),
            Key::String(text) => Self::String(text),
        }
    }
}

/// A key, with a summary that decides most comparisons.
pub(crate) struct Ranked<'a> {
    /// Two bits for the type, followed by the most significant bits of the key.
    rank: u64,
    pub(crate) key: Key<'a>,
}

impl<'a> Ranked<'a> {
    #[inline(always)]
    fn new(key: Key<'a>) -> Self {
        let rank = match &key {
            Key::Number(number) if *number > 0.0 => number.to_bits() >> 2,
            Key::Number(_) => 0,
            Key::Boolean(is_true) => 1 << 62 | u64::from(*is_true),
            Key::String(text) => 2 << 62 | prefix(text.as_ref()) >> 2,
        };
        Self { rank, key }
    }

    #[inline(always)]
    fn compare(&self, other: &Self) -> Ordering {
        if self.rank == other.rank { self.break_tie(other) } else { self.rank.cmp(&other.rank) }
    }

    #[inline(never)]
    fn break_tie(&self, other: &Self) -> Ordering {
        match (&self.key, &other.key) {
            (Key::Number(left), Key::Number(right)) => left.total_cmp(right),
            (Key::String(left), Key::String(right)) => left.as_ref().cmp(right.as_ref()),
            _ => Ordering::Equal,
        }
    }
}

/// The first eight bytes as a big-endian number, padded with zeros.
#[inline]
fn prefix(text: &[u8]) -> u64 {
    match text.first_chunk() {
        Some(first) => u64::from_be_bytes(*first),
        None => text.iter().rfold(0, |rest, byte| u64::from(*byte) << 56 | rest >> 8),
    }
}

/// The keys of a table.
pub(crate) struct Keys<'a> {
    pub(crate) ordered: Vec<Ranked<'a>>,
    /// The approximate size of `ordered`.
    pub(crate) bytes: usize,
    /// How many other keys there are: tables, functions, threads and userdata.
    pub(crate) others: usize,
    /// The alphabetically first type name among those keys.
    pub(crate) other_type: Option<&'static str>,
    /// Whether the keys are exactly 1 to n.
    pub(crate) is_sequence: bool,
}

/// All keys of `table`.
pub(crate) fn keys<'a>(call: &Call<'a>, table: Table<'a>) -> Result<Keys<'a>> {
    let mut ordered = Vec::with_capacity(16);
    let (mut bytes, mut others, mut other_type) = (0, 0, None::<&str>);
    for (key, _) in table.pairs() {
        let size = 16 + if let Value::String(text) = &key { text.as_ref().len() } else { 0 };
        bytes += size;
        call.spend(size / 4)?;
        match key {
            Value::Number(number) => ordered.push(Ranked::new(Key::Number(number))),
            Value::Boolean(is_true) => ordered.push(Ranked::new(Key::Boolean(is_true))),
            Value::String(text) => ordered.push(Ranked::new(Key::String(text))),
            _ => {
                // Which one comes first in the table depends on its history, so take the minimum.
                let name = key.type_name();
                other_type = Some(other_type.map_or(name, |other| other.min(name)));
                others += 1;
            }
        }
    }
    let mut is_sequence = counts_from_one(&ordered);
    if !is_sequence {
        // The sort's own comparisons cannot be counted, since they depend on the Rust version.
        call.spend((2 * ordered.len() + bytes / 8) * ordered.len().ilog2() as usize)?;
        ordered.sort_unstable_by(Ranked::compare);
        is_sequence = counts_from_one(&ordered);
    }
    Ok(Keys { ordered, bytes, others, other_type, is_sequence: is_sequence && others == 0 })
}

fn counts_from_one(keys: &[Ranked<'_>]) -> bool {
    (1..).zip(keys).all(|(index, it)| matches!(it.key, Key::Number(key) if key == f64::from(index)))
}
