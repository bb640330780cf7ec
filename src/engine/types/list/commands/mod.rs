//! List commands.

mod effects;
mod move_many;

use smallvec::SmallVec;

use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::{integer, parse_integer};
use crate::engine::base::work::Work;
use crate::engine::command::Cost::{Linear, Metered, Plain};
use crate::engine::command::Effect::{Parts, Verbatim};
use crate::engine::command::{
    Awaited, CommandSpec, Docs, Family, Flags, KeySpec, Keys, Timeout, access,
};
use crate::engine::handlers::Context;
use crate::engine::handlers::blocking::deadline_of_seconds;
use crate::engine::handlers::context::budget::Room;
use crate::engine::handlers::cost::measure;
use crate::engine::handlers::options::negatable;
use crate::engine::state::handover::Elements;
use crate::engine::types::list::{End, List};
use crate::engine::types::value::ValueRef;

type Result<T = ()> = std::result::Result<T, CommandError>;

/// A buffer for an element being moved between lists.
type Element = SmallVec<[u8; 128]>;

pub(super) fn parse_end(argument: &[u8]) -> Result<End> {
    match argument {
        _ if is_word(argument, "LEFT") => Ok(End::Left),
        _ if is_word(argument, "RIGHT") => Ok(End::Right),
        _ => Err(CommandError::Syntax),
    }
}

fn pushed(end: End) -> &'static str {
    match end {
        End::Left => "lpush",
        End::Right => "rpush",
    }
}

fn popped(end: End) -> &'static str {
    match end {
        End::Left => "lpop",
        End::Right => "rpop",
    }
}

/// Raises the event for elements removed from a list, and deletes the list if it is empty.
fn notify_taken(context: &mut Context<'_>, event: &'static str, key: &[u8]) {
    context.notify(EventClasses::LIST, event, key);
    if context.keyspace.remove_if_empty::<List>(context.database, key) {
        context.notify(EventClasses::GENERIC, "del", key);
    }
}

/// Parses a number of at least `minimum`. Fails with the error `text` otherwise.
fn parse_count(argument: &[u8], minimum: usize, text: &'static str) -> Result<usize> {
    match integer(argument).map(usize::try_from) {
        Ok(Ok(count)) if count >= minimum => Ok(count),
        _ => Err(CommandError::text(text)),
    }
}

/// Resolves a possibly negative index to an offset from the front. Returns `None` if it is before
/// the front, but does not check the upper end.
fn from_front(index: i64, len: usize) -> Option<usize> {
    let index = if index < 0 { index.checked_add(len as i64)? } else { index };
    usize::try_from(index).ok()
}

/// Clamps the inclusive range from `start` to `stop`, and returns its first index and length.
fn clamp_range(start: i64, stop: i64, len: usize) -> (usize, usize) {
    let start = from_front(start, len).unwrap_or(0);
    match from_front(stop, len) {
        Some(stop) if start <= stop && start < len => (start, stop.min(len - 1) - start + 1),
        _ => (len, 0),
    }
}

fn push(context: &mut Context<'_>, arguments: &[&[u8]], end: End) -> Result {
    let list = context.keyspace.change_or_create::<List>(context.database, arguments[0])?;
    list.push_all(end, &arguments[1..]);
    context.reply.count(list.len());
    context.notify(EventClasses::LIST, pushed(end), arguments[0]);
    Ok(())
}

fn lpush(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    push(context, arguments, End::Left)
}

fn rpush(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    push(context, arguments, End::Right)
}

fn push_existing(context: &mut Context<'_>, arguments: &[&[u8]], end: End) -> Result {
    let Some(list) = context.keyspace.change::<List>(context.database, arguments[0])? else {
        context.reply.integer(0);
        return Ok(());
    };
    list.push_all(end, &arguments[1..]);
    context.reply.count(list.len());
    context.notify(EventClasses::LIST, pushed(end), arguments[0]);
    Ok(())
}

