//! A backup straight from memory, for a disk that cannot hold a snapshot. Must never hold more than
//! a part of the file, and never make a write wait: it gives up when memory is short.

use std::sync::Weak;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use messages::{ClusterId, SnapshotMeta};
use states::Micros;
use tokio::sync::oneshot::Sender;

use crate::background::pinned_snapshots::{PartRequest, PinnedSnapshot};
use crate::group::api::Snapshot;
use crate::machine::Chunks;
use crate::machine::headroom::Ceiling;
use crate::os::clock::now;
use crate::os::log::warn;
use crate::os::panics::catch;
use crate::os::threads::{Threads, refusal};
use crate::storage::WalError;
use crate::storage::format::snapshot::Encoder;

/// Maximum number of backups from memory at a time.
pub const MAX_BACKUPS: usize = 4;
/// Interval at which memory is checked while the client does not read.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Time without a read after which the copy is given up.
const TIMEOUT: Micros = Micros(60_000_000);

/// The file of a snapshot, encoded as it is read.
struct Stream {
    /// `None` after the last chunk.
    chunks: Option<Box<dyn Chunks>>,
    encoder: Encoder,
    /// The bytes from `offset` on that are encoded.
    buffer: Vec<u8>,
    offset: u64,
}

impl Stream {
    fn new(cluster: ClusterId, meta: &SnapshotMeta, chunks: Box<dyn Chunks>) -> Stream {
        let encoder = Encoder::default();
        Stream { buffer: encoder.head(cluster, meta), chunks: Some(chunks), encoder, offset: 0 }
    }

    /// Returns up to `length` bytes, and none at the end. Reads must neither skip nor go back.
    fn read(&mut self, offset: u64, length: usize) -> Result<&[u8], String> {
        let start = offset.checked_sub(self.offset).filter(|it| *it <= self.buffer.len() as u64);
        let mut start = start.ok_or("it was not read in order")? as usize;
        while let Some(chunks) = self.chunks.as_mut().filter(|_| self.buffer.len() - start < length)
        {
            self.buffer.drain(..std::mem::take(&mut start));
            self.offset = offset;
            if let Some(chunk) = chunks.next() {
                self.encoder.chunk(&chunk, &mut self.buffer);
            } else if let Some(error) = chunks.take_read_error() {
                return Err(error.to_string());
            } else {
                self.encoder.end(&mut self.buffer);
                self.chunks = None;
            }
        }
        Ok(&self.buffer[start..self.buffer.len().min(start + length)])
    }
}

/// The conditions under which a copy of the state may be held: enough memory, and a running node.
struct Lease {
    ceiling: Ceiling,
    node: Weak<()>,
}

impl Lease {
    fn check(&self) -> Result<(), &'static str> {
        match self.node.strong_count() {
            0 => Err("the node is stopping"),
            _ if self.ceiling.is_reached() => Err("this node has too little memory for it"),
            _ => Ok(()),
        }
    }
}

/// Starts a thread that measures one copy of the state, since a backup begins with its size, and
/// then serves the other copy. The thread ends with its reader, or with `node`.
pub fn start(
    cluster: ClusterId,
    (meta, copies): (SnapshotMeta, [Box<dyn Chunks>; 2]),
    (node, threads): (Weak<()>, &Threads),
    begun: Sender<PinnedSnapshot>,
) {
    let lease = Lease { ceiling: Ceiling::now(), node };
    let work = move || {
        let [measured, served] = copies.map(|chunks| Stream::new(cluster, &meta, chunks));
        let snapshot = Snapshot { position: meta.position, bytes: measure(measured, &lease)? };
        let (sender, requests) = mpsc::channel();
        drop(begun.send(PinnedSnapshot::diskless(snapshot, sender)));
        serve(served, &requests, &lease)
    };
    let report = |why: String| warn!("aborted a diskless backup: {why}");
    let run = move || {
        catch(work)
            .map_err(|panic| WalError::from(panic).to_string())
            .flatten()
            .unwrap_or_else(report)
    };
    if let Err(error) = threads.spawn("backup", run) {
        report(refusal(&error));
    }
}

fn measure(mut stream: Stream, lease: &Lease) -> Result<u64, String> {
    let mut size = 0;
    while let length @ 1.. = stream.read(size, 1 << 20)?.len() {
        lease.check()?;
        size += length as u64;
    }
    Ok(size)
}

fn serve(
    mut stream: Stream,
    requests: &Receiver<PartRequest>,
    lease: &Lease,
) -> Result<(), String> {
    let mut deadline = now() + TIMEOUT;
    while now() < deadline {
        lease.check()?;
        match requests.recv_timeout(POLL_INTERVAL) {
            Ok(PartRequest { offset, length, bytes, .. }) => {
                let part = stream.read(offset, length)?;
                if bytes.send(Some(part.to_vec())).is_err() || part.is_empty() {
                    return Ok(());
                }
                deadline = now() + TIMEOUT;
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
    }
    Err("its client has stopped reading".to_owned())
}
