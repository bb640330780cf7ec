//! RAFT.RETURN: elements that were taken for waiting clients go back to the places that they came
//! from, since the clients certainly did not get them. Locks that were granted to such clients are
//! free again.

use std::collections::BTreeMap;

use super::options::is_word;
use super::{CommandSpec, Context, Docs, Flags, Keys};
use crate::engine::bytes::SmallBytes;
use crate::engine::error::CommandError;
use crate::engine::handover::{Elements, Taken};
use crate::engine::keyspace::{Place, SessionId};
use crate::engine::notifications::EventClasses;
use crate::engine::number::parse_integer;
use crate::engine::types::list::{End, List};
use crate::engine::types::sorted_set::SortedSet;
use crate::level::Level;
use crate::numbers::MemberId;

type Result<T = ()> = std::result::Result<T, CommandError>;

/// How far from the end of each list a command has put the last elements back. Those that it puts
/// back next were taken before them. The flag stands for the left end.
type Places = BTreeMap<(Place, bool), usize>;

fn number(argument: &[u8]) -> Result<u64> {
    let number = parse_integer(argument).and_then(|number| u64::try_from(number).ok());
    number.ok_or(CommandError::NotInteger)
}

/// `CLIENTS session index ...` is sent by the node of these sessions, each with the entry that
/// served it. `MEMBER id index` is sent by the leader: the member has certainly not learned of the
/// entries behind `index`, and its clients that still wait are passed over.
fn requeue(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (what, rest) = (arguments[0], &arguments[1..]);
    let (pairs, []) = rest.as_chunks::<2>() else { return Err(CommandError::Syntax) };
    let mut numbers = Vec::new();
    match pairs {
        [[id, index]] if is_word(what, "MEMBER") => {
            let (member, index) = (MemberId(number(id)?), number(index)?);
            context.waiting.pass_over(context.keyspace, member);
            numbers.extend(context.waiting.handovers.of_member_behind(member, index));
        }
        _ if is_word(what, "CLIENTS") => {
            for [session, index] in pairs {
                let session = SessionId { member: context.origin, number: number(session)? };
                numbers.extend(context.waiting.handovers.find(session, number(index)?));
            }
        }
        _ => return Err(CommandError::Syntax),
    }
    // What was taken last goes back first, so that the order is that from before.
    numbers.sort_unstable();
    context.reply.count(numbers.len());
    let mut places = Places::new();
    for number in numbers.into_iter().rev() {
        if let Some((waiter, taken)) = context.waiting.handovers.take_back(number) {
            context.waiting.let_wait_again(&waiter);
            put_back(context, (number, waiter.session), &taken, &mut places);
        }
    }
    Ok(())
}

/// If the key holds another type now, its list or sorted set was replaced, and the elements would
/// be gone with it.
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
            for (member, score) in members {
                // A score that was given meanwhile is the newer one.
                if set.score(member).is_none() {
                    set.insert(member, f64::from_bits(*score));
                }
            }
            context.notify_of(EventClasses::SORTED_SET, "zadd", *database, key);
        }
        Elements::Lock => {
            if context.locks.take_back(context.keyspace, &taken.place, session) {
                context.keyspace.remove(*database, key);
                context.notify_of(EventClasses::GENERIC, "del", *database, key);
            }
        }
    }
}

/// Puts elements back at an end of a list, the innermost first. They go behind those that have
/// returned before them and were taken earlier.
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
    let before = context.waiting.handovers.count_before(number, &taken.place, end, list);
    // Elements are found by their bytes, and others may have the same ones.
    let last = places.entry((taken.place.clone(), end == End::Left)).or_insert(before);
    *last = before.min(*last);
    let before = *last;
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
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("raft.return", -4,
        Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE, Flags::LOADING, Flags::LOGGED]),
        Keys::NONE, requeue,
        Docs::new("cluster", "1.0.0", "O(N) where N is the number of elements.",
            "Internal: puts back elements that blocked clients did not receive."))
        .notifies(&["lpush", "rpush", "zadd", "del"]).since(Level::SECOND_RELEASE),
];

#[cfg(test)]
mod tests;
