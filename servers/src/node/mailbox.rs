//! The queue for requests to a running server: clients' connections and the library add batches
//! from any thread and wait for their outcomes. Must never block, and never reorder batches.
//! Wakes the server once, however much arrives.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::mem;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use messages::health::RefusedClients;
use messages::{ClusterId, Level, LogIndex, LogPosition, NodeId, Operation};
use states::Time;
use tokio::sync::{Notify, oneshot, watch};

use crate::background::pinned_snapshots::{PartRequest, PinnedSnapshot};
use crate::group::admin::levels::RaiseLevelError;
use crate::group::admin::requests::{AdminError, AdminSuccess, Order};
use crate::group::api::{Batch, Outcome, Snapshot, SnapshotError, Status};
use crate::group::health::member_health::SelfCheck;
use crate::group::integrity::backups::CheckResult;
use crate::group::integrity::digests::{VerifyError, VerifyOutcome};
use crate::group::requests::pending::Placement;
use crate::group::status::Leadership;
use crate::machine::defrag::Pass;
use crate::monitoring::published::Published;
use crate::node::admin::AdminRequest;
pub use crate::node::admin::Readiness;
use crate::node::applied_feed::Feed;
use crate::node::committed::CommittedEntries;
use crate::node::request_batching::{self, Caller, HangUp, Recipient};
use crate::node::shutdown;
use crate::os::clock::now;
use crate::os::panics::lock;
use crate::storage::WalError;

/// A handle to a running server. Clones share one queue.
#[derive(Clone, Debug)]
pub struct Mailbox {
    shared: Arc<MailboxState>,
}

/// A batch, and the channel for its outcome.
pub type QueuedBatch = (Batch, Placement, Recipient);

#[derive(Debug)]
struct MailboxState {
    queue: Mutex<Queue>,
    /// Wakes the server when there is something new.
    news: Notify,
    published: Published,
    feed: Feed,
    /// See [`Mailbox::note_data_size`].
    data_size: Mutex<u64>,
    stopping: watch::Sender<bool>,
    ended: watch::Sender<Option<Result<(), WalError>>>,
}

#[derive(Debug, Default)]
struct Queue {
    batches: Vec<QueuedBatch>,
    admin_requests: Vec<AdminRequest>,
    /// Whether all client connections have ended.
    have_clients_left: bool,
    closed: bool,
}

impl Mailbox {
    /// Creates the mailbox of a server with this status.
    pub fn new(status: Status, check: SelfCheck, leadership: Leadership) -> Mailbox {
        let shared = MailboxState {
            queue: Mutex::default(),
            news: Notify::new(),
            published: Published::new(status, check, leadership),
            feed: Feed::default(),
            data_size: Mutex::default(),
            stopping: watch::Sender::new(false),
            ended: watch::Sender::new(None),
        };
        Mailbox { shared: Arc::new(shared) }
    }

    /// Submits a batch and waits for its outcome. Sets no timer: the server times requests out.
    /// Dropping the returned future cancels the batch only if overload keeps it out of the log.
    pub async fn submit(&self, batch: Batch) -> Outcome {
        self.submit_at(batch, Placement::Anywhere).await
    }

    /// Like [`submit`](Self::submit), but restricts where the batch may run.
    pub async fn submit_at(&self, batch: Batch, placement: Placement) -> Outcome {
        self.submit_as(batch, placement, false, None).await
    }

    /// Submits an application's batch that, if it is one small command, may share a log entry.
    pub async fn submit_shared(&self, batch: Batch, placement: Placement) -> Outcome {
        let command = match &batch.operations[..] {
            [Operation::Command(it)] if it.len() <= request_batching::MAX_REQUEST_BYTES => it,
            _ => return self.submit_as(batch, placement, false, None).await,
        };
        let join = |cx: &mut Context| {
            let (mut receipt, place) = (None, (batch.arrived, placement));
            self.put(|all| receipt = Some(request_batching::join(all, command, place, cx.waker())));
            Poll::Ready(receipt)
        };
        let Some(mut receipt) = poll_fn(join).await else { return Outcome::Stopped };
        drop(batch); // on the thread that has allocated it
        poll_fn(|cx| receipt.poll(cx)).await
    }

