//! Strings: GET, SET, and the commands that read or change a part of a value.

mod compare;
pub(crate) mod cost;
mod increx;
mod lcs;
mod throttle;

use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::long_double::LongDouble;
use crate::engine::base::number::{integer, parse_integer};
use crate::engine::base::reply::Reply;
use crate::engine::command::Cost::{Linear, Plain};
use crate::engine::command::Effect::{Journaled, Verbatim};
use crate::engine::command::{
    CommandSpec, Docs, Family, Flags, Forward, KeyAccess, KeySpec, Keys, Split, access,
};
use crate::engine::handlers::Context;
use crate::engine::handlers::options::TimeForm;
use crate::engine::keyspace::Deadline;
use crate::engine::types::string::{Digits, StringRef, StringValue};
use crate::engine::types::value::{Readable, Value};
use crate::numbers::Millis;
use compare::Comparison;

/// The maximum string length, which is Redis's default `proto-max-bulk-len`.
pub(in crate::engine) const VALUE_LEN_MAX: usize = 512 << 20;

const TOO_LONG: CommandError =
    CommandError::text("ERR string exceeds maximum allowed size (proto-max-bulk-len)");

type Result<T = ()> = std::result::Result<T, CommandError>;

fn get(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let value = context.keyspace.read::<StringValue>(context.database, arguments[0])?;
    reply_value(context.reply, value);
    Ok(())
}

#[inline]
fn reply_value(reply: &mut Reply, value: Option<StringRef<'_>>) {
    match value {
        Some(value) => reply.string(value),
        None => reply.null(),
    }
}

/// The condition of SET.
#[derive(Clone, Copy)]
enum Condition<'a> {
    Always,
    IfAbsent,
    IfPresent,
    If(Comparison<'a>),
}

impl Condition<'_> {
    /// Whether a later comparison may replace this condition. Of a repeated option, the last wins.
    fn yields_to(&self, later: &Comparison<'_>) -> bool {
        match self {
            Self::Always => true,
            Self::IfAbsent | Self::IfPresent => false,
            Self::If(earlier) => earlier.is_like(later),
        }
    }
}

/// Whether the key holds the string `expected`.
fn holds(context: &Context<'_>, key: &[u8], expected: &[u8]) -> Result<bool> {
    let value = context.keyspace.read::<StringValue>(context.database, key)?;
    Ok(value.is_some_and(|value| value.equals(expected)))
}

/// What SET replies with.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    Status,
    OldValue,
}

struct SetOptions<'a> {
    condition: Condition<'a>,
    answer: Answer,
    keep_deadline: bool,
    time: Option<(TimeForm, &'a [u8])>,
}

