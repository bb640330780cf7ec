//! The commands that only read.

use std::collections::BTreeSet;

use super::{Call, NO_KEY, NO_PATH, Result, no_path_or, text, wrong_type};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::types::json::Json;
use crate::engine::types::json::meter::Meter;
use crate::engine::types::json::node::{Equality, NodeRef};
use crate::engine::types::json::number::Number;
use crate::engine::types::json::packed::{Kind, View};
use crate::engine::types::json::path::Path;
use crate::engine::types::json::print::{Full, Printer, Style, brackets, print};

/// The memory of a path in the list of JSON.GET. A change needs a level.
const PATH_BYTES: usize = 192;

/// How a value is written as a reply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Text,
    /// RESP3 types for null, booleans and numbers, and text for the rest.
    Shallow,
    /// RESP3 types throughout.
    Expanded,
    /// That of JSON.RESP, in which an array or object starts with its bracket.
    Bracketed,
}

impl Format {
    /// `text` is the command's name for [`Format::Text`].
    pub(crate) fn parse(argument: &[u8], text: &[u8]) -> Result<Self> {
        match argument {
            b"EXPAND1" => Ok(Self::Shallow),
            b"EXPAND" => Ok(Self::Expanded),
            _ if argument == text => Ok(Self::Text),
            _ => Err(CommandError::text("ERR wrong reply format")),
        }
    }

    pub(crate) fn write(
        self,
        reply: &mut Reply,
        value: NodeRef<'_>,
        style: Style<'_>,
        meter: &Meter,
    ) -> Result {
        meter.spend(1)?;
        match (self, value.view()) {
            (Self::Text, _) | (Self::Shallow, View::String(_) | View::Container(_)) => {
                reply.bulk(&print(style, meter, |out| print_selected(out, &[value], true))?);
            }
            (_, View::Null) => reply.null(),
            (Self::Bracketed, View::Boolean(it)) => reply.simple(if it { "true" } else { "false" }),
            (_, View::Boolean(value)) => reply.boolean(value),
            (_, View::Number(number)) => write_number(reply, number),
            (_, View::String(string)) => write_string(reply, string, meter)?,
            (_, View::Container(kind)) => {
                match (self, kind) {
                    (Self::Bracketed, _) => {
                        reply.array(1 + value.len() * if kind == Kind::Array { 1 } else { 2 });
                        reply.simple_bytes(brackets(kind)[0]);
                    }
                    (_, Kind::Array) => reply.array(value.len()),
                    (_, Kind::Object) => reply.map(value.len()),
                }
                for (name, item) in value.items() {
                    if kind == Kind::Object {
                        write_string(reply, name, meter)?;
                    }
                    self.write(reply, item, style, meter)?;
                }
            }
        }
        Ok(())
    }
}

pub(super) fn write_number(reply: &mut Reply, number: Number) {
    match number {
        Number::Integer(number) => reply.integer(number),
        _ => reply.double(number.to_f64()),
    }
}

fn write_string(reply: &mut Reply, string: &[u8], meter: &Meter) -> Result {
    meter.spend_on_text(string.len())?;
    reply.bulk(string);
    Ok(())
}

/// Prints the first value if `is_single`, and otherwise an array of all.
fn print_selected(
    out: &mut Printer<'_>,
    values: &[NodeRef<'_>],
    is_single: bool,
) -> std::result::Result<(), Full> {
    if let [value] = values {
        out.expect(*value);
    }
    if is_single { out.value(values[0]) } else { out.array(values, |out, it| out.value(*it)) }
}

/// The text of what a path selects, or `None` if a legacy path selects nothing.
fn text_at(
    document: &Json,
    path: &Path<'_>,
    style: Style<'_>,
    meter: &Meter,
) -> Result<Option<Vec<u8>>> {
    let values = path.values(document.root(), meter)?;
    if path.is_legacy && values.is_empty() {
        return Ok(None);
    }
    Ok(Some(print(style, meter, |out| print_selected(out, &values, path.is_legacy))?))
}

struct GetOptions<'a> {
    style: Style<'a>,
    format: Format,
    /// At least one, each with its text.
    paths: Vec<(&'a [u8], Path<'a>)>,
}

