//! The commands that change numbers, booleans and strings.

use super::each::{Action, Selection, edit_each};
use super::read::write_number;
use super::{Call, Result, text, wrong_type};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::types::json::edit::{Editor, Place, charge_copy};
use crate::engine::types::json::node::{Node, NodeRef};
use crate::engine::types::json::number::Operation;
use crate::engine::types::json::packed::View;
use crate::engine::types::json::print::printed;

fn selection(is_wanted: fn(NodeRef<'_>) -> bool) -> Selection {
    Selection { is_wanted, action: Action::Modify }
}

/// As in RedisJSON, an invalid operand is an error only if the path selects a number.
pub(super) fn calculate(
    call: &mut Call<'_, '_>,
    event: &'static str,
    operation: Operation,
) -> Result {
    let path = call.path(1)?;
    let operand = text(call.arguments[2])?;
    let operand =
        call.value(operand.as_bytes(), None).and_then(|it| match it.node.borrow().view() {
            View::Number(number) => Ok(number),
            _ => Err(CommandError::text("ERR bad input number")),
        });
    let growth = call.context.check_growth();
    let numbers = selection(|it| matches!(it.view(), View::Number(_)));
    let check_growth = |editor: &Editor<'_>, old_bytes| match editor.root().footprint() > old_bytes
    {
        true => growth.clone(),
        false => Ok(()),
    };
    let mut change = |editor: &mut Editor<'_>, place: Place| {
        let View::Number(old) = editor.at(&place).view() else { unreachable!("a number") };
        let new = old.apply(operation, operand.clone()?, path.dialect)?;
        let bytes = editor.root().footprint();
        editor.replace(place, Node::scalar(View::Number(new)))?;
        check_growth(editor, bytes).map(|()| new)
    };
    let results = call.edit(event, |editor, effect| {
        let bytes = editor.root().footprint();
        let results = edit_each(editor, effect, &path, numbers, &mut change)?;
        // A bulk edit changes drafts, which do not show whether the document grows.
        check_growth(editor, bytes).map(|()| results)
    })?;
    let reply = &mut *call.context.reply;
    if reply.protocol == Protocol::Resp3 {
        results.reply_each(reply, write_number);
    } else if path.is_legacy {
        let number = results.into_last("does not contains a number")?;
        reply.bulk(&printed(|out| out.number(number)));
    } else {
        reply.bulk(&printed(|out| {
            out.array(results.each, |out, number| match number {
                Some(number) => out.number(number),
                None => out.raw(b"null"),
            })
        }));
    }
    Ok(())
}

pub(super) fn toggle(call: &mut Call<'_, '_>) -> Result {
    let path = call.path(1)?;
    let booleans = selection(|it| matches!(it.view(), View::Boolean(_)));
    let results = call.edit_each("json.toggle", &path, booleans, |editor, place| {
        let new = editor.at(&place).view() == View::Boolean(false);
        editor.replace(place, Node::scalar(View::Boolean(new)))?;
        Ok(new)
    })?;
    results.reply(call.context.reply, &path, "not a bool", |reply, new| match path.is_legacy {
        true => reply.bulk(if new { b"true" } else { b"false" }),
        false => reply.integer(new.into()),
    })
}

/// As in RedisJSON, an invalid suffix is an error only if the path selects a string.
pub(super) fn append(call: &mut Call<'_, '_>) -> Result {
    let has_path = call.arguments.len() > 2;
    let path = call.path(if has_path { 1 } else { 2 })?;
    let suffix = text(call.arguments[if has_path { 2 } else { 1 }])?;
    let suffix = call.value(suffix.as_bytes(), None);
    let strings = selection(|it| matches!(it.view(), View::String(_)));
    let results = call.edit_each("json.strappend", &path, strings, |editor, place| {
        let suffix = suffix.as_ref().map_err(Clone::clone)?.node.borrow();
        let (View::String(old), View::String(suffix)) = (editor.at(&place).view(), suffix.view())
        else {
            return Err(wrong_type("string"));
        };
        // The new string is copied twice.
        let len = old.len() + suffix.len();
        charge_copy(2 * len, editor.meter)?;
        let new = Node::scalar(View::String(&[old, suffix].concat()));
        editor.replace(place, new)?;
        Ok(len)
    })?;
    results.reply(call.context.reply, &path, "not a string", Reply::count)
}
