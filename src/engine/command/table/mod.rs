//! The command table: joins the tables of all families, and looks up commands.
//!
//! Log entries and snapshots contain command ids, so a released id never changes. The original
//! commands are numbered by name, and are followed by those in [`APPENDED`].

use std::borrow::Cow;
use std::sync::LazyLock;

use rapidhash::v3::rapidhash_v3;

use super::{CommandId, CommandSpec, Cost, Family, KeyLayout};
use crate::engine::base::error::CommandError;
use crate::engine::run::families::FAMILIES;
use crate::level::Level;

/// The later commands, in id order. A new command goes at the end.
#[rustfmt::skip]
const APPENDED: &[&str] = &[
    "delex", "digest", "increx", "lock", "msetex", "raft.return", "raft.unlock", "unlock",
    "xackdel", "xcfgset", "xdelex", "xnack", "delmatch", "hotkeys", "raft.delmatch", "raft.hotkeys",
    "raft.pubsub", "raft.quarantine", "raft.send", "raft.shard", "raft.shardgroup",
    "raft.subscribers", "saddex", "sexpire", "sexpireat", "sexpiretime", "spersist", "spexpire",
    "spexpireat", "spexpiretime", "spttl", "sttl", "bf.add", "bf.card", "bf.debug", "bf.exists",
    "bf.info", "bf.insert", "bf.loadchunk", "bf.madd", "bf.mexists", "bf.reserve", "bf.scandump",
    "cl.throttle", "json.arrappend", "json.arrindex", "json.arrinsert", "json.arrlen",
    "json.arrpop", "json.arrtrim", "json.clear", "json.debug", "json.del", "json.forget",
    "json.get", "json.merge", "json.mget", "json.mset", "json.numincrby", "json.nummultby",
    "json.numpowby", "json.objkeys", "json.objlen", "json.resp", "json.set", "json.strappend",
    "json.strlen", "json.toggle", "json.type", "blmovem", "bzmove", "lmovem", "raft.restore",
    "sdiffcard", "sunioncard", "zmove", "zmovemember", "raft.probe", "raft.compress", "raft.pause",
];

/// The maximum length of a command name. Longer names are not looked up.
const NAME_LEN_MAX: usize = 24;

/// With 256 commands the table is a quarter full, so most lookups hit the first slot.
const SLOTS: usize = 1024;
const SLOT_EMPTY: u16 = u16::MAX;

struct Table {
    /// Indexed by command id.
    specs: Vec<&'static CommandSpec>,
    /// Indexed by command id.
    traits: Vec<Traits>,
    /// Indexed by command id.
    names: Vec<Name>,
    /// Everything that has its own statistics: each command at its id, followed by all subcommands.
    stats: Vec<(&'static CommandSpec, Option<&'static CommandSpec>)>,
    /// A hash table from lower-case name to id, with linear probing.
    slots: [u16; SLOTS],
    fingerprint: u64,
}

/// Properties precomputed from a [`CommandSpec`].
pub(in crate::engine) struct Traits {
    pub(crate) spec: &'static CommandSpec,
    id: CommandId,
    /// The position of the first subcommand in `stats`, or 0 if there are none.
    subcommands_at: u16,
    pub(crate) is_brief: bool,
    cost: Cost,
    /// Whether a single call can exceed a memory or work budget.
    pub(crate) is_heavy: bool,
    /// Whether the node must make room before a call. A script makes room as it goes.
    pub(crate) may_allocate: bool,
    pub(crate) may_pop: bool,
    pub(crate) key_layout: KeyLayout,
}

impl Traits {
    /// See [`stat_slot`].
    #[inline(always)]
    pub(crate) fn stat_slot(&self, next: Option<&&[u8]>) -> u16 {
        match self.subcommands_at {
            0 => self.id.0,
            at => slot_of_subcommand(self.id, at, next),
        }
    }
}

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let mut specs: Vec<_> = FAMILIES.iter().flat_map(Family::rows).collect();
    let appended_at = |name| APPENDED.iter().position(|it| *it == name);
    specs.sort_by_key(|spec| (appended_at(spec.name), spec.name));
    let mut slots = [SLOT_EMPTY; SLOTS];
    let mut names = Vec::new();
    for (id, spec) in specs.iter().enumerate() {
        assert!(spec.name.len() <= NAME_LEN_MAX && id < SLOTS / 2);
        let mut slot = slot_of(words_of(spec.name.as_bytes()), spec.name.len());
        while slots[slot] != SLOT_EMPTY {
            slot = (slot + 1) % SLOTS;
        }
        slots[slot] = id as u16;
        if id < specs.len() - APPENDED.len() {
            names.extend_from_slice(spec.name.as_bytes());
            names.push(b' ');
        }
    }
    let (traits, stats) = traits_of(&specs);
    let fingerprint = rapidhash_v3(&names);
    let names = specs.iter().map(|spec| Name::new(spec.name.as_bytes())).collect();
    Table { specs, traits, names, stats, slots, fingerprint }
});

