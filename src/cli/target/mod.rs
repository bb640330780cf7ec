//! The options with which every tool names its cluster, and the connections that they describe.

#[cfg(test)]
mod tests;
pub mod url;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::builder::ArgAction;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, value_parser};

use self::url::{Endpoint, Url};
use super::arguments::{Invalid, flag, option, seconds};
use crate::client::Client;
use crate::config::{ConfigError, HostPort, Settings, Tunables};
use crate::node::overview::Dial;
use crate::node::runtime::contact::{Credentials, Unreachable, contact, dial};
use crate::tls::{ClientOptions, Dialler};

/// The ids of the arguments that hold whole addresses.
const ADDRESSES: [&str; 3] = ["nodes", "address", "uri"];

const TLS_VALUES: [&str; 5] = ["cacert", "cacertdir", "cert", "key", "sni"];

#[derive(Clone, Debug)]
pub struct Target {
    /// Client addresses. Invariant: not empty.
    pub addresses: Vec<String>,
    /// Empty for the default user.
    pub user: String,
    /// Empty if none is needed.
    pub password: String,
    pub tls: Option<Dialler>,
    /// The settings from `--config`, which replace the login and `tls`.
    pub node_settings: Option<Tunables>,
    /// The database of a URL, or 0.
    pub database: u64,
    pub timeout: Duration,
    /// The options that a suggested command needs besides the address and the password.
    pub cli_options: Vec<String>,
}

/// Adds the connection options to a tool that runs these server `commands`.
pub fn with_options(tool: clap::Command, commands: &str) -> clap::Command {
    let places = [
        addresses("address").long("address").action(ArgAction::Append),
        option("uri", "url")
            .short('u')
            .value_parser(|text: &str| Url::parse(text).map(|it| vec![Endpoint::Url(it)]))
            .conflicts_with_all(["host", "port", "address"])
            .help("Connect to this redis:// or rediss:// URL, with its user and password"),
        option("config", "file")
            .value_parser(value_parser!(PathBuf))
            .conflicts_with_all(["user", "pass", "tls", "insecure"])
            .conflicts_with_all(TLS_VALUES)
            .help(
                "Connect with the address, login, cluster secret and TLS of this node \
                 configuration",
            ),
    ];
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
    // `-h` is the host, as in redis-cli, so clap's own help flag has to go.
    tool.disable_help_flag(true)
        .args(places)
        .args(general)
        .args(tls.map(|it| it.help_heading("TLS")))
}

/// The same as `--address`, for a tool that has no other positional arguments.
pub fn positional() -> Arg {
    addresses("nodes").num_args(1..).conflicts_with("uri")
}

fn addresses(id: &'static str) -> Arg {
    Arg::new(id)
        .value_name("host:port")
        .value_parser(Endpoint::parse_list)
        .conflicts_with_all(["host", "port"])
        .help("Reach the cluster through any of these nodes (client addresses or URLs)")
}

fn host(text: &str) -> Result<String, &'static str> {
    let address = HostPort::parse(&format!("{text}:1")).ok();
    // An IPv6 address has at least two colons.
    let address = address.filter(|address| address.host.matches(':').count() != 1);
    address.map(|address| address.host).ok_or("expected a host name or IP address without a port")
}

