//! A small blocking RESP client for occasional requests to a node. It is not built for throughput.

pub(crate) mod url;

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::base::resp::{self, Header};
pub use crate::client::url::{Url, UrlError};
use crate::tls::{Dialler, Mismatch, Stream, is_alert};

/// The longest line and the longest bulk string that are accepted.
const REPLY_BYTES_MAX: usize = 16 << 20;

/// The longest array that is accepted.
const ARRAY_LEN_MAX: usize = 4096;

/// The longest string and the longest array in a reply that holds a key's value.
const DATA_LEN_MAX: usize = u32::MAX as usize;

/// The least timeout for such a reply, and for the writes that store it.
pub(crate) const DATA_TIMEOUT: Duration = Duration::from_secs(60);

/// Bounds the recursion into nested arrays.
const DEPTH_MAX: usize = 32;

/// The first bytes of a connection that a node should serve even if it is at `maxclients`. They are
/// an empty request, which Redis and every release of Mayfly skip without a reply.
pub(crate) const RESERVE_REQUEST: &[u8] = b"*0\r\n";

/// Like [`RESERVE_REQUEST`], for a tool that wants `plain-clients` to apply to it. Other tools, and
/// nodes, deal with one shard at a time.
pub(crate) const PLAIN_RESERVE_REQUEST: &[u8] = b"*0\r\n*0\r\n";

/// Encodes a request.
pub fn encode(args: &[&[u8]]) -> Vec<u8> {
    let mut request = Vec::with_capacity(args.iter().map(|arg| arg.len() + 16).sum());
    append_encoded(args, &mut request);
    request
}

/// Adds a request to a pipeline.
pub(crate) fn append_encoded(args: &[impl AsRef<[u8]>], pipeline: &mut Vec<u8>) {
    let header = |pipeline: &mut Vec<u8>, kind: u8, len: usize| {
        pipeline.push(kind);
        pipeline.extend_from_slice(itoa::Buffer::new().format(len).as_bytes());
        pipeline.extend_from_slice(b"\r\n");
    };
    header(pipeline, b'*', args.len());
    for arg in args.iter().map(AsRef::as_ref) {
        header(pipeline, b'$', arg.len());
        pipeline.extend_from_slice(arg);
        pipeline.extend_from_slice(b"\r\n");
    }
}

pub struct Client {
    stream: BufReader<Stream>,
    /// [`RESERVE_REQUEST`] is to precede the next request.
    asks_for_reserve: bool,
    /// The database that [`Client::pipeline`] has selected.
    database: u64,
    in_flight: Option<InFlight>,
}

/// A pipeline whose replies have not been read.
struct InFlight {
    count: usize,
    /// The reply to SELECT, if the pipeline was not sent because of it.
    refusal: Option<Reply>,
    /// The timeout that applies again afterwards.
    timeout: Duration,
}

/// The kinds of replies that this client understands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Simple(String),
    Error(String),
    Integer(i64),
    Bulk(Vec<u8>),
    Nil,
    Array(Vec<Reply>),
}

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("invalid RESP reply: '{0}'")]
    Protocol(String),
}

impl Client {
    /// Connects to a server. `timeout` also limits each later read and write.
    pub fn connect(address: SocketAddr, timeout: Duration) -> Result<Self, ClientError> {
        Self::connect_with(address, timeout, None, "")
    }

