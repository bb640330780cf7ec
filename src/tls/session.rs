//! The TLS state of one connection: converts between records and plaintext. It does no I/O.

use std::io::{self, BufRead, IoSlice, Write};
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::Acceptor;
use rustls::{AlertDescription, CertificateError, Connection, Error, HandshakeKind, ServerConfig};

use super::NODE_PROTOCOL;
use super::keys::Port;
use super::verify::{OTHER_SECRET, Verifier};
use super::x509::{self, UserField};

/// The first bytes of a TLS handshake: the record type and the major version.
const HELLO: [u8; 2] = [22, 3];

/// A fatal `unexpected_message` alert: the reply to plaintext at a TLS port.
const NEEDS_TLS: [u8; 7] = [21, 3, 3, 0, 2, 2, 10];

/// The reply to TLS at a plaintext port. Any TLS library reports it as not being TLS.
const NO_TLS: &[u8] = b"-ERR this port does not use TLS\r\n";

/// The first bytes of a plaintext peer link.
const PLAIN_NODE: &[u8] = b"MfP1";

/// Whether a connection's first bytes start a TLS handshake. No command or frame starts this way.
pub(crate) fn is_hello(bytes: &[u8]) -> bool {
    bytes.starts_with(&HELLO)
}

/// Whether a reply is a TLS alert. No RESP reply starts this way.
pub(crate) fn is_alert(bytes: &[u8]) -> bool {
    bytes.starts_with(&NEEDS_TLS[..2])
}

/// A client and a port disagree about TLS. The messages describe the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Mismatch {
    #[error("it accepts only TLS on this port")]
    NeedsTls,
    #[error("it does not use TLS on this port")]
    NoTls,
}

impl Mismatch {
    pub(crate) fn is(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|error| error.is::<Self>())
    }

    /// What a user of the tools should try after this error message. Empty for other errors.
    pub(crate) fn advice(error: &str) -> &'static str {
        match () {
            () if error == Self::NeedsTls.to_string() => {
                "; try --tls, with --cacert, --cert and --key as for redis-cli"
            }
            () if error == Self::NoTls.to_string() => "; try without --tls and the TLS options",
            () => "",
        }
    }
}

/// A port's TLS policy: which connections it accepts.
#[derive(Clone)]
pub struct Gate {
    pub port: Port,
    pub(crate) takes_plain: bool,
    pub(super) clients: Option<Arc<ServerConfig>>,
    pub(super) client_verifier: Option<Arc<Verifier>>,
    pub(super) nodes: Option<Arc<ServerConfig>>,
}

impl Gate {
    /// Whether no handshake can succeed here.
    pub(crate) fn takes_only_plain(&self) -> bool {
        self.takes_plain && self.nodes.is_none()
    }
}

