//! How the engine measures, copies and serializes a JSON document.
//!
//! Records hold JSON text. An item is a depth and a text: at depth 0 the root, and otherwise items
//! for the last array or object at that depth. Every prefix of the items is thus a valid document,
//! and the result does not depend on where the writer has split them.

use std::hash::{Hash as _, Hasher};
use std::mem;
use std::ops::ControlFlow::Continue;

use super::build::Decoded;
use super::long_strings::LONG_BYTES;
use super::node::{Node, NodeRef};
use super::parse::{ParseError, parse_stored};
use super::pieces::{pieces, text_bytes};
use super::print::printed;
use super::{DEPTH_MAX, DOCUMENT_BYTES_MAX, Form, Json, cbor, part};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::rdb::{Input, RdbError, Writer};
use crate::engine::base::records::{Flow, ItemSink, Malformed, Words, require, word};
use crate::engine::types::containers::chunk::Sharing;
use crate::engine::types::containers::undo_log::UndoLog;
use crate::engine::types::data_type::DataType;
use crate::engine::types::resume::Position;
use crate::sys::prefetch_start;

/// The versions of the RDB encoding. Each is one string.
pub(super) const TEXT_VERSION: u64 = 3;
pub(super) const CBOR_VERSION: u64 = 4;

/// Work estimates count this many bytes of a document as one element.
const BYTES_PER_ELEMENT: usize = 16;

impl DataType for Json {
    const NAME: &'static str = "ReJSON-RL";
    const CODE: u8 = 6;

    fn length(json: &Self) -> usize {
        json.footprint().div_ceil(BYTES_PER_ELEMENT)
    }

    // Out of line, so that the other types' commands stay as short as without this one.
    #[inline(never)]
    fn footprint(json: &Self) -> usize {
        json.footprint()
    }

    fn rdb_bytes(json: &Self) -> usize {
        text_bytes(json.root())
    }

    fn digest(json: &Self, state: &mut impl Hasher) {
        digest(json.root(), state);
    }

    fn write_records(json: &Self, out: &mut impl ItemSink, next: &mut Position) -> Flow {
        for piece in pieces(json.root()).skip(next.index) {
            if let Some(text) = piece.whole_text() {
                out.item(&[word(piece.depth)], &[&text], &[])?;
            }
            next.index += 1;
        }
        Continue(())
    }

    fn read_records(&mut self, _: u8, items: u32, words: &mut Words<'_>) -> Result<(), Malformed> {
        for _ in 0..items {
            let depth = words.word()? as usize;
            let new = decode_text(words.bytes()?, &|_| true).map_err(|_| Malformed::Value)?;
            require(depth.saturating_sub(1) + new.depth <= DEPTH_MAX)?;
            match depth.checked_sub(1) {
                None => *self = Self::new(new.node),
                Some(depth) => self.change_root(|root| append(root, depth, new.node))?,
            }
            require(self.root().footprint() <= DOCUMENT_BYTES_MAX)?;
        }
        Ok(())
    }

    fn write_rdb_head(_: &Self, out: &mut Writer) {
        out.begin_module(Self::NAME, TEXT_VERSION);
    }

    fn write_rdb_items(json: &Self, out: &mut Writer, next: &mut Position, goal: usize) -> bool {
        if next.index == 0 {
            // Most documents are small, and are printed only once.
            if let NodeRef::Packed(packed) = json.root()
                && packed.len() < LONG_BYTES
            {
                let text = printed(|it| it.value(json.root()));
                out.begin_string_field(text.len());
                out.raw(&text);
                out.end_module();
                return true;
            }
            let len = Self::rdb_bytes(json);
            out.begin_string_field(len);
            out.reserve_payload(len.min(goal));
        }
        let rest = pieces(json.root()).skip(next.index);
        let is_complete = out.items(rest, &mut next.index, goal, |out, piece| piece.write(out));
        if is_complete {
            out.end_module();
        }
        is_complete
    }

