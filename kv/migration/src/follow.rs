//! Replicates a Redis or Valkey server, and feeds its data into the cluster's migration link. All
//! state that must outlast this process is stored in the link, so the process may be killed at any
//! moment.
//!
//! - `preconditions`: decides how to start; `position`: the stream position that the link stores;
//! - `receiver`: the thread that reads from the `master` into the `spool`;
//! - this module and `stream`: feed the spooled data into the cluster;
//! - `reporter`, `lag`: progress output;
//! - `failover`: avoids being promoted; `dry_run`: validates a full copy.

pub(crate) mod dry_run;
mod failover;
mod lag;
mod master;
mod position;
pub(crate) mod preconditions;
mod receiver;
mod reporter;
mod spool;
mod stream;

use std::convert::Infallible;
use std::fs::File;
use std::io::{BufReader, Seek};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::bail;
use client::cluster::Cluster;
use console::exit::{self, Failure};
use console::logging;
use console::text::plain;
use console::units::rounded_size;
use messages::Level;

use self::position::Position;
use self::preconditions::StartMode;
use self::receiver::{FullCopy, Receiver};
use self::reporter::Reporter;
use self::spool::{Spool, SpoolDirectory, StreamProgress};
use self::stream::StreamParser;
use crate::access_comparison::protection_gaps;
use crate::dry_run_store::DryRunStore;
use crate::files::{self, AllowedDrops, RequestSink, Summary};
use crate::inventory::{FENCE, RaftCluster};
use crate::link::{self, Feeder, Link, Phase, Status};
use crate::source_server::{Info, Server};

/// How long a cluster without a leader is retried at the start. Later it is retried forever.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the link's status is checked while nothing is fed, since only feeding would
/// otherwise reveal that it has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time between two empty items, which tell the nodes that an idle master is still followed.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// A master's replication backlog below this size hardly outlasts a restart of this process, in
/// bytes.
pub(crate) const SMALL_BACKLOG: u64 = 16 << 20;
/// Size of the buffer for a copy, in bytes.
const COPY_BUFFER_BYTES: usize = 256 << 10;

/// The options of `raft follow`.
#[derive(Clone, Copy)]
pub struct FollowRequest<'a> {
    /// The master.
    pub server: &'a Server,
    /// The addresses of our cluster, as `--at` gives them.
    pub at: Option<&'a str>,
    /// The kinds of data that may be skipped.
    pub drops: &'a AllowedDrops,
    /// The directory in which the full copy and the stream are buffered.
    pub spool: &'a Path,
    /// Maximum size of the buffered stream, in bytes.
    pub spool_limit: u64,
    /// Whether the first copy may replace data that did not come from this master.
    pub replace: bool,
    /// Whether the cluster may protect the data less than the master does.
    pub allow_less_protection: bool,
}

/// Replicates the server until the link is ended. Leaves threads running, so the process must exit
/// afterwards.
pub fn follow(request: FollowRequest) -> anyhow::Result<()> {
    let FollowRequest { server, at, replace, .. } = request;
    let directory = SpoolDirectory::new(request.spool, request.spool_limit)?;
    let mut link = Link::new(Cluster::new(at)?).with_timeout(STARTUP_TIMEOUT);
    let status = link.status().map_err(Failure::from)?;
    if preconditions::is_migration_finished(&status, server.address(), replace) {
        return Ok(());
    }
    let was_followed = status.phase.is_fed() && status.source == server.address();
    let start =
        match check_master(&if was_followed { server.as_followed() } else { server.clone() }) {
            Ok(master) => preconditions::decide_start(
                &status,
                count_cluster_keys(at)? > 0,
                server.address(),
                &master,
                replace,
            )?,
            // The server has been followed before, so its address is known to be right.
            Err(failure) if failure.code() == exit::UNAVAILABLE && was_followed => {
                StartMode::Resume
            }
            Err(failure) => bail!(failure),
        };
    if !request.allow_less_protection {
        check_protection(server, at, &start)?;
    }
    let level = info(at, "raft")?.and_then(|it| it.number("raft_level")).map(Level);
    let level = level.unwrap_or_default().max(Level::OLDEST_SERVED);
    let (report, link) = (Reporter::start(server), link.with_timeout(Duration::MAX));
    let mut follower =
        Follower { request, directory, report, link, level, status, pending_begin: None };
    let Err(error) = follower.run(start);
    follower.report.end();
    if is_denied_after_switch(&error, server) { Ok(()) } else { explain(error) }
}

/// Fails if the cluster protects the data less than the server does.
fn check_protection(server: &Server, at: Option<&str>, start: &StartMode) -> anyhow::Result<()> {
    let found = match (protection_gaps(server, &RaftCluster::at(at)), start) {
        // A link must resume even while a side is down. It was checked when it began.
        (Err(_), StartMode::Resume) => return Ok(()),
        (found, _) => found?,
    };
    if !found.is_empty() {
        bail!(
            "the data would be less protected in the cluster. {} Correct that, or use \
             --allow-less-protection",
            found.join(" ")
        );
    }
    Ok(())
}

