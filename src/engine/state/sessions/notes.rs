//! What a host logs about its remote sessions. The notes are the preamble of their batch, so no
//! client can send one, and other batches pay nothing for them.

use rkyv::api::high::to_bytes_in;
use rkyv::rancor::Failure;
use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use crate::numbers::Millis;

#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug)]
pub(crate) struct Note {
    /// The position of the request that it concerns. Notes are in that order.
    pub(crate) at: u32,
    pub(crate) subject: Subject,
}

#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug)]
pub(crate) enum Subject {
    Span(Span),
    /// If this XREAD blocks, its host reports the ids that stand for `$` and `+`.
    Resolve,
    /// This runs instead of the request, which is a placeholder.
    Event(Event),
}

/// Consecutive requests of one session.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug)]
pub(crate) struct Span {
    pub(crate) address: Address,
    pub(crate) first: u64,
    pub(crate) count: u32,
    /// If false, the numbers are only upper bounds, so no receipts are kept.
    pub(crate) is_exact: bool,
    pub(crate) is_resp3: bool,
    /// The entry node has the replies to all earlier spans.
    pub(crate) acknowledges: bool,
}

/// The names that the entry node has chosen, and the session's client id on its host.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) link: u64,
    pub(crate) name: u64,
    pub(crate) client: u64,
}

#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug)]
pub(crate) enum Event {
    Open {
        link: u64,
        grace_ms: Millis,
    },
    /// It follows all other notes of its link.
    Close {
        link: u64,
    },
    End {
        client: u64,
        is_agreed: bool,
    },
    /// Takes a session over from another link, and replies with an encoded
    /// [`History`](super::receipts::History), or with null if that is unknown.
    Adopt {
        to: Address,
        from: u64,
        number: u64,
        /// The number of its last request, if the entry node lacks that reply, and otherwise 0.
        unanswered: u64,
        fences: bool,
        is_repeated: bool,
    },
    /// The entry node has all replies so far. Since [`Feature::Releases`](crate::level::Feature).
    Release {
        client: u64,
    },
}

#[derive(Archive, Serialize, Deserialize, Default)]
pub(crate) struct Notes(pub(crate) Vec<Note>);

impl Notes {
    pub(crate) fn encode(&self) -> AlignedVec {
        let bytes = size_of::<ArchivedNotes>() + self.0.len() * size_of::<ArchivedNote>();
        to_bytes_in::<_, Failure>(self, AlignedVec::with_capacity(bytes))
            .expect("invariant: plain data always archives")
    }

    /// Invalid bytes give no notes.
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let mut aligned = AlignedVec::<16>::with_capacity(bytes.len());
        aligned.extend_from_slice(bytes);
        rkyv::from_bytes::<Self, Failure>(&aligned).unwrap_or_default()
    }
}
