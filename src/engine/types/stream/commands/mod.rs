//! Stream commands. This file has those that act on the entries themselves.
//!
//! Time comes from the context, so it is the same on every node. The id `*` uses the log entry's
//! timestamp, or follows the stream's last id if the clock is not ahead of it. Deliveries also use
//! the log entry's timestamp.

mod caps;
mod claim;
mod cost;
mod delete;
mod drain;
mod effects;
mod group;
mod info;
mod producer;
mod read;
mod release;
mod table;
#[cfg(test)]
mod tests;

use self::delete::References;
use self::producer::Label;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::{integer, parse_integer};
use crate::engine::base::reply::Reply;
use crate::engine::handlers::Context;
use crate::engine::types::stream::{ENTRY_BYTES_MAX, Entry, Stream, StreamId, StreamLog};
use crate::numbers::Millis;

pub(in crate::engine) use table::FAMILY;

type Result<T = ()> = std::result::Result<T, CommandError>;

const INVALID_ID: CommandError =
    CommandError::text("ERR Invalid stream ID specified as stream command argument");

const ID_TOO_SMALL: CommandError = CommandError::text(
    "ERR The ID specified in XADD is equal or smaller than the target stream top item",
);

/// The id argument of XADD.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NewId {
    /// `*`
    Clock,
    /// `ms-*`
    InMillisecond(u64),
    Exact(StreamId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Threshold {
    Length(usize),
    MinId(StreamId),
}

/// How far to trim. Trimming is always exact, and only LIMIT stops it early. With `~`, Redis may
/// stop at a block boundary, and trims at most 10,000 entries. We cannot do that, because block
/// boundaries depend on earlier deletions and snapshot loads, which differ between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Trim {
    threshold: Threshold,
    /// The maximum number of entries that one command may trim.
    limit: usize,
    references: References,
}

/// The options of XADD (before the id) or XTRIM.
#[derive(Debug, Default)]
struct Options {
    threshold: Option<Threshold>,
    approximate: bool,
    limit: Option<i64>,
    existing_only: bool,
    references: Option<References>,
}

impl Options {
    /// Parses the option at the start of `args` and returns the remaining arguments, or `None` if
    /// there is no option.
    fn take<'a, 'b>(&mut self, args: &'a [&'b [u8]]) -> Result<Option<&'a [&'b [u8]]>> {
        let Some((arg, rest)) = args.split_first() else { return Ok(None) };
        if let Some(references) = References::parse(arg) {
            // A second one is not an option, so XADD takes it for the id.
            return Ok(self.references.replace(references).is_none().then_some(rest));
        }
        match (arg.to_ascii_lowercase().as_slice(), rest) {
            (option @ (b"maxlen" | b"minid"), [_, ..]) => {
                if self.threshold.is_some() {
                    return Err(CommandError::text(
                        "ERR syntax error, MAXLEN and MINID options at the same time are not \
                         compatible",
                    ));
                }
                let (approximate, rest) = match rest {
                    [b"~", rest @ ..] if !rest.is_empty() => (true, rest),
                    [b"=", rest @ ..] if !rest.is_empty() => (false, rest),
                    _ => (false, rest),
                };
                self.approximate = approximate;
                self.threshold = Some(match option {
                    b"maxlen" => Threshold::Length(max_len(rest[0])?),
                    _ => Threshold::MinId(parse_id(rest[0], 0)?),
                });
                Ok(Some(&rest[1..]))
            }
            (b"limit", [limit, rest @ ..]) => {
                let limit = integer(limit)?;
                if limit < 0 {
                    return Err(CommandError::text("ERR The LIMIT argument must be >= 0."));
                }
                self.limit = Some(limit);
                Ok(Some(rest))
            }
            _ => Ok(None),
        }
    }

    fn trim(&self) -> Result<Option<Trim>> {
        let Some(threshold) = self.threshold else {
            return match self.limit {
                Some(_) => Err(CommandError::text(
                    "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
                )),
                None => Ok(None),
            };
        };
        let limit = match self.limit {
            Some(_) if !self.approximate => {
                return Err(CommandError::text(
                    "ERR syntax error, LIMIT cannot be used without the special ~ option",
                ));
            }
            None | Some(0) => usize::MAX,
            Some(limit) => usize::try_from(limit).unwrap_or(usize::MAX),
        };
        Ok(Some(Trim { threshold, limit, references: self.references.unwrap_or_default() }))
    }
}

impl NewId {
    fn parse(arg: &[u8]) -> Result<Self> {
        if arg == b"*" {
            return Ok(Self::Clock);
        }
        match arg.strip_suffix(b"-*") {
            Some(ms) => parse_number(ms).map(Self::InMillisecond).ok_or(INVALID_ID),
            None => parse_id(arg, 0).map(Self::Exact),
        }
    }

