//! A connection that discards its replies, so they may have any size and shape.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use crate::client::{ClientError, TIMEOUT};

pub struct Pipeline {
    port: u16,
    stream: BufReader<TcpStream>,
}

impl Pipeline {
    pub fn connect(port: u16) -> Result<Self, ClientError> {
        let connect = || -> io::Result<Self> {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            stream.set_write_timeout(Some(TIMEOUT))?;
            Ok(Self { port, stream: BufReader::new(stream) })
        };
        connect().map_err(|source| ClientError::Io { port, source })
    }

    /// Sends encoded commands, and waits for all replies, even if one is an error.
    pub fn run(&mut self, requests: &[Vec<u8>]) -> Result<(), ClientError> {
        let (port, sent) = (self.port, self.stream.get_mut().write_all(&requests.concat()));
        match sent.and_then(|()| skip_replies(&mut self.stream, requests.len() as u64)) {
            Ok(None) => Ok(()),
            Ok(Some(text)) => Err(ClientError::Refused { port, text }),
            Err(source) => Err(ClientError::Io { port, source }),
        }
    }
}

/// Reads RESP2 replies, and returns the last error among them.
fn skip_replies(input: &mut impl BufRead, mut left: u64) -> io::Result<Option<String>> {
    let (mut line, mut error) = (Vec::new(), None);
    while left > 0 {
        line.clear();
        input.read_until(b'\n', &mut line)?;
        let (kind, rest) = line.split_first().ok_or(io::ErrorKind::UnexpectedEof)?;
        let text = String::from_utf8_lossy(rest.trim_ascii_end());
        match (*kind, text.parse::<u64>()) {
            (b'*', Ok(count)) => left += count,
            (b'$', Ok(len)) => _ = io::copy(&mut input.by_ref().take(len + 2), &mut io::sink())?,
            (b'-', _) => error = Some(text.into_owned()),
            _ => {}
        }
        left -= 1;
    }
    Ok(error)
}

#[test]
fn nested_replies_and_nulls_are_skipped() {
    let mut input = &b"-ERR x\r\n*3\r\n*-1\r\n$-1\r\n$2\r\n-\n\r\n:1\r\n"[..];
    assert_eq!(skip_replies(&mut input, 2).unwrap().as_deref(), Some("ERR x"));
    assert_eq!(input, b":1\r\n");
    assert!(skip_replies(&mut input, 2).is_err());
}
