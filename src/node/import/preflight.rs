//! Checks a source before its snapshot replaces the cluster's data.
//!
//! Sizes and types come from a sample, which is taken only if there are keys to lose. An empty
//! cluster just tries, so an operator can overrule a wrong estimate.

use std::sync::atomic::Ordering::Relaxed;

use super::propose::Proposer;
use super::session::SessionError;
use super::topology::{Access, SourceNode};
use crate::client::{Reply, encode};
use crate::engine::base::pools::Pools;
use crate::engine::export::rdb;
use crate::engine::keyspace::database_among;
use crate::engine::types::value::is_type_name;
use crate::node::overview::{Info, part};
use crate::shard::{Layout, SlotSet};

/// The keys to measure in each database.
const SAMPLE_KEYS: usize = 100;

/// A larger key counts at the source's size.
const SAMPLE_VALUE_BYTES_MAX: u64 = 32 << 10;

pub(super) fn check_database(database: u64, count: usize) -> Result<u8, SessionError> {
    database_among(database, count).ok_or_else(|| {
        SessionError::Failed(format!(
            "the source has keys in database {database}, but this cluster has only {count} \
             databases"
        ))
    })
}

/// Checks the keys in these slots, given the address and INFO of each primary. Whatever a source
/// does not reveal is left to the import itself.
pub(super) fn check(
    proposer: &Proposer,
    access: &Access,
    primaries: &[(String, Info)],
    slots: &SlotSet,
) -> Result<(), SessionError> {
    let (apply, mut bytes) = (&proposer.shared.apply, 0u64);
    let layout = proposer.shared.sharding.get().map_or(Layout::CLUSTER, |it| it.layout());
    for (address, info) in primaries {
        let count = |(number, line)| (number, part(line, "keys").parse::<u64>().unwrap_or(0));
        let counts: Vec<_> = info.databases().map(count).filter(|it| it.1 > 0).collect();
        counts.iter().try_for_each(|it| check_database(it.0, proposer.databases()).map(drop))?;
        if counts.is_empty() || apply.footprint.load(Relaxed) == 0 {
            continue;
        }
        let node = access.connect(address).map_err(SessionError::Lost);
        match node.and_then(|mut node| estimate(&mut node, info, &counts, (layout, slots))) {
            Err(SessionError::Lost(why)) => log::warn!("import: cannot sample the source: {why}"),
            estimate => bytes = bytes.saturating_add(estimate?),
        }
    }
    let room = Pools::of(apply.ceiling_bytes.load(Relaxed)).data_max();
    if bytes - bytes / 5 <= room {
        return Ok(());
    }
    Err(SessionError::Failed(format!(
        "the data does not fit into memory: it takes about {} MiB, but there is room for {} MiB; \
         raise the memory limit, add shards, or delete this cluster's keys to try anyway",
        bytes >> 20,
        room >> 20
    )))
}

/// The memory that a primary's keys in these slots would take. `counts` are those of its databases.
fn estimate(
    node: &mut SourceNode,
    info: &Info,
    counts: &[(u64, u64)],
    (layout, slots): (Layout, &SlotSet),
) -> Result<u64, SessionError> {
    let (mut sample, mut own_keys, mut own_bytes) = (Sample::default(), 0, 0);
    for &(database, count) in counts {
        let keys = scan(node, database)?;
        for (key, (bytes, source_bytes)) in keys.iter().zip(measure(node, database, &keys)?) {
            sample.sizes.push(bytes);
            sample.source_bytes += source_bytes;
            if slots.contains(layout.imported_slot(database, key)) {
                (own_keys, own_bytes) = (own_keys + count / keys.len() as u64, own_bytes + bytes);
            }
        }
    }
    let keys: u64 = counts.iter().map(|it| it.1).sum();
    Ok(own_bytes + sample.rest(keys, info) / keys * own_keys)
}

fn scan(node: &mut SourceNode, database: u64) -> Result<Vec<Vec<u8>>, SessionError> {
    let request = encode(&[b"SCAN", b"0", b"COUNT", SAMPLE_KEYS.to_string().as_bytes()]);
    let reply = node.pipeline(database, &[request]).map_err(SessionError::Lost)?.pop();
    if let Some(Reply::Array(mut page)) = reply
        && let Some(Reply::Array(keys)) = page.pop()
    {
        let name = |it| if let Reply::Bulk(key) = it { Some(key) } else { None };
        return Ok(keys.into_iter().filter_map(name).take(SAMPLE_KEYS).collect());
    }
    Err(SessionError::Lost("it does not allow SCAN".to_owned()))
}

/// The memory of each key here and at the source, or 0 if that is not known.
fn measure(
    node: &mut SourceNode,
    database: u64,
    keys: &[Vec<u8>],
) -> Result<Vec<(u64, u64)>, SessionError> {
    let mut ask = |requests: Vec<_>| node.pipeline(database, &requests).map_err(SessionError::Lost);
    let types = ask(keys.iter().map(|it| encode(&[b"TYPE", it])).collect())?;
    for (key, reply) in keys.iter().zip(types) {
        if let Reply::Simple(name) = reply
            && name != "none"
            && !is_type_name(&name)
        {
            let key = key[..key.len().min(128)].escape_ascii();
            return Err(SessionError::Failed(format!(
                "key '{key}' has the unsupported type {name}"
            )));
        }
    }
    let sizes = ask(keys.iter().map(|it| encode(&[b"MEMORY", b"USAGE", it])).collect())?;
    let size = |it| if let Reply::Integer(bytes) = it { bytes.unsigned_abs() } else { 0 };
    let mut sizes: Vec<_> = sizes.into_iter().map(size).map(|bytes| (bytes, bytes)).collect();
    let is_small = |at: &usize| (1..=SAMPLE_VALUE_BYTES_MAX).contains(&sizes[*at].1);
    let small: Vec<_> = (0..keys.len()).filter(is_small).collect();
    let payloads = ask(small.iter().map(|at| encode(&[b"DUMP", &keys[*at]])).collect())?;
    for (at, reply) in small.into_iter().zip(payloads) {
        if let Reply::Bulk(payload) = reply
            && let Some(bytes) = rdb::footprint(&keys[at], &payload)
        {
            sizes[at].0 = bytes as u64;
        }
    }
    Ok(sizes)
}

#[derive(Default)]
pub(crate) struct Sample {
    /// The memory of each key in the cluster.
    pub sizes: Vec<u64>,
    /// Their memory at the source, or 0 if that does not allow MEMORY USAGE.
    pub source_bytes: u64,
}

impl Sample {
    /// Estimates the memory of the other keys. Going by their count misses the few largest, and
    /// the source's dataset size leaves out much of what small ones take, so the higher one counts.
    pub fn rest(&mut self, keys: u64, source: &Info) -> u64 {
        let others = keys.saturating_sub(self.sizes.len() as u64);
        if others == 0 {
            return 0;
        }
        self.sizes.sort_unstable();
        let by_count = self.sizes.get(self.sizes.len() / 2).map_or(0, |median| median * others);
        let dataset = source.number("used_memory_dataset");
        let dataset = dataset.or(source.number("used_memory")).unwrap_or(0);
        let bytes: u64 = self.sizes.iter().sum();
        by_count.max(match self.source_bytes {
            0 => dataset.saturating_sub(bytes),
            seen => (dataset.saturating_sub(seen) as f64 * bytes as f64 / seen as f64) as u64,
        })
    }
}
