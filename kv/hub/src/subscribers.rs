//! The subscribers of this node. A subscription begins and ends where this node applies its entry,
//! so a subscriber gets exactly the messages that have counted it. Must never drop a single message:
//! whoever may have missed one is closed.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use messages::Operation;
use servers::group::api::{NodeRefusal, Outcome};
use states::Time;
use store::events::Message;
use store::events::keys::{Classes, Notes};
use store::subscriptions::{Audience, Epoch};
use store::users::{UserId, Users};
use store::{Deferral, glob, reply, subscriber_counts};

use crate::PAUSE;
use crate::inbox::{Inbox, MOST_WAITING, Push, TOO_SLOW};
use crate::node_requests::{self, Outbox, Reason, said};
use crate::permissions::REVOKED;

/// Steps that a pattern may take for the channel of a key's event, besides a few for each byte.
/// These have no meter, since only this node matches them.
const MOST_STEPS: usize = 1 << 22;

/// Steps that all patterns may take for the events that have gathered in one turn.
const MOST_STEPS_OF_ALL: usize = 1 << 27;

/// Maximum size of one client's names, in bytes, so that one entry can remove them.
const MOST_NAMED: usize = 8 << 20;

type Name = Rc<[u8]>;

/// A request to subscribe or unsubscribe.
pub struct Wish<'a> {
    /// The kind of the names.
    pub audience: Audience,
    /// Whether it subscribes.
    pub adds: bool,
    /// To unsubscribe from none means from all.
    pub names: Vec<&'a [u8]>,
}

struct Subscriber {
    inbox: Rc<Inbox>,
    names: [BTreeSet<Name>; 3],
}

/// A change of the counts that has not taken effect here.
struct Change {
    /// `None` if the client has gone.
    client: Option<u64>,
    audience: Audience,
    adds: bool,
    /// The names that get a confirmation, and those of them whose count changes.
    asked: Vec<Name>,
    changed: BTreeSet<Name>,
    is_sent: bool,
}

pub struct Subscribers {
    epoch: Epoch,
    /// Whether this node has applied the beginning of the epoch.
    is_established: bool,
    all: BTreeMap<u64, Subscriber>,
    /// Number of those that have a subscription.
    pub subscribed: usize,
    by_name: [BTreeMap<Name, BTreeMap<u64, Rc<Inbox>>>; 3],
    /// By a ticket that rises.
    changes: BTreeMap<u64, Change>,
    last_ticket: u64,
    /// When the next changes may be sent; `None` while some are under way, since they keep their order.
    next: Option<Time>,
    /// Size of all messages that wait, and its limit, in bytes.
    waiting: Rc<Cell<usize>>,
    pub most_waiting: usize,
}

/// Returns whether a change of subscriptions that has failed with this outcome may succeed later.
/// Its client must then be closed. Redis gives no such error, so client libraries subscribe again
/// only on a new connection.
pub fn is_temporary(failure: &Outcome) -> bool {
    match failure {
        Outcome::Done { replies, .. } => replies.iter().any(|it| Deferral::of(it, false).is_some()),
        other => *other != Outcome::Refused(NodeRefusal::Witness),
    }
}

fn size_of<'a>(names: impl IntoIterator<Item = &'a Name>) -> usize {
    names.into_iter().map(|name| name.len() + 8).sum()
}

/// Returns false for a pattern that begins otherwise than the channels of keys' events.
fn may_hear_of_keys(pattern: &[u8]) -> bool {
    let literal = pattern.iter().take_while(|byte| !br"*?[\".contains(byte));
    literal.zip(b"__key").all(|(own, wanted)| own == wanted)
}

fn may_use<'a>(
    users: &Users,
    user: UserId,
    audience: Audience,
    names: impl IntoIterator<Item = &'a Name>,
) -> bool {
    let is_pattern = audience == Audience::Pattern;
    users.get(user).is_some_and(|user| names.into_iter().all(|name| user.may_use(name, is_pattern)))
}

