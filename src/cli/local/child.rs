//! The child process of one node.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{self, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use crate::sys;

/// A running `mayfly node`. Dropping it kills the process.
pub(crate) struct Child {
    process: process::Child,
    since: Instant,
}

impl Child {
    /// Starts this binary as a node that logs to our stderr. It gets its own process group, so that
    /// Ctrl-C reaches only the supervisor, which then stops the nodes.
    pub(crate) fn spawn(arguments: Vec<OsString>) -> io::Result<Self> {
        let process = Command::new(sys::own_program())
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .process_group(0)
            .spawn()?;
        Ok(Self { process, since: Instant::now() })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    pub(crate) fn age(&self) -> Duration {
        self.since.elapsed()
    }

    /// Asks the process to stop without waiting for the other nodes, which are stopping too.
    /// Harmless if it has already exited.
    ///
    /// Precondition: `try_wait` has not yet returned its status.
    pub(crate) fn interrupt(&self) -> io::Result<()> {
        sys::interrupt(self.process.id())
    }

    /// Like [`Self::interrupt`], but the node waits for a final backup.
    pub(crate) fn terminate(&self) -> io::Result<()> {
        sys::terminate(self.process.id())
    }

    pub(crate) fn try_wait(&mut self) -> io::Result<Option<ExitStatus>> {
        self.process.try_wait()
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        // Neither call can fail for our own child, whether it is running or has exited.
        let _killed = self.process.kill();
        let _reaped = self.process.wait();
    }
}
