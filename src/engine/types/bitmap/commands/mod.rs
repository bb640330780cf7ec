//! Bitmap commands: SETBIT, and the commands that count, search, combine or pack the bits of a
//! string.

use std::ops::Range;

use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::{integer, parse_integer};
use crate::engine::base::work::steps_of_bytes;
use crate::engine::command::Cost::{Linear, Metered, Plain, Product};
use crate::engine::command::Effect::{Verbatim, Whole};
use crate::engine::command::{CommandSpec, Docs, Family, Flags, KeyAccess, KeySpec, Keys, access};
use crate::engine::handlers::Context;
use crate::engine::keyspace::Deadline;
use crate::engine::types::bitmap::{self, Field, Operation, Overflow, join_with};
use crate::engine::types::string::commands::VALUE_LEN_MAX;
use crate::engine::types::string::commands::cost;
use crate::engine::types::string::{Digits, StringRef, StringValue};
use crate::engine::types::value::Value;

/// The maximum string length in bits.
const BITS_MAX: u64 = VALUE_LEN_MAX as u64 * 8;

const BAD_OFFSET: CommandError =
    CommandError::text("ERR bit offset is not an integer or out of range");
const BAD_BIT: CommandError = CommandError::text("ERR bit is not an integer or out of range");
const BAD_FIELD: CommandError = CommandError::text(
    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 \
     is.",
);

type Result<T = ()> = std::result::Result<T, CommandError>;

/// Parses a bit offset, which must be within the maximum string length.
fn bit_offset(argument: &[u8]) -> Result<u64> {
    let offset = parse_integer(argument).and_then(|offset| u64::try_from(offset).ok());
    offset.filter(|&offset| offset < BITS_MAX).ok_or(BAD_OFFSET)
}

/// The byte range that contains bits `start..end`.
fn bytes_with(start: u64, end: u64) -> Range<usize> {
    (start / 8) as usize..end.div_ceil(8) as usize
}

fn setbit(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let offset = bit_offset(arguments[1])?;
    let on = match parse_integer(arguments[2]) {
        Some(bit @ 0..=1) => bit == 1,
        _ => return Err(BAD_BIT),
    };
    let key = arguments[0];
    context.check_string_change(key, |_| (offset / 8) as usize + 1)?;
    context.keyspace.will_patch(Some(bytes_with(offset, offset + 1)));
    let value = context.keyspace.change_or_create_quietly::<StringValue>(context.database, key)?;
    let len = value.len();
    let was = value.edit(bytes_with(offset, offset + 1), |it| bitmap::set(it, offset % 8, on));
    if was != on || value.len() > len {
        notify_bits(context, key);
    }
    context.reply.integer(was.into());
    Ok(())
}

/// Notifies interested clients that bits of a string have changed.
fn notify_bits(context: &mut Context<'_>, key: &[u8]) {
    context.keyspace.tell(context.database, key);
    context.notify(EventClasses::STRING, "setbit", key);
}

fn getbit(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let offset = bit_offset(arguments[1])?;
    let value = context.keyspace.read::<StringValue>(context.database, arguments[0])?;
    let mut digits = Digits::default();
    let byte = value.unwrap_or(StringRef::EMPTY).range(bytes_with(offset, offset + 1), &mut digits);
    context.reply.integer(bitmap::get(byte, offset % 8).into());
    Ok(())
}

/// The unit of a range's start and end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    Byte,
    Bit,
}

impl Unit {
    fn parse(argument: &[u8]) -> Result<Self> {
        if is_word(argument, "BIT") {
            Ok(Self::Bit)
        } else if is_word(argument, "BYTE") {
            Ok(Self::Byte)
        } else {
            Err(CommandError::Syntax)
        }
    }

    /// Resolves an inclusive range in a string of `len` bytes to a bit range. Negative offsets
    /// count from the end.
    fn bits(self, start: i64, end: i64, len: usize) -> Range<u64> {
        let bits_each = if self == Self::Bit { 1 } else { 8 };
        let len = (len * 8) as i64 / bits_each;
        let from_start = |position: i64| if position < 0 { position + len } else { position };
        let start = from_start(start).max(0);
        let end = from_start(end).max(0).min(len - 1);
        if start > end {
            return 0..0;
        }
        (start * bits_each) as u64..((end + 1) * bits_each) as u64
    }
}

