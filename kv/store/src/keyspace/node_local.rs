//! How the layers above reach the node-local part of a store. What an entry does must never depend
//! on anything that is returned here.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use machine::Applied;
use messages::Level;

use crate::events::command_timer::Stopwatch;
use crate::events::hot_keys::HotKeys;
use crate::events::replica_output::CloseReason;
use crate::events::script_flushes::ScriptFlush;
use crate::events::{Event, Events};
use crate::keyspace::state::Local;
use crate::keyspace::store::Store;
use crate::memory::element::End;
use crate::users::mirror::Mirror;
use crate::users::registry::Users;

impl Store {
    /// A store without keys that shows its users in `mirror`, as do those that replace it.
    pub fn mirrored(mirror: Mirror) -> Store {
        Store { local: Local { mirror, ..Local::default() }, ..Store::new() }
    }

    /// Returns a handle to the events of this store and of those that replace it. From then on they
    /// must be taken.
    pub fn events(&self) -> Events {
        self.local.events.read()
    }

    /// Tells that a key is changed: as the present event, and to the node's replicas and waiters.
    #[inline]
    pub(crate) fn announce(&mut self, key: &[u8]) {
        self.note(self.local.noting.event, key);
        if self.has_replicas() {
            self.list_change(key);
        }
        if self.local.events.has_waiters() && self.local.is_serving {
            self.local.events.tell_changed(self.request.scope.database, key);
        }
    }

    pub(crate) fn note_script_flush(&self, flush: ScriptFlush) {
        self.local.events.script_flushes().push(flush);
    }

    pub(super) fn announce_all(&self) {
        if self.local.events.has_waiters() || self.local.events.has_trackers() {
            self.local.events.tell(Event::AllChanged);
        }
    }

    /// Tells the node of a gap if this store has replaced another.
    #[inline]
    pub(crate) fn announce_gap(&self) {
        // Its revision may be the same, if the other one only lacks entries that expire keys.
        if self.local.events.is_replaced_by(self.local.successor)
            || self.local.events.revision() != self.state.revision
        {
            self.local.events.set_revision(self.state.revision);
            self.local.events.set_notified(self.state.notified);
            self.local.events.tell(Event::Gap);
            self.local.events.close_outlets(&CloseReason::Gap);
            self.tell_epochs();
            self.tell_subscribers(|| Event::Users(Arc::clone(&self.state.users)));
        }
    }

    /// Returns a store without keys that is to replace this one.
    pub(crate) fn successor(&self) -> Store {
        let Local { mirror, events, .. } = &self.local;
        let (mirror, events, successor) = (mirror.clone(), events.clone(), events.next_successor());
        Store { local: Local { mirror, events, successor, ..Local::default() }, ..Store::new() }
    }

    pub(crate) fn begin_entry(&mut self, at: Applied) {
        (self.state.now.time, self.local.is_serving) = (at.time, true);
        self.request.begin_entry();
        // The entry may belong to a pipeline whose reads follow a write.
        self.local.of_queries.begin_batch();
        self.announce_gap();
    }

    #[inline]
    pub(crate) fn begin_request(&mut self, at: Applied) {
        (self.state.now.time, self.state.revision) = (at.time, at.revision());
        self.local.events.set_revision(at.revision());
    }

    pub(crate) fn set_level(&mut self, level: Level) {
        self.state.level = level;
    }

    /// Shows this node's server the users as they will be after a change.
    pub(crate) fn presume_users(&self, change: impl Fn(Arc<Users>) -> Arc<Users>) {
        self.local.mirror.presume(change(self.local.mirror.users()));
    }

    pub(crate) fn tell_epochs(&self) {
        self.local.events.tell(Event::Epochs(self.state.subscriptions.epochs()));
    }

    /// Tells an event if this node has subscribers.
    pub(crate) fn tell_subscribers(&self, event: impl Fn() -> Event) {
        if self.local.events.has_subscribers() {
            self.local.events.tell(event());
        }
    }

    /// Tells an event if this node has waiters.
    pub(crate) fn tell_waiters(&self, event: impl Fn() -> Option<Event>) {
        if let Some(event) = self.local.events.has_waiters().then(event).flatten() {
            self.local.events.tell(event);
        }
    }

    /// After a request, runs the queries of the blocked readers to which it has given an entry.
    #[inline]
    pub(crate) fn serve_readers(&self, run: impl Fn(&[u8], &mut Vec<u8>)) {
        let events = &self.local.events;
        if !events.has_changed_streams() {
            return;
        }
        for key in events.take_changed_streams() {
            let Ok(Some(stream)) = self.view().of_database(key.database).stream(&key.name) else {
                continue;
            };
            events.answer_readers(&key, stream.id_at(End::Back), |query| {
                let mut reply = Vec::new();
                run(query, &mut reply);
                // The batch whose queries are being metered does not pay for this.
                self.local.of_queries.set_steps(0);
                self.local.of_queries.end_request(0);
                reply
            });
        }
    }

    /// Runs a query whose reads do not count for eviction.
    pub(crate) fn untouching(&self, query: impl FnOnce()) {
        self.local.reads.is_untouching.store(true, Relaxed);
        query();
        self.local.reads.is_untouching.store(false, Relaxed);
    }

    #[inline]
    pub(crate) fn stopwatch(&self) -> &Stopwatch {
        self.local.events.stopwatch()
    }

    #[inline]
    pub(crate) fn hot_keys(&self) -> &HotKeys {
        self.local.events.hot_keys()
    }

    /// For a query, returns how often a key was used lately. Only the meter tells queries from entries.
    pub(crate) fn frequency(&self, database: u8, key: &[u8]) -> Option<u64> {
        let is_query = self.is_metered() && !self.request.is_applying;
        is_query.then(|| self.hot_keys().frequency(database, key))?
    }

    /// For a query, returns the report of the keys that were read since the last one.
    pub(crate) fn take_reads(&self) -> Vec<u8> {
        if self.request.is_applying { Vec::new() } else { self.local.reads.take_report() }
    }
}
