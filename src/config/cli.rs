//! The command line. Most options are generated from the directive table; the rest are defined
//! here.

use std::ffi::OsString;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use clap::builder::ArgAction;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgMatches, value_parser};

use super::{
    BackupCommand, BindAddress, ConfigError, DIRECTIVES, Directive, HttpPort, Kind, NodeConfig,
    Section, ShardCommand, ShardJob, StatusConfig, backup, certificates, directives, http, import,
    remedies, restore, shard_command, short_help, status,
};
use crate::tls::authority::Request;

/// The parsed command line.
#[derive(Debug)]
pub enum Command {
    Node(Box<NodeConfig>),
    /// `node --dry-run`.
    DryRun(Box<NodeConfig>),
    Local(Box<LocalConfig>),
    Status(Box<StatusConfig>),
    Certificates(Request),
    Shard(Box<ShardCommand>),
    Backup(Box<BackupCommand>),
}

/// Any command line. [`Command::Shard`] cannot express all that `mayfly shard` does.
#[derive(Debug)]
pub enum Invocation {
    Command(Command),
    Shard(Box<ShardJob>),
}

/// A whole cluster on this machine.
#[derive(Clone, Debug)]
pub struct LocalConfig {
    /// The configuration of each node, as that node will load it: port, limits, password.
    ///
    /// Invariant: not empty.
    pub nodes: Vec<NodeConfig>,
    pub respawn: Respawn,
    /// Options given by the user, passed to each node unchanged.
    pub node_options: Vec<(&'static str, String)>,
}

/// Whether to restart a node that exits after the cluster is ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Respawn {
    Never,
    Always,
}

