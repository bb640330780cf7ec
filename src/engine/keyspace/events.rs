//! Keyspace events, buffered until the engine publishes them.

use std::cell::{Cell, RefCell};

use super::Keyspace;
use crate::engine::bytes::SmallBytes;
use crate::engine::notifications::{Event, EventClasses};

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

    /// Sets the flag that [`Keyspace::has_news`] returns.
    pub fn note(&self) {
        self.is_any.set(true);
    }

    #[cold]
    fn gather(&self, class: EventClasses, name: &'static str, database: u8, key: &[u8]) {
        let event = Event { class, name, database, key: SmallBytes::new(key) };
        self.gathered.borrow_mut().push(event);
        self.is_any.set(true);
    }
}

impl Keyspace {
    /// Raises a keyspace event, if its class is enabled. `name` is Redis's name for the event.
    #[inline]
    pub fn notify(&self, class: EventClasses, name: &'static str, database: u8, key: &[u8]) {
        self.events.add(class, name, database, key);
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
        std::mem::take(self.events.gathered.get_mut())
    }

    /// Starts or stops collecting modified keys.
    pub fn gather_changes(&mut self, gathers: bool) {
        self.interest.gather_changes(gathers);
    }

    /// The keys that have changed since the last call.
    pub fn take_changes(&mut self) -> Changed {
        self.interest.take_changes()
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
        self.events.gathered.get_mut().retain(|event| event.class != EventClasses::MISS);
    }
}
