//! The subcommands of RAFT.SHARD that copy and change what all shards have in common: users,
//! functions and settings.

use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};

use super::bus::addressed;
use super::{Context, Result};
use crate::base::limits::{SHARD_MESSAGE_BYTES_MAX, USERS_BYTES_MAX};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::pools::Kind;
use crate::engine::base::reply::Reply;
use crate::engine::base::settings::{DatabaseSetting, SettingKey, Settings};
use crate::engine::command::batch::Command;
use crate::engine::command::{Flags, lookup, resolve, spec};
use crate::engine::export::rdb;
use crate::engine::script::{self, RestorePolicy};
use crate::engine::state::acl::Seed;
use crate::shard::revision::{Change, OUT_OF_TURN, Part, Turn};
use crate::shard::{self, Refusal, Revision};

/// What a new shard copies from an existing one.
#[derive(Archive, Serialize, Deserialize)]
struct Content {
    /// `None` if the shard has never had users of its own, so that the new one keeps its password.
    users: Option<Users>,
    /// In the format of FUNCTION DUMP.
    functions: Vec<u8>,
    settings: Vec<(String, String)>,
}

#[derive(Archive, Serialize, Deserialize)]
struct Users {
    requirepass: Vec<u8>,
    all_channels: bool,
    rules: Vec<(Vec<u8>, Vec<Vec<u8>>)>,
}

/// The layout is left out, because it travels in the views.
fn export_settings(settings: &Settings) -> Vec<(String, String)> {
    let rules = &settings.database_rules;
    let is_plain = rules.layout().is_plain();
    let values =
        settings.all_values().filter(|value| is_plain || value.key().is_common_to_shards());
    let values =
        values.filter(|it| !it.key().is_newer_than_shards() || *it != it.key().default_value());
    let protected = rules.texts().filter(|(name, _)| *name == DatabaseSetting::Protected.name());
    let others = [DatabaseSetting::Limits, DatabaseSetting::SplitTransactions];
    let others = others.iter().filter(|_| is_plain).map(|it| (it.name(), rules.text(*it)));
    let all =
        values.map(|it| (it.key().setting().name, it.to_string())).chain(protected).chain(others);
    all.map(|(name, text)| (name.to_owned(), text)).collect()
}

/// The shard keeps memory limits of its own, since its machines may differ, and all its databases.
fn adopt_settings(context: &Context<'_>, values: &[(String, String)]) -> Option<Settings> {
    let mut settings = context.settings.clone();
    settings.database_rules.set(DatabaseSetting::Protected, "").ok()?;
    for key in
        SettingKey::ALL.iter().filter(|it| it.is_newer_than_shards() && it.is_common_to_shards())
    {
        settings.put(key.default_value());
    }
    for (name, text) in values {
        match DatabaseSetting::find(name) {
            Some(DatabaseSetting::PlainClients | DatabaseSetting::Spread) => return None,
            Some(DatabaseSetting::Limits) if !settings.database_rules.limits().is_empty() => {}
            Some(rule) => settings.database_rules.set(rule, text).ok()?,
            None => match SettingKey::find(name)? {
                SettingKey::Maxmemory if settings.number(SettingKey::Maxmemory) > 0 => {}
                SettingKey::Databases if settings.databases() > text.parse().ok()? => {}
                id => settings.put(id.parse(text).ok()?),
            },
        }
    }
    Some(settings)
}

/// RAFT.SHARD EXPORT: replies with the argument for ADOPT.
pub(super) fn export(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    let too_large = || {
        let mebibytes = SHARD_MESSAGE_BYTES_MAX >> 20;
        CommandError::Text(format!("ERR the users and functions exceed {mebibytes} MiB").into())
    };
    let codes = || context.replicated.scripts.libraries.iter().map(|library| &library.code[..]);
    if context.replicated.acl.bytes() + codes().map(<[u8]>::len).sum::<usize>()
        > SHARD_MESSAGE_BYTES_MAX
    {
        return Err(too_large());
    }
    let users =
        context.replicated.acl.is_seeded().then(|| context.replicated.acl.to_seed()).map(|seed| {
            Users {
                requirepass: seed.requirepass,
                all_channels: seed.all_channels,
                rules: seed.users,
            }
        });
    let settings = export_settings(context.settings);
    let functions = rdb::dump_libraries(codes());
    let content = shard::encode(&Content { users, functions, settings });
    if content.len() > SHARD_MESSAGE_BYTES_MAX {
        return Err(too_large());
    }
    context.reply.bulk(&content);
    Ok(())
}

/// Whether a reply to EXPORT has users, and these let anyone in.
pub(crate) fn exports_open_users(content: &[u8]) -> bool {
    let users = shard::decode::<Content>(content).ok().and_then(|content| content.users);
    users.is_some_and(|Users { requirepass, all_channels, rules }| {
        !Seed { requirepass, all_channels, users: rules }.requires_password()
    })
}

/// RAFT.SHARD ADOPT content: replaces the users, functions and settings, or changes nothing.
pub(super) fn adopt(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let Content { users, functions, settings: values } = shard::decode(arguments[0])?;
    let settings = adopt_settings(context, &values).ok_or(Refusal::Malformed)?;
    replace(context, users, Some(&functions), settings)
}

