//! Builds an array or object from finished items whose names are known to differ.

use std::mem;

use super::DOCUMENT_BYTES_MAX;
use super::container::{Container, Content};
use super::edit::charge_copy;
use super::meter::{Limit, Meter};
use super::node::{Node, NodeRef};
use super::packed::{self, BODY_BYTES_MAX, Kind, View};
use crate::engine::types::containers::chunk::Chunk;

/// Packed items that are copied in a step.
const ITEMS_PER_STEP: usize = 4;

pub(super) struct Appender<'a> {
    container: Container,
    /// The items that are not in the container yet, and their number.
    run: Vec<u8>,
    count: usize,
    meter: &'a Meter,
}

impl<'a> Appender<'a> {
    /// An empty array or object, of the kind that `old` has.
    pub(crate) fn like(old: NodeRef<'_>, meter: &'a Meter) -> Self {
        let kind = if old.is(Kind::Array) { Kind::Array } else { Kind::Object };
        let run = Vec::with_capacity(old.footprint().min(BODY_BYTES_MAX));
        Self { container: Container::new(kind), run, count: 0, meter }
    }

    pub(crate) fn push_copy(&mut self, name: &[u8], value: NodeRef<'_>) -> Result<(), Limit> {
        let NodeRef::Packed(value) = value else {
            charge_copy(value.footprint(), self.meter)?;
            return self.push(name, value.to_node());
        };
        let has_name = self.container.kind() == Kind::Object;
        let bytes = value.len() + if has_name { packed::string_bytes(name.len()) } else { 0 };
        if self.run.len() + bytes > BODY_BYTES_MAX {
            self.flush()?;
            self.meter.check_room(bytes)?;
            self.run.reserve_exact(bytes.max(BODY_BYTES_MAX));
        }
        if has_name {
            packed::write(&mut self.run, View::String(name));
        }
        self.run.extend_from_slice(value);
        self.count += 1;
        if bytes > BODY_BYTES_MAX { self.flush() } else { Ok(()) }
    }

    /// Precondition: a container has been paid for.
    pub(crate) fn push(&mut self, name: &[u8], value: Node) -> Result<(), Limit> {
        let NodeRef::Container(nested) = value.borrow() else {
            return self.push_copy(name, value.borrow());
        };
        let paid_bytes = nested.footprint();
        self.flush()?;
        self.push_part(1, Content::Nested { name: name.into(), value }, paid_bytes)
    }

    fn flush(&mut self) -> Result<(), Limit> {
        if self.count == 0 {
            return Ok(());
        }
        // Shrinking a small buffer might not free its spare capacity.
        let run = match self.run.len() > BODY_BYTES_MAX {
            true => mem::take(&mut self.run).into(),
            false => self.run[..].into(),
        };
        self.run.clear();
        let count = mem::take(&mut self.count);
        self.push_part(count, Content::Run(Chunk::new(run)), 0)
    }

    fn push_part(&mut self, count: usize, content: Content, paid: usize) -> Result<(), Limit> {
        let before = if self.container.len() == 0 { 0 } else { self.container.footprint() };
        self.container.push_part(count, content);
        // A member is also added to the index.
        let is_array = self.container.kind() == Kind::Array;
        self.meter.spend(if is_array { count / ITEMS_PER_STEP } else { 2 * count })?;
        match self.container.footprint() {
            bytes @ ..=DOCUMENT_BYTES_MAX => charge_copy(bytes - before - paid, self.meter),
            _ => Err(Limit::DocumentSize),
        }
    }

    /// The memory of a packed result is not charged, since it usually ends up in an outer run.
    pub(crate) fn finish(mut self) -> Result<Node, Limit> {
        if self.container.len() == 0 {
            self.meter.spend(2 + self.count / ITEMS_PER_STEP)?;
            let header = packed::header(self.container.kind(), self.run.len());
            return Ok(Node::Packed([&header, &self.run[..]].concat().into()));
        }
        self.flush()?;
        Ok(Box::new(self.container).into_node())
    }
}
