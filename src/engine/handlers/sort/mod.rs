//! SORT: sorts the elements of a list, set or sorted set, by themselves or by the values of other
//! keys.

use std::cmp::Ordering;
use std::ops::Range;

use memchr::memmem;

use super::Context;
use super::context::budget::Room;
use super::cost::measure;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::{integer, parse_float};
use crate::engine::base::slot::{key_slot, pattern_slot};
use crate::engine::base::work::{Scope, TOO_MUCH_WORK, steps_of_bytes};
use crate::engine::command::Cost::Product;
use crate::engine::command::Effect::Whole;
use crate::engine::command::{
    Categories, CommandSpec, Docs, Flags, KeyAccess, KeySpec, Keys, access,
};
use crate::engine::keyspace::Deadline;
use crate::engine::types::list::{Builder, List};
use crate::engine::types::set::Member;
use crate::engine::types::value::{Value, ValueRef};
use crate::level::Feature;
use crate::numbers::Millis;

type Result<T = ()> = std::result::Result<T, CommandError>;

/// Working memory per element and per output item, excluding their bytes.
const ELEMENT_BYTES: usize = 128;
const OUTPUT_BYTES: usize = 40;

/// At least this many elements are compared at a time, however few LIMIT selects.
const SORTED_LEN_MIN: usize = 64;

const UNDEFINED_ORDER: CommandError = CommandError::text(
    "ERR the source's order is unknown, because BY ... ALPHA gives several elements the same \
     weight",
);

/// Whether the command accepts STORE.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Store {
    Allowed,
    Unknown,
}

#[derive(Default)]
struct Options<'a> {
    by: Option<&'a [u8]>,
    /// The BY pattern has no `*`, so sorting is skipped.
    keeps_order: bool,
    limit: Option<(i64, i64)>,
    gets: Vec<&'a [u8]>,
    descends: bool,
    as_text: bool,
    store: Option<&'a [u8]>,
}