    fn read_rdb(_: u8, input: &mut Input<'_>) -> Result<Self, RdbError> {
        let (version, bytes) = (input.module_version()?, input.string_field()?);
        input.end_module()?;
        let check_size = size_check(input);
        let has_room = |bytes| check_size(bytes).is_ok();
        let decoded = match version {
            TEXT_VERSION => decode_text(&bytes, &has_room)?,
            CBOR_VERSION => cbor::decode(&bytes, &has_room)?,
            _ => return Err(RdbError::Format),
        };
        Ok(Self::new(decoded.node))
    }

    fn read_continuation(&mut self, input: &mut Input<'_>) -> Result<(), RdbError> {
        part::read(self, input)
    }

    fn begin_undo_log(&mut self) -> bool {
        let Form::Tree(tree) = &mut self.0 else { return false };
        tree.undo_log = UndoLog::on();
        true
    }

    fn end_undo_log(&mut self) -> UndoLog<Self> {
        let Form::Tree(tree) = &mut self.0 else { return UndoLog::default() };
        let undo_log = mem::take(&mut tree.undo_log);
        *self = Self::new(mem::take(&mut tree.root));
        undo_log
    }

    fn share(&mut self, sharing: &mut Sharing<'_>) -> Option<Self> {
        let Form::Tree(tree) = &mut self.0 else { return None };
        let Node::Container(root) = &mut tree.root else { return None };
        Some(Self::new(Node::Container(Box::new(root.share(sharing)))))
    }

    fn release_before(&mut self, mut next: Position) {
        if let Form::Tree(tree) = &mut self.0
            && let Node::Container(root) = &mut tree.root
        {
            root.release(&mut next.index);
        }
    }

    fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        let (first, mut blocks) = (*cursor, 0);
        match &mut self.0 {
            Form::Packed(bytes) => defrag.slice(bytes),
            Form::Tree(tree) => {
                if first == 0 {
                    defrag.boxed(tree);
                }
                let Node::Container(root) = &mut tree.root else { return true };
                root.defragment(defrag, &mut |defrag| {
                    let is_due = blocks == *cursor && (blocks == first || !defrag.is_spent());
                    *cursor += usize::from(is_due);
                    blocks += 1;
                    is_due
                });
            }
        }
        *cursor >= blocks
    }

    #[inline]
    fn prefetch(&self) {
        if let Form::Packed(bytes) = &self.0 {
            prefetch_start(&bytes[..]);
        }
    }
}

fn digest(value: NodeRef<'_>, state: &mut impl Hasher) {
    match value {
        NodeRef::Packed(bytes) => bytes.hash(state),
        NodeRef::Container(container) => {
            // No packed value is empty.
            (0usize, container.kind(), container.len()).hash(state);
            for (name, value) in value.items() {
                name.hash(state);
                digest(value, state);
            }
        }
    }
}

/// The parser asks for twice the size of the text on top, but does not need that for long strings.
pub(super) fn size_check(input: &Input<'_>) -> impl Fn(usize) -> Result<(), RdbError> + use<> {
    // The footprint of a document includes a share for rounding.
    input.growth_check(2 * input.verbatim() + input.verbatim() / 4)
}

pub(super) fn decode_text(
    bytes: &[u8],
    has_room: &dyn Fn(usize) -> bool,
) -> Result<Decoded, RdbError> {
    let text = str::from_utf8(bytes).map_err(|_| RdbError::Format)?;
    parse_stored(text, has_room).map_err(|error| match error {
        ParseError::Syntax(_) => RdbError::Format,
        ParseError::Limit(limit) => limit.into(),
    })
}

/// Appends the items of `new` to the last array or object that is `depth` levels below `node`.
fn append(node: &mut Node, depth: usize, new: Node) -> Result<(), Malformed> {
    let appended = node.open_last(depth, |container| {
        let is_flat = || new.borrow().items().all(|(_, it)| matches!(it, NodeRef::Packed(_)));
        (new.borrow().is(container.kind()) && is_flat()).then(|| container.put_all(new))
    });
    appended.ok_or(Malformed::Value)
}
