//! Receipts: the replies to a session's logged requests, kept until its entry node has them.
//!
//! The engine has a small allowance for them. It *spills* the rest to the node, which keeps them
//! while it has free memory. Nodes can therefore have different ones, and a snapshot has those of
//! its sender. The outcome of a request whose receipt is missing is unknown.

use std::collections::BTreeMap;
use std::sync::Arc;

use memchr::memmem;

use crate::base::resp;
use crate::base::shared_bytes::{SHARED_LEN_MIN, SharedBytes};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;

/// The receipt of a blocked command that was cancelled, and should be sent again.
pub(crate) const NOT_RUN: &[u8] = b"?\r\n";

/// Up to this size, a session's receipts are never spilled, and their buffer is reused.
pub(crate) const SMALL_BYTES: usize = 1 << 10;

/// The cost of a session without its buffer, and of a handle.
const ENTRY_BYTES: usize = 96;
const HANDLE_BYTES: usize = 64;

/// A handle to records that the node may free at any time. Dropping it frees them too.
pub(crate) trait Spilled: Send + Sync {
    /// `None` if they are freed or incomplete.
    fn get(&self) -> Option<SharedBytes>;

    /// Adds to records that were built shorter than their size.
    fn append(&self, bytes: &[u8]);
}

/// Records for which the node had no memory.
struct Missing;

impl Spilled for Missing {
    fn get(&self) -> Option<SharedBytes> {
        None
    }

    fn append(&self, _: &[u8]) {}
}

/// Builds and keeps records of the given size, if the node has the memory.
pub(crate) type Spill = fn(usize, &mut dyn FnMut() -> Vec<u8>) -> Option<Arc<dyn Spilled>>;

/// The memory for receipts.
#[derive(Clone, Copy)]
pub(crate) struct Allowance {
    pub(crate) bytes_max: usize,
    pub(crate) spill: Spill,
}

/// Encoded replies, as [`Receipts::add`] takes them.
pub(crate) fn copy_of(replies: &[u8]) -> (usize, impl Fn(&mut Vec<u8>)) {
    (replies.len(), |records| records.extend_from_slice(replies))
}

#[derive(Default)]
pub(crate) struct Receipts {
    by_name: BTreeMap<u64, Kept>,
    bytes: usize,
    additions: u64,
}

#[derive(Default)]
struct Kept {
    /// The earlier records, in order.
    spilled: Vec<Arc<dyn Spilled>>,
    /// Each record has a request's number, a length, and the replies from that request on. It
    /// replaces an earlier one with that number, since a popped element can be put back.
    records: Vec<u8>,
    /// [`Receipts::additions`] at the last change.
    age: u64,
}

impl Kept {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.records.capacity() + HANDLE_BYTES * self.spilled.capacity()
    }

    /// Spills its records, followed by `len` bytes that `write` adds. Returns whether it could.
    #[cold]
    fn spill(&mut self, len: usize, write: impl Fn(&mut Vec<u8>), spill: Spill) -> bool {
        let spilled = spill(self.records.len() + len, &mut || {
            let mut records = Vec::with_capacity(self.records.len() + len);
            records.extend_from_slice(&std::mem::take(&mut self.records));
            write(&mut records);
            records
        });
        spilled.map(|it| self.spilled.push(it)).is_some()
    }
}

impl Receipts {
    /// Spilled records do not count.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Keeps the replies to a session's requests from `first` on, which have `len` bytes, and its
    /// earlier ones unless they are acknowledged.
    pub(crate) fn add(
        &mut self,
        (name, first): (u64, u64),
        (len, write_replies): (usize, impl Fn(&mut Vec<u8>)),
        acknowledges: bool,
        Allowance { bytes_max, spill }: Allowance,
    ) {
        let header = |len: usize| [first, len as u64].map(u64::to_le_bytes);
        let write = |records: &mut Vec<u8>| {
            records.extend_from_slice(header(len).as_flattened());
            write_replies(records);
        };
        self.change(name, |kept| {
            if acknowledges {
                kept.spilled = Vec::new();
                kept.records.clear();
                kept.records.shrink_to(SMALL_BYTES);
            }
            if len < SHARED_LEN_MIN {
                write(&mut kept.records);
            } else if !kept.spill(size_of_val(&header(len)) + len, write, spill) {
                kept.records.extend_from_slice(header(0).as_flattened());
            }
        });
        if self.bytes > bytes_max {
            self.shrink_to(bytes_max / 4 * 3, spill);
        }
    }

