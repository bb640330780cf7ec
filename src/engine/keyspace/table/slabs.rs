//! Stores the keys and values of one table, without an allocation per key.
//!
//! A *record* is a key followed by its string. Any other value is an *object*: a [`Value`] that is
//! stored next to a record with the key alone. Records of about the same length form a class, and
//! are packed into equal pages. Classes are four times as fine as the allocator's.
//!
//! A compressed string or hash is placed like a string of its stored bytes, and its record has a
//! flag.
//!
//! A removed record leaves a hole, which the next record of its class fills. When a class has too
//! many holes, its last records move into them and its last pages are freed. So the slabs do not
//! fragment, and any class can reuse the pages that another has freed.

use std::mem;
use std::num::NonZeroU32;

use super::dictionaries::{Counted, Dictionaries};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::heap::allocated;
use crate::engine::types::modules::Module;
use crate::engine::types::string::StringRef;
use crate::engine::types::value::{Value, ValueRef};
use crate::sys::{copy_cold, prefetch, prefetch_start};

pub(crate) const PAGE_BYTES: usize = 64 << 10;

/// Longer records would leave too much of a page unused.
pub(crate) const RECORD_BYTES_MAX: usize = 8 << 10;

/// A record starts with the length of its key.
const HEADER_BYTES: usize = 2;

/// Set in the header if the string is compressed. It exceeds the length of any record.
const COMPRESSED: u16 = 1 << 15;

/// 48 KiB, which is one of the allocator's size classes.
pub(crate) const OBJECTS_PER_PAGE: usize = 2048;

/// A class is compacted when its holes exceed this share of its records, or either limit. Filling
/// the most holes takes about 300 µs.
const HOLES_SHARE: usize = 32;
const HOLES_MAX: usize = 4096;
const HOLE_BYTES_MAX: usize = 512 << 10;

/// Record lengths are rounded up to multiples of 8 up to 256, and then to 16 sizes per doubling.
/// Size 0 is for keys that do not fit in a record.
const SIZES: usize = 1 + 32 + 16 * 5;

#[inline(always)]
const fn size_of_record(len: usize) -> usize {
    if len <= 256 {
        return len.div_ceil(8);
    }
    let shift = (len - 1).ilog2() as usize - 4;
    ((len - 1) >> shift) + 16 * shift - 47
}

#[derive(Clone, Copy)]
struct Geometry {
    /// The distance between records in a page.
    stride: u16,
    per_page: NonZeroU32,
    /// A record's share of its page.
    footprint: u16,
}

/// Indexed by size. It is padded, so that an index taken from a [`Shape`] needs no bounds check.
static GEOMETRY: [Geometry; SIZES.next_power_of_two()] = {
    let mut all = [Geometry { stride: 0, per_page: NonZeroU32::MIN, footprint: 0 }; _];
    let mut len = 8;
    while len <= RECORD_BYTES_MAX {
        let per_page = PAGE_BYTES / len;
        let footprint = (PAGE_BYTES / per_page) as u16;
        let per_page = NonZeroU32::new(per_page as u32).expect("a record is smaller than a page");
        all[size_of_record(len)] = Geometry { stride: len as u16, per_page, footprint };
        len += 8;
    }
    all
};

/// The length of a record, and whether it has an object. Length 0 stands for a key that is too long
/// for a record and has a page to itself, without a header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Shape {
    /// Twice the size, plus one if there is an object.
    class: u8,
    /// By how much the record is shorter than its stride.
    slack: u8,
}

impl Shape {
    /// Precondition: `len` is at most [`RECORD_BYTES_MAX`].
    #[inline]
    fn of_len(len: usize) -> Self {
        let size = size_of_record(len);
        Self { class: 2 * size as u8, slack: (usize::from(GEOMETRY[size].stride) - len) as u8 }
    }

    /// The shape of a record with this key and string, if they fit in one.
    #[inline]
    pub(crate) fn of_string(key: &[u8], string: &[u8]) -> Option<Self> {
        let len = HEADER_BYTES + key.len() + string.len();
        (len <= RECORD_BYTES_MAX).then(|| Self::of_len(len))
    }

    #[inline]
    pub(crate) fn of_object(key: &[u8]) -> Self {
        let Self { class, slack } = Self::of_string(key, &[]).unwrap_or_default();
        Self { class: class + 1, slack }
    }

