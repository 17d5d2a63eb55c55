//! Events by which a store notifies its node's connections of the changes that it applies.
//! Replicated state must never depend on them. Without listeners, a command only checks a flag.

mod blocked_readers;
pub mod command_timer;
pub mod counts;
pub mod hot_keys;
pub mod keys;
pub(crate) mod replica_output;
pub mod script_flushes;

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};

use messages::NodeId;

pub use self::blocked_readers::BlockedReader;
use self::blocked_readers::BlockedReaders;
use self::command_timer::CommandTimer;
use self::replica_output::{CloseReason, ReplicaOptions, ReplicaOutput};
use self::script_flushes::ScriptFlushes;
use crate::events::counts::Counts;
use crate::events::hot_keys::HotKeys;
pub use crate::events::keys::Key;
use crate::events::keys::{Classes, KeyEventBatch, KeyEventRecord};
use crate::memory::stream::Id;
use crate::protocol::scope::DATABASES;
use crate::subscriptions::{Epoch, SubscriptionKind};
use crate::users::registry::Users;

/// Maximum size of the queued messages, in bytes. Further messages are dropped, which is reported
/// as an [`Event::Gap`].
const MAX_QUEUED_BYTES: usize = 64 << 20;

/// Maximum size of the queries and replies of blocked readers that the store answers itself. Beyond
/// it, readers must send their own query until the events are taken.
const MAX_READER_BYTES: usize = 16 << 20;

/// A database number that no real database has. Clients that wait for the change feed are
/// registered as waiting for the empty key in it.
pub(crate) const FEED_DATABASE: u8 = DATABASES;

/// What a blocked client waits for in a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WaitCondition {
    /// An element of a list.
    Element,
    /// A member of a sorted set.
    Member,
    /// An entry of a stream. Reading it does not remove it.
    Entry,
    /// An entry of a stream that this group has not delivered.
    Delivery(Arc<[u8]>),
    /// An undelivered entry of this group, or a pending entry that has been idle for this many
    /// milliseconds.
    Claim(Arc<[u8]>, i64),
}

impl WaitCondition {
    /// Returns the name of the consumer group, if the waiter belongs to one.
    pub fn group(&self) -> Option<&[u8]> {
        match self {
            WaitCondition::Delivery(group) | WaitCondition::Claim(group, _) => Some(group),
            WaitCondition::Element | WaitCondition::Member | WaitCondition::Entry => None,
        }
    }
}

/// Identifies a wait queue: the blocked clients that compete for the same items of a key.
pub type WaitQueueKey = (Key, WaitCondition);

/// A notification about something that the store has applied.
#[derive(Clone, Debug)]
pub enum Event {
    /// A watched key has changed. Each key is reported at most once until the events are taken.
    Changed(Key),
    /// Any key may have changed.
    AllChanged,
    /// Keys have changed. This drives keyspace notifications and client tracking.
    KeyEvents {
        /// The event of each key.
        notes: KeyEventBatch,
        /// The classes of events that subscribers receive.
        classes: Classes,
        /// The users at that moment.
        users: Arc<Users>,
    },
    /// A node has retried the command of a blocked client.
    Attempted {
        /// The node that the client is connected to.
        node: NodeId,
        /// The wait queues that the client is in.
        lines: Vec<WaitQueueKey>,
        /// Whether the command succeeded, so that the client no longer waits.
        is_served: bool,
    },
    /// The reply to the [`BlockedReader`] with this number.
    Read(u64, Vec<u8>),
    /// A message that has subscribers.
    Published(Box<Message>),
    /// A change of subscriptions has taken effect.
    SubscriptionsChanged {
        /// The epoch that the change belongs to.
        epoch: Epoch,
        /// The number by which the subscriber's node identifies the change.
        ticket: u64,
        /// The users at that moment.
        users: Arc<Users>,
    },
    /// The current subscription epochs of all nodes.
    Epochs(Vec<Epoch>),
    /// The current users.
    Users(Arc<Users>),
    /// Some events were lost, because a snapshot replaced the store or the queue overflowed.
    Gap,
}

