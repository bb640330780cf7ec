//! Runs a load: starts the worker threads, collects their reports, triggers events and handles
//! interrupts.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::driver::worker::{self, Control, Message};
use crate::measure::collect::{Collector, Interval, Totals};
use crate::measure::outage::{Mark, MarkKind};
use crate::workload::load::{Load, Pace};

/// Interval at which interrupts are checked.
const TICK: Duration = Duration::from_millis(50);

/// File descriptors needed in addition to the connections.
const FILES_RESERVED: u64 = 64;

#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error("cannot start a thread: {0}")]
    Thread(#[source] io::Error),
    #[error("{0}")]
    Worker(String),
    #[error("cannot handle signals: {0}")]
    Signals(#[source] io::Error),
    #[error(
        "{clients} connections exceed the open file limit of {limit}; raise ulimit -n or lower -c"
    )]
    OpenFiles { clients: usize, limit: u64 },
}

static INTERRUPTS: OnceLock<Arc<AtomicUsize>> = OnceLock::new();

/// Makes SIGINT and SIGTERM end a run with its report; a second one ends it without waiting for
/// replies. To be called once, before the first run.
pub fn listen_for_interrupts() -> Result<(), RunError> {
    let count = Arc::clone(INTERRUPTS.get_or_init(Arc::default));
    let mut signals = Signals::new([SIGINT, SIGTERM]).map_err(RunError::Signals)?;
    let count_them = move || {
        for _ in signals.forever() {
            count.fetch_add(1, Ordering::Relaxed);
        }
    };
    thread::Builder::new().name("signals".into()).spawn(count_them).map_err(RunError::Thread)?;
    Ok(())
}

/// Number of stop signals received.
pub fn interrupts() -> usize {
    INTERRUPTS.get().map_or(0, |count| count.load(Ordering::Relaxed))
}

/// Raises the limits on open files and on locked memory to their maximum. Fails if the connections
/// need more open files.
pub fn raise_limits(clients: usize) -> Result<(), RunError> {
    for resource in [Resource::Nofile, Resource::Memlock] {
        let limit = getrlimit(resource);
        // If a limit cannot be raised, the call that needs it fails and says so.
        let _refused =
            setrlimit(resource, Rlimit { current: limit.maximum, maximum: limit.maximum });
    }
    match getrlimit(Resource::Nofile).current {
        Some(limit) if limit < clients as u64 + FILES_RESERVED => {
            Err(RunError::OpenFiles { clients, limit })
        }
        _ => Ok(()),
    }
}

/// An action to run at a given time, on its own thread.
pub struct Event {
    /// Time since the measuring began.
    pub at: Duration,
    pub act: Box<dyn FnOnce(&Marks) + Send>,
}

/// Collects what events report.
#[derive(Clone)]
pub struct Marks {
    control: Arc<Control>,
    warmup: Duration,
    marks: Arc<Mutex<Vec<Mark>>>,
}

impl Marks {
    /// When measurement begins. Blocks until the run's clock has started.
    fn start(&self) -> Instant {
        self.control.epoch() + self.warmup
    }

    /// Adds a mark with the current time.
    pub fn add(&self, kind: MarkKind, label: impl Into<String>) {
        let at_ns = Instant::now().saturating_duration_since(self.start()).as_nanos() as u64;
        let mut marks = self.marks.lock().unwrap_or_else(PoisonError::into_inner);
        marks.push(Mark { at_ns, kind, label: label.into() });
    }

    fn take(&self) -> Vec<Mark> {
        let mut marks =
            std::mem::take(&mut *self.marks.lock().unwrap_or_else(PoisonError::into_inner));
        marks.sort_by_key(|mark| mark.at_ns);
        marks
    }
}

/// The result of a run.
#[derive(Debug)]
pub struct Measured {
    pub totals: Totals,
    /// From the start of measurement to the last success or the end of sending, whichever is later.
    pub elapsed_ns: u64,
    pub marks: Vec<Mark>,
    /// The target rate, in requests per second.
    pub asked_rate: Option<f64>,
    pub was_interrupted: bool,
}

impl Measured {
    pub fn seconds(&self) -> f64 {
        self.elapsed_ns as f64 / 1e9
    }

