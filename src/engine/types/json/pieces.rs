//! A document as a sequence of pieces of bounded size, so that it can be serialized in steps.

use std::iter::Enumerate;
use std::slice;

use super::container::{Content, Part};
use super::long_strings::{self, LONG_BYTES};
use super::node::NodeRef;
use super::packed::{self, Kind, View};
use super::print::{Full, Printer, brackets, printed};
use crate::engine::base::rdb::Writer;

#[derive(Clone, Copy)]
pub(super) struct Piece<'a> {
    /// The number of containers around it.
    pub(crate) depth: usize,
    /// The kind of the innermost one.
    parent: Kind,
    is_first: bool,
    shape: Shape<'a>,
}

#[derive(Clone, Copy)]
enum Shape<'a> {
    Run(&'a [u8]),
    /// The start of a container, with its name.
    Open(&'a [u8], Kind),
    Close(Kind),
}

/// The root is treated as the element of an array that has no pieces of its own.
pub(super) fn pieces(root: NodeRef<'_>) -> impl Iterator<Item = Piece<'_>> {
    let mut open: Vec<(Kind, Enumerate<slice::Iter<'_, Part>>)> = Vec::new();
    let mut root = Some(root);
    std::iter::from_fn(move || {
        let depth = open.len();
        let (parent, is_first, name, value) = match (root.take(), open.last_mut()) {
            (Some(root), _) => (Kind::Array, true, &[][..], root),
            (None, None) => return None,
            (None, Some((kind, parts))) => match parts.next().map(|(at, it)| (at, &it.content)) {
                Some((at, Content::Run(run))) => (*kind, at == 0, &[][..], NodeRef::Packed(run)),
                Some((at, Content::Nested { name, value })) => {
                    (*kind, at == 0, &name[..], value.borrow())
                }
                None => {
                    let (parent, _) = open.pop()?;
                    let shape = Shape::Close(parent);
                    return Some(Piece { depth, parent, is_first: false, shape });
                }
            },
        };
        let shape = match value {
            NodeRef::Packed(run) => Shape::Run(run),
            NodeRef::Container(container) => {
                open.push((container.kind(), container.parts().iter().enumerate()));
                Shape::Open(name, container.kind())
            }
        };
        Some(Piece { depth, parent, is_first, shape })
    })
}

/// The length of a value's text, which is never held in memory as a whole.
pub(super) fn text_bytes(value: NodeRef<'_>) -> usize {
    Writer::measure(|out| pieces(value).for_each(|piece| piece.write(out)))
}

impl Piece<'_> {
    /// Writes its part of the document's text.
    pub(crate) fn write(self, out: &mut Writer) {
        if let Shape::Run(run) = self.shape
            && run.len() >= LONG_BYTES
            && let (name, value) = packed::split_name(self.parent, run)
            && let View::String(string) = packed::view(value)
        {
            out.raw(&printed(|it| it.begin_item(self.parent, name, self.is_first)));
            return long_strings::write(string, out);
        }
        out.raw(&printed(|it| self.print(it, self.is_first)));
    }

    /// A valid JSON text: the root, or else an array or object with the items to append to the
    /// parent. A container that the piece starts is empty. The end of a container has no such text.
    pub(crate) fn whole_text(self) -> Option<Vec<u8>> {
        let end: &[u8] = match self.shape {
            Shape::Run(_) => b"",
            Shape::Open(_, kind) => brackets(kind)[1],
            Shape::Close(_) => return None,
        };
        let [open, close] = if self.depth == 0 { [&b""[..]; 2] } else { brackets(self.parent) };
        Some(printed(|out| {
            out.raw(open)?;
            self.print(out, true)?;
            out.raw(end)?;
            out.raw(close)
        }))
    }

    fn print(self, out: &mut Printer<'_>, is_first: bool) -> Result<(), Full> {
        match self.shape {
            Shape::Run(run) => {
                out.expect(NodeRef::Packed(run));
                let mut items = packed::Items { kind: self.parent, rest: run }.enumerate();
                items.try_for_each(|(at, (name, value))| {
                    out.begin_item(self.parent, name, is_first && at == 0)?;
                    out.value(NodeRef::Packed(value))
                })
            }
            Shape::Open(name, kind) => {
                out.begin_item(self.parent, name, is_first)?;
                out.raw(brackets(kind)[0])
            }
            Shape::Close(kind) => out.raw(brackets(kind)[1]),
        }
    }
}
