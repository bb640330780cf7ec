//! The subscriptions of this node's clients, and their pending messages.
//!
//! Messages go through the log like writes, so every node sees them in the same order.
//! Subscriptions are node-local: they are not part of the replicated state, digests or snapshots.
//!
//! Messages are buffered per net role until the apply role takes them. If a buffer exceeds
//! its bound, its messages are dropped and their receivers disconnected, because a
//! subscriber that stays connected must not miss any message.
//!
//! # Life of a message
//! 1. On SUBSCRIBE, the net role notifies the apply role before it confirms to the client, so the
//!    client misses nothing published after the confirmation.
//! 2. PUBLISH is logged but changes no key. Each node that applies it passes the message to its net
//!    roles, once per apply run. On a node without subscribers, this costs one branch.
//! 3. A subscriber is also disconnected if it exceeds its output limit, if its node loads a
//!    snapshot in place of entries that may have held messages, or if its node is removed.
//!
//! The [`directory`] counts the subscribers of all nodes. In a shard, the messages of PUBLISH are
//! also collected for [`forwarding`] to the other shards. With `plain-clients`, so are those of
//! SPUBLISH and keyspace notifications.

pub(crate) mod directory;
pub(crate) mod forwarding;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use rkyv::{Archive, Deserialize, Serialize};
use smallvec::SmallVec;

use self::forwarding::Forwarding;
use crate::base::glob::{candidates, glob_match};
use crate::base::limits::PUBLISHED_BYTES_MAX;
use crate::engine::base::reply::Reply;
use crate::numbers::Stream;

/// A list of at least this many receivers is compared with those of so many earlier deliveries, so
/// that messages to alternating channels store it once. A shorter one is compared with the last.
const COMPARED_DELIVERIES: usize = 64;

/// The kind of a subscription. Log entries and snapshots identify it by its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Topic {
    Channel,
    /// A glob pattern over channel names.
    Pattern,
    /// An SPUBLISH channel. There is a single shard, which includes all nodes.
    Shard,
}

impl Topic {
    pub(crate) const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::Shard];
}

/// A client, as its own node addresses it.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subscriber {
    pub(crate) stream: Stream,
    /// A connection id that is meaningful only to the net role identified by `stream`.
    pub(crate) connection: u64,
}

/// A client subscribing or unsubscribing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) subscriber: Subscriber,
    pub(crate) topic: Topic,
    pub(crate) name: Vec<u8>,
    pub(crate) subscribes: bool,
}

/// A PUBSUB query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Question {
    /// The channels that have subscribers and match the pattern.
    Channels { topic: Topic, pattern: Option<Vec<u8>> },
    /// The number of subscribers of each channel.
    Counts { topic: Topic, channels: Vec<Vec<u8>> },
    /// The number of patterns.
    Patterns,
}

impl Question {
    /// Parses a subcommand of PUBSUB, whose `name` is in lower case.
    pub(crate) fn parse(name: &str, arguments: &[&[u8]]) -> Option<Self> {
        let mut owned = arguments.iter().map(|argument| argument.to_vec());
        let topic = if name.starts_with("shard") { Topic::Shard } else { Topic::Channel };
        match name {
            "channels" | "shardchannels" if arguments.len() <= 1 => {
                Some(Self::Channels { topic, pattern: owned.next() })
            }
            "numsub" | "shardnumsub" => Some(Self::Counts { topic, channels: owned.collect() }),
            "numpat" => Some(Self::Patterns),
            _ => None,
        }
    }
}

type Names = BTreeMap<Vec<u8>, BTreeSet<Subscriber>>;

/// All subscriptions of this node's clients.
#[derive(Debug, Default)]
pub(crate) struct Subscribers {
    channels: Names,
    patterns: Names,
    shards: Names,
    /// One buffer per net role, up to the last role that has had a subscriber.
    published: Vec<Published>,
    has_published: bool,
    /// The bound on each buffer, if it is not [`PUBLISHED_BYTES_MAX`].
    pub(crate) bytes_max: Option<usize>,
    /// PUBLISH counts the subscribers of all nodes also outside scripts.
    pub(crate) counts_cluster: bool,
    pub(crate) forwarding: Forwarding,
}

