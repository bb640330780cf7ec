//! Imports by PSYNC: starts the shards' imports, watches them, and cuts over.
//!
//! The shards follow the source by themselves. A cut-over fences the source, waits until every
//! shard has reached its final offsets, and compares the data. It then marks all shards as complete
//! before it opens any for writes, so a second run can tell an interrupted cut-over from an
//! interrupted start.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use indicatif::HumanBytes;

use super::cluster::{Cluster, check_empty, followed};
use super::compare::Comparison;
use super::fence::{self, FENCED, Fence};
use super::options::ImportTask;
use super::preflight::{self, Way};
use super::source::{Primary, Source};
use super::store::{key_counts, total};
use super::{access, verify};
use crate::cli::job::console::Wait;
use crate::cli::job::{Error, Result, count};
use crate::config::HostPort;
use crate::node::overview::{Info, part};
use crate::shard::SlotSet;

/// The label and the INFO of each shard.
type Shards = Vec<(String, Info)>;

/// How often the source is read. Shards that lag by less count as having caught up.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Progress is shown in these units.
const PERMILLE: u64 = 1000;

/// Returns false unless an earlier cut-over was interrupted.
pub(crate) fn finish_cut_over(target: &mut Cluster<'_>) -> Result<bool> {
    if target.infos()?.iter().all(|it| it.text("import_state") != "complete") {
        return Ok(false);
    }
    let console = target.console;
    console.say("Plan: finish a cut-over that was interrupted. The cluster has all the data.");
    if console.confirm("Continue?")? {
        open(target)?;
    }
    Ok(true)
}

pub(crate) fn run(
    target: &mut Cluster<'_>,
    source: &mut Source,
    fence: &mut Fence,
    primaries: &[Primary],
    task: &ImportTask,
) -> Result {
    let (console, shards) = (target.console, read_shards(target)?);
    let to_start = match task.flushes {
        true => (0..shards.len()).collect(),
        false => shards_to_start(&shards, primaries, &source.members)?,
    };
    let is_stranded = |at: &usize| {
        !to_start.contains(at) && is_stranded(&shards[*at].1, primaries, &source.members)
    };
    let to_move = Vec::from_iter((0..shards.len()).filter(is_stranded));
    if !to_start.is_empty() || console.is_dry_run() {
        preflight::check_followable(target, primaries)?;
        let inventory = preflight::sample(target, source, primaries)?;
        preflight::check(target, &inventory, Way::Follow, task.ignores_size)?;
    }
    // Shards find their primaries by themselves.
    let address =
        if target.is_sharded() { &source.given } else { &primaries[0].group.primary }.clone();
    for &shard in to_start.iter().chain(&to_move) {
        let own = primaries.iter().filter(|it| it.group.slots.overlaps(&target.shards()[shard].1));
        let addresses = BTreeSet::from_iter(own.map(|it| &*it.group.primary).chain([&*address]));
        access::check(target, shard, &Vec::from_iter(addresses), task)?;
    }
    if !to_move.is_empty() {
        console.say(format!("Plan: continue the import from {address}, which has taken over."));
    }
    show_plan(target, task, &to_start);
    let changes_something = task.cuts_over || !to_start.is_empty() || !to_move.is_empty();
    if (changes_something || console.is_dry_run()) && !console.confirm("Continue?")? {
        return Ok(());
    }
    let outcome = start(target, &address, task, &to_start, &to_move)
        .and_then(|()| catch_up(target, |_| source.primaries()));
    if let Err(Error::Failed(_)) = outcome {
        cancel_if_unchanged(target, &shards).unwrap_or_else(|why| {
            console.say(format!("Warning: the cluster may still refuse writes: {why}."));
        });
    }
    outcome?;
    if !task.cuts_over {
        console.say(
            "The nodes have caught up, and keep following the source. Clients can read from them, \
             but not write.\nTo switch, run this command with --cut-over.",
        );
        return Ok(());
    }
    drain(target, source, fence, task)?;
    let is_fenced = fence.keep() || task.fences;
    open(target)?;
    if is_fenced {
        console.say(FENCED);
    }
    Ok(())
}

