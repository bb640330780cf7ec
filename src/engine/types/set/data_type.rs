//! How the engine measures, copies and serializes a set.

use std::hash::{Hash as _, Hasher};
use std::mem;

use super::{Builder, Form, Set, SetEncoding};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::rdb::packed::{Items, Listpack, intset};
use crate::engine::base::rdb::{
    Bytes, Input, RdbError, VERSION_MEMBER_TTLS, Writer, close, kind, new_only,
};
use crate::engine::base::records::{Flow, ItemSink, Malformed, Words, require};
use crate::engine::base::settings::Settings;
use crate::engine::types::containers::chunk::Sharing;
use crate::engine::types::containers::lookup::MemberIndex;
use crate::engine::types::containers::undo_log::UndoLog;
use crate::engine::types::data_type::{CommandSink, DataType};
use crate::engine::types::encoding_limits::EncodingLimits;
use crate::engine::types::expiring::{
    checked_deadline, deadline_after, listed_deadline, read_deadline,
};
use crate::engine::types::hash;
use crate::engine::types::resume::{self, Position};
use crate::numbers::Millis;
use crate::sys::prefetch_all;

/// By record encoding: the set's encoding, and whether it has had member TTLs.
const ENCODINGS: [(SetEncoding, bool); 5] = [
    (SetEncoding::Intset, false),
    (SetEncoding::Listpack, false),
    (SetEncoding::Hashtable, false),
    (SetEncoding::Listpack, true),
    (SetEncoding::Hashtable, true),
];

impl DataType for Set {
    const NAME: &'static str = "set";
    const CODE: u8 = 2;
    const RDB_TYPES: &'static [u8] = &[
        kind::SET,
        kind::SET_INTSET,
        kind::SET_LISTPACK,
        kind::SET_METADATA,
        kind::SET_LISTPACK_EX,
    ];

    #[inline]
    fn length(set: &Self) -> usize {
        set.len()
    }

    #[inline(always)]
    fn footprint(set: &Self) -> usize {
        set.footprint()
    }

    #[inline(always)]
    fn logical_bytes(set: &Self) -> usize {
        set.bytes()
    }

    fn digest(set: &Self, state: &mut impl Hasher) {
        (set, set.encoding().name()).hash(state);
    }

    fn encoding_name(set: &Self, _: &Settings) -> &'static str {
        match set.encoding() {
            SetEncoding::Listpack if set.as_fields().is_some() => "listpackex",
            encoding => encoding.name(),
        }
    }

    fn limit_encoding(&mut self, limits: &EncodingLimits) {
        let longest = || self.iter().map(|member| member.len()).max().unwrap_or(0);
        match self.encoding() {
            SetEncoding::Intset if self.len() <= limits.integers => {}
            // As in Redis, an oversized intset becomes a hash table, but with intsets disabled a
            // set starts out as a listpack.
            SetEncoding::Intset
                if limits.integers == 0 && limits.set.allow(self.len(), longest) =>
            {
                self.make_packed();
            }
            SetEncoding::Listpack if limits.set.allow(self.len(), longest) => {}
            SetEncoding::Intset | SetEncoding::Listpack => self.make_table(),
            SetEncoding::Hashtable => {}
        }
    }

    fn record_encoding(set: &Self) -> u8 {
        let form = (set.encoding(), set.as_fields().is_some());
        ENCODINGS.iter().position(|it| *it == form).expect("invariant: an intset has no TTLs") as u8
    }

    fn write_records(set: &Self, out: &mut impl ItemSink, next: &mut Position) -> Flow {
        let mut members = resume::members(set, next.index);
        let Some(fields) = set.as_fields() else {
            return members.try_for_each(|member| out.element(&mut next.index, &[&member], &[]));
        };
        members.zip(fields.deadlines_from(next.index)).try_for_each(|(member, deadline)| {
            out.element(&mut next.index, &[&member], &[out.deadline(deadline)])
        })
    }

    fn begin_records(encoding: u8) -> Option<Self> {
        let (encoding, is_expiring) = *ENCODINGS.get(usize::from(encoding))?;
        let mut set = Self::with_encoding(encoding);
        if is_expiring {
            set.make_expiring();
        }
        Some(set)
    }

    fn read_records(
        &mut self,
        encoding: u8,
        items: u32,
        words: &mut Words<'_>,
    ) -> Result<(), Malformed> {
        let (_, is_expiring) = ENCODINGS[usize::from(encoding)];
        require(is_expiring == self.as_fields().is_some())?;
        let Some(fields) = self.as_fields_mut() else {
            let mut set = Builder::new(self);
            return (0..items).try_for_each(|_| require(set.add(words.bytes()?)));
        };
        let mut fields = hash::Builder::new(fields);
        (0..items).try_for_each(|_| {
            let member = words.bytes()?;
            require(fields.set(member, b""))?;
            read_deadline(words).map(|deadline| fields.expire_as(member, deadline))
        })
    }

    fn end_records(&mut self, encoding: u8, _: &[u64], _: bool) -> bool {
        !self.is_empty() && Self::record_encoding(self) == encoding
    }

    fn write_rdb_head(set: &Self, out: &mut Writer) {
        out.begin(kind::SET, set.len());
    }

    /// Leaves out the member TTLs.
    fn write_rdb_items(set: &Self, out: &mut Writer, next: &mut Position, goal: usize) -> bool {
        if let Some(integers) = set.integers() {
            return out.items(integers.skip(next.index), &mut next.index, goal, Writer::digits);
        }
        let members = resume::members(set, next.index);
        out.items(members, &mut next.index, goal, |out, it| out.string(&it))
    }

    fn newer_dump(set: &Self) -> Option<Vec<u8>> {
        (set.first_deadline() != 0).then(|| {
            let mut out = Writer::default();
            set.write_with_ttls(&mut out, set.len(), set.iter());
            close(out.bytes, VERSION_MEMBER_TTLS)
        })
    }

    fn read_rdb(kind: u8, input: &mut Input<'_>) -> Result<Self, RdbError> {
        let mut set = Self::default();
        set.read_elements(kind, input).map(|()| set)
    }

    fn read_elements(&mut self, kind: u8, input: &mut Input<'_>) -> Result<(), RdbError> {
        if matches!(kind, kind::SET_METADATA | kind::SET_LISTPACK_EX) {
            return read_expiring(self, input, kind);
        }
        let check_size = input.growth_check(if self.is_empty() { 0 } else { self.bytes() });
        let mut set = Builder::new(self);
        let mut add = |member: &[u8]| new_only(set.add(member)).and(check_size(set.bytes()));
        match kind {
            kind::SET => {
                for _ in 0..input.length()? {
                    new_only(match input.integer() {
                        Some(integer) => set.add_integer(integer.into()),
                        None => set.add(&input.string()?),
                    })?;
                    check_size(set.bytes())?;
                }
            }
            kind::SET_INTSET => intset(&input.string()?, |integer| {
                new_only(set.add_integer(integer)).and(check_size(set.bytes()))
            })?,
            _ => Listpack::items(&input.string()?)?.each(&mut add)?,
        }
        Ok(())
    }

    fn append_part(&mut self, part: &Self) -> bool {
        self.append(part);
        true
    }

    fn write_commands(set: &Self, out: &mut impl CommandSink) {
        out.add_all("SADD", set.iter());
        if let Some(fields) = set.as_fields() {
            fields.expiring_fields().for_each(|(member, at_ms)| out.expire_member(member, at_ms));
        }
    }

    fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        self.defragment(cursor, defrag)
    }

    fn begin_undo_log(&mut self) -> bool {
        let Form::Large(large) = &mut self.form else { return false };
        if large.is_expiring && !large.fields.begin_undo_log() {
            return false;
        }
        large.undo_log = UndoLog::on();
        true
    }

    fn end_undo_log(&mut self) -> UndoLog<Self> {
        let Form::Large(large) = &mut self.form else { return UndoLog::default() };
        let mut undo_log = mem::take(&mut large.undo_log);
        if let Some(fields) = self.as_fields_mut() {
            undo_log.adopt(&mut fields.end_undo_log(), Self::as_fields_mut);
        }
        undo_log
    }

    fn share(&mut self, sharing: &mut Sharing<'_>) -> Option<Self> {
        let Form::Large(large) = &mut self.form else { return None };
        Some(Self { form: Form::Large(large.share(sharing)?) })
    }

    /// An RDB file lists member TTLs separately, so a set that can have them is read twice and
    /// keeps all chunks.
    fn release_before(&mut self, next: Position) {
        if let Form::Large(large) = &mut self.form
            && !large.is_expiring
        {
            large.fields.release_before(next);
        }
    }

    #[inline]
    fn prefetch(&self) {
        match &self.form {
            Form::Compact(compact) => compact.prefetch(),
            Form::Large(large) => prefetch_all(&**large),
        }
    }

    #[inline]
    fn member_index(&self) -> Option<&dyn MemberIndex> {
        match &self.form {
            Form::Compact(_) => None,
            Form::Large(large) => large.fields.member_index(),
        }
    }
}

