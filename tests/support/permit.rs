//! Decides which tests run at the same time, among all suites and checkouts of this user.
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
use std::time::{Duration, Instant};

use crate::semaphore::{Semaphore, Unit};

/// Light tests that share one core.
const UNITS_PER_CORE: usize = 3;

/// Cores beyond these are left unused, because a node's thread count and memory grow with the
/// machine too.
const CORES_MAX: usize = 4;

/// How often a waiting test looks for units that another process has returned.
const POLL: Duration = Duration::from_millis(100);

/// By the number of units. Only the first test in each queue polls.
static QUEUES: [Mutex<()>; UNITS_PER_CORE * CORES_MAX + 1] = [const { Mutex::new(()) }; _];
static WAITING: Mutex<()> = Mutex::new(());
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
    held: Vec<Unit>,
    test: String,
    taken: Instant,
}

impl Drop for Units {
    fn drop(&mut self) {
        let count = std::mem::take(&mut self.held).len();
        RELEASED.notify_all();
        // For the summary of tests/run: the seconds for which the test occupied the whole machine.
        if let Some(path) = std::env::var_os("MAYFLY_TEST_COSTS") {
            let cost = self.taken.elapsed().as_secs_f64() * count as f64 / capacity() as f64;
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

/// For a test that keeps all cores busy. If it also forbids a reaction to slowness, define it with
/// [`exclusive`] instead.
pub fn whole_machine() -> Permit {
    acquire(capacity())
}

/// Defines tests that have the machine to themselves, because they forbid a reaction to slowness.
/// No other test holds a permit meanwhile. Builds and simulations hold none, so `tests/run` selects
/// these tests by their module's name, and runs them when all else has finished.
#[macro_export]
macro_rules! exclusive {
    ($($once:ident),* $(; on_both_layouts: $($each:ident),+)? $(,)?) => {
        mod exclusive {
            $(#[test] fn $once() {
                let _permit = $crate::permit::whole_machine();
                super::$once()
            })*
            $(
                $(fn $each(layout: $crate::cluster::Layout) {
                    let _permit = $crate::permit::whole_machine();
                    super::$each(layout)
                })+
                $crate::on_both_layouts!($($each),+);
            )?
        }
    };
    (on_both_layouts: $($each:ident),+ $(,)?) => {
        $crate::exclusive!(; on_both_layouts: $($each),+);
    };
}
pub use exclusive;

fn capacity() -> usize {
    UNITS_PER_CORE * thread::available_parallelism().map_or(1, usize::from).min(CORES_MAX)
}

fn acquire(count: usize) -> Permit {
    if let Some(units) = HELD.with_borrow(Weak::upgrade) {
        // Two tests that each wait for more while they hold some would deadlock.
        assert!(units.held.len() >= count, "a test must take its largest permit first");
        return Permit { _units: units };
    }
    let held = wait_for_units(count);
    let test = thread::current().name().unwrap_or_default().to_owned();
    let units = Arc::new(Units { held, test, taken: Instant::now() });
    HELD.set(Arc::downgrade(&units));
    Permit { _units: units }
}

fn wait_for_units(count: usize) -> Vec<Unit> {
    let name = format!("mayfly-test-permits-{}", rustix::process::getuid().as_raw());
    let semaphore = Semaphore { folder: std::env::temp_dir().join(name), capacity: capacity() };
    let _first_in_queue = QUEUES[count].lock().unwrap();
    let mut waiting = WAITING.lock().unwrap();
    loop {
        if let Some(units) = semaphore.try_acquire(count) {
            return units;
        }
        waiting = RELEASED.wait_timeout(waiting, POLL).unwrap().0;
    }
}
