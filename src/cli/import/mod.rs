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
//! | `preflight`, `compare` | The checks before and after each of those |
//! | `source`, `files` | Reading a server, and reading files |
//! | `cluster`, `writer` | Reaching the cluster, and writing keys to it |
//! | `store` | Pipelines of requests, and an engine in this process that runs them too |

pub mod backups;
pub mod cluster;
mod compare;
pub mod files;
mod follow;
pub mod load;
pub mod options;
pub mod preflight;
mod scan;
mod source;
pub mod store;
mod writer;

use indicatif::HumanBytes;

use self::cluster::Cluster;
use self::options::{ImportSource, ImportTask};
use self::source::{Primary, Source};
use crate::cli::job::console::Console;
use crate::cli::job::links::Links;
use crate::cli::job::{Error, Job, Result};
use crate::cli::shard::ranges;

pub fn run(job: &Job, task: &ImportTask) -> Result {
    let console = &Console::new(job)?;
    let links = &mut Links::new(job).named("mayfly-import");
    let address = match &task.source {
        ImportSource::Server(address) => address,
        ImportSource::Files(paths) => {
            let files = backups::choose(paths, None)?;
            return load::import(&mut Cluster::find(console, links)?, &files, task);
        }
    };
    let source = &mut Source::new(address, task, links.timeout());
    let target = &mut Cluster::find(console, links)?;
    if follow::finish_cut_over(target)? {
        return Ok(());
    }
    let primaries = console.persist(|| source.primaries())?;
    show_source(console, &primaries);
    check_role(&primaries, task)?;
    console.persist(|| source.libraries(&primaries))?;
    let why_scan = match () {
        () if task.scans => "you have asked for it",
        () if primaries.len() > 1 && !target.is_sharded() => {
            "an unsharded cluster can follow only one primary"
        }
        () if !console.persist(|| source.allows_psync(&primaries[0]))? => {
            "the source does not allow PSYNC"
        }
        () => return follow::run(target, source, &primaries, task),
    };
    console.say(format!("Using SCAN and DUMP, because {why_scan}."));
    scan::run(target, source, &primaries, task)
}

fn show_source(console: &Console<'_>, primaries: &[Primary]) {
    let mut rows = vec![["PRIMARY", "KEYS", "MEMORY", "SLOTS"].map(str::to_owned)];
    rows.extend(primaries.iter().map(|it| {
        let bytes = HumanBytes(it.info.number("used_memory").unwrap_or(0)).to_string();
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
        Some(primary) if task.cuts_over && task.fences => Err(Error::Failed(format!(
            "cannot cut over from a replica, because its primary would keep taking writes; run \
             this command with {primary} as the source"
        ))),
        _ => Ok(()),
    }
}