fn lpushx(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    push_existing(context, arguments, End::Left)
}

fn rpushx(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    push_existing(context, arguments, End::Right)
}

fn pop(context: &mut Context<'_>, arguments: &[&[u8]], end: End, name: &'static str) -> Result {
    let key = arguments[0];
    match arguments[1..] {
        [] => pop_one(context, key, end),
        [count] => {
            let count = parse_count(count, 0, "ERR value is out of range, must be positive")?;
            check_pop(context, key, end, count)?;
            if !pop_count(context, key, end, count)? {
                context.reply.null_array();
            }
            Ok(())
        }
        _ => Err(CommandError::Arity(name.into())),
    }
}

fn pop_one(context: &mut Context<'_>, key: &[u8], end: End) -> Result {
    let Some(list) = context.keyspace.change::<List>(context.database, key)? else {
        context.reply.null();
        return Ok(());
    };
    context.reply.bulk(list.peek(end).expect("invariant: no empty list is kept"));
    list.discard(1, end);
    let is_empty = list.is_empty();
    context.notify(EventClasses::LIST, popped(end), key);
    if is_empty {
        context.keyspace.remove(context.database, key);
        context.notify(EventClasses::GENERIC, "del", key);
    }
    Ok(())
}

fn check_pop(context: &Context<'_>, key: &[u8], end: End, count: usize) -> Result {
    context.check_pop(key, count, |value| {
        let ValueRef::List(list) = value else { return None };
        let count = count.min(list.len());
        let bytes = match end {
            End::Left => list.iter().take(count).map(<[u8]>::len).sum(),
            End::Right => list.iter().rev().take(count).map(<[u8]>::len).sum(),
        };
        Some((count, bytes))
    })
}

/// Pops up to `count` elements from one end and replies with them as an array. If there is no list,
/// returns false without replying.
pub(super) fn pop_count(
    context: &mut Context<'_>,
    key: &[u8],
    end: End,
    count: usize,
) -> Result<bool> {
    let Some(list) = context.keyspace.read::<List>(context.database, key)? else {
        return Ok(false);
    };
    let count = count.min(list.len());
    context.reply.array(count);
    match end {
        End::Left => list.range(0, count).for_each(|element| context.reply.bulk(element)),
        End::Right => {
            list.iter().rev().take(count).for_each(|element| context.reply.bulk(element));
        }
    }
    if count == 0 {
        return Ok(true);
    }
    if let Some(list) = context.keyspace.change::<List>(context.database, key)? {
        list.discard(count, end);
    }
    notify_taken(context, popped(end), key);
    Ok(true)
}

fn lpop(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    pop(context, arguments, End::Left, "lpop")
}

fn rpop(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    pop(context, arguments, End::Right, "rpop")
}

fn llen(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let list = context.keyspace.read::<List>(context.database, arguments[0])?;
    context.reply.count(list.map_or(0, List::len));
    Ok(())
}

fn lrange(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (start, stop) = (integer(arguments[1])?, integer(arguments[2])?);
    let Some(list) = context.keyspace.read::<List>(context.database, arguments[0])? else {
        context.reply.array(0);
        return Ok(());
    };
    let (start, count) = clamp_range(start, stop, list.len());
    context.reply.array(count);
    list.range(start, count).for_each(|element| context.reply.bulk(element));
    Ok(())
}

fn lindex(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let Some(list) = context.keyspace.read::<List>(context.database, arguments[0])? else {
        context.reply.null();
        return Ok(());
    };
    let index = from_front(integer(arguments[1])?, list.len());
    match index.and_then(|index| list.get(index)) {
        Some(element) => context.reply.bulk(element),
        None => context.reply.null(),
    }
    Ok(())
}

