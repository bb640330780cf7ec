//! Turns a node's command line and configuration file into a validated [`NodeConfig`].

pub(crate) mod acl_file;
mod announce;
mod clients;
mod databases;
mod defrag;
pub(crate) mod directives;
mod exposure;
mod file;
mod foreign;
mod general;
mod housekeeping;
mod http;
mod ignored;
mod memory;
mod migration;
pub(crate) mod options;
mod peers;
pub(crate) mod raw;
mod renames;
mod rewrite;
mod secrets;
mod settings;
mod sharding;
#[cfg(test)]
mod stock;
mod tls;
pub(crate) mod units;
mod value;

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use crate::net::ring::Io;
use crate::raft::OnTotalLoss;
use crate::tls::TlsError;

use acl_file::UserLines;
use announce::Advertised;
use peers::{Own, PeerList};

pub(crate) use clients::MovingEndpoint;
pub(crate) use defrag::DefragSettings;
pub(crate) use directives::value_for_log;
pub use directives::{Change, DIRECTIVES, Directive, Effect, Section, is_of_cluster};
pub(crate) use exposure::AccessError;
pub(crate) use exposure::{UNMARKED_CERTIFICATE, is_loopback};
pub(crate) use file::FileError;
pub(crate) use foreign::module_parameters;
pub(crate) use http::prefer_ports;
pub(crate) use http::{HttpConfig, HttpPort};
pub(crate) use peers::PeersError;
pub(crate) use renames::RenameError;
pub(crate) use rewrite::{RewriteError, rewrite};
pub(crate) use secrets::given_arguments;
pub(crate) use secrets::{command_line, is_secret};
pub(crate) use settings::ClusterOption;
pub use settings::Settings;
pub(crate) use settings::SnapshotInterval;
pub(crate) use settings::{SettingError, Tunables};
pub(crate) use sharding::ShardOptions;
pub(crate) use value::{
    BindAddress, Conflict, OutputLimit, OutputLimits, Presence, ValueError, percentiles,
};
pub use value::{HostPort, Kind};

/// Default offset of the cluster port from the client port, as in Redis Cluster.
pub(crate) const CLUSTER_PORT_OFFSET: u16 = 10_000;

/// Node names appear in handshakes, membership entries and INFO. This fits any `host:port`.
pub(crate) const SLOT_NAME_BYTES_MAX: usize = 300;

/// Everything that a node needs to know to start.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub settings: Settings,
    pub(crate) bind: Vec<BindAddress>,
    /// The advertised client port: `plain_port` or `tls_port`. Each of those is 0 if disabled.
    pub(crate) port: u16,
    pub(crate) plain_port: u16,
    pub(crate) tls_port: u16,
    pub(crate) cluster_port: u16,
    /// 0 if the Sentinel port is disabled.
    pub(crate) sentinel_port: u16,
    pub(crate) http: HttpConfig,
    pub(crate) tcp_backlog: i32,
    pub(crate) io: Io,
    /// `host:port` at which clients reach this node.
    pub(crate) client_address: String,
    /// `host:port` at which peers reach this node.
    pub(crate) peer_address: String,
    /// The node name. A joining node replaces the member with the same name.
    pub(crate) slot_name: String,
    pub(crate) start: Start,
    /// Further addresses at which a joining node asks where the members are.
    pub(crate) seeds: Vec<HostPort>,
    /// `None` unless a new cluster is to be a shard.
    pub(crate) shard: Option<ShardOptions>,
    /// The initial users, if this node's cluster has none yet.
    pub(crate) users: UserLines,
    /// The file that ACL LOAD reads; empty without one.
    pub(crate) acl_file: PathBuf,
    /// This node joins as an observer. Invariant: `start` then does not bootstrap a cluster.
    pub(crate) observer: bool,
    pub(crate) placement: PlacementRequest,
    pub(crate) system_check: SystemCheck,
    /// Absolute path of the configuration file.
    pub(crate) config_file: Option<PathBuf>,
    pub(crate) log_file: Option<String>,
    /// This process must exit when the process with this id does.
    pub(crate) supervisor: Option<u32>,
}

