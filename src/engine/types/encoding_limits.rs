//! The configured limits for compact encodings.

use super::set::Set;
use super::{COMPACT_LEN_MAX, COMPACT_STRING_BYTES_MAX};
use crate::engine::base::settings::{SettingKey, Settings};

/// The maximum number of fields or members, and the maximum length of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bounds {
    len: usize,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EncodingLimits {
    pub(crate) hash: Bounds,
    pub(crate) set: Bounds,
    pub(crate) integers: usize,
    pub(crate) sorted_set: Bounds,
    /// Whether any limit is lower than the built-in one.
    pub(crate) is_tight: bool,
}

impl Bounds {
    fn of(settings: &Settings, len: SettingKey, bytes: SettingKey) -> Self {
        let number = |id| usize::try_from(settings.amount(id)).unwrap_or(usize::MAX);
        Self { len: number(len), bytes: number(bytes) }
    }

    fn is_tight(self) -> bool {
        self.len < COMPACT_LEN_MAX || self.bytes < COMPACT_STRING_BYTES_MAX
    }

    /// Whether a value of this length may stay compact. `longest` computes the length of its
    /// longest string.
    pub(crate) fn allow(self, len: usize, longest: impl FnOnce() -> usize) -> bool {
        len <= self.len && (self.bytes >= COMPACT_STRING_BYTES_MAX || longest() <= self.bytes)
    }
}

impl Default for EncodingLimits {
    fn default() -> Self {
        Self::of(&Settings::default())
    }
}

impl EncodingLimits {
    pub(crate) fn of(settings: &Settings) -> Self {
        use SettingKey::{
            HashMaxListpackEntries, HashMaxListpackValue, SetMaxIntsetEntries,
            SetMaxListpackEntries, SetMaxListpackValue, ZsetMaxListpackEntries,
            ZsetMaxListpackValue,
        };
        let hash = Bounds::of(settings, HashMaxListpackEntries, HashMaxListpackValue);
        let mut set = Bounds::of(settings, SetMaxListpackEntries, SetMaxListpackValue);
        // An intset, which can be much longer, becomes a listpack up to this length.
        set.len = set.len.min(COMPACT_LEN_MAX);
        let sorted_set = Bounds::of(settings, ZsetMaxListpackEntries, ZsetMaxListpackValue);
        let integers = settings.amount(SetMaxIntsetEntries) as usize;
        let is_tight = hash.is_tight()
            || set.is_tight()
            || sorted_set.is_tight()
            || integers < Set::INTEGERS_LEN_MAX;
        Self { hash, set, integers, sorted_set, is_tight }
    }
}
