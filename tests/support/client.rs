//! A blocking client that returns replies unconverted. It supports RESP2, RESP3, pipelines and raw
//! bytes.

use std::fmt;
use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpStream, ToSocketAddrs};
use std::str::FromStr;
use std::time::Duration;

use crate::resp;
use crate::wait::{self, LONG};

/// Timeout for each reply. It leaves room for a leader election.
const REPLY_TIME: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Simple(String),
    Error(String),
    Integer(i64),
    Bulk(Vec<u8>),
    Array(Vec<Value>),
    /// RESP3's map as its flat list of keys and values.
    Map(Vec<Value>),
    Null,
    /// Any other RESP3 scalar: its type byte and text.
    Other(u8, String),
}

impl Value {
    pub fn bulk(text: &str) -> Self {
        Value::Bulk(text.as_bytes().to_vec())
    }

    pub fn error(text: &str) -> Self {
        Value::Error(text.into())
    }

    fn from_exact(value: resp::Value) -> io::Result<Self> {
        let text = |bytes| String::from_utf8(bytes).map_err(|error| resp::bad(error.as_bytes()));
        Ok(match value {
            resp::Value::Null(_) | resp::Value::Line(b'_', _) => Value::Null,
            resp::Value::Line(b':', _) => Value::Integer(value.integer().unwrap()),
            resp::Value::Line(b'+', bytes) => Value::Simple(text(bytes)?),
            resp::Value::Line(b'-', bytes) => Value::Error(text(bytes)?),
            resp::Value::Line(kind, bytes) => Value::Other(kind, text(bytes)?),
            resp::Value::Text(_, bytes) => Value::Bulk(bytes),
            resp::Value::Many(kind, values) => {
                let values = values.into_iter().map(Self::from_exact).collect::<Result<_, _>>()?;
                if kind == b'%' { Value::Map(values) } else { Value::Array(values) }
            }
        })
    }

    /// Fails unless this is an array.
    #[track_caller]
    pub fn elements(&self) -> &[Value] {
        let Value::Array(elements) = self else { panic!("not an array: {self:?}") };
        elements
    }

    pub fn ok() -> Self {
        Value::Simple("OK".into())
    }

    /// The text of a string, status, error or integer.
    pub fn text(&self) -> String {
        match self {
            Value::Simple(text) | Value::Error(text) | Value::Other(_, text) => text.clone(),
            Value::Integer(number) => number.to_string(),
            Value::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            Value::Array(_) | Value::Map(_) | Value::Null => format!("{self:?}"),
        }
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Value::Integer(number)
    }
}

pub struct Client {
    pub(crate) stream: BufReader<TcpStream>,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client of {:?}", self.stream.get_ref().peer_addr())
    }
}

impl Client {
    pub fn try_connect(port: u16) -> io::Result<Self> {
        Self::try_connect_to((Ipv4Addr::LOCALHOST, port))
    }

    pub fn try_connect_to(address: impl ToSocketAddrs) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(REPLY_TIME))?;
        stream.set_write_timeout(Some(REPLY_TIME))?;
        Ok(Self { stream: BufReader::with_capacity(4096, stream) })
    }

    /// Sets the read timeout. After a timeout the connection is unusable, since the reply may still
    /// arrive.
    pub fn set_timeout(&self, time: Duration) -> io::Result<()> {
        self.stream.get_ref().set_read_timeout(Some(time))
    }

    pub fn socket(&self) -> &TcpStream {
        self.stream.get_ref()
    }

    pub fn connect(port: u16) -> Self {
        Self::try_connect(port).unwrap_or_else(|error| panic!("connect to {port}: {error}"))
    }

    /// Connects as soon as the server listens.
    pub fn wait_for_port(port: u16) -> Self {
        wait::until(&format!("a server at {port}"), LONG, || Self::try_connect(port).ok())
    }

    /// Sends one command, split into arguments at single spaces, and returns its reply.
    pub fn call(&mut self, command: &str) -> Value {
        self.try_call(command).unwrap_or_else(|error| panic!("{command}: {error}"))
    }

    pub fn try_call(&mut self, command: &str) -> io::Result<Value> {
        self.send(&encode_line(command))?;
        self.receive()
    }

    /// Sends one command with binary-safe arguments.
    pub fn call_argv(&mut self, words: &[&[u8]]) -> Value {
        self.send(&encode(words)).unwrap();
        self.receive().unwrap()
    }

    /// Sends all commands at once, then reads all replies.
    pub fn pipeline(&mut self, commands: &[String]) -> io::Result<Vec<Value>> {
        self.send(&commands.iter().map(|it| encode_line(it)).collect::<Vec<_>>().concat())?;
        commands.iter().map(|_| self.receive()).collect()
    }

    /// Sends one command, whose reply is read later.
    pub fn send_command(&mut self, command: &str) {
        self.send(&encode_line(command)).unwrap();
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(bytes)
    }

    /// Shuts down the write side; replies can still be read. The node may already have closed the
    /// connection because of an earlier request, which is not an error.
    pub fn finish_sending(&mut self) {
        match self.stream.get_ref().shutdown(Shutdown::Write) {
            Err(error) if error.kind() != ErrorKind::NotConnected => panic!("shutdown: {error}"),
            _ => {}
        }
    }

    pub fn receive(&mut self) -> io::Result<Value> {
        Value::from_exact(resp::read(&mut self.stream)?)
    }

    /// Reads until the server closes or resets the connection.
    pub fn read_to_end(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        match self.stream.read_to_end(&mut bytes) {
            Ok(_) => bytes,
            Err(error) if error.kind() == ErrorKind::ConnectionReset => bytes,
            Err(error) => panic!("the connection was not closed: {error}"),
        }
    }

    /// Repeats a command until it has this reply.
    #[track_caller]
    pub fn wait_for_reply(&mut self, command: &str, reply: &Value) {
        wait::until_true(&format!("{command}: {reply:?}"), LONG, || self.call(command) == *reply);
    }

    /// Waits until a field of INFO has this value.
    #[track_caller]
    pub fn wait_for(&mut self, name: &str, value: &str) {
        let what = format!("{name}:{value} for the {self:?}");
        wait::until_true(&what, LONG, || self.info(name).as_deref() == Some(value));
    }

    /// A numeric field of INFO.
    #[track_caller]
    pub fn number<T: FromStr>(&mut self, name: &str) -> T {
        self.info(name).and_then(|text| text.parse().ok()).expect(name)
    }

    /// A field of INFO from any section.
    pub fn info(&mut self, name: &str) -> Option<String> {
        let text = self.try_call("INFO everything").ok()?.text();
        let found = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        found.map(|value| value.trim_end().to_owned())
    }
}

pub fn encode(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    resp::encode(words, &mut bytes);
    bytes
}

/// Encodes a command whose arguments are separated by single spaces.
pub fn encode_line(command: &str) -> Vec<u8> {
    encode(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

/// Sends a command on a new connection. `None` if the server does not answer.
pub fn try_call(port: u16, command: &str) -> Option<Value> {
    Client::try_connect(port).ok()?.try_call(command).ok()
}

/// A field of INFO, or `None` if it is missing or the server does not answer.
pub fn info(port: u16, name: &str) -> Option<String> {
    Client::try_connect(port).ok()?.info(name)
}
