//! The JSON commands, and what they share.
//!
//! With a JSONPath, most of them reply with one result for each selected value, which is null if
//! the value has the wrong type. With a legacy path, they reply with a single result or an error.
//!
//! Only the client's node knows its protocol version, so that may affect nothing but the reply: not
//! the change, and not the work.

mod array;
mod effects;
mod read;
mod scalar;
mod set;
mod table;
#[cfg(test)]
pub(super) mod tests;

use self::effects::{Effect, may_be_typed};
use super::Json;
use super::build::Decoded;
use super::edit::{Editor, Place};
use super::meter::Meter;
use super::node::NodeRef;
use super::number::Precision;
use super::parse::parse;
use super::path::{Path, inner_first};
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::reply::Reply;
use crate::engine::command::spec;
use crate::engine::handlers::Context;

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

/// A running command.
struct Call<'c, 'a> {
    context: &'c mut Context<'a>,
    meter: &'c Meter,
    arguments: &'c [&'c [u8]],
}

/// Runs a handler within the limits of the request, and reports its work.
fn metered(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    handler: fn(&mut Call<'_, '_>) -> Result,
) -> Result {
    let meter = Meter::new(context.work_left(), context.room().bytes());
    let result = handler(&mut Call { context, meter: &meter, arguments });
    context.request.work.add(meter.spent());
    result
}

fn text(argument: &[u8]) -> Result<&str> {
    str::from_utf8(argument).map_err(|_| CommandError::text("ERR Couldn't parse as UTF-8 string"))
}

/// The results of a change, in the order of the selected values.
struct Results<T> {
    each: Vec<Option<T>>,
    /// The one that was changed last.
    last: Option<usize>,
}

/// Which of the selected values a command changes, and in which order.
struct Selection {
    is_wanted: fn(NodeRef<'_>) -> bool,
    /// The change moves elements.
    is_inner_first: bool,
}

impl<'c> Call<'c, '_> {
    fn wrong_arity(&self) -> CommandError {
        CommandError::Arity(spec(self.context.request.command).name.into())
    }

    /// The path in an argument. The default is the legacy root.
    fn path(&self, position: usize) -> Result<Path<'c>> {
        Path::parse(self.arguments.get(position).map_or(Ok("."), |it| text(it))?, self.meter)
    }

    fn value(&self, argument: &[u8], precision: Option<Precision>) -> Result<Decoded> {
        self.meter.spend_on_text(argument.len())?;
        let value = parse(text(argument)?, precision, &|bytes| bytes <= self.meter.room())?;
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
            self.send(key, &self.arguments[1..], &effect);
        }
        Ok(result)
    }

    /// Changes each wanted value that the path selects.
    fn edit_each<T>(
        &mut self,
        event: &'static str,
        path: &Path<'_>,
        selection: Selection,
        mut edit: impl FnMut(&mut Editor<'_>, Place) -> Result<T>,
    ) -> Result<Results<T>> {
        self.edit(event, |editor, effect| {
            let addresses = path.locate(editor.root(), editor.meter, selection.is_wanted)?;
            editor.meter.allocate(addresses.len() * (size_of::<Option<T>>() + 32))?;
            let each = addresses.iter().map(|_| None).collect();
            let mut results = Results { each, last: None };
            let wanted =
                addresses.iter().enumerate().filter_map(|(at, it)| Some((at, it.as_ref()?)));
            let mut wanted: Vec<_> = wanted.collect();
            if selection.is_inner_first {
                wanted.sort_by(|one, other| inner_first(one.1, other.1));
            }
            let mut is_portable = true;
            for (at, address) in wanted {
                let found = editor.find(address)?;
                // RedisJSON also fails at a value that an earlier change has removed.
                is_portable &= found.as_ref().is_some_and(|it| !may_be_typed(address, it.1));
                if let Some((place, _)) = found {
                    (results.each[at], results.last) = (Some(edit(editor, place)?), Some(at));
                }
            }
            if !is_portable {
                *effect = Effect::enclosing(addresses.iter().flatten());
            }
            Ok(results)
        })
    }
}

impl<T> Results<T> {
    /// The result for a legacy path. `lack` describes a value of the wrong type.
    fn into_last(mut self, lack: &str) -> Result<T> {
        self.last.and_then(|at| self.each[at].take()).ok_or_else(|| no_path_or(lack))
    }

    fn reply_each(self, reply: &mut Reply, mut write: impl FnMut(&mut Reply, T)) {
        reply.array(self.each.len());
        for result in self.each {
            match result {
                Some(result) => write(reply, result),
                None => reply.null(),
            }
        }
    }

    fn reply(
        self,
        reply: &mut Reply,
        path: &Path<'_>,
        lack: &str,
        mut write: impl FnMut(&mut Reply, T),
    ) -> Result {
        match path.is_legacy {
            true => write(reply, self.into_last(lack)?),
            false => self.reply_each(reply, write),
        }
        Ok(())
    }
}
