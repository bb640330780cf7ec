//! Support for blocking commands, and CLIENT UNBLOCK.

use std::collections::BTreeSet;

use super::Context;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::{integer, parse_float};
use crate::engine::base::pools::Kind;
use crate::engine::command::{Awaited, Need};
use crate::engine::keyspace::SessionId;
use crate::engine::state::blocked::{self, Unserved, Waiter};
use crate::engine::state::handover::{Elements, Taken};
use crate::engine::types::value::{Readable, ValueRef};
use crate::numbers::Millis;

impl Awaited {
    /// Whether the client might be unblocked now that the key holds `value` (`None` if it was
    /// deleted).
    pub(crate) fn may_be(self, value: Option<ValueRef<'_>>) -> bool {
        matches!(
            (self, value),
            (Self::Group, _)
                | (Self::Lock, None)
                | (Self::List, Some(ValueRef::List(_)))
                | (Self::SortedSet, Some(ValueRef::SortedSet(_)))
                | (Self::Stream, Some(ValueRef::Stream(_)))
        )
    }
}

impl Need<'_> {
    /// Whether a retry would find nothing in `value`. A missing group ends the wait with an error.
    pub(crate) fn is_unmet_by(self, value: ValueRef<'_>) -> bool {
        match (self, value) {
            (Self::Elements(count), ValueRef::List(list)) => list.len() < count,
            (Self::Undelivered(group), ValueRef::Stream(stream)) => {
                let last = stream.log.last_entry_id();
                stream.groups.get(group).is_some_and(|group| last <= Some(group.last_id()))
            }
            _ => false,
        }
    }
}

/// The deadline for a timeout in seconds that starts at `now_ms`. A timeout of 0 never expires.
pub(crate) fn deadline_of_seconds(argument: &[u8], now_ms: Millis) -> Result<Millis, CommandError> {
    let seconds = parse_float(argument).filter(|seconds| !seconds.is_nan());
    let millis = seconds.map(|seconds| (seconds * 1000.0).ceil());
    match millis {
        None => Err(CommandError::text("ERR timeout is not a float or out of range")),
        Some(millis) if millis >= i64::MAX as f64 => Err(OUT_OF_RANGE),
        Some(millis) => deadline(millis as i64, now_ms),
    }
}

/// Like [`deadline_of_seconds`], for a timeout in milliseconds.
pub(crate) fn deadline_of_millis(argument: &[u8], now_ms: Millis) -> Result<Millis, CommandError> {
    let millis = integer(argument);
    let millis =
        millis.map_err(|_| CommandError::text("ERR timeout is not an integer or out of range"))?;
    deadline(millis, now_ms)
}

fn deadline(millis: i64, now_ms: Millis) -> Result<Millis, CommandError> {
    match millis {
        ..0 => Err(CommandError::text("ERR timeout is negative")),
        0 => Ok(Millis::MAX),
        _ => {
            let end = i64::try_from(now_ms).ok().and_then(|now_ms| now_ms.checked_add(millis));
            end.map(|end| end as Millis).ok_or(OUT_OF_RANGE)
        }
    }
}

const OUT_OF_RANGE: CommandError = CommandError::text("ERR timeout is out of range");

impl Context<'_> {
    /// If the command is being retried for a blocked client, records what it is about to pop, in
    /// case that must be put back.
    #[inline]
    pub(crate) fn note_taken<K>(&mut self, key: &[u8], elements: impl FnOnce(&K) -> Elements)
    where
        K: for<'a> Readable<Ref<'a> = &'a K> + 'static,
    {
        if self.request.is_retry
            && let Ok(Some(value)) = self.keyspace.read::<K>(self.database, key)
        {
            let place = (self.database, SmallBytes::new(key));
            self.request.taken = Some(Taken { place, elements: elements(value) });
        }
    }

    /// Blocks the client until one of `keys` changes, and then retries the command with
    /// `arguments`. Returns false if blocking is not allowed, as in a transaction, in which case
    /// the command must reply. Precondition: whatever the command has changed so far is safe to
    /// repeat.
    pub fn wait_for(
        &mut self,
        keys: &[&[u8]],
        deadline_ms: Millis,
        arguments: &[&[u8]],
    ) -> Result<bool, CommandError> {
        if self.request.is_retry {
            self.request.waits = true;
            return Ok(true);
        }
        let Some((session, caller)) = self.session.zip(self.request.caller) else {
            return Ok(false);
        };
        let bytes = |args: &[&[u8]]| -> usize {
            args.iter().map(|arg| size_of::<SmallBytes>() + arg.len()).sum()
        };
        let old = self.replicated.waiting.footprint();
        let added = blocked::footprint(1, keys.len(), bytes(arguments) + 2 * bytes(keys));
        if old + added > self.keyspace.usable_blocked_quota(added) && !self.request.is_imported {
            return Err(Kind::Blocked.refusal());
        }
        let mut known = BTreeSet::new();
        let unique = keys.iter().filter(|key| known.insert(**key));
        let waiter = Waiter {
            session,
            protocol: caller.protocol,
            database: self.database,
            command: self.request.command,
            arguments: arguments.iter().map(|argument| SmallBytes::new(argument)).collect(),
            keys: unique.map(|key| SmallBytes::new(key)).collect(),
            deadline_ms,
        };
        let user = self.request.user.as_ref().map(|user| &user.name[..]);
        let added = self.replicated.waiting.add(self.keyspace, waiter, user);
        added.map_err(|error| CommandError::Text(error.to_string().into()))?;
        self.request.waits = true;
        Ok(true)
    }
}

/// CLIENT UNBLOCK: unblocks a client of any node.
pub(super) fn unblock(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let how = match arguments {
        [_] => Unserved::TimedOut,
        [_, reason] if is_word(reason, "TIMEOUT") => Unserved::TimedOut,
        [_, reason] if is_word(reason, "ERROR") => Unserved::Unblocked,
        [_, _] => {
            return Err(CommandError::text("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"));
        }
        _ => return Err(CommandError::Arity("client|unblock".into())),
    };
    let number = u64::try_from(integer(arguments[0])?).unwrap_or(0);
    let of = |member| SessionId { member, number };
    let members = std::iter::once(context.entry.origin).chain(context.replicated.waiting.members());
    let found = members.map(of).find(|session| context.replicated.waiting.is_waiting(*session));
    let session = found.unwrap_or(of(context.entry.origin));
    let waited = context.replicated.waiting.end_session(context.keyspace, session, how);
    context.reply.integer(waited.into());
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests;
