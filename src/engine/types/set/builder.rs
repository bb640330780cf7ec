//! Fills a set without a linear search and a reallocation for each member.

use super::compact::CompactDraft;
use super::{Form, Member, Set};

/// Its methods have the same results as those of [`Set`]. Dropping it completes the set.
pub(in crate::engine) struct Builder<'a> {
    set: &'a mut Set,
    /// The content, while a set that started empty is compact.
    draft: Option<CompactDraft>,
}

impl<'a> Builder<'a> {
    #[inline]
    pub fn new(set: &'a mut Set) -> Self {
        let draft = match &set.form {
            Form::Compact(it) if set.is_empty() => Some(CompactDraft::new(it.has_integers())),
            _ => None,
        };
        Self { set, draft }
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        self.draft.as_ref().map_or_else(|| self.set.bytes(), CompactDraft::logical_bytes)
    }

    #[inline]
    pub fn add(&mut self, member: &[u8]) -> bool {
        let is_new = self.draft.as_mut().and_then(|draft| draft.try_add(member));
        is_new.unwrap_or_else(|| self.flush().add(member))
    }

    /// Equivalent to [`Self::add`] with the integer's digits.
    #[inline]
    pub fn add_integer(&mut self, integer: i64) -> bool {
        let is_new = self.draft.as_mut().and_then(|draft| draft.try_add_integer(integer));
        is_new.unwrap_or_else(|| self.add(&Member::integer(integer)))
    }

    /// The set so far. Later members are added to it one by one.
    fn flush(&mut self) -> &mut Set {
        if let Some(draft) = &self.draft {
            self.set.form = Form::Compact(draft.finish());
            self.draft = None;
        }
        self.set
    }
}

impl Drop for Builder<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}
