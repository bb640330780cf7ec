//! `mayfly import`: brings data into a running cluster, sharded or not. `restore` builds on it.
//!
//! The nodes follow a source that allows PSYNC by themselves. This process reads any other source,
//! and writes its keys as a client, so those writes are admitted and replicated like all others.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `follow` | Importing by PSYNC, and cutting over |
//! | `scan` | Importing by SCAN and DUMP |
//! | `load` | Importing or restoring RDB files |
//! | `backups` | Finding and choosing backups |
//! | `preflight`, `access` | Checking the data and the nodes' connection beforehand |
//! | `permissions` | Checking that the user may write the keys of the files |
//! | `settings` | Listing the settings in which the cluster differs from a server |
//! | `verify`, `compare` | Checking that a server has not changed, and that the copy is complete |
//! | `census`, `age` | Which databases a server has, and whether a file is current |
//! | `fence` | Making the source refuse writes during a cut-over |
//! | `source`, `files` | Reading a server, and reading files |
//! | `cluster`, `writer` | Reaching the cluster, and writing keys to it |
//! | `store` | Pipelines of requests, and an engine in this process that runs them too |
//!
//! Relaying a PSYNC stream through this process would make it a single point of failure for hours.
//! Only it changes the source's settings in a cut-over, but it logs their old values first, so any
//! later run can restore them. Each backup file records its slots, so a backup needs no index, and
//! one that was interrupted still counts for the shards that it reached.

mod access;
mod age;
pub(crate) mod backups;
mod census;
pub(crate) mod cluster;
pub(crate) mod compare;
mod dictionaries;
mod fence;
pub(crate) mod files;
mod follow;
pub(crate) mod load;
pub(crate) mod options;
mod permissions;
pub(crate) mod preflight;
mod scan;
mod settings;
mod source;
pub(crate) mod store;
mod verify;
mod writer;

use indicatif::HumanBytes;

use self::cluster::Cluster;
use self::fence::Fence;
use self::options::{ImportSource, ImportTask};
use self::source::{Primary, Source};
use crate::cli::job::console::Console;
use crate::cli::job::links::Links;
use crate::cli::job::{Error, Job, Result};
use crate::cli::shard::ranges;

pub(crate) fn run(job: &Job, task: &ImportTask) -> Result {
    let console = &Console::new(job)?;
    let links = &mut Links::new(job).named("mayfly-import");
    let address = match &task.source {
        ImportSource::Server(address) => address,
        ImportSource::Files(paths) => {
            let files = backups::choose(console, paths, None, None)?;
            let target = &mut Cluster::find(console, links)?;
            Fence::recorded(target)?.check_source(|_| false)?;
            return load::import(target, &files, task);
        }
    };
    let source = &mut Source::new(address, task, links.timeout());
    let target = &mut Cluster::find(console, links)?;
    if follow::finish_cut_over(target)? {
        return Ok(());
    }
    let fence = &mut Fence::recorded(target)?;
    fence.resume(target, source, task)?;
    let outcome = from_server(target, source, fence, task);
    if outcome.is_err() && !console.is_dry_run() {
        fence.lift(target, source).unwrap_or_else(|why| console.say(format!("Warning: {why}.")));
    }
    outcome
}

fn from_server(
    target: &mut Cluster<'_>,
    source: &mut Source,
    fence: &mut Fence,
    task: &ImportTask,
) -> Result {
    let console = target.console;
    let mut primaries = console.persist(|| source.primaries())?;
    census::complete(console, source, &mut primaries)?;
    show_source(console, &primaries);
    check_role(&primaries, task)?;
    settings::show(target, source, &primaries[0])?;
    if task.fences {
        console.persist(|| fence::check_access(source, &primaries))?;
    }
    let knows_libraries = console.persist(|| source.libraries(&primaries))?.is_some();
    let why_scan = match () {
        () if task.scans => "you have asked for it",
        () if primaries.len() > 1 && !target.is_sharded() => {
            "an unsharded cluster can follow only one primary"
        }
        () if !console.persist(|| source.allows_psync(&primaries))? => {
            "the source does not allow PSYNC"
        }
        () => {
            if !knows_libraries {
                console.say(
                    "Warning: the source does not allow FUNCTION LIST; libraries are not checked.",
                );
            }
            return follow::run(target, source, fence, &primaries, task);
        }
    };
    console.say(format!("Using SCAN and DUMP, because {why_scan}."));
    if !knows_libraries {
        let why = "cannot read the source's function libraries";
        if !task.is_partial {
            let advice = "give its user +function|list, or add --partial to copy only the keys";
            return Err(Error::Failed(format!("{why}; {advice}")));
        }
        console.say(format!("Warning: {why}, so they are not copied."));
    }
    scan::run(target, source, fence, &primaries, task)
}

fn show_source(console: &Console<'_>, primaries: &[Primary]) {
    let mut rows = vec![["PRIMARY", "KEYS", "MEMORY", "SLOTS"].map(str::to_owned)];
    rows.extend(primaries.iter().map(|it| {
        let bytes =
            it.info.number("used_memory").map_or("-".into(), |it| HumanBytes(it).to_string());
        [it.group.primary.clone(), it.keys().to_string(), bytes, ranges(&it.group.slots)]
    }));
    console.say("The source:");
    console.table(&rows, 1);
    if let Some(primary) = primaries[0].replica_of() {
        console.say(format!("Warning: it is a replica of {primary}, and may lag behind it."));
    }
}

/// Fencing a replica would not stop the writes.
fn check_role(primaries: &[Primary], task: &ImportTask) -> Result {
    match primaries.iter().find_map(Primary::replica_of) {
        Some(primary) if task.fences => Err(Error::Failed(format!(
            "cannot cut over from a replica, because its primary would keep taking writes; run \
             this command with {primary} as the source"
        ))),
        _ => Ok(()),
    }
}