/// Messages for the clients of one net role, in log order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Published {
    /// The pattern, channel and payload of each delivery, concatenated.
    bytes: Vec<u8>,
    deliveries: Vec<Delivery>,
    /// The receivers of each delivery, concatenated.
    receivers: Vec<u64>,
    /// The buffer overflowed and all its messages were dropped.
    pub(crate) is_lost: bool,
}

/// A rollback point: the lengths of `bytes`, `deliveries` and `receivers` for each net role. Empty
/// if all are 0. Then the same for the messages to other shards.
pub(crate) struct PublishedMark(Vec<[usize; 3]>, (usize, u64, u64));

/// Positions in the buffers of a [`Published`]. Deliveries may share a payload or their receivers.
#[derive(Debug, PartialEq, Eq)]
struct Delivery {
    topic: Topic,
    pattern: Range<u32>,
    channel: Range<u32>,
    payload: Range<u32>,
    receivers: Range<u32>,
}

/// A message and the clients that receive it through the same subscription.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Message<'a> {
    pub(crate) topic: Topic,
    /// Empty unless the topic is a pattern.
    pub(crate) pattern: &'a [u8],
    pub(crate) channel: &'a [u8],
    pub(crate) payload: &'a [u8],
    /// The [`Subscriber::connection`] of each receiver.
    pub(crate) receivers: &'a [u64],
}

impl Subscribers {
    pub(crate) fn apply(&mut self, change: Change) {
        let Change { subscriber, topic, name, subscribes } = change;
        let names = match topic {
            Topic::Channel => &mut self.channels,
            Topic::Pattern => &mut self.patterns,
            Topic::Shard => &mut self.shards,
        };
        if subscribes {
            names.entry(name).or_default().insert(subscriber);
            let streams = usize::from(subscriber.stream) + 1;
            if self.published.len() < streams {
                self.published.resize_with(streams, Published::default);
            }
        } else if let Some(subscribers) = names.get_mut(&name) {
            subscribers.remove(&subscriber);
            if subscribers.is_empty() {
                names.remove(&name);
            }
        }
    }

