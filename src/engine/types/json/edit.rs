//! Changes to a document. Each has an inverse, with which a command that fails halfway or a script
//! that is rolled back restores the document.

use std::mem;
use std::ops::Range;

use smallvec::SmallVec;

use super::container::Container;
use super::dialect::Dialect;
use super::meter::{Limit, Meter};
use super::node::{Node, NodeRef};
use super::packed::{Kind, View};
use super::path::Step;
use super::{DEPTH_MAX, DOCUMENT_BYTES_MAX, Form, Json};

/// The steps to rewrite the block on one level, in addition to searching it.
const LEVEL_STEPS: usize = 8;

/// Bytes that are copied in a step. Each block of a copied container is an allocation.
const COPIED_BYTES_PER_STEP: usize = 128;

/// The memory of an inverse, in addition to its place and to the old value.
const INVERSE_BYTES: usize = 320;

/// The positions of the items that lead to a value. They hold until an item on the way is moved.
#[derive(Clone, Default)]
pub(super) struct Place {
    positions: SmallVec<[u32; 4]>,
    /// The work of getting there to make a change.
    steps: usize,
    /// In a [draft](Editor::draft), the levels of the document above its root.
    levels_above: usize,
}

impl Place {
    pub(crate) fn depth(&self) -> usize {
        self.levels_above + self.positions.len()
    }

    /// The place of an item of the value `parent`, which is here.
    pub(crate) fn enter(mut self, parent: NodeRef<'_>, position: usize, name: &[u8]) -> Self {
        self.positions.push(position as u32);
        self.steps += LEVEL_STEPS + parent.seek_steps() + name.len() / COPIED_BYTES_PER_STEP;
        self
    }
}

/// Checks that a value with `levels` of nesting may be `depth` levels below the root.
pub(super) fn check_depth(depth: usize, levels: usize) -> Result<(), Limit> {
    if depth + levels <= DEPTH_MAX { Ok(()) } else { Err(Limit::Depth) }
}

pub(super) struct Edit {
    place: Place,
    change: Change,
}

enum Change {
    Replace(Node),
    Splice(Range<usize>, Container),
    InsertMember(usize, Container),
    RemoveMember(usize),
}

impl Edit {
    /// Returns the inverse.
    pub(crate) fn apply(self, root: &mut Node) -> Self {
        let change = self.change.apply(root, &self.place.positions);
        Self { place: self.place, change }
    }

    fn footprint(&self) -> usize {
        match &self.change {
            Change::Replace(value) => value.borrow().footprint(),
            Change::Splice(_, items) | Change::InsertMember(_, items) => items.footprint(),
            Change::RemoveMember(_) => 0,
        }
    }
}

impl Change {
    fn apply(self, node: &mut Node, positions: &[u32]) -> Self {
        if let [position, rest @ ..] = positions {
            return node.open(|it| it.edit(*position as usize, |item| self.apply(item, rest)));
        }
        match self {
            Self::Replace(value) => Self::Replace(mem::replace(node, value)),
            Self::Splice(range, new) => {
                let added = range.start..range.start + new.len();
                Self::Splice(added, node.open(|array| array.splice(range, new)))
            }
            Self::InsertMember(position, member) => {
                node.open(|object| object.insert_member(position, member));
                Self::RemoveMember(position)
            }
            Self::RemoveMember(position) => {
                Self::InsertMember(position, node.open(|object| object.remove_member(position)))
            }
        }
    }
}

/// Makes the changes of one command, within its limits.
pub(super) struct Editor<'a> {
    document: &'a mut Json,
    pub(crate) meter: &'a Meter,
    inverses: SmallVec<[Edit; 1]>,
    is_touched: bool,
    is_draft: bool,
}

impl<'a> Editor<'a> {
    fn new(document: &'a mut Json, meter: &'a Meter) -> Self {
        Self { document, meter, inverses: SmallVec::new(), is_touched: false, is_draft: false }
    }

