//! Measures a queue between roles in bytes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// An item that counts towards the size of its queue until it is dropped, such as Pub/Sub messages
/// in flight to another role.
pub(crate) struct Queued<T> {
    pub(crate) content: T,
    bytes: usize,
    /// The size of the queue, in bytes.
    queued: Arc<AtomicUsize>,
}

impl<T> Queued<T> {
    pub(crate) fn new(content: T, bytes: usize, queued: &Arc<AtomicUsize>) -> Self {
        queued.fetch_add(bytes, Ordering::Relaxed);
        Self { content, bytes, queued: Arc::clone(queued) }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

impl<T> Drop for Queued<T> {
    fn drop(&mut self) {
        self.queued.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
