//! The log: one line per record, `pid:role timestamp level message`, to stderr or to a file.
//!
//! Redis's four levels map to those of the `log` facade: warning is error and warn, notice is info,
//! verbose is debug, and debug is trace.
//!
//! Nothing that a node or a supervisor prints may block it, so each output has a queue and a thread
//! that writes it. Call [`flush`] before the process exits or replaces itself.

mod file;
mod writer;

use std::fmt::Write as _;
use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use log::{LevelFilter, Log, Metadata, Record};

use self::file::LogFile;
use self::writer::Writer;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    Debug,
    Verbose,
    Notice,
    Warning,
}

/// The node's state at the time of a record, shown by a letter after the process id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Role {
    /// Not yet a member of a cluster, or no longer one.
    Node = b'N',
    Follower = b'F',
    Candidate = b'C',
    Leader = b'L',
}

static ROLE: AtomicU8 = AtomicU8::new(Role::Node as u8);

/// Each writer starts on first use.
static STDOUT: OnceLock<Writer> = OnceLock::new();
static STDERR: OnceLock<Writer> = OnceLock::new();
static FILE: OnceLock<Writer> = OnceLock::new();

impl Level {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        [Level::Debug, Level::Verbose, Level::Notice, Level::Warning]
            .into_iter()
            .find(|level| level.name().eq_ignore_ascii_case(name))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Level::Debug => "debug",
            Level::Verbose => "verbose",
            Level::Notice => "notice",
            Level::Warning => "warning",
        }
    }

    fn filter(self) -> LevelFilter {
        match self {
            Level::Debug => LevelFilter::Trace,
            Level::Verbose => LevelFilter::Debug,
            Level::Notice => LevelFilter::Info,
            Level::Warning => LevelFilter::Warn,
        }
    }

    fn of(level: log::Level) -> Self {
        match level {
            log::Level::Error | log::Level::Warn => Level::Warning,
            log::Level::Info => Level::Notice,
            log::Level::Debug => Level::Verbose,
            log::Level::Trace => Level::Debug,
        }
    }
}

/// Starts the log. It is appended to `file`, or goes to stderr without one.
///
/// Precondition: called once in a process.
pub(crate) fn start(level: Level, file: Option<&str>) -> io::Result<()> {
    // Panics go to stderr in any case.
    let stderr = started(&STDERR, io::stderr(), dropped_record)?;
    let writer = match file {
        Some(path) => started(&FILE, LogFile::new(path), dropped_record)?,
        None => stderr,
    };
    // This opens the file. If that stalls, as a FIFO without a reader does, the node still starts.
    writer.flush()?;
    log::set_boxed_logger(Box::new(Sink(writer))).map_err(io::Error::other)?;
    set_level(level);
    Ok(())
}

pub(crate) fn set_level(level: Level) {
    log::set_max_level(level.filter());
}

pub(crate) fn set_role(role: Role) {
    ROLE.store(role as u8, Ordering::Relaxed);
}

/// Prints a line to stdout, and waits for it like [`flush`].
pub(crate) fn print_line(text: &str) {
    // Programs parse stdout, so it gets no report of dropped lines.
    print(&STDOUT, io::stdout, |_| String::new(), text);
}

/// Prints a line to stderr, after all that has been logged, and waits for it like [`flush`].
pub(crate) fn print_error(text: &str) {
    flush();
    print(&STDERR, io::stderr, dropped_record, text);
}

/// Queues the report of a panic for stderr, and for the log file if there is one.
pub(crate) fn report_panic(text: &str) {
    let line = format!("{text}\n");
    if let Some(file) = FILE.get() {
        file.write(line.clone());
    }
    match STDERR.get() {
        Some(stderr) => stderr.write(line),
        None => print(&STDERR, io::stderr, dropped_record, text),
    }
}

/// Waits until all queued lines are written, but not for long if an output is stalled.
pub(crate) fn flush() {
    for writer in [&FILE, &STDERR].into_iter().filter_map(OnceLock::get) {
        // A failure of the log cannot be reported anywhere.
        let _flushed = writer.flush();
    }
}

/// Aborts the process after a [`flush`].
#[cold]
pub(crate) fn abort() -> ! {
    flush();
    std::process::abort()
}

