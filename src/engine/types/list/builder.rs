//! Fills a list a whole chunk at a time, instead of growing it in small steps.

use std::mem;

use super::chunks::CHUNK_BYTES_MAX;
use super::{Compact, End, Form, List, Packed, entry_size};
use crate::engine::types::containers::chunk::Chunk;

/// Its methods have the same results as those of [`List`]. Dropping it completes the list.
pub(in crate::engine) struct Builder<'a> {
    list: &'a mut List,
    /// The elements after those of `list`, if that started empty.
    draft: Option<Packed>,
    /// The accounted size of both.
    bytes: usize,
}

impl<'a> Builder<'a> {
    pub(crate) fn new(list: &'a mut List) -> Self {
        let is_new = list.is_empty() && matches!(list.0, Form::Compact(_));
        let draft = is_new.then(|| Packed::with_room(CHUNK_BYTES_MAX, End::Right));
        Self { bytes: list.bytes(), list, draft }
    }

    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Pushes at the right end.
    #[inline(always)]
    pub(crate) fn push(&mut self, element: &[u8]) {
        let size = entry_size(element.len());
        self.bytes += size;
        let Some(draft) = &mut self.draft else { return self.list.push(End::Right, element) };
        if draft.size() + size > CHUNK_BYTES_MAX {
            let room = if size > CHUNK_BYTES_MAX / 2 { size } else { CHUNK_BYTES_MAX };
            attach(self.list, mem::replace(draft, Packed::with_room(room, End::Right)));
        }
        draft.push_back(element);
    }
}

impl Drop for Builder<'_> {
    fn drop(&mut self) {
        let Some(draft) = self.draft.take() else { return };
        if self.list.is_empty() && Compact::fits(draft.len(), draft.size()) {
            self.list.0 = Form::Compact(Compact::of(draft.iter()));
        } else {
            attach(self.list, draft);
        }
    }
}

fn attach(list: &mut List, mut chunk: Packed) {
    if !chunk.is_empty() {
        chunk.fit();
        list.chunks().attach(End::Right, Chunk::new(chunk));
    }
}