    /// Whether this is the shape of a record with this key and string.
    #[inline(always)]
    pub(crate) fn holds(self, key: &[u8], string: &[u8]) -> bool {
        !self.has_object() && self.len() == HEADER_BYTES + key.len() + string.len()
    }

    #[inline(always)]
    pub(crate) fn has_object(self) -> bool {
        !self.class.is_multiple_of(2)
    }

    #[inline(always)]
    pub(crate) fn footprint(self) -> usize {
        self.geometry().footprint.into()
    }

    #[inline(always)]
    fn len(self) -> usize {
        usize::from(self.geometry().stride) - usize::from(self.slack)
    }

    #[inline(always)]
    fn geometry(self) -> &'static Geometry {
        &GEOMETRY[self.class() / 2]
    }

    #[inline(always)]
    pub(crate) fn class(self) -> usize {
        self.class.into()
    }

    /// The page of a record, and its offset there.
    #[inline(always)]
    fn locate(self, number: u32) -> (usize, usize) {
        let Geometry { stride, per_page, .. } = *self.geometry();
        ((number / per_page) as usize, (number % per_page) as usize * usize::from(stride))
    }
}

/// The memory that a key and its value take in the slabs and on the heap.
#[inline(always)]
pub(super) fn footprint(key: &[u8], value: ValueRef<'_>) -> usize {
    if let ValueRef::String(string) = value
        && !string.is_growing()
        && let len @ ..=RECORD_BYTES_MAX = HEADER_BYTES + key.len() + string.stored_len()
    {
        return GEOMETRY[size_of_record(len)].footprint.into();
    }
    if let ValueRef::CompressedHash(hash) = value
        && let Some(shape) = Shape::of_string(key, hash.0.stored)
    {
        return shape.footprint();
    }
    let of_key = match Shape::of_string(key, &[]) {
        Some(shape) => shape.geometry().footprint.into(),
        None => size_of::<Vec<u8>>() + allocated(key.len()),
    };
    of_key + size_of::<Value>() + value.footprint()
}

/// The records of one size, numbered from 0. Invariant: all pages but the last are full.
#[derive(Debug, Default)]
struct Class {
    pages: Vec<Vec<u8>>,
    /// The objects of these records, if they have any.
    objects: Vec<Vec<Value>>,
    /// The number of records, including holes.
    len: u32,
    holes: Vec<u32>,
}

impl Class {
    #[inline]
    fn object(&self, number: u32) -> &Value {
        &self.objects[number as usize / OBJECTS_PER_PAGE][number as usize % OBJECTS_PER_PAGE]
    }

    #[inline]
    fn object_mut(&mut self, number: u32) -> &mut Value {
        &mut self.objects[number as usize / OBJECTS_PER_PAGE][number as usize % OBJECTS_PER_PAGE]
    }

    /// Appends an empty record, and returns its number.
    fn push(&mut self, shape: Shape) -> u32 {
        let number = self.len;
        self.len = number.checked_add(1).expect("a database holds at most 2^32 keys of one size");
        let (page, offset) = shape.locate(number);
        let end = offset + usize::from(shape.geometry().stride);
        let capacity = if shape.len() == 0 { 0 } else { PAGE_BYTES };
        grow(&mut self.pages, page, end, capacity).resize(end, 0);
        if shape.has_object() {
            let (page, place) = (number as usize / OBJECTS_PER_PAGE, number as usize);
            let end = place % OBJECTS_PER_PAGE + 1;
            grow(&mut self.objects, page, end, OBJECTS_PER_PAGE).push(Value::PLACEHOLDER);
        }
        number
    }

    fn move_record(&mut self, shape: Shape, from: u32, to: u32) {
        let stride = usize::from(shape.geometry().stride);
        let ((from_page, start), (to_page, target)) = (shape.locate(from), shape.locate(to));
        match self.pages.get_disjoint_mut([from_page, to_page]) {
            Ok([from, to]) if shape.len() == 0 => *to = mem::take(from),
            Ok([from, to]) => to[target..][..stride].copy_from_slice(&from[start..][..stride]),
            Err(_) => self.pages[to_page].copy_within(start..start + stride, target),
        }
        if shape.has_object() {
            *self.object_mut(to) = mem::replace(self.object_mut(from), Value::PLACEHOLDER);
        }
    }

