//! Reports key events to the change feed, and to this node's subscribers and tracking clients. The
//! functions that change a key report the event themselves, under the name that the command has
//! set, so no change can be missed. Without listeners, a change only checks a flag.

use crate::events::FEED_DATABASE;
use crate::events::keys::{Classes, KeyEvent, KeyEventRecord, NotificationState};
use crate::feed::Change;
use crate::keyspace::store::Store;

/// The memory limit is divided by this to get the maximum size of the change feed.
const FEED_MEMORY_DIVISOR: usize = 4;

impl Store {
    /// Sets the event name for the current command's further changes.
    #[inline]
    pub(crate) fn set_event_name(&mut self, name: &'static str) {
        self.local.notifications.event.name = name;
    }

    /// Sets the client to which further changes are attributed.
    #[inline]
    pub(crate) fn set_author(&mut self, author: Option<u64>) {
        self.local.notifications.author = author;
    }

    /// Begins a command whose changes are reported as `event`.
    #[inline]
    pub(crate) fn begin_command(&mut self, event: KeyEvent) {
        self.local.notifications.event = event;
        self.send_changes_to_redis_replicas();
    }

    /// Runs `act`, and reports its changes as `event`.
    #[inline]
    pub(crate) fn with_event<T>(
        &mut self,
        event: KeyEvent,
        act: impl FnOnce(&mut Store) -> T,
    ) -> T {
        let before = std::mem::replace(&mut self.local.notifications.event, event);
        let result = act(self);
        self.local.notifications.event = before;
        result
    }

    /// Reports an additional event for a key, in the event class of the current command.
    #[inline]
    pub(crate) fn notify(&mut self, name: &'static str, key: &[u8]) {
        self.emit_key_event(KeyEvent { name, ..self.local.notifications.event }, key);
    }

    /// Reports an event for a key in the selected database.
    #[inline]
    pub(crate) fn emit_key_event(&mut self, event: KeyEvent, key: &[u8]) {
        if self.local.notifications.is_on && !event.name.is_empty() {
            self.dispatch_key_event(event, key);
        }
    }

    /// Reports the `new` event for a key that a write has created.
    #[inline]
    pub(super) fn notify_new_key(&mut self, key: &[u8]) {
        if self.local.notifications.has_local_listeners
            && self.state.notified.intersects(KeyEvent::NEW.class)
        {
            self.notify_local_listeners(KeyEvent::NEW, key);
        }
    }

    #[inline(never)]
    fn dispatch_key_event(&mut self, event: KeyEvent, key: &[u8]) {
        self.append_to_feed(event.name, Some(key));
        if self.local.notifications.has_local_listeners {
            self.notify_local_listeners(event, key);
        }
    }

    /// Appends a change to the feed. Without a key, the change affects the whole selected database.
    pub(super) fn append_to_feed(&mut self, event: &str, key: Option<&[u8]>) {
        if self.local.notifications.is_on && self.state.feed.is_on() {
            let (revision, database) =
                (self.local.notifications.revision, self.request.scope.database);
            let change = Change { revision, database, event: event.as_bytes(), key };
            self.state.feed.note(change, self.feed_size_limit());
        }
    }

    #[inline(never)]
    fn notify_local_listeners(&mut self, event: KeyEvent, key: &[u8]) {
        let NotificationState { revision, author, .. } = self.local.notifications;
        let note =
            KeyEventRecord { event, database: self.request.scope.database, revision, author };
        self.local.events.emit_key_event((note, key), self.state.notified, &self.state.users);
    }

    fn feed_size_limit(&self) -> usize {
        self.state.feed.max_bytes.min((self.state.limits.data / FEED_MEMORY_DIVISOR) as u64)
            as usize
    }

    /// Starts reporting events for a request, or for an entry's own expiry and eviction.
    #[inline]
    pub(crate) fn begin_notifications(&mut self, revision: u64) {
        let has_local_listeners = self.local.events.has_trackers()
            || (self.state.notified.has_channels() && self.local.events.has_subscribers());
        let is_on = has_local_listeners || self.state.feed.is_on();
        self.local.notifications = NotificationState {
            is_on,
            has_local_listeners,
            revision,
            ..NotificationState::default()
        };
    }

    /// Stops reporting events, and commits the pending changes of the feed. Nothing is reported
    /// between requests, such as while a snapshot is restored.
    #[inline]
    pub(crate) fn end_notifications(&mut self) {
        if self.local.notifications.is_on {
            (self.local.notifications.is_on, self.local.notifications.has_local_listeners) =
                (false, false);
            if self.state.feed.is_on() && self.state.feed.commit_pending(self.feed_size_limit()) {
                self.wake_readers_of_feed();
            }
        }
    }

    /// Sets the classes of events that subscribers get, and the size of the feed.
    pub(crate) fn configure_notifications(&mut self, notified: Classes, feed_bytes: u64, now: u64) {
        if self.state.feed.is_on() != (feed_bytes > 0) {
            self.state.feed.restart(now);
            self.wake_readers_of_feed();
        }
        (self.state.notified, self.state.feed.max_bytes) = (notified, feed_bytes);
        self.local.events.set_notified(notified);
        self.begin_notifications(self.state.revision);
    }

    fn wake_readers_of_feed(&self) {
        if self.local.events.has_waiters() {
            self.local.events.emit_key_changed(FEED_DATABASE, b"");
        }
    }

    /// Invalidates all cursors of the feed, because a new cluster starts from this store. `now` is
    /// the wall-clock time in milliseconds.
    pub fn restart_feed(&mut self, now: u64) {
        if self.state.feed.is_on() {
            self.state.feed.restart(now);
        }
    }
}