impl<'a> GetOptions<'a> {
    fn parse(call: &Call<'a, '_>) -> Result<Self> {
        let mut options = Self { style: Style::default(), format: Format::Text, paths: Vec::new() };
        let mut arguments = call.arguments[1..].iter().copied();
        while let Some(argument) = arguments.next() {
            let mut value = || text(arguments.next().ok_or_else(|| call.wrong_arity())?);
            match argument {
                _ if is_word(argument, "INDENT") => options.style.indent = value()?.as_bytes(),
                _ if is_word(argument, "NEWLINE") => options.style.newline = value()?.as_bytes(),
                _ if is_word(argument, "SPACE") => options.style.space = value()?.as_bytes(),
                _ if is_word(argument, "NOESCAPE") => {}
                _ if is_word(argument, "FORMAT") => {
                    options.format = Format::parse(value()?.as_bytes(), b"STRING")?;
                }
                _ => {
                    call.meter.allocate(PATH_BYTES)?;
                    options
                        .paths
                        .push((argument, Path::parse(text(argument)?, call.dialect, call.meter)?));
                }
            }
        }
        if options.paths.is_empty() {
            options.paths.push((b".", Path::parse(".", call.dialect, call.meter)?));
        }
        Ok(options)
    }
}

pub(super) fn get(call: &mut Call<'_, '_>) -> Result {
    let GetOptions { style, format, mut paths } = GetOptions::parse(call)?;
    let (context, meter) = (&mut *call.context, call.meter);
    let Some(document) = context.keyspace.read::<Json>(context.database, call.arguments[0])? else {
        context.reply.null();
        return Ok(());
    };
    if format != Format::Text {
        context.reply.array(paths.len());
        for (_, path) in &paths {
            let values = path.values_up_to(usize::MAX, document.root(), meter)?;
            context.reply.array(values.len());
            values.iter().try_for_each(|it| format.write(context.reply, *it, style, meter))?;
        }
    } else if let [(_, path)] = &paths[..] {
        context.reply.bulk(&text_at(document, path, style, meter)?.ok_or(NO_PATH)?);
    } else {
        let (is_legacy, mut seen) = (paths.iter().all(|it| it.1.is_legacy), BTreeSet::new());
        paths.retain(|(name, _)| seen.insert(*name));
        let count = if is_legacy { 1 } else { usize::MAX };
        let members = paths.iter().map(|(name, path)| {
            let values = path.values_up_to(count, document.root(), meter)?;
            if is_legacy && values.is_empty() { Err(NO_PATH) } else { Ok((*name, values)) }
        });
        let members = members.collect::<Result<Vec<_>>>()?.into_iter();
        context.reply.bulk(&print(style, meter, |out| {
            out.container(Kind::Object, members, |out, it| print_selected(out, &it, is_legacy))
        })?);
    }
    Ok(())
}

pub(super) fn get_many(call: &mut Call<'_, '_>) -> Result {
    let count = call.arguments.len() - 1;
    let (path, context) = (call.path(count)?, &mut *call.context);
    context.reply.array(count);
    for key in &call.arguments[..count] {
        let document = context.keyspace.read::<Json>(context.database, key).ok().flatten();
        let text = document.map(|it| text_at(it, &path, Style::default(), call.meter));
        match text.transpose()?.flatten() {
            Some(text) => context.reply.bulk(&text),
            None => context.reply.null(),
        }
    }
    Ok(())
}

/// What a command replies when it finds nothing: null, or an error.
type Lack = fn() -> Result;

const NULL: Lack = || Ok(());

/// The replies of a command that inspects each selected value. RedisJSON has no rule for them.
struct Lacks {
    key: Lack,
    legacy_key: Lack,
    legacy_path: Lack,
    /// For a legacy path whose value has the wrong type.
    legacy_type: Lack,
}

