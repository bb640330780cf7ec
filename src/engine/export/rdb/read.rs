//! Decodes values in all supported RDB encodings.

use std::borrow::Cow;

use super::packed::{Items, Listpack, Visit, Ziplist, intset};
use super::{
    Bytes, Loaded, RdbError, Result, TEMPLATE_FIELD_BYTES, form, kind, stream, template_format,
};
use crate::engine::types::expiring::Expiring;
use crate::engine::types::hash::{FIELD_DEADLINE_LIMIT_MS, FIELD_DEADLINE_MAX_MS, Hash};
use crate::engine::types::list::{End, List};
use crate::engine::types::set::Set;
use crate::engine::types::sorted_set::{SortedSet, SortedSetEncoding};
use crate::engine::types::value::Value;
use crate::numbers::Millis;

/// The maximum decoded string length, which is Redis's default `proto-max-bulk-len`.
const STRING_BYTES_MAX: usize = 512 << 20;

/// A quicklist node that holds one large element instead of a listpack.
const CHUNK_PLAIN: u64 = 1;
const CHUNK_PACKED: u64 = 2;

/// Reads a type and a value, which must span all of `bytes`.
pub(super) fn value(bytes: &[u8], room: usize) -> Result<Loaded<'_>> {
    // A growing collection needs up to twice its size, and its decompressed input needs as much
    // again.
    let room = if bytes.first() == Some(&kind::STRING) { room } else { room / 3 };
    let mut input = Input::within(bytes, room);
    let value = match input.byte()? {
        kind::STRING => Loaded::String(input.string()?),
        kind => Loaded::Other(input.value(kind)?),
    };
    if input.rest.is_empty() { Ok(value) } else { Err(RdbError::Format) }
}

/// The memory that a value may use beyond the size of its payload: four maximum-length strings. A
/// few bytes can expand enormously, which would otherwise crash every node at once.
const UNPACKED_BYTES_MAX: usize = 4 * STRING_BYTES_MAX;

pub(super) struct Input<'a> {
    rest: &'a [u8],
    /// How much of [`UNPACKED_BYTES_MAX`] is left.
    unpacked_left: usize,
    /// The memory that the caller has left for the value.
    room: usize,
}

impl Bytes for Input<'_> {
    type Error = RdbError;
    const DAMAGED: RdbError = RdbError::Format;

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (array, rest) = self.rest.split_first_chunk().ok_or(RdbError::Format)?;
        self.rest = rest;
        Ok(*array)
    }
}