    #[inline]
    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty() && self.shards.is_empty()
    }

    /// Queues a message for its subscribers and returns the number of receivers. A client with two
    /// matching subscriptions counts twice.
    #[inline]
    pub(crate) fn publish(&mut self, is_sharded: bool, channel: &[u8], payload: &[u8]) -> usize {
        if self.is_empty() { 0 } else { self.publish_to_some(is_sharded, channel, payload) }
    }

    fn publish_to_some(&mut self, is_sharded: bool, channel: &[u8], payload: &[u8]) -> usize {
        let Self { channels, patterns, shards, published, has_published, bytes_max, .. } = self;
        let mut gathering = Gathering {
            published,
            bytes_max: bytes_max.unwrap_or(PUBLISHED_BYTES_MAX),
            have_payload: SmallVec::new(),
        };
        let (topic, names) = match is_sharded {
            true => (Topic::Shard, shards),
            false => (Topic::Channel, channels),
        };
        let mut count = 0;
        if let Some(subscribers) = names.get(channel) {
            count += gathering.add(topic, [b"", channel, payload], subscribers);
        }
        if !is_sharded {
            for (pattern, subscribers) in candidates(patterns, channel) {
                if glob_match(pattern, channel) {
                    let parts = [pattern, channel, payload];
                    count += gathering.add(Topic::Pattern, parts, subscribers);
                }
            }
        }
        *has_published |= count > 0;
        count
    }

    #[inline]
    pub(in crate::engine) fn mark(&self) -> PublishedMark {
        let lengths = |it: &Published| [it.bytes.len(), it.deliveries.len(), it.receivers.len()];
        let published = if self.has_published { &self.published[..] } else { &[] };
        let forwarding::Outgoing { bytes, count, dropped } = &self.forwarding.outgoing;
        PublishedMark(published.iter().map(lengths).collect(), (bytes.len(), *count, *dropped))
    }

    /// Drops the messages queued after `mark`. Precondition: no messages have been taken since.
    pub(in crate::engine) fn rewind(&mut self, mark: &PublishedMark) {
        let (outgoing, (bytes, count, dropped)) = (&mut self.forwarding.outgoing, mark.1);
        outgoing.bytes.truncate(bytes);
        (outgoing.count, outgoing.dropped) = (count, dropped);
        for (stream, published) in self.published.iter_mut().enumerate() {
            let [bytes, deliveries, receivers] = mark.0.get(stream).copied().unwrap_or_default();
            published.bytes.truncate(bytes);
            published.deliveries.truncate(deliveries);
            published.receivers.truncate(receivers);
        }
        self.has_published = self.published.iter().any(|it| !it.is_empty());
    }

    /// Whether any messages are queued.
    #[inline]
    pub(crate) fn has_published(&self) -> bool {
        self.has_published
    }

    /// The size of the largest per-role message buffer.
    pub(crate) fn published_bytes_max(&self) -> usize {
        self.published.iter().map(Published::bytes).max().unwrap_or(0)
    }

    /// Takes the messages queued for a net role, if any.
    pub(crate) fn take_published(&mut self, stream: Stream) -> Option<Published> {
        let published = std::mem::take(self.published.get_mut(usize::from(stream))?);
        self.has_published = self.published.iter().any(|it| !it.is_empty());
        (!published.is_empty()).then_some(published)
    }

    /// Marks all buffers as lost. Called when this node has missed messages, so that its
    /// subscribers are disconnected.
    pub(crate) fn lose_all(&mut self) {
        for published in &mut self.published {
            *published = Published::lost();
            self.has_published = true;
        }
    }

    pub(crate) fn channel_count(&self) -> usize {
        self.channels.len()
    }

    pub(crate) fn pattern_count(&self) -> usize {
        self.patterns.len()
    }

    pub(crate) fn shard_count(&self) -> usize {
        self.shards.len()
    }

    /// Answers PUBSUB for this node.
    pub(crate) fn answer(&self, question: &Question, reply: &mut Reply) {
        let names = |topic: Topic| match topic {
            Topic::Shard => &self.shards,
            Topic::Channel | Topic::Pattern => &self.channels,
        };
        match question {
            Question::Channels { topic, pattern } => {
                let fits = |name: &&Vec<u8>| pattern.as_ref().is_none_or(|it| glob_match(it, name));
                let found: Vec<&Vec<u8>> = names(*topic).keys().filter(fits).collect();
                reply.array(found.len());
                found.iter().for_each(|name| reply.bulk(name));
            }
            Question::Counts { topic, channels } => {
                reply.array(channels.len() * 2);
                for channel in channels {
                    reply.bulk(channel);
                    reply.count(names(*topic).get(channel).map_or(0, BTreeSet::len));
                }
            }
            Question::Patterns => reply.count(self.pattern_count()),
        }
    }
}

/// Queues one message, with one copy of its payload per net role however many patterns match.
struct Gathering<'a> {
    published: &'a mut [Published],
    bytes_max: usize,
    have_payload: SmallVec<[Stream; 8]>,
}

impl Gathering<'_> {
    /// Returns the number of subscribers.
    fn add(
        &mut self,
        topic: Topic,
        parts: [&[u8]; 3],
        subscribers: &BTreeSet<Subscriber>,
    ) -> usize {
        let [pattern, channel, payload] = parts;
        let mut rest = subscribers.iter().copied().peekable();
        while let Some(Subscriber { stream, .. }) = rest.peek().copied() {
            let payload = (!self.have_payload.contains(&stream)).then_some(payload);
            self.have_payload.extend(payload.map(|_| stream));
            let same = std::iter::from_fn(|| rest.next_if(|it| it.stream == stream));
            let receivers = same.map(|subscriber| subscriber.connection);
            let published = &mut self.published[usize::from(stream)];
            published.add(topic, (pattern, channel, payload), receivers, self.bytes_max);
        }
        subscribers.len()
    }
}

