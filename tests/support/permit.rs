//! A weighted semaphore that decides which tests of a suite run at the same time.
//!
//! Most cluster tests spend their time waiting, so several run at once. But nodes that are starved
//! of CPU miss heartbeats, so a test that keeps a core busy must say so. Every test that starts a
//! server holds a permit. The launchers take a [`light`] one; a test that needs more takes it in
//! its first line, and the launchers then reuse that one.
//!
//! The semaphore is deliberately unfair: large requests wait until the small ones are done. With
//! many test threads, this runs the light tests together instead of draining for each large one.

use std::cell::RefCell;
use std::fs::File;
use std::io::Write;
use std::sync::{Arc, Condvar, Mutex, Weak};
use std::thread;
use std::time::Instant;

/// Light tests that share one core.
const UNITS_PER_CORE: usize = 3;

/// Cores beyond these are left unused, because a node's thread count and memory grow with the
/// machine too.
const CORES_MAX: usize = 4;

static USED: Mutex<usize> = Mutex::new(0);
static RELEASED: Condvar = Condvar::new();

thread_local! {
    static HELD: RefCell<Weak<Units>> = const { RefCell::new(Weak::new()) };
}

/// The right to run. It is returned when the last permit of the test's thread is dropped.
#[must_use]
pub struct Permit {
    _units: Arc<Units>,
}

struct Units {
    count: usize,
    test: String,
    taken: Instant,
}

impl Drop for Units {
    fn drop(&mut self) {
        *USED.lock().unwrap() -= self.count;
        RELEASED.notify_all();
        // For the summary of tests/run: the seconds for which the test occupied the whole machine.
        if let Some(path) = std::env::var_os("MAYFLY_TEST_COSTS") {
            let cost = self.taken.elapsed().as_secs_f64() * self.count as f64 / capacity() as f64;
            let mut file = File::options().append(true).create(true).open(path).unwrap();
            file.write_all(format!("{cost:.1} {}\n", self.test).as_bytes()).unwrap();
        }
    }
}

/// For a test that mostly waits.
pub fn light() -> Permit {
    acquire(1)
}

/// For a test that generates continuous load or moves tens of megabytes. It counts as one core.
pub fn heavy() -> Permit {
    acquire(UNITS_PER_CORE)
}

/// For a test that saturates the machine, needs gigabytes, or asserts a tight time limit.
pub fn exclusive() -> Permit {
    acquire(capacity())
}

fn capacity() -> usize {
    UNITS_PER_CORE * thread::available_parallelism().map_or(1, usize::from).min(CORES_MAX)
}

fn acquire(count: usize) -> Permit {
    if let Some(units) = HELD.with_borrow(Weak::upgrade) {
        // Two tests that each wait for more while they hold some would deadlock.
        assert!(units.count >= count, "a test must take its largest permit first");
        return Permit { _units: units };
    }
    let capacity = capacity();
    *RELEASED.wait_while(USED.lock().unwrap(), |used| *used + count > capacity).unwrap() += count;
    let test = thread::current().name().unwrap_or_default().to_owned();
    let units = Arc::new(Units { count, test, taken: Instant::now() });
    HELD.set(Arc::downgrade(&units));
    Permit { _units: units }
}
