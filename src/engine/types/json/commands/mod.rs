//! The JSON commands, and what they share.
//!
//! With a JSONPath, most of them reply with one result for each selected value, which is null if
//! the value has the wrong type. With a legacy path, they reply with a single result or an error.
//!
//! Only the client's node knows its protocol version, so that may affect nothing but the reply: not
//! the change, and not the work.

mod array;
mod delete;
mod each;
mod effects;
mod imported;
mod read;
mod scalar;
mod set;
mod set_many;
mod table;
#[cfg(test)]
pub(super) mod tests;

use self::effects::Effect;
use super::Json;
use super::build::Decoded;
use super::dialect::{Dialect, Fix};
use super::edit::Editor;
use super::meter::Meter;
use super::number::Precision;
use super::parse::parse;
use super::path::Path;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::command::spec;
use crate::engine::handlers::Context;
use crate::level::Feature;

pub(in crate::engine) use table::FAMILY;

type Result<T = ()> = std::result::Result<T, CommandError>;

const NO_KEY: CommandError =
    CommandError::text("ERR could not perform this operation on a key that doesn't exist");
const NO_PATH: CommandError = CommandError::text("ERR Path does not exist");

fn no_path_or(what: &str) -> CommandError {
    CommandError::Text(format!("ERR Path does not exist or {what}").into())
}

fn wrong_type(expected: &str) -> CommandError {
    CommandError::Text(format!("WRONGTYPE wrong type of path value - expected {expected}").into())
}

/// The undo log's charge for any change to a large value stands for the inverses of a few edits.
const INCLUDED_BYTES: usize = 4 << 10;

/// A running command.
struct Call<'c, 'a> {
    context: &'c mut Context<'a>,
    meter: &'c Meter,
    dialect: Dialect,
    arguments: &'c [&'c [u8]],
}

/// Runs a handler within the limits of the request, and reports its work.
fn metered(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    handler: fn(&mut Call<'_, '_>) -> Result,
) -> Result {
    let meter = Meter::new(context.work_left(), context.room().bytes());
    let dialect = context.request.json_dialect.unwrap_or(Dialect::Standard);
    let call = &mut Call { context, meter: &meter, dialect, arguments };
    if call.context.request.may_create_json_paths {
        call.check_no_path_was_created()?;
    }
    let result = handler(call);
    context.request.work.add(meter.spent());
    if result.is_ok() && context.level.has(Feature::ExactCharges) {
        context.keyspace.charge_undo(meter.inverse_bytes.get().saturating_sub(INCLUDED_BYTES));
    }
    result
}

fn text(argument: &[u8]) -> Result<&str> {
    str::from_utf8(argument).map_err(|_| CommandError::text("ERR Couldn't parse as UTF-8 string"))
}

impl<'c> Call<'c, '_> {
    fn wrong_arity(&self) -> CommandError {
        CommandError::Arity(spec(self.context.request.command).name.into())
    }

    /// The path in an argument. The default is the legacy root.
    fn path(&self, position: usize) -> Result<Path<'c>> {
        Path::parse(
            self.arguments.get(position).map_or(Ok("."), |it| text(it))?,
            self.dialect,
            self.meter,
        )
    }

    fn value(&self, argument: &[u8], precision: Option<Precision>) -> Result<Decoded> {
        self.meter.spend_on_text(argument.len())?;
        let ignores_rest = self.dialect.lacks(Fix::TrailingText);
        let value = parse(text(argument)?, precision, ignores_rest, &|it| it <= self.meter.room())?;
        self.meter.allocate(value.node.borrow().footprint())?;
        Ok(value)
    }

    /// Whether the key exists. Fails if it has another type.
    fn exists(&self, key: &[u8]) -> Result<bool> {
        Ok(self.context.keyspace.read::<Json>(self.context.database, key)?.is_some())
    }

    /// Changes the document of the first key, or leaves it as it was if that fails.
    fn edit<T>(
        &mut self,
        event: &'static str,
        edit: impl FnOnce(&mut Editor<'_>, &mut Effect) -> Result<T>,
    ) -> Result<T> {
        let (context, key) = (&mut *self.context, self.arguments[0]);
        let document = context.keyspace.change_quietly::<Json>(context.database, key)?;
        let mut effect = Effect::default();
        let (result, has_changed) =
            Editor::run(document.ok_or(NO_KEY)?, self.meter, |editor| edit(editor, &mut effect))?;
        if has_changed {
            context.keyspace.tell(context.database, key);
            context.notify(EventClasses::MODULE, event, key);
            self.send(spec(self.context.request.command).name, key, &self.arguments[1..], &effect);
        } else if self.must_change() {
            return Err(imported::NO_EFFECT);
        }
        Ok(result)
    }
}