impl<'a> Input<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Self::within(bytes, usize::MAX)
    }

    pub fn within(bytes: &'a [u8], room: usize) -> Self {
        Self { rest: bytes, unpacked_left: UNPACKED_BYTES_MAX, room }
    }

    /// Accounts for memory that is about to be allocated.
    pub fn allocate(&mut self, bytes: usize) -> Result<()> {
        self.room = self.room.checked_sub(bytes).ok_or(RdbError::TooLarge)?;
        Ok(())
    }

    /// Returns a function that checks the accounted size of a collection being read.
    pub fn size_check(&self) -> impl Fn(usize) -> Result<()> + use<> {
        let room = self.room;
        move |bytes| if bytes <= room { Ok(()) } else { Err(RdbError::TooLarge) }
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub fn take(&mut self, len: usize) -> Result<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(RdbError::Format)?;
        self.rest = rest;
        Ok(taken)
    }

    /// Accounts for decoded bytes that are not in the input.
    pub fn unpack(&mut self, len: usize) -> Result<()> {
        self.unpacked_left = self.unpacked_left.checked_sub(len).ok_or(RdbError::Format)?;
        self.allocate(len)
    }

    fn size(&mut self) -> Result<usize> {
        usize::try_from(self.length()?).map_err(|_| RdbError::Format)
    }

    pub fn string(&mut self) -> Result<Cow<'a, [u8]>> {
        let integer = |number: i32| Cow::Owned(number.to_string().into_bytes());
        Ok(match self.length_or_form()? {
            Ok(len) => {
                let len = usize::try_from(len).map_err(|_| RdbError::Format)?;
                if len > STRING_BYTES_MAX {
                    return Err(RdbError::Format);
                }
                Cow::Borrowed(self.take(len)?)
            }
            Err(form::INT_8) => integer(i8::from_le_bytes(self.array()?).into()),
            Err(form::INT_16) => integer(i16::from_le_bytes(self.array()?).into()),
            Err(form::INT_32) => integer(i32::from_le_bytes(self.array()?)),
            Err(form::LZF) => {
                let (packed_len, len) = (self.size()?, self.size()?);
                self.unpack(len)?;
                Cow::Owned(unpack_lzf(self.take(packed_len)?, len)?)
            }
            Err(_) => return Err(RdbError::Format),
        })
    }

    /// Visits each string of a count-prefixed list.
    fn strings(&mut self, visit: &mut Visit<'_>) -> Result<()> {
        for _ in 0..self.length()? {
            visit(&self.string()?)?;
        }
        Ok(())
    }

    fn value(&mut self, kind: u8) -> Result<Value> {
        match kind {
            kind::STRING => Ok(Value::string(&self.string()?)),
            kind::LIST | kind::LIST_ZIPLIST | kind::LIST_QUICKLIST | kind::LIST_QUICKLIST_2 => {
                self.list(kind)
            }
            kind::SET | kind::SET_INTSET | kind::SET_LISTPACK => self.set(kind),
            kind::SET_METADATA | kind::SET_LISTPACK_EX => self.expiring_set(kind),
            kind::HASH | kind::HASH_ZIPLIST | kind::HASH_LISTPACK => self.hash(kind),
            kind::HASH_TEMPLATE_LISTPACK | kind::HASH_TEMPLATE_ARRAY => self.template_hash(kind),
            kind::HASH_METADATA | kind::HASH_LISTPACK_EX | kind::HASH_DEADLINES => {
                self.expiring_hash(kind)
            }
            kind::ZSET | kind::ZSET_2 | kind::ZSET_ZIPLIST | kind::ZSET_LISTPACK => {
                self.sorted_set(kind)
            }
            kind::STREAM_LISTPACKS
            | kind::STREAM_LISTPACKS_2
            | kind::STREAM_LISTPACKS_3
            | kind::STREAM_LISTPACKS_4
            | kind::STREAM_LISTPACKS_5 => {
                stream::read(self, kind).map(|stream| Value::Stream(Box::new(stream)))
            }
            _ => Err(RdbError::Format),
        }
    }

    fn list(&mut self, kind: u8) -> Result<Value> {
        let (mut list, check_size) = (List::default(), self.size_check());
        let mut push = |element: &[u8]| {
            list.push(End::Right, element);
            check_size(list.bytes())
        };
        match kind {
            kind::LIST => self.strings(&mut push)?,
            kind::LIST_ZIPLIST => Ziplist::items(&self.string()?)?.each(&mut push)?,
            kind::LIST_QUICKLIST => {
                for _ in 0..self.length()? {
                    Ziplist::items(&self.string()?)?.each(&mut push)?;
                }
            }
            _ => {
                for _ in 0..self.length()? {
                    match self.length()? {
                        CHUNK_PLAIN => push(&self.string()?)?,
                        CHUNK_PACKED => Listpack::items(&self.string()?)?.each(&mut push)?,
                        _ => return Err(RdbError::Format),
                    }
                }
            }
        }
        // A key cannot hold an empty list, or any other empty collection.
        if list.is_empty() { Err(RdbError::Format) } else { Ok(Value::List(list)) }
    }

    fn set(&mut self, kind: u8) -> Result<Value> {
        let (mut set, check_size) = (Set::default(), self.size_check());
        let mut add = |member: &[u8]| new_only(set.add(member)).and(check_size(set.bytes()));
        match kind {
            kind::SET => self.strings(&mut add)?,
            kind::SET_INTSET => intset(&self.string()?, &mut add)?,
            _ => Listpack::items(&self.string()?)?.each(&mut add)?,
        }
        if set.is_empty() { Err(RdbError::Format) } else { Ok(Value::Set(set)) }
    }

    fn hash(&mut self, kind: u8) -> Result<Value> {
        let (mut hash, check_size) = (Hash::default(), self.size_check());
        let mut set = |field: &[u8], value: &[u8]| {
            new_only(hash.set(field, value)).and(check_size(hash.bytes()))
        };
        match kind {
            kind::HASH => {
                for _ in 0..self.length()? {
                    set(&self.string()?, &self.string()?)?;
                }
            }
            kind::HASH_ZIPLIST => Ziplist::items(&self.string()?)?.each_pair(&mut set)?,
            _ => Listpack::items(&self.string()?)?.each_pair(&mut set)?,
        }
        if hash.is_empty() { Err(RdbError::Format) } else { Ok(Value::Hash(hash)) }
    }

    fn template_hash(&mut self, kind: u8) -> Result<Value> {
        let fields = self.template_fields()?;
        let (mut hash, check_size) = (Hash::default(), self.size_check());
        let mut set = |field: &[u8], value: &[u8]| {
            new_only(hash.set(field, value)).and(check_size(hash.bytes()))
        };
        if kind == kind::HASH_TEMPLATE_ARRAY {
            fields.iter().try_for_each(|field| set(field, &self.string()?))?;
        } else {
            let bytes = self.string()?;
            let mut values = Listpack::items(&bytes)?;
            let _template_id = values.item()?;
            values.each_with(&fields, &mut set)?;
        }
        if hash.is_empty() { Err(RdbError::Format) } else { Ok(Value::Hash(hash)) }
    }

    fn template_fields(&mut self) -> Result<Vec<Vec<u8>>> {
        let mut fields = Vec::new();
        let mut push = |input: &mut Self, field: &[u8]| {
            input.unpack(TEMPLATE_FIELD_BYTES + field.len()).map(|()| fields.push(field.to_vec()))
        };
        match self.length()? {
            template_format::LISTPACK => {
                Listpack::items(&self.string()?)?.each(&mut |field| push(self, field))?;
            }
            template_format::STRINGS => {
                for _ in 0..self.length()? {
                    let field = self.string()?;
                    push(self, &field)?;
                }
            }
            _ => return Err(RdbError::Format),
        }
        Ok(fields)
    }

    /// Past deadlines are accepted, and left for the caller, which knows the time.
    fn expiring_hash(&mut self, kind: u8) -> Result<Value> {
        let first = match kind {
            kind::HASH_DEADLINES => 0,
            _ => Millis::from_le_bytes(self.array()?),
        };
        let (mut hash, check_size) = (Hash::default(), self.size_check());
        let mut set = |field: &[u8], value: &[u8], at_ms: Option<Millis>| {
            new_only(hash.set(field, value)).and(check_size(hash.bytes()))?;
            match at_ms {
                // Valkey has no maximum; see `check_field_deadlines`.
                Some(at_ms @ 1..) if kind == kind::HASH_DEADLINES => {
                    new_only(hash.set_deadline(field, at_ms.min(FIELD_DEADLINE_LIMIT_MS)))
                }
                _ => set_deadline(&mut hash, field, at_ms),
            }
        };
        if kind == kind::HASH_DEADLINES {
            for _ in 0..self.length()? {
                let (field, value) = (self.string()?, self.string()?);
                let at_ms = i64::from_le_bytes(self.array()?);
                set(&field, &value, Millis::try_from(at_ms).ok())?;
            }
        } else if kind == kind::HASH_METADATA {
            for _ in 0..self.length()? {
                let at_ms = self.deadline_after(first)?;
                set(&self.string()?, &self.string()?, at_ms)?;
            }
        } else {
            let bytes = self.string()?;
            let mut items = Listpack::items(&bytes)?;
            while let Some(field) = items.next()? {
                let (value, at_ms) = (items.item()?, items.item()?.integer()?);
                let at_ms = listed_deadline(at_ms)?;
                field.with(|field| value.with(|value| set(field, value, at_ms)))?;
            }
        }
        if hash.is_empty() { Err(RdbError::Format) } else { Ok(Value::Hash(hash)) }
    }

    /// As for [`Input::expiring_hash`], past deadlines are accepted.
    fn expiring_set(&mut self, kind: u8) -> Result<Value> {
        let first = Millis::from_le_bytes(self.array()?);
        let (mut set, check_size) = (Set::default(), self.size_check());
        set.make_expiring();
        let mut add = |member: &[u8], at_ms: Option<Millis>| {
            new_only(set.add(member)).and(check_size(set.bytes()))?;
            set_deadline(&mut set, member, at_ms)
        };
        if kind == kind::SET_METADATA {
            for _ in 0..self.length()? {
                let at_ms = self.deadline_after(first)?;
                add(&self.string()?, at_ms)?;
            }
        } else {
            let bytes = self.string()?;
            let mut items = Listpack::items(&bytes)?;
            while let Some(member) = items.next()? {
                let at_ms = listed_deadline(items.item()?.integer()?)?;
                member.with(|member| add(member, at_ms))?;
            }
        }
        if set.is_empty() { Err(RdbError::Format) } else { Ok(Value::Set(set)) }
    }

    /// Reads a deadline that is stored relative to the earliest one.
    fn deadline_after(&mut self, first: Millis) -> Result<Option<Millis>> {
        let after = self.length()?.checked_sub(1);
        after.map(|after| first.checked_add(after).ok_or(RdbError::Format)).transpose()
    }

    fn sorted_set(&mut self, kind: u8) -> Result<Value> {
        let mut sorted_set = SortedSet::with_encoding(SortedSetEncoding::Listpack);
        let check_size = self.size_check();
        let mut insert = |member: &[u8], score: f64| {
            let is_number = !score.is_nan();
            new_only(is_number && sorted_set.insert(member, score).is_none())?;
            check_size(sorted_set.bytes())
        };
        let mut insert_text = |member: &[u8], score: &[u8]| insert(member, decimal(score)?);
        match kind {
            kind::ZSET_ZIPLIST => Ziplist::items(&self.string()?)?.each_pair(&mut insert_text)?,
            kind::ZSET_LISTPACK => Listpack::items(&self.string()?)?.each_pair(&mut insert_text)?,
            _ => {
                for _ in 0..self.length()? {
                    let member = self.string()?;
                    let score = match kind {
                        kind::ZSET => self.short_decimal()?,
                        _ => f64::from_le_bytes(self.array()?),
                    };
                    insert(&member, score)?;
                }
            }
        }
        match sorted_set.is_empty() {
            true => Err(RdbError::Format),
            false => Ok(Value::SortedSet(sorted_set)),
        }
    }

    /// Reads a length-prefixed decimal number. Three special lengths encode NaN and the infinities.
    fn short_decimal(&mut self) -> Result<f64> {
        match self.byte()? {
            253 => Ok(f64::NAN),
            254 => Ok(f64::INFINITY),
            255 => Ok(f64::NEG_INFINITY),
            len => decimal(self.take(len.into())?),
        }
    }
}