/// Ends an import that this run has started, unless it has begun to replace the data.
fn cancel_if_unchanged(target: &mut Cluster<'_>, before: &Shards) -> Result {
    let is_new = before.iter().all(|(_, it)| it.get("import_state").is_none());
    if is_new
        && target.infos()?.iter().all(|it| it.number("import_commands").is_none_or(|it| it == 0))
    {
        target.call_all(&[b"RAFT.IMPORT", b"STOP"])?;
        target
            .console
            .say("No data has arrived. The import is cancelled, and the cluster accepts writes.");
    } else {
        target
            .console
            .say("To abandon the import and accept writes, send REPLICAOF NO ONE to each shard.");
    }
    Ok(())
}

fn read_shards(target: &mut Cluster<'_>) -> Result<Shards> {
    Ok(target.infos()?.into_iter().enumerate().map(|(at, it)| (target.label(at), it)).collect())
}

/// The slots, replication id and offset of each stream that a shard follows.
fn streams(shard: &Info) -> Vec<(SlotSet, &str, u64)> {
    if shard.numbered("import_primary").next().is_none() {
        let offset = shard.number("slave_repl_offset").unwrap_or(0);
        return Vec::from_iter(shard.get("import_replid").map(|id| (SlotSet::all(), id, offset)));
    }
    let stream = |line| {
        let slots = part(line, "ranges").replace(' ', ",").parse().unwrap_or_default();
        (slots, part(line, "replid"), part(line, "offset").parse().unwrap_or(0))
    };
    shard.numbered("import_primary").map(stream).collect()
}

/// Whether one of a shard's streams has one of these replication ids.
fn follows<const N: usize>(shard: &Info, replids: [&str; N]) -> bool {
    streams(shard).iter().any(|(_, id, _)| !id.is_empty() && replids.contains(id))
}

/// Whether a running import still names a server that the source's only primary has replaced.
/// Shards follow the failovers of a Redis Cluster by themselves.
fn is_stranded(shard: &Info, primaries: &[Primary], members: &BTreeSet<String>) -> bool {
    let [primary] = primaries else { return false };
    let is_current = shard.text("import_state") == "following" && follows(shard, [&primary.replid]);
    let was_promoted = shard.get("import_replid") == Some(primary.histories()[1])
        && followed(shard) != primary.group.primary;
    was_promoted || !is_current && !members.contains(&followed(shard))
}

/// Fails if an import would replace data that it has not brought itself.
fn shards_to_start(
    shards: &Shards,
    primaries: &[Primary],
    members: &BTreeSet<String>,
) -> Result<Vec<usize>> {
    let mut to_start = Vec::new();
    for (at, (label, shard)) in shards.iter().enumerate() {
        let is_followed = |it: &Primary| follows(shard, it.histories());
        match shard.get("import_state") {
            None => check_empty(label, shard)?,
            Some("failed") => {}
            _ if members.contains(&followed(shard)) || primaries.iter().any(is_followed) => {
                continue;
            }
            _ => {
                return Err(Error::Failed(format!(
                    "{label} is importing from {}, whose history this source does not continue; \
                     add --flush to start over from this one",
                    followed(shard)
                )));
            }
        }
        to_start.push(at);
    }
    Ok(to_start)
}

fn show_plan(target: &Cluster<'_>, task: &ImportTask, to_start: &[usize]) {
    let console = target.console;
    if task.flushes {
        console.say("Plan: delete all keys in the cluster.");
    }
    if !to_start.is_empty() {
        let names = Vec::from_iter(to_start.iter().map(|at| &*target.shards()[*at].0)).join(", ");
        let whom =
            if target.is_sharded() { format!("the shards {names}") } else { target.label(0) };
        console.say(format!("Plan: import its keys and functions into {whom}."));
    }
    match (task.cuts_over, task.fences) {
        (true, true) => console.say(
            "Plan: once the nodes have caught up, set min-replicas-to-write at the source so that \
             it refuses all writes, and open the cluster for writes.",
        ),
        (true, false) => console.say("Plan: once the nodes have caught up, open them for writes."),
        (false, _) => {}
    }
}

