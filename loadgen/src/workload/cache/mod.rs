//! The look-aside cache workload: GET a key, and SET it on a miss.
//!
//! Keys come from a [`pattern`] or a [`trace`]. All threads draw from one sequence, so the server
//! sees the same order, apart from requests in flight, for any number of connections. A warm-up
//! and the measurement after it share that sequence too.

pub mod pattern;
pub mod trace;

use std::io::Write;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use self::pattern::{Pattern, Sequence};
use self::trace::{Columns, Trace, TraceError};
use crate::base::parse::parse_time;
use crate::base::units::parse_count;
use crate::workload::content::{self, Content};
use crate::workload::keys;
use crate::workload::template;
use crate::workload::values::ValueSizes;

pub const KEYS_DEFAULT: u64 = 300_000;

pub const SIZES_DEFAULT: ValueSizes = ValueSizes::Range { min: 100, max: 100 };

const PREFIX_DEFAULT: &str = "cache:";

/// Longer values repeat this many bytes.
const FILLER_BYTES: usize = 64 * 1024;

/// Options that select another workload.
pub(crate) const OTHER_WORKLOADS: [&str; 13] = [
    "tests",
    "stdin",
    "command",
    "preset",
    "mix",
    "ratio",
    "workload_file",
    "hit_rate",
    "verify",
    "history",
    "wait",
    "fill",
    "key_distribution",
];

#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("look_aside").conflicts_with_all(OTHER_WORKLOADS))]
#[command(group = clap::ArgGroup::new("set_and_get").args(["pattern", "trace", "ratio"]))]
pub struct CacheOptions {
    /// Measure a cache's hit ratio: GET, then SET on a miss. PATTERN is zipf[:EXPONENT] over the -r
    /// keys (default 300000); scan[:EXPONENT[:PERIOD]], where the last quarter of every PERIOD
    /// requests reads keys only once; or shift[:EXPONENT[:PERIOD]], where all keys are replaced
    /// every PERIOD requests. By default EXPONENT is 1, PERIOD is -r, and -d is 100
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are help text, not links")]
    #[arg(long = "cache", value_name = "PATTERN", group = "look_aside")]
    pub pattern: Option<Pattern>,
    /// Like --cache, but replay the keys in FILE, or in standard input if FILE is -. Each line has
    /// a key and optionally a value size in bytes; CSV with a header works too
    #[arg(long, value_name = "FILE", group = "look_aside")]
    #[arg(conflicts_with_all = ["random", "sweep", "find_max_rate"])]
    pub trace: Option<PathBuf>,
    /// Columns of the trace that hold the key and optionally the size, by number or by name, e.g.
    /// 2,4 or url,length. 'line' makes each whole line a key [default: detected]
    #[arg(long, value_name = "COLUMNS", requires = "trace")]
    pub trace_columns: Option<Columns>,
    /// Send this many requests of --cache or --trace before measuring; they do not count toward -n
    #[arg(long, value_name = "REQUESTS", requires = "look_aside")]
    #[arg(value_parser = parse_count::<u64>)]
    pub warmup_requests: Option<u64>,
    /// Prefix for the keys of --cache, --trace or --ratio [default: cache:, or key: with --ratio]
    #[arg(long, value_name = "PREFIX", requires = "set_and_get")]
    pub key_prefix: Option<String>,
    /// TTL of the keys that --cache, --trace or --ratio writes, e.g. 10m [default: none]
    #[arg(long, value_parser = parse_time, requires = "set_and_get")]
    pub ttl: Option<Duration>,
}

impl CacheOptions {
    pub fn is_selected(&self) -> bool {
        self.pattern.is_some() || self.trace.is_some()
    }
}

/// The GETs of a cache workload that were answered without an error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lookups {
    pub hits: u64,
    pub misses: u64,
}

impl Lookups {
    /// From 0 to 1; `None` without any lookup.
    pub fn hit_ratio(self) -> Option<f64> {
        let all = self.hits + self.misses;
        (all > 0).then(|| self.hits as f64 / all as f64)
    }
}

impl std::ops::AddAssign for Lookups {
    fn add_assign(&mut self, other: Self) {
        self.hits += other.hits;
        self.misses += other.misses;
    }
}

/// One request for a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    /// Without the prefix.
    pub key: Vec<u8>,
    /// The size of the value, if a trace gives it.
    pub bytes: Option<usize>,
}

#[derive(Debug)]
enum Source {
    Pattern(Sequence),
    Trace(Trace),
}

