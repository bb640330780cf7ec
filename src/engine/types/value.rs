//! The value of a key, of any type.

use std::hash::{Hash, Hasher};
use std::ops::Range;

use super::chunk::Sharing;
use super::hash::Hash as HashValue;
use super::list::{End, List};
use super::lookup::MemberIndex;
use super::resume::Consumed;
use super::set::Set;
use super::sorted_set::SortedSet;
use super::stream::Stream;
use super::string::{Digits, StringRef, StringValue};
use super::undo_log::UndoLog;
use crate::engine::base::defrag::Defrag;
use crate::engine::base::error::CommandError;
use crate::numbers::Millis;

const _: () = assert!(size_of::<Value>() == 24);

#[derive(Clone, Debug)]
pub enum Value {
    String(StringValue),
    List(List),
    Set(Set),
    Hash(HashValue),
    SortedSet(SortedSet),
    Stream(Box<Stream>),
}

/// A type that a [`Value`] can hold. The accessors return WRONGTYPE for any other type.
pub trait Kind: Readable + Sized {
    fn of(value: &Value) -> Result<&Self, CommandError>;
    fn of_mut(value: &mut Value) -> Result<&mut Self, CommandError>;
    /// An empty value of this type.
    fn empty() -> Value;
    fn is_empty(&self) -> bool;
}

impl Kind for StringValue {
    fn of(value: &Value) -> Result<&Self, CommandError> {
        match value {
            Value::String(string) => Ok(string),
            _ => Err(CommandError::WrongType),
        }
    }

    fn of_mut(value: &mut Value) -> Result<&mut Self, CommandError> {
        match value {
            Value::String(string) => Ok(string),
            _ => Err(CommandError::WrongType),
        }
    }

    fn empty() -> Value {
        Value::String(StringValue::from_bytes(b""))
    }

    fn is_empty(&self) -> bool {
        self.is_empty()
    }
}

impl Value {
    pub fn string(bytes: &[u8]) -> Self {
        Self::String(StringValue::from_bytes(bytes))
    }

    /// Fills the place of a value that has been moved out.
    pub(in crate::engine) const PLACEHOLDER: Self = Self::String(StringValue::from_integer(0));

