//! Copies a node's snapshot to a file, which is checked and synced while it grows. Must never
//! return what it has not read from that file again.

use std::fs::File;
use std::io::{self, Write};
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
use servers::storage::backup::{self, Growth, LooseFile};

use super::comparison::{self, Comparison};
use crate::formats::content::{Checked, Keys};
use crate::formats::timeline::Cursor;
use crate::selection::until::time;

const DISPUTED: &str = "the nodes hold different data, and no majority shows which is correct; there is \
                        no backup. See `raft status`, or pass --allow-stale to copy this node's data";

/// Maximum time until the node has a snapshot. A large memory may take long to write.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Maximum time to wait for a part of it.
const PART_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of times that a backup is begun, if nodes fail on the way.
const ATTEMPTS: usize = 3;
/// Maximum number of parts that wait for the disk.
const PARTS: usize = 8;
/// Bytes after which the file is synced, so that the disk works while the rest comes.
const UNSYNCED: u64 = 16 << 20;

/// Fails if there is no room for a backup of this size.
pub type Room<'a> = &'a dyn Fn(u64) -> Result<(), Failure>;

/// Reason why a backup that was begun did not end.
enum Stopped {
    /// Another attempt may succeed.
    Broken(String),
    /// Another attempt would end in the same way.
    Failed(Failure),
}

impl From<Failure> for Stopped {
    fn from(failure: Failure) -> Stopped {
        Stopped::Failed(failure)
    }
}

/// What is wanted of a backup.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The file's name for people.
    pub name: &'a str,
    /// If the keys stay in a file, that is the target's.
    pub keys: Keys,
    /// It is asked before anything is written.
    pub room: Room<'a>,
    /// A node without a leader may give what it has applied.
    pub allows_stale: bool,
    /// It is compared with the other nodes, and may come from one of them.
    pub compares: bool,
}

/// A backup that was fetched and checked.
pub struct Backup {
    pub content: Checked,
    pub comparison: Comparison,
    /// Its node had no leader or was behind, so it may lack acknowledged writes.
    pub is_stale: bool,
}

impl Backup {
    /// Returns lines for people about what speaks against it.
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
        let doubt = self.comparison.doubt().map(|doubt| format!("unverified: {doubt}"));
        stale.into_iter().chain(doubt).collect()
    }
}