#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// The output of `--help` or `--version`.
    #[error("{0}")]
    Answer(String),
    #[error("{message}; see '{help}'")]
    Usage { message: String, help: &'static str },
    #[error(transparent)]
    Config(#[from] ConfigError),
}

/// More voters would slow down commits without a useful gain in fault tolerance.
const LOCAL_NODES_MAX: i64 = 9;

/// More shards would gain nothing on one machine.
const LOCAL_SHARDS_MAX: i64 = 64;

/// Directives that `mayfly local` sets itself, a different value for each node.
const SET_BY_LOCAL: &[&str] = &[
    "init",
    "init-now",
    "load",
    "join",
    "join-attempts",
    "seeds",
    "shard",
    "shard-seeds",
    "initial-shards",
    "shard-slots",
    "observer",
    "peers",
    "cluster-config-file",
    "on-total-loss",
    "name",
    "announce-address",
    "cluster-announce-ip",
    "cluster-announce-port",
    "cluster-announce-tls-port",
    "cluster-announce-bus-port",
    "port",
    "cluster-port",
];

/// Port options that `mayfly local` applies to its first node and increments for the others.
const INCREMENTED: &[&str] = &["tls-port", "sentinel-port", "http-port"];

/// Like [`parse_invocation`], for the command lines that a [`Command`] can express.
pub fn parse(arguments: impl Iterator<Item = OsString>) -> Result<Command, CliError> {
    let command = match parse_invocation(arguments)? {
        Invocation::Command(command) => Some(command),
        Invocation::Shard(job) => ShardCommand::of(*job).map(|it| Command::Shard(Box::new(it))),
    };
    let message = "only the mayfly binary runs this command".to_owned();
    command.ok_or(CliError::Usage { message, help: "mayfly shard --help" })
}

pub fn parse_invocation(arguments: impl Iterator<Item = OsString>) -> Result<Invocation, CliError> {
    let mut arguments: Vec<_> = arguments.collect();
    let help = match arguments.get(1).and_then(|word| word.to_str()) {
        Some("node") => "mayfly node --help",
        Some("local") => "mayfly local --help",
        Some("cold-start") => "mayfly cold-start --help",
        Some("call") => "mayfly call --help",
        Some("certificates") => "mayfly certificates --help",
        Some("backup") => "mayfly backup --help",
        Some("import") => "mayfly import --help",
        Some("restore") => "mayfly restore --help",
        Some("status") => "mayfly status --help",
        Some("shard") => shard_command::help(arguments.get(2).and_then(|word| word.to_str())),
        _ => "mayfly --help",
    };
    let command = short_help::adapt(command(), &mut arguments);
    let matches = command.try_get_matches_from(arguments).map_err(|e| usage_error(&e, help))?;
    let command = match matches.subcommand() {
        Some(("node", matches)) if loads_several_files(matches) => {
            let message = "--load names several files, but a node loads only one; to restore \
                           shards, start one for each file";
            Err(CliError::Usage { message: message.to_owned(), help })
        }
        Some(("node", matches)) if matches.get_flag("dry-run") => {
            Ok(Command::DryRun(Box::new(node(matches)?)))
        }
        Some(("node", matches)) => Ok(Command::Node(Box::new(node(matches)?))),
        Some(("local", matches)) => Ok(Command::Local(Box::new(local(matches)?))),
        Some(("status", matches)) => Ok(Command::Status(Box::new(status::config(matches)?))),
        Some(("backup", matches)) => Ok(Command::Backup(Box::new(backup::config(matches)?))),
        Some(("shard", matches)) => {
            return Ok(Invocation::Shard(Box::new(shard_command::config(matches)?)));
        }
        Some(("import" | "restore", _)) => {
            return Ok(Invocation::Shard(Box::new(shard_command::data_job(&matches)?)));
        }
        Some((name @ ("cold-start" | "call"), matches)) => {
            Ok(Command::Status(Box::new(remedies::config(name, matches)?)))
        }
        Some(("certificates", matches)) => {
            Ok(Command::Certificates(certificates::request(matches)))
        }
        _ => unreachable!("a subcommand is required"),
    };
    command.map(Invocation::Command)
}

/// The definition of the command line, also used to generate man pages and shell completions.
pub fn command() -> clap::Command {
    clap::Command::new("mayfly")
        .version(crate::VERSION)
        .about("An in-memory, strongly consistent cluster that speaks the Redis protocol")
        .subcommand_required(true)
        .subcommand(node_command())
        .subcommand(local_command())
        .subcommand(status::command())
        .subcommand(backup::command())
        .subcommand(restore::command())
        .subcommand(shard_command::with_common_options(import::command()))
        .subcommand(shard_command::command())
        .subcommands(remedies::commands())
        .subcommand(certificates::command())
}

fn all() -> impl Iterator<Item = (usize, &'static Directive)> {
    DIRECTIVES.iter().enumerate()
}

fn forwarded() -> impl Iterator<Item = (usize, &'static Directive)> {
    all().filter(|(_, directive)| !SET_BY_LOCAL.contains(&directive.name))
}

fn node_command() -> clap::Command {
    clap::Command::new("node")
        .about("Run one node of a cluster")
        // If an option is repeated, the last value wins, as in Redis, unless its values add up.
        .args_override_self(true)
        .long_about(
            "Run one node of a cluster. Without --init, --join or --peers, the node waits for \
             RAFT.CLUSTER INIT or RAFT.CLUSTER JOIN. Every option can also be set in the \
             configuration file as a 'name value' line; the command line takes precedence.",
        )
        .after_help(
            "Examples:\n  mayfly node --port 5001 --init\n  mayfly node --port 5002 --join \
             127.0.0.1:5001\n  mayfly node --port 5001 --peers \
             127.0.0.1:5001,127.0.0.1:5002,127.0.0.1:5003\n  mayfly node mayfly.conf --loglevel \
             verbose",
        )
        .arg(
            Arg::new("file")
                .value_name("FILE")
                .value_parser(value_parser!(PathBuf))
                .help("Read settings from this file, in redis.conf format"),
        )
        .arg(Arg::new("dry-run").long("dry-run").action(ArgAction::SetTrue).help(
            "Check that the configuration is valid, that the running cluster accepts its password \
             and cluster secret, and that the data would fit; then exit",
        ))
        .arg(
            Arg::new("supervisor")
                .long("supervisor")
                .value_parser(value_parser!(u32))
                .hide(true)
                .help("Exit when the process with this id exits"),
        )
        .arg(
            Arg::new("rename-command")
                .long("rename-command")
                .value_names(["command", "name"])
                .action(ArgAction::Append)
                .help("Rename a command on this node, or disable it with \"\"; can be repeated"),
        )
        .arg(
            Arg::new("preferred-http-port")
                .long("preferred-http-port")
                .value_parser(value_parser!(u16))
                .hide(true)
                .help("Serve HTTP on this port, or on any free port if it is in use"),
        )
        .args(all().map(option))
}

fn local_command() -> clap::Command {
    clap::Command::new("local")
        .about("Run a whole cluster on this machine, one process per node")
        .args_override_self(true)
        .long_about(
            "Run a whole cluster on this machine, one process per node, on consecutive ports of \
             127.0.0.1. Prints one line per node, then 'ready'. SIGINT or SIGTERM stops all nodes. \
             Options of 'mayfly node' are passed to every node.",
        )
        .arg(
            Arg::new("nodes")
                .long("nodes")
                .value_name("number")
                .value_parser(value_parser!(u16).range(1..=LOCAL_NODES_MAX))
                .default_value("3")
                .help("Start this many nodes, or this many for each shard"),
        )
        .arg(
            Arg::new("shards")
                .long("shards")
                .value_name("number")
                .value_parser(value_parser!(u16).range(1..=LOCAL_SHARDS_MAX))
                .help(
                    "Start this many shards, named 1, 2 and so on, and divide the hash slots \
                     evenly among them. Clients must then support Redis Cluster",
                ),
        )
        .arg(
            Arg::new("port")
                .long("port")
                .value_name("number")
                .value_parser(value_parser!(u16))
                .default_value("5001")
                .help(
                    "Use consecutive client ports starting at this one; 0 leaves only --tls-port",
                ),
        )
        .arg(
            Arg::new("respawn")
                .long("respawn")
                .action(ArgAction::SetTrue)
                .help("Restart nodes that exit or crash"),
        )
        .args(forwarded().map(option))
}

fn option((_, directive): (usize, &'static Directive)) -> Arg {
    let arg = Arg::new(directive.name)
        .long(directive.name)
        .help_heading(directive.section.heading())
        .hide(directive.section == Section::Fixed);
    let arg = match directive.alias {
        Some(alias) => arg.visible_alias(alias),
        None => arg,
    };
    let arg = match directive.kind {
        Kind::Flag => return arg.action(ArgAction::SetTrue).help(directive.doc),
        Kind::OutputLimit => arg.num_args(1..=8),
        Kind::Module => arg.num_args(1..),
        Kind::Addresses => arg.allow_hyphen_values(true),
        _ => arg,
    };
    let mut help = directive.doc.to_owned();
    let choices = directive.kind.choices().join(", ");
    for (label, text) in [("default", directive.described_default()), ("values", &choices)] {
        if !text.is_empty() {
            help += &format!(" [{label}: {text}]");
        }
    }
    let keeps_all = directive.kind.adds_up() || directive.name == "load";
    arg.action(if keeps_all { ArgAction::Append } else { ArgAction::Set })
        .allow_negative_numbers(true)
        .value_name(directive.kind.placeholder())
        .help(help)
}

/// The command-line values of these directives, each with its index in the table.
fn overrides(
    matches: &ArgMatches,
    directives: impl Iterator<Item = (usize, &'static Directive)>,
) -> Vec<(usize, String)> {
    let mut values = Vec::new();
    for (index, directive) in directives {
        if directive.kind == Kind::Flag {
            values.extend(matches.get_flag(directive.name).then(|| (index, "yes".to_owned())));
            continue;
        }
        for words in matches.get_occurrences::<String>(directive.name).into_iter().flatten() {
            values.push((index, words.cloned().collect::<Vec<_>>().join(" ")));
        }
    }
    values
}

/// If the last `--load` won, as with other options, the keys of the other files would be missing.
fn loads_several_files(matches: &ArgMatches) -> bool {
    let files = matches.get_many::<String>("load").into_iter().flatten();
    let mut files = files.filter(|path| !path.is_empty());
    files.next().is_some_and(|first| files.any(|path| path != first))
}

fn node(matches: &ArgMatches) -> Result<NodeConfig, ConfigError> {
    let file = matches.get_one::<PathBuf>("file");
    let mut config = NodeConfig::load(file.map(PathBuf::as_path), &overrides(matches, all()))?;
    let names: Vec<&String> = matches.get_many("rename-command").into_iter().flatten().collect();
    for [old, new] in names.as_chunks().0 {
        config.settings.renames.rename(old.as_bytes(), new.as_bytes())?;
    }
    config.supervisor = matches.get_one::<u32>("supervisor").copied();
    if let Some(port) = matches.get_one("preferred-http-port") {
        config.http.port = HttpPort::Preferred(*port);
    }
    Ok(config)
}

fn local(matches: &ArgMatches) -> Result<LocalConfig, ConfigError> {
    let given =
        |name| *matches.get_one::<u16>(name).expect("invariant: both options have a default");
    let (count, first_port) = (given("nodes"), given("port"));
    let mut passed = overrides(matches, forwarded());
    let loglevel = directives::find("loglevel").expect("invariant: the table has loglevel");
    if passed.iter().all(|(index, _)| *index != loglevel) {
        passed.push((loglevel, "warning".to_owned()));
    }
    let bind = directives::find("bind").expect("invariant: the table has bind");
    if passed.iter().any(|(index, _)| *index == bind) {
        // The nodes connect to each other over loopback, even if they also listen elsewhere.
        let announce = directives::find("announce-address").expect("invariant: the table has it");
        passed.push((announce, Ipv4Addr::LOCALHOST.to_string()));
    }
    let is_port = |(index, _): &mut (usize, _)| INCREMENTED.contains(&DIRECTIVES[*index].name);
    let first_ports: Vec<_> = passed.extract_if(.., is_port).collect();
    let port = directives::find("port").expect("invariant: the table has port");
    let shards = matches.get_one::<u16>("shards").copied();
    let nodes = (0..count * shards.unwrap_or(1)).map(|position| {
        let mut overrides = passed.clone();
        overrides.extend(shards.into_iter().flat_map(|all| shard_options(position / count, all)));
        overrides.push((port, port_of_node(&first_port.to_string(), position)));
        for (index, first) in &first_ports {
            overrides.push((*index, port_of_node(first, position)));
        }
        NodeConfig::load(None, &overrides)
    });
    let mut nodes: Vec<NodeConfig> = nodes.collect::<Result<_, _>>()?;
    if !matches.contains_id("http-port") {
        http::prefer_ports(&mut nodes);
    }
    let is_local = |address: &BindAddress| {
        [Ipv4Addr::LOCALHOST, Ipv4Addr::UNSPECIFIED].iter().any(|ip| address.ip == *ip)
    };
    if !nodes[0].bind.iter().any(is_local) {
        return Err(ConfigError::LocalBind);
    }
    let respawn = if matches.get_flag("respawn") { Respawn::Always } else { Respawn::Never };
    Ok(LocalConfig {
        nodes,
        respawn,
        node_options: passed
            .into_iter()
            .map(|(index, text)| (DIRECTIVES[index].name, text))
            .collect(),
    })
}

/// The options of the local shard at `position`, except for its seeds.
fn shard_options(position: u16, count: u16) -> [(usize, String); 2] {
    let index = |name| directives::find(name).expect("invariant: the table has it");
    let names: Vec<_> = (1..=count).map(|number| number.to_string()).collect();
    [(index("shard"), (position + 1).to_string()), (index("initial-shards"), names.join(","))]
}

/// The port of the node at `position`. Port 0 and non-numeric values are returned unchanged.
fn port_of_node(first: &str, position: u16) -> String {
    match first.parse::<u32>() {
        Ok(port @ 1..) => port.saturating_add(u32::from(position)).to_string(),
        _ => first.to_owned(),
    }
}

/// Reduces clap's error to one line.
fn usage_error(error: &clap::Error, help: &'static str) -> CliError {
    let rendered = error.render().to_string();
    if !error.use_stderr() {
        return CliError::Answer(rendered);
    }
    let first = rendered.lines().next().unwrap_or_default();
    let mut message = first.strip_prefix("error: ").unwrap_or(first).to_owned();
    if error.kind() == ErrorKind::MissingRequiredArgument
        && let Some(missing) = error.get(ContextKind::InvalidArg)
    {
        message.push_str(&format!(" {missing}"));
    }
    if let Some(ContextValue::String(name)) = error.get(ContextKind::SuggestedArg) {
        message.push_str(&format!("; did you mean '{name}'?"));
    }
    CliError::Usage { message, help }
}