/// How a node bootstraps or joins its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// Waits for RAFT.CLUSTER INIT or JOIN.
    Uninitialised,
    Init,
    /// Bootstraps immediately, without first listening for a cluster that still has this node as a
    /// member.
    InitNow,
    /// Invariant: not empty, and at least one of them is another node.
    Join(Vec<HostPort>),
    /// Joins the cluster of the other listed nodes, or bootstraps one with them.
    Listed {
        others: Vec<HostPort>,
        on_total_loss: OnTotalLoss,
    },
}

impl Start {
    /// Whether the node bootstraps a cluster without the consent of an operator or another node.
    pub(crate) fn bootstraps_alone(&self) -> bool {
        match self {
            Self::Init | Self::InitNow => true,
            Self::Listed { others, on_total_loss } => {
                others.is_empty() && *on_total_loss == OnTotalLoss::Unanimous
            }
            Self::Uninitialised | Self::Join(_) => false,
        }
    }
}

/// What to do if the kernel settings differ from the recommended ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SystemCheck {
    /// Log the differences and count them in INFO.
    Warn,
    /// Refuse to start.
    Enforce,
    /// Do not check the settings.
    Off,
}

/// The user's options for thread placement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PlacementRequest {
    pub(crate) style: LayoutStyle,
    pub(crate) cores_max: Option<usize>,
    /// Maximum number of net roles, unless `net_cores` places them explicitly.
    pub(crate) nets_max: Option<usize>,
    pub(crate) raft_core: Option<usize>,
    pub(crate) apply_core: Option<usize>,
    pub(crate) net_cores: Vec<usize>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LayoutStyle {
    #[default]
    Auto,
    Folded,
    Split,
}

