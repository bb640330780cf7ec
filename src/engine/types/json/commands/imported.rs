//! Detects imported writes that did more at their source than they do here.
//!
//! With `json-auto-create-deep-paths`, RedisJSON adds the missing members of a path, but replicates
//! only the command.

use super::{Call, Result};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::command::spec;
use crate::engine::types::json::Json;
use crate::engine::types::json::dialect::{Dialect, Fix};

pub(super) const NO_EFFECT: CommandError = CommandError::text(
    "ERR the write has no effect here; the source may have json-auto-create-deep-paths on, so stop \
     its writers before the import",
);

const MISSING_MEMBER: CommandError = CommandError::text(
    "ERR the path has missing members, which the source may have created \
     (json-auto-create-deep-paths); stop its writers before the import",
);

/// The commands that can create a path, besides JSON.MSET. RedisJSON replicates them only if they
/// have stored something.
const STORING: [&str; 6] = [
    "json.set",
    "json.merge",
    "json.arrappend",
    "json.arrinsert",
    "json.strappend",
    "json.numincrby",
];

impl Call<'_, '_> {
    /// Whether the command is known to have changed its document at the source.
    pub(super) fn must_change(&self) -> bool {
        matches!(self.dialect, Dialect::RedisJson(_))
            && !self.dialect.lacks(Fix::ObjectFilters)
            && STORING.contains(&spec(self.context.request.command).name)
    }

    /// Fails if the source may have created a part of a path. The command's other matches can still
    /// change here, so its result would not show that.
    pub(super) fn check_no_path_was_created(&self) -> Result {
        let (name, arguments) = (spec(self.context.request.command).name, self.arguments);
        let count = match name {
            "json.mset" => arguments.len() / 3,
            "json.set" if arguments[3..].iter().any(|it| is_word(it, "XX")) => 0,
            _ => usize::from(STORING.contains(&name) && arguments.len() > 2),
        };
        for at in (0..count).map(|it| 3 * it) {
            let path = self.path(at + 1)?;
            let adds_last =
                path.is_singular() && matches!(name, "json.set" | "json.mset" | "json.merge");
            let document =
                self.context.keyspace.read::<Json>(self.context.database, arguments[at])?;
            let is_missing = match document {
                Some(it) => path.lacks_member(it.root(), adds_last, self.meter)?,
                None => !path.is_root(),
            };
            if is_missing {
                return Err(MISSING_MEMBER);
            }
        }
        Ok(())
    }
}
