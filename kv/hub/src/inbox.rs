//! What the hub has for one client: messages, and the outcome of its request.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::Waker;

use servers::group::api::Outcome;
use states::Time;
use store::users::UserId;

use crate::node_requests::Outbox;

/// Size of the messages that may wait for one client, in bytes.
pub const MOST_WAITING: usize = 32 << 20;

/// While the messages of all take too much memory, no more than this may wait for a client that
/// tracks or monitors.
const FEW_WAITING: usize = 64 << 10;

pub const TOO_SLOW: &str = "it does not read its messages";

/// The mail of one client.
#[derive(Default)]
pub struct Inbox {
    pub(crate) client: u64,
    /// Its user, and the version of the users that let its last request in.
    pub(crate) login: Cell<(UserId, u64)>,
    /// Size of the names that it has subscribed to, in bytes.
    pub(crate) named: Cell<usize>,
    outcome: Cell<Option<Box<Outcome>>>,
    pushes: RefCell<VecDeque<Push>>,
    bytes: Cell<usize>,
    pub(crate) counts: Cell<[usize; 3]>,
    pub(crate) is_asleep: Cell<bool>,
    /// A hash of the stream consumer for which it last made an attempt, and when.
    pub(crate) last_seen: Cell<Option<(u64, Time)>>,
    pub(crate) is_resp3: Cell<bool>,
    /// Whether the connection is about to be closed, and gets nothing more.
    is_shut: Cell<bool>,
    waker: Cell<Option<Waker>>,
}

/// Sends messages that together may take so many bytes.
pub struct Post {
    waiting: Rc<Cell<usize>>,
    pub most: usize,
}

impl Post {
    pub fn new(most: usize) -> Post {
        Post { waiting: Rc::default(), most }
    }

    pub fn is_full(&self) -> bool {
        self.waiting.get() > self.most
    }

    pub fn wrap(&self, bytes: Vec<u8>) -> Push {
        Push::new(bytes, &self.waiting)
    }

    /// Gives a client a message, and has it closed if too many wait.
    pub fn send(&self, inbox: &Inbox, push: Push, outbox: &mut Outbox) {
        inbox.push(push);
        if inbox.bytes() > if self.is_full() { FEW_WAITING } else { MOST_WAITING } {
            inbox.shut(TOO_SLOW, outbox);
        }
    }
}

/// A share of a message. It counts towards a sum of the node for as long as it lives.
pub struct Push(Rc<(Vec<u8>, Rc<Cell<usize>>)>);

impl Push {
    pub fn new(bytes: Vec<u8>, sum: &Rc<Cell<usize>>) -> Push {
        sum.update(|sum| sum + bytes.len() + size_of::<Push>());
        Push(Rc::new((bytes, Rc::clone(sum))))
    }
}

impl Clone for Push {
    fn clone(&self) -> Push {
        self.0.1.update(|sum| sum + size_of::<Push>());
        Push(Rc::clone(&self.0))
    }
}

impl Drop for Push {
    fn drop(&mut self) {
        let own = if Rc::strong_count(&self.0) == 1 { self.0.0.len() } else { 0 };
        self.0.1.update(|sum| sum - own - size_of::<Push>());
    }
}

impl Inbox {
    /// Creates the inbox of the client with this number.
    pub fn new(client: u64) -> Inbox {
        Inbox { client, ..Inbox::default() }
    }

    /// Wakes this task at the next message or outcome.
    pub fn on_mail(&self, waker: &Waker) {
        let known = self.waker.take().filter(|known| known.will_wake(waker));
        self.waker.set(known.or_else(|| Some(waker.clone())));
    }

    /// Says whether the client can tell an invalidation from a reply.
    pub fn set_resp3(&self, is_resp3: bool) {
        self.is_resp3.set(is_resp3);
    }

    /// Takes the outcome of the client's wait, or of its change of subscriptions.
    pub fn take_outcome(&self) -> Option<Outcome> {
        self.outcome.take().map(|outcome| *outcome)
    }

    /// Takes the oldest messages, about `most` bytes of them. They are encoded as the store's
    /// replies are.
    pub fn take_pushes(&self, most: usize, mut take: impl FnMut(&[u8])) {
        let (mut pushes, left) = (self.pushes.borrow_mut(), self.bytes.get().saturating_sub(most));
        while let Some(push) = pushes.pop_front_if(|_| self.bytes.get() > left) {
            self.bytes.update(|bytes| bytes - push.0.0.len());
            take(&push.0.0);
        }
        if pushes.is_empty() {
            pushes.shrink_to(64);
        }
    }

    /// Returns the size of the messages that wait, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Returns the numbers of the client's channels, patterns and channels of shards.
    pub fn subscriptions(&self) -> [usize; 3] {
        self.counts.get()
    }

    /// Returns the size of their names, in bytes.
    pub fn named(&self) -> usize {
        self.named.get()
    }

    /// Returns whether the hub knows this login.
    pub fn has_login(&self, user: UserId, version: u64) -> bool {
        self.login.get() == (user, version)
    }

    pub(crate) fn user(&self) -> UserId {
        self.login.get().0
    }

    /// Returns whether the client has subscriptions.
    pub fn is_subscribed(&self) -> bool {
        self.counts.get() != [0; 3]
    }

    /// Returns whether the client waits, and has found nothing so far.
    pub fn is_asleep(&self) -> bool {
        self.is_asleep.get()
    }

    pub(crate) fn answer(&self, outcome: Outcome) {
        self.outcome.set(Some(Box::new(outcome)));
        self.wake();
    }

    pub(crate) fn push(&self, push: Push) {
        if !self.is_shut.get() {
            self.bytes.update(|bytes| bytes + push.0.0.len());
            self.pushes.borrow_mut().push_back(push);
            self.wake();
        }
    }

    /// Notes that the connection is closing.
    pub fn end(&self) {
        self.is_shut.set(true);
    }

    /// Returns whether the client may get more.
    pub fn is_open(&self) -> bool {
        !self.is_shut.get()
    }

    pub(crate) fn shut(&self, reason: &'static str, outbox: &mut Outbox) {
        if !self.is_shut.replace(true) {
            outbox.closed.push((self.client, reason));
        }
    }

    pub(crate) fn clear(&self) {
        self.take_pushes(usize::MAX, |_| ());
    }

    fn wake(&self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}
