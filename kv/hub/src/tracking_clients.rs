//! The clients of this node that keep a cache, and hear when a key of it changes. Must never let an
//! invalidation overtake the reply that it is about, and never keep a client that may have missed
//! one.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Bound::{Included, Unbounded};
use std::rc::{Rc, Weak};

use store::events::keys::Notes;
use store::reply;
use store::users::Users;

use crate::inbox::{Inbox, Post, Push, TOO_SLOW};
use crate::node_requests::Outbox;
use crate::permissions::REVOKED;
use crate::tracked_keys::{Changes, Readers};

/// Maximum size of the table of keys and their readers, in bytes: room for a million short keys.
const MOST_TRACKED: usize = 160 << 20;
/// Number of keys that are forgotten at a time after that size was lowered.
const FORGOTTEN_AT_ONCE: usize = 8_192;

/// What a client has asked for with `CLIENT TRACKING ON`.
#[derive(Clone, Default)]
pub struct Interest {
    /// If there are any, the client hears of all keys that begin with one, whatever it has read.
    /// None begins with another.
    pub prefixes: BTreeSet<Box<[u8]>>,
    /// Whether it hears nothing of the writes that bear its mark.
    pub ignores_own: bool,
    /// The client that gets the invalidations instead.
    pub redirect: Option<(u64, Weak<Inbox>)>,
}

impl Interest {
    /// Returns the prefix with which a key begins.
    pub fn prefix_of(&self, key: &[u8]) -> Option<&[u8]> {
        let before = self.prefixes.range::<[u8], _>((Unbounded, Included(key))).next_back();
        before.map(|prefix| &prefix[..]).filter(|prefix| key.starts_with(prefix))
    }

    /// Returns whether the client that was to get the invalidations has gone.
    pub fn is_broken(&self) -> bool {
        self.redirect.is_some() && self.other().is_none()
    }

    fn other(&self) -> Option<Rc<Inbox>> {
        self.redirect.as_ref()?.1.upgrade().filter(|target| target.is_open())
    }
}

struct Tracker {
    inbox: Rc<Inbox>,
    interest: Interest,
    /// The keys that the batch in flight reads for the first time.
    reading: Vec<Box<[u8]>>,
    /// While a batch is in flight, the invalidations that wait for its replies to leave. Only those
    /// for another connection need to.
    held: Option<Vec<Push>>,
    /// A hash of the rules for the keys that it may read.
    rules: Option<u64>,
}

impl Tracker {
    fn target(&self) -> Option<Rc<Inbox>> {
        let own = self.interest.redirect.is_none().then(|| Rc::clone(&self.inbox));
        own.or_else(|| self.interest.other())
    }

