//! Raft messages as they appear in a frame's header, where payloads are only described.

use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};

use super::{FrameError, Payloads, WirePayload, wire_payload};
use crate::base::limits::APPEND_ENTRIES_MAX;
use crate::numbers::{Index, MemberId, Round, Seq, Term};
use crate::raft::message::Body;
use crate::raft::types::{Entry, EntryBody, Payload};
use crate::raft::wire::WireConfiguration;

#[derive(Archive, Serialize, Deserialize)]
pub(super) enum WireBody {
    PreVoteRequest {
        last_index: u64,
        last_term: u64,
    },
    PreVoteResponse {
        granted: bool,
    },
    VoteRequest {
        last_index: u64,
        last_term: u64,
        transfer: bool,
    },
    VoteResponse {
        granted: bool,
    },
    Append {
        prev_index: u64,
        prev_term: u64,
        commit_index: u64,
        round: u64,
        entries: Vec<WireEntry>,
    },
    AppendAccepted {
        match_index: u64,
        round: u64,
    },
    AppendRejected {
        prev_index: u64,
        hint_index: u64,
        hint_term: u64,
        round: u64,
    },
    Forward {
        stream: u16,
        seq: u64,
        payload: WirePayload,
    },
    ForwardExpected {
        stream: u16,
        expected: u64,
    },
    ReadIndexRequest {
        id: u64,
    },
    ReadIndexResponse {
        id: u64,
        index: u64,
        at_ms: u64,
    },
    TimeoutNow,
    SnapshotOffer {
        last_index: u64,
        last_term: u64,
    },
    SnapshotInstalled {
        last_index: u64,
    },
    Busy {
        leads: bool,
        commit_index: u64,
    },
}

#[derive(Archive, Serialize, Deserialize)]
pub(super) struct WireEntry {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) at_ms: u64,
    pub(crate) seed: u64,
    pub(crate) body: WireEntryBody,
}

#[derive(Archive, Serialize, Deserialize)]
pub(super) enum WireEntryBody {
    Noop,
    Batch { origin: u64, stream: u16, seq: u64, payload: WirePayload },
    Configuration(WireConfiguration),
    Tick,
}

pub(super) fn wire_body(body: Body, payloads: &mut Vec<Payload>) -> WireBody {
    match body {
        Body::PreVoteRequest { last_index, last_term } => {
            WireBody::PreVoteRequest { last_index: last_index.0, last_term: last_term.0 }
        }
        Body::PreVoteResponse { granted } => WireBody::PreVoteResponse { granted },
        Body::VoteRequest { last_index, last_term, transfer } => {
            WireBody::VoteRequest { last_index: last_index.0, last_term: last_term.0, transfer }
        }
        Body::VoteResponse { granted } => WireBody::VoteResponse { granted },
        Body::AppendRequest { prev_index, prev_term, commit_index, round, entries } => {
            WireBody::Append {
                prev_index: prev_index.0,
                prev_term: prev_term.0,
                commit_index: commit_index.0,
                round: round.0,
                entries: entries.into_iter().map(|entry| wire_entry(entry, payloads)).collect(),
            }
        }
        Body::AppendAccepted { match_index, round } => {
            WireBody::AppendAccepted { match_index: match_index.0, round: round.0 }
        }
        Body::AppendRejected { prev_index, hint_index, hint_term, round } => {
            WireBody::AppendRejected {
                prev_index: prev_index.0,
                hint_index: hint_index.0,
                hint_term: hint_term.0,
                round: round.0,
            }
        }
        Body::Forward { stream, seq, payload } => {
            WireBody::Forward { stream, seq: seq.0, payload: wire_payload(payload, payloads) }
        }
        Body::ForwardExpected { stream, expected } => {
            WireBody::ForwardExpected { stream, expected: expected.0 }
        }
        Body::ReadIndexRequest { id } => WireBody::ReadIndexRequest { id },
        Body::ReadIndexResponse { id, index, at_ms } => {
            WireBody::ReadIndexResponse { id, index: index.0, at_ms }
        }
        Body::TimeoutNow => WireBody::TimeoutNow,
        Body::SnapshotOffer { last_index, last_term } => {
            WireBody::SnapshotOffer { last_index: last_index.0, last_term: last_term.0 }
        }
        Body::SnapshotInstalled { last_index } => {
            WireBody::SnapshotInstalled { last_index: last_index.0 }
        }
        Body::Busy { leads, commit_index } => {
            WireBody::Busy { leads, commit_index: commit_index.0 }
        }
    }
}

