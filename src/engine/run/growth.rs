//! Lets the node intervene while the data grows, because one entry can fill all of its memory.

use crate::engine::keyspace::Keyspace;

/// The growth between two calls of the hook.
const STEP_BYTES: usize = 512 << 10;

/// Called between two requests with the growth since the last call. It may take its time and
/// relocate data, but must not change the state.
pub(crate) type GrowthHook = fn(&mut Keyspace, usize);

#[derive(Clone, Copy)]
pub(super) struct Growth {
    pub hook: GrowthHook,
    data_bytes: usize,
    /// Deletions do not offset this: their memory may not be usable for the new data.
    added_bytes: usize,
}

impl Default for Growth {
    fn default() -> Self {
        Self { hook: |_, _| {}, data_bytes: 0, added_bytes: 0 }
    }
}

impl Growth {
    /// Ignores a change in size that no request has caused: a snapshot, or a new level's account.
    pub fn reset(&mut self, keyspace: &Keyspace) {
        (self.data_bytes, self.added_bytes) = (keyspace.memory(), 0);
    }

    /// Returns the size of the data. Precondition: the keyspace is settled.
    #[inline(always)]
    pub fn measure(&mut self, keyspace: &mut Keyspace) -> usize {
        let bytes = keyspace.memory();
        if bytes > self.data_bytes {
            self.added_bytes += bytes - self.data_bytes;
            if self.added_bytes >= STEP_BYTES {
                (self.hook)(keyspace, std::mem::take(&mut self.added_bytes));
            }
        }
        self.data_bytes = bytes;
        bytes
    }
}