/// Calls `with` for each piece of a bit range, with its bit offset in the string, its bytes,
/// and the part of the range within it.
fn map_pieces<'a, T>(
    value: StringRef<'a>,
    bits: Range<u64>,
    digits: &'a mut Digits,
    with: impl Fn(u64, &[u8], Range<u64>) -> T,
) -> impl Iterator<Item = T> {
    let mut end = bits.start / 8 * 8;
    value.pieces(bytes_with(bits.start, bits.end), digits).map(move |piece| {
        let start = end;
        end += 8 * piece.len() as u64;
        with(start, &piece, bits.start.saturating_sub(start)..bits.end.min(end) - start)
    })
}

fn bitcount(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let range = match &arguments[1..] {
        [] => None,
        [start] => Some((integer(start)?, -1, Unit::Byte)),
        [start, end, unit @ ..] if unit.len() <= 1 => {
            let (start, end) = (integer(start)?, integer(end)?);
            let unit = unit.first().map_or(Ok(Unit::Byte), |unit| Unit::parse(unit))?;
            Some((start, end, unit))
        }
        _ => return Err(CommandError::Syntax),
    };
    let value = context.keyspace.read::<StringValue>(context.database, arguments[0])?;
    let value = value.unwrap_or(StringRef::EMPTY);
    let bits = match range {
        None => 0..value.len() as u64 * 8,
        // Two negative offsets in the wrong order give an empty range, even if both are before the
        // start of the string.
        Some((start, end, _)) if start < 0 && end < 0 && start > end => 0..0,
        Some((start, end, unit)) => unit.bits(start, end, value.len()),
    };
    context.request.work.add(steps_of_bytes(bytes_with(bits.start, bits.end).len()) / 2);
    let count = |_, piece: &[u8], bits| bitmap::count(piece, bits) as i64;
    context.reply.integer(map_pieces(value, bits, &mut Digits::default(), count).sum());
    Ok(())
}

fn bitpos(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let on = match integer(arguments[1])? {
        0 => false,
        1 => true,
        _ => return Err(CommandError::text("ERR The bit argument must be 1 or 0.")),
    };
    let (start, end, unit) = match &arguments[2..] {
        [] => (0, None, Unit::Byte),
        [start] => (integer(start)?, None, Unit::Byte),
        [start, end] => (integer(start)?, Some(integer(end)?), Unit::Byte),
        [start, end, unit] => {
            let (start, unit) = (integer(start)?, Unit::parse(unit)?);
            (start, Some(integer(end)?), unit)
        }
        _ => return Err(CommandError::Syntax),
    };
    let Some(value) = context.keyspace.read::<StringValue>(context.database, arguments[0])? else {
        context.reply.integer(if on { -1 } else { 0 });
        return Ok(());
    };
    let bits = unit.bits(start, end.unwrap_or(-1), value.len());
    let find = |start, piece: &[u8], bits| Some(start + bitmap::find(piece, bits, on)?);
    let found = map_pieces(value, bits.clone(), &mut Digits::default(), find).flatten().next();
    context
        .request
        .work
        .add(steps_of_bytes(bytes_with(bits.start, found.unwrap_or(bits.end)).len()) / 4);
    let position = match found {
        Some(position) => position as i64,
        // The string is treated as padded with zeros, unless the client gave an end.
        None if !on && end.is_none() && !bits.is_empty() => bits.end as i64,
        None => -1,
    };
    context.reply.integer(position);
    Ok(())
}

/// How BITOP combines strings.
#[derive(Clone, Copy)]
enum Combination {
    /// Folds the operation over all strings, byte by byte.
    Joined(Operation),
    Not,
    /// Combines the first string with the OR of all the others.
    FirstAndRest(fn(&mut [u8], &[u8])),
    /// Keeps the bits that are set in exactly one of the strings.
    One,
}

