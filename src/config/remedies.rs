//! The command lines of `mayfly cold-start` and `mayfly call`, which carry out the advice of
//! `mayfly status`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use clap::builder::ArgAction;
use clap::{Arg, ArgMatches, value_parser};

use super::status::{self, flag};
use super::{ConfigError, StatusConfig};
use crate::cold_start::Choice;

#[derive(Clone, Debug)]
pub(crate) enum Remedy {
    ColdStart(Choice),
    AcceptRestore,
    Call(Vec<Vec<u8>>),
}

pub(super) fn commands() -> [clap::Command; 2] {
    let cold_start = clap::Command::new("cold-start")
        .about("Start a cluster whose nodes are waiting, from the newest backup or a chosen one")
        .after_help(
            "'mayfly status' shows why the nodes wait. Make sure that nodes which do not answer \
             are really down: if they are only cut off, this creates a second cluster.",
        )
        .arg(
            Arg::new("file").value_name("FILE").num_args(1..).help(
                "Load these backups from a node's --load folder, even if there are newer ones",
            ),
        )
        .arg(flag("empty").conflicts_with("file").help("Start without data; no file is deleted"))
        .arg(
            flag("accept")
                .conflicts_with_all(["file", "empty"])
                .help("Clear the warning that the last cold start may have loaded incomplete data"),
        );
    let call = clap::Command::new("call")
        .about("Send one command to a node, and print the reply")
        .after_help("Exit status: 0 success, 1 an error reply or no reply.")
        .arg(
            Arg::new("command")
                .value_name("COMMAND")
                .required(true)
                .num_args(1..)
                .trailing_var_arg(true)
                .value_parser(value_parser!(OsString))
                .help("The command and its arguments, after all options"),
        );
    [(cold_start, "INFO and RAFT.CLUSTER"), (call, "the command")].map(|(command, needs)| {
        let addresses = status::addresses().long("address").action(ArgAction::Append);
        command
            .arg(addresses.help("Use any of these nodes (client addresses)"))
            .disable_help_flag(true)
            .args(status::connection_options(needs))
    })
}

pub(super) fn config(name: &str, matches: &ArgMatches) -> Result<StatusConfig, ConfigError> {
    let remedy = if name == "call" {
        let arguments = matches.get_many::<OsString>("command").into_iter().flatten();
        Remedy::Call(arguments.cloned().map(OsString::into_vec).collect())
    } else if let Some(paths) = matches.get_many::<String>("file") {
        let names = paths.filter_map(|it| it.rsplit('/').next()).map(str::to_owned);
        Remedy::ColdStart(Choice::Files(names.collect()))
    } else if matches.get_flag("accept") {
        Remedy::AcceptRestore
    } else {
        Remedy::ColdStart(if matches.get_flag("empty") { Choice::Empty } else { Choice::Newest })
    };
    Ok(StatusConfig { remedy: Some(remedy), ..status::connection(matches)? })
}