impl Subscribers {
    pub fn new(epoch: Epoch, most_waiting: usize) -> Subscribers {
        Subscribers {
            epoch,
            is_established: false,
            all: BTreeMap::new(),
            subscribed: 0,
            by_name: Default::default(),
            changes: BTreeMap::new(),
            last_ticket: 0,
            next: Some(Time(0)),
            waiting: Rc::default(),
            most_waiting,
        }
    }

    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty() && self.changes.is_empty()
    }

    /// Returns the tickets from the oldest change on that has not taken effect.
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

    pub fn change(&mut self, inbox: &Rc<Inbox>, Wish { audience, adds, names }: Wish) {
        let new = || Subscriber { inbox: Rc::clone(inbox), names: Default::default() };
        let subscriber = self.all.entry(inbox.client).or_insert_with(new);
        let own = &subscriber.names[audience as usize];
        let asked = if names.is_empty() {
            own.iter().cloned().collect()
        } else {
            Vec::from_iter(names.into_iter().map(Name::from))
        };
        let changed =
            BTreeSet::from_iter(asked.iter().filter(|name| own.contains(*name) != adds).cloned());
        let is_too_much = adds && inbox.named() + size_of(&changed) > MOST_NAMED;
        let change =
            Change { client: Some(inbox.client), audience, adds, asked, changed, is_sent: false };
        if is_too_much {
            self.conclude(
                inbox.client,
                said(&b"-ERR the subscriptions of one client would exceed 8 MiB\r\n"[..]),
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

    fn uncount(&mut self, audience: Audience, changed: BTreeSet<Name>) {
        if !changed.is_empty() {
            self.add(Change {
                client: None,
                audience,
                adds: false,
                asked: Vec::new(),
                changed,
                is_sent: false,
            });
        }
    }

    pub fn leave(&mut self, client: u64) {
        let Some(Subscriber { inbox, mut names }) = self.all.remove(&client) else { return };
        self.subscribed -= usize::from(inbox.counts.take() != [0; 3]);
        inbox.named.set(0);
        inbox.clear();
        for (audience, names) in Audience::ALL.into_iter().zip(&names) {
            names.iter().for_each(|name| self.detach(audience, name, client));
        }
        for change in self.changes.values_mut().filter(|change| change.client == Some(client)) {
            change.client = None;
            names[change.audience as usize].retain(|name| !change.changed.contains(name));
        }
        Audience::ALL
            .into_iter()
            .zip(names)
            .for_each(|(audience, names)| self.uncount(audience, names));
    }

    fn detach(&mut self, audience: Audience, name: &[u8], client: u64) {
        let by_name = &mut self.by_name[audience as usize];
        if by_name
            .get_mut(name)
            .is_some_and(|clients| clients.remove(&client).is_some() && clients.is_empty())
        {
            by_name.remove(name);
        }
    }

    fn close(&mut self, client: u64, reason: &'static str, outbox: &mut Outbox) {
        self.leave(client);
        outbox.closed.push((client, reason));
    }

    /// The one answer to every doubt: closes all subscribers, and begins an epoch without counts.
    pub fn repair(&mut self, outbox: &mut Outbox) {
        if self.is_established || !self.is_empty() {
            for client in Vec::from_iter(self.all.keys().copied()) {
                self.close(client, "it may have missed a message", outbox);
            }
            self.changes.clear();
            (self.epoch.number, self.is_established) = (self.epoch.number.wrapping_add(1), false);
        }
    }

    /// The node does not follow the log. A change under way gets its errand's outcome, which may be final.
    pub fn on_stale(&mut self, outbox: &mut Outbox) {
        if self.is_established || self.next.is_some() {
            self.repair(outbox);
        }
    }

    pub fn on_epochs(&mut self, epochs: &[Epoch], outbox: &mut Outbox) {
        let is_counted = epochs.contains(&self.epoch);
        if self.is_established && !is_counted {
            self.repair(outbox);
        }
        self.is_established = is_counted;
    }

    pub fn inboxes(&self) -> impl Iterator<Item = Rc<Inbox>> {
        self.all.values().map(|subscriber| Rc::clone(&subscriber.inbox))
    }

    /// Returns whether a client's user may use all that it has subscribed to.
    pub fn are_allowed(&self, client: u64, users: &Users) -> bool {
        self.all.get(&client).is_none_or(|Subscriber { inbox, names }| {
            let mut audiences = Audience::ALL.into_iter().zip(names);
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
            .map(|change| size_of(&change.changed));
        let count = node_requests::fitting(sizes);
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
        outbox.send(Reason::Changes(tickets), operations, now);
    }

    /// A change that was made counts only by its event, which may come before this or after.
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
            match (node_requests::part(outcome, at), change.client) {
                (Outcome::Done { replies, .. }, _) if replies[0].starts_with(b"+") => {}
                (Outcome::Uncertain { .. }, _) => return self.repair(outbox),
                (_, None) if !change.adds => {
                    (change.is_sent, self.next) = (false, Some(now + PAUSE))
                }
                (refusal, client) => {
                    self.changes.remove(ticket);
                    match client {
                        Some(client) if is_temporary(&refusal) => {
                            self.close(client, "its subscriptions cannot be changed now", outbox)
                        }
                        Some(client) => self.conclude(client, refusal),
                        None => {}
                    }
                }
            }
        }
    }

    pub fn on_listened(&mut self, epoch: Epoch, ticket: u64, users: &Users, outbox: &mut Outbox) {
        let Some(change) = (epoch == self.epoch).then(|| self.changes.remove(&ticket)).flatten()
        else {
            return;
        };
        let Some((client, user)) =
            change.client.and_then(|client| Some((client, self.all.get(&client)?.inbox.user())))
        else {
            return self.uncount(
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

    /// Lets a change take effect, and confirms each of its names.
    fn confirm(&mut self, client: u64, Change { audience, adds, asked, .. }: Change) {
        let Some(mut subscriber) = self.all.remove(&client) else { return };
        let kind = [
            ["unsubscribe", "subscribe"],
            ["punsubscribe", "psubscribe"],
            ["sunsubscribe", "ssubscribe"],
        ];
        for name in asked.iter().map(Some).chain(asked.is_empty().then_some(None)) {
            let own = &mut subscriber.names[audience as usize];
            match name {
                Some(name) if adds && own.insert(Rc::clone(name)) => {
                    subscriber.inbox.named.update(|bytes| bytes + size_of([name]));
                    let clients =
                        self.by_name[audience as usize].entry(Rc::clone(name)).or_default();
                    clients.insert(client, Rc::clone(&subscriber.inbox));
                }
                Some(name) if !adds && own.remove(name) => {
                    subscriber.inbox.named.update(|bytes| bytes - size_of([name]));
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
                if audience == Audience::Shard { shards } else { channels + patterns },
            );
            self.subscribed += usize::from(counts != [0; 3]);
            self.subscribed -= usize::from(subscriber.inbox.counts.replace(counts) != [0; 3]);
            subscriber.inbox.push(Push::new(bytes, &self.waiting));
        }
        self.all.insert(client, subscriber);
        self.conclude(client, said(Bytes::new()));
    }

    fn conclude(&mut self, client: u64, outcome: Outcome) {
        let Some(Subscriber { inbox, .. }) = self.all.get(&client) else { return };
        inbox.answer(outcome);
        if !inbox.is_subscribed() {
            self.all.remove(&client);
        }
    }

    pub fn deliver(&mut self, message: &Message, outbox: &mut Outbox) {
        let Message { audience, channel, text, patterns, .. } = message;
        let kind: &[u8] = if *audience == Audience::Shard { b"smessage" } else { b"message" };
        self.send(*audience, &[kind, channel, text], outbox);
        for pattern in patterns {
            self.send(Audience::Pattern, &[b"pmessage", pattern, channel, text], outbox);
        }
    }

    /// Delivers the keyspace notifications of these classes. Each node makes its own of what it
    /// applies, so they are counted nowhere.
    pub fn notify(&mut self, notes: &Notes, classes: Classes, outbox: &mut Outbox) {
        let patterns = self.by_name[Audience::Pattern as usize].keys();
        let mut patterns = Vec::from_iter(patterns.filter(|it| may_hear_of_keys(it)).cloned());
        let (mut channel, mut digits) = (Vec::new(), [0; reply::DECIMAL]);
        let mut steps = MOST_STEPS_OF_ALL;
        for (note, key) in notes.iter().filter(|(note, _)| classes.meets(note.event.class)) {
            let (name, database) =
                (note.event.name.as_bytes(), reply::decimal(note.database.into(), &mut digits));
            let kinds = [
                (Classes::BY_KEY, b"__keyspace@", key, name),
                (Classes::BY_EVENT, b"__keyevent@", name, key),
            ];
            for (_, prefix, subject, text) in kinds.into_iter().filter(|kind| classes.meets(kind.0))
            {
                channel.clear();
                [prefix, database, b"__:", subject]
                    .iter()
                    .for_each(|part| channel.extend_from_slice(part));
                self.send(Audience::Channel, &[b"message", &channel, text], outbox);
                patterns
                    .retain(|it| self.send_if_matched([it, &channel, text], &mut steps, outbox));
            }
        }
    }

    /// Returns false if matching has taken too long, and the pattern's subscribers are closed.
    fn send_if_matched(
        &mut self,
        [pattern, channel, text]: [&[u8]; 3],
        steps: &mut usize,
        outbox: &mut Outbox,
    ) -> bool {
        let granted = (MOST_STEPS + 8 * channel.len()).min(*steps);
        let mut left = granted;
        let matches = glob::matches_within(pattern, channel, &mut left);
        *steps -= granted - left;
        match matches {
            Some(true) => {
                self.send(Audience::Pattern, &[b"pmessage", pattern, channel, text], outbox)
            }
            Some(false) => {}
            None => {
                let clients = self.by_name[Audience::Pattern as usize].get(pattern);
                for client in Vec::from_iter(clients.into_iter().flat_map(BTreeMap::keys).copied())
                {
                    self.close(client, "patterns take too long to match", outbox);
                }
            }
        }
        matches.is_some()
    }

    /// Sends a message to the subscribers of its second word.
    fn send(&mut self, audience: Audience, words: &[&[u8]], outbox: &mut Outbox) {
        let Some(clients) = self.by_name[audience as usize].get(words[1]) else { return };
        let mut bytes = Vec::with_capacity(words.iter().map(|word| word.len() + 16).sum());
        reply::push(&mut bytes, words.len());
        words.iter().for_each(|word| reply::bulk(&mut bytes, word));
        let push = Push::new(bytes, &self.waiting);
        clients.values().for_each(|inbox| inbox.push(push.clone()));
        let slow = clients.values().filter(|inbox| inbox.bytes() > MOST_WAITING);
        let mut slow = Vec::from_iter(slow.map(|inbox| inbox.client));
        drop(push);
        loop {
            let longest =
                || self.all.values().map(|each| &each.inbox).max_by_key(|inbox| inbox.bytes());
            let is_full = self.waiting.get() > self.most_waiting;
            let longest = is_full.then(longest).flatten().filter(|inbox| inbox.bytes() > 0);
            let Some(client) = slow.pop().or(longest.map(|inbox| inbox.client)) else { break };
            self.close(client, TOO_SLOW, outbox);
        }
    }
}
