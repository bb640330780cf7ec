//! Set commands. Reads see only live members, and a write first removes the expired ones.

mod cardinality;
mod effects;
mod member_expiry;

use std::collections::BTreeSet;
use std::ptr;

use self::cardinality::{sdiffcard, sintercard, sunioncard};
use crate::base::random::Random;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::integer;
use crate::engine::base::reply::Reply;
use crate::engine::base::work::{Work, steps_of_bytes};
use crate::engine::command::Cost::{Bounded, Linear, Metered, Plain, Product};
use crate::engine::command::Effect::{Parts, Verbatim, Whole};
use crate::engine::command::{CommandSpec, Docs, Family, Flags, KeySpec, Keys, Members, access};
use crate::engine::handlers::Context;
use crate::engine::handlers::collection::{
    Matches, Picks, ScanOptions, begin_scan, notify_taken, parse_cursor,
};
use crate::engine::handlers::context::budget::Room;
use crate::engine::handlers::cost;
use crate::engine::handlers::cost::is_merged;
use crate::engine::handlers::cursor::CursorTag;
use crate::engine::keyspace::Keyspace;
use crate::engine::types::hash::commands::field_expiry::Family as _;
use crate::engine::types::set::{Builder, Member, Set, SetEncoding, View};
use crate::engine::types::value::Value;
use crate::engine::types::value::ValueRef;
use crate::level::Feature;

type Result<T = ()> = std::result::Result<T, CommandError>;

fn read<'a>(context: &'a Context<'_>, key: &[u8]) -> Result<Option<View<'a>>> {
    context.keyspace.read_set(context.database, key)
}

fn sadd(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, members) = (arguments[0], &arguments[1..]);
    let set = read(context, key)?;
    // If no member is added, WATCH must not see a change.
    if set.is_some_and(|set| members.iter().all(|member| set.contains(member))) {
        context.reply.integer(0);
        return Ok(());
    }
    let add = |set: &mut Set| members.iter().filter(|member| set.add(member)).count();
    let added = context.keyspace.change_or_create_expiring(context.database, key, add)?;
    context.reply.count(added);
    context.notify(EventClasses::SET, "sadd", key);
    Ok(())
}

fn srem(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, members) = (arguments[0], &arguments[1..]);
    let set = read(context, key)?;
    if !set.is_some_and(|set| members.iter().any(|member| set.contains(member))) {
        context.reply.integer(0);
        return Ok(());
    }
    let remove = |set: &mut Set| members.iter().filter(|member| set.remove(member)).count();
    let removed = context.keyspace.change_expiring(context.database, key, remove)?;
    notify_taken(context, EventClasses::SET, "srem", key);
    context.reply.count(removed.unwrap_or(0));
    Ok(())
}

fn scard(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let len = read(context, arguments[0])?.map_or(0, View::len);
    context.reply.count(len);
    Ok(())
}

fn sismember(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let is_there = read(context, arguments[0])?.is_some_and(|set| set.contains(arguments[1]));
    context.reply.integer(i64::from(is_there));
    Ok(())
}

fn smismember(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let set = context.keyspace.read_set(context.database, arguments[0])?;
    context.reply.array(arguments.len() - 1);
    for member in &arguments[1..] {
        context.reply.integer(i64::from(set.is_some_and(|set| set.contains(member))));
    }
    Ok(())
}

fn smembers(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let set = context.keyspace.read_set(context.database, arguments[0])?;
    context.reply.set(set.map_or(0, View::len));
    set.into_iter().flat_map(View::iter).for_each(|member| context.reply.bulk(&member));
    Ok(())
}

fn smove(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let [source, target, member] = *arguments else {
        return Err(CommandError::Arity("smove".into()));
    };
    let Some(set) = read(context, source)? else {
        context.reply.integer(0);
        return Ok(());
    };
    let (is_there, deadline) = (set.contains(member), set.stored().stored_deadline(member));
    let old_target = read(context, target)?;
    if is_there && source != target {
        context.check_growth()?;
        if let Some(set) = old_target.filter(|_| deadline.is_some()) {
            set.stored().admit_deadlines(context)?;
        }
        let remove = |set: &mut Set| set.remove(member);
        context.keyspace.change_expiring(context.database, source, remove)?;
        notify_taken(context, EventClasses::SET, "srem", source);
        receive(context, target, member, deadline)?;
    }
    context.reply.integer(i64::from(is_there));
    Ok(())
}

