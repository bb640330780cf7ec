//! Why `compress-values` leaves a value as it is, for the table by key prefix.

use super::{EntryRef, Keyspace};
use crate::engine::types::string::compression::LENGTHS;
use crate::engine::types::value::ValueRef;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SkipReason {
    Type,
    Short,
    Large,
    Appended,
    Lock,
    Level,
    /// Only a trial finds this one.
    Incompressible,
}

impl SkipReason {
    pub(crate) const ALL: [Self; 7] = [
        Self::Type,
        Self::Short,
        Self::Large,
        Self::Appended,
        Self::Lock,
        Self::Level,
        Self::Incompressible,
    ];

    /// Appears in INFO and JSON, so it must not change.
    pub(crate) fn name(self) -> &'static str {
        ["type", "short", "large", "appended", "lock", "level", "incompressible"][self as usize]
    }

    pub(crate) fn explanation(self) -> String {
        match self {
            Self::Type => "only strings and hashes are compressed".to_owned(),
            Self::Short => format!("the values have fewer than {} bytes", LENGTHS.start()),
            Self::Large => "the keys or values are too large, or have fields with a TTL".to_owned(),
            Self::Appended => "the strings were changed in place, as by APPEND".to_owned(),
            Self::Lock => "the keys are locks".to_owned(),
            Self::Level => "the cluster must finish its upgrade first".to_owned(),
            Self::Incompressible => {
                "the values barely shrink; they may be compressed already".into()
            }
        }
    }

    /// Precondition: the entry is not [compressible](Keyspace::is_compressible).
    pub(super) fn of(keyspace: &Keyspace, database: u8, entry: EntryRef<'_>) -> Self {
        match entry.value {
            ValueRef::String(it) if it.len() < *LENGTHS.start() => Self::Short,
            ValueRef::String(it) if it.is_growing() => Self::Appended,
            ValueRef::String(_) | ValueRef::Hash(_) => match keyspace.plain_len(entry.value) {
                Some(len) if len < *LENGTHS.start() => Self::Short,
                _ if keyspace.is_lock(database, entry.key) => Self::Lock,
                _ if !keyspace.has_stored_forms() => Self::Level,
                _ => Self::Large,
            },
            _ => Self::Type,
        }
    }
}