/// A published message.
#[derive(Clone, Debug)]
pub struct Message {
    /// The kind of its channel.
    pub audience: SubscriptionKind,
    /// Its channel.
    pub channel: Box<[u8]>,
    /// Its content.
    pub text: Box<[u8]>,
    /// The patterns that match the channel.
    pub patterns: Vec<Box<[u8]>>,
}

impl Message {
    fn size(&self) -> usize {
        self.patterns.iter().chain([&self.channel, &self.text]).map(|part| part.len() + 64).sum()
    }
}

/// A position in the queue: the number of events, and the number of key events within the last one.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    events: usize,
    notes: usize,
}

/// A handle to the event queue of a store. Stores that replace it share the same queue.
#[derive(Clone, Debug, Default)]
pub struct Events(Arc<SharedEvents>);

#[derive(Debug, Default)]
struct SharedEvents {
    has_consumer: AtomicBool,
    has_waiters: AtomicBool,
    has_subscribers: AtomicBool,
    has_trackers: AtomicBool,
    is_notifying: AtomicBool,
    has_changed_streams: AtomicBool,
    /// The generation of the newest replacement store. Each replacement gets the next number.
    last_generation: AtomicU64,
    /// The generation of the store that was last seen serving requests.
    serving_generation: AtomicU64,
    /// The revision of the store that was last seen serving requests.
    revision: AtomicU64,
    counts: Counts,
    stopwatch: CommandTimer,
    hot_keys: HotKeys,
    script_flushes: ScriptFlushes,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    events: Vec<Event>,
    /// Size of the messages in `events`, in bytes.
    bytes: usize,
    /// The watched keys of each database, each with whether its change is already queued.
    watched: [HashMap<Arc<[u8]>, bool>; FEED_DATABASE as usize + 1],
    readers: BlockedReaders,
    /// The bytes that count towards [`MAX_READER_BYTES`].
    read_bytes: usize,
    reader: Option<Waker>,
    replica_outputs: Vec<Weak<ReplicaOutput>>,
}

impl Queue {
    fn push(&mut self, event: Event) {
        if !matches!((self.events.last(), &event), (Some(Event::AllChanged), Event::AllChanged)) {
            self.events.push(event);
        }
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }

    fn watched(&mut self, database: u8) -> &mut HashMap<Arc<[u8]>, bool> {
        &mut self.watched[usize::from(database.min(FEED_DATABASE))]
    }

    /// Adds the size of one more message, and returns whether the message fits into the queue.
    fn try_reserve(&mut self, bytes: usize) -> bool {
        let before = self.bytes;
        self.bytes += bytes;
        if before <= MAX_QUEUED_BYTES && self.bytes > MAX_QUEUED_BYTES {
            self.push(Event::Gap);
        }
        self.bytes <= MAX_QUEUED_BYTES
    }
}