/// Returns whether the error is a denial caused by a switch, which may give the cluster a password
/// before this process has seen the link end.
fn is_denied_after_switch(error: &anyhow::Error, server: &Server) -> bool {
    let fence = || server.setting(&mut server.connect().ok()?, FENCE.0).ok()?;
    matches!(error.downcast_ref(), Some(link::Error::Refused(why)) if client::login::is_denial(why))
        && fence().is_some_and(|value| value == FENCE.1)
}

/// Checks that a server can be followed, and returns its `INFO replication`.
fn check_master(server: &Server) -> Result<Info, Failure> {
    let mut client = server.connect()?;
    server.check_kind(&mut client)?;
    let size = server.setting(&mut client, "repl-backlog-size")?.and_then(|it| it.parse().ok());
    if let Some(size) = size.filter(|size| *size < SMALL_BACKLOG) {
        logging::say(&format!(
            "warning: {server} keeps only {} of replication backlog, so a short interruption may \
             require a full resync; to keep more, send it: CONFIG SET repl-backlog-size 256mb",
            rounded_size(size)
        ));
    }
    server.info(&mut client, "replication")
}

fn info(at: Option<&str>, section: &str) -> Result<Option<Info>, Failure> {
    Ok(Info::of(&Cluster::new(at)?.call(&["INFO", section]).map_err(|error| error.failure())?))
}

/// Returns the number of keys in our cluster.
fn count_cluster_keys(at: Option<&str>) -> Result<u64, Failure> {
    let count = |fields: &str| fields.strip_prefix("keys=")?.split(',').next()?.parse::<u64>().ok();
    Ok(info(at, "keyspace")?.map_or(0, |info| info.fields().filter_map(|(_, it)| count(it)).sum()))
}

/// Adds advice to an error of the link. A link that was ended counts as success.
fn explain(error: anyhow::Error) -> anyhow::Result<()> {
    let (code, text) = match error.downcast::<link::Error>()? {
        link::Error::Superseded(status) if !status.phase.is_open() => return Ok(()),
        link::Error::Superseded(Status { phase: Phase::Fenced, .. }) => return Ok(()),
        link::Error::Superseded(Status { source, .. }) => {
            let text = format!(
                "another raft follow or raft import has taken over, with data from {}; only the \
                 newer process continues",
                plain(&source)
            );
            (exit::FAILED, text)
        }
        link::Error::Broken(reason) => (exit::DATA, preconditions::broken_link_message(&reason)),
        link::Error::Refused(text) if text.starts_with("OOM") => {
            let advice = "free some memory or raise maxmemory, then restart raft follow";
            (exit::FAILED, format!("the cluster is full: {text}; {advice}"))
        }
        link::Error::Refused(text) if text.contains(" in database ") => {
            let advice = "to start over with a full copy, run raft cli raft.link end discard, and \
                 then raft follow --replace";
            (exit::FAILED, format!("a command exceeds a limit of the cluster: {text}; {advice}"))
        }
        other => bail!(Failure::from(other)),
    };
    bail!(Failure::new(code, text))
}

/// The thread that feeds full copies and their streams into the cluster.
struct Follower<'a> {
    request: FollowRequest<'a>,
    directory: SpoolDirectory,
    report: Reporter,
    link: Link,
    /// The level of our cluster at the start.
    level: Level,
    /// The link's status as this process last left it.
    status: Status,
    /// `Some` until the link is opened: whether opening it may replace the cluster's data.
    pending_begin: Option<bool>,
}

