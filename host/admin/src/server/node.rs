//! What administration gets of a running node, whichever server receives its commands.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use config::Unavailable;
use config::limits::{self, Files, Limit};
use messages::NodeKind;
use servers::background::pinned_snapshots::PinnedSnapshot;
use servers::group::api::{Batch, Outcome, Status, Trouble};
use servers::group::requests::pending::Placement;
use servers::lifecycle::{LifecycleStatus, ServiceState, Warning};
use servers::monitoring::observer::StageDurations;
use servers::node::mailbox::Mailbox;
use servers::os::pool::Pool;
use servers::os::{clock, lazy_timer};
use servers::storage::committed::CommittedLog;
use states::{Time, WallTime};
use tokio::sync::{oneshot, watch};

use crate::client::dialer::Dialer;
use crate::protocol::health::Obstacle;
use crate::protocol::history::history_json;
use crate::protocol::protection::{self, Locks};
use crate::protocol::report;
use crate::protocol::status::{self, ClusterStatus, Embedded, Names};
use crate::server::archives::Archives;
use crate::server::commands::{self, View};
use crate::server::metrics;
use crate::server::record::{self, ClientLatency, Recorder, Sight};

/// Maximum time to determine the size of the node's files.
const FILES_LIMIT: Duration = Duration::from_millis(100);
/// Number of requests and entries in a second below which a node counts as quiet.
const QUIET_BELOW: u64 = 20;
/// Maximum size of a part of a backup, in bytes. The node's thread copies a part at once.
const PART: usize = 512 << 10;

/// What administration needs of a node's configuration.
pub struct AdminSettings {
    /// The application's name; `None` for the store.
    pub application: Option<String>,
    /// The cluster and its members.
    pub names: Names,
    /// The data directory.
    pub data: PathBuf,
    /// Maximum size of a file of the log, in bytes.
    pub segment: u64,
    /// Maximum number of bytes a second that a client reads of a snapshot; 0 for no limit.
    pub snapshot_rate: u64,
    /// Number of hosts that the configuration lists, members or not.
    pub listed: usize,
    /// The configuration lists no members at all.
    pub is_standalone: bool,
    /// The kind of member as which the node joins.
    pub kind: NodeKind,
    /// The value of `node.standby`, which a takeover does not overrule.
    pub is_at_standby_site: bool,
    /// Its driver, if it has one.
    pub takeover: Option<crate::server::takeover::Requests>,
    /// The node's protection.
    pub locks: Locks,
    /// Its values of the settings that should be the same on all nodes.
    pub agreed: BTreeMap<String, String>,
    /// Describes the certificates that are in use now.
    pub certificates: Box<dyn Fn() -> Certificates + Send + Sync>,
    /// How the node calls the others.
    pub dialer: Dialer,
    /// Runs work that waits for the disk or for other nodes.
    pub pool: Pool,
}

/// When a node's certificates expire.
#[derive(Default)]
pub struct Certificates {
    /// The configuration key of each file, with the time in seconds since 1970.
    pub ends: Vec<(&'static str, u64)>,
    /// The warning, if that is soon.
    pub warning: Option<Trouble>,
}

/// The state of a node at one moment, including what only its server for clients knows.
pub struct Present {
    /// Its status.
    pub status: Status,
    /// Its limited resources.
    pub limits: Vec<Limit>,
    /// The state machine's own reason to refuse writes.
    pub obstacle: Option<Obstacle>,
    /// Number of bytes of data that a new member must be able to hold.
    pub needed_capacity: u64,
    /// The users in the log require a password.
    pub is_locked_by_log: bool,
}

/// The administration of one incarnation of a node.
pub struct Admin {
    /// Its configuration.
    pub settings: AdminSettings,
    /// The node.
    pub mailbox: Mailbox,
    /// What its lifecycle has found.
    pub lifecycle_status: watch::Receiver<LifecycleStatus>,
    pub(crate) committed: Arc<Mutex<CommittedLog>>,
    pub(crate) archives: Mutex<Archives>,
    started_at: WallTime,
    recorder: Mutex<Recorder>,
    counters: Mutex<Counters>,
}

/// What an embedded node counts. The Redis server counts for itself, without a lock.
#[derive(Default)]
pub(crate) struct Counters {
    pub client_latency: ClientLatency,
    pub leaders_seen: u64,
    failed_proposals: u64,
    failed_reads: u64,
}

impl Admin {
    /// Begins with an empty record.
    pub fn new(
        settings: AdminSettings,
        mailbox: Mailbox,
        lifecycle_status: watch::Receiver<LifecycleStatus>,
    ) -> Arc<Admin> {
        let (started_at, (committed, recorder, counters)) = (clock::wall(), Default::default());
        let cluster = format!("{:016x}", settings.names.cluster.0);
        let archives = Mutex::new(Archives::load(&settings.data, &cluster));
        Arc::new(Admin {
            settings,
            mailbox,
            lifecycle_status,
            committed,
            archives,
            started_at,
            recorder,
            counters,
        })
    }