impl Events {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.0.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `Ready` if there are events, and registers the waker for new ones.
    pub fn poll(&self, cx: &mut Context) -> Poll<()> {
        let mut queue = self.queue();
        queue.reader = Some(cx.waker().clone());
        if queue.events.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Returns whether there are no events.
    pub fn is_empty(&self) -> bool {
        self.queue().events.is_empty()
    }

    /// Takes all events, oldest first.
    pub fn take(&self) -> Vec<Event> {
        let mut queue = self.queue();
        let events = std::mem::take(&mut queue.events);
        (queue.bytes, queue.read_bytes) = (0, 0);
        for event in &events {
            if let Event::Changed(key) = event
                && let Some(is_queued) = queue.watched(key.database).get_mut(&key.name)
            {
                *is_queued = false;
            }
        }
        events
    }

    /// Starts or stops reporting the changes of a key. They are reported only while the node has
    /// blocked clients.
    pub fn watch(&self, key: &Key, is_wanted: bool) {
        let mut queue = self.queue();
        let watched = queue.watched(key.database);
        if is_wanted {
            watched.entry(Arc::clone(&key.name)).or_default();
        } else {
            watched.remove(&key.name);
        }
    }

    /// Registers a blocked reader of watched keys. Its reply arrives as an [`Event::Read`].
    pub fn add_reader(&self, number: u64, reader: BlockedReader) {
        self.queue().readers.add(number, reader);
    }

    /// Unregisters a blocked reader.
    pub fn remove_reader(&self, number: u64) {
        self.queue().readers.remove(number);
    }

    #[inline]
    pub(crate) fn has_changed_streams(&self) -> bool {
        self.0.has_changed_streams.load(Relaxed)
    }

    pub(crate) fn take_changed_streams(&self) -> BTreeSet<Key> {
        self.0.has_changed_streams.store(false, Relaxed);
        std::mem::take(&mut self.queue().readers.changed)
    }

    /// Answers the blocked readers of a stream that have not seen the entry `newest` yet.
    pub(crate) fn answer_readers(&self, key: &Key, newest: Id, answer: impl Fn(&[u8]) -> Vec<u8>) {
        let mut queue = self.queue();
        while queue.read_bytes < MAX_READER_BYTES
            && let Some((number, query)) = queue.readers.take(key, newest, self.revision())
        {
            let reply = answer(&query);
            queue.read_bytes += query.len() + reply.len();
            queue.push(Event::Read(number, reply));
        }
    }

    /// Sets whether the node has blocked clients, which need key changes, and whether it has
    /// subscribers, which need messages and user changes.
    pub fn set_listeners(&self, has_waiters: bool, has_subscribers: bool) {
        self.0.has_waiters.store(has_waiters, Relaxed);
        self.0.has_subscribers.store(has_subscribers, Relaxed);
    }

    /// Sets whether the node has tracking clients, which need every change of a key.
    pub fn set_trackers(&self, has_trackers: bool) {
        self.0.has_trackers.store(has_trackers, Relaxed);
    }

    /// Returns whether keyspace notifications are on, so that any write may send a message.
    pub fn is_notifying(&self) -> bool {
        self.0.is_notifying.load(Relaxed)
    }

    pub(crate) fn set_notified(&self, classes: Classes) {
        self.0.is_notifying.store(classes.has_channels(), Relaxed);
    }

    /// Returns this node's statistics for `INFO`.
    #[inline]
    pub fn counts(&self) -> &Counts {
        &self.0.counts
    }

    /// Returns the timer that detects slow commands on this node.
    #[inline]
    pub fn command_timer(&self) -> &CommandTimer {
        &self.0.stopwatch
    }

    /// Returns this node's sampler of key accesses.
    #[inline]
    pub fn hot_keys(&self) -> &HotKeys {
        &self.0.hot_keys
    }

    /// Returns the flushes that scripts have made.
    pub fn script_flushes(&self) -> &ScriptFlushes {
        &self.0.script_flushes
    }

    /// Returns the revision of the last command that this node has applied.
    pub fn revision(&self) -> u64 {
        self.0.revision.load(Relaxed)
    }

    /// Creates the output buffer for a replica. It receives its copy of the data when the store
    /// applies a command with its ticket.
    pub fn open_replica_output(&self, terms: ReplicaOptions) -> Arc<ReplicaOutput> {
        let (outlet, replica_outputs) =
            (Arc::new(ReplicaOutput::new(terms)), &mut self.queue().replica_outputs);
        replica_outputs.retain(|known| known.strong_count() > 0);
        replica_outputs.push(Arc::downgrade(&outlet));
        outlet
    }

    /// Finds a replica's output buffer by its ticket.
    pub(crate) fn outlet(&self, ticket: u64) -> Option<Arc<ReplicaOutput>> {
        let queue = self.queue();
        queue.replica_outputs.iter().filter_map(Weak::upgrade).find(|it| it.terms.ticket == ticket)
    }

    pub(crate) fn close_replica_outputs(&self, why: &CloseReason) {
        let queue = self.queue();
        queue.replica_outputs.iter().filter_map(Weak::upgrade).for_each(|it| it.close(why.clone()));
    }

    pub(crate) fn read(&self) -> Events {
        self.0.has_consumer.store(true, Relaxed);
        self.clone()
    }

    #[inline]
    pub(crate) fn set_revision(&self, revision: u64) {
        self.0.revision.store(revision, Relaxed);
    }

    /// Allocates the generation number for a store that will replace the current one.
    pub(crate) fn next_generation(&self) -> u64 {
        self.0.last_generation.fetch_add(1, Relaxed) + 1
    }

    /// Records which generation of the store is serving, and returns whether that has changed.
    #[inline]
    pub(crate) fn set_serving_generation(&self, successor: u64) -> bool {
        let is_other = self.0.serving_generation.load(Relaxed) != successor;
        self.0.serving_generation.store(successor, Relaxed);
        is_other
    }

    #[inline]
    pub(crate) fn has_trackers(&self) -> bool {
        self.0.has_trackers.load(Relaxed)
    }

    #[inline]
    pub(crate) fn has_waiters(&self) -> bool {
        self.0.has_waiters.load(Relaxed)
    }

    pub(crate) fn has_subscribers(&self) -> bool {
        self.0.has_subscribers.load(Relaxed)
    }

    pub(crate) fn emit(&self, event: Event) {
        if self.0.has_consumer.load(Relaxed) {
            let mut queue = self.queue();
            if !matches!(&event, Event::Published(message) if !queue.try_reserve(message.size())) {
                queue.push(event);
            }
        }
    }

    pub(crate) fn emit_key_changed(&self, database: u8, key: &[u8]) {
        let mut queue = self.queue();
        let Some(is_queued) = queue.watched(database).get_mut(key) else { return };
        let key = || Key { database, name: key.into() };
        if !std::mem::replace(is_queued, true) {
            queue.push(Event::Changed(key()));
        }
        if !queue.readers.is_empty() && database != FEED_DATABASE {
            queue.readers.changed.insert(key());
            self.0.has_changed_streams.store(true, Relaxed);
        }
    }

    pub(crate) fn emit_key_event(
        &self,
        (note, key): (KeyEventRecord, &[u8]),
        classes: Classes,
        users: &Arc<Users>,
    ) {
        let mut queue = self.queue();
        if !queue.try_reserve(size_of::<KeyEventRecord>() + key.len()) {
            return;
        }
        match queue.events.last_mut() {
            Some(Event::KeyEvents { notes, classes: before, users: known })
                if *before == classes && Arc::ptr_eq(known, users) =>
            {
                notes.push(note, key);
            }
            _ => {
                let mut notes = KeyEventBatch::default();
                notes.push(note, key);
                queue.push(Event::KeyEvents { notes, classes, users: Arc::clone(users) });
            }
        }
    }

    /// Returns the end of the queue, for a later rollback. Returns `None` if nobody listens for
    /// events that a rollback would have to remove.
    pub(crate) fn position(&self) -> Option<Position> {
        (self.has_subscribers() || self.has_trackers()).then(|| {
            let events = &self.queue().events;
            let notes = match events.last() {
                Some(Event::KeyEvents { notes, .. }) => notes.count(),
                _ => 0,
            };
            Position { events: events.len(), notes }
        })
    }

    /// Drops the events after a position. Hints are kept, since they only make listeners check
    /// again.
    pub(crate) fn truncate(&self, to: Position) {
        let events = &mut self.queue().events;
        let mut later = events.split_off(to.events.min(events.len()));
        if let Some(Event::KeyEvents { notes, .. }) = events.last_mut() {
            notes.truncate(to.notes);
        }
        later.retain(|event| matches!(event, Event::Changed(_) | Event::AllChanged | Event::Gap));
        events.append(&mut later);
    }
}