/// Adds the member that SMOVE has taken. Its TTL, or lack of one, replaces any that it has here.
fn receive(
    context: &mut Context<'_>,
    key: &[u8],
    member: &[u8],
    deadline: Option<StoredDeadline>,
) -> Result {
    let set = read(context, key)?.filter(|set| set.contains(member));
    let (is_new, old) = (set.is_none(), set.and_then(|set| set.stored().stored_deadline(member)));
    if !is_new && old == deadline {
        return Ok(());
    }
    context.keyspace.change_or_create_expiring(context.database, key, |set: &mut Set| {
        set.add(member);
        match deadline {
            Some(deadline) => set.store_deadline(member, deadline),
            None => set.clear_deadline(member),
        }
    })?;
    if is_new {
        context.notify(EventClasses::SET, "sadd", key);
    }
    if old.map(StoredDeadline::ms) != deadline.map(StoredDeadline::ms) {
        let event = if deadline.is_some() { Set::EXPIRE_EVENT } else { Set::PERSIST_EVENT };
        context.notify(EventClasses::SET, event, key);
    }
    Ok(())
}

fn spop(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let key = arguments[0];
    match arguments[1..] {
        [] => spop_one(context, key),
        [count] => {
            let count = integer(count).ok().and_then(|count| usize::try_from(count).ok());
            spop_count(context, key, count.ok_or(CommandError::MustBePositive)?)
        }
        _ => Err(CommandError::Syntax),
    }
}

/// Removes a random member and replies with it. Precondition: the set is not empty.
fn pop(set: &mut Set, random: &mut Random, reply: &mut Reply) {
    let index = random.below(set.len());
    reply.bulk(&set.at(index).expect("invariant: the index is below the length"));
    set.remove_at(index);
}

fn spop_one(context: &mut Context<'_>, key: &[u8]) -> Result {
    let Context { keyspace, database, reply, random, .. } = &mut *context;
    match keyspace.change_expiring(*database, key, |set| pop(set, random, reply))? {
        Some(()) => notify_taken(context, EventClasses::SET, "spop", key),
        None => context.reply.null(),
    }
    Ok(())
}

fn spop_count(context: &mut Context<'_>, key: &[u8], count: usize) -> Result {
    /// An undo step, beyond the accounted size of its member.
    const STEP_BYTES: usize = 64;
    let len = read(context, key)?.filter(|_| count > 0).map_or(0, View::len);
    let count = count.min(len);
    // The members are random, so their mean size has to do.
    context.check_pop(key, count, |value| match value {
        ValueRef::Set(set) => Some((count, value.logical_bytes() / set.len().max(1) * count)),
        _ => None,
    })?;
    if count < len && context.level.has(Feature::ExactCharges) {
        context.reserve_undo(count * STEP_BYTES)?;
    }
    context.reply.set(count);
    if count == 0 {
        return Ok(());
    }
    let Context { keyspace, database, reply, random, .. } = &mut *context;
    let takes_all = keyspace.change_expiring(*database, key, |set: &mut Set| {
        let takes_all = count == set.len();
        if takes_all {
            set.iter().for_each(|member| reply.bulk(&member));
        } else {
            (0..count).for_each(|_| pop(set, random, reply));
        }
        takes_all
    })?;
    if takes_all == Some(true) {
        keyspace.remove(*database, key);
    }
    notify_taken(context, EventClasses::SET, "spop", key);
    Ok(())
}

