//! The command line of `mayfly import`, which is also `mayfly shard import`.

use std::path::PathBuf;

use clap::{Arg, ArgMatches, value_parser};

use crate::cli::arguments::{Invalid, flag, option};
use crate::cli::job;
use crate::cli::target::url::{Url, UrlOptions, is_url, split_scheme};
use crate::config::{ConfigError, HostPort};
use crate::tls::{ClientOptions, Dialler};

pub(super) const PASSWORD_VARIABLE: &str = "MAYFLY_SOURCE_AUTH";

#[derive(Clone, Debug)]
pub(crate) struct ImportTask {
    pub(crate) source: ImportSource,
    /// Empty for the default user.
    pub(crate) user: String,
    /// Empty if none is needed.
    pub(crate) password: String,
    pub(crate) tls: Option<Dialler>,
    pub(crate) cuts_over: bool,
    /// Whether there is a cut-over that makes the source refuse writes.
    pub(crate) fences: bool,
    pub(crate) scans: bool,
    pub(crate) compare: Compare,
    pub(crate) flushes: bool,
    pub(crate) is_partial: bool,
    pub(crate) ignores_size: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum ImportSource {
    /// Any of its nodes.
    Server(HostPort),
    /// Files and folders.
    Files(Vec<PathBuf>),
}

/// Which values are compared with the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compare {
    /// Not even the key counts.
    None,
    Sample,
    All,
}

/// What happens to the keys that the cluster has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Existing {
    Keep,
    /// Those that the source has too are overwritten.
    Replace,
    Flush,
}

/// Which keys of some files are taken, and where they go. The default is all, to where they were.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Selection {
    /// Empty for all names.
    pub(crate) patterns: Vec<Vec<u8>>,
    pub(crate) from_database: Option<u64>,
    pub(crate) to_database: Option<u64>,
    pub(crate) prefix: Vec<u8>,
}

impl ImportTask {
    pub(crate) fn existing(&self) -> Existing {
        if self.flushes { Existing::Flush } else { Existing::Replace }
    }
}

pub(crate) fn command() -> clap::Command {
    let source = [
        option("source-user", "name").help("Log in to the source as this user"),
        option("source-pass", "password").help(format!(
            "Log in to the source with this password [default: ${PASSWORD_VARIABLE}]"
        )),
        flag("source-tls").help(
            "Connect to the source with TLS; implied by each of the options below. For PSYNC, the \
             nodes also need tls-replication yes and tls-ca-cert-file",
        ),
        option("source-cacert", "file").help("Trust this CA certificate [default: system CAs]"),
        option("source-cert", "file")
            .requires("source-key")
            .help("Present this client certificate"),
        option("source-key", "file")
            .requires("source-cert")
            .help("Read the private key for --source-cert from this file"),
    ];
    let command = clap::Command::new("import")
    .about("Copy a Redis or Valkey server, cluster or set of RDB files, and verify the copy")
    .after_help(
            "Examples:\n  mayfly import 10.0.1.1:6379 --dry-run\n  mayfly import 10.0.1.1:6379\n  \
             mayfly import 10.0.1.1:6379 --cut-over\n  mayfly import export/*.rdb\n\nThe cluster \
             must be empty. It follows a source that allows PSYNC, and refuses writes until you \
             run the command with --cut-over. Any other source is copied once, so stop its \
             writers first.\nExit status: 0 done; 1 failed or not confirmed; 130 interrupted.",
    )
    .arg(
        Arg::new("source")
            .value_name("SOURCE")
            .required(true)
            .num_args(1..)
            .value_parser(value_parser!(PathBuf))
            .help("The host:port or URL of any node of the source, or RDB files, or their folder"),
    )
    .arg(flag("cut-over").help(
            "Make the source refuse writes, wait for its last ones, compare the data, and open \
             the cluster for writes",
    ))
    .arg(flag("writers-stopped").requires("cut-over").help(
        "Leave the source's settings alone, because you have stopped all clients that write to it",
    ))
    .arg(flag("scan").help("Copy with SCAN and DUMP, even if the source allows PSYNC"))
    .arg(option("compare", "values").value_parser(["sample", "all", "none"]).default_value("sample")
        .help("Compare a sample of the values with the source, all of them, or none"))
    .args(data_options())
    .args(source.map(|it| it.help_heading("Source")));
    job::with_options(command)
}

/// The options that `mayfly restore` has too.
pub(crate) fn data_options() -> [Arg; 3] {
    [
        flag("flush").help("Delete all keys in the cluster first"),
        flag("partial")
            .help("Accept a source that is outdated, or provides only a part of the data"),
        flag("ignore-size").help("Continue even if the data seems too large for the cluster"),
    ]
}

pub(crate) fn task(matches: &ArgMatches) -> Result<ImportTask, Invalid> {
    let (source, url) = source(matches).map_err(Invalid::Usage)?;
    let text = |name| matches.get_one::<String>(name).cloned();
    let files =
        ["source-cacert", "source-cert", "source-key"].map(|it| text(it).map(PathBuf::from));
    let uses_tls =
        url.uses_tls || matches.get_flag("source-tls") || files.iter().any(Option::is_some);
    let [cacert, cert, key] = files;
    let options = ClientOptions { cacert, cacertdir: None, cert, key, sni: None, insecure: false };
    let password =
        text("source-pass").or(url.password).or_else(|| std::env::var(PASSWORD_VARIABLE).ok());
    Ok(ImportTask {
        source,
        user: text("source-user").or(url.user).unwrap_or_default(),
        password: password.unwrap_or_default(),
        tls: uses_tls.then(|| Dialler::load(&options)).transpose().map_err(ConfigError::from)?,
        cuts_over: matches.get_flag("cut-over"),
        fences: matches.get_flag("cut-over") && !matches.get_flag("writers-stopped"),
        scans: matches.get_flag("scan"),
        compare: match text("compare").as_deref() {
            Some("all") => Compare::All,
            Some("none") => Compare::None,
            _ => Compare::Sample,
        },
        flushes: matches.get_flag("flush"),
        is_partial: matches.get_flag("partial"),
        ignores_size: matches.get_flag("ignore-size"),
    })
}

/// Errors do not quote the argument, since a URL may hold a password.
fn source(matches: &ArgMatches) -> Result<(ImportSource, UrlOptions), &'static str> {
    let paths: Vec<PathBuf> = matches.get_many("source").into_iter().flatten().cloned().collect();
    for text in paths.iter().filter(|it| !it.exists()).filter_map(|it| it.to_str()) {
        let Url { address, options } = match HostPort::parse(text) {
            _ if split_scheme(text).is_some() => Url::parse(text)?,
            _ if is_url(text) => {
                return Err(
                    "such URLs are not supported; give a redis:// URL, or download the files",
                );
            }
            _ if text.contains('/') || text.ends_with(".rdb") => continue,
            Ok(address) => Url { address, options: UrlOptions::default() },
            Err(_) => return Err("expected host:port, or a file or folder that exists"),
        };
        return match (paths.len(), options.database) {
            (1, 0) => Ok((ImportSource::Server(address), options)),
            (1, _) => {
                Err("an import copies all databases; remove the database from the source's URL")
            }
            _ => Err("expected one source; give the cluster's address with --address"),
        };
    }
    match matches.get_flag("cut-over") || matches.get_flag("scan") {
        true => Err("--cut-over and --scan need a running server as the source"),
        false => Ok((ImportSource::Files(paths), UrlOptions::default())),
    }
}
