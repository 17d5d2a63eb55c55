//! Access to the node-local part of a store for the layers above. The effect of a log entry must
//! never depend on anything that is returned here.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use machine::Applied;
use messages::Level;

use crate::events::command_timer::CommandTimer;
use crate::events::hot_keys::HotKeys;
use crate::events::replica_output::CloseReason;
use crate::events::script_flushes::ScriptFlush;
use crate::events::{Event, Events};
use crate::keyspace::state::Local;
use crate::keyspace::store::Store;
use crate::memory::element::End;
use crate::users::mirror::UserMirror;
use crate::users::registry::Users;

impl Store {
    /// Creates an empty store that publishes its users to `mirror`. Stores that replace it do the
    /// same.
    pub fn with_user_mirror(mirror: UserMirror) -> Store {
        Store { local: Local { mirror, ..Local::default() }, ..Store::new() }
    }

    /// Returns a handle to the events of this store and of its replacements. After this call events
    /// are queued, so the caller must keep taking them.
    pub fn events(&self) -> Events {
        self.local.events.read()
    }

    /// Reports a changed key to event listeners, and to this node's replicas and blocked clients.
    #[inline]
    pub(crate) fn announce(&mut self, key: &[u8]) {
        self.emit_key_event(self.local.notifications.event, key);
        if self.has_replicas() {
            self.mark_changed_for_replicas(key);
        }
        if self.local.events.has_waiters() && self.local.is_serving {
            self.local.events.emit_key_changed(self.request.scope.database, key);
        }
    }

    pub(crate) fn record_script_flush(&self, flush: ScriptFlush) {
        self.local.events.script_flushes().push(flush);
    }

    pub(super) fn announce_all_keys_changed(&self) {
        if self.local.events.has_waiters() || self.local.events.has_trackers() {
            self.local.events.emit(Event::AllChanged);
        }
    }

    /// If a snapshot has replaced the store, tells the node's listeners that they have missed
    /// events.
    #[inline]
    pub(crate) fn announce_if_replaced(&self) {
        // The revision alone is not enough: it is unchanged if the old store lacked only entries
        // that expire keys.
        if self.local.events.set_serving_generation(self.local.generation)
            || self.local.events.revision() != self.state.revision
        {
            self.local.events.set_revision(self.state.revision);
            self.local.events.set_notified(self.state.notified);
            self.local.events.emit(Event::Gap);
            self.local.events.close_replica_outputs(&CloseReason::Gap);
            self.emit_epochs();
            self.emit_to_subscribers(|| Event::Users(Arc::clone(&self.state.users)));
        }
    }

    /// Returns an empty store that will replace this one, and that shares its events and its user
    /// mirror.
    pub(crate) fn empty_replacement(&self) -> Store {
        let Local { mirror, events, .. } = &self.local;
        let (mirror, events, generation) =
            (mirror.clone(), events.clone(), events.next_generation());
        Store { local: Local { mirror, events, generation, ..Local::default() }, ..Store::new() }
    }

    pub(crate) fn begin_entry(&mut self, at: Applied) {
        (self.state.now.time, self.local.is_serving) = (at.time, true);
        self.request.begin_entry();
        // Restart the query batch, because the entry may belong to a pipeline whose reads follow a
        // write.
        self.local.query_meter.begin_batch();
        self.announce_if_replaced();
    }

    #[inline]
    pub(crate) fn begin_request(&mut self, at: Applied) {
        (self.state.now.time, self.state.revision) = (at.time, at.revision());
        self.local.events.set_revision(at.revision());
    }

    pub(crate) fn set_level(&mut self, level: Level) {
        self.state.level = level;
    }

    /// Shows this node's server the users as they will be once an unapplied change is committed.
    pub(crate) fn presume_users(&self, change: impl Fn(Arc<Users>) -> Arc<Users>) {
        self.local.mirror.presume(change(self.local.mirror.users()));
    }

    pub(crate) fn emit_epochs(&self) {
        self.local.events.emit(Event::Epochs(self.state.subscriptions.epochs()));
    }

    /// Emits an event if this node has subscribers.
    pub(crate) fn emit_to_subscribers(&self, event: impl Fn() -> Event) {
        if self.local.events.has_subscribers() {
            self.local.events.emit(event());
        }
    }

    /// Emits an event if this node has blocked clients.
    pub(crate) fn emit_to_waiters(&self, event: impl Fn() -> Option<Event>) {
        if let Some(event) = self.local.events.has_waiters().then(event).flatten() {
            self.local.events.emit(event);
        }
    }

    /// Runs the queries of the blocked readers for which the last request has added a stream entry.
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
                // This work must not count against the batch of queries that is being metered.
                self.local.query_meter.set_steps(0);
                self.local.query_meter.end_request(0);
                reply
            });
        }
    }

    /// Runs a query whose reads do not count for eviction.
    pub(crate) fn without_read_tracking(&self, query: impl FnOnce()) {
        self.local.reads.is_suspended.store(true, Relaxed);
        query();
        self.local.reads.is_suspended.store(false, Relaxed);
    }

    #[inline]
    pub(crate) fn stopwatch(&self) -> &CommandTimer {
        self.local.events.command_timer()
    }

    #[inline]
    pub(crate) fn hot_keys(&self) -> &HotKeys {
        self.local.events.hot_keys()
    }

    /// Returns the recent access frequency of a key, or `None` unless a query is running. Without
    /// metering, queries cannot be told from log entries, so it is `None` there too.
    pub(crate) fn frequency(&self, database: u8, key: &[u8]) -> Option<u64> {
        let is_query = self.is_metered() && !self.request.is_applying;
        is_query.then(|| self.hot_keys().frequency(database, key))?
    }

    /// Takes the report of the keys that were read since the last report. It is empty unless a
    /// query is running.
    pub(crate) fn take_reads(&self) -> Vec<u8> {
        if self.request.is_applying { Vec::new() } else { self.local.reads.take_report() }
    }
}
