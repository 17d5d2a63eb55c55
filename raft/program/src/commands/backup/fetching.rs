//! Copies a node's snapshot to a file, which is checked and synced while it grows. Must never
//! return what it has not read from that file again.

use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::Duration;

use admin::backup::Target;
use client::cluster::{Cluster, ClusterError};
use client::{Reply, status};
use console::exit::{self, Failure};
use console::progress::Progress;
use console::{logging, text, units};
use servers::storage::backup::{Growth, LooseFile};

use super::content::{Checked, Keys};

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

/// Returns the content of a node's snapshot. If its keys stay in a file, that is the target's.
/// `name` is the file's name for people. `room` is asked before anything is written.
pub fn fetch(
    cluster: &mut Cluster,
    target: &Target,
    name: &str,
    keys: Keys,
    room: Room,
) -> Result<Checked, Failure> {
    let mut left = ATTEMPTS;
    loop {
        left -= 1;
        match attempt(cluster, target, name, keys, room) {
            Ok(content) => return Ok(content),
            Err(Stopped::Failed(failure)) => return Err(failure),
            Err(Stopped::Broken(why)) if left == 0 => {
                return Err(Failure::new(exit::UNAVAILABLE, format!("{why}; there is no backup")));
            }
            Err(Stopped::Broken(why)) => {
                logging::say(&format!("raft: {why}; the backup starts over"));
            }
        }
    }
}

fn attempt(
    cluster: &mut Cluster,
    target: &Target,
    name: &str,
    keys: Keys,
    room: Room,
) -> Result<Checked, Stopped> {
    let file = if keys == Keys::InFile { target.emptied()? } else { target.scratch()? };
    let mut progress = Progress::default();
    progress.begin("waiting for a snapshot");
    let size = begin(cluster)?;
    room(size)?;
    progress.begin("reading it");
    let show = |checked: u64| {
        progress.show(|| format!("{} % of {}", checked * 100 / size, units::rounded_size(size)));
    };
    let growth = Arc::new(Growth::default());
    let reader = file.try_clone().map_err(|error| target.failed(&error))?;
    let reader = LooseFile::growing(reader, name.to_owned(), Arc::clone(&growth));
    thread::scope(|scope| {
        let (parts, received) = mpsc::sync_channel(PARTS);
        let receiving = scope.spawn(|| receive(cluster, size, parts));
        let writing = scope.spawn(|| write(&file, received, &growth));
        let syncing = scope.spawn(|| keep_synced(target, &growth));
        let content = Checked::check(reader, name, keys, show);
        writing.join().expect("it does not panic").map_err(|error| target.failed(&error))?;
        receiving.join().expect("it does not panic")?;
        syncing.join().expect("it does not panic")?;
        Ok(content?)
    })
}

fn write(mut file: &File, parts: Receiver<Vec<u8>>, growth: &Growth) -> io::Result<()> {
    let mut size = 0;
    let written = parts.into_iter().try_for_each(|part| {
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

/// Waits until the node has a snapshot. Returns its size in bytes.
fn begin(cluster: &mut Cluster) -> Result<u64, Stopped> {
    cluster.set_timeout(SNAPSHOT_TIMEOUT);
    let mut begun = call(cluster, "BEGIN")?;
    // A follower with a full disk never catches up.
    if let Reply::Error(text) = &begun
        && text.contains("is behind the leader")
        && let Some(leader) = status::ask_leader(cluster).ok().and_then(|it| it.leader_address)
    {
        let (node, shown) = (cluster.address(), text::plain(&leader));
        logging::say(&format!("raft: {node} is behind; asking the leader at {shown}"));
        let others = cluster.addresses().iter().filter(|address| **address != leader);
        let addresses = others.fold(leader.clone(), |list, address| list + "," + address);
        *cluster = Cluster::new(Some(&addresses))?.with_timeout(SNAPSHOT_TIMEOUT);
        begun = call(cluster, "BEGIN")?;
    }
    let address = cluster.address();
    let failure = match &begun {
        Reply::Array(parts) => match &parts[..] {
            [Reply::Bulk(_), Reply::Integer(size @ 1..), Reply::Bulk(_)] => {
                return Ok(size.unsigned_abs());
            }
            _ => foreign(address),
        },
        Reply::Error(text) if text.starts_with("ERR unknown command") => foreign(address),
        other => refused(other, address),
    };
    Err(failure.into())
}

/// Passes on the parts of the snapshot, as long as they are taken.
fn receive(cluster: &mut Cluster, size: u64, parts: SyncSender<Vec<u8>>) -> Result<(), Stopped> {
    cluster.set_timeout(PART_TIMEOUT);
    let (address, mut received) = (cluster.address().to_owned(), 0);
    loop {
        let mut reply = match call(cluster, "READ")? {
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
fn call(cluster: &mut Cluster, subcommand: &str) -> Result<Reply, Stopped> {
    cluster.call(&["RAFT.BACKUP", subcommand]).map_err(|error| match error {
        ClusterError::Unreachable(_) => Stopped::Failed(error.failure()),
        ClusterError::Unknown(address, _) => {
            Stopped::Broken(format!("the connection to {address} was lost"))
        }
    })
}

fn refused(reply: &Reply, address: &str) -> Failure {
    let Reply::Error(text) = reply else { return foreign(address) };
    let passes =
        reply.is_unavailable() || ["TRYAGAIN", "OOM"].iter().any(|word| text.starts_with(word));
    let code = if passes { exit::UNAVAILABLE } else { exit::FAILED };
    Failure::new(code, format!("{address}: {}", text::plain(text)))
}

fn foreign(address: &str) -> Failure {
    let text = format!(
        "{address} makes no backups: it is not a Raft node, or runs an older version; ask an \
         upgraded node with --at"
    );
    Failure::new(exit::FAILED, text)
}
