//! Downloads a node's snapshot to a file, which is verified and synced while it grows. Must never
//! return content that it has not read back from that file.

use std::fs::File;
use std::io::{self, Write};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::Duration;

use admin::backup_file::Target;
use admin::protocol::report;
use client::cluster::{Cluster, ClusterError};
use client::{Reply, status};
use console::exit::{self, Failure};
use console::progress::Progress;
use console::{logging, text, units};
use jiff::SignedDuration;
use messages::Contact;
use servers::os::clock;
use servers::storage::backup::{self, GrowingSize, StandaloneFile};

use super::comparison::{self, Comparison};
use crate::formats::content::{CheckedBackup, KeyLocation};
use crate::formats::timeline::Cursor;
use crate::selection::until::time;

const DISPUTED_DATA_ERROR: &str = "the nodes hold different data, and no majority shows which is correct; there is \
                        no backup. See `raft status`, or pass --allow-stale to copy this node's data";

/// Maximum time to wait until the node has a snapshot. A large data set may take long to write.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Maximum time to wait for each part of the snapshot.
const PART_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of attempts at a backup, if nodes fail during the download.
const MAX_ATTEMPTS: usize = 3;
/// Maximum number of received parts that wait to be written.
const MAX_QUEUED_PARTS: usize = 8;
/// Number of bytes after which the file is synced, so that the disk works while the rest arrives.
const SYNC_INTERVAL_BYTES: u64 = 16 << 20;

/// A check that fails if there is no room for a backup of the given size.
pub type RoomCheck<'a> = &'a dyn Fn(u64) -> Result<(), Failure>;

/// Why an attempt at a backup failed.
enum AttemptError {
    /// Another attempt may succeed.
    Retryable(String),
    /// Another attempt would fail in the same way.
    Fatal(Failure),
}

impl From<Failure> for AttemptError {
    fn from(failure: Failure) -> AttemptError {
        AttemptError::Fatal(failure)
    }
}

/// The parameters of a backup download.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The file's display name.
    pub name: &'a str,
    /// Where to keep the keys. If they stay in a file, it is the target file.
    pub keys: KeyLocation,
    /// The check for free space, which is called before anything is written. Without one, the size
    /// need not be known, so the download begins while the node still writes its snapshot.
    pub room: Option<RoomCheck<'a>>,
    /// Whether a node without a leader may return the state that it has applied.
    pub allows_stale: bool,
    /// Whether to compare the backup with the other nodes, and take it from one of them if
    /// necessary.
    pub compares: bool,
}

/// A backup that was fetched and checked.
pub struct Backup {
    pub content: CheckedBackup,
    pub comparison: Comparison,
    /// Whether the node had no leader or was behind, so that the backup may lack acknowledged
    /// writes.
    pub is_stale: bool,
}

impl Backup {
    /// Returns warnings for the user if the backup is stale or unverified.
    pub fn caveats(&self) -> Vec<String> {
        let stale = self.is_stale.then(|| {
            let last = Cursor::after(self.content.meta()).wall();
            let age = SignedDuration::from_secs(
                (clock::wall().0.saturating_sub(last.0) / 1_000_000) as i64,
            );
            format!(
                "stale: the node has no leader, or is behind. The last entry was written at {}, {age:#} \
                 ago, and writes that were acknowledged since then may be missing",
                time(last)
            )
        });
        let doubt = self.comparison.why_unverified().map(|doubt| format!("unverified: {doubt}"));
        stale.into_iter().chain(doubt).collect()
    }
}

/// Downloads a node's snapshot. If it is outnumbered by nodes with different data, downloads one of
/// theirs instead. In a tie, a backup of the store fails unless it is allowed to be stale.
pub fn fetch(cluster: &mut Cluster, target: &Target, request: Request) -> Result<Backup, Failure> {
    let first = fetch_with_retries(cluster, target, request)?;
    let others = match &first.comparison {
        Comparison::Differs(others) if !others.is_empty() => others,
        Comparison::Differs(_)
            if matches!(first.content, CheckedBackup::Store(_)) && !request.allows_stale =>
        {
            return Err(Failure::new(exit::UNAVAILABLE, DISPUTED_DATA_ERROR));
        }
        _ => return Ok(first),
    };
    let Ok(mut others) = Cluster::new(Some(&others.join(","))) else { return Ok(first) };
    drop(first);
    logging::say(&format!(
        "raft: warning: the backup from {} differs from the data of other nodes; taking another from {}",
        cluster.address(),
        text::plain(others.address())
    ));
    let mut second = fetch_with_retries(&mut others, target, request)?;
    if second.comparison == Comparison::NoAnswer {
        second.comparison = Comparison::Differs(Vec::new());
    }
    Ok(second)
}

