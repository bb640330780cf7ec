//! The value of a key, of any type, and the static dispatch to its `DataType`.

use std::hash::{Hash, Hasher};
use std::ops::Range;

use super::containers::chunk::Sharing;
use super::containers::lookup::MemberIndex;
use super::containers::undo_log::UndoLog;
use super::data_type::{CommandSink, DataType, TypeInfo};
use super::encoding_limits::EncodingLimits;
use super::hash::Hash as HashValue;
use super::hash::compressed::CompressedHashRef;
use super::modules::Module;
use super::resume::Position;
use super::string::compression::CompressedRef;
use super::string::{Digits, StringValue};
use super::*;
use crate::engine::base::defrag::Defrag;
use crate::engine::base::error::CommandError;
use crate::engine::base::rdb::{self, FieldDeadlines, Writer};
use crate::engine::base::records::{Flow, ItemSink, Malformed, Words};
use crate::engine::base::settings::Settings;
use crate::numbers::Millis;

const _: () = assert!(size_of::<Value>() == 24);

/// Whether TYPE can reply with this name for a key that exists.
pub(crate) fn is_type_name(name: &str) -> bool {
    TypeInfo::named(name).is_some()
}

/// A type that a [`Value`] can hold. The accessors return WRONGTYPE for any other type.
pub(crate) trait Kind: Readable + Sized {
    fn of(value: &Value) -> Result<&Self, CommandError>;
    fn of_mut(value: &mut Value) -> Result<&mut Self, CommandError>;
    /// An empty value of this type.
    fn empty() -> Value;
    fn is_empty(&self) -> bool;
}

/// A type that can be borrowed from a [`ValueRef`].
pub trait Readable {
    type Ref<'a>;

    /// Returns WRONGTYPE for a value of any other type.
    fn read(value: ValueRef<'_>) -> Result<Self::Ref<'_>, CommandError>;

    /// Unlike [`Self::read`], this also holds for a compressed hash.
    fn is_type_of(value: ValueRef<'_>) -> bool;
}

macro_rules! define {
    ($($variant:ident($stored:ty): $type:ty => $borrowed:ty,)*) => {
        #[derive(Clone, Debug)]
        #[non_exhaustive]
        pub enum Value {
            $($variant($stored),)*
        }

        /// A borrowed value. Most strings in a key table are not inside a [`Value`], so lookups
        /// return this rather than a reference.
        #[derive(Clone, Copy, Debug)]
        #[non_exhaustive]
        pub enum ValueRef<'a> {
            $($variant($borrowed),)*
        }

        pub(in crate::engine) static TYPES: &[TypeInfo] =
            [$(TypeInfo::of::<$type>(),)*].split_at(1).1;

        /// Evaluates `$body` with the content of `$value` as `$it`, and its type as `$t`.
        macro_rules! dispatch {
            ($value:expr, |$it:tt: $t:ident| $body:expr) => {
                match $value {
                    $(Self::$variant($it) => {
                        type $t = $type;
                        $body
                    })*
                }
            };
        }

        impl Value {
            #[inline]
            pub(crate) fn view(&self) -> ValueRef<'_> {
                match self {
                    $(Self::$variant(it) => ValueRef::$variant(From::<&$type>::from(it)),)*
                }
            }
        }

        impl ValueRef<'_> {
            /// A copy of the value.
            pub(crate) fn to_value(self) -> Value {
                match self {
                    $(Self::$variant(it) => Value::$variant(it.to_owned().into()),)*
                }
            }
        }

        $(impl From<$type> for Value {
            #[inline]
            fn from(it: $type) -> Self {
                Self::$variant(it.into())
            }
        }

        impl Kind for $type {
            fn of(value: &Value) -> Result<&Self, CommandError> {
                if let Value::$variant(it) = value { Ok(it) } else { Err(CommandError::WrongType) }
            }

            fn of_mut(value: &mut Value) -> Result<&mut Self, CommandError> {
                if let Value::$variant(it) = value { Ok(it) } else { Err(CommandError::WrongType) }
            }

            fn empty() -> Value {
                Value::$variant(Default::default())
            }

            fn is_empty(&self) -> bool {
                <Self as DataType>::length(self.into()) == 0
            }
        }

        impl Readable for $type {
            type Ref<'a> = $borrowed;

            #[inline]
            fn read(value: ValueRef<'_>) -> Result<Self::Ref<'_>, CommandError> {
                let ValueRef::$variant(it) = value else { return Err(CommandError::WrongType) };
                Ok(it)
            }

            fn is_type_of(value: ValueRef<'_>) -> bool {
                value.code() == <Self as DataType>::CODE
            }
        })*
    };
}

super::data_types!(define);

