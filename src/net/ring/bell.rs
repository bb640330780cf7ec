//! Wakes the owner of a ring from other threads.
//!
//! Ringing the bell at any time after a pass has started makes the next wait return immediately. So
//! an owner that checks its mailboxes after each pass and then waits never misses a message.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{FromRawFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

const AWAKE: u8 = 0;
const RUNG: u8 = 1;
const WAITING: u8 = 2;

/// Wakes the owner of a ring from any thread. It costs one atomic operation if the owner is awake.
#[derive(Clone, Debug)]
pub struct Doorbell(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    state: AtomicU8,
    /// The eventfd that the ring polls.
    file: File,
}

impl Doorbell {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self(Arc::new(Shared { state: AtomicU8::new(AWAKE), file: event_file()? })))
    }

    /// Precondition: the message for the owner is already in its mailbox.
    pub fn ring(&self) {
        // Release ordering publishes the caller's message; the owner's next swap acquires it.
        if self.0.state.swap(RUNG, Ordering::AcqRel) == WAITING {
            (&self.0.file)
                .write_all(&1_u64.to_ne_bytes())
                .expect("invariant: an event file takes a count of 1 at any time");
        }
    }

    pub(super) fn file(&self) -> &File {
        &self.0.file
    }

    /// Clears the rung state. The owner must check its mailboxes afterwards.
    pub(super) fn reset(&self) {
        self.0.state.swap(AWAKE, Ordering::AcqRel);
    }

    /// Marks the owner as about to wait. Fails if the bell has been rung.
    pub(super) fn try_wait(&self) -> Result<(), Rung> {
        let state = &self.0.state;
        match state.compare_exchange(AWAKE, WAITING, Ordering::AcqRel, Ordering::Acquire) {
            Ok(_) => Ok(()),
            Err(_) => Err(Rung),
        }
    }

    /// Marks the owner as awake, preserving the rung state if it is set.
    pub(super) fn wake(&self) {
        // A failed exchange means RUNG, which the next pass clears.
        let _rung =
            self.0.state.compare_exchange(WAITING, AWAKE, Ordering::AcqRel, Ordering::Acquire);
    }
}

/// The bell was rung before the owner fell asleep.
#[derive(Debug)]
pub(super) struct Rung;

fn event_file() -> io::Result<File> {
    // SAFETY: the call takes no pointers.
    let fd = unsafe { libc::eventfd(0, libc::EFD_CLOEXEC) };
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the descriptor was just opened, and nothing else owns it.
    Ok(File::from(unsafe { OwnedFd::from_raw_fd(fd) }))
}
