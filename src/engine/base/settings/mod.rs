//! Cluster-wide settings. They affect the result of log entries, so they are replicated state. The
//! table below is the single source for the command line, the configuration file, CONFIG GET,
//! CONFIG SET, snapshots and digests. `databases` adds the settings for single databases.
//!
//! To add a setting, add a row to the table. Code reads it with `Settings::number`, or caches it
//! in [`crate::engine::keyspace::Keyspace::follow_settings`], which is called after each change.
//!
//! CONFIG SET on any node proposes RAFT.SETTING SET, and the change takes effect when that entry is
//! applied. The first leader of a cluster proposes its own values once (RAFT.SETTING FOUND). A
//! joining node adopts the cluster's values.

mod databases;
mod policy;
mod value;

use std::fmt;
use std::hash::{Hash, Hasher};

use super::event::EventClasses;

pub(crate) use databases::{DatabaseRules, DatabaseSetting};
pub(crate) use policy::Policy;
pub(crate) use value::parse_scaled;
pub(crate) use value::{Kind, ValueError, parse_bytes};

/// Log entries store the database number in one byte.
pub(crate) const DATABASES_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct Setting {
    pub(crate) name: &'static str,
    pub(crate) default: &'static str,
    pub(crate) kind: Kind,
    pub(crate) doc: &'static str,
}

/// Generates [`SettingKey`] and the settings table from one list of rows.
macro_rules! settings {
    ($($id:ident: $name:literal, $default:literal, $kind:expr, $doc:literal;)*) => {
        /// Identifies a row of the table.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum SettingKey {
            $(#[doc = $doc] $id,)*
        }

        impl SettingKey {
            pub(crate) const ALL: &[Self] = &[$(Self::$id),*];
        }

        static SETTINGS: &[Setting] =
            &[$(Setting { name: $name, default: $default, kind: $kind, doc: $doc }),*];
    };
}

const INT_MIN: i64 = i32::MIN as i64;
const INT_MAX: i64 = i32::MAX as i64;
const COUNT_BOUND: Kind = Kind::Number { min: 0, max: i64::MAX };
const SIZE_BOUND: Kind = Kind::Bytes { min: 0, max: i64::MAX };

/// About a thousand years, so that adding it to any clock cannot overflow.
const TTL_MAX_MS: i64 = 1 << 45;

settings! {
    Maxmemory: "maxmemory", "0", Kind::Bytes { min: 0, max: i64::MAX },
        "Limit the size of all keys and values (mem_logical in INFO). With 0, a cache is sized \
         to fit the smallest voter, and other data is limited only by memory";
    MaxmemoryPolicy: "maxmemory-policy", "noeviction", Kind::OneOf(Policy::NAMES),
        "Choose which keys to evict at maxmemory: those least likely to be read again (adaptive, \
         recommended for a cache), the least recently used (lru), the least frequently used (lfu), \
         the least recently modified (lrm), random keys, or those expiring soonest (ttl). The \
         volatile policies evict only keys with a TTL";
    MaxmemorySamples: "maxmemory-samples", "5", Kind::Number { min: 1, max: 64 },
        "Compare at least this many keys for each eviction, or four times as many under an \
         adaptive policy";
    LfuLogFactor: "lfu-log-factor", "10", Kind::Number { min: 0, max: INT_MAX },
        "Slow down the LFU access counter: higher values need more accesses per increment";
    LfuDecayTime: "lfu-decay-time", "1", Kind::Number { min: 0, max: INT_MAX },
        "Decrement a key's LFU access counter after this many idle minutes; 0 never does";
    DefaultTtl: "default-ttl", "0", Kind::Milliseconds { min: 0, max: TTL_MAX_MS },
        "Give this TTL to keys that are written without one; 0 disables it";
    MaxTtl: "max-ttl", "0", Kind::Milliseconds { min: 0, max: TTL_MAX_MS },
        "Cap the TTL of every key at this value; 0 means no limit";
    NotifyKeyspaceEvents: "notify-keyspace-events", "", Kind::Events,
        "Publish keyspace notifications for these event classes (Redis's letters, such as KEA)";
    HashMaxListpackEntries: "hash-max-listpack-entries", "128", COUNT_BOUND,
        "Keep hashes with up to this many fields in the compact encoding; capped at 128";
    HashMaxListpackValue: "hash-max-listpack-value", "64", SIZE_BOUND,
        "Keep hashes in the compact encoding while no field or value exceeds this size; capped at \
         64";
    ListMaxListpackSize: "list-max-listpack-size", "-2",
        Kind::Number { min: INT_MIN, max: INT_MAX },
        "Report lists up to this size as listpack in OBJECT ENCODING: a number of elements, or -1 \
         to -5 for 4 to 64 KiB";
    SetMaxIntsetEntries: "set-max-intset-entries", "512", COUNT_BOUND,
        "Keep sets of up to this many integers in the compact encoding; capped at 512";
    SetMaxListpackEntries: "set-max-listpack-entries", "128", COUNT_BOUND,
        "Keep non-integer sets with up to this many members in the compact encoding; capped at 128";
    SetMaxListpackValue: "set-max-listpack-value", "64", SIZE_BOUND,
        "Keep sets in the compact encoding while no member exceeds this size; capped at 64";
    ZsetMaxListpackEntries: "zset-max-listpack-entries", "128", COUNT_BOUND,
        "Keep sorted sets with up to this many members in the compact encoding; capped at 128";
    ZsetMaxListpackValue: "zset-max-listpack-value", "64", SIZE_BOUND,
        "Keep sorted sets in the compact encoding while no member exceeds this size; capped at 64";
    ReplicaReadOnly: "replica-read-only", "yes", Kind::YesNo,
        "Reject client writes while the cluster replicates from a Redis server (REPLICAOF)";
    ReplTimeout: "repl-timeout", "60", Kind::Number { min: 1, max: INT_MAX },
        "Reconnect to the REPLICAOF source after this many seconds without data";
    ScriptMaxInstructions: "script-max-instructions", "100000000",
        Kind::Number { min: 1_000_000, max: i64::MAX },
        "Stop and roll back a script after this many steps. Ten Lua instructions are one step, and \
         a command is at least 10; the default allows several seconds";
    Databases: "databases", "16", Kind::Number { min: 1, max: DATABASES_MAX as i64 },
        "Set the number of databases. The value of the cluster's first leader applies and cannot \
         be changed later";
    EvictBySize: "evict-by-size", "yes", Kind::YesNo,
        "Under an adaptive policy, evict large keys sooner than small ones that are read as often. \
         Turn it off to minimize the bytes that miss instead of the requests";
    CompressValues: "compress-values", "no", Kind::YesNo,
        "Compress strings and hashes in the background once the memory is \
         three quarters full. It then holds more keys, and reads take more CPU time";
}