/// Converts a deadline in a listpack, where 0 means none.
fn listed_deadline(at_ms: i64) -> Result<Option<Millis>> {
    let at_ms = Millis::try_from(at_ms).map_err(|_| RdbError::Format)?;
    Ok(Some(at_ms).filter(|at_ms| *at_ms != 0))
}

fn set_deadline(value: &mut impl Expiring, name: &[u8], deadline: Option<Millis>) -> Result<()> {
    match deadline {
        None => Ok(()),
        Some(at_ms @ 1..=FIELD_DEADLINE_MAX_MS) => new_only(value.set_deadline(name, at_ms)),
        Some(_) => Err(RdbError::Format),
    }
}

/// A duplicate or invalid element means that the payload is corrupt.
fn new_only(is_new: bool) -> Result<()> {
    if is_new { Ok(()) } else { Err(RdbError::Format) }
}

/// Parses a decimal score. `f64` accepts everything that Redis writes here, including `inf`.
fn decimal(digits: &[u8]) -> Result<f64> {
    let text = std::str::from_utf8(digits).map_err(|_| RdbError::Format)?;
    text.parse().map_err(|_| RdbError::Format)
}

/// LZF's maximum expansion ratio: 3 bytes can expand to 264.
const UNPACKED_SHARE_MAX: usize = 88;