    /// Tells of some keys; without any, of all.
    fn invalidate(&mut self, keys: &[&[u8]], post: &Post, outbox: &mut Outbox) {
        let (mut bytes, redirect) = (Vec::new(), self.interest.redirect.as_ref());
        let Some(target) = self.target() else {
            if let Some((client, _)) = redirect.filter(|_| self.inbox.is_resp3.get()) {
                reply::push(&mut bytes, 2);
                reply::bulk(&mut bytes, b"tracking-redir-broken");
                reply::integer(&mut bytes, *client as i64);
                post.send(&self.inbox, post.wrap(bytes), outbox);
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
            Some(_) if post.is_full() => self.inbox.shut(TOO_SLOW, outbox),
            Some(held) => held.push(post.wrap(bytes)),
            None => post.send(&target, post.wrap(bytes), outbox),
        }
    }
}

pub struct Trackers {
    all: BTreeMap<u64, Tracker>,
    /// Those of them that have prefixes.
    broadcast: BTreeSet<u64>,
    readers: Readers,
    changes: Changes,
    most_tracked: usize,
    post: Post,
    /// Added to a client's number, it is the mark of its writes. Other nodes have other ones.
    first_mark: u64,
}

impl Trackers {
    /// Half of `most_bytes` is for the table, and half for invalidations that wait.
    pub fn new(most_bytes: usize, first_mark: u64) -> Trackers {
        Trackers {
            all: BTreeMap::new(),
            broadcast: BTreeSet::new(),
            readers: Readers::default(),
            changes: Changes::default(),
            most_tracked: MOST_TRACKED.min(most_bytes / 2),
            post: Post::new(most_bytes / 2),
            first_mark,
        }
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    pub fn keys(&self) -> usize {
        self.readers.keys()
    }

    pub fn mark_of(&self, client: u64) -> u64 {
        self.first_mark.wrapping_add(client)
    }

    pub fn add(&mut self, inbox: &Rc<Inbox>, interest: Interest) {
        self.broadcast.extend((!interest.prefixes.is_empty()).then_some(inbox.client));
        let new = || Tracker {
            inbox: Rc::clone(inbox),
            interest: Interest::default(),
            reading: Vec::new(),
            held: None,
            rules: None,
        };
        self.all.entry(inbox.client).or_insert_with(new).interest = interest;
    }

    pub fn leave(&mut self, client: u64) {
        self.broadcast.remove(&client);
        let Some(Tracker { reading, .. }) = self.all.remove(&client) else { return };
        // Its batch ends here, or it would not hear of these keys if it tracks again.
        reading.iter().for_each(|key| _ = self.readers.end(client, key, 0));
        if self.all.is_empty() {
            self.readers = Readers::default();
        }
    }

    /// Empties a client's cache if it may now read other keys, since it hears only of those. The
    /// connection that listens for it is closed with it, or when its own user is gone.
    pub fn review(&mut self, client: u64, is_allowed: bool, users: &Users, outbox: &mut Outbox) {
        let Some(tracker) = self.all.get_mut(&client) else { return };
        let is_gone =
            |it: &Inbox| users.version() >= it.login.get().1 && users.get(it.user()).is_none();
        if let Some(target) = tracker.target().filter(|target| !is_allowed || is_gone(target)) {
            target.shut(REVOKED, outbox);
        }
        let rules = BuildHasherDefault::<DefaultHasher>::new()
            .hash_one(users.key_rules(tracker.inbox.user()));
        if tracker.rules.replace(rules).is_some_and(|old| old != rules) {
            tracker.invalidate(&[], &self.post, outbox);
        }
    }

    /// Closes all, with the connections that listen for them.
    pub fn close_all(&mut self, outbox: &mut Outbox) {
        for tracker in std::mem::take(&mut self.all).into_values() {
            for inbox in tracker.target().iter().chain([&tracker.inbox]) {
                inbox.shut("its cache may be out of date", outbox);
            }
        }
        (self.broadcast, self.readers) = Default::default();
    }

    pub fn begin_batch(&mut self, client: u64, keys: &[&[u8]], outbox: &mut Outbox) {
        let Some(tracker) = self.all.get_mut(&client) else { return };
        tracker.held = tracker.interest.redirect.is_some().then(Vec::new);
        let new = keys.iter().filter(|key| self.readers.begin(client, key, 0));
        tracker.reading.extend(new.map(|key| Box::from(*key)));
        self.forget(usize::MAX, outbox);
    }

    pub fn extend_batch(&mut self, client: u64, keys: Option<&[&[u8]]>, outbox: &mut Outbox) {
        let Some(tracker) = self.all.get_mut(&client) else { return };
        let Some(keys) = keys else { return tracker.invalidate(&[], &self.post, outbox) };
        let new = keys
            .iter()
            .filter(|key| self.readers.begin(client, key, self.changes.last(key, client)));
        tracker.reading.extend(new.map(|key| Box::from(*key)));
        self.forget(usize::MAX, outbox);
    }

    pub fn set_budget(&mut self, most_bytes: usize, outbox: &mut Outbox) {
        (self.most_tracked, self.post.most) = (MOST_TRACKED.min(most_bytes / 2), most_bytes / 2);
        self.forget(FORGOTTEN_AT_ONCE, outbox);
    }

    /// Invalidates at most so many keys, until the table fits.
    fn forget(&mut self, most: usize, outbox: &mut Outbox) {
        for _ in 0..most {
            let is_full = self.readers.bytes() > self.most_tracked;
            let Some((key, clients)) = is_full.then(|| self.readers.forget()).flatten() else {
                return;
            };
            self.invalidate(&clients, &key, outbox);
        }
    }

    pub fn end_batch(&mut self, client: u64, revision: u64, outbox: &mut Outbox) {
        let Some(tracker) = self.all.get_mut(&client) else { return };
        if let (Some(held), Some(target)) = (tracker.held.take(), tracker.target()) {
            held.into_iter().for_each(|push| self.post.send(&target, push, outbox));
        }
        for key in std::mem::take(&mut tracker.reading) {
            if self.readers.end(client, &key, revision) {
                tracker.invalidate(&[&key], &self.post, outbox);
            }
        }
    }

    fn invalidate(&mut self, clients: &[u64], key: &[u8], outbox: &mut Outbox) {
        // One that has gone over to prefixes may still be in the table.
        for client in clients.iter().filter(|client| !self.broadcast.contains(client)) {
            if let Some(tracker) = self.all.get_mut(client) {
                tracker.invalidate(&[key], &self.post, outbox);
            }
        }
    }

    pub fn invalidate_all(&mut self, outbox: &mut Outbox) {
        self.readers = Readers::default();
        self.all.values_mut().for_each(|tracker| tracker.invalidate(&[], &self.post, outbox));
    }

    pub fn on_notes(&mut self, notes: &Notes, users: &Users, outbox: &mut Outbox) {
        let first_mark = self.first_mark;
        let client_of = |author: Option<u64>| author.map(|mark| mark.wrapping_sub(first_mark));
        for (note, key) in notes.iter() {
            let ignores_own =
                |client: &u64| self.all.get(client).is_some_and(|it| it.interest.ignores_own);
            let spared = client_of(note.author).filter(ignores_own);
            self.changes.note(key, note.revision, spared);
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
                tracker.invalidate(group, &self.post, outbox);
            }
        }
    }
}
