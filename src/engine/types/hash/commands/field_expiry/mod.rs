//! Commands for hash field expiry, and the parts that they share with those for set members.
//!
//! A field whose new deadline has already passed is removed immediately. A command that changes
//! nothing must not trigger WATCH, so each one checks before it writes.

pub(crate) mod syntax;

use syntax::{SetOptions, deadline, names};

use super::effects;
use crate::engine::base::bytes::is_word;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Parts;
use crate::engine::command::batch::Arguments;
use crate::engine::command::{CommandSpec, Docs, Flags, Keys, Members, access};
use crate::engine::handlers::Context;
use crate::engine::handlers::collection::notify_if_gone;
use crate::engine::handlers::options::TimeForm;
use crate::engine::types::expiring::Expiring;
use crate::engine::types::hash::{Hash, View};
use crate::engine::types::value::ValueRef;
use crate::numbers::Millis;

type Result<T = ()> = std::result::Result<T, CommandError>;

/// The reply of HEXPIRE, HTTL and HPERSIST for a field that does not exist.
const NO_FIELD: i64 = -2;
/// The reply of HTTL and HPERSIST for a field that does not expire.
const NO_DEADLINE: i64 = -1;

/// The names that a type's expiry commands use for keywords, errors and events.
pub(in crate::engine) trait Family: Expiring {
    const KEYWORD: &'static str;
    const NO_KEYWORD: CommandError;
    const COUNT_NOT_POSITIVE: CommandError;
    const COUNT_MISMATCH: CommandError;
    const CLASS: EventClasses;
    const EXPIRE_EVENT: &'static str;
    const PERSIST_EVENT: &'static str;
    const REMOVE_EVENT: &'static str;

    /// Checks that elements of the value may get deadlines, and charges for any conversion.
    fn admit_deadlines(&self, _: &Context<'_>) -> Result {
        Ok(())
    }
}

impl Family for Hash {
    const KEYWORD: &'static str = "FIELDS";
    const NO_KEYWORD: CommandError =
        CommandError::text("ERR Mandatory argument FIELDS is missing or not at the right position");
    const COUNT_NOT_POSITIVE: CommandError =
        CommandError::text("ERR Number of fields must be a positive integer");
    const COUNT_MISMATCH: CommandError =
        CommandError::text("ERR The `numfields` parameter must match the number of arguments");
    const CLASS: EventClasses = EventClasses::HASH;
    const EXPIRE_EVENT: &'static str = "hexpire";
    const PERSIST_EVENT: &'static str = "hpersist";
    const REMOVE_EVENT: &'static str = "hdel";
}

/// The deadline of a live element, if it has one. `None` if the element is missing or has expired.
pub(in crate::engine) fn live_deadline<K: Expiring>(
    value: Option<&K>,
    name: &[u8],
    clock_ms: Millis,
) -> Option<Option<Millis>> {
    let deadline = stored_deadline(value?, name)?;
    deadline.is_none_or(|at_ms| at_ms > clock_ms).then_some(deadline)
}

/// Like [`live_deadline`], but includes an expired element. It usually needs only one search.
fn stored_deadline<K: Expiring>(value: &K, name: &[u8]) -> Option<Option<Millis>> {
    let deadline = value.deadline(name);
    (deadline.is_some() || value.contains(name)).then_some(deadline)
}

fn view<'a>(context: &'a Context<'_>, key: &[u8]) -> Result<Option<View<'a>>> {
    context.keyspace.read_hash(context.database, key)
}

/// HEXPIRE's condition on the existing deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Condition {
    Always,
    IfNone,
    IfAny,
    IfLater,
    IfEarlier,
}

impl Condition {
    pub(crate) fn parse(arg: &[u8]) -> Option<Self> {
        match () {
            () if is_word(arg, "NX") => Some(Self::IfNone),
            () if is_word(arg, "XX") => Some(Self::IfAny),
            () if is_word(arg, "GT") => Some(Self::IfLater),
            () if is_word(arg, "LT") => Some(Self::IfEarlier),
            () => None,
        }
    }