const COUNT: usize = SettingKey::ALL.len();

impl SettingKey {
    /// This row and the following ones were added after the first release.
    pub(crate) const FIRST_APPENDED: Self = Self::ScriptMaxInstructions;

    pub(crate) fn setting(self) -> &'static Setting {
        &SETTINGS[self as usize]
    }

    /// Whether the setting is left out of what shards exchange while it has its default.
    pub(crate) fn is_newer_than_shards(self) -> bool {
        self >= Self::EvictBySize
    }

    pub(crate) fn default_value(self) -> SettingValue {
        self.parse(self.setting().default).expect("invariant: each default is a value")
    }

    /// Whether all shards should have the same value. A new shard copies these settings.
    pub(crate) fn is_common_to_shards(self) -> bool {
        !matches!(self, Self::Maxmemory | Self::Databases)
    }

    /// Looks up a setting by name, ignoring case.
    pub fn find(name: &str) -> Option<Self> {
        let mut all = Self::ALL.iter().copied();
        all.find(|id| {
            let names = [Some(id.setting().name), id.alias()];
            names.into_iter().flatten().any(|own| own.eq_ignore_ascii_case(name))
        })
    }

    /// The setting's name in older versions of Redis.
    pub(crate) fn alias(self) -> Option<&'static str> {
        Some(match self {
            Self::HashMaxListpackEntries => "hash-max-ziplist-entries",
            Self::HashMaxListpackValue => "hash-max-ziplist-value",
            Self::ListMaxListpackSize => "list-max-ziplist-size",
            Self::ZsetMaxListpackEntries => "zset-max-ziplist-entries",
            Self::ZsetMaxListpackValue => "zset-max-ziplist-value",
            Self::ReplicaReadOnly => "slave-read-only",
            _ => return None,
        })
    }

    pub fn parse(self, text: &str) -> Result<SettingValue, ValueError> {
        let number = self.setting().kind.parse(text).map_err(|error| match self {
            Self::MaxmemoryPolicy => ValueError::NotOneOf(Policy::NAMES_IN_ERROR),
            _ => error,
        })?;
        Ok(SettingValue { id: self, number })
    }
}

/// A value of one setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SettingValue {
    id: SettingKey,
    number: i64,
}

/// Formats the value as CONFIG GET shows it. The text parses back to the same value.
impl fmt::Display for SettingValue {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.id.setting().kind.write(self.number, formatter)
    }
}

impl SettingValue {
    pub(crate) fn key(self) -> SettingKey {
        self.id
    }