/// Defines methods that call the [`DataType`] method of the same name.
macro_rules! forward {
    ($($(#[$meta:meta])* fn $name:ident($this:ty $(, $arg:ident: $of:ty)*) $(-> $out:ty)?;)*) => {$(
        $(#[$meta])*
        pub(in crate::engine) fn $name(self: $this $(, $arg: $of)*) $(-> $out)? {
            dispatch!(self, |it: T| <T as DataType>::$name(it $(, $arg)*))
        }
    )*};
}

impl Value {
    forward! {
        #[inline] fn prefetch(&Self);
        #[inline] fn member_index(&Self) -> Option<&dyn MemberIndex>;
        fn limit_encoding(&mut Self, limits: &EncodingLimits);
        fn release_before(&mut Self, next: Position);
        fn read_elements(&mut Self, kind: u8, input: &mut rdb::Input<'_>) -> rdb::Result<()>;
        fn read_continuation(&mut Self, input: &mut rdb::Input<'_>) -> rdb::Result<()>;
        fn begin_undo_log(&mut Self) -> bool;
        fn read_records(&mut Self, encoding: u8, items: u32, words: &mut Words<'_>)
            -> Result<(), Malformed>;
        fn end_records(&mut Self, encoding: u8, header: &[u64], is_complete: bool) -> bool;
    }

    pub(crate) fn string(bytes: &[u8]) -> Self {
        Self::String(StringValue::from_bytes(bytes))
    }

    /// Fills the place of a value that has been moved out.
    pub(in crate::engine) const PLACEHOLDER: Self = Self::String(StringValue::from_integer(0));

    pub(in crate::engine) fn defragment(
        &mut self,
        cursor: &mut usize,
        defrag: &mut Defrag<'_>,
    ) -> bool {
        // The other types contain their boxes.
        if let (Self::Stream(stream), 0) = (&mut *self, *cursor) {
            defrag.boxed(stream);
        }
        dispatch!(self, |it: T| <T as DataType>::defragment(it, cursor, defrag))
    }

    pub(in crate::engine) fn share(&mut self, sharing: &mut Sharing<'_>) -> Option<Self> {
        dispatch!(self, |it: T| <T as DataType>::share(it, sharing).map(Self::from))
    }

    /// Makes a compressed value plain.
    #[cold]
    pub(in crate::engine) fn decompress(&mut self) {
        match self {
            Self::String(string) => string.decompress(),
            Self::CompressedHash(hash) => *self = CompressedHashRef::from(&*hash).decode().into(),
            _ => {}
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
        dispatch!(self, |it: T| <T as Kind>::of(&other).is_ok_and(|part| it.append_part(part)))
    }

    pub(in crate::engine) fn end_undo_log(&mut self) -> UndoLog<Self> {
        let mut log = UndoLog::<Self>::on();
        dispatch!(self, |it: T| log.adopt(&mut it.end_undo_log(), |value| T::of_mut(value).ok()));
        log
    }

    /// Builds an undo log for a string that may grow and whose `ranges` are about to be
    /// overwritten. Returns `None` if the change would also alter the string's representation.
    pub(in crate::engine) fn before_patch(
        &self,
        ranges: Vec<Range<usize>>,
    ) -> Option<UndoLog<Self>> {
        fn string_of(value: &mut Value) -> &mut StringValue {
            StringValue::of_mut(value).expect("invariant: it stays a string")
        }
        let string = StringValue::of(self).ok().filter(|string| string.is_growing())?;
        let (mut undo_log, len) = (UndoLog::on(), string.len());
        undo_log.note(0, move |value| string_of(value).truncate(len));
        for range in ranges {
            let start = range.start.min(len);
            let old = string.view().range(range, &mut Digits::default()).to_vec();
            undo_log.note(old.len(), move |value| _ = string_of(value).set_range(start, &old));
        }
        Some(undo_log)
    }

    /// See [`ValueRef::type_name`].
    #[cfg(test)]
    pub(crate) fn type_name(&self) -> &'static str {
        self.view().type_name()
    }
}

impl<'a> From<&'a Value> for ValueRef<'a> {
    fn from(value: &'a Value) -> Self {
        value.view()
    }
}

impl<'a> ValueRef<'a> {
    forward! {
        #[inline(always)] fn logical_bytes(Self) -> usize;
        #[inline(always)] fn footprint(Self) -> usize;
        #[inline] fn length(Self) -> usize;
        fn encoding_name(Self, settings: &Settings) -> &'static str;
        fn digest_items(Self) -> usize;
        fn rdb_bytes(Self) -> usize;
        #[inline] fn record_encoding(Self) -> u8;
        #[inline] fn record_header(Self) -> Vec<u64>;
        fn write_records(Self, out: &mut impl ItemSink, next: &mut Position) -> Flow;
        fn write_rdb_head(Self, out: &mut Writer);
        fn write_rdb_items(Self, out: &mut Writer, next: &mut Position, goal: usize) -> bool;
        fn newer_dump(Self) -> Option<Vec<u8>>;
        fn write_commands(Self, out: &mut impl CommandSink);
    }

    /// A DUMP payload with this RDB version.
    pub(in crate::engine) fn dump_as(self, form: FieldDeadlines, version: u16) -> Vec<u8> {
        let mut out = Writer::new(form);
        out.reserve_payload(self.logical_bytes());
        self.write_rdb_head(&mut out);
        let is_complete = self.write_rdb_items(&mut out, &mut Position::default(), usize::MAX);
        debug_assert!(is_complete);
        rdb::close(out.bytes, version)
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

    #[inline]
    pub(in crate::engine) fn compressed(self) -> Option<CompressedRef<'a>> {
        match self {
            Self::String(string) => string.compressed(),
            Self::CompressedHash(hash) => Some(hash.0),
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
        if matches!(self, Self::String(_)) { 0 } else { self.length() }
    }

    /// The type name that TYPE returns.
    pub(crate) fn type_name(self) -> &'static str {
        dispatch!(self, |_: T| T::NAME)
    }

    #[inline]
    pub(in crate::engine) fn module(self) -> Option<Module> {
        dispatch!(self, |_: T| T::MODULE)
    }

    #[inline]
    pub(in crate::engine) fn code(self) -> u8 {
        dispatch!(self, |_: T| T::CODE)
    }
}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.view().hash(state);
    }
}

/// Used for the keyspace digest.
impl Hash for ValueRef<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.type_name().hash(state);
        dispatch!(*self, |it: T| <T as DataType>::digest(it, state));
    }
}
