//! Builds a value in one pass over its input, for the decoders of text and CBOR.

use smallvec::SmallVec;

use super::container::Container;
use super::long_strings::LONG_BYTES;
use super::meter::Limit;
use super::node::Node;
use super::packed::{self, BODY_BYTES_MAX, HEADER_BYTES, Kind, View};
use super::{DEPTH_MAX, DOCUMENT_BYTES_MAX};
use crate::engine::types::containers::chunk::Chunk;

/// A decoded value.
#[derive(Clone)]
pub(super) struct Decoded {
    pub(crate) node: Node,
    /// The levels of arrays and objects in it.
    pub(crate) depth: usize,
}

pub(super) struct Builder<'a> {
    /// The open arrays and objects, with the items that are not in a container yet.
    buffer: Vec<u8>,
    depth: usize,
    deepest: usize,
    /// The footprint of the containers so far.
    held_bytes: usize,
    has_room: &'a dyn Fn(usize) -> bool,
}

/// A finished value: a container, or `None` if it is packed at the end of the buffer.
pub(super) type Built = Option<Box<Container>>;

/// An array or object whose items are being added.
pub(super) struct Open {
    kind: Kind,
    /// Where its body and its next item start in the buffer.
    body: usize,
    item: usize,
    container: Built,
}

impl<'a> Builder<'a> {
    /// `has_room` says whether the value may take that many bytes.
    pub(crate) fn new(input_bytes: usize, has_room: &'a dyn Fn(usize) -> bool) -> Self {
        let buffer = Vec::with_capacity(input_bytes.min(2 * BODY_BYTES_MAX) + 16);
        Self { buffer, depth: 0, deepest: 0, held_bytes: 0, has_room }
    }

    fn check(&self, bytes: usize) -> Result<(), Limit> {
        match bytes {
            _ if bytes > DOCUMENT_BYTES_MAX => Err(Limit::DocumentSize),
            _ if !(self.has_room)(bytes) => Err(Limit::Memory),
            _ => Ok(()),
        }
    }

    /// Adds a scalar, or the name of a member.
    #[inline(always)]
    pub(crate) fn scalar(&mut self, value: View<'_>) -> Result<Built, Limit> {
        if let View::String(string) = value
            && string.len() > BODY_BYTES_MAX
        {
            self.begin_long_string(string.len())?;
            self.continue_string(string);
        } else {
            packed::write(&mut self.buffer, value);
        }
        Ok(None)
    }

    /// Precondition: `len` exceeds [`BODY_BYTES_MAX`].
    pub(crate) fn begin_long_string(&mut self, len: usize) -> Result<(), Limit> {
        self.check(self.held_bytes + len)?;
        self.buffer.reserve_exact(len + 2 * BODY_BYTES_MAX);
        packed::begin_long_string(&mut self.buffer, len);
        Ok(())
    }

    pub(crate) fn continue_string(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    #[inline]
    pub(crate) fn open(&mut self, kind: Kind) -> Result<Open, Limit> {
        if self.depth == DEPTH_MAX {
            return Err(Limit::Depth);
        }
        self.depth += 1;
        self.deepest = self.deepest.max(self.depth);
        self.buffer.extend_from_slice(&[0; HEADER_BYTES]);
        let body = self.buffer.len();
        Ok(Open { kind, body, item: body, container: None })
    }

    /// Must be called after each item, with its value.
    #[inline]
    pub(crate) fn end_item(&mut self, open: &mut Open, value: Built) -> Result<(), Limit> {
        let fits = self.buffer.len() - open.body <= BODY_BYTES_MAX;
        if !fits || value.is_some() {
            self.flush(open, value)?;
        }
        open.item = self.buffer.len();
        Ok(())
    }

    /// Moves the items from the buffer to the container.
    #[inline(never)]
    fn flush(&mut self, open: &mut Open, last: Built) -> Result<(), Limit> {
        let counted = [&open.container, &last].into_iter().flatten().map(|it| it.footprint());
        self.held_bytes = self.held_bytes.saturating_sub(counted.sum());
        let kind = open.kind;
        let container = open.container.get_or_insert_with(|| Box::new(Container::new(kind)));
        // A long item takes the buffer along, if that is cheaper than a copy.
        let is_long =
            self.buffer.len() - open.item >= LONG_BYTES.max(self.buffer.capacity() / 16 * 15);
        let end = if last.is_some() || is_long { open.item } else { self.buffer.len() };
        for (name, value) in (packed::Items { kind, rest: &self.buffer[open.body..end] }) {
            container.put_packed(name, value);
        }
        if let Some(last) = last {
            container.put(packed::split_name(kind, &self.buffer[end..]).0, Node::Container(last));
        } else if is_long {
            let before = self.buffer.drain(..end).collect();
            container.put_run(Chunk::new(std::mem::replace(&mut self.buffer, before).into()));
        }
        self.buffer.truncate(open.body);
        self.held_bytes += container.footprint();
        self.check(self.held_bytes)
    }

    #[inline]
    pub(crate) fn close(&mut self, mut open: Open) -> Result<Built, Limit> {
        self.depth -= 1;
        let (start, body) = (open.body - HEADER_BYTES, &self.buffer[open.body..]);
        if open.container.is_none() && (open.kind == Kind::Array || !repeats_a_name(body)) {
            let header = packed::header(open.kind, body.len());
            self.buffer[start..open.body].copy_from_slice(&header);
            return Ok(None);
        }
        self.flush(&mut open, None)?;
        self.buffer.truncate(start);
        let container = open.container.expect("invariant: flushed");
        let bytes = container.footprint();
        Ok(match container.into_node() {
            Node::Container(container) => Some(container),
            Node::Packed(value) => {
                self.held_bytes = self.held_bytes.saturating_sub(bytes);
                self.buffer.extend_from_slice(&value);
                None
            }
        })
    }

    pub(crate) fn finish(mut self, value: Built) -> Result<Decoded, Limit> {
        let node = match value {
            Some(container) => Node::Container(container),
            None if self.buffer.len() < LONG_BYTES => Node::Packed(self.buffer[..].into()),
            None => Node::Packed(std::mem::take(&mut self.buffer).into()),
        };
        self.check(node.borrow().footprint())?;
        Ok(Decoded { node, depth: self.deepest })
    }
}

fn repeats_a_name(body: &[u8]) -> bool {
    let mut names = SmallVec::<[&[u8]; 32]>::new();
    packed::Items { kind: Kind::Object, rest: body }.for_each(|(name, _)| names.push(name));
    names.sort_unstable_by(|a, b| a.len().cmp(&b.len()).then_with(|| a.cmp(b)));
    names.windows(2).any(|pair| pair[0] == pair[1])
}
