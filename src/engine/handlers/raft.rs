//! RAFT.* commands: cluster administration, which the node answers, and internal commands that
//! nodes propose themselves. The register used by RAFT.WRITE and RAFT.READ is replicated like any
//! key.

use smallvec::SmallVec;

use super::Context;
use super::options::check_database;
use crate::engine::base::bytes::is_word;
use crate::engine::base::ceiling::{Ceiling, MemoryReport};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::base::pools::Kind;
use crate::engine::base::reservations::{Holder, Reservation};
use crate::engine::base::settings::{DatabaseSetting, SettingKey, Settings};
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::{Journaled, Nothing};
use crate::engine::command::{CommandSpec, Docs, Flags, Forward, Keys, NodeCommand, State};
use crate::engine::keyspace::WARM_RUN;
use crate::numbers::MemberId;

fn write(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    context.check_quota(Kind::Register, context.register.len(), arguments[0].len())?;
    *context.register = arguments[0].to_vec();
    context.reply.ok();
    Ok(())
}

/// RAFT.UNBLOCK: skips the blocked clients of an unreachable member.
fn unblock(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let member = u64::try_from(integer(arguments[0])?).map_err(|_| CommandError::NotInteger)?;
    let count = context.replicated.waiting.pass_over(context.keyspace, MemberId(member));
    context.reply.count(count);
    Ok(())
}

/// RAFT.SETTING: changes settings on all nodes. CONFIG SET on any node proposes the SET form. The
/// FOUND form carries the first leader's settings. Once settings have been initialized, FOUND
/// only replaces substitutes, as a leader of version 0.8 expects.
fn setting(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let bootstraps = match arguments[0] {
        word if is_word(word, "SET") => false,
        word if is_word(word, "FOUND") => true,
        word if is_word(word, "MEMORY") => return report_memory(context, &arguments[1..]),
        word if is_word(word, "BACKUP") => return super::backup::record(context, &arguments[1..]),
        word if is_word(word, "ROOM") => return reserve(context, &arguments[1..]),
        word if is_word(word, "SILENT") => return withdraw_pressure(context, &arguments[1..]),
        _ => return Err(CommandError::Syntax),
    };
    let (pairs, []) = arguments[1..].as_chunks::<2>() else { return Err(CommandError::Syntax) };
    let is_late = bootstraps && context.settings.is_founded();
    let text = |word| std::str::from_utf8(word).map_err(|_| CommandError::Syntax);
    let changes = pairs.iter().map(|[name, value]| Ok((text(name)?, text(value)?)));
    let mut changes = changes.collect::<Result<Vec<_>, CommandError>>()?;
    let mut settings = context.settings.clone();
    if is_late {
        changes.retain(|change| was_postponed(&settings, *change));
    }
    settings.set_all(changes.into_iter()).map_err(|error| {
        let text = format!("ERR {error}");
        CommandError::Text(text.into())
    })?;
    if !bootstraps && settings.databases() != context.settings.databases() {
        return Err(CommandError::text(
            "ERR CONFIG SET failed (possibly related to argument 'databases') - can't set \
             immutable config",
        ));
    }
    // An upgraded cluster may have keys in databases that the leader's setting would remove.
    if context
        .keyspace
        .numbers()
        .skip(settings.databases())
        .any(|it| !context.keyspace.is_empty(it))
    {
        settings.put(context.settings.value_of(SettingKey::Databases));
    }
    match context.change_layout(settings.database_rules.layout()) {
        // A leader's options must not keep its other settings from taking effect.
        Err(_) if bootstraps => settings.database_rules.set_layout(context.keyspace.layout()),
        result => result?,
    }
    settings.found();
    context.put_settings(settings);
    context.reply.ok();
    Ok(())
}

/// Whether a setting still has the substitute for this value. For an appended setting, that is its
/// default.
fn was_postponed(settings: &Settings, (name, text): (&str, &str)) -> bool {
    if let Some(list) = DatabaseSetting::find(name) {
        return settings.database_rules.text(list) == list.default_text();
    }
    SettingKey::find(name).is_some_and(|id| match id < SettingKey::FIRST_APPENDED {
        true => id.parse(text).is_ok_and(|value| {
            value != value.substitute() && settings.value_of(id) == value.substitute()
        }),
        false => settings.value_of(id) == id.default_value(),
    })
}

