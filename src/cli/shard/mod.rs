//! `mayfly shard`: enables sharding, adds, removes, rebalances and configures shards.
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
//! | `abandon` | Removing shards that are lost |
//! | `sizes` | Reading how much data the slots hold |
//! | `rebalance` | Reading all states, and showing a plan |
//! | `mover` | Running a plan |

mod abandon;
mod add;
mod apply;
mod databases;
mod enable;
mod mover;
pub(crate) mod options;
mod plan;
mod rebalance;
mod remove;
mod sizes;

use self::options::{Goal, Task};
use self::plan::Obstacle;
pub(crate) use self::rebalance::{ranges, survey};
use super::job::console::Console;
use super::job::links::Links;
use super::job::{Error, Job, Result};

impl From<Obstacle> for Error {
    fn from(obstacle: Obstacle) -> Self {
        Self::Pending(obstacle.to_string())
    }
}

pub(crate) fn run(job: &Job, task: &Task) -> Result {
    // This comes before the signal handlers, so that Ctrl-C ends the read.
    let reads_stdin = matches!(task, Task::Apply { reads_stdin: true, .. });
    let input = reads_stdin.then(apply::read_stdin).transpose()?;
    let (console, links) = (&Console::new(job)?, &mut Links::new(job));
    match task {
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
        Task::Apply { command, .. } => {
            apply::run(console, links, &Vec::from_iter(command.iter().cloned().chain(input)))
        }
    }
}
