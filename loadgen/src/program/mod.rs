//! The whole command line, and the choice of what to run.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `options`, `url` | The options of a benchmark |
//! | `bench` | Turns them into loads, and runs and reports each |
//! | `failover`, `cluster` | The same for a local cluster, whose leader it kills |
//! | `compare` | Two reports side by side |

pub mod bench;
pub mod cluster;
pub mod compare;
pub mod failover;
pub mod options;
mod url;

use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};

use self::compare::CompareOptions;
use self::failover::FailoverOptions;
use self::options::{BenchOptions, with_advice};
use crate::base::terminal;

/// The command line without a subcommand, for man pages and shell completions.
pub fn command() -> clap::Command {
    BenchOptions::command()
}

/// Runs the `mayfly-loadgen` program with the arguments of this process. It may exit the process.
pub fn main() -> ExitCode {
    let mut arguments = std::env::args_os();
    let first = arguments.nth(1).unwrap_or_default().to_string_lossy().into_owned();
    let words = std::iter::once(format!("mayfly-loadgen {first}").into()).chain(arguments);
    // These are not clap subcommands, because any other first argument starts a custom command, as
    // in redis-benchmark.
    let outcome = match &first[..] {
        "failover" => {
            failover::run(&FailoverOptions::parse_from(words)).map_err(|error| error.to_string())
        }
        "compare" => {
            compare::run(&CompareOptions::parse_from(words)).map_err(|error| error.to_string())
        }
        _ => {
            let options = parse().unwrap_or_else(|error| with_advice(error).exit());
            run_tests(&options)
        }
    };
    match outcome {
        Ok(()) if terminal::has_failed() => ExitCode::FAILURE,
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            terminal::tell(&format!("mayfly-loadgen: {error}"));
            ExitCode::FAILURE
        }
    }
}

fn parse() -> Result<BenchOptions, clap::Error> {
    let mut options = BenchOptions::try_parse()?;
    // clap's own errors would quote the URL with its password.
    let invalid = |message| command().error(ErrorKind::InvalidValue, message);
    if options.hosts.iter().chain(options.command.first()).any(|it| it.contains("://")) {
        return Err(invalid("give the server's URL with -u".to_owned()));
    }
    if let Some(text) = options.uri.clone() {
        url::apply(&text, &mut options).map_err(invalid)?;
    }
    let exported = || std::env::var("REDISCLI_AUTH").ok().filter(|it| !it.is_empty());
    options.password = options.password.or_else(exported);
    if options.user.is_some() && options.password.is_none() && options.uri.is_none() {
        return Err(invalid("--user needs a password: use --pass or REDISCLI_AUTH".to_owned()));
    }
    Ok(options)
}

fn run_tests(options: &BenchOptions) -> Result<(), String> {
    let replay = options.replay.open(options)?;
    let outcome = bench::run(options, replay.as_ref());
    match replay.and_then(|it| it.summary()?.failure.clone()) {
        Some(failure) => Err(failure),
        None => outcome.map_err(|error| error.to_string()),
    }
}
