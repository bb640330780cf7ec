//! All that differs between glommio and tokio: running, spawning and waiting for a descriptor.
//!
//! glommio parks with runnable tasks if one of its timeouts completes just before it looks for
//! work. So it gets none that could: its preemption timer is out of reach, no queue has a latency
//! goal, and [`super::timer`] uses a timerfd.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, AsRawFd};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use glommio::io::{PollState, PollableFd};
use glommio::{
    CpuSet, Latency, LocalExecutorBuilder, Placement, PoolPlacement, Shares, TaskQueueHandle,
};
use tokio::io::unix::AsyncFd;

use super::Queue;
use crate::base::limits::EXECUTOR_RING_DEPTH;
use crate::net::ring::Interface;

const NO_PREEMPTION: Duration = Duration::from_secs(365 * 24 * 3600);

/// The name of each [`Queue`], and its share of the thread while both have work.
const SHARES: [(&str, usize); 2] = [("control", 1000), ("bulk", 50)];

thread_local! {
    /// glommio's handle for each [`Queue`]; `None` under tokio.
    static QUEUES: Cell<Option<[TaskQueueHandle; 2]>> = const { Cell::new(None) };
}

fn builder(placement: Placement) -> LocalExecutorBuilder {
    // The I/O memory is for files, and would count as locked memory.
    LocalExecutorBuilder::new(placement)
        .blocking_thread_pool_placement(PoolPlacement::Unbound(1))
        .ring_depth(EXECUTOR_RING_DEPTH)
        .io_memory(0)
        .preempt_timer(NO_PREEMPTION)
}

/// Pins the calling thread, and returns whether that has worked. The placement outlasts the
/// executor, whose rings and helper thread are released at once.
pub(crate) fn pin_with_glommio(cpu: usize) -> bool {
    // glommio panics if sysfs does not list the CPU.
    CpuSet::online().is_ok_and(|online| online.iter().any(|it| it.cpu == cpu))
        && builder(Placement::Fixed(cpu)).make().is_ok()
}

/// Runs `main` and the tasks that it spawns on the calling thread.
pub(super) fn run(
    interface: Interface,
    main: impl Future<Output = io::Result<()>>,
) -> io::Result<()> {
    match (interface == Interface::Uring).then(|| builder(Placement::Unbound).make()) {
        Some(Ok(executor)) => {
            log::debug!("background tasks run on glommio");
            return executor.run(async {
                QUEUES.set(Some(SHARES.map(|(name, shares)| {
                    let shares = Shares::Static(shares);
                    glommio::executor().create_task_queue(shares, Latency::NotImportant, name)
                })));
                main.await
            });
        }
        Some(Err(error)) => log::info!("background tasks run on tokio; glommio failed: {error}"),
        None => log::debug!("background tasks run on tokio"),
    }
    QUEUES.set(None);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    tokio::task::LocalSet::new().block_on(&runtime, main)
}

/// Starts a task that runs to its end. Precondition: called by a task.
pub(crate) fn spawn(queue: Queue, task: impl Future<Output = ()> + 'static) {
    // One type for all tasks, so that the runtimes' generic code is compiled once.
    let task: futures_lite::future::BoxedLocal<()> = Box::pin(task);
    match QUEUES.get() {
        Some(queues) => {
            let task = glommio::spawn_local_into(task, queues[queue as usize]);
            drop(task.expect("invariant: the queues are never removed").detach());
        }
        None => drop(tokio::task::spawn_local(task)),
    }
}

/// Lets other tasks run first. glommio chooses a queue by its shares; tokio has only one.
pub(crate) async fn yield_now() {
    match QUEUES.get() {
        Some(_) => glommio::executor().yield_task_queue_now().await,
        None => tokio::task::yield_now().await,
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Direction {
    Read,
    Write,
}

/// A non-blocking descriptor that a task can wait for.
pub(crate) enum Pollable<T: AsRawFd> {
    Glommio { read: PollState, write: PollState, fd: PollableFd<T> },
    Tokio(AsyncFd<T>),
}

impl<T: AsFd + AsRawFd> Pollable<T> {
    /// Precondition: called by a task.
    #[allow(deprecated, reason = "`AsFd` keeps the descriptor open, as `AsyncFd::new` needs")]
    pub(crate) fn new(fd: T) -> io::Result<Self> {
        let (read, write) = Default::default();
        Ok(match QUEUES.get() {
            Some(_) => Self::Glommio { read, write, fd: PollableFd::new(fd)? },
            None => Self::Tokio(AsyncFd::new(fd)?),
        })
    }

    pub(crate) fn get(&self) -> &T {
        match self {
            Self::Glommio { fd, .. } => fd.get_ref(),
            Self::Tokio(fd) => fd.get_ref(),
        }
    }

    /// Repeats `call` whenever the descriptor is ready, until it no longer would block. Even the
    /// first attempt goes through the runtime, so a busy socket cannot starve the other tasks.
    pub(crate) async fn io<R>(
        &mut self,
        direction: Direction,
        mut call: impl FnMut(&T) -> io::Result<R>,
    ) -> io::Result<R> {
        poll_fn(|context| self.poll_io(context, direction, &mut call)).await
    }

    /// The polling form of [`Self::io`].
    pub(crate) fn poll_io<R>(
        &mut self,
        context: &mut Context<'_>,
        direction: Direction,
        mut call: impl FnMut(&T) -> io::Result<R>,
    ) -> Poll<io::Result<R>> {
        loop {
            let outcome = match self {
                Self::Glommio { read, write, fd } => {
                    ready!(match direction {
                        Direction::Read => fd.poll_readable(context, read),
                        Direction::Write => fd.poll_writable(context, write),
                    })?;
                    call(fd.get_ref())
                }
                Self::Tokio(fd) => {
                    let mut readiness = ready!(match direction {
                        Direction::Read => fd.poll_read_ready(context),
                        Direction::Write => fd.poll_write_ready(context),
                    })?;
                    let Ok(outcome) = readiness.try_io(|fd| call(fd.get_ref())) else { continue };
                    outcome
                }
            };
            if !outcome.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
                return Poll::Ready(outcome);
            }
        }
    }
}