impl<'a> SetOptions<'a> {
    fn parse(mut options: &[&'a [u8]]) -> Result<Self> {
        let mut parsed = Self {
            condition: Condition::Always,
            answer: Answer::Status,
            keep_deadline: false,
            time: None,
        };
        while let [option, rest @ ..] = options {
            options = rest;
            if is_word(option, "NX")
                && matches!(parsed.condition, Condition::Always | Condition::IfAbsent)
            {
                parsed.condition = Condition::IfAbsent;
            } else if is_word(option, "XX")
                && matches!(parsed.condition, Condition::Always | Condition::IfPresent)
            {
                parsed.condition = Condition::IfPresent;
            } else if let [with, rest @ ..] = options
                && let Some(comparison) = Comparison::parse(option, with)
                && parsed.condition.yields_to(&comparison)
            {
                parsed.condition = Condition::If(comparison);
                options = rest;
            } else if is_word(option, "GET") {
                parsed.answer = Answer::OldValue;
            } else if is_word(option, "KEEPTTL") && parsed.time.is_none() {
                parsed.keep_deadline = true;
            } else if let Some(form) = TimeForm::of_option(option)
                && !parsed.keep_deadline
                && parsed.time.is_none_or(|(before, _)| before == form)
                && let [time, rest @ ..] = options
            {
                parsed.time = Some((form, time));
                options = rest;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(parsed)
    }

    fn deadline(&self, context: &Context<'_>, command: &'static str) -> Result<Deadline> {
        Ok(match self.time {
            Some((form, time)) => {
                context.deadline(form, form.deadline(time, context.now_ms, command)?)
            }
            None if self.keep_deadline => Deadline::Keep,
            None => Deadline::Clear,
        })
    }
}

fn set(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, value) = (arguments[0], arguments[1]);
    if arguments.len() == 2 {
        context.keyspace.store_string(context.database, key, value, Deadline::Clear);
        context.notify(EventClasses::STRING, "set", key);
        context.reply.ok();
        return Ok(());
    }
    let options = SetOptions::parse(&arguments[2..])?;
    let deadline = options.deadline(context, "set")?;
    if options.answer == Answer::OldValue {
        get(context, &[key])?;
    }
    let is_present = || context.keyspace.peek(context.database, key).is_some();
    let applies = match options.condition {
        Condition::Always => true,
        Condition::IfAbsent => !is_present(),
        Condition::IfPresent => is_present(),
        Condition::If(comparison) => {
            comparison.holds(context.keyspace.get(context.database, key))?
        }
    };
    let is_past = deadline.time().is_some_and(|at_ms| at_ms <= context.keyspace.clock_ms());
    if applies && is_past {
        delete(context, key);
    } else if applies {
        store(context, key, value, deadline);
    }
    match (options.answer, applies) {
        (Answer::OldValue, _) => {}
        (Answer::Status, true) => context.reply.ok(),
        (Answer::Status, false) => context.reply.null(),
    }
    Ok(())
}

/// SET's key. Its value is read only with GET or a comparison option.
fn keys_of_set(argv: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
    let reads =
        argv.iter().skip(3).any(|arg| is_word(arg, "GET") || Comparison::parse(arg, b"").is_some());
    vec![(1, if reads { access::READ_UPDATE } else { access::OVERWRITE })]
}

fn store(context: &mut Context<'_>, key: &[u8], value: &[u8], deadline: Deadline) {
    context.keyspace.store_string(context.database, key, value, deadline);
    context.notify(EventClasses::STRING, "set", key);
    if let Some(at_ms) = deadline.time() {
        context.notify(EventClasses::GENERIC, "expire", key);
        drop_if_due(context, key, at_ms);
    }
}

fn drop_if_due(context: &mut Context<'_>, key: &[u8], at_ms: Millis) {
    if at_ms <= context.keyspace.clock_ms() {
        context.keyspace.drop_due(context.database, key);
    }
}

fn delete(context: &mut Context<'_>, key: &[u8]) {
    if context.keyspace.remove(context.database, key) {
        context.notify(EventClasses::GENERIC, "del", key);
    }
}

fn setnx(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let is_new = context.keyspace.peek(context.database, arguments[0]).is_none();
    if is_new {
        store(context, arguments[0], arguments[1], Deadline::Clear);
    }
    context.reply.integer(is_new.into());
    Ok(())
}

fn setex(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    set_with_time(context, arguments, TimeForm::SecondsFromNow, "setex")
}

fn psetex(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    set_with_time(context, arguments, TimeForm::MillisFromNow, "psetex")
}

fn set_with_time(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    form: TimeForm,
    command: &'static str,
) -> Result {
    let deadline = Deadline::At(form.deadline(arguments[1], context.now_ms, command)?);
    store(context, arguments[0], arguments[2], deadline);
    context.reply.ok();
    Ok(())
}

fn getset(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    get(context, arguments)?;
    store(context, arguments[0], arguments[1], Deadline::Clear);
    Ok(())
}

fn getdel(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    get(context, arguments)?;
    delete(context, arguments[0]);
    Ok(())
}

fn delifeq(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let is_equal = holds(context, arguments[0], arguments[1])?;
    if is_equal {
        delete(context, arguments[0]);
    }
    context.reply.integer(is_equal.into());
    Ok(())
}

/// An expiry option and its unparsed value.
type Time<'a> = (TimeForm, &'a [u8]);

/// Parses GETEX's options, returning the last expiry option and whether PERSIST was given. An
/// option may be repeated, but not combined with another.
fn getex_options<'a>(mut args: &[&'a [u8]]) -> Result<(Option<Time<'a>>, bool)> {
    let (mut time, mut persists) = (None, false);
    loop {
        args = match args {
            [] => return Ok((time, persists)),
            [option, rest @ ..] if time.is_none() && is_word(option, "PERSIST") => {
                persists = true;
                rest
            }
            [option, argument, rest @ ..] if !persists => {
                let form = TimeForm::of_option(option).ok_or(CommandError::Syntax)?;
                if time.is_some_and(|(before, _)| before != form) {
                    return Err(CommandError::Syntax);
                }
                time = Some((form, *argument));
                rest
            }
            _ => return Err(CommandError::Syntax),
        };
    }
}

