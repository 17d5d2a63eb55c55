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
        self.local.noting.event.name = name;
    }

    /// Says which client causes the changes from here on.
    #[inline]
    pub(crate) fn set_author(&mut self, author: Option<u64>) {
        self.local.noting.author = author;
    }

    /// Begins a command whose changes are this event.
    #[inline]
    pub(crate) fn begin_command(&mut self, event: KeyEvent) {
        self.local.noting.event = event;
        self.send_unstated();
    }

    /// Does something whose changes are this event.
    #[inline]
    pub(crate) fn telling<T>(&mut self, event: KeyEvent, act: impl FnOnce(&mut Store) -> T) -> T {
        let before = std::mem::replace(&mut self.local.noting.event, event);
        let result = act(self);
        self.local.noting.event = before;
        result
    }

    /// Tells a further event of a key, in the class of the present command's type.
    #[inline]
    pub(crate) fn notify(&mut self, name: &'static str, key: &[u8]) {
        self.note(KeyEvent { name, ..self.local.noting.event }, key);
    }

    /// Tells an event of a key in the selected database.
    #[inline]
    pub(crate) fn note(&mut self, event: KeyEvent, key: &[u8]) {
        if self.local.noting.is_on && !event.name.is_empty() {
            self.note_wanted(event, key);
        }
    }

    /// Tells that a write has made a key.
    #[inline]
    pub(super) fn note_new(&mut self, key: &[u8]) {
        if self.local.noting.is_for_node && self.state.notified.meets(KeyEvent::NEW.class) {
            self.tell_node(KeyEvent::NEW, key);
        }
    }

    #[inline(never)]
    fn note_wanted(&mut self, event: KeyEvent, key: &[u8]) {
        self.feed_with(event.name, Some(key));
        if self.local.noting.is_for_node {
            self.tell_node(event, key);
        }
    }

    /// Adds a change to the feed; without a key, one of the whole selected database.
    pub(super) fn feed_with(&mut self, event: &str, key: Option<&[u8]>) {
        if self.local.noting.is_on && self.state.feed.is_on() {
            let (revision, database) = (self.local.noting.revision, self.request.scope.database);
            let change = Change { revision, database, event: event.as_bytes(), key };
            self.state.feed.note(change, self.room_of_feed());
        }
    }

    #[inline(never)]
    fn tell_node(&mut self, event: KeyEvent, key: &[u8]) {
        let Noting { revision, author, .. } = self.local.noting;
        let note = Note { event, database: self.request.scope.database, revision, author };
        self.local.events.tell_noted((note, key), self.state.notified, &self.state.users);
    }

    fn room_of_feed(&self) -> usize {
        self.state.feed.most.min((self.state.limits.data / PART_FOR_FEED) as u64) as usize
    }

    /// Begins a request, or what an entry does before its requests.
    #[inline]
    pub(crate) fn begin_notes(&mut self, revision: u64) {
        let is_for_node = self.local.events.has_trackers()
            || (self.state.notified.has_channels() && self.local.events.has_subscribers());
        let is_on = is_for_node || self.state.feed.is_on();
        self.local.noting = Noting { is_on, is_for_node, revision, ..Noting::default() };
    }

    /// Ends it. Until the next one, as while a snapshot is restored, nothing is told.
    #[inline]
    pub(crate) fn end_notes(&mut self) {
        if self.local.noting.is_on {
            (self.local.noting.is_on, self.local.noting.is_for_node) = (false, false);
            if self.state.feed.is_on() && self.state.feed.settle(self.room_of_feed()) {
                self.wake_readers_of_feed();
            }
        }
    }

    /// Sets the classes of events that subscribers get, and the size of the feed.
    pub(crate) fn set_telling(&mut self, notified: Classes, feed_bytes: u64, now: u64) {
        if self.state.feed.is_on() != (feed_bytes > 0) {
            self.state.feed.restart(now);
            self.wake_readers_of_feed();
        }
        (self.state.notified, self.state.feed.most) = (notified, feed_bytes);
        self.local.events.set_notified(notified);
        self.begin_notes(self.state.revision);
    }

    fn wake_readers_of_feed(&self) {
        if self.local.events.has_waiters() {
            self.local.events.tell_changed(OF_FEED, b"");
        }
    }

    /// Lets the feed refuse all earlier cursors, since a new cluster begins with this store. `now`
    /// is the time of day in milliseconds.
    pub fn restart_feed(&mut self, now: u64) {
        if self.state.feed.is_on() {
            self.state.feed.restart(now);
        }
    }
}
