//! Finds the end of a stream, and splits a large one into
//! [parts](crate::engine::types::stream::part).

use std::mem;

use self::Rule::{Item, List};
use super::value::Atom;
use super::{Feed, Input, PART_BYTES, Result};
use crate::engine::base::rdb::{Bytes, Writer, kind};
use crate::engine::types::data_type::DataType;
use crate::engine::types::resume::Position;
use crate::engine::types::stream::Stream;
use crate::engine::types::stream::part::tag;

/// A group or consumer takes hundreds of bytes in memory, however few it has in the file.
const ITEMS_PER_PART: usize = 4096;

#[derive(Clone, Copy)]
enum Rule {
    Item(u8),
    /// A count, and that many elements. Each is this item, followed by these rules.
    List(u8, &'static [Rule]),
}

const STREAM: &[Rule] = &[
    List(tag::LISTPACK, &[]),
    Item(tag::COUNTERS),
    List(tag::GROUP, GROUP),
    Item(tag::PRODUCER_LIMITS),
    List(tag::PRODUCER, &[List(tag::SENT, &[])]),
    Item(tag::PRODUCER_COUNTS),
];

const GROUP: &[Rule] = &[
    List(tag::PENDING, &[]),
    List(tag::CONSUMER, &[List(tag::OWNED, &[])]),
    List(tag::RELEASED, &[]),
    Item(tag::GROUP_END),
];

/// The layout of an item, or `None` if this RDB type does not have it.
fn atoms_of(item: u8, kind: u8) -> Option<&'static [Atom]> {
    use Atom::{Bytes, Length, String};
    Some(match (item, kind) {
        (tag::LISTPACK, _) => &[String, String],
        (tag::COUNTERS, kind::STREAM_LISTPACKS) => &[Length; 3],
        (tag::COUNTERS, _) => &[Length; 8],
        (tag::GROUP, kind::STREAM_LISTPACKS) | (tag::SENT, _) => &[String, Length, Length],
        (tag::GROUP, _) => &[String, Length, Length, Length],
        (tag::PENDING, _) => &[Bytes(16 + 8), Length],
        (tag::CONSUMER, kind::STREAM_LISTPACKS_3..) => &[String, Bytes(16)],
        (tag::CONSUMER, _) => &[String, Bytes(8)],
        (tag::OWNED, _) | (tag::RELEASED, kind::STREAM_LISTPACKS_5..) => &[Bytes(16)],
        (tag::GROUP_END, _) => &[],
        (tag::PRODUCER_LIMITS | tag::PRODUCER_COUNTS, kind::STREAM_LISTPACKS_4..) => &[Length; 2],
        (tag::PRODUCER, kind::STREAM_LISTPACKS_4..) => &[String],
        _ => return None,
    })
}

/// The stream itself, or a group, consumer or producer that is being read.
struct Frame {
    /// The item that began it, with its tag.
    head: Vec<u8>,
    /// The rules that are not finished, and how many elements the first has left, once known.
    rules: &'static [Rule],
    left: Option<u64>,
}

pub(super) struct OpenStream {
    kind: u8,
    frames: Vec<Frame>,
    /// The first continuation and its expansion, while the empty stream goes ahead of it.
    held: Option<(Vec<u8>, usize)>,
}

impl OpenStream {
    pub(crate) fn new(kind: u8) -> Self {
        let frames = vec![Frame { head: vec![kind], rules: STREAM, left: None }];
        Self { kind, frames, held: None }
    }

    /// Returns the body of a payload, and whether it is the last.
    pub(crate) fn read_part<F: Feed>(
        &mut self,
        input: &mut Input<F>,
        goes_on: bool,
    ) -> Result<(Vec<u8>, bool), F> {
        if let Some((body, expansion)) = self.held.take() {
            input.expansion = expansion;
            return Ok((body, false));
        }
        let mut out = Writer::continuation(Stream::CODE);
        self.frames.iter().for_each(|frame| out.raw(&frame.head));
        let mut items = 0;
        input.begin_taking(self.kind);
        while let Some((item, start)) = self.read_item(input)? {
            out.byte(item);
            out.raw(&input.taken[start..]);
            items += 1;
            if items == ITEMS_PER_PART || input.taken.len() + input.expansion >= PART_BYTES {
                break;
            }
        }
        let (verbatim, is_last) = (input.end_taking(), self.frames.is_empty());
        if goes_on || is_last {
            return Ok((if goes_on { out.bytes } else { verbatim }, is_last));
        }
        self.held = Some((out.bytes, mem::take(&mut input.expansion)));
        let (empty, mut out) = (Stream::default(), Writer::default());
        Stream::write_rdb_head(&empty, &mut out);
        Stream::write_rdb_items(&empty, &mut out, &mut Position::default(), usize::MAX);
        Ok((out.bytes, false))
    }

    /// Returns the tag of the next item, and where it starts in the input's buffer.
    fn read_item<F: Feed>(&mut self, input: &mut Input<F>) -> Result<Option<(u8, usize)>, F> {
        while let Some(frame) = self.frames.last_mut() {
            let Some(rule @ (Item(item) | List(item, _))) = frame.rules.first().copied() else {
                self.frames.pop();
                continue;
            };
            let atoms = atoms_of(item, self.kind);
            let left = match (frame.left, rule) {
                _ if atoms.is_none() => 0,
                (Some(left), _) => left,
                (None, Item(_)) => 1,
                (None, List(..)) => input.length()?,
            };
            frame.left = left.checked_sub(1);
            if left == 0 {
                frame.rules = &frame.rules[1..];
                continue;
            }
            let start = input.taken.len();
            atoms.unwrap_or_default().iter().try_for_each(|atom| input.atom(*atom))?;
            if let List(_, rules @ [_, ..]) = rule {
                let head = [&[item], &input.taken[start..]].concat();
                self.frames.push(Frame { head, rules, left: None });
            } else if item == tag::GROUP_END {
                // The next part must not open this group again.
                self.frames.pop();
            }
            return Ok(Some((item, start)));
        }
        Ok(None)
    }
}
