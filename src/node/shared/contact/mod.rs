//! Connections to another server's client port, with errors that an operator can act on.

pub(crate) mod addresses;
pub(crate) mod alone;
pub(crate) mod keepalive;
pub(crate) mod login;
pub(crate) mod refusal;
pub(crate) mod rejection_log;

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use futures_lite::future::block_on;

use crate::base::address::host_of;
use crate::base::limits::LEARNED_CONNECT_MS;
use crate::client::{Client, ClientError, Reply};
use crate::config::{Tunables, raw};
use crate::net::resolve::learned;
use crate::node::host::tasks::client::{AsyncClient, Transport};
use crate::tls::{Dialler, Keys, SharedKeys, is_rejection};

/// The user, password and TLS keys with which a node connects to other nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Credentials {
    /// Empty for the default user.
    pub(crate) user: String,
    /// Empty if no password is needed.
    pub(crate) password: String,
    pub(crate) locks: SharedKeys,
}

impl Credentials {
    /// Takes the credentials from the node's settings.
    pub(crate) fn of(settings: &Tunables) -> Self {
        let Tunables { masteruser, masterauth, requirepass, locks, .. } = settings;
        let password = if masterauth.is_empty() { requirepass } else { masterauth };
        let password = settings.rotated_password.as_ref().unwrap_or(password);
        Self { user: masteruser.clone(), password: password.clone(), locks: locks.clone() }
    }

    /// The AUTH command, if one is needed.
    pub(crate) fn command(&self) -> Option<Vec<&str>> {
        match (self.user.as_str(), self.password.as_str()) {
            ("", "") => None,
            ("", password) => Some(vec!["AUTH", password]),
            (user, password) => Some(vec!["AUTH", user, password]),
        }
    }
}

/// Why a request to another node has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unreachable {
    #[error("cannot resolve the host name: {0}")]
    Name(io::Error),
    #[error("connection refused")]
    Absent,
    #[error("timed out")]
    Silent,
    #[error("it closed the connection; check that this is its client port")]
    Closed,
    #[error("it speaks another protocol; check that this is its client port")]
    Foreign,
    /// The reply of protected mode.
    #[error("{0}")]
    Denied(String),
    #[error("{0}")]
    Other(io::Error),
}

impl From<ClientError> for Unreachable {
    fn from(error: ClientError) -> Self {
        use ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof};
        match error {
            ClientError::Protocol(_) => Self::Foreign,
            ClientError::Io(error) => match error.kind() {
                ConnectionRefused => Self::Absent,
                ErrorKind::TimedOut | ErrorKind::WouldBlock => Self::Silent,
                BrokenPipe | ConnectionReset | UnexpectedEof => Self::Closed,
                _ => Self::Other(error),
            },
        }
    }
}

impl Unreachable {
    /// Whether the error proves that no process runs at the address. A network failure does not.
    pub(crate) fn is_absence(&self) -> bool {
        match self {
            Self::Absent => true,
            // glibc's text when the name server does not answer; the error has no code.
            Self::Name(error) => !error.to_string().contains("Temporary failure"),
            _ => false,
        }
    }
}

/// Connects to the first of the name's addresses that accepts, and authenticates if needed.
/// An address that was learned from the cluster comes before those in DNS. `timeout` applies to
/// each attempt and to each later request.
pub(crate) fn contact(
    address: &str,
    credentials: &Credentials,
    timeout: Duration,
) -> Result<Client, Unreachable> {
    block_on(contact_over(address, credentials, timeout))
}

/// [`contact`] for tasks and threads alike.
pub(crate) async fn contact_over<T: Transport>(
    address: &str,
    credentials: &Credentials,
    timeout: Duration,
) -> Result<T, Unreachable> {
    let host = host_of(address);
    if let Some(client) = open_learned(address, host, credentials, timeout).await {
        return Ok(client);
    }
    open_any(address, |found| open(found, host, credentials, timeout)).await
}

/// Connects to any server as an ordinary client. The caller logs in, because it decides what a
/// refusal means. `timeout` applies to each attempt and to each later request.
pub(crate) fn dial(
    address: &str,
    tls: Option<&Dialler>,
    timeout: Duration,
) -> Result<Client, Unreachable> {
    let host = host_of(address);
    let open = |found| async move { Ok(Client::open(found, timeout, tls, host).await?) };
    block_on(open_any(address, open))
}

