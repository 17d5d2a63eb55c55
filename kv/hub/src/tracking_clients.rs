//! The clients of this node that keep a cache, and get an invalidation when a cached key changes.
//! Must never let an invalidation overtake the reply that it refers to, and never keep a client
//! that may have missed one.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Bound::{Included, Unbounded};
use std::rc::{Rc, Weak};

use store::events::keys::KeyEventBatch;
use store::reply;
use store::users::Users;

use crate::inbox::{Inbox, Push, PushSender, TOO_SLOW};
use crate::node_requests::Outbox;
use crate::permissions::REVOKED;
use crate::tracked_keys::{RecentChanges, TrackedKeys};

/// Maximum size of the table of keys and their readers, in bytes: room for a million short keys.
const MAX_TABLE_BYTES: usize = 160 << 20;
/// Maximum number of keys that are evicted per call after the budget was lowered.
const MAX_EVICTIONS_PER_CALL: usize = 8_192;

/// The options that a client has set with `CLIENT TRACKING ON`.
#[derive(Clone, Default)]
pub struct TrackingOptions {
    /// The prefixes of broadcast mode. If there are any, the client is notified of all keys that
    /// begin with one, whatever it has read. No prefix begins with another.
    pub prefixes: BTreeSet<Box<[u8]>>,
    /// Whether the client gets no invalidations for its own writes (`NOLOOP`).
    pub ignores_own: bool,
    /// The client that gets the invalidations instead.
    pub redirect: Option<(u64, Weak<Inbox>)>,
}

impl TrackingOptions {
    /// Returns the prefix with which a key begins.
    pub fn prefix_of(&self, key: &[u8]) -> Option<&[u8]> {
        let before = self.prefixes.range::<[u8], _>((Unbounded, Included(key))).next_back();
        before.map(|prefix| &prefix[..]).filter(|prefix| key.starts_with(prefix))
    }

    /// Returns whether the client to which invalidations are redirected has disconnected.
    pub fn is_redirect_broken(&self) -> bool {
        self.redirect.is_some() && self.redirect_target().is_none()
    }

    fn redirect_target(&self) -> Option<Rc<Inbox>> {
        self.redirect.as_ref()?.1.upgrade().filter(|target| target.is_open())
    }
}

struct TrackingClient {
    inbox: Rc<Inbox>,
    interest: TrackingOptions,
    /// The keys that the batch in flight reads for the first time.
    reading: Vec<Box<[u8]>>,
    /// While a batch is in flight, the invalidations that are held back until its replies are sent.
    /// This is needed only if they are redirected to another connection.
    held: Option<Vec<Push>>,
    /// A hash of the ACL rules for the keys that the client may read.
    rules: Option<u64>,
}

impl TrackingClient {
    /// Returns the inbox that receives this client's invalidations, unless it is closed.
    fn target(&self) -> Option<Rc<Inbox>> {
        let own = self.interest.redirect.is_none().then(|| Rc::clone(&self.inbox));
        own.or_else(|| self.interest.redirect_target())
    }

    /// Sends an invalidation for these keys, or for all keys if `keys` is empty.
    fn invalidate(&mut self, keys: &[&[u8]], sender: &PushSender, outbox: &mut Outbox) {
        let (mut bytes, redirect) = (Vec::new(), self.interest.redirect.as_ref());
        let Some(target) = self.target() else {
            if let Some((client, _)) = redirect.filter(|_| self.inbox.is_resp3.get()) {
                reply::push(&mut bytes, 2);
                reply::bulk(&mut bytes, b"tracking-redir-broken");
                reply::integer(&mut bytes, *client as i64);
                sender.send(&self.inbox, sender.wrap(bytes), outbox);
            }
            return;
        };
        let head: &[&[u8]] = match target.is_resp3.get() {
            true => &[b"invalidate"],
            false if redirect.is_some() && target.is_subscribed() => {
                &[b"message", b"__redis__:invalidate"]
            }
            false => return,
        };
        reply::push(&mut bytes, head.len() + 1);
        head.iter().for_each(|word| reply::bulk(&mut bytes, word));
        if keys.is_empty() {
            reply::null(&mut bytes)
        } else {
            reply::array(&mut bytes, keys.len())
        }
        keys.iter().for_each(|key| reply::bulk(&mut bytes, key));
        match &mut self.held {
            Some(_) if sender.is_full() => self.inbox.close_with_reason(TOO_SLOW, outbox),
            Some(held) => held.push(sender.wrap(bytes)),
            None => sender.send(&target, sender.wrap(bytes), outbox),
        }
    }
}

