//! The subscribers of this node. A subscription begins and ends when this node applies its log
//! entry, so a subscriber gets exactly the messages whose `PUBLISH` counted it. Must never drop a
//! single message: a client that may have missed one is closed.

mod notifications;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use messages::Operation;
use servers::group::api::{NodeRefusal, Outcome};
use states::Time;
use store::events::Message;
use store::subscriptions::{Epoch, SubscriptionKind};
use store::users::{UserId, Users};
use store::{Deferral, reply, subscriber_counts};

use crate::RETRY_DELAY;
use crate::inbox::{Inbox, MAX_QUEUED_BYTES, Push, TOO_SLOW};
use crate::node_requests::{self, Outbox, RequestKind, local_reply};
use crate::permissions::REVOKED;

/// Maximum size of one client's subscribed names, in bytes, so that one log entry can remove them
/// all.
const MAX_NAME_BYTES: usize = 8 << 20;

type Name = Rc<[u8]>;

/// A request to subscribe or unsubscribe.
pub struct SubscriptionChange<'a> {
    /// Whether the names are channels, patterns or shard channels.
    pub audience: SubscriptionKind,
    /// True to subscribe, false to unsubscribe.
    pub adds: bool,
    /// The names. Unsubscribing with no names means from all.
    pub names: Vec<&'a [u8]>,
}

struct Subscriber {
    inbox: Rc<Inbox>,
    names: [BTreeSet<Name>; 3],
}

/// A change of the subscriber counts in the log that has not taken effect on this node yet.
struct Change {
    /// `None` if the client has disconnected.
    client: Option<u64>,
    audience: SubscriptionKind,
    adds: bool,
    /// The names that get a confirmation.
    requested: Vec<Name>,
    /// The requested names whose subscriber count changes.
    changed: BTreeSet<Name>,
    is_sent: bool,
}

pub struct Subscribers {
    epoch: Epoch,
    /// Whether this node has applied the beginning of the epoch.
    is_established: bool,
    all: BTreeMap<u64, Subscriber>,
    /// Number of clients that have at least one subscription.
    pub subscribed: usize,
    by_name: [BTreeMap<Name, BTreeMap<u64, Rc<Inbox>>>; 3],
    /// The pending changes, by an increasing ticket number.
    changes: BTreeMap<u64, Change>,
    last_ticket: u64,
    /// When the next changes may be sent. `None` while some are in flight, to keep them in order.
    next: Option<Time>,
    /// Total size of all queued messages, in bytes.
    queued_bytes: Rc<Cell<usize>>,
    pub max_queued_bytes: usize,
}

/// Returns whether a subscription change that has failed with this outcome may succeed later. Its
/// client must then be closed: Redis has no such error, so client libraries subscribe again only on
/// a new connection.
pub fn is_temporary_failure(failure: &Outcome) -> bool {
    match failure {
        Outcome::Done { replies, .. } => replies.iter().any(|it| Deferral::of(it).is_some()),
        other => *other != Outcome::Refused(NodeRefusal::Witness),
    }
}

fn names_size<'a>(names: impl IntoIterator<Item = &'a Name>) -> usize {
    names.into_iter().map(|name| name.len() + 8).sum()
}

fn may_use<'a>(
    users: &Users,
    user: UserId,
    audience: SubscriptionKind,
    names: impl IntoIterator<Item = &'a Name>,
) -> bool {
    let is_pattern = audience == SubscriptionKind::Pattern;
    users.get(user).is_some_and(|user| names.into_iter().all(|name| user.may_use(name, is_pattern)))
}