impl Set {
    /// Encodes `count` members of the set, with their deadlines, as an RDB value.
    pub(in crate::engine) fn write_with_ttls(
        &self,
        out: &mut Writer,
        count: usize,
        members: impl Iterator<Item: AsRef<[u8]>>,
    ) {
        let first = self.first_deadline();
        out.byte(kind::SET_METADATA);
        out.raw(&first.to_le_bytes());
        out.length(count as u64);
        for member in members {
            out.length(self.deadline(member.as_ref()).map_or(0, |at_ms| at_ms - first + 1));
            out.string(member.as_ref());
        }
    }
}

/// Past deadlines are accepted, and left for the caller, which knows the time.
fn read_expiring(set: &mut Set, input: &mut Input<'_>, kind: u8) -> Result<(), RdbError> {
    let first = Millis::from_le_bytes(input.array()?);
    // A later part gives TTLs to the members of earlier ones.
    let is_later = !set.is_empty();
    set.make_expiring();
    let check_size = input.growth_check(if is_later { set.bytes() } else { 0 });
    let mut fields = hash::Builder::new(set.as_fields_mut().expect("invariant: it is expiring"));
    let mut add = |member: &[u8], at_ms: Option<Millis>| {
        new_only(is_later && fields.flush().contains(member) || fields.set(member, b""))?;
        check_size(fields.bytes())?;
        checked_deadline(at_ms).map(|deadline| fields.expire(member, deadline))
    };
    if kind == kind::SET_METADATA {
        for _ in 0..input.length()? {
            let at_ms = deadline_after(input, first)?;
            add(&input.string()?, at_ms)?;
        }
    } else {
        let bytes = input.string()?;
        let mut items = Listpack::items(&bytes)?;
        while let Some(member) = items.next()? {
            let at_ms = listed_deadline(items.item()?.integer()?)?;
            member.with(|member| add(member, at_ms))?;
        }
    }
    Ok(())
}
