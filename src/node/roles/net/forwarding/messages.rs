//! Pub/Sub for plain clients. Subscriptions stay on the entry node, while messages are published on
//! the shard of their database, and come back like those of any other shard.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::error::CommandError;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::upstream::protocol::{CATCH_UP, COMMAND, standing_in};
use crate::node::roles::net::upstream::queue::{Kind, Queue, Target};
use crate::node::roles::net::upstream::reader::{build, is_error};
use crate::node::roles::net::upstream::topology::{ShardId, Topology};
use crate::shard::Refusal;

use super::links::cluster_id;
use super::remote::{can_serve, parse};

/// Runs [`MESSAGES`](crate::node::roles::net::upstream::protocol::MESSAGES). Precondition: the
/// client has the permission and the proof of a node.
pub(crate) fn serve(arguments: &[&[u8]], env: &Env) -> Result<Vec<u8>, CommandError> {
    let (id, after) = match *arguments {
        [id] => (id, None),
        [id, index] => (id, Some(parse(index).ok_or(CommandError::Syntax)?)),
        _ => return Err(CommandError::Syntax),
    };
    let shard = env.shared.shards.own.get().ok_or(Refusal::NotSharded)?;
    if id != cluster_id(shard.view().own()).as_bytes() {
        return Err(Refusal::WrongCluster.into());
    }
    if !can_serve(env) || env.is_isolated() {
        return Err(CommandError::text("LOADING this node may lack the latest messages"));
    }
    let backlog = &env.shared.shards.bus.backlog;
    Ok(build(|reply| {
        let Some((gap, entries)) = after.map(|index| backlog.read_after(index)) else {
            return reply.integer(backlog.index_before(backlog.end()) as i64);
        };
        reply.array(1 + 2 * entries.len());
        match gap {
            Some(index) => reply.bulk(index.to_string().as_bytes()),
            None => reply.null(),
        }
        for entry in entries {
            reply.bulk(entry.index.to_string().as_bytes());
            reply.bulk(&entry.messages);
        }
    }))
}

/// Sends PUBLISH or SPUBLISH to the owner of `slot`.
///
/// That shard's count lacks the latest subscriptions here, so this shard supplies the reply. The
/// rest of a pipeline saves that request, unless this node has had such subscriptions.
#[inline(never)]
pub(super) fn publish(
    slot: u16,
    argv: &[&[u8]],
    queue: &mut Queue,
    topology: &Topology,
    env: &Env,
) {
    let counts_here = topology.resolve(Target::Slot(slot)) != Some(topology.own)
        && (queue.is_empty()
            || env.now.monotonic_ms < env.shared.shards.bus.miscounted_until_ms.load(Relaxed));
    queue.push(Target::Slot(slot), Kind::Write, argv);
    if counts_here {
        let count = [b"RAFT.SHARD", &b"RECEIVERS"[..], argv[0], argv[1]];
        queue.push(Target::Shard(topology.own), Kind::Optional, &count);
        queue.merge_last(2, |mut replies, _, _| {
            let has_failed = replies.iter().any(|it| is_error(it));
            replies.swap_remove(usize::from(!has_failed))
        });
    }
}

/// Waits until this node has delivered what the other shards have published so far. If that fails,
/// it sets [`Queue::lacks_messages`].
///
/// If it `tolerates_outage`, the unreachable shards need not answer. They are still asked, since
/// one can be back for seconds before this shard's leader notices.
pub(super) fn catch_up(tolerates_outage: bool, queue: &mut Queue, topology: &Topology) {
    let shards = Vec::from_iter(topology.own_first()[1..].iter().map(|&shard| {
        let is_optional = tolerates_outage && !topology.shard.is_reachable(topology.name(shard));
        (shard, if is_optional { Kind::Optional } else { Kind::Read })
    }));
    for (shard, kind) in &shards {
        queue.push(Target::Shard(*shard), *kind, &[COMMAND, CATCH_UP]);
    }
    queue.merge_last(shards.len(), move |replies, queue, topology| {
        let mut awaited = Vec::new();
        for ((shard, kind), reply) in shards.into_iter().zip(&replies) {
            let must_answer = kind == Kind::Read && topology.record(shard).is_some();
            queue.lacks_messages |= must_answer && is_error(reply);
            awaited.extend(standing_in(reply).map(|it| (shard, 0..it.messages.published)));
        }
        await_arrival(awaited, queue, topology);
        Vec::new()
    });
}

/// `awaited` has the entries of each shard whose messages have not been seen to arrive.
fn await_arrival(mut awaited: Vec<(ShardId, Range<u64>)>, queue: &mut Queue, topology: &Topology) {
    queue.push(Target::Shard(topology.own), Kind::Read, &[COMMAND, CATCH_UP]);
    queue.merge_last(1, move |replies, queue, topology| {
        queue.lacks_messages |= is_error(&replies[0]);
        let Some(standing) = standing_in(&replies[0]) else { return Vec::new() };
        awaited.retain_mut(|(shard, entries)| {
            let received = standing.messages.received.get(topology.name(*shard));
            let before = std::mem::replace(&mut entries.start, received.map_or(0, |it| it.1));
            queue.has_progressed |= entries.start > before;
            entries.start < entries.end && topology.record(*shard).is_some()
        });
        if !awaited.is_empty() {
            queue.forget_answered();
            await_arrival(awaited, queue, topology);
            queue.postpone();
        }
        Vec::new()
    });
}
