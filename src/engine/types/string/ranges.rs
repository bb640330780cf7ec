//! Reads and changes a string of any length without copying all of it. A range that is read may
//! reach beyond the end of the string.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use super::compression::CompressedRef;
use super::{Borrowed, CHUNKED_LEN_MIN, Chunks, Digits, Repr, StringRef, StringValue};
use crate::base::shared_bytes::SharedBytes;
use crate::engine::base::reply::Reply;

/// More than any number, rate limiter or valid HyperLogLog takes.
const HEAD_BYTES: usize = 64 << 10;

fn clamp(range: Range<usize>, len: usize) -> Range<usize> {
    range.start.min(len)..range.end.min(len)
}

/// Keeps the iterator over a plain string small.
#[cold]
fn boxed_pieces(
    string: CompressedRef<'_>,
    range: Range<usize>,
) -> Box<dyn Iterator<Item = Cow<'_, [u8]>> + '_> {
    Box::new(string.pieces(range).map(Cow::Owned))
}

impl<'a> StringRef<'a> {
    pub(in crate::engine) const EMPTY: Self = Self(Borrowed::Bytes(b""));

    #[inline]
    pub(super) fn chunks(self) -> Option<&'a Chunks> {
        match self.0 {
            Borrowed::Value(StringValue(Repr::Chunked(chunks))) => Some(chunks),
            _ => None,
        }
    }

    /// The buffer of a string that has been changed in place, unless it is chunked. The next change
    /// detaches all weak references from it.
    pub(in crate::engine) fn buffer(self) -> Option<&'a Arc<Vec<u8>>> {
        match self.0 {
            Borrowed::Value(StringValue(Repr::Growing(bytes))) => Some(bytes),
            _ => None,
        }
    }

    /// A short range as one slice, which may be a copy in `digits`.
    pub(in crate::engine) fn range(self, range: Range<usize>, digits: &'a mut Digits) -> &'a [u8] {
        let range = clamp(range, self.len());
        if range.is_empty() {
            return &[];
        }
        if let Some(compressed) = self.compressed() {
            digits.1 = compressed.copy(range);
            return &digits.1;
        }
        let Some(chunks) = self.chunks() else { return &self.as_bytes(digits)[range] };
        digits.1 = match chunks.pieces(range.clone()).next().filter(|it| it.len() == range.len()) {
            Some(Cow::Borrowed(piece)) => return piece,
            Some(Cow::Owned(patched)) => patched,
            None => chunks.copy(range),
        };
        &digits.1
    }

    /// The string, or else enough of it for a parser of short values to reject it.
    #[inline]
    pub(in crate::engine) fn head(self, digits: &'a mut Digits) -> &'a [u8] {
        if self.chunks().is_some() || self.is_compressed() {
            self.range(0..HEAD_BYTES, digits)
        } else {
            self.as_bytes(digits)
        }
    }

    /// A range, as one piece unless the string is chunked or compressed.
    pub(in crate::engine) fn pieces(
        self,
        range: Range<usize>,
        digits: &'a mut Digits,
    ) -> impl Iterator<Item = Cow<'a, [u8]>> {
        let (range, chunks) = (clamp(range, self.len()), self.chunks());
        let blocks = self.compressed().map(|it| boxed_pieces(it, range.clone()));
        let is_whole = chunks.is_none() && blocks.is_none();
        let whole = is_whole.then(|| self.range(range.clone(), digits).into());
        let chunks = chunks.map(|it| it.pieces(range)).into_iter().flatten();
        whole.into_iter().chain(chunks).chain(blocks.into_iter().flatten())
    }

    pub(in crate::engine) fn equals(self, mut other: &[u8]) -> bool {
        let matches = self.len() == other.len();
        let is_next = |piece: Cow<'_, [u8]>| other.split_off(..piece.len()) == Some(&piece);
        matches && self.pieces(0..usize::MAX, &mut Digits::default()).all(is_next)
    }
}

impl StringValue {
    /// Like [`StringValue::from_vec`]. `write` must append each range to the given buffer. The
    /// ranges are those of chunks, so reading them from other strings copies nothing.
    pub(in crate::engine) fn from_ranges(
        len: usize,
        mut write: impl FnMut(Range<usize>, &mut Vec<u8>),
    ) -> Self {
        let starts = (0..len).step_by(Chunks::PAGE_BYTES);
        let ranges = starts.map(|start| start..len.min(start + Chunks::PAGE_BYTES));
        if len < CHUNKED_LEN_MIN {
            let mut bytes = Vec::with_capacity(len);
            ranges.for_each(|range| write(range, &mut bytes));
            return Self::from_vec(bytes);
        }
        let pages = ranges.map(|range| {
            let mut page = Vec::with_capacity(Chunks::PAGE_BYTES);
            write(range, &mut page);
            Arc::new(page)
        });
        Self(Repr::Chunked(Box::new(Chunks::from_pages(pages))))
    }

    pub(super) fn chunks_mut(&mut self) -> &mut Chunks {
        if self.view().chunks().is_none() {
            let mut chunks = Box::<Chunks>::default();
            chunks.append(self.as_bytes(&mut Digits::default()));
            self.0 = Repr::Chunked(chunks);
        }
        let Repr::Chunked(chunks) = &mut self.0 else { unreachable!("it was changed above") };
        chunks
    }

    /// Changes a short range in place, after padding the string with zeros to include it.
    #[inline]
    pub(in crate::engine) fn edit<T>(
        &mut self,
        range: Range<usize>,
        change: impl FnOnce(&mut [u8]) -> T,
    ) -> T {
        if self.len().max(range.end) < CHUNKED_LEN_MIN {
            return change(&mut self.extend_to(range.end)[range]);
        }
        let chunks = self.chunks_mut();
        chunks.resize(chunks.len().max(range.end));
        let mut bytes = chunks.copy(range.clone());
        let result = change(&mut bytes);
        chunks.overwrite(range.start, &bytes);
        result
    }

