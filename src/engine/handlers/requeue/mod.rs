//! RAFT.RETURN: puts popped elements back in their original positions when the blocked client
//! definitely did not receive them. Locks granted to such clients are released.

use std::collections::BTreeMap;

use super::Context;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::parse_integer;
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::ByHandler;
use crate::engine::command::{CommandSpec, Docs, Flags, Forward, Keys};
use crate::engine::keyspace::effects::CommandWriter;
use crate::engine::keyspace::{Place, SessionId};
use crate::engine::state::handover::{Elements, Taken};
use crate::engine::types::list::{End, List};
use crate::engine::types::sorted_set::SortedSet;
use crate::engine::types::sorted_set::data_type::zadd_arguments;
use crate::engine::types::value::ValueRef;
use crate::numbers::MemberId;

type Result<T = ()> = std::result::Result<T, CommandError>;

/// What this command has put back into a key.
#[derive(Default)]
struct Returned {
    is_new: bool,
    left: Reinserted,
    right: Reinserted,
    members: Vec<(SmallBytes, f64)>,
}

/// The elements reinserted at one end of a list. Those reinserted next were popped earlier.
#[derive(Default)]
struct Reinserted {
    count: usize,
    /// The distances from the end of the first, innermost insertion and of the latest.
    first_offset: usize,
    last_offset: usize,
}

type Places = BTreeMap<Place, Returned>;

impl Returned {
    fn of<'a>(places: &'a mut Places, place: &Place, is_new: bool) -> &'a mut Self {
        places.entry(place.clone()).or_insert_with(|| Self { is_new, ..Self::default() })
    }

    /// Redis cannot insert at an index, so a list grows at its ends, and the elements that have
    /// shifted are then overwritten.
    fn write(&self, writer: &mut CommandWriter<'_>, value: ValueRef<'_>) {
        let Self { left, right, members, .. } = self;
        let ValueRef::List(list) = value else {
            let scores = members.iter().map(|(member, score)| (&**member, *score));
            return writer.write_many("ZADD", zadd_arguments(scores));
        };
        let end = list.len() - right.count;
        let head: Vec<_> = list.iter().take(left.count).collect();
        writer.write_many("LPUSH", head.into_iter().rev());
        writer.write_many("RPUSH", list.range(end, right.count));
        for shifted in [left.count..left.count + left.first_offset, end - right.first_offset..end] {
            for (element, index) in list.range(shifted.start, shifted.len()).zip(shifted) {
                writer.write("LSET", &[index.to_string().as_bytes(), element]);
            }
        }
    }
}

fn number(argument: &[u8]) -> Result<u64> {
    let number = parse_integer(argument).and_then(|number| u64::try_from(number).ok());
    number.ok_or(CommandError::NotInteger)
}

/// A node sends `CLIENTS session index ...` for its own sessions, each with the index of the entry
/// that unblocked it. The leader sends `MEMBER id index` when that member definitely has not seen
/// the entries after `index`; its remaining blocked clients are skipped as well.
fn requeue(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (what, rest) = (arguments[0], &arguments[1..]);
    let (pairs, []) = rest.as_chunks::<2>() else { return Err(CommandError::Syntax) };
    let mut numbers = Vec::new();
    match pairs {
        [[id, index]] if is_word(what, "MEMBER") => {
            let (member, index) = (MemberId(number(id)?), number(index)?);
            context.replicated.waiting.pass_over(context.keyspace, member);
            numbers.extend(context.replicated.waiting.handovers.of_member_behind(member, index));
        }
        _ if is_word(what, "CLIENTS") => {
            for [session, index] in pairs {
                let session = SessionId { member: context.entry.origin, number: number(session)? };
                numbers.extend(context.replicated.waiting.handovers.find(session, number(index)?));
            }
        }
        _ => return Err(CommandError::Syntax),
    }
    // Put elements back in reverse order of popping, to restore the original order.
    numbers.sort_unstable();
    context.reply.count(numbers.len());
    let mut places = Places::new();
    for number in numbers.into_iter().rev() {
        if let Some((waiter, taken)) = context.replicated.waiting.handovers.take_back(number) {
            context.replicated.waiting.let_wait_again(&waiter);
            if context.prepare_to_put_back(&taken) {
                put_back(context, (number, waiter.session), &taken, &mut places);
            }
        }
    }
    for ((database, key), returned) in places.iter().filter(|(_, returned)| !returned.is_new) {
        context.keyspace.send_change(*database, key, |writer, it| returned.write(writer, it.value));
    }
    Ok(())
}

