//! The keyspace interface for notifications, client-side caching, WATCH, blocked clients and locks.

use std::collections::BTreeMap;

use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::event::{Event, EventClasses};
use crate::engine::keyspace::events::Changed;
use crate::engine::keyspace::{Keyspace, Place, SessionId, WatchError, Watching};
use crate::numbers::MemberId;

impl Keyspace {
    /// Watches a key for a session. An expired key counts as missing. A session that exceeds the
    /// watch limit is marked dirty, since its client may ignore the error.
    pub fn watch(
        &mut self,
        session: SessionId,
        database: u8,
        key: &[u8],
    ) -> Result<(), WatchError> {
        let hash = self.hash(key);
        self.live_position(database, hash, key);
        let watched = self.interest.watch(session, database, hash, key);
        if watched.is_err() {
            self.fail_watches(session);
        }
        watched
    }

    /// Drops all watches of a session, and makes its next transaction fail.
    pub(in crate::engine) fn fail_watches(&mut self, session: SessionId) {
        self.drop_watches(session);
        self.interest.mark(session);
    }

    pub(in crate::engine) fn drop_watches(&mut self, session: SessionId) {
        self.interest.unwatch(session, |key| self.hasher.hash(key));
    }

    /// Drops all watches of a session. Returns true if it had any and none of the keys changed.
    pub(crate) fn unwatch(&mut self, session: SessionId) -> bool {
        if let Some(Watching { keys, .. }) = self.interest.sessions().get(&session) {
            // Active expiry is limited per log entry, so some of these keys may have expired
            // unnoticed.
            for (database, key) in keys.clone() {
                self.live_position(database, self.hash(&key), &key);
            }
        }
        let hash_of = |key: &[u8]| self.hasher.hash(key);
        self.interest.unwatch(session, hash_of).is_some_and(|watching| !watching.dirty)
    }

    /// Drops the watches of members that have left the cluster.
    pub(crate) fn keep_watches_of(&mut self, is_member: impl Fn(MemberId) -> bool) {
        let gone = |session: &&SessionId| !is_member(session.member);
        let gone: Vec<SessionId> = self.interest.sessions().keys().filter(gone).copied().collect();
        gone.into_iter().for_each(|session| self.drop_watches(session));
    }

    /// The footprint of the watches, after adding one for each of these keys.
    pub(in crate::engine) fn watches_footprint(&self, added: &[&[u8]]) -> usize {
        self.interest.watches_footprint(added)
    }

    /// The watched keys of each session.
    pub(crate) fn watching(&self) -> &BTreeMap<SessionId, Watching> {
        self.interest.sessions()
    }

    /// How many keys clients watch or are blocked on.
    pub(crate) fn watched_len(&self) -> usize {
        self.interest.key_count()
    }

    /// Restores a session's watches from a snapshot. Returns false if they are invalid.
    #[must_use]
    pub(crate) fn restore_watching(&mut self, session: SessionId, watching: Watching) -> bool {
        let Watching { dirty, keys } = watching;
        let is_new = !self.interest.sessions().contains_key(&session);
        if dirty {
            self.interest.mark(session);
            return is_new && keys.is_empty();
        }
        let mut watch = |(database, key): &Place| {
            let hash = self.hash(key);
            self.has_database(*database)
                && self.interest.watch(session, *database, hash, key).is_ok()
        };
        is_new && !keys.is_empty() && keys.iter().all(&mut watch)
    }

    /// Registers a client that blocks on a key.
    pub(crate) fn begin_waiting(&mut self, database: u8, key: &[u8]) {
        self.interest.begin_waiting(database, self.hasher.hash(key), key);
    }

    /// Unregisters a client that was blocked on a key.
    pub(crate) fn end_waiting(&mut self, database: u8, key: &[u8]) {
        self.interest.end_waiting(database, self.hasher.hash(key), key);
    }

    /// Registers a granted lock. Changes to its key are reported as for a blocked client.
    pub(crate) fn begin_lock(&mut self, database: u8, key: &[u8]) {
        let hash = self.hash(key);
        self.interest.begin_waiting(database, hash, key);
        self.interest.set_lock(database, hash, key, true);
    }

    pub(crate) fn end_lock(&mut self, database: u8, key: &[u8]) {
        let hash = self.hash(key);
        self.interest.set_lock(database, hash, key, false);
        self.interest.end_waiting(database, hash, key);
    }

    /// Whether the key is a lock granted by LOCK, which must not be evicted. Does not read the key
    /// while there are no locks.
    #[inline]
    pub(crate) fn is_lock(&self, database: u8, key: &[u8]) -> bool {
        self.lock_count() > 0 && self.interest.is_lock(database, self.hash(key), key)
    }

    /// The number of locks in all databases.
    #[inline]
    pub(crate) fn lock_count(&self) -> usize {
        self.interest.lock_count()
    }

    /// Whether clients are blocked on a key with this hash, in any database.
    #[inline]
    pub(crate) fn has_blocked_clients(&self, hash: u64) -> bool {
        self.interest.has_waiters(hash)
    }

    /// Whether any key with blocked clients has changed.
    #[inline]
    pub(crate) fn has_ready(&self) -> bool {
        self.interest.has_ready()
    }

    /// Takes the keys with blocked clients that have changed since the last call, in order of
    /// change.
    pub(crate) fn take_ready(&mut self) -> Vec<Place> {
        std::mem::take(self.interest.ready_mut())
    }

