//! Streams the requests of a trace file.
//!
//! A thread reads ahead, so that a slow disk or pipe cannot delay the workers' replies. It blocks
//! when [`CHUNKS_MAX`] chunks are waiting, which bounds memory for a trace of any length.

mod layout;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::mpsc::{self, Receiver, SyncSender, TryRecvError};
use std::task::Poll;
use std::{thread, vec};

use self::layout::Layout;
pub use self::layout::{Column, Columns};
use super::Access;
use crate::base::lines::{Line, LineError, Lines};
use crate::base::parse::VALUE_BYTES_MAX;

const LINE_BYTES_MAX: usize = 64 * 1024;

/// Lines from which the layout is detected. An error in them is reported before any load is sent.
const SAMPLE_LINES: usize = 100;

/// A chunk is handed over when its requests take this much memory.
const CHUNK_BYTES: usize = 16 * 1024;

pub const CHUNKS_MAX: usize = 64;

#[derive(Debug, thiserror::Error)]
#[error("trace {name}{}: {problem}", line.map_or(String::new(), |line| format!(", line {line}")))]
pub struct TraceError {
    name: String,
    line: Option<u64>,
    problem: Problem,
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("cannot read it: {0}")]
    Read(#[from] io::Error),
    #[error(transparent)]
    Line(#[from] LineError),
    #[error("it contains no keys")]
    Empty,
    #[error(
        "the lines have columns separated by {0}, but no header names one of them 'key'; pass \
         --trace-columns KEY[,SIZE], or --trace-columns line if each line is one key"
    )]
    Ambiguous(&'static str),
    #[error("none of the first {SAMPLE_LINES} lines has the columns given by --trace-columns")]
    NoSuchColumns,
    #[error(
        "found {found} columns instead of {expected}; quote a key that contains the separator, or \
         pass --trace-columns"
    )]
    ExtraColumns { found: usize, expected: usize },
    #[error("a quote is not closed")]
    OpenQuote,
    #[error("the key in column {0} is missing")]
    NoKey(usize),
    #[error(
        "invalid size '{0}': expected a number of bytes up to {VALUE_BYTES_MAX}, without a unit or \
         thousands separators"
    )]
    Size(String),
}

type Chunk = Result<Vec<Access>, TraceError>;

#[derive(Debug)]
pub struct Trace {
    pub name: String,
    pub layout: String,
    /// The error at which the trace ended.
    pub failure: Option<TraceError>,
    chunks: Receiver<Chunk>,
    current: vec::IntoIter<Access>,
}

impl Trace {
    pub fn open(path: &Path, columns: Option<&Columns>) -> Result<Self, TraceError> {
        if path == Path::new("-") {
            return Self::start("from standard input", io::stdin(), columns);
        }
        let name = path.display().to_string();
        match File::open(path) {
            Ok(file) => Self::start(&name, file, columns),
            Err(error) => Err(TraceError { name, line: None, problem: error.into() }),
        }
    }

    fn start(
        name: &str,
        input: impl Read + Send + 'static,
        columns: Option<&Columns>,
    ) -> Result<Self, TraceError> {
        let error = |line, problem| TraceError { name: name.to_owned(), line, problem };
        let mut lines =
            Lines::new(input, LINE_BYTES_MAX).map_err(|it| error(None, Problem::Line(it)))?;
        let sample = std::iter::from_fn(|| lines.next_line().transpose()).take(SAMPLE_LINES);
        let sample: Result<Vec<Line>, _> = sample.collect();
        let sample = sample.map_err(|problem| error(Some(lines.number), problem.into()))?;
        let layout = Layout::detect(&sample, columns).map_err(|problem| error(None, problem))?;
        let mut first = Vec::new();
        for line in &sample {
            first.extend(layout.parse(line).map_err(|problem| error(Some(line.number), problem))?);
        }
        if first.is_empty() {
            return Err(error(None, Problem::Empty));
        }
        let (sender, chunks) = mpsc::sync_channel(CHUNKS_MAX);
        let (name, current) = (name.to_owned(), first.into_iter());
        let trace =
            Self { name: name.clone(), layout: layout.to_string(), failure: None, chunks, current };
        // A terminal would wait for a second end of input.
        if sample.len() == SAMPLE_LINES {
            let read = move || read_ahead(name, lines, &layout, &sender);
            let spawned = thread::Builder::new().name("trace".into()).spawn(read);
            spawned.map_err(|cause| error(None, cause.into()))?;
        }
        Ok(trace)
    }

    /// The next request, or `None` at the end. Never blocks.
    pub fn poll(&mut self) -> Poll<Option<Access>> {
        loop {
            if let Some(access) = self.current.next() {
                return Poll::Ready(Some(access));
            }
            match self.chunks.try_recv() {
                Ok(Ok(chunk)) => self.current = chunk.into_iter(),
                Ok(Err(error)) => self.failure = Some(error),
                Err(TryRecvError::Empty) => return Poll::Pending,
                Err(TryRecvError::Disconnected) => return Poll::Ready(None),
            }
        }
    }
}

/// Sends chunks until the trace ends, an error occurs, or the receiver is gone.
fn read_ahead(name: String, mut lines: Lines, layout: &Layout, sender: &SyncSender<Chunk>) {
    let (mut chunk, mut bytes) = (Vec::new(), 0);
    let problem = loop {
        let line = lines.next_line().map_err(Problem::Line);
        match line.and_then(|line| line.map(|line| layout.parse(&line)).transpose()) {
            Ok(Some(Some(access))) => {
                bytes += size_of::<Access>() + access.key.len();
                chunk.push(access);
            }
            Ok(Some(None)) => {}
            Ok(None) => break None,
            Err(problem) => break Some(problem),
        }
        if bytes >= CHUNK_BYTES {
            bytes = 0;
            if sender.send(Ok(std::mem::take(&mut chunk))).is_err() {
                return;
            }
        }
    };
    let _gone = sender.send(Ok(chunk));
    if let Some(problem) = problem {
        let _gone = sender.send(Err(TraceError { name, line: Some(lines.number), problem }));
    }
}