    /// Like [`Client::connect`], but uses TLS with the server name `host` if `dialler` is given.
    #[doc(hidden)]
    pub fn connect_with(
        address: SocketAddr,
        timeout: Duration,
        dialler: Option<&Dialler>,
        host: &str,
    ) -> Result<Self, ClientError> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        stream.set_nodelay(true)?;
        let stream = BufReader::new(Stream::open(stream, dialler, host)?);
        Ok(Self { stream, asks_for_reserve: false, database: 0, in_flight: None })
    }

    /// Uses a socket that is already connected, without TLS.
    pub(crate) fn over(socket: TcpStream) -> Self {
        let stream = BufReader::new(Stream::Plain(socket));
        Self { stream, asks_for_reserve: false, database: 0, in_flight: None }
    }

    /// The rest of the input, for a reply that is not RESP.
    pub(crate) fn into_reader(self) -> impl BufRead {
        self.stream
    }

    /// The bare connection. Precondition: nothing has been received yet.
    pub(crate) fn into_stream(self) -> Stream {
        self.stream.into_inner()
    }

    /// Changes the timeout of each read and write.
    pub(crate) fn with_timeout(self, timeout: Duration) -> Result<Self, ClientError> {
        self.set_timeout(timeout).map(|()| self)
    }

    pub(crate) fn set_timeout(&self, timeout: Duration) -> Result<(), ClientError> {
        let socket = self.socket();
        socket.set_read_timeout(Some(timeout))?;
        Ok(socket.set_write_timeout(Some(timeout))?)
    }

    pub(crate) fn socket(&self) -> &TcpStream {
        self.stream.get_ref().socket()
    }

    /// Makes a node serve this connection even if it is at `maxclients`. Precondition: nothing has
    /// been sent yet.
    pub(crate) fn reserved(self) -> Self {
        Self { asks_for_reserve: true, ..self }
    }

    /// Sends [`PLAIN_RESERVE_REQUEST`]. Precondition: nothing has been sent yet.
    pub(crate) fn ask_for_all_shards(&mut self) -> Result<(), ClientError> {
        self.asks_for_reserve = false;
        self.send_encoded(PLAIN_RESERVE_REQUEST)
    }

    pub fn call(&mut self, args: &[&str]) -> Result<Reply, ClientError> {
        let args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
        self.send(&args)?;
        self.receive()
    }

    /// Sends a request. [`Client::receive`] returns its reply.
    pub fn send(&mut self, args: &[&[u8]]) -> Result<(), ClientError> {
        self.send_encoded(&encode(args))
    }

    /// Sends a pipeline of requests that were built with [`encode`].
    pub fn send_encoded(&mut self, requests: &[u8]) -> Result<(), ClientError> {
        if self.in_flight.is_some() {
            return Err(io::Error::other("the connection is busy with a pipeline").into());
        }
        match std::mem::take(&mut self.asks_for_reserve) {
            true => self.stream.get_mut().write_all(&[RESERVE_REQUEST, requests].concat())?,
            false => self.stream.get_mut().write_all(requests)?,
        }
        Ok(())
    }

    /// Returns the reply to the oldest unanswered request.
    pub fn receive(&mut self) -> Result<Reply, ClientError> {
        Reply::read(&mut self.stream)
    }

    /// Like [`Client::receive`], for a reply of any size.
    pub(crate) fn receive_data(&mut self) -> Result<Reply, ClientError> {
        Reply::read_data(&mut self.stream)
    }

    /// Runs encoded requests whose replies may be large or slow. If the database cannot be
    /// selected, each gets that error.
    pub(crate) fn pipeline(
        &mut self,
        database: u64,
        requests: &[Vec<u8>],
    ) -> Result<Vec<Reply>, ClientError> {
        self.begin_pipeline(database, &requests.concat(), requests.len())?;
        self.end_pipeline()
    }

    /// The first half of [`Client::pipeline`]. Other requests fail until it has ended.
    pub(crate) fn begin_pipeline(
        &mut self,
        database: u64,
        requests: &[u8],
        count: usize,
    ) -> Result<(), ClientError> {
        let mut refusal = None;
        if database != self.database {
            match self.call(&["SELECT", &database.to_string()])? {
                error @ Reply::Error(_) => refusal = Some(error),
                _ => self.database = database,
            }
        }
        let timeout = self.socket().read_timeout()?.unwrap_or(DATA_TIMEOUT);
        self.set_timeout(timeout.max(DATA_TIMEOUT))?;
        self.send_encoded(if refusal.is_none() { requests } else { &[] })?;
        self.in_flight = Some(InFlight { count, refusal, timeout });
        Ok(())
    }

    /// Returns the replies to [`Client::begin_pipeline`].
    pub(crate) fn end_pipeline(&mut self) -> Result<Vec<Reply>, ClientError> {
        let lost = || io::Error::other("the connection of a pipeline was lost");
        let InFlight { count, refusal, timeout } = self.in_flight.take().ok_or_else(lost)?;
        let replies = match refusal {
            Some(error) => Ok(vec![error; count]),
            None => (0..count).map(|_| self.receive_data()).collect(),
        };
        self.set_timeout(timeout).and(replies)
    }
}

impl Reply {
    /// The first reply in `input` and its length, or `None` if it is incomplete.
    pub(crate) fn parse(input: &[u8]) -> Result<Option<(Self, usize)>, ClientError> {
        // The limit bounds the caller's buffer.
        let may_grow = input.len() <= 2 * REPLY_BYTES_MAX;
        if may_grow && resp::reply_len(input) == Err(resp::Error::Incomplete) {
            return Ok(None);
        }
        let mut rest = input;
        Ok(Some((Self::read(&mut rest)?, input.len() - rest.len())))
    }

    fn read(input: &mut impl BufRead) -> Result<Self, ClientError> {
        Self::read_within(input, 0, (REPLY_BYTES_MAX, ARRAY_LEN_MAX))
    }

    /// Reads a reply that can be as large as a key's value.
    pub(crate) fn read_data(input: &mut impl BufRead) -> Result<Self, ClientError> {
        Self::read_within(input, 0, (DATA_LEN_MAX, DATA_LEN_MAX))
    }

