//! The recent flushes of a cluster, each with the command that undoes it.

use std::collections::{BTreeMap, BTreeSet};

use super::{Overview, Shards, age, part};
use crate::backup::cold_start::mistakes::{name, size_and_user};
use crate::backup::cold_start::{File, Source};
use crate::backup::stamp::{stamp, time};
use crate::engine::state::flushes::{Flush, FlushKind};
use crate::numbers::Millis;
use crate::shard::SlotSet;

const SHOWN_MAX: usize = 3;

/// For this long, a flush that may be a mistake is part of the verdict.
const ALARM_SECONDS: u64 = 24 * 3600;

pub(crate) struct RecentFlush {
    pub(crate) time_ms: Millis,
    pub(crate) age_seconds: u64,
    /// Its databases, its size and its user.
    pub(crate) text: String,
    pub(crate) advice: String,
    pub(crate) command: Option<String>,
    pub(crate) is_refilled: bool,
    /// Whether it may be a recent mistake that nobody has undone.
    pub(crate) is_alarming: bool,
}

/// The databases that one log entry has flushed.
#[derive(Default)]
struct Event {
    flushes: Vec<Flush>,
    age_seconds: u64,
    /// The position of its first line in INFO, which lists the likeliest mistakes first.
    rank: usize,
}

impl Shards {
    /// What the verdict adds about the last alarming flush. A flush is often intended, so it does
    /// not affect the health.
    pub(crate) fn flush_alarm(&self) -> Option<String> {
        let flushes = self.overviews().flat_map(Overview::flushes).filter(|it| it.is_alarming);
        Some(format!("data was flushed {} ago", age(flushes.map(|it| it.age_seconds).min()?)))
    }

    /// A further line for the answer to whether a node may restart, or nothing.
    pub(super) fn restart_caveat(&self) -> &'static str {
        let can_undo = |it: &Overview| {
            let mut infos = it.members.iter().filter_map(|member| member.info());
            infos.any(|info| info.numbered("flushed_data").next().is_some())
                && it.flushes().iter().any(|flush| flush.is_alarming)
        };
        match self.overviews().any(can_undo) {
            true => "\nundo the flush first: a restarted node has no copy of the flushed data",
            false => "",
        }
    }
}

impl Overview {
    /// [`Self::flushes`], in one or two lines each.
    pub(crate) fn recent_flushes(&self) -> Option<String> {
        let lines = self.flushes().into_iter().map(|it| {
            let command = it.command.map_or(String::new(), |command| format!(":\n{command}"));
            format!("{} ago, {}; {}{command}", age(it.age_seconds), it.text, it.advice)
        });
        lines.reduce(|all, next| all + "\n" + &next)
    }

    /// Newest first.
    pub(crate) fn flushes(&self) -> Vec<RecentFlush> {
        self.flush_events().unwrap_or_default().iter().map(|it| self.describe_flush(it)).collect()
    }

    fn flush_events(&self) -> Option<Vec<Event>> {
        let mut events: BTreeMap<u64, Event> = BTreeMap::new();
        for (rank, line) in self.view.numbered("health_flush").enumerate() {
            let number = |name| part(line, name).parse::<u64>().ok();
            let mut flush = Flush {
                database: part(line, "db").parse().ok()?,
                kind: FlushKind::parse(part(line, "kind")).unwrap_or_default(),
                time_ms: number("time")?,
                index: number("index")?,
                keys: number("keys")?,
                volatile: number("expires").unwrap_or(0),
                is_cache: part(line, "cache") == "yes",
                is_refilled: part(line, "refilled") == "yes",
                user: part(line, "user").to_owned(),
            };
            // The cluster notes a refill only with a later write, which may not follow an undo.
            let now = self.view.text(&format!("db{}", flush.database));
            let [keys, volatile] = ["keys", "expires"].map(|it| part(now, it).parse().unwrap_or(0));
            flush.is_refilled |= flush.is_refilled_by(keys, volatile);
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
        Some(events)
    }

    fn describe_flush(&self, Event { flushes, age_seconds, .. }: &Event) -> RecentFlush {
        let databases = BTreeSet::from_iter(flushes.iter().map(|it| it.database));
        let keys = flushes.iter().map(|it| it.keys).fold(0, u64::saturating_add);
        let size = size_and_user(keys, &flushes[0].user);
        let is_refilled = flushes.iter().all(|it| it.is_refilled);
        let since = if is_refilled { ", since refilled" } else { "" };
        let (advice, command) = match self.source_of_undo(flushes) {
            None => ("no node has a copy".to_owned(), None),
            Some((remark, mut arguments)) => {
                arguments.push("--keep-existing".to_owned());
                if databases.len() == 1 {
                    arguments.extend(["--from-database".into(), flushes[0].database.to_string()]);
                }
                let command = self.tool("restore", &self.asked_at, &arguments);
                (format!("to undo it{remark}"), Some(command))
            }
        };
        let is_open = |it: &Flush| !it.is_refilled && !it.is_cache;
        RecentFlush {
            time_ms: flushes[0].time_ms,
            age_seconds: *age_seconds,
            text: format!("{} ({size}){since}", name(&databases)),
            advice,
            command,
            is_refilled,
            is_alarming: *age_seconds < ALARM_SECONDS
                && flushes[0].kind != FlushKind::Restoring
                && flushes.iter().any(is_open),
        }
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
