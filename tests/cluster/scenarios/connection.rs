//! A client connection, with or without TLS. It decides which errors an event excuses.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use mayfly::tls::Stream;
use socket2::{Domain, Socket, Type};
use support::resp::{self, Value};

use super::endpoints::{Endpoints, User};
use super::verdict::{Failure, Outcome, promise};
use crate::client::encode_line;

/// A request that takes longer than this hangs.
const TIMEOUT: Duration = Duration::from_secs(90);

/// A small receive buffer keeps the kernel from hiding a slow reader.
const BUFFER_BYTES: usize = 64 << 10;

/// The errors that the manual allows on a node that is stopping, joining or far behind.
const OUTAGE_ERRORS: [&str; 3] = ["LOADING ", "TIMEOUT ", "CLUSTERDOWN "];

pub struct Connection {
    stream: BufReader<Stream>,
    origin: Origin,
}

/// Where and when a connection was opened.
struct Origin {
    endpoints: Arc<Endpoints>,
    node: usize,
    outage: u64,
    overflow: u64,
    long_script: u64,
}

impl Origin {
    fn was_hit(&self) -> bool {
        self.endpoints.outages[self.node].was_active_since(self.outage)
    }

    fn broken(&self, error: &io::Error) -> Failure {
        let problem = match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => "does not respond",
            ErrorKind::InvalidData => "has sent invalid data",
            _ if self.was_hit() => return Failure::Interrupted,
            _ => "has dropped the connection",
        };
        Failure::Deviation(format!("node {} {problem}: {error}", self.node))
    }

    fn refused(&self, error: &str) -> Failure {
        if self.was_hit() && OUTAGE_ERRORS.iter().any(|code| error.contains(code))
            || self.endpoints.overflow.was_active_since(self.overflow) && error.contains("OOM ")
            || self.endpoints.long_script.was_active_since(self.long_script)
                && error.contains("LOADING this node is too far behind")
        {
            return Failure::Interrupted;
        }
        Failure::Deviation(format!("node {} replies -{error}", self.node))
    }

    fn dial(&self) -> io::Result<Stream> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.set_recv_buffer_size(BUFFER_BYTES)?;
        socket.set_tcp_nodelay(true)?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, self.endpoints.ports[self.node]));
        socket.connect(&address.into())?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        Stream::open(socket.into(), self.endpoints.tls.as_ref(), "localhost")
    }
}

impl Connection {
    pub fn open(
        endpoints: &Arc<Endpoints>,
        node: usize,
        user: User,
        database: u8,
    ) -> Outcome<Self> {
        let (outage, overflow) = (endpoints.outages[node].mark(), endpoints.overflow.mark());
        let long_script = endpoints.long_script.mark();
        let origin =
            Origin { endpoints: Arc::clone(endpoints), node, outage, overflow, long_script };
        let stream = origin.dial().map_err(|error| origin.broken(&error))?;
        let mut connection = Self { stream: BufReader::with_capacity(32 << 10, stream), origin };
        let version = endpoints.password_version.read().unwrap();
        let login = format!("AUTH {user:?} {}", user.password(*version));
        connection.pipeline(&[login, format!("SELECT {database}")])?;
        Ok(connection)
    }

    /// Whether it has outlived a disturbance, which must not excuse its errors for ever.
    pub fn is_outdated(&self) -> bool {
        let Origin { endpoints, node, outage, overflow, long_script } = &self.origin;
        let marks = [
            (&endpoints.outages[*node], *outage),
            (&endpoints.overflow, *overflow),
            (&endpoints.long_script, *long_script),
        ];
        marks.iter().any(|(it, mark)| !it.is_active() && it.was_active_since(*mark))
    }

    pub fn socket(&self) -> &TcpStream {
        self.stream.get_ref().socket()
    }

    pub fn send_bytes(&mut self, bytes: &[u8]) -> Outcome {
        let stream = self.stream.get_mut();
        stream.write_all(bytes).and_then(|()| stream.flush()).map_err(|it| self.origin.broken(&it))
    }

    /// Sends a command whose arguments are separated by single spaces.
    pub fn send(&mut self, command: &str) -> Outcome {
        self.send_bytes(&encode_line(command))
    }

    /// The next reply, even if it is an error.
    pub fn receive_any(&mut self) -> Outcome<Value> {
        resp::read(&mut self.stream).map_err(|error| self.origin.broken(&error))
    }

    pub fn receive(&mut self) -> Outcome<Value> {
        let reply = self.receive_any()?;
        match reply.elements().iter().chain(std::iter::once(&reply)).find(|it| it.is_error()) {
            Some(error) => Err(self.origin.refused(&error.text())),
            None => Ok(reply),
        }
    }

    /// Receives exactly these bytes, which is much cheaper than parsing them.
    pub fn expect_bytes(&mut self, mut expected: &[u8]) -> Outcome {
        while !expected.is_empty() {
            let bytes = match self.stream.fill_buf() {
                Ok([]) => return Err(self.origin.broken(&ErrorKind::UnexpectedEof.into())),
                Ok([b'-', ..]) if expected[0] != b'-' => {
                    let error = self.receive_any()?;
                    return Err(self.origin.refused(&error.text()));
                }
                Ok(bytes) => &bytes[..bytes.len().min(expected.len())],
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(self.origin.broken(&error)),
            };
            promise!(expected.starts_with(bytes), "unexpected bytes in {}", bytes.escape_ascii());
            let count = bytes.len();
            self.stream.consume(count);
            expected = &expected[count..];
        }
        Ok(())
    }

    pub fn call(&mut self, command: &str) -> Outcome<Value> {
        self.send(command)?;
        self.receive()
    }

    pub fn number(&mut self, command: &str) -> Outcome<u64> {
        number(&self.call(command)?)
    }

    /// Sends all commands before it reads any reply.
    pub fn pipeline(&mut self, commands: &[String]) -> Outcome<Vec<Value>> {
        self.send_bytes(&commands.iter().map(|it| encode_line(it)).collect::<Vec<_>>().concat())?;
        commands.iter().map(|_| self.receive()).collect()
    }

    /// Returns the replies inside that of EXEC.
    pub fn transaction(&mut self, commands: &[String]) -> Outcome<Vec<Value>> {
        let all = [&["MULTI".to_owned()], commands, &["EXEC".to_owned()]].concat();
        let reply = self.pipeline(&all)?.pop().unwrap();
        promise!(reply.elements().len() == commands.len(), "EXEC replies {reply:?}");
        Ok(reply.elements().to_vec())
    }
}

pub fn number(reply: &Value) -> Outcome<u64> {
    reply.text().parse().map_err(|_| Failure::Deviation(format!("{reply:?} is not a number")))
}
