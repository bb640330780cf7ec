//! Copy-on-write for large collections, which are directories of chunks of bounded size.
//!
//! A [`Chunk`] normally holds its content inline: it adds no allocation, indirection or atomic
//! operation. `clone` is a deep copy, so two keys never share memory.
//!
//! Only the snapshot iterator shares chunks. Before the first write to a value that it still needs,
//! it calls `Value::share`. Each collection has a method `share(&mut self, &mut Sharing) -> Self`
//! for that, which builds a new directory with [`Sharing::chunks`] or [`Chunk::share`], and reports
//! whatever else it allocates to [`Sharing::copied`]. The result is only read, by serializers and
//! digests, so it can omit any index that they do not use.
//!
//! # Accounting
//!
//! When the live value copies or drops a shared chunk, the chunk adds its size to the snapshot's
//! [`Retained`], and it subtracts it when it is freed. [`Retained::bytes`] is therefore one load,
//! and always current.
//!
//! One command can write to every chunk, so the limit is enforced here, before each copy. A chunk
//! that would exceed it drops all of the snapshot's values. This aborts the snapshot and leaves
//! the live values as sole owners, with nothing to copy. The replicated state is unaffected.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::{fmt, mem};

use crate::engine::base::heap::allocated;
use crate::engine::types::value::Value;

/// Returns the heap bytes that a chunk's content owns. It is called only when a shared chunk is
/// copied or dropped, so it may look at every item.
pub(crate) type HeapBytes<T> = fn(&T) -> usize;

/// A part of a collection that a snapshot can share. `T` is a small handle, such as a `Vec`.
pub(crate) struct Chunk<T>(State<T>);

enum State<T> {
    Owned(T),
    Shared(Handle<T>),
}

struct Handle<T> {
    shared: Arc<Shared<T>>,
    /// Whether this is the live value's handle, rather than the snapshot's.
    is_live: bool,
}

struct Shared<T> {
    content: T,
    heap_bytes: HeapBytes<T>,
    retained: Weak<Retained>,
    /// What has been added to `retained` for this chunk.
    charged: AtomicUsize,
}

impl<T> Chunk<T> {
    #[inline]
    pub(crate) const fn new(content: T) -> Self {
        Self(State::Owned(content))
    }

    /// Whether a write would have to copy the content.
    #[inline]
    pub(crate) fn is_shared(&self) -> bool {
        matches!(&self.0, State::Shared(handle) if Arc::strong_count(&handle.shared) > 1)
    }

    /// Charges the snapshot for memory that the live value allocates in order to avoid a copy.
    pub(crate) fn charge(&self, bytes: usize) {
        if let State::Shared(handle) = &self.0 {
            handle.charge(bytes);
        }
    }
}

impl<T: Clone + Default> Chunk<T> {
    /// The content, which is copied first if a snapshot shares it.
    #[inline(always)]
    pub(crate) fn make_mut(&mut self) -> &mut T {
        match self {
            Self(State::Owned(content)) => content,
            shared => shared.make_owned(),
        }
    }

    /// The content, unless it is shared. For changes that are not worth a copy: defragmenting, or
    /// releasing spare capacity.
    #[inline]
    pub(crate) fn get_mut(&mut self) -> Option<&mut T> {
        (!self.is_shared()).then(|| self.make_mut())
    }

    pub(crate) fn into_inner(mut self) -> T {
        mem::take(self.make_mut())
    }

    #[cold]
    #[inline(never)]
    fn make_owned(&mut self) -> &mut T {
        if let State::Shared(handle) = &mut self.0 {
            handle.leave_to_snapshot();
            self.0 = State::Owned(match Arc::get_mut(&mut handle.shared) {
                Some(shared) => mem::take(&mut shared.content),
                None => handle.shared.content.clone(),
            });
        }
        let State::Owned(content) = &mut self.0 else { unreachable!("it was changed above") };
        content
    }

    /// The snapshot's handle to the same content.
    pub(crate) fn share(&mut self, sharing: &mut Sharing<'_>, heap_bytes: HeapBytes<T>) -> Self {
        if !self.is_shared() {
            let content = mem::take(self.make_mut());
            let retained = Arc::downgrade(sharing.retained);
            let shared = Arc::new(Shared { content, heap_bytes, retained, charged: 0.into() });
            sharing.copied(allocated(2 * size_of::<usize>() + size_of::<Shared<T>>()));
            self.0 = State::Shared(Handle { shared, is_live: true });
        }
        let State::Shared(handle) = &self.0 else { unreachable!("it was changed above") };
        Self(State::Shared(Handle { shared: Arc::clone(&handle.shared), is_live: false }))
    }
}