fn getex(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (time, persists) = getex_options(&arguments[1..])?;
    let key = arguments[0];
    let value = context.keyspace.read::<StringValue>(context.database, key)?;
    reply_value(context.reply, value);
    if value.is_none() {
        return Ok(());
    }
    if let Some((form, argument)) = time {
        let at_ms = form.deadline(argument, context.now_ms, "getex")?;
        if at_ms > context.keyspace.clock_ms() {
            let deadline = context.deadline(form, at_ms);
            context.keyspace.set_deadline(context.database, key, deadline);
            context.notify(EventClasses::GENERIC, "expire", key);
        } else {
            delete(context, key);
        }
    } else if persists && has_deadline(context, key) {
        context.keyspace.set_deadline(context.database, key, Deadline::Clear);
        context.notify(EventClasses::GENERIC, "persist", key);
    }
    Ok(())
}

fn has_deadline(context: &Context<'_>, key: &[u8]) -> bool {
    let entry = context.keyspace.peek(context.database, key);
    entry.is_some_and(|entry| entry.deadline_ms != 0)
}

fn mget(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    context.keyspace.warm_words(context.database, arguments, 1);
    context.reply.array(arguments.len());
    for key in arguments {
        let value = context.keyspace.get(context.database, key);
        reply_value(context.reply, value.and_then(|value| StringValue::read(value).ok()));
    }
    Ok(())
}

fn mset(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    check_pairs(arguments, "mset")?;
    context.keyspace.warm_words(context.database, arguments, 2);
    for pair in arguments.chunks_exact(2) {
        store(context, pair[0], pair[1], Deadline::Clear);
    }
    context.reply.ok();
    Ok(())
}

fn msetnx(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    check_pairs(arguments, "msetnx")?;
    let is_absent = |pair: &[&[u8]]| context.keyspace.peek(context.database, pair[0]).is_none();
    let all_absent = arguments.chunks_exact(2).all(is_absent);
    if all_absent {
        for pair in arguments.chunks_exact(2) {
            store(context, pair[0], pair[1], Deadline::Clear);
        }
    }
    context.reply.integer(all_absent.into());
    Ok(())
}

/// MSETEX: sets several strings with the same TTL, optionally only if none or all of the keys
/// exist.
fn msetex(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let count = parse_integer(arguments[0]).and_then(|count| i32::try_from(count).ok());
    let count = count.and_then(|count| usize::try_from(count).ok()).filter(|count| *count > 0);
    let count = count.ok_or(CommandError::text("ERR invalid numkeys value"))?;
    let Some((pairs, options)) = arguments[1..].split_at_checked(count * 2) else {
        return Err(CommandError::text("ERR wrong number of key-value pairs"));
    };
    let options = SetOptions::parse(options)?;
    let wants_present = match options.condition {
        _ if options.answer == Answer::OldValue => return Err(CommandError::Syntax),
        Condition::If(_) => return Err(CommandError::Syntax),
        Condition::Always => None,
        Condition::IfAbsent => Some(false),
        Condition::IfPresent => Some(true),
    };
    let deadline = options.deadline(context, "msetex")?;
    let is_present = |pair: &[&[u8]]| context.keyspace.peek(context.database, pair[0]).is_some();
    let applies =
        wants_present.is_none_or(|wanted| pairs.chunks(2).all(|pair| is_present(pair) == wanted));
    if applies {
        for pair in pairs.chunks(2) {
            match deadline.time() {
                // Redis raises the two events in the opposite order to SET.
                Some(at_ms) => {
                    context.keyspace.store_string(context.database, pair[0], pair[1], deadline);
                    context.notify(EventClasses::GENERIC, "expire", pair[0]);
                    context.notify(EventClasses::STRING, "set", pair[0]);
                    drop_if_due(context, pair[0], at_ms);
                }
                _ => store(context, pair[0], pair[1], deadline),
            }
        }
    }
    context.reply.integer(applies.into());
    Ok(())
}