    /// Whether the new deadline may replace the old one. A field without a TTL is treated as never
    /// expiring.
    fn allows(self, old_ms: Option<Millis>, new_ms: Millis) -> bool {
        match self {
            Self::Always => true,
            Self::IfNone => old_ms.is_none(),
            Self::IfAny => old_ms.is_some(),
            Self::IfLater => old_ms.is_some_and(|old_ms| new_ms > old_ms),
            Self::IfEarlier => old_ms.is_none_or(|old_ms| new_ms < old_ms),
        }
    }
}

/// The deadline and condition given to HEXPIRE.
#[derive(Clone, Copy)]
pub(in crate::engine) struct Expiry {
    pub(crate) condition: Condition,
    pub(crate) deadline: StoredDeadline,
    pub(crate) clock_ms: Millis,
}

impl Expiry {
    /// Whether a field with the deadline `old_ms` would change.
    fn applies(&self, old_ms: Option<Millis>) -> bool {
        self.condition.allows(old_ms, self.deadline.ms())
    }

    /// Raises the event for fields that got this deadline, or were removed because it has passed.
    fn notify<'n, K: Family>(
        &self,
        context: &Context<'_>,
        key: &[u8],
        names: impl IntoIterator<Item = &'n [u8]>,
    ) {
        if self.deadline.ms() > self.clock_ms {
            context.notify_fields(K::CLASS, K::EXPIRE_EVENT, key, names);
        } else {
            context.notify_fields(K::CLASS, K::REMOVE_EVENT, key, names);
            notify_if_gone(context, key);
        }
    }

    /// Updates the field if the condition holds, and returns HEXPIRE's result code for it.
    fn apply<K: Expiring>(&self, value: &mut K, name: &[u8]) -> i64 {
        let Some(old_ms) = stored_deadline(value, name) else { return NO_FIELD };
        if !self.applies(old_ms) {
            return 0;
        }
        if self.deadline.ms() > self.clock_ms {
            value.store_deadline(name, self.deadline);
            1
        } else {
            value.remove(name);
            2
        }
    }

    /// Updates the named elements of the key, and returns the result code for each.
    pub(crate) fn apply_all<K: Family>(
        &self,
        context: &mut Context<'_>,
        key: &[u8],
        names: &[&[u8]],
    ) -> Result<Vec<i64>> {
        let value = context.keyspace.read::<K>(context.database, key)?;
        let live = |name: &&[u8]| live_deadline(value, name, self.clock_ms);
        let changes = names.iter().filter_map(live).any(|old_ms| self.applies(old_ms));
        let Some(value) = value.filter(|_| changes) else {
            return Ok(names.iter().map(|name| live(name).map_or(NO_FIELD, |_| 0)).collect());
        };
        if self.deadline.ms() > self.clock_ms {
            value.admit_deadlines(context)?;
        }
        let apply = |value: &mut K| names.iter().map(|name| self.apply(value, name)).collect();
        let codes = context.keyspace.change_expiring(context.database, key, apply)?;
        let codes: Vec<i64> = codes.unwrap_or_default();
        self.notify::<K>(context, key, changed(names, &codes));
        Ok(codes)
    }
}

/// The names whose result codes say that they were changed or removed.
fn changed<'n>(names: &[&'n [u8]], codes: &[i64]) -> impl Iterator<Item = &'n [u8]> {
    names.iter().zip(codes).filter(|(_, code)| **code > 0).map(|(name, _)| *name)
}

fn hexpire(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    expire(context, arguments, TimeForm::SecondsFromNow, "hexpire")
}

fn hpexpire(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    expire(context, arguments, TimeForm::MillisFromNow, "hpexpire")
}

fn hexpireat(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    expire(context, arguments, TimeForm::UnixSeconds, "hexpireat")
}

fn hpexpireat(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    expire(context, arguments, TimeForm::UnixMillis, "hpexpireat")
}

