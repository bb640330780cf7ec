//! `--snapshot`: chooses among the data that nodes keep in memory, and downloads it. That is the
//! tables of the newest flush, or else periodic snapshots.
//!
//! All of it is downloaded before the first write, for which a full store frees those tables.

use std::cmp::Reverse;

use super::options::RestoreTask;
use crate::cli::backup::flushed::{KeptFlush, survey};
use crate::cli::backup::{self, snapshot::FLUSHED};
use crate::cli::import::backups::{stamp, time};
use crate::cli::import::cluster::Cluster;
use crate::cli::import::files::RdbFile;
use crate::cli::import::options::Existing;
use crate::cli::job::links::Node;
use crate::cli::job::{Error, Result, count};
use crate::client::{self, Client};
use crate::engine::export::rdb::backup::Manifest;
use crate::engine::state::flushes::FlushKind;
use crate::node::memory::flushed::KEPT_MS;
use crate::node::overview::Info;
use crate::numbers::Millis;
use crate::shard::SlotSet;

const OTHERS_SHOWN_MAX: usize = 8;

/// The shards' parts of one flush are at most this far apart, even if one had a failover.
const SAME_FLUSH_MS: Millis = 60_000;

/// Narrows the task down to the chosen flush: its time, and its database if it had only one.
pub(crate) fn download(target: &mut Cluster<'_>, task: &mut RestoreTask) -> Result<Vec<RdbFile>> {
    let mut shards = Vec::new();
    for shard in 0..target.shards().len() {
        let nodes = target.nodes(shard)?;
        shards.push(survey(&nodes, &|it| target.links.connect(it).ok().map(Node::into_client)));
    }
    let kept = Vec::from_iter(shards.iter().map(|nodes| flushes_of(nodes, task)));
    let wanted = choose(&kept, task.until);
    let chosen = Vec::from_iter(wanted.iter().map(|part| part.filter(|it| it.has_data)));
    let has_flush = chosen.iter().any(Option::is_some);
    if !has_flush {
        let freed = wanted.iter().flatten().next().map(|it| {
            format!("no node keeps the data of {} at {}", it.name(), time(stamp(it.time_ms)))
        });
        let now_ms = target.now_ms(0)?;
        let is_lost = |(flush, nodes): (&Option<&KeptFlush>, &Vec<_>)| {
            flush.is_some_and(|it| is_too_late(nodes, it, now_ms))
        };
        if task.until.is_some() || wanted.iter().zip(&shards).any(is_lost) {
            list_others(target, &kept, &chosen);
            let why = freed.as_deref().unwrap_or("no node keeps such a flush");
            let advice = "restore a backup, or use --periodic for the latest snapshot";
            return Err(Error::Failed(format!("{why}; {advice}")));
        }
        freed.iter().for_each(|why| target.console.say(format!("Warning: {why}.")));
    }
    let (mut files, mut snapshots) = (Vec::new(), Vec::new());
    for (shard, nodes) in shards.iter().enumerate() {
        if let Some(index) = chosen[shard].map(|it| it.index) {
            let copies = kept[shard].iter().filter(|it| it.index == index && it.has_data);
            files.push(download_flush(target, copies, task)?);
        } else if !has_flush || nodes.iter().any(|(_, info)| !info.text(FLUSHED).is_empty()) {
            snapshots.extend(download_snapshot(target, nodes, task)?);
        } else {
            let place = target.label(shard);
            target.console.say(match wanted[shard] {
                Some(_) => format!("Warning: {place} has freed its part of the flushed data."),
                None => format!("Nothing is restored to {place}: it has no record of this flush."),
            });
        }
    }
    list_others(target, &kept, &chosen);
    if has_flush && snapshots.is_empty() {
        task.undone =
            Some(chosen.iter().flatten().flat_map(|it| it.keys.keys()).copied().collect());
    }
    // A slot that has moved can be in two snapshots.
    snapshots.sort_by_key(|it| Reverse(it.0));
    let mut taken = files.iter().fold(SlotSet::default(), |all, it| all.union(&it.slots));
    for (_, mut file) in snapshots {
        file.slots = file.slots.without(&taken);
        taken = taken.union(&file.slots);
        files.push(file);
    }
    if files.is_empty() {
        let why = "no node has a periodic snapshot or flushed data; restore a backup";
        return Err(Error::Failed(why.to_owned()));
    }
    let first = chosen.iter().flatten().find_map(|it| it.keys.keys().next().copied());
    let is_only =
        |it: &&KeptFlush| it.kind == FlushKind::Database && it.keys.keys().eq(first.as_ref());
    let is_single = task.existing != Existing::Flush && chosen.iter().flatten().all(is_only);
    task.selection.from_database = task.selection.from_database.or(first.filter(|_| is_single));
    task.until = chosen.iter().flatten().map(|it| stamp(it.time_ms)).max();
    Ok(files)
}