fn check_pairs(arguments: &[&[u8]], command: &'static str) -> Result {
    if arguments.len().is_multiple_of(2) {
        Ok(())
    } else {
        Err(CommandError::Arity(command.into()))
    }
}

fn strlen(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let value = context.keyspace.read::<StringValue>(context.database, arguments[0])?;
    context.reply.count(value.map_or(0, StringRef::len));
    Ok(())
}

fn append(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, tail) = (arguments[0], arguments[1]);
    context.check_string_change(key, |len| len + tail.len())?;
    context.keyspace.will_patch(None);
    let len = match context.keyspace.change::<StringValue>(context.database, key)? {
        Some(value) if value.len() + tail.len() > VALUE_LEN_MAX => return Err(TOO_LONG),
        Some(value) => value.append(tail),
        None => {
            context.keyspace.insert(context.database, key, Value::string(tail));
            tail.len()
        }
    };
    context.notify(EventClasses::STRING, "append", key);
    context.reply.count(len);
    Ok(())
}

fn getrange(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (start, end) = (integer(arguments[1])?, integer(arguments[2])?);
    let value = context.keyspace.read::<StringValue>(context.database, arguments[0])?;
    let value = value.unwrap_or(StringRef::EMPTY);
    let (range, mut digits) = (range(value.len() as i64, start, end), Digits::default());
    context.reply.bulk_of_pieces((b"", b""), range.len(), value.pieces(range, &mut digits));
    Ok(())
}

/// Resolves an inclusive range in a string of `len` bytes. Negative offsets count from the end.
fn range(len: i64, start: i64, end: i64) -> std::ops::Range<usize> {
    if start < 0 && end < 0 && start > end {
        return 0..0;
    }
    let from_start = |position: i64| if position < 0 { position + len } else { position };
    let start = from_start(start).max(0);
    let end = from_start(end).max(0).min(len - 1);
    if start > end { 0..0 } else { start as usize..end as usize + 1 }
}

fn setrange(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, offset, patch) = (arguments[0], integer(arguments[1])?, arguments[2]);
    let Ok(offset) = usize::try_from(offset) else {
        return Err(CommandError::text("ERR offset is out of range"));
    };
    let len = context.keyspace.read::<StringValue>(context.database, key)?.map(StringRef::len);
    if patch.is_empty() {
        context.reply.count(len.unwrap_or(0));
        return Ok(());
    }
    if offset.checked_add(patch.len()).is_none_or(|end| end > VALUE_LEN_MAX) {
        return Err(TOO_LONG);
    }
    context.check_string_change(key, |_| offset + patch.len())?;
    context.keyspace.will_patch(Some(offset..offset + patch.len()));
    let value = context.keyspace.change_or_create::<StringValue>(context.database, key)?;
    let len = value.set_range(offset, patch);
    context.notify(EventClasses::STRING, "setrange", key);
    context.reply.count(len);
    Ok(())
}

fn incr(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    add_integer(context, arguments[0], 1)
}

fn decr(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    add_integer(context, arguments[0], -1)
}

fn incrby(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    add_integer(context, arguments[0], integer(arguments[1])?)
}

fn decrby(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let overflow = CommandError::text("ERR decrement would overflow");
    let delta = integer(arguments[1])?.checked_neg().ok_or(overflow)?;
    add_integer(context, arguments[0], delta)
}

fn add_integer(context: &mut Context<'_>, key: &[u8], delta: i64) -> Result {
    let sum = match context.keyspace.add_integer(context.database, key, delta)? {
        Some(sum) => sum,
        None => {
            let value = Value::String(StringValue::from_integer(delta));
            context.keyspace.insert(context.database, key, value);
            delta
        }
    };
    context.notify(EventClasses::STRING, "incrby", key);
    context.reply.integer(sum);
    Ok(())
}

