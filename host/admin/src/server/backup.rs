//! `RAFT.BACKUP`: a snapshot of a node, part by part, after a label that names an embedded node's
//! application. It must have everything that any node had acknowledged before the command came.

mod digests;
mod log;

use std::io::Write;
use std::path::Path;

use console::exit::{self, Failure};
use messages::{Operation, SessionId};
use servers::background::pinned_snapshots::PinnedSnapshot;
use servers::group::api::{Batch, Outcome, Snapshot, SnapshotError};
use servers::group::integrity::local_state::Integrity;
use servers::group::requests::pending::Placement;
use servers::node::mailbox::Readiness;
use servers::os::clock;
use servers::storage::backup::{self, StandaloneFile};
use tokio::runtime;

use crate::backup_file::Target;
use crate::protocol::resp::Reply;
use crate::server::embedded::EmbeddedFrontend;
use crate::server::frontend::Frontend;
use crate::server::node::Admin;

/// The error of a node that may have wrong data, and is asked for a backup without a leader.
const WRONG_DATA: &str = "ERR no backup: this node's data differs from that of a majority";

const GONE: &str = "the snapshot is gone; restart the backup";

/// A backup that a client reads.
#[derive(Clone, Debug)]
pub struct Backup {
    /// Its snapshot.
    pub held: PinnedSnapshot,
    /// Offset of the next part.
    pub next: u64,
}

/// Replies to `RAFT.BACKUP BEGIN`. Runs `take` once the node has all acknowledged writes. `label` is
/// the number of bytes before the snapshot.
pub async fn begin(
    frontend: &impl Frontend,
    take: impl Future<Output = Result<PinnedSnapshot, SnapshotError>>,
    label: usize,
    backup: &mut Option<Backup>,
) -> Reply {
    match frontend.catch_up().await {
        Ok(()) => hold(frontend, take.await, label, backup),
        Err(why) => why.error,
    }
}

/// Makes a snapshot the connection's backup, and replies as `RAFT.SNAPSHOT` does.
fn hold(
    frontend: &impl Frontend,
    taken: Result<PinnedSnapshot, SnapshotError>,
    label: usize,
    backup: &mut Option<Backup>,
) -> Reply {
    let snapshot = taken.map(|held| backup.insert(Backup { held, next: 0 }).held.snapshot);
    frontend.view().snapshot(snapshot.map(|it| Snapshot { bytes: it.bytes + label as u64, ..it }))
}

/// Replies to `RAFT.BACKUP READ` with the offset of the next part and its bytes. After the last
/// part there are none. `part` is `None` if the snapshot no longer exists.
pub fn advance(backup: &mut Option<Backup>, part: Option<Vec<u8>>) -> Reply {
    match (backup.as_mut(), part) {
        (Some(Backup { next, .. }), Some(bytes)) => {
            let offset = std::mem::replace(next, *next + bytes.len() as u64);
            Reply::Array(vec![Reply::unsigned(offset), Reply::Bulk(bytes)])
        }
        (Some(_), None) => {
            *backup = None;
            Reply::Error(format!("TRYAGAIN {GONE}"))
        }
        (None, _) => Reply::Error("ERR this connection has begun no backup".into()),
    }
}

impl Admin {
    fn label(&self) -> Vec<u8> {
        self.settings.application.as_deref().map(backup::label).unwrap_or_default()
    }

    /// Executes `RAFT.BACKUP STALE`, which asks no leader, and so may lack acknowledged writes.
    pub(crate) async fn begin_stale_backup(
        &self,
        frontend: &impl Frontend,
        backup: &mut Option<Backup>,
    ) -> Reply {
        let integrity = self.mailbox.published().checked_status().1.integrity;
        let is_wrong = matches!(integrity, Integrity::Suspect | Integrity::WrongData);
        match self.refusal_of_witness().or(is_wrong.then(|| WRONG_DATA.to_owned())) {
            Some(refusal) => Reply::Error(refusal),
            None => hold(frontend, self.take_backup(None).await, self.label().len(), backup),
        }
    }

    /// Executes `RAFT.BACKUP BEGIN`. With `compared`, the snapshot is taken at a deep check.
    pub(crate) async fn begin_backup(
        &self,
        frontend: &impl Frontend,
        compared: Option<Readiness>,
        backup: &mut Option<Backup>,
    ) -> Reply {
        begin(frontend, self.take_backup(compared), self.label().len(), backup).await
    }

    /// Keeps an idle cluster from reusing its last deep check. The client cannot compute the digest
    /// of an application's backup, so it would miss corruption since that check.
    async fn append_entry_without_effect(&self) {
        let operations = vec![Operation::CloseSession(SessionId(0))]; // no session has this id
        let batch = Batch { arrived: clock::now(), operations, stale: None };
        // A full disk refuses the entry, but must not prevent the backup.
        if let Outcome::Done { .. } =
            self.mailbox.submit_if_serving(&self.lifecycle_status, batch, Placement::Anywhere).await
        {
            self.catch_up().await;
        }
    }

    async fn take_backup(
        &self,
        compared: Option<Readiness>,
    ) -> Result<PinnedSnapshot, SnapshotError> {
        let Some(mut readiness) = compared else {
            return self.mailbox.backup(self.settings.names.cluster).await;
        };
        if self.is_embedded() {
            readiness = Readiness::Complete;
            self.append_entry_without_effect().await;
        }
        self.mailbox.checked_backup(self.settings.names.cluster, readiness).await
    }

    /// Reads the next part of a backup.
    pub(crate) async fn read_backup(&self, Backup { held, next }: &Backup) -> Option<Vec<u8>> {
        let label = self.label();
        let bytes = self.read_snapshot(held, next.saturating_sub(label.len() as u64)).await?;
        Some(if *next == 0 { [label, bytes].concat() } else { bytes })
    }

    /// Writes an embedded node's backup to a new file, and reads it again. Blocks.
    pub fn write_backup(&self, path: &Path) -> Result<(), Failure> {
        let target = Target::create(path)?;
        let runtime = runtime::Builder::new_current_thread().enable_time().build();
        let runtime = runtime.map_err(|error| target.failed(&error))?;
        let (frontend, mut backup) = (EmbeddedFrontend::of_application(self), None);
        let mut backup = match runtime.block_on(self.begin_backup(&frontend, None, &mut backup)) {
            Reply::Error(why) => return Err(Failure::new(exit::UNAVAILABLE, why)),
            _ => backup.expect("there is no error"),
        };
        loop {
            let part = runtime.block_on(self.read_backup(&backup));
            let part = part.ok_or_else(|| Failure::new(exit::UNAVAILABLE, GONE))?;
            if part.is_empty() {
                break;
            }
            target.file().write_all(&part).map_err(|error| target.failed(&error))?;
            backup.next += part.len() as u64;
        }
        let file = target.file().try_clone().map_err(|error| target.failed(&error))?;
        let mut file = StandaloneFile::new(file, path.display().to_string());
        backup::take_label(&mut file)?;
        backup::read(&file)?.verify(|_| {})?;
        target.finish().map(drop)
    }
}