pub struct TrackingClients {
    all: BTreeMap<u64, TrackingClient>,
    /// The clients in broadcast mode.
    broadcast: BTreeSet<u64>,
    readers: TrackedKeys,
    changes: RecentChanges,
    max_table_bytes: usize,
    sender: PushSender,
    /// Added to a client's ID, this gives the mark of its writes. It differs between nodes.
    first_mark: u64,
}

impl TrackingClients {
    /// Half of `max_bytes` is for the table of keys, and half for queued invalidations.
    pub fn new(max_bytes: usize, first_mark: u64) -> TrackingClients {
        TrackingClients {
            all: BTreeMap::new(),
            broadcast: BTreeSet::new(),
            readers: TrackedKeys::default(),
            changes: RecentChanges::default(),
            max_table_bytes: MAX_TABLE_BYTES.min(max_bytes / 2),
            sender: PushSender::new(max_bytes / 2),
            first_mark,
        }
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    pub fn keys(&self) -> usize {
        self.readers.keys()
    }

    pub fn write_mark_of(&self, client: u64) -> u64 {
        self.first_mark.wrapping_add(client)
    }

    pub fn add(&mut self, inbox: &Rc<Inbox>, interest: TrackingOptions) {
        self.broadcast.extend((!interest.prefixes.is_empty()).then_some(inbox.client));
        let new = || TrackingClient {
            inbox: Rc::clone(inbox),
            interest: TrackingOptions::default(),
            reading: Vec::new(),
            held: None,
            rules: None,
        };
        self.all.entry(inbox.client).or_insert_with(new).interest = interest;
    }

    pub fn remove_client(&mut self, client: u64) {
        self.broadcast.remove(&client);
        let Some(TrackingClient { reading, .. }) = self.all.remove(&client) else { return };
        // End the reads in flight, or the client would miss these keys if it tracks again.
        reading.iter().for_each(|key| _ = self.readers.end_read(client, key, 0));
        if self.all.is_empty() {
            self.readers = TrackedKeys::default();
        }
    }

    /// Flushes a client's cache if its key permissions have changed, since it is notified only of
    /// keys that it may read. Closes the connection that receives its invalidations if the client
    /// is no longer allowed, or if that connection's own user was deleted.
    pub fn check_permissions(
        &mut self,
        client: u64,
        is_allowed: bool,
        users: &Users,
        outbox: &mut Outbox,
    ) {
        let Some(tracker) = self.all.get_mut(&client) else { return };
        let is_gone =
            |it: &Inbox| users.version() >= it.login.get().1 && users.get(it.user()).is_none();
        if let Some(target) = tracker.target().filter(|target| !is_allowed || is_gone(target)) {
            target.close_with_reason(REVOKED, outbox);
        }
        let rules = BuildHasherDefault::<DefaultHasher>::new()
            .hash_one(users.key_rules(tracker.inbox.user()));
        if tracker.rules.replace(rules).is_some_and(|old| old != rules) {
            tracker.invalidate(&[], &self.sender, outbox);
        }
    }

    /// Closes all tracking clients, and the connections that receive their invalidations.
    pub fn close_all(&mut self, outbox: &mut Outbox) {
        for tracker in std::mem::take(&mut self.all).into_values() {
            for inbox in tracker.target().iter().chain([&tracker.inbox]) {
                inbox.close_with_reason("its cache may be out of date", outbox);
            }
        }
        (self.broadcast, self.readers) = Default::default();
    }

    pub fn begin_batch(&mut self, client: u64, keys: &[&[u8]], outbox: &mut Outbox) {
        let Some(tracker) = self.all.get_mut(&client) else { return };
        tracker.held = tracker.interest.redirect.is_some().then(Vec::new);
        let new = keys.iter().filter(|key| self.readers.begin_read(client, key, 0));
        tracker.reading.extend(new.map(|key| Box::from(*key)));
        self.evict(usize::MAX, outbox);
    }

    pub fn extend_batch(&mut self, client: u64, keys: Option<&[&[u8]]>, outbox: &mut Outbox) {
        let Some(tracker) = self.all.get_mut(&client) else { return };
        let Some(keys) = keys else { return tracker.invalidate(&[], &self.sender, outbox) };
        let new = keys.iter().filter(|key| {
            self.readers.begin_read(client, key, self.changes.last_change(key, client))
        });
        tracker.reading.extend(new.map(|key| Box::from(*key)));
        self.evict(usize::MAX, outbox);
    }

    pub fn set_budget(&mut self, max_bytes: usize, outbox: &mut Outbox) {
        (self.max_table_bytes, self.sender.max_bytes) =
            (MAX_TABLE_BYTES.min(max_bytes / 2), max_bytes / 2);
        self.evict(MAX_EVICTIONS_PER_CALL, outbox);
    }

    /// Evicts and invalidates at most `max` keys, until the table fits its budget.
    fn evict(&mut self, max: usize, outbox: &mut Outbox) {
        for _ in 0..max {
            let is_full = self.readers.bytes() > self.max_table_bytes;
            let Some((key, clients)) = is_full.then(|| self.readers.evict()).flatten() else {
                return;
            };
            self.invalidate(&clients, &key, outbox);
        }
    }

    pub fn end_batch(&mut self, client: u64, revision: u64, outbox: &mut Outbox) {
        let Some(tracker) = self.all.get_mut(&client) else { return };
        if let (Some(held), Some(target)) = (tracker.held.take(), tracker.target()) {
            held.into_iter().for_each(|push| self.sender.send(&target, push, outbox));
        }
        for key in std::mem::take(&mut tracker.reading) {
            if self.readers.end_read(client, &key, revision) {
                tracker.invalidate(&[&key], &self.sender, outbox);
            }
        }
    }

    fn invalidate(&mut self, clients: &[u64], key: &[u8], outbox: &mut Outbox) {
        // A client that has switched to broadcast mode may still be in the table.
        for client in clients.iter().filter(|client| !self.broadcast.contains(client)) {
            if let Some(tracker) = self.all.get_mut(client) {
                tracker.invalidate(&[key], &self.sender, outbox);
            }
        }
    }

    pub fn invalidate_all(&mut self, outbox: &mut Outbox) {
        self.readers = TrackedKeys::default();
        self.all.values_mut().for_each(|tracker| tracker.invalidate(&[], &self.sender, outbox));
    }

    pub fn on_notes(&mut self, notes: &KeyEventBatch, users: &Users, outbox: &mut Outbox) {
        let first_mark = self.first_mark;
        let client_of = |author: Option<u64>| author.map(|mark| mark.wrapping_sub(first_mark));
        for (note, key) in notes.iter() {
            let ignores_own =
                |client: &u64| self.all.get(client).is_some_and(|it| it.interest.ignores_own);
            let spared = client_of(note.author).filter(ignores_own);
            self.changes.record(key, note.revision, spared);
            let mut clients = self.readers.on_change(key, note.revision, spared);
            clients.retain(|client| {
                self.all.get(client).is_some_and(|it| users.may_inspect(it.inbox.user(), key))
            });
            self.invalidate(&clients, key, outbox);
        }
        for client in &self.broadcast {
            let Some(tracker) = self.all.get_mut(client) else { continue };
            let interest = &tracker.interest;
            let own = interest.ignores_own.then_some(*client);
            let news =
                notes.iter().filter(|(note, _)| own.is_none() || client_of(note.author) != own);
            let keys = news.map(|(_, key)| key);
            let keys = keys.filter(|key| {
                interest.prefix_of(key).is_some() && users.may_read(tracker.inbox.user(), key)
            });
            let keys = Vec::from_iter(BTreeSet::from_iter(keys));
            let groups =
                keys.chunk_by(|one, other| interest.prefix_of(one) == interest.prefix_of(other));
            for group in Vec::from_iter(groups) {
                tracker.invalidate(group, &self.sender, outbox);
            }
        }
    }
}
