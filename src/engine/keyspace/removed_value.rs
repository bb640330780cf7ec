//! Frees a large collection a few chunks at a time, after its key has been removed.

use super::table::{Position, Table};
use crate::engine::types::resume;
use crate::engine::types::value::Value;

/// Elements to free per log entry. This takes about 200 µs if each has its own allocation.
const FREED_PER_STEP: usize = 16 << 10;

/// Collections with fewer elements are freed at once.
const ELEMENTS_MIN: usize = 8 * FREED_PER_STEP;

/// The account already treats the value's memory as free. Once new data has taken this fraction of
/// it, the rest is freed at once.
const REUSED_SHARE: usize = 32;

#[derive(Debug)]
pub(super) struct RemovedValue {
    value: Value,
    pub(crate) bytes: usize,
    len: usize,
    freed: usize,
    /// The footprint of the keyspace after the removal.
    data_bytes: usize,
}

impl RemovedValue {
    /// Takes the value of an entry that is being removed, if it is too large to free at once.
    #[inline]
    pub(crate) fn take_large(table: &mut Table, position: Position) -> Option<Value> {
        let is_large = table.object_mut(position)?.view().element_count() >= ELEMENTS_MIN;
        is_large.then(|| table.take_entry(position).value)
    }

    pub(crate) fn new(value: Value, data_bytes: usize) -> Self {
        let (bytes, len) = (value.view().footprint(), value.view().element_count());
        Self { value, bytes, len, freed: 0, data_bytes }
    }

    /// Returns true when the rest should be dropped. `data_bytes` is the keyspace's footprint.
    pub(crate) fn free_some(&mut self, data_bytes: usize) -> bool {
        self.freed += FREED_PER_STEP;
        if self.freed >= self.len || data_bytes > self.data_bytes + self.bytes / REUSED_SHARE {
            return true;
        }
        match &mut self.value {
            Value::Stream(stream) => _ = stream.log.trim_to_len(0, FREED_PER_STEP),
            value => {
                value.release_before(resume::Position { index: self.freed, ..Default::default() })
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Engine;
    use crate::engine::types::list::{End, List};
    use crate::sys::counting::heap_bytes;

    #[test]
    fn a_large_value_is_freed_in_steps_unless_new_data_needs_its_memory() {
        let (mut engine, mut list) = (Engine::new(1), List::default());
        (0..ELEMENTS_MIN).for_each(|_| list.push(End::Right, b"element"));
        let (keyspace, bytes) = (&mut engine.keyspace, list.footprint());
        for (written, steps) in [(1, 7), (bytes / 10, 1)] {
            keyspace.insert(0, b"k", Value::List(list.clone()));
            let start = heap_bytes();
            assert!(keyspace.remove(0, b"k") && keyspace.free_some());
            assert!((bytes / 16..bytes / 4).contains(&start.wrapping_sub(heap_bytes())));
            assert_eq!((keyspace.condemned_len(), keyspace.lazy_free_bytes()), (1, bytes));
            keyspace.insert(0, b"new", Value::string(&vec![b'v'; written]));
            assert_eq!((0..99).take_while(|_| keyspace.free_some()).count(), steps);
            assert!(start.wrapping_sub(heap_bytes()) > bytes / 2);
        }
    }
}