fn expire(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    form: TimeForm,
    command: &'static str,
) -> Result {
    let key = arguments[0];
    // Redis checks the key's type before it parses the other arguments.
    view(context, key)?;
    let deadline = deadline(form, arguments[1], context, command)?;
    let (condition, fields) = syntax::expire(&arguments[2..])?;
    let expiry = Expiry { condition, deadline, clock_ms: context.keyspace.clock_ms() };
    let codes = expiry.apply_all::<Hash>(context, key, fields)?;
    write_integers(context, &codes);
    Ok(())
}

pub(in crate::engine) fn write_integers(context: &mut Context<'_>, numbers: &[i64]) {
    context.reply.array(numbers.len());
    numbers.iter().for_each(|number| context.reply.integer(*number));
}

fn httl(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    reply_deadlines::<Hash>(context, arguments, TimeForm::SecondsFromNow, "httl")
}

fn hpttl(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    reply_deadlines::<Hash>(context, arguments, TimeForm::MillisFromNow, "hpttl")
}

fn hexpiretime(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    reply_deadlines::<Hash>(context, arguments, TimeForm::UnixSeconds, "hexpiretime")
}

fn hpexpiretime(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    reply_deadlines::<Hash>(context, arguments, TimeForm::UnixMillis, "hpexpiretime")
}

pub(in crate::engine) fn reply_deadlines<K: Family>(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    form: TimeForm,
    command: &'static str,
) -> Result {
    let value = context.keyspace.read::<K>(context.database, arguments[0])?;
    let names = names::<K>(&arguments[1..], command, K::COUNT_NOT_POSITIVE)?;
    let (now_ms, clock_ms) = (context.now_ms, context.keyspace.clock_ms());
    let shown = |at_ms: Millis| match form {
        TimeForm::SecondsFromNow => at_ms.saturating_sub(now_ms).div_ceil(1000),
        TimeForm::MillisFromNow => at_ms.saturating_sub(now_ms),
        TimeForm::UnixSeconds => at_ms.div_ceil(1000),
        TimeForm::UnixMillis => at_ms,
    };
    context.reply.array(names.len());
    for name in names {
        context.reply.integer(match live_deadline(value, name, clock_ms) {
            None => NO_FIELD,
            Some(None) => NO_DEADLINE,
            Some(Some(at_ms)) => shown(at_ms) as i64,
        });
    }
    Ok(())
}

