//! Turns stop signals and child exits into events that the main thread can wait for.
//!
//! The handlers set a flag and write a byte to a socket pair. The main thread sleeps in a read of
//! the other end, so there is no polling.

use std::ffi::c_int;
use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGKILL, SIGSEGV, SIGTERM};

pub(crate) struct Signals {
    stop: Arc<AtomicBool>,
    /// Set by SIGINT, which usually means that someone at a terminal is waiting for the exit.
    interrupt: Arc<AtomicBool>,
    wake: UnixStream,
}

impl Signals {
    /// Handles SIGINT and SIGTERM.
    pub(crate) fn of_stop() -> io::Result<Self> {
        Self::register(&[])
    }

    /// Handles SIGINT, SIGTERM and SIGCHLD.
    pub(crate) fn of_stop_and_children() -> io::Result<Self> {
        Self::register(&[SIGCHLD])
    }

    /// Like [`Self::of_stop`], and also takes SIGHUP as a request to stop, unless it is ignored.
    pub(crate) fn of_stop_and_hangup() -> io::Result<Self> {
        if crate::sys::ignores(SIGHUP) {
            return Self::of_stop();
        }
        let signals = Self::register(&[SIGHUP])?;
        signal_hook::flag::register(SIGHUP, Arc::clone(&signals.stop))?;
        Ok(signals)
    }

    fn register(others: &[c_int]) -> io::Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let (wake, writer) = UnixStream::pair()?;
        for signal in [SIGINT, SIGTERM] {
            // Registered before the byte is written, so that a woken thread finds the flag set.
            signal_hook::flag::register(signal, Arc::clone(&stop))?;
        }
        let interrupt = Arc::new(AtomicBool::new(false));
        signal_hook::flag::register(SIGINT, Arc::clone(&interrupt))?;
        for signal in [SIGINT, SIGTERM].iter().chain(others) {
            signal_hook::low_level::pipe::register(*signal, writer.try_clone()?)?;
        }
        Ok(Self { stop, interrupt, wake })
    }

    pub(crate) fn stop_requested(&self) -> bool {
        self.stop.load(Ordering::SeqCst)
    }

    /// Makes [`Self::stop_requested`] report only requests from now on.
    pub(crate) fn rearm(&self) {
        self.stop.store(false, Ordering::SeqCst);
    }

    /// Whether the node must stop without waiting for other nodes: after a SIGINT, or after a
    /// second request since [`Self::rearm`].
    pub(crate) fn is_urgent(&self) -> bool {
        self.interrupt.load(Ordering::SeqCst) || self.stop_requested()
    }

    /// Sleeps until a stop is requested.
    pub(crate) fn wait_for_stop(&self) -> io::Result<()> {
        while !self.stop_requested() {
            self.sleep(None)?;
        }
        Ok(())
    }

    /// Sleeps until any signal arrives, for at most `longest`.
    pub(crate) fn wait(&self, longest: Duration) -> io::Result<()> {
        // A zero timeout is not valid for a socket read.
        self.sleep(Some(longest.max(Duration::from_millis(1))))
    }

    fn sleep(&self, longest: Option<Duration>) -> io::Result<()> {
        use io::ErrorKind::{Interrupted, TimedOut, WouldBlock};
        self.wake.set_read_timeout(longest)?;
        match (&self.wake).read(&mut [0; 64]) {
            Ok(_) => Ok(()),
            Err(error) if matches!(error.kind(), Interrupted | TimedOut | WouldBlock) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Makes this process stop as if it had received SIGTERM.
pub(crate) fn request_stop() -> io::Result<()> {
    signal_hook::low_level::raise(SIGTERM)
}

/// Terminates this process with SIGKILL (like the OOM killer) if `kills` is set, otherwise with
/// SIGSEGV.
pub(crate) fn crash(kills: bool) -> ! {
    crate::logging::flush();
    // Rust's own SIGSEGV handler returns if no instruction faulted, so use the default handler. If
    // the signal fails, the abort still crashes the process.
    let _ = signal_hook::low_level::emulate_default_handler(if kills { SIGKILL } else { SIGSEGV });
    std::process::abort()
}
