//! The floor's leader: one thread that forwards the input of each epoll pass in one write per
//! follower.

use std::collections::{HashMap, VecDeque};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};

use super::requests::Requests;
use super::{Ack, BUFFER_BYTES};

const OK: &[u8] = b"+OK\r\n";

/// The followers' tokens are their positions. Those of clients count down from this one.
const LISTENER: Token = Token(usize::MAX);

struct Leader {
    poll: Poll,
    followers: Vec<Follower>,
    clients: HashMap<Token, (TcpStream, Requests)>,
    last_token: Token,
    /// Input to forward. When it is full, it is forwarded before the pass ends.
    batch: Vec<u8>,
    batch_len: usize,
    /// Bytes read from all clients so far.
    offset: u64,
    /// Bounded by the followers' socket buffers, since forwarding blocks when those are full.
    pending: VecDeque<Pending>,
    replies: Vec<u8>,
}

struct Follower {
    link: TcpStream,
    /// Received bytes that are less than a whole acknowledgement.
    partial: Vec<u8>,
    acknowledged: u64,
}

/// Requests that are answered when a follower has acknowledged `offset`.
struct Pending {
    client: Token,
    requests: usize,
    offset: u64,
}

/// Returns only with an error, such as the loss of a follower.
pub fn run(listener: TcpListener, links: Vec<TcpStream>) -> io::Result<()> {
    let mut leader = Leader {
        poll: Poll::new()?,
        followers: Vec::new(),
        clients: HashMap::new(),
        last_token: LISTENER,
        batch: vec![0; BUFFER_BYTES],
        batch_len: 0,
        offset: 0,
        pending: VecDeque::new(),
        replies: Vec::new(),
    };
    listener.set_nonblocking(true)?;
    leader.watch(&listener, LISTENER)?;
    for link in links {
        leader.adopt(&link, Token(leader.followers.len()))?;
        leader.followers.push(Follower { link, partial: Vec::new(), acknowledged: 0 });
    }
    let mut events = Events::with_capacity(64);
    loop {
        match leader.poll.poll(&mut events, None) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            outcome => outcome?,
        }
        for event in &events {
            match event.token() {
                LISTENER => leader.accept(&listener)?,
                Token(at) if at < leader.followers.len() => leader.followers[at].read_acks()?,
                client => leader.read(client, event.is_read_closed())?,
            }
        }
        leader.forward()?;
        leader.reply();
    }
}

impl Leader {
    fn watch(&self, socket: &impl AsRawFd, token: Token) -> io::Result<()> {
        self.poll.registry().register(&mut SourceFd(&socket.as_raw_fd()), token, Interest::READABLE)
    }

    fn adopt(&self, stream: &TcpStream, token: Token) -> io::Result<()> {
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        self.watch(stream, token)
    }

    fn accept(&mut self, listener: &TcpListener) -> io::Result<()> {
        while let Some((stream, _)) = unless_blocked(listener.accept())? {
            self.last_token.0 -= 1;
            self.adopt(&stream, self.last_token)?;
            self.clients.insert(self.last_token, (stream, Requests::default()));
        }
        Ok(())
    }

    /// Events are edge-triggered, so this drains the socket. A short read shows that it is empty.
    fn read(&mut self, client: Token, is_closed: bool) -> io::Result<()> {
        while let Some((stream, parser)) = self.clients.get_mut(&client) {
            let room = &mut self.batch[self.batch_len..];
            let Ok(Some(count)) = unless_blocked(stream.read(room)) else { break };
            let requests = parser.count(&room[..count]);
            self.batch_len += count;
            self.offset += count as u64;
            if requests > 0 {
                self.pending.push_back(Pending { client, requests, offset: self.offset });
            }
            if self.batch_len < BUFFER_BYTES {
                break;
            }
            self.forward()?;
        }
        if is_closed {
            self.clients.remove(&client);
        }
        Ok(())
    }

    fn forward(&mut self) -> io::Result<()> {
        let batch = &self.batch[..std::mem::take(&mut self.batch_len)];
        self.followers.iter_mut().try_for_each(|follower| write_all(&mut follower.link, batch))
    }

    fn reply(&mut self) {
        let committed = self.followers.iter().map(|it| it.acknowledged).max().unwrap_or_default();
        while let Some(done) = self.pending.pop_front_if(|it| it.offset <= committed) {
            let len = done.requests * OK.len();
            if self.replies.len() < len {
                self.replies = OK.repeat(done.requests);
            }
            if let Some((stream, _)) = self.clients.get_mut(&done.client)
                && write_all(stream, &self.replies[..len]).is_err()
            {
                self.clients.remove(&done.client);
            }
        }
    }
}

impl Follower {
    fn read_acks(&mut self) -> io::Result<()> {
        let mut buffer = [0; 512];
        while let Some(count) = unless_blocked(self.link.read(&mut buffer))? {
            if count == 0 {
                return Err(io::Error::other("a follower has closed its link"));
            }
            self.partial.extend(&buffer[..count]);
            let (acks, _): (&[Ack], _) = self.partial.as_chunks();
            self.acknowledged = acks.last().map_or(self.acknowledged, |it| u64::from_le_bytes(*it));
            self.partial.drain(..size_of_val(acks));
            if count < buffer.len() {
                break;
            }
        }
        Ok(())
    }
}

/// Writes to a non-blocking socket, and blocks if its buffer is full.
fn write_all(stream: &mut TcpStream, bytes: &[u8]) -> io::Result<()> {
    if bytes.is_empty() {
        return Ok(());
    }
    let written = unless_blocked(stream.write(bytes))?.unwrap_or(0);
    if written < bytes.len() {
        stream.set_nonblocking(false)?;
        stream.write_all(&bytes[written..])?;
        stream.set_nonblocking(true)?;
    }
    Ok(())
}

fn unless_blocked<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        outcome => outcome.map(Some),
    }
}
