//! A RESP client for tasks, and the interface that it shares with the blocking [`Client`].

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use super::{Direction, Pollable, timeout, unblock};
use crate::client::{self, Client, ClientError, RESERVE_REQUEST, Reply};
use crate::net::resolve::look_up;
use crate::tls::{Dialler, Mismatch, Refusal, Session};

/// The most that is read in one turn.
const READ_BYTES: usize = 32 << 10;

/// The most that is encrypted in one turn.
const SEALED_BYTES: usize = 128 << 10;

/// A shorter request is written at once, without giving the other tasks a turn.
const SMALL_BYTES: usize = 16 << 10;

type Result<T = ()> = std::result::Result<T, ClientError>;

/// Lets tasks and threads share the code that contacts a node. The methods are those of [`Client`],
/// whose futures block instead of waiting.
pub(crate) trait Transport: Sized {
    /// The outer error says that the lookup could not start.
    async fn look_up(address: &str) -> io::Result<io::Result<Vec<SocketAddr>>>;
    async fn open(
        to: SocketAddr,
        limit: Duration,
        tls: Option<&Dialler>,
        host: &str,
    ) -> Result<Self>;
    fn over(socket: TcpStream, limit: Duration) -> Result<Self>;
    fn reserved(self) -> Self;
    fn set_timeout(&mut self, limit: Duration) -> Result;
    fn socket(&self) -> &TcpStream;
    async fn send_encoded(&mut self, requests: &[u8]) -> Result;
    async fn receive(&mut self) -> Result<Reply>;

    async fn request(&mut self, argv: &[impl AsRef<[u8]>]) -> Result<Reply> {
        let argv: Vec<&[u8]> = argv.iter().map(AsRef::as_ref).collect();
        self.send_encoded(&client::encode(&argv)).await?;
        self.receive().await
    }

    /// Whether the server has neither sent anything nor closed the connection since its last reply.
    fn is_idle(&self) -> bool {
        use rustix::net::{RecvFlags, recv};
        let peeked = recv(self.socket(), &mut [0], RecvFlags::PEEK | RecvFlags::DONTWAIT);
        peeked == Err(rustix::io::Errno::WOULDBLOCK)
    }
}

impl Transport for Client {
    async fn look_up(address: &str) -> io::Result<io::Result<Vec<SocketAddr>>> {
        Ok(look_up(address))
    }

    async fn open(
        to: SocketAddr,
        limit: Duration,
        tls: Option<&Dialler>,
        host: &str,
    ) -> Result<Self> {
        Client::connect_with(to, limit, tls, host)
    }

    fn over(socket: TcpStream, limit: Duration) -> Result<Self> {
        Client::over(socket).with_timeout(limit)
    }

    fn reserved(self) -> Self {
        Client::reserved(self)
    }

    fn set_timeout(&mut self, limit: Duration) -> Result {
        Client::set_timeout(self, limit)
    }

    fn socket(&self) -> &TcpStream {
        Client::socket(self)
    }

    async fn send_encoded(&mut self, requests: &[u8]) -> Result {
        Client::send_encoded(self, requests)
    }

    async fn receive(&mut self) -> Result<Reply> {
        Client::receive(self)
    }
}

/// It must not be used again after an error, or after one of its futures has been dropped early.
pub(crate) struct AsyncClient {
    socket: Pollable<TcpStream>,
    tls: Option<Session>,
    /// The timeout for each read and write.
    limit: Duration,
    /// Plaintext that has not been parsed yet.
    input: Vec<u8>,
    asks_for_reserve: bool,
}

/// The connection of an [`AsyncClient`], for a ring to take over.
pub(crate) struct Detached {
    pub(crate) socket: Socket,
    pub(crate) tls: Option<Session>,
    /// What has been received after the last reply.
    pub(crate) input: Vec<u8>,
}

impl Transport for AsyncClient {
    async fn look_up(address: &str) -> io::Result<io::Result<Vec<SocketAddr>>> {
        if let Ok(literal) = address.parse() {
            return Ok(Ok(vec![literal]));
        }
        let address = address.to_owned();
        unblock("resolve", move || look_up(&address)).await
    }

    async fn open(
        to: SocketAddr,
        limit: Duration,
        tls: Option<&Dialler>,
        host: &str,
    ) -> Result<Self> {
        let socket = Socket::new(Domain::for_address(to), Type::STREAM.nonblocking(), None)?;
        socket.set_tcp_nodelay(true)?;
        if let Err(error) = socket.connect(&to.into())
            && error.raw_os_error() != Some(libc::EINPROGRESS)
        {
            return Err(error.into());
        }
        let mut client = Self::over(socket.into(), limit)?;
        let connected = |socket: &TcpStream| match socket.peer_addr() {
            Ok(_) => Ok(()),
            Err(_) => Err(socket.take_error()?.unwrap_or(ErrorKind::WouldBlock.into())),
        };
        client.io(Direction::Write, connected).await?;
        client.tls = tls.map(|dialler| dialler.session(host));
        client.handshake().await.map_err(explain_handshake)?;
        Ok(client)
    }

