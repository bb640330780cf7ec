//! The parts in which a large document is imported, so that it is never in memory twice.
//!
//! The text is cut at a comma, and its open brackets are closed. The first part is thus an ordinary
//! payload. Each continuation is a depth and the text of an array or object, whose items belong to
//! the last one at that depth. Texts are validated when they are loaded.

use std::collections::VecDeque;
use std::mem;

use super::cbor::Transcoder;
use super::container::Container;
use super::data_type::{CBOR_VERSION, TEXT_VERSION, decode_text, size_check};
use super::node::Node;
use super::packed::Kind;
use super::print::brackets;
use super::{DEPTH_MAX, DOCUMENT_BYTES_MAX, Form, Json};
use crate::engine::base::rdb::{Bytes, Input, RdbError, Result, Writer, module};
use crate::engine::types::data_type::DataType;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    Structure,
    String,
    Escape,
    /// A part has ended with its array or object. A comma starts the next.
    BetweenParts,
}

#[derive(Default)]
pub(in crate::engine) struct Splitter {
    /// The bodies of the finished payloads.
    pub(crate) parts: VecDeque<Vec<u8>>,
    part_bytes: usize,
    transcoder: Option<Transcoder>,
    state: State,
    open: Vec<Kind>,
    /// The current part, and the depth that it continues unless it is the first.
    text: Vec<u8>,
    depth: Option<usize>,
}

impl Splitter {
    /// `None` unless the module values with this id are documents.
    pub(crate) fn new(id: u64, part_bytes: usize) -> Option<Self> {
        let is = |version| id == module::id(Json::NAME, version);
        let transcoder = is(CBOR_VERSION).then(Transcoder::default);
        let is_known = transcoder.is_some() || is(TEXT_VERSION);
        is_known.then(|| Self { part_bytes, transcoder, ..Self::default() })
    }

    /// Takes the next bytes of the encoded document.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<()> {
        let converted = self.transcoder.as_mut().map(|it| it.push(bytes)).transpose()?;
        self.scan(converted.as_deref().unwrap_or(bytes))
    }

    /// The size of the unfinished part, which the caller must limit: a string is not split.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.text.len() + self.transcoder.as_ref().map_or(0, |it| it.unread.len())
    }

    pub(crate) fn finish(&mut self) -> Result<()> {
        if let Some(transcoder) = self.transcoder.take() {
            self.scan(&transcoder.finish()?)?;
        }
        match self.state {
            _ if !self.open.is_empty() => return Err(RdbError::Format),
            State::BetweenParts => {}
            _ => self.end_part(),
        }
        Ok(())
    }

    fn scan(&mut self, text: &[u8]) -> Result<()> {
        for &byte in text {
            match (self.state, byte) {
                (State::String, b'"') => self.state = State::Structure,
                (State::String, b'\\') => self.state = State::Escape,
                (State::String | State::Escape, _) => self.state = State::String,
                _ => {
                    self.scan_structure(byte).ok_or(RdbError::Format)?;
                    continue;
                }
            }
            self.text.push(byte);
        }
        Ok(())
    }

    fn scan_structure(&mut self, byte: u8) -> Option<()> {
        let is_between = self.state == State::BetweenParts;
        match byte {
            b',' if is_between || self.text.len() >= self.part_bytes => {
                if !is_between {
                    self.end_part();
                }
                self.text.extend(brackets(*self.open.last()?)[0]);
                (self.state, self.depth) = (State::Structure, Some(self.open.len() - 1));
                return Some(());
            }
            b']' | b'}' => {
                if !is_between && self.depth == Some(self.open.len().checked_sub(1)?) {
                    self.end_part();
                }
                self.open.pop().filter(|kind| brackets(*kind)[1] == [byte])?;
            }
            _ if is_between => return byte.is_ascii_whitespace().then_some(()),
            b'[' | b'{' if self.open.len() == DEPTH_MAX => return None,
            b'[' => self.open.push(Kind::Array),
            b'{' => self.open.push(Kind::Object),
            b'"' => self.state = State::String,
            _ => {}
        }
        if self.state != State::BetweenParts {
            self.text.push(byte);
        }
        Some(())
    }

    fn end_part(&mut self) {
        let (mut text, mut out) = (mem::take(&mut self.text), Writer::default());
        let unclosed = self.open[self.depth.unwrap_or(0)..].iter().rev();
        text.extend(unclosed.flat_map(|kind| brackets(*kind)[1]));
        if let Some(depth) = self.depth {
            out = Writer::continuation(Json::CODE);
            out.byte(depth as u8);
            out.raw(&text);
        } else {
            out.begin_module(Json::NAME, TEXT_VERSION);
            out.begin_string_field(text.len());
            out.bytes.reserve_exact(text.len() + 1);
            out.raw(&text);
            out.end_module();
        }
        self.parts.push_back(out.bytes);
        self.state = State::BetweenParts;
    }
}