/// HPERSIST and SPERSIST, whose events have the same names.
pub(in crate::engine) fn persist<K: Family>(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result {
    let (key, clock_ms) = (arguments[0], context.keyspace.clock_ms());
    context.keyspace.read::<K>(context.database, key)?;
    let names = names::<K>(&arguments[1..], K::PERSIST_EVENT, K::COUNT_NOT_POSITIVE)?;
    let value = context.keyspace.read::<K>(context.database, key)?;
    let live = |name: &&[u8]| live_deadline(value, name, clock_ms);
    let codes: Vec<i64> = if names.iter().filter_map(live).any(|deadline| deadline.is_some()) {
        let persist = |value: &mut K, name: &[u8]| match value.contains(name) {
            false => NO_FIELD,
            true if value.clear_deadline(name) => 1,
            true => NO_DEADLINE,
        };
        let apply = |value: &mut K| names.iter().map(|name| persist(value, name)).collect();
        let codes = context.keyspace.change_expiring(context.database, key, apply)?;
        let codes: Vec<i64> = codes.unwrap_or_default();
        context.notify_fields(K::CLASS, K::PERSIST_EVENT, key, changed(names, &codes));
        codes
    } else {
        names.iter().map(|name| live(name).map_or(NO_FIELD, |_| NO_DEADLINE)).collect()
    };
    write_integers(context, &codes);
    Ok(())
}

/// The change that HGETEX makes to the fields that it reads.
#[derive(Clone, Copy)]
enum Touch {
    Nothing,
    Persist,
    Expire(Expiry),
}

impl Touch {
    fn changes(self, hash: &View<'_>, field: &[u8]) -> bool {
        match self {
            Self::Nothing => false,
            Self::Persist => hash.contains(field) && hash.deadline(field).is_some(),
            Self::Expire(_) => hash.contains(field),
        }
    }

    /// Returns whether the field was changed or removed.
    fn apply(self, hash: &mut Hash, field: &[u8]) -> bool {
        match self {
            Self::Nothing => false,
            Self::Persist => hash.clear_deadline(field),
            Self::Expire(expiry) => expiry.apply(hash, field) > 0,
        }
    }
}

fn hgetex(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let key = arguments[0];
    view(context, key)?;
    let (effect, fields) = syntax::hgetex(&arguments[1..], context)?;
    let clock_ms = context.keyspace.clock_ms();
    let touch = match effect {
        TtlEffect::Keep => Touch::Nothing,
        TtlEffect::Clear => Touch::Persist,
        TtlEffect::At(deadline) => {
            if deadline.ms() > clock_ms {
                context.check_growth()?;
            }
            Touch::Expire(Expiry { condition: Condition::Always, deadline, clock_ms })
        }
    };
    // A field that is named twice may be removed the first time and missing the second.
    read_and(context, key, fields, touch)
}

fn hgetdel(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let key = arguments[0];
    view(context, key)?;
    let fields = names::<Hash>(&arguments[1..], "hgetdel", Hash::COUNT_NOT_POSITIVE)?;
    let clock_ms = context.keyspace.clock_ms();
    let always = Expiry { condition: Condition::Always, deadline: StoredDeadline::NONE, clock_ms };
    read_and(context, key, fields, Touch::Expire(always))
}

/// Replies with the values of the fields, applying `touch` to each after reading it.
fn read_and(context: &mut Context<'_>, key: &[u8], fields: &[&[u8]], touch: Touch) -> Result {
    if matches!(touch, Touch::Expire(it) if it.deadline.ms() <= it.clock_ms) {
        context.check_pop(key, fields.len(), |value| {
            let ValueRef::Hash(hash) = context.keyspace.decoded(value) else { return None };
            Some((fields.len(), fields.iter().filter_map(|it| hash.get(it)).map(<[u8]>::len).sum()))
        })?;
    }
    let Context { keyspace, database, reply, .. } = &mut *context;
    reply.array(fields.len());
    let mut write = |value: Option<&[u8]>| match value {
        Some(value) => reply.bulk(value),
        None => reply.null(),
    };
    let hash = keyspace.read_hash(*database, key)?;
    match hash.filter(|hash| fields.iter().any(|field| touch.changes(hash, field))) {
        None => {
            fields.iter().for_each(|field| write(hash.and_then(|hash| hash.get(field))));
        }
        Some(_) => {
            let mut touched = Arguments::new();
            keyspace.change_hash(*database, key, |hash| {
                for field in fields {
                    write(hash.get(field));
                    touched.extend(touch.apply(hash, field).then_some(*field));
                }
            })?;
            match touch {
                Touch::Nothing => {}
                Touch::Persist => {
                    context.notify_fields(EventClasses::HASH, "hpersist", key, touched)
                }
                Touch::Expire(expiry) => expiry.notify::<Hash>(context, key, touched),
            }
        }
    }
    Ok(())
}

/// The effect of HSETEX and SADDEX on the deadlines of the elements that they set.
#[derive(Clone, Copy)]
pub(in crate::engine) enum TtlEffect {
    Clear,
    Keep,
    At(StoredDeadline),
}

/// The condition of HSETEX and SADDEX on the elements that they set, or on the key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) enum SetCondition {
    Always,
    /// None of them exist.
    IfNone,
    /// All of them exist.
    IfAll,
}

impl SetCondition {
    /// Whether the condition holds, given whether each element exists.
    pub(crate) fn holds(self, mut exist: impl Iterator<Item = bool>) -> bool {
        match self {
            Self::Always => true,
            Self::IfNone => !exist.any(|exists| exists),
            Self::IfAll => exist.all(|exists| exists),
        }
    }
}

