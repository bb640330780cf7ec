//! The directives of the HTTP port, and their checked values.

use std::path::PathBuf;
use std::{fs, io};

use super::directives::{self, Directive as D, Section::Network, number};
use super::{BindAddress, Kind, NodeConfig, Settings};

pub(super) static HTTP: &[D] = &[
    D::at_start(
        Network,
        "http-port",
        "0",
        number(0, 65535),
        "Port for the live page, /metrics, /info and the probes /livez, /readyz and /rollz; 0 is \
         none. Unless it is given, the nodes of 'mayfly local' take their port + 20000",
    ),
    D::at_start(
        Network,
        "http-bind",
        "127.0.0.1",
        Kind::Addresses,
        "IP addresses of the HTTP port, written as for bind. Without an HTTP password, other \
         machines get only the probes",
    ),
    D::at_start(
        Network,
        "http-password",
        "",
        Kind::Text,
        "Password of the HTTP port, sent as Basic with any user or as Bearer. The probes need none",
    ),
    D::at_start(
        Network,
        "http-password-file",
        "",
        Kind::Text,
        "File that holds the password of the HTTP port; read at the start",
    ),
];

#[derive(Clone, Debug)]
pub struct HttpConfig {
    pub port: HttpPort,
    pub bind: Vec<BindAddress>,
    /// Invariant: not empty.
    pub password: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpPort {
    Off,
    Required(u16),
    /// The kernel picks another port if this one is taken, or is 0.
    Preferred(u16),
}

#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error("--http-port {0} is another port of this node; choose another")]
    SamePort(u16),
    #[error("--http-password and --http-password-file exclude each other")]
    PasswordTwice,
    #[error("--http-password-file {}: {source}", .path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("--http-password-file {} must hold one line, the password", .0.display())]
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
    match fs::read_to_string(&path) {
        Err(source) => Err(HttpError::Unreadable { path, source }),
        Ok(text) => match text.trim_end_matches(['\r', '\n']) {
            line if line.is_empty() || line.contains('\n') => Err(HttpError::NoPassword(path)),
            line => Ok(line.to_owned()),
        },
    }
}

impl NodeConfig {
    /// Lets CONFIG GET and INFO show the HTTP port that the node has got.
    pub fn show_http_port(&mut self, port: u16) {
        let index = directives::find("http-port").expect("invariant: the table has it");
        self.settings.preset(index, &port.to_string()).expect("invariant: every port is allowed");
    }
}

/// Distance of the HTTP port from the client port in a local cluster: twice that of the peer port.
const LOCAL_OFFSET: u16 = 20_000;

/// Gives each node of a local cluster an HTTP port that keeps none of them from starting.
pub(super) fn prefer_ports(nodes: &mut [NodeConfig]) {
    let taken: Vec<u16> = nodes
        .iter()
        .flat_map(|it| [it.plain_port, it.tls_port, it.cluster_port, it.sentinel_port])
        .collect();
    for node in nodes {
        let port = node.port.checked_add(LOCAL_OFFSET).filter(|port| !taken.contains(port));
        node.http.port = HttpPort::Preferred(port.unwrap_or(0));
    }
}
