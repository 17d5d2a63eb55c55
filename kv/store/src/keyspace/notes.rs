//! Tells what happens to keys: to the feed, and to this node's subscribers and tracking clients.
//! The ways that change a key tell it themselves, under the name that the command has given, so no
//! change can go untold. While nobody wants to know, a change pays for no more than a flag.

use crate::events::OF_FEED;
use crate::events::keys::{Classes, KeyEvent, Note, Noting};
use crate::feed::Change;
use crate::keyspace::store::Store;

/// The feed takes at most this part of the memory limit.
const PART_FOR_FEED: usize = 4;

impl Store {
    /// Names the changes that the present command makes from here on.
    #[inline]
    pub(crate) fn name_changes(&mut self, name: &'static str) {
        self.noting.event.name = name;
    }

    /// Does something whose changes are this event.
    #[inline]
    pub(crate) fn telling<T>(&mut self, event: KeyEvent, act: impl FnOnce(&mut Store) -> T) -> T {
        let before = std::mem::replace(&mut self.noting.event, event);
        let result = act(self);
        self.noting.event = before;
        result
    }

    /// Tells a further event of a key, in the class of the present command's type.
    #[inline]
    pub(crate) fn notify(&mut self, name: &'static str, key: &[u8]) {
        self.note(KeyEvent { name, ..self.noting.event }, key);
    }

    /// Tells an event of a key in the selected database.
    #[inline]
    pub(crate) fn note(&mut self, event: KeyEvent, key: &[u8]) {
        if self.noting.is_on && !event.name.is_empty() {
            self.note_wanted(event, key);
        }
    }

    /// Tells that a write has made a key.
    #[inline]
    pub(super) fn note_new(&mut self, key: &[u8]) {
        if self.noting.is_for_node && self.notified.meets(KeyEvent::NEW.class) {
            self.tell_node(KeyEvent::NEW, key);
        }
    }

    #[inline(never)]
    fn note_wanted(&mut self, event: KeyEvent, key: &[u8]) {
        self.feed_with(event.name, Some(key));
        if self.noting.is_for_node {
            self.tell_node(event, key);
        }
    }

    /// Adds a change to the feed; without a key, one of the whole selected database.
    pub(super) fn feed_with(&mut self, event: &str, key: Option<&[u8]>) {
        if self.noting.is_on && self.feed.is_on() {
            let (revision, database) = (self.noting.revision, self.scope.database);
            let change = Change { revision, database, event: event.as_bytes(), key };
            self.feed.note(change, self.room_of_feed());
        }
    }

    #[inline(never)]
    fn tell_node(&mut self, event: KeyEvent, key: &[u8]) {
        let Noting { revision, author, .. } = self.noting;
        let note = Note { event, database: self.scope.database, revision, author };
        self.noting.told +=
            usize::from(self.events.tell_noted((note, key), self.notified, &self.users));
    }

    fn room_of_feed(&self) -> usize {
        self.feed.most.min((self.limits.data / PART_FOR_FEED) as u64) as usize
    }

    /// Begins a request, or what an entry does before its requests.
    #[inline]
    pub(crate) fn begin_notes(&mut self, revision: u64) {
        let is_for_node = self.events.has_trackers()
            || (self.notified.has_channels() && self.events.has_subscribers());
        let is_on = is_for_node || self.feed.is_on();
        self.noting = Noting { is_on, is_for_node, revision, ..Noting::default() };
    }

    /// Ends it. Until the next one, as while a snapshot is restored, nothing is told.
    #[inline]
    pub(crate) fn end_notes(&mut self) {
        if self.noting.is_on {
            (self.noting.is_on, self.noting.is_for_node) = (false, false);
            if self.feed.is_on() && self.feed.settle(self.room_of_feed()) {
                self.wake_readers_of_feed();
            }
        }
    }

    /// Takes back all that the present request has told.
    pub(super) fn recall_notes(&mut self) {
        self.feed.recall();
        self.events.recall(self.revision, std::mem::take(&mut self.noting.told));
    }

    /// Sets the classes of events that subscribers get, and the size of the feed.
    pub(crate) fn set_telling(&mut self, notified: Classes, feed_bytes: u64, now: u64) {
        if self.feed.is_on() != (feed_bytes > 0) {
            self.feed.restart(now);
            self.wake_readers_of_feed();
        }
        (self.notified, self.feed.most) = (notified, feed_bytes);
        self.begin_notes(self.revision);
    }

    fn wake_readers_of_feed(&self) {
        if self.events.has_waiters() {
            self.events.tell_changed(OF_FEED, b"");
        }
    }

    /// Lets the feed refuse all earlier cursors, since a new cluster begins with this store. `now`
    /// is the time of day in milliseconds.
    #[doc(hidden)]
    pub fn restart_feed(&mut self, now: u64) {
        if self.feed.is_on() {
            self.feed.restart(now);
        }
    }
}
