//! Keyspace events and their classes.

use bitflags::bitflags;

use super::bytes::SmallBytes;
use crate::base::limits::PUBLISHED_BYTES_MAX;

bitflags! {
    /// The flags of `notify-keyspace-events`: which event classes to publish, and on which
    /// channels.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
    pub(crate) struct EventClasses: u32 {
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
        /// Events of the types that Redis has as modules, such as JSON.
        const MODULE = 1 << 12;
        /// A key was created.
        const NEW = 1 << 13;
        /// A key's whole value was replaced.
        const OVERWRITTEN = 1 << 14;
        /// A key's value was replaced by one of another type.
        const TYPE_CHANGED = 1 << 15;
        /// Events of arrays. Never raised, since arrays are not supported.
        const ARRAY = 1 << 16;
        /// Publish the event and its fields on a channel named after the key.
        const SUBKEYSPACE = 1 << 17;
        /// Publish the key and the fields on a channel named after the event.
        const SUBKEYEVENT = 1 << 18;
        /// Publish the event on one channel per field.
        const SUBKEYSPACE_ITEM = 1 << 19;
        /// Publish the fields on a channel named after the event and the key.
        const SUBKEYSPACE_EVENT = 1 << 20;
    }
}

/// The letter of each class, in the order in which Redis prints them.
const LETTERS: [(u8, EventClasses); 21] = [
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
    (b'a', EventClasses::ARRAY),
    (b'n', EventClasses::NEW),
    (b'o', EventClasses::OVERWRITTEN),
    (b'c', EventClasses::TYPE_CHANGED),
    (b'K', EventClasses::KEYSPACE),
    (b'E', EventClasses::KEYEVENT),
    (b'm', EventClasses::MISS),
    (b'S', EventClasses::SUBKEYSPACE),
    (b'T', EventClasses::SUBKEYEVENT),
    (b'I', EventClasses::SUBKEYSPACE_ITEM),
    (b'V', EventClasses::SUBKEYSPACE_EVENT),
];

/// The error for an unknown class letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.")]
pub struct UnknownClass;

impl EventClasses {
    /// The classes that `A` stands for. Redis 8.8 includes arrays, but digests cover these bits.
    pub(crate) const ALL: Self = Self::GENERIC
        .union(Self::STRING)
        .union(Self::LIST)
        .union(Self::SET)
        .union(Self::HASH)
        .union(Self::SORTED_SET)
        .union(Self::EXPIRED)
        .union(Self::EVICTED)
        .union(Self::STREAM)
        .union(Self::MODULE);

    pub(in crate::engine) const SUBKEY_CHANNELS: Self = Self::SUBKEYSPACE
        .union(Self::SUBKEYEVENT)
        .union(Self::SUBKEYSPACE_ITEM)
        .union(Self::SUBKEYSPACE_EVENT);

    /// See [`SettingValue::substitute`](super::settings::SettingValue::substitute).
    pub(super) fn substitute(self) -> Self {
        self - (Self::OVERWRITTEN | Self::TYPE_CHANGED | Self::ARRAY | Self::SUBKEY_CHANNELS)
    }

    /// Parses class letters in any order, as CONFIG SET does.
    pub(crate) fn parse(text: &[u8]) -> Result<Self, UnknownClass> {
        let class = |letter: &u8| match letter {
            b'A' => Ok(Self::ALL),
            _ => {
                LETTERS.iter().find(|(known, _)| known == letter).map(|it| it.1).ok_or(UnknownClass)
            }
        };
        text.iter().try_fold(Self::empty(), |all, letter| Ok(all.union(class(letter)?)))
    }

    /// The letters as shown by CONFIG GET. Unlike Redis, this keeps `a`, `n`, `o` and `c` when `A`
    /// is set, since omitting them would lose those flags.
    pub(crate) fn text(self) -> String {
        let has_all = self.contains(Self::ALL);
        let is_shown =
            |class: Self| self.contains(class) && !(has_all && Self::ALL.contains(class));
        let letters = LETTERS.iter().filter(|(_, class)| is_shown(*class));
        let first = has_all.then_some('A').into_iter();
        first.chain(letters.map(|(letter, _)| char::from(*letter))).collect()
    }

    /// The classes that are actually published: none unless some channels are enabled.
    pub(crate) fn told(self) -> Self {
        let channels = Self::KEYSPACE | Self::KEYEVENT | Self::SUBKEY_CHANNELS;
        if self.intersects(channels) { self.difference(channels) } else { Self::empty() }
    }
}

/// A keyspace event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) class: EventClasses,
    pub(crate) name: &'static str,
    pub(crate) database: u8,
    pub(crate) key: SmallBytes,
    pub(crate) subkeys: Subkeys,
}

/// The hash fields that an event is about. They are collected only for subkey channels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Subkeys {
    #[default]
    None,
    Some(Vec<SmallBytes>),
    /// Their messages would exceed [`PUBLISHED_BYTES_MAX`], so the subscribers are disconnected.
    TooMany,
}

impl Subkeys {
    pub(in crate::engine) fn collect<'a>(
        classes: EventClasses,
        key: &[u8],
        fields: impl Iterator<Item = &'a [u8]>,
    ) -> Self {
        // Each field's own channel repeats the key.
        let repeated = if classes.contains(EventClasses::SUBKEYSPACE_ITEM) { key.len() } else { 0 };
        let (mut all, mut bytes) = (Vec::new(), 0);
        for field in fields {
            bytes += size_of::<SmallBytes>() + field.len() + repeated;
            if bytes > PUBLISHED_BYTES_MAX {
                return Self::TooMany;
            }
            all.push(SmallBytes::new(field));
        }
        if all.is_empty() { Self::None } else { Self::Some(all) }
    }
}
