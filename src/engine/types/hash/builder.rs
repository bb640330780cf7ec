//! Fills a hash in linear time.

use super::pairs::PairsDraft;
use super::{Form, Hash, HashEncoding};
use crate::numbers::Millis;

/// Its methods have the same results as those of [`Hash`](struct@Hash). Dropping it completes the
/// hash.
pub(in crate::engine) struct Builder<'a> {
    hash: &'a mut Hash,
    /// The content, while a hash that started empty is compact.
    draft: Option<PairsDraft>,
}

impl<'a> Builder<'a> {
    #[inline]
    pub fn new(hash: &'a mut Hash) -> Self {
        let is_new = hash.is_empty() && hash.encoding() == HashEncoding::Listpack;
        Self { hash, draft: is_new.then(PairsDraft::new) }
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        self.draft.as_ref().map_or_else(|| self.hash.bytes(), PairsDraft::logical_bytes)
    }

    #[inline]
    pub fn set(&mut self, field: &[u8], value: &[u8]) -> bool {
        self.draft.as_mut().is_some_and(|draft| draft.try_push(field, value))
            || self.flush().set(field, value)
    }

    /// Sets the deadline, if any, of the field that has just been set.
    #[inline]
    pub fn expire(&mut self, field: &[u8], deadline: Option<Millis>) {
        let Some(at_ms) = deadline else { return };
        match &mut self.draft {
            Some(draft) => draft.expire_last(field, at_ms),
            None => _ = self.hash.set_deadline(field, at_ms),
        }
    }

    /// The hash so far. Later fields are added to it one by one.
    pub fn flush(&mut self) -> &mut Hash {
        if let Some(draft) = &mut self.draft {
            self.hash.form = Form::Packed(draft.finish());
            self.draft = None;
        }
        self.hash
    }
}

impl Drop for Builder<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}