    /// Changes a value that is to be stored `depth` levels below a root. It is dropped if `edit`
    /// fails, so no inverses are kept.
    pub(crate) fn draft<E>(
        value: Node,
        depth: usize,
        meter: &Meter,
        edit: impl FnOnce(&mut Editor<'_>, &Place) -> Result<(), E>,
    ) -> Result<Node, E> {
        let mut draft = Json::new(value);
        let place = Place { levels_above: depth, ..Place::default() };
        edit(&mut Editor { is_draft: true, ..Editor::new(&mut draft, meter) }, &place)?;
        Ok(draft.into_root())
    }

    /// Keeps the changes only if `edit` succeeds. Also returns whether there were any.
    pub(crate) fn run<T, E>(
        document: &'a mut Json,
        meter: &'a Meter,
        edit: impl FnOnce(&mut Self) -> Result<T, E>,
    ) -> Result<(T, bool), E> {
        let mut editor = Self::new(document, meter);
        let result = edit(&mut editor);
        let Self { document, inverses, is_touched, .. } = editor;
        let has_changed = !inverses.is_empty();
        match &mut document.0 {
            _ if result.is_err() => document.revert(inverses.into_iter()),
            Form::Tree(tree) if has_changed && tree.undo_log.is_on() => {
                let bytes = inverses.iter().map(|it| INVERSE_BYTES + it.footprint()).sum();
                tree.undo_log.note(bytes, |document| document.revert(inverses.into_iter()));
            }
            _ => {}
        }
        result.map(|value| (value, has_changed || is_touched))
    }

    /// Finds out whether `edit` would succeed, and reverts its changes.
    pub(crate) fn rehearse<T, E>(
        document: &'a mut Json,
        meter: &'a Meter,
        edit: impl FnOnce(&mut Self) -> Result<T, E>,
    ) -> Result<T, E> {
        let mut editor = Self::new(document, meter);
        let result = edit(&mut editor);
        editor.document.revert(editor.inverses.into_iter());
        result
    }

    /// Makes the command count as a change, even if it makes none.
    pub(crate) fn touch(&mut self) {
        self.is_touched = true;
    }

    pub(crate) fn root(&self) -> NodeRef<'_> {
        self.document.root()
    }

    /// The value at an address, unless an earlier change has removed it.
    pub(crate) fn find(
        &self,
        address: &[Step],
        dialect: Dialect,
    ) -> Result<Option<(Place, NodeRef<'_>)>, Limit> {
        let (mut place, mut value) = (Place::default(), self.root());
        for step in address {
            // RedisJSON keeps addresses as text, so an index also finds a member, and the reverse.
            let converted = matches!(dialect, Dialect::RedisJson(_)).then(|| step.converted(value));
            let converted = converted.flatten();
            let (name, found) = match converted.as_ref().unwrap_or(step) {
                Step::Name(name) => (&name[..], value.member(name, self.meter)?),
                Step::Index(_) if !value.is(Kind::Array) => return Ok(None),
                Step::Index(index) => {
                    self.meter.spend(value.seek_steps())?;
                    (&[][..], value.at(*index).map(|element| (*index, element)))
                }
            };
            let Some((position, item)) = found else { return Ok(None) };
            (place, value) = (place.enter(value, position, name), item);
        }
        Ok(Some((place, value)))
    }

