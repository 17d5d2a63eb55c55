//! A node's clients that wait for an element, listen to channels, track keys or monitor requests
//! ("Waiting and listening" in `docs/internals/design.md`). The hub learns from the store's events, and asks the cluster by *errands*. It
//! has no clock, socket or task, so the Redis server and the simulator drive the same code.
//!
//! - `inbox`: what a client gets; `node_requests`: what the node is to submit;
//! - `waiter_priority`: which node's waiters go first; `waiter`, `waiters`: the lines of this node;
//! - `subscribers`: its subscriptions, and their epoch; `stale_epochs`: the epochs of nodes that are gone;
//! - `tracking_clients`: its clients with caches; `tracked_keys`: the keys that they have read;
//! - `permissions`: who may go on listening; `order`: which requests must not overtake all this.

mod inbox;
mod node_requests;
mod order;
mod permissions;
mod stale_epochs;
mod subscribers;
mod tracked_keys;
mod tracking_clients;
mod waiter;
mod waiter_priority;
mod waiters;

use std::collections::BTreeMap;
use std::rc::Rc;

use messages::{NodeId, Operation};
use servers::group::api::Outcome;
use states::{Micros, Time};
use store::blocking_queries::{self, Wait};
use store::events::{Event, Events, Key};
use store::subscriber_counts;
use store::subscriptions::Epoch;

pub use inbox::Inbox;
pub use node_requests::{Errand, Purpose};
pub use order::{Barrier, Conflicts};
pub use stale_epochs::Lead;
pub use subscribers::{Wish, is_temporary};
pub use tracking_clients::Interest;

use inbox::Post;
use node_requests::{Look, Outbox, Reason};
use permissions::Permit;
use stale_epochs::Silent;
use subscribers::Subscribers;
use tracking_clients::Trackers;
use waiters::Waiters;

/// While the node has listeners, it asks the leader at least this often how far the log is. So it
/// notices that it is cut off, and the leader tells it of each commit at once.
const PULSE: Micros = Micros(250_000);

/// Pause before the next errand of a kind, after one was refused.
const PAUSE: Micros = Micros(50_000);

/// The waiters, subscribers, trackers and monitors of one node.
pub struct Hub {
    events: Events,
    timeout: Micros,
    waiters: Waiters,
    subscribers: Subscribers,
    /// The clients that have sent a change of subscriptions, and when it arrived.
    changing: BTreeMap<u64, Time>,
    trackers: Trackers,
    /// The trackers have heard of all that was acknowledged before this moment.
    heard_until: Time,
    monitors: BTreeMap<u64, Rc<Inbox>>,
    to_monitors: Post,
    permits: BTreeMap<u64, Permit>,
    silent: Silent,
    outbox: Outbox,
    is_peeking: bool,
    /// A peek has ended since the last step. A look waits for one peek, which may make it needless.
    has_peeked: bool,
    is_looking: bool,
    /// Number of looks that have ended.
    looks: u64,
    /// When the last look began, or was refused.
    looked: Time,
    /// The earliest time of the next one.
    next_look: Time,
    /// A revision that a look has seen and this node had not applied, and when.
    behind: Option<(u64, Time)>,
}

impl Hub {
    /// Creates a hub without clients. Listeners are closed when the node has not followed the log
    /// for `timeout`, or when their messages take more than `most_bytes`. `seed` must differ at
    /// each start.
    pub fn new(node: NodeId, events: Events, timeout: Micros, most_bytes: usize, seed: u64) -> Hub {
        let epoch = Epoch { node, number: seed, timeout: timeout.0 };
        Hub {
            waiters: Waiters::new(node, events.clone()),
            subscribers: Subscribers::new(epoch, most_bytes),
            changing: BTreeMap::new(),
            trackers: Trackers::new(most_bytes, seed),
            heard_until: Time(0),
            monitors: BTreeMap::new(),
            to_monitors: Post::new(most_bytes / 2),
            permits: BTreeMap::new(),
            silent: Silent::default(),
            events,
            timeout,
            outbox: Outbox::default(),
            is_peeking: false,
            has_peeked: false,
            is_looking: false,
            looks: 0,
            looked: Time(0),
            next_look: Time(0),
            behind: None,
        }
    }

