//! Enforces the configured limits for compact encodings, when they are lower than the built-in
//! ones.
//!
//! A modified value that exceeds a limit is converted from its compact encoding at the end of the
//! command. Its entry is still open at that point, so the snapshot iterator cannot have seen it in
//! between. While such limits are configured, nothing else may leave an entry open. Otherwise a
//! read, which runs on one node only, would convert the value on that node alone.

use super::Keyspace;
use crate::engine::base::settings::{SettingId, Settings};
use crate::engine::types::hash::{Hash, HashEncoding};
use crate::engine::types::set::{Set, SetEncoding};
use crate::engine::types::sorted_set::{SortedSet, SortedSetEncoding};
use crate::engine::types::value::Value;
use crate::engine::types::{COMPACT_LEN_MAX, COMPACT_STRING_BYTES_MAX};

/// The maximum number of fields or members, and the maximum length of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Bounds {
    len: usize,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EncodingLimits {
    hash: Bounds,
    set: Bounds,
    integers: usize,
    sorted_set: Bounds,
    /// Whether any limit is lower than the built-in one.
    is_tight: bool,
}

impl Bounds {
    fn of(settings: &Settings, len: SettingId, bytes: SettingId) -> Self {
        let number = |id| usize::try_from(settings.unsigned(id)).unwrap_or(usize::MAX);
        Self { len: number(len), bytes: number(bytes) }
    }

    fn is_tight(self) -> bool {
        self.len < COMPACT_LEN_MAX || self.bytes < COMPACT_STRING_BYTES_MAX
    }

    /// Whether a value of this length may stay compact. `longest` computes the length of its
    /// longest string.
    fn allow(self, len: usize, longest: impl FnOnce() -> usize) -> bool {
        len <= self.len && (self.bytes >= COMPACT_STRING_BYTES_MAX || longest() <= self.bytes)
    }
}

impl Default for EncodingLimits {
    fn default() -> Self {
        Self::of(&Settings::default())
    }
}

impl EncodingLimits {
    fn of(settings: &Settings) -> Self {
        use SettingId::{
            HashMaxListpackEntries, HashMaxListpackValue, SetMaxIntsetEntries,
            SetMaxListpackEntries, SetMaxListpackValue, ZsetMaxListpackEntries,
            ZsetMaxListpackValue,
        };
        let hash = Bounds::of(settings, HashMaxListpackEntries, HashMaxListpackValue);
        let set = Bounds::of(settings, SetMaxListpackEntries, SetMaxListpackValue);
        let sorted_set = Bounds::of(settings, ZsetMaxListpackEntries, ZsetMaxListpackValue);
        let integers = settings.unsigned(SetMaxIntsetEntries) as usize;
        let is_tight = hash.is_tight()
            || set.is_tight()
            || sorted_set.is_tight()
            || integers < Set::INTEGERS_LEN_MAX;
        Self { hash, set, integers, sorted_set, is_tight }
    }

    fn keep(&self, value: &mut Value) {
        match value {
            Value::Hash(hash) => self.keep_hash(hash),
            Value::Set(set) => self.keep_set(set),
            Value::SortedSet(sorted_set) => self.keep_sorted_set(sorted_set),
            Value::String(_) | Value::List(_) | Value::Stream(_) => {}
        }
    }

    fn keep_hash(&self, hash: &mut Hash) {
        let longest = |hash: &Hash| {
            hash.iter().map(|(field, value)| field.len().max(value.len())).max().unwrap_or(0)
        };
        if hash.encoding() == HashEncoding::Listpack
            && !self.hash.allow(hash.len(), || longest(hash))
        {
            hash.make_table();
        }
    }

    fn keep_set(&self, set: &mut Set) {
        let longest = || set.iter().map(|member| member.len()).max().unwrap_or(0);
        match set.encoding() {
            SetEncoding::Intset if set.len() <= self.integers => {}
            // As in Redis, an oversized intset becomes a hash table, but with intsets disabled a
            // set starts out as a listpack.
            SetEncoding::Intset if self.integers == 0 && self.set.allow(set.len(), longest) => {
                set.make_packed();
            }
            SetEncoding::Listpack if self.set.allow(set.len(), longest) => {}
            SetEncoding::Intset | SetEncoding::Listpack => set.make_table(),
            SetEncoding::Hashtable => {}
        }
    }

    fn keep_sorted_set(&self, sorted_set: &mut SortedSet) {
        let longest = |sorted_set: &SortedSet| {
            sorted_set.iter().map(|(member, _)| member.len()).max().unwrap_or(0)
        };
        if sorted_set.encoding() == SortedSetEncoding::Listpack
            && !self.sorted_set.allow(sorted_set.len(), || longest(sorted_set))
        {
            sorted_set.make_ordered();
        }
    }
}

impl Keyspace {
    /// Sets the limits for values modified from now on.
    pub(super) fn configure_encodings(&mut self, settings: &Settings) {
        self.settle();
        self.encoding_limits = EncodingLimits::of(settings);
        self.set_encoding_checks(self.encoding_limits.is_tight);
    }

    /// Converts the last modified value from its compact encoding if it exceeds a limit. Must be
    /// called after each command for which [`Keyspace::has_news`] is true.
    pub fn keep_forms(&mut self) {
        if self.encoding_limits.is_tight {
            let encoding_limits = self.encoding_limits;
            if let Some(value) = self.open_value() {
                encoding_limits.keep(value);
            }
            self.settle();
        }
    }
}
