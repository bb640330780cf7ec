//! A small blocking RESP client for occasional requests to a node. It is not built for throughput.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::tls::{Dialler, Mismatch, Stream, is_alert};

/// The longest line and the longest bulk string that are accepted.
const REPLY_BYTES_MAX: u64 = 16 << 20;

/// The longest array that is accepted.
const ARRAY_LEN_MAX: i64 = 4096;

/// The first bytes of a connection that a node should serve even if it is at `maxclients`. They are
/// an empty request, which Redis and every release of Mayfly skip without a reply.
pub(crate) const RESERVE_REQUEST: &[u8] = b"*0\r\n";

/// Encodes a request.
pub fn encode(words: &[&[u8]]) -> Vec<u8> {
    let mut request = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        request.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        request.extend_from_slice(word);
        request.extend_from_slice(b"\r\n");
    }
    request
}

pub struct Client {
    stream: BufReader<Stream>,
    /// [`RESERVE_REQUEST`] is to precede the next request.
    asks_for_reserve: bool,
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
        Ok(Self { stream, asks_for_reserve: false })
    }

    /// Uses a socket that is already connected, without TLS.
    pub(crate) fn over(socket: TcpStream) -> Self {
        Self { stream: BufReader::new(Stream::Plain(socket)), asks_for_reserve: false }
    }

    /// The rest of the input, for a reply that is not RESP.
    pub(crate) fn into_reader(self) -> impl BufRead {
        self.stream
    }

    /// Changes the timeout of each read and write.
    pub(crate) fn with_timeout(self, timeout: Duration) -> Result<Self, ClientError> {
        self.set_timeout(timeout).map(|()| self)
    }

    pub(crate) fn set_timeout(&self, timeout: Duration) -> Result<(), ClientError> {
        let socket = self.stream.get_ref().socket();
        socket.set_read_timeout(Some(timeout))?;
        Ok(socket.set_write_timeout(Some(timeout))?)
    }

    /// Whether the server has neither sent anything nor closed the connection since its last reply.
    pub(crate) fn is_idle(&self) -> bool {
        let socket = socket2::SockRef::from(self.stream.get_ref().socket());
        let flags = libc::MSG_PEEK | libc::MSG_DONTWAIT;
        let peeked = socket.recv_with_flags(&mut [MaybeUninit::uninit()], flags);
        peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Makes a node serve this connection even if it is at `maxclients`. Precondition: nothing has
    /// been sent yet.
    pub(crate) fn reserved(self) -> Self {
        Self { asks_for_reserve: true, ..self }
    }

    pub fn call(&mut self, words: &[&str]) -> Result<Reply, ClientError> {
        let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        self.send(&words)?;
        self.receive()
    }

    /// Sends a request. [`Client::receive`] returns its reply.
    pub fn send(&mut self, words: &[&[u8]]) -> Result<(), ClientError> {
        self.send_encoded(&encode(words))
    }

    /// Sends a pipeline of requests that were built with [`encode`].
    pub fn send_encoded(&mut self, requests: &[u8]) -> Result<(), ClientError> {
        match std::mem::take(&mut self.asks_for_reserve) {
            true => self.stream.get_mut().write_all(&[RESERVE_REQUEST, requests].concat())?,
            false => self.stream.get_mut().write_all(requests)?,
        }
        Ok(())
    }

    /// Returns the reply to the oldest unanswered request.
    pub fn receive(&mut self) -> Result<Reply, ClientError> {
        self.reply()
    }

    fn reply(&mut self) -> Result<Reply, ClientError> {
        let line = self.line()?;
        let unknown = || ClientError::Protocol(line.clone());
        let number = |text: &str| text.parse::<i64>().map_err(|_| unknown());
        match line.split_at_checked(1) {
            Some(("+", text)) => Ok(Reply::Simple(text.to_owned())),
            Some(("-", text)) => Ok(Reply::Error(text.to_owned())),
            Some((":", text)) => Ok(Reply::Integer(number(text)?)),
            Some(("$", text)) => match number(text)? {
                -1 => Ok(Reply::Nil),
                length => {
                    let length = u64::try_from(length).map_err(|_| unknown())?;
                    if length > REPLY_BYTES_MAX {
                        return Err(unknown());
                    }
                    self.bulk(length as usize).map(Reply::Bulk)
                }
            },
            Some(("*", text)) => match number(text)? {
                count @ 0..=ARRAY_LEN_MAX => (0..count).map(|_| self.reply()).collect(),
                _ => Err(unknown()),
            }
            .map(Reply::Array),
            _ => Err(unknown()),
        }
    }

    fn line(&mut self) -> Result<String, ClientError> {
        let mut line = String::new();
        (&mut self.stream).take(REPLY_BYTES_MAX).read_line(&mut line)?;
        // The line may be printed, so strip terminal control characters.
        let shown = |text: &str| text.replace(char::is_control, " ");
        match line.strip_suffix("\r\n") {
            Some(text) => Ok(shown(text)),
            None if is_alert(line.as_bytes()) => Err(io::Error::other(Mismatch::NeedsTls).into()),
            None if line.is_empty() => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            None => Err(ClientError::Protocol(shown(&line))),
        }
    }

    fn bulk(&mut self, length: usize) -> Result<Vec<u8>, ClientError> {
        let mut bytes = vec![0; length + 2];
        self.stream.read_exact(&mut bytes)?;
        bytes.truncate(length);
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    /// Answers the first request with `reply`, and returns the request.
    fn call(words: &[&str], reply: &'static [u8]) -> (String, Result<Reply, ClientError>) {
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
        let reply = client.call(words);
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
            (b"$0\r\n\r\n", Reply::Bulk(Vec::new())),
            (b"$4\r\na\r\nb\r\n", Reply::Bulk(b"a\r\nb".to_vec())),
        ] {
            assert_eq!(call(&["PING"], bytes).1.unwrap(), expected);
        }
    }

    #[test]
    fn broken_replies_are_errors() {
        for bytes in
            [&b""[..], b"+OK", b"?\r\n", b"$x\r\n", b"$-2\r\n", b"$99999999999\r\n", b"\r\n"]
        {
            assert!(call(&["PING"], bytes).1.is_err(), "{bytes:?}");
        }
        let (_, reply) = call(&["PING"], b"$5\r\nab");
        assert!(matches!(reply, Err(ClientError::Io(_))));
    }
}
