//! Checks a source before its snapshot replaces the cluster's data. The rules for databases also
//! serve `mayfly import`, its dry run and `--load`, so that they cannot disagree.
//!
//! Sizes and types come from a sample, which is taken only if there are keys to lose. An empty
//! cluster just tries, so an operator can overrule a wrong estimate.

use std::sync::atomic::Ordering::Relaxed;

use super::propose::Proposer;
use super::sample::{Problem, Sample, SampleSize, Sampled, Sizes};
use super::session::SessionError;
use super::topology::{Access, SourceNode};
use crate::client::{Reply, encode};
use crate::engine::base::pools::Pools;
use crate::engine::export::rdb;
use crate::engine::keyspace::database_among;
use crate::node::overview::{Info, part};
use crate::shard::{Layout, SlotSet};

/// A node may have little memory to spare, so it fetches no value of unknown size.
const SAMPLE: SampleSize = SampleSize { keys: 100, value_bytes: 1..=32 << 10 };

/// The number of a source's database in a cluster that has `count`.
pub(crate) fn check_database(database: u64, count: usize) -> Result<u8, String> {
    database_among(database, count).ok_or_else(|| {
        let plural = if count == 1 { "" } else { "s" };
        format!(
            "the source has keys in database {database}, but the cluster has only {count} \
             database{plural}"
        )
    })
}

/// For a source with several primaries. A shard follows only those that have its slots, so it
/// would miss most keys of a whole database.
pub(crate) fn check_spread(database: u64, layout: Layout) -> Result<(), String> {
    match layout.imported_whole_slot(database) {
        None => Ok(()),
        Some(_) => Err(format!(
            "database {database} is spread at the source, but whole here; add it to \
             spread-databases, or run 'mayfly import' with --scan"
        )),
    }
}

/// Checks the keys in these slots, given the address and INFO of each primary. Whatever a source
/// does not reveal is left to the import itself.
pub(super) fn check(
    proposer: &Proposer,
    access: &Access,
    primaries: &[(String, Info)],
    slots: &SlotSet,
    is_divided: bool,
) -> Result<(), SessionError> {
    let (apply, mut bytes) = (&proposer.shared.apply, 0u64);
    let layout = proposer.shared.shards.own.get().map_or(Layout::CLUSTER, |it| it.layout());
    for (address, info) in primaries {
        let count = |(number, line)| (number, part(line, "keys").parse::<u64>().unwrap_or(0));
        let counts: Vec<_> = info.databases().map(count).filter(|it| it.1 > 0).collect();
        for (database, _) in &counts {
            check_database(*database, proposer.databases()).map_err(SessionError::Failed)?;
            if is_divided {
                check_spread(*database, layout).map_err(SessionError::Failed)?;
            }
        }
        if counts.is_empty() || apply.footprint.load(Relaxed) == 0 {
            continue;
        }
        let node = access.connect(address).map_err(|it| SessionError::Lost(it.message));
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
    let (mut sample, mut own_keys, mut own_bytes) = (Sample::new(SAMPLE), 0, 0);
    for &(database, count) in counts {
        let keys = sample.take(node, database, &mut |node, keys| decode(node, database, keys))?;
        for (_, bytes) in
            keys.iter().filter(|it| slots.contains(layout.imported_slot(database, it.0)))
        {
            (own_keys, own_bytes) = (own_keys + count / keys.len() as u64, own_bytes + bytes);
        }
    }
    let keys: u64 = counts.iter().map(|it| it.1).sum();
    Ok(own_bytes + sample.rest(keys, info) / keys * own_keys)
}

fn decode(node: &mut SourceNode, database: u64, keys: &[Vec<u8>]) -> Result<Sizes, SessionError> {
    let requests = Vec::from_iter(keys.iter().map(|it| encode(&[b"DUMP", it])));
    let size = |(key, reply): (&Vec<u8>, Reply)| match reply {
        Reply::Bulk(payload) => Some((key.clone(), rdb::footprint(key, &payload)? as u64)),
        _ => None,
    };
    Ok(keys.iter().zip(node.ask(database, &requests)?).filter_map(size).collect())
}

impl Sampled for SourceNode {
    type Error = SessionError;

    fn ask(&mut self, database: u64, requests: &[Vec<u8>]) -> Result<Vec<Reply>, SessionError> {
        self.pipeline(database, requests).map_err(|it| SessionError::Lost(it.message))
    }

    fn error(problem: Problem) -> SessionError {
        match problem {
            Problem::NoScan(_) => SessionError::Lost(problem.to_string()),
            Problem::Type { .. } => SessionError::Failed(problem.to_string()),
        }
    }
}