#[derive(Debug)]
pub struct Cache {
    pub title: String,
    /// How the trace's columns were understood.
    pub layout: Option<String>,
    source: Mutex<Source>,
    has_ended: AtomicBool,
    prefix: String,
    sizes: Vec<usize>,
    ttl_ms: Option<String>,
    filler: Vec<u8>,
    content: Content,
    /// The seed of the next value.
    seed: AtomicU64,
}

impl Cache {
    /// The workload that the options select, if any. Reads the first lines of a trace.
    pub(crate) fn open_with(
        own: &CacheOptions,
        keys: Option<u64>,
        sizes: ValueSizes,
        content: Content,
        seed: u64,
    ) -> Result<Option<Arc<Self>>, TraceError> {
        let (title, layout, source) = if let Some(path) = &own.trace {
            let trace = Trace::open(path, own.trace_columns.as_ref())?;
            (format!("trace {}", trace.name), Some(trace.layout.clone()), Source::Trace(trace))
        } else if let Some(pattern) = own.pattern {
            let sequence = Sequence::new(pattern, keys.unwrap_or(KEYS_DEFAULT), seed);
            (format!("cache {pattern}"), None, Source::Pattern(sequence))
        } else {
            return Ok(None);
        };
        Ok(Some(Arc::new(Self {
            title,
            layout,
            source: Mutex::new(source),
            has_ended: AtomicBool::new(false),
            prefix: own.key_prefix.as_deref().unwrap_or(PREFIX_DEFAULT).to_owned(),
            sizes: sizes.all(),
            ttl_ms: own.ttl.map(|ttl| ttl.as_millis().to_string()),
            filler: content::data(FILLER_BYTES),
            content,
            seed: AtomicU64::new(seed << 32),
        })))
    }

    fn source(&self) -> MutexGuard<'_, Source> {
        self.source.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The next request. `None` if the trace has ended, or its next lines have not been read yet.
    pub fn next_access(&self) -> Option<Access> {
        match &mut *self.source() {
            Source::Pattern(sequence) => {
                let mut key = vec![0; template::DIGITS];
                template::write_digits(&mut key, sequence.next_key());
                Some(Access { key, bytes: None })
            }
            Source::Trace(trace) => match trace.poll() {
                Poll::Pending => None,
                Poll::Ready(access) => {
                    self.has_ended.store(access.is_none(), Ordering::Relaxed);
                    access
                }
            },
        }
    }

    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Relaxed)
    }

    /// Fails if the trace ended at an error.
    pub fn check(&self) -> Result<(), TraceError> {
        match &mut *self.source() {
            Source::Pattern(_) => Ok(()),
            Source::Trace(trace) => trace.failure.take().map_or(Ok(()), Err),
        }
    }

    pub fn append_get(&self, out: &mut Vec<u8>, access: &Access) {
        out.extend_from_slice(b"*2\r\n$3\r\nGET\r\n");
        append_bulk(out, &[self.prefix.as_bytes(), &access.key]);
    }

    pub fn append_set(&self, out: &mut Vec<u8>, access: &Access) {
        out.extend_from_slice(if self.ttl_ms.is_some() { b"*5" } else { b"*3" });
        out.extend_from_slice(b"\r\n$3\r\nSET\r\n");
        append_bulk(out, &[self.prefix.as_bytes(), &access.key]);
        // A key has the same size whenever it is written.
        let size = || self.sizes[(keys::fnv1a(&access.key) >> 32) as usize % self.sizes.len()];
        let bytes = access.bytes.unwrap_or_else(size);
        let _infallible = write!(out, "${bytes}\r\n");
        for start in (0..bytes).step_by(FILLER_BYTES) {
            out.extend_from_slice(&self.filler[..FILLER_BYTES.min(bytes - start)]);
        }
        if self.content != Content::Same {
            let seed = keys::fnv1a(&self.seed.fetch_add(1, Ordering::Relaxed).to_le_bytes());
            let start = out.len() - bytes;
            self.content.overwrite(&mut out[start..], seed);
        }
        out.extend_from_slice(b"\r\n");
        if let Some(ttl_ms) = &self.ttl_ms {
            append_bulk(out, &[b"PX"]);
            append_bulk(out, &[ttl_ms.as_bytes()]);
        }
    }
}

fn append_bulk(out: &mut Vec<u8>, parts: &[&[u8]]) {
    let _infallible = write!(out, "${}\r\n", parts.iter().map(|part| part.len()).sum::<usize>());
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out.extend_from_slice(b"\r\n");
}
