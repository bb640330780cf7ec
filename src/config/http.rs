//! The HTTP directives and their validated values.

use std::io;
use std::path::PathBuf;

use super::directives::{self, Directive as D, Section::Network, number};
use super::{BindAddress, Kind, NodeConfig, Settings};
use crate::sys::text_file;

pub(super) static HTTP: &[D] = &[
    D::at_start(
        Network,
        "http-port",
        "0",
        number(0, 65535),
        "Serve the live page, /metrics, /info and the probes /livez, /readyz and /rollz on this \
         port; 0 disables it. Under 'mayfly local' it defaults to the client port + 20000",
    ),
    D::at_start(
        Network,
        "http-bind",
        "127.0.0.1",
        Kind::Addresses,
        "Serve HTTP on these IP addresses (same syntax as bind). Without an HTTP password, other \
         machines can reach only the probes",
    ),
    D::at_start(
        Network,
        "http-password",
        "",
        Kind::Text,
        "Require this password for HTTP, as Basic authentication with any user name or as a Bearer \
         token. The probes never need it",
    ),
    D::at_start(
        Network,
        "http-password-file",
        "",
        Kind::Text,
        "Read the HTTP password from this file at startup",
    ),
];

#[derive(Clone, Debug)]
pub(crate) struct HttpConfig {
    pub(crate) port: HttpPort,
    pub(crate) bind: Vec<BindAddress>,
    /// Invariant: not empty.
    pub(crate) password: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HttpPort {
    Off,
    Required(u16),
    /// The kernel picks another port if this one is taken, or is 0.
    Preferred(u16),
}

#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error("--http-port {0} is also used by another listener of this node; choose another")]
    SamePort(u16),
    #[error("--http-password and --http-password-file cannot be combined")]
    PasswordTwice,
    #[error("--http-password-file {}: {source}", .path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("--http-password-file {} must contain the password on one line", .0.display())]
    NoPassword(PathBuf),
}

impl HttpConfig {
    /// `taken` are the other ports of the node.
    pub(super) fn of(settings: &Settings, taken: &[u16]) -> Result<Self, HttpError> {
        let port = match super::narrow(settings, "http-port") {
            0 => HttpPort::Off,
            port if taken.contains(&port) => return Err(HttpError::SamePort(port)),
            port => HttpPort::Required(port),
        };
        let password = match (settings.text("http-password"), settings.text("http-password-file")) {
            ("", "") => None,
            (password, "") => Some(password.to_owned()),
            ("", path) => Some(read_password(path.into())?),
            _ => return Err(HttpError::PasswordTwice),
        };
        Ok(Self { port, bind: settings.addresses("http-bind").to_vec(), password })
    }
}

fn read_password(path: PathBuf) -> Result<String, HttpError> {
    match text_file::read_secrets(&path).map(<[String; 1]>::try_from) {
        Ok(Ok([password])) => Ok(password),
        Ok(Err(_)) => Err(HttpError::NoPassword(path)),
        Err(source) => Err(HttpError::Unreadable { path, source }),
    }
}

impl NodeConfig {
    /// Records the HTTP port that was actually bound, for CONFIG GET and INFO.
    pub(crate) fn show_http_port(&mut self, port: u16) {
        let index = directives::find("http-port").expect("invariant: the table has it");
        self.settings.preset(index, &port.to_string()).expect("invariant: every port is allowed");
    }
}

/// Offset of the HTTP port from the client port in a local cluster: twice the cluster port's.
const LOCAL_OFFSET: u16 = 20_000;

/// Gives each node of a local cluster a preferred HTTP port, so that a port conflict cannot prevent
/// it from starting.
pub(crate) fn prefer_ports(nodes: &mut [NodeConfig]) {
    let taken: Vec<u16> = nodes
        .iter()
        .flat_map(|it| [it.plain_port, it.tls_port, it.cluster_port, it.sentinel_port])
        .collect();
    for node in nodes {
        let port = node.port.checked_add(LOCAL_OFFSET).filter(|port| !taken.contains(port));
        node.http.port = HttpPort::Preferred(port.unwrap_or(0));
    }
}
