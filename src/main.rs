//! The `mayfly` binary: parses the command line and runs the chosen subcommand.

use std::fmt::Display;
use std::process::ExitCode;

use mayfly::config::NodeConfig;
use mayfly::config::cli::{self, CliError, Command, Invocation};
use mayfly::node::lifecycle::preflight::{self, PreflightError};
use mayfly::node::{self, NodeError};
use mayfly::signals::Signals;
use mayfly::tls::authority;
use mayfly::{local, logging};

/// Keys and values are many allocations of all sizes, and glibc's malloc would not return their
/// memory after they are freed.
#[global_allocator]
static ALLOCATOR: node::memory::Allocator = node::memory::ALLOCATOR;

/// EX_UNAVAILABLE of sysexits.h: the limit of `--join-attempts` was reached.
const NOT_ADMITTED: u8 = 69;

fn main() -> ExitCode {
    node::abort_on_panic();
    let command = match cli::parse_invocation(mayfly::config::command_line().iter().cloned()) {
        Ok(Invocation::Shard(job)) => return mayfly::reshard::run_job(&job),
        Ok(Invocation::Command(command)) => Ok(command),
        Err(error) => Err(error),
    };
    match command {
        Ok(Command::Node(config)) => match run_node(*config) {
            Ok(()) => ExitCode::SUCCESS,
            Err(code) => code,
        },
        Ok(Command::DryRun(config)) => match node::lifecycle::dry_run::run(*config) {
            Ok(verdict) => {
                println!("{verdict}");
                ExitCode::SUCCESS
            }
            Err(error) => fail(&error),
        },
        Ok(Command::Local(config)) => match local::run(&config) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => fail(&error),
        },
        Ok(Command::Certificates(request)) => match authority::run(&request) {
            Ok(report) => {
                println!("{report}");
                ExitCode::SUCCESS
            }
            Err(error) => fail(&error),
        },
        Ok(Command::Status(config)) => mayfly::status::run(&config),
        Ok(Command::Backup(command)) => mayfly::backup::run(&command),
        Ok(Command::Shard(command)) => mayfly::reshard::run(&command),
        Err(CliError::Answer(text)) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Err(error) => fail(&error),
    }
}

fn run_node(config: NodeConfig) -> Result<(), ExitCode> {
    let signals = Signals::of_stop().map_err(|error| fail(&error))?;
    let prepared = match preflight::prepare(config) {
        Err(PreflightError::Stopped) => exit(),
        prepared => prepared.map_err(|error| fail(&error))?,
    };
    node::run(prepared, &signals).map_err(|error| match error {
        NodeError::NotAdmitted(_) => {
            fail(&error);
            ExitCode::from(NOT_ADMITTED)
        }
        _ => fail(&error),
    })?;
    exit()
}

/// Exits without tearing down the executors, because their teardown has known bugs.
fn exit() -> ! {
    logging::flush();
    std::process::exit(0)
}

/// Prints an error to stderr and returns the failure exit code.
fn fail(error: &dyn Display) -> ExitCode {
    logging::print_error(&format!("mayfly: {error}"));
    ExitCode::FAILURE
}
