//! Prints to stdout and stderr. A closed pipe does not prevent result files from being written.

use std::io::{self, ErrorKind, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

static HAS_FILES: AtomicBool = AtomicBool::new(false);

static FAILURE: OnceLock<io::Error> = OnceLock::new();

/// Lets the run continue after stdout is closed, because result files still have to be written.
pub fn outlive_reader() {
    HAS_FILES.store(true, Ordering::Relaxed);
}

/// Prints a line. If that fails and there are no result files to write, exits the process.
pub fn print(text: &str) {
    let mut out = io::stdout().lock();
    let Err(error) = writeln!(out, "{text}").and_then(|()| out.flush()) else { return };
    if error.kind() != ErrorKind::BrokenPipe && FAILURE.get().is_none() {
        let error = FAILURE.get_or_init(|| error);
        tell(&format!("mayfly-loadgen: cannot write standard output: {error}"));
    }
    if !HAS_FILES.load(Ordering::Relaxed) {
        std::process::exit(1);
    }
}

/// Prints a line to stderr. `eprintln!` would panic on a closed pipe.
pub fn tell(text: &str) {
    let _ignored = writeln!(io::stderr(), "{text}");
}

/// Whether writing to stdout failed for a reason other than a closed pipe.
pub fn has_failed() -> bool {
    FAILURE.get().is_some()
}