    /// Submits a batch. It is queued at once, so that the returned future is small. With `shares`,
    /// its requests are independent: a single one may be executed together with others, and of
    /// several queries perhaps only the first ones get replies.
    pub fn submit_as(
        &self,
        batch: Batch,
        placement: Placement,
        shares: bool,
        hang_up: Option<HangUp>,
    ) -> impl Future<Output = Outcome> + use<> {
        let writes = batch.operations.iter().any(Operation::is_command);
        let (sender, outcome) = oneshot::channel();
        let sender = Caller { sender, hang_up };
        let is_open = self.put(|batches| match shares {
            true => request_batching::add(batches, batch, placement, sender),
            false => batches.push((batch, placement, Recipient::One(sender))),
        });
        async move {
            outcome.await.unwrap_or(match writes && is_open {
                true => Outcome::Uncertain { position: None },
                false => Outcome::Stopped,
            })
        }
    }

    /// Returns the node's status, and what else it publishes after each turn.
    pub fn published(&self) -> &Published {
        &self.shared.published
    }

    /// Waits for the first turn after which the node has applied more than `index`, or which ends
    /// at `until` or later, or for the server's end. Needs no timer of the caller's runtime.
    pub async fn applied_beyond(&self, index: LogIndex, until: Time) {
        loop {
            let turn = self.published().next_turn();
            if self.published().applied_index() > index || now() >= until || self.is_stopping() {
                return;
            }
            turn.await;
        }
    }

    /// Returns the source of applied commands.
    pub fn feed(&self) -> &Feed {
        &self.shared.feed
    }

    /// Returns the positions of the last `count` entries in the node's log, oldest first, or
    /// nothing if the server has ended.
    pub async fn log_tail(&self, count: usize) -> Vec<LogPosition> {
        self.ask(|answer| AdminRequest::Tail(count, answer)).await.unwrap_or_default()
    }

    /// Returns the committed entries after an index, or `None` if the server has ended.
    pub async fn committed(&self, after: Option<LogIndex>) -> Option<CommittedEntries> {
        self.ask(|answer| AdminRequest::Committed(after, answer)).await?
    }

    /// Returns the number of nodes that are known to hold a committed entry on their disks. A
    /// follower also asks the leader, so a later call may return a higher count.
    pub async fn durable_copy_count(&self, index: LogIndex) -> usize {
        self.ask(|answer| AdminRequest::Holders(index, answer)).await.unwrap_or(0)
    }

    /// Runs one step of a defragmentation pass. Returns the pass unless it is complete.
    pub async fn defragment(&self, pass: Pass, visits: usize) -> Option<Pass> {
        self.ask(|answer| AdminRequest::Defragment(pass, visits, answer)).await?
    }

    /// Requests a snapshot of what the node has applied now, unless there is one already, and waits
    /// until it is installed. A snapshot that covers more also counts.
    ///
    /// # Errors
    /// If nothing was applied yet, the disk is full, the state machine fails, or the node stops.
    pub async fn snapshot(&self) -> Result<Snapshot, SnapshotError> {
        self.ask(AdminRequest::Export).await.unwrap_or(Err(SnapshotError::Stopped))
    }

    /// Like [`snapshot`](Mailbox::snapshot), but only to shorten the log: a state machine
    /// on disk is not exported, so the result cannot be read.
    pub async fn checkpoint(&self) -> Result<Snapshot, SnapshotError> {
        self.ask(AdminRequest::Snapshot).await.unwrap_or(Err(SnapshotError::Stopped))
    }

    /// Returns a snapshot for a backup of this cluster. If the disk is full, it is read from
    /// memory.
    pub async fn backup(&self, cluster: ClusterId) -> Result<PinnedSnapshot, SnapshotError> {
        self.hold_for_backup(self.snapshot().await, cluster).await
    }

    /// Like [`backup`](Mailbox::backup), but at a deep check, whose digests the backup must have.
    pub async fn checked_backup(
        &self,
        cluster: ClusterId,
        readiness: Readiness,
    ) -> Result<PinnedSnapshot, SnapshotError> {
        let taken = self.ask(|to| AdminRequest::CheckedExport(readiness, to)).await;
        self.hold_for_backup(taken.unwrap_or(Err(SnapshotError::Stopped)), cluster).await
    }