/// Why a connection was rejected. The messages describe the remote side.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("it sent plaintext to a TLS port")]
    Plain,
    #[error("it did not authenticate as a node of this cluster (tls-cluster, cluster-secret)")]
    Unproven,
    #[error("it started TLS on a plaintext port")]
    NoTls,
    #[error("it requires peer authentication, but neither tls-cluster nor cluster-secret is set")]
    NoProof,
    #[error("the TLS handshake timed out")]
    Late,
    #[error("too many TLS handshakes are pending")]
    Crowded,
    #[error("it closed the connection during the handshake; it may lack TLS or a cluster-secret")]
    Closed,
    #[error("{}", explain(.0))]
    Tls(#[from] Error),
    #[error("{0}")]
    Io(#[from] io::Error),
}

fn explain(error: &Error) -> String {
    use AlertDescription as Alert;
    use CertificateError as Wrong;
    let text = match error {
        Error::InvalidCertificate(wrong) => match wrong {
            _ if *wrong == OTHER_SECRET => "it has a different cluster-secret",
            Wrong::UnknownIssuer => "its certificate is from an unknown authority",
            Wrong::BadSignature => {
                "its certificate is from an unknown authority or has a bad signature"
            }
            Wrong::Expired | Wrong::ExpiredContext { .. } => "its certificate has expired",
            Wrong::NotValidYet | Wrong::NotValidYetContext { .. } => {
                "its certificate is not valid yet"
            }
            Wrong::Revoked => "its certificate is revoked",
            Wrong::NotValidForName | Wrong::NotValidForNameContext { .. } => {
                return format!("its certificate is for a different name ({wrong})");
            }
            Wrong::Other(flaw) => return flaw.to_string(),
            _ => return format!("its certificate was rejected ({wrong})"),
        },
        Error::NoCertificatesPresented => "it presented no certificate",
        Error::AlertReceived(Alert::AccessDenied) => "it has a different cluster-secret",
        Error::AlertReceived(alert) => {
            let alert = alert.as_str().unwrap_or("of an unknown type");
            return format!("it rejected the handshake with TLS alert {alert}");
        }
        _ => return error.to_string(),
    };
    text.to_owned()
}

pub struct Session {
    state: State,
    /// The reply to a client whose first bytes were rejected.
    alert: Vec<u8>,
    /// Checks the certificate of a resumed session, which may have expired since it was first
    /// presented. `None` once the handshake is complete.
    resumption_verifier: Option<Arc<Verifier>>,
    /// The remote side claims to be a node. The claim is verified once the session is established.
    claims_node: bool,
    has_ended: bool,
    begun: UnixTime,
}

enum State {
    /// Waiting for the ClientHello, which selects the server configuration.
    Hello {
        acceptor: Box<Acceptor>,
        gate: Gate,
        is_first: bool,
    },
    Running(Box<Connection>),
}

impl State {
    fn running(connection: impl Into<Connection>) -> Self {
        let mut connection = Box::new(connection.into());
        // The owner already limits how much it encrypts at a time.
        connection.set_buffer_limit(None);
        Self::Running(connection)
    }
}

impl Session {
    /// The session of an accepted connection.
    pub fn accepting(gate: Gate) -> Self {
        Self::new(State::Hello { acceptor: Box::default(), gate, is_first: true })
    }

    pub(super) fn dialling(connection: rustls::ClientConnection) -> Self {
        Self::new(State::running(connection))
    }

    fn new(state: State) -> Self {
        let begun = UnixTime::now();
        Self {
            state,
            alert: Vec::new(),
            resumption_verifier: None,
            claims_node: false,
            has_ended: false,
            begun,
        }
    }

    /// Consumes received bytes and appends any completed plaintext to `plain`.
    ///
    /// Precondition: no earlier call has failed.
    pub fn receive(&mut self, mut bytes: &[u8], plain: &mut Vec<u8>) -> Result<(), Refusal> {
        while !bytes.is_empty() && !self.has_ended {
            match &mut self.state {
                State::Hello { .. } => self.read_hello(&mut bytes)?,
                State::Running(connection) => _ = connection.read_tls(&mut bytes)?,
            }
            let State::Running(connection) = &mut self.state else { continue };
            self.has_ended = connection.process_new_packets()?.peer_has_closed();
            if let Some(verifier) =
                self.resumption_verifier.take_if(|_| !connection.is_handshaking())
                && connection.handshake_kind() == Some(HandshakeKind::Resumed)
                && let Some([own, chain @ ..]) = connection.peer_certificates()
            {
                verifier.check(own, chain, None, self.begun)?;
            }
            let mut reader = connection.reader();
            while let Ok(piece @ [_, ..]) = reader.fill_buf() {
                let len = piece.len();
                plain.extend_from_slice(piece);
                reader.consume(len);
            }
        }
        Ok(())
    }

    fn read_hello(&mut self, bytes: &mut &[u8]) -> Result<(), Refusal> {
        let State::Hello { acceptor, gate, is_first } = &mut self.state else { return Ok(()) };
        let stranger = |other| if gate.port == Port::Cluster { Refusal::Unproven } else { other };
        if std::mem::take(is_first) && bytes[0] != HELLO[0] {
            self.claims_node = bytes.starts_with(PLAIN_NODE);
            if gate.port == Port::Tls {
                self.alert.extend_from_slice(&NEEDS_TLS);
            }
            return Err(stranger(Refusal::Plain));
        }
        acceptor.read_tls(bytes)?;
        let mut refused = |(error, mut alert): (Error, rustls::server::AcceptedAlert)| {
            alert.write_all(&mut self.alert).expect(MEMORY);
            error
        };
        let Some(accepted) = acceptor.accept().map_err(&mut refused)? else { return Ok(()) };
        let protocols = accepted.client_hello().alpn();
        self.claims_node = protocols.is_some_and(|mut all| all.any(|it| it == NODE_PROTOCOL));
        let config = match (self.claims_node, &gate.clients) {
            (true, _) => gate.nodes.clone().ok_or(Refusal::NoProof)?,
            (false, Some(config)) => config.clone(),
            (false, None) => {
                if gate.port == Port::Plain {
                    self.alert.extend_from_slice(NO_TLS);
                }
                return Err(stranger(Refusal::NoTls));
            }
        };
        self.resumption_verifier = gate.client_verifier.take();
        self.state = State::running(accepted.into_connection(config).map_err(refused)?);
        Ok(())
    }

    /// Encrypts plaintext. Precondition: the session is established.
    pub(crate) fn seal(&mut self, plain: &[IoSlice<'_>]) {
        if let State::Running(connection) = &mut self.state {
            let sealed = connection.writer().write_vectored(plain).expect(MEMORY);
            debug_assert_eq!(sealed, plain.iter().map(|piece| piece.len()).sum::<usize>());
        }
    }

    /// Queues a `close_notify`. Further calls do nothing.
    pub(crate) fn close(&mut self) {
        if let State::Running(connection) = &mut self.state {
            connection.send_close_notify();
        }
    }

    /// Appends the records that are to be sent.
    pub fn take_records(&mut self, records: &mut Vec<u8>) {
        match &mut self.state {
            State::Hello { .. } => records.append(&mut self.alert),
            State::Running(connection) => {
                while connection.wants_write() {
                    connection.write_tls(records).expect(MEMORY);
                }
            }
        }
    }

    pub(crate) fn has_records(&self) -> bool {
        matches!(&self.state, State::Running(connection) if connection.wants_write())
    }

    pub fn is_established(&self) -> bool {
        self.established().is_some()
    }

    /// Whether the remote side has sent `close_notify`.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Whether the remote side claims to be a node. The claim may be unverified.
    pub(crate) fn claims_node(&self) -> bool {
        self.claims_node
    }

    /// Whether the remote side has authenticated as a node.
    pub(crate) fn is_node(&self) -> bool {
        self.claims_node && self.is_established()
    }

    /// The other side's certificate, once it is verified.
    pub fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.established()?.peer_certificates()?.first()
    }

    /// The names in this field of the other side's certificate.
    pub fn names(&self, field: UserField) -> Vec<Vec<u8>> {
        self.certificate().map_or(Vec::new(), |own| x509::names(own, field))
    }

    /// Whether `verifier` would have accepted the remote side when the session started.
    pub(super) fn passes(&self, verifier: &Verifier) -> bool {
        let chain = self.established().and_then(|it| it.peer_certificates()?.split_first());
        chain.is_some_and(|(own, chain)| verifier.check(own, chain, None, self.begun).is_ok())
    }

    fn established(&self) -> Option<&Connection> {
        match &self.state {
            State::Running(connection) if !connection.is_handshaking() => Some(connection),
            _ => None,
        }
    }
}

const MEMORY: &str = "invariant: writing to memory does not fail";
