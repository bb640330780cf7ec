//! Key specifications: where a command's keys are and how each is accessed, in Redis's model
//! (<https://redis.io/docs/latest/develop/reference/key-specs/>). Used by ACL key permissions,
//! client tracking, COMMAND and COMMAND GETKEYSANDFLAGS.

use std::iter::StepBy;
use std::ops::Range;

use bitflags::bitflags;

use super::{CommandSpec, Flags, Keys};
use crate::engine::base::bytes::is_word;
use crate::engine::base::number::parse_integer;

bitflags! {
    /// How a command accesses a key: one of the first four flags, plus what it does with the value.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct KeyAccess: u8 {
        /// The command does not modify the value, but may change metadata.
        const RO = 1;
        const RW = 1 << 1;
        /// The command replaces the value without reading it.
        const OW = 1 << 2;
        /// The command removes the key.
        const RM = 1 << 3;
        /// The command returns, copies or otherwise uses the value's data.
        const ACCESS = 1 << 4;
        const UPDATE = 1 << 5;
        /// The command adds to the value, and neither changes nor removes data.
        const INSERT = 1 << 6;
        const DELETE = 1 << 7;
    }
}

impl KeyAccess {
    /// The flag names, in the order of COMMAND GETKEYSANDFLAGS.
    pub(crate) const NAMES: [(Self, &'static str); 8] = [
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
    pub(crate) fn reads(self) -> bool {
        self.contains(Self::ACCESS)
    }

    /// Whether the user needs permission to write the key.
    pub(crate) fn writes(self) -> bool {
        self.intersects(Self::UPDATE.union(Self::INSERT).union(Self::DELETE))
    }

    pub(crate) fn names(self) -> impl Iterator<Item = &'static str> {
        let all = Self::NAMES.into_iter();
        all.filter(move |(flag, _)| self.contains(*flag)).map(|(_, name)| name)
    }
}

/// Common combinations of access flags.
pub(crate) mod access {
    use super::KeyAccess;

    /// Reads only metadata.
    pub(crate) const LOOK: KeyAccess = KeyAccess::RO;
    pub(crate) const READ: KeyAccess = KeyAccess::RO.union(KeyAccess::ACCESS);
    pub(crate) const OVERWRITE: KeyAccess = KeyAccess::OW.union(KeyAccess::UPDATE);
    /// Creates a key that does not exist.
    pub(crate) const MAKE: KeyAccess = KeyAccess::OW.union(KeyAccess::INSERT);
    pub(crate) const REMOVE: KeyAccess = KeyAccess::RM.union(KeyAccess::DELETE);
    pub(crate) const READ_REMOVE: KeyAccess = REMOVE.union(KeyAccess::ACCESS);
    pub(crate) const UPDATE: KeyAccess = KeyAccess::RW.union(KeyAccess::UPDATE);
    pub(crate) const READ_UPDATE: KeyAccess = UPDATE.union(KeyAccess::ACCESS);
    pub(crate) const INSERT: KeyAccess = KeyAccess::RW.union(KeyAccess::INSERT);
    pub(crate) const READ_INSERT: KeyAccess = INSERT.union(KeyAccess::ACCESS);
    /// Removes a part of the value.
    pub(crate) const DELETE: KeyAccess = KeyAccess::RW.union(KeyAccess::DELETE);
    /// Moves a part of the value to the client or elsewhere.
    pub(crate) const TAKE: KeyAccess = DELETE.union(KeyAccess::ACCESS);
    /// Reads the value, and may cache a result in it.
    pub(crate) const READ_AND_CACHE: KeyAccess = KeyAccess::RW.union(KeyAccess::ACCESS);
}

/// Describes one group of keys among a command's arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeySpec {
    pub(crate) begin: Begin,
    pub(crate) find: Find,
    /// `None` if these arguments are channel names.
    pub(crate) access: Option<KeyAccess>,
    /// The actual access depends on other arguments and may be narrower.
    pub(crate) is_variable: bool,
    /// The specification may miss keys.
    pub(crate) is_incomplete: bool,
}

/// How to find the first key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Begin {
    Index(i16),
    /// After this keyword. The search starts at the given position, counted from the end if
    /// negative.
    Keyword(&'static str, i16),
    Unknown,
}

/// How to find the remaining keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Find {
    /// Up to `last`, counted from the first key, or from the end if negative. If `last` is -1 and
    /// `limit` is above 1, only the first `1 / limit` of the remaining arguments are keys.
    Range {
        last: i16,
        step: i16,
        limit: i16,
    },
    /// A key count, followed by the keys.
    Number,
    /// A key count, followed by key-value pairs.
    NumberOfPairs,
    Unknown,
}

