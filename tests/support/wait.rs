//! Waits for conditions with a deadline.

use std::thread;
use std::time::{Duration, Instant};

/// A long wait polls less often, since most polls open a connection and ask for INFO.
const STEP_MIN: Duration = Duration::from_millis(5);
const STEP_MAX: Duration = Duration::from_millis(25);

/// Timeout for anything that needs an election, a join or a start, on a busy machine.
pub const LONG: Duration = Duration::from_secs(30);

/// Calls `condition` until it returns a value. Fails after `limit`.
#[track_caller]
pub fn until<T>(what: &str, limit: Duration, mut condition: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = condition() {
            return found;
        }
        assert!(start.elapsed() < limit, "{what}: not within {limit:?}");
        thread::sleep((start.elapsed() / 10).clamp(STEP_MIN, STEP_MAX));
    }
}

/// Sleeps where timing is part of the test: between two requests of a client, or while a node is
/// paused. Never use it in the hope that something will have happened by then.
pub fn rest(time: Duration) {
    thread::sleep(time);
}

/// Like [`until`], for a plain condition.
#[track_caller]
pub fn until_true(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) {
    until(what, limit, || condition().then_some(()));
}

/// Waits until `count` reaches `goal`. It fails only if the count stands still for [`LONG`], so it
/// demands no rate.
#[track_caller]
pub fn until_count<T: Copy + Ord>(what: &str, goal: T, mut count: impl FnMut() -> T) {
    let mut last = count();
    while last < goal {
        last = until(what, LONG, || Some(count()).filter(|now| *now > last));
    }
}