/// Whether the flush is recent enough to be the mistake, and no periodic snapshot precedes it.
fn is_too_late(nodes: &[(String, Info)], flush: &KeptFlush, now_ms: Millis) -> bool {
    let mut snapshots = nodes.iter().filter_map(|it| it.1.number("raft_kept_snapshot_index"));
    now_ms < flush.time_ms + KEPT_MS && snapshots.all(|index| index >= flush.index)
}

/// The copies of a shard's flushes that have the wanted database, best first.
fn flushes_of(nodes: &[(String, Info)], task: &RestoreTask) -> Vec<KeptFlush> {
    let has_database =
        |it: &KeptFlush| task.selection.from_database.is_none_or(|db| it.keys.contains_key(&db));
    let all = nodes.iter().flat_map(|(address, info)| KeptFlush::all_in(address, info));
    let mut all = Vec::from_iter(all.filter(|it| !task.is_periodic && has_database(it)));
    KeptFlush::sort(&mut all);
    all
}

/// Each shard's part of the newest flush up to `until`, whether or not its data is left. Shards
/// have separate logs, so that is its flush of the same kind that is nearest in time, unless that
/// is nearer to yet another. The flush of an earlier undo is chosen only by its exact time.
fn choose(shards: &[Vec<KeptFlush>], until: Option<u64>) -> Vec<Option<&KeptFlush>> {
    let is_in_time = |it: &&KeptFlush| match it.kind {
        FlushKind::Restoring => until == Some(stamp(it.time_ms)),
        _ => until.is_none_or(|until| stamp(it.time_ms) <= until),
    };
    let newest = shards.iter().filter_map(|all| Some((all, all.iter().find(is_in_time)?)));
    let newest = newest.max_by_key(|it| it.1.time_ms);
    let parts = shards.iter().map(|all| {
        let (own, newest) = newest?;
        let part = nearest(all, newest)?;
        (nearest(own, part)?.time_ms == newest.time_ms).then_some(part)
    });
    parts.collect()
}

fn nearest<'k>(all: &'k [KeptFlush], to: &KeptFlush) -> Option<&'k KeptFlush> {
    let is_alike = |it: &&KeptFlush| match (it.kind, to.kind) {
        (FlushKind::All, FlushKind::All) | (FlushKind::Restoring, FlushKind::Restoring) => true,
        (FlushKind::Restoring, _) | (_, FlushKind::Restoring) => false,
        _ => it.keys.keys().any(|db| to.keys.contains_key(db)),
    };
    let distance = |it: &&KeptFlush| it.time_ms.abs_diff(to.time_ms);
    all.iter().filter(is_alike).min_by_key(distance).filter(|it| distance(it) <= SAME_FLUSH_MS)
}

fn list_others(target: &Cluster<'_>, kept: &[Vec<KeptFlush>], chosen: &[Option<&KeptFlush>]) {
    let mut others = Vec::new();
    for (shard, all) in kept.iter().enumerate() {
        let best = all.chunk_by(|a, b| a.index == b.index).map(|copies| &copies[0]);
        let best = best.filter(|it| it.has_data);
        let unused = best.filter(|it| chosen[shard].is_none_or(|used| used.index != it.index));
        others.extend(unused.map(|it| (shard, it)));
    }
    if !others.is_empty() {
        target.console.say("Other flushes can be undone with:");
    }
    others.sort_by_key(|it| Reverse(it.1.time_ms));
    for (shard, flush) in others.into_iter().take(OTHERS_SHOWN_MAX) {
        let (at, keys) = (time(stamp(flush.time_ms)), count(flush.key_count(), "key"));
        let place = target.label(shard);
        target.console.say(format!("  --at {at}  {} in {place} ({keys})", flush.name()));
    }
}

/// Tries one node's copy after another.
fn download_flush<'k>(
    target: &Cluster<'_>,
    copies: impl Iterator<Item = &'k KeptFlush>,
    task: &RestoreTask,
) -> Result<RdbFile> {
    let (console, mut failures) = (target.console, Vec::new());
    // The size check of --flush takes the files for all the data that remains.
    let includes_others = task.existing == Existing::Flush;
    for flush in copies {
        let name = format!(
            "the data from just before {} at {}, kept by {}",
            flush.name(),
            time(stamp(flush.time_ms)),
            flush.address
        );
        let fetched = fetch(target, &flush.address, name, &|client, out| {
            flush.download(client, includes_others, out, console.signals())
        });
        match fetched {
            Ok((_, file)) => {
                if let Some(why) = flush.omission() {
                    console.say(format!("Warning: {why}."));
                }
                return Ok(file);
            }
            Err(Error::Failed(why) | Error::Pending(why)) => failures.push(why),
            Err(error) => return Err(error),
        }
    }
    Err(Error::Failed(failures.join("; ")))
}

