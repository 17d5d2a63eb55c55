//! What the node's thread publishes for other threads. Reading it must never wait for a turn.

use std::mem;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use messages::LogIndex;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, watch};

use crate::group::api::Status;
use crate::group::health::member_health::{SelfCheck, Versions};
use crate::group::health::verdict::Situation;
use crate::group::status::Leadership;
use crate::monitoring::election_history::History;
use crate::monitoring::failure_detector::Presence;
use crate::monitoring::observer::Observer;
use crate::os::panics::lock;
use crate::storage::retention::DiskUsage;

/// The state of a node after its last turn.
#[derive(Debug)]
pub struct Published {
    status: Mutex<(Status, SelfCheck)>,
    situation: Mutex<Option<Arc<Situation>>>,
    /// Wakes the tasks that wait for the next status.
    turns: Notify,
    leadership: watch::Sender<Leadership>,
    presence: watch::Sender<Presence>,
    history: Mutex<History>,
    disk_usage: Mutex<DiskUsage>,
    machine_directory: Mutex<Option<PathBuf>>,
    stop_failure: Mutex<Option<String>>,
    observer: Mutex<Observer>,
}

impl Published {
    pub(crate) fn new(status: Status, check: SelfCheck, leadership: Leadership) -> Published {
        Published {
            status: Mutex::new((status, check)),
            situation: Mutex::default(),
            turns: Notify::new(),
            leadership: watch::Sender::new(leadership),
            presence: watch::Sender::default(),
            history: Mutex::default(),
            disk_usage: Mutex::default(),
            machine_directory: Mutex::default(),
            stop_failure: Mutex::default(),
            observer: Mutex::default(),
        }
    }

    /// Returns the node's status after its last turn.
    pub fn status(&self) -> Status {
        lock(&self.status).0.clone()
    }

    /// Returns the status, and what else the node knew after the same turn.
    pub fn checked_status(&self) -> (Status, SelfCheck) {
        lock(&self.status).clone()
    }

    /// Returns the input for a verdict on the cluster, if the node led it in its last turn.
    pub fn situation(&self) -> Option<Situation> {
        lock(&self.situation).as_deref().cloned()
    }

    /// Returns the application's versions after the node's last turn.
    pub fn versions(&self) -> Versions {
        lock(&self.status).1.versions
    }

    /// Returns a receiver that is notified when the leader, the term or the role changes, as this
    /// node sees them.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    /// Returns a receiver that is notified when a member goes down or comes back.
    pub fn presence(&self) -> watch::Receiver<Presence> {
        self.presence.subscribe()
    }

    /// Returns what the node remembers of elections.
    pub fn history(&self) -> History {
        lock(&self.history).clone()
    }

    /// Returns the state of the volume and the retained history, as of about a second ago.
    pub fn disk_usage(&self) -> DiskUsage {
        *lock(&self.disk_usage)
    }

    /// Returns the directory of a state machine on disk. A snapshot from the leader changes it.
    pub fn machine_directory(&self) -> Option<PathBuf> {
        lock(&self.machine_directory).clone()
    }

    /// Returns what the node shows to those who watch. The node's turns wait while the guard is held.
    pub fn observer(&self) -> MutexGuard<'_, Observer> {
        lock(&self.observer)
    }

    /// Publishes the server's status.
    pub(crate) fn set_status(&self, status: Status, check: SelfCheck, leadership: Leadership) {
        *lock(&self.status) = (status, check);
        self.turns.notify_waiters();
        self.leadership.send_if_modified(|known| mem::replace(known, leadership) != leadership);
    }

    pub(crate) fn set_situation(&self, situation: Option<&Arc<Situation>>) {
        *lock(&self.situation) = situation.cloned();
    }

    /// Publishes which members are down.
    pub(crate) fn set_presence(&self, presence: Presence) {
        self.presence.send_replace(presence);
    }

    /// Updates the node's election history.
    pub(crate) fn update_history(&self, change: impl FnOnce(&mut History)) {
        change(&mut lock(&self.history));
    }

    pub(crate) fn set_disk_usage(&self, usage: DiskUsage) {
        *lock(&self.disk_usage) = usage;
    }

    pub(crate) fn set_stop_failure(&self, why: String) {
        *lock(&self.stop_failure) = Some(why);
    }

    /// Returns why the node's clean stop does not protect the next deploy, if it does not.
    pub fn stop_failure(&self) -> Option<String> {
        lock(&self.stop_failure).clone()
    }

    pub(crate) fn set_machine_directory(&self, directory: Option<&Path>) {
        *lock(&self.machine_directory) = directory.map(Path::to_owned);
    }

    pub(crate) fn applied_index(&self) -> LogIndex {
        lock(&self.status).0.applied_index
    }

    /// Resolves when the next status is published.
    pub(crate) fn next_turn(&self) -> Notified<'_> {
        self.turns.notified()
    }

    /// Wakes every task that waits for a status or a change of leadership, since none will come.
    pub(crate) fn wake_all(&self) {
        self.leadership.send_modify(|_| {});
        self.turns.notify_waiters();
    }
}
