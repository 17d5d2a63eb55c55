//! How a store tells its node's connections what it applies. Nothing that is replicated may depend
//! on this, and while nobody listens, a command pays for no more than a flag.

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

pub use self::blocked_readers::Reader;
use self::blocked_readers::Readers;
use self::command_timer::Stopwatch;
use self::replica_output::{CloseReason, Outlet, Terms};
use self::script_flushes::ScriptFlushes;
use crate::events::counts::Counts;
use crate::events::hot_keys::HotKeys;
pub use crate::events::keys::Key;
use crate::events::keys::{Classes, Note, Notes};
use crate::memory::stream::Id;
use crate::protocol::scope::DATABASES;
use crate::subscriptions::{Audience, Epoch};
use crate::users::registry::Users;

/// Size of the messages that may wait here, in bytes. More are a [gap](Event::Gap).
const MOST_BYTES: usize = 64 << 20;

/// Size of the queries and replies of [`Reader`]s after which, until the events are taken, the others
/// have to ask for themselves.
const MOST_READ: usize = 16 << 20;

/// Those who wait for the feed of changes wait for the empty key of this database, which is none.
pub(crate) const OF_FEED: u8 = DATABASES;

/// What somebody waits for in a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Want {
    /// An element of a list.
    Element,
    /// A member of a sorted set.
    Member,
    /// An entry of a stream, which stays there.
    Entry,
    /// An entry of a stream that this group has not delivered.
    Delivery(Arc<[u8]>),
    /// The same, or one of its pending entries that has been idle for this many milliseconds.
    Claim(Arc<[u8]>, i64),
}

impl Want {
    /// Returns the name of the consumer group, if the waiter belongs to one.
    pub fn group(&self) -> Option<&[u8]> {
        match self {
            Want::Delivery(group) | Want::Claim(group, _) => Some(group),
            Want::Element | Want::Member | Want::Entry => None,
        }
    }
}

/// Names the waiters that compete for the same things.
pub type Line = (Key, Want);

/// Something that a store has applied.
#[derive(Clone, Debug)]
pub enum Event {
    /// A key that is watched has changed. It is told once until the events are taken.
    Changed(Key),
    /// Any key may have changed.
    AllChanged,
    /// Something has happened to these keys.
    Noted {
        /// The events.
        notes: Notes,
        /// Those of them that subscribers get.
        classes: Classes,
        /// The users at that moment.
        users: Arc<Users>,
    },
    /// A node has made an attempt for a waiter in these lines.
    Tried {
        /// The node.
        node: NodeId,
        /// The lines.
        lines: Vec<Line>,
        /// Whether the waiter is done.
        is_served: bool,
    },
    /// The reply to the [`Reader`] with this number.
    Read(u64, Vec<u8>),
    /// A message that has subscribers.
    Published(Box<Message>),
    /// A change of subscriptions has taken effect.
    Listened {
        /// The epoch that it belongs to.
        epoch: Epoch,
        /// The number that its node gave it.
        ticket: u64,
        /// The users at that moment.
        users: Arc<Users>,
    },
    /// These are the epochs now.
    Epochs(Vec<Epoch>),
    /// These are the users now.
    Users(Arc<Users>),
    /// Events are missing, since a snapshot has replaced the store or there were too many.
    Gap,
}

/// A published message.
#[derive(Clone, Debug)]
pub struct Message {
    /// The kind of its channel.
    pub audience: Audience,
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

/// A place in the queue: the number of events, and of the notes in the last one.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    events: usize,
    notes: usize,
}

/// A handle to the events of a store, and of those that replace it.
#[derive(Clone, Debug, Default)]
pub struct Events(Arc<SharedEvents>);

#[derive(Debug, Default)]
struct SharedEvents {
    is_read: AtomicBool,
    has_waiters: AtomicBool,
    has_subscribers: AtomicBool,
    has_trackers: AtomicBool,
    is_notifying: AtomicBool,
    has_changed_streams: AtomicBool,
    /// Number of stores that were made to replace another.
    successors: AtomicU64,
    /// The one of them that was last seen to serve.
    serving: AtomicU64,
    /// The revision of the store that was last seen to serve.
    revision: AtomicU64,
    counts: Counts,
    stopwatch: Stopwatch,
    hot_keys: HotKeys,
    script_flushes: ScriptFlushes,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    events: Vec<Event>,
    /// Size of the messages among them, in bytes.
    bytes: usize,
    /// The keys that are watched, by database, each with whether the events have it.
    watched: [HashMap<Arc<[u8]>, bool>; OF_FEED as usize + 1],
    readers: Readers,
    /// The bytes that count towards [`MOST_READ`].
    read_bytes: usize,
    reader: Option<Waker>,
    outlets: Vec<Weak<Outlet>>,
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
        &mut self.watched[usize::from(database.min(OF_FEED))]
    }

    /// Counts the bytes of one more message, and returns whether it may wait here.
    fn has_room(&mut self, bytes: usize) -> bool {
        let before = self.bytes;
        self.bytes += bytes;
        if before <= MOST_BYTES && self.bytes > MOST_BYTES {
            self.push(Event::Gap);
        }
        self.bytes <= MOST_BYTES
    }
}