    fn resolve(self, stream: &StreamLog, now_ms: Millis) -> Result<StreamId> {
        let last = stream.last_id();
        if last == StreamId::MAX {
            return Err(CommandError::text(
                "ERR The stream has exhausted the last possible ID, unable to add more items",
            ));
        }
        let first_of = |ms: u64| {
            // No entry can have the id 0-0.
            let first = StreamId { ms, seq: u64::from(ms == 0) };
            if ms > last.ms { Some(first) } else { last.next() }
        };
        let id = match self {
            Self::Clock => first_of(now_ms),
            Self::InMillisecond(ms) => first_of(ms).filter(|id| id.ms == ms),
            Self::Exact(id) => Some(id),
        };
        id.filter(|&id| id > last).ok_or(ID_TOO_SMALL)
    }
}

fn max_len(arg: &[u8]) -> Result<usize> {
    usize::try_from(integer(arg)?)
        .map_err(|_| CommandError::text("ERR The MAXLEN argument must be >= 0."))
}

type Arguments<'a, 'b> = &'a [&'b [u8]];

/// Splits off the first `count` arguments as ids. The two errors are for a count that is not a
/// positive integer, and for one that exceeds the arguments.
fn split_ids<'a, 'b>(
    count: &[u8],
    words: Arguments<'a, 'b>,
    [invalid, too_many]: [&'static str; 2],
) -> Result<(Arguments<'a, 'b>, Arguments<'a, 'b>)> {
    let count = parse_integer(count).and_then(|count| usize::try_from(count).ok());
    let count = count.filter(|count| *count > 0).ok_or(CommandError::text(invalid))?;
    words.split_at_checked(count).ok_or(CommandError::text(too_many))
}

/// Parses an id, using `seq` if the sequence number is omitted.
fn parse_id(arg: &[u8], seq: u64) -> Result<StreamId> {
    let mut parts = arg.splitn(2, |&byte| byte == b'-');
    let ms = parts.next().and_then(parse_number).ok_or(INVALID_ID)?;
    let seq = match parts.next() {
        Some(seq) => parse_number(seq).ok_or(INVALID_ID)?,
        None => seq,
    };
    Ok(StreamId { ms, seq })
}

/// Parses one part of an id. Unlike other integers, it may have leading whitespace, a `+` or
/// leading zeros.
fn parse_number(arg: &[u8]) -> Option<u64> {
    std::str::from_utf8(arg.trim_ascii_start()).ok()?.parse().ok()
}

fn parse_start(arg: &[u8]) -> Result<StreamId> {
    match arg {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        [b'(', id @ ..] => parse_id(id, 0)?
            .next()
            .ok_or(CommandError::text("ERR invalid start ID for the interval")),
        _ => parse_id(arg, 0),
    }
}

fn parse_end(arg: &[u8]) -> Result<StreamId> {
    match arg {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        [b'(', id @ ..] => parse_id(id, u64::MAX)?
            .previous()
            .ok_or(CommandError::text("ERR invalid end ID for the interval")),
        _ => parse_id(arg, u64::MAX),
    }
}

fn write_id(reply: &mut Reply, id: StreamId) {
    let mut text = [0; 41];
    let mut len = 0;
    let mut push = |bytes: &[u8]| {
        text[len..len + bytes.len()].copy_from_slice(bytes);
        len += bytes.len();
    };
    push(itoa::Buffer::new().format(id.ms).as_bytes());
    push(b"-");
    push(itoa::Buffer::new().format(id.seq).as_bytes());
    reply.bulk(&text[..len]);
}

/// Raises the event for a group change. WATCH is not triggered, but tracking clients are
/// invalidated because they may have cached XINFO output.
fn notify_group(context: &mut Context<'_>, event: &'static str, key: &[u8]) {
    context.keyspace.tell_trackers(key);
    context.notify(EventClasses::STREAM, event, key);
}

/// The error for a key or group that does not exist. `rest` is the end of the text, which differs
/// between commands.
fn no_group(key: &[u8], group: &[u8], rest: &str) -> CommandError {
    let (key, group) = (String::from_utf8_lossy(key), String::from_utf8_lossy(group));
    let text = format!("NOGROUP No such key '{key}' or consumer group '{group}'{rest}");
    CommandError::Text(text.into())
}

/// The error that subcommands return when the stream exists but the group does not.
fn no_such_group(key: &[u8], group: &[u8]) -> CommandError {
    let (key, group) = (String::from_utf8_lossy(key), String::from_utf8_lossy(group));
    let text = format!("NOGROUP No such consumer group '{group}' for key name '{key}'");
    CommandError::Text(text.into())
}

/// The time elapsed since `at_ms`, or 0 if it is in the future.
fn millis_since(at_ms: Millis, now_ms: Millis) -> i64 {
    i64::try_from(now_ms.saturating_sub(at_ms)).unwrap_or(i64::MAX)
}

fn write_entry(reply: &mut Reply, entry: &Entry<'_>) {
    reply.array(2);
    write_parts(reply, entry);
}

/// Writes the id and the fields.
fn write_parts(reply: &mut Reply, entry: &Entry<'_>) {
    write_id(reply, entry.id);
    reply.array(entry.field_count());
    for field in entry.fields() {
        reply.bulk(field);
    }
}

/// The arguments of XADD after the key.
struct Addition<'a, 'b> {
    id: NewId,
    fields: &'a [&'b [u8]],
    trim: Option<Trim>,
    existing_only: bool,
    label: Option<Label<'b>>,
}

