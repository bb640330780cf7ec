//! Computes the addresses that a node advertises to clients and peers.
//!
//! They differ from the listening addresses behind NAT, with published container ports, or when the
//! node binds a wildcard address. `--announce-address` can set every part. Redis Cluster's
//! `cluster-announce-*` options fill in the parts that it omits, using Redis's rule for the cluster
//! port.

use std::net::IpAddr;

use super::settings::Settings;
use super::value::{self, Announced, HostPort};
use super::{CLUSTER_PORT_OFFSET, ConfigError};

/// The advertised addresses of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Advertised {
    pub(crate) client: HostPort,
    pub(crate) peer: HostPort,
}

/// The advertised addresses of a node that listens on these ports. `first` is its first `bind`
/// address.
pub(crate) fn advertised(
    settings: &Settings,
    first: IpAddr,
    port: u16,
    cluster_port: u16,
) -> Result<Advertised, ConfigError> {
    let configured = configured(settings)?;
    if configured.host.is_empty() && first.is_unspecified() {
        return Err(ConfigError::AnnounceNeeded(first));
    }
    let host = if configured.host.is_empty() { first.to_string() } else { configured.host };
    let client = HostPort { host: host.clone(), port: configured.port.unwrap_or(port) };
    let peer = HostPort { host, port: configured.cluster_port.unwrap_or(cluster_port) };
    Ok(Advertised { client, peer })
}

/// The explicitly configured parts of the address. The host is empty if none is set.
fn configured(settings: &Settings) -> Result<Announced, ConfigError> {
    let mut configured = match settings.text("announce-address") {
        "" => Announced::default(),
        text => value::announce(text).map_err(|source| {
            let (option, value) = ("announce-address", text.to_owned());
            ConfigError::Value { option, value, source }
        })?,
    };
    let port = |name| u16::try_from(settings.number(name)).ok().filter(|port| *port > 0);
    let port_option = match port("cluster-announce-tls-port") {
        Some(_) if settings.announces_tls() => "cluster-announce-tls-port",
        _ => "cluster-announce-port",
    };
    let redis = Announced {
        host: settings.text("cluster-announce-ip").to_owned(),
        port: port(port_option),
        cluster_port: port("cluster-announce-bus-port"),
    };
    for (is_set_twice, option) in [
        (!configured.host.is_empty() && !redis.host.is_empty(), "cluster-announce-ip"),
        (configured.port.is_some() && redis.port.is_some(), port_option),
        (
            configured.cluster_port.is_some() && redis.cluster_port.is_some(),
            "cluster-announce-bus-port",
        ),
    ] {
        if is_set_twice {
            return Err(ConfigError::AnnouncedTwice(option));
        }
    }
    if configured.host.is_empty() {
        configured.host = redis.host;
    }
    configured.port = configured.port.or(redis.port);
    configured.cluster_port = configured.cluster_port.or(redis.cluster_port);
    if let (None, Some(port)) = (configured.cluster_port, redis.port) {
        let above = port.checked_add(CLUSTER_PORT_OFFSET);
        configured.cluster_port = Some(above.ok_or(ConfigError::ClusterPortOutOfRange(port))?);
    }
    Ok(configured)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use crate::cli::{self, Tool};

    /// The advertised client and peer addresses for these options, or the error.
    fn advertised(options: &str) -> Result<String, String> {
        let words = ["mayfly", "node"].into_iter().chain(options.split_whitespace());
        match cli::parse(words.map(OsString::from).collect()) {
            Ok(Tool::Node(node)) => Ok(format!("{} {}", node.client_address, node.peer_address)),
            Ok(other) => panic!("{options}: {other:?}"),
            Err(error) => Err(error.to_string()),
        }
    }

    #[test]
    fn published_ports_are_advertised_instead_of_the_bound_ones() {
        for (options, expected) in [
            ("", "127.0.0.1:5001 127.0.0.1:15001"),
            ("--announce-address h", "h:5001 h:15001"),
            // Only the client port differs.
            ("--announce-address h:7", "h:7 h:15001"),
            ("--announce-address h:7@8", "h:7 h:8"),
            ("--announce-address h@8 --port 9", "h:9 h:8"),
            ("--bind * --cluster-announce-ip 10.0.0.1", "10.0.0.1:5001 10.0.0.1:15001"),
            // The cluster port is 10000 above the client port, as in Redis Cluster.
            ("--cluster-announce-tls-port 7", "127.0.0.1:5001 127.0.0.1:15001"),
            ("--cluster-announce-port 7", "127.0.0.1:7 127.0.0.1:10007"),
            ("--cluster-announce-port 7 --cluster-announce-bus-port 8", "127.0.0.1:7 127.0.0.1:8"),
            ("--announce-address ::1 --cluster-announce-bus-port 8", "[::1]:5001 [::1]:8"),
        ] {
            assert_eq!(advertised(options).as_deref(), Ok(expected), "{options}");
        }
    }

    #[test]
    fn conflicting_or_unusable_addresses_are_refused() {
        for (options, expected) in [
            ("--bind *", "set --announce-address to this node"),
            ("--announce-address h:7 --cluster-announce-port 7", "-announce-port set the same"),
            ("--announce-address h --cluster-announce-ip h", "--cluster-announce-ip set the same"),
            ("--cluster-announce-ip h:7", "--cluster-announce-ip 'h:7': 'h:7' is not an IP"),
            ("--cluster-announce-port 60000", "port 60000 is too high for the default cluster"),
        ] {
            let error = advertised(options).unwrap_err();
            assert!(error.contains(expected), "{options}: {error}");
        }
    }
}