fn traits_of(
    specs: &[&'static CommandSpec],
) -> (Vec<Traits>, Vec<(&'static CommandSpec, Option<&'static CommandSpec>)>) {
    let mut stats: Vec<_> = specs.iter().map(|spec| (*spec, None)).collect();
    let mut traits = Vec::with_capacity(specs.len());
    for (spec, id) in specs.iter().zip(0..) {
        let first = if spec.shown_subcommands().is_empty() { 0 } else { stats.len() as u16 };
        let cost = spec.cost.unwrap_or(Cost::Plain);
        let is_heavy = spec.may_amplify() || matches!(cost, Cost::Product(_) | Cost::Bounded(_));
        traits.push(Traits {
            spec,
            id: CommandId(id),
            subcommands_at: first,
            is_brief: spec.is_brief,
            cost,
            is_heavy,
            may_allocate: (is_heavy || !spec.is_brief && !spec.is_write()) && !spec.runs_script(),
            may_pop: spec.may_pop(),
            key_layout: KeyLayout::of(spec),
        });
        stats.extend(spec.shown_subcommands().iter().map(|subcommand| (*spec, Some(subcommand))));
    }
    (traits, stats)
}

/// A name of up to this length is covered by its two [`words_of`].
const WORDS_LEN_MAX: usize = 16;

/// The start and the end of a name, as two machine words that may overlap.
#[inline(always)]
fn words_of(name: &[u8]) -> [u64; 2] {
    let word = |at: usize, len: usize| {
        let mut bytes = [0; 8];
        bytes[..len].copy_from_slice(&name[at..at + len]);
        u64::from_le_bytes(bytes)
    };
    let len = name.len();
    match len {
        0 => [0, 0],
        1..4 => [u64::from(name[0]), u64::from(name[len / 2]) << 8 | u64::from(name[len - 1])],
        4..8 => [word(0, 4), word(len - 4, 4)],
        _ => [word(0, 8), word(len - 8, 8)],
    }
}

/// The first slot to probe for a name. The cheap case fold can also alter non-letters, which is
/// harmless because the final comparison is exact.
#[inline]
fn slot_of([head, tail]: [u64; 2], len: usize) -> usize {
    const LOWER: u64 = 0x2020_2020_2020_2020;
    let mixed = (head | LOWER).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        ^ (tail | LOWER).wrapping_mul(0xbf58_476d_1ce4_e5b9).rotate_left(23)
        ^ len as u64;
    (mixed.wrapping_mul(0x94d0_49bb_1331_11eb) >> 32) as usize % SLOTS
}

/// A command's name, prepared for a comparison that ignores case.
struct Name {
    lower: &'static [u8],
    words: [u64; 2],
    /// The bits in which the words of the upper-case name differ.
    case_bits: [u64; 2],
}

impl Name {
    fn new(lower: &'static [u8]) -> Self {
        let (words, upper) = (words_of(lower), words_of(&lower.to_ascii_uppercase()));
        Self { lower, words, case_bits: [words[0] ^ upper[0], words[1] ^ upper[1]] }
    }

    #[inline(always)]
    fn matches(&self, name: &[u8], [head, tail]: [u64; 2]) -> bool {
        head | self.case_bits[0] == self.words[0]
            && tail | self.case_bits[1] == self.words[1]
            && name.len() == self.lower.len()
            && (name.len() <= WORDS_LEN_MAX || self.lower.eq_ignore_ascii_case(name))
    }
}

pub fn command_count() -> usize {
    TABLE.specs.len()
}

/// Looks up a command by name, ignoring case.
#[inline]
pub fn lookup(name: &[u8]) -> Option<CommandId> {
    if name.len() > NAME_LEN_MAX {
        return None;
    }
    let table = &*TABLE;
    let words = words_of(name);
    let mut slot = slot_of(words, name.len());
    loop {
        let id = table.slots[slot];
        if id == SLOT_EMPTY {
            return None;
        }
        if table.names[usize::from(id)].matches(name, words) {
            return Some(CommandId(id));
        }
        slot = (slot + 1) % SLOTS;
    }
}

/// Precondition: `id` comes from [`lookup`], or was checked against [`command_count`].
#[inline]
pub fn spec(id: CommandId) -> &'static CommandSpec {
    TABLE.specs[usize::from(id.0)]
}

/// Whether the command is too fast to be worth timing individually.
#[inline]
pub(crate) fn brief(id: CommandId) -> bool {
    traits(id).is_brief
}

