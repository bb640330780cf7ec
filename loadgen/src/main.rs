//! Entry point: parses the command line and dispatches.

use std::process::ExitCode;

use clap::Parser;
use mayfly_loadgen::cli::{self, BenchOptions};
use mayfly_loadgen::compare::CompareOptions;
use mayfly_loadgen::failover::FailoverOptions;
use mayfly_loadgen::{bench, compare, failover, terminal};

fn main() -> ExitCode {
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
            let options = BenchOptions::try_parse();
            let options = options.unwrap_or_else(|error| cli::with_advice(error).exit());
            bench::run(&options).map_err(|error| error.to_string())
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
