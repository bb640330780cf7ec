//! The command line of `mayfly local`.

use std::net::Ipv4Addr;

use clap::builder::ArgAction;
use clap::{Arg, ArgMatches, value_parser};

use crate::config::options::{all, option, overrides};
use crate::config::{
    BindAddress, ConfigError, DIRECTIVES, Directive, NodeConfig, directives, prefer_ports,
};
use crate::node::shared::random_id;

/// A whole cluster on this machine.
#[derive(Clone, Debug)]
pub(crate) struct LocalConfig {
    /// The configuration of each node, as that node will load it: port, limits, password.
    ///
    /// Invariant: not empty.
    pub(crate) nodes: Vec<NodeConfig>,
    pub(crate) respawn: Respawn,
    /// Options given by the user, passed to each node unchanged.
    pub(crate) node_options: Vec<(&'static str, String)>,
    /// The password that was generated, because other machines could not connect without one.
    pub(crate) generated_password: Option<String>,
}

/// Whether to restart a node that exits after the cluster is ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Respawn {
    Never,
    Always,
}

/// More voters would slow down commits without a useful gain in fault tolerance.
const LOCAL_NODES_MAX: i64 = 9;

/// More shards would gain nothing on one machine.
const LOCAL_SHARDS_MAX: i64 = 64;

/// Directives that `mayfly local` sets itself, a different value for each node.
const SET_BY_LOCAL: &[&str] = &[
    "init",
    "init-now",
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

fn forwarded() -> impl Iterator<Item = (usize, &'static Directive)> {
    all().filter(|(_, directive)| !SET_BY_LOCAL.contains(&directive.name))
}

pub(crate) fn command() -> clap::Command {
    clap::Command::new("local")
        .about("Run a whole cluster on this machine, one process per node")
        .args_override_self(true)
        .long_about(
            "Run a whole cluster on this machine, one process per node, on consecutive ports of \
             127.0.0.1. Prints one line per node, then 'ready'. SIGINT or SIGTERM stops all nodes. \
             Options of 'mayfly node' are passed to every node. With a --bind address other than \
             loopback and no password, it generates and prints one. With --load, a stop waits for \
             the final backup of 'mayfly backup --every'.",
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
                     evenly among them. Without --plain-clients yes, clients must support Redis \
                     Cluster",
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

pub(crate) fn config(matches: &ArgMatches) -> Result<LocalConfig, ConfigError> {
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
    let load = |passed: &[(usize, String)], position: u16| {
        let mut overrides = passed.to_vec();
        overrides.extend(shards.into_iter().flat_map(|all| shard_options(position / count, all)));
        overrides.push((port, port_of_node(&first_port.to_string(), position)));
        for (index, first) in &first_ports {
            overrides.push((*index, port_of_node(first, position)));
        }
        NodeConfig::load_supervised(None, &overrides)
    };
    let first = load(&passed, 0)?;
    let lacks_password = first.users.is_empty()
        && first.settings.configured("protected-mode").is_none()
        && first.settings.refuses_remote_clients(&first.users);
    let generated_password = lacks_password.then(|| format!("{:032x}", random_id()));
    let requirepass = directives::find("requirepass").expect("invariant: the table has it");
    passed.extend(generated_password.clone().map(|password| (requirepass, password)));
    let nodes = (0..count * shards.unwrap_or(1)).map(|position| load(&passed, position));
    let mut nodes: Vec<NodeConfig> = nodes.collect::<Result<_, _>>()?;
    if !matches.contains_id("http-port") {
        prefer_ports(&mut nodes);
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
        generated_password,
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
