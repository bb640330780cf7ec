//! The recent flushes of a cluster, each with the command that undoes it.

use std::collections::{BTreeMap, BTreeSet};

use super::{Overview, age, part};
use crate::backup::cold_start::mistakes::{name, size_and_user};
use crate::backup::cold_start::{File, Source};
use crate::backup::stamp::{stamp, time};
use crate::engine::state::flushes::{Flush, FlushKind};
use crate::numbers::Millis;
use crate::shard::SlotSet;

const SHOWN_MAX: usize = 3;

/// The databases that one log entry has flushed.
#[derive(Default)]
struct Event {
    flushes: Vec<Flush>,
    age_seconds: u64,
    /// The position of its first line in INFO, which lists the likeliest mistakes first.
    rank: usize,
}

impl Overview {
    /// One or two lines for each, newest first.
    pub(crate) fn recent_flushes(&self) -> Option<String> {
        let mut events: BTreeMap<u64, Event> = BTreeMap::new();
        for (rank, line) in self.view.numbered("health_flush").enumerate() {
            let number = |name| part(line, name).parse::<u64>().ok();
            let flush = Flush {
                database: part(line, "db").parse().ok()?,
                kind: FlushKind::parse(part(line, "kind")).unwrap_or_default(),
                time_ms: number("time")?,
                index: number("index")?,
                keys: number("keys")?,
                is_cache: part(line, "cache") == "yes",
                is_refilled: part(line, "refilled") == "yes",
                user: part(line, "user").to_owned(),
                ..Flush::default()
            };
            let event = Event { rank, age_seconds: number("age_seconds")?, ..Event::default() };
            events.entry(flush.index).or_insert(event).flushes.push(flush);
        }
        let mut events = Vec::from_iter(events.into_values());
        // What an undo has deleted is often only a part of the data that it restores.
        let is_mistake = |it: &Event| it.flushes[0].kind != FlushKind::Restoring;
        if events.iter().any(is_mistake) {
            events.retain(is_mistake);
        }
        // The last flush is always shown, even if it looks routine.
        events.last_mut()?.rank = 0;
        events.sort_by_key(|it| it.rank);
        events.truncate(SHOWN_MAX);
        events.sort_by(|a, b| b.flushes[0].index.cmp(&a.flushes[0].index));
        Some(Vec::from_iter(events.iter().map(|it| self.describe_flush(it))).join("\n"))
    }

    fn describe_flush(&self, Event { flushes, age_seconds, .. }: &Event) -> String {
        let databases = BTreeSet::from_iter(flushes.iter().map(|it| it.database));
        let keys = flushes.iter().map(|it| it.keys).fold(0, u64::saturating_add);
        let (size, ago) = (size_and_user(keys, &flushes[0].user), age(*age_seconds));
        let since = if flushes.iter().all(|it| it.is_refilled) { ", since refilled" } else { "" };
        let fact = format!("{ago} ago, {} ({size}){since}", name(&databases));
        let Some((remark, mut arguments)) = self.source_of_undo(flushes) else {
            return format!("{fact}; no node has a copy");
        };
        arguments.push("--keep-existing".to_owned());
        if databases.len() == 1 {
            arguments.extend(["--from-database".to_owned(), flushes[0].database.to_string()]);
        }
        format!("{fact}; to undo it{remark}:\n{}", self.tool("restore", &self.asked_at, &arguments))
    }

    /// The arguments that select the newest data from before these flushes, and a remark on it.
    fn source_of_undo(&self, flushes: &[Flush]) -> Option<(String, Vec<String>)> {
        let infos = || self.members.iter().filter_map(|it| Some((it, it.info()?)));
        let tables = || infos().flat_map(|it| it.1.numbered("flushed_data"));
        let number = |line: &str, name: &str| part(line, name).parse::<u64>().ok();
        let own = || tables().filter(|it| number(it, "index") == Some(flushes[0].index));
        let from = |source: &str, time_ms| vec![source.into(), "--at".into(), time(stamp(time_ms))];
        // Even the newest flush needs its time, since another may follow before the command runs.
        let from_nodes = own().find_map(|it| number(it, "time")).map(|it| from("--snapshot", it));
        let is_kept =
            |flush: &Flush| own().any(|it| number(it, "db") == Some(flush.database.into()));
        // The table of a cache is freed first, and nobody should go back to a backup for that.
        if from_nodes.is_some() && flushes.iter().all(|it| is_kept(it) || it.is_cache) {
            return Some((String::new(), from_nodes?));
        }
        let before_ms = flushes[0].time_ms.saturating_sub(1);
        let has_keys = |file: &&File| {
            let has =
                |it: &Flush| file.precedes(it) && file.has_keys_in(it.database, &SlotSet::all());
            file.is_intact() && flushes.iter().any(has)
        };
        let folders = infos().filter_map(|(member, info)| {
            let inventory = info.inventory().filter(|it| it.source == Source::Folder)?;
            let time_ms = inventory.files.iter().filter(has_keys).map(|it| it.time_ms).max()?;
            Some((time_ms, member.name(), inventory.path))
        });
        let (backup, old) =
            (folders.max(), |time_ms| age(flushes[0].time_ms.saturating_sub(time_ms) / 1000));
        let backup_ms = backup.as_ref().map(|it| it.0);
        if let Some(time_ms) = self.snapshot_before(flushes).filter(|it| Some(*it) > backup_ms) {
            let arguments = ["--snapshot", "--periodic"].map(String::from).into();
            return Some((format!(" from the snapshot of {} earlier", old(time_ms)), arguments));
        }
        match backup {
            // A file that was made from the flushed data has the time of the flush.
            Some((time_ms, node, folder)) => Some((
                format!(" from the backup of {} earlier, run on {node}", old(time_ms)),
                from(&folder, time_ms.max(before_ms)),
            )),
            None if from_nodes.is_some() => Some((" in part".to_owned(), from_nodes?)),
            None if self.view.number("health_backups") > Some(0) => Some((
                " from an earlier backup, if FOLDER has one".to_owned(),
                from("FOLDER", before_ms),
            )),
            None => None,
        }
    }

    /// The time of the asked node's periodic snapshot, if it has keys that these flushes deleted.
    fn snapshot_before(&self, flushes: &[Flush]) -> Option<Millis> {
        let field = |name| self.view.number(&format!("raft_kept_snapshot_{name}"));
        let mut flushed = self.view.text("raft_kept_snapshot_flushed").split_whitespace();
        let has_keys =
            flushed.any(|db| flushes.iter().any(|it| db == format!("db{}", it.database)));
        (has_keys && field("index")? < flushes[0].index).then_some(field("time")? * 1000)
    }
}
