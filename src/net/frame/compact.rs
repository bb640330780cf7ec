//! Compact frames: a short header for the messages that every write causes. With the full header,
//! these would take more bytes than a typical command.
//!
//! | bytes | content |
//! |---|---|
//! | 2 | [`MAGIC`] |
//! | 2 | the length of the header |
//! | 4 | the length of the payloads, with their padding |
//! | 4 | the checksum of the header |
//! | varies | the header: the fields of the message, most of them as LEB128 numbers |
//!
//! Zeros pad this to the payload alignment, and to at least [`PREFIX_BYTES`]. The payloads follow
//! as in any frame. The cluster, the sender and the recipient are those of the link, so a compact
//! frame cannot be relayed.

use super::{Frame, FrameError, PREFIX_BYTES, Payloads, WirePayload, padded};
use crate::base::limits::{APPEND_ENTRIES_MAX, FRAME_BYTES_MAX};
use crate::numbers::{Index, MemberId, Round, Seq, Stream, Term};
use crate::raft::message::{Body, Message};
use crate::raft::types::{Entry, EntryBody, Payload};

const MAGIC: [u8; 2] = *b"Mc";

/// Offset of the header.
const HEADER_AT: usize = 12;

const APPEND: u64 = 1;
const ACCEPTED: u64 = 2;
const FORWARD: u64 = 3;

const BATCH: u64 = 1;
const TICK: u64 = 2;

/// Replaces `head` with the start of a compact frame, and returns the payloads that follow it.
/// `None` if the message has no compact form.
pub(in crate::net) fn write_head<'a>(
    Message { term, body, .. }: &'a Message,
    head: &mut Vec<u8>,
) -> Option<impl Iterator<Item = &'a Payload> + use<'a>> {
    head.clear();
    head.extend([0; HEADER_AT]);
    let mut writer = Writer { head, payload_bytes: 0 };
    writer.number(term.0);
    writer.body(body)?;
    let payload_bytes = u32::try_from(writer.payload_bytes).ok()?;
    let header_len = u16::try_from(head.len() - HEADER_AT).ok()?;
    let checksum = libdeflater::crc32(&head[HEADER_AT..]);
    head[..2].copy_from_slice(&MAGIC);
    head[2..4].copy_from_slice(&header_len.to_le_bytes());
    head[4..8].copy_from_slice(&payload_bytes.to_le_bytes());
    head[8..HEADER_AT].copy_from_slice(&checksum.to_le_bytes());
    head.resize(head_bytes(header_len.into()), 0);
    let (entries, forwarded) = match body {
        Body::AppendRequest { entries, .. } => (&entries[..], None),
        Body::Forward { payload, .. } => (&[][..], Some(payload)),
        _ => (&[][..], None),
    };
    let batches = entries.iter().filter_map(|entry| match &entry.body {
        EntryBody::Batch { payload, .. } => Some(payload),
        _ => None,
    });
    Some(batches.chain(forwarded))
}

pub(super) fn is_compact(prefix: &[u8; PREFIX_BYTES]) -> bool {
    prefix[..2] == MAGIC
}

fn header_len(prefix: &[u8]) -> usize {
    u16::from_le_bytes([prefix[2], prefix[3]]).into()
}

/// The offset of the payloads.
fn head_bytes(header_len: usize) -> usize {
    padded(HEADER_AT + header_len).max(PREFIX_BYTES)
}

pub(super) fn frame_bytes(prefix: &[u8; PREFIX_BYTES]) -> Result<usize, FrameError> {
    let payload_bytes = u32::from_le_bytes([prefix[4], prefix[5], prefix[6], prefix[7]]);
    if payload_bytes as usize > FRAME_BYTES_MAX {
        return Err(FrameError::FrameTooLong(payload_bytes.into()));
    }
    Ok(head_bytes(header_len(prefix)) + payload_bytes as usize)
}

/// Precondition: the frame has the length that [`frame_bytes`] returns.
pub(super) fn decode(payloads: &mut Payloads<'_>) -> Result<Frame, FrameError> {
    let frame = payloads.frame;
    let header = &frame[HEADER_AT..HEADER_AT + header_len(frame)];
    if libdeflater::crc32(header).to_le_bytes() != frame[8..HEADER_AT] {
        return Err(FrameError::Checksum);
    }
    payloads.next = head_bytes(header.len());
    let mut reader = Reader(header);
    let [term] = reader.numbers()?;
    let body = reader.body(payloads)?;
    match reader.0.is_empty() {
        true => Ok(Frame::Compact { term: Term(term), body }),
        false => Err(FrameError::Archive),
    }
}

struct Writer<'a> {
    head: &'a mut Vec<u8>,
    payload_bytes: usize,
}

