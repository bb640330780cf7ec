//! What `-h` means for each subcommand. `--help` always prints everything.

use std::ffi::OsString;

use clap::{Arg, Command};

/// The options that `node -h` and `local -h` show. Each description fits on a line of 80 columns.
const COMMON_OPTIONS: &[(&str, &str)] = &[
    ("file", "Read settings from this file, in redis.conf format"),
    ("nodes", "Nodes per cluster or shard"),
    ("shards", "Divide the keys among this many shards"),
    ("respawn", "Restart nodes that exit or crash"),
    ("port", "Client port"),
    ("bind", "Listen on these IP addresses"),
    ("peers", "Form a cluster of these nodes, or rejoin it"),
    ("init", "Run a single-node cluster"),
    ("join", "Join a cluster through any of these nodes"),
    ("load", "Bootstrap from this RDB file or backup folder"),
    ("requirepass", "Require this password from clients"),
    ("maxmemory", "Limit the memory used for data"),
    ("maxmemory-policy", "Choose which keys to evict at that limit"),
    ("http-port", "Serve metrics, probes and a status page"),
    ("dry-run", "Check the configuration, then exit"),
];

/// Adapts the command line and its definition if `-h` asks for help.
pub(super) fn adapt(command: Command, arguments: &mut [OsString]) -> Command {
    let Some(at) = arguments.iter().position(|argument| argument == "-h") else { return command };
    let has_value =
        arguments.get(at + 1).is_some_and(|it| !it.as_encoded_bytes().starts_with(b"-"));
    match arguments.get(1).and_then(|name| name.to_str()) {
        Some(name @ ("node" | "local")) => command.mut_subcommand(name, abridge),
        // It may be an argument of the server command.
        Some("call") if at > 2 => command,
        // With a value, it is the host, as in redis-cli.
        Some(_) if !has_value => {
            arguments[at] = "--help".into();
            command
        }
        _ => command,
    }
}

/// Reduces a subcommand's help to one screen. It still accepts the same options.
fn abridge(command: Command) -> Command {
    let footer = format!("Run 'mayfly {} --help' to see all options.", command.get_name());
    command.after_help(footer).mut_args(|arg: Arg| {
        match COMMON_OPTIONS.iter().position(|(name, _)| arg.get_id() == name) {
            Some(at) => arg.help(COMMON_OPTIONS[at].1).help_heading(None).display_order(at),
            None => arg.hide(true),
        }
    })
}
