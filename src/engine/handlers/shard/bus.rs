//! The subcommands of RAFT.SHARD with which shards compare their views, forward published messages,
//! and copy subscriber counts, users, functions and settings.

use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};

use super::{Context, Result};
use crate::engine::base::error::CommandError;
use crate::engine::base::pools::Kind;
use crate::engine::base::settings::{DatabaseSetting, SettingKey, Settings};
use crate::engine::export::rdb;
use crate::engine::handlers::clients::directory_bytes_max;
use crate::engine::keyspace::digest_of;
use crate::engine::script::{self, RestorePolicy};
use crate::engine::state::pubsub::directory::copies::{Page, Position};
use crate::engine::state::pubsub::forwarding;
use crate::limits::{SHARD_MESSAGE_BYTES_MAX, USERS_BYTES_MAX};
use crate::shard::{self, Refusal, Shard, View};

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

/// Equal for views from which neither shard can learn anything.
pub fn view_digest(view: &View) -> i64 {
    let ranks: Vec<_> = view.shards.iter().map(|record| (&record.name, record.rank())).collect();
    digest_of(&(ranks, &view.map)) as i64
}

fn parse_cluster(argument: &[u8]) -> std::result::Result<u128, Refusal> {
    let text = std::str::from_utf8(argument).map_err(|_| Refusal::Malformed)?;
    u128::from_str_radix(text, 16).map_err(|_| Refusal::Malformed)
}

/// The shard's state, if it is the Raft cluster that the sender means to reach.
fn addressed(context: &Context<'_>, cluster: &[u8]) -> std::result::Result<Arc<Shard>, Refusal> {
    let shard = context.replicated.sharding.shard().ok_or(Refusal::NotSharded)?;
    let is_meant = shard.view().own().incarnation.cluster == parse_cluster(cluster)?;
    is_meant.then(|| Arc::clone(shard)).ok_or(Refusal::WrongCluster)
}

/// RAFT.SHARD DIGEST cluster
pub(super) fn digest(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let shard = addressed(context, arguments[0])?;
    context.reply.integer(view_digest(shard.view()));
    Ok(())
}

/// RAFT.SHARD PUBLISH cluster source-cluster [index messages]...: delivers the messages that
/// entries of another shard have published. They are not forwarded again.
pub(super) fn publish(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (shard, cluster) = (addressed(context, arguments[0])?, parse_cluster(arguments[1])?);
    let source = shard.view().shards.iter().find(|it| it.incarnation.cluster == cluster);
    let source = source.ok_or(CommandError::text("TRYAGAIN the sending shard is unknown"))?;
    let (entries, []) = arguments[2..].as_chunks() else { return Err(CommandError::Syntax) };
    for [index, messages] in entries {
        let index = std::str::from_utf8(index).ok().and_then(|index| index.parse().ok());
        let index = index.ok_or(Refusal::Malformed)?;
        if context.local.subscribers.forwarding.admit(&source.name, cluster, index) {
            for (is_sharded, channel, payload) in forwarding::marked_messages(messages) {
                context.local.subscribers.publish(is_sharded, channel, payload);
            }
        }
    }
    context.reply.ok();
    Ok(())
}

/// RAFT.SHARD COUNTS cluster request: replies with the directory's version and a page of it, or
/// with nil if the sender has that version.
pub(super) fn counts(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    addressed(context, arguments[0])?;
    let (known, start): (Option<i64>, Position) = shard::decode(arguments[1])?;
    let directory = &context.replicated.directory;
    match directory.version() {
        version if known == Some(version) => context.reply.null(),
        version => context.reply.bulk(&shard::encode(&(version, directory.page(start)))),
    }
    Ok(())
}

/// RAFT.SHARD COUNTED source-cluster page
pub(super) fn counted(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (cluster, page): (_, Page) = (parse_cluster(arguments[0])?, shard::decode(arguments[1])?);
    let shard = context.replicated.sharding.shard().ok_or(Refusal::NotSharded)?;
    let is_known = shard.view().others().any(|it| it.incarnation.cluster == cluster);
    if !is_known || !shard.layout().is_plain() {
        return Err(CommandError::text("ERR the subscribers of that shard are not counted"));
    }
    let bytes_max = directory_bytes_max(context);
    context.replicated.directory.copy_page(cluster, &page, bytes_max);
    context.reply.ok();
    Ok(())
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
    let (mut settings, takes_all) =
        (context.settings.clone(), context.level >= DatabaseSetting::LEVEL);
    settings.database_rules.set(DatabaseSetting::Protected, "").ok()?;
    for key in
        SettingKey::ALL.iter().filter(|it| it.is_newer_than_shards() && it.is_common_to_shards())
    {
        settings.put(key.default_value());
    }
    for (name, text) in values {
        match DatabaseSetting::find(name).filter(|_| takes_all) {
            Some(DatabaseSetting::PlainClients | DatabaseSetting::Spread) => return None,
            Some(DatabaseSetting::Limits) if !settings.database_rules.limits().is_empty() => {}
            Some(rule) => settings.database_rules.set(rule, text).ok()?,
            None => {
                match SettingKey::find(name).filter(|id| takes_all || id.is_common_to_shards())? {
                    SettingKey::Maxmemory if settings.number(SettingKey::Maxmemory) > 0 => {}
                    SettingKey::Databases if settings.databases() > text.parse().ok()? => {}
                    id if id.level() > context.level => return None,
                    id => settings.put(id.parse(text).ok()?),
                }
            }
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

/// RAFT.SHARD ADOPT content: replaces the users, functions and settings, or changes nothing.
pub(super) fn adopt(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let Content { users, functions, settings: values } = shard::decode(arguments[0])?;
    let settings = adopt_settings(context, &values).ok_or(Refusal::Malformed)?;
    let mut acl = Arc::clone(context.replicated.acl);
    if let Some(Users { requirepass, all_channels, rules }) = users {
        let acl = Arc::make_mut(&mut acl);
        acl.set_requirepass(&requirepass);
        // The rules describe each user from scratch.
        acl.set_all_channels(false);
        acl.replace_users(&rules).map_err(|_| Refusal::Malformed)?;
        acl.set_all_channels(all_channels);
        context.check_quota(Kind::Users, context.replicated.acl.footprint(), acl.footprint())?;
        if acl.bytes() > USERS_BYTES_MAX {
            return Err(Refusal::Malformed.into());
        }
    }
    script::restore(context, &functions, RestorePolicy::Flush)?;
    *context.replicated.acl = acl;
    context.put_settings(settings);
    Ok(())
}
