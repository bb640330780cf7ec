//! How the engine measures, copies and serializes a hash.

use std::hash::{Hash as _, Hasher};

use super::{Builder, Form, Hash, HashEncoding, rdb};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::rdb::{FieldDeadlines, Input, RdbError, VERSION_EXPIRING, Writer, kind};
use crate::engine::base::records::{Flow, ItemSink, Malformed, Words, require};
use crate::engine::base::settings::Settings;
use crate::engine::types::containers::chunk::Sharing;
use crate::engine::types::containers::lookup::MemberIndex;
use crate::engine::types::containers::undo_log::UndoLog;
use crate::engine::types::data_type::{CommandSink, DataType};
use crate::engine::types::encoding_limits::EncodingLimits;
use crate::engine::types::expiring::read_deadline;
use crate::engine::types::resume::{self, Position};
use crate::engine::types::value::ValueRef;
use crate::sys::prefetch_all;

/// The bits of the record encoding: the hash is a table, and at least one field expires.
pub(super) const TABLE: u8 = 1;
const EXPIRING: u8 = 2;

impl DataType for Hash {
    const NAME: &'static str = "hash";
    const CODE: u8 = 3;
    const RDB_TYPES: &'static [u8] = &[
        kind::HASH,
        kind::HASH_ZIPMAP,
        kind::HASH_ZIPLIST,
        kind::HASH_LISTPACK,
        kind::HASH_TEMPLATE_LISTPACK,
        kind::HASH_TEMPLATE_ARRAY,
        kind::HASH_METADATA,
        kind::HASH_LISTPACK_EX,
        kind::HASH_DEADLINES,
    ];

    #[inline]
    fn length(hash: &Self) -> usize {
        hash.len()
    }

    #[inline(always)]
    fn footprint(hash: &Self) -> usize {
        hash.footprint()
    }

    #[inline(always)]
    fn logical_bytes(hash: &Self) -> usize {
        hash.bytes()
    }

    fn digest(hash: &Self, state: &mut impl Hasher) {
        (hash, hash.encoding().name()).hash(state);
    }

    fn encoding_name(hash: &Self, _: &Settings) -> &'static str {
        match hash.encoding() {
            HashEncoding::Listpack if hash.first_deadline() != 0 => "listpackex",
            encoding => encoding.name(),
        }
    }

    fn limit_encoding(&mut self, limits: &EncodingLimits) {
        let longest =
            || self.iter().map(|(field, value)| field.len().max(value.len())).max().unwrap_or(0);
        if self.encoding() == HashEncoding::Listpack && !limits.hash.allow(self.len(), longest) {
            self.make_table();
        }
    }

    fn record_encoding(hash: &Self) -> u8 {
        let table = if hash.encoding() == HashEncoding::Hashtable { TABLE } else { 0 };
        if hash.first_deadline() != 0 { table | EXPIRING } else { table }
    }

    fn write_records(hash: &Self, out: &mut impl ItemSink, next: &mut Position) -> Flow {
        let mut fields = resume::fields(hash, next.index);
        if hash.first_deadline() == 0 {
            return fields
                .try_for_each(|(field, value)| out.element(&mut next.index, &[field, value], &[]));
        }
        fields.zip(hash.deadlines_from(next.index)).try_for_each(|((field, value), deadline)| {
            out.element(&mut next.index, &[field, value], &[out.deadline(deadline)])
        })
    }

    fn begin_records(encoding: u8) -> Option<Self> {
        match encoding & !EXPIRING {
            0 => Some(Self::default()),
            TABLE => Some(Self::with_encoding(HashEncoding::Hashtable)),
            _ => None,
        }
    }

    fn read_records(
        &mut self,
        encoding: u8,
        items: u32,
        words: &mut Words<'_>,
    ) -> Result<(), Malformed> {
        let mut hash = Builder::new(self);
        (0..items).try_for_each(|_| {
            let field = words.bytes()?;
            require(hash.set(field, words.bytes()?))?;
            if encoding & EXPIRING != 0 {
                hash.expire_as(field, read_deadline(words)?);
            }
            Ok(())
        })
    }

    fn end_records(&mut self, encoding: u8, _: &[u64], is_complete: bool) -> bool {
        // In an incomplete hash, the fields with deadlines may be yet to come.
        let checked = if is_complete { TABLE | encoding } else { TABLE };
        !self.is_empty() && Self::record_encoding(self) & checked == encoding & checked
    }

    fn write_rdb_head(hash: &Self, out: &mut Writer) {
        rdb::write_head(hash, out);
    }

    fn write_rdb_items(hash: &Self, out: &mut Writer, next: &mut Position, goal: usize) -> bool {
        rdb::write_fields(hash, out, &mut next.index, goal)
    }

    fn newer_dump(hash: &Self) -> Option<Vec<u8>> {
        (hash.first_deadline() != 0)
            .then(|| ValueRef::Hash(hash).dump_as(FieldDeadlines::Redis, VERSION_EXPIRING))
    }

    fn read_rdb(kind: u8, input: &mut Input<'_>) -> Result<Self, RdbError> {
        let mut hash = Self::default();
        hash.read_elements(kind, input).map(|()| hash)
    }

    fn read_elements(&mut self, kind: u8, input: &mut Input<'_>) -> Result<(), RdbError> {
        match kind {
            kind::HASH | kind::HASH_ZIPMAP | kind::HASH_ZIPLIST | kind::HASH_LISTPACK => {
                rdb::read_plain(self, input, kind)
            }
            kind::HASH_TEMPLATE_LISTPACK | kind::HASH_TEMPLATE_ARRAY => {
                rdb::read_template(self, input, kind)
            }
            _ => rdb::read_expiring(self, input, kind),
        }
    }

    fn append_part(&mut self, part: &Self) -> bool {
        self.append(part);
        true
    }

    fn write_commands(hash: &Self, out: &mut impl CommandSink) {
        out.add_all("HSET", hash.iter().flat_map(<[_; 2]>::from));
        hash.expiring_fields().for_each(|(field, at_ms)| out.expire_field(field, at_ms));
    }

    fn begin_undo_log(&mut self) -> bool {
        let Form::Table(table) = &mut self.form else { return false };
        table.undo_log = UndoLog::on();
        true
    }

    fn end_undo_log(&mut self) -> UndoLog<Self> {
        let Form::Table(table) = &mut self.form else { return UndoLog::default() };
        let undo_log = std::mem::take(&mut table.undo_log);
        self.settle();
        undo_log
    }

    /// In the result, only deadlines can be looked up by field.
    fn share(&mut self, sharing: &mut Sharing<'_>) -> Option<Self> {
        let Form::Table(table) = &mut self.form else { return None };
        Some(Self { form: Form::Table(table.share(sharing)) })
    }

    fn release_before(&mut self, next: Position) {
        if let Form::Table(table) = &mut self.form {
            table.release_before(next.index);
        }
    }

    fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        match &mut self.form {
            Form::Packed(pairs) => {
                pairs.defragment(defrag);
                true
            }
            Form::Table(table) => {
                if *cursor == 0 {
                    defrag.boxed(table);
                }
                table.defragment(cursor, defrag)
            }
        }
    }

    #[inline]
    fn prefetch(&self) {
        match &self.form {
            Form::Packed(pairs) => pairs.prefetch(),
            Form::Table(table) => prefetch_all(&**table),
        }
    }

    #[inline]
    fn member_index(&self) -> Option<&dyn MemberIndex> {
        if let Form::Table(table) = &self.form { Some(table.member_index()) } else { None }
    }
}
