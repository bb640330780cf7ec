//! A ring together with its driver, as owned by a core.

use std::io;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use super::bell::Doorbell;
use super::epoll::Epoll;
use super::uring::Uring;
use super::{Event, Interface, Io, Ring, RingError};
use crate::sys;

/// The number and the size of a ring's receive buffers.
#[derive(Clone, Copy, Debug)]
pub struct BufferShape {
    /// A power of two, and at most 32768, as the kernel requires.
    pub count: u16,
    pub bytes: u32,
}

impl Default for BufferShape {
    /// 16 MiB in total. If a pass runs out of buffers, nothing is lost: the remaining input stays
    /// in the sockets until the next pass.
    fn default() -> Self {
        Self { count: 1024, bytes: 16 * 1024 }
    }
}

impl Ring {
    /// Creates a ring with the default buffers, using the best interface that the kernel supports.
    ///
    /// Precondition: called on the thread that will use the ring.
    #[expect(clippy::new_ret_no_self, reason = "a ring goes with its driver, which derefs to it")]
    pub fn new(depth: u32) -> Result<OwnedRing, RingError> {
        Self::with_buffers(depth, BufferShape::default())
    }

    /// Like [`Ring::new`], but with custom buffers.
    pub(crate) fn with_buffers(depth: u32, shape: BufferShape) -> Result<OwnedRing, RingError> {
        Self::through(Io::Auto.choose()?, depth, shape)
    }

    /// Creates a ring that uses the given interface. With io_uring, `depth` is the size of the
    /// submission queue. Epoll uses a single buffer, a few times the size in `shape`.
    pub fn through(
        interface: Interface,
        depth: u32,
        shape: BufferShape,
    ) -> Result<OwnedRing, RingError> {
        let bell = Doorbell::new().map_err(RingError::EventFile)?;
        let driver = match interface {
            Interface::Uring => Driver::Uring(Box::new(Uring::new(depth, shape, &bell)?)),
            Interface::Epoll => Driver::Epoll(Epoll::new(shape, &bell).map_err(RingError::Epoll)?),
        };
        Ok(OwnedRing { driver, ring: Ring::with_bell(bell), alarm: None })
    }
}

/// A ring and its driver. It must stay on the thread that created it.
pub struct OwnedRing {
    driver: Driver,
    ring: Ring<[(); 0]>,
    /// When the doorbell's timer expires, on the monotonic clock.
    alarm: Option<Duration>,
}

enum Driver {
    Uring(Box<Uring>),
    Epoll(Epoll),
}

impl OwnedRing {
    /// Submits all requests and dispatches all events without blocking. Returns the number of
    /// events.
    ///
    /// The handler gets the ring without its driver, so it cannot start a nested pass.
    pub fn pass(&mut self, mut handle: impl FnMut(&mut Ring, Event<'_>)) -> io::Result<usize> {
        let mut delivered = 0;
        let mut handle = |ring: &mut Ring, event: Event<'_>| {
            delivered += 1;
            handle(ring, event);
        };
        let ring: &mut Ring = &mut self.ring;
        ring.bell.reset();
        let passed = match &mut self.driver {
            Driver::Uring(uring) => uring.pass(ring, &mut handle),
            Driver::Epoll(epoll) => epoll.pass(ring, &mut handle),
        };
        if ring.handshakes.are_in_flight() {
            ring.poll_handshakes(&mut handle);
        }
        if !ring.finished.is_empty() {
            ring.release_finished(&mut handle);
        }
        passed.map(|()| delivered)
    }

    /// Blocks until there is an event, the doorbell is rung, or `timeout` expires. Returns
    /// immediately if there is already work for a pass, such as pending output.
    ///
    /// Precondition: the owner has read its mailboxes since the last pass.
    pub fn wait(&mut self, timeout: Duration) -> io::Result<()> {
        match &mut self.driver {
            Driver::Uring(uring) => uring.wait(&mut self.ring, timeout),
            Driver::Epoll(epoll) => epoll.wait(&mut self.ring, timeout),
        }
    }

    /// Makes sure that a wait ends within `delay`, and possibly earlier.
    ///
    /// A short timeout makes the kernel reprogram the CPU's timer twice per wait, which takes
    /// several microseconds in a virtual machine. An alarm is set once for many waits.
    pub(crate) fn wake_within(&mut self, delay: Duration) -> io::Result<()> {
        let now = sys::monotonic();
        // An alarm that is about to ring too early is cheaper to move than to wake up for.
        if self.alarm.is_some_and(|alarm| now + delay / 2 < alarm && alarm <= now + delay) {
            return Ok(());
        }
        self.alarm = Some(now + delay);
        self.ring.bell.ring_after(delay)
    }
}

impl Deref for OwnedRing {
    type Target = Ring;

    fn deref(&self) -> &Ring {
        &self.ring
    }
}

impl DerefMut for OwnedRing {
    fn deref_mut(&mut self) -> &mut Ring {
        &mut self.ring
    }
}

impl Drop for OwnedRing {
    fn drop(&mut self) {
        if let Driver::Uring(uring) = &mut self.driver {
            uring.shut_down(&mut self.ring);
        }
    }
}
