//! Published messages in flight between shards. Like subscriptions, this state is node-local,
//! but snapshots carry the `Positions`.

use std::collections::BTreeMap;

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::limits::SHARD_BACKLOG_BYTES_MAX;

/// Set in the length of a channel of SPUBLISH.
const SHARDED: u32 = 1 << 31;

#[derive(Debug, Default)]
pub(crate) struct Forwarding {
    /// Whether SPUBLISH and keyspace notifications are forwarded too, as with `plain-clients`.
    pub(crate) covers_all: bool,
    /// The messages that the current entry has published.
    pub(super) outgoing: Outgoing,
    pub(crate) positions: Positions,
    /// The current entry has said that the reachable shards have all messages up to this index.
    pub(crate) confirmed: Option<u64>,
}

/// How far a shard has come with the messages between shards. They are numbered by the index of the
/// entry that has published them.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Positions {
    /// The last entry of this shard that had messages.
    pub(crate) published: u64,
    /// For each other shard: its cluster, and the last of its entries whose messages have arrived.
    pub(crate) received: BTreeMap<String, (u128, u64)>,
}

/// Channels and payloads, each after its length in four bytes.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    pub(crate) bytes: Vec<u8>,
    pub(crate) count: u64,
    /// The messages that did not fit into [`SHARD_BACKLOG_BYTES_MAX`].
    pub(crate) dropped: u64,
}

impl Forwarding {
    pub(crate) fn push(&mut self, channel: &[u8], payload: &[u8]) {
        self.push_message(false, channel, payload);
    }

    pub(in crate::engine) fn push_message(
        &mut self,
        is_sharded: bool,
        channel: &[u8],
        payload: &[u8],
    ) {
        let Outgoing { bytes, count, dropped } = &mut self.outgoing;
        if bytes.len() + channel.len() + payload.len() + 8 > SHARD_BACKLOG_BYTES_MAX {
            *dropped += 1;
            return;
        }
        for (part, flag) in [(channel, if is_sharded { SHARDED } else { 0 }), (payload, 0)] {
            bytes.extend_from_slice(&(part.len() as u32 | flag).to_le_bytes());
            bytes.extend_from_slice(part);
        }
        *count += 1;
    }

    /// Unlike other messages, notifications can be far larger than the entry that causes them.
    pub(in crate::engine) fn push_event(
        &mut self,
        channel: &[u8],
        payload: &[u8],
        bytes_max: Option<usize>,
    ) {
        match bytes_max.is_some_and(|max| self.outgoing.bytes.len() >= max) {
            true => self.outgoing.dropped += 1,
            false => self.push(channel, payload),
        }
    }

    #[inline]
    pub(crate) fn has_outgoing(&self) -> bool {
        self.outgoing.count | self.outgoing.dropped != 0
    }

    pub(crate) fn take_outgoing(&mut self) -> Outgoing {
        std::mem::take(&mut self.outgoing)
    }

    /// Notes that another shard will send no more messages up to `index`. Returns whether any may
    /// be missing. At the first contact, that is so only if the sender `has_dropped` some.
    pub(in crate::engine) fn skip(
        &mut self,
        shard: &str,
        (cluster, index): (u128, u64),
        has_dropped: bool,
    ) -> bool {
        let is_known = self.positions.received.contains_key(shard);
        self.admit(shard, cluster, index) && (is_known || has_dropped)
    }

    /// Notes that the current entry has lost notifications.
    pub(in crate::engine) fn lose_events(&mut self) {
        self.outgoing.dropped += u64::from(self.covers_all);
    }

    /// Notes that the messages of another shard's entry have arrived. Returns false for a repeat.
    /// Precondition: the shard is in the view, which bounds the number of names.
    pub(crate) fn admit(&mut self, shard: &str, cluster: u128, index: u64) -> bool {
        let Some(last) = self.positions.received.get_mut(shard) else {
            return self.positions.received.insert(shard.to_owned(), (cluster, index)).is_none();
        };
        let is_new = last.0 != cluster || last.1 < index;
        if is_new {
            *last = (cluster, index);
        }
        is_new
    }
}

/// Like [`messages`], each preceded by whether it is from SPUBLISH.
pub(in crate::engine) fn marked_messages(
    mut bytes: &[u8],
) -> impl Iterator<Item = (bool, &[u8], &[u8])> {
    let mut part = move || {
        let (header, rest) = bytes.split_first_chunk()?;
        let header = u32::from_le_bytes(*header);
        let (part, rest) = rest.split_at_checked((header & !SHARDED) as usize)?;
        bytes = rest;
        Some((header & SHARDED != 0, part))
    };
    std::iter::from_fn(move || {
        let (is_sharded, channel) = part()?;
        Some((is_sharded, channel, part()?.1))
    })
}