    fn over(socket: TcpStream, limit: Duration) -> Result<Self> {
        socket.set_nonblocking(true)?;
        let socket = Pollable::new(socket)?;
        Ok(Self { socket, tls: None, limit, input: Vec::new(), asks_for_reserve: false })
    }

    fn reserved(self) -> Self {
        Self { asks_for_reserve: true, ..self }
    }

    fn set_timeout(&mut self, limit: Duration) -> Result {
        self.limit = limit;
        Ok(())
    }

    fn socket(&self) -> &TcpStream {
        self.socket.get()
    }

    async fn send_encoded(&mut self, requests: &[u8]) -> Result {
        let first = std::mem::take(&mut self.asks_for_reserve);
        let first = first.then(|| [RESERVE_REQUEST, requests].concat());
        let requests = first.as_deref().unwrap_or(requests);
        if self.tls.is_none() {
            return Ok(self.write(requests).await?);
        }
        for piece in requests.chunks(SEALED_BYTES) {
            self.tls.iter_mut().for_each(|tls| tls.seal(&[IoSlice::new(piece)]));
            self.write_records().await?;
        }
        Ok(())
    }

    async fn receive(&mut self) -> Result<Reply> {
        loop {
            if let Some((reply, len)) = Reply::parse(&self.input)? {
                // An idle connection keeps no buffer.
                self.input = self.input[len..].to_vec();
                return Ok(reply);
            }
            if !self.read().await? {
                return Err(client::truncated(&self.input));
            }
        }
    }
}

impl AsyncClient {
    pub(crate) fn detach(self) -> io::Result<Detached> {
        let socket = self.socket.get().try_clone()?.into();
        Ok(Detached { socket, tls: self.tls, input: self.input })
    }

    /// Like a blocking socket, fails with `WouldBlock` at the timeout.
    async fn io<R>(
        &mut self,
        direction: Direction,
        mut call: impl FnMut(&TcpStream) -> io::Result<R>,
    ) -> io::Result<R> {
        let outcome = timeout(self.limit, self.socket.io(direction, &mut call)).await;
        // If it was this thread that stalled, the other side is not to blame.
        outcome.unwrap_or_else(|| call(self.socket.get()))
    }

    async fn handshake(&mut self) -> io::Result<()> {
        loop {
            self.write_records().await?;
            if self.tls.as_ref().is_none_or(Session::is_established) {
                return Ok(());
            }
            if !self.read().await? {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Adds to the input. Returns false at its end.
    async fn read(&mut self) -> io::Result<bool> {
        let read = |mut socket: &TcpStream| {
            let mut buffer = [0; READ_BYTES];
            socket.read(&mut buffer).map(|len| buffer[..len].to_vec())
        };
        let bytes = self.io(Direction::Read, read).await?;
        let Some(tls) = &mut self.tls else {
            self.input.extend_from_slice(&bytes);
            return Ok(!bytes.is_empty());
        };
        let is_open = !bytes.is_empty() && !tls.has_ended();
        if let Err(refusal) = tls.receive(&bytes, &mut self.input) {
            // The alert lets the other side log the reason.
            let _ = self.write_records().await;
            return Err(io::Error::other(refusal));
        }
        Ok(is_open)
    }

    async fn write_records(&mut self) -> io::Result<()> {
        let mut records = Vec::new();
        self.tls.iter_mut().for_each(|tls| tls.take_records(&mut records));
        self.write(&records).await
    }

    async fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        if (1..SMALL_BYTES).contains(&bytes.len()) {
            match self.socket.get().write(bytes) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                written => bytes = &bytes[written?..],
            }
        }
        while !bytes.is_empty() {
            let written = self.io(Direction::Write, |mut socket| socket.write(bytes)).await?;
            bytes = &bytes[written..];
        }
        Ok(())
    }
}

fn explain_handshake(error: io::Error) -> io::Error {
    let not_a_record = rustls::Error::from(rustls::InvalidMessage::InvalidContentType);
    match (error.kind(), error.get_ref().and_then(|it| it.downcast_ref())) {
        (ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset, _) => {
            io::Error::other(Refusal::Closed)
        }
        (_, Some(Refusal::Tls(it))) if *it == not_a_record => io::Error::other(Mismatch::NoTls),
        _ => error,
    }
}