/// An import that is running, and is not to move, gets only the login, which may have changed.
fn start(
    target: &mut Cluster<'_>,
    address: &str,
    task: &ImportTask,
    to_start: &[usize],
    to_move: &[usize],
) -> Result {
    let source =
        HostPort::parse(address).map_err(|it| Error::Failed(format!("{address}: {it}")))?;
    let port = source.port.to_string();
    for shard in 0..target.shards().len() {
        // Nodes that have keys to lose would check the size themselves.
        let empties = task.ignores_size && to_start.contains(&shard);
        if task.flushes || empties {
            // A running import would resume instead of copying the data again.
            target.call(shard, &[b"RAFT.IMPORT", b"STOP"])?;
        }
        if empties {
            target.call(shard, &[b"FLUSHALL"])?;
        }
        let subcommand: &[&str] = if to_start.contains(&shard) || to_move.contains(&shard) {
            &["FOLLOW", &source.host, &port]
        } else {
            &["CREDENTIALS"]
        };
        let argv = [&["RAFT.IMPORT"], subcommand, &[&task.user, &task.password]].concat();
        target.call(shard, &Vec::from_iter(argv.iter().map(|it| it.as_bytes())))?;
    }
    Ok(())
}

/// How far the shards are from the state in which the primaries were read.
#[derive(Debug, PartialEq, Eq)]
enum Distance {
    Loading,
    /// Bytes of the replication streams.
    Behind(u64),
}

fn distance(shards: &Shards, primaries: &[Primary]) -> Result<Distance> {
    let (mut is_loading, mut lag) = (false, vec![0; primaries.len()]);
    for (label, shard) in shards {
        match (shard.text("import_state"), shard.text("import_link_error")) {
            ("", _) => return Err(Error::Failed(format!("{label} has left the import"))),
            ("failed", _) => {
                let why = shard.text("import_failure");
                return Err(Error::Failed(format!("{label} has stopped importing: {why}")));
            }
            ("following", _) => {}
            ("loading", _) | (_, "") => is_loading = true,
            (_, why) => return Err(Error::Pending(format!("{label}: {why}"))),
        }
        for (slots, replid, offset) in streams(shard).into_iter().filter(|_| !is_loading) {
            let is_followed =
                |it: &Primary| it.replid == replid && slots.without(&it.group.slots).is_empty();
            // After a failover the shard reconnects, and if slots have moved it fails.
            let at = primaries.iter().position(is_followed).ok_or_else(|| {
                Error::Pending(format!("{label} does not follow the primary of slots {slots}"))
            })?;
            lag[at] = lag[at].max(primaries[at].offset.saturating_sub(offset));
        }
    }
    Ok(if is_loading { Distance::Loading } else { Distance::Behind(lag.iter().sum()) })
}