    #[inline]
    pub fn view(&self) -> ValueRef<'_> {
        match self {
            Self::String(string) => ValueRef::String(string.view()),
            Self::List(list) => ValueRef::List(list),
            Self::Set(set) => ValueRef::Set(set),
            Self::Hash(hash) => ValueRef::Hash(hash),
            Self::SortedSet(sorted_set) => ValueRef::SortedSet(sorted_set),
            Self::Stream(stream) => ValueRef::Stream(stream),
        }
    }

    /// Prefetches the first block of a collection.
    #[inline]
    pub(in crate::engine) fn prefetch(&self) {
        match self {
            Self::String(_) | Self::Stream(_) => {}
            Self::List(list) => list.prefetch(),
            Self::Set(set) => set.prefetch(),
            Self::Hash(hash) => hash.prefetch(),
            Self::SortedSet(sorted_set) => sorted_set.prefetch(),
        }
    }

    /// The hash table of a large hash, set or sorted set.
    #[inline]
    pub(in crate::engine) fn member_index(&self) -> Option<&dyn MemberIndex> {
        match self {
            Self::String(_) | Self::List(_) | Self::Stream(_) => None,
            Self::Set(set) => set.member_index(),
            Self::Hash(hash) => hash.member_index(),
            Self::SortedSet(sorted_set) => sorted_set.member_index(),
        }
    }

    /// Relocates the value's heap blocks. See [`crate::engine::base::defrag`] for the cursor and the result.
    pub(in crate::engine) fn defragment(
        &mut self,
        cursor: &mut usize,
        defrag: &mut Defrag<'_>,
    ) -> bool {
        match self {
            Self::String(string) => {
                string.defragment(defrag);
                true
            }
            Self::List(list) => list.defragment(cursor, defrag),
            Self::Set(set) => set.defragment(cursor, defrag),
            Self::Hash(hash) => hash.defragment(cursor, defrag),
            Self::SortedSet(sorted_set) => sorted_set.defragment(cursor, defrag),
            Self::Stream(stream) => stream.defragment(cursor, defrag),
        }
    }

    /// A read-only value for a snapshot, which shares this one's chunks. Returns `None` if it
    /// has to be copied instead. See [`super::chunk`].
    pub(in crate::engine) fn share(&mut self, sharing: &mut Sharing<'_>) -> Option<Self> {
        match self {
            Self::List(list) => list.share(sharing).map(Self::List),
            Self::Stream(stream) => stream.share(sharing).map(Box::new).map(Self::Stream),
            Self::Set(set) => set.share(sharing).map(Self::Set),
            Self::Hash(hash) => hash.share(sharing).map(Self::Hash),
            Self::SortedSet(sorted_set) => sorted_set.share(sharing).map(Self::SortedSet),
            Self::String(_) => None,
        }
    }

    /// Drops chunks that a snapshot has written, so that the live value need not copy them. Only
    /// later items can then be read. Precondition: the value does not belong to a live key.
    pub(in crate::engine) fn release_before(&mut self, consumed: Consumed) {
        match self {
            Self::List(list) => list.release_before(consumed.index),
            Self::Stream(stream) => stream.log.release_before(consumed.id),
            Self::Set(set) => set.release_before(consumed.index),
            Self::Hash(hash) => hash.release_before(consumed.index),
            Self::SortedSet(sorted_set) => sorted_set.release_before(consumed.index),
            Self::String(_) => {}
        }
    }

    /// See [`ValueRef::expiring_fields`].
    pub(in crate::engine) fn expiring_fields_mut(&mut self) -> Option<&mut HashValue> {
        match self {
            Self::Hash(hash) => Some(hash),
            Self::Set(set) => set.as_fields_mut(),
            _ => None,
        }
    }

    /// Appends the elements of another collection of the same type. Returns false for strings and
    /// streams.
    pub fn append(&mut self, other: Self) -> bool {
        match (self, other) {
            (Self::List(list), Self::List(other)) => {
                other.iter().for_each(|element| list.push(End::Right, element));
            }
            (Self::Set(set), Self::Set(other)) => set.append(&other),
            (Self::Hash(hash), Self::Hash(other)) => hash.append(&other),
            (Self::SortedSet(sorted_set), Self::SortedSet(other)) => {
                other.entries().for_each(|(member, score)| {
                    sorted_set.insert(member, score);
                });
            }
            _ => return false,
        }
        true
    }

    /// Starts recording undo steps for all changes. Returns false for strings and compact
    /// encodings, which have no undo log.
    pub(in crate::engine) fn begin_undo_log(&mut self) -> bool {
        fn begin<T: 'static>(undo_log: Option<&mut UndoLog<T>>) -> bool {
            undo_log.map(|undo_log| *undo_log = UndoLog::on()).is_some()
        }
        match self {
            Self::String(_) => false,
            Self::List(list) => list.begin_undo_log(),
            Self::Set(set) => set.begin_undo_log(),
            Self::Hash(hash) => hash.begin_undo_log(),
            Self::SortedSet(sorted_set) => begin(sorted_set.large().map(|it| &mut it.undo_log)),
            Self::Stream(stream) => {
                stream.begin_undo_log();
                true
            }
        }
    }

    /// Stops recording and returns the undo log. Precondition: [`Value::begin_undo_log`] returned
    /// true.
    pub(in crate::engine) fn end_undo_log(&mut self) -> UndoLog<Self> {
        const LARGE: &str = "invariant: a large form stays";
        fn of<K: Kind>(value: &mut Value) -> Option<&mut K> {
            K::of_mut(value).ok()
        }
        let mut undo_log = UndoLog::on();
        match self {
            Self::String(_) => {}
            Self::List(list) => undo_log.adopt(&mut list.end_undo_log(), of),
            Self::Set(set) => undo_log.adopt(&mut set.end_undo_log(), of),
            Self::Hash(hash) => undo_log.adopt(&mut hash.end_undo_log(), of),
            Self::SortedSet(sorted_set) => {
                let large = sorted_set.large().expect(LARGE);
                undo_log.adopt(&mut large.undo_log, |value| of::<SortedSet>(value)?.large());
            }
            Self::Stream(stream) => undo_log.adopt(&mut stream.end_undo_log(), of),
        }
        undo_log
    }

    /// Builds an undo log for a string that may grow and whose `ranges` are about to be
    /// overwritten. Returns `None` if the change would also alter the string's representation.
    pub(in crate::engine) fn before_patch(
        &self,
        ranges: Vec<Range<usize>>,
    ) -> Option<UndoLog<Self>> {
        fn bytes_of(value: &mut Value) -> &mut Vec<u8> {
            StringValue::of_mut(value).expect("invariant: it stays a string").bytes_mut()
        }
        let string = StringValue::of(self).ok().filter(|string| string.is_growing())?;
        let (mut undo_log, len) = (UndoLog::on(), string.len());
        undo_log.note(0, move |value| bytes_of(value).truncate(len));
        for range in ranges {
            let range = range.start.min(len)..range.end.min(len);
            let old = string.as_bytes(&mut Digits::default())[range.clone()].to_vec();
            undo_log.note(old.len(), move |value| bytes_of(value)[range].copy_from_slice(&old));
        }
        Some(undo_log)
    }

    /// See [`ValueRef::type_name`].
    pub fn type_name(&self) -> &'static str {
        self.view().type_name()
    }
}

