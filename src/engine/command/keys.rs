//! The keys of a command line: their places, and the use of each, in the form of Redis's key
//! specifications (<https://redis.io/docs/latest/develop/reference/key-specs/>). Permissions on
//! keys, tracking, COMMAND and COMMAND GETKEYSANDFLAGS ask here.

use bitflags::bitflags;

use super::{CommandSpec, Flags, Keys};
use crate::engine::number::parse_integer;

bitflags! {
    /// The use of a key: one of the first four, and the use of its value.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct KeyAccess: u8 {
        /// The command leaves the value as it is. It may change metadata.
        const RO = 1;
        const RW = 1 << 1;
        /// The command replaces the value without reading it.
        const OW = 1 << 2;
        /// The command removes the key.
        const RM = 1 << 3;
        /// The command returns or copies data of the value, or uses it otherwise.
        const ACCESS = 1 << 4;
        const UPDATE = 1 << 5;
        /// The command adds to the value, and neither changes nor removes data.
        const INSERT = 1 << 6;
        const DELETE = 1 << 7;
    }
}

impl KeyAccess {
    /// In the words and the order of COMMAND GETKEYSANDFLAGS.
    pub const NAMES: [(Self, &'static str); 8] = [
        (Self::RO, "RO"),
        (Self::RW, "RW"),
        (Self::OW, "OW"),
        (Self::RM, "RM"),
        (Self::ACCESS, "access"),
        (Self::UPDATE, "update"),
        (Self::INSERT, "insert"),
        (Self::DELETE, "delete"),
    ];

    /// Whether the user needs permission to read the key.
    pub fn reads(self) -> bool {
        self.contains(Self::ACCESS)
    }

    /// Whether the user needs permission to write the key.
    pub fn writes(self) -> bool {
        self.intersects(Self::UPDATE.union(Self::INSERT).union(Self::DELETE))
    }

    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let all = Self::NAMES.into_iter();
        all.filter(move |(flag, _)| self.contains(*flag)).map(|(_, name)| name)
    }
}

/// Names for the usual uses of keys.
pub(super) mod access {
    use super::KeyAccess;

    /// Reads metadata, and no data of the value.
    pub const LOOK: KeyAccess = KeyAccess::RO;
    pub const READ: KeyAccess = KeyAccess::RO.union(KeyAccess::ACCESS);
    pub const OVERWRITE: KeyAccess = KeyAccess::OW.union(KeyAccess::UPDATE);
    /// Makes a key that is not there.
    pub const MAKE: KeyAccess = KeyAccess::OW.union(KeyAccess::INSERT);
    pub const REMOVE: KeyAccess = KeyAccess::RM.union(KeyAccess::DELETE);
    pub const READ_REMOVE: KeyAccess = REMOVE.union(KeyAccess::ACCESS);
    pub const UPDATE: KeyAccess = KeyAccess::RW.union(KeyAccess::UPDATE);
    pub const READ_UPDATE: KeyAccess = UPDATE.union(KeyAccess::ACCESS);
    pub const INSERT: KeyAccess = KeyAccess::RW.union(KeyAccess::INSERT);
    pub const READ_INSERT: KeyAccess = INSERT.union(KeyAccess::ACCESS);
    /// Removes a part of the value.
    pub const DELETE: KeyAccess = KeyAccess::RW.union(KeyAccess::DELETE);
    /// Moves a part of the value to the client or elsewhere.
    pub const TAKE: KeyAccess = DELETE.union(KeyAccess::ACCESS);
    /// Reads the value, and may keep a result beside it.
    pub const READ_AND_CACHE: KeyAccess = KeyAccess::RW.union(KeyAccess::ACCESS);
}

/// A place of keys in a command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeySpec {
    pub begin: Begin,
    pub find: Find,
    /// `None`: the words there are names of channels.
    pub access: Option<KeyAccess>,
    /// The use depends on other words, and may be less.
    pub is_variable: bool,
    /// The specification may miss keys.
    pub is_incomplete: bool,
}

/// The place of the first key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begin {
    Index(i16),
    /// Behind this word. The search begins at a position, which counts from the end if negative.
    Keyword(&'static str, i16),
    Unknown,
}

/// The places of the other keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Find {
    /// Up to `last`, counted from the first one, or from the end if it is negative. If it is -1 a
    /// limit above 1 says which part of the words that follow are keys.
    Range {
        last: i16,
        step: i16,
        limit: i16,
    },
    /// The number of keys stands first, then the keys.
    Number,
    /// The number of keys stands first, then the keys, each with a value behind it.
    NumberOfPairs,
    Unknown,
}

const ONE: Find = Find::Range { last: 0, step: 1, limit: 0 };
const TO_END: Find = Find::Range { last: -1, step: 1, limit: 0 };
/// Half of the words, before as many ids.
const HALF: Find = Find::Range { last: -1, step: 1, limit: 2 };

impl KeySpec {
    const fn new(begin: Begin, find: Find, access: KeyAccess) -> Self {
        Self { begin, find, access: Some(access), is_variable: false, is_incomplete: false }
    }

    /// The key at a position, counted from 1 after the name.
    pub const fn at(position: i16, access: KeyAccess) -> Self {
        Self::new(Begin::Index(position), ONE, access)
    }

    /// All words from a position on.
    pub const fn rest(position: i16, access: KeyAccess) -> Self {
        Self::new(Begin::Index(position), TO_END, access)
    }

