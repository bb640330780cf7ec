//! A bounded queue of lines, and the thread that writes them.
//!
//! Queuing a line never waits for the output. Lines that do not fit, or that the output refuses,
//! are dropped and counted.

use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Duration;

use crate::base::limits::{LOG_FLUSH_TIMEOUT, LOG_QUEUE_BYTES_MAX};
use crate::sys;

/// How soon to try again if the output is full and another process has made it non-blocking.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Makes the line that reports a number of dropped lines.
pub(super) type Report = fn(u64) -> String;

pub(super) struct Writer {
    queue: Sender<Job>,
    state: Arc<State>,
    /// The process that has the thread. A forked child does not.
    pid: u32,
}

enum Job {
    Write(String),
    /// Answered once everything before it is written.
    Flush(Sender<io::Result<()>>),
}

#[derive(Default)]
struct State {
    queued_bytes: AtomicUsize,
    dropped: AtomicU64,
    /// A flush has timed out, and the output has not moved since.
    is_stalled: AtomicBool,
}

impl Writer {
    pub(super) fn start(output: impl Write + Send + 'static, report: Report) -> io::Result<Self> {
        let (queue, jobs) = mpsc::channel();
        let state = Arc::new(State::default());
        let shared = Arc::clone(&state);
        // The tests find the thread by this name, to wait until it is idle.
        sys::spawn("log", move || drain(&jobs, output, &shared, report))?;
        Ok(Self { queue, state, pid: std::process::id() })
    }

    pub(super) fn write(&self, line: String) {
        if self.state.queued_bytes.load(Relaxed) >= LOG_QUEUE_BYTES_MAX {
            self.state.dropped.fetch_add(1, Relaxed);
        } else if self.has_thread() {
            self.state.queued_bytes.fetch_add(line.len(), Relaxed);
            let _queued = self.queue.send(Job::Write(line));
        }
    }

    /// Waits until the queued lines are written, for at most [`LOG_FLUSH_TIMEOUT`]. A stalled
    /// output is waited for only once, and is no error.
    pub(super) fn flush(&self) -> io::Result<()> {
        if self.state.is_stalled.load(Relaxed) || !self.has_thread() {
            return Ok(());
        }
        let (done, result) = mpsc::channel();
        let _queued = self.queue.send(Job::Flush(done));
        result.recv_timeout(LOG_FLUSH_TIMEOUT).unwrap_or_else(|_| {
            self.state.is_stalled.store(true, Relaxed);
            Ok(())
        })
    }

    pub(super) fn dropped(&self) -> u64 {
        self.state.dropped.load(Relaxed)
    }

    fn has_thread(&self) -> bool {
        self.pid == std::process::id()
    }
}

fn drain(jobs: &Receiver<Job>, mut output: impl Write, state: &State, report: Report) {
    let mut reported = 0;
    for job in jobs {
        match job {
            Job::Write(line) => {
                if write_line(&mut output, &line).is_err() {
                    state.dropped.fetch_add(1, Relaxed);
                }
                let is_last = state.queued_bytes.fetch_sub(line.len(), Relaxed) == line.len();
                let dropped = state.dropped.load(Relaxed);
                if is_last
                    && dropped > reported
                    && write_line(&mut output, &report(dropped - reported)).is_ok()
                {
                    reported = dropped;
                }
            }
            // This fails if the caller has stopped waiting.
            Job::Flush(done) => _ = done.send(output.flush()),
        }
        state.is_stalled.store(false, Relaxed);
    }
}

/// Each line is a write of its own, so that the lines of processes that share a pipe do not mix.
fn write_line(output: &mut impl Write, line: &str) -> io::Result<()> {
    let mut rest = line.as_bytes();
    while !rest.is_empty() {
        match output.write(rest) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(written) => rest = &rest[written..],
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => thread::sleep(RETRY_INTERVAL),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::os::unix::net::UnixStream;

    use super::*;

    fn report(count: u64) -> String {
        format!("dropped {count}\n")
    }

    #[test]
    fn every_line_is_written_in_order_or_reported_as_dropped() {
        for is_nonblocking in [false, true] {
            let (output, input) = UnixStream::pair().unwrap();
            output.set_nonblocking(is_nonblocking).unwrap();
            let writer = Writer::start(output, report).unwrap();
            let mut count = 0;
            while writer.dropped() < 100 {
                writer.write(format!("{count:0999}\n"));
                count += 1;
            }
            assert!(writer.state.queued_bytes.load(Relaxed) < LOG_QUEUE_BYTES_MAX + 1000);
            drop(writer);
            let (mut written, mut dropped) = (Vec::<u64>::new(), 0);
            for line in BufReader::new(input).lines().map(Result::unwrap) {
                match line.strip_prefix("dropped ") {
                    Some(number) => dropped += number.parse::<usize>().unwrap(),
                    None => written.push(line.parse().unwrap()),
                }
            }
            assert!(written.is_sorted());
            assert_eq!((written.len(), dropped), (count - 100, 100));
        }
    }

    #[test]
    fn lines_that_the_output_refuses_are_counted() {
        let (output, _) = UnixStream::pair().unwrap();
        output.shutdown(std::net::Shutdown::Write).unwrap();
        let writer = Writer::start(output, report).unwrap();
        writer.write("lost\n".to_owned());
        while writer.state.queued_bytes.load(Relaxed) > 0 {
            thread::yield_now();
        }
        writer.flush().unwrap();
        assert_eq!(writer.dropped(), 1);
    }
}
