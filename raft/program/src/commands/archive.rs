//! `raft archive`: a continuous backup, made of full backups and the committed log. The archive is
//! the only state, so recovering from an error of the target is the same as starting.

mod catalog;
mod full;
mod metrics;
mod nodes;
mod place;
mod reading;
mod writer;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, SyncSender, TrySendError};
use std::time::{Duration, Instant};
use std::{mem, process, thread};

use client::cluster::Cluster;
use config::LogFormat;
use console::exit::{self, Failure};
use console::logging;
use console::signals::{self, Hangup, Stop};
use messages::{ClusterId, LogPosition};
use states::WallTime;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::oneshot;

use self::catalog::{Catalog, Kind, PREFIX, Piece};
use self::full::FullBackups;
use self::metrics::Metrics;
use self::nodes::{Nodes, Unread};
use self::place::ArchiveDirectory;
pub use self::reading::Archive;
use self::writer::{Job, Stopped, Writer};
use super::ownership;
use crate::options;

/// Pause between two reads. It shrinks so that a read gets about `READ_BYTES`, which the node still
/// has in memory.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const READ_BYTES: u32 = 512 << 10;
/// Size of the excerpts from which reading waits for the target, in bytes.
const BUFFERED: usize = 32 << 20;
/// Minimum time between two warnings about one outage.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum time to store what was read when the archiver is stopped.
const STOP_TIMEOUT: Duration = Duration::from_secs(4);

/// Runs the subcommand.
pub fn archive(options: options::Archive) -> anyhow::Result<()> {
    let (root, cluster) =
        (ArchiveDirectory::new(&options.place)?, Cluster::new(options.at.as_deref())?);
    let claim = |address| runtime::ports::claim(address, |_| Ok(()), "HTTP", "--metrics");
    let port = options.metrics.as_deref().map(claim).transpose()?;
    ownership::require_cluster(&cluster, "an archive")?;
    root.list()?;
    logging::start("", log::LevelFilter::Info, LogFormat::Text);
    let (mut stop, metrics) = (signals::take_over(Hangup::Stop)?, Arc::<Metrics>::default());
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let archiver = Archiver {
        name: format!("process {} on {host} ({:08x})", process::id(), rand::random::<u32>()),
        nodes: Nodes::new(cluster.addresses().to_vec()),
        backups: FullBackups::new(options.plan, Arc::clone(&metrics)),
        options,
        metrics: Arc::clone(&metrics),
        stop: stop.clone(),
        has_started: false,
        warned: None,
    };
    let (end, ended) = oneshot::channel();
    thread::spawn(move || end.send(archiver.run(&root)));
    Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?.block_on(
        async {
            port.map(|port| metrics.serve(port)).transpose()?;
            let overdue = async {
                stop.requested().await;
                tokio::time::sleep(STOP_TIMEOUT).await;
            };
            tokio::select! {
                result = ended => Ok(result??),
                () = overdue => Ok(()), // the next start reads the rest again
            }
        },
    )
}

struct Archiver {
    /// What other archivers call this one.
    name: String,
    options: options::Archive,
    nodes: Nodes,
    backups: FullBackups,
    metrics: Arc<Metrics>,
    stop: Stop,
    /// Login and target have worked once, so their errors are not those of a wrong setting.
    has_started: bool,
    /// When the present outage of the cluster was last logged.
    warned: Option<Instant>,
}

/// How far a cluster's log has been read.
struct Progress {
    cluster: ClusterId,
    place: ArchiveDirectory,
    /// The newest full backup.
    full: Option<Piece>,
    /// The last entry that was read. `None` until there is a full backup.
    last: Option<LogPosition>,
    /// No node has the entry after it.
    is_in_gap: bool,
    job: Job,
    read_at: Instant,
}

impl Archiver {
    fn run(mut self, root: &ArchiveDirectory) -> Result<(), Failure> {
        while !self.stop.is_requested() {
            let result = match self.nodes.read(None) {
                Ok((excerpt, _)) => self.archive(root, excerpt.cluster),
                Err(Unread::Denied(why)) if !self.has_started => {
                    return Err(Failure::new(exit::FAILED, why));
                }
                Err(unread) => {
                    self.report(unread);
                    Ok(())
                }
            };
            match result {
                Ok(()) => thread::sleep(POLL_INTERVAL),
                Err(Stopped::Broken(failure)) if self.has_started => {
                    log::warn!("{failure}; retrying");
                    thread::sleep(3 * root.interval());
                }
                Err(Stopped::Broken(failure) | Stopped::Fatal(failure)) => return Err(failure),
            }
        }
        Ok(())
    }

    /// Archives until a stop, an error of the target, or until another cluster has replaced this one.
    fn archive(&mut self, root: &ArchiveDirectory, cluster: ClusterId) -> Result<(), Stopped> {
        let directory = format!("{PREFIX}{:016x}", cluster.0);
        let is_named = self.options.place.ends_with(&directory);
        let place = if is_named { root.clone() } else { root.join(&directory) };
        let writer = Writer::open(&place, cluster, &self.name, self.options.plan)?;
        let catalog = Catalog::list(&place, Some(cluster))?;
        let (full, last) = (catalog.fulls().next_back().map(|it| it.0), catalog.resume_after());
        let after = last.map(|last| format!(", resuming after {last}")).unwrap_or_default();
        log::info!("archiving to {place}{after}");
        self.has_started = true;
        let (job, read_at) = (Job::default(), Instant::now());
        let progress = Progress { cluster, place, full, last, is_in_gap: false, job, read_at };
        let ((jobs, received), metrics) = (mpsc::sync_channel(0), Arc::clone(&self.metrics));
        let writing = thread::spawn(move || writer.run(received, &metrics));
        let followed = self.follow(progress, jobs);
        followed.and(writing.join().expect("it does not panic"))
    }