const ONE: Find = Find::Range { last: 0, step: 1, limit: 0 };
const TO_END: Find = Find::Range { last: -1, step: 1, limit: 0 };
/// The first half of the remaining arguments. The second half holds ids.
const HALF: Find = Find::Range { last: -1, step: 1, limit: 2 };

impl KeySpec {
    const fn new(begin: Begin, find: Find, access: KeyAccess) -> Self {
        Self { begin, find, access: Some(access), is_variable: false, is_incomplete: false }
    }

    /// The key at a position, counted from 1 after the name.
    pub(crate) const fn at(position: i16, access: KeyAccess) -> Self {
        Self::new(Begin::Index(position), ONE, access)
    }

    /// All arguments from a position on.
    pub(crate) const fn rest(position: i16, access: KeyAccess) -> Self {
        Self::new(Begin::Index(position), TO_END, access)
    }

    /// A key count at a position, followed by the keys.
    pub(crate) const fn counted(position: i16, access: KeyAccess) -> Self {
        Self::new(Begin::Index(position), Find::Number, access)
    }

    /// A key count at a position, followed by key-value pairs.
    pub(crate) const fn counted_pairs(position: i16, access: KeyAccess) -> Self {
        Self::new(Begin::Index(position), Find::NumberOfPairs, access)
    }

    /// The key after an option. The search for the option begins at `start`.
    pub(crate) const fn option(arg: &'static str, start: i16, access: KeyAccess) -> Self {
        Self::new(Begin::Keyword(arg, start), ONE, access)
    }

    /// All arguments after a final option. The search begins at the end.
    pub(crate) const fn last_option(arg: &'static str, access: KeyAccess) -> Self {
        Self::new(Begin::Keyword(arg, -2), TO_END, access)
    }

    /// The keys after STREAMS, which are followed by as many ids.
    pub(crate) const fn streams(start: i16) -> Self {
        Self::new(Begin::Keyword("STREAMS", start), HALF, access::READ)
    }

    /// Keys that only the command itself can find.
    pub(crate) const fn unknown(access: KeyAccess) -> Self {
        Self::new(Begin::Unknown, Find::Unknown, access)
    }

    /// Marks the access as dependent on other arguments. `access` is the widest case.
    pub(crate) const fn variable(mut self) -> Self {
        self.is_variable = true;
        self
    }

    pub(crate) const fn incomplete(mut self) -> Self {
        self.is_incomplete = true;
        self
    }

    /// Adds the keys that this specification matches in `argv`. Returns false if the key count is
    /// invalid.
    fn find_in(&self, argv: &[&[u8]], found: &mut Vec<(usize, KeyAccess)>) -> bool {
        let Some(access) = self.access else { return true };
        let positions = self.positions(argv.get(1..).unwrap_or_default());
        positions.map(|positions| found.extend(positions.map(|at| (at, access)))).is_some()
    }

    /// The positions that this specification matches, where 1 is the first of `arguments`. Returns
    /// `None` if the key count is invalid.
    #[inline]
    pub(in crate::engine) fn positions(&self, arguments: &[&[u8]]) -> Option<StepBy<Range<usize>>> {
        let (argc, none) = (arguments.len() as i64 + 1, Some((0..0).step_by(1)));
        let first = match self.begin {
            Begin::Index(index) => i64::from(index),
            // These commands have a `KeyFinder` instead.
            Begin::Keyword(_, ..0) | Begin::Unknown => return none,
            Begin::Keyword(arg, start) => {
                let mut args = (1..).zip(arguments).skip_while(|(at, _)| *at < i64::from(start));
                args.find(|(_, it)| is_word(it, arg)).map_or(argc, |(at, _)| at + 1)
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
                let count = parse_integer(arguments.get(first as usize - 1)?);
                let fits = |count: &i64| (1..=(argc - first - 1) / i64::from(step)).contains(count);
                (first + 1, first + count.filter(fits)? * i64::from(step), step)
            }
            Find::Unknown => return none,
        };
        let end = (last + 1).clamp(0, argc) as usize;
        Some((first as usize..end).step_by(step.unsigned_abs().into()))
    }
}

/// Finds a command's keys and their access flags when key specifications cannot.
pub(crate) type KeyFinder = fn(&[&[u8]]) -> Vec<(usize, KeyAccess)>;