impl Combination {
    /// The working memory for a result of `len` bytes.
    fn other_len(self, len: usize) -> usize {
        if matches!(self, Self::FirstAndRest(_) | Self::One) { len } else { 0 }
    }

    fn parse(name: &[u8], sources: usize) -> Result<Self> {
        let name = name.to_ascii_uppercase();
        let found = match name.as_slice() {
            b"AND" => Self::Joined(Operation::And),
            b"OR" => Self::Joined(Operation::Or),
            b"XOR" => Self::Joined(Operation::Xor),
            b"NOT" if sources == 1 => Self::Not,
            b"NOT" => {
                let text = "ERR BITOP NOT must be called with a single source key.";
                return Err(CommandError::text(text));
            }
            b"DIFF" => Self::FirstAndRest(|first, rest| join_with(first, rest, |a, b| a & !b)),
            b"DIFF1" => Self::FirstAndRest(|first, rest| join_with(first, rest, |a, b| !a & b)),
            b"ANDOR" => Self::FirstAndRest(|first, rest| Operation::And.join(first, rest)),
            b"ONE" => Self::One,
            _ => return Err(CommandError::Syntax),
        };
        if matches!(found, Self::FirstAndRest(_)) && sources < 2 {
            let name = String::from_utf8_lossy(&name);
            let text = format!("ERR BITOP {name} must be called with at least two source keys.");
            return Err(CommandError::Text(text.into()));
        }
        Ok(found)
    }
}

fn bitop(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (target, sources) = (arguments[1], &arguments[2..]);
    let combination = Combination::parse(arguments[0], sources.len())?;
    let result = combine(context, combination, sources)?;
    context.reply.count(result.len());
    if result.is_empty() {
        if context.keyspace.remove(context.database, target) {
            context.notify(EventClasses::GENERIC, "del", target);
        }
    } else {
        context.keyspace.store(context.database, target, Value::String(result), Deadline::Clear);
        context.notify(EventClasses::STRING, "set", target);
    }
    Ok(())
}

/// Combines the sources. The result is as long as the longest of them.
fn combine(
    context: &Context<'_>,
    combination: Combination,
    sources: &[&[u8]],
) -> Result<StringValue> {
    let read = |key: &&[u8]| context.keyspace.read::<StringValue>(context.database, key);
    let values = sources.iter().map(read).collect::<Result<Vec<_>>>()?;
    let len = values.iter().flatten().map(|value| value.len()).max().unwrap_or(0);
    context.room().check(len + combination.other_len(len))?;
    let mut values = Vec::from_iter(values.into_iter().map(|it| it.unwrap_or(StringRef::EMPTY)));
    let first = values.remove(0);
    // The order of the others does not matter, and all that have ended count as one.
    values.sort_unstable_by_key(|value| value.len());
    Ok(StringValue::from_ranges(len, |range, out| {
        let ended = values.partition_point(|value| value.len() <= range.start);
        let start = out.len();
        out.extend_from_slice(first.range(range.clone(), &mut Digits::default()));
        out.resize(start + range.len(), 0);
        combine_range(combination, &mut out[start..], &values[ended.saturating_sub(1)..], range);
    }))
}