    /// Passes the log to the writer. If that ends, its result says why.
    fn follow(&mut self, mut progress: Progress, jobs: SyncSender<Job>) -> Result<(), Stopped> {
        let mut sent = Instant::now();
        while !self.stop.is_requested() && self.nodes.cluster == Some(progress.cluster) {
            let finished = self.backups.finished().filter(|full| full.cluster == progress.cluster);
            progress.full = finished.or(progress.full);
            if let Some(gap) = progress.skip_to_full_backup() {
                let _ = jobs.send(mem::take(&mut progress.job));
                let _ = jobs.send(Job { piece: Some(gap), ..Job::default() });
                log::info!("the gap ends with the full backup at {}", gap.last);
            }
            let pause = self.poll_log(&mut progress)?;
            if progress.job.excerpts.len() >= BUFFERED {
                let Ok(()) = jobs.send(mem::take(&mut progress.job)) else { break };
                sent = Instant::now();
            } else if sent.elapsed() >= progress.place.interval() {
                match jobs.try_send(mem::take(&mut progress.job)) {
                    Ok(()) => sent = Instant::now(),
                    Err(TrySendError::Full(job)) => progress.job = job,
                    Err(TrySendError::Disconnected(_)) => break,
                }
            }
            thread::sleep(pause);
        }
        let _ = jobs.send(progress.job);
        Ok(())
    }

    /// Reads once, and begins a full backup if one is needed. Returns the pause until the next read.
    fn poll_log(&mut self, progress: &mut Progress) -> Result<Duration, Stopped> {
        let read = self.nodes.read(progress.last.map(|last| last.index));
        if read.is_ok() && self.warned.take().is_some() {
            log::info!("reading the log from {}", self.nodes.serving);
        }
        let (needs_backup, pause) = match (read, progress.last) {
            (Ok(_), None) => (true, POLL_INTERVAL),
            (Ok((excerpt, _)), Some(last)) if excerpt.after != last => {
                let text = format!(
                    "{} ends with entry {last}, but the cluster has committed {} there: it has lost \
                     a part of its history. Archive it to another place",
                    progress.place, excerpt.after
                );
                return Err(Stopped::Fatal(Failure::new(exit::DATA, text)));
            }
            (Ok(read), Some(_)) => {
                let now = read.1;
                let pause = progress.add(read);
                (now.is_some_and(|now| progress.is_due(now, self.options.plan.full_every)), pause)
            }
            (Err(Unread::Trimmed), Some(last)) => {
                if !mem::replace(&mut progress.is_in_gap, true) {
                    self.metrics.gaps.fetch_add(1, Relaxed);
                    log::warn!(
                        "gap: no reachable node has the entries after {last}, so the archive \
                         continues with a full backup; see storage.retention"
                    );
                }
                let lacks_backup = progress.full.is_none_or(|full| full.last.index <= last.index);
                (lacks_backup, 5 * POLL_INTERVAL) // each attempt makes all nodes search their files
            }
            (Err(unread), _) => {
                self.report(unread);
                (false, POLL_INTERVAL)
            }
        };
        if needs_backup {
            self.backups.request(&self.nodes.serving, progress.cluster, &progress.place);
        }
        Ok(pause)
    }

    fn report(&mut self, unread: Unread) {
        match unread {
            Unread::OtherCluster => {
                log::warn!("the nodes now belong to another cluster, which gets its own archive");
                self.nodes.forget_cluster();
            }
            Unread::Unreachable(why) | Unread::Denied(why) | Unread::Unavailable(why)
                if self.warned.is_none_or(|at| at.elapsed() > WARNING_INTERVAL) =>
            {
                log::warn!("cannot read the log, retrying: {why}");
                self.warned = Some(Instant::now());
            }
            _ => {}
        }
    }
}

impl Progress {
    /// Adds what was read to the job. Returns the pause until the next read.
    fn add(&mut self, (excerpt, now): nodes::Read) -> Duration {
        let job = &mut self.job;
        if excerpt.last != excerpt.after {
            let kind = job.piece.map_or(Kind::Log(excerpt.after.index.next()), |piece| piece.kind);
            job.piece = Some(Piece { cluster: self.cluster, last: excerpt.last, kind });
            job.excerpts.extend_from_slice(&excerpt.bytes);
        }
        (job.reach, self.last, self.is_in_gap) = (now.or(job.reach), Some(excerpt.last), false);
        let span = mem::replace(&mut self.read_at, Instant::now()).elapsed();
        let pause = span * READ_BYTES / excerpt.bytes.len() as u32;
        // It grows slowly, since one short read may only have met a slow sync.
        now.map_or(Duration::ZERO, |_| pause.min(2 * span).min(POLL_INTERVAL))
    }

    /// Continues after the newest full backup if the log does not lead there. Returns the gap.
    fn skip_to_full_backup(&mut self) -> Option<Piece> {
        let full = self.full?;
        let last = *self.last.get_or_insert(full.last);
        (self.is_in_gap && last.index < full.last.index).then(|| {
            (self.last, self.is_in_gap) = (Some(full.last), false);
            Piece { kind: Kind::Gap(last.index.next()), ..full }
        })
    }

    /// Returns whether the newest full backup is too old. That of an idle cluster never is.
    fn is_due(&self, now: WallTime, every: Duration) -> bool {
        let Some(Piece { kind: Kind::Full(time), last, .. }) = self.full else { return true };
        self.last > Some(last) && Duration::from_micros(now.0.abs_diff(time.0)) >= every
    }
}