/// RAFT.SETTING MEMORY: the memory report of the voter that proposed the entry. The arguments are
/// its limit, 1 if it is short or 2 if it is also leaking, and its data cap if it has one.
fn report_memory(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let bytes = |arg| u64::try_from(integer(arg)?).map_err(|_| CommandError::MustBePositive);
    let (limit, pressure, data_cap) = match arguments {
        [limit, pressure] => (limit, pressure, None),
        [limit, pressure, cap] => (limit, pressure, Some(bytes(cap)?).filter(|cap| *cap > 0)),
        _ => return Err(CommandError::Syntax),
    };
    let (limit_bytes, pressure) = (bytes(limit)?, integer(pressure)?);
    let is_leaking = pressure == 2;
    let data_cap = if is_leaking { MemoryReport::LEAKING } else { data_cap };
    let report = MemoryReport { limit_bytes, is_short: pressure != 0, data_cap };
    let mut reports = context.keyspace.ceiling().reports().clone();
    reports.insert(context.entry.origin, report);
    context.keyspace.set_ceiling(Ceiling::from_reports(reports));
    context.reply.ok();
    Ok(())
}

/// RAFT.SETTING ROOM stream input request growth working: replaces the [`Reservation`] of a net
/// role of the proposing member. If that ends its turn, the rest of the entry may use the room.
fn reserve(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let number = |it: &&[u8]| u64::try_from(integer(it)?).map_err(|_| CommandError::MustBePositive);
    let numbers = arguments.iter().map(number).collect::<Result<Vec<_>, _>>()?;
    let [stream, input, request, growth, working] = numbers[..] else {
        return Err(CommandError::Syntax);
    };
    let (keyspace, holder) =
        (&mut *context.keyspace, Holder { member: context.entry.origin.0, stream });
    let mut changed = keyspace.reservations().clone();
    changed.set(holder, Reservation { input, request, growth, working });
    if !changed.is_valid() {
        return Err(CommandError::NotInteger);
    }
    if keyspace.reservations().first().is_some_and(|it| it.0 == holder && it.1.request != request) {
        context.entry.reserved_end = keyspace.memory() + keyspace.redeemed_room();
    }
    keyspace.change_reservations(|all| *all = changed);
    context.reply.ok();
    Ok(())
}

/// RAFT.SETTING SILENT member: disregards the memory pressure and reservations of an unreachable
/// member, which would otherwise stop writes until it is replaced. If it returns, it repeats them.
fn withdraw_pressure(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let [member] = arguments else { return Err(CommandError::Syntax) };
    let member = u64::try_from(integer(member)?).map_err(|_| CommandError::NotInteger)?;
    let mut reports = context.keyspace.ceiling().reports().clone();
    if let Some(report) = reports.get_mut(&MemberId(member)) {
        (report.is_short, report.data_cap) = (false, None);
    }
    context.keyspace.change_reservations(|all| all.keep_members(|it| it.0 != member));
    context.keyspace.set_ceiling(Ceiling::from_reports(reports));
    context.reply.ok();
    Ok(())
}

/// RAFT.EVICT: evicts the keys that the leader chose, as far as memory is needed. The arguments
/// are the leader's applied index when it chose them, followed by pairs of database and key.
fn evict<'a>(context: &mut Context<'_>, arguments: &[&'a [u8]]) -> Result<(), CommandError> {
    let index = u64::try_from(integer(arguments[0])?).map_err(|_| CommandError::NotInteger)?;
    let (pairs, []) = arguments[1..].as_chunks::<2>() else { return Err(CommandError::Syntax) };
    let keyspace = &mut *context.keyspace;
    let databases = keyspace.numbers().count();
    let place = |[database, key]: &[&'a [u8]; 2]| {
        let number = i32::try_from(integer(database)?).unwrap_or(-1);
        Ok::<_, CommandError>((check_database(number, databases)?, *key))
    };
    let mut count = 0;
    for pairs in pairs.chunks(WARM_RUN) {
        let places: SmallVec<[_; WARM_RUN]> = pairs.iter().map_while(|it| place(it).ok()).collect();
        if places.first().is_some_and(|(database, _)| keyspace.needs_victims(*database)) {
            keyspace.warm(places.iter().copied());
        }
        for (database, key) in &places {
            count += usize::from(keyspace.evict(*database, key, index));
        }
        // The keys before an invalid database number are still evicted.
        pairs.get(places.len()).map(place).transpose()?;
    }
    context.reply.count(count);
    Ok(())
}

fn read(context: &mut Context<'_>, _: &[&[u8]]) -> Result<(), CommandError> {
    context.reply.simple_bytes(context.register);
    Ok(())
}