/// Waits until the shards have reached a sample of the primaries before the next one is due.
fn catch_up(
    target: &mut Cluster<'_>,
    mut sample: impl FnMut(&mut Cluster<'_>) -> Result<Vec<Primary>>,
) -> Result<Vec<Primary>> {
    let (console, mut wait, mut last) = (target.console, Wait::default(), None);
    loop {
        let recent = last.take().filter(|(_, at): &(_, Instant)| at.elapsed() < SAMPLE_INTERVAL);
        let sampled = recent.map_or_else(|| Ok((sample(target)?, Instant::now())), Ok);
        console.pause()?;
        let seen = sampled.and_then(|(primaries, at)| {
            let shards = read_shards(target)?;
            let keys = total(&key_counts(shards.iter().map(|(_, info)| info)));
            Ok((distance(&shards, &primaries)?, keys, primaries, at))
        });
        let Some((distance, keys, primaries, at)) = console.tolerate(&mut wait, seen)? else {
            continue;
        };
        let total: u64 = primaries.iter().map(Primary::keys).sum();
        let state = match distance {
            Distance::Behind(0) => {
                console.end_progress();
                return Ok(primaries);
            }
            Distance::Behind(bytes) => format!("{} behind", HumanBytes(bytes)),
            Distance::Loading => "loading".to_owned(),
        };
        let done = total.min(keys) * PERMILLE / total.max(1);
        console.show_progress(done, PERMILLE, &format!("{keys} of {total} keys, {state}"));
        last = Some((primaries, at));
    }
}

/// Waits until the shards have the last write of the source, and compares them with it.
fn drain(
    target: &mut Cluster<'_>,
    source: &mut Source,
    fence: &mut Fence,
    task: &ImportTask,
) -> Result {
    let last = catch_up(target, |target| fence.final_state(target, source, task))?;
    target.console.persist(|| source.libraries(&last))?;
    let comparison = Comparison::new(target, task.compare, Way::Follow)?;
    verify::run(target, source, &last, comparison, task)
}

/// Precondition: all shards have all their data.
fn open(target: &mut Cluster<'_>) -> Result {
    target.call_all(&[b"RAFT.IMPORT", b"COMPLETE"])?;
    fence::forget(target, None)?;
    target.call_all(&[b"RAFT.IMPORT", b"STOP"])?;
    let keys = count(total(&key_counts(&target.infos()?)), "key");
    let whom = if target.is_sharded() { "shards" } else { "nodes" };
    target.console.say(format!(
        "Done. The {whom} have {keys} and accept writes; point your clients at them."
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::redis::import::topology::Group;

    fn primary(slots: &str, replid: &str, offset: u64) -> Primary {
        let (slots, primary) = (slots.parse().unwrap(), format!("{replid}:1"));
        let group = Group { slots, primary, replicas: Vec::new(), is_own: true };
        let (info, listed, unlisted) = Default::default();
        Primary { group, replid: replid.to_owned(), offset, info, listed, unlisted }
    }

    fn shard(fields: &str) -> Shards {
        Shards::from([("a".to_owned(), Info::parse(&format!("# Replication\n{fields}")))])
    }

    #[test]
    fn a_shard_has_caught_up_only_with_the_primaries_that_have_its_slots() {
        let primaries = [primary("0-99", "x", 70), primary("100-16383", "y", 90)];
        let follows = |ranges, replid, offset| {
            format!(
                "import_state:following\nimport_primary1:ranges=0-9,state=following,replid=x,\
                 offset=75\nimport_primary2:ranges={ranges},state=following,replid={replid},\
                 offset={offset}"
            )
        };
        for (fields, expected) in [
            (follows("100 200", "y", 90), "Ok(Behind(0))"),
            (follows("100 200", "y", 81), "Ok(Behind(9))"),
            (follows("100 200", "old", 99), "Err(Pending("),
            (follows("99-200", "y", 99), "Err(Pending("),
            ("import_state:connecting".to_owned(), "Ok(Loading)"),
            ("import_state:connecting\nimport_link_error:refused".to_owned(), "Err(Pending("),
            ("import_state:failed".to_owned(), "Err(Failed("),
            (String::new(), "Err(Failed("),
        ] {
            let found = format!("{:?}", distance(&shard(&fields), &primaries));
            assert!(found.starts_with(expected), "{fields}: {found}");
        }
    }

    #[test]
    fn an_import_moves_only_to_a_server_that_has_taken_over() {
        let info = Info::parse("# Replication\nmaster_replid2:old");
        let (primaries, members) =
            ([Primary { info, ..primary("0-16383", "x", 0) }], ["x:1".into()].into());
        for (state, host, replid, expected) in [
            ("connecting", "dead", "old", Some(true)),
            ("following", "deposed", "old", Some(true)),
            ("connecting", "replica", "x", Some(true)),
            ("following", "replica", "x", Some(false)),
            ("connecting", "x", "old", Some(false)),
            ("connecting", "dead", "other", None),
        ] {
            let shards = shard(&format!(
                "import_state:{state}\nmaster_host:{host}\nmaster_port:1\nimport_replid:{replid}"
            ));
            let continues = shards_to_start(&shards, &primaries, &members).ok();
            let moves = continues.map(|_| is_stranded(&shards[0].1, &primaries, &members));
            assert_eq!(moves, expected, "{state} from {host}, in history {replid}");
        }
    }

    #[test]
    fn an_import_replaces_only_its_own_data() {
        let primaries = [primary("0-16383", "x", 0)];
        let members = ["seed:1", "x:1"].map(String::from).into();
        let from = |host| format!("import_state:loading\nmaster_host:{host}\nmaster_port:1");
        for (fields, expected) in [
            (String::new(), Some(1)),
            ("db0:keys=1,expires=0".to_owned(), None),
            ("import_state:failed\ndb0:keys=1,expires=0".to_owned(), Some(1)),
            (from("seed"), Some(0)),
            (from("x"), Some(0)),
            (from("other"), None),
        ] {
            let found = shards_to_start(&shard(&fields), &primaries, &members);
            assert_eq!(found.ok().map(|it| it.len()), expected, "{fields}");
        }
    }
}
