//! RAFT.SHARDGROUP, with the replies and errors of RedisRaft.

use super::{Arguments, NodeView, Outcome, admin, is_keyword};
use crate::config::HostPort;
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::node::shared::mail::AdminCommand;
use crate::shard::View;

/// RedisRaft's type of a slot range that is not being migrated.
const STABLE: i64 = 1;

/// RAFT.SHARDGROUP GET | LINK address
pub(crate) fn run(
    arguments: Arguments<'_, '_>,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    if let Some(refusal) = view.shared.lifecycle.state().refusal() {
        return Err(CommandError::text(refusal));
    }
    let shard = view.shared.shards.own.get();
    let shard = shard.ok_or(CommandError::text("ERR RedisRaft sharding not enabled"))?;
    let is = |keyword| is_keyword(arguments[0], keyword);
    match &arguments[1..] {
        [] if is("GET") => describe(shard.view(), reply),
        [address] if is("LINK") => {
            let address = std::str::from_utf8(address).ok().and_then(|it| HostPort::parse(it).ok());
            let address =
                address.ok_or(CommandError::text("ERR invalid address/port specified"))?;
            return Ok(admin(AdminCommand::LinkShard { address: address.to_string() }));
        }
        _ if is("GET") || is("LINK") => return Err(CommandError::Arity("raft.shardgroup".into())),
        _ if is("ADD") || is("REPLACE") => {
            return Err(CommandError::text(
                "ERR shards keep the slot map themselves: introduce them with RAFT.SHARDGROUP \
                 LINK, and move slots with 'mayfly shard' or CLUSTER MIGRATESLOTS",
            ));
        }
        _ => return Err(CommandError::text("ERR RAFT.SHARDGROUP supports GET / LINK only")),
    }
    Ok(Outcome::Replied)
}

/// The cluster id, the slot ranges, and the id and address of each node.
fn describe(view: &View, reply: &mut Reply) {
    let (own, slots) = (view.own(), view.map.slots_of(&view.name));
    reply.array(3);
    reply.bulk(format!("{:032x}", own.incarnation.cluster).as_bytes());
    reply.array(slots.ranges().count());
    for range in slots.ranges() {
        reply.array(3);
        reply.integer((*range.start()).into());
        reply.integer((*range.end()).into());
        reply.integer(STABLE);
    }
    reply.array(own.details.nodes.len());
    for node in &own.details.nodes {
        reply.array(2);
        reply.bulk(node.id.as_bytes());
        reply.bulk(node.address.as_bytes());
    }
}