    /// Returns the node's status, with these warnings and those of its lifecycle, certificates and
    /// archives.
    pub fn status(&self, more: impl IntoIterator<Item = Option<Trouble>>) -> Status {
        let mut status = self.mailbox.published().status();
        let LifecycleStatus { service, warning, .. } = self.lifecycle_status.borrow().clone();
        if service == ServiceState::Removed {
            status.troubles = [].into(); // it has no leader to miss
        }
        let warning = warning.map(|Warning { kind, since, text }| Trouble {
            kind,
            about: None,
            lasts: (clock::now() - since).0,
            text,
        });
        let of_backups = self.archives().warnings(clock::now());
        let [of_archiver, of_drills] =
            of_backups.map(|it| it.filter(|_| service != ServiceState::Removed));
        let own = [(self.settings.certificates)().warning, warning, of_archiver, of_drills];
        for problem in more.into_iter().chain(own).flatten() {
            status.troubles = status.troubles.iter().cloned().chain([problem]).collect();
        }
        status
    }

    /// Returns the cluster as this node sees it.
    pub fn cluster(&self) -> ClusterStatus {
        self.named(&self.status([]), Vec::new())
    }

    fn named(&self, status: &Status, limits: Vec<Limit>) -> ClusterStatus {
        let mut named =
            ClusterStatus { limits, ..status::cluster_status(status, &self.settings.names) };
        let (_, check) = self.mailbox.published().checked_status();
        crate::server::witness::complete(&mut named, &check);
        self.name_standbys(&mut named, status, &check);
        named
    }

    /// Returns the reply to `RAFT.STATUS`.
    pub(crate) fn describe(&self, now: Present) -> String {
        let Present { status, limits, obstacle, needed_capacity, is_locked_by_log } = now;
        let (_, check) = self.mailbox.published().checked_status();
        let mut locks = self.settings.locks.clone();
        locks.insert(protection::USERS.to_owned(), is_locked_by_log);
        let named = ClusterStatus {
            health: self.health(obstacle),
            disk: Some(self.mailbox.published().disk_usage().into()),
            archives: self.archives().all(),
            protection: locks,
            settings: self.settings.agreed.clone(),
            embedded: self.embedded(),
            ..self.named(&status, limits)
        };
        report::write(
            named,
            (&status, &check),
            self.takeover_summary(&status, &check),
            needed_capacity,
        )
    }

    /// Returns the reply to `RAFT.HISTORY`.
    pub(crate) fn history(&self) -> String {
        history_json(
            &self.mailbox.published().history(),
            &self.mailbox.published().status(),
            &self.settings.names,
        )
    }

    /// Returns the reply to `RAFT.RECORD`.
    pub(crate) fn record(&self, now: Present, from: u64) -> String {
        self.recording(now, |recorder, sight| recorder.read(sight, from))
    }

    /// Adds a frame to the record in the middle of each second, so that those of all nodes line up.
    /// `announce` gets the time by which this thread will look at its sockets, unless it is held up.
    pub async fn record_frames(
        &self,
        now: impl Fn() -> Present,
        take_client_latency: impl Fn() -> ClientLatency,
        announce: impl Fn(Time),
    ) {
        let is_quiet = AtomicBool::new(false);
        let frames = async {
            let mut applied = 0;
            loop {
                let (now, latency) = (now(), take_client_latency());
                let before = std::mem::replace(&mut applied, now.status.applied_index.0);
                let work = latency.requests() + applied.saturating_sub(before);
                is_quiet.store(work < QUIET_BELOW, Relaxed);
                self.recording(now, |recorder, sight| recorder.add_frame(sight, &latency));
                self.archives().log_changes(clock::now());
                let passed = (clock::wall().0 + 500_000) % 1_000_000;
                lazy_timer::sleep(Duration::from_micros(1_000_000 - passed)).await;
            }
        };
        let note = |lag, pause| self.recorder().note_lag(lag, pause);
        let lags = record::watch_lag(|| is_quiet.load(Relaxed), announce, note);
        tokio::join!(biased; lags, frames);
    }

    fn recording<T>(
        &self,
        Present { status, limits, obstacle, .. }: Present,
        act: impl FnOnce(&mut Recorder, &mut Sight) -> T,
    ) -> T {
        let (named, embedded) = (&self.named(&status, limits), self.embedded());
        let (status, archives) = (&status, self.archives().all());
        let recoverable_from = self.mailbox.published().disk_usage().reach.map(|base| base.wall);
        let (_, check) = self.mailbox.published().checked_status();
        let (roles, standbys) =
            (&*check.roles, crate::protocol::standby::lags(named, status, &check));
        let health = self.health(obstacle);
        let observer = &mut self.mailbox.published().observer();
        let mut sight = Sight {
            status,
            named,
            health,
            embedded,
            archives,
            recoverable_from,
            roles,
            standbys,
            observer,
        };
        act(&mut self.recorder(), &mut sight)
    }