/// Why a node cannot start with these options. The text says what to do.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("--{option} '{value}': {source}")]
    Value { option: &'static str, value: String, source: ValueError },
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{0}")]
    Conflict(#[from] Conflict),
    #[error("--init and --join cannot be combined: --init bootstraps a new cluster")]
    InitAndJoin,
    #[error("--load requires --init or --peers: the file is loaded only into a new cluster")]
    LoadWithoutInit,
    #[error(transparent)]
    Rename(#[from] RenameError),
    #[error("--observer can only be used with --join: an observer cannot bootstrap a cluster")]
    ObserverFounds,
    #[error(transparent)]
    Peers(#[from] PeersError),
    #[error(transparent)]
    Http(#[from] http::HttpError),
    #[error(transparent)]
    Shard(#[from] sharding::ShardError),
    #[error(transparent)]
    AclFile(#[from] acl_file::FileError),
    #[error("--aclfile cannot be combined with 'user' lines in the configuration file")]
    UsersTwice,
    #[error("--name must not be longer than {SLOT_NAME_BYTES_MAX} bytes")]
    NameTooLong,
    #[error("--join lists only this node ({0}); give the address of another cluster member")]
    JoinsItself(String),
    #[error("port {0} is too high for the default cluster port (port + 10000); set --cluster-port")]
    ClusterPortOutOfRange(u16),
    #[error("--port and --cluster-port are both {0}; choose another --cluster-port")]
    SamePort(u16),
    #[error("--tls-port {0} is also used by another listener; to accept only TLS, add --port 0")]
    SameTlsPort(u16),
    #[error("--port 0 disables the only client port; set --port or --tls-port")]
    NoPort,
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("--sentinel-port {0} is already the client port or the cluster port; choose another")]
    SameSentinelPort(u16),
    #[error(
        "other nodes and clients cannot connect to --bind {0}; set --announce-address to this \
         node's reachable address"
    )]
    AnnounceNeeded(IpAddr),
    #[error("--announce-address and --{0} set the same value; remove one of them")]
    AnnouncedTwice(&'static str),
    #[error(
        "--bind must include 127.0.0.1 or be *, because the nodes of 'mayfly local' connect to \
         each other there"
    )]
    LocalBind,
}

impl NodeConfig {
    /// Reads the file, applies `overrides` (index in the table and text), and checks everything.
    pub fn load(file: Option<&Path>, overrides: &[(usize, String)]) -> Result<Self, ConfigError> {
        let mut settings = Settings::default();
        if let Some(path) = file {
            file::read(path, &mut settings)?;
        }
        // A list on the command line replaces the one in the file.
        overrides.iter().for_each(|(index, _)| settings.clear_peers(*index));
        let is_module = |given: &&(usize, String)| DIRECTIVES[given.0].kind == Kind::Module;
        // An explicit setting overrides the same setting among a module's arguments.
        let (modules, others): (Vec<_>, Vec<_>) = overrides.iter().partition(is_module);
        for (index, text) in modules.into_iter().chain(others) {
            settings.preset(*index, text).map_err(|source| ConfigError::Value {
                option: DIRECTIVES[*index].name,
                value: secrets::shown(DIRECTIVES[*index].name, text).to_owned(),
                source,
            })?;
        }
        settings.overridden = overrides.iter().map(|(index, _)| *index).collect();
        settings.scale_election_timeout();
        let mut config = Self::from_settings(settings)?;
        // The path is only shown in INFO, so one that cannot be made absolute stays as it is.
        config.config_file =
            file.map(|path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned()));
        Ok(config)
    }

    /// Like [`Self::load`], for a node of `mayfly local`. It takes `--load` even if it joins, so
    /// that it can forecast the supervisor's next start.
    pub(crate) fn load_supervised(
        file: Option<&Path>,
        overrides: &[(usize, String)],
    ) -> Result<Self, ConfigError> {
        let (loads, others): (Vec<_>, Vec<_>) =
            overrides.iter().cloned().partition(|it| DIRECTIVES[it.0].name == "load");
        let mut config = Self::load(file, &others)?;
        for (index, value) in loads {
            let outcome = config.settings.preset(index, &value);
            outcome.map_err(|source| ConfigError::Value { option: "load", value, source })?;
        }
        Ok(config)
    }

    /// Whether the next start would [bootstrap alone](Start::bootstraps_alone). `mayfly local`
    /// chooses new options for each start, and knows whether the cluster is still running.
    pub(crate) fn bootstraps_alone_again(&self) -> bool {
        self.start.bootstraps_alone() && self.supervisor.is_none()
    }

    fn from_settings(settings: Settings) -> Result<Self, ConfigError> {
        settings.check()?;
        let [port, plain_port, tls_port, cluster_port, sentinel_port] = ports(&settings)?;
        settings.load_keys()?;
        let bind = settings.addresses("bind").to_vec();
        let first = bind.first().expect("invariant: bind names at least one address").ip;
        let advertised = announce::advertised(&settings, first, port, cluster_port)?;
        let client_address = advertised.client.to_string();
        let peer_address = advertised.peer.to_string();
        let list = peer_list(&settings, &advertised)?;
        let own_name = list.as_ref().and_then(|list| list.own_name.clone());
        let slot_name = match (settings.text("name"), own_name) {
            (_, Some(listed)) => listed,
            ("", None) => client_address.clone(),
            (name, None) => name.to_owned(),
        };
        if slot_name.len() > SLOT_NAME_BYTES_MAX {
            return Err(ConfigError::NameTooLong);
        }
        let start = start(&settings, &client_address, list)?;
        let observer = settings.boolean("observer");
        if observer && matches!(start, Start::Init | Start::InitNow | Start::Listed { .. }) {
            return Err(ConfigError::ObserverFounds);
        }
        let acl_file = PathBuf::from(settings.text("aclfile"));
        let users = users(&settings, &acl_file)?;
        let log_file = Some(settings.text("logfile")).filter(|path| !path.is_empty());
        Ok(Self {
            bind,
            port,
            plain_port,
            tls_port,
            cluster_port,
            sentinel_port,
            http: HttpConfig::of(&settings, &[plain_port, tls_port, cluster_port, sentinel_port])?,
            tcp_backlog: narrow(&settings, "tcp-backlog"),
            io: Io::named(settings.text("io")).unwrap_or_default(),
            start,
            seeds: settings.peers("seeds").to_vec(),
            shard: ShardOptions::of(&settings)?,
            observer,
            users,
            acl_file,
            client_address,
            peer_address,
            slot_name,
            placement: placement(&settings),
            system_check: match settings.text("system-check") {
                "enforce" => SystemCheck::Enforce,
                "off" => SystemCheck::Off,
                _ => SystemCheck::Warn,
            },
            config_file: None,
            log_file: log_file.map(str::to_owned),
            supervisor: None,
            settings,
        })
    }
}

impl NodeConfig {
    /// The path and permissions of the Unix socket, if one is configured.
    pub(crate) fn unix_socket(&self) -> Option<(&Path, u32)> {
        let path = Some(self.settings.text("unixsocket")).filter(|path| !path.is_empty())?;
        Some((Path::new(path), self.settings.unix_mode()?))
    }
}

impl Settings {
    /// Reads a node's file without the checks that need its command line or its machine.
    pub(crate) fn of_file(path: &Path) -> Result<Self, ConfigError> {
        let mut settings = Self::default();
        file::read(path, &mut settings)?;
        settings.load_keys()?;
        Ok(settings)
    }

    /// The users of the file or its ACL file. Empty if a tool cannot read those.
    pub(crate) fn initial_users(&self) -> UserLines {
        users(self, &PathBuf::from(self.text("aclfile"))).unwrap_or_default()
    }

    /// Where a tool reaches the node that has these settings.
    pub(crate) fn client_address(&self) -> Result<HostPort, ConfigError> {
        let port = narrow(self, if self.announces_tls() { "tls-port" } else { "port" });
        if port == 0 {
            return Err(ConfigError::NoPort);
        }
        match announce::advertised(self, self.addresses("bind")[0].ip, port, 0) {
            // The node's command line has its announced address, but it listens on loopback too.
            Err(ConfigError::AnnounceNeeded(wildcard)) => {
                let host = if wildcard.is_ipv4() { "127.0.0.1" } else { "::1" };
                Ok(HostPort { host: host.to_owned(), port })
            }
            advertised => Ok(advertised?.client),
        }
    }

    /// The client addresses at which the node looks for its cluster. They may include its own.
    pub(crate) fn peer_addresses(&self) -> Vec<HostPort> {
        // A node file can be interpreted only by a node that finds itself in it.
        let listed = || {
            let [port, _, _, cluster_port, _] = ports(self).ok()?;
            let own = announce::advertised(self, self.addresses("bind")[0].ip, port, cluster_port);
            Some(peer_list(self, &own.ok()?).ok()??.others)
        };
        listed().unwrap_or_else(|| [self.peers("peers"), self.peers("join")].concat())
    }
}

/// The advertised, plaintext, TLS, peer and Sentinel ports.
fn ports(settings: &Settings) -> Result<[u16; 5], ConfigError> {
    let names = ["port", "tls-port", "cluster-port", "sentinel-port"];
    let [plain, tls, cluster, sentinel]: [u16; 4] = names.map(|name| narrow(settings, name));
    let port = if settings.announces_tls() { tls } else { plain };
    let cluster = match cluster {
        0 => {
            port.checked_add(CLUSTER_PORT_OFFSET).ok_or(ConfigError::ClusterPortOutOfRange(port))?
        }
        named => named,
    };
    match () {
        () if port == 0 => Err(ConfigError::NoPort),
        () if plain == cluster => Err(ConfigError::SamePort(plain)),
        () if sentinel != 0 && [plain, cluster].contains(&sentinel) => {
            Err(ConfigError::SameSentinelPort(sentinel))
        }
        () if tls != 0 && [plain, cluster, sentinel].contains(&tls) => {
            Err(ConfigError::SameTlsPort(tls))
        }
        () => Ok([port, plain, tls, cluster, sentinel]),
    }
}

/// The users of the configuration file, or those of the ACL file.
fn users(settings: &Settings, acl_file: &Path) -> Result<UserLines, ConfigError> {
    match (acl_file.as_os_str().is_empty(), settings.users.is_empty()) {
        (true, _) => Ok(settings.users.clone()),
        (false, true) => Ok(acl_file::read_file(acl_file)?),
        (false, false) => Err(ConfigError::UsersTwice),
    }
}

/// Precondition: the table limits `name` to values that fit in `T`.
fn narrow<T: TryFrom<i64>>(settings: &Settings, name: &str) -> T {
    match T::try_from(settings.number(name)) {
        Ok(number) => number,
        Err(_) => unreachable!("the table bounds {name} more tightly"),
    }
}

/// The static list of nodes, if there is one.
fn peer_list(settings: &Settings, advertised: &Advertised) -> Result<Option<PeerList>, PeersError> {
    let Advertised { client, peer } = advertised;
    let own = Own { name: settings.text("name"), client, cluster_port: peer.port };
    let addresses = settings.peers("peers");
    let file =
        if settings.has_redis_nodes_file() { "" } else { settings.text("cluster-config-file") };
    match (file, addresses.is_empty()) {
        ("", true) => Ok(None),
        ("", false) => {
            let list = peers::of_addresses(addresses, &own).map_err(PeersError::Option)?;
            Ok(Some(list))
        }
        (_, false) => Err(PeersError::Exclusive),
        (path, true) => {
            let path = PathBuf::from(path);
            match peers::of_file(&path, &own) {
                Ok(list) => Ok(Some(list)),
                Err(problem) => Err(PeersError::File { path, problem }),
            }
        }
    }
}

fn start(
    settings: &Settings,
    own_address: &str,
    list: Option<PeerList>,
) -> Result<Start, ConfigError> {
    let join = settings.peers("join");
    let at_once = settings.boolean("init-now");
    let inits = at_once || settings.boolean("init");
    if !inits && list.is_none() && !settings.text("load").is_empty() {
        return Err(ConfigError::LoadWithoutInit);
    }
    if let Some(list) = list {
        if inits || !join.is_empty() {
            return Err(PeersError::Exclusive.into());
        }
        let on_total_loss = match settings.text("on-total-loss") {
            "manual" => OnTotalLoss::Manual,
            _ => OnTotalLoss::Unanimous,
        };
        return Ok(Start::Listed { others: list.others, on_total_loss });
    }
    match (inits, join.is_empty()) {
        (true, false) => Err(ConfigError::InitAndJoin),
        (true, true) if at_once => Ok(Start::InitNow),
        (true, true) => Ok(Start::Init),
        (false, true) => Ok(Start::Uninitialised),
        (false, false) if join.iter().all(|peer| peer.to_string() == own_address) => {
            Err(ConfigError::JoinsItself(own_address.to_owned()))
        }
        (false, false) => Ok(Start::Join(join.to_vec())),
    }
}

fn placement(settings: &Settings) -> PlacementRequest {
    let style = match settings.text("layout") {
        "folded" => LayoutStyle::Folded,
        "split" => LayoutStyle::Split,
        _ => LayoutStyle::Auto,
    };
    let cores: usize = narrow(settings, "cores");
    PlacementRequest {
        style,
        cores_max: (cores > 0).then_some(cores),
        nets_max: settings.is_explicit("io-threads").then(|| narrow(settings, "io-threads")),
        raft_core: settings.cpus("raft-core").first().copied(),
        apply_core: settings.cpus("apply-core").first().copied(),
        net_cores: settings.cpus("net-cores").to_vec(),
    }
}

#[cfg(test)]
mod tests;