impl Follower<'_> {
    fn run(&mut self, start: StartMode) -> anyhow::Result<Infallible> {
        let (mut server, mut resumed) = (self.request.server.clone(), None);
        match start {
            StartMode::Begin { replaces } => self.pending_begin = Some(replaces),
            StartMode::Resume => {
                server = server.as_followed();
                // The position is stable only after resuming, since an earlier follower may have
                // kept feeding.
                self.status = self.link.resume(self.status.run)?;
                let is_whole = self.status.phase == Phase::Following;
                if let Some(position) = Position::read(&self.status.position).filter(|_| is_whole) {
                    let (id, offset) = (position.id.clone(), position.offset);
                    let progress = StreamProgress { id, received: offset, committed: Some(offset) };
                    resumed = Some((position, Arc::new(Spool::new(&self.directory, progress)?)));
                }
            }
        }
        let (sender, copies) = mpsc::sync_channel(1);
        let receiver = Receiver {
            server,
            directory: self.directory.clone(),
            report: self.report.clone(),
            spool: resumed.as_ref().map(|(_, spool)| Arc::clone(spool)),
            copies: sender,
        };
        thread::spawn(|| receiver.run());
        if let Some((position, spool)) = resumed {
            self.report.track_stream(&spool);
            let feeder = self.link.feeder(&self.status)?;
            self.feed(feeder, position, &spool)?;
        }
        loop {
            match copies.recv_timeout(POLL_INTERVAL) {
                Ok(first) => self.load_copy(copies.try_iter().last().unwrap_or(first)?)?,
                Err(_) => drop(self.check_link()?),
            }
        }
    }

    /// Fails if another process has ended the link, or has opened a new one.
    fn check_link(&mut self) -> Result<Status, link::Error> {
        let now = self.link.status()?;
        let is_live = |status: &Status| matches!(status.phase, Phase::Ended | Phase::Fenced);
        if now.run != self.status.run || is_live(&now) != is_live(&self.status) {
            return Err(link::Error::Superseded(now));
        }
        Ok(now)
    }

    /// Fails if the master seems to have lost its data in a restart, since the cluster may hold the
    /// only copy.
    fn check_master_data_loss(
        &self,
        status: &Status,
        id: &str,
        theirs: u64,
    ) -> Result<(), Failure> {
        let is_new = Position::read(&status.position).is_some_and(|position| position.id != id);
        if self.request.replace || status.phase != Phase::Following || !is_new {
            return Ok(());
        }
        match count_cluster_keys(self.request.at)? {
            ours if theirs < ours.div_ceil(2) => Err(self.request.server.failure(format!(
                "has come back with {theirs} keys, but the cluster has {ours}. To keep the \
                 cluster's data and open it for writes, run: raft cli raft.link end. To load the \
                 old server's data instead, use --replace"
            ))),
            _ => Ok(()),
        }
    }

    /// Replaces the cluster's data with a full copy, and then feeds the stream that follows it.
    fn load_copy(&mut self, FullCopy { file, offset, spool }: FullCopy) -> anyhow::Result<()> {
        self.report.track_stream(&spool);
        // Validate the copy first, so that one that cannot be loaded leaves the cluster unchanged.
        let mut dry_run_store = DryRunStore::at_level(self.level);
        let checked = self.read_copy("checking the copy", &file, &mut |_, it| {
            dry_run_store.apply_script_request(it)
        })?;
        let status = self.check_link()?;
        self.check_master_data_loss(&status, &spool.progress().id, checked.keys)?;
        self.status = match self.pending_begin.take() {
            Some(replaces) => self.link.begin(self.request.server.address(), replaces)?,
            None => self.link.restart_full_copy(self.status.run)?,
        };
        let mut feeder = self.link.feeder(&self.status)?;
        let mut push = |database, words: &[&[u8]]| Ok(feeder.push(database, words)?);
        let summary = self.read_copy("loading the copy", &file, &mut push)?;
        drop(file);
        let position =
            Position { id: spool.progress().id, offset, database: summary.stream_database };
        feeder.mark(&position)?;
        feeder.flush()?;
        summary.to_string().lines().for_each(|line| self.report.print(line));
        self.report.print(format!("loaded {} keys; clients can read them now", summary.keys));
        self.feed(feeder, position, &spool)
    }

    fn read_copy(
        &self,
        step: &'static str,
        mut file: &File,
        put: RequestSink,
    ) -> anyhow::Result<Summary> {
        let size = file.rewind().and_then(|()| file.metadata());
        let size = size.map_err(|error| self.directory.io_failure(&error))?.len();
        let work = self.report.begin(step, Some(size));
        let mut input = BufReader::with_capacity(COPY_BUFFER_BYTES, work.counting(file));
        files::rdb(
            &mut input,
            &format!("the copy of {}", self.request.server),
            self.request.drops,
            put,
        )
    }

    /// Feeds a stream until it ends. The next items accumulate while the previous ones are
    /// committed.
    fn feed(&mut self, mut feeder: Feeder, from: Position, spool: &Spool) -> anyhow::Result<()> {
        let (mut stream, mut chunk) = (StreamParser::new(from, self.request.drops), Vec::new());
        let [mut last_checked, mut last_fed] = [Instant::now(); 2];
        loop {
            let is_all = spool.take(&mut chunk)?;
            stream.set_replication_id(spool.progress().id);
            stream.keeps_deleted = spool.is_before_7.load(Ordering::Relaxed);
            let dropped = stream.dropped;
            stream.read(&chunk, &mut feeder)?;
            // Dropped commands add nothing to an item, so their positions would pile up without a
            // flush.
            if is_all || stream.dropped > dropped {
                feeder.flush()?;
            }
            if let Some(committed) = Position::read(feeder.committed()) {
                spool.commit(committed.offset);
            }
            self.report.count(stream.writes, stream.dropped);
            if !chunk.is_empty() {
                [last_checked, last_fed] = [Instant::now(); 2];
            } else if last_fed.elapsed() >= HEARTBEAT_INTERVAL
                && let Some(position) = stream.committed_position(&feeder)
                && self.report.is_current(position)
            {
                feeder.mark(position)?;
                feeder.flush()?;
                last_fed = Instant::now();
            } else if last_checked.elapsed() >= POLL_INTERVAL {
                self.check_link()?;
                last_checked = Instant::now();
            }
            if !spool.wait(POLL_INTERVAL) {
                return Ok(());
            }
        }
    }
}
