//! Fills a hash in linear time.

use super::pairs::PairsDraft;
use super::{Form, Hash, HashEncoding};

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

    pub fn set(&mut self, field: &[u8], value: &[u8]) -> bool {
        self.draft.as_mut().is_some_and(|draft| draft.try_push(field, value))
            || self.flush().set(field, value)
    }

    /// The hash so far. Later fields are added to it one by one.
    pub fn flush(&mut self) -> &mut Hash {
        if let Some(draft) = &self.draft {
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