fn lset(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let Some(list) = context.keyspace.read::<List>(context.database, arguments[0])? else {
        return Err(CommandError::NoSuchKey);
    };
    let index = from_front(integer(arguments[1])?, list.len())
        .filter(|&index| index < list.len())
        .ok_or(CommandError::IndexOutOfRange)?;
    if let Some(list) = context.keyspace.change::<List>(context.database, arguments[0])? {
        list.set(index, arguments[2]);
    }
    context.notify(EventClasses::LIST, "lset", arguments[0]);
    context.reply.ok();
    Ok(())
}

fn linsert(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let [key, place, pivot, element] = *arguments else {
        return Err(CommandError::Arity("linsert".into()));
    };
    let after = match place {
        _ if is_word(place, "BEFORE") => 0,
        _ if is_word(place, "AFTER") => 1,
        _ => return Err(CommandError::Syntax),
    };
    let Some(list) = context.keyspace.read::<List>(context.database, key)? else {
        context.reply.integer(0);
        return Ok(());
    };
    let found = list.iter().position(|other| other == pivot);
    context.request.work.add_search(found.unwrap_or(list.len()), pivot.len());
    let Some(position) = found else {
        context.reply.integer(-1);
        return Ok(());
    };
    if let Some(list) = context.keyspace.change::<List>(context.database, key)? {
        list.insert(position + after, element);
        context.reply.count(list.len());
    }
    context.notify(EventClasses::LIST, "linsert", key);
    Ok(())
}

fn lrem(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let [key, count, element] = *arguments else {
        return Err(CommandError::Arity("lrem".into()));
    };
    let count = negatable(count)?;
    let (limit, from) = match count {
        0 => (usize::MAX, End::Left),
        1.. => (count as usize, End::Left),
        _ => (count.unsigned_abs() as usize, End::Right),
    };
    let list = context.keyspace.read::<List>(context.database, key)?;
    let search = Search { rank: 1, from, count: None, compared_max: 0 };
    let first = list.map(|list| search.run(list, element, Room::UNLIMITED, &context.request.work));
    if first.transpose()?.is_none_or(|found| found.is_empty()) {
        context.reply.integer(0);
        return Ok(());
    }
    if let Some(list) = context.keyspace.change::<List>(context.database, key)? {
        context.request.work.add_search(if limit > 1 { list.len() } else { 0 }, element.len());
        // The removal rewrites a chunk, and then visits all chunks.
        context.request.work.add((list.len().min(2048) + list.bytes() / 2048) as u64 / 8);
        context.reply.count(list.remove_equal(element, limit, from));
    }
    notify_taken(context, "lrem", key);
    Ok(())
}

fn ltrim(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (start, stop) = (integer(arguments[1])?, integer(arguments[2])?);
    if let Some(list) = context.keyspace.change::<List>(context.database, arguments[0])? {
        let (start, count) = clamp_range(start, stop, list.len());
        list.discard(list.len() - start - count, End::Right);
        list.discard(start, End::Left);
        notify_taken(context, "ltrim", arguments[0]);
    }
    context.reply.ok();
    Ok(())
}

/// The options of LPOS.
struct Search {
    /// The first match to report, counted from 1.
    rank: u64,
    from: End,
    /// COUNT, where 0 means all matches. With `None`, the reply is a single match instead of an
    /// array.
    count: Option<usize>,
    /// MAXLEN: how many elements to compare, or 0 for all.
    compared_max: usize,
}

