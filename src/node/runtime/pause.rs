//! CLIENT PAUSE: which commands of its clients the node holds back, and until when.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use rkyv::{Archive, Deserialize, Serialize};

use crate::node::stats::lock;
use crate::numbers::Millis;

/// Which commands are held back.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Paused {
    /// Commands that may change anything.
    Writes,
    All,
}

#[derive(Debug, Default)]
pub struct Pause {
    /// When the pause ends, on the monotonic clock; 0 if there is no pause. Each net role reads it
    /// once per pass.
    until_ms: AtomicU64,
    what: Mutex<Option<Paused>>,
    refuses_writes: AtomicBool,
}

impl Pause {
    /// Starts a pause. As in Redis, it can extend a running pause, but never shortens it or narrows
    /// it to writes.
    pub fn begin(&self, until_ms: Millis, paused: Paused, now_ms: Millis) {
        let mut what = lock(&self.what);
        if self.refuses_writes() {
            return;
        }
        let present = what.filter(|_| self.until_ms.load(Relaxed) > now_ms);
        let stays = present.filter(|present| *present == Paused::All);
        *what = Some(stays.unwrap_or(paused));
        self.until_ms.fetch_max(until_ms, Relaxed);
    }

    /// Turns into a pause of writes that never ends, so they are refused instead of held. A final
    /// backup would lack them.
    pub(crate) fn refuse_writes(&self) {
        let mut what = lock(&self.what);
        *what = Some(Paused::Writes);
        self.refuses_writes.store(true, Relaxed);
        self.until_ms.store(Millis::MAX, Relaxed);
    }

    pub(crate) fn refuses_writes(&self) -> bool {
        self.refuses_writes.load(Relaxed)
    }

    pub fn end(&self) {
        let mut what = lock(&self.what);
        if self.refuses_writes() {
            return;
        }
        *what = None;
        self.until_ms.store(0, Relaxed);
    }

    #[inline]
    pub fn at(&self, now_ms: Millis) -> Option<Paused> {
        if self.until_ms.load(Relaxed) <= now_ms {
            return None;
        }
        *lock(&self.what)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_ends_by_itself_and_is_never_weakened() {
        let pause = Pause::default();
        assert_eq!(pause.at(5), None);
        pause.begin(100, Paused::Writes, 5);
        assert_eq!((pause.at(99), pause.at(100)), (Some(Paused::Writes), None));
        pause.begin(50, Paused::All, 6);
        assert_eq!(pause.at(99), Some(Paused::All));
        pause.begin(200, Paused::Writes, 7);
        assert_eq!(pause.at(199), Some(Paused::All));
        pause.begin(300, Paused::Writes, 250);
        assert_eq!(pause.at(299), Some(Paused::Writes));
        pause.end();
        assert_eq!(pause.at(8), None);
    }
}
