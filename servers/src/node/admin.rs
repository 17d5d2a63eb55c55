//! Requests to a node other than batches: snapshots, the end of the log, checks, and admin requests
//! to the leader. The driver passes them to the server, and returns the results.

use std::collections::BTreeMap;
use std::sync::Arc;

use messages::health::RefusedClients;
use messages::{ClusterId, LogIndex, LogPosition, NodeId};
use states::{Log, Time};
use tokio::sync::oneshot::Sender;

use crate::background::diskless_backup;
use crate::background::pinned_snapshots::{PartRequest, PinnedSnapshot};
use crate::background::worker::Worker;
use crate::group::admin::requests::{AdminError, AdminSuccess, Order};
use crate::group::api::{Snapshot, SnapshotError};
use crate::group::integrity::backups::CheckResult;
use crate::group::integrity::digests::{VerifyError, VerifyOutcome};
use crate::group::server::Server;
use crate::machine::StateMachine;
use crate::machine::defrag::Pass;
use crate::node::committed::CommittedEntries;
use crate::os::threads::Threads;

/// From when on a snapshot may be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// Once it is installed.
    Complete,
    /// While it is written; its size is then given as zero. Only for the store, since an
    /// application's snapshot may be held back, or be a checkpoint.
    Growing,
}

/// A request, with the channel for its answer.
#[derive(Debug)]
pub enum AdminRequest {
    /// The positions of this number of the log's last entries.
    Tail(usize, Sender<Vec<LogPosition>>),
    /// The committed entries after an index.
    Committed(Option<LogIndex>, Sender<Option<CommittedEntries>>),
    /// The number of nodes that hold a committed entry.
    Holders(LogIndex, Sender<usize>),
    /// A snapshot of what is applied now.
    Snapshot(Sender<Result<Snapshot, SnapshotError>>),
    /// Like `Snapshot`, but an on-disk state machine produces an export instead of a checkpoint.
    Export(Sender<Result<Snapshot, SnapshotError>>),
    /// An export at a deep check, so that it can be compared with the other nodes.
    CheckedExport(Readiness, Sender<Result<Snapshot, SnapshotError>>),
    /// The digests of the deep check at an index, or of the newest.
    Digests(Option<LogIndex>, Sender<Result<Option<CheckResult>, VerifyError>>),
    /// A snapshot of this cluster that is read from memory.
    Diskless(ClusterId, Sender<PinnedSnapshot>),
    /// A request for [`act_locally`](crate::machine::hooks::Hosting::act_locally).
    Local(Vec<u8>, Sender<()>),
    /// A part of a snapshot's file.
    Part(PartRequest),
    /// An admin request to the leader.
    Order(Order, Sender<Result<AdminSuccess, AdminError>>),
    /// A request for a leadership transfer, which any node accepts.
    Transfer,
    /// See [`Server::detach`].
    Detach(bool),
    /// See [`Server::set_outdated_archiver`].
    OutdatedArchiver(bool),
    /// See [`Server::set_refused_clients`].
    RefusedClients(BTreeMap<NodeId, RefusedClients>),
    /// See [`Server::clear_removed_damage`].
    ClearRemovedDamage,
    /// A deep check of all nodes.
    Verify(Sender<Result<VerifyOutcome, VerifyError>>),
    /// One defragmentation step with this many visits. The pass is sent back unless it is complete.
    Defragment(Pass, usize, Sender<Option<Pass>>),
}

/// The requests that wait for the server.
#[derive(Default)]
pub struct PendingAdminRequests {
    /// The waiting snapshot requests, each with the index that its snapshot must cover.
    snapshots: Vec<(LogIndex, Sender<Result<Snapshot, SnapshotError>>)>,
    exports: Vec<(LogIndex, Sender<Result<Snapshot, SnapshotError>>)>,
    growing_exports: Vec<(LogIndex, Sender<Result<Snapshot, SnapshotError>>)>,
    /// The exports that wait for a deep check.
    checked_exports: Vec<(Readiness, Sender<Result<Snapshot, SnapshotError>>)>,
    /// The waiting requests to the leader, each with its number, which several may share.
    admin_requests: Vec<(u64, Sender<Result<AdminSuccess, AdminError>>)>,
    /// The waiting deep checks, each with the time at which it was requested.
    checks: Vec<(Time, Sender<Result<VerifyOutcome, VerifyError>>)>,
    diskless: Vec<(ClusterId, Sender<PinnedSnapshot>)>,
    /// Counts the backups from memory in progress: each holds a weak reference.
    backups: Arc<()>,
    backup_threads: Threads,
    local: Vec<(Vec<u8>, Sender<()>)>,
}

