//! MONITOR: formats the output lines, and tracks the lines that net roles send to each other's
//! monitoring clients.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{SystemTime, UNIX_EPOCH};

use super::redaction::{quote, shown};

/// The number of MONITOR clients, and the size of the output in flight to them.
#[derive(Debug, Default)]
pub(crate) struct Monitoring {
    /// Counted across all net roles.
    monitors: AtomicUsize,
    /// Bytes sent to other net roles that they have not consumed yet.
    queued: Arc<AtomicUsize>,
}

impl Monitoring {
    pub(crate) fn has_monitors(&self) -> bool {
        self.monitors.load(Relaxed) > 0
    }

    pub(crate) fn begin(&self) {
        self.monitors.fetch_add(1, Relaxed);
    }

    pub(crate) fn end(&self) {
        self.monitors.fetch_sub(1, Relaxed);
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        self.queued.load(Relaxed)
    }

    pub(crate) fn hand_over(&self, lines: Arc<[u8]>) -> Lines {
        self.queued.fetch_add(lines.len(), Relaxed);
        Lines { lines, queued: Arc::clone(&self.queued) }
    }
}

/// MONITOR output in flight to one net role.
pub(crate) struct Lines {
    pub(crate) lines: Arc<[u8]>,
    queued: Arc<AtomicUsize>,
}

impl Drop for Lines {
    fn drop(&mut self) {
        self.queued.fetch_sub(self.lines.len(), Relaxed);
    }
}

/// Shown in place of an address for commands that scripts have run.
pub(crate) const SCRIPT: &str = "lua";

/// Writes a command's MONITOR line as a simple string reply. `client` is the client's address, or
/// [`SCRIPT`].
pub(crate) fn write_line(
    arguments: &[&[u8]],
    database: u8,
    client: &dyn Display,
    out: &mut Vec<u8>,
) {
    out.extend_from_slice(format!("{} [{database} {client}]", line_start()).as_bytes());
    for argument in shown(arguments) {
        out.push(b' ');
        quote(&argument, out);
    }
    out.extend_from_slice(b"\r\n");
}

/// Appends lines from [`write_line`], with the current time in place of theirs.
pub(crate) fn write_redated(lines: &[u8], out: &mut Vec<u8>) {
    let start = line_start();
    for line in lines.split_inclusive(|it| *it == b'\n') {
        out.extend_from_slice(start.as_bytes());
        out.extend_from_slice(&line[memchr::memchr(b' ', line).unwrap_or(0)..]);
    }
}

fn line_start() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("+{}.{:06}", now.as_secs(), now.subsec_micros())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_the_time_client_and_arguments() {
        let mut out = Vec::new();
        write_line(&[b"SET", b"a b", b"\"\n"], 3, &"10.0.0.9:4242", &mut out);
        let line = String::from_utf8(out).unwrap();
        let (time, rest) = line.split_once(' ').unwrap();
        let (seconds, micros) = time.strip_prefix('+').unwrap().split_once('.').unwrap();
        assert!(seconds.parse::<u64>().unwrap() > 1_700_000_000 && micros.len() == 6);
        assert_eq!(rest, "[3 10.0.0.9:4242] \"SET\" \"a b\" \"\\\"\\n\"\r\n");
    }

    #[test]
    fn lines_count_as_queued_until_they_are_dropped() {
        let monitoring = Monitoring::default();
        let lines = monitoring.hand_over(Arc::from(&b"12345"[..]));
        assert_eq!(monitoring.queued_bytes(), 5);
        drop(lines);
        assert_eq!(monitoring.queued_bytes(), 0);
        monitoring.begin();
        assert!(monitoring.has_monitors());
        monitoring.end();
        assert!(!monitoring.has_monitors());
    }
}
