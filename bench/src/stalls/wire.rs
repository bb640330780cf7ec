//! Streams requests of hundreds of megabytes, and replies of any size, without buffering them.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use mayfly::base::resp::Header;

/// The timeout for a reply.
const ANSWER_TIME: Duration = Duration::from_secs(120);

/// Repeated to make up long arguments.
static FILLER: [u8; 1 << 16] = [b'x'; 1 << 16];

/// An argument of a command.
pub enum Word {
    Bytes(Vec<u8>),
    /// This many identical bytes.
    Long(usize),
}

impl From<&str> for Word {
    fn from(text: &str) -> Self {
        Self::Bytes(text.into())
    }
}

impl From<String> for Word {
    fn from(text: String) -> Self {
        Self::Bytes(text.into())
    }
}

impl Word {
    fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Long(len) => *len,
        }
    }
}

/// Commands that are sent at once.
#[derive(Default)]
pub struct Request(Vec<Vec<Word>>);

impl Request {
    /// One command, split at spaces.
    pub fn line(line: &str) -> Self {
        Self::default().and(line.split(' ').map(Word::from).collect())
    }

    pub fn and(mut self, command: Vec<Word>) -> Self {
        self.0.push(command);
        self
    }
}

pub struct Connection {
    stream: BufReader<TcpStream>,
}

impl Connection {
    pub fn open(port: u16) -> io::Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(ANSWER_TIME))?;
        stream.set_write_timeout(Some(ANSWER_TIME))?;
        Ok(Self { stream: BufReader::new(stream) })
    }

    /// Sends the request and reads all replies. An error reply is an error.
    pub fn run(&mut self, request: &Request) -> io::Result<()> {
        self.send(request)?;
        request.0.iter().try_for_each(|_| self.receive(&mut io::sink()).map(drop))
    }

    /// Sends one command and returns the bytes of its reply.
    pub fn ask(&mut self, line: &str) -> io::Result<Vec<u8>> {
        self.send(&Request::line(line))?;
        let mut bytes = Vec::new();
        self.receive(&mut bytes)?;
        Ok(bytes)
    }

    fn send(&mut self, request: &Request) -> io::Result<()> {
        let mut out = io::BufWriter::with_capacity(FILLER.len(), self.stream.get_mut());
        for command in &request.0 {
            write!(out, "*{}\r\n", command.len())?;
            for word in command {
                write!(out, "${}\r\n", word.len())?;
                match word {
                    Word::Bytes(bytes) => out.write_all(bytes)?,
                    Word::Long(len) => {
                        io::copy(&mut io::repeat(FILLER[0]).take(*len as u64), &mut out)?;
                    }
                }
                out.write_all(b"\r\n")?;
            }
        }
        out.flush()
    }

    /// Reads one reply, and writes the bytes of its bulk strings to `out`.
    fn receive(&mut self, out: &mut dyn Write) -> io::Result<()> {
        let mut line = String::new();
        if self.stream.read_line(&mut line)? == 0 {
            return Err(io::Error::other("the server closed the connection"));
        }
        match Header::parse(line.as_bytes()) {
            Some(Header::Simple(_) | Header::Integer(_) | Header::Nil) => Ok(()),
            Some(Header::Array(count)) => (0..count).try_for_each(|_| self.receive(out)),
            Some(Header::Bulk(len)) => {
                io::copy(&mut self.stream.by_ref().take(len as u64), out)?;
                self.stream.read_exact(&mut [0; 2])
            }
            _ => Err(io::Error::other(line.trim_end())),
        }
    }
}

#[test]
fn requests_are_written_and_replies_are_read() {
    let server = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = server.local_addr().unwrap().port();
    let answer = std::thread::spawn(move || {
        let (mut client, _) = server.accept().unwrap();
        let mut request = [0; 31];
        client.read_exact(&mut request).unwrap();
        client.write_all(b"*3\r\n$2\r\nab\r\n*1\r\n$1\r\nc\r\n:7\r\n-ERR no\r\n").unwrap();
        request
    });
    let mut connection = Connection::open(port).unwrap();
    let request = Request::default().and(vec!["SET".into(), "k".into(), Word::Long(5)]);
    connection.send(&request).unwrap();
    let mut bytes = Vec::new();
    connection.receive(&mut bytes).unwrap();
    assert_eq!(bytes, b"abc");
    assert_eq!(connection.receive(&mut bytes).unwrap_err().to_string(), "-ERR no");
    assert_eq!(answer.join().unwrap(), *b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5\r\nxxxxx\r\n");
}