    fn truncate(&mut self, shape: Shape, len: u32) {
        self.len = len;
        let (page, offset) = shape.locate(len);
        shorten(&mut self.pages, page, offset);
        shorten(
            &mut self.objects,
            len as usize / OBJECTS_PER_PAGE,
            len as usize % OBJECTS_PER_PAGE,
        );
    }
}

/// Returns the last or a new page, with capacity for `len` items. The first page grows by doubling,
/// so that a small table stays small.
#[inline]
fn grow<T>(pages: &mut Vec<Vec<T>>, page: usize, len: usize, capacity: usize) -> &mut Vec<T> {
    if page == pages.len() {
        pages.push(Vec::with_capacity(if page == 0 { 0 } else { capacity }));
    }
    let page = &mut pages[page];
    if len > page.capacity() {
        page.reserve_exact(len.next_power_of_two() - page.len());
    }
    page
}

/// Drops everything from `offset` in `page` on.
fn shorten<T>(pages: &mut Vec<Vec<T>>, page: usize, offset: usize) {
    pages.truncate(page + usize::from(offset > 0));
    if let Some(last) = pages.get_mut(page) {
        last.truncate(offset);
        if page == 0 && offset < last.capacity() / 4 {
            last.shrink_to(offset.next_power_of_two());
        }
    }
    if pages.len() < pages.capacity() / 4 {
        pages.shrink_to(pages.len() * 2);
    }
}

#[inline(always)]
fn split_compressed(header: usize, rest: &[u8]) -> (&[u8], &[u8]) {
    rest.split_at(header - usize::from(COMPRESSED))
}

/// A record is identified by its shape and its number. All methods require that it exists.
#[derive(Debug, Default)]
pub(super) struct Slabs {
    /// Indexed by [`Shape::class`].
    classes: Vec<Class>,
    /// The number of objects that have the type of each module.
    module_objects: [usize; Module::ALL.len()],
    pub(crate) dictionaries: Dictionaries,
}

impl Slabs {
    /// The key and the string of a record. The string is empty if the record has an object, and
    /// in its stored form if it is compressed.
    #[inline(always)]
    pub(crate) fn record(&self, shape: Shape, number: u32) -> (&[u8], &[u8]) {
        let (header, rest) = self.header_and_rest(shape, number);
        rest.split_at_checked(header).unwrap_or_else(|| split_compressed(header, rest))
    }

    #[inline(always)]
    fn header_and_rest(&self, shape: Shape, number: u32) -> (usize, &[u8]) {
        let (page, offset) = shape.locate(number);
        let page = &self.classes[shape.class()].pages[page];
        match page[offset..offset + shape.len()].split_first_chunk() {
            Some((header, rest)) => (u16::from_ne_bytes(*header).into(), rest),
            None => (page.len(), page),
        }
    }

    #[inline(always)]
    pub(crate) fn get(&self, shape: Shape, number: u32) -> (&[u8], ValueRef<'_>) {
        let (header, rest) = self.header_and_rest(shape, number);
        // The bounds check doubles as the test of the flag, so plain strings pay nothing for it.
        let Some((key, string)) = rest.split_at_checked(header) else {
            let (key, stored) = split_compressed(header, rest);
            return (key, self.dictionaries.view(stored).into());
        };
        match self.object(shape, number) {
            Some(object) => (key, object.view()),
            None => (key, ValueRef::String(StringRef::from_bytes(string))),
        }
    }

    #[inline(always)]
    pub(crate) fn object(&self, shape: Shape, number: u32) -> Option<&Value> {
        shape.has_object().then(|| self.classes[shape.class()].object(number))
    }

    /// Prefetches the first two cache lines of a record, and its object, which it returns.
    #[inline(always)]
    pub(crate) fn prefetch(&self, shape: Shape, number: u32) -> Option<&Value> {
        let (page, offset) = shape.locate(number);
        let start = self.classes[shape.class()].pages[page].as_ptr().wrapping_add(offset);
        prefetch(start);
        prefetch(start.wrapping_add(shape.len().saturating_sub(1).min(64)));
        self.object(shape, number).inspect(|object| prefetch_start(*object))
    }