impl<T> Handle<T> {
    /// Charges the snapshot for content that the live value no longer uses.
    fn leave_to_snapshot(&mut self) {
        if mem::take(&mut self.is_live) && Arc::strong_count(&self.shared) > 1 {
            self.charge((self.shared.heap_bytes)(&self.shared.content));
        }
    }

    fn charge(&self, bytes: usize) {
        if self.shared.retained.upgrade().is_some_and(|it| it.charge(bytes)) {
            self.shared.charged.fetch_add(bytes, Relaxed);
        }
    }
}

impl<T> Drop for Handle<T> {
    fn drop(&mut self) {
        self.leave_to_snapshot();
    }
}

impl<T> Drop for Shared<T> {
    fn drop(&mut self) {
        if let Some(retained) = self.retained.upgrade() {
            retained.release(*self.charged.get_mut());
        }
    }
}

impl<T> Deref for Chunk<T> {
    type Target = T;

    #[inline(always)]
    fn deref(&self) -> &T {
        match &self.0 {
            State::Owned(content) => content,
            State::Shared(handle) => &handle.shared.content,
        }
    }
}

impl<T: Clone> Clone for Chunk<T> {
    fn clone(&self) -> Self {
        Self::new(T::clone(self))
    }
}

impl<T: Default> Default for Chunk<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T: Hash> Hash for Chunk<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        T::hash(self, state);
    }
}

impl<T: fmt::Debug> fmt::Debug for Chunk<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, formatter)
    }
}

/// The context in which one value is shared with a snapshot.
pub(crate) struct Sharing<'a> {
    retained: &'a Arc<Retained>,
    copied_bytes: usize,
}

impl<'a> Sharing<'a> {
    pub(crate) fn new(retained: &'a Arc<Retained>) -> Self {
        Self { retained, copied_bytes: 0 }
    }

    /// Records memory that is allocated for the snapshot's value, such as a directory.
    pub(crate) fn copied(&mut self, bytes: usize) {
        self.copied_bytes += bytes;
    }

    /// Whether the limit has room for a directory of this size.
    pub(crate) fn admits(&self, bytes: usize) -> bool {
        self.retained.bytes() + self.copied_bytes + bytes <= self.retained.bytes_max()
    }

    pub(crate) fn copied_bytes(&self) -> usize {
        self.copied_bytes
    }

    /// Shares all chunks of a directory, and records the size of the new one.
    pub(crate) fn chunks<'c, T: Clone + Default + 'c, D: FromIterator<Chunk<T>>>(
        &mut self,
        chunks: impl IntoIterator<Item = &'c mut Chunk<T>>,
        heap_bytes: HeapBytes<T>,
    ) -> D {
        let share = |chunk: &mut Chunk<T>| {
            self.copied(size_of::<Chunk<T>>());
            chunk.share(self, heap_bytes)
        };
        chunks.into_iter().map(share).collect()
    }
}

/// The copy-on-write memory of one snapshot, and the values that share chunks with live ones. Only
/// the engine's thread uses it. The atomics and the lock let an engine move between threads.
pub(crate) struct Retained {
    bytes: AtomicUsize,
    bytes_max: AtomicUsize,
    is_aborted: AtomicBool,
    values: Mutex<BTreeMap<u64, Value>>,
}

impl Retained {
    pub(crate) fn unlimited() -> Arc<Self> {
        let (bytes, is_aborted, values) = Default::default();
        Arc::new(Self { bytes, bytes_max: usize::MAX.into(), is_aborted, values })
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max.load(Relaxed)
    }

    pub(crate) fn set_bytes_max(&self, bytes: usize) {
        self.bytes_max.store(bytes, Relaxed);
    }

    /// Whether a charge has been refused, so that the snapshot can never complete.
    pub(crate) fn is_aborted(&self) -> bool {
        self.is_aborted.load(Relaxed)
    }

    /// Adds `bytes` if the limit allows it. Otherwise aborts the snapshot and returns false.
    pub(crate) fn charge(&self, bytes: usize) -> bool {
        if self.is_aborted() || bytes > self.bytes_max().saturating_sub(self.bytes()) {
            self.is_aborted.store(true, Relaxed);
            let values = mem::take(&mut *self.values());
            drop(values);
            return false;
        }
        self.bytes.fetch_add(bytes, Relaxed);
        true
    }

    pub(crate) fn release(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Relaxed);
    }

    /// The snapshot's values, by a number that it chooses. Precondition: no live value changes
    /// while they are borrowed.
    pub(crate) fn values(&self) -> MutexGuard<'_, BTreeMap<u64, Value>> {
        self.values.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