/// Changes nothing unless the part continues this document.
pub(super) fn read(json: &mut Json, input: &mut Input<'_>) -> Result<()> {
    let (depth, check_size) = (usize::from(input.byte()?), size_check(input));
    let new = decode_text(input.take(input.unread())?, &|bytes| check_size(bytes).is_ok())?;
    if depth + new.depth > DEPTH_MAX {
        return Err(RdbError::Format);
    }
    let old_len = json.change_root(|root| root.open_last(depth, |it| append(it, new.node)));
    let old_len = old_len.ok_or(RdbError::Format)?;
    let undo = move |json: &mut Json| {
        json.change_root(|root| {
            root.open_last(depth, |container| {
                // This removes the elements of an array as well.
                (old_len..container.len()).rev().for_each(|last| _ = container.remove_member(last));
                Some(())
            })
        });
    };
    if json.root().footprint() > DOCUMENT_BYTES_MAX {
        undo(json);
        return Err(RdbError::TooLarge);
    }
    if let Form::Tree(tree) = &mut json.0 {
        tree.undo_log.note(0, undo);
    }
    Ok(())
}

/// Returns the previous length.
fn append(container: &mut Container, node: Node) -> Option<usize> {
    let new = node.borrow();
    let (kind, old_len) = (container.kind(), container.len());
    let repeats_a_name = || new.items().any(|(name, _)| container.member(name).is_some());
    if !new.is(kind) || kind == Kind::Object && repeats_a_name() {
        return None;
    }
    container.put_all(node);
    Some(old_len)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::keyspace::digest_of;
    use crate::engine::types::json::cbor;
    use crate::engine::types::value::Value;

    /// Splits a document that arrives byte by byte, and puts it together again.
    fn rejoined(version: u64, encoded: &[u8], part_bytes: usize) -> Result<u128> {
        let mut splitter = Splitter::new(module::id(Json::NAME, version), part_bytes).unwrap();
        encoded.chunks(1).try_for_each(|byte| splitter.push(byte))?;
        splitter.finish()?;
        let first = splitter.parts.pop_front().unwrap();
        let mut json = Json::read_rdb(first[0], &mut Input::new(&first[1..]))?;
        splitter.parts.iter().try_for_each(|part| read(&mut json, &mut Input::new(&part[2..])))?;
        Ok(digest_of(&Value::from(json)))
    }

    #[test]
    fn a_document_is_the_same_wherever_it_is_cut_and_invalid_if_truncated() {
        let text = r#"{"a":[1, [2,{"":"],\"\\","é":[]}] ,{}],"":{"x":{"y":[1.0,-2e30]}},"z":null}"#;
        // Nested containers, a long string, and arrays of 16-bit integers, floats and nothing.
        let binary =
            b"\xa3\x61a\x84\x01\x82\x20\xa0\xf5\x80\x60\x76a \"long\",\nstring] here\x61n\x83\
            \xd8\x4d\x44\xff\xff\x02\0\xd8\x55\x48\0\0\x80\x3f\xcd\xcc\xcc\x3d\xd8\x40\x40";
        for (version, encoded, whole) in [
            (TEXT_VERSION, text.as_bytes(), decode_text(text.as_bytes(), &|_| true)),
            (TEXT_VERSION, b"\"a,b\"", decode_text(b"\"a,b\"", &|_| true)),
            (CBOR_VERSION, binary, cbor::decode(binary, &|_| true)),
        ] {
            let expected = digest_of(&Value::from(Json::new(whole.unwrap().node)));
            for size in 0..encoded.len() {
                assert_eq!(rejoined(version, encoded, size), Ok(expected), "{size}");
                assert!(rejoined(version, &encoded[..size], 1).is_err(), "{size}");
                assert!(rejoined(version, &[encoded, b"1"].concat(), size).is_err(), "{size}");
            }
        }
        for text in ["[1,2}", "1,2", "[1,2]]", "[[1,2]3]", r#"{"a":1,"a":2}"#, &"[".repeat(200)] {
            assert_eq!(rejoined(TEXT_VERSION, text.as_bytes(), 1), Err(RdbError::Format), "{text}");
        }
    }
}
