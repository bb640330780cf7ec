//! The end of every import from a server: it has not changed since its final state was read, and
//! the cluster has all of that state.
//!
//! The replication offset cannot show a change, since it advances with expiry and keepalives, and
//! only while there are replicas. The count of unsaved changes is exact, but a save resets it.
//! Command statistics survive that, but also count the writes that did nothing. If neither settles
//! the question, every value is compared.

use std::time::{Duration, Instant};

use super::cluster::Cluster;
use super::compare::Comparison;
use super::fence::is_fenced;
use super::options::{Compare, ImportTask};
use super::source::{Primary, Source};
use crate::cli::job::console::Console;
use crate::cli::job::{Error, Result};
use crate::engine::command::{Flags, lookup, spec};
use crate::node::overview::{Info, part};

/// With `--writers-stopped`, the source is watched for at least this long.
const QUIET_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Activity {
    None,
    Unknown,
    Writes,
    Restart,
}

/// Precondition: the cluster has been given all of `last`.
pub(crate) fn run(
    target: &mut Cluster<'_>,
    source: &mut Source,
    last: &[Primary],
    mut comparison: Comparison,
    task: &ImportTask,
) -> Result {
    let (console, started) = (target.console, Instant::now());
    let advice = comparison.retry_advice();
    let check = |source: &mut Source| {
        let what = match observe(console, source, last, task)? {
            Activity::Writes => "took writes during the copy",
            Activity::Restart => "has restarted, failed over or lost its fence during the copy",
            activity => return Ok(activity),
        };
        if task.compare == Compare::None {
            console.say(format!("Warning: the source {what}, so the cluster may lack writes."));
            return Ok(Activity::None);
        }
        Err(Error::Failed(format!("the source {what}; stop its writers, and {advice}")))
    };
    let mut activity = check(source)?;
    if task.compare == Compare::None {
        return Ok(());
    }
    loop {
        if activity == Activity::Unknown && comparison.depth != Compare::All {
            console.say(
                "The source does not show whether it has changed, so all values are compared.",
            );
            comparison.depth = Compare::All;
        }
        let outcome = comparison.with_server(target, source, last);
        while task.cuts_over && !task.fences && started.elapsed() < QUIET_TIME {
            console.pause()?;
        }
        console.check_signals()?;
        // A write explains a difference, so it is reported first.
        activity = check(source)?;
        outcome?;
        if activity == Activity::None || comparison.depth == Compare::All {
            break;
        }
    }
    comparison.report(target);
    if activity == Activity::Unknown {
        console
            .say("Warning: a write to a key that was already compared would have gone unnoticed.");
    }
    Ok(())
}

fn observe(
    console: &Console<'_>,
    source: &mut Source,
    last: &[Primary],
    task: &ImportTask,
) -> Result<Activity> {
    let mut worst = Activity::None;
    for Primary { group, info, .. } in last {
        let now = Info::parse(&console.persist(|| source.info(&group.primary))?);
        let is_open = !task.fences || !console.persist(|| is_fenced(source, &group.primary))?;
        worst = worst.max(match activity(info, &now) {
            _ if task.fences && is_open => Activity::Restart,
            Activity::Unknown if !is_open => Activity::None,
            activity => activity,
        });
    }
    Ok(worst)
}

fn activity(before: &Info, after: &Info) -> Activity {
    let differs = |name: &&str| before.get(name) != after.get(name);
    if ["run_id", "role"].iter().any(differs) {
        return Activity::Restart;
    }
    // Only a save that reaches the disk resets the count, and it also sets the time. The other
    // signs include a transfer to a replica, such as the import's own.
    let saves: &[&str] = match could_save_unseen(before) {
        true => &["rdb_last_save_time", "rdb_saves", "rdb_bgsave_in_progress"],
        false => &["rdb_last_save_time"],
    };
    let changes = unsaved(after).zip(unsaved(before)).filter(|_| !saves.iter().any(differs));
    let changes = changes.and_then(|(after, before)| after.checked_sub(before));
    match (changes, Calls::between(before, after)) {
        (Some(0), _) => Activity::None,
        (_, Some(Calls { writes: 1.., .. })) | (Some(_), None) => Activity::Writes,
        (Some(changes), Some(calls)) if changes > calls.harmless => Activity::Writes,
        (_, Some(Calls { blocking: 0, .. })) => Activity::None,
        _ => Activity::Unknown,
    }
}

