//! The commands that change arrays.

use super::each::{Action, Selection};
use super::read::Format;
use super::{Call, Result};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::base::reply::Reply;
use crate::engine::types::json::container::Container;
use crate::engine::types::json::edit::{charge_copy, check_depth};
use crate::engine::types::json::meter::Meter;
use crate::engine::types::json::packed::Kind;
use crate::engine::types::json::print::{Style, print};

const NO_ARRAY: &str = "not an array";

const ARRAYS: Selection = Selection { is_wanted: |it| it.is(Kind::Array), action: Action::Shift };

/// The nearest position of an element to a possibly negative index, or 0 if there is none.
pub(super) fn clamp(index: i64, len: usize) -> usize {
    let index = if index < 0 { index + len as i64 } else { index };
    index.min(len as i64 - 1).max(0) as usize
}

pub(super) fn append(call: &mut Call<'_, '_>) -> Result {
    if call.arguments.len() < 3 {
        return Err(call.wrong_arity());
    }
    add(call, "json.arrappend", None)
}

pub(super) fn insert(call: &mut Call<'_, '_>) -> Result {
    add(call, "json.arrinsert", Some(integer(call.arguments[2])?))
}

fn add(call: &mut Call<'_, '_>, event: &'static str, index: Option<i64>) -> Result {
    let (path, mut elements, mut depth) = (call.path(1)?, Container::new(Kind::Array), 0);
    for argument in &call.arguments[if index.is_some() { 3 } else { 2 }..] {
        let value = call.value(argument, None)?;
        depth = depth.max(value.depth);
        elements.put(b"", value.node);
    }
    let action = if index.is_some() { Action::Shift } else { Action::Modify };
    let selection = Selection { action, ..ARRAYS };
    let results = call.edit_each(event, &path, selection, |editor, place| {
        let len = editor.at(&place).len();
        let index = index.map_or(len as i64, |it| if it < 0 { it + len as i64 } else { it });
        let position = usize::try_from(index).ok().filter(|it| *it <= len);
        let position = position.ok_or(CommandError::text("ERR index out of bounds"))?;
        check_depth(place.depth() + 1, depth)?;
        charge_copy(elements.footprint(), editor.meter)?;
        editor.splice(place, position..position, elements.clone())?;
        Ok(len + elements.len())
    })?;
    results.reply(call.context.reply, &path, NO_ARRAY, Reply::count)
}

pub(super) fn trim(call: &mut Call<'_, '_>) -> Result {
    let path = call.path(1)?;
    let (start, stop) = (integer(call.arguments[2])?, integer(call.arguments[3])?);
    let results = call.edit_each("json.arrtrim", &path, ARRAYS, |editor, place| {
        let len = editor.at(&place).len();
        let end = len.min(clamp(stop, len) + 1);
        let start = if start < len as i64 { clamp(start, len).min(end) } else { end };
        editor.splice(place.clone(), end..len, Container::new(Kind::Array))?;
        editor.splice(place, 0..start, Container::new(Kind::Array))?;
        Ok(end - start)
    })?;
    results.reply(call.context.reply, &path, NO_ARRAY, Reply::count)
}

pub(super) fn pop(call: &mut Call<'_, '_>) -> Result {
    let (format, arguments) = match *call.arguments {
        [key, option, format, ref rest @ ..] if is_word(option, "FORMAT") => {
            (Format::parse(format, b"STRINGS")?, [&[key], rest].concat())
        }
        _ => (Format::Text, call.arguments.to_vec()),
    };
    // Replicas get the command without FORMAT, which they would refuse.
    let call = &mut Call { context: call.context, arguments: &arguments, ..*call };
    let path = call.path(1)?;
    let index = arguments.get(2).map_or(Ok(-1), |it| integer(it));
    // RedisJSON ignores an invalid index, and replicates the command with it.
    let index = if call.context.request.is_imported { index.unwrap_or(-1) } else { index? };
    if path.is_legacy && format != Format::Text {
        return Err(CommandError::text("ERR Legacy paths are supported only with FORMAT STRINGS"));
    }
    let results = call.edit_each("json.arrpop", &path, ARRAYS, |editor, place| {
        let array = editor.at(&place);
        let position = clamp(index, array.len());
        let Some(element) = array.at(position) else { return Ok(None) };
        // The reply is written when the command can no longer fail, so it is paid for here.
        print(Style::default(), editor.meter, |out| out.value(element))?;
        let element = editor.copy(element)?;
        editor.splice(place, position..position + 1, Container::new(Kind::Array))?;
        Ok(Some(element))
    })?;
    results.reply(call.context.reply, &path, NO_ARRAY, |reply, element| match element {
        Some(it) => {
            let written = format.write(reply, it.borrow(), Style::default(), &Meter::unlimited());
            written.expect("invariant: there is no limit");
        }
        None => reply.null(),
    })
}