    /// The number of keys that [`Keyspace::take_ready`] would return.
    pub(crate) fn ready_len(&self) -> usize {
        self.interest.ready().len()
    }

    /// Keeps only the first `len` ready keys.
    pub(crate) fn truncate_ready(&mut self, len: usize) {
        self.interest.ready_mut().truncate(len);
    }

    /// Signals a change to all keys of a database that is about to be flushed.
    pub(super) fn touch_present(&mut self, database: u8) {
        for key in self.interest.keys_of(database) {
            self.touch_if_present(&[database], database, &key);
        }
    }

    /// Signals the changes caused by swapping two databases: a key that exists in either changes in
    /// both. Expired keys are removed first, or they would expire in the other database.
    pub(super) fn touch_swapped(&mut self, first: u8, second: u8) {
        for database in [first, second] {
            for key in self.interest.keys_of(database) {
                let hash = self.hash(&key);
                for place in [first, second] {
                    self.live_position(place, hash, &key);
                }
                self.touch_if_present(&[first, second], database, &key);
            }
        }
    }

    fn touch_if_present(&mut self, places: &[u8], database: u8, key: &SmallBytes) {
        if places.iter().any(|place| self.peek(*place, key).is_some()) {
            self.touch(database, self.hasher.hash(key), key);
        }
    }

    /// Signals a change to the clients blocked on the key, but not to watchers.
    pub(crate) fn tell_waiters(&mut self, database: u8, key: &[u8]) {
        self.interest.touch_waiters(database, self.hasher.hash(key), key);
    }

    /// Signals a change to the clients that watch the key or are blocked on it.
    #[inline]
    pub(crate) fn tell(&mut self, database: u8, key: &[u8]) {
        if !self.interest.is_empty() {
            self.touch(database, self.hash(key), key);
        }
    }

    /// Raises a keyspace event, if its class is enabled. `name` is Redis's name for the event.
    #[inline]
    pub(crate) fn notify(&self, class: EventClasses, name: &'static str, database: u8, key: &[u8]) {
        self.events.add(class, name, database, key);
    }

    /// Like [`Keyspace::notify`], for an event that concerns these hash fields or set members.
    #[inline]
    pub(crate) fn notify_fields<'a>(
        &self,
        (class, name): (EventClasses, &'static str),
        (database, key): (u8, &[u8]),
        fields: impl Iterator<Item = &'a [u8]>,
    ) {
        if self.events.publishes(class) {
            let subkeys = self.events.subkeys(class, key, fields);
            self.events.add_with((class, name), (database, key), subkeys);
        }
    }

    #[inline]
    pub(super) fn publishes_overwrites(&self) -> bool {
        self.events.publishes(EventClasses::OVERWRITTEN.union(EventClasses::TYPE_CHANGED))
    }

    /// The argument for [`Keyspace::notify_overwritten`], taken before the key is replaced.
    #[inline]
    pub(crate) fn overwritten_type(&self, database: u8, key: &[u8]) -> Option<&'static str> {
        self.publishes_overwrites().then(|| Some(self.peek(database, key)?.value.type_name()))?
    }

    /// Raises the events for a key that has been replaced, if it had a value before.
    #[inline]
    pub(crate) fn notify_overwritten(
        &self,
        database: u8,
        key: &[u8],
        old_type: Option<&'static str>,
    ) {
        let Some(old_type) = old_type else { return };
        self.notify(EventClasses::OVERWRITTEN, "overwritten", database, key);
        if self.held(database, key).is_some_and(|new| new.value.type_name() != old_type) {
            self.notify(EventClasses::TYPE_CHANGED, "type_changed", database, key);
        }
    }

    /// The classes of `notify-keyspace-events`.
    pub(crate) fn event_classes(&self) -> EventClasses {
        self.events.classes()
    }

    pub(crate) fn set_event_classes(&mut self, classes: EventClasses) {
        self.events.set_classes(classes);
    }

    /// Whether there may be events or changes that have not been taken yet.
    #[inline]
    pub(crate) fn has_news(&self) -> bool {
        self.events.is_any()
    }

    /// Sets whether [`Keyspace::has_news`] always returns true.
    pub(crate) fn set_always_news(&mut self, is_always: bool) {
        self.events.set_always(is_always);
    }

    /// The events since the last call, in order.
    pub(crate) fn take_events(&mut self) -> Vec<Event> {
        self.decoded_hashes = Default::default();
        let mut events = self.events.take(self.journal.is_some());
        if self.hidden.is_any() {
            self.withhold_hidden(&mut events);
        }
        events
    }

    /// Starts or stops collecting modified keys.
    pub(crate) fn gather_changes(&mut self, gathers: bool) {
        self.interest.gather_changes(gathers);
    }

    /// The keys that have changed since the last call.
    pub(crate) fn take_changes(&mut self) -> Changed {
        self.interest.take_changes()
    }

    /// Records a change that matters only to client-side caching.
    pub(crate) fn tell_trackers(&mut self, key: &[u8]) {
        // With several databases, the name does not show whether the key is hidden.
        if self.interest.gathers_changes() && (self.layout().is_plain() || !self.is_hidden(0, key))
        {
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
        self.interest.touch(database, hash, key, &self.hidden, |key| self.hasher.hash(key));
        self.events.note();
    }

    /// Drops the buffered key-miss events.
    pub(crate) fn drop_misses(&mut self) {
        self.drop_events(EventClasses::MISS);
    }

    /// Drops the buffered events of a class.
    pub(crate) fn drop_events(&mut self, class: EventClasses) {
        self.events.discard(class);
    }
}
