//! Fills a set without a linear search and a reallocation for each member.

use super::compact::CompactDraft;
use super::large::LargeDraft;
use super::{Form, Member, Set};
use crate::engine::types::COMPACT_LEN_MAX;
use crate::engine::types::hash::PACKED_TABLE_LEN_MAX;

/// Its methods have the same results as those of [`Set`]. Dropping it completes the set.
pub(in crate::engine) struct Builder<'a> {
    set: &'a mut Set,
    /// The content, while a set that started empty is compact.
    draft: Option<CompactDraft>,
    /// The content, once the set is too long for a linear search, and until it needs an index.
    large: Option<LargeDraft>,
}

impl<'a> Builder<'a> {
    #[inline]
    pub(crate) fn new(set: &'a mut Set) -> Self {
        let draft = match &set.form {
            Form::Compact(it) if set.is_empty() => Some(CompactDraft::new(it.has_integers())),
            _ => None,
        };
        Self { set, draft, large: None }
    }

    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        match (&self.draft, &self.large) {
            (Some(draft), _) => draft.logical_bytes(),
            (_, Some(large)) => large.logical_bytes(),
            _ => self.set.bytes(),
        }
    }

    #[inline]
    pub(crate) fn add(&mut self, member: &[u8]) -> bool {
        let is_new = self.draft.as_mut().and_then(|draft| draft.try_add(member));
        is_new.unwrap_or_else(|| self.add_to_large(member))
    }

    #[inline(never)]
    fn add_to_large(&mut self, member: &[u8]) -> bool {
        if let Some(is_new) = self.large.as_mut().and_then(|large| large.try_add(member)) {
            return is_new;
        }
        let is_at_limit = match &self.flush().form {
            Form::Compact(it) => !it.has_integers() && it.len() == COMPACT_LEN_MAX,
            Form::Large(it) => {
                it.fields.len() == PACKED_TABLE_LEN_MAX && !it.is_expiring && !it.undo_log.is_on()
            }
        };
        if is_at_limit && !self.set.contains(member) {
            self.large = LargeDraft::of(self.set.iter().chain([Member::Bytes(member)]));
        }
        self.large.is_some() || self.set.add(member)
    }

    /// Equivalent to [`Self::add`] with the integer's digits.
    #[inline(always)]
    pub(crate) fn add_integer(&mut self, integer: i64) -> bool {
        let is_new = self.draft.as_mut().and_then(|draft| draft.try_add_integer(integer));
        is_new.unwrap_or_else(|| self.add(&Member::integer(integer)))
    }

    /// The set so far. Later members are added to it one by one.
    fn flush(&mut self) -> &mut Set {
        if let Some(draft) = &self.draft {
            self.set.form = Form::Compact(draft.finish());
            self.draft = None;
        } else if let Some(large) = self.large.take() {
            self.set.form = Form::Large(large.finish());
        }
        self.set
    }
}

impl Drop for Builder<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}
