//! The values that a path selects, as a tree of positions that a bulk edit follows.

use smallvec::SmallVec;

use super::select::Trail;
use super::{Address, Path, Step, name_order};
use crate::engine::base::error::CommandError;
use crate::engine::types::json::meter::{Limit, Meter};
use crate::engine::types::json::node::NodeRef;
use crate::engine::types::json::packed::Kind;

/// An entry in a vector that grows by doubling, and its [`Visit`].
const ENTRY_BYTES: usize = 32;

/// The number of an entry that only leads to matches.
const INNER: u32 = u32::MAX;

/// An item that the search has entered. If it is not a match, its first child is the next entry.
struct Entry {
    position: u32,
    /// The next sibling, or 0.
    next: u32,
    /// Which of the selected values it is.
    number: u32,
}

/// An item's position in the high half, and an entry for it in the low half. A search can enter an
/// item more than once, so a value is represented by a slice of these.
pub(in crate::engine::types::json) type Visit = u64;

#[derive(Default)]
pub(in crate::engine::types::json) struct Matches {
    entries: Vec<Entry>,
    pub(crate) selected: usize,
    /// How many of the selected values are in the tree.
    pub(crate) wanted: usize,
}

/// The items of a value that are matches or lead to some.
pub(in crate::engine::types::json) struct Children(SmallVec<[Visit; 4]>);

impl Children {
    /// The position and the visits of each, in document order.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (usize, &[Visit])> {
        let items = self.0.chunk_by(|one, other| one >> 32 == other >> 32);
        items.map(|visits| ((visits[0] >> 32) as usize, visits))
    }
}

impl Path<'_> {
    /// `is_wanted` also learns whether the value is an element of an array.
    pub(crate) fn matches(
        &self,
        root: NodeRef<'_>,
        meter: &Meter,
        is_wanted: &mut dyn FnMut(NodeRef<'_>, bool) -> bool,
    ) -> Result<Matches, CommandError> {
        let mut matches = Matches::default();
        self.search(&self.segments, root, meter, &mut |trail, value| {
            if is_wanted(value, trail.name.is_none()) {
                matches.add(trail, narrow(matches.selected)?, meter)?;
                matches.wanted += 1;
            }
            matches.selected += 1;
            Ok(false)
        })?;
        Ok(matches)
    }
}

fn narrow(count: usize) -> Result<u32, Limit> {
    u32::try_from(count).ok().filter(|it| *it != INNER).ok_or(Limit::Memory)
}

impl Matches {
    fn add(&mut self, trail: &Trail<'_>, number: u32, meter: &Meter) -> Result<(), Limit> {
        if let Some(outer) = trail.outer {
            if outer.last_child.get() == 0 {
                self.add(outer, INNER, meter)?;
            }
            let new = narrow(self.entries.len())?;
            if let previous @ 1.. = outer.last_child.replace(new) {
                self.entries[previous as usize].next = new;
            }
        }
        meter.allocate(ENTRY_BYTES)?;
        self.entries.push(Entry { position: trail.position as u32, next: 0, number });
        Ok(())
    }

    pub(crate) fn root(&self) -> &'static [Visit] {
        if self.entries.is_empty() { &[] } else { &[0] }
    }

    /// The numbers under which the value itself is selected.
    pub(crate) fn numbers(&self, value: &[Visit]) -> impl Iterator<Item = usize> {
        let numbers = value.iter().map(|visit| self.entries[*visit as u32 as usize].number);
        numbers.filter(|it| *it != INNER).map(|it| it as usize)
    }

    pub(crate) fn children(&self, value: &[Visit], meter: &Meter) -> Result<Children, Limit> {
        let entry = |at: u32| &self.entries[at as usize];
        let parents = value.iter().map(|it| *it as u32).filter(|it| entry(*it).number == INNER);
        let children = parents.flat_map(|parent| {
            std::iter::successors(Some(parent + 1), |it| Some(entry(*it).next).filter(|it| *it > 0))
        });
        let mut visits = SmallVec::with_capacity(children.clone().count());
        children.for_each(|it| visits.push(u64::from(entry(it).position) << 32 | u64::from(it)));
        if !visits.is_sorted() {
            meter.spend(visits.len())?;
            visits.sort_unstable();
        }
        Ok(Children(visits))
    }

    /// The address of the innermost value that is or contains every match, and whether it is one.
    pub(crate) fn enclosing(
        &self,
        root: NodeRef<'_>,
        meter: &Meter,
    ) -> Result<(Address, bool), Limit> {
        let (mut address, mut value, mut visits) = (Address::new(), root, self.root().to_vec());
        while self.numbers(&visits).next().is_none() {
            let children = self.children(&visits, meter)?;
            let mut children = children.iter();
            let (Some((position, only)), None) = (children.next(), children.next()) else {
                return Ok((address, false));
            };
            let (name, item) = value.item(position);
            meter.spend(value.seek_steps() + name.len() / 8)?;
            meter.allocate(name.len())?;
            let is_element = value.is(Kind::Array);
            address.push(if is_element { Step::Index(position) } else { Step::Name(name.into()) });
            (value, visits) = (item, only.to_vec());
        }
        Ok((address, true))
    }

    /// The number of the last match in the order of [`super::inner_first`].
    pub(crate) fn outermost(
        &self,
        value: NodeRef<'_>,
        visits: &[Visit],
        meter: &Meter,
    ) -> Result<Option<usize>, Limit> {
        if let Some(number) = self.numbers(visits).last() {
            return Ok(Some(number));
        }
        let (children, mut last) = (self.children(visits, meter)?, None);
        let candidates = if value.is(Kind::Array) { 1 } else { usize::MAX };
        for (position, visits) in children.iter().take(candidates) {
            let (name, item) = value.item(position);
            meter.spend(value.seek_steps() + name.len() / 8)?;
            if last.is_none_or(|(order, _, _)| order < name_order(name)) {
                last = Some((name_order(name), item, visits));
            }
        }
        last.map_or(Ok(None), |(_, item, visits)| self.outermost(item, visits, meter))
    }
}
