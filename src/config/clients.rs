//! Directives for what a node tells client libraries: its version, its zone, and where to reconnect
//! when it stops.

use super::directives::Section::Network;
use super::directives::{Directive as D, milliseconds};
use super::value::{HostPort, Kind};

pub(super) static CLIENTS: &[D] = &[
    D::at_run_time(
        Network,
        "announce-redis-version",
        "",
        Kind::Text,
        "Report this Redis version, such as 7.2.4, in INFO and HELLO. If empty, the node reports \
         8.8.0",
    ),
    D::at_run_time(
        Network,
        "availability-zone",
        "",
        Kind::Text,
        "Report this zone in INFO, HELLO, CLUSTER SLOTS and CLUSTER SHARDS, for clients that \
         prefer to read from their own zone",
    ),
    D::at_run_time(
        Network,
        "maint-notifications-endpoint",
        "auto",
        Kind::Text,
        "Choose where clients are told to reconnect before this node stops: the host:port of a \
         load balancer, another node (nodes), or the address that they were configured with \
         (none). auto means nodes if this node advertises a loopback address, and none otherwise. \
         With several shards, anything but none means another node of the same shard",
    ),
    D::at_run_time(
        Network,
        "maint-notifications-libraries",
        "auto",
        Kind::Text,
        "Send maintenance notifications only to these client libraries: a comma-separated list of \
         lib-name prefixes such as redis-py,go-redis, or all. auto means redis-py while \
         maint-notifications-endpoint is auto, and all otherwise",
    ),
    D::at_run_time(
        Network,
        "maint-notifications-timeout",
        "3s",
        milliseconds(0),
        "Delay a shutdown by up to this long, within shutdown-timeout, while clients that use \
         CLIENT MAINT_NOTIFICATIONS reconnect elsewhere, and the clients of a shard are \
         redirected; 0 does neither",
    ),
];

/// The value of `maint-notifications-endpoint`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MovingEndpoint {
    Auto,
    Nodes,
    None,
    Fixed(HostPort),
}

impl MovingEndpoint {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "auto" => Some(Self::Auto),
            "nodes" => Some(Self::Nodes),
            "none" => Some(Self::None),
            // Clients cannot parse an IPv6 address in a notification.
            _ => HostPort::parse(text).ok().filter(|it| !it.host.contains(':')).map(Self::Fixed),
        }
    }
}

/// The value of `maint-notifications-libraries`: prefixes of `lib-name`, in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MovingLibraries(Vec<String>);

impl MovingLibraries {
    /// `endpoint` is the value of `maint-notifications-endpoint`.
    pub(crate) fn parse(text: &str, endpoint: &str) -> Self {
        let prefix = |name| match name {
            // The only library that notifications are known to help and never to harm.
            "auto" if MovingEndpoint::parse(endpoint) == Some(MovingEndpoint::Auto) => "redis-py",
            // Whoever sets an endpoint does so in order to move other libraries.
            "auto" | "all" => "",
            name => name,
        };
        let text = text.to_ascii_lowercase();
        let names = text.split([',', ' ']).filter(|name| !name.is_empty());
        Self(names.map(prefix).map(str::to_owned).collect())
    }

    pub(crate) fn contains(&self, library: &[u8]) -> bool {
        self.0.iter().map(String::as_bytes).any(|prefix| {
            library.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
        })
    }
}

/// Whether clients can parse this as a version: three numbers, separated by dots.
pub(super) fn is_version(text: &str) -> bool {
    let is_number = |part: &str| !part.starts_with('+') && part.parse::<u8>().is_ok();
    text.split('.').count() == 3 && text.split('.').all(is_number)
}

#[test]
fn values_that_clients_cannot_parse_are_refused() {
    let mut settings = super::Settings::default();
    let mut check = |name, accepted: &[&str], refused: &[&str]| {
        accepted.iter().for_each(|value| assert_eq!(settings.set(name, value), Ok(())));
        for value in refused {
            let error = settings.set(name, value).unwrap_err().to_string();
            assert!(error.contains(&format!("- {name} must be")), "{value}: {error}");
        }
    };
    check("announce-redis-version", &["7.2.4", "255.0.0", ""], &["8", "8.8", "8.8.x", "8.8.0.1"]);
    let accepted = ["auto", "NODES", "none", "mayfly:6379", "10.0.0.1:1"];
    check("maint-notifications-endpoint", &accepted, &["", "mayfly", "[::1]:6379"]);
}

#[test]
fn libraries_other_than_redis_py_are_notified_only_on_request() {
    let all = ["redis-py(rq_v3)", "go-redis(,go1.25)", "Lettuce", "node-redis", ""];
    for (libraries, endpoint, expected) in [
        ("auto", "auto", &all[..1]),
        ("auto", "mayfly:6379", &all),
        ("redis-py", "nodes", &all[..1]),
        ("go-redis, lettuce,", "auto", &all[1..3]),
        ("ALL", "auto", &all),
        ("", "auto", &[]),
    ] {
        let parsed = MovingLibraries::parse(libraries, endpoint);
        let notified: Vec<_> =
            all.into_iter().filter(|it| parsed.contains(it.as_bytes())).collect();
        assert_eq!(notified, expected, "{libraries} with {endpoint}");
    }
}
