//! The replicated part of REPLICAOF. The leader reads from the source and proposes its changes; see
//! [`crate::engine::state::import`].

use std::sync::Arc;

use super::Context;
use super::cost;
use super::shard::keyless::SLOTS_MOVED;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::unsigned;
use crate::engine::base::rdb::{OVERSIZED_BYTES, kind, new_only};
use crate::engine::command::Cost::{self, Linear, Plain};
use crate::engine::command::Effect::{ByHandler, Nothing, Whole};
use crate::engine::command::{CommandSpec, Docs, Flags, Forward, Keys, NodeAction};
use crate::engine::export::effects::whole;
use crate::engine::export::rdb::{self, Continuation, RdbError};
use crate::engine::handlers::options::TimeForm;
use crate::engine::keyspace::{Deadline, EntryRef};
use crate::engine::state::import::{Fence, FencedNode, Origin, source};
use crate::engine::types::data_type::DataType;
use crate::engine::types::hash::Hash;
use crate::engine::types::hash::rdb::check_field_deadlines;
use crate::engine::types::json::dialect::Dialect;
use crate::engine::types::set::Set;
use crate::engine::types::string::Digits;
use crate::engine::types::value::{Value, ValueRef};
use crate::shard::{self, Shard, SlotSet};

type Result = std::result::Result<(), CommandError>;

const BAD_FORMAT: CommandError = CommandError::text("ERR Bad data format");

const DECODING: Cost = Linear(|_, arguments| cost::restore(arguments[2]));

/// The encodings that [`DataType::read_elements`] takes.
const APPENDABLE: [u8; 7] = [
    kind::LIST,
    kind::LIST_QUICKLIST_2,
    kind::SET,
    kind::SET_METADATA,
    kind::ZSET_2,
    kind::HASH,
    kind::HASH_METADATA,
];

/// RAFT.IMPORT, except for units, which [`crate::engine::Engine`] runs together with their
/// commands.
fn import(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (arg, rest) = arguments.split_first().ok_or(CommandError::Syntax)?;
    let now_ms = context.now_ms;
    let is_shard = context.replicated.sharding.shard().is_some();
    let number = |text: &[u8]| unsigned(text).ok_or(CommandError::Syntax);
    match rest {
        _ if is_word(arg, "FOLLOW") => {
            if is_shard {
                check_shard(context)?;
            }
            let source = source(rest).ok_or(CommandError::Syntax)?;
            if !context.replicated.import.follow(source, now_ms) {
                context.reply.simple("OK Already connected to specified master");
                return Ok(());
            }
            // Drop all blocked clients, since they must not pop what the source sends.
            context.replicated.waiting.keep_members(context.keyspace, |_| false);
        }
        [user, password] if is_word(arg, "CREDENTIALS") => {
            context.replicated.import.set_credentials(user, password);
        }
        [] if is_word(arg, "STOP") => context.replicated.import.stop(),
        [session] if is_word(arg, "ATTACH") => {
            context.replicated.import.attach(number(session)?, now_ms);
        }
        [session] if is_word(arg, "DETACH") => {
            context.replicated.import.detach(number(session)?, now_ms);
        }
        [session, why] if is_word(arg, "FAIL") => {
            context.replicated.import.fail(number(session)?, why, now_ms);
        }
        [session, host, port] if is_word(arg, "REDIRECT") => {
            let new = source(&[host, port, b"", b""]).ok_or(CommandError::Syntax)?;
            context.replicated.import.redirect(number(session)?, new, now_ms);
        }
        [session, origins] if is_shard && is_word(arg, "DIVIDE") => {
            divide(context, session, origins)?;
        }
        [session, supervisor, position] if is_shard && is_word(arg, "ATTACH") => {
            let [session, supervisor, position] =
                [session, supervisor, position].map(|it| number(it));
            let (sessions, position) = ((session?, supervisor?), position? as usize);
            context.replicated.import.attach_upstream(sessions, position, now_ms);
        }
        [] if is_word(arg, "COMPLETE") => {
            context.replicated.import.complete(now_ms);
        }
        [slots] if is_shard && context.request.is_imported && is_word(arg, "CLEAR") => {
            // The rest of the unit must still be able to write.
            return clear(context, slots, context.keyspace.numbers());
        }
        [slots]
            if context.keyspace.layout().is_plain()
                && context.request.is_imported
                && is_word(arg, "CLEARDB") =>
        {
            return clear(context, slots, [context.database]);
        }
        [module, version] if is_word(arg, "JSON") => return set_dialect(context, module, version),
        [] if context.request.is_imported && is_word(arg, "DEEPPATHS") => {
            context.request.may_create_json_paths = true;
            context.reply.ok();
            return Ok(());
        }
        _ => change_fence(&mut context.replicated.import.fence, arg, rest)?,
    }
    context.follow_import();
    context.reply.ok();
    Ok(())
}

