//! DELMATCH: deletes the keys that match a glob pattern, without stalling other clients.
//!
//! The client's node proposes one RAFT.DELMATCH step after another, and keeps the cursor and the
//! count. Each step is an ordinary write, so it runs exactly once across a leader change, and
//! nothing is left to clean up if that node fails.
//!
//! The command starts just before the entry of its first step. A key is deleted only if its version
//! is lower than that entry's index, so keys that are written in the meantime stay. This includes
//! the targets of RENAME, MOVE and COPY. Other writes in the same entry are concurrent with the
//! command, because the node first waits for the replies to the client's earlier commands. SWAPDB
//! replaces the keys without changing their versions, so it makes the next step fail ([`Swaps`]).
//! So does a slot that a shard gains or loses. The expiry of a field is not a write.
//!
//! A step visits keys in hash order until it has done `STEP_WORK`. Both the order and the work
//! depend only on replicated state, so all nodes stop at the same key, however their tables are
//! split into segments.
//!
//! Held locks are skipped: invalidating cached data must not give a lock a second owner.

use super::Context;
use super::shard::keyless::SLOTS_MOVED;
use crate::base::glob;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::integer;
use crate::engine::base::work::{COMPARISONS_PER_STEP, steps_of_bytes};
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Journaled;
use crate::engine::command::{Categories, CommandSpec, Docs, Flags, Forward, Keys, NodeCommand};
use crate::engine::types::value::TYPES;

type Result<T = ()> = std::result::Result<T, CommandError>;

/// The work after which a step ends, in the unit of [`super::context::work`]: under a millisecond.
/// The last key may exceed it, since neither matching a key nor freeing its value can be split.
const STEP_WORK: u64 = 8192;

/// The work of deleting a key, apart from its size.
const DELETION_WORK: u64 = 4;

/// Every step repeats the pattern in the log, so a longer one is refused.
const PATTERN_BYTES_MAX: usize = 16 << 10;

/// The comparisons allowed for one key, in addition to one per byte: about 25 ms. Only a pattern
/// with wildcards between two stars can need more, and the command then fails.
const COMPARISONS_PER_KEY_MAX: u64 = 8 << 20;

const TOO_LONG: CommandError = CommandError::text("ERR the pattern is longer than 16 KiB");
const TOO_COMPLEX: CommandError = CommandError::text(
    "ERR the pattern is too slow to match against a long key: use fewer wildcards between stars",
);
const SWAPPED: CommandError = CommandError::text("ERR the database was swapped by SWAPDB");

/// Which keys to delete.
pub(crate) struct Filter<'a> {
    pattern: &'a [u8],
    type_name: Option<&'static str>,
}

impl<'a> Filter<'a> {
    pub(crate) fn parse(pattern: &'a [u8], options: &[&[u8]]) -> Result<Self> {
        let type_name = match options {
            [] => None,
            [option, name] if is_word(option, "TYPE") => {
                let known = TYPES.iter().find(|it| is_word(name, it.name));
                Some(known.ok_or(CommandError::text("ERR unknown type name"))?.name)
            }
            _ => return Err(CommandError::Syntax),
        };
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(TOO_LONG);
        }
        Ok(Self { pattern, type_name })
    }

    /// Whether the pattern matches `key`. Adds the cost to `work`.
    fn matches(&self, key: &[u8], work: &mut u64) -> Result<bool> {
        let allowed = COMPARISONS_PER_KEY_MAX + key.len() as u64;
        let mut left = allowed;
        // As in KEYS, `*` also matches the empty key.
        let is_match = self.pattern == b"*" || glob::match_within(self.pattern, key, &mut left);
        *work += (allowed - left) / COMPARISONS_PER_STEP;
        if left == 0 { Err(TOO_COMPLEX) } else { Ok(is_match) }
    }
}

