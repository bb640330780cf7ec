//! Reads a recording on a thread of its own, so that a slow disk or pipe cannot delay replies.

use std::collections::VecDeque;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;

use super::filter::{Kind, classify};
use super::line;
use crate::base::lines::Lines;
use crate::workload::keys::fnv1a;

/// The thread waits while its requests take this much memory.
const AHEAD_BYTES: usize = 4 << 20;

/// A byte of a value takes up to four in its line.
const LINE_BYTES_MAX: usize = 256 << 20;

/// Lines from different threads or nodes may be slightly out of order. A larger step back means
/// that the clock was set, or that another recording follows.
const DISORDER_US_MAX: u64 = 1_000_000;

#[derive(Debug)]
pub struct Request {
    /// Since the first command that is sent. It never decreases.
    pub offset_us: u64,
    /// A hash of the client's address.
    pub client: u64,
    pub database: u32,
    pub name: String,
    pub kind: Kind,
    pub encoded: Vec<u8>,
}

impl Request {
    pub fn footprint(&self) -> usize {
        2 * size_of::<Self>() + self.name.capacity() + self.encoded.capacity()
    }
}

#[derive(Debug, Default)]
pub struct Chunk {
    pub requests: VecDeque<Request>,
    /// What follows these requests, if they are the last.
    pub end: Option<Result<(), String>>,
    bytes: usize,
}

#[derive(Debug)]
pub struct Reader(Arc<(Mutex<Chunk>, Condvar)>);

impl Reader {
    /// Errors start with `title`.
    pub fn open(path: &Path, title: &str) -> Result<Self, String> {
        let failed = |why: &dyn Display| format!("{title}: {why}");
        let input: Box<dyn Read + Send> = match path.to_str() {
            Some("-") => Box::new(io::stdin()),
            _ => Box::new(File::open(path).map_err(|it| failed(&it))?),
        };
        let lines = Lines::new(input, LINE_BYTES_MAX).map_err(|it| failed(&it))?;
        let mut source = Source { title: title.to_owned(), lines, latest_us: None, offset_us: 0 };
        let first = source.read()?.ok_or_else(|| failed(&"it contains no commands"))?;
        let chunk = Chunk { requests: [first].into(), ..Chunk::default() };
        let shared = Arc::new((Mutex::new(chunk), Condvar::new()));
        let reader = Self(Arc::clone(&shared));
        let read = move || source.read_ahead(&shared.0, &shared.1);
        thread::Builder::new().name("replay".into()).spawn(read).map_err(|it| failed(&it))?;
        Ok(reader)
    }

    /// What has been read since the last call. It does not wait for input.
    pub fn take(&self) -> Chunk {
        let (chunk, has_room) = &*self.0;
        let chunk = std::mem::take(&mut *chunk.lock().unwrap_or_else(PoisonError::into_inner));
        if chunk.bytes >= AHEAD_BYTES {
            has_room.notify_one();
        }
        chunk
    }
}

struct Source {
    title: String,
    lines: Lines,
    /// The recorded time that `offset_us` stands for.
    latest_us: Option<u64>,
    offset_us: u64,
}

impl Source {
    fn read_ahead(mut self, chunk: &Mutex<Chunk>, has_room: &Condvar) {
        loop {
            let next = self.read();
            let mut chunk = chunk.lock().unwrap_or_else(PoisonError::into_inner);
            let Ok(Some(request)) = next else {
                chunk.end = Some(next.map(drop));
                return;
            };
            chunk.bytes += request.footprint();
            chunk.requests.push_back(request);
            drop(has_room.wait_while(chunk, |it| it.bytes >= AHEAD_BYTES));
        }
    }

    fn read(&mut self) -> Result<Option<Request>, String> {
        while let Some(line) = self.lines.next_line().map_err(|it| self.error(it))? {
            let Some(line) = line::parse(&line.text).map_err(|it| self.error(it))? else {
                continue;
            };
            let arguments: Vec<_> = line.arguments.iter().map(Vec::as_slice).collect();
            let (name, kind) = classify(line.client, &arguments);
            let mut encoded = Vec::new();
            if kind != Kind::Skipped {
                self.advance(line.time_us);
                encoded = mayfly::client::encode(&arguments);
            }
            let (offset_us, client, database) = (self.offset_us, fnv1a(line.client), line.database);
            return Ok(Some(Request { offset_us, client, database, name, kind, encoded }));
        }
        Ok(None)
    }

    fn advance(&mut self, time_us: u64) {
        let latest_us = self.latest_us.get_or_insert(time_us);
        self.offset_us = self.offset_us.saturating_add(time_us.saturating_sub(*latest_us));
        if time_us > *latest_us || *latest_us - time_us > DISORDER_US_MAX {
            *latest_us = time_us;
        }
    }

    fn error(&self, why: impl Display) -> String {
        format!("{}, line {}: {why}", self.title, self.lines.number)
    }
}
