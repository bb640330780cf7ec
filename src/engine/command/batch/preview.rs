//! Skims a batch without decoding its commands, for prefetching.

use rkyv::rend::u32_le;

use super::{ATTACHED, ID_BYTES, marked_arguments};
use crate::engine::command::CommandId;

/// See [`super::Commands::previews`].
pub(crate) struct Previews<'a> {
    pub(super) shape: &'a [u32_le],
    pub(super) blob: &'a [u8],
}

/// A command whose marks are ignored.
#[derive(Clone, Copy)]
pub(crate) struct Preview<'a> {
    pub(crate) id: CommandId,
    pub(crate) database: u8,
    lens: &'a [u32_le],
    blob: &'a [u8],
}

/// The bytes that an argument takes in the blob.
#[inline]
fn stored_len(len: &u32_le) -> usize {
    match len.to_native() {
        len if len & ATTACHED != 0 => ID_BYTES,
        len => len as usize,
    }
}

impl Previews<'_> {
    /// See [`super::Commands::remaining_words`].
    #[inline]
    pub(crate) fn remaining_words(&self) -> usize {
        self.shape.len()
    }
}

impl<'a> Iterator for Previews<'a> {
    type Item = Preview<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Preview<'a>> {
        let ([head, argc], rest) = self.shape.split_first_chunk()?;
        let (head, (lens, rest)) = (head.to_native(), rest.split_at(argc.to_native() as usize));
        let blob = self.blob;
        self.shape = &rest[marked_arguments(head)..];
        lens.iter().for_each(|len| self.blob = &self.blob[stored_len(len)..]);
        Some(Preview { id: CommandId(head as u16), database: (head >> 16) as u8, lens, blob })
    }
}

impl<'a> Preview<'a> {
    /// The arguments. An attachment is represented by its id.
    #[inline(always)]
    pub(crate) fn arguments(&self) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
        let mut blob = self.blob;
        self.lens.iter().map(move |len| {
            let argument;
            (argument, blob) = blob.split_at(stored_len(len));
            argument
        })
    }
}