fn fetch_with_retries(
    cluster: &mut Cluster,
    target: &Target,
    mut request: Request,
) -> Result<Backup, Failure> {
    let mut left = MAX_ATTEMPTS;
    loop {
        left -= 1;
        match attempt_backup(cluster, target, request) {
            Ok(backup) => return Ok(backup),
            Err(AttemptError::Fatal(failure)) => return Err(failure),
            Err(AttemptError::Retryable(why)) if left == 0 => {
                return Err(Failure::new(exit::UNAVAILABLE, format!("{why}; there is no backup")));
            }
            Err(AttemptError::Retryable(why)) => {
                logging::say(&format!("raft: {why}; restarting the backup"));
                // If the node's disk has filled up, it sends a complete snapshot from its memory.
                request.room.get_or_insert(&|_| Ok(()));
            }
        }
    }
}

fn attempt_backup(
    cluster: &mut Cluster,
    target: &Target,
    request: Request,
) -> Result<Backup, AttemptError> {
    let mut progress = Progress::default();
    progress.begin("waiting for a snapshot");
    let members = members(cluster);
    let (begun, is_stale) = begin(cluster, request)?;
    let Some(size) = snapshot_size(&begun) else {
        status::check_version(cluster)?;
        return Err(refusal_error(&begun, cluster.address()).into());
    };
    request.room.map_or(Ok(()), |room| room(size))?;
    let size = NonZeroU64::new(size);
    cluster.set_timeout(PART_TIMEOUT);
    let mut content = download(cluster, (size, &members), target, request, &mut progress)?;
    progress.begin("comparing the backup with the other nodes");
    let comparison = if request.compares { compare(cluster, &mut content)? } else { None };
    let otherwise = if is_stale { Comparison::NoAnswer } else { Comparison::NotApplicable };
    Ok(Backup { content, comparison: comparison.unwrap_or(otherwise), is_stale })
}

/// Returns the members' names and addresses, or none if the user is only permitted to take backups.
fn members(cluster: &mut Cluster) -> Vec<Contact> {
    let Ok(Reply::Bulk(json)) = cluster.call(&["RAFT.STATUS"]) else { return Vec::new() };
    report::read(&json).map(|report| report.members).unwrap_or_default()
}

/// Compares the backup with the other nodes. Returns `None` if the node computes no digests.
fn compare(
    cluster: &mut Cluster,
    content: &mut CheckedBackup,
) -> Result<Option<Comparison>, AttemptError> {
    let reply = call(cluster, &["DIGESTS", &content.meta().position.index.to_string()])?;
    if is_temporary_refusal(&reply) {
        // Retry, since the node may be about to heal.
        return Err(AttemptError::Retryable(refusal_error(&reply, cluster.address()).to_string()));
    }
    let Some(first) = comparison::parse(reply) else { return Ok(None) };
    let digest = match content {
        CheckedBackup::Store(content) => Some(content.deep_digest()),
        CheckedBackup::Foreign(..) => None,
    };
    Ok(Some(comparison::compare(cluster, &first, digest)))
}

fn download(
    cluster: &mut Cluster,
    (size, members): (Option<NonZeroU64>, &[Contact]),
    target: &Target,
    Request { name, keys, .. }: Request,
    progress: &mut Progress,
) -> Result<CheckedBackup, AttemptError> {
    let file = if keys == KeyLocation::InFile { target.emptied()? } else { target.scratch()? };
    progress.begin("reading the backup");
    let show = |checked: u64| {
        progress.show(|| match size.map(u64::from) {
            Some(size) => {
                format!("{} % of {}", checked.min(size) * 100 / size, units::rounded_size(size))
            }
            None => units::rounded_size(checked),
        });
    };
    let growth = Arc::new(GrowingSize::default());
    let reader = file.try_clone().map_err(|error| target.failed(&error))?;
    let reader = StandaloneFile::growing(reader, name.to_owned(), Arc::clone(&growth));
    thread::scope(|scope| {
        let (parts, received) = mpsc::sync_channel(MAX_QUEUED_PARTS);
        let receiving = scope.spawn(|| receive(cluster, size, parts));
        let writing = scope.spawn(|| write(&file, received, members, &growth));
        let syncing = scope.spawn(|| keep_synced(target, &growth));
        let content = CheckedBackup::check(reader, name, keys, show);
        writing.join().expect("it does not panic").map_err(|error| target.failed(&error))?;
        receiving.join().expect("it does not panic")?;
        syncing.join().expect("it does not panic")?;
        Ok(content?)
    })
}

fn write(
    mut file: &File,
    parts: Receiver<Vec<u8>>,
    members: &[Contact],
    growth: &GrowingSize,
) -> io::Result<()> {
    let mut size = 0;
    let written = parts.into_iter().try_for_each(|mut part| {
        if size == 0 {
            backup::add_contacts(&mut part, members);
        }
        size += part.len() as u64;
        file.write_all(&part).map(|()| growth.publish(size))
    });
    growth.publish(GrowingSize::ENDED);
    written
}

fn keep_synced(target: &Target, growth: &GrowingSize) -> Result<(), Failure> {
    let mut synced = 0;
    while synced != GrowingSize::ENDED {
        synced = growth.wait_for(synced + SYNC_INTERVAL_BYTES);
        target.sync()?;
    }
    Ok(())
}

