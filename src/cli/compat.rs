//! The released paths of the tools, and the types in which a command line was passed to them.

use std::time::Duration;

use super::Tool;
pub use super::backup::options::BackupCommand;
pub use super::backup::run as run_backup;
use super::job::Job;
pub use super::shard::options::{Goal, NewShard};
use super::status::Output;
use super::target::Target;
use crate::config::Tunables;
use crate::tls::Dialler;

#[derive(Clone, Debug)]
pub struct StatusConfig {
    pub addresses: Vec<String>,
    pub user: String,
    pub password: String,
    pub tls: Option<Dialler>,
    pub timeout: Duration,
    pub json: bool,
    pub watch: bool,
    /// The public fields override their counterparts in these.
    parsed: Box<(Target, Tool)>,
}

#[derive(Clone, Debug)]
pub struct ShardJob {
    tool: Tool,
    pub connection: StatusConfig,
    pub node_settings: Option<Tunables>,
    pub is_dry_run: bool,
    pub is_confirmed: bool,
    pub wait: Duration,
}

/// A [`ShardJob`] that balances the number of slots.
#[derive(Clone, Debug)]
pub struct ShardCommand {
    pub goal: Goal,
    pub connection: StatusConfig,
    pub node_settings: Option<Tunables>,
    pub is_dry_run: bool,
    pub is_confirmed: bool,
    pub wait: Duration,
}

impl StatusConfig {
    fn new(target: Target, tool: Tool) -> Self {
        let Output { json, watch, .. } =
            if let Tool::Status(_, it) = tool { it } else { Output::default() };
        let Target { addresses, user, password, tls, timeout, .. } = target.clone();
        let parsed = Box::new((target, tool));
        Self { addresses, user, password, tls, timeout, json, watch, parsed }
    }

    fn target(&self) -> Target {
        let Self { addresses, user, password, tls, timeout, parsed, .. } = self.clone();
        Target { addresses, user, password, tls, timeout, ..parsed.0 }
    }
}

impl ShardJob {
    fn new(Job { target, is_dry_run, is_confirmed, wait }: Job, tool: Tool) -> Self {
        let node_settings = target.node_settings.clone();
        let connection = StatusConfig::new(target, tool.clone());
        Self { tool, connection, node_settings, is_dry_run, is_confirmed, wait }
    }
}

pub mod cli {
    use std::ffi::OsString;

    use super::{BackupCommand, ShardCommand, ShardJob, StatusConfig, Tool};
    pub use crate::cli::arguments::CliError;
    pub use crate::cli::command;
    pub use crate::cli::local::options::{LocalConfig, Respawn};
    use crate::cli::shard::options::{Measure, Task};
    use crate::config::NodeConfig;
    use crate::tls::authority::Request;

    #[derive(Debug)]
    pub enum Command {
        Node(Box<NodeConfig>),
        DryRun(Box<NodeConfig>),
        Local(Box<LocalConfig>),
        Status(Box<StatusConfig>),
        Certificates(Request),
        Shard(Box<ShardCommand>),
        Backup(Box<BackupCommand>),
    }

    #[derive(Debug)]
    pub enum Invocation {
        Command(Command),
        Shard(Box<ShardJob>),
    }

    /// Like [`parse_invocation`], for the command lines that a [`Command`] can express.
    pub fn parse(arguments: impl Iterator<Item = OsString>) -> Result<Command, CliError> {
        let job = match parse_invocation(arguments)? {
            Invocation::Command(command) => return Ok(command),
            Invocation::Shard(job) => *job,
        };
        let ShardJob { tool, connection, node_settings, is_dry_run, is_confirmed, wait } = job;
        let Tool::Shard(_, Task::Reach(goal, Measure::Slots)) = tool else {
            let message = "only the mayfly binary runs this command".to_owned();
            return Err(CliError::Usage { message, help: "mayfly shard --help" });
        };
        let command =
            ShardCommand { goal, connection, node_settings, is_dry_run, is_confirmed, wait };
        Ok(Command::Shard(Box::new(command)))
    }

    pub fn parse_invocation(
        arguments: impl Iterator<Item = OsString>,
    ) -> Result<Invocation, CliError> {
        let tool = crate::cli::parse(arguments.collect())?;
        Ok(Invocation::Command(match tool {
            Tool::Node(config) => Command::Node(config),
            Tool::DryRun(config) => Command::DryRun(config),
            Tool::Local(config) => Command::Local(Box::new(config)),
            Tool::Backup(command) => Command::Backup(Box::new(command)),
            Tool::Certificates(request) => Command::Certificates(request),
            Tool::Status(ref target, _)
            | Tool::Call(ref target, _)
            | Tool::ColdStart(ref target, _) => {
                Command::Status(Box::new(StatusConfig::new(target.clone(), tool)))
            }
            Tool::Shard(ref job, _) | Tool::Import(ref job, _) | Tool::Restore(ref job, _) => {
                return Ok(Invocation::Shard(Box::new(ShardJob::new(job.clone(), tool))));
            }
        }))
    }
}

pub mod local {
    pub use crate::cli::local::{LocalError, run};
}

pub mod status {
    use std::process::ExitCode;

    use super::{Output, StatusConfig, Tool};

    pub fn run(config: &StatusConfig) -> ExitCode {
        let target = config.target();
        let tool = match config.parsed.1.clone() {
            Tool::Call(_, request) => Tool::Call(target, request),
            Tool::ColdStart(_, action) => Tool::ColdStart(target, action),
            tool => {
                let keys = matches!(tool, Tool::Status(_, Output { keys: true, .. }));
                Tool::Status(target, Output { json: config.json, watch: config.watch, keys })
            }
        };
        tool.run()
    }
}

pub mod reshard {
    use std::process::ExitCode;

    use super::{Job, ShardCommand, ShardJob, Target, Tool};
    use crate::cli::shard::options::{Measure, Task};

    pub fn run(command: &ShardCommand) -> ExitCode {
        let ShardCommand { goal, connection, node_settings, is_dry_run, is_confirmed, wait } =
            command.clone();
        let target = Target { node_settings, ..connection.target() };
        let job = Job { target, is_dry_run, is_confirmed, wait };
        Tool::Shard(job, Task::Reach(goal, Measure::Slots)).run()
    }

    pub fn run_job(job: &ShardJob) -> ExitCode {
        let ShardJob { mut tool, connection, node_settings, is_dry_run, is_confirmed, wait } =
            job.clone();
        let target = Target { node_settings, ..connection.target() };
        if let Tool::Shard(job, _) | Tool::Import(job, _) | Tool::Restore(job, _) = &mut tool {
            *job = Job { target, is_dry_run, is_confirmed, wait };
        }
        tool.run()
    }
}