impl Published {
    /// A marker for messages dropped on overflow.
    pub(crate) fn lost() -> Self {
        Self { is_lost: true, ..Self::default() }
    }

    fn is_empty(&self) -> bool {
        self.deliveries.is_empty() && !self.is_lost
    }

    /// Size in bytes, as counted against queue limits.
    pub(crate) fn bytes(&self) -> usize {
        let deliveries = self.deliveries.len() * size_of::<Delivery>();
        self.bytes.len() + deliveries + self.receivers.len() * size_of::<u64>()
    }

    fn add(
        &mut self,
        topic: Topic,
        (pattern, channel, payload): (&[u8], &[u8], Option<&[u8]>),
        receivers: impl Iterator<Item = u64>,
        bytes_max: usize,
    ) {
        let receivers = self.add_receivers(receivers);
        let parts = [pattern, channel, payload.unwrap_or_default()];
        let added = parts.iter().map(|it| it.len()).sum::<usize>() + size_of::<Delivery>();
        if self.is_lost || self.bytes() + added > bytes_max {
            *self = Self::lost();
            return;
        }
        let previous = self.deliveries.last().filter(|_| payload.is_none());
        let [pattern, channel, payload] = parts.map(|part| {
            let start = self.bytes.len() as u32;
            self.bytes.extend_from_slice(part);
            start..self.bytes.len() as u32
        });
        let payload = previous.map_or(payload, |it| it.payload.clone());
        self.deliveries.push(Delivery { topic, pattern, channel, payload, receivers });
    }

    fn add_receivers(&mut self, receivers: impl Iterator<Item = u64>) -> Range<u32> {
        let start = self.receivers.len();
        self.receivers.extend(receivers);
        let (earlier, new) = self.receivers.split_at(start);
        let compared = if new.len() < COMPARED_DELIVERIES { 1 } else { COMPARED_DELIVERIES };
        let mut recent = self.deliveries.iter().rev().take(compared);
        let Some(same) = recent.find(|it| part(earlier, &it.receivers) == new) else {
            return start as u32..self.receivers.len() as u32;
        };
        self.receivers.truncate(start);
        same.receivers.clone()
    }

    #[cfg(test)]
    pub(crate) fn messages(&self) -> impl Iterator<Item = Message<'_>> {
        self.messages_from(0)
    }

    pub(crate) fn messages_from(&self, first: usize) -> impl Iterator<Item = Message<'_>> {
        self.deliveries[first..].iter().map(|it| Message {
            topic: it.topic,
            pattern: part(&self.bytes, &it.pattern),
            channel: part(&self.bytes, &it.channel),
            payload: part(&self.bytes, &it.payload),
            receivers: part(&self.receivers, &it.receivers),
        })
    }
}

fn part<'a, T>(all: &'a [T], range: &Range<u32>) -> &'a [T] {
    &all[range.start as usize..range.end as usize]
}

impl Message<'_> {
    /// The channel or pattern that the receivers subscribed to.
    pub(crate) fn name(&self) -> &[u8] {
        match self.topic {
            Topic::Pattern => self.pattern,
            Topic::Channel | Topic::Shard => self.channel,
        }
    }

    pub(crate) fn write(&self, reply: &mut Reply) {
        self.write_head(reply);
        reply.bulk(self.payload);
    }

    /// Writes what precedes the payload.
    pub(crate) fn write_head(&self, reply: &mut Reply) {
        match self.topic {
            Topic::Channel => {
                reply.push(3);
                reply.bulk(b"message");
            }
            Topic::Pattern => {
                reply.push(4);
                reply.bulk(b"pmessage");
                reply.bulk(self.pattern);
            }
            Topic::Shard => {
                reply.push(3);
                reply.bulk(b"smessage");
            }
        }
        reply.bulk(self.channel);
    }
}

#[cfg(test)]
mod tests;
