//! The set type. A small set is one allocation of sorted integers or of short strings, and a large
//! set is a hash with empty values.
//!
//! A small set of integers is in ascending order. Otherwise a new member is appended, and removing
//! a member moves the last one into its place. As in Redis, a set never reverts to a more compact
//! encoding, so its order and encoding depend only on the sequence of operations.
//!
//! Members can have TTLs. A set that never had one pays nothing for this feature.

mod builder;
pub(crate) mod commands;
mod compact;
mod data_type;
mod expiry;
mod large;

use std::fmt;
use std::hash::{Hash as HashKey, Hasher};
use std::ops::Deref;

use smallvec::SmallVec;

use super::data_type::DataType;
use super::hash::{self, HashEncoding};
use super::{COMPACT_LEN_MAX, COMPACT_STRING_BYTES_MAX};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::number::parse_integer;
pub(in crate::engine) use builder::Builder;
use compact::{Compact, CompactDraft};
pub(crate) use expiry::View;
use large::Large;

/// A set is stored inline in a `Value`, so that a small one needs only one allocation.
const _: () = assert!(size_of::<Set>() == 16);

#[derive(Clone, Default)]
pub struct Set {
    form: Form,
}

#[derive(Clone)]
enum Form {
    Compact(Compact),
    Large(Box<Large>),
}

/// A set's encoding, which is the same on every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SetEncoding {
    Intset,
    Listpack,
    Hashtable,
}

impl SetEncoding {
    /// The name that OBJECT ENCODING returns.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Intset => "intset",
            Self::Listpack => "listpack",
            Self::Hashtable => "hashtable",
        }
    }
}

impl Default for Form {
    fn default() -> Self {
        Self::Compact(Compact::default())
    }
}

impl Set {
    /// The maximum length of an intset, as in Redis by default.
    pub(crate) const INTEGERS_LEN_MAX: usize = 512;

    /// An empty set with the given encoding, to be filled with another set's members in order.
    pub(crate) fn with_encoding(encoding: SetEncoding) -> Self {
        let form = match encoding {
            SetEncoding::Intset => Form::default(),
            SetEncoding::Listpack => Form::Compact(Compact::of_strings()),
            SetEncoding::Hashtable => Form::Large(Box::new(Large::new(HashEncoding::Hashtable))),
        };
        Self { form }
    }