impl<'a> Options<'a> {
    fn parse(mut args: &[&'a [u8]], stores: Store) -> Result<Self> {
        let mut options = Self::default();
        loop {
            args = match args {
                [] => return Ok(options),
                [word, rest @ ..] if is_word(word, "ASC") => {
                    options.descends = false;
                    rest
                }
                [word, rest @ ..] if is_word(word, "DESC") => {
                    options.descends = true;
                    rest
                }
                [word, rest @ ..] if is_word(word, "ALPHA") => {
                    options.as_text = true;
                    rest
                }
                [word, start, count, rest @ ..] if is_word(word, "LIMIT") => {
                    options.limit = Some((integer(start)?, integer(count)?));
                    rest
                }
                [word, key, rest @ ..] if stores == Store::Allowed && is_word(word, "STORE") => {
                    options.store = Some(key);
                    rest
                }
                [word, pattern, rest @ ..] if is_word(word, "BY") => {
                    options.by = Some(pattern);
                    options.keeps_order |= !pattern.contains(&b'*');
                    rest
                }
                [word, pattern, rest @ ..] if is_word(word, "GET") => {
                    options.gets.push(pattern);
                    rest
                }
                _ => return Err(CommandError::Syntax),
            };
        }
    }

    /// On a shard, the patterns may name only keys in the slot of the sorted key.
    fn check_slots(&self, key: &[u8]) -> Result {
        let slot = Some(key_slot(key));
        let option = match self.by.filter(|by| by.contains(&b'*')) {
            Some(by) if pattern_slot(by) != slot => "BY",
            _ if self.gets.iter().any(|get| *get != b"#" && pattern_slot(get) != slot) => "GET",
            _ => return Ok(()),
        };
        let text = format!(
            "ERR {option} option of SORT denied in Cluster mode when keys formed by the pattern \
             may be in different slots."
        );
        Err(CommandError::Text(text.into()))
    }

    fn sorts_by_text_weights(&self) -> bool {
        self.as_text && self.by.is_some() && !self.keeps_order
    }

    fn directed(&self, ordering: Ordering) -> Ordering {
        if self.descends { ordering.reverse() } else { ordering }
    }
}

/// Resolves a BY or GET pattern for an element. `#` is the element itself. Otherwise the element
/// replaces the first `*` to form a key name, and the result is that key's string or, with
/// `->field`, that hash field.
fn follow(
    context: &Context<'_>,
    pattern: &[u8],
    element: &[u8],
    room: &mut Room,
) -> Result<Option<Vec<u8>>> {
    let (keyspace, database) = (&*context.keyspace, context.database);
    if pattern == b"#" {
        return copy(element, room).map(Some);
    }
    let Some(star) = pattern.iter().position(|byte| *byte == b'*') else { return Ok(None) };
    let (head, tail) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = memmem::find(tail, b"->").filter(|at| at + 2 < tail.len());
    let (tail, field) = match arrow {
        Some(at) => (&tail[..at], Some(&tail[at + 2..])),
        None => (tail, None),
    };
    let key = [head, element, tail].concat();
    if keyspace.event_classes().contains(EventClasses::MISS) {
        // A key-miss event holds on to the name until the command ends.
        room.take(ELEMENT_BYTES + key.len())?;
    }
    let found = match (keyspace.get(database, &key), field) {
        (Some(ValueRef::Hash(hash)), Some(field)) => hash.at_time(keyspace.clock_ms()).get(field),
        (Some(ValueRef::CompressedHash(hash)), Some(field)) => {
            return context.decode_hash(hash)?.get(field).map(|it| copy(it, room)).transpose();
        }
        (Some(ValueRef::String(string)), None) => {
            return room.take(string.len()).map(|()| Some(string.to_vec()));
        }
        _ => None,
    };
    found.map(|bytes| copy(bytes, room)).transpose()
}

fn copy(bytes: &[u8], room: &mut Room) -> Result<Vec<u8>> {
    room.take(bytes.len()).map(|()| bytes.to_vec())
}

/// The elements in their natural order. Sets are unordered.
fn elements<'a>(
    value: ValueRef<'a>,
    clock_ms: Millis,
) -> Result<Box<dyn Iterator<Item = Member<'a>> + 'a>> {
    Ok(match value {
        ValueRef::List(list) => Box::new(list.iter().map(Member::Bytes)),
        ValueRef::Set(set) => Box::new(set.at_time(clock_ms).iter()),
        ValueRef::SortedSet(set) => Box::new(set.iter().map(|(member, _)| Member::Bytes(member))),
        _ => return Err(CommandError::WrongType),
    })
}

fn score(text: &[u8], context: &Context<'_>) -> Result<f64> {
    // The source of an import has accepted the score, and may be older than Redis 8.
    let text = if context.request.is_imported { as_by_strtod(text) } else { text };
    parse_float(text)
        .ok_or(CommandError::text("ERR One or more scores can't be converted into double"))
}

/// The number that C's `strtod` finds, which Redis 7 uses here: an empty string is 0, leading
/// whitespace is allowed, and a NUL ends the string.
fn as_by_strtod(text: &[u8]) -> &[u8] {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    if text.is_empty() {
        return b"0";
    }
    let is_space = |byte: &u8| matches!(byte, b' ' | b'\t'..=b'\r');
    &text[text.iter().position(|byte| !is_space(byte)).unwrap_or(text.len())..]
}

/// An element and what it is sorted by. It is generic, since a small one sorts much faster.
struct Weighed<'a, W> {
    weight: W,
    element: Member<'a>,
}

/// The weight for BY with ALPHA. Elements with equal texts keep their order.
struct TextWeight {
    text: Option<Vec<u8>>,
    position: usize,
}