impl<'a, 'b> Addition<'a, 'b> {
    fn parse(mut args: &'a [&'b [u8]], is_imported: bool) -> Result<Self> {
        let (mut options, mut label) = (Options::default(), None);
        let id = loop {
            let Some((arg, rest)) = args.split_first() else { break None };
            if *arg == b"*" {
                args = rest;
                break Some(NewId::Clock);
            } else if let Some(rest) = options.take(args)? {
                args = rest;
            } else if let Some(rest) = Label::take(&mut label, args)? {
                args = rest;
            } else if arg.eq_ignore_ascii_case(b"nomkstream") {
                options.existing_only = true;
                args = rest;
            } else {
                args = rest;
                break Some(NewId::parse(arg)?);
            }
        };
        // An import source has already checked that the entry is new, and supplies its id.
        let forbids_id = label.is_some() && !is_imported;
        if forbids_id && id.is_some_and(|id| id != NewId::Clock) {
            return Err(producer::ID_GIVEN);
        }
        let trim = options.trim()?;
        let fields = args;
        let id = match id {
            Some(id) if !fields.is_empty() && fields.len().is_multiple_of(2) => id,
            _ => return Err(CommandError::Arity("xadd".into())),
        };
        if id == NewId::Exact(StreamId::MIN) {
            return Err(CommandError::text(
                "ERR The ID specified in XADD must be greater than 0-0",
            ));
        }
        if fields.iter().map(|field| field.len()).sum::<usize>() > ENTRY_BYTES_MAX {
            return Err(CommandError::text("ERR Elements are too large to be stored"));
        }
        Ok(Self { id, fields, trim, existing_only: options.existing_only, label })
    }
}

fn xadd(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, now_ms) = (arguments[0], context.now_ms);
    let is_imported = context.request.is_imported;
    let Addition { id, fields, trim, existing_only, label } =
        Addition::parse(&arguments[1..], is_imported)?;
    let stream = if existing_only {
        context.keyspace.change_quietly::<Stream>(context.database, key)?
    } else {
        Some(context.keyspace.change_or_create_quietly::<Stream>(context.database, key)?)
    };
    let Some(stream) = stream else {
        context.reply.null();
        return Ok(());
    };
    let label = label.map(|label| (label, label.name(fields)));
    if let Some((label, name)) = &label
        && !is_imported
        && let Some(id) = label.find(stream.producers_mut(), name, fields, now_ms)
    {
        write_id(context.reply, id);
        return Ok(());
    }
    let id = id.resolve(&stream.log, now_ms)?;
    stream.log.append(id, fields);
    if let Some((label, name)) = &label {
        stream.producers_mut().add(id, label.producer, name, now_ms);
    }
    let (trimmed, entries) = trim.map(|trim| trim.apply(stream)).unwrap_or_default();
    context.keyspace.note_removed(entries);
    context.keyspace.tell(context.database, key);
    context.notify(EventClasses::STREAM, "xadd", key);
    if trimmed > 0 {
        context.notify(EventClasses::STREAM, "xtrim", key);
    }
    write_id(context.reply, id);
    Ok(())
}

impl Trim {
    /// Parses the arguments of XTRIM after the key.
    fn parse(mut args: &[&[u8]]) -> Result<Self> {
        let mut options = Options::default();
        while !args.is_empty() {
            args = options.take(args)?.ok_or(CommandError::Syntax)?;
        }
        options.trim()?.ok_or(CommandError::text(
            "ERR syntax error, XTRIM must be called with a trimming strategy",
        ))
    }
}