/// Whether the next save could leave the time of the last one as it is, in whole seconds.
fn could_save_unseen(info: &Info) -> bool {
    let times = info.number("server_time_usec").zip(info.number("rdb_last_save_time"));
    times.is_none_or(|(now, saved)| Duration::from_micros(now).as_secs() <= saved)
}

/// Servers that only imitate the field report a constant 0.
fn unsaved(info: &Info) -> Option<u64> {
    info.number("rdb_changes_since_last_save")
        .filter(|it| *it > 0 || info.get("rdb_saves").is_some())
}

#[derive(Default)]
struct Calls {
    writes: u64,
    /// Writes that change nothing if they time out.
    blocking: u64,
    /// What Redis counts as a change although no data is written.
    harmless: u64,
}

impl Calls {
    /// `None` if the server has no statistics, or they have been reset.
    fn between(before: &Info, after: &Info) -> Option<Self> {
        let (before, after) = (Self::of(before)?, Self::of(after)?);
        Some(Self {
            writes: after.writes.checked_sub(before.writes)?,
            blocking: after.blocking.checked_sub(before.blocking)?,
            harmless: after.harmless.checked_sub(before.harmless)?,
        })
    }

    fn of(info: &Info) -> Option<Self> {
        let (mut calls, is_replica) = (Self::default(), info.text("role") == "slave");
        info.commands().next()?;
        for (name, line) in info.commands() {
            let (name, subcommand) = name.split_once('|').unwrap_or((name, ""));
            let Some(spec) = lookup(name.as_bytes()).map(spec) else { continue };
            let count = match name {
                // It caches its result in the key.
                "pfcount" => &mut calls.harmless,
                // A replica receives expiry as deletions.
                "del" | "unlink" | "hdel" if is_replica => &mut calls.harmless,
                _ if !spec.subcommand(subcommand.as_bytes()).unwrap_or(spec).is_write() => continue,
                _ if spec.flags.contains(Flags::BLOCKING) => &mut calls.blocking,
                _ => &mut calls.writes,
            };
            *count = count.saturating_add(part(line, "calls").parse().ok()?);
        }
        Some(calls)
    }
}

#[test]
fn only_real_changes_count_and_unknown_is_not_none() {
    let info = |fields: &str| {
        let fields = fields
            .replace("dirty", "rdb_changes_since_last_save")
            .replace("saving", "rdb_bgsave_in_progress")
            .replace("saved", "server_time_usec:9500000 rdb_last_save_time")
            .replace('+', "cmdstat_");
        Info::parse(&format!("# All\n{}", fields.replace('=', ":calls=").replace(' ', "\n")))
    };
    for (before, after, expected) in [
        ("dirty:5 +set=5", "dirty:5 +set=6 +brpop=9", Activity::None),
        ("dirty:5 +set=5", "dirty:6 +set=6", Activity::Writes),
        ("dirty:5 +set=5", "dirty:6 +set=5 +brpop=1", Activity::Writes),
        ("dirty:5 +set=5", "dirty:6 +set=5 +pfcount=1", Activity::None),
        ("dirty:5 +set=5", "dirty:0 rdb_saves:1 +set=5 +function|list=1", Activity::None),
        ("dirty:5 +set=5", "dirty:5 rdb_saves:1 +set=10", Activity::Writes),
        ("dirty:5 +set=5", "dirty:0 rdb_saves:1 +set=5 +brpop=1", Activity::Unknown),
        ("dirty:5 saved:8 saving:1 +lpop=1", "dirty:5 saved:8 saving:0 +lpop=2", Activity::None),
        ("dirty:5 saved:9 saving:1 +lpop=1", "dirty:5 saved:9 saving:0 +lpop=6", Activity::Writes),
        ("dirty:5 saved:8 saving:1 +lpop=1", "dirty:5 saved:9 saving:0 +lpop=6", Activity::Writes),
        ("dirty:0 +get=5", "dirty:0 +xgroup|create=1", Activity::Writes),
        ("role:slave dirty:5 +del=1", "role:slave dirty:6 +del=2", Activity::None),
        ("dirty:5", "dirty:6", Activity::Writes),
        ("dirty:0", "dirty:0", Activity::Unknown),
        ("+set=5", "+info=1", Activity::Unknown),
        ("run_id:a dirty:5", "run_id:b dirty:5", Activity::Restart),
    ] {
        assert_eq!(activity(&info(before), &info(after)), expected, "{before}, then {after}");
    }
}
