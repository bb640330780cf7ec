//! Builds a second engine from the chunks of an incoming snapshot, while the first keeps serving.

use crate::node::runtime::mailbox::SnapshotProgress;
use crate::raft::types::Payload;
use crate::snapshot::{Loaded, ReadProgress, Reader, SnapshotError};

/// The `u64` is the number of the transfer.
#[derive(Default)]
pub(super) enum SnapshotLoader {
    #[default]
    Idle,
    Reading(u64, Box<Reader>),
    Complete(u64, Box<Loaded>),
}

impl SnapshotLoader {
    pub fn begin(transfer: u64) -> Self {
        Self::Reading(transfer, Box::default())
    }

    /// Reads the next chunk. Returns `None` for a late chunk of a transfer that has already failed.
    pub fn read(
        &mut self,
        transfer: u64,
        chunk: &Payload,
    ) -> Option<Result<SnapshotProgress, SnapshotError>> {
        let mut reader = match std::mem::take(self) {
            Self::Reading(number, reader) if number == transfer => reader,
            other => {
                *self = other;
                return None;
            }
        };
        Some(reader.read(chunk.as_slice()).and_then(|progress| match progress {
            ReadProgress::Reading => {
                *self = Self::Reading(transfer, reader);
                Ok(SnapshotProgress::Reading)
            }
            ReadProgress::Complete => {
                let loaded = reader.finish()?;
                let last_index = loaded.applied_index;
                *self = Self::Complete(transfer, Box::new(loaded));
                Ok(SnapshotProgress::Complete { last_index })
            }
        }))
    }

    /// Precondition: [`SnapshotLoader::read`] has reported this transfer as complete.
    pub fn take(&mut self, transfer: u64) -> Loaded {
        let Self::Complete(number, loaded) = std::mem::take(self) else {
            unreachable!("invariant: only a complete snapshot is installed")
        };
        assert_eq!(number, transfer, "one snapshot at a time");
        *loaded
    }
}