/// Resolves `address`, and tries its IP addresses in turn.
async fn open_any<T: Transport, F: Future<Output = Result<T, Unreachable>>>(
    address: &str,
    open: impl Fn(SocketAddr) -> F,
) -> Result<T, Unreachable> {
    let mut failure = Unreachable::Absent;
    for found in
        T::look_up(address).await.map_err(Unreachable::Other)?.map_err(Unreachable::Name)?
    {
        match open(found).await {
            Ok(client) => return Ok(client),
            // That nothing listens at the name's other addresses would hide the cause.
            Err(_) if matches!(&failure, Unreachable::Other(it) if is_rejection(it)) => {}
            Err(_) if matches!(failure, Unreachable::Denied(_)) => {}
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Connects to a node's announced port, with peer authentication if it is configured. If peer
/// authentication is optional and fails, retries without it.
pub(crate) fn connect(
    address: SocketAddr,
    host: &str,
    keys: &Keys,
    timeout: Duration,
) -> Result<Client, ClientError> {
    block_on(connect_over(address, host, keys, timeout))
}

async fn connect_over<T: Transport>(
    address: SocketAddr,
    host: &str,
    keys: &Keys,
    timeout: Duration,
) -> Result<T, ClientError> {
    if let Some(dialler) = keys.for_nodes() {
        let proven = T::open(address, timeout, Some(dialler), host).await;
        if proven.is_ok() || keys.demands_proof() {
            return proven;
        }
    }
    let dialler = keys.for_unproven().map_err(io::Error::other)?;
    // An authenticated node needs no request to get past `maxclients`.
    T::open(address, timeout, dialler, host).await.map(T::reserved)
}

/// Connects to the learned address of `host`, if the node there announces `address`.
async fn open_learned<T: Transport>(
    address: &str,
    host: &str,
    credentials: &Credentials,
    timeout: Duration,
) -> Option<T> {
    let found = learned(address)?;
    // A wrong address must fail quickly, but a busy node gets the whole timeout.
    T::open(found, Duration::from_millis(LEARNED_CONNECT_MS), None, host).await.ok()?;
    let mut client: T = open(found, host, credentials, timeout).await.ok()?;
    (addresses::ask_over(&mut client).await?.own == address).then_some(client)
}

async fn open<T: Transport>(
    address: SocketAddr,
    host: &str,
    credentials: &Credentials,
    timeout: Duration,
) -> Result<T, Unreachable> {
    let mut client: T = connect_over(address, host, &credentials.locks.keys(), timeout).await?;
    if let Some(command) = credentials.command() {
        // A server without a password replies with an error, but still serves the next requests.
        unless_denied(client.request(&Vec::from_iter(command.into_iter().map(raw::bytes))).await?)?;
    }
    Ok(client)
}

/// Checks the reply to a login. Protected mode closes the connection after its one reply, so no
/// later request would show the cause.
pub(crate) fn unless_denied(reply: Reply) -> Result<Reply, Unreachable> {
    match reply {
        Reply::Error(text) if text.starts_with("DENIED ") => Err(Unreachable::Denied(text)),
        reply => Ok(reply),
    }
}

/// Sends one request to the node at an address; returns its reply.
pub(crate) fn ask(
    address: &str,
    credentials: &Credentials,
    timeout: Duration,
    words: &[&str],
) -> Result<Reply, Unreachable> {
    let reply = contact(address, credentials, timeout).and_then(|mut it| Ok(it.call(words)?));
    reply.map_err(|error| match &error {
        Unreachable::Other(cause) if crate::tls::Mismatch::is(cause) => {
            let advice = "give this node the cluster's TLS settings, or use another port";
            Unreachable::Other(io::Error::other(format!("{cause}; {advice}")))
        }
        _ => error,
    })
}

/// Like [`contact`], but logs a failure at debug level and returns `None`.
pub(crate) fn try_contact(
    address: &str,
    credentials: &Credentials,
    timeout: Duration,
) -> Option<Client> {
    let unreachable = |error: &Unreachable| log::debug!("cannot reach {address}: {error}");
    contact(address, credentials, timeout).inspect_err(unreachable).ok()
}

/// [`ask`] for tasks. It logs a failure at debug level, and returns `None`.
pub(crate) async fn try_ask(
    address: &str,
    credentials: &Credentials,
    timeout: Duration,
    argv: &[&str],
) -> Option<Reply> {
    let log = |error: Unreachable| log::debug!("no answer from {address}: {error}");
    let client = contact_over::<AsyncClient>(address, credentials, timeout).await;
    client.map_err(log).ok()?.request(argv).await.map_err(|it| log(it.into())).ok()
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    /// The outcome of asking a server that sends these bytes and closes the connection.
    fn heard(bytes: &'static [u8]) -> Result<Reply, Unreachable> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut request = [0; 256];
            assert!(stream.read(&mut request).unwrap() > 0);
            stream.write_all(bytes).unwrap();
        });
        let answer = ask(&address, &Credentials::default(), Duration::from_secs(10), &["PING"]);
        server.join().unwrap();
        answer
    }

    #[test]
    fn errors_describe_what_is_listening_at_an_address() {
        assert_eq!(heard(b"+PONG\r\n").unwrap(), Reply::Simple("PONG".to_owned()));
        let foreign = heard(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap_err();
        assert!(matches!(foreign, Unreachable::Foreign), "{foreign}");
        let closed = heard(b"").unwrap_err();
        assert!(matches!(closed, Unreachable::Closed), "{closed}");
        // Bound but not listening, so that no other process can take the port.
        let silent = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None);
        let silent = silent.unwrap();
        silent.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        let address = silent.local_addr().unwrap().as_socket().unwrap().to_string();
        let absent = contact(&address, &Credentials::default(), Duration::from_secs(10));
        let Err(absent) = absent else { panic!("somebody listens") };
        assert!(absent.is_absence());
        assert_eq!(absent.to_string(), "connection refused");
    }

    #[test]
    fn only_a_name_server_that_answers_shows_that_there_is_no_such_name() {
        let name = |text: &str| Unreachable::Name(io::Error::other(text.to_owned()));
        assert!(name("Name or service not known").is_absence());
        assert!(!name("Temporary failure in name resolution").is_absence());
        assert!(!Unreachable::Silent.is_absence());
    }
}
