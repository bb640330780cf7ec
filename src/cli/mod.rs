//! The `mayfly` program. Each subcommand has a module with its options and its code.
//!
//! | Shared module | Responsibility |
//! |---|---|
//! | `arguments`, `short_help` | Defining options, usage errors, and `-h` |
//! | `target` | Which cluster a tool connects to, and how |
//! | `job` | Confirmation, progress and failover for the tools that change a cluster |

mod arguments;
mod backup;
mod call;
mod certificates;
mod cold_start;
mod import;
mod job;
#[allow(clippy::print_stderr, clippy::print_stdout)]
pub(crate) mod local;
mod node;
mod restore;
mod shard;
mod short_help;
mod status;
mod target;

use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::ArgMatches;

pub(crate) use self::arguments::CliError;
use self::arguments::{Invalid, redacted, usage_error};
use self::job::Job;
use self::target::Target;
use crate::config::{self, NodeConfig};
use crate::logging;
use crate::node::cluster::lifecycle::dry_run;
use crate::tls::authority;

/// A parsed command line.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "a process has only one")]
pub(crate) enum Tool {
    Node(Box<NodeConfig>),
    DryRun(Box<NodeConfig>),
    Local(local::options::LocalConfig),
    Status(Target, status::Output),
    Call(Target, call::Request),
    ColdStart(Target, cold_start::Action),
    Backup(backup::options::BackupCommand),
    Restore(Job, restore::options::RestoreTask),
    Import(Job, import::options::ImportTask),
    Shard(Job, shard::options::Task),
    Certificates(authority::Request),
}

/// Runs the `mayfly` program with the arguments of this process.
///
/// Call it from the main thread, before starting any other. It installs a panic hook and signal
/// handlers, and may exit the process. A node also needs the global allocator that the `mayfly`
/// binary sets, to keep within its memory limit.
pub fn main() -> ExitCode {
    crate::node::abort_on_panic();
    match parse(config::command_line().to_vec()) {
        Ok(tool) => tool.run(),
        Err(CliError::Answer(text)) => {
            let _ = io::stdout().write_all(text.as_bytes());
            ExitCode::SUCCESS
        }
        Err(error) => fail(error),
    }
}

/// The definition of the command line, also used to generate man pages and shell completions.
pub fn command() -> clap::Command {
    let alias = import::options::command().about("The same as 'mayfly import'");
    clap::Command::new("mayfly")
        .version(crate::VERSION)
        .about("An in-memory, strongly consistent cluster that speaks the Redis protocol")
        .subcommand_required(true)
        .subcommand(config::options::command())
        .subcommand(local::options::command())
        .subcommand(status::command())
        .subcommand(backup::options::command())
        .subcommand(restore::options::command())
        .subcommand(import::options::command())
        .subcommand(shard::options::command().subcommand(alias))
        .subcommand(cold_start::command())
        .subcommand(call::command())
        .subcommand(certificates::command())
}

/// Parses a command line without running it, for the fuzz test.
pub fn accepts(arguments: Vec<OsString>) -> bool {
    parse(arguments).is_ok()
}

pub(crate) fn parse(mut arguments: Vec<OsString>) -> Result<Tool, CliError> {
    let help = match arguments.get(1).and_then(|it| it.to_str()) {
        Some("node") => "mayfly node --help",
        Some("local") => "mayfly local --help",
        Some("cold-start") => "mayfly cold-start --help",
        Some("call") => "mayfly call --help",
        Some("certificates") => "mayfly certificates --help",
        Some("backup") => "mayfly backup --help",
        Some("import") => "mayfly import --help",
        Some("restore") => "mayfly restore --help",
        Some("status") => "mayfly status --help",
        Some("shard") => shard::options::help(arguments.get(2).and_then(|it| it.to_str())),
        _ => "mayfly --help",
    };
    let matches = short_help::adapt(command(), &mut arguments).try_get_matches_from(&arguments);
    let matches = matches.map_err(|error| usage_error(&error, &arguments, help))?;
    Tool::read(&matches).map_err(|error| match error {
        Invalid::Usage(message) => CliError::Usage { message: message.to_owned(), help },
        Invalid::Config(error) => CliError::Config(error),
    })
}

impl Tool {
    fn read(parent: &ArgMatches) -> Result<Self, Invalid> {
        let (name, matches) = parent.subcommand().expect("invariant: it is required");
        let writing_job = || Job::read(matches)?.without_database();
        Ok(match name {
            "node" if matches.get_flag("dry-run") => Self::DryRun(node::config(matches)?),
            "node" => Self::Node(node::config(matches)?),
            "local" => Self::Local(local::options::config(matches)?),
            "status" => Self::Status(Target::read(matches)?, status::output(matches)),
            "call" => Self::Call(Target::read(matches)?, call::request(matches)?),
            "cold-start" => Self::ColdStart(Target::read(matches)?, cold_start::action(matches)?),
            "backup" => Self::Backup(backup::options::config(matches)?),
            "restore" => Self::Restore(writing_job()?, restore::options::task(matches)),
            "import" => Self::Import(writing_job()?, import::options::task(matches)?),
            "shard" => match matches.subcommand().expect("invariant: it is required") {
                ("import", _) => Self::read(matches)?,
                (name, inner) => Self::Shard(Job::read(inner)?, shard::options::task(name, inner)),
            },
            "certificates" => Self::Certificates(certificates::request(matches)),
            _ => unreachable!("clap accepts no other subcommand"),
        })
    }

    fn run(self) -> ExitCode {
        let print = |text: String| drop(writeln!(io::stdout(), "{text}"));
        let fail_job = |error: job::Error| {
            fail(&error);
            error.exit_code()
        };
        let with_peers = |job: Job| Job { target: job.target.or_peers(), ..job };
        let outcome = match self {
            Self::Node(config) => node::run(*config),
            Self::DryRun(config) => dry_run::run(*config).map(print).map_err(fail),
            Self::Local(config) => local::run(&config).map_err(fail),
            Self::Status(target, output) => return status::run(&target.or_peers(), output),
            Self::Call(target, request) => call::run(target, &request).map_err(fail),
            Self::ColdStart(target, action) => cold_start::run(&target, &action).map_err(fail),
            Self::Backup(command) => return backup::run(&command),
            Self::Restore(job, task) => restore::run(&with_peers(job), &task).map_err(fail_job),
            Self::Import(job, task) => import::run(&with_peers(job), &task).map_err(fail_job),
            Self::Shard(job, task) => shard::run(&with_peers(job), &task).map_err(fail_job),
            Self::Certificates(request) => authority::run(&request).map(print).map_err(fail),
        };
        outcome.err().unwrap_or(ExitCode::SUCCESS)
    }
}

fn warn(message: impl Display) {
    let text = format!("mayfly: warning: {message}");
    logging::print_error(&redacted(text, config::given_arguments()));
}

/// Prints an error to stderr and returns the failure exit code.
fn fail(error: impl Display) -> ExitCode {
    logging::print_error(&redacted(format!("mayfly: {error}"), config::given_arguments()));
    ExitCode::FAILURE
}
