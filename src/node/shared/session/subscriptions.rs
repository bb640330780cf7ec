//! The Pub/Sub subscriptions of one client.

use std::collections::BTreeSet;

use super::{ListenerKind, Session};
use crate::engine::base::heap::allocated;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::state::pubsub::Topic;
use crate::numbers::{Millis, Ticket};

/// The channels, patterns and shard channels that a client is subscribed to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subscriptions {
    channels: BTreeSet<Vec<u8>>,
    patterns: BTreeSet<Vec<u8>>,
    shards: BTreeSet<Vec<u8>>,
    /// Changes that have not been reported to the apply role yet, oldest first.
    changes: Vec<SubscriptionChange>,
    bytes: usize,
    /// Their size as included in the node's total, which a transaction updates only at its end.
    pub(crate) counted_bytes: usize,
    /// When the client last went from no subscriptions to some.
    pub(crate) since_ms: Millis,
    /// The client's commands and received bytes when its node last caught up for an UNSUBSCRIBE.
    pub(crate) caught_up_at: (u64, u64),
    /// The pass at whose turn some have yet to end, and the protocol of the messages until then.
    pub(crate) ending: Option<(Ticket, Protocol)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SubscriptionChange {
    pub(crate) topic: Topic,
    pub(crate) name: Vec<u8>,
    pub(crate) subscribes: bool,
}

impl Subscriptions {
    /// The memory that a subscription takes here and in the apply role's index.
    pub(crate) fn bytes_of(name: &[u8]) -> usize {
        2 * allocated(name.len()) + 340
    }

    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty() && self.shards.is_empty()
    }

    /// Whether the client may get messages, if only until an UNSUBSCRIBE is confirmed.
    pub(crate) fn is_listening(&self) -> bool {
        !self.is_empty() || self.ending.is_some()
    }

    /// Notes that the messages from before this pass have been delivered.
    pub(crate) fn reach(&mut self, ticket: Ticket) {
        self.ending.take_if(|(last, _)| *last <= ticket);
    }

    pub(crate) fn has(&self, topic: Topic, name: &[u8]) -> bool {
        match topic {
            Topic::Channel => self.channels.contains(name),
            Topic::Pattern => self.patterns.contains(name),
            Topic::Shard => self.shards.contains(name),
        }
    }

    pub(crate) fn len(&self, topic: Topic) -> usize {
        match topic {
            Topic::Channel => self.channels.len(),
            Topic::Pattern => self.patterns.len(),
            Topic::Shard => self.shards.len(),
        }
    }

    /// Ends all subscriptions.
    pub(crate) fn clear(&mut self) {
        for topic in Topic::ALL {
            for name in std::mem::take(self.of(topic)) {
                self.note(topic, name, false);
            }
        }
    }

    /// Ends the subscriptions to the shard channels that meet a condition, and confirms each.
    pub(crate) fn end_shard_channels(
        &mut self,
        is_gone: impl Fn(&[u8]) -> bool,
        reply: &mut Reply,
    ) {
        let gone: Vec<_> = self.shards.iter().filter(|name| is_gone(name)).cloned().collect();
        for name in gone {
            self.shards.remove(&name);
            self.confirm("sunsubscribe", Topic::Shard, Some(&name), reply);
            self.note(Topic::Shard, name, false);
        }
    }

    /// Whether a change that has not been taken ends a subscription.
    pub(crate) fn has_just_ended(&self) -> bool {
        self.changes.iter().any(|it| !it.subscribes)
    }

    pub(crate) fn take_changes(&mut self) -> Vec<SubscriptionChange> {
        std::mem::take(&mut self.changes)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Topic, &[u8])> {
        let sets = Topic::ALL.into_iter().zip([&self.channels, &self.patterns, &self.shards]);
        sets.flat_map(|(topic, names)| names.iter().map(move |name| (topic, name.as_slice())))
    }

    pub(crate) fn patterns(&self) -> impl Iterator<Item = &[u8]> {
        self.patterns.iter().map(Vec::as_slice)
    }

    pub(crate) fn of(&mut self, topic: Topic) -> &mut BTreeSet<Vec<u8>> {
        match topic {
            Topic::Channel => &mut self.channels,
            Topic::Pattern => &mut self.patterns,
            Topic::Shard => &mut self.shards,
        }
    }

    pub(crate) fn note(&mut self, topic: Topic, name: Vec<u8>, subscribes: bool) {
        match subscribes {
            true => self.bytes += Self::bytes_of(&name),
            false => self.bytes -= Self::bytes_of(&name),
        }
        self.changes.push(SubscriptionChange { topic, name, subscribes });
    }

    /// The number that a confirmation shows. Redis counts channels and patterns together.
    fn count(&self, topic: Topic) -> usize {
        match topic {
            Topic::Channel | Topic::Pattern => self.channels.len() + self.patterns.len(),
            Topic::Shard => self.shards.len(),
        }
    }

    pub(crate) fn confirm(&self, kind: &str, topic: Topic, name: Option<&[u8]>, reply: &mut Reply) {
        reply.push(3);
        reply.bulk(kind.as_bytes());
        match name {
            Some(name) => reply.bulk(name),
            None => reply.null(),
        }
        reply.count(self.count(topic));
    }
}

impl Session {
    /// Whether the user has access to all subscribed channels. Messages on the discovery port are
    /// open to everyone.
    pub(crate) fn is_allowed_to_listen(&self) -> bool {
        let Subscriptions { channels, patterns, shards, .. } = &self.subscriptions;
        if self.face == ListenerKind::Discovery {
            return true;
        }
        let is_allowed = |name: &Vec<u8>| self.user.allows_channel(name, false);
        channels.iter().chain(shards).all(is_allowed)
            && patterns.iter().all(|pattern| self.user.allows_channel(pattern, true))
    }

    /// Whether this is a subscribed RESP2 client. It cannot distinguish replies from messages, so
    /// it may send only a few commands.
    pub(crate) fn only_listens(&self) -> bool {
        self.protocol == Protocol::Resp2 && !self.subscriptions.is_empty()
    }
}
