//! Certificates for one run, and the options with which servers and generators use them.
//!
//! Each server has both a plain and a TLS port, so one run measures both. Clients present a
//! certificate, which both servers require by default.

use mayfly::tls::authority::{self, Order};
use mayfly::tls::{ClientOptions, Dialler};

use crate::client::{Client, ClientError};
use crate::error::{Error, Result};
use crate::scratch::Scratch;
use crate::server::words;

pub struct Certificates {
    folder: Scratch,
}

impl Certificates {
    pub fn new() -> Result<Self> {
        let folder = Scratch::new().map_err(Error::Scratch)?;
        let user = "default".to_owned();
        authority::write(&Order {
            folder: folder.path().into(),
            hosts: Vec::new(),
            user,
            days: 7,
        })?;
        Ok(Self { folder })
    }

    /// For redis-server and for a node alike.
    pub fn server_options(&self, tls_port: u16) -> Vec<String> {
        let files = [
            ("--tls-ca-cert-file", "ca.crt"),
            ("--tls-cert-file", "node.crt"),
            ("--tls-key-file", "node.key"),
        ];
        self.options(&format!("--tls-port {tls_port}"), files)
    }

    /// For redis-benchmark and for mayfly-loadgen alike.
    pub fn generator_options(&self) -> Vec<String> {
        self.options(
            "--tls",
            [("--cacert", "ca.crt"), ("--cert", "client.crt"), ("--key", "client.key")],
        )
    }

    pub fn dialler(&self) -> Result<Dialler> {
        let [cacert, cert, key] =
            ["ca.crt", "client.crt", "client.key"].map(|name| Some(self.folder.path().join(name)));
        Ok(Dialler::load(&ClientOptions { cacert, cert, key, ..ClientOptions::default() })?)
    }

    fn options(&self, first: &str, files: [(&str, &str); 3]) -> Vec<String> {
        let mut options = words(first);
        for (option, name) in files {
            options
                .extend([option.to_owned(), self.folder.path().join(name).display().to_string()]);
        }
        options
    }
}

/// Asks the server at the plain `port` for its TLS port.
pub fn tls_port(port: u16) -> Result<u16, ClientError> {
    let line = Client::connect(port)?.call(&["CONFIG", "GET", "tls-port"])?;
    let found = line.strip_prefix("tls-port ").and_then(|number| number.parse().ok());
    found.ok_or(ClientError::Unexpected { port, line })
}