/// Sorts the elements, but holds at most `capacity`. If there are more, only the first half of that
/// many is certain to be in the result.
fn sort_elements<'a>(
    context: &Context<'_>,
    (elements, capacity): (impl Iterator<Item = Member<'a>>, usize),
    options: &Options<'_>,
    room: Room,
) -> Result<Vec<Member<'a>>> {
    // Any number of elements can refer to the same long weight, which the estimate cannot foresee.
    let spent_max = context.request.work.spent().saturating_add(context.work_left());
    let is_exact = context.level.has(Feature::ExactCharges);
    let look_up = |element: &[u8], room: &mut Room| {
        let found = options.by.map(|by| follow(context, by, element, room)).transpose()?;
        let len = found.as_ref().map_or(element.len(), |it| it.as_ref().map_or(0, Vec::len));
        if found.is_none() && !is_exact {
            room.take(len)?;
        }
        context.request.work.add(2 * steps_of_bytes(len));
        if context.request.work.spent() > spent_max { Err(TOO_MUCH_WORK) } else { Ok(found) }
    };
    if options.sorts_by_text_weights() {
        let weigh = |element: &[u8], position, room: &mut Room| {
            Ok(TextWeight { text: look_up(element, room)?.flatten(), position })
        };
        let held_bytes = |it: &TextWeight| it.text.as_ref().map_or(0, Vec::len);
        let all = lightest(elements, (capacity, room), weigh, held_bytes, |a, b| {
            let (a, b) = (&a.weight, &b.weight);
            options.directed(a.text.cmp(&b.text)).then(a.position.cmp(&b.position))
        })?;
        if context.request.is_imported && has_tie(&all, options) {
            return Err(UNDEFINED_ORDER);
        }
        return Ok(all.into_iter().map(|it| it.element).collect());
    }
    let weigh = |element: &[u8], _, room: &mut Room| match options.keeps_order {
        true => Ok(0.0),
        false => match look_up(element, room)? {
            None if !options.as_text => score(element, context),
            Some(Some(text)) => {
                room.give_back(if is_exact { text.len() } else { 0 });
                score(&text, context)
            }
            None | Some(None) => Ok(0.0),
        },
    };
    let order = |a: &Weighed<'_, f64>, b: &Weighed<'_, f64>| {
        // Scores are never NaN, and -0 equals 0.
        let by_score = a.weight.partial_cmp(&b.weight).unwrap_or(Ordering::Equal);
        options.directed(by_score.then_with(|| a.element.cmp(&b.element)))
    };
    let all = lightest(elements, (capacity, room), weigh, |_| 0, order)?;
    Ok(all.into_iter().map(|it| it.element).collect())
}

/// Weighs and sorts the elements, and drops the heavier half whenever it holds `capacity`.
fn lightest<'a, W>(
    elements: impl Iterator<Item = Member<'a>>,
    (capacity, mut room): (usize, Room),
    weigh: impl Fn(&[u8], usize, &mut Room) -> Result<W>,
    held_bytes: impl Fn(&W) -> usize,
    order: impl Fn(&Weighed<'a, W>, &Weighed<'a, W>) -> Ordering,
) -> Result<Vec<Weighed<'a, W>>> {
    let mut all = Vec::with_capacity(capacity);
    for (position, element) in elements.enumerate() {
        if all.len() == capacity {
            all.select_nth_unstable_by(capacity / 2, &order);
            room.give_back(all.drain(capacity / 2..).map(|it| held_bytes(&it.weight)).sum());
        }
        all.push(Weighed { weight: weigh(&element, position, &mut room)?, element });
    }
    all.sort_unstable_by(&order);
    Ok(all)
}

