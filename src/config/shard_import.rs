//! The command line of `mayfly shard import`.

use std::path::PathBuf;

use clap::{Arg, ArgMatches};

use super::shard_command::subcommand;
use super::status::{flag, option};
use super::{ConfigError, HostPort};
use crate::tls::{ClientOptions, Dialler};

const PASSWORD_VARIABLE: &str = "MAYFLY_SOURCE_AUTH";

#[derive(Clone, Debug)]
pub(crate) struct ImportTask {
    /// Any node of the source.
    pub source: HostPort,
    /// Empty for the default user.
    pub user: String,
    /// Empty if none is needed.
    pub password: String,
    pub tls: Option<Dialler>,
    pub cuts_over: bool,
    /// Whether the cut-over makes the source refuse writes.
    pub fences: bool,
}

pub(super) fn command() -> clap::Command {
    let source = [
        option("source-user", "name").help("Log in to the source as this user"),
        option("source-pass", "password").help(format!(
            "Log in to the source with this password [default: ${PASSWORD_VARIABLE}]"
        )),
        flag("source-tls").help(
            "Connect to the source with TLS; implied by each of the options below. The nodes also \
             need tls-replication yes",
        ),
        option("source-cacert", "file").help("Trust this CA certificate [default: system CAs]"),
        option("source-cert", "file").help("Present this client certificate"),
        option("source-key", "file").help("Read the private key for --source-cert from this file"),
    ];
    subcommand(
        "import",
        "Copy a live Redis or Valkey Cluster into the shards, and cut over",
        "The shards must be empty. The command returns once they have caught up; they keep \
         following the source, and refuse writes, until you run it with --cut-over.",
        &["10.0.1.1:6379", "10.0.1.1:6379 --cut-over"],
    )
    .arg(
        Arg::new("source")
            .value_name("host:port")
            .required(true)
            .value_parser(|text: &str| HostPort::parse(text).map_err(|_| "expected host:port"))
            .help("Any node of the source, which can also be a standalone server"),
    )
    .arg(flag("cut-over").help(
        "Once the shards have caught up, make the source refuse writes, wait for its last ones, \
         and open the shards for writes",
    ))
    .arg(flag("writers-stopped").requires("cut-over").help(
        "Leave the source's settings alone, because you have stopped all clients that write to it",
    ))
    .args(source.map(|it| it.help_heading("Source")))
}

pub(super) fn config(matches: &ArgMatches) -> Result<ImportTask, ConfigError> {
    let text = |name| matches.get_one::<String>(name).cloned();
    let files =
        ["source-cacert", "source-cert", "source-key"].map(|it| text(it).map(PathBuf::from));
    let uses_tls = matches.get_flag("source-tls") || files.iter().any(Option::is_some);
    let [cacert, cert, key] = files;
    let options = ClientOptions { cacert, cacertdir: None, cert, key, sni: None, insecure: false };
    let password = text("source-pass").or_else(|| std::env::var(PASSWORD_VARIABLE).ok());
    Ok(ImportTask {
        source: matches.get_one("source").cloned().expect("invariant: it is required"),
        user: text("source-user").unwrap_or_default(),
        password: password.unwrap_or_default(),
        tls: uses_tls.then(|| Dialler::load(&options)).transpose()?,
        cuts_over: matches.get_flag("cut-over"),
        fences: !matches.get_flag("writers-stopped"),
    })
}