/// RAFT.IMPORT DIVIDE session origins: which primaries have a shard's slots.
fn divide(context: &mut Context<'_>, session: &[u8], origins: &[u8]) -> Result {
    let session = unsigned(session).ok_or(CommandError::Syntax)?;
    let origins: Vec<Origin> = shard::decode(origins)?;
    let own = context.replicated.sharding.shard().map(|it| it.view().map.slots_of(it.name()));
    if origins.is_empty() || !Origin::partition(&origins, &own.unwrap_or_default()) {
        return Err(CommandError::Syntax);
    }
    context.replicated.import.divide(session, origins, context.now_ms);
    Ok(())
}

/// `RAFT.IMPORT FENCE address replicas lag` and `RAFT.IMPORT FORGET [address]`.
fn change_fence(fence: &mut Fence, subcommand: &[u8], arguments: &[&[u8]]) -> Result {
    match arguments {
        [address, replicas, lag] if is_word(subcommand, "FENCE") => {
            let settings =
                unsigned(replicas).zip(unsigned(lag)).ok_or(CommandError::Syntax)?.into();
            let address = str::from_utf8(address).map_err(|_| CommandError::Syntax)?.to_owned();
            if !fence.record(FencedNode { address, settings }) {
                return Err(CommandError::text("ERR invalid address, or too many fenced nodes"));
            }
        }
        [address] if is_word(subcommand, "FORGET") => fence.forget(address),
        [] if is_word(subcommand, "FORGET") => *fence = Fence::default(),
        _ => return Err(CommandError::Syntax),
    }
    Ok(())
}

/// A shard's slots must not change while it imports them.
fn check_shard(context: &Context<'_>) -> Result {
    let sharding = &context.replicated.sharding;
    let is_idle = |it: &Arc<Shard>| it.outgoing().is_empty() && it.incoming().is_none();
    if !sharding.shard().is_some_and(is_idle) {
        return Err(SLOTS_MOVED);
    }
    match sharding.slots().served.is_empty() {
        true => Err(CommandError::text("ERR this shard serves no slots")),
        false => Ok(()),
    }
}

/// RAFT.IMPORT JSON module version: whose rules the JSON commands in the rest of the unit follow.
fn set_dialect(context: &mut Context<'_>, module: &[u8], version: &[u8]) -> Result {
    let is_allowed = context.request.is_imported;
    let version = unsigned(version).and_then(|it| it.try_into().ok()).filter(|_| is_allowed);
    let dialect = version.and_then(|version| Dialect::of_module(module, version));
    context.request.json_dialect = Some(dialect.ok_or(CommandError::Syntax)?);
    context.reply.ok();
    Ok(())
}

/// RAFT.IMPORT CLEAR | CLEARDB slots: what FLUSHALL or FLUSHDB at one primary means for a shard.
fn clear(
    context: &mut Context<'_>,
    slots: &[u8],
    databases: impl IntoIterator<Item = u8>,
) -> Result {
    let slots = str::from_utf8(slots).ok().and_then(|text| text.parse::<SlotSet>().ok());
    let slots = slots.ok_or(CommandError::Syntax)?;
    let keyspace = &mut *context.keyspace;
    for database in databases {
        match keyspace.counts_in(database, &slots).keys {
            0 => {}
            keys if keys == keyspace.len(database) => keyspace.flush(database),
            _ => keyspace.flush_except(database, &slots.complement()),
        }
    }
    context.reply.ok();
    Ok(())
}

