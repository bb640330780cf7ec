//! Keyspace notifications: event classes, and the Pub/Sub messages generated from events.
//!
//! Commands report the keys they change ([`Keyspace::notify`]) and the keys they fail to find. Each
//! node generates the messages for its own subscribers while applying the command, so all nodes
//! order them identically relative to PUBLISH. The enabled classes are the same on all nodes. With
//! none enabled, an event costs one branch.
//!
//! A key miss (class `m`) is reported only by the node that runs the read, unless the read is part
//! of a transaction that writes, which all nodes run.
//!
//! Hash events also name their fields, on the four subkey channels of Redis 8.8
//! (<https://redis.io/docs/latest/develop/pubsub/subkeyspace-notifications/>).

use super::pubsub::Subscribers;
pub(crate) use crate::engine::base::event::{Event, EventClasses, Subkeys};
use crate::engine::keyspace::Keyspace;

/// Publishes the events that the keyspace has collected.
pub(crate) fn publish_events(keyspace: &mut Keyspace, subscribers: &mut Subscribers) {
    publish(keyspace.take_events(), keyspace.event_classes(), subscribers);
}

fn publish(events: Vec<Event>, classes: EventClasses, subscribers: &mut Subscribers) {
    if subscribers.is_empty() && !subscribers.forwarding.covers_all {
        return;
    }
    let mut channel = Vec::new();
    let mut is_lost = false;
    for Event { name, database, key, subkeys, class } in events {
        // Messages for other shards belong to a log entry, and most reads have none.
        let is_forwarded = subscribers.forwarding.covers_all && class != EventClasses::MISS;
        let mut emit = |kind: &str, about: &[&[u8]], payload: &[u8]| {
            channel.clear();
            channel.extend_from_slice(kind.as_bytes());
            channel.extend_from_slice(itoa::Buffer::new().format(database).as_bytes());
            channel.extend_from_slice(b"__:");
            about.iter().for_each(|part| channel.extend_from_slice(part));
            subscribers.publish(false, &channel, payload);
            if is_forwarded {
                subscribers.forwarding.push_event(&channel, payload, subscribers.bytes_max);
            }
        };
        let (name, key) = (name.as_bytes(), &*key);
        if classes.contains(EventClasses::KEYSPACE) {
            emit("__keyspace@", &[key], name);
        }
        if classes.contains(EventClasses::KEYEVENT) {
            emit("__keyevent@", &[name], key);
        }
        is_lost |= subkeys == Subkeys::TooMany;
        let Subkeys::Some(fields) = subkeys else { continue };
        let list = with_lengths(fields.iter().map(|field| &**field));
        if classes.contains(EventClasses::SUBKEYSPACE) {
            emit("__subkeyspace@", &[key], &[name, b"|", &list].concat());
        }
        if classes.contains(EventClasses::SUBKEYEVENT) {
            let key = with_lengths(std::iter::once(key));
            emit("__subkeyevent@", &[name], &[&key[..], b"|", &list].concat());
        }
        // A newline in the key would make the channel's name ambiguous.
        if classes.contains(EventClasses::SUBKEYSPACE_ITEM) && !key.contains(&b'\n') {
            fields.iter().for_each(|field| emit("__subkeyspaceitem@", &[key, b"\n", field], name));
        }
        if classes.contains(EventClasses::SUBKEYSPACE_EVENT) {
            emit("__subkeyspaceevent@", &[name, b"|", key], &list);
        }
    }
    if is_lost {
        subscribers.lose_all();
        subscribers.forwarding.lose_events();
    }
}

/// Formats names as `1:a,2:bc`.
fn with_lengths<'a>(names: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut list = Vec::new();
    for name in names {
        list.extend_from_slice(itoa::Buffer::new().format(name.len()).as_bytes());
        list.push(b':');
        list.extend_from_slice(name);
        list.push(b',');
    }
    list.pop();
    list
}

#[cfg(test)]
mod tests;
