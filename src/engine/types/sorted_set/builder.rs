//! Fills a sorted set without a linear search for each member.

use super::packed::PackedDraft;
use super::{EMPTY_BYTES, Form, SortedSet, SortedSetEncoding};

/// Its methods have the same results as those of [`SortedSet`]. Dropping it completes the set.
pub(in crate::engine) struct Builder<'a> {
    set: &'a mut SortedSet,
    /// The content, while a set that started empty is compact.
    draft: Option<PackedDraft>,
}

impl<'a> Builder<'a> {
    #[inline]
    pub(crate) fn new(set: &'a mut SortedSet) -> Self {
        let is_new = set.is_empty() && set.encoding() == SortedSetEncoding::Listpack;
        Self { set, draft: is_new.then(PackedDraft::new) }
    }

    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.draft.as_ref().map_or_else(|| self.set.bytes(), |it| EMPTY_BYTES + it.logical_bytes())
    }

    #[inline]
    pub(crate) fn insert(&mut self, member: &[u8], score: f64) -> Option<f64> {
        assert!(!score.is_nan());
        // The addition turns -0 into 0.
        if self.draft.as_mut().is_some_and(|draft| draft.try_push(member, score + 0.0)) {
            return None;
        }
        self.flush();
        self.set.insert(member, score)
    }

    fn flush(&mut self) {
        if let Some(draft) = &self.draft {
            self.set.0 = Form::Packed(draft.finish());
            self.draft = None;
        }
    }
}

impl Drop for Builder<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}
