//! What `mayfly shard`, `import` and `restore` share. They show a plan, ask for confirmation, and
//! keep working through failovers.

pub(crate) mod console;
pub(crate) mod links;

use std::process::ExitCode;
use std::time::Duration;

use clap::ArgMatches;

use super::arguments::{Invalid, flag, option, seconds};
use super::target::{self, Target};
use crate::sys;

/// What a shell reports for a process that SIGINT has ended.
const INTERRUPTED: u8 = 130;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A failure that may be temporary; see [`console::Console::persist`].
    #[error("{0}")]
    Pending(String),
    #[error("{0}")]
    Failed(String),
    #[error("interrupted; run the same command again to continue")]
    Interrupted,
}

impl Error {
    pub(crate) fn exit_code(&self) -> ExitCode {
        match self {
            Self::Interrupted => ExitCode::from(INTERRUPTED),
            Self::Pending(_) | Self::Failed(_) => ExitCode::FAILURE,
        }
    }
}

pub(crate) type Result<T = ()> = std::result::Result<T, Error>;

#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) target: Target,
    pub(crate) is_dry_run: bool,
    /// `--yes`.
    pub(crate) is_confirmed: bool,
    /// How long to wait for a shard to join, or for a node to answer.
    pub(crate) wait: Duration,
}

pub(crate) fn with_options(tool: clap::Command) -> clap::Command {
    let tool = tool
        .arg(flag("dry-run").help("Show what would be done, and change nothing"))
        .arg(flag("yes").short('y').help("Do not ask for confirmation; needed without a terminal"))
        .arg(
            option("wait", "seconds")
                .value_parser(seconds)
                .default_value("60")
                .help("Wait at most this long for a shard to join, or for a node to answer"),
        );
    target::with_options(tool, "admin commands")
}

impl Job {
    pub(crate) fn read(matches: &ArgMatches) -> std::result::Result<Self, Invalid> {
        Ok(Self {
            target: Target::read(matches)?,
            is_dry_run: matches.get_flag("dry-run"),
            is_confirmed: matches.get_flag("yes"),
            wait: *matches.get_one("wait").expect("invariant: it has a default"),
        })
    }

    /// For a tool that writes keys, which must not silently ignore a URL's database.
    pub(crate) fn without_database(self) -> std::result::Result<Self, Invalid> {
        match self.target.database {
            0 => Ok(self),
            _ => Err(Invalid::Usage("a URL cannot choose the database to write to; leave it out")),
        }
    }
}

pub(crate) fn random_id() -> Result<u128> {
    let mut id = [0; 16];
    sys::fill_randomly(&mut id).map_err(|error| Error::Failed(error.to_string()))?;
    Ok(u128::from_le_bytes(id))
}

/// As in `1 key` and `2 keys`.
pub(crate) fn count(number: impl TryInto<u64>, noun: &str) -> String {
    match number.try_into().unwrap_or(u64::MAX) {
        1 => format!("1 {noun}"),
        number => format!("{number} {noun}s"),
    }
}
