//! RAFT.COMPRESS, with which the leader replicates what it has compressed, and what compressed
//! values cost other commands.
//!
//! Only the leader encodes, because zstd's output differs between versions and machines.

#[cfg(test)]
mod tests;

use super::Context;
use super::options::check_database;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::unsigned;
use crate::engine::base::work::{Scope, TOO_MUCH_WORK};
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Nothing;
use crate::engine::command::batch::Command;
use crate::engine::command::{CommandId, CommandSpec, Docs, Flags, Forward, Keys, reach, spec};
use crate::engine::types::string::compression::{Dictionary, LENGTHS};
use crate::level::Feature;

/// The plain bytes that one command may cover, which take about 10 ms to decode.
const COMMAND_BYTES_MAX: usize = 4 << 20;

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
            context.keyspace.set_compression_behind(number(flag)? != 0);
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

/// VALUES database dictionary-id key frame ...: returns how many values it has replaced. A damaged
/// frame is skipped like one whose value has changed, since nothing tells them apart.
fn values(context: &mut Context<'_>, database: u8, id: u64, pairs: &[&[u8]]) -> Result<usize> {
    let (pairs, []) = pairs.as_chunks::<2>() else { return Err(CommandError::Syntax) };
    let keyspace = &mut *context.keyspace;
    // The database may have been flushed or swapped.
    if keyspace.dictionary(database).is_none_or(|it| it.id() != id) {
        return Ok(0);
    }
    let (mut count, mut bytes) = (0, 0);
    for [key, frame] in pairs {
        let len = keyspace.held_string(database, key).map_or(usize::MAX, |it| it.len());
        if len <= *LENGTHS.end() && bytes + len <= COMMAND_BYTES_MAX {
            bytes += len;
            count += usize::from(keyspace.compress(database, key, frame));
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

/// Whether a command that is not marked `amplifies` may store a compressed value as a plain one.
pub(in crate::engine) fn may_decompress(spec: &CommandSpec) -> bool {
    matches!(spec.name, "move" | "pfadd" | "pfmerge")
}

impl Context<'_> {
    /// The work of decoding the command's values. Even to read one bit, it decodes a whole value.
    #[cold]
    pub(in crate::engine) fn decoding_steps(&self, id: CommandId, arguments: &[&[u8]]) -> u64 {
        let CommandSpec { name, docs, .. } = spec(id);
        let reads = match docs.group {
            "string" => !matches!(*name, "mset" | "msetex" | "psetex" | "setex" | "strlen"),
            group => matches!(group, "bitmap" | "hyperloglog") || matches!(*name, "copy" | "move"),
        };
        if !reads || !self.keyspace.has_database(self.database) {
            return 0;
        }
        let mut bytes = 0;
        reach(&Command::new(id, self.database, arguments.iter().copied().collect()), |key| {
            let string = self.keyspace.held_string(self.database, key);
            let len = string.filter(|it| it.is_compressed()).map_or(0, |it| it.len());
            // BITOP reads its sources by the chunk.
            bytes += if *name == "bitop" { len * len.div_ceil(64 << 10) } else { len };
        });
        (bytes / BYTES_PER_STEP) as u64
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