    fn read_within(
        input: &mut impl BufRead,
        depth: usize,
        limits @ (bytes_max, len_max): (usize, usize),
    ) -> Result<Self, ClientError> {
        let mut line = Vec::new();
        input.by_ref().take(REPLY_BYTES_MAX as u64).read_until(b'\n', &mut line)?;
        let invalid = || match line.strip_suffix(b"\r\n") {
            None if line.is_empty() || is_alert(&line) => truncated(&line),
            text => ClientError::Protocol(printable(text.unwrap_or(&line))),
        };
        Ok(match Header::parse(&line).ok_or_else(invalid)? {
            Header::Simple(text) => Self::Simple(printable(text)),
            Header::Error(text) => Self::Error(printable(text)),
            Header::Integer(text) => Self::Integer(printable(text).parse().map_err(|_| invalid())?),
            Header::Nil if matches!(line[0], b'$' | b'*') => Self::Nil,
            Header::Bulk(len) if len <= bytes_max => {
                let mut bytes = Vec::with_capacity(len.min(REPLY_BYTES_MAX) + 2);
                if input.by_ref().take(len as u64 + 2).read_to_end(&mut bytes)? < len + 2 {
                    return Err(truncated(&[]));
                }
                bytes.truncate(len);
                Self::Bulk(bytes)
            }
            Header::Array(count) if count <= len_max && depth < DEPTH_MAX => Self::Array(
                (0..count)
                    .map(|_| Self::read_within(input, depth + 1, limits))
                    .collect::<Result<_, _>>()?,
            ),
            _ => return Err(invalid()),
        })
    }
}

/// The error for a connection that was closed after the incomplete reply `input`.
pub(crate) fn truncated(input: &[u8]) -> ClientError {
    ClientError::Io(match is_alert(input) {
        true => io::Error::other(Mismatch::NeedsTls),
        false => io::ErrorKind::UnexpectedEof.into(),
    })
}

/// Replaces terminal control characters, since the text may be printed.
fn printable(text: &[u8]) -> String {
    String::from_utf8_lossy(text).replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    /// Answers the first request with `reply`, and returns the request.
    fn call(args: &[&str], reply: &'static [u8]) -> (String, Result<Reply, ClientError>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut request = [0; 256];
            let length = stream.read(&mut request).unwrap();
            stream.write_all(reply).unwrap();
            String::from_utf8(request[..length].to_vec()).unwrap()
        });
        let mut client = Client::connect(address, Duration::from_secs(10)).unwrap();
        let reply = client.call(args);
        (server.join().unwrap(), reply)
    }

    #[test]
    fn a_request_is_an_array_of_bulk_strings() {
        let (request, reply) = call(&["GET", "käse"], b"$-1\r\n");
        assert_eq!(request, "*2\r\n$3\r\nGET\r\n$5\r\nk\u{e4}se\r\n");
        assert_eq!(reply.unwrap(), Reply::Nil);
    }

    #[test]
    fn every_simple_reply_is_understood() {
        for (bytes, expected) in [
            (&b"+OK\r\n"[..], Reply::Simple("OK".into())),
            (b"-ERR no\r\n", Reply::Error("ERR no".into())),
            (b"-ERR \x1b[2J\r\n", Reply::Error("ERR  [2J".into())),
            (b":-7\r\n", Reply::Integer(-7)),
            (b"*-1\r\n", Reply::Nil),
            (b"*2\r\n:1\r\n$-1\r\n", Reply::Array(vec![Reply::Integer(1), Reply::Nil])),
            (b"$0\r\n\r\n", Reply::Bulk(Vec::new())),
            (b"$4\r\na\r\nb\r\n", Reply::Bulk(b"a\r\nb".to_vec())),
        ] {
            assert_eq!(call(&["PING"], bytes).1.unwrap(), expected);
            assert!((0..bytes.len()).all(|len| Reply::parse(&bytes[..len]).unwrap().is_none()));
            assert_eq!(Reply::parse(&bytes.repeat(2)).unwrap(), Some((expected, bytes.len())));
        }
    }

    #[test]
    fn broken_replies_are_errors() {
        for bytes in
            [&b""[..], b"+OK", b"?\r\n", b"$x\r\n", b"$-2\r\n", b"$99999999999\r\n", b"\r\n"]
        {
            assert!(call(&["PING"], bytes).1.is_err(), "{bytes:?}");
        }
        assert!(Reply::read(&mut &b"*1\r\n".repeat(1 << 20)[..]).is_err());
        let (_, reply) = call(&["PING"], b"$5\r\nab");
        assert!(matches!(reply, Err(ClientError::Io(_))));
    }
}