fn srandmember(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let picks = match arguments[1..] {
        [] => None,
        [count] => Some(Picks::parse(count)?),
        _ => return Err(CommandError::Syntax),
    };
    let Some(set) = context.keyspace.read_set(context.database, arguments[0])? else {
        match picks {
            None => context.reply.null(),
            Some(_) => context.reply.array(0),
        }
        return Ok(());
    };
    let len = set.len();
    if set.hides_some() && !context.level.has(Feature::ExactCharges) {
        context.room().check_growing(len * size_of::<Member<'_>>())?;
    }
    let live = set.live_positions();
    let at = |index: usize| set.stored().at(live.get(index)?);
    match picks {
        None => {
            let member = at(context.random.below(len));
            context.reply.bulk(&member.expect("invariant: the index is below the length"));
        }
        Some(picks) => {
            let indices = picks.draw(context.random, len);
            context.reply.array(indices.len());
            indices.filter_map(at).for_each(|member| context.reply.bulk(&member));
        }
    }
    Ok(())
}

fn sscan(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let tag = CursorTag::of_key(context, arguments[0]);
    let cursor = tag.resume(parse_cursor(arguments[1])?);
    let Some(set) = context.keyspace.read_set(context.database, arguments[0])? else {
        begin_scan(context.reply, 0, 0);
        return Ok(());
    };
    let options = ScanOptions::parse(&arguments[2..], None)?;
    let (next, members) = set.scan(cursor, options.count);
    let mut matcher = context.matcher(options.pattern);
    let mut matches = Matches::default();
    members.for_each(|member| matches.push(matcher.matches(&member)));
    matcher.finish(&context.request.work)?;
    begin_scan(context.reply, tag.attach(next), matches.count());
    let mut is_match = matches.into_filter();
    let found = set.scan(cursor, options.count).1.filter(|_| is_match());
    found.for_each(|member| context.reply.bulk(&member));
    Ok(())
}

/// The sets at the keys, with `None` for missing keys. Every key is checked, so a wrong type is
/// always an error.
fn read_sets<'a>(
    keyspace: &'a Keyspace,
    database: u8,
    keys: &[&[u8]],
) -> Result<Vec<Option<View<'a>>>> {
    keys.iter().map(|key| keyspace.read_set(database, key)).collect()
}

/// The members common to all sets, in the order of the set that stores the fewest.
fn intersection<'a>(
    sets: &[Option<View<'a>>],
    work: &'a Work,
) -> impl Iterator<Item = Member<'a>> + use<'a> {
    let sets = smallest_first(sets);
    let smallest = sets.first().copied().into_iter().flat_map(View::iter);
    if let Some(set) = sets.first().filter(|set| set.hides_some()) {
        work.add(2 * set.stored().len() as u64);
    }
    smallest.filter(move |member| {
        let (is_common, visited) = is_in_others(&sets, |set| set.contains(member));
        work.add(visited * (1 + steps_of_bytes(member.len())));
        is_common
    })
}

/// Empty if one of the sets is missing.
fn smallest_first<'a>(sets: &[Option<View<'a>>]) -> Vec<View<'a>> {
    let mut sets = sets.iter().copied().collect::<Option<Vec<View<'_>>>>().unwrap_or_default();
    sets.sort_by_key(|set| set.stored().len());
    sets
}

/// Whether all sets have a member of the first, and the number of sets to charge for.
#[inline(always)]
fn is_in_others(sets: &[View<'_>], has_it: impl Fn(View<'_>) -> bool) -> (bool, u64) {
    let is_first = |set: &View<'_>| ptr::eq(set.stored(), sets[0].stored());
    let missing = sets[1..].iter().position(|it| !is_first(it) && !has_it(*it));
    (missing.is_none(), missing.map_or(sets.len(), |at| at + 1) as u64)
}

/// The members of the first set that no other one has.
fn difference<'a>(
    sets: &[Option<View<'a>>],
    room: Room,
) -> Result<impl Iterator<Item = Member<'a>>> {
    let (first, mut seen) = (sets.first().copied().flatten(), BTreeSet::new());
    let others = sets.iter().skip(1).flatten().copied();
    let others = others.filter(|set| seen.insert(ptr::from_ref(set.stored())));
    let first_len = first.map_or(0, |set| set.stored().len());
    let (small, large): (Vec<View<'_>>, Vec<View<'_>>) =
        others.partition(|other| is_merged(other.stored().len(), first_len));
    let mut merged = collect(small.into_iter().flat_map(View::iter), room)?;
    merged.make_table();
    Ok(first.into_iter().flat_map(View::iter).filter(move |member| {
        !merged.contains(member) && !large.iter().any(|other| other.contains(member))
    }))
}

