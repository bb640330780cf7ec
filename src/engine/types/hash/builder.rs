//! Fills a hash in linear time.

use super::pairs::PairsDraft;
use super::{Form, Hash, HashEncoding, PACKED_TABLE_LEN_MAX, RowsDraft};
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::types::COMPACT_LEN_MAX;
use crate::numbers::Millis;

/// Its methods have the same results as those of [`Hash`](struct@Hash). Dropping it completes the
/// hash.
pub(in crate::engine) struct Builder<'a> {
    hash: &'a mut Hash,
    /// The content, while a hash that started empty is compact.
    draft: Option<PairsDraft>,
    /// The content, once the hash is too long to be packed, and until it needs an index.
    rows: Option<Box<RowsDraft>>,
}

impl<'a> Builder<'a> {
    #[inline]
    pub(crate) fn new(hash: &'a mut Hash) -> Self {
        let is_new = hash.is_empty() && hash.encoding() == HashEncoding::Listpack;
        Self { hash, draft: is_new.then(PairsDraft::new), rows: None }
    }

    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        match (&self.draft, &self.rows) {
            (Some(draft), _) => draft.logical_bytes(),
            (_, Some(rows)) => rows.logical_bytes(),
            _ => self.hash.bytes(),
        }
    }

    #[inline]
    pub(crate) fn set(&mut self, field: &[u8], value: &[u8]) -> bool {
        let is_drafted = match (&mut self.draft, &mut self.rows) {
            (Some(draft), _) => draft.try_push(field, value),
            (_, Some(rows)) => rows.try_push(field, value) == Some(true),
            _ => false,
        };
        is_drafted || self.set_undrafted(field, value)
    }

    #[inline(never)]
    fn set_undrafted(&mut self, field: &[u8], value: &[u8]) -> bool {
        if let Form::Packed(pairs) = &self.flush().form
            && pairs.len() == if pairs.is_table() { PACKED_TABLE_LEN_MAX } else { COMPACT_LEN_MAX }
            && pairs.deadline_count() == 0
        {
            let (mut rows, mut all) = (RowsDraft::new(), pairs.iter().chain([(field, value)]));
            let fits = all.all(|(field, value)| rows.try_push(field, value) == Some(true));
            drop(all);
            self.rows = fits.then_some(rows);
        }
        self.rows.is_some() || self.hash.set(field, value)
    }

    /// Sets the deadline, if any, of the field that has just been set.
    #[inline]
    pub(crate) fn expire(&mut self, field: &[u8], deadline: Option<Millis>) {
        self.expire_as(field, StoredDeadline::new(deadline.unwrap_or(0), false));
    }

    /// Like [`Builder::expire`], for a deadline that may be absolute.
    #[inline]
    pub(crate) fn expire_as(&mut self, field: &[u8], deadline: StoredDeadline) {
        if deadline == StoredDeadline::NONE {
            return;
        }
        match &mut self.draft {
            Some(draft) => draft.expire_last(field, deadline),
            None => _ = self.flush().store_deadline(field, deadline),
        }
    }

    /// The hash so far. Later fields are added to it one by one.
    pub(crate) fn flush(&mut self) -> &mut Hash {
        if let Some(draft) = &mut self.draft {
            self.hash.form = Form::Packed(draft.finish());
            self.draft = None;
        } else if let Some(rows) = self.rows.take() {
            *self.hash = Hash::of_draft(&rows);
        }
        self.hash
    }
}

impl Drop for Builder<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}
