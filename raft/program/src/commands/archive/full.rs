//! Takes an archive's full backups, on a thread of their own so that the log does not fall behind.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use client::cluster::Cluster;
use console::exit::{self, Failure};
use messages::ClusterId;

use super::catalog::{Kind, Piece};
use super::metrics::Metrics;
use super::place::ArchiveDirectory;
use super::writer::prune;
use crate::commands::backup::content::Keys;
use crate::commands::backup::fetching;
use crate::options::Plan;

/// Limits of the pause after a full backup, which doubles while they follow each other closely.
/// Otherwise a target that is too small or too slow would keep a node writing snapshots.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(600)];

/// At most one full backup that is under way.
pub struct FullBackups {
    plan: Plan,
    metrics: Arc<Metrics>,
    running: Option<JoinHandle<Result<Piece, Failure>>>,
    ended: Instant,
    pause: Duration,
}

impl FullBackups {
    pub fn new(plan: Plan, metrics: Arc<Metrics>) -> FullBackups {
        FullBackups { plan, metrics, running: None, ended: Instant::now(), pause: Duration::ZERO }
    }

    /// Begins a backup of a node, unless one is under way or has just ended.
    pub fn request(&mut self, address: &str, cluster: ClusterId, place: &ArchiveDirectory) {
        if self.running.is_some() || self.ended.elapsed() < self.pause {
            return;
        }
        let longest = self.plan.full_every.clamp(PAUSES[0], PAUSES[1]);
        self.pause = match self.ended.elapsed() > 2 * longest {
            true => PAUSES[0],
            false => (2 * self.pause).clamp(PAUSES[0], longest),
        };
        log::info!("taking a full backup from {address}");
        let (address, place, plan) = (address.to_owned(), place.clone(), self.plan);
        self.running = Some(thread::spawn(move || take(&address, cluster, &place, plan)));
    }

    /// Returns a backup that was stored since the last call.
    pub fn finished(&mut self) -> Option<Piece> {
        let result =
            self.running.take_if(|it| it.is_finished())?.join().expect("it does not panic");
        self.ended = Instant::now();
        if let Err(failure) = &result {
            self.metrics.failed_backups.fetch_add(1, Relaxed);
            log::warn!("the full backup has failed, and will be retried: {failure}");
        }
        result.ok()
    }
}

fn take(
    address: &str,
    id: ClusterId,
    place: &ArchiveDirectory,
    plan: Plan,
) -> Result<Piece, Failure> {
    let (staged, name) = (place.stage("full-backup")?, "the full backup");
    let checked = fetching::fetch(&mut Cluster::new(Some(address))?, &staged, name, Keys::InFile)?;
    let content = checked.of_store(name)?;
    if content.cluster != id {
        return Err(Failure::new(exit::DATA, format!("{address} now belongs to another cluster")));
    }
    let piece = Piece::full(id, &content.meta);
    place.publish(staged, &piece.name())?;
    log::info!("stored a full backup: {}", content.describe());
    if let Kind::Full(time) = piece.kind
        && let Err(failure) = prune(place, id, time, plan)
    {
        log::warn!("old files were not deleted: {failure}");
    }
    Ok(piece)
}
