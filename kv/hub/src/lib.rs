//! The hub manages a node's clients that block on keys, subscribe to channels, track keys or
//! monitor requests (see `docs/internals/design.md`). It learns of changes from the store's events,
//! and has the node submit [requests](HubRequest) to the cluster. It has no clock, socket or task,
//! so the Redis server and the simulator drive the same code.
//!
//! A *waiter* is a blocked client, and a *line* is the queue of waiters that want the same thing
//! from one key. A *probe* is a linearizable read of what some lines could take, and a *peek* is
//! the same read from the node's local state. An *attempt* executes a waiter's command.
//!
//! - `inbox`: what is queued for a client; `node_requests`: what the node is to submit;
//! - `waiter`, `waiters`: this node's blocked clients; `waiter_priority`: fairness between nodes;
//! - `subscribers`: subscriptions and their epoch; `stale_epochs`: ends the epochs of failed nodes;
//! - `tracking_clients`: clients with caches; `tracked_keys`: the keys that they have read;
//! - `permissions`: closes clients that lose a permission; `order`: barriers for later requests.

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
use store::blocking_queries::{self, BlockingRequest};
use store::events::{Event, Events, Key};
use store::subscriber_counts;
use store::subscriptions::Epoch;

pub use inbox::Inbox;
pub use node_requests::{HubRequest, RequestToken};
pub use order::{Barrier, Conflicts};
pub use stale_epochs::LeaderView;
pub use subscribers::{SubscriptionChange, is_temporary_failure};
pub use tracking_clients::TrackingOptions;

use inbox::PushSender;
use node_requests::{Outbox, Probe, RequestKind};
use permissions::RequiredPermissions;
use stale_epochs::StaleEpochs;
use subscribers::Subscribers;
use tracking_clients::TrackingClients;
use waiters::Waiters;

/// While the hub has clients, it probes the leader at least this often. That way the node notices
/// when it is partitioned, and the leader tells it of each commit at once.
const PROBE_INTERVAL: Micros = Micros(250_000);

/// Delay before a request to the node is retried after a refusal.
const RETRY_DELAY: Micros = Micros(50_000);

/// The blocked, subscribed, tracking and monitoring clients of one node.
pub struct Hub {
    events: Events,
    timeout: Micros,
    waiters: Waiters,
    subscribers: Subscribers,
    /// The clients with a pending subscription change, and when each change arrived.
    pending_changes: BTreeMap<u64, Time>,
    trackers: TrackingClients,
    /// Tracking clients have been notified of every write that was acknowledged before this time.
    invalidated_until: Time,
    monitors: BTreeMap<u64, Rc<Inbox>>,
    monitor_sender: PushSender,
    required_permissions: BTreeMap<u64, RequiredPermissions>,
    stale_epochs: StaleEpochs,
    outbox: Outbox,
    is_peeking: bool,
    /// Whether a peek has completed since the last step. A probe waits for one peek, which may make
    /// it unnecessary.
    has_peeked: bool,
    is_probing: bool,
    /// Number of probes that have completed.
    completed_probes: u64,
    /// When the last probe began.
    last_probe_at: Time,
    /// The earliest time of the next probe.
    earliest_next_probe: Time,
    /// A revision that a probe has seen but this node had not applied, and when it was seen.
    behind: Option<(u64, Time)>,
}

impl Hub {
    /// Creates a hub without clients. Subscribers and tracking clients are closed when the node has
    /// not followed the log for `timeout`, or when their queued messages exceed `max_bytes`. `seed`
    /// must differ in each incarnation.
    pub fn new(node: NodeId, events: Events, timeout: Micros, max_bytes: usize, seed: u64) -> Hub {
        let epoch = Epoch { node, number: seed, timeout: timeout.0 };
        Hub {
            waiters: Waiters::new(node, events.clone()),
            subscribers: Subscribers::new(epoch, max_bytes),
            pending_changes: BTreeMap::new(),
            trackers: TrackingClients::new(max_bytes, seed),
            invalidated_until: Time(0),
            monitors: BTreeMap::new(),
            monitor_sender: PushSender::new(max_bytes / 2),
            required_permissions: BTreeMap::new(),
            stale_epochs: StaleEpochs::default(),
            events,
            timeout,
            outbox: Outbox::default(),
            is_peeking: false,
            has_peeked: false,
            is_probing: false,
            completed_probes: 0,
            last_probe_at: Time(0),
            earliest_next_probe: Time(0),
            behind: None,
        }
    }

