//! Finds the values that a path selects, in document order.

use std::cell::RefCell;

use smallvec::SmallVec;

use super::filter::Patterns;
use super::{Address, Path, Segment, Step};
use crate::engine::base::error::CommandError;
use crate::engine::types::json::meter::Meter;
use crate::engine::types::json::node::NodeRef;
use crate::engine::types::json::packed::Kind;

/// The steps to store a selected value's address, and later to sort it, for each of its levels.
const ADDRESS_STEPS: usize = 4;

/// `Ok(true)` ends the search.
pub(super) type Found = Result<bool, CommandError>;

/// The items that the search has entered, innermost first.
#[derive(Clone, Copy)]
pub(super) enum Trail<'t> {
    Root,
    Member(&'t Trail<'t>, &'t [u8]),
    Element(&'t Trail<'t>, usize),
}

impl Trail<'_> {
    fn address(&self, meter: &Meter) -> Result<Address, CommandError> {
        let (mut address, mut trail) = (Vec::new(), self);
        meter.allocate(2 * size_of::<Step>())?;
        while let Self::Member(outer, _) | Self::Element(outer, _) = trail {
            let name: &[u8] = if let Self::Member(_, name) = trail { name } else { &[] };
            meter.spend(ADDRESS_STEPS + name.len() / 8)?;
            meter.allocate(2 * size_of::<Step>() + name.len())?;
            address.push(match trail {
                Self::Element(_, index) => Step::Index(*index),
                _ => Step::Name(name.into()),
            });
            trail = outer;
        }
        address.reverse();
        Ok(address)
    }
}

impl Path<'_> {
    /// For a legacy path, only the first value.
    pub fn values<'d>(
        &self,
        root: NodeRef<'d>,
        meter: &Meter,
    ) -> Result<SmallVec<[NodeRef<'d>; 1]>, CommandError> {
        self.values_up_to(if self.is_legacy { 1 } else { usize::MAX }, root, meter)
    }

    pub fn values_up_to<'d>(
        &self,
        count: usize,
        root: NodeRef<'d>,
        meter: &Meter,
    ) -> Result<SmallVec<[NodeRef<'d>; 1]>, CommandError> {
        let mut values = SmallVec::new();
        search(&self.segments, root, meter, &mut |_, value| {
            meter.allocate(2 * size_of::<NodeRef<'_>>())?;
            values.push(value);
            Ok(values.len() == count)
        })?;
        Ok(values)
    }

    /// The address of each value, or `None` if the value is not wanted.
    pub fn locate(
        &self,
        root: NodeRef<'_>,
        meter: &Meter,
        is_wanted: impl Fn(NodeRef<'_>) -> bool,
    ) -> Result<Vec<Option<Address>>, CommandError> {
        let mut addresses = Vec::new();
        search(&self.segments, root, meter, &mut |trail, value| {
            meter.allocate(4 * size_of::<Address>())?;
            addresses.push(is_wanted(value).then(|| trail.address(meter)).transpose()?);
            Ok(false)
        })?;
        Ok(addresses)
    }

    /// The address of the value that all segments but the last select. Precondition: the path has a
    /// [`Path::leaf`].
    pub fn parent(
        &self,
        root: NodeRef<'_>,
        meter: &Meter,
    ) -> Result<Option<Address>, CommandError> {
        let mut address = None;
        search(&self.segments[..self.segments.len() - 1], root, meter, &mut |trail, _| {
            address = Some(trail.address(meter)?);
            Ok(true)
        })?;
        Ok(address)
    }
}

/// Receives the selected values.
pub(super) type Visit<'v, 'd> = dyn FnMut(&Trail<'_>, NodeRef<'d>) -> Found + 'v;

fn search<'d>(
    segments: &[Segment<'_>],
    root: NodeRef<'d>,
    meter: &Meter,
    visit: &mut Visit<'_, 'd>,
) -> Found {
    Search { root, meter, patterns: &RefCell::default() }.select(
        segments,
        &Trail::Root,
        root,
        visit,
    )
}

#[derive(Clone, Copy)]
pub(super) struct Search<'s, 'd> {
    /// What `$` means in a filter.
    pub root: NodeRef<'d>,
    pub meter: &'s Meter,
    pub patterns: &'s RefCell<Patterns>,
}

impl<'d> Search<'_, 'd> {
    pub fn select(
        &self,
        segments: &[Segment<'_>],
        trail: &Trail<'_>,
        value: NodeRef<'d>,
        visit: &mut Visit<'_, 'd>,
    ) -> Found {
        self.meter.spend(1)?;
        let [segment, rest @ ..] = segments else { return visit(trail, value) };
        let mut enter = |trail: &Trail<'_>, item| self.select(rest, trail, item, visit);
        match segment {
            Segment::Names(_) if !value.is(Kind::Object) => Ok(false),
            Segment::Names(names) => any(names, |name| {
                let member = value.member(name.as_bytes(), self.meter)?;
                let trail = Trail::Member(trail, name.as_bytes());
                member.map_or(Ok(false), |(_, member)| enter(&trail, member))
            }),
            Segment::Indexes(_) | Segment::Slice { .. } if !value.is(Kind::Array) => Ok(false),
            Segment::Indexes(indexes) => any(indexes, |index| {
                self.meter.spend(value.seek_steps())?;
                let index = from_front(*index, value);
                value.at(index).map_or(Ok(false), |it| enter(&Trail::Element(trail, index), it))
            }),
            Segment::Slice { start, end, step } => {
                self.meter.spend(2 * value.seek_steps())?;
                let (start, end) = (from_front(*start, value), from_front(*end, value));
                any((start..end).zip(value.items_from(start)), |(index, (_, element))| {
                    self.meter.spend(1)?;
                    let is_selected = (index - start).is_multiple_of(*step);
                    Ok(is_selected && enter(&Trail::Element(trail, index), element)?)
                })
            }
            Segment::Children => any_item(trail, value, enter),
            Segment::Descendants => Ok(enter(trail, value)?
                || any_item(trail, value, |trail, it| self.select(segments, trail, it, visit))?),
            Segment::Filter(filter) => any_item(trail, value, |trail, item| {
                Ok(self.passes(filter, item)? && enter(trail, item)?)
            }),
        }
    }
}

/// As in RedisJSON, an index before the start of the array means its first element.
fn from_front(index: i64, array: NodeRef<'_>) -> usize {
    let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
    if index < 0 { array.len().saturating_sub(distance) } else { distance }
}

pub(super) fn any<T>(
    items: impl IntoIterator<Item = T>,
    mut test: impl FnMut(T) -> Found,
) -> Found {
    for item in items {
        if test(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn any_item<'d>(
    trail: &Trail<'_>,
    value: NodeRef<'d>,
    mut test: impl FnMut(&Trail<'_>, NodeRef<'d>) -> Found,
) -> Found {
    let is_array = value.is(Kind::Array);
    any(value.items().enumerate(), |(index, (name, item))| match is_array {
        true => test(&Trail::Element(trail, index), item),
        false => test(&Trail::Member(trail, name), item),
    })
}