    /// Changes `most_bytes`. To be called repeatedly, since each call forgets only some tracked keys.
    pub fn set_budget(&mut self, most_bytes: usize) {
        self.subscribers.most_waiting = most_bytes;
        self.to_monitors.most = most_bytes / 2;
        self.trackers.set_budget(most_bytes, &mut self.outbox);
    }

    /// Lets a client wait, until its inbox gets an outcome.
    pub fn wait(&mut self, inbox: Rc<Inbox>, wait: Wait, now: Time) {
        self.waiters.add(inbox, wait, now);
        self.tell_store(now);
    }

    /// Ends a client's wait as if its time were over, or with an error. Returns whether it waits.
    pub fn unblock(&mut self, client: u64, with_error: bool) -> bool {
        self.waiters.unblock(client, with_error)
    }

    /// Changes a client's subscriptions. Its inbox gets the confirmations, and then an outcome.
    pub fn listen(&mut self, inbox: &Rc<Inbox>, wish: Wish, now: Time) {
        self.subscribers.change(inbox, wish);
        self.tell_store(now);
    }

    /// Returns the numbers of channels, patterns and channels of shards that have subscribers here.
    pub fn subscribed_names(&self) -> [usize; 3] {
        self.subscribers.count_names()
    }

    /// Begins to tell a client of changes, or goes on with another interest.
    pub fn track(&mut self, inbox: &Rc<Inbox>, interest: Interest, now: Time) {
        self.take_events(now);
        if self.trackers.len() == 0 {
            self.heard_until = now;
        }
        self.trackers.add(inbox, interest);
        self.tell_store(now);
    }

    /// Ends that.
    pub fn untrack(&mut self, client: u64) {
        self.trackers.leave(client);
    }

    /// Returns the number of clients that track.
    pub fn tracking(&self) -> usize {
        self.trackers.len()
    }

    /// Returns the number of keys that they track.
    pub fn tracked_keys(&self) -> usize {
        self.trackers.keys()
    }

    /// Returns the mark with which a client that tracks signs its writes.
    pub fn mark_of(&self, client: u64) -> u64 {
        self.trackers.mark_of(client)
    }

    /// Notes the keys that such a client is about to read, before its batch is submitted.
    pub fn begin_batch(&mut self, client: u64, keys: &[&[u8]], now: Time) {
        self.take_events(now);
        self.trackers.begin_batch(client, keys, &mut self.outbox);
    }

    /// Adds the keys that the batch's scripts have read; `None` if they are not all known.
    pub fn extend_batch(&mut self, client: u64, keys: Option<&[&[u8]]>, now: Time) {
        self.take_events(now);
        self.trackers.extend_batch(client, keys, &mut self.outbox);
    }

    /// Notes that the replies have left, and that the reads saw all changes up to a revision.
    pub fn end_batch(&mut self, client: u64, revision: u64, now: Time) {
        self.take_events(now);
        self.trackers.end_batch(client, revision, &mut self.outbox);
    }

    /// Lets a client get all that is [shown](Hub::show).
    pub fn monitor(&mut self, inbox: &Rc<Inbox>) {
        self.monitors.insert(inbox.client, Rc::clone(inbox));
    }

    /// Returns whether any client monitors.
    pub fn has_monitors(&self) -> bool {
        !self.monitors.is_empty()
    }

    /// Sends a reply to all that monitor.
    pub fn show(&mut self, reply: Vec<u8>, now: Time) {
        self.take_events(now); // a monitor may have lost its permission
        let push = self.to_monitors.wrap(reply);
        for inbox in self.monitors.values() {
            self.to_monitors.send(inbox, push.clone(), &mut self.outbox);
        }
    }