/// A borrowed value. Most strings in a key table are not inside a [`Value`], so lookups return this
/// rather than a reference.
#[derive(Clone, Copy, Debug)]
pub enum ValueRef<'a> {
    String(StringRef<'a>),
    List(&'a List),
    Set(&'a Set),
    Hash(&'a HashValue),
    SortedSet(&'a SortedSet),
    Stream(&'a Stream),
}

/// A type that can be borrowed from a [`ValueRef`].
pub trait Readable {
    type Ref<'a>;

    /// Returns WRONGTYPE for a value of any other type.
    fn read(value: ValueRef<'_>) -> Result<Self::Ref<'_>, CommandError>;
}

macro_rules! readable {
    ($($variant:ident: $owned:ty => $borrowed:ty,)*) => {$(
        impl Readable for $owned {
            type Ref<'a> = $borrowed;

            #[inline]
            fn read(value: ValueRef<'_>) -> Result<Self::Ref<'_>, CommandError> {
                match value {
                    ValueRef::$variant(borrowed) => Ok(borrowed),
                    _ => Err(CommandError::WrongType),
                }
            }
        }
    )*};
}

readable! {
    String: StringValue => StringRef<'a>,
    List: List => &'a List,
    Set: Set => &'a Set,
    Hash: HashValue => &'a HashValue,
    SortedSet: SortedSet => &'a SortedSet,
    Stream: Stream => &'a Stream,
}

impl<'a> From<&'a Value> for ValueRef<'a> {
    fn from(value: &'a Value) -> Self {
        value.view()
    }
}

impl<'a> ValueRef<'a> {
    /// A copy of the value.
    pub fn to_value(self) -> Value {
        match self {
            Self::String(string) => Value::String(string.to_value()),
            Self::List(list) => Value::List(list.clone()),
            Self::Set(set) => Value::Set(set.clone()),
            Self::Hash(hash) => Value::Hash(hash.clone()),
            Self::SortedSet(sorted_set) => Value::SortedSet(sorted_set.clone()),
            Self::Stream(stream) => Value::Stream(stream.clone().into()),
        }
    }

    /// The logical size. See [`EntryRef::bytes`](crate::engine::keyspace::EntryRef::bytes).
    #[inline(always)]
    pub(in crate::engine) fn bytes(self) -> usize {
        match self {
            Self::String(string) => string.heap_bytes(),
            Self::List(list) => list.bytes(),
            Self::Set(set) => set.bytes(),
            Self::Hash(hash) => hash.bytes(),
            Self::SortedSet(sorted_set) => sorted_set.bytes(),
            Self::Stream(stream) => stream.bytes(),
        }
    }

    /// The memory of the heap allocations that a [`Value`] with this content has.
    #[inline(always)]
    pub(in crate::engine) fn footprint(self) -> usize {
        match self {
            Self::String(string) => string.footprint(),
            Self::List(list) => list.footprint(),
            Self::Set(set) => set.footprint(),
            Self::Hash(hash) => hash.footprint(),
            Self::SortedSet(sorted_set) => sorted_set.footprint(),
            Self::Stream(stream) => stream.footprint(),
        }
    }

    /// How much more than the footprint level 4 counts.
    #[inline(always)]
    pub(in crate::engine) fn overcount(self) -> usize {
        match self {
            Self::Set(set) => set.overcount(),
            Self::Hash(hash) => hash.overcount(),
            Self::SortedSet(sorted_set) => sorted_set.overcount(),
            _ => 0,
        }
    }

    /// The elements that can expire one by one: a hash, or the members of a set that has had member
    /// TTLs.
    #[inline]
    pub(in crate::engine) fn expiring_fields(self) -> Option<&'a HashValue> {
        match self {
            Self::Hash(hash) => Some(hash),
            Self::Set(set) => set.as_fields(),
            _ => None,
        }
    }

    /// The earliest deadline of a hash field or set member, or 0 if there is none.
    #[inline]
    pub(in crate::engine) fn field_deadline(self) -> Millis {
        self.expiring_fields().map_or(0, HashValue::first_deadline)
    }

    /// The number of elements, members, fields or entries; 0 for a string.
    pub(in crate::engine) fn element_count(self) -> usize {
        match self {
            Self::String(_) => 0,
            Self::List(list) => list.len(),
            Self::Set(set) => set.len(),
            Self::Hash(hash) => hash.len(),
            Self::SortedSet(sorted_set) => sorted_set.len(),
            Self::Stream(stream) => stream.log.len(),
        }
    }

    /// The type name that TYPE returns.
    pub fn type_name(self) -> &'static str {
        match self {
            Self::String(_) => "string",
            Self::List(_) => "list",
            Self::Set(_) => "set",
            Self::Hash(_) => "hash",
            Self::SortedSet(_) => "zset",
            Self::Stream(_) => "stream",
        }
    }
}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.view().hash(state);
    }
}

/// Used for the keyspace digest. Covers everything a client can observe, including member order and
/// encoding, and nothing else, such as the memory layout.
impl Hash for ValueRef<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.type_name().hash(state);
        match self {
            Self::String(string) => (string, string.encoding()).hash(state),
            Self::List(list) => list.hash(state),
            Self::Set(set) => (set, set.encoding().name()).hash(state),
            Self::Hash(hash) => (hash, hash.encoding().name()).hash(state),
            Self::SortedSet(sorted_set) => {
                (sorted_set.encoding().name(), sorted_set.len()).hash(state);
                let entries = sorted_set.entries();
                entries.for_each(|(member, score)| (member, score.to_bits()).hash(state));
            }
            Self::Stream(stream) => stream.hash(state),
        }
    }
}