const ADMIN: Flags = Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE, Flags::NO_MULTI]);
const LOGGED: Flags =
    Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE, Flags::LOADING, Flags::LOGGED]);
const QUERY: Flags = Flags::of(&[Flags::NOSCRIPT, Flags::LOADING, Flags::STALE]);

const fn docs(summary: &'static str) -> Docs {
    Docs::new("cluster", "1.0.0", "O(1)", summary)
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("raft.read", 1, Flags::READONLY, Keys::NONE, read,
        docs("Reads the linearizable register."))
        .costs(Plain).samples(&[""]).forwards(Forward::Local),
    CommandSpec::engine("raft.write", 2, Flags::of(&[Flags::WRITE, Flags::DENYOOM]), Keys::NONE,
        write, docs("Sets the linearizable register."))
        .takes("value:string").touches(State::Register).costs(Plain).sends(Nothing).samples(&["1"])
        .forwards(Forward::Local),
    CommandSpec::node("raft.cluster", -2, ADMIN, NodeCommand::RaftCluster,
        docs("Bootstraps, joins or recovers a cluster."))
        .takes("action:oneof(init:block='INIT'(id:string?) address:string*='JOIN' \
            force-recover:block='FORCE-RECOVER'(id:string last-log-id:string \
            accept-data-loss:token='ACCEPT-DATA-LOSS'))")
        .forwards(Forward::Local),
    CommandSpec::node("raft.config", -2, ADMIN, NodeCommand::RaftConfig,
        docs("Reads or changes Raft settings."))
        .takes("action:oneof(pattern:pattern='GET' setting:block='SET'(parameter:string \
            value:string))")
        .forwards(Forward::Local),
    CommandSpec::node("raft.debug", -2, ADMIN, NodeCommand::RaftDebug,
        docs("Compacts the log, computes a digest of the data, or runs a read locally."))
        .takes("action:oneof(compact:token='COMPACT' digest:token='DIGEST' \
            exec:block='EXEC'(command:string arg:string?*))")
        .forwards(Forward::Local),
    CommandSpec::engine("raft.evict", -2, LOGGED, Keys::NONE, evict,
        docs("Internal: evicts the keys that the leader chose."))
        .costs(Plain).sends(Journaled).samples(&["9999 0 k"]).forwards(Forward::Local),
    CommandSpec::node("raft.info", 1, QUERY, NodeCommand::RaftInfo,
        docs("Shows this node's Raft state."))
        .varies().forwards(Forward::Local),
    CommandSpec::node("raft.node", -3, ADMIN, NodeCommand::RaftNode,
        docs("Adds or removes a cluster member."))
        .takes("id:integer='REMOVE'").forwards(Forward::Local),
    CommandSpec::node("raft.nodeshutdown", 2, ADMIN, NodeCommand::RaftNodeshutdown,
        docs("Shuts this node down if it has the given id."))
        .takes("id:integer").forwards(Forward::Local),
    CommandSpec::engine("raft.setting", -2, LOGGED, Keys::NONE, setting,
        docs("Internal: replicates a cluster-wide setting."))
        .touches(State::Administration).costs(Plain).sends(Nothing).samples(&["SET max-ttl 0"])
        .forwards(Forward::Local),
    CommandSpec::node("raft.shardgroup", -2, ADMIN, NodeCommand::RaftShardgroup,
        docs("Shows this shard's slots and nodes, or links it to another shard."))
        .takes("action:oneof(get:token='GET' address:string='LINK')")
        .forwards(Forward::Local),
    CommandSpec::node("raft.timeout_now", 1, ADMIN, NodeCommand::RaftTimeoutNow,
        docs("Makes this node start an election immediately."))
        .forwards(Forward::Local),
    CommandSpec::node("raft.transfer_leader", -1, ADMIN, NodeCommand::RaftTransferLeader,
        docs("Transfers leadership to another member."))
        .takes("id:integer?").forwards(Forward::Local),
    CommandSpec::engine("raft.unblock", 2, ADMIN.union(Flags::LOGGED), Keys::NONE, unblock,
        docs("Skips a member's blocked clients; a live member blocks them again."))
        .takes("id:integer").costs(Plain).sends(Nothing).samples(&["1"]).forwards(Forward::Local),
    CommandSpec::node("raft.wait_ready", -2, ADMIN, NodeCommand::RaftWaitReady,
        docs("Waits until the node serves, or until the next one can be restarted."))
        .takes("timeout:integer").forwards(Forward::Local),
];