/// Whether the result depends on the order of elements with equal weights, which Redis leaves
/// undefined.
fn has_tie(sorted: &[Weighed<'_, TextWeight>], options: &Options<'_>) -> bool {
    let Range { start, end } = limited(options.limit, sorted.len());
    let gets_weights =
        !options.gets.is_empty() && options.gets.iter().all(|get| Some(*get) == options.by);
    let mut run = 0..0;
    sorted.chunk_by(|a, b| a.weight.text == b.weight.text).any(|equal| {
        run = run.end..run.end + equal.len();
        let is_selected = run.start.max(start) < run.end.min(end);
        is_selected && !gets_weights && equal.iter().any(|it| *it.element != *equal[0].element)
    })
}

/// The positions of the elements that LIMIT selects from `len`.
fn limited(limit: Option<(i64, i64)>, len: usize) -> Range<usize> {
    let Some((start, count)) = limit else { return 0..len };
    let start = usize::try_from(start).unwrap_or(0).min(len);
    let count = usize::try_from(count).unwrap_or(len).min(len - start);
    start..start + count
}

/// The elements that LIMIT selects, in order. Its memory depends only on how far that reaches.
fn select<'a>(
    context: &Context<'_>,
    (key, value): (&[u8], ValueRef<'a>),
    options: &Options<'_>,
    room: &mut Room,
) -> Result<Vec<Member<'a>>> {
    let (len, is_set) = (value.element_count(), matches!(value, ValueRef::Set(_)));
    let (range, clock_ms) = (limited(options.limit, len), context.keyspace.clock_ms());
    // With STORE, a set is always sorted, as text if sorting was disabled: it has no natural order,
    // and the stored list needs one.
    let sorts =
        !options.keeps_order || is_set && options.store.is_some() || is_set_in_script(context, key);
    let is_exact = context.level.has(Feature::ExactCharges);
    let capacity = match sorts {
        // A tie can extend beyond the range.
        _ if !is_exact || context.request.is_imported => len,
        true => (2 * range.end).max(SORTED_LEN_MIN).min(len),
        false => range.len(),
    };
    room.take(capacity * ELEMENT_BYTES)?;
    if is_set && !is_exact {
        elements(value, clock_ms)?.try_for_each(|member| room.take(member.len()))?;
    }
    let all = elements(value, clock_ms)?;
    if sorts {
        let sorted = sort_elements(context, (all, capacity), options, *room)?;
        return Ok(sorted.into_iter().take(range.end).skip(range.start).collect());
    }
    let reverses = options.descends && !is_set;
    let start = if reverses { len - range.end } else { range.start };
    let mut selected = Vec::with_capacity(range.len());
    selected.extend(all.skip(start).take(range.len()));
    if reverses {
        selected.reverse();
    }
    Ok(selected)
}

/// The sorted elements or, with GET, the values that the patterns resolve to for each.
fn sorted(context: &Context<'_>, key: &[u8], options: &Options<'_>) -> Result<Output> {
    if context.replicated.sharding.spreads(context.database) {
        options.check_slots(key)?;
    }
    let Some(value) = context.keyspace.get(context.database, key) else { return Ok(Vec::new()) };
    let room = &mut context.room();
    let elements = select(context, (key, value), options, room)?;
    let gets = if options.gets.is_empty() { &[&b"#"[..]] } else { &options.gets[..] };
    room.take((elements.len() * gets.len()).saturating_mul(OUTPUT_BYTES))?;
    let mut output = Vec::with_capacity(elements.len() * gets.len());
    for element in &elements {
        for pattern in gets {
            let found = follow(context, pattern, element, room)?;
            context.request.work.add(steps_of_bytes(found.as_ref().map_or(0, Vec::len)));
            output.push(found);
        }
    }
    if options.store.is_some() {
        room.take(output.iter().flatten().map(Vec::len).sum())?;
    }
    Ok(output)
}

/// As in Redis, a script gets a set in text order even if it disables sorting.
fn is_set_in_script(context: &Context<'_>, key: &[u8]) -> bool {
    let value = || context.keyspace.peek(context.database, key).map(|entry| entry.value);
    context.request.work.scope == Scope::Script && matches!(value(), Some(ValueRef::Set(_)))
}

type Output = Vec<Option<Vec<u8>>>;

/// Estimates the work: the sort, plus one lookup per element and pattern.
pub(super) fn steps(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let Ok(options) = Options::parse(&arguments[1..], Store::Allowed) else { return 0 };
    let (len, bytes) = measure(context, arguments[0]);
    let of_pattern = |pattern: &&[u8]| 2 + steps_of_bytes(pattern.len());
    let is_unsorted =
        options.keeps_order && options.store.is_none() && !is_set_in_script(context, arguments[0]);
    let of_order = match is_unsorted {
        true => len / 2,
        false => {
            len * (1
                + u64::from(len.max(1).ilog2()) / 8
                + options.by.as_ref().map_or(0, of_pattern))
        }
    };
    let selected = limited(options.limit, len as usize).len() as u64;
    let of_gets = selected.saturating_mul(options.gets.iter().map(of_pattern).sum());
    // Each pattern copies the elements into key names.
    let of_bytes = steps_of_bytes(bytes).saturating_mul(2 + options.gets.len() as u64);
    of_order.saturating_add(of_gets).saturating_add(of_bytes)
}