/// `RAFT.DELMATCH pattern start cursor [TYPE type] [deleted]`: one step. `start` is the index of
/// the first step's entry, and all numbers are 0 in the first step. Replies with `start`, the next
/// cursor (0 at the end) and the number of deleted keys. A step that fails has deleted nothing.
///
/// A remote session passes its count so far, so that its last receipt has the total.
fn step(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let unsigned = |text| u64::try_from(integer(text)?).map_err(|_| CommandError::NotInteger);
    let has_count = arguments.len().is_multiple_of(2);
    let (options, mut deleted) = match &arguments[3..] {
        [options @ .., last] if has_count && let Ok(count) = unsigned(*last) => (options, count),
        options => (options, 0),
    };
    let filter = Filter::parse(arguments[0], options)?;
    let start = match unsigned(arguments[1])? {
        0 => context.keyspace.entry_index(),
        start => start,
    };
    let cursor = unsigned(arguments[2])?;
    if context.replicated.swaps.get(&context.database).is_some_and(|index| *index >= start) {
        return Err(if context.replicated.sharding.shard().is_some() {
            SLOTS_MOVED
        } else {
            SWAPPED
        });
    }
    if context.may_miss_moving_keys() {
        return Err(SLOTS_MOVED);
    }
    let (keys, next) = select(context, &filter, start, cursor)?;
    for key in &keys {
        if context.keyspace.remove(context.database, key) {
            context.notify(EventClasses::GENERIC, "del", key);
            deleted += 1;
        }
    }
    context.reply.array(3);
    [start, next, deleted].into_iter().for_each(|number| context.reply.integer(number as i64));
    Ok(())
}

/// The keys that a step deletes, and the next cursor. A cursor is a hash without its lowest bit, so
/// that it fits in an integer reply.
fn select(
    context: &Context<'_>,
    filter: &Filter<'_>,
    start: u64,
    cursor: u64,
) -> Result<(Vec<SmallBytes>, u64)> {
    let (mut keys, mut work, mut previous) = (Vec::new(), 0, cursor);
    for (hash, entry) in context.keyspace.in_hash_order(context.database, cursor << 1) {
        // A cursor cannot point between keys that have the same position.
        if work >= STEP_WORK && hash >> 1 != previous {
            return Ok((keys, hash >> 1));
        }
        previous = hash >> 1;
        work += 1 + steps_of_bytes(entry.key.len()) / 4;
        let is_selected = entry.version() < start
            && !context.is_foreign_key(entry.key)
            && filter.type_name.is_none_or(|name| name == entry.value.type_name())
            && filter.matches(entry.key, &mut work)?;
        if is_selected {
            work += DELETION_WORK + entry.value.element_count() as u64;
            work += steps_of_bytes(entry.bytes()) / 4;
            if !context.keyspace.is_lock(context.database, entry.key) {
                keys.push(SmallBytes::new(entry.key));
            }
        }
    }
    Ok((keys, 0))
}

const FLAGS: Flags = Flags::of(&[Flags::WRITE, Flags::NOSCRIPT, Flags::NO_MULTI]);

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::node("delmatch", -2, FLAGS, NodeCommand::Delmatch,
        Docs::new("generic", "1.0.0", "O(N) where N is the number of keys in the database.",
            "Deletes the keys that match a pattern, without blocking other clients."))
        .takes("pattern:pattern type:string?='TYPE'")
        .in_categories(Categories::KEYSPACE.union(Categories::DANGEROUS))
        .tips(&["request_policy:all_shards", "response_policy:agg_sum"])
        .writes_by_pattern()
        .forwards(Forward::Delmatch),
    CommandSpec::engine("raft.delmatch", -4, FLAGS.union(Flags::ADMIN), Keys::NONE, step,
        Docs::new("cluster", "1.0.0", "O(1)", "Internal: runs one step of DELMATCH."))
        .writes_by_pattern().notifies(&["del"])
        .costs(Plain).sends(Journaled).samples(&["k* 0 0"])
        .forwards(Forward::Local),
];

#[cfg(test)]
mod tests;