    /// Forgets a client that has gone or was reset.
    pub fn leave(&mut self, client: u64) {
        self.waiters.leave(client);
        self.subscribers.leave(client);
        self.changing.remove(&client);
        self.trackers.leave(client);
        self.monitors.remove(&client);
        self.permits.remove(&client);
    }

    /// Ends all waits, since the node stops.
    pub fn stop(&mut self) {
        self.waiters.end_all(&Outcome::Stopped);
    }

    /// Returns whether any client waits.
    pub fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
    }

    /// Returns the number of clients that have a subscription.
    pub fn subscribed_clients(&self) -> usize {
        self.subscribers.subscribed
    }

    /// Returns the number of clients that sleep.
    pub fn sleeping(&self) -> usize {
        self.waiters.sleeping()
    }

    /// Returns whether an element is left to another node for the moment.
    pub fn is_yielding(&self) -> bool {
        self.waiters.is_yielding()
    }

    /// Returns whether a waiter is about to be served, as far as the events are taken.
    pub fn is_astir(&self) -> bool {
        self.waiters.is_astir()
    }

    /// Returns whether such a waiter may change one of these keys.
    pub fn may_change(&self, keys: &[Key]) -> bool {
        self.waiters.may_change(keys)
    }

    /// Handles what the store has applied.
    pub fn take_events(&mut self, now: Time) {
        for event in self.events.take() {
            if matches!(event, Event::AllChanged | Event::Gap) {
                self.trackers.invalidate_all(&mut self.outbox);
            }
            match event {
                Event::Changed(key) => self.waiters.on_change(&key),
                Event::AllChanged => self.waiters.doubt_all(),
                Event::Noted { notes, classes, users } => {
                    self.trackers.on_notes(&notes, &users, &mut self.outbox);
                    self.subscribers.notify(&notes, classes, &mut self.outbox);
                }
                Event::Tried { node, lines, is_served } => {
                    self.waiters.on_tried(node, &lines, is_served, now)
                }
                Event::Read(waiter, reply) => self.waiters.on_read(waiter, reply),
                Event::Published(message) => self.subscribers.deliver(&message, &mut self.outbox),
                Event::Listened { epoch, ticket, users } => {
                    self.subscribers.on_listened(epoch, ticket, &users, &mut self.outbox);
                }
                Event::Users(users) => self.review_all(&users),
                Event::Epochs(epochs) => {
                    self.subscribers.on_epochs(&epochs, &mut self.outbox);
                    self.silent.epochs = epochs;
                }
                Event::Gap => {
                    self.waiters.doubt_all();
                    self.subscribers.repair(&mut self.outbox);
                }
            }
        }
    }

    /// Does what is due. To be called after events, after any other call, and at the deadline.
    pub fn step(&mut self, now: Time, lead: impl FnOnce() -> Option<Lead>) {
        self.take_events(now);
        self.waiters.step(now, &mut self.outbox);
        self.subscribers.step(now, &mut self.outbox);
        if self.caches_expire_at().is_some_and(|due| due <= now) {
            self.trackers.close_all(&mut self.outbox);
        }
        if !self.is_peeking
            && let lines = self.waiters.begin_peek()
            && !lines.is_empty()
        {
            let query = Operation::Query(blocking_queries::question(&lines).into());
            self.outbox.send(Reason::Peek(lines), vec![query], now);
            self.is_peeking = true;
        }
        if self.look_at().is_some_and(|due| due <= now) {
            let look = self.waiters.begin_look();
            let query = Operation::Query(blocking_queries::question(&look.lines).into());
            self.outbox.send(Reason::Look(look), vec![query], now);
            (self.is_looking, self.looked) = (true, now);
        }
        self.has_peeked = false;
        for epoch in self.silent.find(self.subscribers.epoch(), now, lead) {
            self.outbox.send(
                Reason::Gone,
                vec![Operation::Command(subscriber_counts::gone(epoch).into())],
                now,
            );
        }
        self.tell_store(now);
    }

    /// Returns when [`step`](Hub::step) is due even if nothing happens.
    pub fn deadline(&self) -> Option<Time> {
        let others = self.silent.deadline(self.subscribers.epoch());
        [self.look_at(), self.waiters.deadline(), self.subscribers.deadline(), others]
            .into_iter()
            .chain([self.caches_expire_at()])
            .flatten()
            .min()
    }

    /// Takes the batches to submit.
    pub fn take_errands(&mut self) -> Vec<Errand> {
        std::mem::take(&mut self.outbox.errands)
    }

    /// Takes the clients whose connections must be closed. They get nothing more.
    pub fn take_closed(&mut self) -> Vec<(u64, &'static str)> {
        std::mem::take(&mut self.outbox.closed)
    }

    /// Handles the outcome of an errand.
    pub fn on_outcome(&mut self, Purpose(reason): Purpose, outcome: &Outcome, now: Time) {
        self.take_events(now);
        match reason {
            Reason::Look(look) => self.on_look(look, outcome, now),
            Reason::Peek(lines) => {
                (self.is_peeking, self.has_peeked) = (false, true);
                if let Some((_, sights)) =
                    node_requests::reply(outcome, 0).and_then(|it| blocking_queries::sights(it))
                {
                    self.waiters.on_peek(&lines, sights, now);
                }
            }
            Reason::Attempts(waiters, begun) => {
                self.waiters.on_attempts(&waiters, outcome, now - begun, &mut self.outbox)
            }
            Reason::Changes(tickets) => {
                self.subscribers.on_outcome(&tickets, outcome, now, &mut self.outbox)
            }
            Reason::Gone => self.silent.on_outcome(),
        }
    }

    fn caches_expire_at(&self) -> Option<Time> {
        (self.trackers.len() > 0).then(|| self.heard_until + PULSE + self.timeout)
    }

    fn look_at(&self) -> Option<Time> {
        let has_listeners =
            !self.waiters.is_empty() || !self.subscribers.is_empty() || self.trackers.len() > 0;
        let is_wanted = self.waiters.wants_look() && (self.has_peeked || !self.is_peeking);
        let due = if is_wanted { self.next_look } else { self.looked + PULSE };
        (has_listeners && !self.is_looking).then_some(due)
    }

    fn on_look(&mut self, look: Look, outcome: &Outcome, now: Time) {
        self.is_looking = false;
        self.looks += 1;
        let reply = node_requests::reply(outcome, 0);
        // Even an error shows that this node follows.
        let seen =
            reply.map(|reply| blocking_queries::sights(reply).map_or(0, |(revision, _)| revision));
        if seen.is_some_and(|revision| revision <= self.events.revision()) {
            self.heard_until = self.heard_until.max(self.looked);
        }
        let Some((revision, sights)) = reply.and_then(|reply| blocking_queries::sights(reply))
        else {
            self.next_look = now + PAUSE;
            self.waiters.on_no_look(look, outcome);
            if matches!(outcome, Outcome::NoLeader { .. } | Outcome::Refused(_) | Outcome::Stopped)
            {
                self.waiters.end_all(outcome);
                self.subscribers.on_stale(&mut self.outbox);
            }
            return;
        };
        self.waiters.on_look(&look, sights, now);
        self.waiters.leave_with_store(&look.newcomers, revision);
        // The leader runs the reads of a node that cannot apply its log. That node has no events.
        let applied = self.events.revision();
        let earlier = self.behind.filter(|(awaited, _)| *awaited > applied);
        self.behind = earlier.or((revision > applied).then_some((revision, now)));
        if let Some((_, since)) = self.behind {
            self.waiters.doubt_all();
            self.next_look = now + PAUSE;
            if now - since > self.timeout {
                self.subscribers.on_stale(&mut self.outbox);
            }
        }
    }

    fn tell_store(&mut self, now: Time) {
        let has_listeners = !(self.subscribers.is_empty() && self.permits.is_empty());
        self.events.set_listeners(self.waiters.follows_turns(now), has_listeners);
        self.events.set_trackers(self.trackers.len() > 0);
    }
}
