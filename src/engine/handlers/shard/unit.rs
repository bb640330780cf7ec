//! The commands that the source of a migration runs: its data at the target, and its progress in
//! its own log.

use super::{Context, Result};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::unsigned;
use crate::shard::{self, JobId, Progress, Refusal};

/// RAFT.SHARD UNIT id number payload: replies with the bytes of data that the shard has room for.
pub(super) fn unit(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let number = unsigned(arguments[1]).ok_or(CommandError::NotInteger)?;
    context.receive_unit((shard::decode(arguments[0])?, number), arguments[2])?;
    context.reply.integer(context.keyspace.room_for_incoming().try_into().unwrap_or(i64::MAX));
    Ok(())
}

/// RAFT.SHARD PROGRESS id progress: fails if the job is no longer being sent.
pub(super) fn progress(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (id, progress): (JobId, Progress) =
        (shard::decode(arguments[0])?, shard::decode(arguments[1])?);
    let shard = context.replicated.sharding.shard_mut();
    let shard = shard.filter(|shard| shard.sending().is_some_and(|job| job.id == id));
    let status = shard.and_then(|shard| shard.status_mut(id)).ok_or(Refusal::NoSuchMigration)?;
    (status.progress, status.updated_ms) = (progress, context.now_ms);
    context.local.changed.shard = true;
    context.reply.ok();
    Ok(())
}
