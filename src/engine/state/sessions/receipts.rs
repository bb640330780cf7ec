//! Receipts: the replies to a session's logged requests, kept until its entry node has them.
//!
//! They are not replicated. A node lacks those that were too large, that newer ones have displaced,
//! or that precede its snapshot. The outcome of such a request is then unknown.

use std::collections::BTreeMap;

use memchr::memmem;

use crate::base::resp;
use crate::engine::base::error::CommandError;

/// The receipt of a blocked command that was cancelled, and should be sent again.
pub(crate) const NOT_RUN: &[u8] = b"?\r\n";

/// A larger reply is kept only in spare room.
const LARGE_REPLY_BYTES: usize = 1 << 20;

/// The cost of a session without its buffer, and the largest buffer that is reused.
const ENTRY_BYTES: usize = 64;
const REUSED_BYTES_MAX: usize = 1 << 10;

/// The largest reply that is kept if all receipts may take `bytes_max`.
pub(crate) fn reply_bytes_max(bytes_max: usize) -> usize {
    LARGE_REPLY_BYTES.max(bytes_max / 4)
}

#[derive(Default)]
pub(crate) struct Receipts {
    by_name: BTreeMap<u64, Kept>,
    bytes: usize,
    additions: u64,
}

#[derive(Default)]
struct Kept {
    /// Each record has a request's number, a length, and the replies from that request on. It
    /// replaces an earlier one with that number, since a popped element can be put back.
    records: Vec<u8>,
    /// [`Receipts::additions`] at the last record.
    age: u64,
}

impl Kept {
    fn bytes(&self) -> usize {
        if self.records.is_empty() { 0 } else { ENTRY_BYTES + self.records.capacity() }
    }
}

impl Receipts {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Keeps the replies to a session's requests from `first` on, and its earlier ones unless they
    /// are acknowledged. Beyond `bytes_max`, the least recently active sessions lose theirs.
    pub(crate) fn add(
        &mut self,
        (name, first): (u64, u64),
        replies: &[u8],
        acknowledges: bool,
        bytes_max: usize,
    ) {
        let fits = replies.len() <= bytes_max.min(2 * reply_bytes_max(bytes_max));
        let replies = if fits { replies } else { &[] };
        let kept = self.by_name.entry(name).or_default();
        self.bytes -= kept.bytes();
        if acknowledges {
            kept.records.clear();
            kept.records.shrink_to(REUSED_BYTES_MAX);
        }
        kept.records.extend([first, replies.len() as u64].map(u64::to_le_bytes).as_flattened());
        kept.records.extend_from_slice(replies);
        self.additions += 1;
        kept.age = self.additions;
        self.bytes += kept.bytes();
        if self.bytes > bytes_max {
            self.shrink_to(bytes_max / 4 * 3);
        }
    }

    /// Large receipts go first, so that one client's cannot displace those of all others.
    #[cold]
    fn shrink_to(&mut self, bytes: usize) {
        let all = self.by_name.iter();
        let mut all = Vec::from_iter(all.map(|(name, it)| (it.bytes(), it.age, *name)));
        let class =
            |bytes| [LARGE_REPLY_BYTES, REUSED_BYTES_MAX].map(|it| bytes <= ENTRY_BYTES + it);
        all.sort_by_key(|(bytes, age, _)| (class(*bytes), *age));
        for (_, _, name) in all {
            if self.bytes > bytes {
                self.remove(name);
            }
        }
    }

    pub(crate) fn remove(&mut self, name: u64) {
        self.bytes -= self.by_name.remove(&name).map_or(0, |it| it.bytes());
    }

    /// Encodes a session's [`History`].
    pub(crate) fn history(&self, name: u64, last: u64) -> Vec<u8> {
        let records = self.by_name.get(&name).map_or(&[][..], |it| &it.records);
        [&last.to_le_bytes(), records].concat()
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