    #[inline]
    fn change(&mut self, name: u64, change: impl FnOnce(&mut Kept)) {
        let kept = self.by_name.entry(name).or_insert_with(|| {
            self.bytes += ENTRY_BYTES;
            Kept::default()
        });
        self.bytes -= kept.bytes();
        change(kept);
        self.additions += 1;
        kept.age = self.additions;
        self.bytes += kept.bytes();
    }

    /// Large receipts go first, so that one client's cannot displace those of all others. Small
    /// ones are dropped, beginning with the least recently active session.
    #[cold]
    fn shrink_to(&mut self, bytes: usize, spill: Spill) {
        let rank = |(name, it): (&u64, &Kept)| (it.records.len() <= SMALL_BYTES, it.age, *name);
        let mut all = Vec::from_iter(self.by_name.iter().map(rank));
        all.sort_unstable();
        for (is_small, _, name) in all {
            if self.bytes <= bytes {
                return;
            }
            let Some(mut kept) = self.take(name) else { continue };
            if !is_small && kept.spill(0, |_| {}, spill) {
                self.bytes += kept.bytes();
                self.by_name.insert(name, kept);
            }
        }
    }

    pub(crate) fn remove(&mut self, name: u64) {
        self.take(name);
    }

    fn take(&mut self, name: u64) -> Option<Kept> {
        self.by_name.remove(&name).inspect(|kept| self.bytes -= kept.bytes())
    }

    /// Each session's name, its own records, and the spilled ones that precede them.
    pub(crate) fn all(&self) -> impl Iterator<Item = (u64, &[u8], &[Arc<dyn Spilled>])> {
        self.by_name.iter().map(|(name, it)| (*name, &it.records[..], &it.spilled[..]))
    }

    pub(crate) fn restore(&mut self, name: u64, records: &[u8]) {
        self.change(name, |kept| kept.records = records.to_vec());
    }

    /// Adds a part to a session's earliest spilled records. With `len`, it begins even earlier ones
    /// of that size.
    pub(crate) fn restore_spilled(
        &mut self,
        name: u64,
        len: Option<usize>,
        part: &[u8],
        spill: Spill,
    ) {
        self.change(name, |Kept { spilled, .. }| {
            if let Some(len) = len {
                let handle = spill(len, &mut || Vec::with_capacity(len));
                spilled.insert(0, handle.unwrap_or_else(|| Arc::new(Missing)));
            }
            spilled.first().inspect(|it| it.append(part));
        });
    }

    /// Replies with a session's encoded [`History`]. Spilled records are lent.
    pub(crate) fn write_history(&self, name: u64, last: u64, reply: &mut Reply) {
        let none = Kept::default();
        let Kept { spilled, records, .. } = self.by_name.get(&name).unwrap_or(&none);
        // Records that the node has freed may have replaced any earlier one.
        let pieces = Vec::from_iter(spilled.iter().rev().map_while(|it| it.get()));
        let len = pieces.iter().map(|it| it.len()).sum();
        reply.lend((&last.to_le_bytes(), records), len, 0, pieces.into_iter().rev());
    }
}

/// What an entry node learns when it moves a session.
pub(crate) struct History {
    /// No later request has run, or ever will.
    pub(crate) last: u64,
    pub(crate) replies: BTreeMap<u64, Vec<u8>>,
}

impl History {
    /// About the memory that it takes.
    pub(crate) fn bytes(&self) -> usize {
        self.replies.values().map(|it| ENTRY_BYTES + it.len()).sum()
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let word =
            |bytes: &mut &[u8]| Some(u64::from_le_bytes(*bytes.split_off(..8)?.first_chunk()?));
        let (last, mut replies) = (word(&mut bytes)?, BTreeMap::new());
        let too_large = CommandError::ReplyTooLarge.to_string();
        while let Some(first) = word(&mut bytes) {
            let len = word(&mut bytes)?;
            let mut rest = bytes.split_off(..len as usize)?;
            replies.remove(&first);
            for number in first..=last {
                let len = if rest == NOT_RUN { Ok(rest.len()) } else { resp::reply_len(rest) };
                let Some(reply) = len.ok().and_then(|len| rest.split_off(..len)) else { break };
                if memmem::find(reply, too_large.as_bytes()).is_none() {
                    replies.insert(number, reply.to_vec());
                }
            }
        }
        Some(Self { last, replies })
    }
}
