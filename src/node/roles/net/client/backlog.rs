//! The bytes that a client has sent while it was on hold.

use std::collections::VecDeque;

/// The largest chunk, and therefore the most that a client parses in one turn.
const CHUNK_BYTES_MAX: usize = 64 << 10;

/// A queue of chunks, so that no operation copies or allocates in proportion to its length.
#[derive(Default)]
pub(crate) struct Backlog {
    chunks: VecDeque<Vec<u8>>,
    len: usize,
    capacity: usize,
}

impl Backlog {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    #[inline]
    pub(crate) fn capacity(&self) -> usize {
        self.capacity
    }

    pub(crate) fn push(&mut self, mut bytes: &[u8]) {
        self.len += bytes.len();
        loop {
            if let Some(last) = self.chunks.back_mut() {
                let (head, rest) = bytes.split_at(bytes.len().min(last.capacity() - last.len()));
                last.extend_from_slice(head);
                bytes = rest;
            }
            if bytes.is_empty() {
                return;
            }
            let capacity = self.len.min(CHUNK_BYTES_MAX);
            self.chunks.push_back(Vec::with_capacity(capacity));
            self.capacity += capacity;
        }
    }

    pub(crate) fn pop(&mut self) -> Option<Vec<u8>> {
        let chunk = self.chunks.pop_front()?;
        self.len -= chunk.len();
        self.capacity -= chunk.capacity();
        if self.is_empty() {
            self.chunks = VecDeque::new();
        }
        Some(chunk)
    }
}

#[test]
fn bytes_keep_their_order_and_are_counted_until_they_are_popped() {
    let bytes: Vec<u8> = (0..300_000).map(|at| (at % 251) as u8).collect();
    for piece in [1, 1000, bytes.len()] {
        let mut backlog = Backlog::default();
        bytes.chunks(piece).for_each(|piece| backlog.push(piece));
        assert_eq!(backlog.len(), bytes.len());
        assert!((bytes.len()..bytes.len() + CHUNK_BYTES_MAX).contains(&backlog.capacity()));
        let mut popped = Vec::new();
        while let Some(chunk) = backlog.pop() {
            assert!(chunk.len() <= CHUNK_BYTES_MAX);
            popped.extend_from_slice(&chunk);
        }
        assert!(popped == bytes && backlog.is_empty());
        assert_eq!(backlog.capacity(), 0);
    }
}