/// Combines a range of the first string, which is in `result`, with that of the other strings.
/// Precondition: those are sorted by length.
fn combine_range(
    combination: Combination,
    result: &mut [u8],
    mut values: &[StringRef<'_>],
    range: Range<usize>,
) {
    while let (Combination::Joined(operation), [rest @ .., a, b, c, d]) = (combination, values)
        && a.len() >= range.end
    {
        let [e, f, g, h] = &mut <[Digits; 4]>::default();
        let four = [(a, e), (b, f), (c, g), (d, h)];
        operation.join_four(result, four.map(|(it, digits)| it.range(range.clone(), digits)));
        values = rest;
    }
    // For `FirstAndRest`, `other` is the OR of all strings but the first. For `One`, it holds the
    // bits that are set in more than one string.
    let mut other = vec![0; combination.other_len(range.len())];
    for value in values {
        let mut digits = Digits::default();
        let bytes = value.range(range.clone(), &mut digits);
        match combination {
            Combination::Joined(operation) => operation.join(result, bytes),
            Combination::FirstAndRest(_) => Operation::Or.join(&mut other, bytes),
            Combination::One => {
                let several = other.iter_mut().zip(result.iter().zip(bytes));
                several.for_each(|(several, (any, byte))| *several |= any & byte);
                Operation::Or.join(result, bytes);
            }
            Combination::Not => {}
        }
    }
    match combination {
        Combination::Joined(_) => {}
        Combination::Not => result.iter_mut().for_each(|byte| *byte = !*byte),
        Combination::FirstAndRest(join) => join(result, &other),
        Combination::One => join_with(result, &other, |any, several| any & !several),
    }
}

/// One BITFIELD operation.
#[derive(Clone, Copy)]
struct Step {
    action: Action,
    field: Field,
    offset: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Get,
    Set(i64, Overflow),
    Add(i64, Overflow),
}

impl Step {
    fn parse_all(mut args: &[&[u8]]) -> Result<Vec<Self>> {
        let mut overflow = Overflow::Wrap;
        let mut steps = Vec::new();
        while let Some((arg, rest)) = args.split_first() {
            match rest {
                [field, offset, rest @ ..] if is_word(arg, "GET") => {
                    steps.push(Self::parse(field, offset, Action::Get)?);
                    args = rest;
                }
                [field, offset, number, rest @ ..]
                    if is_word(arg, "SET") || is_word(arg, "INCRBY") =>
                {
                    let mut step = Self::parse(field, offset, Action::Get)?;
                    let number = integer(number)?;
                    step.action = match is_word(arg, "SET") {
                        true => Action::Set(number, overflow),
                        false => Action::Add(number, overflow),
                    };
                    steps.push(step);
                    args = rest;
                }
                [kind, rest @ ..] if is_word(arg, "OVERFLOW") => {
                    overflow = parse_overflow(kind)?;
                    args = rest;
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(steps)
    }

    fn parse(field: &[u8], offset: &[u8], action: Action) -> Result<Self> {
        let field = parse_field(field).ok_or(BAD_FIELD)?;
        let offset = match offset.strip_prefix(b"#") {
            // The offset is in multiples of the field width.
            Some(index) => parse_integer(index)
                .and_then(|index| u64::try_from(index).ok()?.checked_mul(field.width().into()))
                .filter(|&offset| offset < BITS_MAX)
                .ok_or(BAD_OFFSET)?,
            None => bit_offset(offset)?,
        };
        Ok(Self { action, field, offset })
    }

    /// The offset of the first bit after the field.
    fn end(&self) -> u64 {
        self.offset + u64::from(self.field.width())
    }

    /// The bytes that the field spans. `old` and `run` take only these.
    fn span(&self) -> Range<usize> {
        bytes_with(self.offset, self.end())
    }

    fn old(&self, bytes: &[u8]) -> i64 {
        self.field.read(bytes, self.offset % 8)
    }

    fn get(&self, value: StringRef<'_>) -> i64 {
        self.old(value.range(self.span(), &mut Digits::default()))
    }

    /// Runs the operation on `bytes` and returns the number to reply with. With OVERFLOW FAIL, an
    /// overflow changes nothing and returns `None`. Precondition: for a write, the field is within
    /// `bytes`.
    fn run(&self, bytes: &mut [u8]) -> Option<i64> {
        let old = self.old(bytes);
        let (wanted, overflow) = match self.action {
            Action::Get => return Some(old),
            Action::Set(number, overflow) if self.field.overflows_upwards(number) => {
                (i128::from(number.cast_unsigned()), overflow)
            }
            Action::Set(number, overflow) => (self.field.number(number), overflow),
            Action::Add(number, overflow) => (i128::from(old) + i128::from(number), overflow),
        };
        let new = self.field.fit(wanted, overflow)?;
        self.field.write(bytes, self.offset % 8, new);
        Some(if matches!(self.action, Action::Set(..)) { old } else { new })
    }
}

/// Parses a field type, such as `u8` or `i64`.
fn parse_field(argument: &[u8]) -> Option<Field> {
    let (signed, width) = match argument {
        [b'i', width @ ..] => (true, width),
        [b'u', width @ ..] => (false, width),
        _ => return None,
    };
    Field::new(signed, parse_integer(width)?)
}

fn parse_overflow(argument: &[u8]) -> Result<Overflow> {
    match argument.to_ascii_lowercase().as_slice() {
        b"wrap" => Ok(Overflow::Wrap),
        b"sat" => Ok(Overflow::Saturate),
        b"fail" => Ok(Overflow::Fail),
        _ => Err(CommandError::text("ERR Invalid OVERFLOW type specified")),
    }
}

fn bitfield(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let steps = Step::parse_all(&arguments[1..])?;
    let writes = steps.iter().filter(|step| step.action != Action::Get);
    let Some(end) = writes.map(Step::end).max() else {
        return read_fields(context, arguments[0], &steps);
    };
    // A field can start within the maximum string length but end beyond it.
    if end > BITS_MAX {
        return Err(BAD_OFFSET);
    }
    let key = arguments[0];
    context.check_string_change(key, |_| end.div_ceil(8) as usize)?;
    context.keyspace.will_patch(steps.iter().map(Step::span));
    let value = context.keyspace.change_or_create_quietly::<StringValue>(context.database, key)?;
    let len = value.len();
    let is_longer = value.set_range(end.div_ceil(8) as usize, b"") > len;
    let mut is_changed = false;
    context.reply.array(steps.len());
    for step in steps {
        if step.action == Action::Get {
            context.reply.integer(step.get(value.view()));
            continue;
        }
        let run = |it: &mut [u8]| (step.old(it), step.run(it), step.old(it));
        let (old, result, new) = value.edit(step.span(), run);
        match result {
            Some(number) => context.reply.integer(number),
            None => context.reply.null(),
        }
        is_changed |= new != old || is_longer && result.is_some();
    }
    if is_changed {
        notify_bits(context, key);
    } else if is_longer {
        context.keyspace.tell(context.database, key);
    }
    Ok(())
}

fn bitfield_ro(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let steps = Step::parse_all(&arguments[1..])?;
    if steps.iter().any(|step| step.action != Action::Get) {
        return Err(CommandError::text("ERR BITFIELD_RO only supports the GET subcommand"));
    }
    read_fields(context, arguments[0], &steps)
}

fn read_fields(context: &mut Context<'_>, key: &[u8], steps: &[Step]) -> Result {
    let value = context.keyspace.read::<StringValue>(context.database, key)?;
    // Each step decodes its own block, which for many steps is more than the whole string.
    let is_cheaper = |it: &StringRef<'_>| {
        it.compressed().is_some_and(|it| steps.len() > it.len().div_ceil(it.block_len()))
    };
    let plain = value.filter(is_cheaper).map(|it| StringValue::from_vec(it.to_vec()));
    let value = plain.as_ref().map(StringValue::view).or(value);
    context.reply.array(steps.len());
    steps.iter().for_each(|step| context.reply.integer(value.map_or(0, |it| step.get(it))));
    Ok(())
}

/// BITFIELD's key, which is read-only if all operations are GET. A malformed command may be
/// classified either way, since it will be rejected.
fn keys_of_bitfield(argv: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
    let mut rest = argv.get(2..).unwrap_or_default();
    while let [operation, ..] = rest {
        if !is_word(operation, "GET") {
            return vec![(1, access::READ_UPDATE)];
        }
        rest = rest.get(3..).unwrap_or_default();
    }
    vec![(1, access::READ)]
}

const READ_FAST: Flags = Flags::of(&[Flags::READONLY, Flags::FAST]);
const GROW: Flags = Flags::of(&[Flags::WRITE, Flags::DENYOOM]);

/// The operation comes before the keys.
const AFTER_OPERATION: Keys = Keys { first: 2, last: -1, step: 1 };

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("bitmap", since, complexity, summary)
}

const PER_BYTE: &str = "O(N) where N is the number of bytes looked at.";
const PER_STEP: &str = "O(1) for each field.";

pub(in crate::engine) static FAMILY: Family = Family::new(&[COMMANDS], &["SETBIT k {}00 1"]);

#[rustfmt::skip]
static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("bitcount", -2, Flags::READONLY, Keys::FIRST, bitcount,
        docs("2.6.0", PER_BYTE, "Counts the set bits in a string or a range of it."))
        .takes("key:key#0 index:block?(start:integer end_index:block?(end:integer \
            index_unit:oneof?^7.0.0(byte:token='BYTE' bit:token='BIT')))")
        .costs(Metered).samples(&["k"]),
    CommandSpec::engine("bitfield", -2, GROW, Keys::FIRST, bitfield,
        docs("3.2.0", PER_STEP, "Reads and writes integers of any width inside a string."))
        .takes("key:key#0 operation:oneof?*(encoding_offset:block='GET'(encoding:string \
            offset:integer) write:block(wrap_sat_fail:oneof?='OVERFLOW'(wrap:token='WRAP' \
            sat:token='SAT' fail:token='FAIL') \
            write_operation:oneof(encoding_offset_value:block='SET'(encoding:string \
            offset:integer value:integer) \
            encoding_offset_increment:block='INCRBY'(encoding:string offset:integer \
            increment:integer))))")
        .misses()
        .keys_at(&[KeySpec::at(1, access::READ_UPDATE).variable()]).keys_by(keys_of_bitfield)
        .notifies(&["setbit"]).changes_with(&["SET", "INCRBY"])
        .amplifies().costs(Linear(cost::bitfield)).sends(Verbatim).samples(&["k SET u8 #1 7"]),
    CommandSpec::engine("bitfield_ro", -2, READ_FAST, Keys::FIRST, bitfield_ro,
        docs("6.0.0", PER_STEP, "Reads integers of any width inside a string."))
        .takes("key:key#0 encoding_offset:block?*+='GET'(encoding:string offset:integer)")
        .costs(Plain).samples(&["k"]),
    CommandSpec::engine("bitop", -4, GROW, AFTER_OPERATION, bitop,
        docs("2.6.0", "O(N) where N is the number of bytes of all strings.",
            "Combines strings bitwise and stores the result."))
        .takes("operation:oneof(and:token='AND' or:token='OR' xor:token='XOR' not:token='NOT' \
            diff:token^8.2.0='DIFF' diff1:token^8.2.0='DIFF1' andor:token^8.2.0='ANDOR' \
            one:token^8.2.0='ONE') destkey:key#0 key:key#1*")
        .keys_at(&[KeySpec::at(2, access::OVERWRITE), KeySpec::rest(3, access::READ)]).misses()
        .notifies(&["set", "del"])
        .amplifies().costs(Product(cost::bitop)).sends(Whole).samples(&["AND new k", "NOT k k"]),
    CommandSpec::engine("bitpos", -3, Flags::READONLY, Keys::FIRST, bitpos,
        docs("2.8.7", PER_BYTE, "Finds the first set or clear bit in a string."))
        .takes("key:key#0 bit:integer index:block?(start:integer end_index:block?(end:integer \
            index_unit:oneof?^7.0.0(byte:token='BYTE' bit:token='BIT')))")
        .costs(Metered).samples(&["k 1"]),
    CommandSpec::engine("getbit", 3, READ_FAST, Keys::FIRST, getbit,
        docs("2.2.0", "O(1)", "Reads one bit of a string."))
        .takes("key:key#0 offset:integer").costs(Plain).samples(&["k 1"]),
    CommandSpec::engine("setbit", 4, GROW, Keys::FIRST, setbit,
        docs("2.2.0", "O(1)", "Sets one bit of a string, padding it with zeros if needed."))
        .takes("key:key#0 offset:integer value:integer")
        .brief().notifies(&["setbit"])
        .amplifies().costs(Linear(cost::setbit)).sends(Verbatim).samples(&["k 1 1"]),
];

#[cfg(test)]
mod tests;