    fn table_of<'a>(members: impl Iterator<Item = Member<'a>>) -> Self {
        let mut set = Self::with_encoding(SetEncoding::Hashtable);
        let mut builder = Builder::new(&mut set);
        for member in members {
            builder.add(&member);
        }
        drop(builder);
        set
    }

    pub(crate) fn encoding(&self) -> SetEncoding {
        match &self.form {
            Form::Compact(compact) if compact.has_integers() => SetEncoding::Intset,
            Form::Compact(_) => SetEncoding::Listpack,
            Form::Large(large) => match large.fields.encoding() {
                HashEncoding::Listpack => SetEncoding::Listpack,
                HashEncoding::Hashtable => SetEncoding::Hashtable,
            },
        }
    }

    /// The accounted size, which depends only on the content and encoding.
    #[inline]
    pub fn bytes(&self) -> usize {
        match &self.form {
            Form::Compact(compact) => compact.logical_bytes(),
            Form::Large(large) => large.logical_bytes(),
        }
    }

    /// The heap bytes that the set takes, which also depend only on the content and encoding.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        match &self.form {
            Form::Compact(compact) => compact.footprint(),
            Form::Large(large) => large.footprint(),
        }
    }

    /// One step of defragmentation; see [`crate::engine::base::defrag`].
    pub(crate) fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        let large = match &mut self.form {
            Form::Compact(compact) => {
                compact.defragment(defrag);
                return true;
            }
            Form::Large(large) => large,
        };
        if *cursor == 0 {
            defrag.boxed(large);
        }
        large.fields.defragment(cursor, defrag)
    }

    /// The number of members, including expired ones that have not been removed yet.
    pub fn len(&self) -> usize {
        match &self.form {
            Form::Compact(compact) => compact.len(),
            Form::Large(large) => large.fields.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn contains(&self, member: &[u8]) -> bool {
        match &self.form {
            Form::Compact(compact) => compact.index(member).is_some(),
            Form::Large(large) => large.fields.contains(member),
        }
    }

    /// The member at `index` in iteration order.
    pub fn at(&self, index: usize) -> Option<Member<'_>> {
        match &self.form {
            Form::Compact(compact) => compact.at(index),
            Form::Large(large) => large.fields.at(index).map(|(field, _)| Member::Bytes(field)),
        }
    }

    /// All members in order.
    pub fn iter(&self) -> Iter<'_> {
        match &self.form {
            Form::Compact(compact) => Iter::Compact(compact.iter()),
            Form::Large(large) => large.members(large.fields.iter()),
        }
    }

    /// The members of an intset.
    fn integers(&self) -> Option<impl Iterator<Item = i64>> {
        if let Form::Compact(compact) = &self.form { compact.integers() } else { None }
    }

    /// Adds the member and returns whether it is new. An existing member keeps its TTL.
    pub fn add(&mut self, member: &[u8]) -> bool {
        if member.len() > COMPACT_STRING_BYTES_MAX {
            self.make_table();
        }
        let compact = match &mut self.form {
            Form::Compact(compact) => compact,
            Form::Large(large) => return large.add(member),
        };
        let (is_new, len_max) = if !compact.has_integers() {
            let is_new = compact.index(member).is_none();
            if is_new {
                compact.push_string(member);
            }
            (is_new, COMPACT_LEN_MAX)
        } else if let Some(integer) = parse_integer(member) {
            (compact.add_integer(integer), Self::INTEGERS_LEN_MAX)
        } else {
            if compact.len() < COMPACT_LEN_MAX {
                self.make_packed();
            } else {
                self.make_table();
            }
            return self.add(member);
        };
        if compact.len() > len_max {
            self.make_table();
        }
        is_new
    }

    /// Removes the member and returns whether it existed.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        let index = match &self.form {
            Form::Compact(compact) => compact.index(member),
            Form::Large(large) => large.fields.index(member),
        };
        index.map(|index| self.remove_at(index)).is_some()
    }

    /// Removes the member at `index` in iteration order. Precondition: `index < len`.
    pub(crate) fn remove_at(&mut self, index: usize) {
        match &mut self.form {
            Form::Compact(compact) => compact.remove_at(index),
            Form::Large(large) => large.remove_at(index),
        }
    }

    /// One step of SSCAN: the next cursor (0 at the end) and a batch of members. A compact set is
    /// returned in one step. For tables, [`hash::Hash::scan`] says why no member is missed.
    pub(crate) fn scan(&self, cursor: u64, count: usize) -> (u64, Iter<'_>) {
        match &self.form {
            Form::Compact(_) => (0, self.iter()),
            Form::Large(large) => {
                let (next, part) = large.fields.scan(cursor, count);
                (next, large.members(part))
            }
        }
    }

    /// Converts an intset to a compact set of strings, keeping the order. Precondition: it is small
    /// enough.
    pub(crate) fn make_packed(&mut self) {
        let mut strings = CompactDraft::new(false);
        self.iter().for_each(|member| _ = strings.add_string(&member));
        self.form = Form::Compact(strings.finish());
    }

    /// Converts a compact encoding to a table.
    pub(crate) fn make_table(&mut self) {
        if let Form::Compact(compact) = &self.form {
            *self = Self::table_of(compact.iter());
        } else if let Some(fields) = self.as_fields_mut() {
            fields.make_table();
        }
    }
}

/// A member's bytes. Integers are formatted on demand.
#[derive(Clone, Debug)]
pub enum Member<'a> {
    Bytes(&'a [u8]),
    Integer(SmallVec<[u8; 20]>),
}

impl Member<'_> {
    #[inline]
    fn integer(integer: i64) -> Self {
        Self::Integer(SmallVec::from_slice(itoa::Buffer::new().format(integer).as_bytes()))
    }
}

impl Deref for Member<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Integer(text) => text,
        }
    }
}

impl AsRef<[u8]> for Member<'_> {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

/// Members in order.
#[derive(Clone, Debug)]
pub enum Iter<'a> {
    Compact(compact::Iter<'a>),
    Table(large::Iter<'a>),
    Expiring(hash::Iter<'a>),
}

impl<'a> Iterator for Iter<'a> {
    type Item = Member<'a>;

    #[inline]
    fn next(&mut self) -> Option<Member<'a>> {
        match self {
            Self::Compact(iter) => iter.next(),
            Self::Table(iter) => iter.next().map(Member::Bytes),
            Self::Expiring(iter) => iter.next().map(|(field, _)| Member::Bytes(field)),
        }
    }
}

/// Shows the content in order, regardless of the memory layout.
impl fmt::Debug for Set {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(fields) = self.as_fields() {
            return fields.fmt(formatter);
        }
        let members = self.iter().map(|member| member.escape_ascii().to_string());
        formatter.debug_set().entries(members).finish()
    }
}

/// Shows the content in order, regardless of the memory layout.
impl HashKey for Set {
    fn hash<H: Hasher>(&self, state: &mut H) {
        if let Some(fields) = self.as_fields() {
            return ("expiring", fields).hash(state);
        }
        self.len().hash(state);
        self.iter().for_each(|member| (*member).hash(state));
    }
}

#[cfg(test)]
mod tests;