    fn recorder(&self) -> MutexGuard<'_, Recorder> {
        self.recorder.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns why the cluster cannot rely on this node, for `/readyz`.
    pub fn why_not_ready(&self) -> Option<String> {
        self.lifecycle_status.borrow().why_not_ready(&self.mailbox.published().checked_status().1)
    }

    /// Runs work that calls other nodes. The receiver fails if the node stops first.
    pub fn dial<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Dialer) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let dialer = self.settings.dialer.clone();
        self.settings.pool.run(move || work(&dialer))
    }

    /// Examines the data directory on another thread, since that may wait for the disk.
    pub async fn files(&self) -> Option<Files> {
        let data = self.settings.data.clone();
        let files = self.settings.pool.run(move || Files::of(&data));
        tokio::time::timeout(FILES_LIMIT, files).await.ok()?.ok()?.ok()
    }

    /// Reads a part of a snapshot's file, at the configured rate.
    pub(crate) async fn read_snapshot(
        &self,
        held: &PinnedSnapshot,
        offset: u64,
    ) -> Option<Vec<u8>> {
        let bytes = self.mailbox.read_snapshot(held, offset, PART).await?;
        if let Some(micros) =
            (bytes.len() as u64 * 1_000_000).checked_div(self.settings.snapshot_rate)
        {
            tokio::time::sleep(Duration::from_micros(micros)).await;
        }
        Some(bytes)
    }

    /// Counts an embedded application's request, for the metrics and the live page.
    pub fn count(&self, arrived: Time, writes: bool, outcome: &Outcome) {
        let (took, is_done) = (clock::now() - arrived, matches!(outcome, Outcome::Done { .. }));
        let mut counters = self.counters();
        counters.client_latency.note(1, writes, took, is_done);
        counters.failed_proposals += u64::from(!is_done && writes);
        counters.failed_reads += u64::from(!is_done && !writes);
    }

    /// Returns where the time of requests has gone.
    pub fn stages(&self) -> StageDurations {
        self.mailbox.published().observer().stages.clone()
    }

    /// Returns the metrics of an embedded node.
    pub async fn metrics(&self) -> String {
        let (files, view) = (self.files().await, self.view());
        let Counters { leaders_seen, failed_proposals, failed_reads, .. } = *self.counters();
        let mut page = metrics::node(&view, leaders_seen, self.settings.listed, files);
        if let Some(Embedded { application, application_version, cluster_version, .. }) =
            self.embedded()
        {
            page.gauge("raft_application_version", "The application's version in this program.")
                .by("application", [(&application, application_version)]);
            page.gauge("raft_application_cluster_version", "The application's version in the log.")
                .by("application", [(&application, cluster_version)]);
        }
        metrics::limits(&mut page, &view.status, &[]);
        metrics::stages(&mut page, &self.stages());
        metrics::failures(&mut page, failed_proposals, failed_reads);
        metrics::resources(&mut page, self.started_at, (self.settings.certificates)().ends);
        page.text
            + &self.health_metrics(None)
            + &self.witness_metrics()
            + &self.standby_metrics()
            + &crate::protocol::disk::metrics(self.mailbox.published().disk_usage())
    }

    pub(crate) fn counters(&self) -> MutexGuard<'_, Counters> {
        self.counters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn embedded(&self) -> Option<Embedded> {
        let application = self.settings.application.clone()?;
        let versions = self.mailbox.published().checked_status().1.versions;
        Some(Embedded {
            application,
            application_version: versions.own,
            cluster_version: versions.applied,
            raft_version: env!("CARGO_PKG_VERSION").to_owned(),
        })
    }

    pub(crate) fn present(&self, files: Option<Files>) -> Present {
        let status = self.status([]);
        let limits = limits::of_node(&status, files, self.settings.segment);
        Present { status, limits, obstacle: None, needed_capacity: 0, is_locked_by_log: false }
    }

    /// Waits until this node has applied all that was acknowledged before the call. Returns false if
    /// that takes longer than a request may.
    pub async fn catch_up(&self) -> bool {
        let barrier = Batch { arrived: clock::now(), operations: Vec::new(), stale: None };
        let outcome =
            self.mailbox.submit_if_serving(&self.lifecycle_status, barrier, Placement::Here).await;
        matches!(outcome, Outcome::Done { .. })
    }

    /// Returns whether the node runs an application's machine, not the store.
    pub(crate) fn is_embedded(&self) -> bool {
        self.settings.application.is_some()
    }

    pub(crate) fn view(&self) -> View {
        let (status, configured) = (self.status([]), self.settings.names.members.clone());
        let has_data = commands::has_data(&status);
        View { status, configured, unavailable: Unavailable::default(), has_data }
    }
}
