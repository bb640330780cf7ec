//! The commands that delete or empty values.

use super::each::{Action, Bulk, Selection};
use super::effects::Effect;
use super::set::locate_all;
use super::{Call, Result};
use crate::engine::base::event::EventClasses;
use crate::engine::types::json::dialect::{Dialect, Fix};
use crate::engine::types::json::edit::Editor;
use crate::engine::types::json::node::{Node, NodeRef};
use crate::engine::types::json::number::Number;
use crate::engine::types::json::packed::View;
use crate::engine::types::json::path::{Path, outermost};

/// Also removes the key if the deletion leaves its root empty.
pub(super) fn delete(call: &mut Call<'_, '_>) -> Result {
    let (key, path) = (call.arguments[0], call.path(1)?);
    let keeps_empty = call.dialect.lacks(Fix::EmptyRoots) || call.dialect == Dialect::ValkeyJson;
    let (count, removes_key) = match call.exists(key)? {
        false => (0, false),
        true if path.is_root() => {
            call.context.notify(EventClasses::MODULE, "json.del", key);
            (1, true)
        }
        true => call.edit("json.del", |editor, effect| {
            let count = remove(editor, effect, &path)?;
            Ok((count, count > 0 && !keeps_empty && editor.root().at(0).is_none()))
        })?,
    };
    if removes_key {
        call.context.keyspace.remove(call.context.database, key);
    }
    call.context.reply.count(count);
    Ok(())
}

/// Returns the number of removed values.
fn remove(editor: &mut Editor<'_>, effect: &mut Effect, path: &Path<'_>) -> Result<usize> {
    if Action::Remove.is_bulk(path) {
        let bulk = Bulk::find(editor, path, Selection::all(Action::Remove))?;
        return Ok(bulk.run(editor, effect, None)?.removed);
    }
    let mut count = 0;
    for address in outermost(locate_all(path, editor.root(), editor.meter)?, path.dialect) {
        // In old dialects, a filter can select a scalar root.
        let Some((place, _)) = editor.find(&address, path.dialect)?.filter(|it| it.0.depth() > 0)
        else {
            continue;
        };
        editor.remove(place)?;
        *effect = Effect::command(path, &address);
        count += 1;
    }
    Ok(count)
}

fn is_filled(value: NodeRef<'_>) -> bool {
    match value.view() {
        View::Number(number) => number.to_f64() != 0.0,
        _ => value.at(0).is_some(),
    }
}

pub(super) fn clear(call: &mut Call<'_, '_>) -> Result {
    if call.arguments.len() > 2 && !call.dialect.lacks(Fix::ClearArity) {
        return Err(call.wrong_arity());
    }
    let is_wanted = match call.dialect {
        Dialect::ValkeyJson => |it: NodeRef<'_>| {
            is_filled(it) || matches!(it.view(), View::Boolean(_) | View::String(_))
        },
        _ => is_filled,
    };
    let selection = Selection { is_wanted, action: Action::Clear };
    let results = call.edit_each("json.clear", &call.path(1)?, selection, |editor, place| {
        let cleared = match editor.at(&place).view() {
            View::Container(kind) => View::Container(kind),
            View::Boolean(_) => View::Boolean(false),
            View::String(_) => View::String(b""),
            _ => View::Number(Number::Integer(0)),
        };
        Ok(editor.replace(place, Node::scalar(cleared))?)
    })?;
    call.context.reply.count(results.each.iter().flatten().count());
    Ok(())
}
