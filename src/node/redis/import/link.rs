//! The connection to the source: reads with a timeout, and sends the acknowledgements that Redis
//! expects of a replica.

use std::io::{ErrorKind, Read, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::propose::Periodic;
use super::session::SessionError;
use super::topology::dial_source;
use super::{POLL_INTERVAL, Shared};
use crate::client;
use crate::config::HostPort;
use crate::engine::export::rdb::file::Feed;
use crate::engine::state::import::{Phase, Reached};
use crate::tls::{Dialler, Stream};

/// Bytes read at once.
const READ_BYTES: usize = 256 << 10;

/// The longest line of the handshake.
const LINE_BYTES_MAX: usize = 64 << 10;

/// The timeout for connecting and for each step of the TLS handshake.
const CONNECT_MAX: Duration = Duration::from_secs(5);

/// The interval between acknowledgements.
const ACK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Link {
    stream: Stream,
    shared: Arc<Shared>,
    session: u64,
    /// Received bytes. Those before `start` have been consumed.
    received: Vec<u8>,
    start: usize,
    /// How long the source may be silent.
    timeout: Duration,
    heard: Instant,
    quoted: Instant,
    /// The bytes of the snapshot that have been read.
    pub(crate) snapshot_bytes: u64,
    /// Acknowledgements carry the applied offset. Until this is set, they are only keepalives.
    pub(crate) acknowledges: bool,
    /// The source has asked for an acknowledgement (GETACK), which is due once this offset is
    /// applied.
    pub(crate) asked_at: Option<u64>,
}

fn lost(error: impl std::fmt::Display) -> SessionError {
    SessionError::Lost(error.to_string())
}

impl Link {
    pub(crate) fn connect(
        shared: &Arc<Shared>,
        session: u64,
        source: &HostPort,
        dialler: Option<&Dialler>,
        timeout: Duration,
    ) -> Result<Self, SessionError> {
        let client =
            dial_source(&source.to_string(), dialler, timeout.min(CONNECT_MAX)).map_err(lost)?;
        let stream = client.with_timeout(timeout).map_err(lost)?.into_stream();
        Self::new(shared, session, stream, timeout).map_err(lost)
    }

    fn new(
        shared: &Arc<Shared>,
        session: u64,
        stream: Stream,
        timeout: Duration,
    ) -> std::io::Result<Self> {
        stream.socket().set_read_timeout(Some(POLL_INTERVAL))?;
        let now = Instant::now();
        Ok(Self {
            stream,
            shared: Arc::clone(shared),
            session,
            received: Vec::new(),
            start: 0,
            timeout,
            heard: now,
            quoted: now,
            snapshot_bytes: 0,
            acknowledges: false,
            asked_at: None,
        })
    }

    pub(super) fn uses_tls(&self) -> bool {
        matches!(self.stream, Stream::Tls(_))
    }

    pub(crate) fn send(&mut self, arguments: &[&[u8]]) -> Result<(), SessionError> {
        self.stream.write_all(&client::encode(arguments)).map_err(lost)
    }

    /// Received bytes that have not been consumed yet.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.received[self.start..]
    }

    pub(crate) fn take(&mut self, count: usize) {
        self.start += count;
        if self.start == self.received.len() {
            self.received.clear();
            self.start = 0;
        }
    }

    /// Reads the available bytes, waiting up to [`POLL_INTERVAL`] for some; returns whether
    /// there were any.
    pub(crate) fn read_some(&mut self) -> Result<bool, SessionError> {
        if self.start > 0 {
            self.received.drain(..self.start);
            self.start = 0;
        }
        let len = self.received.len();
        self.received.resize(len + READ_BYTES, 0);
        let read = self.stream.read(&mut self.received[len..]);
        let count = read.as_ref().map_or(0, |count| *count);
        self.received.truncate(len + count);
        match read {
            Ok(0) => Err(lost("the source has closed the connection")),
            Ok(_) => {
                self.heard = Instant::now();
                self.shared.jobs.importing.transfer.note_io(self.shared.identity.started);
                Ok(true)
            }
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                if self.heard.elapsed() > self.timeout {
                    return Err(lost("timed out waiting for data from the source"));
                }
                Ok(false)
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(false),
            Err(error) => Err(lost(error)),
        }
    }

    /// Returns the next reply, which may have several lines.
    pub(super) fn reply(
        &mut self,
        wait: &mut impl FnMut() -> Result<(), SessionError>,
    ) -> Result<client::Reply, SessionError> {
        loop {
            if let Some((reply, len)) = client::Reply::parse(self.bytes()).map_err(lost)? {
                self.take(len);
                return Ok(reply);
            }
            self.read_some()?;
            wait()?;
        }
    }

    /// Returns the next line without its terminator. Skips the empty lines that the source sends as
    /// keepalives while it prepares a snapshot.
    pub(crate) fn line(
        &mut self,
        wait: &mut impl FnMut() -> Result<(), SessionError>,
    ) -> Result<String, SessionError> {
        loop {
            while let Some(end) = self.bytes().iter().position(|byte| *byte == b'\n') {
                let line = String::from_utf8_lossy(&self.bytes()[..end]).trim_end().to_owned();
                self.take(end + 1);
                if !line.is_empty() {
                    return Ok(line);
                }
            }
            if self.bytes().len() > LINE_BYTES_MAX {
                return Err(lost("the source does not speak the Redis protocol"));
            }
            self.read_some()?;
            wait()?;
        }
    }
}

impl Periodic for Link {
    /// Acknowledges once a second, and as soon as an offset that the source has asked about is
    /// applied.
    fn periodic(&mut self, reached: &Reached) -> Result<(), SessionError> {
        let is_asked = self.asked_at.is_some_and(|at| reached.offset >= at);
        if !is_asked && self.quoted.elapsed() < ACK_INTERVAL {
            return Ok(());
        }
        self.quoted = Instant::now();
        if !self.acknowledges {
            return self.stream.write_all(b"\n").map_err(lost);
        }
        if reached.phase != Phase::Following {
            return Ok(());
        }
        if is_asked {
            self.asked_at = None;
        }
        self.send(&[b"REPLCONF", b"ACK", reached.offset.to_string().as_bytes()])
    }
}

/// Reads the snapshot of the source.
impl Feed for Link {
    type Error = SessionError;

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), SessionError> {
        let mut filled = 0;
        while filled < buffer.len() {
            let bytes = self.bytes();
            let count = bytes.len().min(buffer.len() - filled);
            buffer[filled..filled + count].copy_from_slice(&bytes[..count]);
            self.take(count);
            filled += count;
            if filled < buffer.len() {
                self.read_some()?;
                let position = self.shared.jobs.importing.lock().import.position(self.session);
                self.periodic(&position.ok_or(SessionError::Over)?.reached)?;
            }
        }
        self.snapshot_bytes += buffer.len() as u64;
        let read = &self.shared.jobs.importing.transfer.read_bytes;
        read.fetch_add(buffer.len() as u64, std::sync::atomic::Ordering::Relaxed);
        Ok(())
    }
}