    /// Changes the memory budget. Must be called repeatedly, since each call evicts only a limited
    /// number of tracked keys.
    pub fn set_budget(&mut self, max_bytes: usize) {
        self.subscribers.max_queued_bytes = max_bytes;
        self.monitor_sender.max_bytes = max_bytes / 2;
        self.trackers.set_budget(max_bytes, &mut self.outbox);
    }

    /// Blocks a client until its inbox gets an outcome.
    pub fn block_client(&mut self, inbox: Rc<Inbox>, wait: BlockingRequest, now: Time) {
        self.waiters.add(inbox, wait, now);
        self.update_event_filters(now);
    }

    /// Unblocks a client as if it had timed out, or with an error. Returns whether it was blocked.
    pub fn unblock(&mut self, client: u64, with_error: bool) -> bool {
        self.waiters.unblock(client, with_error)
    }

    /// Changes a client's subscriptions. Its inbox gets the confirmations, and then an outcome.
    pub fn change_subscriptions(
        &mut self,
        inbox: &Rc<Inbox>,
        change: SubscriptionChange,
        now: Time,
    ) {
        self.subscribers.change(inbox, change);
        self.update_event_filters(now);
    }

    /// Returns the numbers of channels, patterns and shard channels that have subscribers on this
    /// node.
    pub fn subscribed_names(&self) -> [usize; 3] {
        self.subscribers.count_names()
    }

    /// Starts sending invalidations to a client, or replaces its tracking options.
    pub fn track(&mut self, inbox: &Rc<Inbox>, interest: TrackingOptions, now: Time) {
        self.take_events(now);
        if self.trackers.len() == 0 {
            self.invalidated_until = now;
        }
        self.trackers.add(inbox, interest);
        self.update_event_filters(now);
    }

    /// Stops sending invalidations to a client.
    pub fn untrack(&mut self, client: u64) {
        self.trackers.remove_client(client);
    }

    /// Returns the number of tracking clients.
    pub fn tracking_client_count(&self) -> usize {
        self.trackers.len()
    }

    /// Returns the number of tracked keys.
    pub fn tracked_keys(&self) -> usize {
        self.trackers.keys()
    }

    /// Returns the mark that identifies a tracking client's own writes, for `NOLOOP`.
    pub fn write_mark_of(&self, client: u64) -> u64 {
        self.trackers.write_mark_of(client)
    }

    /// Registers the keys that a tracking client is about to read, before its batch is submitted.
    pub fn begin_batch(&mut self, client: u64, keys: &[&[u8]], now: Time) {
        self.take_events(now);
        self.trackers.begin_batch(client, keys, &mut self.outbox);
    }

    /// Adds the keys that the batch's scripts have read; `None` if they are not all known.
    pub fn extend_batch(&mut self, client: u64, keys: Option<&[&[u8]]>, now: Time) {
        self.take_events(now);
        self.trackers.extend_batch(client, keys, &mut self.outbox);
    }

    /// Records that a batch's replies have been sent, and that its reads saw all changes up to
    /// `revision`.
    pub fn end_batch(&mut self, client: u64, revision: u64, now: Time) {
        self.take_events(now);
        self.trackers.end_batch(client, revision, &mut self.outbox);
    }

    /// Registers a client for the lines that are [sent to monitors](Hub::send_to_monitors).
    pub fn monitor(&mut self, inbox: &Rc<Inbox>) {
        self.monitors.insert(inbox.client, Rc::clone(inbox));
    }

    /// Returns whether any client has sent `MONITOR`.
    pub fn has_monitors(&self) -> bool {
        !self.monitors.is_empty()
    }

    /// Sends an encoded line to all monitors.
    pub fn send_to_monitors(&mut self, reply: Vec<u8>, now: Time) {
        self.take_events(now); // a monitor may have lost its permission
        let push = self.monitor_sender.wrap(reply);
        for inbox in self.monitors.values() {
            self.monitor_sender.send(inbox, push.clone(), &mut self.outbox);
        }
    }