/// Whether the command's work is at most linear in the keys that it names.
pub(crate) fn is_light(id: CommandId) -> bool {
    let Traits { spec, is_heavy, .. } = traits(id);
    spec.keys.first > 0 && !is_heavy
}

#[inline]
pub(in crate::engine) fn cost(id: CommandId) -> Cost {
    traits(id).cost
}

#[inline(always)]
pub(in crate::engine) fn traits(id: CommandId) -> &'static Traits {
    &TABLE.traits[usize::from(id.0)]
}

/// The statistics slot for a command, or for its subcommand if `next` names one.
#[inline(always)]
pub(crate) fn stat_slot(id: CommandId, next: Option<&&[u8]>) -> u16 {
    traits(id).stat_slot(next)
}

#[cold]
fn slot_of_subcommand(id: CommandId, at: u16, next: Option<&&[u8]>) -> u16 {
    let name = next.copied().unwrap_or_default();
    let subcommands = spec(id).subcommands;
    let position =
        subcommands.iter().position(|spec| spec.name.as_bytes().eq_ignore_ascii_case(name));
    position.map_or(id.0, |position| at + position as u16)
}

pub(crate) fn stat_count() -> usize {
    TABLE.stats.len()
}

/// The name of the command or subcommand that a slot counts, as in `config|get`.
pub(crate) fn stat_name(slot: usize) -> String {
    match TABLE.stats[slot] {
        (spec, None) => spec.name.to_owned(),
        (spec, Some(subcommand)) => format!("{}|{}", spec.name, subcommand.name),
    }
}

/// All commands, in id order.
pub fn all() -> impl Iterator<Item = &'static CommandSpec> {
    TABLE.specs.iter().copied()
}

/// A hash of the original commands' names. Nodes with different fingerprints must not exchange
/// command ids. For later commands, comparing levels is enough.
pub fn fingerprint() -> u64 {
    TABLE.fingerprint
}

/// Looks up a command or subcommand by its full name, such as `config|get`.
pub fn named(name: &str) -> Option<&'static CommandSpec> {
    let (command, subcommand) = name.split_once('|').unwrap_or((name, ""));
    let command = spec(lookup(command.as_bytes())?);
    if subcommand.is_empty() { Some(command) } else { command.subcommand(subcommand.as_bytes()) }
}

/// Returns the subcommand that `arguments` names, or `spec` itself, with the remaining arguments.
/// The result's arity has been checked.
#[inline]
pub fn resolve<'a, 'b>(
    spec: &'static CommandSpec,
    arguments: &'a [&'b [u8]],
) -> Result<(&'static CommandSpec, &'a [&'b [u8]]), CommandError> {
    resolve_at(spec, arguments, Level::HIGHEST)
}

/// Like [`resolve`], but subcommands above `level` are unknown. Scripts can store the difference.
#[inline]
pub(in crate::engine) fn resolve_at<'a, 'b>(
    spec: &'static CommandSpec,
    arguments: &'a [&'b [u8]],
    level: Level,
) -> Result<(&'static CommandSpec, &'a [&'b [u8]]), CommandError> {
    if !spec.accepts(arguments.len() + 1) {
        return Err(CommandError::Arity(Cow::Borrowed(spec.name)));
    }
    if spec.subcommands.is_empty() {
        return Ok((spec, arguments));
    }
    resolve_subcommand(spec, arguments, level)
}

fn resolve_subcommand<'a, 'b>(
    spec: &'static CommandSpec,
    arguments: &'a [&'b [u8]],
    level: Level,
) -> Result<(&'static CommandSpec, &'a [&'b [u8]]), CommandError> {
    // COMMAND is the one container that also runs by itself.
    let Some((name, rest)) = arguments.split_first() else { return Ok((spec, arguments)) };
    let unknown = || {
        let shown = String::from_utf8_lossy(&name[..name.len().min(128)]);
        let container = spec.name.to_ascii_uppercase();
        let what = match spec.name {
            // For DEBUG, Redis has one error for an unknown subcommand and a wrong number of
            // arguments.
            "debug" => "subcommand or wrong number of arguments for",
            _ => "subcommand",
        };
        let text = format!("ERR unknown {what} '{shown}'. Try {container} HELP.");
        CommandError::Text(Cow::Owned(text))
    };
    let subcommand = spec.subcommand(name).filter(|it| it.level <= level).ok_or_else(unknown)?;
    if !subcommand.accepts(arguments.len() + 1) {
        if spec.name == "debug" {
            return Err(unknown());
        }
        let name = format!("{}|{}", spec.name, subcommand.name);
        return Err(CommandError::Arity(Cow::Owned(name)));
    }
    Ok((subcommand, rest))
}

#[cfg(test)]
mod tests;
