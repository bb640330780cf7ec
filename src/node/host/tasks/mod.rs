//! Background I/O: one thread runs shard links, the HTTP port and requests to other nodes.
//!
//! In a shard, its executor is glommio's, unless the node uses epoll or glommio cannot start.
//! Otherwise it is tokio's. Only `backend` knows which. Tasks wait for sockets with [`Pollable`],
//! for time with [`sleep`], and for the roles with flume or `tokio::sync`, which need no particular
//! runtime.
//!
//! A task must not block, so it takes only locks that are held briefly, and leaves DNS lookups to
//! [`unblock`]. Nothing preempts it either, but socket I/O gives the other tasks a turn.
//!
//! An unsharded node uses tokio because a thread that waits in glommio counts as iowait. glommio's
//! task queues put gossip and HTTP requests ahead of slot copies.

mod backend;
pub(crate) mod client;
mod timer;

use std::io;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use futures_lite::future::or;
use tokio::sync::{Notify, Semaphore, oneshot};

pub(crate) use self::backend::{Direction, Pollable, pin_with_glommio, spawn, yield_now};
pub(crate) use self::timer::{Sleep, sleep, sleep_until, timeout, timeout_at};
use crate::net::ring::Interface;
use crate::sys;

/// How many tasks may wait to be started. No submitter has more than one per member.
const JOBS_MAX: usize = 4 * crate::base::limits::MEMBERS_MAX;

/// How many blocking calls run at a time. The others wait in order.
const BLOCKING_THREADS_MAX: usize = 8;

/// The pause after a failure to create the executor, usually for lack of file descriptors.
const START_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Which task queue a task runs in.
#[derive(Clone, Copy)]
pub(crate) enum Queue {
    /// Gossip, published messages and HTTP requests. A delay here looks like a failure.
    Control,
    /// Copies of slots, and queries of all nodes.
    Bulk,
}

type Job = Box<dyn FnOnce() + Send>;

static EXECUTOR: Executor = Executor(Mutex::new(None));
static INTERFACE: OnceLock<Interface> = OnceLock::new();

/// Selects glommio if `interface` allows it, unless a task has already started. Only shards need
/// its task queues, and a thread that waits in it counts as iowait.
pub(crate) fn use_task_queues(interface: Interface) {
    INTERFACE.get_or_init(|| interface);
}

/// Starts a task from any thread, without waiting.
pub(crate) fn submit(queue: Queue, task: impl AsyncFnOnce() + Send + 'static) -> io::Result<()> {
    EXECUTOR.submit(*INTERFACE.get_or_init(|| Interface::Epoll), queue, task)
}

/// The background thread. It starts with the first task, so a node that has none does without.
struct Executor(Mutex<Option<flume::Sender<Job>>>);

impl Executor {
    /// The first call's `interface` selects the runtime.
    fn submit(
        &self,
        interface: Interface,
        queue: Queue,
        task: impl AsyncFnOnce() + Send + 'static,
    ) -> io::Result<()> {
        let mut jobs = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let jobs = match &mut *jobs {
            Some(jobs) => jobs,
            none => none.insert(start(interface)?),
        };
        let job = Box::new(move || spawn(queue, async move { task().await }));
        jobs.try_send(job).map_err(|_| io::Error::other("too many tasks are waiting to start"))
    }
}

fn start(interface: Interface) -> io::Result<flume::Sender<Job>> {
    let (sender, jobs) = flume::bounded::<Job>(JOBS_MAX);
    let serve = async move || {
        timer::start()?;
        while let Ok(job) = jobs.recv_async().await {
            job();
        }
        // The tasks outlive their `Executor`.
        std::future::pending().await
    };
    sys::spawn("background", move || {
        while let Err(error) = backend::run(interface, serve()) {
            log::error!("cannot start the background executor: {error}; retrying");
            std::thread::sleep(START_RETRY_PAUSE);
        }
    })?;
    Ok(sender)
}

/// A task that is cancelled when this handle is dropped.
pub(crate) struct Task<T>(oneshot::Receiver<T>);

impl<T: 'static> Task<T> {
    /// Precondition: called by a task.
    pub(crate) fn start(queue: Queue, work: impl Future<Output = T> + 'static) -> Self {
        let (work, (mut sender, receiver)) = (Box::pin(work), oneshot::channel());
        spawn(queue, async move {
            let cancelled = async {
                sender.closed().await;
                None
            };
            if let Some(output) = or(cancelled, async { Some(work.await) }).await {
                drop(sender.send(output));
            }
        });
        Self(receiver)
    }

    pub(crate) fn is_finished(&self) -> bool {
        !self.0.is_empty()
    }

    pub(crate) async fn join(self) -> T {
        self.0.await.expect("invariant: a panic ends the process")
    }
}

/// Waits for a condition, which is checked again after each [`Notify::notify_waiters`].
pub(crate) async fn wait_until(changed: &Notify, is_met: impl Fn() -> bool) {
    loop {
        // This also catches a notification between the check and the wait.
        let notified = changed.notified();
        if is_met() {
            return;
        }
        notified.await;
    }
}

/// Runs a blocking call on a temporary thread.
pub(crate) async fn unblock<T: Send + 'static>(
    name: &str,
    call: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    static THREADS: Semaphore = Semaphore::const_new(BLOCKING_THREADS_MAX);
    let permit = THREADS.acquire().await.map_err(io::Error::other)?;
    let (sender, output) = oneshot::channel();
    sys::spawn(name, move || {
        // The thread counts even if its task has been cancelled.
        let _permit = permit;
        drop(sender.send(call()));
    })?;
    output.await.map_err(io::Error::other)
}

#[cfg(test)]
mod tests;
