//! Reads a recording on a thread of its own, so that a slow disk or pipe cannot delay replies.

use std::collections::VecDeque;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use super::deadline::Deadline;
use super::filter::{Kind, SCRIPT_COMMANDS, UNKNOWN_SCRIPTS, calls_script, classify};
use super::line::{self, Line};
use super::scripts::Scripts;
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
    pub deadline: Option<Deadline>,
    encoded: Vec<u8>,
}

impl Request {
    /// Call it when the request is sent, since its deadline counts from now.
    pub fn append_to(&self, out: &mut Vec<u8>) {
        let Some(deadline) = &self.deadline else { return out.extend_from_slice(&self.encoded) };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        deadline.append_shifted(out, &self.encoded, now.as_millis() as u64);
    }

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
    pub fn open(path: &Path, title: &str, scripts: Scripts) -> Result<Self, String> {
        let failed = |why: &dyn Display| format!("{title}: {why}");
        let input: Box<dyn Read + Send> = match path.to_str() {
            Some("-") => Box::new(io::stdin()),
            _ => Box::new(File::open(path).map_err(|it| failed(&it))?),
        };
        let lines = Lines::new(input, LINE_BYTES_MAX).map_err(|it| failed(&it))?;
        let mut source = Source {
            title: title.to_owned(),
            lines,
            scripts,
            caller: None,
            latest_us: None,
            offset_us: 0,
        };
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
    scripts: Scripts,
    /// The client that has called the last script, if that is unknown. MONITOR shows its commands
    /// after the call, though on shards other commands can come between.
    caller: Option<u64>,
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
            if let Some(line) = line::parse(&line.text).map_err(|it| self.error(it))? {
                return Ok(Some(self.request(&line)));
            }
        }
        Ok(None)
    }

    fn request(&mut self, line: &Line<'_>) -> Request {
        let arguments: Vec<_> = line.arguments.iter().map(Vec::as_slice).collect();
        let (mut name, mut kind) = classify(&arguments);
        let mut client = fnv1a(line.client);
        if line.client != b"lua" {
            let is_unknown = self.scripts.calls_unknown(&name, &arguments);
            if calls_script(&name) {
                self.caller = is_unknown.then_some(client);
            }
            if is_unknown {
                (name, kind) = (UNKNOWN_SCRIPTS.to_owned(), Kind::Skipped);
            }
        // Outside its script, a blocking command would wait, and take what a later one pushes.
        } else if let Some(caller) = self.caller.filter(|_| kind != Kind::Blocking) {
            client = caller;
        } else {
            (name, kind) = (SCRIPT_COMMANDS.to_owned(), Kind::Skipped);
        }
        let mut encoded = Vec::new();
        if kind != Kind::Skipped {
            self.advance(line.time_us);
            encoded = mayfly::client::encode(&arguments);
        }
        let deadline = Deadline::find(&name, &arguments, line.time_us / 1000);
        let (offset_us, database) = (self.offset_us, line.database);
        Request { offset_us, client, database, name, kind, deadline, encoded }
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