/// RAFT.EXTEND key deadline part: appends to a value that is too large to import in one piece.
/// A deadline of 0 means no TTL. A collection is recreated if it is missing, which happens when
/// all fields of the earlier parts have expired.
fn extend(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, deadline_ms) = (arguments[0], unsigned(arguments[1]).ok_or(CommandError::Syntax)?);
    context.check_restored_growth()?;
    let (database, clock_ms) = (context.database, context.keyspace.clock_ms());
    let is_due = deadline_ms != 0 && deadline_ms <= clock_ms;
    // Unlike a cost in the command's row, this is checked after the growth.
    context.admit_work(DECODING, arguments)?;
    let payload = arguments[2];
    if let Some(part) = Continuation::decode(payload) {
        return continue_value(context, key, &part, is_due);
    }
    let is_direct = payload.len() >= OVERSIZED_BYTES && APPENDABLE.contains(&payload[0]);
    if is_direct && !is_due && context.keyspace.peek(database, key).is_some() {
        return append_in_place(context, key, payload);
    }
    let mut part =
        rdb::load_allowing(payload, context.room_for_part(payload)?).map_err(refusal)?.into();
    check_field_deadlines(&part)?;
    context.mark_decoded(&mut part);
    if let Value::Hash(hash) = &mut part {
        hash.remove_due(clock_ms, usize::MAX);
    }
    let is_nothing = matches!(&part, Value::Hash(hash) if hash.is_empty());
    if is_nothing || is_due {
        // There is nothing to add, or the key has expired.
    } else if context.keyspace.peek(database, key).is_none() {
        let deadline = match deadline_ms {
            0 => Deadline::Clear,
            at_ms => context.deadline(TimeForm::UnixMillis, at_ms),
        };
        context.keyspace.store(database, key, part, deadline);
    } else {
        let copy = context.keyspace.is_recording().then(|| part.clone());
        append(context, key, part)?;
        copy.iter().for_each(|part| send_part(context, key, part));
    }
    context.reply.ok();
    Ok(())
}

fn send_part(context: &mut Context<'_>, key: &[u8], value: &Value) {
    context.keyspace.send_change(context.database, key, |writer, entry| {
        let mut part: EntryRef<'_> = entry;
        (part.value, part.deadline_ms) = (value.view(), 0);
        whole::write(writer, part, false);
    });
}

/// Decodes straight into the value, since there may be no room for another copy of a huge element.
/// After an error, the elements so far remain.
fn append_in_place(context: &mut Context<'_>, key: &[u8], payload: &[u8]) -> Result {
    let (code, kind, elements) = rdb::open(payload).map_err(refusal)?;
    context.end_trial();
    let input = &mut context.room_for_part(payload)?.for_collection().input(elements);
    let is_absolute = context.is_absolute(TimeForm::UnixMillis);
    let mark = |fields: Option<&mut Hash>| {
        fields.filter(|_| is_absolute).into_iter().for_each(Hash::mark_all_absolute);
    };
    let (keyspace, database) = (&mut *context.keyspace, context.database);
    let value = keyspace.peek(database, key).map(|it| it.value).filter(|it| it.code() == code);
    let value = value.ok_or(CommandError::WrongType)?;
    // Member TTLs belong to members that the set has already.
    if kind != kind::SET_METADATA {
        input.size_check()(elements.len()).map_err(refusal)?;
    }
    let outcome = match value {
        ValueRef::Hash(_) | ValueRef::CompressedHash(_) => {
            keyspace.change_hash(database, key, |it| {
                it.read_elements(kind, input).map(|()| mark(Some(it)))
            })?
        }
        ValueRef::Set(_) => keyspace.change_expiring(database, key, |it: &mut Set| {
            it.read_elements(kind, input).map(|()| mark(it.as_fields_mut()))
        })?,
        _ => keyspace.get_mut(database, key).map(|it| it.read_elements(kind, input)),
    };
    let outcome = outcome.ok_or(CommandError::NoSuchKey)?.and(new_only(input.is_empty()));
    match (outcome.is_ok() && keyspace.is_recording()).then(|| rdb::load(payload)) {
        Some(Ok(part)) => send_part(context, key, &part),
        _ => keyspace.send_change(database, key, |writer, entry| whole::write(writer, entry, true)),
    }
    outcome.map_err(refusal)?;
    context.reply.ok();
    Ok(())
}

/// RAFT.RESTORE: a RESTORE for the last keys of a store that was full.
fn restore(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    context.check_restored_growth()?;
    super::dump::restore_within(context, arguments, context.room_for_part(arguments[2]))
}

fn refusal(error: RdbError) -> CommandError {
    if error == RdbError::TooLarge { CommandError::OverBudget } else { BAD_FORMAT }
}