    /// The value at a place.
    pub(crate) fn at(&self, place: &Place) -> NodeRef<'_> {
        let mut positions = place.positions.iter();
        let found = positions.try_fold(self.root(), |value, at| value.at(*at as usize));
        found.expect("invariant: the place holds")
    }

    /// Like [`Editor::at`], but charges for getting there.
    pub(crate) fn seek(&self, place: &Place) -> Result<NodeRef<'_>, Limit> {
        self.meter.spend(place.steps / 2).map(|()| self.at(place))
    }

    /// The place of a member of the object at `place`.
    pub(crate) fn member(&self, place: &Place, name: &[u8]) -> Result<Option<Place>, Limit> {
        let object = self.seek(place)?;
        let found = object.member(name, self.meter)?;
        Ok(found.map(|(position, _)| place.clone().enter(object, position, name)))
    }

    /// Charges for a copy of a value, and makes it.
    pub(crate) fn copy(&self, value: NodeRef<'_>) -> Result<Node, Limit> {
        charge_copy(value.footprint(), self.meter)?;
        Ok(value.to_node())
    }

    fn apply(&mut self, place: Place, change: Change) -> Result<(), Limit> {
        let old = self.at(&place);
        match (&change, old) {
            // The old value, which may be a long string, is copied out of its block.
            (Change::Replace(_), NodeRef::Packed(old)) if !place.positions.is_empty() => {
                charge_copy(old.len(), self.meter)?;
            }
            (Change::InsertMember(..) | Change::RemoveMember(_), NodeRef::Container(object)) => {
                self.meter.spend(object.rehashed_bytes() / COPIED_BYTES_PER_STEP)?;
            }
            _ => {}
        }
        let levels = usize::from(!matches!(change, Change::Replace(_)));
        if self.is_draft {
            self.meter.spend(1 + place.steps + levels * (LEVEL_STEPS + 4 * old.seek_steps()))?;
        } else {
            self.meter.spend(1 + place.steps + levels * 4 * LEVEL_STEPS)?;
            let bytes = INVERSE_BYTES + 8 * place.depth();
            self.meter.allocate(bytes)?;
            self.meter.inverse_bytes.update(|it| it + bytes);
        }
        let edit = Edit { place, change };
        // The new value is paid for, but the levels above it may turn into containers.
        let paid_bytes = self.root().footprint() + edit.footprint();
        let inverse = self.document.apply(edit);
        if !self.is_draft {
            self.inverses.push(inverse);
        }
        match self.root().footprint() {
            bytes @ ..=DOCUMENT_BYTES_MAX => self.meter.allocate(bytes.saturating_sub(paid_bytes)),
            _ => Err(Limit::DocumentSize),
        }
    }

    pub(crate) fn replace(&mut self, place: Place, value: Node) -> Result<(), Limit> {
        self.apply(place, Change::Replace(value))
    }

    /// Precondition: there is an array at the place, and it has the range.
    pub(crate) fn splice(
        &mut self,
        place: Place,
        range: Range<usize>,
        new: Container,
    ) -> Result<(), Limit> {
        // The parts after the range are renumbered. Each has an element, and about a kilobyte.
        let array = self.at(&place);
        self.meter.spend((array.len() - range.end).min(array.footprint() >> 10) / 64)?;
        self.apply(place, Change::Splice(range, new))
    }

    /// Removes the element or member at a place, which must not be the root.
    pub(crate) fn remove(&mut self, mut place: Place) -> Result<(), Limit> {
        let position = place.positions.pop().expect("invariant: not the root") as usize;
        match self.at(&place).is(Kind::Array) {
            true => self.splice(place, position..position + 1, Container::new(Kind::Array)),
            false => self.apply(place, Change::RemoveMember(position)),
        }
    }

    /// Precondition: there is an object at the place, and it has no member of that name.
    pub(crate) fn add_member(
        &mut self,
        place: Place,
        name: &[u8],
        value: Node,
    ) -> Result<(), Limit> {
        charge_copy(name.len(), self.meter)?;
        let position = self.at(&place).len();
        let member = Container::of_item(Kind::Object, name, value);
        self.apply(place, Change::InsertMember(position, member))
    }

    /// Applies a merge patch (RFC 7396).
    pub(crate) fn merge(&mut self, place: &Place, patch: NodeRef<'_>) -> Result<(), Limit> {
        self.meter.spend(1 + place.steps / 2)?;
        if !patch.is(Kind::Object) || !self.at(place).is(Kind::Object) {
            if !self.removes_members(patch)? {
                return self.replace(place.clone(), self.copy(patch)?);
            }
            self.replace(place.clone(), Node::scalar(View::Container(Kind::Object)))?;
        }
        for (name, patch) in patch.items() {
            match (self.member(place, name)?, patch.view()) {
                (Some(member), View::Null) => self.remove(member)?,
                (Some(member), _) => self.merge(&member, patch)?,
                (None, View::Null) => {}
                (None, _) if !self.removes_members(patch)? => {
                    self.add_member(place.clone(), name, self.copy(patch)?)?;
                }
                (None, _) => {
                    self.add_member(place.clone(), name, Node::scalar(View::Null))?;
                    let member = self.member(place, name)?.expect("invariant: just added");
                    self.merge(&member, patch)?;
                }
            }
        }
        Ok(())
    }

    /// Whether a patch has null members, without which it can simply be copied into an empty place.
    fn removes_members(&self, patch: NodeRef<'_>) -> Result<bool, Limit> {
        for (_, value) in patch.items().take_while(|_| patch.is(Kind::Object)) {
            self.meter.spend(1)?;
            if value.view() == View::Null || self.removes_members(value)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

pub(super) fn charge_copy(bytes: usize, meter: &Meter) -> Result<(), Limit> {
    meter.spend(1 + bytes / COPIED_BYTES_PER_STEP)?;
    meter.allocate(bytes)
}