    /// The keys behind their number, which is at a position.
    pub const fn counted(position: i16, access: KeyAccess) -> Self {
        Self::new(Begin::Index(position), Find::Number, access)
    }

    /// The keys behind their number, each with a value behind it.
    pub const fn counted_pairs(position: i16, access: KeyAccess) -> Self {
        Self::new(Begin::Index(position), Find::NumberOfPairs, access)
    }

    /// The key behind an option. The search for the option begins at a position.
    pub const fn option(word: &'static str, start: i16, access: KeyAccess) -> Self {
        Self::new(Begin::Keyword(word, start), ONE, access)
    }

    /// All words behind an option that comes last. The search begins at the end.
    pub const fn last_option(word: &'static str, access: KeyAccess) -> Self {
        Self::new(Begin::Keyword(word, -2), TO_END, access)
    }

    /// The keys behind the word STREAMS, with as many ids behind them.
    pub const fn streams(start: i16) -> Self {
        Self::new(Begin::Keyword("STREAMS", start), HALF, access::READ)
    }

    /// Keys that only the command itself can find.
    pub const fn unknown(access: KeyAccess) -> Self {
        Self::new(Begin::Unknown, Find::Unknown, access)
    }

    /// Marks that the use depends on other words. `access` is the most.
    pub const fn variable(mut self) -> Self {
        self.is_variable = true;
        self
    }

    pub const fn incomplete(mut self) -> Self {
        self.is_incomplete = true;
        self
    }

    /// Adds the keys that are in this place of `argv`. Returns false if their number makes no
    /// sense.
    fn find_in(&self, argv: &[&[u8]], found: &mut Vec<(usize, KeyAccess)>) -> bool {
        let Some(access) = self.access else { return true };
        let argc = argv.len() as i64;
        let first = match self.begin {
            Begin::Index(index) => i64::from(index),
            // Commands with such an option have a finder.
            Begin::Keyword(_, ..0) | Begin::Unknown => return true,
            Begin::Keyword(word, start) => {
                let words = argv.iter().enumerate().skip(start as usize);
                let mut after = words.filter(|(_, it)| it.eq_ignore_ascii_case(word.as_bytes()));
                after.next().map_or(argc, |(at, _)| at as i64 + 1)
            }
        };
        let (first, last, step) = match self.find {
            Find::Range { last, step, limit: 2 } if last < 0 => {
                (first, first + (argc - first) / 2 - 1, step)
            }
            Find::Range { last, step, .. } if last < 0 => (first, argc + i64::from(last), step),
            Find::Range { last, step, .. } => (first, first + i64::from(last), step),
            Find::Number | Find::NumberOfPairs => {
                let step = if self.find == Find::Number { 1 } else { 2 };
                let count = argv.get(first as usize).and_then(|count| parse_integer(count));
                let fits = |count: &i64| (1..=(argc - first - 1) / i64::from(step)).contains(count);
                let Some(count) = count.filter(fits) else { return false };
                (first + 1, first + count * i64::from(step), step)
            }
            Find::Unknown => return true,
        };
        let places = (first..=last.min(argc - 1)).step_by(step.unsigned_abs().into());
        found.extend(places.map(|at| (at as usize, access)));
        true
    }
}

/// Finds the keys of a command line, with their uses, where specifications cannot.
pub type KeyFinder = fn(&[&[u8]]) -> Vec<(usize, KeyAccess)>;

/// The positions of the keys in `argv`, which starts with the name of the command, with their uses.
pub fn key_accesses(spec: &CommandSpec, argv: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
    let spec = argv.get(1).and_then(|name| spec.subcommand(name)).unwrap_or(spec);
    if let Some(find) = spec.key_finder {
        return find(argv);
    }
    let mut found = Vec::new();
    let is_whole = match spec.key_specs {
        [] => spec.range().is_none_or(|range| range.find_in(argv, &mut found)),
        specs => specs.iter().all(|spec| spec.find_in(argv, &mut found)),
    };
    if is_whole { found } else { Vec::new() }
}

/// The positions of the keys in `argv`, which starts with the name of the command.
pub fn keys_of(spec: &CommandSpec, argv: &[&[u8]]) -> Vec<usize> {
    key_accesses(spec, argv).into_iter().map(|(at, _)| at).collect()
}

impl CommandSpec {
    /// The places of keys, as COMMAND shows them.
    pub fn key_specs(&self) -> Vec<KeySpec> {
        match self.key_specs {
            [] => self.range().into_iter().collect(),
            specs => specs.to_vec(),
        }
    }

    /// The one place of a command that has its keys in one range.
    fn range(&self) -> Option<KeySpec> {
        let Keys { first, last, step } = self.keys;
        if first <= 0 {
            return None;
        }
        let last = if last < 0 { last } else { last - first };
        let access = match self.access {
            // Shard channels are where keys would be.
            _ if self.flags.contains(Flags::PUBSUB) => None,
            None if self.is_write() => Some(access::READ_UPDATE),
            None => Some(access::READ),
            access => access,
        };
        let find = Find::Range { last, step, limit: 0 };
        let (begin, is_variable, is_incomplete) = (Begin::Index(first), false, false);
        Some(KeySpec { begin, find, access, is_variable, is_incomplete })
    }
}

#[cfg(test)]
mod tests;
