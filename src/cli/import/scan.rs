//! Copies a server with SCAN and DUMP. That misses concurrent writes, so the source must take none.

use super::cluster::Cluster;
use super::compare::Comparison;
use super::fence::{self, FENCED, Fence};
use super::files::split;
use super::options::ImportTask;
use super::preflight::{self, Way};
use super::source::{Primary, READER_RULES, Server, Source};
use super::store::{BATCH_KEYS, Request, Store, key_counts, number, quote, total};
use super::writer::Writer;
use super::{census, verify};
use crate::cli::job::{Error, Result, count};
use crate::client::Reply;
use crate::engine::export::rdb::file::Part;
use crate::numbers::Millis;

/// The replies that one pipeline should leave in the source's output buffer.
const DUMP_BYTES: usize = 1 << 20;

pub(crate) fn run(
    target: &mut Cluster<'_>,
    source: &mut Source,
    fence: &mut Fence,
    primaries: &[Primary],
    task: &ImportTask,
) -> Result {
    let (console, fences) = (target.console, task.fences);
    for primary in primaries {
        if !source.server(console, primary).allows_reads()? {
            let why = "the source does not allow SCAN and DUMP";
            return Err(Error::Failed(format!("{why}; its user needs {READER_RULES}")));
        }
    }
    let inventory = preflight::sample(target, source, primaries)?;
    preflight::check(target, &inventory, Way::Replace, task.ignores_size)?;
    match task.flushes {
        true => console.say("Plan: delete all keys in the cluster."),
        false => target.check_empty()?,
    }
    console.say(match fences {
        true => "Plan: make the source refuse all writes, and then copy its keys and functions.",
        false => {
            "Plan: copy the source's keys and functions once. Its writers must stop first, because \
             later writes are not copied."
        }
    });
    if !console.confirm("Continue?")? {
        return Ok(());
    }
    copy(target, source, fence, task)?;
    fence::forget(target, None)?;
    let is_fenced = fence.keep() || fences;
    let keys = count(total(&key_counts(&target.infos()?)), "key");
    console.say(format!("Done. The cluster has {keys}; point your clients at it."));
    if is_fenced {
        console.say(FENCED);
    }
    Ok(())
}

fn copy(
    target: &mut Cluster<'_>,
    source: &mut Source,
    fence: &mut Fence,
    task: &ImportTask,
) -> Result {
    let console = target.console;
    let mut before = console.persist(|| fence.final_state(target, source, task))?;
    census::complete(console, source, &mut before)?;
    let keys = before.iter().map(Primary::keys).sum();
    let comparison = Comparison::new(target, task.compare, Way::Replace)?;
    let mut writer = Writer::begin(target, task.existing(), keys)?;
    for code in console.persist(|| source.libraries(&before))?.unwrap_or_default() {
        writer.load_library(&code)?;
    }
    for primary in &before {
        source.server(console, primary).scan(usize::MAX, &mut |server, database, mut keys| {
            while !keys.is_empty() {
                let values = dump(server, database, &mut keys, writer.target.now_ms(0)?)?;
                writer.write(&|visit| values.iter().try_for_each(|it| split(it, visit)))?;
            }
            Ok(())
        })?;
    }
    drop(writer);
    verify::run(target, source, &before, comparison, task)
}

/// Reads the values of the first few `keys`, and advances past them. Keys that have expired are
/// left out.
pub(crate) fn dump(
    server: &mut Server<'_>,
    database: u64,
    keys: &mut &[Vec<u8>],
    now_ms: Millis,
) -> Result<Vec<Part>> {
    let batch;
    (batch, *keys) = keys.split_at(server.dump_keys.min(keys.len()));
    let requests =
        batch.iter().flat_map(|key| ["DUMP", "PTTL"].map(|it| Request::new(it, key, &[])));
    let mut replies = server.run(database, &Vec::from_iter(requests))?.into_iter();
    let mut values = Vec::new();
    for key in batch {
        match (replies.next(), replies.next()) {
            (Some(Reply::Bulk(payload)), Some(ttl @ Reply::Integer(-1..))) => {
                let (key, deadline_ms) = (key.clone(), number(&ttl).map(|ttl| now_ms + ttl));
                values.push(Part { database, key, payload, deadline_ms, ..Part::default() });
            }
            (Some(Reply::Error(why)), _) | (_, Some(Reply::Error(why))) => {
                let key = quote(key);
                return Err(Error::Failed(format!("cannot read key {key} at the source: {why}")));
            }
            _ => {}
        }
    }
    let bytes: usize = values.iter().map(|it| it.payload.len()).sum();
    let fitting = DUMP_BYTES * batch.len() / bytes.max(1);
    server.dump_keys = fitting.clamp(1, BATCH_KEYS.min(2 * server.dump_keys));
    Ok(values)
}
