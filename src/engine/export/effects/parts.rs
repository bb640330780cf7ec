//! Effects of commands that modify part of a value. The command has succeeded, so its arguments are
//! well formed. For an unsupported command, each function writes nothing and returns false.

use super::output::CommandWriter;
use super::{Cause, number, stream, whole};
use crate::engine::keyspace::{Note, Removed};
use crate::engine::types::hash::Hash;
use crate::engine::types::list::{End, List};
use crate::engine::types::set::Set;
use crate::engine::types::sorted_set::SortedSet;
use crate::engine::types::value::ValueRef;

/// Commands that can be replayed verbatim on any Redis. Their only key is the first argument.
#[rustfmt::skip]
pub(super) const REPEATED: [&str; 19] = [
    "APPEND", "BITFIELD", "PFADD", "SETBIT", "SETRANGE",
    "LINSERT", "LPUSH", "LPUSHX", "LREM", "LSET", "LTRIM", "RPUSH", "RPUSHX",
    "HDEL", "SADD", "SREM", "ZREM", "XACK", "XDEL",
];

pub(super) fn write(
    writer: &mut CommandWriter<'_>,
    cause: Cause<'_>,
    before: &Note,
    value: ValueRef<'_>,
    removed: &Removed,
) -> bool {
    if let Some(name) = REPEATED.iter().find(|name| name.eq_ignore_ascii_case(cause.name)) {
        writer.write(name, &cause.arguments[1..]);
        return true;
    }
    let taken = before.len.saturating_sub(value.element_count());
    match value {
        ValueRef::String(_) => false,
        ValueRef::List(list) => of_list(writer, cause, list, taken),
        ValueRef::Set(set) => of_set(writer, cause, set),
        ValueRef::Hash(hash) => of_hash(writer, cause, hash),
        ValueRef::SortedSet(sorted_set) => of_sorted_set(writer, cause, sorted_set, taken, removed),
        ValueRef::Stream(stream) => stream::write(writer, cause, before, stream, removed),
    }
}

fn pop(writer: &mut CommandWriter<'_>, name: &str, count: usize) {
    if count > 0 {
        writer.write(name, &[count.to_string().as_bytes()]);
    }
}

/// Whether LMPOP, ZMPOP or one of their blocking variants has this option after its keys.
fn has_option_after_keys(cause: Cause<'_>, word: &str) -> bool {
    let count_at = usize::from(cause.name.starts_with('b'));
    number(cause.arguments[count_at]).is_some_and(|keys| cause.says(count_at + 1 + keys, word))
}

fn of_list(writer: &mut CommandWriter<'_>, cause: Cause<'_>, list: &List, taken: usize) -> bool {
    let end_at = |position| if cause.says(position, "LEFT") { End::Left } else { End::Right };
    match cause.name {
        "lpop" | "blpop" => pop(writer, "LPOP", taken),
        "lmpop" | "blmpop" if has_option_after_keys(cause, "LEFT") => pop(writer, "LPOP", taken),
        "rpop" | "brpop" | "lmpop" | "blmpop" => pop(writer, "RPOP", taken),
        "lmove" | "blmove" => of_move(writer, cause, list, end_at(2), end_at(3)),
        "rpoplpush" | "brpoplpush" => of_move(writer, cause, list, End::Right, End::Left),
        _ => return false,
    }
    true
}

fn of_move(writer: &mut CommandWriter<'_>, cause: Cause<'_>, list: &List, from: End, to: End) {
    // Push first, so that a rotated list does not become empty and lose its TTL.
    if writer.key == cause.arguments[1] {
        let name = if to == End::Left { "LPUSH" } else { "RPUSH" };
        writer.write_many(name, list.peek(to).into_iter());
    }
    if writer.key == cause.arguments[0] {
        pop(writer, if from == End::Left { "LPOP" } else { "RPOP" }, 1);
    }
}

fn of_set(writer: &mut CommandWriter<'_>, cause: Cause<'_>, set: &Set) -> bool {
    let members = match (cause.name, cause.arguments) {
        ("spop", _) => {
            writer.write_many("SREM", cause.replied());
            return true;
        }
        ("smove", [_, _, member @ ..]) => member,
        ("saddex" | "sexpire" | "sexpireat" | "spexpire" | "spexpireat" | "spersist", words) => {
            let keyword = (1..words.len()).find(|position| cause.says(*position, "MEMBERS"));
            let members = keyword.and_then(|at| words[at + 2..].get(..number(words[at + 1])?));
            let Some(members) = members else { return false };
            members
        }
        _ => return false,
    };
    // Write the current state of each member that the command names.
    let present = || members.iter().filter(|member| set.contains(member));
    if matches!(cause.name, "smove" | "saddex") {
        writer.write_many("SADD", present());
    }
    writer.write_many("SREM", members.iter().filter(|member| !set.contains(member)));
    if set.as_fields().is_some() {
        present().for_each(|member| writer.write_member_deadline(member, set.deadline(member)));
    }
    true
}

/// Writes the current state of each field that the command names.
fn of_hash(writer: &mut CommandWriter<'_>, cause: Cause<'_>, hash: &Hash) -> bool {
    let listed = |width: usize| {
        let at = (1..cause.arguments.len()).find(|position| cause.says(*position, "FIELDS"))?;
        cause.arguments[at + 2..].get(..number(cause.arguments[at + 1])? * width)
    };
    let (named, step) = match cause.name {
        "hset" | "hmset" | "hsetnx" | "hincrby" | "hincrbyfloat" => (cause.arguments.get(1..), 2),
        "hsetex" => (listed(2), 2),
        "hexpire" | "hexpireat" | "hpexpire" | "hpexpireat" | "hpersist" | "hgetex" | "hgetdel" => {
            (listed(1), 1)
        }
        _ => return false,
    };
    let Some(named) = named else { return false };
    let fields = || named.iter().copied().step_by(step);
    // HSET also clears a field's TTL.
    writer
        .write_many("HSET", fields().filter_map(|field| Some([field, hash.get(field)?])).flatten());
    writer.write_many("HDEL", fields().filter(|field| !hash.contains(field)));
    for (field, at_ms) in fields().filter_map(|field| Some((field, hash.deadline(field)?))) {
        writer.write_field_deadline(field, at_ms);
    }
    true
}

fn of_sorted_set(
    writer: &mut CommandWriter<'_>,
    cause: Cause<'_>,
    sorted_set: &SortedSet,
    taken: usize,
    removed: &Removed,
) -> bool {
    match cause.name {
        "zadd" | "zincrby" | "geoadd" => {
            // Mistaking an option for a member is harmless: that member is just set to its current
            // score.
            let step = if cause.name == "geoadd" { 3 } else { 2 };
            let members = cause.arguments[1..].iter().rev().step_by(step);
            whole::write_scores(
                writer,
                members.filter_map(|it| Some((*it, sorted_set.score(it)?))),
            );
        }
        "zpopmin" | "bzpopmin" => pop(writer, "ZPOPMIN", taken),
        "zmpop" | "bzmpop" if has_option_after_keys(cause, "MIN") => pop(writer, "ZPOPMIN", taken),
        "zpopmax" | "bzpopmax" | "zmpop" | "bzmpop" => pop(writer, "ZPOPMAX", taken),
        "zremrangebylex" | "zremrangebyrank" | "zremrangebyscore" => {
            if let Removed::Ranks(ranks) = removed {
                let (first, last) = (ranks.start.to_string(), (ranks.end - 1).to_string());
                writer.write("ZREMRANGEBYRANK", &[first.as_bytes(), last.as_bytes()]);
            }
        }
        _ => return false,
    }
    true
}
