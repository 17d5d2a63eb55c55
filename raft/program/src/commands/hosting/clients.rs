//! What the server for Redis clients gets of its node.

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use client::history::history_json;
use client::status::{self, ClusterStatus, Names};
use config::limits::{self, Files, Limit};
use messages::{Level, LogIndex, LogPosition};
use page::{Recorder, Sight};
use redis_server::{Backend, RedisServer};
use servers::group::api::{Batch, Filled, NoSnapshot, Outcome, Snapshot, Status, Trouble};
use servers::group::health::{NotVerified, Verified};
use servers::group::levels::NotRaised;
use servers::group::orders::{Done, NotDone, Order};
use servers::group::requests::Placement;
use servers::lifecycle::{Service, Standing, Warning};
use servers::node::clock;
use servers::node::held::HeldSnapshot;
use servers::node::mailbox::Mailbox;
use tokio::sync::watch;

use crate::commands::protection::{self, Locks};

/// Maximum time to determine the size of the node's files.
const FILES_LIMIT: Duration = Duration::from_millis(100);
/// Maximum size of a part of a backup, in bytes. The node's thread copies a part at once.
const PART: usize = 512 << 10;

/// The server's access to its node.
pub struct Clients {
    pub mailbox: Mailbox,
    pub server: Rc<RedisServer>,
    pub names: Names,
    pub data: PathBuf,
    /// Maximum size of a file of the log, in bytes.
    pub segment: u64,
    /// Maximum number of bytes a second that a client reads of a snapshot; 0 for none.
    pub rate: u64,
    pub standing: watch::Receiver<Standing>,
    pub locks: Locks,
    pub tls: Option<tls::Node>,
    pub recorder: RefCell<Recorder>,
}

impl Clients {
    fn ends(&self) -> Vec<tls::expiry::End> {
        self.tls.as_ref().map(tls::Node::ends).unwrap_or_default()
    }

    fn limits(&self, status: &Status, files: Option<Files>) -> Vec<Limit> {
        let server = &self.server;
        let settings = server.settings();
        let clients = limits::Clients {
            connected: Filled {
                used: server.connected() as u64,
                limit: settings.max_clients as u64,
            },
            unsent: server.unsent() as u64,
            stall: settings.write_stall,
        };
        let mut limits = limits::limits(status, files, self.segment, clients);
        limits.extend(server.memory_limits());
        limits
    }

    fn recording<T>(&self, act: impl FnOnce(&mut Recorder, &mut Sight) -> T) -> T {
        let status = &self.status();
        let limits = self.limits(status, None);
        let named = &ClusterStatus { limits, ..status::cluster_status(status, &self.names) };
        let observer = &mut self.mailbox.observer();
        act(&mut self.recorder.borrow_mut(), &mut Sight { status, named, observer })
    }

    /// Adds a frame to the record in the middle of each second, so that those of all nodes line up.
    pub async fn record_frames(self: Rc<Self>) {
        loop {
            let felt = self.server.take_felt();
            self.recording(|recorder, sight| recorder.add_frame(sight, &felt));
            let passed = (clock::wall().0 + 500_000) % 1_000_000;
            tokio::time::sleep(Duration::from_micros(1_000_000 - passed)).await;
        }
    }
}

impl Backend for Clients {
    async fn submit(&self, batch: Batch) -> Outcome {
        self.mailbox.submit_if_serving(&self.standing, batch, Placement::Anywhere).await
    }

    fn why_not_ready(&self) -> Option<String> {
        self.standing.borrow().why_not_ready(&self.mailbox.checked_status().1)
    }

    fn status(&self) -> Status {
        let mut status = self.mailbox.status();
        let Standing { service, warning, .. } = self.standing.borrow().clone();
        if service == Service::Removed {
            status.troubles = [].into(); // it has no leader to miss
        }
        let warning = warning.map(|Warning { kind, since, text }| Trouble {
            kind,
            about: None,
            lasts: (clock::now() - since).0,
            text,
        });
        let own = [tls::expiry::trouble(&self.ends()), warning];
        for trouble in self.server.troubles().into_iter().chain(own).flatten() {
            status.troubles = status.troubles.iter().cloned().chain([trouble]).collect();
        }
        status
    }

    fn describe(&self, server: &RedisServer, files: Option<Files>) -> Option<String> {
        let status = self.status();
        let limits = self.limits(&status, files);
        let named = ClusterStatus { limits, ..status::cluster_status(&status, &self.names) };
        let (_, check) = self.mailbox.checked_status();
        let json = client::report::write(named, &status, &check, server.needed_capacity());
        Some(protection::add_locks(&json, &self.locks, server.is_locked_by_users()))
    }

    fn certificate_ends(&self) -> Vec<(&'static str, u64)> {
        self.ends().iter().map(|end| (end.key, end.at)).collect()
    }

    fn history(&self) -> Option<String> {
        Some(history_json(&self.mailbox.history(), &self.mailbox.status(), &self.names))
    }

    fn record(&self, from: u64) -> Option<String> {
        Some(self.recording(|recorder, sight| recorder.read(sight, from)))
    }

    /// Examines the folder on a thread of its own, since that may wait for the disk.
    async fn files(&self) -> Option<Files> {
        let data = self.data.clone();
        let files = tokio::task::spawn_blocking(move || Files::of(&data));
        tokio::time::timeout(FILES_LIMIT, files).await.ok()?.ok()?.ok()
    }

    async fn log_tail(&self, count: usize) -> Vec<LogPosition> {
        self.mailbox.log_tail(count).await
    }

    async fn holders(&self, index: LogIndex) -> usize {
        self.mailbox.holders(index).await
    }

    async fn snapshot(&self) -> Result<Snapshot, NoSnapshot> {
        self.mailbox.snapshot().await
    }

    async fn read_snapshot(&self, held: &HeldSnapshot, offset: u64) -> Option<Vec<u8>> {
        let bytes = self.mailbox.read_snapshot(held, offset, PART).await?;
        if let Some(micros) = (bytes.len() as u64 * 1_000_000).checked_div(self.rate) {
            tokio::time::sleep(Duration::from_micros(micros)).await;
        }
        Some(bytes)
    }

    async fn verify(&self) -> Result<Verified, NotVerified> {
        self.mailbox.verify().await
    }

    fn ask_for_hand_over(&self) {
        self.mailbox.ask_for_hand_over();
    }

    async fn raise_level(&self) -> Result<Level, NotRaised> {
        self.mailbox.raise_level().await
    }

    async fn order(&self, order: Order) -> Result<Done, NotDone> {
        self.mailbox.order(order).await
    }
}
