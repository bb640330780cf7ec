//! The command line of `mayfly status`. `mayfly shard` has the same connection options.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::ArgAction;
use clap::{Arg, ArgMatches, value_parser};

use super::units::Unit;
use super::{ConfigError, HostPort, Remedy};
use crate::tls::{ClientOptions, Dialler};

#[derive(Clone, Debug)]
pub struct StatusConfig {
    /// Client addresses. Invariant: not empty.
    pub addresses: Vec<String>,
    /// Empty for the default user.
    pub user: String,
    /// Empty if none is needed.
    pub password: String,
    pub tls: Option<Dialler>,
    pub timeout: Duration,
    pub json: bool,
    pub watch: bool,
    /// The user and the TLS options, as arguments for redis-cli.
    pub(crate) cli_options: Vec<String>,
    /// What to do instead of printing the status.
    pub(crate) remedy: Option<Remedy>,
}

pub(super) fn flag(name: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue)
}

pub(super) fn option(name: &'static str, value: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(value)
}

pub(super) fn command() -> clap::Command {
    clap::Command::new("status")
        .about("Show a cluster's members, leader, replication lag, versions, memory and warnings")
        .after_help(
            "Exit status: 0 healthy, 1 serving but needs attention, 2 requests are failing or data \
             is at risk, 3 no node could be queried.",
        )
        .arg(addresses().num_args(1..))
        .arg(flag("json").help("Print one line of JSON"))
        .arg(flag("watch").help("Refresh every second until interrupted"))
        .disable_help_flag(true)
        .args(connection_options("INFO"))
}

pub(super) fn addresses() -> Arg {
    Arg::new("address")
        .value_name("host:port")
        .value_delimiter(',')
        .value_parser(address)
        .conflicts_with_all(["host", "port"])
        .help("Query the cluster through any of these nodes (client addresses)")
}

/// `commands` are those that the tool runs. `-h` is the host, so these options include `--help`,
/// and the caller must disable clap's own help flag.
pub(super) fn connection_options(commands: &str) -> impl Iterator<Item = Arg> {
    let general = [
        option("host", "host")
            .short('h')
            .value_parser(host)
            .default_value("127.0.0.1")
            .help("Connect to the node on this host"),
        option("port", "port")
            .short('p')
            .value_parser(value_parser!(u16).range(1..))
            .default_value("5001")
            .help("Connect to the node on this port"),
        option("user", "name")
            .help(format!("Authenticate as this user, who must be allowed to run {commands}")),
        option("pass", "password")
            .short('a')
            .help("Authenticate with this password [default: $REDISCLI_AUTH]"),
        option("timeout", "seconds")
            .short('t')
            .value_parser(seconds)
            .default_value("2")
            .help("Wait at most this long for each node"),
        flag("help").action(ArgAction::Help).help("Print help"),
    ];
    let tls = [
        flag("tls").help("Connect with TLS; implied by each of the options below"),
        option("cacert", "file").help("Trust this CA certificate [default: system CAs]"),
        option("cacertdir", "folder").help("Trust the CA certificates in this directory"),
        option("cert", "file").help("Present this client certificate"),
        option("key", "file").help("Read the private key for --cert from this file"),
        option("sni", "name").help("Expect this host name in the nodes' certificates"),
        flag("insecure").help("Do not verify the nodes' certificates"),
    ];
    general.into_iter().chain(tls.map(|option| option.help_heading("TLS")))
}

pub(super) fn address(text: &str) -> Result<String, &'static str> {
    HostPort::parse(text).map(|address| address.to_string()).map_err(|_| "expected host:port")
}

fn host(text: &str) -> Result<String, &'static str> {
    let address = HostPort::parse(&format!("{text}:1")).ok();
    // An IPv6 address has at least two colons.
    let address = address.filter(|address| address.host.matches(':').count() != 1);
    address.map(|address| address.host).ok_or("expected a host name or IP address without a port")
}

pub(super) fn seconds(text: &str) -> Result<Duration, &'static str> {
    let with_unit = || Some(Unit::Milliseconds.convert(text).ok()?.parse::<f64>().ok()? / 1000.0);
    let seconds = text.parse().ok().or_else(with_unit);
    let seconds = seconds.filter(|seconds| (0.001..=3600.0).contains(seconds));
    seconds
        .map(Duration::from_secs_f64)
        .ok_or("expected seconds from 0.001 to 3600, or a duration such as 500ms")
}

pub(super) fn config(matches: &ArgMatches) -> Result<StatusConfig, ConfigError> {
    let (json, watch) = (matches.get_flag("json"), matches.get_flag("watch"));
    Ok(StatusConfig { json, watch, ..connection(matches)? })
}

/// Reads [`addresses`] and [`connection_options`].
pub(super) fn connection(matches: &ArgMatches) -> Result<StatusConfig, ConfigError> {
    let text = |name| matches.get_one::<String>(name).cloned();
    let files = ["cacert", "cacertdir", "cert", "key"].map(|name| text(name).map(PathBuf::from));
    let (sni, insecure) = (text("sni"), matches.get_flag("insecure"));
    let is_implied = insecure || sni.is_some() || files.iter().any(Option::is_some);
    let [cacert, cacertdir, cert, key] = files;
    let load = || Dialler::load(&ClientOptions { cacert, cacertdir, cert, key, sni, insecure });
    let uses_tls = is_implied || matches.get_flag("tls");
    let flags = [("--tls", uses_tls), ("--insecure", insecure)];
    let flags = flags.into_iter().filter(|flag| flag.1).map(|flag| flag.0.to_owned());
    let options = ["cacert", "cacertdir", "cert", "key", "sni", "user"].into_iter();
    let options = options.filter_map(|name| Some([format!("--{name}"), text(name)?]));
    let addresses = match matches.get_many("address") {
        Some(addresses) => addresses.cloned().collect(),
        None => {
            let host = text("host").expect("invariant: it has a default");
            let port = *matches.get_one("port").expect("invariant: it has a default");
            vec![HostPort { host, port }.to_string()]
        }
    };
    Ok(StatusConfig {
        tls: uses_tls.then(load).transpose()?,
        cli_options: flags.chain(options.flatten()).collect(),
        addresses,
        user: text("user").unwrap_or_default(),
        password: text("pass").or_else(|| std::env::var("REDISCLI_AUTH").ok()).unwrap_or_default(),
        timeout: *matches.get_one("timeout").expect("invariant: it has a default"),
        json: false,
        watch: false,
        remedy: None,
    })
}