impl Search {
    fn parse(options: &[&[u8]]) -> Result<Self> {
        let mut search = Self { rank: 1, from: End::Left, count: None, compared_max: 0 };
        for pair in options.chunks(2) {
            match *pair {
                [name, argument] if is_word(name, "RANK") => {
                    let rank = negatable(argument)?;
                    if rank == 0 {
                        return Err(CommandError::text(
                            "ERR RANK can't be zero: use 1 to start from the first match, 2 from \
                             the second ... or use negative to start from the end of the list",
                        ));
                    }
                    search.rank = rank.unsigned_abs();
                    search.from = if rank > 0 { End::Left } else { End::Right };
                }
                [name, argument] if is_word(name, "COUNT") => {
                    search.count = Some(parse_count(argument, 0, "ERR COUNT can't be negative")?);
                }
                [name, argument] if is_word(name, "MAXLEN") => {
                    search.compared_max = parse_count(argument, 0, "ERR MAXLEN can't be negative")?;
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(search)
    }

    /// The indices of the matches, from the front.
    fn run(&self, list: &List, element: &[u8], room: Room, work: &Work) -> Result<Vec<usize>> {
        let wanted = match self.count {
            None => 1,
            Some(0) => usize::MAX,
            Some(count) => count,
        };
        let compared = match self.compared_max {
            0 => list.len(),
            compared => compared.min(list.len()),
        };
        let skipped = usize::try_from(self.rank - 1).unwrap_or(usize::MAX);
        let mut visited = 0;
        let is_match = |&(_, other): &(usize, &[u8])| {
            visited += 1;
            other == element
        };
        let found = match self.from {
            End::Left => {
                let matches = list.iter().enumerate().take(compared).filter(is_match);
                room.collect(matches.skip(skipped).take(wanted).map(|(index, _)| index))
            }
            End::Right => {
                let last = list.len().saturating_sub(1);
                let matches = list.iter().rev().enumerate().take(compared).filter(is_match);
                room.collect(matches.skip(skipped).take(wanted).map(|(index, _)| last - index))
            }
        };
        work.add_search(visited, element.len());
        found
    }
}

fn lpos(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let search = Search::parse(&arguments[2..])?;
    let list = context.keyspace.read::<List>(context.database, arguments[0])?;
    let found = list.map_or(Ok(Vec::new()), |list| {
        search.run(list, arguments[1], context.room(), &context.request.work)
    })?;
    match (search.count, found.first()) {
        (Some(_), _) => {
            context.reply.array(found.len());
            found.iter().for_each(|&index| context.reply.count(index));
        }
        (None, Some(&index)) => context.reply.count(index),
        (None, None) => context.reply.null(),
    }
    Ok(())
}

/// Moves an element and replies with it. If there is no source list, returns false without
/// replying.
pub(super) fn move_element(
    context: &mut Context<'_>,
    source: (&[u8], End),
    target: (&[u8], End),
) -> Result<bool> {
    let Some(list) = context.keyspace.read::<List>(context.database, source.0)? else {
        return Ok(false);
    };
    let element = list.peek(source.1).expect("invariant: no empty list is kept");
    context.keyspace.read::<List>(context.database, target.0)?;
    let element = Element::from_slice(element);
    if let Some(list) = context.keyspace.change::<List>(context.database, source.0)? {
        list.discard(1, source.1);
    }
    context.keyspace.change_or_create::<List>(context.database, target.0)?.push(target.1, &element);
    context.notify(EventClasses::LIST, pushed(target.1), target.0);
    notify_taken(context, popped(source.1), source.0);
    context.reply.bulk(&element);
    Ok(true)
}

fn lmove(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (from, to) = (parse_end(arguments[2])?, parse_end(arguments[3])?);
    if !move_element(context, (arguments[0], from), (arguments[1], to))? {
        context.reply.null();
    }
    Ok(())
}

fn rpoplpush(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    if !move_element(context, (arguments[0], End::Right), (arguments[1], End::Left))? {
        context.reply.null();
    }
    Ok(())
}

/// The arguments of LMPOP, or of BLMPOP after the timeout.
pub(super) struct MultiPop<'a, 'b> {
    pub(crate) keys: &'a [&'b [u8]],
    pub(crate) end: End,
    pub(crate) count: usize,
}

impl<'a, 'b> MultiPop<'a, 'b> {
    /// `args` starts with the key count.
    pub(super) fn parse(args: &'a [&'b [u8]]) -> Result<Self> {
        let key_count = parse_count(args[0], 1, "ERR numkeys should be greater than 0")?;
        let args = &args[1..];
        if key_count >= args.len() {
            return Err(CommandError::Syntax);
        }
        let (keys, options) = args.split_at(key_count);
        let end = parse_end(options[0])?;
        let count = match options[1..] {
            [] => 1,
            [name, count, ref rest @ ..] if is_word(name, "COUNT") => {
                let count = parse_count(count, 1, "ERR count should be greater than 0")?;
                if !rest.is_empty() {
                    return Err(CommandError::Syntax);
                }
                count
            }
            _ => return Err(CommandError::Syntax),
        };
        Ok(Self { keys, end, count })
    }

    /// Pops from the first key that holds a list and replies with the result. If there is none,
    /// returns false without replying.
    pub(super) fn run(&self, context: &mut Context<'_>) -> Result<bool> {
        for key in self.keys {
            if context.keyspace.read::<List>(context.database, key)?.is_some() {
                check_pop(context, key, self.end, self.count)?;
                context.note_taken(key, |list| Elements::at_end(list, self.end, self.count));
                context.reply.array(2);
                context.reply.bulk(key);
                return pop_count(context, key, self.end, self.count);
            }
        }
        Ok(false)
    }
}

fn lmpop(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    if !MultiPop::parse(arguments)?.run(context)? {
        context.reply.null_array();
    }
    Ok(())
}

/// BLPOP and BRPOP. `arguments` holds the keys and the timeout.
fn pop_blocking(context: &mut Context<'_>, arguments: &[&[u8]], end: End) -> Result {
    let (timeout, keys) = arguments.split_last().expect("invariant: the arity");
    let deadline_ms = deadline_of_seconds(timeout, context.now_ms)?;
    for key in keys {
        if context.keyspace.read::<List>(context.database, key)?.is_some() {
            context.note_taken(key, |list| Elements::at_end(list, end, 1));
            context.reply.array(2);
            context.reply.bulk(key);
            return pop_one(context, key, end);
        }
    }
    if !context.wait_for(keys, deadline_ms, arguments)? {
        context.reply.null_array();
    }
    Ok(())
}

fn blpop(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    pop_blocking(context, arguments, End::Left)
}

fn brpop(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    pop_blocking(context, arguments, End::Right)
}

fn move_blocking(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    (from, to): (End, End),
    timeout: &[u8],
) -> Result {
    let deadline_ms = deadline_of_seconds(timeout, context.now_ms)?;
    let moved = move_element(context, (arguments[0], from), (arguments[1], to))?;
    if !moved && !context.wait_for(&arguments[..1], deadline_ms, arguments)? {
        context.reply.null();
    }
    Ok(())
}

fn blmove(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let ends = (parse_end(arguments[2])?, parse_end(arguments[3])?);
    move_blocking(context, arguments, ends, arguments[4])
}

fn brpoplpush(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    move_blocking(context, arguments, (End::Right, End::Left), arguments[2])
}

fn blmpop(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let pop = MultiPop::parse(&arguments[1..])?;
    let deadline_ms = deadline_of_seconds(arguments[0], context.now_ms)?;
    if !pop.run(context)? && !context.wait_for(pop.keys, deadline_ms, arguments)? {
        context.reply.null_array();
    }
    Ok(())
}

/// The cost of seeking to an index: skip whole chunks from the nearer end, then search one chunk.
fn list_seek(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let index = parse_integer(arguments[1]).map_or(0, i64::unsigned_abs);
    if index < 64 {
        return 0;
    }
    let (len, bytes) = measure(context, arguments[0]);
    let distance = index.min(len.saturating_sub(index));
    let chunks = distance.min(bytes as u64 / 8192);
    (distance.min(2048) + chunks) / 32
}

const WRITE_FAST: Flags = Flags::WRITE.union(Flags::FAST);
const GROW: Flags = Flags::WRITE.union(Flags::DENYOOM);
const GROW_FAST: Flags = GROW.union(Flags::FAST);
const READ_FAST: Flags = Flags::READONLY.union(Flags::FAST);
const WRITE_MOVABLE: Flags = Flags::WRITE.union(Flags::MOVABLE_KEYS);
/// All arguments but the last, which is the timeout.
const KEYS_THEN_TIMEOUT: Keys = Keys { first: 1, last: -2, step: 1 };
const TWO_KEYS: Keys = Keys { first: 1, last: 2, step: 1 };

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("list", since, complexity, summary)
}