    /// Successful requests per second.
    pub fn rate(&self) -> f64 {
        if self.elapsed_ns == 0 { 0.0 } else { self.totals.ok as f64 / self.seconds() }
    }

    /// The bytes per second that were sent, and that were received.
    pub(crate) fn bandwidth(&self) -> [f64; 2] {
        let traffic = || self.totals.finishes.iter().map(|finish| finish.traffic);
        let bytes: [u64; 2] =
            [traffic().map(|it| it.sent).sum(), traffic().map(|it| it.received).sum()];
        bytes.map(|bytes| if self.elapsed_ns == 0 { 0.0 } else { bytes as f64 / self.seconds() })
    }
}

/// Runs `load`, calling `on_interval` about once per second with that interval's results.
pub fn run(
    load: &Arc<Load>,
    events: Vec<Event>,
    mut on_interval: impl FnMut(&Interval),
) -> Result<Measured, RunError> {
    let shards = load.topology.as_ref().map_or(1, |topology| topology.map().primaries().len());
    raise_limits(load.clients * shards)?;
    let interrupts_before = interrupts();
    let epoch = Instant::now();
    let control = Arc::new(Control::default());
    let (sender, messages) = mpsc::channel();
    let handles = (0..load.threads)
        .map(|part| {
            worker::start(Arc::clone(load), part, epoch, Arc::clone(&control), sender.clone())
        })
        .collect::<io::Result<Vec<_>>>()
        .inspect_err(|_| control.abandon())
        .map_err(RunError::Thread)?;
    drop(sender);
    let marks = Marks { control: Arc::clone(&control), warmup: load.warmup, marks: Arc::default() };
    let (done, is_done) = mpsc::channel::<()>();
    // Not joined: a command that an event has started may last longer than the run.
    thread::spawn({
        let marks = marks.clone();
        move || happen(events, &marks, &is_done)
    });
    let bucket_ns = load.bucket.as_nanos() as u64;
    let mut collector = Collector::new(load.model(), load.threads, bucket_ns);
    let mut failure = None;
    while !collector.all_finished() {
        match interrupts() - interrupts_before {
            0 => {}
            1 => control.stop(),
            _ => control.abandon(),
        }
        match messages.recv_timeout(TICK) {
            Ok((part, Message::Sample(sample))) => {
                if let Some(spare) = collector.on_sample(part, sample, &mut on_interval) {
                    // Fails only if the thread has exited and no longer needs histograms.
                    let _gone = handles[part].spares.send(spare);
                }
            }
            Ok((part, Message::Finished(finish))) => {
                collector.on_finish(part, finish, &mut on_interval);
            }
            Ok((_, Message::Failed(error))) => {
                failure = Some(error);
                break;
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                failure = Some("a worker thread exited unexpectedly".to_owned());
                break;
            }
        }
    }
    drop(done);
    control.abandon();
    for handle in handles {
        let _panicked = handle.thread.join();
    }
    match failure {
        Some(error) => Err(RunError::Worker(error)),
        None => {
            let totals = collector.into_totals(&mut on_interval);
            Ok(measured(load, totals, &marks, interrupts() > interrupts_before))
        }
    }
}

fn measured(load: &Load, totals: Totals, marks: &Marks, was_interrupted: bool) -> Measured {
    let stopped = totals.finishes.iter().filter_map(|finish| finish.stopped_ns).max();
    let elapsed_ns = totals.last_ok_ns.max(stopped.unwrap_or(0));
    let asked_rate = match load.pace {
        Pace::AnswerDriven => None,
        Pace::Rate { per_second, .. } => Some(per_second),
    };
    Measured { totals, elapsed_ns, marks: marks.take(), asked_rate, was_interrupted }
}

/// Runs each event at its time, until the run is over.
fn happen(mut events: Vec<Event>, marks: &Marks, is_done: &mpsc::Receiver<()>) {
    events.sort_by_key(|event| event.at);
    for event in events {
        let wait = (marks.start() + event.at).saturating_duration_since(Instant::now());
        match is_done.recv_timeout(wait) {
            Err(RecvTimeoutError::Timeout) => (event.act)(marks),
            Ok(()) | Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