/// Fetches a node's snapshot. If more nodes hold different data, it fetches one of theirs instead. If
/// as many do, a backup of the store fails unless it may be stale.
pub fn fetch(cluster: &mut Cluster, target: &Target, request: Request) -> Result<Backup, Failure> {
    let first = fetch_with_retries(cluster, target, request)?;
    let others = match &first.comparison {
        Comparison::Differs(others) if !others.is_empty() => others,
        Comparison::Differs(_)
            if matches!(first.content, Checked::Store(_)) && !request.allows_stale =>
        {
            return Err(Failure::new(exit::UNAVAILABLE, DISPUTED));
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
    request: Request,
) -> Result<Backup, Failure> {
    let mut left = ATTEMPTS;
    loop {
        left -= 1;
        match attempt(cluster, target, request) {
            Ok(backup) => return Ok(backup),
            Err(Stopped::Failed(failure)) => return Err(failure),
            Err(Stopped::Broken(why)) if left == 0 => {
                return Err(Failure::new(exit::UNAVAILABLE, format!("{why}; there is no backup")));
            }
            Err(Stopped::Broken(why)) => {
                logging::say(&format!("raft: {why}; restarting the backup"));
            }
        }
    }
}

fn attempt(cluster: &mut Cluster, target: &Target, request: Request) -> Result<Backup, Stopped> {
    let mut progress = Progress::default();
    progress.begin("waiting for a snapshot");
    let members = members(cluster);
    let (begun, is_stale) = begin(cluster, request)?;
    let Some(size) = snapshot_size(&begun) else {
        status::check_version(cluster)?;
        return Err(refused(&begun, cluster.address()).into());
    };
    (request.room)(size)?;
    cluster.set_timeout(PART_TIMEOUT);
    let mut content = download(cluster, (size, &members), target, request, &mut progress)?;
    progress.begin("comparing the backup with the other nodes");
    let comparison = if request.compares { compare(cluster, &mut content)? } else { None };
    let otherwise = if is_stale { Comparison::NoAnswer } else { Comparison::NotApplicable };
    Ok(Backup { content, comparison: comparison.unwrap_or(otherwise), is_stale })
}

/// Returns the members' names and addresses. A user who may only take backups gets none.
fn members(cluster: &mut Cluster) -> Vec<Contact> {
    let Ok(Reply::Bulk(json)) = cluster.call(&["RAFT.STATUS"]) else { return Vec::new() };
    report::read(&json).map(|report| report.members).unwrap_or_default()
}

/// Returns `None` if the node takes no digests.
fn compare(cluster: &mut Cluster, content: &mut Checked) -> Result<Option<Comparison>, Stopped> {
    let reply = call(cluster, &["DIGESTS", &content.meta().position.index.to_string()])?;
    if is_temporary_refusal(&reply) {
        // It may be about to heal.
        return Err(Stopped::Broken(refused(&reply, cluster.address()).to_string()));
    }
    let Some(first) = comparison::parse(reply) else { return Ok(None) };
    let digest = match content {
        Checked::Store(content) => Some(content.deep_digest()),
        Checked::Foreign(..) => None,
    };
    Ok(Some(comparison::compare(cluster, &first, digest)))
}

fn download(
    cluster: &mut Cluster,
    (size, members): (u64, &[Contact]),
    target: &Target,
    Request { name, keys, .. }: Request,
    progress: &mut Progress,
) -> Result<Checked, Stopped> {
    let file = if keys == Keys::InFile { target.emptied()? } else { target.scratch()? };
    progress.begin("reading the backup");
    let show = |checked: u64| {
        progress.show(|| {
            format!("{} % of {}", checked.min(size) * 100 / size, units::rounded_size(size))
        });
    };
    let growth = Arc::new(Growth::default());
    let reader = file.try_clone().map_err(|error| target.failed(&error))?;
    let reader = LooseFile::growing(reader, name.to_owned(), Arc::clone(&growth));
    thread::scope(|scope| {
        let (parts, received) = mpsc::sync_channel(PARTS);
        let receiving = scope.spawn(|| receive(cluster, size, parts));
        let writing = scope.spawn(|| write(&file, received, members, &growth));
        let syncing = scope.spawn(|| keep_synced(target, &growth));
        let content = Checked::check(reader, name, keys, show);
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
    growth: &Growth,
) -> io::Result<()> {
    let mut size = 0;
    let written = parts.into_iter().try_for_each(|mut part| {
        if size == 0 {
            backup::add_contacts(&mut part, members);
        }
        size += part.len() as u64;
        file.write_all(&part).map(|()| growth.tell(size))
    });
    growth.tell(Growth::ENDED);
    written
}

fn keep_synced(target: &Target, growth: &Growth) -> Result<(), Failure> {
    let mut synced = 0;
    while synced != Growth::ENDED {
        synced = growth.wait_for(synced + UNSYNCED);
        target.sync()?;
    }
    Ok(())
}

/// Waits until the node has a snapshot. Returns its reply, and whether the snapshot may be stale.
fn begin(cluster: &mut Cluster, request: Request) -> Result<(Reply, bool), Stopped> {
    cluster.set_timeout(SNAPSHOT_TIMEOUT);
    let mut begun = begin_current(cluster, request.compares)?;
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
        begun = begin_current(cluster, request.compares)?;
    }
    if !is_temporary_refusal(&begun) {
        return Ok((begun, false));
    }
    if request.allows_stale {
        return Ok((call(cluster, &["STALE"])?, true));
    }
    let advice = "To back up what this node has applied, use `raft backup --allow-stale`";
    let refusal = refused(&begun, cluster.address());
    Err(Failure::new(refusal.code(), format!("{refusal}. {advice}")).into())
}

fn begin_current(cluster: &mut Cluster, compares: bool) -> Result<Reply, Stopped> {
    call(cluster, if compares { &["BEGIN", "COMPARE"] } else { &["BEGIN"] })
}

/// Returns whether a node cannot serve at the moment, as without a leader.
fn is_temporary_refusal(reply: &Reply) -> bool {
    reply.is_unavailable() || matches!(reply, Reply::Error(text) if text.starts_with("TRYAGAIN"))
}

/// Returns the size in bytes that the reply to `RAFT.BACKUP BEGIN` states.
fn snapshot_size(reply: &Reply) -> Option<u64> {
    let Reply::Array(parts) = reply else { return None };
    let [Reply::Bulk(_), Reply::Integer(size @ 1..), Reply::Bulk(_)] = &parts[..] else {
        return None;
    };
    Some(size.unsigned_abs())
}

/// Passes on the parts of the snapshot, as long as they are taken.
fn receive(cluster: &mut Cluster, size: u64, parts: SyncSender<Vec<u8>>) -> Result<(), Stopped> {
    let (address, mut received) = (cluster.address().to_owned(), 0);
    loop {
        let mut reply = match call(cluster, &["READ"])? {
            Reply::Array(reply) => reply,
            other => {
                let why = match &other {
                    Reply::Error(text) => text::plain(text),
                    _ => "the node sent something else".to_owned(),
                };
                return Err(Stopped::Broken(format!("{}: {why}", cluster.address())));
            }
        };
        match &mut reply[..] {
            [Reply::Integer(at), Reply::Bulk(bytes)] if u64::try_from(*at) == Ok(received) => {
                received += bytes.len() as u64;
                if bytes.is_empty() || parts.send(std::mem::take(bytes)).is_err() {
                    break;
                }
            }
            _ => return Err(foreign(&address).into()),
        }
    }
    if received != size {
        return Err(Stopped::Broken(format!("{address} sent {received} bytes of {size}")));
    }
    Ok(())
}

/// Sends a command that changes nothing, so it does not matter whether it arrived.
fn call(cluster: &mut Cluster, words: &[&str]) -> Result<Reply, Stopped> {
    cluster.call(&[&["RAFT.BACKUP"], words].concat()).map_err(|error| match error {
        ClusterError::Unreachable(_) => Stopped::Failed(error.failure()),
        ClusterError::Unknown(address, _) => {
            Stopped::Broken(format!("the connection to {address} was lost"))
        }
    })
}

fn refused(reply: &Reply, address: &str) -> Failure {
    let text = match reply {
        Reply::Error(text) if !text.starts_with("ERR unknown command") => text,
        _ => return foreign(address),
    };
    let passes =
        reply.is_unavailable() || ["TRYAGAIN", "OOM"].iter().any(|word| text.starts_with(word));
    let code = if passes { exit::UNAVAILABLE } else { exit::FAILED };
    Failure::new(code, format!("{address}: {}", text::plain(text)))
}

fn foreign(address: &str) -> Failure {
    Failure::new(exit::FAILED, format!("{address} makes no backups: it is not a Raft node"))
}
