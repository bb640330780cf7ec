//! The timers of all tasks, which share one timerfd under either runtime.
//!
//! glommio's own timers can make it [miss a wake-up](super::backend), and they register again each
//! time that they are polled.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use futures_lite::future::or;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};

use super::Queue;
use super::backend::{Direction, Pollable, spawn};

/// A deadline, and a number that makes it unique.
type Key = (Instant, u64);

struct Timers {
    fd: Rc<OwnedFd>,
    /// When `fd` expires. A dropped timer leaves it armed, so most timeouts cost no system call.
    armed: Option<Instant>,
    waiting: BTreeMap<Key, Waker>,
    created: u64,
}

thread_local! {
    static TIMERS: RefCell<Option<Timers>> = const { RefCell::new(None) };
}

/// Starts the task that wakes the others.
pub(super) fn start() -> io::Result<()> {
    let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
    let fd = Rc::new(timerfd_create(TimerfdClockId::Monotonic, flags)?);
    let mut expiry = Pollable::new(Rc::clone(&fd))?;
    TIMERS.set(Some(Timers { fd, armed: None, waiting: BTreeMap::new(), created: 0 }));
    spawn(Queue::Control, async move {
        loop {
            // The clock decides what is due, so the outcome does not matter.
            let _ = expiry.io(Direction::Read, |fd| Ok(rustix::io::read(fd, &mut [0; 8])?)).await;
            with_timers(Timers::take_due).into_values().for_each(Waker::wake);
        }
    });
    Ok(())
}

fn with_timers<T>(work: impl FnOnce(&mut Timers) -> T) -> T {
    TIMERS.with_borrow_mut(|it| work(it.as_mut().expect("invariant: only tasks use timers")))
}

impl Timers {
    fn take_due(&mut self) -> BTreeMap<Key, Waker> {
        let later = self.waiting.split_off(&(Instant::now(), u64::MAX));
        self.armed = None;
        if let Some((deadline, _)) = later.keys().next() {
            self.expire_by(*deadline);
        }
        std::mem::replace(&mut self.waiting, later)
    }

    fn expire_by(&mut self, deadline: Instant) {
        if self.armed.is_some_and(|armed| armed <= deadline) {
            return;
        }
        self.armed = Some(deadline);
        // Zero would disarm the timer.
        let left = deadline.saturating_duration_since(Instant::now()).max(Duration::from_nanos(1));
        let it_value = left.try_into().expect("invariant: an Instant is a timespec");
        let once = Itimerspec { it_interval: Timespec::default(), it_value };
        timerfd_settime(&self.fd, TimerfdTimerFlags::empty(), &once)
            .expect("invariant: the descriptor and the time are valid");
    }
}

/// Completes at a deadline.
pub(crate) struct Sleep(Key);

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let key @ (deadline, _) = self.0;
        if deadline <= Instant::now() {
            return Poll::Ready(());
        }
        with_timers(|timers| {
            timers.expire_by(deadline);
            timers.waiting.insert(key, context.waker().clone())
        });
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        with_timers(|timers| timers.waiting.remove(&self.0));
    }
}

pub(crate) fn sleep(duration: Duration) -> Sleep {
    sleep_until(Instant::now() + duration)
}

pub(crate) fn sleep_until(deadline: Instant) -> Sleep {
    with_timers(|timers| {
        timers.created += 1;
        Sleep((deadline, timers.created))
    })
}

pub(crate) fn timeout<T>(
    limit: Duration,
    work: impl Future<Output = T>,
) -> impl Future<Output = Option<T>> {
    timeout_at(Instant::now() + limit, work)
}

/// Drops `work` and returns `None` if it is still pending at the deadline.
pub(crate) fn timeout_at<T>(
    deadline: Instant,
    work: impl Future<Output = T>,
) -> impl Future<Output = Option<T>> {
    or(async { Some(work.await) }, async move {
        sleep_until(deadline).await;
        None
    })
}
