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

use super::message::{WireBody, WireEntry, WireEntryBody, unwire_body, wire_body};
use super::{Encoded, Frame, FrameError, Header, PREFIX_BYTES, Payloads, WirePayload};
use super::{encode, padded};
use crate::limits::{APPEND_ENTRIES_MAX, FRAME_BYTES_MAX};
use crate::numbers::{ClusterId, Term};
use crate::raft::message::Message;

const MAGIC: [u8; 2] = *b"Mc";

/// Offset of the header.
const HEADER_AT: usize = 12;

const APPEND: u64 = 1;
const ACCEPTED: u64 = 2;
const FORWARD: u64 = 3;

const BATCH: u64 = 1;
const TICK: u64 = 2;

/// Encodes a message for the member at the other end of the link, in a compact frame if it has one.
/// Requires [`Feature::CompactFrames`](crate::level::Feature::CompactFrames) on both sides.
pub fn encode_direct(cluster: ClusterId, message: Message) -> Encoded {
    let Message { from, to, term, body } = message;
    let mut payloads = Vec::new();
    let body = wire_body(body, &mut payloads);
    let mut writer = Writer(Vec::with_capacity(4 * PREFIX_BYTES));
    writer.0.resize(HEADER_AT, 0);
    writer.number(term.0);
    let header_len =
        writer.body(&body).and_then(|()| u16::try_from(writer.0.len() - HEADER_AT).ok());
    let payload_bytes: usize = payloads.iter().map(|payload| padded(payload.len())).sum();
    let (Some(header_len), Ok(payload_bytes)) = (header_len, u32::try_from(payload_bytes)) else {
        let header = Header::Raft { cluster, from: from.0, to: to.0, term: term.0, body };
        return encode(&header, payloads);
    };
    let mut head = writer.0;
    let checksum = crc32fast::hash(&head[HEADER_AT..]);
    head[..2].copy_from_slice(&MAGIC);
    head[2..4].copy_from_slice(&header_len.to_le_bytes());
    head[4..8].copy_from_slice(&payload_bytes.to_le_bytes());
    head[8..HEADER_AT].copy_from_slice(&checksum.to_le_bytes());
    head.resize(head_bytes(header_len.into()), 0);
    Encoded { head, payloads }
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
    if crc32fast::hash(header).to_le_bytes() != frame[8..HEADER_AT] {
        return Err(FrameError::Checksum);
    }
    payloads.next = head_bytes(header.len());
    let mut reader = Reader(header);
    let fields = reader.number().zip(reader.body()).filter(|_| reader.0.is_empty());
    let (term, body) = fields.ok_or(FrameError::Archive)?;
    Ok(Frame::Compact { term: Term(term), body: unwire_body(body, payloads)? })
}

struct Writer(Vec<u8>);

impl Writer {
    /// `None` if the message has no compact form.
    fn body(&mut self, body: &WireBody) -> Option<()> {
        match *body {
            WireBody::Append { prev_index, prev_term, commit_index, round, ref entries } => {
                let count = entries.len() as u64;
                self.numbers([APPEND, prev_index, prev_term, commit_index, round, count]);
                return entries.iter().try_for_each(|entry| self.entry(prev_index, entry));
            }
            WireBody::AppendAccepted { match_index, round } => {
                self.numbers([ACCEPTED, match_index, round]);
            }
            WireBody::Forward { stream, seq, ref payload } => {
                self.number(FORWARD);
                self.batch(stream, seq, payload);
            }
            _ => return None,
        }
        Some(())
    }

    fn entry(&mut self, prev_index: u64, entry: &WireEntry) -> Option<()> {
        self.numbers([entry.index.wrapping_sub(prev_index), entry.term, entry.at_ms]);
        self.0.extend_from_slice(&entry.seed.to_le_bytes());
        match entry.body {
            WireEntryBody::Batch { origin, stream, seq, ref payload } => {
                self.numbers([BATCH, origin]);
                self.batch(stream, seq, payload);
            }
            WireEntryBody::Tick => self.number(TICK),
            WireEntryBody::Noop | WireEntryBody::Configuration(_) => return None,
        }
        Some(())
    }

    fn batch(&mut self, stream: u16, seq: u64, payload: &WirePayload) {
        self.numbers([stream.into(), seq, payload.len.into()]);
        self.0.extend_from_slice(&payload.checksum.to_le_bytes());
    }

    fn numbers<const N: usize>(&mut self, numbers: [u64; N]) {
        numbers.into_iter().for_each(|number| self.number(number));
    }

    fn number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.0.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.0.push(number as u8);
    }
}

/// Each method returns `None` if the header is invalid.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn body(&mut self) -> Option<WireBody> {
        Some(match self.number()? {
            APPEND => {
                let [prev_index, prev_term, commit_index, round, count] = self.numbers()?;
                let count = Some(count).filter(|count| *count <= APPEND_ENTRIES_MAX as u64)?;
                let entries = (0..count).map(|_| self.entry(prev_index)).collect::<Option<_>>()?;
                WireBody::Append { prev_index, prev_term, commit_index, round, entries }
            }
            ACCEPTED => {
                let [match_index, round] = self.numbers()?;
                WireBody::AppendAccepted { match_index, round }
            }
            FORWARD => {
                let (stream, seq, payload) = self.batch()?;
                WireBody::Forward { stream, seq, payload }
            }
            _ => return None,
        })
    }

    fn entry(&mut self, prev_index: u64) -> Option<WireEntry> {
        let [offset, term, at_ms] = self.numbers()?;
        let seed = u64::from_le_bytes(self.bytes()?);
        let body = match self.number()? {
            BATCH => {
                let (origin, (stream, seq, payload)) = (self.number()?, self.batch()?);
                WireEntryBody::Batch { origin, stream, seq, payload }
            }
            TICK => WireEntryBody::Tick,
            _ => return None,
        };
        Some(WireEntry { index: prev_index.wrapping_add(offset), term, at_ms, seed, body })
    }

    fn batch(&mut self) -> Option<(u16, u64, WirePayload)> {
        let [stream, seq, len] = self.numbers()?;
        let checksum = u32::from_le_bytes(self.bytes()?);
        Some((stream.try_into().ok()?, seq, WirePayload { len: len.try_into().ok()?, checksum }))
    }

    fn numbers<const N: usize>(&mut self) -> Option<[u64; N]> {
        let mut numbers = [0; N];
        for number in &mut numbers {
            *number = self.number()?;
        }
        Some(numbers)
    }

    fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let [byte] = self.bytes()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn bytes<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*bytes)
    }
}