/// The members of all sets, possibly with duplicates.
fn union<'a>(sets: &[Option<View<'a>>]) -> impl Iterator<Item = Member<'a>> {
    sets.iter().flatten().flat_map(|set| set.iter())
}

fn collect<'a>(members: impl Iterator<Item = Member<'a>>, room: Room) -> Result<Set> {
    let mut set = Set::default();
    let mut builder = Builder::new(&mut set);
    for (len, member) in members.enumerate() {
        room.check_members(len, builder.bytes() + member.len())?;
        builder.add(&member);
    }
    drop(builder);
    Ok(set)
}

fn write_members(reply: &mut Reply, members: &[Member<'_>]) {
    reply.set(members.len());
    members.iter().for_each(|member| reply.bulk(member));
}

/// Stores `set` at the key and replies with its size. An empty set deletes the key instead.
fn store(context: &mut Context<'_>, key: &[u8], set: Set, event: &'static str) {
    context.request.work.add_result(set.len(), set.bytes());
    context.reply.count(set.len());
    if !set.is_empty() {
        context.keyspace.insert(context.database, key, Value::Set(set));
        context.notify(EventClasses::SET, event, key);
    } else if context.keyspace.remove(context.database, key) {
        context.notify(EventClasses::GENERIC, "del", key);
    }
}

fn sinter(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let sets = read_sets(context.keyspace, context.database, arguments)?;
    let members = context.room().collect(intersection(&sets, &context.request.work))?;
    write_members(context.reply, &members);
    Ok(())
}

fn sinterstore(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let sets = read_sets(context.keyspace, context.database, &arguments[1..])?;
    let set = collect(intersection(&sets, &context.request.work), context.room())?;
    store(context, arguments[0], set, "sinterstore");
    Ok(())
}

fn sdiff(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let sets = read_sets(context.keyspace, context.database, arguments)?;
    let members = context.room().collect(difference(&sets, context.room())?)?;
    write_members(context.reply, &members);
    Ok(())
}

fn sdiffstore(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let sets = read_sets(context.keyspace, context.database, &arguments[1..])?;
    let set = collect(difference(&sets, context.room())?, context.room())?;
    store(context, arguments[0], set, "sdiffstore");
    Ok(())
}

fn sunion(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let sets = read_sets(context.keyspace, context.database, arguments)?;
    // The largest set is not copied, unless it is compact: Redis then has a predictable order.
    let is_table = |set: &View<'_>| set.stored().encoding() == SetEncoding::Hashtable;
    let largest = sets.iter().flatten().copied().max_by_key(|set| set.stored().len());
    let largest = largest.filter(|set| is_table(set) && context.level.has(Feature::ExactCharges));
    let is_other = |set: &&View<'_>| largest.is_none_or(|it| !ptr::eq(it.stored(), set.stored()));
    let others = sets.iter().flatten().filter(is_other).flat_map(|set| set.iter());
    let rest = others.filter(|member| !largest.is_some_and(|set| set.contains(member)));
    let rest = collect(rest, context.room())?;
    context.reply.set(largest.map_or(0, View::len) + rest.len());
    let members = largest.into_iter().flat_map(View::iter).chain(rest.iter());
    members.for_each(|member| context.reply.bulk(&member));
    Ok(())
}

fn sunionstore(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let sets = read_sets(context.keyspace, context.database, &arguments[1..])?;
    let set = collect(union(&sets), context.room())?;
    store(context, arguments[0], set, "sunionstore");
    Ok(())
}

const READ_FAST: Flags = Flags::READONLY.union(Flags::FAST);
const WRITE_FAST: Flags = Flags::WRITE.union(Flags::FAST);
const GROW: Flags = Flags::WRITE.union(Flags::DENYOOM);
const GROW_FAST: Flags = GROW.union(Flags::FAST);
const READ_MOVABLE: Flags = Flags::READONLY.union(Flags::MOVABLE_KEYS);
const TWO_KEYS: Keys = Keys { first: 1, last: 2, step: 1 };

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("set", since, complexity, summary)
}

