//! `mayfly node`. Its options are in `config::options`.

use std::process::ExitCode;

use clap::ArgMatches;

use super::arguments::Invalid;
use super::fail;
use crate::config::{NodeConfig, options};
use crate::logging;
use crate::node::cluster::lifecycle::final_backup::Stop;
use crate::node::cluster::lifecycle::preflight::{self, PreflightError};
use crate::node::host::signals::Signals;
use crate::node::{self, NodeError};

/// EX_UNAVAILABLE of sysexits.h: the limit of `--join-attempts` was reached.
const NOT_ADMITTED: u8 = 69;

pub(crate) fn config(matches: &ArgMatches) -> Result<Box<NodeConfig>, Invalid> {
    if loads_several_files(matches) {
        return Err(Invalid::Usage(
            "--load names several files, but a node loads only one; to restore shards, start one \
             for each file",
        ));
    }
    Ok(Box::new(options::config(matches)?))
}

/// If the last `--load` won, as with other options, the keys of the other files would be missing.
fn loads_several_files(matches: &ArgMatches) -> bool {
    let files = matches.get_many::<String>("load").into_iter().flatten();
    let mut files = files.filter(|path| !path.is_empty());
    files.next().is_some_and(|first| files.any(|path| path != first))
}

/// Returns only if the node fails.
pub(crate) fn run(config: NodeConfig) -> Result<(), ExitCode> {
    let signals = Signals::of_stop().map_err(fail)?;
    let prepared = match preflight::prepare(config) {
        Err(PreflightError::Stopped) => exit(0),
        prepared => prepared.map_err(fail)?,
    };
    let stop = node::serve(prepared, &signals).map_err(|error| match error {
        NodeError::NotAdmitted(_) => {
            fail(error);
            ExitCode::from(NOT_ADMITTED)
        }
        _ => fail(error),
    })?;
    exit(i32::from(stop != Stop::Clean))
}

/// Exits without tearing down the executors, because their teardown has known bugs.
fn exit(status: i32) -> ! {
    logging::flush();
    std::process::exit(status)
}
