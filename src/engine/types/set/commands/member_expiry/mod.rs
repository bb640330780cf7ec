//! Commands for set member expiry, with the syntax of Redis 8.12. They mirror those for hash
//! fields, and share their code in [`crate::engine::types::hash::commands::field_expiry`].

use super::effects;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Parts;
use crate::engine::command::{CommandSpec, Docs, EngineHandler, Flags, Keys, Members, access};
use crate::engine::handlers::Context;
use crate::engine::handlers::options::TimeForm;
use crate::engine::types::hash::commands::field_expiry::syntax::{
    KEEPTTL, List, SEVERAL_CONDITIONS, TOO_FEW, deadline,
};
use crate::engine::types::hash::commands::field_expiry::{
    Condition, Expiry, Family, SetCondition, TtlEffect, live_deadline, persist, reply_deadlines,
    write_integers,
};
use crate::engine::types::set::Set;
use crate::level::Feature;

type Result<T = ()> = std::result::Result<T, CommandError>;

impl Family for Set {
    const KEYWORD: &'static str = "MEMBERS";
    const NO_KEYWORD: CommandError = CommandError::text(
        "ERR Mandatory argument MEMBERS is missing or not at the right position",
    );
    const COUNT_NOT_POSITIVE: CommandError =
        CommandError::text("ERR Number of members must be a positive integer");
    const COUNT_MISMATCH: CommandError =
        CommandError::text("ERR The `nummembers` parameter must match the number of arguments");
    const CLASS: EventClasses = EventClasses::SET;
    const EXPIRE_EVENT: &'static str = "sexpire";
    const PERSIST_EVENT: &'static str = "spersist";
    const REMOVE_EVENT: &'static str = "srem";

    /// The first TTL converts the set, which copies only a compact one.
    fn admit_deadlines(&self, context: &Context<'_>) -> Result {
        if self.as_fields().is_none() {
            if !context.level.has(Feature::ExactCharges) {
                context.room().check_growing(self.bytes())?;
            }
            context.request.work.add_result(self.len(), self.bytes());
        }
        Ok(())
    }
}

/// The form of `MEMBERS <count> member ...`.
fn list(bad_count: &'static str) -> List {
    List { width: 1, bad_count: CommandError::text(bad_count), truncated: (1, TOO_FEW) }
}

fn expire(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    form: TimeForm,
    command: &'static str,
) -> Result {
    let deadline = deadline(form, arguments[1], context, command)?;
    let mut condition = Condition::Always;
    let bad_count = "ERR Parameter `numMembers` should be greater than 0";
    let members = list(bad_count).among::<Set>(&arguments[2..], |args| {
        let Some(new) = Condition::parse(args[0]) else { return Ok(None) };
        if ![Condition::Always, new].contains(&condition) {
            return Err(SEVERAL_CONDITIONS);
        }
        condition = new;
        Ok(Some(&args[1..]))
    })?;
    let expiry = Expiry { condition, deadline, clock_ms: context.keyspace.clock_ms() };
    let codes = expiry.apply_all::<Set>(context, arguments[0], members)?;
    write_integers(context, &codes);
    Ok(())
}

/// Replies with 1 if any member was added, updated or removed, and otherwise with 0.
fn saddex(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, mut effect, mut condition) = (arguments[0], None, None);
    let members = list("ERR invalid number of members").among::<Set>(&arguments[1..], |args| {
        let new = match args[0] {
            word if is_word(word, "MNX") => SetCondition::IfNone,
            word if is_word(word, "MXX") => SetCondition::IfAll,
            _ => return TtlEffect::parse(&mut effect, args, KEEPTTL, context, "saddex"),
        };
        if condition.replace(new).is_some() {
            let text = "ERR Only one of MXX or MNX arguments can be specified";
            return Err(CommandError::text(text));
        }
        Ok(Some(&args[1..]))
    })?;
    let clock_ms = context.keyspace.clock_ms();
    let set = context.keyspace.read::<Set>(context.database, key)?;
    let mut deadlines = members.iter().map(|member| live_deadline(set, member, clock_ms));
    let holds = condition.is_none_or(|it| it.holds(deadlines.clone().map(|live| live.is_some())));
    let effect = effect.unwrap_or(TtlEffect::Clear);
    let changes = holds
        && match effect {
            TtlEffect::Clear => deadlines.any(|live| live != Some(None)),
            TtlEffect::Keep => deadlines.any(|live| live.is_none()),
            TtlEffect::At(deadline) => {
                deadline.ms() > clock_ms || deadlines.any(|live| live.is_some())
            }
        };
    match effect {
        _ if !changes => {}
        TtlEffect::At(deadline) if deadline.ms() <= clock_ms => {
            let expiry = Expiry { condition: Condition::Always, deadline, clock_ms };
            expiry.apply_all::<Set>(context, key, members)?;
        }
        _ => {
            if let (Some(set), TtlEffect::At(_)) = (set, effect) {
                set.admit_deadlines(context)?;
            }
            add(context, key, members, effect)?;
        }
    }
    context.reply.integer(changes.into());
    Ok(())
}

