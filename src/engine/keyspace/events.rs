//! Events of keys, gathered until the engine turns them into messages.

use std::cell::{Cell, RefCell};

use super::Keyspace;
use crate::engine::bytes::SmallBytes;
use crate::engine::notifications::{Event, EventClasses};

#[derive(Debug, Default)]
pub(super) struct Events {
    classes: EventClasses,
    /// The classes in `classes` that are told.
    told: EventClasses,
    /// Reads gather events, too.
    gathered: RefCell<Vec<Event>>,
    /// Whether the engine must look for news after the command, since some may have been gathered.
    is_any: Cell<bool>,
    is_always: bool,
    /// The engine must also check the form of changed values.
    checks_encodings: bool,
}

/// Keys that have changed, whatever their databases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changed {
    /// Any key may have.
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

    /// Notes that there is news for the engine.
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
    /// Reports an event of a key to the clients that are notified of this class. `name` is Redis's
    /// name of the event.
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

    /// Whether there may be events or changes that were not taken yet.
    #[inline]
    pub fn has_news(&self) -> bool {
        self.events.is_any.get()
    }

    /// Makes [`Keyspace::has_news`] hold in any case, or ends that.
    pub fn set_always_news(&mut self, is_always: bool) {
        self.events.is_always = is_always;
        self.events.note();
    }

    /// Makes [`Keyspace::has_news`] hold for the sake of [`Keyspace::keep_forms`].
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

    /// Begins or ends gathering the keys that change.
    pub fn gather_changes(&mut self, gathers: bool) {
        self.interest.gather_changes(gathers);
    }

    /// The keys that have changed since the last call.
    pub fn take_changes(&mut self) -> Changed {
        self.interest.take_changes()
    }

    /// Notes a change of a key that only clients which keep copies have to know.
    pub fn tell_trackers(&mut self, key: &[u8]) {
        if self.interest.gathers_changes() {
            self.interest.gather_change(key);
            self.events.note();
        }
    }

    /// Any key may have changed.
    pub(super) fn change_all(&mut self) {
        if self.interest.gathers_changes() {
            self.interest.gather_all();
            self.events.note();
        }
    }

    /// Tells the clients that are interested in a key of a change.
    #[cold]
    pub(super) fn notify_interested(&mut self, database: u8, hash: u64, key: &[u8]) {
        self.interest.touch(database, hash, key, |key| self.hasher.hash(key));
        self.events.note();
    }

    /// Drops the misses among the events.
    pub fn drop_misses(&mut self) {
        self.events.gathered.get_mut().retain(|event| event.class != EventClasses::MISS);
    }
}