const PER_MEMBER: &str = "O(N) where N is the number of members given.";
const PER_SIZE: &str = "O(N) where N is the number of members in the set.";
const PER_TOTAL: &str = "O(N) where N is the number of members of all sets together.";
const PER_RETURNED: &str = "O(N) where N is the number of members returned.";
const PER_SMALLEST: &str =
    "O(N*M) where N is the number of members of the smallest set and M the number of sets.";
const PER_CALL: &str = "O(1) for every call. O(N) for all calls of one iteration.";

pub(in crate::engine) static FAMILY: Family = Family::new(
    &[COMMANDS, member_expiry::COMMANDS],
    &["SADD k {} -{} {}000 -{}000", "SADD k {} m{}", "SADD k {} m{} | SEXPIRE k 900 MEMBERS 2 1 2"],
);

#[rustfmt::skip]
static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("sadd", -3, GROW_FAST, Keys::FIRST, sadd,
        docs("1.0.0", PER_MEMBER, "Adds members, creating the set if needed."))
        .takes("key:key#0 member:string*")
        .uses(access::INSERT).notifies(&["sadd"]).members(Members::Each)
        .costs(Plain).sends(Verbatim).samples(&["k new"]),
    CommandSpec::engine("scard", 2, READ_FAST, Keys::FIRST, scard,
        docs("1.0.0", "O(1)", "Counts the members."))
        .takes("key:key#0")
        .uses(access::LOOK).costs(Linear(cost::expired_fields)).samples(&["k"]),
    CommandSpec::engine("sdiff", -2, Flags::READONLY, Keys::ALL, sdiff,
        docs("1.0.0", PER_TOTAL, "Reads the members of a set that other sets lack."))
        .takes("key:key#0*")
        .unordered().costs(Product(cost::difference)).samples(&["k"]),
    CommandSpec::engine("sdiffcard", -3, READ_MOVABLE, Keys::NONE, sdiffcard,
        docs("8.10.0", PER_TOTAL, "Counts the members of a set that other sets lack."))
        .takes("numkeys:integer key:key#0* limit:integer?='LIMIT'")
        .keys_at(&[KeySpec::counted(1, access::READ)])
        .costs(Product(|it, args| cost::difference(it, cost::counted(args)))).samples(&["1 k"]),
    CommandSpec::engine("sdiffstore", -3, GROW, Keys::ALL, sdiffstore,
        docs("1.0.0", PER_TOTAL, "Stores the members of a set that other sets lack."))
        .takes("destination:key#0 key:key#1*")
        .keys_at(&[KeySpec::at(1, access::OVERWRITE), KeySpec::rest(2, access::READ)]).misses()
        .notifies(&["sdiffstore", "del"])
        .amplifies().costs(Product(|it, args| cost::difference(it, &args[1..]))).sends(Whole)
        .samples(&["new k"]),
    CommandSpec::engine("sinter", -2, Flags::READONLY, Keys::ALL, sinter,
        docs("1.0.0", PER_SMALLEST, "Reads the members that all sets have."))
        .takes("key:key#0*")
        .unordered().costs(Bounded(cost::intersection)).samples(&["k"]),
    CommandSpec::engine("sintercard", -3, READ_MOVABLE, Keys::NONE, sintercard,
        docs("7.0.0", PER_SMALLEST, "Counts the members that all sets have."))
        .takes("numkeys:integer key:key#0* limit:integer?='LIMIT'")
        .keys_at(&[KeySpec::counted(1, access::READ)])
        .costs(Bounded(|it, args| cost::intersection(it, cost::counted(args)))).samples(&["1 k"]),
    CommandSpec::engine("sinterstore", -3, GROW, Keys::ALL, sinterstore,
        docs("1.0.0", PER_SMALLEST, "Stores the members that all sets have."))
        .takes("destination:key#0 key:key#1*")
        .keys_at(&[KeySpec::at(1, access::UPDATE), KeySpec::rest(2, access::READ)]).misses()
        .notifies(&["sinterstore", "del"])
        .amplifies().costs(Bounded(|it, args| cost::intersection(it, &args[1..]))).sends(Whole)
        .samples(&["l k k | RPUSH l 1"]),
    CommandSpec::engine("sismember", 3, READ_FAST, Keys::FIRST, sismember,
        docs("1.0.0", "O(1)", "Checks whether a member is in the set."))
        .takes("key:key#0 member:string")
        .uses(access::LOOK).members(Members::Each).costs(Plain).samples(&["k 1"]),
    CommandSpec::engine("smembers", 2, Flags::READONLY, Keys::FIRST, smembers,
        docs("1.0.0", PER_SIZE, "Reads all members."))
        .takes("key:key#0")
        .unordered().costs(Linear(cost::expired_fields)).samples(&["k"]),
    CommandSpec::engine("smismember", -3, READ_FAST, Keys::FIRST, smismember,
        docs("6.2.0", PER_MEMBER, "Checks which of several members are in the set."))
        .takes("key:key#0 member:string*")
        .members(Members::Each).costs(Plain).samples(&["k 1"]),
    CommandSpec::engine("smove", 4, WRITE_FAST, TWO_KEYS, smove,
        docs("1.0.0", "O(1)", "Moves a member from one set to another."))
        .takes("source:key#0 destination:key#1 member:string")
        .keys_at(&[KeySpec::at(1, access::TAKE), KeySpec::at(2, access::INSERT)])
        .notifies(&["srem", "sadd", "sexpire", "spersist", "del"])
        .amplifies().costs(Plain).sends(Parts(effects::moved)).samples(&["k new {} | SADD k {}"]),
    CommandSpec::engine("spop", -2, WRITE_FAST, Keys::FIRST, spop,
        docs("1.0.0", PER_RETURNED, "Removes and returns random members."))
        .returns_data()
        .takes("key:key#0 count:integer?^3.2.0")
        .uses(access::TAKE).varies().notifies(&["spop", "del"])
        .costs(Plain).sends(Parts(effects::popped)).samples(&["k"]),
    CommandSpec::engine("srandmember", -2, Flags::READONLY, Keys::FIRST, srandmember,
        docs("1.0.0", PER_RETURNED, "Picks members at random."))
        .takes("key:key#0 count:integer?^2.6.0")
        .varies().costs(Linear(cost::picks)).samples(&["k"]),
    CommandSpec::engine("srem", -3, WRITE_FAST, Keys::FIRST, srem,
        docs("1.0.0", PER_MEMBER, "Removes members, and the set once it is empty."))
        .takes("key:key#0 member:string*")
        .uses(access::DELETE).notifies(&["srem", "del"]).members(Members::Each)
        .costs(Plain).sends(Verbatim).samples(&["k 1 2 3"]),
    CommandSpec::engine("sscan", -3, Flags::READONLY, Keys::FIRST, sscan,
        docs("2.8.0", PER_CALL, "Scans a set with a cursor."))
        .takes("key:key#0 cursor:integer pattern:pattern?='MATCH' count:integer?='COUNT'")
        .varies().costs(Metered).samples(&["k 1"]),
    CommandSpec::engine("sunion", -2, Flags::READONLY, Keys::ALL, sunion,
        docs("1.0.0", PER_TOTAL, "Reads the members that are in any of the sets."))
        .takes("key:key#0*")
        .unordered().costs(Product(cost::union)).samples(&["k"]),
    CommandSpec::engine("sunioncard", -3, READ_MOVABLE, Keys::NONE, sunioncard,
        docs("8.10.0", PER_TOTAL, "Counts the members that are in any of the sets."))
        .takes("numkeys:integer key:key#0* approx:token?='APPROX' limit:integer?='LIMIT'")
        .keys_at(&[KeySpec::counted(1, access::READ)])
        .costs(Bounded(|it, args| cost::union(it, cost::counted(args))))
        .samples(&["2 k k", "1 k APPROX"]),
    CommandSpec::engine("sunionstore", -3, GROW, Keys::ALL, sunionstore,
        docs("1.0.0", PER_TOTAL, "Stores the members that are in any of the sets."))
        .takes("destination:key#0 key:key#1*")
        .keys_at(&[KeySpec::at(1, access::OVERWRITE), KeySpec::rest(2, access::READ)]).misses()
        .notifies(&["sunionstore", "del"])
        .amplifies()
        .costs(Product(|it, args| cost::union(it, &args[1..]))).sends(Whole).samples(&["new k"]),
];

#[cfg(test)]
mod tests;
