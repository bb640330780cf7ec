//! The command line of `mayfly node`, most of which is generated from the directive table. It is
//! not in `cli`, because a running node reads it again.

use std::path::PathBuf;

use clap::builder::ArgAction;
use clap::{Arg, ArgMatches, value_parser};

use super::{
    ConfigError, DIRECTIVES, Directive, HttpPort, Kind, NodeConfig, Section, command_line,
};

pub(crate) fn all() -> impl Iterator<Item = (usize, &'static Directive)> {
    DIRECTIVES.iter().enumerate()
}

pub(crate) fn command() -> clap::Command {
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
            "Examples:\n  mayfly node --port 5001 --init\n  mayfly node --port 5001 --peers \
             127.0.0.1:5001,127.0.0.1:5002,127.0.0.1:5003\n  mayfly node --port 5004 --join \
             127.0.0.1:5001\n  mayfly node mayfly.conf --loglevel verbose",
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

pub(crate) fn option((_, directive): (usize, &'static Directive)) -> Arg {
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
pub(crate) fn overrides(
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

pub(crate) fn config(matches: &ArgMatches) -> Result<NodeConfig, ConfigError> {
    let file = matches.get_one::<PathBuf>("file");
    let supervisor = matches.get_one::<u32>("supervisor").copied();
    let load = if supervisor.is_some() { NodeConfig::load_supervised } else { NodeConfig::load };
    let mut config = load(file.map(PathBuf::as_path), &overrides(matches, all()))?;
    let names: Vec<&String> = matches.get_many("rename-command").into_iter().flatten().collect();
    for [old, new] in names.as_chunks().0 {
        config.settings.renames.rename(old.as_bytes(), new.as_bytes())?;
    }
    config.supervisor = supervisor;
    if let Some(port) = matches.get_one("preferred-http-port") {
        config.http.port = HttpPort::Preferred(*port);
    }
    Ok(config)
}

/// What this process would load if it restarted now, or `None` if that is not valid.
pub(crate) fn reread() -> Option<NodeConfig> {
    config(&command().try_get_matches_from(command_line().iter().skip(1)).ok()?).ok()
}