fn hsetex(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (SetOptions { effect, of_key, of_fields }, pairs) =
        syntax::hsetex(&arguments[1..], context)?;
    let fate = effect.unwrap_or(TtlEffect::Clear);
    let hash = view(context, arguments[0])?;
    let is_there = |pair: &[&[u8]]| hash.is_some_and(|hash| hash.contains(pair[0]));
    let applies = of_key.holds([hash.is_some()].into_iter())
        && of_fields.holds(pairs.chunks_exact(2).map(is_there));
    if applies {
        let clock_ms = context.keyspace.clock_ms();
        context.keyspace.change_or_create_hash(context.database, arguments[0], |hash| {
            for pair in pairs.chunks_exact(2) {
                match fate {
                    TtlEffect::Clear => {
                        hash.set(pair[0], pair[1]);
                    }
                    TtlEffect::Keep => {
                        hash.set_value(pair[0], pair[1]);
                    }
                    TtlEffect::At(deadline) => {
                        hash.set_value(pair[0], pair[1]);
                        let condition = Condition::Always;
                        Expiry { condition, deadline, clock_ms }.apply(hash, pair[0]);
                    }
                }
            }
        })?;
        let fields = || pairs.chunks_exact(2).map(|pair| pair[0]);
        context.notify_fields(EventClasses::HASH, "hset", arguments[0], fields());
        if let TtlEffect::At(deadline) = fate {
            let condition = Condition::Always;
            Expiry { condition, deadline, clock_ms }.notify::<Hash>(
                context,
                arguments[0],
                fields(),
            );
        }
    }
    context.reply.integer(applies.into());
    Ok(())
}

const READ_FAST: Flags = Flags::READONLY.union(Flags::FAST);
const WRITE_FAST: Flags = Flags::WRITE.union(Flags::FAST);
const GROW_FAST: Flags = WRITE_FAST.union(Flags::DENYOOM);

