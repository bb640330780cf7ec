//! Records which units of a segment are in use.

use std::ops::Range;

pub(crate) const WORD: usize = u64::BITS as usize;

pub(crate) struct Bitmap(Box<[u64]>);

impl Bitmap {
    /// Precondition: `units` is a multiple of [`WORD`].
    pub(crate) fn new(units: usize) -> Self {
        Self(vec![0; units / WORD].into())
    }

    /// Marks free units as used, or used ones as free.
    #[inline]
    pub(crate) fn flip(&mut self, units: Range<usize>) {
        let mut at = units.start;
        while at < units.end {
            let count = (WORD - at % WORD).min(units.end - at);
            self.0[at / WORD] ^= u64::MAX >> (WORD - count) << (at % WORD);
            at += count;
        }
    }

    /// The start of the first `count` consecutive free units at or after `from`.
    #[inline]
    pub(crate) fn find(&self, mut from: usize, count: usize) -> Option<usize> {
        while from + count <= self.0.len() * WORD {
            match self.last_used(from..from + count) {
                Some(used) => from = self.first_free(used)?,
                None => return Some(from),
            }
        }
        None
    }

    /// Where the free units that begin at `units.start` end, at most at `units.end`.
    pub(crate) fn end_of_hole(&self, units: Range<usize>) -> usize {
        let mut at = units.start;
        while let Some(word) = self.0.get(at / WORD).filter(|_| at < units.end) {
            let word = word >> (at % WORD);
            if word != 0 {
                return units.end.min(at + word.trailing_zeros() as usize);
            }
            at += WORD - at % WORD;
        }
        units.end.min(at)
    }

    #[inline]
    fn last_used(&self, units: Range<usize>) -> Option<usize> {
        let mut end = units.end;
        while end > units.start {
            let last = end - 1;
            let word = self.0[last / WORD] << (WORD - 1 - last % WORD);
            if word != 0 {
                return Some(last - word.leading_zeros() as usize).filter(|it| *it >= units.start);
            }
            end = last - last % WORD;
        }
        None
    }

    #[inline]
    fn first_free(&self, mut from: usize) -> Option<usize> {
        loop {
            let word = !self.0.get(from / WORD)? >> (from % WORD);
            if word != 0 {
                return Some(from + word.trailing_zeros() as usize);
            }
            from += WORD - from % WORD;
        }
    }
}