/// `write` returns false, and writes nothing, if the value has the wrong type.
fn inspect(
    call: &mut Call<'_, '_>,
    path: &Path<'_>,
    lacks: Lacks,
    mut write: impl FnMut(&mut Reply, NodeRef<'_>, &Meter) -> Result<bool>,
) -> Result {
    let (context, meter) = (&mut *call.context, call.meter);
    let lack = |reply: &mut Reply, lack: Lack| lack().map(|()| reply.null());
    let Some(document) = context.keyspace.read::<Json>(context.database, call.arguments[0])? else {
        return lack(context.reply, if path.is_legacy { lacks.legacy_key } else { lacks.key });
    };
    let values = path.values(document.root(), meter)?;
    if !path.is_legacy {
        context.reply.array(values.len());
    } else if values.is_empty() {
        return lack(context.reply, lacks.legacy_path);
    }
    for value in values {
        meter.spend(value.seek_steps())?;
        if !write(context.reply, value, meter)? {
            lack(context.reply, if path.is_legacy { lacks.legacy_type } else { NULL })?;
        }
    }
    Ok(())
}

const NULLS: Lacks = Lacks { key: NULL, legacy_key: NULL, legacy_path: NULL, legacy_type: NULL };

pub(super) fn type_name(call: &mut Call<'_, '_>) -> Result {
    let path = call.path(1)?;
    if call.context.reply.protocol == Protocol::Resp3 {
        call.context.reply.array(1);
    }
    inspect(call, &path, NULLS, |reply, value, _| {
        reply.bulk(match value.view() {
            View::Null => b"null",
            View::Boolean(_) => b"boolean",
            View::Number(Number::Float(_)) => b"number",
            View::Number(_) => b"integer",
            View::String(_) => b"string",
            View::Container(Kind::Array) => b"array",
            View::Container(Kind::Object) => b"object",
        });
        Ok(true)
    })
}

pub(super) fn resp(call: &mut Call<'_, '_>) -> Result {
    let lacks = Lacks { legacy_path: || Err(NO_PATH), ..NULLS };
    inspect(call, &call.path(1)?, lacks, |reply, value, meter| {
        Format::Bracketed.write(reply, value, Style::default(), meter).map(|()| true)
    })
}

pub(super) fn string_len(call: &mut Call<'_, '_>) -> Result {
    let lacks = Lacks {
        key: || Err(NO_KEY),
        legacy_key: NULL,
        legacy_path: || Err(NO_PATH),
        legacy_type: || Err(wrong_type("string")),
    };
    inspect(call, &call.path(1)?, lacks, |reply, value, _| {
        let View::String(string) = value.view() else { return Ok(false) };
        reply.count(string.len());
        Ok(true)
    })
}

fn len(call: &mut Call<'_, '_>, kind: Kind, lacks: Lacks) -> Result {
    inspect(call, &call.path(1)?, lacks, |reply, value, _| {
        Ok(value.is(kind).then(|| reply.count(value.len())).is_some())
    })
}

pub(super) fn array_len(call: &mut Call<'_, '_>) -> Result {
    let lacks = Lacks {
        key: || Err(NO_KEY),
        legacy_key: NULL,
        legacy_path: || Err(NO_PATH),
        legacy_type: || Err(no_path_or("not an array")),
    };
    len(call, Kind::Array, lacks)
}

pub(super) fn object_len(call: &mut Call<'_, '_>) -> Result {
    let key: Lack = || Err(no_path_or("not an object"));
    len(call, Kind::Object, Lacks { key, legacy_type: || Err(wrong_type("object")), ..NULLS })
}

pub(super) fn object_keys(call: &mut Call<'_, '_>) -> Result {
    let legacy_type: Lack = || Err(no_path_or("not an object"));
    let lacks = Lacks { key: || Err(NO_KEY), legacy_type, ..NULLS };
    inspect(call, &call.path(1)?, lacks, |reply, value, meter| {
        if !value.is(Kind::Object) {
            return Ok(false);
        }
        reply.array(value.len());
        value.items().try_for_each(|(name, _)| write_string(reply, name, meter)).map(|()| true)
    })
}

pub(super) fn array_index(call: &mut Call<'_, '_>) -> Result {
    let path = call.path(1)?;
    let bound = |position| call.arguments.get(position).map_or(Ok(0), |it: &&[u8]| integer(it));
    let (start, end) = (bound(3)?, bound(4)?);
    if call.arguments.len() > 5 {
        return Err(call.wrong_arity());
    }
    let wanted = call.value(call.arguments[2], None)?.node;
    let no_path: Lack = || Err(NO_PATH);
    let legacy_type: Lack = || Err(wrong_type("array"));
    let lacks = Lacks { key: no_path, legacy_key: no_path, legacy_path: no_path, legacy_type };
    inspect(call, &path, lacks, |reply, array, meter| {
        if !array.is(Kind::Array) {
            return Ok(false);
        }
        let (len, mut found) = (array.len(), -1);
        let start = super::array::clamp(start, len);
        let end = if end > 0 { end } else { len as i64 + end };
        for (index, (_, element)) in (start as i64..end).zip(array.items_from(start)) {
            if element.equals(wanted.borrow(), Equality::ByType, path.dialect, meter)? {
                found = index;
                break;
            }
        }
        reply.integer(found);
        Ok(true)
    })
}

pub(super) fn memory(call: &mut Call<'_, '_>) -> Result {
    let (path, context) = (call.path(1)?, &mut *call.context);
    let document = context.keyspace.read::<Json>(context.database, call.arguments[0])?;
    let values = document.map(|it| path.values(it.root(), call.meter)).transpose()?;
    match (path.is_legacy, values.as_deref()) {
        (true, None) => context.reply.count(0),
        (true, Some([])) => return Err(NO_PATH),
        (true, Some(_)) => {}
        (false, values) => context.reply.array(values.map_or(0, <[_]>::len)),
    }
    values.into_iter().flatten().for_each(|value| context.reply.count(value.footprint()));
    Ok(())
}