const fn command(
    name: &'static str,
    arity: i16,
    flags: Flags,
    handler: crate::engine::command::EngineHandler,
    since: &'static str,
    summary: &'static str,
) -> CommandSpec {
    let docs = Docs::new("hash", since, "O(N) where N is the number of fields given.", summary);
    CommandSpec::engine(name, arity, flags, Keys::FIRST, handler, docs).members(Members::Each)
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    command("hexpire", -6, GROW_FAST, hexpire, "7.4.0",
        "Sets the TTL of hash fields in seconds.")
        .takes("key:key#0 seconds:integer condition:oneof?(nx:token='NX' xx:token='XX' \
            gt:token='GT' lt:token='LT') fields:block='FIELDS'(numfields:integer field:string*)")
        .uses(access::UPDATE).notifies(&["hexpire", "hdel", "del"])
        .costs(Plain).sends(Parts(effects::listed)).samples(&["k 100 FIELDS 1 {} | HSET k {} v"]),
    command("hexpireat", -6, GROW_FAST, hexpireat, "7.4.0",
        "Expires hash fields at a Unix time in seconds.")
        .takes("key:key#0 unix-time-seconds:time condition:oneof?(nx:token='NX' xx:token='XX' \
            gt:token='GT' lt:token='LT') fields:block='FIELDS'(numfields:integer field:string*)")
        .uses(access::UPDATE).notifies(&["hexpire", "hdel", "del"])
        .costs(Plain).sends(Parts(effects::listed)).samples(&["k 4000000000 FIELDS 1 1"]),
    command("hexpiretime", -5, READ_FAST, hexpiretime, "7.4.0",
        "Returns when hash fields expire, in Unix seconds.")
        .takes("key:key#0 fields:block='FIELDS'(numfields:integer field:string*)")
        .costs(Plain).samples(&["k FIELDS 1 1"]),
    command("hgetdel", -5, WRITE_FAST, hgetdel, "8.0.0",
        "Reads hash fields and deletes them.")
        .returns_data()
        .takes("key:key#0 fields:block='FIELDS'(numfields:integer field:string*)")
        .uses(access::TAKE).notifies(&["hdel", "del"])
        .costs(Plain).sends(Parts(effects::listed)).samples(&["k FIELDS 3 1 2 3"]),
    command("hgetex", -5, WRITE_FAST, hgetex, "8.0.0",
        "Reads hash fields and changes their TTL.")
        .returns_data()
        .takes("key:key#0 expiration:oneof?(seconds:integer='EX' milliseconds:integer='PX' \
            unix-time-seconds:time='EXAT' unix-time-milliseconds:time='PXAT' \
            persist:token='PERSIST') fields:block='FIELDS'(numfields:integer field:string*)")
        .notifies(&["hexpire", "hpersist", "hdel", "del"])
        .changes_with(&["EX", "PX", "EXAT", "PXAT", "PERSIST"]).costs(Plain)
        .sends(Parts(effects::listed))
        .samples(&["h{} EX 100 FIELDS 1 f | HSET h{} f v", "k PERSIST FIELDS 1 1"]),
    command("hpersist", -5, WRITE_FAST, persist::<Hash>, "7.4.0",
        "Removes the TTL of hash fields.")
        .takes("key:key#0 fields:block='FIELDS'(numfields:integer field:string*)")
        .uses(access::UPDATE).notifies(&["hpersist"])
        .costs(Plain).sends(Parts(effects::listed)).samples(&["k FIELDS 1 1"]),
    command("hpexpire", -6, GROW_FAST, hpexpire, "7.4.0",
        "Sets the TTL of hash fields in milliseconds.")
        .takes("key:key#0 milliseconds:integer condition:oneof?(nx:token='NX' xx:token='XX' \
            gt:token='GT' lt:token='LT') fields:block='FIELDS'(numfields:integer field:string*)")
        .uses(access::UPDATE).notifies(&["hexpire", "hdel", "del"])
        .costs(Plain).sends(Parts(effects::listed)).samples(&["k 100 FIELDS 1 1"]),
    command("hpexpireat", -6, GROW_FAST, hpexpireat, "7.4.0",
        "Expires hash fields at a Unix time in milliseconds.")
        .takes("key:key#0 unix-time-milliseconds:time condition:oneof?(nx:token='NX' \
            xx:token='XX' gt:token='GT' lt:token='LT') fields:block='FIELDS'(numfields:integer \
            field:string*)")
        .uses(access::UPDATE).notifies(&["hexpire", "hdel", "del"])
        .in_effects().costs(Plain).sends(Parts(effects::listed)).samples(&["k 1 FIELDS 1 1"]),
    command("hpexpiretime", -5, READ_FAST, hpexpiretime, "7.4.0",
        "Returns when hash fields expire, in Unix milliseconds.")
        .takes("key:key#0 fields:block='FIELDS'(numfields:integer field:string*)")
        .costs(Plain).samples(&["k FIELDS 1 1"]),
    command("hpttl", -5, READ_FAST, hpttl, "7.4.0",
        "Returns the TTL of hash fields in milliseconds.")
        .takes("key:key#0 fields:block='FIELDS'(numfields:integer field:string*)")
        .costs(Plain).samples(&["k FIELDS 1 1"]),
    command("hsetex", -6, GROW_FAST, hsetex, "8.0.0",
        "Sets hash fields together with their TTL.")
        .takes("key:key#0 key-condition:oneof?(nx:token='NX' xx:token='XX') \
            condition:oneof?(fnx:token='FNX' fxx:token='FXX') \
            expiration:oneof?(seconds:integer='EX' milliseconds:integer='PX' \
            unix-time-seconds:time='EXAT' unix-time-milliseconds:time='PXAT' \
            keepttl:token='KEEPTTL') fields:block='FIELDS'(numfields:integer \
            data:block*(field:string value:string))")
        .uses(access::UPDATE).notifies(&["hset", "hexpire", "hdel", "del"])
        .members(Members::BeforeValues).costs(Plain).sends(Parts(effects::listed_pairs))
        .samples(&["k EX 100 FIELDS 1 f v", "k KEEPTTL FIELDS 1 1 v"]),
    command("httl", -5, READ_FAST, httl, "7.4.0", "Returns the TTL of hash fields in seconds.")
        .takes("key:key#0 fields:block='FIELDS'(numfields:integer field:string*)")
        .costs(Plain).samples(&["k FIELDS 1 1"]),
];

#[cfg(test)]
mod tests;