/// Decompresses LZF, which consists of literal runs and back references. The result has no spare
/// capacity, since a long string value keeps the allocation.
fn unpack_lzf(packed: &[u8], len: usize) -> Result<Vec<u8>> {
    if len > STRING_BYTES_MAX.min(packed.len().saturating_mul(UNPACKED_SHARE_MAX)) {
        return Err(RdbError::Format);
    }
    let mut out = Vec::with_capacity(len);
    let mut input = Input::new(packed);
    while !input.is_empty() {
        let control = usize::from(input.byte()?);
        if control < 0x20 {
            out.extend_from_slice(input.take(control + 1)?);
        } else {
            let mut count = control >> 5;
            if count == 7 {
                count += usize::from(input.byte()?);
            }
            let distance = (control & 0x1f) << 8 | usize::from(input.byte()?);
            let start = out.len().checked_sub(distance + 1).ok_or(RdbError::Format)?;
            // A back reference may overlap its own output, which repeats the data.
            let end = out.len() + count + 2;
            while out.len() < end {
                let len = (end - out.len()).min(out.len() - start);
                out.extend_from_within(start..start + len);
            }
        }
        if out.len() > len {
            return Err(RdbError::Format);
        }
    }
    if out.len() == len { Ok(out) } else { Err(RdbError::Format) }
}