impl Events {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.0.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Is ready while there are events.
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
                && let Some(is_told) = queue.watched(key.database).get_mut(&key.name)
            {
                *is_told = false;
            }
        }
        events
    }

    /// Begins or ends to tell the changes of a key, while the node has waiters.
    pub fn watch(&self, key: &Key, is_wanted: bool) {
        let mut queue = self.queue();
        let watched = queue.watched(key.database);
        if is_wanted {
            watched.entry(Arc::clone(&key.name)).or_default();
        } else {
            watched.remove(&key.name);
        }
    }

    /// Has a reader of watched keys answered by an [`Event::Read`].
    pub fn add_reader(&self, number: u64, reader: Reader) {
        self.queue().readers.add(number, reader);
    }

    /// Ends that.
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

    /// Answers the readers of a stream to which the entry `newest` is new.
    pub(crate) fn answer_readers(&self, key: &Key, newest: Id, answer: impl Fn(&[u8]) -> Vec<u8>) {
        let mut queue = self.queue();
        while queue.read_bytes < MOST_READ
            && let Some((number, query)) = queue.readers.take(key, newest, self.revision())
        {
            let reply = answer(&query);
            queue.read_bytes += query.len() + reply.len();
            queue.push(Event::Read(number, reply));
        }
    }

    /// Says whether the node needs the events about keys, and those about messages and users.
    pub fn set_listeners(&self, has_waiters: bool, has_subscribers: bool) {
        self.0.has_waiters.store(has_waiters, Relaxed);
        self.0.has_subscribers.store(has_subscribers, Relaxed);
    }

    /// Says whether the node needs to know of every change of a key.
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

    /// Returns what this node has counted.
    #[inline]
    pub fn counts(&self) -> &Counts {
        &self.0.counts
    }

    /// Returns what times this node's commands.
    #[inline]
    pub fn stopwatch(&self) -> &Stopwatch {
        &self.0.stopwatch
    }

    /// Returns what counts the uses of keys at this node.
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

    /// Makes an outlet for a replica. It is filled when the store applies a command with its ticket.
    pub fn open_outlet(&self, terms: Terms) -> Arc<Outlet> {
        let (outlet, outlets) = (Arc::new(Outlet::new(terms)), &mut self.queue().outlets);
        outlets.retain(|known| known.strong_count() > 0);
        outlets.push(Arc::downgrade(&outlet));
        outlet
    }

    /// Finds an outlet by its ticket.
    pub(crate) fn outlet(&self, ticket: u64) -> Option<Arc<Outlet>> {
        let queue = self.queue();
        queue.outlets.iter().filter_map(Weak::upgrade).find(|it| it.terms.ticket == ticket)
    }

    pub(crate) fn close_outlets(&self, why: &CloseReason) {
        let queue = self.queue();
        queue.outlets.iter().filter_map(Weak::upgrade).for_each(|it| it.close(why.clone()));
    }

    pub(crate) fn read(&self) -> Events {
        self.0.is_read.store(true, Relaxed);
        self.clone()
    }

    #[inline]
    pub(crate) fn set_revision(&self, revision: u64) {
        self.0.revision.store(revision, Relaxed);
    }

    /// Returns the number of a store that is made to replace another.
    pub(crate) fn next_successor(&self) -> u64 {
        self.0.successors.fetch_add(1, Relaxed) + 1
    }

    /// Notes which store serves, and returns whether another one did before.
    #[inline]
    pub(crate) fn is_replaced_by(&self, successor: u64) -> bool {
        let is_other = self.0.serving.load(Relaxed) != successor;
        self.0.serving.store(successor, Relaxed);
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

    pub(crate) fn tell(&self, event: Event) {
        if self.0.is_read.load(Relaxed) {
            let mut queue = self.queue();
            if !matches!(&event, Event::Published(message) if !queue.has_room(message.size())) {
                queue.push(event);
            }
        }
    }

    pub(crate) fn tell_changed(&self, database: u8, key: &[u8]) {
        let mut queue = self.queue();
        let Some(is_told) = queue.watched(database).get_mut(key) else { return };
        let key = || Key { database, name: key.into() };
        if !std::mem::replace(is_told, true) {
            queue.push(Event::Changed(key()));
        }
        if !queue.readers.is_empty() && database != OF_FEED {
            queue.readers.changed.insert(key());
            self.0.has_changed_streams.store(true, Relaxed);
        }
    }

    pub(crate) fn tell_noted(
        &self,
        (note, key): (Note, &[u8]),
        classes: Classes,
        users: &Arc<Users>,
    ) {
        let mut queue = self.queue();
        if !queue.has_room(size_of::<Note>() + key.len()) {
            return;
        }
        match queue.events.last_mut() {
            Some(Event::Noted { notes, classes: before, users: known })
                if *before == classes && Arc::ptr_eq(known, users) =>
            {
                notes.push(note, key);
            }
            _ => {
                let mut notes = Notes::default();
                notes.push(note, key);
                queue.push(Event::Noted { notes, classes, users: Arc::clone(users) });
            }
        }
    }

    /// Returns the end of the queue; `None` if nobody listens for what could be taken back.
    pub(crate) fn position(&self) -> Option<Position> {
        (self.has_subscribers() || self.has_trackers()).then(|| {
            let events = &self.queue().events;
            let notes = match events.last() {
                Some(Event::Noted { notes, .. }) => notes.count(),
                _ => 0,
            };
            Position { events: events.len(), notes }
        })
    }

    /// Drops what was told after a position, but for hints, which only make listeners look again.
    pub(crate) fn truncate(&self, to: Position) {
        let events = &mut self.queue().events;
        let mut later = events.split_off(to.events.min(events.len()));
        if let Some(Event::Noted { notes, .. }) = events.last_mut() {
            notes.truncate(to.notes);
        }
        later.retain(|event| matches!(event, Event::Changed(_) | Event::AllChanged | Event::Gap));
        events.append(&mut later);
    }
}