/// Replaces what is given, or changes nothing.
fn replace(
    context: &mut Context<'_>,
    users: Option<Users>,
    functions: Option<&[u8]>,
    settings: Settings,
) -> Result {
    let mut acl = Arc::clone(context.replicated.acl);
    if let Some(Users { requirepass, all_channels, rules }) = users {
        let acl = Arc::make_mut(&mut acl);
        acl.set_requirepass(&requirepass);
        // The rules describe each user from scratch.
        acl.set_all_channels(false);
        // The other shard may have much more memory.
        let quota =
            context.keyspace.usable_quota(Kind::Users).max(context.replicated.acl.footprint());
        acl.replace_users_up_to(&rules, quota).map_err(|_| Refusal::Malformed)?;
        acl.set_all_channels(all_channels);
        if acl.footprint() > quota {
            return Err(Kind::Users.refusal());
        }
        if acl.bytes() > USERS_BYTES_MAX {
            return Err(Refusal::Malformed.into());
        }
    }
    match functions {
        Some(functions) => script::restore(context, functions, RestorePolicy::Flush)?,
        None => context.reply.ok(),
    }
    *context.replicated.acl = acl;
    context.put_settings(settings);
    Ok(())
}

fn part_of_setting(name: &[u8]) -> Part {
    let limits = [SettingKey::Maxmemory.setting().name, DatabaseSetting::Limits.name()];
    match limits.iter().any(|it| name.eq_ignore_ascii_case(it.as_bytes())) {
        true => Part::Limits,
        false => Part::Settings,
    }
}

/// What a command changes, or `None` if it is not a change for all shards.
fn parts_of(command: &Command<'_>) -> Option<Vec<Part>> {
    match (spec(command.id).name, &command.arguments[..]) {
        ("acl" | "raft.acl", _) => Some(vec![Part::Users]),
        ("function", _) => Some(vec![Part::Functions]),
        ("raft.setting", [action, pairs @ ..]) if is_word(action, "SET") => {
            Some(pairs.iter().step_by(2).map(|name| part_of_setting(name)).collect())
        }
        _ => None,
    }
}

/// RAFT.SHARD CHANGE change command [argument]...: runs the command if it is its turn.
pub(super) fn change(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let change: Change = shard::decode(arguments[0])?;
    let id = lookup(arguments[1]).ok_or(Refusal::Malformed)?;
    let command = Command::new(id, 0, arguments[2..].iter().copied().collect());
    let parts = parts_of(&command).filter(|_| spec(id).changes(&arguments[1..]));
    let parts = parts.ok_or(Refusal::Malformed)?;
    let shard = context.replicated.sharding.shard().ok_or(Refusal::NotSharded)?;
    let revision = context.replicated.sharding.revision;
    match revision.turn_of(change) {
        Turn::Now if !shard.has_left() => {}
        Turn::Past => {
            context.reply.ok();
            return Ok(());
        }
        Turn::Taken => {
            return Err(CommandError::text("ERR another change was made at the same time"));
        }
        Turn::Now | Turn::Refused => return Err(CommandError::text(OUT_OF_TURN)),
    }
    if change.is_first {
        admit(context, &command)?;
    }
    // Every node needs the outcome, even one that discards replies.
    let mut reply = Reply::new(context.reply.protocol);
    context.call(&command, &mut reply);
    if !change.is_first || !reply.buffer.starts_with(b"-") {
        set_revision(context, revision.after(change, &parts));
    }
    if !context.reply.is_discarded() {
        context.reply.buffer.extend_from_slice(&reply.buffer);
    }
    Ok(())
}

/// The refusals that the command would get on its own. Once it is ordered, they no longer apply.
fn admit(context: &Context<'_>, command: &Command<'_>) -> Result {
    let (spec, _) = resolve(spec(command.id), &command.arguments)?;
    if spec.is_write() && context.keyspace.is_read_only() {
        return Err(CommandError::ReadOnly);
    }
    let refusal = context.keyspace.growth_refusal();
    refusal.filter(|_| spec.flags.contains(Flags::DENYOOM)).map_or(Ok(()), Err)
}

fn set_revision(context: &mut Context<'_>, revision: Revision) {
    context.replicated.sharding.revision = revision;
    // The node reads it with the settings. News about the shard would start a round of gossip.
    context.local.changed.settings = true;
}

/// RAFT.SHARD REPAIR cluster revision content [user rule]...: advances to a higher revision, and
/// takes the parts that have changed from `content`, unless that is empty. The rules name passwords
/// that the nodes would have learned from the missed commands.
pub(super) fn repair(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    // A new shard sends this to itself, possibly before it has enrolled.
    if !arguments[0].is_empty() {
        addressed(context, arguments[0])?;
    }
    let (old, new): (_, Revision) =
        (context.replicated.sharding.revision, shard::decode(arguments[1])?);
    let (logins, []) = arguments[3..].as_chunks() else { return Err(CommandError::Syntax) };
    if new <= old || arguments[2].is_empty() {
        context.reply.ok();
    } else {
        replace_parts(context, shard::decode(arguments[2])?, |part| new.differs_in(part, &old))?;
        logins.iter().for_each(|[user, rule]| context.local.changed.passwords.note(user, &[rule]));
    }
    set_revision(context, new.max(old));
    Ok(())
}

fn replace_parts(
    context: &mut Context<'_>,
    content: Content,
    is_stale: impl Fn(Part) -> bool,
) -> Result {
    let is_limit = |(name, _): &(String, String)| part_of_setting(name.as_bytes()) == Part::Limits;
    let (limits, others): (Vec<_>, Vec<_>) = content.settings.into_iter().partition(is_limit);
    let mut settings = match is_stale(Part::Settings) {
        true => adopt_settings(context, &others).ok_or(Refusal::Malformed)?,
        false => context.settings.clone(),
    };
    if is_stale(Part::Limits) {
        let limits = limits.iter().map(|(name, text)| (name.as_str(), text.as_str()));
        settings.set_all(limits).map_err(|_| Refusal::Malformed)?;
    }
    let functions = is_stale(Part::Functions).then_some(&content.functions[..]);
    replace(context, content.users.filter(|_| is_stale(Part::Users)), functions, settings)
}
