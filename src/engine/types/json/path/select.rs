//! Finds the values that a path selects.

use std::cell::{Cell, RefCell};

use smallvec::SmallVec;

use super::filter::Filter;
use super::regex::Patterns;
use super::{Address, Path, Segment, Step};
use crate::engine::base::error::CommandError;
use crate::engine::types::json::dialect::{Dialect, Fix};
use crate::engine::types::json::meter::Meter;
use crate::engine::types::json::node::NodeRef;
use crate::engine::types::json::packed::{Kind, View};

/// The steps to store a selected value's address, and later to sort it, for each of its levels.
const ADDRESS_STEPS: usize = 4;

/// Packed elements can only be read forwards, so a backward slice reads this many at a time.
const WINDOW_LEN: usize = 256;

/// `Ok(true)` ends the search.
pub(super) type Found = Result<bool, CommandError>;

/// The items that the search has entered, innermost first.
#[derive(Default)]
pub(super) struct Trail<'t> {
    /// `None` at the root.
    pub(crate) outer: Option<&'t Trail<'t>>,
    /// Only a member has one.
    pub(crate) name: Option<&'t [u8]>,
    pub(crate) position: usize,
    /// For [`super::Matches`]: the last entry that it has made for an item of this value, or 0.
    pub(crate) last_child: Cell<u32>,
}

impl<'t> Trail<'t> {
    fn enter(&'t self, name: Option<&'t [u8]>, position: usize) -> Self {
        Self { outer: Some(self), name, position, last_child: Cell::new(0) }
    }

    fn address(&self, meter: &Meter) -> Result<Address, CommandError> {
        let (mut address, mut trail) = (Vec::new(), self);
        meter.allocate(2 * size_of::<Step>())?;
        while let Some(outer) = trail.outer {
            let name = trail.name.unwrap_or_default();
            meter.spend(ADDRESS_STEPS + name.len() / 8)?;
            meter.allocate(2 * size_of::<Step>() + name.len())?;
            address
                .push(trail.name.map_or(Step::Index(trail.position), |it| Step::Name(it.into())));
            trail = outer;
        }
        address.reverse();
        Ok(address)
    }
}