fn continue_value(
    context: &mut Context<'_>,
    key: &[u8],
    part: &Continuation<'_>,
    is_due: bool,
) -> Result {
    let database = context.database;
    let old_len = match context.keyspace.peek(database, key) {
        Some(entry) if entry.value.code() == part.code => entry.value.length(),
        Some(_) => return Err(CommandError::WrongType),
        None if is_due => {
            context.reply.ok();
            return Ok(());
        }
        None => return Err(CommandError::NoSuchKey),
    };
    // After an error, the items so far remain.
    context.end_trial();
    let mut input = context.room_for_part(part.piece)?.input(part.piece);
    context.keyspace.will_patch(None);
    let may_compress = context.keyspace.compresses_values() && context.keyspace.has_stored_forms();
    let value = context.keyspace.get_mut(database, key).ok_or(CommandError::NoSuchKey)?;
    value.read_continuation(&mut input).map_err(refusal)?;
    if let (Value::String(string), true) = (value, part.is_last && may_compress) {
        string.end_growth();
    }
    context.keyspace.send_change(database, key, |writer, entry| match entry.value {
        ValueRef::String(string) => {
            writer.write("APPEND", &[string.range(old_len..usize::MAX, &mut Digits::default())]);
        }
        // Redis has no commands for the pieces of the other types.
        _ if part.is_last => whole::write(writer, entry, true),
        _ => writer.defer(),
    });
    context.reply.ok();
    Ok(())
}

fn append(context: &mut Context<'_>, key: &[u8], part: Value) -> Result {
    let database = context.database;
    if let Value::Hash(part) = part {
        context.keyspace.change_hash(database, key, |hash| hash.append(&part))?;
    } else if let Value::Set(part) = part {
        // Expired members are appended too, since an earlier part has added them without a TTL.
        context.keyspace.change_expiring(database, key, |set: &mut Set| set.append(&part))?;
    } else if let Some(value) = context.keyspace.get_mut(database, key)
        && !value.append(part)
    {
        return Err(CommandError::WrongType);
    }
    Ok(())
}

impl Context<'_> {
    /// Refuses to move slots to or from a shard that is importing them.
    pub(super) fn check_no_import(&self) -> Result {
        match self.replicated.import.is_active() {
            true => Err(CommandError::text(
                "ERR slots cannot move while this shard imports data; cut over, or send REPLICAOF \
                 NO ONE",
            )),
            false => Ok(()),
        }
    }

    /// Must be called after each change to the import state. Updates whether the keyspace accepts
    /// client writes and keeps expired keys, and flags the change for the apply role.
    pub(in crate::engine) fn follow_import(&mut self) {
        self.replicated.import.fail_if_diverged(self.now_ms);
        self.local.changed.import = true;
        let is_read_only = self.replicated.import.is_active() && self.settings.replica_read_only();
        self.keyspace.set_read_only(is_read_only);
        self.keyspace.set_importing(self.replicated.import.is_active());
    }
}

const LOGGED: Flags =
    Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE, Flags::NO_MULTI, Flags::LOGGED]);
const PROBE: Flags = Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE, Flags::NO_MULTI]);
const EXTEND: Flags = Flags::of(&[Flags::ADMIN, Flags::WRITE, Flags::NOSCRIPT]);

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("raft.extend", 4, EXTEND, Keys::FIRST, extend,
        Docs::new("cluster", "1.0.0", "O(N) where N is the number of elements.",
            "Internal: appends to a collection that is imported in parts."))
        .amplifies().costs(Plain).sends(ByHandler).samples(&["new 0 <dump>"]),
    CommandSpec::engine("raft.import", -2, LOGGED, Keys::NONE, import,
        Docs::new("cluster", "1.0.0", "O(1)",
            "Internal: replicates the state of REPLICAOF."))
        .costs(Plain).sends(Nothing).samples(&["CREDENTIALS user password"])
        .forwards(Forward::Local),
    CommandSpec::node_action("raft.probe", -5, PROBE, NodeAction::ProbeSource,
        Docs::new("cluster", "1.0.0", "O(N) where N is the number of addresses.",
            "Internal: tests whether this node can connect to the source of an import."))
        .forwards(Forward::Local),
    CommandSpec::engine("raft.restore", -4, EXTEND, Keys::FIRST, restore,
        Docs::new("cluster", "1.0.0", "O(N) where N is the number of elements.",
            "Internal: restores a key of a backup into a full store."))
        .notifies(&["restore", "del"]).amplifies()
        .costs(DECODING).sends(Whole).samples(&["new 0 <dump>"]),
];

#[cfg(test)]
pub(crate) mod tests;
