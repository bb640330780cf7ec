//! Published messages on their way between shards. Like subscriptions, this state is node-local.

use std::collections::BTreeMap;

use crate::limits::SHARD_BACKLOG_BYTES_MAX;

#[derive(Debug, Default)]
pub struct Forwarding {
    /// The messages that the current entry has published.
    pub(super) outgoing: Outgoing,
    /// For each other shard: its cluster, and the last of its entries whose messages have arrived.
    received: BTreeMap<String, (u128, u64)>,
}

/// Channels and payloads, each after its length in four bytes.
#[derive(Debug, Default)]
pub struct Outgoing {
    pub bytes: Vec<u8>,
    pub count: u64,
    /// The messages that did not fit into [`SHARD_BACKLOG_BYTES_MAX`].
    pub dropped: u64,
}

impl Forwarding {
    pub fn push(&mut self, channel: &[u8], payload: &[u8]) {
        let Outgoing { bytes, count, dropped } = &mut self.outgoing;
        if bytes.len() + channel.len() + payload.len() + 8 > SHARD_BACKLOG_BYTES_MAX {
            *dropped += 1;
            return;
        }
        for part in [channel, payload] {
            bytes.extend_from_slice(&(part.len() as u32).to_le_bytes());
            bytes.extend_from_slice(part);
        }
        *count += 1;
    }

    #[inline]
    pub fn has_outgoing(&self) -> bool {
        self.outgoing.count | self.outgoing.dropped != 0
    }

    pub fn take_outgoing(&mut self) -> Outgoing {
        std::mem::take(&mut self.outgoing)
    }

    /// Notes that the messages of another shard's entry have arrived. Returns false for a repeat.
    /// Precondition: the shard is in the view, which bounds the number of names.
    pub fn admit(&mut self, shard: &str, cluster: u128, index: u64) -> bool {
        let Some(last) = self.received.get_mut(shard) else {
            return self.received.insert(shard.to_owned(), (cluster, index)).is_none();
        };
        let is_new = last.0 != cluster || last.1 < index;
        if is_new {
            *last = (cluster, index);
        }
        is_new
    }
}

/// The channels and payloads in [`Outgoing::bytes`], up to the first malformed one.
pub fn messages(mut bytes: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut part = move || {
        let (length, rest) = bytes.split_first_chunk()?;
        let (part, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        bytes = rest;
        Some(part)
    };
    std::iter::from_fn(move || Some((part()?, part()?)))
}
