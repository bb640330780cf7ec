//! Records when the process last had no file descriptor for a new connection.

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

static EXHAUSTED_AT: Mutex<Option<Instant>> = Mutex::new(None);

#[cold]
pub(super) fn note_accept_error(errno: Option<i32>) {
    if matches!(errno, Some(libc::EMFILE | libc::ENFILE)) {
        *EXHAUSTED_AT.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }
}

pub(crate) fn exhausted_at() -> Option<Instant> {
    *EXHAUSTED_AT.lock().unwrap_or_else(PoisonError::into_inner)
}
