//! How the engine measures, copies and serializes a list.

use std::hash::{Hash as _, Hasher};

use super::{Builder, End, Form, List};
use crate::engine::base::defrag::Defrag;
use crate::engine::base::rdb::packed::{Items, Listpack, Ziplist};
use crate::engine::base::rdb::{Bytes, Input, RdbError, Writer, kind};
use crate::engine::base::records::{Flow, ItemSink, Malformed, Words};
use crate::engine::base::settings::{SettingKey, Settings};
use crate::engine::types::containers::chunk::Sharing;
use crate::engine::types::containers::undo_log::UndoLog;
use crate::engine::types::data_type::{CommandSink, DataType};
use crate::engine::types::resume::Position;
use crate::sys::prefetch_all;

/// A quicklist node that holds one large element instead of a listpack.
const CHUNK_PLAIN: u64 = 1;
const CHUNK_PACKED: u64 = 2;

impl DataType for List {
    const NAME: &'static str = "list";
    const CODE: u8 = 1;
    const RDB_TYPES: &'static [u8] =
        &[kind::LIST, kind::LIST_ZIPLIST, kind::LIST_QUICKLIST, kind::LIST_QUICKLIST_2];

    #[inline]
    fn length(list: &Self) -> usize {
        list.len()
    }

    #[inline(always)]
    fn footprint(list: &Self) -> usize {
        list.footprint()
    }

    #[inline(always)]
    fn logical_bytes(list: &Self) -> usize {
        list.bytes()
    }

    fn digest(list: &Self, state: &mut impl Hasher) {
        list.hash(state);
    }

    fn encoding_name(list: &Self, settings: &Settings) -> &'static str {
        list.encoding(settings.number(SettingKey::ListMaxListpackSize))
    }

    fn write_records(list: &Self, out: &mut impl ItemSink, next: &mut Position) -> Flow {
        list.range(next.index, list.len())
            .try_for_each(|it| out.element(&mut next.index, &[it], &[]))
    }

    fn read_records(&mut self, _: u8, items: u32, words: &mut Words<'_>) -> Result<(), Malformed> {
        let mut list = Builder::new(self);
        (0..items).try_for_each(|_| words.bytes().map(|element| list.push(element)))
    }

    fn write_rdb_head(list: &Self, out: &mut Writer) {
        out.begin(kind::LIST, list.len());
    }

    fn write_rdb_items(list: &Self, out: &mut Writer, next: &mut Position, goal: usize) -> bool {
        out.items(list.range(next.index, list.len()), &mut next.index, goal, Writer::string)
    }

    fn read_rdb(kind: u8, input: &mut Input<'_>) -> Result<Self, RdbError> {
        let mut list = Self::default();
        list.read_elements(kind, input).map(|()| list)
    }

    fn read_elements(&mut self, kind: u8, input: &mut Input<'_>) -> Result<(), RdbError> {
        let check_size = input.growth_check(if self.is_empty() { 0 } else { self.bytes() });
        let mut list = Builder::new(self);
        let mut push = |element: &[u8]| {
            list.push(element);
            check_size(list.bytes())
        };
        match kind {
            kind::LIST => {
                for _ in 0..input.length()? {
                    list.push(&input.element(&mut itoa::Buffer::new())?);
                    check_size(list.bytes())?;
                }
            }
            kind::LIST_ZIPLIST => Ziplist::items(&input.string()?)?.each(&mut push)?,
            kind::LIST_QUICKLIST => {
                for _ in 0..input.length()? {
                    Ziplist::items(&input.string()?)?.each(&mut push)?;
                }
            }
            _ => {
                for _ in 0..input.length()? {
                    match input.length()? {
                        CHUNK_PLAIN => push(&input.string()?)?,
                        CHUNK_PACKED => Listpack::items(&input.string()?)?.each(&mut push)?,
                        _ => return Err(RdbError::Format),
                    }
                }
            }
        }
        Ok(())
    }

    fn append_part(&mut self, part: &Self) -> bool {
        part.iter().for_each(|element| self.push(End::Right, element));
        true
    }

    fn write_commands(list: &Self, out: &mut impl CommandSink) {
        out.add_all("RPUSH", list.iter());
    }

    fn begin_undo_log(&mut self) -> bool {
        let Form::Chunks(chunks) = &mut self.0 else { return false };
        chunks.undo_log = UndoLog::on();
        true
    }

    fn end_undo_log(&mut self) -> UndoLog<Self> {
        let Form::Chunks(chunks) = &mut self.0 else { return UndoLog::default() };
        let undo_log = std::mem::take(&mut chunks.undo_log);
        self.settle();
        undo_log
    }

    fn share(&mut self, sharing: &mut Sharing<'_>) -> Option<Self> {
        let Form::Chunks(chunks) = &mut self.0 else { return None };
        Some(Self(Form::Chunks(Box::new(chunks.share(sharing)))))
    }

    fn release_before(&mut self, next: Position) {
        if let Form::Chunks(chunks) = &mut self.0 {
            chunks.release_before(next.index);
        }
    }

    fn defragment(&mut self, cursor: &mut usize, defrag: &mut Defrag<'_>) -> bool {
        match &mut self.0 {
            Form::Compact(compact) => {
                compact.defragment(defrag);
                true
            }
            Form::Chunks(chunks) => {
                if *cursor == 0 {
                    defrag.boxed(chunks);
                }
                chunks.defragment(cursor, defrag)
            }
        }
    }

    #[inline]
    fn prefetch(&self) {
        match &self.0 {
            Form::Compact(compact) => compact.prefetch(),
            Form::Chunks(chunks) => prefetch_all(&**chunks),
        }
    }
}