impl Path<'_> {
    /// For a legacy path, only the first value.
    pub(crate) fn values<'d>(
        &self,
        root: NodeRef<'d>,
        meter: &Meter,
    ) -> Result<SmallVec<[NodeRef<'d>; 1]>, CommandError> {
        self.values_up_to(if self.is_legacy { 1 } else { usize::MAX }, root, meter)
    }

    pub(crate) fn values_up_to<'d>(
        &self,
        count: usize,
        root: NodeRef<'d>,
        meter: &Meter,
    ) -> Result<SmallVec<[NodeRef<'d>; 1]>, CommandError> {
        let mut values = SmallVec::new();
        self.search(&self.segments, root, meter, &mut |_, value| {
            meter.allocate(2 * size_of::<NodeRef<'_>>())?;
            values.push(value);
            Ok(values.len() == count)
        })?;
        Ok(values)
    }

    /// The address of each value, or `None` if the value is not wanted.
    pub(crate) fn locate(
        &self,
        root: NodeRef<'_>,
        meter: &Meter,
        is_wanted: impl Fn(NodeRef<'_>) -> bool,
    ) -> Result<Vec<Option<Address>>, CommandError> {
        let mut addresses = Vec::new();
        self.search(&self.segments, root, meter, &mut |trail, value| {
            meter.allocate(4 * size_of::<Address>())?;
            addresses.push(is_wanted(value).then(|| trail.address(meter)).transpose()?);
            Ok(false)
        })?;
        Ok(addresses)
    }

    /// The addresses of the values that all segments but the last select. Precondition: the path is
    /// not the root.
    pub(crate) fn parents(
        &self,
        root: NodeRef<'_>,
        meter: &Meter,
    ) -> Result<Vec<Address>, CommandError> {
        let mut addresses = Vec::new();
        self.search(&self.segments[..self.segments.len() - 1], root, meter, &mut |trail, _| {
            addresses.push(trail.address(meter)?);
            Ok(false)
        })?;
        Ok(addresses)
    }

    /// Whether one of the names at the end of the path is missing from an object that it reaches.
    pub(crate) fn lacks_member(
        &self,
        root: NodeRef<'_>,
        ignores_last: bool,
        meter: &Meter,
    ) -> Result<bool, CommandError> {
        for (at, segment) in self.segments.iter().enumerate().rev().skip(ignores_last.into()) {
            let Segment::Names(names) = segment else { break };
            for name in names {
                if self.search(&self.segments[..at], root, meter, &mut |_, it| {
                    Ok(it.is(Kind::Object) && it.member(name.as_bytes(), meter)?.is_none())
                })? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    pub(super) fn search<'d>(
        &self,
        segments: &[Segment<'_>],
        root: NodeRef<'d>,
        meter: &Meter,
        visit: &mut Visit<'_, 'd>,
    ) -> Found {
        let (dialect, patterns) = (self.dialect, &RefCell::default());
        let search = Search { root, dialect, is_in_filter: false, meter, patterns };
        search.select(segments, &Trail::default(), root, visit)
    }
}

/// Receives the selected values.
pub(super) type Visit<'v, 'd> = dyn FnMut(&Trail<'_>, NodeRef<'d>) -> Found + 'v;

#[derive(Clone, Copy)]
pub(super) struct Search<'s, 'd> {
    /// What `$` means in a filter.
    pub(crate) root: NodeRef<'d>,
    pub(crate) dialect: Dialect,
    pub(crate) is_in_filter: bool,
    pub(crate) meter: &'s Meter,
    pub(crate) patterns: &'s RefCell<Option<Patterns>>,
}

impl<'d> Search<'_, 'd> {
    pub(crate) fn select(
        &self,
        segments: &[Segment<'_>],
        trail: &Trail<'_>,
        value: NodeRef<'d>,
        visit: &mut Visit<'_, 'd>,
    ) -> Found {
        self.meter.spend(1)?;
        let [segment, rest @ ..] = segments else { return visit(trail, value) };
        let mut enter = |trail: &Trail<'_>, item| self.select(rest, trail, item, visit);
        Ok(self.apply(segment, trail, value, &mut enter)?
            || matches!(segment, Segment::Descendants)
                && any_item(trail, value, |trail, it| self.select(segments, trail, it, visit))?)
    }

    /// Passes on what one segment selects.
    fn apply(
        &self,
        segment: &Segment<'_>,
        trail: &Trail<'_>,
        value: NodeRef<'d>,
        enter: &mut Visit<'_, 'd>,
    ) -> Found {
        match segment {
            Segment::Names(_) if !value.is(Kind::Object) => Ok(false),
            Segment::Names(names) => any(names, |name| self.member(name, trail, value, enter)),
            Segment::Indexes(_) | Segment::Slice { .. } if !value.is(Kind::Array) => Ok(false),
            Segment::Indexes(indexes) => any(indexes, |index| {
                self.meter.spend(value.seek_steps())?;
                let at = from_front(*index, value);
                // In RedisJSON, an index before the start means the first element.
                let is_before = at == 0 && *index < 0 && index.unsigned_abs() > value.len() as u64;
                let element = value.at(at).filter(|_| !is_before || self.dialect.is_like_redis());
                element.map_or(Ok(false), |it| enter(&trail.enter(None, at), it))
            }),
            Segment::Slice { start, end, step } => {
                self.slice([*start, *end, *step], value, |at, it| enter(&trail.enter(None, at), it))
            }
            Segment::Children => any_item(trail, value, enter),
            Segment::Descendants => enter(trail, value),
            Segment::Filter(filter) => self.filter(filter, trail, value, enter),
            Segment::Union(selectors) => any(selectors, |selector| {
                self.meter.spend(1)?;
                self.apply(selector, trail, value, enter)
            }),
        }
    }

    fn member(
        &self,
        name: &str,
        trail: &Trail<'_>,
        object: NodeRef<'d>,
        enter: &mut Visit<'_, 'd>,
    ) -> Found {
        let member = object.member(name.as_bytes(), self.meter)?;
        member.map_or(Ok(false), |(at, it)| enter(&trail.enter(Some(name.as_bytes()), at), it))
    }

    fn slice(
        &self,
        [start, end, step]: [i64; 3],
        array: NodeRef<'d>,
        mut enter: impl FnMut(usize, NodeRef<'d>) -> Found,
    ) -> Found {
        self.meter.spend(2 * array.seek_steps())?;
        let mut consider = |first: usize, index: usize, element| {
            self.meter.spend(1)?;
            let is_selected = (index.abs_diff(first) as u64).is_multiple_of(step.unsigned_abs());
            Ok(is_selected && enter(index, element)?)
        };
        if step >= 0 {
            let (start, end) = (from_front(start, array), from_front(end, array));
            let elements = (start..end).zip(array.items_from(start));
            return Ok(step > 0 && any(elements, |(index, (_, it))| consider(start, index, it))?);
        }
        let len = array.len() as i64;
        let after = |it: i64| (if it < 0 { it + len } else { it }.clamp(-1, len - 1) + 1) as usize;
        let (low, high) = (after(end), after(start));
        any((low..high).step_by(WINDOW_LEN).rev(), |from| {
            let window = (from..high).zip(array.items_from(from).map(|(_, it)| it));
            let window: Vec<_> = window.take(WINDOW_LEN).collect();
            self.meter.spend(array.seek_steps())?;
            any(window.into_iter().rev(), |(index, it)| consider(high - 1, index, it))
        })
    }

    fn filter(
        &self,
        filter: &Filter<'_>,
        trail: &Trail<'_>,
        value: NodeRef<'d>,
        enter: &mut Visit<'_, 'd>,
    ) -> Found {
        if self.dialect.lacks(Fix::NodeLists) && !matches!(value.view(), View::Container(_)) {
            return Ok(self.passes(filter, value)? && enter(trail, value)?);
        }
        let mistakes_names =
            self.dialect.lacks(Fix::ObjectFilters) && !self.is_in_filter && value.is(Kind::Object);
        any_item(trail, value, |inner, item| match self.passes(filter, item)? {
            true if mistakes_names => self.member(&inner.position.to_string(), trail, value, enter),
            true => enter(inner, item),
            false => Ok(false),
        })
    }
}

/// Resolves a negative index. One before the start of the array gives 0.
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
    let is_object = value.is(Kind::Object);
    any(value.items().enumerate(), |(position, (name, item))| {
        test(&trail.enter(is_object.then_some(name), position), item)
    })
}