fn sort(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let options = Options::parse(&arguments[1..], Store::Allowed)?;
    let output = sorted(context, arguments[0], &options)?;
    let Some(target) = options.store else {
        reply_output(context, &output);
        return Ok(());
    };
    if output.is_empty() {
        if context.keyspace.remove(context.database, target) {
            context.notify(EventClasses::GENERIC, "del", target);
        }
    } else {
        let mut list = List::default();
        let elements = output.iter().map(|element| element.as_deref().unwrap_or_default());
        let mut builder = Builder::new(&mut list);
        elements.for_each(|element| builder.push(element));
        drop(builder);
        context.request.work.add_result(0, list.bytes());
        let value = Value::List(list);
        context.keyspace.store(context.database, target, value, Deadline::Clear);
        context.notify(EventClasses::LIST, "sortstore", target);
    }
    context.reply.count(output.len());
    Ok(())
}

fn sort_ro(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let options = Options::parse(&arguments[1..], Store::Unknown)?;
    let output = sorted(context, arguments[0], &options)?;
    reply_output(context, &output);
    Ok(())
}

fn reply_output(context: &mut Context<'_>, output: &Output) {
    context.reply.array(output.len());
    for element in output {
        match element {
            Some(element) => context.reply.bulk(element),
            None => context.reply.null(),
        }
    }
}

/// The key that is sorted, and the key of the last STORE. Arguments of other options are skipped.
fn keys_of_sort(argv: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
    let (mut at, mut store) = (2, None);
    while let Some(arg) = argv.get(at) {
        let is = |option: &str| arg.eq_ignore_ascii_case(option.as_bytes());
        if is("STORE") && at + 1 < argv.len() {
            store = Some((at + 1, access::OVERWRITE));
        }
        at += match () {
            () if is("LIMIT") => 3,
            () if is("GET") || is("BY") || is("STORE") => 2,
            () => 1,
        };
    }
    std::iter::once((1, access::READ)).chain(store).collect()
}

const COST: &str = "O(N+M*log(M)) for N elements of which M are sorted.";
const GROW: Flags = Flags::of(&[Flags::WRITE, Flags::DENYOOM, Flags::MOVABLE_KEYS]);
const READ: Flags = Flags::of(&[Flags::READONLY, Flags::MOVABLE_KEYS]);

const SORTS: Categories = Categories::SET
    .union(Categories::SORTEDSET)
    .union(Categories::LIST)
    .union(Categories::DANGEROUS);

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("sort", -2, GROW, Keys::FIRST, sort,
        Docs::new("generic", "1.0.0", COST,
            "Sorts a list, set or sorted set, and can store the result."))
        .returns_data()
        .takes("key:key#0 pattern:pattern#1?='BY' offset_count:block?='LIMIT'(offset:integer \
            count:integer) pattern:pattern#1?*+='GET' order:oneof?(asc:token='ASC' \
            desc:token='DESC') sorting:token?='ALPHA' destination:key#2?='STORE'")
        .misses().in_categories(SORTS)
        .keys_at(&[KeySpec::at(1, access::READ), KeySpec::unknown(access::READ),
            KeySpec::unknown(access::OVERWRITE)])
        .keys_by(keys_of_sort).notifies(&["sortstore", "del"]).changes_with(&["STORE"])
        .amplifies()
        .costs(Product(steps)).sends(Whole).samples(&["l STORE k | RPUSH l 1 2", "none STORE k"]),
    CommandSpec::engine("sort_ro", -2, READ, Keys::FIRST, sort_ro,
        Docs::new("generic", "7.0.0", COST, "Sorts a list, set or sorted set."))
        .takes("key:key#0 pattern:pattern#1?='BY' offset_count:block?='LIMIT'(offset:integer \
            count:integer) pattern:pattern#1?*+='GET' order:oneof?(asc:token='ASC' \
            desc:token='DESC') sorting:token?='ALPHA'")
        .in_categories(SORTS)
        .keys_at(&[KeySpec::at(1, access::READ), KeySpec::unknown(access::READ)])
        .costs(Product(steps)).samples(&["l | RPUSH l 1 2"]),
];

#[cfg(test)]
mod tests;
