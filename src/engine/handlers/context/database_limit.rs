//! Refuses growth in a database that is full, by the same rules as at `maxmemory`.

use super::budget::overshoot_of;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::engine::command::{CommandSpec, Flags};
use crate::engine::keyspace::Keyspace;

/// A command, its client's database and its arguments.
type Call<'a> = (&'a CommandSpec, u8, &'a [&'a [u8]]);

#[cold]
pub(in crate::engine) fn refusal(database: u8) -> CommandError {
    let text = format!(
        "OOM command not allowed when used memory of database {database} > 'maxmemory-databases'."
    );
    CommandError::Text(text.into())
}

/// Checks a command before it runs. Precondition: its subcommand is resolved.
pub(in crate::engine) fn check(keyspace: &Keyspace, call: Call<'_>) -> Result<(), CommandError> {
    let (spec, ..) = call;
    if !spec.flags.contains(Flags::DENYOOM) && spec.name != "move" {
        return Ok(());
    }
    let target = target_of(call);
    let is_refused = keyspace.is_database_full(target) && !spec.key_specs().is_empty();
    if is_refused { Err(refusal(target)) } else { Ok(()) }
}

/// Whether a database has no room left even for the requests that may run while it is full.
#[inline(never)]
pub(super) fn is_exhausted(keyspace: &Keyspace, database: u8) -> bool {
    let limit = keyspace.database_rules().limit(database);
    limit.is_some_and(|limit| keyspace.memory_in(database) > limit + overshoot_of(limit))
        && keyspace.is_database_full(database)
}

/// The database to which a command adds data.
pub(super) fn target_of((spec, database, arguments): Call<'_>) -> u8 {
    let named = match (spec.name, arguments) {
        ("move", [_, target]) => Some(*target),
        ("copy", [_, _, options @ ..]) => {
            options.windows(2).rfind(|pair| is_word(pair[0], "DB")).map(|pair| pair[1])
        }
        _ => None,
    };
    named.and_then(|text| parse_integer(text)?.try_into().ok()).unwrap_or(database)
}