/// Downloads the newest snapshot that precedes a flush, or else the given node's, or else any.
fn download_snapshot(
    target: &Cluster<'_>,
    nodes: &[(String, Info)],
    task: &RestoreTask,
) -> Result<Option<(u64, RdbFile)>> {
    let console = target.console;
    let rank = |info: &Info| {
        let index = info.number("raft_kept_snapshot_index")?;
        Some(if info.text(FLUSHED).is_empty() || task.is_periodic { 0 } else { index })
    };
    let Some((address, info)) = nodes.iter().rev().max_by_key(|(_, info)| rank(info)) else {
        return Ok(None);
    };
    if rank(info).is_none() {
        console.say(format!("Warning: {address} and its peers have no periodic snapshot."));
        return Ok(None);
    }
    let (Manifest { time_ms, databases, .. }, mut file) =
        fetch(target, address, format!("the periodic snapshot of {address}"), &|client, out| {
            backup::snapshot::download(client, out, console.signals())
        })?;
    file.name += &format!(", as of {}", time(stamp(time_ms)));
    let flushed = Vec::from_iter(info.text(FLUSHED).split_whitespace());
    let has_others = databases.iter().any(|it| !flushed.contains(&&*format!("db{}", it.number)));
    if flushed.is_empty() && !task.is_periodic {
        let name = &file.name;
        console.say(format!("Warning: this uses {name}. Check that it precedes the mistake."));
    }
    if !flushed.is_empty() && task.selection.from_database.is_none() && has_others {
        console.say(format!(
            "Warning: the snapshot precedes a flush of {}. Without --from-database, keys that \
             were deleted from other databases come back too.",
            flushed.join(", ")
        ));
    }
    Ok(Some((time_ms, file)))
}

type Receive<'a> = &'a dyn Fn(Client, &mut Vec<u8>) -> std::result::Result<u64, backup::Error>;

fn fetch(
    target: &Cluster<'_>,
    address: &str,
    name: String,
    receive: Receive<'_>,
) -> Result<(Manifest, RdbFile)> {
    let failed = |why: &dyn std::fmt::Display| Error::Failed(format!("{name}: {why}"));
    let client = target.links.connect(address)?.into_client();
    let client = client.with_timeout(client::DATA_TIMEOUT).map_err(|it| failed(&it))?;
    let mut bytes = Vec::new();
    let outcome = receive(client, &mut bytes);
    target.console.check_signals().and(outcome.map_err(|it| failed(&it)))?;
    let file = RdbFile::in_memory(name, bytes);
    let manifest = file.manifest()?.unwrap_or_default();
    let slots = manifest.slots.clone();
    Ok((manifest, file.only(slots)))
}

#[test]
fn each_shard_contributes_its_part_of_the_newest_flush() {
    // Index, database and kind. The index is also the time, in seconds. Of those from 300 on, only
    // the record is left.
    let shard = |flushes: &[(u64, u64, usize)]| {
        let line = |(number, (index, db, kind)): (usize, &(u64, u64, usize))| {
            let field = if *index < 300 { "flushed_data" } else { "health_flush" };
            let kind = ["flushdb", "flushall", "restoring"][*kind];
            format!("{field}{number}:db={db},index={index},time={index}000,kind={kind}\r\n")
        };
        let text = String::from_iter(flushes.iter().enumerate().map(line));
        let mut all = KeptFlush::all_in("node", &Info::parse(&format!("# Persistence\r\n{text}")));
        KeptFlush::sort(&mut all);
        all
    };
    let shards = [
        shard(&[
            (10, 1, 0),
            (14, 0, 1),
            (20, 0, 1),
            (24, 0, 1),
            (30, 2, 0),
            (200, 4, 0),
            (210, 4, 2),
        ]),
        shard(&[(5, 3, 0), (15, 3, 1), (21, 3, 1), (100, 4, 0), (211, 4, 2), (300, 4, 0)]),
    ];
    for (until, expected) in [
        (None, [None, Some(300)]),
        (Some(299), [Some(200), None]),
        (Some(210), [Some(210), Some(211)]),
        (Some(30), [Some(30), None]),
        (Some(24), [Some(24), None]),
        (Some(21), [Some(20), Some(21)]),
        (Some(20), [Some(20), Some(21)]),
        (Some(10), [Some(10), None]),
        (Some(1), [None, None]),
    ] {
        let chosen = choose(&shards, until.map(|seconds| stamp(seconds * 1000)));
        assert_eq!(Vec::from_iter(chosen.iter().map(|it| it.map(|it| it.index))), expected);
    }
}
