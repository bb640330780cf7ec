//! An array or object that is too large to pack, or that is being changed.
//!
//! Its items are in *parts*: runs of packed items, and nested containers. Where a run ends depends
//! on earlier changes, so nothing in the replicated state may depend on it.

use std::ops::Range;
use std::{mem, slice};

use super::node::{Node, NodeRef};
use super::packed::{self, BODY_BYTES_MAX, Kind, View};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::engine::types::containers::capacity::{Lean, edit, resize_gap};
use crate::engine::types::containers::chunk::{Chunk, Sharing};
use crate::engine::types::containers::lookup::hash_of;
use crate::engine::types::containers::positions::{POSITION_BYTES, Positions};

/// An object with more members has a hash index.
const UNINDEXED_LEN_MAX: usize = 64;

/// The heap bytes of a container with one part, of each further part, and of an empty index.
const CONTAINER_BYTES: usize = 144;
const PART_BYTES: usize = 48;
const INDEX_BYTES: usize = 96;

#[derive(Clone, Debug, Default)]
pub(super) struct Container {
    kind: Kind,
    parts: Vec<Part>,
    /// The total length of the runs.
    run_bytes: usize,
    /// The total footprint of the other parts.
    nested_bytes: usize,
    index: Option<Positions>,
}

#[derive(Clone, Debug)]
pub(super) struct Part {
    /// The position after its last item.
    end: usize,
    pub(crate) content: Content,
}

#[derive(Clone, Debug)]
pub(super) enum Content {
    /// Invariant: not empty, and at most [`BODY_BYTES_MAX`] long unless it is a single item.
    Run(Chunk<Box<[u8]>>),
    /// Invariant: the value is a container.
    Nested { name: Box<[u8]>, value: Node },
}

impl Content {
    /// Its share of `run_bytes` and of `nested_bytes`.
    fn sizes(&self) -> (usize, usize) {
        match self {
            Self::Run(run) => (run.len(), 0),
            Self::Nested { name, value } => {
                (0, PART_BYTES + allocated(name.len()) + value.borrow().footprint())
            }
        }
    }
}

impl Container {
    pub(crate) fn new(kind: Kind) -> Self {
        Self { kind, ..Self::default() }
    }

    /// Precondition: the items make a valid run, or there are none.
    pub(crate) fn of_run(items: packed::Items<'_>) -> Self {
        let mut container = Self::new(items.kind);
        if !items.rest.is_empty() {
            container.push_part(items.count(), Content::Run(Chunk::new(items.rest.into())));
        }
        container
    }

    pub(crate) fn of_item(kind: Kind, name: &[u8], value: Node) -> Self {
        let mut container = Self::new(kind);
        match value {
            Node::Packed(value) => container.push_packed(name, &value),
            value => container.push_part(1, Content::Nested { name: name.into(), value }),
        }
        container
    }

    pub(crate) fn into_node(mut self: Box<Self>) -> Node {
        if self.nested_bytes > 0 || self.run_bytes > BODY_BYTES_MAX {
            self.review_index();
            return Node::Container(self);
        }
        let mut bytes = Vec::with_capacity(packed::HEADER_BYTES + self.run_bytes);
        bytes.extend_from_slice(&packed::header(self.kind, self.run_bytes));
        (0..self.parts.len()).filter_map(|at| self.run(at)).for_each(|it| bytes.extend(it.rest));
        Node::Packed(bytes.into())
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    pub(crate) fn len(&self) -> usize {
        self.start(self.parts.len())
    }

    pub(crate) fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// An eighth is added to the runs for their rounding and their places in the directory.
    pub(crate) fn footprint(&self) -> usize {
        let index = if self.needs_index() { INDEX_BYTES + self.len() * POSITION_BYTES } else { 0 };
        CONTAINER_BYTES + self.run_bytes + self.run_bytes / 8 + self.nested_bytes + index
    }

    /// The position of the first item of a part.
    fn start(&self, part: usize) -> usize {
        part.checked_sub(1).map_or(0, |before| self.parts[before].end)
    }

    fn part_of(&self, position: usize) -> usize {
        self.parts.partition_point(|part| part.end <= position)
    }

    fn run(&self, part: usize) -> Option<packed::Items<'_>> {
        let Content::Run(run) = &self.parts.get(part)?.content else { return None };
        Some(packed::Items { kind: self.kind, rest: run })
    }

