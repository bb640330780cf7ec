//! JSON documents, as in the RedisJSON module.
//!
//! A value of up to 2 KiB is one block in the `packed` encoding. A larger array or object is a
//! `container`: a directory of such blocks and of further containers. A change therefore rewrites
//! at most one block on each level, whatever the size of the document.

mod append;
mod build;
mod bulk;
mod cbor;
pub(in crate::engine) mod commands;
mod container;
mod data_type;
pub(crate) mod dialect;
mod edit;
mod long_strings;
mod meter;
mod node;
mod number;
mod packed;
mod parse;
pub(in crate::engine) mod part;
mod path;
mod pieces;
mod print;
#[cfg(test)]
mod tests;

use std::mem;

use self::edit::Edit;
use self::node::{Node, NodeRef};
use super::containers::undo_log::UndoLog;
use crate::engine::base::heap::allocated;

/// The deepest nesting of arrays and objects, as in RedisJSON.
const DEPTH_MAX: usize = 127;

/// The largest footprint of a document. Its text is at most six times as long, and has to fit in
/// one RDB string.
const DOCUMENT_BYTES_MAX: usize = 64 << 20;

/// The heap bytes of a [`Tree`].
const TREE_BYTES: usize = 32;

#[derive(Clone, Debug)]
pub struct Json(Form);

#[derive(Clone, Debug)]
enum Form {
    Packed(Box<[u8]>),
    /// Invariant: the root is a container, or the undo log is on.
    Tree(Box<Tree>),
}

#[derive(Clone, Debug, Default)]
struct Tree {
    root: Node,
    undo_log: UndoLog<Json>,
}

impl Json {
    fn new(root: Node) -> Self {
        Self(match root {
            Node::Packed(bytes) => Form::Packed(bytes),
            root => Form::Tree(Box::new(Tree { root, undo_log: UndoLog::default() })),
        })
    }

    fn into_root(self) -> Node {
        match self.0 {
            Form::Packed(bytes) => Node::Packed(bytes),
            Form::Tree(tree) => tree.root,
        }
    }

    fn root(&self) -> NodeRef<'_> {
        match &self.0 {
            Form::Packed(bytes) => NodeRef::Packed(bytes),
            Form::Tree(tree) => tree.root.borrow(),
        }
    }

    fn footprint(&self) -> usize {
        match self.root() {
            NodeRef::Packed(bytes) => allocated(bytes.len()),
            NodeRef::Container(container) => TREE_BYTES + container.footprint(),
        }
    }

    fn change_root<T>(&mut self, change: impl FnOnce(&mut Node) -> T) -> T {
        let mut root = match &mut self.0 {
            Form::Tree(tree) if tree.undo_log.is_on() => return change(&mut tree.root),
            Form::Tree(tree) => mem::take(&mut tree.root),
            Form::Packed(bytes) => Node::Packed(mem::take(bytes)),
        };
        let result = change(&mut root);
        *self = Self::new(root);
        result
    }

    /// Makes a change, and returns the one that reverts it.
    fn apply(&mut self, edit: Edit) -> Edit {
        self.change_root(|root| edit.apply(root))
    }

    /// Takes the results of [`Json::apply`] in the order in which they were returned.
    fn revert(&mut self, inverses: impl DoubleEndedIterator<Item = Edit>) {
        inverses.rev().for_each(|inverse| drop(self.apply(inverse)));
    }
}

impl Default for Json {
    fn default() -> Self {
        Self::new(Node::scalar(packed::View::Null))
    }
}