fn incrbyfloat(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let key = arguments[0];
    let value = context.keyspace.read::<StringValue>(context.database, key)?;
    let mut digits = Digits::default();
    let old = value.map_or(&b"0"[..], |value| value.head(&mut digits));
    let old = LongDouble::parse(old).ok_or(CommandError::NotFloat)?;
    let delta = LongDouble::parse(arguments[1]).ok_or(CommandError::NotFloat)?;
    let Some(sum) = old.finite_sum(&delta) else {
        return Err(CommandError::text("ERR increment would produce NaN or Infinity"));
    };
    let text = sum.to_string();
    context.keyspace.store_string(context.database, key, text.as_bytes(), Deadline::Keep);
    // An increment changes the value rather than replacing it.
    context.keyspace.drop_events(EventClasses::OVERWRITTEN);
    context.notify(EventClasses::STRING, "incrbyfloat", key);
    context.reply.bulk(text.as_bytes());
    Ok(())
}

const READ_FAST: Flags = Flags::of(&[Flags::READONLY, Flags::FAST]);
const WRITE_FAST: Flags = Flags::of(&[Flags::WRITE, Flags::FAST]);
const GROW: Flags = Flags::of(&[Flags::WRITE, Flags::DENYOOM]);
const GROW_FAST: Flags = Flags::of(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST]);

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("string", since, complexity, summary)
}

const RANGE_COST: &str = "O(N) where N is the length of the part returned.";
const PER_KEY: &str = "O(N) where N is the number of keys.";

pub(in crate::engine) static FAMILY: Family = Family::new(
    &[COMMANDS, compare::COMMANDS, increx::COMMANDS, lcs::COMMANDS, throttle::COMMANDS],
    &["SET k 1", "APPEND k some-text{} | EXPIRE k 900"],
);