impl Writer<'_> {
    /// `None` if the message has no compact form.
    fn body(&mut self, body: &Body) -> Option<()> {
        match body {
            Body::AppendRequest { prev_index, prev_term, commit_index, round, entries } => {
                let count = entries.len() as u64;
                self.numbers([APPEND, prev_index.0, prev_term.0, commit_index.0, round.0, count]);
                return entries.iter().try_for_each(|entry| self.entry(*prev_index, entry));
            }
            Body::AppendAccepted { match_index, round } => {
                self.numbers([ACCEPTED, match_index.0, round.0]);
            }
            Body::Forward { stream, seq, payload } => {
                self.number(FORWARD);
                self.batch(*stream, *seq, payload);
            }
            _ => return None,
        }
        Some(())
    }

    fn entry(&mut self, prev_index: Index, entry: &Entry) -> Option<()> {
        self.numbers([entry.index.0.wrapping_sub(prev_index.0), entry.term.0, entry.at_ms]);
        self.head.extend(entry.seed.to_le_bytes());
        match &entry.body {
            EntryBody::Batch { origin, stream, seq, payload } => {
                self.numbers([BATCH, origin.0]);
                self.batch(*stream, *seq, payload);
            }
            EntryBody::Tick => self.number(TICK),
            EntryBody::Noop | EntryBody::Configuration(_) => return None,
        }
        Some(())
    }

    fn batch(&mut self, stream: Stream, seq: Seq, payload: &Payload) {
        self.numbers([stream.into(), seq.0, payload.len() as u64]);
        self.head.extend(payload.checksum().to_le_bytes());
        self.payload_bytes += padded(payload.len());
    }

    fn numbers<const N: usize>(&mut self, numbers: [u64; N]) {
        numbers.into_iter().for_each(|number| self.number(number));
    }

    fn number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.head.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.head.push(number as u8);
    }
}

/// The unread part of a header.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn body(&mut self, payloads: &mut Payloads<'_>) -> Result<Body, FrameError> {
        Ok(match self.numbers()? {
            [APPEND] => {
                let [prev_index, prev_term, commit_index, round, count] = self.numbers()?;
                if count > APPEND_ENTRIES_MAX.min(self.0.len()) as u64 {
                    return Err(FrameError::Archive);
                }
                let mut entries = Vec::with_capacity(count as usize);
                for _ in 0..count {
                    entries.push(self.entry(prev_index, payloads)?);
                }
                Body::AppendRequest {
                    prev_index: Index(prev_index),
                    prev_term: Term(prev_term),
                    commit_index: Index(commit_index),
                    round: Round(round),
                    entries,
                }
            }
            [ACCEPTED] => {
                let [match_index, round] = self.numbers()?;
                Body::AppendAccepted { match_index: Index(match_index), round: Round(round) }
            }
            [FORWARD] => {
                let (stream, seq, payload) = self.batch(payloads)?;
                Body::Forward { stream, seq, payload }
            }
            _ => return Err(FrameError::Archive),
        })
    }

    fn entry(&mut self, prev_index: u64, payloads: &mut Payloads<'_>) -> Result<Entry, FrameError> {
        let [offset, term, at_ms] = self.numbers()?;
        let seed = u64::from_le_bytes(self.bytes()?);
        let body = match self.numbers()? {
            [BATCH] => {
                let ([origin], (stream, seq, payload)) = (self.numbers()?, self.batch(payloads)?);
                EntryBody::Batch { origin: MemberId(origin), stream, seq, payload }
            }
            [TICK] => EntryBody::Tick,
            _ => return Err(FrameError::Archive),
        };
        let index = Index(prev_index.wrapping_add(offset));
        Ok(Entry { index, term: Term(term), at_ms, seed, body })
    }

    fn batch(&mut self, payloads: &mut Payloads<'_>) -> Result<(Stream, Seq, Payload), FrameError> {
        let [stream, seq, len] = self.numbers()?;
        let checksum = u32::from_le_bytes(self.bytes()?);
        let (Ok(stream), Ok(len)) = (stream.try_into(), len.try_into()) else {
            return Err(FrameError::Archive);
        };
        Ok((stream, Seq(seq), payloads.take(&WirePayload { len, checksum })?))
    }

    fn numbers<const N: usize>(&mut self) -> Result<[u64; N], FrameError> {
        let mut numbers = [0; N];
        for number in &mut numbers {
            let Some(read) = self.number() else { return Err(FrameError::Archive) };
            *number = read;
        }
        Ok(numbers)
    }

    fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = *self.0.split_off_first()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn bytes<const N: usize>(&mut self) -> Result<[u8; N], FrameError> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or(FrameError::Archive)?;
        self.0 = rest;
        Ok(*bytes)
    }
}
