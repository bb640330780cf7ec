//! The options with which every tool names its cluster, and the connections that they describe.

mod login;
#[cfg(test)]
mod tests;
pub(crate) mod url;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::builder::ArgAction;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, value_parser};

use self::url::{Endpoint, Url};
use super::arguments::{Invalid, flag, option, seconds};
use super::warn;
use crate::client::{Client, Reply};
use crate::config::{ConfigError, HostPort, Settings, Tunables};
use crate::node::overview::Dial;
use crate::node::shared::contact::{Credentials, Unreachable, contact, dial, unless_denied};
use crate::tls::{ClientOptions, Dialler};

/// The ids of the arguments that hold whole addresses.
const ADDRESSES: [&str; 3] = ["nodes", "address", "uri"];

const TLS_VALUES: [&str; 5] = ["cacert", "cacertdir", "cert", "key", "sni"];

#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// Client addresses. Invariant: not empty.
    pub(crate) addresses: Vec<String>,
    /// The other nodes that `--config` lists, unless the command line names a node.
    pub(crate) peers: Vec<String>,
    /// Empty for the default user.
    pub(crate) user: String,
    /// Empty if none is needed, or `--config` supplies it.
    pub(crate) password: String,
    pub(crate) tls: Option<Dialler>,
    /// The settings from `--config`, which replace the login and `tls`.
    pub(crate) node_settings: Option<Tunables>,
    /// The database of a URL, or 0.
    pub(crate) database: u64,
    pub(crate) timeout: Duration,
    /// The options that a suggested command needs besides the address and the password.
    pub(crate) cli_options: Vec<String>,
}

/// Adds the connection options to a tool that runs these server `commands`.
pub(crate) fn with_options(tool: clap::Command, commands: &str) -> clap::Command {
    let places = [
        addresses("address").long("address").action(ArgAction::Append),
        option("uri", "url")
            .short('u')
            .value_parser(|text: &str| Url::parse(text).map(|it| vec![Endpoint::Url(it)]))
            .conflicts_with_all(["host", "port", "address"])
            .help("Connect to this redis:// or rediss:// URL, with its user and password"),
        option("config", "file")
            .value_parser(value_parser!(PathBuf))
            .conflicts_with_all(["tls", "insecure"])
            .conflicts_with_all(TLS_VALUES)
            .help(
                "Connect with the address, login, cluster secret and TLS of this node \
                 configuration; --user and --pass replace its login",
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
pub(crate) fn positional() -> Arg {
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
    pub(crate) fn read(matches: &ArgMatches) -> Result<Self, Invalid> {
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
        let names_node =
            !endpoints.is_empty() || is_given(matches, "host") || is_given(matches, "port");
        let peers = settings.iter().filter(|_| !names_node).flat_map(Settings::peer_addresses);
        let peers = peers.map(|it| it.to_string()).filter(|it| *it != addresses[0]).collect();
        let (tls, mut cli_options) = tls(matches, url.uses_tls)?;
        let user = text("user").or(url.user);
        let path = file.map(Path::to_string_lossy).map(String::from);
        for (name, value) in [("--user", user.clone()), ("--config", path)] {
            cli_options.extend(value.into_iter().flat_map(|it| [name.to_owned(), it]));
        }
        let (given, fallback) =
            (text("pass").or(url.password), std::env::var("REDISCLI_AUTH").ok());
        let (node_settings, password) = match &settings {
            Some(file) => {
                let (tunables, password) = login::choose(file, user.as_deref(), given, fallback);
                (Some(tunables), password)
            }
            None => (None, given.or(fallback).unwrap_or_default()),
        };
        Ok(Self {
            addresses,
            peers,
            user: user.unwrap_or_default(),
            password,
            tls,
            node_settings,
            database: url.database,
            timeout: *matches.get_one("timeout").expect("invariant: it has a default"),
            cli_options,
        })
    }

    /// Switches to the [`Self::peers`] if the node of `--config` is down. Only for work that means
    /// the same on every node of the cluster.
    pub(crate) fn or_peers(mut self) -> Self {
        use Unreachable::{Absent, Name, Other, Silent};
        if self.peers.is_empty() {
            return self;
        }
        let own = &self.addresses[0];
        // A frozen node still accepts connections.
        let why = match self.connect(own).and_then(|mut it| Ok(it.call(&["PING"])?)) {
            Err(why @ (Absent | Name(_) | Silent)) => why.to_string(),
            Err(Other(why)) if why.kind() == ErrorKind::HostUnreachable => why.to_string(),
            _ => return self,
        };
        warn(format!("{own}: {why}; trying its peers {}", self.peers.join(", ")));
        self.addresses = std::mem::take(&mut self.peers);
        self
    }

    /// Connects to any node of the cluster, to deal with its shard alone.
    pub(crate) fn connect(&self, address: &str) -> Result<Client, Unreachable> {
        let mut client = self.open(address)?;
        // A failed AUTH is ignored: the next reply shows whether it matters.
        self.log_in(&mut client)?;
        Ok(client)
    }

    /// Connects without logging in: as a peer with `--config`, and otherwise as a client.
    pub(crate) fn open(&self, address: &str) -> Result<Client, Unreachable> {
        let Some(Tunables { locks, .. }) = &self.node_settings else {
            return Ok(dial(address, self.tls.as_ref(), self.timeout)?.reserved());
        };
        let keys = Credentials { locks: locks.clone(), ..Credentials::default() };
        contact(address, &keys, self.timeout)
    }

    /// Returns the reply to AUTH, if there is a login.
    pub(crate) fn log_in(&self, client: &mut Client) -> Result<Option<Reply>, Unreachable> {
        let (user, password) = (self.user.clone(), self.password.clone());
        let login = match &self.node_settings {
            Some(settings) => Credentials::of(settings),
            None => Credentials { user, password, ..Credentials::default() },
        };
        login.command().map(|command| unless_denied(client.call(&command)?)).transpose()
    }

    /// [`Self::connect`], for a survey's threads.
    pub(crate) fn dial(&self) -> Dial {
        let target = self.clone();
        Arc::new(move |address| target.connect(address))
    }
}

fn is_given(matches: &ArgMatches, name: &str) -> bool {
    matches.value_source(name) == Some(ValueSource::CommandLine)
}

/// The node that `-h`, `-p` and `--config` name. As in redis-cli, `-p` alone means this machine.
fn single_address(matches: &ArgMatches, file: Option<&Settings>) -> Result<HostPort, ConfigError> {
    let host = matches.get_one::<String>("host").expect("invariant: it has a default").clone();
    let port = *matches.get_one("port").expect("invariant: it has a default");
    match file.filter(|_| !is_given(matches, "port")) {
        Some(file) if is_given(matches, "host") => {
            Ok(HostPort { host, port: file.client_address()?.port })
        }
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