#[rustfmt::skip]
static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("append", 3, GROW_FAST, Keys::FIRST, append,
        docs("2.0.0", "O(1)", "Appends to a string, creating it if needed."))
        .takes("key:key#0 value:string")
        .uses(access::INSERT).notifies(&["append"])
        .amplifies().costs(Plain).sends(Verbatim).samples(&["k 1"]),
    CommandSpec::engine("decr", 2, GROW_FAST, Keys::FIRST, decr,
        docs("1.0.0", "O(1)", "Subtracts one from an integer; a missing key counts as 0."))
        .takes("key:key#0").notifies(&["incrby"]).costs(Plain).sends(Journaled).samples(&["k"]),
    CommandSpec::engine("decrby", 3, GROW_FAST, Keys::FIRST, decrby,
        docs("1.0.0", "O(1)", "Subtracts from an integer; a missing key counts as 0."))
        .takes("key:key#0 decrement:integer").notifies(&["incrby"])
        .costs(Plain).sends(Journaled).samples(&["k 1"]),
    CommandSpec::engine("delifeq", 3, WRITE_FAST, Keys::FIRST, delifeq,
        docs("9.0.0", "O(1)", "Deletes a key if it holds the given string."))
        .takes("key:key#0 value:string")
        .uses(access::READ_REMOVE).notifies(&["del"])
        .costs(Plain).sends(Journaled).samples(&["k 1"]),
    CommandSpec::engine("get", 2, READ_FAST, Keys::FIRST, get,
        docs("1.0.0", "O(1)", "Reads a string."))
        .takes("key:key#0").costs(Plain).samples(&["k", "k | HOTKEYS START METRICS 2 CPU NET"]),
    CommandSpec::engine("getdel", 2, WRITE_FAST, Keys::FIRST, getdel,
        docs("6.2.0", "O(1)", "Reads a string and removes its key."))
        .returns_data()
        .takes("key:key#0")
        .uses(access::TAKE).misses().notifies(&["del"])
        .costs(Plain).sends(Journaled).samples(&["k"]),
    CommandSpec::engine("getex", -2, WRITE_FAST, Keys::FIRST, getex,
        docs("6.2.0", "O(1)", "Reads a string and sets or clears when its key expires."))
        .returns_data()
        .takes("key:key#0 expiration:oneof?(seconds:integer='EX' milliseconds:integer='PX' \
            unix-time-seconds:time='EXAT' unix-time-milliseconds:time='PXAT' \
            persist:token='PERSIST')")
        .misses().notifies(&["expire", "persist", "del"])
        .changes_with(&["EX", "PX", "EXAT", "PXAT", "PERSIST"])
        .costs(Plain).sends(Journaled).samples(&["k EX 100"]),
    CommandSpec::engine("getrange", 4, Flags::READONLY, Keys::FIRST, getrange,
        docs("2.4.0", RANGE_COST, "Reads a part of a string."))
        .takes("key:key#0 start:integer end:integer")
        .brief().costs(Plain).samples(&["k 1 1"]),
    CommandSpec::engine("getset", 3, GROW_FAST, Keys::FIRST, getset,
        docs("1.0.0", "O(1)", "Reads a string and replaces it."))
        .returns_data()
        .takes("key:key#0 value:string")
        .misses().superseded("6.2.0", "`SET` with the `!GET` argument").notifies(&["set"])
        .costs(Plain).sends(Journaled).samples(&["k 1"]),
    CommandSpec::engine("incr", 2, GROW_FAST, Keys::FIRST, incr,
        docs("1.0.0", "O(1)", "Adds one to an integer; a missing key counts as 0."))
        .takes("key:key#0").notifies(&["incrby"]).costs(Plain).sends(Journaled).samples(&["k"]),
    CommandSpec::engine("incrby", 3, GROW_FAST, Keys::FIRST, incrby,
        docs("1.0.0", "O(1)", "Adds to an integer; a missing key counts as 0."))
        .takes("key:key#0 increment:integer").notifies(&["incrby"])
        .costs(Plain).sends(Journaled).samples(&["k 1"]),
    CommandSpec::engine("incrbyfloat", 3, GROW_FAST, Keys::FIRST, incrbyfloat,
        docs("2.6.0", "O(1)", "Adds a float to a number; a missing key counts as 0."))
        .takes("key:key#0 increment:double").notifies(&["incrbyfloat"])
        .costs(Linear(cost::floats)).sends(Journaled).samples(&["k 1"]),
    CommandSpec::engine("mget", -2, READ_FAST, Keys::ALL, mget,
        docs("1.0.0", PER_KEY, "Reads several strings atomically."))
        .takes("key:key#0*")
        .tips(&["request_policy:multi_shard"]).costs(Plain).samples(&["k"])
        .forwards(Forward::Split(Split::Values)),
    CommandSpec::engine("mset", -3, GROW, PAIRS, mset,
        docs("1.0.1", PER_KEY, "Sets several strings atomically."))
        .takes("key_value:block*(key:key#0 value:string)")
        .uses(access::OVERWRITE).brief()
        .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"]).notifies(&["set"])
        .costs(Plain).sends(Journaled).samples(&["k 1 new 2"])
        .forwards(Forward::Split(Split::Pairs)),
    CommandSpec::engine("msetex", -4, GROW.union(Flags::MOVABLE_KEYS), Keys::NONE, msetex,
        docs("8.4.0", PER_KEY, "Sets several strings together with their TTL."))
        .takes("numkeys:integer key_value:block*(key:key#0 value:string) \
            condition:oneof?(nx:token='NX' xx:token='XX') \
            expiration:oneof?(seconds:integer='EX' milliseconds:integer='PX' \
            unix-time-seconds:time='EXAT' unix-time-milliseconds:time='PXAT' \
            keepttl:token='KEEPTTL')")
        .keys_at(&[KeySpec::counted_pairs(1, access::OVERWRITE)]).brief()
        .notifies(&["set", "expire"])
        .costs(Plain).sends(Journaled).samples(&["1 k 1 PX 5000"])
        .forwards(Forward::Split(Split::CountedPairs)),
    CommandSpec::engine("msetnx", -3, GROW, PAIRS, msetnx,
        docs("1.0.1", PER_KEY, "Sets several strings if none of the keys exists."))
        .takes("key_value:block*(key:key#0 value:string)")
        .uses(access::MAKE).brief()
        .tips(&["request_policy:multi_shard", "response_policy:agg_min"]).notifies(&["set"])
        .costs(Plain).sends(Journaled).samples(&["new 1"]),
    CommandSpec::engine("psetex", 4, GROW, Keys::FIRST, psetex,
        docs("2.6.0", "O(1)", "Sets a string with a TTL in milliseconds."))
        .takes("key:key#0 milliseconds:integer value:string")
        .uses(access::OVERWRITE).brief().superseded("2.6.12", "`SET` with the `PX` argument")
        .notifies(&["set", "expire"]).costs(Plain).sends(Journaled).samples(&["k 100 1"]),
    CommandSpec::engine("set", -3, GROW, Keys::FIRST, set,
        docs("1.0.0", "O(1)", "Sets a string, replacing a value of any type."))
        .takes("key:key#0 value:string condition:oneof?^2.6.12(nx:token='NX' xx:token='XX' \
            comparison-value:string='IFEQ' ifne-value:string^8.4.0='IFNE' \
            ifdeq-digest:string^8.4.0='IFDEQ' ifdne-digest:string^8.4.0='IFDNE') \
            get:token?^6.2.0='GET' expiration:oneof?(seconds:integer^2.6.12='EX' \
            milliseconds:integer^2.6.12='PX' \
            unix-time-seconds:time^6.2.0='EXAT' unix-time-milliseconds:time^6.2.0='PXAT' \
            keepttl:token^6.0.0='KEEPTTL')")
        .misses().brief()
        .keys_at(&[KeySpec::at(1, access::READ_UPDATE).variable()]).keys_by(keys_of_set)
        .notifies(&["set", "expire", "del"]).costs(Linear(cost::comparison)).sends(Journaled)
        .samples(&["k 1", "k{} 1 EX 100", "k 2 IFEQ 1 EX 1", "h 1 | HSETEX h EX 9 FIELDS 1 f v"]),
    CommandSpec::engine("setex", 4, GROW, Keys::FIRST, setex,
        docs("2.0.0", "O(1)", "Sets a string with a TTL in seconds."))
        .takes("key:key#0 seconds:integer value:string")
        .uses(access::OVERWRITE).brief().superseded("2.6.12", "`SET` with the `EX` argument")
        .notifies(&["set", "expire"]).costs(Plain).sends(Journaled).samples(&["k 100 1"]),
    CommandSpec::engine("setnx", 3, GROW_FAST, Keys::FIRST, setnx,
        docs("1.0.0", "O(1)", "Sets a string unless the key exists."))
        .takes("key:key#0 value:string")
        .uses(access::MAKE).superseded("2.6.12", "`SET` with the `NX` argument").notifies(&["set"])
        .costs(Plain).sends(Journaled).samples(&["new 1"]),
    CommandSpec::engine("setrange", 4, GROW, Keys::FIRST, setrange,
        docs("2.2.0", "O(N) where N is the length of the patch.",
            "Overwrites part of a string, padding it with zeros if needed."))
        .takes("key:key#0 offset:integer value:string")
        .uses(access::UPDATE).brief().notifies(&["setrange"])
        .amplifies().costs(Linear(cost::setrange)).sends(Verbatim).samples(&["k 1 1"]),
    CommandSpec::engine("strlen", 2, READ_FAST, Keys::FIRST, strlen,
        docs("2.2.0", "O(1)", "Returns the length of a string."))
        .takes("key:key#0")
        .uses(access::LOOK).costs(Plain).samples(&["k"]),
    CommandSpec::engine("substr", 4, Flags::READONLY, Keys::FIRST, getrange,
        docs("1.0.0", RANGE_COST, "Reads a part of a string."))
        .takes("key:key#0 start:integer end:integer")
        .superseded("2.0.0", "`GETRANGE`").costs(Plain).samples(&["k 1 1"]),
];

const PAIRS: Keys = Keys { first: 1, last: -1, step: 2 };

#[cfg(test)]
mod tests;
