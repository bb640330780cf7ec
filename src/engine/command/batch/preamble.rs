//! The preamble: bytes that describe the commands of a batch.
//!
//! It is stored as a first command with one argument, and marks that no real command has.

use super::{ArchivedBatch, Batch, Commands, MARK_RESP3};
use crate::base::attachment::Attachment;

const HEAD: u32 = MARK_RESP3;

impl Batch {
    /// Precondition: the batch is about to be archived, and has no preamble yet.
    pub(crate) fn add_preamble(&mut self, bytes: &[u8]) {
        self.shape.splice(..0, [HEAD, 1, bytes.len() as u32].map(Into::into));
        // `splice` would copy one byte at a time.
        let len = self.blob.len();
        self.blob.extend_from_slice(bytes);
        self.blob.copy_within(..len, bytes.len());
        self.blob[..bytes.len()].copy_from_slice(bytes);
    }
}

impl ArchivedBatch {
    /// Like [`Self::commands_with`], and also returns the preamble.
    #[inline]
    pub(crate) fn parts<'a>(
        bytes: &'a [u8],
        attached: &'a [Attachment],
    ) -> (Option<&'a [u8]>, Commands<'a>) {
        let batch = rkyv::access::<ArchivedBatch, rkyv::rancor::Failure>(bytes)
            .expect("invariant: payloads are validated before they enter the log");
        match &batch.shape[..] {
            [head, count, len, shape @ ..] if *head == HEAD && *count == 1 => {
                let (preamble, blob) = batch.blob.split_at(len.to_native() as usize);
                (Some(preamble), Commands { shape, blob, attached })
            }
            shape => (None, Commands { shape, blob: &batch.blob, attached }),
        }
    }
}