    /// Precondition: the string is at least `len` bytes long.
    pub(in crate::engine) fn truncate(&mut self, len: usize) {
        match &mut self.0 {
            Repr::Chunked(chunks) if len >= CHUNKED_LEN_MIN => chunks.resize(len),
            Repr::Chunked(chunks) => *self = Self::from_vec(chunks.copy(0..len)),
            _ => self.bytes_mut().truncate(len),
        }
    }
}

impl Reply {
    /// Decodes a compressed string only if the reply has room for it.
    #[inline(never)]
    pub(super) fn decoded_string(&mut self, around: (&[u8], &[u8]), value: StringRef<'_>) {
        let compressed = value.compressed().expect("invariant: it is compressed");
        let len = compressed.len();
        if len > compressed.block_len() {
            self.bulk_of_pieces(around, len, compressed.pieces(0..len));
        } else if self.admits(len) {
            compressed.read_whole(|bytes| self.bulk_of_pieces(around, len, [bytes].into_iter()));
        }
    }

    /// Like [`Reply::bulk_around`]. Precondition: the string is long enough to be shared.
    #[cold]
    pub(in crate::engine) fn long_string(
        &mut self,
        head: &[u8],
        value: StringRef<'_>,
        tail: &[u8],
    ) {
        if value.is_compressed() {
            return self.decoded_string((head, tail), value);
        }
        let Some((buffers, copied_bytes)) = value.chunks().map(Chunks::buffers) else {
            return self.bulk_around(head, value.shared().expect("invariant: it is long"), tail);
        };
        let pieces = buffers.map(|it| SharedBytes::whole(&it));
        self.lend((head, tail), value.len(), copied_bytes, pieces);
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::Engine;
    use crate::engine::base::reply::Protocol::Resp2;
    use crate::engine::export::rdb::{FieldDeadlines, FileWriter};
    use crate::engine::keyspace::digest_of;
    use crate::engine::testing::{advance, engine, flat, replicate, run_line, run_words};
    use crate::engine::types::string::StringValue;
    use crate::sys::counting::take_largest;

    /// Two engines with the same string: in chunks, and in one piece.
    fn pair() -> (Engine, Engine, Vec<u8>) {
        let mut bytes: Vec<u8> = (0..1_200_001).map(|it| (it % 251) as u8).collect();
        bytes[60_000..140_000].fill(0);
        let (mut chunked, mut whole) = (engine(), engine());
        run_words(&mut chunked, Resp2, &[b"SETRANGE", b"k", b"0", &bytes]);
        run_words(&mut whole, Resp2, &[b"SET", b"k", &bytes]);
        (chunked, whole, bytes)
    }

    fn stored(engine: &Engine, key: &[u8]) -> Vec<u8> {
        engine.keyspace.read::<StringValue>(0, key).unwrap().unwrap().to_vec()
    }

    #[test]
    fn reads_give_the_same_replies_without_joining_the_chunks() {
        let (mut chunked, mut whole, bytes) = pair();
        let lines = "GET k|DUMP k|GETRANGE k 65530 200000|GETRANGE k -3 -1|GETRANGE k 9 1|DIGEST k|\
            BITCOUNT k|BITCOUNT k 13 2097155 BIT|BITCOUNT k 5 1|BITPOS k 1 60000|GETBIT k 9600007|\
            BITPOS k 1 480001 524290 BIT|BITFIELD k GET i64 2097149 GET u16 9600003|INCR k|\
            INCRBYFLOAT k 1|PFCOUNT k|PFADD k a|SET k v IFEQ v|LCS k k|CL.THROTTLE k 1 1 1";
        for line in lines.split('|') {
            take_largest();
            let reply = run_line(&mut chunked, Resp2, line);
            assert!(take_largest() < 100_000 + 2 * reply.len(), "{line}");
            assert!(reply == run_line(&mut whole, Resp2, line), "{line}");
        }
        let string = chunked.keyspace.read::<StringValue>(0, b"k").unwrap().unwrap();
        assert!(string.chunks().is_some() && string.equals(&bytes));
        assert_eq!(digest_of(&string), digest_of(&bytes), "released nodes hash one slice");
    }

    #[test]
    fn writes_across_chunks_reach_a_replica_but_not_an_earlier_backup() {
        let (mut engine, mut replica, old) = pair();
        let mut writer = FileWriter::new(&mut engine, FieldDeadlines::Redis, true);
        let (mut file, mut new) = (Vec::new(), old.clone());
        while file.len() < 100_000 {
            file.extend_from_slice(&writer.next_piece(&mut engine.keyspace, 1000).unwrap());
        }
        advance(&mut engine, 1);
        engine.keyspace.record_effects(usize::MAX);
        for line in ["BITFIELD k SET u8 524284 255", "SETRANGE k 262143 ab", "APPEND k z"] {
            flat(&mut engine, line);
        }
        (new[65_535], new[65_536], new[262_143], new[262_144]) = (0x0f, 0xf0, b'a', b'b');
        new.push(b'z');
        flat(&mut engine, "BITOP NOT inverse k");
        while let Some(piece) = writer.next_piece(&mut engine.keyspace, 1000) {
            file.extend_from_slice(&piece);
        }
        assert!(file[..file.len() - 9].ends_with(&old));
        replicate(&mut engine, &mut replica);
        for engine in [engine, replica] {
            assert!(stored(&engine, b"k") == new);
            assert!(stored(&engine, b"inverse").into_iter().eq(new.iter().map(|byte| !byte)));
        }
    }
}