    /// Removes a client that has disconnected or was reset.
    pub fn remove_client(&mut self, client: u64) {
        self.waiters.remove_client(client);
        self.subscribers.remove_client(client);
        self.pending_changes.remove(&client);
        self.trackers.remove_client(client);
        self.monitors.remove(&client);
        self.required_permissions.remove(&client);
    }

    /// Unblocks all clients, because the node is stopping.
    pub fn stop(&mut self) {
        self.waiters.end_all(&Outcome::Stopped);
    }

    /// Returns whether any client is in a blocking command.
    pub fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
    }

    /// Returns the number of clients that have a subscription.
    pub fn subscribed_clients(&self) -> usize {
        self.subscribers.subscribed
    }

    /// Returns the number of blocked clients that have found nothing so far.
    pub fn sleeping_client_count(&self) -> usize {
        self.waiters.sleeping_count()
    }

    /// Returns whether an element is being left to another node's waiters for the moment.
    pub fn is_yielding(&self) -> bool {
        self.waiters.is_yielding()
    }

    /// Returns whether a waiter is about to be served, according to the events handled so far.
    pub fn is_serving_waiters(&self) -> bool {
        self.waiters.is_serving_waiters()
    }

    /// Returns whether a waiter that is about to be served may change one of these keys.
    pub fn may_change(&self, keys: &[Key]) -> bool {
        self.waiters.may_change(keys)
    }

    /// Handles the events that the store has produced since the last call.
    pub fn take_events(&mut self, now: Time) {
        for event in self.events.take() {
            if matches!(event, Event::AllChanged | Event::Gap) {
                self.trackers.invalidate_all(&mut self.outbox);
            }
            match event {
                Event::Changed(key) => self.waiters.on_change(&key),
                Event::AllChanged => self.waiters.mark_all_stale(),
                Event::KeyEvents { notes, classes, users } => {
                    self.trackers.on_notes(&notes, &users, &mut self.outbox);
                    self.subscribers.notify(&notes, classes, &mut self.outbox);
                }
                Event::Attempted { node, lines, is_served } => {
                    self.waiters.on_attempt_applied(node, &lines, is_served, now)
                }
                Event::Read(waiter, reply) => self.waiters.on_read(waiter, reply),
                Event::Published(message) => self.subscribers.deliver(&message, &mut self.outbox),
                Event::SubscriptionsChanged { epoch, ticket, users } => {
                    self.subscribers.on_change_applied(epoch, ticket, &users, &mut self.outbox);
                }
                Event::Users(users) => self.check_all_permissions(&users),
                Event::Epochs(epochs) => {
                    self.subscribers.on_epochs(&epochs, &mut self.outbox);
                    self.stale_epochs.epochs = epochs;
                }
                Event::Gap => {
                    self.waiters.mark_all_stale();
                    self.subscribers.reset(&mut self.outbox);
                }
            }
        }
    }

    /// Does all work that is due. Must be called after new events, after any other call, and at the
    /// deadline.
    pub fn step(&mut self, now: Time, lead: impl FnOnce() -> Option<LeaderView>) {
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
            let query = Operation::Query(blocking_queries::probe_query(&lines).into());
            self.outbox.send(RequestKind::Peek(lines), vec![query], now);
            self.is_peeking = true;
        }
        if self.next_probe_due().is_some_and(|due| due <= now) {
            let probe = self.waiters.begin_probe();
            let query = Operation::Query(blocking_queries::probe_query(&probe.lines).into());
            self.outbox.send(RequestKind::Probe(probe), vec![query], now);
            (self.is_probing, self.last_probe_at) = (true, now);
        }
        self.has_peeked = false;
        for epoch in self.stale_epochs.find_expired(self.subscribers.epoch(), now, lead) {
            self.outbox.send(
                RequestKind::EndEpoch,
                vec![Operation::Command(subscriber_counts::end_epoch(epoch).into())],
                now,
            );
        }
        self.update_event_filters(now);
    }

    /// Returns when [`step`](Hub::step) is due even if nothing happens.
    pub fn deadline(&self) -> Option<Time> {
        let others = self.stale_epochs.deadline(self.subscribers.epoch());
        [self.next_probe_due(), self.waiters.deadline(), self.subscribers.deadline(), others]
            .into_iter()
            .chain([self.caches_expire_at()])
            .flatten()
            .min()
    }

    /// Takes the batches to submit.
    pub fn take_requests(&mut self) -> Vec<HubRequest> {
        std::mem::take(&mut self.outbox.hub_requests)
    }

    /// Takes the clients whose connections must be closed, each with the reason. They get no more
    /// messages.
    pub fn take_closed(&mut self) -> Vec<(u64, &'static str)> {
        std::mem::take(&mut self.outbox.closed)
    }

    /// Handles the outcome of a request that the node has submitted for the hub.
    pub fn on_outcome(&mut self, RequestToken(reason): RequestToken, outcome: &Outcome, now: Time) {
        self.take_events(now);
        match reason {
            RequestKind::Probe(probe) => self.on_probe(probe, outcome, now),
            RequestKind::Peek(lines) => {
                (self.is_peeking, self.has_peeked) = (false, true);
                if let Some((_, sights)) = node_requests::reply(outcome, 0)
                    .and_then(|it| blocking_queries::decode_probe_reply(it))
                {
                    self.waiters.on_peek(&lines, sights, now);
                }
            }
            RequestKind::Attempts(waiters, begun) => {
                self.waiters.on_attempts(&waiters, outcome, now - begun)
            }
            RequestKind::SubscriptionChanges(tickets) => {
                self.subscribers.on_outcome(&tickets, outcome, now, &mut self.outbox)
            }
            RequestKind::EndEpoch => self.stale_epochs.on_outcome(),
        }
    }

    fn caches_expire_at(&self) -> Option<Time> {
        (self.trackers.len() > 0).then(|| self.invalidated_until + PROBE_INTERVAL + self.timeout)
    }

    fn next_probe_due(&self) -> Option<Time> {
        let has_listeners =
            !self.waiters.is_empty() || !self.subscribers.is_empty() || self.trackers.len() > 0;
        let is_wanted = self.waiters.needs_probe() && (self.has_peeked || !self.is_peeking);
        let due =
            if is_wanted { self.earliest_next_probe } else { self.last_probe_at + PROBE_INTERVAL };
        (has_listeners && !self.is_probing).then_some(due)
    }

    fn on_probe(&mut self, probe: Probe, outcome: &Outcome, now: Time) {
        self.is_probing = false;
        self.completed_probes += 1;
        let reply = node_requests::reply(outcome, 0);
        // Even an error reply shows that this node is in contact with the leader.
        let seen = reply.map(|reply| {
            blocking_queries::decode_probe_reply(reply).map_or(0, |(revision, _)| revision)
        });
        if seen.is_some_and(|revision| revision <= self.events.revision()) {
            self.invalidated_until = self.invalidated_until.max(self.last_probe_at);
        }
        let Some((revision, sights)) =
            reply.and_then(|reply| blocking_queries::decode_probe_reply(reply))
        else {
            self.earliest_next_probe = now + RETRY_DELAY;
            self.waiters.on_probe_failed(probe, outcome);
            if matches!(outcome, Outcome::NoLeader { .. } | Outcome::Refused(_) | Outcome::Stopped)
            {
                self.waiters.end_all(outcome);
                self.subscribers.on_stale(&mut self.outbox);
            }
            return;
        };
        self.waiters.on_probe(&probe, sights, now);
        self.waiters.register_stream_readers(&probe.new_waiters, revision);
        // If this node cannot apply its log, the leader runs its reads and the node gets no events,
        // so it must keep probing.
        let applied = self.events.revision();
        let earlier = self.behind.filter(|(awaited, _)| *awaited > applied);
        self.behind = earlier.or((revision > applied).then_some((revision, now)));
        if let Some((_, since)) = self.behind {
            self.waiters.mark_all_stale();
            self.earliest_next_probe = now + RETRY_DELAY;
            if now - since > self.timeout {
                self.subscribers.on_stale(&mut self.outbox);
            }
        }
    }

    fn update_event_filters(&mut self, now: Time) {
        let has_listeners = !(self.subscribers.is_empty() && self.required_permissions.is_empty());
        self.events.set_listeners(self.waiters.needs_store_events(now), has_listeners);
        self.events.set_trackers(self.trackers.len() > 0);
    }
}
