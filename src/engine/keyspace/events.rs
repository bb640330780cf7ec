//! Keyspace events, buffered until the engine publishes them.

use std::cell::{Cell, RefCell};

use super::Keyspace;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::event::{Event, EventClasses, Subkeys};

#[derive(Debug, Default)]
pub(super) struct Events {
    classes: EventClasses,
    /// The subset of `classes` that is actually published.
    told: EventClasses,
    /// In a `RefCell` because reads also raise events.
    gathered: RefCell<Vec<Event>>,
    /// Whether the engine must check for events and changes after the command.
    is_any: Cell<bool>,
    is_always: bool,
    /// Whether the engine must also check the encoding of modified values.
    checks_encodings: bool,
}

/// Modified keys, regardless of database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changed {
    /// Records that any key may have changed.
    pub is_all: bool,
    pub keys: Vec<SmallBytes>,
}

impl Events {
    #[inline]
    pub fn add(&self, class: EventClasses, name: &'static str, database: u8, key: &[u8]) {
        if self.told.intersects(class) {
            self.gather(class, name, database, key);
        }
    }

    /// The fields for an event of `class`, if a subkey channel will publish them.
    pub fn subkeys<'a>(
        &self,
        class: EventClasses,
        key: &[u8],
        fields: impl Iterator<Item = &'a [u8]>,
    ) -> Subkeys {
        let is_wanted = self.told.intersects(class & EventClasses::HASH)
            && self.classes.intersects(EventClasses::SUBKEY_CHANNELS);
        if is_wanted { Subkeys::collect(self.classes, key, fields) } else { Subkeys::None }
    }

    /// Like [`Events::add`], with the result of [`Events::subkeys`].
    #[cold]
    pub fn add_with(
        &self,
        (class, name): (EventClasses, &'static str),
        (database, key): (u8, &[u8]),
        subkeys: Subkeys,
    ) {
        if self.told.intersects(class) {
            let event = Event { class, name, database, key: SmallBytes::new(key), subkeys };
            self.gathered.borrow_mut().push(event);
            self.is_any.set(true);
        }
    }

    /// Sets the flag that [`Keyspace::has_news`] returns.
    pub fn note(&self) {
        self.is_any.set(true);
    }

    #[cold]
    fn gather(&self, class: EventClasses, name: &'static str, database: u8, key: &[u8]) {
        self.add_with((class, name), (database, key), Subkeys::None);
    }
}

impl Keyspace {
    /// Raises a keyspace event, if its class is enabled. `name` is Redis's name for the event.
    #[inline]
    pub fn notify(&self, class: EventClasses, name: &'static str, database: u8, key: &[u8]) {
        self.events.add(class, name, database, key);
    }

    /// Like [`Keyspace::notify`], for an event that concerns these hash fields or set members.
    #[inline]
    pub fn notify_fields<'a>(
        &self,
        (class, name): (EventClasses, &'static str),
        (database, key): (u8, &[u8]),
        fields: impl Iterator<Item = &'a [u8]>,
    ) {
        if self.events.told.intersects(class) {
            let subkeys = self.events.subkeys(class, key, fields);
            self.events.add_with((class, name), (database, key), subkeys);
        }
    }

    #[inline]
    pub(super) fn tells_overwrites(&self) -> bool {
        self.events.told.intersects(EventClasses::OVERWRITTEN.union(EventClasses::TYPE_CHANGED))
    }

    /// The argument for [`Keyspace::notify_overwritten`], taken before the key is replaced.
    #[inline]
    pub fn overwritten_type(&self, database: u8, key: &[u8]) -> Option<&'static str> {
        self.tells_overwrites().then(|| Some(self.peek(database, key)?.value.type_name()))?
    }

    /// Raises the events for a key that has been replaced, if it had a value before.
    #[inline]
    pub fn notify_overwritten(&self, database: u8, key: &[u8], old_type: Option<&'static str>) {
        let Some(old_type) = old_type else { return };
        self.notify(EventClasses::OVERWRITTEN, "overwritten", database, key);
        if self.held(database, key).is_some_and(|new| new.value.type_name() != old_type) {
            self.notify(EventClasses::TYPE_CHANGED, "type_changed", database, key);
        }
    }

    /// The classes of `notify-keyspace-events`.
    pub fn event_classes(&self) -> EventClasses {
        self.events.classes
    }

    pub fn set_event_classes(&mut self, classes: EventClasses) {
        self.events.classes = classes;
        self.events.told = classes.told();
    }

    /// Whether there may be events or changes that have not been taken yet.
    #[inline]
    pub fn has_news(&self) -> bool {
        self.events.is_any.get()
    }

    /// Sets whether [`Keyspace::has_news`] always returns true.
    pub fn set_always_news(&mut self, is_always: bool) {
        self.events.is_always = is_always;
        self.events.note();
    }

    /// Keeps [`Keyspace::has_news`] true, so that [`Keyspace::keep_forms`] runs after each command.
    pub(super) fn set_encoding_checks(&mut self, checks_encodings: bool) {
        self.events.checks_encodings = checks_encodings;
        self.events.note();
    }

    /// The events since the last call, in order.
    pub fn take_events(&mut self) -> Vec<Event> {
        let is_recording = self.journal.is_some();
        self.events.is_any.set(self.events.is_always | self.events.checks_encodings | is_recording);
        let mut events = std::mem::take(self.events.gathered.get_mut());
        if self.hidden.is_any() {
            events.retain(|event| !self.is_hidden(&event.key));
        }
        events
    }

    /// Starts or stops collecting modified keys.
    pub fn gather_changes(&mut self, gathers: bool) {
        self.interest.gather_changes(gathers);
    }

    /// The keys that have changed since the last call.
    pub fn take_changes(&mut self) -> Changed {
        let mut changed = self.interest.take_changes();
        if self.hidden.is_any() {
            changed.keys.retain(|key| !self.is_hidden(key));
        }
        changed
    }

    /// Records a change that matters only to client-side caching.
    pub fn tell_trackers(&mut self, key: &[u8]) {
        if self.interest.gathers_changes() {
            self.interest.gather_change(key);
            self.events.note();
        }
    }

    /// Records that any key may have changed.
    pub(super) fn change_all(&mut self) {
        if self.interest.gathers_changes() {
            self.interest.gather_all();
            self.events.note();
        }
    }

    /// Notifies the clients that watch, track or are blocked on a key that it has changed.
    #[cold]
    pub(super) fn notify_interested(&mut self, database: u8, hash: u64, key: &[u8]) {
        self.interest.touch(database, hash, key, |key| self.hasher.hash(key));
        self.events.note();
    }

    /// Drops the buffered key-miss events.
    pub fn drop_misses(&mut self) {
        self.drop_events(EventClasses::MISS);
    }

    /// Drops the buffered events of a class.
    pub fn drop_events(&mut self, class: EventClasses) {
        self.events.gathered.get_mut().retain(|event| event.class != class);
    }
}