pub(super) fn unwire_body(body: WireBody, payloads: &mut Payloads<'_>) -> Result<Body, FrameError> {
    Ok(match body {
        WireBody::PreVoteRequest { last_index, last_term } => {
            Body::PreVoteRequest { last_index: Index(last_index), last_term: Term(last_term) }
        }
        WireBody::PreVoteResponse { granted } => Body::PreVoteResponse { granted },
        WireBody::VoteRequest { last_index, last_term, transfer } => Body::VoteRequest {
            last_index: Index(last_index),
            last_term: Term(last_term),
            transfer,
        },
        WireBody::VoteResponse { granted } => Body::VoteResponse { granted },
        WireBody::Append { prev_index, prev_term, commit_index, round, entries } => {
            if entries.len() > APPEND_ENTRIES_MAX {
                return Err(FrameError::TooManyEntries(entries.len()));
            }
            let entries = entries.into_iter().map(|entry| unwire_entry(entry, payloads));
            Body::AppendRequest {
                prev_index: Index(prev_index),
                prev_term: Term(prev_term),
                commit_index: Index(commit_index),
                round: Round(round),
                entries: entries.collect::<Result<_, _>>()?,
            }
        }
        WireBody::AppendAccepted { match_index, round } => {
            Body::AppendAccepted { match_index: Index(match_index), round: Round(round) }
        }
        WireBody::AppendRejected { prev_index, hint_index, hint_term, round } => {
            Body::AppendRejected {
                prev_index: Index(prev_index),
                hint_index: Index(hint_index),
                hint_term: Term(hint_term),
                round: Round(round),
            }
        }
        WireBody::Forward { stream, seq, payload } => {
            Body::Forward { stream, seq: Seq(seq), payload: payloads.take(&payload)? }
        }
        WireBody::ForwardExpected { stream, expected } => {
            Body::ForwardExpected { stream, expected: Seq(expected) }
        }
        WireBody::ReadIndexRequest { id } => Body::ReadIndexRequest { id },
        WireBody::ReadIndexResponse { id, index, at_ms } => {
            Body::ReadIndexResponse { id, index: Index(index), at_ms }
        }
        WireBody::TimeoutNow => Body::TimeoutNow,
        WireBody::SnapshotOffer { last_index, last_term } => {
            Body::SnapshotOffer { last_index: Index(last_index), last_term: Term(last_term) }
        }
        WireBody::SnapshotInstalled { last_index } => {
            Body::SnapshotInstalled { last_index: Index(last_index) }
        }
        WireBody::Busy { leads, commit_index } => {
            Body::Busy { leads, commit_index: Index(commit_index) }
        }
    })
}

fn wire_entry(entry: Entry, payloads: &mut Vec<Payload>) -> WireEntry {
    let body = match entry.body {
        EntryBody::Noop => WireEntryBody::Noop,
        EntryBody::Tick => WireEntryBody::Tick,
        EntryBody::Batch { origin, stream, seq, payload } => WireEntryBody::Batch {
            origin: origin.0,
            stream,
            seq: seq.0,
            payload: wire_payload(payload, payloads),
        },
        EntryBody::Configuration(configuration) => {
            WireEntryBody::Configuration(WireConfiguration::from(&*configuration))
        }
    };
    WireEntry {
        index: entry.index.0,
        term: entry.term.0,
        at_ms: entry.at_ms,
        seed: entry.seed,
        body,
    }
}

fn unwire_entry(wire: WireEntry, payloads: &mut Payloads<'_>) -> Result<Entry, FrameError> {
    let body = match wire.body {
        WireEntryBody::Noop => EntryBody::Noop,
        WireEntryBody::Tick => EntryBody::Tick,
        WireEntryBody::Batch { origin, stream, seq, payload } => EntryBody::Batch {
            origin: MemberId(origin),
            stream,
            seq: Seq(seq),
            payload: payloads.take(&payload)?,
        },
        WireEntryBody::Configuration(configuration) => {
            EntryBody::Configuration(Arc::new(configuration.into()))
        }
    };
    Ok(Entry {
        index: Index(wire.index),
        term: Term(wire.term),
        at_ms: wire.at_ms,
        seed: wire.seed,
        body,
    })
}
