//! A JSON value in either of its forms, owned or borrowed.

use super::container::{Container, Items};
use super::dialect::Dialect;
use super::meter::{Limit, Meter};
use super::number::Number;
use super::packed::{self, BODY_BYTES_MAX, Kind, View};
use crate::engine::base::heap::allocated;

/// Bytes of packed items that are skipped in a step.
const SKIPPED_BYTES_PER_STEP: usize = 64;

/// Invariant: a value is packed whenever it can be, so its form depends only on its content.
#[derive(Clone, Debug)]
pub(super) enum Node {
    Packed(Box<[u8]>),
    Container(Box<Container>),
}

#[derive(Clone, Copy)]
pub(super) enum NodeRef<'a> {
    Packed(&'a [u8]),
    Container(&'a Container),
}

/// Whether an integer equals the float with the same value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Equality {
    ByValue,
    ByType,
}

impl Node {
    /// An array or object is empty.
    pub(crate) fn scalar(value: View<'_>) -> Self {
        let mut bytes = Vec::new();
        packed::write(&mut bytes, value);
        Self::Packed(bytes.into())
    }

    pub(crate) fn borrow(&self) -> NodeRef<'_> {
        match self {
            Self::Packed(bytes) => NodeRef::Packed(bytes),
            Self::Container(container) => NodeRef::Container(container),
        }
    }

    /// Changes the items of an array or object. A packed one is a container meanwhile.
    pub(crate) fn open<T>(&mut self, change: impl FnOnce(&mut Container) -> T) -> T {
        let mut container = match std::mem::take(self) {
            Self::Packed(bytes) => Box::new(Container::of_run(packed::Items::of(&bytes))),
            Self::Container(container) => container,
        };
        let result = change(&mut container);
        *self = container.into_node();
        result
    }

    /// Changes the last item `depth` levels below this value, if that is an array or object.
    pub(crate) fn open_last<T>(
        &mut self,
        depth: usize,
        change: impl FnOnce(&mut Container) -> Option<T>,
    ) -> Option<T> {
        let View::Container(_) = self.borrow().view() else { return None };
        self.open(|container| match depth.checked_sub(1) {
            None => change(container),
            Some(depth) => {
                let last = container.len().checked_sub(1)?;
                container.edit(last, |last| last.open_last(depth, change))
            }
        })
    }
}

/// Not a valid value: it only fills the place of one that has been moved out.
impl Default for Node {
    fn default() -> Self {
        Self::Packed(Box::default())
    }
}

impl<'a> NodeRef<'a> {
    pub(crate) fn to_node(self) -> Node {
        match self {
            Self::Packed(bytes) => Node::Packed(bytes.into()),
            Self::Container(container) => Node::Container(Box::new(container.clone())),
        }
    }

    #[inline]
    pub(crate) fn view(self) -> View<'a> {
        match self {
            Self::Packed(bytes) => packed::view(bytes),
            Self::Container(container) => View::Container(container.kind()),
        }
    }

    #[inline]
    pub(crate) fn is(self, kind: Kind) -> bool {
        self.view() == View::Container(kind)
    }

    pub(crate) fn footprint(self) -> usize {
        match self {
            Self::Packed(bytes) => allocated(bytes.len()),
            Self::Container(container) => container.footprint(),
        }
    }

    /// The number of items. A scalar has none.
    pub(crate) fn len(self) -> usize {
        match self {
            Self::Packed(bytes) => packed::Items::of(bytes).count(),
            Self::Container(container) => container.len(),
        }
    }

    #[inline]
    pub(crate) fn items(self) -> Items<'a> {
        self.items_from(0)
    }

    #[inline]
    pub(crate) fn items_from(self, position: usize) -> Items<'a> {
        match self {
            Self::Packed(bytes) => Items::of_run(packed::Items::of(bytes).skipping(position)),
            Self::Container(container) => container.items_from(position),
        }
    }

    /// The value of an item.
    pub(crate) fn at(self, position: usize) -> Option<Self> {
        self.items_from(position).next().map(|(_, value)| value)
    }

    /// The name and the value of an item that exists.
    pub(crate) fn item(self, position: usize) -> (&'a [u8], Self) {
        self.items_from(position).next().expect("invariant: in range")
    }

    /// The position and value of a member, if this is an object that has it.
    pub(crate) fn member(self, name: &[u8], meter: &Meter) -> Result<Option<(usize, Self)>, Limit> {
        if !self.is(Kind::Object) {
            return Ok(None);
        }
        meter.spend(self.seek_steps() + name.len() / 4)?;
        Ok(match self {
            Self::Packed(_) => self.items().find_member(name),
            Self::Container(container) => container.member(name),
        })
    }

    /// The work of finding one item, or of counting them.
    #[inline]
    pub(crate) fn seek_steps(self) -> usize {
        let bytes = match self {
            Self::Packed(bytes) => packed::Items::of(bytes).rest.len(),
            Self::Container(_) => BODY_BYTES_MAX,
        };
        1 + bytes / SKIPPED_BYTES_PER_STEP
    }

    /// The order of members does not matter.
    pub(crate) fn equals(
        self,
        other: NodeRef<'_>,
        how: Equality,
        dialect: Dialect,
        meter: &Meter,
    ) -> Result<bool, Limit> {
        meter.spend(1)?;
        let kind = match (self.view(), other.view()) {
            (View::Container(kind), View::Container(other)) if kind == other => kind,
            (View::Number(one), View::Number(other)) => {
                let is_integer = |number| matches!(number, Number::Integer(_));
                let is_comparable =
                    how == Equality::ByValue || is_integer(one) == is_integer(other);
                return Ok(
                    is_comparable && one.compare(other, dialect).is_some_and(|it| it.is_eq())
                );
            }
            (View::String(one), View::String(other)) => {
                meter.spend(one.len().min(other.len()) / SKIPPED_BYTES_PER_STEP)?;
                return Ok(one == other);
            }
            (one, other) => return Ok(one == other),
        };
        meter.spend(self.seek_steps() + other.seek_steps())?;
        if self.len() != other.len() {
            return Ok(false);
        }
        for ((name, value), (_, element)) in self.items().zip(other.items()) {
            let counterpart = match kind {
                Kind::Array => Some(element),
                Kind::Object => other.member(name, meter)?.map(|(_, value)| value),
            };
            if !counterpart.map_or(Ok(false), |it| value.equals(it, how, dialect, meter))? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
