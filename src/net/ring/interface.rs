//! Chooses between io_uring and epoll: the configured interface, or else the best available.

use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::sync::OnceLock;
use std::time::Duration;

use super::{BufferShape, CloseReason, Event, Ring, RingError};

/// The kernel I/O interface that a ring uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interface {
    Uring,
    Epoll,
}

impl Interface {
    /// The name that INFO shows.
    pub fn name(self) -> &'static str {
        match self {
            Interface::Uring => "io_uring",
            Interface::Epoll => "epoll",
        }
    }
}

/// The configured I/O interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Io {
    /// io_uring if the kernel allows it and supports all required features, otherwise epoll.
    #[default]
    Auto,
    Uring,
    Epoll,
}

impl Io {
    /// The names in settings and options, in the order of the variants.
    pub const NAMES: &[&str] = &["auto", "uring", "epoll"];

    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    /// Parses the value of a setting or an option.
    pub fn named(name: &str) -> Option<Self> {
        let all = [Io::Auto, Io::Uring, Io::Epoll];
        Self::NAMES.iter().zip(all).find_map(|(known, io)| (*known == name).then_some(io))
    }

    /// Chooses an interface. This can fail for [`Io::Uring`] only.
    pub fn choose(self) -> Result<Interface, NoUring> {
        match (self, probe()) {
            (Io::Epoll, _) | (Io::Auto, Err(_)) => Ok(Interface::Epoll),
            (Io::Auto | Io::Uring, Ok(())) => Ok(Interface::Uring),
            (Io::Uring, Err(reason)) => Err(reason),
        }
    }
}

/// Why io_uring is unavailable, and how to fix that.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoUring {
    #[error(
        "io_uring is blocked by seccomp, as in most containers, or by a sysctl; to allow it, use \
         the profile tuning/container/seccomp.json and set kernel.io_uring_disabled to 0"
    )]
    Blocked,
    #[error("this kernel is too old for Mayfly's use of io_uring; run Linux 6.1 or newer")]
    TooOld,
    #[error(
        "io_uring cannot allocate memory; raise the locked memory limit (ulimit -l) or free some"
    )]
    Memory,
    #[error("io_uring does not work here: {0}")]
    Broken(String),
}

impl NoUring {
    fn because(error: &io::Error) -> Self {
        match error.raw_os_error() {
            Some(libc::EPERM | libc::EACCES) => Self::Blocked,
            Some(libc::ENOSYS | libc::EINVAL) => Self::TooOld,
            Some(libc::ENOMEM) => Self::Memory,
            _ => Self::Broken(error.to_string()),
        }
    }
}

/// Checks whether io_uring is usable. The kernel is probed once, and the result is cached.
pub(crate) fn probe() -> Result<(), NoUring> {
    static ANSWER: OnceLock<Result<(), NoUring>> = OnceLock::new();
    ANSWER.get_or_init(|| self_test().map_err(|error| NoUring::because(&error))).clone()
}

/// How many times, and for how long each, the probe waits for bytes that it has already sent.
const SELF_TEST_ROUNDS: u32 = 100;
const SELF_TEST_WAIT: Duration = Duration::from_millis(10);

/// Receives a few bytes through a small ring. A kernel may have the system calls but lack a
/// required feature, and a seccomp filter may allow only some of the calls.
fn self_test() -> io::Result<()> {
    let shape = BufferShape { count: 2, bytes: 64 };
    let mut ring = Ring::through(Interface::Uring, 4, shape).map_err(|error| match error {
        RingError::Setup(error) | RingError::Buffers(error) | RingError::EventFile(error) => error,
        error => io::Error::other(error),
    })?;
    let (socket, mut peer) = UnixStream::pair()?;
    peer.write_all(b"ping")?;
    ring.adopt(socket.into());
    let mut result = None;
    for _ in 0..SELF_TEST_ROUNDS {
        ring.pass(|ring, event| match event {
            Event::Received { connection, bytes } => {
                if let Some(output) = ring.output(connection) {
                    output.extend_from_slice(bytes);
                }
                ring.flush(connection);
            }
            Event::Closed { reason: CloseReason::Failed(error), .. } => result = Some(Err(error)),
            Event::Drained { .. } => result = Some(Ok(())),
            _ => {}
        })?;
        if let Some(result) = result {
            return result;
        }
        ring.wait(SELF_TEST_WAIT)?;
    }
    Err(io::Error::other("the self-test received none of the data it sent"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_ring_is_explained_by_its_cause() {
        let refused = |errno| NoUring::because(&io::Error::from_raw_os_error(errno)).to_string();
        assert!(refused(libc::EPERM).contains("kernel.io_uring_disabled"));
        assert!(refused(libc::EPERM).contains("seccomp"));
        assert!(refused(libc::ENOSYS).contains("Linux 6.1 or newer"));
        assert!(refused(libc::EINVAL).contains("Linux 6.1 or newer"));
        assert!(refused(libc::ENOMEM).contains("ulimit -l"));
        assert!(refused(libc::EMFILE).contains("os error 24"));
    }

    #[test]
    fn only_an_io_uring_that_was_asked_for_can_be_refused() {
        assert_eq!(Io::Epoll.choose(), Ok(Interface::Epoll));
        match probe() {
            Ok(()) => {
                assert_eq!(Io::Auto.choose(), Ok(Interface::Uring));
                assert_eq!(Io::Uring.choose(), Ok(Interface::Uring));
            }
            Err(reason) => {
                assert_eq!(Io::Auto.choose(), Ok(Interface::Epoll));
                assert_eq!(Io::Uring.choose(), Err(reason));
            }
        }
    }
}
