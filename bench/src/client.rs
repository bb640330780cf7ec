//! The benchmarks' view of [`mayfly::client`]: pipelines, replies as text, and errors that name the
//! port.

use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use mayfly::client::{self, Reply};
use mayfly::tls::Dialler;
use mayfly_loadgen::protocol::server::info_field;

use crate::error::{Error, Result};

pub const TIMEOUT: Duration = Duration::from_secs(30);

/// The password and the cluster secret of servers that have one. They listen only on loopback.
pub const SECRET: &str = "only-for-the-servers-of-a-benchmark";

static USES_PASSWORD: AtomicBool = AtomicBool::new(false);

/// Makes all later connections log in, and all later Redis servers require that.
pub fn use_password() {
    USES_PASSWORD.store(true, Relaxed);
}

pub fn password() -> Option<&'static str> {
    USES_PASSWORD.load(Relaxed).then_some(SECRET)
}

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("port {port}: {source}")]
    Io { port: u16, source: std::io::Error },
    #[error("port {port} closed the connection")]
    Closed { port: u16 },
    #[error("port {port} answered '{text}'")]
    Refused { port: u16, text: String },
    #[error("port {port} gave an unexpected reply: '{line}'")]
    Unexpected { port: u16, line: String },
}

impl ClientError {
    fn at(port: u16, error: client::ClientError) -> Self {
        match error {
            client::ClientError::Io(source) if source.kind() == ErrorKind::UnexpectedEof => {
                Self::Closed { port }
            }
            client::ClientError::Io(source) => Self::Io { port, source },
            client::ClientError::Protocol(line) => Self::Unexpected { port, line },
        }
    }
}

pub struct Client {
    port: u16,
    connection: client::Client,
    request: Vec<u8>,
}

impl Client {
    pub fn connect(port: u16) -> Result<Self, ClientError> {
        Self::connect_with(port, None)
    }

    /// Uses TLS if `dialler` is given.
    pub fn connect_with(port: u16, dialler: Option<&Dialler>) -> Result<Self, ClientError> {
        let address = (Ipv4Addr::LOCALHOST, port).into();
        let connection = client::Client::connect_with(address, TIMEOUT, dialler, "localhost")
            .map_err(|error| ClientError::at(port, error))?;
        let mut client = Self { port, connection, request: Vec::new() };
        if let Some(password) = password() {
            client.call(&["AUTH", password])?;
        }
        Ok(client)
    }

    /// Sends one command and returns its reply as text; an error reply is an error.
    pub fn call(&mut self, args: &[&str]) -> Result<String, ClientError> {
        self.queue(args);
        self.send()?;
        self.receive()
    }

    /// Like [`Client::call`], for a reply that is a binary string.
    pub fn call_for_bytes(&mut self, args: &[&str]) -> Result<Vec<u8>, ClientError> {
        self.queue(args);
        self.send()?;
        self.receive_bytes()
    }

    pub fn receive_bytes(&mut self) -> Result<Vec<u8>, ClientError> {
        match self.connection.receive().map_err(|error| ClientError::at(self.port, error))? {
            Reply::Bulk(bytes) => Ok(bytes),
            other => Err(ClientError::Unexpected { port: self.port, line: format!("{other:?}") }),
        }
    }

    /// Queues a command for [`Client::send`].
    pub fn queue(&mut self, args: &[&str]) {
        self.queue_bytes(args);
    }

    pub fn queue_bytes(&mut self, args: &[impl AsRef<[u8]>]) {
        let arguments: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        self.request.extend(client::encode(&arguments));
    }

    pub fn send(&mut self) -> Result<(), ClientError> {
        let sent = self.connection.send_encoded(&self.request);
        self.request.clear();
        sent.map_err(|error| ClientError::at(self.port, error))
    }

    /// Sends commands that are already encoded, bypassing the queue.
    pub fn send_encoded(&mut self, request: &[u8]) -> Result<(), ClientError> {
        self.connection.send_encoded(request).map_err(|error| ClientError::at(self.port, error))
    }

    /// Reads one reply as text. A null is empty, and the elements of an array are joined with
    /// spaces.
    pub fn receive(&mut self) -> Result<String, ClientError> {
        let reply = self.connection.receive().map_err(|error| ClientError::at(self.port, error))?;
        text_of(reply).map_err(|text| ClientError::Refused { port: self.port, text })
    }

    /// The fields of an INFO section.
    pub fn info(&mut self, section: &str) -> Result<Info, ClientError> {
        Ok(Info(self.call(&["INFO", section])?))
    }
}

/// A number in a section of a server's INFO.
pub fn count(port: u16, section: &str, field: &'static str) -> Result<u64> {
    Client::connect(port)?.info(section)?.count(field).ok_or(Error::NoField(port, field))
}

fn text_of(reply: Reply) -> Result<String, String> {
    match reply {
        Reply::Simple(text) => Ok(text),
        Reply::Error(text) => Err(text),
        Reply::Integer(number) => Ok(number.to_string()),
        Reply::Bulk(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Reply::Nil => Ok(String::new()),
        Reply::Array(elements) => {
            let elements: Result<Vec<String>, String> = elements.into_iter().map(text_of).collect();
            Ok(elements?.join(" "))
        }
    }
}

/// The reply to INFO.
pub struct Info(pub String);

impl From<&str> for Info {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl Info {
    pub fn field(&self, name: &str) -> Option<&str> {
        info_field(&self.0, name)
    }

    /// A field that is a count.
    pub fn count(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }

    /// The first field whose name contains `part`, as `name:value`.
    pub fn line_naming(&self, part: &str) -> Option<&str> {
        self.lines_naming(part).next()
    }

    /// All fields whose names contain `part`, each as `name:value`.
    pub fn lines_naming(&self, part: &str) -> impl Iterator<Item = &str> {
        self.0
            .lines()
            .map(str::trim_end)
            .filter(move |line| line.split_once(':').is_some_and(|(name, _)| name.contains(part)))
    }
}

#[test]
fn info_fields_are_found_by_whole_name() {
    let info = Info::from("# Raft\r\nraft_role:leader\r\nraft_role_x:7\r\nlayout:one core\r\n");
    assert_eq!(info.field("raft_role"), Some("leader"));
    assert_eq!(info.field("role"), None);
    assert_eq!((info.count("raft_role"), info.count("raft_role_x")), (None, Some(7)));
    assert_eq!(info.line_naming("lay"), Some("layout:one core"));
}
