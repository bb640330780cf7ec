//! The system calls of the epoll driver. Only those that wait for events block.
//!
//! Waiting and receiving use libc, so that the instruction guard can replace those calls.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::ptr;
use std::time::Duration;

use rustix::event::epoll;

use crate::net::ring::Connection;
use crate::net::ring::endpoint::Outgoing;

/// Maximum events per call. The next call returns the rest.
pub(super) const EVENTS_MAX: usize = 1024;

fn result(returned: libc::c_int) -> io::Result<usize> {
    usize::try_from(returned).map_err(|_| io::Error::last_os_error())
}

pub(super) fn create() -> io::Result<OwnedFd> {
    Ok(epoll::create(epoll::CreateFlags::CLOEXEC)?)
}

/// Registers a file for `edges` until it is closed. Its events carry `connection` as their token.
pub(super) fn watch(
    epoll: &OwnedFd,
    fd: RawFd,
    edges: u32,
    connection: Connection,
) -> io::Result<()> {
    let mut event = libc::epoll_event { events: edges, u64: connection.to_bits() };
    // SAFETY: the pointer is to a live event, which the call only reads.
    let returned =
        unsafe { libc::epoll_ctl(epoll.as_raw_fd(), libc::EPOLL_CTL_ADD, fd, &mut event) };
    result(returned).map(drop)
}

/// Replaces `events` with new ones. The timeout is rounded up to whole milliseconds.
pub(super) fn wait(
    epoll: &OwnedFd,
    events: &mut Vec<libc::epoll_event>,
    timeout: Duration,
) -> io::Result<()> {
    let milliseconds = timeout.as_nanos().div_ceil(1_000_000);
    let milliseconds = i32::try_from(milliseconds).unwrap_or(i32::MAX);
    events.clear();
    events.reserve(EVENTS_MAX);
    // SAFETY: the buffer has capacity for as many events as the call may write.
    let returned = unsafe {
        libc::epoll_wait(epoll.as_raw_fd(), events.as_mut_ptr(), EVENTS_MAX as i32, milliseconds)
    };
    take_events(events, returned)
}

/// Like [`wait`], but with nanosecond resolution. Older kernels lack this call.
pub(super) fn wait_precisely(
    epoll: &OwnedFd,
    events: &mut Vec<libc::epoll_event>,
    timeout: Duration,
) -> io::Result<()> {
    let seconds = i32::try_from(timeout.as_secs()).unwrap_or(i32::MAX).into();
    let timeout = libc::timespec { tv_sec: seconds, tv_nsec: timeout.subsec_nanos().into() };
    events.clear();
    events.reserve(EVENTS_MAX);
    // SAFETY: as in `wait`. The timespec is valid and only read, and the signal mask is null.
    let returned = unsafe {
        libc::syscall(
            libc::SYS_epoll_pwait2,
            epoll.as_raw_fd(),
            events.as_mut_ptr(),
            EVENTS_MAX as libc::c_int,
            &raw const timeout,
            ptr::null::<libc::sigset_t>(),
            0_usize,
        )
    };
    take_events(events, returned as libc::c_int)
}

fn take_events(events: &mut Vec<libc::epoll_event>, returned: libc::c_int) -> io::Result<()> {
    match result(returned) {
        Ok(count) => {
            assert!(count <= events.capacity());
            // SAFETY: the kernel has written this many events.
            unsafe { events.set_len(count) };
            Ok(())
        }
        Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
        Err(error) => Err(error),
    }
}

pub(super) fn receive(fd: RawFd, buffer: &mut [u8]) -> io::Result<usize> {
    // SAFETY: the pointer is valid for writes of `buffer.len()` bytes.
    let returned =
        unsafe { libc::recv(fd, buffer.as_mut_ptr().cast(), buffer.len(), libc::MSG_DONTWAIT) };
    usize::try_from(returned).map_err(|_| io::Error::last_os_error())
}

/// # Safety
/// All pointers in `outgoing`, including nested ones, must be valid.
pub(super) unsafe fn send(fd: RawFd, outgoing: &Outgoing) -> io::Result<usize> {
    let flags = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
    // SAFETY: the caller guarantees valid pointers, and the calls only read from them.
    let returned = unsafe {
        match *outgoing {
            Outgoing::Slice(bytes, len) => libc::send(fd, bytes.cast(), len as usize, flags),
            Outgoing::Message(message) => libc::sendmsg(fd, message, flags),
        }
    };
    usize::try_from(returned).map_err(|_| io::Error::last_os_error())
}