/// Waits until the node has a snapshot. Returns its reply, and whether the snapshot may be stale.
fn begin(cluster: &mut Cluster, request: Request) -> Result<(Reply, bool), AttemptError> {
    cluster.set_timeout(SNAPSHOT_TIMEOUT);
    let mut begun = request_current_snapshot(cluster, request)?;
    // A follower with a full disk never catches up. Without a comparison, only this node's data is wanted.
    if request.compares
        && let Reply::Error(text) = &begun
        && text.contains("is behind the leader")
        && let Some(leader) = status::ask_leader(cluster).ok().and_then(|it| it.leader_address)
        && leader != cluster.address()
    {
        let (node, shown) = (cluster.address(), text::plain(&leader));
        logging::say(&format!("raft: {node} is behind; asking the leader at {shown}"));
        let others = cluster.addresses().iter().filter(|address| **address != leader);
        let addresses = others.fold(leader.clone(), |list, address| list + "," + address);
        *cluster = Cluster::new(Some(&addresses))?.with_timeout(SNAPSHOT_TIMEOUT);
        begun = request_current_snapshot(cluster, request)?;
    }
    if !is_temporary_refusal(&begun) {
        return Ok((begun, false));
    }
    if request.allows_stale {
        return Ok((call(cluster, &["STALE"])?, true));
    }
    let advice = "To back up what this node has applied, use `raft backup --allow-stale`";
    let refusal = refusal_error(&begun, cluster.address());
    Err(Failure::new(refusal.code(), format!("{refusal}. {advice}")).into())
}

fn request_current_snapshot(
    cluster: &mut Cluster,
    request: Request,
) -> Result<Reply, AttemptError> {
    if request.compares && request.room.is_none() {
        match call(cluster, &["BEGIN", "COMPARE", "GROWING"])? {
            // During an upgrade, the node may not know this form yet.
            Reply::Error(text) if text.starts_with("ERR") && !text.contains("no snapshot") => {}
            reply => return Ok(reply),
        }
    }
    call(cluster, if request.compares { &["BEGIN", "COMPARE"] } else { &["BEGIN"] })
}

/// Returns whether a node cannot serve at the moment, as without a leader.
fn is_temporary_refusal(reply: &Reply) -> bool {
    reply.is_unavailable() || matches!(reply, Reply::Error(text) if text.starts_with("TRYAGAIN"))
}

/// Returns the size in bytes that the reply to `RAFT.BACKUP BEGIN` states. It is zero while the
/// snapshot grows.
fn snapshot_size(reply: &Reply) -> Option<u64> {
    let Reply::Array(parts) = reply else { return None };
    let [Reply::Bulk(_), Reply::Integer(size @ 0..), Reply::Bulk(_)] = &parts[..] else {
        return None;
    };
    Some(size.unsigned_abs())
}

/// Receives the parts of the snapshot and sends them to `parts`, until the end or until that
/// closes.
fn receive(
    cluster: &mut Cluster,
    size: Option<NonZeroU64>,
    parts: SyncSender<Vec<u8>>,
) -> Result<(), AttemptError> {
    let (address, mut received) = (cluster.address().to_owned(), 0);
    loop {
        let mut reply = match call(cluster, &["READ"])? {
            Reply::Array(reply) => reply,
            other => {
                let why = match &other {
                    Reply::Error(text) => text::plain(text),
                    _ => "the node sent something else".to_owned(),
                };
                return Err(AttemptError::Retryable(format!("{}: {why}", cluster.address())));
            }
        };
        match &mut reply[..] {
            [Reply::Integer(at), Reply::Bulk(bytes)] if u64::try_from(*at) == Ok(received) => {
                received += bytes.len() as u64;
                if bytes.is_empty() || parts.send(std::mem::take(bytes)).is_err() {
                    break;
                }
            }
            _ => return Err(not_a_raft_node_error(&address).into()),
        }
    }
    if let Some(size) = size.filter(|size| size.get() != received) {
        return Err(AttemptError::Retryable(format!("{address} sent {received} bytes of {size}")));
    }
    Ok(())
}

/// Sends a `RAFT.BACKUP` subcommand. These change nothing, so it does not matter whether one
/// arrived.
fn call(cluster: &mut Cluster, words: &[&str]) -> Result<Reply, AttemptError> {
    cluster.call(&[&["RAFT.BACKUP"], words].concat()).map_err(|error| match error {
        ClusterError::Unreachable(_) => AttemptError::Fatal(error.failure()),
        ClusterError::Unknown(address, _) => {
            AttemptError::Retryable(format!("the connection to {address} was lost"))
        }
    })
}

fn refusal_error(reply: &Reply, address: &str) -> Failure {
    let text = match reply {
        Reply::Error(text) if !text.starts_with("ERR unknown command") => text,
        _ => return not_a_raft_node_error(address),
    };
    let is_transient =
        reply.is_unavailable() || ["TRYAGAIN", "OOM"].iter().any(|word| text.starts_with(word));
    let code = if is_transient { exit::UNAVAILABLE } else { exit::FAILED };
    Failure::new(code, format!("{address}: {}", text::plain(text)))
}

fn not_a_raft_node_error(address: &str) -> Failure {
    Failure::new(exit::FAILED, format!("{address} makes no backups: it is not a Raft node"))
}
