//! Keyspace notifications: event classes, and the Pub/Sub messages generated from events.
//!
//! Commands report the keys they change ([`Keyspace::notify`]) and the keys they fail to find. Each
//! node generates the messages for its own subscribers while applying the command, so all nodes
//! order them identically relative to PUBLISH. The enabled classes are the same on all nodes. With
//! none enabled, an event costs one branch.
//!
//! A key miss (class `m`) is reported only by the node that runs the read, unless the read is part
//! of a transaction that writes, which all nodes run.

use bitflags::bitflags;

use super::bytes::SmallBytes;
use super::command::table::named;
use super::keyspace::Keyspace;
use super::pubsub::Subscribers;

bitflags! {
    /// The flags of `notify-keyspace-events`: which event classes to publish, and on which
    /// channels.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
    pub struct EventClasses: u16 {
        /// Publish on channels named after the key.
        const KEYSPACE = 1;
        /// Publish on channels named after the event.
        const KEYEVENT = 1 << 1;
        const GENERIC = 1 << 2;
        const STRING = 1 << 3;
        const LIST = 1 << 4;
        const SET = 1 << 5;
        const HASH = 1 << 6;
        const SORTED_SET = 1 << 7;
        const EXPIRED = 1 << 8;
        const EVICTED = 1 << 9;
        const STREAM = 1 << 10;
        /// A command looked up a key that does not exist.
        const MISS = 1 << 11;
        /// Events of module types. Never raised, since modules are not supported.
        const MODULE = 1 << 12;
        /// A key was created.
        const NEW = 1 << 13;
    }
}

/// The letter of each class, in the order in which Redis prints them.
const LETTERS: [(u8, EventClasses); 14] = [
    (b'g', EventClasses::GENERIC),
    (b'$', EventClasses::STRING),
    (b'l', EventClasses::LIST),
    (b's', EventClasses::SET),
    (b'h', EventClasses::HASH),
    (b'z', EventClasses::SORTED_SET),
    (b'x', EventClasses::EXPIRED),
    (b'e', EventClasses::EVICTED),
    (b't', EventClasses::STREAM),
    (b'd', EventClasses::MODULE),
    (b'n', EventClasses::NEW),
    (b'K', EventClasses::KEYSPACE),
    (b'E', EventClasses::KEYEVENT),
    (b'm', EventClasses::MISS),
];

/// The error for an unknown class letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")]
pub struct UnknownClass;

impl EventClasses {
    /// The classes that `A` stands for: all but misses and new keys.
    pub const ALL: Self = Self::GENERIC
        .union(Self::STRING)
        .union(Self::LIST)
        .union(Self::SET)
        .union(Self::HASH)
        .union(Self::SORTED_SET)
        .union(Self::EXPIRED)
        .union(Self::EVICTED)
        .union(Self::STREAM)
        .union(Self::MODULE);

    /// Parses class letters in any order, as CONFIG SET does.
    pub fn parse(text: &[u8]) -> Result<Self, UnknownClass> {
        let class = |letter: &u8| match letter {
            b'A' => Ok(Self::ALL),
            _ => {
                LETTERS.iter().find(|(known, _)| known == letter).map(|it| it.1).ok_or(UnknownClass)
            }
        };
        text.iter().try_fold(Self::empty(), |all, letter| Ok(all.union(class(letter)?)))
    }

    /// The letters as shown by CONFIG GET. Unlike Redis, this keeps `n` when `A` is set, since
    /// omitting it would lose the flag.
    pub fn text(self) -> String {
        let has_all = self.contains(Self::ALL);
        let is_shown =
            |class: Self| self.contains(class) && !(has_all && Self::ALL.contains(class));
        let letters = LETTERS.iter().filter(|(_, class)| is_shown(*class));
        let first = has_all.then_some('A').into_iter();
        first.chain(letters.map(|(letter, _)| char::from(*letter))).collect()
    }

    /// The classes that are actually published: none unless `K` or `E` is set.
    pub fn told(self) -> Self {
        let channels = Self::KEYSPACE.union(Self::KEYEVENT);
        if self.intersects(channels) { self.difference(channels) } else { Self::empty() }
    }
}

/// A keyspace event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub class: EventClasses,
    pub name: &'static str,
    pub database: u8,
    pub key: SmallBytes,
}

/// Whether this write command raises key-miss events.
#[doc(hidden)]
pub fn tells_misses(command: &str) -> bool {
    named(command).is_some_and(|spec| spec.tells_misses)
}

/// Publishes the events that the keyspace has collected.
pub fn publish_events(keyspace: &mut Keyspace, subscribers: &mut Subscribers) {
    publish(keyspace.take_events(), keyspace.event_classes(), subscribers);
}

fn publish(events: Vec<Event>, classes: EventClasses, subscribers: &mut Subscribers) {
    if subscribers.is_empty() {
        return;
    }
    let mut channel = Vec::new();
    let mut emit = |kind: &str, database: u8, about: &[u8], payload: &[u8]| {
        channel.clear();
        channel.extend_from_slice(kind.as_bytes());
        channel.extend_from_slice(itoa::Buffer::new().format(database).as_bytes());
        channel.extend_from_slice(b"__:");
        channel.extend_from_slice(about);
        subscribers.publish(false, &channel, payload);
    };
    for Event { name, database, key, .. } in events {
        if classes.contains(EventClasses::KEYSPACE) {
            emit("__keyspace@", database, &key, name.as_bytes());
        }
        if classes.contains(EventClasses::KEYEVENT) {
            emit("__keyevent@", database, name.as_bytes(), &key);
        }
    }
}

#[cfg(test)]
mod tests;
