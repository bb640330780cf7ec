//! Fills a list without moving its compact form again and again.

use super::{Compact, End, Form, List, Packed, entry_size};

/// Enough for most compact lists.
const INITIAL_BYTES: usize = 2048;

/// Its methods have the same results as those of [`List`]. Dropping it completes the list.
pub(in crate::engine) struct Builder<'a> {
    list: &'a mut List,
    /// The content, while a list that started empty is compact.
    draft: Option<Packed>,
}

impl<'a> Builder<'a> {
    pub fn new(list: &'a mut List) -> Self {
        let is_new = list.is_empty() && matches!(list.0, Form::Compact(_));
        Self { list, draft: is_new.then(|| Packed::with_room(INITIAL_BYTES, End::Right)) }
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        self.draft.as_ref().map_or_else(|| self.list.bytes(), Packed::size)
    }

    /// Pushes at the right end.
    pub fn push(&mut self, element: &[u8]) {
        if let Some(draft) = &mut self.draft
            && Compact::fits(draft.len() + 1, draft.size() + entry_size(element.len()))
        {
            return draft.push_back(element);
        }
        self.flush();
        self.list.push(End::Right, element);
    }

    fn flush(&mut self) {
        if let Some(draft) = self.draft.take() {
            self.list.0 = Form::Compact(Compact::of(draft.iter()));
        }
    }
}

impl Drop for Builder<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}