impl Target {
    /// Reads the options, and the files that they name.
    pub fn read(matches: &ArgMatches) -> Result<Self, Invalid> {
        let text = |name: &str| matches.get_one::<String>(name).cloned();
        let ids = matches.ids().map(clap::Id::as_str).filter(|id| ADDRESSES.contains(id));
        let lists = ids.filter_map(|id| matches.get_many::<Vec<Endpoint>>(id)).flatten();
        let endpoints: Vec<_> = lists.flatten().collect();
        let url = url::common_options(&endpoints).map_err(Invalid::Usage)?;
        let file = matches.get_one::<PathBuf>("config").map(PathBuf::as_path);
        if file.is_some() && (url.uses_tls || url.user.is_some() || url.password.is_some()) {
            return Err(Invalid::Usage(
                "--config cannot be used with a URL that has a login or TLS",
            ));
        }
        let settings = file.map(Settings::of_file).transpose()?;
        let mut addresses: Vec<_> = endpoints.iter().map(|it| it.address().to_string()).collect();
        if addresses.is_empty() {
            addresses.push(single_address(matches, settings.as_ref())?.to_string());
        }
        let (tls, mut cli_options) = tls(matches, url.uses_tls)?;
        let user = text("user").or(url.user);
        let path = file.map(Path::to_string_lossy).map(String::from);
        for (name, value) in [("--user", user.clone()), ("--config", path)] {
            cli_options.extend(value.into_iter().flat_map(|it| [name.to_owned(), it]));
        }
        let password = text("pass").or(url.password);
        Ok(Self {
            addresses,
            user: user.unwrap_or_default(),
            password: password.or_else(|| std::env::var("REDISCLI_AUTH").ok()).unwrap_or_default(),
            tls,
            node_settings: settings.map(|it| it.tunables()),
            database: url.database,
            timeout: *matches.get_one("timeout").expect("invariant: it has a default"),
            cli_options,
        })
    }

    /// Connects to any node of the cluster: as a peer with `--config`, and otherwise as a client.
    pub fn connect(&self, address: &str) -> Result<Client, Unreachable> {
        if let Some(settings) = &self.node_settings {
            return contact(address, &Credentials::of(settings), self.timeout);
        }
        let mut client = dial(address, self.tls.as_ref(), self.timeout)?.reserved();
        let (user, password) = (self.user.clone(), self.password.clone());
        let login = Credentials { user, password, ..Credentials::default() };
        if let Some(command) = login.command() {
            // A failed AUTH is ignored: the next reply shows whether it matters.
            client.call(&command)?;
        }
        Ok(client)
    }

    /// [`Self::connect`], for a survey's threads.
    pub fn dial(&self) -> Dial {
        let target = self.clone();
        Arc::new(move |address| target.connect(address))
    }
}

/// The node that `-h`, `-p` and `--config` name. As in redis-cli, `-p` alone means this machine.
fn single_address(matches: &ArgMatches, file: Option<&Settings>) -> Result<HostPort, ConfigError> {
    let is_given = |name| matches.value_source(name) == Some(ValueSource::CommandLine);
    let host = matches.get_one::<String>("host").expect("invariant: it has a default").clone();
    let port = *matches.get_one("port").expect("invariant: it has a default");
    match file.filter(|_| !is_given("port")) {
        Some(file) if is_given("host") => Ok(HostPort { host, port: file.client_address()?.port }),
        Some(file) => file.client_address(),
        None => Ok(HostPort { host, port }),
    }
}

/// Loads the TLS options, and also returns them as arguments.
fn tls(
    matches: &ArgMatches,
    is_in_url: bool,
) -> Result<(Option<Dialler>, Vec<String>), ConfigError> {
    let values = TLS_VALUES.map(|name| matches.get_one::<String>(name).cloned());
    let insecure = matches.get_flag("insecure");
    if !(is_in_url || insecure || matches.get_flag("tls") || values.iter().any(Option::is_some)) {
        return Ok((None, Vec::new()));
    }
    let mut arguments = vec!["--tls".to_owned()];
    arguments.extend(insecure.then(|| "--insecure".to_owned()));
    for (name, value) in TLS_VALUES.iter().zip(&values) {
        arguments.extend(value.iter().flat_map(|it| [format!("--{name}"), it.clone()]));
    }
    let [files @ .., sni] = values;
    let [cacert, cacertdir, cert, key] = files.map(|it| it.map(PathBuf::from));
    let options = ClientOptions { cacert, cacertdir, cert, key, sni, insecure };
    Ok((Some(Dialler::load(&options)?), arguments))
}
