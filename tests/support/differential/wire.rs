//! A connection that sets Pub/Sub messages aside, and returns replies with their exact types.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::net::TcpStream;

use crate::client::Client;
pub use crate::resp::{Value, encode};
use crate::resp::{bad, read};

pub struct Connection {
    stream: BufReader<TcpStream>,
    /// Pub/Sub messages that arrived between replies.
    pub messages: Vec<Value>,
}

impl Connection {
    pub fn open(port: u16) -> io::Result<Self> {
        Ok(Self { stream: Client::try_connect(port)?.stream, messages: Vec::new() })
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(bytes)
    }

    /// The next reply. Earlier messages go to `messages`.
    pub fn reply(&mut self) -> io::Result<Value> {
        loop {
            let value = read(&mut self.stream)?;
            if !value.is_message() {
                return Ok(value);
            }
            self.keep(value);
        }
    }

    /// Keeps a message, unless it is an event of a Bloom filter, which Redis does not raise.
    fn keep(&mut self, message: Value) {
        let is_of_filter = |text: &&[u8]| {
            let event = text.rsplit(|byte| *byte == b':').next().unwrap_or_default();
            event.starts_with(b"bf.")
        };
        if !message.scalars().iter().any(is_of_filter) {
            self.messages.push(message);
        }
    }

    /// Whether there is something to read.
    pub fn has_reply(&mut self) -> io::Result<bool> {
        self.stream.get_ref().set_nonblocking(true)?;
        let filled = self.stream.fill_buf().map(|bytes| !bytes.is_empty());
        self.stream.get_ref().set_nonblocking(false)?;
        match filled {
            Ok(true) => Ok(true),
            Ok(false) => Err(ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Reads until there are `count` messages. Fails if they do not come in time.
    pub fn await_messages(&mut self, count: usize) -> io::Result<()> {
        while self.messages.len() < count {
            let value = read(&mut self.stream)?;
            if !value.is_message() {
                return Err(bad(format!("{value:?} instead of a message").as_bytes()));
            }
            self.keep(value);
        }
        Ok(())
    }

    pub fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> io::Result<Value> {
        let mut bytes = Vec::new();
        encode(words, &mut bytes);
        self.send(&bytes)?;
        self.reply()
    }
}