/// The positions and access flags of the keys in `argv`, which starts with the command name, as
/// COMMAND GETKEYSANDFLAGS reports them. [`used_keys`] is exact.
pub(crate) fn key_accesses(spec: &CommandSpec, argv: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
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

/// Like [`key_accesses`], but includes every key that the command really uses. A specification
/// takes the first argument that looks like its keyword, although that may be the value of another
/// option, or be overridden by a later one.
pub(crate) fn used_keys(spec: &CommandSpec, argv: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
    match spec.key_specs {
        [KeySpec { begin: Begin::Keyword("STREAMS", _), .. }] => stream_keys(argv),
        [_, KeySpec { begin: Begin::Keyword("STORE", start), .. }, ..] => {
            store_keys(argv, *start as usize)
        }
        _ => key_accesses(spec, argv),
    }
}

/// The keys of XREAD and XREADGROUP. Of their options, only GROUP has values that are not numbers.
fn stream_keys(argv: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
    let mut at = 1;
    while let Some(arg) = argv.get(at) {
        at += if is_word(arg, "GROUP") { 3 } else { 1 };
        if is_word(arg, "STREAMS") {
            return (at..at + (argv.len() - at) / 2).map(|at| (at, access::READ)).collect();
        }
    }
    Vec::new()
}

/// The keys of GEORADIUS and GEORADIUSBYMEMBER, whose options begin at `at`.
fn store_keys(argv: &[&[u8]], mut at: usize) -> Vec<(usize, KeyAccess)> {
    let mut found = Vec::from_iter((argv.len() > 1).then_some((1, access::READ)));
    while at + 1 < argv.len() {
        if is_word(argv[at], "STORE") || is_word(argv[at], "STOREDIST") {
            at += 1;
            found.push((at, access::OVERWRITE));
        }
        at += 1;
    }
    found
}

/// The positions of the keys that `argv` uses. It starts with the name of the command.
pub fn keys_of(spec: &CommandSpec, argv: &[&[u8]]) -> Vec<usize> {
    used_keys(spec, argv).into_iter().map(|(at, _)| at).collect()
}

impl CommandSpec {
    /// The key specifications, as COMMAND shows them.
    pub(crate) fn key_specs(&self) -> Vec<KeySpec> {
        match self.key_specs {
            [] => self.range().into_iter().collect(),
            specs => specs.to_vec(),
        }
    }

    /// The first key that its specifications find among the arguments after its name.
    pub(crate) fn first_key<'a>(&self, arguments: &[&'a [u8]]) -> Option<&'a [u8]> {
        let mut key = None;
        self.for_each_key_spec(|it| {
            let at = it.positions(arguments).and_then(|mut all| all.next());
            key = at.and_then(|at| arguments.get(at - 1).copied());
            key.is_none()
        });
        key
    }

    /// Whether the command may remove data of which its request's reply then has the only copy.
    pub(super) fn may_pop(&self) -> bool {
        let keeps = |it: &KeySpec| it.access.is_none_or(|it| !it.contains(KeyAccess::DELETE));
        self.is_write() && (self.gives_data() || !self.for_each_key_spec(keeps))
    }

    /// Whether it pops or deletes, and adds nothing.
    pub(crate) fn removes_data(&self) -> bool {
        let keeps = |key: &KeySpec| !key.access.is_some_and(|it| it.contains(KeyAccess::DELETE));
        !self.flags.contains(Flags::DENYOOM) && !self.for_each_key_spec(keeps)
    }

    /// Calls `visit` with each key specification while it returns true. Returns whether it always
    /// did.
    #[inline]
    pub(in crate::engine) fn for_each_key_spec(&self, visit: impl FnMut(&KeySpec) -> bool) -> bool {
        match self.key_specs {
            [] => self.range().iter().all(visit),
            specs => specs.iter().all(visit),
        }
    }

    /// The single specification of a command whose keys form one range.
    fn range(&self) -> Option<KeySpec> {
        let Keys { first, last, step } = self.keys;
        if first <= 0 {
            return None;
        }
        let last = if last < 0 { last } else { last - first };
        let access = match self.access {
            // These positions hold shard channels rather than keys.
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

/// Where a command has its keys, precomputed for the common cases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum KeyLayout {
    None,
    First,
    Other,
}

impl KeyLayout {
    pub(crate) fn of(spec: &CommandSpec) -> Self {
        let has_keys = |spec: &CommandSpec| !spec.key_specs().is_empty();
        match spec.keys == Keys::FIRST && spec.key_specs().len() == 1 {
            true => Self::First,
            false if has_keys(spec) || spec.subcommands.iter().any(has_keys) => Self::Other,
            false => Self::None,
        }
    }
}

#[cfg(test)]
mod tests;