    pub(crate) fn has_objects(&self) -> bool {
        self.classes.iter().any(|class| !class.objects.is_empty())
    }

    #[inline(always)]
    pub(crate) fn object_mut(&mut self, shape: Shape, number: u32) -> Option<&mut Value> {
        shape.has_object().then(|| self.classes[shape.class()].object_mut(number))
    }

    /// Whether a record holds a compressed value.
    #[inline(always)]
    pub(crate) fn is_flagged(&self, shape: Shape, number: u32) -> bool {
        self.dictionaries.are_used() && {
            let (header, rest) = self.header_and_rest(shape, number);
            header > rest.len()
        }
    }

    /// Declares the string of a record to be the stored form of a compressed value.
    #[cold]
    pub(crate) fn flag(&mut self, shape: Shape, number: u32) {
        self.toggle_flag(shape, number, 1);
    }

    /// Must precede the replacement of a record's string.
    #[inline(always)]
    pub(crate) fn unflag(&mut self, shape: Shape, number: u32) {
        if self.is_flagged(shape, number) {
            self.toggle_flag(shape, number, -1);
        }
    }

    #[inline(never)]
    fn toggle_flag(&mut self, shape: Shape, number: u32, sign: isize) {
        let counted = Counted::from(self.dictionaries.view(self.record(shape, number).1));
        self.dictionaries.count(counted, sign);
        let header = self.header_and_rest(shape, number).0 as u16 ^ COMPRESSED;
        let (page, offset) = shape.locate(number);
        let record = &mut self.classes[shape.class()].pages[page][offset..];
        record[..HEADER_BYTES].copy_from_slice(&header.to_ne_bytes());
    }

    /// Replaces the string of a record, which must not be flagged. `shape` is the new one, and must
    /// be of the same class.
    #[inline(always)]
    pub(crate) fn set_string(&mut self, shape: Shape, number: u32, string: &[u8]) {
        let (page, offset) = shape.locate(number);
        let end = offset + shape.len();
        copy_cold(&mut self.classes[shape.class()].pages[page][end - string.len()..end], string);
    }

    /// Adds a record and returns its number. If it has an object, that is a placeholder.
    #[inline]
    pub(crate) fn insert(&mut self, shape: Shape, key: &[u8], string: &[u8]) -> u32 {
        if self.classes.len() <= shape.class() {
            self.classes.resize_with(shape.class() + 1, Class::default);
        }
        let class = &mut self.classes[shape.class()];
        let number = class.holes.pop().unwrap_or_else(|| class.push(shape));
        let (page, offset) = shape.locate(number);
        let page = &mut class.pages[page];
        match page[offset..offset + shape.len()].split_first_chunk_mut() {
            Some((header, rest)) => {
                *header = (key.len() as u16).to_ne_bytes();
                let (for_key, for_string) = rest.split_at_mut(key.len());
                for_key.copy_from_slice(key);
                copy_cold(for_string, string);
            }
            None => *page = key.to_vec(),
        }
        number
    }

    /// Moves the value out of a record, which must be removed or given a new value next.
    pub(crate) fn take_value(&mut self, shape: Shape, number: u32) -> Value {
        match shape.has_object() {
            true => self.replace_object(shape, number, Value::PLACEHOLDER),
            false if self.is_flagged(shape, number) => self.get(shape, number).1.to_value(),
            false => Value::string(self.record(shape, number).1),
        }
    }

    /// The only way to change the type of an object, or whether it is compressed. Precondition: the
    /// record has one.
    #[inline]
    pub(crate) fn replace_object(&mut self, shape: Shape, number: u32, new: Value) -> Value {
        if let Some(module) = new.view().module() {
            self.module_objects[module as usize] += 1;
        }
        if let Some(compressed) = new.view().compressed() {
            self.dictionaries.count(compressed.into(), 1);
        }
        let old = mem::replace(self.classes[shape.class()].object_mut(number), new);
        if let Some(compressed) = old.view().compressed() {
            self.dictionaries.count(compressed.into(), -1);
        }
        if let Some(module) = old.view().module() {
            self.module_objects[module as usize] -= 1;
        }
        old
    }

    pub(crate) fn has_objects_of(&self, module: Module) -> bool {
        self.module_objects[module as usize] > 0
    }