/// Does nothing if the key now holds another type: the list or sorted set was overwritten, which
/// would have removed these elements too.
fn put_back(
    context: &mut Context<'_>,
    (number, session): (u64, SessionId),
    taken: &Taken,
    places: &mut Places,
) {
    let (database, key) = &taken.place;
    match &taken.elements {
        Elements::First(elements) => {
            put_into_list(context, number, taken, End::Left, elements, places);
        }
        Elements::Last(elements) => {
            put_into_list(context, number, taken, End::Right, elements, places);
        }
        Elements::Scored(members) => {
            let Ok(set) = context.keyspace.change_or_create::<SortedSet>(*database, key) else {
                return;
            };
            let returned = Returned::of(places, &taken.place, set.is_empty());
            for (member, score) in members {
                // If the member has been added again since, keep the newer score.
                if set.score(member).is_none() {
                    set.insert(member, f64::from_bits(*score));
                    returned.members.push((member.clone(), f64::from_bits(*score)));
                }
            }
            context.notify_of(EventClasses::SORTED_SET, "zadd", *database, key);
        }
        Elements::Lock => {
            if context.replicated.locks.take_back(context.keyspace, &taken.place, session) {
                context.keyspace.remove(*database, key);
                context.notify_of(EventClasses::GENERIC, "del", *database, key);
            }
        }
    }
}

/// Reinserts elements at one end of a list, innermost first. They go after any elements that were
/// popped earlier and have already been put back.
fn put_into_list(
    context: &mut Context<'_>,
    number: u64,
    taken: &Taken,
    end: End,
    elements: &[SmallBytes],
    places: &mut Places,
) {
    let (database, key) = &taken.place;
    let Ok(list) = context.keyspace.change_or_create::<List>(*database, key) else { return };
    let before = context.replicated.waiting.handovers.count_before(number, &taken.place, end, list);
    let returned = Returned::of(places, &taken.place, list.is_empty());
    let at_end = if end == End::Left { &mut returned.left } else { &mut returned.right };
    if at_end.count == 0 {
        (at_end.first_offset, at_end.last_offset) = (before, before);
    }
    // `count_before` matches elements by value, so duplicates can make it count too many.
    let before = before.min(at_end.last_offset);
    at_end.last_offset = before;
    at_end.count += elements.len();
    for element in elements.iter().rev() {
        match end {
            End::Left => list.insert(before, element),
            End::Right => list.insert(list.len() - before, element),
        }
    }
    let event = if end == End::Left { "lpush" } else { "rpush" };
    context.notify_of(EventClasses::LIST, event, *database, key);
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("raft.return", -4,
        Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE, Flags::LOADING, Flags::LOGGED]),
        Keys::NONE, requeue,
        Docs::new("cluster", "1.0.0", "O(N) where N is the number of elements.",
            "Internal: puts back elements that blocked clients did not receive."))
        .notifies(&["lpush", "rpush", "zadd", "del"]).costs(Plain)
        .sends(ByHandler)
        .samples(&["MEMBER 1 0 | BLPOP q 0 | RENAME k q",
            "MEMBER 1 0 | BZPOPMIN q 0 | RENAME k q", "MEMBER 1 0 | BLPOP q 0 | RPUSH q job"])
        .forwards(Forward::Local),
];

#[cfg(test)]
mod tests;
