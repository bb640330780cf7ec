//! The subcommands of RAFT.SHARD with which shards compare their views, forward published messages,
//! and copy subscriber counts.

use std::sync::Arc;

use super::{Context, Result};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::unsigned;
use crate::engine::handlers::clients::directory_bytes_max;
use crate::engine::handlers::pubsub::count_receivers;
use crate::engine::keyspace::digest_of;
use crate::engine::state::pubsub::directory::copies::{Page, Position};
use crate::engine::state::pubsub::{Topic, forwarding};
use crate::shard::{self, Refusal, Shard, View};

/// Equal for views from which neither shard can learn anything.
pub(crate) fn view_digest(view: &View) -> i64 {
    let ranks: Vec<_> = view.shards.iter().map(|record| (&record.name, record.rank())).collect();
    digest_of(&(ranks, &view.map)) as i64
}

fn parse_cluster(argument: &[u8]) -> std::result::Result<u128, Refusal> {
    let text = std::str::from_utf8(argument).map_err(|_| Refusal::Malformed)?;
    u128::from_str_radix(text, 16).map_err(|_| Refusal::Malformed)
}

/// The shard's state, if it is the Raft cluster that the sender means to reach.
pub(super) fn addressed(
    context: &Context<'_>,
    cluster: &[u8],
) -> std::result::Result<Arc<Shard>, Refusal> {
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
    let source = sender(&shard, cluster)?;
    let (entries, []) = arguments[2..].as_chunks() else { return Err(CommandError::Syntax) };
    for [index, messages] in entries {
        let index = std::str::from_utf8(index).ok().and_then(|index| index.parse().ok());
        let index = index.ok_or(Refusal::Malformed)?;
        if context.local.subscribers.forwarding.admit(source, cluster, index) {
            for (is_sharded, channel, payload) in forwarding::marked_messages(messages) {
                context.local.subscribers.publish(is_sharded, channel, payload);
            }
        }
    }
    context.reply.ok();
    Ok(())
}

fn sender(shard: &Shard, cluster: u128) -> std::result::Result<&str, CommandError> {
    let source = shard.view().shards.iter().find(|it| it.incarnation.cluster == cluster);
    Ok(&source.ok_or(CommandError::text("TRYAGAIN the sending shard is unknown"))?.name)
}

/// RAFT.SHARD SKIP cluster source-cluster index START|GAP: the source continues after that entry.
/// If that leaves out messages, the subscribers are disconnected.
pub(super) fn skip(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (shard, cluster) = (addressed(context, arguments[0])?, parse_cluster(arguments[1])?);
    let position = (cluster, unsigned(arguments[2]).ok_or(Refusal::Malformed)?);
    let subscribers = &mut context.local.subscribers;
    if subscribers.forwarding.skip(sender(&shard, cluster)?, position, is_word(arguments[3], "GAP"))
    {
        subscribers.lose_all();
    }
    context.reply.ok();
    Ok(())
}

/// RAFT.SHARD DELIVERED index: the reachable shards have this one's messages up to that entry.
pub(super) fn delivered(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let index = unsigned(arguments[0]).ok_or(Refusal::Malformed)?;
    context.replicated.sharding.shard().ok_or(Refusal::NotSharded)?;
    let forwarding = &mut context.local.subscribers.forwarding;
    forwarding.confirmed = Some(index.min(forwarding.positions.published));
    context.reply.ok();
    Ok(())
}

/// RAFT.SHARD STANDING: replies with the shard's last messages and its last change.
pub(super) fn standing(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    let standing = context.replicated.sharding.standing(&context.local.subscribers.forwarding);
    context.reply.bulk(&shard::encode(&standing));
    Ok(())
}

/// RAFT.SHARD RECEIVERS PUBLISH|SPUBLISH channel: replies as that command would on this shard.
pub(super) fn receivers(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let topic = if is_word(arguments[0], "SPUBLISH") { Topic::Shard } else { Topic::Channel };
    count_receivers(context, (topic, arguments[1]), Some(0))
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
