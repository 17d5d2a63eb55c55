//! Frames between nodes of one process, without sockets or copies, for clusters in tests, also in
//! those of the library's users. Must never promise more than a network does: a full queue drops
//! frames, and a node that leaves loses what it has not received.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use messages::NodeId;

use super::connection_events::Changes;
use super::{Change, DropCounts, Lane, MAX_FRAME, Network, SendResult, Transport};

/// Maximum size of the frames that wait for one node in one lane, in bytes.
const INBOX_BYTES: usize = 2 * MAX_FRAME;

/// Connects the nodes of a process. Clones share one hub, and nodes may run on different threads.
#[derive(Clone, Default)]
pub struct Hub {
    inboxes: Arc<Mutex<BTreeMap<NodeId, Arc<Mutex<Inbox>>>>>,
}

/// Frames that were sent to one node and not yet received.
#[derive(Default)]
struct Inbox {
    control: Queue,
    log: Queue,
    bulk: Queue,
    /// Nodes that have joined or left.
    changes: Changes,
    waker: Option<Waker>,
}

/// One lane of an inbox.
#[derive(Default)]
struct Queue {
    frames: VecDeque<Vec<u8>>,
    bytes: usize,
}

/// The transport of one node. The node leaves the hub when this is dropped.
pub struct Memory {
    id: NodeId,
    hub: Hub,
    inbox: Arc<Mutex<Inbox>>,
    counts: DropCounts,
}

impl Hub {
    /// Creates a hub without nodes.
    pub fn new() -> Hub {
        Hub::default()
    }

    /// Connects a node to all others. It replaces an earlier one with the same id, which receives
    /// nothing new from then on.
    pub fn join(&self, id: NodeId) -> Memory {
        let inbox = Arc::new(Mutex::new(Inbox::default()));
        let mut inboxes = lock(&self.inboxes);
        if inboxes.remove(&id).is_some() {
            report(&inboxes, Change::Lost(id));
        }
        report(&inboxes, Change::Found(id));
        let mut own = lock(&inbox);
        inboxes.keys().for_each(|peer| own.changes.report(Change::Found(*peer)));
        drop(own);
        inboxes.insert(id, Arc::clone(&inbox));
        drop(inboxes);
        Memory { id, hub: self.clone(), inbox, counts: DropCounts::default() }
    }

    /// Returns a network that connects a node to this hub.
    pub fn network(&self) -> Network {
        let hub = self.clone();
        Network::new(move |own| Ok(hub.join(own)))
    }
}

/// Reports a change to all nodes.
fn report(inboxes: &BTreeMap<NodeId, Arc<Mutex<Inbox>>>, change: Change) {
    for inbox in inboxes.values() {
        let mut inbox = lock(inbox);
        inbox.changes.report(change);
        let waker = inbox.waker.take();
        drop(inbox);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl Queue {
    /// Adds a frame if there is space for it.
    fn push(&mut self, frame: Vec<u8>) -> SendResult {
        if self.bytes + frame.len() > INBOX_BYTES {
            return SendResult::Dropped;
        }
        self.bytes += frame.len();
        self.frames.push_back(frame);
        SendResult::Queued
    }

    fn pop(&mut self) -> Option<Vec<u8>> {
        let frame = self.frames.pop_front()?;
        self.bytes -= frame.len();
        Some(frame)
    }
}

impl Transport for Memory {
    fn send(&mut self, to: NodeId, lane: Lane, frame: Vec<u8>) -> SendResult {
        if frame.len() > MAX_FRAME {
            self.counts.oversize += 1;
            return SendResult::Dropped;
        }
        let Some(inbox) = lock(&self.hub.inboxes).get(&to).cloned() else {
            self.counts.unconnected += 1;
            return SendResult::Dropped;
        };
        let mut inbox = lock(&inbox);
        let sent = match lane {
            Lane::Control => inbox.control.push(frame),
            Lane::Log => inbox.log.push(frame),
            Lane::Bulk => inbox.bulk.push(frame),
        };
        let waker = inbox.waker.take();
        drop(inbox);
        if let Some(waker) = waker {
            waker.wake();
        }
        self.counts.full += u64::from(sent == SendResult::Dropped);
        sent
    }

    fn receive(&mut self) -> Option<Bytes> {
        let mut inbox = lock(&self.inbox);
        let frame = inbox.control.pop().or_else(|| inbox.log.pop());
        let frame = frame.or_else(|| inbox.bulk.pop());
        if frame.is_none() {
            inbox.changes.mark_reportable();
        }
        frame.map(Bytes::from)
    }

    fn change(&mut self) -> Option<Change> {
        lock(&self.inbox).changes.next()
    }

    fn flush(&mut self) -> bool {
        false
    }

    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut inbox = lock(&self.inbox);
        let is_news = inbox.changes.take_changed();
        let queues = [&inbox.control, &inbox.log, &inbox.bulk];
        if !is_news && queues.iter().all(|queue| queue.frames.is_empty()) {
            inbox.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    fn counts(&self) -> DropCounts {
        self.counts
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        let mut inboxes = lock(&self.hub.inboxes);
        if inboxes.get(&self.id).is_some_and(|inbox| Arc::ptr_eq(inbox, &self.inbox)) {
            inboxes.remove(&self.id);
            report(&inboxes, Change::Lost(self.id));
        }
    }
}

/// Locks a mutex. No code here can panic while it holds a lock.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no panic under the lock")
}
