//! Keyspace events, buffered until the engine publishes them.

use std::cell::{Cell, RefCell};

use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::event::{Event, EventClasses, Subkeys};

#[derive(Debug, Default)]
pub(super) struct Events {
    classes: EventClasses,
    /// The subset of `classes` that is actually published.
    published: EventClasses,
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
pub(crate) struct Changed {
    /// Records that any key may have changed.
    pub(crate) is_all: bool,
    pub(crate) keys: Vec<SmallBytes>,
}

impl Events {
    #[inline]
    pub(crate) fn add(&self, class: EventClasses, name: &'static str, database: u8, key: &[u8]) {
        if self.publishes(class) {
            self.gather(class, name, database, key);
        }
    }

    /// The fields for an event of `class`, if a subkey channel will publish them.
    pub(crate) fn subkeys<'a>(
        &self,
        class: EventClasses,
        key: &[u8],
        fields: impl Iterator<Item = &'a [u8]>,
    ) -> Subkeys {
        let is_wanted = self.publishes(class & EventClasses::HASH)
            && self.classes.intersects(EventClasses::SUBKEY_CHANNELS);
        if is_wanted { Subkeys::collect(self.classes, key, fields) } else { Subkeys::None }
    }

    /// Like [`Events::add`], with the result of [`Events::subkeys`].
    #[cold]
    pub(crate) fn add_with(
        &self,
        (class, name): (EventClasses, &'static str),
        (database, key): (u8, &[u8]),
        subkeys: Subkeys,
    ) {
        if self.publishes(class) {
            let event = Event { class, name, database, key: SmallBytes::new(key), subkeys };
            self.gathered.borrow_mut().push(event);
            self.is_any.set(true);
        }
    }

    /// Sets the flag that [`Events::is_any`] returns.
    pub(crate) fn note(&self) {
        self.is_any.set(true);
    }

    #[cold]
    fn gather(&self, class: EventClasses, name: &'static str, database: u8, key: &[u8]) {
        self.add_with((class, name), (database, key), Subkeys::None);
    }

    pub(crate) fn classes(&self) -> EventClasses {
        self.classes
    }

    pub(crate) fn set_classes(&mut self, classes: EventClasses) {
        (self.classes, self.published) = (classes, classes.told());
    }

    #[inline]
    pub(crate) fn publishes(&self, class: EventClasses) -> bool {
        self.published.intersects(class)
    }

    #[inline]
    pub(crate) fn is_any(&self) -> bool {
        self.is_any.get()
    }

    pub(crate) fn set_always(&mut self, is_always: bool) {
        self.is_always = is_always;
        self.note();
    }

    pub(crate) fn set_encoding_checks(&mut self, checks_encodings: bool) {
        self.checks_encodings = checks_encodings;
        self.note();
    }

    /// While effects are recorded, the engine must still check after every command.
    pub(crate) fn take(&mut self, is_recording: bool) -> Vec<Event> {
        self.is_any.set(self.is_always | self.checks_encodings | is_recording);
        std::mem::take(self.gathered.get_mut())
    }

    pub(crate) fn discard(&mut self, class: EventClasses) {
        self.gathered.get_mut().retain(|event| event.class != class);
    }
}