fn xtrim(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let trim = Trim::parse(&arguments[1..])?;
    // An empty stream is not deleted, because its last id must not be reused.
    let key = arguments[0];
    let stream = context.keyspace.change_quietly::<Stream>(context.database, key)?;
    let (removed, entries) = stream.map(|stream| trim.apply(stream)).unwrap_or_default();
    context.keyspace.note_removed(entries);
    if removed > 0 {
        context.keyspace.tell(context.database, key);
        context.notify(EventClasses::STREAM, "xtrim", key);
    }
    context.reply.count(removed);
    Ok(())
}

fn xdel(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, args) = (arguments[0], &arguments[1..]);
    let Some(stream) = context.keyspace.change_quietly::<Stream>(context.database, key)? else {
        context.reply.integer(0);
        return Ok(());
    };
    let ids = args.iter().map(|arg| parse_id(arg, 0)).collect::<Result<Vec<StreamId>>>()?;
    let removed = ids.into_iter().filter(|&id| stream.log.remove(id)).count();
    if removed > 0 {
        context.keyspace.tell(context.database, key);
        context.notify(EventClasses::STREAM, "xdel", key);
    }
    context.reply.count(removed);
    Ok(())
}

fn xsetid(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let id = parse_id(arguments[1], 0)?;
    let (mut added, mut deleted) = (None, StreamId::MIN);
    for option in arguments[2..].chunks(2) {
        match option {
            [name, value] if is_word(name, "ENTRIESADDED") => {
                let value = u64::try_from(integer(value)?);
                added = Some(
                    value.map_err(|_| CommandError::text("ERR entries_added must be positive"))?,
                );
            }
            [name, value] if is_word(name, "MAXDELETEDID") => {
                deleted = parse_id(value, 0)?;
                if id < deleted {
                    return Err(CommandError::text(
                        "ERR The ID specified in XSETID is smaller than the provided \
                         max_deleted_entry_id",
                    ));
                }
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    let stream = context.keyspace.change_quietly::<Stream>(context.database, arguments[0])?;
    let log = &mut stream.ok_or(CommandError::NoSuchKey)?.log;
    if id < log.max_deleted_id() {
        return Err(CommandError::text(
            "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id",
        ));
    }
    if log.last_entry_id().is_some_and(|last| id < last) {
        return Err(CommandError::text(
            "ERR The ID specified in XSETID is smaller than the target stream top item",
        ));
    }
    if added.is_some_and(|added| added < log.len() as u64) {
        return Err(CommandError::text(
            "ERR The entries_added specified in XSETID is smaller than the target stream length",
        ));
    }
    let deleted = if deleted == StreamId::MIN { log.max_deleted_id() } else { deleted };
    let is_set = log.set_counters(id, added.unwrap_or(log.entries_added()), deleted);
    assert!(is_set, "the id was compared with the last entry");
    context.notify(EventClasses::STREAM, "xsetid", arguments[0]);
    context.reply.ok();
    Ok(())
}

fn xlen(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let stream = context.keyspace.read::<Stream>(context.database, arguments[0])?;
    context.reply.count(stream.map_or(0, |stream| stream.log.len()));
    Ok(())
}

fn xrange(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (start, end) = (parse_start(arguments[1])?, parse_end(arguments[2])?);
    let count = count_option(&arguments[3..])?;
    let Some(stream) = context.keyspace.read::<Stream>(context.database, arguments[0])? else {
        context.reply.array(0);
        return Ok(());
    };
    write_entries(context.reply, stream.log.range(start, end), count);
    Ok(())
}

fn xrevrange(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (start, end) = (parse_start(arguments[2])?, parse_end(arguments[1])?);
    let count = count_option(&arguments[3..])?;
    let Some(stream) = context.keyspace.read::<Stream>(context.database, arguments[0])? else {
        context.reply.array(0);
        return Ok(());
    };
    write_entries(context.reply, stream.log.range(start, end).rev(), count);
    Ok(())
}

/// Parses COUNT. A number below 1 selects no entries.
fn count_option(args: &[&[u8]]) -> Result<usize> {
    let mut count = usize::MAX;
    let mut pairs = args.chunks_exact(2);
    for pair in &mut pairs {
        if !pair[0].eq_ignore_ascii_case(b"count") {
            return Err(CommandError::Syntax);
        }
        count = usize::try_from(integer(pair[1])?).unwrap_or(0);
    }
    if pairs.remainder().is_empty() { Ok(count) } else { Err(CommandError::Syntax) }
}

fn write_entries<'a>(reply: &mut Reply, entries: impl Iterator<Item = Entry<'a>>, count: usize) {
    if count == 0 {
        reply.null_array();
        return;
    }
    let header = reply.defer();
    let mut written = 0;
    for entry in entries.take(count) {
        write_entry(reply, &entry);
        written += 1;
    }
    reply.fill_array(header, written);
}
