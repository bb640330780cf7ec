//! Limits the growth of consumer groups while memory is full.
//!
//! Processing a stream frees memory, but first adds consumers and pending entries. Workers that
//! acknowledge their entries can therefore continue, while those that leak either get -OOM.

use super::Result;
use crate::engine::handlers::Context;
use crate::engine::types::stream::{Group, Stream, StreamId};
use crate::engine::types::value::Readable;

/// Up to this many consumers, a group accepts new ones that have nothing to read.
const CONSUMERS_MAX: usize = 16;

/// The longest name of a new consumer.
const NAME_BYTES_MAX: usize = 256;

/// The pending entries that a consumer may have. For a new one, those of the whole group count.
const PENDING_MAX: usize = 128;

/// Checks that a consumer may use its group. `wanted` is the most undelivered entries that it asks
/// for. Returns how many of them it may get.
pub(super) fn admit(
    context: &Context<'_>,
    [key, group, consumer]: [&[u8]; 3],
    wanted: usize,
    noack: bool,
) -> Result<usize> {
    let Err(refusal) = context.check_growth() else { return Ok(wanted) };
    let Some((stream, group)) = find(context, key, group) else { return Ok(wanted) };
    let receives = wanted > 0 && stream.log.last_entry_id() > Some(group.last_id());
    let adds_pending = receives && !noack;
    let pending = match group.consumer(consumer) {
        Some(_) if !adds_pending => return Ok(wanted),
        Some((_, known)) => known.pending_len(),
        None if consumer.len() > NAME_BYTES_MAX => return Err(refusal),
        None if group.consumers().nth(CONSUMERS_MAX - 1).is_none() => 0,
        None if adds_pending => group.pending_len(),
        None => return Err(refusal),
    };
    if pending >= PENDING_MAX || !context.keyspace.has_room_to_drain() {
        return Err(refusal);
    }
    Ok(if adds_pending { wanted.min(PENDING_MAX - pending) } else { wanted })
}

/// Checks that the FORCE option may make these entries pending.
pub(super) fn admit_forced(
    context: &Context<'_>,
    [key, group]: [&[u8]; 2],
    ids: impl FnOnce() -> Option<Vec<StreamId>>,
) -> Result {
    let Err(refusal) = context.check_growth() else { return Ok(()) };
    let Some((stream, group)) = find(context, key, group) else { return Ok(()) };
    let is_new = |id| group.delivery(id).is_none() && stream.log.get(id).is_some();
    if ids().into_iter().flatten().any(is_new) { Err(refusal) } else { Ok(()) }
}

fn find<'a>(context: &'a Context<'_>, key: &[u8], group: &[u8]) -> Option<(&'a Stream, &'a Group)> {
    let stream = Stream::read(context.keyspace.peek(context.database, key)?.value).ok()?;
    Some((stream, stream.groups.get(group)?))
}
