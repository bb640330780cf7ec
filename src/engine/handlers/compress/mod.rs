//! RAFT.COMPRESS, with which the leader replicates what it has compressed, and what compressed
//! values cost other commands.
//!
//! Only the leader encodes, because zstd's output differs between versions and machines.

mod level_eight;
#[cfg(test)]
mod tests;

use super::Context;
use super::options::check_database;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::{parse_integer, unsigned};
use crate::engine::base::work::{Scope, TOO_MUCH_WORK};
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Nothing;
use crate::engine::command::batch::Command;
use crate::engine::command::{CommandId, CommandSpec, Docs, Flags, Forward, Keys, reach, spec};
use crate::engine::keyspace::{ALL_ROOM, Keyspace};
use crate::engine::types::hash::Hash;
use crate::engine::types::hash::compressed::CompressedHashRef;
use crate::engine::types::string::compression::{BLOCK_BYTES, CompressedRef, Dictionary, LENGTHS};
use crate::engine::types::value::ValueRef;
use crate::level::Feature;

/// The plain bytes that one command may cover, which take about 10 ms to decode. There is room for
/// the longest value after any others that the leader has gathered.
const COMMAND_BYTES_MAX: usize = 2 * *LENGTHS.end();

/// The plain bytes that are decoded in one step of work.
const BYTES_PER_STEP: usize = 16;

type Result<T = ()> = std::result::Result<T, CommandError>;

fn compress(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    // A rollback relies on finding the same dictionaries.
    if context.request.work.scope != Scope::Command {
        return Err(CommandError::text("ERR Command not allowed inside a transaction"));
    }
    let count = match arguments {
        [verb, database, id, pairs @ ..] if is_word(verb, "VALUES") => {
            values(context, parse_database(context, database)?, number(id)?, pairs)?
        }
        [verb, database, index, bytes, keys @ ..] if is_word(verb, "DICTIONARY") => {
            let database = parse_database(context, database)?;
            dictionary(context, database, bytes, (number(index)?, keys))?.into()
        }
        [verb] if is_word(verb, "PRUNE") => {
            context.keyspace.prune_dictionaries();
            0
        }
        [verb, flag] if is_word(verb, "BEHIND") => {
            context.keyspace.set_compression_reserve(if number(flag)? == 0 { 0 } else { ALL_ROOM });
            0
        }
        [verb, bytes] if is_word(verb, "RESERVE") && context.level.has(Feature::StoredForms) => {
            context.keyspace.set_compression_reserve(number(bytes)? as usize);
            0
        }
        _ => return Err(CommandError::Syntax),
    };
    context.reply.count(count);
    Ok(())
}

fn number(digits: &[u8]) -> Result<u64> {
    unsigned(digits).ok_or(CommandError::NotInteger)
}

fn parse_database(context: &Context<'_>, digits: &[u8]) -> Result<u8> {
    check_database(number(digits)?.try_into().unwrap_or(-1), context.keyspace.numbers().count())
}

/// VALUES database dictionary-id key frames ...: returns how many values it has replaced. A damaged
/// frame is skipped like one whose value has changed, since nothing tells them apart.
fn values(context: &mut Context<'_>, database: u8, id: u64, pairs: &[&[u8]]) -> Result<usize> {
    let (pairs, []) = pairs.as_chunks::<2>() else { return Err(CommandError::Syntax) };
    let keyspace = &mut *context.keyspace;
    // The database may have been flushed or swapped.
    if keyspace.dictionary(database).is_none_or(|it| it.id() != id) {
        return Ok(0);
    }
    let (mut count, mut bytes) = (0, 0);
    let bytes_max = if keyspace.has_stored_forms() {
        COMMAND_BYTES_MAX
    } else {
        level_eight::COMMAND_BYTES_MAX
    };
    for [key, frames] in pairs {
        let len = keyspace.held_value(database, key).and_then(|it| keyspace.plain_len(it));
        if let Some(len) = len.filter(|len| bytes + len <= bytes_max) {
            bytes += len;
            count += usize::from(keyspace.compress(database, key, frames));
        }
    }
    Ok(count)
}

/// DICTIONARY database index bytes key ...: returns whether it has become the current one. One of
/// the keys must be unchanged since entry `index`, or pieces of flushed values would come back.
fn dictionary(
    context: &mut Context<'_>,
    database: u8,
    bytes: &[u8],
    (index, keys): (u64, &[&[u8]]),
) -> Result<bool> {
    let new = Dictionary::new(bytes).ok_or(CommandError::text("ERR invalid dictionary"))?;
    let keyspace = &mut *context.keyspace;
    let is_old = |key: &&[u8]| keyspace.peek(database, key).is_some_and(|it| it.version() <= index);
    let is_wanted = bytes.is_empty()
        || keys.iter().any(is_old) && new.footprint() <= keyspace.memory_in(database) / 2;
    Ok(match context.level.has(Feature::StoredPayloads) && keyspace.is_being_loaded() {
        true => is_wanted && keyspace.add_dictionary(database, new),
        false => is_wanted && keyspace.install_dictionary(database, new),
    })
}

/// Whether a command that is not marked `amplifies` may expand a compressed value, or give it a
/// name under which a later one does.
pub(in crate::engine) fn may_expand(keyspace: &Keyspace, spec: &CommandSpec) -> bool {
    let is_new = || {
        matches!(spec.name, "rename" | "renamenx") || spec.docs.group == "hash" && spec.is_write()
    };
    matches!(spec.name, "move" | "pfadd" | "pfmerge") || keyspace.has_stored_forms() && is_new()
}