/// The number of lines that were lost because the log's queue was full or a write failed.
pub(crate) fn dropped_lines() -> u64 {
    FILE.get().or(STDERR.get()).map_or(0, Writer::dropped)
}

fn started(
    writer: &'static OnceLock<Writer>,
    output: impl Write + Send + 'static,
    report: writer::Report,
) -> io::Result<&'static Writer> {
    if let Some(writer) = writer.get() {
        return Ok(writer);
    }
    let started = Writer::start(output, report)?;
    Ok(writer.get_or_init(|| started))
}

fn print<W: Write + Send + 'static>(
    writer: &'static OnceLock<Writer>,
    output: fn() -> W,
    report: writer::Report,
    text: &str,
) {
    let line = format!("{text}\n");
    let _printed = match started(writer, output(), report) {
        Ok(writer) => {
            writer.write(line);
            writer.flush()
        }
        // The line may be the only explanation of why no thread can be started.
        Err(_) => output().write_all(line.as_bytes()),
    };
}

fn dropped_record(count: u64) -> String {
    let message = format_args!("dropped {count} log lines: the output was too slow or failed");
    let record = Record::builder().level(log::Level::Warn).args(message).build();
    line(std::process::id(), SystemTime::now(), &record)
}

struct Sink(&'static Writer);

/// Without enough locked memory, glommio warns that it cannot register its file I/O buffers. Mayfly
/// never uses them.
fn is_about_unused_buffers(record: &Record<'_>) -> bool {
    record.target().starts_with("glommio")
        && record.args().to_string().starts_with("Error: registering buffers")
}

impl Log for Sink {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // glommio logs details of its rings at every start. Only its warnings matter to an
        // operator.
        !metadata.target().starts_with("glommio") || metadata.level() <= log::Level::Warn
    }

    fn log(&self, record: &Record<'_>) {
        if !self.enabled(record.metadata()) || is_about_unused_buffers(record) {
            return;
        }
        self.0.write(line(std::process::id(), SystemTime::now(), record));
    }

    fn flush(&self) {
        flush();
    }
}

fn line(pid: u32, now: SystemTime, record: &Record<'_>) -> String {
    let role = char::from(ROLE.load(Ordering::Relaxed));
    let mut line = format!("{pid}:{role} {} ", timestamp(now));
    let level = Level::of(record.level()).name();
    // Messages can contain remote input, so strip line breaks and terminal control characters.
    let message = record.args().to_string().replace(char::is_control, " ");
    writeln!(line, "{level} {message}").expect("invariant: a String takes every write");
    line
}

/// Formats a time in UTC, as ISO 8601 with milliseconds.
fn timestamp(now: SystemTime) -> String {
    // A clock before 1970 is shown as 1970.
    let since = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    crate::base::calendar::timestamp(since.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_record_is_one_line_with_process_role_time_and_level() {
        let record = Record::builder()
            .args(format_args!("two\nlines\x1b[2J\u{9b}2J"))
            .level(log::Level::Info)
            .target("mayfly")
            .build();
        let at = UNIX_EPOCH + Duration::from_millis(1_795_257_000_042);
        assert_eq!(
            line(42, at, &record),
            "42:N 2026-11-21T10:30:00.042Z notice two lines [2J 2J\n"
        );
    }

    #[test]
    fn dates_are_right_around_leap_days_and_centuries() {
        for (seconds, expected) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_399, "2000-02-28T23:59:59.000Z"),
            (951_782_400, "2000-02-29T00:00:00.000Z"),
            (951_868_800, "2000-03-01T00:00:00.000Z"),
            (1_798_761_599, "2026-12-31T23:59:59.000Z"),
            (4_107_542_400, "2100-03-01T00:00:00.000Z"),
        ] {
            assert_eq!(timestamp(UNIX_EPOCH + Duration::from_secs(seconds)), expected);
        }
    }

    #[test]
    fn levels_are_known_by_their_redis_names() {
        for level in [Level::Debug, Level::Verbose, Level::Notice, Level::Warning] {
            assert_eq!(Level::parse(&level.name().to_uppercase()), Some(level));
        }
        assert_eq!(Level::parse("info"), None);
        assert_eq!(Level::of(log::Level::Error), Level::Warning);
        assert_eq!(Level::Notice.filter(), LevelFilter::Info);
    }
}
