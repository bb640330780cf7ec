//! How the engine measures, copies and serializes a sorted set.

use std::borrow::Cow;
use std::hash::{Hash as _, Hasher};

use super::{Builder, Form, SortedSet, SortedSetEncoding};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::number::format_double;
use crate::engine::base::rdb::packed::{Items, Listpack, Ziplist};
use crate::engine::base::rdb::{Bytes, Input, RdbError, Writer, kind, new_only};
use crate::engine::base::records::{Flow, ItemSink, Malformed, Words, require};
use crate::engine::base::settings::Settings;
use crate::engine::types::containers::chunk::Sharing;
use crate::engine::types::containers::lookup::MemberIndex;
use crate::engine::types::containers::undo_log::UndoLog;
use crate::engine::types::data_type::{CommandSink, DataType};
use crate::engine::types::encoding_limits::EncodingLimits;
use crate::engine::types::resume::{self, Position};
use crate::sys::prefetch_all;

impl DataType for SortedSet {
    const NAME: &'static str = "zset";
    const CODE: u8 = 4;
    const RDB_TYPES: &'static [u8] =
        &[kind::ZSET, kind::ZSET_2, kind::ZSET_ZIPLIST, kind::ZSET_LISTPACK];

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
        (set.encoding().name(), set.len()).hash(state);
        set.entries().for_each(|(member, score)| (member, score.to_bits()).hash(state));
    }

    fn encoding_name(set: &Self, _: &Settings) -> &'static str {
        set.encoding().name()
    }

    fn limit_encoding(&mut self, limits: &EncodingLimits) {
        let longest = || self.iter().map(|(member, _)| member.len()).max().unwrap_or(0);
        if self.encoding() == SortedSetEncoding::Listpack
            && !limits.sorted_set.allow(self.len(), longest)
        {
            self.make_ordered();
        }
    }

    fn record_encoding(set: &Self) -> u8 {
        u8::from(set.encoding() == SortedSetEncoding::Skiplist)
    }

    fn write_records(set: &Self, out: &mut impl ItemSink, next: &mut Position) -> Flow {
        resume::scores(set, next.index)
            .try_for_each(|(it, score)| out.element(&mut next.index, &[it], &[score.to_bits()]))
    }

    fn begin_records(encoding: u8) -> Option<Self> {
        let encodings = [SortedSetEncoding::Listpack, SortedSetEncoding::Skiplist];
        encodings.get(usize::from(encoding)).copied().map(Self::with_encoding)
    }

    fn read_records(&mut self, _: u8, items: u32, words: &mut Words<'_>) -> Result<(), Malformed> {
        let mut set = Builder::new(self);
        (0..items).try_for_each(|_| {
            let (member, score) = (words.bytes()?, f64::from_bits(words.number()?));
            require(!score.is_nan() && set.insert(member, score).is_none())
        })
    }

    fn end_records(&mut self, encoding: u8, _: &[u64], _: bool) -> bool {
        !self.is_empty() && Self::record_encoding(self) == encoding
    }

    fn write_rdb_head(set: &Self, out: &mut Writer) {
        out.begin(kind::ZSET_2, set.len());
    }

    fn write_rdb_items(set: &Self, out: &mut Writer, next: &mut Position, goal: usize) -> bool {
        out.items(resume::scores(set, next.index), &mut next.index, goal, |out, (member, score)| {
            out.string(member);
            out.raw(&score.to_le_bytes());
        })
    }

    fn read_rdb(kind: u8, input: &mut Input<'_>) -> Result<Self, RdbError> {
        let mut set = Self::with_encoding(SortedSetEncoding::Listpack);
        set.read_elements(kind, input).map(|()| set)
    }

    fn read_elements(&mut self, kind: u8, input: &mut Input<'_>) -> Result<(), RdbError> {
        let check_size = input.growth_check(if self.is_empty() { 0 } else { self.bytes() });
        let mut set = Builder::new(self);
        let mut insert = |member: &[u8], score: f64| {
            let is_number = !score.is_nan();
            new_only(is_number && set.insert(member, score).is_none())?;
            check_size(set.bytes())
        };
        let mut insert_text = |member: &[u8], score: &[u8]| insert(member, decimal(score)?);
        match kind {
            kind::ZSET_ZIPLIST => Ziplist::items(&input.string()?)?.each_pair(&mut insert_text)?,
            kind::ZSET_LISTPACK => {
                Listpack::items(&input.string()?)?.each_pair(&mut insert_text)?
            }
            _ => {
                let mut digits = itoa::Buffer::new();
                for _ in 0..input.length()? {
                    let member = input.element(&mut digits)?;
                    let score = match kind {
                        kind::ZSET => short_decimal(input)?,
                        _ => f64::from_le_bytes(input.array()?),
                    };
                    insert(&member, score)?;
                }
            }
        }
        Ok(())
    }

    fn append_part(&mut self, part: &Self) -> bool {
        part.entries().for_each(|(member, score)| _ = self.insert(member, score));
        true
    }

    fn write_commands(set: &Self, out: &mut impl CommandSink) {
        out.add_all("ZADD", zadd_arguments(set.entries()));
    }

    fn begin_undo_log(&mut self) -> bool {
        self.large().map(|large| large.undo_log = UndoLog::on()).is_some()
    }

    fn end_undo_log(&mut self) -> UndoLog<Self> {
        std::mem::take(&mut self.make_ordered().undo_log).within(Self::make_ordered)
    }

    /// The result can be read only by position, not by name, rank or score.
    fn share(&mut self, sharing: &mut Sharing<'_>) -> Option<Self> {
        Some(Self(Form::Ordered(Box::new(self.large()?.share(sharing)))))
    }

    fn release_before(&mut self, next: Position) {
        if let Some(ordered) = self.large() {
            ordered.release_before(next.index);
        }
    }

    fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        match &mut self.0 {
            Form::Packed(packed) => {
                packed.defragment(defrag);
                true
            }
            Form::Ordered(ordered) => {
                if *cursor == 0 {
                    defrag.boxed(ordered);
                }
                ordered.defragment(cursor, defrag)
            }
        }
    }

    #[inline]
    fn prefetch(&self) {
        match &self.0 {
            Form::Packed(packed) => packed.prefetch(),
            Form::Ordered(ordered) => prefetch_all(&**ordered),
        }
    }

    #[inline]
    fn member_index(&self) -> Option<&dyn MemberIndex> {
        if let Form::Ordered(ordered) = &self.0 { Some(ordered.member_index()) } else { None }
    }
}

pub(in crate::engine) fn zadd_arguments<'a>(
    members: impl Iterator<Item = (&'a [u8], f64)>,
) -> impl Iterator<Item = Cow<'a, [u8]>> {
    members.flat_map(|(member, score)| {
        let mut digits = Vec::new();
        format_double(&mut digits, score);
        [Cow::Owned(digits), Cow::Borrowed(member)]
    })
}

/// Reads a length-prefixed decimal number. Three special lengths encode NaN and the infinities.
fn short_decimal(input: &mut Input<'_>) -> Result<f64, RdbError> {
    match input.byte()? {
        253 => Ok(f64::NAN),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        len => decimal(input.take(len.into())?),
    }
}

/// Parses a decimal score. `f64` accepts everything that Redis writes here, including `inf`.
fn decimal(digits: &[u8]) -> Result<f64, RdbError> {
    let text = std::str::from_utf8(digits).map_err(|_| RdbError::Format)?;
    text.parse().map_err(|_| RdbError::Format)
}