    /// Returns the digests of the deep check at an index, by default of the newest.
    pub async fn digests(
        &self,
        index: Option<LogIndex>,
    ) -> Result<Option<CheckResult>, VerifyError> {
        self.ask(|to| AdminRequest::Digests(index, to)).await.unwrap_or(Err(VerifyError::Stopped))
    }

    async fn hold_for_backup(
        &self,
        taken: Result<Snapshot, SnapshotError>,
        cluster: ClusterId,
    ) -> Result<PinnedSnapshot, SnapshotError> {
        match taken {
            Err(full @ SnapshotError::NoSpace) => {
                self.ask(|to| AdminRequest::Diskless(cluster, to)).await.ok_or(full)
            }
            taken => taken.map(PinnedSnapshot::new),
        }
    }

    /// Passes a request to this node's state machine alone. Returns false if the node has ended.
    pub async fn act_locally(&self, request: Vec<u8>) -> bool {
        self.ask(|to| AdminRequest::Local(request, to)).await.is_some()
    }

    /// Records the size of the data in bytes. Short commands can make it far larger than the log.
    pub fn note_data_size(&self, bytes: u64) {
        *lock(&self.shared.data_size) = bytes;
    }

    pub(super) fn data_size(&self) -> u64 {
        *lock(&self.shared.data_size)
    }

    /// Reads at most `length` bytes at `offset` of a snapshot's file, on the background worker.
    /// Returns `None` if the snapshot no longer exists or cannot be read, or if the server has
    /// ended.
    pub async fn read_snapshot(
        &self,
        held: &PinnedSnapshot,
        offset: u64,
        length: usize,
    ) -> Option<Vec<u8>> {
        let held = held.clone();
        self.ask(|bytes| AdminRequest::Part(PartRequest { held, offset, length, bytes })).await?
    }

    /// Raises the log's level to the newest that this program knows, and waits until that is done.
    /// This cannot be undone: programs that do not know the level can no longer take part.
    ///
    /// # Errors
    /// If this node does not lead, or a member is not heard or runs an older program; see
    /// [`RaiseLevelError`] for the others.
    pub async fn raise_level(&self) -> Result<Level, RaiseLevelError> {
        self.administer(Order::RaiseLevel).await.map(|_| Level::NEWEST).map_err(RaiseLevelError::of)
    }

    /// Submits an admin request to the leader, which this node must be, and waits for the result.
    ///
    /// # Errors
    /// If the admin request was not carried out, or it is not known whether it will be.
    pub async fn administer(&self, order: Order) -> Result<AdminSuccess, AdminError> {
        self.ask(|answer| AdminRequest::Order(order, answer))
            .await
            .unwrap_or(Err(AdminError::Stopped))
    }

    /// Asks the leader, which may be this node, to transfer leadership. The result shows only in
    /// [`leadership`](Published::leadership).
    pub fn ask_for_transfer(&self) {
        lock(&self.shared.queue).admin_requests.push(AdminRequest::Transfer);
        self.wake();
    }

    /// Sets whether the node ignores its peers. Its status shows when that has taken effect.
    pub fn detach(&self, is_detached: bool) {
        lock(&self.shared.queue).admin_requests.push(AdminRequest::Detach(is_detached));
        self.wake();
    }

    /// Tells the node whether an archiver of an older version holds the level back.
    pub fn set_outdated_archiver(&self, exists: bool) {
        lock(&self.shared.queue).admin_requests.push(AdminRequest::OutdatedArchiver(exists));
        self.wake();
    }

    /// Tells the node which clients it and other members refuse.
    pub fn set_refused_clients(&self, refused: BTreeMap<NodeId, RefusedClients>) {
        lock(&self.shared.queue).admin_requests.push(AdminRequest::RefusedClients(refused));
        self.wake();
    }

    /// Lets the node count as intact again if compaction has removed its damaged segments.
    pub fn clear_removed_damage(&self) {
        lock(&self.shared.queue).admin_requests.push(AdminRequest::ClearRemovedDamage);
        self.wake();
    }

    /// Makes all nodes compare their data and scrub their files, and waits for the results.
    ///
    /// # Errors
    /// If this node does not lead, cannot compare, or stops.
    pub async fn verify(&self) -> Result<VerifyOutcome, VerifyError> {
        self.ask(AdminRequest::Verify).await.unwrap_or(Err(VerifyError::Stopped))
    }

