//! Effects of commands that modify part of a stream.
//!
//! Most write the current state of the entries whose ids appear in the arguments or the reply, so
//! it is harmless if another argument happens to look like an id.

use super::parse_id;
use crate::engine::command::Edit;
use crate::engine::keyspace::Removed;
use crate::engine::keyspace::effects::CommandWriter;
use crate::engine::types::stream::{Group, Stream, StreamId};

fn named(edit: &Edit<'_>, from: usize) -> impl Iterator<Item = StreamId> {
    edit.arguments[from..].iter().filter_map(|id| parse_id(id, 0).ok())
}

fn replied(edit: &Edit<'_>) -> impl Iterator<Item = StreamId> {
    edit.replied().filter(|id| id.contains(&b'-')).filter_map(|id| parse_id(id, 0).ok())
}

pub(super) fn delete(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    let (stream, ids) = (edit.value::<Stream>()?, named(edit, 3).collect::<Vec<_>>());
    let gone = ids.iter().filter(|id| stream.log.get(**id).is_none());
    writer.write_many("XDEL", gone.map(StreamId::to_string));
    acknowledge_in_all(writer, stream, &ids);
    Some(())
}

pub(super) fn claim(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    deliver(writer, edit, (edit.arguments[1], Some(edit.arguments[2])), named(edit, 4))
}

pub(super) fn autoclaim(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    deliver(writer, edit, (edit.arguments[1], Some(edit.arguments[2])), replied(edit))
}

pub(super) fn read(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    // An empty read changes nothing, unless it created the consumer.
    if replied(edit).next().is_none() && edit.after.logical_bytes() == edit.before.bytes {
        return Some(());
    }
    deliver(writer, edit, reader_of(edit), replied(edit))
}

/// No Redis 7.0 command can update the pending state of a deleted entry, so the stream is resent.
pub(super) fn release(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    let (stream, name) = (edit.value::<Stream>()?, edit.arguments[1]);
    let group = stream.groups.get(name)?;
    let is_dangling = |id| group.delivery(id).is_some() && stream.log.get(id).is_none();
    if named(edit, 5).any(is_dangling) {
        return None;
    }
    deliver(writer, edit, (name, None), named(edit, 5))
}

/// Replicas do not store producers or their limits.
pub(super) fn unsent(_: &mut CommandWriter<'_>, _: &Edit<'_>) -> Option<()> {
    Some(())
}

fn subcommand(edit: &Edit<'_>) -> String {
    String::from_utf8_lossy(edit.arguments[0]).to_ascii_uppercase()
}

pub(super) fn xgroup(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    writer.write_xgroup(&subcommand(edit), &edit.arguments[2..]);
    Some(())
}

pub(super) fn position(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    let name = edit.arguments[2];
    write_position(writer, &subcommand(edit), name, edit.value::<Stream>()?.groups.get(name)?);
    Some(())
}

/// For a new stream too, XADD is more useful to a change-stream consumer than a RESTORE payload.
pub(super) fn add_and_trim(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    let (stream, before) = (edit.value::<Stream>()?, edit.before);
    let log = &stream.log;
    let is_added = log.last_id() != before.last_id;
    if is_added {
        let id = log.last_id().to_string();
        let mut arguments = vec![id.as_bytes()];
        match log.get(log.last_id()) {
            Some(entry) => arguments.extend(entry.fields()),
            // The entry was trimmed immediately, so it only advances the counters.
            None => arguments.extend([&b""[..], b""]),
        }
        writer.write("XADD", &arguments);
    }
    if let Removed::Entries(ids) = edit.removed {
        let inner = ids.iter().filter(|id| log.first_id().is_some_and(|first| first < **id));
        writer.write_many("XDEL", inner.map(StreamId::to_string));
        acknowledge_in_all(writer, stream, ids);
    }
    if log.len() < before.len + usize::from(is_added) {
        writer.write("XTRIM", &[b"MAXLEN", log.len().to_string().as_bytes()]);
    }
    Some(())
}

/// Writes XACK for these entries in each group where they are no longer pending.
fn acknowledge_in_all(writer: &mut CommandWriter<'_>, stream: &Stream, ids: &[StreamId]) {
    for (name, group) in &stream.groups {
        acknowledge(writer, name, group, ids);
    }
}

fn acknowledge(writer: &mut CommandWriter<'_>, name: &[u8], group: &Group, ids: &[StreamId]) {
    let ended = ids.iter().filter(|id| group.delivery(**id).is_none());
    let ended: Vec<String> = ended.map(StreamId::to_string).collect();
    if !ended.is_empty() {
        let arguments = std::iter::once(name).chain(ended.iter().map(String::as_bytes));
        writer.write("XACK", &arguments.collect::<Vec<_>>());
    }
}

fn write_position(writer: &mut CommandWriter<'_>, subcommand: &str, name: &[u8], group: &Group) {
    let read = group.entries_read().and_then(|count| i64::try_from(count).ok()).unwrap_or(-1);
    let (id, read) = (group.last_id().to_string(), read.to_string());
    writer.write_xgroup(subcommand, &[name, id.as_bytes(), b"ENTRIESREAD", read.as_bytes()]);
}

/// A group, and the consumer that the command may have created.
type Reader<'a> = (&'a [u8], Option<&'a [u8]>);

/// The group and consumer of XREADGROUP. If several are given, the last one wins.
fn reader_of<'a>(edit: &Edit<'a>) -> Reader<'a> {
    let (mut position, mut reader) = (0, Reader::default());
    while position + 2 < edit.arguments.len() && !edit.has_keyword(position, "STREAMS") {
        if edit.has_keyword(position, "GROUP") {
            reader = (edit.arguments[position + 1], Some(edit.arguments[position + 2]));
            position += 2;
        }
        position += 1;
    }
    reader
}

/// Writes the consumer, the pending state of these entries, and the group's position.
fn deliver(
    writer: &mut CommandWriter<'_>,
    edit: &Edit<'_>,
    (name, consumer): Reader<'_>,
    ids: impl Iterator<Item = StreamId>,
) -> Option<()> {
    let stream = edit.value::<Stream>()?;
    let Some(group) = stream.groups.get(name) else { return Some(()) };
    if let Some(consumer) = consumer {
        writer.write_xgroup("CREATECONSUMER", &[name, consumer]);
    }
    // XCLAIM would remove a deleted entry from the pending list.
    let (present, deleted): (Vec<_>, Vec<_>) = ids.partition(|id| stream.log.get(*id).is_some());
    for (id, delivery) in present.into_iter().filter_map(|id| Some((id, group.delivery(id)?))) {
        let (at_ms, count) = (delivery.at_ms, delivery.count);
        let rest = format!("0 {id} TIME {at_ms} RETRYCOUNT {count} FORCE JUSTID");
        let mut arguments = vec![name, &delivery.consumer];
        arguments.extend(rest.split(' ').map(str::as_bytes));
        writer.write("XCLAIM", &arguments);
    }
    acknowledge(writer, name, group, &deleted);
    write_position(writer, "SETID", name, group);
    Some(())
}
