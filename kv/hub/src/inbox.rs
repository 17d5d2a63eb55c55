//! The hub's queue for one client: push messages, and the outcome of its request.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::Waker;

use servers::group::api::Outcome;
use states::Time;
use store::users::UserId;

use crate::node_requests::Outbox;

/// Maximum size of the messages queued for one client, in bytes.
pub const MAX_QUEUED_BYTES: usize = 32 << 20;

/// The lower limit for a tracking or monitoring client, which applies while the messages of all
/// such clients exceed their budget.
const MAX_QUEUED_BYTES_OVER_BUDGET: usize = 64 << 10;

pub const TOO_SLOW: &str = "it does not read its messages";

/// The push messages and the request outcome that the hub has queued for one client.
#[derive(Default)]
pub struct Inbox {
    pub(crate) client: u64,
    /// The client's user, and the version of the ACL users that admitted its last request.
    pub(crate) login: Cell<(UserId, u64)>,
    /// Total size of the names that the client has subscribed to, in bytes.
    pub(crate) subscribed_name_bytes: Cell<usize>,
    outcome: Cell<Option<Box<Outcome>>>,
    pushes: RefCell<VecDeque<Push>>,
    bytes: Cell<usize>,
    pub(crate) counts: Cell<[usize; 3]>,
    pub(crate) is_asleep: Cell<bool>,
    /// A hash of the stream consumer for which the client last made an attempt, and when.
    pub(crate) last_seen: Cell<Option<(u64, Time)>>,
    pub(crate) is_resp3: Cell<bool>,
    /// Whether the connection is about to be closed, and gets no more messages.
    is_closing: Cell<bool>,
    waker: Cell<Option<Waker>>,
}

/// Sends push messages, and limits the total size of those that are still queued.
pub struct PushSender {
    queued_bytes: Rc<Cell<usize>>,
    pub max_bytes: usize,
}

impl PushSender {
    pub fn new(max_bytes: usize) -> PushSender {
        PushSender { queued_bytes: Rc::default(), max_bytes }
    }

    pub fn is_full(&self) -> bool {
        self.queued_bytes.get() > self.max_bytes
    }

    pub fn wrap(&self, bytes: Vec<u8>) -> Push {
        Push::new(bytes, &self.queued_bytes)
    }

    /// Queues a message for a client, and closes the client if it has too many queued.
    pub fn send(&self, inbox: &Inbox, push: Push, outbox: &mut Outbox) {
        inbox.push(push);
        if inbox.bytes()
            > if self.is_full() { MAX_QUEUED_BYTES_OVER_BUDGET } else { MAX_QUEUED_BYTES }
        {
            inbox.close_with_reason(TOO_SLOW, outbox);
        }
    }
}

/// A shared reference to a push message. It counts towards a node-wide byte total until it is
/// dropped.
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
    /// Creates the inbox of the client with this ID.
    pub fn new(client: u64) -> Inbox {
        Inbox { client, ..Inbox::default() }
    }

    /// Registers the task to wake at the next message or outcome.
    pub fn register_waker(&self, waker: &Waker) {
        let known = self.waker.take().filter(|known| known.will_wake(waker));
        self.waker.set(known.or_else(|| Some(waker.clone())));
    }

    /// Records whether the client uses RESP3, and so can tell an invalidation from a reply.
    pub fn set_resp3(&self, is_resp3: bool) {
        self.is_resp3.set(is_resp3);
    }

    /// Takes the outcome of the client's blocking command or subscription change.
    pub fn take_outcome(&self) -> Option<Outcome> {
        self.outcome.take().map(|outcome| *outcome)
    }

    /// Takes the oldest messages, about `max_bytes` bytes of them. They are encoded as the store's
    /// replies are.
    pub fn take_pushes(&self, max_bytes: usize, mut take: impl FnMut(&[u8])) {
        let (mut pushes, left) =
            (self.pushes.borrow_mut(), self.bytes.get().saturating_sub(max_bytes));
        while let Some(push) = pushes.pop_front_if(|_| self.bytes.get() > left) {
            self.bytes.update(|bytes| bytes - push.0.0.len());
            take(&push.0.0);
        }
        if pushes.is_empty() {
            pushes.shrink_to(64);
        }
    }

    /// Returns the size of the queued messages, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Returns the numbers of the client's channel, pattern and shard channel subscriptions.
    pub fn subscriptions(&self) -> [usize; 3] {
        self.counts.get()
    }

    /// Returns the total size of the names that the client has subscribed to, in bytes.
    pub fn subscribed_name_bytes(&self) -> usize {
        self.subscribed_name_bytes.get()
    }

    /// Returns whether the hub already has this user and ACL version for the client.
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

    /// Returns whether the client is blocked, having found nothing so far.
    pub fn is_asleep(&self) -> bool {
        self.is_asleep.get()
    }

    pub(crate) fn set_outcome(&self, outcome: Outcome) {
        self.outcome.set(Some(Box::new(outcome)));
        self.wake();
    }

    pub(crate) fn push(&self, push: Push) {
        if !self.is_closing.get() {
            self.bytes.update(|bytes| bytes + push.0.0.len());
            self.pushes.borrow_mut().push_back(push);
            self.wake();
        }
    }

    /// Marks the connection as closing, so that it gets no more messages.
    pub fn mark_closing(&self) {
        self.is_closing.set(true);
    }

    /// Returns whether the client may still get messages.
    pub fn is_open(&self) -> bool {
        !self.is_closing.get()
    }

    pub(crate) fn close_with_reason(&self, reason: &'static str, outbox: &mut Outbox) {
        if !self.is_closing.replace(true) {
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