impl Subscribers {
    pub fn new(epoch: Epoch, max_queued_bytes: usize) -> Subscribers {
        Subscribers {
            epoch,
            is_established: false,
            all: BTreeMap::new(),
            subscribed: 0,
            by_name: Default::default(),
            changes: BTreeMap::new(),
            last_ticket: 0,
            next: Some(Time(0)),
            queued_bytes: Rc::default(),
            max_queued_bytes,
        }
    }

    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty() && self.changes.is_empty()
    }

    /// Returns the range of tickets from the oldest pending change on.
    pub fn open_tickets(&self) -> Range<u64> {
        let next = self.last_ticket + 1;
        self.changes.keys().next().copied().unwrap_or(next)..next
    }

    pub fn count_names(&self) -> [usize; 3] {
        self.by_name.each_ref().map(BTreeMap::len)
    }

    pub fn deadline(&self) -> Option<Time> {
        self.next.filter(|_| self.changes.values().any(|change| !change.is_sent))
    }

    /// Starts a client's subscription change, or completes it at once if no count changes.
    pub fn change(
        &mut self,
        inbox: &Rc<Inbox>,
        SubscriptionChange { audience, adds, names }: SubscriptionChange,
    ) {
        let new = || Subscriber { inbox: Rc::clone(inbox), names: Default::default() };
        let subscriber = self.all.entry(inbox.client).or_insert_with(new);
        let own = &subscriber.names[audience as usize];
        let requested = if names.is_empty() {
            own.iter().cloned().collect()
        } else {
            Vec::from_iter(names.into_iter().map(Name::from))
        };
        let changed = BTreeSet::from_iter(
            requested.iter().filter(|name| own.contains(*name) != adds).cloned(),
        );
        let is_too_much =
            adds && inbox.subscribed_name_bytes() + names_size(&changed) > MAX_NAME_BYTES;
        let change = Change {
            client: Some(inbox.client),
            audience,
            adds,
            requested,
            changed,
            is_sent: false,
        };
        if is_too_much {
            self.finish_request(
                inbox.client,
                local_reply(&b"-ERR the subscriptions of one client would exceed 8 MiB\r\n"[..]),
            );
        } else if change.changed.is_empty() {
            self.confirm(inbox.client, change);
        } else {
            self.add(change);
        }
    }

    fn add(&mut self, change: Change) {
        self.last_ticket += 1;
        self.changes.insert(self.last_ticket, change);
    }

    /// Queues the removal of a disconnected client's names from the counts in the log.
    fn remove_counts(&mut self, audience: SubscriptionKind, changed: BTreeSet<Name>) {
        if !changed.is_empty() {
            self.add(Change {
                client: None,
                audience,
                adds: false,
                requested: Vec::new(),
                changed,
                is_sent: false,
            });
        }
    }

    pub fn remove_client(&mut self, client: u64) {
        let Some(Subscriber { inbox, mut names }) = self.all.remove(&client) else { return };
        self.subscribed -= usize::from(inbox.counts.take() != [0; 3]);
        inbox.subscribed_name_bytes.set(0);
        inbox.clear();
        for (audience, names) in SubscriptionKind::ALL.into_iter().zip(&names) {
            names.iter().for_each(|name| self.detach(audience, name, client));
        }
        for change in self.changes.values_mut().filter(|change| change.client == Some(client)) {
            change.client = None;
            names[change.audience as usize].retain(|name| !change.changed.contains(name));
        }
        SubscriptionKind::ALL
            .into_iter()
            .zip(names)
            .for_each(|(audience, names)| self.remove_counts(audience, names));
    }

    /// Removes a client from the subscribers of one name.
    fn detach(&mut self, audience: SubscriptionKind, name: &[u8], client: u64) {
        let by_name = &mut self.by_name[audience as usize];
        if by_name
            .get_mut(name)
            .is_some_and(|clients| clients.remove(&client).is_some() && clients.is_empty())
        {
            by_name.remove(name);
        }
    }

    fn close(&mut self, client: u64, reason: &'static str, outbox: &mut Outbox) {
        self.remove_client(client);
        outbox.closed.push((client, reason));
    }

    /// Closes all subscribers and begins a new epoch, because a message may have been missed.
    pub fn reset(&mut self, outbox: &mut Outbox) {
        if self.is_established || !self.is_empty() {
            for client in Vec::from_iter(self.all.keys().copied()) {
                self.close(client, "it may have missed a message", outbox);
            }
            self.changes.clear();
            (self.epoch.number, self.is_established) = (self.epoch.number.wrapping_add(1), false);
        }
    }

    /// Handles the node no longer following the log. A first change that is still in flight is left
    /// to get its own outcome, which may be final.
    pub fn on_stale(&mut self, outbox: &mut Outbox) {
        if self.is_established || self.next.is_some() {
            self.reset(outbox);
        }
    }

    pub fn on_epochs(&mut self, epochs: &[Epoch], outbox: &mut Outbox) {
        let is_counted = epochs.contains(&self.epoch);
        if self.is_established && !is_counted {
            self.reset(outbox);
        }
        self.is_established = is_counted;
    }

    pub fn inboxes(&self) -> impl Iterator<Item = Rc<Inbox>> {
        self.all.values().map(|subscriber| Rc::clone(&subscriber.inbox))
    }

    /// Returns whether a client's user may use all that it has subscribed to.
    pub fn are_allowed(&self, client: u64, users: &Users) -> bool {
        self.all.get(&client).is_none_or(|Subscriber { inbox, names }| {
            let mut audiences = SubscriptionKind::ALL.into_iter().zip(names);
            audiences.all(|(audience, names)| may_use(users, inbox.user(), audience, names))
        })
    }

    pub fn step(&mut self, now: Time, outbox: &mut Outbox) {
        if self.deadline().is_none_or(|due| now < due) {
            return;
        }
        let sizes = self
            .changes
            .values()
            .filter(|change| !change.is_sent)
            .map(|change| names_size(&change.changed));
        let count = node_requests::count_fitting_in_batch(sizes);
        let unsent = self.changes.iter_mut().filter(|(_, change)| !change.is_sent);
        let (tickets, operations) = unsent
            .take(count)
            .map(|(ticket, change)| {
                change.is_sent = true;
                let names = Vec::from_iter(change.changed.iter().map(|name| &name[..]));
                let command = subscriber_counts::listen(
                    self.epoch,
                    *ticket,
                    change.audience,
                    change.adds,
                    &names,
                );
                (*ticket, Operation::Command(command.into()))
            })
            .unzip();
        self.next = None;
        outbox.send(RequestKind::SubscriptionChanges(tickets), operations, now);
    }

    /// Handles the outcome of some changes. A successful change takes effect only through its
    /// event, which may arrive before or after the outcome.
    pub fn on_outcome(
        &mut self,
        tickets: &[u64],
        outcome: &Outcome,
        now: Time,
        outbox: &mut Outbox,
    ) {
        self.next = Some(now);
        for (at, ticket) in tickets.iter().enumerate() {
            let Some(change) = self.changes.get_mut(ticket) else { continue };
            match (node_requests::operation_outcome(outcome, at), change.client) {
                (Outcome::Done { replies, .. }, _) if replies[0].starts_with(b"+") => {}
                (Outcome::Uncertain { .. }, _) => return self.reset(outbox),
                (_, None) if !change.adds => {
                    (change.is_sent, self.next) = (false, Some(now + RETRY_DELAY))
                }
                (refusal, client) => {
                    self.changes.remove(ticket);
                    match client {
                        Some(client) if is_temporary_failure(&refusal) => {
                            self.close(client, "its subscriptions cannot be changed now", outbox)
                        }
                        Some(client) => self.finish_request(client, refusal),
                        None => {}
                    }
                }
            }
        }
    }

    pub fn on_change_applied(
        &mut self,
        epoch: Epoch,
        ticket: u64,
        users: &Users,
        outbox: &mut Outbox,
    ) {
        let Some(change) = (epoch == self.epoch).then(|| self.changes.remove(&ticket)).flatten()
        else {
            return;
        };
        let Some((client, user)) =
            change.client.and_then(|client| Some((client, self.all.get(&client)?.inbox.user())))
        else {
            return self.remove_counts(
                change.audience,
                if change.adds { change.changed } else { BTreeSet::new() },
            );
        };
        let has_permissions =
            !change.adds || may_use(users, user, change.audience, &change.changed);
        self.confirm(client, change);
        if !has_permissions {
            self.close(client, REVOKED, outbox);
        }
    }

    /// Applies a change, and queues a confirmation for each of its names.
    fn confirm(&mut self, client: u64, Change { audience, adds, requested, .. }: Change) {
        let Some(mut subscriber) = self.all.remove(&client) else { return };
        let kind = [
            ["unsubscribe", "subscribe"],
            ["punsubscribe", "psubscribe"],
            ["sunsubscribe", "ssubscribe"],
        ];
        for name in requested.iter().map(Some).chain(requested.is_empty().then_some(None)) {
            let own = &mut subscriber.names[audience as usize];
            match name {
                Some(name) if adds && own.insert(Rc::clone(name)) => {
                    subscriber
                        .inbox
                        .subscribed_name_bytes
                        .update(|bytes| bytes + names_size([name]));
                    let clients =
                        self.by_name[audience as usize].entry(Rc::clone(name)).or_default();
                    clients.insert(client, Rc::clone(&subscriber.inbox));
                }
                Some(name) if !adds && own.remove(name) => {
                    subscriber
                        .inbox
                        .subscribed_name_bytes
                        .update(|bytes| bytes - names_size([name]));
                    self.detach(audience, name, client);
                }
                _ => {}
            }
            let counts @ [channels, patterns, shards] =
                subscriber.names.each_ref().map(BTreeSet::len);
            let mut bytes = Vec::new();
            reply::push(&mut bytes, 3);
            reply::bulk(&mut bytes, kind[audience as usize][usize::from(adds)].as_bytes());
            reply::optional_bulk(&mut bytes, name.map(|name| &name[..]));
            reply::count(
                &mut bytes,
                if audience == SubscriptionKind::Shard { shards } else { channels + patterns },
            );
            self.subscribed += usize::from(counts != [0; 3]);
            self.subscribed -= usize::from(subscriber.inbox.counts.replace(counts) != [0; 3]);
            subscriber.inbox.push(Push::new(bytes, &self.queued_bytes));
        }
        self.all.insert(client, subscriber);
        self.finish_request(client, local_reply(Bytes::new()));
    }

    fn finish_request(&mut self, client: u64, outcome: Outcome) {
        let Some(Subscriber { inbox, .. }) = self.all.get(&client) else { return };
        inbox.set_outcome(outcome);
        if !inbox.is_subscribed() {
            self.all.remove(&client);
        }
    }

    pub fn deliver(&mut self, message: &Message, outbox: &mut Outbox) {
        let Message { audience, channel, text, patterns, .. } = message;
        let kind: &[u8] =
            if *audience == SubscriptionKind::Shard { b"smessage" } else { b"message" };
        self.send(*audience, &[kind, channel, text], outbox);
        for pattern in patterns {
            self.send(SubscriptionKind::Pattern, &[b"pmessage", pattern, channel, text], outbox);
        }
    }

    /// Sends a message to the subscribers of `words[1]`, which is a channel or a pattern.
    fn send(&mut self, audience: SubscriptionKind, words: &[&[u8]], outbox: &mut Outbox) {
        let Some(clients) = self.by_name[audience as usize].get(words[1]) else { return };
        let mut bytes = Vec::with_capacity(words.iter().map(|word| word.len() + 16).sum());
        reply::push(&mut bytes, words.len());
        words.iter().for_each(|word| reply::bulk(&mut bytes, word));
        let push = Push::new(bytes, &self.queued_bytes);
        clients.values().for_each(|inbox| inbox.push(push.clone()));
        let slow = clients.values().filter(|inbox| inbox.bytes() > MAX_QUEUED_BYTES);
        let mut slow = Vec::from_iter(slow.map(|inbox| inbox.client));
        drop(push);
        loop {
            let longest =
                || self.all.values().map(|each| &each.inbox).max_by_key(|inbox| inbox.bytes());
            let is_full = self.queued_bytes.get() > self.max_queued_bytes;
            let longest = is_full.then(longest).flatten().filter(|inbox| inbox.bytes() > 0);
            let Some(client) = slow.pop().or(longest.map(|inbox| inbox.client)) else { break };
            self.close(client, TOO_SLOW, outbox);
        }
    }
}
