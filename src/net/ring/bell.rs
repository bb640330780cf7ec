//! Wakes the owner of a ring from other threads, or after a delay.
//!
//! Ringing the bell at any time after a pass has started makes the next wait return immediately. So
//! an owner that checks its mailboxes after each pass and then waits never misses a message.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::ptr::null_mut;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use rustix::event::{EventfdFlags, eventfd};
use rustix::time::{TimerfdClockId, TimerfdFlags, timerfd_create};

const AWAKE: u8 = 0;
const RUNG: u8 = 1;
const WAITING: u8 = 2;

/// Wakes the owner of a ring from any thread. It costs one atomic operation if the owner is awake.
#[derive(Clone, Debug)]
pub(crate) struct Doorbell(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    state: AtomicU8,
    /// The eventfd that other threads write to.
    file: File,
    /// A timerfd.
    timer: OwnedFd,
}

impl Doorbell {
    pub(super) fn new() -> io::Result<Self> {
        let file = eventfd(0, EventfdFlags::CLOEXEC)?.into();
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
        Ok(Self(Arc::new(Shared { state: AtomicU8::new(AWAKE), file, timer })))
    }

    /// Precondition: the message for the owner is already in its mailbox.
    pub(crate) fn ring(&self) {
        // Release ordering publishes the caller's message; the owner's next swap acquires it.
        if self.0.state.swap(RUNG, Ordering::AcqRel) == WAITING {
            (&self.0.file)
                .write_all(&1_u64.to_ne_bytes())
                .expect("invariant: an event file takes a count of 1 at any time");
        }
    }

    /// Wakes the owner after `delay`, instead of at the time that was set before.
    pub(super) fn ring_after(&self, delay: Duration) -> io::Result<()> {
        // A time of zero would disarm the timer.
        let delay = delay.max(Duration::from_nanos(1));
        let time = |tv_sec, tv_nsec| libc::timespec { tv_sec, tv_nsec };
        let it_value = time(delay.as_secs() as _, delay.subsec_nanos() as _);
        let setting = libc::itimerspec { it_value, it_interval: time(0, 0) };
        // This uses libc, so that the instruction guard can replace the call.
        // SAFETY: the setting is live and only read, and the previous one is not asked for.
        match unsafe { libc::timerfd_settime(self.0.timer.as_raw_fd(), 0, &setting, null_mut()) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// The files that the driver must poll, edge-triggered. They are never read: the eventfd's
    /// counter would take centuries to overflow, and setting the timer resets its counter.
    pub(super) fn files(&self) -> [RawFd; 2] {
        [self.0.file.as_raw_fd(), self.0.timer.as_raw_fd()]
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