    /// Asks the server to stop. Clients' connections answer what they have read, and end. Then the
    /// server accepts no more batches, and finishes those under way.
    pub fn stop(&self) {
        self.shared.stopping.send_replace(true);
        self.wake();
    }

    /// Resolves when the server was asked to stop.
    pub async fn stopping(&self) {
        let mut stopping = self.shared.stopping.subscribe();
        // This handle keeps the sender alive, so waiting cannot fail.
        let _ = stopping.wait_for(|stopping| *stopping).await;
    }

    /// Returns whether the server was asked to stop.
    pub fn is_stopping(&self) -> bool {
        *self.shared.stopping.borrow()
    }

    /// Resolves when the node has ended, and its port and data directory are free.
    ///
    /// # Errors
    /// If its disk or its state machine has failed, or one of its threads has panicked.
    pub async fn ended(&self) -> Result<(), WalError> {
        // This handle keeps the sender alive, so waiting cannot fail.
        drop(self.shared.ended.subscribe().wait_for(Option::is_some).await);
        self.result()
    }

    /// Returns the error with which the node has ended, if it has.
    pub fn result(&self) -> Result<(), WalError> {
        self.shared.ended.borrow().clone().unwrap_or(Ok(()))
    }

    /// Publishes that the node has exited. This is the last thing that its thread does.
    pub(super) fn publish_exit(&self, result: Result<(), WalError>) {
        self.close(&result);
        self.shared.ended.send_replace(Some(result));
    }

    /// Tells the server that all clients' connections have ended.
    pub fn note_clients_left(&self) {
        lock(&self.shared.queue).have_clients_left = true;
        self.wake();
    }

    /// Returns whether all clients' connections have ended.
    pub fn have_clients_left(&self) -> bool {
        lock(&self.shared.queue).have_clients_left
    }

    /// Wakes the server, from any thread.
    pub fn wake(&self) {
        self.shared.news.notify_one();
    }

    /// Waits until there is something new. Only for the server.
    pub async fn wait_for_work(&self) {
        self.shared.news.notified().await;
    }

    /// Takes all batches. Only for the server.
    pub fn take(&self) -> Vec<QueuedBatch> {
        let mut batches = mem::take(&mut lock(&self.shared.queue).batches);
        for (batch, _, recipient) in &mut batches {
            if let Recipient::Joint(callers) = recipient {
                batch.operations = callers.take_operations();
            }
        }
        batches
    }

    /// Takes all queued admin requests.
    pub(super) fn take_admin_requests(&self) -> Vec<AdminRequest> {
        mem::take(&mut lock(&self.shared.queue).admin_requests)
    }

    /// Closes the mailbox when the server has ended: the node gives up its role, and batches that
    /// wait here or come later get the outcome `Stopped`.
    pub(super) fn close(&self, result: &Result<(), WalError>) {
        let (mut status, mut check) = self.published().checked_status();
        let leadership = shutdown::mark_stopped(&mut status, &mut check, result);
        self.published().set_status(status, check, leadership);
        self.shared.stopping.send_replace(true);
        self.published().wake_all();
        let mut queue = lock(&self.shared.queue);
        queue.closed = true;
        let batches = mem::take(&mut queue.batches);
        queue.admin_requests.clear(); // dropping the channels tells those who wait
        drop(queue);
        for (.., sender) in batches {
            sender.send(Outcome::Stopped);
        }
    }

    /// Adds a request, and waits for the answer. Returns `None` if the server has ended.
    async fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> AdminRequest) -> Option<T> {
        let (sender, answer) = oneshot::channel();
        {
            let mut queue = lock(&self.shared.queue);
            if queue.closed {
                return None;
            }
            queue.admin_requests.push(request(sender));
        }
        self.wake();
        answer.await.ok()
    }

    /// Adds a batch. Returns false if the mailbox is closed.
    fn put(&self, add: impl FnOnce(&mut Vec<QueuedBatch>)) -> bool {
        let mut queue = lock(&self.shared.queue);
        if queue.closed {
            return false;
        }
        let was_empty = queue.batches.is_empty();
        add(&mut queue.batches);
        drop(queue);
        if was_empty {
            self.wake();
        }
        true
    }
}
