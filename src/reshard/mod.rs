//! `mayfly shard`: enables sharding, adds, removes, rebalances and configures shards. `mayfly
//! import` and `mayfly restore` use the same connections and console.
//!
//! The tool keeps no state. It reads the state of every shard, plans the difference from its goal,
//! and sends requests to the shards, which run each migration on their own. It can therefore be
//! killed at any point, and a second run continues where the first one stopped.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `plan` (pure) | Whether the shards' states are consistent, and which slots to move |
//! | `enable`, `add`, `remove`, `apply` | The subcommands of those names |
//! | `databases` | The subcommand `move` |
//! | `import` | Imports and restores, also without shards |
//! | `abandon` | Removing shards that are lost |
//! | `sizes` | Reading how much data the slots hold |
//! | `rebalance` | Reading all states, and showing a plan |
//! | `mover` | Running a plan |
//! | `links` | Connections to nodes, and failover between the nodes of a shard |
//! | `console` | Output, confirmation, waiting and signals |

mod abandon;
mod add;
mod apply;
mod console;
mod databases;
mod enable;
mod import;
mod links;
mod mover;
mod plan;
mod rebalance;
mod remove;
mod sizes;

use std::process::ExitCode;

use self::console::Console;
use self::links::Links;
use self::plan::Obstacle;
use crate::config::{Goal, ShardCommand, ShardJob, Task};
use crate::{logging, sys};

/// What a shell reports for a process that SIGINT has ended.
const INTERRUPTED: u8 = 130;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A failure that may be temporary; see [`Console::persist`].
    #[error("{0}")]
    Pending(String),
    #[error("{0}")]
    Failed(String),
    #[error("interrupted; run the same command again to continue")]
    Interrupted,
}

impl From<Obstacle> for Error {
    fn from(obstacle: Obstacle) -> Self {
        Self::Pending(obstacle.to_string())
    }
}

type Result<T = ()> = std::result::Result<T, Error>;

pub fn run(command: &ShardCommand) -> ExitCode {
    run_job(&command.to_job())
}

pub fn run_job(job: &ShardJob) -> ExitCode {
    let Err(error) = run_task(job) else { return ExitCode::SUCCESS };
    logging::print_error(&format!("mayfly: {error}"));
    match error {
        Error::Interrupted => ExitCode::from(INTERRUPTED),
        Error::Pending(_) | Error::Failed(_) => ExitCode::FAILURE,
    }
}

fn run_task(job: &ShardJob) -> Result {
    // This comes before the signal handlers, so that Ctrl-C ends the read.
    let reads_stdin = matches!(job.task, Task::Apply { reads_stdin: true, .. });
    let input = reads_stdin.then(apply::read_stdin).transpose()?;
    let (console, links) = (&Console::new(job)?, &mut Links::new(job));
    match &job.task {
        Task::Reach(goal, measure) => match goal {
            Goal::Enable(name) => enable::run(console, links, name, &[]),
            Goal::Add(shards) => add::run(console, links, shards, *measure),
            Goal::Remove(names) => remove::named(console, links, names, *measure),
            Goal::RemoveAllExcept(names) => remove::all_except(console, links, names, *measure),
            Goal::Rebalance => rebalance::run(console, links, *measure),
        },
        Task::EnableWith(name, settings) => enable::run(console, links, name, settings),
        Task::Move { database, target } => databases::run(console, links, *database, target),
        Task::GiveUp(names) => abandon::run(console, links, names),
        Task::Import(task) => import::run(console, links, task),
        Task::Restore(task) => import::backups::run(console, links, task),
        Task::Apply { command, .. } => {
            apply::run(console, links, &Vec::from_iter(command.iter().cloned().chain(input)))
        }
    }
}

fn random_id() -> Result<u128> {
    let mut id = [0; 16];
    sys::fill_randomly(&mut id).map_err(|error| Error::Failed(error.to_string()))?;
    Ok(u128::from_le_bytes(id))
}

/// As in `1 key` and `2 keys`.
fn count(number: impl TryInto<u64>, noun: &str) -> String {
    match number.try_into().unwrap_or(u64::MAX) {
        1 => format!("1 {noun}"),
        number => format!("{number} {noun}s"),
    }
}
