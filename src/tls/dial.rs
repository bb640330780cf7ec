//! The TLS client side: its configuration, and a blocking stream with or without TLS.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, ConfigBuilder, StreamOwned, WantsVerifier};

use super::authorities::Authorities;
use super::files::{Files, Identity};
use super::session::{Mismatch, Refusal, Session};
use super::trust::Trust;
use super::verify::{Name, Verifier};
use super::{NODE_PROTOCOL, TlsError};

/// The system CA bundles of the common distributions.
const SYSTEM_AUTHORITIES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// TLS options for the command-line tools, named as in redis-cli.
#[derive(Clone, Debug, Default)]
pub struct ClientOptions {
    /// If neither this nor `cacertdir` is set, the system CAs are trusted.
    pub cacert: Option<PathBuf>,
    pub cacertdir: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    /// The server name to request, which the certificate must match. If unset, any name is accepted
    /// with an explicit CA, and only the dialed host with the system CAs.
    pub sni: Option<String>,
    /// The server's certificate is not checked.
    pub insecure: bool,
}

/// Starts TLS on outbound connections. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Dialler {
    config: Arc<ClientConfig>,
    sni: Option<ServerName<'static>>,
}

impl Dialler {
    /// Loads the files given in the options.
    pub fn load(options: &ClientOptions) -> Result<Self, TlsError> {
        let mut files = Files::new();
        let identity = match (options.cert.clone(), options.key.clone()) {
            (None, None) => None,
            (Some(certificate), Some(key)) => {
                Some(files.identity(&Identity { certificate, key, password: String::new() })?)
            }
            _ => {
                return Err(TlsError::Setting(
                    "--cert and --key must be given together".to_owned(),
                ));
            }
        };
        let named =
            Authorities::load(&mut files, options.cacert.as_deref(), options.cacertdir.as_deref())?;
        let verifier = match named {
            _ if options.insecure => Verifier::Anybody,
            Some(named) => {
                let name = if options.sni.is_some() { Name::Dialled } else { Name::Any };
                Verifier::Server { trust: Trust::new(named), name }
            }
            None => {
                let bundle = SYSTEM_AUTHORITIES.iter().map(Path::new).find(|path| path.exists());
                let none = || {
                    TlsError::Setting(
                        "no system CA bundle found; give an authority with --cacert".to_owned(),
                    )
                };
                let trust =
                    Trust::new(Authorities::load(&mut files, bundle, None)?.ok_or_else(none)?);
                Verifier::Server { trust, name: Name::Dialled }
            }
        };
        let provider = Arc::new(super::provider());
        let builder = ClientConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions()?;
        let sni = options.sni.as_deref().map(server_name).transpose()?;
        Ok(Self { sni, ..Self::new(builder, Arc::new(verifier), identity) })
    }

    pub(super) fn new(
        builder: ConfigBuilder<ClientConfig, WantsVerifier>,
        verifier: Arc<Verifier>,
        identity: Option<Arc<CertifiedKey>>,
    ) -> Self {
        let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
        let mut config = match identity {
            Some(it) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(it))),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        Self { config: Arc::new(config), sni: None }
    }

    /// Makes its connections identify themselves as coming from a cluster node.
    pub(super) fn of_node(mut self) -> Self {
        Arc::make_mut(&mut self.config).alpn_protocols = vec![NODE_PROTOCOL.to_vec()];
        self
    }

    /// Creates the session for a new ring connection to `host`.
    pub fn session(&self, host: &str) -> Session {
        Session::dialling(self.connection(host))
    }

    fn connection(&self, host: &str) -> ClientConnection {
        // No certificate contains the unspecified address, so this fallback fails any name check.
        let name = self.sni.clone().or_else(|| server_name(host).ok());
        ClientConnection::new(self.config.clone(), name.unwrap_or(Ipv4Addr::UNSPECIFIED.into()))
            .expect("invariant: the configuration was checked, and the system has randomness")
    }
}

pub(super) fn server_name(host: &str) -> Result<ServerName<'static>, TlsError> {
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
        .map_err(|_| TlsError::Setting(format!("'{host}' is neither a host name nor an address")))
}

/// A blocking connection.
#[derive(Debug)]
pub enum Stream {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Stream {
    /// Performs the TLS handshake with `host` if `dialler` is set. The socket's timeouts apply.
    pub fn open(mut socket: TcpStream, dialler: Option<&Dialler>, host: &str) -> io::Result<Self> {
        let Some(dialler) = dialler else { return Ok(Self::Plain(socket)) };
        let mut connection = dialler.connection(host);
        while connection.is_handshaking() {
            let outcome = connection.complete_io(&mut socket);
            let outcome = outcome.map_err(|error| or_alert(error, &mut connection, &mut socket));
            outcome.map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                    io::Error::other(Refusal::Closed)
                }
                _ if is_plaintext(&error) => io::Error::other(Mismatch::NoTls),
                _ => explained(error),
            })?;
        }
        Ok(Self::Tls(Box::new(StreamOwned::new(connection, socket))))
    }

    /// The socket, for its options and for `shutdown`.
    pub fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => &stream.sock,
        }
    }
}

/// Whether a handshake failed because the reply was not a TLS record.
fn is_plaintext(error: &io::Error) -> bool {
    let not_a_record = rustls::Error::from(rustls::InvalidMessage::InvalidContentType);
    error.get_ref().and_then(|error| error.downcast_ref()) == Some(&not_a_record)
}

/// Whether one side has rejected the other's certificate, parameters or use of TLS.
pub(crate) fn is_rejection(error: &io::Error) -> bool {
    Mismatch::is(error)
        || matches!(error.get_ref().and_then(|it| it.downcast_ref()), Some(Refusal::Tls(_)))
}

/// A server that rejects a client sends an alert and closes the connection. If a write fails first,
/// that alert is still unread.
fn or_alert(
    error: io::Error,
    connection: &mut ClientConnection,
    socket: &mut TcpStream,
) -> io::Error {
    if matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) {
        while connection.read_tls(socket).is_ok_and(|count| count > 0) {
            if let Err(alert) = connection.process_new_packets() {
                return io::Error::other(alert);
            }
        }
    }
    error
}

fn explained(error: io::Error) -> io::Error {
    error.downcast().map_or_else(|other| other, |error| io::Error::other(Refusal::Tls(error)))
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(buffer),
            Self::Tls(stream) => match stream.read(buffer) {
                // Redis closes without sending `close_notify`. RESP framing already reveals a
                // truncated reply.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
                read => {
                    read.map_err(|it| explained(or_alert(it, &mut stream.conn, &mut stream.sock)))
                }
            },
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::Tls(stream) => stream
                .write(bytes)
                .map_err(|it| explained(or_alert(it, &mut stream.conn, &mut stream.sock))),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}