/// Whether a transaction needs an undo log, because the command may expand a value.
pub(in crate::engine) fn expands(keyspace: &Keyspace, command: &Command<'_>) -> bool {
    let spec = spec(command.id);
    if !keyspace.has_stored_forms() {
        return may_expand(keyspace, spec);
    }
    let mut expands = spec.name == "swapdb";
    if may_expand(keyspace, spec) {
        for_each_compressed(keyspace, command, |_| expands = true);
    }
    expands
}

fn for_each_compressed<'a>(
    keyspace: &'a Keyspace,
    command: &Command<'_>,
    mut visit: impl FnMut(CompressedRef<'a>),
) {
    if keyspace.has_database(command.database) {
        reach(command, |key| {
            let value = keyspace.held_value(command.database, key);
            value.and_then(ValueRef::compressed).into_iter().for_each(&mut visit);
        });
    }
}

/// Whether the command decodes the compressed values of its keys.
fn decodes(spec: &CommandSpec, arguments: &[&[u8]]) -> bool {
    let reads =
        |it: &&[u8]| ["GET", "IFEQ", "IFNE", "IFDEQ", "IFDNE"].iter().any(|word| is_word(it, word));
    match (spec.docs.group, spec.name) {
        (_, "set") => arguments.iter().skip(2).any(reads),
        (_, "mset" | "msetex" | "msetnx" | "psetex" | "setex" | "setnx" | "strlen") => false,
        (_, "decr" | "decrby" | "incr" | "incrby") => false,
        ("string" | "bitmap" | "hyperloglog" | "hash", _) | (_, "copy" | "dump" | "move") => true,
        _ => false,
    }
}

/// Whether the command may decode more than it returns, so that the limit on a client's output does
/// not bound the time of its pipeline.
#[inline(never)]
pub(crate) fn may_decode_slowly(spec: &CommandSpec, arguments: &[&[u8]]) -> bool {
    !matches!(spec.name, "get" | "mget" | "hgetall") && decodes(spec, arguments)
}

/// How many blocks of a string the command decodes at most.
fn blocks_read(spec: &CommandSpec, arguments: &[&[u8]]) -> usize {
    match (spec.name, arguments) {
        ("getbit", _) => 1,
        ("bitfield_ro", _) => 2 * (arguments.len() / 3),
        ("getrange" | "substr", [_, start, end]) => {
            match [start, end].map(|it| parse_integer(it)) {
                [Some(start), Some(end)] if (start < 0) == (end < 0) => {
                    start.abs_diff(end) as usize / BLOCK_BYTES + 2
                }
                _ => usize::MAX,
            }
        }
        _ => usize::MAX,
    }
}

impl Context<'_> {
    /// The work of decoding the command's values.
    #[cold]
    pub(in crate::engine) fn decoding_steps(&self, id: CommandId, arguments: &[&[u8]]) -> u64 {
        let (spec, has_blocks) = (spec(id), self.keyspace.has_stored_forms());
        if !(if has_blocks { decodes(spec, arguments) } else { level_eight::decodes(spec) }) {
            return 0;
        }
        let command = Command::new(id, self.database, arguments.iter().copied().collect());
        let (blocks, mut bytes) = (blocks_read(spec, arguments), 0);
        for_each_compressed(self.keyspace, &command, |it| {
            bytes += match has_blocks {
                true => blocks.saturating_mul(it.block_len()).min(it.len()) + it.patch().len(),
                false => level_eight::decoded_bytes(spec, it.len()),
            };
        });
        (bytes / BYTES_PER_STEP) as u64
    }

    /// Decodes a hash that the command's arguments do not name, within the work limit.
    pub(in crate::engine) fn decode_hash(&self, hash: CompressedHashRef<'_>) -> Result<Hash> {
        let work = &self.request.work;
        work.add((ValueRef::CompressedHash(hash).logical_bytes() / BYTES_PER_STEP) as u64);
        let spent = if work.scope == Scope::Script { work.spent() } else { 0 };
        if spent < self.work_left() { Ok(hash.decode()) } else { Err(TOO_MUCH_WORK) }
    }

    /// Like [`Context::admit_work`], for [`Self::decoding_steps`].
    #[cold]
    pub(in crate::engine) fn admit_decoding(&self, command: &Command<'_>) -> Result {
        if self.request.work.scope == Scope::Script {
            return Ok(());
        }
        let (left, steps) = (self.work_left(), self.decoding_steps(command.id, &command.arguments));
        self.request.work.add(steps);
        if steps > left { Err(TOO_MUCH_WORK) } else { Ok(()) }
    }
}

const LOGGED: Flags = Flags::of(&[
    Flags::ADMIN,
    Flags::NOSCRIPT,
    Flags::STALE,
    Flags::LOADING,
    Flags::NO_MULTI,
    Flags::LOGGED,
]);

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("raft.compress", -2, LOGGED, Keys::NONE, compress,
        Docs::new("cluster", "1.0.0", "O(N) where N is the length of the values.",
            "Internal: stores the values that the leader has compressed."))
        .costs(Plain).sends(Nothing)
        .samples(&["DICTIONARY 0 0 \"\"", "VALUES 0 0 k frame", "PRUNE", "BEHIND 1"])
        .forwards(Forward::Local),
];