/// Precondition: a new deadline is in the future.
fn add(context: &mut Context<'_>, key: &[u8], members: &[&[u8]], effect: TtlEffect) -> Result {
    let (mut has_added, mut has_persisted) = (false, false);
    context.keyspace.change_or_create_expiring(context.database, key, |set: &mut Set| {
        for member in members {
            has_added |= set.add(member);
            match effect {
                TtlEffect::Clear => has_persisted |= set.clear_deadline(member),
                TtlEffect::Keep => {}
                TtlEffect::At(deadline) => _ = set.store_deadline(member, deadline),
            }
        }
    })?;
    let events = [
        (has_added, "sadd"),
        (matches!(effect, TtlEffect::At(_)), Set::EXPIRE_EVENT),
        (has_persisted, Set::PERSIST_EVENT),
    ];
    for (_, event) in events.into_iter().filter(|(has_happened, _)| *has_happened) {
        context.notify(EventClasses::SET, event, key);
    }
    Ok(())
}

const READ_FAST: Flags = Flags::READONLY.union(Flags::FAST);
const WRITE_FAST: Flags = Flags::WRITE.union(Flags::FAST);
const GROW_FAST: Flags = WRITE_FAST.union(Flags::DENYOOM);

const MEMBERS: &str = "key:key#0 members:block='MEMBERS'(nummembers:integer member:string*)";

const fn command(
    name: &'static str,
    arity: i16,
    flags: Flags,
    handler: EngineHandler,
    summary: &'static str,
) -> CommandSpec {
    let docs = Docs::new("set", "8.12.0", "O(N) where N is the number of members given.", summary);
    CommandSpec::engine(name, arity, flags, Keys::FIRST, handler, docs).members(Members::Each)
}

/// The row of SEXPIRE or one of its variants.
macro_rules! expire {
    ($name:literal, $form:ident, $time:literal, $summary:literal) => {
        command($name, -6, GROW_FAST, |it, all| expire(it, all, TimeForm::$form, $name), $summary)
            .takes(concat!(
                "key:key#0 ",
                $time,
                " condition:oneof?(nx:token='NX' xx:token='XX' gt:token='GT' lt:token='LT') \
                 members:block='MEMBERS'(nummembers:integer member:string*)"
            ))
            .uses(access::UPDATE)
            .notifies(&["sexpire", "srem", "del"])
            .amplifies()
            .costs(Plain)
            .sends(Parts(effects::listed))
            .samples(&["k 4000000000 MEMBERS 1 1"])
    };
}

/// The row of STTL or one of its variants.
macro_rules! ttl {
    ($name:literal, $form:ident, $summary:literal) => {{
        let handler: EngineHandler =
            |context, words| reply_deadlines::<Set>(context, words, TimeForm::$form, $name);
        command($name, -5, READ_FAST, handler, $summary)
            .takes(MEMBERS)
            .costs(Plain)
            .samples(&["k MEMBERS 1 1"])
    }};
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    command("saddex", -5, GROW_FAST, saddex, "Adds members together with their TTL.")
        .takes("key:key#0 condition:oneof?(mnx:token='MNX' mxx:token='MXX') \
            expiration:oneof?(seconds:integer='EX' milliseconds:integer='PX' \
            unix-time-seconds:time='EXAT' unix-time-milliseconds:time='PXAT' \
            keepttl:token='KEEPTTL') members:block='MEMBERS'(nummembers:integer member:string*)")
        .uses(access::UPDATE).notifies(&["sadd", "sexpire", "spersist", "srem", "del"])
        .amplifies().costs(Plain).sends(Parts(effects::added)).samples(&["k EX 100 MEMBERS 1 m"]),
    expire!("sexpire", SecondsFromNow, "seconds:integer",
        "Sets the TTL of set members in seconds."),
    expire!("sexpireat", UnixSeconds, "unix-time-seconds:time",
        "Expires set members at a Unix time in seconds."),
    ttl!("sexpiretime", UnixSeconds, "Returns when set members expire, in Unix seconds."),
    command("spersist", -5, WRITE_FAST, persist::<Set>, "Removes the TTL of set members.")
        .takes(MEMBERS)
        .uses(access::UPDATE).notifies(&["spersist"])
        .in_effects().costs(Plain).sends(Parts(effects::listed)).samples(&["k MEMBERS 1 1"]),
    expire!("spexpire", MillisFromNow, "milliseconds:integer",
        "Sets the TTL of set members in milliseconds."),
    expire!("spexpireat", UnixMillis, "unix-time-milliseconds:time",
        "Expires set members at a Unix time in milliseconds.").in_effects(),
    ttl!("spexpiretime", UnixMillis, "Returns when set members expire, in Unix milliseconds."),
    ttl!("spttl", MillisFromNow, "Returns the TTL of set members in milliseconds.").varies(),
    ttl!("sttl", SecondsFromNow, "Returns the TTL of set members in seconds.").varies(),
];

#[cfg(test)]
mod tests;
