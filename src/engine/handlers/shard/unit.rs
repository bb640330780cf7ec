//! The commands that the source of a migration runs: its data at the target, and its progress in
//! its own log.

use std::num::NonZeroU64;

use super::{Context, Result};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::unsigned;
use crate::shard::{self, JobId, JobStatus, Progress, Refusal};

/// RAFT.SHARD UNIT id number payload: replies with the bytes of data that the shard has room for.
pub(super) fn unit(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let number = unsigned(arguments[1]).ok_or(CommandError::NotInteger)?;
    context.receive_unit((shard::decode(arguments[0])?, number), arguments[2])?;
    let room = context.keyspace.room_for_incoming().try_into().unwrap_or(i64::MAX);
    context.reply.integer(room);
    Ok(())
}

/// RAFT.SHARD PROGRESS id progress: fails if the job is no longer being sent.
pub(super) fn progress(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (progress, now_ms): (Progress, _) = (shard::decode(arguments[1])?, context.now_ms);
    change_status(context, arguments[0], |it| (it.progress, it.updated_ms) = (progress, now_ms))
}

/// RAFT.SHARD DRAIN id: tells every net role to hold new commands for the job's slots.
pub(super) fn drain(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    change_status(context, arguments[0], JobStatus::begin_drain)
}

/// RAFT.SHARD DRAINED id nets: follows the last write to the slots from one of a node's net roles.
pub(super) fn drained(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let nets = unsigned(arguments[1]).and_then(NonZeroU64::new).ok_or(CommandError::NotInteger)?;
    if change_status(context, arguments[0], |status| status.count_drained(nets)).is_err() {
        // It is no error for a slow node to report after the job has ended.
        context.reply.null();
    }
    Ok(())
}

fn change_status(
    context: &mut Context<'_>,
    id: &[u8],
    change: impl FnOnce(&mut JobStatus),
) -> Result {
    let id: JobId = shard::decode(id)?;
    let shard = context.replicated.sharding.shard_mut();
    let shard = shard.filter(|shard| shard.sending().is_some_and(|job| job.id == id));
    change(shard.and_then(|shard| shard.status_mut(id)).ok_or(Refusal::NoSuchMigration)?);
    context.local.changed.shard = true;
    context.reply.ok();
    Ok(())
}