    /// Precondition: the part is a run.
    fn edit_run(&mut self, part: usize, change: impl FnOnce(&mut Vec<u8>)) {
        let Content::Run(run) = &mut self.parts[part].content else { unreachable!("a run") };
        self.run_bytes -= run.len();
        edit(run.make_mut(), change);
        self.run_bytes += run.len();
    }

    pub(crate) fn items_from(&self, position: usize) -> Items<'_> {
        let part = self.part_of(position);
        let (run, parts) = match self.run(part) {
            Some(run) => (run.skipping(position - self.start(part)), &self.parts[part + 1..]),
            None => (packed::Items { kind: self.kind, rest: &[] }, &self.parts[part..]),
        };
        Items { run, parts: parts.iter() }
    }

    pub(crate) fn member(&self, name: &[u8]) -> Option<(usize, NodeRef<'_>)> {
        let Some(index) = &self.index else { return self.items_from(0).find_member(name) };
        index.search(hash_of(name)).find_map(|position| {
            let (found, value) = self.items_from(position).next()?;
            (found == name).then_some((position, value))
        })
    }

    fn needs_index(&self) -> bool {
        self.kind == Kind::Object && self.len() > UNINDEXED_LEN_MAX
    }

    /// The length of the other names that may be hashed when a member is added or removed.
    pub(crate) fn rehashed_bytes(&self) -> usize {
        let may_get_index = (UNINDEXED_LEN_MAX..=UNINDEXED_LEN_MAX + 1).contains(&self.len());
        let first = if may_get_index { 0 } else { self.len().saturating_sub(1) };
        self.items_from(first).map(|(name, _)| name.len()).sum()
    }

    fn review_index(&mut self) {
        if !self.needs_index() {
            self.index = None;
        } else if self.index.is_none() {
            let mut index = Positions::default();
            for (position, (name, _)) in self.items_from(0).enumerate() {
                add_to_index(&mut index, hash_of(name), position);
            }
            self.index = Some(index);
        }
    }

    /// The hash of a member's name, if there is an index.
    fn hash_at(&self, position: usize) -> Option<u32> {
        self.index.as_ref()?;
        self.items_from(position).next().map(|(name, _)| hash_of(name))
    }

    /// It does not update the index.
    pub(crate) fn push_part(&mut self, count: usize, content: Content) {
        let ((run_bytes, nested_bytes), end) = (content.sizes(), self.len() + count);
        self.run_bytes += run_bytes;
        self.nested_bytes += nested_bytes;
        self.parts.make_room(1);
        self.parts.push(Part { end, content });
    }

    fn push_packed(&mut self, name: &[u8], value: &[u8]) {
        let has_name = self.kind == Kind::Object;
        let bytes = value.len() + if has_name { packed::string_bytes(name.len()) } else { 0 };
        let last = self.run(self.parts.len().wrapping_sub(1));
        if last.is_none_or(|run| run.rest.len() + bytes > BODY_BYTES_MAX) {
            self.push_part(0, Content::Run(Chunk::default()));
        }
        let last = self.parts.len() - 1;
        self.parts[last].end += 1;
        self.edit_run(last, |run| {
            run.reserve_exact(bytes);
            if has_name {
                packed::write(run, View::String(name));
            }
            run.extend_from_slice(value);
        });
    }

    /// Appends an item with a packed value, or replaces the value of the member with that name.
    pub(crate) fn put_packed(&mut self, name: &[u8], value: &[u8]) {
        match self.position_for(name) {
            Some(position) => self.edit(position, |old| *old = Node::Packed(value.into())),
            None => self.push_packed(name, value),
        }
    }

    /// Like [`Container::put_packed`], for any value.
    pub(crate) fn put(&mut self, name: &[u8], value: Node) {
        if let Node::Packed(value) = &value {
            return self.put_packed(name, value);
        }
        match self.position_for(name) {
            Some(position) => self.edit(position, |old| *old = value),
            None => self.push_part(1, Content::Nested { name: name.into(), value }),
        }
    }

    /// Like [`Container::put_packed`] for each item of a run. A long item keeps its allocation.
    pub(crate) fn put_run(&mut self, run: Chunk<Box<[u8]>>) {
        let name = packed::split_name(self.kind, &run).0;
        if run.len() > BODY_BYTES_MAX && self.position_for(name).is_none() {
            return self.push_part(1, Content::Run(run));
        }
        for (name, value) in (packed::Items { kind: self.kind, rest: &run }) {
            self.put_packed(name, value);
        }
    }

    /// Moves the items of an array or object of the same kind into this one.
    pub(crate) fn put_all(&mut self, other: Node) {
        let Node::Container(other) = other else {
            return other.borrow().items().for_each(|(name, value)| {
                let NodeRef::Packed(value) = value else { unreachable!("inside a packed value") };
                self.put_packed(name, value);
            });
        };
        for part in other.parts {
            match part.content {
                Content::Run(run) => self.put_run(run),
                Content::Nested { name, value } => self.put(&name, value),
            }
        }
    }

    /// The position of an existing member. Otherwise the caller must append the item.
    fn position_for(&mut self, name: &[u8]) -> Option<usize> {
        if self.kind == Kind::Array {
            return None;
        }
        self.review_index();
        let (found, len) = (self.member(name).map(|(position, _)| position), self.len());
        if let (None, Some(index)) = (found, &mut self.index) {
            add_to_index(index, hash_of(name), len);
        }
        found
    }

    /// Changes the value of an item.
    pub(crate) fn edit<T>(&mut self, position: usize, change: impl FnOnce(&mut Node) -> T) -> T {
        let part = self.part_of(position);
        let content = &mut self.parts[part].content;
        let (_, old_bytes) = content.sizes();
        let (result, item) = if let Content::Nested { name, value } = content {
            let result = change(value);
            let packed = matches!(value, Node::Packed(_));
            let item = packed.then(|| Self::of_item(self.kind, name, mem::take(value)));
            self.nested_bytes = self.nested_bytes - old_bytes + content.sizes().1;
            (result, item)
        } else {
            let (name, value) = self.items_from(position).next().expect("invariant: in range");
            let mut value = value.to_node();
            (change(&mut value), Some(Self::of_item(self.kind, name, value)))
        };
        if let Some(item) = item {
            self.splice(position..position + 1, item);
        }
        result
    }

    /// Removes a member and returns it. As in RedisJSON, the last member takes its place.
    pub(crate) fn remove_member(&mut self, position: usize) -> Self {
        let last = self.len() - 1;
        let hashes = self.hash_at(position).zip(self.hash_at(last));
        if let Some((index, (removed, moved))) = self.index.as_mut().zip(hashes) {
            if position != last {
                index.renumber(moved, last, position);
            }
            index.remove(removed, position, last);
        }
        let member = self.splice(last..last + 1, Self::new(self.kind));
        if position == last { member } else { self.splice(position..position + 1, member) }
    }

    /// The inverse of [`Container::remove_member`]. Precondition: the name is new.
    pub(crate) fn insert_member(&mut self, position: usize, mut member: Self) {
        let len = self.len();
        if position != len {
            member = self.splice(position..position + 1, member);
        }
        self.splice(len..len, member);
        let hashes = self.hash_at(position).zip(self.hash_at(len));
        if let Some((index, (new, moved))) = self.index.as_mut().zip(hashes) {
            add_to_index(index, new, len);
            if position != len {
                index.renumber(new, len, position);
                index.renumber(moved, position, len);
            }
        }
    }

    /// Replaces a range of items, and returns them. It does not update the index.
    pub(crate) fn splice(&mut self, range: Range<usize>, new: Self) -> Self {
        let growth = new.len().wrapping_sub(range.len());
        let (removed, parts) = match self.splice_in_run(&range, &new) {
            Some((removed, part)) => {
                self.parts[part].end = self.parts[part].end.wrapping_add(growth);
                (removed, part..part + 1)
            }
            None => self.splice_parts(range, new),
        };
        if growth != 0 {
            self.parts[parts.end..].iter_mut().for_each(|it| it.end = it.end.wrapping_add(growth));
        }
        for boundary in [parts.end + 1, parts.end, parts.start, parts.start.saturating_sub(1)] {
            self.join(boundary);
        }
        self.parts.release_spare();
        removed
    }

    /// Spares the directory if the change stays within one run. Returns the items and that part.
    fn splice_in_run(&mut self, range: &Range<usize>, new: &Self) -> Option<(Self, usize)> {
        let part = self.part_of(range.start).min(self.parts.len().checked_sub(1)?);
        // An item that is larger than a block is moved rather than copied.
        let run = self.run(part).filter(|it| it.rest.len() <= BODY_BYTES_MAX);
        let run = run.filter(|_| range.end <= self.parts[part].end)?;
        let added = match new.parts.len() {
            0 => &[],
            1 => new.run(0)?.rest,
            _ => return None,
        };
        let from = run.skipping(range.start - self.start(part));
        let after = from.skipping(range.len());
        let gap = run.rest.len() - from.rest.len()..run.rest.len() - after.rest.len();
        if !(1..=BODY_BYTES_MAX).contains(&(run.rest.len() - gap.len() + added.len())) {
            return None;
        }
        let removed = Self::of_run(packed::Items { rest: &run.rest[gap.clone()], ..run });
        self.edit_run(part, |run| resize_gap(run, gap, added.len()).copy_from_slice(added));
        Some((removed, part))
    }

    /// Returns the removed items, and where the new parts are.
    fn splice_parts(&mut self, range: Range<usize>, new: Self) -> (Self, Range<usize>) {
        let parts = self.cut(range.start)..self.cut(range.end);
        let placed = parts.start..parts.start + new.parts.len();
        self.parts.make_room(placed.len().saturating_sub(parts.len()));
        let added = new.parts.into_iter().map(|part| Part { end: range.start + part.end, ..part });
        let mut removed = Self::new(self.kind);
        for part in self.parts.splice(parts, added) {
            removed.push_part(part.end - range.start - removed.len(), part.content);
        }
        self.run_bytes = self.run_bytes + new.run_bytes - removed.run_bytes;
        self.nested_bytes = self.nested_bytes + new.nested_bytes - removed.nested_bytes;
        (removed, placed)
    }

    /// Makes a part start at this position, and returns it.
    fn cut(&mut self, position: usize) -> usize {
        let part = self.part_of(position);
        let count = position - self.start(part);
        let Some(run) = self.run(part).filter(|_| count > 0) else { return part };
        let tail: Box<[u8]> = run.skipping(count).rest.into();
        self.edit_run(part, |run| run.truncate(run.len() - tail.len()));
        self.run_bytes += tail.len();
        let end = mem::replace(&mut self.parts[part].end, position);
        self.parts.make_room(1);
        self.parts.insert(part + 1, Part { end, content: Content::Run(Chunk::new(tail)) });
        part + 1
    }

    /// Merges a run into the one before it if both fit in one.
    fn join(&mut self, part: usize) {
        let Some((head, tail)) = self.run(part.wrapping_sub(1)).zip(self.run(part)) else { return };
        if head.rest.len() + tail.rest.len() <= BODY_BYTES_MAX
            && let Part { end, content: Content::Run(tail) } = self.parts.remove(part)
        {
            self.parts[part - 1].end = end;
            self.run_bytes -= tail.len();
            self.edit_run(part - 1, |run| {
                resize_gap(run, run.len()..run.len(), tail.len()).copy_from_slice(&tail);
            });
        }
    }

    /// A snapshot's copy, which shares the runs and has no index.
    pub(crate) fn share(&mut self, sharing: &mut Sharing<'_>) -> Self {
        sharing.copied(CONTAINER_BYTES + size_of_val(&self.parts[..]));
        let parts = self.parts.iter_mut().map(|part| {
            let content = match &mut part.content {
                Content::Run(run) => Content::Run(run.share(sharing, |it| allocated(it.len()))),
                Content::Nested { name, value: Node::Container(nested) } => {
                    sharing.copied(allocated(name.len()));
                    let value = Node::Container(Box::new(nested.share(sharing)));
                    Content::Nested { name: name.clone(), value }
                }
                Content::Nested { .. } => unreachable!("invariant: a container"),
            };
            Part { end: part.end, content }
        });
        Self { parts: parts.collect(), index: None, ..*self }
    }

    /// Drops the runs among the first `count` [pieces](super::pieces), and subtracts those of this
    /// container from it. Only later pieces can then be read.
    pub(crate) fn release(&mut self, count: &mut usize) {
        *count = count.saturating_sub(1);
        for part in &mut self.parts {
            match &mut part.content {
                _ if *count == 0 => return,
                Content::Run(run) => (*run, *count) = (Chunk::default(), *count - 1),
                Content::Nested { value: Node::Container(nested), .. } => nested.release(count),
                Content::Nested { .. } => unreachable!("invariant: a container"),
            }
        }
        *count = count.saturating_sub(1);
    }

    /// Relocates the blocks for which `is_due` returns true. It is called once for each, in order.
    pub(crate) fn defragment(
        self: &mut Box<Self>,
        defrag: &mut Defrag<'_>,
        is_due: &mut impl FnMut(&Defrag<'_>) -> bool,
    ) {
        if is_due(defrag) {
            defrag.boxed(self);
            defrag.vec(&mut self.parts);
        }
        if let Some(index) = &mut self.index {
            for segment in 0..index.chunk_count() {
                if is_due(defrag) {
                    index.defragment(segment, defrag);
                }
            }
        }
        for part in &mut self.parts {
            match (is_due(defrag), &mut part.content) {
                (true, Content::Run(run)) => {
                    run.get_mut().into_iter().for_each(|it| defrag.slice(it))
                }
                (true, Content::Nested { name, .. }) => defrag.slice(name),
                (false, _) => {}
            }
            if let Content::Nested { value: Node::Container(nested), .. } = &mut part.content {
                nested.defragment(defrag, is_due);
            }
        }
    }
}

fn add_to_index(index: &mut Positions, hash: u32, position: usize) {
    index.push(index.search(hash).vacancy(), hash, position);
}

/// Yields the name and the value of each item. An element has an empty name.
pub(super) struct Items<'a> {
    run: packed::Items<'a>,
    parts: slice::Iter<'a, Part>,
}

impl<'a> Items<'a> {
    #[inline]
    pub(crate) fn of_run(run: packed::Items<'a>) -> Self {
        Self { run, parts: slice::Iter::default() }
    }

    pub(crate) fn find_member(self, name: &[u8]) -> Option<(usize, NodeRef<'a>)> {
        self.enumerate().find_map(|(at, (found, value))| (found == name).then_some((at, value)))
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = (&'a [u8], NodeRef<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.run.rest.is_empty() {
            match &self.parts.next()?.content {
                Content::Run(run) => self.run.rest = run,
                Content::Nested { name, value } => return Some((name, value.borrow())),
            }
        }
        self.run.next().map(|(name, value)| (name, NodeRef::Packed(value)))
    }
}