impl PendingAdminRequests {
    /// Answers a request at once, or passes it to the server or the background worker.
    pub fn add<M: StateMachine + 'static>(
        &mut self,
        request: AdminRequest,
        server: &mut Server<M>,
        worker: &Worker<M>,
    ) {
        match request {
            AdminRequest::Tail(count, to) => send(to, tail(server.replica().log(), count)),
            AdminRequest::Committed(after, to) => send(to, CommittedEntries::of(server, after)),
            AdminRequest::Holders(index, to) => send(to, server.count_durable_replicas(index)),
            AdminRequest::Snapshot(to) => match server.request_snapshot() {
                Some(index) => self.snapshots.push((index, to)),
                None => send(to, Err(SnapshotError::NothingApplied)),
            },
            AdminRequest::Export(to) => {
                let applied = server.applied();
                let (snapshots, view) = server.snapshots_mut();
                match snapshots.request_export(view, applied) {
                    Some(index) => self.exports.push((index, to)),
                    None => send(to, Err(SnapshotError::NothingApplied)),
                }
            }
            AdminRequest::CheckedExport(readiness, to) => {
                let (checks, view) = server.checks_mut();
                checks.request_checked_snapshot(view.now);
                self.checked_exports.push((readiness, to));
            }
            AdminRequest::Digests(index, to) => match server.checks().comparison().is_some() {
                true => send(to, Ok(server.checks().check_result(server.view(), index))),
                false => send(to, Err(VerifyError::Unsupported)),
            },
            AdminRequest::Diskless(cluster, to) => self.diskless.push((cluster, to)),
            AdminRequest::Local(request, to) => self.local.push((request, to)),
            AdminRequest::Part(mut part) => {
                if let Some(source) = part.held.source.take() {
                    return drop(source.send(part)); // a thread that has ended has logged why
                }
                let (snapshots, _) = server.snapshots_mut();
                snapshots.hold_export(part.held.snapshot.position, part.held.holder());
                worker.read(part);
            }
            AdminRequest::Order(order, to) => {
                self.admin_requests.push((server.administer(order), to))
            }
            AdminRequest::Defragment(mut pass, visits, to) => {
                let is_complete =
                    pass.step(visits, |pass| server.machine_mut().hosting_mut().defragment(pass));
                send(to, (!is_complete).then_some(pass));
            }
            AdminRequest::Transfer => server.ask_for_transfer(),
            AdminRequest::Detach(is_detached) => server.detach(is_detached),
            AdminRequest::OutdatedArchiver(exists) => server.set_outdated_archiver(exists),
            AdminRequest::RefusedClients(refused) => server.set_refused_clients(refused),
            AdminRequest::ClearRemovedDamage => server.clear_removed_damage(),
            AdminRequest::Verify(to) => {
                let (checks, view) = server.checks_mut();
                match checks.verify(view) {
                    Ok(asked) => self.checks.push((asked, to)),
                    Err(why) => send(to, Err(why)),
                }
            }
        }
    }

    /// Returns whether a caller waits for a snapshot.
    pub fn awaits_snapshot(&self) -> bool {
        let indexed = [&self.snapshots, &self.exports, &self.growing_exports];
        indexed.iter().any(|waiting| !waiting.is_empty()) || !self.checked_exports.is_empty()
    }

    /// Returns whether [`answer`](Self::answer) has nobody to answer.
    pub fn is_empty(&self) -> bool {
        !self.awaits_snapshot() && self.admin_requests.is_empty() && self.checks.is_empty()
    }

    /// Serves the requests that copy the state, unless an entry is half applied.
    pub fn serve_state_requests<M: StateMachine>(&mut self, server: &mut Server<M>) {
        if !server.applier().is_between_entries() {
            return;
        }
        for (request, to) in self.local.drain(..) {
            server.machine_mut().hosting_mut().act_locally(&request);
            send(to, ());
        }
        while Arc::weak_count(&self.backups) < diskless_backup::MAX_BACKUPS
            && let Some((cluster, to)) = self.diskless.pop()
            && let Some(copies) = server.state_copies()
        {
            diskless_backup::start(
                cluster,
                copies,
                (Arc::downgrade(&self.backups), &self.backup_threads),
                to,
            );
        }
    }

    /// Answers the requests for which the server has results.
    pub fn answer<M: StateMachine>(&mut self, server: &mut Server<M>) {
        // Results are taken even if nobody waits, or a later request would get them.
        let checked = server.checks_mut().0.take_checked_snapshot();
        let finished = server.finished_admin_requests();
        let (snapshots, _) = server.snapshots_mut();
        let (error, of_export) = (snapshots.local.take_error(), snapshots.take_export_error());
        if self.is_empty() {
            return;
        }
        if let Some(index) = checked {
            for (readiness, to) in self.checked_exports.drain(..) {
                match (index, readiness) {
                    (Some(index), Readiness::Complete) => self.exports.push((index, to)),
                    (Some(index), Readiness::Growing) => self.growing_exports.push((index, to)),
                    (None, _) => send(to, Err(SnapshotError::NothingApplied)),
                }
            }
        }
        let of_export = of_export.or_else(|| error.clone());
        for (waiting, error, newest) in [
            (&mut self.snapshots, error, snapshots.intact()),
            (&mut self.exports, of_export.clone(), snapshots.export()),
            (&mut self.growing_exports, of_export, snapshots.growing().or(snapshots.export())),
        ] {
            if let Some(error) = error {
                waiting.drain(..).for_each(|(_, to)| send(to, Err(error.clone())));
            }
            if let Some(newest) = newest {
                let done = waiting.extract_if(.., |(index, _)| *index <= newest.position.index);
                done.for_each(|(_, to)| send(to, Ok(newest)));
            }
        }
        for (asked, to) in std::mem::take(&mut self.checks) {
            match server.checks().verify_outcome(server.view(), asked) {
                Some(verified) => send(to, Ok(verified)),
                None => self.checks.push((asked, to)),
            }
        }
        for (number, result) in finished {
            let done = self.admin_requests.extract_if(.., |(awaited, _)| *awaited == number);
            done.for_each(|(_, to)| send(to, result));
        }
    }
}

impl Drop for PendingAdminRequests {
    fn drop(&mut self) {
        self.backups = Arc::default();
        self.backup_threads.join();
    }
}

fn tail(log: &Log, count: usize) -> Vec<LogPosition> {
    let last = log.last().index.0;
    let first = last.saturating_sub(count as u64) + 1;
    let indexes = (first.max(log.base().index.0 + 1)..=last).map(LogIndex);
    indexes.filter_map(|index| Some(LogPosition { term: log.term_at(index)?, index })).collect()
}

fn send<T>(to: Sender<T>, answer: T) {
    let _ = to.send(answer); // the receiver may be gone
}
