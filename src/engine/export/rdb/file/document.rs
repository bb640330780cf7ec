//! Feeds a large JSON document to a [`Splitter`].

use super::long_string::LongString;
use super::{Feed, FileError, Input, Result};
use crate::engine::base::rdb::RdbError;
use crate::engine::base::rdb::module::{END, tag};
use crate::engine::types::json::part::Splitter;

pub(super) struct OpenDocument {
    pub(crate) encoded: LongString,
    pub(crate) splitter: Splitter,
}

impl OpenDocument {
    /// Returns the body of a payload, and whether it is the last.
    pub(crate) fn read_part<F: Feed>(
        &mut self,
        input: &mut Input<F>,
    ) -> Result<(Vec<u8>, bool), F> {
        let Self { encoded, splitter } = self;
        let convert = |error| match error {
            RdbError::TooLarge => FileError::TooLarge(String::new()),
            _ => FileError::Damaged,
        };
        // Only a second part shows that the first is not the last.
        while splitter.parts.len() < 2 && !encoded.is_finished() {
            splitter.push(encoded.next_piece(input)?).map_err(convert)?;
            if splitter.buffered_bytes() > input.taken_bytes_max {
                return Err(convert(RdbError::TooLarge));
            }
            if encoded.is_finished() {
                splitter.finish().map_err(convert)?;
                tag(input, END)?;
            }
        }
        let body = splitter.parts.pop_front().ok_or(FileError::Damaged)?;
        Ok((body, splitter.parts.is_empty()))
    }
}