    /// Removes a record and its object. If other records of the class move as a result, calls
    /// `on_move` with the key and the old and new number of each.
    #[inline]
    pub(crate) fn remove(
        &mut self,
        shape: Shape,
        number: u32,
        on_move: impl FnMut(&[u8], u32, u32),
    ) {
        if shape.has_object() {
            self.replace_object(shape, number, Value::PLACEHOLDER);
        }
        self.unflag(shape, number);
        let class = &mut self.classes[shape.class()];
        class.holes.push(number);
        let holes = class.holes.len();
        if holes > (class.len as usize / HOLES_SHARE).min(HOLES_MAX)
            || holes * shape.len() > HOLE_BYTES_MAX
            || shape.len() == 0
        {
            self.compact(shape, on_move);
        }
    }

    fn compact(&mut self, shape: Shape, mut on_move: impl FnMut(&[u8], u32, u32)) {
        // Records of one class differ in length. The longest shape covers the key of each.
        let shape = Shape { slack: 0, ..shape };
        let class = &mut self.classes[shape.class()];
        let mut holes = mem::take(&mut class.holes);
        holes.sort_unstable();
        let (old_len, len) = (class.len, class.len - holes.len() as u32);
        let (to_fill, beyond) = holes.split_at(holes.partition_point(|hole| *hole < len));
        let mut beyond = beyond.iter().peekable();
        let to_move = (len..old_len).filter(|number| beyond.next_if_eq(&number).is_none());
        for (from, to) in to_move.zip(to_fill) {
            self.classes[shape.class()].move_record(shape, from, *to);
            on_move(self.record(shape, *to).0, from, *to);
        }
        holes.clear();
        let class = &mut self.classes[shape.class()];
        class.holes = holes;
        class.truncate(shape, len);
    }

    /// Frees one of `parts` equal parts of the memory. No record can be read afterwards.
    pub(crate) fn free_part(&mut self, parts: usize) {
        for Class { pages, objects, .. } in &mut self.classes {
            pages.truncate(pages.len() - pages.len().div_ceil(parts));
            let in_last = objects.last().map_or(0, Vec::len);
            let count = objects.len().saturating_sub(1) * OBJECTS_PER_PAGE + in_last;
            let kept = count - count.div_ceil(parts);
            shorten(objects, kept / OBJECTS_PER_PAGE, kept % OBJECTS_PER_PAGE);
        }
    }

    /// Relocates the pages, but not the blocks that objects own. The cursor is a class and a page.
    pub(crate) fn defragment(
        &mut self,
        cursor: &mut (usize, usize),
        defrag: &mut Defrag<'_>,
    ) -> bool {
        while let Some(Class { pages, objects, .. }) = self.classes.get_mut(cursor.0) {
            let count = pages.len() + objects.len();
            let is_done = defrag.walk(&mut cursor.1, count, |defrag, page| {
                match page.checked_sub(pages.len()) {
                    Some(page) => defrag.vec(&mut objects[page]),
                    None => defrag.vec(&mut pages[page]),
                }
            });
            if !is_done {
                return false;
            }
            *cursor = (cursor.0 + 1, 0);
        }
        true
    }

    /// The allocated size of the pages.
    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        fn of<T>(pages: &[Vec<T>]) -> usize {
            let of_page = |page: &Vec<T>| allocated(page.capacity() * size_of::<T>());
            size_of_val(pages) + pages.iter().map(of_page).sum::<usize>()
        }
        self.classes.iter().map(|class| of(&class.pages) + of(&class.objects)).sum()
    }
}

#[test]
fn every_record_fits_its_class_and_wastes_little() {
    for len in 1..=RECORD_BYTES_MAX {
        let Geometry { stride, per_page, footprint } = *Shape::of_len(len).geometry();
        let (stride, per_page) = (usize::from(stride), per_page.get() as usize);
        assert_eq!(Shape::of_len(len).len(), len);
        assert!(len <= stride && stride < len + 8.max(len / 16), "{len}: {stride}");
        assert_eq!(size_of_record(stride), size_of_record(len));
        assert!(stride * per_page <= PAGE_BYTES && usize::from(footprint) >= stride);
    }
    assert_eq!(size_of_record(RECORD_BYTES_MAX), SIZES - 1);
}
