//! TLS connections to the servers, with redis-benchmark's TLS options.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use mayfly::client::{Client, ClientError};
use mayfly::tls::{ClientOptions, Dialler, Session, Stream, TlsError};

#[derive(Clone, Debug, Default, clap::Args)]
#[command(group = clap::ArgGroup::new("secure").multiple(true))]
pub struct TlsOptions {
    /// Connect over TLS
    #[arg(long, group = "secure")]
    pub tls: bool,
    /// CA certificate to verify the server with [default: the system's CAs, also checking the -h
    /// host name]
    #[arg(long, value_name = "FILE", requires = "secure")]
    pub cacert: Option<PathBuf>,
    /// Directory of CA certificates to verify the server with
    #[arg(long, value_name = "DIR", requires = "secure")]
    pub cacertdir: Option<PathBuf>,
    /// Client certificate to authenticate with
    #[arg(long, value_name = "FILE", requires_all = ["secure", "key"])]
    pub cert: Option<PathBuf>,
    /// Private key for --cert
    #[arg(long, value_name = "FILE", requires_all = ["secure", "cert"])]
    pub key: Option<PathBuf>,
    /// Send this server name (SNI), and require the server's certificate to match it
    #[arg(long, value_name = "HOST", requires = "secure")]
    pub sni: Option<String>,
    /// Skip verification of the server's certificate
    #[arg(long, requires = "secure")]
    pub insecure: bool,
}

/// How to connect to the servers: plain TCP (the default) or TLS.
#[derive(Clone, Debug, Default)]
pub struct Transport {
    dialler: Option<Dialler>,
    /// The host name given for each address, to check certificates against.
    names: Vec<(SocketAddr, String)>,
}

impl Transport {
    /// Reads the files of the options. `hosts` are the values of `-h` for `addresses`.
    pub fn load(
        options: &TlsOptions,
        hosts: &[String],
        addresses: &[SocketAddr],
    ) -> Result<Self, TlsError> {
        let TlsOptions { tls, cacert, cacertdir, cert, key, sni, insecure } = options.clone();
        let options = ClientOptions { cacert, cacertdir, cert, key, sni, insecure };
        let dialler = tls.then(|| Dialler::load(&options)).transpose()?;
        let names = hosts.iter().map(|host| without_port(host).to_owned());
        Ok(Self { dialler, names: addresses.iter().copied().zip(names).collect() })
    }

    /// Names a node that was discovered. A name from `-h` takes precedence.
    pub fn add_name(&mut self, address: SocketAddr, host: &str) {
        self.names.push((address, host.to_owned()));
    }

    pub fn is_tls(&self) -> bool {
        self.dialler.is_some()
    }

    /// The TLS session for a worker's new connection; `None` without TLS.
    pub fn session(&self, address: SocketAddr) -> Option<Session> {
        Some(self.dialler.as_ref()?.session(&self.name(address)))
    }

    pub fn client(&self, address: SocketAddr, timeout: Duration) -> Result<Client, ClientError> {
        Client::connect_with(address, timeout, self.dialler.as_ref(), &self.name(address))
    }

    /// A blocking connection with a read timeout.
    pub fn stream(&self, address: SocketAddr, timeout: Duration) -> io::Result<Stream> {
        let socket = TcpStream::connect_timeout(&address, timeout)?;
        socket.set_read_timeout(Some(timeout))?;
        socket.set_nodelay(true)?;
        Stream::open(socket, self.dialler.as_ref(), &self.name(address))
    }

    fn name(&self, address: SocketAddr) -> String {
        let named = self.names.iter().find(|(known, _)| *known == address);
        named.map_or_else(|| address.ip().to_string(), |(_, name)| name.clone())
    }
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, _)) if host.parse::<IpAddr>().is_err() => name,
        _ => host,
    }
}

#[test]
fn the_name_of_a_server_has_no_port() {
    let names = ["localhost", "localhost:1", "::1", "[::1]:1"].map(without_port);
    assert_eq!(names, ["localhost", "localhost", "::1", "[::1]"]);
}
