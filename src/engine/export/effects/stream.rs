//! Effects of commands that modify part of a stream.
//!
//! Most write the current state of the entries whose ids appear in the arguments or the reply, so
//! it is harmless if another argument happens to look like an id.

use super::Cause;
use super::output::CommandWriter;
use crate::engine::keyspace::{Note, Removed};
use crate::engine::types::stream::commands::stream_id;
use crate::engine::types::stream::{Group, Stream, StreamId};

/// Returns false, and writes nothing, if the whole stream must be written.
pub(super) fn write(
    writer: &mut CommandWriter<'_>,
    cause: Cause<'_>,
    before: &Note,
    stream: &Stream,
    removed: &Removed,
) -> bool {
    let (arguments, log) = (cause.arguments, &stream.log);
    let named = |from: usize| arguments[from..].iter().copied().filter_map(stream_id);
    let replied = || cause.replied().filter(|word| word.contains(&b'-')).filter_map(stream_id);
    let reader = || (arguments[1], Some(arguments[2]));
    match cause.name {
        "xadd" | "xtrim" => add_and_trim(writer, before, stream, removed),
        "xdelex" | "xackdel" => {
            let ids: Vec<StreamId> = named(3).collect();
            let gone = ids.iter().filter(|id| log.get(**id).is_none());
            writer.write_many("XDEL", gone.map(StreamId::to_string));
            acknowledge_in_all(writer, stream, &ids);
        }
        "xsetid" => writer.write("XSETID", &arguments[1..]),
        "xgroup" => return of_xgroup(writer, cause, stream),
        "xclaim" => deliver(writer, stream, reader(), named(4)),
        "xautoclaim" => deliver(writer, stream, reader(), replied()),
        // An empty read changes nothing, unless it created the consumer.
        "xreadgroup" if replied().next().is_none() && stream.bytes() == before.bytes => {}
        "xreadgroup" => deliver(writer, stream, reader_of(cause), replied()),
        "xnack" => {
            let group = stream.groups.get(arguments[1]);
            let is_pending = |id| group.is_some_and(|group| group.delivery(id).is_some());
            // No Redis 7.0 command can update the pending state of a deleted entry.
            if named(5).any(|id| is_pending(id) && log.get(id).is_none()) {
                return false;
            }
            deliver(writer, stream, (arguments[1], None), named(5));
        }
        // Replicas do not store producer names.
        "xcfgset" => {}
        _ => return false,
    }
    true
}

fn add_and_trim(writer: &mut CommandWriter<'_>, before: &Note, stream: &Stream, removed: &Removed) {
    let log = &stream.log;
    let is_added = log.last_id() != before.last_id;
    if is_added {
        let id = log.last_id().to_string();
        let mut words = vec![id.as_bytes()];
        match log.get(log.last_id()) {
            Some(entry) => words.extend(entry.fields()),
            // The entry was trimmed immediately, so it only advances the counters.
            None => words.extend([&b""[..], b""]),
        }
        writer.write("XADD", &words);
    }
    if let Removed::Entries(ids) = removed {
        let inner = ids.iter().filter(|id| log.first_id().is_some_and(|first| first < **id));
        writer.write_many("XDEL", inner.map(StreamId::to_string));
        acknowledge_in_all(writer, stream, ids);
    }
    if log.len() < before.len + usize::from(is_added) {
        writer.write("XTRIM", &[b"MAXLEN", log.len().to_string().as_bytes()]);
    }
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
        let words = std::iter::once(name).chain(ended.iter().map(String::as_bytes));
        writer.write("XACK", &words.collect::<Vec<_>>());
    }
}

fn of_xgroup(writer: &mut CommandWriter<'_>, cause: Cause<'_>, stream: &Stream) -> bool {
    let subcommand = String::from_utf8_lossy(cause.arguments[0]).to_ascii_uppercase();
    let words = &cause.arguments[2..];
    match (subcommand.as_str(), stream.groups.get(words[0])) {
        ("CREATE" | "SETID", Some(group)) => write_position(writer, &subcommand, words[0], group),
        ("CREATECONSUMER" | "DELCONSUMER" | "DESTROY", _) => {
            writer.write_xgroup(&subcommand, words)
        }
        _ => return false,
    }
    true
}

fn write_position(writer: &mut CommandWriter<'_>, subcommand: &str, name: &[u8], group: &Group) {
    let read = group.entries_read().and_then(|count| i64::try_from(count).ok()).unwrap_or(-1);
    let (id, read) = (group.last_id().to_string(), read.to_string());
    writer.write_xgroup(subcommand, &[name, id.as_bytes(), b"ENTRIESREAD", read.as_bytes()]);
}

/// A group, and the consumer that the command may have created.
type Reader<'a> = (&'a [u8], Option<&'a [u8]>);

/// The group and consumer of XREADGROUP. If several are given, the last one wins.
fn reader_of(cause: Cause<'_>) -> Reader<'_> {
    let (mut position, mut reader) = (0, Reader::default());
    while position + 2 < cause.arguments.len() && !cause.says(position, "STREAMS") {
        if cause.says(position, "GROUP") {
            reader = (cause.arguments[position + 1], Some(cause.arguments[position + 2]));
            position += 2;
        }
        position += 1;
    }
    reader
}

/// Writes the consumer, the pending state of these entries, and the group's position.
fn deliver(
    writer: &mut CommandWriter<'_>,
    stream: &Stream,
    (name, consumer): Reader<'_>,
    ids: impl Iterator<Item = StreamId>,
) {
    let Some(group) = stream.groups.get(name) else { return };
    if let Some(consumer) = consumer {
        writer.write_xgroup("CREATECONSUMER", &[name, consumer]);
    }
    // XCLAIM would remove a deleted entry from the pending list.
    let (present, deleted): (Vec<_>, Vec<_>) = ids.partition(|id| stream.log.get(*id).is_some());
    for (id, delivery) in present.into_iter().filter_map(|id| Some((id, group.delivery(id)?))) {
        let (at_ms, count) = (delivery.at_ms, delivery.count);
        let rest = format!("0 {id} TIME {at_ms} RETRYCOUNT {count} FORCE JUSTID");
        let mut words = vec![name, &delivery.consumer];
        words.extend(rest.split(' ').map(str::as_bytes));
        writer.write("XCLAIM", &words);
    }
    acknowledge(writer, name, group, &deleted);
    write_position(writer, "SETID", name, group);
}
