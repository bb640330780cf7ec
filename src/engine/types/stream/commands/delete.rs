//! XDELEX and XACKDEL, and the XADD and XTRIM options that control references to deleted entries.

use super::{Result, Threshold, Trim, parse_id, split_ids};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::handlers::Context;
use crate::engine::keyspace::Removed;
use crate::engine::types::stream::{Stream, StreamId};

/// What to do with references to a deleted entry in the groups' pending lists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum References {
    /// KEEPREF: keep the references.
    #[default]
    Kept,
    /// DELREF: remove the references along with the entry.
    Removed,
    /// ACKED: keep the entry until all groups have read and acknowledged it.
    Awaited,
}

impl References {
    pub(crate) fn parse(arg: &[u8]) -> Option<Self> {
        match () {
            () if is_word(arg, "KEEPREF") => Some(Self::Kept),
            () if is_word(arg, "DELREF") => Some(Self::Removed),
            () if is_word(arg, "ACKED") => Some(Self::Awaited),
            () => None,
        }
    }
}

/// The result code for one id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Absent = -1,
    Deleted = 1,
    /// Not deleted, because a group still needs the entry.
    Kept = 2,
}

/// Parses the ids to delete and the reference option.
fn parse<'a, 'b>(mut args: &'a [&'b [u8]]) -> Result<(&'a [&'b [u8]], References)> {
    let (mut ids, mut references) = (None, None);
    while let [arg, rest @ ..] = args {
        args = rest;
        if references.is_none() && References::parse(arg).is_some() {
            references = References::parse(arg);
        } else if let [count, rest @ ..] = args
            && is_word(arg, "IDS")
        {
            let errors = [
                "ERR Number of IDs must be a positive integer",
                "ERR The `numids` parameter must match the number of arguments",
            ];
            let (these, rest) = split_ids(count, rest, errors)?;
            (ids, args) = (Some(these), rest);
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let ids = ids.ok_or(CommandError::text("ERR IDS option is required"))?;
    Ok((ids, references.unwrap_or_default()))
}

/// Deletes an entry unless a group needs it.
fn delete(stream: &mut Stream, id: StreamId, references: References) -> Outcome {
    match references {
        References::Awaited if stream.is_needed(id) => return Outcome::Kept,
        References::Removed => stream.forget_references(id),
        References::Awaited | References::Kept => {}
    }
    if stream.log.remove(id) { Outcome::Deleted } else { Outcome::Absent }
}

/// Looks at the key before the arguments, as Redis does, which decides what error a client gets.
fn checked_first<'a>(context: &'a Context<'_>, key: &[u8]) -> Result<Option<&'a Stream>> {
    context.keyspace.read::<Stream>(context.database, key)
}

pub(super) fn xdelex(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    checked_first(context, arguments[0])?;
    let (args, references) = parse(&arguments[1..])?;
    delete_all(context, arguments[0], args, |stream, id| {
        let outcome = delete(stream, id, references);
        (outcome, outcome == Outcome::Deleted)
    })
}

pub(super) fn xackdel(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let stream = checked_first(context, arguments[0])?;
    let lacks_group = stream.is_some_and(|stream| !stream.groups.contains_key(arguments[1]));
    let (args, references) = parse(&arguments[2..])?;
    if lacks_group {
        return none_deleted(context, args);
    }
    delete_all(context, arguments[0], args, |stream, id| {
        let group = stream.groups.get_mut(arguments[1]);
        if !group.is_some_and(|group| group.acknowledge(id)) {
            return (Outcome::Absent, false);
        }
        match delete(stream, id, references) {
            // The entry had already been deleted.
            Outcome::Absent => (Outcome::Deleted, false),
            outcome => (outcome, outcome == Outcome::Deleted),
        }
    })
}

/// Replies that none of the ids exist, without checking that they are valid.
fn none_deleted(context: &mut Context<'_>, ids: &[&[u8]]) -> Result {
    context.reply.array(ids.len());
    ids.iter().for_each(|_| context.reply.integer(Outcome::Absent as i64));
    Ok(())
}

/// Calls `delete` for each id and replies with the outcomes. `delete` also returns whether it
/// removed the entry from the stream.
fn delete_all(
    context: &mut Context<'_>,
    key: &[u8],
    args: &[&[u8]],
    mut delete: impl FnMut(&mut Stream, StreamId) -> (Outcome, bool),
) -> Result {
    let stream = context.keyspace.change_quietly::<Stream>(context.database, key)?;
    let Some(stream) = stream else { return none_deleted(context, args) };
    let ids = args.iter().map(|arg| parse_id(arg, 0)).collect::<Result<Vec<StreamId>>>()?;
    context.reply.array(ids.len());
    let mut has_deleted = false;
    for id in ids {
        let (outcome, is_deleted) = delete(stream, id);
        context.reply.integer(outcome as i64);
        has_deleted |= is_deleted;
    }
    if has_deleted {
        context.keyspace.tell(context.database, key);
        context.notify(EventClasses::STREAM, "xdel", key);
    } else {
        context.keyspace.tell_trackers(key);
    }
    Ok(())
}

impl Trim {
    /// The maximum number of entries to trim from a stream of this length.
    pub(super) fn count_max(self, len: usize) -> usize {
        match self.threshold {
            Threshold::Length(kept) => len.saturating_sub(kept).min(self.limit),
            Threshold::MinId(_) => self.limit,
        }
    }

    /// The entries that are old enough to be trimmed, oldest first.
    pub(super) fn candidates(self, stream: &Stream) -> impl Iterator<Item = StreamId> {
        // Stop at the slowest group's position, since it has not read anything later. This bounds
        // the search however large that group's backlog is.
        let read_by_all = match self.references {
            References::Awaited => stream.groups.values().map(|group| group.last_id()).min(),
            References::Removed | References::Kept => None,
        };
        let is_old = move |id: &StreamId| match self.threshold {
            _ if read_by_all.is_some_and(|last| last < *id) => false,
            Threshold::Length(_) => true,
            Threshold::MinId(min) => *id < min,
        };
        stream.log.range(StreamId::MIN, StreamId::MAX).map(|entry| entry.id).take_while(is_old)
    }

    /// Trims entries from the front or, with ACKED, those that no group needs. Returns their
    /// number, and their ids if references were checked.
    pub(super) fn apply(self, stream: &mut Stream) -> (usize, Removed) {
        if self.references == References::Kept {
            let count = match self.threshold {
                Threshold::Length(len) => stream.log.trim_to_len(len, self.limit),
                Threshold::MinId(id) => stream.log.trim_before(id, self.limit),
            };
            return (count, Removed::Nothing);
        }
        let is_free =
            |id: &StreamId| self.references != References::Awaited || !stream.is_needed(*id);
        let ids: Vec<StreamId> = self
            .candidates(stream)
            .filter(is_free)
            .take(self.count_max(stream.log.len()))
            .collect();
        for id in &ids {
            if self.references == References::Removed {
                stream.forget_references(*id);
            }
            // An entry from the middle is removed as by XDEL, because groups cannot count entries
            // across a gap.
            if stream.log.first_id() == Some(*id) {
                stream.log.trim_to_len(stream.log.len() - 1, 1);
            } else {
                stream.log.remove(*id);
            }
        }
        (ids.len(), Removed::Entries(ids))
    }
}
