//! The bytes that a client has sent while it was on hold.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use crate::node::runtime::mailbox::Queued;

/// The largest chunk, and therefore the most that a client parses in one turn.
const CHUNK_BYTES_MAX: usize = 64 << 10;

/// A queue of chunks, so that no operation copies or allocates in proportion to its length.
#[derive(Default)]
pub(super) struct Backlog {
    chunks: VecDeque<Queued<Vec<u8>>>,
    len: usize,
}

impl Backlog {
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Appends bytes. Each chunk's capacity is part of `total` until the chunk is dropped.
    pub fn push(&mut self, mut bytes: &[u8], total: &Arc<AtomicUsize>) {
        self.len += bytes.len();
        loop {
            if let Some(Queued { content: last, .. }) = self.chunks.back_mut() {
                let (head, rest) = bytes.split_at(bytes.len().min(last.capacity() - last.len()));
                last.extend_from_slice(head);
                bytes = rest;
            }
            if bytes.is_empty() {
                return;
            }
            let capacity = self.len.min(CHUNK_BYTES_MAX);
            self.chunks.push_back(Queued::new(Vec::with_capacity(capacity), capacity, total));
        }
    }

    pub fn pop(&mut self) -> Option<Queued<Vec<u8>>> {
        let chunk = self.chunks.pop_front()?;
        self.len -= chunk.content.len();
        if self.is_empty() {
            self.chunks = VecDeque::new();
        }
        Some(chunk)
    }
}

#[test]
fn bytes_keep_their_order_and_are_counted_until_they_are_dropped() {
    use std::sync::atomic::Ordering::Relaxed;
    let bytes: Vec<u8> = (0..300_000).map(|at| (at % 251) as u8).collect();
    for piece in [1, 1000, bytes.len()] {
        let (mut backlog, total) = (Backlog::default(), Arc::default());
        bytes.chunks(piece).for_each(|piece| backlog.push(piece, &total));
        assert_eq!(backlog.len(), bytes.len());
        assert!((bytes.len()..bytes.len() + CHUNK_BYTES_MAX).contains(&total.load(Relaxed)));
        let mut popped = Vec::new();
        while let Some(chunk) = backlog.pop() {
            assert!(chunk.content.len() <= CHUNK_BYTES_MAX);
            popped.extend_from_slice(&chunk.content);
        }
        assert!(popped == bytes && backlog.is_empty());
        assert_eq!(total.load(Relaxed), 0);
    }
}