const PER_PUSHED: &str = "O(N) where N is the number of elements pushed.";
const PER_POPPED: &str = "O(N) where N is the number of elements returned.";
const PER_KEY: &str = "O(N) where N is the number of keys.";
const PER_LENGTH: &str = "O(N) where N is the length of the list.";

pub(in crate::engine) static FAMILY: Family = Family::new(
    &[COMMANDS, move_many::COMMANDS],
    &["RPUSH k {} an-element-that-is-long-enough-for-a-list-to-need-several-chunks"],
);

#[rustfmt::skip]
static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("blmove", 6, GROW, TWO_KEYS, blmove,
        docs("6.2.0", "O(1)", "Moves an element between lists, blocking until there is one."))
        .takes("source:key#0 destination:key#1 wherefrom:oneof(left:token='LEFT' \
            right:token='RIGHT') whereto:oneof(left:token='LEFT' right:token='RIGHT') \
            timeout:double")
        .keys_at(&[KeySpec::at(1, access::TAKE), KeySpec::at(2, access::INSERT)])
        .awaits(Awaited::List, Timeout::Last)
        .notifies(&["lpush", "rpush", "lpop", "rpop", "del"])
        .costs(Plain).sends(Parts(effects::lmove)).samples(&["k new RIGHT RIGHT 1"]),
    CommandSpec::engine("blmpop", -5, WRITE_MOVABLE, Keys::NONE, blmpop,
        docs("7.0.0", "O(N+M) where N is the number of keys and M the number of elements returned.",
            "Pops from the first non-empty list, blocking until there is one."))
        .takes("timeout:double numkeys:integer key:key#0* where:oneof(left:token='LEFT' \
            right:token='RIGHT') count:integer?='COUNT'")
        .keys_at(&[KeySpec::counted(2, access::TAKE)]).awaits(Awaited::List, Timeout::At(1))
        .notifies(&["lpop", "rpop", "del"])
        .costs(Plain).sends(Parts(effects::pop_after_keys::<1>)).samples(&["1 1 k LEFT"]),
    CommandSpec::engine("blpop", -3, Flags::WRITE, KEYS_THEN_TIMEOUT, blpop,
        docs("2.0.0", PER_KEY, "Pops the first element of a list, blocking until there is one."))
        .takes("key:key#0* timeout:double")
        .uses(access::TAKE).awaits(Awaited::List, Timeout::Last)
        .notifies(&["lpop", "del"])
        .costs(Plain).sends(Parts(effects::lpop)).samples(&["k 1"]),
    CommandSpec::engine("brpop", -3, Flags::WRITE, KEYS_THEN_TIMEOUT, brpop,
        docs("2.0.0", PER_KEY, "Pops the last element of a list, blocking until there is one."))
        .takes("key:key#0* timeout:double")
        .uses(access::TAKE).awaits(Awaited::List, Timeout::Last)
        .notifies(&["rpop", "del"])
        .costs(Plain).sends(Parts(effects::rpop)).samples(&["k 1"]),
    CommandSpec::engine("brpoplpush", 4, GROW, TWO_KEYS, brpoplpush,
        docs("2.2.0", "O(1)",
            "Moves a list's tail to the head of another, blocking until there is one."))
        .takes("source:key#0 destination:key#1 timeout:double")
        .keys_at(&[KeySpec::at(1, access::TAKE), KeySpec::at(2, access::INSERT)])
        .awaits(Awaited::List, Timeout::Last)
        .superseded("6.2.0", "`BLMOVE` with the `RIGHT` and `LEFT` arguments")
        .notifies(&["lpush", "rpop", "del"])
        .costs(Plain).sends(Parts(effects::rpoplpush)).samples(&["k k 1"]),
    CommandSpec::engine("lindex", 3, Flags::READONLY, Keys::FIRST, lindex,
        docs("1.0.0", "O(N) where N is the distance to the nearer end.",
            "Reads the element at an index."))
        .takes("key:key#0 index:integer").costs(Linear(list_seek)).samples(&["k 1"]),
    CommandSpec::engine("linsert", 5, GROW, Keys::FIRST, linsert,
        docs("2.2.0", "O(N) where N is the distance from the front.",
            "Inserts an element before or after another."))
        .takes("key:key#0 where:oneof(before:token='BEFORE' after:token='AFTER') pivot:string \
            element:string")
        .uses(access::INSERT).notifies(&["linsert"])
        .costs(Metered).sends(Verbatim).samples(&["k BEFORE 1 1"]),
    CommandSpec::engine("llen", 2, READ_FAST, Keys::FIRST, llen,
        docs("1.0.0", "O(1)", "Counts the elements of a list."))
        .takes("key:key#0")
        .uses(access::LOOK).costs(Plain).samples(&["k"]),
    CommandSpec::engine("lmove", 5, GROW, TWO_KEYS, lmove,
        docs("6.2.0", "O(1)", "Moves an element from one end of a list to one end of another."))
        .returns_data()
        .takes("source:key#0 destination:key#1 wherefrom:oneof(left:token='LEFT' \
            right:token='RIGHT') whereto:oneof(left:token='LEFT' right:token='RIGHT')")
        .keys_at(&[KeySpec::at(1, access::TAKE), KeySpec::at(2, access::INSERT)])
        .notifies(&["lpush", "rpush", "lpop", "rpop", "del"])
        .costs(Plain).sends(Parts(effects::lmove)).samples(&["k k LEFT RIGHT"]),
    CommandSpec::engine("lmpop", -4, WRITE_MOVABLE, Keys::NONE, lmpop,
        docs("7.0.0", "O(N+M) where N is the number of keys and M the number of elements returned.",
            "Pops elements from the first non-empty list."))
        .returns_data()
        .takes("numkeys:integer key:key#0* where:oneof(left:token='LEFT' right:token='RIGHT') \
            count:integer?='COUNT'")
        .keys_at(&[KeySpec::counted(1, access::TAKE)]).notifies(&["lpop", "rpop", "del"])
        .costs(Plain).sends(Parts(effects::pop_after_keys::<0>)).samples(&["1 k RIGHT"]),
    CommandSpec::engine("lpop", -2, WRITE_FAST, Keys::FIRST, lpop,
        docs("1.0.0", PER_POPPED, "Pops elements from the head of a list."))
        .returns_data()
        .takes("key:key#0 count:integer?^6.2.0")
        .uses(access::TAKE).notifies(&["lpop", "del"])
        .in_effects().costs(Plain).sends(Parts(effects::lpop)).samples(&["k 9"]),
    CommandSpec::engine("lpos", -3, Flags::READONLY, Keys::FIRST, lpos,
        docs("6.0.6", PER_LENGTH, "Finds the indices of an element."))
        .takes("key:key#0 element:string rank:integer?='RANK' num-matches:integer?='COUNT' \
            len:integer?='MAXLEN'")
        .costs(Metered).samples(&["k 1"]),
    CommandSpec::engine("lpush", -3, GROW_FAST, Keys::FIRST, lpush,
        docs("1.0.0", PER_PUSHED,
            "Pushes elements onto the head of a list, creating it if needed."))
        .takes("key:key#0 element:string*")
        .uses(access::INSERT).notifies(&["lpush"]).costs(Plain).sends(Verbatim).samples(&["k 1"]),
    CommandSpec::engine("lpushx", -3, GROW_FAST, Keys::FIRST, lpushx,
        docs("2.2.0", PER_PUSHED, "Pushes elements onto the head of an existing list."))
        .takes("key:key#0 element:string*")
        .uses(access::INSERT).notifies(&["lpush"]).costs(Plain).sends(Verbatim).samples(&["k 1"]),
    CommandSpec::engine("lrange", 4, Flags::READONLY, Keys::FIRST, lrange,
        docs("1.0.0",
            "O(S+N) where S is the distance to the nearer end and N the number returned.",
            "Reads the elements between two indices."))
        .takes("key:key#0 start:integer stop:integer")
        .costs(Linear(list_seek)).samples(&["k 0 -1"]),
    CommandSpec::engine("lrem", 4, Flags::WRITE, Keys::FIRST, lrem,
        docs("1.0.0", PER_LENGTH, "Removes occurrences of an element."))
        .takes("key:key#0 count:integer element:string")
        .uses(access::DELETE).notifies(&["lrem", "del"])
        .costs(Metered).sends(Verbatim).samples(&["k 1 1"]),
    CommandSpec::engine("lset", 4, GROW, Keys::FIRST, lset,
        docs("1.0.0", "O(N) where N is the distance to the nearer end.",
            "Replaces the element at an index."))
        .takes("key:key#0 index:integer element:string")
        .uses(access::UPDATE).notifies(&["lset"])
        .costs(Linear(list_seek)).sends(Verbatim).samples(&["k 1 1"]),
    CommandSpec::engine("ltrim", 4, Flags::WRITE, Keys::FIRST, ltrim,
        docs("1.0.0", "O(N) where N is the number of elements removed.",
            "Keeps only the elements between two indices."))
        .takes("key:key#0 start:integer stop:integer")
        .uses(access::DELETE).notifies(&["ltrim", "del"])
        .costs(Plain).sends(Verbatim).samples(&["k 1 -2"]),
    CommandSpec::engine("rpop", -2, WRITE_FAST, Keys::FIRST, rpop,
        docs("1.0.0", PER_POPPED, "Pops elements from the tail of a list."))
        .returns_data()
        .takes("key:key#0 count:integer?^6.2.0")
        .uses(access::TAKE).notifies(&["rpop", "del"])
        .in_effects().costs(Plain).sends(Parts(effects::rpop)).samples(&["k"]),
    CommandSpec::engine("rpoplpush", 3, GROW, TWO_KEYS, rpoplpush,
        docs("1.2.0", "O(1)", "Moves the tail of a list to the head of another."))
        .returns_data()
        .takes("source:key#0 destination:key#1")
        .keys_at(&[KeySpec::at(1, access::TAKE), KeySpec::at(2, access::INSERT)])
        .superseded("6.2.0", "`LMOVE` with the `RIGHT` and `LEFT` arguments")
        .notifies(&["lpush", "rpop", "del"])
        .costs(Plain).sends(Parts(effects::rpoplpush)).samples(&["k new"]),
    CommandSpec::engine("rpush", -3, GROW_FAST, Keys::FIRST, rpush,
        docs("1.0.0", PER_PUSHED,
            "Pushes elements onto the tail of a list, creating it if needed."))
        .takes("key:key#0 element:string*")
        .uses(access::INSERT).notifies(&["rpush"])
        .costs(Plain).sends(Verbatim).samples(&["k 1", "q{} job | BLPOP q{} 0"]),
    CommandSpec::engine("rpushx", -3, GROW_FAST, Keys::FIRST, rpushx,
        docs("2.2.0", PER_PUSHED, "Pushes elements onto the tail of an existing list."))
        .takes("key:key#0 element:string*")
        .uses(access::INSERT).notifies(&["rpush"]).costs(Plain).sends(Verbatim).samples(&["k 1"]),
];

#[cfg(test)]
mod tests;