    /// The value that version 0.8 gives a new cluster at first, until a second RAFT.SETTING FOUND
    /// replaces it with this one.
    pub(in crate::engine) fn substitute(self) -> Self {
        let number = match self.id {
            SettingKey::MaxmemoryPolicy => {
                Policy::from_place(self.number as usize).substitute() as i64
            }
            SettingKey::NotifyKeyspaceEvents => {
                EventClasses::from_bits_truncate(self.number as u32).substitute().bits().into()
            }
            _ => self.number,
        };
        Self { number, ..self }
    }
}

/// Why a change was rejected, as the CONFIG SET error text without `ERR`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    #[error("Unknown option or number of arguments for CONFIG SET - '{0}'")]
    Unknown(String),
    #[error("CONFIG SET failed (possibly related to argument '{0}') - duplicate parameter")]
    Duplicate(String),
    #[error("CONFIG SET failed (possibly related to argument '{0}') - {1}")]
    Value(String, ValueError),
}

/// One value for each setting of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    numbers: [i64; COUNT],
    pub(crate) database_rules: DatabaseRules,
    /// Whether the first leader has proposed its values or a client has set any.
    founded: bool,
}

/// Appended settings are hashed only if they have been changed, so that the digest matches on nodes
/// that do not know them.
impl Hash for Settings {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let first_count = SettingKey::FIRST_APPENDED as usize;
        let (first, later) = self.numbers.split_at(first_count);
        first.hash(state);
        self.founded.hash(state);
        for (number, setting) in later.iter().zip(&SETTINGS[first_count..]) {
            if setting.kind.parse(setting.default) != Ok(*number) {
                (setting.name, number).hash(state);
            }
        }
        self.database_rules.texts().for_each(|pair| pair.hash(state));
    }
}

impl Default for Settings {
    fn default() -> Self {
        let default = |setting: &Setting| {
            setting.kind.parse(setting.default).expect("invariant: each default is a value")
        };
        Self {
            numbers: std::array::from_fn(|index| default(&SETTINGS[index])),
            database_rules: DatabaseRules::default(),
            founded: false,
        }
    }
}

impl Settings {
    /// The value as a number: the index of an enum choice, or the bits of event classes.
    #[inline]
    pub(crate) fn number(&self, id: SettingKey) -> i64 {
        self.numbers[id as usize]
    }

    /// The value of a setting that is never negative.
    #[inline]
    pub(crate) fn amount(&self, id: SettingKey) -> u64 {
        self.number(id).unsigned_abs()
    }

    pub(crate) fn value_of(&self, id: SettingKey) -> SettingValue {
        SettingValue { id, number: self.number(id) }
    }

    /// The value of each setting.
    pub(crate) fn all_values(&self) -> impl Iterator<Item = SettingValue> {
        SettingKey::ALL.iter().map(|id| self.value_of(*id))
    }

    /// How many databases clients can select.
    pub(crate) fn databases(&self) -> usize {
        self.amount(SettingKey::Databases) as usize
    }

    pub(crate) fn policy(&self) -> Policy {
        Policy::from_place(self.number(SettingKey::MaxmemoryPolicy) as usize)
    }

    /// Whether client writes are rejected while the cluster replicates from another server.
    pub(crate) fn replica_read_only(&self) -> bool {
        self.number(SettingKey::ReplicaReadOnly) != 0
    }

    /// The enabled keyspace event classes.
    pub(crate) fn event_classes(&self) -> EventClasses {
        let bits = self.number(SettingKey::NotifyKeyspaceEvents);
        EventClasses::from_bits_truncate(bits as u32)
    }

    pub(crate) fn is_founded(&self) -> bool {
        self.founded
    }

    pub(crate) fn put(&mut self, value: SettingValue) {
        self.numbers[value.id as usize] = value.number;
    }

    /// Marks the settings as initialized, so that no leader can seed them again.
    pub fn found(&mut self) {
        self.founded = true;
    }

    /// Atomically changes several settings, given as alternating names and values. On error,
    /// nothing changes.
    pub fn set_all<'a>(
        &mut self,
        changes: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Result<(), SettingError> {
        let mut changed = self.clone();
        let mut seen = Vec::new();
        for (name, text) in changes {
            let (known, outcome) = match (SettingKey::find(name), DatabaseSetting::find(name)) {
                (Some(id), _) => (id.setting().name, id.parse(text).map(|it| changed.put(it))),
                (_, Some(list)) => (list.name(), changed.database_rules.set(list, text)),
                _ => return Err(SettingError::Unknown(name.to_owned())),
            };
            if seen.contains(&known) {
                return Err(SettingError::Duplicate(name.to_owned()));
            }
            seen.push(known);
            outcome.map_err(|error| SettingError::Value(name.to_owned(), error))?;
        }
        *self = changed;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
